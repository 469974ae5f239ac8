//! Computes `count(distinct v)` for any suffix of a series in logarithmic time, so that all windows share one
//! structure.
//!
//! The number of distinct values in a suffix equals the number of last occurrences in it. A Fenwick tree counts the
//! other occurrences, which a later equal value has superseded.

use foldhash::fast::RandomState;
use hashbrown::HashTable;
use hashbrown::hash_table::Entry;
use sardonyx_index::cache_lines::prefetch;
use smallvec::SmallVec;
use std::hash::BuildHasher;
use std::num::NonZeroU32;

/// A value in its stored form, as a text or a hash.
pub(super) type ValueKey = SmallVec<u8, 24>;

#[derive(Debug)]
struct Occurrence {
    value: ValueKey,
    /// The position of the previous occurrence of the same value.
    previous: Option<u32>,
    /// The position of the next occurrence.
    next: Option<NonZeroU32>,
    /// The node of the Fenwick tree that ends here: the number of superseded occurrences in its range.
    repeated: u32,
}

/// A sequence of values that grows and shrinks only at its end. The occurrences of each value form a doubly linked
/// list.
#[derive(Debug, Default)]
pub(super) struct DistinctCounter {
    occurrences: Vec<Occurrence>,
    /// The position of each value's last occurrence.
    last: HashTable<u32>,
    hasher: RandomState,
    spilled_bytes: usize,
}

/// The heap memory of a value that is too long to be stored inline.
pub(super) fn spilled_bytes(value: &ValueKey) -> usize {
    if value.spilled() { value.len() } else { 0 }
}

impl DistinctCounter {
    /// Starts loading the last `count` values.
    #[inline]
    pub(super) fn prefetch(&self, count: usize) {
        prefetch(&self.occurrences[self.occurrences.len().saturating_sub(count)..]);
    }

    pub(super) fn value(&self, at: usize) -> &ValueKey {
        &self.occurrences[at].value
    }

    /// Returns the positions of a value, last first.
    pub(super) fn positions(&self, value: &ValueKey) -> impl Iterator<Item = usize> {
        let last = self.last.find(self.hasher.hash_one(value), |at| self.value(*at as usize) == value);
        self.positions_from(last.map(|at| *at as usize))
    }

    /// The later positions of the value at a position, the nearest first.
    pub(super) fn positions_after(&self, at: usize) -> impl Iterator<Item = usize> {
        std::iter::successors(Some(at), |at| self.occurrences[*at].next.map(|at| at.get() as usize)).skip(1)
    }

    /// Returns `at`, followed by the earlier positions of the same value.
    pub(super) fn positions_from(&self, at: Option<usize>) -> impl Iterator<Item = usize> {
        std::iter::successors(at, |at| self.occurrences[*at].previous.map(|at| at as usize))
    }

    pub(super) fn push(&mut self, value: ValueKey) {
        let DistinctCounter { occurrences, last, hasher, .. } = self;
        let (at, known) = (occurrences.len(), |at: &u32| &occurrences[*at as usize].value);
        let entry = last.entry(hasher.hash_one(&value), |at| *known(at) == value, |at| hasher.hash_one(known(at)));
        let previous = match entry {
            Entry::Occupied(mut entry) => Some(std::mem::replace(entry.get_mut(), at as u32)),
            Entry::Vacant(entry) => {
                entry.insert(at as u32);
                None
            }
        };
        let children = (0..(at + 1).trailing_zeros()).map(|level| occurrences[at - (1 << level)].repeated);
        let repeated = children.sum();
        self.spilled_bytes += spilled_bytes(&value);
        self.occurrences.push(Occurrence { value, previous, next: None, repeated });
        if let Some(previous) = previous {
            self.occurrences[previous as usize].next = NonZeroU32::new(at as u32);
            self.count_repeated(previous, 1);
        }
    }

    pub(super) fn truncate(&mut self, length: usize) {
        while self.occurrences.len() > length {
            let Some(Occurrence { value, previous, .. }) = self.occurrences.pop() else { return };
            self.spilled_bytes -= spilled_bytes(&value);
            let position = self.occurrences.len() as u32;
            let Ok(mut entry) = self.last.find_entry(self.hasher.hash_one(&value), |at| *at == position) else {
                continue;
            };
            match previous {
                Some(previous) => {
                    *entry.get_mut() = previous;
                    self.occurrences[previous as usize].next = None;
                    self.count_repeated(previous, -1);
                }
                None => _ = entry.remove(),
            }
        }
    }

    fn count_repeated(&mut self, position: u32, change: i32) {
        let mut at = position as usize;
        while let Some(node) = self.occurrences.get_mut(at) {
            node.repeated = node.repeated.wrapping_add_signed(change);
            at |= at + 1;
        }
    }

    /// Returns the number of distinct values from `start` on: all distinct values, minus those whose last occurrence is
    /// earlier.
    pub(super) fn count_from(&self, start: usize) -> usize {
        let (mut end, mut repeated) = (start, 0);
        while end > 0 {
            repeated += self.occurrences[end - 1].repeated as usize;
            end &= end - 1;
        }
        self.last.len() - (start - repeated)
    }

    pub(super) fn memory_bytes(&self) -> usize {
        size_of::<DistinctCounter>()
            + self.occurrences.capacity() * size_of::<Occurrence>()
            + self.last.allocation_size()
            + self.spilled_bytes
    }
}
