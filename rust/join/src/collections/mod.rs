//! General data structures that know nothing about joins.

pub(crate) mod kd_tree;
pub(crate) mod persistent;
pub(crate) mod slab;
