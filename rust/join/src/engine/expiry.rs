//! Frees state when watermarks move, when memory runs short, or when the last join of a stream set is removed.
//!
//! Tuples expire with the slowest reader of their stream, because stream sets share them. Watches, series and quiet
//! periods belong to one stream set, and expire with its watermark.

use super::Engine;
use crate::plan::population::Population;
use crate::plan::streams::stream_sets::StreamSetId;
use crate::state::State;
use crate::time::watermarks::StreamSlot;

impl Engine {
    /// Adopts the stream sets of a population, and frees what only removed stream sets needed. This must precede any
    /// other use of the state with that population.
    #[inline]
    pub(super) fn sync_with(&mut self, population: &Population) {
        if !self.state.watermarks.is_synced_with(population.stream_sets()) {
            self.change_stream_sets(population);
        }
        self.state.watermarks.measure_windows(population);
    }

    fn change_stream_sets(&mut self, population: &Population) {
        // A new stream set may be slower, which extends the detection of duplicates. It must not find ids that a saved
        // state would have left out.
        self.state.seen.expire_all(|slot| self.state.watermarks.remembered_from(slot));
        self.state.watermarks.sync_with(population.stream_sets());
        self.totals.sync_with(population, &mut self.state.timers);
        self.quiet.sync_with(population, &mut self.state.timers);
        self.absence_operator().drop_orphaned_watches();
        self.state.timers.shrink();
        self.state.missed.retain(|set| self.state.watermarks.set(set).is_some());
        for slot in 0..self.state.expiry.queues.len() {
            if self.state.watermarks.slowest_reader(slot).is_none() {
                self.expire_tuples(population, slot, i64::MAX);
            }
        }
    }

    /// Moves the watermarks to their targets, and frees what they have passed. The timers before the targets must have
    /// fired.
    pub(crate) fn move_watermarks(&mut self, population: &Population) {
        self.schedule_expiries();
        let State { watermarks, timers, .. } = &mut self.state;
        let moved = watermarks.commit(self.absences.earliest_open(timers), |watermarks, set| {
            self.absences.open_from(timers, watermarks, set)
        });
        for slot in moved.streams.iter().copied() {
            self.state.seen.expire(slot, self.state.watermarks.remembered_from(slot));
            self.expire_tuples(population, slot, self.state.watermarks.slowest_reader(slot).unwrap_or(i64::MAX));
        }
        for (set, watermark) in moved.sets.iter().copied() {
            self.absence_operator().expire_idle_watches(set, watermark);
            if !self.absences.watches.silences.is_empty() {
                self.absences.watches.silences.expire(set, self.decided_until(Some(set), watermark));
            }
            self.totals.expire(set, watermark, &mut self.state.timers);
            if self.quiet.len() > 0 {
                self.quiet.expire(population, set, self.decided_until(Some(set), watermark), &mut self.state.timers);
            }
            if !self.state.missed.is_empty() {
                self.state.missed.expire(set, self.decided_until(Some(set), watermark));
            }
        }
        if self.state.partition.as_ref().is_none_or(|bucket| bucket.is_table()) {
            self.state.sweep_lineage();
        }
        if !self.state.missed.is_empty() && population.late_readers.is_empty() {
            self.state.missed.retain(|_| false);
        }
        if !self.state.dates.is_empty()
            && let Some(watermark) = self.state.watermarks.lowest()
        {
            self.state.dates.expire(watermark);
        }
        let has_losses = !self.state.possible_losses.is_empty() || !self.state.lost_measures.is_empty();
        if has_losses
            && moved.has_moved
            && let Some(watermark) = self.state.watermarks.lowest()
        {
            let decided = self.decided_until(None, watermark);
            self.state.possible_losses.expire(decided);
            self.state.lost_measures.expire(decided);
        }
    }

    /// Tells the watermarks when state expires, so that they list only the stream sets and slots that need a visit.
    #[inline]
    fn schedule_expiries(&mut self) {
        let State { watermarks, expiry, missed, .. } = &mut self.state;
        expiry.announced.drain(..).for_each(|(slot, time)| watermarks.expect_tuple_expiry(slot, time));
        let [watches, silences] = self.absences.watches.announced_expiries();
        let [bursts, timelines] = self.quiet.announced_expiries();
        let series = self.totals.announced_expiries();
        for announced in [watches, silences, bursts, timelines, series, missed.announced_expiries()] {
            while let Some((set, time)) = announced.pop() {
                watermarks.expect_expiry(set, time);
            }
        }
    }

    /// Returns the time before which all windows of `set` (`None`: of all stream sets) have been decided. It lies
    /// before the watermark if frontiers or pauses have postponed timers.
    fn decided_until(&self, set: Option<StreamSetId>, watermark: i64) -> i64 {
        let State { timers, watermarks, .. } = &self.state;
        let fired_until = match set.and_then(|id| watermarks.set(id)) {
            Some(set) => self.absences.waiting.fired_until_of(timers, watermarks, set, watermark),
            None => self.absences.waiting.fired_until(timers, watermark),
        };
        fired_until.saturating_sub(self.absences.waiting.pauses.longest_delay(watermark))
    }

    /// Drops the replies that are kept only to mark absences as ties, before they can cause a document to be refused.
    /// This starts when the state is 7/8 full, and ends at 6/8. Returns true when it starts, so that the user is
    /// warned.
    #[inline]
    pub(super) fn make_room(&mut self, population: &Population) -> bool {
        let eighths = if self.state.expiry.is_nearly_full { 6 } else { 7 };
        let is_nearly_full =
            population.has_deadlines() && self.memory_bytes() > self.state.settings.state_bytes / 8 * eighths;
        if std::mem::replace(&mut self.state.expiry.is_nearly_full, is_nearly_full) || !is_nearly_full {
            return false;
        }
        self.shorten_expiries(population);
        let mut sets = self.state.watermarks.sets().iter();
        self.state.settings.grace_us > 0 && sets.any(|set| population.stream_sets().has_absences(set.id))
    }

    /// Recomputes the expiry of tuples that were kept longer for ties or for deferral, and frees those that are then
    /// due.
    pub(super) fn shorten_expiries(&mut self, population: &Population) {
        let grace = self.state.expiry.grace(&self.state.settings);
        for slot in 0..self.state.expiry.queues.len() {
            let mut entries: Vec<_> = std::mem::take(&mut self.state.expiry.queues[slot]).iter().copied().collect();
            for (until, id, serial) in &mut entries {
                let Some(tuple) = self.state.tuples.get(*id).filter(|stored| stored.serial == *serial) else {
                    continue;
                };
                let look_back = population.watch_plan(tuple.source).and_then(|watch_plan| watch_plan.look_back(grace));
                let feeds_chain = population
                    .parts()
                    .sources
                    .get(tuple.source)
                    .is_some_and(|source| !source.chain_uses.spans.is_empty());
                if look_back.is_some() || feeds_chain {
                    let needed = population.needed_until(tuple, &self.state.values).unwrap_or(i64::MIN);
                    *until = needed.max(tuple.time.saturating_add(look_back.unwrap_or(0))).min(*until);
                }
            }
            entries.into_iter().for_each(|entry| self.state.expiry.queues[slot].push(entry));
            let watermark = self.state.watermarks.slowest_reader(slot).unwrap_or(i64::MAX);
            self.expire_tuples(population, slot, watermark);
        }
    }

    /// Frees the tuples of a late document of the stream `slot` that have done their work, since no watermark moves.
    pub(super) fn expire_late_tuples(&mut self, population: &Population, slot: StreamSlot) {
        for slot in self.state.watermarks.slots_with_paths(slot) {
            self.expire_tuples(population, slot, self.state.watermarks.slowest_reader(slot).unwrap_or(i64::MIN));
        }
    }

    /// Frees the due tuples of a stream, except those that a deferred tuple or a watch still needs.
    fn expire_tuples(&mut self, population: &Population, slot: StreamSlot, watermark: i64) {
        while let Some((tuple, serial)) = self.state.expiry.pop(slot, watermark) {
            let Some(stored) = self.state.tuples.get(tuple).filter(|stored| stored.serial == serial) else { continue };
            if let Some(until) = self.state.deferred.held_until(population, stored, watermark) {
                self.state.expiry.push(slot, until, tuple, serial);
            } else if self.absences.watches.is_pinned(tuple) {
                self.absences.watches.mark_only_pinned(tuple);
                self.absence_operator().release_unpinned();
            } else {
                self.state.counters.expired += 1;
                self.state.remove_tuple(tuple);
            }
        }
    }
}
