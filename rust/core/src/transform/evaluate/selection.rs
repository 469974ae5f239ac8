//! What a query asks a document for: it decides who is told of the result (docs/internals/transformations.md).

use crate::xquery::ast::{Expr, Part};

/// Whether an expression asks the document for something: a FLWR expression, a path, or several paths put together.
pub fn asks(expr: &Expr) -> bool {
    match expr {
        Expr::Flwor(_) | Expr::Path(_) | Expr::Combine(..) => true,
        Expr::Filter(primary, _) => match &**primary {
            Expr::Sequence(members) => members.iter().any(asks),
            primary => asks(primary),
        },
        _ => false,
    }
}

/// Whether a query asks for something, itself or in the tags that it writes around or in a sequence. It has a result
/// only where that gives something; the others have one unless they give nothing at all.
pub fn is_selecting(query: &Expr) -> bool {
    match query {
        Expr::Element(element) => {
            element.content.iter().any(|part| matches!(part, Part::Expr(expr) if is_selecting(expr)))
        }
        Expr::Sequence(members) => members.iter().any(is_selecting),
        _ => asks(query),
    }
}
