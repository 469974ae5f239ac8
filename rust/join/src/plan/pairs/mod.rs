//! The plan for `operators/pairs/`: the index of queries by their edges, and the analysis of chains.

pub(crate) mod chains;
pub(crate) mod set_trie;
