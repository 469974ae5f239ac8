//! Commits results to the quiet periods. A streaming bucket first loads the earlier results of the same key from its
//! segments, and queues the new result for storing.

use super::Engine;
use crate::operators::quiet::burst::{Burst, NewQuietResult, RELEASED};
use crate::operators::quiet::log::{UnstoredEntry, hash_of_digests, key_hash_of};
use crate::operators::quiet::timeline::TimelineEntry;
use crate::plan::population::Population;
use crate::plan::quiet::classes::QuietId;
use crate::plan::quiet::members::GroupResult;
use crate::plan::streams::stream_sets::StreamSetId;
use crate::state::partition::{StoredEntry, TimelineReaders};
use sardonyx_index::bytes::Reader;
use smallvec::SmallVec;
use std::sync::Arc;

impl Engine {
    /// Adds the result of a successful attempt to the bursts of its subscription.
    pub(super) fn add_quiet_result(&mut self, population: &Population, (result, documents): NewQuietResult) {
        self.quiet.sync_with(population, &mut self.state.timers);
        self.load_quiet_results(population, result.key as u64);
        self.load_timeline_of(population, &result);
        // With an endless period, a bucket need not store further results once the first is behind the watermark.
        let is_needless =
            result.owner.period == i64::MAX
                && self.quiet.latest(result.key, result.start).zip(self.state.partition.as_ref()).is_some_and(
                    |(first, partition)| partition.shortest_open_window(result.owner.set, first.start) > 0,
                );
        if let Some(unstored) = self.quiet.unstored.as_mut().filter(|_| !is_needless) {
            unstored.bursts.push((result.clone(), documents));
        }
        self.quiet.merge(result, &mut self.state.timers);
    }

    /// Adds the result of a successful attempt to the timeline of its group, which must have been loaded.
    pub(super) fn add_logged_result(&mut self, population: &Population, (result, documents): UnstoredEntry) {
        match &mut self.quiet.unstored {
            Some(unstored) => {
                unstored.entries.push((result.clone(), documents));
                self.add_stored_entry(population, result.0, result.1, result.2);
            }
            None => self.quiet.add_to_log(population, result, &mut self.state.timers),
        }
    }

    /// A stored entry also holds the results that would notify if their suppressors were withdrawn. The log does not.
    fn add_stored_entry(&mut self, population: &Population, id: QuietId, values: Arc<str>, mut entry: TimelineEntry) {
        let Some(group) = population.quiet_groups.get(id) else { return };
        let (members, time) = (group.tree(population), entry.time);
        let result = GroupResult { group: id, members, values: &values, time, audience: &entry.audience };
        if entry.is_released || (!entry.held.is_empty() && self.quiet.notified(result, &mut 0).is_empty()) {
            entry.held = Vec::new();
        }
        self.quiet.add_to_log(population, (id, values, entry), &mut self.state.timers);
    }

    /// In a streaming bucket, loads the timeline of a group and a verbatim key.
    pub(super) fn load_timeline(&mut self, population: &Population, group: QuietId, values: &str) {
        if self.quiet.unstored.is_some() {
            self.load_timeline_by_hash(population, group, key_hash_of(values));
        }
    }

    fn load_timeline_of(&mut self, population: &Population, burst: &Burst) {
        if self.quiet.unstored.is_some()
            && let Some(group) = population.find(&burst.owner.id).and_then(|owner| owner.quiet_group)
        {
            self.load_timeline_by_hash(population, group, hash_of_digests(&burst.digests));
        }
    }

    fn load_timeline_by_hash(&mut self, population: &Population, group: QuietId, key_hash: u64) {
        for key in
            self.state.streaming_partition().map(|bucket| bucket.timeline_keys(group, key_hash)).unwrap_or_default()
        {
            self.load_quiet_results(population, key);
        }
    }

    /// In a streaming bucket, loads the bursts and former timelines that can suppress the results held at `time`.
    pub(super) fn load_before_release(&mut self, population: &Population, set: StreamSetId, time: i64) {
        let Some(bucket) = self.state.streaming_partition() else { return };
        let mut keys = Vec::new();
        for (group, key_hash, _) in self.quiet.log.held_at(set, time) {
            keys.extend(bucket.timeline_keys(group, key_hash));
        }
        keys.extend(
            self.quiet
                .log
                .burst_keys_at(population, set, time)
                .into_iter()
                .filter(|key| bucket.has_stored_results(*key)),
        );
        keys.into_iter().for_each(|key| self.load_quiet_results(population, key));
    }

    /// In a bucket, loads the results that earlier batches have stored under the key of a timeline, or under the low 64
    /// bits of a `QuietKey`. Results that have fired already only suppress others.
    pub(crate) fn load_quiet_results(&mut self, population: &Population, key: u64) {
        let Some(partition) = self.state.partition.as_mut().filter(|partition| !partition.is_table()) else { return };
        let (bursts, entries) = partition.stored_results(key);
        for bytes in bursts {
            let mut burst = Burst::read(&mut Reader::new(&bytes)).expect("a record of a verified segment");
            burst.owner.update_stream_set(population);
            let burst = self.without_fired(burst);
            if burst.owner.is_registered_in(population) {
                self.load_timeline_of(population, &burst);
                self.quiet.merge(burst, &mut self.state.timers);
            }
        }
        let read = |stored: StoredEntry| {
            (TimelineEntry::read(&mut Reader::new(&stored.encoded)).expect("a record of a verified segment"), stored)
        };
        let mut entries: Vec<_> = entries.into_iter().map(read).collect();
        entries.sort_by_key(|(entry, _)| entry.order());
        for (entry, stored) in entries {
            self.load_entry(population, stored, entry);
        }
    }

    fn load_entry(
        &mut self,
        population: &Population,
        StoredEntry { readers, values, .. }: StoredEntry,
        mut entry: TimelineEntry,
    ) {
        match readers {
            TimelineReaders::Group(id) => {
                let group = population.quiet_groups.get(id).zip(self.state.partition.as_ref());
                entry.is_released |=
                    group.is_some_and(|(group, bucket)| bucket.shortest_open_window(group.stream_set, entry.time) > 0);
                self.add_stored_entry(population, id, values, entry);
            }
            TimelineReaders::FormerMembers(numbers) => {
                let members = numbers.iter().map(|number| &population.subscriptions()[*number]);
                for burst in members.filter_map(|member| entry.burst_for(population, member, &values)) {
                    self.add_converted_burst(population, self.without_fired(burst));
                }
            }
        }
    }

    /// A held result gets an alarm with the key of its burst, and so must be stored under that key, once.
    fn add_converted_burst(&mut self, population: &Population, burst: Burst) {
        if burst.held.is_some() {
            self.load_quiet_results(population, burst.key as u64);
            let known = self.quiet.latest(burst.key, burst.start).filter(|known| burst.start <= known.until());
            if known.is_none_or(|known| (burst.start, burst.id) < (known.start, known.id)) {
                return self.add_quiet_result(population, (burst, SmallVec::new()));
            }
        }
        self.quiet.merge(burst, &mut self.state.timers);
    }

    fn without_fired(&self, burst: Burst) -> Burst {
        let partition = self.state.partition.as_ref();
        let has_fired = partition.is_some_and(|bucket| bucket.has_fired(&burst.id, burst.owner.set, burst.start));
        if has_fired { Burst { id: RELEASED, held: None, ..burst } } else { burst }
    }
}
