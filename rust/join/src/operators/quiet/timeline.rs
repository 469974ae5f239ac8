//! A *timeline*: the times of the results of one quiet group and key, each with its audience.
//!
//! A result *dominates* another if its audience includes that of the other. Only the results that can still decide a
//! suppression are kept, which is about two for a steady burst.

use super::burst::{Burst, QuietSubscription, RELEASED, notification_bytes, quiet_key};
use crate::plan::population::Population;
use crate::plan::query::SubscriptionId;
use crate::plan::quiet::classes::axes;
use crate::plan::quiet::groups::QuietGroup;
use crate::plan::quiet::members::{Audience, GroupResult, MemberSubset, QuietTree};
use crate::plan::subscription::Subscription;
use crate::state::results::notification::Notification;
use crate::state::results::query_result::notification_id_of;
use crate::state::uncertainty::missed::key_digests;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

/// A shorter timeline is not pruned.
const MIN_PRUNED_LENGTH: usize = 8;
/// A new result is merged with an equal entry among this many of its timestamp.
const MERGED_ENTRIES: usize = 8;
/// An audience is compared with this many others at once. Further audiences are subtracted one after another.
const COMPARED_ENTRIES: usize = 16;
/// A result for one subscription's burst takes about as long as scanning this many entries.
const ENTRIES_PER_BURST: usize = 256;
/// An audience is narrow if it has at most the size of its group divided by this number.
pub(super) const NARROW_SHARE: usize = 64;

/// A result that waits until time has passed it.
#[derive(Clone, Debug)]
pub(crate) struct HeldResult {
    /// The notification of every member, apart from its two ids.
    pub(crate) notification: Notification,
    /// The bytes that follow the subscription's id in the hash for a notification id.
    pub(crate) id_suffix: Box<[u8]>,
}

impl HeldResult {
    pub(crate) fn memory_bytes(&self) -> usize {
        notification_bytes(&self.notification) + self.id_suffix.len() + 32
    }
}

/// Results with the same time and audience.
#[derive(Clone, Debug)]
pub(crate) struct TimelineEntry {
    pub(crate) time: i64,
    pub(crate) audience: Audience,
    /// Whether results of this entry have been notified, so that it also suppresses results with the same timestamp.
    pub(crate) is_released: bool,
    pub(crate) held: Vec<HeldResult>,
}

impl TimelineEntry {
    /// The held results, each with its notification id for a member.
    pub(super) fn with_ids(&self, member: &Subscription) -> impl Iterator<Item = ([u8; 16], &HeldResult)> {
        self.held.iter().map(|held| (notification_id_of(&member.id, &held.id_suffix), held))
    }

    /// The order in a timeline.
    pub(crate) fn order(&self) -> (i64, bool) {
        (self.time, !self.is_released)
    }

    /// Converts the entry for one member of its group. Returns `None` if that is not in the audience.
    pub(crate) fn burst_for(&self, population: &Population, member: &Subscription, values: &str) -> Option<Burst> {
        let point = QuietGroup::point_of(population, member);
        (self.audience.points.width() <= point.len() && self.audience.contains(&point)).then_some(())?;
        let first = self.with_ids(member).min_by_key(|(id, _)| *id).filter(|_| !self.is_released);
        Some(Burst {
            owner: QuietSubscription::of(population, member),
            key: quiet_key(member, values),
            digests: key_digests(values),
            start: self.time,
            end: self.time,
            // An entry that is neither held nor released loses every tie.
            id: if self.is_released { RELEASED } else { first.map_or([u8::MAX; 16], |(id, _)| id) },
            held: first.map(|(notification_id, held)| {
                Box::new(Notification {
                    subscription_id: member.id.clone(),
                    notification_id,
                    ..held.notification.clone()
                })
            }),
        })
    }

    /// Whether the entry holds nothing, and its neighbours dominate it and are at most `shortest_period` apart.
    fn is_redundant_between(&self, before: &TimelineEntry, after: &TimelineEntry, shortest_period: i64) -> bool {
        self.held.is_empty()
            && before.time < self.time
            && after.time.saturating_sub(before.time) <= shortest_period
            && [before, after].iter().all(|neighbour| neighbour.audience.includes(&self.audience))
    }

    fn heap_bytes(&self) -> usize {
        self.audience.points.heap_bytes() + self.held.iter().map(HeldResult::memory_bytes).sum::<usize>()
    }

    /// Drops the held results, and returns their size.
    fn drop_held(&mut self) -> usize {
        std::mem::take(&mut self.held).iter().map(HeldResult::memory_bytes).sum()
    }
}

#[derive(Debug, Default)]
pub(crate) struct Timeline {
    /// The keys of the quiet period, as one verbatim value.
    pub(super) values: Arc<str>,
    /// Sorted by time.
    pub(crate) entries: Vec<TimelineEntry>,
    heap_bytes: usize,
    pruned_length: usize,
    /// The time under which the log has queued the timeline for expiry.
    pub(super) expiry: i64,
}

impl Timeline {
    pub(super) fn new(values: Arc<str>, expiry: i64) -> Timeline {
        Timeline { values, expiry, ..Timeline::default() }
    }

    /// Builds a timeline without a key, and keeps only the entries needed to suppress results from `floor` on.
    pub(crate) fn pruned(mut entries: Vec<TimelineEntry>, members: &QuietTree, floor: i64) -> Timeline {
        entries.sort_by_key(TimelineEntry::order);
        let mut timeline = Timeline { entries, ..Timeline::default() };
        timeline.prune_now(members, floor);
        timeline
    }

    /// Includes the timeline's entries in B-trees whose nodes are half full.
    pub(super) fn memory_bytes(&self) -> usize {
        2 * (size_of::<Timeline>() + 56)
            + self.entries.capacity() * size_of::<TimelineEntry>()
            + self.heap_bytes
            + self.values.len()
    }

    pub(super) fn positions_at(&self, time: i64) -> Range<usize> {
        self.entries.partition_point(|entry| entry.time < time)
            ..self.entries.partition_point(|entry| entry.time <= time)
    }

    /// Returns the age and the audience of each entry that can suppress a result at `time`, newest first.
    fn suppressors(&self, time: i64, longest_period: i64) -> impl Iterator<Item = (i64, &Audience)> {
        let tied = self.positions_at(time);
        // Releasing marks all entries of a timestamp, and later entries are inserted after them.
        let end = tied.start + self.entries[tied].partition_point(|entry| entry.is_released);
        let earlier =
            self.entries[..end].iter().rev().map(move |entry| (time.saturating_sub(entry.time), &entry.audience));
        earlier.take_while(move |(age, _)| *age <= longest_period)
    }

    /// Whether a result at `time` is suppressed for the member at this point.
    pub(super) fn suppresses(&self, time: i64, member: &[i64]) -> bool {
        self.suppressors(time, member[axes::PERIOD]).any(|(_, audience)| audience.contains(member))
    }

    /// Returns the members of a result's audience that no earlier result silences, and adds the work to `cost`.
    pub(crate) fn notified<'t>(
        &self,
        members: &'t QuietTree,
        (time, audience): (i64, &Audience),
        cost: &mut u64,
    ) -> MemberSubset<'t> {
        let (min, max) = members.corners();
        let suppressors = || self.suppressors(time, max[axes::PERIOD]);
        if suppressors().next().is_none() {
            return audience.members(members, cost);
        }
        // No older entry silences a member that the newest dominating entry does not.
        let dominating = suppressors().inspect(|_| *cost += 1).find(|(_, earlier)| earlier.includes(audience));
        let longest_period = dominating.map_or(i64::MAX, |(age, _)| age - 1);
        if longest_period < min[axes::PERIOD] {
            return MemberSubset::Empty;
        }
        let mut newer = suppressors().take_while(|(age, _)| *age <= longest_period);
        let newest: Vec<_> = newer.by_ref().take(COMPARED_ENTRIES).collect();
        let (mut notified, mut low, mut high) = (MemberSubset::all(members), min.to_vec(), max.to_vec());
        notified.remove(&mut |corners| {
            *cost += 1;
            let is_inside = audience.decide_within(axes::PERIOD, 0..=longest_period, corners);
            if is_inside == Some(false) {
                return Some(true);
            }
            // Only the part of a box inside the audience matters, or every node on its border would be opened.
            low.copy_from_slice(corners.0);
            high.copy_from_slice(corners.1);
            audience.points.clip(&mut low, &mut high);
            if low.iter().zip(&high).any(|(low, high)| high < low) {
                return Some(true);
            }
            let mut removes_all = is_inside.map(|_| false);
            for (age, earlier) in &newest {
                *cost += 1;
                match earlier.decide_within(axes::PERIOD, *age..=i64::MAX, (&low, &high)) {
                    Some(true) => return Some(true),
                    Some(false) => {}
                    None => removes_all = None,
                }
            }
            removes_all
        });
        while let Some((age, earlier)) = newer.next().filter(|_| !notified.is_empty()) {
            notified.remove(&mut |corners| {
                *cost += 1;
                earlier.decide_within(axes::PERIOD, age..=i64::MAX, corners)
            });
        }
        notified
    }

    /// Whether a result has so few members, and the timeline so many entries, that bursts are cheaper. This happens if
    /// the audiences seldom overlap. `queued` further entries are about to be added.
    ///
    /// It serves rules with `QUIET` in which each of 10,000 subscribers watches a narrow band of values, such as a
    /// price range in the right block of `NEXT`. With the timeline alone, they take over four times as long.
    pub(super) fn prefers_bursts(&self, result: GroupResult<'_>, queued: usize) -> bool {
        let narrow_count = result.members.root().count() / NARROW_SHARE;
        let mut room = narrow_count.min((self.entries.len() + queued) / ENTRIES_PER_BURST);
        room > 0 && result.all_members(|_| room.checked_sub(1).map(|rest| room = rest).is_some())
    }

    /// Whether an entry or a burst suppresses a result for each member of its audience. Adds the work to `cost`.
    pub(crate) fn is_suppressed(
        &self,
        result: GroupResult<'_>,
        has_burst: impl Fn(SubscriptionId) -> bool,
        cost: &mut u64,
    ) -> bool {
        if self.prefers_bursts(result, 0) && result.all_members(&has_burst) {
            return true;
        }
        let unlogged = self.notified(result.members, (result.time, result.audience), cost);
        !unlogged.search(&mut |_| true, &mut |member, _| !has_burst(member))
    }

    /// Adds an entry. The entry before it goes if that becomes redundant.
    pub(crate) fn insert(&mut self, mut entry: TimelineEntry, shortest_period: i64) {
        self.heap_bytes += entry.heap_bytes();
        let tied = self.positions_at(entry.time);
        let absorbs = |other: &&mut TimelineEntry| {
            other.audience == entry.audience || (entry.held.is_empty() && other.audience.includes(&entry.audience))
        };
        if let Some(other) = self.entries[tied.clone()].iter_mut().rev().take(MERGED_ENTRIES).find(absorbs) {
            other.held.append(&mut entry.held);
            self.heap_bytes -= entry.heap_bytes();
            return;
        }
        if let [.., first, middle] = &mut self.entries[..tied.end]
            && middle.is_redundant_between(first, &entry, shortest_period)
        {
            self.heap_bytes -= std::mem::replace(middle, entry).heap_bytes();
            return;
        }
        self.entries.reserve_exact(usize::from(self.entries.len() < 2));
        self.entries.insert(tied.end, entry);
    }

    /// After a result has come out of order, drops the held results of the next timestamp if they now notify nobody, and
    /// returns that timestamp.
    pub(super) fn drop_overtaken(&mut self, members: &QuietTree, time: i64, shortest_period: i64) -> Option<i64> {
        let next = self.entries.get(self.positions_at(time).end)?.time;
        let tied = Some(self.positions_at(next)).filter(|tied| tied.len() <= MERGED_ENTRIES)?;
        let mut waiting = self.entries[tied.clone()].iter().filter(|entry| !entry.held.is_empty());
        if waiting.any(|entry| !self.notified(members, (next, &entry.audience), &mut 0).is_empty()) {
            return None;
        }
        for entry in &mut self.entries[tied.clone()] {
            self.heap_bytes -= entry.drop_held();
        }
        if let ([.., before], [middle, after, ..]) = self.entries.split_at(tied.start)
            && middle.is_redundant_between(before, after, shortest_period)
        {
            self.heap_bytes -= self.entries.remove(tied.start).heap_bytes();
        }
        Some(next)
    }

    /// Once a timestamp holds more than two results for each member, keeps only each member's result with the smallest id.
    pub(super) fn drop_losing_ties(&mut self, population: &Population, group: &QuietGroup, time: i64) {
        let tied = self.positions_at(time);
        if self.entries[tied.clone()].iter().map(|entry| entry.held.len()).sum::<usize>() <= 2 * group.member_count() {
            return;
        }
        // The results are numbered consecutively across the entries.
        let (mut winners, mut first) = (BTreeMap::new(), 0);
        for entry in self.entries[tied.clone()].iter().filter(|entry| !entry.held.is_empty()) {
            self.notified(group.tree(population), (time, &entry.audience), &mut 0).for_each(|member| {
                let ids = entry.with_ids(&population.subscriptions()[member]).map(|(id, _)| id);
                let winner = ids.zip(first..).chain(winners.remove(&member)).min();
                winners.extend(winner.map(|winner| (member, winner)));
            });
            first += entry.held.len();
        }
        let kept: BTreeSet<usize> = winners.into_values().map(|(_, number)| number).collect();
        let mut numbers = 0..first;
        for entry in &mut self.entries[tied] {
            self.heap_bytes -= entry.heap_bytes();
            entry.held.retain(|_| numbers.next().is_some_and(|number| kept.contains(&number)));
            entry.held.shrink_to_fit();
            self.heap_bytes += entry.heap_bytes();
        }
    }

    /// The end of the last period that a result has started for a member, or `None` if no result reaches a member.
    pub(super) fn last_period_end(&self, population: &Population, group: &QuietGroup) -> Option<i64> {
        let (mut end, (_, longest)) = (None, group.periods(population));
        for entry in self.entries.iter().rev() {
            if end >= Some(entry.time.saturating_add(longest)) {
                break;
            }
            let period = group.longest_period_for(population, &entry.audience);
            end = end.max(period.map(|period| entry.time.saturating_add(period)));
        }
        end
    }

    /// Marks the entries of a timestamp as released, and drops their results.
    pub(super) fn release(&mut self, time: i64) {
        for position in self.positions_at(time) {
            let entry = &mut self.entries[position];
            self.heap_bytes -= entry.drop_held();
            entry.is_released = true;
        }
    }

    /// Once the timeline has doubled, drops the entries that matter to no result from `floor` on.
    pub(crate) fn prune(&mut self, members: &QuietTree, floor: i64) {
        if self.entries.len() >= MIN_PRUNED_LENGTH.max(2 * self.pruned_length) {
            self.prune_now(members, floor);
        }
    }

    /// A member needs its first and its last result in any span of one period, since these two suppress all that the results
    /// between them do. Before `floor`, one span suffices: its first results matter only if the lateness is raised.
    fn prune_now(&mut self, members: &QuietTree, floor: i64) {
        let (min, max) = members.corners();
        let mut is_needed: Vec<bool> = self.entries.iter().map(|entry| !entry.held.is_empty()).collect();
        let first = self.entries.partition_point(|entry| entry.time.saturating_add(max[axes::PERIOD]) < floor);
        let mut start = self.entries.partition_point(|entry| entry.time < floor);
        self.mark_first_results(members, first..start, &mut is_needed);
        self.mark_first_results(members, (first..start).rev(), &mut is_needed);
        while let Some(entry) = self.entries.get(start) {
            let end = self.positions_at(entry.time.saturating_add(min[axes::PERIOD])).end;
            self.mark_first_results(members, start..end, &mut is_needed);
            self.mark_first_results(members, (start..end).rev(), &mut is_needed);
            start = end;
        }
        let mut is_needed = is_needed.into_iter();
        self.entries.retain(|_| is_needed.next() == Some(true));
        self.heap_bytes = self.entries.iter().map(TimelineEntry::heap_bytes).sum();
        self.pruned_length = self.entries.len();
        self.entries.shrink_to(2 * self.pruned_length);
    }

    /// Marks each entry that is the first for some member, in the order of `positions`.
    fn mark_first_results(&self, members: &QuietTree, positions: impl Iterator<Item = usize>, marks: &mut [bool]) {
        let (mut unseen, mut marked) = (MemberSubset::all(members), Vec::<&Audience>::new());
        for position in positions {
            let audience = &self.entries[position].audience;
            if !marked.iter().rev().take(COMPARED_ENTRIES).any(|other| other.includes(audience))
                && unseen.remove(&mut |corners| audience.decide(corners))
            {
                marks[position] = true;
                marked.push(audience);
            }
        }
    }
}
