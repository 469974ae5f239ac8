//! A batch of documents, from trees to notifications; results on derived streams go the same way again.

use super::Engine;
use super::catch_up::{catch_up, catch_up_if_half_full};
use super::joining::NotJoined;
use super::passing::{Passing, Reach, pass};
use super::quiet::{Burst, Owner, Unstored, quiet_key};
use super::results::{Kind, Notification, READ_BYTES, Results, hexadecimal, key_of, own_limits};
use crate::extract::witnesses::{Published, Witnesses, derived_witnesses};
use crate::operators::deadlines::HeardLate;
use crate::operators::fired::Fired;
use crate::operators::pairs::{Joined, Link};
use crate::operators::totals::Rows;
use crate::plan::budget::{Budget, Limits, Payer};
use crate::plan::parts::{DefinitionId, QueryId};
use crate::plan::population::Population;
use crate::plan::query::{Shape, Subscription, SubscriptionId};
use crate::state::admission::{Admission, Lateness, UNKNOWN_CONTENT, sources_of};
use crate::state::found::{Failure, Found, Reason, Uncertainty, notification_id};
use crate::state::missed::{ALL_KEYS, KeyDigest, key_digest};
use crate::state::unreadable::Misreading;
use crate::state::values::{TupleId, ValueId};
use crate::state::{Arrived, Settings, StateFull, stamped};
use crate::time::MOMENTS;
use crate::time::{duration, written};
use foldhash::fast::FixedState;
use hashbrown::{HashMap, HashSet};
use sardonyx_document::parse_str;
use sardonyx_transform::error::TransformError;
use smallvec::SmallVec;
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

/// A document of a batch.
#[derive(Debug)]
pub struct Message<'a> {
    /// Its number in the batch.
    pub number: u32,
    /// Its stream.
    pub stream: Option<&'a str>,
    /// Its id.
    pub id: &'a str,
    /// Its timestamp, in microseconds of UTC.
    pub time: i64,
    /// The version of the population by which it was taken apart.
    pub version: u64,
    /// When it arrived; `i64::MAX` where nobody asks whether it is ahead of that.
    pub arrival: i64,
    /// What `current-dateTime()` is in the results that it completes.
    pub now: i64,
    /// A hash of its content, or [`UNKNOWN_CONTENT`].
    pub digest: u64,
    /// What it has to join with.
    pub witnesses: Witnesses<'a>,
}

/// A result that is a document of a derived stream.
#[derive(Clone, Debug)]
pub struct Derived {
    /// The stream.
    pub stream: Arc<str>,
    /// Its id: that of the notification.
    pub id: String,
    /// Its timestamp.
    pub time: i64,
    /// Its text.
    pub text: Arc<str>,
    /// Whether it is the first that a document or a timer has led to. Those up to the next first share one budget.
    pub is_first: bool,
}

/// Which joins miss a late document.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LateScope {
    /// All joins for which it has a witness.
    AllJoins,
    /// Those that also read a stream which is further ahead.
    SomeJoins,
    /// The document is in time, but a result that it has led to is late for the readers of a derived stream.
    DerivedStream,
}

impl LateScope {
    fn consequence(self) -> &'static str {
        match self {
            LateScope::AllJoins => "the document is late and joins nothing",
            LateScope::SomeJoins => "the document is late for the joins that also read a stream which is further ahead",
            LateScope::DerivedStream => "a result of the document is late for the joins that read its derived stream",
        }
    }
}

impl Refusal {
    /// The refusal of a late document, which may be a derived document.
    pub(crate) fn late(time: i64, lateness: &Lateness, is_derived: bool) -> Refusal {
        let own = if lateness.is_for_all { LateScope::AllJoins } else { LateScope::SomeJoins };
        let scope = if is_derived { LateScope::DerivedStream } else { own };
        Refusal::Late { time, watermark: lateness.watermark, scope }
    }
}

/// Something that the user should know, although the answers follow the rules.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Warning {
    /// The document with this id has the stream, id and timestamp of an earlier document, but other content.
    Conflict(Arc<str>),
    /// The document with this id is in time, but other streams are further ahead, and the runner has no clock.
    Lagging(Arc<str>),
    /// Equal timestamps have prevented a pair of the subscription with this id, or decided a step of its chain.
    Tie(Arc<str>),
    /// A possible reply has come after an advance had reported its absence to the subscription with this id.
    BelatedReply(Arc<str>),
    /// The `WHERE` of the subscription with this id has read a date or a time as a number.
    DateAsNumber(Arc<str>),
    /// A document has a value that the `WHERE` of the subscription with this id cannot convert.
    UnreadableValue(Arc<str>),
    /// From the document with this id on, the state is too full to keep the replies that mark absences as ties.
    NearlyFull(Arc<str>),
}

/// Why a document was not heard.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Refusal {
    /// It is late.
    #[error(
        "the timestamp {} is before the watermark {}: {}. If it repeats an earlier document, nothing is lost; \
         otherwise raise JoinSettings.lateness",
        written(*time), written(*watermark), scope.consequence()
    )]
    Late {
        /// Its timestamp.
        time: i64,
        /// The watermark.
        watermark: i64,
        /// Which joins miss what.
        scope: LateScope,
    },
    /// Its timestamp is too far ahead of its arrival.
    #[error(
        "the timestamp {} is more than {} ahead of the document's arrival at {}: it joins nothing. The limit \
         is JoinSettings.ahead, or ahead_by_stream for single streams",
        written(*time), duration(*limit_us), written(*arrival)
    )]
    Ahead {
        /// Its timestamp.
        time: i64,
        /// Its arrival.
        arrival: i64,
        /// The limit of its stream.
        limit_us: i64,
    },
    /// Its timestamp is none of [`MOMENTS`].
    #[error("the timestamp {} is not of the years 1 to 9999: the document joins nothing", written(*.0))]
    NoMoment(i64),
    /// The state is full.
    #[error(transparent)]
    Full(#[from] StateFull),
}

/// What a batch led to.
#[derive(Debug, Default)]
pub struct Outcome {
    /// The notifications, each with the number of the document that completed it.
    pub notifications: Vec<(u32, Notification)>,
    /// Documents of derived streams.
    pub derived: Vec<(u32, Derived)>,
    /// Documents that were not heard.
    pub refused: Vec<(u32, Refusal)>,
    /// Subscriptions that failed.
    pub failures: Vec<Failure>,
    /// What the user should know.
    pub warnings: Vec<Warning>,
    /// Documents that have been seen before.
    pub repetitions: u64,
    /// Pairs and results that were counted only.
    pub pairs: u64,
    /// The latter.
    pub count: u64,
}

impl Outcome {
    /// Adds what the next batch led to.
    #[inline]
    pub fn add(&mut self, mut next: Outcome) {
        fn append<T>(all: &mut Vec<T>, more: &mut Vec<T>) {
            if !more.is_empty() {
                all.append(more);
            }
        }
        append(&mut self.notifications, &mut next.notifications);
        append(&mut self.derived, &mut next.derived);
        append(&mut self.refused, &mut next.refused);
        append(&mut self.failures, &mut next.failures);
        append(&mut self.warnings, &mut next.warnings);
        self.repetitions += next.repetitions;
        self.pairs += next.pairs;
        self.count += next.count;
    }
}

/// What is wanted of documents.
#[derive(Clone, Copy, Debug)]
pub struct Wanted {
    /// Whether no notifications are made: what would be one for each different query is counted, except where results go
    /// on.
    pub counts_only: bool,
    /// The most bytes of notifications and results of one document.
    pub output_bytes: u64,
}

/// Publishes the documents of one batch, and takes their witnesses: none makes another late.
pub fn publish(
    population: &Population,
    engine: &mut Engine,
    batch: &mut [Message<'_>],
    wanted: Wanted,
    outcome: &mut Outcome,
) {
    engine.follow(population);
    if let Some(arrival) = batch.iter().map(|message| message.arrival).max() {
        engine.state.watermarks.correct(arrival, engine.state.settings.ahead_us);
    }
    // Whatever order they come in, the answer is the same.
    batch.sort_by(|a, b| (a.time, a.stream, a.id).cmp(&(b.time, b.stream, b.id)));
    // The largest clock, with the number of its document and the time at which that is joined.
    let mut latest: Option<(i64, u32, i64)> = None;
    // Timestamps do not depend on how far the clock has moved within the batch.
    let (before, mut batch) = (engine.state.watermarks.clock(), batch.iter_mut().peekable());
    while let Some(message) = batch.next() {
        if let Some(refusal) = unbelievable(&engine.state.settings, message) {
            outcome.refused.push((message.number, refusal));
            continue;
        }
        let Message { number, stream, id, time, arrival, now, version, digest, .. } = *message;
        let ((time, clock), slot) = (stamped(before, time, arrival), engine.state.watermarks.enter(stream));
        latest = latest.max(Some((clock, number, now)));
        catch_up_if_half_full(population, engine, Occasion { number, time, now, wanted, allowance: 0 }, outcome);
        if engine.make_room(population) {
            outcome.warnings.push(Warning::NearlyFull(id.into()));
        }
        let hold = engine.state.watermarks.least_hold();
        if hold < i64::MAX && !engine.has_room(population, id, &message.witnesses.tuples) {
            engine.state.watermarks.end_holds();
            let moved = engine.state.watermarks.aim();
            outcome.add(move_time(population, engine, moved, (i64::MIN, number, now), wanted));
        }
        let lateness = engine.state.lateness(population, slot, time, sources_of(population, &message.witnesses));
        if lateness.is_none() && engine.state.lags(population, time, sources_of(population, &message.witnesses)) {
            outcome.warnings.push(Warning::Lagging(id.into()));
        }
        let Witnesses { tuples, unsearched } = std::mem::take(&mut message.witnesses);
        let (stream, id) = (stream.map(|name| engine.state.watermarks.shared_name(slot, name)), id.into());
        let arrived = Arrived { stream, id, time, version, digest, slot, lateness, tuples };
        let next = batch.peek().map(|next| next.time);
        // Timers publish documents that are older than the clock.
        if !population.has_deadlines() {
            engine.state.horizon = engine.state.watermarks.behind(next.map_or(clock, |next| next.min(clock)).min(hold));
        }
        outcome.add(hear_all(population, engine, number, &arrived, now, unsearched, wanted));
        engine.state.horizon = i64::MIN;
        engine.state.watermarks.observe(slot, clock);
        // Time passes as far as that makes no other document of the batch late, so that watches end early.
        if population.has_deadlines() && next.is_some_and(|next| clock < next) {
            let moved = engine.state.watermarks.aim_within_batch(slot, clock);
            outcome.add(move_time(population, engine, moved, (clock, number, now), wanted));
        }
    }
    if let Some(latest) = latest {
        let moved = engine.state.watermarks.aim();
        outcome.add(move_time(population, engine, moved, latest, wanted));
    }
}

/// Fires what is due before the targets of the watermarks, and then moves the watermarks. `moved` is the largest
/// target. The cause is a document, given by its clock, its number and the time at which it is joined.
fn move_time(
    population: &Population,
    engine: &mut Engine,
    moved: Option<i64>,
    (clock, number, now): (i64, u32, i64),
    wanted: Wanted,
) -> Outcome {
    let others = (!engine.state.settings.has_clock).then(|| engine.state.watermarks.passed_everywhere(clock, moved));
    let passing = Passing { reach: Reach::Targets { others }, number, now, limit: usize::MAX, wanted };
    let outcome = pass(population, engine, passing);
    engine.move_watermarks(population);
    outcome
}

/// Why a document's timestamp is not to be believed. Documents that joins make are not asked: theirs is that of one which
/// was heard.
pub(crate) fn unbelievable(settings: &Settings, message: &Message<'_>) -> Option<Refusal> {
    let Message { time, arrival, .. } = *message;
    if !MOMENTS.contains(&time) {
        return Some(Refusal::NoMoment(time));
    }
    let own = message.stream.and_then(|stream| settings.ahead_us_by_stream.get(stream));
    let limit_us = own.copied().unwrap_or(settings.ahead_us);
    (time.saturating_sub(arrival) > limit_us).then_some(Refusal::Ahead { time, arrival, limit_us })
}

/// Joins a document, and the documents that its results are, as far as the budget of the document goes.
pub(crate) fn hear_all(
    population: &Population,
    engine: &mut Engine,
    number: u32,
    arrived: &Arrived<'_>,
    now: i64,
    unsearched: Vec<DefinitionId>,
    wanted: Wanted,
) -> Outcome {
    let occasion = Occasion { number, time: arrived.time, now, wanted, allowance: 0 };
    within_budget(population, engine, occasion, unsearched, &|hearing| hearing.hear(arrived, false))
}

/// Makes notifications of what a timer found, and joins the documents that its results are, with the budget of a document.
pub(crate) fn tell_fired(
    population: &Population,
    engine: &mut Engine,
    fired: Fired,
    time: i64,
    passing: &Passing<'_>,
) -> Outcome {
    let Passing { number, now, wanted, .. } = *passing;
    let mut outcome = Outcome::default();
    if !fired.found.is_empty() || !fired.links.is_empty() {
        outcome = within_budget(
            population,
            engine,
            Occasion { number, time, now, wanted, allowance: 0 },
            Vec::new(),
            &|hearing| {
                hearing.tell(&fired.found);
                if !fired.links.is_empty() {
                    hearing.follow(&fired.links);
                }
                true
            },
        );
    }
    engine.state.doubt_results(population, &fired.failures, time);
    outcome.failures.extend(fired.failures);
    for failure in &mut outcome.failures {
        (failure.number, failure.document_id) = (number, failure.document_id.take().or(fired.document_id.clone()));
    }
    outcome
}

/// Notifies of a result that a quiet period has held, and joins the document that it is, with the budget of a document.
pub(crate) fn tell_released(
    population: &Population,
    engine: &mut Engine,
    notification: &Notification,
    key: KeyDigest,
    passing: &Passing<'_>,
) -> Outcome {
    let Passing { number, now, wanted, .. } = *passing;
    let Some(asker) = population.number_of(&notification.subscription_id) else { return Outcome::default() };
    let occasion = Occasion { number, time: notification.time, now, wanted, allowance: 0 };
    let mut outcome = within_budget(population, engine, occasion, Vec::new(), &|hearing| {
        if !hearing.budget.is_left_out(&hearing.payer(asker)) {
            hearing.emit(asker, notification.clone(), || key);
        }
        true
    });
    for failure in &mut outcome.failures {
        failure.document_id = failure.document_id.take().or(notification.documents.last().cloned());
    }
    outcome
}

/// A document or a timer, for which there is a budget.
#[derive(Clone, Copy)]
pub(super) struct Occasion {
    /// The number of the document in its batch.
    pub(super) number: u32,
    /// Its timestamp, or the due time.
    pub(super) time: i64,
    pub(super) now: i64,
    pub(super) wanted: Wanted,
    /// What it may cost, if that is more than the settings allow.
    pub(super) allowance: u64,
}

/// Does `first`, which says whether anything was heard, and joins the documents that come of it. Where the budget does not
/// suffice, all is undone, and tried again without the most expensive subscriptions.
///
/// If a document needs the pairs of deferred tuples, all is undone too, and tried again once these pairs are formed.
pub(super) fn within_budget(
    population: &Population,
    engine: &mut Engine,
    occasion: Occasion,
    unsearched: Vec<DefinitionId>,
    first: &dyn Fn(&mut Hearing<'_>) -> bool,
) -> Outcome {
    let mut may_defer = true;
    let mut earlier: Option<Outcome> = None;
    loop {
        match attempt_all(population, engine, occasion, unsearched.clone(), may_defer, first) {
            Ok(outcome) => {
                let Some(mut all) = earlier else { return outcome };
                all.add(outcome);
                let mut failed = HashSet::<Arc<str>, FixedState>::default();
                let is_excess = |failure: &Failure| matches!(failure.error, Reason::Excess(_));
                all.failures.retain(|failure| !is_excess(failure) || failed.insert(failure.subscription_id.clone()));
                return all;
            }
            Err(serials) => {
                // A result may need the pairs of its own document, which has been undone.
                may_defer &= serials.iter().all(|serial| engine.state.deferred.contains(*serial));
                catch_up(population, engine, occasion, &serials, earlier.get_or_insert_default());
            }
        }
    }
}

/// The attempts of [`within_budget`] with one budget. Fails with the serials of the deferred tuples that are needed.
fn attempt_all(
    population: &Population,
    engine: &mut Engine,
    Occasion { number, time, now, wanted, allowance }: Occasion,
    unsearched: Vec<DefinitionId>,
    may_defer: bool,
    first: &dyn Fn(&mut Hearing<'_>) -> bool,
) -> Result<Outcome, BTreeSet<u64>> {
    let Settings { cost_limit, state_bytes, .. } = engine.state.settings;
    let room = engine.room() as u64;
    let limits = Limits { cost: cost_limit, output: wanted.output_bytes, state: state_bytes as u64, room };
    let mut budget = Budget::new(population, limits, unsearched);
    budget.allow(allowance);
    loop {
        let mark = engine.state.begin();
        let mut hearing = Hearing {
            population,
            engine,
            number,
            counts_only: wanted.counts_only,
            budget: &mut budget,
            results: Results::at(now),
            shared: HashMap::default(),
            outcome: Outcome::default(),
            derived: VecDeque::new(),
            rows: Vec::new(),
            quieted: Vec::new(),
            may_defer,
            unpaired: Vec::new(),
        };
        let is_heard = first(&mut hearing);
        while let Some(next) = hearing.derived.pop_front() {
            hearing.hear_derived(&next);
            hearing.outcome.derived.push((number, Derived { is_first: hearing.outcome.derived.is_empty(), ..next }));
        }
        let Hearing { mut outcome, rows, quieted, unpaired, .. } = hearing;
        if !unpaired.is_empty() {
            let serials = engine.state.deferred_with(population, unpaired);
            engine.state.undo(mark);
            return Err(serials);
        }
        if budget.settle(population) {
            if is_heard {
                let undecided = budget.undecided(population).into_iter();
                outcome.failures.extend(undecided.map(|(id, excess)| Failure::new(number, id, excess.into())));
            }
            let is_full = || outcome.refused.iter().any(|(_, refusal)| matches!(refusal, Refusal::Full(_)));
            if population.has_deadlines() && (is_heard || is_full()) {
                engine.state.doubt_left_out(population, &budget, time);
                engine.state.doubt_results(population, &outcome.failures, time);
            }
            engine.commit(population);
            outcome.warnings.extend(engine.state.ties.take(population).into_iter().map(Warning::Tie));
            if !engine.state.unreadable.new.is_empty() {
                outcome.warnings.extend(engine.state.unreadable.new.drain(..).map(
                    |(misreading, id)| match misreading {
                        Misreading::DateAsNumber => Warning::DateAsNumber(id),
                        Misreading::Unreadable => Warning::UnreadableValue(id),
                    },
                ));
            }
            if !engine.deadlines.reported.belated.is_empty() {
                outcome.warnings.extend(engine.deadlines.reported.belated.drain(..).map(Warning::BelatedReply));
            }
            rows.into_iter()
                .for_each(|rows| outcome.failures.extend(engine.counting().count(population, rows, number)));
            quieted.into_iter().for_each(|result| engine.enter_result(population, result));
            return Ok(outcome);
        }
        engine.state.undo(mark);
        engine.state.expiry.truncate(mark.serial);
    }
}

/// What a notification costs, and each block of it.
const NOTIFICATION: u64 = 120;
const BLOCK: u64 = 10;
/// What a notification takes besides its result, and each document that it names.
const NOTIFICATION_BYTES: usize = 128;
const NAME_BYTES: usize = 32;
/// So many bytes of its first notification a subscription has for nothing, and the work of it: as many notifications as
/// there are subscriptions do no harm, as those of filters do none.
const FREE_BYTES: usize = 512;
/// What it costs to hear a document besides reading it.
const DOCUMENT: u64 = 1_000;

/// A subscription that is told of what its query found.
#[derive(Clone, Copy, Debug)]
struct Asker {
    number: SubscriptionId,
    /// If others get the same results: the first of them.
    shares_with: Option<SubscriptionId>,
}

type Askers = SmallVec<[Asker; 2]>;

/// One attempt to join a document.
pub(super) struct Hearing<'h> {
    population: &'h Population,
    engine: &'h mut Engine,
    /// The number of the document in its batch.
    number: u32,
    counts_only: bool,
    budget: &'h mut Budget,
    results: Results,
    /// What several subscriptions get, by the first of them and what was found.
    shared: HashMap<(SubscriptionId, *const Found), Arc<str>, FixedState>,
    outcome: Outcome,
    /// Results that are documents and have not been heard yet.
    derived: VecDeque<Derived>,
    /// What the documents that were heard add to totals.
    rows: Vec<Rows>,
    /// The results of subscriptions with quiet periods.
    quieted: Vec<Unstored>,
    may_defer: bool,
    /// The values of the deferred tuples whose pairs the documents need. If there are any, the attempt is undone.
    unpaired: Vec<ValueId>,
}

impl Hearing<'_> {
    fn hear_derived(&mut self, derived: &Derived) {
        let population = self.population;
        let Ok(document) = parse_str(&derived.text, &own_limits()) else { return };
        let mut worker = population.worker();
        let published = Published { document: &document, stream: Some(&derived.stream), is_derived: true };
        let texts = self.engine.state.settings.results || population.publishes();
        let tuples = derived_witnesses(population, &mut worker, published, texts, self.budget);
        population.give_back(worker);
        let slot = self.engine.state.watermarks.enter(Some(&derived.stream));
        let mut arrived = Arrived {
            stream: Some(derived.stream.clone()),
            id: derived.id.as_str().into(),
            time: derived.time,
            version: population.version(),
            digest: UNKNOWN_CONTENT,
            slot,
            lateness: self.engine.state.lateness(
                population,
                slot,
                derived.time,
                tuples.iter().map(|tuple| tuple.source),
            ),
            tuples,
        };
        if let Some(watermark) = arrived.lateness.as_ref().map(|late| late.watermark)
            && self.engine.deadlines.frontiers.is_used
            && !self.engine.deadlines.pauses.is_dated(&derived.stream)
        {
            // The watermark has passed while its deadline was held. Like an undated document, it happens as it arrives.
            self.engine.watching().keep_late(population, &arrived, self.budget, false);
            (arrived.time, arrived.lateness) = (watermark, None);
        }
        self.hear(&arrived, true);
    }

    /// Joins one document, unless it is late or a repetition. Returns whether any join has got the document.
    fn hear(&mut self, arrived: &Arrived<'_>, is_derived: bool) -> bool {
        let (population, first_serial) = (self.population, self.engine.state.serial + 1);
        let (is_heard, is_missed) = match self.engine.state.admit(arrived) {
            Admission::Repetition { is_conflict } => {
                self.outcome.repetitions += 1;
                self.outcome.warnings.extend(is_conflict.then(|| Warning::Conflict(arrived.id.clone())));
                return false;
            }
            Admission::Late => {
                let has_room = self.engine.has_room(population, &arrived.id, &arrived.tuples);
                let heard = self.engine.watching().hear_late(population, arrived, self.budget, has_room);
                (heard != HeardLate::Replies, heard != HeardLate::All)
            }
            Admission::Fresh => {
                match self.engine.join(population, arrived, self.budget, self.counts_only, self.may_defer) {
                    Ok((joined, rows)) => {
                        self.add(&joined);
                        self.rows.extend(Some(rows).filter(|rows| !rows.is_empty()));
                        (
                            true,
                            arrived.lateness.is_some()
                                && !self.engine.watching().hear_partly_late(population, arrived, first_serial),
                        )
                    }
                    Err(NotJoined::Unpaired(values)) => {
                        self.unpaired.extend(values);
                        return false;
                    }
                    Err(NotJoined::Full(full)) => {
                        self.engine.state.doubt_refused(population, arrived);
                        self.outcome.refused.push((self.number, full.into()));
                        return false;
                    }
                }
            }
        };
        if let Some(lateness) = arrived.lateness.as_ref().filter(|_| is_missed) {
            // Only a runner with a clock ends holds by their timeout, and a bucket ends none.
            if self.engine.state.settings.has_clock && self.engine.state.partition.is_none() {
                self.engine.state.doubt_late(population, arrived);
                self.engine.state.note_missed(population, arrived);
            }
            self.outcome.refused.push((self.number, Refusal::late(arrived.time, lateness, is_derived)));
        }
        is_heard
    }

    /// Lets chains go on with what timers found.
    fn follow(&mut self, links: &[Link]) {
        let joined = self.engine.join_links(self.population, links, self.budget, self.counts_only);
        self.add_or_refuse(joined);
    }

    /// Lets chains go on with the pairs of deferred tuples; gives what that has cost.
    pub(super) fn pair_deferred(&mut self, tuples: &[TupleId]) -> u64 {
        let joined = self.engine.join_deferred(self.population, tuples, self.budget, self.counts_only);
        self.add_or_refuse(joined);
        self.budget.cost.spent()
    }

    fn add_or_refuse(&mut self, joined: Result<Joined, StateFull>) {
        match joined {
            Ok(joined) => self.add(&joined),
            Err(full) => self.outcome.refused.push((self.number, full.into())),
        }
    }

    fn add(&mut self, joined: &Joined) {
        self.outcome.pairs += joined.pairs;
        self.outcome.count += joined.count;
        self.tell(&joined.found);
    }

    /// Makes notifications of what was found.
    fn tell(&mut self, found: &[Found]) {
        if found.is_empty() {
            return;
        }
        let (population, is_alone) = (self.population, found.len() == 1);
        let mut told = SmallVec::<[(Asker, &Found); 2]>::new();
        let mut known: HashMap<QueryId, Askers, FixedState> = HashMap::default();
        for found in found {
            if self.budget.cost.is_spent() {
                return;
            }
            let length: usize = found.named_documents().iter().map(|document| NAME_BYTES + document.id.len()).sum();
            let (mut bytes, mut cost) =
                (NOTIFICATION_BYTES + length, NOTIFICATION + BLOCK * found.named_documents().len() as u64);
            let mut first = || {
                (bytes, cost) = (bytes.saturating_sub(FREE_BYTES), 0);
                self.askers(found.query)
            };
            let askers = if is_alone { &first() } else { &*known.entry(found.query).or_insert_with(first) };
            let is_there = |asker: &&Asker| {
                (found.since..=found.version).contains(&population.subscriptions()[asker.number].since)
                    && found.only_for.as_ref().is_none_or(|numbers| numbers.binary_search(&asker.number).is_ok())
            };
            for asker in askers.iter().filter(is_there) {
                let payer = self.payer(asker.number);
                if self.budget.output.charge(payer.clone(), bytes as u64) && self.budget.cost.charge(payer, cost) {
                    told.push((*asker, found));
                }
            }
        }
        let by_name = |(Asker { number: subscription, .. }, found): &(Asker, &Found)| {
            let documents: Vec<_> =
                found.documents.iter().map(|document| (document.id.clone(), document.time)).collect();
            (population.subscriptions()[*subscription].id.clone(), documents, found.nodes.clone())
        };
        told.sort_by_cached_key(by_name);
        for (asker, found) in told {
            self.notify(asker, found);
        }
        self.shared.clear();
    }

    /// The subscriptions of a query that are not left out.
    fn askers(&self, query: QueryId) -> Askers {
        let population = self.population;
        let all = population.queries()[query].subscriptions.iter().copied();
        let all = all.filter(|number| !self.budget.is_left_out(&Payer::Subscription(*number)));
        let mut askers: Askers = all.map(|number| Asker { number, shares_with: None }).collect();
        if askers.len() > 1 {
            // Their results are the same if their constructors are.
            let mut firsts: HashMap<Vec<u8>, usize, FixedState> = HashMap::default();
            for at in 0..askers.len() {
                let subscription = &population.subscriptions()[askers[at].number];
                let asked = if matches!(subscription.shape, Shape::Roots) && subscription.total.is_none() {
                    Vec::new()
                } else {
                    subscription.identity()
                };
                let first = *firsts.entry(asked).or_insert(at);
                if first != at {
                    let number = askers[first].number;
                    (askers[first].shares_with, askers[at].shares_with) = (Some(number), Some(number));
                }
            }
        }
        askers
    }

    /// Who pays for the notifications of a subscription: its query, if that is nobody else's.
    fn payer(&self, number: SubscriptionId) -> Payer {
        let query = self.population.subscriptions()[number].last_step();
        match self.population.queries()[query].subscriptions.len() {
            1 => Payer::Query(query),
            _ => Payer::Subscription(number),
        }
    }

    /// The XML of a notification; None if there is too much.
    fn text(&mut self, asker: Asker, found: &Found) -> Result<Option<Arc<str>>, TransformError> {
        let subscription = &self.population.subscriptions()[asker.number];
        let Some(first) = asker.shares_with else {
            let payer = self.payer(asker.number);
            return Ok(self.results.make(subscription, found, self.budget, &payer)?.map(Arc::from));
        };
        if let Some(text) = self.shared.get(&(first, std::ptr::from_ref(found))) {
            return Ok(Some(text.clone()));
        }
        let payer = Payer::Query(subscription.last_step());
        let made: Option<Arc<str>> = self.results.make(subscription, found, self.budget, &payer)?.map(Arc::from);
        if let Some(text) = &made {
            self.shared.insert((first, std::ptr::from_ref(found)), text.clone());
        }
        Ok(made)
    }

    fn notify(&mut self, asker: Asker, found: &Found) {
        let subscription = &self.population.subscriptions()[asker.number];
        if let Some(keys) = &self.population.queries()[found.query].key.quiet {
            return self.hold(asker, subscription, found, &found.quiet_values(keys));
        }
        if let Some(notification) = self.notification(asker, found).filter(|own| !self.was_told(&own.notification_id)) {
            self.emit(asker.number, notification, || {
                found.crossing.as_ref().map_or(ALL_KEYS, |own| key_digest(&own.key))
            });
        }
    }

    /// Whether an earlier batch of a bucket has fired the notification with this id.
    fn was_told(&self, id: &[u8; 16]) -> bool {
        self.engine.state.partition.as_ref().is_some_and(|partition| partition.has_told(id))
    }

    /// Hands a result to the quiet period of its subscription, whose keys have some values.
    fn hold(&mut self, asker: Asker, subscription: &Subscription, found: &Found, values: &str) {
        let (id, partition) = (notification_id(&subscription.id, found), &self.engine.state.partition);
        if partition.as_ref().is_some_and(|own| !own.has_quiet_key(found.query, values)) || self.was_told(&id) {
            return;
        }
        let (key, time) = (quiet_key(subscription, values), found.time());
        // Only a result that can be made is one. So it is made even if it is suppressed, whatever has come first.
        let Some(notification) = self.notification(asker, found) else { return };
        let (digest, held) = (key_digest(values), Some(Box::new(notification)));
        let (owner, documents) =
            (Owner::of(self.population, subscription), found.documents.iter().map(|own| own.id.clone()));
        self.quieted.push((Burst { owner, key, digest, start: time, end: time, id, held }, documents.collect()));
    }

    /// A notification, with its result if that is wanted or published; None if the result cannot be made.
    fn notification(&mut self, asker: Asker, found: &Found) -> Option<Notification> {
        let subscription = &self.population.subscriptions()[asker.number];
        let result = if self.engine.state.settings.results || subscription.publish.is_some() {
            match self.text(asker, found) {
                Ok(text) => Some(text?),
                Err(error) => {
                    let failure = Failure::new(self.number, subscription.id.clone(), error.into());
                    self.outcome.failures.push(failure.of_total(found));
                    return None;
                }
            }
        } else {
            None
        };
        Some(Notification {
            subscription_id: subscription.id.clone(),
            documents: found.named_documents().iter().map(|document| document.id.clone()).collect(),
            notification_id: notification_id(&subscription.id, found),
            nodes: found.nodes.clone(),
            result,
            time: found.time(),
            kind: Kind::of(found),
            key: key_of(subscription, &self.population.queries()[found.query].key, found),
            uncertainty: found.uncertainty,
        })
    }

    /// Adds a notification to the outcome, and publishes its result if its subscription asks for that.
    fn emit(&mut self, number: SubscriptionId, mut notification: Notification, key: impl FnOnce() -> KeyDigest) {
        let (subscription, state) = (&self.population.subscriptions()[number], &self.engine.state);
        if !state.missed.is_empty() && state.has_missed(self.population, subscription, key(), notification.time) {
            notification.uncertainty = Some(Uncertainty::UnreadInput);
        }
        if let (Some(stream), Some(text)) = (&subscription.publish, &notification.result) {
            let (payer, cost) = (self.payer(number), DOCUMENT + (text.len() / READ_BYTES) as u64);
            if !self.budget.cost.charge(payer.clone(), cost) || !self.budget.output.charge(payer, text.len() as u64) {
                return;
            }
            let (stream, id, text) = (stream.clone(), hexadecimal(&notification.notification_id), text.clone());
            self.derived.push_back(Derived { stream, id, time: notification.time, text, is_first: false });
        }
        if self.counts_only {
            self.outcome.count += 1;
            return;
        }
        if !self.engine.state.settings.results {
            notification.result = None;
        }
        self.outcome.notifications.push((self.number, notification));
    }
}
