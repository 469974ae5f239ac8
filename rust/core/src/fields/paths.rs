//! Plain paths, such as `/order/@id` and `../customer[1]/name`, followed without an evaluator.
//!
//! Most fields are such paths, and on a small record setting up an evaluator takes longer than they do.

use super::expressions::Selected;
use sardonyx_document::{Document, NodeId, NodeKind};
use sardonyx_query::eval::NodeRef;
use sardonyx_query::ir::cells::{Axis, ConstantRef, Expr, NONE, NodeTest, PathStart, Query};
use sardonyx_query::ir::symbols::{DocumentSymbols, Symbol};

/// A longer path is left to the evaluator, which bounds the recursion here.
const MOST_STEPS: usize = 32;

/// A step to children or attributes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Step {
    pub(super) kind: NodeKind,
    /// The name test.
    pub(super) symbol: Option<Symbol>,
    /// Whether it has the predicate `[1]`, the only one that a plain path may have.
    pub(super) is_first_only: bool,
}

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
    pub(super) steps: Vec<Step>,
}

impl Path {
    /// The expression as such a path, if it is one.
    pub(super) fn of(query: Query<'_>, constants: &[ConstantRef<'_>]) -> Option<Path> {
        let (mut anchor, mut at) = match query.expr(query.root) {
            Expr::Path(PathStart::Root, first) => (Anchor::Root, first),
            Expr::Path(PathStart::Context, first) => (Anchor::Above(0), first),
            _ => return None,
        };
        let is_one = |predicate| match query.expr(predicate) {
            Expr::NumberConstant(slot) => constants[slot as usize] == ConstantRef::Number(1.0),
            Expr::Literal(_, slot) => constants[slot as usize] == ConstantRef::String("1"),
            _ => false,
        };
        let mut steps = Vec::new();
        while at != NONE {
            let step = Some(query.step(at))
                .filter(|step| query.list(step.predicates).all(is_one) && steps.len() < MOST_STEPS)?;
            let down = |kind, symbol| Step { kind, symbol, is_first_only: step.predicates != NONE };
            let principal = if step.axis == Axis::Attribute { NodeKind::Attribute } else { NodeKind::Element };
            match (step.axis, step.test, &mut anchor) {
                (Axis::SelfAxis, NodeTest::Node, _) => {}
                (Axis::Parent, NodeTest::Node, Anchor::Above(levels)) if steps.is_empty() => *levels += 1,
                (Axis::Child | Axis::Attribute, NodeTest::Name(symbol), _) => steps.push(down(principal, Some(symbol))),
                (Axis::Child | Axis::Attribute, NodeTest::Any, _) => steps.push(down(principal, None)),
                (Axis::Child, NodeTest::Text, _) => steps.push(down(NodeKind::Text, None)),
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
        out: &mut Vec<Selected>,
    ) -> u64 {
        1 + descend(&self.steps, document, names, from, out)
    }
}

fn descend(steps: &[Step], document: &Document, names: &DocumentSymbols, from: NodeId, out: &mut Vec<Selected>) -> u64 {
    let Some((&Step { kind, symbol, is_first_only }, further)) = steps.split_first() else {
        out.push(Selected::Node(NodeRef::tree(from)));
        return 0;
    };
    let (last, mut id, mut visits) = (document.node(from).last, from + 1, 0);
    while id <= last {
        let node = document.node(id);
        if node.kind == kind {
            if symbol.is_none_or(|symbol| names.passes(node.name, symbol)) {
                visits += descend(further, document, names, id, out);
                if is_first_only {
                    return visits + 1;
                }
            }
        } else if kind == NodeKind::Attribute {
            break;
        }
        (id, visits) = (node.last + 1, visits + 1);
    }
    visits
}
