//! XSCL: the parser of joins (docs/reference/xscl.md is the contract).
//!
//! The `lexer` splits what follows `SELECT` into tokens, the `parser` reads clauses, `patterns` the blocks, `operators`
//! the equalities, `mentions` the function in their place, `conditions` their `WHERE`, `totals` a `GROUP`, `having` its
//! condition, `quiet` a quiet period and `window` the windows. Pieces of XPath are given to the XPath parser, the
//! constructor to that of XQuery.

pub mod ast;
mod conditions;
pub mod error;
mod having;
pub(crate) mod lexer;
mod mentions;
mod operators;
pub mod parser;
mod patterns;
mod quiet;
mod totals;
pub mod typed;
mod window;
