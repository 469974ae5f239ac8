//! A priority queue for each stream set.
//!
//! Stream sets have separate watermarks, so anything that fires or expires with a watermark needs a separate order for
//! each set.

use crate::plan::streams::stream_sets::StreamSetId;
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use std::collections::BTreeSet;
use std::ops::Deref;

/// A sorted set of items for each stream set. Items usually start with a time, so the first item is due next.
#[derive(Debug)]
pub(crate) struct StreamSetQueues<T> {
    /// A queue stays when it becomes empty, since the next item usually follows at once.
    by_set: HashMap<StreamSetId, BTreeSet<T>, FixedState>,
    count: usize,
}

impl<T> Default for StreamSetQueues<T> {
    fn default() -> StreamSetQueues<T> {
        StreamSetQueues { by_set: HashMap::default(), count: 0 }
    }
}

impl<T: Ord + Copy> StreamSetQueues<T> {
    pub(crate) fn insert(&mut self, set: StreamSetId, item: T) {
        self.count += usize::from(self.by_set.entry(set).or_default().insert(item));
    }

    /// Returns whether the item was present.
    pub(crate) fn remove(&mut self, set: StreamSetId, item: T) -> bool {
        let is_removed = self.by_set.get_mut(&set).is_some_and(|queue| queue.remove(&item));
        self.count -= usize::from(is_removed);
        is_removed
    }

    pub(crate) fn first(&self, set: StreamSetId) -> Option<T> {
        self.queue(set)?.first().copied()
    }

    /// May return `None` instead of an empty queue.
    pub(crate) fn queue(&self, set: StreamSetId) -> Option<&BTreeSet<T>> {
        if self.count == 0 { None } else { self.by_set.get(&set) }
    }

    /// Returns the queues by ascending id, so that results do not depend on the hash order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (StreamSetId, &BTreeSet<T>)> {
        let mut queues: Vec<_> = self.by_set.iter().map(|(set, queue)| (*set, queue)).collect();
        queues.sort_unstable_by_key(|(set, _)| *set);
        queues.into_iter()
    }

    /// The number of items in all queues.
    pub(crate) fn count(&self) -> usize {
        self.count
    }

    /// Frees the empty queues.
    pub(crate) fn shrink(&mut self) {
        self.by_set.retain(|_, queue| !queue.is_empty());
    }
}

/// State that expires with the time of its stream set. Each set's first time is announced when it may have changed, so
/// that only the sets whose state expires need a visit (`convoys.rs`).
#[derive(Debug)]
pub(crate) struct SetExpiries<K> {
    queues: StreamSetQueues<(i64, K)>,
    announced: Announcements,
}

/// Stream sets, each with a time at which some of its state expires.
pub(crate) type Announcements = Vec<(StreamSetId, i64)>;

impl<K> Default for SetExpiries<K> {
    fn default() -> SetExpiries<K> {
        SetExpiries { queues: StreamSetQueues::default(), announced: Vec::new() }
    }
}

impl<K> Deref for SetExpiries<K> {
    type Target = StreamSetQueues<(i64, K)>;

    fn deref(&self) -> &Self::Target {
        &self.queues
    }
}

impl<K: Ord + Copy> SetExpiries<K> {
    pub(crate) fn insert(&mut self, set: StreamSetId, item: (i64, K)) {
        if self.queues.first(set).is_none_or(|(first, _)| item.0 < first) {
            self.announced.push((set, item.0));
        }
        self.queues.insert(set, item);
    }

    pub(crate) fn remove(&mut self, set: StreamSetId, item: (i64, K)) {
        self.queues.remove(set, item);
    }

    /// Returns the first item of a stream set if it expires before `end`, and otherwise announces it. Each visit to a
    /// stream set must end with that.
    pub(crate) fn first_before(&mut self, set: StreamSetId, end: i64) -> Option<(i64, K)> {
        let first = self.queues.first(set)?;
        if first.0 < end {
            return Some(first);
        }
        self.announced.push((set, first.0));
        None
    }

    /// The announcements that the engine has not taken yet.
    pub(crate) fn announced(&mut self) -> &mut Announcements {
        &mut self.announced
    }

    pub(crate) fn shrink(&mut self) {
        self.queues.shrink();
    }
}
