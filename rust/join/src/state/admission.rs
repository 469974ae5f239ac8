//! Whether a document is joined: for which stream sets it is late, and whether it repeats an earlier document.

use super::tuple::Tuple;
use super::{Arrived, State};
use crate::extract::witnesses::Witnesses;
use crate::plan::parts::SourceId;
use crate::plan::population::Population;
use crate::plan::stream_sets::StreamSetId;
use crate::time::watermarks::StreamSlot;
use smallvec::SmallVec;
use std::collections::BTreeMap;
use std::sync::Arc;

/// What a repetition has in common with its original: timestamp, stream and id.
pub(crate) type Identity = (i64, Option<Arc<str>>, Arc<str>);

/// The digest of a document whose content is not known.
pub const UNKNOWN_CONTENT: u64 = 0;

/// Whether two digests are known to be of different contents.
pub(crate) fn differ(first: u64, second: u64) -> bool {
    first != second && first != UNKNOWN_CONTENT && second != UNKNOWN_CONTENT
}

/// A document has a witness for joins whose watermark has passed its timestamp.
#[derive(Clone, Debug)]
pub struct Lateness {
    /// The stream sets of these joins.
    pub(crate) sets: SmallVec<[StreamSetId; 2]>,
    /// The largest of their watermarks.
    pub(crate) watermark: i64,
    /// Whether the document has no witness for any other join.
    pub(crate) is_for_all: bool,
}

/// Whether a document is joined.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Admission {
    /// It is new, and in time for at least one of its joins.
    Fresh,
    /// Stream, id and timestamp have been seen before.
    Repetition {
        /// Whether the earlier document had other content.
        is_conflict: bool,
    },
    /// It is late for all of its joins.
    Late,
}

/// The documents that would not be late if they came again, each with the digest of its content.
#[derive(Debug, Default)]
pub(crate) struct Seen {
    by_stream: Vec<BTreeMap<Identity, u64>>,
    /// The documents since [`State::begin`].
    recent: Vec<(StreamSlot, Identity)>,
}

impl Seen {
    pub(crate) fn insert(&mut self, slot: StreamSlot, identity: Identity, digest: u64) {
        if self.by_stream.len() <= slot {
            self.by_stream.resize_with(slot + 1, BTreeMap::new);
        }
        self.by_stream[slot].insert(identity, digest);
    }

    /// Forgets the documents of a stream before a time.
    pub(crate) fn expire(&mut self, slot: StreamSlot, before: i64) {
        let Some(seen) = self.by_stream.get_mut(slot) else { return };
        while seen.first_key_value().is_some_and(|((time, ..), _)| *time < before) {
            seen.pop_first();
        }
    }

    /// Forgets the documents of each stream before a time.
    pub(crate) fn expire_all(&mut self, before: impl Fn(StreamSlot) -> i64) {
        (0..self.by_stream.len()).for_each(|slot| self.expire(slot, before(slot)));
    }

    /// The documents from now on can be forgotten by [`Seen::undo`].
    pub(crate) fn begin(&mut self) {
        self.recent.clear();
    }

    pub(crate) fn undo(&mut self) {
        for (slot, identity) in self.recent.drain(..) {
            self.by_stream[slot].remove(&identity);
        }
    }
}

/// The sources for which a document has a witness, or may have had one within a larger budget. They may repeat.
pub(crate) fn sources_of<'w>(
    population: &'w Population,
    witnesses: &'w Witnesses<'_>,
) -> impl Iterator<Item = SourceId> {
    let unsearched = witnesses.unsearched.iter().filter_map(|id| population.parts().definitions.get(*id));
    let tuples = witnesses.tuples.chunk_by(|a, b| a.source == b.source).map(|run| run[0].source);
    tuples.chain(unsearched.map(|definition| definition.key.source))
}

impl State {
    /// For which joins a document is late, given its stream, its timestamp and the sources of its witnesses.
    #[inline]
    pub(crate) fn lateness(
        &self,
        population: &Population,
        slot: StreamSlot,
        time: i64,
        sources: impl Iterator<Item = SourceId>,
    ) -> Option<Lateness> {
        if !self.watermarks.may_be_late(slot, time) {
            return None;
        }
        let mut late = Lateness { sets: SmallVec::new(), watermark: i64::MIN, is_for_all: true };
        let sources = sources.filter_map(|id| population.parts().sources.get(id));
        for set in sources.flat_map(|source| source.stream_sets.keys()) {
            let watermark = self.watermarks.of(*set);
            if time < watermark {
                late.sets.push(*set);
                late.watermark = late.watermark.max(watermark);
            } else {
                late.is_for_all = false;
            }
        }
        late.sets.sort_unstable();
        late.sets.dedup();
        (!late.sets.is_empty()).then_some(late)
    }

    /// Whether the documents of other streams may fire the deadlines of a document before its partners have come.
    #[inline]
    pub(crate) fn lags(&self, population: &Population, time: i64, mut sources: impl Iterator<Item = SourceId>) -> bool {
        !self.settings.has_clock
            && population.has_deadlines()
            && self.watermarks.has_passed(time)
            && sources.any(|id| {
                population.parts().sources.get(id).is_some_and(|source| source.needs_time())
                    || population.late_readers.contains_key(&id)
            })
    }

    /// Whether a document of a tuple was late for a stream set. The joins of that stream set ignore the tuple.
    #[inline]
    pub(crate) fn is_late_for(&self, tuple: &Tuple, set: StreamSetId) -> bool {
        let is_late =
            |document| self.late_documents.get(&document).is_some_and(|sets| sets.binary_search(&set).is_ok());
        !self.late_documents.is_empty() && tuple.parts.iter().any(|part| is_late(part.document))
    }

    /// Whether a document of a tuple was late for any stream set.
    #[inline]
    pub(crate) fn is_late(&self, tuple: &Tuple) -> bool {
        !self.late_documents.is_empty()
            && tuple.parts.iter().any(|part| self.late_documents.contains_key(&part.document))
    }

    /// Decides whether a document is joined, and counts late documents and repetitions.
    pub(crate) fn admit(&mut self, arrived: &Arrived<'_>) -> Admission {
        if arrived.lateness.as_ref().is_some_and(|late| late.is_for_all) {
            self.counters.late += 1;
            return Admission::Late;
        }
        if let Some(seen) = self.seen.by_stream.get(arrived.slot)
            && seen.last_key_value().is_some_and(|((last, ..), _)| *last >= arrived.time)
            && arrived.time >= self.watermarks.remembered_from(arrived.slot)
            && let Some(digest) = seen.get(&arrived.identity())
        {
            self.counters.repetitions += 1;
            return Admission::Repetition {
                is_conflict: !arrived.tuples.is_empty() && differ(*digest, arrived.digest),
            };
        }
        self.counters.late += u64::from(arrived.lateness.is_some());
        Admission::Fresh
    }

    /// Remembers that a document was joined.
    pub(crate) fn note(&mut self, arrived: &Arrived<'_>) {
        self.counters.documents += 1;
        self.seen.expire(arrived.slot, self.watermarks.remembered_from(arrived.slot));
        self.seen.recent.push((arrived.slot, arrived.identity()));
        self.seen.insert(arrived.slot, arrived.identity(), arrived.digest);
    }

    /// The documents that would not be late if they came again, with their digests; sorted.
    pub(crate) fn seen(&self) -> Vec<(&Identity, u64)> {
        let all = self.seen.by_stream.iter().enumerate().flat_map(|(slot, seen)| {
            let from = self.watermarks.remembered_from(slot);
            seen.iter().filter(move |((time, ..), _)| *time >= from).map(|(identity, digest)| (identity, *digest))
        });
        let mut all: Vec<_> = all.collect();
        all.sort();
        all
    }
}
