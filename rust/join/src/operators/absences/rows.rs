//! Expands a tuple into *rows*, one for each way to choose a document node for every pattern node of a query's side.
//!
//! An order with three lines gives three rows for `order[line/sku->s]`. Each row has a single key, and so waits for its
//! own reply. The number of rows can be exponential, so their cost is limited.

use crate::ids::ValueId;
use crate::plan::absences::row_layout::RowLayout;
use crate::plan::parts::{OperandId, PatternNodeId};
use crate::plan::patterns::measures::Measure;
use crate::state::tuples::tuple::Tuple;
use crate::state::tuples::values::Values;
use smallvec::SmallVec;

const ROW_COST: u64 = 20;

/// The budget units that remain for evaluating one watch.
#[derive(Debug)]
pub(super) struct Allowance(pub(crate) u64);

impl Allowance {
    /// Returns `None`, and uses up the allowance, if it is less than `units`.
    pub(super) fn charge(&mut self, units: u64) -> Option<()> {
        let rest = self.0.checked_sub(units);
        self.0 = rest.unwrap_or(0);
        rest.map(|_| ())
    }
}

/// One choice of nodes, which is read through the [`RowLayout`] that produced it.
#[derive(Clone, Debug, Default)]
pub(super) struct TupleRow {
    /// For each pattern node of the layout, a position among the tuple's bindings.
    bindings: SmallVec<u32, 4>,
    /// The value of each operand of the layout: the key, the measures, and then the inputs of the condition.
    values: SmallVec<ValueId, 4>,
}

impl RowLayout {
    /// The values that the equalities compare.
    pub(super) fn key<'r>(&self, row: &'r TupleRow) -> &'r [ValueId] {
        &row.values[..self.key_count]
    }

    /// Divides rows into requests. The rows of one request differ only in a key of `sx:mentions`, and keep their order.
    pub(super) fn requests<'r>(&self, rows: &'r mut [TupleRow]) -> impl Iterator<Item = &'r [TupleRow]> {
        let position = self.mention_position;
        let others = |row: &TupleRow, position: usize| {
            let mut bindings = row.bindings.clone();
            bindings.remove(position);
            bindings
        };
        if let Some(position) = position {
            rows.sort_by_cached_key(|row| others(row, position));
        }
        rows.chunk_by(move |a, b| position.is_some_and(|position| others(a, position) == others(b, position)))
    }

    pub(super) fn measures(&self, row: &TupleRow, values: &Values) -> impl Iterator<Item = Measure> {
        row.values[self.key_count..][..self.measure_count].iter().map(|value| values.measure(*value))
    }

    pub(super) fn value(&self, row: &TupleRow, operand: OperandId) -> Option<ValueId> {
        self.operands.iter().position(|(column, _)| *column == operand).map(|at| row.values[at])
    }

    pub(super) fn binding_position(&self, row: &TupleRow, pattern_node: PatternNodeId) -> usize {
        self.pattern_nodes().position(|node| node == pattern_node).map_or(0, |at| row.bindings[at] as usize)
    }

    /// Returns the rows that have all their nodes and values, or `None` if the allowance runs out.
    #[inline]
    pub(super) fn rows(&self, tuple: &Tuple, allowance: &mut Allowance) -> Option<SmallVec<TupleRow, 1>> {
        match self.only_row(tuple) {
            Some(row) => {
                allowance.charge((self.nodes.len() - 1 + 2 * self.operands.len()) as u64)?;
                Some(SmallVec::from([row]))
            }
            None => self.expand(tuple, allowance),
        }
    }

    /// Returns the row of a small tuple that has exactly one node for each pattern node, as most have.
    fn only_row(&self, tuple: &Tuple) -> Option<TupleRow> {
        let (nodes, operands, mut bindings, mut values) = (&self.nodes[..], &self.operands[..], [0; 4], [0; 4]);
        if tuple.bindings.len() >= 8 || tuple.cells.len() > 16 || nodes.len().max(operands.len()) > bindings.len() {
            return None;
        }
        for (at, (pattern_node, parent)) in nodes.iter().enumerate().skip(1) {
            let position = tuple.bindings.iter().position(|binding| binding.pattern_node == *pattern_node)?;
            let has_others = tuple.bindings.get(position + 1).is_some_and(|next| next.pattern_node == *pattern_node);
            if has_others || tuple.bindings[position].parent != bindings[*parent as usize] {
                return None;
            }
            bindings[at] = position as u32;
        }
        for (value, (operand, node)) in values.iter_mut().zip(operands) {
            let wanted = (*operand, bindings[*node as usize]);
            *value = tuple.cells.iter().find(|cell| (cell.operand, cell.binding) == wanted)?.value;
        }
        Some(TupleRow {
            bindings: SmallVec::inline_with_length(bindings, nodes.len()),
            values: SmallVec::inline_with_length(values, operands.len()),
        })
    }

    /// Starts with the root, extends the rows by one pattern node at a time, and then fills in the values. Scanning
    /// eight bindings costs one unit.
    fn expand(&self, tuple: &Tuple, allowance: &mut Allowance) -> Option<SmallVec<TupleRow, 1>> {
        let mut rows = SmallVec::from([TupleRow::default()]);
        rows[0].bindings.push(0);
        for (pattern_node, parent) in &self.nodes[1..] {
            let range = tuple.binding_range(*pattern_node);
            allowance.charge(1 + u64::from(range.end) / 8)?;
            let bindings = &tuple.bindings[range.start as usize..range.end as usize];
            if let ([only], [row]) = (bindings, &mut rows[..])
                && only.parent == row.bindings[*parent as usize]
            {
                row.bindings.push(range.start);
                continue;
            }
            for row in std::mem::take(&mut rows) {
                // The bindings of a pattern node are sorted by parent.
                let from = bindings.partition_point(|binding| binding.parent < row.bindings[*parent as usize]);
                let to = bindings.partition_point(|binding| binding.parent <= row.bindings[*parent as usize]);
                allowance.charge(ROW_COST * (to - from) as u64)?;
                rows.extend((from..to).map(|at| {
                    let mut longer = row.clone();
                    longer.bindings.push(range.start + at as u32);
                    longer
                }));
            }
        }
        for (operand, node) in &self.operands {
            allowance.charge(1 + (rows.len() + tuple.bindings.len() / 8) as u64)?;
            let mut column: SmallVec<Option<ValueId>, 8> = smallvec::from_elem(None, tuple.bindings.len());
            tuple.cells_of(*operand).for_each(|cell| column[cell.binding as usize] = Some(cell.value));
            rows.retain_mut(|row| {
                column[row.bindings[*node as usize] as usize].map(|value| row.values.push(value)).is_some()
            });
        }
        Some(rows)
    }
}
