//! Translates a whole query into one XPath 3.1 condition, its *total filter*, which is true wherever the query has a
//! result or fails.
//!
//! Queries that differ only in constants get total filters that differ only in constants. The index therefore computes
//! their common clauses once for a document, and runs the remaining comparisons over its table of constants.
//!
//! 1. `simplify.rs` removes the parts that only shape a result.
//! 2. `to_xpath.rs` and `tuples.rs` express the other clauses, `switch` and constructors in XPath.
//! 3. `outcomes.rs` builds the condition, with the help of `errors.rs` and `types.rs`.
//!
//! The first two steps keep one invariant: **the new expression fails wherever the old one fails, and wherever it
//! succeeds, it gives the same answer.** So `error()` is a valid translation of anything, and means "run the plan".
//!
//! `form.rs` runs the same steps once for many queries, with the help of `parameters.rs`, `supersets.rs`,
//! `overflows.rs`, `single_nodes.rs`, `outline.rs` and `arrange.rs`.

mod arrange;
mod errors;
mod form;
mod outcomes;
mod outline;
mod overflows;
mod parameters;
mod simplify;
mod single_nodes;
mod supersets;
mod syntax;
mod to_xpath;
mod tuples;
mod types;

pub(crate) use form::{ConstantTable, Form};
pub(super) use simplify::{may_be_empty, same_emptiness};

use super::constants::CONSTANT_COST_LIMIT;
use crate::analysis::canonical::{Canonicalizer, Substitutions};
use crate::analysis::selecting::{is_selecting, is_selecting_expr};
use crate::analysis::tree::{has_literals, height};
use foldhash::fast::FixedState;
use hashbrown::{HashMap, HashSet};
use parameters::{Parameter, parameter_number, parameter_slot};
use sardonyx_query::syntax::xquery::ast::{Expr, Part, Slot};
use syntax::{error, truth_of};
use to_xpath::Usage;
use types::ValueType;

/// Bounds the total [size](syntax::size) of the expressions that one translation copies.
const MAX_COPIED_NODES: usize = 20_000;
/// Bounds the clauses, cases and predicates of a query, each of which nests the translation more deeply.
const MAX_CLAUSES: usize = 64;
/// Bounds the recursion of each step, and of the index.
const MAX_HEIGHT: usize = 64;

/// How the condition that is being built tests for errors.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ErrorTests {
    /// For each query, under its conditions.
    Precise,
    /// For all queries of a form, regardless of the conditions in which they differ.
    Screen,
    /// Not at all, since a screen does.
    Omitted,
}

/// The state of one translation. Each file of this folder adds methods.
struct Rewriter<'p> {
    error_tests: ErrorTests,
    /// Empty unless a form is translated.
    parameters: &'p [Parameter],
    /// The `let` variables whose values read a parameter.
    differing_variables: HashSet<Slot, FixedState>,
    /// Whether blocking clauses are translated to their [outline].
    makes_outline: bool,
    /// Whether the exact translation of a blocking clause can fail although neither the outline nor the query does.
    outline_misses_errors: bool,
    /// The value of each `let` variable that reads the unknown of an outline.
    unknown_variables: HashMap<Slot, Expr, FixedState>,
    /// Whether a superset has the items of one group in place of many, so that they must not be counted.
    has_merged_groups: bool,
    next_slot: Slot,
    copied_nodes: usize,
    /// The cost units that remain for evaluating constants.
    cost_left: u64,
    /// The variables that normally have an item, so that returning them is no further condition.
    nonempty_variables: HashSet<Slot, FixedState>,
    variable_types: HashMap<Slot, ValueType, FixedState>,
    context_type: ValueType,
}

impl<'p> Rewriter<'p> {
    /// Returns `None` if `expr`, whose variables are below `slots`, is too large to be translated.
    fn new(expr: &Expr, slots: Slot) -> Option<Self> {
        (height(expr) <= MAX_HEIGHT && syntax::clause_count(expr) <= MAX_CLAUSES).then(|| Rewriter::with_slots(slots))
    }

    fn with_slots(slots: Slot) -> Self {
        Rewriter {
            error_tests: ErrorTests::Precise,
            parameters: &[],
            differing_variables: HashSet::default(),
            makes_outline: false,
            outline_misses_errors: false,
            unknown_variables: HashMap::default(),
            has_merged_groups: false,
            next_slot: slots,
            copied_nodes: 0,
            cost_left: CONSTANT_COST_LIMIT,
            nonempty_variables: HashSet::default(),
            variable_types: HashMap::default(),
            // A canonical expression does not read its outermost focus.
            context_type: ValueType::UNKNOWN,
        }
    }

    fn is_screen(&self) -> bool {
        self.error_tests == ErrorTests::Screen
    }

    fn parameter(&self, expr: &Expr) -> Option<&'p Parameter> {
        self.parameters.get(parameter_number(expr)?)
    }

    fn new_slot(&mut self) -> Slot {
        self.next_slot += 1;
        self.next_slot - 1
    }

    /// Copies an expression. Beyond the limit it returns a placeholder, and the whole translation is discarded.
    fn copy(&mut self, expr: &Expr) -> Expr {
        if self.copied_nodes > MAX_COPIED_NODES {
            return error();
        }
        self.copied_nodes += syntax::size(expr);
        expr.clone()
    }

    fn is_within_limits(&self, expr: &Expr) -> bool {
        self.copied_nodes <= MAX_COPIED_NODES && height(expr) <= MAX_HEIGHT
    }

    /// Runs the steps after the removal of results.
    fn translate(mut self, mut expr: Expr, build: fn(&mut Self, &Expr) -> Expr) -> Option<Expr> {
        self.simplify_clauses(&mut expr);
        self.express_in_xpath(&mut expr, Usage::Counted);
        let condition = self.is_within_limits(&expr).then(|| build(&mut self, &expr))?;
        self.finish(&condition).filter(|condition| truth_of(condition) != Some(true))
    }

    fn finish(&self, condition: &Expr) -> Option<Expr> {
        self.renumber(condition).map(|(condition, _)| condition)
    }

    /// Copies of an expression bind the same slots, whereas the index expects each slot to be bound once.
    /// Returns `None` beyond the limits, or if a condition still reads the unknown of an outline.
    fn renumber(&self, expr: &Expr) -> Option<(Expr, Slot)> {
        let free_slots = (0..self.parameters.len())
            .map(parameter_slot)
            .chain([0])
            .chain(self.makes_outline.then(|| self.unknown_slot()));
        let unchanged: Substitutions = free_slots.map(|slot| (slot, Expr::Variable(slot))).collect();
        self.is_within_limits(expr).then(|| Canonicalizer::new(&unchanged, 1, Expr::Root).rewrite(expr))?
    }
}

/// Slot 0 stays free, since lowering reserves it for the context node.
fn canonicalize(expr: &Expr) -> Option<(Expr, Slot)> {
    Canonicalizer::new(&Substitutions::default(), 1, Expr::Root).rewrite(expr)
}

/// Returns the total filter of a query, which does not cover the errors of its skeleton. Returns `None` if the query
/// is too large, or if the filter would not tell it from other queries of its form.
pub(super) fn total_filter(query: &Expr) -> Option<Expr> {
    let (expr, rewriter) = without_results(query, &error())?;
    has_literals(&expr).then(|| rewriter.translate(expr, Rewriter::yields_or_fails))?
}

/// Returns the selecting parts of a query, with `marker` in place of each result.
fn without_results(query: &Expr, marker: &Expr) -> Option<(Expr, Rewriter<'static>)> {
    let (mut expr, slots) = canonicalize(query)?;
    if is_selecting(query) {
        expr = selecting_parts(expr);
    }
    let mut rewriter = Rewriter::new(&expr, slots)?;
    rewriter.remove_results(&mut expr, marker);
    Some((expr, rewriter))
}

/// Returns a condition that is true wherever a skeleton fails, or `None` if it would be too large or always true.
pub(super) fn skeleton_errors(skeleton: &Expr) -> Option<Expr> {
    let (expr, slots) = canonicalize(skeleton).filter(|_| matches!(skeleton, Expr::Element(_)))?;
    Rewriter::new(&expr, slots)?.translate(expr, Rewriter::fails)
}

/// Returns a condition that is true wherever a canonical XPath test fails. In both, variable 0 is the context node.
pub(super) fn test_errors(test: &Expr, slots: Slot) -> Option<Expr> {
    let mut rewriter = Rewriter::new(test, slots)?;
    rewriter.variable_types.insert(0, ValueType::NODE);
    let mut test = test.clone();
    rewriter.express_in_xpath(&mut test, Usage::Value);
    let condition = rewriter.condition_fails(&test);
    rewriter.finish(&condition)
}

fn selecting_parts(expr: Expr) -> Expr {
    match expr {
        Expr::Element(element) => {
            let enclosed = |part| if let Part::Expr(expr) = part { Some(selecting_parts(expr)) } else { None };
            Expr::Sequence(element.content.into_iter().filter_map(enclosed).collect())
        }
        Expr::Sequence(members) => Expr::Sequence(members.into_iter().map(selecting_parts).collect()),
        _ if is_selecting_expr(&expr) => expr,
        _ => syntax::empty(),
    }
}
