//! The aggregates of one window of a [`Table`](super::table::Table).

use crate::plan::amount::{Amount, Decimal};
use crate::plan::having::{Form, Level};
use crate::state::crossing::Totals;
use sardonyx_query::syntax::xscl::ast::Aggregate;
use smallvec::SmallVec;

/// An average is written with at most so many digits more than its values have after the point.
const AVERAGE_DIGITS: u8 = 6;

/// What a window has in one column.
#[derive(Clone, Copy, Debug)]
pub(super) struct Statistics {
    /// How many values.
    pub(super) count: usize,
    /// The number of roots, the number of different texts, or the sum.
    pub(super) total: Amount,
    /// The most digits after the point.
    pub(super) scale: u8,
    /// The smallest and the largest number.
    pub(super) range: Option<(Amount, Amount)>,
}

impl Statistics {
    pub(super) fn value(&self, function: Aggregate) -> Option<Level> {
        let (amount, is_beyond) = match function {
            Aggregate::Count | Aggregate::CountDistinct | Aggregate::Sum => (self.total, false),
            Aggregate::Avg => self.total.divided(self.count)?,
            Aggregate::Min => (self.range?.0, false),
            Aggregate::Max => (self.range?.1, false),
        };
        Some(Level { amount, is_beyond })
    }
}

/// What a window has.
#[derive(Clone, Debug)]
pub(super) struct Summary {
    pub(super) columns: SmallVec<[Statistics; 2]>,
    /// Whether the key has been seen since before the window, with no pause longer than the window.
    pub(super) is_whole: bool,
}

impl Summary {
    /// The value that each comparison of a form compares; None if it has none, or waits for a whole window.
    pub(super) fn compared(&self, form: &Form) -> SmallVec<[Option<Level>; 2]> {
        let value = |(aggregate, is_below): &(usize, bool)| {
            let (function, column) = form.aggregates[*aggregate];
            self.columns[column].value(function).filter(|_| self.is_whole || !function.needs_whole_window(*is_below))
        };
        form.comparisons.iter().map(value).collect()
    }

    /// The aggregates of a form, as its result has them.
    pub(super) fn totals(&self, form: &Form) -> Totals {
        let total = |(function, column): &(Aggregate, usize)| {
            let own = &self.columns[*column];
            let exact = Decimal { amount: own.value(*function)?.amount, scale: own.scale };
            Some(if *function == Aggregate::Avg { exact.with_more_digits(AVERAGE_DIGITS) } else { exact })
        };
        form.aggregates.iter().map(total).collect()
    }
}
