//! Joins partitioned into hash buckets, which run independently. See decision 0033 in `docs/internals/decisions.md`.
//!
//! A [`Plan`] gives each query a partition key. [`route`] sends each tuple to the buckets of its key values, and a
//! [`Bucket`] joins one batch of them with the ordinary [`Engine`](super::engine::Engine). Earlier batches are in immutable
//! [`Segment`]s, from which only the partners of new tuples are loaded, and the keys whose deadlines are due.
//!
//! Streams keep plans and segments in their checkpoints. So their encodings, the key hashes, [`bucket_of`] and the
//! choice of keys for chains are a stored format.

mod absences;
mod alarms;
mod bucket;
mod chains;
mod floors;
mod group;
mod hot;
mod keys;
mod marks;
mod partition;
mod plan;
mod quiet;
mod record;
mod retention;
mod route;
mod segment;
mod shard;

pub use alarms::{Fired, FiredUntil};
pub use bucket::{Batch, Bucket, Chunk, Summary, Traced};
pub use marks::Marks;
pub use plan::{Plan, Serial, serial_reason};
pub use retention::Retention;
pub use route::{Clock, Routed, route};
pub use segment::{Bytes, Segment};
pub use shard::carry;

type Map<K, V> = hashbrown::HashMap<K, V, foldhash::fast::FixedState>;
type Set<K> = hashbrown::HashSet<K, foldhash::fast::FixedState>;

/// The bucket of a hash, below `buckets`. The bucket with the number `buckets` runs the [`Serial`] joins.
fn bucket_of(hash: u64, buckets: u32) -> u32 {
    (hash % u64::from(buckets)) as u32
}
