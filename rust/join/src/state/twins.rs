//! A partner that is not later than the left side must not match the left block with the same key, or two heartbeats
//! would answer each other. A *twin* is the tuple which shows that: it is of the left source, and of the partner's document.
//!
//! In a look-back, two documents can answer each other only if they have the same timestamp, so only then do twins count.

use super::State;
use super::tuple::Tuple;
use super::values::TupleId;
use crate::plan::parts::{OperandId, SourceId};
use std::collections::BTreeSet;

/// Whether a tuple is of a source, and of the one document of another tuple.
pub(crate) fn is_twin(tuple: &Tuple, source: SourceId, of: &Tuple) -> bool {
    tuple.source == source && tuple.parts.len() == 1 && tuple.parts[0].document == of.parts[0].document
}

impl State {
    /// The posted twins in a source that share a value of some operands with a partner. The partner itself may be left out.
    pub(crate) fn posted_twins(&self, source: SourceId, partner: &Tuple, operands: &[OperandId]) -> BTreeSet<TupleId> {
        if self.documents[partner.parts[0].document].tuples < 2 {
            return BTreeSet::new();
        }
        let cells = || operands.iter().flat_map(|operand| partner.cells_of(*operand));
        let posted: usize = cells().map(|cell| self.values.postings(cell.value).len()).sum();
        if let Some(siblings) = self.siblings.get(&partner.parts[0].document).filter(|own| own.len() < posted) {
            let shares_value = |own: &Tuple| cells().any(|cell| own.cells.iter().any(|own| own.value == cell.value));
            let is_wanted = |own: &Tuple| is_twin(own, source, partner) && shares_value(own);
            return siblings.iter().copied().filter(|id| self.tuples.get(*id).is_some_and(is_wanted)).collect();
        }
        let tied = cells().flat_map(|cell| self.values.postings(cell.value)).map(|posting| posting.tuple);
        tied.filter(|id| self.heads[*id as usize].time == partner.time && is_twin(&self.tuples[*id], source, partner))
            .collect()
    }
}
