//! The thread-safe entry point through which runners publish documents, advance time, and save the state.
//!
//! Extraction (stage 1 in Hong et al.) needs no lock, and runs on many threads. Joining (stage 2) holds the lock of the
//! engine.

use super::Engine;
use super::firing::{FiringScope, TimerRun, fire_timers};
use super::outcome::{Outcome, Warning};
use super::prefetch::{PREFETCH_DOCUMENTS, prefetch_documents};
use super::publish::{ExtractedDocument, OutputOptions, publish};
use super::remarks::RemarkLog;
use super::saved::state::save;
use crate::extract::witnesses::{PublishedDocument, RootTexts, Witnesses, extract_witnesses};
use crate::plan::population::{Population, Worker};
use crate::plan::registration::registry::Joins;
use crate::plan::streams::stream_sets::StreamSetId;
use crate::state::State;
use crate::state::results::query_result::PendingResult;
use crate::state::settings::Settings;
use crate::time::TimestampPaths;
use crate::time::event_times::EventTime;
use crate::time::forms::TimeForm;
use crate::time::holds::Progress;
use crate::time::pauses::{Outages, Pauses};
use sardonyx_document::timestamps::TimeZone;
use sardonyx_document::{Content, Document, DocumentError, Limits};
use sardonyx_index::matcher::{DocumentInput, process_document, process_documents};
use std::sync::{Mutex, MutexGuard, PoisonError};
use xxhash_rust::xxh3::xxh3_64;

/// Values that each belong to the document with a number in the batch.
pub type ByNumber<T> = Vec<(u32, T)>;

/// An unparsed document with its metadata.
#[derive(Clone, Copy, Debug)]
pub struct InputDocument<'a> {
    /// The position in the batch.
    pub number: u32,
    pub input: DocumentInput<'a>,
    pub id: &'a str,
    /// The explicit timestamp. Without it, the stream's timestamp path must find one.
    pub time: Option<i64>,
    /// How the explicit timestamp was written.
    pub form: TimeForm,
    /// See [`ExtractedDocument::is_undated`].
    pub is_undated: bool,
    /// See [`ExtractedDocument::arrival`].
    pub arrival: i64,
    /// A hash of the path of the file after which the document is named, or 0.
    pub place: u64,
}

#[derive(Clone, Copy, Debug)]
pub struct BatchOptions {
    /// Whether the documents are one batch, in which none makes another late. Otherwise time moves after each document.
    pub together: bool,
    pub output: OutputOptions,
}

#[derive(Clone, Debug)]
pub enum ExtractionError {
    /// The document cannot be parsed.
    Document(DocumentError),
    /// The timestamp is missing or unreadable.
    Timestamp(String),
}

#[derive(Debug, Default)]
pub struct ExtractedBatch<'a> {
    pub documents: Vec<ExtractedDocument<'a>>,
    pub unreadable: Vec<(u32, ExtractionError)>,
}

/// Everything that joins read from a parsed document, so that its tree can be dropped.
#[derive(Debug)]
pub struct Extraction {
    /// The result of the stream's timestamp path, if it has one.
    time: Option<EventTime>,
    /// The zone of the stream's local times.
    zone: Option<TimeZone>,
    witnesses: Witnesses<'static>,
}

impl<'a> ExtractedBatch<'a> {
    /// Adds a document to `documents` or, if it has an error, to `unreadable`. A possible partner whose time cannot be
    /// used goes to both, so that it marks absences.
    pub fn add(
        &mut self,
        population: &Population,
        given: &InputDocument<'a>,
        extract: Result<Extraction, DocumentError>,
    ) {
        let InputDocument { number, id, arrival, input: DocumentInput { stream, now, content, .. }, .. } = *given;
        let Extraction { time: declared, zone, mut witnesses } = match extract {
            Ok(extract) => extract,
            Err(error) => return self.unreadable.push((number, ExtractionError::Document(error))),
        };
        let mut time = event_time(given, declared, zone.as_ref());
        if time.is_missing && witnesses.concerns_no_join() {
            return;
        }
        // Several times, or a path that was meant for the document, matter only if a join reads it.
        if let Some(fault) = time.fault.take().filter(|_| time.form.is_refused() || !witnesses.tuples.is_empty()) {
            self.unreadable.push((number, ExtractionError::Timestamp(fault)));
            if !time.form.is_refused() {
                time = EventTime::unreadable(None);
            }
        }
        if time.form.is_refused() && (witnesses.tuples.is_empty() || !population.has_deadlines()) {
            return;
        }
        witnesses.form = time.form;
        self.documents.push(ExtractedDocument {
            number,
            stream,
            id,
            time: time.time,
            is_undated: given.is_undated,
            arrival,
            now,
            version: population.version(),
            digest: digest_of(content) ^ given.place,
            place: given.place,
            witnesses,
        });
    }
}

fn event_time(given: &InputDocument<'_>, declared: Option<EventTime>, zone: Option<&TimeZone>) -> EventTime {
    let explicit = given.time.map(|time| EventTime::given(time, given.form, zone));
    explicit.or(declared).unwrap_or_else(|| EventTime::unreadable(Some("the document has no timestamp".into())))
}

/// Hashes the content. The result is never zero, which stands for unknown content.
pub fn digest_of(content: Content<'_>) -> u64 {
    let bytes = match content {
        Content::Bytes(bytes) => bytes,
        Content::Text(text) => text.as_bytes(),
    };
    xxh3_64(bytes).max(1)
}

/// The join state of one runner: an engine behind a lock. The subscriptions are kept separately, in [`Joins`].
#[derive(Debug)]
pub struct Session {
    /// Locked while documents are joined. The other fields let extraction and statistics do without this lock.
    engine: Mutex<Engine>,
    statistics: Mutex<Statistics>,
    results: bool,
    cost_limit: u64,
    timestamp_paths: TimestampPaths,
    remarks: Mutex<RemarkLog>,
}

/// A snapshot of the engine's statistics after the last batch or advance.
#[derive(Clone, Debug, Default)]
pub struct Statistics {
    /// The largest watermark, or `None` before the first document.
    pub watermark: Option<i64>,
    /// The largest timestamp of a document.
    pub clock: Option<i64>,
    /// The lateness that applies to all streams together.
    pub lateness: i64,
    pub next_deadline: Option<i64>,
    pub counts: Vec<(&'static str, u64)>,
}

impl Statistics {
    fn of(engine: &Engine) -> Statistics {
        let counters = engine.state.counters();
        let State { documents, tuples, values, classes, .. } = &engine.state;
        let tuples = tuples.count() + engine.absences.watches.packed_count();
        let decisions = &engine.pairs.decisions;
        let (sets, decided) = decisions.counts();
        let mut counts = vec![
            ("join_documents", counters.documents),
            ("join_late_documents", counters.late),
            ("join_repetitions", counters.repetitions),
            ("join_expired_units", counters.expired),
            ("join_pairs", counters.pairs),
            ("join_proofs", counters.proofs),
            ("join_work", engine.state.work.load(std::sync::atomic::Ordering::Relaxed)),
            ("join_time_steps", engine.state.watermarks.steps),
            ("join_deadlines", (engine.state.timers.count() + engine.absences.waiting.held_timers.count()) as u64),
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
        let next_deadline = engine.absences.waiting.first_due(&engine.state.timers);
        Statistics { watermark, clock, lateness: engine.state.watermarks.overall_lateness(), next_deadline, counts }
    }
}

/// The time of one stream set, for a runner that advances it.
#[derive(Clone, Debug)]
pub struct StreamSetStatus {
    pub id: StreamSetId,
    /// The streams that the set's documents may come from. `None` stands for every stream.
    pub streams: Vec<Option<String>>,
    /// The largest timestamp of these streams.
    pub clock: Option<i64>,
    pub watermark: Option<i64>,
    /// An advance of this stream set fires nothing before this time.
    pub next_deadline: Option<i64>,
    pub has_absences: bool,
    /// Whether its documents have stated dates, and no time of day.
    pub has_only_dates: bool,
    pub lateness: i64,
    /// The streams in which its root paths have occurred. `None` stands for the documents without a stream.
    pub found_streams: Vec<Option<String>>,
    pub family: StreamSetId,
}

impl Session {
    pub fn new(settings: Settings, timestamp_paths: TimestampPaths) -> Session {
        let Settings { results, cost_limit, .. } = settings;
        let engine = Engine::new(settings);
        Session {
            statistics: Mutex::new(Statistics::of(&engine)),
            engine: Mutex::new(engine),
            results,
            cost_limit,
            timestamp_paths,
            remarks: Mutex::default(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, Engine> {
        self.engine.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn settings(&self) -> Settings {
        self.lock().state.settings.clone()
    }

    /// Does not wait for documents that are being joined.
    pub fn statistics(&self) -> Statistics {
        self.statistics.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn update_statistics(&self, engine: &Engine) {
        *self.statistics.lock().unwrap_or_else(PoisonError::into_inner) = Statistics::of(engine);
    }

    /// Extracts a document that the caller has parsed.
    pub fn extract(
        &self,
        population: &Population,
        worker: &mut Worker,
        document: &Document,
        stream: Option<&str>,
    ) -> Extraction {
        self.extract_shared(population, worker, document, stream, &mut RootTexts::default())
    }

    /// Like [`Self::extract`], for a document that other sessions read too. `shared` must serve only this document.
    pub fn extract_shared(
        &self,
        population: &Population,
        worker: &mut Worker,
        document: &Document,
        stream: Option<&str>,
        shared: &mut RootTexts,
    ) -> Extraction {
        let published = PublishedDocument { document, stream, is_derived: false };
        let texts = (self.results || population.publishes()).then_some(shared);
        let witnesses = extract_witnesses(population, worker, published, texts).into_owned();
        let time = self.timestamp_paths.read(document, stream, population.cost_limit());
        Extraction { time, zone: self.timestamp_paths.zone_of(stream).cloned(), witnesses }
    }

    /// Parses and extracts documents on several threads.
    pub fn extract_batch<'a>(
        &self,
        population: &Population,
        limits: &Limits,
        given: &[InputDocument<'a>],
        threads: usize,
    ) -> ExtractedBatch<'a> {
        let inputs: Vec<DocumentInput<'_>> = given.iter().map(|given| given.input).collect();
        let extracts = process_documents(
            &inputs,
            limits,
            threads,
            || population.worker(),
            |worker, document, stream| self.extract(population, worker, document, stream),
            |worker| population.return_worker(worker),
        );
        let mut batch = ExtractedBatch::default();
        given.iter().zip(extracts).for_each(|(given, extract)| batch.add(population, given, extract));
        batch
    }

    /// The warnings about the names that were read from documents. A session gives each warning once. Joining
    /// includes this, so only a caller that extracts documents for another session needs it.
    pub fn warnings_about(&self, population: &Population, documents: &[ExtractedDocument<'_>]) -> Vec<Warning> {
        let mut log = self.remarks.lock().unwrap_or_else(PoisonError::into_inner);
        let mut warnings = Vec::new();
        for pattern_node in documents.iter().flat_map(|document| &document.witnesses.remarks.unfindable_names) {
            log.add_unfindable_name(population, *pattern_node, &mut warnings);
        }
        warnings
    }

    /// Whether the zone of local times decides which deadlines an advance to `time` fires. `is_local` says that this
    /// time has no zone itself.
    pub fn is_ambiguous_advance(&self, joins: &Joins, time: i64, is_local: bool) -> bool {
        let mut engine = self.lock();
        let population = joins.snapshot();
        let zones_digest = engine.state.settings.zones_digest;
        engine.state.watermarks.forms.adopt_zones(zones_digest);
        let State { watermarks, timers, .. } = &engine.state;
        watermarks.sets().iter().any(|set| {
            engine.absences.waiting.first_due_of(timers, set.id).is_some()
                && watermarks.forms.is_ambiguous_advance(&population, set.id, time, is_local)
        })
    }

    /// Lets the current stream sets read local times as UTC, as if they had been restored without their forms.
    pub fn keep_utc(&self, joins: &Joins) {
        let mut engine = self.lock();
        engine.end_log();
        for (set, _) in joins.snapshot().stream_sets().sorted() {
            engine.state.watermarks.forms.keep_utc(set);
        }
    }

    /// Lets the stream sets that keep UTC in another session do so here, where their joins are rebuilt.
    pub fn keep_utc_like(&self, other: &Session) {
        let sets = other.lock().state.watermarks.forms.sets_keeping_utc();
        let mut engine = self.lock();
        engine.end_log();
        sets.into_iter().for_each(|set| engine.state.watermarks.forms.keep_utc(set));
    }

    /// For a restored state that does not tell the kinds of its documents: all but the `dated` streams were undated.
    pub fn assume_undated_except(&self, dated: &[String]) {
        let mut engine = self.lock();
        engine.end_log();
        engine.state.watermarks.assume_undated_except(dated);
    }

    /// The named streams that have had a document.
    pub fn used_streams(&self) -> Vec<String> {
        self.lock().state.watermarks.clocks().map(|(stream, _)| stream.to_owned()).collect()
    }

    /// Extracts and joins documents with one snapshot of the subscriptions, which `current` supplies. `extract` may do
    /// other work on the same trees, such as matching filters, and may be called twice. Returns the snapshot, the
    /// result of that other work, and the outcome.
    pub fn publish<'a, V: AsRef<Population>, T>(
        &self,
        current: impl Fn() -> V,
        mut extract: impl FnMut(&V) -> (Vec<ExtractedDocument<'a>>, T),
        options: BatchOptions,
    ) -> (V, T, Outcome) {
        let mut view = current();
        let (mut documents, mut rest) = extract(&view);
        let mut engine = self.lock();
        let latest = current();
        if latest.as_ref().version() != view.as_ref().version() {
            // The subscriptions have changed meanwhile. The second extraction runs under the lock, so no other thread
            // can join documents of a still newer version first.
            (documents, rest) = extract(&latest);
            view = latest;
        }
        let outcome = self.join_all(view.as_ref(), &mut engine, documents, options);
        (view, rest, outcome)
    }

    /// Joins documents that were extracted before.
    pub fn join(&self, joins: &Joins, documents: Vec<ExtractedDocument<'_>>, options: BatchOptions) -> Outcome {
        let mut engine = self.lock();
        // The current population is used, because the state may have tuples of a later version than these documents.
        let population = joins.snapshot();
        self.join_all(&population, &mut engine, documents, options)
    }

    fn join_all(
        &self,
        population: &Population,
        engine: &mut Engine,
        mut documents: Vec<ExtractedDocument<'_>>,
        options: BatchOptions,
    ) -> Outcome {
        let mut outcome = Outcome { warnings: self.warnings_about(population, &documents), ..Outcome::default() };
        let length = if options.together { documents.len().max(1) } else { 1 };
        for group in documents.chunks_mut(length.max(PREFETCH_DOCUMENTS)) {
            if !options.together && group.len() > 1 {
                prefetch_documents(population, engine, group);
            }
            group.chunks_mut(length).for_each(|batch| publish(population, engine, batch, options.output, &mut outcome));
        }
        self.update_statistics(engine);
        outcome
    }

    /// Fires timers without moving a watermark. Returns the snapshot of the subscriptions that was used, and the
    /// outcome.
    pub fn advance<V: AsRef<Population>>(&self, current: impl FnOnce() -> V, run: TimerRun<'_>) -> (V, Outcome) {
        let mut engine = self.lock();
        let view = current();
        let outcome = fire_timers(view.as_ref(), &mut engine, run);
        self.update_statistics(&engine);
        (view, outcome)
    }

    /// Replaces the progress of the inputs that are not caught up; returns whether that is a change.
    pub fn report_progress(&self, joins: &Joins, progress: Vec<Progress>) -> bool {
        let mut engine = self.lock();
        engine.sync_with(&joins.snapshot());
        engine.log_progress(&progress);
        engine.state.watermarks.report_progress(progress)
    }

    /// Returns the `ids` of subscriptions whose published results can suppress a notification of another join.
    pub fn suppressing_publishers(&self, joins: &Joins, mut ids: Vec<String>) -> Vec<String> {
        let (mut engine, population) = (self.lock(), joins.snapshot());
        ids.retain(|id| {
            let published = population.find(id).and_then(|subscription| subscription.publish.as_ref());
            published.is_some_and(|stream| engine.state.can_suppress(&population, stream))
        });
        ids
    }

    /// The time of each stream set, by ascending id.
    pub fn stream_sets(&self, joins: &Joins) -> Vec<StreamSetStatus> {
        let (mut engine, population) = (self.lock(), joins.snapshot());
        engine.sync_with(&population);
        let watermarks = &engine.state.watermarks;
        let all = watermarks.sets().iter().map(|set| StreamSetStatus {
            id: set.id,
            streams: watermarks.origin_streams(set).map(|stream| stream.map(str::to_owned)).collect(),
            clock: watermarks.clock_of(set),
            watermark: Some(watermarks.watermark(set.id)).filter(|watermark| *watermark > i64::MIN),
            next_deadline: engine.first_due_by_clock(set),
            has_absences: population.stream_sets().has_absences(set.id),
            has_only_dates: watermarks.forms.has_only_dates(set.id),
            lateness: watermarks.lateness_of(set),
            found_streams: watermarks.found_streams(set).map(|stream| stream.map(str::to_owned)).collect(),
            family: set.family,
        });
        all.collect()
    }

    /// Reads timestamps as joining would, without touching the state. Returns the timestamps and the errors.
    pub fn timestamps(
        &self,
        limits: &Limits,
        given: &[InputDocument<'_>],
    ) -> (ByNumber<i64>, ByNumber<ExtractionError>) {
        let mut dated = Vec::new();
        let mut unreadable = Vec::new();
        for given in given {
            let stream = given.input.stream;
            let declared = |document: &Document| self.timestamp_paths.read(document, stream, self.cost_limit);
            let time = process_document(&given.input, limits, declared)
                .map(|declared| event_time(given, declared, self.timestamp_paths.zone_of(stream)));
            match time {
                Ok(EventTime { fault: Some(fault), .. }) => {
                    unreadable.push((given.number, ExtractionError::Timestamp(fault)));
                }
                Ok(EventTime { time, .. }) => dated.push((given.number, time)),
                Err(error) => unreadable.push((given.number, ExtractionError::Document(error))),
            }
        }
        (dated, unreadable)
    }

    /// Starts and ends pauses, and moves frontiers. Returns whether an answer may depend on the change.
    pub fn apply_outages(&self, joins: &Joins, outages: &Outages) -> bool {
        let mut engine = self.lock();
        engine.end_log();
        engine.apply_outages(&joins.snapshot(), outages)
    }

    pub fn with_pauses<T>(&self, read: impl FnOnce(&Pauses) -> T) -> T {
        read(&self.lock().absences.waiting.pauses)
    }

    /// Returns the earliest due time, after postponing absences by the pauses so far.
    pub fn next_due(&self, joins: &Joins) -> Option<i64> {
        self.lock().absence_operator().next_due(&joins.snapshot())
    }

    /// Counts the timers that an advance would fire, up to `limit`.
    pub fn due_within(&self, scope: FiringScope<'_>, limit: usize) -> usize {
        self.lock().due_within(scope, limit)
    }

    /// Returns the number of a subscription's open deadlines, and the earliest `limit` of them.
    pub fn pending(&self, joins: &Joins, subscription_id: &str, limit: usize) -> (usize, Vec<PendingResult>) {
        let mut engine = self.lock();
        engine.pending(&joins.snapshot(), subscription_id, limit)
    }

    pub fn save(&self, joins: &Joins) -> Vec<u8> {
        let (mut engine, population) = (self.lock(), joins.snapshot());
        engine.sync_with(&population);
        save(&engine, &population)
    }

    /// Like [`Self::save`], and begins a log of the later changes. It ends if more than `most_bytes` wait to be taken.
    pub fn save_and_log(&self, joins: &Joins, most_bytes: usize) -> Vec<u8> {
        let (mut engine, population) = (self.lock(), joins.snapshot());
        engine.sync_with(&population);
        engine.begin_log(&population, most_bytes);
        save(&engine, &population)
    }

    /// Returns the next bytes of the log, or `None` if it has ended, so that the state must be saved again.
    pub fn take_log(&self, joins: &Joins) -> Option<Vec<u8>> {
        self.lock().take_log(&joins.snapshot())
    }

    /// Replaces the state with an empty one that `fill` has filled. It may also edit the population. If it fails,
    /// nothing has changed.
    pub(crate) fn replace_state<T, E>(
        &self,
        joins: &Joins,
        fill: impl FnOnce(&mut Engine, &mut Population) -> Result<T, E>,
    ) -> Result<T, E> {
        let mut engine = self.lock();
        let mut fresh = Engine::new(engine.state.settings.clone());
        let mut change = joins.change();
        let filled = fill(&mut fresh, change.next_mut())?;
        change.publish();
        *engine = fresh;
        self.update_statistics(&engine);
        Ok(filled)
    }
}
