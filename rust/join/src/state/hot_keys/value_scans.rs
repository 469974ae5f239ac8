//! Helps the search of an index with a *scan* of a value tree (`value_trees.rs`).
//!
//! A scan starts once the search has entered a few nodes in which no tuple passes the `WHERE`. From then on, both
//! advance at the same pace, so a useless scan at most doubles the tests. A finished scan has the positions of all
//! tuples that may pass, and the search skips every node without such a position.

use super::key_index::{FAN_OUT, IndexNode};
use super::summary_pairs::{SummaryPair, TREE_MEMORY_DIVISOR};
use super::value_trees::{BRANCH_BYTES, Subtree, ValueTree};
use crate::plan::conditions::{Coordinates, Form, TermTable};
use crate::plan::patterns::thresholds::rank_of_number;
use std::collections::{BTreeMap, BTreeSet};

/// Scans run while the search has entered at least so many more lowest nodes than it has found tuples.
const MIN_FRUITLESS_NODES: isize = 3;
/// A scan gives up if more than one in so many tuples passes.
const MIN_SELECTIVITY: usize = 16;
/// After so many unfinished scans in a row, a tree tries the next axis. The number doubles each time.
const MAX_UNFINISHED_SCANS: u64 = 8;
const INSERTION_COST: u64 = 20;

/// The addresses of a form and its terms, the bounds, and whether errors are admitted.
type TestKey = (usize, Option<usize>, Coordinates, bool);

enum Scan {
    /// `generation` is that of the tree to which the `open` subtrees belong.
    Running {
        generation: u32,
        open: Vec<Subtree>,
        found: BTreeSet<usize>,
    },
    Finished(BTreeSet<usize>),
    Abandoned,
}

/// The scans of one search of one index.
#[derive(Default)]
pub(super) struct ValueScans {
    fruitless_nodes: isize,
    by_test: BTreeMap<TestKey, Scan>,
}

fn address<T>(item: &T) -> usize {
    std::ptr::from_ref(item).addr()
}

impl SummaryPair<'_> {
    /// Returns false only if all conditions of a form, or of its family's `terms`, fail for every pair; see
    /// [`Form::may_hold`]. The number is the cost of the test.
    pub(crate) fn may_satisfy(
        self,
        form: &Form,
        terms: Option<&TermTable>,
        bounds: &[i64],
        admits_unknown: bool,
    ) -> (bool, u64) {
        let ValueScans { fruitless_nodes, by_test } = &mut *self.new.scans.borrow_mut();
        let key = || (address(form), terms.map(address), Coordinates::from(bounds), admits_unknown);
        if !by_test.is_empty()
            && let Some(Scan::Finished(found)) = by_test.get(&key())
            && found.range(self.stored.positions()).next().is_none()
        {
            return (false, 0);
        }
        let test = |pairs: SummaryPair<'_>| pairs.test(form, terms, (bounds, None), admits_unknown);
        let (may_hold, mut cost) = test(self);
        if may_hold && self.stored.level == 0 {
            *fruitless_nodes -= 1;
        } else if may_hold && self.stored.level == 1 {
            *fruitless_nodes += 1;
            if *fruitless_nodes >= MIN_FRUITLESS_NODES {
                let (mut trees, column_cost) = (self.stored.columns.value_trees(), self.new.column_cost.get());
                let tree = trees.entry((address(form), self.new.is_left)).or_default();
                let scan =
                    by_test.entry(key()).or_insert_with(|| self.start_scan(tree, form).unwrap_or(Scan::Abandoned));
                cost += self.new.column_cost.get() - column_cost;
                cost += self.advance_scan(scan, tree, test);
            }
        }
        (may_hold, cost)
    }

    /// Brings a tree up to date. Returns `None` if the form has no axis, or the limits on columns are reached.
    fn start_scan(&self, tree: &mut ValueTree, form: &Form) -> Option<Scan> {
        tree.unfinished_scans += 1;
        if tree.root.is_none() || tree.unfinished_scans > MAX_UNFINISHED_SCANS << tree.generation {
            let (first, count) = (tree.axis + usize::from(tree.root.is_some()), form.axis_count());
            let varies = |axis: &usize| self.axis_range(form, *axis).is_some_and(|(min, max)| min < max);
            let axis = (first..first + count).map(|axis| axis % count).find(varies)?;
            if axis != tree.axis {
                let generation = tree.generation + u32::from(tree.root.is_some());
                *tree = ValueTree { axis, generation, ..ValueTree::default() };
            }
        }
        for position in tree.end..self.stored.leaves.len() {
            let leaf = self.stored.leaf(position);
            if leaf.summary.count > 0 {
                let range = self.at(leaf, |pairs| pairs.axis_range(form, tree.axis));
                self.may_extend_cache(TREE_MEMORY_DIVISOR).then_some(())?;
                tree.insert(leaf.leaves, range.map_or(i64::MAX, |(min, _)| rank_of_number(min)), position);
                tree.counted.add(BRANCH_BYTES, &self.state.column_bytes);
                self.new.column_cost.set(self.new.column_cost.get() + INSERTION_COST);
            }
            tree.end = position + 1;
        }
        Some(Scan::Running { generation: tree.generation, open: vec![tree.root?], found: BTreeSet::new() })
    }

    /// Tests as many subtrees as a node of the index has children, and returns the cost.
    fn advance_scan(
        &self,
        scan: &mut Scan,
        tree: &mut ValueTree,
        test: impl Fn(SummaryPair<'_>) -> (bool, u64),
    ) -> u64 {
        let Scan::Running { generation, open, found } = scan else { return 0 };
        if *generation != tree.generation || found.len() > FAN_OUT.max(tree.end / MIN_SELECTIVITY) {
            *scan = Scan::Abandoned;
            return 0;
        }
        let mut total = 0;
        for _ in 0..FAN_OUT {
            let Some(subtree) = open.pop() else { break };
            let summary = match subtree {
                Subtree::Leaf { position, .. } => &self.stored.leaves[position],
                Subtree::Branch(number) => &tree.branches[number].summary,
            };
            let node = IndexNode { summary, ..self.stored };
            let (may_hold, cost) = self.at(node, |pairs| test(SummaryPair { subtree: Some((tree, subtree)), ..pairs }));
            total += 1 + cost;
            match subtree {
                _ if !may_hold => {}
                Subtree::Leaf { position, .. } => _ = found.insert(position),
                Subtree::Branch(number) => open.extend(tree.branches[number].children),
            }
        }
        if open.is_empty() {
            (*scan, tree.unfinished_scans) = (Scan::Finished(std::mem::take(found)), 0);
        }
        total
    }
}
