//! Equalities along an axis, answered from an index of the document's values. Unlike `sequence_index`, this needs no
//! sequence that comes again.
//!
//! `$l/preceding::*[c = $c]` in a loop, and `k = preceding::*/k` at each record, would read all records each time. Once such
//! steps have covered the document a few times, its `c` or `k` elements are hashed by value. The nodes of the step are then
//! found from those with the value, by going up. Where a scan would look at fewer nodes than have the value, it is kept.

use super::tree_axes::{Spent, Visits, passes, walk};
use super::value::{NodeList, NodeRef};
use super::{Context, Evaluation, Map, axes};
use crate::ir::cells::{Axis, CompareOp, Expr, ExprId, ListId, NONE, NodeTest, PathStart, Step, StepId, Type};
use crate::ir::semantics::is_positional_list;
use crate::library::{Atomic, Failure, Outcome, Text};
use foldhash::fast::RandomState;
use sardonyx_document::{Document, NodeId, NodeKind};
use smallvec::SmallVec;
use std::hash::BuildHasher;
use std::ops::Range;
use std::rc::Rc;

/// An axis that spans fewer nodes is followed faster than a value is looked up.
const WIDE: usize = 64;
/// The same for steps that look at so few nodes, whatever they span.
const FEW: usize = 16;
/// No key has more steps.
const KEY_STEPS: usize = 16;
/// An index is made once steps have spanned the document so many times, which is about what making it costs.
const PASSES: u64 = 4;
/// Cost of a node in an index, and of finding a value in it.
const ENTRY: u64 = 4;

/// The hashes of the values of the nodes that pass one test, each with its node; ascending.
type Entries = Rc<[(u64, NodeId)]>;

/// The indexes of one document.
#[derive(Debug, Default)]
pub(super) struct ValueIndexes {
    /// By whether the nodes are attributes, and their test.
    entries: Map<(bool, NodeTest), Entries>,
    /// Documents must not choose what collides.
    state: Option<RandomState>,
    /// The nodes that steps have spanned which an index could have answered.
    spanned: u64,
}

/// Child and attribute steps without predicates.
type Descent = SmallVec<(Axis, NodeTest), 3>;

/// A predicate that holds only where the value at some steps is among those of an expression, which is the same for all nodes.
struct Equality {
    key: Descent,
    values: ExprId,
}

/// Nodes that are sought: those that pass a test within a range of the document, and have a value behind some steps.
struct Probe<'p> {
    axis: Axis,
    test: NodeTest,
    key: &'p [(Axis, NodeTest)],
    span: Range<NodeId>,
    /// Without an index, the axis is followed from these nodes, and the key from there.
    from: &'p [NodeRef],
}

impl<'d> Evaluation<'_, 'd> {
    /// Whether the document has enough nodes for an index to matter.
    #[inline]
    pub(super) fn is_large(&self) -> bool {
        self.document.len() >= 4 * WIDE
    }

    /// The first step of a path from the context item.
    #[inline]
    fn relative_steps(&self, expr: ExprId) -> Option<StepId> {
        match self.query.expr(expr) {
            Expr::Path(PathStart::Context, first) => Some(first),
            Expr::Path(PathStart::Expr(start), first) if self.query.expr(start) == Expr::ContextItem => Some(first),
            _ => None,
        }
    }

    fn descent(&self, first: StepId) -> Option<Descent> {
        let mut descent = Descent::new();
        for step in self.query.steps(first) {
            match (step.axis, step.test) {
                _ if step.predicates != NONE || descent.len() == KEY_STEPS => return None,
                (Axis::SelfAxis, NodeTest::Node) => {}
                (Axis::Child | Axis::Attribute, NodeTest::Name(_) | NodeTest::Any) | (Axis::Child, NodeTest::Text) => {
                    descent.push((step.axis, step.test));
                }
                _ => return None,
            }
        }
        Some(descent)
    }

    /// The equality with a variable among some predicates, if the nodes for which it is false need not be looked at: the
    /// predicates do not count positions, and nothing before the equality can fail.
    #[inline]
    fn equality_among(&self, predicates: ListId) -> Option<Equality> {
        let query = self.query;
        if !self.is_large() || !query.list(predicates).any(|predicate| query.facts(predicate).has_variables()) {
            return None;
        }
        let mut open: SmallVec<ExprId, 4> = query.list(predicates).collect();
        open.reverse();
        while let Some(condition) = open.pop() {
            let equality = match query.expr(condition) {
                Expr::And(a, b) => {
                    open.extend([b, a]);
                    continue;
                }
                Expr::General(CompareOp::Equal, a, b) => self.equality(a, b).or_else(|| self.equality(b, a)),
                _ => None,
            };
            let facts = query.facts(condition);
            if equality.is_some() || facts.can_fail() || facts.kind().is_sequence() {
                return equality.filter(|_| !is_positional_list(query, predicates));
            }
        }
        None
    }

    fn equality(&self, key: ExprId, values: ExprId) -> Option<Equality> {
        let facts = self.query.facts(values);
        let key = match self.query.expr(key) {
            _ if !facts.has_variables() || facts.uses_context() || facts.uses_position() => return None,
            Expr::ContextItem => Descent::new(),
            _ => self.descent(self.relative_steps(key)?)?,
        };
        Some(Equality { key, values })
    }

    /// Of the nodes of a step from some nodes, those that pass its equality, in document order; `None` if all have to be
    /// looked at.
    pub(super) fn step_by_value(&mut self, from: &[NodeRef], step: Step) -> Outcome<Option<NodeList>> {
        let Some(Equality { key, values }) = self.equality_among(step.predicates) else { return Ok(None) };
        let (span, axis, test) = match from {
            [node] => (self.span(*node, step.axis), step.axis, step.test),
            _ if step.axis == Axis::Child && from.len() >= WIDE => (self.whole_span(), step.axis, step.test),
            _ => return Ok(None),
        };
        let document = self.document;
        let is_reached = |node: NodeId| match from {
            [context] => is_on_axis(document, context.id(), axis, node),
            _ => node != 0 && from.binary_search(&NodeRef::tree(document.node(node).parent)).is_ok(),
        };
        let found = self.nodes_by_value(&Probe { axis, test, key: &key, span, from }, values)?;
        Ok(found.map(|found| found.into_iter().filter(|node| is_reached(node.id())).collect()))
    }

    fn nodes_by_value(&mut self, probe: &Probe<'_>, values: ExprId) -> Outcome<Option<NodeList>> {
        let Some(entries) = self.index_for(probe)? else { return Ok(None) };
        let Some(texts) = self.compared_texts(probe, values, Context::of(NodeRef::ROOT))? else { return Ok(None) };
        let equal = texts.iter().map(|text| self.equal_entries(&entries, probe, text).len()).sum();
        if self.scans_fewer(probe, equal) {
            return self.charge(ENTRY * texts.len() as u64).map(|()| None);
        }
        let mut found = NodeList::new();
        let ended = self.look_up(&entries, probe, &texts, |node| {
            found.push(NodeRef::tree(node));
            false
        })?;
        axes::in_order(&mut found);
        Ok(ended.map(|_| found))
    }

    /// Whether `a = b`, if one of them is a path such as `preceding-sibling::l/k` or `../l/k` that an index answers.
    #[inline(never)]
    pub(super) fn equals_by_value(&mut self, a: ExprId, b: ExprId, context: Context) -> Outcome<Option<bool>> {
        for (path, other) in [(b, a), (a, b)] {
            let Some(mut at) = self.relative_steps(path) else { continue };
            let is_comparable = !matches!(self.type_of(other), Type::Number | Type::Boolean);
            if at == NONE || !context.node.is_in_tree() || !is_comparable {
                continue;
            }
            let (mut from, mut step) = (context.node.id(), self.query.step(at));
            while (step.axis, step.test, step.predicates) == (Axis::Parent, NodeTest::Node, NONE)
                && step.next != NONE
                && from != 0
            {
                (from, at) = (self.document.node(from).parent, step.next);
                step = self.query.step(at);
            }
            // What lies in the context node is read for this node alone.
            let is_own = from == context.node.id() && matches!(step.axis, Axis::Child | Axis::Descendant);
            if is_own || step.predicates != NONE {
                continue;
            }
            let Some(key) = self.descent(step.next) else { continue };
            let (axis, span) = (step.axis, self.span(NodeRef::tree(from), step.axis));
            let start = [NodeRef::tree(from)];
            let probe = Probe { axis, test: step.test, key: &key, span, from: &start };
            let Some(entries) = self.index_for(&probe)? else { continue };
            let Some(texts) = self.compared_texts(&probe, other, context)? else { continue };
            let document = self.document;
            return self.look_up(&entries, &probe, &texts, |node| is_on_axis(document, from, axis, node));
        }
        Ok(None)
    }

    fn whole_span(&self) -> Range<NodeId> {
        0..self.document.len() as NodeId
    }

    /// The nodes among which those of an axis are, with all nodes in them; none for an axis that no index serves.
    fn span(&self, from: NodeRef, axis: Axis) -> Range<NodeId> {
        if !from.is_in_tree() {
            return 0..0;
        }
        let (id, node) = (from.id(), self.document.node(from.id()));
        let has_siblings = id != 0 && node.kind != NodeKind::Attribute;
        match axis {
            Axis::Child | Axis::Descendant => id + 1..node.last + 1,
            Axis::PrecedingSibling if has_siblings => node.parent + 1..id,
            Axis::FollowingSibling if has_siblings => node.last + 1..self.document.node(node.parent).last + 1,
            Axis::Preceding => 0..id,
            Axis::Following => node.last + 1..self.whole_span().end,
            _ => 0..0,
        }
    }

    /// Whether the scan of a probe looks at fewer than so many nodes. Finding out looks at no more.
    fn scans_fewer(&self, probe: &Probe<'_>, count: usize) -> bool {
        let (step, visits) = ((probe.axis, probe.test), Visits::new(count as u64));
        probe.from.len() < count && probe.from.iter().all(|node| self.scan(node.id(), step, probe.key, &visits).is_ok())
    }

    /// Takes a visit for each node that a step and those of a key look at.
    fn scan(
        &self,
        from: NodeId,
        (axis, test): (Axis, NodeTest),
        key: &[(Axis, NodeTest)],
        visits: &Visits,
    ) -> Result<bool, Spent> {
        walk(self.document, from, axis, visits, |node| match key {
            [next, rest @ ..] if passes(self.evaluator.symbols, self.document.node(node), axis, test) => {
                self.scan(node, *next, rest, visits)
            }
            _ => Ok(false),
        })
    }

    /// The texts that an operand of `=` gives; `None` if it fails, gives anything else, or more than the scan looks at.
    fn compared_texts(
        &mut self,
        probe: &Probe<'_>,
        expr: ExprId,
        context: Context,
    ) -> Outcome<Option<SmallVec<Text<'d>, 1>>> {
        let mut texts = SmallVec::new();
        let mut read = |run: &mut Self| {
            if run.type_of(expr) == Type::NodeSet {
                let nodes = run.nodes(expr, context)?;
                if run.scans_fewer(probe, nodes.len()) {
                    return Ok(false);
                }
                for node in nodes.iter() {
                    texts.push(Text::Borrowed(run.string_of(*node)?));
                }
                return Ok(true);
            }
            let items = run.items(expr, context)?;
            if run.scans_fewer(probe, items.len()) {
                return Ok(false);
            }
            for item in items.iter() {
                let (Atomic::String(text) | Atomic::Untyped(text)) = run.atom(item)? else { return Ok(false) };
                texts.push(text);
            }
            Ok(true)
        };
        match read(self) {
            Err(Failure::CostLimit) => Err(Failure::CostLimit),
            are_texts => Ok(matches!(are_texts, Ok(true)).then_some(texts)),
        }
    }

    /// The index of the nodes whose values a probe compares; `None` while following the axis is cheaper.
    fn index_for(&mut self, probe: &Probe<'_>) -> Outcome<Option<Entries>> {
        let (axis, test) = probe.key.last().copied().unwrap_or((probe.axis, probe.test));
        if probe.span.len() < WIDE || !matches!(test, NodeTest::Name(_) | NodeTest::Text) {
            return Ok(None);
        }
        if self.scans_fewer(probe, FEW) {
            return Ok(None);
        }
        let (document, symbols, left) = (self.document, self.evaluator.symbols, self.units_left());
        let (indexes, size) = (&mut self.evaluator.memo.indexes, document.len() as u64);
        let name = (axis == Axis::Attribute, test);
        if let Some(entries) = indexes.entries.get(&name) {
            return Ok(Some(entries.clone()));
        }
        indexes.spanned += probe.span.len() as u64;
        if indexes.spanned < PASSES * size || left < PASSES * size {
            return Ok(None);
        }
        indexes.spanned = 0;
        let state = indexes.state.get_or_insert_default().clone();
        self.charge(size / 4)?;
        let mut entries = Vec::new();
        for (id, _) in (0..).zip(document.nodes()).filter(|(_, node)| passes(symbols, node, axis, test)) {
            let value = document.string_value(id);
            self.charge(ENTRY + value.len() as u64 / 16)?;
            entries.push((state.hash_one(value), id));
        }
        entries.sort_unstable();
        let entries = Entries::from(entries);
        self.evaluator.memo.indexes.entries.insert(name, entries.clone());
        Ok(Some(entries))
    }

    /// The entries within the span of a probe that have the hash of a text.
    fn equal_entries<'e>(
        &mut self,
        entries: &'e [(u64, NodeId)],
        probe: &Probe<'_>,
        text: &str,
    ) -> &'e [(u64, NodeId)] {
        let hash = self.evaluator.memo.indexes.state.get_or_insert_default().hash_one(text);
        let first = |node: NodeId| entries.partition_point(|entry| *entry < (hash, node));
        &entries[first(probe.span.start)..first(probe.span.end)]
    }

    /// Calls `visit` for the nodes of a probe that have one of some texts, until it says true; whether it did. `None` once
    /// it has looked at more entries than the scan looks at nodes.
    fn look_up(
        &mut self,
        entries: &[(u64, NodeId)],
        probe: &Probe<'_>,
        texts: &[Text<'d>],
        mut visit: impl FnMut(NodeId) -> bool,
    ) -> Outcome<Option<bool>> {
        let (document, symbols, mut seen) = (self.document, self.evaluator.symbols, 0_usize);
        let up = |node: NodeId, (axis, test): &(Axis, NodeTest)| {
            passes(symbols, document.node(node), *axis, *test).then(|| document.node(node).parent)
        };
        for text in texts {
            self.charge(ENTRY + text.len() as u64 / 16)?;
            for (_, found) in self.equal_entries(entries, probe, text) {
                seen += 1;
                if seen > FEW && seen.is_power_of_two() && self.scans_fewer(probe, seen) {
                    return Ok(None);
                }
                self.charge(1 + probe.key.len() as u64)?;
                let node = probe.key.iter().rev().try_fold(*found, up);
                let Some(node) = node.filter(|node| passes(symbols, document.node(*node), probe.axis, probe.test))
                else {
                    continue;
                };
                self.charge_text(text.len())?;
                if document.string_value(*found) == text.as_str() && visit(node) {
                    return Ok(Some(true));
                }
            }
        }
        Ok(Some(false))
    }
}

/// Whether an axis that has a [span](Evaluation::span) leads from one node to another.
fn is_on_axis(document: &Document, from: NodeId, axis: Axis, to: NodeId) -> bool {
    let (context, node) = (document.node(from), document.node(to));
    to != 0
        && node.kind != NodeKind::Attribute
        && match axis {
            Axis::Child => node.parent == from,
            Axis::Descendant => from < to && to <= context.last,
            Axis::PrecedingSibling => node.parent == context.parent && to < from,
            Axis::FollowingSibling => node.parent == context.parent && to > from,
            Axis::Preceding => node.last < from,
            Axis::Following => to > context.last,
            _ => false,
        }
}
