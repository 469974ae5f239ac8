//! A priority queue that takes constant time for the items that arrive in order, as most expiry times do.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};

/// Returns its smallest item first.
#[derive(Debug, Default)]
pub(crate) struct MinQueue<T: Ord> {
    sorted: VecDeque<T>,
    /// The items that were smaller than the end of `sorted` when they arrived.
    others: BinaryHeap<Reverse<T>>,
}

impl<T: Ord> MinQueue<T> {
    #[inline]
    pub(crate) fn push(&mut self, item: T) {
        if self.sorted.back().is_none_or(|last| *last <= item) {
            self.sorted.push_back(item);
        } else {
            self.others.push(Reverse(item));
        }
    }

    #[inline]
    pub(crate) fn first(&self) -> Option<&T> {
        self.sorted.front().into_iter().chain(self.others.peek().map(|Reverse(item)| item)).min()
    }

    /// Removes the smallest item if it passes `is_due`.
    #[inline]
    pub(crate) fn pop_if(&mut self, is_due: impl Fn(&T) -> bool) -> Option<T> {
        match self.others.peek() {
            Some(Reverse(other)) if self.sorted.front().is_none_or(|first| other < first) => {
                is_due(other).then(|| self.others.pop())?.map(|Reverse(item)| item)
            }
            _ => is_due(self.sorted.front()?).then(|| self.sorted.pop_front())?,
        }
    }

    pub(crate) fn retain(&mut self, is_kept: impl Fn(&T) -> bool) {
        self.sorted.retain(&is_kept);
        self.others.retain(|Reverse(item)| is_kept(item));
    }

    /// All items, in no particular order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &T> {
        self.sorted.iter().chain(self.others.iter().map(|Reverse(item)| item))
    }

    /// The items that pass `is_due`, in no particular order. If an item passes, so must all smaller ones.
    pub(crate) fn due(&self, is_due: impl Fn(&T) -> bool + Copy) -> impl Iterator<Item = &T> {
        // The children of an item in the heap are not smaller, so the search ends at each item that is not due.
        let heap = self.others.as_slice();
        let mut pending = VecDeque::from([0]);
        let unsorted = std::iter::from_fn(move || {
            let mut positions = std::iter::from_fn(|| pending.pop_front());
            let at = positions.find(|at| heap.get(*at).is_some_and(|Reverse(item)| is_due(item)))?;
            pending.extend([2 * at + 1, 2 * at + 2]);
            Some(&heap[at].0)
        });
        self.sorted.iter().take_while(move |item| is_due(item)).chain(unsorted)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn returns_the_due_items_in_order() {
        let (mut queue, mut expected) = (MinQueue::<u64>::default(), Vec::new());
        for time in 0..500_u64 {
            let item = time + xxhash_rust::xxh3::xxh3_64(&time.to_le_bytes()) % 20;
            queue.push(item);
            expected.push(item);
            expected.sort_unstable();
            if time % 50 == 7 {
                queue.retain(|item| item % 3 > 0);
                expected.retain(|item| item % 3 > 0);
            }
            let count = expected.partition_point(|item| *item < time);
            assert_eq!(queue.due(|item| *item < time).count(), count);
            assert!(std::iter::from_fn(|| queue.pop_if(|item| *item < time)).eq(expected.drain(..count)));
            assert_eq!(queue.iter().count(), expected.len());
        }
    }
}
