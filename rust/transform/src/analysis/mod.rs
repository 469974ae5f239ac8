//! Static analysis of XQuery syntax trees, which needs no document.
//!
//! The evaluator, the plan compiler and the derivation of filters must agree on which expressions select nodes, which
//! can fail, and which are equivalent. This folder has those definitions.

pub(crate) mod canonical;
pub(crate) mod fallibility;
pub(crate) mod selecting;
pub(crate) mod tree;
