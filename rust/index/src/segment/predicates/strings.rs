//! String tables, which map between distinct strings and consecutive numbers. A segment has one for its constants, and
//! one for its subscription ids.
//!
//! A [`StringPool`] interns strings during a build. It freezes into three flat arrays, which [`Strings`] searches in
//! place.

use crate::prefetch::prefetch;
use hashbrown::HashTable;
use xxhash_rust::xxh3::xxh3_64;

const EMPTY_SLOT: u32 = u32::MAX;
/// At most 256, since a position in a batch is a `u8`.
const LOOKUP_BATCH: usize = 64;
/// This many strings are looked up one by one, which saves clearing the arrays of a batch.
const MAX_UNBATCHED: usize = 4;
/// The hash slots that are compared at once. Few probe sequences are longer.
const WINDOW: usize = 8;

/// A growing string table, which numbers strings in order of insertion.
#[derive(Debug)]
pub(crate) struct StringPool {
    bytes: Vec<u8>,
    offsets: Vec<u32>,
    table: HashTable<u32>,
}

impl Default for StringPool {
    fn default() -> Self {
        StringPool { bytes: Vec::new(), offsets: vec![0], table: HashTable::new() }
    }
}

#[inline]
fn slice<'a>(bytes: &'a [u8], offsets: &[u32], number: u32) -> &'a [u8] {
    &bytes[offsets[number as usize] as usize..offsets[number as usize + 1] as usize]
}

impl StringPool {
    pub(crate) fn reserve(&mut self, count: usize) {
        self.offsets.reserve(count);
        let (bytes, offsets) = (&self.bytes, &self.offsets);
        self.table.reserve(count, |number| xxh3_64(slice(bytes, offsets, *number)));
    }

    pub(crate) fn byte_count(&self) -> usize {
        self.bytes.len()
    }

    #[inline]
    pub(crate) fn get(&self, number: u32) -> &str {
        std::str::from_utf8(slice(&self.bytes, &self.offsets, number)).expect("only whole strings are stored")
    }

    #[inline]
    pub(crate) fn bytes_of(&self, number: u32) -> &[u8] {
        slice(&self.bytes, &self.offsets, number)
    }

    pub(crate) fn intern(&mut self, text: &str) -> u32 {
        let hash = xxh3_64(text.as_bytes());
        let (bytes, offsets) = (&self.bytes, &self.offsets);
        if let Some(number) = self.table.find(hash, |number| slice(bytes, offsets, *number) == text.as_bytes()) {
            return *number;
        }
        let number = (self.offsets.len() - 1) as u32;
        self.bytes.extend_from_slice(text.as_bytes());
        self.offsets.push(self.bytes.len() as u32);
        let (bytes, offsets) = (&self.bytes, &self.offsets);
        self.table.insert_unique(hash, number, |number| xxh3_64(slice(bytes, offsets, *number)));
        number
    }

    /// A view without a hash table, which can read strings by number but cannot find them.
    pub(crate) fn numbered(&self) -> Strings<'_> {
        Strings { bytes: &self.bytes, offsets: &self.offsets, slots: &[] }
    }

    /// Returns the `bytes`, `offsets` and `slots` of a [`Strings`].
    pub(crate) fn freeze(self) -> (Vec<u8>, Vec<u32>, Vec<u32>) {
        let slots = hash_slots(&self.bytes, &self.offsets);
        (self.bytes, self.offsets, slots)
    }
}

/// Builds the hash table of a [`Strings`], with linear probing and a load of at most 3/4.
///
/// A hash slot holds a string number in its low bits, as many as a slot index has, and a [`tag`] in the other bits. A
/// look-up of an absent string therefore seldom compares any bytes.
pub(crate) fn hash_slots(bytes: &[u8], offsets: &[u32]) -> Vec<u32> {
    let count = offsets.len() - 1;
    if count == 0 {
        return Vec::new();
    }
    let mut slots = vec![EMPTY_SLOT; (count * 4 / 3 + 1).next_power_of_two()];
    let mask = slots.len() - 1;
    for number in 0..count as u32 {
        let hash = xxh3_64(slice(bytes, offsets, number));
        let mut at = hash as usize & mask;
        while slots[at] != EMPTY_SLOT {
            at = (at + 1) & mask;
        }
        slots[at] = tag(hash, mask) | number;
    }
    slots
}

/// The bits of a hash that fit into a hash slot beside a string number of at most `mask`.
#[inline]
fn tag(hash: u64, mask: usize) -> u32 {
    (hash >> u32::BITS) as u32 & !(mask as u32)
}

/// An immutable string table, borrowed from flat arrays.
#[derive(Clone, Copy, Debug)]
pub struct Strings<'a> {
    pub bytes: &'a [u8],
    /// String `n` is `bytes[offsets[n]..offsets[n + 1]]`.
    pub offsets: &'a [u32],
    /// The buckets of the hash table built by `hash_slots`. They are unrelated to the slots of a signature.
    pub slots: &'a [u32],
}

impl<'a> Strings<'a> {
    pub fn len(&self) -> usize {
        self.offsets.len().saturating_sub(1)
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The string with this number.
    ///
    /// # Panics
    /// If the bytes are not UTF-8, which means that the index is damaged.
    #[inline]
    pub fn get(&self, number: u32) -> &'a str {
        std::str::from_utf8(slice(self.bytes, self.offsets, number)).expect("strings of an index are UTF-8")
    }

    #[inline]
    pub fn bytes_of(&self, number: u32) -> &'a [u8] {
        slice(self.bytes, self.offsets, number)
    }

    /// The number of a string, if the table has it.
    #[inline]
    pub fn find(&self, text: &str) -> Option<u32> {
        self.find_hashed(text.as_bytes(), xxh3_64(text.as_bytes()))
    }

    #[inline]
    fn find_hashed(&self, text: &[u8], hash: u64) -> Option<u32> {
        self.tagged(hash).find(|number| self.bytes_of(*number) == text)
    }

    /// The string numbers in the probe sequence of `hash` whose tags match it.
    #[inline]
    fn tagged(&self, hash: u64) -> impl Iterator<Item = u32> {
        let (slots, mask) = (self.slots, self.slots.len().wrapping_sub(1));
        // Bounded, so that not even a damaged table without an empty slot loops for ever.
        let probed = (0..slots.len()).map(move |step| slots[(hash as usize).wrapping_add(step) & mask]);
        let numbers = probed.take_while(|slot| *slot != EMPTY_SLOT).map(move |slot| slot ^ tag(hash, mask));
        numbers.filter(move |number| *number as usize <= mask)
    }

    /// Returns the hash of a text for [`Self::find_all`], and starts to load its hash slots.
    #[inline]
    pub(crate) fn prepare(&self, text: &[u8]) -> u64 {
        let hash = xxh3_64(text);
        let at = hash as usize & self.slots.len().wrapping_sub(1);
        prefetch(self.slots, at);
        prefetch(self.slots, at.wrapping_add(WINDOW - 1));
        hash
    }

    /// Rules out most absent strings without a branch, since the length of a probe sequence is unpredictable.
    #[inline]
    fn may_have(&self, hash: u64, mask: usize) -> bool {
        self.slots[hash as usize & mask..].first_chunk::<WINDOW>().is_none_or(|window| {
            let has_tag = window.iter().fold(false, |any, slot| any | (slot & !(mask as u32) == tag(hash, mask)));
            has_tag | window.iter().fold(true, |all, slot| all & (*slot != EMPTY_SLOT))
        })
    }

    /// Looks up many items, each with its hash from [`Self::prepare`]. Calls `on_match(item, string number)` for each
    /// one whose text is in the table.
    ///
    /// Each array is read for a whole batch before the next array, so that the cache misses overlap.
    #[inline]
    pub(crate) fn find_all<'t, T>(
        &self,
        items: &[(u64, T)],
        text: impl Fn(&T) -> &'t [u8],
        mut on_match: impl FnMut(&T, u32),
    ) {
        let Some(mask) = self.slots.len().checked_sub(1) else { return };
        if items.len() <= MAX_UNBATCHED {
            for (hash, item) in items {
                self.find_hashed(text(item), *hash).into_iter().for_each(|number| on_match(item, number));
            }
            return;
        }
        for items in items.chunks(LOOKUP_BATCH) {
            let (mut survivors, mut numbers) = ([0u8; LOOKUP_BATCH], [0; LOOKUP_BATCH]);
            let (mut possible, mut tagged) = (0, 0);
            for (at, (hash, _)) in items.iter().enumerate() {
                survivors[possible] = at as u8;
                possible += usize::from(self.may_have(*hash, mask));
            }
            for next in 0..possible {
                if let Some(number) = self.tagged(items[usize::from(survivors[next])].0).next() {
                    prefetch(self.offsets, number as usize);
                    (survivors[tagged], numbers[tagged]) = (survivors[next], number);
                    tagged += 1;
                }
            }
            for number in &numbers[..tagged] {
                prefetch(self.bytes, self.offsets[*number as usize] as usize);
            }
            for (at, number) in survivors[..tagged].iter().zip(&numbers) {
                let (hash, item) = &items[usize::from(*at)];
                let (text, constant) = (text(item), self.bytes_of(*number));
                if let Some(number) = if constant == text { Some(*number) } else { self.find_hashed(text, *hash) } {
                    on_match(item, number);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn strings_are_found_singly_and_together() {
        // The largest table has so few tag bits that some tags collide.
        for count in [0, 1, 2, 3, 100, 400_000] {
            let mut pool = StringPool::default();
            (0..count).for_each(|number| assert_eq!(pool.intern(&(2 * number).to_string()), number));
            let (bytes, offsets, slots) = pool.freeze();
            let strings = Strings { bytes: &bytes, offsets: &offsets, slots: &slots };
            let texts: Vec<String> = (0..2 * count + 1).map(|number| number.to_string()).collect();
            let numbers: Vec<(u64, u32)> = texts.iter().map(|text| strings.prepare(text.as_bytes())).zip(0..).collect();
            let mut found = Vec::new();
            strings.find_all(&numbers, |at| texts[*at as usize].as_bytes(), |at, number| found.push((*at, number)));
            assert!(found.into_iter().eq((0..count).map(|number| (2 * number, number))));
            assert!(texts.iter().filter_map(|text| strings.find(text)).eq(0..count));
        }
    }
}
