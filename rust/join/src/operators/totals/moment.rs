//! A *moment*: the rows that the documents of one timestamp add to one series.
//!
//! They are evaluated together, after time has passed the timestamp, so the order of documents with equal timestamps
//! does not affect a total.

use super::distinct::spilled_bytes;
use super::row_measures::RowMeasures;
use super::series::SeriesValue;
use crate::plan::totals::block_bounds::BlockBounds;
use crate::plan::totals::rising_index::TotalCondition;
use crate::state::results::query_result::ResultDocument;
use sardonyx_document::NodeId;
use std::sync::Arc;

/// The document and node that a row comes from: the root for `count()`, and otherwise the aggregated node.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RowOrigin {
    pub(crate) id: Arc<str>,
    pub(crate) stream: Option<Arc<str>>,
    pub(crate) node: NodeId,
}

impl RowOrigin {
    /// The heap memory of the id, with the two counters of its `Arc`.
    pub(super) fn spilled_bytes(&self) -> usize {
        self.id.len() + 16
    }

    pub(super) fn document(&self, time: i64) -> ResultDocument {
        ResultDocument { stream: self.stream.clone(), id: self.id.clone(), time, root: 0, text: None }
    }
}

/// A value that a document adds to a series.
#[derive(Clone, Debug)]
pub(crate) struct SeriesRow {
    /// The population version with which the document was extracted.
    pub(crate) version: u64,
    pub(crate) value: SeriesValue,
    /// The column for a general `HAVING`, and otherwise zero.
    pub(crate) column: u8,
    /// `None` if the block has no thresholds.
    pub(crate) measures: Option<Box<RowMeasures>>,
    /// `None` for a row that was taken back out of a series, which keeps origins only for the roots of a general
    /// `HAVING`.
    pub(crate) origin: Option<RowOrigin>,
}

impl SeriesRow {
    /// Whether the row counts for a subscription of version `since` whose block has these bounds.
    pub(super) fn counts_for(&self, since: u64, bounds: &BlockBounds) -> bool {
        self.version >= since && self.measures.as_ref().is_none_or(|measures| measures.passes(bounds))
    }

    pub(super) fn memory_bytes(&self) -> usize {
        let text = if let SeriesValue::Text(text) = &self.value { spilled_bytes(text) } else { 0 };
        let measures = self.measures.as_ref().map_or(0, |measures| size_of::<RowMeasures>() + measures.spilled_bytes());
        size_of::<SeriesRow>() + text + measures + self.origin.as_ref().map_or(0, RowOrigin::spilled_bytes)
    }
}

/// The rows of one series and timestamp. `TotalState` keeps them until the watermark passes, because more rows may
/// arrive until then.
#[derive(Debug, Default)]
pub(crate) struct Moment {
    pub(crate) rows: Vec<SeriesRow>,
    /// The conditions that an advance has reported, sorted.
    pub(crate) reported: Vec<TotalCondition>,
    /// Whether the series contains the rows.
    pub(crate) is_appended: bool,
    /// Whether the moment was created behind the watermark. Its rows then count for later totals, but trigger none.
    pub(crate) is_past: bool,
}

/// The size of a moment without its rows, in a `TimeMap` that is half full.
pub(super) const MOMENT_BYTES: usize = 2 * (size_of::<Moment>() + 16);

impl Moment {
    /// Whether the moment waits for its timer.
    pub(super) fn is_open(&self) -> bool {
        !self.is_appended && !self.is_past
    }

    /// Sorts the rows by document, and keeps one for each node and column: nested roots can share the aggregated node,
    /// and a document can come again for newer subscriptions.
    pub(crate) fn normalise(&mut self) {
        self.rows.sort_by(|a, b| (&a.origin, a.column).cmp(&(&b.origin, b.column)));
        self.rows.dedup_by(|next, kept| {
            let is_same = next.origin.is_some() && (&next.origin, next.column) == (&kept.origin, kept.column);
            // Only the newer measures count, since a newer subscription may have reused the number of a variant.
            if is_same && next.version > kept.version {
                std::mem::swap(kept, next);
            }
            if is_same
                && next.version == kept.version
                && let Some((kept, next)) = kept.measures.as_mut().zip(next.measures.as_ref())
            {
                kept.extend(next);
            }
            is_same
        });
    }

    pub(super) fn memory_bytes(&self) -> usize {
        MOMENT_BYTES + self.rows.iter().map(SeriesRow::memory_bytes).sum::<usize>() + size_of_val(&self.reported[..])
    }
}

/// The rows must be sorted by document.
pub(super) fn distinct_documents<'r>(rows: impl Iterator<Item = &'r SeriesRow>) -> Vec<&'r RowOrigin> {
    let mut origins: Vec<&RowOrigin> = rows.filter_map(|row| row.origin.as_ref()).collect();
    origins.dedup_by(|a, b| (&a.id, &a.stream) == (&b.id, &b.stream));
    origins
}
