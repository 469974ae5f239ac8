//! Snapshots: the segments and tombstones of a population at one moment.
//!
//! Every change clones the snapshot. That is cheap, because segments and blocks of tombstones are reference-counted.

use super::PopulationSegment;
use std::sync::Arc;

/// The version of a population's subscriptions. Each change adds 1, and a merge adds nothing.
pub type Generation = u64;

const BLOCK_BITS: usize = 1 << 15;

/// The removed subscriptions of a segment, as a bit set. Snapshots share its blocks, and a removal copies only the
/// block that it changes.
#[derive(Clone, Debug, Default)]
pub struct Tombstones {
    blocks: Vec<Option<Arc<[u64; BLOCK_BITS / 64]>>>,
    count: u32,
}

impl Tombstones {
    #[inline]
    pub fn count(&self) -> u32 {
        self.count
    }

    #[inline]
    pub fn contains(&self, subscription: u32) -> bool {
        let at = subscription as usize;
        match self.blocks.get(at / BLOCK_BITS) {
            Some(Some(block)) => block[at % BLOCK_BITS / 64] >> (at % 64) & 1 == 1,
            _ => false,
        }
    }

    pub fn memory_bytes(&self) -> usize {
        let blocks = self.blocks.iter().flatten().count() * (BLOCK_BITS / 8);
        blocks + self.blocks.capacity() * size_of::<Option<Arc<[u64; BLOCK_BITS / 64]>>>()
    }

    pub(super) fn insert(&mut self, subscription: u32) {
        let at = subscription as usize;
        if self.blocks.len() <= at / BLOCK_BITS {
            self.blocks.resize(at / BLOCK_BITS + 1, None);
        }
        let block = self.blocks[at / BLOCK_BITS].get_or_insert_with(|| Arc::new([0; BLOCK_BITS / 64]));
        let word = &mut Arc::make_mut(block)[at % BLOCK_BITS / 64];
        self.count += u32::from(*word >> (at % 64) & 1 == 0);
        *word |= 1 << (at % 64);
    }
}

/// A segment with its tombstones in one snapshot. A subscription without a tombstone is *live*.
#[derive(Debug)]
pub struct SnapshotSegment<S> {
    pub segment: Arc<S>,
    pub removed: Tombstones,
}

impl<S> Clone for SnapshotSegment<S> {
    fn clone(&self) -> Self {
        SnapshotSegment { segment: self.segment.clone(), removed: self.removed.clone() }
    }
}

impl<S: PopulationSegment> SnapshotSegment<S> {
    pub(super) fn new(segment: S) -> Self {
        SnapshotSegment { segment: Arc::new(segment), removed: Tombstones::default() }
    }

    /// Sets the tombstone of an id. Returns whether the id was live in this segment.
    pub(super) fn remove(&mut self, id: &str) -> bool {
        let found = self.find(id);
        if let Some(subscription) = found {
            self.removed.insert(subscription);
        }
        found.is_some()
    }

    pub(crate) fn live_count(&self) -> u32 {
        self.segment.subscription_count() - self.removed.count()
    }

    /// The number of the live subscription with this id.
    pub fn find(&self, id: &str) -> Option<u32> {
        self.segment.find(id).filter(|subscription| !self.removed.contains(*subscription))
    }

    /// The numbers of the live subscriptions.
    pub fn live(&self) -> impl Iterator<Item = u32> + '_ {
        (0..self.segment.subscription_count()).filter(|subscription| !self.removed.contains(*subscription))
    }
}

/// A consistent view of a population, which never changes once it is published.
///
/// Match results name a subscription by a position in `segments` and a number in that segment, so they are meaningful
/// only together with their snapshot.
#[derive(Debug)]
pub struct SnapshotOf<S> {
    pub generation: Generation,
    /// Oldest first.
    pub segments: Vec<SnapshotSegment<S>>,
}

impl<S> Clone for SnapshotOf<S> {
    fn clone(&self) -> Self {
        SnapshotOf { generation: self.generation, segments: self.segments.clone() }
    }
}

impl<S> Default for SnapshotOf<S> {
    fn default() -> Self {
        SnapshotOf { generation: 0, segments: Vec::new() }
    }
}

impl<S: PopulationSegment> SnapshotOf<S> {
    /// The number of live subscriptions.
    pub fn len(&self) -> usize {
        self.segments.iter().map(|entry| entry.live_count() as usize).sum()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Finds a live subscription. Returns the position of its segment, and its number in that segment.
    pub fn find(&self, id: &str) -> Option<(usize, u32)> {
        // Search the newest segment first, since recent registrations are looked up most often.
        self.segments.iter().enumerate().rev().find_map(|(number, entry)| Some((number, entry.find(id)?)))
    }
}
