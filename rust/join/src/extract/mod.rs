//! Extraction: the witnesses that a document has for the blocks of a plan. It needs no state, and runs in parallel.

pub mod alike;
pub mod doubts;
mod search;
pub mod witnesses;
