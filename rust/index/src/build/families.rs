//! Merges *families*: signatures that differ only in the constants inside their computed values.
//!
//! `price * 1.19 > ?` has one signature for each factor, so that the product is computed once and looked up among the
//! thresholds. If subscribers choose many different factors, the walk would compute many products that serve few rows
//! each. Such a family is merged into one signature, in which the factor is an ordinary column.

use super::builder::{PendingSignature, SegmentBuilder};

/// A family of at most this size is not merged.
const MAX_SEPARATE_SIGNATURES: usize = 4;

/// The slots whose bits are set, ascending.
fn slots_of(bits: u64) -> impl Iterator<Item = usize> {
    (0..u64::BITS as usize).filter(move |slot| bits >> slot & 1 == 1)
}

impl SegmentBuilder {
    /// Moves the rows of each large family into one of its signatures. Returns whether there was such a family.
    pub(super) fn merge_families(&mut self) -> bool {
        let family = |number: &u32| self.signatures[*number as usize].family();
        let has_computed_constants = |number: &u32| !self.signatures[*number as usize].computed_constants.is_empty();
        let mut members: Vec<u32> = (0..self.signatures.len() as u32).filter(has_computed_constants).collect();
        members.sort_by_key(family);
        let mut merged: Vec<(Vec<u32>, u64)> = Vec::new();
        for members in
            members.chunk_by(|a, b| family(a) == family(b)).filter(|members| members.len() > MAX_SEPARATE_SIGNATURES)
        {
            merged.push((members.to_vec(), self.differing_slots(members)));
        }
        if merged.is_empty() {
            return false;
        }
        let mut targets: Vec<u32> = (0..self.signatures.len() as u32).collect();
        for (members, differing) in merged {
            members.iter().for_each(|member| targets[*member as usize] = members[0]);
            self.signatures[members[0] as usize].differing_computed_slots = differing;
        }
        self.rows.iter_mut().for_each(|row| row.signature = targets[row.signature as usize]);
        true
    }

    /// The bit set of the computed slots in which the signatures `members` differ.
    fn differing_slots(&self, members: &[u32]) -> u64 {
        let signature = |number: &u32| -> &PendingSignature { &self.signatures[*number as usize] };
        let first = signature(&members[0]);
        let differs = |at: &usize| {
            members.iter().any(|member| signature(member).computed_constants[*at] != first.computed_constants[*at])
        };
        slots_of(first.computed_slots)
            .enumerate()
            .filter(|(at, _)| differs(at))
            .fold(0, |bits, (_, slot)| bits | 1 << slot)
    }
}
