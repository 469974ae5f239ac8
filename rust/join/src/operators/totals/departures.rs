//! Skips the *departures*, the times at which values leave a window, that can make no general `HAVING` true.
//!
//! Between two arrivals, each window is a suffix of the one before. So the first and the last window of a *stretch* of
//! departures bound the aggregates of all its windows, and one search can rule out the whole stretch. This matters if
//! an advance has run ahead of a key, because each new document then changes the departures of a whole window.

use super::state::{SeriesId, TotalState};
use super::transitions::cohorts;
use super::window_summary::{ColumnStatistics, WindowSummary};
use crate::plan::totals::amount::Amount;
use crate::plan::totals::having::{HavingForm, Level, ROOTS_COLUMN};
use crate::plan::totals::having_index::AggregateChange;
use sardonyx_query::syntax::xscl::ast::Aggregate;
use smallvec::SmallVec;
use std::ops::RangeInclusive;

/// Fewer departures are evaluated one by one.
const SHORTEST_STRETCH: usize = 2;

/// A summary of the numbers that leave one column during a stretch.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct DepartingValues {
    /// The sum of the negative numbers, which is the smallest sum of any subset.
    pub(super) negative: Amount,
    /// The minimum and the maximum.
    pub(super) range: Option<(Amount, Amount)>,
}

impl DepartingValues {
    /// Returns a lower and an upper bound of an aggregate while the window shrinks from `wide` to `narrow`, or `None`
    /// if the aggregate has no value.
    fn bounds(
        &self,
        function: Aggregate,
        wide: &ColumnStatistics,
        narrow: &ColumnStatistics,
    ) -> Option<(Level, Level)> {
        let (first, last) = (wide.value(function)?, narrow.value(function));
        if wide.count == narrow.count {
            return Some((first, first));
        }
        let exactly = |amount| Level { amount, is_beyond: false };
        let (low, high) = match function {
            Aggregate::Count | Aggregate::CountDistinct => (last?, first),
            Aggregate::Sum => (exactly(narrow.total + self.negative), exactly(wide.total - self.negative)),
            Aggregate::Min => (first, last.unwrap_or(exactly(wide.range?.1))),
            Aggregate::Max => (last.unwrap_or(exactly(wide.range?.0)), first),
            Aggregate::Avg => {
                let (min, max) = self.range?;
                let if_all_were = |value: Amount| {
                    ColumnStatistics { total: narrow.total + value.times(wide.count - narrow.count), ..*wide }
                        .value(function)
                };
                (if_all_were(min)?, if_all_were(max)?)
            }
        };
        Some(last.map_or((low, high), |last| (low.min(last), high.max(last))))
    }

    /// Whether the departures can lower the aggregate (if `is_down`) or raise it (otherwise).
    fn can_move(&self, function: Aggregate, is_down: bool) -> bool {
        match function {
            Aggregate::Count | Aggregate::CountDistinct | Aggregate::Max => is_down,
            Aggregate::Sum => is_down || self.negative < Amount::ZERO,
            Aggregate::Min => !is_down,
            Aggregate::Avg => true,
        }
    }
}

/// Successive departures without an arrival between them.
#[derive(Debug)]
struct Stretch {
    /// The window before the first departure.
    wide: WindowSummary,
    /// The window after the last departure.
    narrow: WindowSummary,
    /// One entry for each column.
    departing: SmallVec<[DepartingValues; 2]>,
}

impl Stretch {
    /// Returns a change in which each comparison goes from its least to its most favourable value. It triggers every
    /// condition that any single departure triggers. Returns `None` if no comparison can become true.
    fn widest_change(&self, form: &HavingForm) -> Option<AggregateChange> {
        let ([mut before, mut after], mut may_turn) = (AggregateChange::default(), false);
        for (aggregate, is_below) in form.comparisons.iter().copied() {
            let (function, column) = form.aggregates[aggregate];
            let (departing, narrow) = (&self.departing[column], &self.narrow.columns[column]);
            let bounds = departing.bounds(function, &self.wide.columns[column], narrow);
            let bounds = bounds.map(|(low, high)| if is_below { (high, low) } else { (low, high) });
            let waits = !self.wide.is_fully_observed && function.needs_whole_window(is_below);
            may_turn |= bounds.is_some_and(|(a, b)| waits || (a != b && departing.can_move(function, is_below)));
            before.push(bounds.map(|(worst, _)| worst).filter(|_| !waits && narrow.value(function).is_some()));
            after.push(bounds.map(|(_, best)| best));
        }
        (may_turn && form.watches_departures()).then_some([before, after])
    }
}

impl TotalState {
    /// Returns the timestamp of the first value after `from` whose departure must be evaluated. Only values before
    /// `end` are skipped, and no row arrives before those have departed. The stretch doubles after a skip, and halves
    /// otherwise.
    pub(super) fn next_to_depart(&mut self, id: SeriesId, from: i64, end: i64) -> Option<i64> {
        let roots = self.table(id).roots();
        let [mut at, stop] = [from + 1, end].map(|time| roots.first_at_or_after(time, 0..roots.len()));
        let (mut length, mut searches) = (SHORTEST_STRETCH, 0);
        loop {
            length = length.min(stop.saturating_sub(at));
            if length < SHORTEST_STRETCH {
                break;
            }
            let (first, last) = (roots.time(at)?, roots.time(at + length - 1)?);
            if self.may_cross(id, &(first..=last), &mut searches) {
                length /= 2;
            } else {
                (at, length) = (roots.first_at_or_after(last + 1, at..stop), 2 * length);
            }
        }
        let next = roots.time(at);
        self.searches += searches;
        next
    }

    /// Whether the departure of the values within `times` may make a condition true. Adds the work to `searches`.
    fn may_cross(&self, id: SeriesId, times: &RangeInclusive<i64>, searches: &mut u64) -> bool {
        let (grouping, table) = (self.grouping(id), self.table(id));
        let Some(tree) = &grouping.having_index else { return false };
        let (window, departing) = (grouping.thresholds.longest_window(), table.departing(times));
        cohorts(grouping, [&[], &table.versions]).any(|since| {
            let [wide, narrow] =
                [*times.start(), times.end() + 1].map(|from| table.summary(from, *since.end(), window));
            *searches += 1;
            if wide.columns[ROOTS_COLUMN].count == narrow.columns[ROOTS_COLUMN].count {
                return false;
            }
            let stretch = Stretch { wide, narrow, departing: departing.clone() };
            let (has_any, visited) = tree.has_any(&since, |form| stretch.widest_change(form));
            *searches += visited;
            has_any
        })
    }
}
