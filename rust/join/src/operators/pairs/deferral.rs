//! Chooses the tuples whose partial matches are deferred (`state/tuples/deferred.rs`).
//!
//! Deferring is *allowed* only if no stored tuple could continue the pairs right away. It is *worthwhile* if the tuple
//! has many pairs, which is estimated from posting lists and confirmed by an occasional sample, or if the tuple
//! continues other deferred tuples. A document's tuples of one source are deferred together or not at all.

use super::decisions::{NO_EDGES, PairScope};
use super::hot_search::source_of;
use super::{JoinOutput, JoinRun, PairOperator, RESULT_COST};
use crate::collections::persistent::Durations;
use crate::ids::{TupleId, ValueId};
use crate::plan::budget::{Budget, BudgetLimits, Payer, ResourceBudget};
use crate::plan::pairs::chains::Continuations;
use crate::plan::parts::{OperandId, SourceId};
use crate::plan::population::Population;
use crate::state::State;
use crate::state::hot_keys::statistics::HOT_KEY_POSTINGS;
use crate::state::tuples::classes::EdgeSetId;
use crate::state::tuples::deferred::compared_values;
use crate::state::tuples::tuple::Tuple;
use crate::state::tuples::values::Posting;
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use smallvec::SmallVec;
use std::collections::BTreeSet;

const MIN_PAIRS_TO_DEFER: usize = 8;
/// The limit on counting pairs for one document, in budget units.
const SAMPLE_COST_LIMIT: u64 = 4_000_000;
/// If checking a document would read more postings than this, its remaining tuples are not deferred.
const MAX_POSTINGS: usize = 4_000_000;
/// Nor are they deferred if they need more tests against the stored tuples of last steps.
const MAX_SEMI_JOINS: usize = 100_000;

impl State {
    /// Returns the postings of a value, or none if the statistics of a hot key summarise them.
    fn uncounted_postings(&self, value: ValueId) -> &[Posting] {
        if self.hot_keys.get(&value).is_some_and(|hot_key| hot_key.groups.is_some()) {
            &[]
        } else {
            self.values.postings(value)
        }
    }

    /// Returns the operands under which stored tuples have a value, each with an upper bound of their timestamps.
    fn operands_with(&self, value: ValueId) -> impl Iterator<Item = (OperandId, i64)> {
        let counted = self.hot_keys.get(&value).and_then(|hot_key| Some((hot_key.groups.as_ref()?, hot_key.latest)));
        let groups =
            counted.into_iter().flat_map(|(groups, latest)| groups.iter().map(move |group| (group.operand, latest)));
        let postings = self.uncounted_postings(value);
        groups.chain(postings.iter().map(|posting| (posting.operand, self.heads[posting.tuple as usize].time)))
    }

    /// Whether a stored tuple has a value as its key in a step that continues a chain without ending it.
    pub(super) fn has_stored_middle_step(&self, population: &Population, value: ValueId) -> bool {
        let mut operands = self.operands_with(value).filter_map(|(id, _)| population.parts().operands.get(id));
        operands.any(|operand| operand.continuations.has_middle_steps())
    }

    /// Finds the stored tuples with a value that are recent enough to be the next step for a pair of a new tuple.
    /// Returns the operands of the last steps that semi-joins may still rule out, or `None` if there is another step.
    fn stored_last_steps(&self, population: &Population, tuple: &Tuple, value: ValueId) -> Option<BTreeSet<OperandId>> {
        let mut found = BTreeSet::new();
        for (id, time) in self.operands_with(value) {
            let Some(operand) = population.parts().operands.get(id) else { continue };
            let is_recent = |look_backs: &Durations| {
                look_backs.longest().is_some_and(|look_back| time >= tuple.time.saturating_sub(look_back))
            };
            if is_recent(&operand.continuations.middle_look_backs) {
                return None;
            }
            if is_recent(&operand.continuations.last_look_backs) {
                self.hot_keys.get(&value)?;
                found.insert(id);
            }
        }
        Some(found)
    }
}

impl PairOperator<'_> {
    /// Sets `run.deferred` to the sources whose new tuples are deferred. Returns the serials of the earlier deferred
    /// tuples that must be paired before this document can be joined.
    pub(crate) fn choose_deferred(&mut self, run: &mut JoinRun<'_>, may_defer: bool) -> Vec<u64> {
        let (population, mut budget) = (run.population, self.semi_join_budget(run));
        self.choose_deferred_sources(run, may_defer, &mut budget);
        let (mut serials, mut values, has_deferred) = (Vec::new(), BTreeSet::new(), !self.state.deferred.is_empty());
        for tuple in run.waiting.iter().filter(|_| has_deferred) {
            match self.needed_by_last_step(population, tuple, &mut budget) {
                Some(needed) => serials.extend(needed),
                None => {
                    values.extend(self.state.deferred.continued_by(population, tuple, Continuations::has_last_steps))
                }
            }
            if !run.defers(tuple) {
                values.extend(self.state.deferred.continued_by(population, tuple, Continuations::has_middle_steps));
            }
        }
        self.state.add_work(budget.spent());
        serials.extend(values.into_iter().flat_map(|value| self.state.deferred.with_value(value)));
        serials
    }

    /// `budget` is for semi-joins.
    fn choose_deferred_sources(&mut self, run: &mut JoinRun<'_>, may_defer: bool, budget: &mut ResourceBudget) {
        let population = run.population;
        let can_defer = |source| {
            may_defer && population.parts().sources.get(source).is_some_and(|source| source.chain_uses.may_defer())
        };
        let (mut to_defer, mut refused) = (SmallVec::<SourceId, 2>::new(), SmallVec::<SourceId, 2>::new());
        let (mut samples, mut postings) = (None, 0);
        // The tuples of a document have one timestamp, so a long list is read once for all of them.
        let mut by_value = HashMap::<ValueId, _, FixedState>::default();
        let mut last_steps = Vec::new();
        for tuple in run.waiting.iter().filter(|tuple| can_defer(tuple.source)) {
            let may_be_continued = compared_values(population, tuple).any(|value| {
                let length = self.state.uncounted_postings(value).len();
                let mut read = || {
                    postings += length;
                    (postings <= MAX_POSTINGS).then(|| self.state.stored_last_steps(population, tuple, value))?
                };
                let found =
                    if length < HOT_KEY_POSTINGS { read() } else { by_value.entry(value).or_insert_with(read).clone() };
                let Some(operands) = found.filter(|_| last_steps.len() < MAX_SEMI_JOINS) else { return true };
                last_steps.extend(operands.into_iter().map(|operand| (tuple, (value, operand))));
                false
            });
            if postings > MAX_POSTINGS || may_be_continued {
                refused.push(tuple.source);
                continue;
            }
            let continues =
                self.state.deferred.continued_by(population, tuple, Continuations::has_middle_steps).next().is_some();
            if continues
                || (self.is_busy(population, tuple, &mut postings)
                    && self.has_many_pairs(population, tuple, &mut samples))
            {
                to_defer.push(tuple.source);
            }
        }
        to_defer.sort_unstable();
        to_defer.dedup();
        for (tuple, key) in last_steps {
            if let Ok(position) = to_defer.binary_search(&tuple.source)
                && self.may_meet_last_step(population, tuple, key, budget)
            {
                to_defer.remove(position);
            }
        }
        if let Some(partition) = self.state.partition.as_ref().filter(|_| !to_defer.is_empty()) {
            let unfit = run.waiting.iter().filter(|tuple| !partition.may_defer(tuple, &self.state.values));
            refused.extend(unfit.map(|tuple| tuple.source));
        }
        run.deferred.clear();
        if let Some(source) = run.waiting.iter().map(|tuple| tuple.source).find(|source| can_defer(*source)) {
            self.pay_for_decisions(run, &Payer::for_source(population, source));
            refused.sort_unstable();
            to_defer.retain(|source| refused.binary_search(source).is_err());
            run.deferred = to_defer;
        }
    }

    /// Estimates whether a tuple has many pairs. A sample with n pairs vouches for the next n such tuples of its
    /// source. So sampling costs little for each tuple, and the deferred tuples never outnumber the pairs saved.
    fn has_many_pairs(&mut self, population: &Population, tuple: &Tuple, budget: &mut Option<Budget>) -> bool {
        if let Some(credit) = self.credits.get_mut(&tuple.source).filter(|credit| **credit > 0) {
            *credit -= 1;
            return true;
        }
        let limits = BudgetLimits { cost: SAMPLE_COST_LIMIT, output: 0, state: 0, room: 0 };
        let budget = budget.get_or_insert_with(|| Budget::new(population, limits, Vec::new()));
        let mut sample = JoinRun::new(population, budget, JoinOutput::default());
        sample.is_sample = true;
        self.pair_for_chains(&mut sample, tuple);
        let pairs = sample.output.count;
        // A list that is too long for the budget is not walked at all, so a large count is assumed.
        let pairs = if sample.budget.cost.is_short() { pairs.max(SAMPLE_COST_LIMIT / RESULT_COST / 4) } else { pairs };
        if pairs >= MIN_PAIRS_TO_DEFER as u64 {
            self.credits.insert(tuple.source, pairs);
        }
        pairs >= MIN_PAIRS_TO_DEFER as u64
    }

    /// A cheap test before sampling: whether a chain uses a long posting list of the tuple, or many steps would get
    /// each of its pairs. Adds the postings that it looks up to `postings`.
    fn is_busy(&mut self, population: &Population, tuple: &Tuple, postings: &mut usize) -> bool {
        // For each source, the edges that hold with any stored tuple, and those that hold through long lists. Sets across
        // sources would seldom recur, and each new set needs a decision.
        let mut by_source = SmallVec::<(SourceId, EdgeSetId, EdgeSetId), 4>::new();
        for cell in &tuple.cells {
            let Some(operand) = population.parts().operands.get(cell.operand).filter(|operand| operand.is_joined())
            else {
                continue;
            };
            if self.state.uncounted_postings(cell.value).len() >= HOT_KEY_POSTINGS {
                // Many sources share the list, so its set of edges could be huge.
                let sides = [&operand.as_left, &operand.as_right].into_iter();
                let partners: usize =
                    sides.map(|edges| self.state.postings_under(cell.value, edges.keys()).len()).sum();
                *postings += partners;
                if partners > 0 {
                    return true;
                }
                continue;
            }
            let (is_long, mut before) = (self.state.values.postings(cell.value).len() >= MIN_PAIRS_TO_DEFER, None);
            for (other, _) in
                self.state.operands_with(cell.value).filter(|(other, _)| before.replace(*other) != Some(*other))
            {
                for edge in operand.as_left.get(&other).into_iter().chain(operand.as_right.get(&other)) {
                    let source = source_of(population.parts(), other);
                    let position = by_source.iter().position(|(known, ..)| *known == source).unwrap_or(by_source.len());
                    if position == by_source.len() {
                        by_source.push((source, NO_EDGES, NO_EDGES));
                    }
                    let (_, all_edges, busy_edges) = &mut by_source[position];
                    *all_edges = self.decisions.with_edge(*all_edges, *edge);
                    if is_long {
                        *busy_edges = self.decisions.with_edge(*busy_edges, *edge);
                    }
                }
            }
        }
        self.decisions.scope = PairScope::Chains;
        let mut steps =
            |set| if set == NO_EDGES { 0 } else { self.decisions.query_count(population, &self.state.classes, set) };
        let is_busy = by_source.iter().any(|(.., busy_edges)| steps(*busy_edges) > 0)
            || by_source.iter().map(|(_, all_edges, _)| steps(*all_edges)).sum::<usize>() >= MIN_PAIRS_TO_DEFER;
        self.decisions.scope = PairScope::All;
        is_busy
    }

    /// Pairs a deferred tuple with the tuples that arrived before it, and passes the pairs on to chains.
    pub(crate) fn catch_up(&mut self, run: &mut JoinRun<'_>, id: TupleId) {
        let tuple = self.state.tuples[id].clone();
        self.pair_for_chains(run, &tuple);
    }

    fn pair_for_chains(&mut self, run: &mut JoinRun<'_>, tuple: &Tuple) {
        self.decisions.scope = PairScope::Chains;
        self.find_pairs(run, tuple, false);
        self.find_pairs(run, tuple, true);
        self.decisions.scope = PairScope::All;
    }
}
