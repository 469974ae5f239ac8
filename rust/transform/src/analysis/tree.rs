//! Searches and measures syntax trees.

use sardonyx_query::syntax::xquery::ast::{Expr, Slot, Step};
use sardonyx_query::syntax::xquery::calls::reads_focus;

/// Whether `test` holds for an operand of an expression. Its second argument says whether the operand has a separate
/// focus. The most common expressions need no list of operands.
pub(crate) fn any_operand<'e>(expr: &'e Expr, test: &mut dyn FnMut(&'e Expr, bool) -> bool) -> bool {
    match expr {
        Expr::Literal(_) | Expr::Variable(_) | Expr::Root | Expr::Context => false,
        Expr::Sequence(members) | Expr::Call(_, members) => members.iter().any(|member| test(member, false)),
        Expr::Or(a, b) | Expr::And(a, b) | Expr::Compare(_, a, b) | Expr::Arithmetic(_, a, b) => {
            test(a, false) || test(b, false)
        }
        Expr::Typed(_, operand, _) => test(operand, false),
        Expr::Path(path) => {
            test(&path.start, false)
                || path.steps.iter().any(|step| match step {
                    Step::Axis { predicates, .. } => predicates.iter().any(|predicate| test(predicate, true)),
                    Step::Expr(expr) => test(expr, true),
                })
        }
        _ => expr.operands_ref().into_iter().any(|(operand, is_focused)| test(operand, is_focused)),
    }
}

pub(crate) fn for_each_operand<'e>(expr: &'e Expr, mut visit: impl FnMut(&'e Expr, bool)) {
    any_operand(expr, &mut |operand, is_focused| {
        visit(operand, is_focused);
        false
    });
}

/// Whether `test` holds for an expression or for any expression inside it.
pub(crate) fn contains(expr: &Expr, test: &dyn Fn(&Expr) -> bool) -> bool {
    test(expr) || any_operand(expr, &mut |operand, _| contains(operand, test))
}

pub(crate) fn has_literals(expr: &Expr) -> bool {
    contains(expr, &|inner| matches!(inner, Expr::Literal(_)))
}

pub(crate) fn reads_variable(expr: &Expr, slot: Slot) -> bool {
    contains(expr, &|inner| matches!(inner, Expr::Variable(read) if *read == slot))
}

/// Whether an expression is a constructor, or calls a function that constructs nodes.
pub(crate) fn is_constructor(expr: &Expr) -> bool {
    use Expr::{Comment, ComputedAttribute, ComputedText, Element, ProcessingInstruction};
    matches!(expr, Element(_) | ComputedAttribute(..) | ComputedText(_) | Comment(_) | ProcessingInstruction(..))
        || matches!(expr, Expr::Call(function, _) if function.constructs())
}

pub(crate) fn has_constructor(expr: &Expr) -> bool {
    contains(expr, &is_constructor)
}

/// Whether an expression reads only literals and the current time.
pub(crate) fn is_constant(expr: &Expr) -> bool {
    !contains(expr, &|inner| match inner {
        Expr::Root | Expr::Context | Expr::Variable(_) | Expr::Path(_) => true,
        Expr::Call(function, arguments) => reads_focus(*function, arguments.len()),
        _ => is_constructor(inner),
    })
}

pub(crate) fn node_count(expr: &Expr) -> usize {
    let mut count = 1;
    for_each_operand(expr, |operand, _| count += node_count(operand));
    count
}

pub(crate) fn height(expr: &Expr) -> usize {
    let mut highest = 0;
    for_each_operand(expr, |operand, _| highest = highest.max(height(operand)));
    1 + highest
}
