//! The data that the runner exchanges with a `Bucket`: the input of a batch, its chunks of output, and its summary.
//!
//! A Spark *stream* has many batches and stores segments, whereas a *table* is one batch. Either may carry any of the
//! named streams that stream sets consist of. A *mark* identifies one delivery of a document, is equal in all buckets,
//! and is *void* if that delivery turned out to be a duplicate (`marks.rs`).

use super::alarms::FiringProgress;
use super::held_readers::AllowedWatermark;
use super::marks::Marks;
use super::segment::Segment;
use crate::engine::outcome::Outcome;
use crate::plan::streams::stream_sets::StreamSetId;
use crate::time::holds::Progress;
use crate::time::watermarks::Watermarks;
use std::sync::Arc;

/// The parameters of one batch, and the state that the previous batch has left.
#[derive(Debug)]
pub struct BatchInput {
    /// The number of the bucket. The serial bucket has the number `buckets`.
    pub number: u32,
    /// How many hash buckets there are.
    pub buckets: u32,
    /// The wall-clock time of the batch, which is the arrival of all its documents.
    pub arrival: i64,
    /// The limit on the notifications and results of one document or timer.
    pub output_bytes: u64,
    /// The watermarks after the previous batch.
    pub watermarks: Watermarks,
    /// How far the inputs that are not caught up have been read, with this batch.
    pub progress: Vec<Progress>,
    /// The stored state of a stream. `None` for a table, whose state expires as its documents are joined.
    pub segments: Option<Vec<Segment>>,
    /// [`BatchSummary::fired`] of the previous batch.
    pub fired: Option<FiringProgress>,
    /// After the documents, the timers of all stream sets that are due before this time fire. With `None`, a table
    /// fires those up to and including its largest timestamp, and a stream has no such advance.
    pub advance: Option<i64>,
    /// Advances of single stream sets, after the documents: the stream set, its largest timestamp, and the time before
    /// which its timers fire. A document that moves that timestamp cancels the advance.
    pub advances: Vec<(StreamSetId, i64, i64)>,
    /// For each stream set that all buckets have listed in [`BatchSummary::allowed_watermarks`] of the previous batch, the
    /// minimum. If that batch has void marks, only certain entries count.
    pub raised: Vec<(StreamSetId, i64)>,
    /// The sorted void marks of the previous batch, or of a first pass over the same table.
    pub void: Vec<u64>,
}

/// An outcome, with the marks of the documents that each of its notifications and dead letters depends on.
#[derive(Debug, Default)]
pub struct MarkedOutcome {
    pub outcome: Outcome,
    /// An entry for each notification.
    pub marks: Vec<Marks>,
    /// An entry for each refusal, and then for each failure. The last value of an entry identifies the copies of its dead
    /// letter. It is the mark of the document or, if that can have several such letters, an added hash that is never void.
    pub error_marks: Vec<Marks>,
}

/// A piece of a bucket's output.
#[derive(Debug, Default)]
pub struct Chunk {
    /// The id for each document number in the outcomes, or `None` for a round of timers.
    pub ids: Vec<Option<Arc<str>>>,
    /// The mark for each document number.
    pub(super) marks: Vec<u64>,
    /// Output that no other bucket has.
    pub unique: MarkedOutcome,
    /// Output that other buckets may have too, and that the runner must deduplicate.
    pub repeated: MarkedOutcome,
}

/// A stream set, its largest timestamp, a time before which an advance fires none of its deadlines, and its lateness.
pub type StreamSetTimes = (StreamSetId, Option<i64>, Option<i64>, i64);

/// The new state and the statistics of a finished batch. Each document is counted in only one bucket.
#[derive(Debug, Default)]
pub struct BatchSummary {
    /// The new segment of a stream, if there is anything to store.
    pub segment: Option<Vec<u8>>,
    /// The largest timestamp so far, equal in all buckets.
    pub clock: Option<i64>,
    /// The lateness that applies to all streams together.
    pub lateness: i64,
    /// The watermarks as bytes, equal in all buckets.
    pub watermarks: Vec<u8>,
    /// How far the deadlines of a stream have fired; `None` if no query has any.
    pub fired: Option<FiringProgress>,
    /// No deadline of a stream is due before this time; `None` if there is none.
    pub next_deadline: Option<i64>,
    pub stream_sets: Vec<StreamSetTimes>,
    /// The stream sets whose watermarks this bucket allows to move further, and how far (`held_readers.rs`).
    pub allowed_watermarks: Vec<AllowedWatermark>,
    /// The open deadlines of a table.
    pub open_deadlines: u64,
    /// Documents, late ones and duplicates included.
    pub documents: u64,
    pub late: u64,
    pub repetitions: u64,
    /// The marks of duplicates and revisions that other buckets may have joined.
    pub void: Vec<u64>,
    /// Tuples received.
    pub tuples: u64,
    /// Tuples loaded from segments.
    pub loaded: u64,
    /// The most frequent keys, with their numbers of tuples.
    pub hot_keys: Vec<(String, u64)>,
}
