//! Vectorised arithmetic and comparisons on one block of 32 *lanes*. A lane holds a double for one row, or an interval
//! for one zone. Intervals also exist with a single lane, which covers a whole table.
//!
//! The code is safe Rust. Its loops are at most a block long. Apart from `mod` and the rounding functions, they neither
//! branch on the data nor make calls, so the compiler vectorises them.
//!
//! Intervals need no outward rounding. Rounding to the nearest double is monotonic, so the rounded results at the
//! bounds enclose the rounded results of all values between them.

use super::formula::{Fold, Unary, calculate};
use crate::segment::constants::{ConstantSlice, EncodedConstant, NarrowConstant, StoredConstant};
use crate::segment::table::{EXACT_INTEGERS, EXACT_KEYS};
use crate::segment::zones::{ZONE_ROWS, Zones};
use sardonyx_query::ir::cells::{ArithmeticOp, CompareOp};
use sardonyx_query::library::number::round_double;

/// Exceeds the relative error of a few roundings. `ABSOLUTE_ERROR` exceeds the error of a decimal quotient near zero.
const RELATIVE_ERROR: f64 = 4.0 * f64::EPSILON;
const ABSOLUTE_ERROR: f64 = 2e-18;

pub(super) type Lanes<const N: usize = ZONE_ROWS> = [f64; N];
/// One bit for each lane.
pub(super) type Mask = u32;

/// The three-valued result of a condition in each lane: true, false or undecided.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct LaneTruth {
    /// The lanes in which the condition holds for every row.
    pub(super) sure: Mask,
    /// The lanes in which the condition may hold for some row.
    pub(super) possible: Mask,
}

impl LaneTruth {
    pub(super) fn exactly(mask: Mask) -> LaneTruth {
        LaneTruth { sure: mask, possible: mask }
    }

    pub(super) fn negated(self) -> LaneTruth {
        LaneTruth { sure: !self.possible, possible: !self.sure }
    }

    pub(super) fn undecided(self) -> Mask {
        self.possible & !self.sure
    }
}

/// An interval in each lane. If a value may be NaN, both bounds are NaN, and nothing is known.
#[derive(Clone, Copy, Debug)]
pub(super) struct Intervals<const N: usize = ZONE_ROWS> {
    pub(super) lows: Lanes<N>,
    pub(super) highs: Lanes<N>,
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
fn lanes<const N: usize>(value: impl Fn(usize) -> f64) -> Lanes<N> {
    let mut lanes = [0.0; N];
    lanes.iter_mut().enumerate().for_each(|(lane, slot)| *slot = value(lane));
    lanes
}

#[inline(always)]
fn mask<const N: usize>(holds: impl Fn(usize) -> bool) -> Mask {
    if N == 1 {
        return holds(0).into();
    }
    let mut flags = [0_u8; ZONE_ROWS];
    flags.iter_mut().enumerate().for_each(|(lane, flag)| *flag = u8::from(holds(lane)));
    // The product gathers the lowest bits of eight bytes in the highest byte.
    let gathered = |bytes: [u8; 8]| (u64::from_le_bytes(bytes).wrapping_mul(0x0102_0408_1020_4080) >> 56) as u8;
    Mask::from_le_bytes(bytemuck::cast::<_, [[u8; 8]; 4]>(flags).map(gathered))
}

/// Copies the lanes selected by `mask`, without branches.
#[inline(always)]
fn blend<const N: usize>(mask: Mask, into: &mut Lanes<N>, from: &Lanes<N>) {
    const SPREAD: [[u64; 4]; 16] = {
        let (mut table, mut at) = ([[0; 4]; 16], 0);
        while at < 64 {
            table[at / 4][at % 4] = ((at as u64 / 4) >> (at % 4) & 1).wrapping_neg();
            at += 1;
        }
        table
    };
    if N == 1 && mask & 1 == 1 {
        *into = *from;
    }
    for (group, (into, from)) in into.as_chunks_mut::<4>().0.iter_mut().zip(from.as_chunks::<4>().0).enumerate() {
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
        CompareOp::Equal => mask::<ZONE_ROWS>(|lane| a[lane] == b(lane)),
        CompareOp::NotEqual => mask::<ZONE_ROWS>(|lane| a[lane] != b(lane)),
        CompareOp::Less => mask::<ZONE_ROWS>(|lane| a[lane] < b(lane)),
        CompareOp::LessEqual => mask::<ZONE_ROWS>(|lane| a[lane] <= b(lane)),
        CompareOp::Greater => mask::<ZONE_ROWS>(|lane| a[lane] > b(lane)),
        CompareOp::GreaterEqual => mask::<ZONE_ROWS>(|lane| a[lane] >= b(lane)),
    }
}

/// Applies `holds` to the first block of `values`.
#[inline(always)]
fn mask_of<T: Copy>(values: &[T], holds: impl Fn(T) -> bool) -> Mask {
    // A table replaces `1 << lane`, because SSE2 cannot shift each lane by a different count.
    const BITS: [Mask; ZONE_ROWS] = {
        let (mut table, mut lane) = ([0; ZONE_ROWS], 0);
        while lane < ZONE_ROWS {
            table[lane] = 1 << lane;
            lane += 1;
        }
        table
    };
    values.iter().zip(&BITS).fold(0, |mask, (value, bit)| mask | bit & Mask::from(holds(*value)).wrapping_neg())
}

/// Compares stored values with a double, which is given as its nearest neighbours `below` and `above` in the stored
/// type. No stored value lies between those two, so the result is exact without widening `f32` values.
#[inline(always)]
fn compare_stored<T: Copy, N: Copy + PartialOrd>(
    op: CompareOp,
    values: &[T],
    number: impl Fn(T) -> N,
    (below, above): (N, N),
) -> Mask {
    let equal = || mask_of(values, |value| (number(value) >= above) & (number(value) <= below));
    match op {
        CompareOp::Equal => equal(),
        CompareOp::NotEqual => !equal(),
        CompareOp::Less => mask_of(values, |value| number(value) < above),
        CompareOp::LessEqual => mask_of(values, |value| number(value) <= below),
        CompareOp::Greater => mask_of(values, |value| number(value) > below),
        CompareOp::GreaterEqual => mask_of(values, |value| number(value) >= above),
    }
}

/// The lanes in which `row op b`, for the block of a column that starts at row `first`.
#[inline]
pub(super) fn compare_rows(op: CompareOp, column: ConstantSlice<'_>, first: usize, b: f64) -> Mask {
    // The column's first row tells strings from numbers, and is already in the CPU cache.
    match column {
        ConstantSlice::Wide(rows) if rows[0].as_string().is_some() => {
            compare_stored(op, &rows[first..], StoredConstant::as_coordinate, (b, b))
        }
        ConstantSlice::Wide(rows) => compare_stored(op, &rows[first..], StoredConstant::as_number, (b, b)),
        ConstantSlice::Narrow(rows) if rows[0].as_string().is_some() => {
            let number = |row: NarrowConstant| row.as_string().unwrap_or(0) as f32;
            compare_stored(op, &rows[first..], number, Zones::around(b))
        }
        ConstantSlice::Narrow(rows) => compare_stored(op, &rows[first..], bytemuck::cast::<_, f32>, Zones::around(b)),
    }
}

/// Decides `row op b` from the bounds of a block of zones that starts at zone `first`.
#[inline]
pub(super) fn compare_zones(op: CompareOp, zones: Zones<'_>, first: usize, b: f64) -> LaneTruth {
    let (lows, highs, around) = (&zones.lows[first..], &zones.highs[first..], Zones::around(b));
    let holds = |bounds: &[f32], op| compare_stored(op, bounds, |bound| bound, around);
    match op {
        CompareOp::Less | CompareOp::LessEqual => LaneTruth { sure: holds(highs, op), possible: holds(lows, op) },
        CompareOp::Greater | CompareOp::GreaterEqual => LaneTruth { sure: holds(lows, op), possible: holds(highs, op) },
        CompareOp::Equal | CompareOp::NotEqual => {
            let equal = LaneTruth {
                sure: holds(lows, CompareOp::GreaterEqual) & holds(highs, CompareOp::LessEqual),
                possible: holds(lows, CompareOp::LessEqual) & holds(highs, CompareOp::GreaterEqual),
            };
            if op == CompareOp::Equal { equal } else { equal.negated() }
        }
    }
}

/// Applies an exact function to each lane. The `Near` functions need [`Intervals::unary`].
pub(super) fn unary<const N: usize>(function: Unary, a: &Lanes<N>) -> Lanes<N> {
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

/// Bounds `x mod y` for `x` in `a..=b` and `y` in `c..=d`. No argument may be negative.
#[inline(always)]
fn remainders((a, b): (f64, f64), (c, d): (f64, f64)) -> (f64, f64) {
    let (least, most) = (a / d, b / c);
    let whole = least.floor();
    // The comparisons are strict because a quotient may have been rounded to a whole number.
    if (whole < least || whole == 0.0) && most < whole + 1.0 {
        (a - whole * d - b * RELATIVE_ERROR, b - whole * c + b * RELATIVE_ERROR)
    } else {
        (0.0, min(b, d))
    }
}

/// The result of a fold over no terms.
pub(super) fn identity<const N: usize>(fold: Fold) -> Lanes<N> {
    [match fold {
        Fold::Sum | Fold::EnclosedSum(_) => -0.0,
        Fold::Min => f64::INFINITY,
        Fold::Max => f64::NEG_INFINITY,
    }; N]
}

/// One step of a fold. As in XPath, a NaN makes the minimum and the maximum NaN.
#[inline(always)]
fn folded<const N: usize>(fold: Fold, total: &Lanes<N>, a: &Lanes<N>) -> Lanes<N> {
    match fold {
        Fold::Sum | Fold::EnclosedSum(_) => lanes(|lane| total[lane] + a[lane]),
        Fold::Min => lanes(|lane| if a[lane].is_nan() { a[lane] } else { min(a[lane], total[lane]) }),
        Fold::Max => lanes(|lane| if a[lane].is_nan() { a[lane] } else { max(a[lane], total[lane]) }),
    }
}

/// Adds a term to an exact fold, in the lanes of `within`.
pub(super) fn fold_in(fold: Fold, total: &mut Lanes, within: Mask, a: &Lanes) {
    let updated = folded(fold, total, a);
    blend(within, total, &updated);
}

impl<const N: usize> Intervals<N> {
    #[inline]
    pub(super) fn points(values: Lanes<N>) -> Self {
        Intervals { lows: values, highs: values }
    }

    /// Builds intervals from a lower bound, an upper bound and a witness for each lane. An infinite or NaN witness
    /// means that a value may be NaN; multiplying it by zero then turns both bounds into NaN without a branch.
    #[inline(always)]
    fn new(bounds: impl Fn(usize) -> (f64, f64, f64)) -> Self {
        let mut intervals = Intervals::points([0.0; N]);
        for lane in 0..N {
            let (low, high, witness) = bounds(lane);
            let nan_or_zero = witness * 0.0;
            (intervals.lows[lane], intervals.highs[lane]) = (low + nan_or_zero, high + nan_or_zero);
        }
        intervals
    }

    /// Decides `self op b` in each lane where the bounds allow it. `b` returns the bounds of a lane.
    #[inline(always)]
    pub(super) fn compare(&self, op: CompareOp, b: impl Fn(usize) -> (f64, f64)) -> LaneTruth {
        let below = || mask::<N>(|lane| self.highs[lane] < b(lane).0);
        let above = || mask::<N>(|lane| self.lows[lane] > b(lane).1);
        let at_most = || mask::<N>(|lane| self.highs[lane] <= b(lane).0);
        let at_least = || mask::<N>(|lane| self.lows[lane] >= b(lane).1);
        let (sure, excluded) = match op {
            CompareOp::Less => (below(), at_least()),
            CompareOp::LessEqual => (at_most(), above()),
            CompareOp::Greater => (above(), at_most()),
            CompareOp::GreaterEqual => (at_least(), below()),
            CompareOp::Equal | CompareOp::NotEqual => {
                let equal = mask::<N>(|lane| (self.highs[lane] <= b(lane).0) & (self.lows[lane] >= b(lane).1));
                let apart = mask::<N>(|lane| (self.highs[lane] < b(lane).0) | (self.lows[lane] > b(lane).1));
                if op == CompareOp::Equal { (equal, apart) } else { (apart, equal) }
            }
        };
        LaneTruth { sure, possible: !excluded }
    }

    pub(super) fn unary(&self, function: Unary) -> Self {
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
            Unary::NearDecimal => widened(|bound| bound.abs() * RELATIVE_ERROR + ABSOLUTE_ERROR),
            Unary::NearInteger => {
                widened(|bound| if bound.abs() < EXACT_INTEGERS as f64 { 0.0 } else { bound.abs() * RELATIVE_ERROR })
            }
            Unary::NearKey => widened(|bound| if bound.abs() < EXACT_KEYS { 1.0 } else { f64::NAN }),
        }
    }

    pub(super) fn binary(&self, op: ArithmeticOp, other: &Self) -> Self {
        let bounds = |lane: usize| (self.lows[lane], self.highs[lane], other.lows[lane], other.highs[lane]);
        let between = |low: f64, high: f64| (low, high, high - low);
        let around = |[p, q, r, s]: [f64; 4]| (min(min(p, q), min(r, s)), max(max(p, q), max(r, s)), p + q + r + s);
        // NaN if the divisor's interval contains zero.
        let nan_or_zero = |c: f64, d: f64| if (c > 0.0) | (d < 0.0) { 0.0 } else { f64::NAN };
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
                (low, high, witness + nan_or_zero(c, d))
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
                (low, high, (high - low) + (b - a) + nan_or_zero(c, d))
            }),
        }
    }

    /// Narrows the intervals to declared bounds, which also replace unknown bounds.
    pub(super) fn clamped(&self, low: f64, high: f64) -> Self {
        Intervals {
            lows: self.lows.map(|bound| bound.max(low).min(high)),
            highs: self.highs.map(|bound| bound.min(high).max(low)),
        }
    }

    /// Adds a term to a fold in the lanes where `within` holds. In undecided lanes, the result encloses both outcomes.
    pub(super) fn fold_in(&mut self, fold: Fold, within: LaneTruth, term: &Self) {
        let updated = match fold {
            Fold::Sum => self.binary(ArithmeticOp::Add, term),
            Fold::EnclosedSum(near) => self.binary(ArithmeticOp::Add, term).unary(near),
            Fold::Min | Fold::Max => {
                Intervals { lows: folded(fold, &self.lows, &term.lows), highs: folded(fold, &self.highs, &term.highs) }
            }
        };
        if within.undecided() != 0 {
            let (lows, highs) =
                (folded(Fold::Min, &self.lows, &updated.lows), folded(Fold::Max, &self.highs, &updated.highs));
            blend(within.undecided(), &mut self.lows, &lows);
            blend(within.undecided(), &mut self.highs, &highs);
        }
        blend(within.sure, &mut self.lows, &updated.lows);
        blend(within.sure, &mut self.highs, &updated.highs);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use CompareOp::{Equal, Greater, GreaterEqual, Less, LessEqual, NotEqual};
    use sardonyx_query::eval::compare_numbers;

    /// In ascending order.
    const SINGLES: [f32; 10] =
        [f32::NEG_INFINITY, f32::MIN, -0.1, 0.0, 1e-45, 0.1, 3.0, 16_777_216.0, f32::MAX, f32::INFINITY];

    /// Pairs each operator with each `f32` above, with its neighbouring doubles, and with doubles far from any `f32`.
    fn comparisons() -> impl Iterator<Item = (CompareOp, f64)> {
        let near = SINGLES.map(f64::from).into_iter().flat_map(|b| [b.next_down(), b, b.next_up()]);
        let all = near.chain([-0.0, 0.1, 16_777_217.0, -1e300, 1e300]);
        all.flat_map(|b| [Equal, NotEqual, Less, LessEqual, Greater, GreaterEqual].map(|op| (op, b)))
    }

    #[test]
    fn rows_compare_as_doubles_do() {
        let halves: Vec<NarrowConstant> = SINGLES.repeat(5).into_iter().map(bytemuck::cast).collect();
        let whole: Vec<StoredConstant> = halves.iter().map(|half| StoredConstant::number(half.as_number())).collect();
        let short: Vec<NarrowConstant> = (0..50).filter_map(NarrowConstant::string).collect();
        let long: Vec<StoredConstant> = (0..50).map(|number| StoredConstant::string(number << 23 | 1)).collect();
        let numbers = [ConstantSlice::Narrow(&halves), ConstantSlice::Wide(&whole)];
        for column in numbers.into_iter().chain([ConstantSlice::Narrow(&short), ConstantSlice::Wide(&long)]) {
            for (op, b) in comparisons() {
                for row in 0..50 {
                    let mask = compare_rows(op, column, row - row % ZONE_ROWS, b);
                    let a = column.get(row).as_coordinate();
                    assert_eq!(mask >> (row % ZONE_ROWS) & 1 == 1, compare_numbers(op, a, b), "{a} {op:?} {b}");
                }
            }
        }
    }

    #[test]
    fn zones_compare_as_intervals_do() {
        for (at, low) in SINGLES.into_iter().enumerate() {
            for &high in &SINGLES[at..] {
                let intervals = Intervals { lows: [low.into(); ZONE_ROWS], highs: [high.into(); ZONE_ROWS] };
                let zones = Zones { lows: &[low; ZONE_ROWS], highs: &[high; ZONE_ROWS] };
                for (op, b) in comparisons() {
                    let (by_zones, by_intervals) = (compare_zones(op, zones, 0, b), intervals.compare(op, |_| (b, b)));
                    assert_eq!(
                        (by_zones.sure, by_zones.possible),
                        (by_intervals.sure, by_intervals.possible),
                        "{low}..{high} {op:?} {b}"
                    );
                }
            }
        }
    }
}
