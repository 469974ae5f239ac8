//! Transformations: XQuery subscriptions that return selected parts of a document in a new shape.
//!
//! Start with `ARCHITECTURE.md` beside this crate's manifest, which has a worked example and the glossary.
//!
//! A [`segment`] compiles many queries into plans that share their operators, and a [`Transformer`] runs those plans on
//! documents. [`evaluate`] runs a single query without sharing, and defines the correct result. [`projection`] and
//! [`restructuring`] shrink a document before it is sent to another site.
#![deny(unsafe_code)]
// A field or accessor whose name says everything has no comment, and the lint cannot exempt only those.
#![allow(missing_docs)]

mod analysis;
pub mod construct;
pub mod error;
pub mod evaluate;
mod execute;
mod filters;
mod plan;
pub mod projection;
pub mod restructuring;
pub mod segment;
pub mod transformer;
mod worker;

pub use execute::groups::{Group, GroupResult};
pub use filters::{DerivedFilter, filters_of};
pub use transformer::Transformer;
pub use worker::Worker;

/// A population of transformations, which may change while documents are being transformed.
pub type Transformations = sardonyx_index::population::PopulationOf<segment::Segment>;
/// The state of a population of transformations at one moment.
pub type Snapshot = sardonyx_index::population::SnapshotOf<segment::Segment>;
