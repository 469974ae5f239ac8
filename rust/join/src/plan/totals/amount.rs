//! Exact fixed-point decimals for the sums of totals, and for the constants after `HAVING`.
//!
//! The sum of a window is computed as the difference of two running sums. With floating-point numbers, values that have
//! long left the window would affect the rounding of that difference.

use sardonyx_index::bytes::{Malformed, Read, Reader, Writer};
use std::ops::{Add, Sub};

/// The maximum digits before the point in one value. An `i128` has 14 more, so the sum of a window that fits into
/// memory cannot overflow.
const WHOLE_DIGITS: u32 = 24;
const FRACTION_DIGITS: u32 = 36;
const ONE: u128 = 10_u128.pow(FRACTION_DIGITS);

/// The number `whole + fraction / 10^36`. `whole` is rounded down, also for negative numbers, so `fraction` is always
/// below `ONE` and the derived order is the numeric order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Amount {
    whole: i128,
    fraction: u128,
}

/// An amount with its written precision, so that `1.50 + 1.50` is printed as `3.00`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Decimal {
    pub(crate) amount: Amount,
    /// The number of digits after the point, which is at least what `amount` needs.
    pub(crate) scale: u8,
}

/// Why a text cannot be added to a sum.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum DecimalError {
    #[error("is not a number")]
    Syntax,
    #[error("has more than {WHOLE_DIGITS} digits before the point or {FRACTION_DIGITS} after it")]
    Digits,
}

impl Amount {
    pub const ZERO: Amount = Amount { whole: 0, fraction: 0 };

    /// The smallest amount above zero.
    pub(crate) const EPSILON: Amount = Amount { whole: 0, fraction: 1 };

    /// Returns the quotient, rounded down, and whether there was a remainder. Returns `None` if `count` is zero.
    pub(crate) fn divided_by(self, count: usize) -> Option<(Amount, bool)> {
        // Long division in two halves of 18 digits, because a remainder times 10^18 does not overflow.
        let (half_scale, divisor) = (POWERS_OF_TEN[FRACTION_DIGITS as usize / 2], count as u128);
        let whole = self.whole.checked_div_euclid(count as i128)?;
        let high = self.whole.rem_euclid(count as i128).cast_unsigned() * half_scale + self.fraction / half_scale;
        let low = high % divisor * half_scale + self.fraction % half_scale;
        Some((Amount { whole, fraction: high / divisor * half_scale + low / divisor }, !low.is_multiple_of(divisor)))
    }

    pub(crate) fn times(self, count: usize) -> Amount {
        let half_scale = POWERS_OF_TEN[FRACTION_DIGITS as usize / 2];
        let low = self.fraction % half_scale * count as u128;
        let high = self.fraction / half_scale * count as u128 + low / half_scale;
        let whole = self.whole * count as i128 + (high / half_scale).cast_signed();
        Amount { whole, fraction: high % half_scale * half_scale + low % half_scale }
    }

    /// Returns `None` unless the amount is a whole number of millionths that fits.
    pub(crate) fn millionths(self) -> Option<i64> {
        const MILLIONTH: u128 = ONE / 1_000_000;
        let fraction = self.fraction.is_multiple_of(MILLIONTH).then_some((self.fraction / MILLIONTH) as i64)?;
        i64::try_from(self.whole).ok()?.checked_mul(1_000_000)?.checked_add(fraction)
    }

    pub(crate) fn from_count(count: usize) -> Amount {
        Amount { whole: count as i128, fraction: 0 }
    }

    /// Returns the smallest amount that satisfies `> constant` if `is_strict`, and otherwise `>= constant`. The
    /// constant is a decimal without redundant zeros, and may have more digits than an amount can hold.
    pub(crate) fn least_above(constant: &str, is_strict: bool) -> Amount {
        let (is_negative, digits) = split_sign(constant);
        let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
        let (kept, cut) = fraction.split_at(fraction.len().min(FRACTION_DIGITS as usize));
        let magnitude = Amount {
            whole: whole.parse().unwrap_or(i128::MAX).min(i128::MAX - 1),
            fraction: kept.parse().unwrap_or(0) * POWERS_OF_TEN[FRACTION_DIGITS as usize - kept.len()],
        };
        let goes_up = if cut.is_empty() { is_strict } else { !is_negative };
        (if is_negative { Amount::ZERO - magnitude } else { magnitude }) + Amount { whole: 0, fraction: goes_up.into() }
    }

    pub(crate) fn write(self, writer: &mut Writer) {
        writer.bytes.extend(self.whole.to_le_bytes());
        writer.bytes.extend(self.fraction.to_le_bytes());
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Read<Amount> {
        let mut wide = || -> Read<u128> { Ok(u128::from(reader.read_u64()?) | (u128::from(reader.read_u64()?) << 64)) };
        Ok(Amount { whole: wide()?.cast_signed(), fraction: wide()? })
    }
}

impl Add for Amount {
    type Output = Amount;

    fn add(self, other: Amount) -> Amount {
        let (whole, fraction) = (self.whole + other.whole, self.fraction + other.fraction);
        if fraction < ONE { Amount { whole, fraction } } else { Amount { whole: whole + 1, fraction: fraction - ONE } }
    }
}

impl Sub for Amount {
    type Output = Amount;

    fn sub(self, other: Amount) -> Amount {
        let whole = self.whole - other.whole;
        match self.fraction.checked_sub(other.fraction) {
            Some(fraction) => Amount { whole, fraction },
            None => Amount { whole: whole - 1, fraction: self.fraction + ONE - other.fraction },
        }
    }
}

/// Returns whether the text starts with a minus sign, and the text after any sign.
fn split_sign(text: &str) -> (bool, &str) {
    (text.starts_with('-'), text.strip_prefix(['+', '-']).unwrap_or(text))
}

impl std::str::FromStr for Decimal {
    type Err = DecimalError;

    /// Parses digits with an optional sign, point and exponent. Surrounding white space is ignored.
    fn from_str(text: &str) -> Result<Decimal, DecimalError> {
        let (is_negative, text) = split_sign(text.trim_matches([' ', '\t', '\r', '\n']));
        let (digits, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
        let (is_negative_exponent, exponent) = split_sign(exponent);
        let are_digits = [whole, fraction, exponent].iter().all(|part| part.bytes().all(|byte| byte.is_ascii_digit()));
        if !are_digits || exponent.is_empty() || whole.len() + fraction.len() == 0 {
            return Err(DecimalError::Syntax);
        }
        let exponent = i64::from(exponent.parse().unwrap_or(u32::MAX)) * if is_negative_exponent { -1 } else { 1 };
        let mut amount = Amount::ZERO;
        for (ordinal, digit) in (1..).zip(whole.bytes().chain(fraction.bytes())).filter(|(_, digit)| *digit != b'0') {
            let (power, digit) = (whole.len() as i64 - ordinal + exponent, digit - b'0');
            if (0..i64::from(WHOLE_DIGITS)).contains(&power) {
                amount.whole += i128::from(digit) * POWERS_OF_TEN[power as usize].cast_signed();
            } else if (-i64::from(FRACTION_DIGITS)..0).contains(&power) {
                amount.fraction += u128::from(digit) * POWERS_OF_TEN[(i64::from(FRACTION_DIGITS) + power) as usize];
            } else {
                return Err(DecimalError::Digits);
            }
        }
        let scale = (fraction.len() as i64 - exponent).clamp(0, FRACTION_DIGITS.into()) as u8;
        Ok(Decimal { amount: if is_negative { Amount::ZERO - amount } else { amount }, scale })
    }
}

const POWERS_OF_TEN: [u128; FRACTION_DIGITS as usize + 1] = {
    let (mut powers, mut at) = ([1; FRACTION_DIGITS as usize + 1], 1);
    while at < powers.len() {
        powers[at] = 10 * powers[at - 1];
        at += 1;
    }
    powers
};

impl std::fmt::Display for Decimal {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (sign, Amount { whole, fraction }) =
            if self.amount < Amount::ZERO { ("-", Amount::ZERO - self.amount) } else { ("", self.amount) };
        write!(formatter, "{sign}{whole}")?;
        let scale = usize::from(self.scale);
        if scale > 0 {
            write!(formatter, ".{:0scale$}", fraction / POWERS_OF_TEN[FRACTION_DIGITS as usize - scale])?;
        }
        Ok(())
    }
}

impl Decimal {
    /// Rounds an average half up to at most `scale + digits` decimals, and uses the smallest scale from `scale` on that
    /// shows the rounded value.
    pub(crate) fn with_more_digits(self, digits: u8) -> Decimal {
        let unit = |scale: u8| POWERS_OF_TEN[FRACTION_DIGITS as usize - usize::from(scale)];
        let max_scale = (self.scale + digits).min(FRACTION_DIGITS as u8);
        let mut amount = self.amount + Amount { whole: 0, fraction: unit(max_scale) / 2 };
        amount.fraction -= amount.fraction % unit(max_scale);
        let scale = (self.scale..max_scale).find(|scale| amount.fraction.is_multiple_of(unit(*scale)));
        Decimal { amount, scale: scale.unwrap_or(max_scale) }
    }

    pub(crate) fn write(self, writer: &mut Writer) {
        self.amount.write(writer);
        writer.bytes.push(self.scale);
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Read<Decimal> {
        let (amount, scale) = (Amount::read(reader)?, reader.take(1)?[0]);
        let fits = amount.whole.unsigned_abs() <= POWERS_OF_TEN[WHOLE_DIGITS as usize] && amount.fraction < ONE;
        if !fits || u32::from(scale) > FRACTION_DIGITS {
            return Err(Malformed("a value of a sum is out of range"));
        }
        Ok(Decimal { amount, scale })
    }
}
