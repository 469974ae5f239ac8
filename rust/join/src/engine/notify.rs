//! Expands the results of shared queries into notifications for their subscriptions, during an attempt (`attempts.rs`).
//!
//! Each notification is charged to the budget, and gets a stable id and its XML. It is then held for a quiet period, or
//! added to the outcome. With `PUBLISH`, its XML is also queued as a derived document.

use super::attempts::Attempt;
use super::deliveries::{Deliveries, Delivery, Recipient};
use super::outcome::{DerivedDocument, Warning};
use super::render::PARSED_BYTES_PER_UNIT;
use crate::operators::quiet::burst::Burst;
use crate::plan::budget::Payer;
use crate::plan::parts::QueryId;
use crate::plan::query::SubscriptionId;
use crate::plan::streams::flows::streams_of;
use crate::plan::subscription::Subscription;
use crate::state::lineage::Sources;
use crate::state::results::failure::Failure;
use crate::state::results::notification::{Notification, NotificationContent, NotificationKind, hexadecimal};
use crate::state::results::query_result::{QueryResult, Uncertainty, notification_id};
use crate::state::uncertainty::missed::{KeyDigests, key_digests};
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use sardonyx_index::cache_lines::{prefetch, prefetch_text};
use sardonyx_transform::error::TransformError;
use std::ops::Range;
use std::sync::Arc;

/// The contents that several subscriptions share, each with the subscription for which it was made. The key is the first
/// of the sharing subscriptions, the address of the result, and whether the content has XML.
pub(super) type SharedContents =
    HashMap<(SubscriptionId, *const QueryResult, bool), (Arc<NotificationContent>, SubscriptionId), FixedState>;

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

impl<'h> Attempt<'h> {
    /// Builds a notification for each result and each of its subscriptions, in the order of subscription ids and
    /// documents.
    pub(super) fn notify_all(&mut self, found: &[QueryResult]) {
        if found.is_empty() {
            return;
        }
        let results = self.engine.state.with_inherited_uncertainty(self.population, found);
        let results = self.log_quiet_results(results);
        let Some(mut deliveries) = self.charge_deliveries(&results) else { return };
        deliveries.sort(&results);
        if !self.counts_only {
            self.outcome.notifications.reserve(deliveries.list.len());
        }
        let recipient_at =
            |at: usize| deliveries.list.get(at).map(|next| deliveries.recipients[next.recipient as usize]);
        for (at, delivery) in deliveries.list.iter().enumerate() {
            // The subscriptions are scattered in memory. These loads overlap with hashing the id.
            recipient_at(at + 2).inspect(|later| prefetch(&later.subscription.id));
            recipient_at(at + 1).inspect(|next| prefetch_text(&next.subscription.id));
            self.notify(deliveries.recipients[delivery.recipient as usize], &results[delivery.result as usize]);
        }
        self.shared_contents.clear();
    }

    /// Lists the notifications that the budget pays for. Returns `None` if the attempt has used up its work.
    fn charge_deliveries(&mut self, results: &[QueryResult]) -> Option<Deliveries<'h>> {
        let mut deliveries = Deliveries::default();
        let mut known: HashMap<QueryId, Range<usize>, FixedState> = HashMap::default();
        for (result, found) in (0..).zip(results) {
            if self.budget.cost.is_exhausted() {
                return None;
            }
            let length: usize = found.named_documents().iter().map(|document| NAME_BYTES + document.id.len()).sum();
            let mut bytes = NOTIFICATION_BYTES + length;
            let mut cost = NOTIFICATION_COST + BLOCK_COST * found.named_documents().len() as u64;
            let mut first = || {
                bytes = bytes.saturating_sub(FREE_BYTES);
                cost = 0;
                deliveries.add_recipients(self.population, found.query, self.budget)
            };
            let positions =
                if results.len() == 1 { first() } else { known.entry(found.query).or_insert_with(first).clone() };
            let has_several = self.population.queries()[found.query].subscriptions.len() > 1;
            for position in positions {
                let Recipient { number, subscription, .. } = deliveries.recipients[position];
                let applies = (found.since..=found.version).contains(&subscription.since)
                    && found.only_for.as_ref().is_none_or(|numbers| numbers.binary_search(&number).is_ok());
                let payer = || if has_several { Payer::Subscription(number) } else { Payer::Query(found.query) };
                if applies && self.budget.output.charge(payer(), bytes as u64) && self.budget.cost.charge(payer(), cost)
                {
                    deliveries.list.push(Delivery { recipient: position as u32, result });
                }
            }
        }
        Some(deliveries)
    }

    /// The only subscription of a query shares that query's account.
    pub(super) fn payer(&self, number: SubscriptionId) -> Payer {
        let query = self.population.subscriptions()[number].last_step();
        match self.population.queries()[query].subscriptions.len() {
            1 => Payer::Query(query),
            _ => Payer::Subscription(number),
        }
    }

    /// Returns the content of a notification, with XML if that is wanted or published, or `None` if the budget runs out.
    /// The query pays once for XML that several subscriptions share.
    fn content(
        &mut self,
        Recipient { number, subscription, shares_with }: Recipient<'_>,
        result: &QueryResult,
    ) -> Result<Option<Arc<NotificationContent>>, TransformError> {
        let has_xml = self.engine.state.settings.results || subscription.publish.is_some();
        let shared = shares_with.map(|first| (first, std::ptr::from_ref(result), has_xml));
        if let Some((content, maker)) = shared.and_then(|key| self.shared_contents.get(&key)) {
            let positions = &subscription.key_positions;
            if positions.len() < 2 || *positions == self.population.subscriptions()[*maker].key_positions {
                return Ok(Some(content.clone()));
            }
            let xml = content.result.clone();
            return Ok(Some(Arc::new(NotificationContent::of(self.population, subscription, result, xml))));
        }
        let mut xml = None;
        if has_xml {
            let payer = if shared.is_some() { Payer::Query(subscription.last_step()) } else { self.payer(number) };
            let Some(text) = self.renderer.render(subscription, result, self.budget, &payer)? else { return Ok(None) };
            xml = Some(text.into());
        }
        let content = Arc::new(NotificationContent::of(self.population, subscription, result, xml));
        if let Some(key) = shared {
            self.shared_contents.insert(key, (content.clone(), number));
        }
        Ok(Some(content))
    }

    fn notify(&mut self, recipient: Recipient<'_>, result: &QueryResult) {
        if self.population.queries()[result.query].key.quiet.is_some() {
            return self.hold_for_quiet_period(recipient, result);
        }
        let id = notification_id(&recipient.subscription.id, result);
        if let Some(notification) = self.notification(recipient, result, id).filter(|_| !self.was_emitted(&id)) {
            self.emit(recipient.number, notification, Some(result), || {
                result.crossing.as_ref().map(|crossing| key_digests(&crossing.key)).unwrap_or_default()
            });
        }
    }

    /// Whether an earlier batch of a bucket has fired the notification with this id.
    fn was_emitted(&self, id: &[u8; 16]) -> bool {
        self.engine.state.partition.as_ref().is_some_and(|partition| partition.was_emitted(id))
    }

    /// Queues a result for its subscription's quiet period.
    fn hold_for_quiet_period(&mut self, recipient: Recipient<'_>, result: &QueryResult) {
        let subscription = recipient.subscription;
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

    /// Returns `None` if the constructor fails or the budget runs out.
    fn notification(
        &mut self,
        recipient: Recipient<'_>,
        found: &QueryResult,
        notification_id: [u8; 16],
    ) -> Option<Notification> {
        let subscription_id = recipient.subscription.id.clone();
        match self.content(recipient, found) {
            Ok(content) => Some(Notification {
                subscription_id,
                notification_id,
                uncertainty: found.uncertainty,
                content: content?,
            }),
            Err(error) => {
                self.outcome.failures.push(Failure::new(self.number, subscription_id, error.into()).of_result(found));
                None
            }
        }
    }

    /// Returns the sources of a published result (`state/lineage.rs`). A held notification has only the ids of its
    /// documents, so each id counts in all streams of the subscription.
    fn sources_of(
        &self,
        subscription: &Subscription,
        content: &NotificationContent,
        found: Option<&QueryResult>,
    ) -> Sources {
        let state = &self.engine.state;
        if let Some(found) = found {
            let latest = found.named_documents().iter().filter(|document| document.time == content.time);
            return state.sources_of(content.time, latest.map(|document| (document.stream.as_deref(), &document.id)));
        }
        let sides = self.population.queries()[subscription.last_step()].key.sides();
        let streams = streams_of(self.population, sides.map(|(_, source)| source));
        let documents =
            streams.iter().flat_map(|stream| content.documents.iter().map(move |id| (stream.as_deref(), id)));
        state.sources_of(content.time, documents)
    }

    /// Adds a notification to the outcome, and publishes its result if its subscription asks for that. `found` is
    /// `None` if a quiet period has held the notification.
    pub(super) fn emit(
        &mut self,
        number: SubscriptionId,
        mut notification: Notification,
        found: Option<&QueryResult>,
        keys: impl FnOnce() -> KeyDigests,
    ) {
        let (subscription, state) = (&self.population.subscriptions()[number], &self.engine.state);
        let NotificationContent { time, kind, ref key, ref result, .. } = *notification.content;
        if state.has_missed_derived(self.population, subscription, time)
            || (!state.missed.is_empty() && state.has_missed(self.population, subscription, (&keys(), key), time))
        {
            notification.uncertainty = Some(Uncertainty::UnreadInput);
        }
        if kind == NotificationKind::Absence
            && self.engine.absences.looks_back_before_beginning(self.population, state, subscription, time)
        {
            notification.uncertainty.get_or_insert(Uncertainty::BeforeStart);
        }
        if let (Some(stream), Some(text)) = (&subscription.publish, result) {
            let (payer, cost) =
                (self.payer(number), DERIVED_DOCUMENT_COST + (text.len() / PARSED_BYTES_PER_UNIT) as u64);
            if !self.budget.cost.charge(payer.clone(), cost) || !self.budget.output.charge(payer, text.len() as u64) {
                return;
            }
            let (stream, id, text) =
                (stream.clone(), hexadecimal(&notification.notification_id).to_string(), text.clone());
            let uncertainty = notification.uncertainty;
            if uncertainty.is_some() && self.engine.state.can_suppress(self.population, &stream) {
                self.outcome.warnings.push(Warning::UncertainResult(subscription.id.clone()));
            }
            let sources = self.sources_of(subscription, &notification.content, found);
            self.derived.push_back(DerivedDocument { stream, id, time, text, is_first: false, uncertainty, sources });
        }
        if self.counts_only {
            self.outcome.count += 1;
            return;
        }
        if !self.engine.state.settings.results && notification.content.result.is_some() {
            Arc::make_mut(&mut notification.content).result = None;
        }
        self.outcome.notifications.push((self.number, notification));
    }
}
