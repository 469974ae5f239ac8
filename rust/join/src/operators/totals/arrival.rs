//! Computes a total before and after the rows of one timestamp arrive, for any window and subscription version.
//!
//! The search in `crossings.rs` handles many subscriptions at once. All of them see the end of the series, and none
//! sees its start. The positions between are *disputed*. `bounds` encloses all their totals without visiting those
//! positions, and `totals` visits them to get the exact result for one subscription.

use super::distinct::ValueKey;
use super::moment::SeriesRow;
use super::series::{Series, SeriesColumn, SeriesValue};
use crate::plan::totals::amount::{Amount, Decimal};
use hashbrown::HashSet;
use smallvec::SmallVec;
use std::ops::Range;

/// A read-only view of a series and of the new rows that are about to be appended to it.
pub(super) struct Arrival<'s> {
    pub(super) series: &'s Series,
    pub(super) time: i64,
    pub(super) rows: &'s [SeriesRow],
    /// The smallest and the largest version of the rows.
    pub(super) versions: (u64, u64),
    /// The sum of all numbers in the rows, and the sum of the positive numbers.
    sums: (Amount, Amount),
    /// For each distinct text in the rows, its last position in the series, sorted. A text is new to the windows that
    /// start after that position.
    last_positions: SmallVec<Option<usize>, 2>,
}

pub(super) fn numbers<'r>(rows: impl Iterator<Item = &'r SeriesRow>) -> impl Iterator<Item = Decimal> {
    rows.filter_map(|row| if let SeriesValue::Number(number) = row.value { Some(number) } else { None })
}

pub(super) fn distinct_texts<'r>(rows: impl Iterator<Item = &'r SeriesRow>) -> SmallVec<&'r ValueKey, 2> {
    let texts = rows.filter_map(|row| if let SeriesValue::Text(text) = &row.value { Some(text) } else { None });
    let mut texts: SmallVec<&ValueKey, 2> = texts.collect();
    texts.sort_unstable();
    texts.dedup();
    texts
}

fn sum(numbers: impl Iterator<Item = Decimal>) -> Amount {
    numbers.fold(Amount::ZERO, |sum, number| sum + number.amount)
}

impl<'s> Arrival<'s> {
    pub(super) fn new(series: &'s Series, time: i64, rows: &'s [SeriesRow]) -> Arrival<'s> {
        let versions =
            rows.iter().fold((u64::MAX, 0), |(low, high), row| (row.version.min(low), row.version.max(high)));
        let positive = numbers(rows.iter()).filter(|number| number.amount > Amount::ZERO);
        let sums = (sum(numbers(rows.iter())), sum(positive));
        let mut last_positions = SmallVec::new();
        if let SeriesColumn::Texts(texts) = series.column() {
            last_positions.extend(distinct_texts(rows.iter()).into_iter().map(|text| texts.positions(text).next()));
            last_positions.sort_unstable();
        }
        Arrival { series, time, rows, versions, sums, last_positions }
    }

    /// Returns the disputed positions. `starts` runs from the start of the longest window to that of the shortest, and
    /// `since` has the smallest and the largest version.
    pub(super) fn disputed(&self, starts: Range<usize>, since: (u64, u64)) -> Range<usize> {
        starts.start.max(self.series.first_visible(since.0))..starts.end.max(self.series.all_visible_from(since.1))
    }

    /// A lower bound of the total without the rows and an upper bound of the total with them, whichever of the
    /// `disputed` positions count. Both are exact if none is disputed and `sees_all_rows`.
    pub(super) fn bounds(&self, disputed: Range<usize>, sees_all_rows: bool) -> (Amount, Amount) {
        let narrow = self.series.total_from(disputed.end);
        let wide = if disputed.is_empty() { narrow } else { self.series.total_from(disputed.start) };
        match self.series.column() {
            SeriesColumn::Roots => (narrow, wide + Amount::from_count(self.rows.len())),
            SeriesColumn::Texts(_) => {
                let new = self.last_positions.partition_point(|last| *last < Some(disputed.start));
                (narrow, wide + Amount::from_count(new))
            }
            SeriesColumn::Numbers(sums) => {
                let negative = sums.negative_sum(disputed);
                (narrow + negative, wide - negative + if sees_all_rows { self.sums.0 } else { self.sums.1 })
            }
        }
    }

    /// Returns the exact totals without and with the rows, for a subscription of version `since`.
    pub(super) fn totals(&self, disputed: Range<usize>, since: u64) -> (Amount, Amount) {
        let is_seen = |at: &usize| self.series.version(*at) >= since;
        let (seen, rows) = (disputed.clone().filter(is_seen), self.rows_since(since));
        let (earlier, added) = match self.series.column() {
            SeriesColumn::Roots => (Amount::from_count(seen.count()), Amount::from_count(rows.count())),
            SeriesColumn::Numbers(sums) => (sum(seen.map(|at| sums.value(at))), sum(numbers(rows))),
            SeriesColumn::Texts(texts) => {
                let last_positions = seen.filter_map(|at| texts.positions(texts.value(at)).next());
                let earlier: HashSet<usize> = last_positions.filter(|last| *last < disputed.end).collect();
                let is_new = |text: &&ValueKey| {
                    !texts.positions(text).take_while(|at| *at >= disputed.start).any(|at| is_seen(&at))
                };
                let added = distinct_texts(rows).into_iter().filter(is_new).count();
                (Amount::from_count(earlier.len()), Amount::from_count(added))
            }
        };
        let before = self.series.total_from(disputed.end) + earlier;
        (before, before + added)
    }

    /// Returns the most digits after the point among the values that [`Self::totals`] adds.
    pub(super) fn scale(&self, disputed: Range<usize>, since: u64) -> u8 {
        let SeriesColumn::Numbers(sums) = self.series.column() else { return 0 };
        let seen = disputed.clone().filter(|at| self.series.version(*at) >= since).map(|at| sums.value(at));
        seen.chain(numbers(self.rows_since(since)))
            .map(|number| number.scale)
            .fold(sums.scale_from(disputed.end), u8::max)
    }

    /// The rows that a subscription of this version sees.
    pub(super) fn rows_since(&self, since: u64) -> impl Iterator<Item = &'s SeriesRow> + use<'s> {
        self.rows.iter().filter(move |row| row.version >= since)
    }
}
