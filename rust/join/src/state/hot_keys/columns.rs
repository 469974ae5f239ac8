//! A *column*: the results of one projection of a `WHERE` (`plan/conditions/projections.rs`) for the tuples of an index.
//!
//! A column is a tree of summaries with the shape of its index (`key_index.rs`). It is a cache, which a search extends
//! when the summaries of the inputs cannot rule out a node.

use super::key_index::{FAN_OUT, IndexNode};
use super::summaries::TupleSummary;
use super::value_trees::ValueTree;
use crate::plan::conditions::{Fingerprint, Fingerprints, ProjectionSummary};
use crate::plan::pairs::last_steps::CopiedInputs;
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// A lookup gives up after so many steps through the fingerprints of other tuples.
const MAX_SKIPS: usize = 16;
const COLUMN_BYTES: usize = 1024;
const FINGERPRINT_BYTES: usize = 64;

/// The id of a projection and, if it is meant for partial matches, the operands that their inputs are copied from.
pub(super) type ColumnKey = (u64, Option<CopiedInputs>);
/// By the address of a form, and whether the stored tuples are on its right.
type ValueTrees = HashMap<(usize, bool), ValueTree, FixedState>;

#[derive(Debug, Default)]
struct Column {
    levels: Vec<Vec<ProjectionSummary>>,
    /// Each fingerprint with the position of its tuple.
    fingerprints: BTreeSet<(Fingerprint, usize)>,
}

impl Column {
    fn len(&self) -> usize {
        self.levels.first().map_or(0, Vec::len)
    }

    /// Replaces the summary of a tuple or appends that of the next, and updates its ancestors.
    fn set(&mut self, mut position: usize, mut summary: ProjectionSummary) {
        for level in 0.. {
            self.levels.resize_with(self.levels.len().max(level + 1), Vec::new);
            let nodes = &mut self.levels[level];
            nodes.resize(nodes.len().max(position + 1), ProjectionSummary::EMPTY);
            nodes[position] = summary;
            if nodes.len() == 1 {
                return;
            }
            position /= FAN_OUT;
            let siblings = nodes[position * FAN_OUT..].iter().take(FAN_OUT);
            summary = siblings.fold(ProjectionSummary::EMPTY, ProjectionSummary::union);
        }
    }
}

/// A share of a counter of bytes, which is returned on drop.
#[derive(Debug, Default)]
pub(super) struct CountedBytes {
    bytes: usize,
    total: Option<Arc<AtomicUsize>>,
}

impl CountedBytes {
    pub(super) fn add(&mut self, bytes: usize, total: &Arc<AtomicUsize>) {
        self.bytes += bytes;
        self.total.get_or_insert_with(|| total.clone()).fetch_add(bytes, Relaxed);
    }
}

impl Drop for CountedBytes {
    fn drop(&mut self) {
        self.total.iter().for_each(|total| _ = total.fetch_sub(self.bytes, Relaxed));
    }
}

#[derive(Debug, Default)]
struct ColumnTable {
    by_projection: HashMap<ColumnKey, Column, FixedState>,
    counted: CountedBytes,
}

/// The columns and value trees of one index. Only one thread uses them, but it does so through shared references.
#[derive(Debug, Default)]
pub(super) struct Columns {
    table: Mutex<ColumnTable>,
    value_trees: Mutex<ValueTrees>,
}

impl Columns {
    fn table(&self) -> MutexGuard<'_, ColumnTable> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn value_trees(&self) -> MutexGuard<'_, ValueTrees> {
        self.value_trees.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.table().by_projection.is_empty()
    }

    pub(super) fn clear_position(&self, position: usize) {
        for column in self.table().by_projection.values_mut().filter(|column| position < column.len()) {
            column.set(position, ProjectionSummary::EMPTY);
        }
    }
}

impl IndexNode<'_> {
    /// Returns the summary of a projection for the node's tuples, or `None` if `evaluate` declines a tuple that the
    /// column lacks. The size of the column is added to `total_bytes` for as long as the column exists.
    pub(super) fn projected(
        &self,
        key: &ColumnKey,
        total_bytes: &Arc<AtomicUsize>,
        mut evaluate: impl FnMut(&TupleSummary) -> Option<(ProjectionSummary, Fingerprints)>,
    ) -> Option<ProjectionSummary> {
        let ColumnTable { by_projection, counted } = &mut *self.columns.table();
        let known_count = by_projection.get(key).map_or(0, Column::len);
        for (position, leaf) in self.leaves.iter().enumerate().take(self.positions().end).skip(known_count) {
            let (summary, fingerprints) = evaluate(leaf)?;
            let bytes = 2 * size_of::<ProjectionSummary>()
                + summary.text_bytes()
                + FINGERPRINT_BYTES * fingerprints.len()
                + if position == 0 { COLUMN_BYTES } else { 0 };
            counted.add(bytes, total_bytes);
            let column = by_projection.entry(key.clone()).or_default();
            column.set(position, summary);
            column.fingerprints.extend(fingerprints.into_iter().map(|fingerprint| (fingerprint, position)));
        }
        by_projection.get(key)?.levels.get(self.level)?.get(self.position).cloned()
    }

    /// Returns false only if the column has no fingerprint in `range` for the node's tuples.
    pub(super) fn may_contain(&self, key: &ColumnKey, range: RangeInclusive<Fingerprint>) -> bool {
        let (mut table, positions) = (self.columns.table(), self.positions());
        let Some(Column { fingerprints, .. }) = table.by_projection.get_mut(key) else { return true };
        let mut from = (*range.start(), positions.start);
        for _ in 0..MAX_SKIPS {
            let next = fingerprints.range(from..).next().filter(|(fingerprint, _)| range.contains(fingerprint));
            let Some(&(fingerprint, position)) = next else { return false };
            if self.leaves[position].count == 0 {
                fingerprints.remove(&(fingerprint, position));
            } else if positions.contains(&position) {
                return true;
            } else {
                from = (fingerprint, if position < positions.start { positions.start } else { usize::MAX });
            }
        }
        true
    }
}
