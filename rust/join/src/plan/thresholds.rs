//! Thresholds in the paths of blocks: `/order[total > 4200]` and `/order[total > 50]` are one path with a parameter.
//!
//! For each node that such a path selects, a *measure* says how far the node exceeds any threshold, and each query has a
//! *bound*. Both are integers, chosen so that the comparison holds exactly where `measure >= bound`, whatever its operator
//! is. So a document yields one tuple for all thresholds, which are compared only when a partner has been found.
//!
//! A comparison of XPath 3.1 is measured by [order keys](key), which are exact also for decimals that no double has.
//! The shared path compares with a double just beyond the loosest threshold, so a selected node may reach no bound.

use sardonyx_document::NodeId;
use sardonyx_query::eval::{Evaluator, NodeRef, Value};
use sardonyx_query::ir::cells::{
    Axis, Cell, CompareOp, Constant, ConstantRef, Expr, ExprId, Function, NumberType, PathStart, Query, QueryBuilder,
    Step, Type,
};
use sardonyx_query::library::key::{self, KeyKind};
use sardonyx_query::library::number::parse_decimal;
use sardonyx_query::library::xpath1_number::to_number;
use sardonyx_query::library::{AtomicType, Environment, Item, Meter, atomize};

/// The measure of a node that has no number to compare. It is below every bound.
const NO_NUMBER: i64 = i64::MIN;

/// By so many ranks a typed threshold is loosened in its path. A decimal that passes may round to the threshold, and
/// the rank below that of zero is that of no other number.
const SLACK: i64 = 2;

/// The rules of a comparison.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Rules {
    XPath1,
    /// `>` and the like, of XPath 3.1
    General,
    /// `gt` and the like
    Value,
}

/// A part of the way from a selected node to the nodes at which a comparison is made.
#[derive(Clone, Copy, Debug)]
enum Move {
    Parent,
    /// To the nodes of a path in a predicate, of which one has to pass.
    Along(ExprId),
}

/// A comparison of a value with a number, which every node that a path selects has to pass.
#[derive(Clone, Debug)]
pub struct Threshold {
    way: Vec<Move>,
    rules: Rules,
    /// The whole comparison.
    comparison: ExprId,
    value: ExprId,
    /// The cell of the number.
    literal: ExprId,
    /// The slot of the number among the constants of the path.
    pub(crate) slot: u32,
    /// Whether the value has to be below the number.
    is_upper: bool,
    is_strict: bool,
    /// Whether the comparison stands under `not`.
    is_denied: bool,
}

/// The thresholds of a path, in an order that depends only on its structure.
///
/// Saved states name paths and measures by the outcome, so finding more thresholds changes their format.
pub(crate) fn thresholds_of(query: Query<'_>, path: ExprId, constants: &[Constant]) -> Vec<Threshold> {
    let mut found = comparisons_of(query, path);
    // `-0` would get the bound of `0`, but earlier releases have stored the two under different names and keys.
    found.retain(|threshold| threshold.number(constants).is_some_and(|own| own.to_bits() != (-0.0_f64).to_bits()));
    found
}

/// Whether order keys can measure the values in a path. They do not for floats, and a namespace node is no item.
fn has_exact_keys(query: Query<'_>) -> bool {
    (0..=query.root).all(|id| {
        !matches!(query.as_expr(id), Some(Expr::Cast(AtomicType::Float, ..)))
            && query.as_step(id).is_none_or(|step| step.axis != Axis::Namespace)
    })
}

/// The comparisons with numbers that every node of a path has to pass.
fn comparisons_of(query: Query<'_>, path: ExprId) -> Vec<Threshold> {
    let Expr::Path(PathStart::Root | PathStart::Context, first) = query.expr(path) else { return Vec::new() };
    let steps: Vec<Step> = query.steps(first).collect();
    let (mut found, mut way) = (Vec::new(), Vec::new());
    for step in steps.iter().rev() {
        let predicates: Vec<ExprId> = query.list(step.predicates).collect();
        // A position counts the nodes that the predicates before it have left.
        for predicate in predicates.into_iter().rev().take_while(|id| !query.facts(*id).is_positional()) {
            collect(query, predicate, false, &way, &mut found);
        }
        match step.axis {
            Axis::Child | Axis::Attribute => way.push(Move::Parent),
            Axis::SelfAxis => {}
            // A node no longer tells which node of the step before it came from.
            _ => break,
        }
    }
    found
}

/// Adds the thresholds among the conjuncts of a condition, or of its negation.
fn collect(query: Query<'_>, condition: ExprId, is_denied: bool, way: &[Move], found: &mut Vec<Threshold>) {
    match (query.expr(condition), is_denied) {
        (Expr::And(a, b), false) | (Expr::Or(a, b), true) => {
            [b, a].into_iter().for_each(|operand| collect(query, operand, is_denied, way, found));
        }
        (Expr::Call(Function::Not, operand), _) => {
            query.list(operand).for_each(|operand| collect(query, operand, !is_denied, way, found));
        }
        (expr @ (Expr::Compare(op, a, b) | Expr::General(op, a, b) | Expr::Value(op, a, b)), _) => {
            let rules = match expr {
                Expr::General(..) => Rules::General,
                Expr::Value(..) => Rules::Value,
                _ => Rules::XPath1,
            };
            let threshold = compared(query, condition, rules, op, a, b)
                .or_else(|| compared(query, condition, rules, op.mirrored(), b, a));
            found.extend(threshold.map(|threshold| Threshold { way: way.to_vec(), is_denied, ..threshold }));
        }
        // One node has to pass all conditions of the path, which the largest measures of two thresholds would not tell.
        (Expr::Path(..), false) => found.extend(comparisons_of(query, condition).into_iter().next().map(|inner| {
            let way = way.iter().copied().chain([Move::Along(condition)]).chain(inner.way).collect();
            Threshold { way, ..inner }
        })),
        _ => {}
    }
}

/// `value op number` as a threshold at the context node.
fn compared(
    query: Query<'_>,
    comparison: ExprId,
    rules: Rules,
    op: CompareOp,
    value: ExprId,
    literal: ExprId,
) -> Option<Threshold> {
    let (Expr::NumberConstant(slot) | Expr::Literal(NumberType::Integer | NumberType::Decimal, slot)) =
        query.expr(literal)
    else {
        return None;
    };
    let facts = query.facts(value);
    let is_order = !matches!(op, CompareOp::Equal | CompareOp::NotEqual);
    let is_measurable = match rules {
        Rules::XPath1 => !facts.can_fail() && matches!(facts.kind(), Type::NodeSet | Type::Number | Type::String),
        // Whether the comparison fails does not depend on the number, and the path selects no node for which it does.
        Rules::General | Rules::Value => has_exact_keys(query),
    };
    (is_order && is_measurable).then(|| Threshold {
        way: Vec::new(),
        rules,
        comparison,
        value,
        literal,
        slot,
        is_upper: matches!(op, CompareOp::Less | CompareOp::LessEqual),
        is_strict: matches!(op, CompareOp::Less | CompareOp::Greater),
        is_denied: false,
    })
}

/// Flips the bits of a negative double so that doubles are ordered as integers; its own inverse.
fn flipped(bits: i64) -> i64 {
    if bits < 0 { bits ^ i64::MAX } else { bits }
}

/// A number that is not NaN as an integer, in the same order.
pub(crate) fn rank_of_number(number: f64) -> i64 {
    // Adding zero drops the sign of zero.
    flipped((number + 0.0).to_bits().cast_signed())
}

/// The number that has a rank.
pub(crate) fn number_of_rank(rank: i64) -> f64 {
    f64::from_bits(flipped(rank).cast_unsigned())
}

impl Threshold {
    /// A number that is not NaN as an integer which is larger where the comparison is more easily true.
    fn rank(&self, number: f64) -> i64 {
        rank_of_number(if self.is_upper { -number } else { number })
    }

    /// Its number, or the order key of its decimal; None if that has too many digits for one.
    fn number(&self, constants: &[Constant]) -> Option<f64> {
        match &constants[self.slot as usize] {
            Constant::Number(number) => Some(*number),
            Constant::String(text) => key::of_constant(&parse_decimal(text).ok()?).map(|(_, key)| key),
        }
    }

    /// Makes its number a parameter of a path: a double that is zero.
    pub(crate) fn make_parameter(&self, cells: &mut [Cell], constants: &mut [Constant]) {
        constants[self.slot as usize] = Constant::Number(0.0);
        if self.rules != Rules::XPath1 {
            let mut builder = QueryBuilder::default();
            let double = builder.expr(Expr::NumberConstant(self.slot));
            cells[self.literal as usize] = builder.cells[double as usize];
        }
    }

    /// The bound of a path that has these constants.
    pub(crate) fn bound(&self, constants: &[Constant]) -> i64 {
        let number = self.number(constants).expect("a threshold has a number");
        let bound = self.rank(number) + i64::from(self.is_strict);
        if self.is_denied { !bound + 1 } else { bound }
    }

    /// The constant with which the path selects all nodes that reach a bound.
    pub(crate) fn constant(&self, bound: i64) -> f64 {
        let bound = if self.rules == Rules::XPath1 { bound } else { bound - SLACK };
        let bound = if self.is_denied { !(bound - 1) } else { bound };
        let number = number_of_rank(bound - i64::from(self.is_strict));
        (if self.is_upper { -number } else { number }) + 0.0
    }

    /// The measure of a node that the path selects with these constants. Takes what that costs from what is `left`;
    /// None if that is not enough.
    pub(crate) fn measure<'d>(
        &self,
        evaluator: &mut Evaluator<'d>,
        query: Query<'d>,
        constants: &[ConstantRef<'d>],
        node: NodeId,
        left: &mut u64,
    ) -> Option<i64> {
        let evaluate = |evaluator: &mut Evaluator<'d>, expr: ExprId, node: NodeRef, left: &mut u64| {
            evaluator.allow(*left);
            let value = evaluator.evaluate_expr(query, expr, constants, node, 1, 1);
            *left = left.saturating_sub(evaluator.cost());
            value.ok()
        };
        let (mut best, mut open) = (NO_NUMBER, smallvec::SmallVec::<[_; 2]>::from_iter([(NodeRef::tree(node), 0)]));
        while let Some((node, moves)) = open.pop() {
            match self.way.get(moves) {
                Some(Move::Parent) => {
                    open.push((NodeRef::tree(evaluator.document().node(node.id()).parent), moves + 1))
                }
                Some(Move::Along(path)) => {
                    if let Value::Nodes(nodes) = evaluate(evaluator, *path, node, left)? {
                        open.extend(nodes.into_iter().map(|node| (node, moves + 1)));
                    }
                }
                None if self.rules != Rules::XPath1 => {
                    let largest = self.largest_key(evaluator, query, constants, node.id(), left)?;
                    best = best.max(if self.is_denied { !largest } else { largest });
                }
                None => {
                    let value = evaluate(evaluator, self.value, node, left)?;
                    let rank = |number: f64| self.measure_of(number);
                    let largest = match value {
                        Value::Nodes(nodes) => {
                            let numbers = nodes.into_iter().map(|node| to_number(evaluator.string_value(node)));
                            numbers.map(rank).max().unwrap_or(NO_NUMBER)
                        }
                        Value::String(text) => rank(to_number(&text)),
                        Value::Number(number) => rank(number),
                        Value::Boolean(held) => rank(f64::from(held)),
                    };
                    best = best.max(if self.is_denied { !largest } else { largest });
                }
            }
        }
        Some(best)
    }

    /// As [`Self::measure`], for a node that an error may have kept from being selected. The inner None if the error is
    /// in this comparison or on the way to it.
    pub(crate) fn known_measure<'d>(
        &self,
        evaluator: &mut Evaluator<'d>,
        query: Query<'d>,
        constants: &[ConstantRef<'d>],
        node: NodeId,
        left: &mut u64,
    ) -> Option<Option<i64>> {
        let parents = self.way.iter().take_while(|part| matches!(part, Move::Parent)).count();
        let context = (0..parents).fold(node, |child, _| evaluator.document().node(child).parent);
        let condition = if let Some(Move::Along(path)) = self.way.get(parents) { *path } else { self.comparison };
        evaluator.allow(*left);
        let error = evaluator.error_at(query, condition, constants, NodeRef::tree(context));
        *left = left.saturating_sub(evaluator.cost());
        if error.ok()?.is_some() { Some(None) } else { self.measure(evaluator, query, constants, node, left).map(Some) }
    }

    fn measure_of(&self, number: f64) -> i64 {
        if number.is_nan() { NO_NUMBER } else { self.rank(number) }
    }

    /// The largest rank among the order keys of a typed value at a node; costs as [`Self::measure`].
    fn largest_key<'d>(
        &self,
        evaluator: &mut Evaluator<'d>,
        query: Query<'d>,
        constants: &[ConstantRef<'d>],
        node: NodeId,
        left: &mut u64,
    ) -> Option<i64> {
        evaluator.allow(*left);
        let items = evaluator.items_at(query, self.value, constants, &Item::Node(node));
        *left = left.saturating_sub(evaluator.cost());
        // The path has paid for reading these items.
        let document = evaluator.document();
        let mut environment = Environment { document, meter: &mut Meter::new(u64::MAX), now: document.now() };
        let items = items.ok()?.unwrap_or_default();
        let values = items.iter().filter_map(|item| atomize(item, &mut environment).ok());
        let keys = values.map(|value| key::of_value(&value, KeyKind::Decimal, self.rules == Rules::General));
        Some(keys.map(|key| self.measure_of(key)).max().unwrap_or(NO_NUMBER))
    }
}
