//! Decides candidates from the positions of their hits, without evaluating XPath.
//!
//! A hit bit says that an atom holds somewhere in the document, but a filter may need several atoms to hold below the
//! same element. `hit_nodes` records the nodes of the hits, `joins` finds their common ancestors, and `checks` compares
//! their values with the constants of a row.

pub(crate) mod checks;
pub(crate) mod hit_nodes;
pub(crate) mod joins;
