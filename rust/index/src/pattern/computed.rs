//! Computed values: expressions whose results are looked up in the index like the values of nodes.
//!
//! In `//a[normalize-space(b) = ?]`, the left side is the same for all subscriptions. The walk computes it once for
//! each `a`, and looks the result up among the constants. Constants inside the expression, such as 1 and 4 in
//! `substring(b, 1, 4) = ?`, are part of the computed value. Their slots are the *computed slots*, and rows that differ
//! in them get different signatures, unless that makes too many (`build/families.rs`).

use sardonyx_query::ir::cells::{
    Axis, Cell, CompareOp, Expr, ExprId, Function, NONE, NodeTest, PathStart, Query, QueryBuilder, Step, StepId,
};
use smallvec::SmallVec;

/// A value to compute at each node of an atom's path. The ids refer to the cells of the filter.
#[derive(Clone, Debug, PartialEq)]
pub enum ComputedValue {
    /// The result of a subexpression.
    Of(ExprId),
    /// The string-value of a path's first node, or the empty string if there is no node.
    First(ExprId),
    /// The values of the nodes reached by steps that the automaton cannot follow. Each pair is a half-open range of
    /// steps; the ranges are concatenated, and their predicates are ignored.
    Along(SmallVec<(StepId, StepId), 2>),
    /// The node's position among the siblings that pass the node test of this step.
    Position(StepId),
}

impl ComputedValue {
    /// Builds an expression for the value, with the slot numbers of `query`. The root is the last cell.
    pub fn cells(&self, query: &Query<'_>) -> Vec<Cell> {
        let mut cells = Vec::new();
        let mut builder = QueryBuilder::default();
        match self {
            ComputedValue::Of(expr) => {
                Query { cells: query.cells, root: *expr }.extract(&mut cells);
                return cells;
            }
            ComputedValue::First(path) => {
                let path = Query { cells: query.cells, root: *path }.extract(&mut builder.cells);
                builder.call(Function::String, &[path]);
            }
            ComputedValue::Along(step_ranges) => {
                let mut steps: Vec<Step> = Vec::new();
                for (first, end) in step_ranges {
                    let mut at = *first;
                    while at != *end {
                        steps.push(query.step(at));
                        at = query.step(at).next;
                    }
                }
                let next = steps
                    .into_iter()
                    .rev()
                    .fold(NONE, |next, step| builder.step(Step { predicates: NONE, next, ..step }));
                builder.expr(Expr::Path(PathStart::Context, next));
            }
            ComputedValue::Position(step) => {
                let step = Step { axis: Axis::PrecedingSibling, predicates: NONE, next: NONE, ..query.step(*step) };
                let step = builder.step(step);
                let before = builder.expr(Expr::Path(PathStart::Context, step));
                let itself = Step { axis: Axis::SelfAxis, test: NodeTest::Node, predicates: NONE, next: NONE };
                let itself = builder.step(itself);
                let itself = builder.expr(Expr::Path(PathStart::Context, itself));
                let all = builder.expr(Expr::Union(before, itself));
                let arguments = builder.list(&[all]);
                builder.expr(Expr::Call(Function::Count, arguments));
            }
        }
        builder.cells
    }
}

/// The size limit for the expression of a computed value.
const MAX_CELLS: u32 = 64;

/// The bit set of the slots inside `expr`. Returns `None` if `expr` cannot be a computed value: it reads the position
/// or a variable, itself compares with a constant, or is too large.
pub(crate) fn computed_slots(query: &Query<'_>, expr: ExprId) -> Option<u64> {
    let mut collector = SlotCollector { query, cells_left: MAX_CELLS, slots: 0 };
    let facts = query.facts(expr);
    (!facts.uses_position() && !facts.has_variables()).then(|| collector.visit(expr)).flatten()?;
    Some(collector.slots)
}

/// The [`computed_slots`] of the expression that a cell compares with a constant, or 0 if there is none.
pub(crate) fn compared_computed_slots(query: &Query<'_>, id: u32) -> u64 {
    compared(query, id).and_then(|expr| computed_slots(query, expr)).unwrap_or(0)
}

/// If a cell compares an expression with a constant, or searches it for one, returns that expression.
fn compared(query: &Query<'_>, id: u32) -> Option<ExprId> {
    match query.as_expr(id)? {
        Expr::Compare(_, a, b) | Expr::General(CompareOp::Equal, a, b) if is_constant(query, b) => Some(a),
        Expr::Compare(_, a, b) if is_constant(query, a) => Some(b),
        Expr::Call(Function::Contains | Function::StartsWith, arguments) => {
            let mut list = query.list(arguments);
            let subject = list.next()?;
            is_constant(query, list.next()?).then_some(subject)
        }
        _ => None,
    }
}

pub fn is_constant(query: &Query<'_>, expr: ExprId) -> bool {
    matches!(query.expr(expr), Expr::StringConstant(_) | Expr::NumberConstant(_))
}

struct SlotCollector<'q> {
    query: &'q Query<'q>,
    cells_left: u32,
    slots: u64,
}

impl SlotCollector<'_> {
    /// Collects the slots of an expression. `cells_left` bounds the depth of the recursion.
    fn visit(&mut self, expr: ExprId) -> Option<()> {
        self.cells_left = self.cells_left.checked_sub(1)?;
        if compared(self.query, expr).is_some() {
            return None;
        }
        self.visit_children(expr)
    }

    fn visit_children(&mut self, id: u32) -> Option<()> {
        let cell = self.query.cells[id as usize];
        if let Some(slot) = cell.slot() {
            self.slots |= 1u64.checked_shl(slot)?;
        }
        let mut children = SmallVec::<u32, 3>::new();
        cell.map_references(|child| {
            children.push(child);
            child
        });
        children.into_iter().try_for_each(|child| match self.query.as_expr(child) {
            Some(_) => self.visit(child),
            None => {
                self.cells_left = self.cells_left.checked_sub(u32::from(self.query.as_step(child).is_some()))?;
                self.visit_children(child)
            }
        })
    }
}
