//! Comparisons whose constants can be searched.
//!
//! For one choice of nodes, the constants with which such a comparison holds are an interval. Each constant has an
//! integer *rank* that keeps the order of numbers, so the queries that pass are those whose ranks lie in the interval.
//! As for [thresholds](crate::plan::thresholds), that is said by measures that have to reach bounds: the interval's end
//! reaches the rank, and the complement of its start reaches the rank's complement.

use super::expression::{Expression, Run};
use super::{Coordinates, Searched};
use crate::plan::thresholds::{number_of_rank, rank_of_number};
use blake2::digest::consts::U16;
use blake2::{Blake2b, Digest};
use sardonyx_query::eval::compare_numbers;
use sardonyx_query::ir::cells::{ArithmeticOp, CompareOp, Constant, Expr, ExprId, Type};
use std::ops::RangeInclusive;

/// A conjunct that compares a value with something that has a searched constant.
#[derive(Debug)]
pub(super) struct Test {
    value: ExprId,
    op: CompareOp,
    other: Other,
    /// The slot of the constant.
    pub(super) slot: u32,
}

/// What the value is compared with.
#[derive(Debug)]
enum Other {
    /// `s - p > 5`
    Number,
    /// `q = 'closed'`
    String,
    /// `s > p * 1.1`, `s > p + 5` or `s > p - 5`: the operator, and the operand that is not the constant.
    Scaled(ArithmeticOp, ExprId),
}

impl Searched {
    /// Adds the bounds that it is.
    pub(super) fn add_bounds(&self, bounds: &mut Coordinates) {
        match self {
            Searched::Number(bits) => {
                let rank = rank_of_number(f64::from_bits(*bits));
                bounds.extend([rank, !rank]);
            }
            Searched::Millionths(count) => bounds.extend([*count, !*count]),
            Searched::String(text) => bounds.extend(coordinates_of(text)),
        }
    }
}

/// A string has two ranks: the halves of 128 bits of BLAKE2b.
fn coordinates_of(text: &str) -> [i64; 4] {
    let hash = i128::from_le_bytes(Blake2b::<U16>::digest(text.as_bytes()).into());
    let (high, low) = ((hash >> 64) as i64, hash as i64);
    [high, !high, low, !low]
}

impl Test {
    /// A conjunct as a test, if it has a constant that can be searched.
    pub(super) fn of(expression: &Expression, conjunct: ExprId) -> Option<Test> {
        let Expr::Compare(op, a, b) = expression.query().expr(conjunct) else { return None };
        let ways = [(a, op, b), (b, op.mirrored(), a)];
        let plain = ways.iter().find_map(|&(value, op, other)| Test::plain(expression, value, op, other));
        plain.or_else(|| ways.iter().find_map(|&(value, op, other)| Test::scaled(expression, value, op, other)))
    }

    fn plain(expression: &Expression, value: ExprId, op: CompareOp, other: ExprId) -> Option<Test> {
        let (slot, constant) = expression.literal(other)?;
        let other = match (expression.query().facts(value).kind(), op, constant) {
            (Type::Boolean, ..) | (_, CompareOp::NotEqual, _) => return None,
            (_, _, Constant::Number(_)) => Other::Number,
            (Type::String, CompareOp::Equal, Constant::String(_)) => Other::String,
            _ => return None,
        };
        Some(Test { value, op, other, slot })
    }

    fn scaled(expression: &Expression, value: ExprId, op: CompareOp, other: ExprId) -> Option<Test> {
        let Expr::Arithmetic(scaling, a, b) = expression.query().expr(other) else { return None };
        let finite = |id: ExprId| match expression.literal(id)? {
            (slot, Constant::Number(number)) if number.is_finite() && *number != 0.0 => Some(slot),
            _ => None,
        };
        let (operand, slot) = match (scaling, finite(a), finite(b)) {
            (ArithmeticOp::Add | ArithmeticOp::Subtract | ArithmeticOp::Multiply, _, Some(slot)) => (a, slot),
            (ArithmeticOp::Add | ArithmeticOp::Multiply, Some(slot), _) => (b, slot),
            _ => return None,
        };
        let is_order = !matches!(op, CompareOp::Equal | CompareOp::NotEqual);
        is_order.then_some(Test { value, op, other: Other::Scaled(scaling, operand), slot })
    }

    /// Whether its constant is a number.
    pub(super) fn is_number(&self) -> bool {
        !matches!(self.other, Other::String)
    }

    /// Adds its measures, unless it holds with no constant; None if evaluating costs too much.
    pub(super) fn add_measures(&self, run: &mut Run<'_>, measures: &mut Coordinates) -> Option<bool> {
        let ranks = match self.other {
            Other::Number => passing_numbers(run.number(self.value)?, self.op),
            Other::Scaled(scaling, operand) => {
                passing_scales(run.number(self.value)?, self.op, scaling, run.number(operand)?)
            }
            Other::String => {
                measures.extend(coordinates_of(&run.string(self.value)?));
                return Some(true);
            }
        };
        measures.extend(ranks.iter().flat_map(|ranks| [*ranks.end(), !*ranks.start()]));
        Some(ranks.is_some())
    }
}

/// The ranks of the constants for which `value op constant` holds.
fn passing_numbers(value: f64, op: CompareOp) -> Option<RangeInclusive<i64>> {
    let rank = (!value.is_nan()).then(|| rank_of_number(value))?;
    Some(match op {
        CompareOp::Greater => i64::MIN..=rank - 1,
        CompareOp::GreaterEqual => i64::MIN..=rank,
        CompareOp::Less => rank + 1..=i64::MAX,
        CompareOp::LessEqual => rank..=i64::MAX,
        CompareOp::Equal | CompareOp::NotEqual => rank..=rank,
    })
}

/// The ranks of the constants for which `value op (operand scaling constant)` holds. Solving for the constant would
/// round otherwise than the condition does. Rounding keeps the order, however, so bisection finds where the outcome turns.
fn passing_scales(value: f64, op: CompareOp, scaling: ArithmeticOp, operand: f64) -> Option<RangeInclusive<i64>> {
    let holds = |rank: i64| {
        // No searched constant is zero or infinite. Their products may be no numbers, which are out of order.
        let constant = number_of_rank(if matches!(rank, -1 | 0) { 1 } else { rank });
        let scaled = match scaling {
            ArithmeticOp::Add => operand + constant,
            ArithmeticOp::Subtract => operand - constant,
            _ => operand * constant,
        };
        compare_numbers(op, value, scaled)
    };
    let (first, last) = (rank_of_number(f64::MIN), rank_of_number(f64::MAX));
    let holds_at_first = holds(first);
    if holds_at_first == holds(last) {
        return holds_at_first.then_some(first..=last);
    }
    let (mut low, mut high) = (first, last);
    while low + 1 < high {
        let middle = low.midpoint(high);
        if holds(middle) == holds_at_first { low = middle } else { high = middle }
    }
    Some(if holds_at_first { first..=low } else { high..=last })
}
