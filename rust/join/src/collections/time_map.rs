//! An ordered map from timestamps to values, for the many keys that have only a few values each.

use sardonyx_index::cache_lines::prefetch;
use std::collections::{BTreeMap, VecDeque};
use std::ops::{Bound, RangeBounds};

/// Up to this length, moving the items for an insertion costs less than a tree.
const MAX_LIST_LENGTH: usize = 32;

/// A short map is one sorted list, which takes fewer cache misses than a tree, and no node that is mostly empty. At
/// most one of the fields has items.
#[derive(Debug)]
pub(crate) struct TimeMap<V> {
    list: VecDeque<(i64, V)>,
    tree: BTreeMap<i64, V>,
}

impl<V> Default for TimeMap<V> {
    fn default() -> TimeMap<V> {
        TimeMap { list: VecDeque::new(), tree: BTreeMap::new() }
    }
}

impl<V> TimeMap<V> {
    /// Like a binary search in the list. Most timestamps are at one of its ends.
    #[inline]
    fn position(&self, time: i64) -> Result<usize, usize> {
        match (self.list.front(), self.list.back()) {
            (Some((first, _)), _) if *first == time => Ok(0),
            (_, Some((last, _))) if *last < time => Err(self.list.len()),
            _ => self.list.binary_search_by_key(&time, |(key, _)| *key),
        }
    }

    fn positions(&self, times: &impl RangeBounds<i64>) -> std::ops::Range<usize> {
        let before = |time: &i64| self.position(*time).unwrap_or_else(|next| next);
        let after = |time: &i64| self.position(*time).map_or_else(|next| next, |at| at + 1);
        let start = match times.start_bound() {
            Bound::Included(time) => before(time),
            Bound::Excluded(time) => after(time),
            Bound::Unbounded => 0,
        };
        match times.end_bound() {
            Bound::Included(time) => start..after(time),
            Bound::Excluded(time) => start..before(time),
            Bound::Unbounded => start..self.list.len(),
        }
    }

    pub(crate) fn get(&self, time: i64) -> Option<&V> {
        self.position(time).map_or_else(|_| self.tree.get(&time), |at| Some(&self.list[at].1))
    }

    pub(crate) fn get_mut(&mut self, time: i64) -> Option<&mut V> {
        match self.position(time) {
            Ok(at) => Some(&mut self.list[at].1),
            Err(_) => self.tree.get_mut(&time),
        }
    }

    /// Replaces any value with the same timestamp.
    pub(crate) fn insert(&mut self, time: i64, value: V) {
        if self.list.len() == MAX_LIST_LENGTH {
            self.tree = std::mem::take(&mut self.list).into_iter().collect();
        }
        match self.position(time) {
            _ if !self.tree.is_empty() => _ = self.tree.insert(time, value),
            Ok(at) => self.list[at].1 = value,
            Err(at) => {
                // Most keys never get a second value, so the first allocation is exact.
                self.list.reserve_exact(usize::from(self.list.is_empty()));
                self.list.insert(at, (time, value));
            }
        }
    }

    pub(crate) fn remove(&mut self, time: i64) -> Option<V> {
        let Ok(at) = self.position(time) else {
            let value = self.tree.remove(&time);
            if self.tree.is_empty() {
                self.tree = BTreeMap::new();
            }
            return value;
        };
        let (_, value) = self.list.remove(at)?;
        if self.list.len() * 4 < self.list.capacity() {
            self.list.shrink_to(2 * self.list.len());
        }
        Some(value)
    }

    /// The items in the order of time. The range must not end before its start.
    pub(crate) fn range(&self, times: impl RangeBounds<i64>) -> impl DoubleEndedIterator<Item = (i64, &V)> + Clone {
        let listed = self.list.range(self.positions(&times)).map(|(time, value)| (*time, value));
        listed.chain(self.tree.range(times).map(|(time, value)| (*time, value)))
    }

    pub(crate) fn range_mut(&mut self, times: impl RangeBounds<i64>) -> impl Iterator<Item = (i64, &mut V)> {
        let listed = self.list.range_mut(self.positions(&times)).map(|(time, value)| (*time, value));
        listed.chain(self.tree.range_mut(times).map(|(time, value)| (*time, value)))
    }

    /// Starts loading the first and the last item of a short map.
    #[inline]
    pub(crate) fn prefetch_ends(&self) {
        self.list.front().into_iter().chain(self.list.back()).for_each(prefetch);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equals_a_tree_while_it_grows_and_shrinks() {
        let mut map = TimeMap::<u64>::default();
        let mut expected = BTreeMap::new();
        let mut trees = 0;
        for step in 0..6000_u64 {
            let random = xxhash_rust::xxh3::xxh3_64(&step.to_le_bytes());
            let time = (random % 50) as i64;
            let was_tree = !map.tree.is_empty();
            if step % 1000 < 300 && !(random >> 16).is_multiple_of(4) {
                map.insert(time, step);
                expected.insert(time, step);
            } else {
                assert_eq!(map.remove(time), expected.remove(&time));
            }
            trees += u32::from(!was_tree && !map.tree.is_empty());
            let from = ((random >> 32) % 50) as i64;
            assert_eq!(map.get(from), expected.get(&from));
            assert_eq!(map.get_mut(from), expected.get_mut(&from));
            let copied = |(time, value): (&i64, &u64)| (*time, *value);
            let found = |(time, value): (i64, &u64)| (time, *value);
            assert!(map.range(..from).rev().map(found).eq(expected.range(..from).rev().map(copied)));
            assert!(map.range(from..=from + 9).map(found).eq(expected.range(from..=from + 9).map(copied)));
            assert!(map.range_mut(from..).map(|(time, value)| (time, *value)).eq(expected.range(from..).map(copied)));
        }
        assert!(trees > 1, "the map has become a tree, and then a list again");
    }
}
