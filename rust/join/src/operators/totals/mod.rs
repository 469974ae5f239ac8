//! Totals: `GROUP{keys, window} HAVING condition`. The paper has no such operator.
//! ```text
//! /pay[card->c][amount->v] GROUP{c, 1 h} HAVING sum(v) > 500
//!
//! 12:00  <pay><card>7</card><amount>300</amount></pay>    the sum of card 7 is 300
//! 12:40  <pay><card>7</card><amount>250</amount></pay>    550, which notifies once time has passed 12:40
//! 12:50  <pay><card>7</card><amount>10</amount></pay>     560, but the condition has held before
//! ```
//!
//! The state is one series, `[300, 250, 10]` with its timestamps. A subscriber with 30 minutes reads its last two values.
//!
//! Totals that aggregate the same values form a grouping, which has one series for each key. A document adds *rows*
//! (`rows.rs`) to the *moment* of its key and timestamp, which waits on a timer (`state.rs`). When that fires
//! (`fire.rs`), the rows are compared with the series for all subscriptions at once, and then appended. Totals keep no
//! tuples, only timestamps, aggregated values and measures. A streaming bucket does store the tuples, and rebuilds the
//! series from them.
//!
//! A *rising* total asks whether one count or sum rises past a constant (`crossings.rs`). For any other, *general*
//! `HAVING`, a series has a column for each operand (`table.rs`). Values that leave the window then have moments too
//! (`transitions.rs`), unless they can make no condition true (`departures.rs`). All windows and versions share the
//! series, and are ruled out in ranges (`enclosures.rs`). So do the variants of a block (`entry_series.rs`).

mod arrival;
mod crossings;
mod departures;
mod distinct;
mod enclosures;
mod entry_series;
mod extremes;
mod fire;
pub(crate) mod inspect;
pub(crate) mod losses;
pub(crate) mod moment;
mod prefetch;
mod prefix_sums;
pub(crate) mod row_measures;
pub(crate) mod rows;
pub(crate) mod saved;
pub(crate) mod series;
mod sliding;
pub(crate) mod state;
mod table;
mod transitions;
mod window_summary;

use crate::state::State;
use state::TotalState;

/// Borrows the [`TotalState`] and the shared state for one call.
pub(crate) struct TotalOperator<'s> {
    state: &'s mut State,
    totals: &'s mut TotalState,
}

impl TotalState {
    #[inline]
    pub(crate) fn operator<'s>(&'s mut self, state: &'s mut State) -> TotalOperator<'s> {
        TotalOperator { state, totals: self }
    }
}
