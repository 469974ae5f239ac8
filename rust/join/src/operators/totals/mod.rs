//! Totals: `GROUP{keys, window} HAVING condition`. The paper has no such operator.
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
//! series, and are ruled out in ranges (`enclosures.rs`). So do the entries of a pattern table (`entry_series.rs`).

mod arrival;
mod crossings;
mod departures;
mod distinct;
mod enclosures;
mod entry_series;
mod extremes;
mod fire;
mod forecast;
pub(crate) mod inspect;
mod losses;
mod moment;
mod prefix_sums;
mod row_measures;
pub(crate) mod rows;
mod saved;
mod series;
mod sliding;
pub(crate) mod state;
mod table;
mod transitions;
pub(crate) mod upgrade;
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
