//! Frontiers: how far the inputs of each stream have been read. A runner that reports them gets no absence that the
//! delay of an input could explain.
//!
//! - The deadline of an absence waits until the frontiers of its replies have passed it, wherever the watermark is.
//! - An undated document, which is stamped with its arrival, may have happened at any time since its stream's frontier.
//!   So a reply counts from that frontier on, and a request is also answered by the replies that other streams have
//!   delivered since then. In the same way, a look-back accepts a later document from another input as its predecessor.
//! - The replies since the frontier of a stream of requests are kept, also for requests that will be late.

use crate::ids::{TupleId, ValueId};
use crate::plan::parts::SourceId;
use crate::plan::streams::flows::StreamSelector;
use sardonyx_index::bytes::{self, Reader, Writer};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// For 15 minutes after downtime, publishers are expected to repeat what they could not send.
pub(super) const RETRY_PERIOD_US: i64 = 900_000_000;

/// How far the inputs of one stream have been read.
#[derive(Debug)]
pub(crate) struct Frontier {
    /// `None` for inputs that may carry any stream.
    pub(crate) stream: StreamSelector,
    /// The stream, and the streams that are derived from it.
    pub(crate) fed_streams: BTreeSet<Arc<str>>,
    /// Everything that the inputs had before this time has been published.
    pub(crate) time: i64,
}

impl Frontier {
    /// Whether these inputs can lead to documents of `stream` (`None`: of any stream).
    pub(crate) fn feeds(&self, stream: Option<&str>) -> bool {
        self.stream.is_none() || stream.is_none_or(|stream| self.fed_streams.contains(stream))
    }
}

/// The frontiers of the streams that absences read, and the replies that are kept for requests which are still unread.
/// `reports.rs` moves the frontiers, and `operators/absences/kept_replies.rs` pins and unpins the replies.
#[derive(Debug, Default)]
pub(crate) struct Frontiers {
    /// Whether there are absences, and the runner reports on its inputs.
    pub(crate) is_used: bool,
    pub(super) per_stream: Vec<Frontier>,
    /// The streams of `per_stream` whose inputs carry no other stream.
    pub(super) separate: BTreeSet<Arc<str>>,
    /// The pinned replies of each source, each with the timestamp from which requests no longer need it.
    pub(crate) replies: BTreeMap<SourceId, BTreeSet<(i64, TupleId)>>,
    /// The same replies, by value and timestamp.
    pub(crate) by_value: BTreeSet<(ValueId, i64, TupleId)>,
    pub(crate) reply_bytes: usize,
    /// The timestamp of the newest reply that may have overtaken its request, and was dropped for lack of room.
    pub(crate) newest_dropped_reply: Option<i64>,
    /// All replies with a later timestamp are kept. `None` while no late request is expected.
    pub(crate) kept_since: Option<i64>,
    /// A later start than `kept_since` for the requests of single streams.
    pub(super) kept_since_by_stream: BTreeMap<StreamSelector, i64>,
    /// After downtime: until when publishers may repeat documents.
    pub(super) retried_until: Option<i64>,
}

impl Frontiers {
    pub(crate) fn is_empty(&self) -> bool {
        self.per_stream.is_empty()
    }

    /// Returns the minimum frontier of `stream` (`None`: of all streams), or `i64::MAX` if it has no input.
    pub(crate) fn read_until(&self, stream: Option<&str>) -> i64 {
        self.per_stream
            .iter()
            .filter(|frontier| frontier.feeds(stream))
            .map(|frontier| frontier.time)
            .fold(i64::MAX, i64::min)
    }

    pub(crate) fn keeps_replies(&self) -> bool {
        !self.per_stream.is_empty() || self.kept_since.is_some()
    }

    /// The time after which all replies to the requests of a block's stream are kept.
    pub(crate) fn kept_after(&self, read: &StreamSelector) -> Option<i64> {
        self.kept_since
            .map(|since| self.kept_since_by_stream.get(read).map_or(since, |stream_since| since.max(*stream_since)))
    }

    /// Returns the earliest timestamp with which a late request of `stream` still opens a deadline, or `None` if no
    /// late request does.
    pub(crate) fn earliest_late_request(&self, stream: Option<&str>) -> Option<i64> {
        // Every stream with both requests and an input is in `kept_since_by_stream`.
        let read = stream.map(Arc::from);
        let may_have_requests = self.kept_since_by_stream.contains_key(&read)
            || !self.per_stream.iter().any(|frontier| frontier.feeds(stream));
        self.kept_after(&read).filter(|_| may_have_requests)
    }

    /// Whether all possible replies to a request with this stream and timestamp are still kept.
    pub(crate) fn has_replies_after(&self, stream: Option<&str>, time: i64) -> bool {
        [None, stream.map(Arc::from)].iter().all(|read| self.kept_after(read).is_some_and(|since| since <= time))
    }

    /// Whether an unread input or a retrying publisher can explain a late document with this stream and timestamp.
    /// Retries explain it only on a stream without inputs, since an input resumes at its frontier.
    pub(crate) fn expects(&self, stream: &str, time: i64) -> bool {
        let read_until = self.read_until(Some(stream));
        read_until <= time
            || (read_until == i64::MAX && self.retried_until.is_some() && self.has_replies_after(Some(stream), time))
    }

    /// The frontiers as a section of a saved state; empty unless they are used.
    pub(crate) fn save(&self) -> Writer {
        let mut writer = Writer::default();
        if self.is_used {
            for time in [self.newest_dropped_reply, self.kept_since, self.retried_until] {
                writer.option(time, Writer::write_i64);
            }
            writer.length(self.per_stream.len());
            for Frontier { stream, fed_streams, time } in &self.per_stream {
                writer.option(stream.as_deref(), |writer, stream| writer.block(stream.as_bytes()));
                writer.length(fed_streams.len());
                fed_streams.iter().for_each(|stream| writer.block(stream.as_bytes()));
                writer.write_i64(*time);
            }
            for (stream, since) in &self.kept_since_by_stream {
                writer.option(stream.as_deref().map(str::as_bytes), Writer::block);
                writer.write_i64(*since);
            }
        }
        writer
    }

    /// The separate streams as a section of a saved state, which must follow that of [`Self::save`].
    pub(crate) fn save_separate(&self) -> Writer {
        let mut writer = Writer::default();
        self.separate.iter().for_each(|stream| writer.block(stream.as_bytes()));
        writer
    }

    pub(crate) fn restore_separate(&mut self, reader: &mut Reader<'_>) -> bytes::Read<()> {
        while !reader.is_empty() {
            self.separate.insert(reader.text()?.into());
        }
        Ok(())
    }

    /// Decodes [`Self::save`]. The kept replies are not saved, so `keep_existing_replies` must follow.
    pub(crate) fn restore(reader: &mut Reader<'_>) -> bytes::Read<Frontiers> {
        let mut time = || reader.option(Reader::read_i64);
        let (forgotten, kept_since, retried_until) = (time()?, time()?, time()?);
        let per_stream = reader.list(|reader| {
            let stream = reader.option(Reader::text)?.map(Arc::from);
            let fed_streams = reader.list(|reader| reader.text().map(Arc::<str>::from))?.into_iter().collect();
            Ok(Frontier { stream, fed_streams, time: reader.read_i64()? })
        })?;
        let mut kept_for = BTreeMap::new();
        while !reader.is_empty() {
            kept_for.insert(reader.option(Reader::text)?.map(Arc::from), reader.read_i64()?);
        }
        Ok(Frontiers {
            is_used: true,
            per_stream,
            newest_dropped_reply: forgotten,
            kept_since,
            kept_since_by_stream: kept_for,
            retried_until,
            ..Frontiers::default()
        })
    }
}
