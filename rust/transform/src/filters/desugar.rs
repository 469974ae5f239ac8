//! Rewrites `switch` and `group by` in terms of `if` and `let`, from which filters can be derived.
//!
//! The rewritten query is only analysed, and never run, so it may fail on more documents than the original.

use crate::analysis::tree::node_count;
use sardonyx_query::library::Returns;
use sardonyx_query::syntax::xquery::ast::{Clause, CompareOp, Comparison, Expr, Function, Module, Switch, TypeOp};
use std::borrow::Cow;

/// The number of cases in one query that may become conditions. Each nests the query one level deeper.
const MAX_CASES: usize = 64;
/// Bounds the syntax nodes of a `switch` operand, which is copied for each case.
const MAX_OPERAND_SIZE: usize = 64;

/// Returns a query that fails wherever the original fails, and has the original's value wherever it succeeds.
pub(super) fn desugar(module: &Module) -> Cow<'_, Expr> {
    if !module.has_switch_or_grouping {
        return Cow::Borrowed(&module.body);
    }
    let (mut query, mut cases_left) = (module.body.clone(), MAX_CASES);
    query.visit(&mut |expr| match expr {
        Expr::Flwor(flwor) => rebind_grouping_keys(&mut flwor.clauses),
        Expr::Switch(switch) => {
            if let Some(conditional) = switch_to_if(switch, &mut cases_left) {
                *expr = conditional;
            }
        }
        _ => {}
    });
    Cow::Owned(query)
}

/// Turns a `switch` over literals into a chain of `if`. The `eq` in the chain fails for values of different types,
/// where the `switch` would only skip the case.
fn switch_to_if(switch: &mut Switch, cases_left: &mut usize) -> Option<Expr> {
    let values = || switch.cases.iter().flat_map(|(values, _)| values);
    if !values().all(|value| matches!(value, Expr::Literal(_))) || node_count(&switch.operand) > MAX_OPERAND_SIZE {
        return None;
    }
    *cases_left = cases_left.checked_sub(values().count())?;
    let equals =
        |value| Expr::Compare(Comparison::Value(CompareOp::Equal), Box::new(switch.operand.clone()), Box::new(value));
    let mut chain = std::mem::replace(&mut switch.default, Expr::Root);
    for (values, result) in std::mem::take(&mut switch.cases).into_iter().rev() {
        let condition = values.into_iter().map(equals).reduce(|a, b| Expr::Or(Box::new(a), Box::new(b)));
        chain = Expr::If(Box::new(condition.expect("a case has a value")), Box::new(result), Box::new(chain));
    }
    Some(chain)
}

/// Inserts a `let` for each key after each `group by`. A group has the keys of its first tuple, so a condition on the
/// keys also holds for some tuple before grouping.
fn rebind_grouping_keys(clauses: &mut Vec<Clause>) {
    for index in (0..clauses.len()).rev() {
        let Clause::GroupBy(grouping) = &clauses[index] else { continue };
        let is_atomic = |key: &Expr| {
            clauses[..index].iter().any(|clause| {
                matches!(clause, Clause::Let { slot, value } if *key == Expr::Variable(*slot) && returns_atomics(value))
            })
        };
        let lets = grouping.keys.iter().map(|(slot, key)| Clause::Let {
            slot: *slot,
            value: if is_atomic(key) { key.clone() } else { Expr::Call(Function::Data, vec![key.clone()]) },
        });
        let lets: Vec<Clause> = lets.collect();
        let after = index + 1;
        clauses.splice(after..after, lets);
    }
}

fn returns_atomics(expr: &Expr) -> bool {
    match expr {
        Expr::Call(function, _) => !matches!(function.returns(), Returns::Nodes | Returns::Any),
        _ => matches!(expr, Expr::Typed(TypeOp::Cast, ..) | Expr::Arithmetic(..)),
    }
}
