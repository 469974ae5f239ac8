//! Bounds the aggregates of many windows at once, for a general `HAVING`.
//!
//! Conditions with different windows and versions see different values of a series, and so does one condition at
//! different times. All these sets contain a *narrow* suffix and lie within a *wide* suffix. The two suffixes and the
//! extremes between them bound every aggregate, so one test can rule out a whole subtree of conditions.

use super::series::Series;
use super::table::ColumnTable;
use super::window_summary::ColumnStatistics;
use crate::plan::totals::amount::Amount;
use crate::plan::totals::having::{HavingForm, Level};
use crate::plan::totals::having_index::{AggregateChange, Subtree, ViewRange};
use sardonyx_query::syntax::xscl::ast::Aggregate;
use std::ops::Range;

/// The search for a gap between documents gives up after this many steps of one window.
const MAX_STEPS: usize = 8;

/// Encloses several sets of the values of one column.
#[derive(Clone, Copy, Debug)]
pub(super) struct Enclosure {
    pub(super) wide: ColumnStatistics,
    pub(super) narrow: ColumnStatistics,
    /// The smallest sum of any subset of the numbers that only `wide` has: the sum of the negative numbers.
    pub(super) negative: Amount,
    /// The minimum and the maximum of the numbers that only `wide` has.
    pub(super) range: Option<(Amount, Amount)>,
}

impl Enclosure {
    /// Returns the least and the most favourable value of an aggregate for a comparison, or `None` if it has no value.
    fn worst_and_best(&self, function: Aggregate, is_below: bool) -> Option<(Level, Level)> {
        self.bounds(function).map(|(low, high)| if is_below { (high, low) } else { (low, high) })
    }

    fn bounds(&self, function: Aggregate) -> Option<(Level, Level)> {
        let Enclosure { wide, narrow, .. } = self;
        let (first, last) = (wide.value(function)?, narrow.value(function));
        if (wide.count, wide.total) == (narrow.count, narrow.total) {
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

/// Whether each root at `positions` follows its predecessor within the shortest window, for all versions. Windows that
/// begin with those roots are then fully observed.
fn is_surely_observed(roots: &Series, views: ViewRange, positions: Range<usize>) -> bool {
    if positions.start <= roots.all_visible_from(views.since.1) {
        return false;
    }
    let step = |at: &usize| {
        let beyond = roots.time(*at)?.saturating_add(views.windows.0).saturating_add(1);
        Some(roots.first_at_or_after(beyond, *at..roots.len()) - 1)
    };
    std::iter::successors(Some(positions.start - 1), step).take(MAX_STEPS).any(|at| at + 1 >= positions.end)
}

impl ColumnTable {
    /// Returns a change that triggers every condition which a departure from `first` to `last` triggers: each comparison
    /// goes from its least to its most favourable value. Returns `None` if no comparison can become true.
    pub(super) fn departure_change(
        &self,
        form: &HavingForm,
        views: ViewRange,
        (first, last): (i64, i64),
    ) -> Option<AggregateChange> {
        let (roots, starts) =
            (self.roots(), [first.saturating_sub(views.windows.1), last.saturating_sub(views.windows.0) + 1]);
        let [from, to] = starts.map(|time| roots.first_at_or_after(time, 0..roots.len()));
        if !form.watches_departures() || to <= from.max(roots.first_visible(views.since.0)) {
            return None;
        }
        let ([mut before, mut after], mut may_turn) = (AggregateChange::default(), false);
        for (aggregate, is_below) in form.comparisons.iter().copied() {
            let (function, column) = form.aggregates[aggregate];
            let enclosure = self.enclose(column, starts, views.since, None);
            let bounds = enclosure.worst_and_best(function, is_below);
            let waits = function.needs_whole_window(is_below) && !is_surely_observed(roots, views, from..to);
            may_turn |= bounds.is_some_and(|(a, b)| waits || (a != b && enclosure.can_move(function, is_below)));
            before
                .push(bounds.map(|(worst, _)| worst).filter(|_| !waits && enclosure.narrow.value(function).is_some()));
            after.push(bounds.map(|(_, best)| best));
        }
        may_turn.then_some([before, after])
    }

    /// Returns a change that triggers every condition which any subset of the values can satisfy from `time` on. A
    /// comparison that needs a fully observed window counts only if `may_be_observed`.
    pub(super) fn subset_change(
        &self,
        form: &HavingForm,
        views: ViewRange,
        time: i64,
        may_be_observed: bool,
    ) -> AggregateChange {
        let best = |&(aggregate, is_below): &(usize, bool)| {
            let (function, column) = form.aggregates[aggregate];
            let enclosure = self.enclose(column, [time.saturating_sub(views.windows.1), i64::MAX], views.since, None);
            let (_, best) = enclosure.worst_and_best(function, is_below)?;
            (may_be_observed || !function.needs_whole_window(is_below)).then_some(best)
        };
        [form.comparisons.iter().map(|_| None).collect(), form.comparisons.iter().map(best).collect()]
    }

    /// Like [`Self::departure_change`], for the arrival of the values at `time`, which have been appended.
    pub(super) fn arrival_change(&self, form: &HavingForm, views: ViewRange, time: i64) -> Option<AggregateChange> {
        let roots = Some(self.roots()).filter(|roots| roots.last_time() == Some(time))?;
        let starts = [views.windows.1, views.windows.0].map(|window| time.saturating_sub(window));
        let [from, to] = starts.map(|time| roots.first_at_or_after(time, 0..roots.len()));
        let [mut before, mut after] = AggregateChange::default();
        for (aggregate, is_below) in form.comparisons.iter().copied() {
            let (function, column) = form.aggregates[aggregate];
            let [old, new] = [Some(time), None].map(|end| self.enclose(column, starts, views.since, end));
            let may_wait = function.needs_whole_window(is_below);
            let had_value = old.narrow.value(function).is_some()
                && (!may_wait || (roots.time(to) != Some(time) && is_surely_observed(roots, views, from..to + 1)));
            let may_have_value = !may_wait || roots.first_visible(views.since.0) < to;
            before.push(old.worst_and_best(function, is_below).filter(|_| had_value).map(|(worst, _)| worst));
            after.push(new.worst_and_best(function, is_below).filter(|_| may_have_value).map(|(_, best)| best));
        }
        Some([before, after])
    }
}

/// Returns a test for the subtrees of one form, which reuses the last change while their views stay the same.
pub(super) fn subtree_test(change: impl Fn(ViewRange) -> Option<AggregateChange>) -> impl FnMut(Subtree<'_>) -> bool {
    let mut last: Option<(ViewRange, Option<AggregateChange>)> = None;
    move |subtree| {
        let views = subtree.views();
        last.take_if(|(known, _)| *known != views);
        last.get_or_insert_with(|| (views, change(views)))
            .1
            .as_ref()
            .is_some_and(|change| subtree.may_turn_true(change))
    }
}
