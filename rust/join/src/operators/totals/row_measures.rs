//! Records which block thresholds a value of a series passes.
//!
//! Totals on `/payment[amount > 50]` and `/payment[amount > 90]` share a series. So each value keeps the measures of
//! its root, and counts only for the totals whose bounds those measures reach.

use crate::plan::patterns::bounds::{BlockBounds, NO_BOUNDS, reaches_bounds};
use sardonyx_index::bytes::{Read, Reader, Writer};
use smallvec::{SmallVec, smallvec};

/// The measures of one value. The value counts if any of its roots passes all bounds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct RowMeasures {
    /// There is usually one root, but nested roots can share the aggregated node.
    per_root: SmallVec<[BlockBounds; 1]>,
    /// Whether the value counts only for bounds that equal the measures. Release 0.3.0 stored a copy of the value for
    /// each threshold, and each total must count just its own copy.
    is_exact: bool,
}

impl RowMeasures {
    pub(super) fn up_to(measures: BlockBounds) -> RowMeasures {
        RowMeasures { per_root: smallvec![measures], is_exact: false }
    }

    pub(super) fn exactly(bounds: BlockBounds) -> RowMeasures {
        RowMeasures { per_root: smallvec![bounds], is_exact: true }
    }

    /// For a value that was stored without measures. Only subscriptions without bounds are old enough to see it.
    pub(super) fn unmeasured() -> RowMeasures {
        RowMeasures::up_to(NO_BOUNDS)
    }

    /// Adds the roots of `other`, and drops the measures that others dominate.
    pub(super) fn extend(&mut self, other: &RowMeasures) {
        for measures in &other.per_root {
            if !self.passes(measures) {
                self.per_root.retain(|known| self.is_exact || !reaches_bounds(measures, known));
                self.per_root.push(*measures);
            }
        }
    }

    pub(super) fn passes(&self, bounds: &BlockBounds) -> bool {
        self.passes_some((bounds, bounds))
    }

    /// Whether the value may count for some bounds between `loosest` and `strictest`.
    pub(super) fn passes_some(&self, (loosest, strictest): (&BlockBounds, &BlockBounds)) -> bool {
        self.per_root.iter().any(|measures| {
            reaches_bounds(measures, loosest) && (!self.is_exact || reaches_bounds(strictest, measures))
        })
    }

    /// Whether the value is known to count for all bounds between `loosest` and `strictest`.
    pub(super) fn passes_all(&self, (loosest, strictest): (&BlockBounds, &BlockBounds)) -> bool {
        // The arguments are swapped: the measures must reach the strictest bounds and, if exact, not exceed the
        // loosest.
        self.passes_some((strictest, loosest))
    }

    /// The value counts under these bounds, and under all looser bounds.
    pub(super) fn guaranteed_bounds(&self) -> BlockBounds {
        self.per_root.first().filter(|_| !self.is_exact).copied().unwrap_or(NO_BOUNDS)
    }

    pub(super) fn spilled_bytes(&self) -> usize {
        if self.per_root.spilled() { size_of_val(&self.per_root[..]) } else { 0 }
    }

    pub(super) fn write(&self, writer: &mut Writer) {
        writer.bytes.push(self.is_exact.into());
        writer.length(self.per_root.len());
        self.per_root.iter().for_each(|measures| write_bounds(writer, measures));
    }

    pub(super) fn read(reader: &mut Reader<'_>) -> Read<RowMeasures> {
        Ok(RowMeasures { is_exact: reader.take(1)?[0] != 0, per_root: reader.list(read_bounds)?.into_iter().collect() })
    }
}

pub(super) fn write_bounds(writer: &mut Writer, bounds: &BlockBounds) {
    bounds.iter().for_each(|bound| writer.write_i64(*bound));
}

pub(super) fn read_bounds(reader: &mut Reader<'_>) -> Read<BlockBounds> {
    let mut bounds = NO_BOUNDS;
    for bound in &mut bounds {
        *bound = reader.read_i64()?;
    }
    Ok(bounds)
}
