//! What leaves the state when watermarks move, or when the last join of a stream set is removed.

use super::population::Population;
use super::state::{Settings, State};
use super::time::watermarks::StreamSlot;
use super::values::TupleId;
use std::cmp::Reverse;
use std::collections::BinaryHeap;

/// The last watermark at which a tuple is needed, the tuple, and its serial.
type Entry = Reverse<(i64, TupleId, u64)>;

/// For each stream, its tuples in the order in which they expire. A tuple that never expires is not listed.
#[derive(Debug, Default)]
pub(super) struct Expiry {
    heaps: Vec<BinaryHeap<Entry>>,
    /// Whether the state is too full to keep replies that could only make an absence uncertain.
    is_tight: bool,
}

impl Expiry {
    /// For how long replies are kept as near misses.
    pub(super) fn grace(&self, settings: &Settings) -> i64 {
        if self.is_tight { 0 } else { settings.grace_us }
    }

    pub(super) fn push(&mut self, slot: StreamSlot, until: i64, tuple: TupleId, serial: u64) {
        if self.heaps.len() <= slot {
            self.heaps.resize_with(slot + 1, BinaryHeap::new);
        }
        self.heaps[slot].push(Reverse((until, tuple, serial)));
    }

    /// Takes out a tuple of a stream that a watermark has passed; gives the tuple and its serial.
    fn pop(&mut self, slot: StreamSlot, watermark: i64) -> Option<(TupleId, u64)> {
        let heap = self.heaps.get_mut(slot)?;
        heap.peek().filter(|Reverse((until, ..))| *until < watermark)?;
        heap.pop().map(|Reverse((_, tuple, serial))| (tuple, serial))
    }

    /// Takes out the tuples after a serial.
    pub(super) fn truncate(&mut self, last_serial: u64) {
        self.heaps.iter_mut().for_each(|heap| heap.retain(|Reverse((_, _, serial))| *serial <= last_serial));
    }

    /// The serial of each tuple, with the last watermark at which the tuple is needed.
    pub(super) fn iter(&self) -> impl Iterator<Item = (u64, i64)> {
        self.heaps.iter().flatten().map(|Reverse((until, _, serial))| (*serial, *until))
    }
}

impl State {
    /// Adopts the stream sets of a population, and frees what only removed stream sets needed. This must precede any
    /// other use of the state with that population.
    #[inline]
    pub(super) fn follow(&mut self, population: &Population) {
        if !self.watermarks.follows(population.stream_sets()) {
            self.change_stream_sets(population);
        }
    }

    fn change_stream_sets(&mut self, population: &Population) {
        // A new stream set may be slower. It must not find ids that a saved state would have left out.
        self.seen.expire_all(|slot| self.watermarks.remembered_from(slot));
        self.watermarks.follow(population.stream_sets());
        self.totals.renew(population, &mut self.timers);
        self.drop_orphaned_watches();
        self.timers.shrink();
        for slot in 0..self.expiry.heaps.len() {
            if self.watermarks.slowest_reader(slot).is_none() {
                self.expire_tuples(slot, i64::MAX);
            }
        }
    }

    /// Moves the watermarks to their targets, and frees what they have passed. The timers before the targets have fired.
    pub(super) fn move_watermarks(&mut self) {
        let moved = self.watermarks.commit(|watermarks, set| self.watches.open_from(&self.timers, watermarks, set));
        for slot in moved.streams {
            self.seen.expire(slot, self.watermarks.remembered_from(slot));
            self.expire_tuples(slot, self.watermarks.slowest_reader(slot).unwrap_or(i64::MAX));
        }
        for (set, watermark) in moved.sets.iter().copied() {
            self.end_watches(set, watermark);
            self.totals.expire(set, watermark, &mut self.timers);
        }
        if !self.doubts.is_empty()
            && !moved.sets.is_empty()
            && let Some(watermark) = self.watermarks.lowest()
        {
            self.doubts.expire(self.fired_until(watermark).saturating_sub(self.pauses.longest_delay(watermark)));
        }
    }

    /// Lets go of the replies that are kept only as near misses, before they can cost a document its room.
    #[inline]
    pub(super) fn make_room(&mut self, population: &Population) {
        let eighths = if self.expiry.is_tight { 6 } else { 7 };
        let is_tight = population.has_deadlines() && self.memory_bytes() > self.settings.state_bytes / 8 * eighths;
        if std::mem::replace(&mut self.expiry.is_tight, is_tight) || !is_tight {
            return;
        }
        for slot in 0..self.expiry.heaps.len() {
            let mut entries = std::mem::take(&mut self.expiry.heaps[slot]).into_vec();
            for Reverse((until, id, serial)) in &mut entries {
                let Some(tuple) = self.tuples.get(*id).filter(|kept| kept.serial == *serial) else { continue };
                if let Some(look_back) = population.timed_readers(tuple.source).and_then(|own| own.look_back(0)) {
                    let needed = population.needed_until(tuple, &self.values).unwrap_or(i64::MIN);
                    *until = needed.max(tuple.time.saturating_add(look_back)).min(*until);
                }
            }
            self.expiry.heaps[slot] = entries.into();
            self.expire_tuples(slot, self.watermarks.slowest_reader(slot).unwrap_or(i64::MAX));
        }
    }

    fn expire_tuples(&mut self, slot: StreamSlot, watermark: i64) {
        while let Some((tuple, serial)) = self.expiry.pop(slot, watermark) {
            if self.tuples.get(tuple).is_none_or(|kept| kept.serial != serial) {
                continue;
            }
            if self.watches.is_pinned(tuple) {
                self.watches.hold_outlived(tuple);
                self.release_unpinned();
            } else {
                self.counters.expired += 1;
                self.expire(tuple);
            }
        }
    }
}
