//! One batch in one bucket. Nothing mutable outlives it, so a retried task gives the same again.

use super::marks::Marks;
use super::plan::Plan;
use super::record;
use super::route::{CLOCK, COPIED, Entry, HOME, REPEATS, UNDATED};
use super::segment::{Bytes, Segment};
use super::shard::{FIRST_NEW, Shard};
use crate::index::bytes::{Read, Reader};
use crate::join::publish::{Outcome, Reason, Refusal, Wanted, hear_all};
use crate::join::saved::decode_witnesses;
use crate::join::state::Arrived;
use crate::join::{Settings, State};
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// A chunk ends after this many documents.
const CHUNK_DOCUMENTS: usize = 16_384;
const NOTIFICATION_BYTES: usize = 128;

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
    /// The ids of the documents, by their numbers in the outcomes.
    pub ids: Vec<Arc<str>>,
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

/// A bucket at work: call [`Bucket::next_chunk`] until it gives `None`, then [`Bucket::finish`].
pub struct Bucket {
    plan: Arc<Plan>,
    state: State,
    parcels: Bytes,
    /// Timestamps and offsets of the entries to join.
    pending: std::vec::IntoIter<(i64, usize)>,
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
        let Batch { number, buckets, arrival, output_bytes, clock, segments, refuses_undated } = batch;
        let (mut state, is_table) = (State::new(settings), segments.is_none());
        state.shard = Some(Box::new(Shard::new(plan.clone(), number, buckets, segments.unwrap_or_default())));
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
        Ok(Bucket {
            plan,
            state,
            parcels,
            pending,
            is_serial,
            is_table,
            refuses_undated,
            last,
            arrival,
            wanted,
            summary,
        })
    }

    /// Joins the next documents, until their notifications have about `most_bytes`.
    ///
    /// # Errors
    /// If the parcels are of another population.
    pub fn next_chunk(&mut self, most_bytes: usize) -> Read<Option<Chunk>> {
        let (mut chunk, mut bytes, parcels) = (Chunk::default(), 0, self.parcels.clone());
        self.shard().origins.prune();
        while chunk.ids.len() < CHUNK_DOCUMENTS && bytes < most_bytes {
            let Some((time, offset)) = self.pending.next() else { break };
            if self.is_table && chunk.ids.len() % 256 == 0 {
                self.state.advance(time.min(self.arrival - 1));
            }
            let entry = Entry::read(&mut Reader::new(&(*parcels).as_ref()[offset..]))?;
            let mut outcome = self.join(&entry, &mut chunk)?;
            let results = outcome.notifications.iter().filter_map(|(_, one)| one.result.as_deref());
            bytes += results.map(str::len).sum::<usize>();
            bytes += NOTIFICATION_BYTES * (outcome.notifications.len() + outcome.failures.len());
            let late = outcome.refused.extract_if(.., |(_, refusal)| matches!(refusal, Refusal::Late { .. }));
            chunk.unique.outcome.refused.extend(late);
            if entry.flags & COPIED != 0 {
                let undecided = outcome.failures.extract_if(.., |failure| matches!(failure.error, Reason::Excess(_)));
                chunk.repeated.outcome.failures.extend(undecided);
                chunk.repeated.outcome.refused.append(&mut outcome.refused);
            }
            let may_repeat = entry.flags & REPEATS != 0 && !self.is_serial;
            let traced = if may_repeat { &mut chunk.repeated } else { &mut chunk.unique };
            let readers = self.is_serial.then(|| self.plan.population());
            let origins = &mut self.state.shard.as_mut().expect("the state of a bucket has a shard").origins;
            traced.marks.extend(outcome.notifications.iter().map(|(_, one)| origins.trace(one, readers)));
            traced.outcome.add(outcome);
        }
        self.shard().cached_keys.clear();
        Ok((!chunk.ids.is_empty()).then_some(chunk))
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
        chunk.ids.push(id.clone());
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
        let Some(shard) = state.shard.take() else { return summary };
        if let Some(clock) = summary.clock.filter(|_| !is_table) {
            summary.segment = shard.flush(&state, clock.saturating_sub(state.settings().lateness_us));
        }
        summary.loaded = shard.loaded.len() as u64;
        if !is_serial {
            summary.hot_keys = shard.hot.finish();
        }
        summary
    }
}
