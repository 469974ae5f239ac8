//! Arithmetic on one block: a double, or an interval of doubles, in each lane.
//!
//! The loops have a fixed length and no branches on the data, so that the compiler vectorises them.
//!
//! Rounding to the nearest double is monotonic. So an operation on the bounds of intervals, rounded as usual, gives
//! bounds for the rounded results of all values within them, and no outward rounding is needed.

use super::formula::{Fold, Unary, calculate};
use crate::index::ZONE_ROWS;
use crate::index::table::{EXACT_INTEGERS, EXACT_KEYS};
use crate::library::number::round_double;
use crate::xpath::ast::{ArithmeticOp, CompareOp};

/// More than the relative error of a few roundings, and than the error of a quotient of decimals near zero.
const RELATIVE: f64 = 4.0 * f64::EPSILON;
const ABSOLUTE: f64 = 2e-18;

/// A double in each lane.
pub(super) type Lanes = [f64; ZONE_ROWS];
/// One bit for each lane.
pub(super) type Mask = u32;

/// What is known of a condition for the rows of each lane.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Truth {
    /// It holds for all of them.
    pub(super) sure: Mask,
    /// It may hold for some of them.
    pub(super) possible: Mask,
}

impl Truth {
    pub(super) fn exactly(mask: Mask) -> Truth {
        Truth { sure: mask, possible: mask }
    }

    pub(super) fn negated(self) -> Truth {
        Truth { sure: !self.possible, possible: !self.sure }
    }

    /// The lanes of which it is not known.
    pub(super) fn open(self) -> Mask {
        self.possible & !self.sure
    }
}

/// An interval in each lane. If a value may be NaN, both bounds are NaN, and nothing is known.
#[derive(Clone, Copy, Debug)]
pub(super) struct Intervals {
    pub(super) lows: Lanes,
    pub(super) highs: Lanes,
}

#[inline(always)]
fn min(a: f64, b: f64) -> f64 {
    if a < b { a } else { b }
}

#[inline(always)]
fn max(a: f64, b: f64) -> f64 {
    if a > b { a } else { b }
}

#[inline(always)]
fn lanes(value: impl Fn(usize) -> f64) -> Lanes {
    let mut lanes = [0.0; ZONE_ROWS];
    lanes.iter_mut().enumerate().for_each(|(lane, slot)| *slot = value(lane));
    lanes
}

#[inline(always)]
fn mask(holds: impl Fn(usize) -> bool) -> Mask {
    let mut flags = [0_u8; ZONE_ROWS];
    flags.iter_mut().enumerate().for_each(|(lane, flag)| *flag = u8::from(holds(lane)));
    // The product gathers the lowest bits of eight bytes in the highest byte.
    let gathered = |bytes: [u8; 8]| (u64::from_le_bytes(bytes).wrapping_mul(0x0102_0408_1020_4080) >> 56) as u8;
    Mask::from_le_bytes(bytemuck::cast::<_, [[u8; 8]; 4]>(flags).map(gathered))
}

/// Replaces the lanes of a mask.
#[inline(always)]
fn blend(mask: Mask, into: &mut Lanes, from: &Lanes) {
    const SPREAD: [[u64; 4]; 16] = {
        let (mut table, mut at) = ([[0; 4]; 16], 0);
        while at < 64 {
            table[at / 4][at % 4] = ((at as u64 / 4) >> (at % 4) & 1).wrapping_neg();
            at += 1;
        }
        table
    };
    for (group, (into, from)) in into.chunks_exact_mut(4).zip(from.chunks_exact(4)).enumerate() {
        let spread = &SPREAD[(mask >> (4 * group) & 15) as usize];
        for lane in 0..4 {
            into[lane] = f64::from_bits(from[lane].to_bits() & spread[lane] | into[lane].to_bits() & !spread[lane]);
        }
    }
}

/// The lanes in which `a op b`.
#[inline(always)]
pub(super) fn compare(op: CompareOp, a: &Lanes, b: impl Fn(usize) -> f64) -> Mask {
    match op {
        CompareOp::Equal => mask(|lane| a[lane] == b(lane)),
        CompareOp::NotEqual => mask(|lane| a[lane] != b(lane)),
        CompareOp::Less => mask(|lane| a[lane] < b(lane)),
        CompareOp::LessEqual => mask(|lane| a[lane] <= b(lane)),
        CompareOp::Greater => mask(|lane| a[lane] > b(lane)),
        CompareOp::GreaterEqual => mask(|lane| a[lane] >= b(lane)),
    }
}

/// An exact function.
pub(super) fn unary(function: Unary, a: &Lanes) -> Lanes {
    match function {
        Unary::Negate => lanes(|lane| -a[lane]),
        Unary::Abs => lanes(|lane| a[lane].abs()),
        Unary::Square => lanes(|lane| a[lane] * a[lane]),
        Unary::Floor => lanes(|lane| a[lane].floor()),
        Unary::Ceiling => lanes(|lane| a[lane].ceil()),
        Unary::Round => lanes(|lane| round_double(a[lane])),
        Unary::Truncate => lanes(|lane| a[lane].trunc()),
        Unary::ToFloat => lanes(|lane| f64::from(a[lane] as f32)),
        Unary::NearInteger | Unary::NearDecimal | Unary::NearKey => unreachable!("these have only bounds"),
    }
}

pub(super) fn binary(op: ArithmeticOp, a: &Lanes, b: &Lanes) -> Lanes {
    match op {
        ArithmeticOp::Add => lanes(|lane| a[lane] + b[lane]),
        ArithmeticOp::Subtract => lanes(|lane| a[lane] - b[lane]),
        ArithmeticOp::Multiply => lanes(|lane| a[lane] * b[lane]),
        ArithmeticOp::Divide => lanes(|lane| a[lane] / b[lane]),
        ArithmeticOp::Modulo => lanes(|lane| calculate(op, a[lane], b[lane])),
    }
}

/// Bounds of the remainders of dividends from `a` to `b` by divisors from `c` to `d`, none of which is negative.
#[inline(always)]
fn remainders((a, b): (f64, f64), (c, d): (f64, f64)) -> (f64, f64) {
    let (least, most) = (a / d, b / c);
    let whole = least.floor();
    // The comparisons are strict because a quotient may have been rounded to a whole number.
    if (whole < least || whole == 0.0) && most < whole + 1.0 {
        (a - whole * d - b * RELATIVE, b - whole * c + b * RELATIVE)
    } else {
        (0.0, min(b, d))
    }
}

/// What a fold of no terms gives.
pub(super) fn identity(fold: Fold) -> Lanes {
    [match fold {
        Fold::Sum | Fold::EnclosedSum(_) => -0.0,
        Fold::Min => f64::INFINITY,
        Fold::Max => f64::NEG_INFINITY,
    }; ZONE_ROWS]
}

/// One step of a fold. NaN is the minimum and the maximum of all that include it.
#[inline]
fn folded(fold: Fold, total: &Lanes, a: &Lanes) -> Lanes {
    match fold {
        Fold::Sum | Fold::EnclosedSum(_) => lanes(|lane| total[lane] + a[lane]),
        Fold::Min => lanes(|lane| if a[lane].is_nan() { a[lane] } else { min(a[lane], total[lane]) }),
        Fold::Max => lanes(|lane| if a[lane].is_nan() { a[lane] } else { max(a[lane], total[lane]) }),
    }
}

/// Takes a term into an exact fold in some lanes.
pub(super) fn fold_in(fold: Fold, total: &mut Lanes, within: Mask, a: &Lanes) {
    let with = folded(fold, total, a);
    blend(within, total, &with);
}

impl Intervals {
    #[inline]
    pub(super) fn points(values: Lanes) -> Intervals {
        Intervals { lows: values, highs: values }
    }

    /// Intervals from their bounds and a witness. Where the witness is infinite or NaN, a value may be NaN.
    #[inline(always)]
    fn new(bounds: impl Fn(usize) -> (f64, f64, f64)) -> Intervals {
        let mut made = Intervals::points([0.0; ZONE_ROWS]);
        for lane in 0..ZONE_ROWS {
            let (low, high, witness) = bounds(lane);
            let doubt = witness * 0.0;
            (made.lows[lane], made.highs[lane]) = (low + doubt, high + doubt);
        }
        made
    }

    /// Where `self op b` holds; `b` gives the bounds of a lane.
    #[inline(always)]
    pub(super) fn compare(&self, op: CompareOp, b: impl Fn(usize) -> (f64, f64)) -> Truth {
        let below = || mask(|lane| self.highs[lane] < b(lane).0);
        let above = || mask(|lane| self.lows[lane] > b(lane).1);
        let at_most = || mask(|lane| self.highs[lane] <= b(lane).0);
        let at_least = || mask(|lane| self.lows[lane] >= b(lane).1);
        let (sure, excluded) = match op {
            CompareOp::Less => (below(), at_least()),
            CompareOp::LessEqual => (at_most(), above()),
            CompareOp::Greater => (above(), at_most()),
            CompareOp::GreaterEqual => (at_least(), below()),
            CompareOp::Equal | CompareOp::NotEqual => {
                let equal = mask(|lane| (self.highs[lane] <= b(lane).0) & (self.lows[lane] >= b(lane).1));
                let apart = mask(|lane| (self.highs[lane] < b(lane).0) | (self.lows[lane] > b(lane).1));
                if op == CompareOp::Equal { (equal, apart) } else { (apart, equal) }
            }
        };
        Truth { sure, possible: !excluded }
    }

    pub(super) fn unary(&self, function: Unary) -> Intervals {
        let Intervals { lows, highs } = self;
        let magnitudes = |lane: usize| (max(max(lows[lane], -highs[lane]), 0.0), max(-lows[lane], highs[lane]));
        let widened = |margin: fn(f64) -> f64| {
            Intervals::new(|lane| {
                let (low, high) = (lows[lane] - margin(lows[lane]), highs[lane] + margin(highs[lane]));
                (low, high, high - low)
            })
        };
        match function {
            Unary::Negate => Intervals { lows: unary(function, highs), highs: unary(function, lows) },
            Unary::Floor | Unary::Ceiling | Unary::Round | Unary::Truncate | Unary::ToFloat => {
                Intervals { lows: unary(function, lows), highs: unary(function, highs) }
            }
            Unary::Abs => Intervals::new(|lane| {
                let (least, most) = magnitudes(lane);
                (least, most, most)
            }),
            Unary::Square => Intervals::new(|lane| {
                let (least, most) = magnitudes(lane);
                (least * least, most * most, most)
            }),
            Unary::NearDecimal => widened(|bound| bound.abs() * RELATIVE + ABSOLUTE),
            Unary::NearInteger => {
                widened(|bound| if bound.abs() < EXACT_INTEGERS as f64 { 0.0 } else { bound.abs() * RELATIVE })
            }
            Unary::NearKey => widened(|bound| if bound.abs() < EXACT_KEYS { 1.0 } else { f64::NAN }),
        }
    }

    pub(super) fn binary(&self, op: ArithmeticOp, other: &Intervals) -> Intervals {
        let bounds = |lane: usize| (self.lows[lane], self.highs[lane], other.lows[lane], other.highs[lane]);
        let between = |low: f64, high: f64| (low, high, high - low);
        let around = |[p, q, r, s]: [f64; 4]| (min(min(p, q), min(r, s)), max(max(p, q), max(r, s)), p + q + r + s);
        // NaN unless the divisor keeps its sign.
        let doubt = |c: f64, d: f64| if (c > 0.0) | (d < 0.0) { 0.0 } else { f64::NAN };
        match op {
            ArithmeticOp::Add => Intervals::new(|lane| {
                let (a, b, c, d) = bounds(lane);
                between(a + c, b + d)
            }),
            ArithmeticOp::Subtract => Intervals::new(|lane| {
                let (a, b, c, d) = bounds(lane);
                between(a - d, b - c)
            }),
            ArithmeticOp::Multiply => Intervals::new(|lane| {
                let (a, b, c, d) = bounds(lane);
                around([a * c, a * d, b * c, b * d])
            }),
            ArithmeticOp::Divide => Intervals::new(|lane| {
                let (a, b, c, d) = bounds(lane);
                let (low, high, witness) = around([a / c, a / d, b / c, b / d]);
                (low, high, witness + doubt(c, d))
            }),
            ArithmeticOp::Modulo => Intervals::new(|lane| {
                let (a, b, c, d) = bounds(lane);
                if a == b && c == d {
                    let rest = calculate(op, a, c);
                    return (rest, rest, rest);
                }
                // The remainder has the sign of the dividend, and the sign of the divisor does not matter.
                let divisors = (min(c.abs(), d.abs()), max(-c, d));
                let (low, high) = if a >= 0.0 {
                    remainders((a, b), divisors)
                } else if b <= 0.0 {
                    let (least, most) = remainders((-b, -a), divisors);
                    (-most, -least)
                } else {
                    (max(a, -divisors.1), min(b, divisors.1))
                };
                (low, high, (high - low) + (b - a) + doubt(c, d))
            }),
        }
    }

    /// Takes a term into a fold where a condition holds.
    pub(super) fn fold_in(&mut self, fold: Fold, within: Truth, term: &Intervals) {
        let with = match fold {
            Fold::Sum => self.binary(ArithmeticOp::Add, term),
            Fold::EnclosedSum(near) => self.binary(ArithmeticOp::Add, term).unary(near),
            Fold::Min | Fold::Max => {
                Intervals { lows: folded(fold, &self.lows, &term.lows), highs: folded(fold, &self.highs, &term.highs) }
            }
        };
        if within.open() != 0 {
            let (lows, highs) =
                (folded(Fold::Min, &self.lows, &with.lows), folded(Fold::Max, &self.highs, &with.highs));
            blend(within.open(), &mut self.lows, &lows);
            blend(within.open(), &mut self.highs, &highs);
        }
        blend(within.sure, &mut self.lows, &with.lows);
        blend(within.sure, &mut self.highs, &with.highs);
    }
}
