//! The index of filters, and the matchers that search it: which of millions of filters does a document satisfy?
//!
//! Start with `ARCHITECTURE.md` beside this crate's manifest, which has a worked example and the glossary.
//!
//! [`build`] compiles filters into an immutable [`Segment`], a [`Population`] publishes a changing list of segments as
//! snapshots, and a [`matcher`] searches a [`Snapshot`] for the subscriptions that a document satisfies. This file
//! connects the generic [`population`] to segments of filters.
//!
//! The crates for transformations and joins index their derived filters here, and share [`bytes`] and [`schema`].
#![deny(unsafe_code)]
// A field or accessor whose name says everything has no comment, and the lint cannot exempt only those.
#![allow(missing_docs)]

pub mod budget;
pub mod build;
pub mod bytes;
pub mod cache_lines;
pub mod matcher;
pub mod parallel;
pub mod paths;
pub mod pattern;
pub mod population;
pub mod prefetch;
mod priority;
pub mod schema;
pub mod segment;
pub mod statistics;

pub use build::builder::SegmentBuilder;
pub use build::compiler::{Compiled, Compiler, Dialect};
pub use segment::constants::{EncodedConstant, StoredConstant};
pub use segment::error::IndexFormatError;
pub use segment::unselective::{RARE_FORMS, UnselectiveKey};
pub use segment::{ANY_STREAM, CircuitMode, Filter, Segment, SegmentView, Signature};

use crate::population::{CapacityError, SnapshotSegment};
use std::sync::Arc;

/// A population of filters.
pub type Population = population::PopulationOf<Segment>;
/// The state of a population of filters at one moment.
pub type Snapshot = population::SnapshotOf<Segment>;

impl population::PopulationSegment for Segment {
    const MERGED_IN_A_MILLISECOND: usize = 1 << 10;

    fn number(&self) -> u64 {
        self.number
    }

    fn subscription_count(&self) -> u32 {
        self.ids().len() as u32
    }

    fn id(&self, subscription: u32) -> &str {
        self.ids().get(subscription)
    }

    fn find(&self, id: &str) -> Option<u32> {
        self.ids().find(id)
    }

    fn merge(entries: &[SnapshotSegment<Segment>]) -> Result<Segment, CapacityError> {
        let mut builder = SegmentBuilder::default();
        builder.reserve(entries.iter().map(|entry| entry.live_count() as usize).sum());
        for entry in entries {
            builder.insert_segment(&entry.segment, |subscription| !entry.removed.contains(subscription))?;
        }
        Ok(builder.freeze())
    }
}

impl Population {
    /// Uses a file with the current [`LAYOUT`](segment::image::LAYOUT) in place, as the only segment of a new
    /// population.
    ///
    /// # Errors
    /// If the file is damaged.
    pub fn open(file: segment::file::IndexFile) -> Result<Population, IndexFormatError> {
        let path = file.path().to_owned();
        let segment = segment::image::Image::open(file).and_then(Segment::read);
        segment.map(Population::of).map_err(|reason| IndexFormatError::damaged(&path, reason))
    }
}

impl Snapshot {
    /// Returns the live subscriptions as one segment, merging only if necessary.
    ///
    /// # Errors
    /// If they exceed the capacity of a segment.
    pub fn merged(&self) -> Result<Arc<Segment>, CapacityError> {
        match &self.segments[..] {
            [entry] if entry.removed.count() == 0 => Ok(entry.segment.clone()),
            entries => <Segment as population::PopulationSegment>::merge(entries).map(Arc::new),
        }
    }
}
