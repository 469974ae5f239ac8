//! A series: the values of one grouping and key in the order of their timestamps, as far as their timers have fired.
//!
//! Every window is a suffix of the series, so one series serves all windows. A subscription sees only the values whose
//! version is at least its own. Those form a suffix too, except for *stragglers*: older values that follow newer ones,
//! because documents were out of order around a registration.

use super::distinct::{DistinctCounter, ValueKey};
use super::entry_series::EntrySeries;
use super::moment::SeriesRow;
use super::prefix_sums::PrefixSums;
use super::row_measures::RowMeasures;
use super::sliding::SlidingTotals;
use super::table::ColumnTable;
use crate::plan::totals::amount::{Amount, Decimal};
use crate::plan::totals::block_bounds::BlockBounds;
use crate::plan::totals::groupings::GroupingKey;
use sardonyx_index::cache_lines::prefetch;
use sardonyx_query::syntax::xscl::ast::Aggregate;
use std::ops::Range;

const PREFETCHED_VALUES: usize = 8;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum SeriesValue {
    /// A root, for `count()`.
    Root,
    /// A string-value, for `count(distinct v)`.
    Text(ValueKey),
    /// A number, for `sum(v)`.
    Number(Decimal),
}

#[derive(Clone, Copy, Debug)]
struct ValueStamp {
    time: i64,
    /// The population version with which the document was extracted.
    version: u64,
    /// The largest version up to this position, which allows a binary search.
    max_version: u64,
}

/// The values, in a structure that aggregates any suffix quickly. A count needs no data.
#[derive(Debug)]
pub(super) enum SeriesColumn {
    Roots,
    Texts(Box<DistinctCounter>),
    Numbers(PrefixSums),
}

impl SeriesColumn {
    fn new(aggregate: Aggregate) -> SeriesColumn {
        match aggregate {
            Aggregate::Count => SeriesColumn::Roots,
            Aggregate::CountDistinct => SeriesColumn::Texts(Box::default()),
            Aggregate::Sum | Aggregate::Avg | Aggregate::Min | Aggregate::Max => {
                SeriesColumn::Numbers(PrefixSums::default())
            }
        }
    }
}

/// The additional data of a series whose block has thresholds.
#[derive(Debug, Default)]
struct SeriesMeasures {
    per_value: Vec<RowMeasures>,
    spilled_bytes: usize,
    /// All values count under these bounds, and under any looser bounds. `None` before the first value.
    common_bounds: Option<BlockBounds>,
    totals: SlidingTotals,
}

impl SeriesMeasures {
    fn push(&mut self, at: usize, measures: RowMeasures) {
        // The first subscription with bounds may be newer than the series. It sees none of the earlier values.
        self.per_value.resize_with(at, RowMeasures::unmeasured);
        self.common_bounds = Some(measures.guaranteed_bounds(self.common_bounds.take()));
        self.spilled_bytes += measures.spilled_bytes();
        self.per_value.reserve_exact(usize::from(at == 0));
        self.per_value.push(measures);
        // Clears the cache now and then, since it may have totals of removed subscriptions.
        if at.is_power_of_two() {
            self.totals = SlidingTotals::default();
        }
    }
}

/// The values of one key. `TotalState` appends and truncates only at the end, and drops expired values by copying a
/// suffix. All per-value arrays use the same positions.
#[derive(Debug)]
pub(super) struct Series {
    stamps: Vec<ValueStamp>,
    /// Pairs of a version and a position, both ascending. No value of this version or an older one follows a newer
    /// value from that position on.
    stragglers: Vec<(u64, usize)>,
    column: SeriesColumn,
    measures: Option<Box<SeriesMeasures>>,
    /// For a general `HAVING`, this holds the values instead of `column`.
    table: Option<Box<ColumnTable>>,
}

impl Series {
    pub(super) fn new(aggregate: Aggregate) -> Series {
        Series {
            stamps: Vec::new(),
            stragglers: Vec::new(),
            column: SeriesColumn::new(aggregate),
            measures: None,
            table: None,
        }
    }

    pub(super) fn for_grouping(key: &GroupingKey) -> Series {
        Series {
            table: key.columns.as_ref().map(|columns| Box::new(ColumnTable::new(columns))),
            ..Series::new(key.aggregate)
        }
    }

    /// Only for a general `HAVING`.
    pub(super) fn table(&self) -> &ColumnTable {
        self.table.as_deref().expect("a series with columns")
    }

    pub(super) fn entry_series(&mut self) -> &mut Option<Box<EntrySeries>> {
        &mut self.table.as_mut().expect("a series with columns").entry_series
    }

    pub(super) fn len(&self) -> usize {
        self.stamps.len()
    }

    /// Starts loading the latest timestamps and values.
    #[inline]
    pub(super) fn prefetch(&self) {
        prefetch(&self.stamps[self.stamps.len().saturating_sub(PREFETCHED_VALUES)..]);
        match &self.column {
            SeriesColumn::Roots => {}
            SeriesColumn::Texts(texts) => texts.prefetch(PREFETCHED_VALUES),
            SeriesColumn::Numbers(sums) => sums.prefetch(PREFETCHED_VALUES),
        }
    }

    pub(super) fn column(&self) -> &SeriesColumn {
        &self.column
    }

    pub(super) fn time(&self, at: usize) -> Option<i64> {
        self.stamps.get(at).map(|stamp| stamp.time)
    }

    pub(super) fn last_time(&self) -> Option<i64> {
        self.stamps.last().map(|stamp| stamp.time)
    }

    pub(super) fn version(&self, at: usize) -> u64 {
        self.stamps[at].version
    }

    pub(super) fn measures_at(&self, at: usize) -> Option<&RowMeasures> {
        self.measures.as_ref()?.per_value.get(at)
    }

    /// Whether all values are known to count under some bounds.
    pub(super) fn all_pass(&self, bounds: &BlockBounds) -> bool {
        let common = self.measures.as_ref().and_then(|measures| measures.common_bounds.as_ref());
        common.is_none_or(|common| common.reaches(bounds))
    }

    /// Swaps the cached totals out or back in, so that they can change while the series is borrowed.
    pub(super) fn swap_totals(&mut self, totals: &mut SlidingTotals) {
        self.measures.iter_mut().for_each(|measures| std::mem::swap(&mut measures.totals, totals));
    }

    pub(super) fn row(&self, at: usize) -> SeriesRow {
        let row_measures = self.measures_at(at).cloned().map(Box::new);
        if let Some(table) = &self.table {
            return SeriesRow { measures: row_measures, ..table.row(at) };
        }
        let value = match &self.column {
            SeriesColumn::Roots => SeriesValue::Root,
            SeriesColumn::Texts(texts) => SeriesValue::Text(texts.value(at).clone()),
            SeriesColumn::Numbers(sums) => SeriesValue::Number(sums.value(at)),
        };
        SeriesRow { version: self.stamps[at].version, value, column: 0, measures: row_measures, origin: None }
    }

    /// The values from a position on, each with its timestamp.
    pub(super) fn values_from(&self, start: usize) -> impl Iterator<Item = (i64, SeriesRow)> {
        (start..self.len()).map(|at| (self.stamps[at].time, self.row(at)))
    }

    /// Appends a value. `time` must not be before the last timestamp.
    pub(super) fn push(&mut self, time: i64, row: &SeriesRow) {
        if let Some(measures) = &row.measures {
            self.measures.get_or_insert_default().push(self.stamps.len(), (**measures).clone());
        }
        self.push_without_measures(time, row);
    }

    pub(super) fn push_without_measures(&mut self, time: i64, row: &SeriesRow) {
        let &SeriesRow { version, ref value, .. } = row;
        let max_version = self.stamps.last().map_or(version, |last| last.max_version.max(version));
        // Most keys never get a second value, so the first allocation is exact.
        self.stamps.reserve_exact(usize::from(self.stamps.is_empty()));
        self.stamps.push(ValueStamp { time, version, max_version });
        if version < max_version {
            self.stragglers.truncate(self.stragglers.partition_point(|(older, _)| *older < version));
            self.stragglers.push((version, self.stamps.len()));
        }
        if let Some(table) = &mut self.table {
            return table.push(time, row);
        }
        match (&mut self.column, value) {
            (SeriesColumn::Roots, SeriesValue::Root) => {}
            (SeriesColumn::Texts(texts), SeriesValue::Text(text)) => texts.push(text.clone()),
            (SeriesColumn::Numbers(sums), SeriesValue::Number(number)) => sums.push(*number),
            _ => unreachable!("a value is read for the aggregate of its series"),
        }
    }

    pub(super) fn truncate(&mut self, length: usize) {
        if let Some((time, entries)) =
            self.time(length).zip(self.table.as_mut().and_then(|table| table.entry_series.as_mut()))
        {
            entries.truncate(length, time);
        }
        let mut totals = SlidingTotals::default();
        self.swap_totals(&mut totals);
        totals.truncate(self, length);
        if let Some(measures) = &mut self.measures {
            let gone = measures.per_value.drain(length.min(measures.per_value.len())..);
            measures.spilled_bytes -= gone.map(|row_measures| row_measures.spilled_bytes()).sum::<usize>();
            measures.totals = totals;
        }
        self.stamps.truncate(length);
        self.table.iter_mut().for_each(|table| table.truncate(length));
        self.stragglers.iter_mut().for_each(|(_, end)| *end = length.min(*end));
        match &mut self.column {
            SeriesColumn::Roots => {}
            SeriesColumn::Texts(texts) => texts.truncate(length),
            SeriesColumn::Numbers(sums) => sums.truncate(length),
        }
    }

    /// A copy without the values before a position.
    pub(super) fn suffix(&self, start: usize, key: &GroupingKey) -> Series {
        let mut suffix = Series::for_grouping(key);
        self.values_from(start).for_each(|(time, row)| suffix.push(time, &row));
        suffix
    }

    /// Returns the first position with a timestamp of at least `time`, which must be in `within` or at its end.
    pub(super) fn first_at_or_after(&self, time: i64, within: Range<usize>) -> usize {
        within.start + self.stamps[within].partition_point(|stamp| stamp.time < time)
    }

    /// The first position that a subscription of this version sees.
    pub(super) fn first_visible(&self, since: u64) -> usize {
        if self.stamps.first().is_none_or(|first| first.max_version >= since) {
            return 0;
        }
        self.stamps.partition_point(|stamp| stamp.max_version < since)
    }

    /// A position from which a subscription of this version sees all values.
    pub(super) fn all_visible_from(&self, since: u64) -> usize {
        let older = &self.stragglers[..self.stragglers.partition_point(|(version, _)| *version < since)];
        older.last().map_or(0, |(_, end)| *end).max(self.first_visible(since))
    }

    /// The aggregate of all values from a position on.
    pub(super) fn total_from(&self, start: usize) -> Amount {
        match &self.column {
            SeriesColumn::Roots => Amount::from_count(self.len() - start),
            SeriesColumn::Texts(texts) => Amount::from_count(texts.count_from(start)),
            SeriesColumn::Numbers(sums) => sums.sum_from(start),
        }
    }

    pub(super) fn memory_bytes(&self) -> usize {
        let column = match &self.column {
            SeriesColumn::Roots => 0,
            SeriesColumn::Texts(texts) => texts.memory_bytes(),
            SeriesColumn::Numbers(sums) => sums.memory_bytes(),
        };
        let measures = self.measures.as_ref().map_or(0, |measures| {
            size_of::<SeriesMeasures>()
                + measures.per_value.capacity() * size_of::<RowMeasures>()
                + measures.spilled_bytes
                + measures.totals.memory_bytes()
        });
        column
            + measures
            + self.table.as_deref().map_or(0, ColumnTable::memory_bytes)
            + self.stamps.capacity() * size_of::<ValueStamp>()
            + self.stragglers.capacity() * size_of::<(u64, usize)>()
    }
}
