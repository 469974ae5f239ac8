//! Which records of a bucket are still needed after a batch.

use super::Map;
use super::alarms::{Fired, loaded_key, read_alarm};
use super::plan::Plan;
use super::quiet;
use super::record::{self, Kind};
use crate::plan::flows::last_stream;
use crate::plan::stream_sets::{StreamSetId, stream_id};
use crate::time::watermarks::Watermarks;

/// The watermarks from which a bucket needs its records.
///
/// Records outlast a watermark by one batch if deadlines have fired, because those may have to fire again.
#[derive(Clone, Debug)]
pub struct Retention {
    /// No record that ends before this watermark is needed.
    pub needed_from: i64,
    /// The same without the notes that a document was seen.
    lowest: i64,
    /// The largest watermark, as users see it.
    pub highest: Option<i64>,
    by_set: Map<StreamSetId, i64>,
    /// For each stream that a join names, by its id: the watermark of its slowest reader.
    by_stream: Map<u64, i64>,
    /// For each stream that has had a document, by its id: the watermark with which a new join of that stream would start.
    starts: Map<u64, i64>,
    /// For the documents of the streams that no join reads.
    unread: i64,
    fired: Option<(i64, u64)>,
    /// For each stream set, the time before which its alarms have rung.
    rung: Map<StreamSetId, i64>,
}

impl Retention {
    /// The retention after a batch that has left these watermarks, and has `fired` so far.
    pub fn new(watermarks: &Watermarks, fired: Option<&Fired>) -> Retention {
        let (mut by_set, mut by_stream, mut lowest) = (Map::default(), Map::default(), None::<i64>);
        for set in watermarks.sets() {
            let certain = fired.and_then(|fired| fired.of(set.id)).map_or(i64::MAX, |own| own.certain);
            let from = watermarks.of(set.id).min(certain);
            by_set.insert(set.id, from);
            for stream in watermarks.streams(set) {
                by_stream.entry(stream_id(stream)).and_modify(|own: &mut i64| *own = from.min(*own)).or_insert(from);
            }
            // A stream set that has had no document has no record.
            lowest = lowest.into_iter().chain(set.clock().map(|_| from)).min();
        }
        let rung_of = |set: StreamSetId| fired.and_then(|fired| fired.of(set)).map_or(i64::MIN, |own| own.rung);
        let rung = watermarks.sets().iter().map(|set| (set.id, rung_of(set.id))).collect();
        let unread = watermarks.clock().map_or(i64::MIN, |clock| watermarks.behind(clock));
        let (highest, fired) = (watermarks.highest(), fired.map(|fired| (fired.rung, fired.mark)));
        let starts: Map<u64, i64> =
            watermarks.clocks().map(|(stream, clock)| (stream_id(Some(stream)), watermarks.behind(clock))).collect();
        let lowest = lowest.unwrap_or(unread).min(unread);
        let needed_from = starts.values().copied().fold(lowest, i64::min);
        Retention { needed_from, lowest, highest, by_set, by_stream, starts, unread, fired, rung }
    }

    /// The tentative mark of the latest batch, if that had deadlines.
    pub(super) fn latest_batch(&self) -> Option<u64> {
        self.fired.map(|(_, mark)| mark)
    }

    fn of_stream(&self, stream: Option<&str>) -> Option<i64> {
        self.by_stream.get(&stream_id(stream)).copied()
    }

    /// For the notes of a stream set.
    pub(super) fn of_set(&self, set: StreamSetId) -> i64 {
        self.by_set.get(&set).copied().unwrap_or(i64::MAX)
    }

    /// For the note that a document of a stream was seen.
    pub(super) fn of_seen(&self, stream: Option<&str>) -> i64 {
        let slowest = self.of_stream(stream).into_iter().chain(self.of_stream(None)).min().unwrap_or(self.unread);
        self.starts.get(&stream_id(stream)).map_or(slowest, |start| slowest.min(*start))
    }

    /// For the tuples of a stream's blocks (None: of the blocks that read every stream).
    pub(super) fn of_tuples(&self, stream: Option<&str>) -> i64 {
        self.of_stream(stream).unwrap_or(self.lowest)
    }

    /// The watermark from which a record with some index keys is needed.
    pub(super) fn of(&self, plan: &Plan, record: &[u8], keys: &[u64]) -> i64 {
        match record::kind(record) {
            None => {
                let source = record::source(plan, record);
                source.map_or(self.lowest, |source| self.of_tuples(last_stream(plan.population(), source)))
            }
            Some(Kind::Seen) => record::seen_stream(record).map_or(self.lowest, |stream| self.of_seen(stream)),
            Some(Kind::Timer) => match (self.fired, read_alarm(record).1) {
                (None, _) => self.lowest,
                (Some((rung, _)), None) => rung,
                (Some(_), Some(set)) => self.rung.get(&set).copied().unwrap_or(i64::MAX),
            },
            // Only the next batch reads it.
            Some(Kind::Loaded) if self.fired.is_some_and(|(_, mark)| keys.contains(&loaded_key(mark))) => i64::MIN,
            Some(Kind::Loaded) => i64::MAX,
            Some(Kind::Emitted | Kind::Floor | Kind::Absence) => {
                let set = record::stream_set(record);
                set.map_or(self.lowest, |set| self.of_set(set))
            }
            Some(Kind::Result) => quiet::needed_from(plan, self, record),
            Some(Kind::PossibleLoss) => self.lowest,
        }
    }
}
