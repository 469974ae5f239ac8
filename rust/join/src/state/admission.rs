//! Decides whether a document is joined, or is late or a duplicate.
//!
//! Lateness is decided for each stream set, so a document can be late for some joins and in time for others. Its tuples
//! are then stored, and the joins for which it was late skip them. A duplicate has the timestamp, stream, id and content
//! of an earlier document. If a join was registered in between, the copy is joined after all, and its tuples are visible
//! only to the subscriptions that did not get the original.

use super::State;
use super::tuples::tuple::Tuple;
use crate::extract::doubts::Doubt;
use crate::extract::witnesses::{Witness, Witnesses};
use crate::plan::parts::SourceId;
use crate::plan::population::Population;
use crate::plan::streams::stream_sets::StreamSetId;
use crate::time::forms::TimeForm;
use crate::time::watermarks::StreamSlot;
use smallvec::SmallVec;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// The timestamp, stream and id of a document.
pub(crate) type DocumentIdentity = (i64, Option<Arc<str>>, Arc<str>);

/// The digest of a document whose content is not known.
pub(crate) const UNKNOWN_CONTENT: u64 = 0;

/// Whether two digests are known to be of different contents.
pub(crate) fn digests_differ(first: u64, second: u64) -> bool {
    first != second && first != UNKNOWN_CONTENT && second != UNKNOWN_CONTENT
}

/// The record by which later copies of a joined document are recognised.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Sighting {
    pub(crate) digest: u64,
    /// The subscriptions that were registered up to this population version have got the document.
    pub(crate) version: u64,
}

/// Describes a document that has witnesses for joins whose watermark has passed its timestamp.
#[derive(Clone, Debug)]
pub(crate) struct Lateness {
    /// The stream sets of those joins, sorted.
    pub(crate) sets: SmallVec<StreamSetId, 2>,
    /// The largest of their watermarks.
    pub(crate) watermark: i64,
    /// Whether the document has no witness for any other join.
    pub(crate) is_for_all: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Admission {
    /// The document is new to the subscriptions from version `since` on, and not late for all of its joins.
    Fresh {
        since: u64,
    },
    Duplicate,
    /// An earlier document with this identity had other content, so this one needs another id (`revisions.rs`).
    Revision,
    /// The document is late for all of its joins.
    Late,
}

/// The joined documents with the digests of their content, for detecting duplicates. A document is forgotten once a
/// duplicate of it would be late anyway.
#[derive(Debug, Default)]
pub(crate) struct SeenDocuments {
    by_stream: Vec<SeenInStream>,
    /// The documents of the current attempt, each with the earlier sighting that `undo` restores.
    recent: Vec<(StreamSlot, DocumentIdentity, Option<Sighting>)>,
    /// A population version, and the version of that population's newest subscription.
    pub(crate) newest_since: Option<(u64, u64)>,
}

/// The seen documents of one stream. Each is in one of the two collections.
#[derive(Debug, Default)]
struct SeenInStream {
    /// The documents that have arrived in order, which need no search.
    sorted: VecDeque<(DocumentIdentity, Sighting)>,
    others: BTreeMap<DocumentIdentity, Sighting>,
    /// An upper bound of the timestamps.
    latest: Option<i64>,
}

impl SeenInStream {
    fn position(&self, identity: &DocumentIdentity) -> Option<usize> {
        self.sorted.binary_search_by(|(known, _)| known.cmp(identity)).ok()
    }

    fn get(&self, identity: &DocumentIdentity) -> Option<&Sighting> {
        self.position(identity).map(|at| &self.sorted[at].1).or_else(|| self.others.get(identity))
    }
}

impl SeenDocuments {
    /// Whether all joins have got a document that was seen before.
    pub(crate) fn is_duplicate(
        &mut self,
        population: &Population,
        earlier: Sighting,
        arrived: &ArrivedDocument<'_>,
    ) -> bool {
        if earlier.version >= arrived.version {
            return true;
        }
        self.newest_since.take_if(|(version, _)| *version != population.version());
        let newest = || population.subscriptions().iter().map(|(_, subscription)| subscription.since).fold(0, u64::max);
        self.newest_since.get_or_insert_with(|| (population.version(), newest())).1 <= earlier.version
    }

    /// Returns the sighting that is replaced.
    pub(crate) fn insert(
        &mut self,
        slot: StreamSlot,
        identity: DocumentIdentity,
        sighting: Sighting,
    ) -> Option<Sighting> {
        if self.by_stream.len() <= slot {
            self.by_stream.resize_with(slot + 1, SeenInStream::default);
        }
        let seen = &mut self.by_stream[slot];
        if seen.latest < Some(identity.0) {
            seen.latest = Some(identity.0);
            seen.sorted.push_back((identity, sighting));
            None
        } else if let Some(at) = seen.position(&identity) {
            Some(std::mem::replace(&mut seen.sorted[at].1, sighting))
        } else {
            seen.others.insert(identity, sighting)
        }
    }

    pub(crate) fn expire(&mut self, slot: StreamSlot, before: i64) {
        let Some(seen) = self.by_stream.get_mut(slot) else { return };
        while seen.sorted.front().is_some_and(|((time, ..), _)| *time < before) {
            seen.sorted.pop_front();
        }
        while seen.others.first_key_value().is_some_and(|((time, ..), _)| *time < before) {
            seen.others.pop_first();
        }
    }

    pub(crate) fn expire_all(&mut self, before: impl Fn(StreamSlot) -> i64) {
        (0..self.by_stream.len()).for_each(|slot| self.expire(slot, before(slot)));
    }

    pub(super) fn begin(&mut self) {
        self.recent.clear();
    }

    pub(super) fn undo(&mut self) {
        while let Some((slot, identity, earlier)) = self.recent.pop() {
            let seen = &mut self.by_stream[slot];
            match (earlier, seen.position(&identity)) {
                (Some(earlier), _) => _ = self.insert(slot, identity, earlier),
                (None, Some(at)) => _ = seen.sorted.remove(at),
                (None, None) => _ = seen.others.remove(&identity),
            }
        }
    }
}

/// Returns the sources for which a document has a witness, or might have had one with a larger budget. Sources may
/// repeat.
pub(crate) fn sources_of<'w>(
    population: &'w Population,
    witnesses: &'w Witnesses<'_>,
) -> impl Iterator<Item = SourceId> {
    let unsearched = witnesses.unsearched.iter().filter_map(|id| population.source_of(*id));
    let tuples = witnesses.tuples.chunk_by(|a, b| a.source == b.source).map(|run| run[0].source);
    tuples.chain(unsearched)
}

impl State {
    /// Returns `None` if a document is in time for all joins that read its `sources`.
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
            let watermark = self.watermarks.watermark_for(*set, time);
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

    /// Whether a document of a tuple was late for a stream set. The joins of that stream set ignore the tuple.
    #[inline]
    pub(crate) fn is_late_for(&self, tuple: &Tuple, set: StreamSetId) -> bool {
        let is_late =
            |document| self.late_documents.get(&document).is_some_and(|sets| sets.binary_search(&set).is_ok());
        !self.late_documents.is_empty() && tuple.roots.iter().any(|root| is_late(root.document))
    }

    /// Whether a document of a tuple was late for any stream set.
    #[inline]
    pub(crate) fn is_late(&self, tuple: &Tuple) -> bool {
        !self.late_documents.is_empty()
            && tuple.roots.iter().any(|root| self.late_documents.contains_key(&root.document))
    }

    /// Whether no join must skip `tuple` or a stored tuple as late or as a duplicate, so that pairs can be counted in bulk.
    #[inline]
    pub(crate) fn hides_nothing(&self, tuple: &Tuple) -> bool {
        self.late_documents.is_empty() && !self.has_hidden_tuples && tuple.since == 0
    }

    /// Decides whether a document is joined, and counts late documents and repetitions.
    pub(crate) fn admit(&mut self, population: &Population, arrived: &ArrivedDocument<'_>) -> Admission {
        if arrived.lateness.as_ref().is_some_and(|late| late.is_for_all) {
            self.counters.late += 1;
            return Admission::Late;
        }
        let mut since = 0;
        if let Some(seen) = self.seen.by_stream.get(arrived.slot)
            && seen.latest >= Some(arrived.time)
            && arrived.time >= self.watermarks.remembered_from(arrived.slot)
            && let Some(earlier) = seen.get(&arrived.identity()).copied()
        {
            // If the earlier document came without a place, its content alone decides.
            if digests_differ(earlier.digest, arrived.digest) && earlier.digest != arrived.digest ^ arrived.place {
                return Admission::Revision;
            }
            if self.seen.is_duplicate(population, earlier, arrived) {
                self.counters.repetitions += 1;
                return Admission::Duplicate;
            }
            since = earlier.version + 1;
        }
        self.counters.late += u64::from(arrived.lateness.is_some());
        Admission::Fresh { since }
    }

    pub(crate) fn record_seen(&mut self, arrived: &ArrivedDocument<'_>) {
        self.counters.documents += 1;
        self.seen.expire(arrived.slot, self.watermarks.remembered_from(arrived.slot));
        let sighting = Sighting { digest: arrived.digest, version: arrived.version };
        let earlier = self.seen.insert(arrived.slot, arrived.identity(), sighting);
        self.seen.recent.push((arrived.slot, arrived.identity(), earlier));
    }

    /// The documents that would not be late if they came again, sorted.
    pub(crate) fn seen(&self) -> Vec<(&DocumentIdentity, Sighting)> {
        let documents = self.seen.by_stream.iter().enumerate().flat_map(|(slot, seen)| {
            let from = self.watermarks.remembered_from(slot);
            let all = seen.sorted.iter().map(|(identity, sighting)| (identity, sighting)).chain(&seen.others);
            all.filter(move |((time, ..), _)| *time >= from).map(|(identity, sighting)| (identity, *sighting))
        });
        let mut documents: Vec<_> = documents.collect();
        documents.sort();
        documents
    }
}

/// An extracted document whose timestamp and lateness have been determined, ready for the operators.
#[derive(Clone, Debug)]
pub(crate) struct ArrivedDocument<'a> {
    pub(crate) stream: Option<Arc<str>>,
    pub(crate) id: Arc<str>,
    pub(crate) time: i64,
    /// The population version with which the document was extracted.
    pub(crate) version: u64,
    /// A hash of the content, XORed with `place`.
    pub(crate) digest: u64,
    /// A hash of the path of the file after which the document is named, or 0.
    pub(crate) place: u64,
    pub(crate) slot: StreamSlot,
    pub(crate) lateness: Option<Lateness>,
    pub(crate) witnesses: Vec<Witness<'a>>,
    pub(crate) doubts: Vec<Doubt>,
    pub(crate) form: TimeForm,
}

impl ArrivedDocument<'_> {
    pub(crate) fn identity(&self) -> DocumentIdentity {
        (self.time, self.stream.clone(), self.id.clone())
    }
}
