//! Deadlines in a bucket: `NEXT`, absences and totals.
//!
//! Segments hold no deadlines, only tuples. When a key is loaded, its tuples are shown to the operators again, which
//! derive what is open. For the first open deadline of each loaded key, the batch leaves an *alarm*, and a later batch
//! loads the keys whose alarms its time passes. A key that is not loaded has nothing due, whatever the state derives for
//! it from tuples that it shares with loaded keys.
//!
//! What is due before the watermark of its stream set has fired. What has fired at or after that watermark is derived
//! again, so segments also record what was *told*.
//!
//! A duplicate that turns out void may have suppressed an absence or changed a total, which dropping its results does not
//! undo. So all that fires after the documents of a batch has a *tentative* mark, which is void if any other mark is. The
//! next batch then loads the same keys, and fires again.

use super::keys::{key_hash, total_key};
use super::record::{self, Kind};
use super::segment::Builder;
use super::shard::{Shard, TIMED, index_key};
use super::{Map, Set};
use crate::index::bytes::{Reader, Writer};
use crate::join::State;
use crate::join::budget::{Budget, Limits};
use crate::join::doubts::Doubt;
use crate::join::parts::{QueryId, SourceId};
use crate::join::population::Population;
use crate::join::publish::{Failure, Outcome};
use crate::join::results::notification_id;
use crate::join::state::Found;
use crate::join::stream_sets::StreamSetId;
use crate::join::time::timers::Task;
use crate::join::time::watermarks::Watermarks;
use crate::join::totals::Rows;
use crate::join::tuple::Tuple;
use crate::join::values::{TupleId, ValueId, Values};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed, xxh3_128};

/// Under this a segment lists its doubts.
const DOUBTS: u64 = 0xd0b7_d0b7_d0b7_d0b7;

/// How far the deadlines of one stream set have fired after a batch.
#[derive(Clone, Copy, Debug)]
pub struct FiredUntil {
    /// All that is due before this watermark has fired, unless [`Fired::mark`] is void.
    pub done: i64,
    /// The same if that mark is void. Records are kept from this watermark on.
    pub certain: i64,
}

/// How far the deadlines of a bucket have fired after a batch. Streams store it.
#[derive(Clone, Debug)]
pub struct Fired {
    /// For each stream set; sorted.
    pub sets: Vec<(StreamSetId, FiredUntil)>,
    /// For all stream sets, after a batch of a release with a single watermark.
    pub single: Option<FiredUntil>,
    /// The watermark up to which the batch has fired the timers of all stream sets.
    pub others: Option<i64>,
    /// The alarms before this time have rung.
    pub rung: i64,
    /// The tentative mark of the batch.
    pub mark: u64,
    /// Changes when the bucket gets tuples from other buckets, which its floors know nothing of.
    pub epoch: u64,
}

impl Fired {
    /// How far a stream set has fired; None for a new stream set.
    pub(super) fn of(&self, set: StreamSetId) -> Option<FiredUntil> {
        self.sets.binary_search_by_key(&set, |(id, _)| *id).ok().map(|place| self.sets[place].1).or(self.single)
    }
}

/// A key whose tuples are loaded together; `None` stands for all keys, as a wide tuple has them.
pub(super) type Key = Option<u64>;

/// What one batch knows of the deadlines of its bucket.
#[derive(Debug, Default)]
pub(super) struct Alarms {
    /// By stream set: what is due before this watermark is not judged again.
    pub(super) done: Map<StreamSetId, i64>,
    /// The alarms before this time have rung.
    pub(super) rung: i64,
    /// The keys that are loaded, and whether the next batch needs them if the tentative mark is void.
    loaded: Map<Key, bool>,
    /// Whether time is passing.
    pub(super) is_passing: bool,
    /// Set once the documents are joined: the tentative mark, and the serial of the last tuple that does not have it.
    pub(super) tentative: Option<(u64, u64)>,
    /// The ids of what has fired, each with its stream set, the last watermark at which it can be derived again, and its
    /// mark.
    told: Vec<([u8; 16], StreamSetId, i64, Option<u64>)>,
    /// The records of the doubts that were loaded.
    doubts: Set<Vec<u8>>,
}

impl Alarms {
    fn done(&self, set: StreamSetId) -> i64 {
        self.done.get(&set).copied().unwrap_or(i64::MIN)
    }

    /// Notes that the tuples of some keys are loaded.
    pub(super) fn load(&mut self, keys: impl IntoIterator<Item = Key>) {
        self.loaded.extend(keys.into_iter().map(|key| (key, true)));
    }
}

/// The record of an alarm, with its index key.
pub(super) fn alarm(time: i64, key: Key) -> ([u64; 1], Vec<u8>) {
    ([record::alarm_key(time)], record::note(Kind::Alarm, time, |writer| write_key(writer, key)))
}

fn write_key(writer: &mut Writer, key: Key) {
    writer.option(key, Writer::large);
}

/// The keys in the record of an alarm, or of what a batch has loaded.
fn keys_in(record: &[u8]) -> impl Iterator<Item = Key> {
    let mut reader = Reader::new(record::content(record));
    std::iter::from_fn(move || reader.option(Reader::large).ok())
}

fn doubt_record(doubt: Doubt) -> Vec<u8> {
    record::note(Kind::Doubt, doubt.until, |writer| doubt.write(writer))
}

/// Under what a segment lists the keys that the batch with this tentative mark has loaded.
pub(super) fn loaded_key(mark: u64) -> u64 {
    xxh3_64_with_seed(&mark.to_le_bytes(), Kind::Loaded as u64)
}

fn failure_id(failure: &Failure) -> [u8; 16] {
    let Failure { subscription_id, document_id, error, .. } = failure;
    xxh3_128(format!("{subscription_id:?} {document_id:?} {error}").as_bytes()).to_le_bytes()
}

impl Shard {
    /// Whether this bucket may have to decide a left witness of `NEXT` or of an absence, given by its key and tuple.
    pub(crate) fn may_decide(&self, key: &[ValueId], values: &Values, left: &Tuple) -> bool {
        let key = key_hash(key.iter().copied(), values);
        (self.has_key(key) || self.plan.group(self.is_serial()).has_partial_keys) && !self.is_below(Some(key), left)
    }

    /// The shortest window that may still be open for a left witness with this timestamp.
    pub(crate) fn shortest_open(&self, set: StreamSetId, time: i64) -> i64 {
        self.alarms.done(set).saturating_sub(time).max(0)
    }

    /// Whether this bucket reports what is due at a time for a query and a key, or for the chains that go on with the
    /// query. Without a key, the question is whether the query is undecided.
    pub(crate) fn decides(
        &self,
        (query, is_link): (QueryId, bool),
        key: Option<&[ValueId]>,
        values: &Values,
        due: i64,
    ) -> bool {
        let set = self.plan.population().queries()[query].stream_set;
        let Some(key) = key else { return due >= self.alarms.done(set) };
        let is_own = |places: &Vec<usize>| self.has_key(key_hash(places.iter().map(|place| key[*place]), values));
        let partitions = self.plan.group(self.is_serial()).partitions.get(&(query, is_link));
        self.judges(set, key_hash(key.iter().copied(), values), due)
            && partitions.is_some_and(|all| all.iter().any(is_own))
    }

    /// Whether the key of a total, as one whole value, belongs to this bucket.
    pub(crate) fn has_total(&self, key: &str) -> bool {
        self.has_key(total_key(key))
    }

    /// Whether a timestamp of such a key is judged in this batch.
    pub(crate) fn judges_total(&self, set: StreamSetId, key: &str, time: i64) -> bool {
        self.judges(set, total_key(key), time)
    }

    fn judges(&self, set: StreamSetId, key: u64, due: i64) -> bool {
        due >= self.alarms.done(set) && self.is_loaded(Some(key))
    }

    pub(super) fn is_loaded(&self, key: Key) -> bool {
        self.is_table || self.alarms.loaded.contains_key(&key) || self.alarms.loaded.contains_key(&None)
    }

    /// The last watermark at which a stream needs a tuple to derive deadlines again.
    pub(crate) fn timed_until(&self, tuple: &Tuple) -> Option<i64> {
        let window = self.plan.group(self.is_serial()).timed_windows.get(&tuple.source).filter(|_| !self.is_table)?;
        let span = window.saturating_add(self.look_back(tuple.source));
        Some(if span == i64::MAX { span } else { tuple.time.saturating_add(span) })
    }

    /// How much later than a tuple of a source the left side of an absence may be, and still need that tuple.
    pub(super) fn look_back(&self, source: SourceId) -> i64 {
        let readers = self.plan.population_of(self.is_serial()).timed_readers(source);
        readers.and_then(|readers| readers.look_back(self.grace)).unwrap_or(0)
    }

    /// Whether time has fired something with this id in an earlier batch.
    pub(crate) fn has_told(&self, id: &[u8; 16]) -> bool {
        self.alarms.is_passing
            && self.notes(Kind::Told, xxh3_64(id)).any(|record| record::content(record).starts_with(id))
    }

    /// Remembers, up to a watermark of a stream set, that something with this id has fired.
    pub(crate) fn tell(&mut self, id: [u8; 16], set: StreamSetId, until: i64) {
        if !self.is_table {
            self.alarms.told.push((id, set, until, self.alarms.tentative.map(|(mark, _)| mark)));
        }
    }

    /// Whether a pair that is due becomes a tuple of a source for the first time.
    pub(crate) fn is_new_link(&mut self, source: SourceId, pair: &Found, set: StreamSetId, due: i64) -> bool {
        let id = notification_id(&format!("\0{}", self.plan.names.source(source)), pair);
        let is_new = !self.has_told(&id);
        if is_new {
            self.tell(id, set, due);
        }
        is_new
    }

    /// Remembers what passing time has told, and drops the failures that an earlier batch has reported. No timer after
    /// `end` has fired. What is before the target of its watermark is not derived again.
    pub(super) fn note_told(&mut self, outcome: &mut Outcome, watermarks: &Watermarks, end: i64) {
        let plan = self.plan.clone();
        let set_of =
            |id: &str| plan.population().find(id).map(|own| plan.population().queries()[own.last_step()].stream_set);
        outcome.failures.retain(|failure| !self.has_told(&failure_id(failure)));
        for failure in &outcome.failures {
            set_of(&failure.subscription_id).into_iter().for_each(|set| self.tell(failure_id(failure), set, end));
        }
        for (_, notification) in &outcome.notifications {
            let Some(set) = set_of(&notification.subscription_id).and_then(|id| watermarks.set(id)) else { continue };
            if watermarks.target(set).is_none_or(|target| notification.time >= target) {
                self.tell(notification.notification_id, set.id, notification.time);
            }
        }
    }

    pub(super) fn notes(&self, kind: Kind, key: u64) -> impl Iterator<Item = &[u8]> {
        let all = self.segments.iter().flat_map(move |one| one.find(key).map(|offset| one.record(offset)));
        all.filter(move |record| record::kind(record) == Some(kind))
    }

    /// The keys that the batch with this tentative mark has loaded.
    pub(super) fn loaded_by(&self, mark: u64) -> Vec<Key> {
        self.notes(Kind::Loaded, loaded_key(mark)).flat_map(keys_in).collect()
    }

    /// The keys of the alarms before a time that have not rung.
    pub(super) fn ring(&mut self, end: i64) -> Vec<Key> {
        let times = self.alarms.rung..end;
        self.alarms.rung = self.alarms.rung.max(end);
        self.segments.iter().flat_map(|segment| segment.alarms(times.clone())).flat_map(keys_in).collect()
    }

    /// The first open deadline of each loaded key.
    fn first_deadlines(&self, state: &State) -> Map<Key, i64> {
        let mut first: Map<Key, i64> = Map::default();
        let mut open = |key: Key, due: i64| _ = first.entry(key).and_modify(|own| *own = due.min(*own)).or_insert(due);
        for (_, timer) in state.timers.iter() {
            if let Task::Next(watch) | Task::Absence(watch) = timer.task() {
                self.timed_keys(&(state.watched_tuple(watch), &state.values)).for_each(|key| open(key, timer.due));
            }
        }
        state.totals.open_keys().for_each(|(time, key)| open(Some(total_key(key)), time));
        first.retain(|key, _| self.is_loaded(*key));
        first
    }

    /// Adds the records by which later batches go on with the deadlines. Gives the time of the first alarm that has yet
    /// to ring.
    pub(super) fn flush_alarms(&mut self, state: &State, builder: &mut Builder) -> Option<i64> {
        let first = self.first_deadlines(state);
        for (key, due) in &first {
            let (index_keys, record) = alarm(*due, *key);
            builder.add(index_keys, &record);
        }
        if let Some((mark, _)) = self.alarms.tentative.filter(|_| !self.alarms.loaded.is_empty()) {
            let needed = self.alarms.loaded.iter().filter(|(_, is_needed)| **is_needed);
            let keys = |writer: &mut Writer| needed.for_each(|(key, _)| write_key(writer, *key));
            let until = self.alarms.done.values().copied().fold(i64::MIN, i64::max);
            builder.add([loaded_key(mark)], &record::note(Kind::Loaded, until, keys));
        }
        for (id, set, until, mark) in
            self.alarms.told.iter().filter(|(_, set, until, _)| *until >= self.alarms.done(*set))
        {
            let record =
                record::note(Kind::Told, *until, |writer| writer.bytes.extend(id.iter().chain(&set.to_le_bytes())));
            builder.add([xxh3_64(id)].into_iter().chain(*mark), &record);
        }
        for record in state.doubts.iter().map(doubt_record).filter(|record| !self.alarms.doubts.contains(record)) {
            builder.add([DOUBTS], &record);
        }
        let stored = self.segments.iter().filter_map(|segment| segment.first_alarm(self.alarms.rung));
        let next = stored.chain(first.values().copied()).min();
        self.alarms.rung = self.alarms.rung.min(next.unwrap_or(i64::MAX));
        next
    }
}

impl State {
    /// Shows tuples that were loaded to the operators with deadlines.
    pub(super) fn recall(&mut self, population: &Population, mut loaded: Vec<TupleId>) {
        if loaded.is_empty() || !population.has_deadlines() {
            return;
        }
        let limits = Limits { cost: u64::MAX, output: u64::MAX, state: u64::MAX, room: u64::MAX };
        let mut budget = Budget::new(population, limits, Vec::new());
        loaded.sort_by_key(|id| self.tuples[*id].time);
        for id in loaded {
            let mut rows = Rows::default();
            rows.read(population, self, &self.tuples[id], &mut budget);
            if !rows.is_empty() {
                self.count(population, rows, 0);
            }
            if !self.shard.as_ref().is_some_and(|shard| shard.is_settled(&self.tuples[id], &self.values)) {
                self.watch(population, id);
            }
        }
    }

    /// Loads the tuples of some keys, whatever they take: their deadlines cannot be refused as a document can.
    pub(super) fn load_keys(&mut self, population: &Population, keys: Vec<Key>) {
        let Some(mut shard) = self.shard.take_if(|_| !keys.is_empty()) else { return };
        shard.load_floors(&keys);
        let wanted = keys.iter().copied().chain([None]).map(|key| index_key(key, TIMED)).collect();
        let loaded = shard.load(population, self, wanted, keys.contains(&None), usize::MAX);
        shard.alarms.load(keys);
        self.shard = Some(shard);
        self.recall(population, loaded.expect("there is no limit"));
    }

    /// Notes that what earlier batches have left has fired up to some watermarks. Of the keys that were loaded for that,
    /// only those with open deadlines can be needed again.
    pub(super) fn resume(&mut self, done: Map<StreamSetId, i64>) {
        let Some(mut shard) = self.shard.take() else { return };
        let open = shard.first_deadlines(self);
        shard.alarms.loaded.values_mut().for_each(|is_needed| *is_needed = false);
        shard.alarms.load(open.into_keys());
        shard.alarms.done = done;
        self.shard = Some(shard);
    }

    /// Loads the doubts of earlier batches.
    pub(super) fn load_doubts(&mut self) {
        let Some(shard) = &mut self.shard else { return };
        let used = self.watermarks.sets().iter().filter(|set| set.clock().is_some());
        let done = used.map(|set| shard.alarms.done(set.id)).min().unwrap_or(i64::MIN);
        let live = shard.notes(Kind::Doubt, DOUBTS).filter(|record| record::until(record) >= done);
        for doubt in live.filter_map(|record| Doubt::read(&mut Reader::new(record::content(record))).ok()) {
            self.doubts.insert(doubt);
        }
        shard.alarms.doubts = self.doubts.iter().map(doubt_record).collect();
    }
}
