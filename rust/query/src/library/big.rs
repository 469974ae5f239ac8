//! Integers and decimals that are too long for machine words.
//!
//! Every number that fits is an [`Atomic::Integer`] or an [`Atomic::Decimal`], so usual numbers never allocate.
//! Operations on those come here only if their exact result does not fit.

use super::failure::{Failure, Outcome, Overflow};
use super::value::Atomic;
use num_bigint::BigInt;
use num_integer::Integer;
use num_traits::{FromPrimitive, Signed, ToPrimitive, Zero};
use rust_decimal::Decimal;
use std::cmp::Ordering;
use std::fmt;
use std::rc::Rc;

/// The most digits of an integer or a decimal. The limit bounds the work of one operation.
pub const MOST_DIGITS: usize = 1000;
/// A coefficient of at most so many bits has at most [`MOST_DIGITS`] digits.
const SAFE_BITS: u64 = 3321;

/// The number `coefficient / 10^scale`.
#[derive(Clone, Debug)]
pub struct BigNumber {
    coefficient: BigInt,
    scale: u32,
}

/// Where a number goes that lies between two neighbours.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Direction {
    Floor,
    Ceiling,
    HalfUp,
    HalfToEven,
}

fn power_of_ten(exponent: u32) -> BigInt {
    BigInt::from(10).pow(exponent)
}

impl BigNumber {
    /// The value of an integer or a decimal; zero for any other value.
    pub(super) fn of(number: &Atomic<'_>) -> BigNumber {
        match number {
            Atomic::Integer(value) => BigNumber { coefficient: (*value).into(), scale: 0 },
            Atomic::Decimal(value) => BigNumber { coefficient: value.mantissa().into(), scale: value.scale() },
            Atomic::BigInteger(value) | Atomic::BigDecimal(value) => (**value).clone(),
            _ => BigNumber { coefficient: BigInt::ZERO, scale: 0 },
        }
    }

    /// The exact value of a double without its fraction; `None` for NaN and infinities.
    pub(super) fn of_double(value: f64) -> Option<BigNumber> {
        BigInt::from_f64(value).map(|coefficient| BigNumber { coefficient, scale: 0 })
    }

    /// The number with these ASCII digits before and after the point; `None` if there are too many.
    pub(super) fn of_digits(is_negative: bool, whole: &str, fraction: &str) -> Option<BigNumber> {
        let (whole, fraction) = (whole.trim_start_matches('0'), fraction.trim_end_matches('0'));
        if whole.len() + fraction.len() > MOST_DIGITS {
            return None;
        }
        let coefficient: BigInt = format!("0{whole}{fraction}").parse().ok()?;
        Some(BigNumber {
            coefficient: if is_negative { -coefficient } else { coefficient },
            scale: fraction.len() as u32,
        })
    }

    /// The number as an `xs:integer`, without its fraction.
    ///
    /// # Errors
    /// `FOAR0002` if it has too many digits.
    pub(super) fn into_integer<'a>(self) -> Outcome<Atomic<'a>> {
        let whole = BigNumber { coefficient: self.coefficient / power_of_ten(self.scale), scale: 0 };
        whole
            .coefficient
            .to_i64()
            .map_or_else(|| whole.checked().map(Atomic::BigInteger), |small| Ok(Atomic::Integer(small)))
    }

    /// The number as an `xs:decimal`.
    ///
    /// # Errors
    /// `FOAR0002` if it has too many digits.
    pub(super) fn into_decimal<'a>(mut self) -> Outcome<Atomic<'a>> {
        for zeros in [256, 16, 1] {
            // A number that ends in zeros is divisible by as many twos, which is quicker to see.
            while self.scale >= zeros && self.coefficient.trailing_zeros().is_none_or(|twos| twos >= zeros.into()) {
                let (shorter, rest) = self.coefficient.div_rem(&power_of_ten(zeros));
                if !rest.is_zero() {
                    break;
                }
                (self.coefficient, self.scale) = (shorter, self.scale - zeros);
            }
        }
        match self.coefficient.to_i128().and_then(|small| Decimal::try_from_i128_with_scale(small, self.scale).ok()) {
            Some(small) => Ok(Atomic::Decimal(small)),
            None => self.checked().map(Atomic::BigDecimal),
        }
    }

    fn checked(self) -> Outcome<Rc<BigNumber>> {
        let fits = self.scale as usize <= MOST_DIGITS
            && (self.coefficient.bits() <= SAFE_BITS || self.coefficient.abs() < power_of_ten(MOST_DIGITS as u32));
        if fits { Ok(Rc::new(self)) } else { Err(Failure::overflow("FOAR0002", Overflow::Number)) }
    }

    /// What one operation on the number costs, in the units of the meter.
    pub(super) fn cost(&self) -> u64 {
        32 + self.coefficient.bits() / 4 + u64::from(self.scale)
    }

    /// How many digits follow the point.
    pub(super) fn scale(&self) -> u32 {
        self.scale
    }

    pub(super) fn is_zero(&self) -> bool {
        self.coefficient.is_zero()
    }

    pub(super) fn is_negative(&self) -> bool {
        self.coefficient.is_negative()
    }

    /// The coefficients of two numbers at a common scale, and that scale.
    fn aligned(&self, other: &BigNumber) -> (BigInt, BigInt, u32) {
        let scale = self.scale.max(other.scale);
        let widened = |number: &BigNumber| &number.coefficient * power_of_ten(scale - number.scale);
        (widened(self), widened(other), scale)
    }

    pub(super) fn order(&self, other: &BigNumber) -> Ordering {
        let (a, b, _) = self.aligned(other);
        a.cmp(&b)
    }

    pub(super) fn negated(self) -> BigNumber {
        BigNumber { coefficient: -self.coefficient, ..self }
    }

    pub(super) fn plus(&self, other: &BigNumber) -> BigNumber {
        let (a, b, scale) = self.aligned(other);
        BigNumber { coefficient: a + b, scale }
    }

    pub(super) fn times(&self, other: &BigNumber) -> BigNumber {
        BigNumber { coefficient: &self.coefficient * &other.coefficient, scale: self.scale + other.scale }
    }

    /// The whole quotient and the remainder of a division by a number other than zero.
    pub(super) fn divided_whole(&self, divisor: &BigNumber) -> (BigNumber, BigNumber) {
        let (a, b, scale) = self.aligned(divisor);
        let (quotient, rest) = a.div_rem(&b);
        (BigNumber { coefficient: quotient, scale: 0 }, BigNumber { coefficient: rest, scale })
    }

    /// The quotient of a division by a number other than zero, to `scale` fraction digits; halves go towards zero.
    pub(super) fn divided(&self, divisor: &BigNumber, scale: u32) -> BigNumber {
        let (a, b, _) = self.aligned(divisor);
        let (mut coefficient, rest) = (a * power_of_ten(scale)).div_rem(&b);
        if rest.abs() * 2 > b.abs() {
            coefficient += rest.signum() * b.signum();
        }
        BigNumber { coefficient, scale }
    }

    /// The number rounded to `precision` fraction digits; a negative precision rounds to tens, hundreds and so on.
    pub(super) fn rounded(self, precision: i64, direction: Direction) -> BigNumber {
        let Ok(dropped) = u32::try_from(i64::from(self.scale) - precision) else { return self };
        let unit = power_of_ten(dropped);
        let (floor, rest) = self.coefficient.div_mod_floor(&unit);
        let goes_up = match (direction, (&rest + &rest).cmp(&unit)) {
            (Direction::Floor, _) => false,
            (Direction::Ceiling, _) => !rest.is_zero(),
            (Direction::HalfToEven, Ordering::Equal) => floor.is_odd(),
            (_, half) => half.is_ge(),
        };
        let coefficient = (floor + u8::from(goes_up)) * power_of_ten((-precision).max(0) as u32);
        BigNumber { coefficient, scale: precision.max(0) as u32 }
    }

    /// The nearest integer of 128 bits, for a number without a fraction.
    pub(super) fn saturated(&self) -> i128 {
        self.coefficient.to_i128().unwrap_or(if self.is_negative() { i128::MIN } else { i128::MAX })
    }

    /// The nearest double.
    pub(super) fn to_double(&self) -> f64 {
        self.to_string().parse().unwrap_or(f64::NAN)
    }

    /// The nearest float.
    pub(super) fn to_float(&self) -> f32 {
        self.to_string().parse().unwrap_or(f32::NAN)
    }
}

impl fmt::Display for BigNumber {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scale = self.scale as usize;
        let digits = format!("{:0>width$}", self.coefficient.magnitude().to_string(), width = scale + 1);
        let (whole, fraction) = digits.split_at(digits.len() - scale);
        let (sign, point) = (if self.is_negative() { "-" } else { "" }, if scale > 0 { "." } else { "" });
        write!(f, "{sign}{whole}{point}{fraction}")
    }
}
