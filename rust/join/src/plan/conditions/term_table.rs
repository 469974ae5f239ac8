//! Decides the conditions of a family (`terms.rs`) for whole nodes of a k-d tree.
//!
//! Each condition is a point, whose last coordinates are the variants and bounds of its terms. Within a bounding box, a
//! term is true for all conditions, for none, or undecided, and the formula combines these answers. A variant is
//! evaluated at most once for a pair, and only if the search reaches a condition that the other terms leave undecided.

use super::pair_filters::{PairFilters, Selection};
use super::pruning::InputSummaries;
use super::terms::{Family, Formula};
use super::{Condition, Coordinates, Form, FormId, FormResult, reach};
use crate::collections::kd_tree::Corners;
use crate::collections::persistent::SharedMap;
use crate::collections::point_sets::PointSet;
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use std::cell::RefCell;
use std::sync::Arc;

/// Evaluating fewer variants of a term is cheaper than matching their filters.
const MIN_FILTERED_VARIANTS: usize = 8;

/// The variants that the conditions in one tree use. The owner of the tree counts each condition here.
#[derive(Clone, Debug)]
pub(crate) struct TermTable {
    family: Arc<Family>,
    /// For each term, its variants with their numbers of conditions.
    variants: Vec<SharedMap<FormId, (Arc<Form>, u32)>>,
    filters: PairFilters,
}

impl TermTable {
    /// Returns an empty table for the family of a condition, or `None` if the condition is not split.
    pub(crate) fn for_family_of(condition: &Condition) -> Option<TermTable> {
        let family = condition.split.as_ref()?.family.clone();
        Some(TermTable {
            variants: vec![SharedMap::default(); family.layouts.len()],
            family,
            filters: PairFilters::default(),
        })
    }

    pub(crate) fn count(&mut self, condition: &Condition, is_added: bool) {
        if let Some(text) =
            condition.split.as_ref().filter(|split| split.has_variants()).and_then(|split| split.filter.as_ref())
        {
            self.filters.count(condition.coordinates(), text, is_added);
        }
        for (variants, term) in self.variants.iter_mut().zip(condition.terms()) {
            match variants.get_mut(&term.variant) {
                Some((_, count)) if is_added => *count += 1,
                Some((_, count)) if *count > 1 => *count -= 1,
                Some(_) => _ = variants.remove_mut(&term.variant),
                None => variants.insert_mut(term.variant, (term.condition.form.clone(), 1)),
            }
        }
    }

    /// The number of coordinates of a condition.
    pub(crate) fn width(&self) -> usize {
        self.family.layouts.last().map_or(0, |layout| layout.axes.end)
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.variants.iter().map(|variants| 96 * variants.size()).sum::<usize>() + self.filters.memory_bytes()
    }

    /// Like [`Form::may_hold`], for all conditions of the table.
    pub(crate) fn may_hold(&self, inputs: &mut InputSummaries<'_>, bounds: &[i64]) -> bool {
        let mut may_hold = |position: usize| {
            let layout = &self.family.layouts[position];
            let bounds = &bounds[layout.axes.clone()];
            let (variants, max_bounds) = (&self.variants[position], inputs.max_bounds);
            let mut may_hold = |(form, _): &(Arc<Form>, u32)| form.may_be(!layout.is_complement, inputs, &bounds[1..]);
            Some(match max_bounds {
                Some(max) => max[layout.axes.start] != bounds[0] || may_hold(&variants[&(bounds[0] as FormId)]),
                None => variants.values().any(may_hold),
            })
        };
        self.family.formula.evaluate(&mut may_hold) == Some(true)
    }

    /// Prepares the search for a pair with these verbatim inputs.
    pub(crate) fn test<'t>(&'t self, values: &[&'t str]) -> PairTest<'t> {
        PairTest { table: self, values: values.into(), selection: None, outcomes: RefCell::default() }
    }
}

/// Evaluates a variant on the inputs of a pair, and charges the work. Returns `None` if the budget runs out, and the
/// caller must then discard the result of its search.
pub(crate) trait VariantEvaluator: FnMut(FormId, &Form, &[&str]) -> Option<FormResult> {}

impl<F: FnMut(FormId, &Form, &[&str]) -> Option<FormResult>> VariantEvaluator for F {}

struct VariantOutcome {
    measures: Option<Coordinates>,
    error: Option<Arc<str>>,
}

/// The conditions of a table for one pair.
pub(crate) struct PairTest<'t> {
    table: &'t TermTable,
    values: Vec<&'t str>,
    selection: Option<Selection<'t>>,
    outcomes: RefCell<HashMap<FormId, VariantOutcome, FixedState>>,
}

impl PairTest<'_> {
    /// If the table has many variants, rules out conditions with its filters. Returns the cost, which is at most half of
    /// `allowance`.
    pub(crate) fn preselect(&mut self, allowance: u64) -> u64 {
        let (TermTable { family, variants, filters }, mut remaining) = (self.table, allowance / 2);
        // Variants that differ only in which inputs they read have no filters.
        if let Some(references) = &family.references
            && !filters.is_empty()
            && variants.iter().any(|variants| variants.size() >= MIN_FILTERED_VARIANTS)
        {
            self.selection = filters.select(references, &self.values, &mut remaining);
        }
        allowance / 2 - remaining
    }

    /// Returns whether all conditions in a box hold or none does, or `None` if that is undecided. A single point is
    /// always decided. With `admits_unknown`, a term that raises an error counts as true.
    pub(crate) fn decide(
        &self,
        corners: Corners<'_>,
        admits_unknown: bool,
        evaluate: &mut impl VariantEvaluator,
    ) -> Option<bool> {
        if let Some(selection) = self.selection.as_ref().filter(|_| !admits_unknown) {
            let first_axis = corners.0.len() - self.table.width();
            if !selection.may_meet((&corners.0[first_axis..], &corners.1[first_axis..])) {
                return Some(false);
            }
        }
        let mut decide = |position| self.decide_term(position, corners, evaluate, |_| admits_unknown);
        self.table.family.formula.evaluate(&mut decide)
    }

    /// Returns the conditions in a box that hold for the pair. The box must have only one variant of each term.
    pub(crate) fn satisfied(&self, corners: Corners<'_>, evaluate: &mut impl VariantEvaluator) -> PointSet {
        self.satisfied_part(&self.table.family.formula, corners, evaluate)
    }

    fn satisfied_part(
        &self,
        formula: &Formula,
        corners: Corners<'_>,
        evaluate: &mut impl VariantEvaluator,
    ) -> PointSet {
        if let Some(truth) = formula.evaluate(&mut |position| self.decide_term(position, corners, evaluate, |_| false))
        {
            return PointSet::constant(truth);
        }
        let layout = match formula {
            Formula::Term(position) => &self.table.family.layouts[*position],
            Formula::Junction(is_or, operands) => {
                return PointSet::combine(
                    *is_or,
                    operands.iter().map(|part| self.satisfied_part(part, corners, evaluate)),
                );
            }
        };
        // An undecided term has been evaluated, and has measures.
        let (axis, outcomes) = (corners.0.len() - self.table.width() + layout.axes.start, self.outcomes.borrow());
        let measures = outcomes[&(corners.0[axis] as FormId)].measures.as_deref();
        let reached = PointSet::below(axis + 1, measures.unwrap_or_default());
        if layout.is_complement { !reached } else { reached }
    }

    /// Whether any variant that has been evaluated so far has raised an error.
    pub(crate) fn has_error(&self) -> bool {
        self.outcomes.borrow().values().any(|outcome| outcome.error.is_some())
    }

    /// Returns the first error of the condition at a point.
    pub(crate) fn error_at(&self, point: &[i64], evaluate: &mut impl VariantEvaluator) -> Option<Arc<str>> {
        let mut first = None;
        self.table.family.formula.evaluate(&mut |position| {
            self.decide_term(position, (point, point), evaluate, |error| {
                first.get_or_insert_with(|| error.clone());
                true
            })
        });
        first
    }

    fn decide_term(
        &self,
        position: usize,
        (min, max): Corners<'_>,
        evaluate: &mut impl VariantEvaluator,
        truth_of_error: impl FnOnce(&Arc<str>) -> bool,
    ) -> Option<bool> {
        let layout = &self.table.family.layouts[position];
        let [min, max] = [min, max].map(|corner| &corner[corner.len() - self.table.width()..][layout.axes.clone()]);
        let variant = (min[0] == max[0]).then_some(min[0] as FormId)?;
        let mut outcomes = self.outcomes.borrow_mut();
        let outcome = outcomes.entry(variant).or_insert_with(|| {
            let form = &*self.table.variants[position][&variant].0;
            let FormResult { measures, unknown } = evaluate(variant, form, &self.values).unwrap_or_default();
            VariantOutcome { measures, error: unknown.map(|(_, error)| error) }
        });
        let reaches = |corner: &[i64]| outcome.measures.as_ref().is_some_and(|measures| reach(measures, &corner[1..]));
        let if_reached = !layout.is_complement;
        if reaches(max) {
            return Some(if_reached);
        }
        let otherwise = outcome.error.as_ref().map_or(layout.is_complement, truth_of_error);
        (otherwise == if_reached || !reaches(min)).then_some(otherwise)
    }
}
