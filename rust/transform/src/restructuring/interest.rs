//! Finds the projection paths that decide whether a query has a result, regardless of the result's content.
//!
//! A site may hold only a projection that was made for other queries. If that projection includes the deciding paths, a
//! result on the projection implies a result on the original. The query is reduced to tests of existence, and then
//! analysed like any other query.

use super::split::{clear_unused_lets, is_never_empty};
use crate::analysis::selecting::is_selecting;
use crate::projection::needs;
use sardonyx_query::syntax::xquery::ast::{Axis, Clause, Expr, Function, Module, Step};
use sardonyx_query::syntax::xquery::parser::{StaticContext, parse};
use std::collections::BTreeMap;

/// Returns projection lines such that a result on a projection with these lines implies a result on the whole document.
///
/// Returns `None` if only the whole document decides, or if the query is invalid.
pub fn deciding_needs(query: &str, context: &StaticContext<'_>, notify_empty: bool) -> Option<Vec<String>> {
    let mut module = parse(query, context).ok()?;
    if notify_empty {
        return Some(Vec::new());
    }
    if is_selecting(&module.body) {
        reduce_selecting_parts(&mut module.body);
    } else {
        reduce_to_existence(&mut module.body);
    }
    needs(&Module { body: clear_unused_lets(module.body), ..module })
}

fn reduce_selecting_parts(expr: &mut Expr) {
    if matches!(expr, Expr::Element(_) | Expr::Sequence(_)) {
        // Keep a computed name, which is the first operand, since it fails on a projection that lacks its nodes.
        let name_operands = usize::from(matches!(expr, Expr::Element(element) if element.name.expr().is_some()));
        expr.operands().into_iter().skip(name_operands).for_each(|(operand, _)| reduce_selecting_parts(operand));
    } else if is_selecting(expr) {
        reduce_to_existence(expr);
    }
}

/// Keeps only the parts of an expression that could make it empty on a document although it is not empty on a
/// projection.
fn reduce_to_existence(expr: &mut Expr) {
    let empty_sequence = Expr::Sequence(Vec::new());
    let never_empty = |expr: &Expr| is_never_empty(expr, &BTreeMap::new());
    if never_empty(expr) {
        *expr = empty_sequence;
        return;
    }
    match expr {
        Expr::Flwor(flwor) => {
            if never_empty(&flwor.result) {
                flwor.clauses.pop_if(|clause| matches!(clause, Clause::OrderBy(_)));
            }
            reduce_to_existence(&mut flwor.result);
        }
        Expr::Sequence(members) => members.iter_mut().for_each(reduce_to_existence),
        Expr::If(_, then_branch, else_branch) => {
            reduce_to_existence(then_branch);
            reduce_to_existence(else_branch);
        }
        // Trailing downward steps can go, since the document has every node that its projection has.
        Expr::Path(path) => {
            let is_unfiltered_descent = |step: &mut Step| match step {
                Step::Axis { axis: Axis::Child | Axis::Descendant | Axis::DescendantOrSelf, predicates, .. } => {
                    predicates.is_empty()
                }
                _ => false,
            };
            while path.steps.pop_if(is_unfiltered_descent).is_some() {}
        }
        _ => {}
    }
    *expr = Expr::Call(Function::Exists, vec![std::mem::replace(expr, empty_sequence)]);
}
