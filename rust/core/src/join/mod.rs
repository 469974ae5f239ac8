//! Joins over many documents: XSCL subscriptions, after Hong et al., "Massively Multi-Query Join Processing in
//! Publish/Subscribe Systems" (SIGMOD 2007).
//!
//! A [`Population`] keeps the queries, their patterns taken apart so that all of them share what is equal. [`witnesses`]
//! (stage 1) finds in a document what any pattern binds. A [`State`] keeps what was published and may still join, and
//! says what a new document joins with (stage 2); [`publish`] makes notifications of it.

pub mod admission;
pub mod alike;
pub mod bounds;
pub mod buckets;
pub mod budget;
mod compile;
pub mod conditions;
mod crowds;
mod deadlines;
pub mod doubts;
mod evaluate;
mod expiry;
pub mod explain;
mod flows;
mod forms;
mod frequent;
mod joins;
mod loosest;
pub mod meaning;
mod names;
mod node_choice;
pub mod outline;
pub mod parts;
pub mod passing;
pub mod paths;
mod population;
mod prefetch;
pub mod publish;
pub mod query;
mod reduce;
pub mod results;
pub mod saved;
mod search;
pub mod session;
pub mod sets;
mod shared;
mod slab;
pub mod state;
pub mod stream_sets;
mod thresholds;
mod ties;
pub mod time;
pub mod totals;
mod trie;
mod tuple;
mod twins;
mod upgrade;
mod values;
mod walks;
pub mod witnesses;

pub use deadlines::{Outages, Pauses};
pub use joins::{Change, Joins};
pub use population::{Population, RegisterError, Registration};
pub use reduce::{filter_of, path_of};
pub use shared::SharedSlab;
pub use slab::Slab;
pub use state::{Settings, State};
pub use upgrade::Upgrade;
