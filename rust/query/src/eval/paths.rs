//! Location paths and predicates (§2).

use super::derived::Derivation;
use super::memo::Key;
use super::value::{Long, NodeList, NodeRef, Nodes, Whole};
use super::{Context, Evaluation, Subject, axes};
use crate::ir::cells::{
    Axis, ConstantRef, Expr, ExprId, NONE, NodeTest, NumberType, PathStart, Query, Step, StepId, Type,
};
use crate::ir::semantics::{is_positional_list, reads_name_only};
use crate::library::compare::numeric_order;
use crate::library::{Atomic, Failure, Item, Outcome, effective_boolean};
use sardonyx_document::NodeKind;
use std::cmp::{Ordering, Reverse};

/// What is asked of a key whose nodes are a context, see [`Evaluation::context_nodes`].
const CONTEXT_ENTRY: u8 = 8;
/// Among so many nodes, names come again.
const MANY_NODES: usize = 32;
/// The context of a longer path is not shared.
const CONTEXT_STEPS: usize = 32;
/// The cost limit of [`Evaluation::filtered_difference`] for each node of the document.
const DIFFERENCE_ALLOWANCE: u64 = 128;

pub(super) const NO_NODES: (&str, &str) = ("XPTY0019", "a path goes on from something that is no node of the document");

#[cold]
pub(super) fn no_nodes() -> Failure {
    Failure::dynamic(NO_NODES.0, NO_NODES.1)
}

/// The step `at`, or one `descendant` step for the two steps of `//name`. Parsers fuse these too, but a rewritten path may
/// still have both. Also returns the last step that it stands for.
fn fused_step(query: Query<'_>, at: StepId) -> (StepId, Step) {
    let step = query.step(at);
    let is_gap = (step.axis, step.test, step.predicates) == (Axis::DescendantOrSelf, NodeTest::Node, NONE);
    match is_gap.then(|| query.steps(step.next).next()).flatten() {
        Some(child) if child.axis == Axis::Child && !is_positional_list(query, child.predicates) => {
            (step.next, Step { axis: Axis::Descendant, ..child })
        }
        _ => (at, step),
    }
}

/// The beginning of a path up to its last predicate.
struct Prefix {
    key: Key,
    /// The step of that predicate, and how many predicates come before it there.
    last: StepId,
    predicates: usize,
    /// Whether that predicate [picks](Evaluation::picked_children) a child by its position.
    picks: bool,
}

impl<'d> Evaluation<'_, 'd> {
    /// A location path; `most` lets a test for existence stop at the first node.
    pub(super) fn path(
        &mut self,
        start: PathStart,
        first: StepId,
        context: Context,
        most: usize,
    ) -> Outcome<Nodes<'d>> {
        let one = |node| Nodes::Own(NodeList::from([node]));
        let (mut nodes, mut at) = match start {
            PathStart::Context => (one(self.context_node(context)?), first),
            PathStart::Expr(primary) => (self.nodes_or(primary, context, NO_NODES.0, NO_NODES.1)?, first),
            PathStart::Root => match self.prefix(first) {
                Some(prefix) if prefix.picks => match self.picked_children(first, &prefix)? {
                    Some(nodes) => (Nodes::Own(nodes), self.query.step(prefix.last).next),
                    None => (one(NodeRef::ROOT), first),
                },
                Some(prefix) => {
                    let step = self.query.step(prefix.last);
                    let mut nodes = self.context_nodes(first, &prefix)?;
                    let most = if step.next == NONE { most } else { usize::MAX };
                    for predicate in self.query.list(step.predicates).skip(prefix.predicates) {
                        nodes = match self.indexed_nodes(&nodes, predicate, false, most)? {
                            Some(kept) => kept,
                            None => {
                                let mut all = nodes.into_own();
                                self.charge(all.len() as u64 / 8)?;
                                self.retain(&mut all, predicate, false, most).map(|()| Nodes::Own(all))?
                            }
                        };
                    }
                    (nodes, step.next)
                }
                None => (one(NodeRef::ROOT), first),
            },
        };
        let mut is_own = start == PathStart::Context;
        while at != NONE && !nodes.is_empty() {
            if self.may_recall(&nodes, at, is_own)
                && let Some(recalled) = self.recalled_steps(&nodes, at, most)?
            {
                (nodes, at) = recalled;
                continue;
            }
            let step = self.query.step(at);
            is_own &= axes::is_downward(step.axis);
            at = step.next;
            let most = if at == NONE { most } else { usize::MAX };
            nodes = Nodes::Own(match step.predicates {
                NONE => self.axis_from_set(&nodes, step.axis, step.test, most)?,
                _ => self.step(&nodes, step, usize::MAX, most)?,
            });
        }
        Ok(nodes)
    }

    /// The beginning of an absolute path, if it is worth sharing. Rules are written as `context[condition]`, and many
    /// have one context.
    fn prefix(&mut self, first: StepId) -> Option<Prefix> {
        let query = self.query;
        let (mut last, mut at, mut count) = (None, first, 0);
        while at != NONE {
            let step = query.step(at);
            if step.predicates != NONE {
                last = Some((at, step));
            }
            (at, count) = (step.next, count + 1);
        }
        let (last, step) = last.filter(|_| count <= CONTEXT_STEPS)?;
        let (predicates, picks) = (query.list(step.predicates).count() - 1, is_positional_list(query, step.predicates));
        if picks
            && !(predicates == 0
                && step.axis == Axis::Child
                && query.list(step.predicates).all(|only| self.is_picking(only)))
        {
            return None;
        }
        if last == first && predicates == 0 && axes::is_exclusive(step.axis) {
            return None;
        }
        let mut key = self.key(CONTEXT_ENTRY, NodeRef::ROOT);
        let mut at = first;
        loop {
            let step = query.step(at);
            key.push(step.node_test());
            for predicate in query.list(step.predicates).take(if at == last { predicates } else { usize::MAX }) {
                if query.facts(predicate).has_variables() {
                    return None;
                }
                self.spell(predicate, &mut key);
            }
            if at == last {
                return Some(Prefix { key, last, predicates, picks });
            }
            at = step.next;
        }
    }

    /// The nodes of the beginning of a path, found once for all evaluations of the document.
    fn context_nodes(&mut self, first: StepId, prefix: &Prefix) -> Outcome<Nodes<'d>> {
        let known = self.shared(&prefix.key, |run| {
            let (mut nodes, mut at) = (NodeList::from([NodeRef::ROOT]), first);
            loop {
                let step;
                (at, step) = fused_step(run.query, at);
                let count = if at == prefix.last { prefix.predicates } else { usize::MAX };
                nodes = run.step(&nodes, step, count, usize::MAX)?;
                if at == prefix.last || nodes.is_empty() {
                    return Ok(Nodes::Own(nodes));
                }
                at = step.next;
            }
        })?;
        self.replay(&known)
    }

    /// The nodes of a beginning such as `//line[$i - 1]`; `None` if the predicate gives no integer.
    fn picked_children(&mut self, first: StepId, prefix: &Prefix) -> Outcome<Option<NodeList>> {
        let (all, document) = (self.context_nodes(first, prefix)?.into_shared(), self.document);
        if all.nodes.is_empty() {
            return Ok(Some(NodeList::new()));
        }
        let predicate = self.argument(self.query.step(prefix.last).predicates, 0);
        let Some(mut places) = self.selected_range(predicate, all.nodes.len().max(2))? else { return Ok(None) };
        let Some(place) = places.next() else { return Ok(Some(NodeList::new())) };
        if all.siblings.get().is_none() {
            self.charge(2 * all.nodes.len() as u64)?;
        }
        let siblings = all.siblings.get_or_init(|| {
            let (mut nodes, parent) = (all.nodes.to_vec(), |node: &NodeRef| document.node(node.id()).parent);
            nodes.sort_by_key(parent);
            let mut siblings: Vec<NodeList> =
                nodes.chunk_by(|a, b| parent(a) == parent(b)).map(NodeList::from).collect();
            siblings.sort_by_key(|nodes| Reverse(nodes.len()));
            siblings
        });
        let mut picked: NodeList = siblings.iter().map_while(|nodes| nodes.get(place).copied()).collect();
        self.charge(1 + picked.len() as u64)?;
        axes::in_order(&mut picked);
        Ok(Some(picked))
    }

    /// Whether a predicate may be a position that a variable gives.
    #[inline]
    fn is_picking(&self, predicate: ExprId) -> bool {
        let facts = self.query.facts(predicate);
        facts.has_variables() && facts.kind() == Type::Any && !facts.uses_context() && !facts.uses_position()
    }

    /// How many items an expression such as `//line[number(price) > $limit]` has, if that is known without them.
    #[inline(never)]
    pub(super) fn count_by_rank(&mut self, expr: ExprId, context: Context) -> Outcome<Option<usize>> {
        let query = self.query;
        match query.expr(expr) {
            Expr::Path(start, first) => {
                let last = query.steps(first).last().and_then(|step| query.list(step.predicates).last());
                let Some(predicate) = last.filter(|predicate| self.is_ranking(*predicate)) else { return Ok(None) };
                let nodes = match start {
                    PathStart::Root => {
                        self.prefix(first).map(|prefix| self.context_nodes(first, &prefix)).transpose()?
                    }
                    PathStart::Context => {
                        let node = self.context_node(context)?;
                        self.before_last_predicate(&[node], first)?
                    }
                    PathStart::Expr(primary) if matches!(query.expr(primary), Expr::Variable(_)) => {
                        let nodes = self.nodes_or(primary, context, NO_NODES.0, NO_NODES.1)?;
                        self.before_last_predicate(&nodes, first)?
                    }
                    PathStart::Expr(_) => None,
                };
                nodes.as_ref().and_then(Nodes::whole).map_or(Ok(None), |whole| self.rank(whole, predicate))
            }
            Expr::Filter(primary, predicates) if query.list(predicates).count() == 1 => {
                let predicate = self.argument(predicates, 0);
                let is_known = matches!(query.expr(primary), Expr::Variable(_)) || self.is_invariant(primary);
                if !is_known || !self.is_ranking(predicate) {
                    return Ok(None);
                }
                let items = self.items(primary, Context::of(NodeRef::ROOT))?;
                items.whole().map_or(Ok(None), |whole| self.rank(whole, predicate))
            }
            _ => Ok(None),
        }
    }

    /// One step from nodes in document order, with the first `count` of its predicates. Stops early once `most` nodes
    /// are found, where it can.
    pub(super) fn step(&mut self, nodes: &[NodeRef], step: Step, count: usize, most: usize) -> Outcome<NodeList> {
        let query = self.query;
        let list = || query.list(step.predicates).take(count);
        let exclusive = axes::is_exclusive(step.axis);
        if !list().any(|predicate| query.facts(predicate).is_positional()) {
            let narrowed = if count == usize::MAX && self.is_large() { self.step_by_value(nodes, step)? } else { None };
            let mut found = match narrowed {
                Some(found) => found,
                None => self.axis_from_set(nodes, step.axis, step.test, usize::MAX)?,
            };
            let again = !exclusive && self.nesting > 0 && self.is_inner;
            let mut list = list().peekable();
            while let Some(predicate) = list.next() {
                self.retain(&mut found, predicate, again, if list.peek().is_none() { most } else { usize::MAX })?;
            }
            return Ok(found);
        }
        let needed = list().next().map_or(usize::MAX, |first| self.most_needed(first));
        let again = !exclusive && (self.nesting > 0 || nodes.len() > 1);
        let may_bisect = again && axes::is_sideways(step.axis);
        let mut found = NodeList::new();
        for &node in nodes {
            let known = if may_bisect && let Some(anchor) = self.wide_anchor(node, step.axis) {
                self.sideways_by_position(node, anchor, step, needed)?
            } else {
                None
            };
            let (mut selected, applied) = match known {
                Some(known) => known,
                None => (self.axis_from_node(node, step.axis, step.test, needed)?, 0),
            };
            for predicate in list().skip(applied) {
                self.retain(&mut selected, predicate, again, usize::MAX)?;
            }
            found.extend_from_slice_copy(&selected);
        }
        self.charge(found.len() as u64)?;
        axes::in_order(&mut found);
        Ok(found)
    }

    /// How many nodes of an axis are enough: a first predicate `[3]` needs three.
    fn most_needed(&self, predicate: ExprId) -> usize {
        let (Expr::NumberConstant(slot) | Expr::Literal(NumberType::Integer, slot)) = self.query.expr(predicate) else {
            return usize::MAX;
        };
        match self.constant(slot) {
            ConstantRef::Number(value) => (value as usize).max(1), // saturates
            ConstantRef::String(digits) => digits.parse().unwrap_or(1).max(1),
        }
    }

    /// The nodes that pass a predicate, of which `most` are needed; their order gives the positions.
    pub(super) fn passing_nodes(
        &mut self,
        nodes: Nodes<'d>,
        predicate: ExprId,
        again: bool,
        most: usize,
    ) -> Outcome<Nodes<'d>> {
        let scan = |run: &mut Self, mut nodes: NodeList, most| {
            run.retain(&mut nodes, predicate, again, most).map(|()| Nodes::Own(nodes))
        };
        if let Some(places) = self.part_by_position(predicate, nodes.len(), nodes.whole().is_some())? {
            return Ok(nodes.part(places));
        }
        if let Some(kept) = self.indexed_nodes(&nodes, predicate, again, most)? {
            return Ok(kept);
        }
        if let Some(whole) = nodes.whole()
            && let Some(kept) = self.derived_from(Derivation::Filter, whole, Some(predicate), |run| {
                scan(run, nodes[..].into(), usize::MAX)
            })?
        {
            return Ok(kept);
        }
        scan(self, nodes.into_own(), most)
    }

    /// The first `most` of many shared nodes that pass a predicate with variables; `None` for others.
    #[inline]
    fn indexed_nodes(
        &mut self,
        nodes: &Nodes<'d>,
        predicate: ExprId,
        again: bool,
        most: usize,
    ) -> Outcome<Option<Nodes<'d>>> {
        let Some(long) = nodes.long().filter(|_| self.query.facts(predicate).has_variables()) else { return Ok(None) };
        let candidates =
            self.candidates(long.clone(), &[(predicate, Subject::Context)], &[], false, Context::of(NodeRef::ROOT))?;
        if let Some(places) = candidates.exact() {
            return Ok(Some(nodes.narrowed(places)));
        }
        if let (Whole::Nodes(all), usize::MAX) = (long.whole, most) {
            let collect = |places: Vec<usize>| Nodes::Own(places.into_iter().map(|place| all.nodes[place]).collect());
            if let Some(kept) = self.partition(&long, predicate, &candidates, collect)? {
                let start = kept.partition_point(|node| *node < nodes[0]);
                let end = kept.partition_point(|node| *node <= nodes[nodes.len() - 1]);
                return Ok(Some(kept.narrowed(start..end)));
            }
        }
        let places = self.passing_places(long, candidates, (predicate, again), most)?;
        Ok(Some(Nodes::Own(places.into_iter().map(|place| nodes[place]).collect())))
    }

    /// The nodes that `[number(y) > $v][1]` and the like need: the first few that pass `predicate`, in the direction of the
    /// axis. Returns `None` unless the sorted keys prove that the other nodes raise no error.
    pub(super) fn nearest_passing(
        &mut self,
        nodes: &Nodes<'d>,
        (predicate, position): (ExprId, ExprId),
        is_reverse: bool,
    ) -> Outcome<Option<Nodes<'d>>> {
        let most = self.most_needed(position);
        let Some(long) = nodes.long().filter(|_| most < nodes.len()) else { return Ok(None) };
        if self.rank(long.whole, predicate)?.is_none() {
            return Ok(None);
        }
        let mut candidates =
            self.candidates(long.clone(), &[(predicate, Subject::Context)], &[], false, Context::of(NodeRef::ROOT))?;
        let nearest_first = std::iter::from_fn(|| if is_reverse { candidates.next_back() } else { candidates.next() });
        let mut places = self.passing_places(long, nearest_first, (predicate, true), most)?;
        places.sort_unstable();
        Ok(Some(Nodes::Own(places.into_iter().map(|place| nodes[place]).collect())))
    }

    /// Evaluates `(a except b)[predicate]` as `a[predicate] except b`, so that an index of `a` can serve the predicate.
    /// Returns `None` for other expressions, and if that order meets an error, which the written order might not meet.
    #[inline(never)]
    pub(super) fn filtered_difference(
        &mut self,
        difference: ExprId,
        predicate: ExprId,
        context: Context,
    ) -> Outcome<Option<Nodes<'d>>> {
        let (Expr::Except(all, removed), facts) = (self.query.expr(difference), self.query.facts(predicate)) else {
            return Ok(None);
        };
        // A failed attempt is evaluated again, so its operands must be cheap.
        let is_simple = |operand| match self.query.expr(operand) {
            Expr::Path(PathStart::Expr(start), _) if !matches!(self.query.expr(start), Expr::Variable(_)) => false,
            Expr::Path(_, first) if self.query.steps(first).all(|step| step.predicates == NONE) => true,
            expr => matches!(expr, Expr::Variable(_) | Expr::ContextItem) || self.is_invariant(operand),
        };
        if !facts.has_variables() || facts.is_positional() || !is_simple(all) || !is_simple(removed) {
            return Ok(None);
        }
        let filtered = self.attempt(DIFFERENCE_ALLOWANCE * self.document.len() as u64, |run| {
            let all = run.nodes_or(all, context, NO_NODES.0, NO_NODES.1)?;
            let removed = run.nodes_or(removed, context, NO_NODES.0, NO_NODES.1)?;
            if 2 * removed.len() > all.len() {
                return Ok(None);
            }
            let Some(kept) = run.indexed_nodes(&all, predicate, true, usize::MAX)? else { return Ok(None) };
            run.charge(kept.len() as u64)?;
            Ok(Some(Nodes::Own(kept.iter().copied().filter(|node| removed.binary_search(node).is_err()).collect())))
        })?;
        Ok(filtered.flatten())
    }

    /// The places of the first `most` candidates that pass a predicate.
    #[inline(never)]
    pub(super) fn passing_places(
        &mut self,
        Long { whole, range }: Long<'_, 'd>,
        candidates: impl Iterator<Item = usize>,
        (predicate, again): (ExprId, bool),
        most: usize,
    ) -> Outcome<Vec<usize>> {
        self.nested(range.len(), again, |run| {
            let mut kept = Vec::new();
            for place in candidates {
                if run.at_place(whole, range.start + place, (place + 1, range.len()), |run, at| {
                    run.passes(predicate, at)
                })? {
                    kept.push(place);
                    if kept.len() == most {
                        break;
                    }
                }
            }
            Ok(kept)
        })
    }

    /// Keeps the first `most` nodes that pass a predicate; their order gives the positions.
    pub(super) fn retain(&mut self, nodes: &mut NodeList, predicate: ExprId, again: bool, most: usize) -> Outcome<()> {
        if nodes.len() >= MANY_NODES && !self.is_strict && self.retain_by_name(nodes, predicate)? {
            return Ok(());
        }
        let size = nodes.len();
        let mut kept = 0;
        self.nested(size, again, |run| {
            for at in 0..size {
                let node = nodes[at];
                if run.passes(predicate, Context { node, position: at + 1, size })? {
                    nodes[kept] = node;
                    kept += 1;
                    if kept == most {
                        break;
                    }
                }
            }
            Ok(())
        })?;
        nodes.truncate(kept);
        Ok(())
    }

    /// If a predicate begins with a test of the name, as in `*[ends-with(name(), 'Amount')]`, keeps the nodes that pass
    /// that test, which is evaluated once for each name. Whether it is the whole predicate.
    fn retain_by_name(&mut self, nodes: &mut NodeList, predicate: ExprId) -> Outcome<bool> {
        let mut test = predicate;
        while let Expr::And(first, _) = self.query.expr(test)
            && !reads_name_only(self.query, test)
        {
            test = first;
        }
        if self.query.facts(predicate).is_positional() || !reads_name_only(self.query, test) {
            return Ok(false);
        }
        self.charge((nodes.len() + self.document.names().len()) as u64 / 4)?;
        let mut verdicts = vec![None; self.document.names().len()];
        let mut kept = 0;
        for at in 0..nodes.len() {
            let (node, found) = (nodes[at], self.document.node(nodes[at].id()));
            let is_element = found.kind == NodeKind::Element && node.is_in_tree();
            let held = match verdicts[found.name as usize].filter(|_| is_element) {
                Some(held) => held,
                None => {
                    let held = self.boolean(test, Context::of(node));
                    self.or_false(held)?
                }
            };
            if is_element {
                verdicts[found.name as usize] = Some(held);
            }
            nodes[kept] = node;
            kept += usize::from(held);
        }
        nodes.truncate(kept);
        Ok(test == predicate)
    }

    /// Whether a predicate holds: a number is compared with the position.
    #[inline]
    pub(super) fn passes(&mut self, predicate: ExprId, context: Context) -> Outcome<bool> {
        let held = match self.type_of(predicate) {
            Type::Number => self.number(predicate, context).map(|number| number == context.position as f64),
            Type::Any => self.items(predicate, context).and_then(|items| match &items[..] {
                [Item::Atomic(number)] if number.is_numeric() => {
                    Ok(numeric_order(number, &Atomic::Integer(context.position as i64)) == Some(Ordering::Equal))
                }
                items => effective_boolean(items),
            }),
            _ => self.boolean(predicate, context),
        };
        self.or_false(held)
    }
}
