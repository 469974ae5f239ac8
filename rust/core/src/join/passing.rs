//! Passing time: fires the timers that are due, in order, and makes notifications of what they find.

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
    /// Subscriptions that are undecided. [`pass`] fills in the number of the document.
    pub failures: Vec<Failure>,
}

/// Fires what is due, and what that causes to be due, without moving the watermark. Each timer has the budget of a
/// document. Among the timers of one due time, those that publish a stream fire before those that read it.
pub fn pass(population: &Population, state: &mut State, passing: Passing<'_>) -> Outcome {
    let mut outcome = Outcome::default();
    let Some(first) = state.timers.first().filter(|timer| passing.until.fires(*timer)) else { return outcome };
    let mut ranks = Ranks::new(population, state, passing.held);
    let (mut due, mut last) = (first.due, None);
    'time: while let Some((mut timer, rank)) = ranks.first(state, due, passing.until) {
        due = timer.due;
        loop {
            if !last.replace(timer).is_some_and(|last| timer.ties_with(last)) {
                if outcome.notifications.len() + outcome.failures.len() + outcome.derived.len() >= passing.limit {
                    break 'time;
                }
            }
            state.timers.remove(timer);
            let fired = state.fire(population, timer);
            outcome.add(tell_fired(population, state, fired, &passing));
            let mut later = state.timers.after(timer).take_while(|next| next.due == due && passing.until.fires(*next));
            let Some(next) = later.find(|next| ranks.of(state, *next) == Some(rank)) else { break };
            timer = next;
        }
    }
    outcome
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
            Task::Next(_) | Task::Absence(_) => unreachable!("no watch sets a timer"),
            Task::Total(_) => unreachable!("no total sets a timer"),
        }
    }

    /// Runs the task of a timer that has been removed.
    fn fire(&mut self, _population: &Population, timer: Timer) -> Fired {
        match timer.task() {
            Task::Next(_) | Task::Absence(_) => unreachable!("no watch sets a timer"),
            Task::Total(_) => unreachable!("no total sets a timer"),
        }
    }

    /// What a subscription waits for: how many things, and the first `limit` of them, earliest first.
    pub fn pending(&mut self, population: &Population, subscription_id: &str, _limit: usize) -> (usize, Vec<Pending>) {
        let Some(_subscription) = population.find(subscription_id) else { return (0, Vec::new()) };
        (0, Vec::new())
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
