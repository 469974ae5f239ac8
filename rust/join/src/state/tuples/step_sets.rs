//! The steps of a step group (`plan/pairs/step_groups.rs`) that a partial match satisfies.
//!
//! The set is a bitmap. A tuple stores it as a value at its root, so equal sets exist once, and are saved and packed
//! like other values.

use super::tuple::{NOT_POSTED, Tuple, TupleCell};
use super::values::Values;
use crate::collections::point_sets::PointSet;
use crate::plan::pairs::step_groups::StepNumber;
use crate::plan::parts::{OperandId, Parts, Reading};
use crate::plan::patterns::bounds::measure_text;
use crate::plan::query::QueryKey;
use crate::plan::tables::run_measures;
use smallvec::SmallVec;
use std::ops::RangeInclusive;

/// The first byte of a stored set. The number of its first word follows in two bytes, and then its words.
const KEY_TAG: u8 = 2;
const WORD_BITS: StepNumber = 128;

/// A set that is being collected. Its first and last words are not zero.
#[derive(Clone, Debug, Default)]
pub(crate) struct StepSet {
    first_word: StepNumber,
    words: SmallVec<[u128; 1]>,
}

impl StepSet {
    #[inline]
    pub(crate) fn insert(&mut self, number: StepNumber) {
        *self.word_mut(number / WORD_BITS) |= 1 << (number % WORD_BITS);
    }

    pub(crate) fn insert_all(&mut self, other: &StepSet) {
        (other.first_word..).zip(&other.words).for_each(|(word, bits)| *self.word_mut(word) |= bits);
    }

    pub(crate) fn contains(&self, number: StepNumber) -> bool {
        let position = usize::from((number / WORD_BITS).wrapping_sub(self.first_word));
        self.words.get(position).is_some_and(|bits| *bits & (1_u128 << (number % WORD_BITS)) != 0)
    }

    #[inline]
    fn word_mut(&mut self, word: StepNumber) -> &mut u128 {
        if self.words.is_empty() {
            self.first_word = word;
        } else if word < self.first_word {
            self.words.insert_many(0, (word..self.first_word).map(|_| 0));
            self.first_word = word;
        }
        let position = usize::from(word - self.first_word);
        if position >= self.words.len() {
            self.words.resize(position + 1, 0);
        }
        &mut self.words[position]
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        size_of_val(&self.words[..])
    }

    /// The first and the last number, unless the set is empty.
    pub(crate) fn ends(&self) -> Option<(StepNumber, StepNumber)> {
        let first = self.first_word * WORD_BITS + self.words.first()?.trailing_zeros() as StepNumber;
        let last_word = self.first_word + self.words.len() as StepNumber - 1;
        Some((first, last_word * WORD_BITS + self.words.last()?.ilog2() as StepNumber))
    }

    /// Splits the set at its wide gaps. Indexes know only the ends of a set, so this limits the queries that they find
    /// in vain.
    pub(crate) fn clusters(&self) -> impl Iterator<Item = StepSet> {
        let mut next_word = self.first_word;
        self.words.split(|bits| *bits == 0).filter_map(move |words| {
            let first_word = next_word;
            next_word += words.len() as StepNumber + 1;
            (!words.is_empty()).then(|| StepSet { first_word, words: words.into() })
        })
    }

    /// Adds the set and its ends to a new partial match. An empty set adds nothing.
    pub(crate) fn store_in(&self, tuple: &mut Tuple, parts: &Parts, values: &mut Values) {
        let Some((first, last)) = self.ends() else { return };
        let mut key = Vec::with_capacity(3 + self.memory_bytes());
        key.push(KEY_TAG);
        key.extend(self.first_word.to_le_bytes());
        self.words.iter().for_each(|bits| key.extend_from_slice(&bits.to_le_bytes()));
        let (measures, mut cells) = (run_measures(first.into(), last.into()), tuple.cells.to_vec());
        for operand in parts.pattern_nodes[tuple.bindings[0].pattern_node].operands.iter().copied() {
            let value = match parts.operands[operand].reading {
                Reading::Measure(number) => values.acquire(&measure_text(measures[number as usize])),
                _ => values.acquire_key(&key),
            };
            let position = cells.partition_point(|cell| cell.operand < operand);
            cells.insert(position, TupleCell { operand, binding: 0, value, posting: NOT_POSTED });
        }
        tuple.cells = cells.into();
    }
}

/// A view of a stored set.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct StoredSteps<'v> {
    first: usize,
    bits: &'v [u8],
}

impl StoredSteps<'_> {
    #[inline]
    pub(crate) fn contains(&self, number: StepNumber) -> bool {
        let position = usize::from(number).wrapping_sub(self.first);
        self.bits.get(position / 8).is_some_and(|byte| byte & (1 << (position % 8)) != 0)
    }

    /// The points whose coordinate on `axis` is one of the steps.
    pub(crate) fn on_axis(&self, axis: usize) -> PointSet {
        PointSet::Bitmap { axis: axis as u32, first: self.first as u32, bits: self.bits.into() }
    }

    /// The numbers from the first to the last member.
    pub(crate) fn span(&self) -> Option<RangeInclusive<StepNumber>> {
        let mut bytes = self.bits.iter().enumerate().filter(|(_, byte)| **byte != 0);
        let (low, high) = (bytes.clone().next()?, bytes.next_back()?);
        let number = |position: usize, bit: u32| (self.first + 8 * position + bit as usize) as StepNumber;
        Some(number(low.0, low.1.trailing_zeros())..=number(high.0, high.1.ilog2()))
    }
}

impl Tuple {
    /// The set is empty in a tuple of a removed source, whose ids have been reused.
    #[inline]
    pub(crate) fn steps<'v>(&self, operand: OperandId, values: &'v Values) -> StoredSteps<'v> {
        match self.cells_of(operand).next().map(|cell| values.key(cell.value)) {
            Some([KEY_TAG, low, high, bits @ ..]) => {
                StoredSteps { first: usize::from(u16::from_le_bytes([*low, *high])) * usize::from(WORD_BITS), bits }
            }
            _ => StoredSteps::default(),
        }
    }

    /// Whether this left tuple of a query is a partial match only for other steps of its group.
    #[inline]
    pub(crate) fn lacks_previous_step(&self, query: &QueryKey, values: &Values) -> bool {
        query.after.is_some_and(|step| !self.steps(step.steps_operand, values).contains(step.number))
    }
}
