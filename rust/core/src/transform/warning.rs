//! Queries that are valid, but seldom mean what they do.

use crate::library::{AtomicType, ItemType, Returns};
use crate::xquery::ast::{Expr, Function, Module, Step, TypeOp};

/// What the author of a transformation should be told at registration, if anything.
pub fn warning(module: &Module) -> Option<String> {
    let document = module.second_document.as_ref().map(|uri| {
        format!(
            "doc({uri:?}) is the published document, like the other paths of this query: no file is read; write its \
             values into the query instead"
        )
    });
    let boolean = may_be_false(&module.body).then(|| {
        "the result is a boolean, so the subscription is also notified when it is false; register a condition as an \
         xpath3 filter, or write: if (condition) then result else ()"
            .to_owned()
    });
    document.into_iter().chain(boolean).reduce(|first, second| format!("{first}; {second}"))
}

/// Whether the result is a truth value that may be false, once or for each tuple.
fn may_be_false(result: &Expr) -> bool {
    match result {
        Expr::Or(..) | Expr::And(..) | Expr::Compare(..) | Expr::Quantified { .. } => true,
        Expr::Typed(TypeOp::Castable | TypeOp::InstanceOf, ..) => true,
        Expr::Typed(_, _, wanted) => wanted.item == ItemType::Atomic(AtomicType::Boolean),
        Expr::Call(function, _) => function.returns() == Returns::Boolean && *function != Function::True,
        Expr::If(_, yes, no) => may_be_false(yes) || may_be_false(no),
        Expr::Flwor(flwor) => may_be_false(&flwor.result),
        Expr::Map(_, each) => may_be_false(each),
        Expr::Path(path) => matches!(path.steps.last(), Some(Step::Expr(each)) if may_be_false(each)),
        _ => false,
    }
}
