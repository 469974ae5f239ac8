//! The output that the absence and total operators hand to the engine when a timer fires.

use super::partial_match::PartialMatch;
use crate::ids::{TupleId, ValueId};
use crate::plan::absences::shapes::Awaited;
use crate::state::results::failure::Failure;
use crate::state::results::query_result::QueryResult;
use smallvec::SmallVec;
use std::sync::Arc;

/// The results and failures of one timer. `engine/firing.rs` turns them into notifications, and continues chains.
#[derive(Debug, Default)]
pub(crate) struct TimerOutput {
    /// For each absence in `results`, in the same order, a hash of each key value. These serve to recognise belated
    /// replies.
    pub(crate) absent_keys: Vec<SmallVec<u64, 2>>,
    /// The document that failures are attributed to.
    pub(crate) document_id: Option<Arc<str>>,
    pub(crate) results: Vec<QueryResult>,
    pub(crate) silences: SmallVec<Silence, 1>,
    /// The pairs of `NEXT` that continue a chain.
    pub(crate) partial_matches: Vec<PartialMatch>,
    /// The engine fills in the document number of each failure.
    pub(crate) failures: Vec<Failure>,
}

/// Marks a result as a *silence*, such as a missing heartbeat, which other watches may report too
/// (`absences/silences.rs`).
#[derive(Debug)]
pub(crate) struct Silence {
    /// The position in [`TimerOutput::results`].
    pub(super) position: usize,
    pub(super) left: TupleId,
    pub(super) awaited: Awaited,
    pub(super) key: SmallVec<ValueId, 2>,
}
