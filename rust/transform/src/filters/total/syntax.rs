//! Builds expressions, and simplifies them on the way.

use crate::analysis::tree::{any_operand, for_each_operand, reads_variable};
use sardonyx_query::library::Returns;
use sardonyx_query::syntax::xquery::ast::{Clause, Comparison, Expr, Flwor, Function, Literal, Path, Slot, Step};

pub(super) fn call<const N: usize>(function: Function, arguments: [Expr; N]) -> Expr {
    Expr::Call(function, arguments.into())
}

pub(super) fn error() -> Expr {
    call(Function::Error, [])
}

pub(super) fn is_error(expr: &Expr) -> bool {
    matches!(expr, Expr::Call(Function::Error, _))
}

pub(super) fn empty() -> Expr {
    Expr::Sequence(Vec::new())
}

pub(super) fn take(expr: &mut Expr) -> Expr {
    std::mem::replace(expr, Expr::Root)
}

pub(super) fn string(text: &str) -> Expr {
    Expr::Literal(Literal::String(text.into()))
}

/// A condition that is true, unless `expr` fails.
pub(super) fn evaluating(expr: Expr) -> Expr {
    call(Function::Exists, [Expr::Sequence(vec![call(Function::Count, [expr]), Expr::Root])])
}

/// Recognises the conditions that [`evaluating`] builds.
pub(super) fn is_never_false(condition: &Expr) -> bool {
    matches!(condition, Expr::Call(Function::Exists, items) if matches!(&items[0], Expr::Sequence(members) if members.contains(&Expr::Root)))
}

pub(super) fn integer(value: i64) -> Expr {
    Expr::Literal(Literal::Integer(value))
}

/// Copies the start of a path and its first `length` steps.
pub(super) fn path_prefix(path: &Path, length: usize) -> Expr {
    let (start, steps) = (path.start.clone(), path.steps[..length].to_vec());
    if length == 0 { start } else { Expr::Path(Box::new(Path { start, steps })) }
}

/// Whether an expression reads the position or the size of its focus.
pub(super) fn reads_position(expr: &Expr) -> bool {
    matches!(expr, Expr::Call(Function::Position | Function::Last, _))
        || any_operand(expr, &mut |operand, is_focused| !is_focused && reads_position(operand))
}

pub(super) fn compare(comparison: Comparison, a: Expr, b: Expr) -> Expr {
    Expr::Compare(comparison, Box::new(a), Box::new(b))
}

pub(super) fn truth(value: bool) -> Expr {
    call(if value { Function::True } else { Function::False }, [])
}

pub(super) fn truth_of(expr: &Expr) -> Option<bool> {
    match expr {
        Expr::Call(Function::True, _) => Some(true),
        Expr::Call(Function::False, _) => Some(false),
        _ => None,
    }
}

/// Both operands must be single booleans, since the result may be just one of them.
pub(super) fn junction(is_or: bool, a: Expr, b: Expr) -> Expr {
    match (truth_of(&a), truth_of(&b)) {
        (Some(value), _) | (_, Some(value)) if value == is_or => truth(is_or),
        (Some(_), _) => b,
        (_, Some(_)) => a,
        _ if a == b => a,
        _ if is_or => Expr::Or(Box::new(a), Box::new(b)),
        _ => Expr::And(Box::new(a), Box::new(b)),
    }
}

pub(super) fn or(a: Expr, b: Expr) -> Expr {
    junction(true, a, b)
}

pub(super) fn and(a: Expr, b: Expr) -> Expr {
    junction(false, a, b)
}

/// Builds a balanced `or`, whose height grows only slowly with the number of operands.
pub(super) fn any_of(mut conditions: Vec<Expr>) -> Expr {
    conditions.retain(|condition| truth_of(condition) != Some(false));
    conditions.dedup();
    if conditions.len() <= 1 {
        return conditions.pop().unwrap_or_else(|| truth(false));
    }
    let second_half = conditions.split_off(conditions.len() / 2);
    or(any_of(conditions), any_of(second_half))
}

/// The boolean that says whether the effective boolean value of `condition` is `wanted`.
pub(super) fn has_value(condition: Expr, wanted: bool) -> Expr {
    match condition {
        Expr::Compare(Comparison::General(_), ..) | Expr::And(..) | Expr::Or(..) if wanted => condition,
        Expr::Call(function, _) if wanted && function.returns() == Returns::Boolean => condition,
        _ => call(if wanted { Function::Boolean } else { Function::Not }, [condition]),
    }
}

pub(super) fn flwor(clause: Clause, result: Expr) -> Expr {
    Expr::Flwor(Box::new(Flwor { clauses: vec![clause], result }))
}

/// Builds a `let`, unless its variable is unused or is the whole body.
pub(super) fn bind(slot: Slot, value: Expr, body: Expr) -> Expr {
    match body {
        Expr::Variable(read) if read == slot => value,
        _ if reads_variable(&body, slot) => flwor(Clause::Let { slot, value }, body),
        _ => body,
    }
}

/// Builds `some $slot in sequence satisfies test`. The index looks up the conditions of a predicate, so that form is
/// preferred.
pub(super) fn some(slot: Slot, sequence: Expr, mut test: Expr) -> Expr {
    if variable_to_context(&mut test, slot) {
        return some_item(sequence, test);
    }
    Expr::Quantified { every: false, bindings: vec![(slot, sequence)], satisfies: Box::new(test) }
}

/// Builds `exists(sequence[test])` for a boolean `test`.
pub(super) fn some_item(sequence: Expr, test: Expr) -> Expr {
    match truth_of(&test) {
        Some(false) => test,
        Some(true) => call(Function::Exists, [sequence]),
        None => call(Function::Exists, [Expr::Filter(Box::new(sequence), vec![test])]),
    }
}

/// Replaces a variable with the context item. Returns `false`, and changes nothing, if the expression reads its focus
/// already, or reads the variable in another focus.
pub(super) fn variable_to_context(expr: &mut Expr, slot: Slot) -> bool {
    fn is_captured(expr: &Expr, slot: Slot) -> bool {
        any_operand(expr, &mut |operand, is_focused| {
            if is_focused { reads_variable(operand, slot) } else { is_captured(operand, slot) }
        })
    }
    let is_possible = !is_captured(expr, slot) && !expr.uses_focus();
    if is_possible {
        substitute(expr, slot, &mut || Expr::Context);
    }
    is_possible
}

pub(super) fn substitute(expr: &mut Expr, slot: Slot, value: &mut dyn FnMut() -> Expr) {
    expr.visit(&mut |inner| {
        if matches!(inner, Expr::Variable(read) if *read == slot) {
            *inner = value();
        }
    });
}

/// Estimates the memory of a copy, in syntax nodes. Steps and long literals count too.
pub(super) fn size(expr: &Expr) -> usize {
    let mut total = match expr {
        Expr::Path(path) => path.steps.len().max(1),
        Expr::Literal(Literal::String(text) | Literal::Big(text)) => 1 + text.len() / size_of::<Expr>(),
        _ => 1,
    };
    for_each_operand(expr, |operand, _| total += size(operand));
    total
}

/// Counts the members of lists that become nested expressions: clauses, bindings, cases, predicates and steps.
pub(super) fn clause_count(expr: &Expr) -> usize {
    let mut count = match expr {
        Expr::Flwor(flwor) => flwor.clauses.iter().map(|clause| clause.slots().len().max(1)).sum(),
        Expr::Quantified { bindings, .. } => bindings.len(),
        Expr::Switch(switch) => switch.cases.len(),
        Expr::Filter(_, predicates) => predicates.len(),
        Expr::Path(path) => {
            let count = |step: &Step| if let Step::Axis { predicates, .. } = step { predicates.len() } else { 1 };
            path.steps.iter().map(count).sum()
        }
        _ => 0,
    };
    for_each_operand(expr, |operand, _| count += clause_count(operand));
    count
}
