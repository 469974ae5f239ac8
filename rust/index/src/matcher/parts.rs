//! Finds which parts of a document each filter selects.
//!
//! The caller names some elements as *parts*, such as the blocks of an alert that each have an area. Matching only says
//! whether a filter is true, so this module evaluates the filter again, as written, and relates the selected nodes to
//! the parts.

use crate::Snapshot;
use crate::budget::Budget;
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use sardonyx_document::{Document, NodeId};
use sardonyx_query::eval::{Evaluator, NodeRef, Value};
use sardonyx_query::ir::symbols::DocumentSymbols;

/// The parts of a document that one filter selects.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Selection {
    /// The positions of the parts that contain a selected node or lie inside one, ascending.
    Parts(Vec<u32>),
    /// The filter applies to the whole document: it selects no node, a node unrelated to any part, or all parts.
    Whole,
    /// The budget did not cover the filter.
    Undecided,
    /// No filter has this id.
    Unknown,
}

/// Evaluates filters of a snapshot against one document and its parts.
#[derive(Debug)]
pub struct PartSelector<'a> {
    snapshot: &'a Snapshot,
    document: &'a Document,
    parts: &'a [NodeId],
    /// The document's names, resolved for each segment.
    symbols: Vec<DocumentSymbols>,
}

impl<'a> PartSelector<'a> {
    /// `parts` are elements of the document, in document order.
    pub fn new(snapshot: &'a Snapshot, document: &'a Document, parts: &'a [NodeId]) -> Self {
        let symbols = snapshot.segments.iter().map(|entry| DocumentSymbols::new(document, entry.segment.symbols()));
        PartSelector { snapshot, document, parts, symbols: symbols.collect() }
    }

    /// Groups filters by their selection. Each group lists positions in `ids`.
    ///
    /// Filters that share a row are evaluated once. All evaluations share `cost_limit`, and the most expensive ones
    /// stay undecided.
    pub fn select<'i>(&self, ids: impl Iterator<Item = &'i str>, cost_limit: u64) -> Vec<(Selection, Vec<usize>)> {
        let mut groups = PositionsByKey::default();
        let mut rows = PositionsByKey::default();
        for (position, id) in ids.enumerate() {
            match self.snapshot.find(id) {
                Some((segment, number)) => {
                    rows.positions_mut((segment, self.snapshot.segments[segment].segment.view().row_of(number)))
                        .push(position);
                }
                None => groups.positions_mut(Selection::Unknown).push(position),
            }
        }
        let mut pending = rows.members;
        let mut budget = Budget::new(cost_limit, pending.len());
        let mut evaluators: Vec<_> =
            self.symbols.iter().map(|symbols| Evaluator::new(self.document, symbols, 0)).collect();
        let mut constants = Vec::new();
        loop {
            pending.retain_mut(|((segment, row), positions)| {
                let (view, evaluator) = (self.snapshot.segments[*segment].segment.view(), &mut evaluators[*segment]);
                let signature = view.signature_of(*row);
                view.constants(&signature, *row, &mut constants);
                evaluator.allow(budget.allowance());
                let value = evaluator.value(view.source(&signature), &constants, NodeRef::ROOT);
                budget.charge(evaluator.cost());
                let selection = match value {
                    Ok(Value::Nodes(nodes)) => self.parts_of(&nodes, &mut budget),
                    Ok(_) => Selection::Whole,
                    Err(_) => return true,
                };
                groups.positions_mut(selection).append(positions);
                false
            });
            if pending.is_empty() || !budget.next_round() {
                break;
            }
        }
        for (_, mut positions) in pending {
            groups.positions_mut(Selection::Undecided).append(&mut positions);
        }
        groups.members
    }

    fn parts_of(&self, nodes: &[NodeRef], budget: &mut Budget) -> Selection {
        let mut positions = Vec::new();
        // Nodes come in document order, so the parts before this position were already added for an ancestor.
        let mut covered = 0;
        for node in nodes {
            let (id, last) = (node.id(), self.document.node(node.id()).last);
            let inside =
                self.parts.partition_point(|part| *part < id)..self.parts.partition_point(|part| *part <= last);
            positions.extend(inside.start.max(covered) as u32..inside.end as u32);
            covered = covered.max(inside.end);
            let mut is_related = !inside.is_empty();
            let mut ancestor = id;
            while ancestor != 0 {
                ancestor = self.document.node(ancestor).parent;
                if let Ok(position) = self.parts.binary_search(&ancestor) {
                    positions.push(position as u32);
                    is_related = true;
                }
            }
            budget.charge(u64::from(self.document.node(id).depth));
            if !is_related {
                return Selection::Whole;
            }
        }
        budget.charge(positions.len() as u64);
        positions.sort_unstable();
        positions.dedup();
        if positions.is_empty() || positions.len() == self.parts.len() {
            Selection::Whole
        } else {
            Selection::Parts(positions)
        }
    }
}

/// Lists of positions, grouped by key in order of first appearance.
struct PositionsByKey<K> {
    members: Vec<(K, Vec<usize>)>,
    numbers: HashMap<K, usize, FixedState>,
}

impl<K> Default for PositionsByKey<K> {
    fn default() -> Self {
        PositionsByKey { members: Vec::new(), numbers: HashMap::default() }
    }
}

impl<K: Clone + Eq + std::hash::Hash> PositionsByKey<K> {
    fn positions_mut(&mut self, key: K) -> &mut Vec<usize> {
        let number = *self.numbers.entry(key).or_insert_with_key(|key| {
            self.members.push((key.clone(), Vec::new()));
            self.members.len() - 1
        });
        &mut self.members[number].1
    }
}
