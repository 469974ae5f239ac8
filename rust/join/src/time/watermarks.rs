//! The watermark of each stream set.
//!
//! A stream set's *time* is the largest timestamp of its streams, capped by the progress of the inputs that may carry
//! these streams. That time never falls, and the watermark is that time minus `lateness`. The streams of a set include
//! those from which its derived streams come.
//!
//! Time moves in three steps. [`Watermarks::observe`] notes the timestamps of documents, [`Watermarks::aim`] gives stream
//! sets a *target*, and once the timers before the targets have fired, [`Watermarks::commit`] moves the watermarks.

use crate::plan::flows::Read;
use crate::plan::stream_sets::{StreamSetId, StreamSets};
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use sardonyx_index::bytes;
use sardonyx_index::bytes::{Reader, Writer};
use smallvec::SmallVec;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The number of a stream. It stays the same as long as the [`Watermarks`] live.
pub type StreamSlot = usize;

/// The slot of the blocks that read every stream.
const EVERY: StreamSlot = 0;
/// The slot of the documents without a stream, and of the streams beyond [`MOST_STREAMS`].
const OTHER: StreamSlot = 1;
/// Beyond so many streams, only the streams that joins name get their own clock.
const MOST_STREAMS: usize = 10_000;
/// The time before the first document.
const NEVER: i64 = i64::MIN;

/// How far an input that is not caught up has been read.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Progress {
    /// The stream that the input carries; None if it may carry any stream.
    pub stream: Read,
    /// Its unread documents have at least this timestamp, minus `lateness`.
    pub time: i64,
    /// Whether the input holds the watermark. Otherwise what fires past its progress is uncertain.
    pub holds: bool,
}

#[derive(Clone, Debug)]
struct StreamTime {
    name: Read,
    /// The largest timestamp of its documents.
    clock: i64,
    /// The places of the stream sets that name the stream.
    readers: SmallVec<[u32; 2]>,
    /// The places of the stream sets that name the stream or a stream derived from it.
    followers: SmallVec<[u32; 2]>,
    /// The smallest and the largest time of the readers.
    slowest: i64,
    fastest: i64,
}

impl StreamTime {
    fn new(name: Read) -> StreamTime {
        let (readers, followers) = Default::default();
        StreamTime { name, clock: NEVER, readers, followers, slowest: NEVER, fastest: NEVER }
    }
}

/// The time of one stream set.
#[derive(Clone, Debug)]
pub struct SetTime {
    /// The stream set.
    pub id: StreamSetId,
    /// The streams that it names.
    streams: SmallVec<[StreamSlot; 2]>,
    /// These streams, and those from which they are derived; sorted.
    inputs: Vec<StreamSlot>,
    /// The stream sets whose results may reach it.
    pub(crate) upstream: Vec<StreamSetId>,
    /// The most joins on a way to its streams. At equal due times, the timers of the lower rank fire first.
    pub(crate) rank: u32,
    /// The largest timestamp of its inputs.
    clock: i64,
    time: i64,
    /// The time to which it is about to move.
    target: Option<i64>,
    /// The least progress of the inputs that hold it.
    hold: i64,
    /// The least progress of all its inputs.
    read: i64,
    is_pending: bool,
}

impl SetTime {
    /// The largest timestamp of its streams; None before their first document.
    pub fn clock(&self) -> Option<i64> {
        (self.clock != NEVER).then_some(self.clock)
    }
}

/// The clocks of all streams, the watermarks of all stream sets, and the progress of the inputs.
#[derive(Clone, Debug)]
pub struct Watermarks {
    lateness: i64,
    streams: Vec<StreamTime>,
    slots: HashMap<Arc<str>, StreamSlot, FixedState>,
    sets: Vec<SetTime>,
    places: HashMap<StreamSetId, u32, FixedState>,
    /// That of the [`StreamSets`] which it follows.
    fingerprint: u64,
    /// Sorted.
    progress: Vec<Progress>,
    /// The least hold since the last batch, if a report has come since.
    former_hold: i64,
    /// The places of the stream sets whose time may be able to move.
    pending: Vec<u32>,
    /// The places of the stream sets that have a target.
    moving: Vec<u32>,
    /// The clock and the time that a restored stream set starts with.
    restored: BTreeMap<StreamSetId, (i64, i64)>,
    /// The same for all stream sets, if the state is from a release with a single watermark.
    single: Option<i64>,
}

impl Watermarks {
    /// No document has come yet.
    pub fn new(lateness: i64) -> Watermarks {
        let (slots, sets, places, progress, pending, moving, restored) = Default::default();
        let (streams, fingerprint, single) = (vec![StreamTime::new(None); 2], 0, None);
        Watermarks {
            lateness,
            streams,
            slots,
            sets,
            places,
            fingerprint,
            progress,
            former_hold: i64::MAX,
            pending,
            moving,
            restored,
            single,
        }
    }

    /// The watermark at a time.
    #[inline]
    pub fn behind(&self, time: i64) -> i64 {
        time.saturating_sub(self.lateness)
    }

    /// The largest timestamp of all streams; None before the first document.
    pub fn clock(&self) -> Option<i64> {
        Some(self.streams[EVERY].clock).filter(|clock| *clock != NEVER)
    }

    /// All stream sets, by ascending id.
    pub fn sets(&self) -> &[SetTime] {
        &self.sets
    }

    /// A stream set by its id.
    #[inline]
    pub fn set(&self, id: StreamSetId) -> Option<&SetTime> {
        self.places.get(&id).map(|place| &self.sets[*place as usize])
    }

    /// The watermark of a stream set: its documents before this time are late.
    #[inline]
    pub fn of(&self, id: StreamSetId) -> i64 {
        self.set(id).map_or(NEVER, |set| self.behind(set.time))
    }

    /// The largest watermark; None before the first document.
    pub fn highest(&self) -> Option<i64> {
        let fastest = self.sets.iter().filter(|set| set.clock != NEVER).map(|set| set.time).max();
        fastest.or(self.clock()).filter(|time| *time != NEVER).map(|time| self.behind(time))
    }

    /// The smallest watermark of the stream sets that have had a document; None before the first document.
    pub fn lowest(&self) -> Option<i64> {
        let slowest = self.sets.iter().filter(|set| set.clock != NEVER).map(|set| set.time).min();
        slowest.or(self.clock()).map(|time| self.behind(time))
    }

    /// The names of the streams that a stream set's documents may come from; None stands for every stream.
    pub fn inputs<'w>(&'w self, set: &'w SetTime) -> impl Iterator<Item = Option<&'w str>> {
        set.inputs.iter().map(|slot| self.streams[*slot].name.as_deref())
    }

    /// The streams that a stream set names; None stands for every stream.
    pub fn streams<'w>(&'w self, set: &'w SetTime) -> impl Iterator<Item = Option<&'w str>> {
        set.streams.iter().map(|slot| self.streams[*slot].name.as_deref())
    }

    /// Whether the documents of a stream (None: of any stream) may reach a stream set.
    pub fn reaches(&self, stream: Option<&str>, set: &SetTime) -> bool {
        let is_input = |slot: &StreamSlot| set.inputs.binary_search(slot).is_ok();
        is_input(&EVERY) || stream.is_none_or(|name| self.slots.get(name).is_some_and(is_input))
    }

    /// The slot of a document's stream, which gets a clock if it is new.
    #[inline]
    pub fn enter(&mut self, stream: Option<&str>) -> StreamSlot {
        let Some(name) = stream else { return OTHER };
        match self.slots.get(name) {
            Some(slot) => *slot,
            None if self.slots.len() < MOST_STREAMS => self.add_stream(name.into()),
            None => OTHER,
        }
    }

    /// The name of a stream that has been given a slot, without a copy if the slot is its own.
    #[inline]
    pub(crate) fn shared_name(&self, slot: StreamSlot, name: &str) -> Arc<str> {
        self.streams[slot].name.clone().unwrap_or_else(|| name.into())
    }

    /// The slot of the stream that a block reads (None: every stream).
    #[inline]
    pub fn slot(&self, read: Option<&str>) -> StreamSlot {
        read.map_or(EVERY, |name| self.slots.get(name).copied().unwrap_or(OTHER))
    }

    /// The slot of a document's stream.
    pub fn document_slot(&self, stream: Option<&str>) -> StreamSlot {
        stream.map_or(OTHER, |name| self.slot(Some(name)))
    }

    fn add_stream(&mut self, name: Arc<str>) -> StreamSlot {
        *self.slots.entry(name).or_insert_with_key(|name| {
            self.streams.push(StreamTime::new(Some(name.clone())));
            self.streams.len() - 1
        })
    }

    /// The watermark of a stream's slowest reader, with which its tuples expire; None if no join reads the stream.
    #[inline]
    pub fn slowest_reader(&self, slot: StreamSlot) -> Option<i64> {
        let stream = &self.streams[slot];
        (!stream.readers.is_empty()).then(|| self.behind(stream.slowest))
    }

    /// A document of a stream before this time is late for all joins, also for those that are yet to be registered. So
    /// its id need not be remembered.
    #[inline]
    pub fn remembered_from(&self, slot: StreamSlot) -> i64 {
        let slowest = self.slowest_reader(slot).into_iter().chain(self.slowest_reader(EVERY)).min();
        let (slowest, own) = (slowest.unwrap_or_else(|| self.behind(self.streams[EVERY].clock)), &self.streams[slot]);
        if own.name.is_some() && own.clock != NEVER { slowest.min(self.behind(own.clock)) } else { slowest }
    }

    /// The named streams that have had a document, each with its largest timestamp.
    pub fn clocks(&self) -> impl Iterator<Item = (&str, i64)> {
        let used = self.streams.iter().filter(|stream| stream.clock != NEVER);
        used.filter_map(|stream| Some((stream.name.as_deref()?, stream.clock)))
    }

    /// Whether a document of a stream is behind the watermark of any join that reads the stream.
    #[inline]
    pub fn may_be_late(&self, slot: StreamSlot, time: i64) -> bool {
        time < self.behind(self.streams[slot].fastest.max(self.streams[EVERY].fastest))
    }

    /// Whether it has the stream sets of a population.
    #[inline]
    pub(crate) fn follows(&self, stream_sets: &StreamSets) -> bool {
        self.fingerprint == stream_sets.fingerprint()
    }

    /// Adopts the stream sets of a population. A new stream set starts at the current time of its streams.
    pub(crate) fn follow(&mut self, stream_sets: &StreamSets) {
        let mut known = std::mem::take(&mut self.restored);
        known.extend(self.sets.drain(..).map(|set| (set.id, (set.clock, set.time))));
        let (all, single) = (stream_sets.sorted(), self.single.take().map(|clock| (clock, clock)));
        self.streams.iter_mut().for_each(|stream| (stream.readers, stream.followers) = Default::default());
        self.places = all.iter().map(|(id, _)| *id).zip(0..).collect();
        for (id, set) in &all {
            let slot = |read: &Read| read.clone().map_or(EVERY, |name| self.add_stream(name));
            let streams: SmallVec<[StreamSlot; 2]> = set.streams.iter().map(slot).collect();
            let (clock, time) = known.get(id).copied().or(single).unwrap_or((NEVER, NEVER));
            self.sets.push(SetTime {
                id: *id,
                inputs: streams.to_vec(),
                streams,
                upstream: Vec::new(),
                rank: 0,
                clock,
                time,
                target: None,
                hold: i64::MAX,
                read: i64::MAX,
                is_pending: false,
            });
        }
        for (place, set) in (0..).zip(&self.sets) {
            set.streams.iter().for_each(|slot| self.streams[*slot].readers.push(place));
        }
        self.link(stream_sets);
        for (place, set) in (0..).zip(&mut self.sets) {
            for stream in &set.inputs {
                self.streams[*stream].followers.push(place);
                set.clock = set.clock.max(self.streams[*stream].clock);
            }
        }
        (self.pending, self.moving, self.fingerprint) = (Vec::new(), Vec::new(), stream_sets.fingerprint());
        self.apply_progress();
        for set in self.sets.iter_mut().filter(|set| single.is_none() && !known.contains_key(&set.id)) {
            set.time = set.clock.min(set.hold);
        }
        (0..self.streams.len()).for_each(|slot| self.note_readers(slot));
    }

    /// Gives each stream set the inputs of the stream sets whose results reach it, in topological order.
    fn link(&mut self, stream_sets: &StreamSets) {
        // By place, the stream sets that get its results, each with what that adds to their rank.
        let mut next: Vec<Vec<(usize, u32)>> = vec![Vec::new(); self.sets.len()];
        for (place, (_, set)) in stream_sets.sorted().into_iter().enumerate() {
            set.earlier_steps.keys().for_each(|earlier| next[self.places[earlier] as usize].push((place, 0)));
            for slot in set.publishes.keys().filter_map(|stream| self.slots.get(stream)) {
                next[place].extend(self.streams[*slot].readers.iter().map(|reader| (*reader as usize, 1)));
            }
        }
        let mut waiting = vec![0_usize; next.len()];
        next.iter().flatten().for_each(|(place, _)| waiting[*place] += 1);
        let mut ready: Vec<usize> = (0..next.len()).filter(|place| waiting[*place] == 0).collect();
        while let Some(place) = ready.pop() {
            let set = &mut self.sets[place];
            set.inputs.sort_unstable();
            set.inputs.dedup();
            set.upstream.sort_unstable();
            set.upstream.dedup();
            let from = set.clone();
            for (later, step) in next[place].iter().copied() {
                let set = &mut self.sets[later];
                set.inputs.extend(&from.inputs);
                set.upstream.extend(from.upstream.iter().chain([&from.id]));
                set.rank = set.rank.max(from.rank + step);
                waiting[later] -= 1;
                ready.extend((waiting[later] == 0).then_some(later));
            }
        }
    }

    fn note_readers(&mut self, slot: StreamSlot) {
        let stream = &mut self.streams[slot];
        let times = stream.readers.iter().map(|place| self.sets[*place as usize].time);
        (stream.slowest, stream.fastest) =
            times.fold((i64::MAX, NEVER), |(least, most), time| (least.min(time), most.max(time)));
    }

    /// Replaces the progress of the inputs that are not caught up; returns whether that is a change. No watermark moves
    /// before the next document.
    pub fn report(&mut self, mut progress: Vec<Progress>) -> bool {
        progress.sort_unstable();
        progress.dedup();
        let is_changed = progress != self.progress;
        if is_changed {
            self.former_hold = self.former_hold.min(self.least_hold());
            self.progress = progress;
            self.apply_progress();
        }
        is_changed
    }

    fn apply_progress(&mut self) {
        // By slot, the least progress of the inputs that hold, and of all inputs.
        let (mut least, mut of_any) = (vec![[i64::MAX; 2]; self.streams.len()], [i64::MAX; 2]);
        for Progress { stream, time, holds } in &self.progress {
            let lower = |[hold, read]: [i64; 2]| [if *holds { hold.min(*time) } else { hold }, read.min(*time)];
            least[EVERY] = lower(least[EVERY]);
            match stream.as_ref().map(|name| self.slots.get(name)) {
                None => of_any = lower(of_any),
                Some(Some(slot)) => least[*slot] = lower(least[*slot]),
                Some(None) => {}
            }
        }
        for (place, set) in (0..).zip(&mut self.sets) {
            let inputs = set.inputs.iter().map(|slot| least[*slot]);
            [set.hold, set.read] = inputs.fold(of_any, |all, own| [all[0].min(own[0]), all[1].min(own[1])]);
            if set.time < set.clock && !std::mem::replace(&mut set.is_pending, true) {
                self.pending.push(place);
            }
        }
    }

    /// The least progress of the inputs that hold any watermark; `i64::MAX` if no input does.
    pub fn least_hold(&self) -> i64 {
        self.progress.iter().filter(|input| input.holds).map(|input| input.time).fold(i64::MAX, i64::min)
    }

    /// Whether the documents of any stream have fired the timers of all stream sets past a time, where no clock runs.
    pub fn has_passed(&self, time: i64) -> bool {
        self.least_hold() == i64::MAX && time < self.behind(self.streams[EVERY].clock.min(self.former_hold))
    }

    /// Lets no input hold a watermark until the next report.
    pub fn end_holds(&mut self) {
        let progress = self.progress.iter().map(|input| Progress { holds: false, ..input.clone() }).collect();
        self.report(progress);
    }

    /// The time before which the timers of a stream set may fire, as far as its inputs are concerned.
    #[inline]
    pub fn held_at(&self, set: &SetTime) -> i64 {
        if set.hold == i64::MAX { set.hold } else { self.behind(set.hold) }
    }

    /// Whether the input of a stream set that is furthest behind does not hold its watermark.
    pub fn has_lost_hold(&self, id: StreamSetId) -> bool {
        self.set(id).is_some_and(|set| set.read < set.hold)
    }

    /// Whether any input is behind, and holds no watermark.
    #[inline]
    pub fn has_ended_hold(&self) -> bool {
        self.progress.iter().any(|input| !input.holds)
    }

    /// Whether an input of a stream set may still have a document with a timestamp up to `time`.
    pub fn is_unread(&self, id: StreamSetId, time: i64) -> bool {
        !self.progress.is_empty()
            && self.set(id).is_some_and(|set| set.read < i64::MAX && self.behind(set.read) <= time)
    }

    /// Sets back all that is ahead of the present by more than `ahead`, which the machine's clock causes if it was wrong.
    pub fn correct(&mut self, now: i64, ahead: i64) {
        if self.clock().is_some_and(|clock| clock.saturating_sub(now) > ahead) {
            self.streams.iter_mut().for_each(|stream| stream.clock = stream.clock.min(now));
            self.sets.iter_mut().for_each(|set| (set.clock, set.time) = (set.clock.min(now), set.time.min(now)));
            (0..self.streams.len()).for_each(|slot| self.note_readers(slot));
        }
    }

    /// Notes how far a document moves the clock of its stream. A late document makes nothing due.
    #[inline]
    pub fn observe(&mut self, slot: StreamSlot, clock: i64) {
        for slot in [slot, EVERY] {
            let stream = &mut self.streams[slot];
            stream.clock = stream.clock.max(clock);
            for place in &stream.followers {
                let set = &mut self.sets[*place as usize];
                set.clock = set.clock.max(clock);
                if clock >= set.time.saturating_sub(self.lateness) && !std::mem::replace(&mut set.is_pending, true) {
                    self.pending.push(*place);
                }
            }
        }
    }

    /// The same for all streams at once, where all documents are joined in the order of their timestamps.
    pub fn observe_everywhere(&mut self, clock: i64) {
        (0..self.streams.len()).for_each(|slot| self.observe(slot, clock));
    }

    /// Gives the stream sets that can move their targets. Returns the largest target that is an increase.
    #[inline]
    pub fn aim(&mut self) -> Option<i64> {
        self.former_hold = i64::MAX;
        std::mem::swap(&mut self.pending, &mut self.moving);
        self.moving.iter().for_each(|place| self.sets[*place as usize].is_pending = false);
        self.set_targets(i64::MAX)
    }

    /// The same within a batch, for the stream sets of one document, which move no further than its `clock`.
    pub fn aim_within_batch(&mut self, slot: StreamSlot, clock: i64) -> Option<i64> {
        let followers = self.streams[slot].followers.iter().chain(&self.streams[EVERY].followers);
        self.moving.extend(followers.filter(|place| self.sets[**place as usize].is_pending));
        self.set_targets(clock)
    }

    fn set_targets(&mut self, most: i64) -> Option<i64> {
        let mut largest = None;
        for place in &self.moving {
            let set = &mut self.sets[*place as usize];
            let target = set.clock.min(set.hold).min(most);
            largest = largest.max((target > set.time).then_some(target));
            set.target = Some(target.max(set.time));
        }
        largest
    }

    /// Where the runner has no clock: the watermark up to which documents fire the timers of all stream sets, as an
    /// advance does. `clock` is the largest timestamp of these documents, and `moved` what [`Watermarks::aim`] gave.
    #[inline]
    pub fn passed_everywhere(&self, clock: i64, moved: Option<i64>) -> i64 {
        let latest = self.streams[EVERY].clock;
        let time = if clock >= self.behind(latest) { latest } else { clock };
        self.behind(time.max(moved.unwrap_or(NEVER)))
    }

    /// Gives each stream set the target at which its watermark is `watermark` of its id.
    pub fn aim_at(&mut self, watermark: impl Fn(StreamSetId) -> i64) {
        self.moving = (0..self.sets.len() as u32).collect();
        for set in &mut self.sets {
            set.target = Some(time_at(watermark(set.id), self.lateness));
        }
    }

    /// Sets each watermark to `watermark` of its stream set's id, also if that is a step back.
    pub fn rewind(&mut self, watermark: impl Fn(StreamSetId) -> i64) {
        self.sets.iter_mut().for_each(|set| set.time = time_at(watermark(set.id), self.lateness));
        (0..self.streams.len()).for_each(|slot| self.note_readers(slot));
    }

    /// Becomes an earlier copy of itself again. The streams that have come since keep their slots.
    pub fn return_to(&mut self, earlier: Watermarks) {
        let later = std::mem::replace(self, earlier).streams;
        later.into_iter().filter_map(|stream| stream.name).for_each(|name| _ = self.add_stream(name));
    }

    /// The time of a stream set, before `lateness` is subtracted.
    pub fn time(&self, id: StreamSetId) -> i64 {
        self.set(id).map_or(NEVER, |set| set.time)
    }

    /// The stream sets that have a target.
    pub fn moving(&self) -> impl Iterator<Item = &SetTime> {
        self.moving.iter().map(|place| &self.sets[*place as usize])
    }

    /// The watermark that a stream set is about to move to.
    #[inline]
    pub fn target(&self, set: &SetTime) -> Option<i64> {
        set.target.map(|target| self.behind(target))
    }

    /// Moves the watermarks to their targets, but not past an open timer of a stream set upstream, whose results would
    /// be late. `first_due` gives a stream set's first timer.
    pub fn commit(&mut self, first_due: impl Fn(&Watermarks, StreamSetId) -> Option<i64>) -> Moved {
        let mut moved = Moved::default();
        while let Some(place) = self.moving.pop() {
            let open = self.sets[place as usize].upstream.iter().filter_map(|id| first_due(self, *id)).min();
            let set = &mut self.sets[place as usize];
            let Some(target) = set.target.take() else { continue };
            let time = open.map_or(target, |due| due.saturating_add(self.lateness).min(target));
            if time.max(set.time) < target && !std::mem::replace(&mut set.is_pending, true) {
                self.pending.push(place);
            }
            if time > set.time {
                set.time = time;
                moved.sets.push((set.id, time.saturating_sub(self.lateness)));
                moved.streams.extend_from_slice(&set.streams);
            }
        }
        if moved.sets.len() > 1 {
            moved.streams.sort_unstable();
            moved.streams.dedup();
        }
        moved.streams.iter().for_each(|slot| self.note_readers(*slot));
        moved
    }

    /// All but the largest timestamp, as bytes; empty before the first document and the first report.
    pub fn save(&self) -> Writer {
        let mut writer = Writer::default();
        if self.clock().is_none() && self.progress.is_empty() {
            return writer;
        }
        let clocks: BTreeSet<_> = self.clocks().collect();
        writer.length(clocks.len());
        for (name, clock) in clocks {
            writer.block(name.as_bytes());
            writer.write_i64(clock);
        }
        writer.length(self.sets.len());
        for set in &self.sets {
            writer.write_u64(set.id);
            [set.clock, set.time].into_iter().for_each(|time| writer.write_i64(time));
        }
        writer.length(self.progress.len());
        for Progress { stream, time, holds } in &self.progress {
            writer.option(stream.as_deref().map(str::as_bytes), Writer::block);
            writer.write_i64(*time);
            writer.bytes.push(u8::from(*holds));
        }
        writer
    }

    /// Continues after the largest timestamp `clock`, with what [`Watermarks::save`] wrote. Without that, `clock` is the
    /// time of all stream sets.
    ///
    /// # Errors
    /// For bytes that were not saved so.
    pub(crate) fn restore(
        lateness: i64,
        clock: Option<i64>,
        saved: Option<&[u8]>,
        stream_sets: &StreamSets,
    ) -> bytes::Read<Watermarks> {
        let mut own = Watermarks::new(lateness);
        own.streams[EVERY].clock = clock.unwrap_or(NEVER);
        match saved.filter(|saved| !saved.is_empty()).map(Reader::new) {
            None => own.single = clock,
            Some(mut reader) => {
                for (name, clock) in reader.list(|reader| Ok((reader.text()?, reader.read_i64()?)))? {
                    let slot = own.add_stream(name.into());
                    own.streams[slot].clock = clock;
                }
                let sets = reader.list(|reader| Ok((reader.read_u64()?, (reader.read_i64()?, reader.read_i64()?))))?;
                own.restored = sets.into_iter().collect();
                own.progress = reader.list(|reader| {
                    let stream = reader.option(Reader::text)?.map(Arc::from);
                    Ok(Progress { stream, time: reader.read_i64()?, holds: reader.take(1)?[0] != 0 })
                })?;
            }
        }
        own.follow(stream_sets);
        Ok(own)
    }
}

/// The time at which a stream set has a watermark.
fn time_at(watermark: i64, lateness: i64) -> i64 {
    if watermark == NEVER { NEVER } else { watermark.saturating_add(lateness) }
}

/// What [`Watermarks::commit`] has moved.
#[derive(Debug, Default)]
pub struct Moved {
    /// The stream sets, each with its new watermark.
    pub sets: SmallVec<[(StreamSetId, i64); 2]>,
    /// The streams that these stream sets name.
    pub streams: SmallVec<[StreamSlot; 4]>,
}
