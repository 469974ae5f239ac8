//! Collects warnings about *ties*, which are pairs that only equal timestamps have prevented.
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

/// The queries that ties have affected. Operators record them, and the engine takes the warnings after each document.
#[derive(Debug, Default)]
pub(crate) struct TieWarnings {
    /// The population version that the query ids belong to.
    version: u64,
    known: HashSet<QueryId, FixedState>,
    unreported: HashSet<QueryId, FixedState>,
    /// The pairs of left and right source that had more ties than probes. All their `NEXT` queries count as affected.
    pub(crate) overflowed: HashSet<(SourceId, SourceId), FixedState>,
    probes_left: u32,
    /// The cost so far of the current tuple's probes for pairs.
    pub(crate) cost: u64,
}

impl TieWarnings {
    /// Must precede the probes of each new tuple.
    #[inline]
    pub(crate) fn begin(&mut self, population: &Population) {
        if self.version != population.version() {
            *self = TieWarnings { version: population.version(), ..TieWarnings::default() };
        }
        self.probes_left = MAX_PROBES;
        self.cost = 0;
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

    pub(crate) fn is_known(&self, query: QueryId) -> bool {
        self.known.contains(&query)
    }

    pub(crate) fn record(&mut self, query: QueryId) {
        if self.known.insert(query) {
            self.unreported.insert(query);
        }
    }

    /// Returns the sorted ids of the subscriptions whose queries were recorded since the last call. Queries do not list
    /// the chains that continue them, so those are found by a scan.
    #[inline]
    pub(crate) fn take_subscriptions(&mut self, population: &Population) -> Vec<Arc<str>> {
        if self.unreported.is_empty() {
            return Vec::new();
        }
        let (queries_to_report, subscriptions) = (std::mem::take(&mut self.unreported), population.subscriptions());
        let queries = || queries_to_report.iter().filter_map(|id| population.queries().get(*id));
        let is_warned = |subscription: &&Subscription| {
            let is_asked_for = |step: QueryId| {
                subscription.states_strict_order && population.queries()[step].key.kind == OperatorKind::FollowedBy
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
