//! Joins over many documents: XSCL subscriptions, after Hong et al., "Massively Multi-Query Join Processing in
//! Publish/Subscribe Systems" (SIGMOD 2007).
//!
//! `ARCHITECTURE.md` in this folder follows one order to its absence.

pub mod buckets;
pub mod engine;
pub mod explain;
pub mod extract;
pub mod operators;
pub mod plan;
pub mod state;
pub mod time;

pub use plan::joins::{Change, Joins};
pub use plan::population::{Population, RegisterError, Registration};
pub use plan::reduce::{filter_of, path_of};
