//! Skips the departures that can make no condition true.
//!
//! Between two arrivals, every window is a suffix of the one before. The longest and the shortest window of a *stretch* of
//! departures bound the aggregates of all its windows, so one search rules out the whole stretch. This matters if time
//! has run ahead of a key: each of its documents then changes the departures of a whole window.

use super::ledger::{Ledger, SeriesId};
use super::summary::{Statistics, Summary};
use super::transitions::cohorts;
use crate::plan::amount::Amount;
use crate::plan::having::{Form, Level, ROOTS};
use crate::plan::having_tree::Change;
use sardonyx_query::syntax::xscl::ast::Aggregate;
use smallvec::SmallVec;
use std::ops::RangeInclusive;

/// Fewer roots are judged one by one.
const SHORTEST_STRETCH: usize = 2;

/// What is known of the numbers that leave one column in a stretch.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Leaving {
    /// No choice of them has a smaller sum.
    pub(super) negative: Amount,
    /// They are all in this range.
    pub(super) range: Option<(Amount, Amount)>,
}

impl Leaving {
    /// Bounds of the values that an aggregate has while a window shrinks from `wide` to `narrow`; None if it has none.
    fn bounds(&self, function: Aggregate, wide: &Statistics, narrow: &Statistics) -> Option<(Level, Level)> {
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
                let (least, most) = self.range?;
                let if_all_were = |value: Amount| {
                    Statistics { total: narrow.total + value.times(wide.count - narrow.count), ..*wide }.value(function)
                };
                (if_all_were(least)?, if_all_were(most)?)
            }
        };
        Some(last.map_or((low, high), |last| (low.min(last), high.max(last))))
    }

    /// Whether an aggregate can fall as the numbers leave, or else whether it can rise.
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
    wide: Summary,
    /// The window after the last departure.
    narrow: Summary,
    /// For each column.
    leaving: SmallVec<[Leaving; 2]>,
}

impl Stretch {
    /// A change that makes true every condition of a form that any of the departures does: each comparison goes from its
    /// least to its most favourable value. None if no comparison can become true.
    fn widest_change(&self, form: &Form) -> Option<Change> {
        let ([mut before, mut after], mut may_turn) = (Change::default(), false);
        for (aggregate, is_below) in form.comparisons.iter().copied() {
            let (function, column) = form.aggregates[aggregate];
            let (leaving, narrow) = (&self.leaving[column], &self.narrow.columns[column]);
            let bounds = leaving.bounds(function, &self.wide.columns[column], narrow);
            let bounds = bounds.map(|(low, high)| if is_below { (high, low) } else { (low, high) });
            let waits = !self.wide.is_whole && function.needs_whole_window(is_below);
            may_turn |= bounds.is_some_and(|(a, b)| waits || (a != b && leaving.can_move(function, is_below)));
            before.push(bounds.map(|(worst, _)| worst).filter(|_| !waits && narrow.value(function).is_some()));
            after.push(bounds.map(|(_, best)| best));
        }
        (may_turn && form.watches_departures()).then_some([before, after])
    }
}

impl Ledger {
    /// The timestamp of the first root after `from` whose departure has to be judged. Only roots before `end` are
    /// skipped, and no row arrives before these have departed.
    pub(super) fn next_to_depart(&mut self, id: SeriesId, from: i64, end: i64) -> Option<i64> {
        let roots = self.table(id).roots();
        let [mut at, stop] = [from + 1, end].map(|time| roots.start(time, 0..roots.len()));
        let (mut step, mut searches) = (SHORTEST_STRETCH, 0);
        loop {
            step = step.min(stop.saturating_sub(at));
            if step < SHORTEST_STRETCH {
                break;
            }
            let (first, last) = (roots.time(at)?, roots.time(at + step - 1)?);
            if self.may_cross(id, &(first..=last), &mut searches) {
                step /= 2;
            } else {
                (at, step) = (roots.start(last + 1, at..stop), 2 * step);
            }
        }
        let next = roots.time(at);
        self.searches += searches;
        next
    }

    /// Whether the departures of some timestamps may make a condition true. Adds its work to `searches`.
    fn may_cross(&self, id: SeriesId, times: &RangeInclusive<i64>, searches: &mut u64) -> bool {
        let (grouping, table) = (self.grouping(id), self.table(id));
        let Some(tree) = &grouping.havings else { return false };
        let (window, leaving) = (grouping.thresholds.longest_window(), table.leaving(times));
        cohorts(grouping, [&[], &table.versions]).any(|since| {
            let [wide, narrow] =
                [*times.start(), times.end() + 1].map(|from| table.summary(from, *since.end(), window));
            *searches += 1;
            if wide.columns[ROOTS].count == narrow.columns[ROOTS].count {
                return false;
            }
            let stretch = Stretch { wide, narrow, leaving: leaving.clone() };
            let (has_any, visited) = tree.has_any(&since, |form| stretch.widest_change(form));
            *searches += visited;
            has_any
        })
    }
}
