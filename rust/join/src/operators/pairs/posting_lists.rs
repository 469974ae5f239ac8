//! Chooses which posting lists a new tuple must walk. The long list of a hot key can be avoided in three ways.
//!
//! - It is *skipped* if no query is satisfied by the edges of skipped lists alone. For `country = c and id = i`, only
//!   the list of the id is walked, and the tuples on it are then checked for the country.
//! - It is *counted* if the caller wants only the number of results, and all its tuples of one class have the same
//!   number. At most one list is counted. The paper's workload of feeds takes three times as long without this.
//! - Its *index* is searched (`hot_search.rs`) if conditions, bounds or quiet periods decide, if the list spans much
//!   more time than the windows, or if few of its tuples can be partners.

use super::decisions::{NO_EDGES, gap_between};
use super::hot_search::{HotSearch, IndexCursor, source_of};
use super::{JoinRun, PairOperator};
use crate::ids::{TupleId, ValueId};
use crate::plan::budget::Payer;
use crate::plan::parts::{EdgeId, OperandId};
use crate::state::hot_keys::statistics::HOT_KEY_POSTINGS;
use crate::state::hot_keys::summary_pairs::NewTuple;
use crate::state::tuples::classes::{ClassId, EdgeSetId};
use crate::state::tuples::tuple::{NOT_POSTED, Tuple};
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use smallvec::SmallVec;
use std::collections::BTreeMap;

/// Finding a partner in an index costs about as much as walking this many postings.
const POSTINGS_PER_PARTNER: usize = 16;

const CELLS_PER_UNIT: usize = 8;

/// The posting list for one cell of the new tuple.
pub(super) struct PostingList<'p> {
    pub(super) value: ValueId,
    /// The edges of the cell's operand, by the operand at their other end.
    pub(super) partners: &'p HashMap<OperandId, EdgeId, FixedState>,
    pub(super) length: usize,
    pub(super) payer: Payer,
}

/// The tuples of one class on the counted list that are on no walked list.
struct CountedGroup {
    class: ClassId,
    tuples: u64,
    results_per_tuple: u64,
}

/// How each posting list of a new tuple is handled.
#[derive(Default)]
pub(super) struct ListPlan<'p> {
    pub(super) walked: SmallVec<PostingList<'p>, 2>,
    pub(super) search: Option<Box<HotSearch>>,
    /// All lists that are not walked, including the counted and the searched lists.
    skipped: Vec<PostingList<'p>>,
    /// The position of the counted list in `skipped`, and its groups.
    counted: Option<(usize, Vec<CountedGroup>)>,
}

impl ListPlan<'_> {
    pub(super) fn is_empty(&self) -> bool {
        self.walked.is_empty() && self.skipped.is_empty()
    }
}

impl PairOperator<'_> {
    /// Collects the posting lists that can lead to partners of `tuple` on one side, and decides how to handle each.
    pub(super) fn plan_lists<'p>(
        &mut self,
        run: &mut JoinRun<'p>,
        tuple: &Tuple,
        is_left: bool,
        payer: &Payer,
    ) -> ListPlan<'p> {
        let parts = run.population.parts();
        let mut lists = SmallVec::<PostingList<'p>, 2>::new();
        let mut before = None;
        for cell in &tuple.cells {
            if before.replace((cell.operand, cell.value)) == Some((cell.operand, cell.value)) {
                continue;
            }
            let length = self.state.values.postings(cell.value).len();
            let Some(operand) = parts.operands.get(cell.operand).filter(|_| length > 0) else { continue };
            let partners = if is_left { &operand.as_left } else { &operand.as_right };
            if !partners.is_empty() {
                let is_partial_match = matches!(payer, Payer::Chain(_));
                let payer = if is_partial_match { payer.clone() } else { Payer::PatternNode(operand.pattern_node) };
                lists.push(PostingList { value: cell.value, partners, length, payer });
            }
        }
        if lists.iter().any(|list| list.length >= HOT_KEY_POSTINGS) {
            self.skip_hot_lists(run, tuple, is_left, payer, lists)
        } else {
            ListPlan { walked: lists, ..ListPlan::default() }
        }
    }

    /// Greedily skips or counts lists, longest first.
    fn skip_hot_lists<'p>(
        &mut self,
        run: &mut JoinRun<'p>,
        tuple: &Tuple,
        is_left: bool,
        payer: &Payer,
        mut lists: SmallVec<PostingList<'p>, 2>,
    ) -> ListPlan<'p> {
        let population = run.population;
        lists.sort_by_key(|list| std::cmp::Reverse(list.length));
        let mut chosen = ListPlan::default();
        // The edges of the skipped lists, those of the counted list, and their union.
        let (mut skipped_edges, mut counted_edges, mut unwalked_edges) = (NO_EDGES, NO_EDGES, NO_EDGES);
        let is_only_list = lists.len() == 1;
        for mut list in lists {
            if !self.pay_for_decisions(run, payer) {
                return ListPlan::default();
            }
            // Without groups, a list can only be skipped in favour of another.
            let hot_key =
                self.state.hot_keys.get(&list.value).filter(|hot_key| !is_only_list || hot_key.groups.is_some());
            let Some(edges) = hot_key.and_then(|hot_key| hot_key.edges(list.partners)) else {
                chosen.walked.push(list);
                continue;
            };
            let decisions = &mut *self.decisions;
            let mut with = |set| edges.iter().fold(set, |set, edge| decisions.with_edge(set, *edge));
            let (list_edges, new_skipped, new_unwalked) = (with(NO_EDGES), with(skipped_edges), with(unwalked_edges));
            let mut query_count = |set| decisions.query_count(population, &self.state.classes, set);
            // The skipped edges satisfy no query and the counted edge does, so the two sets are disjoint.
            let (list_queries, skipped_queries, unwalked_queries, counted_queries) = (
                query_count(list_edges),
                query_count(new_skipped),
                query_count(new_unwalked),
                query_count(counted_edges),
            );
            if skipped_queries == 0 && unwalked_queries == counted_queries {
                (skipped_edges, unwalked_edges) = (new_skipped, new_unwalked);
                chosen.skipped.push(list);
            } else if counted_edges == NO_EDGES
                && edges.len() == 1
                && unwalked_queries == list_queries
                && let Some(counted) = self.count_list(run, tuple, is_left, &list, list_edges)
            {
                (counted_edges, unwalked_edges) = (list_edges, new_unwalked);
                chosen.counted = Some((chosen.skipped.len(), counted));
                chosen.skipped.push(list);
            } else {
                list.payer = Payer::Edges(self.decisions.edges(new_unwalked));
                chosen.walked.push(list);
            }
        }
        if chosen.counted.is_none() {
            self.search_indexes(run, tuple, is_left, unwalked_edges, &mut chosen);
        }
        let length = |lists: &[PostingList<'_>]| lists.iter().map(|list| list.length).sum::<usize>();
        if length(&chosen.skipped) <= length(&chosen.walked) {
            // Checking the walked tuples for the skipped values would take as long as walking all lists.
            chosen.walked.extend(chosen.skipped.drain(..));
            (chosen.counted, chosen.search) = (None, None);
        }
        chosen
    }

    /// Replaces the walk of hot lists by index searches, if an index can rule out tuples. Each search tests the queries
    /// that the tuples of its source can satisfy through these lists together with `skipped_edges`.
    fn search_indexes(
        &mut self,
        run: &mut JoinRun<'_>,
        tuple: &Tuple,
        is_left: bool,
        skipped_edges: EdgeSetId,
        lists: &mut ListPlan<'_>,
    ) {
        let (population, mut by_source) = (run.population, BTreeMap::new());
        let mut is_selective = false;
        let mut searched = SmallVec::<(usize, OperandId), 2>::new();
        for (position, list) in lists.walked.iter().enumerate() {
            let groups =
                self.state.hot_keys.get(&list.value).into_iter().flat_map(|hot_key| hot_key.groups.iter().flatten());
            let mut partner_count = 0;
            for (group, edge) in groups.filter_map(|group| Some((group, list.partners.get(&group.operand)?))) {
                let source = source_of(population.parts(), group.operand);
                let (edges, _) = by_source.entry(source).or_insert((skipped_edges, group.class));
                *edges = self.decisions.with_edge(*edges, *edge);
                searched.extend((!searched.contains(&(position, group.operand))).then_some((position, group.operand)));
                partner_count += group.tuple_count as usize;
            }
            is_selective |= (1..list.length / POSTINGS_PER_PARTNER).contains(&partner_count);
        }
        let mut cursors = Vec::new();
        for (position, operand) in searched.iter().copied() {
            let (list, (edges, class)) = (&lists.walked[position], by_source[&source_of(population.parts(), operand)]);
            let (left, right) = if is_left { (tuple.class, class) } else { (class, tuple.class) };
            let decision = self.decisions.decide(population, &self.state.classes, edges, left, right);
            let hot_key = &self.state.hot_keys[&list.value];
            let distances =
                [hot_key.earliest, hot_key.latest].map(|time| time.saturating_sub(tuple.time).saturating_abs());
            is_selective |= decision.has_conditions()
                || decision.has_bounds()
                || decision.has_quiet()
                // Only later tuples can be partners, and most of the list is earlier.
                || (is_left && decision.two_way.is_empty() && distances[1] < distances[0] / 2)
                || distances[0].max(distances[1]) / 2 > decision.longest_window();
            cursors.push(IndexCursor::new((list.value, operand), list.payer.clone(), edges, decision));
        }
        if !is_selective {
            return;
        }
        lists.search =
            Some(Box::new(HotSearch { cursors, new_tuple: NewTuple::new(population, self.state, tuple, is_left) }));
        searched.dedup_by_key(|(position, _)| *position);
        lists.skipped.extend(searched.into_iter().rev().map(|(position, _)| lists.walked.remove(position)));
    }

    /// Returns the results of each group of a list through its one edge, or `None` if the results must be built or
    /// differ between tuples.
    fn count_list(
        &mut self,
        run: &JoinRun<'_>,
        tuple: &Tuple,
        is_left: bool,
        list: &PostingList<'_>,
        edge: EdgeSetId,
    ) -> Option<Vec<CountedGroup>> {
        if !run.output.counts_only || !self.state.hides_nothing(tuple) || self.state.has_stored_namesake(tuple) {
            return None;
        }
        let hot_key = &self.state.hot_keys[&list.value];
        let version = hot_key.min_version.min(tuple.version);
        let [from, to] = [hot_key.earliest, hot_key.latest].map(|time| gap_between(tuple.time, is_left, time));
        let groups = hot_key.groups.as_ref()?.iter().filter(|group| list.partners.contains_key(&group.operand));
        let mut counted = Vec::new();
        for group in groups {
            let (left, right) = if is_left { (tuple.class, group.class) } else { (group.class, tuple.class) };
            let decision = self.decisions.decide(run.population, &self.state.classes, edge, left, right);
            let counts = decision.counts_within(from);
            // On one side of the new tuple's timestamp, the count is monotonic, so equal counts at both ends suffice. A
            // list that spans both sides must have no forward query, and the same count at the gap 0.
            let may_tie = decision.admits_ties && (from.min(to)..=from.max(to)).contains(&0);
            let is_uniform = !may_tie
                && counts == decision.counts_within(to)
                && ((from > 0) == (to > 0) || (decision.forward.is_empty() && counts == decision.counts_within(0)));
            if !decision.is_countable || decision.max_since > version || !is_uniform {
                return None;
            }
            counted.push(CountedGroup {
                class: group.class,
                tuples: group.tuple_count.into(),
                results_per_tuple: (counts.0 + counts.1) as u64,
            });
        }
        Some(counted)
    }

    /// Adds the edges of the skipped lists to the `touched` tuples, and counts the results of the tuples that are only
    /// on the counted list.
    pub(super) fn add_skipped_edges(
        &mut self,
        run: &mut JoinRun<'_>,
        lists: &mut ListPlan<'_>,
        touched: &[TupleId],
        payer: &Payer,
    ) {
        let ListPlan { skipped, counted, .. } = lists;
        if skipped.is_empty() {
            return;
        }
        let (counted, mut groups) =
            counted.take().map_or((None, Vec::new()), |(position, groups)| (Some(position), groups));
        let available = run.budget.cost.available_to(payer);
        let mut cost = 0;
        for other in touched {
            let cells = &self.state.tuples[*other].cells;
            cost += (cells.len() * skipped.len() / CELLS_PER_UNIT) as u64;
            if cost > available {
                break;
            }
            let head = &mut self.state.heads[*other as usize];
            let mut is_counted = false;
            // A cell without a posting is not in the list's statistics either.
            for cell in cells.iter().filter(|cell| cell.posting != NOT_POSTED) {
                for (position, list) in skipped.iter().enumerate().filter(|(_, list)| list.value == cell.value) {
                    if let Some(edge) = list.partners.get(&cell.operand) {
                        head.edges = self.decisions.with_edge(head.edges, *edge);
                        is_counted |= counted == Some(position);
                    }
                }
            }
            if is_counted && let Some(group) = groups.iter_mut().find(|group| group.class == head.class) {
                group.tuples -= 1;
            }
        }
        run.budget.cost.charge(payer.clone(), cost);
        for group in groups.iter().filter(|group| group.results_per_tuple > 0) {
            self.state.counters.pairs += group.tuples;
            run.output.pairs += group.tuples;
            run.output.count += group.tuples * group.results_per_tuple;
        }
    }
}
