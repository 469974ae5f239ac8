//! Verification: evaluates one row's filter on a document, when the index cannot decide the row.
//!
//! A *plain* filter, which compares paths with constants and uses no positions, is first tried by a depth-first search
//! that stops at the first matching node. That usually visits few nodes. But the search remembers nothing and may
//! revisit nodes many times, so its visits are limited. If it reaches the limit or an unsupported expression, the
//! general evaluator decides.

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

/// The context node of a whole filter.
pub(super) const DOCUMENT_NODE: NodeId = 0;
/// The most nodes that the depth-first search may visit for one row.
const MAX_VISITS: u64 = 4096;
/// A longer search starts an [`EvaluatorTrial`].
const LONG_SEARCH_VISITS: u64 = 96;
/// The bytes of text that one unit of the budget pays for.
const BYTES_PER_UNIT: u64 = 16;

/// The depth-first search reached a limit or an unsupported expression.
struct GiveUp;

impl From<Spent> for GiveUp {
    fn from(_: Spent) -> GiveUp {
        GiveUp
    }
}

/// Verifies rows of one segment against one document, choosing between the depth-first search and the evaluator.
pub(super) struct Verifier<'d> {
    /// Shared by all rows, so that they reuse its cached subexpressions.
    pub(super) evaluator: Evaluator<'d>,
    trial: EvaluatorTrial,
}

/// Tracks whether the evaluator beats the depth-first search for one expression.
///
/// The rows of a signature may share their most expensive part, such as the nodes of `//s[not(@d)]`, and only the
/// evaluator caches it. So after a long search, the evaluator gets the following rows for as long as it is cheaper.
#[derive(Clone, Copy, Default)]
struct EvaluatorTrial {
    root: Option<ExprId>,
    /// The cost of the long search.
    cost: u64,
    /// How often the evaluator was not cheaper. The first loss is forgiven, since that run fills the cache.
    losses: u8,
}

/// The search for one row, which builds no node-sets.
struct DepthFirstSearch<'a, 'd> {
    evaluator: &'a Evaluator<'d>,
    query: Query<'d>,
    constants: &'a [ConstantRef<'d>],
    visits: Visits,
    /// The bytes of text that the search may still read.
    text_bytes: Cell<u64>,
}

/// The test to apply to a node at the end of a path.
#[derive(Clone, Copy)]
enum PathGoal<'g, 'a> {
    Exists,
    /// `node op constant`.
    Compare(CompareOp, ConstantRef<'g>),
    /// Accepts the first node, and stores its string-value.
    Capture(&'g Cell<&'a str>),
}

impl<'d> Verifier<'d> {
    pub(super) fn new(document: &'d Document, symbols: &'d DocumentSymbols) -> Self {
        Verifier { evaluator: Evaluator::new(document, symbols, 0), trial: EvaluatorTrial::default() }
    }

    /// Whether the expression is true at `node`. Charges the budget.
    ///
    /// # Errors
    /// If the evaluation exceeds the current allowance, or another limit of the evaluator.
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
        let is_on_trial = self.trial.root == Some(query.root);
        if plain && !(is_on_trial && self.trial.losses < 2) {
            let text_bytes = budget.allowance().saturating_mul(BYTES_PER_UNIT);
            let (visits, left) = (Visits::new(MAX_VISITS), Cell::new(text_bytes));
            let search = DepthFirstSearch { evaluator: &self.evaluator, query, constants, visits, text_bytes: left };
            let outcome = search.boolean(query.root, node);
            let cost = MAX_VISITS - search.visits.left();
            budget.charge(cost + (text_bytes - search.text_bytes.get()) / BYTES_PER_UNIT);
            if cost > LONG_SEARCH_VISITS && !is_on_trial {
                self.trial = EvaluatorTrial { root: Some(query.root), cost, losses: 0 };
            }
            if let Ok(holds) = outcome {
                return Ok(holds);
            }
        }
        self.evaluator.allow(budget.allowance());
        let outcome = match node {
            DOCUMENT_NODE => self.evaluator.boolean(query, constants),
            _ => self
                .evaluator
                .truth_at(query, query.root, constants, &Focus::node(node))
                .map(|holds| holds == Some(true)),
        };
        budget.charge(self.evaluator.cost());
        if is_on_trial && self.evaluator.cost() >= self.trial.cost {
            self.trial.losses = self.trial.losses.saturating_add(1);
        }
        outcome
    }
}

impl<'a> DepthFirstSearch<'a, '_> {
    fn boolean(&self, expr: ExprId, node: NodeId) -> Result<bool, GiveUp> {
        match self.query.expr(expr) {
            Expr::And(a, b) => Ok(self.boolean(a, node)? && self.boolean(b, node)?),
            Expr::Or(a, b) | Expr::Union(a, b) => Ok(self.boolean(a, node)? || self.boolean(b, node)?),
            Expr::Path(start, first) => self.path(start, first, node, PathGoal::Exists),
            Expr::Compare(op, a, b) => {
                let (op, path, constant) = match (self.constant(a), self.constant(b)) {
                    (None, Some(constant)) => (op, a, constant),
                    (Some(constant), None) => (op.mirrored(), b, constant),
                    _ => return Err(GiveUp),
                };
                let Expr::Path(start, first) = self.query.expr(path) else { return Err(GiveUp) };
                self.path(start, first, node, PathGoal::Compare(op, constant))
            }
            Expr::Call(function, arguments) => {
                let mut list = self.query.list(arguments);
                match (function, list.next(), list.next()) {
                    (Function::Not, Some(argument), None) => Ok(!self.boolean(argument, node)?),
                    (Function::Boolean, Some(argument), None) => self.boolean(argument, node),
                    (Function::True, None, None) => Ok(true),
                    (Function::False, None, None) => Ok(false),
                    (Function::Contains | Function::StartsWith, Some(subject), Some(needle)) => {
                        let Some(ConstantRef::String(needle)) = self.constant(needle) else { return Err(GiveUp) };
                        let value = self.first_value(subject, node)?;
                        Ok(if function == Function::Contains {
                            value.contains(needle)
                        } else {
                            value.starts_with(needle)
                        })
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

    /// The string-value of the first node of `.`, `@name` or a chain of child steps without predicates. Empty if there
    /// is no node.
    fn first_value(&self, subject: ExprId, node: NodeId) -> Result<&'a str, GiveUp> {
        let Expr::Path(start, first) = self.query.expr(subject) else { return Err(GiveUp) };
        // These steps visit nodes in document order, so the search finds the first node first.
        let is_ordered =
            |step: Step| step.predicates == NONE && matches!(step.axis, Axis::Child | Axis::Attribute | Axis::SelfAxis);
        if !self.query.steps(first).all(is_ordered) {
            return Err(GiveUp);
        }
        let found = Cell::new("");
        self.path(start, first, node, PathGoal::Capture(&found))?;
        Ok(found.get())
    }

    fn path(&self, start: PathStart, first: StepId, node: NodeId, goal: PathGoal<'_, 'a>) -> Result<bool, GiveUp> {
        let node = match start {
            PathStart::Root => DOCUMENT_NODE,
            PathStart::Context => node,
            PathStart::Expr(_) => return Err(GiveUp),
        };
        self.steps(first, node, goal)
    }

    /// Whether the steps from `at` on lead to a node that meets the goal. The recursion has one level for each step,
    /// and plain filters have few steps.
    fn steps(&self, at: StepId, node: NodeId, goal: PathGoal<'_, 'a>) -> Result<bool, GiveUp> {
        if at == NONE {
            return self.passes(node, goal);
        }
        let step = self.query.step(at);
        // Caching the results of constant-free predicates by cell and node, for all rows of a document, was rejected:
        // the look-ups cost a fifth more than they saved.
        let matches_rest = |node: NodeId| {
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
                    if matches_rest(*found)? {
                        return Ok(true);
                    }
                }
                Ok(false)
            }
            (axis, test) => walk(document, node, axis, &self.visits, |found| {
                Ok(passes(symbols, document.node(found), axis, test) && matches_rest(found)?)
            }),
        }
    }

    /// Whether a node meets the goal, by the comparison rules of XPath 1.0 (section 3.4).
    fn passes(&self, node: NodeId, goal: PathGoal<'_, 'a>) -> Result<bool, GiveUp> {
        if matches!(goal, PathGoal::Exists) {
            return Ok(true);
        }
        let value = self.evaluator.document().string_value(node);
        self.text_bytes.set(self.text_bytes.get().checked_sub(value.len() as u64).ok_or(GiveUp)?);
        Ok(match goal {
            PathGoal::Exists => true,
            PathGoal::Capture(found) => {
                found.set(value);
                true
            }
            PathGoal::Compare(CompareOp::Equal, ConstantRef::String(constant)) => value == constant,
            PathGoal::Compare(CompareOp::NotEqual, ConstantRef::String(constant)) => value != constant,
            PathGoal::Compare(op, ConstantRef::String(constant)) => {
                compare_numbers(op, to_number(value), to_number(constant))
            }
            PathGoal::Compare(op, ConstantRef::Number(constant)) => compare_numbers(op, to_number(value), constant),
        })
    }
}

/// A [`Verifier`] that is created on first use. Most documents need none, and for a small document its creation is a
/// large part of the match.
pub(super) struct LazyVerifier<'a> {
    pub(super) document: &'a Document,
    pub(super) symbols: &'a DocumentSymbols,
    verifier: std::cell::OnceCell<Box<Verifier<'a>>>,
}

impl<'a> LazyVerifier<'a> {
    pub(super) fn new(document: &'a Document, symbols: &'a DocumentSymbols) -> LazyVerifier<'a> {
        LazyVerifier { document, symbols, verifier: Default::default() }
    }
}

impl<'a> std::ops::Deref for LazyVerifier<'a> {
    type Target = Verifier<'a>;

    fn deref(&self) -> &Verifier<'a> {
        self.verifier.get_or_init(|| Box::new(Verifier::new(self.document, self.symbols)))
    }
}

impl std::ops::DerefMut for LazyVerifier<'_> {
    fn deref_mut(&mut self) -> &mut Self::Target {
        let _created: &Verifier<'_> = self;
        self.verifier.get_mut().expect("just created")
    }
}
