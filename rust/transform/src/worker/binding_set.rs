//! Bit sets of bindings, with which a condition is decided for a whole stream at once.

use smallvec::SmallVec;

/// A subset of the bindings of one stream, with one bit for each binding.
///
/// The capacity is fixed at creation, and both operands of a set operation must belong to the same stream. Most streams
/// are short, so the first words are stored inline.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct BindingSet {
    words: SmallVec<u64, 2>,
}

impl BindingSet {
    /// Creates an empty set for a stream of `count` bindings.
    pub(crate) fn empty(count: usize) -> BindingSet {
        BindingSet { words: smallvec::from_elem(0, count.div_ceil(64)) }
    }

    /// Creates the set `from..to` for a stream of `count` bindings.
    pub(crate) fn range(count: usize, from: usize, to: usize) -> BindingSet {
        let mut bits = BindingSet::empty(count);
        let mut binding = from;
        while binding < to {
            let end = to.min((binding / 64 + 1) * 64);
            let length = end - binding;
            let ones = if length == 64 { u64::MAX } else { ((1 << length) - 1) << (binding % 64) };
            bits.words[binding / 64] |= ones;
            binding = end;
        }
        bits
    }

    /// Creates an empty set with the same capacity.
    pub(crate) fn empty_like(&self) -> BindingSet {
        BindingSet { words: smallvec::from_elem(0, self.words.len()) }
    }

    #[inline]
    pub(crate) fn insert(&mut self, binding: usize) {
        self.words[binding / 64] |= 1 << (binding % 64);
    }

    #[inline]
    pub(crate) fn remove(&mut self, binding: usize) {
        self.words[binding / 64] &= !(1 << (binding % 64));
    }

    #[inline]
    pub(crate) fn contains(&self, binding: usize) -> bool {
        self.words[binding / 64] & 1 << (binding % 64) != 0
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.words.iter().all(|word| *word == 0)
    }

    #[inline]
    pub(crate) fn intersect_with(&mut self, other: &BindingSet) {
        for (word, other) in self.words.iter_mut().zip(&other.words) {
            *word &= other;
        }
    }

    #[inline]
    pub(crate) fn union_with(&mut self, other: &BindingSet) {
        for (word, other) in self.words.iter_mut().zip(&other.words) {
            *word |= other;
        }
    }

    #[inline]
    pub(crate) fn subtract(&mut self, other: &BindingSet) {
        for (word, other) in self.words.iter_mut().zip(&other.words) {
            *word &= !other;
        }
    }

    /// Iterates over the bindings in ascending order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = usize> + '_ {
        self.words.iter().enumerate().flat_map(|(word_index, word)| {
            let mut remaining = *word;
            std::iter::from_fn(move || {
                (remaining != 0).then(|| {
                    let bit = remaining.trailing_zeros() as usize;
                    remaining &= remaining - 1;
                    word_index * 64 + bit
                })
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges() {
        for (count, from, to) in [(0, 0, 0), (64, 0, 64), (130, 60, 130), (70, 3, 5), (200, 64, 128), (65, 64, 65)] {
            let bits = BindingSet::range(count, from, to);
            assert_eq!(bits.iter().collect::<Vec<_>>(), (from..to).collect::<Vec<_>>());
            assert_eq!(bits.is_empty(), from == to);
        }
    }
}
