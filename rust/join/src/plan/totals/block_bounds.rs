//! The bounds of a total's block, in the form in which series and their indexes compare them.

use crate::plan::patterns::measures::OMITTED;
use std::sync::Arc;

/// One bound for each threshold and test of the root of a block, by the numbers of their measures.
///
/// All bounds after the last stored one are [`OMITTED`], and the last stored one never is. So blocks that were registered
/// before and after a test was added can be compared, and equal conditions have equal bounds. Clones share their memory.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct BlockBounds(Option<Arc<[i64]>>);

impl BlockBounds {
    pub(crate) fn new(bounds: &[i64]) -> BlockBounds {
        BlockBounds(bounds.iter().rposition(|bound| *bound != OMITTED).map(|last| bounds[..=last].into()))
    }

    #[inline]
    pub(crate) fn as_slice(&self) -> &[i64] {
        self.0.as_deref().unwrap_or_default()
    }

    /// Whether the block has no conditions.
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    #[inline]
    pub(crate) fn get(&self, number: usize) -> i64 {
        self.as_slice().get(number).copied().unwrap_or(OMITTED)
    }

    /// Whether each bound is at least as strict as that of `other`.
    pub(crate) fn reaches(&self, other: &BlockBounds) -> bool {
        other.as_slice().iter().enumerate().all(|(number, bound)| self.get(number) >= *bound)
    }

    pub(crate) fn loosest(&self, other: &BlockBounds) -> BlockBounds {
        self.combine(other, i64::min)
    }

    pub(crate) fn strictest(&self, other: &BlockBounds) -> BlockBounds {
        self.combine(other, i64::max)
    }

    fn combine(&self, other: &BlockBounds, choose: fn(i64, i64) -> i64) -> BlockBounds {
        let numbers = 0..self.as_slice().len().max(other.as_slice().len());
        let chosen = |number| choose(self.get(number), other.get(number));
        match [self, other].into_iter().find(|known| numbers.clone().all(|at| known.get(at) == chosen(at))) {
            Some(known) => known.clone(),
            None => BlockBounds::new(&Vec::from_iter(numbers.map(chosen))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_bounds_count_as_omitted() {
        let short = BlockBounds::new(&[5, OMITTED]);
        let long = BlockBounds::new(&[3, OMITTED, 7]);
        assert_eq!(short, BlockBounds::new(&[5]));
        assert!(BlockBounds::new(&[OMITTED]).is_empty());
        assert_eq!(short.loosest(&long).as_slice(), [3]);
        assert_eq!(short.strictest(&long).as_slice(), [5, OMITTED, 7]);
        assert!(!short.reaches(&long) && !long.reaches(&short));
        assert!(long.reaches(&BlockBounds::default()));
    }
}
