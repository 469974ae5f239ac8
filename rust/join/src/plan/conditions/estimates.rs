//! Evaluates a `WHERE` with an interval in place of each input, projection and indexed constant, for `pruning.rs`.
//!
//! Every answer is conservative: an expression that is not understood may have any value.

use super::Form;
use super::expression::Expression;
use super::intervals::Interval;
use super::projections::{Fingerprint, Projection, ProjectionSummary, Usage};
use super::pruning::InputSummaries;
use super::typed_comparisons::{ConstantType, MILLION};
use crate::plan::patterns::thresholds::{number_of_rank, rank_of_number};
use sardonyx_query::ir::cells::{ArithmeticOp, CompareOp, Constant, Expr, ExprId, Function, Type};
use sardonyx_query::library::AtomicType::{self, Date, DateTime, DayTimeDuration, Double, Time, YearMonthDuration};
use sardonyx_query::library::{self, xpath1_number::to_number};
use smallvec::SmallVec;
use std::ops::RangeInclusive;

const DAY_US: f64 = 86_400e6;
/// Dates and durations beyond these magnitudes may overflow, which is an error.
const MAX_MICROSECONDS: f64 = 1e18;
const MAX_MONTHS: f64 = 1e6;

/// The type and the values of an XPath 3.1 subexpression. `Double` stands for all numeric types but `xs:float`.
type Estimate = (AtomicType, Interval);

/// Returns the negation of a comparison, ignoring NaN.
fn opposite(op: CompareOp) -> CompareOp {
    match op {
        CompareOp::Less => CompareOp::GreaterEqual,
        CompareOp::LessEqual => CompareOp::Greater,
        CompareOp::Greater => CompareOp::LessEqual,
        CompareOp::GreaterEqual => CompareOp::Less,
        CompareOp::Equal => CompareOp::NotEqual,
        CompareOp::NotEqual => CompareOp::Equal,
    }
}

/// Returns the subexpressions from which [`IntervalEvaluator`] estimates an expression, or nothing if it cannot.
pub(super) fn estimated_operands(expression: &Expression, id: ExprId) -> SmallVec<ExprId, 3> {
    use Function::{Abs, Boolean, Ceiling, DaysFromDuration, Floor, Max, Min, Not, Number, Round};
    use library::ArithmeticOp::{Add, Divide, Multiply, Subtract};
    let query = expression.query();
    match query.expr(id) {
        Expr::And(a, b)
        | Expr::Or(a, b)
        | Expr::Compare(_, a, b)
        | Expr::General(_, a, b)
        | Expr::Value(_, a, b)
        | Expr::Arithmetic(ArithmeticOp::Add | ArithmeticOp::Subtract, a, b)
        | Expr::Arithmetic(ArithmeticOp::Multiply | ArithmeticOp::Divide, a, b)
        | Expr::Calculate(Add | Subtract | Multiply | Divide, a, b) => SmallVec::from([a, b]),
        Expr::Negate(a) | Expr::Minus(a) | Expr::Cast(_, _, a) => SmallVec::from([a]),
        Expr::If(condition, yes, no) => SmallVec::from([condition, yes, no]),
        Expr::NumberConstant(slot) => expression.existential_at(slot).into_iter().collect(),
        Expr::Call(Boolean | Not | Number | Floor | Ceiling | Round, list)
        | Expr::Apply(Abs | Number | Floor | Ceiling | Round | DaysFromDuration, list)
            if query.list(list).count() == 1 =>
        {
            query.list(list).collect()
        }
        Expr::Apply(Function::Compare, list) if query.list(list).count() == 2 => query.list(list).collect(),
        Expr::Apply(Min | Max, list) => match query.list(list).next().map(|argument| query.expr(argument)) {
            Some(Expr::Sequence(items)) => query.list(items).collect(),
            _ => SmallVec::new(),
        },
        _ => SmallVec::new(),
    }
}

pub(super) struct IntervalEvaluator<'e, 's> {
    form: &'e Form,
    inputs: &'e InputSummaries<'s>,
    /// The indexed constants of XPath 1.0, by slot.
    constants: SmallVec<(u32, Interval), 2>,
    /// The smallest and the largest hash of each indexed string, by slot.
    hashes: SmallVec<(u32, (Fingerprint, Fingerprint)), 1>,
    /// The indexed constants of XPath 3.1, by the slot of their variable.
    typed_constants: SmallVec<(u32, Estimate), 2>,
}

impl<'e, 's> IntervalEvaluator<'e, 's> {
    /// [`Form::may_hold`] describes `bounds`.
    pub(super) fn new(form: &'e Form, inputs: &'e InputSummaries<'s>, mut bounds: &[i64]) -> Self {
        let mut hashes = SmallVec::new();
        let constants = form.comparisons.iter().map(|test| {
            let constant_bounds = bounds.split_off(..if test.is_number() { 2 } else { 4 }).unwrap_or_default();
            if let [high, not_high, low, not_low] = *constant_bounds {
                let hash = |high: i64, low: i64| i128::from(high) << 64 | i128::from(low.cast_unsigned());
                let (first, last) = if low == !not_low { (low, low) } else { (0, -1) };
                hashes.push((test.slot, (hash(high, first), hash(!not_high, last))));
            }
            let numbers = |min, max: i64| Interval::of(number_of_rank(min)).union(Interval::of(number_of_rank(!max)));
            (test.slot, if let [min, max] = constant_bounds { numbers(*min, *max) } else { Interval::ANY })
        });
        let constants = constants.collect();
        let typed = form.expression.typed_comparisons.iter().zip(bounds.as_chunks().0).map(|(test, [min, max])| {
            let mut values = Interval::between(*min as f64, !*max as f64);
            if test.constant_type == ConstantType::Number {
                let has_non_integer = *min != !*max || min % MILLION != 0;
                values = Interval { has_non_integer, ..values }.widened().map(|count| count / MILLION as f64);
            }
            (test.slots[2], (test.constant_type.atomic_type(), values))
        });
        IntervalEvaluator { form, inputs, constants, hashes, typed_constants: typed.collect() }
    }

    fn input_as(&self, input: usize, kind: AtomicType) -> Option<Interval> {
        self.inputs.summaries[input].interval.read_as(kind)
    }

    fn projection(&self, id: ExprId) -> Option<&'e Projection> {
        self.form.projections().iter().find(|projection| projection.root == id)
    }

    fn projected(&self, id: ExprId) -> Option<ProjectionSummary> {
        self.inputs.projected?.summary(self.form, self.projection(id)?)
    }

    fn projected_number(&self, id: ExprId) -> Option<Interval> {
        let summary = self.projected(id).filter(|summary| !summary.may_fail)?;
        summary.has_only(&[Double, AtomicType::String]).then(|| summary.read_as(Double))?
    }

    fn projected_typed(&self, id: ExprId, context: Option<AtomicType>) -> Option<Estimate> {
        let summary = self.projected(id)?;
        let kind = summary.ordered_type().or(context.filter(|_| summary.has_only(&[AtomicType::Untyped])))?;
        Some((kind, summary.read_as(kind)?.widened()))
    }

    /// Returns false only if an operand of an equality has no item with a fingerprint in the range.
    fn may_contain(&self, id: ExprId, range: RangeInclusive<Fingerprint>) -> bool {
        let projected =
            self.inputs.projected.zip(self.projection(id).filter(|projection| projection.usage == Usage::Equated));
        projected.is_none_or(|(values, projection)| values.may_contain(projection, range))
    }

    /// Like [`Interval::may_compare`]. For `=`, the operands that pass `is_projected` are also looked up.
    fn may_compare(
        &self,
        op: CompareOp,
        [(left, a), (right, b)]: [(ExprId, Interval); 2],
        is_projected: impl Fn(ExprId) -> bool,
    ) -> bool {
        let may_contain = |id, other: Interval| {
            let Interval { min, max, .. } = other.widened();
            !is_projected(id) || self.may_contain(id, rank_of_number(min).into()..=rank_of_number(max).into())
        };
        a.may_compare(op, b) && (op != CompareOp::Equal || (may_contain(left, b) && may_contain(right, a)))
    }

    /// Encloses the results of `compare` for the items of two operands, or returns `None` unless they are known texts.
    fn text_order(&self, left: ExprId, right: ExprId) -> Option<Interval> {
        let texts = |side: ExprId| {
            self.projection(side).filter(|projection| projection.usage == Usage::OrderedAsText)?;
            self.projected(side).filter(|summary| summary.has_only(&[AtomicType::String, AtomicType::Untyped]))
        };
        let (a, b) = (texts(left)?, texts(right)?);
        let has_nan = a.may_fail || b.may_fail || a.is_irregular || b.is_irregular;
        Some(Interval { has_nan, ..a.texts.zip(b.texts).map_or(Interval::EMPTY, |(a, b)| a.compare(&b)) })
    }

    /// Like [`Self::may_be`], or `None` unless the subexpression compares known texts.
    fn texts_may_be(&self, id: ExprId, truth: bool) -> Option<bool> {
        let query = self.form.expression.query();
        let (Expr::Compare(op, left, right) | Expr::General(op, left, right) | Expr::Value(op, left, right)) =
            query.expr(id)
        else {
            return None;
        };
        let texts = |side: ExprId| {
            let indexed = self.hashes.iter().find(|(slot, _)| query.cells[side as usize].slot() == Some(*slot));
            let summary =
                indexed.map(|(_, hashes)| ProjectionSummary::of_hashes(*hashes)).or_else(|| self.projected(side));
            summary.filter(|summary| summary.has_only(&[AtomicType::String, AtomicType::Untyped]))
        };
        if !matches!(op, CompareOp::Equal | CompareOp::NotEqual) {
            // XPath 1.0 does not order texts by their characters.
            let order = self.text_order(left, right).filter(|_| !matches!(query.expr(id), Expr::Compare(..)))?;
            return Some(
                (order.has_nan && (self.inputs.admits_unknown || !truth))
                    || order.may_compare(if truth { op } else { opposite(op) }, Interval::of(0.0)),
            );
        }
        let (a, b) = (texts(left)?, texts(right)?);
        let is_irregular = a.is_irregular || b.is_irregular;
        let may_fail = a.may_fail || b.may_fail || (is_irregular && matches!(query.expr(id), Expr::Value(..)));
        if (may_fail && self.inputs.admits_unknown) || (!truth && (may_fail || is_irregular)) {
            return Some(true);
        }
        let common = a.hashes.0.max(b.hashes.0)..=a.hashes.1.min(b.hashes.1);
        Some(if truth == (op == CompareOp::Equal) {
            !common.is_empty() && self.may_contain(left, common.clone()) && self.may_contain(right, common)
        } else {
            a.hashes.0 < b.hashes.1 || b.hashes.0 < a.hashes.1
        })
    }

    /// Returns the interval of an XPath 1.0 subexpression.
    fn number(&self, id: ExprId) -> Interval {
        if let Some(values) = self.projected_number(id) {
            return values;
        }
        let (expression, query) = (&self.form.expression, self.form.expression.query());
        let argument = |list| query.list(list).next().map_or(Interval::ANY, |first| self.number(first));
        match query.expr(id) {
            Expr::NumberConstant(slot) | Expr::StringConstant(slot) => {
                let constants = self
                    .constants
                    .iter()
                    .find(|(constant_slot, _)| *constant_slot == slot)
                    .map(|(_, interval)| *interval);
                match (constants, expression.input_at(slot), expression.literal(id)) {
                    (Some(interval), ..) => interval,
                    (_, Some(input), _) => self.input_as(input, Double).unwrap_or(Interval::ANY),
                    (.., Some((_, Constant::Number(number)))) => Interval::of(*number),
                    (.., Some((_, Constant::String(text)))) => Interval::of(to_number(text)),
                    _ => Interval::ANY,
                }
            }
            Expr::Arithmetic(op, a, b) => self.number(a).combined(op, self.number(b)),
            Expr::Negate(a) => Interval::of(0.0).combined(ArithmeticOp::Subtract, self.number(a)),
            Expr::Call(Function::Number, list) => argument(list),
            Expr::Call(Function::Floor | Function::Ceiling | Function::Round, list) => argument(list).rounded(),
            _ => Interval::ANY,
        }
    }

    /// Encloses the ISO dates and times among the texts of an XPath 1.0 subexpression.
    fn times(&self, id: ExprId) -> Interval {
        let expression = &self.form.expression;
        if let Some(summary) = self.projected(id).filter(|summary| summary.has_only(&[AtomicType::String])) {
            return summary.interval;
        }
        let Expr::StringConstant(slot) = expression.query().expr(id) else { return Interval::ANY };
        match (expression.input_at(slot), expression.literal(id)) {
            (Some(input), _) => self.inputs.summaries[input].interval,
            (_, Some((_, Constant::String(text)))) => Interval::of_text(text),
            _ => Interval::ANY,
        }
    }

    /// Estimates an XPath 3.1 subexpression, or returns `None` if it is not understood. `context` is the type to which
    /// untyped text is converted there.
    fn typed(&self, id: ExprId, context: Option<AtomicType>) -> Option<Estimate> {
        if let Some(estimate) = self.projected_typed(id, context) {
            return Some(estimate);
        }
        let (expression, query) = (&self.form.expression, self.form.expression.query());
        let (kind, interval) = match query.expr(id) {
            Expr::Literal(..) => (Double, self.literal_as(id, Double)?),
            Expr::Variable(slot) => match self.typed_constants.iter().find(|(other, _)| *other == slot) {
                Some((_, constants)) => *constants,
                None => (context?, self.input_as(expression.variable_input(slot)?, context?)?),
            },
            Expr::Cast(to, _, a) => self.cast(to, a)?,
            Expr::Calculate(op, a, b) => {
                let op = match op {
                    library::ArithmeticOp::Add => ArithmeticOp::Add,
                    library::ArithmeticOp::Subtract => ArithmeticOp::Subtract,
                    library::ArithmeticOp::Multiply => ArithmeticOp::Multiply,
                    library::ArithmeticOp::Divide => ArithmeticOp::Divide,
                    _ => return None,
                };
                calculate(op, self.typed(a, Some(Double))?, self.typed(b, Some(Double))?)?
            }
            Expr::Minus(a) => (Double, self.typed_as(a, Double)?.negated()),
            Expr::If(_, yes, no) => {
                // The condition may fail.
                let (kind, values) = self.one_of(&[yes, no], context)?;
                (kind, Interval { has_nan: true, ..values })
            }
            Expr::Apply(Function::Min | Function::Max, _) => {
                self.one_of(&estimated_operands(expression, id), Some(Double))?
            }
            Expr::Apply(Function::Compare, _) => {
                let [left, right] = estimated_operands(expression, id)[..] else { return None };
                (Double, self.text_order(left, right)?)
            }
            Expr::Apply(function, list) if query.list(list).count() == 1 => {
                let argument = |kind| self.typed_as(query.list(list).next()?, kind);
                let values = match function {
                    Function::Abs => argument(Double)?.absolute(),
                    Function::Number => argument(Double)?,
                    Function::Floor | Function::Ceiling | Function::Round => argument(Double)?.rounded(),
                    // Text that is not a `dayTimeDuration` may still be a duration.
                    Function::DaysFromDuration => match self.typed(query.list(list).next()?, None)? {
                        (DayTimeDuration, lengths) => lengths.map(|length| (length / DAY_US).trunc()),
                        _ => return None,
                    },
                    _ => return None,
                };
                (Double, values)
            }
            _ => return None,
        };
        Some((kind, interval.widened()))
    }

    /// Estimates a value that is taken from any of the `choices`.
    fn one_of(&self, choices: &[ExprId], context: Option<AtomicType>) -> Option<Estimate> {
        let mut estimates = choices.iter().map(|choice| self.typed(*choice, context));
        let first = estimates.next()??;
        estimates.try_fold(first, |(kind, all), next| Some((kind, all.union(next.filter(|next| next.0 == kind)?.1))))
    }

    fn typed_as(&self, id: ExprId, kind: AtomicType) -> Option<Interval> {
        self.typed(id, Some(kind)).filter(|estimate| estimate.0 == kind).map(|(_, interval)| interval)
    }

    fn literal_as(&self, id: ExprId, kind: AtomicType) -> Option<Interval> {
        match self.form.expression.literal(id)? {
            (_, Constant::String(text)) => Interval::of_text(text).read_as(kind),
            (_, Constant::Number(_)) => None,
        }
    }

    fn cast(&self, to: AtomicType, operand: ExprId) -> Option<Estimate> {
        let kind = match to {
            Date | Time | DateTime | DayTimeDuration | YearMonthDuration => to,
            _ if to.is_numeric() && to != AtomicType::Float => Double,
            _ => return None,
        };
        let literal = self.literal_as(operand, kind).map(|values| (kind, values.widened()));
        let values = match (literal.or_else(|| self.typed(operand, Some(kind)))?, to) {
            ((Date, values), DateTime) => values,
            ((DateTime, values), Date) => Interval { min: values.min - DAY_US, ..values },
            ((from, _), _) if from != kind => return None,
            ((_, values), _) if to == AtomicType::Integer || to.bounds().is_some() => {
                let exceeds = |(min, max)| values.min < min as f64 || values.max > max as f64;
                let may_fail = values.has_non_integer || to.bounds().is_some_and(exceeds);
                Interval { has_nan: values.has_nan || may_fail, ..values.rounded() }
            }
            ((_, values), _) => values,
        };
        Some((kind, values))
    }

    /// Returns false only if the subexpression never evaluates to `truth`.
    pub(super) fn may_be(&self, id: ExprId, truth: bool) -> bool {
        let projected = self.projected(id).and_then(|summary| summary.may_be(truth, self.inputs.admits_unknown));
        if let Some(may_be) = projected.or_else(|| self.texts_may_be(id, truth)) {
            return may_be;
        }
        let (expression, query) = (&self.form.expression, self.form.expression.query());
        let argument = |list, truth| query.list(list).next().is_none_or(|first| self.may_be(first, truth));
        match (query.expr(id), truth) {
            (Expr::And(a, b), true) | (Expr::Or(a, b), false) => self.may_be(a, truth) && self.may_be(b, truth),
            (Expr::And(a, b), false) | (Expr::Or(a, b), true) => self.may_be(a, truth) || self.may_be(b, truth),
            (Expr::Call(Function::Not, list), _) => argument(list, !truth),
            (Expr::Call(Function::Boolean, list), _) => argument(list, truth),
            (Expr::If(condition, yes, no), true) if !self.inputs.admits_unknown => [(true, yes), (false, no)]
                .into_iter()
                .any(|(taken, branch)| self.may_be(condition, taken) && self.may_be(branch, true)),
            (Expr::NumberConstant(slot), true) => {
                expression.existential_at(slot).is_none_or(|comparison| self.may_be(comparison, true))
            }
            (Expr::General(op, left, right) | Expr::Value(op, left, right), _) => {
                // A value comparison converts no text.
                let is_general = matches!(query.expr(id), Expr::General(..));
                let sides = |a, b| {
                    let (kind, first) = self.typed(a, None)?;
                    let (other, second) = self.typed(b, is_general.then_some(kind))?;
                    (kind == other).then_some((first, second))
                };
                sides(left, right).or_else(|| sides(right, left).map(|(b, a)| (a, b))).is_none_or(|(a, b)| {
                    let has_nan =
                        (a.has_nan || b.has_nan) && (self.inputs.admits_unknown || !truth || op == CompareOp::NotEqual);
                    let is_projected = |id| self.projected_typed(id, Some(Double)).is_some();
                    has_nan
                        || self.may_compare(
                            if truth { op } else { opposite(op) },
                            [(left, a), (right, b)],
                            is_projected,
                        )
                })
            }
            (Expr::Compare(op, left, right), _) => {
                let kinds = [left, right].map(|side| query.facts(side).kind());
                let (a, b) = (self.number(left), self.number(right));
                let (has_nan, wanted) = (a.has_nan || b.has_nan, if truth { op } else { opposite(op) });
                match (kinds, wanted) {
                    _ if kinds.contains(&Type::Boolean) => true,
                    // Equal strings convert to equal numbers, or both to NaN.
                    ([Type::String, Type::String], CompareOp::Equal) => {
                        a.may_compare(wanted, b) || (a.has_nan && b.has_nan)
                    }
                    ([Type::String, Type::String], CompareOp::NotEqual) => true,
                    ([Type::String, Type::String], _)
                        if self.times(left).times_may_compare(wanted, self.times(right)) =>
                    {
                        true
                    }
                    _ => {
                        (has_nan && truth == (op == CompareOp::NotEqual))
                            || self
                                .may_compare(wanted, [(left, a), (right, b)], |id| self.projected_number(id).is_some())
                    }
                }
            }
            _ => true,
        }
    }
}

/// Estimates arithmetic on numbers, dates, times and durations.
fn calculate(op: ArithmeticOp, (kind, a): Estimate, (other, b): Estimate) -> Option<Estimate> {
    use ArithmeticOp::{Add, Divide, Multiply, Subtract};
    let (plain, offset) = (a.combined(op, b), if op == Subtract { b.negated() } else { b });
    let (kind, mut result) = match (op, kind, other) {
        (_, Double, Double) => return Some((Double, plain)),
        (Divide, DayTimeDuration | YearMonthDuration, _) if kind == other => return Some((Double, plain)),
        (Add, DayTimeDuration | YearMonthDuration, Date | DateTime | Time) | (Multiply, Double, _) => {
            return calculate(op, (other, b), (kind, a));
        }
        (Subtract, Date | DateTime | Time, _) if kind == other => (DayTimeDuration, plain),
        (Add | Subtract, DateTime | DayTimeDuration, DayTimeDuration)
        | (Add | Subtract, YearMonthDuration, YearMonthDuration) => (kind, plain),
        // A time wraps at its local midnight.
        (Add | Subtract, Time, DayTimeDuration) if !a.has_zone && plain.min >= 0.0 && plain.max < DAY_US => {
            (kind, plain)
        }
        (Add | Subtract, Date, DayTimeDuration) => {
            (kind, a.combined(Add, offset.map(|length| (length / DAY_US).floor() * DAY_US)))
        }
        (Add | Subtract, Date | DateTime, YearMonthDuration) => {
            (kind, a.combined(Add, offset.combined(Multiply, Interval::between(28.0 * DAY_US, 31.0 * DAY_US))))
        }
        (Multiply | Divide, DayTimeDuration | YearMonthDuration, Double) => (kind, plain.widened().rounded()),
        _ => return None,
    };
    result.has_nan |= result.absolute().max > if kind == YearMonthDuration { MAX_MONTHS } else { MAX_MICROSECONDS };
    Some((kind, result))
}
