//! Quiet periods: `QUIET{keys, P}` suppresses a result if its subscription has another result for the key at most P
//! earlier.
//!
//! ```text
//! /alarm[room->r] QUIET{r, P}     P is 10 min for one subscriber, and 1 h for another
//!
//! 12:00  <alarm><room>4</room></alarm>    notifies both subscribers
//! 12:05  <alarm><room>4</room></alarm>    notifies nobody, and starts both periods again
//! 12:30  <alarm><room>4</room></alarm>    comes 25 minutes after the last result, and notifies the first subscriber
//! ```
//!
//! Both subscribers read the same list of times for room 4.
//!
//! The results of a key whose gaps are at most P form a *burst*, of which only the first is notified. That result is
//! held until time has passed it, because an earlier result may still arrive. Notifying at once would let the order of
//! arrival choose the result.
//!
//! Results are normally recorded once for a whole quiet group (`log.rs`). A subscription has separate bursts
//! (`burst.rs`) from a saved state that has them or has another group, if its group exceeds a budget, and where a long
//! timeline would cost more. A notification is released only if neither kind of record suppresses it.
//!
//! # Why a suppressed result restarts the period
//!
//! A further result can only extend or merge bursts, so an answer depends only on the results of one period, in any
//! order. A bucket can therefore drop the results of a duplicate afterwards, and a rebuilt state needs only bounded
//! history. If the period began at the last notification, each answer would depend on all earlier answers, and one
//! missing document would shift them all. The price is that an endless burst gives no reminder.

pub(crate) mod burst;
pub(crate) mod log;
mod saved;
pub(crate) mod timeline;

use crate::plan::population::Population;
use crate::plan::quiet::members::{GroupResult, MemberSubset};
use crate::plan::streams::stream_sets::{StreamSetId, update_count};
use crate::plan::subscription::Subscription;
use crate::state::results::notification::Notification;
use crate::state::results::query_result::PendingResult;
use crate::state::uncertainty::missed::{KeyDigests, key_digests};
use crate::time::timers::{Timer, TimerTask, Timers};
use crate::time::{Announcements, SetExpiries, StreamSetQueues};
use burst::{Burst, NewQuietResult, QuietKey, QuietSubscription, RELEASED, is_registered, quiet_key};
use log::{LoggedResult, QuietLog, UnstoredEntry};
use sardonyx_index::bytes::{Read, Reader, Writer};
use std::collections::BTreeMap;
use std::sync::Arc;
use timeline::{NARROW_SHARE, Timeline};

/// The new results of a streaming bucket that have yet to be written to a segment.
#[derive(Debug, Default)]
pub(crate) struct UnstoredResults {
    pub(crate) bursts: Vec<NewQuietResult>,
    pub(crate) entries: Vec<UnstoredEntry>,
}

/// The log and all bursts. The bursts of one key are always more than a period apart. The engine merges
/// results in after each successful attempt, and releases them when their timer fires.
#[derive(Debug, Default)]
pub(crate) struct QuietPeriods {
    pub(crate) log: QuietLog,
    /// By key and start.
    bursts: BTreeMap<(QuietKey, i64), Burst>,
    /// The start and the key of each burst that holds a notification. Each of these times has a timer.
    held: StreamSetQueues<(i64, QuietKey)>,
    /// The [`Burst::until`], the key and the start of each burst.
    expiry: SetExpiries<(QuietKey, i64)>,
    /// How many bursts the subscription with each id and version has.
    owners: BTreeMap<(Arc<str>, u64), u32>,
    /// The population version at the last `sync_with`.
    version: u64,
    bytes: usize,
    /// Set in a streaming bucket.
    pub(crate) unstored: Option<UnstoredResults>,
}

fn timer(due: i64) -> Timer {
    Timer::new(due, TimerTask::Quiet, 0)
}

impl QuietPeriods {
    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.bursts.len() + self.log.timelines.len()
    }

    #[inline]
    pub(crate) fn memory_bytes(&self) -> usize {
        self.bytes + self.log.bytes
    }

    /// The last burst of a key that starts no later than a time.
    pub(crate) fn latest(&self, key: QuietKey, time: i64) -> Option<&Burst> {
        self.bursts.range((key, i64::MIN)..=(key, time)).next_back().map(|(_, burst)| burst)
    }

    fn first_held(&self, set: StreamSetId, time: i64) -> Option<QuietKey> {
        self.held.queue(set)?.range((time, 0)..=(time, QuietKey::MAX)).next().map(|(_, key)| *key)
    }

    /// Sets or removes the timer of a time, depending on whether a result is held there.
    fn update_timer(&self, set: StreamSetId, time: i64, timers: &mut Timers) {
        if self.first_held(set, time).is_some() || self.log.held_at(set, time).next().is_some() {
            timers.insert(set, timer(time));
        } else {
            timers.remove(set, timer(time));
        }
    }

    pub(crate) fn add_to_log(&mut self, population: &Population, result: LoggedResult, timers: &mut Timers) {
        self.sync_with(population, timers);
        let (id, _, entry) = &result;
        let Some(group) = population.quiet_groups.get(*id) else { return };
        if !entry.held.is_empty() {
            timers.insert(group.stream_set, timer(entry.time));
        }
        if let Some(unheld) = self.log.add(population, group, result) {
            self.update_timer(group.stream_set, unheld, timers);
        }
    }

    /// Returns the members for which the log does not suppress a result, and adds the work to `cost`.
    pub(crate) fn notified<'r>(&self, result: GroupResult<'r>, cost: &mut u64) -> MemberSubset<'r> {
        match self.log.timeline(result.group, result.values) {
            Some(timeline) => timeline.notified(result.members, (result.time, result.audience), cost),
            None => result.audience.members(result.members, cost),
        }
    }

    /// Whether [`Self::notified`] has a member. For a new key, the search ends at the first.
    pub(crate) fn notifies_any(&self, result: GroupResult<'_>, cost: &mut u64) -> bool {
        if self.log.timeline(result.group, result.values).is_some() {
            return !self.notified(result, cost).is_empty();
        }
        MemberSubset::all(result.members).any(|corners| {
            *cost += 1;
            result.audience.decide(corners) != Some(false)
        })
    }

    /// See [`Timeline::prefers_bursts`].
    pub(crate) fn prefers_bursts(&self, result: GroupResult<'_>, queued: usize) -> bool {
        // A small group has no narrow audience, so its timeline need not be looked up.
        if result.members.root().count() < NARROW_SHARE {
            return false;
        }
        self.log.timeline(result.group, result.values).unwrap_or(&Timeline::default()).prefers_bursts(result, queued)
    }

    /// Whether the log and the bursts together suppress a result for its whole audience. Adds the work to `cost`.
    pub(crate) fn is_suppressed(&self, population: &Population, result: GroupResult<'_>, cost: &mut u64) -> bool {
        let has_burst = |member| {
            if self.bursts.is_empty() {
                return false;
            }
            let key = quiet_key(&population.subscriptions()[member], result.values);
            self.latest(key, result.time.saturating_sub(1)).is_some_and(|burst| result.time <= burst.until())
        };
        let timeline = self.log.timeline(result.group, result.values);
        timeline.unwrap_or(&Timeline::default()).is_suppressed(result, has_burst, cost)
    }

    /// Whether a burst of the subscription extends to a result with this key and time.
    fn is_in_burst(&self, subscription: &Subscription, values: &str, time: i64) -> bool {
        !self.bursts.is_empty()
            && self.latest(quiet_key(subscription, values), time).is_some_and(|burst| time <= burst.until())
    }

    fn insert(&mut self, burst: Burst, timers: &mut Timers) {
        let Burst { key, start, owner: QuietSubscription { set, since, .. }, .. } = burst;
        if burst.held.is_some() {
            self.held.insert(set, (start, key));
            timers.insert(set, timer(start));
        }
        self.expiry.insert(set, (burst.until(), (key, start)));
        update_count(&mut self.owners, &(burst.owner.id.clone(), since), true);
        self.bytes += burst.memory_bytes();
        self.bursts.insert((key, start), burst);
    }

    fn remove(&mut self, key: QuietKey, start: i64, timers: &mut Timers) -> Option<Burst> {
        let burst = self.bursts.remove(&(key, start))?;
        let set = burst.owner.set;
        if self.held.remove(set, (start, key)) {
            self.update_timer(set, start, timers);
        }
        self.expiry.remove(set, (burst.until(), (key, start)));
        update_count(&mut self.owners, &(burst.owner.id.clone(), burst.owner.since), false);
        self.bytes -= burst.memory_bytes();
        Some(burst)
    }

    /// Adds a burst, and merges it with those within a period of it. Only the earliest notification survives.
    pub(crate) fn merge(&mut self, mut burst: Burst, timers: &mut Timers) {
        while let Some(start) =
            self.latest(burst.key, burst.until()).filter(|other| burst.start <= other.until()).map(|other| other.start)
            && let Some(other) = self.remove(burst.key, start, timers)
        {
            let end = burst.end.max(other.end);
            let first = std::cmp::min_by_key(other, burst, |candidate| {
                (candidate.start, candidate.id, candidate.held.is_none())
            });
            burst = Burst { end, ..first };
        }
        self.insert(burst, timers);
    }

    /// Takes the notifications that are held at `time`, sorted by subscription and id. Their bursts stay, to suppress
    /// later results.
    pub(crate) fn release(
        &mut self,
        population: &Population,
        set: StreamSetId,
        time: i64,
        timers: &mut Timers,
    ) -> Vec<(Notification, KeyDigests)> {
        let (mut released, mut merged) = (Vec::new(), Vec::new());
        self.log.visit_due(population, (set, time), |subscription, notification, values| {
            if self.is_in_burst(subscription, values, time) {
                merged.push(Burst::of(population, subscription, values, notification));
            } else {
                released.push((notification, key_digests(values)));
            }
        });
        merged.into_iter().for_each(|burst| self.merge(burst, timers));
        while let Some(mut burst) = self.first_held(set, time).and_then(|key| self.remove(key, time, timers)) {
            let held = burst.held.take().filter(|_| !self.log.suppresses(population, &burst));
            released.extend(held.map(|held| (*held, burst.digests.clone())));
            self.insert(Burst { id: RELEASED, ..burst }, timers);
        }
        if let Some(unstored) = &mut self.unstored {
            unstored.entries.extend(self.log.as_released(set, time).map(|entry| (entry, Default::default())));
        }
        self.log.release(set, time);
        self.update_timer(set, time, timers);
        released.sort_by(|(a, _), (b, _)| {
            (&a.subscription_id, a.notification_id).cmp(&(&b.subscription_id, b.notification_id))
        });
        released
    }

    pub(crate) fn announced_expiries(&mut self) -> [&mut Announcements; 2] {
        [self.expiry.announced(), self.log.announced_expiries()]
    }

    /// Drops the bursts that can suppress no result from `time` on, nor the result of an unfired timer.
    pub(crate) fn expire(&mut self, population: &Population, set: StreamSetId, time: i64, timers: &mut Timers) {
        let floor = timers.first_of(set).map_or(time, |timer| timer.due.min(time));
        let mut unheld = Vec::new();
        self.log.expire(population, set, floor, &mut unheld);
        unheld.into_iter().for_each(|(set, time)| self.update_timer(set, time, timers));
        while let Some((_, (key, start))) = self.expiry.first_before(set, floor) {
            self.remove(key, start, timers);
        }
    }

    /// Drops the bursts of subscriptions that have been removed or replaced.
    #[inline]
    pub(crate) fn sync_with(&mut self, population: &Population, timers: &mut Timers) {
        if std::mem::replace(&mut self.version, population.version()) != population.version() {
            self.drop_orphans(population, timers);
        }
    }

    fn drop_orphans(&mut self, population: &Population, timers: &mut Timers) {
        let mut unheld = Vec::new();
        self.log.sync_with(population, &mut unheld);
        unheld.into_iter().for_each(|(set, time)| self.update_timer(set, time, timers));
        if self.owners.keys().all(|(id, since)| is_registered(population, id, *since)) {
            return;
        }
        let gone =
            self.bursts.iter().filter(|(_, burst)| !burst.owner.is_registered_in(population)).map(|(name, _)| *name);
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

    /// The notifications that are held for a subscription.
    pub(crate) fn pending(&self, population: &Population, subscription: &Subscription) -> Vec<PendingResult> {
        let bursts =
            self.waiting().filter(|burst| burst.owner.id == subscription.id && !self.log.suppresses(population, burst));
        let mut logged = self.log.pending(population, subscription);
        logged.retain(|(held, values)| !self.is_in_burst(subscription, values, held.content.time));
        let held = bursts.filter_map(|burst| burst.held.as_deref()).chain(logged.into_iter().map(|(held, _)| held));
        held.map(|held| PendingResult { due: held.content.time, documents: held.content.documents.to_vec() }).collect()
    }

    /// The bursts of a population's subscriptions, as a section of a saved state.
    pub(crate) fn save(&self, population: &Population) -> Writer {
        let mut writer = Writer::default();
        self.bursts
            .values()
            .filter(|burst| burst.owner.is_registered_in(population))
            .for_each(|burst| burst.write(&mut writer, true));
        writer
    }

    /// Decodes [`Self::save`], and keeps the bursts of the subscription ids for which `continues` holds.
    pub(crate) fn restore(
        &mut self,
        population: &Population,
        reader: &mut Reader<'_>,
        continues: impl Fn(&str) -> bool,
        timers: &mut Timers,
    ) -> Read<()> {
        while !reader.is_empty() {
            let mut burst = Burst::read(reader)?;
            if continues(&burst.owner.id) {
                burst.owner.update_stream_set(population);
                self.merge(burst, timers);
            }
        }
        Ok(())
    }
}
