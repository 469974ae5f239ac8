//! Immutable sets of integers, and a pool that stores equal sets once.
//!
//! Searches of k-d trees ask whether a set has all numbers of a range or none, so each representation answers that
//! without visiting the members.
//!
//! Conditions on numbers, such as `total > 500 or weight > 20`, give nearly every node a set of its own. But nodes with
//! similar values have similar sets, so the pool stores a large bitmap as its differences from an earlier bitmap.

use foldhash::fast::FixedState;
use hashbrown::HashMap;
use sardonyx_index::bytes::{Malformed, Read, Reader, Writer};
use std::cmp::Ordering;
use std::collections::VecDeque;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use xxhash_rust::xxh3::xxh3_128;

pub(crate) const WORD_BITS: usize = u64::BITS as usize;
/// A number that [`NumberSet::decide`] finds in every set. It may be mixed only with numbers that are not negative.
pub(crate) const WILDCARD: i64 = i64::MIN;

/// Bitmaps are compared by a *sample* of this many evenly spaced words.
const SAMPLE_WORDS: usize = 8;
/// A shorter bitmap takes less memory than its tuple, and the positions in a longer bitmap exceed 16 bits.
const PATCHED_WORDS: std::ops::RangeInclusive<usize> = 32..=1024;
/// A new bitmap is compared with this many of the latest whole bitmaps.
const MAX_BASES: usize = 512;

/// A hash of the encoding of a set. Saved states refer to sets by their digests.
pub(crate) type SetDigest = [u8; 16];

#[inline]
pub(crate) fn flip(words: &mut [u64], position: usize) {
    words[position / WORD_BITS] ^= 1 << (position % WORD_BITS);
}

#[inline]
pub(crate) fn is_set(words: &[u64], position: usize) -> bool {
    words.get(position / WORD_BITS).is_some_and(|word| word >> (position % WORD_BITS) & 1 == 1)
}

pub(crate) fn count_bits(words: &[u64]) -> usize {
    words.iter().map(|word| word.count_ones() as usize).sum()
}

/// Returns the positions of the set bits in ascending order.
pub(crate) fn set_bits(words: impl IntoIterator<Item = u64>) -> impl Iterator<Item = usize> {
    words.into_iter().enumerate().filter(|(_, word)| *word != 0).flat_map(|(number, word)| {
        let rests = std::iter::successors(Some(word), |rest| Some(rest & (rest - 1)).filter(|rest| *rest != 0));
        rests.map(move |rest| number * WORD_BITS + rest.trailing_zeros() as usize)
    })
}

/// The members between the first and the last number of a set.
#[derive(Clone, Debug)]
enum Members {
    /// One bit for each number, beginning with the word of the first member.
    Bits(Box<[u64]>),
    /// The distances from the first member to all members or, if `are_missing`, to the numbers that the set lacks.
    Listed { distances: Box<[u16]>, are_missing: bool },
    /// The start of each run of members, followed by its exclusive end.
    Runs(Box<[i64]>),
    /// The bitmap of `base` with these bits flipped. Only a pool makes such a set, and it is encoded as a bitmap.
    Patched { base: Arc<SetData>, flipped: Box<[u16]> },
}

#[derive(Debug)]
struct SetData {
    first: i64,
    last: i64,
    members: Members,
    digest: SetDigest,
    /// The size of the pool that counts this set.
    pool_bytes: Option<Arc<AtomicUsize>>,
}

impl SetData {
    /// Returns `None` unless the set is a whole bitmap.
    fn words(&self) -> Option<&[u64]> {
        if let Members::Bits(words) = &self.members { Some(words) } else { None }
    }

    /// The words of a whole or patched bitmap.
    fn bitmap(&self) -> Vec<u64> {
        let Members::Patched { base, flipped } = &self.members else {
            return self.words().unwrap_or_default().to_vec();
        };
        let mut words = base.bitmap();
        words.resize(self.last as usize / WORD_BITS - self.first as usize / WORD_BITS + 1, 0);
        flipped.iter().for_each(|position| flip(&mut words, usize::from(*position)));
        words
    }

    /// Includes 48 bytes for the counters of the `Arc` and the entry in a pool.
    fn memory_bytes(&self) -> usize {
        let members = match &self.members {
            Members::Bits(words) => size_of_val(&words[..]),
            Members::Listed { distances, .. } => size_of_val(&distances[..]),
            Members::Runs(ends) => size_of_val(&ends[..]),
            Members::Patched { flipped, .. } => size_of_val(&flipped[..]),
        };
        size_of::<SetData>() + 48 + members
    }

    fn write(&self, writer: &mut Writer) {
        writer.write_i64(self.first);
        writer.write_i64(self.last);
        let (kind, bytes): (u8, Vec<u8>) = match &self.members {
            Members::Listed { distances, are_missing } => {
                (u8::from(*are_missing), distances.iter().flat_map(|distance| distance.to_le_bytes()).collect())
            }
            Members::Bits(_) | Members::Patched { .. } => {
                (2, self.bitmap().iter().map(|word| word.to_le_bytes()).collect::<Vec<_>>().into_flattened())
            }
            Members::Runs(ends) => (3, ends.iter().flat_map(|end| end.to_le_bytes()).collect()),
        };
        writer.bytes.push(kind);
        writer.block(&bytes);
    }
}

impl Drop for SetData {
    fn drop(&mut self) {
        if let Some(bytes) = &self.pool_bytes {
            bytes.fetch_sub(self.memory_bytes(), Relaxed);
        }
    }
}

/// A set that is never empty. Clones share their memory, and sets are compared by their digests.
#[derive(Clone, Debug)]
pub struct NumberSet(Arc<SetData>);

impl NumberSet {
    fn new(first: i64, last: i64, members: Members) -> NumberSet {
        let mut data = SetData { first, last, members, digest: SetDigest::default(), pool_bytes: None };
        let mut writer = Writer::default();
        data.write(&mut writer);
        data.digest = xxh3_128(&writer.bytes).to_le_bytes();
        NumberSet(Arc::new(data))
    }

    /// Returns the positions of the set bits in a compact representation, or `None` if no bit is set.
    pub(crate) fn from_words(words: &[u64]) -> Option<NumberSet> {
        let (low, high) = (words.iter().position(|word| *word != 0)?, words.iter().rposition(|word| *word != 0)?);
        let first = low * WORD_BITS + words[low].trailing_zeros() as usize;
        let last = high * WORD_BITS + words[high].ilog2() as usize;
        let (words, span) = (&words[low..=high], last - first + 1);
        let count = count_bits(words);
        let (are_missing, listed_count) = (span - count < count, count.min(span - count));
        let listed = set_bits(words.iter().map(|word| if are_missing { !word } else { *word }));
        let listed = listed.map(|bit| low * WORD_BITS + bit).filter(|number| (first..=last).contains(number));
        let members = if span <= 1 << u16::BITS && listed_count < 2 * words.len() {
            Members::Listed { distances: listed.map(|number| (number - first) as u16).collect(), are_missing }
        } else if 2 * listed_count < words.len() {
            let [start, end] = [first, last + 1].map(|end| are_missing.then_some(end));
            let ends = start.into_iter().chain(listed.flat_map(|number| [number, number + 1])).chain(end);
            Members::Runs(ends.map(|end| end as i64).collect())
        } else {
            Members::Bits(words.into())
        };
        Some(NumberSet::new(first as i64, last as i64, members))
    }

    /// Reads a bitmap whose lowest bit stands for `first`, a multiple of 64.
    pub(crate) fn from_bitmap(first: u16, bits: &[u8]) -> Option<NumberSet> {
        let mut words = vec![0; usize::from(first) / WORD_BITS];
        words.extend(bits.as_chunks().0.iter().copied().map(u64::from_le_bytes));
        NumberSet::from_words(&words)
    }

    /// `ends` has the start and the exclusive end of each run, in ascending order.
    pub(crate) fn from_runs(ends: Vec<i64>) -> Option<NumberSet> {
        Some(NumberSet::new(*ends.first()?, ends.last()? - 1, Members::Runs(ends.into())))
    }

    pub(crate) fn first(&self) -> i64 {
        self.0.first
    }

    pub(crate) fn last(&self) -> i64 {
        self.0.last
    }

    pub(crate) fn digest(&self) -> &SetDigest {
        &self.0.digest
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.0.memory_bytes()
    }

    /// Returns whether the set has all numbers from `low` to `high` or none, or `None` if that is undecided.
    #[inline]
    pub(crate) fn decide(&self, low: i64, high: i64) -> Option<bool> {
        if low == WILDCARD {
            return (high == WILDCARD || (high >= 0 && self.decide_members(0, high) == Some(true))).then_some(true);
        }
        self.decide_members(low, high)
    }

    #[inline]
    fn decide_members(&self, low: i64, high: i64) -> Option<bool> {
        let SetData { first, last, members, .. } = &*self.0;
        if high < *first || *last < low {
            return Some(false);
        }
        if low < *first || *last < high {
            return None;
        }
        let position = |number: i64| (number - (first & !(WORD_BITS as i64 - 1))) as usize;
        match members {
            Members::Bits(words) => common_bit(words, position(low), position(high)),
            Members::Patched { base, flipped } => {
                let (low, high) = (position(low), position(high));
                let in_base = common_bit(base.words()?, low, high)?;
                let next = flipped.get(flipped.partition_point(|bit| usize::from(*bit) < low));
                if next.is_none_or(|bit| usize::from(*bit) > high) {
                    Some(in_base)
                } else {
                    (low == high).then_some(!in_base)
                }
            }
            Members::Listed { distances, are_missing } => {
                let (low, high) = ((low - first) as u16, (high - first) as u16);
                let rest = &distances[distances.partition_point(|distance| *distance < low)..];
                if rest.first().is_none_or(|next| *next > high) {
                    return Some(*are_missing);
                }
                (rest.get(usize::from(high - low)) == Some(&high)).then_some(!are_missing)
            }
            Members::Runs(ends) => {
                let next = ends.partition_point(|end| *end <= low);
                (high < ends[next]).then_some(next % 2 == 1)
            }
        }
    }

    /// Sets the bits of the members. `words` must have a bit for each member.
    pub(crate) fn add_to(&self, words: &mut [u64]) {
        let (first, last) = (self.0.first as usize, self.0.last as usize);
        match &self.0.members {
            Members::Bits(_) | Members::Patched { .. } => {
                words[first / WORD_BITS..].iter_mut().zip(self.0.bitmap()).for_each(|(word, bits)| *word |= bits);
            }
            Members::Listed { distances, are_missing } => {
                let mut start = first;
                for number in distances.iter().map(|distance| first + usize::from(*distance)) {
                    fill(words, if *are_missing { start..number } else { number..number + 1 });
                    start = number + 1;
                }
                fill(words, start..last + 1);
            }
            Members::Runs(ends) => ends.chunks(2).for_each(|run| fill(words, run[0] as usize..run[1] as usize)),
        }
    }

    /// Whether few of the numbers between the first and the last member are in the set.
    pub(crate) fn is_sparse(&self) -> bool {
        matches!(self.0.members, Members::Listed { are_missing: false, .. }) || self.0.last < self.0.first + 64
    }

    pub(crate) fn write(&self, writer: &mut Writer) {
        self.0.write(writer);
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Read<NumberSet> {
        let (first, last, kind, bytes) = (reader.read_i64()?, reader.read_i64()?, reader.take(1)?[0], reader.block()?);
        let words = bytes.as_chunks().0.iter().copied();
        let members = match kind {
            0 | 1 if first >= 0 => {
                let distances = bytes.as_chunks().0.iter().copied().map(u16::from_le_bytes).collect();
                Members::Listed { distances, are_missing: kind == 1 }
            }
            2 if first >= 0 && (last >> 6) - (first >> 6) + 1 == words.len() as i64 => {
                Members::Bits(words.map(u64::from_le_bytes).collect())
            }
            3 if words.clone().next_back().map(i64::from_le_bytes) > Some(last) => {
                Members::Runs(words.map(i64::from_le_bytes).collect())
            }
            _ => return Err(Malformed("a set of numbers is inconsistent")),
        };
        Ok(NumberSet::new(first, last, members))
    }
}

impl Ord for NumberSet {
    fn cmp(&self, other: &NumberSet) -> Ordering {
        self.digest().cmp(other.digest())
    }
}

impl PartialOrd for NumberSet {
    fn partial_cmp(&self, other: &NumberSet) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for NumberSet {
    fn eq(&self, other: &NumberSet) -> bool {
        self.digest() == other.digest()
    }
}

impl Eq for NumberSet {}

/// The bits of the word with this number that lie in `low..=high`.
#[inline]
fn mask(word: usize, low: usize, high: usize) -> u64 {
    let start = word * WORD_BITS;
    (u64::MAX << low.saturating_sub(start)) & (u64::MAX >> (start + WORD_BITS - 1).saturating_sub(high))
}

pub(crate) fn fill(words: &mut [u64], bits: std::ops::Range<usize>) {
    for (number, word) in words[..bits.end.div_ceil(WORD_BITS)].iter_mut().enumerate().skip(bits.start / WORD_BITS) {
        *word |= mask(number, bits.start, bits.end - 1);
    }
}

/// Returns the value of the bits `low..=high`, if they are all equal.
#[inline]
fn common_bit(words: &[u64], low: usize, high: usize) -> Option<bool> {
    let expected = if is_set(words, low) { u64::MAX } else { 0 };
    let agrees = |word: usize| (words.get(word).unwrap_or(&0) ^ expected) & mask(word, low, high) == 0;
    (low == high || (low / WORD_BITS..high / WORD_BITS + 1).all(agrees)).then_some(expected != 0)
}

/// The sets of one join state. A set leaves the pool, and its count of bytes, when its last clone is dropped.
#[derive(Debug, Default)]
pub(crate) struct SetPool {
    sets: HashMap<SetDigest, Weak<SetData>, FixedState>,
    bytes: Arc<AtomicUsize>,
    /// The entries of dropped sets are removed when the table has this length.
    sweep_at: usize,
    /// The latest whole bitmaps, each with its sample.
    bases: VecDeque<(Sample, Weak<SetData>)>,
}

type Sample = [u64; SAMPLE_WORDS];

/// Returns `None` for a set that is not worth patching.
fn sample_of(set: &SetData) -> Option<Sample> {
    let words = set.words().filter(|words| PATCHED_WORDS.contains(&words.len()))?;
    Some(std::array::from_fn(|at| words[at * (words.len() / SAMPLE_WORDS)]))
}

impl SetPool {
    /// Describes a bitmap by its differences from the most similar base, if that saves at least half of its memory.
    fn patch(&self, set: &SetData) -> Option<Members> {
        let (sample, words) = (sample_of(set)?, set.words()?);
        let distance = |other: &Sample| sample.iter().zip(other).map(|(a, b)| (a ^ b).count_ones()).sum::<u32>();
        let live = self.bases.iter().filter(|(_, base)| base.strong_count() > 0);
        let base = live.min_by_key(|(other, _)| distance(other))?.1.upgrade()?;
        let padded = base.words()?.iter().chain(std::iter::repeat(&0));
        let differences: Vec<u64> = words.iter().zip(padded).map(|(a, b)| a ^ b).collect();
        let is_aligned = base.first as usize / WORD_BITS == set.first as usize / WORD_BITS;
        (is_aligned && count_bits(&differences) * size_of::<u16>() <= size_of_val(words) / 2)
            .then(|| Members::Patched { base, flipped: set_bits(differences).map(|bit| bit as u16).collect() })
    }

    pub(crate) fn intern(&mut self, set: &NumberSet) -> NumberSet {
        if let Some(known) = self.get(set.digest()) {
            return known;
        }
        if self.sets.len() >= self.sweep_at {
            self.sets.retain(|_, set| set.strong_count() > 0);
            self.sweep_at = 2 * self.sets.len() + 64;
        }
        let members = self.patch(&set.0).unwrap_or_else(|| set.0.members.clone());
        let copy = Arc::new(SetData { members, pool_bytes: Some(self.bytes.clone()), ..*set.0 });
        if let Some(sample) = sample_of(&copy) {
            self.bases.truncate(MAX_BASES - 1);
            self.bases.push_front((sample, Arc::downgrade(&copy)));
        }
        self.bytes.fetch_add(copy.memory_bytes(), Relaxed);
        self.sets.insert(copy.digest, Arc::downgrade(&copy));
        NumberSet(copy)
    }

    pub(crate) fn get(&self, digest: &[u8]) -> Option<NumberSet> {
        self.sets.get(digest.first_chunk::<16>()?)?.upgrade().map(NumberSet)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = NumberSet> {
        self.sets.values().filter_map(Weak::upgrade).map(NumberSet)
    }

    #[inline]
    pub(crate) fn memory_bytes(&self) -> usize {
        self.bytes.load(Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_representation_has_the_bits_that_it_was_built_from() {
        let rules: [fn(usize) -> bool; 4] = [|n| n % 997 < 2, |n| n % 997 > 1, |n| n % 7 < 3, |_| true];
        for (end, rule) in [1_000, 5_000, 70_000_usize].into_iter().flat_map(|end| rules.map(|rule| (end, rule))) {
            let (mut words, mut writer) = (vec![0; end.div_ceil(WORD_BITS)], Writer::default());
            (70..end).filter(|number| rule(*number)).for_each(|number| flip(&mut words, number));
            NumberSet::from_words(&words).unwrap().write(&mut writer);
            let (set, mut copy) = (NumberSet::read(&mut Reader::new(&writer.bytes)).unwrap(), vec![0; words.len()]);
            set.add_to(&mut copy);
            assert_eq!(copy, words);
            for (low, length) in (0..2_100).flat_map(|low| [0, 1, 2, 130].map(|length| (low, length))) {
                match set.decide(low as i64, (low + length) as i64) {
                    Some(has_all) => assert!((low..=low + length).all(|number| is_set(&words, number) == has_all)),
                    None => assert!(length > 0),
                }
            }
        }
    }
}
