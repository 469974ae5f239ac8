//! The interface through which operators learn that they run in one bucket among several.
//!
//! On Spark, a tuple is sent to the bucket of each of its keys, and a bucket starts every batch with an empty state.
//! Operators must therefore ask whether a result belongs to this bucket, load earlier tuples on demand, and skip the
//! results that an earlier batch has emitted. `buckets/partition.rs` has the only implementation. The trait keeps the
//! operators independent of that folder.

use super::lineage::Sources;
use super::results::query_result::QueryResult;
use super::results::reported_absence::ReportedAbsence;
use super::tuples::tuple::Tuple;
use super::tuples::values::Values;
use super::{State, StateFull};
use crate::ids::{TupleId, ValueId};
use crate::plan::parts::{EdgeId, QueryId, SourceId};
use crate::plan::population::Population;
use crate::plan::query::SubscriptionId;
use crate::plan::quiet::classes::{QuietClass, QuietId};
use crate::plan::quiet::members::GroupResult;
use crate::plan::streams::stream_sets::StreamSetId;
use smallvec::SmallVec;
use std::sync::Arc;

/// In a bucket, new tuples have serials above this, and loaded tuples below it, so [`State::undo`] keeps the loaded
/// tuples.
pub(crate) const FIRST_NEW_SERIAL: u64 = 1 << 62;

/// Which stored tuples to load for a new tuple.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FetchKind {
    /// Its possible partners, as it is being joined. This also counts the tuple in the statistics of hot keys.
    ForJoining,
    /// The same partners, without counting.
    Partners,
    /// The tuples that may continue its pairs in a chain.
    Continuations,
    /// The deferred tuples with its keys.
    Deferred,
}

impl State {
    /// The partition, if this state belongs to a bucket of a stream.
    pub(crate) fn streaming_partition(&self) -> Option<&dyn Partition> {
        self.partition.as_deref().filter(|partition| !partition.is_table())
    }

    /// Whether operators find the results of a quiet class by group.
    pub(crate) fn shares_quiet_class(&self, class: &QuietClass) -> bool {
        class.is_worth_sharing() && self.partition.as_ref().is_none_or(|bucket| bucket.has_one_key(class.id))
    }
}

/// The keys that a state is responsible for, and the tuples that earlier batches have stored for these keys.
pub(crate) trait Partition: std::any::Any + std::fmt::Debug + Send + Sync {
    /// Whether the queries of one block run here for the current document.
    fn is_home(&self) -> bool;

    fn owns_key(&self, key: &[ValueId], values: &Values) -> bool;

    /// The equalities by which a query is partitioned; `None` in the serial bucket.
    fn partition_edges(&self, query: QueryId) -> Option<&[EdgeId]>;

    /// Whether buckets of this kind report the results of a query.
    fn reports(&self, query: QueryId) -> bool;

    /// Whether this bucket reports the results of a query for a left and a right tuple, which other buckets may have
    /// too.
    fn owns_pair(&mut self, query: QueryId, tuples: [&Tuple; 2], values: &Values) -> bool;

    /// Loads stored tuples into `state`. Loads none if the state would then exceed `room` bytes.
    fn fetch(
        &mut self,
        population: &Population,
        state: &mut State,
        tuple: &Tuple,
        fetch: FetchKind,
        room: usize,
    ) -> Result<Vec<TupleId>, StateFull>;

    /// Whether later batches would find a new tuple if it were deferred.
    fn may_defer(&self, tuple: &Tuple, values: &Values) -> bool;

    /// Stores an absence that has fired ahead of the watermark, unless an earlier batch has done so.
    fn store_absence(&mut self, population: &Population, absence: &ReportedAbsence, found: &QueryResult);

    /// The stored absences of the keys that were fetched since the last call.
    fn take_absences(&mut self) -> Vec<ReportedAbsence>;

    /// Whether this bucket may have to decide a `NEXT` or an absence for a left tuple and one of its keys.
    fn may_decide(&self, key: &[ValueId], values: &Values, left: &Tuple) -> bool;

    /// For a left tuple with this timestamp, the shortest window that earlier batches have not fired.
    fn shortest_open_window(&self, set: StreamSetId, time: i64) -> i64;

    /// Whether this bucket reports the result that is due for a key. `member` is the query, and whether the result
    /// continues a chain. Without a key, the result is that the query is undecided.
    fn decides(&self, member: (QueryId, bool), key: Option<&[ValueId]>, values: &Values, due: i64) -> bool;

    /// `key` has all key values of a total, as one verbatim value.
    fn owns_total(&self, key: &str) -> bool;

    /// Whether a tuple was stored for single thresholds, and so has their bounds in place of its true measures.
    fn has_bounds_as_measures(&self, tuple: &Tuple) -> bool;

    /// Whether this batch evaluates the total of `key` at `time`.
    fn evaluates_total(&self, set: StreamSetId, key: &str, time: i64) -> bool;

    /// The last watermark at which a later batch needs the tuple to derive its deadlines again.
    fn needed_for_deadlines_until(&self, tuple: &Tuple, values: &Values) -> Option<i64>;

    /// The sources of a document that an earlier batch has derived. Any other document has none.
    fn stored_sources(&self, time: i64, id: &str) -> Sources;

    /// Whether a timer of an earlier batch has emitted the result with this id.
    fn was_emitted(&self, id: &[u8; 16]) -> bool;

    /// Remembers an emitted id until the watermark of `set` passes `until`.
    fn record_emitted(&mut self, id: [u8; 16], set: StreamSetId, until: i64);

    /// Whether a due pair of `NEXT` continues its chain for the first time. If so, the pair is recorded as emitted.
    fn is_new_partial_match(&mut self, source: SourceId, pair: &QueryResult, due: i64) -> bool;

    /// `values` has the keys of a quiet period, as one verbatim value.
    fn owns_quiet_key(&self, query: QueryId, values: &str) -> bool;

    /// Whether there is only one batch. It is run again if it has void marks, so no result is withdrawn.
    fn is_table(&self) -> bool;

    /// Whether results with this document may be withdrawn after the batch. The id must be the state's own copy.
    fn may_withdraw(&self, document_id: &str) -> bool;

    /// Whether all queries of a quiet class have the same partition key.
    fn has_one_key(&self, class: QuietId) -> bool;

    /// Whether results that cannot be withdrawn suppress a result for its whole audience. Adds the work to `cost`.
    fn is_suppressed(&self, result: GroupResult<'_>, cost: &mut u64) -> bool;

    /// The keys under which the members of a group may have stored entries for the quiet key with this hash.
    fn timeline_keys(&self, group: QuietId, key_hash: u64) -> SmallVec<u64, 1>;

    fn has_stored_results(&self, key: u64) -> bool;

    /// Returns the encoded bursts and the entries that earlier batches have stored for a key, on the first call for it.
    fn stored_results(&mut self, key: u64) -> (Vec<Vec<u8>>, Vec<StoredEntry>);

    /// Whether earlier batches have fired everything that is due at `due`, or at least the notification with this id.
    fn has_fired(&self, id: &[u8; 16], set: StreamSetId, due: i64) -> bool;

    /// Whether a loaded tuple is known neither to wait nor to answer under any of its keys (`buckets/floors.rs`).
    fn is_below_floors(&self, tuple: &Tuple, values: &Values) -> bool;
}

/// The subscriptions that a stored timeline is for (`buckets/quiet_names.rs`).
#[derive(Clone, Debug)]
pub(crate) enum TimelineReaders {
    Group(QuietId),
    FormerMembers(Arc<[SubscriptionId]>),
}

/// An entry of a quiet group's timeline, from an earlier batch.
#[derive(Debug)]
pub(crate) struct StoredEntry {
    pub(crate) readers: TimelineReaders,
    /// The keys of the quiet period, as one verbatim value.
    pub(crate) values: Arc<str>,
    pub(crate) encoded: Vec<u8>,
}
