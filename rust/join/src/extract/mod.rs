//! Extraction: reduces a document to its witnesses, the nodes and values that joins read (stage 1 in Hong et al.,
//! section 3).
//!
//! It needs the plan but no state, so documents are extracted in parallel. Start at `witnesses.rs`.

pub(crate) mod doubts;
mod mentions;
mod search;
mod searches;
mod tasks;
pub(crate) mod texts;
mod thresholds;
pub(crate) mod time_form;
pub mod value_text;
mod variants;
pub mod witnesses;
