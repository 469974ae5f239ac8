//! Passing time: fires the timers that are due, in order, and makes notifications of what they find.

use super::deadlines::{Silence, Silences};
use super::evaluate::Link;
use super::population::Population;
use super::publish::{Failure, Outcome, Wanted, tell_fired};
use super::results::Uncertainty;
use super::state::{Found, State};
use super::stream_sets::StreamSetId;
use super::time::timers::{Task, Timer, Until};
use super::time::watermarks::SetTime;
use smallvec::SmallVec;
use std::sync::Arc;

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
pub(super) struct Due {
    timer: Timer,
    set: StreamSetId,
    /// How far time passes for its stream set.
    until: Until,
    /// Whether the watermark passes it, so that no document can change what it finds.
    is_final: bool,
}

/// What a timer found.
#[derive(Debug, Default)]
pub struct Fired {
    /// The id of the document that it is about.
    pub document_id: Option<Arc<str>>,
    /// Results for subscriptions.
    pub found: Vec<Found>,
    /// Those of them that report the pause of a key.
    pub(super) silences: SmallVec<[Silence; 1]>,
    /// Results that chains go on with.
    pub(super) links: Vec<Link>,
    /// Subscriptions that are undecided. [`pass`] fills in the number of the document.
    pub failures: Vec<Failure>,
}

/// Fires what is due, and what that causes to be due, without moving the watermark. Each timer has the budget of a
/// document. Among the timers of one due time, those that publish a stream fire before those that read it.
pub fn pass(population: &Population, state: &mut State, passing: Passing<'_>) -> Outcome {
    let mut outcome = Outcome::default();
    state.follow(population);
    state.totals.renew(population, &mut state.timers);
    while let Some(due) = state.next_timer(passing.reach) {
        if outcome.notifications.len() + outcome.failures.len() + outcome.derived.len() >= passing.limit {
            break;
        }
        fire_ties(population, state, due, &passing, &mut outcome);
    }
    outcome
}

/// Fires a timer and the timers that tie with it. They are about the same document, and so may find the same: that is
/// reported once, and chains go on with all of it at once. The timers of other witnesses of their pauses fire too.
fn fire_ties(population: &Population, state: &mut State, mut due: Due, passing: &Passing<'_>, outcome: &mut Outcome) {
    let (mut chains, mut unpinned, time) = (Fired::default(), Vec::new(), due.timer.due);
    // An unread document at the time of a `NEXT` pair's partner would not be a nearer partner.
    let last_relevant = time - i64::from(matches!(due.timer.task(), Task::Next(_)));
    let is_unread = state.watermarks.is_unread(due.set, last_relevant);
    let mut silences = Silences::default();
    loop {
        state.timers.remove(due.set, due.timer);
        let mut fired = state.fire(population, due);
        if is_unread {
            fired.found.iter_mut().for_each(|found| found.uncertainty = Some(Uncertainty::UnreadInput));
        }
        // What was found refers to these tuples.
        unpinned.append(&mut state.watches.unpinned);
        if !fired.links.is_empty() {
            chains.links.append(&mut fired.links);
            chains.document_id.clone_from(&fired.document_id);
        }
        if fired.silences.is_empty() {
            outcome.add(tell_fired(population, state, fired, time, passing));
        } else {
            silences.add(population, state, due.set, time, fired);
        }
        let tied = state.timers.first_tie(due.set, due.timer);
        let Some(next) = tied.or_else(|| silences.next_timer(state, due.set)) else { break };
        due.timer = next;
    }
    for fired in silences.finish(population, state) {
        outcome.add(tell_fired(population, state, fired, time, passing));
    }
    outcome.add(tell_fired(population, state, chains, time, passing));
    state.watches.forget_reported();
    state.watches.unpinned.append(&mut unpinned);
    state.release_unpinned();
}

impl State {
    /// The timer to fire next, if any is within reach.
    #[inline]
    pub(super) fn next_timer(&self, reach: Reach<'_>) -> Option<Due> {
        let first = self.timers.first()?;
        let furthest = match reach {
            Reach::Advance { time, .. } => time,
            Reach::Targets { others } => {
                // Only a stream set that has a timer before its target counts: there may be many whose time is far behind.
                let targets = self.watermarks.moving().filter_map(|set| {
                    let target = self.watermarks.target(set).filter(|target| first.due <= *target)?;
                    self.timers.first_of(set.id).filter(|own| own.due <= target).map(|_| target)
                });
                targets.chain(others).max()?
            }
        };
        let mut best: Option<(Due, u32)> = None;
        for (timer, id) in self.timers.heads().take_while(|(timer, _)| timer.due <= furthest) {
            if best.is_some_and(|(best, rank)| rank == 0 || best.timer.due < timer.due) {
                break;
            }
            let Some(set) = self.watermarks.set(id) else { continue };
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
        let held_at = self.watermarks.held_at(set);
        let (until, is_final) = match reach {
            Reach::Targets { others } => match self.watermarks.target(set).map(Until::Watermark) {
                Some(own) if own.fires(timer) => (own, true),
                _ => (Until::Watermark(others?.min(held_at)), false),
            },
            Reach::Advance { time, held, only } => {
                let is_held = held.iter().any(|stream| self.watermarks.reaches(Some(stream), set));
                if is_held || only.is_some_and(|only| only.binary_search(&set.id).is_err()) {
                    return None;
                }
                (Until::Advance(time.min(held_at)), false)
            }
        };
        // An earlier timer upstream may still publish a partner.
        let is_earlier = |id: &StreamSetId| {
            self.watches.open_from(&self.timers, &self.watermarks, *id).is_some_and(|due| due < timer.due)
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
        let all =
            self.timers.heads().filter_map(|(first, id)| self.within_reach(first, self.watermarks.set(id)?, reach));
        all.flat_map(|due| self.timers.of(due.set).take_while(move |timer| due.until.fires(*timer))).take(most).count()
    }

    /// Runs the task of a timer that has been removed.
    fn fire(&mut self, population: &Population, Due { timer, until, is_final, .. }: Due) -> Fired {
        match timer.task() {
            Task::Next(watch) | Task::Absence(watch) => self.wake(population, watch, until.time()),
            Task::Total(series) => self.judge_total(population, series, timer.due, is_final),
        }
    }

    /// What a subscription waits for: how many things, and the first `limit` of them, earliest first.
    pub fn pending(&mut self, population: &Population, subscription_id: &str, limit: usize) -> (usize, Vec<Pending>) {
        let Some(subscription) = population.find(subscription_id) else { return (0, Vec::new()) };
        self.follow(population);
        if subscription.total.is_some() {
            return self.pending_totals(population, subscription, limit);
        }
        self.watched_for(population, subscription, limit)
    }
}

/// Something that a subscription waits for.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Pending {
    /// Its due time.
    pub due: i64,
    /// The ids of its documents.
    pub documents: Vec<Arc<str>>,
}
