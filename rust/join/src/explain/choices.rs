//! Enumerates the ways in which a document matches a block, for explanations.
//!
//! A *choice* assigns one document node to every pattern node of the block. The engine avoids listing these
//! combinations, but an explanation needs them to show concrete values. The enumeration stops when the explanation's
//! budget runs out.

use super::Explainer;
use crate::extract::witnesses::Witness;
use crate::plan::parts::{OperandId, PatternNodeId, Reading};
use crate::plan::query::Query;
use sardonyx_document::NodeId;
use std::rc::Rc;

const NODE_COST: u64 = 5;

/// One match of a block, with the values of its nodes.
pub(super) struct BlockChoice<'w> {
    /// The position among the given documents.
    pub(super) document: usize,
    pub(super) root: NodeId,
    values: Vec<ChosenValue<'w>>,
}

#[derive(Clone, Copy)]
pub(super) struct ChosenValue<'w> {
    pattern_node: PatternNodeId,
    reading: Reading,
    pub(super) node: NodeId,
    pub(super) value: &'w str,
}

/// The left side of an operator: one choice for each block before it.
pub(super) type ChoiceRow<'w> = Vec<Rc<BlockChoice<'w>>>;

impl BlockChoice<'_> {
    fn value(&self, pattern_node: PatternNodeId, reading: Reading) -> Option<ChosenValue<'_>> {
        self.values.iter().copied().find(|chosen| (chosen.pattern_node, chosen.reading) == (pattern_node, reading))
    }
}

impl Explainer<'_, '_> {
    pub(super) fn query(&self, step: usize) -> &Query {
        &self.population.queries()[self.subscription.steps[step]]
    }

    /// Charges the explanation's budget, and returns false if that is exhausted.
    pub(super) fn charge(&self, units: u64) -> bool {
        let rest = self.remaining.get().checked_sub(units);
        self.remaining.set(rest.unwrap_or(0));
        rest.is_some()
    }

    /// Returns the choices of a block in a document. Block 0 is the left side of step 0, and block n + 1 is the right
    /// side of step n.
    pub(super) fn choices(&self, block: usize, document: usize) -> Vec<Rc<BlockChoice<'_>>> {
        let query = self.query(block.saturating_sub(1));
        let (source, side) = match query.key.left.filter(|_| block == 0) {
            Some(left) => (left, &query.left),
            None => (query.key.right, &query.right),
        };
        let parts = self.population.parts();
        let mut choices = Vec::new();
        for tuple in self.witnesses[document].tuples.iter().filter(|tuple| tuple.source == source) {
            let mut by_binding = vec![Vec::new(); tuple.bindings.len()];
            for witness in &tuple.values {
                let (binding, reading) =
                    (tuple.bindings[witness.binding as usize], parts.operands[witness.operand].reading);
                let chosen = ChosenValue {
                    pattern_node: binding.pattern_node,
                    reading,
                    node: binding.node,
                    value: &witness.value,
                };
                by_binding[witness.binding as usize].push(chosen);
            }
            choices.extend(self.assignments(tuple, &side.nodes).into_iter().map(|positions| {
                let values =
                    positions.into_iter().flat_map(|position| &by_binding[position as usize]).copied().collect();
                Rc::new(BlockChoice { document, root: tuple.bindings[0].node, values })
            }));
        }
        choices
    }

    /// Returns all ways to assign a binding to each of `nodes`, root first, so that each binding lies below that of its
    /// parent.
    fn assignments(&self, tuple: &Witness<'_>, nodes: &[PatternNodeId]) -> Vec<Vec<u32>> {
        let mut assignments = vec![vec![0]];
        for pattern_node in &nodes[1..] {
            let parent = self.population.parts().pattern_nodes[*pattern_node].key.parent;
            let parent = nodes.iter().position(|node| Some(*node) == parent).unwrap_or(0);
            // The bindings of a pattern node are sorted by parent.
            let candidates: Vec<_> =
                tuple.bindings.iter().zip(0..).filter(|(binding, _)| binding.pattern_node == *pattern_node).collect();
            let extended = assignments.iter().flat_map(|positions: &Vec<u32>| {
                let first = candidates.partition_point(|(binding, _)| binding.parent < positions[parent]);
                let below =
                    candidates[first..].iter().take_while(move |(binding, _)| binding.parent == positions[parent]);
                below.map(move |(_, position)| [&positions[..], &[*position]].concat())
            });
            assignments = extended.take_while(|positions| self.charge(NODE_COST * positions.len() as u64)).collect();
        }
        assignments
    }

    /// Returns the value of a left operand of `step`, from the block in `row` that supplies it.
    pub(super) fn left_value<'c>(
        &self,
        step: usize,
        row: &'c ChoiceRow<'_>,
        operand: OperandId,
    ) -> Option<ChosenValue<'c>> {
        let operand = &self.population.parts().operands[operand];
        let (block, pattern_node) =
            self.population.origin(&self.subscription.steps[..step], true, operand.pattern_node);
        row[block].value(pattern_node, operand.reading)
    }

    pub(super) fn right_value<'c>(&self, choice: &'c BlockChoice<'_>, operand: OperandId) -> Option<ChosenValue<'c>> {
        let operand = &self.population.parts().operands[operand];
        choice.value(operand.pattern_node, operand.reading)
    }

    /// The timestamp of a row: the latest of its documents.
    pub(super) fn time_of(&self, row: &ChoiceRow<'_>) -> i64 {
        row.iter().map(|choice| self.documents[choice.document].time).max().unwrap_or_default()
    }
}
