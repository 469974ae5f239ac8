//! Evaluates a `WHERE` with an interval in place of each input and indexed constant, for `pruning.rs`.
//!
//! Every answer is conservative: an expression that is not understood may have any value.

use super::Form;
use super::intervals::Interval;
use super::pruning::InputSummaries;
use super::typed_comparisons::{ConstantType, MILLION};
use crate::plan::patterns::thresholds::number_of_rank;
use sardonyx_query::ir::cells::{ArithmeticOp, CompareOp, Constant, Expr, ExprId, Function, Type};
use sardonyx_query::library::AtomicType::{self, Date, DateTime, DayTimeDuration, Double, Time, YearMonthDuration};
use sardonyx_query::library::{self, xpath1_number::to_number};
use smallvec::SmallVec;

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

pub(super) struct IntervalEvaluator<'e, 's> {
    form: &'e Form,
    inputs: &'e InputSummaries<'s>,
    /// The indexed constants of XPath 1.0, by slot.
    constants: SmallVec<[(u32, Interval); 2]>,
    /// The indexed constants of XPath 3.1, by the slot of their variable.
    typed_constants: SmallVec<[(u32, Estimate); 2]>,
}

impl<'e, 's> IntervalEvaluator<'e, 's> {
    /// [`Form::may_hold`] describes `bounds`.
    pub(super) fn new(form: &'e Form, inputs: &'e InputSummaries<'s>, mut bounds: &[i64]) -> Self {
        let constants = form.comparisons.iter().map(|test| {
            let constant_bounds = bounds.split_off(..if test.is_number() { 2 } else { 4 }).unwrap_or_default();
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
        IntervalEvaluator { form, inputs, constants, typed_constants: typed.collect() }
    }

    fn input_as(&self, input: usize, kind: AtomicType) -> Option<Interval> {
        self.inputs.summaries[input].interval.read_as(kind)
    }

    /// Returns the interval of an XPath 1.0 subexpression.
    fn number(&self, id: ExprId) -> Interval {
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

    /// Estimates an XPath 3.1 subexpression, or returns `None` if it is not understood. `context` is the type to which
    /// untyped text is converted there.
    fn typed(&self, id: ExprId, context: Option<AtomicType>) -> Option<Estimate> {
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
                let (kind, values) = self.one_of([yes, no], context)?;
                (kind, Interval { has_nan: true, ..values })
            }
            Expr::Apply(Function::Min | Function::Max, list) => {
                let Expr::Sequence(items) = query.expr(query.list(list).next()?) else { return None };
                self.one_of(query.list(items), Some(Double))?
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
    fn one_of(&self, choices: impl IntoIterator<Item = ExprId>, context: Option<AtomicType>) -> Option<Estimate> {
        let mut estimates = choices.into_iter().map(|choice| self.typed(choice, context));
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
                    has_nan || a.may_compare(if truth { op } else { opposite(op) }, b)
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
                    _ => (has_nan && truth == (op == CompareOp::NotEqual)) || a.may_compare(wanted, b),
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
