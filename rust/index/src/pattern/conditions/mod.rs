//! Splits a filter into conditions that it can share with filters of other signatures.
//!
//! `/ads/flat[city = ? and rent <= ?][not(kind = ?)]` holds if one node of the *context path* `/ads/flat` satisfies three
//! [conjuncts](Conjunct). Each conjunct becomes [clauses](Clause), which are disjunctions of [literals](Literal). A literal
//! applies a [test](Test) with one constant to the values of a [subject](Subject), such as `rent`.
//!
//! Every expression has this form, because the truth value of any expression is a subject too. But such a subject
//! contains the filter's constants, so few rows may share it. `build/groups/` decides which clauses are worth storing.

mod clauses;
mod context;
mod subject;

pub(crate) use clauses::Translation;
pub(crate) use context::{Conjunct, Conjuncts};
pub(crate) use subject::{Reading, Subject};

use sardonyx_query::ir::cells::{CompareOp, ExprId};
use sardonyx_query::library::AtomicType;
use smallvec::SmallVec;

/// The question that a literal asks of its subject. It holds if any value of the subject passes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Test {
    /// The subject is true. This is the only test without a constant.
    Truth,
    /// `value op constant`, on numbers or order keys.
    Number(CompareOp),
    /// `value op constant`, on strings.
    Text(CompareOp),
    Contains,
    StartsWith,
}

impl Test {
    /// The operator, if this is `<`, `<=`, `>` or `>=`.
    pub(crate) fn order(self) -> Option<CompareOp> {
        match self {
            Test::Number(op) | Test::Text(op) if !matches!(op, CompareOp::Equal | CompareOp::NotEqual) => Some(op),
            _ => None,
        }
    }

    pub(crate) fn is_unequal(self) -> bool {
        matches!(self, Test::Number(CompareOp::NotEqual) | Test::Text(CompareOp::NotEqual))
    }

    pub(crate) fn is_search(self) -> bool {
        matches!(self, Test::Contains | Test::StartsWith)
    }

    /// Whether a value selects the constants that it passes: an equality or a substring test.
    pub(crate) fn is_look_up(self) -> bool {
        self.is_search() || matches!(self, Test::Number(CompareOp::Equal) | Test::Text(CompareOp::Equal))
    }
}

/// The constant of a literal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Operand {
    pub(crate) slot: u32,
    /// If present, the slot holds the text of a value of this type, and the test needs its order key.
    pub(crate) cast: Option<AtomicType>,
}

/// A test of a subject, or its negation. A subject that raises a dynamic error passes neither.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Literal {
    pub(crate) subject: Subject,
    /// The filter's slot for each constant inside the subject.
    pub(crate) subject_slots: SmallVec<u32, 2>,
    pub(crate) test: Test,
    pub(crate) operand: Option<Operand>,
    pub(crate) is_negated: bool,
    /// Equal for the literals of a conjunct that must hold at the same node of their owner.
    pub(crate) quantifier: ExprId,
}

/// Literals of which at least one must hold.
pub(crate) type Clause = Vec<Literal>;

/// Clauses that all hold wherever a conjunct is true.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Clauses {
    pub(crate) clauses: Vec<Clause>,
    /// Whether the clauses are also sufficient for the conjunct.
    pub(crate) is_exact: bool,
}
