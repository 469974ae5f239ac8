//! The stored form of [circuits](crate::pattern::Circuit).
//!
//! The nodes of a circuit are *gates*, which are stored once for each signature, in pre-order. Each row has an
//! *operand* for every leaf gate and branch gate: the posting of the gate's atom with that row's constants.

use super::Posting;
use crate::paths::Reach;
use bytemuck::{Pod, Zeroable};

/// The variants of [`Circuit`](crate::pattern::Circuit). The discriminants are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum GateKind {
    All,
    Any,
    Not,
    Leaf,
    Branch,
    Evaluated,
}

/// One node of a circuit. Its descendants follow it directly, up to the gate `end`.
#[derive(Clone, Copy, Debug, Pod, Zeroable)]
#[repr(C)]
pub(crate) struct Gate {
    kind: u16,
    /// Used only by leaves and branches.
    pub(crate) reach: Reach,
    /// The operand number of a leaf or branch, or the expression of an `Evaluated` gate.
    pub(crate) argument: u32,
    pub(crate) end: u32,
}

impl Gate {
    pub(crate) fn new(kind: GateKind, reach: Reach, argument: u32) -> Gate {
        Gate { kind: kind as u16, reach, argument, end: 0 }
    }

    #[inline]
    pub(crate) fn kind(self) -> GateKind {
        match self.kind {
            0 => GateKind::All,
            1 => GateKind::Any,
            2 => GateKind::Not,
            3 => GateKind::Leaf,
            4 => GateKind::Branch,
            _ => GateKind::Evaluated,
        }
    }

    /// Whether the gate needs the document nodes at which its operand was hit.
    #[inline]
    pub(crate) fn needs_hit_nodes(self) -> bool {
        self.kind() == GateKind::Branch || self.kind() == GateKind::Leaf && self.reach != Reach::DOCUMENT
    }
}

/// Locates the gates and operands of one signature.
#[derive(Clone, Copy, Debug, Pod, Zeroable)]
#[repr(C)]
pub(crate) struct CircuitRecord {
    pub(crate) first_operand: u64,
    pub(crate) signature: u32,
    pub(crate) first_gate: u32,
    pub(crate) operands_per_row: u32,
    /// 1 if any leaf is a `contains` test, and otherwise 0.
    pub(crate) searches: u32,
}

/// The circuits of a segment, borrowed from its image.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Circuits<'a> {
    /// Sorted by signature.
    pub(crate) records: &'a [CircuitRecord],
    pub(crate) gates: &'a [Gate],
    pub(crate) operands: &'a [Posting],
}

/// The gates of one signature, and the operands of its rows.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StoredCircuit<'a> {
    /// The root comes first.
    pub(crate) gates: &'a [Gate],
    /// Whether any leaf is a `contains` test.
    pub(crate) searches: bool,
    operands: &'a [Posting],
    operands_per_row: usize,
}

impl<'a> Circuits<'a> {
    /// The circuit of a signature, if it has one.
    #[inline]
    pub(crate) fn of(&self, signature: u32) -> Option<StoredCircuit<'a>> {
        let record = self.records[self.records.binary_search_by_key(&signature, |record| record.signature).ok()?];
        let gates = &self.gates[record.first_gate as usize..];
        Some(StoredCircuit {
            gates: &gates[..gates[0].end as usize],
            searches: record.searches != 0,
            operands: &self.operands[record.first_operand as usize..],
            operands_per_row: record.operands_per_row as usize,
        })
    }
}

impl<'a> StoredCircuit<'a> {
    /// The operands of one row. `row_offset` counts from the signature's first row.
    #[inline]
    pub(crate) fn operands(&self, row_offset: u32) -> &'a [Posting] {
        &self.operands[row_offset as usize * self.operands_per_row..][..self.operands_per_row]
    }

    /// The operand of a leaf or branch for one row.
    #[inline]
    pub(crate) fn operand(&self, row_offset: u32, gate: Gate) -> Posting {
        self.operands[row_offset as usize * self.operands_per_row + gate.argument as usize]
    }

    /// Whether any gate needs the evaluator.
    pub(crate) fn evaluates(&self) -> bool {
        self.gates.iter().any(|gate| gate.kind() == GateKind::Evaluated)
    }
}
