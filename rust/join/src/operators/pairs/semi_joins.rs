//! Tests the last step of a chain against the pairs of deferred tuples, without forming those pairs.
//!
//! In `A FOLLOWED BY B FOLLOWED BY C`, a `C` has a result only if some `A` and some `B` each pass its window, thresholds
//! and `WHERE`. These *semi-joins* are searches of a hot key's indexes, in which the other side contributes only the
//! ranges of its values. They run for a new `C`, and for the stored `C`s when an `A` or `B` is about to be deferred. So no
//! stored `C` ever has a result with a pair that has not been formed.
//!
//! The tests have a separate budget. If it runs out, or the key is not hot, the pairs are formed.
//!
//! Without semi-joins, a fraud rule of three steps costs about 20 times as much after 900 events of one account. A
//! funnel from view to cart to order exceeds the default state after 3,600 events of one product.

use super::decisions::{Decision, NO_EDGES, PairScope};
use super::{JoinRun, PairOperator};
use crate::ids::{TupleId, ValueId};
use crate::plan::budget::{Payer, ResourceBudget};
use crate::plan::pairs::last_steps::{LastStep, Origin};
use crate::plan::parts::OperandId;
use crate::plan::population::Population;
use crate::state::State;
use crate::state::hot_keys::key_index::IndexPurpose;
use crate::state::hot_keys::origin_views::OriginView;
use crate::state::hot_keys::summaries::TupleSummary;
use crate::state::hot_keys::summary_pairs::NewTuple;
use crate::state::tuples::classes::REGULAR_BIT;
use crate::state::tuples::tuple::Tuple;
use std::sync::Arc;

/// The tests for one document cost at most `cost_limit` divided by this.
const COST_DIVISOR: u64 = 16;
/// The costs of preparing the tests for a last step, and of testing one node of an index.
const STEP_COST: u64 = 40;
const NODE_COST: u64 = 4;
/// An operand with more unrelated last steps is not tested, since each of its tuples would visit them all.
const MAX_LAST_STEPS: usize = 256;
/// A tuple is not deferred if so many stored tuples of a last step pass the semi-join with that tuple.
const MAX_CONTINUATIONS: usize = 32;

/// The semi-joins of one last step on one hot key.
struct SemiJoins<'j> {
    population: &'j Population,
    state: &'j mut State,
    budget: &'j mut ResourceBudget,
    step: &'j LastStep,
    decision: Arc<Decision>,
    value: ValueId,
}

impl SemiJoins<'_> {
    /// Summarises all partial matches that the stored tuples could form.
    fn all_partial_matches(&mut self) -> TupleSummary {
        let mut all = TupleSummary::before(self.step);
        for origin in self.step.origins.iter().flatten() {
            let Some(key) = origin.key else {
                all.add_unknown_origin(origin, self.state.max_tuple_time);
                continue;
            };
            let index = self.state.take_index(self.population, (self.value, key), IndexPurpose::Pairs, |_, _| true);
            if let Some(root) = index.root() {
                all.add_origin(origin, root.summary);
            }
            self.state.return_index(self.value, index);
        }
        all
    }

    /// Returns up to `limit` stored tuples under `operand` that may satisfy the last step together with `probe`.
    fn search(
        &mut self,
        operand: OperandId,
        probe: &NewTuple,
        view: Option<OriginView<'_>>,
        limit: usize,
    ) -> Vec<TupleId> {
        let payer = Payer::PatternNode(self.population.parts().operands[operand].pattern_node);
        let mut index = self.state.take_index(self.population, (self.value, operand), IndexPurpose::Pairs, |_, _| true);
        probe.begin_index();
        let (found, _) = index.last_matches(self.state, usize::MAX, limit, |node| {
            self.budget.charge(payer.clone(), NODE_COST)
                && probe.with_view(self.state, node, view, |pairs| {
                    pairs.left.earliest <= pairs.left.latest
                        && self.decision.may_hold(self.population, pairs, self.budget)
                })
        });
        self.state.return_index(self.value, index);
        found
    }

    /// Whether any tuple of an origin may be part of a result for the `last` tuple.
    fn may_contribute(&mut self, view: OriginView<'_>, last: &NewTuple) -> bool {
        if let Some(key) = view.origin.key {
            return !self.search(key, last, Some(view), 1).is_empty();
        }
        let all = NewTuple::of_summary(view.all.clone(), true);
        self.decision.may_hold(self.population, all.with(self.state, last.as_node()), self.budget)
    }

    /// Whether the first step of `origins` may have a pair that is part of a result.
    fn may_have_pair(&mut self, origins: &[[Origin; 2]], all: &TupleSummary, last: &NewTuple) -> bool {
        origins.first().is_some_and(|[right, _]| self.may_contribute(OriginView::new(right, all), last))
            && self.may_have_left(origins, all, last)
    }

    /// The left side of a step is a stored tuple, or a pair of the previous step that has not been formed either.
    fn may_have_left(&mut self, origins: &[[Origin; 2]], all: &TupleSummary, last: &NewTuple) -> bool {
        self.may_contribute(OriginView::new(&origins[0][1], all), last) || self.may_have_pair(&origins[1..], all, last)
    }

    /// Returns the tuples of the step before the last whose pairs may give a result, or `None` if they are unknown.
    fn contributors(&mut self, last: &NewTuple) -> Option<Vec<TupleId>> {
        let (all, origins) = (self.all_partial_matches(), &self.step.origins);
        // A partial match has the timestamp of one of its tuples.
        let mut as_latest = origins.iter().flatten().map(|origin| OriginView { origin, all: &all, is_latest: true });
        if !(self.may_have_pair(origins, &all, last) && as_latest.any(|view| self.may_contribute(view, last))) {
            return Some(Vec::new());
        }
        let mut passing =
            |origin: &Origin| Some(self.search(origin.key?, last, Some(OriginView::new(origin, &all)), usize::MAX));
        let [[right, left]] = &origins[..] else {
            // The left side consists of partial matches, which are never deferred.
            return passing(&origins[0][0]);
        };
        let sides = [passing(right)?, passing(left)?];
        Some(self.with_earlier_partner(sides))
    }

    /// Given tuples of the right and the left side, keeps those that would form a pair with one of the other side,
    /// judging by the order of arrival and of time.
    fn with_earlier_partner(&self, sides: [Vec<TupleId>; 2]) -> Vec<TupleId> {
        let (origins, mut tuples) = (&self.step.origins[0], Vec::new());
        for (side, ids) in sides.into_iter().enumerate() {
            tuples.extend(
                ids.into_iter().map(|id| (self.state.deferred.pairing_order(&self.state.tuples[id]), id, side)),
            );
        }
        tuples.sort_unstable();
        let (mut times, mut found) = ([None::<(i64, i64)>; 2], Vec::new());
        // A tuple may be on both sides, but is not its own partner.
        for entries in tuples.chunk_by(|a, b| a.1 == b.1) {
            let (id, earlier_times) = (entries[0].1, times);
            let time = self.state.tuples[id].time;
            for &(.., side) in entries {
                let has_partner = earlier_times[1 - side].is_some_and(|(first, last)| {
                    (first <= time || !origins[side].is_latest) && (time <= last || !origins[1 - side].is_latest)
                });
                found.extend(has_partner.then_some(id));
                times[side] = Some(times[side].map_or((time, time), |(first, last)| (first.min(time), last.max(time))));
            }
        }
        found
    }

    /// Whether a stored tuple under `operand` may have a result with a pair of the new `tuple`, which is on one side of
    /// the step before the last.
    fn may_continue(&mut self, operand: OperandId, tuple: &Tuple, is_left: bool) -> bool {
        let (all, origins) = (self.all_partial_matches(), &self.step.origins);
        if origins[0][usize::from(!is_left)].is_latest && all.latest < tuple.time {
            return false;
        }
        let view = OriginView::new(&origins[0][usize::from(is_left)], &all);
        let pairs = view.partial_matches(&self.state.summary(self.population, tuple));
        let found = self.search(operand, &NewTuple::of_summary(pairs.clone(), true), None, MAX_CONTINUATIONS);
        found.len() == MAX_CONTINUATIONS
            || found.into_iter().any(|id| {
                let last = NewTuple::new(self.population, self.state, &self.state.tuples[id], false);
                if is_left {
                    self.may_contribute(OriginView::new(&origins[0][0], &pairs), &last)
                } else {
                    self.may_have_left(origins, &pairs, &last)
                }
            })
    }
}

impl PairOperator<'_> {
    /// Returns the budget for the tests of one document. It is zero if they could miss a result, because decisions lack
    /// excluded queries or a bucket has not loaded all partners.
    pub(super) fn semi_join_budget(&self, run: &JoinRun<'_>) -> ResourceBudget {
        let is_incomplete = !run.budget.excluded_queries().is_empty() || self.state.deferred.lacks_partners();
        ResourceBudget::new(if is_incomplete { 0 } else { self.state.settings.cost_limit / COST_DIVISOR })
    }

    /// Runs `test` for each last step that compares a value under an operand. Returns `None` as soon as a test does so,
    /// or cannot be completed.
    fn test_last_steps(
        &mut self,
        population: &Population,
        (value, operand): (ValueId, OperandId),
        budget: &mut ResourceBudget,
        mut test: impl FnMut(&mut SemiJoins<'_>) -> Option<()>,
    ) -> Option<()> {
        let operand = &population.parts().operands[operand];
        let steps = &operand.continuations.last_steps;
        (steps.size() <= MAX_LAST_STEPS && self.state.hot_keys.contains_key(&value)).then_some(())?;
        for step in steps.keys() {
            budget.charge(Payer::PatternNode(operand.pattern_node), STEP_COST).then_some(())?;
            let edges = step.edges.iter().fold(NO_EDGES, |set, edge| self.decisions.with_edge(set, *edge));
            self.decisions.scope = PairScope::Subscriptions;
            let decision = self.decisions.decide(population, &self.state.classes, edges, REGULAR_BIT, REGULAR_BIT);
            self.decisions.scope = PairScope::All;
            test(&mut SemiJoins { population, state: self.state, budget, step, decision, value })?;
            (!budget.is_short()).then_some(())?;
        }
        Some(())
    }

    /// Returns the serials of the deferred tuples whose pairs a new tuple may continue as the last step of a chain, or
    /// `None` if that may be all tuples with its values.
    pub(super) fn needed_by_last_step(
        &mut self,
        population: &Population,
        tuple: &Tuple,
        budget: &mut ResourceBudget,
    ) -> Option<Vec<u64>> {
        let (mut last, mut matches, mut needed) = (None, 0, Vec::new());
        for cell in &tuple.cells {
            let operand = population.parts().operands.get(cell.operand);
            if operand.is_some_and(|operand| operand.continuations.has_last_steps())
                && self.state.deferred.has_value(cell.value)
            {
                self.test_last_steps(population, (cell.value, cell.operand), budget, |joins| {
                    let last = last.get_or_insert_with(|| NewTuple::new(population, joins.state, tuple, false));
                    let found = joins.contributors(last)?;
                    matches += found.len();
                    let serials = found.into_iter().map(|id| joins.state.tuples[id].serial);
                    needed.extend(serials.filter(|serial| joins.state.deferred.contains(*serial)));
                    Some(())
                })?;
                // A longer chain may continue the same pairs. Its deferred tuples must then contribute their budgets.
                if !needed.is_empty() && self.state.has_stored_middle_step(population, cell.value) {
                    return None;
                }
            }
        }
        if let Some(last) = last {
            self.state.slow_searches.check_tests(population, last, matches);
        }
        Some(needed)
    }

    /// Whether a stored tuple that has a value under an operand may be the last step for a pair of a new tuple.
    pub(super) fn may_meet_last_step(
        &mut self,
        population: &Population,
        tuple: &Tuple,
        key: (ValueId, OperandId),
        budget: &mut ResourceBudget,
    ) -> bool {
        let ruled_out = self.test_last_steps(population, key, budget, |joins| {
            let may_continue = [false, true].into_iter().any(|is_left| {
                joins.step.origins[0][usize::from(is_left)].source == tuple.source
                    && joins.may_continue(key.1, tuple, is_left)
            });
            (!may_continue).then_some(())
        });
        ruled_out.is_none()
    }
}
