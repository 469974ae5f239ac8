//! Shared selection: decides all equality conditions on a stream at once (Diao and Franklin, section 5.2).
//!
//! Instead of comparing each constant with each node, the value of each node is looked up in a hash table of the
//! constants. Where possible, the look-up comes before the join, so that only the hits are joined with their bindings.

use super::Execution;
use crate::evaluate::Outcome;
use crate::plan::streams::{PathId, StreamId};
use crate::segment::SharedSelection;
use crate::worker::binding_set::BindingSet;
use crate::worker::{ExecutionCache, JoinBuffers, SelectionHit, Verdict, node_entry};
use sardonyx_document::{NodeId, NodeKind};
use sardonyx_query::library::parse_double;

impl Execution<'_> {
    /// Probes the shared selection of a stream. Afterwards each of its conditions that holds for some binding has a
    /// current verdict, and the others hold for no binding.
    pub(super) fn probe_selection(&mut self, stream: StreamId) -> Outcome<()> {
        let Some(selection) = self.segment.selection(stream) else { return Ok(()) };
        let Some(base) = self.operators.stream(stream).parent else { return Ok(()) };
        self.cache.satisfied.clear();
        let mut hits = std::mem::take(&mut self.cache.hits);
        let mut buffers = std::mem::take(&mut self.cache.join_buffers);
        let outcome = match self.joined_path(stream) {
            Some(path) => {
                self.collect_hits(path, selection, &mut hits);
                self.join_hits(stream, base, &hits, &mut buffers)
            }
            None => Ok(false),
        };
        self.cache.hits = hits;
        self.cache.join_buffers = buffers;
        if !outcome? {
            self.probe_computed_stream(stream, base, selection)?;
        }
        // Verdicts are written only now, so that an error cannot leave an incomplete verdict in the cache.
        let (count, epoch) = (self.binding_count(base), self.cache.epoch);
        let ExecutionCache { satisfied, verdicts, not_numeric, .. } = &mut *self.cache;
        for (condition, binding) in satisfied.drain(..) {
            let verdict = &mut verdicts[condition as usize];
            if verdict.epoch != epoch {
                *verdict = Verdict { epoch, holds: BindingSet::empty(count), errors: None, has_imprecise_error: false };
            }
            verdict.holds.insert(binding as usize);
        }
        if let Some(non_numeric_bindings) = &not_numeric[stream as usize] {
            for condition in selection.numbers.values() {
                let verdict = &mut verdicts[*condition as usize];
                if verdict.epoch == epoch {
                    verdict.errors = Some(non_numeric_bindings.clone());
                }
            }
        }
        self.cache.probe_epochs[stream as usize] = self.cache.epoch;
        Ok(())
    }

    fn collect_hits(&mut self, path: PathId, selection: &SharedSelection, hits: &mut Vec<SelectionHit>) {
        let mut nodes = std::mem::take(&mut self.cache.path_nodes);
        if self.cache.path_nodes_key != (path, self.cache.document_number) {
            self.cache.path_nodes_key = (path, self.cache.document_number);
            nodes.clear();
            self.cache.path_matcher.nodes(path, &mut nodes);
        }
        hits.clear();
        hits.extend(nodes.iter().filter_map(|node| self.look_up_node(selection, *node)));
        self.cache.path_nodes = nodes;
    }

    /// Joins the hits with their bindings, and records the satisfied conditions. Returns `false`, with nothing
    /// recorded, if `base` binds a node more than once.
    fn join_hits(
        &mut self,
        stream: StreamId,
        base: StreamId,
        hits: &[SelectionHit],
        buffers: &mut JoinBuffers,
    ) -> Outcome<bool> {
        let mut not_numeric: Option<BindingSet> = None;
        if !hits.is_empty() {
            if !self.prepare_join(base)? {
                return Ok(false);
            }
            self.evaluator.charge(hits.len() as u64 + 1)?;
            let count = self.binding_count(base);
            for hit in hits {
                buffers.pairs.clear();
                self.join_node(stream, hit.node, buffers);
                self.evaluator.charge(buffers.pairs.len() as u64)?;
                for (binding, _) in &buffers.pairs {
                    self.record_hit(hit, *binding as usize, count, &mut not_numeric);
                }
            }
        }
        self.cache.not_numeric[stream as usize] = not_numeric;
        Ok(true)
    }

    /// The general case, which computes the whole stream and then looks up each node.
    fn probe_computed_stream(&mut self, stream: StreamId, base: StreamId, selection: &SharedSelection) -> Outcome<()> {
        let mut not_numeric: Option<BindingSet> = None;
        self.compute_stream(stream)?;
        let count = self.binding_count(base);
        let nodes = self.cache.streams[stream as usize].clone();
        for offset in 0..nodes.nodes.len() as u32 {
            let node = self.node_at(nodes.nodes.start + offset);
            let binding = self.cache.arena[(nodes.parents.start + offset) as usize] as usize;
            if let Some(hit) = self.look_up_node(selection, node) {
                self.record_hit(&hit, binding, count, &mut not_numeric);
            }
        }
        self.cache.not_numeric[stream as usize] = not_numeric;
        Ok(())
    }

    fn record_hit(&mut self, hit: &SelectionHit, binding: usize, count: usize, not_numeric: &mut Option<BindingSet>) {
        for condition in hit.text.into_iter().chain(hit.number) {
            self.cache.satisfied.push((condition, binding as u32));
        }
        if hit.is_not_numeric {
            not_numeric.get_or_insert_with(|| BindingSet::empty(count)).insert(binding);
        }
    }

    fn look_up_node(&mut self, selection: &SharedSelection, node: NodeId) -> Option<SelectionHit> {
        let mut hit = SelectionHit { node, text: None, number: None, is_not_numeric: false };
        if !selection.texts.is_empty() {
            hit.text = self.text_id(node).and_then(|text| selection.texts.get(&text)).copied();
        }
        if !selection.numbers.is_empty() {
            match self.numeric_value(node) {
                // Adding zero turns -0 into +0, which is how the constants are stored.
                Some(number) => hit.number = selection.numbers.get(&(number + 0.0).to_bits()).copied(),
                None => hit.is_not_numeric = true,
            }
        }
        (hit.text.is_some() || hit.number.is_some() || hit.is_not_numeric).then_some(hit)
    }

    /// Returns the id of a node's text among the segment's string constants. The answer is cached for the document.
    pub(super) fn text_id(&mut self, node: NodeId) -> Option<u32> {
        let document_number = self.cache.document_number;
        let (cached_for, text) = node_entry(&mut self.cache.text_ids, node, self.document);
        if *cached_for != document_number {
            (*cached_for, *text) = (document_number, self.segment.text_constant_id(self.document.string_value(node)));
        }
        *text
    }

    /// Returns the cached numeric value of a node. Comments and processing instructions are typed as strings, and have
    /// none.
    pub(super) fn numeric_value(&mut self, node: NodeId) -> Option<f64> {
        let document_number = self.cache.document_number;
        let (cached_for, number) = node_entry(&mut self.cache.numbers, node, self.document);
        if *cached_for != document_number {
            let is_string =
                matches!(self.document.node(node).kind, NodeKind::Comment | NodeKind::ProcessingInstruction);
            let text = self.document.string_value(node);
            (*cached_for, *number) = (document_number, if is_string { None } else { parse_double(text) });
        }
        *number
    }
}
