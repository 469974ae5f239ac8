//! Applies a runner's report on its inputs: starts and ends pauses, moves frontiers, and releases held timers.

use super::frontiers::{Frontier, RETRY_PERIOD_US};
use super::pauses::{Outages, PAUSE_RETENTION_US};
use super::timers::Timers;
use super::waiting::Waiting;
use super::watermarks::Watermarks;
use crate::plan::population::Population;
use crate::plan::streams::flows::{StreamFlows, StreamSelector, streams_of};
use std::collections::BTreeSet;
use std::sync::Arc;

#[derive(Clone, Copy, Debug)]
pub(crate) struct ReportEffect {
    /// Whether an answer may depend on the report.
    pub(crate) is_changed: bool,
    /// Whether frontiers have moved, so that some kept replies may no longer be needed.
    pub(crate) has_moved_frontiers: bool,
    /// Whether late requests are expected from now on, so that the stored replies must be kept.
    pub(crate) starts_keeping_replies: bool,
}

impl Waiting {
    /// Applies a report, and drops the pauses that no open deadline needs. Released timers return to `timers`.
    pub(crate) fn apply_report(
        &mut self,
        population: &Population,
        flows: &StreamFlows,
        watermarks: &Watermarks,
        timers: &mut Timers,
        outages: &Outages,
    ) -> ReportEffect {
        if let Some((window, lowest)) = population.longest_deadline_window().zip(watermarks.lowest()) {
            let fired_until = self.fired_until(timers, lowest);
            self.pauses.expire(window, fired_until.saturating_sub(PAUSE_RETENTION_US));
        }
        let has_changed_pauses = self.pauses.start_and_end(flows, outages);
        let dated = outages.dated.iter().flat_map(|stream| flows.with_derived(stream)).collect();
        let dated_before = std::mem::replace(&mut self.pauses.dated, dated);
        let kept_before = self.frontiers.kept_since;
        let has_moved_frontiers = self.move_frontiers(population, flows, watermarks, timers, outages);
        let has_changed_separate = self.set_separate(&outages.separate);
        if self.has_plain_gaps() {
            self.pauses.dated.clear();
        }
        ReportEffect {
            is_changed: has_changed_pauses
                || has_changed_separate
                || has_moved_frontiers
                || self.pauses.dated != dated_before,
            has_moved_frontiers,
            starts_keeping_replies: kept_before.is_none() && self.frontiers.kept_since.is_some(),
        }
    }

    /// Adopts the separate streams that have a frontier. Returns whether they have changed.
    fn set_separate(&mut self, reported: &[String]) -> bool {
        let reported: BTreeSet<&str> = reported.iter().map(String::as_str).collect();
        let streams = self.frontiers.per_stream.iter().filter_map(|frontier| frontier.stream.clone());
        let separate = streams.filter(|stream| reported.contains(&**stream)).collect();
        std::mem::replace(&mut self.frontiers.separate, separate) != self.frontiers.separate
    }

    /// Adopts the frontiers of a report, and releases the held timers that they pass. Returns false, and changes
    /// nothing, if no document follows and no deadline is affected.
    fn move_frontiers(
        &mut self,
        population: &Population,
        flows: &StreamFlows,
        watermarks: &Watermarks,
        timers: &mut Timers,
        outages: &Outages,
    ) -> bool {
        let (mut requests, mut awaited) = (BTreeSet::<StreamSelector>::new(), BTreeSet::<StreamSelector>::new());
        let mut sets = BTreeSet::new();
        for (source, _) in population.parts().sources.iter() {
            let watched = population.watch_plan(source).into_iter().flat_map(|watch_plan| watch_plan.shapes.iter());
            sets.extend(watched.filter(|(awaited, _)| !awaited.is_next).map(|(_, shapes)| shapes[0].stream_set));
            if let Some(watch_plan) =
                population.watch_plan(source).filter(|watch_plan| !watch_plan.request_streams.is_empty())
            {
                requests.extend(watch_plan.request_streams.keys().cloned());
                awaited.extend(streams_of(population, [source]));
            }
        }
        let before = &self.frontiers.per_stream;
        let frontiers = outages.read.iter().map(|(stream, time)| {
            let stream: StreamSelector = stream.as_deref().map(Arc::from);
            let known = || before.iter().find(|frontier| frontier.stream == stream).map(|frontier| frontier.time);
            let fed = sets.iter().filter_map(|id| watermarks.set(*id));
            let fed = fed.filter(|set| watermarks.reaches(stream.as_deref(), set));
            let time =
                time.or_else(known).or_else(|| fed.map(|set| watermarks.watermark(set.id)).min()).unwrap_or(i64::MIN);
            Frontier {
                fed_streams: stream.as_deref().map(|name| flows.with_derived(name)).unwrap_or_default(),
                stream,
                time,
            }
        });
        let feeds = |frontier: &Frontier, streams: &BTreeSet<StreamSelector>| {
            streams.iter().any(|read| frontier.feeds(read.as_deref()))
        };
        let frontiers: Vec<Frontier> =
            frontiers.filter(|frontier| feeds(frontier, &requests) || feeds(frontier, &awaited)).collect();
        let is_used = !awaited.is_empty();
        let mut moves = vec![(i64::MIN, i64::MAX)];
        let [old, new] = [before, &frontiers]
            .map(|frontiers| frontiers.iter().map(|frontier| (&frontier.stream, &frontier.fed_streams)));
        if is_used == self.frontiers.is_used && old.eq(new) {
            let times =
                before.iter().zip(&frontiers).map(|(old, new)| (old.time.min(new.time), old.time.max(new.time)));
            moves = times.filter(|(from, to)| from < to).collect();
        }
        let has_timer =
            |from, to| [&*timers, &self.held_timers].iter().any(|timers| timers.within(from, to).next().is_some());
        let retries = outages.down.iter().map(|(_, to)| to.saturating_add(RETRY_PERIOD_US));
        let retried_until =
            retries.chain(self.frontiers.retried_until).max().filter(|until| is_used && outages.now < *until);
        if retried_until == self.frontiers.retried_until
            && !moves.iter().any(|&(from, to)| outages.documents_follow || has_timer(from, to))
        {
            return false;
        }
        let released: Vec<_> = moves.into_iter().flat_map(|(from, to)| self.held_timers.within(from, to)).collect();
        for (set, timer) in released {
            self.held_timers.remove(set, timer);
            timers.insert(set, timer);
        }
        // No reply from the largest watermark on has expired yet.
        let watermark = sets.iter().map(|set| watermarks.watermark(*set)).fold(i64::MIN, i64::max);
        let kept_since = self.frontiers.kept_since;
        let unread =
            frontiers.iter().filter(|frontier| feeds(frontier, &requests)).map(|frontier| frontier.time.min(watermark));
        let wanted = unread.chain(retried_until.map(|_| i64::MIN)).min();
        // These times never fall, because dropped replies do not come back.
        let kept_for = requests.iter().filter_map(|read| {
            let unread = frontiers
                .iter()
                .filter(|frontier| frontier.feeds(read.as_deref()))
                .map(|frontier| frontier.time.min(watermark))
                .min();
            let unread = unread.or_else(|| self.frontiers.kept_since_by_stream.get(read).copied())?;
            let wanted = retried_until.map_or(unread, |_| i64::MIN);
            Some((read.clone(), wanted.max(self.frontiers.kept_after(read).unwrap_or(watermark))))
        });
        self.frontiers.kept_since_by_stream = kept_for.collect();
        self.frontiers.kept_since = wanted.map(|wanted| wanted.max(kept_since.unwrap_or(watermark)));
        (self.frontiers.is_used, self.frontiers.per_stream, self.frontiers.retried_until) =
            (is_used, frontiers, retried_until);
        true
    }
}
