//! The aggregates of one window for a general `HAVING`. `table.rs` computes them, and conditions and results read them.

use crate::plan::totals::amount::{Amount, Decimal};
use crate::plan::totals::having::{HavingForm, Level};
use crate::state::results::crossing::AggregateValues;
use sardonyx_query::syntax::xscl::ast::Aggregate;
use smallvec::SmallVec;

/// An average has at most this many more digits after the point than its values.
const AVERAGE_DIGITS: u8 = 6;

/// The statistics of one column within a window, from which every aggregate follows.
#[derive(Clone, Copy, Debug)]
pub(super) struct ColumnStatistics {
    pub(super) count: usize,
    /// The number of roots, the number of different texts, or the sum.
    pub(super) total: Amount,
    /// The most digits after the point.
    pub(super) scale: u8,
    /// The smallest and the largest number.
    pub(super) range: Option<(Amount, Amount)>,
}

impl ColumnStatistics {
    /// Returns `None` for `avg`, `min` and `max` of an empty window. An inexact average lies just beyond its rounded
    /// amount.
    pub(super) fn value(&self, function: Aggregate) -> Option<Level> {
        let (amount, is_beyond) = match function {
            Aggregate::Count | Aggregate::CountDistinct | Aggregate::Sum => (self.total, false),
            Aggregate::Avg => self.total.divided_by(self.count)?,
            Aggregate::Min => (self.range?.0, false),
            Aggregate::Max => (self.range?.1, false),
        };
        Some(Level { amount, is_beyond })
    }
}

#[derive(Clone, Debug)]
pub(super) struct WindowSummary {
    pub(super) columns: SmallVec<ColumnStatistics, 2>,
    /// Whether the key has been seen since before the window, with no gap longer than the window. Until then, a
    /// comparison such as `count() < 3` must not hold, or every new key would trigger it.
    pub(super) is_fully_observed: bool,
}

impl WindowSummary {
    /// Returns the value for each comparison of a form, or `None` where the aggregate has no value or needs a fully
    /// observed window.
    pub(super) fn comparison_values(&self, form: &HavingForm) -> SmallVec<Option<Level>, 2> {
        let value = |(aggregate, is_below): &(usize, bool)| {
            let (function, column) = form.aggregates[*aggregate];
            self.columns[column]
                .value(function)
                .filter(|_| self.is_fully_observed || !function.needs_whole_window(*is_below))
        };
        form.comparisons.iter().map(value).collect()
    }

    /// Returns the aggregates of a form, rounded for the notification.
    pub(super) fn totals(&self, form: &HavingForm) -> AggregateValues {
        let total = |(function, column): &(Aggregate, usize)| {
            let statistics = &self.columns[*column];
            let exact = Decimal { amount: statistics.value(*function)?.amount, scale: statistics.scale };
            Some(if *function == Aggregate::Avg { exact.with_more_digits(AVERAGE_DIGITS) } else { exact })
        };
        form.aggregates.iter().map(total).collect()
    }
}
