//! Filters that are valid but most likely do not mean what their authors think.

use super::ast::{CompareOp, ConstantRef, Expr, ExprId, Function, Query, Type};
use super::display::Printer;
use super::mistyped::type_error;
use crate::library::text::{lost_symbols, lower_case, upper_case, words};

/// What a filter as it is written may mislead its author about. All cells are its own.
///
/// `reads_constants` is set if filters that differ from it only in constants may get another answer.
pub fn warning(printer: Printer<'_>, reads_constants: &mut bool) -> Option<String> {
    let query = printer.query;
    let mut literal = |id: ExprId| {
        let Expr::StringConstant(slot) = query.expr(id) else { return None };
        *reads_constants = true;
        let ConstantRef::String(text) = printer.constants[slot as usize] else { return None };
        Some(text)
    };
    (0..query.cells.len() as u32).find_map(|id| {
        let found = match query.as_expr(id)? {
            Expr::Compare(op, a, b) | Expr::General(op, a, b) | Expr::Value(op, a, b) => {
                let is_equality = matches!(op, CompareOp::Equal | CompareOp::NotEqual);
                [(a, b), (b, a)].into_iter().find_map(|(a, b)| match query.expr(id) {
                    _ if is_equality && changes_case(query, a) => other_case(printer, a, literal(b)?),
                    Expr::Compare(..) if is_equality => existence(printer, id, a, b),
                    Expr::Value(..) => untyped(printer, id, a, b),
                    _ => None,
                })
            }
            Expr::Call(function, arguments) | Expr::Apply(function, arguments) => {
                let (subject, sought) = (query.list(arguments).next()?, query.list(arguments).nth(1)?);
                match (function, query.expr(sought)) {
                    (Function::ContainsWords, Expr::Sequence(list)) => {
                        query.list(list).find_map(|member| phrase(literal(member)?))
                    }
                    (Function::ContainsWords, _) => phrase(literal(sought)?),
                    (Function::Contains | Function::StartsWith | Function::EndsWith, _)
                        if changes_case(query, subject) =>
                    {
                        other_case(printer, subject, literal(sought)?)
                    }
                    _ => None,
                }
            }
            _ => None,
        };
        found.or_else(|| type_error(printer, id))
    })
}

fn changes_case(query: Query<'_>, id: ExprId) -> bool {
    matches!(query.call(id), Some(Function::LowerCase | Function::UpperCase))
}

/// `contains(lower-case(.), 'Python')`
fn other_case(printer: Printer<'_>, call: ExprId, text: &str) -> Option<String> {
    let is_lower = printer.query.call(call) == Some(Function::LowerCase);
    let changed = if is_lower { lower_case(text) } else { upper_case(text) };
    (changed != text).then(|| format!("`{}` never has {text:?}: write {changed:?}", printer.text(call)))
}

/// `b = true()` in XPath 1.0.
fn existence(printer: Printer<'_>, comparison: ExprId, nodes: ExprId, truth: ExprId) -> Option<String> {
    let function = printer.query.call(truth).filter(|function| matches!(function, Function::True | Function::False))?;
    (printer.query.facts(nodes).kind() == Type::NodeSet).then(|| {
        let (comparison, nodes, value) = (printer.text(comparison), printer.text(nodes), function.name());
        format!(
            "`{comparison}` only asks whether `{nodes}` exists, whatever its text is: compare it with '{value}', or \
             register the filter with language \"xpath3\""
        )
    })
}

/// `price gt 5` in XPath 3.1.
fn untyped(printer: Printer<'_>, comparison: ExprId, nodes: ExprId, number: ExprId) -> Option<String> {
    let query = printer.query;
    (query.facts(nodes).kind() == Type::NodeSet && matches!(query.expr(number), Expr::Literal(..))).then(|| {
        let (comparison, nodes) = (printer.text(comparison), printer.text(nodes));
        format!(
            "`{comparison}` is never true: a value comparison takes `{nodes}` as a string; write `xs:decimal({nodes})`, \
             or use =, < or >"
        )
    })
}

fn phrase(text: &str) -> Option<String> {
    if words(text).is_empty() {
        return Some(format!("{text:?} has no word, so sx:contains-words() never finds it: use contains()"));
    }
    let lost = lost_symbols(text)?;
    let searched = words(text);
    Some(format!(
        "sx:contains-words() ignores {lost:?} and searches {text:?} as {:?}: use contains() or matches() for symbols",
        searched.trim()
    ))
}
