//! XPush, a matcher: all filters as one lazily made deterministic pushdown machine, run bottom-up.
//!
//! `document → for each node, when it ends: value state, pop (what it makes true in its parent), add → filters`.
//! All states and transitions are made when a document first needs them and remembered, so that a document like earlier
//! ones costs a few table lookups per node, whatever the number of filters. (Gupta & Suciu, "Stream Processing of XPath
//! Queries with Predicates", SIGMOD 2003.)
#![deny(unsafe_code)]

mod automaton;
mod builder;
mod compile;
mod down;
mod machine;
mod order;
mod sets;
mod statistics;
mod store;
mod training;
mod transitions;
mod values;

pub use order::SiblingOrder;
pub use statistics::Statistics;

use automaton::{Automaton, INEXACT};
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use machine::{Machine, Subject};
use sardonyx_document::Document;
use sardonyx_index::matcher::{FoundRow, MatchCollector, Matches};
use sardonyx_index::population::PopulationSegment as _;
use sardonyx_index::{Segment, Snapshot};
use sardonyx_query::ir::symbols::DocumentSymbols;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};

/// Settings of the matcher. The options change costs, never answers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// Top-down pruning: only what the path from the document node leads to is looked at.
    pub top_down: bool,
    /// Early notification: a filter that is known to be true leaves the states. Needs `top_down`.
    pub early: bool,
    /// Order optimisation: the order of siblings that a document type promises. Documents that do not keep it are
    /// matched without.
    pub order: Option<SiblingOrder>,
    /// Training: run documents made from the filters before the first real one.
    pub training: bool,
    /// Make the states of nodes whose value is a constant of the filters before a document needs them.
    pub precompute_values: bool,
    /// Bytes that the states and transitions of one worker may use per segment.
    pub store_bytes: usize,
    /// Most that all evaluations of one document may cost, see [`Evaluator`](sardonyx_query::eval::Evaluator).
    pub cost_limit: u64,
}

impl Default for Settings {
    fn default() -> Self {
        Settings {
            top_down: true,
            early: false,
            order: None,
            training: false,
            precompute_values: false,
            store_bytes: 256 << 20,
            cost_limit: 100_000_000,
        }
    }
}

/// What all workers share for one segment.
#[derive(Debug)]
struct Shared {
    segment: Weak<Segment>,
    /// Made when the first worker needs it.
    automaton: Arc<OnceLock<Arc<Automaton>>>,
    idle: Vec<SegmentCaches>,
}

/// What one worker keeps for one segment between documents.
#[derive(Debug)]
struct SegmentCaches {
    machine: Machine,
    symbols: DocumentSymbols,
    counts: Counts,
}

/// Counts of one worker over all documents.
#[derive(Clone, Copy, Debug, Default)]
struct Counts {
    verified: u64,
    unordered: u64,
}

/// The matcher: settings and a pool of machines, to be shared between threads.
#[derive(Debug, Default)]
pub struct XPush {
    settings: Settings,
    pool: Mutex<HashMap<u64, Shared, FixedState>>,
}

/// The machines of one thread for the segments of one snapshot; give it back with [`XPush::give_back`].
#[derive(Debug)]
pub struct Worker {
    parts: Vec<(u64, SegmentCaches)>,
}

impl XPush {
    /// A matcher with these settings.
    pub fn new(settings: Settings) -> XPush {
        XPush { settings, pool: Mutex::default() }
    }

    /// Its settings.
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<u64, Shared, FixedState>> {
        self.pool.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes machines for the segments of a snapshot out of the pool, or makes new ones. A segment's first worker makes
    /// its automaton; others that want it wait for that.
    pub fn worker(&self, snapshot: &Snapshot) -> Worker {
        let parts = snapshot.segments.iter().map(|part| (part.segment.number(), self.part(&part.segment)));
        Worker { parts: parts.collect() }
    }

    fn part(&self, segment: &Arc<Segment>) -> SegmentCaches {
        let automaton = {
            let mut pool = self.lock();
            let shared = pool.entry(segment.number()).or_insert_with(|| Shared {
                segment: Arc::downgrade(segment),
                automaton: Arc::default(),
                idle: Vec::new(),
            });
            if let Some(part) = shared.idle.pop() {
                return part;
            }
            shared.automaton.clone()
        };
        // Not under the lock: automaton and training take their time.
        let automaton = automaton.get_or_init(|| Arc::new(compile::compile(segment)));
        let mut machine = Machine::new(automaton.clone(), segment, &self.settings);
        if self.settings.training {
            training::train(&mut machine, segment, &self.settings);
        }
        SegmentCaches { machine, symbols: DocumentSymbols::default(), counts: Counts::default() }
    }

    /// Returns machines to the pool and forgets those of segments that are gone.
    pub fn give_back(&self, worker: Worker) {
        let mut pool = self.lock();
        for (number, part) in worker.parts {
            if let Some(shared) = pool.get_mut(&number) {
                shared.idle.push(part);
            }
        }
        // Freed behind the lock: that takes time, in which nobody should be locked out.
        let gone: Vec<_> = pool.extract_if(|_, shared| shared.segment.strong_count() == 0).collect();
        drop(pool);
        drop(gone);
    }

    /// Sizes and counters of the idle machines.
    pub fn statistics(&self) -> Statistics {
        let pool = self.lock();
        let mut total = Statistics::default();
        #[allow(clippy::iter_over_hash_type)] // a sum does not depend on the order
        for shared in pool.values() {
            if let Some(automaton) = shared.automaton.get() {
                total.automaton_states += automaton.state_count() as usize;
                total.automaton_bytes += automaton.memory_bytes();
                total.inexact_rows += automaton.inexact_rows as usize;
                total.unfiltered_rows += automaton.unfiltered_rows as usize;
            }
            for part in &shared.idle {
                total.add(part);
            }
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
        let mut answers = MatchCollector::new(snapshot, document, stream, self.settings.cost_limit);
        let ordered = self.settings.order.as_ref().is_some_and(|order| order.holds(document));
        for (number, (part, (_, own))) in snapshot.segments.iter().zip(&mut worker.parts).enumerate() {
            let segment = &*part.segment;
            own.symbols.fill(document, segment.symbols());
            own.counts.unordered += u64::from(self.settings.order.is_some() && !ordered);
            own.machine.run(segment, Subject { document, symbols: &own.symbols, ordered });
            let verified = &mut own.counts.verified;
            let found = own.machine.rows.iter().map(|marked| {
                if marked & INEXACT == 0 {
                    return FoundRow::Satisfied(*marked);
                }
                *verified += 1;
                FoundRow::Candidate(marked & !INEXACT)
            });
            answers.add(number, &own.symbols, found);
        }
        answers.finish()
    }
}
