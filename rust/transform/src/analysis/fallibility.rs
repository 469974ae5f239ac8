//! Decides, without a document, whether an expression can raise a dynamic error.
//!
//! A plan normally runs only if its derived filters say that the query may select something. But
//! `<r n="{1 idiv count(//a)}">{//b}</r>` can fail on a document without `b`, and that error must be reported although
//! there is no result. [`fallible_skeleton`] extracts the part of a query that must be checked on every document.

use super::selecting::is_selecting_expr;
use sardonyx_query::syntax::xquery::ast::{Comparison, ElementConstructor, Expr, Function, Literal, Part, Step};

/// Stands in a skeleton for content that cannot fail.
pub(crate) const SKELETON_TEXT: &str = ".";

/// The type of an infallible expression. A general comparison of equal types is infallible too.
#[derive(Clone, Copy, PartialEq, Eq)]
enum StaticType {
    /// Nodes or a string, which are compared with each other as text.
    Text,
    Number,
    Boolean,
}

/// Whether neither an expression nor its effective boolean value can raise an error, if the context item is a node.
pub(crate) fn is_infallible(expr: &Expr) -> bool {
    infallible_type(expr).is_some()
}

pub(crate) fn is_infallible_step(step: &Step) -> bool {
    matches!(step, Step::Axis { predicates, .. } if predicates.iter().all(is_infallible))
}

/// Returns the type of an expression that cannot fail. Only constructs that are common in predicates and enclosed
/// expressions are analysed; all others give `None`.
fn infallible_type(expr: &Expr) -> Option<StaticType> {
    match expr {
        Expr::Literal(Literal::String(_)) | Expr::Root | Expr::Context => Some(StaticType::Text),
        Expr::Literal(_) => Some(StaticType::Number),
        Expr::Path(path) => {
            let starts_from_node = matches!(path.start, Expr::Root | Expr::Context);
            (starts_from_node && path.steps.iter().all(is_infallible_step)).then_some(StaticType::Text)
        }
        Expr::Compare(Comparison::General(_), a, b) => {
            (infallible_type(a)? == infallible_type(b)?).then_some(StaticType::Boolean)
        }
        Expr::And(a, b) | Expr::Or(a, b) => (is_infallible(a) && is_infallible(b)).then_some(StaticType::Boolean),
        Expr::Call(function, arguments) => {
            let (result_type, is_infallible_call) = match function {
                Function::Boolean
                | Function::Empty
                | Function::Exists
                | Function::False
                | Function::Not
                | Function::True => (StaticType::Boolean, arguments.iter().all(is_infallible)),
                Function::Count | Function::Last | Function::Position => {
                    (StaticType::Number, arguments.iter().all(is_infallible))
                }
                Function::LocalName | Function::Name | Function::NormalizeSpace | Function::String => {
                    (StaticType::Text, matches!(arguments[..], [] | [Expr::Context]))
                }
                Function::Contains | Function::EndsWith | Function::StartsWith => {
                    (StaticType::Boolean, matches!(arguments[..], [Expr::Context, Expr::Literal(Literal::String(_))]))
                }
                _ => return None,
            };
            is_infallible_call.then_some(result_type)
        }
        _ => None,
    }
}

/// Returns the skeleton of a query, which is the query without its selecting expressions, if the skeleton can fail.
///
/// Literal text and infallible elements become the text `"."`, so that many queries share one skeleton. They cannot be
/// removed, because an attribute after other content is an error.
pub(crate) fn fallible_skeleton(query: &Expr) -> Option<Expr> {
    let mut may_fail = false;
    let skeleton = strip_to_skeleton(query, &mut may_fail);
    skeleton.filter(|_| may_fail)
}

/// Returns `None` for a selecting expression, and sets `may_fail` if a remaining part is fallible.
fn strip_to_skeleton(expr: &Expr, may_fail: &mut bool) -> Option<Expr> {
    match expr {
        _ if is_selecting_expr(expr) => None,
        Expr::Sequence(members) => {
            Some(Expr::Sequence(members.iter().filter_map(|member| strip_to_skeleton(member, may_fail)).collect()))
        }
        Expr::Element(element) => {
            // A computed name may be invalid.
            let mut fails = element.name.expr().is_some();
            let attributes = element.attributes.iter().map(|(name, parts)| {
                let is_fallible = |part: &&Part| matches!(part, Part::Expr(expr) if !is_infallible(expr));
                let parts: Vec<Part> = parts.iter().filter(is_fallible).cloned().collect();
                fails |= !parts.is_empty();
                (name.clone(), parts)
            });
            let attributes = attributes.collect();
            let content = element.content.iter().filter_map(|part| match part {
                Part::Text(_) => Some(Part::Text(SKELETON_TEXT.into())),
                Part::Expr(expr) => strip_to_skeleton(expr, &mut fails).map(Part::Expr),
            });
            let (name, content) = (element.name.clone(), content.collect());
            // The parser has resolved all names, and the skeleton's output is discarded, so it needs no declarations.
            let reduced = ElementConstructor { name, namespaces: Vec::new(), attributes, content };
            *may_fail |= fails;
            Some(if fails {
                Expr::Element(Box::new(reduced))
            } else {
                Expr::Literal(Literal::String(SKELETON_TEXT.into()))
            })
        }
        _ => {
            *may_fail |= !is_infallible(expr);
            Some(expr.clone())
        }
    }
}
