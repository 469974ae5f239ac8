//! Records which block thresholds a value of a series passes.
//!
//! Totals on `/payment[amount > 50]` and `/payment[amount > 90]` share a series. So each value keeps the measures of
//! its root, and counts only for the totals whose bounds those measures reach.

use crate::collections::number_sets::SetPool;
use crate::plan::patterns::bounds::MAX_BOUNDS;
use crate::plan::patterns::bounds::{BlockBounds, NO_BOUNDS, reaches_bounds};
use crate::plan::patterns::measures::Measure;
use sardonyx_index::bytes::{Read, Reader, Writer};
use smallvec::{SmallVec, smallvec};

/// The measures of the root of a total's block, padded with [`Measure::NONE`].
pub(super) type RootMeasures = [Measure; MAX_BOUNDS];

pub(super) fn admit(measures: &RootMeasures, bounds: &BlockBounds) -> bool {
    measures.iter().zip(bounds).all(|(measure, bound)| measure.admits(*bound))
}

pub(super) fn limits(measures: &RootMeasures) -> BlockBounds {
    measures.each_ref().map(Measure::limit)
}

/// The first byte of saved measures that contain a set. Otherwise that byte says whether they are exact.
const WITH_SETS: u8 = 2;

/// The measures of one value. The value counts if any of its roots passes all bounds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct RowMeasures {
    /// There is usually one root, but nested roots can share the aggregated node.
    per_root: SmallVec<[RootMeasures; 1]>,
    /// Whether the value counts only for bounds that equal the measures. Release 0.3.0 stored a copy of the value for
    /// each threshold, and each total must count just its own copy.
    is_exact: bool,
}

impl RowMeasures {
    pub(super) fn up_to(measures: RootMeasures) -> RowMeasures {
        RowMeasures { per_root: smallvec![measures], is_exact: false }
    }

    pub(super) fn exactly(bounds: BlockBounds) -> RowMeasures {
        RowMeasures { per_root: smallvec![bounds.map(Measure::UpTo)], is_exact: true }
    }

    /// For a value that was stored without measures. Only subscriptions without bounds are old enough to see it.
    pub(super) fn unmeasured() -> RowMeasures {
        RowMeasures::up_to([Measure::NONE; MAX_BOUNDS])
    }

    /// Adds the roots of `other`, and drops the measures that others dominate.
    pub(super) fn extend(&mut self, other: &RowMeasures) {
        let includes = |outer: &RootMeasures, inner: &RootMeasures| {
            let is_looser = |a: &Measure, b: &Measure| !self.is_exact && a.as_set().is_none() && a.limit() >= b.limit();
            outer.iter().zip(inner).all(|(a, b)| a == b || is_looser(a, b))
        };
        for measures in &other.per_root {
            if !self.per_root.iter().any(|known| includes(known, measures)) {
                self.per_root.retain(|known| !includes(measures, known));
                self.per_root.push(measures.clone());
            }
        }
    }

    pub(super) fn passes(&self, bounds: &BlockBounds) -> bool {
        self.passes_some((bounds, bounds))
    }

    /// Whether the value may count for some bounds between `loosest` and `strictest`.
    pub(super) fn passes_some(&self, (loosest, strictest): (&BlockBounds, &BlockBounds)) -> bool {
        self.per_root.iter().any(|measures| {
            (0..MAX_BOUNDS).all(|at| measures[at].decide(loosest[at], strictest[at]) != Some(false))
                && (!self.is_exact || reaches_bounds(strictest, &limits(measures)))
        })
    }

    /// Whether the value is known to count for all bounds between `loosest` and `strictest`.
    pub(super) fn passes_all(&self, (loosest, strictest): (&BlockBounds, &BlockBounds)) -> bool {
        self.per_root.iter().any(|measures| {
            (0..MAX_BOUNDS).all(|at| measures[at].decide(loosest[at], strictest[at]) == Some(true))
                && (!self.is_exact || reaches_bounds(loosest, &limits(measures)))
        })
    }

    /// The value counts under these bounds, and under all looser bounds.
    pub(super) fn guaranteed_bounds(&self) -> BlockBounds {
        self.per_root.first().filter(|_| !self.is_exact && !self.has_sets()).map_or(NO_BOUNDS, limits)
    }

    fn has_sets(&self) -> bool {
        self.per_root.iter().flatten().any(|measure| measure.as_set().is_some())
    }

    pub(super) fn spilled_bytes(&self) -> usize {
        if self.per_root.spilled() { size_of_val(&self.per_root[..]) } else { 0 }
    }

    pub(super) fn write(&self, writer: &mut Writer) {
        let has_sets = self.has_sets();
        writer.bytes.push(if has_sets { WITH_SETS } else { self.is_exact.into() });
        writer.length(self.per_root.len());
        for measure in self.per_root.iter().flatten() {
            if has_sets { measure.write(writer) } else { writer.write_i64(measure.limit()) }
        }
    }

    pub(super) fn read(reader: &mut Reader<'_>, sets: &SetPool) -> Read<RowMeasures> {
        let kind = reader.take(1)?[0];
        let read = |reader: &mut Reader<'_>| {
            if kind == WITH_SETS { Measure::read(reader, sets) } else { reader.read_i64().map(Measure::UpTo) }
        };
        let per_root = reader.list(|reader| Ok([read(reader)?, read(reader)?, read(reader)?]))?;
        Ok(RowMeasures { is_exact: kind == 1, per_root: per_root.into_iter().collect() })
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
