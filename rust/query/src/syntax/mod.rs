//! The parsers. There are three, since the grammars differ.
//!
//! [`xpath`] reads XPath 1.0 straight into [cells](crate::ir::cells). [`xquery`] reads XQuery and XPath 3.1 into a syntax
//! tree, which is then lowered to cells. [`xscl`] reads joins, and hands their paths and constructors to the other two.
//! [`token_tree`] has no grammar: it finds the tokens and brackets of any text.

pub mod token_tree;
pub mod xpath;
pub mod xquery;
pub mod xscl;
