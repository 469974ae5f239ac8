//! Carries deadlines from one batch of a bucket to the next.
//!
//! Segments store tuples, but no watches, series or timers. When a key is loaded, its tuples are shown to the operators
//! again, which derive the open deadlines. For the first open deadline of each loaded key and stream set, the batch
//! writes an *alarm*. The alarm *rings* in the batch whose time passes it, which then loads the key. A key that is not
//! loaded has nothing due, whatever the state derives for it from tuples that it shares with loaded keys.
//!
//! An alarm may name no stream set, as for a tuple from another bucket. It then rings with the stream set that is
//! furthest ahead. An alarm that names a family rings with each of its members.
//!
//! Every deadline before the watermark has fired. A later deadline that an advance has fired would be derived again, so
//! segments also record the ids of *emitted* results.
//!
//! A document may turn out to be a duplicate after the batch, which makes its mark *void* (`marks.rs`). It may have
//! suppressed an absence or changed a total, and dropping its results does not undo that. So everything that fires
//! after the documents of a batch has a *tentative* mark, which is void if any other mark is. The next batch then loads
//! the same keys, and fires again.

use super::keys::total_key;
use super::partition::{shard_of, take_shard};
use super::record::{self, NoteKind};
use super::segment::{Segment, SegmentWriter};
use super::sets::{lost_measures_note, read_lost_measures};
use super::shard::{DEADLINE_ROLE, Shard, index_key};
use super::timelines::timeline_key;
use super::{Map, Set};
use crate::engine::Engine;
use crate::engine::outcome::Outcome;
use crate::plan::parts::SourceId;
use crate::plan::population::Population;
use crate::plan::streams::stream_sets::StreamSetId;
use crate::state::State;
use crate::state::partition::Partition;
use crate::state::results::failure::{Failure, FailureReason};
use crate::state::uncertainty::lost_measures::LostMeasures;
use crate::state::uncertainty::possible_losses::PossibleLoss;
use crate::time::timers::TimerTask;
use crate::time::watermarks::Watermarks;
use sardonyx_index::bytes::{Reader, Writer};
use std::ops::Range;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed, xxh3_128};

/// An arbitrary index key, under which a segment lists its possible losses.
const POSSIBLE_LOSSES_KEY: u64 = 0xd0b7_d0b7_d0b7_d0b7;
/// The same for the measures of the lost nodes.
const LOST_MEASURES_KEY: u64 = POSSIBLE_LOSSES_KEY + 1;
/// The same for the late documents that totals and quiet periods have missed.
const MISSED_KEY: u64 = POSSIBLE_LOSSES_KEY + 2;

/// How far the deadlines of one stream set have fired after a batch.
#[derive(Clone, Copy, Debug)]
pub struct FiredUntil {
    /// All deadlines before this watermark have fired, unless [`FiringProgress::mark`] is void.
    pub done: i64,
    /// The watermark to fall back to if that mark is void. Records are kept from here on.
    pub certain: i64,
    /// The alarms of the stream set before this time have rung.
    pub rung: i64,
}

/// How far the deadlines of a bucket have fired. The runner stores this in its checkpoint, and passes it to the next
/// batch.
#[derive(Clone, Debug)]
pub struct FiringProgress {
    /// Sorted by stream set.
    pub sets: Vec<(StreamSetId, FiredUntil)>,
    /// The alarms without a stream set before this time have rung.
    pub rung: i64,
    /// The tentative mark of the batch.
    pub mark: u64,
    /// Changes when the bucket gets tuples from other buckets, which invalidates its floors (`floors.rs`).
    pub epoch: u64,
}

impl FiringProgress {
    /// How far a stream set has fired; `None` for a new stream set.
    pub(crate) fn of(&self, set: StreamSetId) -> Option<FiredUntil> {
        self.sets.binary_search_by_key(&set, |(id, _)| *id).ok().map(|position| self.sets[position].1)
    }
}

/// The hash of a key whose tuples are loaded together. `None` stands for all keys, as for a tuple with too many to
/// list.
pub(super) type PartitionKey = Option<u64>;

/// The bookkeeping of deadlines during one batch.
#[derive(Debug, Default)]
pub(super) struct Alarms {
    /// For each stream set, the watermark before which deadlines are not evaluated again.
    pub(super) done: Map<StreamSetId, i64>,
    /// Later times whose deadlines are not evaluated again either (`Watermarks::passed`).
    pub(super) passed: Map<StreamSetId, Range<i64>>,
    /// The alarms without a stream set before this time have rung.
    pub(super) rung: i64,
    /// For each stream set, the time before which its alarms have rung.
    pub(super) rung_by_set: Map<StreamSetId, i64>,
    /// The keys that are loaded, and whether the next batch needs them if the tentative mark is void.
    loaded: Map<PartitionKey, bool>,
    /// Whether timers are firing. Only their results can repeat those of an earlier batch.
    pub(super) is_firing: bool,
    /// Set once the documents are joined: the tentative mark, and the serial of the last tuple that does not have it.
    pub(super) tentative: Option<(u64, u64)>,
    /// For each emitted result: its id, its stream set, the last watermark at which it can be derived again, and its
    /// mark.
    pub(super) emitted: Vec<([u8; 16], StreamSetId, i64, Option<u64>)>,
    /// The records of the possible losses that were loaded.
    possible_losses: Set<Vec<u8>>,
    /// The measures that were loaded with them.
    lost_measures: LostMeasures,
}

impl Alarms {
    pub(super) fn done(&self, set: StreamSetId) -> i64 {
        self.done.get(&set).copied().unwrap_or(i64::MIN)
    }

    /// The time before which the deadlines of a document with this timestamp are not evaluated again.
    pub(super) fn done_after(&self, set: StreamSetId, time: i64) -> i64 {
        let passed = self.passed.get(&set).filter(|passed| passed.start <= time);
        passed.map_or(i64::MIN, |passed| passed.end).max(self.done(set))
    }

    pub(super) fn is_done(&self, set: StreamSetId, due: i64) -> bool {
        due < self.done_after(set, due)
    }

    pub(super) fn rung_of(&self, set: StreamSetId) -> i64 {
        self.rung_by_set.get(&set).copied().unwrap_or(i64::MIN)
    }

    pub(super) fn mark_loaded(&mut self, keys: impl IntoIterator<Item = PartitionKey>) {
        self.loaded.extend(keys.into_iter().map(|key| (key, true)));
    }
}

/// Returns the index key and the record of an alarm.
pub(super) fn alarm_record(time: i64, key: PartitionKey, set: Option<StreamSetId>) -> ([u64; 1], Vec<u8>) {
    let content = |writer: &mut Writer| {
        write_key(writer, key);
        if let Some(set) = set {
            writer.write_u64(set);
        }
    };
    ([record::alarm_key(time)], record::note(NoteKind::Alarm, time, content))
}

pub(super) fn read_alarm(record: &[u8]) -> (PartitionKey, Option<StreamSetId>) {
    let mut reader = Reader::new(record::content(record));
    let key = reader.option(Reader::read_u64).expect("a record of a verified segment");
    (key, reader.read_u64().ok())
}

fn merge_ranges(mut ranges: Vec<Range<i64>>) -> Vec<Range<i64>> {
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

fn write_key(writer: &mut Writer, key: PartitionKey) {
    writer.option(key, Writer::write_u64);
}

/// Decodes the keys in a `NoteKind::Loaded` record.
fn keys_in(record: &[u8]) -> impl Iterator<Item = PartitionKey> {
    let mut reader = Reader::new(record::content(record));
    std::iter::from_fn(move || reader.option(Reader::read_u64).ok())
}

/// Returns the index key and the record of each possible loss and each missed document.
fn loss_records(state: &State) -> impl Iterator<Item = (u64, Vec<u8>)> {
    let losses = state.possible_losses.iter().map(|loss| {
        (POSSIBLE_LOSSES_KEY, record::note(NoteKind::PossibleLoss, loss.until, |writer| loss.write(writer)))
    });
    losses.chain(state.missed.save_each().map(|(until, saved)| {
        (MISSED_KEY, record::note(NoteKind::PossibleLoss, until, |writer| writer.bytes.extend(&saved.bytes)))
    }))
}

/// The index key of the record that lists the keys which the batch with this tentative mark has loaded.
pub(super) fn loaded_key(mark: u64) -> u64 {
    xxh3_64_with_seed(&mark.to_le_bytes(), NoteKind::Loaded as u64)
}

/// Identifies a failure by its document, its message and an optional due time.
fn failure_id_at(failure: &Failure, due: Option<i64>) -> [u8; 16] {
    let Failure { subscription_id, document_id, error, .. } = failure;
    let due = due.map(|due| format!(" {due}")).unwrap_or_default();
    xxh3_128(format!("{subscription_id:?} {document_id:?} {error}{due}").as_bytes()).to_le_bytes()
}

/// The id under which a failure is recorded as emitted. A result that cannot be built has the id of its notification.
pub(super) fn failure_id(failure: &Failure) -> [u8; 16] {
    match (&failure.subject, &failure.error) {
        // An incomplete total is still notified, and a quiet period may hold that notification for a later batch.
        (Some(subject), FailureReason::Incomplete(_)) => xxh3_128(&subject.id).to_le_bytes(),
        (Some(subject), _) => subject.id,
        (None, _) => failure_id_at(failure, failure.due),
    }
}

impl Shard {
    pub(super) fn evaluates(&self, set: StreamSetId, key: u64, due: i64) -> bool {
        !self.alarms.is_done(set, due) && self.is_loaded(Some(key))
    }

    pub(super) fn is_loaded(&self, key: PartitionKey) -> bool {
        self.is_table || self.alarms.loaded.contains_key(&key) || self.alarms.loaded.contains_key(&None)
    }

    /// How much later than a tuple of a source the left side of an absence may be, and still need that tuple.
    pub(super) fn look_back(&self, source: SourceId) -> i64 {
        let readers = self.plan.population_of(self.is_serial()).watch_plan(source);
        readers.and_then(|readers| readers.look_back(self.grace)).unwrap_or(0)
    }

    /// Records the results of timers as emitted, and drops the failures that an earlier batch has reported. No timer
    /// after `end` has fired. Notifications before the new watermark need no record, since they are not derived again.
    pub(super) fn record_outcome(&mut self, outcome: &mut Outcome, watermarks: &Watermarks, end: i64) {
        let plan = self.plan.clone();
        let set_of = |id: &str| {
            plan.population()
                .find(id)
                .map(|subscription| plan.population().queries()[subscription.last_step()].stream_set)
        };
        outcome.failures.retain(|failure| {
            // A stored id may have been computed without the subject of its failure, or also without its due time.
            let ids = [failure_id(failure), failure_id_at(failure, failure.due), failure_id_at(failure, None)];
            !ids.iter().chain(failure.subject.as_ref().map(|subject| &subject.id)).any(|id| self.was_emitted(id))
        });
        for failure in &outcome.failures {
            set_of(&failure.subscription_id)
                .into_iter()
                .for_each(|set| self.record_emitted(failure_id(failure), set, end));
        }
        for (_, notification) in &outcome.notifications {
            let Some(set) = set_of(&notification.subscription_id).and_then(|id| watermarks.set(id)) else { continue };
            if watermarks
                .target(set)
                .is_none_or(|target| notification.content.time >= watermarks.settled_at(set, target))
            {
                self.record_emitted(notification.notification_id, set.id, notification.content.time);
            }
        }
    }

    pub(super) fn notes(&self, kind: NoteKind, key: u64) -> impl Iterator<Item = &[u8]> {
        let records =
            self.segments.iter().flat_map(move |segment| segment.find(key).map(|offset| segment.record(offset)));
        records.filter(move |record| record::kind(record) == Some(kind))
    }

    pub(super) fn is_emitted(&self, id: &[u8; 16]) -> bool {
        self.notes(NoteKind::Emitted, xxh3_64(id)).any(|record| record::content(record).starts_with(id))
    }

    pub(super) fn loaded_by(&self, mark: u64) -> Vec<PartitionKey> {
        self.notes(NoteKind::Loaded, loaded_key(mark)).flat_map(keys_in).collect()
    }

    /// Rings the alarms before the end that is given for each stream set, and returns their keys.
    pub(super) fn ring_alarms(&mut self, ends: &[(StreamSetId, i64)]) -> Vec<PartitionKey> {
        let furthest = ends.iter().map(|(_, end)| *end).fold(self.alarms.rung, i64::max);
        let mut times: Map<Option<StreamSetId>, Vec<Range<i64>>> = Map::default();
        times.entry(None).or_default().push(self.alarms.rung..furthest);
        self.alarms.rung = furthest;
        for (set, end) in ends.iter().copied() {
            let rung = self.alarms.rung_of(set);
            for name in [set, self.plan.population().stream_sets().family_of(set)] {
                times.entry(Some(name)).or_default().push(rung..end);
            }
            self.alarms.rung_by_set.insert(set, rung.max(end));
        }
        let mut keys = Vec::new();
        for range in merge_ranges(times.values().flatten().cloned().collect()) {
            for note in self.segments.iter().flat_map(|segment| segment.alarms(range.clone())) {
                let (key, set) = read_alarm(note);
                if times.get(&set).into_iter().flatten().any(|range| range.contains(&record::expiry(note))) {
                    keys.push(key);
                }
            }
        }
        keys
    }

    /// Returns the keys of the alarms within some times of a stream set, which will ring all the same.
    pub(super) fn keys_due_within(&self, set: StreamSetId, times: &Range<i64>) -> Vec<PartitionKey> {
        let segments = self.segments.iter().filter(|_| !times.is_empty());
        let alarms = segments.flat_map(|segment| segment.alarms(times.clone())).map(read_alarm);
        let names = [set, self.plan.population().stream_sets().family_of(set)];
        alarms.filter(|(_, own)| own.is_none_or(|own| names.contains(&own))).map(|(key, _)| key).collect()
    }

    /// The time of the first stored alarm that is still to ring with a stream set.
    pub(super) fn first_unrung_alarm(&self, set: StreamSetId) -> Option<i64> {
        let (named, unnamed) = (self.alarms.rung_of(set), self.alarms.rung);
        let family = self.plan.population().stream_sets().family_of(set);
        let first = |segment: &Segment| match self.plan.deadline_sets.len() {
            1 => segment.first_alarm(named.min(unnamed)),
            _ => [(Some(set), named), (Some(family), named), (None, unnamed)]
                .into_iter()
                .filter_map(|(name, from)| segment.first_alarm_of(name, from))
                .min(),
        };
        self.segments.iter().filter_map(first).min()
    }

    /// The first open deadline of each loaded key and stream set.
    fn first_deadlines(&self, engine: &Engine) -> Map<(PartitionKey, StreamSetId), i64> {
        let mut first: Map<(PartitionKey, StreamSetId), i64> = Map::default();
        let mut open = |key: PartitionKey, set: StreamSetId, due: i64| {
            first.entry((key, set)).and_modify(|earliest| *earliest = due.min(*earliest)).or_insert(due);
        };
        for (set, timer) in engine.state.timers.iter() {
            if let TimerTask::Next(watch) | TimerTask::Absence(watch) = timer.task() {
                self.deadline_keys(&(
                    &engine.state.tuples[engine.absences.watches.left_tuple(watch)],
                    &engine.state.values,
                ))
                .for_each(|key| open(key, set, timer.due));
            }
        }
        engine.totals.open_keys().for_each(|(time, set, key)| open(Some(total_key(key)), set, time));
        engine.quiet.waiting().for_each(|burst| open(Some(burst.key as u64), burst.owner.set, burst.start));
        for (set, time, (group, key_hash, _)) in engine.quiet.log.waiting() {
            open(Some(timeline_key(self.name_of(group), key_hash)), set, time);
        }
        first.retain(|(key, _), _| self.is_loaded(*key));
        first
    }

    /// Writes the alarms, the loaded keys, the emitted ids and the new possible losses. Returns a lower bound of the
    /// next deadline for each stream set that may have one.
    pub(super) fn flush_alarms(&mut self, engine: &Engine, builder: &mut SegmentWriter) -> Map<StreamSetId, i64> {
        let unrung = self.plan.deadline_sets.iter().filter_map(|set| Some((*set, self.first_unrung_alarm(*set)?)));
        let mut next: Map<StreamSetId, i64> = unrung.collect();
        let mut open: Map<StreamSetId, i64> = Map::default();
        for ((key, set), due) in self.first_deadlines(engine) {
            open.entry(set).and_modify(|earliest| *earliest = due.min(*earliest)).or_insert(due);
            let (index_keys, record) = alarm_record(due, key, Some(set));
            builder.add(index_keys, &record);
            next.entry(set).and_modify(|earliest| *earliest = due.min(*earliest)).or_insert(due);
            let rung = self.alarms.rung_of(set).min(due);
            self.alarms.rung_by_set.insert(set, rung);
        }
        // A deadline that waits for one upstream needs no batch before that one has fired.
        next.retain(|id, due| {
            let upstream = engine.state.watermarks.set(*id).into_iter().flat_map(|set| &set.upstream);
            upstream.filter_map(|id| open.get(id)).all(|earlier| *earlier >= *due)
        });
        if let Some((mark, _)) = self.alarms.tentative.filter(|_| !self.alarms.loaded.is_empty()) {
            let needed = self.alarms.loaded.iter().filter(|(_, is_needed)| **is_needed);
            let keys = |writer: &mut Writer| needed.for_each(|(key, _)| write_key(writer, *key));
            let until = self.alarms.done.values().copied().fold(i64::MIN, i64::max);
            builder.add([loaded_key(mark)], &record::note(NoteKind::Loaded, until, keys));
        }
        for (id, set, until, mark) in
            self.alarms.emitted.iter().filter(|(_, set, until, _)| *until >= self.alarms.done(*set))
        {
            let record = record::note(NoteKind::Emitted, *until, |writer| {
                writer.bytes.extend(id.iter().chain(&set.to_le_bytes()))
            });
            builder.add([xxh3_64(id)].into_iter().chain(*mark), &record);
        }
        self.flush_possible_losses(engine, builder);
        next
    }

    /// Writes the possible losses that this batch has added.
    pub(super) fn flush_possible_losses(&self, engine: &Engine, builder: &mut SegmentWriter) {
        for (key, record) in
            loss_records(&engine.state).filter(|(_, record)| !self.alarms.possible_losses.contains(record))
        {
            builder.add([key], &record);
        }
        let lost = engine.state.lost_measures.without(&self.alarms.lost_measures);
        if let Some(note) = lost_measures_note(&lost, &self.plan.names) {
            builder.add([LOST_MEASURES_KEY], &note);
        }
    }
}

impl Engine {
    /// Loads the tuples of `keys` and derives their deadlines. There is no memory limit, because a deadline cannot be
    /// refused as a document can.
    pub(super) fn load_keys(&mut self, population: &Population, keys: Vec<PartitionKey>) {
        if keys.is_empty() {
            return;
        }
        let mut shard = take_shard(&mut self.state.partition);
        shard.load_floors(&keys);
        let wanted = keys.iter().copied().chain([None]).map(|key| index_key(key, DEADLINE_ROLE)).collect();
        let loaded = shard.load(population, &mut self.state, wanted, keys.contains(&None), usize::MAX);
        let quiet_keys = shard.quiet_keys(&keys);
        shard.alarms.mark_loaded(keys);
        self.state.partition = Some(shard);
        quiet_keys.into_iter().for_each(|key| self.load_quiet_results(population, key));
        self.replay_loaded(population, loaded.expect("there is no limit"));
    }

    /// The first open deadline of each stream set, among the loaded keys that have none before `from(set)`.
    pub(super) fn first_open_deadlines(&mut self, from: impl Fn(StreamSetId) -> i64) -> Map<StreamSetId, i64> {
        let shard = take_shard(&mut self.state.partition);
        let mut first: Map<StreamSetId, i64> = Map::default();
        for ((_, set), due) in shard.first_deadlines(self).into_iter().filter(|((_, set), due)| from(*set) <= *due) {
            first.entry(set).and_modify(|earliest| *earliest = due.min(*earliest)).or_insert(due);
        }
        self.state.partition = Some(shard);
        first
    }

    /// Records that the deadlines left by earlier batches have fired up to `done`. Of the keys that were loaded for
    /// them, only those with open deadlines can be needed again.
    pub(super) fn resume(&mut self, done: Map<StreamSetId, i64>) {
        let mut shard = take_shard(&mut self.state.partition);
        let open = shard.first_deadlines(self);
        shard.alarms.loaded.values_mut().for_each(|is_needed| *is_needed = false);
        shard.alarms.mark_loaded(open.into_keys().map(|(key, _)| key));
        shard.alarms.done = done;
        self.state.partition = Some(shard);
    }

    pub(super) fn load_possible_losses(&mut self) {
        let shard = shard_of(&mut self.state.partition);
        let used = self.state.watermarks.sets().iter().filter(|set| self.state.watermarks.clock_of(set).is_some());
        let done = used.map(|set| shard.alarms.done(set.id)).min().unwrap_or(i64::MIN);
        let live =
            shard.notes(NoteKind::PossibleLoss, POSSIBLE_LOSSES_KEY).filter(|record| record::expiry(record) >= done);
        for loss in live.filter_map(|record| PossibleLoss::read(&mut Reader::new(record::content(record))).ok()) {
            self.state.possible_losses.insert(loss);
        }
        for note in shard.notes(NoteKind::PossibleLoss, LOST_MEASURES_KEY).filter(|note| record::expiry(note) >= done) {
            read_lost_measures(note, &shard.plan.names, &mut self.state.values.sets, &mut self.state.lost_measures)
                .expect("a record of a verified segment");
        }
        for note in shard.notes(NoteKind::PossibleLoss, MISSED_KEY).filter(|note| record::expiry(note) >= done) {
            let sets = shard.plan.population().stream_sets();
            self.state
                .missed
                .restore(&mut Reader::new(record::content(note)), sets)
                .expect("a record of a verified segment");
        }
        shard.alarms.lost_measures = self.state.lost_measures.clone();
        self.state.limit_missed();
        let loaded = loss_records(&self.state).map(|(_, record)| record).collect();
        shard_of(&mut self.state.partition).alarms.possible_losses = loaded;
    }
}
