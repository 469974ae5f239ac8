//! Tracks which documents of the current batch each result and each new tuple depends on, so that duplicates can be
//! withdrawn.
//!
//! Only a document's *home* bucket, which its id chooses, is sure to recognise a duplicate. The other buckets run at
//! the same time, and may join a duplicate that a new join sends to them. So each copy of a document has a *mark*, a
//! hash that its results and tuples carry. A bucket that recognises such a duplicate declares the mark *void*. The
//! runner drops results with a void mark before anybody reads them, and tuples and notes before the next batch.
//!
//! A revision (`state/revisions.rs`) with other key values than its original is void too, because the buckets that lack
//! the original would give it the same notification ids. A table is then joined again, and all buckets take the void
//! marks as revisions. A stream cannot repeat its batch, so there the revision is a dead letter.

use super::Map;
use super::alarms::failure_id;
use crate::engine::outcome::Outcome;
use crate::plan::population::Population;
use crate::state::results::notification::{Notification, hexadecimal};
use smallvec::SmallVec;
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The marks of the documents that a result or a tuple depends on.
pub type Marks = SmallVec<u64, 2>;

#[derive(Debug)]
struct AdmittedDocument {
    /// Keeps the address of the id from being reused.
    id: Arc<str>,
    mark: u64,
    route: u64,
    is_home: bool,
}

/// The marks of the documents that a bucket has admitted or derived in the current batch.
#[derive(Debug, Default)]
pub(super) struct DocumentMarks {
    /// By the address of the id, which the state and the notifications share. The text alone is ambiguous, because
    /// documents with other streams or timestamps can have the same id.
    admitted: Map<usize, AdmittedDocument>,
    /// By the id of a derived document, which is unique.
    derived: Map<String, Marks>,
    /// The size of `admitted` after it was last pruned.
    pruned_len: usize,
}

impl DocumentMarks {
    pub(super) fn admit(&mut self, id: Arc<str>, mark: u64, route: u64, is_home: bool) {
        self.admitted.insert(id.as_ptr().addr(), AdmittedDocument { id, mark, route, is_home });
    }

    /// Whether a document belongs to this batch, and another bucket is its home.
    pub(super) fn may_be_void(&self, id: &str) -> bool {
        self.admitted.get(&id.as_ptr().addr()).is_some_and(|admitted| !admitted.is_home)
    }

    /// The hash of the buckets that an admitted document was sent to.
    pub(super) fn route(&self, id: &str) -> Option<u64> {
        self.admitted.get(&id.as_ptr().addr()).map(|admitted| admitted.route)
    }

    /// Returns the sorted, distinct marks of the documents `ids`. Documents of earlier batches have none.
    pub(super) fn marks<'a>(&self, ids: impl Iterator<Item = &'a str>) -> Marks {
        let mut marks = Marks::new();
        for id in ids {
            match self.admitted.get(&id.as_ptr().addr()) {
                Some(admitted) => marks.push(admitted.mark),
                None => marks.extend(self.derived.get(id).into_iter().flatten().copied()),
            }
        }
        marks.sort_unstable();
        marks.dedup();
        marks
    }

    /// Returns the marks of a notification. If `readers` is given and the notification is published, its derived
    /// document inherits those marks.
    pub(super) fn notification_marks(&mut self, notification: &Notification, readers: Option<&Population>) -> Marks {
        let marks = self.marks(notification.content.documents.iter().map(|id| &**id));
        let subscription = readers.and_then(|population| population.find(&notification.subscription_id));
        if subscription.is_some_and(|subscription| subscription.publish.is_some()) {
            self.derived.insert(hexadecimal(&notification.notification_id).to_string(), marks.clone());
        }
        marks
    }

    /// Computes [`super::batch::MarkedOutcome::error_marks`], given the mark for each document number.
    pub(super) fn error_marks(&self, outcome: &Outcome, by_number: &[u64]) -> Vec<Marks> {
        let of_refusals =
            outcome.refused.iter().map(|refused| smallvec::from_elem(by_number[refused.number as usize], 1));
        let of_failures = outcome.failures.iter().map(|failure| {
            let documents = failure.subject.iter().flat_map(|subject| &subject.documents);
            let (mut marks, of_trigger) = (self.marks(documents.map(|id| &**id)), by_number[failure.number as usize]);
            marks.push(of_trigger);
            if failure.subject.is_some() || failure.due.is_some() {
                marks.push(xxh3_64_with_seed(&failure_id(failure), of_trigger));
            }
            marks
        });
        of_refusals.chain(of_failures).collect()
    }

    /// Forgets the documents that have left the state, in amortised constant time for each.
    pub(super) fn prune(&mut self) {
        if self.admitted.len() > 2 * self.pruned_len {
            self.admitted.retain(|_, admitted| Arc::strong_count(&admitted.id) > 1);
            self.pruned_len = self.admitted.len();
        }
    }
}
