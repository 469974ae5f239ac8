//! One batch in one bucket. Nothing mutable outlives it, so a retried task gives the same again.

use super::alarms::Fired;
use super::marks::Marks;
use super::plan::Plan;
use super::record;
use super::route::{CLOCK, COPIED, Entry, HOME, REFUSED, REPEATS, UNDATED};
use super::segment::{Builder, Bytes, Segment};
use super::shard::{FIRST_NEW, Shard};
use crate::index::bytes::{Read, Reader};
use crate::join::passing::{Passing, pass};
use crate::join::publish::{Outcome, Reason, Refusal, Wanted, hear_all};
use crate::join::saved::decode_witnesses;
use crate::join::state::Arrived;
use crate::join::timers::Until;
use crate::join::{Settings, State};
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
    /// [`Summary::clock`] of the batch before.
    pub clock: Option<i64>,
    /// The state of a stream. `None` for a table, whose state expires as its documents are joined.
    pub segments: Option<Vec<Segment>>,
    /// Whether documents that were routed as undated are refused, and not joined at the time of their arrival.
    pub refuses_undated: bool,
    /// [`Summary::fired`] of the batch before.
    pub fired: Option<Fired>,
    /// What is due before this time fires after the documents. A table's default includes its largest timestamp.
    pub advance: Option<i64>,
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

/// What is left of a batch. Each document counts in one bucket only.
#[derive(Debug, Default)]
pub struct Summary {
    /// What a stream adds to its state.
    pub segment: Option<Vec<u8>>,
    /// The largest timestamp so far, equal in all buckets.
    pub clock: Option<i64>,
    /// How far the deadlines of a stream have fired; `None` if no query has any.
    pub fired: Option<Fired>,
    /// No deadline of a stream is due before this time; `None` if there is none.
    pub next_deadline: Option<i64>,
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
#[derive(Clone, Copy, Debug)]
enum Step {
    /// Joins the pending documents.
    Documents,
    /// Loads the keys that are due.
    Ring(Until),
    /// Fires what is due.
    Pass(Until),
    /// Moves the clock of a table, and lets go what has expired.
    Expire(i64),
    /// Returns to the clock of the batch before, once the deadlines that it has left have fired up to a watermark.
    Resume(Option<i64>, i64),
    /// Gives all that follows the tentative mark.
    Tentative,
}

/// A bucket at work: call [`Bucket::next_chunk`] until it gives `None`, then [`Bucket::finish`].
pub struct Bucket {
    plan: Arc<Plan>,
    state: State,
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
        let Batch { number, buckets, arrival, output_bytes, clock, segments, refuses_undated, fired, advance, void } =
            batch;
        let (mut state, is_table) = (State::new(settings), segments.is_none());
        state.shard = Some(Box::new(Shard::new(plan.clone(), number, buckets, segments)));
        state.serial = FIRST_NEW;
        state.start(clock, Vec::new());
        state.arrive(arrival);
        let bytes = (*parcels).as_ref();
        let (mut reader, mut pending, mut clock) = (Reader::new(bytes), Vec::new(), state.clock());
        while !reader.is_empty() {
            let offset = bytes.len() - reader.remaining();
            let Entry { document: (time, ..), flags, .. } = Entry::read(&mut reader)?;
            if flags & CLOCK == 0 {
                pending.push((time, offset));
            } else if !refuses_undated || flags & UNDATED == 0 {
                clock = clock.max(Some(state.stamped(time, arrival).1));
            }
        }
        pending.sort_unstable();
        for run in pending.chunk_by_mut(|a, b| a.0 == b.0) {
            run.sort_by_cached_key(|(_, offset)| Entry::read(&mut Reader::new(&bytes[*offset..])).ok());
        }
        let (wanted, summary) = (Wanted { counts_only: false, output_bytes }, Summary { clock, ..Summary::default() });
        let (pending, is_serial) = (pending.into_iter(), number == buckets);
        let last = Default::default();
        let mut bucket = Bucket {
            plan,
            state,
            parcels,
            pending,
            steps: VecDeque::from([Step::Documents]),
            void,
            is_serial,
            is_table,
            refuses_undated,
            last,
            arrival,
            wanted,
            summary,
        };
        if bucket.plan.population().has_deadlines() {
            bucket.plan_time(fired, advance);
        }
        Ok(bucket)
    }

    /// Adds the steps in which time passes.
    fn plan_time(&mut self, fired: Option<Fired>, advance: Option<i64>) {
        let (before, lateness) = (self.state.clock(), self.state.settings().lateness_us);
        let Some(clock) = self.summary.clock else { return };
        let watermark = clock.saturating_sub(lateness);
        // The watermark goes back if the lateness grows, but partners that have expired do not return.
        let before_done = fired.zip(before).map(|(fired, clock)| fired.done.min(clock));
        let done = before_done.max(self.state.watermark()).unwrap_or(i64::MIN);
        let again = fired.filter(|fired| self.void.binary_search(&fired.mark).is_ok());
        let from = again.map(|again| again.certain).or(before_done).unwrap_or(done);
        let alarms = &mut self.shard().alarms;
        (alarms.done, alarms.rung) = (from, fired.map_or(i64::MIN, |fired| fired.rung));
        let epoch = fired.map_or(0, |fired| fired.epoch);
        self.shard().floors.epoch = epoch;
        self.state.load_doubts();
        // The batch before has left deadlines if it had a void mark, or a larger lateness.
        if again.is_some() || from < done {
            self.state.start(Some(from.saturating_add(lateness)), Vec::new());
            let keys = again.map(|again| self.shard().loaded_by(again.mark)).unwrap_or_default();
            self.state.load_keys(self.plan.population_of(self.is_serial), keys);
            let until = Until::Watermark(done);
            self.steps = [Step::Ring(until), Step::Pass(until), Step::Resume(before, done), Step::Documents].into();
        }
        if !self.is_table {
            self.steps.push_back(Step::Tentative);
            let mark = xxh3_64(&self.arrival.to_le_bytes());
            self.summary.fired = Some(Fired { done: done.max(watermark), certain: done, rung: i64::MIN, mark, epoch });
        }
        let advance = advance.or(self.is_table.then_some(clock + 1));
        for until in [Until::Watermark(watermark)].into_iter().chain(advance.map(Until::Advance)) {
            self.steps.extend([Step::Ring(until), Step::Pass(until)]);
        }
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
            match step {
                Step::Documents => bytes += self.next_document(&mut chunk)?,
                Step::Ring(until) => {
                    let keys = self.shard().ring(until);
                    self.state.load_keys(population, keys);
                }
                Step::Pass(until) => bytes += self.pass(until, &mut chunk),
                Step::Expire(clock) => self.state.advance(clock),
                Step::Resume(clock, done) => {
                    self.state.start(clock, Vec::new());
                    self.state.resume(done);
                }
                Step::Tentative => {
                    let serial = self.state.serial;
                    self.shard().alarms.tentative = self.summary.fired.map(|fired| (fired.mark, serial));
                }
            }
        }
        self.shard().cached_keys.clear();
        Ok((!chunk.ids.is_empty()).then_some(chunk))
    }

    /// Adds the next document to a chunk, if there is one. Gives the size of what comes of it.
    fn next_document(&mut self, chunk: &mut Chunk) -> Read<usize> {
        let (Some((time, offset)), parcels) = (self.pending.next(), self.parcels.clone()) else { return Ok(0) };
        self.steps.push_front(Step::Documents);
        let expires = self.is_table && self.pending.len().is_multiple_of(EXPIRY_DOCUMENTS);
        if let Some(largest) = self.summary.clock.filter(|_| expires) {
            let clock = time.min(largest).min(self.arrival - 1);
            self.steps.push_front(Step::Expire(clock));
            self.steps
                .push_front(Step::Pass(Until::Watermark(clock.saturating_sub(self.state.settings().lateness_us))));
        }
        let entry = Entry::read(&mut Reader::new(&(*parcels).as_ref()[offset..]))?;
        let mut outcome = self.join(&entry, chunk)?;
        let bytes = size(&outcome);
        let late = outcome.refused.extract_if(.., |(_, refusal)| matches!(refusal, Refusal::Late { .. }));
        chunk.unique.outcome.refused.extend(late);
        if entry.flags & COPIED != 0 {
            move_shared_failures(&mut outcome, &mut chunk.repeated.outcome);
        }
        let may_repeat = entry.flags & REPEATS != 0 && !self.is_serial;
        let traced = if may_repeat { &mut chunk.repeated } else { &mut chunk.unique };
        let readers = self.is_serial.then(|| self.plan.population());
        let origins = &mut self.state.shard.as_mut().expect("the state of a bucket has a shard").origins;
        traced.marks.extend(outcome.notifications.iter().map(|(_, one)| origins.trace(one, readers)));
        traced.outcome.add(outcome);
        Ok(bytes)
    }

    /// Adds some of what is due to a chunk, and repeats the step if there may be more. Gives the size of what it adds.
    fn pass(&mut self, until: Until, chunk: &mut Chunk) -> usize {
        if !self.state.timers.first().is_some_and(|timer| until.fires(timer)) {
            return 0;
        }
        self.steps.push_front(Step::Pass(until));
        let (plan, number) = (self.plan.clone(), chunk.ids.len() as u32);
        let passing = Passing { until, number, now: self.arrival, held: &[], limit: PASSED, wanted: self.wanted };
        self.shard().alarms.is_passing = true;
        let mut outcome = pass(plan.population_of(self.is_serial), &mut self.state, passing);
        let group = plan.group(self.is_serial);
        outcome.failures.retain(|failure| group.members.contains_key(&failure.subscription_id));
        self.shard().note_told(&mut outcome, until);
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
        self.state.shard.as_mut().expect("the state of a bucket has a shard")
    }

    /// Adds a document to the chunk, and joins it unless it is undated, late or a duplicate.
    fn join(&mut self, entry: &Entry<'_>, chunk: &mut Chunk) -> Read<Outcome> {
        let (time, stream) = (self.state.stamped(entry.document.0, self.arrival).0, entry.document.1);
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
        if let Some(watermark) = self.state.watermark().filter(|watermark| time < *watermark) {
            self.summary.late += u64::from(reports);
            outcome.refused.extend(reports.then_some((number, Refusal::Late { time, watermark })));
        } else if entry.flags & REFUSED != 0 {
            let (population, stream) = (self.plan.population_of(self.is_serial), stream.map(Arc::from));
            let tuples = decode_witnesses(population, entry.witnesses)?.tuples;
            self.state.doubt_refused(population, &Arrived { stream, id, time, version: self.plan.version, tuples });
        } else if self.void.binary_search(&mark).is_ok() {
            outcome.repetitions = 1;
        } else if self.shard().has_seen(&seen, None) {
            outcome.repetitions = 1;
            if !self.shard().has_seen(&seen, Some(entry.route)) {
                self.summary.void.push(mark);
            }
        } else if self.last.0 == seen && self.last.1 != entry.content {
            // Entries are sorted, so the same one of a batch's conflicting copies comes first in every bucket.
            outcome.repetitions = 1;
            self.summary.void.push(mark);
        } else {
            self.last = (seen, entry.content);
            self.shard().origins.admit(id.clone(), mark, entry.route);
            self.shard().is_home = self.is_serial || reports;
            let population = self.plan.population_of(self.is_serial);
            let witnesses = decode_witnesses(population, entry.witnesses)?;
            self.summary.tuples += witnesses.tuples.len() as u64;
            let (stream, version) = (stream.map(Arc::from), self.plan.version);
            let arrived = Arrived { stream, id, time, version, tuples: witnesses.tuples };
            let (now, unsearched) = (self.arrival, witnesses.unsearched);
            outcome = hear_all(population, &mut self.state, number, &arrived, now, unsearched, self.wanted);
            let members = &self.plan.group(self.is_serial).members;
            outcome.failures.retain(|failure| members.contains_key(&failure.subscription_id));
        }
        self.summary.repetitions += outcome.repetitions * u64::from(reports);
        Ok(outcome)
    }

    /// Ends the batch.
    pub fn finish(self) -> Summary {
        let Bucket { mut state, mut summary, is_table, is_serial, .. } = self;
        if let Some(fired) = summary.fired {
            state.end_watches(fired.done);
        }
        let Some(mut shard) = state.shard.take() else { return summary };
        if is_table {
            summary.open_deadlines = state.timers.count() as u64;
        } else if let Some(clock) = summary.clock {
            let (mut builder, mut watermark) = (Builder::default(), clock.saturating_sub(state.settings().lateness_us));
            if let Some(fired) = &mut summary.fired {
                summary.next_deadline = shard.flush_alarms(&state, &mut builder);
                shard.flush_floors(&state, fired.done, &mut builder);
                (fired.rung, watermark) = (shard.alarms.rung, watermark.min(fired.certain));
            }
            shard.flush(&state, watermark, &mut builder);
            summary.segment = builder.finish();
        }
        summary.loaded = shard.loaded.len() as u64;
        if !is_serial {
            summary.hot_keys = shard.hot.finish();
        }
        summary
    }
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
