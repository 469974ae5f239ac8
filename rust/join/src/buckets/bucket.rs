//! Runs one batch in one bucket, which is one task on Spark. Nothing mutable outlives the batch, so a retried task
//! gives the same result.
//!
//! A bucket starts with an empty engine, and works through a queue of steps. It first fires any deadlines that the
//! previous batch has left, then joins its documents, and then fires the deadlines up to the new watermarks. Every
//! bucket gets the largest timestamp of each stream, so all compute the same watermarks without communicating. The
//! output comes in chunks, to bound memory.
//!
//! `marks.rs` explains marks, `alarms.rs` alarms and the tentative mark, and `held_readers.rs` how the deadlines of one
//! stream set hold the watermark of another.

use super::alarms::{FiredUntil, FiringProgress, PartitionKey};
use super::batch::{BatchInput, BatchSummary, Chunk};
use super::floors::Floors;
use super::held_readers::{HeldReaders, fired_ahead, ring_upstream};
use super::marks::Marks;
use super::partition::{shard_of, take_shard};
use super::plan::PartitionPlan;
use super::record;
use super::retention::Retention;
use super::route::{CLOCK, COPIED, HOME, ParcelEntry, REFUSED, REPEATS, ROOT_PATH, UNDATED};
use super::screening::{ambiguity_of, flush_dates, load_dates, screen_clocks};
use super::segment::{SegmentWriter, SharedBytes};
use super::shard::Shard;
use super::{Map, Set};
use crate::engine::Engine;
use crate::engine::attempts::process_document;
use crate::engine::firing::{FiringScope, TimerRun, fire_timers};
use crate::engine::outcome::{LateScope, Outcome, Refusal, RefusedDocument};
use crate::engine::publish::OutputOptions;
use crate::engine::saved::witnesses::decode_witnesses;
use crate::operators::quiet::UnstoredResults;
use crate::operators::totals::losses::LossAliases;
use crate::plan::streams::stream_sets::StreamSetId;
use crate::state::State;
use crate::state::admission::{ArrivedDocument, digests_differ};
use crate::state::partition::FIRST_NEW_SERIAL;
use crate::state::results::failure::FailureReason;
use crate::state::revisions::revised_id;
use crate::state::settings::Settings;
use crate::state::tuples::deferred::UnstoredPairs;
use crate::time::clocks::TimeOrigin;
use crate::time::watermarks::{StreamSetTime, Watermarks};
use sardonyx_index::bytes::{Read, Reader};
use std::collections::VecDeque;
use std::sync::Arc;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// A chunk ends after this many documents.
const CHUNK_DOCUMENTS: usize = 16_384;
const NOTIFICATION_BYTES: usize = 128;
/// One round of firing timers stops after about this many notifications.
const NOTIFICATIONS_PER_ROUND: usize = 256;
/// A table moves its watermarks, and frees state, after this many documents.
const EXPIRY_DOCUMENTS: usize = 256;

#[derive(Debug)]
enum BucketStep {
    Documents,
    /// Loads the keys whose alarms are before the given time of their stream set.
    RingAlarms(Vec<(StreamSetId, i64)>),
    /// The same for times of arrival, which mean an earlier time to the dated documents of a stream set that lags.
    RingByClock(Vec<(StreamSetId, i64)>),
    Fire(FiringScope<'static>),
    /// Fires the timers of one stream set before a time.
    Advance(StreamSetId, i64),
    /// Gives the watermarks the targets at which the batch ends.
    SetTargets,
    /// Loads the keys with the first open deadlines upstream of these stream sets, if they are before the given times.
    RingUpstream(Vec<(StreamSetId, i64)>),
    /// Reports how far this bucket's deadlines allow the watermarks of readers to rise.
    Allow(HeldReaders),
    /// Moves the watermarks of a table to their targets, and frees expired state.
    Expire,
    /// Returns to the watermarks of the batch before, once the deadlines that it has left have fired.
    Resume,
    /// Gives all further output the tentative mark.
    Tentative,
}

/// The first document with the identity of the last one that was not late.
#[derive(Default)]
struct FirstCopy {
    identity: Vec<u8>,
    digest: u64,
    /// `None` if it came in an earlier batch.
    route: Option<u64>,
}

/// One batch in progress. Call [`Bucket::next_chunk`] until it returns `None`, and then [`Bucket::finish`].
pub struct Bucket {
    plan: Arc<PartitionPlan>,
    engine: Engine,
    /// The watermarks of the previous batch, while the state is rewound to fire its deadlines again.
    resumed: Option<Watermarks>,
    /// The watermarks at which the batch ends.
    final_watermarks: Watermarks,
    parcels: SharedBytes,
    /// Timestamps and offsets of the entries to join.
    pending: std::vec::IntoIter<(i64, usize)>,
    steps: VecDeque<BucketStep>,
    /// [`BatchInput::void`]. No mark of a stream's new documents is among them.
    void: Vec<u64>,
    is_serial: bool,
    is_table: bool,
    /// The time up to which the documents of a table fire timers.
    table_end: Option<i64>,
    /// The encoded identity of the last document that was joined.
    last_joined: Vec<u8>,
    first_copy: FirstCopy,
    /// The records of the dates that earlier batches have stored.
    loaded_dates: Set<Vec<u8>>,
    arrival: i64,
    output: OutputOptions,
    summary: BatchSummary,
}

impl std::fmt::Debug for Bucket {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "Bucket({} documents pending)", self.pending.len())
    }
}

impl Bucket {
    /// Prepares a batch from its parcels (`route.rs`), which may be concatenated in any order.
    ///
    /// # Errors
    /// If the parcels are malformed.
    pub fn new(plan: Arc<PartitionPlan>, settings: Settings, batch: BatchInput, parcels: SharedBytes) -> Read<Bucket> {
        let BatchInput { number, buckets, arrival, output_bytes, watermarks, progress, segments, .. } = batch;
        let BatchInput { mut fired, advance, mut advances, void, raised, .. } = batch;
        let (mut engine, is_table) = (Engine::new(settings), segments.is_none());
        engine.state.partition =
            Some(Box::new(Shard::new(plan.clone(), &engine.state.settings, number, buckets, segments)));
        (engine.state.last_serial, engine.state.watermarks) = (FIRST_NEW_SERIAL, watermarks);
        engine.state.deferred.unstored = (!is_table).then(UnstoredPairs::default);
        engine.state.watermarks.clamp_to_present(arrival, engine.state.settings.ahead_us);
        engine.state.watermarks.report_progress(progress);
        engine.totals.loss_aliases = (!is_table).then(|| LossAliases::new(plan.converter.loss_aliases()));
        engine.quiet.unstored = (!is_table).then(UnstoredResults::default);
        let bytes = (*parcels).as_ref();
        let (mut reader, mut pending, mut clocks) = (Reader::new(bytes), Vec::new(), Vec::new());
        let mut root_paths = Vec::new();
        while !reader.is_empty() {
            let offset = bytes.len() - reader.remaining();
            let entry = ParcelEntry::read(&mut reader)?;
            if entry.flags & ROOT_PATH != 0 {
                root_paths.push((entry.document.1, entry.content));
            } else if entry.flags & CLOCK == 0 {
                pending.push((entry.document.0, offset));
            } else {
                clocks.push(entry);
            }
        }
        root_paths.sort_unstable();
        let mut goes_back = engine.state.watermarks.find_paths(root_paths.into_iter());
        screen_clocks(plan.population(), &mut engine.state, &mut clocks);
        // Refused documents come first, so that they mark every deadline of the batch.
        for (time, offset) in &mut pending {
            let entry = ParcelEntry::read(&mut Reader::new(&bytes[*offset..]))?;
            if entry.form.is_refused() || ambiguity_of(plan.population(), &engine.state, &entry).is_some() {
                *time = i64::MIN;
            }
        }
        let loaded_dates = load_dates(&mut engine.state);
        let clocks = clocks.iter().map(|entry| {
            let origin = if entry.flags & UNDATED == 0 { TimeOrigin::Stated { arrival } } else { TimeOrigin::Arrival };
            (engine.state.effective_times(entry.document.0, arrival).1, entry.document.1, origin)
        });
        let mut clocks: Vec<_> = clocks.collect();
        clocks.sort_unstable();
        // A table ends with its last dated document, so that an undated row fires no deadline.
        let last_dated = clocks.iter().rfind(|(.., origin)| *origin != TimeOrigin::Arrival);
        let table_end = last_dated.or(clocks.last()).map(|(clock, ..)| *clock).filter(|_| is_table);
        for (clock, stream, origin) in &clocks {
            let slot = engine.state.watermarks.register_stream(*stream);
            goes_back |= *origin != TimeOrigin::Arrival && engine.state.watermarks.expect_dated(slot, *clock);
        }
        engine.state.watermarks.raise(&raised);
        let mut fed = Set::default();
        for (clock, stream, _) in &clocks {
            let slot = engine.state.watermarks.register_stream(*stream);
            engine.state.watermarks.record_beginning(slot, *clock, plan.version);
            fed.extend(engine.state.watermarks.followers(slot));
        }
        // The floors may then lie above the dated documents.
        if let Some(fired) = fired.as_mut().filter(|_| goes_back) {
            fired.epoch = xxh3_64_with_seed(&arrival.to_le_bytes(), fired.epoch);
        }
        engine.state.watermarks.beginnings.retain(plan.cohorts.iter().copied());
        engine.state.seen.newest_since = Some((plan.version, plan.newest_since));
        engine.state.watermarks.refuse_passed_times(plan.population());
        let after = watermarks_after(&engine.state, &plan, &clocks, table_end);
        // Only documents move watermarks, but the batch before may have left that move unfinished.
        let moves_time = !is_table && !(clocks.is_empty() && raised.is_empty() && void.is_empty());
        let held = if moves_time { HeldReaders::of(&after, &plan, &fed) } else { HeldReaders::default() };
        let certain = fired.as_ref().filter(|_| void.is_empty());
        let fired_ahead = certain.map(|fired| fired_ahead(&after, &plan, fired, &fed)).unwrap_or_default();
        advances.retain(|(set, clock, _)| after.set(*set).and_then(|set| after.clock_of(set)) == Some(*clock));
        pending.sort_unstable();
        for run in pending.chunk_by_mut(|a, b| a.0 == b.0) {
            run.sort_by_cached_key(|(_, offset)| ParcelEntry::read(&mut Reader::new(&bytes[*offset..])).ok());
        }
        let output = OutputOptions { counts_only: false, output_bytes };
        let summary = BatchSummary {
            clock: after.clock(),
            lateness: after.overall_lateness(),
            watermarks: after.save().bytes,
            ..BatchSummary::default()
        };
        let (pending, is_serial) = (pending.into_iter(), number == buckets);
        let (last_joined, first_copy) = Default::default();
        let mut bucket = Bucket {
            plan,
            engine,
            resumed: None,
            final_watermarks: after,
            parcels,
            pending,
            steps: VecDeque::from([BucketStep::Documents]),
            void,
            is_serial,
            is_table,
            table_end,
            last_joined,
            first_copy,
            loaded_dates,
            arrival,
            output,
            summary,
        };
        if bucket.summary.clock.is_some() && bucket.plan.population().has_deadlines() {
            bucket.plan_time(fired.as_ref(), held, &fired_ahead, advance.or(table_end.map(|end| end + 1)));
            bucket.plan_advances(&advances);
        }
        Ok(bucket)
    }

    /// Queues the steps that fire timers. `fired` is the progress of the previous batch.
    fn plan_time(
        &mut self,
        fired: Option<&FiringProgress>,
        held: HeldReaders,
        fired_ahead: &[(StreamSetId, i64)],
        advance: Option<i64>,
    ) {
        let (before, plan) = (&self.engine.state.watermarks, self.plan.clone());
        let voided = fired.filter(|fired| self.void.binary_search(&fired.mark).is_ok());
        // By stream set: from where this batch fires, and where the batch before should have ended.
        let (mut from, mut done, mut passed) = (Map::default(), Map::default(), Map::default());
        for set in before.sets().iter().map(|set| set.id) {
            let (until, settled) = (fired.and_then(|fired| fired.of(set)), before.settled(set));
            let certain = until.filter(|_| voided.is_some()).map(|until| until.certain);
            done.insert(set, settled);
            from.insert(set, certain.or(until.map(|until| until.done)).map_or(settled, |from| from.min(settled)));
            let times = before.passed(set);
            if settled < times.end {
                passed.insert(
                    set,
                    times.start..certain.filter(|time| *time > settled).unwrap_or(i64::MAX).min(times.end),
                );
            }
        }
        let (epoch, rung) = fired.map_or((0, i64::MIN), |fired| (fired.epoch, fired.rung));
        if !self.is_table {
            let until = |set| FiredUntil {
                done: self.final_watermarks.settled(set).max(done[&set]),
                certain: done[&set],
                rung: i64::MIN,
            };
            let sets = before.sets().iter().map(|set| (set.id, until(set.id))).collect();
            let mark = xxh3_64(&self.arrival.to_le_bytes());
            self.summary.fired = Some(FiringProgress { sets, rung: i64::MIN, mark, epoch });
        }
        let shard = self.shard();
        (shard.alarms.done, shard.alarms.rung, shard.floors) =
            (from.clone(), rung, Floors::new(epoch, plan.population()));
        shard.alarms.passed = passed;
        shard.alarms.rung_by_set =
            fired.iter().flat_map(|fired| &fired.sets).map(|(set, until)| (*set, until.rung)).collect();
        self.engine.load_possible_losses();
        // The batch before has left deadlines if it had a void mark, or has held a reader.
        if voided.is_some() || from != done {
            self.resumed = Some(self.engine.state.watermarks.clone());
            self.engine.state.watermarks.rewind(|set| from[&set]);
            self.engine.state.watermarks.force_targets(|set| done[&set]);
            let keys = voided.map(|voided| self.shard().loaded_by(voided.mark)).unwrap_or_default();
            self.engine.load_keys(plan.population_of(self.is_serial), keys);
            let ring = ring_for_targets(&self.final_watermarks, |set| done[&set]);
            self.steps =
                [ring, BucketStep::Fire(FiringScope::Targets), BucketStep::Resume, BucketStep::Documents].into();
        }
        self.steps.extend((!self.is_table).then_some(BucketStep::Tentative));
        let ring = ring_for_targets(&self.final_watermarks, |set| self.final_watermarks.watermark(set));
        let lagging = self.final_watermarks.lagging();
        let arrived = lagging.map(|(set, lag)| (set.id, lag.arrived_until.saturating_add(1)));
        self.steps.extend([ring, BucketStep::RingByClock(arrived.collect()), BucketStep::SetTargets]);
        let firing = || {
            let repeated = fired_ahead.iter().map(|(set, time)| BucketStep::Advance(*set, *time));
            repeated.chain([BucketStep::Fire(FiringScope::Targets)])
        };
        self.steps.extend(firing());
        if !held.is_empty() {
            // The keys that the search loads may derive further deadlines that have fired.
            self.steps.push_back(BucketStep::RingUpstream(held.goals()));
            self.steps.extend(firing().chain([BucketStep::Allow(held)]));
        }
        if let Some(time) = advance {
            let ends = self.final_watermarks.sets().iter().map(|set| (set.id, time)).collect();
            let scope = FiringScope::Advance { time, held: &[], only: None, is_by_clock: !self.is_table };
            self.steps.extend([BucketStep::RingByClock(ends), BucketStep::Fire(scope)]);
        }
    }

    fn plan_advances(&mut self, advances: &[(StreamSetId, i64, i64)]) {
        self.steps.push_back(BucketStep::RingByClock(advances.iter().map(|(set, _, time)| (*set, *time)).collect()));
        for (set, _, time) in advances.iter().copied() {
            // The results of an earlier advance may have answered the deadline at which the last search ended.
            self.steps.extend([BucketStep::RingUpstream(vec![(set, time)]), BucketStep::Advance(set, time)]);
        }
    }

    /// Rings the alarms that an advance of stream sets to these times of arrival can fire, and returns their keys.
    fn ring_by_clock(&mut self, times: &[(StreamSetId, i64)]) -> Vec<PartitionKey> {
        let shard = shard_of(&mut self.engine.state.partition);
        let (mut ends, mut keys) = (Vec::new(), Vec::new());
        for (set, time) in times.iter().filter_map(|(id, time)| Some((self.final_watermarks.set(*id)?, *time))) {
            let (lag, held_at) = (self.final_watermarks.lag(set), self.final_watermarks.held_at(set));
            ends.push((set.id, time.saturating_sub(lag.map_or(0, |lag| lag.length)).min(held_at)));
            if let Some(lag) = lag {
                keys.append(&mut shard.keys_due_within(set.id, &(lag.undated_from..time.min(held_at))));
            }
        }
        keys.append(&mut shard.ring_alarms(&ends));
        keys
    }

    fn fired_until(&self) -> impl Iterator<Item = (StreamSetId, FiredUntil)> {
        self.summary.fired.iter().flat_map(|fired| &fired.sets).copied()
    }

    /// Runs steps until their notifications take about `max_bytes`. Returns `None` when the batch is complete.
    ///
    /// # Errors
    /// If the parcels come from another population.
    pub fn next_chunk(&mut self, max_bytes: usize) -> Read<Option<Chunk>> {
        let (mut chunk, mut bytes, plan) = (Chunk::default(), 0, self.plan.clone());
        let population = plan.population_of(self.is_serial);
        self.shard().document_marks.prune();
        while chunk.ids.len() < CHUNK_DOCUMENTS && bytes < max_bytes {
            let Some(step) = self.steps.pop_front() else { break };
            self.engine.state.defer_incomplete(population);
            match step {
                BucketStep::Documents => bytes += self.next_document(&mut chunk)?,
                BucketStep::RingAlarms(ends) => {
                    let keys = self.shard().ring_alarms(&ends);
                    self.engine.load_keys(population, keys);
                }
                BucketStep::RingByClock(times) => {
                    let keys = self.ring_by_clock(&times);
                    self.engine.load_keys(population, keys);
                    self.steps.push_front(BucketStep::RingUpstream(times));
                }
                BucketStep::Fire(scope) => bytes += self.fire(scope, BucketStep::Fire(scope), &mut chunk),
                BucketStep::Advance(set, time) => {
                    let only = [set];
                    let scope = FiringScope::Advance { time, held: &[], only: Some(&only[..]), is_by_clock: true };
                    bytes += self.fire(scope, BucketStep::Advance(set, time), &mut chunk);
                }
                BucketStep::SetTargets => self.engine.state.watermarks.aim_at(&self.final_watermarks),
                BucketStep::RingUpstream(times) => ring_upstream(&mut self.engine, population, &times),
                BucketStep::Allow(held) => self.summary.allowed_watermarks = held.allowed(&mut self.engine),
                BucketStep::Expire => self.engine.move_watermarks(population),
                BucketStep::Resume => {
                    self.resumed.take().into_iter().for_each(|before| self.engine.state.watermarks.return_to(before));
                    self.engine.resume(self.fired_until().map(|(set, until)| (set, until.certain)).collect());
                }
                BucketStep::Tentative => {
                    let serial = self.engine.state.last_serial;
                    self.shard().alarms.tentative = self.summary.fired.as_ref().map(|fired| (fired.mark, serial));
                }
            }
            if let Some(results) =
                self.engine.quiet.unstored.as_mut().filter(|new| !new.bursts.is_empty() || !new.entries.is_empty())
            {
                let batch = self.summary.fired.as_ref().map_or(0, |fired| fired.mark);
                let shard = shard_of(&mut self.engine.state.partition);
                shard.store_results(results.bursts.drain(..), batch);
                shard.store_entries(results.entries.drain(..), batch);
            }
        }
        for marked in [&mut chunk.unique, &mut chunk.repeated] {
            marked.error_marks = self.shard().document_marks.error_marks(&marked.outcome, &chunk.marks);
        }
        self.shard().cached_keys.clear();
        Ok((!chunk.ids.is_empty()).then_some(chunk))
    }

    /// Joins the next document, if there is one, and returns the size of its output.
    fn next_document(&mut self, chunk: &mut Chunk) -> Read<usize> {
        let (Some((time, offset)), parcels) = (self.pending.next(), self.parcels.clone()) else { return Ok(0) };
        self.steps.push_front(BucketStep::Documents);
        let entry = ParcelEntry::read(&mut Reader::new(&(*parcels).as_ref()[offset..]))?;
        let mut outcome = self.join(&entry, chunk)?;
        self.drop_repeated_results(&mut outcome);
        let expires = self.pending.len().is_multiple_of(EXPIRY_DOCUMENTS) && time > i64::MIN;
        if let Some(largest) = self.table_end.filter(|_| expires) {
            self.engine.state.watermarks.observe_everywhere(time.min(largest).min(self.arrival - 1));
            self.engine.state.watermarks.choose_targets();
            self.steps.push_front(BucketStep::Expire);
            self.steps.push_front(BucketStep::Fire(FiringScope::Targets));
        }
        let bytes = outcome_bytes(&outcome);
        let late = outcome
            .refused
            .extract_if(.., |refused| matches!(refused.reason, Refusal::Late { .. } | Refusal::Revision));
        chunk.unique.outcome.refused.extend(late);
        chunk.unique.outcome.warnings.append(&mut outcome.warnings);
        if entry.flags & COPIED != 0 {
            move_shared_failures(&mut outcome, &mut chunk.repeated.outcome);
        }
        let may_repeat = entry.flags & REPEATS != 0 && !self.is_serial;
        let marked = if may_repeat { &mut chunk.repeated } else { &mut chunk.unique };
        let readers = self.is_serial.then(|| self.plan.population());
        let origins = &mut shard_of(&mut self.engine.state.partition).document_marks;
        marked.marks.extend(
            outcome.notifications.iter().map(|(_, notification)| origins.notification_marks(notification, readers)),
        );
        marked.outcome.add(outcome);
        Ok(bytes)
    }

    /// Fires one round of timers, and queues `step` again in case more are due. Returns the size of the output.
    fn fire(&mut self, scope: FiringScope<'_>, step: BucketStep, chunk: &mut Chunk) -> usize {
        if self.engine.next_timer(scope).is_none() {
            return 0;
        }
        self.steps.push_front(step);
        let (plan, number) = (self.plan.clone(), chunk.ids.len() as u32);
        let run = TimerRun { scope, number, now: self.arrival, limit: NOTIFICATIONS_PER_ROUND, output: self.output };
        self.shard().alarms.is_firing = true;
        let mut outcome = fire_timers(plan.population_of(self.is_serial), &mut self.engine, run);
        self.drop_repeated_results(&mut outcome);
        let group = plan.key_plan(self.is_serial);
        outcome.failures.retain(|failure| group.members.contains_key(&failure.subscription_id));
        let State { partition, watermarks, .. } = &mut self.engine.state;
        let end = match scope {
            FiringScope::Advance { time, .. } => Some(time),
            FiringScope::Targets => {
                let arrived = watermarks.lagging().map(|(_, lag)| Some(lag.arrived_until));
                watermarks.moving().map(|set| watermarks.target(set)).chain(arrived).max().flatten()
            }
        };
        shard_of(partition).record_outcome(&mut outcome, watermarks, end.unwrap_or(i64::MIN));
        self.shard().alarms.is_firing = false;
        let (mark, bytes) = (self.shard().alarms.tentative.map(|(mark, _)| mark), outcome_bytes(&outcome));
        chunk.ids.push(None);
        chunk.marks.push(mark.unwrap_or_default());
        if !self.is_serial {
            move_shared_failures(&mut outcome, &mut chunk.repeated.outcome);
        }
        let marked = if group.has_next && !self.is_serial { &mut chunk.repeated } else { &mut chunk.unique };
        marked.marks.extend(outcome.notifications.iter().map(|_| Marks::from_iter(mark)));
        marked.outcome.add(outcome);
        bytes
    }

    /// A bucket that gets a duplicate for a new join may never have seen the original, and then cannot hide the duplicate
    /// from older joins. If a move brings both to the serial bucket, those joins find each result twice.
    fn drop_repeated_results(&self, outcome: &mut Outcome) {
        if self.is_serial && !self.is_table && outcome.notifications.len() > 1 {
            let (mut notified, mut published) = (Set::default(), Set::default());
            outcome.notifications.retain(|(_, notification)| notified.insert(notification.notification_id));
            outcome.derived.retain(|(_, document)| published.insert(document.id.clone()));
        }
    }

    fn shard(&mut self) -> &mut Shard {
        shard_of(&mut self.engine.state.partition)
    }

    /// Adds a document to the chunk, and joins it unless it is a duplicate.
    fn join(&mut self, entry: &ParcelEntry<'_>, chunk: &mut Chunk) -> Read<Outcome> {
        let (time, stream) = (self.engine.state.effective_times(entry.document.0, self.arrival).0, entry.document.1);
        let (number, id) = (chunk.ids.len() as u32, Arc::<str>::from(entry.document.2));
        let mut seen = record::seen((time, stream, &id));
        let mark = xxh3_64_with_seed(&seen, entry.content ^ entry.digest ^ self.arrival.cast_unsigned());
        chunk.ids.push(Some(id.clone()));
        chunk.marks.push(mark);
        let (reports, mut outcome) = (entry.flags & HOME != 0, Outcome::default());
        let ambiguity = ambiguity_of(self.plan.population(), &self.engine.state, entry);
        if entry.form.is_refused() || ambiguity.is_some() {
            let population = self.plan.population_of(self.is_serial);
            let (witnesses, _) = decode_witnesses(population, entry.witnesses)?;
            let time = entry.document.0;
            self.engine.state.record_untimed(population, &witnesses.tuples, (entry.form, time), self.arrival);
            let refusal = ambiguity.filter(|_| reports).map(|ambiguity| Refusal::Ambiguous { time, ambiguity });
            outcome.refused.extend(refusal.map(|refusal| RefusedDocument::new(number, refusal)));
            return Ok(outcome);
        }
        self.summary.documents += u64::from(reports);
        let (plan, slot) = (self.plan.clone(), self.engine.state.watermarks.register_stream(stream));
        let population = plan.population_of(self.is_serial);
        let lateness = self.engine.state.lateness(population, slot, time, entry.sources());
        let late = lateness
            .as_ref()
            .filter(|_| reports)
            .map(|late| RefusedDocument::new(number, Refusal::late(time, late, false)));
        let (stream, version, digest) = (stream.map(Arc::from), plan.version, entry.digest);
        let mut arrived = ArrivedDocument {
            stream,
            id,
            time,
            version,
            digest,
            place: 0,
            slot,
            lateness,
            witnesses: Vec::new(),
            doubts: Vec::new(),
            form: entry.form,
        };
        if arrived.lateness.as_ref().is_some_and(|late| late.is_for_all) {
            if population.has_deadlines() && entry.flags & REFUSED == 0 {
                outcome = self.process(entry, &mut arrived, number)?;
            }
            self.summary.late += u64::from(reports);
            outcome.refused.extend(late);
            return Ok(outcome);
        }
        if entry.flags & REFUSED != 0 {
            arrived.witnesses = decode_witnesses(population, entry.witnesses)?.0.tuples;
            self.engine.state.record_refused(population, &arrived);
            return Ok(outcome);
        }
        let is_remembered = time >= self.engine.state.watermarks.remembered_from(slot);
        let mut stored = self.shard().sighting(&seen, None).filter(|_| is_remembered);
        let is_listed_revision = self.void.binary_search(&mark).is_ok();
        if !is_listed_revision && self.first_copy.identity != seen {
            self.first_copy = FirstCopy {
                identity: seen.clone(),
                digest: stored.map_or(digest, |stored| stored.digest),
                route: stored.is_none().then_some(entry.route),
            };
        }
        let is_revision = is_listed_revision || digests_differ(self.first_copy.digest, digest);
        if is_revision {
            arrived.id = revised_id(&arrived.id, digest);
            seen = record::seen((time, entry.document.1, &arrived.id));
            stored = self.shard().sighting(&seen, None).filter(|_| is_remembered);
        }
        if stored.is_some_and(|stored| self.engine.state.seen.is_duplicate(population, stored, &arrived)) {
            outcome.repetitions = 1;
            if self.shard().sighting(&seen, Some(entry.route)).is_none() {
                self.summary.void.push(mark);
            }
        } else if is_revision && !is_listed_revision && !self.follows_first_copy(entry) {
            self.summary.void.push(mark);
            // The dead letter must not be withdrawn with the document's results.
            chunk.marks[number as usize] = !mark;
            outcome.refused.extend(reports.then(|| RefusedDocument::new(number, Refusal::Revision)));
        } else {
            if let Some(stored) = stored.filter(|_| self.last_joined != seen) {
                self.engine.state.seen.insert(slot, arrived.identity(), stored);
            }
            self.last_joined = seen;
            self.shard().document_marks.admit(arrived.id.clone(), mark, entry.route, reports);
            self.shard().is_home = reports;
            outcome = self.process(entry, &mut arrived, number)?;
            if outcome.repetitions == 0 {
                self.summary.late += u64::from(late.is_some());
                outcome.refused.extend(late);
            }
        }
        self.summary.repetitions += outcome.repetitions * u64::from(reports);
        Ok(outcome)
    }

    /// Whether all buckets that join a revision have got the first copy too, and so know that it is a revision.
    fn follows_first_copy(&mut self, entry: &ParcelEntry<'_>) -> bool {
        let FirstCopy { identity, route, .. } = &self.first_copy;
        let shard = shard_of(&mut self.engine.state.partition);
        let is_stored = || shard.sighting(identity, Some(entry.route)).is_some();
        entry.sources().next().is_none() || route.map_or_else(is_stored, |route| route == entry.route)
    }

    /// Gives a document the witnesses of its entry, and passes it to the engine.
    fn process<'p>(
        &mut self,
        entry: &ParcelEntry<'p>,
        arrived: &mut ArrivedDocument<'p>,
        number: u32,
    ) -> Read<Outcome> {
        let population = self.plan.population_of(self.is_serial);
        let (witnesses, _) = decode_witnesses(population, entry.witnesses)?;
        self.summary.tuples += witnesses.tuples.len() as u64;
        (arrived.witnesses, arrived.doubts) = (witnesses.tuples, witnesses.doubts);
        let (now, unsearched) = (self.arrival, witnesses.unsearched);
        let mut outcome = process_document(population, &mut self.engine, number, arrived, now, unsearched, self.output);
        let members = &self.plan.key_plan(self.is_serial).members;
        outcome.failures.retain(|failure| members.contains_key(&failure.subscription_id));
        // Only the bucket that gets all copies of a document reports the faults of the document itself.
        outcome.refused.retain(
            |refused| !matches!(refused.reason, Refusal::Late { scope, .. } if scope != LateScope::DerivedStream),
        );
        Ok(outcome)
    }

    /// Writes the new segment, and returns the summary.
    pub fn finish(self) -> BatchSummary {
        let done: Vec<(StreamSetId, i64)> = self.fired_until().map(|(set, until)| (set, until.done)).collect();
        let Bucket { mut engine, mut summary, final_watermarks: after, is_table, is_serial, loaded_dates, .. } = self;
        done.iter().for_each(|(set, watermark)| engine.absence_operator().expire_idle_watches(*set, *watermark));
        let mut shard = take_shard(&mut engine.state.partition);
        let mut next: Map<StreamSetId, i64> = Map::default();
        if is_table {
            summary.open_deadlines = engine.state.timers.count() as u64;
        } else if summary.clock.is_some() {
            let mut builder = SegmentWriter::default();
            if let Some(fired) = &mut summary.fired {
                next = shard.flush_alarms(&engine, &mut builder);
                shard.flush_absences(&mut builder);
                shard.flush_results(&mut builder);
                shard.flush_floors(&engine, done.into_iter(), &mut builder);
                fired.rung = shard.alarms.rung;
                fired.sets.iter_mut().for_each(|(set, until)| until.rung = shard.alarms.rung_of(*set));
            }
            flush_dates(&engine.state, &loaded_dates, &mut builder);
            shard.flush_lineage(&engine.state, &mut builder);
            shard.flush(&engine.state, &Retention::new(&after, summary.fired.as_ref()), &mut builder);
            summary.segment = builder.finish();
        } else {
            // No document has had a usable time yet, but the refused ones mark later absences.
            let mut builder = SegmentWriter::default();
            shard.flush_possible_losses(&engine, &mut builder);
            summary.segment = builder.finish();
        }
        for (set, lag) in after.lagging() {
            // Only the first deadline is known, so one of an undated document may follow at any time.
            let first_undated = |due: i64| due.max(lag.undated_from).max(lag.arrived_until.min(after.held_at(set)));
            next.entry(set.id).and_modify(|due| *due = first_undated(*due).min(due.saturating_add(lag.length)));
        }
        summary.next_deadline = next.values().copied().min();
        let times =
            |set: &StreamSetTime| (set.id, after.clock_of(set), next.get(&set.id).copied(), after.lateness_of(set));
        summary.stream_sets = after.sets().iter().map(times).collect();
        summary.loaded = shard.loaded.len() as u64;
        if !is_serial {
            summary.hot_keys = shard.hot_keys.finish();
        }
        summary
    }
}

/// Returns the watermarks after a batch with these sorted timestamps of streams. A table is joined in the order of
/// its timestamps, so its streams share one time.
fn watermarks_after(
    state: &State,
    plan: &PartitionPlan,
    clocks: &[(i64, Option<&str>, TimeOrigin)],
    table_end: Option<i64>,
) -> Watermarks {
    let population = plan.population();
    let mut after = state.watermarks.clone();
    after.measure_windows(population);
    let Some(latest) = table_end.or(clocks.last().map(|(clock, ..)| *clock)) else { return after };
    for (clock, stream, origin) in clocks.iter().copied().filter(|(clock, ..)| *clock <= latest) {
        let slot = after.register_stream(stream);
        after.observe(slot, clock, origin);
    }
    if table_end.is_some() {
        after.observe_everywhere(latest);
    }
    after.end_lags(population, Some(state.settings.hold_timeout_us));
    after.choose_targets();
    // Some bucket may have an open deadline at any time from the new watermark of its stream set on.
    after.commit(i64::MIN, |after, id| {
        let set = after.set(id).filter(|_| plan.deadline_sets.contains(&id))?;
        Some(after.target(set).unwrap_or_else(|| after.watermark(id)))
    });
    after
}

/// Returns the step that loads the keys which can be due at the `target` watermarks.
fn ring_for_targets(watermarks: &Watermarks, target: impl Fn(StreamSetId) -> i64) -> BucketStep {
    BucketStep::RingAlarms(watermarks.sets().iter().map(|set| (set.id, target(set.id).saturating_add(1))).collect())
}

fn outcome_bytes(outcome: &Outcome) -> usize {
    let results = outcome.notifications.iter().filter_map(|(_, notification)| notification.content.result.as_deref());
    results.map(str::len).sum::<usize>() + NOTIFICATION_BYTES * (outcome.notifications.len() + outcome.failures.len())
}

/// Moves the failures that are about a whole document, and so may occur in each of its buckets.
fn move_shared_failures(outcome: &mut Outcome, repeated: &mut Outcome) {
    repeated
        .failures
        .extend(outcome.failures.extract_if(.., |failure| !matches!(failure.error, FailureReason::Constructor(_))));
    repeated.refused.append(&mut outcome.refused);
}
