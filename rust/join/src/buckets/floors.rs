//! Avoids loading the old tuples of a key that `NEXT` and absences no longer need.
//!
//! A segment keeps a tuple for its whole window, although the next document usually answers it. Without help, each new
//! heartbeat would load all earlier heartbeats of its key. So a batch writes a *floor* for a key with many such
//! *settled* tuples: a timestamp below which no tuple of that key still waits. Later batches skip the tuples below the
//! floor.
//!
//! A left tuple and its partner must be subject to the same floor, but the watermarks of unrelated streams may be far
//! apart. So a key has one floor for each *component*: the stream sets that are connected by common origins.

use super::Map;
use super::alarms::PartitionKey;
use super::record::{self, NoteKind, word};
use super::segment::SegmentWriter;
use super::shard::{DEADLINE_ROLE, Shard, index_key};
use crate::engine::Engine;
use crate::plan::parts::SourceId;
use crate::plan::population::Population;
use crate::plan::streams::flows::{Origin, last_origin};
use crate::plan::streams::stream_sets::StreamSetId;
use crate::state::partition::Partition;
use crate::state::tuples::tuple::Tuple;
use smallvec::SmallVec;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// A new floor is written only if it saves loading at least this many tuples.
const MIN_SETTLED_TUPLES: usize = 8;

/// The component of each stream set and origin. A component is named by its smallest stream set id.
#[derive(Debug)]
pub(super) struct StreamComponents {
    by_set: Map<StreamSetId, StreamSetId>,
    by_origin: Map<u64, StreamSetId>,
}

impl StreamComponents {
    pub(super) fn new(population: &Population) -> StreamComponents {
        let sets = population.stream_sets().sorted();
        let mut readers: Map<u64, Vec<usize>> = Map::default();
        for (position, (_, set)) in sets.iter().enumerate() {
            set.origins().for_each(|origin| readers.entry(origin.id()).or_default().push(position));
        }
        let (mut by_set, mut by_origin) = (Map::default(), Map::default());
        for (first, (component, _)) in sets.iter().enumerate() {
            let mut open = vec![first];
            while let Some((id, set)) = open.pop().map(|position| sets[position]) {
                by_set.entry(id).or_insert(*component);
                for origin in set.origins().map(Origin::id) {
                    by_origin.entry(origin).or_insert(*component);
                    open.extend(readers.remove(&origin).into_iter().flatten());
                }
            }
        }
        StreamComponents { by_set, by_origin }
    }
}

/// The floors of one key, each with its component.
pub(super) type KeyFloors = SmallVec<(StreamSetId, i64), 1>;

/// The floors of the loaded keys.
#[derive(Debug, Default)]
pub(super) struct Floors {
    /// Seeds the index keys of floors. It changes with the epoch and the stream sets, so outdated floors are not found.
    seed: u64,
    pub(super) by_index_key: Map<u64, KeyFloors>,
}

impl Floors {
    pub(super) fn new(epoch: u64, population: &Population) -> Floors {
        Floors { seed: !epoch ^ population.stream_sets().fingerprint(), by_index_key: Map::default() }
    }

    /// The index key under which a segment lists the floors of `key`.
    fn index_key(&self, key: u64) -> u64 {
        xxh3_64_with_seed(&key.to_le_bytes(), self.seed)
    }

    pub(super) fn of(&self, index_key: u64) -> &[(StreamSetId, i64)] {
        self.by_index_key.get(&index_key).map_or(&[], |floors| floors)
    }
}

impl Shard {
    /// Reads the highest floor of each key and component. This must precede loading the key's tuples.
    pub(super) fn load_floors(&mut self, keys: &[PartitionKey]) {
        for key in keys.iter().copied().flatten() {
            if self.is_loaded(Some(key)) {
                continue;
            }
            let notes = self.notes(NoteKind::Floor, self.floors.index_key(key));
            let floor = |note| Some((record::stream_set(note)?, word(record::content(note), 0).cast_signed()));
            let mut floors: KeyFloors = notes.filter_map(floor).collect();
            floors.sort_unstable_by_key(|floor| std::cmp::Reverse(*floor));
            floors.dedup_by_key(|(component, _)| *component);
            if !floors.is_empty() {
                self.floors.by_index_key.insert(index_key(Some(key), DEADLINE_ROLE), floors);
            }
        }
    }

    fn component(&self, source: SourceId) -> Option<StreamSetId> {
        self.plan.components.by_origin.get(&last_origin(self.plan.population(), source)?.id()).copied()
    }

    fn is_time_below(&self, source: SourceId, time: i64, floors: &[(StreamSetId, i64)]) -> bool {
        floors.iter().any(|(component, floor)| time < *floor && Some(*component) == self.component(source))
    }

    /// Whether a tuple is below the floor of a loaded key.
    pub(super) fn is_below(&self, key: PartitionKey, tuple: &Tuple) -> bool {
        !self.floors.by_index_key.is_empty()
            && self.is_time_below(tuple.source, tuple.time, self.floors.of(index_key(key, DEADLINE_ROLE)))
    }

    /// Whether all requests that a tuple can answer are below the floor too. Otherwise it must be offered to their watches,
    /// which another key of such a request may have opened already.
    pub(super) fn is_below_with_look_back(&self, key: PartitionKey, tuple: &Tuple) -> bool {
        let latest_request = tuple.time.saturating_add(self.look_back(tuple.source));
        self.is_time_below(tuple.source, latest_request, self.floors.of(index_key(key, DEADLINE_ROLE)))
    }

    /// Whether a record is a tuple below its floor, even with its look-back, and no total needs it.
    pub(super) fn is_record_below(&self, record: &[u8], floors: &[(StreamSetId, i64)]) -> bool {
        record::is_tuple(record)
            && record::source(&self.plan, record).zip(record::time(record).ok()).is_some_and(|(source, time)| {
                self.is_time_below(source, time.saturating_add(self.look_back(source)), floors)
                    && self.plan.population().parts().sources[source].totals.is_empty()
            })
    }

    /// Writes new floors, each at the key's oldest waiting tuple or at the watermark in `done`, whichever is earlier.
    /// The watches that those watermarks end must have been removed.
    pub(super) fn flush_floors(
        &self,
        Engine { state, absences: deadlines, .. }: &Engine,
        done: impl Iterator<Item = (StreamSetId, i64)>,
        builder: &mut SegmentWriter,
    ) {
        fn lower<K: std::hash::Hash + Eq>(minimums: &mut Map<K, i64>, key: K, time: i64) {
            minimums.entry(key).and_modify(|minimum| *minimum = time.min(*minimum)).or_insert(time);
        }
        let keys = |tuple| self.deadline_keys(&(tuple, &state.values));
        let (mut watermarks, mut waiting) = (Map::default(), Map::default());
        done.for_each(|(set, watermark)| lower(&mut watermarks, self.plan.components.by_set[&set], watermark));
        for tuple in deadlines.watches.left_tuples().map(|id| &state.tuples[id]) {
            keys(tuple).for_each(|key| lower(&mut waiting, (key, self.component(tuple.source)), tuple.time));
        }
        let floor = |key: PartitionKey, component: StreamSetId| {
            let waiting = [key, None].into_iter().filter_map(|key| waiting.get(&(key, Some(component))).copied());
            waiting.fold(watermarks[&component], i64::min)
        };
        // For each key and component, how many tuples a floor would spare, and how long they are kept.
        let mut settled: Map<(u64, StreamSetId), (usize, i64)> = Map::default();
        let population = self.plan.population_of(self.is_serial());
        for (_, tuple) in state.tuples.iter().filter(|(_, tuple)| population.watch_plan(tuple.source).is_some()) {
            let Some(component) = self.component(tuple.source) else { continue };
            let is_new = |key: &PartitionKey| tuple.time < floor(*key, component) && !self.is_below(*key, tuple);
            for key in keys(tuple).filter(|key| self.is_loaded(*key) && is_new(key)).flatten() {
                let (count, until) = settled.entry((key, component)).or_insert((0, i64::MIN));
                (*count, *until) = (
                    *count + 1,
                    self.needed_for_deadlines_until(tuple, &state.values).map_or(*until, |expiry| expiry.max(*until)),
                );
            }
        }
        for ((key, component), (_, until)) in settled.into_iter().filter(|(_, (count, _))| *count >= MIN_SETTLED_TUPLES)
        {
            let record = record::note(NoteKind::Floor, until, |writer| {
                writer.write_i64(floor(Some(key), component));
                writer.write_u64(component);
            });
            builder.add(
                [self.floors.index_key(key)].into_iter().chain(self.alarms.tentative.map(|(mark, _)| mark)),
                &record,
            );
        }
    }
}
