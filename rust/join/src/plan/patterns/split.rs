//! The pieces into which a path is split: a *structure*, and *tests* at the nodes of its steps.
//!
//! The tests of a new subscription are optional (`conjuncts.rs`). A restored subscription may have a [`SplitPath`] instead,
//! whose tests belong to the name of its structure, so that all subscribers of that structure have them. A *pattern table*
//! is such a structure with one test, whose variants are *entries* with numbers of their own.

use super::paths::{PathBounds, PathId};
use sardonyx_query::ir::cells::{Axis, Expr, ExprId, Function, NONE, NodeTest, PathStart, Query, QueryBuilder, Step};

/// The node at which a test is evaluated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TestContext {
    /// The number of steps of the path that lead to this node.
    pub(crate) step_count: usize,
    /// Its distance above a node that the path selects, or `None` for the document element.
    pub(crate) levels: Option<usize>,
}

#[derive(Clone, Debug)]
pub(crate) struct SplitPath {
    /// The path with its tests. It has either the thresholds of the structure as parameters, or none.
    pub(crate) written: PathId,
    pub(crate) structure: PathId,
    /// The bounds for the thresholds of the structure.
    pub(crate) bounds: PathBounds,
    /// The condition of each test.
    pub(crate) conditions: Vec<PathId>,
    /// The number of the path, if the structure is a pattern table.
    pub(crate) entry_number: Option<i64>,
}

pub(crate) fn steps_of(query: Query<'_>) -> Option<(PathStart, Vec<Step>)> {
    let Expr::Path(start @ (PathStart::Root | PathStart::Context), first) = query.expr(query.root) else { return None };
    Some((start, query.steps(first).collect()))
}

/// Whether an absolute path with these steps can select only the document element.
pub(crate) fn is_document_element(steps: &[Step]) -> bool {
    matches!(steps, [Step { axis: Axis::Child, test: NodeTest::Name(_) | NodeTest::Any, .. }])
}

/// Returns `None` if a selected node does not determine the node of the first `step_count` steps.
pub(crate) fn context_of(start: PathStart, steps: &[Step], step_count: usize) -> Option<TestContext> {
    if matches!(start, PathStart::Root) && is_document_element(&steps[..step_count]) {
        return Some(TestContext { step_count, levels: None });
    }
    let levels = steps[step_count..].iter().map(|step| match step.axis {
        Axis::Child | Axis::Attribute => Some(1),
        Axis::SelfAxis => Some(0),
        _ => None,
    });
    Some(TestContext { step_count, levels: Some(levels.sum::<Option<usize>>()?) })
}

pub(crate) fn build_path(builder: &mut QueryBuilder, start: PathStart, steps: &[Step]) -> ExprId {
    let first = steps.iter().rfold(NONE, |next, step| builder.step(Step { next, ..*step }));
    builder.expr(Expr::Path(start, first))
}

/// Keeps a number among the operands of `and` from becoming a position.
pub(crate) fn as_predicate(builder: &mut QueryBuilder, id: ExprId) -> ExprId {
    if builder.query(id).facts(id).is_positional() { builder.call(Function::Boolean, &[id]) } else { id }
}
