//! The join state that all operators share: the tuples of earlier documents, their inverted index, and time.
//!
//! It corresponds to the relations Rbin, Rdoc and RdocTS of Hong et al., section 3.1. This file defines `State` and its
//! undo mechanism. The subfolders add its methods by subject.

pub(crate) mod admission;
pub(crate) mod hot_keys;
pub(crate) mod lineage;
pub(crate) mod partition;
pub mod results;
pub mod revisions;
pub(crate) mod screening;
pub mod settings;
pub(crate) mod tuples;
pub(crate) mod uncertainty;

use crate::collections::slab::Slab;
use crate::collections::slice_pool::SlicePool;
use crate::extract::witnesses::Binding;
use crate::ids::{TupleId, ValueId};
use crate::plan::population::Population;
use crate::plan::streams::flows::StreamFlows;
use crate::plan::streams::stream_sets::StreamSetId;
use crate::time::timers::Timers;
use crate::time::timestamps::effective_times;
use crate::time::watermarks::Watermarks;
use admission::SeenDocuments;
use foldhash::fast::FixedState;
use hashbrown::{HashMap, HashSet, HashTable};
use hot_keys::slow_searches::SlowSearches;
use hot_keys::statistics::{HOT_KEY_BYTES, HotKey, SORTED_POSTING_BYTES};
use lineage::Lineage;
use partition::Partition;
use settings::Settings;
use smallvec::SmallVec;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use tuples::classes::Classes;
use tuples::deferred::DeferredTuples;
use tuples::expiry::ExpiryQueues;
use tuples::shared_texts::SharedTexts;
use tuples::tuple::{DocumentEntry, DocumentId, Tuple, TupleCell, TupleHead};
use tuples::values::Values;
use uncertainty::inherited::ReaderHistories;
use uncertainty::lost_measures::LostMeasures;
use uncertainty::missed::MissedDocuments;
use uncertainty::possible_losses::PossibleLosses;
use uncertainty::ties::TieWarnings;
use uncertainty::unpublished::Publishers;
use uncertainty::unreadable::UnreadableValues;

/// The state has no room for a document, which was therefore neither joined nor stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the state of joins would take {needed} bytes, more than state_bytes = {limit}; shorter windows, or fewer, need less"
)]
pub struct StateFull {
    pub(crate) needed: usize,
    pub(crate) limit: usize,
}

/// Statistics for `Broker.stats()`; see docs/internals/joins.md#counters.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Counters {
    pub(crate) documents: u64,
    pub(crate) late: u64,
    /// Duplicates that were skipped.
    pub(crate) repetitions: u64,
    /// Tuples that were freed because no query needed them any more.
    pub(crate) expired: u64,
    /// Pairs of tuples that were examined because an edge holds between them.
    pub(crate) pairs: u64,
    pub(crate) proofs: u64,
}

/// The maximum size of a value's entry, posting and cell, without its text.
pub(crate) const VALUE_BYTES: usize = 128;
const RECENT_CAPACITY: usize = 1024;
/// The tuples, timers and watermarks of all joins. One engine owns the state, and lends it to one operator at a time.
///
/// A tuple expires when the watermark of the slowest reader of its stream has passed its longest window, unless a watch
/// or a deferred tuple still needs it. Documents, values and classes are reference-counted by their tuples.
///
/// The tuples that were stored since [`State::begin`] can be undone. Watches and series cannot, so the engine updates
/// them only after an attempt has succeeded.
#[derive(Debug)]
pub(crate) struct State {
    pub(crate) settings: Settings,
    pub(crate) documents: Slab<DocumentEntry>,
    pub(crate) tuples: Slab<Tuple>,
    /// The head of each tuple, indexed by its id.
    pub(crate) heads: Vec<TupleHead>,
    pub(crate) values: Values,
    pub(crate) hot_keys: HashMap<ValueId, HotKey, FixedState>,
    /// The number of postings that hot keys also list by operand.
    sorted_posting_count: usize,
    shared_texts: SharedTexts,
    /// The size of the caches in `hot_keys/columns.rs`.
    column_bytes: Arc<AtomicUsize>,
    /// Which pattern nodes bind several nodes in each tuple. That decides whether a pair needs a proof.
    pub(crate) classes: Classes,
    pub(crate) max_tuple_time: i64,
    /// Whether any stored tuple has been hidden from older subscriptions (`Tuple::since`).
    pub(crate) has_hidden_tuples: bool,
    /// While a document is joined, the time to which its batch is about to move the watermark. A tuple that would
    /// expire before that time is not stored. `i64::MIN` between documents, and if any query has deadlines.
    pub(crate) horizon: i64,
    pub(crate) counters: Counters,
    /// The budget units spent so far, also in attempts that were undone.
    pub(crate) work: AtomicU64,
    pub(crate) timers: Timers,
    flows: Arc<StreamFlows>,
    /// The tuples whose pairs have not been passed on to chains yet.
    pub(crate) deferred: DeferredTuples,
    /// The serials of the tuples that [are uncertain](State::is_uncertain).
    pub(crate) uncertain: HashSet<u64, FixedState>,
    /// The keys and times for which absences, `NEXT` and totals may lack a document, as after a limit.
    pub(crate) possible_losses: PossibleLosses,
    pub(crate) lost_measures: LostMeasures,
    /// The keys of the documents that state only a date, until its day ends (`uncertainty/dates.rs`).
    pub(crate) dates: PossibleLosses,
    reader_histories: ReaderHistories,
    /// The keys of late documents that could have changed a quiet period or a general `HAVING`.
    pub(crate) missed: MissedDocuments,
    publishers: Publishers,
    /// Warnings about pairs that only equal timestamps or ids have prevented.
    pub(crate) ties: TieWarnings,
    pub(crate) slow_searches: SlowSearches,
    /// Warnings about values that a `WHERE` cannot convert.
    pub(crate) unreadable: UnreadableValues,
    pub(crate) watermarks: Watermarks,
    pub(crate) expiry: ExpiryQueues,
    pub(crate) seen: SeenDocuments,
    /// The stored documents that were late for some stream sets, each with those sets, sorted.
    pub(crate) late_documents: HashMap<DocumentId, SmallVec<StreamSetId, 2>, FixedState>,
    /// The tuples of each document that had several witnesses and arrived while any key was hot, for finding the other
    /// matches of that document quickly (`tuples/twins.rs`). Some may have expired.
    siblings: HashMap<DocumentId, Vec<TupleId>, FixedState>,
    documents_by_name: HashTable<DocumentId>,
    pub(crate) lineage: Lineage,
    /// Set if this state belongs to a bucket.
    pub(crate) partition: Option<Box<dyn Partition>>,
    pub(crate) last_serial: u64,
    stored_bytes: usize,
    /// The share of partial matches in `stored_bytes`.
    pub(crate) partial_match_bytes: usize,
    /// The serial and id of the tuples of this attempt that watches have yet to see, in order. `Engine::commit` empties
    /// the list when the attempt has succeeded.
    pub(crate) uncommitted: Vec<(u64, TupleId)>,
    /// All tuples that were stored in this attempt. Some may have expired.
    recent: Vec<TupleId>,
    binding_pool: SlicePool<Binding>,
    cell_pool: SlicePool<TupleCell>,
}

/// The point to which [`State::undo`] returns.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Savepoint {
    /// The serial of the last tuple before the attempt.
    pub(crate) serial: u64,
    counters: Counters,
}

impl State {
    pub(crate) fn new(settings: Settings) -> State {
        State {
            watermarks: Watermarks::new(settings.lateness_us),
            settings,
            documents: Slab::default(),
            tuples: Slab::default(),
            heads: Vec::new(),
            values: Values::default(),
            hot_keys: HashMap::default(),
            sorted_posting_count: 0,
            shared_texts: SharedTexts::default(),
            column_bytes: Arc::default(),
            classes: Classes::default(),
            max_tuple_time: i64::MIN,
            has_hidden_tuples: false,
            horizon: i64::MIN,
            counters: Counters::default(),
            work: AtomicU64::new(0),
            timers: Timers::default(),
            flows: Arc::default(),
            deferred: DeferredTuples::default(),
            uncertain: HashSet::default(),
            possible_losses: PossibleLosses::default(),
            lost_measures: LostMeasures::default(),
            dates: PossibleLosses::default(),
            reader_histories: ReaderHistories::default(),
            missed: MissedDocuments::default(),
            publishers: Publishers::default(),
            ties: TieWarnings::default(),
            slow_searches: SlowSearches::default(),
            unreadable: UnreadableValues::default(),
            expiry: ExpiryQueues::default(),
            seen: SeenDocuments::default(),
            late_documents: HashMap::default(),
            siblings: HashMap::default(),
            documents_by_name: HashTable::new(),
            lineage: Lineage::default(),
            partition: None,
            last_serial: 0,
            stored_bytes: 0,
            partial_match_bytes: 0,
            uncommitted: Vec::new(),
            recent: Vec::new(),
            binding_pool: SlicePool::default(),
            cell_pool: SlicePool::default(),
        }
    }

    /// Returns the graph of derived streams, which is cached for each population version.
    pub(crate) fn flows(&mut self, population: &Population) -> Arc<StreamFlows> {
        if self.flows.version != population.version() {
            self.flows = Arc::new(StreamFlows::new(population));
        }
        self.flows.clone()
    }

    /// One thread uses the state, so this needs no atomic addition.
    #[inline]
    pub(crate) fn add_work(&self, units: u64) {
        self.work.store(self.work.load(Relaxed).saturating_add(units), Relaxed);
    }

    pub(crate) fn counters(&self) -> Counters {
        self.counters
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.tuple_bytes() + self.timers.memory_bytes() + self.missed.memory_bytes() + self.lineage.memory_bytes()
    }

    /// The size of the tuples with their documents and values.
    pub(crate) fn tuple_bytes(&self) -> usize {
        self.stored_bytes
            + self.values.memory_bytes()
            + self.hot_keys.len() * HOT_KEY_BYTES
            + self.sorted_posting_count * SORTED_POSTING_BYTES
            + self.shared_texts.memory_bytes()
            + self.deferred.memory_bytes()
    }

    /// Starts an attempt, which can be undone as long as no watermark moves.
    pub(crate) fn begin(&mut self) -> Savepoint {
        self.seen.begin();
        self.recent.clear();
        self.recent.shrink_to(RECENT_CAPACITY);
        Savepoint { serial: self.last_serial, counters: self.counters }
    }

    /// Whether a stored tuple can no longer be undone, so that watches may refer to it.
    pub(crate) fn is_committed(&self, id: TupleId) -> bool {
        self.uncommitted.is_empty() || self.uncommitted.binary_search(&(self.tuples[id].serial, id)).is_err()
    }

    /// Removes the tuples and seen documents of the attempt. Their entries stay in [`ExpiryQueues`] until they are due
    /// or truncated.
    pub(crate) fn undo(&mut self, savepoint: Savepoint) {
        self.uncommitted.clear();
        while let Some(id) = self.recent.pop() {
            if self.tuples.get(id).is_some_and(|tuple| tuple.serial > savepoint.serial) {
                self.remove_tuple(id);
            }
        }
        self.seen.undo();
        self.counters = savepoint.counters;
    }

    /// Returns the timestamp with which a document is joined, and the time to which it raises its stream's clock.
    pub(crate) fn effective_times(&self, time: i64, arrival: i64) -> (i64, i64) {
        effective_times(self.watermarks.clock(), time, arrival)
    }
}
