//! The values of a series whose totals have a [`Having`](crate::plan::having::Having), with a series for each column.

use super::departures::Leaving;
use super::extremes::Extremes;
use super::moment::{Origin, Row};
use super::series::{Column, Series};
use super::step::Step;
use super::summary::{Statistics, Summary};
use crate::plan::amount::Amount;
use crate::plan::having::{Columns, ROOTS};
use smallvec::SmallVec;
use std::ops::RangeInclusive;

#[derive(Debug)]
pub(super) struct Table {
    /// For each value of the whole series, its column and its position there.
    places: Vec<(u8, u32)>,
    columns: Box<[(Series, Extremes)]>,
    /// For each root. A notification names the documents that leave the window.
    origins: Vec<Option<Origin>>,
    origin_bytes: usize,
    /// The versions of the values, and perhaps of values that are gone; sorted.
    pub(super) versions: Vec<u64>,
}

impl Table {
    pub(super) fn new(columns: &Columns) -> Table {
        let columns = columns.kinds().map(|kind| (Series::new(kind), Extremes::default())).collect();
        Table { places: Vec::new(), columns, origins: Vec::new(), origin_bytes: 0, versions: Vec::new() }
    }

    pub(super) fn push(&mut self, time: i64, row: &Row) {
        let (series, extremes) = &mut self.columns[usize::from(row.column)];
        self.places.push((row.column, series.len() as u32));
        series.push(time, row);
        if let Column::Numbers(sums) = series.column() {
            extremes.push(sums, series.len() - 1);
        }
        if usize::from(row.column) == ROOTS {
            self.origin_bytes += row.origin.as_ref().map_or(0, Origin::spilled_bytes);
            self.origins.push(row.origin.clone());
        }
        if let Err(at) = self.versions.binary_search(&row.version) {
            self.versions.insert(at, row.version);
        }
    }

    pub(super) fn truncate(&mut self, length: usize) {
        for (column, at) in self.places.drain(length..).rev() {
            let (series, extremes) = &mut self.columns[usize::from(column)];
            series.truncate(at as usize);
            extremes.truncate(at as usize);
        }
        let gone = self.origins.drain(self.columns[ROOTS].0.len()..);
        self.origin_bytes -= gone.flatten().map(|origin| origin.spilled_bytes()).sum::<usize>();
    }

    /// The value at a position of the whole series.
    pub(super) fn row(&self, at: usize) -> Row {
        let (column, at) = (self.places[at].0, self.places[at].1 as usize);
        let origin = if usize::from(column) == ROOTS { self.origins[at].clone() } else { None };
        Row { column, origin, ..self.columns[usize::from(column)].0.row(at) }
    }

    pub(super) fn roots(&self) -> &Series {
        &self.columns[ROOTS].0
    }

    /// The numbers of each column with some timestamps, whatever their versions.
    pub(super) fn leaving(&self, times: &RangeInclusive<i64>) -> SmallVec<[Leaving; 2]> {
        let leaving = |(series, extremes): &(Series, Extremes)| {
            let Column::Numbers(sums) = series.column() else { return Leaving::default() };
            let [start, end] = [*times.start(), times.end() + 1].map(|time| series.start(time, 0..series.len()));
            Leaving { negative: sums.negative(start..end), range: range_of(extremes.candidates(sums, start, end)) }
        };
        self.columns.iter().map(leaving).collect()
    }

    /// The roots with a timestamp that the subscriptions of a version see, sorted.
    pub(super) fn roots_at(&self, time: i64, since: u64) -> impl Iterator<Item = &Origin> {
        let roots = &self.columns[ROOTS].0;
        let all = (roots.start(time, 0..roots.len())..).take_while(move |at| roots.time(*at) == Some(time));
        all.filter(move |at| roots.version(*at) >= since).filter_map(|at| self.origins[at].as_ref())
    }

    /// What the subscriptions of a version see from a timestamp on.
    pub(super) fn summary(&self, from: i64, since: u64, window: i64) -> Summary {
        let columns = self.columns.iter().map(|(series, extremes)| statistics(series, extremes, from, since));
        let roots = &self.columns[ROOTS].0;
        let (start, first_seen) = (roots.start(from, 0..roots.len()), roots.first_seen(since));
        let is_seen = |at: &usize| roots.version(*at) >= since;
        let [before, first] = [(first_seen..start).rfind(is_seen), (start.max(first_seen)..roots.len()).find(is_seen)]
            .map(|at| roots.time(at?));
        let is_whole = before.zip(first).is_some_and(|(before, first)| first - before <= window);
        Summary { columns: columns.collect(), is_whole }
    }

    pub(super) fn memory_bytes(&self) -> usize {
        let columns = self.columns.iter().map(|(series, extremes)| series.memory_bytes() + extremes.memory_bytes());
        size_of::<Table>()
            + size_of_val(&self.columns[..])
            + columns.sum::<usize>()
            + self.places.capacity() * size_of::<(u8, u32)>()
            + self.origins.capacity() * size_of::<Option<Origin>>()
            + self.origin_bytes
            + self.versions.capacity() * size_of::<u64>()
    }
}

/// The smallest and the largest of some amounts.
fn range_of(all: impl Iterator<Item = Amount>) -> Option<(Amount, Amount)> {
    all.map(|amount| (amount, amount)).reduce(|a, b| (a.0.min(b.0), a.1.max(b.1)))
}

/// What the subscriptions of a version see of a column from a timestamp on.
fn statistics(series: &Series, extremes: &Extremes, from: i64, since: u64) -> Statistics {
    let (step, start) = (Step::new(series, from, &[]), series.start(from, 0..series.len()));
    let disputed = step.disputed(start..start, (since, since));
    let seen = || disputed.clone().filter(|at| series.version(*at) >= since);
    let mut range = None;
    if let Column::Numbers(sums) = series.column() {
        let all = seen().map(|at| sums.value(at).amount).chain(extremes.candidates(sums, disputed.end, series.len()));
        range = range_of(all);
    }
    Statistics {
        count: seen().count() + series.len() - disputed.end,
        total: step.totals(disputed.clone(), since).0,
        scale: step.scale(disputed.clone(), since),
        range,
    }
}
