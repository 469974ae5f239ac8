//! A fast path that selects the nodes of simple paths, such as `line/@sku`, without the XPath evaluator. Most paths of
//! pattern nodes are that simple.

use sardonyx_document::{Document, NodeId, NodeKind};
use sardonyx_query::ir::cells::{Axis, Expr, NONE, NodeTest, PathStart, Query, Step};
use sardonyx_query::ir::symbols::{DocumentSymbols, Symbol};
use smallvec::SmallVec;

/// Longer paths go to the evaluator, which bounds the recursion of a walk.
const MAX_STEPS: usize = 16;

/// How extraction finds the nodes of a path. This is chosen once, when the path is compiled.
#[derive(Debug)]
pub(crate) enum Walk {
    Steps(NameSteps),
    /// The path, such as `/order[total > 5]`, can select only the document element. If its filter has matched, no
    /// evaluation is needed.
    DocumentElement,
    Evaluated,
}

/// Child and attribute steps that each test a name and have no predicate.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct NameSteps {
    is_absolute: bool,
    steps: SmallVec<(NodeKind, Symbol), 2>,
}

impl Walk {
    /// Whether the path can select only the document element.
    pub(crate) fn is_of_document_element(&self) -> bool {
        match self {
            Walk::Steps(NameSteps { is_absolute, steps }) => *is_absolute && steps.len() == 1,
            Walk::DocumentElement => true,
            Walk::Evaluated => false,
        }
    }

    pub(crate) fn of(path: Query<'_>) -> Walk {
        let Expr::Path(start @ (PathStart::Root | PathStart::Context), first) = path.expr(path.root) else {
            return Walk::Evaluated;
        };
        let is_absolute = matches!(start, PathStart::Root);
        let is_self_step =
            |step: &Step| (step.axis, step.test, step.predicates) == (Axis::SelfAxis, NodeTest::Node, NONE);
        let steps: SmallVec<Step, 4> = path.steps(first).filter(|step| !is_self_step(step)).collect();
        let named = |step: &Step| match (step.axis, step.test, step.predicates) {
            (Axis::Child, NodeTest::Name(symbol), NONE) => Some((NodeKind::Element, symbol)),
            (Axis::Attribute, NodeTest::Name(symbol), NONE) => Some((NodeKind::Attribute, symbol)),
            _ => None,
        };
        match (steps.iter().map(named).collect(), &steps[..]) {
            (Some(named), _) if steps.len() <= MAX_STEPS => Walk::Steps(NameSteps { is_absolute, steps: named }),
            (_, [Step { axis: Axis::Child, test: NodeTest::Name(_) | NodeTest::Any, .. }]) if is_absolute => {
                Walk::DocumentElement
            }
            _ => Walk::Evaluated,
        }
    }
}

/// The name of the document element, if an absolute path begins with it.
pub(crate) fn document_element(path: Query<'_>) -> Option<Symbol> {
    let Expr::Path(PathStart::Root, first) = path.expr(path.root) else { return None };
    match path.steps(first).next()? {
        Step { axis: Axis::Child, test: NodeTest::Name(symbol), .. } => Some(symbol),
        _ => None,
    }
}

impl NameSteps {
    /// Appends the nodes that the steps select, in document order. Returns the number of nodes visited, for the budget.
    pub(crate) fn select(
        &self,
        document: &Document,
        symbols: &DocumentSymbols,
        from: NodeId,
        selected: &mut Vec<NodeId>,
    ) -> u64 {
        descend(document, symbols, if self.is_absolute { 0 } else { from }, &self.steps, selected)
    }
}

/// Nodes are numbered in document order from the root 0, and `last` is a node's last descendant. So `last + 1` is its
/// next sibling.
fn descend(
    document: &Document,
    symbols: &DocumentSymbols,
    from: NodeId,
    steps: &[(NodeKind, Symbol)],
    selected: &mut Vec<NodeId>,
) -> u64 {
    let Some(((kind, symbol), rest)) = steps.split_first() else {
        selected.push(from);
        return 0;
    };
    let (mut child, last, mut visited) = (from + 1, document.node(from).last, 0);
    while child <= last {
        let node = document.node(child);
        // Attributes come before children.
        if *kind == NodeKind::Attribute && node.kind != NodeKind::Attribute {
            break;
        }
        if node.kind == *kind && symbols.passes(node.name, *symbol) {
            visited += descend(document, symbols, child, rest, selected);
        }
        (child, visited) = (node.last + 1, visited + 1);
    }
    visited
}
