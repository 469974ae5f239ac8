//! Not loading the history of a key that `NEXT` and absences have done with.
//!
//! A segment keeps a tuple for the whole window, although the next document usually settles it. So a batch notes a *floor*
//! for a key with many settled tuples: no earlier tuple of that key waits for anything, and partners come later still.

use super::Map;
use super::alarms::Key;
use super::record::{self, Kind, word};
use super::segment::Builder;
use super::shard::{Shard, TIMED, index_key};
use crate::join::State;
use crate::join::tuple::Tuple;
use crate::join::values::Values;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// A key gets a new floor if a batch had so many of its tuples below that floor.
const SETTLED: usize = 8;

/// The floors of the loaded keys.
#[derive(Debug, Default)]
pub(super) struct Floors {
    /// [`Fired::epoch`](super::Fired::epoch).
    pub(super) epoch: u64,
    /// By the index key of the tuples.
    known: Map<u64, i64>,
}

impl Floors {
    /// Under what a segment lists the floors of a key.
    fn listed(&self, key: u64) -> u64 {
        xxh3_64_with_seed(&key.to_le_bytes(), !self.epoch)
    }

    /// Whether a timestamp is below the floor of a loaded key.
    pub(super) fn is_below(&self, key: Key, time: i64) -> bool {
        !self.known.is_empty() && self.of(index_key(key, TIMED)).is_some_and(|floor| time < floor)
    }

    /// The floor of the tuples under an index key.
    pub(super) fn of(&self, index_key: u64) -> Option<i64> {
        self.known.get(&index_key).copied()
    }
}

impl Shard {
    /// Reads the floors of some keys, before their tuples are loaded.
    pub(super) fn load_floors(&mut self, keys: &[Key]) {
        for key in keys.iter().copied().flatten() {
            if self.is_loaded(Some(key)) {
                continue;
            }
            let notes = self.notes(Kind::Floor, self.floors.listed(key));
            let floor = notes.map(|note| word(record::content(note), 0).cast_signed()).max();
            self.floors.known.extend(floor.map(|floor| (index_key(Some(key), TIMED), floor)));
        }
    }

    /// Whether a record is that of a tuple below a floor, which no total needs either.
    pub(super) fn is_below(&self, record: &[u8], floor: i64) -> bool {
        let has_totals = |source| !self.plan.population().parts().sources[source].totals.is_empty();
        record::is_tuple(record)
            && record::time(record).is_ok_and(|time| time < floor)
            && !record::source(&self.plan, record).is_some_and(has_totals)
    }

    /// Whether a tuple is below the floors of all its keys.
    pub(super) fn is_settled(&self, tuple: &Tuple, values: &Values) -> bool {
        !self.floors.known.is_empty()
            && self.timed_keys(&(tuple, values)).all(|key| self.floors.is_below(key, tuple.time))
    }

    /// Adds new floors, which are at most the watermark. The state has no watch that the watermark has ended.
    pub(super) fn flush_floors(&self, state: &State, watermark: i64, builder: &mut Builder) {
        let keys = |tuple| self.timed_keys(&(tuple, &state.values));
        let mut waiting: Map<Key, i64> = Map::default();
        for tuple in state.watched_tuples() {
            keys(tuple).for_each(|key| {
                _ = waiting.entry(key).and_modify(|own| *own = tuple.time.min(*own)).or_insert(tuple.time)
            });
        }
        let floor = |key: Key| [key, None].iter().filter_map(|key| waiting.get(key)).fold(watermark, |a, b| a.min(*b));
        // For each key, how many tuples a floor would spare, and how long they are kept.
        let mut settled: Map<u64, (usize, i64)> = Map::default();
        let population = self.plan.population_of(self.is_serial());
        for (_, tuple) in state.tuples.iter().filter(|(_, tuple)| population.timed_readers(tuple.source).is_some()) {
            let is_new = |key: &Key| tuple.time < floor(*key) && !self.floors.is_below(*key, tuple.time);
            for key in keys(tuple).filter(|key| self.is_loaded(*key) && is_new(key)).flatten() {
                let (count, until) = settled.entry(key).or_insert((0, i64::MIN));
                (*count, *until) = (*count + 1, self.timed_until(tuple).map_or(*until, |own| own.max(*until)));
            }
        }
        for (key, (_, until)) in settled.into_iter().filter(|(_, (count, _))| *count >= SETTLED) {
            let record = record::note(Kind::Floor, until, |writer| writer.signed(floor(Some(key))));
            builder
                .add([self.floors.listed(key)].into_iter().chain(self.alarms.tentative.map(|(mark, _)| mark)), &record);
        }
    }
}
