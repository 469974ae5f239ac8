//! The mutable state of one thread: the path matcher, the cached values of operators, and scratch buffers.
//!
//! A segment may have far more operators than one document uses, so cached values are not cleared between documents.
//! Each value carries the *epoch* in which it was computed, and advancing the epoch invalidates all values at once.
//! This folder defines the storage, and `execute/` fills it.

pub(crate) mod binding_set;
pub(crate) mod path_matcher;
pub(crate) mod pool;

use crate::plan::conditions::ConditionId;
use crate::plan::streams::{PathId, StreamId};
use binding_set::BindingSet;
use path_matcher::PathMatcher;
use sardonyx_document::{Document, NodeId};
use sardonyx_query::ir::symbols::{DocumentSymbols, SymbolCache};
use std::ops::Range;

/// The capacity of each worker's lazy DFA.
const PATH_CACHE_BYTES: usize = 64 << 20;

/// A worker that has grown beyond this many nodes is dropped, so that one large document does not pin memory.
const MAX_RETAINED_NODES: usize = 1 << 20;

/// The caches and buffers of one thread for one segment. It must not be used with another segment.
#[derive(Debug, Default)]
pub struct Worker {
    /// Tells the next execution that it has the same document as the previous one, and can reuse the path matches.
    pub(crate) resumes_document: bool,
    pub(crate) symbols: DocumentSymbols,
    pub(crate) symbol_cache: SymbolCache,
    pub(crate) cache: ExecutionCache,
}

/// The part of a worker that changes while plans run. It is separate from the symbols, which the evaluator borrows.
///
/// `streams`, `probe_epochs` and `not_numeric` are indexed by stream id, and `verdicts` by condition id. `arena` holds
/// the contents of all streams, and is cleared for each document.
#[derive(Debug)]
pub(crate) struct ExecutionCache {
    pub(crate) path_matcher: PathMatcher,
    /// Whether the path matcher finished the current document.
    pub(crate) is_walked: bool,
    pub(crate) streams: Vec<StreamNodes>,
    pub(crate) verdicts: Vec<Verdict>,
    /// The epoch in which each stream's shared selection was last probed.
    pub(crate) probe_epochs: Vec<u64>,
    /// For each probed stream, the parent bindings that have a node with non-numeric text.
    pub(crate) not_numeric: Vec<Option<BindingSet>>,
    pub(crate) arena: Vec<u32>,
    /// The matches of the most recently probed path. The key is that path and the document number.
    pub(crate) path_nodes: Vec<NodeId>,
    pub(crate) path_nodes_key: (PathId, u32),
    pub(crate) hits: Vec<SelectionHit>,
    /// The pairs of condition and binding that the current probe has found.
    pub(crate) satisfied: Vec<(ConditionId, u32)>,
    /// The range of `copied_xml` that holds each serialised node.
    pub(crate) copy_ranges: NodeCache<(u32, u32)>,
    pub(crate) copied_xml: String,
    pub(crate) output_buffer: String,
    /// The id of each node's text among the segment's string constants, if it is one of them.
    pub(crate) text_ids: NodeCache<Option<u32>>,
    /// The numeric value of each node, if it has one.
    pub(crate) numbers: NodeCache<Option<f64>>,
    /// The binding table: maps a node to its first binding in the parent stream of the current join.
    pub(crate) binding_of_node: NodeCache<u32>,
    pub(crate) binding_table_epoch: u32,
    /// The stream and epoch for which the binding table was built, and whether all bound nodes are distinct.
    pub(crate) binding_table_key: (StreamId, u64, bool),
    pub(crate) join_buffers: JoinBuffers,
    /// Advances for each execution. It dates the cached values of nodes, which all plans share under every strategy.
    pub(crate) document_number: u32,
    /// Advances for each document and, unless the strategy shares everything, for each plan.
    pub(crate) epoch: u64,
    /// The epoch at the start of the document. Streams without a parent use it, and so stay valid for all plans.
    pub(crate) document_epoch: u64,
}

impl Default for ExecutionCache {
    fn default() -> Self {
        ExecutionCache {
            path_matcher: PathMatcher::new(PATH_CACHE_BYTES),
            is_walked: false,
            streams: Vec::new(),
            verdicts: Vec::new(),
            probe_epochs: Vec::new(),
            not_numeric: Vec::new(),
            arena: Vec::new(),
            path_nodes: Vec::new(),
            path_nodes_key: (0, 0),
            hits: Vec::new(),
            satisfied: Vec::new(),
            copy_ranges: Vec::new(),
            copied_xml: String::new(),
            output_buffer: String::new(),
            text_ids: Vec::new(),
            numbers: Vec::new(),
            binding_of_node: Vec::new(),
            binding_table_epoch: 0,
            binding_table_key: (0, 0, false),
            join_buffers: JoinBuffers::default(),
            document_number: 0,
            epoch: 0,
            document_epoch: 0,
        }
    }
}

impl Worker {
    /// Whether a large document has inflated the buffers, or a counter is about to overflow.
    pub(crate) fn should_discard(&self) -> bool {
        let ExecutionCache {
            copy_ranges,
            text_ids,
            numbers,
            binding_of_node,
            arena,
            document_number,
            binding_table_epoch,
            ..
        } = &self.cache;
        let sizes = [copy_ranges.len(), text_ids.len(), numbers.len(), binding_of_node.len(), arena.capacity() / 16];
        sizes.iter().any(|count| *count > MAX_RETAINED_NODES)
            || *document_number.max(binding_table_epoch) > u32::MAX / 2
    }
}

/// The value of a stream on one document, as three ranges of [`ExecutionCache::arena`].
///
/// A binding is identified by its index in `nodes`. `starts` and `parents` are empty for a stream without a parent.
#[derive(Clone, Debug, Default)]
pub(crate) struct StreamNodes {
    pub(crate) epoch: u64,
    /// The node ids, grouped by parent binding, and in document order within each group.
    pub(crate) nodes: Range<u32>,
    /// For each parent binding, the index in `nodes` at which its group starts, followed by the total length.
    pub(crate) starts: Range<u32>,
    /// For each node, its parent binding.
    pub(crate) parents: Range<u32>,
}

/// The value of a condition for all bindings of its base stream.
#[derive(Clone, Debug, Default)]
pub(crate) struct Verdict {
    pub(crate) epoch: u64,
    pub(crate) holds: BindingSet,
    /// The bindings at which the condition raises an error, unless they are also in `holds`.
    pub(crate) errors: Option<BindingSet>,
    /// Whether a computation for the whole stream failed, so that `errors` conservatively contains every binding.
    pub(crate) has_imprecise_error: bool,
}

/// Lazily computed values, indexed by node id. Each is tagged with the document number or epoch for which it is valid.
pub(crate) type NodeCache<T> = Vec<(u32, T)>;

/// Returns the entry of a node. The cache is allocated on first use, since a document may have millions of nodes.
#[inline]
pub(crate) fn node_entry<'w, T: Clone + Default>(
    cache: &'w mut NodeCache<T>,
    node: NodeId,
    document: &Document,
) -> &'w mut (u32, T) {
    if cache.len() <= node as usize {
        cache.resize(document.len(), (0, T::default()));
    }
    &mut cache[node as usize]
}

/// A node whose value is a constant of a shared selection, or is not numeric although the selection has numbers.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SelectionHit {
    pub(crate) node: NodeId,
    /// The condition that the node satisfies as a string. `number` is the one that it satisfies as a number.
    pub(crate) text: Option<ConditionId>,
    pub(crate) number: Option<ConditionId>,
    pub(crate) is_not_numeric: bool,
}

/// Reusable buffers for joining the matches of a path with the bindings of a parent stream.
#[derive(Debug, Default)]
pub(crate) struct JoinBuffers {
    pub(crate) matches: Vec<NodeId>,
    /// Pairs of a parent binding and a node that belongs to it.
    pub(crate) pairs: Vec<(u32, NodeId)>,
    /// Whether `pairs` is sorted by binding. Otherwise a counting sort uses `starts` and `cursors`.
    pub(crate) in_order: bool,
    pub(crate) starts: Vec<u32>,
    pub(crate) cursors: Vec<u32>,
}

impl JoinBuffers {
    pub(crate) fn clear(&mut self) {
        self.matches.clear();
        self.pairs.clear();
        self.in_order = true;
        self.starts.clear();
        self.cursors.clear();
    }
}
