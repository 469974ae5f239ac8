//! Finds string constants in a text by their first bytes, their *gram*.
//!
//! A blocked Bloom filter of the grams rules out most positions of a text, without a step that depends on the position
//! before. At the other positions, the constants of the gram's bucket are searched in their sorted order.

use super::Strings;

/// No entry.
const NONE: u32 = u32::MAX;
/// Constants for each word of the filter, at most. A larger filter costs more in cache misses than it saves.
const CONSTANTS_OF_A_BUCKET: usize = 3;
const MIN_BUCKETS: usize = 8;
/// Of the multiplicative hash.
const MULTIPLIER: u64 = 0x9E37_79B9_7F4A_7C15;
/// Of so many constants, some begin like most words of a text. Grams of 8 bytes are then worth a pass of their own.
const MANY_CONSTANTS: usize = 4096;
/// Bytes of a constant that its entry holds.
const HEAD: usize = 8;

#[derive(Clone, Copy, Debug)]
struct Entry {
    /// The first bytes, see [`head`].
    head: u64,
    length: u32,
    constant: u32,
    /// The entry of the longest constant in its bucket that this constant starts with, or [`NONE`].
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

/// The bytes of the gram of a constant with so many bytes: three or a power of two, up to `widest`.
///
/// Nearly every two letters of a text begin some word of three letters, so those words have a width of their own.
#[inline]
fn width_of(length: usize, widest: usize) -> usize {
    if length == 3 { length } else { 1 << length.min(widest).ilog2() }
}

/// The bucket of a gram, and its two bits in the bucket's word of the filter.
#[inline(always)]
fn place(gram: &[u8], buckets: usize) -> (usize, u64) {
    let number = match *gram {
        [a, b, c, d, e, f, g, h] => {
            let whole = u64::from_le_bytes([a, b, c, d, e, f, g, h]).wrapping_mul(MULTIPLIER);
            (whole >> u32::BITS) as u32
        }
        [a, b, c, d] => u32::from_le_bytes([a, b, c, d]),
        [a, b, c] => u32::from(u16::from_le_bytes([a, b])) | u32::from(c) << 16,
        [a, b] => u32::from(u16::from_le_bytes([a, b])),
        _ => u32::from(gram[0]),
    };
    let hash = u64::from(number).wrapping_mul(MULTIPLIER);
    ((hash >> 24) as usize & (buckets - 1), 1 << (hash >> 58) | 1 << (hash >> 52 & 63))
}

/// Constants that are not empty, by their grams.
#[derive(Debug)]
#[repr(C)]
pub(super) struct Grams {
    /// A bit for each width that grams have.
    widths: u32,
    widest: u32,
    /// A word for each bucket.
    filter: Box<[u64]>,
    /// Where the entries of each bucket start, one more at the end.
    starts: Box<[u32]>,
    entries: Box<[Entry]>,
}

impl Grams {
    /// A table of distinct constants; leaves out the empty string.
    pub(super) fn new(constants: &[u32], strings: Strings<'_>) -> Grams {
        let buckets = (constants.len() / CONSTANTS_OF_A_BUCKET).next_power_of_two().max(MIN_BUCKETS);
        let (mut widths, mut filter, mut starts) = (0, vec![0; buckets], vec![0; buckets + 1]);
        let widest = if constants.len() < MANY_CONSTANTS { 4 } else { 8 };
        let mut sorted = Vec::with_capacity(constants.len());
        for constant in constants {
            let text = strings.bytes_of(*constant);
            if !text.is_empty() {
                let (bucket, bits) = place(&text[..width_of(text.len(), widest)], buckets);
                widths |= 1 << width_of(text.len(), widest);
                filter[bucket] |= bits;
                starts[bucket + 1] += 1;
                sorted.push((bucket, head(text), text, *constant));
            }
        }
        sorted.sort_unstable();
        for bucket in 0..buckets {
            starts[bucket + 1] += starts[bucket];
        }
        let mut entries: Vec<Entry> = Vec::with_capacity(sorted.len());
        for (at, (bucket, head, text, constant)) in (0..).zip(&sorted) {
            // A constant can start with the constant before it, and with those that this one starts with.
            let mut shorter = if at == starts[*bucket] { NONE } else { at - 1 };
            while shorter != NONE && !text.starts_with(sorted[shorter as usize].2) {
                shorter = entries[shorter as usize].shorter;
            }
            entries.push(Entry { head: *head, length: text.len() as u32, constant: *constant, shorter });
        }
        Grams { widths, widest: widest as u32, filter: filter.into(), starts: starts.into(), entries: entries.into() }
    }

    /// Bytes in use.
    pub(super) fn memory_bytes(&self) -> usize {
        size_of_val(&*self.filter) + size_of_val(&*self.starts) + size_of_val(&*self.entries)
    }

    /// Calls `found` for each constant that a text starts with.
    #[inline]
    pub(super) fn prefixes(&self, text: &[u8], strings: Strings<'_>, found: &mut impl FnMut(u32)) {
        self.prefixes_of::<1>(text, strings, found);
        self.prefixes_of::<2>(text, strings, found);
        self.prefixes_of::<3>(text, strings, found);
        self.prefixes_of::<4>(text, strings, found);
        self.prefixes_of::<8>(text, strings, found);
    }

    #[inline(always)]
    fn prefixes_of<const WIDTH: usize>(&self, text: &[u8], strings: Strings<'_>, found: &mut impl FnMut(u32)) {
        if self.widths & (1 << WIDTH) != 0
            && let Some(gram) = text.first_chunk::<WIDTH>()
        {
            let (bucket, bits) = place(gram, self.filter.len());
            if self.filter[bucket] & bits == bits {
                self.confirm(bucket, WIDTH, text, strings, found);
            }
        }
    }

    /// Calls `found(constant, at_start)` for each occurrence of a constant, the leftmost first. Gives up, and returns
    /// `None`, when that has taken more than `steps` comparisons.
    #[inline]
    pub(super) fn occurrences(
        &self,
        text: &[u8],
        strings: Strings<'_>,
        mut steps: usize,
        found: &mut impl FnMut(u32, bool),
    ) -> Option<()> {
        self.occurrences_of::<1>(text, strings, &mut steps, found)?;
        self.occurrences_of::<2>(text, strings, &mut steps, found)?;
        self.occurrences_of::<3>(text, strings, &mut steps, found)?;
        self.occurrences_of::<4>(text, strings, &mut steps, found)?;
        self.occurrences_of::<8>(text, strings, &mut steps, found)
    }

    #[inline(always)]
    fn occurrences_of<const WIDTH: usize>(
        &self,
        text: &[u8],
        strings: Strings<'_>,
        steps: &mut usize,
        found: &mut impl FnMut(u32, bool),
    ) -> Option<()> {
        let filter = &*self.filter;
        if self.widths & (1 << WIDTH) == 0 || filter.is_empty() {
            return Some(());
        }
        for (at, gram) in text.windows(WIDTH).enumerate() {
            let (bucket, bits) = place(gram, filter.len());
            if filter[bucket] & bits == bits {
                let taken = self.confirm(bucket, WIDTH, &text[at..], strings, &mut |one| found(one, at == 0));
                *steps = steps.checked_sub(taken)?;
            }
        }
        Some(())
    }

    /// Calls `found` for each constant of a bucket and a width that a text starts with; returns the steps that this took.
    #[inline(never)]
    fn confirm(
        &self,
        bucket: usize,
        width: usize,
        text: &[u8],
        strings: Strings<'_>,
        found: &mut impl FnMut(u32),
    ) -> usize {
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
            if (entry.head ^ own) >> beyond == 0
                && width_of(entry.length as usize, self.widest as usize) == width
                && (is_whole(entry) || text.starts_with(bytes(entry)))
            {
                found(entry.constant);
            }
            next = entry.shorter;
            visited += 1;
        }
        steps + visited
    }
}
