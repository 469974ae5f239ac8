//! Finds the timers of undated documents in a stream set that lags (`time/mixed.rs`).
//!
//! They follow the time of arrival, and so fire before earlier timers of dated documents.

use super::Engine;
use crate::plan::streams::stream_sets::StreamSetId;
use crate::time::mixed::Lag;
use crate::time::timers::{Timer, TimerTask};
use crate::time::watermarks::StreamSetTime;

/// The search for the next due time gives up after this many timers of dated documents.
const MAX_SKIPPED: usize = 1024;

impl Engine {
    /// Returns the timers of undated documents that are due up to and including `end`, in order.
    pub(super) fn undated_timers(&self, set: &StreamSetTime, lag: Lag, end: i64) -> impl Iterator<Item = Timer> {
        let timers = self.state.timers.of_set_from(set.id, lag.search_from).take_while(move |timer| timer.due <= end);
        timers.filter(move |timer| self.is_undated(*timer, lag))
    }

    fn is_undated(&self, timer: Timer, lag: Lag) -> bool {
        timer.due > lag.dated_until
            || match timer.task() {
                TimerTask::Next(watch) | TimerTask::Absence(watch) => {
                    self.absences.watches.left_time(watch, &self.state) >= lag.undated_from
                }
                TimerTask::Total(series) => self.totals.first_time(series).is_none_or(|time| time >= lag.undated_from),
                TimerTask::Quiet => true,
            }
    }

    /// Whether a timer of an undated document must wait for an earlier timer of its series or of a stream set upstream.
    pub(super) fn must_wait(&self, timer: Timer, set: &StreamSetTime, lag: Lag) -> bool {
        let is_earlier = |id| {
            let is_publisher = self.state.watermarks.set(id).is_some_and(|upstream| upstream.rank < set.rank);
            let wins_tie = is_publisher && !matches!(timer.task(), TimerTask::Next(_));
            let first = self.first_timer_from(id, lag.undated_from);
            first.is_some_and(|due| due < timer.due || (due == timer.due && wins_tie))
        };
        matches!(timer.task(), TimerTask::Total(series) if self.totals.is_open_before(series, timer.due))
            || set.upstream.iter().copied().any(is_earlier)
    }

    fn first_timer_from(&self, set: StreamSetId, from: i64) -> Option<i64> {
        let queues = [&self.state.timers, &self.absences.waiting.held_timers];
        queues.into_iter().filter_map(|timers| Some(timers.of_set_from(set, from).next()?.due)).min()
    }

    /// Lets later searches start behind the timers of dated documents that the time of arrival has passed. A bucket
    /// may still load earlier timers.
    #[inline]
    pub(super) fn skip_dated_timers(&mut self) {
        if self.state.partition.is_some() {
            return;
        }
        let searched = self.state.watermarks.lagging().map(|(set, lag)| {
            let own = self.undated_timers(set, lag, lag.arrived_until).next();
            let held = self.absences.waiting.held_timers.of_set_from(set.id, lag.undated_from).next();
            let upstream = set.upstream.iter().filter_map(|id| self.first_timer_from(*id, lag.undated_from));
            let open = own.into_iter().chain(held).map(|timer| timer.due).chain(upstream);
            (set.id, open.fold(lag.arrived_until, i64::min))
        });
        for (set, time) in searched.collect::<Vec<_>>() {
            self.state.watermarks.skip_until(set, time);
        }
    }

    /// The time before which an advance by a clock fires no timer of a stream set; `None` if it has no timer.
    pub(super) fn first_due_by_clock(&self, set: &StreamSetTime) -> Option<i64> {
        let first = self.absences.waiting.first_due_of(&self.state.timers, set.id)?;
        let Some(lag) = self.state.watermarks.lag(set) else { return Some(first) };
        let mut timers = self.state.timers.of_set_from(set.id, lag.search_from).enumerate();
        let undated = timers.find(|(skipped, timer)| *skipped == MAX_SKIPPED || self.is_undated(*timer, lag));
        let held = self.absences.waiting.held_timers.of_set_from(set.id, lag.undated_from).next();
        let others = undated.map(|(_, timer)| timer).into_iter().chain(held).map(|timer| timer.due);
        Some(others.fold(first.saturating_add(lag.length), i64::min))
    }
}
