//! Detects the pairs that only equal ids have prevented, so that their subscriptions get a warning.
//!
//! Such a pair is evaluated as if the ids differed, but produces no result. `state/uncertainty/ties.rs` collects the
//! affected queries.

use super::condition_index::TuplePair;
use super::decisions::{CandidateQuery, Decision};
use super::{JoinRun, PairOperator};
use crate::ids::TupleId;
use crate::operators::proof::Proof;
use crate::plan::budget::{Payer, ResourceBudget};
use crate::plan::patterns::bounds::Measures;
use crate::state::tuples::tuple::Tuple;
use crate::state::uncertainty::ties::Obstacle;

/// Probing has its own limits, and is not charged to the document's budget, so that a warning never leaves a
/// subscription undecided.
const MAX_COST_PER_PAIR: u64 = 100_000;
const MAX_COST_PER_TUPLE: u64 = 800_000;

impl PairOperator<'_> {
    /// Records the queries that two tuples would satisfy if their documents had different ids.
    #[cold]
    pub(super) fn probe_same_id(&mut self, run: &JoinRun<'_>, pair: (&Tuple, TupleId, bool)) {
        let (tuple, other, is_left) = pair;
        if self.state.has_equal_document(tuple, other) {
            return;
        }
        self.state.ties.same_id_probes_left -= 1;
        let (head, unpaid_work) = (self.state.heads[other as usize], self.decisions.unpaid_work);
        let (left, right) = if is_left { (tuple.class, head.class) } else { (head.class, tuple.class) };
        let decision = self.decisions.decide(run.population, &self.state.classes, head.edges, left, right);
        self.state.ties.same_id_cost += std::mem::replace(&mut self.decisions.unpaid_work, unpaid_work) - unpaid_work;
        for each in std::iter::once(&*decision).chain(decision.quiet.iter().map(|(_, of_class)| of_class)) {
            self.probe_decision(run, each, pair);
        }
    }

    fn probe_decision(
        &mut self,
        run: &JoinRun<'_>,
        decision: &Decision,
        (tuple, other, is_left): (&Tuple, TupleId, bool),
    ) {
        if self.state.ties.same_id_cost >= MAX_COST_PER_TUPLE {
            return;
        }
        let population = run.population;
        let (parts, stored, mut budget) =
            (population.parts(), &self.state.tuples[other], ResourceBudget::new(MAX_COST_PER_PAIR));
        let (left, right) = if is_left { (tuple, stored) } else { (stored, tuple) };
        let gap = right.time.saturating_sub(left.time);
        let (forward, two_way) = decision.counts_within(gap);
        let plain = [&decision.forward[..forward], &decision.two_way[..two_way]];
        let (mut candidates, mut conditioned) = (Vec::new(), Vec::new());
        for direction in decision.is_forward(gap).then_some(0).into_iter().chain([1]) {
            candidates.extend_from_slice(plain[direction]);
            if decision.has_bounds() {
                let measures = Measures::of(right, Some(left), parts, &self.state.values);
                decision.bounded[direction].find(&measures, gap.saturating_abs(), &mut candidates);
            }
            let pair = TuplePair::new(self.state, left, right);
            decision.conditioned[direction].find(population, pair, gap.saturating_abs(), &mut budget, &mut conditioned);
        }
        candidates.extend(
            conditioned
                .into_iter()
                .map(|(candidate, is_certain)| CandidateQuery { needs_proof: !is_certain, ..candidate }),
        );
        self.state.ties.same_id_cost += candidates.len() as u64;
        for CandidateQuery { query: id, since, needs_proof, .. } in candidates {
            let query = &population.queries()[id];
            if self.state.ties.is_known(Obstacle::SameId, id) || self.excludes_tie(query, left, right) {
                continue;
            }
            let mut is_proved = || {
                let choices =
                    Proof::run(query, parts, &self.state.values, Some(left), right, &mut budget, Payer::Query(id));
                choices.is_some_and(|choices| !choices.is_empty())
            };
            if since <= left.version.min(right.version) && (!needs_proof || is_proved()) {
                self.state.ties.record(Obstacle::SameId, id);
            }
        }
        self.state.ties.same_id_cost += budget.spent();
    }
}
