//! Compiles a *general* `HAVING`: any condition other than one count or sum that rises past a constant.
//!
//! An example is `avg(v) < 10 and count() >= 3`. It is split into the `Columns` that its series must store, a
//! `HavingForm` with its structure, and one `Level` for each constant.

use super::amount::Amount;
use crate::plan::parts::OperandId;
use sardonyx_query::syntax::xscl::ast::{self, Aggregate, Formula};
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64;

/// The column with one entry for each root of the block, which `count()` counts.
pub(crate) const ROOTS_COLUMN: usize = 0;

/// An amount or, if `is_beyond`, a number strictly between that amount and the next. This makes averages and strict
/// comparisons exact.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Level {
    pub(crate) amount: Amount,
    pub(crate) is_beyond: bool,
}

impl Level {
    /// The level from which on `>` and `>=` hold, and below which `<` and `<=` do.
    fn of(comparison: &ast::Comparison) -> Level {
        Level::new(&comparison.threshold, comparison.is_strict != comparison.is_below)
    }

    /// An integer that is unique to the level, and preserves the order. Very large and very precise levels have none.
    pub(crate) fn rank(self) -> Option<i64> {
        Some(self.amount.millionths()?.checked_mul(2)? + i64::from(self.is_beyond))
    }

    pub(crate) fn new(constant: &str, is_beyond: bool) -> Level {
        let least = Amount::least_above(constant, is_beyond);
        Level { amount: if is_beyond { least - Amount::EPSILON } else { least }, is_beyond }
    }
}

/// The layout of the series for a general `HAVING`. Totals with equal columns and keys share their series.
#[derive(Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct Columns {
    /// The columns after [`ROOTS_COLUMN`]: [`Aggregate::Sum`] marks numbers, and [`Aggregate::CountDistinct`] marks
    /// texts.
    pub(crate) values: Box<[(Aggregate, OperandId)]>,
}

impl Columns {
    pub(crate) fn kinds(&self) -> impl Iterator<Item = Aggregate> {
        [Aggregate::Count].into_iter().chain(self.values.iter().map(|(kind, _)| *kind))
    }
}

/// A `HAVING` without its constants. The `Debug` output of its fields is hashed into [`Having::digest`].
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct HavingForm {
    /// Each function with its column, in the order of the result.
    pub(crate) aggregates: Box<[(Aggregate, usize)]>,
    /// For each comparison, the position of its aggregate, and whether the operator is `<` or `<=`.
    pub(crate) comparisons: Box<[(usize, bool)]>,
    formula: Formula,
}

impl HavingForm {
    /// Evaluates the formula, given the value and the level of each comparison. A comparison without a value is false.
    pub(crate) fn holds(&self, values: &[Option<Level>], level: impl Fn(usize) -> Level) -> bool {
        self.formula.holds(&|at| values[at].is_some_and(|value| (value >= level(at)) != self.comparisons[at].1))
    }

    /// Whether values that leave the window can cause a notification. If the only comparison asks a count or sum to
    /// rise, just arrivals are evaluated, whatever other aggregates `SELECT` uses.
    pub(crate) fn watches_departures(&self) -> bool {
        !matches!(self.comparisons[..], [(aggregate, false)] if self.aggregates[aggregate].0.is_total())
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
pub(crate) struct Having {
    pub(crate) columns: Arc<Columns>,
    /// In microseconds. `i64::MAX` means unlimited.
    pub(crate) window: i64,
    pub(crate) form: HavingForm,
    /// The constant of each comparison.
    pub(crate) levels: Box<[Level]>,
    /// A hash of the form and the constants. Saved states contain it.
    pub(crate) digest: u64,
}

/// Returns the distinct operands that a `HAVING` aggregates, each with the kind of column that it needs.
pub(crate) fn aggregated_values(having: &ast::Having) -> Vec<(Aggregate, ast::Operand)> {
    let mut values = Vec::new();
    for value in having.aggregates.iter().filter_map(aggregated_value) {
        if !values.contains(&value) {
            values.push(value);
        }
    }
    values
}

fn aggregated_value(aggregated: &ast::Aggregated) -> Option<(Aggregate, ast::Operand)> {
    let kind = if aggregated.function.reads_numbers() { Aggregate::Sum } else { Aggregate::CountDistinct };
    aggregated.value.map(|operand| (kind, operand))
}

impl Having {
    /// `operands` corresponds to the [`aggregated_values`] of the condition.
    pub(crate) fn new(having: &ast::Having, window: i64, operands: &[OperandId]) -> Having {
        let values = aggregated_values(having);
        let column = |aggregated| {
            values
                .iter()
                .position(|value| Some(*value) == aggregated_value(aggregated))
                .map_or(ROOTS_COLUMN, |at| at + 1)
        };
        let form = HavingForm {
            aggregates: having.aggregates.iter().map(|aggregated| (aggregated.function, column(aggregated))).collect(),
            comparisons: having
                .comparisons
                .iter()
                .map(|comparison| (comparison.aggregate, comparison.is_below))
                .collect(),
            formula: having.formula.clone(),
        };
        let thresholds: Vec<_> =
            having.comparisons.iter().map(|comparison| (comparison.is_strict, &comparison.threshold)).collect();
        let digest =
            xxh3_64(format!("{:?}", (&form.aggregates, &form.comparisons, &form.formula, thresholds)).as_bytes());
        let values = values.iter().zip(operands).map(|((kind, _), operand)| (*kind, *operand)).collect();
        let levels = having.comparisons.iter().map(Level::of).collect();
        Having { columns: Arc::new(Columns { values }), window, form, levels, digest }
    }
}
