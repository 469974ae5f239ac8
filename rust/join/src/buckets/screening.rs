//! Judges the forms of times in a bucket, as `engine/screening.rs` does, and stores the keys of dates.
//!
//! Every bucket gets the same clocks (`route.rs`), which stand for all documents in the first pass. So all buckets refuse
//! the same documents, and save the same forms with their watermarks.

use super::Set;
use super::partition::shard_of;
use super::record::{self, NoteKind};
use super::route::ParcelEntry;
use super::segment::SegmentWriter;
use crate::plan::population::Population;
use crate::state::State;
use crate::state::screening::sets_reading;
use crate::state::uncertainty::possible_losses::PossibleLoss;
use crate::time::forms::Ambiguity;
use sardonyx_index::bytes::Reader;

/// The index key of the records of dates.
const DATES_KEY: u64 = 0xda7e_da7e_da7e_da7e;

/// Records the forms of a batch, and removes the clocks of the documents that are refused.
pub(super) fn screen_clocks(population: &Population, state: &mut State, clocks: &mut Vec<ParcelEntry<'_>>) {
    clocks.sort_unstable();
    state.watermarks.forms.adopt_zones(state.settings.zones_digest);
    for clock in clocks.iter() {
        state.watermarks.forms.observe(population, &clock.stream_sets(), clock.form, clock.document.0);
    }
    clocks.retain(|clock| {
        let (time, stream, _) = clock.document;
        !state.watermarks.forms.may_refuse(clock.form)
            || state.admit_time(&clock.stream_sets(), stream, clock.form, time).is_none()
    });
}

/// Why the time of a document is refused. It must follow [`screen_clocks`].
pub(super) fn ambiguity_of(population: &Population, state: &State, entry: &ParcelEntry<'_>) -> Option<Ambiguity> {
    let forms = Some(&state.watermarks.forms).filter(|forms| forms.may_refuse(entry.form))?;
    let sets = sets_reading(population, entry.sources());
    forms.ambiguity(&sets, entry.form).filter(|_| !sets.is_empty())
}

fn note_of(date: PossibleLoss) -> Vec<u8> {
    record::note(NoteKind::PossibleLoss, date.until, |writer| date.write(writer))
}

/// Loads the keys of the dates whose day has not ended, if a time of day may meet them. Returns their records.
pub(super) fn load_dates(state: &mut State) -> Set<Vec<u8>> {
    if !state.watermarks.forms.is_mixed() {
        return Set::default();
    }
    let watermark = state.watermarks.lowest().unwrap_or(i64::MIN);
    let notes = shard_of(&mut state.partition).notes(NoteKind::PossibleLoss, DATES_KEY);
    let live = notes.filter(|note| record::expiry(note) >= watermark);
    for date in live.filter_map(|note| PossibleLoss::read(&mut Reader::new(record::content(note))).ok()) {
        state.dates.insert_within(date, usize::MAX);
    }
    state.dates.iter().map(note_of).collect()
}

/// Writes the keys of the dates that were not `loaded`.
pub(super) fn flush_dates(state: &State, loaded: &Set<Vec<u8>>, builder: &mut SegmentWriter) {
    for note in state.dates.iter().map(note_of).filter(|note| !loaded.contains(note)) {
        builder.add([DATES_KEY], &note);
    }
}
