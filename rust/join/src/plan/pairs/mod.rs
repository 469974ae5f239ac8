//! The plan for `operators/pairs/`: the index of queries by their edges (`set_trie.rs`), and the analysis of which
//! tuples a chain may defer (`chains.rs`).

pub(crate) mod chains;
pub(crate) mod set_trie;
