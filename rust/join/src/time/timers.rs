//! The timers of a state: everything that waits for time to pass, in the order in which it fires.

use super::queues::Queues;
use crate::plan::stream_sets::StreamSetId;
use std::collections::BTreeSet;

/// The highest bit of [`Timer::order`] and of [`Timer::task`].
const FLAG: u32 = 1 << 31;
/// The [`Timer::order`] of [`Task::Quiet`], and of no other task.
const LAST: u32 = u32::MAX;

/// What a timer wakes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Task {
    /// The watch with this number, for a `NEXT` pair.
    Next(u32),
    /// The watch with this number, for an absence.
    Absence(u32),
    /// A total.
    Total(u32),
    /// All notifications that quiet periods hold at the due time. It fires after the other timers of that time.
    Quiet,
}

/// A task and its due time. There may be millions, so a timer is packed into 16 bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Timer {
    /// The due time, in microseconds.
    pub due: i64,
    /// Orders the timers of one due time. [`FLAG`] is set unless the task is [`Task::Next`].
    order: u32,
    /// The number of the task. [`FLAG`] is set for [`Task::Total`].
    task: u32,
}

impl Timer {
    /// A timer. `tie` orders those of one due time, and must be the same after a restart, unlike the task's number.
    pub fn new(due: i64, task: Task, tie: u32) -> Timer {
        match task {
            Task::Next(number) => Timer { due, order: tie & !FLAG, task: number },
            Task::Absence(number) => Timer { due, order: (tie | FLAG).min(LAST - 1), task: number },
            Task::Total(number) => Timer { due, order: (tie | FLAG).min(LAST - 1), task: number | FLAG },
            Task::Quiet => Timer { due, order: LAST, task: FLAG },
        }
    }

    /// What the timer wakes.
    pub fn task(self) -> Task {
        match (self.order & FLAG, self.task & FLAG) {
            (0, _) => Task::Next(self.task),
            (_, 0) => Task::Absence(self.task),
            _ if self.order == LAST => Task::Quiet,
            _ => Task::Total(self.task & !FLAG),
        }
    }
}

/// How far time passes.
#[derive(Clone, Copy, Debug)]
pub enum Until {
    /// The watermark is about to move here: all that is due before it fires, and the `NEXT` pairs that are due at it.
    Watermark(i64),
    /// All that is due before this time fires.
    Advance(i64),
}

impl Until {
    /// The time.
    pub fn time(self) -> i64 {
        let (Until::Watermark(time) | Until::Advance(time)) = self;
        time
    }

    /// Whether a timer fires. If it does, so do all timers before it.
    pub fn fires(self, timer: Timer) -> bool {
        match self {
            Until::Watermark(time) => timer.due < time || (timer.due == time && timer.order & FLAG == 0),
            Until::Advance(time) => timer.due < time,
        }
    }
}

/// What a timer takes in a B-tree whose nodes are half full.
pub(crate) const TIMER_BYTES: usize = 2 * size_of::<Timer>();

/// The timers of each stream set, earliest first.
#[derive(Debug, Default)]
pub struct Timers {
    queues: Queues<Timer>,
    /// The first timer of each queue.
    heads: BTreeSet<(Timer, StreamSetId)>,
}

impl Timers {
    /// Sets a timer.
    pub fn insert(&mut self, set: StreamSetId, timer: Timer) {
        let head = self.queues.first(set);
        self.queues.insert(set, timer);
        if head.is_none_or(|head| timer < head) {
            head.into_iter().for_each(|head| _ = self.heads.remove(&(head, set)));
            self.heads.insert((timer, set));
        }
    }

    /// Cancels a timer.
    pub fn remove(&mut self, set: StreamSetId, timer: Timer) {
        if self.queues.remove(set, timer) && self.heads.remove(&(timer, set)) {
            self.heads.extend(self.queues.first(set).map(|head| (head, set)));
        }
    }

    /// How many timers are set.
    pub fn count(&self) -> usize {
        self.queues.count()
    }

    /// The first timer of each stream set, earliest first.
    pub fn heads(&self) -> impl Iterator<Item = (Timer, StreamSetId)> {
        self.heads.iter().copied()
    }

    /// The earliest timer of all.
    pub fn first(&self) -> Option<Timer> {
        self.heads.first().map(|(timer, _)| *timer)
    }

    /// The earliest timer of a stream set.
    pub fn first_of(&self, set: StreamSetId) -> Option<Timer> {
        self.queues.first(set)
    }

    /// The timers of a stream set, earliest first.
    pub fn of(&self, set: StreamSetId) -> impl Iterator<Item = Timer> {
        self.queues.of(set).into_iter().flatten().copied()
    }

    /// All timers, by stream set.
    pub fn iter(&self) -> impl Iterator<Item = (StreamSetId, Timer)> {
        self.queues.iter().flat_map(|(set, queue)| queue.iter().map(move |timer| (set, *timer)))
    }

    /// The timers that are due from one time on, and before another, by stream set.
    pub(crate) fn within(&self, from: i64, to: i64) -> impl Iterator<Item = (StreamSetId, Timer)> {
        let [from, to] = [from, to.max(from)].map(|due| Timer { due, order: 0, task: 0 });
        self.queues.iter().flat_map(move |(set, queue)| queue.range(from..to).map(move |timer| (set, *timer)))
    }

    /// The first timer of a stream set that differs from a timer only in its task. That timer need not be set.
    pub(crate) fn first_tie(&self, set: StreamSetId, timer: Timer) -> Option<Timer> {
        self.queues.of(set)?.range(Timer { task: 0, ..timer }..=Timer { task: u32::MAX, ..timer }).next().copied()
    }

    /// Frees the queues of the stream sets that have no timer.
    pub(crate) fn shrink(&mut self) {
        self.queues.shrink();
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.count() * TIMER_BYTES
    }
}
