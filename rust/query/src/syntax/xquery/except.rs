//! Finds an `except` that is meant to remove nodes from inside the items on its left, as in `/* except //name`.
//!
//! The operator compares whole items, so the inner nodes stay in the result. This check reads the syntax tree, because cells
//! do not say whether a variable holds one node: `$all except $all/*` is correct if `$all` holds nested elements.

use super::ast::{Axis, Clause, Expr, NodeTest, SetOp, Slot, Step};
use std::collections::BTreeMap;

/// Returns the operands of the first `except` whose right side selects nodes that the operator cannot remove.
pub(crate) fn find_ineffective(query: &Expr) -> Option<[&Expr; 2]> {
    Finder::default().find(query, Selection::single(Origin::Document, Kind::Unknown))
}

/// The single node at which a path starts.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Origin {
    Document,
    /// A variable that is bound to one item at a time.
    Variable(Slot),
    /// The context item of the predicate or step with this address.
    Focus(*const Expr),
}

/// The kind of node that the last node test of a path selects.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind<'e> {
    /// Elements, with their local name if the test has one.
    Element(Option<&'e str>),
    /// Attributes, texts, comments or processing instructions.
    Leaf,
    Unknown,
}

/// The origin, depth and kind of the nodes that a downward path selects.
#[derive(Clone, Copy)]
struct Selection<'e> {
    origin: Origin,
    /// The least number of levels between the origin and a node.
    depth: usize,
    /// Whether nodes may also lie deeper than `depth`.
    is_at_any_depth: bool,
    kind: Kind<'e>,
}

impl<'e> Selection<'e> {
    fn single(origin: Origin, kind: Kind<'e>) -> Selection<'e> {
        Selection { origin, depth: 0, is_at_any_depth: false, kind }
    }

    /// The nodes after one more step, or `None` if the step does not lead downwards.
    fn after_step(self, axis: Axis, test: &'e NodeTest) -> Option<Selection<'e>> {
        let levels = match axis {
            Axis::Attribute | Axis::Child | Axis::Descendant => 1,
            Axis::DescendantOrSelf | Axis::SelfAxis => 0,
            _ => return None,
        };
        let kind = match test {
            _ if axis == Axis::Attribute => Kind::Leaf,
            NodeTest::Name(name) | NodeTest::Element(Some(name)) => Kind::Element(Some(&*name.local)),
            NodeTest::Local(local) => Kind::Element(Some(&**local)),
            NodeTest::Any | NodeTest::Namespace(_) | NodeTest::Element(None) => Kind::Element(None),
            NodeTest::Text | NodeTest::Comment | NodeTest::ProcessingInstruction(_) => Kind::Leaf,
            NodeTest::Node | NodeTest::Attribute(_) | NodeTest::Document => Kind::Unknown,
        };
        Some(Selection {
            origin: self.origin,
            depth: self.depth.saturating_add(levels),
            is_at_any_depth: self.is_at_any_depth || matches!(axis, Axis::Descendant | Axis::DescendantOrSelf),
            kind,
        })
    }

    /// Whether all these nodes are on one level, and all nodes of `removed` are below that level.
    fn is_above(self, removed: Selection<'_>) -> bool {
        self.kind != Kind::Leaf && self.origin == removed.origin && !self.is_at_any_depth && removed.depth > self.depth
    }

    /// Whether `removed` has another kind of node than these elements.
    fn differs_in_kind(self, removed: Selection<'_>) -> bool {
        let is_root_element = self.origin == Origin::Document && self.depth == 1 && !self.is_at_any_depth;
        match (self.kind, removed.kind) {
            (Kind::Element(_), Kind::Leaf) => true,
            (Kind::Element(Some(own_name)), Kind::Element(Some(removed_name))) => own_name != removed_name,
            // The root element could have the name, but nobody writes `/* except //name` to test that.
            (Kind::Element(None), Kind::Element(Some(_))) => is_root_element && removed.is_at_any_depth,
            _ => false,
        }
    }
}

/// Walks a query, and records the selection of each variable.
#[derive(Default)]
struct Finder<'e> {
    /// The variables of FLWOR expressions. The variables of quantifiers and joins are not listed, and hold one item.
    variables: BTreeMap<Slot, Option<Selection<'e>>>,
}

impl<'e> Finder<'e> {
    fn find(&mut self, expr: &'e Expr, focus: Selection<'e>) -> Option<[&'e Expr; 2]> {
        match expr {
            Expr::Flwor(flwor) => flwor.clauses.iter().for_each(|clause| self.record_variables(clause, focus)),
            Expr::Combine(SetOp::Except, left, right) if self.is_ineffective(left, right, focus) => {
                return Some([&**left, &**right]);
            }
            _ => {}
        }
        expr.operands_ref().into_iter().find_map(|(operand, has_own_focus)| {
            let own_focus = Selection::single(Origin::Focus(std::ptr::from_ref(operand)), Kind::Unknown);
            self.find(operand, if has_own_focus { own_focus } else { focus })
        })
    }

    fn record_variables(&mut self, clause: &'e Clause, focus: Selection<'e>) {
        let selection = match clause {
            Clause::For { slot, sequence, .. } => {
                let kind = self.selection(sequence, focus).map_or(Kind::Unknown, |items| items.kind);
                Some(Selection::single(Origin::Variable(*slot), kind))
            }
            Clause::Let { value, .. } => self.selection(value, focus),
            Clause::GroupBy(_) | Clause::OrderBy(_) | Clause::Where(_) => None,
        };
        self.variables.extend(clause.slots().into_iter().map(|slot| (slot, selection)));
    }

    /// One path that leads too deep is enough. One path of another kind is not, because a list such as
    /// `//book[@draft] | //article[@draft]` may serve several left sides.
    fn is_ineffective(&self, left: &'e Expr, right: &'e Expr, focus: Selection<'e>) -> bool {
        let paths = self.alternatives(right, focus);
        let keeps_all = |items: &Selection<'_>| {
            let differs_in_kind = |path: &Option<Selection<'_>>| path.is_some_and(|nodes| items.differs_in_kind(nodes));
            paths.iter().flatten().any(|nodes| items.is_above(*nodes))
                || (!paths.is_empty() && paths.iter().all(differs_in_kind))
        };
        let lefts = self.alternatives(left, focus);
        !lefts.is_empty() && lefts.iter().all(|items| items.as_ref().is_some_and(keeps_all))
    }

    /// Describes each member of a union or sequence, which may also be the last step of a path.
    fn alternatives(&self, expr: &'e Expr, focus: Selection<'e>) -> Vec<Option<Selection<'e>>> {
        if let Expr::Path(path) = expr
            && let Some((Step::Expr(last), earlier)) = path.steps.split_last()
            && let Some(parents) = self.path_selection(&path.start, earlier, focus)
        {
            return self.alternatives(last, parents);
        }
        match expr {
            Expr::Combine(SetOp::Union, a, b) => [self.alternatives(a, focus), self.alternatives(b, focus)].concat(),
            Expr::Sequence(members) => members.iter().flat_map(|member| self.alternatives(member, focus)).collect(),
            _ => vec![self.selection(expr, focus)],
        }
    }

    /// Describes the nodes of an expression, or a superset of them. Returns `None` unless it is a downward path.
    fn selection(&self, expr: &'e Expr, focus: Selection<'e>) -> Option<Selection<'e>> {
        match expr {
            Expr::Root => Some(Selection::single(Origin::Document, Kind::Unknown)),
            Expr::Context => Some(focus),
            Expr::Variable(slot) => match self.variables.get(slot) {
                Some(selection) => *selection,
                None => Some(Selection::single(Origin::Variable(*slot), Kind::Unknown)),
            },
            Expr::Filter(items, _) | Expr::Combine(SetOp::Except, items, _) => self.selection(items, focus),
            Expr::Path(path) => self.path_selection(&path.start, &path.steps, focus),
            _ => None,
        }
    }

    fn path_selection(&self, start: &'e Expr, steps: &'e [Step], focus: Selection<'e>) -> Option<Selection<'e>> {
        steps.iter().try_fold(self.selection(start, focus)?, |nodes, step| match step {
            Step::Axis { axis, test, .. } => nodes.after_step(*axis, test),
            Step::Expr(inner) => self.selection(inner, nodes),
        })
    }
}
