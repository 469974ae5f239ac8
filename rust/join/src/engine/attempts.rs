//! One document or timer within its budget, from witnesses to notifications. Results on derived streams go the same way
//! again. An attempt that exceeds the budget is undone.

use super::Engine;
use super::catch_up::catch_up;
use super::joining::NotJoined;
use super::outcome::{Derived, Outcome, Refusal, Warning};
use super::passing::Passing;
use super::publish::Wanted;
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
use crate::state::admission::{Admission, UNKNOWN_CONTENT};
use crate::state::found::{Failure, Found, Reason, Uncertainty, notification_id};
use crate::state::missed::{KeyDigests, key_digests};
use crate::state::unreadable::Misreading;
use crate::state::values::{TupleId, ValueId};
use crate::state::{Arrived, Settings, StateFull};
use foldhash::fast::FixedState;
use hashbrown::{HashMap, HashSet};
use sardonyx_document::parse_str;
use sardonyx_transform::error::TransformError;
use smallvec::SmallVec;
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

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
    engine.state.note_missing_results(population, &fired.failures, time);
    outcome.failures.extend(fired.failures);
    for failure in &mut outcome.failures {
        (failure.number, failure.document_id) = (number, failure.document_id.take().or(fired.document_id.clone()));
        failure.due = Some(time);
    }
    outcome
}

/// Notifies of a result that a quiet period has held, and joins the document that it is, with the budget of a document.
pub(crate) fn tell_released(
    population: &Population,
    engine: &mut Engine,
    notification: &Notification,
    keys: &KeyDigests,
    passing: &Passing<'_>,
) -> Outcome {
    let Passing { number, now, wanted, .. } = *passing;
    let Some(asker) = population.number_of(&notification.subscription_id) else { return Outcome::default() };
    let occasion = Occasion { number, time: notification.time, now, wanted, allowance: 0 };
    let mut outcome = within_budget(population, engine, occasion, Vec::new(), &|hearing| {
        if !hearing.budget.is_left_out(&hearing.payer(asker)) {
            hearing.emit(asker, notification.clone(), || keys.clone());
        }
        true
    });
    for failure in &mut outcome.failures {
        failure.document_id = failure.document_id.take().or(notification.documents.last().cloned());
        failure.due = Some(notification.time);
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
            inherited: None,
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
                engine.state.note_left_out(population, &budget, time);
                engine.state.note_missing_results(population, &outcome.failures, time);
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
    /// The uncertainty of the derived document that is being joined. The results that it completes get it too.
    inherited: Option<Uncertainty>,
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
        let Witnesses { tuples, doubts, .. } =
            derived_witnesses(population, &mut worker, published, texts, self.budget);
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
            doubts,
        };
        if let Some(watermark) = arrived.lateness.as_ref().map(|late| late.watermark)
            && self.engine.deadlines.frontiers.is_used
            && !self.engine.deadlines.pauses.is_dated(&derived.stream)
        {
            // The watermark has passed while its deadline was held. Like an undated document, it happens as it arrives.
            self.engine.watching().keep_late(population, &arrived, self.budget, false);
            (arrived.time, arrived.lateness) = (watermark, None);
        }
        self.inherited = derived.uncertainty;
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
                        self.engine.state.note_refused(population, arrived);
                        self.outcome.refused.push((self.number, full.into()));
                        return false;
                    }
                }
            }
        };
        if !arrived.doubts.is_empty() {
            self.outcome.failures.extend(self.engine.state.note_doubts(population, arrived, self.number));
        }
        if let Some(lateness) = arrived.lateness.as_ref().filter(|_| is_missed) {
            // A runner with a clock ends holds by their timeout, a full state ends them too, and a bucket ends none.
            let state = &self.engine.state;
            if (state.settings.has_clock || state.is_behind_ended_hold(arrived.time)) && state.partition.is_none() {
                self.engine.state.note_late_partner(population, arrived);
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
        let id = notification_id(&subscription.id, found);
        if let Some(notification) = self.notification(asker, found, id).filter(|_| !self.was_told(&id)) {
            self.emit(asker.number, notification, || {
                found.crossing.as_ref().map(|own| key_digests(&own.key)).unwrap_or_default()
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
        let Some(notification) = self.notification(asker, found, id) else { return };
        let (digests, held) = (key_digests(values), Some(Box::new(notification)));
        let (owner, documents) =
            (Owner::of(self.population, subscription), found.documents.iter().map(|own| own.id.clone()));
        self.quieted.push((Burst { owner, key, digests, start: time, end: time, id, held }, documents.collect()));
    }

    /// A notification, with its result if that is wanted or published; None if the result cannot be made.
    fn notification(&mut self, asker: Asker, found: &Found, notification_id: [u8; 16]) -> Option<Notification> {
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
            notification_id,
            nodes: found.nodes.clone(),
            result,
            time: found.time(),
            kind: Kind::of(found),
            key: key_of(subscription, &self.population.queries()[found.query].key, found),
            uncertainty: found.uncertainty.or(self.inherited),
        })
    }

    /// Adds a notification to the outcome, and publishes its result if its subscription asks for that.
    fn emit(&mut self, number: SubscriptionId, mut notification: Notification, keys: impl FnOnce() -> KeyDigests) {
        let (subscription, state) = (&self.population.subscriptions()[number], &self.engine.state);
        if !state.missed.is_empty()
            && state.has_missed(self.population, subscription, (&keys(), &notification.key), notification.time)
        {
            notification.uncertainty = Some(Uncertainty::UnreadInput);
        }
        if let (Some(stream), Some(text)) = (&subscription.publish, &notification.result) {
            let (payer, cost) = (self.payer(number), DOCUMENT + (text.len() / READ_BYTES) as u64);
            if !self.budget.cost.charge(payer.clone(), cost) || !self.budget.output.charge(payer, text.len() as u64) {
                return;
            }
            let (stream, id, text) = (stream.clone(), hexadecimal(&notification.notification_id), text.clone());
            let Notification { time, uncertainty, .. } = notification;
            self.derived.push_back(Derived { stream, id, time, text, is_first: false, uncertainty });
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
