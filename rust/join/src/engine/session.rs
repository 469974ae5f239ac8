//! Documents on their way through the joins of a broker: many threads take them apart, one after the other joins them.

use super::Engine;
use super::outcome::Outcome;
use super::passing::{Passing, Reach, pass};
use super::prefetch::{AHEAD, prefetch};
use super::publish::{Message, Wanted, publish};
use super::saved::{Dropped, RestoreError, restore, save};
use crate::extract::alike::SharedWitnesses;
use crate::extract::witnesses::{Published, Witnesses, witnesses};
use crate::operators::deadlines::{Outages, Pauses};
use crate::plan::joins::Joins;
use crate::plan::population::{Population, Worker};
use crate::plan::stream_sets::StreamSetId;
use crate::state::found::Pending;
use crate::state::{Settings, State};
use crate::time::Clocks;
use crate::time::watermarks::Progress;
use sardonyx_document::{Content, Document, DocumentError, Limits};
use sardonyx_index::matcher::{DocumentInput, process_document, process_documents};
use std::sync::{Mutex, MutexGuard, PoisonError};
use xxhash_rust::xxh3::xxh3_64;

/// Something about each of some documents, with their numbers in the batch.
type ByNumber<T> = Vec<(u32, T)>;

/// A document to be published.
#[derive(Clone, Copy, Debug)]
pub struct Given<'a> {
    /// Its number in the batch.
    pub number: u32,
    /// Its text, and its stream.
    pub input: DocumentInput<'a>,
    /// Its id.
    pub id: &'a str,
    /// Its timestamp, in microseconds of UTC; none: the clock of its stream says it.
    pub time: Option<i64>,
    /// When it arrived, see [`Message::arrival`].
    pub arrival: i64,
}

/// How documents are joined.
#[derive(Clone, Copy, Debug)]
pub struct How {
    /// Whether all are one batch, in which none makes another late; else each is a batch of its own.
    pub together: bool,
    /// What is made of what they join with.
    pub wanted: Wanted,
}

/// Why a document can not be taken apart.
#[derive(Clone, Debug)]
pub enum Unreadable {
    /// It is no document.
    Document(DocumentError),
    /// It has no timestamp.
    Timestamp(String),
}

/// Documents taken apart.
#[derive(Debug, Default)]
pub struct TakenApart<'a> {
    /// What they have to join with.
    pub messages: Vec<Message<'a>>,
    /// Those that could not be taken apart, by number.
    pub unreadable: Vec<(u32, Unreadable)>,
}

/// What joins need of the tree of a document.
#[derive(Debug)]
pub struct Extract {
    /// The timestamp that its stream declares, if it declares one.
    time: Option<Result<i64, String>>,
    witnesses: Witnesses<'static>,
}

impl<'a> TakenApart<'a> {
    /// Adds a document with what a population has extracted from it.
    pub fn add(&mut self, population: &Population, given: &Given<'a>, extract: Result<Extract, DocumentError>) {
        let Given { number, id, arrival, input: DocumentInput { stream, now, content, .. }, .. } = *given;
        let Extract { time: declared, witnesses } = match extract {
            Ok(extract) => extract,
            Err(error) => return self.unreadable.push((number, Unreadable::Document(error))),
        };
        match timestamp(given.time, declared) {
            Ok(time) => {
                let (version, digest) = (population.version(), digest_of(content));
                self.messages.push(Message { number, stream, id, time, arrival, now, version, digest, witnesses });
            }
            Err(reason) => self.unreadable.push((number, Unreadable::Timestamp(reason))),
        }
    }
}

/// A document's own timestamp, or else the one that its stream declares.
fn timestamp(own: Option<i64>, declared: Option<Result<i64, String>>) -> Result<i64, String> {
    own.map(Ok).or(declared).unwrap_or_else(|| Err("the document has no timestamp".into()))
}

/// A hash of a document's bytes, which is never [`UNKNOWN_CONTENT`](crate::state::admission::UNKNOWN_CONTENT).
fn digest_of(content: Content<'_>) -> u64 {
    let bytes = match content {
        Content::Bytes(bytes) => bytes,
        Content::Text(text) => text.as_bytes(),
    };
    xxh3_64(bytes).max(1)
}

/// The join state of one run: buffered tuples, timers and totals, in an engine behind a lock.
#[derive(Debug)]
pub struct Session {
    /// Held as long as documents are joined: who only takes documents apart or asks for figures does without it.
    engine: Mutex<Engine>,
    figures: Mutex<Figures>,
    results: bool,
    cost_limit: u64,
    clocks: Clocks,
}

/// Figures of a state, as they were after the last batch.
#[derive(Clone, Debug, Default)]
pub struct Figures {
    /// The largest watermark; none: there was no document yet.
    pub watermark: Option<i64>,
    /// The largest timestamp of a document.
    pub clock: Option<i64>,
    /// The earliest due time.
    pub next_deadline: Option<i64>,
    /// Counters and sizes, by name.
    pub counts: Vec<(&'static str, u64)>,
}

impl Figures {
    fn of(engine: &Engine) -> Figures {
        let counters = engine.state.counters();
        let State { documents, tuples, values, classes, .. } = &engine.state;
        let tuples = tuples.count() + engine.deadlines.watches.packed_count();
        let decisions = &engine.pairs.decisions;
        let (sets, decided) = decisions.counts();
        let mut counts = vec![
            ("join_documents", counters.documents),
            ("join_late_documents", counters.late),
            ("join_repetitions", counters.repetitions),
            ("join_expired_units", counters.expired),
            ("join_pairs", counters.pairs),
            ("join_proofs", counters.proofs),
            ("join_deadlines", (engine.state.timers.count() + engine.deadlines.watches.held.count()) as u64),
            ("join_state_documents", documents.count() as u64),
            ("join_state_units", tuples as u64),
            ("join_state_values", values.count() as u64),
            ("join_state_classes", classes.count() as u64),
            ("join_state_bytes", engine.memory_bytes() as u64),
            ("join_state_quiet_periods", engine.quiet.len() as u64),
            ("join_sets", sets as u64),
            ("join_state_deferred", engine.state.deferred.len() as u64),
            ("join_decisions", decided as u64),
            ("join_decision_bytes", decisions.memory_bytes() as u64),
            ("join_decision_hits", decisions.hits),
            ("join_decision_misses", decisions.misses),
            ("join_decision_clears", decisions.clears),
        ];
        counts.extend(engine.totals.counts());
        let (watermark, clock) = (engine.state.watermarks.highest(), engine.state.watermarks.clock());
        Figures { watermark, clock, next_deadline: engine.deadlines.first_due(&engine.state.timers), counts }
    }
}

/// The time of one stream set, for a runner that advances it.
#[derive(Clone, Debug)]
pub struct StreamSetFigures {
    /// The stream set.
    pub id: StreamSetId,
    /// The streams that its documents may come from; None stands for every stream.
    pub streams: Vec<Option<String>>,
    /// The largest timestamp of these streams.
    pub clock: Option<i64>,
    /// Its watermark.
    pub watermark: Option<i64>,
    /// Its earliest due time.
    pub next_deadline: Option<i64>,
    /// Whether any of its queries is an absence.
    pub has_absences: bool,
}

impl Session {
    /// An empty state.
    pub fn new(settings: Settings, clocks: Clocks) -> Session {
        let Settings { results, cost_limit, .. } = settings;
        let engine = Engine::new(settings);
        Session { figures: Mutex::new(Figures::of(&engine)), engine: Mutex::new(engine), results, cost_limit, clocks }
    }

    fn lock(&self) -> MutexGuard<'_, Engine> {
        self.engine.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The settings.
    pub fn settings(&self) -> Settings {
        self.lock().state.settings.clone()
    }

    /// Figures of the state; does not wait for documents that are being joined.
    pub fn figures(&self) -> Figures {
        self.figures.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn note(&self, engine: &Engine) {
        *self.figures.lock().unwrap_or_else(PoisonError::into_inner) = Figures::of(engine);
    }

    /// Stage 1 for a document whose tree is at hand.
    pub fn extract(
        &self,
        population: &Population,
        worker: &mut Worker,
        document: &Document,
        stream: Option<&str>,
    ) -> Extract {
        let published = Published { document, stream, is_derived: false };
        let witnesses = witnesses(population, worker, published, self.results || population.publishes()).into_owned();
        Extract { time: self.clocks.read(document, stream, population.cost_limit()), witnesses }
    }

    /// The same for a document that other sessions read too; `shared` serves this document alone.
    pub fn extract_shared(
        &self,
        population: &Population,
        document: &Document,
        stream: Option<&str>,
        shared: &mut SharedWitnesses,
    ) -> Extract {
        let published = Published { document, stream, is_derived: false };
        let witnesses = shared.of(population, published, self.results || population.publishes());
        Extract { time: self.clocks.read(document, stream, population.cost_limit()), witnesses }
    }

    /// Stage 1: takes documents apart, on several threads.
    pub fn take_apart<'a>(
        &self,
        population: &Population,
        limits: &Limits,
        given: &[Given<'a>],
        threads: usize,
    ) -> TakenApart<'a> {
        let inputs: Vec<DocumentInput<'_>> = given.iter().map(|given| given.input).collect();
        let extracts = process_documents(
            &inputs,
            limits,
            threads,
            || population.worker(),
            |worker, document, stream| self.extract(population, worker, document, stream),
            |worker| population.give_back(worker),
        );
        let mut taken = TakenApart::default();
        given.iter().zip(extracts).for_each(|(given, extract)| taken.add(population, given, extract));
        taken
    }

    /// Both stages, with the subscriptions of one moment, which `current` gives. `take_apart` does stage 1 with their
    /// joins, and whatever else it has to do with the same trees; they are returned with what that gave.
    pub fn publish<'a, V: AsRef<Population>, T>(
        &self,
        current: impl Fn() -> V,
        mut take_apart: impl FnMut(&V) -> (Vec<Message<'a>>, T),
        how: How,
    ) -> (V, T, Outcome) {
        let mut view = current();
        let (mut messages, mut rest) = take_apart(&view);
        let mut engine = self.lock();
        let latest = current();
        if latest.as_ref().version() != view.as_ref().version() {
            // Somebody registered or removed joins meanwhile. Now the state waits, so it is not done in vain again.
            (messages, rest) = take_apart(&latest);
            view = latest;
        }
        let outcome = self.join_all(view.as_ref(), &mut engine, messages, how);
        (view, rest, outcome)
    }

    /// Stage 2 alone: joins documents that were taken apart before.
    pub fn join(&self, joins: &Joins, messages: Vec<Message<'_>>, how: How) -> Outcome {
        let mut engine = self.lock();
        // The population of this moment: the state may hold what one later than the documents' has found.
        let population = joins.snapshot();
        self.join_all(&population, &mut engine, messages, how)
    }

    fn join_all(
        &self,
        population: &Population,
        engine: &mut Engine,
        mut messages: Vec<Message<'_>>,
        how: How,
    ) -> Outcome {
        let mut total = Outcome::default();
        let length = if how.together { messages.len().max(1) } else { 1 };
        for group in messages.chunks_mut(length.max(AHEAD)) {
            if !how.together && group.len() > 1 {
                prefetch(population, &engine.state, group);
            }
            group.chunks_mut(length).for_each(|batch| publish(population, engine, batch, how.wanted, &mut total));
        }
        self.note(engine);
        total
    }

    /// Fires what is due, with the subscriptions of one moment, which are returned. The watermark does not move.
    pub fn advance<V: AsRef<Population>>(&self, current: impl FnOnce() -> V, passing: Passing<'_>) -> (V, Outcome) {
        let mut engine = self.lock();
        let view = current();
        let outcome = pass(view.as_ref(), &mut engine, passing);
        self.note(&engine);
        (view, outcome)
    }

    /// Replaces the progress of the inputs that are not caught up; returns whether that is a change.
    pub fn report_progress(&self, joins: &Joins, progress: Vec<Progress>) -> bool {
        let mut engine = self.lock();
        engine.follow(&joins.snapshot());
        engine.state.watermarks.report(progress)
    }

    /// Says whether the runner advances each stream set by itself; see [`Settings::has_clock`].
    pub fn use_clock(&self, has_clock: bool) {
        self.lock().state.settings.has_clock = has_clock;
    }

    /// The time of each stream set, by ascending id.
    pub fn stream_sets(&self, joins: &Joins) -> Vec<StreamSetFigures> {
        let (mut engine, population) = (self.lock(), joins.snapshot());
        engine.follow(&population);
        let watermarks = &engine.state.watermarks;
        let all = watermarks.sets().iter().map(|set| StreamSetFigures {
            id: set.id,
            streams: watermarks.inputs(set).map(|stream| stream.map(str::to_owned)).collect(),
            clock: set.clock(),
            watermark: Some(watermarks.of(set.id)).filter(|watermark| *watermark > i64::MIN),
            next_deadline: engine.deadlines.first_due_of(&engine.state.timers, set.id),
            has_absences: population.stream_sets().has_absences(set.id),
        });
        all.collect()
    }

    /// Reads the timestamps of documents as joins do, without touching the state. Gives the documents that have a
    /// timestamp, and the others, by number.
    pub fn timestamps(&self, limits: &Limits, given: &[Given<'_>]) -> (ByNumber<i64>, ByNumber<Unreadable>) {
        let (mut dated, mut unreadable) = (Vec::new(), Vec::new());
        for Given { number, input, time, .. } in given {
            let declared = |document: &Document| self.clocks.read(document, input.stream, self.cost_limit);
            let declared = process_document(input, limits, declared).map_err(Unreadable::Document);
            match declared.and_then(|declared| timestamp(*time, declared).map_err(Unreadable::Timestamp)) {
                Ok(time) => dated.push((*number, time)),
                Err(reason) => unreadable.push((*number, reason)),
            }
        }
        (dated, unreadable)
    }

    /// Begins and ends pauses, and moves frontiers; returns whether that is a change.
    pub fn pause(&self, joins: &Joins, outages: &Outages) -> bool {
        self.lock().pause(&joins.snapshot(), outages)
    }

    /// Looks at the pauses.
    pub fn with_pauses<T>(&self, look: impl FnOnce(&Pauses) -> T) -> T {
        look(&self.lock().deadlines.pauses)
    }

    /// When the first timer is due, once the pauses so far have postponed it.
    pub fn next_due(&self, joins: &Joins) -> Option<i64> {
        self.lock().watching().next_due(&joins.snapshot())
    }

    /// How many timers an advance would fire, counted up to `most`.
    pub fn due_within(&self, reach: Reach<'_>, most: usize) -> usize {
        self.lock().due_within(reach, most)
    }

    /// How many things a subscription waits for, and the first `limit` of them, earliest first.
    pub fn pending(&self, joins: &Joins, subscription_id: &str, limit: usize) -> (usize, Vec<Pending>) {
        let mut engine = self.lock();
        engine.pending(&joins.snapshot(), subscription_id, limit)
    }

    /// The state and what it means, as bytes.
    pub fn save(&self, joins: &Joins) -> Vec<u8> {
        let (mut engine, population) = (self.lock(), joins.snapshot());
        engine.follow(&population);
        save(&engine, &population)
    }

    /// Goes on where a saved state was.
    ///
    /// # Errors
    /// For bytes that [`Self::save`] did not write; nothing has changed then.
    pub fn restore(&self, joins: &Joins, saved: &[u8]) -> Result<Dropped, RestoreError> {
        let mut engine = self.lock();
        let mut fresh = Engine::new(engine.state.settings.clone());
        let mut change = joins.change();
        let dropped = restore(&mut fresh, change.next_mut(), saved)?;
        change.publish();
        *engine = fresh;
        self.note(&engine);
        Ok(dropped)
    }
}
