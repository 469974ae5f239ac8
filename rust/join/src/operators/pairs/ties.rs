//! Detects the pairs that only the rule about heartbeats has prevented, for a warning.
//!
//! Such a pair is evaluated as if its timestamps differed, but produces no result. `state/uncertainty/ties.rs` collects
//! the affected queries.

use super::condition_index::TuplePair;
use super::decisions::{CandidateQuery, Decision};
use super::{JoinRun, PairOperator};
use crate::ids::TupleId;
use crate::operators::proof::{Proof, ProofChecks, ProofGoal};
use crate::plan::budget::{Payer, ResourceBudget};
use crate::plan::patterns::bounds::Measures;
use crate::plan::query::STRICTLY_LATER;
use crate::state::tuples::tuple::Tuple;

/// Probing has its own limits, and is not charged to the document's budget, so that a warning never leaves a
/// subscription undecided.
const MAX_COST_PER_PAIR: u64 = 100_000;
const MAX_COST_PER_TUPLE: u64 = 800_000;

impl PairOperator<'_> {
    /// Records the queries that two tuples would satisfy if the right tuple were one microsecond later.
    #[cold]
    pub(super) fn probe_prevented_pair(
        &mut self,
        run: &JoinRun<'_>,
        decision: &Decision,
        (tuple, other, is_left): (&Tuple, TupleId, bool),
    ) {
        if self.state.ties.cost >= MAX_COST_PER_TUPLE {
            return;
        }
        let population = run.population;
        let (parts, stored, mut budget) =
            (population.parts(), &self.state.tuples[other], ResourceBudget::new(MAX_COST_PER_PAIR));
        let (left, right) = if is_left { (tuple, stored) } else { (stored, tuple) };
        let gap = STRICTLY_LATER;
        let (forward, two_way) = decision.counts_within(gap);
        let plain = [&decision.forward[..forward], &decision.two_way[..two_way]];
        let (mut candidates, mut conditioned) = (Vec::new(), Vec::new());
        for direction in decision.is_forward(gap).then_some(0).into_iter().chain([1]) {
            candidates.extend_from_slice(plain[direction]);
            if decision.has_bounds() {
                let measures = Measures::of(right, Some(left), parts, &self.state.values);
                decision.bounded[direction].find(&measures, gap, &mut candidates);
            }
            let pair = TuplePair::new(self.state, left, right);
            decision.conditioned[direction].find(population, pair, gap, &mut budget, &mut conditioned);
        }
        candidates.extend(
            conditioned
                .into_iter()
                .map(|(candidate, is_certain)| CandidateQuery { needs_proof: !is_certain, ..candidate }),
        );
        self.state.ties.cost += candidates.len() as u64;
        for CandidateQuery { query: id, since, needs_proof, .. } in candidates {
            let query = &population.queries()[id];
            if self.state.ties.is_known(id) {
                continue;
            }
            let is_twin = |twin: &Tuple| {
                let (goal, values) =
                    (ProofGoal { query, outputs: &[], checks: ProofChecks::Blocks }, &self.state.values);
                Measures::of(right, Some(twin), parts, values).reach(&query.key.bounds)
                    && Proof::solve(goal, parts, values, Some(twin), right, &mut budget, Payer::Query(id))
                        .is_some_and(|choices| !choices.is_empty())
            };
            let of_run = run.done.iter().chain(&run.waiting);
            let is_prevented = query.may_lose_ties()
                && !self.state.are_source_and_result(left, right)
                && (self.excludes_tie(query, left, right)
                    || self.twins_of(population, of_run, query, right, true).into_iter().any(is_twin));
            let mut is_proved = || {
                let choices =
                    Proof::run(query, parts, &self.state.values, Some(left), right, &mut budget, Payer::Query(id));
                choices.is_some_and(|choices| !choices.is_empty())
            };
            if is_prevented && since <= left.version.min(right.version) && (!needs_proof || is_proved()) {
                self.state.ties.record(id);
            }
        }
        self.state.ties.cost += budget.spent();
    }
}
