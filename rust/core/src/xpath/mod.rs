//! XPath: the cells and the evaluator of all languages, the parser of 1.0, and the normal form of filters.

pub mod alternatives;
pub mod ast;
pub mod axes;
pub mod clauses;
pub mod display;
pub mod error;
pub mod evaluate;
pub(crate) mod lexer;
pub(crate) mod lists;
pub mod misleading;
pub(crate) mod mistyped;
pub mod never;
pub mod normalise;
pub mod parser;
pub mod semantics;
mod suggestions;
pub mod symbols;
pub mod weaken;
