//! Lints: what is valid, but probably not what its author meant. None of them changes an answer, but a
//! registration may refuse a query for a [`Lint`] that is certain.
//!
//! [`never`](mod@never), [`misleading`], [`searches`] and `mistyped` judge the cells of an expression, so they are the same
//! for all languages. An index has the cells of its filters, and a [`Linter`] gets those of transformations and joins.
//! [`conversions`] finds the places where a query converts a document's text, and a [`converter`] says why a given text
//! fails there.

mod constant;
pub mod conversions;
pub mod converter;
pub mod join_conditions;
mod linter;
pub mod misleading;
pub mod mistyped;
pub mod never;
mod plain;
pub mod relative;
pub mod searches;
pub(crate) mod suggestions;
mod switches;

pub use linter::{Linter, lint_of_filter, refuse_ineffective_except};

/// How sure it is that a query is wrong, in ascending order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// It may be meant as it is written.
    Doubtful,
    /// A part of it cannot mean what it says, but the whole may be of use.
    Wrong,
    /// That part makes it match always or never.
    Useless,
}

/// What the author of a query should be told.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lint {
    /// How sure it is.
    pub severity: Severity,
    /// What misleads, and what to write.
    pub message: String,
}

impl Lint {
    fn doubtful(message: String) -> Lint {
        Lint { severity: Severity::Doubtful, message }
    }

    fn wrong(message: String) -> Lint {
        Lint { severity: Severity::Wrong, message }
    }

    /// The first of the most severe lints.
    fn worst(lints: impl IntoIterator<Item = Lint>) -> Option<Lint> {
        lints.into_iter().reduce(|worst, next| if next.severity > worst.severity { next } else { worst })
    }

    /// The same, for a query that may be known to match always or never.
    fn of_whole(self, is_useless: impl FnOnce() -> bool) -> Lint {
        if self.severity == Severity::Wrong && is_useless() {
            Lint { severity: Severity::Useless, ..self }
        } else {
            self
        }
    }
}
