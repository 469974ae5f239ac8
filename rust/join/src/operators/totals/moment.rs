//! A moment: what the documents of one timestamp add to one series.

use super::distinct::spilled_bytes;
use super::passed::Passed;
use super::series::Value;
use crate::plan::threshold_tree::{BlockBounds, Condition};
use crate::state::found::FoundDocument;
use sardonyx_document::NodeId;
use std::sync::Arc;

/// The node that a row stands for: the root for `count()`, and else the aggregated node.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Origin {
    pub(super) id: Arc<str>,
    pub(super) stream: Option<Arc<str>>,
    pub(super) node: NodeId,
}

impl Origin {
    pub(super) fn spilled_bytes(&self) -> usize {
        self.id.len() + 16
    }

    /// Its document, which has a timestamp.
    pub(super) fn document(&self, time: i64) -> FoundDocument {
        FoundDocument { stream: self.stream.clone(), id: self.id.clone(), time, root: 0, text: None }
    }
}

/// A value that a document adds to a series.
#[derive(Clone, Debug)]
pub(super) struct Row {
    /// The version of the population by which the document was taken apart.
    pub(super) version: u64,
    pub(super) value: Value,
    /// Its column in a [`Table`](super::table::Table); otherwise zero.
    pub(super) column: u8,
    /// None if its block has no thresholds.
    pub(super) passed: Option<Box<Passed>>,
    /// None if the row was taken back out of a series, unless it is a root of a table.
    pub(super) origin: Option<Origin>,
}

impl Row {
    /// Whether it counts for the subscriptions of a version, with these bounds in their block.
    pub(super) fn counts_for(&self, since: u64, bounds: &BlockBounds) -> bool {
        self.version >= since && self.passed.as_ref().is_none_or(|passed| passed.passes(bounds))
    }

    pub(super) fn memory_bytes(&self) -> usize {
        let text = if let Value::Text(text) = &self.value { spilled_bytes(text) } else { 0 };
        let passed = self.passed.as_ref().map_or(0, |passed| size_of::<Passed>() + passed.spilled_bytes());
        size_of::<Row>() + text + passed + self.origin.as_ref().map_or(0, Origin::spilled_bytes)
    }
}

/// The rows of one series and timestamp. They are kept until the watermark passes, because more may come until then.
#[derive(Debug, Default)]
pub(super) struct Moment {
    pub(super) rows: Vec<Row>,
    /// The conditions that an advance has reported, sorted.
    pub(super) reported: Vec<Condition>,
    /// Whether the series has the rows.
    pub(super) is_appended: bool,
    /// Whether the watermark had passed the timestamp when the moment was made. Then the rows count, but are not judged.
    pub(super) is_past: bool,
}

/// What a moment takes besides its rows, in a B-tree whose nodes are half full.
pub(super) const MOMENT_BYTES: usize = 2 * (size_of::<Moment>() + 16);

impl Moment {
    /// Whether it waits for time to pass, and so has a timer.
    pub(super) fn is_open(&self) -> bool {
        !self.is_appended && !self.is_past
    }

    /// Sorts the rows by document, and keeps one for each node and column: nested roots can share the aggregated node.
    pub(super) fn normalise(&mut self) {
        self.rows.sort_by(|a, b| (&a.origin, a.column).cmp(&(&b.origin, b.column)));
        self.rows.dedup_by(|next, kept| {
            let is_same = next.origin.is_some() && (&next.origin, next.column) == (&kept.origin, kept.column);
            if is_same && let Some((kept, next)) = kept.passed.as_mut().zip(next.passed.as_ref()) {
                kept.extend(next);
            }
            is_same
        });
    }

    pub(super) fn memory_bytes(&self) -> usize {
        MOMENT_BYTES + self.rows.iter().map(Row::memory_bytes).sum::<usize>() + size_of_val(&self.reported[..])
    }
}

/// The documents of some rows that are sorted by document, each once.
pub(super) fn documents<'r>(rows: impl Iterator<Item = &'r Row>) -> Vec<&'r Origin> {
    let mut origins: Vec<&Origin> = rows.filter_map(|row| row.origin.as_ref()).collect();
    origins.dedup_by(|a, b| (&a.id, &a.stream) == (&b.id, &b.stream));
    origins
}
