//! Sums of text beside exact decimals. `sum` reads text as doubles, in which 0.1 + 0.2 is more than 0.3.

use super::Pitfall;
use crate::ir::cells::{ConstantRef, Expr, ExprId, Function, NONE, NodeTest, Query, Type};
use crate::ir::display::Printer;
use crate::library::{ArithmeticOp, AtomicType};

/// Amounts of money differ by no less, so a smaller constant beside them is a tolerance.
const CENT: f64 = 0.01;

/// The pitfall of a cell that casts a sum of doubles to a decimal, or combines the two.
pub(super) fn pitfall(query: Query<'_>, id: ExprId) -> Option<Pitfall> {
    let summands = match query.expr(id) {
        Expr::Cast(AtomicType::Decimal, _, sum) => doubles(query, sum),
        Expr::General(_, a, b) | Expr::Value(_, a, b) | Expr::Calculate(_, a, b) => [(a, b), (b, a)]
            .into_iter()
            .find_map(|(sum, other)| doubles(query, sum).filter(|_| is_decimal(query, other))),
        _ => None,
    };
    summands.map(|summands| Pitfall::RoundedSum(id, summands))
}

/// `xs:decimal(p) < sum(i/line/price)`, unless the query allows for the error.
pub(super) fn warning(printer: Printer<'_>, id: ExprId, summands: ExprId) -> Option<String> {
    if is_allowed_for(printer, id) {
        return None;
    }
    let (query, written) = (printer.query, printer.text(summands));
    let meant = if let Some((lines, a, b)) = products(query, summands) {
        let [lines, a, b] = [lines, a, b].map(|id| printer.text(id));
        format!("`sum({lines}/(xs:decimal({a}) * xs:decimal({b})))`")
    } else if let Some(last) = field(printer, summands)
        && let Some(lines) = written.strip_suffix(&last)
    {
        format!("`sum({lines}xs:decimal({last}))`, or `sum({written}/xs:decimal(.))` where `{last}` repeats")
    } else if matches!(query.expr(summands), Expr::Path(..)) {
        format!("`sum({written}/xs:decimal(.))`")
    } else {
        format!("`sum(({written})/xs:decimal(.))`")
    };
    Some(format!("`sum({written})` adds doubles, in which 0.10 + 0.20 is more than 0.30: write {meant}"))
}

/// Whether an inexact value is rounded, or is compared with a tolerance.
fn is_allowed_for(printer: Printer<'_>, inexact: ExprId) -> bool {
    use Function::{Abs, FormatNumber, Round, RoundHalfToEven};
    let query = printer.query;
    let mut is_distance = false;
    for id in std::iter::successors(Some(inexact), |id| user(query, *id)) {
        match query.expr(id) {
            Expr::Apply(Round | RoundHalfToEven | FormatNumber, _) => return true,
            Expr::Apply(Abs, _) => is_distance = true,
            Expr::Calculate(ArithmeticOp::Add | ArithmeticOp::Subtract, a, b)
                if has_tolerance(printer, a) || has_tolerance(printer, b) =>
            {
                return true;
            }
            Expr::General(_, a, b) | Expr::Value(_, a, b) => {
                let is_exact = [a, b].iter().any(|side| number(printer, *side) == Some(0.0));
                return (is_distance && !is_exact) || has_tolerance(printer, a) || has_tolerance(printer, b);
            }
            // What becomes of a variable is not followed.
            Expr::Bind(..) => {
                return (0..=query.root).any(|id| matches!(query.call(id), Some(Abs | Round | RoundHalfToEven)));
            }
            _ => {}
        }
    }
    false
}

/// The expression that calculates with the value of another, compares it or binds it.
fn user(query: Query<'_>, operand: ExprId) -> Option<ExprId> {
    (operand + 1..=query.root).find(|id| match query.as_expr(*id) {
        Some(Expr::Calculate(_, a, b) | Expr::General(_, a, b) | Expr::Value(_, a, b)) => [a, b].contains(&operand),
        Some(Expr::Minus(a) | Expr::Cast(_, _, a) | Expr::Bind(_, _, a, _)) => a == operand,
        Some(Expr::Apply(_, arguments)) => query.list(arguments).next() == Some(operand),
        _ => false,
    })
}

/// Whether an operand is a fraction of a cent, or adds or subtracts one.
fn has_tolerance(printer: Printer<'_>, id: ExprId) -> bool {
    let is_tolerance = |id| number(printer, id).is_some_and(|number| number != 0.0 && number.abs() < CENT);
    match printer.query.expr(id) {
        Expr::Calculate(ArithmeticOp::Add | ArithmeticOp::Subtract, a, b) => is_tolerance(a) || is_tolerance(b),
        _ => is_tolerance(id),
    }
}

/// The value of a numeric literal.
fn number(printer: Printer<'_>, id: ExprId) -> Option<f64> {
    let Expr::Literal(_, slot) = printer.query.expr(id) else { return None };
    let ConstantRef::String(text) = printer.constants.get(slot as usize)? else { return None };
    text.parse().ok()
}

/// The argument of a call of `sum`, if it is text or products of text.
fn doubles(query: Query<'_>, sum: ExprId) -> Option<ExprId> {
    let (Expr::Call(Function::Sum, arguments) | Expr::Apply(Function::Sum, arguments)) = query.expr(sum) else {
        return None;
    };
    query.list(arguments).next().filter(|first| is_nodes(query, *first) || products(query, *first).is_some())
}

/// The three paths of `line/(price * qty)`.
fn products(query: Query<'_>, id: ExprId) -> Option<(ExprId, ExprId, ExprId)> {
    let Expr::Each(lines, each) = query.expr(id) else { return None };
    let Expr::Calculate(ArithmeticOp::Multiply, a, b) = query.expr(each) else { return None };
    [lines, a, b].iter().all(|id| matches!(query.expr(*id), Expr::Path(..))).then_some((lines, a, b))
}

/// The last step of a path such as `i/line/price`. In a shorter one, it is the last step that repeats.
fn field(printer: Printer<'_>, path: ExprId) -> Option<String> {
    let Expr::Path(_, first) = printer.query.expr(path) else { return None };
    let step = |at| (at != NONE).then(|| printer.query.step(at));
    let steps: Vec<_> = std::iter::successors(step(first), |before| step(before.next)).collect();
    let [_, .., line, last] = steps[..] else { return None };
    [line, last].iter().all(|step| matches!(step.test, NodeTest::Name(_))).then(|| printer.step_text(last))
}

fn is_nodes(query: Query<'_>, id: ExprId) -> bool {
    query.facts(id).kind() == Type::NodeSet
}

/// Whether an operand is cast to a decimal, or is calculated from such a cast.
fn is_decimal(query: Query<'_>, id: ExprId) -> bool {
    let is_cast = |id| matches!(query.expr(id), Expr::Cast(AtomicType::Decimal, ..));
    is_cast(id) || matches!(query.expr(id), Expr::Calculate(_, a, b) if is_cast(a) || is_cast(b))
}
