//! Slides the window of a total with a general `HAVING`, which can become true when values enter or leave.
//!
//! At a timestamp t, a window of length T changes twice: the rows of t *arrive*, and then the values of t − T *depart*.
//! Each change is a *transition*. Departures need timers too, so each evaluated moment (the rows of one timestamp)
//! opens another, possibly empty moment. That lies no later than the next departure which may make a condition true
//! (`departures.rs`).

use super::enclosures::subtree_test;
use super::moment::{RowOrigin, SeriesRow};
use super::series::Series;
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
type Views = SmallVec<(i64, RangeInclusive<u64>), { FEW_COHORTS + 1 }>;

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

/// The evaluation of one moment for some conditions that count the same rows.
pub(super) struct Slide<'g> {
    pub(super) index: &'g HavingIndex,
    /// At least the longest window of the conditions, and at most their oldest version.
    pub(super) longest: i64,
    since: u64,
    pub(super) time: i64,
    /// The time up to which timers are being fired. Earlier departures are skipped if they can make no condition true.
    pub(super) until: i64,
    pub(super) next_moment: Option<i64>,
    /// The number of tree nodes visited.
    pub(super) searches: u64,
}

impl TotalState {
    pub(super) fn table(&self, id: SeriesId) -> &ColumnTable {
        self.entries[id].series.table()
    }

    /// Runs `evaluate`, which appends the moment at `time` and returns the time of the next departure, and sets a timer for
    /// that departure.
    pub(super) fn slide(
        &mut self,
        (id, time): (SeriesId, i64),
        until: i64,
        timers: &mut Timers,
        evaluate: impl for<'g> FnOnce(&mut Slide<'g>, &'g Grouping, &mut Series) -> Option<i64>,
    ) {
        let (grouping, next_moment) = (self.grouping(id).clone(), self.moment_after(id, time));
        let index = grouping.having_index.as_ref().expect("a general HAVING");
        let (longest, since) = (grouping.thresholds.longest_window(), grouping.thresholds.since());
        let mut slide = Slide { index, longest, since, time, until, next_moment, searches: 0 };
        let next = self.edit_series(id, |series| evaluate(&mut slide, &grouping, series));
        self.searches += slide.searches;
        self.trim_when_expired(id);
        if let Some(next) = next {
            self.ensure_timer(id, time + 1..=next, timers);
        }
    }
}

/// The conditions that one transition makes true.
pub(super) struct SatisfiedConditions {
    pub(super) entries: Vec<HavingEntry>,
    summary: WindowSummary,
    documents: Arc<[ResultDocument]>,
}

impl SatisfiedConditions {
    pub(super) fn results(&self, key: &str, time: i64) -> impl Iterator<Item = QueryResult> {
        let key = Arc::<str>::from(key);
        let mut last: Option<(&HavingForm, Arc<Crossing>)> = None;
        self.entries.chunk_by(|a, b| a.query == b.query).map(move |run| {
            let form = &run[0].having.form;
            let known = last.take().filter(|(former, _)| former.aggregates == form.aggregates);
            let (_, crossing) = last.insert(known.unwrap_or_else(|| {
                let totals = self.summary.totals(form);
                (form, Arc::new(Crossing { key: key.clone(), totals, documents: self.documents.clone() }))
            }));
            QueryResult::of_total(
                run[0].query,
                run[0].condition.since..=run[run.len() - 1].condition.since,
                time,
                crossing.clone(),
            )
        })
    }
}

impl Slide<'_> {
    /// Returns the views in which the moment may make a condition true. The moment must have been appended.
    fn search_views(&mut self, table: &ColumnTable) -> Views {
        let (time, mut views, mut visited) = (self.time, BTreeSet::new(), 0);
        let mut add = |entry: &HavingEntry| {
            views.insert((
                entry.condition.window,
                table.versions.partition_point(|version| *version < entry.condition.since),
            ));
            false
        };
        for root in self.index.roots() {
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

    /// Appends the rows of the moment, and returns its transitions.
    pub(super) fn append(&mut self, series: &mut Series, rows: &[SeriesRow]) -> Vec<Transition> {
        let (time, longest, length) = (self.time, self.longest, series.len());
        let mut versions: Vec<u64> = rows.iter().map(|row| row.version).collect();
        versions.sort_unstable();
        let first_cohorts =
            cohorts(self.index, self.since, [&versions, &series.table().versions]).take(FEW_COHORTS + 1);
        let mut views: Views = first_cohorts.map(|since| (longest, since)).collect();
        if views.len() > FEW_COHORTS || self.index.shortest_window() < longest {
            rows.iter().for_each(|row| series.push(time, row));
            views = self.search_views(series.table());
            if !views.is_empty() {
                // The exact summaries before the arrival need the series without the moment.
                series.truncate(length);
            }
        }
        let summary_before = |(window, since): &(i64, RangeInclusive<u64>)| {
            (versions.last() >= Some(since.end()))
                .then(|| series.table().summary(time.saturating_sub(*window), *since.end(), *window))
        };
        let summaries: Vec<_> = views.iter().map(summary_before).collect();
        if series.len() == length {
            rows.iter().for_each(|row| series.push(time, row));
        }
        let (table, mut transitions) = (series.table(), Vec::new());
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
        transitions
    }

    /// Returns the conditions that a transition makes true, except those already `reported`.
    pub(super) fn satisfied(
        &mut self,
        table: &ColumnTable,
        transition: Transition,
        reported: &[TotalCondition],
    ) -> Option<SatisfiedConditions> {
        let (mut entries, visited) =
            self.index.find(transition.window, &transition.since, |form| transition.change(form));
        self.searches += visited;
        entries.retain(|entry| reported.binary_search(&entry.condition).is_err());
        (!entries.is_empty()).then(|| SatisfiedConditions {
            entries: entries.into_iter().cloned().collect(),
            documents: transition.documents(table),
            summary: transition.after,
        })
    }
}

/// Divides the subscriptions into *cohorts*: ranges of versions that see the same values, and so share a summary.
/// `versions` has two sorted lists with the versions of the values.
fn cohorts(index: &HavingIndex, oldest: u64, versions: [&[u64]; 2]) -> impl Iterator<Item = RangeInclusive<u64>> {
    let cohort = move |from: u64| {
        let first = index.first_version(from)?;
        let last = versions.iter().filter_map(|all| all.get(all.partition_point(|version| *version < first))).min()?;
        Some(first..=*last)
    };
    std::iter::successors(cohort(oldest), move |since| cohort(since.end().checked_add(1)?))
}
