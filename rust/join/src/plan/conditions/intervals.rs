//! Intervals that enclose numbers, dates, times and durations, for `estimates.rs`.
//!
//! A date or time is its instant in microseconds. A duration is its microseconds or, if it has none, its months.

use crate::plan::patterns::verbatim::{typed_parts, verbatim_texts};
use sardonyx_query::ir::cells::{ArithmeticOp, CompareOp};
use sardonyx_query::library::iso_time::{IsoTime, Notation};
use sardonyx_query::library::xpath1_number::to_number;
use sardonyx_query::library::{Atomic, AtomicType, cast};

/// Arithmetic on integers up to this magnitude is exact in floating point.
const MAX_EXACT: f64 = (1_u64 << 52) as f64;
/// Dates and times that are three days apart are in the order of their instants, whatever their zones and notations.
const NOTATION_MARGIN_US: f64 = 3.0 * 86_400e6;
const TIMES_OF_DAY: u8 = 1 << Notation::LocalTime as u8 | 1 << Notation::ZonedTime as u8;
/// The bit of dates such as 20260504, whose interval encloses their numbers and not their instants.
const NUMERIC_DATES: u8 = 1 << 7;

/// Encloses a set of values. If none is ordered, `min` is greater than `max`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Interval {
    pub(super) min: f64,
    pub(super) max: f64,
    /// Whether a value may be NaN, missing or an error.
    pub(super) has_nan: bool,
    /// Whether a value may be other than an integer or, for a text, have more than digits and a sign.
    pub(super) has_non_integer: bool,
    pub(super) has_zone: bool,
    /// For stored values, a bit for each notation of the ISO dates and times among them.
    pub(super) notations: u8,
    /// For stored values, a bit for each type that a text can be cast to. `Double` stands for all numbers, `String` for
    /// unreadable texts, and `Untyped` for values about which nothing is known.
    pub(super) types: u32,
}

pub(super) fn bit(kind: AtomicType) -> u32 {
    1 << kind as u8
}

impl Interval {
    pub(super) const EMPTY: Interval = Interval {
        min: f64::INFINITY,
        max: f64::NEG_INFINITY,
        has_nan: false,
        has_non_integer: false,
        has_zone: false,
        notations: 0,
        types: 0,
    };
    const NAN: Interval = Interval { has_nan: true, ..Interval::EMPTY };
    pub(super) const ANY: Interval = Interval {
        min: f64::NEG_INFINITY,
        max: f64::INFINITY,
        has_non_integer: true,
        notations: u8::MAX,
        ..Interval::NAN
    };

    pub(super) fn of(number: f64) -> Interval {
        if number.is_nan() { Interval::NAN } else { Interval::between(number, number) }
    }

    pub(super) fn between(min: f64, max: f64) -> Interval {
        Interval { min, max, ..Interval::EMPTY }
    }

    /// A number is parsed by the rules of both XPath and Rust, because counts and sums are stored in Rust's notation.
    pub(super) fn of_text(text: &str) -> Interval {
        let Ok(number) = text.trim().parse() else {
            let cast =
                Interval::of_temporal(text).unwrap_or(Interval { types: bit(AtomicType::String), ..Interval::NAN });
            let Some(time) = IsoTime::parse(text) else { return cast };
            return Interval { notations: 1 << time.notation as u8, ..cast.union(Interval::of(time.instant as f64)) };
        };
        let numbers = Interval::of(to_number(text)).union(Interval::of(number));
        Interval {
            // A cast to a decimal fails for an exponent.
            has_nan: numbers.has_nan || text.contains(['e', 'E']),
            has_non_integer: text.trim().parse::<i64>().is_err(),
            notations: if IsoTime::parse(text).is_some() { NUMERIC_DATES } else { 0 },
            types: bit(AtomicType::Double),
            ..numbers
        }
    }

    fn of_temporal(text: &str) -> Option<Interval> {
        let kind = match text.trim().trim_start_matches('-').as_bytes() {
            [b'P', ..] if text.contains(['D', 'T']) => AtomicType::DayTimeDuration,
            [b'P', ..] => AtomicType::YearMonthDuration,
            [_, _, b':', ..] => AtomicType::Time,
            [b'0'..=b'9', ..] if text.contains('T') => AtomicType::DateTime,
            [b'0'..=b'9', ..] => AtomicType::Date,
            _ => return None,
        };
        let (thousandths, zone) = match cast(&Atomic::Untyped(text.into()), kind).ok()? {
            Atomic::Date(moment) | Atomic::Time(moment) | Atomic::DateTime(moment) => (moment.instant(), moment.zone()),
            Atomic::DayTimeDuration(duration) => (duration.nanoseconds(), None),
            Atomic::YearMonthDuration(duration) => (duration.months() * 1000, None),
            _ => return None,
        };
        let [min, max] = [thousandths, thousandths + 999].map(|end| end.div_euclid(1000) as f64);
        Some(Interval { has_zone: zone.is_some_and(|zone| zone != 0), types: bit(kind), ..Interval::between(min, max) })
    }

    pub(super) fn of_verbatim(value: &str, is_typed: bool) -> Interval {
        let of_text = |text| match is_typed.then(|| typed_parts(text)) {
            None => Interval::of_text(text),
            Some(Some((
                AtomicType::Untyped | AtomicType::Integer | AtomicType::Decimal | AtomicType::Double,
                text,
            ))) => Interval::of_text(text),
            Some(_) => Interval { types: bit(AtomicType::Untyped), ..Interval::ANY },
        };
        let all = verbatim_texts(value).map(of_text).reduce(Interval::union).unwrap_or(Interval::NAN);
        // Casts and arithmetic fail for several items.
        Interval { has_nan: all.has_nan || (is_typed && verbatim_texts(value).nth(1).is_some()), ..all }
    }

    /// Converts stored values to a type. Returns `None` if nothing is known about the results.
    pub(super) fn read_as(self, kind: AtomicType) -> Option<Interval> {
        if self.types & bit(AtomicType::Untyped) != 0 {
            return None;
        }
        let has_nan = self.has_nan || self.types != bit(kind);
        Some(if self.types & bit(kind) == 0 { Interval::NAN } else { Interval { has_nan, ..self } })
    }

    pub(super) fn union(self, other: Interval) -> Interval {
        Interval {
            min: self.min.min(other.min),
            max: self.max.max(other.max),
            has_nan: self.has_nan || other.has_nan,
            has_non_integer: self.has_non_integer || other.has_non_integer,
            has_zone: self.has_zone || other.has_zone,
            notations: self.notations | other.notations,
            types: self.types | other.types,
        }
    }

    /// Applies a non-decreasing function.
    pub(super) fn map(self, function: impl Fn(f64) -> f64) -> Interval {
        Interval { min: function(self.min), max: function(self.max), ..self }
    }

    /// Encloses the values after rounding them to integers in any way.
    pub(super) fn rounded(self) -> Interval {
        Interval { min: self.min.floor(), max: self.max.ceil(), has_non_integer: false, ..self }
    }

    pub(super) fn negated(self) -> Interval {
        Interval { min: -self.max, max: -self.min, ..self }
    }

    pub(super) fn absolute(self) -> Interval {
        Interval { min: self.min.max(-self.max).max(0.0), max: self.max.max(-self.min), ..self }
    }

    /// Unless the ends are exact, adds a margin well above the rounding error, which also encloses exact decimals.
    pub(super) fn widened(self) -> Interval {
        if !self.has_non_integer && self.absolute().max < MAX_EXACT {
            return self;
        }
        let slack = |end: f64| if end.is_finite() { (1.0 + end.abs()) * 1e-12 } else { 0.0 };
        Interval { min: self.min - slack(self.min), max: self.max + slack(self.max), has_non_integer: true, ..self }
    }

    pub(super) fn has_numbers(self) -> bool {
        self.min <= self.max
    }

    /// Rounding is monotonic, so the results for the extremes enclose all results.
    pub(super) fn combined(self, op: ArithmeticOp, other: Interval) -> Interval {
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
        let mut none = Interval { min: f64::INFINITY, max: f64::NEG_INFINITY, ..self.union(other) };
        none.has_non_integer |= op == ArithmeticOp::Divide;
        ends.into_iter().flatten().map(Interval::of).fold(none, Interval::union)
    }

    /// Whether the comparison holds, or is unknown, for some ISO date or time from each set of stored values.
    pub(super) fn times_may_compare(self, op: CompareOp, other: Interval) -> bool {
        let notations = self.notations | other.notations;
        let margin = match notations {
            _ if self.notations == 0 || other.notations == 0 => return false,
            NUMERIC_DATES => return false,
            _ if notations & NUMERIC_DATES != 0 => return true,
            _ if notations.is_power_of_two() => 0.0,
            _ if notations & TIMES_OF_DAY == 0 => NOTATION_MARGIN_US,
            _ => return true,
        };
        Interval { min: self.min - margin, max: self.max + margin, ..self }.widened().may_compare(op, other.widened())
    }

    /// Whether the comparison holds for some number from each interval, ignoring NaN.
    pub(super) fn may_compare(self, op: CompareOp, other: Interval) -> bool {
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
