//! Joins that are partitioned into hash buckets, which run independently on Spark's executors. See decision 0033 in
//! `DECISIONS.md`.
//!
//! A [`PartitionPlan`] gives each query a partition key. [`route()`] sends each witness to the buckets of its key
//! values, and a [`Bucket`] joins one batch with the ordinary engine. Joins without a usable key run in one extra
//! *serial* bucket. A *table* is a single batch. A *stream* keeps its earlier batches in immutable [`Segment`]s, from
//! which a bucket loads only the partners of new tuples, and the keys whose deadlines are due.
//!
//! Streams keep plans and segments in their checkpoints. So their encodings, the key hashes, `bucket_of` and the choice
//! of keys for chains are a stored format.

mod alarms;
mod batch;
mod bucket;
pub(crate) mod conversion;
mod deadline_windows;
mod deferred;
mod floors;
mod held_readers;
mod hot_keys;
mod key_plan;
mod keys;
mod lineage;
mod marks;
mod partition;
pub(crate) mod plan;
mod quiet;
mod quiet_names;
pub(crate) mod record;
mod reported_absences;
mod retention;
mod route;
pub(crate) mod saved_plan;
mod screening;
pub(crate) mod segment;
mod sets;
mod shard;
mod timelines;

pub use alarms::{FiredUntil, FiringProgress};
pub use batch::{BatchInput, BatchSummary, Chunk, MarkedOutcome};
pub use bucket::Bucket;
pub use held_readers::AllowedWatermark;
pub use marks::Marks;
pub(crate) use plan::serial_reason;
pub use plan::{PartitionPlan, SerialReason};
pub use retention::Retention;
pub use route::{Routed, StreamClock, route};
pub use segment::{Segment, SharedBytes};
pub use shard::copy_to_serial;

pub(crate) type Map<K, V> = hashbrown::HashMap<K, V, foldhash::fast::FixedState>;
type Set<K> = hashbrown::HashSet<K, foldhash::fast::FixedState>;

/// Returns a hash bucket, below `buckets`. The number `buckets` itself denotes the serial bucket.
fn bucket_of(hash: u64, buckets: u32) -> u32 {
    (hash % u64::from(buckets)) as u32
}
