//! XPath 3.1 comparisons in a `WHERE` whose constants are indexed, as `comparisons.rs` does for XPath 1.0.
//!
//! An indexed constant is a whole number of *millionths*: of 1 for a number, and of a second for a duration or a date.
//! The constants that satisfy a comparison form an interval. Floating-point arithmetic guesses the end of that
//! interval, and the real evaluator then finds the exact end nearby, so decimal and date arithmetic keep their exact
//! rules.

use super::Coordinates;
use super::expression::Evaluation;
use sardonyx_query::eval::Evaluator;
use sardonyx_query::ir::cells::{Constant, Expr, ExprId, NumberType, Query};
use sardonyx_query::library::number::parse_decimal;
use sardonyx_query::library::{ArithmeticOp, Atomic, AtomicType, Duration, Item, Moment, Sequence, cast, single};
use smallvec::SmallVec;
use std::ops::RangeInclusive;

pub(super) const MILLION: i64 = 1_000_000;
/// The largest magnitude of an indexed constant.
const MAX_MILLIONTHS: i64 = 1 << 61;
const MAX_MONTHS: i128 = 1 << 20;
/// The range around the guess grows by this factor until it contains the end of the interval.
const GROWTH: i64 = 256;
const CONSTANT_COST_LIMIT: u64 = 1_000;

/// The type of an indexed constant. The names of the variants are part of stable names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ConstantType {
    /// An `xs:integer` or `xs:decimal`.
    Number,
    /// An `xs:dayTimeDuration`.
    Duration,
    /// An `xs:date`, which compares as its first instant does.
    Date,
    /// An `xs:dateTime`.
    DateTime,
    /// An `xs:time`.
    Time,
    /// An `xs:yearMonthDuration`, of which a month counts as one millionth.
    Months,
}

impl ConstantType {
    /// `Double` stands for all numbers.
    pub(super) fn atomic_type(self) -> AtomicType {
        match self {
            ConstantType::Number => AtomicType::Double,
            ConstantType::Duration => AtomicType::DayTimeDuration,
            ConstantType::Date => AtomicType::Date,
            ConstantType::DateTime => AtomicType::DateTime,
            ConstantType::Time => AtomicType::Time,
            ConstantType::Months => AtomicType::YearMonthDuration,
        }
    }

    /// Whether only terms index such constants. Indexing them in whole conditions would change stable names.
    pub(super) fn is_only_for_terms(self) -> bool {
        matches!(self, ConstantType::Time | ConstantType::Months)
    }

    /// Returns the type and millionths of a literal, or of a cast of a literal. Returns `None` if that would not be
    /// exact.
    pub(super) fn of_constant(query: Query<'_>, constants: &[Constant]) -> Option<(ConstantType, i64)> {
        let is_literal = |id| matches!(query.expr(id), Expr::Literal(..) | Expr::StringConstant(_));
        match query.expr(query.root) {
            Expr::Literal(NumberType::Integer | NumberType::Decimal, _) => {}
            Expr::Cast(_, _, operand) if is_literal(operand) => {}
            _ => return None,
        }
        let constants: Vec<_> = constants.iter().map(Constant::as_ref).collect();
        let items =
            Evaluator::without_document(CONSTANT_COST_LIMIT).items_at(query, query.root, &constants, &Item::Node(0));
        let [Item::Atomic(value)] = &items.ok()??[..] else { return None };
        let (unit, billionths) = match value {
            Atomic::Integer(number) => (ConstantType::Number, i128::from(*number) * 1_000_000_000),
            Atomic::Decimal(number) => {
                (ConstantType::Number, number.mantissa().checked_mul(10_i128.pow(9_u32.checked_sub(number.scale())?))?)
            }
            Atomic::DayTimeDuration(duration) => (ConstantType::Duration, duration.nanoseconds()),
            Atomic::Date(moment) => (ConstantType::Date, moment.instant()),
            Atomic::DateTime(moment) => (ConstantType::DateTime, moment.instant()),
            Atomic::Time(moment) => (ConstantType::Time, moment.instant()),
            Atomic::YearMonthDuration(duration) if duration.months().abs() < MAX_MONTHS => {
                (ConstantType::Months, duration.months() * 1000)
            }
            _ => return None,
        };
        let millionths = i64::try_from(billionths / 1000).ok()?;
        (billionths % 1000 == 0 && millionths.abs() <= MAX_MILLIONTHS).then_some((unit, millionths))
    }

    fn value(self, millionths: i64) -> Option<Atomic<'static>> {
        Some(match self {
            ConstantType::Number => {
                let (sign, size) = (if millionths < 0 { "-" } else { "" }, millionths.abs());
                parse_decimal(&format!("{sign}{}.{:06}", size / MILLION, size % MILLION)).ok()?
            }
            ConstantType::Duration => Atomic::DayTimeDuration(Duration::new(0, i128::from(millionths) * 1000).ok()?),
            ConstantType::Date => Atomic::Date(Moment::from_microseconds(millionths)),
            ConstantType::DateTime => Atomic::DateTime(Moment::from_microseconds(millionths)),
            ConstantType::Time => Atomic::Time(Moment::from_microseconds(millionths)),
            ConstantType::Months => {
                Atomic::YearMonthDuration(Duration::new(i128::from(millionths).clamp(-MAX_MONTHS, MAX_MONTHS), 0).ok()?)
            }
        })
    }
}

/// A conjunct `value op constant` or, if `scaled` is set, `value op (operand scaling constant)`.
#[derive(Debug)]
pub(super) struct TypedComparison {
    pub(super) conjunct: ExprId,
    pub(super) value: ExprId,
    pub(super) scaled: Option<(ArithmeticOp, ExprId)>,
    pub(super) constant_type: ConstantType,
    /// The slots of three variables: 0 for the value, 1 for the operand, and 2 for the constant.
    pub(super) slots: [u32; 3],
    /// Comparisons of those variables that are monotonic in the constant, and must all hold. `=` becomes `>=` and `<=`.
    pub(super) probes: SmallVec<ExprId, 2>,
}

impl TypedComparison {
    /// The constant's type, as an addition to the canonical text of the form.
    pub(super) fn text(&self) -> String {
        format!("${} is a searched {:?}", self.slots[2], self.constant_type)
    }

    /// Appends the two measures for one pair, and returns whether any constant satisfies the comparison. Returns `None`
    /// if the budget runs out.
    pub(super) fn add_measures(&self, evaluation: &mut Evaluation<'_>, measures: &mut Coordinates) -> Option<bool> {
        let Some(value) = evaluation.items(self.value)? else { return Some(false) };
        let (mut guess, mut has_empty_side) = (approximate(&value), value.is_empty());
        evaluation.bind(self.slots[0], Ok(value));
        if let Some((scaling, operand)) = self.scaled {
            let Some(operand) = evaluation.items(operand)? else {
                return Some(false);
            };
            guess = match scaling {
                _ if self.constant_type == ConstantType::Months => 0.0,
                ArithmeticOp::Add => guess - approximate(&operand),
                ArithmeticOp::Subtract => approximate(&operand) - guess,
                _ => guess / approximate(&operand),
            };
            has_empty_side |= operand.is_empty();
            evaluation.bind(self.slots[1], Ok(operand));
        }
        if has_empty_side {
            // No constant passes, but an error on the other side makes the comparison unknown rather than false.
            evaluation.bind(self.slots[2], Ok(single(self.constant_type.value(1)?)));
            return evaluation.truth(self.probes[0]).map(|_| false);
        }
        let guess = ((guess * MILLION as f64) as i64).clamp(-MAX_MILLIONTHS, MAX_MILLIONTHS);
        let (mut first, mut last) = (-MAX_MILLIONTHS, MAX_MILLIONTHS);
        for probe in &self.probes {
            let passing = passing_range(guess, |millionths| {
                // A scaling constant is never zero, since zero times infinity would break the order.
                let constant =
                    self.constant_type.value(if self.scaled.is_some() && millionths == 0 { 1 } else { millionths })?;
                evaluation.bind(self.slots[2], Ok(single(constant)));
                evaluation.truth(*probe)
            })?;
            let Some(passing) = passing else { return Some(false) };
            (first, last) = (first.max(*passing.start()), last.min(*passing.end()));
        }
        measures.extend([last, !first]);
        Some(first <= last)
    }
}

/// Returns the first item as a number or in seconds, or else NaN.
fn approximate(items: &Sequence<'_>) -> f64 {
    match items.first() {
        Some(Item::Atomic(Atomic::DayTimeDuration(duration))) => duration.nanoseconds() as f64 / 1e9,
        Some(Item::Atomic(Atomic::Date(moment) | Atomic::DateTime(moment) | Atomic::Time(moment))) => {
            moment.instant() as f64 / 1e9
        }
        Some(Item::Atomic(value)) => match cast(value, AtomicType::Double) {
            Ok(Atomic::Double(number)) => number,
            _ => f64::NAN,
        },
        _ => f64::NAN,
    }
}

/// Finds the range in which a monotonic predicate holds, by galloping outwards from `guess` and then bisecting. Returns
/// `Some(None)` for an empty range, and `None` if `holds` gives up.
fn passing_range(guess: i64, mut holds: impl FnMut(i64) -> Option<bool>) -> Option<Option<RangeInclusive<i64>>> {
    let mut radius = 1_i64;
    let (mut low, mut high, holds_below) = loop {
        let (low, high) =
            (guess.saturating_sub(radius).max(-MAX_MILLIONTHS), guess.saturating_add(radius).min(MAX_MILLIONTHS));
        let holds_below = holds(low)?;
        if holds_below != holds(high)? {
            break (low, high, holds_below);
        }
        if (low, high) == (-MAX_MILLIONTHS, MAX_MILLIONTHS) {
            return Some(holds_below.then_some(low..=high));
        }
        radius = radius.saturating_mul(GROWTH);
    };
    while low + 1 < high {
        let middle = low.midpoint(high);
        if holds(middle)? == holds_below { low = middle } else { high = middle }
    }
    Some(Some(if holds_below { -MAX_MILLIONTHS..=low } else { high..=MAX_MILLIONTHS }))
}
