//! A *timeline*: the times of the results of one quiet group and key, each with the members that it reaches.
//!
//! A result *dominates* another if it reaches all members of the other. Only the results that can still decide a
//! suppression are kept, which is about two for a steady burst.

use super::burst::notification_bytes;
use crate::plan::absences::member_tree::{MemberTree, Point, WINDOW_AXIS, reaches};
use crate::plan::population::Population;
use crate::plan::query::SubscriptionId;
use crate::plan::quiet::groups::QuietGroup;
use crate::plan::subscription::Subscription;
use crate::state::results::notification::Notification;
use crate::state::results::query_result::notification_id_of;
use smallvec::SmallVec;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

/// A shorter timeline is not pruned.
const MIN_PRUNED_LENGTH: usize = 8;
/// A new result is merged with an equal entry among this many of its timestamp.
const MERGED_ENTRIES: usize = 8;
/// Pruning compares an entry with this many newer entries, and so stays linear.
const COMPARED_ENTRIES: usize = 64;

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

/// Results with the same time and point.
#[derive(Clone, Debug)]
pub(crate) struct TimelineEntry {
    pub(crate) time: i64,
    pub(crate) point: Point,
    /// Whether results of this entry have been notified, so that it also suppresses results with the same timestamp.
    pub(crate) is_released: bool,
    pub(crate) held: Vec<HeldResult>,
}

impl TimelineEntry {
    /// The held results, each with its notification id for a member.
    pub(super) fn with_ids(&self, member: &Subscription) -> impl Iterator<Item = ([u8; 16], &HeldResult)> {
        self.held.iter().map(|held| (notification_id_of(&member.id, &held.id_suffix), held))
    }

    /// Whether the entry holds nothing, and its neighbours dominate it and are at most `shortest_period` apart.
    fn is_redundant_between(&self, before: &TimelineEntry, after: &TimelineEntry, shortest_period: i64) -> bool {
        self.held.is_empty()
            && before.time < self.time
            && after.time.saturating_sub(before.time) <= shortest_period
            && [before, after].iter().all(|neighbour| reaches(&neighbour.point, &self.point))
    }

    fn held_bytes(&self) -> usize {
        self.held.iter().map(HeldResult::memory_bytes).sum()
    }
}

#[derive(Debug, Default)]
pub(super) struct Timeline {
    /// The keys of the quiet period, as one verbatim value.
    pub(super) values: Arc<str>,
    /// Sorted by time.
    pub(super) entries: Vec<TimelineEntry>,
    held_bytes: usize,
    pruned_length: usize,
    /// The time under which the log has queued the timeline for expiry.
    pub(super) expiry: i64,
}

impl Timeline {
    pub(super) fn new(values: Arc<str>, expiry: i64) -> Timeline {
        Timeline { values, expiry, ..Timeline::default() }
    }

    /// Includes the timeline's entries in B-trees whose nodes are half full.
    pub(super) fn memory_bytes(&self) -> usize {
        2 * (size_of::<Timeline>() + 56)
            + self.entries.capacity() * size_of::<TimelineEntry>()
            + self.held_bytes
            + self.values.len()
    }

    pub(super) fn positions_at(&self, time: i64) -> Range<usize> {
        self.entries.partition_point(|entry| entry.time < time)
            ..self.entries.partition_point(|entry| entry.time <= time)
    }

    /// Returns a point for each entry that can suppress a result at `time`, newest first. It reaches the silenced members.
    fn suppressors(&self, time: i64, longest_period: i64) -> impl Iterator<Item = Point> {
        let tied = self.positions_at(time);
        // Releasing marks all entries of a timestamp, and later entries are inserted after them.
        let end = tied.start + self.entries[tied].partition_point(|entry| entry.is_released);
        self.entries[..end].iter().rev().map_while(move |entry| {
            let (mut point, gap) = (Point::from_slice(&entry.point), time.saturating_sub(entry.time));
            point[WINDOW_AXIS] = !gap;
            (gap <= longest_period).then_some(point)
        })
    }

    /// Whether a result at `time` is suppressed for the member at this point.
    pub(super) fn suppresses(&self, time: i64, member: &[i64]) -> bool {
        self.suppressors(time, !member[WINDOW_AXIS]).any(|point| reaches(&point, member))
    }

    /// Visits the members that a result reaches and no earlier result silences. Returns the cost.
    pub(super) fn visit_notified(
        &self,
        members: &MemberTree<SubscriptionId>,
        (time, result): (i64, &[i64]),
        mut visit: impl FnMut(SubscriptionId),
    ) -> u64 {
        let (mut earlier, mut cost) = (SmallVec::<[Point; 2]>::new(), 0);
        for point in self.suppressors(time, !members.corners().0[WINDOW_AXIS]) {
            let dominates = reaches(&point[WINDOW_AXIS + 1..], &result[WINDOW_AXIS + 1..]);
            cost += 1;
            if earlier.last().is_none_or(|newer| !reaches(newer, &point)) {
                earlier.push(point);
            }
            if dominates {
                break;
            }
        }
        // The oldest point usually silences all members at once.
        let earlier: SmallVec<[&[i64]; 2]> = earlier.iter().rev().map(|point| &point[..]).collect();
        cost + members.search(result, &earlier, |member, _| {
            visit(member);
            i64::MAX
        })
    }

    /// Adds an entry. The entry before it goes if that becomes redundant.
    pub(super) fn insert(&mut self, mut entry: TimelineEntry, shortest_period: i64) {
        self.held_bytes += entry.held_bytes();
        let tied = self.positions_at(entry.time);
        let is_equal = |other: &&mut TimelineEntry| other.point == entry.point;
        if let Some(equal) = self.entries[tied.clone()].iter_mut().rev().take(MERGED_ENTRIES).find(is_equal) {
            return equal.held.append(&mut entry.held);
        }
        if let [.., first, middle] = &mut self.entries[..tied.end]
            && middle.is_redundant_between(first, &entry, shortest_period)
        {
            *middle = entry;
            return;
        }
        self.entries.reserve_exact(usize::from(self.entries.len() < 2));
        self.entries.insert(tied.end, entry);
    }

    /// After a result has come out of order, drops the held results of the next timestamp if they now notify nobody, and
    /// returns that timestamp.
    pub(super) fn drop_overtaken(
        &mut self,
        members: &MemberTree<SubscriptionId>,
        time: i64,
        shortest_period: i64,
    ) -> Option<i64> {
        let next = self.entries.get(self.positions_at(time).end)?.time;
        let tied = Some(self.positions_at(next)).filter(|tied| tied.len() <= MERGED_ENTRIES)?;
        let mut notifies = false;
        for entry in self.entries[tied.clone()].iter().filter(|entry| !entry.held.is_empty()) {
            self.visit_notified(members, (next, &entry.point), |_| notifies = true);
        }
        if notifies {
            return None;
        }
        for entry in &mut self.entries[tied.clone()] {
            self.held_bytes -= entry.held_bytes();
            entry.held = Vec::new();
        }
        if let ([.., before], [middle, after, ..]) = self.entries.split_at(tied.start)
            && middle.is_redundant_between(before, after, shortest_period)
        {
            self.entries.remove(tied.start);
        }
        Some(next)
    }

    /// Once a timestamp holds more than two results for each member, keeps only each member's result with the smallest id.
    /// An entry that loses all its results goes too, because the winners silence the same members.
    pub(super) fn drop_losing_ties(&mut self, population: &Population, group: &QuietGroup, time: i64) {
        let tied = self.positions_at(time);
        if self.entries[tied.clone()].iter().map(|entry| entry.held.len()).sum::<usize>() <= 2 * group.member_count() {
            return;
        }
        // The results are numbered consecutively across the entries.
        let (mut winners, mut first) = (BTreeMap::new(), 0);
        for entry in self.entries[tied.clone()].iter().filter(|entry| !entry.held.is_empty()) {
            group.tree(population).search(&entry.point, &[], |member, _| {
                let ids = entry.with_ids(&population.subscriptions()[member]).map(|(id, _)| id);
                let winner = ids.zip(first..).chain(winners.remove(&member)).min();
                winners.extend(winner.map(|winner| (member, winner)));
                i64::MAX
            });
            first += entry.held.len();
        }
        let kept: BTreeSet<usize> = winners.into_values().map(|(_, number)| number).collect();
        let mut numbers = 0..first;
        let loses_all = |entry: &mut TimelineEntry| {
            let was_waiting = !entry.held.is_empty() && !entry.is_released;
            self.held_bytes -= entry.held_bytes();
            entry.held.retain(|_| numbers.next().is_some_and(|number| kept.contains(&number)));
            self.held_bytes += entry.held_bytes();
            was_waiting && entry.held.is_empty()
        };
        self.entries.extract_if(tied, loses_all).for_each(drop);
    }

    /// The end of the last period that a result has started for a member, or `None` if no result reaches a member.
    pub(super) fn last_period_end(&self, population: &Population, group: &QuietGroup) -> Option<i64> {
        let (mut end, (_, longest)) = (None, group.periods(population));
        for entry in self.entries.iter().rev() {
            if end >= Some(entry.time.saturating_add(longest)) {
                break;
            }
            let period = group.longest_period_for(population, &entry.point);
            end = end.max(period.map(|period| entry.time.saturating_add(period)));
        }
        end
    }

    /// Marks the entries of a timestamp as released, and drops their results.
    pub(super) fn release(&mut self, time: i64) {
        for position in self.positions_at(time) {
            let entry = &mut self.entries[position];
            self.held_bytes -= entry.held_bytes();
            (entry.is_released, entry.held) = (true, Vec::new());
        }
    }

    /// Once the timeline has doubled, drops the entries that matter to no result from `floor` on.
    pub(super) fn prune(&mut self, floor: i64, longest_period: i64) {
        if self.entries.len() < MIN_PRUNED_LENGTH.max(2 * self.pruned_length) {
            return;
        }
        let mut newer: Vec<Point> = Vec::new();
        self.entries.reverse();
        self.entries.retain(|entry| {
            if entry.time >= floor || !entry.held.is_empty() {
                return true;
            }
            let is_needed = entry.time.saturating_add(longest_period) >= floor
                && !newer.iter().rev().take(COMPARED_ENTRIES).any(|point| reaches(point, &entry.point));
            newer.extend(is_needed.then(|| entry.point.clone()));
            is_needed
        });
        self.entries.reverse();
        self.pruned_length = self.entries.len();
        self.entries.shrink_to(2 * self.pruned_length);
    }
}
