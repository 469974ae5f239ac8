//! Comparisons in `xpath3` whose constants can be searched, as [those of XPath 1.0](super::comparisons) are.
//!
//! A searched constant is a whole number of millionths: of one, or of a second. The constants with which a comparison holds
//! are an interval. Floating-point arithmetic guesses its end, and evaluating the comparison finds the exact end nearby.

use super::Coordinates;
use super::expression::Run;
use sardonyx_query::eval::Evaluator;
use sardonyx_query::ir::cells::{Constant, Expr, ExprId, NumberType, Query};
use sardonyx_query::library::number::parse_decimal;
use sardonyx_query::library::{ArithmeticOp, Atomic, AtomicType, Duration, Item, Moment, Sequence, cast, single};
use smallvec::SmallVec;
use std::ops::RangeInclusive;

pub(super) const MILLION: i64 = 1_000_000;
/// No searched constant has more millionths, whatever its sign.
const MOST: i64 = 1 << 61;
/// The range around the guess grows by this factor until it has the end.
const GROWTH: i64 = 256;
/// What evaluating a constant may cost.
const CONSTANT_COST: u64 = 1_000;

/// What a searched constant is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Unit {
    /// An `xs:integer` or `xs:decimal`.
    Number,
    /// An `xs:dayTimeDuration`.
    Duration,
    /// An `xs:date`, which compares as its first instant does.
    Date,
    /// An `xs:dateTime`.
    DateTime,
}

impl Unit {
    /// The unit and the millionths of an expression that is a literal, or the cast of a literal, if it can be searched.
    pub(super) fn of_constant(query: Query<'_>, constants: &[Constant]) -> Option<(Unit, i64)> {
        let is_literal = |id| matches!(query.expr(id), Expr::Literal(..) | Expr::StringConstant(_));
        match query.expr(query.root) {
            Expr::Literal(NumberType::Integer | NumberType::Decimal, _) => {}
            Expr::Cast(_, _, operand) if is_literal(operand) => {}
            _ => return None,
        }
        let constants: Vec<_> = constants.iter().map(Constant::as_ref).collect();
        let items = Evaluator::without_document(CONSTANT_COST).items_at(query, query.root, &constants, &Item::Node(0));
        let [Item::Atomic(value)] = &items.ok()??[..] else { return None };
        let (unit, billionths) = match value {
            Atomic::Integer(number) => (Unit::Number, i128::from(*number) * 1_000_000_000),
            Atomic::Decimal(number) => {
                (Unit::Number, number.mantissa().checked_mul(10_i128.pow(9_u32.checked_sub(number.scale())?))?)
            }
            Atomic::DayTimeDuration(duration) => (Unit::Duration, duration.nanoseconds()),
            Atomic::Date(moment) => (Unit::Date, moment.instant()),
            Atomic::DateTime(moment) => (Unit::DateTime, moment.instant()),
            _ => return None,
        };
        let millionths = i64::try_from(billionths / 1000).ok()?;
        (billionths % 1000 == 0 && millionths.abs() <= MOST).then_some((unit, millionths))
    }

    /// The constant that has so many millionths.
    fn value(self, millionths: i64) -> Option<Atomic<'static>> {
        Some(match self {
            Unit::Number => {
                let (sign, size) = (if millionths < 0 { "-" } else { "" }, millionths.abs());
                parse_decimal(&format!("{sign}{}.{:06}", size / MILLION, size % MILLION)).ok()?
            }
            Unit::Duration => Atomic::DayTimeDuration(Duration::new(0, i128::from(millionths) * 1000).ok()?),
            Unit::Date => Atomic::Date(Moment::from_microseconds(millionths)),
            Unit::DateTime => Atomic::DateTime(Moment::from_microseconds(millionths)),
        })
    }
}

/// A conjunct that compares a value with a searched constant, or with an operand that the constant scales.
#[derive(Debug)]
pub(super) struct TypedTest {
    pub(super) conjunct: ExprId,
    pub(super) value: ExprId,
    pub(super) scaled: Option<(ArithmeticOp, ExprId)>,
    pub(super) unit: Unit,
    /// The variables that take the value, the operand and the constant.
    pub(super) slots: [u32; 3],
    /// Comparisons of these variables, each monotonic in the constant. The conjunct holds where all of them do.
    pub(super) probes: SmallVec<[ExprId; 2]>,
}

impl TypedTest {
    /// What the text of its conjunct does not show.
    pub(super) fn text(&self) -> String {
        format!("${} is a searched {:?}", self.slots[2], self.unit)
    }

    /// Adds its measures, unless it holds with no constant; None if evaluating costs too much.
    pub(super) fn add_measures(&self, run: &mut Run<'_>, measures: &mut Coordinates) -> Option<bool> {
        let Some(value) = run.items(self.value)?.filter(|items| !items.is_empty()) else { return Some(false) };
        let mut guess = roughly(&value);
        run.bind(self.slots[0], Ok(value));
        if let Some((scaling, operand)) = self.scaled {
            let Some(operand) = run.items(operand)?.filter(|items| !items.is_empty()) else { return Some(false) };
            guess = match scaling {
                ArithmeticOp::Add => guess - roughly(&operand),
                ArithmeticOp::Subtract => roughly(&operand) - guess,
                _ => guess / roughly(&operand),
            };
            run.bind(self.slots[1], Ok(operand));
        }
        let guess = ((guess * MILLION as f64) as i64).clamp(-MOST, MOST);
        let (mut first, mut last) = (-MOST, MOST);
        for probe in &self.probes {
            let passing = passing(guess, |millionths| {
                // No constant that scales is zero, whose product with an infinity would be out of order.
                let constant =
                    self.unit.value(if self.scaled.is_some() && millionths == 0 { 1 } else { millionths })?;
                run.bind(self.slots[2], Ok(single(constant)));
                run.truth(*probe)
            })?;
            let Some(passing) = passing else { return Some(false) };
            (first, last) = (first.max(*passing.start()), last.min(*passing.end()));
        }
        measures.extend([last, !first]);
        Some(first <= last)
    }
}

/// The first item as a number or in seconds; NaN if it is neither.
fn roughly(items: &Sequence<'_>) -> f64 {
    match items.first() {
        Some(Item::Atomic(Atomic::DayTimeDuration(duration))) => duration.nanoseconds() as f64 / 1e9,
        Some(Item::Atomic(Atomic::Date(moment) | Atomic::DateTime(moment))) => moment.instant() as f64 / 1e9,
        Some(Item::Atomic(value)) => match cast(value, AtomicType::Double) {
            Ok(Atomic::Double(number)) => number,
            _ => f64::NAN,
        },
        _ => f64::NAN,
    }
}

/// The millionths at which a monotonic condition holds, if there are any; the outer None if evaluating it gives up.
fn passing(guess: i64, mut holds: impl FnMut(i64) -> Option<bool>) -> Option<Option<RangeInclusive<i64>>> {
    let mut reach = 1_i64;
    let (mut low, mut high, holds_below) = loop {
        let (low, high) = (guess.saturating_sub(reach).max(-MOST), guess.saturating_add(reach).min(MOST));
        let holds_below = holds(low)?;
        if holds_below != holds(high)? {
            break (low, high, holds_below);
        }
        if (low, high) == (-MOST, MOST) {
            return Some(holds_below.then_some(low..=high));
        }
        reach = reach.saturating_mul(GROWTH);
    };
    while low + 1 < high {
        let middle = low.midpoint(high);
        if holds(middle)? == holds_below { low = middle } else { high = middle }
    }
    Some(Some(if holds_below { -MOST..=low } else { high..=MOST }))
}
