//! Event-time timers: everything that waits for time to pass, in the order in which it fires.
//!
//! Operators set timers, and `engine/firing.rs` fires them. At one due time, the pairs of `NEXT` fire first, then
//! absences and totals, and quiet periods last.

use super::queues::StreamSetQueues;
use crate::plan::streams::stream_sets::StreamSetId;
use std::collections::BTreeSet;

const HIGH_BIT: u32 = 1 << 31;
const QUIET_ORDER: u32 = u32::MAX;

/// The work to do when a timer fires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TimerTask {
    /// Reports the `NEXT` pairs of the watch with this id.
    Next(u32),
    /// Reports the absences of the watch with this id.
    Absence(u32),
    /// Evaluates the series with this id.
    Total(u32),
    /// Releases all notifications that quiet periods hold at the due time.
    Quiet,
}

/// A task and its due time. There may be millions, so a timer is packed into 16 bytes. The derived order is the firing
/// order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Timer {
    pub(crate) due: i64,
    /// Orders the timers of one due time. The high bit is clear only for [`TimerTask::Next`].
    order: u32,
    /// The id of a watch or, with the high bit set, of a series.
    task: u32,
}

impl Timer {
    /// `tie_breaker` orders the timers of one due time. Unlike the task's id, it must be the same after a restart.
    pub(crate) fn new(due: i64, task: TimerTask, tie_breaker: u32) -> Timer {
        match task {
            TimerTask::Next(number) => Timer { due, order: tie_breaker & !HIGH_BIT, task: number },
            TimerTask::Absence(number) => {
                Timer { due, order: (tie_breaker | HIGH_BIT).min(QUIET_ORDER - 1), task: number }
            }
            TimerTask::Total(number) => {
                Timer { due, order: (tie_breaker | HIGH_BIT).min(QUIET_ORDER - 1), task: number | HIGH_BIT }
            }
            TimerTask::Quiet => Timer { due, order: QUIET_ORDER, task: HIGH_BIT },
        }
    }

    pub(crate) fn task(self) -> TimerTask {
        match (self.order & HIGH_BIT, self.task & HIGH_BIT) {
            (0, _) => TimerTask::Next(self.task),
            (_, 0) => TimerTask::Absence(self.task),
            _ if self.order == QUIET_ORDER => TimerTask::Quiet,
            _ => TimerTask::Total(self.task & !HIGH_BIT),
        }
    }
}

/// The time up to which timers fire.
#[derive(Clone, Copy, Debug)]
pub(crate) enum FiringLimit {
    /// The watermark is about to move here. Earlier timers fire, and so do `NEXT` timers at exactly this time, since no
    /// nearer partner can arrive.
    Watermark(i64),
    /// Only earlier timers fire.
    Advance(i64),
}

impl FiringLimit {
    pub(crate) fn time(self) -> i64 {
        let (FiringLimit::Watermark(time) | FiringLimit::Advance(time)) = self;
        time
    }

    /// The same kind of limit at another time.
    pub(crate) fn at(self, time: i64) -> FiringLimit {
        match self {
            FiringLimit::Watermark(_) => FiringLimit::Watermark(time),
            FiringLimit::Advance(_) => FiringLimit::Advance(time),
        }
    }

    /// Whether a timer fires. If it does, so do all timers before it.
    pub(crate) fn fires(self, timer: Timer) -> bool {
        match self {
            FiringLimit::Watermark(time) => timer.due < time || (timer.due == time && timer.order & HIGH_BIT == 0),
            FiringLimit::Advance(time) => timer.due < time,
        }
    }
}

/// What a timer takes in a B-tree whose nodes are half full.
pub(crate) const TIMER_BYTES: usize = 2 * size_of::<Timer>();

/// The timers of each stream set. Setting a timer twice has no effect.
#[derive(Debug, Default)]
pub(crate) struct Timers {
    queues: StreamSetQueues<Timer>,
    /// The first timer of each queue, for finding the earliest timer of all.
    heads: BTreeSet<(Timer, StreamSetId)>,
}

impl Timers {
    pub(crate) fn insert(&mut self, set: StreamSetId, timer: Timer) {
        let head = self.queues.first(set);
        self.queues.insert(set, timer);
        if head.is_none_or(|head| timer < head) {
            head.into_iter().for_each(|head| _ = self.heads.remove(&(head, set)));
            self.heads.insert((timer, set));
        }
    }

    pub(crate) fn remove(&mut self, set: StreamSetId, timer: Timer) {
        if self.queues.remove(set, timer) && self.heads.remove(&(timer, set)) {
            self.heads.extend(self.queues.first(set).map(|head| (head, set)));
        }
    }

    pub(crate) fn count(&self) -> usize {
        self.queues.count()
    }

    /// The first timer of each stream set, earliest first.
    pub(crate) fn heads(&self) -> impl Iterator<Item = (Timer, StreamSetId)> {
        self.heads.iter().copied()
    }

    pub(crate) fn first(&self) -> Option<Timer> {
        self.heads.first().map(|(timer, _)| *timer)
    }

    pub(crate) fn first_of(&self, set: StreamSetId) -> Option<Timer> {
        self.queues.first(set)
    }

    pub(crate) fn iter_set(&self, set: StreamSetId) -> impl Iterator<Item = Timer> {
        self.queues.queue(set).into_iter().flatten().copied()
    }

    /// Returns the timers of a stream set that are due at `from` or later.
    pub(crate) fn of_set_from(&self, set: StreamSetId, from: i64) -> impl Iterator<Item = Timer> {
        let first = Timer { due: from, order: 0, task: 0 };
        self.queues.queue(set).map(|queue| queue.range(first..)).unwrap_or_default().copied()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (StreamSetId, Timer)> {
        self.queues.iter().flat_map(|(set, queue)| queue.iter().map(move |timer| (set, *timer)))
    }

    /// Returns the timers that are due in `from..to`, by stream set.
    pub(crate) fn within(&self, from: i64, to: i64) -> impl Iterator<Item = (StreamSetId, Timer)> {
        let [from, to] = [from, to.max(from)].map(|due| Timer { due, order: 0, task: 0 });
        self.queues.iter().flat_map(move |(set, queue)| queue.range(from..to).map(move |timer| (set, *timer)))
    }

    /// Returns the timers with the same due time and order as `timer`, which need not be set itself.
    pub(crate) fn ties(&self, set: StreamSetId, timer: Timer) -> impl Iterator<Item = Timer> {
        let tied = Timer { task: 0, ..timer }..=Timer { task: u32::MAX, ..timer };
        self.queues.queue(set).map(|queue| queue.range(tied)).unwrap_or_default().copied()
    }

    /// Frees the queues of the stream sets that have no timer.
    pub(crate) fn shrink(&mut self) {
        self.queues.shrink();
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.count() * TIMER_BYTES
    }
}
