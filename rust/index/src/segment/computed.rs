//! Writes and reads the expressions of a segment's [computed values](ComputedValue).
//!
//! Each distinct expression is stored once, with a copy of its cells and constants, and gets a number. In the path
//! trie, an edge with that number leaves each path at whose nodes the value is computed. The trie node behind the edge
//! has postings like any other.

use super::constants::{EncodedConstant, StoredConstant};
use super::image::{ImageWriter, Section};
use super::predicates::Strings;
use crate::pattern::ComputedValue;
use bytemuck::{Pod, Zeroable};
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use sardonyx_query::ir::cells::{Cell, ConstantRef, ExprId, Query};
use sardonyx_query::ir::semantics::{is_closed, reads_name_only};
use smallvec::SmallVec;

/// How often the walk has to evaluate a computed value. The discriminants are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ComputeMode {
    PerNode,
    /// The value does not depend on the context node.
    PerDocument,
    /// The value is a [`ComputedValue::Position`], which the walk counts without evaluating anything.
    SiblingPosition,
    /// The value depends only on the name of the context node.
    PerName,
}

/// The start offsets of one value's cells and constants, and its [`ComputeMode`]. The next record gives the ends.
#[derive(Clone, Copy, Debug, Default, Pod, Zeroable)]
#[repr(C)]
struct ComputedRecord {
    cells: u32,
    constants: u32,
    mode: u32,
}

/// Interns the computed values of a segment under construction.
#[derive(Default)]
pub(crate) struct ComputedValuesWriter {
    cells: Vec<Cell>,
    constants: Vec<StoredConstant>,
    records: Vec<ComputedRecord>,
    numbers: HashMap<(Vec<Cell>, Vec<StoredConstant>), u32, FixedState>,
}

/// Copies a computed value out of its query, renumbering cells and slots from 0. `constant` gives the query's constant
/// for a slot.
pub(crate) fn standalone_expression(
    query: &Query<'_>,
    value: &ComputedValue,
    constant: impl Fn(u32) -> StoredConstant,
) -> (Vec<Cell>, Vec<StoredConstant>) {
    // Copy in post-order, whatever the order in the query, so that equal values get equal cells.
    fn copy(
        from: &[Cell],
        id: u32,
        constant: &dyn Fn(u32) -> StoredConstant,
        into: &mut (Vec<Cell>, Vec<StoredConstant>),
    ) -> u32 {
        let cell = from[id as usize].map_references(|child| copy(from, child, constant, into)).map_slot(|slot| {
            into.1.push(constant(slot));
            into.1.len() as u32 - 1
        });
        into.0.push(cell);
        into.0.len() as u32 - 1
    }
    let (cells, mut copied) = (value.cells(query), Default::default());
    copy(&cells, cells.len() as u32 - 1, &constant, &mut copied);
    copied
}

impl ComputedValuesWriter {
    /// Returns the number of a computed value, which is the same for all signatures that compute it.
    pub(crate) fn intern(
        &mut self,
        query: &Query<'_>,
        value: &ComputedValue,
        constant: impl Fn(u32) -> StoredConstant,
    ) -> u32 {
        let (cells, constants) = standalone_expression(query, value, constant);
        let expression = Query { cells: &cells, root: cells.len() as ExprId - 1 };
        let mode = match value {
            ComputedValue::Position(_) => ComputeMode::SiblingPosition,
            _ if is_closed(expression, expression.root) => ComputeMode::PerDocument,
            _ if reads_name_only(expression, expression.root) => ComputeMode::PerName,
            _ => ComputeMode::PerNode,
        } as u32;
        let next = self.records.len() as u32;
        *self.numbers.entry((cells, constants)).or_insert_with_key(|(cells, constants)| {
            let (cells_start, constants_start) = (self.cells.len() as u32, self.constants.len() as u32);
            self.records.push(ComputedRecord { cells: cells_start, constants: constants_start, mode });
            self.cells.extend_from_slice(cells);
            self.constants.extend_from_slice(constants);
            next
        })
    }

    /// Writes the three sections of computed values, which stay empty if there is no value.
    pub(crate) fn write(mut self, writer: &mut ImageWriter) {
        if self.records.is_empty() {
            return;
        }
        let (cells, constants) = (self.cells.len() as u32, self.constants.len() as u32);
        self.records.push(ComputedRecord { cells, constants, mode: 0 });
        writer.add(Section::Computed, self.records);
        writer.add(Section::ComputedCells, self.cells);
        writer.add(Section::ComputedConstants, self.constants);
    }
}

/// The computed values of a segment, borrowed from its image.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ComputedValues<'a> {
    records: &'a [ComputedRecord],
    cells: &'a [Cell],
    constants: &'a [StoredConstant],
}

impl<'a> ComputedValues<'a> {
    pub(crate) fn read(image: &'a super::image::Image) -> ComputedValues<'a> {
        ComputedValues {
            records: image.section(Section::Computed),
            cells: image.section(Section::ComputedCells),
            constants: image.section(Section::ComputedConstants),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    pub(crate) fn len(&self) -> usize {
        self.records.len().saturating_sub(1)
    }

    pub(crate) fn mode(&self, number: u32) -> ComputeMode {
        match self.records[number as usize].mode {
            1 => ComputeMode::PerDocument,
            2 => ComputeMode::SiblingPosition,
            3 => ComputeMode::PerName,
            _ => ComputeMode::PerNode,
        }
    }

    /// The expression of a computed value, and its constants by slot.
    pub(crate) fn get(&self, number: u32, strings: &Strings<'a>) -> (Query<'a>, SmallVec<ConstantRef<'a>, 4>) {
        let [start, end] = [0, 1].map(|next| self.records[number as usize + next]);
        let cells = &self.cells[start.cells as usize..end.cells as usize];
        let constants = &self.constants[start.constants as usize..end.constants as usize];
        let constants = constants.iter().map(|value| match value.as_string() {
            Some(string) => ConstantRef::String(strings.get(string)),
            None => ConstantRef::Number(value.as_number()),
        });
        // The root is the last cell, since children precede their parents.
        (Query { cells, root: cells.len() as ExprId - 1 }, constants.collect())
    }
}
