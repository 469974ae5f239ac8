//! The columns that one side of a `NEXT` or an absence reads from a tuple.
//!
//! A tuple may bind several nodes to a variable. `operators/absences/rows.rs` uses a layout to expand the tuple into
//! *rows*, one for each choice of nodes.

use crate::plan::parts::{OperandId, Parts, PatternNodeId};
use crate::plan::query::QuerySide;
use smallvec::SmallVec;

/// The pattern nodes and operands of one side. All queries of a shape have the same two layouts.
#[derive(Clone, Debug)]
pub(crate) struct RowLayout {
    /// The pattern nodes, root first, each with the position of its parent in this list.
    pub(crate) nodes: SmallVec<(PatternNodeId, u32), 3>,
    /// The keys, then the measures, then the inputs of the condition, each with the position of its pattern node.
    pub(crate) operands: SmallVec<(OperandId, u32), 3>,
    pub(crate) key_count: usize,
    pub(crate) measure_count: usize,
    /// The position of the pattern node whose bindings are the keys of `sx:mentions`.
    pub(crate) mention_position: Option<usize>,
}

impl RowLayout {
    /// `operands` lists those of the equalities, of the thresholds and of the condition.
    pub(super) fn new(parts: &Parts, side: &QuerySide, operands: [Vec<OperandId>; 3]) -> RowLayout {
        let position =
            |pattern_node| side.nodes.iter().position(|node| Some(*node) == pattern_node).unwrap_or(0) as u32;
        let all = operands.iter().flatten();
        RowLayout {
            nodes: side.nodes.iter().map(|node| (*node, position(parts.pattern_nodes[*node].key.parent))).collect(),
            operands: all.map(|operand| (*operand, position(Some(parts.operands[*operand].pattern_node)))).collect(),
            key_count: operands[0].len(),
            measure_count: operands[1].len(),
            mention_position: parts.operands[operands[0][0]]
                .is_mention()
                .then(|| position(Some(parts.operands[operands[0][0]].pattern_node)) as usize),
        }
    }

    pub(crate) fn pattern_nodes(&self) -> impl Iterator<Item = PatternNodeId> {
        self.nodes.iter().map(|(pattern_node, _)| *pattern_node)
    }

    pub(crate) fn key_operands(&self) -> impl Iterator<Item = OperandId> {
        self.operands[..self.key_count].iter().map(|(operand, _)| *operand)
    }

    pub(crate) fn measure_operands(&self) -> impl Iterator<Item = OperandId> {
        self.operands[self.key_count..][..self.measure_count].iter().map(|(operand, _)| *operand)
    }

    pub(crate) fn measure_count(&self) -> usize {
        self.measure_count
    }
}
