//! The absences that have fired ahead of the watermark. A later batch that gets a reply to such an absence warns of it.

use super::alarms::Key;
use super::record::{self, Kind};
use super::segment::{Builder, Segment};
use super::shard::{Shard, index_key};
use super::{Map, Set};
use crate::plan::population::Population;
use crate::state::found::{Found, notification_id};
use crate::state::partition::Partition;
use crate::state::reported::ReportedAbsence;
use sardonyx_index::bytes::Reader;
use smallvec::SmallVec;

/// The role under which a segment lists an absence: with its key, and once more without a key.
const ABSENT: usize = 4;

/// What one batch knows of them.
#[derive(Debug, Default)]
pub(super) struct Absences {
    /// Whether a segment has any.
    is_stored: bool,
    /// The keys whose absences have been read.
    fetched: Set<Key>,
    /// Those that the engine has yet to take.
    pub(super) loaded: Vec<ReportedAbsence>,
    /// The records of this batch, each with its index keys.
    new: Map<Vec<u8>, SmallVec<[u64; 3]>>,
}

impl Absences {
    pub(super) fn new(segments: &[Segment]) -> Absences {
        let is_stored = segments.iter().any(|segment| segment.has_any(&[index_key(None, ABSENT)]));
        Absences { is_stored, ..Absences::default() }
    }
}

impl Shard {
    /// See [`Partition::store_absence`].
    pub(super) fn add_absence(&mut self, population: &Population, absence: &ReportedAbsence, found: &Found) {
        let query = &population.queries()[absence.query];
        let all = query.subscriptions.iter().map(|number| &population.subscriptions()[*number]);
        let mut notified = all.filter(|own| absence.versions.contains(&own.since));
        if self.is_table || notified.next().is_none_or(|first| self.has_told(&notification_id(&first.id, found))) {
            return;
        }
        let note = record::note(Kind::Absence, absence.due, |writer| {
            writer.write_u64(query.stream_set);
            self.plan.absence_codec().write(writer, absence);
        });
        let key = absence.key.iter().copied().fold(0, u64::wrapping_add);
        let keys = [Some(key), None].map(|key| index_key(key, ABSENT)).into_iter();
        self.absences.new.insert(note, keys.chain(self.alarms.tentative.map(|(mark, _)| mark)).collect());
    }

    /// Reads the absences of some keys.
    pub(super) fn load_absences(&mut self, keys: &[Key]) {
        for key in keys.iter().copied() {
            if self.absences.is_stored && self.absences.fetched.insert(key) {
                let notes = self.notes(Kind::Absence, index_key(key, ABSENT));
                let read = |note| self.plan.absence_codec().read(&mut Reader::new(&record::content(note)[8..]));
                let found: Vec<_> = notes.filter_map(|note| read(note).expect("a verified segment")).collect();
                self.absences.loaded.extend(found);
            }
        }
    }

    /// Adds the absences of this batch.
    pub(super) fn flush_absences(&mut self, builder: &mut Builder) {
        self.absences.new.drain().for_each(|(note, keys)| builder.add(keys, &note));
    }
}
