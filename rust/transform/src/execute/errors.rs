//! Recovers the error of a failed condition.
//!
//! Verdicts record only at which bindings a condition fails, since another condition may still reject those bindings.
//! If an error must be reported after all, the condition is evaluated again on one binding, to get the code and
//! message.

use super::Execution;
use super::conditions::Survivors;
use crate::error::TransformError;
use crate::evaluate::{Outcome, cardinality_error};
use crate::plan::conditions::{ConditionId, ConditionKind, Constant};
use crate::plan::streams::StreamId;
use crate::plan::template::Loop;
use sardonyx_document::NodeId;
use sardonyx_query::library::{Atomic, compare};

impl<'a> Execution<'a> {
    /// Returns the error of the first binding in `survivors.failing`.
    pub(super) fn find_loop_error(&mut self, for_loop: &'a Loop, survivors: &Survivors) -> TransformError {
        let first = survivors.failing.iter().next().unwrap_or_default();
        for condition in self.conditions_of(for_loop) {
            let mut single_binding = Survivors::new(survivors.remaining.empty_like());
            single_binding.remaining.insert(first);
            match self.apply_condition(*condition, &mut single_binding) {
                Ok(()) if single_binding.failing.is_empty() => {}
                Ok(()) => {
                    if let Err(error) = self.reproduce_error(*condition, first as u32) {
                        return error;
                    }
                }
                Err(error) => return error,
            }
        }
        TransformError::dynamic("FORG0001", "a condition can not be decided")
    }

    /// Evaluates a condition and its operands on one binding, and returns the first error.
    fn reproduce_error(&mut self, id: ConditionId, binding: u32) -> Outcome<()> {
        let condition = self.operators.condition(id);
        match &condition.kind {
            ConditionKind::And(members) | ConditionKind::Or(members) => {
                members.iter().try_for_each(|member| self.reproduce_error(*member, binding))
            }
            ConditionKind::Not(inner) => self.reproduce_error(*inner, binding),
            ConditionKind::Lifted(inner) => self.reproduce_error(*inner, self.parent_of(condition.base, binding)),
            ConditionKind::Residual(residual) => {
                self.bind_levels(condition.base, binding);
                self.evaluator.truth(residual).map(|_| ())
            }
            ConditionKind::Compare(stream, op, Constant::Number(number)) => {
                self.collect_nodes(*stream, binding)?.into_iter().try_for_each(|node| {
                    let value = self.evaluator.atomize(node)?;
                    self.evaluator.convert_error(compare::general(*op, &value, &Atomic::Double(number.0))).map(|_| ())
                })
            }
            ConditionKind::Contains(stream, _)
            | ConditionKind::LowerCaseContains(stream, _)
            | ConditionKind::StartsWith(stream, _) => match self.collect_nodes(*stream, binding)?.len() {
                0 | 1 => Ok(()),
                count => {
                    self.evaluator.convert_error(Err(cardinality_error("an argument of a string function", count)))
                }
            },
            _ => Ok(()),
        }
    }

    /// Returns the nodes of a stream that belong to a binding of its parent.
    fn collect_nodes(&mut self, stream: StreamId, binding: u32) -> Outcome<Vec<NodeId>> {
        self.compute_stream(stream)?;
        Ok(self.nodes_of(stream, binding).map(|offset| self.node_at(offset)).collect())
    }
}
