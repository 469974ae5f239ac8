//! Deadlines in a bucket: `NEXT`, absences and totals.
//!
//! Segments hold no deadlines, only tuples. When a key is loaded, its tuples are shown to the operators again, which
//! derive what is open. For the first open deadline of each loaded key and stream set, the batch leaves an *alarm*, and a
//! later batch loads the keys whose alarms the time of that stream set passes. A key that is not loaded has nothing due,
//! whatever the state derives for it from tuples that it shares with loaded keys.
//!
//! Alarms of release 0.3.0 and earlier name no stream set, nor do those of tuples from another bucket. They ring with the
//! stream set that is furthest ahead.
//!
//! What is due before the watermark of its stream set has fired. What has fired at or after that watermark is derived
//! again, so segments also record what was *told*.
//!
//! A duplicate that turns out void may have suppressed an absence or changed a total, which dropping its results does not
//! undo. So all that fires after the documents of a batch has a *tentative* mark, which is void if any other mark is. The
//! next batch then loads the same keys, and fires again.

use super::keys::total_key;
use super::partition::{shard_of, take_shard};
use super::record::{self, Kind};
use super::segment::{Builder, Segment};
use super::shard::{Shard, TIMED, index_key};
use super::{Map, Set};
use crate::engine::Engine;
use crate::engine::outcome::Outcome;
use crate::plan::parts::SourceId;
use crate::plan::population::Population;
use crate::plan::stream_sets::StreamSetId;
use crate::state::found::{Failure, Reason};
use crate::state::partition::Partition;
use crate::state::possible_losses::PossibleLoss;
use crate::time::timers::Task;
use crate::time::watermarks::Watermarks;
use sardonyx_index::bytes::{Reader, Writer};
use std::ops::Range;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed, xxh3_128};

/// Under this a segment lists its possible losses.
const POSSIBLE_LOSSES: u64 = 0xd0b7_d0b7_d0b7_d0b7;

/// How far the deadlines of one stream set have fired after a batch.
#[derive(Clone, Copy, Debug)]
pub struct FiredUntil {
    /// All that is due before this watermark has fired, unless [`Fired::mark`] is void.
    pub done: i64,
    /// The same if that mark is void. Records are kept from this watermark on.
    pub certain: i64,
    /// The alarms of the stream set before this time have rung.
    pub rung: i64,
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
    /// The alarms without a stream set before this time have rung.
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
    /// The alarms without a stream set before this time have rung.
    pub(super) rung: i64,
    /// The same for the alarms of each stream set.
    pub(super) rung_by_set: Map<StreamSetId, i64>,
    /// The keys that are loaded, and whether the next batch needs them if the tentative mark is void.
    loaded: Map<Key, bool>,
    /// Whether time is passing.
    pub(super) is_passing: bool,
    /// Set once the documents are joined: the tentative mark, and the serial of the last tuple that does not have it.
    pub(super) tentative: Option<(u64, u64)>,
    /// The ids of what has fired, each with its stream set, the last watermark at which it can be derived again, and its
    /// mark.
    pub(super) told: Vec<([u8; 16], StreamSetId, i64, Option<u64>)>,
    /// The records of the possible losses that were loaded.
    possible_losses: Set<Vec<u8>>,
}

impl Alarms {
    pub(super) fn done(&self, set: StreamSetId) -> i64 {
        self.done.get(&set).copied().unwrap_or(i64::MIN)
    }

    /// The alarms of a stream set before this time have rung.
    pub(super) fn rung_of(&self, set: StreamSetId) -> i64 {
        self.rung_by_set.get(&set).copied().unwrap_or(i64::MIN)
    }

    /// Notes that the tuples of some keys are loaded.
    pub(super) fn load(&mut self, keys: impl IntoIterator<Item = Key>) {
        self.loaded.extend(keys.into_iter().map(|key| (key, true)));
    }
}

/// The record of an alarm, with its index key.
pub(super) fn alarm(time: i64, key: Key, set: Option<StreamSetId>) -> ([u64; 1], Vec<u8>) {
    let content = |writer: &mut Writer| {
        write_key(writer, key);
        if let Some(set) = set {
            writer.write_u64(set);
        }
    };
    ([record::alarm_key(time)], record::note(Kind::Timer, time, content))
}

/// The key and the stream set in the record of an alarm.
pub(super) fn read_alarm(record: &[u8]) -> (Key, Option<StreamSetId>) {
    let mut reader = Reader::new(record::content(record));
    let key = reader.option(Reader::read_u64).expect("a record of a verified segment");
    (key, reader.read_u64().ok())
}

/// The times of some ranges, as ranges that do not overlap.
fn union(mut ranges: Vec<Range<i64>>) -> Vec<Range<i64>> {
    ranges.retain(|range| !range.is_empty());
    ranges.sort_unstable_by_key(|range| range.start);
    let mut united: Vec<Range<i64>> = Vec::new();
    for range in ranges {
        match united.last_mut() {
            Some(last) if range.start <= last.end => last.end = last.end.max(range.end),
            _ => united.push(range),
        }
    }
    united
}

fn write_key(writer: &mut Writer, key: Key) {
    writer.option(key, Writer::write_u64);
}

/// The keys in the record of what a batch has loaded.
fn keys_in(record: &[u8]) -> impl Iterator<Item = Key> {
    let mut reader = Reader::new(record::content(record));
    std::iter::from_fn(move || reader.option(Reader::read_u64).ok())
}

fn loss_record(loss: PossibleLoss) -> Vec<u8> {
    record::note(Kind::PossibleLoss, loss.until, |writer| loss.write(writer))
}

/// Under what a segment lists the keys that the batch with this tentative mark has loaded.
pub(super) fn loaded_key(mark: u64) -> u64 {
    xxh3_64_with_seed(&mark.to_le_bytes(), Kind::Loaded as u64)
}

/// The id of a failure at a due time. Release 0.3.0 and earlier stored all ids without that time.
fn failure_id_at(failure: &Failure, due: Option<i64>) -> [u8; 16] {
    let Failure { subscription_id, document_id, error, .. } = failure;
    let due = due.map(|due| format!(" {due}")).unwrap_or_default();
    xxh3_128(format!("{subscription_id:?} {document_id:?} {error}{due}").as_bytes()).to_le_bytes()
}

/// Documents may share an id, so the failures of their results are told apart by their due times.
fn failure_id(failure: &Failure) -> [u8; 16] {
    let is_of_result = matches!(failure.error, Reason::Result(_) | Reason::Summand(_));
    failure_id_at(failure, failure.due.filter(|_| is_of_result))
}

impl Shard {
    pub(super) fn judges(&self, set: StreamSetId, key: u64, due: i64) -> bool {
        due >= self.alarms.done(set) && self.is_loaded(Some(key))
    }

    pub(super) fn is_loaded(&self, key: Key) -> bool {
        self.is_table || self.alarms.loaded.contains_key(&key) || self.alarms.loaded.contains_key(&None)
    }

    /// How much later than a tuple of a source the left side of an absence may be, and still need that tuple.
    pub(super) fn look_back(&self, source: SourceId) -> i64 {
        let readers = self.plan.population_of(self.is_serial()).timed_readers(source);
        readers.and_then(|readers| readers.look_back(self.grace)).unwrap_or(0)
    }

    /// Remembers what passing time has told, and drops the failures that an earlier batch has reported. No timer after
    /// `end` has fired. What is before the target of its watermark is not derived again.
    pub(super) fn note_told(&mut self, outcome: &mut Outcome, watermarks: &Watermarks, end: i64) {
        let plan = self.plan.clone();
        let set_of =
            |id: &str| plan.population().find(id).map(|own| plan.population().queries()[own.last_step()].stream_set);
        outcome.failures.retain(|own| !self.has_told(&failure_id(own)) && !self.has_told(&failure_id_at(own, None)));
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

    /// Whether an earlier batch has noted that something with this id has fired.
    pub(super) fn is_emitted(&self, id: &[u8; 16]) -> bool {
        self.notes(Kind::Emitted, xxh3_64(id)).any(|record| record::content(record).starts_with(id))
    }

    /// The keys that the batch with this tentative mark has loaded.
    pub(super) fn loaded_by(&self, mark: u64) -> Vec<Key> {
        self.notes(Kind::Loaded, loaded_key(mark)).flat_map(keys_in).collect()
    }

    /// The keys of the alarms that have not rung, and are before the end that is given for their stream set.
    pub(super) fn ring(&mut self, ends: &[(StreamSetId, i64)]) -> Vec<Key> {
        let furthest = ends.iter().map(|(_, end)| *end).fold(self.alarms.rung, i64::max);
        let mut times: Map<Option<StreamSetId>, Range<i64>> = Map::default();
        times.insert(None, self.alarms.rung..furthest);
        self.alarms.rung = furthest;
        for (set, end) in ends.iter().copied() {
            let rung = self.alarms.rung_of(set);
            times.insert(Some(set), rung..end);
            self.alarms.rung_by_set.insert(set, rung.max(end));
        }
        let mut keys = Vec::new();
        for range in union(times.values().cloned().collect()) {
            for note in self.segments.iter().flat_map(|segment| segment.alarms(range.clone())) {
                let (key, set) = read_alarm(note);
                if times.get(&set).is_some_and(|own| own.contains(&record::until(note))) {
                    keys.push(key);
                }
            }
        }
        keys
    }

    /// The first open deadline of each loaded key and stream set.
    fn first_deadlines(&self, engine: &Engine) -> Map<(Key, StreamSetId), i64> {
        let mut first: Map<(Key, StreamSetId), i64> = Map::default();
        let mut open = |key: Key, set: StreamSetId, due: i64| {
            first.entry((key, set)).and_modify(|own| *own = due.min(*own)).or_insert(due);
        };
        for (set, timer) in engine.state.timers.iter() {
            if let Task::Next(watch) | Task::Absence(watch) = timer.task() {
                self.timed_keys(&(
                    &engine.state.tuples[engine.deadlines.watches.left_tuple(watch)],
                    &engine.state.values,
                ))
                .for_each(|key| open(key, set, timer.due));
            }
        }
        engine.totals.open_keys().for_each(|(time, set, key)| open(Some(total_key(key)), set, time));
        engine.quiet.waiting().for_each(|burst| open(Some(burst.key as u64), burst.owner.set, burst.start));
        first.retain(|(key, _), _| self.is_loaded(*key));
        first
    }

    /// Adds the records by which later batches go on with the deadlines. Gives, for each stream set that may have a
    /// deadline, a time before which none is due.
    pub(super) fn flush_alarms(&mut self, engine: &Engine, builder: &mut Builder) -> Map<StreamSetId, i64> {
        let mut next: Map<StreamSetId, i64> = Map::default();
        for set in self.plan.timed_sets.iter().copied() {
            let (own, unnamed) = (self.alarms.rung_of(set), self.alarms.rung);
            let first = |segment: &Segment| match self.plan.timed_sets.len() {
                1 => segment.first_alarm(own.min(unnamed)),
                _ => segment
                    .first_alarm_of(Some(set), own)
                    .into_iter()
                    .chain(segment.first_alarm_of(None, unnamed))
                    .min(),
            };
            if let Some(time) = self.segments.iter().filter_map(first).min() {
                next.insert(set, time);
            }
        }
        for ((key, set), due) in self.first_deadlines(engine) {
            let (index_keys, record) = alarm(due, key, Some(set));
            builder.add(index_keys, &record);
            next.entry(set).and_modify(|own| *own = due.min(*own)).or_insert(due);
            let rung = self.alarms.rung_of(set).min(due);
            self.alarms.rung_by_set.insert(set, rung);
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
                record::note(Kind::Emitted, *until, |writer| writer.bytes.extend(id.iter().chain(&set.to_le_bytes())));
            builder.add([xxh3_64(id)].into_iter().chain(*mark), &record);
        }
        for record in engine
            .state
            .possible_losses
            .iter()
            .map(loss_record)
            .filter(|record| !self.alarms.possible_losses.contains(record))
        {
            builder.add([POSSIBLE_LOSSES], &record);
        }
        next
    }
}

impl Engine {
    /// Loads the tuples of some keys, whatever they take: their deadlines cannot be refused as a document can.
    pub(super) fn load_keys(&mut self, population: &Population, keys: Vec<Key>) {
        if keys.is_empty() {
            return;
        }
        let mut shard = take_shard(&mut self.state.partition);
        shard.load_floors(&keys);
        let wanted = keys.iter().copied().chain([None]).map(|key| index_key(key, TIMED)).collect();
        let loaded = shard.load(population, &mut self.state, wanted, keys.contains(&None), usize::MAX);
        let quiet_keys = shard.quiet_keys(&keys);
        shard.alarms.load(keys);
        self.state.partition = Some(shard);
        quiet_keys.into_iter().for_each(|key| self.recall_results(population, key));
        self.recall(population, loaded.expect("there is no limit"));
    }

    /// Notes that what earlier batches have left has fired up to some watermarks. Of the keys that were loaded for that,
    /// only those with open deadlines can be needed again.
    pub(super) fn resume(&mut self, done: Map<StreamSetId, i64>) {
        let mut shard = take_shard(&mut self.state.partition);
        let open = shard.first_deadlines(self);
        shard.alarms.loaded.values_mut().for_each(|is_needed| *is_needed = false);
        shard.alarms.load(open.into_keys().map(|(key, _)| key));
        shard.alarms.done = done;
        self.state.partition = Some(shard);
    }

    /// Loads the possible losses of earlier batches.
    pub(super) fn load_possible_losses(&mut self) {
        let shard = shard_of(&mut self.state.partition);
        let used = self.state.watermarks.sets().iter().filter(|set| set.clock().is_some());
        let done = used.map(|set| shard.alarms.done(set.id)).min().unwrap_or(i64::MIN);
        let live = shard.notes(Kind::PossibleLoss, POSSIBLE_LOSSES).filter(|record| record::until(record) >= done);
        for loss in live.filter_map(|record| PossibleLoss::read(&mut Reader::new(record::content(record))).ok()) {
            self.state.possible_losses.insert(loss);
        }
        shard.alarms.possible_losses = self.state.possible_losses.iter().map(loss_record).collect();
    }
}
