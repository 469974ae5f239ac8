//! Slides the window of a total with a general `HAVING`, which can become true when values enter or leave.
//!
//! At a timestamp t, a window of length T changes twice: the rows of t *arrive*, and then the values of t − T *depart*.
//! Each change is a *transition*. Departures need timers too, so each evaluated moment (the rows of one timestamp)
//! opens another, possibly empty moment. That lies no later than the next departure which may make a condition true
//! (`departures.rs`).

use super::enclosures::subtree_test;
use super::moment::{Moment, RowOrigin};
use super::state::{SeriesId, TotalState};
use super::table::ColumnTable;
use super::window_summary::WindowSummary;
use crate::plan::totals::groupings::Grouping;
use crate::plan::totals::having::HavingForm;
use crate::plan::totals::having_index::{AggregateChange, HavingEntry, HavingIndex};
use crate::plan::totals::rising_index::TotalCondition;
use crate::state::results::crossing::Crossing;
use crate::state::results::query_result::{QueryResult, ResultDocument};
use crate::time::timers::Timers;
use smallvec::SmallVec;
use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;

/// With one window and at most this many cohorts, summarising each is cheaper than ruling it out.
const FEW_COHORTS: usize = 2;

/// A window, and a cohort of versions.
type Views = SmallVec<[(i64, RangeInclusive<u64>); FEW_COHORTS + 1]>;

/// A change of a window, as the subscriptions of the versions `since` see it.
#[derive(Debug)]
pub(super) struct Transition {
    window: i64,
    since: RangeInclusive<u64>,
    pub(super) before: WindowSummary,
    pub(super) after: WindowSummary,
    pub(super) is_departure: bool,
    /// The timestamp of the documents that arrive or depart.
    time: i64,
}

impl Transition {
    /// Returns the compared values before and after, or `None` for a departure that the form ignores.
    pub(super) fn change(&self, form: &HavingForm) -> Option<AggregateChange> {
        (!self.is_departure || form.watches_departures())
            .then(|| [self.before.comparison_values(form), self.after.comparison_values(form)])
    }

    /// The documents that arrive or depart, by id and then stream.
    pub(super) fn documents(&self, table: &ColumnTable) -> Arc<[ResultDocument]> {
        let mut origins: Vec<&RowOrigin> = table.roots_at(self.time, *self.since.end()).collect();
        origins.dedup_by(|a, b| (&a.id, &a.stream) == (&b.id, &b.stream));
        origins.into_iter().map(|origin| origin.document(self.time)).collect()
    }
}

impl TotalState {
    pub(super) fn table(&self, id: SeriesId) -> &ColumnTable {
        self.entries[id].series.table().expect("a series with columns")
    }

    /// Returns the views in which a moment may make a condition true. The moment must have been appended.
    fn search_views(&mut self, id: SeriesId, time: i64) -> Views {
        let (table, mut views, mut visited) = (self.table(id), BTreeSet::new(), 0);
        let mut add = |entry: &HavingEntry| {
            views.insert((
                entry.condition.window,
                table.versions.partition_point(|version| *version < entry.condition.since),
            ));
            false
        };
        for root in self.grouping(id).having_index.iter().flat_map(HavingIndex::roots) {
            let form = root.form();
            root.search(&mut visited, &mut subtree_test(|range| table.arrival_change(form, range, time)), &mut add);
            root.search(
                &mut visited,
                &mut subtree_test(|range| table.departure_change(form, range, (time, time))),
                &mut add,
            );
        }
        let cohort =
            |at: usize| Some(at.checked_sub(1).map_or(0, |older| table.versions[older] + 1)..=*table.versions.get(at)?);
        let views = views.into_iter().filter_map(|(window, at)| Some((window, cohort(at)?))).collect();
        self.searches += visited;
        views
    }

    /// Appends a moment, sets a timer for the next departure, and returns the transitions at `time`. Departures before
    /// `until` are skipped if they can make no condition true.
    pub(super) fn slide(
        &mut self,
        (id, time): (SeriesId, i64),
        moment: &Moment,
        until: i64,
        timers: &mut Timers,
    ) -> Vec<Transition> {
        let (grouping, length) = (self.grouping(id), self.entries[id].series.len());
        let longest = grouping.thresholds.longest_window();
        let mut versions: Vec<u64> = moment.rows.iter().map(|row| row.version).collect();
        versions.sort_unstable();
        let first_cohorts = cohorts(grouping, [&versions, &self.table(id).versions]).take(FEW_COHORTS + 1);
        let mut views: Views = first_cohorts.map(|since| (longest, since)).collect();
        if views.len() > FEW_COHORTS
            || grouping.having_index.as_ref().is_some_and(|index| index.shortest_window() < longest)
        {
            self.append(id, time, moment);
            views = self.search_views(id, time);
            if !views.is_empty() {
                // The exact summaries before the arrival need the series without the moment.
                self.edit_series(id, |series| series.truncate(length));
            }
        }
        let summary_before = |(window, since): &(i64, RangeInclusive<u64>)| {
            (versions.last() >= Some(since.end()))
                .then(|| self.table(id).summary(time.saturating_sub(*window), *since.end(), *window))
        };
        let summaries: Vec<_> = views.iter().map(summary_before).collect();
        if self.entries[id].series.len() == length {
            self.append(id, time, moment);
        }
        let (table, mut transitions) = (self.table(id), Vec::new());
        for (before, (window, since)) in summaries.into_iter().zip(views) {
            let (from, version) = (time.saturating_sub(window), *since.end());
            let has_departure = table.roots_at(from, version).next().is_some();
            if before.is_none() && !has_departure {
                continue;
            }
            let full = table.summary(from, version, window);
            if let Some(before) = before {
                transitions.push(Transition {
                    window,
                    since: since.clone(),
                    before,
                    after: full.clone(),
                    is_departure: false,
                    time,
                });
            }
            if has_departure {
                let after = WindowSummary { is_fully_observed: true, ..table.summary(from + 1, version, window) };
                transitions.push(Transition { window, since, before: full, after, is_departure: true, time: from });
            }
        }
        if let Some(next) = self.next_departure(id, time, until) {
            self.ensure_timer(id, time + 1..=next, timers);
        }
        transitions
    }

    /// Returns the results of the conditions that the transitions make true, except those already `reported`, and the
    /// number of tree nodes visited. Appends the conditions to `crossed`.
    pub(super) fn satisfied_results(
        &self,
        (id, time): (SeriesId, i64),
        tree: &HavingIndex,
        transitions: &[Transition],
        reported: &[TotalCondition],
        crossed: &mut Vec<TotalCondition>,
    ) -> (Vec<QueryResult>, u64) {
        let (mut results, mut searches) = (Vec::new(), 0);
        for transition in transitions {
            let (mut entries, visited) =
                tree.find(transition.window, &transition.since, |form| transition.change(form));
            searches += visited;
            entries.retain(|entry| reported.binary_search(&entry.condition).is_err());
            if entries.is_empty() {
                continue;
            }
            crossed.extend(entries.iter().map(|entry| entry.condition));
            let (key, documents) = (Arc::<str>::from(&*self.entries[id].key), transition.documents(self.table(id)));
            results.extend(entries.chunk_by(|a, b| a.query == b.query).map(|run| {
                let totals = transition.after.totals(&run[0].having.form);
                let crossing = Arc::new(Crossing { key: key.clone(), totals, documents: documents.clone() });
                QueryResult::of_total(
                    run[0].query,
                    run[0].condition.since..=run[run.len() - 1].condition.since,
                    time,
                    crossing,
                )
            }));
        }
        (results, searches)
    }
}

/// Divides the subscriptions into *cohorts*: ranges of versions that see the same values, and so share a summary.
/// `versions` has two sorted lists with the versions of the values.
fn cohorts(grouping: &Grouping, versions: [&[u64]; 2]) -> impl Iterator<Item = RangeInclusive<u64>> {
    let cohort = move |from: u64| {
        let first = grouping.having_index.as_ref()?.first_version(from)?;
        let last = versions.iter().filter_map(|all| all.get(all.partition_point(|version| *version < first))).min()?;
        Some(first..=*last)
    };
    std::iter::successors(cohort(grouping.thresholds.since()), move |since| cohort(since.end().checked_add(1)?))
}
