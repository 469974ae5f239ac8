//! Steps that construct nodes: which constructors are worth running upstream, and how their values are encoded.
//!
//! The value travels in an attribute, as a recording (`construct/recording.rs`). The heuristics here affect only the
//! size of messages.

use crate::construct::ContentBuilder;
use crate::construct::recording::{placeholder, record};
use sardonyx_document::{Document, NodeKind};
use sardonyx_query::library::{Event, Item};
use sardonyx_query::syntax::xquery::ast::{Expr, Function, Step};

pub(super) fn contains_constructor(expr: &Expr) -> bool {
    matches!(expr, Expr::Element(_) | Expr::ComputedAttribute(..) | Expr::ComputedText(_))
        || matches!(expr, Expr::Comment(_) | Expr::ProcessingInstruction(..))
        || matches!(expr, Expr::Call(function, _) if function.constructs())
        || expr.operands_ref().into_iter().any(|(operand, _)| contains_constructor(operand))
}

/// Whether an expression constructs nodes that may be smaller than a projection of its input.
///
/// An element that only wraps other values does not qualify. It saves nothing, and is often the only difference between
/// queries that could otherwise share a step.
pub(super) fn reshapes(expr: &Expr) -> bool {
    match expr {
        Expr::Call(Function::Without, _) => true,
        Expr::Flwor(_) | Expr::Map(..) | Expr::Path(_) => contains_constructor(expr),
        Expr::Element(_) => {
            expr.operands_ref().into_iter().any(|(operand, _)| !contains_constructor(operand) && condenses(operand))
        }
        _ => false,
    }
}

/// Whether an expression or any subexpression [`reshapes`].
pub(super) fn has_reshaping(expr: &Expr) -> bool {
    reshapes(expr) || expr.operands_ref().into_iter().any(|(operand, _)| has_reshaping(operand))
}

/// Whether an expression picks some of the nodes that it reads, or drops their markup.
fn condenses(expr: &Expr) -> bool {
    use Function::{Concat, Head, NormalizeSpace, String, StringJoin, Subsequence};
    match expr {
        Expr::Call(Head | NormalizeSpace | StringJoin | Subsequence, _) => true,
        Expr::Filter(..) | Expr::Flwor(_) | Expr::Combine(..) => true,
        Expr::Path(path) => {
            path.steps.iter().any(|step| matches!(step, Step::Axis { predicates, .. } if !predicates.is_empty()))
        }
        Expr::Sequence(members) | Expr::Call(Concat | String, members) => members.iter().any(condenses),
        _ => false,
    }
}

/// Encodes a value as a recording of at most `max_bytes`. Returns `None` unless the value behaves like an element among
/// other content, since a placeholder element will stand for it.
pub(super) fn encode_content<'a>(document: &'a Document, value: &[Item<'a>], max_bytes: usize) -> Option<String> {
    // An atomic value at either end would need a space if another atomic value stood next to the step.
    let has_atomic_edge = [value.first(), value.last()].iter().any(|item| matches!(item, Some(Item::Atomic(_))));
    let is_content = |item: &Item<'_>| match item {
        Item::Atomic(_) => true,
        Item::Node(node) => document.node(*node).kind != NodeKind::Attribute,
        Item::Constructed(fragment) => !matches!(fragment.events(), [] | [Event::Attribute(..)]),
    };
    if has_atomic_edge || !value.iter().all(is_content) {
        return None;
    }
    let mut builder = ContentBuilder::new(document);
    for item in value {
        builder.item(item).ok().filter(|()| builder.event_count() <= max_bytes)?;
    }
    record(document, &builder.into_events(), max_bytes)
}

/// Returns the expression that replaces the step in the remainder query: a placeholder, or the empty sequence if the
/// recording is empty. Its value may only be serialised.
pub(super) fn content_decoder(attribute: &Expr) -> Expr {
    let is_nonempty = Expr::Call(Function::String, vec![attribute.clone()]);
    Expr::If(Box::new(is_nonempty), Box::new(placeholder(attribute.clone())), Box::new(Expr::Sequence(Vec::new())))
}
