//! The settings of an engine, which the runner derives from `JoinSettings` and the limits. Durations are microseconds.

use std::collections::BTreeMap;

#[derive(Clone, Debug)]
pub struct Settings {
    /// How far a stated timestamp may lie behind the largest one so far.
    pub lateness_us: i64,
    /// How long, beyond the longest window, dated documents hold the watermark behind undated ones.
    pub hold_timeout_us: i64,
    /// An absence is uncertain if a document at most this long before its request would otherwise be a reply.
    pub grace_us: i64,
    /// How far a timestamp may lie ahead of its document's arrival.
    pub ahead_us: i64,
    /// Overrides `ahead_us` for single streams.
    pub ahead_us_by_stream: BTreeMap<String, i64>,
    /// A hash of the streams that have a `time_zone`.
    pub zones_digest: u64,
    /// The limit on the size of the join state.
    pub state_bytes: usize,
    /// The limit on the size of the pair operator's decision cache.
    pub cache_bytes: usize,
    /// Whether notifications contain XML, for which tuples must store their serialised roots.
    pub results: bool,
    /// The limit on the work for one document, in budget units.
    pub cost_limit: u64,
}
