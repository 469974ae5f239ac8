//! Computes totals over only those values of a series that pass the thresholds of a block.
//!
//! Totals on `/payment[amount > 50]` and `/payment[amount > 90]` share a series, but count different values. Prefix
//! sums cannot leave values out, so these totals are added up directly. For a long window, the series caches the last
//! total, and slides it by adding and subtracting values at its ends. Without that cache, 300 limits on the turnover
//! above an amount cost over 20 times as much on an account with a payment every second.

use super::arrival::{Arrival, distinct_texts, numbers};
use super::moment::SeriesRow;
use super::row_measures::RowMeasures;
use super::series::{Series, SeriesColumn};
use crate::plan::totals::amount::{Amount, Decimal};
use crate::plan::totals::block_bounds::BlockBounds;
use crate::plan::totals::rising_index::MergeSortNode;
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use smallvec::SmallVec;
use std::ops::Range;

/// A window with at most this many values is added up each time.
const SHORT_WINDOW: usize = 32;

/// Selects the values that count for the conditions below a node of the merge sort tree.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct SeriesView {
    window: i64,
    since: u64,
    bounds: (BlockBounds, BlockBounds),
    /// Whether a value must count for all of the conditions, rather than for any.
    needs_all: bool,
}

impl SeriesView {
    /// Includes every value that counts for any condition below `node`.
    pub(super) fn widest(node: &MergeSortNode) -> SeriesView {
        SeriesView { window: node.windows.1, since: node.since.0, bounds: node.bounds.clone(), needs_all: false }
    }

    /// Includes only values that count for all conditions below `node`.
    pub(super) fn narrowest(node: &MergeSortNode) -> SeriesView {
        SeriesView { window: node.windows.0, since: node.since.1, bounds: node.bounds.clone(), needs_all: true }
    }

    fn sees(&self, version: u64, passed: Option<&RowMeasures>) -> bool {
        let bounds = (&self.bounds.0, &self.bounds.1);
        let passes = |measures: &RowMeasures| {
            if self.needs_all { measures.passes_all(bounds) } else { measures.passes_some(bounds) }
        };
        // Only subscriptions without bounds are old enough to see a value without measures.
        version >= self.since && passed.is_none_or(passes)
    }

    pub(super) fn sees_row(&self, row: &SeriesRow) -> bool {
        self.sees(row.version, row.measures.as_deref())
    }

    fn sees_at(&self, series: &Series, at: usize) -> bool {
        self.sees(series.version(at), series.measures_at(at))
    }
}

/// A total, split into its positive and negative terms. Each part is monotonic in the set of values, which lets two
/// views bound the totals between them.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct SignedSums {
    pub(super) positive: Amount,
    pub(super) negative: Amount,
    /// The most digits after the point among the terms.
    pub(super) scale: u8,
}

impl SignedSums {
    fn update(&mut self, term: Amount, is_added: bool) {
        let sum = if term < Amount::ZERO { &mut self.negative } else { &mut self.positive };
        *sum = if is_added { *sum + term } else { *sum - term };
    }
}

/// The total of a view over a range of positions.
#[derive(Debug, Default)]
struct SlidingTotal {
    positions: Range<usize>,
    sums: SignedSums,
    /// How many of the values have each number of digits after the point.
    scales: SmallVec<u32, 4>,
}

impl SlidingTotal {
    /// Moves the range to `target`, and returns the new total. Starts afresh if the ranges do not overlap.
    fn slide(&mut self, series: &Series, view: &SeriesView, target: Range<usize>) -> SignedSums {
        if target.start >= self.positions.end || target.end <= self.positions.start {
            *self = SlidingTotal { positions: target.start..target.start, ..SlidingTotal::default() };
        }
        while self.positions.end < target.end {
            self.update(series, view, self.positions.end, true);
            self.positions.end += 1;
        }
        while self.positions.start > target.start {
            self.update(series, view, self.positions.start - 1, true);
            self.positions.start -= 1;
        }
        while self.positions.end > target.end {
            self.positions.end -= 1;
            self.update(series, view, self.positions.end, false);
        }
        while self.positions.start < target.start {
            self.positions.start += 1;
            self.update(series, view, self.positions.start - 1, false);
        }
        SignedSums { scale: self.scales.iter().rposition(|count| *count > 0).unwrap_or(0) as u8, ..self.sums }
    }

    /// Adds or subtracts the value at `at`, which lies just outside `positions`.
    fn update(&mut self, series: &Series, view: &SeriesView, at: usize, is_added: bool) {
        if !view.sees_at(series, at) {
            return;
        }
        let term = match series.column() {
            SeriesColumn::Roots => Amount::from_count(1),
            SeriesColumn::Numbers(sums) => {
                let Decimal { amount, scale } = sums.value(at);
                self.scales.resize(self.scales.len().max(usize::from(scale) + 1), 0);
                let count = &mut self.scales[usize::from(scale)];
                *count = if is_added { *count + 1 } else { *count - 1 };
                amount
            }
            SeriesColumn::Texts(texts) => {
                let Range { start, end } = self.positions;
                let is_seen = |position: usize| view.sees_at(series, position);
                let is_repeated = if at >= end {
                    texts.positions_from(Some(at)).skip(1).take_while(|position| *position >= start).any(is_seen)
                } else {
                    texts.positions_after(at).take_while(|position| *position < end).any(is_seen)
                };
                Amount::from_count(usize::from(!is_repeated))
            }
        };
        self.sums.update(term, is_added);
    }
}

/// The cached totals of one series. They are not saved.
#[derive(Debug, Default)]
pub(super) struct SlidingTotals(HashMap<SeriesView, SlidingTotal, FixedState>);

impl SlidingTotals {
    /// Subtracts the values from `length` on from all totals. This must precede truncating the series.
    pub(super) fn truncate(&mut self, series: &Series, length: usize) {
        self.0.iter_mut().for_each(|(view, total)| {
            total.slide(series, view, total.positions.start.min(length)..total.positions.end.min(length));
        });
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.0.allocation_size()
    }
}

impl Arrival<'_> {
    pub(super) fn window_of(&self, view: &SeriesView) -> Range<usize> {
        self.series.first_at_or_after(self.time.saturating_sub(view.window), 0..self.series.len())..self.series.len()
    }

    /// Returns the total of a view before the new rows, and the amount that the rows add.
    pub(super) fn sums(&self, view: &SeriesView, sliding: &mut SlidingTotals) -> (SignedSums, SignedSums) {
        let window = self.window_of(view);
        let slide = |total: &mut SlidingTotal| total.slide(self.series, view, window.clone());
        let before = if window.len() <= SHORT_WINDOW {
            slide(&mut SlidingTotal::default())
        } else if let Some(total) = sliding.0.get_mut(view) {
            slide(total)
        } else {
            slide(sliding.0.entry(view.clone()).or_default())
        };
        let (rows, mut added) = (self.rows.iter().filter(|row| view.sees_row(row)), SignedSums::default());
        match self.series.column() {
            SeriesColumn::Roots => added.update(Amount::from_count(rows.count()), true),
            SeriesColumn::Numbers(_) => numbers(rows).for_each(|number| {
                added.update(number.amount, true);
                added.scale = added.scale.max(number.scale);
            }),
            SeriesColumn::Texts(texts) => {
                let new = distinct_texts(rows).into_iter().filter(|text| {
                    !texts.positions(text).take_while(|at| *at >= window.start).any(|at| view.sees_at(self.series, at))
                });
                added.update(Amount::from_count(new.count()), true);
            }
        }
        (before, added)
    }

    /// Whether all values count under all bounds below a node.
    pub(super) fn all_pass(&self, node: &MergeSortNode) -> bool {
        let bounds = (&node.bounds.0, &node.bounds.1);
        self.series.all_pass(bounds.1)
            && self.rows.iter().all(|row| row.measures.as_ref().is_some_and(|passed| passed.passes_all(bounds)))
    }
}
