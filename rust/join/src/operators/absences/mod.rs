//! `NOT FOLLOWED BY` and `NEXT`: the operators whose answers depend on documents that do not come. `NEXT` belongs here
//! because it asserts the absence of a nearer partner. The paper has neither operator.
//! ```text
//! /order[id->a] NOT FOLLOWED BY{a = b, W} /ship[order->b]     W is 1 h for one subscriber, and 2 h for another
//!
//! 12:00  <order><id>7</id></order>        opens one watch, with a timer for 13:00
//! 13:00  time passes the timer            notifies the first subscriber, and moves the timer to 14:00
//! 13:30  <ship><order>7</order></ship>    answers the second subscriber, and removes the watch
//! ```
//!
//! A left tuple has one *watch* for each right source and operator. The watch has one timer, and remembers the right
//! tuples that answer a query which no other tuple answers. With one shape and no thresholds, that is just the nearest
//! tuple. When a partner arrives (`arrival.rs`) or the timer fires (`fire.rs`), one search compares these tuples with
//! all windows and thresholds of a shape (`cases.rs`). A watch thus depends neither on the number of queries nor on the
//! order of arrival.

mod arrival;
mod belated;
mod cases;
mod equal_pairs;
mod fire;
mod kept_replies;
pub(crate) mod late_documents;
mod lookup;
mod open_queries;
mod packed;
mod pending;
mod quiet_classes;
mod regions;
mod rows;
pub(crate) mod saved;
pub(crate) mod silences;
mod twins;
mod watches;
mod windows;

use crate::plan::streams::stream_sets::StreamSetId;
use crate::state::State;
use crate::time::timers::Timers;
use crate::time::waiting::Waiting;
use crate::time::watermarks::Watermarks;
use belated::ReportedAbsences;
use watches::Watches;

/// The state that this operator owns. Changes to watches cannot be undone, so new tuples reach them only after their
/// attempt has succeeded.
#[derive(Debug, Default)]
pub(crate) struct AbsenceState {
    pub(crate) watches: Watches,
    pub(crate) waiting: Waiting,
    pub(crate) reported: ReportedAbsences,
}

/// Borrows the [`AbsenceState`] and the shared state for one call. The files of this folder implement its methods.
pub(crate) struct AbsenceOperator<'s> {
    state: &'s mut State,
    watches: &'s mut Watches,
    waiting: &'s mut Waiting,
    /// The memory of the other operators.
    other_bytes: usize,
}

impl AbsenceOperator<'_> {
    /// The memory of the whole engine.
    fn memory_bytes(&self) -> usize {
        self.state.memory_bytes()
            + self.watches.memory_bytes()
            + self.waiting.held_timers.memory_bytes()
            + self.other_bytes
    }
}

impl AbsenceState {
    /// [`Waiting::open_from`] with the delays of the watches.
    pub(crate) fn open_from(&self, timers: &Timers, watermarks: &Watermarks, set: StreamSetId) -> Option<i64> {
        self.waiting.open_from(timers, watermarks, set, |id| self.watches.delay(id))
    }

    /// A lower bound of [`Self::open_from`] for all stream sets.
    #[inline]
    pub(crate) fn earliest_open(&self, timers: &Timers) -> i64 {
        if self.watches.delays.is_empty() { self.waiting.first_due(timers).unwrap_or(i64::MAX) } else { i64::MIN }
    }

    #[inline]
    pub(crate) fn operator<'s>(&'s mut self, state: &'s mut State, other_bytes: usize) -> AbsenceOperator<'s> {
        let AbsenceState { watches, waiting, .. } = self;
        AbsenceOperator { state, watches, waiting, other_bytes }
    }
}
