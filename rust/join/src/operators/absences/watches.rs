//! Stores the watches, keeps their timers in step, and *pins* the tuples that they refer to.
//!
//! A pinned tuple stays in the state after its normal expiry. Unpinning is delayed until `release_unpinned`, because
//! the results under construction may still refer to the tuple.

use super::AbsenceOperator;
use super::equal_pairs::PairMarks;
use super::late_documents::LateRequests;
use super::packed::{FlatTuple, PackedWatches};
use super::silences::ReportedSilences;
use crate::collections::slab::Slab;
use crate::ids::TupleId;
use crate::plan::absences::shapes::{Awaited, ShapeMember};
use crate::plan::parts::SourceId;
use crate::plan::streams::stream_sets::StreamSetId;
use crate::state::State;
use crate::state::results::query_result::OutputNodes;
use crate::state::tuples::tuple::DocumentId;
use crate::time::timers::{TIMER_BYTES, Timer, TimerTask};
use crate::time::{Announcements, SetExpiries};
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use sardonyx_index::cache_lines::prefetch;
use smallvec::SmallVec;

pub(crate) type WatchId = u32;

/// The due time of a `NEXT` watch that has no pair to report.
pub(super) const IDLE: i64 = i64::MAX;

/// The size of a watch's table entries, unless its tuple is packed.
const ENTRY_BYTES: usize = 48;
/// The size of a new watch with its timer.
pub(super) const WATCH_BYTES: usize = size_of::<Watch>() + ENTRY_BYTES + TIMER_BYTES;

/// A right tuple that a watch remembers, because it answers a query or makes an absence uncertain. Its twins
/// (`state/tuples/twins.rs`) are stored as partners too.
#[derive(Clone, Copy, Debug)]
pub(super) struct Partner {
    pub(super) tuple: TupleId,
    /// Whether the tuple is in a `NEXT` pair that has not been reported yet.
    pub(super) is_waiting: bool,
    /// The time that does not count towards the gap, because of pauses or a slow input; see [`AbsenceOperator::gap`].
    pub(super) credit: i64,
}

/// A left tuple that waits for the tuples of one source, on behalf of all absences or all `NEXT` queries between the
/// two sources.
///
/// Except while it fires, a watch is in exactly one queue: the state's timers, the held timers, or the idle watches. So
/// `due` and `end` must be changed through `set_times`.
#[derive(Debug)]
pub(super) struct Watch {
    /// `TupleId::MAX` while the tuple is packed.
    pub(super) left: TupleId,
    /// The packed left tuple (`packed.rs`), or empty.
    pub(super) packed: Box<[u8]>,
    pub(super) awaited: Awaited,
    pub(super) stream_set: StreamSetId,
    /// Orders the timers of one due time. It is a hash of the document's id.
    pub(super) tie_breaker: u32,
    /// When the next absence or pair is due. All earlier windows of an absence have fired, or have a partner.
    pub(super) due: i64,
    /// A right tuple with a later timestamp changes nothing, unless pauses have extended an absence.
    pub(super) end: i64,
    pub(super) partners: Box<[Partner]>,
}

impl Watch {
    /// The caller must attach a left tuple or set the packed bytes.
    pub(super) fn new(awaited: Awaited, stream_set: StreamSetId, tie_breaker: u32, due: i64, end: i64) -> Watch {
        let (packed, partners) = Default::default();
        Watch { left: TupleId::MAX, packed, awaited, stream_set, tie_breaker, due, end, partners }
    }

    pub(super) fn timer(&self, id: WatchId) -> Option<Timer> {
        let task = if self.awaited.is_next { TimerTask::Next(id) } else { TimerTask::Absence(id) };
        (self.due != IDLE).then(|| Timer::new(self.due, task, self.tie_breaker))
    }
}

/// The references that watches and kept replies hold on a tuple.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct TuplePin {
    count: u32,
    /// The latest watch whose left tuple this is.
    left_of: WatchId,
    /// Whether the tuple's normal expiry has passed, so that it is removed with its last pin.
    is_only_pinned: bool,
    /// Set for a tuple of a hot key, which each further right tuple would unpack again.
    stays_unpacked: bool,
}

/// The pins of one tuple, and one of the watches whose left tuple it is.
#[derive(Clone, Copy, Debug, Default)]
struct TupleEntry {
    pin: TuplePin,
    watch: Option<(Awaited, WatchId)>,
}

/// All watches, with side tables for the data that only few of them have.
#[derive(Debug, Default)]
pub(crate) struct Watches {
    pub(super) by_id: Slab<Watch>,
    /// Indexed by the tuple's id.
    by_tuple: Vec<TupleEntry>,
    /// The watches that are not in `by_tuple`, because their left tuple has several.
    further_ids: HashMap<(TupleId, Awaited), WatchId, FixedState>,
    /// The number of watches whose left tuple is not packed.
    attached_count: usize,
    pub(super) packed: PackedWatches,
    /// By how much pauses have postponed the timers of absences.
    pub(super) delays: HashMap<WatchId, i64, FixedState>,
    /// For requests that may have waited in an input, the time since when.
    pub(super) waited: HashMap<WatchId, i64, FixedState>,
    pub(super) late: LateRequests,
    /// The `NEXT` watches without a timer, ordered by their `end`.
    idle: SetExpiries<WatchId>,
    /// One entry for each pin that [`AbsenceOperator::release_unpinned`] is to remove.
    pub(crate) unpinned: Vec<TupleId>,
    /// For a reply and a left source, the tuple of that source with the reply's root node, if there is one. It saves
    /// searching a large document for each of its requests, and lasts until [`Self::forget_twins`].
    pub(super) same_node_twins: HashMap<(TupleId, SourceId), Option<TupleId>, FixedState>,
    partner_count: usize,
    pub(crate) silences: ReportedSilences,
    /// The results so far of the timers that are firing together, each with the earliest version that got it. Only
    /// queries that may repeat results are listed.
    pub(super) reported: HashMap<ResultKey, u64, FixedState>,
    /// Set while timers fire whose equal pairs may differ in their marks.
    pub(super) pair_marks: Option<PairMarks>,
}

/// A result's query, documents and output nodes, and the first version that sees its tuples.
pub(super) type ResultKey = (ShapeMember, SmallVec<DocumentId, 2>, OutputNodes, u64);

impl Watches {
    pub(super) fn find(&self, left: TupleId, awaited: Awaited) -> Option<WatchId> {
        match self.by_tuple.get(left as usize)?.watch {
            Some((known, id)) if known == awaited => Some(id),
            _ => self.further_ids.get(&(left, awaited)).copied(),
        }
    }

    /// Must follow each series of [`AbsenceOperator::process_tuple`], before any tuple is removed.
    pub(crate) fn forget_twins(&mut self) {
        if !self.same_node_twins.is_empty() {
            self.same_node_twins = HashMap::default();
        }
    }

    /// Starts loading the pins of a tuple.
    pub(crate) fn prefetch_pins(&self, tuple: TupleId) {
        self.by_tuple.get(tuple as usize).into_iter().for_each(prefetch);
    }

    /// Starts loading a watch of a left tuple.
    pub(crate) fn prefetch_watch(&self, left: TupleId) {
        if let Some((_, id)) = self.by_tuple.get(left as usize).and_then(|entry| entry.watch) {
            self.by_id.prefetch(id);
        }
    }

    /// Loads some watches, and returns their left tuples and partners.
    pub(crate) fn prefetch_watches(&self, ids: &[WatchId]) -> Vec<TupleId> {
        ids.iter().for_each(|id| self.by_id.prefetch(*id));
        let watches = || ids.iter().map(|id| &self.by_id[*id]).filter(|watch| watch.packed.is_empty());
        watches().for_each(|watch| prefetch(&*watch.partners));
        let partners = watches().filter_map(|watch| Some(watch.partners.first()?.tuple));
        watches().map(|watch| watch.left).chain(partners).collect()
    }

    /// The idle watches that expire when the watermark of a stream set moves here.
    pub(crate) fn expiring(&self, set: StreamSetId, watermark: i64) -> impl Iterator<Item = WatchId> {
        self.idle.queue(set).into_iter().flatten().take_while(move |(end, _)| *end < watermark).map(|(_, id)| *id)
    }

    pub(crate) fn announced_expiries(&mut self) -> [&mut Announcements; 2] {
        [self.idle.announced(), self.silences.announced_expiries()]
    }

    pub(super) fn delay(&self, id: WatchId) -> i64 {
        if self.delays.is_empty() { 0 } else { self.delays.get(&id).copied().unwrap_or(0) }
    }

    pub(super) fn waited_since(&self, id: WatchId) -> Option<i64> {
        if self.waited.is_empty() { None } else { self.waited.get(&id).copied() }
    }

    pub(super) fn attach(&mut self, id: WatchId, left: TupleId) {
        self.by_id[id].left = left;
        self.pin(left).left_of = id;
        self.attached_count += 1;
        let awaited = self.by_id[id].awaited;
        match &mut self.by_tuple[left as usize].watch {
            Some(_) => _ = self.further_ids.insert((left, awaited), id),
            vacant => *vacant = Some((awaited, id)),
        }
    }

    /// Makes [`Self::find`] forget a watch.
    fn unlist(&mut self, left: TupleId, awaited: Awaited) {
        let Some(entry) = self.by_tuple.get_mut(left as usize) else { return };
        let was_listed = entry.watch.take_if(|(known, _)| *known == awaited).is_some()
            || self.further_ids.remove(&(left, awaited)).is_some();
        self.attached_count -= usize::from(was_listed);
    }

    fn existing_pin(&mut self, tuple: TupleId) -> Option<&mut TuplePin> {
        self.by_tuple.get_mut(tuple as usize).map(|entry| &mut entry.pin).filter(|pin| pin.count > 0)
    }

    /// Separates a watch from a left tuple that has no other pin, before packing.
    pub(super) fn detach(&mut self, id: WatchId) {
        let left = std::mem::replace(&mut self.by_id[id].left, TupleId::MAX);
        self.unlist(left, self.by_id[id].awaited);
        self.by_tuple[left as usize].pin = TuplePin::default();
    }

    /// Only for buckets, where no tuple is packed.
    pub(crate) fn left_tuple(&self, id: WatchId) -> TupleId {
        self.by_id[id].left
    }

    /// The timestamp of the left tuple, which may be packed.
    pub(crate) fn left_time(&self, id: WatchId, state: &State) -> i64 {
        let watch = &self.by_id[id];
        if watch.packed.is_empty() {
            state.tuples[watch.left].time
        } else {
            FlatTuple::from_packed(&watch.packed).time()
        }
    }

    pub(crate) fn left_tuples(&self) -> impl Iterator<Item = TupleId> {
        self.by_id.iter().map(|(_, watch)| watch.left)
    }

    pub(crate) fn is_pinned(&self, tuple: TupleId) -> bool {
        self.by_tuple.get(tuple as usize).is_some_and(|entry| entry.pin.count > 0)
    }

    /// Records that only pins keep a tuple. A temporary pin makes `release_unpinned` check whether to remove or pack
    /// it.
    pub(crate) fn mark_only_pinned(&mut self, tuple: TupleId) {
        self.pin(tuple).is_only_pinned = true;
        self.unpinned.push(tuple);
    }

    pub(super) fn keep_unpacked(&mut self, tuple: TupleId) {
        if let Some(pin) = self.existing_pin(tuple) {
            pin.stays_unpacked = true;
        }
    }

    pub(crate) fn packed_count(&self) -> usize {
        self.packed.count
    }

    pub(crate) fn is_only_pinned(&self, tuple: TupleId) -> bool {
        self.by_tuple.get(tuple as usize).is_some_and(|entry| entry.pin.is_only_pinned)
    }

    /// Called after each group of tied timers. Tuples that can give the same result always have tied timers.
    pub(crate) fn forget_reported(&mut self) {
        self.pair_marks = None;
        if !self.reported.is_empty() {
            self.reported.clear();
            self.reported.shrink_to(16);
        }
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        let watch_bytes =
            self.by_id.count() * size_of::<Watch>() + self.idle.count() * TIMER_BYTES + self.packed.memory_bytes();
        watch_bytes
            + self.silences.memory_bytes()
            + (self.attached_count + self.late.len()) * ENTRY_BYTES
            + self.partner_count * (size_of::<Partner>() + size_of::<(TupleId, TuplePin)>())
    }

    pub(super) fn pin(&mut self, tuple: TupleId) -> &mut TuplePin {
        if self.by_tuple.len() <= tuple as usize {
            self.by_tuple.resize(tuple as usize + 1, TupleEntry::default());
        }
        let pin = &mut self.by_tuple[tuple as usize].pin;
        pin.count += 1;
        pin
    }
}

impl AbsenceOperator<'_> {
    pub(super) fn add_watch(&mut self, watch: Watch) -> WatchId {
        let id = self.watches.by_id.insert(watch);
        self.schedule(id);
        id
    }

    pub(super) fn remove_watch(&mut self, id: WatchId) {
        self.set_partners(id, &[]);
        self.unschedule(id);
        let Some(watch) = self.watches.by_id.remove(id) else { return };
        if !self.watches.delays.is_empty() {
            self.watches.delays.remove(&id);
        }
        if !self.watches.waited.is_empty() {
            self.watches.waited.remove(&id);
        }
        if watch.packed.is_empty() {
            self.unindex_late_watch(id, watch.left);
            self.watches.unlist(watch.left, watch.awaited);
            self.watches.unpinned.push(watch.left);
        } else {
            self.watches.packed.remove(id, &watch.packed);
            self.state.counters.expired += 1;
        }
    }

    pub(super) fn set_partners(&mut self, id: WatchId, partners: &[Partner]) {
        let watches = &mut self.watches;
        partners.iter().for_each(|partner| _ = watches.pin(partner.tuple));
        let before = std::mem::replace(&mut watches.by_id[id].partners, partners.into());
        watches.unpinned.extend(before.iter().map(|partner| partner.tuple));
        watches.partner_count = watches.partner_count + partners.len() - before.len();
    }

    pub(super) fn set_times(&mut self, id: WatchId, due: i64, end: i64) {
        self.unschedule(id);
        let watch = &mut self.watches.by_id[id];
        (watch.due, watch.end) = (due, end);
        self.schedule(id);
    }

    fn schedule(&mut self, id: WatchId) {
        let watch = &self.watches.by_id[id];
        match watch.timer(id) {
            Some(timer) => self.state.timers.insert(watch.stream_set, timer),
            None => self.watches.idle.insert(watch.stream_set, (watch.end, id)),
        }
    }

    fn unschedule(&mut self, id: WatchId) {
        let watch = &self.watches.by_id[id];
        match watch.timer(id) {
            Some(timer) => {
                self.state.timers.remove(watch.stream_set, timer);
                self.waiting.held_timers.remove(watch.stream_set, timer);
            }
            None => self.watches.idle.remove(watch.stream_set, (watch.end, id)),
        }
    }

    /// Removes the idle watches of a stream set that only a late document could concern.
    pub(crate) fn expire_idle_watches(&mut self, set: StreamSetId, watermark: i64) {
        while let Some((_, id)) = self.watches.idle.first_before(set, watermark) {
            self.remove_watch(id);
        }
        self.release_unpinned();
    }

    /// Removes the watches of the stream sets that no join reads any more, whose time would not pass.
    pub(crate) fn drop_orphaned_watches(&mut self) {
        let is_gone = |set: &StreamSetId| self.state.watermarks.set(*set).is_none();
        let idle = self.watches.idle.iter().filter(|(set, _)| is_gone(set)).flat_map(|(_, queue)| queue);
        let mut orphans: Vec<WatchId> = idle.map(|(_, id)| *id).collect();
        for timers in [&self.state.timers, &self.waiting.held_timers] {
            for timer in timers.heads().map(|(_, set)| set).filter(is_gone).flat_map(|set| timers.iter_set(set)) {
                if let TimerTask::Next(id) | TimerTask::Absence(id) = timer.task() {
                    orphans.push(id);
                }
            }
        }
        self.watches.silences.forget(is_gone);
        orphans.into_iter().for_each(|id| self.remove_watch(id));
        self.release_unpinned();
        self.watches.idle.shrink();
        self.waiting.held_timers.shrink();
    }

    /// Removes the pins in `unpinned`. An expired tuple is then removed if it has no pin left, and may be packed if
    /// only its watch pins it.
    pub(crate) fn release_unpinned(&mut self) {
        self.watches.forget_twins();
        while let Some(tuple) = self.watches.unpinned.pop() {
            let Some(pin) = self.watches.existing_pin(tuple) else { continue };
            pin.count -= 1;
            let TuplePin { count, left_of, is_only_pinned, stays_unpacked } = *pin;
            let may_pack = is_only_pinned && count == 1 && !stays_unpacked;
            if count == 0 {
                *pin = TuplePin::default();
            }
            if is_only_pinned && count == 0 {
                self.state.counters.expired += 1;
                self.state.remove_tuple(tuple);
            } else if may_pack && self.watches.by_id.get(left_of).is_some_and(|watch| watch.left == tuple) {
                self.pack(left_of);
            }
        }
    }
}
