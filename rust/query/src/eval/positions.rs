//! Predicates that count positions, answered without a scan.
//!
//! `[1]`, `[last() - 1]`, `[$i]` and `[position() <= 3]` select a range that follows from the number of items. On an axis
//! to earlier or later nodes, the items are a part of one list that all context nodes share (`derived`). So
//! `preceding-sibling::section[@level = 1][1]` takes one bisection, however far away the section is.

use super::derived::Derivation;
use super::tree_axes::{Spent, Visits, passes, walk};
use super::value::{LONG, NodeList, NodeRef, Nodes};
use super::{Context, Evaluation};
use crate::ir::cells::{Axis, CompareOp, Expr, ExprId, Function, Step};
use crate::library::{Atomic, Failure, Item, Outcome};
use sardonyx_document::NodeId;
use std::ops::Range;

/// Visiting this many nodes is faster than a bisection.
const NEAR: u64 = 16;

impl Evaluation<'_, '_> {
    /// The places, counted from 0, at which a predicate holds among `size` items; `None` if each item has to be tested.
    #[inline]
    pub(super) fn selected_range(&mut self, predicate: ExprId, size: usize) -> Outcome<Option<Range<usize>>> {
        let facts = self.query.facts(predicate);
        if size < 2 || facts.uses_context() || !facts.is_positional() {
            Ok(None)
        } else if self.is_same_for_all_items(predicate) {
            self.compared_range(CompareOp::Equal, predicate, size)
        } else {
            self.range_of_condition(predicate, size)
        }
    }

    /// The selected places of a filter expression. A long selection without variables from a whole shared sequence is left to
    /// `derived`, where it gets a separate identity.
    #[inline]
    pub(super) fn part_by_position(
        &mut self,
        predicate: ExprId,
        size: usize,
        is_whole: bool,
    ) -> Outcome<Option<Range<usize>>> {
        let is_derived = is_whole && !self.query.facts(predicate).has_variables();
        Ok(self.selected_range(predicate, size)?.filter(|places| !is_derived || places.len() < LONG))
    }

    fn range_of_condition(&mut self, condition: ExprId, size: usize) -> Outcome<Option<Range<usize>>> {
        match self.query.expr(condition) {
            Expr::And(a, b) => {
                let Some(a) = self.range_of_condition(a, size)? else { return Ok(None) };
                if a.is_empty() {
                    return Ok(Some(a));
                }
                let within_a = |place: usize| place.clamp(a.start, a.end);
                Ok(self.range_of_condition(b, size)?.map(|b| within_a(b.start)..within_a(b.end)))
            }
            Expr::Compare(op, a, b) | Expr::General(op, a, b) | Expr::Value(op, a, b) => {
                for (op, position, bound) in [(op, a, b), (op.mirrored(), b, a)] {
                    if self.query.call(position) == Some(Function::Position) && self.is_same_for_all_items(bound) {
                        return self.compared_range(op, bound, size);
                    }
                }
                Ok(None)
            }
            _ => Ok(None),
        }
    }

    /// Whether an expression that does not read the context item is known not to read its position either.
    fn is_same_for_all_items(&self, expr: ExprId) -> bool {
        match self.query.expr(expr) {
            _ if !self.query.facts(expr).uses_position() => true,
            Expr::Arithmetic(_, a, b) | Expr::Calculate(_, a, b) => {
                self.is_same_for_all_items(a) && self.is_same_for_all_items(b)
            }
            _ => self.query.call(expr) == Some(Function::Last),
        }
    }

    /// The places at which `position() op bound` holds; `None` unless the bound is one whole number.
    fn compared_range(&mut self, op: CompareOp, bound: ExprId, size: usize) -> Outcome<Option<Range<usize>>> {
        let bound = match self.items(bound, Context { node: NodeRef::ROOT, position: 1, size }).as_deref() {
            Ok([Item::Atomic(Atomic::Integer(bound))]) => *bound,
            Ok([Item::Atomic(Atomic::Double(bound))]) if bound.fract() == 0.0 => *bound as i64,
            Err(Failure::CostLimit) => return Err(Failure::CostLimit),
            _ => return Ok(None),
        };
        let [below, up_to] = [bound.saturating_sub(1), bound].map(|count| count.clamp(0, size as i64) as usize);
        Ok(match op {
            CompareOp::Equal => Some(below..up_to),
            CompareOp::Less => Some(0..below),
            CompareOp::LessEqual => Some(0..up_to),
            CompareOp::Greater => Some(up_to..size),
            CompareOp::GreaterEqual => Some(below..size),
            CompareOp::NotEqual => None,
        })
    }

    /// The nodes of a sideways step from one node, in the order of the axis, and how many predicates they have passed.
    /// One of the step's predicates counts positions, and none after that is applied. `None` if the axis has to be followed.
    /// The first predicate looks at no more than `needed` nodes. `anchor` is the step's [wide anchor](Self::wide_anchor).
    #[inline(never)]
    pub(super) fn sideways_by_position(
        &mut self,
        node: NodeRef,
        anchor: NodeId,
        step: Step,
        needed: usize,
    ) -> Outcome<Option<(NodeList, usize)>> {
        let (query, document) = (self.query, self.document);
        let is_shared = |id: ExprId| !query.facts(id).is_positional() && !query.facts(id).has_variables();
        let shared = query.list(step.predicates).take_while(|predicate| is_shared(*predicate)).count();
        if shared == 0
            && let Some(near) = self.near_nodes(node, step, needed)?
        {
            return Ok(Some((near, 0)));
        }
        let next = self.argument(step.predicates, shared);
        let mut key = self.key(Derivation::Steps as u8, NodeRef::tree(anchor));
        let mut downward = Step { axis: Axis::Child, ..step };
        if matches!(step.axis, Axis::Preceding | Axis::Following) {
            downward.axis = Axis::Descendant;
        }
        key.extend([0, downward.node_test()]);
        query.list(step.predicates).take(shared).for_each(|predicate| self.spell(predicate, &mut key));
        let all = self.derived(&key, (self.size_of(anchor), false), |run| {
            run.step(&[NodeRef::tree(anchor)], downward, shared, usize::MAX).map(Nodes::Own)
        })?;
        let Some(all) = all else { return Ok(None) };
        let is_reverse = matches!(step.axis, Axis::Preceding | Axis::PrecedingSibling);
        let part = match is_reverse {
            true => &all[..all.partition_point(|other| *other < node)],
            false => &all[all.partition_point(|other| other.id() <= document.node(node.id()).last)..],
        };
        // Ancestors begin before the node, but do not precede it. These are their distances from the end, ascending.
        let (mut gaps, mut ancestor) = (Vec::new(), node.id());
        while step.axis == Axis::Preceding && ancestor != 0 {
            self.charge(2)?;
            ancestor = document.node(ancestor).parent;
            gaps.extend(part.binary_search(&NodeRef::tree(ancestor)).map(|place| part.len() - 1 - place));
        }
        let size = part.len() - gaps.len();
        let (places, applied) = self.selected_range(next, size)?.map_or((0..size, shared), |range| (range, shared + 1));
        self.charge(2 + places.len() as u64)?;
        let mut skipped = 0;
        let node_at = |place: usize| {
            while gaps.get(skipped).is_some_and(|gap| *gap <= place + skipped) {
                skipped += 1;
            }
            part[if is_reverse { part.len() - 1 - place - skipped } else { place }]
        };
        Ok(Some((places.map(node_at).collect(), applied)))
    }

    /// The first `needed` nodes that pass the test of a step, or all of them, if a short walk finds them.
    fn near_nodes(&mut self, node: NodeRef, step: Step, needed: usize) -> Outcome<Option<NodeList>> {
        let (mut found, visits) = (NodeList::new(), Visits::new(NEAR));
        let visit = |id| {
            if passes(self.evaluator.symbols, self.document.node(id), step.axis, step.test) {
                found.push(NodeRef::tree(id));
            }
            Ok::<bool, Spent>(found.len() >= needed)
        };
        if walk(self.document, node.id(), step.axis, &visits, visit).is_err() {
            return Ok(None);
        }
        let visited = NEAR - visits.left();
        self.evaluator.visited += visited;
        self.charge(1 + visited).map(|()| Some(found))
    }
}
