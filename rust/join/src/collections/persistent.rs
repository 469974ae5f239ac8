//! Persistent collections, whose clones share their unchanged content.
//!
//! Every registration clones the population while publishers keep reading the original, so a clone must be cheap even
//! with a million subscriptions.

use foldhash::fast::FixedState;
use rpds::{HashTrieMapSync, RedBlackTreeMapSync};
use sardonyx_index::statistics::memory::ARC_HEADER_BYTES;
use sardonyx_query::ir::alternatives::Alternatives;
use sardonyx_query::ir::symbols::{NameTest, Symbol, SymbolTable, parts};
use smallvec::SmallVec;
use std::hash::BuildHasher;
use std::hash::Hash;
use std::sync::Arc;

pub(crate) type SharedMap<K, V> = HashTrieMapSync<K, V, FixedState>;

/// An estimate of the memory of a map, without the memory that its keys and values have allocated.
pub(crate) fn map_bytes<K: Eq + Hash, V>(map: &SharedMap<K, V>) -> usize {
    // Each entry is an allocation, and so is the leaf of the trie that points to the entry. About one branch exists for
    // every four leaves.
    const TRIE_BYTES_PER_ENTRY: usize = 96;
    map.size() * (size_of::<(K, V)>() + TRIE_BYTES_PER_ENTRY)
}

/// A list of ids that is usually short. It is stored inline, so reading it costs no further cache miss.
pub type IdList = SmallVec<u32, 4>;

/// Inserts an id into a sorted list, unless the list contains it.
pub(crate) fn add_sorted(list: &mut IdList, number: u32) {
    if let Err(position) = list.binary_search(&number) {
        list.insert(position, number);
    }
}

pub(crate) fn remove_sorted(list: &mut IdList, number: u32) {
    if let Ok(position) = list.binary_search(&number) {
        list.remove(position);
    }
}

/// A multiset of durations, which keeps track of the longest window as queries come and go.
#[derive(Clone, Debug, Default)]
pub(crate) struct Durations(RedBlackTreeMapSync<i64, u32>);

impl Durations {
    /// Adds or removes one occurrence.
    pub(crate) fn update(&mut self, duration: i64, is_added: bool) {
        match self.0.get_mut(&duration) {
            Some(count) if is_added => *count += 1,
            Some(count) if *count > 1 => *count -= 1,
            Some(_) => _ = self.0.remove_mut(&duration),
            None => self.0.insert_mut(duration, 1),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn longest(&self) -> Option<i64> {
        self.0.last().map(|(duration, _)| *duration)
    }
}

/// The number of item pointers that an edit copies.
const BLOCK_SIZE: usize = 128;

/// The number of items from which [`SharedSlab::memory_bytes`] estimates the memory of all items.
const MEMORY_SAMPLE_SIZE: usize = 1024;

type SlabBlock<T> = [Option<Arc<T>>; BLOCK_SIZE];

/// A copy-on-write slab: items have small integer ids, and the ids of removed items are reused. Mutable indexing copies
/// the item and its block if a clone shares them.
#[derive(Debug)]
pub struct SharedSlab<T> {
    blocks: Vec<Arc<SlabBlock<T>>>,
    id_limit: usize,
    free: Vec<u32>,
}

impl<T> Default for SharedSlab<T> {
    fn default() -> SharedSlab<T> {
        SharedSlab { blocks: Vec::new(), id_limit: 0, free: Vec::new() }
    }
}

impl<T> Clone for SharedSlab<T> {
    fn clone(&self) -> SharedSlab<T> {
        SharedSlab { blocks: self.blocks.clone(), id_limit: self.id_limit, free: self.free.clone() }
    }
}

impl<T> SharedSlab<T> {
    fn entry_mut(&mut self, number: u32) -> &mut Option<Arc<T>> {
        &mut Arc::make_mut(&mut self.blocks[number as usize / BLOCK_SIZE])[number as usize % BLOCK_SIZE]
    }

    pub(crate) fn insert(&mut self, item: T) -> u32 {
        let number = self.free.pop().unwrap_or_else(|| {
            if self.id_limit == self.blocks.len() * BLOCK_SIZE {
                self.blocks.push(Arc::new([const { None }; BLOCK_SIZE]));
            }
            self.id_limit += 1;
            self.id_limit as u32 - 1
        });
        *self.entry_mut(number) = Some(Arc::new(item));
        number
    }

    pub(crate) fn remove(&mut self, number: u32) -> Option<Arc<T>> {
        self.get(number)?;
        self.free.push(number);
        self.entry_mut(number).take()
    }

    #[inline]
    pub(crate) fn get(&self, number: u32) -> Option<&T> {
        self.blocks.get(number as usize / BLOCK_SIZE)?[number as usize % BLOCK_SIZE].as_deref()
    }

    pub(crate) fn count(&self) -> usize {
        self.id_limit - self.free.len()
    }

    /// An estimate of the memory of the slab. `heap_bytes` returns the memory that an item has allocated, and is called
    /// only for a sample of the items, so that the time does not grow with the slab.
    pub(crate) fn memory_bytes(&self, heap_bytes: impl Fn(&T) -> usize) -> usize {
        // With a prime step, the sample is not misled by a population that repeats a few forms in turn.
        let step = if self.count() <= MEMORY_SAMPLE_SIZE { 1 } else { 2_147_483_647 };
        let numbers = (0..self.id_limit as u64).map(|position| (position * step % self.id_limit as u64) as u32);
        let sample = numbers.filter_map(|number| self.get(number)).take(MEMORY_SAMPLE_SIZE);
        let sample_bytes: usize = sample.map(heap_bytes).sum();
        let sample_size = self.count().clamp(1, MEMORY_SAMPLE_SIZE);
        (sample_bytes as u64 * self.count() as u64 / sample_size as u64) as usize
            + self.count() * (ARC_HEADER_BYTES + size_of::<T>())
            + self.blocks.len() * size_of::<SlabBlock<T>>()
    }

    pub fn iter(&self) -> impl Iterator<Item = (u32, &T)> {
        let all = self.blocks.iter().flat_map(|block| block.iter()).enumerate();
        all.filter_map(|(number, item)| Some((number as u32, item.as_deref()?)))
    }
}

impl<T> std::ops::Index<u32> for SharedSlab<T> {
    type Output = T;

    #[inline]
    fn index(&self, number: u32) -> &T {
        self.get(number).expect("the number of an item that is there")
    }
}

impl<T: Clone> std::ops::IndexMut<u32> for SharedSlab<T> {
    fn index_mut(&mut self, number: u32) -> &mut T {
        Arc::make_mut(self.entry_mut(number).as_mut().expect("the number of an item that is there"))
    }
}

/// A persistent table that interns the name tests of paths as symbols.
#[derive(Clone, Debug, Default)]
pub(crate) struct SharedSymbols {
    /// The kind, URI and local name of each test. Kind 0 has both names, 1 only the local name, and 2 only the URI.
    tests: SharedSlab<(u8, Box<str>, Box<str>)>,
    /// The symbols, by the hash of their test.
    numbers: SharedMap<u64, SmallVec<Symbol, 1>>,
    alternatives: Alternatives,
}

impl SymbolTable for SharedSymbols {
    fn find(&self, test: NameTest<'_>) -> Option<Symbol> {
        let candidates = self.numbers.get(&FixedState::default().hash_one(test))?;
        candidates.iter().copied().find(|symbol| self.resolve(*symbol) == test)
    }

    fn add(&mut self, test: NameTest<'_>) -> Symbol {
        let (uri, local) = parts(test);
        let symbol = self.tests.insert((test.kind(), uri.into(), local.into()));
        let hash = FixedState::default().hash_one(test);
        let mut candidates = self.numbers.get(&hash).cloned().unwrap_or_default();
        candidates.push(symbol);
        self.numbers.insert_mut(hash, candidates);
        symbol
    }

    fn resolve(&self, symbol: Symbol) -> NameTest<'_> {
        match &self.tests[symbol] {
            (0, uri, local) => NameTest::Expanded(uri, local),
            (1, _, local) => NameTest::Local(local),
            (_, uri, _) => NameTest::Namespace(uri),
        }
    }

    fn alternatives(&self) -> &Alternatives {
        &self.alternatives
    }

    fn alternatives_mut(&mut self) -> &mut Alternatives {
        &mut self.alternatives
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn symbols_are_found_again() {
        let mut symbols = SharedSymbols::default();
        let tests =
            [NameTest::Expanded("u", "a"), NameTest::Local("a"), NameTest::Namespace("u"), NameTest::Local("u")];
        for _ in 0..2 {
            assert_eq!(tests.map(|test| symbols.intern(test)), [0, 1, 2, 3]);
        }
        assert_eq!(tests.map(|test| symbols.find(test).map(|symbol| symbols.resolve(symbol))), tests.map(Some));
        assert_eq!(symbols.find(NameTest::Local("b")), None);
    }

    #[test]
    fn copies_do_not_see_later_changes() {
        let mut slab = SharedSlab::default();
        for item in 0..300 {
            assert_eq!(slab.insert(item), item);
        }
        let before = slab.clone();
        slab[7] = 1000;
        assert_eq!(slab.remove(200).as_deref(), Some(&200));
        assert_eq!(slab.remove(200), None);
        assert_eq!((slab.count(), before.count()), (299, 300));
        assert_eq!((slab.get(200), before.get(200), slab.get(5000)), (None, Some(&200), None));
        assert_eq!((slab[7], before[7]), (1000, 7));
        assert_eq!(slab.insert(5), 200);
        assert_eq!(slab.iter().map(|(_, item)| i64::from(*item)).sum::<i64>(), 299 * 150 - 200 + 5 - 7 + 1000);
        assert!(Arc::ptr_eq(&slab.blocks[2], &before.blocks[2]));
    }
}
