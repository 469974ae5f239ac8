//! The default matcher, and the pool of caches that its threads use.
//!
//! For each segment, the matcher walks the document to find the postings that it hits (`walk/`), and then decides the
//! rows of those postings (`decide/`). Finally it retries the rows that exceeded their allowance. The cost of a
//! document depends on the postings that it hits, and not on the number of subscriptions.

use super::alternatives::SatisfiedOrigins;
use super::decide::{self, Decider, DeciderBuffers, Decisions, RowCounts};
use super::postponed;
use super::recent::RecentDocuments;
use super::results::Matches;
use super::routing::{SegmentTargets, TargetTally};
use super::walk::{SegmentReader, Walker};
use crate::Snapshot;
use crate::budget::Budget;
use crate::population::PopulationSegment as _;
use crate::segment::Segment;
use crate::segment::predicates::SubstringIndex;
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use sardonyx_document::Document;
use sardonyx_query::ir::symbols::{DocumentSymbols, SymbolCache};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};
use std::time::{Duration, Instant};

/// The limits on a matcher's time and memory.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    /// The budget of one document, in the cost units of the [`Evaluator`](sardonyx_query::eval::Evaluator).
    pub cost_limit: u64,
    /// The capacity of each worker's path cache for each segment.
    pub path_cache_bytes: usize,
}

impl Default for Settings {
    fn default() -> Self {
        Settings { cost_limit: 100_000_000, path_cache_bytes: 256 << 20 }
    }
}

/// The idle caches of one segment, and the derived data that its workers share. The weak reference shows when the
/// segment has been dropped.
#[derive(Debug)]
struct SegmentPool {
    segment: Weak<Segment>,
    substrings: Arc<OnceLock<SubstringIndex>>,
    targets: Arc<OnceLock<Arc<SegmentTargets>>>,
    #[allow(clippy::vec_box)] // every match moves these out and back, and copying them would slow small documents
    idle: Vec<Box<SegmentCaches>>,
}

/// The mutable state that one thread needs to match against one segment, reused between documents.
#[derive(Debug)]
pub(super) struct SegmentCaches {
    substrings: Arc<OnceLock<SubstringIndex>>,
    walker: Walker,
    symbols: DocumentSymbols,
    symbol_cache: SymbolCache,
    buffers: DeciderBuffers,
    origins: SatisfiedOrigins,
    rows: RowCounts,
}

impl SegmentCaches {
    fn new(substrings: Arc<OnceLock<SubstringIndex>>, settings: &Settings) -> Box<SegmentCaches> {
        Box::new(SegmentCaches {
            substrings,
            walker: Walker::new(settings.path_cache_bytes),
            symbols: DocumentSymbols::default(),
            symbol_cache: SymbolCache::default(),
            buffers: DeciderBuffers::default(),
            origins: SatisfiedOrigins::default(),
            rows: RowCounts::default(),
        })
    }

    /// Walks the document and decides the candidates. If the walk is abandoned, every row is postponed.
    fn decide(&mut self, segment: &Segment, document: &Document, budget: &mut Budget) -> Decisions {
        let index = SegmentReader::new(segment, &self.substrings);
        self.symbols.fill_cached(document, segment.symbols(), &mut self.symbol_cache);
        self.walker.walk(&index, document, &self.symbols, budget);
        let satisfied = std::mem::take(&mut self.walker.found.satisfied);
        if self.walker.is_overrun {
            return Decisions { postponed: (0..index.view.row_count()).collect(), ..Decisions::default() };
        }
        let mut decisions =
            Decider::new(&index, &self.walker, document, &self.symbols, &mut self.buffers, budget, satisfied).run_all();
        // Let the estimate shrink slowly, since a vector that is too small has to be copied.
        self.walker.expected_ranges = decisions.satisfied.len().max(self.walker.expected_ranges * 7 / 8);
        self.origins.resolve(segment, &mut decisions.satisfied, &mut decisions.postponed);
        decisions
    }

    /// Like [`Self::decide`], but reports at most one match for each target to `tally`. Returns the rows to postpone.
    pub(super) fn route(
        &mut self,
        segment: &Segment,
        targets: &SegmentTargets,
        document: &Document,
        budget: &mut Budget,
        mut tally: TargetTally<'_>,
    ) -> Vec<u32> {
        let index = SegmentReader { targets: Some(targets), ..SegmentReader::new(segment, &self.substrings) };
        self.symbols.fill_cached(document, segment.symbols(), &mut self.symbol_cache);
        self.walker.walk(&index, document, &self.symbols, budget);
        if self.walker.is_overrun {
            return (0..index.view.row_count()).collect();
        }
        let Walker { posting_cache, found, .. } = &mut self.walker;
        posting_cache.report_targets(found, &index, &mut tally);
        if tally.is_closed() {
            return Vec::new();
        }
        let decider =
            Decider::new(&index, &self.walker, document, &self.symbols, &mut self.buffers, budget, Vec::new());
        let mut decisions = decider.for_targets(tally).run_all();
        self.origins.resolve(segment, &mut decisions.satisfied, &mut decisions.postponed);
        self.rows += decisions.rows;
        decisions.postponed
    }
}

impl SegmentPool {
    fn of<'p>(pool: &'p mut HashMap<u64, SegmentPool, FixedState>, segment: &Arc<Segment>) -> &'p mut SegmentPool {
        pool.entry(segment.number()).or_insert_with(|| SegmentPool {
            segment: Arc::downgrade(segment),
            substrings: Arc::default(),
            targets: Arc::default(),
            idle: Vec::new(),
        })
    }

    /// Removes the pools of dropped segments. Freeing them is slow, so the caller does that after releasing the lock.
    fn take_dropped(pool: &mut HashMap<u64, SegmentPool, FixedState>) -> Vec<SegmentPool> {
        pool.extract_if(|_, segment_pool| segment_pool.segment.strong_count() == 0)
            .map(|(_, segment_pool)| segment_pool)
            .collect()
    }
}

/// Sizes and counters of the caches, summed over idle workers.
#[derive(Clone, Copy, Debug, Default)]
pub struct InvertedStatistics {
    pub path_states: usize,
    pub cache_bytes: usize,
    /// How often a path cache was full and had to be cleared.
    pub path_cache_clears: u64,
    pub rows: RowCounts,
}

/// The pools of all segments, by segment number. `recent` is set only if [`Inverted::preparation`] is in use.
#[derive(Debug, Default)]
struct CachePool {
    segments: Mutex<HashMap<u64, SegmentPool, FixedState>>,
    recent: OnceLock<RecentDocuments>,
}

/// The budget of a document during cache warming. It is small, because evaluations add nothing to the caches.
const PREPARATION_COST: u64 = 10_000;

/// The default matcher, which looks up a document's paths and values in the index, and evaluates only the rows that it
/// finds.
///
/// The matcher holds settings and a pool of caches, but no subscriptions: each call names a snapshot. Threads share one
/// matcher, and each borrows a [`Worker`] from it, so that the caches need no lock during a match.
#[derive(Debug, Default)]
pub struct Inverted {
    settings: Settings,
    pool: Arc<CachePool>,
}

/// One thread's caches for the segments of one snapshot. Use the worker only with that snapshot, and return it with
/// [`Inverted::give_back`].
#[derive(Debug)]
pub struct Worker {
    pub(super) segment_caches: Vec<(u64, Box<SegmentCaches>)>,
}

impl CachePool {
    fn lock(&self) -> MutexGuard<'_, HashMap<u64, SegmentPool, FixedState>> {
        self.segments.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Inverted {
    pub fn new(settings: Settings) -> Inverted {
        Inverted { settings, pool: Arc::default() }
    }

    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// Takes caches for the segments of a snapshot from the pool, creating any that are missing.
    pub fn worker(&self, snapshot: &Snapshot) -> Worker {
        let mut pool = self.pool.lock();
        let segment_caches = snapshot.segments.iter().map(|entry| {
            let segment = &entry.segment;
            let segment_pool = SegmentPool::of(&mut pool, segment);
            let caches = segment_pool
                .idle
                .pop()
                .unwrap_or_else(|| SegmentCaches::new(segment_pool.substrings.clone(), &self.settings));
            (segment.number(), caches)
        });
        Worker { segment_caches: segment_caches.collect() }
    }

    /// The routing targets of each segment, in a cell that the first worker to need them fills.
    pub(super) fn targets(&self, snapshot: &Snapshot) -> Vec<Arc<OnceLock<Arc<SegmentTargets>>>> {
        let mut pool = self.pool.lock();
        snapshot.segments.iter().map(|entry| SegmentPool::of(&mut pool, &entry.segment).targets.clone()).collect()
    }

    /// Returns a hook for `Population::prepare_by` that warms the caches of a new segment, and starts sampling
    /// documents for it.
    ///
    /// The hook matches at least one recent document, and more until its time limit. Without it, the first matches
    /// against a segment take many times as long.
    pub fn preparation(&self) -> impl Fn(&Arc<Segment>, Duration) + Send + Sync + use<> {
        let (pool, settings) = (self.pool.clone(), self.settings);
        pool.recent.get_or_init(RecentDocuments::default);
        move |segment, time_limit| {
            let began = Instant::now();
            let documents = pool.recent.get_or_init(RecentDocuments::default).documents();
            if documents.is_empty() {
                return;
            }
            let substrings = SegmentPool::of(&mut pool.lock(), segment).substrings.clone();
            let mut caches = SegmentCaches::new(substrings, &settings);
            for document in documents.iter().rev() {
                caches.decide(segment, document, &mut Budget::new(PREPARATION_COST, 1));
                if began.elapsed() >= time_limit {
                    break;
                }
            }
            let mut segments = pool.lock();
            SegmentPool::of(&mut segments, segment).idle.push(caches);
            // Clean up here too, since registration may continue for a long time without any match.
            let dropped = SegmentPool::take_dropped(&mut segments);
            drop(segments);
            drop(dropped);
        }
    }

    /// Returns a worker's caches to the pool, and frees the caches of dropped segments.
    pub fn give_back(&self, worker: Worker) {
        let mut pool = self.pool.lock();
        for (number, caches) in worker.segment_caches {
            if let Some(segment_pool) = pool.get_mut(&number) {
                segment_pool.idle.push(caches);
            }
        }
        let dropped = SegmentPool::take_dropped(&mut pool);
        drop(pool);
        drop(dropped);
    }

    pub fn statistics(&self) -> InvertedStatistics {
        let pool = self.pool.lock();
        let recent = self.pool.recent.get().map_or(0, RecentDocuments::memory_bytes);
        let mut total = InvertedStatistics { cache_bytes: recent, ..Default::default() };
        #[allow(clippy::iter_over_hash_type)] // a sum does not depend on the order
        for caches in pool.values().flat_map(|segment_pool| &segment_pool.idle) {
            let (states, bytes, clears) = caches.walker.statistics();
            total.path_states += states;
            total.cache_bytes += bytes + caches.buffers.memory_bytes() + caches.symbol_cache.memory_bytes();
            total.cache_bytes += caches.origins.memory_bytes();
            total.path_cache_clears += clears;
            total.rows += caches.rows;
        }
        total
    }

    /// Finds the live subscriptions that read `stream` and that the document satisfies, within the configured cost
    /// limit.
    pub fn match_document(
        &self,
        worker: &mut Worker,
        snapshot: &Snapshot,
        document: &Document,
        stream: Option<&str>,
    ) -> Matches {
        self.match_within(worker, snapshot, document, stream, &mut self.settings.cost_limit.clone())
    }

    /// Like [`Self::match_document`], but takes its cost limit from `budget_left`, and subtracts the cost from it.
    pub fn match_within(
        &self,
        worker: &mut Worker,
        snapshot: &Snapshot,
        document: &Document,
        stream: Option<&str>,
        budget_left: &mut u64,
    ) -> Matches {
        let mut matches = Matches::default();
        let mut budget = postponed::budget(*budget_left, snapshot);
        let mut postponed_rows = Vec::new();
        for (number, (entry, (_, caches))) in snapshot.segments.iter().zip(&mut worker.segment_caches).enumerate() {
            let segment = &*entry.segment;
            let Decisions { satisfied, postponed, rows } = caches.decide(segment, document, &mut budget);
            caches.rows += rows;
            matches.add(snapshot, number, stream, satisfied);
            postponed_rows.extend(postponed.into_iter().map(|row| (number, row)));
        }
        *budget_left = postponed::decide(postponed_rows, budget, snapshot, document, stream, &mut matches);
        if let Some((_, first)) = worker.segment_caches.first_mut() {
            first.rows.work += budget.limit() - *budget_left;
        }
        if let (Some(recent), Some((_, first))) = (self.pool.recent.get(), worker.segment_caches.first()) {
            recent.offer(first.walker.document_number, document);
        }
        matches
    }

    /// Whether the index selects a row for a document. This walks with fresh caches, and is meant for explanations.
    pub fn is_candidate(&self, segment: &Arc<Segment>, document: &Document, row: u32) -> bool {
        let mut walker = Walker::new(self.settings.path_cache_bytes);
        let mut symbols = DocumentSymbols::default();
        symbols.fill(document, segment.symbols());
        let substrings = OnceLock::new();
        let index = SegmentReader::new(segment, &substrings);
        let mut budget = Budget::new(self.settings.cost_limit, 1);
        walker.walk(&index, document, &symbols, &mut budget);
        if walker.is_overrun || !index.view.signature_of(row).is_grouped {
            return walker.is_overrun || decide::is_candidate(&index, &walker, row);
        }
        let mut buffers = DeciderBuffers::default();
        Decider::new(&index, &walker, document, &symbols, &mut buffers, &mut budget, Vec::new()).decide_groups();
        buffers.has_passed_group(row)
    }
}
