//! Lints: what is valid, but probably not what its author meant. None of them changes an answer.
//!
//! [`never`](mod@never), [`misleading`], [`searches`] and `mistyped` judge the cells of an expression, so they are the same
//! for all languages. An index has the cells of its filters, and a [`Linter`] gets those of transformations and joins.
//! [`conversions`] finds the places where a query converts a document's text, and a [`converter`] says why a given text
//! fails there.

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

pub use linter::{Linter, refuse_ineffective_except};
