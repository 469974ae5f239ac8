//! Keeps the replies whose requests may still arrive, and shows them to a request's watch when it opens.
//!
//! `time/waiting.rs` says since when a reply may have *overtaken* its request. This file pins the tuples of such
//! replies, within a share of the state's memory.

use super::AbsenceOperator;
use super::watches::WatchId;
use crate::ids::TupleId;
use crate::plan::absences::shapes::WatchPlan;
use crate::plan::identity::stable_names::StableNames;
use crate::plan::parts::{OperandId, SourceId};
use crate::plan::population::Population;
use crate::plan::streams::flows::{StreamSelector, streams_of};
use crate::state::tuples::tuple::Tuple;
use crate::state::uncertainty::possible_losses::pattern_node_subject;
use crate::time::reports::ReportEffect;
use std::collections::BTreeSet;
use std::ops::RangeInclusive;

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
    /// After frontiers have moved, pins the replies that are now needed, and unpins those that no longer are.
    pub(crate) fn update_kept_replies(&mut self, population: &Population, effect: ReportEffect) {
        if !effect.has_moved_frontiers {
            return;
        }
        if effect.starts_keeping_replies {
            self.keep_existing_replies(population);
        }
        for source in self.waiting.frontiers.replies.keys().copied().collect::<Vec<_>>() {
            let since = |read: StreamSelector| self.waiting.replies_needed_after(&read);
            let needed = request_streams(population, source).map(since).fold(i64::MAX, i64::min);
            while self
                .waiting
                .frontiers
                .replies
                .get(&source)
                .and_then(BTreeSet::first)
                .is_some_and(|(end, _)| *end <= needed)
            {
                self.drop_oldest_reply(source);
            }
        }
        self.release_unpinned();
    }

    /// The stream of the document whose timestamp a tuple has.
    pub(super) fn stream_of(&self, tuple: &Tuple) -> &str {
        let latest =
            tuple.roots.iter().map(|root| &self.state.documents[root.document]).max_by_key(|document| document.time);
        latest.and_then(|document| document.stream.as_deref()).unwrap_or_default()
    }

    /// Whether a tuple is a reply that may have overtaken a request which is still in an input.
    fn may_overtake(&self, population: &Population, id: TupleId) -> bool {
        let tuple = &self.state.tuples[id];
        let stream = Some(self.stream_of(tuple));
        let Some(watch_plan) = population.watch_plan(tuple.source) else { return false };
        let latest = tuple.time.saturating_add(watch_plan.look_back(0).unwrap_or(0));
        watch_plan.request_streams.keys().any(|read| self.waiting.overtaken_since(read.as_deref(), stream) < latest)
    }

    /// Pins a tuple if it is a reply whose request may still be on its way.
    fn add_reply(&mut self, population: &Population, watch_plan: &WatchPlan, id: TupleId) {
        let tuple = &self.state.tuples[id];
        let end = watch_plan
            .look_back(self.state.settings.grace_us)
            .map_or(tuple.time, |look_back| (tuple.time + 1).saturating_add(look_back));
        let is_awaited =
            |read: StreamSelector| self.waiting.frontiers.kept_after(&read).is_some_and(|since| since < end);
        let is_needed = watch_plan
            .concerns_requests(self.state.documents[tuple.roots[0].document].tuple_count as usize)
            && (request_streams(population, tuple.source).any(is_awaited) || self.may_overtake(population, id));
        if is_needed && self.waiting.frontiers.replies.entry(tuple.source).or_default().insert((end, id)) {
            self.waiting.frontiers.by_value.extend(tuple.cells.iter().map(|cell| (cell.value, tuple.time, id)));
            self.waiting.frontiers.reply_bytes += tuple.stored_bytes();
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
        while self.waiting.frontiers.reply_bytes > share || surplus > 0 {
            let firsts = self.waiting.frontiers.replies.values().filter_map(BTreeSet::first);
            let Some((time, oldest)) = firsts.min().copied() else { break };
            if self.waiting.frontiers.reply_bytes <= share && self.may_overtake(population, oldest) {
                break;
            }
            if self.may_overtake(population, oldest) {
                self.waiting.frontiers.newest_dropped_reply =
                    self.waiting.frontiers.newest_dropped_reply.max(Some(self.state.tuples[oldest].time));
            }
            self.waiting.frontiers.kept_since = self.waiting.frontiers.kept_since.map(|since| since.max(time));
            self.drop_oldest_reply(self.state.tuples[oldest].source);
            surplus = (surplus - 1).max(0);
        }
    }

    /// Calls `add_reply` for every stored tuple.
    pub(crate) fn keep_existing_replies(&mut self, population: &Population) {
        let all = self.state.tuples.iter().take_while(|_| self.waiting.frontiers.keeps_replies());
        for (id, source) in all.map(|(id, tuple)| (id, tuple.source)).collect::<Vec<_>>() {
            if let Some(watch_plan) = population.watch_plan(source) {
                self.add_reply(population, watch_plan, id);
            }
        }
    }

    fn drop_oldest_reply(&mut self, source: SourceId) {
        let Some(replies) = self.waiting.frontiers.replies.get_mut(&source) else { return };
        let Some((_, id)) = replies.pop_first() else { return };
        if replies.is_empty() {
            self.waiting.frontiers.replies.remove(&source);
        }
        let time = self.state.tuples[id].time;
        self.state.tuples[id]
            .cells
            .iter()
            .for_each(|cell| _ = self.waiting.frontiers.by_value.remove(&(cell.value, time, id)));
        self.waiting.frontiers.reply_bytes -= self.state.tuples[id].stored_bytes();
        self.watches.unpinned.push(id);
    }

    /// Returns the kept replies within `times` that share a value of `operands` with tuple `id`, earliest first.
    pub(super) fn kept_replies(&self, id: TupleId, operands: &[OperandId], times: RangeInclusive<i64>) -> Vec<TupleId> {
        let (from, to) = times.into_inner();
        let cells = operands.iter().flat_map(|operand| self.state.tuples[id].cells_of(*operand));
        let all = cells.flat_map(|cell| {
            self.waiting.frontiers.by_value.range((cell.value, from, 0)..=(cell.value, to, TupleId::MAX))
        });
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
        let (time, since) = (
            self.state.tuples[id].time,
            self.waiting.overtaken_since(Some(self.stream_of(&self.state.tuples[id])), None),
        );
        if time <= since {
            return Vec::new();
        }
        for awaited in watch_plan.shapes.keys().filter(|awaited| !awaited.is_next) {
            let Some(watch) = self.watches.find(id, *awaited) else { continue };
            self.watches.waited.insert(watch, since);
            if self.waiting.frontiers.newest_dropped_reply.is_some_and(|forgotten| since < forgotten) {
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
        let may_overtake = |_: &i64| {
            self.waiting.overtaken_since(Some(self.stream_of(request)), Some(self.stream_of(reply))) < i64::MAX
        };
        waited.filter(may_overtake).unwrap_or(request.time)
    }
}
