//! Marks the subexpressions that a loop over nodes would specialise several times with the same result.
//!
//! In `line[count(../line[price > ?]) > ?]`, the predicate is the same for all lines of one parent. In
//! `line[following-sibling::line[price > ?]]`, the inner predicate meets each line again and again. In
//! `line[not(country = (?, ?, ?))]`, the predicate is the same for all lines with the same country.

use super::constant_sets::inputs_of;
use super::shape::{EvaluationMode, ItemClass, Subexpr, is_steps, leaf, operands_in_focus};
use sardonyx_query::ir::cells::{Axis, Expr, ExprId, Function, NodeTest, PathStart, Query};

/// The most subexpressions visited to find one anchor.
const MAX_VISITS: usize = 64;
/// Fewer tests of one value do not repay looking the value up.
const MIN_GROUPED_TESTS: usize = 3;

/// The node that determines the value of a subexpression for a given row, relative to the context node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Anchor {
    /// The first node with the same text as the single node of this simple path.
    Value(ExprId),
    Context,
    Parent,
    Document,
}

/// In each `and` and `or`, gathers adjacent tests of one value into a nested junction with that value as its anchor.
pub(super) fn group_by_value(query: Query<'_>, differs: &[bool], subexpr: &mut Subexpr) {
    subexpr.operands.iter_mut().for_each(|operand| group_by_value(query, differs, operand));
    if !matches!(query.expr(subexpr.expr), Expr::And(..) | Expr::Or(..)) || subexpr.operands.len() < MIN_GROUPED_TESTS {
        return;
    }
    let tested_path = |member: &Subexpr| {
        let [path] = inputs_of(query, differs, member.expr)?[..] else { return None };
        let Expr::Path(PathStart::Context, first) = query.expr(path) else { return None };
        let is_named = query.steps(first).all(|step| matches!(step.test, NodeTest::Name(_)));
        (member.is_complete() && is_named && is_steps(query, path)).then_some(path)
    };
    let paths: Vec<Option<ExprId>> = subexpr.operands.iter().map(tested_path).collect();
    let mut members = std::mem::take(&mut subexpr.operands).into_iter();
    for same in paths.chunk_by(|a, b| a == b) {
        let operands: Vec<Subexpr> = members.by_ref().take(same.len()).collect();
        // The nested junction borrows the whole junction's expression, so it is not standalone.
        let nested = leaf(subexpr.expr, EvaluationMode::Varying, ItemClass::Known);
        match same[0].filter(|_| same.len() >= MIN_GROUPED_TESTS) {
            Some(path) => subexpr.operands.push(Subexpr { anchor: Some(Anchor::Value(path)), operands, ..nested }),
            None => subexpr.operands.extend(operands),
        }
    }
}

/// Sets [`Subexpr::anchor`] throughout a tree. `is_in_loop` means that it is specialised several times, and `revisits`
/// that the context node may then be the same.
pub(super) fn mark(query: Query<'_>, subexpr: &mut Subexpr, is_in_loop: bool, revisits: bool) {
    let (facts, expr) = (query.facts(subexpr.expr), query.expr(subexpr.expr));
    let is_trivial = matches!(subexpr.mode, EvaluationMode::Column(_) | EvaluationMode::Steps)
        || matches!(expr, Expr::StringConstant(_) | Expr::NumberConstant(_) | Expr::Sequence(_));
    if is_in_loop && !is_trivial && !facts.has_variables() && !facts.uses_position() {
        subexpr.anchor = Some(anchor_of(query, subexpr.expr))
            .filter(|anchor| revisits || *anchor > Anchor::Context)
            .or(subexpr.anchor);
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
