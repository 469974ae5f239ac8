//! Interval arithmetic: whether a condition can hold for any of many tuples, given only the extremes of their values.

use super::Form;
use super::typed::{MILLION, Unit};
use crate::plan::thresholds::number_of_rank;
use crate::plan::whole::whole_texts;
use sardonyx_query::ir::cells::{ArithmeticOp, CompareOp, Constant, Expr, ExprId, Function, Type};
use sardonyx_query::library::xpath1_number::to_number;
use sardonyx_query::library::{self, AtomicType};
use smallvec::SmallVec;

/// What some values may be as numbers.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Interval {
    /// The least and the greatest number; the other way round if there is none.
    least: f64,
    greatest: f64,
    has_nan: bool,
    /// Whether any of the texts has more than digits and a sign, so that a cast to an integer may fail.
    has_non_integer: bool,
    /// The number of the one whole value that all of them are, if they are one.
    only: Option<u32>,
}

impl Interval {
    /// No value at all.
    pub(crate) const EMPTY: Interval = Interval {
        least: f64::INFINITY,
        greatest: f64::NEG_INFINITY,
        has_nan: false,
        has_non_integer: false,
        only: None,
    };
    const ANY: Interval = Interval {
        least: f64::NEG_INFINITY,
        greatest: f64::INFINITY,
        has_nan: true,
        has_non_integer: true,
        only: None,
    };

    fn of(number: f64) -> Interval {
        let only_nan = Interval { has_nan: true, ..Interval::EMPTY };
        if number.is_nan() { only_nan } else { Interval { least: number, greatest: number, ..Interval::EMPTY } }
    }

    /// The interval of the whole value with a number. Counts and sums are written as Rust writes numbers.
    pub(crate) fn of_whole(value: &str, number: u32) -> Interval {
        let numbers = whole_texts(value).flat_map(|text| [to_number(text)].into_iter().chain(text.trim().parse().ok()));
        let all = numbers.map(Interval::of).reduce(Interval::with).unwrap_or(Interval::of(f64::NAN));
        let has_non_integer = whole_texts(value).any(|text| text.trim().parse::<i64>().is_err());
        Interval { only: Some(number), has_non_integer, ..all }
    }

    /// The interval of the values of both.
    pub(crate) fn with(self, other: Interval) -> Interval {
        Interval {
            least: self.least.min(other.least),
            greatest: self.greatest.max(other.greatest),
            has_nan: self.has_nan || other.has_nan,
            has_non_integer: self.has_non_integer || other.has_non_integer,
            only: self.only.filter(|_| self.only == other.only),
        }
    }

    /// The interval that also has the exact decimals of which these numbers are the rounded values.
    fn widened(self) -> Interval {
        let slack = |end: f64| if end.is_finite() { (1.0 + end.abs()) * 1e-12 } else { 0.0 };
        Interval { least: self.least - slack(self.least), greatest: self.greatest + slack(self.greatest), ..self }
    }

    fn has_numbers(self) -> bool {
        self.least <= self.greatest
    }

    /// Rounding is monotonic, so the results for the extremes enclose all results.
    fn combined(self, op: ArithmeticOp, other: Interval) -> Interval {
        if !self.has_numbers() || !other.has_numbers() {
            return Interval::of(f64::NAN);
        }
        let operation: fn(f64, f64) -> f64 = match op {
            _ if ![self.least, self.greatest, other.least, other.greatest].iter().all(|end| end.is_finite()) => {
                return Interval::ANY;
            }
            ArithmeticOp::Add => |a, b| a + b,
            ArithmeticOp::Subtract => |a, b| a - b,
            ArithmeticOp::Multiply => |a, b| a * b,
            ArithmeticOp::Divide if other.least > 0.0 || other.greatest < 0.0 => |a, b| a / b,
            _ => return Interval::ANY,
        };
        let ends = [self.least, self.greatest].map(|a| [other.least, other.greatest].map(|b| operation(a, b)));
        let none = Interval { has_nan: self.has_nan || other.has_nan, ..Interval::EMPTY };
        ends.into_iter().flatten().map(Interval::of).fold(none, Interval::with)
    }

    /// Whether a comparison holds for any two numbers, NaN aside.
    fn may_be(self, op: CompareOp, other: Interval) -> bool {
        self.has_numbers()
            && other.has_numbers()
            && match op {
                CompareOp::Less => self.least < other.greatest,
                CompareOp::LessEqual => self.least <= other.greatest,
                CompareOp::Greater => self.greatest > other.least,
                CompareOp::GreaterEqual => self.greatest >= other.least,
                CompareOp::Equal => self.least <= other.greatest && other.least <= self.greatest,
                CompareOp::NotEqual => self.least < other.greatest || other.least < self.greatest,
            }
    }
}

/// The comparison that holds for two numbers, NaN aside, if another does not.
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

/// A form with an interval for each of its inputs and searched constants.
struct Estimate<'e> {
    form: &'e Form,
    inputs: &'e [Interval],
    /// By slot.
    searched: SmallVec<[(u32, Interval); 2]>,
    /// The searched numbers of typed tests, by the slot of their variable.
    typed: SmallVec<[(u32, Interval); 2]>,
    /// Whether a comparison that may be unknown counts as having either truth value.
    admits_unknown: bool,
}

impl Form {
    /// False only if the form holds for no values within the intervals of its inputs. `bounds` has the least of each
    /// [bound](super::Condition::bounds) of the conditions in question. With `admits_unknown`, it is not unknown either.
    pub(crate) fn may_hold(&self, inputs: &[Interval], mut bounds: &[i64], admits_unknown: bool) -> bool {
        let searched = self.tests.iter().map(|test| {
            let own = bounds.split_off(..if test.is_number() { 2 } else { 4 }).unwrap_or_default();
            let numbers =
                |least, most: i64| Interval::of(number_of_rank(least)).with(Interval::of(number_of_rank(!most)));
            (test.slot, if let [least, most] = own { numbers(*least, *most) } else { Interval::ANY })
        });
        let searched = searched.collect();
        let typed = self.expression.typed_tests.iter().zip(bounds.as_chunks().0);
        let typed = typed.filter(|(test, _)| test.unit == Unit::Number).map(|(test, [least, most])| {
            let [least, most] = [*least, !*most].map(|count| Interval::of(count as f64 / MILLION as f64));
            (test.slots[2], least.with(most))
        });
        let estimate = Estimate { form: self, inputs, searched, typed: typed.collect(), admits_unknown };
        !inputs.contains(&Interval::EMPTY) && estimate.may_be(self.expression.query().root, true)
    }
}

impl Estimate<'_> {
    fn number(&self, id: ExprId) -> Interval {
        let (expression, query) = (&self.form.expression, self.form.expression.query());
        let argument = |list| query.list(list).next().map_or(Interval::ANY, |own| self.number(own));
        match query.expr(id) {
            Expr::NumberConstant(slot) | Expr::StringConstant(slot) => {
                let searched = self.searched.iter().find(|(own, _)| *own == slot).map(|(_, interval)| *interval);
                match (searched, expression.input_at(slot), expression.literal(id)) {
                    (Some(interval), ..) => interval,
                    (_, Some((input, true)), _) => self.inputs[input],
                    (_, Some((input, false)), _) => Interval { only: None, ..self.inputs[input] },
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

    /// What a subexpression in `xpath3` may be, if it gives only numbers. `is_number`: an untyped value is read as one.
    fn typed_number(&self, id: ExprId, is_number: bool) -> Option<Interval> {
        let (expression, query) = (&self.form.expression, self.form.expression.query());
        let zero = Interval::of(0.0);
        let interval = match query.expr(id) {
            Expr::Literal(..) => match expression.literal(id)? {
                (_, Constant::String(text)) => Interval::of(text.parse().ok()?),
                (_, Constant::Number(_)) => return None,
            },
            Expr::Variable(slot) => match self.typed.iter().find(|(own, _)| *own == slot) {
                Some((_, searched)) => *searched,
                None => self.inputs[expression.untyped_input(slot).filter(|_| is_number)?],
            },
            Expr::Cast(AtomicType::Decimal | AtomicType::Double, _, a) => self.typed_number(a, true)?,
            // A number would be cut, but a text must be a whole number.
            Expr::Cast(to, _, a)
                if (to == AtomicType::Integer || to.bounds().is_some())
                    && matches!(query.expr(a), Expr::Variable(_)) =>
            {
                let values = self.typed_number(a, true)?;
                let exceeds = |(least, most)| values.least < least as f64 || values.greatest > most as f64;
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
                let own = self.typed_number(query.list(list).next()?, true)?;
                let both = own.with(zero.combined(ArithmeticOp::Subtract, own));
                Interval { least: own.least.max(-own.greatest).max(0.0), ..both }
            }
            _ => return None,
        };
        Some(interval.widened())
    }

    /// False only if a subexpression never has a truth value.
    fn may_be(&self, id: ExprId, truth: bool) -> bool {
        let (expression, query) = (&self.form.expression, self.form.expression.query());
        let argument = |list, truth| query.list(list).next().is_none_or(|own| self.may_be(own, truth));
        match (query.expr(id), truth) {
            (Expr::And(a, b), true) | (Expr::Or(a, b), false) => self.may_be(a, truth) && self.may_be(b, truth),
            (Expr::And(a, b), false) | (Expr::Or(a, b), true) => self.may_be(a, truth) || self.may_be(b, truth),
            (Expr::Call(Function::Not, list), _) => argument(list, !truth),
            (Expr::Call(Function::Boolean, list), _) => argument(list, truth),
            (Expr::NumberConstant(slot), true) => {
                expression.existential_at(slot).is_none_or(|own| self.may_be(own, true))
            }
            (Expr::General(op, a, b) | Expr::Value(op, a, b), _) => {
                let sides = |a, b| self.typed_number(a, false).and_then(|own| Some((own, self.typed_number(b, true)?)));
                sides(a, b).or_else(|| sides(b, a).map(|(b, a)| (a, b))).is_none_or(|(a, b)| {
                    let has_nan =
                        (a.has_nan || b.has_nan) && (self.admits_unknown || truth == (op == CompareOp::NotEqual));
                    has_nan || a.may_be(if truth { op } else { opposite(op) }, b)
                })
            }
            (Expr::Compare(op, a, b), _) => {
                let kinds = [a, b].map(|side| query.facts(side).kind());
                let (a, b) = (self.number(a), self.number(b));
                let (has_nan, wanted) = (a.has_nan || b.has_nan, if truth { op } else { opposite(op) });
                match (kinds, wanted) {
                    _ if kinds.contains(&Type::Boolean) => true,
                    // Equal strings are equal numbers, or both are none.
                    ([Type::String, Type::String], CompareOp::Equal) => a.may_be(wanted, b) || (a.has_nan && b.has_nan),
                    ([Type::String, Type::String], CompareOp::NotEqual) => a.only.is_none() || a.only != b.only,
                    _ => a.may_be(wanted, b) || (has_nan && truth == (op == CompareOp::NotEqual)),
                }
            }
            _ => true,
        }
    }
}
