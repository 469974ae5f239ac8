//! Tuples as the state keeps them.

use super::classes::{ClassId, SetId};
use super::values::ValueId;
use crate::extract::witnesses::Binding;
use crate::plan::parts::{DefinitionId, OperandId, SourceId};
use crate::plan::scratch::RootText;
use sardonyx_document::NodeId;
use smallvec::SmallVec;
use std::ops::Range;
use std::sync::Arc;

/// Number of a document in the state.
pub type DocumentId = u32;

/// A document in the state.
#[derive(Debug)]
pub struct DocumentEntry {
    /// Its stream.
    pub stream: Option<Arc<str>>,
    /// Its id.
    pub id: Arc<str>,
    /// Its timestamp, in microseconds.
    pub time: i64,
    /// A hash of its stream and id.
    pub name: u64,
    /// How many tuples are of it.
    pub tuples: u32,
}

impl DocumentEntry {
    /// What it takes.
    pub fn memory_bytes(&self) -> usize {
        size_of::<DocumentEntry>() + self.id.len() + 24
    }
}

/// A block's part of a tuple: one of a document's tuple, several of what a query found.
#[derive(Clone, Debug)]
pub struct Part {
    /// The document.
    pub document: DocumentId,
    /// The root's node.
    pub root: NodeId,
    /// The root's XML text, if results are made.
    pub text: Option<RootText>,
    /// A hash of the document's stream and id.
    pub name: u64,
}

/// What is looked at of every tuple that has a value in common with a new one, kept together.
#[derive(Clone, Copy, Debug, Default)]
pub struct Head {
    /// As in the tuple.
    pub time: i64,
    /// As in the tuple.
    pub version: u64,
    /// As in the tuple.
    pub class: ClassId,
    /// When its set of edges was last begun.
    pub stamp: u32,
    /// The edges found so far.
    pub edges: SetId,
    /// The hash of its document's name; zero if it is of several documents.
    pub name: u64,
}

/// A value of a tuple.
#[derive(Clone, Copy, Debug)]
pub struct Cell {
    /// As which operand.
    pub operand: OperandId,
    /// Of which binding.
    pub binding: u32,
    /// The value.
    pub value: ValueId,
    /// Its place among the value's postings; [`NOT_POSTED`] if it has none.
    pub place: u32,
}

/// A cell without posting.
pub const NOT_POSTED: u32 = u32::MAX;

/// A tuple.
#[derive(Clone, Debug)]
pub struct Tuple {
    /// Its source.
    pub source: SourceId,
    /// Its class.
    pub class: ClassId,
    /// The version of the population by which its oldest document was taken apart.
    pub version: u64,
    /// It is only for subscriptions of this version or a later one: older ones have seen a nearer partner for a `NEXT`
    /// in its chain.
    pub since: u64,
    /// The latest timestamp of its documents.
    pub time: i64,
    /// Which tuple in a row it is, to tell it from another of its number.
    pub serial: u64,
    /// The blocks that it is of, left to right.
    pub parts: SmallVec<[Part; 1]>,
    /// The bindings, the root first.
    pub bindings: Box<[Binding]>,
    /// The values, by operand, then value.
    pub cells: Box<[Cell]>,
}

impl Tuple {
    /// The first binding of a definition.
    pub fn binding(&self, definition: DefinitionId) -> Option<Binding> {
        self.bindings.iter().copied().find(|binding| binding.definition == definition)
    }

    /// The places of a definition's bindings, which stand together.
    pub fn places(&self, definition: DefinitionId) -> Range<u32> {
        let is_own = |binding: &Binding| binding.definition == definition;
        let start = self.bindings.iter().position(is_own).unwrap_or(self.bindings.len());
        let count = self.bindings[start..].iter().take_while(|binding| is_own(binding)).count();
        start as u32..(start + count) as u32
    }

    /// The values of an operand.
    pub fn cells_of(&self, operand: OperandId) -> impl Iterator<Item = &Cell> {
        let from = self.cells.partition_point(|cell| cell.operand < operand);
        self.cells[from..].iter().take_while(move |cell| cell.operand == operand)
    }

    /// The value of a node as an operand.
    pub(crate) fn value_at(&self, operand: OperandId, node: u32) -> Option<ValueId> {
        let cells = &self.cells[self.cells.partition_point(|cell| cell.operand < operand)..];
        let cells = &cells[..cells.partition_point(|cell| cell.operand == operand)];
        let node_of = |cell: &Cell| self.bindings[cell.binding as usize].node;
        // The nodes are in document order, unless their parents are nested.
        let at = cells.binary_search_by_key(&node, node_of).ok();
        at.or_else(|| cells.iter().position(|cell| node_of(cell) == node)).map(|at| cells[at].value)
    }

    /// The value of a binding as an operand.
    pub fn value(&self, operand: OperandId, binding: u32) -> Option<ValueId> {
        self.cells_of(operand).find(|cell| cell.binding == binding).map(|cell| cell.value)
    }

    /// Whether it has a document in common with another tuple.
    pub fn shares_document(&self, other: &Tuple) -> bool {
        self.parts.iter().any(|own| other.parts.iter().any(|part| part.document == own.document))
    }

    /// What the state takes for it, values apart.
    pub fn kept_bytes(&self) -> usize {
        self.memory_bytes() + size_of::<Head>()
    }

    /// The same if it is something that a query found.
    pub fn found_bytes(&self) -> usize {
        if self.parts.len() > 1 { self.kept_bytes() } else { 0 }
    }

    /// What it takes, values apart.
    pub fn memory_bytes(&self) -> usize {
        let texts: usize =
            self.parts.iter().filter_map(|part| part.text.as_ref()).map(|text| text.xml.len() + 16).sum();
        let parts = if self.parts.spilled() { self.parts.len() * size_of::<Part>() } else { 0 };
        size_of::<Tuple>()
            + parts
            + if self.parts.len() == 1 { texts } else { 0 }
            + self.bindings.len() * size_of::<Binding>()
            + self.cells.len() * size_of::<Cell>()
    }
}
