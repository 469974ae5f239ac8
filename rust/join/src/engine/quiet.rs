//! Quiet periods: `QUIET{keys, P}` suppresses a result if its subscription has another one for the key up to P before it.
//!
//! The results of a key whose gaps are at most P form a *burst*, of which only the first is notified. A further result
//! can only extend or merge bursts, so the order in which results come does not matter. The first result of a burst is
//! held until time has passed it, because until then an earlier one may come.

use super::Engine;
use super::results::{Kind, Notification};
use crate::plan::population::Population;
use crate::plan::query::Subscription;
use crate::plan::stream_sets::{StreamSetId, count};
use crate::state::found::{Pending, Uncertainty};
use crate::state::missed::KeyDigests;
use crate::time::Queues;
use crate::time::timers::{Task, Timer, Timers};
use sardonyx_index::bytes::{Malformed, Read, Reader, Writer};
use smallvec::SmallVec;
use std::collections::BTreeMap;
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_128;

/// A hash of a subscription, its version and the values of its keys. Saved states and segments hold it.
pub(crate) type QuietKey = u128;

/// In place of the id of a result that has been released: no other result of its timestamp comes before it.
const RELEASED: [u8; 16] = [0; 16];
/// What a burst takes besides its notification, in B-trees whose nodes are half full.
const BURST_BYTES: usize = 2 * (size_of::<Burst>() + 96);

/// The key of a subscription's quiet period, given its values as one whole value.
pub(crate) fn quiet_key(subscription: &Subscription, values: &str) -> QuietKey {
    let mut writer = Writer::default();
    writer.block(subscription.id.as_bytes());
    writer.write_u64(subscription.since);
    writer.block(values.as_bytes());
    xxh3_128(&writer.bytes)
}

/// A subscription with a quiet period.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Owner {
    pub(crate) id: Arc<str>,
    pub(crate) since: u64,
    period: i64,
    pub(crate) set: StreamSetId,
}

impl Owner {
    pub(crate) fn of(population: &Population, subscription: &Subscription) -> Owner {
        let set = population.queries()[subscription.last_step()].stream_set;
        Owner { id: subscription.id.clone(), since: subscription.since, period: subscription.quiet_period, set }
    }

    fn is_in(&self, population: &Population) -> bool {
        is_registered(population, &self.id, self.since)
    }
}

/// Whether a population has had the subscription with an id since a version.
fn is_registered(population: &Population, id: &str, since: u64) -> bool {
    population.find(id).is_some_and(|own| own.since == since)
}

/// Results of one key, each at most a period after the one before. A single result is a burst too.
#[derive(Clone, Debug)]
pub(crate) struct Burst {
    pub(crate) owner: Owner,
    pub(crate) key: QuietKey,
    /// Of the values alone.
    pub(crate) digests: KeyDigests,
    /// The timestamps of the first and the last result.
    pub(crate) start: i64,
    pub(crate) end: i64,
    /// The smallest id of the results at `start`.
    pub(crate) id: [u8; 16],
    /// The notification with that id, while it waits.
    pub(crate) held: Option<Box<Notification>>,
}

impl Burst {
    /// The last timestamp at which it suppresses a result.
    pub(crate) fn until(&self) -> i64 {
        self.end.saturating_add(self.owner.period)
    }

    fn memory_bytes(&self) -> usize {
        let held = self.held.as_deref().map_or(0, |held| {
            let texts = held.documents.iter().chain(held.key.iter().flatten()).chain(&held.result);
            size_of::<Notification>() + texts.map(|text| text.len() + 32).sum::<usize>()
        });
        BURST_BYTES + held + if self.digests.spilled() { size_of_val(&self.digests[..]) } else { 0 }
    }

    /// Writes it, with its notification if it `is_held`.
    pub(crate) fn write(&self, writer: &mut Writer, is_held: bool) {
        let text = |writer: &mut Writer, text: &Arc<str>| writer.block(text.as_bytes());
        text(writer, &self.owner.id);
        writer.write_u64(self.owner.since);
        writer.write_i64(self.owner.period);
        writer.write_u64(self.owner.set);
        writer.bytes.extend(self.key.to_le_bytes().iter().chain(&self.id));
        writer.length(self.digests.len());
        self.digests.iter().for_each(|digest| writer.write_u64(*digest));
        [self.start, self.end].into_iter().for_each(|time| writer.write_i64(time));
        writer.option(self.held.as_deref().filter(|_| is_held), |writer, held| {
            let kind = KINDS.iter().position(|own| *own == held.kind);
            let uncertainty = UNCERTAINTIES.iter().position(|own| *own == held.uncertainty);
            writer.bytes.extend([kind, uncertainty].map(|tag| tag.unwrap_or_default() as u8));
            writer.length(held.documents.len());
            held.documents.iter().for_each(|id| text(writer, id));
            writer.length(held.nodes.len());
            held.nodes.iter().for_each(|node| writer.write_u32(*node));
            writer.length(held.key.len());
            held.key.iter().for_each(|value| writer.option(value.as_ref(), text));
            writer.option(held.result.as_ref(), text);
        });
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Read<Burst> {
        const DAMAGED: Malformed = Malformed("a quiet period is out of range");
        fn text(reader: &mut Reader<'_>) -> Read<Arc<str>> {
            reader.text().map(Arc::from)
        }
        let (name, since, period, set) = (text(reader)?, reader.read_u64()?, reader.read_i64()?, reader.read_u64()?);
        let mut hash = || <[u8; 16]>::try_from(reader.take(16)?).map_err(|_| DAMAGED);
        let (key, id) = (QuietKey::from_le_bytes(hash()?), hash()?);
        let (digests, start, end) = (reader.list(Reader::read_u64)?.into(), reader.read_i64()?, reader.read_i64()?);
        if end < start || period < 0 {
            return Err(DAMAGED);
        }
        let held = reader.option(|reader| {
            let tags = reader.take(2)?;
            Ok(Box::new(Notification {
                subscription_id: name.clone(),
                notification_id: id,
                time: start,
                kind: *KINDS.get(usize::from(tags[0])).ok_or(DAMAGED)?,
                uncertainty: *UNCERTAINTIES.get(usize::from(tags[1])).ok_or(DAMAGED)?,
                documents: reader.list(text)?.into(),
                nodes: reader.list(Reader::read_u32)?.into(),
                key: reader.list(|reader| reader.option(text))?.into(),
                result: reader.option(text)?,
            }))
        })?;
        Ok(Burst { owner: Owner { id: name, since, period, set }, key, digests, start, end, id, held })
    }
}

/// A new result, with the ids of its documents.
pub(crate) type Unstored = (Burst, SmallVec<[Arc<str>; 2]>);

/// Their places are stored.
const KINDS: [Kind; 3] = [Kind::Match, Kind::Absence, Kind::Total];
const UNCERTAINTIES: [Option<Uncertainty>; 4] =
    [None, Some(Uncertainty::UnreadInput), Some(Uncertainty::Tie), Some(Uncertainty::UnreadableValue)];

/// The bursts of all subscriptions. Those of one key are more than a period apart.
#[derive(Debug, Default)]
pub(crate) struct QuietPeriods {
    /// By key and start.
    bursts: BTreeMap<(QuietKey, i64), Burst>,
    /// The start and the key of each burst that holds a notification. Each of these times has a timer.
    held: Queues<(i64, QuietKey)>,
    /// The [`Burst::until`], the key and the start of each burst.
    expiry: Queues<(i64, QuietKey, i64)>,
    /// How many bursts the subscription with each id and version has.
    owners: BTreeMap<(Arc<str>, u64), u32>,
    /// The version of the population that has all the owners.
    version: u64,
    bytes: usize,
    /// In the bucket of a stream: the new results, which the bucket has yet to store.
    pub(crate) unstored: Option<Vec<Unstored>>,
}

fn timer(due: i64) -> Timer {
    Timer::new(due, Task::Quiet, 0)
}

impl QuietPeriods {
    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.bursts.len()
    }

    #[inline]
    pub(crate) fn memory_bytes(&self) -> usize {
        self.bytes
    }

    /// The last burst of a key that starts no later than a time.
    fn latest(&self, key: QuietKey, time: i64) -> Option<&Burst> {
        self.bursts.range((key, i64::MIN)..=(key, time)).next_back().map(|(_, burst)| burst)
    }

    /// The first key that holds a notification at a time.
    fn first_held(&self, set: StreamSetId, time: i64) -> Option<QuietKey> {
        self.held.of(set)?.range((time, 0)..=(time, QuietKey::MAX)).next().map(|(_, key)| *key)
    }

    fn insert(&mut self, burst: Burst, timers: &mut Timers) {
        let Burst { key, start, owner: Owner { set, since, .. }, .. } = burst;
        if burst.held.is_some() {
            self.held.insert(set, (start, key));
            timers.insert(set, timer(start));
        }
        self.expiry.insert(set, (burst.until(), key, start));
        count(&mut self.owners, &(burst.owner.id.clone(), since), true);
        self.bytes += burst.memory_bytes();
        self.bursts.insert((key, start), burst);
    }

    fn remove(&mut self, key: QuietKey, start: i64, timers: &mut Timers) -> Option<Burst> {
        let burst = self.bursts.remove(&(key, start))?;
        let set = burst.owner.set;
        if self.held.remove(set, (start, key)) && self.first_held(set, start).is_none() {
            timers.remove(set, timer(start));
        }
        self.expiry.remove(set, (burst.until(), key, start));
        count(&mut self.owners, &(burst.owner.id.clone(), burst.owner.since), false);
        self.bytes -= burst.memory_bytes();
        Some(burst)
    }

    /// Adds a burst, and merges it with those that it touches.
    fn merge(&mut self, mut burst: Burst, timers: &mut Timers) {
        while let Some(start) =
            self.latest(burst.key, burst.until()).filter(|other| burst.start <= other.until()).map(|other| other.start)
            && let Some(other) = self.remove(burst.key, start, timers)
        {
            let end = burst.end.max(other.end);
            let first = std::cmp::min_by_key(other, burst, |own| (own.start, own.id, own.held.is_none()));
            burst = Burst { end, ..first };
        }
        self.insert(burst, timers);
    }

    /// Takes the notifications that are held at a time, in the order of their subscriptions and ids.
    pub(crate) fn release(
        &mut self,
        set: StreamSetId,
        time: i64,
        timers: &mut Timers,
    ) -> Vec<(Notification, KeyDigests)> {
        let mut released = Vec::new();
        while let Some(mut burst) = self.first_held(set, time).and_then(|key| self.remove(key, time, timers)) {
            released.extend(burst.held.take().map(|held| (*held, burst.digests.clone())));
            self.insert(Burst { id: RELEASED, ..burst }, timers);
        }
        released.sort_by(|(a, _), (b, _)| {
            (&a.subscription_id, a.notification_id).cmp(&(&b.subscription_id, b.notification_id))
        });
        released
    }

    /// Forgets the bursts of a stream set that suppress nothing from a time on.
    pub(crate) fn expire(&mut self, set: StreamSetId, time: i64, timers: &mut Timers) {
        let floor = timers.first_of(set).map_or(time, |timer| timer.due.min(time));
        while let Some((_, key, start)) = self.expiry.first(set).filter(|(until, ..)| *until < floor) {
            self.remove(key, start, timers);
        }
    }

    /// Follows a change of the population: forgets the bursts of the subscriptions that are gone.
    #[inline]
    pub(crate) fn renew(&mut self, population: &Population, timers: &mut Timers) {
        if std::mem::replace(&mut self.version, population.version()) != population.version() {
            self.drop_orphans(population, timers);
        }
    }

    fn drop_orphans(&mut self, population: &Population, timers: &mut Timers) {
        if self.owners.keys().all(|(id, since)| is_registered(population, id, *since)) {
            return;
        }
        let gone = self.bursts.iter().filter(|(_, burst)| !burst.owner.is_in(population)).map(|(name, _)| *name);
        for (key, start) in gone.collect::<Vec<_>>() {
            self.remove(key, start, timers);
        }
        self.held.shrink();
        self.expiry.shrink();
    }

    /// The bursts that hold a notification.
    pub(crate) fn waiting(&self) -> impl Iterator<Item = &Burst> {
        self.held.iter().flat_map(|(_, all)| all).map(|(start, key)| &self.bursts[&(*key, *start)])
    }

    /// The notifications that are held for a subscription, earliest first.
    pub(crate) fn pending<'q>(&'q self, subscription: &'q Subscription) -> impl Iterator<Item = Pending> {
        let own = self.waiting().filter(|burst| burst.owner.id == subscription.id);
        own.filter_map(|burst| Some(Pending { due: burst.start, documents: burst.held.as_ref()?.documents.to_vec() }))
    }

    /// The bursts of a population's subscriptions, as a section of a saved state.
    pub(crate) fn save(&self, population: &Population) -> Writer {
        let mut writer = Writer::default();
        self.bursts.values().filter(|burst| burst.owner.is_in(population)).for_each(|own| own.write(&mut writer, true));
        writer
    }

    /// Reads what [`QuietPeriods::save`] wrote, except for the subscriptions whose id does not `continue`.
    pub(crate) fn restore(
        &mut self,
        reader: &mut Reader<'_>,
        continues: impl Fn(&str) -> bool,
        timers: &mut Timers,
    ) -> Read<()> {
        while !reader.is_empty() {
            let burst = Burst::read(reader)?;
            if continues(&burst.owner.id) {
                self.merge(burst, timers);
            }
        }
        Ok(())
    }
}

impl Engine {
    /// Enters a result that cannot be undone any more.
    pub(crate) fn enter_result(&mut self, population: &Population, (result, documents): Unstored) {
        self.quiet.renew(population, &mut self.state.timers);
        self.recall_results(population, result.key as u64);
        // An endless period needs only its first result, once that is certain.
        let is_needless = result.owner.period == i64::MAX
            && self
                .quiet
                .latest(result.key, result.start)
                .zip(self.state.partition.as_ref())
                .is_some_and(|(first, partition)| partition.shortest_open(result.owner.set, first.start) > 0);
        if let Some(unstored) = self.quiet.unstored.as_mut().filter(|_| !is_needless) {
            unstored.push((result.clone(), documents));
        }
        self.quiet.merge(result, &mut self.state.timers);
    }

    /// In a bucket, loads the results that earlier batches have stored under the low half of a [`QuietKey`].
    pub(crate) fn recall_results(&mut self, population: &Population, key: u64) {
        let Some(partition) = &mut self.state.partition else { return };
        for bytes in partition.stored_results(key) {
            let mut burst = Burst::read(&mut Reader::new(&bytes)).expect("a record of a verified segment");
            if partition.has_fired(&burst.id, burst.owner.set, burst.start) {
                (burst.id, burst.held) = (RELEASED, None);
            }
            if burst.owner.is_in(population) {
                self.quiet.merge(burst, &mut self.state.timers);
            }
        }
    }
}
