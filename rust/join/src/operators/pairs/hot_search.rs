//! Searches the indexes of hot keys (`state/hot_keys/key_index.rs`) for the partners of a new tuple.
//!
//! If a query has `QUIET`, the partners come in growing rounds, newest first. The queries that earlier rounds have
//! saturated (`saturation.rs`) are left out of the test, so the search ends as soon as no other query needs it.

use super::decisions::Decision;
use super::saturation::SaturatedKeys;
use super::{JoinRun, PairOperator};
use crate::ids::{TupleId, ValueId};
use crate::plan::budget::Payer;
use crate::plan::parts::OperandId;
use crate::state::hot_keys::key_index::IndexPurpose;
use crate::state::hot_keys::summary_pairs::NewTuple;
use crate::state::tuples::classes::EdgeSetId;
use crate::state::tuples::tuple::Tuple;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Relative costs: visiting a partner without its queries, and adding a query to a decision. Skipping a query costs 1.
const PARTNER_WEIGHT: usize = 16;
const REBUILD_WEIGHT: usize = 4;

pub(super) struct HotSearch {
    /// The unfinished indexes, each with its payer and the position before which it has not been searched.
    cursors: Vec<((ValueId, OperandId), Payer, usize)>,
    edges: EdgeSetId,
    decision: Arc<Decision>,
    /// The decision without the saturated queries, and the distinct sets of keys for which those are saturated.
    unsaturated: Option<(Decision, BTreeSet<SaturatedKeys>)>,
    round_size: usize,
    new_tuple: Option<NewTuple>,
}

impl HotSearch {
    /// `decision` has the queries of `edges`, which are all that the partners can satisfy.
    pub(super) fn new(
        keys: impl Iterator<Item = ((ValueId, OperandId), Payer)>,
        edges: EdgeSetId,
        decision: Arc<Decision>,
    ) -> HotSearch {
        let cursors = keys.map(|(key, payer)| (key, payer, usize::MAX)).collect();
        let round_size = if decision.has_quiet { 1 } else { usize::MAX };
        HotSearch { cursors, edges, decision, unsaturated: None, round_size, new_tuple: None }
    }
}

impl PairOperator<'_> {
    /// Returns the next possible partners, or `None` at the end of the search.
    pub(super) fn next_round(
        &mut self,
        run: &mut JoinRun<'_>,
        search: &mut HotSearch,
        tuple: &Tuple,
        is_left: bool,
    ) -> Option<Vec<TupleId>> {
        let (key, payer, end) = search.cursors.pop().filter(|_| !run.budget.cost.is_exhausted())?;
        let (population, saturated) = (run.population, &run.saturation.queries);
        let remaining = search.decision.count.saturating_sub(saturated.len());
        if !saturated.is_empty()
            && search.round_size.saturating_mul(PARTNER_WEIGHT + saturated.len()) >= REBUILD_WEIGHT * remaining
        {
            let decision = self.decisions.decide_without(population, search.edges, |id| saturated.contains_key(id));
            search.unsaturated = Some((decision, saturated.values().cloned().collect()));
        }
        let new_tuple = &*search.new_tuple.get_or_insert_with(|| NewTuple::new(population, self.state, tuple, is_left));
        let mut index = self.state.take_index(population, key, IndexPurpose::Pairs, |_, _| true);
        let (mut found, rest) = index.last_matches(self.state, end, search.round_size, |node| {
            let other = node.summary;
            // Partners with the tuple's own timestamp are visited, for the warning about ties.
            let decision = match &search.unsaturated {
                Some((decision, keys))
                    if other.latest < tuple.time && keys.iter().all(|keys| keys.cover_all(tuple, other)) =>
                {
                    decision
                }
                _ => &search.decision,
            };
            let (pairs, budget) = (new_tuple.with(self.state, node), &mut run.budget.cost);
            budget.charge(payer.clone(), 1) && decision.may_hold(population, pairs, budget)
        });
        self.state.return_index(key.0, index);
        search.cursors.extend(rest.map(|end| (key, payer, end)));
        search.round_size = search.round_size.saturating_mul(4);
        if !search.decision.has_quiet {
            found.reverse();
        }
        Some(found)
    }
}
