//! The watermark of each stream set.
//!
//! The *clock* of a stream or stream set is its largest timestamp so far. A stream set's watermark is its clock, capped
//! by the progress of the inputs that hold it (`holds.rs`), minus `lateness`. The clock of a set also follows the
//! streams from which its streams are derived. `position.rs` and `mixed.rs` have the rules for undated documents,
//! and `found_paths.rs` the rules for joins without a stream. Stream sets that are alike move as one (`convoys.rs`).
//!
//! Time moves in three steps. `observe` records the timestamps of documents, and `choose_targets` gives each stream set
//! a *target*. After the engine has fired the timers before the targets, `commit` moves the watermarks.

use super::beginnings::Beginnings;
use super::clocks::{Clocks, NEVER, TimeOrigin};
use super::convoys::{Convoy, Expiring};
use super::forms::SeenForms;
use super::holds::Progress;
use super::mixed::Reach;
use super::position::Position;
use crate::plan::streams::flows::{Origin, StreamSelector};
use crate::plan::streams::root_paths::RootPath;
use crate::plan::streams::stream_sets::{StreamSetId, StreamSets, stream_id};
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use sardonyx_index::bytes::{self, Reader, Writer};
use smallvec::SmallVec;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The index of a stream or of a root path, which stays the same for the life of the [`Watermarks`].
pub(crate) type StreamSlot = usize;

/// The slot with the clocks of all documents. Its followers are the stream sets that may come to read any stream.
pub(super) const ALL_STREAMS: StreamSlot = 0;
/// The slot of the documents without a stream, and of the streams beyond [`MAX_STREAMS`].
pub(super) const OTHER_STREAMS: StreamSlot = 1;
/// Beyond this number, only the streams that joins name get their own clock.
const MAX_STREAMS: usize = 10_000;

#[derive(Clone, Debug)]
pub(super) struct StreamTime {
    pub(super) name: StreamSelector,
    /// Set in the slot of a root path.
    pub(super) root_path: Option<RootPath>,
    pub(super) clocks: Clocks,
    /// The convoys with a stream set that names this stream.
    pub(super) readers: SmallVec<u32, 2>,
    /// The convoys whose clocks follow this stream, sorted.
    pub(super) followers: SmallVec<u32, 2>,
    /// The root paths that have occurred in this stream, sorted.
    pub(super) found_paths: SmallVec<StreamSlot, 2>,
    /// The streams in which this root path has occurred.
    pub(super) found_in: Vec<StreamSlot>,
    /// Set for a root path while any convoy has several members: the first root path with the same readers.
    pub(super) proxy: Option<StreamSlot>,
    /// The distinct proxies of `found_paths`.
    pub(super) path_proxies: SmallVec<StreamSlot, 2>,
    /// The smallest and the largest watermark of the readers, and their smallest settled time. Only a proxy keeps them.
    pub(super) slowest: i64,
    pub(super) fastest: i64,
    pub(super) settled: i64,
    /// The population version and the clock of the last recorded beginning. A later document cannot lower that.
    pub(super) last_beginning: Option<(u64, i64)>,
    /// Whether `commit` has listed the stream as moved.
    pub(super) is_listed: bool,
}

impl Default for StreamTime {
    fn default() -> StreamTime {
        StreamTime {
            name: None,
            root_path: None,
            clocks: Clocks::default(),
            readers: SmallVec::new(),
            followers: SmallVec::new(),
            found_paths: SmallVec::new(),
            found_in: Vec::new(),
            proxy: None,
            path_proxies: SmallVec::new(),
            slowest: i64::MAX,
            fastest: NEVER,
            settled: NEVER,
            last_beginning: None,
            is_listed: false,
        }
    }
}

/// One stream set, and its place in the flow of results.
#[derive(Clone, Debug)]
pub(crate) struct StreamSetTime {
    pub(crate) id: StreamSetId,
    pub(crate) family: StreamSetId,
    /// The named streams and the root paths.
    pub(super) streams: SmallVec<StreamSlot, 2>,
    /// `streams` and the streams from which they are derived, sorted. A root path adds [`ALL_STREAMS`].
    pub(super) origins: Vec<StreamSlot>,
    /// The stream sets whose results can reach this set.
    pub(crate) upstream: Vec<StreamSetId>,
    /// The positions of the stream sets that its results can reach.
    downstream: Vec<u32>,
    /// The length of the longest sequence of publishers that leads here. At equal due times, the lower rank fires
    /// first.
    pub(crate) rank: u32,
    /// The number of the convoy that has its time.
    pub(crate) convoy: u32,
    pub(super) reach: Reach,
    /// See `Lag::search_from`.
    pub(super) searched_until: i64,
}

/// The event time of one engine: the clocks of streams, the watermarks of stream sets, and the progress of inputs.
///
/// The engine calls `sync_with` after registrations, and moves time as documents arrive. A watermark falls only when a
/// dated document follows undated ones, when a wrong system clock is corrected, or when a bucket repeats a batch.
#[derive(Clone, Debug)]
pub struct Watermarks {
    pub(super) lateness: i64,
    pub(super) streams: Vec<StreamTime>,
    pub(super) slots: HashMap<Arc<str>, StreamSlot, FixedState>,
    pub(super) path_slots: HashMap<RootPath, StreamSlot, FixedState>,
    pub(super) sets: Vec<StreamSetTime>,
    pub(super) positions: HashMap<StreamSetId, u32, FixedState>,
    pub(super) convoys: Vec<Convoy>,
    /// The number of pairs of a stream set and a slot that it follows.
    pub(super) link_count: usize,
    /// Counts the visits to convoys, stream sets and slots by which documents have moved time.
    pub(crate) steps: u64,
    /// The value of `steps` when the convoys were last formed or compared.
    pub(super) steps_when_linked: u64,
    /// The fingerprint of the [`StreamSets`] at the last `sync_with`.
    fingerprint: u64,
    /// Sorted.
    pub(super) progress: Vec<Progress>,
    /// The minimum hold among the reports that have been replaced since the last batch.
    pub(super) former_hold: i64,
    /// The convoys whose time may be able to move.
    pub(super) pending: Vec<u32>,
    /// The convoys that have a target.
    pub(super) moving: Vec<u32>,
    /// The positions of the stream sets that have lagged (`mixed.rs`).
    pub(super) mixed: Vec<u32>,
    /// The population version for which the stream sets have their [`Reach`].
    pub(super) measured_version: Option<u64>,
    /// See [`Self::refuse_passed_times`].
    pub(super) refuses_passed: bool,
    /// Whether nothing is kept for a first dated document, because the state is large.
    pub(crate) saves_room: bool,
    /// Where each restored stream set starts.
    restored: BTreeMap<StreamSetId, Position>,
    pub(crate) beginnings: Beginnings,
    pub(crate) forms: SeenForms,
}

impl Watermarks {
    pub(crate) fn new(lateness: i64) -> Watermarks {
        Watermarks {
            lateness,
            streams: vec![StreamTime::default(); 2],
            slots: HashMap::default(),
            path_slots: HashMap::default(),
            sets: Vec::new(),
            positions: HashMap::default(),
            convoys: Vec::new(),
            link_count: 0,
            steps: 0,
            steps_when_linked: 0,
            fingerprint: 0,
            progress: Vec::new(),
            former_hold: i64::MAX,
            pending: Vec::new(),
            moving: Vec::new(),
            mixed: Vec::new(),
            measured_version: None,
            refuses_passed: false,
            saves_room: false,
            restored: BTreeMap::new(),
            beginnings: Beginnings::default(),
            forms: SeenForms::default(),
        }
    }

    #[inline]
    pub(crate) fn minus_lateness(&self, time: i64) -> i64 {
        time.saturating_sub(self.lateness)
    }

    /// The lateness that applies to a stream set now.
    #[inline]
    pub(crate) fn lateness_of(&self, set: &StreamSetTime) -> i64 {
        self.convoy(set).position.lateness(self.lateness)
    }

    /// The watermark that a stream set is about to move to.
    #[inline]
    pub(crate) fn target(&self, set: &StreamSetTime) -> Option<i64> {
        self.convoy(set).target
    }

    /// The watermark that a stream set's documents and inputs allow, if no deadline upstream holds it.
    pub(crate) fn goal(&self, set: &StreamSetTime) -> i64 {
        let convoy = self.convoy(set);
        convoy.position.goal(self.lateness, convoy.hold)
    }

    /// The largest timestamp of a stream set; `None` before its first document.
    pub(crate) fn clock_of(&self, set: &StreamSetTime) -> Option<i64> {
        self.convoy(set).clock()
    }

    /// The lateness that applies to all streams together.
    pub(crate) fn overall_lateness(&self) -> i64 {
        self.streams[ALL_STREAMS].clocks.lateness(self.lateness)
    }

    /// The watermark of a stream set that reads only this stream, and has no hold.
    #[inline]
    pub(super) fn start_of(&self, slot: StreamSlot) -> i64 {
        let clocks = &self.streams[slot].clocks;
        clocks.latest.saturating_sub(clocks.lateness(self.lateness))
    }

    /// The largest timestamp of all streams; `None` before the first document.
    pub(crate) fn clock(&self) -> Option<i64> {
        Some(self.streams[ALL_STREAMS].clocks.latest).filter(|clock| *clock != NEVER)
    }

    /// All stream sets, by ascending id.
    pub(crate) fn sets(&self) -> &[StreamSetTime] {
        &self.sets
    }

    #[inline]
    pub(crate) fn set(&self, id: StreamSetId) -> Option<&StreamSetTime> {
        self.positions.get(&id).map(|position| &self.sets[*position as usize])
    }

    /// Documents before this time are late for the stream set.
    #[inline]
    pub(crate) fn watermark(&self, id: StreamSetId) -> i64 {
        self.set(id).map_or(NEVER, |set| self.convoy(set).position.watermark)
    }

    /// The results of the stream set before this time are final; see [`Position::settled`].
    #[inline]
    pub(crate) fn settled(&self, id: StreamSetId) -> i64 {
        self.set(id).map_or(NEVER, |set| self.convoy(set).position.settled)
    }

    /// The time that a stream set settles when its watermark moves to `watermark`.
    #[inline]
    pub(crate) fn settled_at(&self, set: &StreamSetTime, watermark: i64) -> i64 {
        self.settled_from(&self.convoy(set).position, watermark)
    }

    #[inline]
    fn settled_from(&self, position: &Position, watermark: i64) -> i64 {
        let margin = if self.saves_room { 0 } else { self.lateness - position.lateness(self.lateness) };
        watermark.saturating_sub(margin).max(position.settled)
    }

    fn used_positions(&self) -> impl Iterator<Item = &Position> {
        self.convoys.iter().filter(|convoy| convoy.clock().is_some()).map(|convoy| &convoy.position)
    }

    /// The largest watermark; `None` before the first document.
    pub(crate) fn highest(&self) -> Option<i64> {
        let fastest = self.used_positions().map(|position| position.watermark).max();
        Some(fastest.unwrap_or_else(|| self.start_of(ALL_STREAMS))).filter(|watermark| *watermark != NEVER)
    }

    /// The smallest settled time of the stream sets that have had a document; `None` before the first document.
    pub(crate) fn lowest(&self) -> Option<i64> {
        let slowest = self.used_positions().map(|position| position.settled).min();
        slowest.or_else(|| self.clock().map(|_| self.start_of(ALL_STREAMS)))
    }

    /// The names of the streams that a stream set's documents may come from; `None` stands for every stream.
    pub(crate) fn origin_streams<'w>(&'w self, set: &'w StreamSetTime) -> impl Iterator<Item = Option<&'w str>> {
        let streams = set.origins.iter().map(|slot| &self.streams[*slot]);
        streams.filter(|stream| stream.root_path.is_none()).map(|stream| stream.name.as_deref())
    }

    /// The streams and the root paths that a stream set names.
    pub(crate) fn own_origins<'w>(&'w self, set: &'w StreamSetTime) -> impl Iterator<Item = Origin<'w>> {
        let streams = set.streams.iter().map(|slot| &self.streams[*slot]);
        streams.filter_map(|stream| stream.name.as_deref().map(Origin::Stream).or(stream.root_path.map(Origin::Path)))
    }

    /// The stream sets whose time the documents of a stream move.
    pub(crate) fn followers(&self, slot: StreamSlot) -> impl Iterator<Item = StreamSetId> {
        self.following(slot).map(|set| set.id)
    }

    /// The largest target of the stream sets that get the results of this one, and whose watermarks are about to rise.
    #[inline]
    pub(crate) fn target_downstream(&self, set: &StreamSetTime) -> Option<i64> {
        let readers = set.downstream.iter().map(|position| self.convoy(&self.sets[*position as usize]));
        readers.filter_map(|reader| reader.target.filter(|target| reader.position.watermark < *target)).max()
    }

    /// Whether the documents of a stream (`None`: of any stream) may reach a stream set.
    pub(crate) fn reaches(&self, stream: Option<&str>, set: &StreamSetTime) -> bool {
        let is_input = |slot: &StreamSlot| set.origins.binary_search(slot).is_ok();
        is_input(&ALL_STREAMS) || stream.is_none_or(|name| self.slots.get(name).is_some_and(is_input))
    }

    /// Returns the slot of a document's stream, and adds the stream if it is new.
    #[inline]
    pub(crate) fn register_stream(&mut self, stream: Option<&str>) -> StreamSlot {
        let Some(name) = stream else { return OTHER_STREAMS };
        match self.slots.get(name) {
            Some(slot) => *slot,
            None if self.slots.len() < MAX_STREAMS => self.add_stream(name.into()),
            None => OTHER_STREAMS,
        }
    }

    /// Returns `name` as an `Arc`, without allocating if the stream has its own slot.
    #[inline]
    pub(crate) fn shared_name(&self, slot: StreamSlot, name: &str) -> Arc<str> {
        self.streams[slot].name.clone().unwrap_or_else(|| name.into())
    }

    /// The slot with which the tuples of a block expire.
    #[inline]
    pub(crate) fn slot(&self, origin: Option<Origin<'_>>) -> StreamSlot {
        let known = origin.and_then(|origin| match origin {
            Origin::Stream(name) => self.slots.get(name),
            Origin::Path(path) => self.path_slots.get(&path),
        });
        known.copied().unwrap_or(OTHER_STREAMS)
    }

    pub(super) fn add_stream(&mut self, name: Arc<str>) -> StreamSlot {
        *self.slots.entry(name).or_insert_with_key(|name| {
            self.streams.push(StreamTime { name: Some(name.clone()), ..StreamTime::default() });
            self.streams.len() - 1
        })
    }

    /// The settled time of a stream's slowest reader, with which its tuples expire; `None` if no join reads the stream.
    #[inline]
    pub(crate) fn slowest_reader(&self, slot: StreamSlot) -> Option<i64> {
        let stream = &self.streams[self.proxy_of(slot)];
        (!stream.readers.is_empty()).then_some(stream.settled)
    }

    /// The timestamp from which a stream's documents must be remembered to detect duplicates. An earlier document is
    /// late for all joins, including those that are registered later.
    #[inline]
    pub(crate) fn remembered_from(&self, slot: StreamSlot) -> i64 {
        let start = self.start_of(if self.streams[slot].clocks.latest == NEVER { ALL_STREAMS } else { slot });
        self.with_paths(slot).map(|stream| stream.slowest).fold(start, i64::min)
    }

    /// The watermark with which a new join of the documents without a stream would start, if there have been any.
    pub(crate) fn start_of_unnamed(&self) -> Option<i64> {
        Some(self.start_of(OTHER_STREAMS)).filter(|start| *start != NEVER)
    }

    /// The named streams that have had a document, each with its largest timestamp.
    pub(crate) fn clocks(&self) -> impl Iterator<Item = (&str, i64)> {
        self.named_clocks().map(|(name, clocks)| (name, clocks.latest))
    }

    fn named_clocks(&self) -> impl Iterator<Item = (&str, &Clocks)> {
        let used = self.streams.iter().filter(|stream| stream.clocks.latest != NEVER);
        used.filter_map(|stream| Some((stream.name.as_deref()?, &stream.clocks)))
    }

    /// Whether a document of a stream is behind the watermark of any join that reads the stream.
    #[inline]
    pub(crate) fn may_be_late(&self, slot: StreamSlot, time: i64) -> bool {
        self.with_paths(slot).any(|stream| time < stream.fastest) || self.refuses_passed
    }

    #[inline]
    pub(crate) fn is_synced_with(&self, stream_sets: &StreamSets) -> bool {
        self.fingerprint == stream_sets.fingerprint()
    }

    /// Adopts the stream sets of a population. A new stream set starts at the current time of its streams.
    pub(crate) fn sync_with(&mut self, stream_sets: &StreamSets) {
        let mut known = std::mem::take(&mut self.restored);
        known.extend(self.sets.drain(..).map(|set| (set.id, self.convoys[set.convoy as usize].position.clone())));
        self.convoys.clear();
        let all = stream_sets.sorted();
        for stream in &mut self.streams {
            stream.readers.clear();
            stream.last_beginning = None;
        }
        self.positions = all.iter().map(|(id, _)| *id).zip(0..).collect();
        for (id, set) in &all {
            let slot = |origin| match origin {
                Origin::Stream(name) => self.add_stream(name.into()),
                Origin::Path(path) => self.add_path(path),
            };
            let streams: SmallVec<StreamSlot, 2> = set.origins().map(slot).collect();
            self.sets.push(StreamSetTime {
                id: *id,
                family: set.family,
                origins: streams.iter().copied().chain((!set.root_paths.is_empty()).then_some(ALL_STREAMS)).collect(),
                streams,
                upstream: Vec::new(),
                downstream: Vec::new(),
                rank: 0,
                convoy: self.convoys.len() as u32,
                reach: Reach::default(),
                searched_until: NEVER,
            });
            self.convoys.push(Convoy::at(known.get(id).cloned().unwrap_or_default()));
        }
        for (position, set) in (0..).zip(&self.sets) {
            set.streams.iter().for_each(|slot| self.streams[*slot].readers.push(position));
        }
        self.forget_unread_paths();
        self.link_upstream(stream_sets);
        self.link_convoys();
        for stream in &self.streams[ALL_STREAMS + 1..] {
            for number in &stream.followers {
                self.convoys[*number as usize].position.clocks.merge(&stream.clocks);
            }
        }
        let new: Vec<usize> = (0..self.sets.len()).filter(|number| !known.contains_key(&all[*number].0)).collect();
        for number in new.iter().copied() {
            self.convoys[number].position = Position::at(self.convoys[number].position.clocks, NEVER);
        }
        self.pending.clear();
        self.moving.clear();
        self.fingerprint = stream_sets.fingerprint();
        let lagging = (0..).zip(&self.convoys).filter(|(_, convoy)| convoy.position.is_lagging());
        self.mixed = lagging.map(|(position, _)| position).collect();
        self.measured_version = None;
        self.apply_progress();
        for number in new {
            let convoy = &self.convoys[number];
            self.move_to(number, convoy.position.goal(self.lateness, convoy.hold));
            self.convoys[number].position.keep_unknown_past();
        }
        self.update_all_reader_times();
    }

    /// Raises the watermark and the settled time of a convoy. Returns whether either has changed.
    #[inline]
    pub(super) fn move_to(&mut self, number: usize, watermark: i64) -> bool {
        let watermark = watermark.max(self.convoys[number].position.watermark);
        let settled = self.settled_from(&self.convoys[number].position, watermark);
        let own = &mut self.convoys[number].position;
        let is_moved = own.watermark < watermark || own.settled < settled;
        own.watermark = watermark;
        own.settled = settled;
        is_moved
    }

    /// Computes the origins, upstream sets and rank of each stream set, in topological order.
    fn link_upstream(&mut self, stream_sets: &StreamSets) {
        // For each set, the sets that get its results, each with an increase in rank: 0 along a chain, and 1 through a
        // derived stream.
        let mut next: Vec<Vec<(usize, u32)>> = vec![Vec::new(); self.sets.len()];
        for (position, (_, set)) in stream_sets.sorted().into_iter().enumerate() {
            set.earlier_steps.keys().for_each(|earlier| next[self.positions[earlier] as usize].push((position, 0)));
            for slot in set.publishes.keys().filter_map(|stream| self.slots.get(stream)) {
                next[position].extend(self.streams[*slot].readers.iter().map(|reader| (*reader as usize, 1)));
            }
        }
        let mut waiting = vec![0_usize; next.len()];
        next.iter().flatten().for_each(|(position, _)| waiting[*position] += 1);
        let mut ready: Vec<usize> = (0..next.len()).filter(|position| waiting[*position] == 0).collect();
        while let Some(position) = ready.pop() {
            let set = &mut self.sets[position];
            set.origins.sort_unstable();
            set.origins.dedup();
            set.upstream.sort_unstable();
            set.upstream.dedup();
            let from = set.clone();
            from.upstream.iter().for_each(|id| self.sets[self.positions[id] as usize].downstream.push(position as u32));
            for (later, step) in next[position].iter().copied() {
                let set = &mut self.sets[later];
                set.origins.extend(&from.origins);
                set.upstream.extend(from.upstream.iter().chain([&from.id]));
                set.rank = set.rank.max(from.rank + step);
                waiting[later] -= 1;
                ready.extend((waiting[later] == 0).then_some(later));
            }
        }
    }

    pub(super) fn update_reader_times(&mut self, slot: StreamSlot) {
        let stream = &mut self.streams[slot];
        stream.slowest = i64::MAX;
        stream.settled = i64::MAX;
        stream.fastest = NEVER;
        for reader in stream.readers.iter().map(|number| &self.convoys[*number as usize].position) {
            stream.slowest = stream.slowest.min(reader.watermark);
            stream.settled = stream.settled.min(reader.settled);
            stream.fastest = stream.fastest.max(reader.watermark);
        }
    }

    pub(super) fn update_all_reader_times(&mut self) {
        (0..self.streams.len()).for_each(|slot| self.update_reader_times(slot));
    }

    /// Sets all clocks back to `now` if they exceed it by more than `ahead`, which happens after the system clock was
    /// wrong.
    pub(crate) fn clamp_to_present(&mut self, now: i64, ahead: i64) {
        if self.clock().is_some_and(|clock| clock.saturating_sub(now) > ahead) {
            self.streams.iter_mut().for_each(|stream| stream.clocks.clamp(now));
            self.convoys.iter_mut().for_each(|convoy| convoy.position.clamp(now, self.lateness));
            self.sets.iter_mut().for_each(|set| set.searched_until = NEVER);
            self.update_all_reader_times();
        }
    }

    /// Raises the clocks for a document of the stream `slot`. A late document schedules no move. A dated document must
    /// have been [expected](Self::expect_dated).
    #[inline]
    pub(crate) fn observe(&mut self, slot: StreamSlot, clock: i64, origin: TimeOrigin) {
        self.streams[ALL_STREAMS].clocks.observe(clock, origin);
        let stream = &mut self.streams[slot];
        stream.clocks.observe(clock, origin);
        self.steps += stream.followers.len() as u64;
        let known = self.mixed.len();
        for number in &stream.followers {
            let convoy = &mut self.convoys[*number as usize];
            let was_lagging = convoy.position.is_lagging();
            convoy.position.clocks.observe(clock, origin);
            if !was_lagging && convoy.position.is_lagging() {
                for position in &convoy.members {
                    if !self.mixed.contains(position) {
                        self.mixed.push(*position);
                    }
                }
                // The order decides between equal timers, and must not depend on the convoys.
                self.mixed[known..].sort_unstable();
            }
            if clock >= convoy.position.watermark && !std::mem::replace(&mut convoy.is_pending, true) {
                self.pending.push(*number);
            }
        }
    }

    /// Records that the joins registered up to `version` have received a document of the stream `slot`. A late
    /// document counts as one at the watermark.
    #[inline]
    pub(crate) fn record_beginning(&mut self, slot: StreamSlot, clock: i64, version: u64) {
        if self.streams[slot].last_beginning.is_some_and(|last| last.0 == version && last.1 <= clock) {
            return;
        }
        self.streams[slot].last_beginning = Some((version, clock));
        let start = self.start_of(slot);
        for convoy in self.streams[slot].followers.iter().map(|number| &self.convoys[*number as usize]) {
            for set in convoy.members.iter().map(|position| &self.sets[*position as usize]) {
                let watermark =
                    if convoy.clock().is_some() { convoy.position.watermark } else { start.min(self.held_at(set)) };
                self.beginnings.of_sets.record((set.id, version), clock.max(watermark));
            }
        }
        if !self.streams[ALL_STREAMS].followers.is_empty() {
            let watermark = start.min(self.minus_lateness(self.min_hold()));
            let id = stream_id(self.streams[slot].name.as_deref());
            self.beginnings.of_streams.record((id, version), clock.max(watermark));
        }
    }

    /// Raises the clocks of all streams, for a runner that joins all documents in the order of their timestamps.
    pub(crate) fn observe_everywhere(&mut self, clock: i64) {
        for slot in 0..self.streams.len() {
            self.expect_dated(slot, clock);
            self.observe(slot, clock, TimeOrigin::Stated { arrival: clock });
        }
    }

    /// Gives each pending stream set a target.
    #[inline]
    pub(crate) fn choose_targets(&mut self) {
        self.former_hold = i64::MAX;
        std::mem::swap(&mut self.pending, &mut self.moving);
        self.moving.iter().for_each(|number| self.convoys[*number as usize].is_pending = false);
        self.set_targets(i64::MAX);
    }

    /// Chooses targets only for the stream sets of one document, and no further than its `clock`, so that the rest of
    /// the batch does not become late.
    pub(crate) fn choose_targets_within_batch(&mut self, slot: StreamSlot, clock: i64) {
        let followers = self.streams[slot].followers.iter();
        self.moving.extend(followers.filter(|number| self.convoys[**number as usize].is_pending));
        self.set_targets(clock);
    }

    fn set_targets(&mut self, max: i64) {
        for number in &self.moving {
            let Convoy { position, hold, target, .. } = &mut self.convoys[*number as usize];
            *target = Some(position.goal(self.lateness, max.min(*hold)).max(position.watermark));
        }
    }

    /// Sets the targets so that each stream set moves to `watermark(id)`.
    pub(crate) fn force_targets(&mut self, watermark: impl Fn(StreamSetId) -> i64) {
        self.scatter();
        self.moving = (0..self.sets.len() as u32).collect();
        self.convoys.iter_mut().zip(&self.sets).for_each(|(convoy, set)| convoy.target = Some(watermark(set.id)));
    }

    /// Sets the targets to the watermarks of a `later` copy, and adopts what its documents have shown of time.
    pub(crate) fn aim_at(&mut self, later: &Watermarks) {
        self.force_targets(|id| later.watermark(id));
        for (set, later_set) in self.sets.iter_mut().zip(&later.sets) {
            let position = &mut self.convoys[set.convoy as usize].position;
            position.clocks = later.convoy(later_set).position.clocks;
            position.floor = later.convoy(later_set).position.floor;
            set.reach = later_set.reach;
        }
        self.mixed.clone_from(&later.mixed);
        self.measured_version = later.measured_version;
    }

    /// Sets each watermark to `watermark(id)` at once, even if that is a step back.
    pub(crate) fn rewind(&mut self, watermark: impl Fn(StreamSetId) -> i64) {
        self.scatter();
        for (convoy, set) in self.convoys.iter_mut().zip(&self.sets) {
            convoy.position.watermark = watermark(set.id);
            convoy.position.settled = convoy.position.watermark;
        }
        self.update_all_reader_times();
    }

    /// Raises the watermarks of some stream sets at once, as far as their documents still allow. A first dated
    /// document may have taken one back. The caller must fire the timers that they pass.
    pub(crate) fn raise(&mut self, watermarks: &[(StreamSetId, i64)]) {
        if watermarks.is_empty() {
            return;
        }
        self.scatter();
        for (id, watermark) in watermarks {
            if let Some(number) = self.set(*id).map(|set| set.convoy as usize) {
                self.move_to(number, self.convoys[number].position.goal(self.lateness, i64::MAX).min(*watermark));
            }
        }
        self.update_all_reader_times();
    }

    /// Restores an earlier copy. Streams that were added since then keep their slots.
    pub(crate) fn return_to(&mut self, earlier: Watermarks) {
        let later = std::mem::replace(self, earlier).streams;
        later.into_iter().filter_map(|stream| stream.name).for_each(|name| _ = self.add_stream(name));
    }

    /// One stream set of each convoy that has a target.
    pub(crate) fn moving(&self) -> impl Iterator<Item = &StreamSetTime> {
        self.moving.iter().map(|number| &self.sets[self.convoys[*number as usize].members[0] as usize])
    }

    /// Moves the watermarks to their targets, but not past an open timer of a stream set upstream, whose results would
    /// then be late. `first_due` returns the first due time of a stream set, which is never before `earliest`.
    pub(crate) fn commit(
        &mut self,
        earliest: i64,
        first_due: impl Fn(&Watermarks, StreamSetId) -> Option<i64>,
    ) -> MovedWatermarks {
        let held_by_upstream = |watermarks: &Watermarks, convoy: &Convoy| {
            let target = convoy.target.filter(|target| earliest < *target)?;
            convoy.upstream.iter().filter_map(|id| first_due(watermarks, *id)).min().filter(|due| *due < target)
        };
        let mut moving = self.moving.iter().map(|number| &self.convoys[*number as usize]);
        if moving.any(|convoy| convoy.members.len() > 1 && held_by_upstream(self, convoy).is_some()) {
            self.scatter();
        }
        let mut moved = MovedWatermarks::default();
        let mut proxies = SmallVec::<StreamSlot, 4>::new();
        while let Some(number) = self.moving.pop() {
            let open = held_by_upstream(self, &self.convoys[number as usize]);
            let convoy = &mut self.convoys[number as usize];
            let Some(target) = convoy.target.take() else { continue };
            let watermark = open.unwrap_or(target);
            if watermark.max(convoy.position.watermark) < target && !std::mem::replace(&mut convoy.is_pending, true) {
                self.pending.push(number);
            }
            if self.move_to(number as usize, watermark) {
                proxies.extend(self.convoys[number as usize].proxies.iter().copied());
                self.list_expiring(number as usize, &mut moved);
            }
        }
        moved.streams.iter().for_each(|slot| self.streams[*slot].is_listed = false);
        proxies.sort_unstable();
        proxies.dedup();
        self.steps += (proxies.len() + moved.sets.len() + moved.streams.len()) as u64;
        proxies.into_iter().for_each(|slot| self.update_reader_times(slot));
        moved
    }

    /// Lists the stream sets and slots of a convoy that has moved, unless its agenda shows that nothing expires.
    #[inline]
    fn list_expiring(&mut self, number: usize, moved: &mut MovedWatermarks) {
        let Convoy { position, members, visited, agenda, .. } = &mut self.convoys[number];
        let mut list = |slot: StreamSlot| {
            if !std::mem::replace(&mut self.streams[slot].is_listed, true) {
                moved.streams.push(slot);
            }
        };
        moved.has_moved = true;
        visited.iter().copied().for_each(&mut list);
        let Some(agenda) = agenda else {
            return moved.sets.push((self.sets[members[0] as usize].id, position.settled));
        };
        let first = moved.sets.len();
        while let Some(state) = agenda.pop_before(position.settled) {
            match state {
                Expiring::Tuples(slot) => list(slot),
                Expiring::Set(id) => moved.sets.push((id, position.settled)),
            }
        }
        // Separate convoys are visited in this order, which decides how the ids of watches and series are reused.
        moved.sets[first..].sort_unstable_by(|a, b| b.cmp(a));
    }

    /// Encodes everything except the overall clock, which callers store separately. The result is empty before the
    /// first document or report.
    pub(crate) fn save(&self) -> Writer {
        let mut writer = Writer::default();
        if self.clock().is_none() && self.progress.is_empty() {
            return writer;
        }
        let mut origins = Writer::default();
        self.streams[ALL_STREAMS].clocks.write(&mut origins);
        let streams: BTreeMap<_, _> = self.named_clocks().collect();
        writer.length(streams.len());
        for (name, clocks) in streams {
            writer.block(name.as_bytes());
            writer.write_i64(clocks.latest);
            clocks.write(&mut origins);
        }
        writer.length(self.sets.len());
        for set in &self.sets {
            let position = &self.convoy(set).position;
            writer.write_u64(set.id);
            [position.clocks.latest, position.watermark].into_iter().for_each(|time| writer.write_i64(time));
            position.write(&mut origins);
        }
        writer.length(self.progress.len());
        for Progress { stream, time, holds } in &self.progress {
            writer.option(stream.as_deref().map(str::as_bytes), Writer::block);
            writer.write_i64(*time);
            writer.bytes.push(u8::from(*holds));
        }
        self.beginnings.of_sets.write(&mut writer);
        writer.block(&origins.bytes);
        writer.block(&self.save_paths().bytes);
        self.forms.write(&mut writer, |set| self.set(set).is_some());
        writer
    }

    /// Restores the overall `clock` and the bytes of [`Self::save`].
    ///
    /// # Errors
    /// If the bytes are malformed.
    pub(crate) fn restore(
        lateness: i64,
        clock: Option<i64>,
        saved: &[u8],
        stream_sets: &StreamSets,
    ) -> bytes::Read<Watermarks> {
        let (mut watermarks, mut reader) = (Watermarks::new(lateness), Reader::new(saved));
        if !reader.is_empty() {
            let streams = reader.list(|reader| Ok((reader.text()?, reader.read_i64()?)))?;
            let sets = reader.list(|reader| Ok((reader.read_u64()?, reader.read_i64()?, reader.read_i64()?)))?;
            watermarks.progress = reader.list(|reader| {
                let stream = reader.option(Reader::text)?.map(Arc::from);
                Ok(Progress { stream, time: reader.read_i64()?, holds: reader.take(1)?[0] != 0 })
            })?;
            watermarks.beginnings = Beginnings::read(&mut reader, stream_sets)?;
            let origins = &mut Reader::new(reader.block()?);
            watermarks.streams[ALL_STREAMS].clocks = Clocks::read(clock.unwrap_or(NEVER), origins)?;
            for (name, latest) in streams {
                let slot = watermarks.add_stream(name.into());
                watermarks.streams[slot].clocks = Clocks::read(latest, origins)?;
            }
            for (id, latest, watermark) in sets {
                let position = Position::read(latest, watermark, origins)?;
                watermarks.restored.extend(stream_sets.named_by(id).into_iter().map(|id| (id, position.clone())));
            }
            watermarks.restore_paths(&mut Reader::new(reader.block()?))?;
            watermarks.forms = if reader.is_empty() {
                SeenForms::unrecorded(stream_sets.sorted().into_iter().map(|(id, _)| id))
            } else {
                SeenForms::read(&mut reader)?
            };
        }
        watermarks.sync_with(stream_sets);
        Ok(watermarks)
    }
}

#[derive(Debug, Default)]
pub(crate) struct MovedWatermarks {
    pub(crate) has_moved: bool,
    /// The moved stream sets whose state may expire, each with its new settled time.
    pub(crate) sets: SmallVec<(StreamSetId, i64), 2>,
    /// The streams and the root paths whose tuples may expire.
    pub(crate) streams: SmallVec<StreamSlot, 4>,
}
