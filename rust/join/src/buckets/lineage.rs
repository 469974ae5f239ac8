//! Stores the sources of derived documents (`state/lineage.rs`), for the later batches that load their tuples or
//! release the results that a quiet period has held. Only the serial bucket joins derived documents.

use super::record::{self, NoteKind};
use super::segment::SegmentWriter;
use super::shard::Shard;
use crate::plan::subscription::Subscription;
use crate::state::State;
use crate::state::lineage::Sources;
use xxhash_rust::xxh3::xxh3_64_with_seed;

fn index_key(time: i64, id: &str) -> u64 {
    xxh3_64_with_seed(id.as_bytes(), time.cast_unsigned())
}

impl Shard {
    pub(super) fn read_sources(&self, time: i64, id: &str) -> Sources {
        let note = self.notes(NoteKind::Lineage, index_key(time, id)).next();
        let words = note.into_iter().flat_map(|note| record::content(note).as_chunks().0);
        words.copied().map(u64::from_le_bytes).collect()
    }

    /// A note stays for as long as any join of a named stream can need a tuple.
    pub(super) fn flush_lineage(&self, state: &State, builder: &mut SegmentWriter) {
        let population = self.plan.population();
        let span = |subscription: &Subscription| {
            let keys = subscription.steps.iter().map(|step| &population.queries()[*step].key);
            keys.flat_map(|key| [key.history(), key.look_back().unwrap_or(0)]).fold(self.grace, i64::saturating_add)
        };
        let readers = || population.subscriptions().iter().filter(|(_, subscription)| !subscription.reads.is_empty());
        let mut longest = None;
        for (time, id, sources) in state.lineage.iter() {
            let longest = *longest.get_or_insert_with(|| readers().map(|(_, reader)| span(reader)).fold(0, i64::max));
            let until = time.saturating_add(longest).min(i64::MAX - 1);
            let note = record::note(NoteKind::Lineage, until, |writer| {
                sources.iter().for_each(|source| writer.write_u64(*source));
            });
            builder.add([index_key(time, id)], &note);
        }
    }
}
