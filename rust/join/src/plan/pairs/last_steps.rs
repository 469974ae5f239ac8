//! Traces the values that the last step of a chain reads back to the tuples of earlier steps.
//!
//! With that, the last step can be tested against partial matches that have not been formed
//! (`operators/pairs/semi_joins.rs`).

use crate::plan::parts::{EdgeId, OperandId, Parts, SourceId};
use crate::plan::query::QueryKey;
use std::sync::Arc;

/// Inputs of the last step's `WHERE`, each as its operand in the partial match and its operand in an origin.
pub(crate) type CopiedInputs = Arc<[(OperandId, OperandId)]>;

/// One side of an earlier step, whose tuples contribute to the partial matches of the last step.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Origin {
    pub(crate) source: SourceId,
    /// The operand that has the value of the last step's key, if posting lists contain such an operand.
    pub(crate) key: Option<OperandId>,
    /// Whether a partial match always has the timestamp of this origin's tuple.
    pub(crate) is_latest: bool,
    pub(crate) inputs: CopiedInputs,
}

/// The last step of the chains that differ only in constants and windows, seen from one equality of its key.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct LastStep {
    pub(crate) edges: Box<[EdgeId]>,
    /// The operands that measure the steps of a step group.
    pub(crate) step_measures: Box<[OperandId]>,
    /// The right and the left side of each earlier step, from the latest step back to the start or to a `NEXT`.
    pub(crate) origins: Box<[[Origin; 2]]>,
}

impl LastStep {
    /// `key` is the left operand of an edge of `last`.
    pub(super) fn new(parts: &Parts, earlier: &[&QueryKey], last: &QueryKey, key: OperandId) -> LastStep {
        let inputs = last.condition.iter().flat_map(|condition| &condition.form.inputs).filter(|input| input.is_left);
        let mut inputs: CopiedInputs = inputs.map(|input| (input.operand, input.operand)).collect();
        let (mut key, mut is_latest, mut origins) = (Some(key), true, Vec::new());
        for step in earlier.iter().rev().take_while(|step| !step.has_deadlines()) {
            let key_of = |is_left| determining_operand(parts, step, is_left, key?);
            let [right, left] = [false, true].map(|is_left| {
                let edges = step.edges.iter().map(|edge| &parts.edges[*edge]);
                let mut compared = edges.map(|edge| if is_left { edge.left } else { edge.right });
                let copied = inputs.iter().filter_map(|&(input, operand)| {
                    let (side, original) = original_operand(parts, step, operand)?;
                    (side == is_left).then_some((input, original))
                });
                Origin {
                    source: step.left.filter(|_| is_left).unwrap_or(step.right),
                    key: key_of(is_left).filter(|key| compared.any(|operand| operand == *key)),
                    is_latest: is_latest && if is_left { step.window <= 0 } else { step.look_back() <= Some(0) },
                    inputs: copied.collect(),
                }
            });
            (key, is_latest, inputs) = (key_of(true), left.is_latest, left.inputs.clone());
            origins.push([right, left]);
        }
        let step_measures = last.bounds_of(true).iter().map(|bound| bound.dimension.operand).collect();
        LastStep { edges: last.edges.clone(), step_measures, origins: origins.into() }
    }
}

/// Given an operand of the partial matches of `step`, returns whether its value is copied from the left tuple, and
/// from which operand.
fn original_operand(parts: &Parts, step: &QueryKey, operand: OperandId) -> Option<(bool, OperandId)> {
    let operand = &parts.operands[operand];
    let output = step.outputs[parts.pattern_nodes[operand.pattern_node].key.path as usize];
    let mut candidates = parts.pattern_nodes[output.pattern_node].operands.iter().copied();
    Some((output.is_left, candidates.find(|candidate| parts.operands[*candidate].reading == operand.reading)?))
}

/// Given an operand of the partial matches of `step`, returns the operand of the left or right tuple that always has
/// the same value. That is either the original operand, or an operand that `step` equates with it.
pub(crate) fn determining_operand(
    parts: &Parts,
    step: &QueryKey,
    is_left: bool,
    operand: OperandId,
) -> Option<OperandId> {
    let (side, original) = original_operand(parts, step, operand)?;
    if side == is_left {
        return Some(original);
    }
    let edges = step.edges.iter().map(|edge| &parts.edges[*edge]);
    let mut ends = edges.map(|edge| if is_left { (edge.left, edge.right) } else { (edge.right, edge.left) });
    ends.find(|(_, other)| *other == original).map(|(near_end, _)| near_end)
}
