//! Pauses: times that do not count towards the windows of absences, because replies could not arrive.
//!
//! After an outage of one hour, a window of two days ends after two days and an hour. That extends the window for
//! *undated* replies, which are stamped with their arrival. A *dated* reply states its own time, so a pause only
//! postpones when its absence fires.

use super::watermarks::Watermarks;
use crate::plan::parts::{SourceId, SourceKind};
use crate::plan::population::Population;
use crate::plan::streams::flows::{StreamFlows, StreamSelector};
use crate::plan::streams::stream_sets::StreamSetId;
use sardonyx_index::bytes::{self, Reader, Writer};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The end of a pause that has not ended yet.
const LASTING: i64 = i64::MAX;
/// Beyond this number of pauses for a stream, the oldest count as ordinary time.
const MAX_SPANS: usize = 1_000;
/// A pause is kept for one day after its last window, so that the runner can still list it in notifications.
pub(super) const PAUSE_RETENTION_US: i64 = 86_400_000_000;

/// The runner's report on everything that keeps documents from arriving. Times are microseconds.
#[derive(Clone, Debug, Default)]
pub struct Outages {
    /// The time of the report. Pauses that are no longer in `lasting` end here.
    pub now: i64,
    /// The start and end of each downtime, in which no document could arrive.
    pub down: Vec<(i64, i64)>,
    /// The streams whose documents do not arrive now (`None`: all), and since when.
    pub lasting: Vec<(Option<String>, i64)>,
    /// The streams whose documents state their own time, which no outage has shifted.
    pub dated: Vec<String>,
    /// The frontiers: each stream with inputs (`None`: all streams), and how far those have been read (`None`: as
    /// before).
    pub read: Vec<(Option<String>, Option<i64>)>,
    /// Whether documents are about to be joined.
    pub documents_follow: bool,
    /// The streams of `read` whose inputs carry no other stream.
    pub separate: Vec<String>,
}

/// Pairs of start and end, sorted and without overlaps.
#[derive(Clone, Debug, Default)]
pub(crate) struct TimeSpans(Vec<(i64, i64)>);

impl TimeSpans {
    fn ending_from(&self, time: i64) -> &[(i64, i64)] {
        &self.0[self.0.partition_point(|span| span.1 < time)..]
    }

    /// Adds a span, and merges it with those that it touches. Returns whether anything has changed.
    fn add(&mut self, from: i64, to: i64) -> bool {
        let (first, end) = (self.0.partition_point(|span| span.1 < from), self.0.partition_point(|span| span.0 <= to));
        if from >= to || self.0.get(first).is_some_and(|span| span.0 <= from && to <= span.1) {
            return false;
        }
        let merged = self.0.drain(first..end).fold((from, to), |all, span| (all.0.min(span.0), all.1.max(span.1)));
        self.0.insert(first, merged);
        if self.0.len() > MAX_SPANS {
            self.0.remove(0);
        }
        true
    }

    /// Starts a lasting span at `since` or, without `since`, ends the lasting span at `now`. Returns whether anything
    /// has changed.
    fn set_lasting(&mut self, since: Option<i64>, now: i64) -> bool {
        if let Some(since) = since {
            return self.add(since, LASTING);
        }
        let lasting = self.0.last_mut().filter(|span| span.1 == LASTING);
        lasting.map(|span| span.1 = now.max(span.0)).is_some()
    }

    /// Returns how much of the time from `from` to `to` lies within spans.
    pub(crate) fn overlap(&self, from: i64, to: i64) -> i64 {
        let spans = self.ending_from(from).iter().take_while(|span| span.0 < to);
        spans.map(|span| span.1.min(to) - span.0.max(from)).sum()
    }

    /// Returns the end of a window of `length` from `start`, if the spans do not count. A lasting span is taken to end
    /// at `now`.
    pub(crate) fn end_after(&self, start: i64, length: i64, now: i64) -> i64 {
        let mut end = start.saturating_add(length);
        for &(from, to) in self.ending_from(start) {
            if from > end || length < 0 {
                break;
            }
            let to = if to == LASTING { now } else { to };
            end = end.saturating_add(to.saturating_sub(from.max(start)).max(0));
        }
        end
    }

    fn expire(&mut self, window: i64, watermark: i64) {
        let count = self.0.partition_point(|span| self.end_after(span.1, window, LASTING) < watermark);
        self.0.drain(..count);
    }

    fn write(&self, writer: &mut Writer) {
        writer.length(self.0.len());
        self.0.iter().flat_map(|span| [span.0, span.1]).for_each(|time| writer.write_i64(time));
    }

    fn read(reader: &mut Reader<'_>) -> bytes::Read<TimeSpans> {
        reader.list(|reader| Ok((reader.read_i64()?, reader.read_i64()?))).map(TimeSpans)
    }
}

/// The past and lasting pauses of each stream. `reports.rs` updates them from the runner's reports.
#[derive(Debug, Default)]
pub struct Pauses {
    down: TimeSpans,
    /// The pauses of the streams that have none of their own. They include `down`.
    common: TimeSpans,
    /// The pauses of the blocks that read a stream. They include `common`.
    by_stream: BTreeMap<StreamSelector, TimeSpans>,
    /// The streams whose documents state their own time.
    pub(super) dated: BTreeSet<Arc<str>>,
    /// The last [`Outages::now`]. It is not saved, since it serves only to show how far a lasting pause has come.
    pub(super) now: Option<i64>,
}

impl Pauses {
    pub(crate) fn is_empty(&self) -> bool {
        self.common.0.is_empty() && self.by_stream.is_empty()
    }

    /// Starts and ends pauses as a report says. Returns whether any pause has changed.
    pub(super) fn start_and_end(&mut self, flows: &StreamFlows, outages: &Outages) -> bool {
        let mut is_changed = false;
        let mut lasting: BTreeMap<StreamSelector, i64> = BTreeMap::new();
        for (stream, since) in outages.lasting.iter().filter_map(|(stream, since)| Some((stream.as_ref()?, *since))) {
            for read in flows.with_derived(stream).into_iter().map(Some).chain([None]) {
                self.by_stream.entry(read.clone()).or_insert_with(|| self.common.clone());
                lasting.entry(read).and_modify(|known| *known = since.min(*known)).or_insert(since);
            }
        }
        let common = outages.lasting.iter().filter(|(stream, _)| stream.is_none()).map(|(_, since)| *since).min();
        let of_streams = self.by_stream.iter_mut().map(|(read, spans)| (spans, lasting.get(read).copied()));
        let all = of_streams
            .chain([(&mut self.common, None)])
            .map(|(spans, since)| (spans, since.into_iter().chain(common).min()));
        for (spans, since) in all.chain([(&mut self.down, None)]) {
            outages.down.iter().for_each(|(from, to)| is_changed |= spans.add(*from, *to));
            is_changed |= spans.set_lasting(since, outages.now);
        }
        self.now = Some(outages.now);
        is_changed
    }

    pub(crate) fn is_dated(&self, stream: &str) -> bool {
        self.dated.contains(stream)
    }

    /// Whether all streams of a stream set are dated. Pauses then postpone when its absences fire, but not their due
    /// times.
    pub(crate) fn has_only_dated(&self, watermarks: &Watermarks, set: StreamSetId) -> bool {
        // A block without a stream reads those that have had a document.
        let are_all_dated = || watermarks.clocks().all(|(stream, _)| self.is_dated(stream));
        let is_dated = |stream: Option<&str>| stream.map_or_else(are_all_dated, |stream| self.is_dated(stream));
        !self.dated.is_empty() && watermarks.set(set).is_some_and(|set| watermarks.origin_streams(set).all(is_dated))
    }

    fn of_stream(&self, stream: &StreamSelector) -> &TimeSpans {
        self.by_stream.get(stream).unwrap_or(&self.common)
    }

    pub(crate) fn of_source(&self, population: &Population, source: SourceId) -> &TimeSpans {
        match population.parts().sources.get(source).map(|source| &source.kind) {
            Some(SourceKind::Pattern { stream, .. }) => self.of_stream(stream),
            _ => &self.common,
        }
    }

    fn all_spans(&self) -> impl Iterator<Item = &TimeSpans> {
        self.by_stream.values().chain([&self.common])
    }

    /// Returns the time that is `length` after `start`, not counting downtime.
    pub fn after_uptime(&self, start: i64, length: i64) -> i64 {
        self.down.end_after(start, length, start)
    }

    /// Returns the pauses that extend the window for replies on `stream` (`None`: any stream). Dated replies get no
    /// extension.
    pub fn granted(&self, stream: Option<&str>) -> Vec<(i64, i64)> {
        let is_dated = stream.map_or(!self.dated.is_empty(), |stream| self.is_dated(stream));
        if is_dated { Vec::new() } else { self.of_stream(&stream.map(Arc::from)).0.clone() }
    }

    /// An upper bound of the time by which pauses before `time` have postponed any deadline.
    pub(crate) fn longest_delay(&self, time: i64) -> i64 {
        self.all_spans().map(|spans| spans.overlap(i64::MIN, time)).max().unwrap_or(0)
    }

    pub(super) fn expire(&mut self, window: i64, watermark: i64) {
        let all = self.by_stream.values_mut().chain([&mut self.common, &mut self.down]);
        all.for_each(|spans| spans.expire(window, watermark));
        self.by_stream.retain(|_, spans| !spans.0.is_empty());
    }

    /// The pauses as a section of a saved state; empty without pauses and dated streams.
    pub(crate) fn save(&self) -> Writer {
        let mut writer = Writer::default();
        if !self.is_empty() || !self.dated.is_empty() {
            self.down.write(&mut writer);
            self.common.write(&mut writer);
            writer.length(self.by_stream.len());
            for (stream, spans) in &self.by_stream {
                writer.option(stream.as_deref(), |writer, stream| writer.block(stream.as_bytes()));
                spans.write(&mut writer);
            }
            writer.length(self.dated.len());
            self.dated.iter().for_each(|stream| writer.block(stream.as_bytes()));
        }
        writer
    }

    pub(crate) fn restore(reader: &mut Reader<'_>) -> bytes::Read<Pauses> {
        let (down, common) = (TimeSpans::read(reader)?, TimeSpans::read(reader)?);
        let by_stream =
            reader.list(|reader| Ok((reader.option(Reader::text)?.map(Arc::from), TimeSpans::read(reader)?)))?;
        let dated = reader.list(|reader| reader.text().map(Arc::<str>::from))?.into_iter().collect();
        Ok(Pauses { down, common, by_stream: by_stream.into_iter().collect(), dated, now: None })
    }
}
