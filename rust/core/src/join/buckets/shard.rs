//! What makes a [`State`] one bucket among several: it loads partners from segments, and owns only some results.

use super::hot::{HotKeys, describe};
use super::keys::{Keys, Side, smallest_common};
use super::plan::Plan;
use super::record::{self, Identity};
use super::segment::{Builder, Segment};
use super::{Map, Set, bucket_of};
use crate::index::bytes::Writer;
use crate::join::parts::QueryId;
use crate::join::state::StateFull;
use crate::join::tuple::Tuple;
use crate::join::values::Values;
use crate::join::{Population, State};
use smallvec::SmallVec;
use std::sync::Arc;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// New tuples have serials above this, and loaded ones below: [`State::undo`] leaves those alone.
pub(super) const FIRST_NEW: u64 = 1 << 62;
/// The keys of tuples with more values are cached.
const FEW_CELLS: usize = 32;
/// About what a loaded tuple takes beyond its record.
const LOADED_BYTES: usize = 256;

/// Under what a segment lists the tuples with a key (`None`: wide ones) left or right of an operator.
fn index_key(key: Option<u64>, role: usize) -> u64 {
    xxh3_64_with_seed(&key.unwrap_or_default().to_le_bytes(), role as u64)
}

#[derive(Debug)]
pub(crate) struct Shard {
    plan: Arc<Plan>,
    number: u32,
    buckets: u32,
    segments: Vec<Segment>,
    /// Index keys whose records are loaded.
    fetched: Set<u64>,
    /// The loaded records, by segment and offset.
    pub(super) loaded: Set<(usize, usize)>,
    /// Whether there are wide tuples to load, by role.
    has_wide: [bool; 2],
    /// What loading everything takes, once a wide tuple has asked for it.
    all_bytes: Option<usize>,
    /// The same for index keys that did not fit.
    refused: Map<u64, usize>,
    /// By serial and side.
    pub(super) cached_keys: Map<(u64, usize), Keys>,
    pub(super) hot: HotKeys,
    /// Whether the current document's queries of one block run here.
    pub(crate) is_home: bool,
}

impl Shard {
    pub(super) fn new(plan: Arc<Plan>, number: u32, buckets: u32, segments: Vec<Segment>) -> Shard {
        let has_wide = [0, 1].map(|role| segments.iter().any(|one| one.find(index_key(None, role)).next().is_some()));
        let (fetched, loaded, cached_keys, hot, all_bytes, refused, is_home) = Default::default();
        Shard {
            plan,
            number,
            buckets,
            segments,
            fetched,
            loaded,
            has_wide,
            all_bytes,
            refused,
            cached_keys,
            hot,
            is_home,
        }
    }

    fn is_serial(&self) -> bool {
        self.number == self.buckets
    }

    fn has_key(&self, key: u64) -> bool {
        self.is_serial() || bucket_of(key, self.buckets) == self.number
    }

    /// Whether this bucket reports what a query finds in two tuples.
    pub(crate) fn owns(&mut self, query: QueryId, tuples: [&Tuple; 2], values: &Values) -> bool {
        if self.is_serial() {
            return true;
        }
        let group = self.plan.group(false);
        let Some(sides) = group.owners.get(&query) else { return false };
        let compute = |role: usize| group.sides[sides[role]].keys(&(tuples[role], values));
        let uncached = [0, 1].map(|role| {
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

    /// The keys of a tuple that belong to this bucket, sorted; `None` where it is wide.
    fn own_keys<'a>(&self, plan: &'a Plan, tuple: &'a (&Tuple, &Values)) -> SmallVec<[(Option<u64>, &'a Side); 4]> {
        let mut own = SmallVec::<[_; 4]>::new();
        for side in plan.group(self.is_serial()).sides_of(tuple) {
            match side.keys(tuple) {
                Some(keys) => {
                    own.extend(keys.into_iter().filter(|key| self.has_key(*key)).map(|key| (Some(key), side)))
                }
                None => own.push((None, side)),
            }
        }
        own.sort_by_key(|(key, _)| *key);
        own
    }

    /// Loads the stored tuples that a new one may join, or none if the state has no room for all.
    pub(crate) fn fetch(&mut self, population: &Population, state: &mut State, tuple: &Tuple) -> Result<(), StateFull> {
        let plan = self.plan.clone();
        let (mut wanted, mut is_wide) = (SmallVec::<[u64; 4]>::new(), false);
        let (keyed, mut counted) = ((tuple, &state.values), None);
        for (key, side) in self.own_keys(&plan, &keyed) {
            is_wide |= key.is_none();
            if let Some(key) = key.filter(|key| tuple.parts.len() == 1 && counted.replace(*key) != Some(*key)) {
                self.hot.count(key, || describe(population, side, keyed, key));
            }
            for opposite in (0..2).filter(|opposite| side.roles[1 - opposite]) {
                wanted.push(index_key(key, opposite));
                wanted.extend(self.has_wide[opposite].then(|| index_key(None, opposite)));
            }
        }
        let check = |bytes: usize| {
            let (needed, limit) = (state.memory_bytes() + bytes, state.settings().state_bytes);
            if bytes > 0 && needed > limit { Err(StateFull { needed, limit }) } else { Ok(()) }
        };
        if let Some(bytes) = self.all_bytes.filter(|bytes| is_wide || *bytes == 0) {
            check(bytes)?;
            if bytes == 0 {
                return Ok(());
            }
        }
        wanted.sort_unstable();
        wanted.dedup();
        wanted.retain(|key| !self.fetched.contains(&*key));
        check(wanted.iter().filter_map(|key| self.refused.get(key)).sum())?;
        let mut found = SmallVec::<[(usize, usize); 4]>::new();
        for (number, segment) in self.segments.iter().enumerate() {
            if is_wide {
                found.extend(segment.offsets().map(|offset| (number, offset)));
            }
            for key in &wanted {
                segment.find(*key).for_each(|offset| found.push((number, offset)));
            }
        }
        if found.is_empty() {
            return Ok(());
        }
        found.sort_unstable();
        found.dedup();
        let (is_serial, watermark) = (self.is_serial(), state.watermark().unwrap_or(i64::MIN));
        let record = |(number, offset): (usize, usize)| self.segments[number].record(offset);
        found.retain(|place| {
            record::is_tuple(record(*place))
                && record::is_live(&plan, is_serial, watermark, record(*place))
                && !self.loaded.contains(&*place)
        });
        let bytes = found.iter().map(|place| record(*place).len() + LOADED_BYTES).sum();
        if is_wide {
            self.all_bytes = Some(check(bytes).map_or(bytes, |()| 0));
        }
        check(bytes).inspect_err(|_| {
            for key in &wanted {
                let segments = self.segments.iter().enumerate();
                let places = segments.flat_map(|(number, one)| one.find(*key).map(move |offset| (number, offset)));
                let needed = places.filter(|place| found.binary_search(place).is_ok());
                self.refused.insert(*key, needed.map(|place| record(place).len() + LOADED_BYTES).sum());
            }
        })?;
        for place in found {
            let read = record::read_tuple(record(place), &plan.names, population, state);
            self.loaded.insert(place);
            let serial = self.loaded.len() as u64;
            state.keep_until(population, Tuple { serial, ..read.expect("a record of a verified segment") }, i64::MAX);
        }
        self.fetched.extend(wanted);
        Ok(())
    }

    /// Whether an earlier batch had this document.
    pub(super) fn has_seen(&self, document: Identity<'_>) -> bool {
        let mut segments = self.segments.iter().filter(|segment| segment.latest_seen >= document.0).peekable();
        segments.peek().is_some() && {
            let record = record::seen(document);
            let key = xxh3_64(&record);
            segments.any(|segment| segment.find(key).any(|offset| segment.record(offset) == record))
        }
    }

    /// A segment with what is new in the state and needed at this watermark.
    pub(super) fn flush(&self, state: &State, watermark: i64) -> Option<Vec<u8>> {
        let (mut builder, mut scratch) = (Builder::default(), Writer::default());
        let sources = &self.plan.population().parts().sources;
        for (_, tuple) in state.tuples.iter().filter(|(_, tuple)| tuple.serial > FIRST_NEW) {
            let until = sources[tuple.source].needed_until(tuple.time).unwrap_or(i64::MAX);
            let keyed = (tuple, &state.values);
            let keys = self.own_keys(&self.plan, &keyed);
            if until >= watermark && !keys.is_empty() {
                scratch.bytes.clear();
                record::write_tuple(&mut scratch, &self.plan.names, state, tuple, until);
                let keys = keys.into_iter().flat_map(|(key, side)| {
                    (0..2).filter(|role| side.roles[*role]).map(move |role| index_key(key, role))
                });
                builder.add(keys, &scratch.bytes);
            }
        }
        for record in state.seen().filter(|(time, ..)| *time >= watermark).map(record::seen) {
            builder.add([xxh3_64(&record)], &record);
        }
        builder.finish()
    }
}
