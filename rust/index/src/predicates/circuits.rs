//! [Circuits](crate::pattern::Circuit) as they are stored.
//!
//! A signature has its gates once, each gate before those of its parts. Each of its rows has an *operand* for each leaf and
//! branch: the posting that says where the atom holds with the constants of that row.

use super::Posting;
use bytemuck::{Pod, Zeroable};

/// Which nodes count for a context: those so many levels below it, or further below it, or all of the document.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Pod, Zeroable)]
#[repr(transparent)]
pub(crate) struct Reach(u16);

impl Reach {
    const GAP: u16 = 1 << 15;
    /// All nodes of the document, whatever the context is.
    pub(crate) const DOCUMENT: Reach = Reach(u16::MAX);
    /// The context itself.
    pub(crate) const CONTEXT: Reach = Reach(0);

    /// The nodes so many levels below the context; with a gap also those further below. No path has many steps.
    pub(crate) fn new(levels: usize, has_gap: bool) -> Reach {
        Reach(levels as u16 | if has_gap { Reach::GAP } else { 0 })
    }

    /// How far below the context the nodes are, at least.
    #[inline]
    pub(crate) fn levels(self) -> u16 {
        self.0 & !Reach::GAP
    }

    /// Whether they may be further below.
    #[inline]
    pub(crate) fn has_gap(self) -> bool {
        self.0 & Reach::GAP != 0
    }

    /// What another reach has of the nodes that this one has; neither is [`Self::DOCUMENT`].
    #[inline]
    pub(crate) fn then(self, next: Reach) -> Reach {
        Reach::new(usize::from(self.levels() + next.levels()), self.has_gap() || next.has_gap())
    }
}

/// What a gate does, see [`Circuit`](crate::pattern::Circuit).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum GateKind {
    All,
    Any,
    Not,
    Leaf,
    Branch,
    Evaluated,
}

/// One gate of a circuit.
#[derive(Clone, Copy, Debug, Pod, Zeroable)]
#[repr(C)]
pub(crate) struct Gate {
    kind: u16,
    /// Of a leaf or a branch.
    pub(crate) reach: Reach,
    /// The number of its operand, or the expression that it evaluates.
    pub(crate) argument: u32,
    /// The number of the first gate behind those of its parts.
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

    /// Whether it needs the nodes at which its operand was hit.
    #[inline]
    pub(crate) fn is_located(self) -> bool {
        self.kind() == GateKind::Branch || self.kind() == GateKind::Leaf && self.reach != Reach::DOCUMENT
    }
}

/// Where the gates and the operands of one signature are.
#[derive(Clone, Copy, Debug, Pod, Zeroable)]
#[repr(C)]
pub(crate) struct CircuitRecord {
    pub(crate) first_operand: u64,
    pub(crate) signature: u32,
    pub(crate) first_gate: u32,
    /// Operands of each row.
    pub(crate) width: u32,
    /// 1 if a leaf searches a text for a constant, else 0.
    pub(crate) searches: u32,
}

/// The circuits of a segment, borrowed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Circuits<'a> {
    /// By signature.
    pub(crate) records: &'a [CircuitRecord],
    pub(crate) gates: &'a [Gate],
    pub(crate) operands: &'a [Posting],
}

/// The circuit of one signature, borrowed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StoredCircuit<'a> {
    /// The first one is that of the whole query.
    pub(crate) gates: &'a [Gate],
    /// Whether a leaf searches a text for a constant.
    pub(crate) searches: bool,
    operands: &'a [Posting],
    width: usize,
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
            width: record.width as usize,
        })
    }
}

impl<'a> StoredCircuit<'a> {
    /// The operands of the row that has this place among those of the signature.
    #[inline]
    pub(crate) fn operands(&self, place: u32) -> &'a [Posting] {
        &self.operands[place as usize * self.width..][..self.width]
    }

    /// Whether postings leave a part to be evaluated.
    pub(crate) fn evaluates(&self) -> bool {
        self.gates.iter().any(|gate| gate.kind() == GateKind::Evaluated)
    }
}
