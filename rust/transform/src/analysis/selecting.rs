//! Classifies the parts of a query that select nodes, and the predicates that restrict them.
//!
//! `<r>{//item}</r>` constructs an element for every document, but its subscriber is notified only if `//item` selects
//! something. In contrast, `<r>{count(//item)}</r>` does not select, since its path is inside a call, and it always
//! notifies. These definitions decide who is notified and which errors count (docs/guides/transformations.md), so the
//! evaluator, plans, derived filters, projection and restructuring must all use them.

use sardonyx_query::library::Returns;
use sardonyx_query::syntax::xquery::ast::{Expr, Function, Literal, Part, Step, TypeOp};

/// Whether an expression is a FLWOR expression, a path or a set operation, possibly followed by predicates.
pub(crate) fn is_selecting_expr(expr: &Expr) -> bool {
    match expr {
        Expr::Flwor(_) | Expr::Path(_) | Expr::Combine(..) => true,
        Expr::Filter(primary, _) => match &**primary {
            Expr::Sequence(members) => members.iter().any(is_selecting_expr),
            primary => is_selecting_expr(primary),
        },
        _ => false,
    }
}

/// Whether a query has a selecting expression at its top, or inside only element content and sequences.
///
/// Such a query has a result only if one of those expressions returns an item. Any other query has a result unless its
/// value is the empty sequence.
pub(crate) fn is_selecting(query: &Expr) -> bool {
    match query {
        Expr::Element(element) => {
            element.content.iter().any(|part| matches!(part, Part::Expr(expr) if is_selecting(expr)))
        }
        Expr::Sequence(members) => members.iter().any(is_selecting),
        _ => is_selecting_expr(query),
    }
}

/// Returns the predicates of a `for` clause's sequence that act like a `where` clause. These are all predicates of the
/// last step, unless one of them may be positional.
pub(crate) fn binding_predicates(sequence: &Expr) -> &[Expr] {
    match sequence {
        Expr::Path(path) => match path.steps.last() {
            Some(Step::Axis { predicates, .. }) if !predicates.iter().any(may_be_positional) => predicates,
            _ => &[],
        },
        _ => &[],
    }
}

pub(crate) fn is_non_positional(predicate: &Expr) -> bool {
    !may_be_positional(predicate)
}

/// Whether a predicate may depend on position, because its value may be a number, or because it reads the position.
fn may_be_positional(predicate: &Expr) -> bool {
    let is_never_numeric = match predicate {
        Expr::Compare(..) | Expr::And(..) | Expr::Or(..) | Expr::Quantified { .. } => true,
        Expr::Literal(Literal::String(_)) => true,
        Expr::Path(path) => matches!(path.steps.last(), Some(Step::Axis { .. })),
        Expr::Call(function, _) => function.returns() == Returns::Boolean,
        Expr::Typed(op, ..) => matches!(op, TypeOp::Castable | TypeOp::InstanceOf),
        _ => false,
    };
    !is_never_numeric || reads_position(predicate)
}

/// Whether an expression may call `position()` or `last()` on its focus. Nested predicates and steps have another
/// focus.
fn reads_position(expr: &Expr) -> bool {
    match expr {
        Expr::Call(Function::Position | Function::Last, _) => true,
        Expr::Call(_, members) | Expr::Sequence(members) => members.iter().any(reads_position),
        Expr::Compare(_, a, b)
        | Expr::Arithmetic(_, a, b)
        | Expr::Or(a, b)
        | Expr::And(a, b)
        | Expr::Range(a, b)
        | Expr::Combine(_, a, b) => reads_position(a) || reads_position(b),
        Expr::Negate(a) | Expr::Filter(a, _) | Expr::Map(a, _) | Expr::Typed(_, a, _) => reads_position(a),
        Expr::Path(path) => reads_position(&path.start),
        Expr::Literal(_) | Expr::Variable(_) | Expr::Root | Expr::Context => false,
        // Other constructs are rare in predicates. Assuming the worst is slower, but never wrong.
        _ => true,
    }
}
