//! Stores the timelines of quiet groups in the segments of a bucket, by the rules that `quiet.rs` gives for bursts.
//!
//! A note has the name of a group (`quiet_names.rs`), a quiet key and one entry. Releasing an entry adds another note, which
//! suppresses the held results of that timestamp in later batches.

use super::alarms::alarm_record;
use super::plan::PartitionPlan;
use super::quiet::RESULT_ROLE;
use super::record::{self, NoteKind};
use super::retention::Retention;
use super::segment::SegmentWriter;
use super::shard::{Shard, index_key};
use super::{Map, Set};
use crate::operators::quiet::log::{UnstoredEntry, key_hash_of};
use crate::operators::quiet::timeline::{Timeline, TimelineEntry};
use crate::plan::population::Population;
use crate::plan::query::SubscriptionId;
use crate::plan::quiet::classes::{QuietId, axes};
use crate::plan::quiet::members::{GroupResult, QuietTree};
use crate::state::partition::{StoredEntry, TimelineReaders};
use sardonyx_index::bytes::{Read, Reader};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The key under which alarms and segments know a timeline.
pub(super) fn timeline_key(name: u64, key_hash: u64) -> u64 {
    xxh3_64_with_seed(&key_hash.to_le_bytes(), name)
}

struct EntryNote<'n> {
    name: u64,
    /// The tentative mark of the batch that has written the note, or zero after a merge.
    batch: u64,
    values: &'n str,
    encoded_entry: &'n [u8],
}

impl<'n> EntryNote<'n> {
    fn of(note: &'n [u8]) -> EntryNote<'n> {
        let read = |mut reader: Reader<'n>| -> Read<EntryNote<'n>> {
            let (name, batch, values) = (reader.read_u64()?, reader.read_u64()?, reader.text()?);
            Ok(EntryNote { name, batch, values, encoded_entry: reader.take(reader.remaining())? })
        };
        read(Reader::new(record::content(note))).expect("a record of a verified segment")
    }

    fn entry(&self) -> TimelineEntry {
        TimelineEntry::read(&mut Reader::new(self.encoded_entry)).expect("a record of a verified segment")
    }
}

/// Encodes an entry of a group with this name. Its held results expire when they are due, and its time a period later.
fn entry_note(
    population: &Population,
    (group, name): (QuietId, u64),
    batch: u64,
    values: &str,
    entry: &TimelineEntry,
) -> Vec<u8> {
    let group = population.quiet_groups.get(group).filter(|_| entry.held.is_empty());
    let period = group.and_then(|group| group.longest_period_for(population, &entry.audience)).unwrap_or(0);
    // With the expiry `i64::MAX`, an endless period would outlast its subscriptions.
    record::note(NoteKind::QuietEntry, entry.time.saturating_add(period).min(i64::MAX - 1), |writer| {
        writer.write_u64(name);
        writer.write_u64(batch);
        writer.block(values.as_bytes());
        entry.write(writer);
    })
}

/// Returns the watermark to compare a note's expiry with, or `i64::MAX` if its subscriptions are gone.
pub(super) fn entry_needed_from(plan: &PartitionPlan, retention: &Retention, note: &[u8]) -> i64 {
    plan.quiet_names.use_of(EntryNote::of(note).name).map_or(i64::MAX, |used| retention.set_cutoff(used.stream_set))
}

/// Returns the names under which the `moved` subscriptions may have entries.
pub(super) fn names_of_moved(plan: &PartitionPlan, moved: &[String]) -> Set<u64> {
    let groups = moved.iter().filter_map(|id| plan.population().find(id)?.quiet_group);
    groups.flat_map(|group| plan.quiet_names.of_group((group, true))).copied().collect()
}

/// Copies a note for the serial bucket, if it has one of `names`.
pub(super) fn copy_entry_to_serial(
    note: &[u8],
    keys: &[u64],
    names: &Set<u64>,
    watermark: i64,
    builder: &mut SegmentWriter,
) {
    let read = EntryNote::of(note);
    if names.contains(&read.name) {
        builder.add(keys.iter().copied(), note);
        let (entry, key) = (read.entry(), timeline_key(read.name, key_hash_of(read.values)));
        if !entry.held.is_empty() {
            let (keys, record) = alarm_record(entry.time.max(watermark), Some(key), None);
            builder.add(keys, &record);
        }
    }
}

/// Collects, during a merge, the entries that can no longer be withdrawn, by their group, its name and their key.
#[derive(Debug, Default)]
pub(super) struct SettledEntries(BTreeMap<(u64, QuietId, String), Vec<TimelineEntry>>);

impl SettledEntries {
    /// Takes a record if it is an entry from before the latest batch, and holds no result. Returns whether it did.
    pub(super) fn take(&mut self, plan: &PartitionPlan, retention: &Retention, note: &[u8]) -> bool {
        if record::kind(note) == Some(NoteKind::QuietEntry)
            && let note = EntryNote::of(note)
            && retention.latest_batch().is_some_and(|latest| latest != note.batch)
            && let Some(TimelineReaders::Group(group)) = plan.quiet_names.use_of(note.name).map(|used| &used.readers)
            && let Some(entry) = Some(note.entry()).filter(|entry| entry.held.is_empty())
        {
            self.0.entry((note.name, *group, note.values.to_owned())).or_default().push(entry);
            return true;
        }
        false
    }

    /// Writes a note for each entry that can still decide a suppression.
    pub(super) fn flush(
        self,
        plan: &PartitionPlan,
        is_serial: bool,
        retention: &Retention,
        builder: &mut SegmentWriter,
    ) {
        for ((name, id, values), entries) in self.0 {
            let population = plan.population_of(is_serial);
            let Some(group) = population.quiet_groups.get(id) else { continue };
            let key = index_key(Some(timeline_key(name, key_hash_of(&values))), RESULT_ROLE);
            for entry in
                Timeline::pruned(entries, group.tree(population), retention.set_cutoff(group.stream_set)).entries
            {
                builder.add([key], &entry_note(population, (id, name), 0, &values, &entry));
            }
        }
    }
}

/// The entries that cannot be withdrawn, by group and key. A timeline is read from the segments on its first use.
#[derive(Debug, Default)]
pub(super) struct CertainTimelines(Mutex<Map<(QuietId, u64), Timeline>>);

impl Shard {
    fn entry_notes(&self, key: u64) -> impl Iterator<Item = EntryNote<'_>> {
        self.notes(NoteKind::QuietEntry, index_key(Some(key), RESULT_ROLE)).map(EntryNote::of)
    }

    pub(super) fn has_entries(&self, key: u64) -> bool {
        self.entry_notes(key).next().is_some()
    }

    /// The current name of a group that has members in this bucket.
    pub(super) fn name_of(&self, group: QuietId) -> u64 {
        self.plan.quiet_names.of_group((group, self.is_serial()))[0]
    }

    pub(super) fn stored_entries(&self, key: u64) -> Vec<StoredEntry> {
        let entries = self.entry_notes(key).filter_map(|note| {
            let readers = self.plan.quiet_names.use_of(note.name)?.readers.clone();
            Some(StoredEntry { readers, values: Arc::from(note.values), encoded: note.encoded_entry.to_vec() })
        });
        entries.collect()
    }

    fn with_certain_timeline<R>(
        &self,
        (group, members): (QuietId, &QuietTree),
        key_hash: u64,
        visit: impl FnOnce(&mut Timeline) -> R,
    ) -> R {
        let mut timelines = self.certain_timelines.0.lock().unwrap_or_else(PoisonError::into_inner);
        visit(timelines.entry((group, key_hash)).or_insert_with(|| {
            let entries = self.entry_notes(timeline_key(self.name_of(group), key_hash)).map(|note| note.entry());
            Timeline::pruned(entries.filter(|entry| entry.held.is_empty()).collect(), members, i64::MIN)
        }))
    }

    /// Calls [`Timeline::is_suppressed`] for the entries that cannot be withdrawn.
    pub(super) fn is_certainly_suppressed(
        &self,
        result: GroupResult<'_>,
        has_burst: impl Fn(SubscriptionId) -> bool,
        cost: &mut u64,
    ) -> bool {
        self.with_certain_timeline((result.group, result.members), key_hash_of(result.values), |timeline| {
            timeline.is_suppressed(result, has_burst, cost)
        })
    }

    /// Queues the notes of new entries. `batch` is the tentative mark that identifies this batch.
    pub(super) fn store_entries(&mut self, entries: impl Iterator<Item = UnstoredEntry>, batch: u64) {
        let plan = self.plan.clone();
        let population = plan.population_of(self.is_serial());
        for ((id, values, mut entry), documents) in entries {
            let Some(group) = population.quiet_groups.get(id) else { continue };
            let (name, key_hash, members) = (self.name_of(id), key_hash_of(&values), group.tree(population));
            let (marks, is_certain) = self.marks_of_result(&documents);
            let (shortest_period, done) = (members.corners().0[axes::PERIOD], self.alarms.done(group.stream_set));
            // With endless periods, no further result matters once the first is behind the watermark.
            let at_watermark = GroupResult {
                group: id,
                members,
                values: &values,
                time: done.min(entry.time),
                audience: &entry.audience,
            };
            if shortest_period == i64::MAX && self.is_certainly_suppressed(at_watermark, |_| false, &mut 0) {
                continue;
            }
            let held = (!entry.held.is_empty()).then(|| entry_note(population, (id, name), batch, &values, &entry));
            entry.held = Vec::new();
            for note in held.into_iter().chain([entry_note(population, (id, name), batch, &values, &entry)]) {
                self.results.new_notes.push((timeline_key(name, key_hash), marks.clone(), note));
            }
            if is_certain {
                self.with_certain_timeline((id, members), key_hash, |timeline| {
                    timeline.insert(entry, shortest_period);
                    timeline.prune(members, done);
                });
            }
        }
    }
}
