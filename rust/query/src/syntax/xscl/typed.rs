//! The operands in `xpath3` of a `WHERE`.
//!
//! A join keeps the values of its references, and not their nodes. So whatever asks for a node must be applied to a reference
//! directly, and is then evaluated with that reference when its document arrives.

use crate::ir::cells::{Binder, Expr, ExprId, Function, NONE, NodeTest, PathStart, Query, Step, Type};

/// The symbol that names the reference which a subexpression of a [condition](super::ast::Condition::expression) is.
pub fn reference_at(query: Query<'_>, id: ExprId) -> Option<u32> {
    match query.expr(id) {
        Expr::Path(PathStart::Context, first) if first != NONE => match query.step(first) {
            Step { test: NodeTest::Name(symbol), next: NONE, .. } => Some(symbol),
            _ => None,
        },
        Expr::Apply(Function::Unordered, argument) => reference_at(query, query.list(argument).next()?),
        _ => None,
    }
}

/// Whether a function reads more of the nodes in its first argument than their values.
pub fn reads_nodes(function: Function) -> bool {
    use Function::{HasChildren, LocalName, Name, NamespaceUri, Search};
    matches!(function, Name | LocalName | NamespaceUri | HasChildren | Search)
}

/// Why a condition cannot be evaluated on the values of its references, if that is so.
pub(super) fn refusal(query: Query<'_>) -> Option<String> {
    let is_reference = |id: ExprId| reference_at(query, id).is_some();
    let tests_nodes = |id: ExprId| !is_reference(id) && may_have_nodes(query, id);
    let needs_nodes = |what: &str| {
        format!(
            "{what} needs nodes, but WHERE has only the values of other documents: move it into a block, or into a \
             predicate behind a variable, as in x[…]"
        )
    };
    let truth = || Some("this condition may be a sequence of nodes: write exists(…) around it".to_owned());
    (0..=query.root)
        .find_map(|id| match query.as_expr(id)? {
            Expr::Order(..) => Some(needs_nodes("comparing the identity or order of nodes")),
            Expr::Union(..) | Expr::Intersect(..) | Expr::Except(..) => Some(needs_nodes("combining node sequences")),
            Expr::InstanceOf(..) | Expr::Treat(..) => Some(needs_nodes("testing a type")),
            Expr::Each(..) | Expr::Map(..) | Expr::Filter(..) => Some(needs_nodes("this path or predicate")),
            Expr::Path(..) if !is_reference(id) => Some(needs_nodes("this path")),
            Expr::Apply(function, arguments) => {
                use Function::{DeepEqual, Id, Innermost, Lang, Outermost, Root};
                let mut arguments = query.list(arguments);
                let is_direct = arguments.next().is_some_and(is_reference)
                    && arguments.all(|other| matches!(query.expr(other), Expr::StringConstant(_)));
                let is_refused = matches!(function, DeepEqual | Id | Innermost | Lang | Outermost | Root);
                (is_refused || (reads_nodes(function) && !is_direct))
                    .then(|| needs_nodes(&format!("{}()", function.name())))
            }
            Expr::And(a, b) | Expr::Or(a, b) if tests_nodes(a) || tests_nodes(b) => truth(),
            Expr::If(a, ..) | Expr::Bind(Binder::Some | Binder::Every, _, _, a) if tests_nodes(a) => truth(),
            Expr::Call(Function::Not | Function::Boolean, list) if query.list(list).any(tests_nodes) => truth(),
            _ => None,
        })
        .or_else(|| tests_nodes(query.root).then(truth).flatten())
}

/// Whether the value of a subexpression may have nodes of a reference.
fn may_have_nodes(query: Query<'_>, id: ExprId) -> bool {
    use Function::{
        ExactlyOne, Head, InsertBefore, OneOrMore, Remove, Reverse, Subsequence, Tail, Unordered, ZeroOrOne,
    };
    let any = |list| query.list(list).any(|member| may_have_nodes(query, member));
    match query.expr(id) {
        _ if query.facts(id).kind() == Type::NodeSet => true,
        Expr::Variable(_) => true,
        Expr::If(_, yes, no) => may_have_nodes(query, yes) || may_have_nodes(query, no),
        Expr::Bind(Binder::For | Binder::Let, _, _, body) => may_have_nodes(query, body),
        Expr::Sequence(list)
        | Expr::Apply(
            ExactlyOne | Head | InsertBefore | OneOrMore | Remove | Reverse | Subsequence | Tail | Unordered
            | ZeroOrOne,
            list,
        ) => any(list),
        _ => false,
    }
}
