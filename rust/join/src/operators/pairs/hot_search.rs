//! Searches the indexes of hot keys (`state/hot_keys/key_index.rs`) for the partners of a new tuple.
//!
//! If a query has `QUIET`, the partners come in growing rounds, newest first. The subscriptions that earlier rounds
//! have saturated (`saturation.rs`) are left out of the test, so the search ends as soon as no other needs it.

use super::decisions::Decision;
use super::saturation::SaturatedKeys;
use super::{JoinRun, PairOperator};
use crate::ids::{TupleId, ValueId};
use crate::plan::budget::Payer;
use crate::plan::parts::{OperandId, Parts, SourceId};
use crate::state::hot_keys::key_index::IndexPurpose;
use crate::state::hot_keys::summary_pairs::NewTuple;
use crate::state::tuples::classes::EdgeSetId;
use crate::state::tuples::tuple::Tuple;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Relative costs: visiting a partner without its queries, and adding a query to a decision. Skipping a query costs 1.
const PARTNER_WEIGHT: usize = 16;
const REBUILD_WEIGHT: usize = 4;

/// The unfinished search of one index.
pub(super) struct IndexCursor {
    key: (ValueId, OperandId),
    payer: Payer,
    /// The position before which the index has not been searched.
    end: usize,
    edges: EdgeSetId,
    decision: Arc<Decision>,
    /// The decision without the saturated queries, and the distinct sets of quiet keys that saturate these queries.
    unsaturated: Option<Box<(Decision, BTreeSet<SaturatedKeys>)>>,
    round_size: usize,
}

impl IndexCursor {
    /// `decision` has the queries of `edges`, which are all that the tuples of the index can satisfy.
    pub(super) fn new(
        key: (ValueId, OperandId),
        payer: Payer,
        edges: EdgeSetId,
        decision: Arc<Decision>,
    ) -> IndexCursor {
        let round_size = if decision.has_quiet() { 1 } else { usize::MAX };
        IndexCursor { key, payer, end: usize::MAX, edges, decision, unsaturated: None, round_size }
    }
}

pub(super) struct HotSearch {
    pub(super) cursors: Vec<IndexCursor>,
    pub(super) new_tuple: NewTuple,
}

pub(super) fn source_of(parts: &Parts, operand: OperandId) -> SourceId {
    parts.pattern_nodes[parts.operands[operand].pattern_node].key.source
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
        let mut cursor = search.cursors.pop().filter(|_| !run.budget.cost.is_exhausted())?;
        let (population, saturated, key) = (run.population, &run.saturation.queries, cursor.key);
        let source = source_of(population.parts(), key.1);
        let of_source = saturated.iter().filter_map(|(id, keys)| {
            let query = &population.queries()[*id].key;
            (if is_left { query.right == source } else { query.left == Some(source) }).then_some(keys)
        });
        let count = of_source.clone().count();
        let remaining = cursor.decision.count.saturating_sub(count);
        if count > 0 && cursor.round_size.saturating_mul(PARTNER_WEIGHT + count) >= REBUILD_WEIGHT * remaining {
            let decision = self.decisions.decide_without(population, cursor.edges, |id| saturated.contains_key(id));
            cursor.unsaturated = Some(Box::new((decision, of_source.cloned().collect())));
        }
        let mut index = self.state.take_index(population, key, IndexPurpose::Pairs, |_, _| true);
        search.new_tuple.begin_index();
        let (mut found, rest) = index.last_matches(self.state, cursor.end, cursor.round_size, |node| {
            let other = node.summary;
            let decision = match cursor.unsaturated.as_deref() {
                Some((decision, keys))
                    if other.latest < tuple.time && keys.iter().all(|keys| keys.cover_all(tuple, other)) =>
                {
                    decision
                }
                _ => &cursor.decision,
            };
            let (pairs, budget) = (search.new_tuple.with(self.state, node), &mut run.budget.cost);
            budget.charge(cursor.payer.clone(), 1)
                && (decision.may_hold_flat(population, pairs, budget)
                    || decision.quiet.iter().any(|(class, of_class)| {
                        let is_covered = other.latest < tuple.time
                            && run.saturation.covers_class(population, *class, (tuple, other), pairs, budget);
                        !is_covered && of_class.may_hold_flat(population, pairs, budget)
                    }))
        });
        self.state.return_index(key.0, index);
        if !cursor.decision.has_quiet() {
            found.reverse();
        }
        let round_size = cursor.round_size.saturating_mul(4);
        search.cursors.extend(rest.map(|end| IndexCursor { end, round_size, ..cursor }));
        Some(found)
    }
}
