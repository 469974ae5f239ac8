//! XQuery: the parser of the subset that transformations are written in (docs/reference/xquery.md), and of
//! the subset of XPath 3.1 that `xpath3` filters are written in (docs/reference/xpath3.md).

mod alternatives;
pub mod ast;
pub mod calls;
mod constructors;
mod decimal_formats;
mod declared;
pub mod display;
pub mod error;
pub(crate) mod except;
mod expressions;
pub mod filter;
pub(crate) mod joined;
mod literals;
pub mod lower;
pub(crate) mod operand;
mod operators;
pub mod parser;
mod paths;
pub mod patterns;
mod prolog;
mod redactions;
mod types;
mod visit;
