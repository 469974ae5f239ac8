//! Merges the pairs that the steps of a step group find (`plan/pairs/step_groups.rs`) into shared partial matches.
//!
//! Several pairs of tuples can have the same documents and nodes, so the partial matches are queued only after all
//! waiting tuples are joined.

use super::{BLOCK_COST, JoinRun, PairOperator, TUPLE_COST};
use crate::operators::partial_match::{MatchKey, PartialMatch};
use crate::plan::budget::Payer;
use crate::plan::parts::SourceId;
use crate::plan::query::Query;
use crate::state::State;
use crate::state::results::query_result::OutputNodes;
use crate::state::tuples::step_sets::StepSet;
use crate::state::tuples::tuple::Tuple;
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use std::collections::BTreeMap;

/// The cost of finding a query, and of setting the bit of its step.
pub(super) const STEP_COST: u64 = 3;
/// The cost of looking up a [`MatchKey`].
const LOOKUP_COST: u64 = 10;
/// Steps are charged together, in batches of about this cost.
const MAX_UNPAID_COST: u64 = 256;
const MAX_RECENT: usize = 16;

/// The partial matches of step groups that a run has not queued yet.
#[derive(Default)]
pub(super) struct GroupedMatches<'p> {
    pub(super) matches: Vec<PartialMatch>,
    positions: HashMap<MatchKey, usize, FixedState>,
    /// The serials of the last pair of tuples.
    recent_pair: (u64, u64),
    /// The positions of that pair's partial matches, each with a query that has found it.
    recent: Vec<(&'p Query, usize)>,
    /// A source, and the cost of the steps that it has not paid for.
    unpaid: (SourceId, u64),
}

impl<'p> JoinRun<'p> {
    #[inline]
    pub(super) fn charge_step(&mut self, source: SourceId) {
        if self.grouped.unpaid.0 != source || self.grouped.unpaid.1 >= MAX_UNPAID_COST {
            self.pay_for_steps();
        }
        self.grouped.unpaid = (source, self.grouped.unpaid.1 + STEP_COST);
    }

    #[inline]
    fn pay_for_steps(&mut self) {
        if let (source, cost @ 1..) = std::mem::take(&mut self.grouped.unpaid) {
            self.budget.cost.charge(Payer::Chain(source), cost);
        }
    }

    /// Adds a step that needs no proof to the partial match that another step has just made of the same pair. Returns
    /// false if there is none. Without this shortcut, 3,000 three-way matches cost about six times as much.
    #[inline]
    pub(super) fn add_to_recent_match(&mut self, query: &Query, left: &Tuple, right: &Tuple) -> bool {
        let GroupedMatches { matches, recent_pair, recent, .. } = &mut self.grouped;
        let Some(source) = query.key.step_group else { return false };
        if *recent_pair != (left.serial, right.serial) || needs_deduplication(query, left) {
            return false;
        }
        let is_alike = |other: &Query| other.key.step_group == Some(source) && other.key.outputs == query.key.outputs;
        let Some((_, position)) = recent.iter().find(|(other, _)| is_alike(other)) else { return false };
        matches[*position].steps.insert(query.step_number);
        self.charge_step(source);
        true
    }

    /// Adds a result of a step in the group of `source`. `cost` is that of building its partial match.
    pub(super) fn add_grouped_pair(
        &mut self,
        state: &State,
        (query, source): (&'p Query, SourceId),
        [left, right]: [&Tuple; 2],
        nodes: &OutputNodes,
        cost: u64,
    ) {
        let (key, population) = (MatchKey::new(state, source, left, right, nodes), self.population);
        let build = |key| PartialMatch::new(population, query, key, left, right);
        let Some(position) = self.position_of(key, cost, build) else { return };
        let GroupedMatches { matches, recent_pair, recent, .. } = &mut self.grouped;
        matches[position].steps.insert(query.step_number);
        let pair = (left.serial, right.serial);
        if std::mem::replace(recent_pair, pair) != pair {
            recent.clear();
        }
        if recent.len() < MAX_RECENT {
            recent.push((query, position));
        }
    }

    /// Adds a partial match of `NEXT`, whose tuple has been paid for.
    pub(crate) fn add_grouped_match(&mut self, partial_match: &PartialMatch) {
        if let Some(position) = self.position_of(partial_match.key.clone(), 0, |_| partial_match.clone()) {
            self.grouped.matches[position].steps.insert_all(&partial_match.steps);
        }
    }

    /// Finds or builds a partial match. Returns `None` if the budget runs out.
    fn position_of(&mut self, key: MatchKey, cost: u64, build: impl FnOnce(MatchKey) -> PartialMatch) -> Option<usize> {
        let GroupedMatches { matches, positions, .. } = &mut self.grouped;
        let known = positions.get(&key).copied();
        self.budget.cost.charge(Payer::Chain(key.source), LOOKUP_COST + known.map_or(cost, |_| 0)).then(|| {
            known.unwrap_or_else(|| {
                positions.insert(key.clone(), matches.len());
                matches.push(build(key));
                matches.len() - 1
            })
        })
    }
}

/// Whether a grouped step can find a result twice although equal partial matches are merged. The partial matches on
/// its left may differ in their versions.
pub(super) fn needs_deduplication(query: &Query, left: &Tuple) -> bool {
    query.may_repeat && left.roots.len() > 1
}

impl PairOperator<'_> {
    /// Takes the next tuple to join.
    #[inline]
    pub(crate) fn next_waiting(&mut self, run: &mut JoinRun<'_>) -> Option<Tuple> {
        run.pay_for_steps();
        if run.waiting.is_empty() && !run.grouped.matches.is_empty() {
            self.queue_grouped_matches(run);
        }
        run.waiting.pop_front()
    }

    fn queue_grouped_matches(&mut self, run: &mut JoinRun<'_>) {
        let (population, mut without_room) = (run.population, BTreeMap::<SourceId, StepSet>::new());
        for partial_match in std::mem::take(&mut run.grouped).matches {
            let cost = TUPLE_COST
                + BLOCK_COST * partial_match.roots.len() as u64
                + partial_match.steps.memory_bytes() as u64 / 32;
            if !run.budget.cost.charge(partial_match.payer(population), cost) {
                continue;
            }
            match partial_match.state_payer(population) {
                Payer::SharedMatches(source) if run.budget.is_excluded(&Payer::SharedMatches(source)) => {
                    without_room.entry(source).or_default().insert_all(&partial_match.steps);
                }
                _ => self.add_partial_match(run, partial_match),
            }
        }
        for (source, steps) in without_room {
            for (number, step) in population.parts().sources[source].grouped_steps.iter() {
                if steps.contains(*number) {
                    run.budget.state.refuse(Payer::Query(*step));
                }
            }
        }
    }
}
