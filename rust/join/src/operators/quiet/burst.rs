//! A *burst*: consecutive results of one subscription and key, of which `QUIET` notifies only the first. Saved states
//! and the segments of buckets share its encoding.

use crate::plan::population::Population;
use crate::plan::streams::stream_sets::StreamSetId;
use crate::plan::subscription::Subscription;
use crate::state::results::notification::{Notification, NotificationContent, NotificationKind};
use crate::state::results::query_result::Uncertainty;
use crate::state::uncertainty::missed::{KeyDigests, key_digests};
use sardonyx_index::bytes::{Malformed, Read, Reader, Writer};
use smallvec::SmallVec;
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_128;

/// A hash of a subscription, its version and the values of its keys. Saved states and segments hold it.
pub(crate) type QuietKey = u128;

/// Replaces the id of a released result. It is the smallest id, so no other result with that timestamp can take the
/// lead.
pub(crate) const RELEASED: [u8; 16] = [0; 16];
/// The size of a burst and its queue entries, without its notification, in B-trees whose nodes are half full.
const BURST_BYTES: usize = 2 * (size_of::<Burst>() + 96);

/// `values` has the keys of the quiet period, as one verbatim value.
pub(crate) fn quiet_key(subscription: &Subscription, values: &str) -> QuietKey {
    let mut writer = Writer::default();
    writer.block(subscription.id.as_bytes());
    writer.write_u64(subscription.since);
    writer.block(values.as_bytes());
    xxh3_128(&writer.bytes)
}

/// The subscription that a burst belongs to. `since` tells it from a later subscription with the same id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct QuietSubscription {
    pub(crate) id: Arc<str>,
    pub(crate) since: u64,
    pub(crate) period: i64,
    pub(crate) set: StreamSetId,
}

impl QuietSubscription {
    pub(crate) fn of(population: &Population, subscription: &Subscription) -> QuietSubscription {
        let set = population.queries()[subscription.last_step()].stream_set;
        QuietSubscription {
            id: subscription.id.clone(),
            since: subscription.since,
            period: subscription.quiet_period,
            set,
        }
    }

    /// Takes the current stream set of the subscription, since a stored burst may name its family.
    pub(crate) fn update_stream_set(&mut self, population: &Population) {
        if let Some(subscription) = population.find(&self.id) {
            self.set = population.queries()[subscription.last_step()].stream_set;
        }
    }

    pub(crate) fn is_registered_in(&self, population: &Population) -> bool {
        is_registered(population, &self.id, self.since)
    }
}

pub(super) fn is_registered(population: &Population, id: &str, since: u64) -> bool {
    population.find(id).is_some_and(|subscription| subscription.since == since)
}

/// A run of results of one key, each at most a period after the one before. A single result is a burst too.
#[derive(Clone, Debug)]
pub(crate) struct Burst {
    pub(crate) owner: QuietSubscription,
    pub(crate) key: QuietKey,
    /// A hash of each key value, for looking up late documents.
    pub(crate) digests: KeyDigests,
    /// The timestamps of the first and the last result.
    pub(crate) start: i64,
    pub(crate) end: i64,
    /// The smallest notification id among the results at `start`.
    pub(crate) id: [u8; 16],
    /// The notification with that id, until it is released.
    pub(crate) held: Option<Box<Notification>>,
}

impl Burst {
    /// A burst of one result. `values` has the keys of the quiet period, as one verbatim value.
    pub(crate) fn of(
        population: &Population,
        subscription: &Subscription,
        values: &str,
        notification: Notification,
    ) -> Burst {
        Burst {
            owner: QuietSubscription::of(population, subscription),
            key: quiet_key(subscription, values),
            digests: key_digests(values),
            start: notification.content.time,
            end: notification.content.time,
            id: notification.notification_id,
            held: Some(Box::new(notification)),
        }
    }

    /// The last timestamp at which the burst suppresses a result.
    pub(crate) fn until(&self) -> i64 {
        self.end.saturating_add(self.owner.period)
    }

    pub(super) fn memory_bytes(&self) -> usize {
        let held = self.held.as_deref().map_or(0, notification_bytes);
        BURST_BYTES + held + if self.digests.spilled() { size_of_val(&self.digests[..]) } else { 0 }
    }

    /// Encodes the burst, including its notification if `is_held`.
    pub(crate) fn write(&self, writer: &mut Writer, is_held: bool) {
        writer.block(self.owner.id.as_bytes());
        writer.write_u64(self.owner.since);
        writer.write_i64(self.owner.period);
        writer.write_u64(self.owner.set);
        writer.bytes.extend(self.key.to_le_bytes().iter().chain(&self.id));
        writer.length(self.digests.len());
        self.digests.iter().for_each(|digest| writer.write_u64(*digest));
        [self.start, self.end].into_iter().for_each(|time| writer.write_i64(time));
        writer.option(self.held.as_deref().filter(|_| is_held), write_notification);
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Read<Burst> {
        let (name, since, period, set) = (text(reader)?, reader.read_u64()?, reader.read_i64()?, reader.read_u64()?);
        let mut hash = || <[u8; 16]>::try_from(reader.take(16)?).map_err(|_| DAMAGED);
        let (key, id) = (QuietKey::from_le_bytes(hash()?), hash()?);
        let (digests, start, end) = (reader.list(Reader::read_u64)?.into(), reader.read_i64()?, reader.read_i64()?);
        if end < start || period < 0 {
            return Err(DAMAGED);
        }
        let held = reader.option(|reader| read_notification(reader, name.clone(), id, start).map(Box::new))?;
        Ok(Burst { owner: QuietSubscription { id: name, since, period, set }, key, digests, start, end, id, held })
    }
}

const DAMAGED: Malformed = Malformed("a quiet period is out of range");

fn text(reader: &mut Reader<'_>) -> Read<Arc<str>> {
    reader.text().map(Arc::from)
}

pub(super) fn notification_bytes(held: &Notification) -> usize {
    let NotificationContent { documents, key, result, .. } = &*held.content;
    let texts = documents.iter().chain(key.iter().flatten()).chain(result);
    size_of::<(Notification, NotificationContent)>() + texts.map(|text| text.len() + 32).sum::<usize>()
}

/// Encodes a notification without its ids and its time.
pub(super) fn write_notification(writer: &mut Writer, notification: &Notification) {
    let held = &notification.content;
    let text = |writer: &mut Writer, text: &Arc<str>| writer.block(text.as_bytes());
    let kind = KINDS.iter().position(|kind| *kind == held.kind);
    let uncertainty = UNCERTAINTIES.iter().position(|uncertainty| *uncertainty == notification.uncertainty);
    writer.bytes.extend([kind, uncertainty].map(|tag| tag.unwrap_or_default() as u8));
    writer.length(held.documents.len());
    held.documents.iter().for_each(|id| text(writer, id));
    writer.length(held.nodes.len());
    held.nodes.iter().for_each(|node| writer.write_u32(*node));
    writer.length(held.key.len());
    held.key.iter().for_each(|value| writer.option(value.as_ref(), text));
    writer.option(held.result.as_ref(), text);
}

pub(super) fn read_notification(
    reader: &mut Reader<'_>,
    subscription_id: Arc<str>,
    notification_id: [u8; 16],
    time: i64,
) -> Read<Notification> {
    let tags = reader.take(2)?;
    let uncertainty = *UNCERTAINTIES.get(usize::from(tags[1])).ok_or(DAMAGED)?;
    let content = NotificationContent {
        time,
        kind: *KINDS.get(usize::from(tags[0])).ok_or(DAMAGED)?,
        documents: reader.list(text)?.into(),
        nodes: reader.list(Reader::read_u32)?.into(),
        key: reader.list(|reader| reader.option(text))?.into(),
        result: reader.option(text)?,
    };
    Ok(Notification { subscription_id, notification_id, uncertainty, content: Arc::new(content) })
}

/// A new result as a burst of its own, with the ids of its documents.
pub(crate) type NewQuietResult = (Burst, SmallVec<Arc<str>, 2>);

/// The positions in these two arrays are part of the stored format.
const KINDS: [NotificationKind; 3] = [NotificationKind::Match, NotificationKind::Absence, NotificationKind::Total];
const UNCERTAINTIES: [Option<Uncertainty>; 5] = [
    None,
    Some(Uncertainty::UnreadInput),
    Some(Uncertainty::Tie),
    Some(Uncertainty::UnreadableValue),
    Some(Uncertainty::BeforeStart),
];
