//! Pauses: times that do not count towards the windows of absences, because documents could not arrive.
//!
//! A timer is set as if no further pause came. If it then fires too early, it is set again, and its watch remembers the
//! delay. So a pause may be announced late, and no window is skipped or reported twice because of it.

use super::watches::WatchId;
use crate::index::bytes::{self, Reader, Writer};
use crate::join::flows::Read;
use crate::join::parts::{SourceId, SourceKind};
use crate::join::population::Population;
use crate::join::state::State;
use crate::join::tuple::Tuple;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The end of a pause that lasts.
const LASTING: i64 = i64::MAX;
/// A stream has at most so many pauses; the oldest then count as ordinary time.
const MOST: usize = 1_000;
/// A pause is kept for so long after its last window, for those who describe the absences: one day.
const KEPT_US: i64 = 86_400_000_000;

/// What keeps documents from arriving at one moment. Times are microseconds.
#[derive(Clone, Debug, Default)]
pub struct Outages {
    /// The moment. The pauses that are not `lasting` any more end here.
    pub now: i64,
    /// The starts and ends of times in which no document could arrive.
    pub down: Vec<(i64, i64)>,
    /// The streams whose documents do not arrive now (None: all), and since when.
    pub lasting: Vec<(Option<String>, i64)>,
    /// The streams whose documents state their own time, which no outage has shifted.
    pub dated: Vec<String>,
}

/// Starts and ends, in order and without overlaps.
#[derive(Clone, Debug, Default)]
struct Spans(Vec<(i64, i64)>);

impl Spans {
    /// The spans that end at a time or later.
    fn since(&self, time: i64) -> &[(i64, i64)] {
        &self.0[self.0.partition_point(|span| span.1 < time)..]
    }

    /// Adds a span; returns whether that is a change.
    fn add(&mut self, from: i64, to: i64) -> bool {
        let (first, end) = (self.0.partition_point(|span| span.1 < from), self.0.partition_point(|span| span.0 <= to));
        if from >= to || self.0.get(first).is_some_and(|span| span.0 <= from && to <= span.1) {
            return false;
        }
        let merged = self.0.drain(first..end).fold((from, to), |all, span| (all.0.min(span.0), all.1.max(span.1)));
        self.0.insert(first, merged);
        if self.0.len() > MOST {
            self.0.remove(0);
        }
        true
    }

    /// Lets a span last since a time, or else ends the lasting span `now`; returns whether that is a change.
    fn follow(&mut self, since: Option<i64>, now: i64) -> bool {
        if let Some(since) = since {
            return self.add(since, LASTING);
        }
        let lasting = self.0.last_mut().filter(|span| span.1 == LASTING);
        lasting.map(|span| span.1 = now.max(span.0)).is_some()
    }

    /// How much of the time between two moments is in spans.
    fn within(&self, from: i64, to: i64) -> i64 {
        let spans = self.since(from).iter().take_while(|span| span.0 < to);
        spans.map(|span| span.1.min(to) - span.0.max(from)).sum()
    }

    /// The last moment at which no more than `length` has passed outside the spans since `start`, if a lasting span ends `now`.
    fn after(&self, start: i64, length: i64, now: i64) -> i64 {
        let mut end = start.saturating_add(length);
        for &(from, to) in self.since(start) {
            if from > end || length < 0 {
                break;
            }
            let to = if to == LASTING { now } else { to };
            end = end.saturating_add(to.saturating_sub(from.max(start)).max(0));
        }
        end
    }

    fn expire(&mut self, window: i64, watermark: i64) {
        let count = self.0.partition_point(|span| self.after(span.1, window, LASTING) < watermark);
        self.0.drain(..count);
    }

    fn write(&self, writer: &mut Writer) {
        writer.length(self.0.len());
        self.0.iter().flat_map(|span| [span.0, span.1]).for_each(|time| writer.signed(time));
    }

    fn read(reader: &mut Reader<'_>) -> bytes::Read<Spans> {
        reader.list(|reader| Ok((reader.signed()?, reader.signed()?))).map(Spans)
    }
}

/// The pauses of a state.
#[derive(Debug, Default)]
pub struct Pauses {
    down: Spans,
    /// The pauses of the streams that have none of their own. They include `down`.
    common: Spans,
    /// The pauses of the blocks that read a stream. They include `common`.
    by_stream: BTreeMap<Read, Spans>,
    /// The streams whose documents state their own time, and the last change of a pause at which that was so.
    dated: BTreeMap<Arc<str>, i64>,
}

impl Pauses {
    /// Whether there is no pause.
    pub fn is_empty(&self) -> bool {
        self.common.0.is_empty() && self.by_stream.is_empty()
    }

    fn of(&self, stream: &Read) -> &Spans {
        self.by_stream.get(stream).unwrap_or(&self.common)
    }

    fn of_source(&self, population: &Population, source: SourceId) -> &Spans {
        match population.parts().sources.get(source).map(|source| &source.kind) {
            Some(SourceKind::Pattern { stream, .. }) => self.of(stream),
            _ => &self.common,
        }
    }

    fn all(&self) -> impl Iterator<Item = &Spans> {
        self.by_stream.values().chain([&self.common])
    }

    /// The moment that is `length` after `start` without the times in which no document could arrive.
    pub fn after_uptime(&self, start: i64, length: i64) -> i64 {
        self.down.after(start, length, start)
    }

    /// The pauses by which the documents of a stream (None: of any) may come later and still be partners.
    pub fn granted(&self, stream: Option<&str>) -> Vec<(i64, i64)> {
        let is_dated = stream.map_or(!self.dated.is_empty(), |stream| self.dated.contains_key(stream));
        if is_dated { Vec::new() } else { self.of(&stream.map(Arc::from)).0.clone() }
    }

    /// The most by which pauses have postponed a deadline up to a time.
    pub(in crate::join) fn longest_delay(&self, time: i64) -> i64 {
        self.all().map(|spans| spans.within(i64::MIN, time)).max().unwrap_or(0)
    }

    fn expire(&mut self, window: i64, watermark: i64) {
        let all = self.by_stream.values_mut().chain([&mut self.common, &mut self.down]);
        all.for_each(|spans| spans.expire(window, watermark));
        self.by_stream.retain(|_, spans| !spans.0.is_empty());
        let earliest = self.earliest();
        self.dated.retain(|_, time| earliest.is_some_and(|earliest| earliest <= *time));
    }

    fn earliest(&self) -> Option<i64> {
        self.all().filter_map(|spans| spans.0.first()).map(|span| span.0).min()
    }

    /// The pauses as a section of a saved state; empty without pauses.
    pub(in crate::join) fn save(&self) -> Writer {
        let mut writer = Writer::default();
        if !self.is_empty() {
            self.down.write(&mut writer);
            self.common.write(&mut writer);
            writer.length(self.by_stream.len());
            for (stream, spans) in &self.by_stream {
                writer.option(stream.as_deref(), |writer, stream| writer.block(stream.as_bytes()));
                spans.write(&mut writer);
            }
            writer.length(self.dated.len());
            for (stream, time) in &self.dated {
                writer.block(stream.as_bytes());
                writer.signed(*time);
            }
        }
        writer
    }

    /// Reads what [`Pauses::save`] wrote.
    pub(in crate::join) fn restore(reader: &mut Reader<'_>) -> bytes::Read<Pauses> {
        let (down, common) = (Spans::read(reader)?, Spans::read(reader)?);
        let by_stream =
            reader.list(|reader| Ok((reader.option(Reader::text)?.map(Arc::from), Spans::read(reader)?)))?;
        let dated = reader.list(|reader| Ok((Arc::from(reader.text()?), reader.signed()?)))?;
        Ok(Pauses { down, common, by_stream: by_stream.into_iter().collect(), dated: dated.into_iter().collect() })
    }
}

impl State {
    /// Begins and ends pauses; returns whether that has changed anything that an answer may depend on.
    pub fn pause(&mut self, population: &Population, outages: &Outages) -> bool {
        if let Some((window, watermark)) = population.longest_timed_window().zip(self.watermark()) {
            self.pauses.expire(window, watermark.saturating_sub(KEPT_US));
        }
        let flows = self.flows(population);
        let with_derived = |stream: &str| -> BTreeSet<Arc<str>> {
            let mut streams = flows.downstream([None, Some(stream.into())]);
            streams.insert(stream.into());
            streams
        };
        let (pauses, mut is_changed) = (&mut self.pauses, false);
        let mut lasting: BTreeMap<Read, i64> = BTreeMap::new();
        for (stream, since) in outages.lasting.iter().filter_map(|(stream, since)| Some((stream.as_ref()?, *since))) {
            for read in with_derived(stream).into_iter().map(Some).chain([None]) {
                pauses.by_stream.entry(read.clone()).or_insert_with(|| pauses.common.clone());
                lasting.entry(read).and_modify(|known| *known = since.min(*known)).or_insert(since);
            }
        }
        let common = outages.lasting.iter().filter(|(stream, _)| stream.is_none()).map(|(_, since)| *since).min();
        let own = pauses.by_stream.iter_mut().map(|(read, spans)| (spans, lasting.get(read).copied()));
        let all = own
            .chain([(&mut pauses.common, None)])
            .map(|(spans, since)| (spans, since.into_iter().chain(common).min()));
        for (spans, since) in all.chain([(&mut pauses.down, None)]) {
            outages.down.iter().for_each(|(from, to)| is_changed |= spans.add(*from, *to));
            is_changed |= spans.follow(since, outages.now);
        }
        let Some(earliest) = pauses.earliest() else { return is_changed };
        let dated: Vec<Arc<str>> = outages.dated.iter().flat_map(|stream| with_derived(stream)).collect();
        is_changed |= dated.iter().any(|stream| !pauses.dated.contains_key(stream));
        if is_changed {
            pauses.dated.extend(dated.into_iter().map(|stream| (stream, outages.now.max(earliest))));
        }
        is_changed
    }

    /// The pauses.
    pub fn pauses(&self) -> &Pauses {
        &self.pauses
    }

    /// How much later than a left tuple a right one is. For an absence, the pauses that have held it up do not count.
    #[inline]
    pub(super) fn gap(&self, population: &Population, is_next: bool, left: &Tuple, right: &Tuple) -> i64 {
        let gap = right.time - left.time;
        if is_next || self.pauses.is_empty() {
            return gap;
        }
        let stream = right.parts.last().and_then(|part| self.documents[part.document].stream.as_deref());
        if self.pauses.dated.contains_key(stream.unwrap_or_default()) {
            return gap;
        }
        (gap - self.pauses.of_source(population, right.source).within(left.time, right.time)).max(1)
    }

    /// When a window of an absence ends, if the pauses that last end `now`. The watch is not packed.
    pub(super) fn end_of_window(&self, population: &Population, id: WatchId, window: i64, now: i64) -> i64 {
        let watch = &self.watches.all[id];
        self.pauses.of_source(population, watch.awaited.source).after(self.tuples[watch.left].time, window, now)
    }
}
