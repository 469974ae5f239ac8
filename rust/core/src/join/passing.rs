//! Passing time: fires the timers that are due, in order, and makes notifications of what they find.

use super::evaluate::Link;
use super::flows::{Flows, Read, reads};
use super::parts::SourceId;
use super::population::Population;
use super::publish::{Failure, Outcome, Wanted, tell_fired};
use super::state::{Found, State};
use super::timers::{Task, Timer, Until};
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use std::collections::BTreeSet;
use std::sync::Arc;

/// How time passes.
#[derive(Clone, Copy, Debug)]
pub struct Passing<'a> {
    /// How far.
    pub until: Until,
    /// The number that the outcome has for the document: that which moves the watermark.
    pub number: u32,
    /// What `current-dateTime()` is in results.
    pub now: i64,
    /// Streams that may lack documents. What reads them, or a stream derived from them, does not fire.
    pub held: &'a [String],
    /// No further timer fires once there are so many notifications, failures and derived documents.
    pub limit: usize,
    /// What is made of what fires.
    pub wanted: Wanted,
}

/// What a timer found.
#[derive(Debug, Default)]
pub struct Fired {
    /// The id of the document that it is about.
    pub document_id: Option<Arc<str>>,
    /// Results for subscriptions.
    pub found: Vec<Found>,
    /// Results that chains go on with.
    pub(super) links: Vec<Link>,
    /// Subscriptions that are undecided. [`pass`] fills in the number of the document.
    pub failures: Vec<Failure>,
}

/// Fires what is due, and what that causes to be due, without moving the watermark. Each timer has the budget of a
/// document. Among the timers of one due time, those that publish a stream fire before those that read it.
pub fn pass(population: &Population, state: &mut State, passing: Passing<'_>) -> Outcome {
    let mut outcome = Outcome::default();
    state.totals.renew(population, &mut state.timers);
    let Some(first) = state.timers.first().filter(|timer| passing.until.fires(*timer)) else { return outcome };
    let mut ranks = Ranks::new(population, state, passing.held);
    let mut due = first.due;
    while let Some((mut timer, rank)) = ranks.first(state, due, passing.until) {
        due = timer.due;
        let mut after = |state: &State, timer| {
            let mut later = state.timers.after(timer).take_while(|next| next.due == due && passing.until.fires(*next));
            later.find(|next| ranks.of(state, *next) == Some(rank))
        };
        loop {
            if outcome.notifications.len() + outcome.failures.len() + outcome.derived.len() >= passing.limit {
                return outcome;
            }
            timer = fire_ties(population, state, timer, &mut after, &passing, &mut outcome);
            let Some(next) = after(state, timer) else { break };
            timer = next;
        }
    }
    outcome
}

/// Fires a timer and those `after` it that tie with it, and gives the last of them. They are about the same document, and
/// so may find the same: that is reported once, and chains go on with all of it at once.
fn fire_ties(
    population: &Population,
    state: &mut State,
    mut timer: Timer,
    after: &mut impl FnMut(&State, Timer) -> Option<Timer>,
    passing: &Passing<'_>,
    outcome: &mut Outcome,
) -> Timer {
    let (mut chains, mut unpinned) = (Fired::default(), Vec::new());
    loop {
        state.timers.remove(timer);
        let mut fired = state.fire(population, timer, passing.until);
        // What was found refers to these tuples.
        unpinned.append(&mut state.watches.unpinned);
        if !fired.links.is_empty() {
            chains.links.append(&mut fired.links);
            chains.document_id.clone_from(&fired.document_id);
        }
        outcome.add(tell_fired(population, state, fired, timer.due, passing));
        let Some(next) = after(state, timer).filter(|next| next.ties_with(timer)) else { break };
        timer = next;
    }
    outcome.add(tell_fired(population, state, chains, timer.due, passing));
    state.watches.forget_reported();
    state.watches.unpinned.append(&mut unpinned);
    state.release_unpinned();
    timer
}

/// Which timers are held, and in which order those of one due time fire.
struct Ranks<'p> {
    population: &'p Population,
    flows: Arc<Flows>,
    /// The streams that are held, and those derived from them.
    held: BTreeSet<Read>,
    known: HashMap<[SourceId; 2], Option<u32>, FixedState>,
}

impl<'p> Ranks<'p> {
    fn new(population: &'p Population, state: &mut State, held: &[String]) -> Ranks<'p> {
        let flows = state.flows(population);
        let mut held: BTreeSet<Read> = held.iter().map(|stream| Some(stream.as_str().into())).collect();
        if !held.is_empty() {
            held.insert(None);
            held.extend(flows.downstream(held.clone()).into_iter().map(Some));
        }
        Ranks { population, flows, held, known: HashMap::default() }
    }

    /// Whether all timers have the rank zero.
    fn are_equal(&self) -> bool {
        self.held.is_empty() && !self.population.publishes()
    }

    /// The largest depth of the streams that a timer's task reads; None if one of them is held.
    fn of(&mut self, state: &State, timer: Timer) -> Option<u32> {
        if self.are_equal() {
            return Some(0);
        }
        *self.known.entry(state.sources_of(timer.task())).or_insert_with_key(|sources| {
            let streams = reads(self.population, *sources);
            let is_held = streams.iter().any(|stream| self.held.contains(stream));
            (!is_held).then(|| streams.iter().map(|stream| self.flows.depth(stream)).max().unwrap_or(0))
        })
    }

    /// The timer to fire first of those that are due at a time or later, and its rank.
    fn first(&mut self, state: &State, since: i64, until: Until) -> Option<(Timer, u32)> {
        let mut best: Option<(Timer, u32)> = None;
        for timer in state.timers.since(since).take_while(|timer| until.fires(*timer)) {
            if best.is_some_and(|(best, rank)| rank == 0 || best.due < timer.due) {
                break;
            }
            if let Some(rank) = self.of(state, timer).filter(|rank| best.is_none_or(|(_, best)| *rank < best)) {
                best = Some((timer, rank));
            }
        }
        best
    }
}

impl State {
    /// The flows of a population; they are remembered for its version.
    pub(super) fn flows(&mut self, population: &Population) -> Arc<Flows> {
        if self.flows.version != population.version() {
            self.flows = Arc::new(Flows::new(population));
        }
        self.flows.clone()
    }

    /// The sources that a task reads.
    fn sources_of(&self, task: Task) -> [SourceId; 2] {
        match task {
            Task::Next(watch) | Task::Absence(watch) => self.watched_sources(watch),
            Task::Total(series) => [self.totals.source(series); 2],
        }
    }

    /// Runs the task of a timer that has been removed.
    fn fire(&mut self, population: &Population, timer: Timer, until: Until) -> Fired {
        let (Until::Watermark(now) | Until::Advance(now)) = until;
        match timer.task() {
            Task::Next(watch) | Task::Absence(watch) => self.wake(population, watch, now),
            Task::Total(series) => {
                self.judge_total(population, series, timer.due, matches!(until, Until::Watermark(_)))
            }
        }
    }

    /// What a subscription waits for: how many things, and the first `limit` of them, earliest first.
    pub fn pending(&mut self, population: &Population, subscription_id: &str, limit: usize) -> (usize, Vec<Pending>) {
        let Some(subscription) = population.find(subscription_id) else { return (0, Vec::new()) };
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
