//! Totals: `GROUP{keys, T} HAVING aggregate > constant`.
//!
//! Totals that differ only in window and threshold are one *grouping*, which has one *series* for each key. A document
//! adds [`Rows`] to the *moment* of its key and timestamp, and the moment waits on a timer. When time has passed it, its
//! rows are compared with the series for all windows and thresholds at once, and then appended. Totals keep no tuples:
//! the [`Ledger`] has only timestamps and aggregated values.

mod amount;
mod crossings;
mod distinct;
mod groupings;
mod judge;
mod ledger;
mod moment;
mod outlook;
mod results;
mod rows;
mod saved;
mod series;
mod step;
mod sums;

pub(super) use groupings::Groupings;
pub use judge::Judgement;
pub use ledger::Ledger;
pub use results::Crossing;
pub use rows::Rows;
