//! Totals: `GROUP{keys, T} HAVING condition`.
//!
//! Totals that differ only in windows and thresholds are one *grouping*, which has one *series* for each key. A document
//! adds [`Rows`] to the *moment* of its key and timestamp, and the moment waits on a timer. When time has passed it, its
//! rows are compared with the series for all windows and thresholds at once, and then appended. Totals keep no tuples:
//! the [`Ledger`] has only timestamps, aggregated values, and which thresholds of the block these have passed.
//!
//! That describes totals that ask whether one count or sum rises. For any other condition, a series holds a `table` with a
//! column for each operand, and values that leave the window have moments too (`transitions`), unless they
//! can make no condition true (`departures`).

mod crossings;
mod departures;
mod distinct;
mod extremes;
mod filtered;
mod judge;
mod ledger;
mod moment;
mod outlook;
mod passed;
mod rows;
mod saved;
mod series;
mod step;
mod subjects;
mod summary;
mod sums;
mod table;
mod transitions;
mod upgrade;

pub use judge::Judgement;
pub use ledger::Ledger;
pub use rows::Rows;
pub(crate) use upgrade::EarlierSeries;

use crate::state::State;

/// The [`Ledger`] together with the shared state.
pub(crate) struct Counting<'s> {
    state: &'s mut State,
    totals: &'s mut Ledger,
}

impl Ledger {
    /// Sets it to work on the shared state.
    #[inline]
    pub(crate) fn with<'s>(&'s mut self, state: &'s mut State) -> Counting<'s> {
        Counting { state, totals: self }
    }
}
