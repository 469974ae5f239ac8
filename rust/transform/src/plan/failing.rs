//! What may fail, and what can not, whatever the document.
//!
//! A plan is looked at only where the document has something for it. What may fail anyway has to be tried on every
//! document: an error is an error, whoever would be told of the result.

use crate::evaluate::asks;
use sardonyx_query::syntax::xquery::ast::{Comparison, ElementConstructor, Expr, Function, Literal, Part, Step};

/// The value of an expression that can not fail.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Value {
    /// Nodes or a string: they compare with each other as text.
    Text,
    Number,
    Boolean,
}

/// Whether evaluating an expression can not fail, nor asking whether its value is true. The context item is a node.
pub fn is_safe(expr: &Expr) -> bool {
    value(expr).is_some()
}

/// Whether a step is one along an axis whose predicates can not fail.
pub(super) fn is_safe_step(step: &Step) -> bool {
    matches!(step, Step::Axis { predicates, .. } if predicates.iter().all(is_safe))
}

/// Looks only into what predicates and enclosed expressions are mostly made of.
fn value(expr: &Expr) -> Option<Value> {
    match expr {
        Expr::Literal(Literal::String(_)) | Expr::Root | Expr::Context => Some(Value::Text),
        Expr::Literal(_) => Some(Value::Number),
        Expr::Path(path) => {
            let starts_from_node = matches!(path.start, Expr::Root | Expr::Context);
            (starts_from_node && path.steps.iter().all(is_safe_step)).then_some(Value::Text)
        }
        Expr::Compare(Comparison::General(_), a, b) => (value(a)? == value(b)?).then_some(Value::Boolean),
        Expr::And(a, b) | Expr::Or(a, b) => (is_safe(a) && is_safe(b)).then_some(Value::Boolean),
        Expr::Call(function, arguments) => {
            let (made, is_safe_call) = match function {
                Function::Boolean
                | Function::Empty
                | Function::Exists
                | Function::False
                | Function::Not
                | Function::True => (Value::Boolean, arguments.iter().all(is_safe)),
                Function::Count | Function::Last | Function::Position => (Value::Number, arguments.iter().all(is_safe)),
                Function::LocalName | Function::Name | Function::NormalizeSpace | Function::String => {
                    (Value::Text, matches!(arguments[..], [] | [Expr::Context]))
                }
                Function::Contains | Function::EndsWith | Function::StartsWith => {
                    (Value::Boolean, matches!(arguments[..], [Expr::Context, Expr::Literal(Literal::String(_))]))
                }
                _ => return None,
            };
            is_safe_call.then_some(made)
        }
        _ => None,
    }
}

/// What is left of a query where all that it [asks] for gives nothing, if that may fail.
///
/// Texts and elements that have no part in it become dots, so that many queries have one rest.
pub fn rest(query: &Expr) -> Option<Expr> {
    let mut may_fail = false;
    let rest = reduced(query, &mut may_fail);
    rest.filter(|_| may_fail)
}

fn reduced(expr: &Expr, may_fail: &mut bool) -> Option<Expr> {
    match expr {
        _ if asks(expr) => None,
        Expr::Sequence(members) => {
            Some(Expr::Sequence(members.iter().filter_map(|member| reduced(member, may_fail)).collect()))
        }
        Expr::Element(element) => {
            let mut fails = element.name.expr().is_some();
            let attributes = element.attributes.iter().map(|(name, parts)| {
                let is_unsafe = |part: &&Part| matches!(part, Part::Expr(expr) if !is_safe(expr));
                let parts: Vec<Part> = parts.iter().filter(is_unsafe).cloned().collect();
                fails |= !parts.is_empty();
                (name.clone(), parts)
            });
            let attributes = attributes.collect();
            let content = element.content.iter().filter_map(|part| match part {
                Part::Text(_) => Some(Part::Text(".".into())),
                Part::Expr(expr) => reduced(expr, &mut fails).map(Part::Expr),
            });
            let (name, content) = (element.name.clone(), content.collect());
            let reduced = ElementConstructor { name, namespaces: Vec::new(), attributes, content };
            *may_fail |= fails;
            Some(if fails { Expr::Element(Box::new(reduced)) } else { Expr::Literal(Literal::String(".".into())) })
        }
        _ => {
            *may_fail |= !is_safe(expr);
            Some(expr.clone())
        }
    }
}
