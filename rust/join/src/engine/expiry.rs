//! What leaves the state when watermarks move, or when the last join of a stream set is removed.

use super::Engine;
use crate::plan::population::Population;
use crate::plan::stream_sets::StreamSetId;
use crate::state::State;
use crate::time::watermarks::StreamSlot;
use std::cmp::Reverse;

impl Engine {
    /// Adopts the stream sets of a population, and frees what only removed stream sets needed. This must precede any
    /// other use of the state with that population.
    #[inline]
    pub(crate) fn follow(&mut self, population: &Population) {
        if !self.state.watermarks.follows(population.stream_sets()) {
            self.change_stream_sets(population);
        }
    }

    fn change_stream_sets(&mut self, population: &Population) {
        // A new stream set may be slower. It must not find ids that a saved state would have left out.
        self.state.seen.expire_all(|slot| self.state.watermarks.remembered_from(slot));
        self.state.watermarks.follow(population.stream_sets());
        self.totals.renew(population, &mut self.state.timers);
        self.quiet.renew(population, &mut self.state.timers);
        self.watching().drop_orphaned_watches();
        self.state.timers.shrink();
        self.state.missed.retain(|set| self.state.watermarks.set(set).is_some());
        for slot in 0..self.state.expiry.heaps.len() {
            if self.state.watermarks.slowest_reader(slot).is_none() {
                self.expire_tuples(population, slot, i64::MAX);
            }
        }
    }

    /// Moves the watermarks to their targets, and frees what they have passed. The timers before the targets have fired.
    pub(crate) fn move_watermarks(&mut self, population: &Population) {
        let moved = self
            .state
            .watermarks
            .commit(|watermarks, set| self.deadlines.open_from(&self.state.timers, watermarks, set));
        for slot in moved.streams {
            self.state.seen.expire(slot, self.state.watermarks.remembered_from(slot));
            self.expire_tuples(population, slot, self.state.watermarks.slowest_reader(slot).unwrap_or(i64::MAX));
        }
        for (set, watermark) in moved.sets.iter().copied() {
            self.watching().end_watches(set, watermark);
            if !self.deadlines.watches.silences.is_empty() {
                self.deadlines.watches.silences.expire(set, self.judged_until(Some(set), watermark));
            }
            self.totals.expire(set, watermark, &mut self.state.timers);
            if self.quiet.len() > 0 {
                self.quiet.expire(set, self.judged_until(Some(set), watermark), &mut self.state.timers);
            }
            if !self.state.missed.is_empty() {
                self.state.missed.expire(set, self.judged_until(Some(set), watermark));
            }
        }
        if !self.state.missed.is_empty() && population.late_readers.is_empty() {
            self.state.missed.retain(|_| false);
        }
        if !self.state.possible_losses.is_empty()
            && !moved.sets.is_empty()
            && let Some(watermark) = self.state.watermarks.lowest()
        {
            self.state.possible_losses.expire(self.judged_until(None, watermark));
        }
    }

    /// The windows that end before this time have been judged at a watermark, although pauses postpone their timers.
    /// These are the windows of one stream set, or else of all.
    fn judged_until(&self, set: Option<StreamSetId>, watermark: i64) -> i64 {
        let State { timers, watermarks, .. } = &self.state;
        let fired_until = match set.and_then(|id| watermarks.set(id)) {
            Some(set) => self.deadlines.fired_until_of(timers, watermarks, set, watermark),
            None => self.deadlines.fired_until(timers, watermark),
        };
        fired_until.saturating_sub(self.deadlines.pauses.longest_delay(watermark))
    }

    /// Lets go of the replies that are kept only as near misses, before they can cost a document its room. Gives
    /// whether that has begun just now.
    #[inline]
    pub(crate) fn make_room(&mut self, population: &Population) -> bool {
        let eighths = if self.state.expiry.is_tight { 6 } else { 7 };
        let is_tight =
            population.has_deadlines() && self.memory_bytes() > self.state.settings.state_bytes / 8 * eighths;
        if std::mem::replace(&mut self.state.expiry.is_tight, is_tight) || !is_tight {
            return false;
        }
        self.expire_needless(population);
        let mut sets = self.state.watermarks.sets().iter();
        self.state.settings.grace_us > 0 && sets.any(|set| population.stream_sets().has_absences(set.id))
    }

    /// Has each tuple expire as soon as its readers allow, and lets go of those that are due by that.
    pub(super) fn expire_needless(&mut self, population: &Population) {
        let grace = self.state.expiry.grace(&self.state.settings);
        for slot in 0..self.state.expiry.heaps.len() {
            let mut entries = std::mem::take(&mut self.state.expiry.heaps[slot]).into_vec();
            for Reverse((until, id, serial)) in &mut entries {
                let Some(tuple) = self.state.tuples.get(*id).filter(|kept| kept.serial == *serial) else { continue };
                let look_back = population.timed_readers(tuple.source).and_then(|own| own.look_back(grace));
                let feeds = population.parts().sources.get(tuple.source).is_some_and(|own| !own.feeds.spans.is_empty());
                if look_back.is_some() || feeds {
                    let needed = population.needed_until(tuple, &self.state.values).unwrap_or(i64::MIN);
                    *until = needed.max(tuple.time.saturating_add(look_back.unwrap_or(0))).min(*until);
                }
            }
            self.state.expiry.heaps[slot] = entries.into();
            let watermark = self.state.watermarks.slowest_reader(slot).unwrap_or(i64::MAX);
            self.expire_tuples(population, slot, watermark);
        }
    }

    fn expire_tuples(&mut self, population: &Population, slot: StreamSlot, watermark: i64) {
        while let Some((tuple, serial)) = self.state.expiry.pop(slot, watermark) {
            let Some(kept) = self.state.tuples.get(tuple).filter(|kept| kept.serial == serial) else { continue };
            if let Some(until) = self.state.deferred.held_until(population, kept, watermark) {
                self.state.expiry.push(slot, until, tuple, serial);
            } else if self.deadlines.watches.is_pinned(tuple) {
                self.deadlines.watches.hold_outlived(tuple);
                self.watching().release_unpinned();
            } else {
                self.state.counters.expired += 1;
                self.state.expire(tuple);
            }
        }
    }
}
