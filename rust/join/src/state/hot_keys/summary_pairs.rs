//! Tests a `WHERE` for all pairs of a new tuple with the tuples below one node of an index (`key_index.rs`).

use super::columns::Columns;
use super::key_index::IndexNode;
use super::summaries::TupleSummary;
use crate::collections::kd_tree::Corners;
use crate::ids::ValueId;
use crate::plan::conditions::{
    Fingerprint, Fingerprints, Form, InputSummaries, ProjectedValues, Projection, ProjectionSummary, TermTable,
};
use crate::plan::parts::QueryId;
use crate::plan::population::Population;
use crate::state::State;
use crate::state::tuples::tuple::Tuple;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::atomic::Ordering::Relaxed;

/// One search spends at most `cost_limit` divided by this on columns. Later searches continue them.
const COLUMN_COST_DIVISOR: u64 = 32;
/// All columns together take at most `state_bytes` divided by this.
const COLUMN_MEMORY_DIVISOR: usize = 8;
/// The cost of storing the result of a projection, in addition to evaluating it.
const PROJECTION_COST: u64 = 10;
/// The budget units for telling the queries of a form apart at one node: a base, and a share of each pair's cost.
const REFINEMENT_COST: u64 = 64;
const REFINEMENT_COST_PER_PAIR: u64 = 4;

/// The tuple whose partners are being searched.
pub(crate) struct NewTuple {
    summary: TupleSummary,
    is_left: bool,
    columns: Columns,
    /// The budget units that this search has spent on columns.
    column_cost: Cell<u64>,
    /// The stored tuples that were tested one by one, counted under the query that kept them from being ruled out.
    pub(super) tested: RefCell<BTreeMap<QueryId, usize>>,
}

impl NewTuple {
    pub(crate) fn new(population: &Population, state: &State, tuple: &Tuple, is_left: bool) -> NewTuple {
        let summary = state.summary(population, tuple);
        NewTuple {
            summary,
            is_left,
            columns: Columns::default(),
            column_cost: Cell::new(0),
            tested: RefCell::default(),
        }
    }

    pub(crate) fn with<'s>(&'s self, state: &'s State, stored: IndexNode<'s>) -> SummaryPair<'s> {
        let (left, right) =
            if self.is_left { (&self.summary, stored.summary) } else { (stored.summary, &self.summary) };
        SummaryPair { left, right, new: self, stored, state }
    }
}

/// All pairs of a new tuple with some stored tuples.
#[derive(Clone, Copy)]
pub(crate) struct SummaryPair<'s> {
    pub(crate) left: &'s TupleSummary,
    pub(crate) right: &'s TupleSummary,
    new: &'s NewTuple,
    stored: IndexNode<'s>,
    state: &'s State,
}

impl SummaryPair<'_> {
    pub(crate) fn count(&self) -> usize {
        self.stored.summary.count as usize
    }

    /// Notes that the search enters this node for the sake of a query (`slow_searches.rs`).
    pub(crate) fn enter_for(&self, query: impl FnOnce() -> QueryId) {
        if self.stored.level == 1 {
            *self.new.tested.borrow_mut().entry(query()).or_default() += self.count();
        }
    }

    /// Returns the inputs of a form, or `None` if a side lacks one.
    fn inputs<'i>(
        &'i self,
        form: &Form,
        verbatim: &'i dyn Fn(ValueId) -> Option<&'i str>,
    ) -> Option<InputSummaries<'i>> {
        let side = |is_left| if is_left { self.left } else { self.right };
        let summaries = form.inputs.iter().map(|input| side(input.is_left).values_of(input.operand));
        Some(InputSummaries {
            summaries: summaries.collect::<Option<_>>()?,
            verbatim,
            pair_count: self.count(),
            admits_unknown: false,
            projected: None,
            lacks_projections: false,
            max_bounds: None,
            cost: 0,
        })
    }

    /// Returns false only if all conditions of a form, or of its family's `terms`, fail for every pair; see
    /// [`Form::may_hold`]. The number is the cost of the test.
    pub(crate) fn may_satisfy(
        self,
        form: &Form,
        terms: Option<&TermTable>,
        bounds: &[i64],
        admits_unknown: bool,
    ) -> (bool, u64) {
        self.test(form, terms, (bounds, None), admits_unknown)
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

    fn test(
        &self,
        form: &Form,
        terms: Option<&TermTable>,
        (bounds, max_bounds): (&[i64], Option<&[i64]>),
        admits_unknown: bool,
    ) -> (bool, u64) {
        if self.left.has_unsummarised || self.right.has_unsummarised {
            return (true, 0);
        }
        let may_hold = |inputs: &mut InputSummaries<'_>| match terms {
            Some(terms) => terms.may_hold(inputs, bounds),
            None => form.may_hold(inputs, bounds),
        };
        let column_cost = self.new.column_cost.get();
        let verbatim = |id| self.state.values.try_verbatim(id);
        let Some(mut inputs) = self.inputs(form, &verbatim) else { return (false, 0) };
        (inputs.admits_unknown, inputs.max_bounds) = (admits_unknown, max_bounds);
        // Columns are started only when the cheaper summaries of the inputs have failed.
        if column_cost == 0 && self.stored.columns.is_empty() {
            let is_possible = may_hold(&mut inputs);
            if !is_possible || !inputs.lacks_projections {
                return (is_possible, inputs.cost);
            }
        }
        inputs.projected = Some(self);
        (may_hold(&mut inputs), inputs.cost + self.new.column_cost.get() - column_cost)
    }

    fn node_of(&self, projection: &Projection) -> IndexNode<'_> {
        let NewTuple { summary, is_left, columns, .. } = self.new;
        if projection.is_left == Some(!is_left) {
            return self.stored;
        }
        IndexNode { summary, leaves: std::slice::from_ref(summary), columns, level: 0, position: 0 }
    }
}

impl ProjectedValues for SummaryPair<'_> {
    fn summary(&self, form: &Form, projection: &Projection) -> Option<ProjectionSummary> {
        let (State { settings, column_bytes, .. }, spent) = (self.state, &self.new.column_cost);
        self.node_of(projection).projected(projection, column_bytes, |tuple| {
            if spent.get() > settings.cost_limit / COLUMN_COST_DIVISOR
                || column_bytes.load(Relaxed) > settings.state_bytes / COLUMN_MEMORY_DIVISOR
            {
                return None;
            }
            let pairs = match projection.is_left {
                _ if tuple.has_unsummarised => return Some((ProjectionSummary::UNKNOWN, Fingerprints::new())),
                Some(true) => SummaryPair { left: tuple, ..*self },
                Some(false) => SummaryPair { right: tuple, ..*self },
                None => *self,
            };
            let verbatim = |id| self.state.values.try_verbatim(id);
            let result = pairs.inputs(form, &verbatim).map(|mut inputs| {
                let result = projection.evaluate(form, &mut inputs);
                spent.set(spent.get() + PROJECTION_COST + inputs.cost);
                result
            });
            Some(result.unwrap_or((ProjectionSummary::EMPTY, Fingerprints::new())))
        })
    }

    fn may_contain(&self, projection: &Projection, range: RangeInclusive<Fingerprint>) -> bool {
        self.node_of(projection).may_contain(projection, range)
    }
}
