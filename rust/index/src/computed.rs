//! Computed values as they are stored, see [`Value`].
//!
//! In the path automaton an edge for the value goes out from the path at whose nodes it is computed.

use super::columns::{Comparand, Value as Constant};
use super::image::{ImageWriter, Section};
use crate::pattern::Value;
use crate::predicates::Strings;
use bytemuck::{Pod, Zeroable};
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use sardonyx_query::ir::cells::{Cell, ConstantRef, ExprId, Query};
use sardonyx_query::ir::semantics::{is_closed, reads_name_only};
use smallvec::SmallVec;

/// How a value is found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Finding {
    /// It is evaluated at each node.
    Each,
    /// It is the same at all nodes of a document.
    Once,
    /// It is the number of the node among those of its parent, see [`Value::Place`].
    Counted,
    /// It is the same at all nodes of one name.
    ByName,
}

/// A computed value as stored: where its cells and constants start, which the next record ends, and its [`Finding`].
#[derive(Clone, Copy, Debug, Default, Pod, Zeroable)]
#[repr(C)]
struct Record {
    cells: u32,
    constants: u32,
    finding: u32,
}

/// The computed values of a segment under construction.
#[derive(Default)]
pub(super) struct ComputedValues {
    cells: Vec<Cell>,
    constants: Vec<Constant>,
    records: Vec<Record>,
    numbers: HashMap<(Vec<Cell>, Vec<Constant>), u32, FixedState>,
}

/// A value with cells and constants of its own; `constant` gives those of the query by slot.
pub(super) fn spelled(
    query: &Query<'_>,
    value: &Value,
    constant: impl Fn(u32) -> Constant,
) -> (Vec<Cell>, Vec<Constant>) {
    // Children first and from left to right, wherever they lie in the query: equal values have equal cells.
    fn copy(from: &[Cell], id: u32, constant: &dyn Fn(u32) -> Constant, into: &mut (Vec<Cell>, Vec<Constant>)) -> u32 {
        let cell = from[id as usize].map_references(|child| copy(from, child, constant, into)).map_slot(|slot| {
            into.1.push(constant(slot));
            into.1.len() as u32 - 1
        });
        into.0.push(cell);
        into.0.len() as u32 - 1
    }
    let (cells, mut spelled) = (value.cells(query), Default::default());
    copy(&cells, cells.len() as u32 - 1, &constant, &mut spelled);
    spelled
}

impl ComputedValues {
    /// The number of a value, which other signatures may compute as well; `constant` gives the constants by slot.
    pub(super) fn number(&mut self, query: &Query<'_>, value: &Value, constant: impl Fn(u32) -> Constant) -> u32 {
        let (cells, constants) = spelled(query, value, constant);
        let own = Query { cells: &cells, root: cells.len() as ExprId - 1 };
        let finding = match value {
            Value::Place(_) => Finding::Counted,
            _ if is_closed(own, own.root) => Finding::Once,
            _ if reads_name_only(own, own.root) => Finding::ByName,
            _ => Finding::Each,
        } as u32;
        let next = self.records.len() as u32;
        *self.numbers.entry((cells, constants)).or_insert_with_key(|(cells, constants)| {
            let (cells_start, constants_start) = (self.cells.len() as u32, self.constants.len() as u32);
            self.records.push(Record { cells: cells_start, constants: constants_start, finding });
            self.cells.extend_from_slice(cells);
            self.constants.extend_from_slice(constants);
            next
        })
    }

    /// Writes all of them; nothing if there are none.
    pub(super) fn write(mut self, writer: &mut ImageWriter) {
        if self.records.is_empty() {
            return;
        }
        let (cells, constants) = (self.cells.len() as u32, self.constants.len() as u32);
        self.records.push(Record { cells, constants, finding: 0 });
        writer.add(Section::Computed, self.records);
        writer.add(Section::ComputedCells, self.cells);
        writer.add(Section::ComputedConstants, self.constants);
    }
}

/// The computed values of a segment, borrowed.
#[derive(Clone, Copy, Debug)]
pub struct Computed<'a> {
    records: &'a [Record],
    cells: &'a [Cell],
    constants: &'a [Constant],
}

impl<'a> Computed<'a> {
    pub(super) fn read(image: &'a super::image::Image) -> Computed<'a> {
        Computed {
            records: image.section(Section::Computed),
            cells: image.section(Section::ComputedCells),
            constants: image.section(Section::ComputedConstants),
        }
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    /// How many there are.
    pub fn len(&self) -> usize {
        self.records.len().saturating_sub(1)
    }

    /// How a value is found.
    pub fn finding(&self, number: u32) -> Finding {
        match self.records[number as usize].finding {
            1 => Finding::Once,
            2 => Finding::Counted,
            3 => Finding::ByName,
            _ => Finding::Each,
        }
    }

    /// The expression of a value, and its constants.
    pub fn get(&self, number: u32, strings: &Strings<'a>) -> (Query<'a>, SmallVec<[ConstantRef<'a>; 4]>) {
        let [start, end] = [0, 1].map(|next| self.records[number as usize + next]);
        let cells = &self.cells[start.cells as usize..end.cells as usize];
        let constants = &self.constants[start.constants as usize..end.constants as usize];
        let constants = constants.iter().map(|value| match value.as_string() {
            Some(string) => ConstantRef::String(strings.get(string)),
            None => ConstantRef::Number(value.as_number()),
        });
        // Children come before their parents.
        (Query { cells, root: cells.len() as ExprId - 1 }, constants.collect())
    }
}
