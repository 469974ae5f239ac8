//! Applies frontiers (`time/frontiers.rs`) to watches, so that a slow input causes no false absence.
//!
//! If the input of the *replies* is slow, a due timer is held until the frontier passes it. If the input of the
//! *requests* is slow, a reply can *overtake* its request. Such replies are pinned, and are shown to the request's
//! watch when it opens.

use super::watches::WatchId;
use super::{AbsenceOperator, AbsenceState};
use crate::ids::TupleId;
use crate::plan::absences::shapes::WatchPlan;
use crate::plan::identity::stable_names::StableNames;
use crate::plan::parts::{OperandId, SourceId};
use crate::plan::population::Population;
use crate::plan::streams::flows::{StreamSelector, streams_of};
use crate::plan::streams::stream_sets::StreamSetId;
use crate::state::tuples::tuple::Tuple;
use crate::state::uncertainty::possible_losses::pattern_node_subject;
use crate::time::frontiers::{Frontier, RETRY_PERIOD_US};
use crate::time::pauses::Outages;
use crate::time::timers::{Timer, TimerTask, Timers};
use crate::time::watermarks::{StreamSetTime, Watermarks};
use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;

/// The replies that wait for their requests take at most `state_bytes` divided by this.
const REPLY_MEMORY_DIVISOR: usize = 4;
/// The streams of the requests for which the tuples of a source are kept: as their replies, or as twins of their
/// replies.
fn request_streams(population: &Population, source: SourceId) -> impl Iterator<Item = StreamSelector> {
    let watch_plan = population.watch_plan(source);
    let as_requests = watch_plan.filter(|watch_plan| watch_plan.opens_absences() && watch_plan.look_back(0).is_some());
    let awaiting = watch_plan.into_iter().flat_map(|watch_plan| watch_plan.request_streams.keys().cloned());
    awaiting.chain(as_requests.into_iter().flat_map(move |_| streams_of(population, [source])))
}

impl AbsenceOperator<'_> {
    /// Adopts the frontiers of a report, releases the held timers that they pass, and unpins the replies that are no
    /// longer needed. Returns false, and changes nothing, if no document follows and no deadline is affected.
    pub(super) fn move_frontiers(&mut self, population: &Population, outages: &Outages) -> bool {
        let (mut requests, mut awaited) = (BTreeSet::<StreamSelector>::new(), BTreeSet::<StreamSelector>::new());
        let mut sets = BTreeSet::new();
        for (source, _) in population.parts().sources.iter() {
            let watched = population.watch_plan(source).into_iter().flat_map(|watch_plan| &watch_plan.shapes);
            sets.extend(watched.filter(|(awaited, _)| !awaited.is_next).map(|(_, shapes)| shapes[0].stream_set));
            if let Some(watch_plan) =
                population.watch_plan(source).filter(|watch_plan| !watch_plan.request_streams.is_empty())
            {
                requests.extend(watch_plan.request_streams.keys().cloned());
                awaited.extend(streams_of(population, [source]));
            }
        }
        let (flows, before) = (self.state.flows(population), &self.frontiers.per_stream);
        let frontiers = outages.read.iter().map(|(stream, time)| {
            let stream: StreamSelector = stream.as_deref().map(Arc::from);
            let known = || before.iter().find(|frontier| frontier.stream == stream).map(|frontier| frontier.time);
            let fed = sets.iter().filter_map(|id| self.state.watermarks.set(*id));
            let fed = fed.filter(|set| self.state.watermarks.reaches(stream.as_deref(), set));
            let time = time
                .or_else(known)
                .or_else(|| fed.map(|set| self.state.watermarks.watermark(set.id)).min())
                .unwrap_or(i64::MIN);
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
        let has_timer = |from, to| {
            [&self.state.timers, &self.watches.held_timers]
                .iter()
                .any(|timers| timers.within(from, to).next().is_some())
        };
        let retries = outages.down.iter().map(|(_, to)| to.saturating_add(RETRY_PERIOD_US));
        let retried_until =
            retries.chain(self.frontiers.retried_until).max().filter(|until| is_used && outages.now < *until);
        if retried_until == self.frontiers.retried_until
            && !moves.iter().any(|&(from, to)| outages.documents_follow || has_timer(from, to))
        {
            return false;
        }
        let released: Vec<_> =
            moves.into_iter().flat_map(|(from, to)| self.watches.held_timers.within(from, to)).collect();
        for (set, timer) in released {
            self.watches.held_timers.remove(set, timer);
            self.state.timers.insert(set, timer);
        }
        // No reply from the largest watermark on has expired yet.
        let watermark = sets.iter().map(|set| self.state.watermarks.watermark(*set)).fold(i64::MIN, i64::max);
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
        if kept_since.is_none() && wanted.is_some() {
            self.keep_existing_replies(population);
        }
        for source in self.frontiers.replies.keys().copied().collect::<Vec<_>>() {
            let since = |read: StreamSelector| {
                self.overtaken_since(read.as_deref(), None).min(self.frontiers.kept_after(&read).unwrap_or(i64::MAX))
            };
            let needed = request_streams(population, source).map(since).fold(i64::MAX, i64::min);
            while self.frontiers.replies.get(&source).and_then(BTreeSet::first).is_some_and(|(end, _)| *end <= needed) {
                self.drop_oldest_reply(source);
            }
        }
        self.release_unpinned();
        true
    }

    /// Moves a firing timer to the held timers if the stream of its replies has not been read past the due time.
    /// Returns whether it did.
    pub(super) fn hold_for_frontier(&mut self, population: &Population, id: WatchId) -> bool {
        let watch = &self.watches.by_id[id];
        if self.frontiers.is_empty() || watch.awaited.is_next {
            return false;
        }
        let streams = streams_of(population, [watch.awaited.source]);
        let is_held = streams.iter().any(|stream| self.frontiers.read_until(stream.as_deref()) <= watch.due);
        if let Some(timer) = watch.timer(id).filter(|_| is_held) {
            self.watches.held_timers.insert(watch.stream_set, timer);
        }
        is_held
    }

    /// The stream of the document whose timestamp a tuple has.
    pub(super) fn stream_of(&self, tuple: &Tuple) -> &str {
        let latest =
            tuple.roots.iter().map(|root| &self.state.documents[root.document]).max_by_key(|document| document.time);
        latest.and_then(|document| document.stream.as_deref()).unwrap_or_default()
    }

    /// Returns the time after which a reply may have overtaken a request, given their streams (`None`: any), or
    /// `i64::MAX` if it cannot. Documents that may share an input keep their order, and so do dated requests.
    fn overtaken_since(&self, request: Option<&str>, reply: Option<&str>) -> i64 {
        let undated = self
            .frontiers
            .per_stream
            .iter()
            .filter(|frontier| frontier.stream.as_ref().is_some_and(|stream| !self.pauses.is_dated(stream)));
        let of_request = undated
            .filter(|frontier| frontier.feeds(request) && reply.is_none_or(|reply| !frontier.feeds(Some(reply))));
        of_request.map(|frontier| frontier.time).fold(i64::MAX, i64::min)
    }

    /// Whether a tuple is a reply that may have overtaken a request which is still in an input.
    fn may_overtake(&self, population: &Population, id: TupleId) -> bool {
        let tuple = &self.state.tuples[id];
        let stream = Some(self.stream_of(tuple));
        let Some(watch_plan) = population.watch_plan(tuple.source) else { return false };
        let latest = tuple.time.saturating_add(watch_plan.look_back(0).unwrap_or(0));
        watch_plan.request_streams.keys().any(|read| self.overtaken_since(read.as_deref(), stream) < latest)
    }

    /// Pins a tuple if it is a reply whose request may still be on its way.
    fn add_reply(&mut self, population: &Population, watch_plan: &WatchPlan, id: TupleId) {
        let tuple = &self.state.tuples[id];
        let end = watch_plan
            .look_back(self.state.settings.grace_us)
            .map_or(tuple.time, |look_back| (tuple.time + 1).saturating_add(look_back));
        let is_awaited = |read: StreamSelector| self.frontiers.kept_after(&read).is_some_and(|since| since < end);
        let is_needed = watch_plan
            .concerns_requests(self.state.documents[tuple.roots[0].document].tuple_count as usize)
            && (request_streams(population, tuple.source).any(is_awaited) || self.may_overtake(population, id));
        if is_needed && self.frontiers.replies.entry(tuple.source).or_default().insert((end, id)) {
            self.frontiers.by_value.extend(tuple.cells.iter().map(|cell| (cell.value, tuple.time, id)));
            self.frontiers.reply_bytes += tuple.stored_bytes();
            self.watches.pin(id);
        }
    }

    /// Calls `add_reply` for a new tuple, and drops the oldest replies if memory is short.
    pub(super) fn keep_reply(&mut self, population: &Population, watch_plan: &WatchPlan, id: TupleId) {
        self.add_reply(population, watch_plan, id);
        // Replies that only late requests could need must not fill the state. Near the limit, two leave for each that
        // arrives.
        let share = self.state.settings.state_bytes / REPLY_MEMORY_DIVISOR;
        let mut surplus = if self.memory_bytes() > self.state.settings.state_bytes - share { 2 } else { 0 };
        while self.frontiers.reply_bytes > share || surplus > 0 {
            let firsts = self.frontiers.replies.values().filter_map(BTreeSet::first);
            let Some((time, oldest)) = firsts.min().copied() else { break };
            if self.frontiers.reply_bytes <= share && self.may_overtake(population, oldest) {
                break;
            }
            if self.may_overtake(population, oldest) {
                self.frontiers.newest_dropped_reply =
                    self.frontiers.newest_dropped_reply.max(Some(self.state.tuples[oldest].time));
            }
            self.frontiers.kept_since = self.frontiers.kept_since.map(|since| since.max(time));
            self.drop_oldest_reply(self.state.tuples[oldest].source);
            surplus = (surplus - 1).max(0);
        }
    }

    /// Calls `add_reply` for every stored tuple.
    pub(crate) fn keep_existing_replies(&mut self, population: &Population) {
        let all = self.state.tuples.iter().take_while(|_| self.frontiers.keeps_replies());
        for (id, source) in all.map(|(id, tuple)| (id, tuple.source)).collect::<Vec<_>>() {
            if let Some(watch_plan) = population.watch_plan(source) {
                self.add_reply(population, watch_plan, id);
            }
        }
    }

    fn drop_oldest_reply(&mut self, source: SourceId) {
        let Some(replies) = self.frontiers.replies.get_mut(&source) else { return };
        let Some((_, id)) = replies.pop_first() else { return };
        if replies.is_empty() {
            self.frontiers.replies.remove(&source);
        }
        let time = self.state.tuples[id].time;
        self.state.tuples[id].cells.iter().for_each(|cell| _ = self.frontiers.by_value.remove(&(cell.value, time, id)));
        self.frontiers.reply_bytes -= self.state.tuples[id].stored_bytes();
        self.watches.unpinned.push(id);
    }

    /// Returns the kept replies within `times` that share a value of `operands` with tuple `id`, earliest first.
    pub(super) fn kept_replies(&self, id: TupleId, operands: &[OperandId], times: RangeInclusive<i64>) -> Vec<TupleId> {
        let (from, to) = times.into_inner();
        let cells = operands.iter().flat_map(|operand| self.state.tuples[id].cells_of(*operand));
        let all = cells
            .flat_map(|cell| self.frontiers.by_value.range((cell.value, from, 0)..=(cell.value, to, TupleId::MAX)));
        let replies: BTreeSet<(i64, TupleId)> = all.map(|(_, time, reply)| (*time, *reply)).collect();
        replies.into_iter().map(|(_, reply)| reply).collect()
    }

    /// Records in a request's new watches since when it may have waited in an input. Returns the replies since then
    /// that share a value of `operands` with it. If such replies were dropped, its absences become undecided.
    pub(super) fn record_waiting(
        &mut self,
        population: &Population,
        watch_plan: &WatchPlan,
        id: TupleId,
        operands: &[OperandId],
    ) -> Vec<TupleId> {
        let (time, since) =
            (self.state.tuples[id].time, self.overtaken_since(Some(self.stream_of(&self.state.tuples[id])), None));
        if time <= since {
            return Vec::new();
        }
        for awaited in watch_plan.shapes.keys().filter(|awaited| !awaited.is_next) {
            let Some(watch) = self.watches.find(id, *awaited) else { continue };
            self.watches.waited.insert(watch, since);
            if self.frontiers.newest_dropped_reply.is_some_and(|forgotten| since < forgotten) {
                let root = StableNames::new(population)
                    .pattern_node(population.parts().sources[awaited.source].pattern_nodes[0]);
                self.state.record_possible_loss(population, pattern_node_subject(&root), [time + 1; 2], true);
            }
        }
        self.kept_replies(id, operands, since.saturating_sub(watch_plan.look_back(0).unwrap_or(0))..=time)
    }

    /// Whether a reply whose timestamp is not after that of the watch's request may really have followed it.
    pub(super) fn has_overtaken(&self, id: WatchId, reply: TupleId) -> bool {
        let (request, reply) = (&self.state.tuples[self.watches.by_id[id].left], &self.state.tuples[reply]);
        let waited = self.watches.waited_since(id);
        waited.is_some_and(|since| since < reply.time)
            && self.earliest_request_time(request, waited, reply) < request.time
    }

    /// Returns `waited` if the reply may have overtaken the request, and otherwise the request's timestamp.
    pub(super) fn earliest_request_time(&self, request: &Tuple, waited: Option<i64>, reply: &Tuple) -> i64 {
        let may_overtake =
            |_: &i64| self.overtaken_since(Some(self.stream_of(request)), Some(self.stream_of(reply))) < i64::MAX;
        waited.filter(may_overtake).unwrap_or(request.time)
    }
}

impl AbsenceState {
    /// Returns the earliest timestamp that a future result of the stream set's timers can have. Held timers count until
    /// a hold has ended.
    pub(crate) fn open_from(&self, timers: &Timers, watermarks: &Watermarks, set: StreamSetId) -> Option<i64> {
        let held = self.watches.held_timers.first_of(set).filter(|_| !watermarks.has_lost_hold(set));
        let stated = |timer: Timer| match timer.task() {
            TimerTask::Absence(id) if self.pauses.has_only_dated(watermarks, set) => timer.due - self.watches.delay(id),
            _ => timer.due,
        };
        timers.first_of(set).into_iter().chain(held).map(stated).min()
    }

    /// The earliest due time, including held timers.
    pub(crate) fn first_due(&self, timers: &Timers) -> Option<i64> {
        [timers, &self.watches.held_timers].into_iter().filter_map(|queue| Some(queue.first()?.due)).min()
    }

    pub(crate) fn first_due_of(&self, timers: &Timers, set: StreamSetId) -> Option<i64> {
        [timers, &self.watches.held_timers].into_iter().filter_map(|queue| Some(queue.first_of(set)?.due)).min()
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
