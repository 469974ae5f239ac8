//! What operators ask of a state that is one hash bucket among several.

use super::found::Found;
use super::reported::ReportedAbsence;
use super::tuple::Tuple;
use super::values::{TupleId, ValueId, Values};
use super::{State, StateFull};
use crate::plan::parts::{EdgeId, QueryId, SourceId};
use crate::plan::population::Population;
use crate::plan::stream_sets::StreamSetId;

/// In a bucket, new tuples have serials above this, and loaded tuples below: [`State::undo`] leaves those alone.
pub(crate) const FIRST_NEW: u64 = 1 << 62;

/// Which stored tuples are loaded for a tuple.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fetch {
    /// Those that it may join, as it is being joined. It counts towards hot keys.
    ForJoining,
    /// The same tuples, ahead of that or again.
    Partners,
    /// Those that may continue its pairs in a chain.
    Continuations,
    /// The [deferred](super::deferred) tuples with its keys.
    Deferred,
}

/// The keys that a state is responsible for, and the tuples that earlier batches have stored for these keys.
pub(crate) trait Partition: std::any::Any + std::fmt::Debug + Send + Sync {
    /// Whether the queries of one block run here for the current document.
    fn is_home(&self) -> bool;

    /// Whether the key with some values belongs to this bucket.
    fn has_values(&self, key: &[ValueId], values: &Values) -> bool;

    /// The equalities by which a query is partitioned; None in the serial bucket.
    fn partition_of(&self, query: QueryId) -> Option<&[EdgeId]>;

    /// Whether buckets of this kind report the results of a query.
    fn reports(&self, query: QueryId) -> bool;

    /// Whether this bucket reports what a query finds in two tuples.
    fn owns(&mut self, query: QueryId, tuples: [&Tuple; 2], values: &Values) -> bool;

    /// Loads stored tuples, or none if the state has no room for all. The state may take `room` bytes.
    fn fetch(
        &mut self,
        population: &Population,
        state: &mut State,
        tuple: &Tuple,
        fetch: Fetch,
        room: usize,
    ) -> Result<Vec<TupleId>, StateFull>;

    /// Whether later batches would find a new tuple if it were deferred.
    fn may_defer(&self, tuple: &Tuple, values: &Values) -> bool;

    /// Stores an absence that has fired ahead of the watermark, unless an earlier batch has done so.
    fn store_absence(&mut self, population: &Population, absence: &ReportedAbsence, found: &Found);

    /// The stored absences of the keys that were fetched since the last call.
    fn take_absences(&mut self) -> Vec<ReportedAbsence>;

    /// Whether this bucket may have to decide a left witness of `NEXT` or of an absence, given by its key and tuple.
    fn may_decide(&self, key: &[ValueId], values: &Values, left: &Tuple) -> bool;

    /// The shortest window that may still be open for a left witness with this timestamp.
    fn shortest_open(&self, set: StreamSetId, time: i64) -> i64;

    /// Whether this bucket reports what is due at a time for a query and a key, or for the chains that go on with the
    /// query. Without a key, the question is whether the query is undecided.
    fn decides(&self, member: (QueryId, bool), key: Option<&[ValueId]>, values: &Values, due: i64) -> bool;

    /// Whether the key of a total, as one whole value, belongs to this bucket.
    fn has_total(&self, key: &str) -> bool;

    /// Whether a tuple was stored by a release that kept one for each threshold.
    fn is_upgraded(&self, tuple: &Tuple) -> bool;

    /// Whether a timestamp of such a key is judged in this batch.
    fn judges_total(&self, set: StreamSetId, key: &str, time: i64) -> bool;

    /// The last watermark at which a stream needs a tuple to derive deadlines again.
    fn timed_until(&self, tuple: &Tuple) -> Option<i64>;

    /// Whether time has fired something with this id in an earlier batch.
    fn has_told(&self, id: &[u8; 16]) -> bool;

    /// Remembers, up to a watermark of a stream set, that something with this id has fired.
    fn tell(&mut self, id: [u8; 16], set: StreamSetId, until: i64);

    /// Whether a pair that is due becomes a tuple of a source for the first time.
    fn is_new_link(&mut self, source: SourceId, pair: &Found, set: StreamSetId, due: i64) -> bool;

    /// Whether this bucket keeps the quiet period of a query with these keys, given as one whole value.
    fn has_quiet_key(&self, query: QueryId, values: &str) -> bool;

    /// The results that earlier batches have stored for the key of a quiet period; none if they were given before.
    fn stored_results(&mut self, key: u64) -> Vec<Vec<u8>>;

    /// Whether earlier batches have fired what is due at a time, or at least the notification with this id.
    fn has_fired(&self, id: &[u8; 16], set: StreamSetId, due: i64) -> bool;

    /// Whether a tuple is below the floors of all its keys.
    fn is_settled(&self, tuple: &Tuple, values: &Values) -> bool;
}
