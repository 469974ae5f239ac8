//! Decides which records of a bucket are still needed after a batch, for writing and merging segments.
//!
//! Every record has an expiry, and is kept while that is at least its *cutoff*. The cutoff is a watermark that depends
//! on the record's kind and streams. `i64::MAX` drops a record, and `i64::MIN` keeps it.

use super::Map;
use super::alarms::{FiringProgress, loaded_key, read_alarm};
use super::plan::PartitionPlan;
use super::quiet::result_needed_from;
use super::record::{self, NoteKind};
use super::timelines::entry_needed_from;
use crate::plan::streams::flows::{Origin, last_origin};
use crate::plan::streams::stream_sets::{StreamSetId, stream_id};
use crate::time::watermarks::Watermarks;

/// The cutoffs after one batch.
///
/// If there are deadlines, the cutoffs lag one batch behind the watermarks, because those deadlines may have to fire
/// again (`alarms.rs`).
#[derive(Clone, Debug)]
pub struct Retention {
    /// The minimum cutoff. A segment whose records all expire before it can be deleted.
    pub needed_from: i64,
    /// The minimum cutoff without the notes of seen documents.
    lowest: i64,
    /// The largest watermark, as users see it.
    pub highest: Option<i64>,
    by_set: Map<StreamSetId, i64>,
    /// For each stream and root path that a join names, by its id: the watermark of its slowest reader.
    by_origin: Map<u64, i64>,
    /// For each stream that has had a document, by its id: the watermark with which a new join of that stream would
    /// start, or that of a slower reader of the root paths in it.
    starts: Map<u64, i64>,
    /// The cutoff for the documents of streams that no join reads.
    unread: i64,
    /// The time before which the alarms without a stream set have rung, and the batch's tentative mark.
    fired: Option<(i64, u64)>,
    /// For each stream set, the time before which its alarms have rung.
    rung: Map<StreamSetId, i64>,
}

fn lower(times: &mut Map<u64, i64>, id: u64, time: i64) {
    times.entry(id).and_modify(|known| *known = time.min(*known)).or_insert(time);
}

impl Retention {
    pub fn new(watermarks: &Watermarks, fired: Option<&FiringProgress>) -> Retention {
        let (mut by_set, mut by_origin, mut lowest) = (Map::default(), Map::default(), None::<i64>);
        let mut rung = Map::default();
        for set in watermarks.sets() {
            let certain = fired.and_then(|fired| fired.of(set.id)).map_or(i64::MAX, |until| until.certain);
            let from = watermarks.settled(set.id).min(certain);
            let rung_until = fired.and_then(|fired| fired.of(set.id)).map_or(i64::MIN, |until| until.rung);
            for id in [set.id, set.family] {
                lower(&mut by_set, id, from);
                lower(&mut rung, id, rung_until);
            }
            watermarks.own_origins(set).for_each(|origin| lower(&mut by_origin, origin.id(), from));
            // A stream set that has had no document has no record.
            lowest = lowest.into_iter().chain(watermarks.clock_of(set).map(|_| from)).min();
        }
        let unread = watermarks.clock().map_or(i64::MIN, |clock| watermarks.minus_lateness(clock));
        let (highest, fired) = (watermarks.highest(), fired.map(|fired| (fired.rung, fired.mark)));
        let mut starts: Map<u64, i64> = watermarks
            .clocks()
            .map(|(stream, clock)| (stream_id(Some(stream)), watermarks.minus_lateness(clock)))
            .collect();
        starts.extend(watermarks.start_of_unnamed().map(|start| (stream_id(None), start)));
        for (stream, path) in watermarks.found_paths() {
            lower(&mut starts, stream_id(stream), by_origin[&path]);
        }
        let lowest = lowest.unwrap_or(unread).min(unread);
        let needed_from = starts.values().copied().fold(lowest, i64::min);
        Retention { needed_from, lowest, highest, by_set, by_origin, starts, unread, fired, rung }
    }

    /// The tentative mark of the latest batch, if that had deadlines.
    pub(super) fn latest_batch(&self) -> Option<u64> {
        self.fired.map(|(_, mark)| mark)
    }

    pub(super) fn set_cutoff(&self, set: StreamSetId) -> i64 {
        self.by_set.get(&set).copied().unwrap_or(i64::MAX)
    }

    /// A seen document is remembered until a duplicate would be late for all present and future joins.
    pub(super) fn seen_cutoff(&self, stream: Option<&str>) -> i64 {
        let start = self.starts.get(&stream_id(stream)).or_else(|| self.starts.get(&stream_id(None)));
        let slowest = self.by_origin.get(&stream_id(stream)).copied().unwrap_or(self.unread);
        start.map_or(slowest, |start| slowest.min(*start))
    }

    pub(super) fn tuple_cutoff(&self, origin: Option<Origin<'_>>) -> i64 {
        origin.and_then(|origin| self.by_origin.get(&origin.id())).copied().unwrap_or(self.lowest)
    }

    /// Returns the cutoff for a record with these index keys.
    pub(super) fn cutoff(&self, plan: &PartitionPlan, record: &[u8], keys: &[u64]) -> i64 {
        match record::kind(record) {
            None => {
                let source = record::source(plan, record);
                source.map_or(self.lowest, |source| self.tuple_cutoff(last_origin(plan.population(), source)))
            }
            Some(NoteKind::Seen) => record::seen_stream(record).map_or(self.lowest, |stream| self.seen_cutoff(stream)),
            Some(NoteKind::Alarm) => match (self.fired, read_alarm(record).1) {
                (None, _) => self.lowest,
                (Some((rung, _)), None) => rung,
                (Some(_), Some(set)) => self.rung.get(&set).copied().unwrap_or(i64::MAX),
            },
            // Only the next batch reads the list of loaded keys.
            Some(NoteKind::Loaded) if self.fired.is_some_and(|(_, mark)| keys.contains(&loaded_key(mark))) => i64::MIN,
            Some(NoteKind::Loaded) => i64::MAX,
            Some(NoteKind::Emitted | NoteKind::Floor | NoteKind::Absence) => {
                let set = record::stream_set(record);
                set.map_or(self.lowest, |set| self.set_cutoff(set))
            }
            Some(NoteKind::QuietResult) => result_needed_from(plan, self, record),
            Some(NoteKind::QuietEntry) => entry_needed_from(plan, self, record),
            Some(NoteKind::PossibleLoss | NoteKind::Lineage) => self.lowest,
            // A set is copied with the tuples that use it.
            Some(NoteKind::Set) => i64::MAX,
        }
    }
}
