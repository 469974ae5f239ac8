//! Collects the steps of a step group (`plan/pairs/step_groups.rs`) that a new partial match satisfies.

use super::tuple::{NOT_POSTED, Tuple, TupleCell};
use super::values::Values;
use crate::collections::number_sets::{WORD_BITS, count_bits, is_set, set_bits};
use crate::plan::pairs::step_groups::StepNumber;
use crate::plan::parts::{Parts, Reading};
use crate::plan::patterns::measures::Measure;
use smallvec::SmallVec;

/// One bit for each step.
#[derive(Clone, Debug, Default)]
pub(crate) struct StepSet(SmallVec<u64, 2>);

impl StepSet {
    #[inline]
    pub(crate) fn insert(&mut self, number: StepNumber) {
        let word = usize::from(number) / WORD_BITS;
        if self.0.len() <= word {
            self.0.resize(word + 1, 0);
        }
        self.0[word] |= 1 << (usize::from(number) % WORD_BITS);
    }

    pub(crate) fn insert_all(&mut self, other: &StepSet) {
        self.0.resize(self.0.len().max(other.0.len()), 0);
        self.0.iter_mut().zip(&other.0).for_each(|(word, bits)| *word |= bits);
    }

    /// Adds the steps that a measure lists, and returns the steps that were missing.
    pub(crate) fn insert_new(&mut self, steps: &Measure) -> Measure {
        let mut new = StepSet(smallvec::from_elem(0, steps.limit().max(0) as usize / WORD_BITS + 1));
        steps.add_to(&mut new.0);
        new.0.iter_mut().zip(&self.0).for_each(|(word, known)| *word &= !known);
        self.insert_all(&new);
        Measure::from_words(&new.0).unwrap_or(Measure::NONE)
    }

    pub(crate) fn contains(&self, number: StepNumber) -> bool {
        is_set(&self.0, number.into())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn only_step(&self) -> Option<StepNumber> {
        set_bits(self.0.iter().copied()).next().filter(|_| count_bits(&self.0) == 1).map(|number| number as StepNumber)
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        size_of_val(&self.0[..])
    }

    /// Adds the steps to a new partial match, as the measure of its root. An empty set adds nothing.
    pub(crate) fn store_in(&self, tuple: &mut Tuple, parts: &Parts, values: &mut Values) {
        let Some(steps) = Measure::from_words(&self.0) else { return };
        let mut cells = tuple.cells.to_vec();
        for operand in parts.pattern_nodes[tuple.bindings[0].pattern_node].operands.iter().copied() {
            let lists_steps = parts.operands[operand].reading == Reading::Members(0);
            let value = values.acquire_measure(if lists_steps { &steps } else { &Measure::ALL });
            let position = cells.partition_point(|cell| cell.operand < operand);
            cells.insert(position, TupleCell { operand, binding: 0, value, posting: NOT_POSTED });
        }
        tuple.cells = cells.into();
    }
}
