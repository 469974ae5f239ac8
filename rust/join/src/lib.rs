//! Joins over many documents: XSCL subscriptions, after Hong et al., "Massively Multi-Query Join Processing in
//! Publish/Subscribe Systems" (SIGMOD 2007).
//!
//! A join relates documents over event time: a pair with equal keys, a reply that fails to come, or a total over a
//! window. [`Joins`] holds the registered queries, and a [`Session`](engine::session::Session) what earlier documents have
//! left behind for them. Each document is reduced to the few values that joins read ([`extract`]), on any thread. One
//! thread then takes these through the [`operators`].
//!
//! `ARCHITECTURE.md` in this folder follows one order to its absence.
#![deny(unsafe_code)]

pub mod buckets;
pub mod engine;
pub mod explain;
pub mod extract;
pub mod operators;
pub mod plan;
pub mod state;
pub mod time;

pub use plan::doubts::relaxed;
pub use plan::joins::{Change, Joins};
pub use plan::population::{Population, RegisterError, Registration};
pub use plan::reduce::{filter_of, path_of};
