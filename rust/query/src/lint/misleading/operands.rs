//! Literals as operands of `and` and `or`, as in `error = 'net' or 'dns'`, where a test was to be repeated.

use super::is_literal;
use crate::ir::cells::{ConstantRef, Expr, ExprId, Function, Query};
use crate::ir::display::{Printer, compare_sign};

/// What to write for the chain of `and` or `or` that an expression is part of.
pub(super) fn warning(printer: Printer<'_>, part: ExprId) -> Option<String> {
    let query = printer.query;
    let is_or = matches!(query.expr(part), Expr::Or(..));
    let (Expr::Or(a, b) | Expr::And(a, b)) = query.expr(part) else { return None };
    let literal = [a, b].into_iter().find(|id| is_true(printer, *id))?;
    // Parents come after their children.
    let links = |id: u32| operands_of(query, id, is_or);
    let climb = |chain, id| if links(id).is_some_and(|pair| pair.contains(&chain)) { id } else { chain };
    let chain = (part..=query.root).fold(part, climb);
    let (mut operands, mut open) = (Vec::new(), vec![chain]);
    while let Some(next) = open.pop() {
        match links(next) {
            Some([a, b]) => open.extend([b, a]),
            None => operands.push(next),
        }
    }
    // `error = ('net' or 'dns')` has its test around the chain.
    let around = (chain..=query.root).find_map(|id| Test::of(query, id).filter(|test| test.value == chain));
    let own = |id: &ExprId| Test::of(query, *id).filter(|test| is_literal(query, test.value));
    let mut test = around.or_else(|| operands.iter().find_map(own));
    let repeated = operands.iter().map(|id| {
        test = own(id).or(test);
        match test {
            _ if matches!(query.expr(*id), Expr::Or(..)) => format!("({})", printer.text(*id)),
            _ if !is_literal(query, *id) => printer.text(*id),
            Some(test) => test.with(printer, *id),
            None if printer.string(*id).is_some() => format!("contains(., {})", printer.text(*id)),
            None => format!("position() = {}", printer.text(*id)),
        }
    });
    let meant = repeated.collect::<Vec<_>>().join(if is_or { " or " } else { " and " });
    let meant = if around.is_some() { format!("({meant})") } else { meant };
    let (whole, literal) = (printer.text(around.map_or(chain, |test| test.id)), printer.text(literal));
    Some(format!("in `{whole}`, `{literal}` is a condition of its own, which is always true: write `{meant}`"))
}

/// Whether an expression is a literal that is true. Those that are false switch a condition off on purpose.
fn is_true(printer: Printer<'_>, id: ExprId) -> bool {
    let Some(slot) = printer.query.cells[id as usize].slot() else { return false };
    match printer.constants[slot as usize] {
        ConstantRef::String(text) => !text.is_empty() && (text != "0" || printer.string(id).is_some()),
        ConstantRef::Number(number) => number != 0.0,
    }
}

/// The operands of a cell that is `or`, or else `and`.
fn operands_of(query: Query<'_>, id: u32, is_or: bool) -> Option<[ExprId; 2]> {
    match (query.as_expr(id)?, is_or) {
        (Expr::Or(a, b), true) | (Expr::And(a, b), false) => Some([a, b]),
        _ => None,
    }
}

/// A comparison, or a call that tests a text.
#[derive(Clone, Copy)]
struct Test {
    id: ExprId,
    tested: ExprId,
    /// What that is tested against.
    value: ExprId,
}

impl Test {
    fn of(query: Query<'_>, id: u32) -> Option<Test> {
        use Function::{Contains, ContainsWords, EndsWith, Matches, Search, StartsWith};
        let (tested, value) = match query.as_expr(id)? {
            Expr::Compare(_, a, b) | Expr::General(_, a, b) | Expr::Value(_, a, b) => (a, b),
            Expr::Call(function, list) | Expr::Apply(function, list)
                if matches!(function, Contains | ContainsWords | EndsWith | Matches | Search | StartsWith) =>
            {
                query.list(list).next().zip(query.list(list).nth(1))?
            }
            _ => return None,
        };
        Some(Test { id, tested, value })
    }

    /// Its text with another value.
    fn with(self, printer: Printer<'_>, value: ExprId) -> String {
        let (tested, value) = (printer.text(self.tested), printer.text(value));
        match printer.query.expr(self.id) {
            Expr::Compare(op, ..) | Expr::General(op, ..) | Expr::Value(op, ..) => {
                format!("{tested}{}{value}", compare_sign(op))
            }
            Expr::Call(function, list) | Expr::Apply(function, list) => {
                let rest: String =
                    printer.query.list(list).skip(2).map(|id| format!(", {}", printer.text(id))).collect();
                format!("{}({tested}, {value}{rest})", function.name())
            }
            _ => value,
        }
    }
}
