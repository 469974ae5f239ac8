//! What loops derive again and again from one long sequence or one large element.
//!
//! `sum($all/total)` and `max(../order/total)` have one value for many turns of a loop, though they are not closed. A
//! sequence that is shared has an identity, and what is derived from it without variables is kept under that identity and
//! is shared in turn. The siblings before a node are a part of its parent's children, so they are found by bisection.
//!
//! A value is made once as much work has been done since it was first asked for as making it takes, and is kept only if
//! that meets no error. Otherwise the caller evaluates as it would without this module.

use super::axes::{self, is_downward, is_sideways};
use super::memo::{Key, Known, Memoised};
use super::typed::nodes_of;
use super::value::{Items, Long, NodeList, NodeRef, Nodes, Whole};
use super::{Evaluation, Map, tree_axes};
use crate::ir::cells::{Axis, ExprId, Function, NONE, Step, StepId};
use crate::library::{self, Item, KEEPING, Outcome, Sequence};
use sardonyx_document::{NodeId, NodeKind};
use std::rc::Rc;

/// Steps among fewer nodes are followed anew.
const WIDE: usize = 256;
/// What a value may cost for each node or item that it is derived from.
const ALLOWANCE: u64 = 128;
/// No more steps are taken at once.
const MOST_STEPS: usize = 16;
/// Cost of asking for a value.
const ASKING: u64 = 4;
/// All is forgotten when it takes more than so many bytes, and so many for each node of the document.
const BYTES: (usize, usize) = (32 << 20, 64);

/// What is derived.
#[derive(Clone, Copy)]
pub(super) enum Derivation {
    Nodes,
    Items,
    Steps,
    Filter,
    Each,
    Map,
    Call,
    Sums,
    Running,
    GeneralKeys,
    ValueKeys,
    SortingIsDue,
    Partition,
    Extremes,
    SortedNumbers,
    HasOneParent,
}

#[derive(Debug)]
enum State<'d> {
    /// With the work that had been done on the document by then.
    Asked(u64),
    /// With the total length of the parts for which it was wanted.
    AskedForParts(usize),
    Known(Known<'d>),
    Refused,
}

/// The derived values of one document.
#[derive(Debug, Default)]
pub(super) struct Derived<'d> {
    values: Map<Box<[u64]>, State<'d>>,
    bytes: usize,
}

/// The steps at the beginning of a path that have no variables.
struct Head {
    key: Key,
    /// Its last step, and how many predicates of that belong to it.
    last: StepId,
    predicates: usize,
}

impl<'d> Evaluation<'_, 'd> {
    /// Computes something that plain evaluation might never compute. `None` if that meets an error, even an ignored one, or
    /// costs more than the allowance.
    pub(super) fn attempt<T>(
        &mut self,
        allowance: u64,
        compute: impl FnOnce(&mut Self) -> Outcome<T>,
    ) -> Outcome<Option<T>> {
        let meter = &mut self.evaluator.meter;
        let limit = meter.limit;
        meter.limit = limit.min(meter.cost.saturating_add(allowance));
        let (memo, ignored) = (std::mem::take(&mut self.memo), self.evaluator.ignored.take());
        let value = compute(self);
        let is_clean = std::mem::replace(&mut self.evaluator.ignored, ignored).is_none();
        (self.memo, self.evaluator.meter.limit, self.evaluator.meter.overflow) = (memo, limit, None);
        self.charge(0).map(|()| value.ok().filter(|_| is_clean))
    }

    /// The key of the value that `exprs` derive from a sequence.
    pub(super) fn key_of(
        &mut self,
        derivation: Derivation,
        whole: Whole<'_, 'd>,
        exprs: impl IntoIterator<Item = ExprId>,
    ) -> Key {
        let identity = whole.identity();
        if identity.get() == 0 {
            identity.set(self.evaluator.new_identity());
        }
        let mut key = self.key(derivation as u8, NodeRef::ROOT);
        key.push(identity.get());
        exprs.into_iter().for_each(|expr| self.spell(expr, &mut key));
        key
    }

    /// The value of a key, which is derived from so many nodes or items; `None` if the caller has to do without.
    /// `is_due`: doing without costs as much as deriving, even once.
    pub(super) fn derived<T: Memoised<'d>>(
        &mut self,
        key: &Key,
        (size, is_due): (usize, bool),
        compute: impl FnOnce(&mut Self) -> Outcome<T>,
    ) -> Outcome<Option<T>> {
        self.charge(ASKING + key.len() as u64 / 8)?;
        let now = self.evaluator.work();
        let state = match self.evaluator.memo.derived.values.get(&key[..]) {
            Some(State::Known(known)) => return Ok(T::give(known)),
            Some(State::Refused) => return Ok(None),
            Some(State::Asked(since)) if !is_due && now.abs_diff(*since) < size as u64 => return Ok(None),
            None if !is_due => State::Asked(now),
            Some(State::Asked(_) | State::AskedForParts(_)) | None => {
                let value = self.attempt(ALLOWANCE * size as u64, compute)?;
                value.map_or(State::Refused, |value| State::Known(value.keep()))
            }
        };
        let value = if let State::Known(known) = &state { T::give(known) } else { None };
        self.set_state(key, state);
        Ok(value)
    }

    /// Records that the value of a key is wanted for a part of a sequence. Returns whether such parts add up to the whole,
    /// so that deriving the value costs about as much as doing without it has.
    pub(super) fn parts_add_up(&mut self, key: &Key, part: &Long<'_, 'd>) -> bool {
        match self.evaluator.memo.derived.values.get_mut(&key[..]) {
            Some(State::AskedForParts(total)) => {
                *total += part.range.len();
                *total >= part.whole.len()
            }
            Some(_) => true,
            None => {
                self.set_state(key, State::AskedForParts(part.range.len()));
                false
            }
        }
    }

    fn set_state(&mut self, key: &Key, state: State<'d>) {
        let bytes = 96 + size_of_val(&key[..]) + if let State::Known(known) = &state { known.bytes() } else { 0 };
        let derived = &mut self.evaluator.memo.derived;
        if derived.bytes + bytes > BYTES.0 + BYTES.1 * self.document.len() {
            *derived = Derived::default();
        }
        derived.bytes += bytes;
        derived.values.insert(key[..].into(), state);
    }

    /// What some expressions without variables derive from a whole sequence.
    #[inline(never)]
    pub(super) fn derived_from<T: Memoised<'d>>(
        &mut self,
        derivation: Derivation,
        whole: Whole<'_, 'd>,
        expr: Option<ExprId>,
        compute: impl FnOnce(&mut Self) -> Outcome<T>,
    ) -> Outcome<Option<T>> {
        if expr.is_some_and(|expr| self.query.facts(expr).has_variables()) {
            return Ok(None);
        }
        let key = self.key_of(derivation, whole, expr);
        self.derived(&key, (whole.len(), matches!(derivation, Derivation::Items)), compute)
    }

    /// Nodes as items.
    #[inline]
    pub(super) fn items_of(&mut self, nodes: &Nodes<'d>) -> Outcome<Items<'d>> {
        if let Some(Long { whole: whole @ Whole::Nodes(all), range }) = nodes.long()
            && let Some(items) = self.derived_from(Derivation::Items, whole, None, |run| run.copied(&all.nodes))?
        {
            return Ok(if range.len() == items.len() { items } else { items.part(range) });
        }
        self.copied(nodes)
    }

    #[inline]
    fn copied(&mut self, nodes: &[NodeRef]) -> Outcome<Items<'d>> {
        self.charge(nodes.len() as u64)?;
        Ok(Items::Own(nodes.iter().map(|node| Item::Node(node.id())).collect()))
    }

    /// Items in document order, if all are nodes of the document.
    #[inline]
    pub(super) fn nodes_in(&mut self, items: &Items<'d>) -> Outcome<Option<Nodes<'d>>> {
        if let Some(long) = items.long()
            && let Some(nodes) = self.shared_nodes(long)?
        {
            return Ok(Some(nodes));
        }
        self.charge(items.len() as u64).map(|()| nodes_of(items).map(Nodes::Own))
    }

    #[inline(never)]
    fn shared_nodes(&mut self, Long { whole, range }: Long<'_, 'd>) -> Outcome<Option<Nodes<'d>>> {
        let Whole::Items(all) = whole else { return Ok(None) };
        let nodes = self.derived_from(Derivation::Nodes, whole, None, |run| {
            run.charge(all.items.len() as u64)?;
            nodes_of(&all.items).map(Nodes::Own).ok_or_else(super::paths::no_nodes)
        })?;
        Ok(match nodes {
            Some(nodes) if range.len() < whole.len() => whole.is_in_document_order().then(|| nodes.part(range)),
            nodes => nodes,
        })
    }

    /// One value that `sum`, `min` or `max` may take instead of the items with which a shared sequence begins or ends.
    /// Doubles are added from the first one on, so only beginnings share their sums.
    pub(super) fn running(&mut self, function: Function, long: Long<'_, 'd>) -> Outcome<Option<Item<'d>>> {
        let (Long { whole, range }, is_backward) = (long.clone(), long.range.start > 0);
        if is_backward && (function == Function::Sum || range.end < whole.len()) {
            return Ok(None);
        }
        let item_at = |turn: usize| whole.item(if is_backward { whole.len() - 1 - turn } else { turn });
        let mut key = self.key_of(Derivation::Running, whole, None);
        key.extend([function as u64, u64::from(is_backward)]);
        let running = self.derived(&key, (whole.len(), false), |run| {
            let (mut running, kind) = (Sequence::new(), run.atom(&item_at(0))?.atomic_type());
            for item in (0..whole.len()).map(item_at) {
                // An extreme is promoted only at the end.
                if function != Function::Sum && run.atom(&item)?.atomic_type() != kind {
                    break;
                }
                run.charge(KEEPING)?;
                let mut pair: Sequence<'d> = running.last().cloned().into_iter().collect();
                pair.insert(if is_backward { 0 } else { pair.len() }, item);
                running.extend(library::call(function, &mut [pair], &mut run.environment())?);
            }
            Ok(Items::Own(running))
        })?;
        Ok(running.and_then(|running| running.get(range.len() - 1).cloned()))
    }

    /// The sum, by the rules of XPath 1.0, of nodes with which a shared node-set begins.
    pub(super) fn running_sum(&mut self, Long { whole, range }: Long<'_, 'd>) -> Outcome<Option<f64>> {
        let (Whole::Nodes(all), 0) = (whole, range.start) else { return Ok(None) };
        let sums = self.derived_from(Derivation::Sums, whole, None, |run| {
            let mut sum = 0.0;
            let add = |node: &NodeRef| {
                sum += run.number_of(*node)?;
                Ok(sum)
            };
            all.nodes.iter().map(add).collect::<Outcome<Rc<[f64]>>>()
        })?;
        Ok(sums.map(|sums| sums[range.end - 1]))
    }

    /// The least and the greatest number, by the rules of XPath 1.0, of nodes with which a shared node-set begins or ends.
    /// Both are NaN if no node is a number.
    pub(super) fn running_extremes(&mut self, Long { whole, range }: Long<'_, 'd>) -> Outcome<Option<(f64, f64)>> {
        let (size, is_backward) = (whole.len(), range.start > 0);
        let (Whole::Nodes(all), false) = (whole, is_backward && range.end < size) else { return Ok(None) };
        let mut key = self.key_of(Derivation::Extremes, whole, None);
        key.push(u64::from(is_backward));
        let extremes = self.derived(&key, (size, false), |run| {
            let (mut extremes, mut least, mut most) = (Vec::with_capacity(2 * size), f64::NAN, f64::NAN);
            for turn in 0..size {
                let number = run.number_of(all.nodes[if is_backward { size - 1 - turn } else { turn }])?;
                (least, most) = (least.min(number), most.max(number));
                extremes.extend([least, most]);
            }
            Ok(Rc::<[f64]>::from(extremes))
        })?;
        Ok(extremes.map(|extremes| (extremes[2 * range.len() - 2], extremes[2 * range.len() - 1])))
    }

    /// Whether [`Self::recalled_steps`] may know where a step leads from some nodes. `is_own`: the path has not left its
    /// context node, so that only a variable makes it come again.
    #[inline]
    pub(super) fn may_recall(&self, nodes: &Nodes<'d>, at: StepId, is_own: bool) -> bool {
        if self.nesting == 0 || !self.is_large() {
            return false;
        }
        let (query, axis) = (self.query, self.query.step(at).axis);
        let has_variables = || {
            query
                .steps(at)
                .take(MOST_STEPS)
                .any(|step| query.list(step.predicates).any(|id| query.facts(id).has_variables()))
        };
        match nodes[..] {
            [node] => self.wide_anchor(node, axis).is_some() && (!is_own || is_sideways(axis) || has_variables()),
            _ => nodes.long().is_some(),
        }
    }

    pub(super) fn size_of(&self, node: NodeId) -> usize {
        (self.document.node(node).last - node) as usize
    }

    /// The anchor of an axis, if it is large enough that steps from it are worth deriving.
    #[inline]
    pub(super) fn wide_anchor(&self, node: NodeRef, axis: Axis) -> Option<NodeId> {
        self.anchor(node, axis).filter(|anchor| self.size_of(*anchor) >= WIDE)
    }

    /// The node below which an axis finds its nodes.
    #[inline]
    fn anchor(&self, node: NodeRef, axis: Axis) -> Option<NodeId> {
        let (id, entry) = (node.id(), self.document.node(node.id()));
        match axis {
            _ if !node.is_in_tree() => None,
            Axis::Child | Axis::Descendant | Axis::DescendantOrSelf => Some(id),
            Axis::PrecedingSibling | Axis::FollowingSibling => {
                (id != 0 && entry.kind != NodeKind::Attribute).then_some(entry.parent)
            }
            Axis::Preceding | Axis::Following => Some(0),
            _ => None,
        }
    }

    /// Takes some steps at once: the nodes that they lead to, and the next step.
    #[inline(never)]
    pub(super) fn recalled_steps(
        &mut self,
        nodes: &Nodes<'d>,
        first: StepId,
        most: usize,
    ) -> Outcome<Option<(Nodes<'d>, StepId)>> {
        let (query, axis) = (self.query, self.query.step(first).axis);
        let (one, anchor) = match nodes[..] {
            [node] => (Some(node.id()), self.anchor(node, axis)),
            _ => (None, None),
        };
        let long = nodes.long();
        let (sources, is_part) = match &long {
            Some(Long { whole: Whole::Nodes(all), range }) => (&all.nodes[..], range.len() < all.nodes.len()),
            _ => (&nodes[..], false),
        };
        if is_part && !self.is_flat(nodes)? {
            return Ok(None);
        }
        let beside = one.filter(|_| is_sideways(axis));
        let first_axis = match axis {
            Axis::PrecedingSibling | Axis::FollowingSibling if beside.is_some() => Axis::Child,
            Axis::Preceding | Axis::Following if beside.is_some() => Axis::Descendant,
            axis => axis,
        };
        let (key, size) = match (anchor, &long) {
            (Some(anchor), _) => (self.key_of_steps(anchor), self.size_of(anchor)),
            (None, Some(long)) => (self.key_of(Derivation::Steps, long.whole, None), sources.len()),
            (None, None) => return Ok(None),
        };
        let Some(Head { key, last, predicates }) = self.head(key, first, one.is_some(), is_part) else {
            return Ok(None);
        };
        if let (Some(node), Axis::Descendant) = (beside, first_axis)
            && self.has_ancestor(node, query.step(first))?
        {
            return Ok(None);
        }
        let found = self.derived(&key, (size, false), |run| {
            let start = anchor.map_or_else(|| sources.into(), |id| NodeList::from([NodeRef::tree(id)]));
            run.follow_head(start, (first, first_axis), (last, predicates))
        })?;
        let Some(mut found) = found else { return Ok(None) };
        let is_reverse = matches!(axis, Axis::Preceding | Axis::PrecedingSibling);
        let before = |id: NodeId| found.partition_point(|other| other.id() < id);
        let behind = |id: NodeId| before(self.document.node(id).last + 1);
        found = match beside {
            Some(node) if is_reverse => found.part(0..before(node)),
            Some(node) => found.part(behind(node)..found.len()),
            None if is_part => found.part(before(nodes[0].id())..behind(nodes[nodes.len() - 1].id())),
            None => found,
        };
        let step = query.step(last);
        let mut rest = query.list(step.predicates).skip(predicates).peekable();
        let Some(predicate) = rest.next() else { return Ok(Some((found, step.next))) };
        let most = if step.next == NONE && rest.peek().is_none() { most } else { usize::MAX };
        // Positions count among the nodes of one context node, in the order of the axis.
        let (document, is_one) = (self.document, one.is_some() && last == first);
        let nearest = match rest.peek() {
            Some(&position) if is_one => self.nearest_passing(&found, (predicate, position), is_reverse)?,
            _ => None,
        };
        found = nearest.map_or_else(|| self.passing_nodes(found, predicate, true, most), Ok)?;
        while let Some(&predicate) = rest.peek() {
            let size = found.len();
            found = if !query.facts(predicate).is_positional() {
                self.passing_nodes(found, predicate, true, usize::MAX)?
            } else if (is_one || self.has_one_parent(&found)?)
                && let Some(places) = self.selected_range(predicate, size)?
            {
                found.part(if is_one && is_reverse { size - places.end..size - places.start } else { places })
            } else {
                break;
            };
            rest.next();
        }
        let rest: Vec<ExprId> = rest.collect();
        if rest.is_empty() {
            return Ok(Some((found, step.next)));
        }
        let mut found = found.into_own();
        let context_of = |node: &NodeRef| if is_one { 0 } else { document.node(node.id()).parent };
        if is_one && is_reverse {
            found.reverse();
        }
        found.sort_by_key(context_of);
        let mut kept = NodeList::new();
        for nodes in found.chunk_by(|a, b| context_of(a) == context_of(b)) {
            let mut nodes = NodeList::from(nodes);
            rest.iter().try_for_each(|predicate| self.retain(&mut nodes, *predicate, true, usize::MAX))?;
            kept.extend(nodes);
        }
        axes::in_order(&mut kept);
        Ok(Some((Nodes::Own(kept), step.next)))
    }

    /// Begins the key of the steps that start from one node.
    fn key_of_steps(&self, anchor: NodeId) -> Key {
        let mut key = self.key(Derivation::Steps as u8, NodeRef::tree(anchor));
        key.push(0);
        key
    }

    /// Follows the steps of a [`Head`], with another axis for its first step.
    fn follow_head(
        &mut self,
        mut nodes: NodeList,
        (first, axis): (StepId, Axis),
        (last, predicates): (StepId, usize),
    ) -> Outcome<Nodes<'d>> {
        let (mut at, mut step) = (first, Step { axis, ..self.query.step(first) });
        while at != last {
            nodes = self.step(&nodes, step, usize::MAX, usize::MAX)?;
            (at, step) = (step.next, self.query.step(step.next));
        }
        self.step(&nodes, step, predicates, usize::MAX).map(Nodes::Own)
    }

    /// The shared nodes that the last predicate of a path such as `../line[number(y) > $v]` tests. Returns `None` unless
    /// the path descends from one large element, and only that predicate has variables.
    pub(super) fn before_last_predicate(&mut self, start: &[NodeRef], mut first: StepId) -> Outcome<Option<Nodes<'d>>> {
        let (&[mut node], mut step) = (start, self.query.step(first)) else { return Ok(None) };
        while matches!(step.axis, Axis::Parent | Axis::Ancestor) && step.predicates == NONE {
            let [ancestor] = self.axis_from_node(node, step.axis, step.test, 2)?[..] else { return Ok(None) };
            (node, first, step) = (ancestor, step.next, self.query.step(step.next));
        }
        let Some(anchor) = self.wide_anchor(node, step.axis).filter(|_| is_downward(step.axis)) else {
            return Ok(None);
        };
        let query = self.query;
        let lacks_one_predicate = |head: &Head| {
            let last = query.step(head.last);
            last.next == NONE && query.list(last.predicates).count() == head.predicates + 1
        };
        let Some(head) = self.head(self.key_of_steps(anchor), first, true, false).filter(lacks_one_predicate) else {
            return Ok(None);
        };
        self.derived(&head.key, (self.size_of(anchor), false), |run| {
            run.follow_head(NodeList::from([node]), (first, step.axis), (head.last, head.predicates))
        })
    }

    /// Whether many shared nodes are known to be siblings.
    fn has_one_parent(&mut self, nodes: &Nodes<'d>) -> Outcome<bool> {
        let Some(Long { whole: whole @ Whole::Nodes(all), .. }) = nodes.long() else { return Ok(false) };
        let known = self.derived_from(Derivation::HasOneParent, whole, None, |run| {
            run.charge(all.nodes.len() as u64)?;
            let parent = |node: &NodeRef| run.document.node(node.id()).parent;
            Ok(all.nodes.iter().all(|node| parent(node) == parent(&all.nodes[0])))
        })?;
        Ok(known == Some(true))
    }

    /// Whether none of the nodes of which some are a part lies in another.
    fn is_flat(&mut self, nodes: &Nodes<'d>) -> Outcome<bool> {
        let (Nodes::Part(all, _), document) = (nodes, self.document) else { return Ok(false) };
        if all.is_flat.get().is_none() {
            self.charge(all.nodes.len() as u64)?;
        }
        let is_apart =
            |a: &NodeRef, b: &NodeRef| a.is_in_tree() && b.is_in_tree() && document.node(a.id()).last < b.id();
        Ok(*all.is_flat.get_or_init(|| all.nodes.is_sorted_by(is_apart)))
    }

    /// The head of the steps from `first` on, which start from one node, a part or a whole; its key goes on from `key`.
    fn head(&mut self, mut key: Key, first: StepId, is_from_one: bool, is_from_part: bool) -> Option<Head> {
        let query = self.query;
        let is_beside = is_from_one && is_sideways(query.step(first).axis);
        let (mut at, mut end, mut left) = (first, None, MOST_STEPS);
        while at != NONE && left > 0 {
            let step = query.step(at);
            let facts = || query.list(step.predicates).map(|predicate| query.facts(predicate));
            let count = facts().take_while(|facts| !facts.has_variables()).count();
            let fits = match at == first {
                true if is_beside => !facts().take(count + 1).any(|facts| facts.is_positional()),
                // A part is found by bisection only if each node lies in the one from which it was reached.
                _ if (is_beside || is_from_part) && !is_downward(step.axis) => false,
                true if is_from_one => true,
                _ if step.axis == Axis::Child => !facts().nth(count).is_some_and(|facts| facts.is_positional()),
                _ => !facts().skip(count).any(|facts| facts.is_positional()),
            };
            if !fits {
                break;
            }
            key.push(step.node_test());
            query.list(step.predicates).take(count).for_each(|predicate| self.spell(predicate, &mut key));
            (end, left) = (Some((at, count)), left - 1);
            at = if count == facts().count() { step.next } else { NONE };
        }
        end.map(|(last, predicates)| Head { key, last, predicates })
    }

    /// Whether an ancestor of a node passes the test of a step; `preceding` and `following` leave it out.
    fn has_ancestor(&mut self, mut node: NodeId, step: Step) -> Outcome<bool> {
        self.charge(u64::from(self.document.node(node).depth))?;
        while node != 0 {
            node = self.document.node(node).parent;
            if tree_axes::passes(self.evaluator.symbols, self.document.node(node), step.axis, step.test) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
