//! Expands the results of shared queries into notifications for their subscriptions, during an attempt (`attempts.rs`).
//!
//! Each notification is charged to the budget, and gets a stable id and its XML. It is then held for a quiet period, or
//! added to the outcome. With `PUBLISH`, its XML is also queued as a derived document.

use super::attempts::Attempt;
use super::outcome::{DerivedDocument, Warning};
use super::render::PARSED_BYTES_PER_UNIT;
use crate::operators::quiet::burst::Burst;
use crate::plan::budget::Payer;
use crate::plan::parts::QueryId;
use crate::plan::query::SubscriptionId;
use crate::plan::subscription::{ResultTemplate, Subscription};
use crate::state::results::failure::Failure;
use crate::state::results::notification::{Notification, NotificationKind, hexadecimal};
use crate::state::results::query_result::{QueryResult, Uncertainty, notification_id};
use crate::state::uncertainty::missed::{KeyDigests, key_digests};
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use sardonyx_transform::error::TransformError;
use smallvec::SmallVec;
use std::sync::Arc;

/// Costs in budget units. A notification also pays for each of its documents.
pub(super) const NOTIFICATION_COST: u64 = 120;
const BLOCK_COST: u64 = 10;
/// The size of a notification without its XML, and the overhead of each document id in it.
pub(super) const NOTIFICATION_BYTES: usize = 128;
const NAME_BYTES: usize = 32;
/// A subscription's first notification costs no work, and this many of its bytes are free. As with filters, one
/// notification for each subscriber does no harm, so the budget must not limit the number of subscribers.
const FREE_BYTES: usize = 512;
/// The cost of joining a derived document, in addition to parsing it.
const DERIVED_DOCUMENT_COST: u64 = 1_000;

/// A subscription that gets the results of a query.
#[derive(Clone, Copy, Debug)]
struct Recipient {
    number: SubscriptionId,
    /// The first of several subscriptions that get identical XML.
    shares_with: Option<SubscriptionId>,
}

type Recipients = SmallVec<[Recipient; 2]>;

impl Attempt<'_> {
    /// Builds a notification for each result and each of its subscriptions, in the order of subscription ids and
    /// documents.
    pub(super) fn notify_all(&mut self, found: &[QueryResult]) {
        if found.is_empty() {
            return;
        }
        let population = self.population;
        let results = self.engine.state.with_inherited_uncertainty(population, found);
        let results = self.log_quiet_results(results);
        let is_alone = results.len() == 1;
        let mut deliveries = SmallVec::<[(Recipient, &QueryResult); 2]>::new();
        let mut known: HashMap<QueryId, Recipients, FixedState> = HashMap::default();
        for found in results.iter() {
            if self.budget.cost.is_exhausted() {
                return;
            }
            let length: usize = found.named_documents().iter().map(|document| NAME_BYTES + document.id.len()).sum();
            let (mut bytes, mut cost) =
                (NOTIFICATION_BYTES + length, NOTIFICATION_COST + BLOCK_COST * found.named_documents().len() as u64);
            let mut first = || {
                (bytes, cost) = (bytes.saturating_sub(FREE_BYTES), 0);
                self.recipients(found.query)
            };
            let recipients = if is_alone { &first() } else { &*known.entry(found.query).or_insert_with(first) };
            let applies = |recipient: &&Recipient| {
                (found.since..=found.version).contains(&population.subscriptions()[recipient.number].since)
                    && found.only_for.as_ref().is_none_or(|numbers| numbers.binary_search(&recipient.number).is_ok())
            };
            for recipient in recipients.iter().filter(applies) {
                let payer = self.payer(recipient.number);
                if self.budget.output.charge(payer.clone(), bytes as u64) && self.budget.cost.charge(payer, cost) {
                    deliveries.push((*recipient, found));
                }
            }
        }
        let by_name = |(Recipient { number: subscription, .. }, found): &(Recipient, &QueryResult)| {
            let documents: Vec<_> =
                found.documents.iter().map(|document| (document.id.clone(), document.time)).collect();
            (population.subscriptions()[*subscription].id.clone(), documents, found.nodes.clone())
        };
        deliveries.sort_by_cached_key(by_name);
        for (recipient, found) in deliveries {
            self.notify(recipient, found);
        }
        self.shared_xml.clear();
    }

    /// Returns the subscriptions of a query that the budget has not excluded.
    fn recipients(&self, query: QueryId) -> Recipients {
        let population = self.population;
        let subscriptions = population.queries()[query].subscriptions.iter().copied();
        let subscriptions = subscriptions.filter(|number| !self.budget.is_excluded(&Payer::Subscription(*number)));
        let mut recipients: Recipients = subscriptions.map(|number| Recipient { number, shares_with: None }).collect();
        if recipients.len() > 1 {
            // Subscriptions share their XML if they use the default result, or have the same query text.
            let mut firsts: HashMap<Vec<u8>, usize, FixedState> = HashMap::default();
            for at in 0..recipients.len() {
                let subscription = &population.subscriptions()[recipients[at].number];
                let template_key =
                    if matches!(subscription.template, ResultTemplate::Roots) && subscription.total.is_none() {
                        Vec::new()
                    } else {
                        subscription.identity()
                    };
                let first = *firsts.entry(template_key).or_insert(at);
                if first != at {
                    let number = recipients[first].number;
                    (recipients[first].shares_with, recipients[at].shares_with) = (Some(number), Some(number));
                }
            }
        }
        recipients
    }

    /// The only subscription of a query shares that query's account.
    pub(super) fn payer(&self, number: SubscriptionId) -> Payer {
        let query = self.population.subscriptions()[number].last_step();
        match self.population.queries()[query].subscriptions.len() {
            1 => Payer::Query(query),
            _ => Payer::Subscription(number),
        }
    }

    /// Returns the XML of a notification, or `None` if the budget runs out. The query pays once for shared XML.
    fn result_xml(&mut self, recipient: Recipient, result: &QueryResult) -> Result<Option<Arc<str>>, TransformError> {
        let subscription = &self.population.subscriptions()[recipient.number];
        let Some(first) = recipient.shares_with else {
            let payer = self.payer(recipient.number);
            return Ok(self.renderer.render(subscription, result, self.budget, &payer)?.map(Arc::from));
        };
        if let Some(text) = self.shared_xml.get(&(first, std::ptr::from_ref(result))) {
            return Ok(Some(text.clone()));
        }
        let payer = Payer::Query(subscription.last_step());
        let xml: Option<Arc<str>> = self.renderer.render(subscription, result, self.budget, &payer)?.map(Arc::from);
        if let Some(text) = &xml {
            self.shared_xml.insert((first, std::ptr::from_ref(result)), text.clone());
        }
        Ok(xml)
    }

    fn notify(&mut self, recipient: Recipient, result: &QueryResult) {
        let subscription = &self.population.subscriptions()[recipient.number];
        if self.population.queries()[result.query].key.quiet.is_some() {
            return self.hold_for_quiet_period(recipient, subscription, result);
        }
        let id = notification_id(&subscription.id, result);
        if let Some(notification) = self.notification(recipient, result, id).filter(|_| !self.was_emitted(&id)) {
            self.emit(recipient.number, notification, || {
                result.crossing.as_ref().map(|crossing| key_digests(&crossing.key)).unwrap_or_default()
            });
        }
    }

    /// Whether an earlier batch of a bucket has fired the notification with this id.
    fn was_emitted(&self, id: &[u8; 16]) -> bool {
        self.engine.state.partition.as_ref().is_some_and(|partition| partition.was_emitted(id))
    }

    /// Queues a result for its subscription's quiet period.
    fn hold_for_quiet_period(&mut self, recipient: Recipient, subscription: &Subscription, result: &QueryResult) {
        let values = &result.quiet_values(self.population);
        let (id, partition) = (notification_id(&subscription.id, result), &self.engine.state.partition);
        if partition.as_ref().is_some_and(|partition| !partition.owns_quiet_key(result.query, values))
            || self.was_emitted(&id)
        {
            return;
        }

        // A result whose constructor fails must not start a quiet period. So even suppressed results are built, or the
        // answer would depend on their order.
        let Some(notification) = self.notification(recipient, result, id) else { return };
        let documents = result.documents.iter().map(|document| document.id.clone()).collect();
        self.quiet_results.push((Burst::of(self.population, subscription, values, notification), documents));
    }

    /// Builds a notification, with XML if that is wanted or published. Returns `None` if the constructor fails or the
    /// budget runs out.
    fn notification(
        &mut self,
        recipient: Recipient,
        found: &QueryResult,
        notification_id: [u8; 16],
    ) -> Option<Notification> {
        let subscription = &self.population.subscriptions()[recipient.number];
        let result = if self.engine.state.settings.results || subscription.publish.is_some() {
            match self.result_xml(recipient, found) {
                Ok(text) => Some(text?),
                Err(error) => {
                    let failure = Failure::new(self.number, subscription.id.clone(), error.into());
                    self.outcome.failures.push(failure.of_result(found));
                    return None;
                }
            }
        } else {
            None
        };
        Some(Notification::of(self.population, subscription, found, notification_id, result))
    }

    /// Adds a notification to the outcome, and publishes its result if its subscription asks for that.
    pub(super) fn emit(
        &mut self,
        number: SubscriptionId,
        mut notification: Notification,
        keys: impl FnOnce() -> KeyDigests,
    ) {
        let (subscription, state) = (&self.population.subscriptions()[number], &self.engine.state);
        if state.has_missed_derived(self.population, subscription, notification.time)
            || (!state.missed.is_empty()
                && state.has_missed(self.population, subscription, (&keys(), &notification.key), notification.time))
        {
            notification.uncertainty = Some(Uncertainty::UnreadInput);
        }
        if notification.kind == NotificationKind::Absence
            && self.engine.absences.looks_back_before_beginning(self.population, state, subscription, notification.time)
        {
            notification.uncertainty.get_or_insert(Uncertainty::BeforeStart);
        }
        if let (Some(stream), Some(text)) = (&subscription.publish, &notification.result) {
            let (payer, cost) =
                (self.payer(number), DERIVED_DOCUMENT_COST + (text.len() / PARSED_BYTES_PER_UNIT) as u64);
            if !self.budget.cost.charge(payer.clone(), cost) || !self.budget.output.charge(payer, text.len() as u64) {
                return;
            }
            let (stream, id, text) =
                (stream.clone(), hexadecimal(&notification.notification_id).to_string(), text.clone());
            let Notification { time, uncertainty, .. } = notification;
            if uncertainty.is_some() && self.engine.state.can_suppress(self.population, &stream) {
                self.outcome.warnings.push(Warning::UncertainResult(subscription.id.clone()));
            }
            self.derived.push_back(DerivedDocument { stream, id, time, text, is_first: false, uncertainty });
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
