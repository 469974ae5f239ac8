//! Flattens [`Circuit`] trees into arrays of gates, and writes them into a segment.
//!
//! `segment/predicates/circuits.rs` describes the stored form.

use crate::paths::{Reach, TrieNode};
use crate::pattern::{Atom, AtomTest, Circuit};
use crate::segment::image::{ImageWriter, Section};
use crate::segment::predicates::circuits::{CircuitRecord, Gate, GateKind};

/// The gates of one signature in pre-order, with paths resolved to trie nodes.
#[derive(Default)]
pub(super) struct ResolvedCircuit {
    gates: Vec<Gate>,
    /// The atom of each leaf gate and branch gate, indexed by [`Gate::argument`].
    pub(super) operands: Vec<(TrieNode, AtomTest)>,
}

impl ResolvedCircuit {
    /// Flattens a circuit. `resolve` inserts an atom's path into the trie, and returns the trie node and the test.
    pub(super) fn new(circuit: Circuit, resolve: &mut dyn FnMut(Atom) -> (TrieNode, AtomTest)) -> ResolvedCircuit {
        let mut resolved = ResolvedCircuit::default();
        resolved.add(circuit, resolve);
        resolved
    }

    fn add(&mut self, circuit: Circuit, resolve: &mut dyn FnMut(Atom) -> (TrieNode, AtomTest)) {
        let mut with_operand = |kind, atom, reach| {
            self.operands.push(resolve(atom));
            Gate::new(kind, reach, self.operands.len() as u32 - 1)
        };
        let without_operand = |kind, argument| Gate::new(kind, Reach::CONTEXT, argument);
        let (gate, children) = match circuit {
            Circuit::All(children) => (without_operand(GateKind::All, 0), children),
            Circuit::Any(children) => (without_operand(GateKind::Any, 0), children),
            Circuit::Not(child) => (without_operand(GateKind::Not, 0), vec![*child]),
            Circuit::Leaf(atom, reach) => (with_operand(GateKind::Leaf, atom, reach), Vec::new()),
            Circuit::Branch(path, reach, child) => (
                with_operand(GateKind::Branch, Atom { path, value: None, test: AtomTest::Exists }, reach),
                vec![*child],
            ),
            Circuit::Evaluated(expr) => (without_operand(GateKind::Evaluated, expr), Vec::new()),
        };
        let number = self.gates.len();
        self.gates.push(gate);
        children.into_iter().for_each(|child| self.add(child, resolve));
        self.gates[number].end = self.gates.len() as u32;
    }

    /// The operands for which the walk must record the document nodes of each hit.
    pub(super) fn recorded_operands(&self) -> impl Iterator<Item = (TrieNode, AtomTest)> {
        self.gates.iter().filter(|gate| gate.needs_hit_nodes()).map(|gate| self.operands[gate.argument as usize])
    }
}

/// Collects the gates of all signatures. The operands differ by row, and are written with the postings.
#[derive(Default)]
pub(super) struct CircuitWriter {
    records: Vec<CircuitRecord>,
    gates: Vec<Gate>,
}

impl CircuitWriter {
    /// Adds a circuit. Signatures must come in ascending order, because the records are found by binary search.
    pub(super) fn add(&mut self, signature: u32, circuit: &ResolvedCircuit, first_operand: usize) {
        self.records.push(CircuitRecord {
            first_operand: first_operand as u64,
            signature,
            first_gate: self.gates.len() as u32,
            operands_per_row: circuit.operands.len() as u32,
            searches: circuit.operands.iter().any(|(_, test)| matches!(test, AtomTest::Contains(_))).into(),
        });
        self.gates.extend_from_slice(&circuit.gates);
    }

    /// Writes the circuit sections. `cells` maps the builder's cell numbers to the final ones.
    pub(super) fn write(mut self, cells: &[u32], writer: &mut ImageWriter) {
        for gate in self.gates.iter_mut().filter(|gate| gate.kind() == GateKind::Evaluated) {
            gate.argument = cells[gate.argument as usize];
        }
        writer.add(Section::Circuits, self.records);
        writer.add(Section::Gates, self.gates);
    }
}
