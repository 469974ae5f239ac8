//! Stores the sets of variants and of steps (`plan/patterns/measures.rs`) in the segments of a bucket.
//!
//! The record of a tuple has only the digests of its sets. Each segment has one note for each set that its tuples use,
//! so 10,000 orders of 20 categories need 20 notes. Such a note has no expiry of its own: it is copied with its tuples.

use super::record::{self, NoteKind, PartNames, word};
use super::segment::{Segment, SegmentWriter};
use crate::collections::number_sets::{NumberSet, SetPool};
use crate::plan::parts::{Parts, Reading, SourceKind};
use crate::state::tuples::step_sets::StepSet;
use crate::state::tuples::tuple::Tuple;
use crate::state::tuples::values::{SET_TAG, Values};
use crate::state::uncertainty::lost_measures::LostMeasures;
use sardonyx_index::bytes::{Malformed, Read, Reader};
use std::collections::BTreeSet;

/// The digests of the sets that a record uses.
fn digests(record: &[u8]) -> impl Iterator<Item = &[u8]> {
    record::cells(record).filter_map(|(_, key)| key.strip_prefix(&[SET_TAG]))
}

impl Segment {
    /// The content of a note is the digest, followed by the set.
    fn number_set(&self, digest: &[u8]) -> Option<NumberSet> {
        let records = self.find(word(digest, 0)).map(|offset| self.record(offset));
        let mut notes = records.filter(|record| record::kind(record) == Some(NoteKind::Set));
        NumberSet::read(&mut Reader::new(notes.find_map(|note| record::content(note).strip_prefix(digest))?)).ok()
    }

    /// Adds the missing sets of a record to the pool. The caller must keep them until it has read the tuple.
    pub(super) fn load_sets(&self, record: &[u8], pool: &mut SetPool) -> Read<Vec<NumberSet>> {
        let load = |digest| pool.get(digest).or_else(|| Some(pool.intern(&self.number_set(digest)?)));
        digests(record).map(load).collect::<Option<_>>().ok_or(Malformed("a set of numbers is missing"))
    }
}

impl SegmentWriter {
    /// Adds the sets of a record that the segment lacks so far.
    pub(super) fn add_sets(&mut self, record: &[u8], find: impl Fn(&[u8]) -> Option<NumberSet>) {
        for digest in digests(record) {
            if self.set_digests.insert([word(digest, 0), word(digest, 1)]) {
                let note = record::note(NoteKind::Set, i64::MIN, |writer| {
                    writer.bytes.extend(digest);
                    find(digest).expect("a set that a tuple uses").write(writer);
                });
                self.add([word(digest, 0)], &note);
            }
        }
    }

    /// Adds a record from one of `segments`, together with its sets.
    pub(super) fn add_copy(&mut self, keys: impl IntoIterator<Item = u64>, record: &[u8], segments: &[Segment]) {
        self.add(keys, record);
        self.add_sets(record, |digest| segments.iter().find_map(|segment| segment.number_set(digest)));
    }
}

/// Encodes the measures of lost nodes, after their sets and the names of their operands. Returns `None` if there are none.
pub(super) fn lost_measures_note(lost: &LostMeasures, names: &PartNames) -> Option<Vec<u8>> {
    let mut sets = Vec::from_iter(lost.measures().filter_map(|(_, measure)| measure.as_set()));
    sets.sort_unstable();
    sets.dedup();
    let operands = Vec::from_iter(BTreeSet::from_iter(lost.measures().map(|(operand, _)| *operand)));
    Some(record::note(NoteKind::PossibleLoss, lost.until()?, |writer| {
        writer.length(sets.len());
        sets.iter().for_each(|set| set.write(writer));
        writer.length(operands.len());
        operands.iter().for_each(|id| writer.write_u64(names.operand(*id)));
        writer.bytes.extend(lost.save(|id| Some(operands.binary_search(&id).ok()? as u32)).bytes);
    }))
}

pub(super) fn read_lost_measures(
    note: &[u8],
    names: &PartNames,
    pool: &mut SetPool,
    lost: &mut LostMeasures,
) -> Read<()> {
    let mut reader = Reader::new(record::content(note));
    let _sets = reader.list(|reader| Ok(pool.intern(&NumberSet::read(reader)?)))?;
    let operands = reader.list(Reader::read_u64)?;
    lost.restore(&mut reader, pool, |position| names.operand_named(*operands.get(position as usize)?))
}

/// Returns the position of the cell that lists the steps of a partial match, if its source is a step group.
pub(super) fn steps_cell(parts: &Parts, tuple: &Tuple) -> Option<usize> {
    matches!(parts.sources[tuple.source].kind, SourceKind::StepGroup { .. }).then_some(())?;
    tuple.cells.iter().position(|cell| parts.operands[cell.operand].reading == Reading::Members(0))
}

/// Takes the steps that `loaded` has out of a partial match, and adds the others to `loaded`. The copies of a partial
/// match that different buckets have written can list overlapping steps, but each step must continue only once.
pub(super) fn keep_new_steps(tuple: &mut Tuple, cell: usize, loaded: &mut StepSet, values: &mut Values) {
    let listed = tuple.cells[cell].value;
    tuple.cells[cell].value = values.acquire_measure(&loaded.insert_new(&values.measure(listed)));
    values.release(listed);
}
