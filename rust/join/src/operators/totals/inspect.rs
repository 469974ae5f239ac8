//! Shows the state of one total to a user: its open deadlines, and its history for an explanation. A *moment* is the
//! set of rows with one key and timestamp.

use super::TotalOperator;
use super::arrival::Arrival;
use super::moment::{Moment, distinct_documents};
use super::state::SeriesId;
use super::transitions::Transition;
use super::window_summary::WindowSummary;
use crate::plan::patterns::verbatim::verbatim_texts;
use crate::plan::population::Population;
use crate::plan::query::TotalTest;
use crate::plan::subscription::Subscription;
use crate::plan::totals::amount::{Amount, Decimal};
use crate::plan::totals::groupings::{Groupings, block_bounds};
use crate::plan::totals::having::{Having, Level};
use crate::state::results::query_result::PendingResult;
use crate::state::revisions::given_id;
use crate::time::timers::TimerTask;
use std::sync::Arc;

/// The effect of the documents of one key and timestamp on a subscription's total.
#[derive(Clone, Debug)]
pub(crate) struct TotalChange {
    pub(crate) keys: Vec<String>,
    pub(crate) time: i64,
    pub(crate) documents: Vec<Arc<str>>,
    /// Whether the documents leave the window, rather than enter it.
    pub(crate) is_departure: bool,
    /// Whether a comparison cannot hold yet, because the key has not been seen for a whole window.
    pub(crate) is_too_early: bool,
    /// The aggregates as text, and whether they satisfy the condition.
    pub(crate) before: (String, bool),
    pub(crate) after: (String, bool),
}

impl TotalOperator<'_> {
    /// Returns the series and timestamps that have timers in a subscription's grouping, earliest first.
    fn open_moments(&mut self, population: &Population, subscription: &Subscription) -> Vec<(SeriesId, i64)> {
        self.totals.sync_with(population, &mut self.state.timers);
        let Some(grouping) = Groupings::of_query(population, subscription.last_step()) else { return Vec::new() };
        let moments = self.state.timers.iter_set(grouping.stream_set).filter_map(|timer| match timer.task() {
            TimerTask::Total(id) if self.totals.grouping(id).key == grouping.key => Some((id, timer.due)),
            _ => None,
        });
        moments.collect()
    }

    /// Returns how many moments of a total wait for their timers, and the earliest `limit` of them.
    pub(crate) fn pending_totals(
        &mut self,
        population: &Population,
        subscription: &Subscription,
        limit: usize,
    ) -> (usize, Vec<PendingResult>) {
        let (mut count, mut pending) = (0, Vec::new());
        let bounds = block_bounds(population, &population.queries()[subscription.last_step()]);
        for (id, due) in self.open_moments(population, subscription) {
            let rows = self.totals.entries[id].moments.get(due).into_iter().flat_map(|moment| &moment.rows);
            let rows = rows.filter(|row| row.counts_for(subscription.since, &bounds));
            let mut rows: Vec<_> = rows.collect();
            count += usize::from(!rows.is_empty());
            if !rows.is_empty() && pending.len() < limit {
                rows.sort_by_key(|row| &row.origin);
                let documents =
                    distinct_documents(rows.into_iter()).into_iter().map(|origin| origin.id.clone()).collect();
                pending.push(PendingResult { due, documents });
            }
        }
        (count, pending)
    }

    /// Evaluates all open moments in order, without notifying. The population must have only this subscription, with
    /// its thresholds left in its paths. The state is useless afterwards.
    pub(crate) fn trace_changes(&mut self, population: &Population, subscription: &Subscription) -> Vec<TotalChange> {
        let (query, mut changes) = (&population.queries()[subscription.last_step()], Vec::new());
        let Some(total) = &query.key.total else { return changes };
        self.totals.sync_with(population, &mut self.state.timers);
        while let Some(timer) = self.state.timers.first_of(query.stream_set) {
            self.state.timers.remove(query.stream_set, timer);
            let (TimerTask::Total(id), time) = (timer.task(), timer.due) else { continue };
            let Some(moment) = self.totals.take_open_moment(id, time) else { continue };
            match &total.test {
                TotalTest::Rising { threshold, is_strict, .. } => {
                    let least = Amount::least_above(threshold, *is_strict);
                    changes.push(self.rising_change((id, time), &moment, query.key.window, least, subscription.since));
                    self.totals.append(id, time, &moment);
                }
                TotalTest::General(having) => {
                    let mut transitions = Vec::new();
                    self.totals.slide((id, time), time, &mut self.state.timers, |slide, _, series| {
                        transitions = slide.append(series, &moment.rows);
                        slide.next_departure(series.table())
                    });
                    changes.extend(
                        transitions.iter().filter_map(|transition| self.general_change((id, time), transition, having)),
                    );
                }
            }
        }
        changes.sort_by(|a, b| (a.time, &a.keys).cmp(&(b.time, &b.keys)));
        changes
    }

    fn keys(&self, id: SeriesId) -> Vec<String> {
        verbatim_texts(&self.totals.entries[id].key).map(str::to_owned).collect()
    }

    /// Describes a moment of a rising total that must reach `least`. The moment must not be appended yet.
    fn rising_change(
        &self,
        (id, time): (SeriesId, i64),
        moment: &Moment,
        window: i64,
        least: Amount,
        since: u64,
    ) -> TotalChange {
        let series = &self.totals.entries[id].series;
        let arrival = Arrival::new(series, time, &moment.rows);
        let start = series.first_at_or_after(time.saturating_sub(window), 0..series.len());
        let disputed = arrival.disputed(start..start, (since, since));
        let ((before, after), scale) = (arrival.totals(disputed.clone(), since), arrival.scale(disputed, since));
        let shown = |amount: Amount| (Decimal { amount, scale }.to_string(), amount >= least);
        TotalChange {
            keys: self.keys(id),
            time,
            documents: distinct_documents(arrival.rows_since(since))
                .into_iter()
                .map(|origin| origin.id.clone())
                .collect(),
            is_departure: false,
            is_too_early: false,
            before: shown(before),
            after: shown(after),
        }
    }

    /// Returns `None` for a departure that the condition ignores.
    fn general_change(
        &self,
        (id, time): (SeriesId, i64),
        transition: &Transition,
        having: &Having,
    ) -> Option<TotalChange> {
        let (form, [before, after]) = (&having.form, transition.change(&having.form)?);
        let shown = |summary: &WindowSummary, values: &[Option<Level>]| {
            let totals = summary
                .totals(form)
                .into_iter()
                .map(|total| total.map_or("none".to_owned(), |total| total.to_string()));
            (totals.collect::<Vec<_>>().join(", "), form.holds(values, |at| having.levels[at]))
        };
        let waits = |(at, is_below): &(usize, bool)| form.aggregates[*at].0.needs_whole_window(*is_below);
        Some(TotalChange {
            keys: self.keys(id),
            time,
            documents: transition
                .documents(self.totals.table(id))
                .iter()
                .map(|document| given_id(&document.id).into())
                .collect(),
            is_departure: transition.is_departure,
            is_too_early: !transition.after.is_fully_observed && form.comparisons.iter().any(waits),
            before: shown(&transition.before, &before),
            after: shown(&transition.after, &after),
        })
    }
}
