//! Maintains the loosest bounds of each pattern node as queries come and go.
//!
//! `/order[total > 50]` and `/order[total > 90]` share a pattern node. Extraction searches with the loosest threshold,
//! 50, so that it finds every node that some query needs. The pattern node's filter contains that threshold, and must
//! be replaced when the threshold changes.

use crate::collections::persistent::SharedSlab;
use crate::plan::parts::{Parts, PatternNodeId, Source, SourceId};
use crate::plan::query::{AncestorBounds, Query};
use foldhash::fast::FixedState;
use hashbrown::HashMap;

/// Replaces each bound by its minimum with the corresponding bound in `others`.
fn lower_bounds(bounds: &mut AncestorBounds, others: &AncestorBounds) {
    bounds.resize(others.len(), i64::MAX);
    bounds.iter_mut().zip(others).for_each(|(bound, other)| *bound = *other.min(bound));
}

impl Parts {
    /// Loosens the bounds for a new query. Returns the pattern nodes whose filters are now outdated.
    pub(super) fn loosen(&mut self, query: &Query) -> Vec<PatternNodeId> {
        let mut outdated = Vec::new();
        for (id, bounds) in query.ancestor_bounds(self) {
            let mut loosest = self.pattern_nodes[id].loosest_bounds.clone();
            lower_bounds(&mut loosest, &bounds);
            outdated.extend(self.replace_loosest(id, loosest));
        }
        outdated
    }

    /// Returns the pattern nodes for which `query` has a loosest bound. They may be tightened when the query is
    /// removed.
    pub(super) fn loosened_by(&self, query: &Query) -> impl Iterator<Item = PatternNodeId> {
        let is_loosest = |(id, bounds): &(PatternNodeId, AncestorBounds)| {
            self.pattern_nodes[*id].loosest_bounds.iter().zip(bounds).any(|(loosest, bound)| loosest == bound)
        };
        query.ancestor_bounds(self).into_iter().filter(is_loosest).map(|(id, _)| id)
    }

    /// Recomputes the loosest bounds of `candidates`, and returns those whose filters are now outdated. The scan of a
    /// source's queries ends early once all former bounds are confirmed.
    pub(super) fn tighten(&mut self, queries: &SharedSlab<Query>, candidates: &[PatternNodeId]) -> Vec<PatternNodeId> {
        let mut by_source: HashMap<SourceId, HashMap<PatternNodeId, AncestorBounds, FixedState>, FixedState> =
            HashMap::default();
        for id in candidates {
            // The id may have been reused for a pattern node without thresholds.
            if let Some(pattern_node) =
                self.pattern_nodes.get(*id).filter(|pattern_node| !pattern_node.loosest_bounds.is_empty())
            {
                by_source.entry(pattern_node.key.source).or_default().insert(*id, AncestorBounds::new());
            }
        }
        let mut outdated = Vec::new();
        for (source, mut unresolved) in by_source {
            let Source { bounded_queries: bounded, totals, .. } = &self.sources[source];
            for query in bounded.iter().chain(totals).map(|query| &queries[*query]) {
                for (id, bounds) in query.ancestor_bounds(self) {
                    let Some(loosest) = unresolved.get_mut(&id) else { continue };
                    lower_bounds(loosest, &bounds);
                    if *loosest == self.pattern_nodes[id].loosest_bounds {
                        unresolved.remove(&id);
                    }
                }
                if unresolved.is_empty() {
                    break;
                }
            }
            outdated.extend(unresolved.into_iter().filter_map(|(id, loosest)| self.replace_loosest(id, loosest)));
        }
        outdated
    }

    /// Returns `id` if the bounds have changed and the pattern node had a filter.
    fn replace_loosest(&mut self, id: PatternNodeId, loosest: AncestorBounds) -> Option<PatternNodeId> {
        if self.pattern_nodes[id].loosest_bounds == loosest {
            return None;
        }
        let pattern_node = &mut self.pattern_nodes[id];
        pattern_node.loosest_bounds = loosest;
        std::mem::take(&mut pattern_node.has_filter).then_some(id)
    }
}
