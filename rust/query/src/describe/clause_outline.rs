//! The form of a [clause](super::clauses), read from its text: what a page needs to show it beside a document.

use crate::syntax::token_tree::{COMPARISONS, Dialect, Kind, Tokens, Tree, is_path, operands, source};

/// The form of a clause.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClauseOutline<'t> {
    /// The clause, without the brackets of a predicate.
    pub text: &'t str,
    /// Whether it had such brackets.
    pub is_predicate: bool,
    /// Whether it has neither `or` nor `not()`, so that it needs all its parts to hold.
    pub is_conjunctive: bool,
    /// If the clause is a path: a query for its nodes.
    pub nodes: String,
    /// If it tests a path against a constant: a query for all nodes that it tests, and one for those that pass.
    pub comparison: Option<(String, String)>,
}

/// The form of a clause that is evaluated at the nodes of the query `context`; if that is empty, at the document node.
pub fn clause_outline<'t>(clause: &'t str, context: &str) -> ClauseOutline<'t> {
    let tokens = Tokens::of(clause, Dialect::XPath);
    let (trees, is_predicate) = match &tokens.top()[..] {
        [only] if only.kind == Kind::Predicate => (only.children(), true),
        top => (top.to_vec(), false),
    };
    let from_root = |path: &[Tree<'_>]| match source(clause, path) {
        "." => context.to_owned(),
        text if context.is_empty() || text.starts_with('/') => text.to_owned(),
        text => format!("{context}/{text}"),
    };
    let comparison = compared(clause, &trees).map(|(path, test)| (from_root(&path), test));
    ClauseOutline {
        text: if is_predicate { source(clause, &trees) } else { clause },
        is_predicate,
        is_conjunctive: !tokens
            .all
            .iter()
            .any(|token| token.is_operator("or") || (token.kind, token.text) == (Kind::Call, "not")),
        nodes: from_root(&trees),
        comparison: comparison
            .filter(|(all, _)| !all.is_empty())
            .map(|(all, test)| (all.clone(), format!("{all}[{test}]"))),
    }
}

/// The path that a clause tests against a constant, and the same test of `.`.
fn compared<'a>(clause: &str, trees: &[Tree<'a>]) -> Option<(Vec<Tree<'a>>, String)> {
    let (path, constant, test) = match trees {
        [call] if call.kind == Kind::Call && matches!(call.text, "contains" | "starts-with" | "ends-with") => {
            let arguments = call.children();
            let [path, constant] = operands(&arguments, ",")[..] else { return None };
            (path.to_vec(), constant.to_vec(), format!("{}(., {})", call.text, source(clause, constant)))
        }
        _ => {
            let at = trees.iter().position(|tree| tree.kind == Kind::Operator && COMPARISONS.contains(&tree.text))?;
            (trees[..at].to_vec(), trees[at + 1..].to_vec(), format!(". {}", source(clause, &trees[at..])))
        }
    };
    let is_constant = match &constant[..] {
        [only] => matches!(only.kind, Kind::String | Kind::Number),
        [sign, number] => sign.is_operator("-") && number.kind == Kind::Number,
        _ => false,
    };
    (is_constant && !path.is_empty() && is_path(&path)).then_some((path, test))
}
