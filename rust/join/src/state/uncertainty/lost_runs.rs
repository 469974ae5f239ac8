//! Limits a possible loss to the entries of a pattern table that select the lost node.
//!
//! A run is a range of entry numbers. It is recorded as a few aligned blocks of numbers, each with its own subject. A
//! query looks up every block that contains the number of its entry.

use super::possible_losses::{PossibleLoss, PossibleLosses};
use crate::extract::witnesses::Witness;
use crate::plan::population::Population;
use smallvec::{SmallVec, smallvec};
use std::ops::RangeInclusive;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The largest block has 2 to this power numbers.
const MAX_LEVEL: u32 = 62;

/// The subject for the block of 2^`level` numbers that contains `number`. Saved states contain this hash.
fn block_subject(subject: u64, number: i64, level: u32) -> u64 {
    xxh3_64_with_seed([number >> level, level.into()].map(i64::to_le_bytes).as_flattened(), subject)
}

/// The first and the last entry number of a witness, if its source is a table.
fn run_of(population: &Population, witness: &Witness<'_>) -> Option<(i64, i64)> {
    let measure = |operand| witness.values.iter().find(|value| value.operand == operand)?.value.parse::<i64>().ok();
    let [last, complemented_first] = population.run_operands(witness.source)?.map(measure);
    Some((!complemented_first?, last?))
}

/// Returns the subjects that stand for `subject` in the queries which would have seen a witness.
pub(super) fn subjects_for(population: &Population, witness: &Witness<'_>, subject: u64) -> SmallVec<[u64; 1]> {
    let Some((mut first, last)) = run_of(population, witness) else { return smallvec![subject] };
    let mut subjects = SmallVec::new();
    while first <= last {
        let level = (last.abs_diff(first) + 1).ilog2().min(first.trailing_zeros()).min(MAX_LEVEL);
        subjects.push(block_subject(subject, first, level));
        first += 1 << level;
    }
    subjects
}

impl PossibleLosses {
    /// Like [`Self::find`], but also finds the losses of the runs that contain the entry with this number.
    pub(crate) fn find_for_entry(
        &self,
        subject: u64,
        entry: Option<i64>,
        times: &RangeInclusive<i64>,
    ) -> Option<PossibleLoss> {
        let blocks = entry
            .into_iter()
            .flat_map(|number| (0..=MAX_LEVEL).map(move |level| block_subject(subject, number, level)));
        std::iter::once(subject).chain(blocks).find_map(|subject| self.find(subject, times.clone()))
    }
}
