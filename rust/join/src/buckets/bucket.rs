//! One batch in one bucket. Nothing mutable outlives it, so a retried task gives the same again.

use super::Map;
use super::alarms::{Fired, FiredUntil};
use super::floors::Floors;
use super::marks::Marks;
use super::partition::{shard_of, take_shard};
use super::plan::Plan;
use super::record;
use super::retention::Retention;
use super::route::{CLOCK, COPIED, Entry, HOME, REFUSED, REPEATS, UNDATED};
use super::segment::{Builder, Bytes, Segment};
use super::shard::Shard;
use crate::engine::Engine;
use crate::engine::attempts::hear_all;
use crate::engine::outcome::{LateScope, Outcome, Refusal, Warning};
use crate::engine::passing::{Passing, Reach, pass};
use crate::engine::publish::Wanted;
use crate::engine::saved::decode_witnesses;
use crate::plan::stream_sets::StreamSetId;
use crate::state::admission::differ;
use crate::state::deferred::UnstoredPairs;
use crate::state::found::Reason;
use crate::state::partition::FIRST_NEW;
use crate::state::{Arrived, Settings, State};
use crate::time::watermarks::{Progress, SetTime, Watermarks};
use sardonyx_index::bytes::{Read, Reader};
use std::collections::VecDeque;
use std::sync::Arc;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// A chunk ends after this many documents.
const CHUNK_DOCUMENTS: usize = 16_384;
const NOTIFICATION_BYTES: usize = 128;
/// Time passes in steps of about so many notifications.
const PASSED: usize = 256;
/// The state of a table expires after so many documents.
const EXPIRY_DOCUMENTS: usize = 256;

/// What a bucket starts from.
#[derive(Debug)]
pub struct Batch {
    /// The number of the bucket; `buckets` for the serial one.
    pub number: u32,
    /// How many hash buckets there are.
    pub buckets: u32,
    /// When the documents arrived.
    pub arrival: i64,
    /// The most bytes of notifications and results of one document.
    pub output_bytes: u64,
    /// The watermarks after the batch before, from [`Plan::watermarks`].
    pub watermarks: Watermarks,
    /// How far the inputs that are not caught up have been read, with this batch.
    pub progress: Vec<Progress>,
    /// The state of a stream. `None` for a table, whose state expires as its documents are joined.
    pub segments: Option<Vec<Segment>>,
    /// Whether documents that were routed as undated are refused, and not joined at the time of their arrival.
    pub refuses_undated: bool,
    /// [`Summary::fired`] of the batch before.
    pub fired: Option<Fired>,
    /// What is due before this time fires after the documents. A table's default includes its largest timestamp.
    pub advance: Option<i64>,
    /// Whether the stream advances each stream set by itself; see [`Settings::has_clock`].
    pub has_clock: bool,
    /// Advances of single stream sets, after the documents: the stream set, its largest timestamp, and the time. A
    /// document that moves that timestamp cancels the advance.
    pub advances: Vec<(StreamSetId, i64, i64)>,
    /// The sorted void marks of a stream's batch before, or of a first pass over the same table.
    pub void: Vec<u64>,
}

/// An outcome, with the marks of the documents that each of its notifications depends on.
#[derive(Debug, Default)]
pub struct Traced {
    /// The outcome.
    pub outcome: Outcome,
    /// An entry for each notification.
    pub marks: Vec<Marks>,
}

/// What some documents led to.
#[derive(Debug, Default)]
pub struct Chunk {
    /// The ids of the documents, by their numbers in the outcomes; `None` where time has passed.
    pub ids: Vec<Option<Arc<str>>>,
    /// Their marks.
    pub marks: Vec<u64>,
    /// The numbers of those that are refused as undated.
    pub undated: Vec<u32>,
    /// What no other bucket reports.
    pub unique: Traced,
    /// What others may report too in the same batch.
    pub repeated: Traced,
}

/// A stream set, its largest timestamp, and a time before which none of its deadlines is due.
pub type SetTimes = (StreamSetId, Option<i64>, Option<i64>);

/// What is left of a batch. Each document counts in one bucket only.
#[derive(Debug, Default)]
pub struct Summary {
    /// What a stream adds to its state.
    pub segment: Option<Vec<u8>>,
    /// The largest timestamp so far, equal in all buckets.
    pub clock: Option<i64>,
    /// The watermarks as bytes, equal in all buckets.
    pub watermarks: Vec<u8>,
    /// How far the deadlines of a stream have fired; `None` if no query has any.
    pub fired: Option<Fired>,
    /// No deadline of a stream is due before this time; `None` if there is none.
    pub next_deadline: Option<i64>,
    /// Where stream sets have their own clocks: each with its largest timestamp, and its own `next_deadline`.
    pub stream_sets: Option<Vec<SetTimes>>,
    /// The open deadlines of a table.
    pub open_deadlines: u64,
    /// Documents, late ones and duplicates included.
    pub documents: u64,
    /// Late documents.
    pub late: u64,
    /// Duplicates.
    pub repetitions: u64,
    /// The marks of duplicates that other buckets may have joined.
    pub void: Vec<u64>,
    /// Tuples received.
    pub tuples: u64,
    /// Tuples loaded from segments.
    pub loaded: u64,
    /// The most frequent keys, with their numbers of tuples.
    pub hot_keys: Vec<(String, u64)>,
}

/// What a bucket does next.
#[derive(Debug)]
enum Step {
    /// Joins the pending documents.
    Documents,
    /// Loads the keys that are due, for each of some stream sets, before a time.
    Ring(Vec<(StreamSetId, i64)>),
    /// Fires what is due.
    Pass(Reach<'static>),
    /// Fires what is due for one stream set before a time.
    Advance(StreamSetId, i64),
    /// Gives the watermarks the targets at which the batch ends.
    Aim,
    /// Moves the watermarks of a table to their targets, and lets go what has expired.
    Expire,
    /// Returns to the watermarks of the batch before, once the deadlines that it has left have fired.
    Resume,
    /// Gives all that follows the tentative mark.
    Tentative,
}

/// A bucket at work: call [`Bucket::next_chunk`] until it gives `None`, then [`Bucket::finish`].
pub struct Bucket {
    plan: Arc<Plan>,
    engine: Engine,
    /// The watermarks of the batch before, while the state has earlier ones.
    resumed: Option<Watermarks>,
    /// The watermarks after this batch.
    after: Watermarks,
    parcels: Bytes,
    /// Timestamps and offsets of the entries to join.
    pending: std::vec::IntoIter<(i64, usize)>,
    steps: VecDeque<Step>,
    /// [`Batch::void`]. No mark of a stream's new documents is among them.
    void: Vec<u64>,
    is_serial: bool,
    is_table: bool,
    refuses_undated: bool,
    /// The [`record::seen`] and the content of the last document that was joined.
    last: (Vec<u8>, u64),
    /// The [`record::seen`] of the last document that was not late, and the digest of its first copy.
    first_copy: (Vec<u8>, u64),
    arrival: i64,
    wanted: Wanted,
    summary: Summary,
}

impl std::fmt::Debug for Bucket {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "Bucket({} documents pending)", self.pending.len())
    }
}

impl Bucket {
    /// Starts on all parcels of a batch, concatenated in any order.
    ///
    /// # Errors
    /// If they are not parcels.
    pub fn new(plan: Arc<Plan>, settings: Settings, batch: Batch, parcels: Bytes) -> Read<Bucket> {
        let Batch { number, buckets, arrival, output_bytes, watermarks, progress, segments, .. } = batch;
        let Batch { refuses_undated, fired, advance, has_clock, mut advances, void, .. } = batch;
        let (mut engine, is_table) = (Engine::new(settings), segments.is_none());
        engine.state.partition =
            Some(Box::new(Shard::new(plan.clone(), &engine.state.settings, number, buckets, segments)));
        (engine.state.serial, engine.state.watermarks) = (FIRST_NEW, watermarks);
        engine.state.deferred.unstored = (!is_table).then(UnstoredPairs::default);
        engine.state.watermarks.correct(arrival, engine.state.settings.ahead_us);
        engine.state.watermarks.report(progress);
        engine.quiet.unstored = (!is_table).then(Vec::new);
        // An open deadline would have to hold the watermark of the stream sets that get its results, and the buckets
        // cannot agree on that. So such joins need one time for all stream sets.
        let awaits_deadlines = |set: &SetTime| set.upstream.iter().any(|id| plan.timed_sets.contains(id));
        let shares_time = is_table || engine.state.watermarks.sets().iter().any(awaits_deadlines);
        engine.state.settings.has_clock = has_clock && !shares_time;
        let bytes = (*parcels).as_ref();
        let (mut reader, mut pending, mut clocks) = (Reader::new(bytes), Vec::new(), Vec::new());
        while !reader.is_empty() {
            let offset = bytes.len() - reader.remaining();
            let Entry { document: (time, stream, _), flags, .. } = Entry::read(&mut reader)?;
            if flags & CLOCK == 0 {
                pending.push((time, offset));
            } else if !refuses_undated || flags & UNDATED == 0 {
                clocks.push((engine.state.stamped(time, arrival).1, stream));
            }
        }
        let (after, others) = moved(&engine.state.watermarks, clocks, is_table);
        let others = others.filter(|_| !engine.state.settings.has_clock);
        advances.retain(|(set, clock, _)| !shares_time && after.set(*set).and_then(SetTime::clock) == Some(*clock));
        pending.sort_unstable();
        for run in pending.chunk_by_mut(|a, b| a.0 == b.0) {
            run.sort_by_cached_key(|(_, offset)| Entry::read(&mut Reader::new(&bytes[*offset..])).ok());
        }
        let wanted = Wanted { counts_only: false, output_bytes };
        let summary = Summary { clock: after.clock(), watermarks: after.save().bytes, ..Summary::default() };
        let (pending, is_serial) = (pending.into_iter(), number == buckets);
        let (last, first_copy) = Default::default();
        let mut bucket = Bucket {
            plan,
            engine,
            resumed: None,
            after,
            parcels,
            pending,
            steps: VecDeque::from([Step::Documents]),
            void,
            is_serial,
            is_table,
            refuses_undated,
            last,
            first_copy,
            arrival,
            wanted,
            summary,
        };
        if let Some(clock) = bucket.summary.clock.filter(|_| bucket.plan.population().has_deadlines()) {
            bucket.plan_time(fired.as_ref(), others, advance.or(is_table.then_some(clock + 1)));
            bucket.plan_advances(&advances);
        }
        Ok(bucket)
    }

    /// Adds the steps in which time passes, after a batch that has `fired` so far. The documents of this batch fire the
    /// timers of all stream sets up to the watermark `others`.
    fn plan_time(&mut self, fired: Option<&Fired>, others: Option<i64>, advance: Option<i64>) {
        let (before, plan) = (&self.engine.state.watermarks, self.plan.clone());
        let again = fired.filter(|fired| self.void.binary_search(&fired.mark).is_ok());
        // By stream set: from where this batch fires, and where the batch before should have ended.
        let (mut from, mut done) = (Map::default(), Map::default());
        for set in before.sets().iter().map(|set| set.id) {
            let (until, watermark) = (fired.and_then(|fired| fired.of(set)), before.of(set));
            // The watermark goes back if the lateness grows, but partners that have expired do not return.
            let reached = until.map(|until| until.done.min(before.time(set)));
            done.insert(set, reached.map_or(watermark, |reached| reached.max(watermark)));
            from.insert(
                set,
                until.filter(|_| again.is_some()).map(|until| until.certain).or(reached).unwrap_or(watermark),
            );
        }
        let (epoch, rung) = fired.map_or((0, i64::MIN), |fired| (fired.epoch, fired.rung));
        if !self.is_table {
            let until =
                |set| FiredUntil { done: self.after.of(set).max(done[&set]), certain: done[&set], rung: i64::MIN };
            let sets = before.sets().iter().map(|set| (set.id, until(set.id))).collect();
            let mark = xxh3_64(&self.arrival.to_le_bytes());
            self.summary.fired = Some(Fired { sets, single: None, others, rung: i64::MIN, mark, epoch });
        }
        let shard = self.shard();
        (shard.alarms.done, shard.alarms.rung, shard.floors) =
            (from.clone(), rung, Floors::new(epoch, plan.population()));
        shard.alarms.rung_by_set =
            fired.iter().flat_map(|fired| &fired.sets).map(|(set, own)| (*set, own.rung)).collect();
        self.engine.load_possible_losses();
        // The batch before has left deadlines if it had a void mark, or a larger lateness.
        if again.is_some() || from != done {
            self.resumed = Some(self.engine.state.watermarks.clone());
            self.engine.state.watermarks.rewind(|set| from[&set]);
            self.engine.state.watermarks.aim_at(|set| done[&set]);
            let keys = again.map(|again| self.shard().loaded_by(again.mark)).unwrap_or_default();
            self.engine.load_keys(plan.population_of(self.is_serial), keys);
            let others = again.and_then(|again| again.others);
            let ring = ring_for_targets(&self.after, |set| done[&set], others);
            self.steps = [ring, Step::Pass(Reach::Targets { others }), Step::Resume, Step::Documents].into();
        }
        self.steps.extend((!self.is_table).then_some(Step::Tentative));
        let ring = ring_for_targets(&self.after, |set| self.after.of(set), others);
        self.steps.extend([ring, Step::Aim, Step::Pass(Reach::Targets { others })]);
        if let Some(time) = advance {
            let ends = self.after.sets().iter().map(|set| (set.id, time.min(self.after.held_at(set)))).collect();
            self.steps.extend([Step::Ring(ends), Step::Pass(Reach::advance(time))]);
        }
    }

    /// Adds the steps for [`Batch::advances`].
    fn plan_advances(&mut self, advances: &[(StreamSetId, i64, i64)]) {
        let held_at = |id: StreamSetId| self.after.set(id).map_or(i64::MIN, |set| self.after.held_at(set));
        let ends = advances.iter().copied().map(|(set, _, time)| (set, time.min(held_at(set)))).collect();
        self.steps.push_back(Step::Ring(ends));
        self.steps.extend(advances.iter().copied().map(|(set, _, time)| Step::Advance(set, time)));
    }

    /// How far each stream set of a stream fires in this batch.
    fn fired_until(&self) -> impl Iterator<Item = (StreamSetId, FiredUntil)> {
        self.summary.fired.iter().flat_map(|fired| &fired.sets).copied()
    }

    /// Joins the next documents and fires the next deadlines, until their notifications have about `most_bytes`.
    ///
    /// # Errors
    /// If the parcels are of another population.
    pub fn next_chunk(&mut self, most_bytes: usize) -> Read<Option<Chunk>> {
        let (mut chunk, mut bytes, plan) = (Chunk::default(), 0, self.plan.clone());
        let population = plan.population_of(self.is_serial);
        self.shard().origins.prune();
        while chunk.ids.len() < CHUNK_DOCUMENTS && bytes < most_bytes {
            let Some(step) = self.steps.pop_front() else { break };
            self.engine.state.defer_incomplete(population);
            match step {
                Step::Documents => bytes += self.next_document(&mut chunk)?,
                Step::Ring(ends) => {
                    let keys = self.shard().ring(&ends);
                    self.engine.load_keys(population, keys);
                }
                Step::Pass(reach) => bytes += self.pass(reach, Step::Pass(reach), &mut chunk),
                Step::Advance(set, time) => {
                    let only = [set];
                    let reach = Reach::Advance { time, held: &[], only: Some(&only[..]) };
                    bytes += self.pass(reach, Step::Advance(set, time), &mut chunk);
                }
                Step::Aim => self.engine.state.watermarks.aim_at(|set| self.after.of(set)),
                Step::Expire => self.engine.move_watermarks(population),
                Step::Resume => {
                    self.resumed.take().into_iter().for_each(|before| self.engine.state.watermarks.return_to(before));
                    self.engine.resume(self.fired_until().map(|(set, until)| (set, until.certain)).collect());
                }
                Step::Tentative => {
                    let serial = self.engine.state.serial;
                    self.shard().alarms.tentative = self.summary.fired.as_ref().map(|fired| (fired.mark, serial));
                }
            }
            if let Some(results) = self.engine.quiet.unstored.as_mut().filter(|results| !results.is_empty()) {
                let batch = self.summary.fired.as_ref().map_or(0, |fired| fired.mark);
                shard_of(&mut self.engine.state.partition).store_results(results.drain(..), batch);
            }
        }
        self.shard().cached_keys.clear();
        Ok((!chunk.ids.is_empty()).then_some(chunk))
    }

    /// Adds the next document to a chunk, if there is one. Gives the size of what comes of it.
    fn next_document(&mut self, chunk: &mut Chunk) -> Read<usize> {
        let (Some((time, offset)), parcels) = (self.pending.next(), self.parcels.clone()) else { return Ok(0) };
        self.steps.push_front(Step::Documents);
        let entry = Entry::read(&mut Reader::new(&(*parcels).as_ref()[offset..]))?;
        let mut outcome = self.join(&entry, chunk)?;
        let expires = self.is_table && self.pending.len().is_multiple_of(EXPIRY_DOCUMENTS);
        if let Some(largest) = self.summary.clock.filter(|_| expires) {
            self.engine.state.watermarks.observe_everywhere(time.min(largest).min(self.arrival - 1));
            self.engine.state.watermarks.aim();
            self.steps.push_front(Step::Expire);
            self.steps.push_front(Step::Pass(Reach::Targets { others: None }));
        }
        let bytes = size(&outcome);
        let late = outcome.refused.extract_if(.., |(_, refusal)| matches!(refusal, Refusal::Late { .. }));
        chunk.unique.outcome.refused.extend(late);
        chunk.unique.outcome.warnings.append(&mut outcome.warnings);
        if entry.flags & COPIED != 0 {
            move_shared_failures(&mut outcome, &mut chunk.repeated.outcome);
        }
        let may_repeat = entry.flags & REPEATS != 0 && !self.is_serial;
        let traced = if may_repeat { &mut chunk.repeated } else { &mut chunk.unique };
        let readers = self.is_serial.then(|| self.plan.population());
        let origins = &mut shard_of(&mut self.engine.state.partition).origins;
        traced.marks.extend(outcome.notifications.iter().map(|(_, one)| origins.trace(one, readers)));
        traced.outcome.add(outcome);
        Ok(bytes)
    }

    /// Adds some of what is due to a chunk, and repeats the step if there may be more. Gives the size of what it adds.
    fn pass(&mut self, reach: Reach<'_>, step: Step, chunk: &mut Chunk) -> usize {
        if self.engine.next_timer(reach).is_none() {
            return 0;
        }
        self.steps.push_front(step);
        let (plan, number) = (self.plan.clone(), chunk.ids.len() as u32);
        let passing = Passing { reach, number, now: self.arrival, limit: PASSED, wanted: self.wanted };
        self.shard().alarms.is_passing = true;
        let mut outcome = pass(plan.population_of(self.is_serial), &mut self.engine, passing);
        let group = plan.group(self.is_serial);
        outcome.failures.retain(|failure| group.members.contains_key(&failure.subscription_id));
        let State { partition, watermarks, .. } = &mut self.engine.state;
        let end = match reach {
            Reach::Advance { time, .. } => Some(time),
            Reach::Targets { others } => {
                watermarks.moving().map(|set| watermarks.target(set)).fold(others, Option::max)
            }
        };
        shard_of(partition).note_told(&mut outcome, watermarks, end.unwrap_or(i64::MIN));
        self.shard().alarms.is_passing = false;
        let (mark, bytes) = (self.shard().alarms.tentative.map(|(mark, _)| mark), size(&outcome));
        chunk.ids.push(None);
        chunk.marks.push(mark.unwrap_or_default());
        if !self.is_serial {
            move_shared_failures(&mut outcome, &mut chunk.repeated.outcome);
        }
        let traced = if group.has_next && !self.is_serial { &mut chunk.repeated } else { &mut chunk.unique };
        traced.marks.extend(outcome.notifications.iter().map(|_| Marks::from_iter(mark)));
        traced.outcome.add(outcome);
        bytes
    }

    fn shard(&mut self) -> &mut Shard {
        shard_of(&mut self.engine.state.partition)
    }

    /// Adds a document to the chunk, and joins it unless it is undated, late or a duplicate.
    fn join(&mut self, entry: &Entry<'_>, chunk: &mut Chunk) -> Read<Outcome> {
        let (time, stream) = (self.engine.state.stamped(entry.document.0, self.arrival).0, entry.document.1);
        let (number, id) = (chunk.ids.len() as u32, Arc::<str>::from(entry.document.2));
        let seen = record::seen((time, stream, &id));
        let mark = xxh3_64_with_seed(&seen, entry.content ^ self.arrival.cast_unsigned());
        chunk.ids.push(Some(id.clone()));
        chunk.marks.push(mark);
        let (reports, mut outcome) = (entry.flags & HOME != 0, Outcome::default());
        if self.refuses_undated && entry.flags & UNDATED != 0 {
            chunk.undated.extend(reports.then_some(number));
            return Ok(outcome);
        }
        self.summary.documents += u64::from(reports);
        let (plan, slot) = (self.plan.clone(), self.engine.state.watermarks.enter(stream));
        let population = plan.population_of(self.is_serial);
        let lateness = self.engine.state.lateness(population, slot, time, entry.sources());
        let late = lateness.as_ref().filter(|_| reports).map(|late| (number, Refusal::late(time, late, false)));
        if lateness.as_ref().is_some_and(|late| late.is_for_all) {
            self.summary.late += u64::from(reports);
            outcome.refused.extend(late);
            return Ok(outcome);
        }
        let (stream, version, digest) = (stream.map(Arc::from), plan.version, entry.digest);
        let mut arrived =
            Arrived { stream, id, time, version, digest, slot, lateness, tuples: Vec::new(), doubts: Vec::new() };
        if entry.flags & REFUSED != 0 {
            arrived.tuples = decode_witnesses(population, entry.witnesses)?.0.tuples;
            self.engine.state.note_refused(population, &arrived);
            return Ok(outcome);
        }
        let is_remembered = time >= self.engine.state.watermarks.remembered_from(slot);
        let stored = self.shard().seen_digest(&seen, None).filter(|_| is_remembered);
        if self.first_copy.0 != seen {
            self.first_copy = (seen.clone(), stored.unwrap_or(digest));
        }
        let is_conflict = reports && differ(self.first_copy.1, digest) && entry.sources().next().is_some();
        if self.void.binary_search(&mark).is_ok() {
            outcome.repetitions = 1;
        } else if stored.is_some() {
            outcome.repetitions = 1;
            if self.shard().seen_digest(&seen, Some(entry.route)).is_none() {
                self.summary.void.push(mark);
            }
        } else if self.last.0 == seen && self.last.1 != entry.content {
            // Entries are sorted, so the same one of a batch's conflicting copies comes first in every bucket.
            outcome.repetitions = 1;
            self.summary.void.push(mark);
        } else {
            self.last = (seen, entry.content);
            self.shard().origins.admit(arrived.id.clone(), mark, entry.route);
            self.shard().is_home = reports;
            let (witnesses, _) = decode_witnesses(population, entry.witnesses)?;
            self.summary.tuples += witnesses.tuples.len() as u64;
            (arrived.tuples, arrived.doubts) = (witnesses.tuples, witnesses.doubts);
            let (now, unsearched) = (self.arrival, witnesses.unsearched);
            outcome = hear_all(population, &mut self.engine, number, &arrived, now, unsearched, self.wanted);
            let members = &plan.group(self.is_serial).members;
            outcome.failures.retain(|failure| members.contains_key(&failure.subscription_id));
            // Only the bucket that gets all copies of a document reports what is wrong with the document itself.
            outcome
                .refused
                .retain(|(_, refusal)| !matches!(refusal, Refusal::Late { scope: LateScope::SomeJoins, .. }));
            outcome.warnings.retain(|warning| !matches!(warning, Warning::Conflict(_)));
            if outcome.repetitions == 0 {
                self.summary.late += u64::from(late.is_some());
                outcome.refused.extend(late);
            }
        }
        if reports
            && arrived.lateness.is_none()
            && self.engine.state.lags(self.plan.population(), time, entry.sources())
        {
            outcome.warnings.push(Warning::Lagging(arrived.id.clone()));
        }
        outcome.warnings.extend(is_conflict.then_some(Warning::Conflict(arrived.id)));
        self.summary.repetitions += outcome.repetitions * u64::from(reports);
        Ok(outcome)
    }

    /// Ends the batch.
    pub fn finish(self) -> Summary {
        let done: Vec<(StreamSetId, i64)> = self.fired_until().map(|(set, until)| (set, until.done)).collect();
        let Bucket { mut engine, mut summary, after, is_table, is_serial, .. } = self;
        done.iter().for_each(|(set, watermark)| engine.watching().end_watches(*set, *watermark));
        let mut shard = take_shard(&mut engine.state.partition);
        let mut next: Map<StreamSetId, i64> = Map::default();
        if is_table {
            summary.open_deadlines = engine.state.timers.count() as u64;
        } else if summary.clock.is_some() {
            let mut builder = Builder::default();
            if let Some(fired) = &mut summary.fired {
                next = shard.flush_alarms(&engine, &mut builder);
                shard.flush_absences(&mut builder);
                shard.flush_results(&mut builder);
                shard.flush_floors(&engine, done.into_iter(), &mut builder);
                fired.rung = shard.alarms.rung;
                fired.sets.iter_mut().for_each(|(set, until)| until.rung = shard.alarms.rung_of(*set));
            }
            shard.flush(&engine.state, &Retention::new(&after, summary.fired.as_ref()), &mut builder);
            summary.segment = builder.finish();
        }
        summary.next_deadline = next.values().copied().min();
        if engine.state.settings.has_clock {
            let times = after.sets().iter().map(|set| (set.id, set.clock(), next.get(&set.id).copied()));
            summary.stream_sets = Some(times.collect());
        }
        summary.loaded = shard.loaded.len() as u64;
        if !is_serial {
            summary.hot_keys = shard.hot.finish();
        }
        summary
    }
}

/// The watermarks after a batch with some clocks, each with its stream, and the watermark up to which that batch fires
/// the timers of all stream sets. A table is joined in the order of its timestamps, so its streams share one time.
fn moved(before: &Watermarks, mut clocks: Vec<(i64, Option<&str>)>, is_table: bool) -> (Watermarks, Option<i64>) {
    let mut after = before.clone();
    clocks.sort_unstable();
    let Some((latest, _)) = clocks.last().copied() else { return (after, None) };
    for (clock, stream) in clocks {
        let slot = after.enter(stream);
        after.observe(slot, clock);
    }
    if is_table {
        after.observe_everywhere(latest);
    }
    let moved = after.aim();
    after.commit(|_, _| None);
    let others = after.passed_everywhere(latest, moved);
    (after, Some(others))
}

/// The step that loads what [`Reach::Targets`] can fire, given the `target` of each stream set.
fn ring_for_targets(watermarks: &Watermarks, target: impl Fn(StreamSetId) -> i64, others: Option<i64>) -> Step {
    let end = |set: &SetTime| {
        let shared = others.map_or(i64::MIN, |watermark| watermark.min(watermarks.held_at(set)));
        target(set.id).max(shared).saturating_add(1)
    };
    Step::Ring(watermarks.sets().iter().map(|set| (set.id, end(set))).collect())
}

/// About what the notifications, results and failures of an outcome take.
fn size(outcome: &Outcome) -> usize {
    let results = outcome.notifications.iter().filter_map(|(_, one)| one.result.as_deref());
    results.map(str::len).sum::<usize>() + NOTIFICATION_BYTES * (outcome.notifications.len() + outcome.failures.len())
}

/// Moves the failures that are about a whole document, and so may occur in each of its buckets.
fn move_shared_failures(outcome: &mut Outcome, repeated: &mut Outcome) {
    repeated.failures.extend(outcome.failures.extract_if(.., |failure| !matches!(failure.error, Reason::Result(_))));
    repeated.refused.append(&mut outcome.refused);
}
