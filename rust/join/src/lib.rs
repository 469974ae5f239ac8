//! Joins over many documents: XSCL subscriptions, after Hong et al., "Massively Multi-Query Join Processing in
//! Publish/Subscribe Systems" (SIGMOD 2007).
//!
//! Start with `ARCHITECTURE.md` beside this crate's manifest, which has a worked example and the glossary.
//!
//! A join relates documents over event time: a pair with equal keys, a reply that fails to come, or a total over a
//! window. [`Joins`] holds the registered subscriptions, and a [`Session`](engine::session::Session) holds the state
//! that earlier documents have left. Any thread can reduce a document to the few values that joins read ([`extract`]).
//! One thread then takes those values through the operators.
#![deny(unsafe_code)]
// A field or accessor whose name says everything has no comment, and the lint cannot exempt only those.
#![allow(missing_docs)]

pub mod buckets;
mod collections;
pub mod engine;
pub mod explain;
pub mod extract;
mod ids;
mod operators;
pub mod plan;
pub mod state;
pub mod time;
pub mod upgrade;

pub use plan::absences::doubts::relaxed;
pub use plan::identity::placements::IndexPlacements;
pub use plan::patterns::graph_minor::{filter_of, path_of};
pub use plan::population::{Population, Sharing};
pub use plan::registration::registry::{Joins, Transaction};
pub use plan::subscription::{RegisterError, Registration};
