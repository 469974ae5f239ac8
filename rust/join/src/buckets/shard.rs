//! Connects the in-memory state of a bucket to its segments: loads the partners of new tuples, and writes what is new.
//!
//! A segment lists a tuple under an *index key* for each of its partition keys and *roles*. Role 0 is the left side of
//! a pair, and role 1 the right side, so a new tuple loads only the opposite side. Queries with deadlines use role 2
//! for both sides. Roles 3 to 5 list deferred tuples, reported absences and the results of quiet periods. A *wide*
//! tuple has too many keys to list. It is stored without a key, is loaded for every key, and itself loads everything.

use super::alarms::{Alarms, PartitionKey, alarm_record};
use super::conversion::RecordLoader;
use super::deferred::{ALL_DEFERRED_KEY, StoredDeferred, held_until};
use super::floors::Floors;
use super::hot_keys::HotKeyCounter;
use super::keys::{KeySide, TupleKeys};
use super::marks::DocumentMarks;
use super::plan::PartitionPlan;
use super::quiet::{StoredResults, copy_result_to_serial};
use super::record::{self, NoteKind};
use super::reported_absences::StoredAbsences;
use super::retention::Retention;
use super::segment::{Segment, SegmentWriter};
use super::sets::{keep_new_steps, steps_cell};
use super::timelines::{CertainTimelines, copy_entry_to_serial, names_of_moved};
use super::{Map, Set, bucket_of};
use crate::ids::TupleId;
use crate::plan::parts::SourceId;
use crate::plan::population::Population;
use crate::plan::streams::flows::{last_origin, last_stream};
use crate::state::admission::Sighting;
use crate::state::partition::{FIRST_NEW_SERIAL, Partition};
use crate::state::settings::Settings;
use crate::state::tuples::step_sets::StepSet;
use crate::state::tuples::tuple::Tuple;
use crate::state::tuples::values::Values;
use crate::state::{State, StateFull};
use sardonyx_index::bytes::{Read, Writer};
use smallvec::SmallVec;
use std::sync::Arc;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// The keys of a tuple with more cells than this are cached.
pub(super) const FEW_CELLS: usize = 32;
/// The estimated memory of a loaded tuple beyond the size of its record.
const LOADED_BYTES: usize = 256;

/// The role of the tuples on either side of a query with deadlines.
pub(super) const DEADLINE_ROLE: usize = 2;

/// The number of a record's segment, and the record's offset there.
type Location = (usize, usize);
type Locations = SmallVec<Location, 4>;

/// Combines a partition key (`None` for wide tuples) with a role.
pub(super) fn index_key(key: Option<u64>, role: usize) -> u64 {
    xxh3_64_with_seed(&key.unwrap_or_default().to_le_bytes(), role as u64)
}

/// Returns the roles to load for a tuple in `role`: that of its partners and, if twins matter, its own.
pub(super) fn partner_roles(role: usize, side: &KeySide) -> impl Iterator<Item = usize> + use<> {
    [if role == DEADLINE_ROLE { DEADLINE_ROLE } else { 1 - role }]
        .into_iter()
        .chain(side.needs_twins[role].then_some(role))
}

/// Groups the tuples under an index key, or else all tuples, by [`record::single_document`].
fn tuples_by_document(segments: &[Segment], key: Option<u64>) -> Map<(i64, u64), Locations> {
    let mut by_document: Map<(i64, u64), Locations> = Map::default();
    for (number, segment) in segments.iter().enumerate() {
        let offsets: Vec<usize> = key.map_or_else(|| segment.offsets().collect(), |key| segment.find(key).collect());
        for offset in offsets {
            if let Some(document) = record::single_document(segment.record(offset)) {
                by_document.entry(document).or_default().push((number, offset));
            }
        }
    }
    by_document
}

/// Copies the records that the `moved` subscriptions need from a hash bucket's segment into a new segment for the
/// serial bucket. Returns `None` if there are none. The serial bucket may have some of the tuples already, and loads
/// only one copy of each.
///
/// # Errors
/// If the segment is damaged.
pub fn copy_to_serial(
    plan: &Arc<PartitionPlan>,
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
    let streams: Set<Option<&str>> = sources.iter().map(|source| last_stream(population, *source)).collect();
    let serial = Shard::new(plan.clone(), &settings, 1, 1, Some(Vec::new()));
    let has_deadlines = plan.key_plan(true).has_quiet
        || sources.iter().any(|source| plan.key_plan(true).deadline_windows.contains_key(source));
    let quiet_names = names_of_moved(plan, moved);
    let moved: Set<&str> = moved.iter().map(String::as_str).collect();
    let (mut builder, mut state) = (SegmentWriter::default(), State::new(settings));
    for (record, keys) in segment.records(void) {
        let watermark = retention.cutoff(plan, record, &keys);
        if let Some(kind) = record::kind(record) {
            if kind == NoteKind::QuietResult && record::expiry(record) >= watermark {
                copy_result_to_serial(record, &keys, &moved, watermark, &mut builder);
            } else if kind == NoteKind::QuietEntry && record::expiry(record) >= watermark {
                copy_entry_to_serial(record, &keys, &quiet_names, watermark, &mut builder);
            } else if kind == NoteKind::Seen && record::expiry(record) >= watermark {
                // The serial bucket must know which documents the moved subscriptions have got already.
                if streams.contains(&None) || streams.contains(&record::seen_stream(record)?) {
                    builder.add(keys, record);
                }
            } else if has_deadlines
                && matches!(kind, NoteKind::Emitted | NoteKind::PossibleLoss | NoteKind::Absence)
                && record::expiry(record) >= watermark
            {
                builder.add(keys, record);
            }
            continue;
        }
        let is_wanted = record::source(plan, record).is_some_and(|source| sources.contains(&source));
        if is_wanted && record::is_live(plan, true, watermark, record) {
            let _sets = segment.load_sets(record, &mut state.values.sets)?;
            let tuple = if plan.converter.converts(plan, record)? {
                plan.converter.read(plan, &mut state, record)?
            } else {
                record::read_tuple(record, &plan.names, population, &mut state)?
            };
            let (is_deferred, mut keys) =
                (keys.contains(&ALL_DEFERRED_KEY), serial.index_keys(&(&tuple, &state.values)));
            if !keys.is_empty() {
                keys.extend(is_deferred.then(|| serial.deferred_keys(&(&tuple, &state.values))).into_iter().flatten());
                builder.add_copy(keys, record, std::slice::from_ref(segment));
                // The keys of a chain differ here, so all of them get an alarm that cannot be too late.
                for key in serial.deadline_keys(&(&tuple, &state.values)) {
                    let (index_keys, record) = alarm_record(tuple.time.max(watermark), key, None);
                    builder.add(index_keys, &record);
                }
            }
            state.discard(tuple);
        }
    }
    Ok(builder.finish())
}

/// The storage of one bucket during one batch, which the operators see as a `Partition`. It loads each record at most
/// once, and loaded tuples stay until the batch ends. The other files of this folder add methods for their kinds of
/// record.
#[derive(Debug)]
pub(super) struct Shard {
    pub(super) plan: Arc<PartitionPlan>,
    number: u32,
    buckets: u32,
    pub(super) grace: i64,
    pub(super) is_table: bool,
    pub(super) segments: Vec<Segment>,
    pub(super) alarms: Alarms,
    pub(super) floors: Floors,
    pub(super) results: StoredResults,
    pub(super) certain_timelines: CertainTimelines,
    pub(super) deferred: StoredDeferred,
    pub(super) absences: StoredAbsences,
    /// Index keys whose records are loaded.
    fetched: Set<u64>,
    pub(super) loaded: Set<Location>,
    /// Caches [`tuples_by_document`], so that a batch scans a key for twins only once.
    possible_twins: Map<Option<u64>, Map<(i64, u64), Locations>>,
    /// The loaded tuples by their `record_hash`, where records can have copies: in the serial bucket, or as partners
    /// of deferred tuples. Converted records are merged, and have no tuple id.
    pub(super) loaded_hashes: Map<u128, Option<TupleId>>,
    /// In the serial bucket, the steps of the loaded partial matches, by [`record::tuple_hash`].
    loaded_steps: Map<u128, StepSet>,
    /// Created for the first record that must be converted (`conversion.rs`).
    loader: Option<Box<dyn RecordLoader>>,
    /// The serials of the converted tuples.
    pub(super) converted: Set<u64>,
    /// Whether there are wide tuples to load, by role.
    pub(super) has_wide: [bool; 3],
    /// The memory needed to load all records, once a wide tuple has asked for them. Zero after they are loaded.
    all_bytes: Option<usize>,
    /// The memory needed for each index key that did not fit, so that the next request fails quickly.
    refused_bytes: Map<u64, usize>,
    /// By serial and side.
    pub(super) cached_keys: Map<(u64, usize), TupleKeys>,
    pub(super) hot_keys: HotKeyCounter,
    pub(super) document_marks: DocumentMarks,
    /// Whether the current document's queries of one block run here. In the serial bucket they always do.
    pub(super) is_home: bool,
}

impl Shard {
    /// `segments` is `None` for a table.
    pub(super) fn new(
        plan: Arc<PartitionPlan>,
        settings: &Settings,
        number: u32,
        buckets: u32,
        segments: Option<Vec<Segment>>,
    ) -> Shard {
        let (is_table, segments) = (segments.is_none(), segments.unwrap_or_default());
        let has_wide = [0, 1, DEADLINE_ROLE]
            .map(|role| segments.iter().any(|segment| segment.find(index_key(None, role)).next().is_some()));
        let (fetched, loaded, cached_keys, hot, all_bytes, refused, is_home) = Default::default();
        Shard {
            plan,
            number,
            buckets,
            grace: settings.grace_us,
            is_table,
            deferred: StoredDeferred::new(&segments),
            absences: StoredAbsences::new(&segments),
            segments,
            alarms: Alarms::default(),
            floors: Floors::default(),
            results: StoredResults::default(),
            certain_timelines: CertainTimelines::default(),
            fetched,
            loaded,
            possible_twins: Map::default(),
            loaded_hashes: Map::default(),
            loaded_steps: Map::default(),
            loader: None,
            converted: Set::default(),
            has_wide,
            all_bytes,
            refused_bytes: refused,
            cached_keys,
            hot_keys: hot,
            document_marks: DocumentMarks::default(),
            is_home,
        }
    }

    pub(super) fn is_serial(&self) -> bool {
        self.number == self.buckets
    }

    pub(super) fn has_key(&self, key: u64) -> bool {
        self.is_serial() || bucket_of(key, self.buckets) == self.number
    }

    /// Returns the key, role and side for each key of a tuple that belongs to this bucket, sorted by key.
    pub(super) fn owned_keys<'a>(
        &self,
        plan: &'a PartitionPlan,
        tuple: &'a (&Tuple, &Values),
    ) -> SmallVec<(PartitionKey, usize, &'a KeySide), 4> {
        let (key_plan, mut owned) = (plan.key_plan(self.is_serial()), SmallVec::<_, 4>::new());
        for side in key_plan.sides_of(tuple) {
            let keys = side.keys(tuple);
            for role in (0..=DEADLINE_ROLE).filter(|role| side.roles[*role]) {
                let is_owned = |key: &&u64| self.has_key(**key) || (role == DEADLINE_ROLE && key_plan.has_partial_keys);
                match &keys {
                    Some(keys) => owned.extend(keys.iter().filter(is_owned).map(|key| (Some(*key), role, side))),
                    None => owned.push((None, role, side)),
                }
            }
        }
        owned.sort_by_key(|(key, ..)| *key);
        owned
    }

    pub(super) fn deadline_keys(&self, tuple: &(&Tuple, &Values)) -> impl Iterator<Item = PartitionKey> + use<> {
        let owned = self.owned_keys(&self.plan, tuple).into_iter();
        owned
            .filter(|(_, role, _)| *role == DEADLINE_ROLE)
            .map(|(key, ..)| key)
            .collect::<SmallVec<PartitionKey, 2>>()
            .into_iter()
    }

    fn index_keys(&self, tuple: &(&Tuple, &Values)) -> SmallVec<u64, 4> {
        self.owned_keys(&self.plan, tuple).into_iter().map(|(key, role, _)| index_key(key, role)).collect()
    }

    /// Loads the tuples under `index_keys`, or all tuples if `is_wide`. Loads none if the state would then exceed
    /// `room` bytes. The twins of replies are loaded too, and may exceed that room.
    pub(super) fn load(
        &mut self,
        population: &Population,
        state: &mut State,
        mut index_keys: SmallVec<u64, 4>,
        is_wide: bool,
        room: usize,
    ) -> Result<Vec<TupleId>, StateFull> {
        let mut loaded = Vec::new();
        let check_room = |bytes: usize| {
            let (excess, limit) = ((state.memory_bytes() + bytes).saturating_sub(room), state.settings.state_bytes);
            if bytes > 0 && excess > 0 { Err(StateFull { needed: limit + excess, limit }) } else { Ok(()) }
        };
        if let Some(bytes) = self.all_bytes.filter(|bytes| is_wide || *bytes == 0) {
            check_room(bytes)?;
            if bytes == 0 {
                return Ok(loaded);
            }
        }
        index_keys.sort_unstable();
        index_keys.dedup();
        index_keys.retain(|key| !self.fetched.contains(key));
        check_room(index_keys.iter().filter_map(|key| self.refused_bytes.get(key)).sum())?;
        let mut found = Locations::new();
        for (number, segment) in self.segments.iter().enumerate() {
            if is_wide {
                found.extend(segment.offsets().map(|offset| (number, offset)));
            }
            for key in &index_keys {
                let floors = self.floors.of(*key);
                let is_below = |offset| !floors.is_empty() && self.is_record_below(segment.record(offset), floors);
                found.extend(segment.find(*key).filter(|offset| !is_below(*offset)).map(|offset| (number, offset)));
            }
        }
        if found.is_empty() {
            return Ok(loaded);
        }
        let hashes = self.retain_unloaded(population, state, &mut found);
        let record = |(number, offset): Location| self.segments[number].record(offset);
        let bytes = found.iter().map(|location| record(*location).len() + LOADED_BYTES).sum();
        if is_wide {
            self.all_bytes = Some(check_room(bytes).map_or(bytes, |()| 0));
        }
        check_room(bytes).inspect_err(|_| {
            for key in &index_keys {
                let segments = self.segments.iter().enumerate();
                let locations =
                    segments.flat_map(|(number, segment)| segment.find(*key).map(move |offset| (number, offset)));
                let needed = locations.filter(|location| found.binary_search(location).is_ok());
                self.refused_bytes.insert(*key, needed.map(|location| record(location).len() + LOADED_BYTES).sum());
            }
        })?;
        self.read_tuples(population, state, &found, &hashes, &mut loaded);
        self.fetched.extend(index_keys);
        let mut checked = 0;
        while checked < loaded.len() && !is_wide && population.has_deadlines() {
            let mut twins = SmallVec::new();
            for id in &loaded[checked..] {
                self.find_twins(population, state, &state.tuples[*id], &mut twins);
            }
            checked = loaded.len();
            let hashes = self.retain_unloaded(population, state, &mut twins);
            self.read_tuples(population, state, &twins, &hashes, &mut loaded);
        }
        Ok(loaded)
    }

    /// Adds the records of a reply's document under those keys of the reply that are not loaded. A loaded reply answers
    /// requests with any of its keys, so it needs its twins (`state/tuples/twins.rs`) for all of them.
    fn find_twins(&mut self, population: &Population, state: &State, reply: &Tuple, found: &mut Locations) {
        if population.watch_plan(reply.source).is_none_or(|watch_plan| watch_plan.request_streams.is_empty()) {
            return;
        }
        let entry = &state.documents[reply.roots[0].document];
        let document = record::document_key((reply.time, entry.stream.as_deref(), &entry.id));
        let keys = self.deadline_keys(&(reply, &state.values)).map(|key| key.map(|_| index_key(key, DEADLINE_ROLE)));
        let wide_twins = self.has_wide[DEADLINE_ROLE].then(|| Some(index_key(None, DEADLINE_ROLE)));
        for key in keys.chain(wide_twins).filter(|key| key.is_none_or(|key| !self.fetched.contains(&key))) {
            let by_document = self.possible_twins.entry(key).or_insert_with(|| tuples_by_document(&self.segments, key));
            found.extend(by_document.remove(&document).into_iter().flatten());
        }
    }

    /// Sorts `found`, and keeps the live tuples that are not loaded yet. Returns their hashes, if records can have copies.
    fn retain_unloaded(&self, population: &Population, state: &State, found: &mut Locations) -> Vec<u128> {
        found.sort_unstable();
        found.dedup();
        let is_serial = self.is_serial();
        let watermark =
            |record| record::source(&self.plan, record).map_or(i64::MAX, |id| state.retained_from(population, id));
        let record = |(number, offset): Location| self.segments[number].record(offset);
        found.retain(|location| {
            record::is_tuple(record(*location))
                && record::is_live(&self.plan, is_serial, watermark(record(*location)), record(*location))
                && !self.loaded.contains(location)
        });
        let mut hashes = Vec::new();
        if is_serial || self.deferred.has_copies {
            let mut known = Set::default();
            found.retain(|location| {
                let hash = self.plan.names.record_hash(record(*location));
                let is_new = !self.loaded_hashes.contains_key(&hash) && known.insert(hash);
                hashes.extend(is_new.then_some(hash));
                is_new
            });
        }
        hashes
    }

    /// Stores the tuples that [`Self::retain_unloaded`] has kept, and appends their ids to `loaded`.
    fn read_tuples(
        &mut self,
        population: &Population,
        state: &mut State,
        found: &[Location],
        hashes: &[u128],
        loaded: &mut Vec<TupleId>,
    ) {
        let plan = &self.plan;
        for (number, location) in found.iter().copied().enumerate() {
            let segment = &self.segments[location.0];
            let record = segment.record(location.1);
            let _sets = segment.load_sets(record, &mut state.values.sets).expect("a record of a verified segment");
            self.loaded.insert(location);
            let serial = self.loaded.len() as u64;
            if plan.converter.converts(plan, record).expect("a record of a verified segment") {
                let loader = self.loader.get_or_insert_with(|| plan.converter.clone().loader());
                loaded.extend(
                    loader.load(plan, population, state, record, serial).expect("a record of a verified segment"),
                );
                self.converted.insert(serial);
                self.loaded_hashes.extend(hashes.get(number).map(|hash| (*hash, None)));
                continue;
            }
            let mut tuple =
                record::read_tuple(record, &plan.names, population, state).expect("a record of a verified segment");
            if self.is_serial()
                && let Some(cell) = steps_cell(population.parts(), &tuple)
            {
                let hash = record::tuple_hash(record).expect("a record of a verified segment");
                keep_new_steps(&mut tuple, cell, self.loaded_steps.entry(hash).or_default(), &mut state.values);
            }
            record::set_serial(state, &mut tuple, serial);
            let id = state.store_until(population, tuple, i64::MAX);
            loaded.push(id);
            self.loaded_hashes.extend(hashes.get(number).map(|hash| (*hash, Some(id))));
        }
    }

    /// Returns what earlier batches have recorded of a document. `seen` comes from [`record::seen`]. With a
    /// `route`, the document must also have gone to the same buckets.
    pub(super) fn sighting(&self, seen: &[u8], route: Option<u64>) -> Option<Sighting> {
        let time = record::expiry(seen);
        let mut segments = self.segments.iter().filter(|segment| segment.latest_seen >= time).peekable();
        segments.peek()?;
        let key = route.map_or_else(|| xxh3_64(seen), |route| xxh3_64_with_seed(seen, route));
        let records = segments.flat_map(|segment| segment.find(key).map(|offset| segment.record(offset)));
        records.filter_map(|record| record::sighting(record, seen)).max()
    }

    /// Writes the new tuples and seen documents that later batches need. Each is also listed under its marks
    /// (`marks.rs`).
    pub(super) fn flush(&self, state: &State, retention: &Retention, builder: &mut SegmentWriter) {
        let (mut scratch, held_keys) = (Writer::default(), self.held_keys(state));
        self.hold_partners(state, &held_keys, builder);
        let unstored = state.deferred.unstored.as_ref();
        let is_stored = |serial| serial > FIRST_NEW_SERIAL && unstored.is_none_or(|pairs| !pairs.contains(serial));
        for (_, tuple) in state.tuples.iter().filter(|(_, tuple)| is_stored(tuple.serial)) {
            let mut until = self
                .plan
                .population()
                .needed_until(tuple, &state.values)
                .max(self.needed_for_deadlines_until(tuple, &state.values));
            let mut keys = self.index_keys(&(tuple, &state.values));
            let is_deferred = !keys.is_empty() && unstored.is_some_and(|pairs| pairs.was_deferred(tuple.serial));
            if is_deferred || keys.iter().any(|key| held_keys.binary_search(key).is_ok()) {
                until = until.max(held_until(self.plan.population(), tuple.source, tuple.time));
            }
            keys.extend(is_deferred.then(|| self.deferred_keys(&(tuple, &state.values))).into_iter().flatten());
            let until = until.unwrap_or(i64::MIN);
            if until >= retention.tuple_cutoff(last_origin(self.plan.population(), tuple.source)) && !keys.is_empty() {
                scratch.bytes.clear();
                record::write_tuple(&mut scratch, &self.plan.names, state, tuple, until);
                let marks =
                    self.document_marks.marks(tuple.roots.iter().map(|root| &*state.documents[root.document].id));
                let tentative =
                    self.alarms.tentative.filter(|(_, serial)| tuple.serial > *serial).map(|(mark, _)| mark);
                builder.add(keys.into_iter().chain(marks).chain(tentative), &scratch.bytes);
                builder.add_sets(&scratch.bytes, |digest| state.values.sets.get(digest));
            }
        }
        for ((time, stream, id), sighting) in state.seen() {
            if *time >= retention.seen_cutoff(stream.as_deref()) {
                let mut record = record::seen((*time, stream.as_deref(), id));
                let keys = [
                    self.document_marks.route(id).map(|route| xxh3_64_with_seed(&record, route)),
                    Some(xxh3_64(&record)),
                ];
                record::write_sighting(&mut record, sighting);
                let marks = self.document_marks.marks(std::iter::once(&**id));
                builder.add(keys.into_iter().flatten().chain(marks), &record);
            }
        }
    }
}
