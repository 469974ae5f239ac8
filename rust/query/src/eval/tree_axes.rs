//! Axes and node tests (XPath 1.0 §2.2, §2.3) on the tree of a document.
//!
//! Whoever follows an axis does it here, and pays for each node that it looks at: the exact evaluators of filters and of
//! transformations, and the verification of candidates. So that matchers agree with `naive` says nothing about axes; the
//! tests hold them to libxml2 and to an evaluator of their own.

use crate::ir::cells::{Axis, NodeTest};
use crate::ir::symbols::DocumentSymbols;
use sardonyx_document::{Document, Node, NodeId, NodeKind};
use std::cell::Cell;

/// Nodes that may still be looked at.
#[derive(Debug, Default)]
pub struct Visits(Cell<u64>);

/// More nodes would have to be looked at.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Spent;

impl Visits {
    /// So many.
    #[inline]
    pub fn new(count: u64) -> Visits {
        Visits(Cell::new(count))
    }

    /// How many are left.
    #[inline]
    pub fn left(&self) -> u64 {
        self.0.get()
    }

    /// Takes one.
    ///
    /// # Errors
    /// If none is left.
    #[inline]
    pub fn take(&self) -> Result<(), Spent> {
        self.0.set(self.0.get().checked_sub(1).ok_or(Spent)?);
        Ok(())
    }
}

/// Calls `visit` for the nodes that an axis leads to from a node, in the order of the axis, until it says true; whether it
/// did. The tree has no namespace nodes.
///
/// # Errors
/// Those of `visit`, and if there are more nodes to look at than may be.
#[inline]
pub fn walk<E: From<Spent>>(
    document: &Document,
    node: NodeId,
    axis: Axis,
    visits: &Visits,
    mut visit: impl FnMut(NodeId) -> Result<bool, E>,
) -> Result<bool, E> {
    let nodes = document.nodes();
    let from = &nodes[node as usize];
    macro_rules! look {
        ($id:expr) => {
            let id = $id;
            visits.take()?;
            if visit(id)? {
                return Ok(true);
            }
        };
    }
    // Of some nodes those that are no attributes: only their own axis leads to these.
    macro_rules! look_at_all {
        ($ids:expr) => {
            for id in $ids {
                visits.take()?;
                if nodes[id as usize].kind != NodeKind::Attribute && visit(id)? {
                    return Ok(true);
                }
            }
        };
    }
    match axis {
        Axis::SelfAxis => {
            look!(node);
        }
        Axis::Child => return walk_children(document, node, visits, visit),
        Axis::Attribute => {
            for id in document.attributes(node) {
                look!(id);
            }
        }
        Axis::Descendant => look_at_all!(node + 1..=from.last),
        Axis::DescendantOrSelf => {
            look!(node);
            look_at_all!(node + 1..=from.last);
        }
        Axis::Parent if node != 0 => {
            look!(from.parent);
        }
        Axis::Ancestor | Axis::AncestorOrSelf => {
            if axis == Axis::AncestorOrSelf {
                look!(node);
            }
            let mut id = node;
            while id != 0 {
                id = nodes[id as usize].parent;
                look!(id);
            }
        }
        Axis::Following => look_at_all!(from.last + 1..document.len() as NodeId),
        Axis::Preceding => {
            for id in (0..node).rev() {
                visits.take()?;
                let found = &nodes[id as usize];
                if found.last < node && found.kind != NodeKind::Attribute && visit(id)? {
                    return Ok(true);
                }
            }
        }
        Axis::FollowingSibling if node != 0 && from.kind != NodeKind::Attribute => {
            let mut id = from.last + 1;
            while id <= nodes[from.parent as usize].last {
                look!(id);
                id = nodes[id as usize].last + 1;
            }
        }
        Axis::PrecedingSibling if node != 0 && from.kind != NodeKind::Attribute => {
            // The node before is the parent, or the end of the sibling before it, or of an attribute.
            let mut id = node - 1;
            while id != from.parent {
                visits.take()?;
                let found = &nodes[id as usize];
                if found.parent != from.parent {
                    id = found.parent;
                    continue;
                }
                if found.kind == NodeKind::Attribute {
                    break;
                }
                if visit(id)? {
                    return Ok(true);
                }
                id -= 1;
            }
        }
        _ => {}
    }
    Ok(false)
}

/// [`walk`] on the child axis.
///
/// # Errors
/// Those of [`walk`].
#[inline(always)]
pub fn walk_children<E: From<Spent>>(
    document: &Document,
    node: NodeId,
    visits: &Visits,
    mut visit: impl FnMut(NodeId) -> Result<bool, E>,
) -> Result<bool, E> {
    let nodes = document.nodes();
    let (mut id, last) = (node + 1, nodes[node as usize].last);
    while id <= last {
        visits.take()?;
        if nodes[id as usize].kind != NodeKind::Attribute && visit(id)? {
            return Ok(true);
        }
        id = nodes[id as usize].last + 1;
    }
    Ok(false)
}

/// The kind of node that a name test on an axis asks for.
#[inline]
pub fn principal(axis: Axis) -> NodeKind {
    if axis == Axis::Attribute { NodeKind::Attribute } else { NodeKind::Element }
}

/// Whether a node passes a node test on an axis.
#[inline(always)]
pub fn passes(symbols: &DocumentSymbols, node: &Node, axis: Axis, test: NodeTest) -> bool {
    match test {
        NodeTest::Name(symbol) => node.kind == principal(axis) && symbols.passes(node.name, symbol),
        NodeTest::Any => node.kind == principal(axis),
        NodeTest::Node => true,
        NodeTest::Text => node.kind == NodeKind::Text,
        NodeTest::Comment => node.kind == NodeKind::Comment,
        NodeTest::ProcessingInstruction => node.kind == NodeKind::ProcessingInstruction,
        NodeTest::ProcessingInstructionNamed(symbol) => {
            node.kind == NodeKind::ProcessingInstruction && symbols.passes(node.name, symbol)
        }
    }
}
