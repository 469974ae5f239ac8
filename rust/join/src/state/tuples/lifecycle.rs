//! Creates, stores and removes tuples, and keeps the inverted index and the memory counts consistent.
//!
//! A new tuple holds references to its values and its class, but other tuples cannot find it yet. After it has been
//! joined, it is either stored, which adds its postings, or discarded.

use super::tuple::{BlockRoot, DocumentId, NOT_POSTED, Tuple, TupleCell, TupleHead};
use super::values::Posting;
use crate::extract::value_text::ValueText;
use crate::extract::witnesses::{Binding, Witness, WitnessValue};
use crate::ids::TupleId;
use crate::plan::budget::{Payer, ResourceBudget};
use crate::plan::parts::{Operand, SourceId};
use crate::plan::patterns::verbatim::VERBATIM_MARK;
use crate::plan::population::Population;
use crate::plan::streams::flows::last_origin;
use crate::state::State;
use crate::state::admission::ArrivedDocument;
use smallvec::SmallVec;

/// The cost of interning one value, in budget units.
const VALUE_COST: u64 = 20;
/// A special expiry time for a tuple that gets no postings, so that no other tuple finds it. Late documents that only
/// absences may see are stored like this.
pub(crate) const WITHOUT_POSTINGS: i64 = i64::MIN + 1;

impl State {
    /// Creates a tuple from saved or packed data. The caller has acquired the values of `cells`.
    #[allow(clippy::too_many_arguments)] // The arguments are the fields of a tuple.
    pub(crate) fn restored_tuple(
        &mut self,
        population: &Population,
        source: SourceId,
        version: u64,
        time: i64,
        parts: SmallVec<BlockRoot, 1>,
        bindings: Vec<Binding>,
        mut cells: Vec<TupleCell>,
    ) -> Tuple {
        let order = |cell: &TupleCell| (cell.operand, cell.value, cell.binding);
        cells.sort_unstable_by_key(order);
        // Several stored operands can stand for the same current operands.
        cells.dedup_by(|cell, kept| {
            let is_repeated = order(cell) == order(kept);
            if is_repeated {
                self.values.release(cell.value);
            }
            is_repeated
        });
        self.last_serial += 1;
        Tuple {
            source,
            class: self.classes.acquire((source, irregular_slots(population, &bindings))),
            version,
            since: 0,
            time,
            serial: self.last_serial,
            roots: parts,
            bindings: bindings.into(),
            cells: cells.into(),
        }
    }

    /// Creates a tuple from a witness. Values that the budget cannot pay for are left out.
    pub(crate) fn tuple_from_witness(
        &mut self,
        population: &Population,
        arrived: &ArrivedDocument<'_>,
        witness: &Witness<'_>,
        document: DocumentId,

        remaining: &mut ResourceBudget,
    ) -> Tuple {
        let mut bindings = self.binding_pool.take(witness.bindings.len());
        bindings.extend_from_slice(&witness.bindings);
        let mut cells = self.cell_pool.take(witness.values.len());
        for found @ WitnessValue { operand, binding, value } in &witness.values {
            let Some(Operand { pattern_node, .. }) = population.parts().operands.get(*operand) else {
                continue;
            };

            if !remaining.charge(Payer::PatternNode(*pattern_node), VALUE_COST) {
                continue;
            }
            if value.starts_with(VERBATIM_MARK) {
                self.unreadable.check(population, witness, found, arrived.time);
            }
            let value = match value {
                ValueText::Set(_) => self.values.acquire_measure(&value.measure()),
                text => self.values.acquire(text),
            };
            cells.push(TupleCell { operand: *operand, binding: *binding, value, posting: NOT_POSTED });
        }
        cells.sort_unstable_by_key(|cell| (cell.operand, cell.value, cell.binding));
        let part = BlockRoot {
            document,
            root: witness.bindings[0].node,
            text: witness.text.clone(),
            name_hash: self.documents[document].name_hash,
        };
        self.last_serial += 1;
        Tuple {
            source: witness.source,
            class: self.classes.acquire((witness.source, irregular_slots(population, &witness.bindings))),
            version: arrived.version,
            since: 0,
            time: arrived.time,
            serial: self.last_serial,
            roots: SmallVec::from([part]),
            bindings: bindings.into(),
            cells: cells.into(),
        }
    }

    /// Creates the tuple of a partial match, whose `cells` share the values of other tuples.
    pub(crate) fn partial_match_tuple(
        &mut self,
        source: SourceId,
        parts: SmallVec<BlockRoot, 1>,
        version: u64,
        time: i64,
        bindings: Vec<Binding>,
        mut cells: Vec<TupleCell>,
    ) -> Tuple {
        cells.iter().for_each(|cell| self.values.add_reference(cell.value));
        cells.sort_unstable_by_key(|cell| (cell.operand, cell.value, cell.binding));
        self.last_serial += 1;
        Tuple {
            source,
            class: self.classes.acquire((source, [].into())),
            version,
            since: 0,
            time,
            serial: self.last_serial,
            roots: parts,
            bindings: bindings.into(),
            cells: cells.into(),
        }
    }

    /// Releases the values and the class of a tuple that is not stored.
    pub(crate) fn discard(&mut self, tuple: Tuple) {
        if !self.deferred.is_empty() {
            self.deferred.remove(&tuple);
        }
        if !self.uncertain.is_empty() {
            self.uncertain.remove(&tuple.serial);
        }
        tuple.cells.iter().for_each(|cell| self.values.release(cell.value));
        self.classes.release(tuple.class);
        self.binding_pool.recycle(tuple.bindings);
        self.cell_pool.recycle(tuple.cells);
    }

    /// The watermark of the slowest reader of a source's origin.
    pub(crate) fn retained_from(&self, population: &Population, source: SourceId) -> i64 {
        self.watermarks.slowest_reader(self.watermarks.slot(last_origin(population, source))).unwrap_or(i64::MIN)
    }

    /// Stores a tuple until the watermark passes `until`. Each distinct pair of a compared operand and a value gets one
    /// posting.
    pub(crate) fn store_until(&mut self, population: &Population, mut tuple: Tuple, until: i64) -> TupleId {
        let parts = population.parts();
        let (bytes, serial, time) = (tuple.stored_bytes(), tuple.serial, tuple.time);
        self.shared_texts.count(&tuple, true);
        self.partial_match_bytes += tuple.partial_match_bytes();
        let head = TupleHead {
            time,
            version: tuple.version,
            class: tuple.class,
            search_stamp: 0,
            edges: 0,
            name_hash: if tuple.roots.len() == 1 { tuple.roots[0].name_hash } else { 0 },
        };
        tuple.roots.iter().for_each(|root| self.documents[root.document].tuple_count += 1);
        // The tuple is inserted first, because its postings need its id.
        let mut cells = std::mem::take(&mut tuple.cells);
        let id = self.tuples.insert(tuple);
        if self.heads.len() <= id as usize {
            self.heads.resize(id as usize + 1, TupleHead::default());
        }
        self.heads[id as usize] = head;
        let mut before = None;
        for cell in &mut cells {
            let is_first = before != Some((cell.operand, cell.value)) && until != WITHOUT_POSTINGS;
            before = Some((cell.operand, cell.value));
            if is_first && parts.operands.get(cell.operand).is_some_and(|operand| operand.is_joined()) {
                cell.posting = self.values.add_posting(cell.value, Posting { operand: cell.operand, tuple: id });
                self.on_posting_added(cell.value, cell.operand, &head, (id, serial));
            }
        }
        self.tuples[id].cells = cells;
        if let [root] = &self.tuples[id].roots[..]
            && !self.siblings.is_empty()
            && let Some(siblings) = self.siblings.get_mut(&root.document)
        {
            siblings.push(id);
        }
        if !self.deferred.is_empty() {
            self.deferred.set_tuple_id(serial, id);
        }
        self.recent.push(id);
        self.stored_bytes += bytes;
        self.max_tuple_time = self.max_tuple_time.max(time);
        self.has_hidden_tuples |= self.tuples[id].since > 0;
        if until < i64::MAX {
            self.expiry.push(self.watermarks.slot(last_origin(population, self.tuples[id].source)), until, id, serial);
        }
        id
    }

    /// Removes a stored tuple. Removing a posting moves another posting into the gap, so the cell of that posting is
    /// updated.
    pub(crate) fn remove_tuple(&mut self, id: TupleId) {
        let Some(mut tuple) = self.tuples.remove(id) else { return };
        self.stored_bytes -= tuple.stored_bytes();
        self.shared_texts.count(&tuple, false);
        self.partial_match_bytes -= tuple.partial_match_bytes();
        for at in 0..tuple.cells.len() {
            let TupleCell { operand, posting: position, value, .. } = tuple.cells[at];
            if position == NOT_POSTED {
                continue;
            }
            let moved = self.values.remove_posting(value, position);
            self.on_posting_removed(value, Posting { operand, tuple: id }, tuple.class);
            let Some(moved) = moved else { continue };
            let cells = if moved.tuple == id { &mut tuple.cells } else { &mut self.tuples[moved.tuple].cells };
            let from = cells.partition_point(|cell| (cell.operand, cell.value) < (moved.operand, value));
            cells[from].posting = position;
        }
        for root in &tuple.roots {
            self.release_document(root.document);
        }
        self.discard(tuple);
    }
}

/// Returns the sorted slots of the pattern nodes that have several bindings.
fn irregular_slots(population: &Population, bindings: &[Binding]) -> Box<[u32]> {
    if bindings.windows(2).all(|pair| pair[0].pattern_node != pair[1].pattern_node) {
        return Box::default();
    }
    let mut slots: Vec<u32> = bindings
        .windows(2)
        .filter(|pair| pair[0].pattern_node == pair[1].pattern_node)
        .filter(|pair| population.parts().pattern_nodes.get(pair[0].pattern_node).is_some())
        .map(|pair| population.parts().pattern_nodes[pair[0].pattern_node].slot)
        .collect();
    slots.sort_unstable();
    slots.dedup();
    slots.into()
}
