//! A *value tree*: the tuples of an index in the order of one value that a `WHERE` reads.
//!
//! The index itself is in the order of time. If values are scattered, the range of nearly every node then overlaps a
//! narrow band such as `abs(new - old) < 0.01`. A value tree has the same summaries over neighbouring values, so the
//! same tests rule out all but a few of its branches (`value_scans.rs`). The order affects only speed.
//!
//! The tree is a PATRICIA trie, which needs no rebalancing. Like a column, it is a cache.
//!
//! Without value trees, finding nearly equal amounts among 2,000 payments of one account costs about 20 times as much.

use super::columns::{ColumnKey, CountedBytes};
use super::summaries::TupleSummary;
use crate::plan::conditions::ProjectionSummary;
use std::cell::RefCell;

/// A branch knows nothing about further projections.
const MAX_PROJECTIONS: usize = 4;
pub(super) const BRANCH_BYTES: usize =
    size_of::<Branch>() + MAX_PROJECTIONS * size_of::<(ColumnKey, ProjectionSummary)>();

#[derive(Clone, Copy, Debug)]
pub(super) enum Subtree {
    /// A tuple with its position in the index.
    Leaf { rank: i64, position: usize },
    /// A position in [`ValueTree::branches`].
    Branch(usize),
}

#[derive(Debug)]
pub(super) struct Branch {
    /// The key of any leaf below, and the number of leading bits that all those leaves share.
    prefix: (u128, u32),
    pub(super) children: [Subtree; 2],
    /// It also covers the tuples that have left the index.
    pub(super) summary: TupleSummary,
    projected: RefCell<Vec<(ColumnKey, ProjectionSummary)>>,
}

#[derive(Debug, Default)]
pub(super) struct ValueTree {
    pub(super) root: Option<Subtree>,
    pub(super) branches: Vec<Branch>,
    /// The tuples before this position of the index have been inserted.
    pub(super) end: usize,
    /// The value that orders the tuples; see `Form::axis_range`.
    pub(super) axis: usize,
    /// The number of earlier choices of the axis.
    pub(super) generation: u32,
    /// The scans that have started since a scan last finished.
    pub(super) unfinished_scans: u64,
    pub(super) counted: CountedBytes,
}

fn key_of(rank: i64, position: usize) -> u128 {
    (u128::from(rank.cast_unsigned()) << 64) | position as u128
}

impl ValueTree {
    /// Inserts the tuple at a new `position` of the index's `leaves`.
    pub(super) fn insert(&mut self, leaves: &[TupleSummary], rank: i64, position: usize) {
        let (leaf, key) = (Subtree::Leaf { rank, position }, key_of(rank, position));
        let side_after = |bits: u32| usize::from((key << bits).leading_zeros() == 0);
        let Some(mut sibling) = self.root else {
            self.root = Some(leaf);
            return;
        };
        let mut parent = None;
        let (other_key, mut summary) = loop {
            let number = match sibling {
                Subtree::Leaf { rank, position } => break (key_of(rank, position), leaves[position].clone()),
                Subtree::Branch(number) => number,
            };
            let branch = &mut self.branches[number];
            let (other_key, bits) = branch.prefix;
            if (key ^ other_key).leading_zeros() < bits {
                break (other_key, branch.summary.clone());
            }
            branch.summary.add(&leaves[position]);
            branch.projected.get_mut().clear();
            (parent, sibling) = (Some((number, side_after(bits))), branch.children[side_after(bits)]);
        };
        summary.add(&leaves[position]);
        let (bits, mut children) = ((key ^ other_key).leading_zeros(), [sibling; 2]);
        children[side_after(bits)] = leaf;
        let branch = Subtree::Branch(self.branches.len());
        self.branches.push(Branch { prefix: (key, bits), children, summary, projected: RefCell::default() });
        match parent {
            Some((number, side)) => self.branches[number].children[side] = branch,
            None => self.root = Some(branch),
        }
    }

    /// Summarises a column for a subtree. `of_tuple` reads the column at a position.
    pub(super) fn projected(
        &self,
        subtree: Subtree,
        column: &ColumnKey,
        of_tuple: &impl Fn(usize) -> Option<ProjectionSummary>,
    ) -> Option<ProjectionSummary> {
        let Branch { children, projected, .. } = match subtree {
            Subtree::Leaf { position, .. } => return of_tuple(position),
            Subtree::Branch(number) => &self.branches[number],
        };
        let mut known = projected.borrow_mut();
        if let Some((_, summary)) = known.iter().find(|(key, _)| key == column) {
            return Some(summary.clone());
        }
        if known.len() == MAX_PROJECTIONS {
            return None;
        }
        let summary =
            self.projected(children[0], column, of_tuple)?.union(&self.projected(children[1], column, of_tuple)?);
        known.push((column.clone(), summary.clone()));
        Some(summary)
    }
}
