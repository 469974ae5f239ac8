//! The compiled `HAVING` of a total that asks more than whether one count or sum rises past a threshold.

use super::amount::Amount;
use super::parts::OperandId;
use sardonyx_query::syntax::xscl::ast::{self, Aggregate, Formula};
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64;

/// The column of a series that has the roots of its block.
pub(crate) const ROOTS: usize = 0;

/// An amount, or a number between that amount and the next. Averages and strict comparisons need these to be exact.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Level {
    pub(crate) amount: Amount,
    pub(crate) is_beyond: bool,
}

impl Level {
    /// The level from which on `>` and `>=` hold, and below which `<` and `<=` do.
    fn of(comparison: &ast::Comparison) -> Level {
        let is_beyond = comparison.is_strict != comparison.is_below;
        let least = Amount::least_above(&comparison.threshold, is_beyond);
        Level { amount: if is_beyond { least - Amount::EPSILON } else { least }, is_beyond }
    }
}

/// What the series of such totals hold. Totals with equal columns and keys share their series.
#[derive(Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct Columns {
    /// In microseconds; `i64::MAX` has no end.
    pub(crate) window: i64,
    /// The columns after [`ROOTS`]: [`Aggregate::Sum`] for numbers and [`Aggregate::CountDistinct`] for texts.
    pub(crate) values: Box<[(Aggregate, OperandId)]>,
}

impl Columns {
    /// What each column adds up, [`ROOTS`] first.
    pub(crate) fn kinds(&self) -> impl Iterator<Item = Aggregate> {
        [Aggregate::Count].into_iter().chain(self.values.iter().map(|(kind, _)| *kind))
    }
}

/// A `HAVING` without its thresholds.
#[derive(Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct Form {
    /// Each function with its column, in the order of the result.
    pub(crate) aggregates: Box<[(Aggregate, usize)]>,
    /// For each comparison the place of its aggregate, and whether it is `<` or `<=`.
    pub(crate) comparisons: Box<[(usize, bool)]>,
    formula: Formula,
}

impl Form {
    /// Whether the condition holds for the values of its comparisons, given the level of each.
    pub(crate) fn holds(&self, values: &[Option<Level>], level: impl Fn(usize) -> Level) -> bool {
        self.formula.holds(&|at| values[at].is_some_and(|value| (value >= level(at)) != self.comparisons[at].1))
    }

    /// Whether values that leave the window can cause a notification. A sum that is only asked to rise is judged at
    /// documents alone, whatever else `SELECT` uses.
    pub(crate) fn watches_departures(&self) -> bool {
        !matches!(self.comparisons[..], [(aggregate, false)] if self.aggregates[aggregate].0.is_total())
    }
}

/// A condition on the aggregates of a window.
#[derive(Debug, PartialEq, Eq, Hash)]
pub struct Having {
    pub(crate) columns: Arc<Columns>,
    pub(crate) form: Form,
    /// For each comparison.
    pub(crate) levels: Box<[Level]>,
    /// A hash of the form and the levels, which saved states hold.
    pub(crate) digest: u64,
}

/// What a `HAVING` reads besides roots, each once: whether as numbers or as texts, and of which operand.
pub(crate) fn values_of(having: &ast::Having) -> Vec<(Aggregate, ast::Operand)> {
    let mut values = Vec::new();
    for value in having.aggregates.iter().filter_map(value_of) {
        if !values.contains(&value) {
            values.push(value);
        }
    }
    values
}

fn value_of(aggregated: &ast::Aggregated) -> Option<(Aggregate, ast::Operand)> {
    let kind = if aggregated.function.reads_numbers() { Aggregate::Sum } else { Aggregate::CountDistinct };
    aggregated.value.map(|operand| (kind, operand))
}

impl Having {
    /// Compiles a condition, given the operands of its [`values_of`].
    pub(crate) fn new(having: &ast::Having, window: i64, operands: &[OperandId]) -> Having {
        let values = values_of(having);
        let column = |own| values.iter().position(|value| Some(*value) == value_of(own)).map_or(ROOTS, |at| at + 1);
        let form = Form {
            aggregates: having.aggregates.iter().map(|own| (own.function, column(own))).collect(),
            comparisons: having.comparisons.iter().map(|own| (own.aggregate, own.is_below)).collect(),
            formula: having.formula.clone(),
        };
        let thresholds: Vec<_> = having.comparisons.iter().map(|own| (own.is_strict, &own.threshold)).collect();
        let digest =
            xxh3_64(format!("{:?}", (&form.aggregates, &form.comparisons, &form.formula, thresholds)).as_bytes());
        let values = values.iter().zip(operands).map(|((kind, _), operand)| (*kind, *operand)).collect();
        let levels = having.comparisons.iter().map(Level::of).collect();
        Having { columns: Arc::new(Columns { window, values }), form, levels, digest }
    }
}
