//! The inverted matcher: candidates from shared structures, then only what has to be verified.
//!
//! `document → walk (path DFA, predicate index) → postings → runs of rows → decided rows, columns, exact verification`.
//! The cost of a document depends on the postings it hits, not on the number of subscriptions.

use super::decide::{self, Decider, Decisions, Kept, RowCounts};
use super::postings::{Index, Walker};
use super::postponed;
use super::recent::Recent;
use super::results::Matches;
use super::routing::{SegmentTargets, Tally};
use crate::budget::Budget;
use crate::population::Segment as _;
use crate::predicates::PatternSets;
use crate::{Segment, Snapshot};
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use sardonyx_document::Document;
use sardonyx_query::ir::symbols::{DocumentSymbols, SymbolCache};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};
use std::time::{Duration, Instant};

/// Settings of a matcher.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    /// Most that all evaluations of one document may cost, see [`Evaluator`](sardonyx_query::eval::Evaluator).
    pub cost_limit: u64,
    /// Bytes that the path cache of one worker may use per segment.
    pub path_cache_bytes: usize,
}

impl Default for Settings {
    fn default() -> Self {
        Settings { cost_limit: 100_000_000, path_cache_bytes: 256 << 20 }
    }
}

/// What all workers share for one segment.
#[derive(Debug)]
struct Shared {
    segment: Weak<Segment>,
    patterns: Arc<OnceLock<PatternSets>>,
    targets: Arc<OnceLock<Arc<SegmentTargets>>>,
    #[allow(clippy::vec_box)] // each match takes them and gives them back, and small documents feel what that copies
    idle: Vec<Box<SegmentCaches>>,
}

/// What one worker keeps for one segment between documents.
#[derive(Debug)]
pub(super) struct SegmentCaches {
    patterns: Arc<OnceLock<PatternSets>>,
    walker: Walker,
    symbols: DocumentSymbols,
    symbol_cache: SymbolCache,
    kept: Kept,
    rows: RowCounts,
}

impl SegmentCaches {
    fn new(patterns: Arc<OnceLock<PatternSets>>, settings: &Settings) -> Box<SegmentCaches> {
        Box::new(SegmentCaches {
            patterns,
            walker: Walker::new(settings.path_cache_bytes),
            symbols: DocumentSymbols::default(),
            symbol_cache: SymbolCache::default(),
            kept: Kept::default(),
            rows: RowCounts::default(),
        })
    }

    /// Decides the rows of a segment by a document.
    fn decide(&mut self, segment: &Segment, document: &Document, budget: &mut Budget) -> Decisions {
        let index = Index::new(segment, &self.patterns);
        self.symbols.fill_cached(document, segment.symbols(), &mut self.symbol_cache);
        self.walker.walk(&index, document, &self.symbols, budget);
        let satisfied = std::mem::take(&mut self.walker.found.satisfied);
        if self.walker.is_overrun {
            return Decisions { undecided: (0..index.view.row_count()).collect(), ..Decisions::default() };
        }
        let decisions =
            Decider::new(&index, &self.walker, document, &self.symbols, &mut self.kept, budget, satisfied).run_all();
        // Rather too many than too few, since growing copies them.
        self.walker.expected = decisions.satisfied.len().max(self.walker.expected * 7 / 8);
        decisions
    }

    /// Tells which targets want a document; gives rows that need more than one evaluation may cost at first.
    pub(super) fn route(
        &mut self,
        segment: &Segment,
        targets: &SegmentTargets,
        document: &Document,
        budget: &mut Budget,
        mut tally: Tally<'_>,
    ) -> Vec<u32> {
        let index = Index { targets: Some(targets), ..Index::new(segment, &self.patterns) };
        self.symbols.fill_cached(document, segment.symbols(), &mut self.symbol_cache);
        self.walker.walk(&index, document, &self.symbols, budget);
        if self.walker.is_overrun {
            return (0..index.view.row_count()).collect();
        }
        let Walker { leads, found, .. } = &mut self.walker;
        leads.tell(found, &index, &mut tally);
        if tally.is_closed() {
            return Vec::new();
        }
        let decide = Decider::new(&index, &self.walker, document, &self.symbols, &mut self.kept, budget, Vec::new());
        let decisions = decide.for_targets(tally).run_all();
        self.rows += decisions.rows;
        decisions.undecided
    }
}

impl Shared {
    fn of<'p>(pool: &'p mut HashMap<u64, Shared, FixedState>, segment: &Arc<Segment>) -> &'p mut Shared {
        pool.entry(segment.number()).or_insert_with(|| Shared {
            segment: Arc::downgrade(segment),
            patterns: Arc::default(),
            targets: Arc::default(),
            idle: Vec::new(),
        })
    }

    /// Takes out those of segments that are gone; freeing them takes time, in which nobody should be locked out.
    fn take_gone(pool: &mut HashMap<u64, Shared, FixedState>) -> Vec<Shared> {
        pool.extract_if(|_, shared| shared.segment.strong_count() == 0).map(|(_, shared)| shared).collect()
    }
}

/// Sizes and counters of the caches, summed over idle workers.
#[derive(Clone, Copy, Debug, Default)]
pub struct InvertedStatistics {
    /// States of the path automata.
    pub path_states: usize,
    /// Bytes of the caches.
    pub cache_bytes: usize,
    /// How often a path cache was full and started again.
    pub path_cache_clears: u64,
    /// What happened to rows.
    pub rows: RowCounts,
}

/// The caches that wait for a thread, and, if somebody prepares new ones, what with.
#[derive(Debug, Default)]
struct Pool {
    segments: Mutex<HashMap<u64, Shared, FixedState>>,
    recent: OnceLock<Recent>,
}

/// Most that evaluations may cost while caches are prepared; they leave nothing in them.
const PREPARATION_COST: u64 = 10_000;

/// The default matcher, which looks up a document's paths and values in the index and evaluates only the rows it finds.
///
/// It has settings and a pool of caches, but no subscriptions: each call names a snapshot. Threads share it, and each takes
/// a [`Worker`] from the pool.
#[derive(Debug, Default)]
pub struct Inverted {
    settings: Settings,
    pool: Arc<Pool>,
}

/// The caches of one thread for the segments of one snapshot; give it back with [`Inverted::give_back`].
#[derive(Debug)]
pub struct Worker {
    pub(super) parts: Vec<(u64, Box<SegmentCaches>)>,
}

impl Pool {
    fn lock(&self) -> MutexGuard<'_, HashMap<u64, Shared, FixedState>> {
        self.segments.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Inverted {
    /// A matcher with these settings.
    pub fn new(settings: Settings) -> Inverted {
        Inverted { settings, pool: Arc::default() }
    }

    /// Its settings.
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// Takes caches for the segments of a snapshot out of the pool, or makes new ones.
    pub fn worker(&self, snapshot: &Snapshot) -> Worker {
        let mut pool = self.pool.lock();
        let parts = snapshot.segments.iter().map(|part| {
            let segment = &part.segment;
            let shared = Shared::of(&mut pool, segment);
            let own = shared.idle.pop().unwrap_or_else(|| SegmentCaches::new(shared.patterns.clone(), &self.settings));
            (segment.number(), own)
        });
        Worker { parts: parts.collect() }
    }

    /// The targets of the segments of a snapshot, to be found out by whoever needs them first.
    pub(super) fn targets(&self, snapshot: &Snapshot) -> Vec<Arc<OnceLock<Arc<SegmentTargets>>>> {
        let mut pool = self.pool.lock();
        snapshot.segments.iter().map(|part| Shared::of(&mut pool, &part.segment).targets.clone()).collect()
    }

    /// What prepares caches for a segment that nobody has matched with yet: it matches one of the last documents, and more
    /// until `at_most` is over. Without that, the first matches with a segment take many times as long.
    pub fn preparation(&self) -> impl Fn(&Arc<Segment>, Duration) + Send + Sync + use<> {
        let (pool, settings) = (self.pool.clone(), self.settings);
        pool.recent.get_or_init(Recent::default);
        move |segment, at_most| {
            let began = Instant::now();
            let documents = pool.recent.get_or_init(Recent::default).documents();
            if documents.is_empty() {
                return;
            }
            let patterns = Shared::of(&mut pool.lock(), segment).patterns.clone();
            let mut part = SegmentCaches::new(patterns, &settings);
            for document in documents.iter().rev() {
                part.decide(segment, document, &mut Budget::new(PREPARATION_COST, 1));
                if began.elapsed() >= at_most {
                    break;
                }
            }
            let mut segments = pool.lock();
            Shared::of(&mut segments, segment).idle.push(part);
            // Registering may go on for long while nobody matches.
            let gone = Shared::take_gone(&mut segments);
            drop(segments);
            drop(gone);
        }
    }

    /// Returns caches to the pool and forgets those of segments that are gone.
    pub fn give_back(&self, worker: Worker) {
        let mut pool = self.pool.lock();
        for (number, part) in worker.parts {
            if let Some(shared) = pool.get_mut(&number) {
                shared.idle.push(part);
            }
        }
        let gone = Shared::take_gone(&mut pool);
        drop(pool);
        drop(gone);
    }

    /// Sizes and counters of the idle caches.
    pub fn statistics(&self) -> InvertedStatistics {
        let pool = self.pool.lock();
        let recent = self.pool.recent.get().map_or(0, Recent::memory_bytes);
        let mut total = InvertedStatistics { cache_bytes: recent, ..Default::default() };
        #[allow(clippy::iter_over_hash_type)] // a sum does not depend on the order
        for part in pool.values().flat_map(|shared| &shared.idle) {
            let (states, bytes, clears) = part.walker.statistics();
            total.path_states += states;
            total.cache_bytes += bytes + part.kept.memory_bytes() + part.symbol_cache.memory_bytes();
            total.path_cache_clears += clears;
            total.rows += part.rows;
        }
        total
    }

    /// Matches one document.
    pub fn match_document(
        &self,
        worker: &mut Worker,
        snapshot: &Snapshot,
        document: &Document,
        stream: Option<&str>,
    ) -> Matches {
        self.match_within(worker, snapshot, document, stream, &mut self.settings.cost_limit.clone())
    }

    /// Matches one document with what is left of a budget, and takes what that costs.
    pub fn match_within(
        &self,
        worker: &mut Worker,
        snapshot: &Snapshot,
        document: &Document,
        stream: Option<&str>,
        left: &mut u64,
    ) -> Matches {
        let mut matches = Matches::default();
        let mut budget = postponed::budget(*left, snapshot);
        let mut put_off = Vec::new();
        for (number, (part, (_, own))) in snapshot.segments.iter().zip(&mut worker.parts).enumerate() {
            let segment = &*part.segment;
            let Decisions { satisfied, undecided, rows } = own.decide(segment, document, &mut budget);
            own.rows += rows;
            matches.add(snapshot, number, stream, satisfied);
            put_off.extend(undecided.into_iter().map(|row| (number, row)));
        }
        *left = postponed::decide(put_off, budget, snapshot, document, stream, &mut matches);
        if let (Some(recent), Some((_, first))) = (self.pool.recent.get(), worker.parts.first()) {
            recent.offer(first.walker.document_number, document);
        }
        matches
    }

    /// Whether the shared structures lead from a document to a row of a segment.
    pub fn is_candidate(&self, segment: &Arc<Segment>, document: &Document, row: u32) -> bool {
        let mut walker = Walker::new(self.settings.path_cache_bytes);
        let mut symbols = DocumentSymbols::default();
        symbols.fill(document, segment.symbols());
        let patterns = OnceLock::new();
        let index = Index::new(segment, &patterns);
        let mut budget = Budget::new(self.settings.cost_limit, 1);
        walker.walk(&index, document, &symbols, &mut budget);
        walker.is_overrun || decide::leads_to(&index, &walker, row)
    }
}
