//! Ranges that enclose texts in the order of their code points, which is also the order of their UTF-8 bytes.

use super::intervals::Interval;
use std::sync::Arc;

/// Texts that differ only after so many bytes cannot be told apart.
const MAX_BYTES: usize = 128;

#[derive(Clone, Debug)]
pub(super) struct TextRange {
    min: Arc<[u8]>,
    max: Arc<[u8]>,
}

impl TextRange {
    pub(super) fn of(text: &str) -> TextRange {
        let min: Arc<[u8]> = text.as_bytes()[..text.len().min(MAX_BYTES)].into();
        // No byte of UTF-8 is as large as `u8::MAX`.
        let max = if text.len() > MAX_BYTES { min.iter().copied().chain([u8::MAX]).collect() } else { min.clone() };
        TextRange { min, max }
    }

    pub(super) fn union(&self, other: &TextRange) -> TextRange {
        TextRange { min: Ord::min(&self.min, &other.min).clone(), max: Ord::max(&self.max, &other.max).clone() }
    }

    /// Encloses the results of `compare` for a text of each range.
    pub(super) fn compare(&self, other: &TextRange) -> Interval {
        let [min, max] = [self.min.cmp(&other.max), self.max.cmp(&other.min)].map(|order| f64::from(order as i8));
        Interval::between(min, max)
    }

    /// Includes the counters of both `Arc`s.
    pub(super) fn memory_bytes(&self) -> usize {
        self.min.len() + self.max.len() + 32
    }
}
