//! Gives the plain children of a root with a complex condition one *common filter*.
//!
//! The filters `/order[…]/id` and `/order[…]/price` have different signatures, so the index would decide the condition
//! twice. Both nodes get `/order[…][id or price]` instead, and equal filters share their row. Extraction then looks for
//! both children, which costs little, and finds witnesses in the same documents as before.

use crate::plan::parts::{PatternNode, PatternNodeId};
use crate::plan::patterns::paths::PathId;
use crate::plan::patterns::walks::Walk;
use crate::plan::population::Population;
use sardonyx_query::ir::cells::{Cell, Constant};
use sardonyx_query::syntax::xscl::ast::Reference;

/// A root with fewer cells has one simple comparison, which the index looks up.
const MIN_ROOT_CELLS: usize = 10;
/// In a source with more pattern nodes, separate filters save searching for the nodes that a document lacks.
const MAX_PATTERN_NODES: usize = 8;

impl Population {
    /// Returns the common filter of a searched pattern node, or `None` if it needs its own filter.
    pub(super) fn common_filter(&self, id: PatternNodeId) -> Option<(Vec<Cell>, Vec<Constant>)> {
        let nodes = &self.parts.pattern_nodes;
        let ids = &self.parts.sources[nodes[id].key.source].pattern_nodes;
        let (root, path) = (&nodes[ids[0]], |node: &PatternNode| self.paths.get(node.key.path));
        let is_child = |node: &PatternNode| node.key.parent == Some(ids[0]);
        let selects_root = |node: &PatternNode| {
            node.key.parent.is_none() || (is_child(node) && path(node).text.starts_with(Reference::HOLDER))
        };
        let is_plain =
            |node: &PatternNode| selects_root(node) || (is_child(node) && matches!(path(node).walk, Walk::Steps(_)));
        let is_complex = path(root).has_unindexed_constants() && path(root).parts().0.len() >= MIN_ROOT_CELLS;
        if !is_complex || ids.len() > MAX_PATTERN_NODES || !is_plain(&nodes[id]) {
            return None;
        }
        let searched = || ids.iter().map(|id| &nodes[*id]).filter(|node| node.search_count > 0 && is_plain(node));
        let needs_child = !searched().any(selects_root);
        let children: Vec<PathId> = searched().filter(|_| needs_child).map(|node| node.key.path).collect();
        (searched().count() > 1).then(|| self.paths.with_any_child(root.key.path, &root.loosest_bounds, &children))
    }
}
