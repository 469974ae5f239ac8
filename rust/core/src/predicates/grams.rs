//! Finds string constants in a text by their first bytes, their *gram*.
//!
//! A bit set of the grams' hashes rules out most positions of a text without a step that depends on the position before.
//! At the other positions, the constants of the gram's bucket are searched in their sorted order.

use super::Strings;

/// No entry.
const NONE: u32 = u32::MAX;
/// A table has at least this many buckets, so that a few constants let few positions pass.
const MIN_BUCKETS: usize = 8;
/// Bytes of a constant that its entry holds.
const HEAD: usize = 8;

#[derive(Clone, Copy, Debug)]
struct Entry {
    /// The first bytes, see [`head`].
    head: u64,
    length: u32,
    constant: u32,
    /// The entry of the longest constant that this constant starts with, or [`NONE`].
    shorter: u32,
}

/// The first bytes of a text, filled up with zeros, as a number that sorts as the text does.
#[inline]
fn head(text: &[u8]) -> u64 {
    match text.first_chunk::<HEAD>() {
        Some(bytes) => u64::from_be_bytes(*bytes),
        None => text.iter().enumerate().fold(0, |head, (at, byte)| head | u64::from(*byte) << (56 - 8 * at)),
    }
}

/// Constants of at least `WIDTH` bytes, by their first `WIDTH` bytes; `WIDTH` is at most 8.
#[derive(Debug, Default)]
pub(super) struct Grams<const WIDTH: usize> {
    /// For each bucket, 64 bits that tell its grams from most others.
    filter: Box<[u64]>,
    /// Where the entries of each bucket start, one more at the end.
    starts: Box<[u32]>,
    entries: Box<[Entry]>,
}

impl<const WIDTH: usize> Grams<WIDTH> {
    /// A table of distinct constants.
    pub(super) fn new(constants: impl Iterator<Item = u32>, strings: Strings<'_>) -> Self {
        let constants: Vec<u32> = constants.collect();
        if constants.is_empty() {
            return Grams::default();
        }
        let buckets = constants.len().next_power_of_two().max(MIN_BUCKETS);
        let (mut filter, mut starts) = (vec![0; buckets], vec![0; buckets + 1]);
        let mut sorted = Vec::with_capacity(constants.len());
        for constant in constants {
            let text = strings.bytes_of(constant);
            let (bucket, bit) = Self::place(text, buckets);
            filter[bucket] |= 1 << bit;
            starts[bucket + 1] += 1;
            sorted.push((bucket, head(text), text, constant));
        }
        sorted.sort_unstable();
        for bucket in 0..buckets {
            starts[bucket + 1] += starts[bucket];
        }
        let mut entries: Vec<Entry> = Vec::with_capacity(sorted.len());
        for (_, head, text, constant) in &sorted {
            // What a constant starts with is the constant before it, or something that this one starts with.
            let mut shorter = (entries.len() as u32).wrapping_sub(1);
            while shorter != NONE && !text.starts_with(sorted[shorter as usize].2) {
                shorter = entries[shorter as usize].shorter;
            }
            entries.push(Entry { head: *head, length: text.len() as u32, constant: *constant, shorter });
        }
        Grams { filter: filter.into(), starts: starts.into(), entries: entries.into() }
    }

    /// The bucket and the bit of the gram that a text starts with.
    #[inline(always)]
    fn place(text: &[u8], buckets: usize) -> (usize, u32) {
        let mut gram = [0; 8];
        gram[..WIDTH].copy_from_slice(&text[..WIDTH]);
        let hash = u64::from_le_bytes(gram).wrapping_mul(0x9E37_79B9_7F4A_7C15);
        ((hash >> 32) as usize & (buckets - 1), (hash >> 58) as u32)
    }

    /// Bytes in use.
    pub(super) fn memory_bytes(&self) -> usize {
        size_of_val(&*self.filter) + size_of_val(&*self.starts) + size_of_val(&*self.entries)
    }

    /// Calls `found` for each constant that a text starts with.
    #[inline]
    pub(super) fn prefixes(&self, text: &[u8], strings: Strings<'_>, found: &mut impl FnMut(u32)) {
        if !self.filter.is_empty() && text.len() >= WIDTH {
            let (bucket, bit) = Self::place(text, self.filter.len());
            if self.filter[bucket] >> bit & 1 != 0 {
                self.confirm(bucket, text, strings, found);
            }
        }
    }

    /// Calls `found(constant, at_start)` for each occurrence of a constant, from left to right. Gives up, and returns
    /// false, when that has taken more than `steps` comparisons.
    #[inline]
    pub(super) fn occurrences(
        &self,
        text: &[u8],
        strings: Strings<'_>,
        mut steps: usize,
        found: &mut impl FnMut(u32, bool),
    ) -> bool {
        let filter = &*self.filter;
        if filter.is_empty() {
            return true;
        }
        for (at, gram) in text.windows(WIDTH).enumerate() {
            let (bucket, bit) = Self::place(gram, filter.len());
            if filter[bucket] >> bit & 1 != 0 {
                let taken = self.confirm(bucket, &text[at..], strings, &mut |constant| found(constant, at == 0));
                let Some(left) = steps.checked_sub(taken) else { return false };
                steps = left;
            }
        }
        true
    }

    /// Calls `found` for each constant of a bucket that a text starts with; returns the steps that this took.
    #[inline(never)]
    fn confirm(&self, bucket: usize, text: &[u8], strings: Strings<'_>, found: &mut impl FnMut(u32)) -> usize {
        let (start, end) = (self.starts[bucket] as usize, self.starts[bucket + 1] as usize);
        let own = head(text);
        let mut steps = 0;
        let mut bytes = |entry: &Entry| {
            steps += 1 + entry.length as usize / 32;
            strings.bytes_of(entry.constant)
        };
        let is_whole = |entry: &Entry| entry.length as usize <= HEAD.min(text.len());
        let before = self.entries[start..end].partition_point(|entry| {
            entry.head < own || entry.head == own && (is_whole(entry) || bytes(entry) <= text)
        });
        // The last constant that sorts before the text starts with all constants that the text starts with.
        let mut next = if before == 0 { NONE } else { (start + before - 1) as u32 };
        let mut visited = 1;
        while let Some(entry) = self.entries.get(next as usize) {
            let beyond = 8 * HEAD.saturating_sub(entry.length as usize);
            if (entry.head ^ own) >> beyond == 0 && (is_whole(entry) || text.starts_with(bytes(entry))) {
                found(entry.constant);
            }
            next = entry.shorter;
            visited += 1;
        }
        steps + visited
    }
}
