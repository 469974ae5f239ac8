//! Stores the values of one key for a general `HAVING`, which can aggregate several operands.
//!
//! The outer series has the timestamps of all values. Its table divides the values into one inner series for each
//! column. The first column has an entry for each root, which is one match of the block.

use super::arrival::Arrival;
use super::enclosures::Enclosure;
use super::entry_series::EntrySeries;
use super::extremes::Extremes;
use super::moment::{RowOrigin, SeriesRow};
use super::series::{Series, SeriesColumn};
use super::window_summary::{ColumnStatistics, WindowSummary};
use crate::plan::totals::amount::Amount;
use crate::plan::totals::having::{Columns, ROOTS_COLUMN};

/// The columns of one series, which pushes and truncates them together with its own values.
#[derive(Debug)]
pub(super) struct ColumnTable {
    /// For each value of the outer series, its column and its position there.
    positions: Vec<(u8, u32)>,
    columns: Box<[(Series, Extremes)]>,
    /// The document of each root, because a notification names the documents that leave the window.
    origins: Vec<Option<RowOrigin>>,
    origin_bytes: usize,
    /// The distinct versions of the values, sorted. Truncating does not remove any.
    pub(super) versions: Vec<u64>,
    /// Only for a split block.
    pub(super) entry_series: Option<Box<EntrySeries>>,
}

impl ColumnTable {
    pub(super) fn new(columns: &Columns) -> ColumnTable {
        let columns = columns.kinds().map(|kind| (Series::new(kind), Extremes::default())).collect();
        ColumnTable {
            positions: Vec::new(),
            columns,
            origins: Vec::new(),
            origin_bytes: 0,
            versions: Vec::new(),
            entry_series: None,
        }
    }

    pub(super) fn push(&mut self, time: i64, row: &SeriesRow) {
        let (series, extremes) = &mut self.columns[usize::from(row.column)];
        self.positions.push((row.column, series.len() as u32));
        series.push_without_measures(time, row);
        if let SeriesColumn::Numbers(sums) = series.column() {
            extremes.push(sums, series.len() - 1);
        }
        if usize::from(row.column) == ROOTS_COLUMN {
            self.origin_bytes += row.origin.as_ref().map_or(0, RowOrigin::spilled_bytes);
            self.origins.push(row.origin.clone());
        }
        if let Err(at) = self.versions.binary_search(&row.version) {
            self.versions.insert(at, row.version);
        }
    }

    pub(super) fn truncate(&mut self, length: usize) {
        for (column, at) in self.positions.drain(length..).rev() {
            let (series, extremes) = &mut self.columns[usize::from(column)];
            series.truncate(at as usize);
            extremes.truncate(at as usize);
        }
        let gone = self.origins.drain(self.columns[ROOTS_COLUMN].0.len()..);
        self.origin_bytes -= gone.flatten().map(|origin| origin.spilled_bytes()).sum::<usize>();
    }

    /// Returns the value at a position of the outer series, which alone has its measures.
    pub(super) fn row(&self, at: usize) -> SeriesRow {
        let (column, at) = (self.positions[at].0, self.positions[at].1 as usize);
        let origin = if usize::from(column) == ROOTS_COLUMN { self.origins[at].clone() } else { None };
        SeriesRow { column, origin, ..self.columns[usize::from(column)].0.row(at) }
    }

    pub(super) fn roots(&self) -> &Series {
        &self.columns[ROOTS_COLUMN].0
    }

    /// Encloses the values of a column in all windows that begin between the two `starts`, for a range of versions. The
    /// values from the timestamp `end` on are left out.
    pub(super) fn enclose(&self, column: usize, starts: [i64; 2], since: (u64, u64), end: Option<i64>) -> Enclosure {
        let (series, extremes) = &self.columns[column];
        let position = |time| series.first_at_or_after(time, 0..series.len());
        let end = end.map_or(series.len(), position);
        let from = position(starts[0]).max(series.first_visible(since.0)).min(end);
        let to = position(starts[1]).max(series.all_visible_from(since.1)).min(end);
        let [wide, narrow] = [from, to].map(|start| ColumnStatistics {
            count: end - start,
            total: series.total_from(start) - series.total_from(end),
            scale: 0,
            range: None,
        });
        let mut enclosure = Enclosure { wide, narrow, negative: Amount::ZERO, range: None };
        match series.column() {
            SeriesColumn::Roots => {}
            // A text that is left out may also occur earlier.
            SeriesColumn::Texts(_) => enclosure.wide.total = series.total_from(from),
            SeriesColumn::Numbers(sums) => {
                let ranges =
                    [(from, to), (to, end)].map(|(start, end)| range_of(extremes.candidates(sums, start, end)));
                [enclosure.range, enclosure.narrow.range] = ranges;
                enclosure.wide.range = range_of(ranges.into_iter().flatten().flat_map(<[Amount; 2]>::from));
                enclosure.negative = sums.negative_sum(from..to);
            }
        }
        enclosure
    }

    /// Returns the origins of the roots at `time` that a subscription of version `since` sees, sorted.
    pub(super) fn roots_at(&self, time: i64, since: u64) -> impl Iterator<Item = &RowOrigin> {
        let roots = &self.columns[ROOTS_COLUMN].0;
        let all = (roots.first_at_or_after(time, 0..roots.len())..).take_while(move |at| roots.time(*at) == Some(time));
        all.filter(move |at| roots.version(*at) >= since).filter_map(|at| self.origins[at].as_ref())
    }

    /// Aggregates the values from the timestamp `from` on that a subscription of version `since` sees.
    pub(super) fn summary(&self, from: i64, since: u64, window: i64) -> WindowSummary {
        let columns = self.columns.iter().map(|(series, extremes)| statistics(series, extremes, from, since));
        let roots = &self.columns[ROOTS_COLUMN].0;
        let (start, first_seen) = (roots.first_at_or_after(from, 0..roots.len()), roots.first_visible(since));
        let is_seen = |at: &usize| roots.version(*at) >= since;
        let [before, first] = [(first_seen..start).rfind(is_seen), (start.max(first_seen)..roots.len()).find(is_seen)]
            .map(|at| roots.time(at?));
        let is_fully_observed = before.zip(first).is_some_and(|(before, first)| first - before <= window);
        WindowSummary { columns: columns.collect(), is_fully_observed }
    }

    pub(super) fn memory_bytes(&self) -> usize {
        let columns = self.columns.iter().map(|(series, extremes)| series.memory_bytes() + extremes.memory_bytes());
        size_of::<ColumnTable>()
            + size_of_val(&self.columns[..])
            + columns.sum::<usize>()
            + self.positions.capacity() * size_of::<(u8, u32)>()
            + self.origins.capacity() * size_of::<Option<RowOrigin>>()
            + self.origin_bytes
            + self.entry_series.as_deref().map_or(0, EntrySeries::memory_bytes)
            + self.versions.capacity() * size_of::<u64>()
    }
}

/// The smallest and the largest of some amounts.
fn range_of(all: impl Iterator<Item = Amount>) -> Option<(Amount, Amount)> {
    all.map(|amount| (amount, amount)).reduce(|a, b| (a.0.min(b.0), a.1.max(b.1)))
}

/// Aggregates one column. An `Arrival` without rows supplies the arithmetic, including the *disputed* positions, whose
/// versions must be checked one by one.
fn statistics(series: &Series, extremes: &Extremes, from: i64, since: u64) -> ColumnStatistics {
    let (arrival, start) = (Arrival::new(series, from, &[]), series.first_at_or_after(from, 0..series.len()));
    let disputed = arrival.disputed(start..start, (since, since));
    let seen = || disputed.clone().filter(|at| series.version(*at) >= since);
    let mut range = None;
    if let SeriesColumn::Numbers(sums) = series.column() {
        let all = seen().map(|at| sums.value(at).amount).chain(extremes.candidates(sums, disputed.end, series.len()));
        range = range_of(all);
    }
    ColumnStatistics {
        count: seen().count() + series.len() - disputed.end,
        total: arrival.totals(disputed.clone(), since).0,
        scale: arrival.scale(disputed.clone(), since),
        range,
    }
}
