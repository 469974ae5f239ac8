//! Caches the queries that each set of edges satisfies, so that a pair of tuples costs one lookup.
//!
//! Apart from windows and constants, the queries of a pair depend only on the edges that hold between its tuples, and
//! on the *classes* of the tuples, which say where variables bind several nodes. Both recur from pair to pair, even
//! with hundreds of thousands of queries. Hong et al. (section 4.4) evaluate one relational query for each *template*,
//! a set of queries with isomorphic join graphs. That cost grows with the number of templates, whereas one lookup here
//! serves all templates.

use super::condition_index::ConditionIndex;
use crate::plan::budget::ResourceBudget;
use crate::plan::parts::{EdgeId, QueryId, SourceId};
use crate::plan::patterns::bounds::{Bound, BoundIndex};
use crate::plan::population::Population;
use crate::plan::query::{Query, QueryKey};
use crate::plan::quiet::classes::QuietId;
use crate::plan::registration::change_log::{LogPosition, QueryChange};
use crate::state::hot_keys::summary_pairs::SummaryPair;
use crate::state::tuples::classes::{ClassId, Classes, EdgeSetId, REGULAR_BIT};
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use smallvec::SmallVec;
use std::collections::BTreeMap;
use std::sync::Arc;

pub(super) const NO_EDGES: EdgeSetId = 0;

/// This many steps of a trie search cost one budget unit.
const STEPS_PER_UNIT: u64 = 16;
const QUERY_COUNT_BYTES: usize = 16;

/// Where the pairs of the current tuple go.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) enum PairScope {
    /// To subscriptions and to chains.
    #[default]
    All,
    /// Only to subscriptions, because the tuple is being deferred.
    Subscriptions,
    /// Only to chains, because a deferred tuple is catching up.
    Chains,
}

impl PairScope {
    fn includes(self, query: &Query) -> bool {
        match self {
            PairScope::All => true,
            PairScope::Subscriptions => !query.subscriptions.is_empty(),
            PairScope::Chains => query.partial_match_source.is_some(),
        }
    }
}

/// A query whose edges all hold between two tuples.
#[derive(Clone, Copy, Debug)]
pub(super) struct CandidateQuery {
    /// The maximum distance in time between the tuples, in either direction.
    pub(super) window: i64,
    pub(super) query: QueryId,
    pub(super) since: u64,
    pub(super) needs_proof: bool,
}

/// The candidate queries for one set of edges, two classes and a scope.
///
/// Each query is in exactly one list or index. The two lists are sorted from the longest window down, so the queries
/// that admit a gap are a prefix. After a registration, the decision is updated from the change log on its next use.
#[derive(Clone, Debug, Default)]
pub(crate) struct Decision {
    /// Whether any forward query has admitted equal timestamps. Such pairs are never counted in bulk.
    pub(super) admits_ties: bool,
    /// Whether [`Query::may_lose_ties`] has held for any query.
    pub(super) may_lose_ties: bool,
    /// The queries whose right tuple must not be earlier.
    pub(super) forward: SmallVec<CandidateQuery, 1>,
    /// The queries whose right tuple may also be earlier, such as `JOIN`.
    pub(super) two_way: Vec<CandidateQuery>,
    /// The queries with thresholds or a lower bound, and no `WHERE`: forward at 0, and two-way at 1.
    pub(super) bounded: [BoundIndex<CandidateQuery>; 2],
    /// The queries with a `WHERE`, divided in the same way.
    pub(super) conditioned: [ConditionIndex; 2],
    /// The queries with `QUIET`, as a decision for each quiet class. Those have no further classes, and are not empty.
    pub(super) quiet: Vec<(QuietId, Decision)>,
    pub(super) max_since: u64,
    /// If set, each query has exactly one result for any pair in its window, and no chain or stream needs that result.
    /// Results can then be counted without being built.
    pub(super) is_countable: bool,
    pub(super) count: usize,
    log_position: LogPosition,
}

fn pair_bounds(key: &QueryKey) -> impl Iterator<Item = Bound> {
    key.bounds.iter().copied().chain(key.gap_bounds())
}

fn longest_first(candidate: &CandidateQuery) -> (std::cmp::Reverse<i64>, QueryId) {
    (std::cmp::Reverse(candidate.window), candidate.query)
}

impl Decision {
    /// `slots` lists the pattern nodes that bind several nodes in the left and the right tuple.
    fn new(population: &Population, queries: &[QueryId], slots: [&[u32]; 2]) -> Decision {
        let (mut by_class, mut others) = (BTreeMap::<_, Vec<_>>::new(), Vec::new());
        for id in queries.iter().copied() {
            match population.queries()[id].quiet_class() {
                Some(class) => by_class.entry(class).or_default().push(id),
                None => others.push(id),
            }
        }
        let mut decision = Decision { count: queries.len(), ..Decision::flat(population, &others, slots) };
        decision.quiet.extend(by_class.iter().map(|(class, ids)| (*class, Decision::flat(population, ids, slots))));
        decision.is_countable &= !decision.has_quiet();
        decision
    }

    /// Like [`Self::new`], without setting quiet classes apart.
    fn flat(population: &Population, queries: &[QueryId], slots: [&[u32]; 2]) -> Decision {
        let mut decision =
            Decision { is_countable: true, log_position: population.log_position(), ..Decision::default() };
        let (mut bounded, mut conditioned) = ([Vec::new(), Vec::new()], [Vec::new(), Vec::new()]);
        for id in queries {
            let (candidate, key) = (decision.new_candidate(population, *id, slots), &population.queries()[*id].key);
            // The trie contains only `JOIN` and `FOLLOWED BY`.
            let looks_back = key.look_back().is_some();
            if key.condition.is_some() {
                conditioned[usize::from(looks_back)].push(candidate);
            } else if pair_bounds(key).next().is_some() {
                bounded[usize::from(looks_back)].push((candidate, candidate.window, pair_bounds(key)));
            } else if looks_back {
                decision.two_way.push(candidate);
            } else {
                decision.forward.push(candidate);
            }
        }
        decision.forward.sort_unstable_by_key(longest_first);
        decision.two_way.sort_unstable_by_key(longest_first);
        decision.bounded = bounded.map(BoundIndex::new);
        decision.conditioned = conditioned.map(|queries| ConditionIndex::new(queries, population));
        decision
    }

    /// Creates the entry for a query, and updates `count`, `max_since` and `is_countable`.
    fn new_candidate(&mut self, population: &Population, id: QueryId, [left, right]: [&[u32]; 2]) -> CandidateQuery {
        let query = &population.queries()[id];
        let needs_proof =
            intersects(&query.left.sensitive_slots, left) || intersects(&query.right.sensitive_slots, right);
        let publishes =
            || query.subscriptions.iter().any(|number| population.subscriptions()[*number].publish.is_some());
        self.is_countable &=
            !needs_proof && query.outputs_only_roots && !query.may_repeat && query.partial_match_source.is_none();
        self.is_countable &=
            !query.key.has_lower_bound() && query.key.condition.is_none() && query.key.bounds.is_empty();
        self.is_countable &= !(population.publishes() && publishes());
        self.is_countable &= query.key.quiet.is_none();
        self.admits_ties |= query.key.min_gap == 0;
        self.may_lose_ties |= query.may_lose_ties();
        (self.max_since, self.count) = (self.max_since.max(query.since), self.count + 1);
        CandidateQuery { window: query.key.max_distance(), query: id, since: query.since, needs_proof }
    }

    fn insert(&mut self, population: &Population, id: QueryId, slots: [&[u32]; 2]) {
        let Some(class) = population.queries()[id].quiet_class() else {
            return self.insert_flat(population, id, slots);
        };
        (self.count, self.is_countable) = (self.count + 1, false);
        match self.quiet.iter_mut().find(|(known, _)| *known == class) {
            Some((_, of_class)) => of_class.insert_flat(population, id, slots),
            None => self.quiet.push((class, Decision::flat(population, &[id], slots))),
        }
    }

    fn insert_flat(&mut self, population: &Population, id: QueryId, slots: [&[u32]; 2]) {
        let (candidate, key) = (self.new_candidate(population, id, slots), &population.queries()[id].key);
        let looks_back = key.look_back().is_some();
        let position =
            |list: &[CandidateQuery]| list.partition_point(|other| longest_first(other) < longest_first(&candidate));
        if key.condition.is_some() {
            self.conditioned[usize::from(looks_back)].insert(candidate, population);
        } else if pair_bounds(key).next().is_some() {
            self.bounded[usize::from(looks_back)].insert(candidate, candidate.window, pair_bounds(key));
        } else if looks_back {
            self.two_way.insert(position(&self.two_way), candidate);
        } else {
            self.forward.insert(position(&self.forward), candidate);
        }
    }

    /// Removes a query by the key that it had at the time of the change, and returns whether it was present.
    fn remove(&mut self, changed: &QueryChange) -> bool {
        let (QueryChange { query, key, .. }, looks_back) = (changed, changed.key.look_back().is_some());
        let position = |list: &[CandidateQuery]| {
            list.binary_search_by_key(&(std::cmp::Reverse(key.max_distance()), *query), longest_first).ok()
        };
        let was_there = if key.quiet.is_some() && self.quiet.iter_mut().any(|(_, of_class)| of_class.remove(changed)) {
            self.quiet.retain(|(_, of_class)| of_class.count > 0);
            true
        } else if key.condition.is_some() {
            self.conditioned[usize::from(looks_back)].remove(changed)
        } else if pair_bounds(key).next().is_some() {
            let is_target = |candidate: &CandidateQuery| candidate.query == *query;
            self.bounded[usize::from(looks_back)].remove(is_target, key.max_distance(), pair_bounds(key))
        } else if looks_back {
            position(&self.two_way).map(|at| self.two_way.remove(at)).is_some()
        } else {
            position(&self.forward).map(|at| self.forward.remove(at)).is_some()
        };
        self.count -= usize::from(was_there);
        was_there
    }

    /// Applies the change log: removes every changed query, and inserts those that still exist. Returns the number of
    /// log entries read.
    fn update(&mut self, population: &Population, edges: &[EdgeId], scope: PairScope, slots: [&[u32]; 2]) -> u64 {
        let applies = |key: &QueryKey| {
            key.left.is_some() && !key.has_deadlines() && key.edges.iter().all(|edge| edges.binary_search(edge).is_ok())
        };
        let (mut queries, mut steps) = (Vec::new(), 0);
        for changed in population
            .changes_since(std::mem::replace(&mut self.log_position, population.log_position()))
            .into_iter()
            .flatten()
        {
            steps += 1;
            if applies(&changed.key) {
                self.remove(changed);
                queries.push(changed.query);
            }
        }
        queries.sort_unstable();
        queries.dedup();
        for id in queries {
            if population.queries().get(id).is_some_and(|query| applies(&query.key) && scope.includes(query)) {
                self.insert(population, id, slots);
            }
        }
        steps
    }

    fn memory_bytes(&self) -> usize {
        let indexes = self.bounded.iter().map(BoundIndex::memory_bytes);
        let indexes: usize = indexes.chain(self.conditioned.iter().map(ConditionIndex::memory_bytes)).sum();
        (self.forward.len() + self.two_way.len()) * size_of::<CandidateQuery>()
            + indexes
            + self.quiet.iter().map(|(_, of_class)| of_class.memory_bytes()).sum::<usize>()
            + 160
    }

    /// Starts loading the list of the groups with a `WHERE`.
    pub(crate) fn prefetch_conditions(&self) {
        self.conditioned.iter().for_each(ConditionIndex::prefetch);
    }

    /// A query that a pair is likely to be checked against, for prefetching. It may have been removed.
    pub(crate) fn likely_query(&self) -> Option<QueryId> {
        let plain = self.forward.first().or(self.two_way.first()).map(|candidate| candidate.query);
        plain.or_else(|| self.conditioned.iter().find_map(ConditionIndex::any_query))
    }

    /// Any query outside [`Self::quiet`].
    pub(super) fn any_query(&self) -> Option<QueryId> {
        self.likely_query().or_else(|| Some(self.bounded.iter().find_map(BoundIndex::any_item)?.query))
    }

    pub(super) fn has_quiet(&self) -> bool {
        !self.quiet.is_empty()
    }

    pub(super) fn longest_window(&self) -> i64 {
        let plain = self.forward.first().into_iter().chain(self.two_way.first()).map(|candidate| candidate.window);
        let indexed = self.bounded.iter().map(|index| index.max_window);
        let quiet = self.quiet.iter().map(|(_, of_class)| of_class.longest_window());
        plain
            .chain(indexed)
            .chain(quiet)
            .chain(self.conditioned.iter().map(ConditionIndex::longest_window))
            .fold(0, i64::max)
    }

    #[inline]
    pub(super) fn has_bounds(&self) -> bool {
        self.bounded.iter().any(|index| !index.is_empty())
    }

    #[inline]
    pub(super) fn has_conditions(&self) -> bool {
        self.conditioned.iter().any(|index| !index.is_empty())
    }

    /// Returns false only if no pair from the two summaries satisfies a query, or must be probed (`ties.rs`).
    pub(super) fn may_hold(
        &self,
        population: &Population,
        pairs: SummaryPair<'_>,
        budget: &mut ResourceBudget,
    ) -> bool {
        self.may_hold_flat(population, pairs, budget)
            || self.quiet.iter().any(|(_, of_class)| of_class.may_hold_flat(population, pairs, budget))
    }

    /// Like [`Self::may_hold`], without the queries in [`Self::quiet`].
    pub(super) fn may_hold_flat(
        &self,
        population: &Population,
        pairs: SummaryPair<'_>,
        budget: &mut ResourceBudget,
    ) -> bool {
        let SummaryPair { left, right, .. } = pairs;
        let (min_gap, max_gap) = left.gaps_to(right);
        let distance = min_gap.max(max_gap.saturating_neg()).max(0);
        let passes_bounds = |index: &BoundIndex<_>| {
            index.max_window >= distance
                && left.measures_with(right).is_none_or(|measures| index.has_any(&measures, distance))
        };
        [(0, &self.forward[..]), (1, &self.two_way[..])].into_iter().any(|(looks_back, plain)| {
            (looks_back == 1 || self.is_forward(max_gap) || (max_gap == 0 && self.may_lose_ties))
                && (plain.first().is_some_and(|longest| longest.window >= distance)
                    || passes_bounds(&self.bounded[looks_back])
                    || self.conditioned[looks_back].may_hold(population, pairs, distance, budget))
        })
    }

    /// Whether a forward query may admit `gap`.
    #[inline]
    pub(super) fn is_forward(&self, gap: i64) -> bool {
        gap > 0 || (gap == 0 && self.admits_ties)
    }

    /// Returns the lengths of the prefixes of `forward` and `two_way` whose windows admit `gap`.
    #[inline]
    pub(super) fn counts_within(&self, gap: i64) -> (usize, usize) {
        let apart = gap.saturating_abs();
        let longer = |candidates: &[CandidateQuery]| candidates.partition_point(|candidate| candidate.window >= apart);
        (if self.is_forward(gap) { longer(&self.forward) } else { 0 }, longer(&self.two_way))
    }
}

/// Returns the right timestamp minus the left timestamp. `is_left` says on which side `time` is.
#[inline]
pub(super) fn gap_between(time: i64, is_left: bool, other: i64) -> i64 {
    if is_left { other.saturating_sub(time) } else { time.saturating_sub(other) }
}

/// Interned sets of edges, and their decisions. The sets are the states of a lazy automaton whose transitions add one
/// edge. The pair operator fills the cache, which is not saved and can be cleared between documents.
#[derive(Debug)]
pub(crate) struct DecisionCache {
    sets: Vec<Arc<[EdgeId]>>,
    set_ids: HashMap<Arc<[EdgeId]>, EdgeSetId, FixedState>,
    transitions: HashMap<(EdgeSetId, EdgeId), EdgeSetId, FixedState>,
    query_counts: HashMap<EdgeSetId, usize, FixedState>,
    by_key: HashMap<(EdgeSetId, ClassId, ClassId, PairScope), Arc<Decision>, FixedState>,
    bytes: usize,
    log_position: LogPosition,
    pub(super) scope: PairScope,
    /// The queries that the current budget excludes, sorted. Decisions omit them.
    excluded: Vec<QueryId>,
    /// The budget units for cache misses that have not been charged yet.
    pub(super) unpaid_work: u64,
    pub(crate) hits: u64,
    pub(crate) misses: u64,
    /// How often the cache was cleared because of its size.
    pub(crate) clears: u64,
}

impl Default for DecisionCache {
    fn default() -> DecisionCache {
        let mut decisions = DecisionCache {
            sets: Vec::new(),
            set_ids: HashMap::default(),
            transitions: HashMap::default(),
            query_counts: HashMap::default(),
            by_key: HashMap::default(),
            bytes: 0,
            log_position: LogPosition::default(),
            scope: PairScope::All,
            excluded: Vec::new(),
            unpaid_work: 0,
            hits: 0,
            misses: 0,
            clears: 0,
        };
        decisions.clear();
        decisions
    }
}

impl DecisionCache {
    fn clear(&mut self) {
        self.sets = vec![Arc::from([])];
        self.set_ids = HashMap::default();
        self.set_ids.insert(Arc::from([]), NO_EDGES);
        self.transitions = HashMap::default();
        self.query_counts = HashMap::default();
        self.by_key = HashMap::default();
        self.bytes = 0;
    }

    /// Prepares for an attempt. Clears the cache if the excluded queries differ, if the change log cannot update it, or
    /// if it exceeds `limit` bytes. Earlier set ids are then invalid.
    pub(crate) fn sync_with(&mut self, population: &Population, excluded: &[QueryId], limit: usize) {
        let former = std::mem::replace(&mut self.log_position, population.log_position());
        let is_changed = former != self.log_position;
        if is_changed {
            self.bytes -= QUERY_COUNT_BYTES * std::mem::take(&mut self.query_counts).len();
        }
        // `!=` would call `memcmp`, which some processors run slowly on the dangling pointer of an empty list.
        if self.excluded.iter().ne(excluded)
            || (is_changed && (!excluded.is_empty() || population.changes_since(former).is_none()))
        {
            self.excluded = excluded.to_vec();
            self.clear();
        } else if self.bytes > limit {
            self.clears += 1;
            self.clear();
        }
    }

    #[inline]
    pub(super) fn with_edge(&mut self, set: EdgeSetId, edge: EdgeId) -> EdgeSetId {
        match self.transitions.get(&(set, edge)) {
            Some(known) => *known,
            None => self.add_transition(set, edge),
        }
    }

    /// Returns the set of a single edge, if it is cached.
    #[inline]
    pub(crate) fn peek_set(&self, edge: EdgeId) -> Option<EdgeSetId> {
        self.transitions.get(&(NO_EDGES, edge)).copied()
    }

    /// Returns the cached decision for the regular tuples of two sources, for prefetching. It may be out of date.
    #[inline]
    pub(crate) fn peek(&self, set: EdgeSetId, [left, right]: [SourceId; 2]) -> Option<&Decision> {
        self.by_key.get(&(set, left | REGULAR_BIT, right | REGULAR_BIT, PairScope::All)).map(|decision| &**decision)
    }

    /// Computes a missing transition. The numbers are estimates of its work, and of the bytes of its table entries.
    fn add_transition(&mut self, set: EdgeSetId, edge: EdgeId) -> EdgeSetId {
        let mut edges = self.sets[set as usize].to_vec();
        self.unpaid_work += 20 + edges.len() as u64;
        let larger = match edges.binary_search(&edge) {
            Ok(_) => set,
            Err(position) => {
                edges.insert(position, edge);
                let edges: Arc<[EdgeId]> = edges.into();
                match self.set_ids.get(&edges) {
                    Some(known) => *known,
                    None => {
                        let id = self.sets.len() as EdgeSetId;
                        self.bytes += edges.len() * size_of::<EdgeId>() + 96;
                        self.sets.push(edges.clone());
                        self.set_ids.insert(edges, id);
                        id
                    }
                }
            }
        };
        self.bytes += 16;
        self.transitions.insert((set, edge), larger);
        larger
    }

    pub(super) fn edges(&self, set: EdgeSetId) -> Arc<[EdgeId]> {
        self.sets[set as usize].clone()
    }

    /// Returns the queries in scope whose edges are a subset of `set`.
    fn queries(&mut self, population: &Population, set: EdgeSetId) -> Vec<QueryId> {
        let mut steps = 0;
        let mut queries = population.trie().subsets(&self.sets[set as usize], &mut steps);
        // The result serves later documents too, so this document pays only a fraction.
        self.unpaid_work += steps / STEPS_PER_UNIT;
        queries.retain(|query| {
            self.excluded.binary_search(query).is_err() && self.scope.includes(&population.queries()[*query])
        });
        queries
    }

    /// Returns the number of queries in scope whose edges are a subset of `set`.
    pub(super) fn query_count(&mut self, population: &Population, classes: &Classes, set: EdgeSetId) -> usize {
        if self.scope != PairScope::All {
            return self.decide(population, classes, set, REGULAR_BIT, REGULAR_BIT).count;
        }
        if let Some(known) = self.query_counts.get(&set) {
            return *known;
        }
        let (mut count, mut steps) = (0, 0);
        if self.excluded.is_empty() {
            population.trie().visit_subsets(&self.sets[set as usize], &mut steps, |queries| count += queries.len());
        } else {
            count = self.queries(population, set).len();
        }
        self.unpaid_work += steps / STEPS_PER_UNIT;
        self.bytes += QUERY_COUNT_BYTES;
        self.query_counts.insert(set, count);
        count
    }

    /// Returns the decision for a set of edges between two classes, and computes or updates it if necessary.
    pub(super) fn decide(
        &mut self,
        population: &Population,
        classes: &Classes,
        set: EdgeSetId,
        left: ClassId,
        right: ClassId,
    ) -> Arc<Decision> {
        let (key, slots) =
            ((set, left, right, self.scope), || [left, right].map(|class| classes.irregular_slots(class)));
        if let Some(known) = self.by_key.get_mut(&key) {
            self.hits += 1;
            if known.log_position != self.log_position {
                self.bytes -= known.memory_bytes();
                let steps = Arc::make_mut(known).update(population, &self.sets[set as usize], self.scope, slots());
                (self.bytes, self.unpaid_work) =
                    (self.bytes + known.memory_bytes(), self.unpaid_work + steps / STEPS_PER_UNIT);
            }
            return known.clone();
        }
        self.misses += 1;
        let decision = Arc::new(Decision::new(population, &self.queries(population, set), slots()));
        self.bytes += decision.memory_bytes();
        self.by_key.insert(key, decision.clone());
        decision
    }

    /// Builds a decision for [`Decision::may_hold`] without some queries. It is not cached.
    pub(super) fn decide_without(
        &mut self,
        population: &Population,
        set: EdgeSetId,
        is_left_out: impl Fn(&QueryId) -> bool,
    ) -> Decision {
        let mut queries = self.queries(population, set);
        queries.retain(|query| !is_left_out(query));
        Decision::new(population, &queries, [&[]; 2])
    }

    /// Returns the numbers of cached sets and decisions.
    pub(crate) fn counts(&self) -> (usize, usize) {
        (self.sets.len(), self.by_key.len())
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.bytes
    }
}

/// `b` must be sorted.
fn intersects(a: &[u32], b: &[u32]) -> bool {
    !b.is_empty() && a.iter().any(|slot| b.binary_search(slot).is_ok())
}
