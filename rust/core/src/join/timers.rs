//! The timers of a state: everything that waits for time to pass, in the order in which it fires.

use std::collections::BTreeSet;
use std::ops::Bound::{Excluded, Included, Unbounded};

/// The highest bit of [`Timer::order`] and of [`Timer::task`].
const FLAG: u32 = 1 << 31;

/// What a timer wakes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Task {
    /// The watch with this number, for a `NEXT` pair.
    Next(u32),
    /// The watch with this number, for an absence.
    Absence(u32),
    /// A total.
    Total(u32),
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
            Task::Absence(number) => Timer { due, order: tie | FLAG, task: number },
            Task::Total(number) => Timer { due, order: tie | FLAG, task: number | FLAG },
        }
    }

    /// What the timer wakes.
    pub fn task(self) -> Task {
        match (self.order & FLAG, self.task & FLAG) {
            (0, _) => Task::Next(self.task),
            (_, 0) => Task::Absence(self.task),
            _ => Task::Total(self.task & !FLAG),
        }
    }

    /// Whether only the numbers of their tasks order two timers.
    pub(super) fn ties_with(self, other: Timer) -> bool {
        (self.due, self.order) == (other.due, other.order)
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
    /// Whether a timer fires. If it does, so do all timers before it.
    pub fn fires(self, timer: Timer) -> bool {
        match self {
            Until::Watermark(time) => timer.due < time || (timer.due == time && timer.order & FLAG == 0),
            Until::Advance(time) => timer.due < time,
        }
    }
}

/// What a timer takes in a B-tree whose nodes are half full.
pub(super) const TIMER_BYTES: usize = 2 * size_of::<Timer>();

/// The timers, earliest first.
#[derive(Debug, Default)]
pub struct Timers(BTreeSet<Timer>);

impl Timers {
    /// Sets a timer.
    pub fn insert(&mut self, timer: Timer) {
        self.0.insert(timer);
    }

    /// Cancels a timer.
    pub fn remove(&mut self, timer: Timer) {
        self.0.remove(&timer);
    }

    /// How many timers are set.
    pub fn count(&self) -> usize {
        self.0.len()
    }

    /// All timers, earliest first.
    pub fn iter(&self) -> impl Iterator<Item = Timer> {
        self.0.iter().copied()
    }

    /// The earliest timer.
    pub fn first(&self) -> Option<Timer> {
        self.0.first().copied()
    }

    /// The timers that are due at a time or later.
    pub(super) fn since(&self, due: i64) -> impl Iterator<Item = Timer> {
        self.0.range((Included(Timer { due, order: 0, task: 0 }), Unbounded)).copied()
    }

    /// The timers that are due from one time on, and before another.
    pub(super) fn within(&self, from: i64, to: i64) -> impl Iterator<Item = Timer> {
        self.since(from).take_while(move |timer| timer.due < to)
    }

    /// The timers after one, which need not be set.
    pub(super) fn after(&self, timer: Timer) -> impl Iterator<Item = Timer> {
        self.0.range((Excluded(timer), Unbounded)).copied()
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.0.len() * TIMER_BYTES
    }
}
