//! Collects warnings about *ties*, which are pairs that only equal timestamps have prevented, and about pairs that only
//! equal ids have prevented.
//!
//! `NEXT` and the rule about heartbeats need a strictly later partner, which surprises users with coarse timestamps. So
//! operators *probe* tuples with equal timestamps, by testing whether they would pair if one were later. This file limits
//! the work of probing, and remembers the affected queries so that each is reported once for a population version.

use crate::plan::parts::{QueryId, SourceId};
use crate::plan::population::Population;
use crate::plan::subscription::Subscription;
use foldhash::fast::FixedState;
use hashbrown::HashSet;
use sardonyx_query::syntax::xscl::ast::OperatorKind;
use std::sync::Arc;

/// The number of tied tuples of one source that `NEXT` probes for a new tuple on a hot key.
const MAX_PROBES: u32 = 64;
/// The number of stored tuples with its own id that a new tuple probes. There are thousands if a publisher sends each
/// state of a thing under one id, and the first few show the same joins as the rest.
const MAX_SAME_ID_PROBES: u32 = 4;

/// The only reason why two tuples make no pair.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Obstacle {
    Tie,
    /// Two different documents have the same stream and id.
    SameId,
}

/// The queries that each obstacle has affected. Operators record them, and the engine takes the warnings after each document.
#[derive(Debug, Default)]
pub(crate) struct TieWarnings {
    /// The population version that the query ids belong to.
    version: u64,
    known: [HashSet<QueryId, FixedState>; 2],
    unreported: [HashSet<QueryId, FixedState>; 2],
    /// The pairs of left and right source that had more ties than probes. All their `NEXT` queries count as affected.
    pub(crate) overflowed: HashSet<(SourceId, SourceId), FixedState>,
    probes_left: u32,
    pub(crate) same_id_probes_left: u32,
    /// For each obstacle, the cost so far of the current tuple's probes for pairs.
    pub(crate) cost: [u64; 2],
}

impl TieWarnings {
    /// Must precede the probes of each new tuple.
    #[inline]
    pub(crate) fn begin(&mut self, population: &Population) {
        if self.version != population.version() {
            *self = TieWarnings { version: population.version(), ..TieWarnings::default() };
        }
        self.probes_left = MAX_PROBES;
        self.same_id_probes_left = MAX_SAME_ID_PROBES;
        self.cost = [0; 2];
    }

    /// Must precede the probes of `NEXT` for the tuples of two sources.
    #[inline]
    pub(crate) fn begin_sources(&mut self, sources: (SourceId, SourceId)) {
        self.probes_left = if self.overflowed.contains(&sources) { 0 } else { MAX_PROBES };
    }

    pub(crate) fn has_probes(&self) -> bool {
        self.probes_left > 0
    }

    /// Uses up one probe, and returns false if none was left.
    pub(crate) fn take_probe(&mut self) -> bool {
        self.probes_left.checked_sub(1).map(|rest| self.probes_left = rest).is_some()
    }

    pub(crate) fn is_known(&self, obstacle: Obstacle, query: QueryId) -> bool {
        self.known[obstacle as usize].contains(&query)
    }

    pub(crate) fn record(&mut self, obstacle: Obstacle, query: QueryId) {
        if self.known[obstacle as usize].insert(query) {
            self.unreported[obstacle as usize].insert(query);
        }
    }

    /// Returns the sorted ids of the subscriptions whose queries were recorded since the last call. Queries do not list
    /// the chains that continue them, so those are found by a scan.
    #[inline]
    pub(crate) fn take_subscriptions(&mut self, obstacle: Obstacle, population: &Population) -> Vec<Arc<str>> {
        let unreported = &mut self.unreported[obstacle as usize];
        if unreported.is_empty() {
            return Vec::new();
        }
        let (queries_to_report, subscriptions) = (std::mem::take(unreported), population.subscriptions());
        let queries = || queries_to_report.iter().filter_map(|id| population.queries().get(*id));
        let is_warned = |subscription: &&Subscription| {
            let is_asked_for = |step: QueryId| {
                obstacle == Obstacle::Tie
                    && subscription.states_strict_order
                    && population.queries()[step].key.kind == OperatorKind::FollowedBy
            };
            subscription.steps.iter().any(|step| queries_to_report.contains(step) && !is_asked_for(*step))
        };
        let candidates: Vec<&Subscription> = if queries().any(|query| query.partial_match_source.is_some()) {
            subscriptions.iter().map(|(_, subscription)| subscription).collect()
        } else {
            queries().flat_map(|query| &query.subscriptions).map(|number| &subscriptions[*number]).collect()
        };
        let mut ids: Vec<_> = candidates.into_iter().filter(is_warned).map(|warned| warned.id.clone()).collect();
        ids.sort_unstable();
        ids
    }
}
