//! Interval arithmetic that rules out a `WHERE` for many tuples at once.
//!
//! The index of a hot key (`state/hot_keys/key_index.rs`) knows the smallest and largest value in each range of tuples.
//! If a form cannot hold within those extremes, the whole range is skipped. Every answer here is conservative: an
//! expression that is not understood may have any value.

use super::Form;
use super::typed_comparisons::{ConstantType, MILLION};
use crate::plan::patterns::thresholds::number_of_rank;
use crate::plan::patterns::verbatim::verbatim_texts;
use sardonyx_query::ir::cells::{ArithmeticOp, CompareOp, Constant, Expr, ExprId, Function, Type};
use sardonyx_query::library::xpath1_number::to_number;
use sardonyx_query::library::{self, AtomicType};
use smallvec::SmallVec;

/// Encloses the numeric values of a set of texts. If no text is a number, `min` is greater than `max`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Interval {
    min: f64,
    max: f64,
    has_nan: bool,
    /// Whether any of the texts has more than digits and a sign, so that a cast to an integer may fail.
    has_non_integer: bool,
    /// The value id, if all values are the same. It decides `!=` between strings.
    single_value: Option<u32>,
}

impl Interval {
    pub(crate) const EMPTY: Interval = Interval {
        min: f64::INFINITY,
        max: f64::NEG_INFINITY,
        has_nan: false,
        has_non_integer: false,
        single_value: None,
    };
    const ANY: Interval = Interval {
        min: f64::NEG_INFINITY,
        max: f64::INFINITY,
        has_nan: true,
        has_non_integer: true,
        single_value: None,
    };

    fn of(number: f64) -> Interval {
        let only_nan = Interval { has_nan: true, ..Interval::EMPTY };
        if number.is_nan() { only_nan } else { Interval { min: number, max: number, ..Interval::EMPTY } }
    }

    /// Returns the interval of the verbatim value with the id `number`. Each text is parsed by the rules of both XPath
    /// and Rust, because counts and sums are stored in Rust's notation.
    pub(crate) fn of_verbatim(value: &str, number: u32) -> Interval {
        let numbers =
            verbatim_texts(value).flat_map(|text| [to_number(text)].into_iter().chain(text.trim().parse().ok()));
        let all = numbers.map(Interval::of).reduce(Interval::union).unwrap_or(Interval::of(f64::NAN));
        let has_non_integer = verbatim_texts(value).any(|text| text.trim().parse::<i64>().is_err());
        Interval { single_value: Some(number), has_non_integer, ..all }
    }

    pub(crate) fn union(self, other: Interval) -> Interval {
        Interval {
            min: self.min.min(other.min),
            max: self.max.max(other.max),
            has_nan: self.has_nan || other.has_nan,
            has_non_integer: self.has_non_integer || other.has_non_integer,
            single_value: self.single_value.filter(|_| self.single_value == other.single_value),
        }
    }

    /// Adds a margin well above the rounding error, so that the interval also encloses the exact decimals.
    fn widened(self) -> Interval {
        let slack = |end: f64| if end.is_finite() { (1.0 + end.abs()) * 1e-12 } else { 0.0 };
        Interval { min: self.min - slack(self.min), max: self.max + slack(self.max), ..self }
    }

    fn has_numbers(self) -> bool {
        self.min <= self.max
    }

    /// Rounding is monotonic, so the results for the extremes enclose all results.
    fn combined(self, op: ArithmeticOp, other: Interval) -> Interval {
        if !self.has_numbers() || !other.has_numbers() {
            return Interval::of(f64::NAN);
        }
        let operation: fn(f64, f64) -> f64 = match op {
            _ if ![self.min, self.max, other.min, other.max].iter().all(|end| end.is_finite()) => {
                return Interval::ANY;
            }
            ArithmeticOp::Add => |a, b| a + b,
            ArithmeticOp::Subtract => |a, b| a - b,
            ArithmeticOp::Multiply => |a, b| a * b,
            ArithmeticOp::Divide if other.min > 0.0 || other.max < 0.0 => |a, b| a / b,
            _ => return Interval::ANY,
        };
        let ends = [self.min, self.max].map(|a| [other.min, other.max].map(|b| operation(a, b)));
        let none = Interval { has_nan: self.has_nan || other.has_nan, ..Interval::EMPTY };
        ends.into_iter().flatten().map(Interval::of).fold(none, Interval::union)
    }

    /// Whether the comparison holds for some number from each interval, ignoring NaN.
    fn may_compare(self, op: CompareOp, other: Interval) -> bool {
        self.has_numbers()
            && other.has_numbers()
            && match op {
                CompareOp::Less => self.min < other.max,
                CompareOp::LessEqual => self.min <= other.max,
                CompareOp::Greater => self.max > other.min,
                CompareOp::GreaterEqual => self.max >= other.min,
                CompareOp::Equal => self.min <= other.max && other.min <= self.max,
                CompareOp::NotEqual => self.min < other.max || other.min < self.max,
            }
    }
}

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

/// Evaluates a form with an interval in place of each input and each indexed constant.
struct IntervalEvaluator<'e> {
    form: &'e Form,
    inputs: &'e [Interval],
    /// The indexed constants of XPath 1.0, by slot.
    constants: SmallVec<[(u32, Interval); 2]>,
    /// The indexed numbers of XPath 3.1, by the slot of their variable.
    typed_constants: SmallVec<[(u32, Interval); 2]>,
    /// Whether a comparison that may raise an error counts as possibly true and possibly false.
    admits_unknown: bool,
}

impl Form {
    /// Returns false only if the form fails for all values within `inputs`. `bounds` has the minimum of each bound over
    /// the conditions in question: two for a number, and four for a string (`comparisons.rs`). With `admits_unknown`, a
    /// possible error gives true as well.
    pub(crate) fn may_hold(&self, inputs: &[Interval], mut bounds: &[i64], admits_unknown: bool) -> bool {
        let constants = self.comparisons.iter().map(|test| {
            let constant_bounds = bounds.split_off(..if test.is_number() { 2 } else { 4 }).unwrap_or_default();
            let numbers = |min, max: i64| Interval::of(number_of_rank(min)).union(Interval::of(number_of_rank(!max)));
            (test.slot, if let [min, max] = constant_bounds { numbers(*min, *max) } else { Interval::ANY })
        });
        let constants = constants.collect();
        let typed = self.expression.typed_comparisons.iter().zip(bounds.as_chunks().0);
        let typed = typed.filter(|(test, _)| test.constant_type == ConstantType::Number).map(|(test, [min, max])| {
            let [min, max] = [*min, !*max].map(|count| Interval::of(count as f64 / MILLION as f64));
            (test.slots[2], min.union(max))
        });
        let estimate =
            IntervalEvaluator { form: self, inputs, constants, typed_constants: typed.collect(), admits_unknown };
        !inputs.contains(&Interval::EMPTY) && estimate.may_be(self.expression.query().root, true)
    }
}

impl IntervalEvaluator<'_> {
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
                    (_, Some((input, true)), _) => self.inputs[input],
                    (_, Some((input, false)), _) => Interval { single_value: None, ..self.inputs[input] },
                    (.., Some((_, Constant::Number(number)))) => Interval::of(*number),
                    (.., Some((_, Constant::String(text)))) => Interval::of(to_number(text)),
                    _ => Interval::ANY,
                }
            }
            Expr::Arithmetic(op, a, b) => self.number(a).combined(op, self.number(b)),
            Expr::Negate(a) => Interval::of(0.0).combined(ArithmeticOp::Subtract, self.number(a)),
            Expr::Call(Function::Number, list) => argument(list),
            _ => Interval::ANY,
        }
    }

    /// Returns the interval of an XPath 3.1 subexpression, or `None` if it is not known to be numeric. `is_number` says
    /// that the context converts untyped text to a number.
    fn typed_number(&self, id: ExprId, is_number: bool) -> Option<Interval> {
        let (expression, query) = (&self.form.expression, self.form.expression.query());
        let zero = Interval::of(0.0);
        let interval = match query.expr(id) {
            Expr::Literal(..) => match expression.literal(id)? {
                (_, Constant::String(text)) => Interval::of(text.parse().ok()?),
                (_, Constant::Number(_)) => return None,
            },
            Expr::Variable(slot) => match self.typed_constants.iter().find(|(constant_slot, _)| *constant_slot == slot)
            {
                Some((_, constants)) => *constants,
                None => self.inputs[expression.untyped_input(slot).filter(|_| is_number)?],
            },
            Expr::Cast(AtomicType::Decimal | AtomicType::Double, _, a) => self.typed_number(a, true)?,
            // Only casts of inputs are handled: a computed number would be truncated, whereas a text must be an integer
            // already.
            Expr::Cast(to, _, a)
                if (to == AtomicType::Integer || to.bounds().is_some())
                    && matches!(query.expr(a), Expr::Variable(_)) =>
            {
                let values = self.typed_number(a, true)?;
                let exceeds = |(min, max)| values.min < min as f64 || values.max > max as f64;
                let may_fail = values.has_non_integer || to.bounds().is_some_and(exceeds);
                Interval { has_nan: values.has_nan || may_fail, ..values }
            }
            Expr::Calculate(op, a, b) => {
                let op = match op {
                    library::ArithmeticOp::Add => ArithmeticOp::Add,
                    library::ArithmeticOp::Subtract => ArithmeticOp::Subtract,
                    library::ArithmeticOp::Multiply => ArithmeticOp::Multiply,
                    library::ArithmeticOp::Divide => ArithmeticOp::Divide,
                    _ => return None,
                };
                self.typed_number(a, true)?.combined(op, self.typed_number(b, true)?)
            }
            Expr::Minus(a) => zero.combined(ArithmeticOp::Subtract, self.typed_number(a, true)?),
            Expr::Apply(Function::Abs, list) => {
                let argument = self.typed_number(query.list(list).next()?, true)?;
                let both = argument.union(zero.combined(ArithmeticOp::Subtract, argument));
                Interval { min: argument.min.max(-argument.max).max(0.0), ..both }
            }
            _ => return None,
        };
        Some(interval.widened())
    }

    /// Returns false only if the subexpression never evaluates to `truth`.
    fn may_be(&self, id: ExprId, truth: bool) -> bool {
        let (expression, query) = (&self.form.expression, self.form.expression.query());
        let argument = |list, truth| query.list(list).next().is_none_or(|first| self.may_be(first, truth));
        match (query.expr(id), truth) {
            (Expr::And(a, b), true) | (Expr::Or(a, b), false) => self.may_be(a, truth) && self.may_be(b, truth),
            (Expr::And(a, b), false) | (Expr::Or(a, b), true) => self.may_be(a, truth) || self.may_be(b, truth),
            (Expr::Call(Function::Not, list), _) => argument(list, !truth),
            (Expr::Call(Function::Boolean, list), _) => argument(list, truth),
            (Expr::NumberConstant(slot), true) => {
                expression.existential_at(slot).is_none_or(|comparison| self.may_be(comparison, true))
            }
            (Expr::General(op, a, b) | Expr::Value(op, a, b), _) => {
                let sides =
                    |a, b| self.typed_number(a, false).and_then(|first| Some((first, self.typed_number(b, true)?)));
                sides(a, b).or_else(|| sides(b, a).map(|(b, a)| (a, b))).is_none_or(|(a, b)| {
                    let has_nan =
                        (a.has_nan || b.has_nan) && (self.admits_unknown || truth == (op == CompareOp::NotEqual));
                    has_nan || a.may_compare(if truth { op } else { opposite(op) }, b)
                })
            }
            (Expr::Compare(op, a, b), _) => {
                let kinds = [a, b].map(|side| query.facts(side).kind());
                let (a, b) = (self.number(a), self.number(b));
                let (has_nan, wanted) = (a.has_nan || b.has_nan, if truth { op } else { opposite(op) });
                match (kinds, wanted) {
                    _ if kinds.contains(&Type::Boolean) => true,
                    // Equal strings convert to equal numbers, or both to NaN.
                    ([Type::String, Type::String], CompareOp::Equal) => {
                        a.may_compare(wanted, b) || (a.has_nan && b.has_nan)
                    }
                    ([Type::String, Type::String], CompareOp::NotEqual) => {
                        a.single_value.is_none() || a.single_value != b.single_value
                    }
                    _ => a.may_compare(wanted, b) || (has_nan && truth == (op == CompareOp::NotEqual)),
                }
            }
            _ => true,
        }
    }
}
