//! `switch` and the keys of `group by`, said with the forms from which filters are derived.

use sardonyx_query::library::Returns;
use sardonyx_query::syntax::xquery::ast::{Clause, CompareOp, Comparison, Expr, Function, Module, Switch, TypeOp};
use std::borrow::Cow;

/// Most cases of one query that become conditions; each nests the query one level deeper.
const MAX_CASES: usize = 64;
/// Most parts of an operand that is copied for each case.
const MAX_OPERAND: usize = 64;

/// A query that fails wherever this one does, and has the same value wherever it does not fail.
pub(super) fn desugared(module: &Module) -> Cow<'_, Expr> {
    if !module.has_switch_or_grouping {
        return Cow::Borrowed(&module.body);
    }
    let (mut query, mut cases_left) = (module.body.clone(), MAX_CASES);
    query.visit(&mut |expr| match expr {
        Expr::Flwor(flwor) => bind_keys(&mut flwor.clauses),
        Expr::Switch(switch) => {
            if let Some(conditional) = conditional(switch, &mut cases_left) {
                *expr = conditional;
            }
        }
        _ => {}
    });
    Cow::Owned(query)
}

fn parts(expr: &Expr) -> usize {
    1 + expr.operands_ref().into_iter().map(|(operand, _)| parts(operand)).sum::<usize>()
}

/// A `switch` over literals as a chain of `if`. `eq` fails for values of different types, which no case matches.
fn conditional(switch: &mut Switch, cases_left: &mut usize) -> Option<Expr> {
    let values = || switch.cases.iter().flat_map(|(values, _)| values);
    if !values().all(|value| matches!(value, Expr::Literal(_))) || parts(&switch.operand) > MAX_OPERAND {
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

/// Binds the keys behind each `group by` again, by `let`: the keys of a group are those of its first tuple, so what
/// holds of them holds of some tuple before the clause.
fn bind_keys(clauses: &mut Vec<Clause>) {
    for at in (0..clauses.len()).rev() {
        let Clause::GroupBy(grouping) = &clauses[at] else { continue };
        let is_atomic = |key: &Expr| {
            clauses[..at].iter().any(|clause| {
                matches!(clause, Clause::Let { slot, value } if *key == Expr::Variable(*slot) && gives_atoms(value))
            })
        };
        let lets = grouping.keys.iter().map(|(slot, key)| Clause::Let {
            slot: *slot,
            value: if is_atomic(key) { key.clone() } else { Expr::Call(Function::Data, vec![key.clone()]) },
        });
        let lets: Vec<Clause> = lets.collect();
        let behind = at + 1;
        clauses.splice(behind..behind, lets);
    }
}

fn gives_atoms(expr: &Expr) -> bool {
    match expr {
        Expr::Call(function, _) => !matches!(function.returns(), Returns::Nodes | Returns::Any),
        _ => matches!(expr, Expr::Typed(TypeOp::Cast, ..) | Expr::Arithmetic(..)),
    }
}
