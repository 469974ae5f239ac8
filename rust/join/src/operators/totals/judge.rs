//! Judging a moment when time has passed it, and telling what waits to be judged.

use super::Counting;
use super::crossings::Crossed;
use super::filtered::SlidingTotals;
use super::ledger::SeriesId;
use super::moment::{Moment, documents};
use super::step::Step;
use super::subjects::Subjects;
use super::summary::Summary;
use super::transitions::Transition;
use crate::operators::fired::Fired;
use crate::plan::amount::{Amount, Decimal};
use crate::plan::groupings::{Groupings, block_bounds};
use crate::plan::having::{Having, Level};
use crate::plan::population::Population;
use crate::plan::query::{Subscription, Test};
use crate::plan::threshold_tree::{BlockBounds, NO_BOUNDS};
use crate::plan::whole::whole_texts;
use crate::state::crossing::Crossing;
use crate::state::found::{Failure, Found, FoundDocument, Pending, Reason};
use crate::time::timers::Task;
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use smallvec::SmallVec;
use std::sync::Arc;

/// What the documents of one key and timestamp do to the total of a subscription.
#[derive(Clone, Debug)]
pub struct Judgement {
    /// The values of the keys.
    pub keys: Vec<String>,
    /// When it is due.
    pub time: i64,
    /// The ids of the documents.
    pub documents: Vec<Arc<str>>,
    /// Whether they leave the window, rather than enter it.
    pub is_departure: bool,
    /// Whether a comparison waits for a whole window afterwards.
    pub is_too_early: bool,
    /// The aggregates before that, and whether they satisfy the condition.
    pub before: (String, bool),
    /// The same afterwards.
    pub after: (String, bool),
}

/// The results of the conditions that a step has crossed.
fn found(step: &Step<'_>, key: &str, crossed: &[Crossed]) -> Vec<Found> {
    let key: Arc<str> = key.into();
    // By the version from which on rows are seen, and the bounds that they must pass.
    let mut seen: HashMap<(u64, BlockBounds), Arc<[FoundDocument]>, FixedState> = HashMap::default();
    let mut last: Option<((u64, BlockBounds), Arc<Crossing>)> = None;
    // One result serves the subscriptions of a query that were registered one after the other, and are told the same.
    let agree = |a: &Crossed, b: &Crossed| {
        (a.query, a.rank + 1, a.total) == (b.query, b.rank, b.total) && b.condition.since <= step.versions.0
    };
    let found = crossed.chunk_by(agree).map(|run| {
        let Crossed { condition, query, total, .. } = run[0];
        // A single row counts for all that it has taken past their thresholds.
        let bounds = if step.rows.len() == 1 { NO_BOUNDS } else { condition.bounds };
        let view = (condition.since.max(step.versions.0), bounds);
        let known = last.take().filter(|(former, crossing)| (*former, crossing.totals[0]) == (view, Some(total)));
        let (_, crossing) = last.insert(known.unwrap_or_else(|| {
            let documents = seen.entry(view).or_insert_with(|| {
                let rows = step.rows.iter().filter(|row| row.counts_for(view.0, &condition.bounds));
                documents(rows).into_iter().map(|origin| origin.document(step.time)).collect()
            });
            let totals = SmallVec::from_buf([Some(total)]);
            (view, Arc::new(Crossing { key: key.clone(), totals, documents: documents.clone() }))
        }));
        Found::of_total(query, condition.since..=run[run.len() - 1].condition.since, step.time, crossing.clone())
    });
    found.collect()
}

impl Counting<'_> {
    /// Judges the moment of a timer. `is_final`: the watermark passes it, so that it gets no further document.
    /// `until`: how far time passes.
    pub(crate) fn judge_total(
        &mut self,
        population: &Population,
        id: SeriesId,
        time: i64,
        until: i64,
        is_final: bool,
    ) -> Fired {
        let Some(moment) = self.totals.take(id, time) else { return Fired::default() };
        let (grouping, key) = (self.totals.grouping(id), &self.totals.entries[id].key);
        let is_judged = self
            .state
            .partition
            .as_ref()
            .is_none_or(|partition| partition.judges_total(grouping.stream_set, key, time));
        let found = if grouping.havings.is_some() {
            self.judge_table((id, time), moment, until, is_judged, is_final)
        } else {
            self.judge_rise(id, time, moment, is_judged, is_final)
        };
        let document_id = found.first().and_then(|own| own.named_documents().last()).map(|last| last.id.clone());
        Fired { failures: self.incomplete(population, id, time, &found), document_id, found, ..Fired::default() }
    }

    /// Appends and closes a moment of totals that ask whether a count or sum rises.
    fn judge_rise(&mut self, id: SeriesId, time: i64, moment: Moment, is_judged: bool, is_final: bool) -> Vec<Found> {
        let (has_bounds, mut known) = (self.totals.grouping(id).has_bounds(), SlidingTotals::default());
        if has_bounds {
            self.totals.edit(id, |series| series.swap_totals(&mut known));
        }
        let (entry, thresholds) = (&self.totals.entries[id], &self.totals.grouping(id).thresholds);
        let (step, mut crossed) = (Step::new(&entry.series, time, &moment.rows), Vec::new());
        let (searches, outlook) =
            if is_judged { thresholds.find(&step, self.totals.version, &mut known, &mut crossed) } else { (0, None) };
        crossed.retain(|one| moment.reported.binary_search(&one.condition).is_err());
        let found = if crossed.is_empty() { Vec::new() } else { found(&step, &entry.key, &crossed) };
        drop(step);
        self.totals.searches += searches;
        if has_bounds {
            self.totals.edit(id, |series| series.swap_totals(&mut known));
        }
        if let Some(outlook) = outlook {
            self.totals.entries[id].series.outlook = Some(Box::new(outlook));
        }
        self.totals.append(id, time, &moment);
        self.totals.close(id, time, moment, crossed.iter().map(|one| one.condition), is_final);
        found
    }

    /// The same for totals with any other condition.
    fn judge_table(
        &mut self,
        (id, time): (SeriesId, i64),
        moment: Moment,
        until: i64,
        is_judged: bool,
        is_final: bool,
    ) -> Vec<Found> {
        let (transitions, mut crossed) =
            (self.totals.slide((id, time), &moment, until, &mut self.state.timers), Vec::new());
        let tree = self.totals.grouping(id).havings.as_ref().filter(|_| is_judged);
        let satisfied = |tree| self.totals.satisfied((id, time), tree, &transitions, &moment.reported, &mut crossed);
        let (found, searches) = tree.map(satisfied).unwrap_or_default();
        self.totals.searches += searches;
        self.totals.close(id, time, moment, crossed, is_final);
        found
    }

    /// A failure for each subscription whose total has crossed its threshold while its window may lack a document.
    fn incomplete(&mut self, population: &Population, id: SeriesId, time: i64, found: &[Found]) -> Vec<Failure> {
        if self.state.possible_losses.is_empty() || found.is_empty() {
            return Vec::new();
        }
        let grouping = self.totals.grouping(id).clone();
        let (subjects, mut failures) = (Subjects::of(population, &grouping), Vec::new());
        for found in found {
            let query = &population.queries()[found.query];
            let all = query.subscriptions.iter().map(|number| &population.subscriptions()[*number]);
            let (key, times) = (&self.totals.entries[id].key, time.saturating_sub(query.key.window)..=time);
            let loss = subjects.find(&self.state.possible_losses, key, times.clone()).or_else(|| {
                let total = all.clone().next().filter(|_| grouping.has_bounds())?;
                let written = self.totals.written_subjects.entry(found.query);
                written.or_insert_with(|| Subjects::as_written(population, total)).find(
                    &self.state.possible_losses,
                    key,
                    times,
                )
            });
            let Some(loss) = loss else { continue };
            let reason = Reason::Incomplete(loss.excess(&self.state.settings));
            let told = all.filter(|own| (found.since..=found.version).contains(&own.since));
            failures.extend(told.map(|own| Failure::new(0, own.id.clone(), reason.clone()).of_total(found)));
        }
        failures.sort_by(|a, b| a.subscription_id.cmp(&b.subscription_id));
        failures
    }

    /// The open moments of a subscription's grouping, earliest first.
    fn open_moments(&mut self, population: &Population, subscription: &Subscription) -> Vec<(SeriesId, i64)> {
        self.totals.renew(population, &mut self.state.timers);
        let Some(grouping) = Groupings::of_query(population, subscription.last_step()) else { return Vec::new() };
        let moments = self.state.timers.of(grouping.stream_set).filter_map(|timer| match timer.task() {
            Task::Total(id) if self.totals.grouping(id).key == grouping.key => Some((id, timer.due)),
            _ => None,
        });
        moments.collect()
    }

    /// How many keys and timestamps of a total wait for time to pass, and the first `limit` of them.
    pub(crate) fn pending_totals(
        &mut self,
        population: &Population,
        subscription: &Subscription,
        limit: usize,
    ) -> (usize, Vec<Pending>) {
        let (mut count, mut pending) = (0, Vec::new());
        let bounds = block_bounds(population, &population.queries()[subscription.last_step()]);
        for (id, due) in self.open_moments(population, subscription) {
            let rows =
                self.totals.moments[&(id, due)].rows.iter().filter(|row| row.counts_for(subscription.since, &bounds));
            let mut rows: Vec<_> = rows.collect();
            count += usize::from(!rows.is_empty());
            if !rows.is_empty() && pending.len() < limit {
                rows.sort_by_key(|row| &row.origin);
                let documents = documents(rows.into_iter()).into_iter().map(|origin| origin.id.clone()).collect();
                pending.push(Pending { due, documents });
            }
        }
        (count, pending)
    }

    /// Judges all that is open of a total, in the order of time, without notifying. For a state that serves only to
    /// explain this subscription, with its thresholds as written: the state is of no use afterwards.
    pub fn judgements(&mut self, population: &Population, subscription: &Subscription) -> Vec<Judgement> {
        let (query, mut judgements) = (&population.queries()[subscription.last_step()], Vec::new());
        let Some(total) = &query.key.total else { return judgements };
        self.totals.renew(population, &mut self.state.timers);
        while let Some(timer) = self.state.timers.first_of(query.stream_set) {
            self.state.timers.remove(query.stream_set, timer);
            let (Task::Total(id), time) = (timer.task(), timer.due) else { continue };
            let Some(moment) = self.totals.take(id, time) else { continue };
            match &total.test {
                Test::Rises { threshold, is_strict, .. } => {
                    let least = Amount::least_above(threshold, *is_strict);
                    judgements.push(self.rise((id, time), &moment, query.key.window, least, subscription.since));
                    self.totals.append(id, time, &moment);
                }
                Test::Holds(having) => {
                    let transitions = self.totals.slide((id, time), &moment, time, &mut self.state.timers);
                    judgements.extend(transitions.iter().filter_map(|own| self.transition((id, time), own, having)));
                }
            }
        }
        judgements.sort_by(|a, b| (a.time, &a.keys).cmp(&(b.time, &b.keys)));
        judgements
    }

    fn keys(&self, id: SeriesId) -> Vec<String> {
        whole_texts(&self.totals.entries[id].key).map(str::to_owned).collect()
    }

    /// What a moment that is not appended does to a count or sum which is to reach `least`.
    fn rise(&self, (id, time): (SeriesId, i64), moment: &Moment, window: i64, least: Amount, since: u64) -> Judgement {
        let series = &self.totals.entries[id].series;
        let step = Step::new(series, time, &moment.rows);
        let start = series.start(time.saturating_sub(window), 0..series.len());
        let disputed = step.disputed(start..start, (since, since));
        let ((before, after), scale) = (step.totals(disputed.clone(), since), step.scale(disputed, since));
        let shown = |amount: Amount| (Decimal { amount, scale }.to_string(), amount >= least);
        Judgement {
            keys: self.keys(id),
            time,
            documents: documents(step.rows_since(since)).into_iter().map(|origin| origin.id.clone()).collect(),
            is_departure: false,
            is_too_early: false,
            before: shown(before),
            after: shown(after),
        }
    }

    /// What a transition does to a condition; None if that is not judged at it.
    fn transition(&self, (id, time): (SeriesId, i64), transition: &Transition, having: &Having) -> Option<Judgement> {
        let (form, [before, after]) = (&having.form, transition.change(&having.form)?);
        let shown = |summary: &Summary, values: &[Option<Level>]| {
            let totals =
                summary.totals(form).into_iter().map(|own| own.map_or("none".to_owned(), |own| own.to_string()));
            (totals.collect::<Vec<_>>().join(", "), form.holds(values, |at| having.levels[at]))
        };
        let waits = |(at, is_below): &(usize, bool)| form.aggregates[*at].0.needs_whole_window(*is_below);
        Some(Judgement {
            keys: self.keys(id),
            time,
            documents: transition.documents(self.totals.table(id)).iter().map(|own| own.id.clone()).collect(),
            is_departure: transition.is_departure,
            is_too_early: !transition.after.is_whole && form.comparisons.iter().any(waits),
            before: shown(&transition.before, &before),
            after: shown(&transition.after, &after),
        })
    }
}
