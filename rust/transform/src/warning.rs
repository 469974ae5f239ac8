//! Queries that are valid, but seldom mean what they do.

use sardonyx_query::library::{AtomicType, ItemType, Returns};
use sardonyx_query::syntax::xquery::ast::{ArithmeticOp, Expr, Function, Literal, Module, Step, TypeOp};
use sardonyx_query::syntax::xquery::patterns::UNCHECKED_PATTERN;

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
    let all = document.into_iter().chain(boolean).chain(expression_warning(module));
    all.reduce(|first, second| format!("{first}; {second}"))
}

/// The part of [`warning`] that also applies to the constructor of a join.
pub fn expression_warning(module: &Module) -> Option<String> {
    if module.has_unchecked_pattern {
        return Some(UNCHECKED_PATTERN.to_owned());
    }
    rounds_checked_digits(&module.body).then(|| {
        "`mod 97` takes text as a double, which rounds beyond 15 digits, as those of an IBAN; write xs:integer(…) mod 97"
            .to_owned()
    })
}

/// Whether the check digits of ISO 7064 are computed anywhere from a node or from `number()`.
fn rounds_checked_digits(expr: &Expr) -> bool {
    if let Expr::Arithmetic(ArithmeticOp::Modulo, dividend, divisor) = expr
        && **divisor == Expr::Literal(Literal::Integer(97))
    {
        match &**dividend {
            Expr::Context | Expr::Call(Function::Number, _) => return true,
            Expr::Path(path) if !matches!(path.steps.last(), Some(Step::Expr(_))) => return true,
            _ => {}
        }
    }
    expr.operands_ref().into_iter().any(|(operand, _)| rounds_checked_digits(operand))
}

/// Whether the result is a truth value that may be false, once or for each tuple.
fn may_be_false(result: &Expr) -> bool {
    match result {
        Expr::Or(..) | Expr::And(..) | Expr::Compare(..) | Expr::Quantified { .. } => true,
        Expr::Typed(TypeOp::Castable | TypeOp::InstanceOf, ..) => true,
        Expr::Typed(_, _, wanted) => wanted.item == ItemType::Atomic(AtomicType::Boolean),
        Expr::Call(function, _) => function.returns() == Returns::Boolean && *function != Function::True,
        Expr::If(_, yes, no) => may_be_false(yes) || may_be_false(no),
        Expr::Switch(switch) => {
            switch.cases.iter().any(|(_, result)| may_be_false(result)) || may_be_false(&switch.default)
        }
        Expr::Flwor(flwor) => may_be_false(&flwor.result),
        Expr::Map(_, each) => may_be_false(each),
        Expr::Path(path) => matches!(path.steps.last(), Some(Step::Expr(each)) if may_be_false(each)),
        _ => false,
    }
}
