//! Computes `sum(v)` for any suffix of a series by subtracting two prefix sums, so that all windows share one
//! structure.
//!
//! A sum is printed with the largest *scale* (the number of digits after the point) among its values, which is tracked
//! here too.

use crate::plan::totals::amount::{Amount, Decimal};
use sardonyx_index::cache_lines::prefetch;
use std::ops::Range;

#[derive(Debug)]
struct Summand {
    /// The sum up to and including this value.
    running: Amount,
    scale: u8,
    /// The nearest earlier position with a larger scale.
    finer: Option<u32>,
}

/// A sequence of exact decimals that grows and shrinks only at its end.
#[derive(Debug, Default)]
pub(super) struct PrefixSums {
    summands: Vec<Summand>,
    /// The positions of the negative values, with the running sum of those values alone. Searches need them to bound
    /// the sum of any subset.
    negatives: Vec<(usize, Amount)>,
}

impl PrefixSums {
    fn sum_before(&self, end: usize) -> Amount {
        end.checked_sub(1).map_or(Amount::ZERO, |last| self.summands[last].running)
    }

    fn negative_before(&self, end: usize) -> Amount {
        let count = self.negatives.partition_point(|(at, _)| *at < end);
        count.checked_sub(1).map_or(Amount::ZERO, |last| self.negatives[last].1)
    }

    /// Returns, from the end backwards, the positions whose scale exceeds all later scales.
    fn scale_maxima(&self) -> impl Iterator<Item = usize> {
        let last = self.summands.len().checked_sub(1);
        std::iter::successors(last, |at| self.summands[*at].finer.map(|finer| finer as usize))
    }

    /// Starts loading the last `count` values.
    #[inline]
    pub(super) fn prefetch(&self, count: usize) {
        prefetch(&self.summands[self.summands.len().saturating_sub(count)..]);
    }

    pub(super) fn value(&self, at: usize) -> Decimal {
        Decimal { amount: self.sum_before(at + 1) - self.sum_before(at), scale: self.summands[at].scale }
    }

    pub(super) fn push(&mut self, Decimal { amount, scale }: Decimal) {
        let at = self.summands.len();
        if amount < Amount::ZERO {
            self.negatives.push((at, self.negative_before(at) + amount));
        }
        let finer = self.scale_maxima().find(|at| self.summands[*at].scale > scale).map(|at| at as u32);
        // Most keys never get a second value, so the first allocation is exact.
        self.summands.reserve_exact(usize::from(at == 0));
        self.summands.push(Summand { running: self.sum_before(at) + amount, scale, finer });
    }

    pub(super) fn truncate(&mut self, length: usize) {
        self.summands.truncate(length);
        self.negatives.truncate(self.negatives.partition_point(|(at, _)| *at < length));
    }

    pub(super) fn sum_from(&self, start: usize) -> Amount {
        self.sum_before(self.summands.len()) - self.sum_before(start)
    }

    /// Returns the largest scale from `start` on.
    pub(super) fn scale_from(&self, start: usize) -> u8 {
        self.scale_maxima().take_while(|at| *at >= start).last().map_or(0, |at| self.summands[at].scale)
    }

    pub(super) fn negative_sum(&self, positions: Range<usize>) -> Amount {
        self.negative_before(positions.end) - self.negative_before(positions.start)
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.summands.capacity() * size_of::<Summand>() + self.negatives.capacity() * size_of::<(usize, Amount)>()
    }
}
