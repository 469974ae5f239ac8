//! Tests a `WHERE` for all pairs of a new tuple with the tuples below one node of an index (`key_index.rs`).

use super::key_index::IndexNode;
use super::summaries::TupleSummary;
use super::value_scans::ValueScans;
use crate::collections::kd_tree::Corners;
use crate::plan::conditions::{Form, InputSummaries, TermTable};
use crate::plan::parts::QueryId;
use crate::plan::population::Population;
use crate::state::State;
use crate::state::tuples::tuple::Tuple;
use std::cell::RefCell;
use std::collections::BTreeMap;

/// The budget units for telling the queries of a form apart at one node: a base, and a share of each pair's cost.
const REFINEMENT_COST: u64 = 64;
const REFINEMENT_COST_PER_PAIR: u64 = 4;

/// The tuple whose partners are being searched.
pub(crate) struct NewTuple {
    summary: TupleSummary,
    pub(super) is_left: bool,
    pub(super) scans: RefCell<ValueScans>,
    /// The stored tuples that were tested one by one, counted under the query that kept them from being ruled out.
    pub(super) tested: RefCell<BTreeMap<QueryId, usize>>,
}

impl NewTuple {
    pub(crate) fn new(population: &Population, state: &State, tuple: &Tuple, is_left: bool) -> NewTuple {
        NewTuple {
            summary: state.summary(population, tuple),
            is_left,
            scans: RefCell::default(),
            tested: RefCell::default(),
        }
    }

    /// Must precede each search but the first, because the results of scans are valid only for one index.
    pub(crate) fn begin_index(&self) {
        self.scans.take();
    }

    pub(crate) fn with<'s>(&'s self, state: &'s State, stored: IndexNode<'s>) -> SummaryPair<'s> {
        let (left, right) =
            if self.is_left { (&self.summary, stored.summary) } else { (stored.summary, &self.summary) };
        SummaryPair { left, right, new: self, stored, state, is_subtree: false }
    }
}

/// All pairs of a new tuple with some stored tuples.
#[derive(Clone, Copy)]
pub(crate) struct SummaryPair<'s> {
    pub(crate) left: &'s TupleSummary,
    pub(crate) right: &'s TupleSummary,
    pub(super) new: &'s NewTuple,
    pub(super) stored: IndexNode<'s>,
    pub(super) state: &'s State,
    /// Whether the stored tuples are a part of a value tree. The level and position of `stored` then mean nothing.
    pub(super) is_subtree: bool,
}

impl SummaryPair<'_> {
    pub(crate) fn count(&self) -> usize {
        self.stored.summary.count as usize
    }

    /// Returns the pairs for another node of the same index.
    pub(super) fn at<'n>(&'n self, stored: IndexNode<'n>) -> SummaryPair<'n> {
        self.new.with(self.state, stored)
    }

    /// Notes that the search enters this node for the sake of a query (`slow_searches.rs`).
    pub(crate) fn enter_for(&self, query: impl FnOnce() -> QueryId) {
        if self.stored.level == 1 {
            *self.new.tested.borrow_mut().entry(query()).or_default() += self.count();
        }
    }

    /// Like [`Self::may_satisfy`], for the conditions in one box of their tree. `spent` sums up the costs of one search of
    /// that tree. Once they approach the cost of joining the pairs, every box passes.
    pub(crate) fn may_satisfy_box(
        self,
        (form, terms): (&Form, Option<&TermTable>),
        (min, max): Corners<'_>,
        admits_unknown: bool,
        spent: &mut u64,
    ) -> bool {
        if *spent > REFINEMENT_COST + REFINEMENT_COST_PER_PAIR * self.count() as u64 {
            return true;
        }
        let (may_hold, cost) = self.test(form, terms, (min, Some(max)), admits_unknown);
        *spent += cost;
        may_hold
    }

    pub(super) fn test(
        &self,
        form: &Form,
        terms: Option<&TermTable>,
        (bounds, max_bounds): (&[i64], Option<&[i64]>),
        admits_unknown: bool,
    ) -> (bool, u64) {
        if self.left.has_unsummarised || self.right.has_unsummarised {
            return (true, 0);
        }
        let side = |is_left| if is_left { self.left } else { self.right };
        let summaries = form.inputs.iter().map(|input| side(input.is_left).values_of(input.operand));
        let Some(summaries) = summaries.collect() else { return (false, 0) };
        let mut inputs = InputSummaries {
            summaries,
            verbatim: &|id| self.state.values.try_verbatim(id),
            pair_count: if self.is_subtree { 1 } else { self.count() },
            admits_unknown,
            max_bounds,
            cost: 0,
        };
        let may_hold = match terms {
            Some(terms) => terms.may_hold(&mut inputs, bounds),
            None => form.may_hold(&mut inputs, bounds),
        };
        (may_hold, inputs.cost)
    }
}
