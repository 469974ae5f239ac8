//! Stores the deferred tuples of chains (`state/tuples/deferred.rs`) in the segments of a streaming bucket.
//!
//! A segment has none of a deferred tuple's pairs. Instead, it lists the tuple once more in the role [`DEFERRED_ROLE`],
//! under its own keys and under those of the chain's next step. These differ only in the serial bucket. `shard.rs`
//! explains roles and index keys.
//!
//! The partners of a deferred tuple must stay for as long as the chain may use their pairs. Segments are immutable, so
//! a batch writes a copy, with a later expiry, of each stored partner that would expire too early. Only one copy of a
//! tuple is loaded.

use super::alarms::PartitionKey;
use super::record;
use super::segment::{Segment, SegmentWriter};
use super::shard::{DEADLINE_ROLE, Shard, index_key, partner_roles};
use super::{Map, Set};
use crate::ids::TupleId;
use crate::plan::parts::SourceId;
use crate::plan::population::Population;
use crate::state::partition::FIRST_NEW_SERIAL;
use crate::state::tuples::tuple::Tuple;
use crate::state::tuples::values::Values;
use crate::state::{State, StateFull};
use smallvec::SmallVec;

const DEFERRED_ROLE: usize = 3;
/// An arbitrary index key, under which a segment lists all its deferred tuples.
pub(super) const ALL_DEFERRED_KEY: u64 = 0xdefe_44ed_defe_44ed;
/// The index key for all copies of partners.
const COPIES_KEY: u64 = 0xc0b1_e5c0_b1e5_c0b1;

/// The record of a partner, the watermark until which it is held, and the index keys of its copy.
type HeldRecord<'s> = (&'s [u8], i64, SmallVec<u64, 4>);

/// What one batch knows about the deferred tuples in its segments.
#[derive(Debug)]
pub(super) struct StoredDeferred {
    has_deferred: bool,
    /// Whether loaded tuples must be deduplicated by their hashes.
    pub(super) has_copies: bool,
    /// The index keys whose deferred tuples are loaded.
    fetched: Set<u64>,
}

impl StoredDeferred {
    pub(super) fn new(segments: &[Segment]) -> StoredDeferred {
        let has_any = |keys: &[u64]| segments.iter().any(|segment| segment.has_any(keys));
        let (has_deferred, has_copies) = (has_any(&[ALL_DEFERRED_KEY]), has_any(&[ALL_DEFERRED_KEY, COPIES_KEY]));
        StoredDeferred { has_deferred, has_copies, fetched: Set::default() }
    }
}

/// The last watermark at which a chain may use a pair of a tuple with a source and a timestamp.
pub(super) fn held_until(population: &Population, source: SourceId, time: i64) -> Option<i64> {
    population.parts().sources.get(source)?.chain_uses.spans.longest().map(|span| time.saturating_add(span))
}

impl Shard {
    /// Returns the keys and roles by which `JOIN` and `FOLLOWED BY` pair a tuple.
    fn pair_keys(&self, tuple: &(&Tuple, &Values)) -> impl Iterator<Item = (PartitionKey, usize)> + use<> {
        let keys = self.owned_keys(&self.plan, tuple).into_iter().map(|(key, role, _)| (key, role));
        keys.filter(|(_, role)| *role != DEADLINE_ROLE).collect::<SmallVec<_, 4>>().into_iter()
    }

    /// The keys by which the next step of a chain finds the pairs of a tuple.
    fn next_step_keys(&self, tuple: &(&Tuple, &Values)) -> SmallVec<PartitionKey, 4> {
        if !self.is_serial() {
            return self.pair_keys(tuple).map(|(key, _)| key).collect();
        }
        let mut next_keys = SmallVec::new();
        for side in self.plan.key_plan(true).sides_of(tuple).filter(|side| side.is_next_key) {
            match side.keys(tuple) {
                Some(keys) => next_keys.extend(keys.into_iter().map(Some)),
                None => next_keys.push(None),
            }
        }
        next_keys
    }

    /// Returns the distinct keys of a tuple's own step and of its next steps.
    fn chain_keys(&self, tuple: &(&Tuple, &Values)) -> SmallVec<PartitionKey, 4> {
        let mut keys = self.next_step_keys(tuple);
        keys.extend(self.pair_keys(tuple).map(|(key, _)| key));
        keys.sort_unstable();
        keys.dedup();
        keys
    }

    /// Whether a later step would find a tuple by its key.
    pub(super) fn has_chain_keys(&self, tuple: &(&Tuple, &Values)) -> bool {
        !self.plan.key_plan(self.is_serial()).without_next_key.contains(&tuple.0.source)
            && self.chain_keys(tuple).iter().all(Option::is_some)
    }

    /// Returns the additional index keys of a deferred tuple. Only tuples that were moved to the serial bucket can lack
    /// a key. They are listed without one, and all later steps load them.
    pub(super) fn deferred_keys(&self, tuple: &(&Tuple, &Values)) -> impl Iterator<Item = u64> + use<> {
        let is_found = self.has_chain_keys(tuple);
        let keys =
            self.chain_keys(tuple).into_iter().map(move |key| index_key(key.filter(|_| is_found), DEFERRED_ROLE));
        keys.chain([ALL_DEFERRED_KEY])
    }

    /// Loads the stored right sides (role 1) of the next step, which may continue the pairs of `tuple`.
    pub(super) fn load_continuations(
        &mut self,
        population: &Population,
        state: &mut State,
        tuple: &Tuple,
        room: usize,
    ) -> Result<Vec<TupleId>, StateFull> {
        let keys = self.next_step_keys(&(tuple, &state.values)).into_iter().chain(self.has_wide[1].then_some(None));
        self.load(population, state, keys.map(|key| index_key(key, 1)).collect(), false, room)
    }

    /// Loads the deferred tuples that have a key of a tuple, and defers them in the state.
    pub(super) fn load_deferred(
        &mut self,
        population: &Population,
        state: &mut State,
        tuple: &Tuple,
        room: usize,
    ) -> Result<Vec<TupleId>, StateFull> {
        if !self.deferred.has_deferred {
            return Ok(Vec::new());
        }
        let keys = self.pair_keys(&(tuple, &state.values));
        let keys = keys.map(|(key, _)| key.map_or(ALL_DEFERRED_KEY, |key| index_key(Some(key), DEFERRED_ROLE)));
        let wanted: SmallVec<u64, 4> =
            keys.chain([index_key(None, DEFERRED_ROLE)]).filter(|key| !self.deferred.fetched.contains(key)).collect();
        let loaded = self.load(population, state, wanted.clone(), false, room)?;
        for record in wanted.iter().flat_map(|key| self.tuple_records(*key)) {
            let hash = self.plan.names.record_hash(record);
            let Some(id) = self.loaded_hashes.get(&hash).copied().flatten() else { continue };
            let stored = &state.tuples[id];
            if let Some(unstored) =
                state.deferred.unstored.as_mut().filter(|unstored| !unstored.was_deferred(stored.serial))
            {
                unstored.without_partners.push(stored.serial);
                state.deferred.insert(population, stored, Some(id), record::expiry(record), state.last_serial);
            }
        }
        self.deferred.fetched.extend(wanted);
        Ok(loaded)
    }

    fn tuple_records(&self, key: u64) -> impl Iterator<Item = &[u8]> {
        let records =
            self.segments.iter().flat_map(move |segment| segment.find(key).map(|offset| segment.record(offset)));
        records.filter(|record| record::is_tuple(record))
    }

    /// The index keys of the partners of the tuples that this batch has deferred; sorted.
    pub(super) fn held_keys(&self, state: &State) -> Vec<u64> {
        let Some(unstored) = &state.deferred.unstored else { return Vec::new() };
        let tuples = state.tuples.iter().map(|(_, tuple)| tuple);
        let deferred = tuples.filter(|tuple| tuple.serial > FIRST_NEW_SERIAL && unstored.was_deferred(tuple.serial));
        let mut keys = Vec::new();
        for tuple in deferred {
            let keyed = (tuple, &state.values);
            for (key, role, side) in
                self.owned_keys(&self.plan, &keyed).into_iter().filter(|entry| entry.1 != DEADLINE_ROLE)
            {
                keys.extend(partner_roles(role, side).flat_map(|role| [key, None].map(|key| index_key(key, role))));
            }
        }
        keys.sort_unstable();
        keys.dedup();
        keys
    }

    /// Copies each stored tuple under `keys` that would expire while a chain may use its pairs. The copy differs only
    /// in its first 8 bytes, the expiry.
    pub(super) fn hold_partners(&self, state: &State, keys: &[u64], builder: &mut SegmentWriter) {
        let population = self.plan.population();
        let mut copies: Map<u128, HeldRecord<'_>> = Map::default();
        for key in keys.iter().copied() {
            let (mut expiring, mut held) = (Vec::new(), Set::default());
            for record in self.tuple_records(key) {
                let Some(source) = record::source(&self.plan, record) else { continue };
                let time = record::time(record).expect("a record of a verified segment");
                let Some(until) = held_until(population, source, time) else { continue };
                let hash = self.plan.names.record_hash(record);
                if record::expiry(record) >= until {
                    held.insert(hash);
                } else if record::expiry(record) >= state.retained_from(population, source) {
                    expiring.push((hash, record, until));
                }
            }
            for (hash, record, until) in expiring.into_iter().filter(|(hash, ..)| !held.contains(hash)) {
                copies.entry(hash).or_insert((record, until, SmallVec::from([COPIES_KEY]))).2.push(key);
            }
        }
        for (record, until, keys) in copies.into_values() {
            builder.add_copy(keys, &[&until.to_le_bytes(), &record[8..]].concat(), &self.segments);
        }
    }
}
