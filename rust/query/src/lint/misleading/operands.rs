//! Literals as operands of `and` and `or`, as in `error = 'net' or 'dns'`, where a test was to be repeated.

use super::is_literal;
use crate::ir::cells::{CompareOp, ConstantRef, Expr, ExprId, Function, Query};
use crate::ir::display::{Printer, compare_sign};

/// What to write for the chain of `and` and `or` that an expression is part of.
pub(super) fn warning(printer: Printer<'_>, part: ExprId) -> Option<String> {
    let query = printer.query;
    let (Expr::Or(a, b) | Expr::And(a, b)) = query.expr(part) else { return None };
    let literal = [a, b].into_iter().find(|id| is_true_literal(printer, *id))?;
    // Parents come after their children.
    let top = |part: ExprId, is_or: bool| {
        let is_parent = |id, chain| operands_of(query, id, is_or).is_some_and(|pair| pair.contains(&chain));
        (part..=query.root).fold(part, |chain, id| if is_parent(id, chain) { id } else { chain })
    };
    let chain = top(if matches!(query.expr(part), Expr::Or(..)) { part } else { top(part, false) }, true);
    // `error = ('net' or 'dns')` has its test around the chain.
    let around = (chain..=query.root).find_map(|id| Test::of(query, id).filter(|test| test.value == chain));
    let meant = joined(&repeated(printer, chain, around));
    let meant = if around.is_some() { format!("({meant})") } else { meant };
    let (whole, literal) = (printer.text(around.map_or(chain, |test| test.id)), printer.text(literal));
    Some(format!("in `{whole}`, `{literal}` is a condition of its own, which is always true: write `{meant}`"))
}

/// An operand of a chain as it was meant.
struct Operand {
    text: String,
    /// Whether `and` stands before it; else `or` or nothing does.
    follows_and: bool,
    /// Whether it is an alternative to the test before it.
    is_alternative: bool,
}

/// The operands of a chain, in which each literal repeats the last test.
fn repeated(printer: Printer<'_>, chain: ExprId, around: Option<Test>) -> Vec<Operand> {
    let query = printer.query;
    let conjunctions = members(query, chain, true).into_iter();
    let operands: Vec<(usize, ExprId)> =
        conjunctions.flat_map(|id| members(query, id, false).into_iter().enumerate()).collect();
    let own = |id: ExprId| Test::of(query, id).filter(|test| is_literal(query, test.value));
    let (mut test, mut follows_test) = (around.or_else(|| operands.iter().find_map(|(_, id)| own(*id))), false);
    let operand = |(place, id): (usize, ExprId)| {
        test = own(id).or(test);
        let text = match test {
            _ if matches!(query.expr(id), Expr::Or(..)) => format!("({})", printer.text(id)),
            _ if !is_literal(query, id) => printer.text(id),
            Some(test) => test.with(printer, id),
            None if printer.string(id).is_some() => format!("contains(., {})", printer.text(id)),
            None => format!("position() = {}", printer.text(id)),
        };
        let repeats = follows_test && is_literal(query, id);
        follows_test = own(id).is_some() || repeats || (around.is_some() && is_literal(query, id));
        // "Not this or that" means neither.
        let follows_and = place > 0 || (repeats && test.is_some_and(|test| test.excludes(query)));
        Operand { text, follows_and, is_alternative: repeats && !follows_and }
    };
    operands.into_iter().map(operand).collect()
}

/// The text of a chain. The alternatives of one test are in parentheses where `and` stands beside them.
fn joined(operands: &[Operand]) -> String {
    let mut text = String::new();
    let mut groups = operands.chunk_by(|_, next| next.is_alternative).peekable();
    while let Some(group) = groups.next() {
        if !text.is_empty() {
            text.push_str(if group[0].follows_and { " and " } else { " or " });
        }
        let is_beside_and = group[0].follows_and || groups.peek().is_some_and(|next| next[0].follows_and);
        let any = group.iter().map(|operand| &*operand.text).collect::<Vec<_>>().join(" or ");
        text.push_str(&if is_beside_and && group.len() > 1 { format!("({any})") } else { any });
    }
    text
}

/// The operands of a chain of `or`, or else of `and`, from left to right.
fn members(query: Query<'_>, chain: ExprId, is_or: bool) -> Vec<ExprId> {
    let (mut members, mut open) = (Vec::new(), vec![chain]);
    while let Some(next) = open.pop() {
        match operands_of(query, next, is_or) {
            Some([a, b]) => open.extend([b, a]),
            None => members.push(next),
        }
    }
    members
}

/// Whether an expression is a literal that is true. Those that are false switch a condition off on purpose.
pub(in crate::lint) fn is_true_literal(printer: Printer<'_>, id: ExprId) -> bool {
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

    /// Whether it is true where the value is not there.
    fn excludes(self, query: Query<'_>) -> bool {
        let (Expr::Compare(op, ..) | Expr::General(op, ..) | Expr::Value(op, ..)) = query.expr(self.id) else {
            return false;
        };
        op == CompareOp::NotEqual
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
