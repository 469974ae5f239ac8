//! Chooses which posting lists a new tuple must walk. The long list of a hot key can be avoided in two ways.
//!
//! - It is *skipped* if no query is satisfied by the edges of skipped lists alone. For `country = c and id = i`, only
//!   the list of the id is walked, and the tuples on it are then checked for the country.
//! - Its *index* is searched (`hot_search.rs`) if conditions, bounds or quiet periods decide, if the list spans much
//!   more time than the windows, or if few of its tuples can be partners.

use super::decisions::NO_EDGES;
use super::hot_search::{HotSearch, IndexCursor, source_of};
use super::{JoinRun, PairOperator};
use crate::ids::{TupleId, ValueId};
use crate::plan::budget::Payer;
use crate::plan::parts::{EdgeId, OperandId};
use crate::state::hot_keys::statistics::HOT_KEY_POSTINGS;
use crate::state::hot_keys::summary_pairs::NewTuple;
use crate::state::tuples::classes::EdgeSetId;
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

/// How each posting list of a new tuple is handled.
#[derive(Default)]
pub(super) struct ListPlan<'p> {
    pub(super) walked: SmallVec<[PostingList<'p>; 2]>,
    pub(super) search: Option<Box<HotSearch>>,
    /// All lists that are not walked, including the searched lists.
    skipped: Vec<PostingList<'p>>,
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
        let mut lists = SmallVec::<[PostingList<'p>; 2]>::new();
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

    /// Greedily skips lists, longest first.
    fn skip_hot_lists<'p>(
        &mut self,
        run: &mut JoinRun<'p>,
        tuple: &Tuple,
        is_left: bool,
        payer: &Payer,
        mut lists: SmallVec<[PostingList<'p>; 2]>,
    ) -> ListPlan<'p> {
        let population = run.population;
        lists.sort_by_key(|list| std::cmp::Reverse(list.length));
        let mut chosen = ListPlan::default();
        let mut skipped_edges = NO_EDGES;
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
            let with_list = edges.iter().fold(skipped_edges, |set, edge| self.decisions.with_edge(set, *edge));
            if self.decisions.query_count(population, &self.state.classes, with_list) == 0 {
                skipped_edges = with_list;
                chosen.skipped.push(list);
            } else {
                list.payer = Payer::Edges(self.decisions.edges(with_list));
                chosen.walked.push(list);
            }
        }
        self.search_indexes(run, tuple, is_left, skipped_edges, &mut chosen);
        let length = |lists: &[PostingList<'_>]| lists.iter().map(|list| list.length).sum::<usize>();
        if length(&chosen.skipped) <= length(&chosen.walked) {
            // Checking the walked tuples for the skipped values would take as long as walking all lists.
            chosen.walked.extend(chosen.skipped.drain(..));
            chosen.search = None;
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
        let mut searched = SmallVec::<[(usize, OperandId); 2]>::new();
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
            cursors.push(IndexCursor::new((list.value, operand), list.payer.clone(), decision));
        }
        if !is_selective {
            return;
        }
        lists.search =
            Some(Box::new(HotSearch { cursors, new_tuple: NewTuple::new(population, self.state, tuple, is_left) }));
        searched.dedup_by_key(|(position, _)| *position);
        lists.skipped.extend(searched.into_iter().rev().map(|(position, _)| lists.walked.remove(position)));
    }

    /// Adds the edges of the skipped lists to the `touched` tuples.
    pub(super) fn add_skipped_edges(
        &mut self,
        run: &mut JoinRun<'_>,
        lists: &ListPlan<'_>,
        touched: &[TupleId],
        payer: &Payer,
    ) {
        let skipped = &lists.skipped;
        if skipped.is_empty() {
            return;
        }
        let available = run.budget.cost.available_to(payer);
        let mut cost = 0;
        for other in touched {
            let cells = &self.state.tuples[*other].cells;
            cost += (cells.len() * skipped.len() / CELLS_PER_UNIT) as u64;
            if cost > available {
                break;
            }
            let head = &mut self.state.heads[*other as usize];
            // A cell without a posting is not in the list's statistics either.
            for cell in cells.iter().filter(|cell| cell.posting != NOT_POSTED) {
                for list in skipped.iter().filter(|list| list.value == cell.value) {
                    if let Some(edge) = list.partners.get(&cell.operand) {
                        head.edges = self.decisions.with_edge(head.edges, *edge);
                    }
                }
            }
        }
        run.budget.cost.charge(payer.clone(), cost);
    }
}
