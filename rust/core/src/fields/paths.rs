//! Paths without predicates, such as `/order/@id` and `../customer/name`, followed without an evaluator.
//!
//! Most fields are such paths, and on a small record setting up an evaluator takes longer than they do.

use super::expressions::Selected;
use sardonyx_document::{Document, NodeId, NodeKind};
use sardonyx_query::eval::NodeRef;
use sardonyx_query::ir::cells::{Axis, Expr, NONE, NodeTest, PathStart, Query};
use sardonyx_query::ir::symbols::{DocumentSymbols, Symbol};

/// A longer path is left to the evaluator, which bounds the recursion here.
const MOST_STEPS: usize = 32;
/// A worker keeps room for so many children of each element.
const KEPT_CHILDREN: usize = 1024;

/// The kind of the children or attributes that a step selects, and their name test.
type Step = (NodeKind, Option<Symbol>);

/// The node on which alone the value of an expression depends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Anchor {
    /// The document node.
    Root,
    /// The context node, or its ancestor so many levels above.
    Above(usize),
}

impl Anchor {
    /// `None` above the document node.
    pub(super) fn node(self, document: &Document, context: NodeId) -> Option<NodeId> {
        let Anchor::Above(levels) = self else { return Some(0) };
        (0..levels).try_fold(context, |node, _| (node != 0).then(|| document.node(node).parent))
    }
}

/// Steps down from an anchor.
#[derive(Debug)]
pub(super) struct Path {
    pub(super) anchor: Anchor,
    steps: Vec<Step>,
}

impl Path {
    /// The expression as such a path, if it is one.
    pub(super) fn of(query: Query<'_>) -> Option<Path> {
        let (mut anchor, mut at) = match query.expr(query.root) {
            Expr::Path(PathStart::Root, first) => (Anchor::Root, first),
            Expr::Path(PathStart::Context, first) => (Anchor::Above(0), first),
            _ => return None,
        };
        let mut steps = Vec::new();
        while at != NONE {
            let step = Some(query.step(at)).filter(|step| step.predicates == NONE && steps.len() < MOST_STEPS)?;
            let principal = if step.axis == Axis::Attribute { NodeKind::Attribute } else { NodeKind::Element };
            match (step.axis, step.test, &mut anchor) {
                (Axis::SelfAxis, NodeTest::Node, _) => {}
                (Axis::Parent, NodeTest::Node, Anchor::Above(levels)) if steps.is_empty() => *levels += 1,
                (Axis::Child | Axis::Attribute, NodeTest::Name(symbol), _) => steps.push((principal, Some(symbol))),
                (Axis::Child | Axis::Attribute, NodeTest::Any, _) => steps.push((principal, None)),
                (Axis::Child, NodeTest::Text, _) => steps.push((NodeKind::Text, None)),
                _ => return None,
            }
            at = step.next;
        }
        Some(Path { anchor, steps })
    }

    /// Appends what the steps select below the node of the anchor. Gives the number of nodes visited.
    pub(super) fn follow(
        &self,
        document: &Document,
        names: &DocumentSymbols,
        from: NodeId,
        children: &mut Children,
        out: &mut Vec<Selected>,
    ) -> u64 {
        1 + descend(&self.steps, document, names, from, &mut children.0, out)
    }
}

/// For the first steps of paths, the element from which that step was last taken. The fields of a struct look among the
/// same children, and a list of their names is read faster than the tree.
#[derive(Debug, Default)]
pub(super) struct Children([Listed; 4]);

#[derive(Debug, Default)]
struct Listed {
    parent: Option<NodeId>,
    /// The child elements with their names, and the number of all children. They are listed at the second look.
    elements: Vec<(u32, NodeId)>,
    visits: Option<u64>,
}

impl Children {
    /// Forgets the last document.
    pub(super) fn clear(&mut self) {
        for listed in &mut self.0 {
            listed.parent = None;
            listed.elements.clear();
            listed.elements.shrink_to(KEPT_CHILDREN);
        }
    }
}

impl Listed {
    /// The child elements and the number of all children; `None` at the first look.
    #[inline]
    fn of(&mut self, document: &Document, parent: NodeId) -> Option<(&[(u32, NodeId)], u64)> {
        if self.parent.replace(parent) != Some(parent) {
            self.visits = None;
            return None;
        }
        let visits = *self.visits.get_or_insert_with(|| {
            self.elements.clear();
            let (last, mut id, mut visits) = (document.node(parent).last, parent + 1, 0);
            while id <= last {
                let node = document.node(id);
                if node.kind == NodeKind::Element {
                    self.elements.push((node.name, id));
                }
                (id, visits) = (node.last + 1, visits + 1);
            }
            visits
        });
        Some((&self.elements, visits))
    }
}

fn descend(
    steps: &[Step],
    document: &Document,
    names: &DocumentSymbols,
    from: NodeId,
    lists: &mut [Listed],
    out: &mut Vec<Selected>,
) -> u64 {
    let Some((&(kind, symbol), further)) = steps.split_first() else {
        out.push(Selected::Node(NodeRef::tree(from)));
        return 0;
    };
    let (own, lists) = lists.split_at_mut(lists.len().min(1));
    if let (NodeKind::Element, Some(symbol), [own]) = (kind, symbol, own)
        && let Some((elements, mut visits)) = own.of(document, from)
    {
        for &(_, id) in elements.iter().filter(|(name, _)| names.passes(*name, symbol)) {
            visits += descend(further, document, names, id, lists, out);
        }
        return visits;
    }
    let (last, mut id, mut visits) = (document.node(from).last, from + 1, 0);
    while id <= last {
        let node = document.node(id);
        if node.kind == kind {
            if symbol.is_none_or(|symbol| names.passes(node.name, symbol)) {
                visits += descend(further, document, names, id, lists, out);
            }
        } else if kind == NodeKind::Attribute {
            break;
        }
        (id, visits) = (node.last + 1, visits + 1);
    }
    visits
}
