//! Axes from one node and from a set of nodes, namespace nodes included.

use super::Evaluation;
use super::value::{NodeList, NodeRef};
use crate::eval::tree_axes::{Spent, Visits, passes, walk};
use crate::ir::cells::{Axis, NodeTest};
use crate::ir::symbols::Symbol;
use crate::library::Outcome;
use hashbrown::HashSet;
use sardonyx_document::{NodeId, NodeKind};

type Found = Outcome<NodeList>;

/// Children of an element that are looked at before the list of a name is tried for the others.
const FEW_CHILDREN: u64 = 48;

/// Nodes collected so far, with a note of whether they came in document order.
struct Sink {
    nodes: NodeList,
    ordered: bool,
    most: usize,
}

impl Sink {
    fn new(most: usize) -> Self {
        Sink { nodes: NodeList::new(), ordered: true, most }
    }

    #[inline]
    fn push(&mut self, node: NodeRef) {
        self.ordered &= self.nodes.last().is_none_or(|last| *last < node);
        self.nodes.push(node);
    }

    #[inline]
    fn full(&self) -> bool {
        self.nodes.len() >= self.most
    }
}

/// Sorts into document order and drops duplicates.
pub(super) fn in_order(nodes: &mut NodeList) {
    if !nodes.is_sorted_by(|a, b| a < b) {
        nodes.sort_unstable();
        nodes.dedup();
    }
}

/// Whether nodes reached from different context nodes by this axis are always different.
pub(super) fn is_exclusive(axis: Axis) -> bool {
    matches!(axis, Axis::Child | Axis::Attribute | Axis::Namespace | Axis::SelfAxis)
}

/// Whether an axis stays within the context node.
pub(super) fn is_downward(axis: Axis) -> bool {
    matches!(axis, Axis::Child | Axis::Attribute | Axis::SelfAxis | Axis::Descendant | Axis::DescendantOrSelf)
}

/// Whether an axis leads to nodes before or behind the context node.
pub(super) fn is_sideways(axis: Axis) -> bool {
    matches!(axis, Axis::Preceding | Axis::PrecedingSibling | Axis::Following | Axis::FollowingSibling)
}

impl Evaluation<'_, '_> {
    /// Adds what an axis leads to from a node of the tree, and that `wanted` admits; pays for it.
    fn walk(
        &mut self,
        node: NodeId,
        (axis, test): (Axis, NodeTest),
        sink: &mut Sink,
        mut goes_on: impl FnMut(NodeId) -> bool,
    ) -> Outcome<()> {
        let (document, symbols) = (self.document, self.evaluator.symbols);
        let left = self.units_left();
        let visits = Visits::new(left);
        let outcome = walk(document, node, axis, &visits, |id| {
            if !goes_on(id) {
                return Ok(true);
            }
            if passes(symbols, document.node(id), axis, test) {
                sink.push(NodeRef::tree(id));
            }
            Ok::<bool, Spent>(sink.full())
        });
        self.evaluator.visited += left - visits.left();
        self.charge(left - visits.left() + u64::from(outcome.is_err()))
    }

    /// Whether the elements that pass a name test are better taken from their list.
    #[inline]
    fn is_listed(&self, symbol: Symbol) -> bool {
        let evaluator = &*self.evaluator;
        (evaluator.lists.get().is_some() || evaluator.visited >= self.document.len() as u64)
            && evaluator.symbols.is_expanded_only(symbol)
    }

    /// Adds the elements below a node that pass a test.
    fn descendants(&mut self, above: NodeId, test: NodeTest, sink: &mut Sink) -> Outcome<()> {
        let (nodes, symbols) = (self.document.nodes(), self.evaluator.symbols);
        let left = self.units_left();
        let below = &nodes[above as usize + 1..nodes[above as usize].last as usize + 1];
        let mut visits = 0;
        for node in below.iter().take(usize::try_from(left.saturating_add(1)).unwrap_or(usize::MAX)) {
            visits += 1;
            if node.kind == NodeKind::Element && passes(symbols, node, Axis::Descendant, test) {
                sink.push(NodeRef::tree(above + visits));
                if sink.full() {
                    break;
                }
            }
        }
        self.evaluator.visited += u64::from(visits);
        self.charge(u64::from(visits))
    }

    /// What the evaluation may still spend. A step stops there, because an attempt that is cut short pays no more.
    #[inline]
    pub(super) fn units_left(&self) -> u64 {
        self.evaluator.meter.limit.saturating_sub(self.evaluator.meter.cost)
    }

    /// Adds the children of a node that pass a name test: the commonest step.
    #[inline]
    fn named_children(&mut self, parent: NodeId, symbol: Symbol, sink: &mut Sink) -> Outcome<()> {
        let (nodes, symbols) = (self.document.nodes(), self.evaluator.symbols);
        let (last, mut id, mut visits) = (nodes[parent as usize].last, parent + 1, 0);
        let left = self.units_left();
        while id <= last && visits <= left && !sink.full() {
            if visits == FEW_CHILDREN && self.is_listed(symbol) {
                let listed = self.evaluator.lists().within(symbol, id, last);
                if listed.len() < (last - id) as usize / 16 {
                    visits += listed.len() as u64;
                    if visits <= left {
                        let children = listed.iter().filter(|child| nodes[**child as usize].parent == parent);
                        children.for_each(|child| sink.push(NodeRef::tree(*child)));
                    }
                    break;
                }
            }
            let node = &nodes[id as usize];
            if symbols.passes(node.name, symbol) && node.kind == NodeKind::Element {
                sink.push(NodeRef::tree(id));
            }
            (id, visits) = (node.last + 1, visits + 1);
        }
        self.evaluator.visited += visits.saturating_sub(FEW_CHILDREN);
        self.charge(visits)
    }

    /// Adds what an axis leads to from a node, in the order of the axis.
    fn follow(&mut self, node: NodeRef, axis: Axis, test: NodeTest, sink: &mut Sink) -> Outcome<()> {
        let id = node.id();
        if !node.is_namespace() {
            match (axis, test) {
                (Axis::Child, NodeTest::Name(symbol)) => return self.named_children(id, symbol, sink),
                (Axis::Descendant, NodeTest::Name(symbol)) if self.is_listed(symbol) => {
                    let left = self.units_left();
                    let listed = self.evaluator.lists().within(symbol, id + 1, self.document.node(id).last);
                    let count = listed.len().min(sink.most.saturating_sub(sink.nodes.len()));
                    if (count as u64) < left {
                        listed[..count].iter().for_each(|id| sink.push(NodeRef::tree(*id)));
                    }
                    return self.charge(1 + count as u64);
                }
                (Axis::Descendant, NodeTest::Name(_) | NodeTest::Any) => return self.descendants(id, test, sink),
                (Axis::Attribute, NodeTest::Name(symbol)) => {
                    let (document, symbols) = (self.document, self.evaluator.symbols);
                    let mut visits = 0;
                    for attribute in document.attributes(id) {
                        if symbols.passes(document.node(attribute).name, symbol) {
                            sink.push(NodeRef::tree(attribute));
                        }
                        visits += 1;
                    }
                    return self.charge(visits);
                }
                (Axis::SelfAxis, NodeTest::Node) => {
                    sink.push(node);
                    return self.charge(1);
                }
                _ => {}
            }
            if axis == Axis::Namespace && self.document.node(id).kind == NodeKind::Element {
                if matches!(test, NodeTest::Node | NodeTest::Any) {
                    let count = self.namespaces(id)?.len();
                    self.charge(count as u64)?;
                    (0..count).for_each(|number| sink.push(NodeRef::namespace(id, number as u32)));
                }
                return Ok(());
            }
            return self.walk(id, (axis, test), sink, |_| true);
        }
        // Namespace nodes are of no axis's principal type but their own.
        let is_own = matches!(axis, Axis::SelfAxis | Axis::AncestorOrSelf | Axis::DescendantOrSelf);
        if is_own && test == NodeTest::Node {
            sink.push(node);
        }
        // What they see is what is above, before and behind them: first what is inside their element.
        let axes: &[Axis] = match axis {
            Axis::Parent => &[Axis::SelfAxis],
            Axis::Ancestor | Axis::AncestorOrSelf => &[Axis::AncestorOrSelf],
            Axis::Following => &[Axis::Descendant, Axis::Following],
            Axis::Preceding => &[Axis::Preceding],
            _ => &[],
        };
        for axis in axes {
            if !sink.full() {
                self.walk(id, (*axis, test), sink, |_| true)?;
            }
        }
        Ok(())
    }

    /// Follows an axis from one node; at most `most` nodes, in the order of the axis.
    pub(super) fn axis_from_node(&mut self, node: NodeRef, axis: Axis, test: NodeTest, most: usize) -> Found {
        let mut sink = Sink::new(most);
        self.follow(node, axis, test, &mut sink)?;
        self.charge(1)?;
        Ok(sink.nodes)
    }

    /// Follows an axis from nodes in document order; the result is in document order. What several context nodes
    /// reach is visited once. Stops early once `most` nodes are found (which then need not be the first ones).
    pub(super) fn axis_from_set(&mut self, nodes: &[NodeRef], axis: Axis, test: NodeTest, most: usize) -> Found {
        let mut sink = Sink::new(most);
        let document = self.document;
        self.charge(nodes.len() as u64)?;
        if let ([node], Axis::Child | Axis::Attribute | Axis::SelfAxis | Axis::Parent | Axis::Descendant) =
            (nodes, axis)
        {
            return self.follow(*node, axis, test, &mut sink).map(|()| sink.nodes);
        }
        let mut seen: HashSet<NodeId, foldhash::fast::FixedState> = HashSet::default();
        // Everything up to here has been looked at.
        let mut covered = 0;
        let last = |node: &NodeRef| if node.is_namespace() { node.id() } else { document.node(node.id()).last };
        let chosen = match axis {
            // The union starts behind the context node that ends first.
            Axis::Following => nodes.iter().min_by_key(|node| last(node)).map_or(&[][..], std::slice::from_ref),
            // Likewise what ends before the last context node starts.
            Axis::Preceding => &nodes[nodes.len().saturating_sub(1)..],
            _ => nodes,
        };
        for number in 0..chosen.len() {
            // Of the context nodes under one parent, the last has all preceding siblings, the first all following ones.
            let node = chosen[if axis == Axis::PrecedingSibling { chosen.len() - 1 - number } else { number }];
            let id = node.id();
            match axis {
                Axis::Descendant | Axis::DescendantOrSelf => {
                    let is_leaf = node.is_namespace() || document.node(id).kind == NodeKind::Attribute;
                    if is_leaf || id == 0 || id > covered {
                        covered = covered.max(last(&node));
                        self.follow(node, axis, test, &mut sink)?;
                    }
                }
                Axis::Ancestor | Axis::AncestorOrSelf if !node.is_namespace() && nodes.len() > 1 => {
                    // Above a node that was seen all were.
                    self.walk(id, (axis, test), &mut sink, |id| seen.insert(id))?;
                }
                Axis::FollowingSibling | Axis::PrecedingSibling if nodes.len() > 1 => {
                    let has_siblings = id != 0 && !node.is_namespace() && document.node(id).kind != NodeKind::Attribute;
                    if has_siblings && seen.insert(document.node(id).parent) {
                        self.follow(node, axis, test, &mut sink)?;
                    }
                }
                _ => self.follow(node, axis, test, &mut sink)?,
            }
            if sink.full() {
                break;
            }
        }
        let Sink { mut nodes, ordered, .. } = sink;
        if !ordered {
            self.charge(nodes.len() as u64)?;
            in_order(&mut nodes);
        }
        Ok(nodes)
    }
}
