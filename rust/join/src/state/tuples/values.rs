//! The inverted index of the join state: each distinct value, with a *posting list* of the tuples that have it.
//!
//! Hong et al. (section 5) materialise views by string value, and cache some of them. Here that structure is the state
//! itself, so it exists for all values. Values are interned, and operators compare only their ids.

use crate::collections::number_sets::{NumberSet, SetPool};
use crate::collections::slab::Slab;
use crate::ids::{TupleId, ValueId};
use crate::plan::parts::OperandId;
use crate::plan::patterns::bounds::measure_text;
use crate::plan::patterns::measures::Measure;
use crate::plan::patterns::verbatim::VERBATIM_MARK;
use blake2::digest::consts::U32;
use blake2::{Blake2b, Digest};
use foldhash::fast::FixedState;
use foldhash::fast::RandomState;
use hashbrown::HashMap;
use hashbrown::HashTable;
use smallvec::SmallVec;
use std::hash::{BuildHasher, Hasher};

/// Longer values are stored as a 256-bit BLAKE2b hash, for which no collision can be found.
const MAX_UNHASHED_BYTES: usize = 64;
/// The size of an entry with its share of the hash table, without its text and postings.
const ENTRY_BYTES: usize = size_of::<ValueEntry>() + 16;

/// The first byte of the key of a set, which is followed by its digest. The byte 2 is reserved.
pub(crate) const SET_TAG: u8 = 3;

/// Says that a tuple has a value under an operand.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Posting {
    pub(crate) operand: OperandId,
    pub(crate) tuple: TupleId,
}

#[derive(Debug)]
struct ValueEntry {
    hash: u64,
    key: SmallVec<u8, 24>,
    ref_count: u32,
    postings: SmallVec<Posting, 2>,
}

/// The interned values. Every cell of a tuple holds a reference, and a value is freed with its last reference. Posting
/// lists are unordered.
#[derive(Debug, Default)]
pub(crate) struct Values {
    table: HashTable<ValueId>,
    entries: Slab<ValueEntry>,
    hasher: RandomState,
    /// All number sets of the state. Totals and packed tuples keep their sets here too.
    pub(crate) sets: SetPool,
    sets_by_id: HashMap<ValueId, NumberSet, FixedState>,
    bytes: usize,
}

/// An upper bound of the bytes that are stored for a value.
pub(crate) fn stored_length(value: &str) -> usize {
    if value.starts_with(VERBATIM_MARK) { value.len() } else { value.len().min(MAX_UNHASHED_BYTES) }
}

/// Returns the stored form of a value, its *key*: the byte 0 and the text, or the byte 1 and the hash. Verbatim values
/// are never hashed.
pub(crate) fn value_key(value: &str) -> SmallVec<u8, 24> {
    let mut inline = [0; 24];
    if let Some(text) = inline.get_mut(1..=value.len()) {
        text.copy_from_slice(value.as_bytes());
        return SmallVec::inline_with_length(inline, 1 + value.len());
    }
    let mut key = SmallVec::new();
    if stored_length(value) == value.len() {
        key.push(0);
        key.extend_from_slice_copy(value.as_bytes());
    } else {
        key.push(1);
        key.extend_from_slice_copy(&Blake2b::<U32>::digest(value.as_bytes()));
    }
    key
}

/// Returns the text in a key, or `None` for a hash.
pub(crate) fn key_text(key: &[u8]) -> Option<&str> {
    std::str::from_utf8(key.strip_prefix(&[0])?).ok()
}

impl Values {
    /// Interns a value, and adds a reference to it.
    pub(super) fn acquire(&mut self, value: &str) -> ValueId {
        self.acquire_key(&value_key(value))
    }

    pub(crate) fn acquire_measure(&mut self, measure: &Measure) -> ValueId {
        let Measure::Among(set) = measure else { return self.acquire(&measure_text(measure.limit())) };
        let (pooled, mut key) = (self.sets.intern(set), [SET_TAG; 17]);
        key[1..].copy_from_slice(pooled.digest());
        self.acquire_key(&key)
    }

    /// Decodes a measure. Any other value admits no bound.
    #[inline]
    pub(crate) fn measure(&self, id: ValueId) -> Measure {
        match self.key(id) {
            [SET_TAG, ..] => self.sets_by_id.get(&id).cloned().map_or(Measure::NONE, Measure::Among),
            key => key_text(key).and_then(|text| text.parse().ok()).map_or(Measure::NONE, Measure::UpTo),
        }
    }

    /// Unlike the id, the key is the same in every state.
    pub(crate) fn key(&self, id: ValueId) -> &[u8] {
        &self.entries[id].key
    }

    /// Like [`Self::verbatim`], for a value that may have been freed.
    pub(crate) fn try_verbatim(&self, id: ValueId) -> Option<&str> {
        self.entries.get(id).map(|_| self.verbatim(id))
    }

    pub(crate) fn verbatim(&self, id: ValueId) -> &str {
        key_text(self.key(id)).unwrap_or_default()
    }

    /// Hashes the part of a key after its first byte.
    fn hash(&self, content: &[u8]) -> u64 {
        let mut hasher = self.hasher.build_hasher();
        hasher.write(content);
        hasher.finish()
    }

    /// Returns the hash of a short value for [`Self::guess`], or `None` for a long value.
    pub(crate) fn short_hash(&self, value: &str) -> Option<u64> {
        (value.len() <= MAX_UNHASHED_BYTES).then(|| self.hash(value.as_bytes()))
    }

    /// Returns the value that probably has this hash, without reading its entry.
    #[inline]
    pub(crate) fn guess(&self, hash: u64) -> Option<ValueId> {
        self.table.find(hash, |_| true).copied()
    }

    /// Starts loading the entry of a value.
    #[inline]
    pub(crate) fn prefetch(&self, id: ValueId) {
        self.entries.prefetch(id);
    }

    /// The id of a value that some tuple has.
    pub(crate) fn find(&self, value: &str) -> Option<ValueId> {
        let key = value_key(value);
        self.table.find(self.hash(&key[1..]), |id| self.entries[*id].key == key).copied()
    }

    pub(crate) fn acquire_key(&mut self, key: &[u8]) -> ValueId {
        let hash = self.hash(key.get(1..).unwrap_or_default());
        let entries = &mut self.entries;
        if let Some(id) = self.table.find(hash, |id| &entries[*id].key[..] == key) {
            entries[*id].ref_count += 1;
            return *id;
        }
        let set = if let [SET_TAG, digest @ ..] = key { self.sets.get(digest) } else { None };
        let key = SmallVec::<u8, 24>::from(key);
        self.bytes += ENTRY_BYTES + if key.spilled() { key.len() } else { 0 };
        let id = entries.insert(ValueEntry { hash, key, ref_count: 1, postings: SmallVec::new() });
        self.table.insert_unique(hash, id, |id| entries[*id].hash);
        if let Some(set) = set {
            self.sets_by_id.insert(id, set);
        }
        id
    }

    pub(super) fn add_reference(&mut self, id: ValueId) {
        self.entries[id].ref_count += 1;
    }

    pub(crate) fn release(&mut self, id: ValueId) {
        let entry = &mut self.entries[id];
        entry.ref_count -= 1;
        if entry.ref_count == 0 {
            let hash = entry.hash;
            if entry.key.first() == Some(&SET_TAG) {
                self.sets_by_id.remove(&id);
            }
            self.bytes -= ENTRY_BYTES + if entry.key.spilled() { entry.key.len() } else { 0 };
            if let Ok(occupied) = self.table.find_entry(hash, |other| *other == id) {
                occupied.remove();
            }
            self.entries.remove(id);
        }
    }

    #[inline]
    pub(crate) fn postings(&self, id: ValueId) -> &[Posting] {
        &self.entries[id].postings
    }

    /// Returns the position of the new posting.
    pub(super) fn add_posting(&mut self, id: ValueId, posting: Posting) -> u32 {
        let postings = &mut self.entries[id].postings;
        postings.push(posting);
        self.bytes += size_of::<Posting>();
        postings.len() as u32 - 1
    }

    /// Removes the posting at `position`, and returns the posting that has moved there, if any.
    pub(super) fn remove_posting(&mut self, id: ValueId, position: u32) -> Option<Posting> {
        let postings = &mut self.entries[id].postings;
        postings.swap_remove(position as usize);
        self.bytes -= size_of::<Posting>();
        if postings.len() * 4 < postings.capacity() && postings.spilled() {
            postings.shrink_to_fit();
        }
        postings.get(position as usize).copied()
    }

    pub(crate) fn count(&self) -> usize {
        self.entries.count()
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.bytes + self.sets.memory_bytes()
    }
}
