//! A bit set that is cheap to clear after every document.
//!
//! A segment may have millions of postings, of which a document hits few. The set tracks which cache lines it has
//! written, so the cost of clearing depends on the members and hardly on the capacity.

/// Up to 32 neighbouring members, which a [`BitSet`] inserts or tests in one operation. It holds only half of a 64-bit
/// word, because there are many such words and most have few bits.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SparseWord {
    /// Bit `b` of `bits` stands for the member `32 * number + b`.
    number: u32,
    bits: u32,
}

impl SparseWord {
    /// Adds a member to the list `words[start..]`, reusing the last word if the member falls into it.
    pub(crate) fn append(words: &mut Vec<SparseWord>, start: usize, member: u32) {
        let (number, bits) = (member / u32::BITS, 1 << (member % u32::BITS));
        match words[start..].last_mut() {
            Some(last) if last.number == number => last.bits |= bits,
            _ => words.push(SparseWord { number, bits }),
        }
    }

    pub(crate) fn members(self) -> impl Iterator<Item = u32> {
        set_bits(u64::from(self.bits)).map(move |bit| self.number * u32::BITS + bit)
    }

    /// The index and the mask of these members among the 64-bit words of a [`BitSet`].
    #[inline]
    fn as_full_word(self) -> (u32, u64) {
        (self.number / 2, u64::from(self.bits) << (self.number % 2 * u32::BITS))
    }
}

/// The words in a CPU cache line, which are cleared together.
const WORDS_PER_LINE: usize = 8;

/// A reusable set of small integers. It does not grow on insertion, so call [`Self::reserve`] first.
#[derive(Debug, Default)]
pub(crate) struct BitSet {
    words: Vec<u64>,
    /// One bit for each cache line that may have members. Listing each word at its first insertion was rejected,
    /// because it costs an unpredictable branch.
    dirty_lines: Vec<u64>,
}

impl BitSet {
    /// Makes room for members below `size`.
    #[inline]
    pub(crate) fn reserve(&mut self, size: usize) {
        let lines = size.div_ceil(64 * WORDS_PER_LINE);
        if self.words.len() < lines * WORDS_PER_LINE {
            self.words.resize(lines * WORDS_PER_LINE, 0);
            self.dirty_lines.resize(lines.div_ceil(64), 0);
        }
    }

    #[inline]
    fn word_mut(&mut self, number: usize) -> &mut u64 {
        self.dirty_lines[number / (64 * WORDS_PER_LINE)] |= 1 << (number / WORDS_PER_LINE % 64);
        &mut self.words[number]
    }

    /// Returns whether the member is new.
    #[inline]
    pub(crate) fn insert(&mut self, member: u32) -> bool {
        let word = self.word_mut(member as usize / 64);
        let bit = 1 << (member % 64);
        let new = *word & bit == 0;
        *word |= bit;
        new
    }

    #[inline]
    pub(crate) fn insert_word(&mut self, word: SparseWord) {
        let (number, bits) = word.as_full_word();
        *self.word_mut(number as usize) |= bits;
    }

    #[inline]
    pub(crate) fn contains(&self, member: u32) -> bool {
        self.words[member as usize / 64] & 1 << (member % 64) != 0
    }

    /// The intersection of the set with `word`.
    #[inline]
    pub(crate) fn members_in(&self, word: SparseWord) -> impl Iterator<Item = u32> {
        let (number, bits) = word.as_full_word();
        set_bits(self.words[number as usize] & bits).map(move |bit| number * u64::BITS + bit)
    }

    #[inline]
    pub(crate) fn clear(&mut self) {
        for (at, lines) in self.dirty_lines.iter_mut().enumerate() {
            for line in set_bits(std::mem::take(lines)) {
                let start = (at * 64 + line as usize) * WORDS_PER_LINE;
                self.words[start..start + WORDS_PER_LINE].fill(0);
            }
        }
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        (self.words.capacity() + self.dirty_lines.capacity()) * size_of::<u64>()
    }
}

/// The positions of the 1 bits, ascending.
#[inline]
pub(crate) fn set_bits(mut word: u64) -> impl Iterator<Item = u32> + Clone {
    std::iter::from_fn(move || {
        let bit = word.trailing_zeros();
        let has_bit = word != 0;
        word &= word.wrapping_sub(1);
        has_bit.then_some(bit)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn members_are_those_put_in_since_it_was_emptied() {
        let size = 100_000;
        let mut set = BitSet::default();
        set.reserve(size);
        for round in 1..20u32 {
            let mut expected = BTreeSet::new();
            // Cover distant members, adjacent members, and both ends of the range.
            let members = (0..round * 7).map(|at| at * 7919 * round % size as u32);
            for member in members.chain([0, 1, 63, 64, 511, 512, size as u32 - 1]) {
                assert_eq!(set.insert(member), expected.insert(member), "{member}");
            }
            let mut words = Vec::new();
            for member in [31, 32, 40, 4095, 4096] {
                SparseWord::append(&mut words, 0, member);
                expected.insert(member);
            }
            assert_eq!(words.len(), 4);
            words.iter().for_each(|word| set.insert_word(*word));
            assert!((0..size as u32).all(|member| set.contains(member) == expected.contains(&member)));
            for word in words {
                let held: Vec<u32> = set.members_in(word).collect();
                assert!(!held.is_empty() && held.iter().all(|member| expected.contains(member)));
            }
            set.clear();
            assert!((0..size as u32).all(|member| !set.contains(member)));
        }
    }
}
