//! Detects the pairs of `FOLLOWED BY` that only equal timestamps have prevented, so that their subscriptions get a
//! warning.
//!
//! The pair is evaluated as if the right tuple were one microsecond later. It produces no result.
//! `state/uncertainty/ties.rs` collects the affected queries.

use super::PairOperator;
use super::condition_index::TuplePair;
use super::decisions::{CandidateQuery, Decision};
use crate::ids::TupleId;
use crate::operators::proof::Proof;
use crate::plan::budget::{Payer, ResourceBudget};
use crate::plan::patterns::bounds::Measures;
use crate::plan::population::Population;
use crate::plan::query::STRICTLY_LATER;
use crate::state::tuples::tuple::Tuple;

/// Probing has its own limits, and is not charged to the document's budget, so that a warning never leaves a
/// subscription undecided.
const MAX_COST_PER_PAIR: u64 = 100_000;
const MAX_COST_PER_TUPLE: u64 = 800_000;

impl PairOperator<'_> {
    /// Records the queries that two tuples with one timestamp would satisfy if the right tuple were later. Only the
    /// forward queries of the decision, at index 0, are affected.
    #[cold]
    pub(super) fn probe_tied_pair(
        &mut self,
        population: &Population,
        decision: &Decision,
        tuple: &Tuple,
        other: TupleId,
        is_left: bool,
    ) {
        if self.state.ties.cost >= MAX_COST_PER_TUPLE {
            return;
        }
        let (parts, stored, mut budget) =
            (population.parts(), &self.state.tuples[other], ResourceBudget::new(MAX_COST_PER_PAIR));
        let (left, right) = if is_left { (tuple, stored) } else { (stored, tuple) };
        let (mut candidates, mut conditioned) =
            (decision.forward[..decision.counts_within(STRICTLY_LATER).0].to_vec(), Vec::new());
        if decision.has_bounds() {
            decision.bounded[0].find(
                &Measures::of(right, Some(left), parts, &self.state.values),
                STRICTLY_LATER,
                &mut candidates,
            );
        }
        let pair = TuplePair::new(self.state, left, right);
        decision.conditioned[0].find(population, pair, STRICTLY_LATER, &mut budget, &mut conditioned);
        candidates.extend(
            conditioned
                .into_iter()
                .map(|(candidate, is_certain)| CandidateQuery { needs_proof: !is_certain, ..candidate }),
        );
        self.state.ties.cost += candidates.len() as u64;
        for CandidateQuery { query: id, since, needs_proof, .. } in candidates {
            let query = &population.queries()[id];
            if left.lacks_previous_step(&query.key, &self.state.values) {
                continue;
            }
            let mut is_proved = || {
                let choices =
                    Proof::run(query, parts, &self.state.values, Some(left), right, &mut budget, Payer::Query(id));
                choices.is_some_and(|choices| !choices.is_empty())
            };
            let is_new = query.key.min_gap == STRICTLY_LATER && !self.state.ties.known.contains(&id);
            if is_new && since <= left.version.min(right.version) && (!needs_proof || is_proved()) {
                self.state.ties.record(id);
            }
        }
        self.state.ties.cost += budget.spent();
    }
}
