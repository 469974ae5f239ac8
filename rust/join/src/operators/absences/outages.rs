//! Applies pauses (`time/pauses.rs`) to watches, so that an outage does not count towards the window of an absence.
//!
//! A timer is set as if no further pause came. If it then fires too early, it is set again, and its watch remembers the
//! delay. So a pause may be announced late, and still no window is skipped or reported twice.

use super::AbsenceOperator;
use super::packed::FlatTuple;
use super::watches::WatchId;
use crate::plan::population::Population;
use crate::plan::streams::flows::StreamSelector;
use crate::state::tuples::tuple::Tuple;
use crate::time::pauses::{Outages, PAUSE_RETENTION_US};
use crate::time::timers::TimerTask;
use std::collections::BTreeMap;

impl AbsenceOperator<'_> {
    /// Starts and ends pauses, and moves frontiers. Returns whether an answer may depend on the change. All deadlines
    /// before `fired_until` have fired, so older pauses can be dropped.
    pub(crate) fn apply_outages(
        &mut self,
        population: &Population,
        outages: &Outages,
        fired_until: Option<i64>,
    ) -> bool {
        if let Some((window, fired_until)) = population.longest_deadline_window().zip(fired_until) {
            self.pauses.expire(window, fired_until.saturating_sub(PAUSE_RETENTION_US));
        }
        let flows = self.state.flows(population);
        let (pauses, mut is_changed) = (&mut *self.pauses, false);
        let mut lasting: BTreeMap<StreamSelector, i64> = BTreeMap::new();
        for (stream, since) in outages.lasting.iter().filter_map(|(stream, since)| Some((stream.as_ref()?, *since))) {
            for read in flows.with_derived(stream).into_iter().map(Some).chain([None]) {
                pauses.by_stream.entry(read.clone()).or_insert_with(|| pauses.common.clone());
                lasting.entry(read).and_modify(|known| *known = since.min(*known)).or_insert(since);
            }
        }
        let common = outages.lasting.iter().filter(|(stream, _)| stream.is_none()).map(|(_, since)| *since).min();
        let of_streams = pauses.by_stream.iter_mut().map(|(read, spans)| (spans, lasting.get(read).copied()));
        let all = of_streams
            .chain([(&mut pauses.common, None)])
            .map(|(spans, since)| (spans, since.into_iter().chain(common).min()));
        for (spans, since) in all.chain([(&mut pauses.down, None)]) {
            outages.down.iter().for_each(|(from, to)| is_changed |= spans.add(*from, *to));
            is_changed |= spans.set_lasting(since, outages.now);
        }
        pauses.now = Some(outages.now);
        let dated = outages.dated.iter().flat_map(|stream| flows.with_derived(stream)).collect();
        let before = std::mem::replace(&mut pauses.dated, dated);
        is_changed |= self.move_frontiers(population, outages);
        if self.has_plain_gaps() {
            self.pauses.dated.clear();
        }
        is_changed || self.pauses.dated != before
    }

    /// Whether every gap is the difference of two timestamps.
    pub(super) fn has_plain_gaps(&self) -> bool {
        self.pauses.is_empty() && self.frontiers.is_empty()
    }

    /// Returns the time from a left tuple to a later right tuple. For an absence with an undated reply, this excludes
    /// pauses and the time that the reply may have waited in an input. Those are known only when the tuples first meet,
    /// so the watch stores the difference as the partner's credit.
    #[inline]
    pub(super) fn gap(&self, population: &Population, is_next: bool, left: &Tuple, right: &Tuple) -> i64 {
        if is_next || self.has_plain_gaps() {
            return right.time - left.time;
        }
        let stream = self.stream_of(right);
        if self.pauses.is_dated(stream) {
            return (right.time - left.time).max(1);
        }
        let earliest = right.time.min(self.frontiers.read_until(Some(stream))).max(left.time);
        (earliest - left.time - self.pauses.of_source(population, right.source).overlap(left.time, earliest)).max(1)
    }

    fn left_time(&self, id: WatchId) -> i64 {
        let watch = &self.watches.by_id[id];
        self.state.tuples.get(watch.left).map_or_else(|| FlatTuple::from_packed(&watch.packed).time(), |left| left.time)
    }

    /// Returns the end of a watch's `window`, assuming that lasting pauses end at `now`.
    pub(super) fn end_of_window(&self, population: &Population, id: WatchId, window: i64, now: i64) -> i64 {
        self.pauses.of_source(population, self.watches.by_id[id].awaited.source).end_after(
            self.left_time(id),
            window,
            now,
        )
    }

    /// The latest moment that the state knows of.
    pub(super) fn now(&self) -> i64 {
        self.state.watermarks.clock().max(self.pauses.now).unwrap_or(i64::MIN)
    }

    /// Returns the earliest due time, after postponing absences by the pauses so far.
    pub(crate) fn next_due(&self, population: &Population) -> Option<i64> {
        let mut first: Option<i64> = None;
        let all = [&self.state.timers, &self.watches.held_timers].into_iter();
        for queue in all.flat_map(|timers| timers.heads().map(|(_, set)| timers.iter_set(set))) {
            for timer in queue {
                if first.is_some_and(|first| first <= timer.due) {
                    break;
                }
                let mut due = timer.due;
                if let TimerTask::Absence(id) = timer.task() {
                    let window = due.saturating_sub(self.left_time(id) + self.watches.delay(id));
                    due = due.max(self.end_of_window(population, id, window, self.now()));
                }
                first = Some(first.map_or(due, |first| first.min(due)));
            }
        }
        first
    }
}
