//! Transformations: what of a document a subscription wants, in which shape.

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
pub(crate) mod recording;
pub mod results;
pub mod segment;
pub mod walk;
mod warning;

pub use necessary::{NecessaryFilter, item_filter};
pub use segment::filters_of;
pub(crate) use warning::expression_warning;
pub use warning::warning;

/// Transformations that change while documents are transformed.
pub type Transformations = crate::population::Population<segment::Segment>;
/// Transformations at one moment.
pub type Snapshot = crate::population::Snapshot<segment::Segment>;
