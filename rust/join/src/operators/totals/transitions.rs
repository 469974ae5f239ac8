//! Judging the moments of totals with a [`Having`](crate::plan::having::Having), which values that leave can satisfy too.
//!
//! At a timestamp t, the window changes twice: the rows of t *arrive*, and then the values of t − T *depart*. A series
//! has an open moment, which may have no rows, no later than its next departure that [may make a condition
//! true](super::departures). Each moment opens the next such one.

use super::ledger::{Ledger, SeriesId};
use super::moment::{Moment, Origin};
use super::summary::Summary;
use super::table::Table;
use crate::plan::groupings::Grouping;
use crate::plan::having::Form;
use crate::plan::having_tree::{Change, HavingTree};
use crate::plan::threshold_tree::Condition;
use crate::state::crossing::Crossing;
use crate::state::found::{Found, FoundDocument};
use crate::time::timers::Timers;
use std::ops::RangeInclusive;
use std::sync::Arc;

/// A change of a window, as the subscriptions of some versions see it.
#[derive(Debug)]
pub(super) struct Transition {
    pub(super) since: RangeInclusive<u64>,
    pub(super) before: Summary,
    pub(super) after: Summary,
    pub(super) is_departure: bool,
    /// The timestamp of the documents that arrive or depart.
    time: i64,
}

impl Transition {
    /// What it means for a form; None if the form is not judged.
    pub(super) fn change(&self, form: &Form) -> Option<Change> {
        (!self.is_departure || form.watches_departures())
            .then(|| [self.before.compared(form), self.after.compared(form)])
    }

    /// The documents that arrive or depart, by id and then stream.
    pub(super) fn documents(&self, table: &Table) -> Arc<[FoundDocument]> {
        let mut origins: Vec<&Origin> = table.roots_at(self.time, *self.since.end()).collect();
        origins.dedup_by(|a, b| (&a.id, &a.stream) == (&b.id, &b.stream));
        origins.into_iter().map(|origin| origin.document(self.time)).collect()
    }
}

impl Ledger {
    pub(super) fn table(&self, id: SeriesId) -> &Table {
        self.entries[id].series.table().expect("a series with columns")
    }

    /// Appends a moment that was taken, and opens the moment of the next departure. Gives what changes at the timestamp.
    /// Departures before `until` are skipped if they can make no condition true.
    pub(super) fn slide(
        &mut self,
        (id, time): (SeriesId, i64),
        moment: &Moment,
        until: i64,
        timers: &mut Timers,
    ) -> Vec<Transition> {
        let (window, table) = (self.grouping(id).thresholds.longest_window(), self.table(id));
        let from = time.saturating_sub(window);
        let mut versions: Vec<u64> = moment.rows.iter().map(|row| row.version).collect();
        versions.sort_unstable();
        let newest_row = versions.last().copied();
        let cohorts: Vec<_> = cohorts(self.grouping(id), [&versions, &table.versions])
            .map(|since| ((newest_row >= Some(*since.end())).then(|| table.summary(from, *since.end(), window)), since))
            .collect();
        self.append(id, time, moment);
        let (table, mut transitions) = (self.table(id), Vec::new());
        for (before, since) in cohorts {
            let version = *since.end();
            let has_departure = table.roots_at(from, version).next().is_some();
            if before.is_none() && !has_departure {
                continue;
            }
            let full = table.summary(from, version, window);
            if let Some(before) = before {
                transitions.push(Transition {
                    since: since.clone(),
                    before,
                    after: full.clone(),
                    is_departure: false,
                    time,
                });
            }
            if has_departure {
                let after = Summary { is_whole: true, ..table.summary(from + 1, version, window) };
                transitions.push(Transition { since, before: full, after, is_departure: true, time: from });
            }
        }
        let end = self.moment_after(id, time).map_or(until, |next| next.min(until));
        if let Some(next) = self.next_to_depart(id, from, end.saturating_sub(window)) {
            self.wake(id, time + 1..=next.saturating_add(window), timers);
        }
        transitions
    }

    /// The results of the conditions that some transitions make true, unless the moment has `reported` them. Adds these
    /// conditions to `crossed`, and gives the number of nodes that were visited too.
    pub(super) fn satisfied(
        &self,
        (id, time): (SeriesId, i64),
        tree: &HavingTree,
        transitions: &[Transition],
        reported: &[Condition],
        crossed: &mut Vec<Condition>,
    ) -> (Vec<Found>, u64) {
        let (mut found, mut searches) = (Vec::new(), 0);
        for transition in transitions {
            let (mut entries, visited) = tree.find(&transition.since, |form| transition.change(form));
            searches += visited;
            entries.retain(|own| reported.binary_search(&own.condition).is_err());
            if entries.is_empty() {
                continue;
            }
            crossed.extend(entries.iter().map(|own| own.condition));
            let (key, documents) = (Arc::<str>::from(&*self.entries[id].key), transition.documents(self.table(id)));
            found.extend(entries.chunk_by(|a, b| a.query == b.query).map(|run| {
                let totals = transition.after.totals(&run[0].having.form);
                let crossing = Arc::new(Crossing { key: key.clone(), totals, documents: documents.clone() });
                Found::of_total(
                    run[0].query,
                    run[0].condition.since..=run[run.len() - 1].condition.since,
                    time,
                    crossing,
                )
            }));
        }
        (found, searches)
    }
}

/// The ranges of versions that have subscriptions, and whose subscriptions see the same values, given the sorted versions
/// of these values.
pub(super) fn cohorts(grouping: &Grouping, versions: [&[u64]; 2]) -> impl Iterator<Item = RangeInclusive<u64>> {
    let cohort = move |from: u64| {
        let first = grouping.havings.as_ref()?.first_version(from)?;
        let last = versions.iter().filter_map(|all| all.get(all.partition_point(|own| *own < first))).min()?;
        Some(first..=*last)
    };
    std::iter::successors(cohort(grouping.thresholds.since()), move |since| cohort(since.end().checked_add(1)?))
}
