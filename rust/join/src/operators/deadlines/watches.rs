//! The watches of a state, their timers, and the tuples that they keep from expiring.

use super::Watching;
use super::late::LateRequests;
use super::packed::Packed;
use super::silences::ReportedSilences;
use crate::plan::shapes::{Awaited, Member};
use crate::plan::stream_sets::StreamSetId;
use crate::state::found::Given;
use crate::state::slab::Slab;
use crate::state::tuple::DocumentId;
use crate::state::values::TupleId;
use crate::time::Queues;
use crate::time::timers::{TIMER_BYTES, Task, Timer, Timers};
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use smallvec::SmallVec;

pub(super) type WatchId = u32;

/// The due time of a `NEXT` watch that has no pair to report.
pub(super) const IDLE: i64 = i64::MAX;

/// What the entries of a watch take in the tables, unless its tuple is packed.
const ENTRY_BYTES: usize = 48;
/// What a new watch takes, with its timer.
pub(super) const WATCH_BYTES: usize = size_of::<Watch>() + ENTRY_BYTES + TIMER_BYTES;

/// A right tuple that settles some query of a watch or is a near miss, or a [twin](crate::state::twins) of such a tuple.
#[derive(Clone, Copy, Debug)]
pub(super) struct Partner {
    pub(super) tuple: TupleId,
    /// Whether it is in `NEXT` pairs that have not been reported.
    pub(super) is_waiting: bool,
    /// By how much its gap is shorter than the timestamps say; see [`Watching::gap`].
    pub(super) credit: i64,
}

/// A left tuple that waits for partners.
#[derive(Debug)]
pub(super) struct Watch {
    /// The left tuple, unless that is packed.
    pub(super) left: TupleId,
    /// The left tuple if it is packed, and else empty.
    pub(super) packed: Box<[u8]>,
    pub(super) awaited: Awaited,
    /// The streams of its left tuple and of the awaited source.
    pub(super) stream_set: StreamSetId,
    /// Orders its timer among those of one due time.
    pub(super) tie: u32,
    /// When the next absence or pair is due. All earlier windows of an absence have fired, or have a partner.
    pub(super) due: i64,
    /// A right tuple with a later timestamp changes nothing, unless pauses have extended an absence.
    pub(super) end: i64,
    pub(super) partners: Box<[Partner]>,
}

impl Watch {
    /// A watch that has yet to get its left tuple.
    pub(super) fn new(awaited: Awaited, stream_set: StreamSetId, tie: u32, due: i64, end: i64) -> Watch {
        let (packed, partners) = Default::default();
        Watch { left: TupleId::MAX, packed, awaited, stream_set, tie, due, end, partners }
    }

    pub(super) fn timer(&self, id: WatchId) -> Option<Timer> {
        let task = if self.awaited.is_next { Task::Next(id) } else { Task::Absence(id) };
        (self.due != IDLE).then(|| Timer::new(self.due, task, self.tie))
    }
}

/// Why a tuple is kept for watches.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Pin {
    watches: u32,
    /// The latest watch that has the tuple as its left one.
    own: WatchId,
    /// Whether nothing else needs the tuple.
    is_outlived: bool,
    stays_unpacked: bool,
}

/// The watches.
#[derive(Debug, Default)]
pub struct Watches {
    pub(super) all: Slab<Watch>,
    ids: HashMap<(TupleId, Awaited), WatchId, FixedState>,
    pub(super) packed: Packed,
    /// By how much pauses have postponed the timers of absences.
    pub(super) delays: HashMap<WatchId, i64, FixedState>,
    /// For the absences of requests that have waited in a source: since when they may have.
    pub(super) waited: HashMap<WatchId, i64, FixedState>,
    pub(super) late: LateRequests,
    /// The timers that are due, but wait for a frontier. They are not among the timers of the state.
    pub(crate) held: Timers,
    /// The idle watches by their ends.
    idle: Queues<(i64, WatchId)>,
    pins: HashMap<TupleId, Pin, FixedState>,
    /// Pins that [`Watching::release_unpinned`] takes from their tuples.
    pub(crate) unpinned: Vec<TupleId>,
    partners: usize,
    pub(crate) silences: ReportedSilences,
    /// What has been reported of the queries that several tuples may report the same of, and since which version.
    pub(super) reported: HashMap<(Member, SmallVec<[DocumentId; 2]>, Given), u64, FixedState>,
}

impl Watches {
    pub(super) fn find(&self, left: TupleId, awaited: Awaited) -> Option<WatchId> {
        self.ids.get(&(left, awaited)).copied()
    }

    /// By how much pauses have postponed the timer of a watch.
    pub(super) fn delay(&self, id: WatchId) -> i64 {
        if self.delays.is_empty() { 0 } else { self.delays.get(&id).copied().unwrap_or(0) }
    }

    /// Since when the request of a watch may have waited in a source.
    pub(super) fn waited_since(&self, id: WatchId) -> Option<i64> {
        if self.waited.is_empty() { None } else { self.waited.get(&id).copied() }
    }

    /// Gives a watch its left tuple.
    pub(super) fn attach(&mut self, id: WatchId, left: TupleId) {
        self.all[id].left = left;
        self.ids.insert((left, self.all[id].awaited), id);
        self.pin(left).own = id;
    }

    /// Takes its left tuple from a watch that alone needs it.
    pub(super) fn detach(&mut self, id: WatchId) {
        let left = std::mem::replace(&mut self.all[id].left, TupleId::MAX);
        self.ids.remove(&(left, self.all[id].awaited));
        self.pins.remove(&left);
    }

    /// The left tuple of a watch in a bucket, where no tuple is packed.
    pub(crate) fn left_tuple(&self, id: WatchId) -> TupleId {
        self.all[id].left
    }

    /// The same for all watches.
    pub(crate) fn left_tuples(&self) -> impl Iterator<Item = TupleId> {
        self.all.iter().map(|(_, watch)| watch.left)
    }

    /// Whether a watch needs a tuple.
    pub(crate) fn is_pinned(&self, tuple: TupleId) -> bool {
        !self.pins.is_empty() && self.pins.contains_key(&tuple)
    }

    /// Notes that only watches need a tuple. [`Watching::release_unpinned`] looks at it again.
    pub(crate) fn hold_outlived(&mut self, tuple: TupleId) {
        self.pin(tuple).is_outlived = true;
        self.unpinned.push(tuple);
    }

    /// Notes that a left tuple is not to be packed again.
    pub(super) fn keep_unpacked(&mut self, tuple: TupleId) {
        if let Some(pin) = self.pins.get_mut(&tuple) {
            pin.stays_unpacked = true;
        }
    }

    /// How many left tuples are packed.
    pub(crate) fn packed_count(&self) -> usize {
        self.packed.count
    }

    /// Whether only watches need a tuple.
    pub(crate) fn is_outlived(&self, tuple: TupleId) -> bool {
        self.pins.get(&tuple).is_some_and(|pin| pin.is_outlived)
    }

    /// Forgets what has been reported. The tuples that may report the same have timers that tie.
    pub(crate) fn forget_reported(&mut self) {
        if !self.reported.is_empty() {
            self.reported.clear();
            self.reported.shrink_to(16);
        }
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        let own = self.all.count() * size_of::<Watch>() + self.idle.count() * TIMER_BYTES + self.packed.memory_bytes();
        own + self.held.memory_bytes()
            + self.silences.memory_bytes()
            + (self.ids.len() + self.late.len()) * ENTRY_BYTES
            + self.partners * (size_of::<Partner>() + size_of::<(TupleId, Pin)>())
    }

    pub(super) fn pin(&mut self, tuple: TupleId) -> &mut Pin {
        let pin = self.pins.entry(tuple).or_default();
        pin.watches += 1;
        pin
    }
}

impl Watching<'_> {
    pub(super) fn add_watch(&mut self, watch: Watch) -> WatchId {
        let id = self.watches.all.insert(watch);
        self.list(id);
        id
    }

    pub(super) fn remove_watch(&mut self, id: WatchId) {
        self.set_partners(id, &[]);
        self.unlist(id);
        let Some(watch) = self.watches.all.remove(id) else { return };
        if !self.watches.delays.is_empty() {
            self.watches.delays.remove(&id);
        }
        if !self.watches.waited.is_empty() {
            self.watches.waited.remove(&id);
        }
        if watch.packed.is_empty() {
            self.unlist_late(id, watch.left);
            self.watches.ids.remove(&(watch.left, watch.awaited));
            self.watches.unpinned.push(watch.left);
        } else {
            self.watches.packed.remove(id, &watch.packed);
            self.state.counters.expired += 1;
        }
    }

    pub(super) fn set_partners(&mut self, id: WatchId, partners: &[Partner]) {
        let watches = &mut self.watches;
        partners.iter().for_each(|partner| _ = watches.pin(partner.tuple));
        let before = std::mem::replace(&mut watches.all[id].partners, partners.into());
        watches.unpinned.extend(before.iter().map(|partner| partner.tuple));
        watches.partners = watches.partners + partners.len() - before.len();
    }

    pub(super) fn set_times(&mut self, id: WatchId, due: i64, end: i64) {
        self.unlist(id);
        let watch = &mut self.watches.all[id];
        (watch.due, watch.end) = (due, end);
        self.list(id);
    }

    fn list(&mut self, id: WatchId) {
        let watch = &self.watches.all[id];
        match watch.timer(id) {
            Some(timer) => self.state.timers.insert(watch.stream_set, timer),
            None => self.watches.idle.insert(watch.stream_set, (watch.end, id)),
        }
    }

    fn unlist(&mut self, id: WatchId) {
        let watch = &self.watches.all[id];
        match watch.timer(id) {
            Some(timer) => {
                self.state.timers.remove(watch.stream_set, timer);
                self.watches.held.remove(watch.stream_set, timer);
            }
            None => _ = self.watches.idle.remove(watch.stream_set, (watch.end, id)),
        }
    }

    /// Removes the idle watches of a stream set that only a late document could concern.
    pub(crate) fn end_watches(&mut self, set: StreamSetId, watermark: i64) {
        while let Some((_, id)) = self.watches.idle.first(set).filter(|(end, _)| *end < watermark) {
            self.remove_watch(id);
        }
        self.release_unpinned();
    }

    /// Removes the watches of the stream sets that no join reads any more, whose time would not pass.
    pub(crate) fn drop_orphaned_watches(&mut self) {
        let is_gone = |set: &StreamSetId| self.state.watermarks.set(*set).is_none();
        let idle = self.watches.idle.iter().filter(|(set, _)| is_gone(set)).flat_map(|(_, queue)| queue);
        let mut orphans: Vec<WatchId> = idle.map(|(_, id)| *id).collect();
        for timers in [&self.state.timers, &self.watches.held] {
            for timer in timers.heads().map(|(_, set)| set).filter(is_gone).flat_map(|set| timers.of(set)) {
                if let Task::Next(id) | Task::Absence(id) = timer.task() {
                    orphans.push(id);
                }
            }
        }
        self.watches.silences.forget(is_gone);
        orphans.into_iter().for_each(|id| self.remove_watch(id));
        self.release_unpinned();
        self.watches.idle.shrink();
        self.watches.held.shrink();
    }

    /// Lets go of the tuples that nothing needs any more, and packs those that only wait.
    pub(crate) fn release_unpinned(&mut self) {
        while let Some(tuple) = self.watches.unpinned.pop() {
            let Some(pin) = self.watches.pins.get_mut(&tuple) else { continue };
            pin.watches -= 1;
            let Pin { watches, own, is_outlived, stays_unpacked } = *pin;
            let may_pack = is_outlived && watches == 1 && !stays_unpacked;
            if watches == 0 {
                self.watches.pins.remove(&tuple);
            }
            if is_outlived && watches == 0 {
                self.state.counters.expired += 1;
                self.state.expire(tuple);
            } else if may_pack && self.watches.all.get(own).is_some_and(|own| own.left == tuple) {
                self.pack(own);
            }
        }
    }
}
