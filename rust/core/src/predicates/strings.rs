//! Distinct strings, numbered: a pool while building, three flat arrays afterwards.

use hashbrown::HashTable;
use xxhash_rust::xxh3::xxh3_64;

const EMPTY: u32 = u32::MAX;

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
    pub fn get(&self, number: u32) -> &str {
        std::str::from_utf8(slice(&self.bytes, &self.offsets, number)).expect("only whole strings are stored")
    }

    /// The bytes of a string.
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

/// The first step of looking up a string: its hash, and the content of the slot where it would be.
///
/// That slot is seldom in the processor's caches. Whoever begins many look-ups before ending any waits for them at once.
#[derive(Clone, Copy, Debug)]
pub struct Lookup {
    hash: u64,
    slot: u32,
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
        self.finish(self.begin(text.as_bytes()), || text.as_bytes())
    }

    /// Begins to look up a string.
    #[inline]
    pub fn begin(&self, text: &[u8]) -> Lookup {
        let hash = xxh3_64(text);
        Lookup {
            hash,
            slot: self.slots.get(hash as usize & self.slots.len().wrapping_sub(1)).copied().unwrap_or(EMPTY),
        }
    }

    /// The number of the string whose look-up has begun; `text` gives that string again.
    #[inline]
    pub fn finish<'t>(&self, Lookup { hash, mut slot }: Lookup, text: impl Fn() -> &'t [u8]) -> Option<u32> {
        let mask = self.slots.len().wrapping_sub(1);
        // Bounded, so that not even a damaged table without an empty slot loops for ever.
        for step in 1..=self.slots.len() {
            if slot == EMPTY {
                break;
            }
            let number = slot ^ tag(hash, mask);
            if number as usize <= mask && self.bytes_of(number) == text() {
                return Some(number);
            }
            slot = self.slots[(hash as usize).wrapping_add(step) & mask];
        }
        None
    }
}
