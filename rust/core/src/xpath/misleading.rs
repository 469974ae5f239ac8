//! Filters that are valid but most likely do not mean what their authors think.

use super::ast::{CompareOp, ConstantRef, Expr, ExprId, Function, Type};
use super::display::Printer;
use crate::library::text::{lost_symbols, words};

/// What a filter as it is written may mislead its author about. All cells are its own.
///
/// `reads_constants` is set if filters that differ from it only in constants may get another answer.
pub fn warning(printer: Printer<'_>, reads_constants: &mut bool) -> Option<String> {
    let query = printer.query;
    (0..query.cells.len() as u32).find_map(|id| match query.as_expr(id)? {
        Expr::Compare(CompareOp::Equal | CompareOp::NotEqual, a, b) => {
            existence(printer, id, a, b).or_else(|| existence(printer, id, b, a))
        }
        Expr::Value(_, a, b) => untyped(printer, id, a, b).or_else(|| untyped(printer, id, b, a)),
        Expr::Call(Function::ContainsWords, arguments) | Expr::Apply(Function::ContainsWords, arguments) => {
            *reads_constants = true;
            let Expr::StringConstant(slot) = query.expr(query.list(arguments).nth(1)?) else { return None };
            let ConstantRef::String(text) = printer.constants[slot as usize] else { return None };
            phrase(text)
        }
        _ => None,
    })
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
