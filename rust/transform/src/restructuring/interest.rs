//! Whether a transformation has something for a document, if only a projection for other transformations is there.

use super::split::{gives_something, without_unused};
use crate::evaluate::is_selecting;
use crate::projection::needs;
use sardonyx_query::syntax::xquery::ast::{Axis, Clause, Expr, Function, Module, Step};
use sardonyx_query::syntax::xquery::parser::{StaticContext, parse};
use std::collections::BTreeMap;

/// The lines that decide: a transformation that answers on a projection with them also answers on the whole document.
///
/// `None` if only the whole document decides, or if the query is refused.
pub fn deciding_needs(query: &str, context: &StaticContext<'_>, notify_empty: bool) -> Option<Vec<String>> {
    let mut module = parse(query, context).ok()?;
    if notify_empty {
        return Some(Vec::new());
    }
    if is_selecting(&module.body) {
        reduce_selections(&mut module.body);
    } else {
        reduce(&mut module.body);
    }
    needs(&Module { body: without_unused(module.body), ..module })
}

fn reduce_selections(expr: &mut Expr) {
    if matches!(expr, Expr::Element(_) | Expr::Sequence(_)) {
        // A computed name, which comes first, fails on a projection that lacks it.
        let names = usize::from(matches!(expr, Expr::Element(element) if element.name.expr().is_some()));
        expr.operands().into_iter().skip(names).for_each(|(operand, _)| reduce_selections(operand));
    } else if is_selecting(expr) {
        reduce(expr);
    }
}

/// Leaves only what may make the value of an expression empty on a document, though not on a projection of it.
fn reduce(expr: &mut Expr) {
    let nothing = Expr::Sequence(Vec::new());
    let always_gives = |expr: &Expr| gives_something(expr, &BTreeMap::new());
    if always_gives(expr) {
        *expr = nothing;
        return;
    }
    match expr {
        Expr::Flwor(flwor) => {
            if always_gives(&flwor.result) {
                flwor.clauses.pop_if(|clause| matches!(clause, Clause::OrderBy(_)));
            }
            reduce(&mut flwor.result);
        }
        Expr::Sequence(members) => members.iter_mut().for_each(reduce),
        Expr::If(_, yes, no) => {
            reduce(yes);
            reduce(no);
        }
        // The document has every child that its projection has.
        Expr::Path(path) => {
            let is_plain = |step: &mut Step| match step {
                Step::Axis { axis: Axis::Child | Axis::Descendant | Axis::DescendantOrSelf, predicates, .. } => {
                    predicates.is_empty()
                }
                _ => false,
            };
            while path.steps.pop_if(is_plain).is_some() {}
        }
        _ => {}
    }
    *expr = Expr::Call(Function::Exists, vec![std::mem::replace(expr, nothing)]);
}
