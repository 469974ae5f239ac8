//! Transformations: XQuery subscriptions, which say what of a document they want, and in which shape.
//!
//! Each query is compiled to a [`plan`], and equal plans are run once. A [`segment`] holds the plans of many
//! subscriptions, with an index of filters that a document must pass to give them a result. For the plans that are left,
//! one [`walk`] finds the nodes of all paths, [`execute`] combines them, and [`construct`] writes the [`results`].
//! [`evaluate`] runs a query by itself: it does what plans cannot, and defines the right answer.
//!
//! [`projection`] and [`restructuring`] shrink a document to what some transformations need, before it travels to
//! another site.
//!
//! Start at [`Transformer`], which runs the transformations of a snapshot on a document.
#![deny(unsafe_code)]

mod bits;
pub mod bulk;
mod candidates;
pub mod construct;
pub mod error;
pub mod evaluate;
pub mod execute;
pub mod explain;
mod forms;
mod necessary;
pub mod plan;
pub mod program;
pub mod projection;
pub(crate) mod recording;
pub mod restructuring;
pub mod results;
pub mod segment;
pub mod walk;

pub use necessary::{NecessaryFilter, item_filter};
pub use results::Transformer;
pub use segment::filters_of;

/// Transformations that change while documents are transformed.
pub type Transformations = sardonyx_index::population::PopulationOf<segment::Segment>;
/// Transformations at one moment.
pub type Snapshot = sardonyx_index::population::SnapshotOf<segment::Segment>;
