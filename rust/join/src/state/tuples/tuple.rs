//! The stored form of witnesses and partial matches.

use super::classes::{ClassId, EdgeSetId};
use crate::extract::witnesses::Binding;
use crate::ids::ValueId;
use crate::plan::parts::{OperandId, PatternNodeId, SourceId};
use crate::plan::scratch::RootText;
use crate::state::admission::digests_differ;
use crate::state::revisions::given_id;
use sardonyx_document::NodeId;
use smallvec::SmallVec;
use std::ops::Range;
use std::sync::Arc;

pub(crate) type DocumentId = u32;

/// The identity of a document that has tuples in the state. The document itself is not stored.
#[derive(Debug)]
pub(crate) struct DocumentEntry {
    pub(crate) stream: Option<Arc<str>>,
    pub(crate) id: Arc<str>,
    pub(crate) time: i64,
    /// A hash of the stream and the given id.
    pub(super) name_hash: u64,
    pub(crate) tuple_count: u32,
    /// Half of the digest of the content, or zero if that is unknown.
    pub(crate) short_digest: u32,
}

impl DocumentEntry {
    /// The stream, and the id with which the document was published.
    pub(super) fn name(&self) -> (Option<&str>, &str) {
        (self.stream.as_deref(), given_id(&self.id))
    }

    /// Whether both are one document, which may have been sent again with another timestamp.
    pub(super) fn is_copy_of(&self, other: &DocumentEntry) -> bool {
        let has_same_content = if self.time == other.time {
            self.id == other.id
        } else {
            !digests_differ(self.short_digest.into(), other.short_digest.into())
        };
        has_same_content && self.name() == other.name()
    }

    /// Includes 24 bytes of estimated overhead.
    pub(super) fn memory_bytes(&self) -> usize {
        size_of::<DocumentEntry>() + self.id.len() + 24
    }
}

/// The document and root node that one block contributes to a tuple.
#[derive(Clone, Debug)]
pub(crate) struct BlockRoot {
    pub(crate) document: DocumentId,
    pub(crate) root: NodeId,
    /// Set if notifications or derived documents need the XML of the root.
    pub(crate) text: Option<RootText>,
    pub(crate) name_hash: u64,
}

/// The data that the pair operator reads for every posting. Heads lie in a dense array, so that walking a list does not
/// load the tuples. `time`, `version` and `class` are copies from the tuple.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct TupleHead {
    pub(crate) time: i64,
    pub(crate) version: u64,
    pub(crate) class: ClassId,
    /// Identifies the search that last wrote `edges`, which saves clearing the heads between searches.
    pub(crate) search_stamp: u32,
    /// The edges that this search has found between the tuple and the new tuple.
    pub(crate) edges: EdgeSetId,
    /// The hash of the document's stream and id, or zero for a partial match.
    pub(crate) name_hash: u64,
}

/// The value of one operand at one binding of a tuple.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TupleCell {
    pub(crate) operand: OperandId,
    /// A position in [`Tuple::bindings`].
    pub(crate) binding: u32,
    pub(crate) value: ValueId,
    /// The position in the value's posting list, or [`NOT_POSTED`].
    pub(crate) posting: u32,
}

pub(crate) const NOT_POSTED: u32 = u32::MAX;

/// A witness or a partial match, with its values interned.
///
/// A tuple is visible to the subscriptions that were registered in the versions `since..=version`. It holds references
/// to its values and its class, so it must be stored or discarded through the state (`lifecycle.rs`).
#[derive(Clone, Debug)]
pub(crate) struct Tuple {
    pub(crate) source: SourceId,
    /// Says which pattern nodes bind several nodes in this tuple (`classes.rs`).
    pub(crate) class: ClassId,
    /// The oldest population version with which one of its documents was extracted.
    pub(crate) version: u64,
    /// Hides the tuple from subscriptions that were registered before this version. It is zero unless the tuple
    /// contains a `NEXT` pair, where older subscriptions may have had a nearer partner that newer subscriptions do not
    /// see, or a duplicate of a document that only the older subscriptions have got (`state/admission.rs`).
    pub(crate) since: u64,
    /// The latest timestamp of the tuple's documents.
    pub(crate) time: i64,
    /// Numbers the tuples in the order of creation. Unlike an id, a serial is never reused.
    pub(crate) serial: u64,
    /// One root for a witness. A partial match has one for each of its blocks, from left to right.
    pub(crate) roots: SmallVec<BlockRoot, 1>,
    /// The root comes first. The bindings of one pattern node are adjacent, and sorted by parent.
    pub(crate) bindings: Box<[Binding]>,
    /// Sorted by operand, then by value.
    pub(crate) cells: Box<[TupleCell]>,
}

impl Tuple {
    /// Returns the first binding of a pattern node.
    pub(crate) fn binding(&self, pattern_node: PatternNodeId) -> Option<Binding> {
        self.bindings.iter().copied().find(|binding| binding.pattern_node == pattern_node)
    }

    pub(crate) fn binding_range(&self, pattern_node: PatternNodeId) -> Range<u32> {
        let is_match = |binding: &Binding| binding.pattern_node == pattern_node;
        let start = self.bindings.iter().position(is_match).unwrap_or(self.bindings.len());
        let count = self.bindings[start..].iter().take_while(|binding| is_match(binding)).count();
        start as u32..(start + count) as u32
    }

    pub(crate) fn cells_of(&self, operand: OperandId) -> impl Iterator<Item = &TupleCell> {
        let from = self.cells.partition_point(|cell| cell.operand < operand);
        self.cells[from..].iter().take_while(move |cell| cell.operand == operand)
    }

    /// Returns the value of an operand at a document node.
    pub(crate) fn value_at(&self, operand: OperandId, node: u32) -> Option<ValueId> {
        let cells = &self.cells[self.cells.partition_point(|cell| cell.operand < operand)..];
        let cells = &cells[..cells.partition_point(|cell| cell.operand == operand)];
        let node_of = |cell: &TupleCell| self.bindings[cell.binding as usize].node;
        // The cells are sorted by value id. That is often the document order too, because new values are interned in
        // the order of their bindings. So a binary search is tried before the scan.
        let at = cells.binary_search_by_key(&node, node_of).ok();
        at.or_else(|| cells.iter().position(|cell| node_of(cell) == node)).map(|at| cells[at].value)
    }

    /// Returns the value of an operand at a position in [`Tuple::bindings`].
    pub(crate) fn value(&self, operand: OperandId, binding: u32) -> Option<ValueId> {
        self.cells_of(operand).find(|cell| cell.binding == binding).map(|cell| cell.value)
    }

    /// The size of the tuple and its head, without the shared values.
    pub(crate) fn stored_bytes(&self) -> usize {
        self.memory_bytes() + size_of::<TupleHead>()
    }

    pub(super) fn partial_match_bytes(&self) -> usize {
        if self.roots.len() > 1 { self.stored_bytes() } else { 0 }
    }

    /// The texts of a partial match are not counted, since it shares them with the tuples that it was made from. Each
    /// text has 16 bytes for the counters of its `Arc`. `shared_texts.rs` counts the texts that many sources have.
    fn memory_bytes(&self) -> usize {
        let texts = self.roots.iter().filter_map(|root| root.text.as_ref());
        let texts: usize = texts.filter(|text| !text.is_shared).map(|text| text.xml.len() + 16).sum();
        let parts = if self.roots.spilled() { self.roots.len() * size_of::<BlockRoot>() } else { 0 };
        size_of::<Tuple>()
            + parts
            + if self.roots.len() == 1 { texts } else { 0 }
            + self.bindings.len() * size_of::<Binding>()
            + self.cells.len() * size_of::<TupleCell>()
    }
}
