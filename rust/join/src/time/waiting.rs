//! Decides how long deadlines wait for slow or failing inputs, by combining frontiers and pauses.
//!
//! If the input of the *replies* is slow, a due timer is held until the frontier passes it. If the input of the
//! *requests* is slow, a reply can *overtake* its request, and must be kept until that input has been read.

use super::frontiers::Frontiers;
use super::pauses::Pauses;
use super::timers::{Timer, TimerTask, Timers};
use super::watermarks::{StreamSetTime, Watermarks};
use crate::plan::parts::SourceId;
use crate::plan::population::Population;
use crate::plan::streams::flows::{StreamSelector, streams_of};
use crate::plan::streams::stream_sets::StreamSetId;

/// What the runner has reported on its inputs (`reports.rs`), and the timers that wait because of it.
#[derive(Debug, Default)]
pub(crate) struct Waiting {
    pub(crate) pauses: Pauses,
    pub(crate) frontiers: Frontiers,
    /// The timers that are due, but wait for a frontier. They are not among the timers of the state.
    pub(crate) held_timers: Timers,
}

impl Waiting {
    /// Holds the firing timer of an absence if a stream of its `replies` has not been read past the due time. Returns
    /// whether it did.
    pub(crate) fn hold_for_frontier(
        &mut self,
        population: &Population,
        replies: SourceId,
        set: StreamSetId,
        timer: Timer,
    ) -> bool {
        if self.frontiers.is_empty() || !matches!(timer.task(), TimerTask::Absence(_)) {
            return false;
        }
        let streams = streams_of(population, [replies]);
        let is_held = streams.iter().any(|stream| self.frontiers.read_until(stream.as_deref()) <= timer.due);
        if is_held {
            self.held_timers.insert(set, timer);
        }
        is_held
    }

    /// Whether every gap is the difference of two timestamps.
    pub(crate) fn has_plain_gaps(&self) -> bool {
        self.pauses.is_empty() && self.frontiers.is_empty()
    }

    /// Returns the positive time from a request at `from` to a reply at `to`, which has this source and stream. For an
    /// undated reply, this excludes pauses and the time that the reply may have waited in an input.
    pub(crate) fn reply_gap(&self, population: &Population, source: SourceId, stream: &str, from: i64, to: i64) -> i64 {
        if self.pauses.is_dated(stream) {
            return (to - from).max(1);
        }
        let earliest = to.min(self.frontiers.read_until(Some(stream))).max(from);
        (earliest - from - self.pauses.of_source(population, source).overlap(from, earliest)).max(1)
    }

    /// Returns the time after which a reply may have overtaken a request, given their streams (`None`: any), or
    /// `i64::MAX` if it cannot. Documents that may share an input keep their order, and so do dated requests.
    pub(crate) fn overtaken_since(&self, request: Option<&str>, reply: Option<&str>) -> i64 {
        let undated = self
            .frontiers
            .per_stream
            .iter()
            .filter(|frontier| frontier.stream.as_ref().is_some_and(|stream| !self.pauses.is_dated(stream)));
        let of_request = undated
            .filter(|frontier| frontier.feeds(request) && reply.is_none_or(|reply| !frontier.feeds(Some(reply))));
        of_request.map(|frontier| frontier.time).fold(i64::MAX, i64::min)
    }

    /// Whether an undated document that is read now may have waited in its input since before a request at `time`,
    /// given their streams. If one input may carry both streams, the documents keep the order in which they were read.
    pub(crate) fn may_precede(&self, partner: &str, request: &str, time: i64) -> bool {
        [partner, request].iter().any(|stream| self.frontiers.separate.contains(*stream))
            && !self.pauses.is_dated(partner)
            && self.overtaken_since(Some(partner), Some(request)) <= time
    }

    /// Returns the time after which replies are needed for the unread requests of a stream, or `i64::MAX` if none is.
    pub(crate) fn replies_needed_after(&self, requests: &StreamSelector) -> i64 {
        self.overtaken_since(requests.as_deref(), None).min(self.frontiers.kept_after(requests).unwrap_or(i64::MAX))
    }

    /// The latest moment that a document or a report has shown.
    pub(crate) fn now(&self, watermarks: &Watermarks) -> i64 {
        watermarks.clock().max(self.pauses.now).unwrap_or(i64::MIN)
    }

    /// Returns the earliest due time, after postponing absences. `postponed` maps a watch and the due time of its timer
    /// to the end of its window.
    pub(crate) fn next_due(&self, timers: &Timers, postponed: impl Fn(u32, i64) -> i64) -> Option<i64> {
        let mut first: Option<i64> = None;
        let all = [timers, &self.held_timers].into_iter();
        for queue in all.flat_map(|timers| timers.heads().map(|(_, set)| timers.iter_set(set))) {
            for timer in queue {
                if first.is_some_and(|first| first <= timer.due) {
                    break;
                }
                let mut due = timer.due;
                if let TimerTask::Absence(id) = timer.task() {
                    due = due.max(postponed(id, due));
                }
                first = Some(first.map_or(due, |first| first.min(due)));
            }
        }
        first
    }

    /// Returns the earliest timestamp that a future result of the stream set's timers can have. Held timers count until
    /// a hold has ended. `delay` returns by how much pauses have postponed the timer of a watch.
    pub(crate) fn open_from(
        &self,
        timers: &Timers,
        watermarks: &Watermarks,
        set: StreamSetId,
        delay: impl Fn(u32) -> i64,
    ) -> Option<i64> {
        let held = self.held_timers.first_of(set).filter(|_| !watermarks.has_lost_hold(set));
        let stated = |timer: Timer| match timer.task() {
            TimerTask::Absence(id) if self.pauses.has_only_dated(watermarks, set) => timer.due - delay(id),
            _ => timer.due,
        };
        timers.first_of(set).into_iter().chain(held).map(stated).min()
    }

    /// The earliest due time, including held timers.
    pub(crate) fn first_due(&self, timers: &Timers) -> Option<i64> {
        [timers, &self.held_timers].into_iter().filter_map(|queue| Some(queue.first()?.due)).min()
    }

    pub(crate) fn first_due_of(&self, timers: &Timers, set: StreamSetId) -> Option<i64> {
        [timers, &self.held_timers].into_iter().filter_map(|queue| Some(queue.first_of(set)?.due)).min()
    }

    /// Returns the time before which all deadlines have fired. That is the watermark, unless an earlier deadline is
    /// held or a late request may still open one.
    pub(crate) fn fired_until(&self, timers: &Timers, watermark: i64) -> i64 {
        let open = self.first_due(timers).filter(|_| self.frontiers.is_used);
        open.into_iter().chain(self.frontiers.kept_since).fold(watermark, i64::min)
    }

    /// Like [`Self::fired_until`], but considers only the streams that can reach `set`.
    pub(crate) fn fired_until_of(
        &self,
        timers: &Timers,
        watermarks: &Watermarks,
        set: &StreamSetTime,
        watermark: i64,
    ) -> i64 {
        if !self.frontiers.is_used {
            return watermark;
        }
        let open = set.upstream.iter().chain([&set.id]).filter_map(|id| self.first_due_of(timers, *id));
        let late = watermarks.origin_streams(set).filter_map(|stream| self.frontiers.earliest_late_request(stream));
        open.chain(late).fold(watermark, i64::min)
    }
}
