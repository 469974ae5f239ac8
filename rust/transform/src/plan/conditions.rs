//! Conditions: the shared operators into which `where` clauses are compiled.
//!
//! They correspond to the semijoins and selections of Diao and Franklin (sections 3.2 and 5.2). This file defines and
//! interns conditions, and `execute/conditions.rs` decides them.

use super::Operators;
use super::streams::StreamId;
use crate::evaluate::Program;
use sardonyx_query::library::number::decimal_to_double;
use sardonyx_query::syntax::xquery::ast::{CompareOp, Double, Literal};
use std::hash::BuildHasher;
use std::sync::Arc;

pub(crate) type ConditionId = u32;

/// A literal with which the values of nodes are compared.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Constant {
    /// Compared by code points.
    String(Box<str>),
    /// The node's text must be numeric, or the comparison fails. Zero is stored without a sign.
    Number(Double),
}

impl Constant {
    /// Normalises a literal, so that `1`, `1.0` and `1e0` become the same constant.
    pub(crate) fn new(literal: &Literal) -> Constant {
        let number = match literal {
            Literal::String(text) => return Constant::String(text.clone()),
            Literal::Integer(value) => *value as f64,
            Literal::Decimal(value) => decimal_to_double(*value),
            // A number with too many digits for the other variants. The parser has checked its syntax.
            Literal::Big(text) => text.parse().unwrap_or(f64::NAN),
            Literal::Double(value) => value.0,
        };
        // Adding zero turns -0 into +0.
        Constant::Number(Double(number + 0.0))
    }
}

/// A test that is true, false or an error for each binding of the stream `base`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Condition {
    pub(crate) base: StreamId,
    pub(crate) kind: ConditionKind,
}

/// The test of a [`Condition`]. Each stream here is a child of the base stream, and "the nodes" are the child's nodes
/// that belong to the tested binding.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum ConditionKind {
    Exists(StreamId),
    /// Some node satisfies the comparison with the constant.
    Compare(StreamId, CompareOp, Constant),
    /// Some pair of nodes from the two streams satisfies the comparison, as strings.
    CompareStreams(StreamId, CompareOp, StreamId),
    /// The single node contains the text. A missing node counts as the empty string, and several nodes are an error.
    Contains(StreamId, Box<str>),
    /// Like `Contains` after `lower-case`, which is computed once for all conditions.
    LowerCaseContains(StreamId, Box<str>),
    /// Like `Contains`, for a prefix.
    StartsWith(StreamId, Box<str>),
    /// The number of nodes satisfies the comparison.
    Count(StreamId, CompareOp, i64),
    Not(ConditionId),
    /// The operands of `And` and `Or` are applied from left to right, but an operand that decides the result also
    /// suppresses the errors of earlier operands.
    And(Box<[ConditionId]>),
    Or(Box<[ConditionId]>),
    /// A condition on the parent stream holds for the parent of the binding.
    Lifted(ConditionId),
    /// An expression that the evaluator computes for each binding.
    Residual(Arc<Program>),
    /// The skeleton of a query raises an error on the document. This belongs to no `where` clause, and its base stream
    /// has only the document node.
    Fails(Arc<Program>),
}

impl Operators {
    /// Returns the id of an equal condition, or adds the condition.
    pub(crate) fn intern_condition(&mut self, condition: Condition) -> ConditionId {
        let hash = self.hasher.hash_one(&condition);
        let conditions = &self.conditions;
        if let Some(id) = self.condition_ids.find(hash, |id| conditions[*id as usize] == condition) {
            return *id;
        }
        let id = self.conditions.len() as ConditionId;
        self.conditions.push(condition);
        let (conditions, hasher) = (&self.conditions, &self.hasher);
        self.condition_ids.insert_unique(hash, id, |id| hasher.hash_one(&conditions[*id as usize]));
        id
    }

    /// Returns the operands of an `And`, or else the condition itself.
    pub(super) fn conjuncts<'c>(&'c self, condition: &'c ConditionId) -> &'c [ConditionId] {
        match &self.condition(*condition).kind {
            ConditionKind::And(members) => members,
            _ => std::slice::from_ref(condition),
        }
    }
}
