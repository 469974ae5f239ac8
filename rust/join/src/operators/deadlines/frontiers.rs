//! Frontiers: how far the sources of streams have been read. A runner that tells them gets no absence that the delay of a
//! source could explain.
//!
//! - A deadline is *held* until the frontiers of its awaited stream have passed it, wherever the watermark is.
//! - A document that is stamped with its arrival may have happened at any time since the frontier of its stream. So a
//!   reply counts from that frontier on, and a request is also answered by the replies of other streams since then.
//! - The replies since the frontier of a stream of requests are kept, also for requests that are [late](super::late).

use super::pauses::Outages;
use super::watches::WatchId;
use super::{Deadlines, Watching};
use crate::plan::flows::{Read, reads};
use crate::plan::names::Names;
use crate::plan::parts::{OperandId, SourceId};
use crate::plan::population::Population;
use crate::plan::shapes::TimedReaders;
use crate::plan::stream_sets::StreamSetId;
use crate::state::possible_losses::of_definition;
use crate::state::tuple::Tuple;
use crate::state::values::{TupleId, ValueId};
use crate::time::timers::{Task, Timer, Timers};
use crate::time::watermarks::{SetTime, Watermarks};
use sardonyx_index::bytes;
use sardonyx_index::bytes::{Reader, Writer};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;

/// The replies that wait for their requests take at most `state_bytes` divided by this.
const SHARE: usize = 4;
/// For so long after downtime, publishers are expected to repeat what they could not send: 15 minutes.
const RETRIES_US: i64 = 900_000_000;

/// How far the sources of one stream have been read.
#[derive(Debug)]
struct Frontier {
    /// None for sources that may bring every stream.
    stream: Read,
    /// The stream, and those that are derived from it.
    reach: BTreeSet<Arc<str>>,
    /// All that the sources had before this time has been published.
    time: i64,
}

impl Frontier {
    /// Whether the sources may lead to documents of a stream (None: of any).
    fn feeds(&self, stream: Option<&str>) -> bool {
        self.stream.is_none() || stream.is_none_or(|stream| self.reach.contains(stream))
    }
}

/// The frontiers of the streams that absences read, and the replies that may have overtaken their requests.
#[derive(Debug, Default)]
pub struct Frontiers {
    /// Whether the state has absences, and a runner that tells it of sources.
    pub(crate) is_used: bool,
    all: Vec<Frontier>,
    /// By source, the replies, each with the timestamp from which no request is concerned with it. Each is pinned.
    replies: BTreeMap<SourceId, BTreeSet<(i64, TupleId)>>,
    by_value: BTreeSet<(ValueId, i64, TupleId)>,
    bytes: usize,
    /// The timestamp of the newest reply that may have overtaken its request, and for which there was no room.
    forgotten: Option<i64>,
    /// All replies with a later timestamp are kept. None while no late request is expected.
    kept_since: Option<i64>,
    /// For the requests of some streams, replies are kept only after a later time.
    kept_for: BTreeMap<Read, i64>,
    /// After downtime: until when publishers may repeat documents.
    retried_until: Option<i64>,
}

impl Frontiers {
    /// Whether no stream that an absence reads has a source.
    pub(super) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// How far a stream (None: every stream) has been read.
    pub(super) fn of(&self, stream: Option<&str>) -> i64 {
        self.all.iter().filter(|own| own.feeds(stream)).map(|own| own.time).fold(i64::MAX, i64::min)
    }

    /// Whether replies may have to be kept.
    pub(super) fn keeps_replies(&self) -> bool {
        !self.all.is_empty() || self.kept_since.is_some()
    }

    /// The time after which all replies to the requests of a block's stream are kept.
    fn kept_after(&self, read: &Read) -> Option<i64> {
        self.kept_since.map(|since| self.kept_for.get(read).map_or(since, |own| since.max(*own)))
    }

    /// No late request of a stream with an earlier timestamp opens a deadline; None if no late request does.
    fn earliest_late_request(&self, stream: Option<&str>) -> Option<i64> {
        // Each stream that has both requests and a source is in `kept_for`.
        let read = stream.map(Arc::from);
        let may_have_requests = self.kept_for.contains_key(&read) || !self.all.iter().any(|own| own.feeds(stream));
        self.kept_after(&read).filter(|_| may_have_requests)
    }

    /// Whether all replies to a request with a stream and a timestamp are kept.
    pub(super) fn has_replies_after(&self, stream: Option<&str>, time: i64) -> bool {
        [None, stream.map(Arc::from)].iter().all(|read| self.kept_after(read).is_some_and(|since| since <= time))
    }

    /// Whether a document of a stream with a timestamp is known to be possibly on its way.
    pub(super) fn expects(&self, stream: &str, time: i64) -> bool {
        self.of(Some(stream)) <= time || (self.retried_until.is_some() && self.has_replies_after(Some(stream), time))
    }

    /// The frontiers as a section of a saved state; empty unless they are used.
    pub(crate) fn save(&self) -> Writer {
        let mut writer = Writer::default();
        if self.is_used {
            for time in [self.forgotten, self.kept_since, self.retried_until] {
                writer.option(time, Writer::write_i64);
            }
            writer.length(self.all.len());
            for Frontier { stream, reach, time } in &self.all {
                writer.option(stream.as_deref(), |writer, stream| writer.block(stream.as_bytes()));
                writer.length(reach.len());
                reach.iter().for_each(|stream| writer.block(stream.as_bytes()));
                writer.write_i64(*time);
            }
            for (stream, since) in &self.kept_for {
                writer.option(stream.as_deref().map(str::as_bytes), Writer::block);
                writer.write_i64(*since);
            }
        }
        writer
    }

    /// Reads what [`Frontiers::save`] wrote. [`Watching::keep_replies`] must follow.
    pub(crate) fn restore(reader: &mut Reader<'_>) -> bytes::Read<Frontiers> {
        let mut time = || reader.option(Reader::read_i64);
        let (forgotten, kept_since, retried_until) = (time()?, time()?, time()?);
        let all = reader.list(|reader| {
            let stream = reader.option(Reader::text)?.map(Arc::from);
            let reach = reader.list(|reader| reader.text().map(Arc::<str>::from))?.into_iter().collect();
            Ok(Frontier { stream, reach, time: reader.read_i64()? })
        })?;
        let mut kept_for = BTreeMap::new();
        while !reader.is_empty() {
            kept_for.insert(reader.option(Reader::text)?.map(Arc::from), reader.read_i64()?);
        }
        Ok(Frontiers { is_used: true, all, forgotten, kept_since, kept_for, retried_until, ..Frontiers::default() })
    }
}

/// The streams of the requests for which the tuples of a source are kept: as their replies, or as twins of their replies.
fn requests_of(population: &Population, source: SourceId) -> impl Iterator<Item = Read> {
    let readers = population.timed_readers(source);
    let own = readers.filter(|readers| readers.opens_absences() && readers.look_back(0).is_some());
    let awaiting = readers.into_iter().flat_map(|readers| readers.requests.keys().cloned());
    awaiting.chain(own.into_iter().flat_map(move |_| reads(population, [source])))
}

impl Watching<'_> {
    /// Moves the frontiers; returns whether it did. Unless documents follow, it does so only for the sake of a deadline.
    pub(super) fn move_frontiers(&mut self, population: &Population, outages: &Outages) -> bool {
        let (mut requests, mut awaited) = (BTreeSet::<Read>::new(), BTreeSet::<Read>::new());
        let mut sets = BTreeSet::new();
        for (source, _) in population.parts().sources.iter() {
            let watched = population.timed_readers(source).into_iter().flat_map(|readers| &readers.shapes);
            sets.extend(watched.filter(|(awaited, _)| !awaited.is_next).map(|(_, shapes)| shapes[0].stream_set));
            if let Some(readers) = population.timed_readers(source).filter(|readers| !readers.requests.is_empty()) {
                requests.extend(readers.requests.keys().cloned());
                awaited.extend(reads(population, [source]));
            }
        }
        let (flows, before) = (self.state.flows(population), &self.frontiers.all);
        let all = outages.read.iter().map(|(stream, time)| {
            let stream: Read = stream.as_deref().map(Arc::from);
            let known = || before.iter().find(|own| own.stream == stream).map(|own| own.time);
            let fed = sets.iter().filter_map(|id| self.state.watermarks.set(*id));
            let fed = fed.filter(|set| self.state.watermarks.reaches(stream.as_deref(), set));
            let time = time
                .or_else(known)
                .or_else(|| fed.map(|set| self.state.watermarks.of(set.id)).min())
                .unwrap_or(i64::MIN);
            Frontier { reach: stream.as_deref().map(|name| flows.with_derived(name)).unwrap_or_default(), stream, time }
        });
        let feeds = |own: &Frontier, streams: &BTreeSet<Read>| streams.iter().any(|read| own.feeds(read.as_deref()));
        let all: Vec<Frontier> = all.filter(|own| feeds(own, &requests) || feeds(own, &awaited)).collect();
        let is_used = !awaited.is_empty();
        let mut moves = vec![(i64::MIN, i64::MAX)];
        let [old, new] = [before, &all].map(|all| all.iter().map(|own| (&own.stream, &own.reach)));
        if is_used == self.frontiers.is_used && old.eq(new) {
            let times = before.iter().zip(&all).map(|(old, new)| (old.time.min(new.time), old.time.max(new.time)));
            moves = times.filter(|(from, to)| from < to).collect();
        }
        let has_timer =
            |from, to| [&self.state.timers, &self.watches.held].iter().any(|own| own.within(from, to).next().is_some());
        let retries = outages.down.iter().map(|(_, to)| to.saturating_add(RETRIES_US));
        let retried_until = retries.chain(self.frontiers.retried_until).max().filter(|it| is_used && outages.now < *it);
        if retried_until == self.frontiers.retried_until
            && !moves.iter().any(|&(from, to)| outages.documents_follow || has_timer(from, to))
        {
            return false;
        }
        let released: Vec<_> = moves.into_iter().flat_map(|(from, to)| self.watches.held.within(from, to)).collect();
        for (set, timer) in released {
            self.watches.held.remove(set, timer);
            self.state.timers.insert(set, timer);
        }
        // The replies from the largest watermark on are all there.
        let watermark = sets.iter().map(|set| self.state.watermarks.of(*set)).fold(i64::MIN, i64::max);
        let kept_since = self.frontiers.kept_since;
        let unread = all.iter().filter(|own| feeds(own, &requests)).map(|own| own.time.min(watermark));
        let wanted = unread.chain(retried_until.map(|_| i64::MIN)).min();
        // What has been dropped does not come back.
        let kept_for = requests.iter().filter_map(|read| {
            let unread = all.iter().filter(|own| own.feeds(read.as_deref())).map(|own| own.time.min(watermark)).min();
            let unread = unread.or_else(|| self.frontiers.kept_for.get(read).copied())?;
            let wanted = retried_until.map_or(unread, |_| i64::MIN);
            Some((read.clone(), wanted.max(self.frontiers.kept_after(read).unwrap_or(watermark))))
        });
        self.frontiers.kept_for = kept_for.collect();
        self.frontiers.kept_since = wanted.map(|wanted| wanted.max(kept_since.unwrap_or(watermark)));
        (self.frontiers.is_used, self.frontiers.all, self.frontiers.retried_until) = (is_used, all, retried_until);
        if kept_since.is_none() && wanted.is_some() {
            self.keep_replies(population);
        }
        for source in self.frontiers.replies.keys().copied().collect::<Vec<_>>() {
            let since = |read: Read| {
                self.overtaken_since(read.as_deref(), None).min(self.frontiers.kept_after(&read).unwrap_or(i64::MAX))
            };
            let needed = requests_of(population, source).map(since).fold(i64::MAX, i64::min);
            while self.frontiers.replies.get(&source).and_then(BTreeSet::first).is_some_and(|(end, _)| *end <= needed) {
                self.drop_reply(source);
            }
        }
        self.release_unpinned();
        true
    }

    /// Holds a watch whose timer has been taken, if its awaited stream has not been read past the due time.
    pub(super) fn hold(&mut self, population: &Population, id: WatchId) -> bool {
        let watch = &self.watches.all[id];
        if self.frontiers.is_empty() || watch.awaited.is_next {
            return false;
        }
        let streams = reads(population, [watch.awaited.source]);
        let is_held = streams.iter().any(|stream| self.frontiers.of(stream.as_deref()) <= watch.due);
        if let Some(timer) = watch.timer(id).filter(|_| is_held) {
            self.watches.held.insert(watch.stream_set, timer);
        }
        is_held
    }

    /// The stream of the document whose timestamp a tuple has.
    pub(super) fn stream_of(&self, tuple: &Tuple) -> &str {
        let latest = tuple.parts.iter().map(|part| &self.state.documents[part.document]).max_by_key(|own| own.time);
        latest.and_then(|own| own.stream.as_deref()).unwrap_or_default()
    }

    /// After which time a reply may have overtaken a request, given their streams (None: any). Documents that may have
    /// the same source keep their order, and so do requests that state their own time.
    fn overtaken_since(&self, request: Option<&str>, reply: Option<&str>) -> i64 {
        let undated =
            self.frontiers.all.iter().filter(|own| own.stream.as_ref().is_some_and(|it| !self.pauses.is_dated(it)));
        let own = undated.filter(|own| own.feeds(request) && reply.is_none_or(|reply| !own.feeds(Some(reply))));
        own.map(|own| own.time).fold(i64::MAX, i64::min)
    }

    /// Whether a tuple is a reply that may have overtaken a request which is still in a source.
    fn may_overtake(&self, population: &Population, id: TupleId) -> bool {
        let tuple = &self.state.tuples[id];
        let stream = Some(self.stream_of(tuple));
        let Some(readers) = population.timed_readers(tuple.source) else { return false };
        let latest = tuple.time.saturating_add(readers.look_back(0).unwrap_or(0));
        readers.requests.keys().any(|read| self.overtaken_since(read.as_deref(), stream) < latest)
    }

    /// Keeps a tuple if it is a reply whose request may still be on its way.
    fn add_reply(&mut self, population: &Population, readers: &TimedReaders, id: TupleId) {
        let tuple = &self.state.tuples[id];
        let end = readers
            .look_back(self.state.settings.grace_us)
            .map_or(tuple.time, |own| (tuple.time + 1).saturating_add(own));
        let is_awaited = |read: Read| self.frontiers.kept_after(&read).is_some_and(|since| since < end);
        let is_needed = readers.concerns_requests(self.state.documents[tuple.parts[0].document].tuples as usize)
            && (requests_of(population, tuple.source).any(is_awaited) || self.may_overtake(population, id));
        if is_needed && self.frontiers.replies.entry(tuple.source).or_default().insert((end, id)) {
            self.frontiers.by_value.extend(tuple.cells.iter().map(|cell| (cell.value, tuple.time, id)));
            self.frontiers.bytes += tuple.kept_bytes();
            self.watches.pin(id);
        }
    }

    /// The same for a new tuple. The oldest replies make room for it.
    pub(super) fn keep_reply(&mut self, population: &Population, readers: &TimedReaders, id: TupleId) {
        self.add_reply(population, readers, id);
        // Replies that only late requests could need must not fill the state, so they then go faster than they come.
        let share = self.state.settings.state_bytes / SHARE;
        let mut surplus = if self.memory_bytes() > self.state.settings.state_bytes - share { 2 } else { 0 };
        while self.frontiers.bytes > share || surplus > 0 {
            let firsts = self.frontiers.replies.values().filter_map(BTreeSet::first);
            let Some((time, oldest)) = firsts.min().copied() else { break };
            if self.frontiers.bytes <= share && self.may_overtake(population, oldest) {
                break;
            }
            if self.may_overtake(population, oldest) {
                self.frontiers.forgotten = self.frontiers.forgotten.max(Some(self.state.tuples[oldest].time));
            }
            self.frontiers.kept_since = self.frontiers.kept_since.map(|since| since.max(time));
            self.drop_reply(self.state.tuples[oldest].source);
            surplus = (surplus - 1).max(0);
        }
    }

    /// Keeps those of all tuples that are such replies.
    pub(crate) fn keep_replies(&mut self, population: &Population) {
        let all = self.state.tuples.iter().take_while(|_| self.frontiers.keeps_replies());
        for (id, source) in all.map(|(id, tuple)| (id, tuple.source)).collect::<Vec<_>>() {
            if let Some(readers) = population.timed_readers(source) {
                self.add_reply(population, readers, id);
            }
        }
    }

    /// Lets go of the oldest reply of a source.
    fn drop_reply(&mut self, source: SourceId) {
        let Some(replies) = self.frontiers.replies.get_mut(&source) else { return };
        let Some((_, id)) = replies.pop_first() else { return };
        if replies.is_empty() {
            self.frontiers.replies.remove(&source);
        }
        let time = self.state.tuples[id].time;
        self.state.tuples[id].cells.iter().for_each(|cell| _ = self.frontiers.by_value.remove(&(cell.value, time, id)));
        self.frontiers.bytes -= self.state.tuples[id].kept_bytes();
        self.watches.unpinned.push(id);
    }

    /// The kept replies with one of some timestamps that share a value of some operands with a request, earliest first.
    pub(super) fn kept_replies(&self, id: TupleId, operands: &[OperandId], times: RangeInclusive<i64>) -> Vec<TupleId> {
        let (from, to) = times.into_inner();
        let cells = operands.iter().flat_map(|operand| self.state.tuples[id].cells_of(*operand));
        let all =
            cells.flat_map(|it| self.frontiers.by_value.range((it.value, from, 0)..=(it.value, to, TupleId::MAX)));
        let replies: BTreeSet<(i64, TupleId)> = all.map(|(_, time, reply)| (*time, *reply)).collect();
        replies.into_iter().map(|(_, reply)| reply).collect()
    }

    /// Notes in the new watches of a request since when it may have waited in a source, and gives the replies since then
    /// that share a value of some operands with it. If there was no room for some replies, its absences are undecided.
    pub(super) fn note_waiting(
        &mut self,
        population: &Population,
        readers: &TimedReaders,
        id: TupleId,
        operands: &[OperandId],
    ) -> Vec<TupleId> {
        let (time, since) =
            (self.state.tuples[id].time, self.overtaken_since(Some(self.stream_of(&self.state.tuples[id])), None));
        if time <= since {
            return Vec::new();
        }
        for awaited in readers.shapes.keys().filter(|awaited| !awaited.is_next) {
            let Some(watch) = self.watches.find(id, *awaited) else { continue };
            self.watches.waited.insert(watch, since);
            if self.frontiers.forgotten.is_some_and(|forgotten| since < forgotten) {
                let root = Names::new(population).definition(population.parts().sources[awaited.source].definitions[0]);
                self.state.note_possible_loss(population, of_definition(&root), [time + 1; 2], true);
            }
        }
        self.kept_replies(id, operands, since.saturating_sub(readers.look_back(0).unwrap_or(0))..=time)
    }

    /// Whether a reply that is not later than the request of a watch may have followed it all the same.
    pub(super) fn has_overtaken(&self, id: WatchId, reply: TupleId) -> bool {
        let (request, reply) = (&self.state.tuples[self.watches.all[id].left], &self.state.tuples[reply]);
        let waited = self.watches.waited_since(id);
        waited.is_some_and(|since| since < reply.time) && self.earliest(request, waited, reply) < request.time
    }

    /// The earliest time at which a request may have happened, seen from a reply, if it has `waited` since a time.
    pub(super) fn earliest(&self, request: &Tuple, waited: Option<i64>, reply: &Tuple) -> i64 {
        let may_overtake =
            |_: &i64| self.overtaken_since(Some(self.stream_of(request)), Some(self.stream_of(reply))) < i64::MAX;
        waited.filter(may_overtake).unwrap_or(request.time)
    }
}

impl Deadlines {
    /// The timestamp before which a stream set publishes nothing more. Its held timers count until a hold has ended.
    pub(crate) fn open_from(&self, timers: &Timers, watermarks: &Watermarks, set: StreamSetId) -> Option<i64> {
        let held = self.watches.held.first_of(set).filter(|_| !watermarks.has_lost_hold(set));
        let stated = |timer: Timer| match timer.task() {
            Task::Absence(id) if self.pauses.has_only_dated(watermarks, set) => timer.due - self.watches.delay(id),
            _ => timer.due,
        };
        timers.first_of(set).into_iter().chain(held).map(stated).min()
    }

    /// The earliest due time of a timer, whether it is held or not.
    pub(crate) fn first_due(&self, timers: &Timers) -> Option<i64> {
        [timers, &self.watches.held].into_iter().filter_map(|own| Some(own.first()?.due)).min()
    }

    /// The same for one stream set.
    pub(crate) fn first_due_of(&self, timers: &Timers, set: StreamSetId) -> Option<i64> {
        [timers, &self.watches.held].into_iter().filter_map(|own| Some(own.first_of(set)?.due)).min()
    }

    /// The watermark, unless a deadline from before it is still open, or may still be opened.
    pub(crate) fn fired_until(&self, timers: &Timers, watermark: i64) -> i64 {
        let open = self.first_due(timers).filter(|_| self.frontiers.is_used);
        open.into_iter().chain(self.frontiers.kept_since).fold(watermark, i64::min)
    }

    /// The same for one stream set, whatever the streams that cannot reach it do.
    pub(crate) fn fired_until_of(
        &self,
        timers: &Timers,
        watermarks: &Watermarks,
        set: &SetTime,
        watermark: i64,
    ) -> i64 {
        if !self.frontiers.is_used {
            return watermark;
        }
        let open = set.upstream.iter().chain([&set.id]).filter_map(|id| self.first_due_of(timers, *id));
        let late = watermarks.inputs(set).filter_map(|stream| self.frontiers.earliest_late_request(stream));
        open.chain(late).fold(watermark, i64::min)
    }
}
