//! The plan for `operators/pairs/`: the index of queries by their edges (`set_trie.rs`), the analysis of which
//! tuples a chain may defer (`chains.rs`, `last_steps.rs`), and the steps that share their partial matches
//! (`step_groups.rs`).

pub(crate) mod chains;
pub(crate) mod last_steps;
pub(crate) mod set_trie;
pub(crate) mod step_groups;
