//! Evaluates a general `HAVING` whose block is split. An *entry* is one choice of variants and thresholds.
//!
//! The shared series of a key has each value once, with the measures of its root. A condition is ruled out if
//! no subset of those values satisfies it. An entry with any other condition gets a *copy* of the values that it counts,
//! which is evaluated like the series of a separate block. Copies are not saved.

use super::enclosures::subtree_test;
use super::moment::SeriesRow;
use super::series::Series;
use super::transitions::Slide;
use crate::plan::totals::block_bounds::BlockBounds;
use crate::plan::totals::groupings::Grouping;
use std::collections::{BTreeMap, BTreeSet};

/// The work for a copy and for each value that it takes, in visited tree nodes.
const COPY_SEARCHES: u64 = 10;
const VALUE_SEARCHES: usize = 2;

#[derive(Debug)]
struct SeriesCopy {
    series: Series,
    /// The number of values of the shared series that have been copied or skipped.
    position: usize,
}

impl SeriesCopy {
    fn memory_bytes(&self) -> usize {
        2 * size_of::<(BlockBounds, SeriesCopy)>() + self.series.memory_bytes()
    }
}

/// The copies of one shared series, and their next departures. An entry is identified by its bounds.
#[derive(Debug, Default)]
pub(super) struct EntrySeries {
    copies: BTreeMap<BlockBounds, SeriesCopy>,
    copy_bytes: usize,
    /// The same departures by entry and by time.
    departures: BTreeMap<BlockBounds, i64>,
    queue: BTreeSet<(i64, BlockBounds)>,
    /// The length of the shared series after the last moment. After any other change, all entries are searched again.
    evaluated_length: Option<usize>,
    /// Whether a window may have been fully observed at the last moment.
    may_be_observed: bool,
}

impl EntrySeries {
    pub(super) fn memory_bytes(&self) -> usize {
        size_of::<EntrySeries>() + self.copy_bytes + 4 * self.queue.len() * size_of::<(i64, BlockBounds)>()
    }

    /// Follows the shared series, which keeps the `length` values before `time`.
    pub(super) fn truncate(&mut self, length: usize, time: i64) {
        self.evaluated_length = None;
        for copy in self.copies.values_mut().filter(|copy| copy.position > length) {
            self.copy_bytes -= copy.memory_bytes();
            copy.series.truncate(copy.series.first_at_or_after(time, 0..copy.series.len()));
            copy.position = length;
            self.copy_bytes += copy.memory_bytes();
        }
    }

    /// Removes the departure and the copy of an entry.
    fn take(&mut self, bounds: &BlockBounds) -> Option<SeriesCopy> {
        if let Some(time) = self.departures.remove(bounds) {
            self.queue.remove(&(time, bounds.clone()));
        }
        self.copies.remove(bounds).inspect(|copy| self.copy_bytes -= copy.memory_bytes())
    }
}

/// Returns the sorted entries with a condition that some of the values in the shared series can satisfy. Only the
/// entries that count a value from the position `from` on are of interest.
fn satisfiable_entries(slide: &mut Slide<'_>, shared: &Series, from: usize, may_be_observed: bool) -> Vec<BlockBounds> {
    let mut measures: Vec<_> = (from..shared.len()).filter_map(|at| shared.measures_at(at)).collect();
    measures.dedup();
    let (time, mut found) = (slide.time, Vec::new());
    for root in slide.index.roots() {
        let mut test =
            subtree_test(|views| Some(shared.table().subset_change(root.form(), views, time, may_be_observed)));
        root.search(&mut slide.searches, &mut test, &mut |entry| {
            let bounds = &entry.condition.bounds;
            found.extend(measures.iter().any(|measures| measures.passes(bounds)).then(|| bounds.clone()));
            false
        });
    }
    slide.searches += found.len() as u64;
    found.sort_unstable();
    found.dedup();
    found
}

/// Appends the rows of a moment to the shared series, and calls `evaluate` with the copy and the rows of each entry that
/// may notify. Both functions return the time of the next departure. The kept copies grow by at most `room` bytes.
pub(super) fn slide_entries<'g>(
    slide: &mut Slide<'g>,
    grouping: &'g Grouping,
    shared: &mut Series,
    rows: &[SeriesRow],
    room: usize,
    mut evaluate: impl FnMut(&mut Slide<'_>, &mut Series, &[SeriesRow]) -> Option<i64>,
) -> Option<i64> {
    let (time, length) = (slide.time, shared.len());
    rows.iter().for_each(|row| shared.push(time, row));
    let first_departure = shared.time(0)?.saturating_add(slide.index.shortest_window());
    let (mut entries, may_be_observed) = (shared.entry_series().take().unwrap_or_default(), first_departure <= time);
    let is_current = (entries.evaluated_length, entries.may_be_observed) == (Some(length), may_be_observed);
    (entries.evaluated_length, entries.may_be_observed) = (Some(shared.len()), may_be_observed);
    let due = entries.queue.iter().take_while(|(departure, _)| *departure <= time);
    let mut affected: BTreeSet<BlockBounds> = due.map(|(_, bounds)| bounds.clone()).collect();
    if !is_current || !rows.is_empty() {
        affected.extend(satisfiable_entries(slide, shared, if is_current { length } else { 0 }, may_be_observed));
    }
    if entries.copies.len() > 2 * grouping.entry_indexes.size() {
        affected.extend(entries.copies.keys().filter(|bounds| !grouping.entry_indexes.contains_key(*bounds)).cloned());
    }
    // The next moment may belong to other entries.
    slide.next_moment = None;
    let max_bytes = entries.copy_bytes + room;
    for bounds in affected {
        let (copy, Some(index)) = (entries.take(&bounds), grouping.entry_indexes.get(&bounds)) else { continue };
        let SeriesCopy { mut series, position } =
            copy.unwrap_or_else(|| SeriesCopy { series: Series::for_grouping(&grouping.key), position: 0 });
        let counts = |at: &usize| shared.measures_at(*at).is_some_and(|measures| measures.passes(&bounds));
        let value = |at: usize| Some((shared.time(at)?, shared.table().row(at)));
        (position..length).filter(counts).filter_map(value).for_each(|(time, row)| series.push(time, &row));
        let counted: Vec<SeriesRow> = (length..shared.len()).filter(counts).map(|at| shared.table().row(at)).collect();
        slide.searches += COPY_SEARCHES + (VALUE_SEARCHES * (shared.len() - position)) as u64;
        (slide.index, slide.longest) = (index, index.longest_window());
        if let Some(departure) = evaluate(slide, &mut series, &counted) {
            entries.departures.insert(bounds.clone(), departure);
            entries.queue.insert((departure, bounds.clone()));
        }
        let copy = SeriesCopy { series, position: shared.len() };
        if copy.series.len() > 0 && entries.copy_bytes + copy.memory_bytes() <= max_bytes {
            entries.copy_bytes += copy.memory_bytes();
            entries.copies.insert(bounds, copy);
        }
    }
    let next = entries.queue.first().map(|(departure, _)| *departure);
    *shared.entry_series() = Some(entries);
    next.into_iter().chain((!may_be_observed).then_some(first_departure)).min()
}
