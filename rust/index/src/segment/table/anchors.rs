//! Marks the subexpressions that a loop over nodes would specialise several times with the same result.
//!
//! In `line[count(../line[price > ?]) > ?]`, the predicate is the same for all lines of one parent. In
//! `line[following-sibling::line[price > ?]]`, the inner predicate meets each line again and again.

use super::shape::{EvaluationMode, Subexpr, operands_in_focus};
use sardonyx_query::ir::cells::{Axis, Expr, ExprId, Function, PathStart, Query};

/// The most subexpressions visited to find one anchor.
const MAX_VISITS: usize = 64;

/// The node that determines the value of a subexpression for a given row, relative to the context node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Anchor {
    Context,
    Parent,
    Document,
}

/// Sets [`Subexpr::anchor`] throughout a tree. `is_in_loop` means that it is specialised several times, and `revisits`
/// that the context node may then be the same.
pub(super) fn mark(query: Query<'_>, subexpr: &mut Subexpr, is_in_loop: bool, revisits: bool) {
    let (facts, expr) = (query.facts(subexpr.expr), query.expr(subexpr.expr));
    let is_trivial = matches!(subexpr.mode, EvaluationMode::Column(_) | EvaluationMode::Steps)
        || matches!(expr, Expr::StringConstant(_) | Expr::NumberConstant(_) | Expr::Sequence(_));
    if is_in_loop && !is_trivial && !facts.has_variables() && !facts.uses_position() {
        subexpr.anchor = Some(anchor_of(query, subexpr.expr)).filter(|anchor| revisits || *anchor > Anchor::Context);
    }
    let is_in_loop = is_in_loop && subexpr.anchor <= Some(Anchor::Context);
    let (first_looped, may_revisit) = match expr {
        Expr::Path(start, first) => {
            let is_downward = query.steps(first).all(|step| {
                matches!(step.axis, Axis::Child | Axis::Attribute | Axis::SelfAxis)
                    || matches!(step.axis, Axis::Descendant | Axis::DescendantOrSelf)
            });
            (matches!(start, PathStart::Expr(_)).into(), !is_downward || start == PathStart::Root)
        }
        Expr::Filter(..) | Expr::Each(..) | Expr::Map(..) | Expr::Bind(..) => (1, false),
        _ => (usize::MAX, false),
    };
    for (at, operand) in subexpr.operands.iter_mut().enumerate() {
        mark(query, operand, is_in_loop || at >= first_looped, is_in_loop && may_revisit && at >= first_looped);
    }
}

/// The anchor of an expression that reads neither variables nor positions.
fn anchor_of(query: Query<'_>, root: ExprId) -> Anchor {
    let (mut pending, mut anchor) = (vec![root], Anchor::Document);
    for _ in 0..MAX_VISITS {
        let Some(expr) = pending.pop() else { return anchor };
        match query.expr(expr) {
            _ if query.facts(expr).is_closed() => {}
            Expr::Path(PathStart::Context, first) => match query.steps(first).next().map(|step| step.axis) {
                Some(Axis::Parent | Axis::Ancestor) => anchor = Anchor::Parent,
                _ => break,
            },
            Expr::Path(PathStart::Expr(start), _) => pending.push(start),
            Expr::Filter(start, _) | Expr::Each(start, _) | Expr::Map(start, _) => pending.push(start),
            _ if matches!(query.call(expr), Some(Function::Lang | Function::Id)) => break,
            _ => match operands_in_focus(query, expr).filter(|operands| !operands.is_empty()) {
                Some(operands) => pending.extend(operands),
                None => break,
            },
        }
    }
    Anchor::Context
}
