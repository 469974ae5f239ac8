//! The [deferred](crate::state::deferred) tuples of chains in the segments of a stream.
//!
//! A segment lists such a tuple once more, in the role [`DEFERRED`], and has none of its pairs. It is listed under its
//! own keys, and under the keys of the chain's next step. These differ only in the serial bucket.
//!
//! The partners of a deferred tuple must stay for as long as the chain may use their pairs. Segments do not change, so a
//! batch writes a copy of each stored partner that would expire before that. Only one copy of a tuple is loaded.

use super::alarms::Key;
use super::record;
use super::segment::{Builder, Segment};
use super::shard::{Shard, TIMED, index_key, partner_roles};
use super::{Map, Set};
use crate::plan::parts::SourceId;
use crate::plan::population::Population;
use crate::state::partition::FIRST_NEW;
use crate::state::tuple::Tuple;
use crate::state::values::{TupleId, Values};
use crate::state::{State, StateFull};
use smallvec::SmallVec;

/// The role of deferred tuples.
const DEFERRED: usize = 3;
/// Under this a segment lists all its deferred tuples.
pub(super) const ALL_DEFERRED: u64 = 0xdefe_44ed_defe_44ed;
/// Under this it lists the copies of partners.
const COPIES: u64 = 0xc0b1_e5c0_b1e5_c0b1;

/// The record of a partner, the watermark until which it is held, and the index keys of its copy.
type HeldRecord<'s> = (&'s [u8], i64, SmallVec<[u64; 4]>);

/// What one batch knows of the deferred tuples in its segments.
#[derive(Debug)]
pub(super) struct Chains {
    has_deferred: bool,
    /// Whether loaded tuples must be told apart by their hashes.
    pub(super) has_copies: bool,
    /// The index keys whose deferred tuples are loaded.
    fetched: Set<u64>,
}

impl Chains {
    pub(super) fn new(segments: &[Segment]) -> Chains {
        let has_any = |keys: &[u64]| segments.iter().any(|segment| segment.has_any(keys));
        let (has_deferred, has_copies) = (has_any(&[ALL_DEFERRED]), has_any(&[ALL_DEFERRED, COPIES]));
        Chains { has_deferred, has_copies, fetched: Set::default() }
    }
}

/// The last watermark at which a chain may use a pair of a tuple with a source and a timestamp.
pub(super) fn held_until(population: &Population, source: SourceId, time: i64) -> Option<i64> {
    population.parts().sources.get(source)?.feeds.spans.longest().map(|span| time.saturating_add(span))
}

impl Shard {
    /// The keys by which a tuple is paired at once, each with its role.
    fn pair_keys(&self, tuple: &(&Tuple, &Values)) -> impl Iterator<Item = (Key, usize)> + use<> {
        let own = self.own_keys(&self.plan, tuple).into_iter().map(|(key, role, _)| (key, role));
        own.filter(|(_, role)| *role != TIMED).collect::<SmallVec<[_; 4]>>().into_iter()
    }

    /// The keys by which the next step of a chain finds the pairs of a tuple.
    fn next_keys(&self, tuple: &(&Tuple, &Values)) -> SmallVec<[Key; 4]> {
        if !self.is_serial() {
            return self.pair_keys(tuple).map(|(key, _)| key).collect();
        }
        let mut all = SmallVec::new();
        for side in self.plan.group(true).sides_of(tuple).filter(|side| side.is_next_key) {
            match side.keys(tuple) {
                Some(keys) => all.extend(keys.into_iter().map(Some)),
                None => all.push(None),
            }
        }
        all
    }

    /// The own keys of a tuple and those of its next steps, each once.
    fn chain_keys(&self, tuple: &(&Tuple, &Values)) -> SmallVec<[Key; 4]> {
        let mut keys = self.next_keys(tuple);
        keys.extend(self.pair_keys(tuple).map(|(key, _)| key));
        keys.sort_unstable();
        keys.dedup();
        keys
    }

    /// Whether a later step would find a tuple by its key.
    pub(super) fn has_chain_keys(&self, tuple: &(&Tuple, &Values)) -> bool {
        !self.plan.group(self.is_serial()).without_next_key.contains(&tuple.0.source)
            && self.chain_keys(tuple).iter().all(Option::is_some)
    }

    /// Under what a segment lists a deferred tuple besides its other roles. Only [`carry`](super::carry) brings deferred
    /// tuples that no key finds; all later steps load those.
    pub(super) fn deferred_keys(&self, tuple: &(&Tuple, &Values)) -> impl Iterator<Item = u64> + use<> {
        let is_found = self.has_chain_keys(tuple);
        let keys = self.chain_keys(tuple).into_iter().map(move |key| index_key(key.filter(|_| is_found), DEFERRED));
        keys.chain([ALL_DEFERRED])
    }

    /// Loads the tuples that may continue the pairs of a tuple.
    pub(super) fn load_continuations(
        &mut self,
        population: &Population,
        state: &mut State,
        tuple: &Tuple,
        room: usize,
    ) -> Result<Vec<TupleId>, StateFull> {
        let keys = self.next_keys(&(tuple, &state.values)).into_iter().chain(self.has_wide[1].then_some(None));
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
        if !self.chains.has_deferred {
            return Ok(Vec::new());
        }
        let keys = self.pair_keys(&(tuple, &state.values));
        let keys = keys.map(|(key, _)| key.map_or(ALL_DEFERRED, |key| index_key(Some(key), DEFERRED)));
        let wanted: SmallVec<[u64; 4]> =
            keys.chain([index_key(None, DEFERRED)]).filter(|key| !self.chains.fetched.contains(key)).collect();
        let loaded = self.load(population, state, wanted.clone(), false, room)?;
        for record in wanted.iter().flat_map(|key| self.tuple_records(*key)) {
            let hash = record::tuple_hash(record).expect("a record of a verified segment");
            let Some(id) = self.loaded_hashes.get(&hash).copied().flatten() else { continue };
            let own = &state.tuples[id];
            if state.deferred.unstored.as_ref().is_some_and(|unstored| !unstored.are_of(own.serial)) {
                state.deferred.insert(population, own, Some(id), record::until(record), state.serial);
            }
        }
        self.chains.fetched.extend(wanted);
        Ok(loaded)
    }

    fn tuple_records(&self, key: u64) -> impl Iterator<Item = &[u8]> {
        let all = self.segments.iter().flat_map(move |one| one.find(key).map(|offset| one.record(offset)));
        all.filter(|record| record::is_tuple(record))
    }

    /// The index keys of the partners of the tuples that this batch has deferred; sorted.
    pub(super) fn held_keys(&self, state: &State) -> Vec<u64> {
        let Some(unstored) = &state.deferred.unstored else { return Vec::new() };
        let all = state.tuples.iter().map(|(_, tuple)| tuple);
        let deferred = all.filter(|tuple| tuple.serial > FIRST_NEW && unstored.are_of(tuple.serial));
        let mut keys = Vec::new();
        for tuple in deferred {
            let keyed = (tuple, &state.values);
            for (key, role, side) in self.own_keys(&self.plan, &keyed).into_iter().filter(|own| own.1 != TIMED) {
                keys.extend(partner_roles(role, side).flat_map(|role| [key, None].map(|key| index_key(key, role))));
            }
        }
        keys.sort_unstable();
        keys.dedup();
        keys
    }

    /// Adds a copy of each stored tuple under some index keys that would expire while a chain may use its pairs.
    pub(super) fn hold_partners(&self, state: &State, keys: &[u64], builder: &mut Builder) {
        let population = self.plan.population();
        let mut copies: Map<u128, HeldRecord<'_>> = Map::default();
        for key in keys.iter().copied() {
            let (mut expiring, mut held) = (Vec::new(), Set::default());
            for record in self.tuple_records(key) {
                let Some(source) = record::source(&self.plan, record) else { continue };
                let time = record::time(record).expect("a record of a verified segment");
                let Some(until) = held_until(population, source, time) else { continue };
                let hash = record::tuple_hash(record).expect("a record of a verified segment");
                if record::until(record) >= until {
                    held.insert(hash);
                } else if record::until(record) >= state.retained_from(population, source) {
                    expiring.push((hash, record, until));
                }
            }
            for (hash, record, until) in expiring.into_iter().filter(|(hash, ..)| !held.contains(hash)) {
                copies.entry(hash).or_insert((record, until, SmallVec::from_slice(&[COPIES]))).2.push(key);
            }
        }
        for (record, until, keys) in copies.into_values() {
            builder.add(keys, &[&until.to_le_bytes(), &record[8..]].concat());
        }
    }
}
