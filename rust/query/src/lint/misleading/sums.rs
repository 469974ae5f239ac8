//! Sums of text beside exact decimals. `sum` reads text as doubles, in which 0.1 + 0.2 is more than 0.3.

use super::Pitfall;
use crate::ir::cells::{Expr, ExprId, Function, NONE, NodeTest, Query, Type};
use crate::ir::display::Printer;
use crate::library::{ArithmeticOp, AtomicType};

/// The pitfall of a cell that casts a sum of doubles to a decimal, or combines the two.
pub(super) fn pitfall(query: Query<'_>, expr: Expr) -> Option<Pitfall> {
    let summands = match expr {
        Expr::Cast(AtomicType::Decimal, _, sum) => doubles(query, sum),
        Expr::General(_, a, b) | Expr::Value(_, a, b) | Expr::Calculate(_, a, b) => [(a, b), (b, a)]
            .into_iter()
            .find_map(|(sum, other)| doubles(query, sum).filter(|_| is_decimal(query, other))),
        _ => None,
    };
    summands.map(Pitfall::RoundedSum)
}

/// `xs:decimal(p) < sum(i/line/price)`
pub(super) fn warning(printer: Printer<'_>, summands: ExprId) -> String {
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
    format!("`sum({written})` adds doubles, in which 0.10 + 0.20 is more than 0.30: write {meant}")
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
