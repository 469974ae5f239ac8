//! Finds the thresholds in a path, so that `/order[total > 4200]` and `/order[total > 50]` become one path with a
//! parameter.
//!
//! Each node that the path selects gets a *measure*, which encodes its `total`, and each query gets a *bound*, which
//! encodes its constant. Both are integers, chosen so that the comparison holds exactly if `measure >= bound`, whatever
//! the operator is. A document thus yields one tuple for all constants, which are compared only after a partner is
//! found.
//!
//! The encoding starts from a number's *rank*, an integer in the same order. `<` negates the number, a strict
//! comparison adds one to the bound, and `not` takes the bitwise complement.
//!
//! XPath 3.1 comparisons use [order keys](key), which are exact even for decimals that no double represents. Their
//! shared path compares with a double just beyond the loosest threshold, so a selected node may reach no bound.

use sardonyx_document::{Document, NodeId};
use sardonyx_query::eval::{Evaluator, NodeRef, Value};
use sardonyx_query::ir::cells::{
    Axis, Cell, CompareOp, Constant, ConstantRef, Expr, ExprId, Function, NONE, NodeTest, NumberType, PathStart, Query,
    QueryBuilder, Step, Type,
};
use sardonyx_query::library::key::{self, KeyKind};
use sardonyx_query::library::number::parse_decimal;
use sardonyx_query::library::xpath1_number::to_number;
use sardonyx_query::library::{AtomicType, Environment, Item, Meter, atomize};

/// The measure of a node that has no number to compare. It is below every bound.
const NO_NUMBER: i64 = i64::MIN;

/// The number of ranks by which an XPath 3.1 threshold is loosened in the shared path. One is needed because a passing
/// decimal may round to the threshold, and another because the rank below zero is only negative zero.
const TYPED_MARGIN: i64 = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ComparisonRules {
    XPath1,
    /// `>` and the like, of XPath 3.1
    General,
    /// `gt` and the like
    Value,
}

/// One move from a selected node towards the context nodes of a comparison.
#[derive(Clone, Copy, Debug)]
enum Move {
    Parent,
    /// To the nodes of a path in a predicate, at least one of which must pass.
    Along(ExprId),
}

/// A comparison `value op literal` with `<`, `<=`, `>` or `>=`, which every node that the path selects must pass. The
/// expression ids refer to that path.
#[derive(Clone, Debug)]
pub(crate) struct Threshold {
    moves: Vec<Move>,
    rules: ComparisonRules,
    comparison: ExprId,
    value: ExprId,
    literal: ExprId,
    /// The position of the number among the constants of the path.
    pub(crate) slot: u32,
    is_upper_limit: bool,
    is_strict: bool,
    /// Whether the comparison stands under `not`.
    is_negated: bool,
}

/// The latest measures that depended only on an ancestor, such as the total of an order for each of its lines. Valid for
/// one path with one set of constants, on one document.
#[derive(Debug, Default)]
pub(crate) struct AncestorMeasures(Vec<AncestorMeasure>);

#[derive(Debug)]
struct AncestorMeasure {
    /// The comparison of the threshold, and the number of its moves that remained.
    stage: (ExprId, usize),
    ancestor: NodeId,
    measure: i64,
}

/// Returns the ancestor that the leading `..` steps of a path reach from a node, or the root for an absolute path.
fn start_above(query: Query<'_>, path: ExprId, document: &Document, node: NodeRef) -> Option<NodeId> {
    let is_parent = |step: &Step| (step.axis, step.test, step.predicates) == (Axis::Parent, NodeTest::Node, NONE);
    match query.expr(path) {
        Expr::Path(PathStart::Root, _) => Some(0),
        Expr::Path(PathStart::Context, first) if !node.is_namespace() => {
            let parent = |child, _| (child != 0).then(|| document.node(child).parent);
            query.steps(first).take_while(is_parent).try_fold(node.id(), parent).filter(|start| *start != node.id())
        }
        _ => None,
    }
}

/// Returns the thresholds of a path, in an order that depends only on its structure.
///
/// Stable names depend on the result, so recognising more thresholds would change the stored format.
pub(crate) fn thresholds_of(query: Query<'_>, path: ExprId, constants: &[Constant]) -> Vec<Threshold> {
    with_shared_numbers(comparisons_of(query, path), constants)
}

/// Returns the thresholds of a condition, which are measured at its context node.
pub(crate) fn thresholds_in_condition(condition: Query<'_>, constants: &[Constant]) -> Vec<Threshold> {
    let mut thresholds = Vec::new();
    collect_thresholds(condition, condition.root, false, &[], &mut thresholds);
    with_shared_numbers(thresholds, constants)
}

fn with_shared_numbers(mut thresholds: Vec<Threshold>, constants: &[Constant]) -> Vec<Threshold> {
    // `-0` would get the bound of `0`, but stored data has the two under different names and keys.
    thresholds
        .retain(|threshold| threshold.number(constants).is_some_and(|number| number.to_bits() != (-0.0_f64).to_bits()));
    thresholds
}

/// Whether order keys can measure the values in a path. They are not exact for `xs:float`, and a namespace node is not
/// an item.
fn has_exact_keys(query: Query<'_>) -> bool {
    (0..=query.root).all(|id| {
        !matches!(query.as_expr(id), Some(Expr::Cast(AtomicType::Float, ..)))
            && query.as_step(id).is_none_or(|step| step.axis != Axis::Namespace)
    })
}

/// Collects thresholds from the last step backwards, for as long as a selected node determines the step's context node.
fn comparisons_of(query: Query<'_>, path: ExprId) -> Vec<Threshold> {
    let Expr::Path(PathStart::Root | PathStart::Context, first) = query.expr(path) else { return Vec::new() };
    let steps: Vec<Step> = query.steps(first).collect();
    let (mut thresholds, mut moves) = (Vec::new(), Vec::new());
    for step in steps.iter().rev() {
        let predicates: Vec<ExprId> = query.list(step.predicates).collect();
        // A positional predicate depends on the predicates before it, so those cannot be loosened.
        for predicate in predicates.into_iter().rev().take_while(|id| !query.facts(*id).is_positional()) {
            collect_thresholds(query, predicate, false, &moves, &mut thresholds);
        }
        match step.axis {
            Axis::Child | Axis::Attribute => moves.push(Move::Parent),
            Axis::SelfAxis => {}
            // On other axes, a node does not determine the node of the previous step.
            _ => break,
        }
    }
    thresholds
}

/// Adds the thresholds among the conjuncts of a condition, or of its negation.
fn collect_thresholds(
    query: Query<'_>,
    condition: ExprId,
    is_negated: bool,
    moves: &[Move],
    thresholds: &mut Vec<Threshold>,
) {
    match (query.expr(condition), is_negated) {
        (Expr::And(a, b), false) | (Expr::Or(a, b), true) => {
            [b, a].into_iter().for_each(|operand| collect_thresholds(query, operand, is_negated, moves, thresholds));
        }
        (Expr::Call(Function::Not, operand), _) => {
            query.list(operand).for_each(|operand| collect_thresholds(query, operand, !is_negated, moves, thresholds));
        }
        (expr @ (Expr::Compare(op, a, b) | Expr::General(op, a, b) | Expr::Value(op, a, b)), _) => {
            let rules = match expr {
                Expr::General(..) => ComparisonRules::General,
                Expr::Value(..) => ComparisonRules::Value,
                _ => ComparisonRules::XPath1,
            };
            let threshold = as_threshold(query, condition, rules, op, a, b)
                .or_else(|| as_threshold(query, condition, rules, op.mirrored(), b, a));
            thresholds.extend(threshold.map(|threshold| Threshold { moves: moves.to_vec(), is_negated, ..threshold }));
        }
        // Only the first threshold of a nested path is taken. One node must pass all of them, which two separate maxima
        // would not show.
        (Expr::Path(..), false) => {
            thresholds.extend(comparisons_of(query, condition).into_iter().next().map(|inner| {
                let moves = moves.iter().copied().chain([Move::Along(condition)]).chain(inner.moves).collect();
                Threshold { moves, ..inner }
            }))
        }
        _ => {}
    }
}

/// Returns `value op literal` as a threshold at the context node, if it can be measured.
fn as_threshold(
    query: Query<'_>,
    comparison: ExprId,
    rules: ComparisonRules,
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
        ComparisonRules::XPath1 => {
            !facts.can_fail() && matches!(facts.kind(), Type::NodeSet | Type::Number | Type::String)
        }
        // Whether the comparison fails does not depend on the number, and the path selects no node for which it does.
        ComparisonRules::General | ComparisonRules::Value => has_exact_keys(query),
    };
    (is_order && is_measurable).then(|| Threshold {
        moves: Vec::new(),
        rules,
        comparison,
        value,
        literal,
        slot,
        is_upper_limit: matches!(op, CompareOp::Less | CompareOp::LessEqual),
        is_strict: matches!(op, CompareOp::Less | CompareOp::Greater),
        is_negated: false,
    })
}

/// Flips the bits of a negative double so that doubles are ordered as integers; its own inverse.
fn flipped(bits: i64) -> i64 {
    if bits < 0 { bits ^ i64::MAX } else { bits }
}

/// Maps a number other than NaN to an integer, preserving the order.
pub(crate) fn rank_of_number(number: f64) -> i64 {
    // Adding zero drops the sign of zero.
    flipped((number + 0.0).to_bits().cast_signed())
}

pub(crate) fn number_of_rank(rank: i64) -> f64 {
    f64::from_bits(flipped(rank).cast_unsigned())
}

impl Threshold {
    /// Ranks a number other than NaN so that a larger rank passes this comparison more easily.
    fn rank(&self, number: f64) -> i64 {
        rank_of_number(if self.is_upper_limit { -number } else { number })
    }

    /// Returns the constant, or the order key of a decimal constant. Returns `None` if the decimal has too many digits
    /// for a key.
    fn number(&self, constants: &[Constant]) -> Option<f64> {
        match &constants[self.slot as usize] {
            Constant::Number(number) => Some(*number),
            Constant::String(text) => key::of_constant(&parse_decimal(text).ok()?).map(|(_, key)| key),
        }
    }

    /// Replaces the constant by the double zero, so that paths with different constants become equal.
    pub(super) fn make_parameter(&self, cells: &mut [Cell], constants: &mut [Constant]) {
        constants[self.slot as usize] = Constant::Number(0.0);
        if self.rules != ComparisonRules::XPath1 {
            let mut builder = QueryBuilder::default();
            let double = builder.expr(Expr::NumberConstant(self.slot));
            cells[self.literal as usize] = builder.cells[double as usize];
        }
    }

    pub(crate) fn bound(&self, constants: &[Constant]) -> i64 {
        let number = self.number(constants).expect("a threshold has a number");
        let bound = self.rank(number) + i64::from(self.is_strict);
        if self.is_negated { !bound + 1 } else { bound }
    }

    /// The inverse of [`Self::bound`]: the constant with which the path selects all nodes that reach `bound`.
    pub(super) fn constant(&self, bound: i64) -> f64 {
        let bound = if self.rules == ComparisonRules::XPath1 { bound } else { bound - TYPED_MARGIN };
        let bound = if self.is_negated { !(bound - 1) } else { bound };
        let number = number_of_rank(bound - i64::from(self.is_strict));
        (if self.is_upper_limit { -number } else { number }) + 0.0
    }

    /// The constant with which the path selects all nodes that reach any bound.
    pub(crate) fn loosest_constant(&self) -> f64 {
        if self.is_upper_limit == self.is_negated { f64::NEG_INFINITY } else { f64::INFINITY }
    }

    /// Whether the measure alone tells if a condition holds, because it is only this comparison and cannot fail.
    pub(crate) fn decides(&self, condition: Query<'_>) -> bool {
        self.rules == ComparisonRules::XPath1 && self.comparison == condition.root
    }

    /// Returns the measure of a selected node, which is the maximum over all values that the comparison sees. Subtracts
    /// the cost from `remaining`, and returns `None` if that runs out.
    pub(crate) fn measure<'d>(
        &self,
        evaluator: &mut Evaluator<'d>,
        query: Query<'d>,
        constants: &[ConstantRef<'d>],
        node: NodeId,
        known: &mut AncestorMeasures,
        remaining: &mut u64,
    ) -> Option<i64> {
        self.measure_after(evaluator, query, constants, (NodeRef::tree(node), &self.moves), known, remaining)
    }

    /// Returns the measure of the nodes to which `moves` lead. Recurses once for each nested predicate.
    fn measure_after<'d>(
        &self,
        evaluator: &mut Evaluator<'d>,
        query: Query<'d>,
        constants: &[ConstantRef<'d>],
        (mut node, mut moves): (NodeRef, &[Move]),
        known: &mut AncestorMeasures,
        remaining: &mut u64,
    ) -> Option<i64> {
        let (document, has_climbed) = (evaluator.document(), matches!(moves, [Move::Parent, ..]));
        while let [Move::Parent, later @ ..] = moves {
            (node, moves) = (NodeRef::tree(document.node(node.id()).parent), later);
        }
        let expr = if let [Move::Along(path), ..] = moves { *path } else { self.value };
        let ancestor = if has_climbed { Some(node.id()) } else { start_above(query, expr, document, node) };
        let stage = (self.comparison, moves.len());
        if let Some(latest) = known.0.iter().find(|latest| latest.stage == stage && Some(latest.ancestor) == ancestor) {
            *remaining = remaining.checked_sub(1 + known.0.len() as u64 / 16)?;
            return Some(latest.measure);
        }
        let signed = |largest: i64| if self.is_negated { !largest } else { largest };
        let measure = if moves.is_empty() && self.rules != ComparisonRules::XPath1 {
            signed(self.largest_key(evaluator, query, constants, node.id(), remaining)?)
        } else {
            evaluator.allow(*remaining);
            let value = evaluator.evaluate_expr(query, expr, constants, node, 1, 1);
            *remaining = remaining.saturating_sub(evaluator.cost());
            match (value.ok()?, moves) {
                (Value::Nodes(nodes), [_, later @ ..]) => nodes.into_iter().try_fold(NO_NUMBER, |best, next| {
                    Some(best.max(self.measure_after(evaluator, query, constants, (next, later), known, remaining)?))
                })?,
                (Value::Nodes(nodes), []) => {
                    let numbers = nodes.into_iter().map(|node| to_number(evaluator.string_value(node)));
                    signed(numbers.map(|number| self.measure_of(number)).max().unwrap_or(NO_NUMBER))
                }
                (Value::String(text), _) => signed(self.measure_of(to_number(&text))),
                (Value::Number(number), _) => signed(self.measure_of(number)),
                (Value::Boolean(held), _) => signed(self.measure_of(f64::from(held))),
            }
        };
        if let Some(ancestor) = ancestor {
            known.0.retain(|latest| latest.stage != stage);
            known.0.push(AncestorMeasure { stage, ancestor, measure });
        }
        Some(measure)
    }

    /// Like [`Self::measure`], for a node that an error may have kept from being selected. Returns `Some(None)` if the
    /// error is in this comparison or on the way to it.
    pub(crate) fn known_measure<'d>(
        &self,
        evaluator: &mut Evaluator<'d>,
        query: Query<'d>,
        constants: &[ConstantRef<'d>],
        node: NodeId,
        remaining: &mut u64,
    ) -> Option<Option<i64>> {
        let parents = self.moves.iter().take_while(|part| matches!(part, Move::Parent)).count();
        let context = (0..parents).fold(node, |child, _| evaluator.document().node(child).parent);
        let condition = if let Some(Move::Along(path)) = self.moves.get(parents) { *path } else { self.comparison };
        evaluator.allow(*remaining);
        let error = evaluator.error_at(query, condition, constants, NodeRef::tree(context));
        *remaining = remaining.saturating_sub(evaluator.cost());
        if error.ok()?.is_some() {
            Some(None)
        } else {
            self.measure(evaluator, query, constants, node, &mut AncestorMeasures::default(), remaining).map(Some)
        }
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
        remaining: &mut u64,
    ) -> Option<i64> {
        evaluator.allow(*remaining);
        let items = evaluator.items_at(query, self.value, constants, &Item::Node(node));
        *remaining = remaining.saturating_sub(evaluator.cost());
        // The path has paid for reading these items.
        let document = evaluator.document();
        let mut environment = Environment { document, meter: &mut Meter::new(u64::MAX), now: document.now() };
        let items = items.ok()?.unwrap_or_default();
        let values = items.iter().filter_map(|item| atomize(item, &mut environment).ok());
        let keys = values.map(|value| key::of_value(&value, KeyKind::Decimal, self.rules == ComparisonRules::General));
        Some(keys.map(|key| self.measure_of(key)).max().unwrap_or(NO_NUMBER))
    }
}
