//! XPath 1.0 comparisons in a `WHERE` whose constants are indexed, such as `new - old > 5`.
//!
//! For one pair, the constants that satisfy such a comparison form an interval. Each constant has an integer *rank*
//! that preserves the order of numbers. The test `start <= rank <= end` is written as the two threshold tests
//! `end >= rank` and `!start >= !rank`, where `!` is the bitwise complement. So a constant gives two bounds, a pair
//! gives two measures, and the index for the thresholds of blocks finds the satisfied queries.

use super::expression::{Evaluation, Expression};
use super::{Coordinates, IndexedConstant};
use crate::plan::patterns::thresholds::{number_of_rank, rank_of_number};
use blake2::digest::consts::U16;
use blake2::{Blake2b, Digest};
use sardonyx_query::eval::compare_numbers;
use sardonyx_query::ir::cells::{ArithmeticOp, CompareOp, Constant, Expr, ExprId, Type};
use std::ops::RangeInclusive;

/// A conjunct `value op comparand`, where the comparand contains an indexed constant.
#[derive(Debug)]
pub(super) struct IndexedComparison {
    pub(super) conjunct: ExprId,
    value: ExprId,
    op: CompareOp,
    comparand: Comparand,
    /// The position of the constant among the expression's constants.
    pub(super) slot: u32,
}

#[derive(Debug)]
enum Comparand {
    /// `s - p > 5`
    Number,
    /// `q = 'closed'`
    String,
    /// `s > p * 1.1`, `s > p + 5` or `s > p - 5`: the operator, and the operand that is not the constant.
    Scaled(ArithmeticOp, ExprId),
}

impl IndexedConstant {
    /// Appends the two bounds of a number, or the four bounds of a string.
    pub(super) fn add_bounds(&self, bounds: &mut Coordinates) {
        match self {
            IndexedConstant::Number(bits) => {
                let rank = rank_of_number(f64::from_bits(*bits));
                bounds.extend([rank, !rank]);
            }
            IndexedConstant::Millionths(count) => bounds.extend([*count, !*count]),
            IndexedConstant::String(text) => bounds.extend(coordinates_of(text)),
        }
    }
}

pub(super) fn hash_of(text: &str) -> i128 {
    i128::from_le_bytes(Blake2b::<U16>::digest(text.as_bytes()).into())
}

/// Strings are only tested for equality, so the two halves of a 128-bit BLAKE2b hash serve as ranks.
fn coordinates_of(text: &str) -> [i64; 4] {
    let hash = hash_of(text);
    let (high, low) = ((hash >> 64) as i64, hash as i64);
    [high, !high, low, !low]
}

impl IndexedComparison {
    /// Returns `None` if the conjunct has no constant that can be indexed.
    pub(super) fn from_conjunct(expression: &Expression, conjunct: ExprId) -> Option<IndexedComparison> {
        let Expr::Compare(op, a, b) = expression.query().expr(conjunct) else { return None };
        let orientations = [(a, op, b), (b, op.mirrored(), a)];
        let plain = orientations
            .iter()
            .find_map(|&(value, op, other)| IndexedComparison::plain(expression, conjunct, value, op, other));
        plain.or_else(|| {
            orientations
                .iter()
                .find_map(|&(value, op, other)| IndexedComparison::scaled(expression, conjunct, value, op, other))
        })
    }

    fn plain(
        expression: &Expression,
        conjunct: ExprId,
        value: ExprId,
        op: CompareOp,
        other: ExprId,
    ) -> Option<IndexedComparison> {
        let (slot, constant) = expression.literal(other)?;
        let other = match (expression.query().facts(value).kind(), op, constant) {
            (Type::Boolean, ..) | (_, CompareOp::NotEqual, _) => return None,
            (_, _, Constant::Number(_)) => Comparand::Number,
            (Type::String, CompareOp::Equal, Constant::String(_)) => Comparand::String,
            _ => return None,
        };
        Some(IndexedComparison { conjunct, value, op, comparand: other, slot })
    }

    fn scaled(
        expression: &Expression,
        conjunct: ExprId,
        value: ExprId,
        op: CompareOp,
        other: ExprId,
    ) -> Option<IndexedComparison> {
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
        is_order.then_some(IndexedComparison {
            conjunct,
            value,
            op,
            comparand: Comparand::Scaled(scaling, operand),
            slot,
        })
    }

    pub(super) fn is_equality(&self) -> bool {
        self.op == CompareOp::Equal
    }

    pub(super) fn is_number(&self) -> bool {
        !matches!(self.comparand, Comparand::String)
    }

    /// Appends the measures for one pair, and returns whether any constant satisfies the comparison. Returns `None` if
    /// the budget runs out.
    pub(super) fn add_measures(&self, run: &mut Evaluation<'_>, measures: &mut Coordinates) -> Option<bool> {
        let ranks = match self.comparand {
            Comparand::Number => passing_numbers(run.number(self.value)?, self.op),
            Comparand::Scaled(scaling, operand) => {
                passing_scales(run.number(self.value)?, self.op, scaling, run.number(operand)?)
            }
            Comparand::String => {
                measures.extend(coordinates_of(&run.string(self.value)?));
                return Some(run.error.is_none());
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

/// Returns the ranks of the constants for which `value op (operand scaling constant)` holds. Solving for the constant
/// would round differently from the condition. Rounding is monotonic, however, so bisection finds the exact boundary.
fn passing_scales(value: f64, op: CompareOp, scaling: ArithmeticOp, operand: f64) -> Option<RangeInclusive<i64>> {
    let holds = |rank: i64| {
        // Ranks -1 and 0 are the two zeros. No indexed constant is zero or infinite, because a product could then be
        // NaN, which breaks the order.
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
