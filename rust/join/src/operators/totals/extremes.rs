//! Computes `min` and `max` for any range of a series in logarithmic time.

use super::prefix_sums::PrefixSums;
use crate::plan::totals::amount::Amount;

/// A segment tree over the values of a [`PrefixSums`]. It stores only positions, so its owner must push and truncate
/// both together.
#[derive(Debug, Default)]
pub(super) struct Extremes {
    /// Level k has the positions of the smallest and the largest value in each complete block of 2^(k + 1) values.
    levels: Vec<Vec<[u32; 2]>>,
}

impl Extremes {
    /// Returns the positions of the minimum and the maximum in a block of 2^`height` values.
    fn block(&self, height: usize, number: usize) -> [u32; 2] {
        height.checked_sub(1).map_or([number as u32; 2], |level| self.levels[level][number])
    }

    /// Adds the blocks that the new last value, at position `at`, completes.
    pub(super) fn push(&mut self, sums: &PrefixSums, at: usize) {
        let amount = |at: &u32| sums.value(*at as usize).amount;
        for height in 0..at.trailing_ones() as usize {
            let [a, b] = [self.block(height, (at >> height) - 1), self.block(height, at >> height)];
            if self.levels.len() == height {
                self.levels.push(Vec::new());
            }
            self.levels[height]
                .push([std::cmp::min_by_key(a[0], b[0], amount), std::cmp::max_by_key(a[1], b[1], amount)]);
        }
    }

    pub(super) fn truncate(&mut self, length: usize) {
        (1..).zip(&mut self.levels).for_each(|(height, level)| level.truncate(length >> height));
    }

    /// Covers `start..end` with aligned blocks, and returns the extremes of each. The extremes of the range are among
    /// them.
    pub(super) fn candidates(&self, sums: &PrefixSums, mut start: usize, end: usize) -> impl Iterator<Item = Amount> {
        let blocks = std::iter::from_fn(move || {
            let height = end.checked_sub(start)?.checked_ilog2()?.min(start.trailing_zeros()) as usize;
            let block = self.block(height, start >> height);
            start += 1 << height;
            Some(block)
        });
        blocks.flatten().map(|at| sums.value(at as usize).amount)
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.levels.iter().map(|level| size_of_val(level) + level.capacity() * size_of::<[u32; 2]>()).sum()
    }
}
