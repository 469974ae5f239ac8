//! Exact verification of one row: does the document satisfy this expression with these constants?
//!
//! Plain expressions — no positions — are decided node by node, depth first, stopping at the first node that answers.
//! That visits few nodes, but without memory it can visit the same ones again and again; so it may visit so many only,
//! and when these are used up, or where it meets something it does not know, the exact evaluator decides.

use crate::budget::Budget;
use sardonyx_document::{Document, NodeId};
use sardonyx_query::eval::tree_axes::{Spent, Visits, passes, walk};
use sardonyx_query::eval::{EvaluateError, Evaluator, Focus, compare_numbers};
use sardonyx_query::ir::cells::{
    Axis, CompareOp, ConstantRef, Expr, ExprId, Function, NONE, NodeTest, PathStart, Query, Step, StepId,
};
use sardonyx_query::ir::symbols::DocumentSymbols;
use sardonyx_query::library::xpath1_number::to_number;
use std::cell::Cell;

/// Nodes that the depth-first attempt may visit per row.
const VISITS: u64 = 4096;
/// An attempt that costs more is compared with the evaluator.
const LONG_ATTEMPT: u64 = 96;
/// So many bytes of text are read for what a unit of the budget costs.
const BYTES_OF_A_UNIT: u64 = 16;

/// Why the depth-first attempt gave up.
struct GiveUp;

impl From<Spent> for GiveUp {
    fn from(_: Spent) -> GiveUp {
        GiveUp
    }
}

/// Verifies rows against one document.
pub(super) struct Verifier<'d> {
    /// One for all rows, which thereby share subexpressions.
    pub(super) evaluator: Evaluator<'d>,
    /// The root of the last expression whose attempt visited many nodes, and how the evaluator has done since.
    rival: Rival,
}

/// Rows of one signature may share what costs most, such as the nodes of `//s[not(@d)]`, and only the evaluator keeps
/// that. So it gets the rows that follow a long attempt, for as long as it is cheaper.
#[derive(Clone, Copy, Default)]
struct Rival {
    root: Option<ExprId>,
    /// What the attempt cost.
    cost: u64,
    /// How often the evaluator cost more; the first time it computes what is shared.
    losses: u8,
}

/// The depth-first attempt at one row.
struct Attempt<'a, 'd> {
    evaluator: &'a Evaluator<'d>,
    query: Query<'d>,
    constants: &'a [ConstantRef<'d>],
    visits: Visits,
    /// Bytes of text that it may still read.
    text: Cell<u64>,
}

/// What is asked of the node behind a path.
#[derive(Clone, Copy)]
enum Goal<'g, 'a> {
    /// Nothing: it is there.
    Exists,
    /// A comparison with a constant, as in `node op constant`.
    Compare(CompareOp, ConstantRef<'g>),
    /// Nothing, but its value is wanted.
    Keep(&'g Cell<&'a str>),
}

impl<'d> Verifier<'d> {
    pub(super) fn new(document: &'d Document, symbols: &'d DocumentSymbols) -> Self {
        Verifier { evaluator: Evaluator::new(document, symbols, 0), rival: Rival::default() }
    }

    /// Whether the expression is true at a node; charges the budget.
    ///
    /// # Errors
    /// If that costs more than one evaluation may at the moment.
    pub(super) fn verify(
        &mut self,
        query: Query<'d>,
        plain: bool,
        constants: &[ConstantRef<'d>],
        node: NodeId,
        budget: &mut Budget,
    ) -> Result<bool, EvaluateError> {
        if budget.allowance() == 0 {
            return Err(EvaluateError::CostLimit { limit: budget.limit() });
        }
        let is_same = self.rival.root == Some(query.root);
        if plain && !(is_same && self.rival.losses < 2) {
            let text = budget.allowance().saturating_mul(BYTES_OF_A_UNIT);
            let (visits, left) = (Visits::new(VISITS), Cell::new(text));
            let attempt = Attempt { evaluator: &self.evaluator, query, constants, visits, text: left };
            let outcome = attempt.boolean(query.root, node);
            let cost = VISITS - attempt.visits.left();
            budget.charge(cost + (text - attempt.text.get()) / BYTES_OF_A_UNIT);
            if cost > LONG_ATTEMPT && !is_same {
                self.rival = Rival { root: Some(query.root), cost, losses: 0 };
            }
            if let Ok(held) = outcome {
                return Ok(held);
            }
        }
        self.evaluator.allow(budget.allowance());
        let outcome = match node {
            0 => self.evaluator.boolean(query, constants),
            _ => {
                self.evaluator.truth_at(query, query.root, constants, &Focus::node(node)).map(|held| held == Some(true))
            }
        };
        budget.charge(self.evaluator.cost());
        if is_same && self.evaluator.cost() >= self.rival.cost {
            self.rival.losses = self.rival.losses.saturating_add(1);
        }
        outcome
    }
}

impl<'a> Attempt<'a, '_> {
    fn boolean(&self, expr: ExprId, node: NodeId) -> Result<bool, GiveUp> {
        match self.query.expr(expr) {
            Expr::And(a, b) => Ok(self.boolean(a, node)? && self.boolean(b, node)?),
            Expr::Or(a, b) | Expr::Union(a, b) => Ok(self.boolean(a, node)? || self.boolean(b, node)?),
            Expr::Path(start, first) => self.path(start, first, node, Goal::Exists),
            Expr::Compare(op, a, b) => {
                let (op, path, constant) = match (self.constant(a), self.constant(b)) {
                    (None, Some(constant)) => (op, a, constant),
                    (Some(constant), None) => (op.mirrored(), b, constant),
                    _ => return Err(GiveUp),
                };
                let Expr::Path(start, first) = self.query.expr(path) else { return Err(GiveUp) };
                self.path(start, first, node, Goal::Compare(op, constant))
            }
            Expr::Call(function, arguments) => {
                let mut list = self.query.list(arguments);
                match (function, list.next(), list.next()) {
                    (Function::Not, Some(argument), None) => Ok(!self.boolean(argument, node)?),
                    (Function::Boolean, Some(argument), None) => self.boolean(argument, node),
                    (Function::True, None, None) => Ok(true),
                    (Function::False, None, None) => Ok(false),
                    (Function::Contains | Function::StartsWith, Some(subject), Some(part)) => {
                        let Some(ConstantRef::String(part)) = self.constant(part) else { return Err(GiveUp) };
                        let value = self.first_value(subject, node)?;
                        Ok(if function == Function::Contains { value.contains(part) } else { value.starts_with(part) })
                    }
                    _ => Err(GiveUp),
                }
            }
            _ => Err(GiveUp),
        }
    }

    fn constant(&self, expr: ExprId) -> Option<ConstantRef<'_>> {
        match self.query.expr(expr) {
            Expr::StringConstant(slot) | Expr::NumberConstant(slot) => Some(self.constants[slot as usize]),
            _ => None,
        }
    }

    /// The string-value of the first node of `.`, `@name` or a chain of child steps without predicates; empty if none.
    fn first_value(&self, subject: ExprId, node: NodeId) -> Result<&'a str, GiveUp> {
        let Expr::Path(start, first) = self.query.expr(subject) else { return Err(GiveUp) };
        // These steps reach nodes in document order, so the first one met is the first one.
        let is_ordered =
            |step: Step| step.predicates == NONE && matches!(step.axis, Axis::Child | Axis::Attribute | Axis::SelfAxis);
        if !self.query.steps(first).all(is_ordered) {
            return Err(GiveUp);
        }
        let found = Cell::new("");
        self.path(start, first, node, Goal::Keep(&found))?;
        Ok(found.get())
    }

    fn path(&self, start: PathStart, first: StepId, node: NodeId, goal: Goal<'_, 'a>) -> Result<bool, GiveUp> {
        let node = match start {
            PathStart::Root => 0,
            PathStart::Context => node,
            PathStart::Expr(_) => return Err(GiveUp),
        };
        self.steps(first, node, goal)
    }

    /// Whether some node behind the steps from `at` on is as asked for. Recursion is as deep as the steps, which plain
    /// expressions have few of.
    fn steps(&self, at: StepId, node: NodeId, goal: Goal<'_, 'a>) -> Result<bool, GiveUp> {
        if at == NONE {
            return self.passes(node, goal);
        }
        let step = self.query.step(at);
        // Keeping answers of parts without constants, by cell and node, for all rows of a document was tried: the
        // look-ups cost a fifth more than they saved.
        let goes_on = |node: NodeId| {
            for predicate in self.query.list(step.predicates) {
                if !self.boolean(predicate, node)? {
                    return Ok(false);
                }
            }
            self.steps(step.next, node, goal)
        };
        let (document, symbols) = (self.evaluator.document(), self.evaluator.symbols());
        match (step.axis, step.test) {
            (Axis::Namespace, _) => Err(GiveUp),
            (Axis::Descendant, NodeTest::Name(symbol)) if symbols.is_expanded_only(symbol) => {
                for found in self.evaluator.lists().within(symbol, node + 1, document.node(node).last) {
                    self.visits.take()?;
                    if goes_on(*found)? {
                        return Ok(true);
                    }
                }
                Ok(false)
            }
            (axis, test) => walk(document, node, axis, &self.visits, |found| {
                Ok(passes(symbols, document.node(found), axis, test) && goes_on(found)?)
            }),
        }
    }

    /// Whether the value of a node is as asked for (XPath 1.0 §3.4).
    fn passes(&self, node: NodeId, goal: Goal<'_, 'a>) -> Result<bool, GiveUp> {
        if matches!(goal, Goal::Exists) {
            return Ok(true);
        }
        let value = self.evaluator.document().string_value(node);
        self.text.set(self.text.get().checked_sub(value.len() as u64).ok_or(GiveUp)?);
        Ok(match goal {
            Goal::Exists => true,
            Goal::Keep(found) => {
                found.set(value);
                true
            }
            Goal::Compare(CompareOp::Equal, ConstantRef::String(constant)) => value == constant,
            Goal::Compare(CompareOp::NotEqual, ConstantRef::String(constant)) => value != constant,
            Goal::Compare(op, ConstantRef::String(constant)) => {
                compare_numbers(op, to_number(value), to_number(constant))
            }
            Goal::Compare(op, ConstantRef::Number(constant)) => compare_numbers(op, to_number(value), constant),
        })
    }
}
