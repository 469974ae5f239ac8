//! The *log* of quiet periods: one timeline for each quiet group and key, however many subscriptions the group has.
//!
//! A result that is suppressed for all members leaves only its time. Any other is held once for the whole group, and
//! becomes the notifications of its members when time has passed it.

use super::burst::{Burst, quiet_key};
use super::timeline::{HeldResult, Timeline, TimelineEntry};
use crate::plan::population::Population;
use crate::plan::query::SubscriptionId;
use crate::plan::quiet::classes::{QuietId, axes};
use crate::plan::quiet::groups::QuietGroup;
use crate::plan::streams::stream_sets::StreamSetId;
use crate::plan::subscription::Subscription;
use crate::state::results::notification::Notification;
use crate::state::uncertainty::missed::key_digests;
use crate::time::{Announcements, SetExpiries, StreamSetQueues};
use smallvec::SmallVec;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// Removing a member may leave timelines that nobody needs, and pays for checking this many.
const TIMELINES_PER_REMOVAL: usize = 1000;

/// A group, a hash of the digests of a key, and a hash of its values. A burst knows only the digests.
pub(crate) type TimelineKey = (QuietId, u64, u64);

/// Hashes a verbatim key. The segments of buckets depend on this hash.
pub(crate) fn key_hash_of(values: &str) -> u64 {
    hash_of_digests(&key_digests(values))
}

pub(crate) fn hash_of_digests(digests: &[u64]) -> u64 {
    digests.iter().fold(0, |hash, digest| xxh3_64_with_seed(&digest.to_le_bytes(), hash))
}

/// `values` has the keys of the quiet period, as one verbatim value.
fn timeline_key(group: QuietId, values: &str) -> TimelineKey {
    (group, key_hash_of(values), xxh3_64(values.as_bytes()))
}

pub(super) fn keys_of(group: QuietId) -> RangeInclusive<TimelineKey> {
    (group, 0, 0)..=(group, u64::MAX, u64::MAX)
}

/// A result of a successful attempt, with its group and its verbatim key.
pub(crate) type LoggedResult = (QuietId, Arc<str>, TimelineEntry);

/// A new result, with the ids of its documents.
pub(crate) type UnstoredEntry = (LoggedResult, SmallVec<Arc<str>, 2>);

/// The properties of a quiet group that decide how long its timelines are needed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct GroupLimits {
    set: StreamSetId,
    first_version: i64,
    shortest_period: i64,
    longest_period: i64,
    /// [`QuietGroup::removal_count`] when all timelines were last checked.
    removal_count: usize,
}

impl GroupLimits {
    fn of(population: &Population, group: &QuietGroup) -> GroupLimits {
        let (shortest_period, longest_period) = group.periods(population);
        let first_version = group.tree(population).corners().0[axes::VERSION];
        GroupLimits {
            set: group.stream_set,
            first_version,
            shortest_period,
            longest_period,
            removal_count: group.removal_count,
        }
    }

    /// Limits that keep everything until the next `sync_with`.
    pub(super) fn unknown(set: StreamSetId) -> GroupLimits {
        GroupLimits { set, first_version: -1, shortest_period: 0, longest_period: i64::MAX, removal_count: 0 }
    }
}

#[derive(Debug, Default)]
pub(crate) struct QuietLog {
    pub(super) timelines: BTreeMap<TimelineKey, Timeline>,
    /// The groups that have timelines.
    pub(super) groups: BTreeMap<QuietId, GroupLimits>,
    /// The time and the timeline of all held results.
    held: StreamSetQueues<(i64, TimelineKey)>,
    /// Each timeline, under the time at which to check whether its last period has ended.
    expiry: SetExpiries<TimelineKey>,
    /// For each stream set, the time before which no further result is expected.
    floors: BTreeMap<StreamSetId, i64>,
    pub(super) bytes: usize,
}

impl QuietLog {
    pub(super) fn timeline(&self, group: QuietId, values: &str) -> Option<&Timeline> {
        self.timelines.get(&timeline_key(group, values))
    }

    /// Adds a result. Returns the time of the later results that need no longer be held, if it suppresses any.
    pub(super) fn add(&mut self, population: &Population, group: &QuietGroup, result: LoggedResult) -> Option<i64> {
        let (id, values, entry) = &result;
        let (time, is_held, key) = (entry.time, !entry.held.is_empty(), timeline_key(*id, values));
        let limits = GroupLimits::of(population, group);
        self.insert(limits, result);
        let timeline = self.timelines.get_mut(&key)?;
        self.bytes -= timeline.memory_bytes();
        if is_held {
            timeline.drop_losing_ties(population, group, time);
        }
        let unheld = timeline.drop_overtaken(group.tree(population), time, limits.shortest_period);
        timeline.prune(group.tree(population), self.floors.get(&limits.set).copied().unwrap_or(i64::MIN));
        self.bytes += timeline.memory_bytes();
        unheld.filter(|time| self.held.remove(limits.set, (*time, key)))
    }

    pub(super) fn insert(&mut self, limits: GroupLimits, (group, values, entry): LoggedResult) {
        let key = timeline_key(group, &values);
        if !entry.held.is_empty() {
            self.held.insert(limits.set, (entry.time, key));
        }
        let timeline = self.timelines.entry(key).or_insert_with(|| {
            let timeline = Timeline::new(values, entry.time.saturating_add(limits.shortest_period));
            self.groups.entry(group).or_insert(limits);
            self.expiry.insert(limits.set, (timeline.expiry, key));
            self.expiry.announced().push((limits.set, i64::MIN));
            self.bytes += timeline.memory_bytes();
            timeline
        });
        self.bytes -= timeline.memory_bytes();
        timeline.insert(entry, limits.shortest_period);
        self.bytes += timeline.memory_bytes();
    }

    /// Removes a timeline, and appends the stream set and time of its held results to `unheld`.
    fn remove(&mut self, set: StreamSetId, key: TimelineKey, unheld: &mut Vec<(StreamSetId, i64)>) {
        let Some(timeline) = self.timelines.remove(&key) else { return };
        self.expiry.remove(set, (timeline.expiry, key));
        let held = timeline.entries.iter().filter(|entry| self.held.remove(set, (entry.time, key)));
        unheld.extend(held.map(|entry| (set, entry.time)));
        self.bytes -= timeline.memory_bytes();
        if self.timelines.range(keys_of(key.0)).next().is_none() {
            self.groups.remove(&key.0);
        }
    }

    /// The stream set, the time and the timeline of all held results.
    pub(crate) fn waiting(&self) -> impl Iterator<Item = (StreamSetId, i64, TimelineKey)> {
        self.held.iter().flat_map(|(set, queue)| queue.iter().map(move |(time, key)| (set, *time, *key)))
    }

    /// The entries that hold results at `time`, each with its group and timeline.
    fn holding_at(&self, set: StreamSetId, time: i64) -> impl Iterator<Item = (QuietId, &Timeline, &TimelineEntry)> {
        self.held_at(set, time).flat_map(move |key| {
            let timeline = &self.timelines[&key];
            let holding = timeline.entries[timeline.positions_at(time)].iter().filter(|entry| !entry.held.is_empty());
            holding.map(move |entry| (key.0, timeline, entry))
        })
    }

    /// The entries that hold results at `time`, as they will be after their release.
    pub(super) fn as_released(&self, set: StreamSetId, time: i64) -> impl Iterator<Item = LoggedResult> {
        self.holding_at(set, time).map(move |(group, timeline, entry)| {
            let released =
                TimelineEntry { time, audience: entry.audience.clone(), is_released: true, held: Vec::new() };
            (group, timeline.values.clone(), released)
        })
    }

    /// For each member that a result held at `time` notifies, the low 64 bits of the key that its bursts would have.
    pub(crate) fn burst_keys_at(&self, population: &Population, set: StreamSetId, time: i64) -> Vec<u64> {
        let mut keys = Vec::new();
        for (id, timeline, entry) in self.holding_at(set, time) {
            let Some(group) = population.quiet_groups.get(id) else { continue };
            let notified = timeline.notified(group.tree(population), (time, &entry.audience), &mut 0);
            notified
                .for_each(|member| keys.push(quiet_key(&population.subscriptions()[member], &timeline.values) as u64));
        }
        keys
    }

    pub(crate) fn held_at(&self, set: StreamSetId, time: i64) -> impl Iterator<Item = TimelineKey> {
        let from = self.held.queue(set).into_iter().flat_map(move |queue| queue.range((time, (0, 0, 0))..));
        from.map_while(move |(due, key)| (*due == time).then_some(*key))
    }

    /// Calls `visit` with each subscription that a result held at `time` notifies, its notification and its key.
    pub(super) fn visit_due(
        &self,
        population: &Population,
        (set, time): (StreamSetId, i64),
        mut visit: impl FnMut(&Subscription, Notification, &str),
    ) {
        for key in self.held_at(set, time) {
            let (Some(group), timeline) = (population.quiet_groups.get(key.0), &self.timelines[&key]) else { continue };
            let mut winners: BTreeMap<SubscriptionId, ([u8; 16], &HeldResult)> = BTreeMap::new();
            for entry in timeline.entries[timeline.positions_at(time)].iter().filter(|entry| !entry.held.is_empty()) {
                timeline.notified(group.tree(population), (time, &entry.audience), &mut 0).for_each(|member| {
                    let candidates = entry.with_ids(&population.subscriptions()[member]);
                    let first = winners.remove(&member).into_iter().chain(candidates).min_by_key(|(id, _)| *id);
                    winners.extend(first.map(|first| (member, first)));
                });
            }
            for (member, (notification_id, held)) in winners {
                let subscription = &population.subscriptions()[member];
                let subscription_id = subscription.id.clone();
                let notification = Notification { subscription_id, notification_id, ..held.notification.clone() };
                visit(subscription, notification, &timeline.values);
            }
        }
    }

    /// Drops the results that are held at `time`. Their times stay, to suppress later results.
    pub(super) fn release(&mut self, set: StreamSetId, time: i64) {
        for key in self.held_at(set, time).collect::<Vec<_>>() {
            self.held.remove(set, (time, key));
            let Some(timeline) = self.timelines.get_mut(&key) else { continue };
            self.bytes -= timeline.memory_bytes();
            timeline.release(time);
            self.bytes += timeline.memory_bytes();
        }
    }

    /// Whether a logged result suppresses the first result of a burst.
    pub(super) fn suppresses(&self, population: &Population, burst: &Burst) -> bool {
        let suppresses = || {
            let subscription = population.find(&burst.owner.id)?;
            let (id, hash) = (subscription.quiet_group?, hash_of_digests(&burst.digests));
            let (_, timeline) = self.timelines.range((id, hash, 0)..=(id, hash, u64::MAX)).next()?;
            Some(timeline.suppresses(burst.start, &QuietGroup::point_of(population, subscription)))
        };
        !self.timelines.is_empty() && suppresses() == Some(true)
    }

    /// The held results that would notify a subscription, each with its key.
    pub(super) fn pending(&self, population: &Population, member: &Subscription) -> Vec<(&Notification, &str)> {
        let Some(group) = member.quiet_group.and_then(|id| population.quiet_groups.get(id)) else { return Vec::new() };
        let (point, held) =
            (QuietGroup::point_of(population, member), self.held.queue(group.stream_set).into_iter().flatten());
        let winners = held.filter(|(_, key)| Some(key.0) == member.quiet_group).filter_map(|(time, key)| {
            let timeline = Some(&self.timelines[key]).filter(|timeline| !timeline.suppresses(*time, &point))?;
            let entries = timeline.entries[timeline.positions_at(*time)].iter();
            let results =
                entries.filter(|entry| entry.audience.contains(&point)).flat_map(|entry| entry.with_ids(member));
            Some((&results.min_by_key(|(id, _)| *id)?.1.notification, &*timeline.values))
        });
        winners.collect()
    }

    /// Queues a timeline for the end of its last period, and returns that time.
    fn requeue(&mut self, population: &Population, key: TimelineKey) -> Option<i64> {
        let (group, timeline) = (population.quiet_groups.get(key.0)?, self.timelines.get_mut(&key)?);
        let end = timeline.last_period_end(population, group)?;
        self.expiry.remove(group.stream_set, (std::mem::replace(&mut timeline.expiry, end), key));
        self.expiry.insert(group.stream_set, (end, key));
        Some(end)
    }

    pub(super) fn announced_expiries(&mut self) -> &mut Announcements {
        self.expiry.announced()
    }

    /// Drops the timelines that can suppress no result from `floor` on. See [`Self::remove`] for `unheld`.
    pub(super) fn expire(
        &mut self,
        population: &Population,
        set: StreamSetId,
        floor: i64,
        unheld: &mut Vec<(StreamSetId, i64)>,
    ) {
        self.floors.insert(set, floor);
        if self.expiry.first(set).is_some() {
            // The floor must follow each move, for pruning.
            self.expiry.announced().push((set, i64::MIN));
        }
        while let Some((_, key)) = self.expiry.first_before(set, floor) {
            if self.requeue(population, key).is_none_or(|end| end < floor) {
                self.remove(set, key, unheld);
            }
        }
    }

    /// Adopts the members of a new version, and drops the timelines that none of them sees.
    pub(super) fn sync_with(&mut self, population: &Population, unheld: &mut Vec<(StreamSetId, i64)>) {
        for (id, former) in self.groups.clone() {
            if let Some(group) = population.quiet_groups.get(id) {
                let now = GroupLimits::of(population, group);
                let removed = now.removal_count.saturating_sub(former.removal_count);
                let is_checked = now.first_version > former.first_version
                    || now.longest_period < former.longest_period
                    || removed >= group.member_count()
                    || removed * TIMELINES_PER_REMOVAL >= self.timelines.len();
                self.groups.insert(
                    id,
                    if is_checked { now } else { GroupLimits { removal_count: former.removal_count, ..now } },
                );
                if !is_checked {
                    continue;
                }
            }
            for key in self.timelines.range(keys_of(id)).map(|(key, _)| *key).collect::<Vec<_>>() {
                if self.requeue(population, key).is_none() {
                    self.remove(former.set, key, unheld);
                }
            }
        }
        self.held.shrink();
        self.expiry.shrink();
        self.floors.retain(|set, _| self.expiry.queue(*set).is_some());
    }
}
