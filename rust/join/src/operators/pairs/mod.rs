//! `JOIN` and `FOLLOWED BY`: finds the partners of a new tuple for all queries at once. Hong et al. (section 4) do this
//! with relational queries, and `decisions.rs` says why this crate does not.
//! ```text
//! /order[id->a] FOLLOWED BY{a = b, 1 h} /ship[order->b]
//!
//! 12:00  <order><id>7</id></order>        is stored until 13:00, on the posting list of "7"
//! 12:10  <order><id>8</id></order>        is stored until 13:10, on the posting list of "8"
//! 12:30  <ship><order>7</order></ship>    reads the list of "7", and pairs with the first order
//! ```
//!
//! The gap of that pair is 30 minutes, so it notifies all subscribers whose window is at least as long.
//!
//! Each value of the new tuple leads to a posting list. Walking those lists collects, for every stored tuple, the set
//! of edges that hold between the two. A cache maps that set to its queries (`decisions.rs`), whose windows, thresholds
//! and conditions are then checked. A proof is needed only where a variable binds several nodes. `posting_lists.rs`
//! avoids walking the lists of hot keys.
//!
//! Queries of one block run here too. Throughout, `tuple` is the new tuple, `other` is a stored tuple, and `is_left`
//! says that the new tuple is on the left of the operator.

mod condition_index;
mod decisions;
mod deferral;
mod grouped_matches;
mod hot_search;
mod posting_lists;
mod quiet_classes;
mod saturation;
mod semi_joins;
mod ties;
mod twins;

use crate::ids::TupleId;
use crate::operators::partial_match::{MatchKey, PartialMatch};
use crate::operators::proof::{Proof, ProofChecks, ProofGoal};
use crate::operators::quiet::QuietPeriods;
use crate::plan::budget::{Budget, Payer};
use crate::plan::parts::{EdgeId, QueryId, Source, SourceId};
use crate::plan::patterns::bounds::{BoundIndex, Measures};
use crate::plan::patterns::measures::admitted_points;
use crate::plan::population::Population;
use crate::plan::query::{Query, TwinTest};
use crate::plan::quiet::classes::{QuietId, axes};
use crate::plan::quiet::members::Audience;
use crate::state::State;
use crate::state::hot_keys::slow_searches::{SLOW_PAIRS, SlowCause};
use crate::state::results::query_result::{OutputNodes, QueryResult};
use crate::state::tuples::classes::EdgeSetId;
use crate::state::tuples::tuple::{DocumentId, Tuple};
use condition_index::TuplePair;
use decisions::{CandidateQuery, Decision, DecisionCache, NO_EDGES, PairScope, gap_between};
use foldhash::fast::FixedState;
use grouped_matches::{GroupedMatches, needs_deduplication};
use hashbrown::HashMap;
use hashbrown::hash_map::Entry;
use posting_lists::ListPlan;
use quiet_classes::ClassPair;
use saturation::Saturation;
use smallvec::SmallVec;
use std::borrow::Cow;
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

/// The state that this operator owns. It has only caches and heuristics, and is not saved.
#[derive(Debug, Default)]
pub(crate) struct PairState {
    pub(crate) decisions: DecisionCache,
    /// Marks the heads of the tuples that the current search has touched.
    search_stamp: u32,
    /// By source, how many more tuples of busy keys are deferred before the next sample.
    credits: HashMap<SourceId, u64, FixedState>,
    /// The empty work lists of the last run, whose memory the next run uses.
    work_lists: (VecDeque<Tuple>, Vec<Tuple>),
}

/// Longer work lists are not kept between runs.
const MAX_KEPT_TUPLES: usize = 64;

/// Borrows the [`PairState`] and the shared state for one call.
pub(crate) struct PairOperator<'s> {
    state: &'s mut State,
    quiet: &'s QuietPeriods,
    decisions: &'s mut DecisionCache,
    search_stamp: &'s mut u32,
    credits: &'s mut HashMap<SourceId, u64, FixedState>,
}

impl PairState {
    /// Lends the memory of the work lists to a new run, or takes it back from a run that has emptied them.
    #[inline]
    pub(crate) fn swap_work_lists(&mut self, run: &mut JoinRun<'_>) {
        if run.waiting.capacity().max(run.done.capacity()) <= MAX_KEPT_TUPLES {
            // This moves the start of the ring buffer back to the memory that was used last.
            run.waiting.clear();
            std::mem::swap(&mut self.work_lists.0, &mut run.waiting);
            std::mem::swap(&mut self.work_lists.1, &mut run.done);
        }
    }

    #[inline]
    pub(crate) fn operator<'s>(&'s mut self, state: &'s mut State, quiet: &'s QuietPeriods) -> PairOperator<'s> {
        PairOperator {
            state,
            quiet,
            decisions: &mut self.decisions,
            search_stamp: &mut self.search_stamp,
            credits: &mut self.credits,
        }
    }
}

type DocumentIds = SmallVec<DocumentId, 2>;

/// The work list and the results while one document is joined. The engine creates it for each attempt.
pub(crate) struct JoinRun<'p> {
    pub(crate) population: &'p Population,
    pub(crate) budget: &'p mut Budget,
    pub(crate) output: JoinOutput,
    /// The tuples to join: those of the document, followed by the partial matches that they produce.
    pub(crate) waiting: VecDeque<Tuple>,
    /// The joined tuples. They are stored only at the end, so that they do not find each other.
    pub(crate) done: Vec<Tuple>,
    /// The sources whose tuples of the document are deferred, sorted.
    deferred: SmallVec<SourceId, 2>,
    /// Whether a bucket forms the pairs of deferred tuples. These go only to chains: each result was reported when its
    /// last document came.
    pub(crate) is_rebuilding: bool,
    /// Whether pairs are only counted, to see if deferring pays off.
    is_sample: bool,
    saturation: Saturation<'p>,
    grouped: GroupedMatches<'p>,
    /// For each source, the queries of one block that the budget has not excluded.
    single_block_queries: HashMap<SourceId, Arc<[QueryId]>, FixedState>,
    /// For each excluded quiet group with thresholds, the queries of its members that the budget has not excluded.
    member_queries: HashMap<QuietId, BoundIndex<QueryId>, FixedState>,
    /// The results so far of the queries that may repeat results, each with whether subscriptions have got it. The key
    /// ends with the first version that sees the result.
    emitted: HashMap<(QueryId, DocumentIds, OutputNodes, u64), bool, FixedState>,
}

impl<'p> JoinRun<'p> {
    pub(crate) fn new(population: &'p Population, budget: &'p mut Budget, output: JoinOutput) -> JoinRun<'p> {
        let (waiting, done, deferred, singles, emitted) = Default::default();
        JoinRun {
            population,
            budget,
            output,
            waiting,
            done,
            deferred,
            is_rebuilding: false,
            is_sample: false,
            saturation: Saturation::default(),
            grouped: GroupedMatches::default(),
            single_block_queries: singles,
            member_queries: HashMap::default(),
            emitted,
        }
    }

    #[inline]
    pub(crate) fn defers(&self, tuple: &Tuple) -> bool {
        self.deferred.binary_search(&tuple.source).is_ok()
    }
}

/// Costs in budget units. A result also pays for each of its blocks.
pub(crate) const TUPLE_COST: u64 = 40;
const POSTING_COST: u64 = 3;
const RESULT_COST: u64 = 60;
/// The cost of a pair for which no result is built, because it only becomes a partial match.
const PAIR_COST: u64 = 10;
/// The cost of entering such a pair in [`JoinRun::emitted`].
const DEDUPLICATION_COST: u64 = 25;
pub(crate) const BLOCK_COST: u64 = 10;
const BINDINGS_PER_UNIT: usize = 8;

impl PairOperator<'_> {
    /// Turns a partial match into a tuple and queues it, if the state has room.
    pub(crate) fn add_partial_match(&mut self, run: &mut JoinRun<'_>, partial_match: PartialMatch) {
        let (population, payer) = (run.population, partial_match.state_payer(run.population));
        let PartialMatch { key, roots, time, bindings, cells, steps } = partial_match;
        let MatchKey { source, version, since, is_uncertain, .. } = key;
        let mut tuple =
            Tuple { since, ..self.state.partial_match_tuple(source, roots, version, time, bindings, cells) };
        let value_bytes = self.state.values.memory_bytes();
        steps.store_in(&mut tuple, population.parts(), &mut self.state.values);
        let value_bytes = self.state.values.memory_bytes() - value_bytes;
        let bytes = tuple.stored_bytes()
            + value_bytes
            + population.watch_bytes(source, |operand| tuple.root_measure(operand, &self.state.values));
        if run.budget.state.charge(payer, bytes as u64) {
            self.state.uncertain.extend(is_uncertain.then_some(tuple.serial));
            run.waiting.push_back(tuple);
        } else {
            self.state.discard(tuple);
        }
    }

    /// Finds the results of a new tuple: alone, as the right side, and as the left side if a stored tuple can be its
    /// partner.
    #[inline]
    pub(crate) fn join(&mut self, run: &mut JoinRun<'_>, tuple: &Tuple) {
        if self.state.partition.as_ref().is_none_or(|partition| partition.is_home()) {
            self.match_single_blocks(run, tuple);
        }
        if run.population.parts().sources.get(tuple.source).is_some_and(Source::may_pair) {
            if run.defers(tuple) {
                self.state.defer(run.population, tuple);
                self.decisions.scope = PairScope::Subscriptions;
            } else if run.is_rebuilding {
                self.decisions.scope = PairScope::Chains;
            }
            self.find_pairs(run, tuple, false);
            if run.population.looks_back() || tuple.time <= self.state.max_tuple_time {
                self.find_pairs(run, tuple, true);
            }
            self.decisions.scope = PairScope::All;
        }
    }

    fn match_single_blocks(&mut self, run: &mut JoinRun<'_>, tuple: &Tuple) {
        let population = run.population;
        let Some(source) = population.parts().sources.get(tuple.source) else { return };
        let mut bounded = Vec::new();
        if population.has_deadlines() && !source.bounded_queries.is_empty() {
            self.match_quiet_groups(run, tuple, &mut bounded);
            bounded.sort_unstable();
            bounded.dedup();
        }
        if let Some(readers) =
            population.bounded_readers(tuple.source).filter(|readers| !readers.single_block.is_empty())
        {
            readers.single_block.find(
                &Measures::of(tuple, None, population.parts(), &self.state.values),
                0,
                &mut bounded,
            );
            bounded.retain(|id| !run.budget.is_excluded(&Payer::Query(*id)));
        }
        if source.single_block_queries.is_empty() && bounded.is_empty() {
            return;
        }
        let all = source.single_block_queries.iter().copied();
        let singles = run.single_block_queries.entry(tuple.source);
        let singles = singles.or_insert_with(|| all.filter(|id| !run.budget.is_excluded(&Payer::Query(*id))).collect());
        for id in singles.clone().iter().chain(&bounded) {
            let query = &population.queries()[*id];
            if query.since > tuple.version || self.state.is_late_for(tuple, query.stream_set) {
                continue;
            }
            let (remaining, payer) = (&mut run.budget.cost, Payer::Query(*id));
            let results = Proof::run(query, population.parts(), &self.state.values, None, tuple, remaining, payer);
            results.into_iter().flatten().for_each(|nodes| self.emit(run, *id, None, tuple, nodes, true));
        }
    }

    /// Finds the results of one block once for each quiet group, whatever thresholds its members have. If the
    /// budget excludes a group, its queries are appended to `separate`, so that each pays only for its own results.
    ///
    /// Query by query, 3,000 alarms above their own temperatures would cost over 100 times as much.
    fn match_quiet_groups(&self, run: &mut JoinRun<'_>, tuple: &Tuple, separate: &mut Vec<QueryId>) {
        let (population, values) = (run.population, &self.state.values);
        let Some(readers) = population.quiet_readers(tuple.source) else { return };
        let (measures, mut ids) = (Measures::of(tuple, None, population.parts(), values), Vec::new());
        // A set may lack the loosest bound of a group, and still have other bounds of it.
        readers.find(&measures.limits(), 0, &mut ids);
        for (id, group) in ids.into_iter().filter_map(|id| Some((id, population.quiet_groups.get(id)?))) {
            let (members, payer) = (group.tree(population), Payer::QuietGroup(id));
            if members.corners().0[axes::VERSION].cast_unsigned() > tuple.version
                || self.state.is_late_for(tuple, group.stream_set)
            {
                continue;
            }
            if run.budget.is_excluded(&payer) {
                let queries = run.member_queries.entry(id).or_insert_with(|| {
                    let steps = group.members().map(|member| population.subscriptions()[member].last_step());
                    let steps: BTreeSet<_> =
                        steps.filter(|step| !run.budget.is_excluded(&Payer::Query(*step))).collect();
                    BoundIndex::new(
                        steps.into_iter().map(|step| (step, 0, population.queries()[step].key.bounds.iter().copied())),
                    )
                });
                queries.find(&measures, 0, separate);
                continue;
            }
            let dimensions = population.quiet_groups.class(group.class()).dimensions.iter();
            let measures: Vec<_> = dimensions.filter_map(|dimension| measures.get(*dimension).cloned()).collect();
            let Some(audience) =
                Audience::new(members, tuple.since..=tuple.version, &admitted_points(axes::FIRST_BOUND, &measures))
            else {
                continue;
            };
            let for_group = Arc::new((id, audience));
            let step = population.subscriptions()[members.any_item()].last_step();
            let (query, sides, budget) = (&population.queries()[step], [None, Some(tuple)], &mut run.budget.cost);
            let goal = ProofGoal { query, outputs: &query.key.outputs, checks: ProofChecks::Equalities };
            let choices = Proof::solve(goal, population.parts(), values, None, tuple, budget, payer.clone());
            for nodes in
                choices.into_iter().flatten().take_while(|_| budget.charge(payer.clone(), RESULT_COST + BLOCK_COST))
            {
                let (key, for_group) = (self.state.quiet_keys(&query.key, sides, &nodes), Some(for_group.clone()));
                run.output.results.push(QueryResult { key, for_group, ..self.state.query_result(step, sides, nodes) });
            }
        }
    }

    /// Joins the new tuple, on one side, with all stored tuples.
    fn find_pairs(&mut self, run: &mut JoinRun<'_>, tuple: &Tuple, is_left: bool) {
        let payer = Payer::for_source(run.population, tuple.source);
        *self.search_stamp = self.search_stamp.wrapping_add(1);
        if *self.search_stamp == 0 {
            self.state.heads.iter_mut().for_each(|head| head.search_stamp = 0);
            *self.search_stamp = 1;
        }
        let mut lists = self.plan_lists(run, tuple, is_left, &payer);
        if lists.is_empty() {
            return;
        }
        let touched = self.collect_edges(run, &lists, &payer);
        self.state.ties.begin(run.population);
        run.saturation = Saturation::default();
        let (first_pair, first_result, first_waiting) =
            (self.state.counters.pairs, run.output.results.len(), run.waiting.len());
        let first_grouped = run.grouped.matches.len();
        self.add_skipped_edges(run, &mut lists, &touched, &payer);
        self.pair_with(run, tuple, is_left, &touched, &payer);
        if let Some(mut search) = lists.search.take() {
            let match_count = |run: &JoinRun<'_>| {
                run.output.results.len() + run.waiting.len() + run.grouped.matches.len() + run.output.count as usize
            };
            let earlier_matches = match_count(run);
            while let Some(mut partners) = self.next_round(run, &mut search, tuple, is_left) {
                partners.retain(|id| {
                    let head = &mut self.state.heads[*id as usize];
                    head.edges = NO_EDGES;
                    std::mem::replace(&mut head.search_stamp, *self.search_stamp) != *self.search_stamp
                });
                self.add_skipped_edges(run, &mut lists, &partners, &payer);
                self.pair_with(run, tuple, is_left, &partners, &payer);
            }
            self.state.slow_searches.check_tests(run.population, search.new_tuple, match_count(run) - earlier_matches);
        }
        if self.state.counters.pairs - first_pair >= SLOW_PAIRS as u64 {
            let results = run.output.results[first_result..].iter();
            let quiet = results.filter_map(|result| match result.for_group.as_deref() {
                Some((group, _)) => Some(SlowCause::QuietGroup(*group)),
                None => run.population.queries()[result.query].quiet_class().map(|_| SlowCause::Quiet(result.query)),
            });
            let chains = run.waiting.range(first_waiting..).map(|partial_match| SlowCause::Chain(partial_match.source));
            let groups =
                run.grouped.matches[first_grouped..].iter().map(|grouped| SlowCause::Chain(grouped.key.source));
            self.state.slow_searches.check_pairs(run.population, quiet.chain(chains).chain(groups));
        }
    }

    /// Joins the new tuple with stored tuples, whose heads have the edges that hold.
    fn pair_with(&mut self, run: &mut JoinRun<'_>, tuple: &Tuple, is_left: bool, touched: &[TupleId], payer: &Payer) {
        self.state.counters.pairs += touched.len() as u64;
        let mut last: Option<((EdgeSetId, u32), Arc<Decision>)> = None;
        let mut probed = None;
        for other in touched.iter().copied() {
            if run.budget.cost.is_exhausted() {
                return;
            }
            let head = self.state.heads[other as usize];
            let is_formed_elsewhere = self.decisions.scope == PairScope::Chains
                && !self.state.deferred.forms_pair(tuple, &self.state.tuples[other]);
            if is_formed_elsewhere {
                continue;
            }
            if self.state.has_equal_document(tuple, other, head.name_hash) {
                continue;
            }
            let key = (head.edges, head.class);
            if last.as_ref().is_none_or(|(known, _)| *known != key) {
                let (left, right) = if is_left { (tuple.class, head.class) } else { (head.class, tuple.class) };
                let decision = self.decisions.decide(run.population, &self.state.classes, head.edges, left, right);
                if !self.pay_for_decisions(run, payer) {
                    return;
                }
                last = Some((key, decision));
            }
            let Some((_, decision)) = &last else { continue };
            // Without thresholds and conditions, the tied tuples of one class and version have the same answer.
            if tuple.time == head.time
                && decision.may_lose_ties
                && (probed.replace((key, head.version)) != Some((key, head.version)) || !decision.is_countable)
            {
                self.probe_prevented_pair(run, decision, (tuple, other, is_left));
            }
            self.check_decision(run, decision, tuple, other, is_left);
            for (class, of_class) in &decision.quiet {
                if tuple.time == head.time && of_class.may_lose_ties {
                    self.probe_prevented_pair(run, of_class, (tuple, other, is_left));
                }
                let Some(query) = of_class.any_query().map(|id| &run.population.queries()[id]) else { continue };
                let (class, partner) = (run.population.quiet_groups.class(*class), &self.state.tuples[other]);
                if !self.pair_for_class(run, ClassPair { class, query, tuple, partner, is_left }) {
                    self.check_decision(run, of_class, tuple, other, is_left);
                }
            }
        }
    }

    /// Checks the queries of a decision one by one, except the queries in [`Decision::quiet`].
    #[inline(always)] // runs for every pair
    fn check_decision(
        &mut self,
        run: &mut JoinRun<'_>,
        decision: &Decision,
        tuple: &Tuple,
        other: TupleId,
        is_left: bool,
    ) {
        let head = self.state.heads[other as usize];
        if decision.has_bounds() {
            self.bounded_pairs(run, decision, tuple, other, is_left);
        }
        if decision.has_conditions() {
            self.conditioned_pairs(run, decision, tuple, other, is_left);
        }
        let gap = gap_between(tuple.time, is_left, head.time);
        let (forward, two_way) = decision.counts_within(gap);
        if forward + two_way == 0 {
            return;
        }
        let version = head.version.min(tuple.version);
        if run.output.counts_only
            && decision.is_countable
            && (gap != 0 || forward == 0)
            && decision.max_since <= version
            && self.state.hides_nothing(tuple)
        {
            run.output.pairs += 1;
            run.output.count += (forward + two_way) as u64;
            return;
        }
        let candidates = decision.forward[..forward].iter().chain(&decision.two_way[..two_way]);
        self.check_candidates(run, candidates.copied(), version, tuple, other, is_left);
    }

    /// Checks the queries of a decision that have thresholds or a lower bound.
    fn bounded_pairs(
        &mut self,
        run: &mut JoinRun<'_>,
        decision: &Decision,
        tuple: &Tuple,
        other: TupleId,
        is_left: bool,
    ) {
        let stored = &self.state.tuples[other];
        let (left, right) = if is_left { (tuple, stored) } else { (stored, tuple) };
        let (gap, version) = (right.time.saturating_sub(left.time), stored.version.min(tuple.version));
        let measures = Measures::of(right, Some(left), run.population.parts(), &self.state.values);
        let ([forward, two_way], mut found) = (&decision.bounded, Vec::new());
        let mut visited = two_way.find(&measures, gap.saturating_abs(), &mut found);
        if decision.is_forward(gap) {
            visited += forward.find(&measures, gap, &mut found);
        }
        // Each query that is found pays for itself.
        let search = visited.saturating_sub(found.len() as u64);
        if run.budget.cost.charge(Payer::for_source(run.population, tuple.source), search) {
            self.check_candidates(run, found.into_iter(), version, tuple, other, is_left);
        }
    }

    /// Checks the queries of a decision that have a `WHERE`.
    fn conditioned_pairs(
        &mut self,
        run: &mut JoinRun<'_>,
        decision: &Decision,
        tuple: &Tuple,
        other: TupleId,
        is_left: bool,
    ) {
        let stored = &self.state.tuples[other];
        let (left, right) = if is_left { (tuple, stored) } else { (stored, tuple) };
        let (gap, version) = (right.time.saturating_sub(left.time), stored.version.min(tuple.version));
        let (pair, remaining) = (TuplePair::new(self.state, left, right), &mut run.budget.cost);
        let ([forward, two_way], mut found) = (&decision.conditioned, Vec::new());
        two_way.find(run.population, pair, gap.saturating_abs(), remaining, &mut found);
        if decision.is_forward(gap) {
            forward.find(run.population, pair, gap, remaining, &mut found);
        }
        let found =
            found.into_iter().map(|(candidate, is_certain)| CandidateQuery { needs_proof: !is_certain, ..candidate });
        self.check_candidates(run, found, version, tuple, other, is_left);
    }

    /// Checks the candidates of one decision that existed at `version`.
    #[inline]
    fn check_candidates(
        &mut self,
        run: &mut JoinRun<'_>,
        candidates: impl Iterator<Item = CandidateQuery>,
        version: u64,
        tuple: &Tuple,
        other: TupleId,
        is_left: bool,
    ) {
        for candidate in candidates {
            if candidate.since <= version {
                self.check_candidate(run, &candidate, tuple, other, is_left);
            }
        }
    }

    /// Charges the work of recent cache misses. Returns false if `payer` cannot afford it.
    fn pay_for_decisions(&mut self, run: &mut JoinRun<'_>, payer: &Payer) -> bool {
        let work = std::mem::take(&mut self.decisions.unpaid_work);
        work == 0 || run.budget.cost.charge(payer.clone(), work)
    }

    /// Walks the chosen lists, and accumulates the edges of each stored tuple in its head. Returns those tuples.
    fn collect_edges(&mut self, run: &mut JoinRun<'_>, lists: &ListPlan<'_>, payer: &Payer) -> SmallVec<TupleId, 8> {
        let mut touched = SmallVec::new();

        for list in &lists.walked {
            let selected = match self.state.postings_under(list.value, list.partners.keys()) {
                Cow::Owned(selected) => Some(selected),
                Cow::Borrowed(_) => None,
            };
            let length = selected.as_ref().map_or(list.length, |selected| list.partners.len() + selected.len());
            let is_paid = run.budget.cost.charge(list.payer.clone(), POSTING_COST * length as u64);
            if !is_paid || !self.pay_for_decisions(run, payer) {
                continue;
            }
            // Consecutive postings mostly have the same operand and edges, so the last lookups are kept:
            // `(operand, edge)` and `(set, edge, extended set)`.
            let mut edge: (u32, Option<EdgeId>) = (u32::MAX, None);
            let mut added: (EdgeSetId, EdgeId, EdgeSetId) = (NO_EDGES, EdgeId::MAX, NO_EDGES);
            for posting in selected.as_deref().unwrap_or_else(|| self.state.values.postings(list.value)) {
                if posting.operand != edge.0 {
                    edge = (posting.operand, list.partners.get(&posting.operand).copied());
                }
                let Some(edge) = edge.1 else { continue };
                let head = &mut self.state.heads[posting.tuple as usize];
                if head.search_stamp != *self.search_stamp {
                    head.search_stamp = *self.search_stamp;
                    head.edges = NO_EDGES;
                    touched.push(posting.tuple);
                }
                if (added.0, added.1) != (head.edges, edge) {
                    added = (head.edges, edge, self.decisions.with_edge(head.edges, edge));
                }
                head.edges = added.2;
            }
        }
        touched
    }

    /// Makes the remaining checks on a candidate (lateness, twins, the bucket and the proof), and
    /// emits its results.
    fn check_candidate(
        &mut self,
        run: &mut JoinRun<'_>,
        candidate: &CandidateQuery,
        tuple: &Tuple,
        other: TupleId,
        is_left: bool,
    ) {
        let population = run.population;
        let stored = &self.state.tuples[other];
        if run.saturation.covers(candidate.query, tuple, stored) {
            return;
        }
        let query = &population.queries()[candidate.query];
        let (left, right) = if is_left { (tuple, stored) } else { (stored, tuple) };
        if self.state.is_late_for(left, query.stream_set) || self.state.is_late_for(right, query.stream_set) {
            return;
        }
        let mut checks = ProofChecks::All;
        if right.time <= left.time {
            if self.excludes_tie(query, left, right) {
                return;
            }
            match self.twin_test(query, left, right) {
                Some(TwinTest::Mutual) if query.key.mirrored_inputs.is_some() => checks = ProofChecks::OneWay,
                Some(test) => {
                    if let Some(results) = self.without_twins(run, (candidate.query, test), left, right) {
                        let bucket = self.state.partition.as_ref();
                        let reports = bucket.is_none_or(|partition| partition.reports(candidate.query));
                        for nodes in results {
                            self.emit(run, candidate.query, Some((other, is_left)), tuple, nodes, reports);
                        }
                        return;
                    }
                }
                None => {}
            }
        }
        let needs_proof = candidate.needs_proof || checks == ProofChecks::OneWay;
        if !needs_proof && run.add_to_recent_match(query, left, right) {
            return;
        }
        let owns_pair = self
            .state
            .partition
            .as_mut()
            .is_none_or(|partition| partition.owns_pair(candidate.query, [left, right], &self.state.values));
        if !owns_pair && query.partial_match_source.is_none() {
            return;
        }
        let (remaining, payer) = (&mut run.budget.cost, Payer::Query(candidate.query));
        if needs_proof {
            self.state.counters.proofs += 1;
            let goal = ProofGoal { query, outputs: &query.key.outputs, checks };
            let results =
                Proof::solve(goal, population.parts(), &self.state.values, Some(left), right, remaining, payer);
            results.into_iter().flatten().for_each(|nodes| {
                self.emit(run, candidate.query, Some((other, is_left)), tuple, nodes, owns_pair);
            });
            return;
        }
        let search = binding_search_cost([left, right], query.key.outputs.len());
        // This cost is usually negligible, and is then not charged.
        if (search < RESULT_COST || remaining.charge(payer, search))
            && let Some(nodes) = outputs_without_proof(query, left, right)
        {
            self.emit(run, candidate.query, Some((other, is_left)), tuple, nodes, owns_pair);
        }
    }

    /// Passes a result to the chains that continue the query and, if `reports`, to its subscriptions. `other` is the
    /// stored tuple, with whether the new tuple is on the left.
    fn emit(
        &mut self,
        run: &mut JoinRun<'_>,
        id: QueryId,
        other: Option<(TupleId, bool)>,
        tuple: &Tuple,
        nodes: OutputNodes,
        mut reports: bool,
    ) {
        let population = run.population;
        let query = &population.queries()[id];
        let sides: [Option<&Tuple>; 2] = match other {
            None => [None, Some(tuple)],
            Some((other, true)) => [Some(tuple), self.state.tuples.get(other)],
            Some((other, false)) => [self.state.tuples.get(other), Some(tuple)],
        };
        let tuples = || sides.into_iter().flatten();
        let since = tuples().map(|tuple| tuple.since).fold(0, u64::max);
        if tuples().any(|tuple| tuple.version < since) {
            return;
        }
        let blocks = tuples().map(|tuple| tuple.roots.len() as u64).sum::<u64>();
        let may_repeat = match query.key.step_group.and(sides[0]) {
            Some(left) => needs_deduplication(query, left),
            None => query.may_repeat || (blocks > 2 && self.state.deferred.may_repeat()),
        };
        let cost = if query.subscriptions.is_empty() && !run.is_sample {
            PAIR_COST + DEDUPLICATION_COST * u64::from(may_repeat)
        } else {
            RESULT_COST + BLOCK_COST * blocks
        };
        if !run.budget.cost.charge(Payer::Query(id), cost) {
            return;
        }
        if run.is_sample {
            run.output.count += 1;
            return;
        }
        let mut found = query.partial_match_source.filter(|_| self.decisions.scope != PairScope::Subscriptions);
        reports &= self.decisions.scope != PairScope::Chains;
        if may_repeat {
            let documents = tuples().flat_map(|tuple| tuple.roots.iter().map(|root| root.document)).collect();
            match run.emitted.entry((id, documents, nodes.clone(), since)) {
                Entry::Vacant(entry) => _ = entry.insert(reports),
                Entry::Occupied(mut entry) => (found, reports) = (None, reports && !entry.insert(true)),
            }
        }
        if reports && !query.subscriptions.is_empty() {
            let publishes = |number: &u32| population.subscriptions()[*number].publish.is_some();
            if run.output.counts_only && query.key.quiet.is_none() && !query.subscriptions.iter().any(publishes) {
                let sees = |number: &u32| {
                    let registered = population.subscriptions()[*number].since;
                    since <= registered && tuples().all(|tuple| registered <= tuple.version)
                };
                run.output.count += u64::from(since == 0 || query.subscriptions.iter().any(sees));
            } else {
                let mut found = self.state.query_result(id, sides, nodes.clone());
                if query.key.quiet.is_some() {
                    found.key = self.state.quiet_keys(&query.key, sides, &nodes);
                    if let Some((partner, is_left)) = other {
                        self.saturate(run, &found, [tuple, &self.state.tuples[partner]], is_left);
                    }
                }
                run.output.results.push(found);
            }
        }
        if let (Some(source), [Some(left), Some(right)]) = (found, sides) {
            let payer = Payer::Chain(source);
            if run.budget.is_excluded(&payer) {
                return;
            }
            let search = binding_search_cost(tuples(), population.parts().sources[source].pattern_nodes.len());
            if query.key.step_group.is_some() {
                run.add_grouped_pair(self.state, (query, source), [left, right], &nodes, BLOCK_COST * blocks + search);
            } else if run.budget.cost.charge(payer, TUPLE_COST + BLOCK_COST * blocks + search) {
                let key = MatchKey::new(self.state, source, left, right, &nodes);
                self.add_partial_match(run, PartialMatch::new(population, query, key, left, right));
            }
        }
    }
}

fn binding_search_cost<'u>(tuples: impl IntoIterator<Item = &'u Tuple>, pattern_nodes: usize) -> u64 {
    let bindings: usize = tuples.into_iter().map(|tuple| tuple.bindings.len()).sum();
    (bindings * pattern_nodes / BINDINGS_PER_UNIT) as u64
}

/// Returns the outputs of a pair in which each has at most one binding, or `None` if an output has none.
fn outputs_without_proof(query: &Query, left: &Tuple, right: &Tuple) -> Option<OutputNodes> {
    let node = |tuple: &Tuple, pattern_node| tuple.binding(pattern_node).map(|binding| binding.node);
    let outputs = query.key.outputs.iter();
    outputs.map(|output| node(if output.is_left { left } else { right }, output.pattern_node)).collect()
}

/// The results of one [`JoinRun`].
#[derive(Debug, Default)]
pub(crate) struct JoinOutput {
    /// Whether results are only counted, unless a derived stream or a quiet period needs them.
    pub(crate) counts_only: bool,
    /// The pairs whose results were counted in bulk.
    pub(crate) pairs: u64,
    /// The results that were only counted, once for each query and not for each subscription.
    pub(crate) count: u64,
    pub(crate) results: Vec<QueryResult>,
}
