//! Answers the operators' questions about a bucket. `state/partition.rs` documents each method.
//!
//! Two tuples may share several keys, and so meet in several buckets. Only the bucket of their smallest common key
//! reports the pair. Deadlines belong to the bucket of their key, and count only if that key is loaded and earlier
//! batches have not fired them (`alarms.rs`).
//!
//! `key_plan(false)` describes the hash buckets, and `key_plan(true)` the serial bucket. Role 0 is the left side of a
//! pair, and role 1 the right side.

use super::alarms::PartitionKey;
use super::hot_keys::describe_key;
use super::keys::{FilteredTuple, key_hash, smallest_common, total_key};
use super::shard::{DEADLINE_ROLE, FEW_CELLS, Shard, index_key, partner_roles};
use super::timelines::timeline_key;
use crate::ids::{TupleId, ValueId};
use crate::operators::quiet::burst::quiet_key;
use crate::plan::parts::{EdgeId, QueryId, SourceId};
use crate::plan::patterns::verbatim::verbatim_texts;
use crate::plan::population::Population;
use crate::plan::quiet::classes::QuietId;
use crate::plan::quiet::members::GroupResult;
use crate::plan::streams::stream_sets::StreamSetId;
use crate::state::lineage::Sources;
use crate::state::partition::{FetchKind, Partition, StoredEntry};
use crate::state::results::query_result::{QueryResult, notification_id};
use crate::state::results::reported_absence::ReportedAbsence;
use crate::state::tuples::tuple::Tuple;
use crate::state::tuples::values::{Values, value_key};
use crate::state::{State, StateFull};
use smallvec::SmallVec;
use xxhash_rust::xxh3::xxh3_64;

impl Partition for Shard {
    fn is_home(&self) -> bool {
        // A timer of the serial bucket may publish a document before any has arrived in this batch.
        self.is_home || self.is_serial()
    }

    fn owns_key(&self, key: &[ValueId], values: &Values) -> bool {
        self.has_key(key_hash(key.iter().copied(), values))
    }

    fn partition_edges(&self, query: QueryId) -> Option<&[EdgeId]> {
        self.plan.key_plan(false).key_of(query).filter(|_| !self.is_serial())
    }

    fn reports(&self, query: QueryId) -> bool {
        self.is_serial() || self.plan.key_plan(false).result_sides.contains_key(&query)
    }

    fn owns_pair(&mut self, query: QueryId, tuples: [&Tuple; 2], values: &Values) -> bool {
        if self.is_serial() {
            return true;
        }
        let key_plan = self.plan.key_plan(false);
        let Some(sides) = key_plan.result_sides.get(&query) else { return false };
        if key_plan.has_quiet && key_plan.quiet_positions.contains_key(&query) {
            // Each result has one quiet key, so `owns_quiet_key` decides later.
            return true;
        }
        let compute = |role: usize| key_plan.sides[sides[role]].keys(&(tuples[role], values));
        let population = self.plan.population();
        let uncached = [0, 1].map(|role| {
            // Converted records are listed only under the keys of the nodes that pass the thresholds.
            if !self.converted.is_empty() && self.converted.contains(&tuples[role].serial) {
                let bounds = population.queries()[query].key.bounds_of(role == 0);
                return Some(key_plan.sides[sides[role]].keys(&FilteredTuple::new(tuples[role], values, bounds)));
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
        fetch: FetchKind,
        room: usize,
    ) -> Result<Vec<TupleId>, StateFull> {
        match fetch {
            FetchKind::Continuations => return self.load_continuations(population, state, tuple, room),
            FetchKind::Deferred => return self.load_deferred(population, state, tuple, room),
            FetchKind::ForJoining | FetchKind::Partners => {}
        }
        let is_counted = fetch == FetchKind::ForJoining && tuple.roots.len() == 1;
        let plan = self.plan.clone();
        let (mut index_keys, mut deadline_keys, mut is_wide) =
            (SmallVec::new(), SmallVec::<PartitionKey, 2>::new(), false);
        let (keyed, mut counted) = ((tuple, &state.values), None);
        for (key, role, side) in self.owned_keys(&plan, &keyed) {
            is_wide |= key.is_none();
            if let Some(key) = key.filter(|key| is_counted && counted.replace(*key) != Some(*key)) {
                self.hot_keys.count(key, || describe_key(population, side, keyed, key));
            }
            for role in partner_roles(role, side) {
                index_keys.push(index_key(key, role));
                index_keys.extend(self.has_wide[role].then(|| index_key(None, role)));
            }
            deadline_keys.extend((role == DEADLINE_ROLE).then_some(key));
        }
        if self.is_table {
            return Ok(Vec::new());
        }
        self.load_floors(&deadline_keys);
        self.load_absences(&deadline_keys);
        self.load(population, state, index_keys, is_wide, room).inspect(|_| self.alarms.mark_loaded(deadline_keys))
    }

    fn may_defer(&self, tuple: &Tuple, values: &Values) -> bool {
        self.is_table || self.has_chain_keys(&(tuple, values))
    }

    fn store_absence(&mut self, population: &Population, absence: &ReportedAbsence, found: &QueryResult) {
        self.add_absence(population, absence, found);
    }

    fn take_absences(&mut self) -> Vec<ReportedAbsence> {
        std::mem::take(&mut self.absences.loaded)
    }

    fn may_decide(&self, key: &[ValueId], values: &Values, left: &Tuple) -> bool {
        let key = key_hash(key.iter().copied(), values);
        (self.has_key(key) || self.plan.key_plan(self.is_serial()).has_partial_keys) && !self.is_below(Some(key), left)
    }

    fn shortest_open_window(&self, set: StreamSetId, time: i64) -> i64 {
        self.alarms.done_after(set, time).saturating_sub(time).max(0)
    }

    fn decides(
        &self,
        (query, is_intermediate): (QueryId, bool),
        key: Option<&[ValueId]>,
        values: &Values,
        due: i64,
    ) -> bool {
        let set = self.plan.population().queries()[query].stream_set;
        let Some(key) = key else { return !self.alarms.is_done(set, due) };
        let is_owned =
            |positions: &Vec<usize>| self.has_key(key_hash(positions.iter().map(|position| key[*position]), values));
        let partitions = self.plan.key_plan(self.is_serial()).partitions.get(&(query, is_intermediate));
        self.evaluates(set, key_hash(key.iter().copied(), values), due)
            && partitions.is_some_and(|all| all.iter().any(is_owned))
    }

    fn owns_total(&self, key: &str) -> bool {
        self.has_key(total_key(key))
    }

    fn has_bounds_as_measures(&self, tuple: &Tuple) -> bool {
        !self.converted.is_empty() && self.converted.contains(&tuple.serial)
    }

    fn evaluates_total(&self, set: StreamSetId, key: &str, time: i64) -> bool {
        self.evaluates(set, total_key(key), time)
    }

    fn needed_for_deadlines_until(&self, tuple: &Tuple, values: &Values) -> Option<i64> {
        let windows =
            self.plan.key_plan(self.is_serial()).deadline_windows.get(&tuple.source).filter(|_| !self.is_table)?;
        let window = windows.longest_for(tuple, self.plan.population().parts(), values);
        let span = window.saturating_add(self.look_back(tuple.source));
        Some(if span == i64::MAX { span } else { tuple.time.saturating_add(span) })
    }

    fn stored_sources(&self, time: i64, id: &str) -> Sources {
        if self.is_serial() { self.read_sources(time, id) } else { Sources::new() }
    }

    fn was_emitted(&self, id: &[u8; 16]) -> bool {
        self.alarms.is_firing && self.is_emitted(id)
    }

    fn owns_quiet_key(&self, query: QueryId, values: &str) -> bool {
        let positions = self.plan.key_plan(false).quiet_positions.get(&query).filter(|_| !self.is_serial());
        let hash = |position: &usize| xxh3_64(&value_key(verbatim_texts(values).nth(*position).unwrap_or_default()));
        positions.is_none_or(|positions| self.has_key(positions.iter().map(hash).fold(0, u64::wrapping_add)))
    }

    fn is_table(&self) -> bool {
        self.is_table
    }

    fn may_withdraw(&self, document_id: &str) -> bool {
        // A derived document gets its marks only after it has been joined.
        self.alarms.tentative.is_some()
            || self.alarms.is_firing
            || (self.is_serial() && self.plan.population().publishes())
            || self.document_marks.may_be_void(document_id)
    }

    fn has_one_key(&self, class: QuietId) -> bool {
        self.plan.key_plan(self.is_serial()).class_keys.get(&class).is_none_or(|keys| keys.len() == 1)
    }

    fn is_suppressed(&self, result: GroupResult<'_>, cost: &mut u64) -> bool {
        let subscriptions = self.plan.population_of(self.is_serial()).subscriptions();
        let has_burst =
            |member| self.has_certain_suppressor(quiet_key(&subscriptions[member], result.values), result.time);
        self.is_certainly_suppressed(result, has_burst, cost)
    }

    fn timeline_keys(&self, group: QuietId, key_hash: u64) -> SmallVec<u64, 1> {
        self.plan
            .quiet_names
            .of_group((group, self.is_serial()))
            .iter()
            .map(|name| timeline_key(*name, key_hash))
            .collect()
    }

    fn has_stored_results(&self, key: u64) -> bool {
        self.result_notes(key).next().is_some() || self.has_entries(key)
    }

    fn stored_results(&mut self, key: u64) -> (Vec<Vec<u8>>, Vec<StoredEntry>) {
        self.load_results(key)
    }

    fn has_fired(&self, id: &[u8; 16], set: StreamSetId, due: i64) -> bool {
        self.alarms.is_done(set, due) || self.is_emitted(id)
    }

    fn record_emitted(&mut self, id: [u8; 16], set: StreamSetId, until: i64) {
        if !self.is_table {
            self.alarms.emitted.push((id, set, until, self.alarms.tentative.map(|(mark, _)| mark)));
        }
    }

    fn is_new_partial_match(&mut self, source: SourceId, pair: &QueryResult, due: i64) -> bool {
        let query = &self.plan.population().queries()[pair.query];
        let step = query.key.step_group.map(|_| format!(" {}", query.step_number)).unwrap_or_default();
        let id = notification_id(&format!("\0{}{step}", self.plan.names.source(source)), pair);
        let is_new = !self.was_emitted(&id);
        if is_new {
            self.record_emitted(id, query.stream_set, due);
        }
        is_new
    }

    fn is_below_floors(&self, tuple: &Tuple, values: &Values) -> bool {
        !self.floors.by_index_key.is_empty()
            && self.deadline_keys(&(tuple, values)).all(|key| self.is_below_with_look_back(key, tuple))
    }
}

/// Downcasts the partition of a bucket's state.
pub(super) fn shard_of(partition: &mut Option<Box<dyn Partition>>) -> &mut Shard {
    let partition: &mut dyn std::any::Any = partition.as_deref_mut().expect("the state of a bucket has a partition");
    partition.downcast_mut().expect("the partition of a bucket is a shard")
}

/// Takes the shard out of the `partition` of a bucket's state, so that the shard can change that state.
pub(super) fn take_shard(partition: &mut Option<Box<dyn Partition>>) -> Box<Shard> {
    let partition: Box<dyn std::any::Any> = partition.take().expect("the state of a bucket has a partition");
    partition.downcast().expect("the partition of a bucket is a shard")
}
