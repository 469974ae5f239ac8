//! Comparisons that mean something else in XPath than in other languages.

use super::{Pitfall, Subject, Usage, is_literal};
use crate::ir::cells::{
    Axis, CompareOp, ConstantRef, Expr, ExprId, Function, NONE, NodeTest, NumberType, PathStart, Query, Step, Type,
};
use crate::ir::display::{Printer, compare_sign};
use crate::ir::symbols::{SymbolTable, parts};

/// From here on, a double does not tell all integers apart.
const FIRST_INEXACT: f64 = (1_u64 << f64::MANTISSA_DIGITS) as f64;

fn is_equality(op: CompareOp) -> bool {
    matches!(op, CompareOp::Equal | CompareOp::NotEqual)
}

fn operator(query: Query<'_>, comparison: ExprId) -> CompareOp {
    match query.expr(comparison) {
        Expr::Compare(op, ..) | Expr::General(op, ..) | Expr::Value(op, ..) => op,
        _ => CompareOp::Equal,
    }
}

/// Calls `each` with the pitfalls of a comparison, seen from one of its operands.
pub(super) fn pitfalls(
    query: Query<'_>,
    symbols: &dyn SymbolTable,
    id: ExprId,
    (own, other): (ExprId, ExprId),
    each: &mut impl FnMut(Pitfall),
) {
    let (op, kind) = (operator(query, id), query.facts(own).kind());
    let is_nodes = kind == Type::NodeSet;
    match (query.expr(id), query.expr(other)) {
        (Expr::Value(..), Expr::Literal(..)) if is_nodes => each(Pitfall::Untyped(id, own)),
        (Expr::Compare(..), Expr::StringConstant(_)) if !is_equality(op) => each(Pitfall::OrderOfText(id)),
        _ if !is_equality(op) => match (query.expr(id), query.expr(other)) {
            (Expr::Compare(..), Expr::Compare(inner, ..)) if !is_equality(inner) && kind != Type::Boolean => {
                each(Pitfall::Chain(id));
            }
            (Expr::General(_, first, _), _)
                if is_nodes && own == first && query.facts(other).kind() == Type::NodeSet =>
            {
                each(Pitfall::OrderOfNodes(id));
            }
            _ => {}
        },
        (Expr::Compare(..), Expr::Call(truth @ (Function::True | Function::False), _)) if is_nodes => {
            each(Pitfall::Existence(id, own, truth));
        }
        (_, Expr::NumberConstant(slot)) if kind.is_text() => each(Pitfall::LongNumber(own, slot)),
        (_, Expr::Literal(NumberType::Integer, slot)) if is_nodes => each(Pitfall::LongNumber(own, slot)),
        (_, Expr::Sequence(members)) if is_nodes => {
            for member in query.list(members) {
                if let Expr::Literal(NumberType::Integer, slot) = query.expr(member) {
                    each(Pitfall::LongNumber(own, slot));
                }
            }
        }
        _ if !is_literal(query, own) && keyword(query, symbols, other).is_some() => {
            each(Pitfall::Keyword(id, other, own));
        }
        _ => {}
    }
}

/// Whether a path ends with a name such as `b-`, which is what a filter makes of the start of `b->x`.
pub(super) fn ends_with_hyphen(query: Query<'_>, symbols: &dyn SymbolTable, id: ExprId) -> bool {
    let Expr::Path(_, first) = query.expr(id) else { return false };
    matches!(
        query.steps(first).last(),
        Some(Step { test: NodeTest::Name(symbol), predicates: NONE, .. }) if parts(symbols.resolve(symbol)).1.ends_with('-')
    )
}

/// The value of JSON that a path of one name is spelled like, also as Python and SQL write it.
pub(super) fn keyword(query: Query<'_>, symbols: &dyn SymbolTable, id: ExprId) -> Option<&'static str> {
    let first = match query.expr(id) {
        Expr::Path(PathStart::Context, first) => first,
        Expr::Path(PathStart::Expr(start), first) if query.expr(start) == Expr::ContextItem => first,
        _ => return None,
    };
    let step = (first != NONE).then(|| query.step(first))?;
    let Step { axis: Axis::Child, test: NodeTest::Name(symbol), predicates: NONE, next: NONE } = step else {
        return None;
    };
    value_named(parts(symbols.resolve(symbol)).1)
}

/// The same for a name.
pub(in crate::lint) fn value_named(name: &str) -> Option<&'static str> {
    match name {
        "true" | "True" | "TRUE" => Some("true"),
        "false" | "False" | "FALSE" => Some("false"),
        "null" | "None" | "NULL" => Some("null"),
        _ => None,
    }
}

/// `active = true`, `owner != null`
pub(super) fn name_for_value(printer: Printer<'_>, comparison: ExprId, name: ExprId, other: ExprId) -> Option<String> {
    let (query, value) = (printer.query, keyword(printer.query, printer.symbols, name)?);
    let (op, text) = (operator(query, comparison), printer.text(other));
    let (sign, is_equal) = (compare_sign(op), op == CompareOp::Equal);
    let meant = match (query.facts(other).kind(), value) {
        (Type::Boolean, "true" | "false") if is_equal == (value == "true") => text,
        (Type::Boolean, "true" | "false") => format!("not({text})"),
        (_, "true" | "false") => format!("{text}{sign}'{value}'"),
        (Type::String, _) => format!("{text}{sign}''"),
        _ if is_equal => format!("not({text})"),
        _ => format!("boolean({text})"),
    };
    let (comparison, name) = (printer.text(comparison), printer.text(name));
    Some(format!("in `{comparison}`, `{name}` is the name of an element, not a value: write `{meant}`"))
}

/// `b = true()` in XPath 1.0.
pub(super) fn existence(subject: Subject<'_>, comparison: ExprId, nodes: ExprId, truth: Function) -> String {
    let printer = subject.printer;
    let sign = compare_sign(operator(printer.query, comparison));
    let (comparison, nodes, value) = (printer.text(comparison), printer.text(nodes), truth.name());
    let otherwise = if subject.usage == Usage::Join { "" } else { ", or use the language \"xpath3\"" };
    format!(
        "`{comparison}` only asks whether `{nodes}` exists, whatever its text is: write \
         `{nodes}{sign}'{value}'`{otherwise}"
    )
}

/// `price gt 5` in XPath 3.1.
pub(super) fn untyped(printer: Printer<'_>, comparison: ExprId, nodes: ExprId) -> String {
    let (comparison, nodes) = (printer.text(comparison), printer.text(nodes));
    format!(
        "`{comparison}` is never true: a value comparison takes `{nodes}` as a string; write `xs:decimal({nodes})`, \
         or use =, < or >"
    )
}

/// `low < high` in an operand of a join that is in `xpath3`.
pub(super) fn order_of_nodes(printer: Printer<'_>, comparison: ExprId) -> Option<String> {
    let Expr::General(op, a, b) = printer.query.expr(comparison) else { return None };
    let ([comparison, a, b], sign) = ([comparison, a, b].map(|id| printer.text(id)), compare_sign(op));
    Some(format!(
        "`{comparison}` is part of an operand in xpath3, where two nodes compare as strings and 10 is less than 9: write \
         `number({a}){sign}number({b})`, or cast both to another type"
    ))
}

/// `10 < n < 20` in XPath 1.0.
pub(super) fn chain(printer: Printer<'_>, comparison: ExprId) -> Option<String> {
    let query = printer.query;
    let Expr::Compare(op, first, last) = query.expr(comparison) else { return None };
    let Expr::Compare(inner, a, b) = query.expr(first) else { return None };
    // The parser has moved a literal to the right, so `5 < n` is `n > 5`. Only in `low < 5 < high` is it the middle.
    let is_ascending = |op| matches!(op, CompareOp::Less | CompareOp::LessEqual);
    let is_between = is_ascending(op) == is_ascending(inner) && (is_literal(query, a) || !is_literal(query, last));
    let middle = if is_literal(query, b) && !is_between { a } else { b };
    let [first, middle, last] = [first, middle, last].map(|id| printer.text(id));
    let sign = compare_sign(op);
    Some(format!(
        "a chain of comparisons compares the truth of `{first}`, as 0 or 1, with `{last}`: write \
         `{first} and {middle}{sign}{last}`"
    ))
}

/// `id = 1234567890123456789`
pub(super) fn long_number(subject: Subject<'_>, text: ExprId, slot: u32) -> Option<String> {
    let (number, digits) = match subject.printer.constants[slot as usize] {
        ConstantRef::Number(number) => (number, None),
        ConstantRef::String(digits) if digits.len() > f64::DIGITS as usize => (digits.parse().ok()?, Some(digits)),
        ConstantRef::String(_) => return None,
    };
    if number.abs() < FIRST_INEXACT {
        return None;
    }
    // XPath 1.0 has rounded the literal already.
    let as_written = || {
        let mut runs = subject.written.split(|found: char| !found.is_ascii_digit());
        let run = runs.find(|run| run.parse() == Ok(number.abs()))?;
        Some(format!("{}{run}", if number < 0.0 { "-" } else { "" }))
    };
    let meant = match digits.map(str::to_owned).or_else(as_written) {
        Some(digits) => format!("write `'{digits}'`"),
        None => "put the number in quotation marks".to_owned(),
    };
    Some(format!(
        "`{}` is compared with a number of more than 15 digits, which is rounded, so its neighbours are equal too: {meant}",
        subject.printer.text(text)
    ))
}
