//! Finds *twins*, which keep two documents of the same kind from answering each other.
//!
//! If a window includes equal or earlier timestamps, two heartbeats could each count as the reply to the other. So a
//! partner that is not later than the left tuple must not itself match the left block with the same key. A twin is the
//! evidence of such a match: a tuple of the left source from the partner's document.
//!
//! In a look-back (`PRECEDED BY`), two documents can answer each other only at equal timestamps, so twins count only
//! there. If `WHERE` compares the two sides, it tells the roles apart. A twin then counts only if the two documents would
//! answer each other, and their ids are in the wrong order (`TwinRule`).

use super::tuple::Tuple;
use crate::ids::TupleId;
use crate::plan::parts::{OperandId, SourceId};
use crate::plan::population::Population;
use crate::state::State;
use smallvec::SmallVec;
use std::cmp::Ordering;
use std::collections::BTreeSet;

/// A document with this many tuples is too large to scan for each pair.
const CROWDED_TUPLES: usize = 64;

/// The operands of a source with more pattern nodes are not looked up separately.
const MAX_PATTERN_NODES: usize = 16;

/// Whether `tuple` belongs to the left `source` and comes from the document of `partner`. The caller compares the keys.
///
/// An older copy of a repeated document does not count, because its numbers of variants may have been reused since.
pub(crate) fn is_twin(tuple: &Tuple, source: SourceId, partner: &Tuple) -> bool {
    tuple.source == source
        && tuple.roots.len() == 1
        && tuple.roots[0].document == partner.roots[0].document
        && tuple.version >= partner.version
}

impl State {
    /// Compares the ids of the last documents of two tuples, and then their streams. The documents of a partial match
    /// compare as equal if the last of them is not the latest.
    pub(crate) fn id_order(&self, left: &Tuple, right: &Tuple) -> Ordering {
        let [first, second] = [left, right].map(|tuple| &self.documents[tuple.roots[tuple.roots.len() - 1].document]);
        if first.time < left.time {
            Ordering::Equal
        } else {
            (&first.id, &first.stream).cmp(&(&second.id, &second.stream))
        }
    }

    /// Returns the stored twins that share a value of `operands` with `partner`. The partner itself may be left out.
    /// Scans the document's tuples or the posting lists, whichever is shorter.
    pub(crate) fn posted_twins(
        &self,
        population: &Population,
        source: SourceId,
        partner: &Tuple,
        operands: &[OperandId],
    ) -> BTreeSet<TupleId> {
        if self.documents[partner.roots[0].document].tuple_count < 2 {
            return BTreeSet::new();
        }
        let cells = || operands.iter().flat_map(|operand| partner.cells_of(*operand));
        let parts = population.parts();
        let is_crowded = self.documents[partner.roots[0].document].tuple_count as usize >= CROWDED_TUPLES;
        let nodes = parts.sources.get(source).filter(|_| is_crowded).map(|source| &source.pattern_nodes);
        let left_operands: Option<SmallVec<OperandId, 8>> =
            nodes.filter(|nodes| nodes.len() <= MAX_PATTERN_NODES).map(|nodes| {
                let all = nodes.iter().flat_map(|id| &parts.pattern_nodes[*id].operands);
                all.copied().filter(|id| parts.operands[*id].is_joined()).collect()
            });
        let postings = |value| match &left_operands {
            Some(operands) => self.postings_under(value, operands.iter()),
            None => self.values.postings(value).into(),
        };
        let lists: SmallVec<_, 2> = cells().map(|cell| postings(cell.value)).collect();
        let posted: usize = lists.iter().map(|list| list.len()).sum();
        if let Some(siblings) = self.siblings.get(&partner.roots[0].document).filter(|siblings| siblings.len() < posted)
        {
            let shares_value = |sibling: &Tuple| {
                cells().any(|cell| sibling.cells.iter().any(|sibling_cell| sibling_cell.value == cell.value))
            };
            let is_wanted = |sibling: &Tuple| is_twin(sibling, source, partner) && shares_value(sibling);
            return siblings.iter().copied().filter(|id| self.tuples.get(*id).is_some_and(is_wanted)).collect();
        }
        let tied = lists.iter().flat_map(|list| list.iter()).map(|posting| posting.tuple);
        tied.filter(|id| self.heads[*id as usize].time == partner.time && is_twin(&self.tuples[*id], source, partner))
            .collect()
    }
}
