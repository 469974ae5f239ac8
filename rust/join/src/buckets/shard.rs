//! What makes a [`State`] one bucket among several: it loads partners from segments, and stores what is new.

use super::absences::Absences;
use super::alarms::{Alarms, Key, alarm};
use super::chains::{ALL_DEFERRED, Chains, held_until};
use super::floors::Floors;
use super::hot::HotKeys;
use super::keys::{Keys, Side};
use super::marks::Origins;
use super::plan::Plan;
use super::quiet::{self, Results};
use super::record::{self, Kind};
use super::retention::Retention;
use super::segment::{Builder, Segment};
use super::{Map, Set, bucket_of};
use crate::engine::upgrade::{Merger, upgraded};
use crate::plan::flows::last_stream;
use crate::plan::parts::SourceId;
use crate::plan::population::Population;
use crate::state::partition::{FIRST_NEW, Partition};
use crate::state::tuple::Tuple;
use crate::state::values::{TupleId, Values};
use crate::state::{Settings, State, StateFull};
use sardonyx_index::bytes::{Read, Writer};
use smallvec::SmallVec;
use std::sync::Arc;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// The keys of tuples with more values are cached.
pub(super) const FEW_CELLS: usize = 32;
/// About what a loaded tuple takes beyond its record.
const LOADED_BYTES: usize = 256;

/// The role of the tuples on either side of a query with deadlines.
pub(super) const TIMED: usize = 2;

/// Under what a segment lists the tuples with a key (`None`: wide ones) in a role: left or right of an operator, or
/// [`TIMED`].
pub(super) fn index_key(key: Option<u64>, role: usize) -> u64 {
    xxh3_64_with_seed(&key.unwrap_or_default().to_le_bytes(), role as u64)
}

/// The roles of the stored tuples that a tuple needs in a role: those of its partners, and of their twins.
pub(super) fn partner_roles(role: usize, side: &Side) -> impl Iterator<Item = usize> + use<> {
    [if role == TIMED { TIMED } else { 1 - role }].into_iter().chain((role == 0 && side.needs_twins).then_some(role))
}

/// A segment for the serial bucket, with the tuples of a hash bucket's segment that the `moved` subscriptions need;
/// `None` if there are none. The serial bucket may have some of them already, and loads only one copy of each.
///
/// # Errors
/// If the segment is damaged.
pub fn carry(
    plan: &Arc<Plan>,
    settings: Settings,
    moved: &[String],
    retention: &Retention,
    void: &[u64],
    segment: &Segment,
) -> Read<Option<Vec<u8>>> {
    let population = plan.population();
    let steps = moved.iter().filter_map(|id| population.find(id)).flat_map(|subscription| &subscription.steps);
    let queries = steps.map(|step| &population.queries()[*step].key);
    let sources: Set<SourceId> = queries.flat_map(|query| query.left.into_iter().chain([query.right])).collect();
    let serial = Shard::new(plan.clone(), &settings, 1, 1, Some(Vec::new()));
    let has_deadlines =
        plan.group(true).has_quiet || sources.iter().any(|source| plan.group(true).timed_windows.contains_key(source));
    let moved: Set<&str> = moved.iter().map(String::as_str).collect();
    let (mut builder, mut state) = (Builder::default(), State::new(settings));
    for (record, keys) in segment.records(void) {
        let watermark = retention.of(plan, record, &keys);
        if let Some(kind) = record::kind(record) {
            if kind == Kind::Result && record::until(record) >= watermark {
                quiet::carry(record, &keys, &moved, watermark, &mut builder);
            } else if has_deadlines
                && matches!(kind, Kind::Emitted | Kind::PossibleLoss | Kind::Absence)
                && record::until(record) >= watermark
            {
                builder.add(keys, record);
            }
            continue;
        }
        let is_wanted = record::source(plan, record).is_some_and(|source| sources.contains(&source));
        if is_wanted && record::is_live(plan, true, watermark, record) {
            let tuple = match record::source(plan, record).zip(record::written(plan, record)?) {
                None => record::read_tuple(record, &plan.names, population, &mut state)?,
                Some((source, written)) => {
                    let read = record::read_tuple(record, &written.names, &written.upgrade.written, &mut state)?;
                    let tuple = upgraded(&written.upgrade, population, &mut state, &read, source);
                    state.discard(read);
                    tuple
                }
            };
            let (is_deferred, mut keys) = (keys.contains(&ALL_DEFERRED), serial.index_keys(&(&tuple, &state.values)));
            if !keys.is_empty() {
                keys.extend(is_deferred.then(|| serial.deferred_keys(&(&tuple, &state.values))).into_iter().flatten());
                builder.add(keys, record);
                // The keys of a chain differ here, so all of them get an alarm that cannot be too late.
                for key in serial.timed_keys(&(&tuple, &state.values)) {
                    let (index_keys, record) = alarm(tuple.time.max(watermark), key, None);
                    builder.add(index_keys, &record);
                }
                // A bucket with a tuple of a document must never admit a duplicate of that document.
                for document in tuple.parts.iter().map(|part| &state.documents[part.document]) {
                    if document.time >= retention.of_seen(document.stream.as_deref()) {
                        let seen = record::seen((document.time, document.stream.as_deref(), &document.id));
                        builder.add([xxh3_64(&seen)], &seen);
                    }
                }
            }
            state.discard(tuple);
        }
    }
    Ok(builder.finish())
}

#[derive(Debug)]
pub(super) struct Shard {
    pub(super) plan: Arc<Plan>,
    pub(super) number: u32,
    pub(super) buckets: u32,
    /// [`Settings::grace_us`].
    pub(super) grace: i64,
    pub(super) is_table: bool,
    pub(super) segments: Vec<Segment>,
    pub(super) alarms: Alarms,
    pub(super) floors: Floors,
    pub(super) results: Results,
    pub(super) chains: Chains,
    pub(super) absences: Absences,
    /// Index keys whose records are loaded.
    fetched: Set<u64>,
    /// The loaded records, by segment and offset.
    pub(super) loaded: Set<(usize, usize)>,
    /// Their [`record::tuple_hash`]es, where a tuple can have copies: from [`carry`], or as a partner in
    /// [chains](super::chains). The records of earlier releases have no tuple of their own.
    pub(super) loaded_hashes: Map<u128, Option<TupleId>>,
    /// What was loaded of the records of earlier releases.
    pub(super) merger: Merger,
    /// Whether there are wide tuples to load, by role.
    pub(super) has_wide: [bool; 3],
    /// What loading everything takes, once a wide tuple has asked for it.
    all_bytes: Option<usize>,
    /// The same for index keys that did not fit.
    refused: Map<u64, usize>,
    /// By serial and side.
    pub(super) cached_keys: Map<(u64, usize), Keys>,
    pub(super) hot: HotKeys,
    pub(super) origins: Origins,
    /// Whether the current document's queries of one block run here. In the serial bucket they always do.
    pub(super) is_home: bool,
}

impl Shard {
    /// A table has no segments.
    pub(super) fn new(
        plan: Arc<Plan>,
        settings: &Settings,
        number: u32,
        buckets: u32,
        segments: Option<Vec<Segment>>,
    ) -> Shard {
        let (is_table, segments) = (segments.is_none(), segments.unwrap_or_default());
        let has_wide =
            [0, 1, TIMED].map(|role| segments.iter().any(|one| one.find(index_key(None, role)).next().is_some()));
        let (fetched, loaded, cached_keys, hot, all_bytes, refused, is_home) = Default::default();
        Shard {
            plan,
            number,
            buckets,
            grace: settings.grace_us,
            is_table,
            chains: Chains::new(&segments),
            absences: Absences::new(&segments),
            segments,
            alarms: Alarms::default(),
            floors: Floors::default(),
            results: Results::default(),
            fetched,
            loaded,
            loaded_hashes: Map::default(),
            merger: Merger::default(),
            has_wide,
            all_bytes,
            refused,
            cached_keys,
            hot,
            origins: Origins::default(),
            is_home,
        }
    }

    pub(super) fn is_serial(&self) -> bool {
        self.number == self.buckets
    }

    pub(super) fn has_key(&self, key: u64) -> bool {
        self.is_serial() || bucket_of(key, self.buckets) == self.number
    }

    /// The keys of a tuple in this bucket, sorted and once for each role; `None` where it is wide.
    pub(super) fn own_keys<'a>(
        &self,
        plan: &'a Plan,
        tuple: &'a (&Tuple, &Values),
    ) -> SmallVec<[(Key, usize, &'a Side); 4]> {
        let (group, mut own) = (plan.group(self.is_serial()), SmallVec::<[_; 4]>::new());
        for side in group.sides_of(tuple) {
            let keys = side.keys(tuple);
            for role in (0..=TIMED).filter(|role| side.roles[*role]) {
                let is_own = |key: &&u64| self.has_key(**key) || (role == TIMED && group.has_partial_keys);
                match &keys {
                    Some(keys) => own.extend(keys.iter().filter(is_own).map(|key| (Some(*key), role, side))),
                    None => own.push((None, role, side)),
                }
            }
        }
        own.sort_by_key(|(key, ..)| *key);
        own
    }

    /// Those of them under which it may have deadlines.
    pub(super) fn timed_keys(&self, tuple: &(&Tuple, &Values)) -> impl Iterator<Item = Key> + use<> {
        let own = self.own_keys(&self.plan, tuple).into_iter();
        own.filter(|(_, role, _)| *role == TIMED).map(|(key, ..)| key).collect::<SmallVec<[Key; 2]>>().into_iter()
    }

    /// Under what a segment of this bucket lists a tuple.
    fn index_keys(&self, tuple: &(&Tuple, &Values)) -> SmallVec<[u64; 4]> {
        self.own_keys(&self.plan, tuple).into_iter().map(|(key, role, _)| index_key(key, role)).collect()
    }

    /// Loads the tuples under some index keys, or all if `is_wide`; none if the state would then take more than `room`.
    pub(super) fn load(
        &mut self,
        population: &Population,
        state: &mut State,
        mut wanted: SmallVec<[u64; 4]>,
        is_wide: bool,
        room: usize,
    ) -> Result<Vec<TupleId>, StateFull> {
        let (plan, mut loaded) = (self.plan.clone(), Vec::new());
        let check = |bytes: usize| {
            let (excess, limit) = ((state.memory_bytes() + bytes).saturating_sub(room), state.settings.state_bytes);
            if bytes > 0 && excess > 0 { Err(StateFull { needed: limit + excess, limit }) } else { Ok(()) }
        };
        if let Some(bytes) = self.all_bytes.filter(|bytes| is_wide || *bytes == 0) {
            check(bytes)?;
            if bytes == 0 {
                return Ok(loaded);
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
                let floors = self.floors.of(*key);
                let is_below = |offset| !floors.is_empty() && self.is_record_below(segment.record(offset), floors);
                found.extend(segment.find(*key).filter(|offset| !is_below(*offset)).map(|offset| (number, offset)));
            }
        }
        if found.is_empty() {
            return Ok(loaded);
        }
        found.sort_unstable();
        found.dedup();
        let is_serial = self.is_serial();
        let watermark =
            |record| record::source(&plan, record).map_or(i64::MAX, |id| state.retained_from(population, id));
        let record = |(number, offset): (usize, usize)| self.segments[number].record(offset);
        found.retain(|place| {
            record::is_tuple(record(*place))
                && record::is_live(&plan, is_serial, watermark(record(*place)), record(*place))
                && !self.loaded.contains(&*place)
        });
        // One for each place that is left, if tuples can have copies.
        let mut hashes = Vec::new();
        if is_serial || self.chains.has_copies {
            let mut known = Set::default();
            found.retain(|place| {
                let hash = record::tuple_hash(record(*place)).expect("a record of a verified segment");
                let is_new = !self.loaded_hashes.contains_key(&hash) && known.insert(hash);
                hashes.extend(is_new.then_some(hash));
                is_new
            });
        }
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
        for (number, place) in found.into_iter().enumerate() {
            let written = record::written(&plan, record(place)).expect("a record of a verified segment");
            let read = match written {
                None => record::read_tuple(record(place), &plan.names, population, state),
                Some(written) => record::read_tuple(record(place), &written.names, &written.upgrade.written, state),
            };
            self.loaded.insert(place);
            let mut tuple = read.expect("a record of a verified segment");
            if state.uncertain.remove(&std::mem::replace(&mut tuple.serial, self.loaded.len() as u64)) {
                state.uncertain.insert(tuple.serial);
            }
            match written {
                None => loaded.push(state.keep_until(population, tuple, i64::MAX)),
                Some(written) if record::is_of_total(record(place)).expect("a record of a verified segment") => {
                    let source = record::source(&plan, record(place)).expect("a live record");
                    loaded.push(self.merger.keep_alone(&written.upgrade, population, state, tuple, source));
                }
                Some(written) => self.merger.keep(&written.upgrade, population, state, tuple, i64::MAX),
            }
            let id = loaded.last().copied().filter(|_| written.is_none());
            self.loaded_hashes.extend(hashes.get(number).map(|hash| (*hash, id)));
        }
        self.fetched.extend(wanted);
        Ok(loaded)
    }

    /// The digest of the document of a [`record::seen`], if an earlier batch had it; with a `route`, only if it went to
    /// those buckets.
    pub(super) fn seen_digest(&self, seen: &[u8], route: Option<u64>) -> Option<u64> {
        let time = record::until(seen);
        let mut segments = self.segments.iter().filter(|segment| segment.latest_seen >= time).peekable();
        segments.peek()?;
        let key = route.map_or_else(|| xxh3_64(seen), |route| xxh3_64_with_seed(seen, route));
        let records = segments.flat_map(|segment| segment.find(key).map(|offset| segment.record(offset)));
        records.filter_map(|record| record::seen_digest(record, seen)).max()
    }

    /// Adds what is new in the state and still needed.
    pub(super) fn flush(&self, state: &State, retention: &Retention, builder: &mut Builder) {
        let (mut scratch, held_keys) = (Writer::default(), self.held_keys(state));
        self.hold_partners(state, &held_keys, builder);
        let unstored = state.deferred.unstored.as_ref();
        let is_stored = |serial| serial > FIRST_NEW && unstored.is_none_or(|pairs| !pairs.contains(serial));
        for (_, tuple) in state.tuples.iter().filter(|(_, tuple)| is_stored(tuple.serial)) {
            let mut until = self.plan.population().needed_until(tuple, &state.values).max(self.timed_until(tuple));
            let mut keys = self.index_keys(&(tuple, &state.values));
            let is_deferred = !keys.is_empty() && unstored.is_some_and(|pairs| pairs.are_of(tuple.serial));
            if is_deferred || keys.iter().any(|key| held_keys.binary_search(key).is_ok()) {
                until = until.max(held_until(self.plan.population(), tuple.source, tuple.time));
            }
            keys.extend(is_deferred.then(|| self.deferred_keys(&(tuple, &state.values))).into_iter().flatten());
            let until = until.unwrap_or(i64::MIN);
            if until >= retention.of_tuples(last_stream(self.plan.population(), tuple.source)) && !keys.is_empty() {
                scratch.bytes.clear();
                record::write_tuple(&mut scratch, &self.plan.names, state, tuple, until);
                let marks = self.origins.marks(tuple.parts.iter().map(|part| &*state.documents[part.document].id));
                let tentative =
                    self.alarms.tentative.filter(|(_, serial)| tuple.serial > *serial).map(|(mark, _)| mark);
                builder.add(keys.into_iter().chain(marks).chain(tentative), &scratch.bytes);
            }
        }
        for ((time, stream, id), digest) in state.seen() {
            if *time >= retention.of_seen(stream.as_deref()) {
                let mut record = record::seen((*time, stream.as_deref(), id));
                let keys =
                    [self.origins.route(id).map(|route| xxh3_64_with_seed(&record, route)), Some(xxh3_64(&record))];
                record.extend(digest.to_le_bytes());
                builder.add(keys.into_iter().flatten(), &record);
            }
        }
    }
}
