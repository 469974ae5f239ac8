//! Computes the nodes of streams (Diao and Franklin, sections 3.2, 3.3 and 5.2).
//!
//! For `$item/price`, the path matcher has found all nodes of `//item/price`. The join climbs from each match to the
//! ancestors at which the relative path can start, and looks them up in a table of the bindings of `$item`. Each pair
//! of binding and node arises once, so the paper's duplicate elimination is not needed. Paths that the path matcher
//! cannot express are followed by the evaluator from each binding.

use super::Execution;
use crate::error::TransformError;
use crate::evaluate::Outcome;
use crate::plan::streams::{AccessMethod, PathId, Stream, StreamId};
use crate::segment::Strategy;
use crate::worker::{JoinBuffers, StreamNodes, node_entry};
use sardonyx_document::{NodeId, NodeKind};
use sardonyx_index::paths::{Edge, EdgeKind};
use sardonyx_query::library::{Item, Meter};
use sardonyx_query::syntax::xquery::ast::Expr;
use std::ops::Range;

/// A join charges its cost in batches of about this size.
const MAX_UNCHARGED_COST: u64 = 10_000;
/// The number of levels that a join climbs for one unit of cost.
const LEVELS_PER_COST_UNIT: u64 = 8;

impl<'a> Execution<'a> {
    /// Computes a stream and its ancestors, unless they are cached.
    ///
    /// A stream with `AccessMethod::Navigation` is charged to the current plan's allowance. Any other stream may cost
    /// up to `shared_limit`, which the transformer sets to half of the document's remaining budget. That cost is added
    /// to `settled_cost`, which counts against the budget but not against the allowance.
    pub(super) fn compute_stream(&mut self, id: StreamId) -> Outcome<()> {
        let stream = self.operators.stream(id);
        // Streams that start at the document are shared under every strategy.
        let epoch = if stream.parent.is_none() { self.cache.document_epoch } else { self.cache.epoch };
        if self.cache.streams[id as usize].epoch == epoch {
            return Ok(());
        }
        let computed = match stream.parent {
            None => self.compute_root_stream(stream)?,
            Some(parent) => {
                self.compute_stream(parent)?;
                if matches!(stream.access, AccessMethod::Navigation(_)) {
                    self.compute_child_stream(stream, parent)?
                } else {
                    // A separate meter keeps the first plan that needs the stream from paying for all plans.
                    let plan_meter = self.evaluator.replace_meter(Meter::new(self.shared_limit));
                    let computed = self.compute_child_stream(stream, parent);
                    self.settled_cost += self.evaluator.replace_meter(plan_meter).cost;
                    computed?
                }
            }
        };
        self.cache.streams[id as usize] = StreamNodes { epoch, ..computed };
        Ok(())
    }

    fn arena_end(&self) -> Outcome<u32> {
        u32::try_from(self.cache.arena.len()).map_err(|_| Self::arena_overflow())
    }

    fn compute_root_stream(&mut self, stream: &'a Stream) -> Outcome<StreamNodes> {
        let start = self.arena_end()?;
        match stream.access {
            AccessMethod::Absolute(path) => {
                let cache = &mut *self.cache;
                cache.path_matcher.nodes(path, &mut cache.arena);
                // This work is shared too, so it is not charged to the current plan.
                let cost = (cache.arena.len() - start as usize) as u64 / 2;
                if cost > self.shared_limit {
                    cache.arena.truncate(start as usize);
                    return Err(TransformError::CostLimit { limit: self.shared_limit });
                }
                self.settled_cost += cost;
            }
            _ => self.navigate(stream, 0)?,
        }
        Ok(StreamNodes { nodes: start..self.arena_end()?, ..StreamNodes::default() })
    }

    /// Evaluates the path of a stream from one node, and appends the selected nodes to the arena.
    fn navigate(&mut self, stream: &'a Stream, from: NodeId) -> Outcome<()> {
        if *stream.expr == Expr::Context {
            self.cache.arena.push(from);
            return Ok(());
        }
        let value = self.evaluator.value(&stream.program, from);
        // The query may never visit `from`, so this error may be spurious. If the plan fails with a dynamic error, the
        // flag makes `Self::text` run the whole query in the evaluator.
        self.has_imprecise_error |= value.is_err();
        for item in value? {
            if let Item::Node(node) = item {
                self.cache.arena.push(node);
            }
        }
        Ok(())
    }

    fn compute_child_stream(&mut self, stream: &'a Stream, parent: StreamId) -> Outcome<StreamNodes> {
        let parent_nodes = self.cache.streams[parent as usize].nodes.clone();
        let has_no_match = stream.necessary_path().is_some_and(|path| !self.cache.path_matcher.has_match(path));
        if has_no_match || parent_nodes.is_empty() {
            let starts = self.arena_end()?;
            self.cache.arena.resize(starts as usize + parent_nodes.len() + 1, 0);
            let end = self.arena_end()?;
            return Ok(StreamNodes {
                starts: starts..end,
                nodes: end..end,
                parents: end..end,
                ..StreamNodes::default()
            });
        }
        match &stream.access {
            AccessMethod::FixedDepthJoin(path, steps) if self.strategy >= Strategy::ForWhere => {
                let steps = *steps;
                self.join(parent, parent_nodes, *path, |execution, node, buffers| {
                    execution.join_fixed_depth(steps, node, buffers)
                })
            }
            AccessMethod::VariableDepthJoin(path, edges) if self.strategy >= Strategy::ForWhere => {
                self.join(parent, parent_nodes, *path, |execution, node, buffers| {
                    execution.join_variable_depth(node, edges, buffers)
                })
            }
            _ => {
                // Navigate from each parent binding.
                let mut starts = Vec::with_capacity(parent_nodes.len() + 1);
                let start = self.arena_end()?;
                for offset in parent_nodes.clone() {
                    starts.push(self.arena_end()? - start);
                    let from = self.node_at(offset);
                    self.navigate(stream, from)?;
                }
                starts.push(self.arena_end()? - start);
                self.append_grouping(start, &starts)
            }
        }
    }

    /// Completes a stream whose nodes fill the arena from `start` on, by appending its `starts` and `parents`.
    fn append_grouping(&mut self, start: u32, starts: &[u32]) -> Outcome<StreamNodes> {
        let nodes = start..self.arena_end()?;
        let starts_at = nodes.end;
        self.cache.arena.extend_from_slice(starts);
        let parents_at = self.arena_end()?;
        for (binding, pair) in starts.windows(2).enumerate() {
            self.cache.arena.extend(std::iter::repeat_n(binding as u32, (pair[1] - pair[0]) as usize));
        }
        Ok(StreamNodes { epoch: 0, nodes, starts: starts_at..parents_at, parents: parents_at..self.arena_end()? })
    }

    /// Joins the matches of a path with the parent's bindings, and groups them by binding (the paper's shared GroupBy).
    ///
    /// `join_one` adds the pairs of one match. If the bound nodes do not nest, the pairs arrive in the order of the
    /// bindings, as in a merge join. Otherwise a counting sort orders them.
    fn join(
        &mut self,
        parent: StreamId,
        parent_nodes: Range<u32>,
        path: PathId,
        join_one: impl Fn(&Self, NodeId, &mut JoinBuffers),
    ) -> Outcome<StreamNodes> {
        let distinct = self.build_binding_table(parent, parent_nodes.clone());
        let mut buffers = std::mem::take(&mut self.cache.join_buffers);
        buffers.clear();
        self.cache.path_matcher.nodes(path, &mut buffers.matches);
        self.evaluator.charge(buffers.matches.len() as u64 + 1)?;
        let mut uncharged = 0;
        for offset in 0..buffers.matches.len() {
            let (matched_node, before) = (buffers.matches[offset], buffers.pairs.len());
            join_one(self, matched_node, &mut buffers);
            let pairs = (buffers.pairs.len() - before) as u64;
            uncharged += 2 * pairs + u64::from(self.document.node(matched_node).depth) / LEVELS_PER_COST_UNIT;
            // Charge during the loop, since nested bindings can produce more pairs than fit into memory.
            if uncharged > MAX_UNCHARGED_COST {
                self.evaluator.charge(std::mem::take(&mut uncharged))?;
            }
        }
        self.evaluator.charge(uncharged)?;
        let count = parent_nodes.len();
        let start = self.arena_end()?;
        buffers.starts.resize(count + 1, 0);
        for (binding, _) in &buffers.pairs {
            buffers.starts[*binding as usize + 1] += 1;
        }
        for offset in 0..count {
            buffers.starts[offset + 1] += buffers.starts[offset];
        }
        if buffers.in_order {
            self.cache.arena.extend(buffers.pairs.iter().map(|(_, node)| *node));
        } else {
            // The sort is stable, so the nodes of each binding stay in document order.
            self.cache.arena.resize(start as usize + buffers.pairs.len(), 0);
            buffers.cursors.extend_from_slice(&buffers.starts);
            for (binding, node) in &buffers.pairs {
                let offset = &mut buffers.cursors[*binding as usize];
                self.cache.arena[(start + *offset) as usize] = *node;
                *offset += 1;
            }
        }
        let computed = if distinct {
            self.append_grouping(start, &buffers.starts)
        } else {
            // A parent that is itself a child stream may bind a node several times. Only the first of those bindings
            // was joined, so copy its nodes for each of them.
            buffers.cursors.clear();
            let first = self.arena_end()?;
            for offset in parent_nodes {
                buffers.cursors.push(self.arena_end()? - first);
                let binding = self.cache.binding_of_node[self.node_at(offset) as usize].1 as usize;
                let nodes = start + buffers.starts[binding]..start + buffers.starts[binding + 1];
                self.evaluator.charge(nodes.len() as u64)?;
                self.cache.arena.extend_from_within(nodes.start as usize..nodes.end as usize);
            }
            buffers.cursors.push(self.arena_end()? - first);
            self.append_grouping(first, &buffers.cursors)
        };
        self.cache.join_buffers = buffers;
        computed
    }

    /// Returns the absolute path of a stream, if the current strategy computes the stream by a join.
    pub(super) fn joined_path(&self, id: StreamId) -> Option<PathId> {
        match self.operators.stream(id).access {
            AccessMethod::FixedDepthJoin(path, _) | AccessMethod::VariableDepthJoin(path, _)
                if self.strategy >= Strategy::ForWhere =>
            {
                Some(path)
            }
            _ => None,
        }
    }

    /// Computes `parent` and its binding table for [`Self::join_node`]. Returns whether the bound nodes are distinct.
    pub(super) fn prepare_join(&mut self, parent: StreamId) -> Outcome<bool> {
        self.compute_stream(parent)?;
        let parent_nodes = self.cache.streams[parent as usize].nodes.clone();
        Ok(self.build_binding_table(parent, parent_nodes))
    }

    /// Adds the pairs of one match with the parent bindings to which it belongs.
    pub(super) fn join_node(&mut self, id: StreamId, node: NodeId, buffers: &mut JoinBuffers) {
        match &self.operators.stream(id).access {
            AccessMethod::FixedDepthJoin(_, levels) => self.join_fixed_depth(*levels, node, buffers),
            AccessMethod::VariableDepthJoin(_, edges) => self.join_variable_depth(node, edges, buffers),
            AccessMethod::Absolute(_) | AccessMethod::Navigation(_) => {}
        }
    }

    fn join_fixed_depth(&self, levels: u16, node: NodeId, buffers: &mut JoinBuffers) {
        let mut ancestor = node;
        for _ in 0..levels {
            ancestor = self.document.node(ancestor).parent;
        }
        self.push_pair_if_bound(ancestor, node, buffers);
    }

    /// Maps each node of a stream to its first binding, unless the table is current. Returns whether the nodes are
    /// distinct.
    fn build_binding_table(&mut self, stream: StreamId, bindings: Range<u32>) -> bool {
        let (table_stream, epoch, distinct) = self.cache.binding_table_key;
        if (table_stream, epoch) == (stream, self.cache.epoch) {
            return distinct;
        }
        self.cache.binding_table_epoch += 1;
        let table_epoch = self.cache.binding_table_epoch;
        let mut distinct = true;
        for (binding, offset) in bindings.enumerate() {
            let node = self.cache.arena[offset as usize];
            let table_entry = node_entry(&mut self.cache.binding_of_node, node, self.document);
            if table_entry.0 == table_epoch {
                distinct = false;
            } else {
                *table_entry = (table_epoch, binding as u32);
            }
        }
        self.cache.binding_table_key = (stream, self.cache.epoch, distinct);
        distinct
    }

    #[inline]
    fn push_pair_if_bound(&self, ancestor: NodeId, node: NodeId, buffers: &mut JoinBuffers) {
        let table_entry = self.cache.binding_of_node.get(ancestor as usize);
        if let Some((_, binding)) = table_entry.copied().filter(|(epoch, _)| *epoch == self.cache.binding_table_epoch) {
            buffers.in_order &= buffers.pairs.last().is_none_or(|(last, _)| *last <= binding);
            buffers.pairs.push((binding, node));
        }
    }

    /// Pairs a node with every bound ancestor from which `edges` lead to the node.
    ///
    /// The path runs backwards as an NFA while the loop climbs towards the root. Each ancestor at which all edges have
    /// been consumed is a possible start of the path.
    fn join_variable_depth(&self, node: NodeId, edges: &[Edge], buffers: &mut JoinBuffers) {
        // Bit i means that the first i edges remain to be matched. A gap may match no node at all.
        let skip_gaps = |mut states: u64| {
            for cursor in (1..=edges.len()).rev() {
                if states & 1 << cursor != 0 && edges[cursor - 1].kind() == EdgeKind::Gap {
                    states |= 1 << (cursor - 1);
                }
            }
            states
        };
        let passes = |cursor: NodeId, edge: Edge| {
            let entry = self.document.node(cursor);
            let kind = match edge.kind() {
                EdgeKind::Element => NodeKind::Element,
                EdgeKind::Attribute => NodeKind::Attribute,
                EdgeKind::Text => NodeKind::Text,
                // A gap (`//`) skips any element. `Computed` is a value that the filter index computes at a node, and
                // never occurs in the path of a stream.
                EdgeKind::Gap | EdgeKind::Computed => return entry.kind == NodeKind::Element,
            };
            entry.kind == kind && edge.symbol().is_none_or(|symbol| self.evaluator.symbols().passes(entry.name, symbol))
        };
        let mut states: u64 = 1 << edges.len();
        let mut cursor = node;
        loop {
            let mut next = 0u64;
            let mut pending = states & !1;
            while pending != 0 {
                let edges_left = pending.trailing_zeros() as usize;
                pending &= pending - 1;
                let edge = edges[edges_left - 1];
                if passes(cursor, edge) {
                    next |= 1 << if edge.kind() == EdgeKind::Gap { edges_left } else { edges_left - 1 };
                }
            }
            if cursor == 0 || next == 0 {
                return;
            }
            states = skip_gaps(next);
            cursor = self.document.node(cursor).parent;
            if states & 1 != 0 {
                self.push_pair_if_bound(cursor, node, buffers);
            }
        }
    }
}
