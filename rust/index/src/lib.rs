//! The index of filters, and the matchers that search it: which of millions of filters does a document satisfy?
//!
//! Registration goes from text to a table. The [`Compiler`] parses a filter and brings it to a normal form. Filters that
//! differ only in constants share a [`Signature`]: its constants are columns, and subscriptions point to its rows.
//! [`pattern`] derives what a row requires of a document, and the row is indexed by the most selective of these
//! conditions, its *access predicate*. A [`SegmentBuilder`] collects all that in a [`Segment`], which is immutable and lies
//! in one buffer, in memory or in a mapped file ([`image`]). A [`population`] is a few segments, and changes by replacing
//! them.
//!
//! Matching goes from a document to rows. One walk follows all [`paths`] at once, and looks up each value among the
//! [`predicates`]. The [`matcher`] then decides the rows that were found, within one [`budget`] for the document.
//!
//! Transformations and joins keep filters of their own in this index, and share its [`bytes`] and [`schema`].
#![deny(unsafe_code)]

mod access;
pub mod budget;
mod builder;
pub mod bulk;
pub mod bytes;
mod choice;
mod circuits;
mod columns;
mod compiler;
mod computed;
mod error;
mod families;
pub mod file;
mod freeze;
pub mod groups;
pub mod image;
mod joins;
mod labels;
mod map;
pub mod matcher;
pub mod memory;
pub mod parallel;
pub mod paths;
pub mod pattern;
pub mod population;
mod postings;
pub mod predicates;
mod rows;
pub mod schema;
mod segment;
pub mod table;
mod templates;
mod unindexed;
mod unselective;
mod zones;

pub use builder::SegmentBuilder;
pub use columns::{Comparand, Comparands, Half, Value};
pub use compiler::{Compiled, Compiler, Dialect};
pub use computed::{Computed, Finding};
pub use error::IndexFormatError;
pub use segment::{ANY_STREAM, Filter, Locating, Segment, Signature, View};
pub use unselective::{RARE_FORMS, UnselectiveKey};
pub use zones::{ZONE_ROWS, Zones};

use crate::population::{CapacityError, SnapshotSegment};
use std::sync::Arc;

/// A population of filters.
pub type Population = population::Population<Segment>;
/// The state of a population of filters at one moment.
pub type Snapshot = population::Snapshot<Segment>;

impl population::Segment for Segment {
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

    fn merge(parts: &[SnapshotSegment<Segment>]) -> Result<Segment, CapacityError> {
        let mut builder = SegmentBuilder::default();
        builder.reserve(parts.iter().map(|part| part.live_count() as usize).sum());
        for part in parts {
            builder.insert_segment(&part.segment, |subscription| !part.removed.contains(subscription))?;
        }
        Ok(builder.freeze())
    }
}

impl Population {
    /// The filters of a file that has the current [`image::LAYOUT`], used in place.
    ///
    /// # Errors
    /// If the file is damaged.
    pub fn open(file: file::IndexFile) -> Result<Population, IndexFormatError> {
        let path = file.path().to_owned();
        let segment = image::Image::open(file).and_then(Segment::read);
        segment.map(Population::of).map_err(|reason| IndexFormatError::damaged(&path, reason))
    }
}

impl Snapshot {
    /// Its live subscriptions as one segment.
    ///
    /// # Errors
    /// If they are more than one segment can number.
    pub fn merged(&self) -> Result<Arc<Segment>, CapacityError> {
        match &self.segments[..] {
            [part] if part.removed.count() == 0 => Ok(part.segment.clone()),
            parts => <Segment as population::Segment>::merge(parts).map(Arc::new),
        }
    }
}
