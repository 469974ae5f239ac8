//! Where the context item of a part of an expression comes from.

use crate::ir::cells::{Expr, ExprId, Query};

/// What gives an expression its context item.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Focus {
    /// Whatever evaluates the whole expression.
    Outer,
    /// A step of a path, in whose predicate it stands.
    Step,
    /// The items of this expression.
    Items(ExprId),
}

/// The focus of an expression.
pub(super) fn of(query: Query<'_>, mut part: ExprId) -> Focus {
    // Parents come after their children.
    let later = part + 1..=query.root;
    for id in later {
        let mut is_parent = false;
        query.cells[id as usize].map_references(|child| {
            is_parent |= child == part;
            child
        });
        match query.as_expr(id) {
            _ if !is_parent => {}
            Some(Expr::Path(_, first)) if first == part => return Focus::Step,
            Some(Expr::Filter(items, _) | Expr::Each(items, _) | Expr::Map(items, _)) if items != part => {
                return Focus::Items(items);
            }
            _ => part = id,
        }
    }
    Focus::Outer
}
