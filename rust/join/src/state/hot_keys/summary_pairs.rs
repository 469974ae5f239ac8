//! Tests a `WHERE` for all pairs of a new tuple with the tuples below one node of an index (`key_index.rs`).

use super::columns::{ColumnKey, Columns};
use super::key_index::IndexNode;
use super::origin_views::OriginView;
use super::summaries::TupleSummary;
use super::value_scans::ValueScans;
use super::value_trees::{Subtree, ValueTree};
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
/// All columns and value trees together take at most `state_bytes` divided by this.
const COLUMN_MEMORY_DIVISOR: usize = 8;
/// Value trees stop growing earlier, so that they leave room for the much smaller columns of other joins.
pub(super) const TREE_MEMORY_DIVISOR: usize = 2 * COLUMN_MEMORY_DIVISOR;
/// The cost of storing the result of a projection, in addition to evaluating it.
const PROJECTION_COST: u64 = 10;
/// The budget units for telling the queries of a form apart at one node: a base, and a share of each pair's cost.
const REFINEMENT_COST: u64 = 64;
const REFINEMENT_COST_PER_PAIR: u64 = 4;
/// A tuple stands for at least so many partial matches, which makes all tests worthwhile.
const MIN_PARTIAL_MATCHES: usize = 9;

/// The tuple whose partners are being searched.
pub(crate) struct NewTuple {
    summary: TupleSummary,
    pub(super) is_left: bool,
    columns: Columns,
    /// The budget units that this search has spent on columns.
    pub(super) column_cost: Cell<u64>,
    pub(super) scans: RefCell<ValueScans>,
    /// The stored tuples that were tested one by one, counted under the query that kept them from being ruled out.
    pub(super) tested: RefCell<BTreeMap<QueryId, usize>>,
}

impl NewTuple {
    pub(crate) fn new(population: &Population, state: &State, tuple: &Tuple, is_left: bool) -> NewTuple {
        NewTuple::of_summary(state.summary(population, tuple), is_left)
    }

    /// Searches for the partners of any tuple that `summary` describes.
    pub(crate) fn of_summary(summary: TupleSummary, is_left: bool) -> NewTuple {
        NewTuple {
            summary,
            is_left,
            columns: Columns::default(),
            column_cost: Cell::new(0),
            scans: RefCell::default(),
            tested: RefCell::default(),
        }
    }

    /// Must precede each search but the first, because the results of scans are valid only for one index.
    pub(crate) fn begin_index(&self) {
        self.scans.take();
    }

    pub(crate) fn as_node(&self) -> IndexNode<'_> {
        let NewTuple { summary, columns, .. } = self;
        IndexNode { summary, leaves: std::slice::from_ref(summary), columns, level: 0, position: 0 }
    }

    pub(crate) fn with<'s>(&'s self, state: &'s State, stored: IndexNode<'s>) -> SummaryPair<'s> {
        let (left, right) =
            if self.is_left { (&self.summary, stored.summary) } else { (stored.summary, &self.summary) };
        SummaryPair { left, right, new: self, stored, state, view: None, subtree: None }
    }

    /// Calls `visit` with the pairs of this tuple and the `stored` tuples or, given a view, their partial matches.
    pub(crate) fn with_view<R>(
        &self,
        state: &State,
        stored: IndexNode<'_>,
        view: Option<OriginView<'_>>,
        visit: impl FnOnce(SummaryPair<'_>) -> R,
    ) -> R {
        let (pairs, partial_matches) =
            (self.with(state, stored), view.map(|view| view.partial_matches(stored.summary)));
        visit(SummaryPair { left: partial_matches.as_ref().unwrap_or(pairs.left), view: view.as_ref(), ..pairs })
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
    /// Set if the stored tuples stand for their partial matches.
    pub(super) view: Option<&'s OriginView<'s>>,
    /// Set if the stored tuples are a part of a value tree. The level and position of `stored` then mean nothing.
    pub(super) subtree: Option<(&'s ValueTree, Subtree)>,
}

impl SummaryPair<'_> {
    pub(crate) fn count(&self) -> usize {
        let count = self.stored.summary.count as usize;
        if self.view.is_some() { count.max(MIN_PARTIAL_MATCHES) } else { count }
    }

    /// Calls `visit` with the pairs for another node of the same index.
    pub(super) fn at<R>(&self, stored: IndexNode<'_>, visit: impl FnOnce(SummaryPair<'_>) -> R) -> R {
        self.new.with_view(self.state, stored, self.view.copied(), visit)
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
            pair_count: match (self.subtree, self.stored.level) {
                (Some(_), _) => 1,
                (None, 0) => self.count(),
                (None, _) => self.stored.summary.count as usize,
            },
            admits_unknown: false,
            projected: None,
            lacks_projections: false,
            max_bounds: None,
            cost: 0,
        })
    }

    /// Returns [`Form::reads_only_numbers`] for these pairs.
    pub(crate) fn reads_only_numbers(&self, form: &Form) -> bool {
        !self.left.has_unsummarised
            && !self.right.has_unsummarised
            && self.inputs(form, &|_| None).is_some_and(|inputs| form.reads_only_numbers(&inputs))
    }

    /// Returns [`Form::axis_range`] for the stored tuples.
    pub(super) fn axis_range(&self, form: &Form, axis: usize) -> Option<(f64, f64)> {
        let inputs = InputSummaries { projected: Some(self), ..self.inputs(form, &|_| None)? };
        form.axis_range(&inputs, !self.new.is_left, axis)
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

    pub(super) fn may_extend_cache(&self, memory_divisor: usize) -> bool {
        let State { settings, column_bytes, .. } = self.state;
        self.new.column_cost.get() <= settings.cost_limit / COLUMN_COST_DIVISOR
            && column_bytes.load(Relaxed) <= settings.state_bytes / memory_divisor
    }

    fn reads_stored(&self, projection: &Projection) -> bool {
        projection.is_left == Some(!self.new.is_left)
    }

    /// The key of the column for a projection of the stored side.
    fn column_key(&self, projection: &Projection) -> ColumnKey {
        (projection.id, self.view.map(|view| view.origin.inputs.clone()))
    }

    /// Evaluates a projection on the `tuple` that is one side of these pairs, unless a limit on columns is reached.
    fn evaluate(
        &self,
        form: &Form,
        projection: &Projection,
        tuple: &TupleSummary,
    ) -> Option<(ProjectionSummary, Fingerprints)> {
        self.may_extend_cache(COLUMN_MEMORY_DIVISOR).then_some(())?;
        if tuple.has_unsummarised {
            return Some((ProjectionSummary::UNKNOWN, Fingerprints::new()));
        }
        let (verbatim, spent) = (|id| self.state.values.try_verbatim(id), &self.new.column_cost);
        let result = self.inputs(form, &verbatim).map(|mut inputs| {
            let result = projection.evaluate(form, &mut inputs);
            spent.set(spent.get() + PROJECTION_COST + inputs.cost);
            result
        });
        Some(result.unwrap_or((ProjectionSummary::EMPTY, Fingerprints::new())))
    }
}

impl ProjectedValues for SummaryPair<'_> {
    fn summary(&self, form: &Form, projection: &Projection) -> Option<ProjectionSummary> {
        let bytes = &self.state.column_bytes;
        if !self.reads_stored(projection) {
            return self
                .new
                .as_node()
                .projected(&(projection.id, None), bytes, |tuple| self.evaluate(form, projection, tuple));
        }
        if let Some(view) = self.view {
            // A column cannot depend on the values of another origin.
            let is_copied = |operand| view.origin.inputs.iter().any(|(input, _)| *input == operand);
            projection.inputs.iter().all(|input| is_copied(form.inputs[*input].operand)).then_some(())?;
        }
        let key = self.column_key(projection);
        let of_node = |node: IndexNode<'_>| {
            node.projected(&key, bytes, |summary| {
                self.at(IndexNode { summary, ..node }, |pairs| pairs.evaluate(form, projection, summary))
            })
        };
        match self.subtree {
            Some((tree, subtree)) => tree.projected(subtree, &key, &|position| of_node(self.stored.leaf(position))),
            None => of_node(self.stored),
        }
    }

    fn may_contain(&self, projection: &Projection, range: RangeInclusive<Fingerprint>) -> bool {
        if self.reads_stored(projection) {
            let node = if self.subtree.is_some() { self.stored.with_all_positions() } else { self.stored };
            node.may_contain(&self.column_key(projection), range)
        } else {
            self.new.as_node().may_contain(&(projection.id, None), range)
        }
    }
}
