//! How a [`Shard`] answers the operators.

use super::alarms::Key;
use super::hot::describe;
use super::keys::{Passing, key_hash, smallest_common, total_key};
use super::shard::{FEW_CELLS, Shard, TIMED, index_key, partner_roles};
use crate::plan::parts::{EdgeId, QueryId, SourceId};
use crate::plan::population::Population;
use crate::plan::stream_sets::StreamSetId;
use crate::plan::whole::whole_texts;
use crate::state::found::{Found, notification_id};
use crate::state::partition::{Fetch, Partition};
use crate::state::reported::ReportedAbsence;
use crate::state::tuple::Tuple;
use crate::state::values::{TupleId, ValueId, Values, key_of};
use crate::state::{State, StateFull};
use smallvec::SmallVec;
use xxhash_rust::xxh3::xxh3_64;

impl Partition for Shard {
    fn is_home(&self) -> bool {
        // A timer of the serial bucket may publish a document before any has arrived in this batch.
        self.is_home || self.is_serial()
    }

    fn has_values(&self, key: &[ValueId], values: &Values) -> bool {
        self.has_key(key_hash(key.iter().copied(), values))
    }

    fn partition_of(&self, query: QueryId) -> Option<&[EdgeId]> {
        self.plan.group(false).key_of(query).filter(|_| !self.is_serial())
    }

    fn reports(&self, query: QueryId) -> bool {
        self.is_serial() || self.plan.group(false).owners.contains_key(&query)
    }

    fn owns(&mut self, query: QueryId, tuples: [&Tuple; 2], values: &Values) -> bool {
        if self.is_serial() {
            return true;
        }
        let group = self.plan.group(false);
        let Some(sides) = group.owners.get(&query) else { return false };
        if group.has_quiet && group.quiet_places.contains_key(&query) {
            // Each result has one key, which decides.
            return true;
        }
        let compute = |role: usize| group.sides[sides[role]].keys(&(tuples[role], values));
        let population = self.plan.population();
        let uncached = [0, 1].map(|role| {
            // Records of earlier releases are listed only under the keys of the nodes that pass.
            if self.merger.has_made(tuples[role]) {
                let bounds = population.queries()[query].key.bounds_of(role == 0);
                return Some(group.sides[sides[role]].keys(&Passing::new(tuples[role], values, bounds)));
            }
            if tuples[role].cells.len() <= FEW_CELLS {
                return Some(compute(role));
            }
            self.cached_keys.entry((tuples[role].serial, sides[role])).or_insert_with(|| compute(role));
            None
        });
        let cached = |role: usize| &self.cached_keys[&(tuples[role].serial, sides[role])];
        let [left, right] = [0, 1].map(|role| uncached[role].as_ref().unwrap_or_else(|| cached(role)));
        smallest_common(left, right).is_some_and(|key| self.has_key(key))
    }

    fn fetch(
        &mut self,
        population: &Population,
        state: &mut State,
        tuple: &Tuple,
        fetch: Fetch,
        room: usize,
    ) -> Result<Vec<TupleId>, StateFull> {
        match fetch {
            Fetch::Continuations => return self.load_continuations(population, state, tuple, room),
            Fetch::Deferred => return self.load_deferred(population, state, tuple, room),
            Fetch::ForJoining | Fetch::Partners => {}
        }
        let is_counted = fetch == Fetch::ForJoining && tuple.parts.len() == 1;
        let plan = self.plan.clone();
        let (mut wanted, mut timed, mut is_wide) = (SmallVec::new(), SmallVec::<[Key; 2]>::new(), false);
        let (keyed, mut counted) = ((tuple, &state.values), None);
        for (key, role, side) in self.own_keys(&plan, &keyed) {
            is_wide |= key.is_none();
            if let Some(key) = key.filter(|key| is_counted && counted.replace(*key) != Some(*key)) {
                self.hot.count(key, || describe(population, side, keyed, key));
            }
            for role in partner_roles(role, side) {
                wanted.push(index_key(key, role));
                wanted.extend(self.has_wide[role].then(|| index_key(None, role)));
            }
            timed.extend((role == TIMED).then_some(key));
        }
        if self.is_table {
            return Ok(Vec::new());
        }
        self.load_floors(&timed);
        self.load_absences(&timed);
        self.load(population, state, wanted, is_wide, room).inspect(|_| self.alarms.load(timed))
    }

    fn may_defer(&self, tuple: &Tuple, values: &Values) -> bool {
        self.is_table || self.has_chain_keys(&(tuple, values))
    }

    fn store_absence(&mut self, population: &Population, absence: &ReportedAbsence, found: &Found) {
        self.add_absence(population, absence, found);
    }

    fn take_absences(&mut self) -> Vec<ReportedAbsence> {
        std::mem::take(&mut self.absences.loaded)
    }

    fn may_decide(&self, key: &[ValueId], values: &Values, left: &Tuple) -> bool {
        let key = key_hash(key.iter().copied(), values);
        (self.has_key(key) || self.plan.group(self.is_serial()).has_partial_keys) && !self.is_below(Some(key), left)
    }

    fn shortest_open(&self, set: StreamSetId, time: i64) -> i64 {
        self.alarms.done(set).saturating_sub(time).max(0)
    }

    fn decides(&self, (query, is_link): (QueryId, bool), key: Option<&[ValueId]>, values: &Values, due: i64) -> bool {
        let set = self.plan.population().queries()[query].stream_set;
        let Some(key) = key else { return due >= self.alarms.done(set) };
        let is_own = |places: &Vec<usize>| self.has_key(key_hash(places.iter().map(|place| key[*place]), values));
        let partitions = self.plan.group(self.is_serial()).partitions.get(&(query, is_link));
        self.judges(set, key_hash(key.iter().copied(), values), due)
            && partitions.is_some_and(|all| all.iter().any(is_own))
    }

    fn has_total(&self, key: &str) -> bool {
        self.has_key(total_key(key))
    }

    fn is_upgraded(&self, tuple: &Tuple) -> bool {
        self.merger.has_made(tuple)
    }

    fn judges_total(&self, set: StreamSetId, key: &str, time: i64) -> bool {
        self.judges(set, total_key(key), time)
    }

    fn timed_until(&self, tuple: &Tuple) -> Option<i64> {
        let window = self.plan.group(self.is_serial()).timed_windows.get(&tuple.source).filter(|_| !self.is_table)?;
        let span = window.saturating_add(self.look_back(tuple.source));
        Some(if span == i64::MAX { span } else { tuple.time.saturating_add(span) })
    }

    fn has_told(&self, id: &[u8; 16]) -> bool {
        self.alarms.is_passing && self.is_emitted(id)
    }

    fn has_quiet_key(&self, query: QueryId, values: &str) -> bool {
        let places = self.plan.group(false).quiet_places.get(&query).filter(|_| !self.is_serial());
        let hash = |place: &usize| xxh3_64(&key_of(whole_texts(values).nth(*place).unwrap_or_default()));
        places.is_none_or(|places| self.has_key(places.iter().map(hash).fold(0, u64::wrapping_add)))
    }

    fn stored_results(&mut self, key: u64) -> Vec<Vec<u8>> {
        self.load_results(key)
    }

    fn has_fired(&self, id: &[u8; 16], set: StreamSetId, due: i64) -> bool {
        due < self.alarms.done(set) || self.is_emitted(id)
    }

    fn tell(&mut self, id: [u8; 16], set: StreamSetId, until: i64) {
        if !self.is_table {
            self.alarms.told.push((id, set, until, self.alarms.tentative.map(|(mark, _)| mark)));
        }
    }

    fn is_new_link(&mut self, source: SourceId, pair: &Found, set: StreamSetId, due: i64) -> bool {
        let id = notification_id(&format!("\0{}", self.plan.names.source(source)), pair);
        let is_new = !self.has_told(&id);
        if is_new {
            self.tell(id, set, due);
        }
        is_new
    }

    fn is_settled(&self, tuple: &Tuple, values: &Values) -> bool {
        !self.floors.known.is_empty() && self.timed_keys(&(tuple, values)).all(|key| self.is_below(key, tuple))
    }
}

/// The shard in the `partition` of a bucket's state.
pub(super) fn shard_of(partition: &mut Option<Box<dyn Partition>>) -> &mut Shard {
    let partition: &mut dyn std::any::Any = partition.as_deref_mut().expect("the state of a bucket has a partition");
    partition.downcast_mut().expect("the partition of a bucket is a shard")
}

/// Takes the shard out of the `partition` of a bucket's state, so that the shard can change that state.
pub(super) fn take_shard(partition: &mut Option<Box<dyn Partition>>) -> Box<Shard> {
    let partition: Box<dyn std::any::Any> = partition.take().expect("the state of a bucket has a partition");
    partition.downcast().expect("the partition of a bucket is a shard")
}
