//! Passing time: fires the timers that are due, in order, and makes notifications of what they find.

use super::Engine;
use super::attempts::{tell_fired, tell_released};
use super::outcome::Outcome;
use super::publish::Wanted;
use crate::operators::deadlines::{Outages, Silences};
use crate::operators::fired::Fired;
use crate::plan::population::Population;
use crate::plan::stream_sets::StreamSetId;
use crate::state::found::{Pending, Uncertainty};
use crate::state::reported::ReportedAbsence;
use crate::time::timers::{Task, Timer, Until};
use crate::time::watermarks::SetTime;

/// How far time passes for each stream set. No timer fires past an input that holds its stream set.
#[derive(Clone, Copy, Debug)]
pub enum Reach<'a> {
    /// The watermarks are about to move to their targets.
    Targets {
        /// A watermark up to which the timers of all stream sets fire, as in an advance.
        others: Option<i64>,
    },
    /// An advance, which moves no watermark.
    Advance {
        /// What is due before this time fires.
        time: i64,
        /// Streams that may lack documents. What reads them, or a stream derived from them, does not fire.
        held: &'a [String],
        /// The stream sets that it is for, sorted; None for all.
        only: Option<&'a [StreamSetId]>,
    },
}

impl Reach<'_> {
    /// An advance of all stream sets.
    pub fn advance(time: i64) -> Reach<'static> {
        Reach::Advance { time, held: &[], only: None }
    }
}

/// How time passes.
#[derive(Clone, Copy, Debug)]
pub struct Passing<'a> {
    /// How far.
    pub reach: Reach<'a>,
    /// The number that the outcome has for the document: that which moves the watermark.
    pub number: u32,
    /// What `current-dateTime()` is in results.
    pub now: i64,
    /// No further timer fires once there are so many notifications, failures and derived documents.
    pub limit: usize,
    /// What is made of what fires.
    pub wanted: Wanted,
}

/// A timer that is about to fire.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Due {
    timer: Timer,
    set: StreamSetId,
    /// How far time passes for its stream set.
    until: Until,
    /// Whether the watermark passes it, so that no document can change what it finds.
    is_final: bool,
}

/// Fires what is due, and what that causes to be due, without moving the watermark. Each timer has the budget of a
/// document. Among the timers of one due time, those that publish a stream fire before those that read it.
pub fn pass(population: &Population, engine: &mut Engine, passing: Passing<'_>) -> Outcome {
    let mut outcome = Outcome::default();
    engine.follow(population);
    engine.totals.renew(population, &mut engine.state.timers);
    engine.quiet.renew(population, &mut engine.state.timers);
    while let Some(due) = engine.next_timer(passing.reach) {
        if outcome.notifications.len() + outcome.failures.len() + outcome.derived.len() >= passing.limit {
            break;
        }
        if due.timer.task() == Task::Quiet {
            release(population, engine, due, &passing, &mut outcome);
        } else {
            fire_ties(population, engine, due, &passing, &mut outcome);
        }
    }
    outcome
}

/// Notifies of the results that quiet periods have held until a timer.
fn release(population: &Population, engine: &mut Engine, due: Due, passing: &Passing<'_>, outcome: &mut Outcome) {
    let is_unread = engine.state.watermarks.is_unread(due.set, due.timer.due);
    for (mut notification, keys) in engine.quiet.release(due.set, due.timer.due, &mut engine.state.timers) {
        if is_unread {
            notification.uncertainty = Some(Uncertainty::UnreadInput);
        }
        outcome.add(tell_released(population, engine, &notification, &keys, passing));
    }
}

/// Fires a timer and the timers that tie with it. They are about the same document, and so may find the same: that is
/// reported once, and chains go on with all of it at once. The timers of other witnesses of their pauses fire too.
fn fire_ties(population: &Population, engine: &mut Engine, mut due: Due, passing: &Passing<'_>, outcome: &mut Outcome) {
    let (mut chains, mut unpinned, time) = (Fired::default(), Vec::new(), due.timer.due);
    // An unread document at the time of a `NEXT` pair's partner would not be a nearer partner.
    let last_relevant = time - i64::from(matches!(due.timer.task(), Task::Next(_)));
    let is_unread = engine.state.watermarks.is_unread(due.set, last_relevant);
    let mut silences = Silences::default();
    loop {
        engine.state.timers.remove(due.set, due.timer);
        let mut fired = engine.fire(population, due);
        if is_unread {
            fired.found.iter_mut().for_each(|found| found.uncertainty = Some(Uncertainty::UnreadInput));
            fired.links.iter_mut().for_each(|link| link.is_uncertain = true);
        }
        // What was found refers to these tuples.
        unpinned.append(&mut engine.deadlines.watches.unpinned);
        if !fired.links.is_empty() {
            chains.links.append(&mut fired.links);
            chains.document_id.clone_from(&fired.document_id);
        }
        if fired.silences.is_empty() {
            outcome.add(tell_fired(population, engine, fired, time, passing));
        } else {
            silences.add(population, &engine.watching(), due.set, time, fired);
        }
        let tied = engine.state.timers.first_tie(due.set, due.timer);
        let Some(next) = tied.or_else(|| silences.next_timer(&engine.watching(), due.set)) else { break };
        due.timer = next;
    }
    for fired in silences.finish(population, &mut engine.watching(), due.is_final) {
        outcome.add(tell_fired(population, engine, fired, time, passing));
    }
    outcome.add(tell_fired(population, engine, chains, time, passing));
    engine.deadlines.watches.forget_reported();
    engine.deadlines.watches.unpinned.append(&mut unpinned);
    engine.watching().release_unpinned();
}

impl Engine {
    /// The timer to fire next, if any is within reach.
    #[inline]
    pub(crate) fn next_timer(&self, reach: Reach<'_>) -> Option<Due> {
        let first = self.state.timers.first()?;
        let furthest = match reach {
            Reach::Advance { time, .. } => time,
            Reach::Targets { others } => {
                // Only a stream set that has a timer before its target counts: there may be many whose time is far behind.
                let targets = self.state.watermarks.moving().filter_map(|set| {
                    let target = self.state.watermarks.target(set).filter(|target| first.due <= *target)?;
                    self.state.timers.first_of(set.id).filter(|own| own.due <= target).map(|_| target)
                });
                targets.chain(others).max()?
            }
        };
        let mut best: Option<(Due, u32)> = None;
        for (timer, id) in self.state.timers.heads().take_while(|(timer, _)| timer.due <= furthest) {
            if best.is_some_and(|(best, rank)| rank == 0 || best.timer.due < timer.due) {
                break;
            }
            let Some(set) = self.state.watermarks.set(id) else { continue };
            if best.is_none_or(|(_, rank)| set.rank < rank)
                && let Some(due) = self.within_reach(timer, set, reach)
            {
                best = Some((due, set.rank));
            }
        }
        best.map(|(due, _)| due)
    }

    /// How the first timer of a stream set fires, if it does.
    fn within_reach(&self, timer: Timer, set: &SetTime, reach: Reach<'_>) -> Option<Due> {
        let held_at = self.state.watermarks.held_at(set);
        let (until, is_final) = match reach {
            Reach::Targets { others } => match self.state.watermarks.target(set).map(Until::Watermark) {
                Some(own) if own.fires(timer) => (own, true),
                _ => (Until::Watermark(others?.min(held_at)), false),
            },
            Reach::Advance { time, held, only } => {
                let is_held = held.iter().any(|stream| self.state.watermarks.reaches(Some(stream), set));
                if is_held || only.is_some_and(|only| only.binary_search(&set.id).is_err()) {
                    return None;
                }
                (Until::Advance(time.min(held_at)), false)
            }
        };
        // An earlier timer upstream may still publish a partner.
        let is_earlier = |id: &StreamSetId| {
            self.deadlines.open_from(&self.state.timers, &self.state.watermarks, *id).is_some_and(|due| due < timer.due)
        };
        (until.fires(timer) && !set.upstream.iter().any(is_earlier)).then_some(Due {
            timer,
            set: set.id,
            until,
            is_final,
        })
    }

    /// How many timers an advance would fire, counted up to `most`.
    pub fn due_within(&self, reach: Reach<'_>, most: usize) -> usize {
        let all = self
            .state
            .timers
            .heads()
            .filter_map(|(first, id)| self.within_reach(first, self.state.watermarks.set(id)?, reach));
        all.flat_map(|due| self.state.timers.of(due.set).take_while(move |timer| due.until.fires(*timer)))
            .take(most)
            .count()
    }

    /// Runs the task of a timer that has been removed.
    fn fire(&mut self, population: &Population, Due { timer, until, is_final, .. }: Due) -> Fired {
        match timer.task() {
            Task::Absence(watch) if !is_final => {
                let fired = self.watching().wake(population, watch, until.time());
                for (found, key) in fired.found.iter().zip(&fired.absent_keys) {
                    let Some(absence) = ReportedAbsence::new(found, key) else { continue };
                    match &mut self.state.partition {
                        Some(partition) => partition.store_absence(population, &absence, found),
                        None => self.deadlines.reported.insert(population, &self.state, absence),
                    }
                }
                fired
            }
            Task::Next(watch) | Task::Absence(watch) => self.watching().wake(population, watch, until.time()),
            Task::Total(series) => self.counting().judge_total(population, series, timer.due, until.time(), is_final),
            Task::Quiet => unreachable!("that timer ties with no other"),
        }
    }

    /// Begins and ends pauses, and moves frontiers; returns whether that has changed anything that an answer may depend on.
    pub(crate) fn pause(&mut self, population: &Population, outages: &Outages) -> bool {
        self.follow(population);
        let fired_until =
            self.state.watermarks.lowest().map(|lowest| self.deadlines.fired_until(&self.state.timers, lowest));
        self.watching().pause(population, outages, fired_until)
    }

    /// What a subscription waits for: how many things, and the first `limit` of them, earliest first.
    pub fn pending(&mut self, population: &Population, subscription_id: &str, limit: usize) -> (usize, Vec<Pending>) {
        let Some(subscription) = population.find(subscription_id) else { return (0, Vec::new()) };
        self.follow(population);
        self.quiet.renew(population, &mut self.state.timers);
        let (count, mut pending) = if subscription.total.is_some() {
            self.counting().pending_totals(population, subscription, limit)
        } else {
            self.watching().watched_for(population, subscription, limit)
        };
        let shown = pending.len();
        pending.extend(self.quiet.pending(subscription));
        let count = count + pending.len() - shown;
        pending.sort_by_key(|own| own.due);
        pending.truncate(limit);
        (count, pending)
    }
}
