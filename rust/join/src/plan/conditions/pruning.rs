//! Rules out a `WHERE` for many tuples of a hot key at once (`state/hot_keys/key_index.rs`).
//!
//! Two tests complement each other. Estimates handle any number of values (`estimates.rs`), and any functions of one
//! side (`projections.rs`). A conjunct whose inputs have only a few distinct values is evaluated for each of them, even
//! if its functions combine both sides.

use super::estimates::IntervalEvaluator;
use super::intervals::{Interval, bit};
use super::{Conjunct, Coordinates, Form, ProjectedValues, reach};
use crate::ids::ValueId;
use sardonyx_query::library::AtomicType;
use smallvec::SmallVec;

pub(super) const MAX_LISTED_VALUES: usize = 8;
/// An evaluation that costs more rules nothing out.
pub(super) const EVALUATION_COST_LIMIT: u64 = 5_000;

/// Describes the verbatim values that a set of tuples has under one operand.
#[derive(Clone, Debug)]
pub(crate) struct ValueSummary {
    pub(super) interval: Interval,
    /// The distinct values, or nothing if there are too many. Values of expired tuples may have been freed or reused.
    pub(crate) listed: SmallVec<ValueId, 4>,
}

impl ValueSummary {
    pub(crate) fn of(id: ValueId, value: &str, is_typed: bool) -> ValueSummary {
        ValueSummary { interval: Interval::of_verbatim(value, is_typed), listed: SmallVec::from([id]) }
    }

    pub(crate) fn unknown() -> ValueSummary {
        ValueSummary {
            interval: Interval { types: bit(AtomicType::Untyped), ..Interval::ANY },
            listed: SmallVec::new(),
        }
    }

    pub(crate) fn add(&mut self, other: &ValueSummary) {
        self.interval = self.interval.union(other.interval);
        for id in &other.listed {
            if !self.listed.is_empty() && !self.listed.contains(id) {
                self.listed.push(*id);
            }
        }
        if other.listed.is_empty() || self.listed.len() > MAX_LISTED_VALUES {
            self.listed = SmallVec::new();
        }
    }
}

/// The inputs of a condition for a set of pairs.
pub(crate) struct InputSummaries<'s> {
    pub(crate) summaries: SmallVec<&'s ValueSummary, 4>,
    /// Returns a verbatim value, or `None` if it has been freed.
    pub(crate) verbatim: &'s dyn Fn(ValueId) -> Option<&'s str>,
    /// The number of pairs. A test must take fewer evaluations to be worthwhile.
    pub(crate) pair_count: usize,
    /// Whether a possible error prevents ruling a pair out.
    pub(crate) admits_unknown: bool,
    pub(crate) projected: Option<&'s dyn ProjectedValues>,
    /// Whether a test has passed that might have failed with `projected`.
    pub(crate) lacks_projections: bool,
    /// If only the conditions in a box are tested, its largest coordinates.
    pub(crate) max_bounds: Option<&'s [i64]>,
    /// The budget units that the tests have taken.
    pub(crate) cost: u64,
}

impl Form {
    /// Returns false only if the form fails for all pairs. `bounds` has the minimum of each bound over the conditions
    /// in question: two for a number, and four for a string (`comparisons.rs`).
    pub(crate) fn may_hold(&self, inputs: &mut InputSummaries<'_>, bounds: &[i64]) -> bool {
        self.may_be(true, inputs, bounds)
    }

    /// Returns false only if the form never has the value `truth`. Only a form of one conjunct can be asked for false.
    pub(super) fn may_be(&self, truth: bool, inputs: &mut InputSummaries<'_>, mut bounds: &[i64]) -> bool {
        inputs.cost += 1;
        if !IntervalEvaluator::new(self, inputs, bounds).may_be(self.expression.query().root, truth) {
            return false;
        }
        inputs.lacks_projections |= !self.projections().is_empty();
        // Evaluations are too costly for each box on the way to a condition.
        if inputs.max_bounds.is_some() && bounds.as_chunks().0.iter().any(|[min, max]| *min != !*max) {
            return true;
        }
        let read = |conjunct: Conjunct<'_>| self.expression.inputs_below(conjunct.root());
        let positions = self.conjunct_inputs.get_or_init(|| self.conjuncts().map(read).collect());
        self.conjuncts().zip(positions).all(|(conjunct, positions)| {
            let bounds = bounds.split_off(..conjunct.measure_count()).unwrap_or_default();
            let choices = inputs.choice_count(positions);
            !(1..inputs.pair_count.min(MAX_LISTED_VALUES + 1)).contains(&choices)
                || (0..choices).any(|choice| {
                    inputs
                        .choose(positions, choice)
                        .is_some_and(|values| self.conjunct_may_be(truth, &conjunct, &values, bounds, inputs))
                })
        })
    }

    /// Returns true only if each input of XPath 3.1 is one number in all pairs. A symmetric condition then cannot fail.
    pub(crate) fn reads_only_numbers(&self, inputs: &InputSummaries<'_>) -> bool {
        let mut values = self.expression.xpath3_inputs().map(|input| inputs.summaries[input].interval);
        values.all(|values| values.read_as(AtomicType::Double).is_some_and(|numbers| !numbers.has_nan))
    }

    /// The number of *axes*, by which tuples can be sorted: the projections, followed by the inputs.
    pub(crate) fn axis_count(&self) -> usize {
        self.projections().len() + self.inputs.len()
    }

    /// Returns the smallest and the largest value on an axis, or `None` unless it has ordered values of one side.
    pub(crate) fn axis_range(&self, inputs: &InputSummaries<'_>, is_left: bool, axis: usize) -> Option<(f64, f64)> {
        let values = if let Some(projection) = self.projections().get(axis) {
            let summary =
                inputs.projected.filter(|_| projection.is_left == Some(is_left))?.summary(self, projection)?;
            summary.read_as(summary.ordered_type().unwrap_or(AtomicType::Double))?
        } else {
            let input = axis - self.projections().len();
            (self.inputs.get(input)?.is_left == is_left).then(|| inputs.summaries[input].interval)?
        };
        values.has_numbers().then_some((values.min, values.max))
    }

    fn conjunct_may_be(
        &self,
        truth: bool,
        conjunct: &Conjunct<'_>,
        values: &[&str],
        bounds: &[i64],
        inputs: &mut InputSummaries<'_>,
    ) -> bool {
        let (mut remaining, mut measures) = (EVALUATION_COST_LIMIT, Coordinates::new());
        let outcome = self.expression.start_evaluation(values, &mut remaining).and_then(|mut evaluation| {
            Some((conjunct.add_measures(&mut evaluation, &mut measures)?, evaluation.error.is_some()))
        });
        inputs.cost += EVALUATION_COST_LIMIT - remaining;
        let Some((passes, has_error)) = outcome else { return true };
        if truth {
            return (has_error && inputs.admits_unknown) || (passes && reach(&measures, bounds));
        }
        // The bounds come in pairs of a rank and its complement, so the minimum of one gives the maximum of the other.
        let largest: Coordinates = (0..bounds.len()).map(|axis| !bounds[axis ^ 1]).collect();
        !passes || !reach(&measures, &largest)
    }
}

impl<'s> InputSummaries<'s> {
    /// The number of combinations of the listed values at `positions`, or 0 if an input has too many values to list.
    pub(super) fn choice_count(&self, positions: &[usize]) -> usize {
        positions.iter().map(|position| self.summaries[*position].listed.len()).fold(1, usize::saturating_mul)
    }

    /// Returns the combination number `choice` of the listed values at `positions`. The other inputs are empty.
    pub(super) fn choose(&self, positions: &[usize], mut choice: usize) -> Option<SmallVec<&'s str, 4>> {
        let mut values: SmallVec<&str, 4> = smallvec::from_elem("", self.summaries.len());
        for position in positions {
            let listed = &self.summaries[*position].listed;
            values[*position] = (self.verbatim)(listed[choice % listed.len()])?;
            choice /= listed.len();
        }
        Some(values)
    }
}
