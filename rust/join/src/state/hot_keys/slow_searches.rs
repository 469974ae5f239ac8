//! Collects warnings about the joins whose work for a tuple grows with the tuples of a hot key.
//!
//! Whether that happens depends on the data, so operators record their slow searches. A cause that recurs is reported
//! once for a population version.

use super::summary_pairs::NewTuple;
use crate::plan::parts::{QueryId, SourceId};
use crate::plan::population::Population;
use crate::plan::quiet::classes::QuietId;
use foldhash::fast::FixedState;
use hashbrown::{HashMap, HashSet};
use std::sync::Arc;

/// A search is slow if it makes so many partial matches for one chain, or results for one query with `QUIET`.
pub(crate) const SLOW_PAIRS: usize = 128;
/// It is also slow if it tests so many tuples one by one, beyond the tests that its matches explain.
const SLOW_TESTS: usize = 256;
const TESTS_PER_MATCH: usize = 16;
const SEARCHES_BEFORE_WARNING: u32 = 16;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum SlowCause {
    /// The partial matches of a source.
    Chain(SourceId),
    /// The results of a query with `QUIET`.
    Quiet(QueryId),
    /// The results that a quiet group has shared.
    QuietGroup(QuietId),
    /// The tests for a query, and for the queries that differ from it only in constants.
    Tests(QueryId),
}

#[derive(Debug, Default)]
pub(crate) struct SlowSearches {
    /// The population version that the ids belong to.
    version: u64,
    counts: HashMap<SlowCause, u32, FixedState>,
    pub(crate) unreported: HashSet<SlowCause, FixedState>,
}

impl SlowSearches {
    fn record(&mut self, population: &Population, cause: SlowCause) {
        if self.version != population.version() {
            *self = SlowSearches { version: population.version(), ..SlowSearches::default() };
        }
        let count = self.counts.entry(cause).or_default();
        *count = count.saturating_add(1);
        self.unreported.extend((*count == SEARCHES_BEFORE_WARNING).then_some(cause));
    }

    /// `pairs` has the cause of each pair that one search has made.
    #[cold]
    pub(crate) fn check_pairs(&mut self, population: &Population, pairs: impl Iterator<Item = SlowCause>) {
        let mut counts = HashMap::<SlowCause, usize, FixedState>::default();
        pairs.for_each(|cause| *counts.entry(cause).or_default() += 1);
        for (cause, _) in counts.into_iter().filter(|(_, count)| *count >= SLOW_PAIRS) {
            self.record(population, cause);
        }
    }

    /// Checks a finished search of indexes, which has found `matches` partners.
    pub(crate) fn check_tests(&mut self, population: &Population, tuple: NewTuple, matches: usize) {
        for (query, count) in tuple.tested.into_inner() {
            if count >= SLOW_TESTS + TESTS_PER_MATCH * matches {
                self.record(population, SlowCause::Tests(query));
            }
        }
    }

    /// Returns the sorted ids of the subscriptions that the unreported causes belong to.
    #[cold]
    pub(crate) fn take_subscriptions(&mut self, population: &Population) -> Vec<Arc<str>> {
        let (causes, queries) = (std::mem::take(&mut self.unreported), population.queries());
        if self.version != population.version() {
            return Vec::new();
        }
        let outline = |id: QueryId| {
            queries.get(id).map(|query| (query.form, query.key.kind, query.key.left, query.key.right, &query.key.edges))
        };
        let tested: HashSet<_, FixedState> = causes
            .iter()
            .filter_map(|cause| if let SlowCause::Tests(id) = cause { outline(*id) } else { None })
            .collect();
        let is_slow = |step: &QueryId| {
            causes.contains(&SlowCause::Quiet(*step))
                || queries[*step].key.left.is_some_and(|source| causes.contains(&SlowCause::Chain(source)))
                || outline(*step).is_some_and(|outline| tested.contains(&outline))
        };
        let slow = population.subscriptions().iter().filter(|(_, subscription)| {
            subscription.steps.iter().any(is_slow)
                || subscription.quiet_group.is_some_and(|id| causes.contains(&SlowCause::QuietGroup(id)))
        });
        let mut ids: Vec<_> = slow.map(|(_, subscription)| subscription.id.clone()).collect();
        ids.sort_unstable();
        ids
    }
}
