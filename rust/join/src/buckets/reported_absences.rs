//! Stores the absences that a bucket has reported ahead of the watermark, so that a later batch can warn of a belated
//! reply (`operators/absences/belated.rs`).
//!
//! Each absence is a record in the batch's segment, with its stream set in the first 8 bytes of the content. It is
//! loaded when a tuple with its key arrives.

use super::alarms::PartitionKey;
use super::record::{self, NoteKind};
use super::segment::{Segment, SegmentWriter};
use super::shard::{Shard, index_key};
use super::{Map, Set};
use crate::plan::population::Population;
use crate::state::partition::Partition;
use crate::state::results::query_result::{QueryResult, notification_id};
use crate::state::results::reported_absence::ReportedAbsence;
use sardonyx_index::bytes::Reader;
use smallvec::SmallVec;

/// The role in the index keys of absences. Each is listed under its key, and once more without a key.
const ABSENCE_ROLE: usize = 4;

/// The reported absences that one batch has read or is going to write.
#[derive(Debug, Default)]
pub(super) struct StoredAbsences {
    /// Whether any segment has an absence. If not, lookups are skipped.
    is_stored: bool,
    /// The keys whose absences have been read.
    fetched: Set<PartitionKey>,
    /// The absences that the engine has yet to take.
    pub(super) loaded: Vec<ReportedAbsence>,
    /// The records of this batch, each with its index keys.
    new_records: Map<Vec<u8>, SmallVec<u64, 3>>,
}

impl StoredAbsences {
    pub(super) fn new(segments: &[Segment]) -> StoredAbsences {
        let is_stored = segments.iter().any(|segment| segment.has_any(&[index_key(None, ABSENCE_ROLE)]));
        StoredAbsences { is_stored, ..StoredAbsences::default() }
    }
}

impl Shard {
    /// Queues the record of an absence, unless there is no later batch or an earlier batch has reported it. The record
    /// gets the tentative mark, so it is dropped if this batch's timers must fire again (`alarms.rs`).
    pub(super) fn add_absence(&mut self, population: &Population, absence: &ReportedAbsence, found: &QueryResult) {
        let query = &population.queries()[absence.query];
        let subscriptions = query.subscriptions.iter().map(|number| &population.subscriptions()[*number]);
        let mut notified = subscriptions.filter(|subscription| absence.versions.contains(&subscription.since));
        if self.is_table || notified.next().is_none_or(|first| self.was_emitted(&notification_id(&first.id, found))) {
            return;
        }
        let note = record::note(NoteKind::Absence, absence.due, |writer| {
            writer.write_u64(query.stream_set);
            self.plan.absence_codec().write(writer, absence);
        });
        let key = absence.key.iter().copied().fold(0, u64::wrapping_add);
        let keys = [Some(key), None].map(|key| index_key(key, ABSENCE_ROLE)).into_iter();
        self.absences.new_records.insert(note, keys.chain(self.alarms.tentative.map(|(mark, _)| mark)).collect());
    }

    pub(super) fn load_absences(&mut self, keys: &[PartitionKey]) {
        for key in keys.iter().copied() {
            if self.absences.is_stored && self.absences.fetched.insert(key) {
                let notes = self.notes(NoteKind::Absence, index_key(key, ABSENCE_ROLE));
                let read = |note| self.plan.absence_codec().read(&mut Reader::new(&record::content(note)[8..]));
                let found: Vec<_> = notes.filter_map(|note| read(note).expect("a verified segment")).collect();
                self.absences.loaded.extend(found);
            }
        }
    }

    pub(super) fn flush_absences(&mut self, builder: &mut SegmentWriter) {
        self.absences.new_records.drain().for_each(|(note, keys)| builder.add(keys, &note));
    }
}
