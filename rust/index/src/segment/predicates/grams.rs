//! Searches a text for many string constants at once, by their first few bytes, the *gram*.
//!
//! A blocked Bloom filter of the grams rules out most positions of the text. Unlike in an automaton, no step depends on
//! the previous position. At each remaining position, a binary search among the sorted constants of the gram's bucket
//! finds the matches. The text is scanned once for each gram width in use.

use super::Strings;
use crate::prefetch::prefetch;

const NO_ENTRY: u32 = u32::MAX;
/// The target load of one word of the Bloom filter. A larger filter costs more in cache misses than it saves.
const CONSTANTS_PER_BUCKET: usize = 3;
const MIN_BUCKETS: usize = 8;
const HASH_MULTIPLIER: u64 = 0x9E37_79B9_7F4A_7C15;
/// With this many constants, most words of a text begin like one of them. An extra pass with grams of 8 bytes then pays
/// off.
const MANY_CONSTANTS: usize = 4096;
/// An entry holds this many bytes of its constant, so most comparisons do not read the string table.
const HEAD_BYTES: usize = 8;
/// The bit set of the gram widths 1 to 3, which most tables do not use.
const NARROW_WIDTHS: u32 = 0b1110;

#[derive(Clone, Copy, Debug)]
struct GramEntry {
    head: u64,
    length: u32,
    constant: u32,
    /// The entry of the longest constant in the same bucket that is a prefix of this one, or [`NO_ENTRY`].
    longest_prefix: u32,
}

/// The first bytes of a text, padded with zeros, as an integer that sorts like the text.
#[inline]
fn head(text: &[u8]) -> u64 {
    if let Some(bytes) = text.first_chunk::<HEAD_BYTES>() {
        return u64::from_be_bytes(*bytes);
    }
    // Overlapping reads avoid a loop, whose length would be unpredictable.
    if let (Some(first), Some(last)) = (text.first_chunk(), text.last_chunk()) {
        let [first, last] = [first, last].map(|bytes| u64::from(u32::from_be_bytes(*bytes)));
        return first << 32 | last << (64 - 8 * text.len());
    }
    let Some(last) = text.len().checked_sub(1) else { return 0 };
    let placed = |at: usize| u64::from(text[at]) << (56 - 8 * at);
    placed(0) | placed(last / 2) | placed(last)
}

/// Distinct words with two bits each. Reading one takes fewer instructions than computing it.
static BIT_PAIRS: [u64; 256] = {
    let (mut pairs, mut at) = ([0; 256], 0);
    while at < pairs.len() {
        pairs[at] = (1u64 | 1 << [1, 5, 13, 29][at / 64]).rotate_left(at as u32);
        at += 1;
    }
    pairs
};

/// The gram width for a constant of `length` bytes: 3, or a power of two up to `widest`.
///
/// Three-letter words get a separate width, because nearly every pair of letters in a text begins one of them.
#[inline]
fn width_of(length: usize, widest: usize) -> usize {
    if length == 3 { length } else { 1 << length.min(widest).ilog2() }
}

/// Hashes a gram to its bucket, and to three bits in that bucket's word of the Bloom filter.
#[inline(always)]
fn bucket_and_bits(gram: &[u8], buckets: usize) -> (usize, u64) {
    let number = match *gram {
        [a, b, c, d, e, f, g, h] => {
            let whole = u64::from_le_bytes([a, b, c, d, e, f, g, h]).wrapping_mul(HASH_MULTIPLIER);
            (whole >> u32::BITS) as u32
        }
        [a, b, c, d] => u32::from_le_bytes([a, b, c, d]),
        [a, b, c] => u32::from(u16::from_le_bytes([a, b])) | u32::from(c) << 16,
        [a, b] => u32::from(u16::from_le_bytes([a, b])),
        _ => u32::from(gram[0]),
    };
    let hash = u64::from(number).wrapping_mul(HASH_MULTIPLIER);
    ((hash >> 24) as usize & (buckets - 1), BIT_PAIRS[(hash >> 56) as usize] | 1 << (hash >> 50 & 63))
}

/// A position in a text whose gram of some width passes the Bloom filter.
#[derive(Clone, Copy, Debug)]
pub(super) struct PassingGram {
    width: usize,
    at: usize,
}

/// An immutable hash table of non-empty constants, keyed by gram. The entries of a bucket are sorted by their text.
#[derive(Debug)]
#[repr(C)]
pub(super) struct GramTable {
    /// The bit set of the gram widths in use.
    widths: u32,
    widest: u32,
    /// The Bloom filter, with one word for each bucket. A gram clears its bits, so that one instruction tests them.
    filter: Box<[u64]>,
    /// Bucket `b` has the entries `starts[b]..starts[b + 1]`.
    starts: Box<[u32]>,
    entries: Box<[GramEntry]>,
}

impl GramTable {
    /// Indexes distinct constants, given by their numbers in `strings`. The empty string is skipped.
    pub(super) fn new(constants: &[u32], strings: Strings<'_>) -> GramTable {
        let buckets = (constants.len() / CONSTANTS_PER_BUCKET).next_power_of_two().max(MIN_BUCKETS);
        let (mut widths, mut filter, mut starts) = (0, vec![u64::MAX; buckets], vec![0; buckets + 1]);
        let widest = if constants.len() < MANY_CONSTANTS { 4 } else { 8 };
        let mut sorted = Vec::with_capacity(constants.len());
        for constant in constants {
            let text = strings.bytes_of(*constant);
            if !text.is_empty() {
                let (bucket, bits) = bucket_and_bits(&text[..width_of(text.len(), widest)], buckets);
                widths |= 1 << width_of(text.len(), widest);
                filter[bucket] &= !bits;
                starts[bucket + 1] += 1;
                sorted.push((bucket, head(text), text, *constant));
            }
        }
        sorted.sort_unstable();
        for bucket in 0..buckets {
            starts[bucket + 1] += starts[bucket];
        }
        let mut entries: Vec<GramEntry> = Vec::with_capacity(sorted.len());
        for (at, (bucket, head, text, constant)) in (0..).zip(&sorted) {
            // In sorted order, a prefix of this constant is either the previous constant or one of that constant's
            // prefixes.
            let mut longest_prefix = if at == starts[*bucket] { NO_ENTRY } else { at - 1 };
            while longest_prefix != NO_ENTRY && !text.starts_with(sorted[longest_prefix as usize].2) {
                longest_prefix = entries[longest_prefix as usize].longest_prefix;
            }
            entries.push(GramEntry { head: *head, length: text.len() as u32, constant: *constant, longest_prefix });
        }
        GramTable {
            widths,
            widest: widest as u32,
            filter: filter.into(),
            starts: starts.into(),
            entries: entries.into(),
        }
    }

    pub(super) fn memory_bytes(&self) -> usize {
        size_of_val(&*self.filter) + size_of_val(&*self.starts) + size_of_val(&*self.entries)
    }

    /// Calls `on_match` for each constant that `text` starts with.
    #[inline(always)]
    pub(super) fn prefixes(&self, text: &[u8], strings: &Strings<'_>, on_match: &mut impl FnMut(u32)) {
        if self.widths & NARROW_WIDTHS != 0 {
            self.prefixes_of::<1>(text, strings, on_match);
            self.prefixes_of::<2>(text, strings, on_match);
            self.prefixes_of::<3>(text, strings, on_match);
        }
        self.prefixes_of::<4>(text, strings, on_match);
        self.prefixes_of::<8>(text, strings, on_match);
    }

    #[inline(always)]
    fn prefixes_of<const WIDTH: usize>(&self, text: &[u8], strings: &Strings<'_>, on_match: &mut impl FnMut(u32)) {
        if self.widths & (1 << WIDTH) != 0
            && let Some(gram) = text.first_chunk::<WIDTH>()
        {
            let (bucket, bits) = bucket_and_bits(gram, self.filter.len());
            if self.filter[bucket] & bits == 0 {
                self.confirm(bucket, WIDTH, text, strings, on_match);
            }
        }
    }

    /// The first gram of a text that passes the filter, by width and then by position. Most texts have none.
    #[inline]
    pub(super) fn first_passing(&self, text: &[u8]) -> Option<PassingGram> {
        self.next_passing(text, self.widths, 0)
    }

    /// Searches with the least of the bit set `widths` from the position `from`, and with the others from the start.
    #[inline(always)]
    fn next_passing(&self, text: &[u8], mut widths: u32, mut from: usize) -> Option<PassingGram> {
        while widths != 0 {
            let (width, rest) = (widths.trailing_zeros() as usize, &text[from..]);
            let found = match width {
                1 => self.position::<1>(rest),
                2 => self.position::<2>(rest),
                3 => self.position::<3>(rest),
                4 => self.position::<4>(rest),
                _ => self.position::<8>(rest),
            };
            if let Some(at) = found {
                return Some(PassingGram { width, at: from + at });
            }
            (widths, from) = (widths & (widths - 1), 0);
        }
        None
    }

    /// The position of the first passing gram of one width. As a separate function, the loop keeps all its values in
    /// registers.
    #[inline(never)]
    fn position<const WIDTH: usize>(&self, text: &[u8]) -> Option<usize> {
        let filter = &*self.filter;
        if filter.is_empty() {
            return None;
        }
        text.windows(WIDTH).position(|gram| {
            let (bucket, bits) = bucket_and_bits(gram, filter.len());
            filter[bucket] & bits == 0
        })
    }

    /// Calls `on_match(constant, at_start)` for each occurrence of a constant, from left to right for each constant.
    /// `next` is the result of [`Self::first_passing`]. Gives up and returns `None` after more than `steps` comparisons.
    #[inline]
    pub(super) fn occurrences(
        &self,
        text: &[u8],
        mut next: Option<PassingGram>,
        strings: &Strings<'_>,
        mut steps: usize,
        on_match: &mut impl FnMut(u32, bool),
    ) -> Option<()> {
        while let Some(PassingGram { width, at }) = next {
            let (bucket, _) = bucket_and_bits(&text[at..at + width], self.filter.len());
            prefetch(&self.entries, self.starts[bucket] as usize);
            next = self.next_passing(text, self.widths >> width << width, at + 1);
            let taken = self.confirm(bucket, width, &text[at..], strings, &mut |constant| on_match(constant, at == 0));
            steps = steps.checked_sub(taken)?;
        }
        Some(())
    }

    /// Calls `on_match` for each constant of this bucket and gram width that `text` starts with. Returns the steps
    /// taken.
    #[inline(never)]
    fn confirm(
        &self,
        bucket: usize,
        width: usize,
        text: &[u8],
        strings: &Strings<'_>,
        on_match: &mut impl FnMut(u32),
    ) -> usize {
        let (start, end) = (self.starts[bucket] as usize, self.starts[bucket + 1] as usize);
        let text_head = head(text);
        let mut steps = 0;
        let mut bytes = |entry: &GramEntry| {
            steps += 1 + entry.length as usize / 32;
            strings.bytes_of(entry.constant)
        };
        let fits_in_head = |entry: &GramEntry| entry.length as usize <= HEAD_BYTES.min(text.len());
        let entries = &self.entries[start..end];
        let mut before = entries.partition_point(|entry| entry.head <= text_head);
        // Only if several constants have the head of the text, their other bytes decide the order.
        if before > 1 && entries[before - 2].head == text_head {
            before = entries[..before]
                .partition_point(|entry| entry.head < text_head || fits_in_head(entry) || bytes(entry) <= text);
        }
        // Every constant that is a prefix of the text is also a prefix of the last constant that does not sort after
        // the text, and of any constant with the head of the text if it is shorter than a head.
        let mut next = if before == 0 { NO_ENTRY } else { (start + before - 1) as u32 };
        let mut visited = 1;
        while let Some(entry) = self.entries.get(next as usize) {
            let padding_bits = 8 * HEAD_BYTES.saturating_sub(entry.length as usize);
            if (entry.head ^ text_head) >> padding_bits == 0
                && width_of(entry.length as usize, self.widest as usize) == width
                && (fits_in_head(entry) || text.starts_with(bytes(entry)))
            {
                on_match(entry.constant);
            }
            next = entry.longest_prefix;
            visited += 1;
        }
        steps + visited
    }
}
