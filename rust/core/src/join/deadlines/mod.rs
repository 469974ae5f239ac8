//! `NEXT` and `NOT FOLLOWED BY`: the operators whose answers depend on documents that do not come.
//!
//! A left tuple has a *watch* for each right source and operator. The watch has one timer, and remembers the right tuples
//! that settle a query which no other one settles: with one shape and no thresholds, that is the one with the smallest gap.
//! Whenever a partner comes or the timer fires, these tuples are judged against all windows and thresholds of a shape by
//! one search. So nothing in a watch depends on the number of queries, nor on the order in which tuples came.

mod cases;
mod frontiers;
mod judge;
mod late;
mod meet;
mod packed;
mod pauses;
mod pending;
mod rows;
mod saved;
mod shapes;
mod silences;
mod tree;
mod watches;

pub use frontiers::Frontiers;
pub(super) use late::HeardLate;
pub use pauses::{Outages, Pauses};
pub(super) use saved::Numbered;
pub use shapes::TimedReaders;
pub(super) use silences::{Silence, Silences};
pub use watches::Watches;
