//! Compiles [circuits](Circuit) to gates, and collects those of a segment under construction.

use super::image::{ImageWriter, Section};
use crate::paths::TrieNode;
use crate::pattern::{Atom, AtomTest, Circuit};
use crate::predicates::circuits::{CircuitRecord, Gate, GateKind, Reach};

/// The circuit of one signature, with the paths as trie nodes.
#[derive(Default)]
pub(super) struct PlannedCircuit {
    gates: Vec<Gate>,
    /// The atom of each operand.
    pub(super) operands: Vec<(TrieNode, AtomTest)>,
}

impl PlannedCircuit {
    /// `place` gives the trie node of an atom, with its test.
    pub(super) fn new(circuit: Circuit, place: &mut dyn FnMut(Atom) -> (TrieNode, AtomTest)) -> PlannedCircuit {
        let mut planned = PlannedCircuit::default();
        planned.add(circuit, place);
        planned
    }

    fn add(&mut self, circuit: Circuit, place: &mut dyn FnMut(Atom) -> (TrieNode, AtomTest)) {
        let mut with_operand = |kind, atom, reach| {
            self.operands.push(place(atom));
            Gate::new(kind, reach, self.operands.len() as u32 - 1)
        };
        let plain = |kind, argument| Gate::new(kind, Reach::CONTEXT, argument);
        let (gate, parts) = match circuit {
            Circuit::All(parts) => (plain(GateKind::All, 0), parts),
            Circuit::Any(parts) => (plain(GateKind::Any, 0), parts),
            Circuit::Not(part) => (plain(GateKind::Not, 0), vec![*part]),
            Circuit::Leaf(atom, reach) => (with_operand(GateKind::Leaf, atom, reach), Vec::new()),
            Circuit::Branch(path, reach, part) => {
                (with_operand(GateKind::Branch, Atom { path, value: None, test: AtomTest::Exists }, reach), vec![*part])
            }
            Circuit::Evaluated(expr) => (plain(GateKind::Evaluated, expr), Vec::new()),
        };
        let number = self.gates.len();
        self.gates.push(gate);
        parts.into_iter().for_each(|part| self.add(part, place));
        self.gates[number].end = self.gates.len() as u32;
    }

    /// The operands of which it matters where in a document they hold.
    pub(super) fn located(&self) -> impl Iterator<Item = (TrieNode, AtomTest)> {
        self.gates.iter().filter(|gate| gate.is_located()).map(|gate| self.operands[gate.argument as usize])
    }
}

/// The circuits of a segment under construction; their operands are among its [postings](super::postings::Postings).
#[derive(Default)]
pub(super) struct CircuitTable {
    records: Vec<CircuitRecord>,
    gates: Vec<Gate>,
}

impl CircuitTable {
    /// Adds the circuit of a signature; to be called in ascending order of signatures.
    pub(super) fn add(&mut self, signature: u32, circuit: &PlannedCircuit, first_operand: usize) {
        self.records.push(CircuitRecord {
            first_operand: first_operand as u64,
            signature,
            first_gate: self.gates.len() as u32,
            width: circuit.operands.len() as u32,
            searches: circuit.operands.iter().any(|(_, test)| matches!(test, AtomTest::Contains(_))).into(),
        });
        self.gates.extend_from_slice(&circuit.gates);
    }

    /// Writes all of them; `cells` has the final number of each cell of the builder.
    pub(super) fn write(mut self, cells: &[u32], writer: &mut ImageWriter) {
        for gate in self.gates.iter_mut().filter(|gate| gate.kind() == GateKind::Evaluated) {
            gate.argument = cells[gate.argument as usize];
        }
        writer.add(Section::Circuits, self.records);
        writer.add(Section::Gates, self.gates);
    }
}
