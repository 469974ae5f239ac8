//! Evaluates a circuit on the hit bits alone, for 64 rows at a time.
//!
//! Take `//item[sx:search(title, '(a OR b) -c')]`. If no title has `a` or `b`, the row is rejected. If some title has
//! one of them and no title has `c`, the row is satisfied. Only in the remaining case does it matter which items have
//! which words, and `circuits.rs` then reads the nodes of the hits.

use super::circuits::{ROOT_GATE, children};
use crate::matcher::bit_set::{BitSet, set_bits};
use crate::paths::Reach;
use crate::segment::predicates::circuits::{GateKind, StoredCircuit};

/// What the hit bits prove about one gate, as bit sets over a block of rows. Each set contains the next.
#[derive(Clone, Copy, Default)]
pub(super) struct HitVerdicts {
    /// The gate may hold at some context node.
    pub(super) possible: u64,
    /// The gate holds at some context node, provided that the document has one.
    pub(super) somewhere: u64,
    /// The gate holds at every context node.
    everywhere: u64,
}

/// From 1 to [`RowBlock::ROWS`] candidates of one signature, and the hits of a document.
pub(super) struct RowBlock<'b> {
    pub(super) circuit: StoredCircuit<'b>,
    /// Counted from the signature's first row.
    pub(super) rows: &'b [u32],
    pub(super) hit: &'b BitSet,
    /// False if some hit bits are only assumed, so that a hit proves nothing.
    pub(super) are_hits_certain: bool,
}

impl RowBlock<'_> {
    pub(super) const ROWS: usize = u64::BITS as usize;

    /// The verdicts on the whole filter, whose only context is the document node.
    pub(super) fn verdicts(&self) -> HitVerdicts {
        self.of_gate(ROOT_GATE, u64::MAX >> (Self::ROWS - self.rows.len()))
    }

    /// The verdicts on the gate `at`. They contain only rows of the set `asked`.
    fn of_gate(&self, at: usize, asked: u64) -> HitVerdicts {
        if asked == 0 {
            return HitVerdicts::default();
        }
        let (gate, children) = (self.circuit.gates[at], children(at, |at| self.circuit.gates[at].end));
        let is_hit = |row: u32| self.hit.contains(self.circuit.operand(row, gate));
        // The path of a leaf or branch starts with the path of its context, so each hit lies at some context node.
        let from_hits = |possible: u64, proven: u64| {
            let somewhere = if self.are_hits_certain { proven } else { 0 };
            HitVerdicts { possible, somewhere, everywhere: if gate.reach == Reach::DOCUMENT { somewhere } else { 0 } }
        };
        match gate.kind() {
            GateKind::Leaf => {
                let hit = set_bits(asked).fold(0, |hit, bit| hit | u64::from(is_hit(self.rows[bit as usize])) << bit);
                from_hits(hit, hit)
            }
            GateKind::Branch => {
                // All rows have the same branches.
                let below = self.of_gate(at + 1, if is_hit(0) { asked } else { 0 });
                from_hits(below.possible, below.somewhere)
            }
            GateKind::All => {
                children.fold(HitVerdicts { possible: asked, somewhere: asked, everywhere: asked }, |all, child| {
                    let next = self.of_gate(child, all.possible);
                    HitVerdicts {
                        possible: next.possible,
                        somewhere: all.somewhere & next.everywhere | all.everywhere & next.somewhere,
                        everywhere: all.everywhere & next.everywhere,
                    }
                })
            }
            GateKind::Any => children.fold(HitVerdicts::default(), |any, child| {
                let next = self.of_gate(child, asked & !any.somewhere);
                HitVerdicts {
                    possible: any.possible | next.possible,
                    somewhere: any.somewhere | next.somewhere,
                    everywhere: any.everywhere | next.everywhere,
                }
            }),
            GateKind::Not => {
                let negated = self.of_gate(at + 1, asked);
                let everywhere = asked & !negated.possible;
                HitVerdicts { possible: asked & !negated.everywhere, somewhere: everywhere, everywhere }
            }
            GateKind::Evaluated => HitVerdicts { possible: asked, ..HitVerdicts::default() },
        }
    }
}
