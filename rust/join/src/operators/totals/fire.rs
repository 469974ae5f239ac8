//! Fires the timer of a total: evaluates the *moment* (the rows of one key and timestamp), and appends it to its
//! series.
//!
//! A total notifies when its condition turns from false to true. After an advance, further rows can still arrive for
//! the same timestamp. The moment is then evaluated again, and remembers the conditions that it has reported.

use super::TotalOperator;
use super::arrival::Arrival;
use super::crossings::CrossedCondition;
use super::entry_series::slide_entries;
use super::losses::LossSubjects;
use super::moment::{Moment, SeriesRow, distinct_documents};
use super::series::Series;
use super::sliding::SlidingTotals;
use super::state::SeriesId;
use super::transitions::Slide;
use crate::operators::timer_output::TimerOutput;
use crate::plan::population::Population;
use crate::plan::totals::block_bounds::BlockBounds;
use crate::state::results::crossing::Crossing;
use crate::state::results::failure::{Failure, FailureReason};
use crate::state::results::query_result::{QueryResult, ResultDocument, Uncertainty};
use crate::state::uncertainty::possible_losses::variant_subject;
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use smallvec::SmallVec;
use std::sync::Arc;

/// The work of a moment, and of each node or summary of its search, for the statistics.
const MOMENT_COST: u64 = 50;
const SEARCH_COST: u64 = 5;

/// Builds the results for the crossed conditions. Equal crossings and lists of documents are shared.
fn crossing_results(arrival: &Arrival<'_>, key: &str, crossed: &[CrossedCondition]) -> Vec<QueryResult> {
    let key: Arc<str> = key.into();
    // The documents to name, by the minimum version and the bounds that their rows must have.
    let mut seen: HashMap<(u64, BlockBounds), Arc<[ResultDocument]>, FixedState> = HashMap::default();
    let mut last: Option<((u64, BlockBounds), Arc<Crossing>)> = None;
    // One result serves consecutive versions of a query that see the same rows and the same total.
    let agree = |a: &CrossedCondition, b: &CrossedCondition| {
        (a.query, a.rank + 1, a.total) == (b.query, b.rank, b.total) && b.condition.since <= arrival.versions.0
    };
    let results = crossed.chunk_by(agree).map(|run| {
        let CrossedCondition { ref condition, query, total, .. } = run[0];
        // A single row must have passed the bounds of every condition that it has crossed.
        let bounds = if arrival.rows.len() == 1 { BlockBounds::default() } else { condition.bounds.clone() };
        let view = (condition.since.max(arrival.versions.0), bounds);
        let known = last.take().filter(|(former, crossing)| *former == view && crossing.totals[0] == Some(total));
        let (_, crossing) = last.insert(known.unwrap_or_else(|| {
            let documents = seen.entry(view.clone()).or_insert_with(|| {
                let rows = arrival.rows.iter().filter(|row| row.counts_for(view.0, &condition.bounds));
                distinct_documents(rows).into_iter().map(|origin| origin.document(arrival.time)).collect()
            });
            let totals = SmallVec::from([Some(total)]);
            (view, Arc::new(Crossing { key: key.clone(), totals, documents: documents.clone() }))
        }));
        QueryResult::of_total(
            query,
            condition.since..=run[run.len() - 1].condition.since,
            arrival.time,
            crossing.clone(),
        )
    });
    results.collect()
}

impl TotalOperator<'_> {
    /// Evaluates the moment of a series at `time`. `until` is the time up to which timers are being fired. `is_final`
    /// says that the watermark passes the moment, so that it gets no further rows.
    pub(crate) fn fire_total(
        &mut self,
        population: &Population,
        id: SeriesId,
        time: i64,
        until: i64,
        is_final: bool,
    ) -> TimerOutput {
        let Some(moment) = self.totals.take_open_moment(id, time) else { return TimerOutput::default() };
        let (grouping, key) = (self.totals.grouping(id), &self.totals.entries[id].key);
        let is_evaluated = self
            .state
            .partition
            .as_ref()
            .is_none_or(|partition| partition.evaluates_total(grouping.stream_set, key, time));
        let searches = self.totals.searches;
        let mut results = if grouping.having_index.is_some() {
            self.fire_general((id, time), moment, until, is_evaluated, is_final)
        } else {
            self.fire_rising(id, time, moment, is_evaluated, is_final)
        };
        self.state.add_work(MOMENT_COST + SEARCH_COST * (self.totals.searches - searches));
        let document_id =
            results.first().and_then(|result| result.named_documents().last()).map(|last| last.id.clone());
        TimerOutput {
            failures: self.mark_incomplete(population, id, time, &mut results),
            document_id,
            results,
            ..TimerOutput::default()
        }
    }

    /// Handles rising totals. Unless `is_evaluated`, the rows are only appended, as when a bucket replays earlier
    /// batches.
    fn fire_rising(
        &mut self,
        id: SeriesId,
        time: i64,
        moment: Moment,
        is_evaluated: bool,
        is_final: bool,
    ) -> Vec<QueryResult> {
        let (has_bounds, mut sliding) = (self.totals.grouping(id).has_bounds(), SlidingTotals::default());
        if has_bounds {
            self.totals.edit_series(id, |series| series.swap_totals(&mut sliding));
        }
        let (entry, thresholds) = (&self.totals.entries[id], &self.totals.grouping(id).thresholds);
        let (arrival, mut crossed) = (Arrival::new(&entry.series, time, &moment.rows), Vec::new());
        let searches = if is_evaluated { thresholds.find(&arrival, &mut sliding, &mut crossed) } else { 0 };
        crossed.retain(|crossing| moment.reported.binary_search(&crossing.condition).is_err());
        let results = if crossed.is_empty() { Vec::new() } else { crossing_results(&arrival, &entry.key, &crossed) };
        drop(arrival);
        self.totals.searches += searches;
        if has_bounds {
            self.totals.edit_series(id, |series| series.swap_totals(&mut sliding));
        }
        self.totals.append(id, time, &moment);
        self.totals.close_moment(id, time, moment, crossed.iter().map(|crossing| crossing.condition.clone()), is_final);
        results
    }

    /// Handles totals with a general `HAVING`.
    fn fire_general(
        &mut self,
        (id, time): (SeriesId, i64),
        moment: Moment,
        until: i64,
        is_evaluated: bool,
        is_final: bool,
    ) -> Vec<QueryResult> {
        let mut satisfied = Vec::new();
        let mut evaluate = |slide: &mut Slide<'_>, series: &mut Series, rows: &[SeriesRow]| {
            let transitions = slide.append(series, rows).into_iter().filter(|_| is_evaluated);
            satisfied
                .extend(transitions.filter_map(|change| slide.satisfied(series.table(), change, &moment.reported)));
            slide.next_departure(series.table())
        };
        let room = self.state.settings.state_bytes.saturating_sub(self.totals.memory_bytes());
        self.totals.slide((id, time), until, &mut self.state.timers, |slide, grouping, series| {
            if grouping.has_bounds() {
                slide_entries(slide, grouping, series, &moment.rows, room, evaluate)
            } else {
                evaluate(slide, series, &moment.rows)
            }
        });
        let crossed = satisfied.iter().flat_map(|conditions| &conditions.entries).map(|entry| entry.condition.clone());
        self.totals.close_moment(id, time, moment, crossed, is_final);
        satisfied.iter().flat_map(|conditions| conditions.results(&self.totals.entries[id].key, time)).collect()
    }

    /// Marks the results whose window may lack a document because of a limit, and returns a failure for each of their
    /// subscriptions.
    fn mark_incomplete(
        &mut self,
        population: &Population,
        id: SeriesId,
        time: i64,
        found: &mut [QueryResult],
    ) -> Vec<Failure> {
        if self.state.possible_losses.is_empty() || found.is_empty() {
            return Vec::new();
        }
        let grouping = self.totals.grouping(id).clone();
        let (subjects, mut failures) = (LossSubjects::of(population, &grouping), Vec::new());
        for found in found {
            let query = &population.queries()[found.query];
            let subscriptions = query.subscriptions.iter().map(|number| &population.subscriptions()[*number]);
            let key = &*self.totals.entries[id].key;
            let times = time.saturating_sub(query.key.window)..=time;
            let find = |subject| self.state.find_loss(population, subject, &query.key.bounds, &times);
            let loss = subjects.find(key, find).or_else(|| {
                let total = subscriptions
                    .clone()
                    .next()
                    .filter(|_| grouping.has_bounds() || grouping.having_index.is_some())?;
                if !query.references.written_paths.is_empty() {
                    return query.references.variants.iter().find_map(|id| find(variant_subject(population, *id)));
                }
                self.totals.loss_aliases.as_mut()?.of(population, total).find(key, find)
            });
            let Some(loss) = loss else { continue };
            found.uncertainty = Some(Uncertainty::UnreadInput);
            let reason = FailureReason::Incomplete(loss.exceeded_limit(&self.state.settings));
            let notified =
                subscriptions.filter(|subscription| (found.since..=found.version).contains(&subscription.since));
            failures.extend(
                notified.map(|subscription| Failure::new(0, subscription.id.clone(), reason.clone()).of_result(found)),
            );
        }
        failures.sort_by(|a, b| a.subscription_id.cmp(&b.subscription_id));
        failures
    }
}
