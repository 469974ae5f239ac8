//! Records which block thresholds a value of a series passes.
//!
//! Totals on `/payment[amount > 50]` and `/payment[amount > 90]` share a series. So each value keeps the measures of
//! its root, and counts only for the totals whose bounds those measures reach.

use crate::collections::number_sets::{NumberSet, SetPool};
use crate::plan::patterns::measures::Measure;
use crate::plan::totals::block_bounds::BlockBounds;
use sardonyx_index::bytes::{Read, Reader, Writer};
use smallvec::SmallVec;

/// The measures of the root of a total's block, by their numbers. All further measures are [`Measure::NONE`], and the
/// last stored one never is.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RootMeasures(SmallVec<Measure, 2>);

impl FromIterator<Measure> for RootMeasures {
    fn from_iter<I: IntoIterator<Item = Measure>>(measures: I) -> RootMeasures {
        let mut measures = SmallVec::from_iter(measures);
        while measures.last() == Some(&Measure::NONE) {
            measures.pop();
        }
        measures.shrink_to_fit();
        RootMeasures(measures)
    }
}

impl RootMeasures {
    #[inline]
    fn get(&self, number: usize) -> &Measure {
        self.0.get(number).unwrap_or(&Measure::NONE)
    }

    pub(super) fn admit(&self, bounds: &BlockBounds) -> bool {
        self.decisions((bounds, bounds)).all(|decision| decision == Some(true))
    }

    /// Whether no bound exceeds the limit of its measure.
    pub(super) fn reach(&self, bounds: &BlockBounds) -> bool {
        bounds.as_slice().iter().enumerate().all(|(number, bound)| self.get(number).limit() >= *bound)
    }

    pub(super) fn limits(&self) -> BlockBounds {
        BlockBounds::new(&Vec::from_iter(self.0.iter().map(Measure::limit)))
    }

    /// For each measure, whether it admits all bounds between `loosest` and `strictest` or none; see [`Measure::decide`].
    #[inline]
    fn decisions(&self, (loosest, strictest): (&BlockBounds, &BlockBounds)) -> impl Iterator<Item = Option<bool>> {
        let numbered = strictest.as_slice().iter().enumerate();
        numbered.map(|(number, high)| self.get(number).decide(loosest.get(number), *high))
    }

    fn spilled_bytes(&self) -> usize {
        if self.0.spilled() { size_of_val(&self.0[..]) } else { 0 }
    }
}

/// The measures of one value. The value counts if any of its roots passes all bounds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RowMeasures {
    /// There is usually one root, but nested roots can share the aggregated node.
    per_root: SmallVec<RootMeasures, 1>,
    /// Whether the value counts only for bounds that equal the measures. A restored series may have a copy of the value for
    /// each threshold, and each total must count just its own copy.
    is_exact: bool,
}

impl RowMeasures {
    pub(super) fn up_to(measures: RootMeasures) -> RowMeasures {
        RowMeasures { per_root: SmallVec::from([measures]), is_exact: false }
    }

    pub(crate) fn new(per_root: Vec<RootMeasures>, is_exact: bool) -> RowMeasures {
        RowMeasures { per_root: per_root.into_iter().collect(), is_exact }
    }

    pub(crate) fn exactly(bounds: &BlockBounds) -> RowMeasures {
        let measures = bounds.as_slice().iter().copied().map(Measure::UpTo).collect();
        RowMeasures { per_root: SmallVec::from([measures]), is_exact: true }
    }

    /// For a value that was stored without measures. Only subscriptions without bounds are old enough to see it.
    pub(super) fn unmeasured() -> RowMeasures {
        RowMeasures::up_to(RootMeasures::default())
    }

    /// Adds the roots of `other`, and drops the measures that others dominate.
    pub(super) fn extend(&mut self, other: &RowMeasures) {
        let includes = |outer: &RootMeasures, inner: &RootMeasures| {
            let is_looser = |a: &Measure, b: &Measure| !self.is_exact && a.as_set().is_none() && a.limit() >= b.limit();
            let mut pairs = (0..outer.0.len().max(inner.0.len())).map(|number| (outer.get(number), inner.get(number)));
            pairs.all(|(a, b)| a == b || is_looser(a, b))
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
            measures.decisions((loosest, strictest)).all(|decision| decision != Some(false))
                && (!self.is_exact || strictest.reaches(&measures.limits()))
        })
    }

    /// Whether the value is known to count for all bounds between `loosest` and `strictest`.
    pub(super) fn passes_all(&self, (loosest, strictest): (&BlockBounds, &BlockBounds)) -> bool {
        self.per_root.iter().any(|measures| {
            measures.decisions((loosest, strictest)).all(|decision| decision == Some(true))
                && (!self.is_exact || loosest.reaches(&measures.limits()))
        })
    }

    /// Whether the value counts for hardly any of the variants between `loosest` and `strictest`.
    pub(super) fn passes_few(&self, (loosest, strictest): (&BlockBounds, &BlockBounds)) -> bool {
        self.per_root.iter().all(|measures| {
            let mut numbered = measures.0.iter().enumerate();
            numbered.any(|(number, measure)| {
                loosest.get(number) < strictest.get(number) && measure.as_set().is_some_and(NumberSet::is_sparse)
            })
        })
    }

    /// Returns bounds under which the value counts, as it does under all looser bounds. They are no stricter than `known`.
    pub(super) fn guaranteed_bounds(&self, known: Option<BlockBounds>) -> BlockBounds {
        let Some(measures) = self.per_root.first().filter(|_| !self.is_exact && !self.has_sets()) else {
            return BlockBounds::default();
        };
        match known {
            Some(known) if measures.reach(&known) => known,
            Some(known) => known.loosest(&measures.limits()),
            None => measures.limits(),
        }
    }

    fn has_sets(&self) -> bool {
        self.per_root.iter().flat_map(|measures| &measures.0).any(|measure| measure.as_set().is_some())
    }

    pub(super) fn spilled_bytes(&self) -> usize {
        let roots = if self.per_root.spilled() { size_of_val(&self.per_root[..]) } else { 0 };
        roots + self.per_root.iter().map(RootMeasures::spilled_bytes).sum::<usize>()
    }

    pub(super) fn write(&self, writer: &mut Writer) {
        writer.bytes.push(self.is_exact.into());
        writer.length(self.per_root.len());
        for measures in &self.per_root {
            writer.length(measures.0.len());
            measures.0.iter().for_each(|measure| measure.write(writer));
        }
    }

    pub(super) fn read(reader: &mut Reader<'_>, sets: &SetPool) -> Read<RowMeasures> {
        let is_exact = reader.take(1)?[0] != 0;
        let per_root = reader.list(|reader| reader.list(|reader| Measure::read(reader, sets)))?;
        Ok(RowMeasures::new(per_root.into_iter().map(RootMeasures::from_iter).collect(), is_exact))
    }
}
