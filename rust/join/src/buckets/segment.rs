//! Segments: immutable files with the records (`record.rs`) that batches add to a bucket's state.
//!
//! A record is listed under one or more 64-bit *index keys*. The key space is divided into equal ranges, the *slots*.
//! Each slot has a Bloom filter of one word, so most misses read only that word. The layout is:
//!
//! 1. The magic string.
//! 2. The records, each after its length, with padding to a whole word at the end.
//! 3. The sorted *pairs* of index key and record offset, of 16 bytes each.
//! 4. The position of each slot's first pair, and then the number of pairs.
//! 5. The filter word of each slot.
//! 6. The footer.

use super::alarms::read_alarm;
use super::record::{self, NoteKind, word};
use super::{Map, Set};
use crate::plan::streams::stream_sets::StreamSetId;
use sardonyx_index::bytes::{Malformed, Read, Writer};
use smallvec::SmallVec;
use std::ops::Range;
use std::sync::{Arc, OnceLock};
use xxhash_rust::xxh3::xxh3_128;

pub(crate) const MAGIC: &[u8; 8] = b"SDXSEGM2";
/// Four words: the numbers of pairs and of tuples, the latest expiry, and the timestamp of the latest seen document.
const FOOTER_BYTES: usize = 32;
const KEYS_PER_SLOT: usize = 4;
const SAMPLE_SIZE: usize = 64;

/// Shared bytes, typically of a memory-mapped file.
pub type SharedBytes = Arc<dyn AsRef<[u8]> + Send + Sync>;

fn slot_of(key: u64, slots: usize) -> usize {
    ((u128::from(key) * slots as u128) >> 64) as usize
}

/// Chooses five bits of a filter word, from five 6-bit fields of the key.
fn filter_bits(key: u64) -> u64 {
    (0..5).fold(0, |bits, field| bits | 1 << (key >> (6 * field) & 63))
}

/// A read-only view of one segment, which is cheap to clone. The `_at` fields are byte offsets of its sections.
#[derive(Clone)]
pub struct Segment {
    bytes: SharedBytes,
    slots: usize,
    pairs_at: usize,
    starts_at: usize,
    filter_at: usize,
    /// The number of tuples.
    pub tuples: u64,
    /// The last watermark at which any record is needed.
    pub until: i64,
    pub(super) latest_seen: i64,
    /// Read when first needed, and shared by all copies.
    alarm_times: Arc<OnceLock<AlarmTimes>>,
}

/// The sorted times of the alarms, by the stream set that they name.
type AlarmTimes = Map<Option<StreamSetId>, Vec<i64>>;

impl std::fmt::Debug for Segment {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "Segment({} tuples)", self.tuples)
    }
}

impl Segment {
    /// Reads only the footer, after checking that the bytes begin with `magic`.
    pub(crate) fn new(bytes: SharedBytes, magic: &[u8; 8]) -> Read<Segment> {
        const FOREIGN: Malformed = Malformed("a segment of join state is damaged, or from a newer release of Sardonyx");
        let all = (*bytes).as_ref();
        let end = all.len().checked_sub(FOOTER_BYTES).filter(|_| all.starts_with(magic)).ok_or(FOREIGN)?;
        let [pairs, tuples, until, latest_seen] = [0, 1, 2, 3].map(|index| word(&all[end..], index));
        let pairs = usize::try_from(pairs).ok().filter(|pairs| (1..end).contains(pairs)).ok_or(FOREIGN)?;
        let slots = pairs.div_ceil(KEYS_PER_SLOT);
        let pairs_at = end.checked_sub(16 * (pairs + slots) + 8).ok_or(FOREIGN)?;
        let (starts_at, filter_at) = (pairs_at + 16 * pairs, end - 8 * slots);
        let (until, latest_seen) = (until.cast_signed(), latest_seen.cast_signed());
        Ok(Segment {
            bytes,
            slots,
            pairs_at,
            starts_at,
            filter_at,
            tuples,
            until,
            latest_seen,
            alarm_times: Arc::default(),
        })
    }

    pub fn checksum(&self) -> u128 {
        xxh3_128(self.bytes())
    }

    fn bytes(&self) -> &[u8] {
        (*self.bytes).as_ref()
    }

    fn pairs(&self) -> &[[u8; 16]] {
        self.bytes()[self.pairs_at..self.starts_at].as_chunks().0
    }

    /// The offsets of the records with a key.
    pub(super) fn find(&self, key: u64) -> impl Iterator<Item = usize> {
        let (bytes, slot, bits) = (self.bytes(), slot_of(key, self.slots), filter_bits(key));
        let mut pairs: &[[u8; 16]] = &[];
        if word(&bytes[self.filter_at..], slot) & bits == bits {
            let [from, to] = [slot, slot + 1].map(|slot| word(&bytes[self.starts_at..], slot) as usize);
            pairs = &self.pairs()[from..to];
            pairs = &pairs[pairs.partition_point(|pair| word(pair, 0) < key)..];
        }
        pairs.iter().take_while(move |pair| word(*pair, 0) == key).map(|pair| word(pair, 1) as usize)
    }

    /// Returns the alarms within `times`, by a range scan. Their index keys are ordered by time, to about a
    /// millisecond.
    pub(super) fn alarms(&self, times: Range<i64>) -> impl Iterator<Item = &[u8]> {
        let (pairs, last) = (self.pairs(), record::alarm_key(times.end));
        let pairs = &pairs[pairs.partition_point(|pair| word(pair, 0) < record::alarm_key(times.start))..];
        let records =
            pairs.iter().take_while(move |pair| word(*pair, 0) <= last).map(|pair| self.record(word(pair, 1) as usize));
        records.filter(move |record| {
            record::kind(record) == Some(NoteKind::Alarm) && times.contains(&record::expiry(record))
        })
    }

    /// Returns the time of the earliest alarm from `from` on. The second scan orders the alarms within one index key.
    pub(super) fn first_alarm(&self, from: i64) -> Option<i64> {
        let some = record::expiry(self.alarms(from..i64::MAX).next()?);
        self.alarms(from..some).map(record::expiry).chain([some]).min()
    }

    /// Like [`Self::first_alarm`], among the alarms that name exactly `set`.
    pub(super) fn first_alarm_of(&self, set: Option<StreamSetId>, from: i64) -> Option<i64> {
        let by_set = self.alarm_times.get_or_init(|| {
            let mut by_set = AlarmTimes::default();
            for alarm in self.alarms(i64::MIN..i64::MAX) {
                by_set.entry(read_alarm(alarm).1).or_default().push(record::expiry(alarm));
            }
            by_set.values_mut().for_each(|times| times.sort_unstable());
            by_set
        });
        let times = by_set.get(&set)?;
        times.get(times.partition_point(|time| *time < from)).copied()
    }

    /// The offset of each record, once for each of its keys.
    pub(super) fn offsets(&self) -> impl Iterator<Item = usize> {
        self.pairs().iter().map(|pair| word(pair, 1) as usize)
    }

    pub(super) fn record(&self, offset: usize) -> &[u8] {
        let (length, rest) = self.bytes()[offset..].split_at(8);
        &rest[..word(length, 0) as usize]
    }

    /// Whether any record is listed under one of these marks or other index keys.
    pub fn has_any(&self, marks: &[u64]) -> bool {
        marks.iter().any(|mark| self.find(*mark).next().is_some())
    }

    /// Returns each record with its index keys, except the records that are listed under a `void` mark (`marks.rs`).
    pub(super) fn records(&self, void: &[u64]) -> impl Iterator<Item = (&[u8], SmallVec<u64, 4>)> {
        let dropped: Set<usize> = void.iter().flat_map(|mark| self.find(*mark)).collect();
        let pairs = self.pairs().iter().map(|pair| (word(pair, 1) as usize, word(pair, 0)));
        let mut pairs: Vec<(usize, u64)> = pairs.filter(|(offset, _)| !dropped.contains(offset)).collect();
        pairs.sort_unstable();
        let mut pairs = pairs.into_iter().peekable();
        std::iter::from_fn(move || {
            let offset = pairs.peek()?.0;
            let record_pairs = std::iter::from_fn(|| pairs.next_if(|pair| pair.0 == offset));
            Some((self.record(offset), record_pairs.map(|(_, key)| key).collect()))
        })
    }

    pub(super) fn sample(&self) -> impl Iterator<Item = &[u8]> {
        let pairs = self.pairs();
        pairs.iter().step_by(pairs.len().div_ceil(SAMPLE_SIZE)).map(|pair| self.record(word(pair, 1) as usize))
    }
}

pub(super) struct SegmentWriter {
    writer: Writer,
    pairs: Vec<(u64, usize)>,
    tuples: u64,
    until: i64,
    latest_seen: i64,
    /// The sets that have been added (`sets.rs`).
    pub(super) set_digests: Set<[u64; 2]>,
}

impl Default for SegmentWriter {
    fn default() -> SegmentWriter {
        let writer = Writer { bytes: MAGIC.to_vec() };
        SegmentWriter {
            writer,
            pairs: Vec::new(),
            tuples: 0,
            until: i64::MIN,
            latest_seen: i64::MIN,
            set_digests: Set::default(),
        }
    }
}

impl SegmentWriter {
    pub(super) fn add(&mut self, keys: impl IntoIterator<Item = u64>, record: &[u8]) {
        self.pairs.extend(keys.into_iter().map(|key| (key, self.writer.bytes.len())));
        self.writer.block(record);
        self.until = self.until.max(record::expiry(record));
        match record::kind(record) {
            None => self.tuples += 1,
            Some(NoteKind::Seen) => self.latest_seen = self.latest_seen.max(record::expiry(record)),
            Some(_) => {}
        }
    }

    /// Appends the index, and returns the bytes of the segment, or `None` if it has no records.
    pub(super) fn finish(self) -> Option<Vec<u8>> {
        let SegmentWriter { mut writer, mut pairs, tuples, until, latest_seen, .. } = self;
        if pairs.is_empty() {
            return None;
        }
        pairs.sort_unstable();
        pairs.dedup();
        let slots = pairs.len().div_ceil(KEYS_PER_SLOT);
        let (mut counts, mut filter) = (vec![0; slots + 1], vec![0; slots]);
        writer.bytes.resize(writer.bytes.len().next_multiple_of(8), 0);
        for (key, offset) in &pairs {
            writer.write_u64(*key);
            writer.length(*offset);
            counts[slot_of(*key, slots)] += 1;
            filter[slot_of(*key, slots)] |= filter_bits(*key);
        }
        let mut start = 0;
        for count in counts {
            writer.length(start);
            start += count;
        }
        let footer = [pairs.len() as u64, tuples, until.cast_unsigned(), latest_seen.cast_unsigned()];
        filter.into_iter().chain(footer).for_each(|word| writer.write_u64(word));
        Some(writer.bytes)
    }
}
