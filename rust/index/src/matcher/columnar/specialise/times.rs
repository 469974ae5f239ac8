//! Specialises arithmetic on dates, times and durations.
//!
//! These values are represented by their order keys, which count half milliseconds, so the operations become arithmetic
//! on doubles. Combinations of types that are not listed here are left to verification.

use super::numbers::{TypedTerm, number_sequence};
use super::sequences::RowSequence;
use super::{NoFormula, Specialised, Specialiser};
use crate::matcher::columnar::formula::{Term, Unary};
use crate::segment::table::NumericType;
use sardonyx_query::ir::cells::{ArithmeticOp, CompareOp};
use sardonyx_query::library::key::KeyKind;

/// The order key of one day.
const DAY: f64 = 2.0 * 86_400_000.0;

impl<'d> Specialiser<'_, 'd> {
    /// Specialises `a op b`, where at least one operand is a date, a time or a duration.
    pub(super) fn temporal(&mut self, op: ArithmeticOp, a: TypedTerm, b: TypedTerm) -> Specialised<RowSequence<'d>> {
        use ArithmeticOp::{Add, Divide, Multiply, Subtract};
        use KeyKind::{Date, DateTime, DayTime};
        use NumericType::{Decimal, Double, Float, Integer, Key};
        let number = match (op, a.1, b.1) {
            (Subtract, Key(left), Key(right)) if left == right => (self.formula.binary(op, a.0, b.0), Key(DayTime)),
            (Add | Subtract, Key(DateTime | DayTime), Key(DayTime)) => (self.formula.binary(op, a.0, b.0), a.1),
            (Add, Key(DayTime), Key(Date | DateTime))
            | (Multiply, Integer | Decimal | Float | Double, Key(DayTime)) => {
                return self.temporal(op, b, a);
            }
            (Add | Subtract, Key(Date), Key(DayTime)) => {
                // The result is a date, so its time of day is cut off.
                let days = self.formula.binary(Divide, b.0, Term::Known(if op == Add { DAY } else { -DAY }));
                let days = self.formula.unary(Unary::Floor, days);
                let shift = self.formula.binary(Multiply, days, Term::Known(DAY));
                (self.formula.binary(Add, a.0, shift), a.1)
            }
            (Multiply | Divide, Key(DayTime), Integer | Decimal | Float | Double) => {
                let factor = self.enclosed(b);
                let scaled = self.formula.binary(op, a.0, factor);
                let scaled = self.formula.unary(Unary::NearDecimal, scaled);
                let key = self.formula.unary(Unary::NearKey, scaled);
                // If scaling may fail, the key has no bounds. This comparison is then undecided, and the row is
                // verified.
                let fails = self.formula.compare(CompareOp::GreaterEqual, key, Term::Known(f64::INFINITY));
                return Ok(RowSequence { fails, ..number_sequence((key, a.1)) });
            }
            (Divide, Key(DayTime), Key(DayTime)) => {
                let quotient = self.formula.binary(op, a.0, b.0);
                let quotient = number_sequence((self.formula.unary(Unary::NearDecimal, quotient), Decimal));
                return Ok(RowSequence {
                    fails: self.formula.compare(CompareOp::Equal, b.0, Term::Known(0.0)),
                    ..quotient
                });
            }
            _ => return Err(NoFormula::Opaque),
        };
        Ok(number_sequence(number))
    }
}
