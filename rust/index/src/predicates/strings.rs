//! Distinct strings, numbered: a pool while building, three flat arrays afterwards.

use hashbrown::HashTable;
use xxhash_rust::xxh3::xxh3_64;

const EMPTY: u32 = u32::MAX;
/// Strings that are looked up together; at most 256.
const BATCH: usize = 64;
/// So few strings are looked up one by one, which saves clearing the arrays of a batch.
const FEW: usize = 4;

/// Strings under construction.
#[derive(Debug)]
pub struct StringPool {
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
    /// Makes room for that many more strings.
    pub fn reserve(&mut self, count: usize) {
        self.offsets.reserve(count);
        let (bytes, offsets) = (&self.bytes, &self.offsets);
        self.table.reserve(count, |number| xxh3_64(slice(bytes, offsets, *number)));
    }

    /// Number of strings.
    pub fn len(&self) -> usize {
        self.offsets.len() - 1
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Bytes of all strings together.
    pub fn byte_count(&self) -> usize {
        self.bytes.len()
    }

    /// The string behind a number.
    #[inline]
    pub fn get(&self, number: u32) -> &str {
        std::str::from_utf8(slice(&self.bytes, &self.offsets, number)).expect("only whole strings are stored")
    }

    /// The bytes of a string.
    #[inline]
    pub fn bytes_of(&self, number: u32) -> &[u8] {
        slice(&self.bytes, &self.offsets, number)
    }

    /// The number of a string, adding it if new.
    pub fn intern(&mut self, text: &str) -> u32 {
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

    /// The strings so far, for reading by number only.
    pub fn numbered(&self) -> Strings<'_> {
        Strings { bytes: &self.bytes, offsets: &self.offsets, slots: &[] }
    }

    /// The flat form: bytes, offsets, hash slots.
    pub fn freeze(self) -> (Vec<u8>, Vec<u32>, Vec<u32>) {
        let slots = hash_slots(&self.bytes, &self.offsets);
        (self.bytes, self.offsets, slots)
    }
}

/// Open-addressing slots (linear probing, at most 3/4 full) over flat strings.
///
/// A slot holds the number of a string in as many low bits as the number of a slot has, and a [`tag`] in the others. So
/// a string that is not there is seldom compared with any.
pub fn hash_slots(bytes: &[u8], offsets: &[u32]) -> Vec<u32> {
    let count = offsets.len() - 1;
    if count == 0 {
        return Vec::new();
    }
    let mut slots = vec![EMPTY; (count * 4 / 3 + 1).next_power_of_two()];
    let mask = slots.len() - 1;
    for number in 0..count as u32 {
        let hash = xxh3_64(slice(bytes, offsets, number));
        let mut at = hash as usize & mask;
        while slots[at] != EMPTY {
            at = (at + 1) & mask;
        }
        slots[at] = tag(hash, mask) | number;
    }
    slots
}

/// The bits of a hash that a slot holds, for slots whose numbers have the bits of `mask`.
#[inline]
fn tag(hash: u64, mask: usize) -> u32 {
    (hash >> u32::BITS) as u32 & !(mask as u32)
}

/// Flat strings, borrowed.
#[derive(Clone, Copy, Debug)]
pub struct Strings<'a> {
    /// All bytes.
    pub bytes: &'a [u8],
    /// Where each string starts, one more at the end.
    pub offsets: &'a [u32],
    /// Hash slots.
    pub slots: &'a [u32],
}

impl<'a> Strings<'a> {
    /// Number of strings.
    pub fn len(&self) -> usize {
        self.offsets.len().saturating_sub(1)
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The string behind a number.
    ///
    /// # Panics
    /// If the bytes are not UTF-8 (a damaged index).
    #[inline]
    pub fn get(&self, number: u32) -> &'a str {
        std::str::from_utf8(slice(self.bytes, self.offsets, number)).expect("strings of an index are UTF-8")
    }

    /// The bytes of a string.
    #[inline]
    pub fn bytes_of(&self, number: u32) -> &'a [u8] {
        slice(self.bytes, self.offsets, number)
    }

    /// The number of a string.
    #[inline]
    pub fn find(&self, text: &str) -> Option<u32> {
        self.find_hashed(text.as_bytes(), xxh3_64(text.as_bytes()))
    }

    #[inline]
    fn find_hashed(&self, text: &[u8], hash: u64) -> Option<u32> {
        self.tagged(hash).find(|number| self.bytes_of(*number) == text)
    }

    /// The numbers of the strings that may have a hash.
    #[inline]
    fn tagged(&self, hash: u64) -> impl Iterator<Item = u32> {
        let (slots, mask) = (self.slots, self.slots.len().wrapping_sub(1));
        // Bounded, so that not even a damaged table without an empty slot loops for ever.
        let probed = (0..slots.len()).map(move |step| slots[(hash as usize).wrapping_add(step) & mask]);
        let numbers = probed.take_while(|slot| *slot != EMPTY).map(move |slot| slot ^ tag(hash, mask));
        numbers.filter(move |number| *number as usize <= mask)
    }

    /// Calls `found` with each item whose text is one of the strings, and the number of that string.
    ///
    /// Each table is read for many items before the next table: where it is not in the caches, the processor then waits
    /// for many lines at once.
    #[inline]
    pub fn find_all<'t, T>(&self, items: &[T], text: impl Fn(&T) -> &'t [u8], mut found: impl FnMut(&T, u32)) {
        let Some(mask) = self.slots.len().checked_sub(1) else { return };
        if items.len() <= FEW {
            for item in items {
                self.find_hashed(text(item), xxh3_64(text(item))).into_iter().for_each(|number| found(item, number));
            }
            return;
        }
        for items in items.chunks(BATCH) {
            let (mut hashes, mut numbers, mut starts) = ([0; BATCH], [0; BATCH], [0; BATCH]);
            for (hash, item) in hashes.iter_mut().zip(items) {
                *hash = xxh3_64(text(item));
            }
            // The items that may be found: first those whose slot is taken, then those whose tag is there.
            let (mut open, mut taken, mut tagged) = ([0u8; BATCH], 0, 0);
            for (at, hash) in hashes[..items.len()].iter().enumerate() {
                open[taken] = at as u8;
                taken += usize::from(self.slots[*hash as usize & mask] != EMPTY);
            }
            for next in 0..taken {
                if let Some(number) = self.tagged(hashes[usize::from(open[next])]).next() {
                    (open[tagged], numbers[tagged]) = (open[next], number);
                    tagged += 1;
                }
            }
            for (start, number) in starts.iter_mut().zip(&numbers[..tagged]) {
                *start = self.offsets[*number as usize];
            }
            for ((at, number), start) in open[..tagged].iter().zip(numbers).zip(starts) {
                let (item, hash) = (&items[usize::from(*at)], hashes[usize::from(*at)]);
                let is_same = self.bytes[start as usize..self.offsets[number as usize + 1] as usize] == *text(item);
                if let Some(number) = if is_same { Some(number) } else { self.find_hashed(text(item), hash) } {
                    found(item, number);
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
        // The largest table has so few bits for tags that some are equal.
        for count in [0, 1, 2, 3, 100, 400_000] {
            let mut pool = StringPool::default();
            (0..count).for_each(|number| assert_eq!(pool.intern(&(2 * number).to_string()), number));
            let (bytes, offsets, slots) = pool.freeze();
            let strings = Strings { bytes: &bytes, offsets: &offsets, slots: &slots };
            let texts: Vec<String> = (0..2 * count + 1).map(|number| number.to_string()).collect();
            let numbers: Vec<u32> = (0..2 * count + 1).collect();
            let mut found = Vec::new();
            strings.find_all(&numbers, |at| texts[*at as usize].as_bytes(), |at, number| found.push((*at, number)));
            assert!(found.into_iter().eq((0..count).map(|number| (2 * number, number))));
            assert!(texts.iter().filter_map(|text| strings.find(text)).eq(0..count));
        }
    }
}
