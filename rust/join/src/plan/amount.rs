//! Exact decimal numbers for sums and thresholds.

use sardonyx_index::bytes::{Malformed, Read, Reader, Writer};
use std::ops::{Add, Sub};

/// The most digits of a value before the point. Sums have 14 more, so no window that fits into memory overflows.
pub const WHOLE_DIGITS: u32 = 24;
/// The most digits of a value after the point.
pub const FRACTION_DIGITS: u32 = 36;
const ONE: u128 = 10_u128.pow(FRACTION_DIGITS);

/// The number `whole + fraction / 10^36`, where `whole` is rounded down, so that the fields order it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Amount {
    whole: i128,
    fraction: u128,
}

/// An amount with the number of digits that are written after its point.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Decimal {
    /// The value.
    pub amount: Amount,
    /// At least as many digits as the value needs.
    pub scale: u8,
}

/// Why a text cannot be added to a sum.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotDecimal {
    /// It is not written as a number.
    #[error("is not a number")]
    Syntax,
    /// It cannot be held exactly.
    #[error("has more than {WHOLE_DIGITS} digits before the point or {FRACTION_DIGITS} after it")]
    Digits,
}

impl Amount {
    /// Zero.
    pub const ZERO: Amount = Amount { whole: 0, fraction: 0 };

    /// The smallest amount above zero.
    pub(crate) const EPSILON: Amount = Amount { whole: 0, fraction: 1 };

    /// The amount divided by a count and rounded down, and whether that has left a remainder; None for zero.
    pub(crate) fn divided(self, count: usize) -> Option<(Amount, bool)> {
        // A remainder times half the digits of a fraction does not overflow.
        let (half, divisor) = (POWERS[FRACTION_DIGITS as usize / 2], count as u128);
        let whole = self.whole.checked_div_euclid(count as i128)?;
        let high = self.whole.rem_euclid(count as i128).cast_unsigned() * half + self.fraction / half;
        let low = high % divisor * half + self.fraction % half;
        Some((Amount { whole, fraction: high / divisor * half + low / divisor }, !low.is_multiple_of(divisor)))
    }

    /// The amount multiplied by a count.
    pub(crate) fn times(self, count: usize) -> Amount {
        let half = POWERS[FRACTION_DIGITS as usize / 2];
        let low = self.fraction % half * count as u128;
        let high = self.fraction / half * count as u128 + low / half;
        let whole = self.whole * count as i128 + (high / half).cast_signed();
        Amount { whole, fraction: high % half * half + low % half }
    }

    pub(crate) fn of_count(count: usize) -> Amount {
        Amount { whole: count as i128, fraction: 0 }
    }

    /// The smallest amount that is greater than a constant, or equal to it unless `is_strict`. The constant is the
    /// shortest decimal of its value, of any length.
    pub(crate) fn least_above(constant: &str, is_strict: bool) -> Amount {
        let (is_negative, digits) = unsigned(constant);
        let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
        let (kept, cut) = fraction.split_at(fraction.len().min(FRACTION_DIGITS as usize));
        let magnitude = Amount {
            whole: whole.parse().unwrap_or(i128::MAX).min(i128::MAX - 1),
            fraction: kept.parse().unwrap_or(0) * POWERS[FRACTION_DIGITS as usize - kept.len()],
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

/// Whether a text starts with a minus sign, and the text without its sign.
fn unsigned(text: &str) -> (bool, &str) {
    (text.starts_with('-'), text.strip_prefix(['+', '-']).unwrap_or(text))
}

impl std::str::FromStr for Decimal {
    type Err = NotDecimal;

    /// Reads digits with an optional sign, point and exponent, and with white space around them.
    fn from_str(text: &str) -> Result<Decimal, NotDecimal> {
        let (is_negative, text) = unsigned(text.trim_matches([' ', '\t', '\r', '\n']));
        let (digits, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
        let (is_small, exponent) = unsigned(exponent);
        let are_digits = [whole, fraction, exponent].iter().all(|part| part.bytes().all(|byte| byte.is_ascii_digit()));
        if !are_digits || exponent.is_empty() || whole.len() + fraction.len() == 0 {
            return Err(NotDecimal::Syntax);
        }
        let exponent = i64::from(exponent.parse().unwrap_or(u32::MAX)) * if is_small { -1 } else { 1 };
        let mut amount = Amount::ZERO;
        for (place, digit) in (1..).zip(whole.bytes().chain(fraction.bytes())).filter(|(_, digit)| *digit != b'0') {
            let (power, digit) = (whole.len() as i64 - place + exponent, digit - b'0');
            if (0..i64::from(WHOLE_DIGITS)).contains(&power) {
                amount.whole += i128::from(digit) * POWERS[power as usize].cast_signed();
            } else if (-i64::from(FRACTION_DIGITS)..0).contains(&power) {
                amount.fraction += u128::from(digit) * POWERS[(i64::from(FRACTION_DIGITS) + power) as usize];
            } else {
                return Err(NotDecimal::Digits);
            }
        }
        let scale = (fraction.len() as i64 - exponent).clamp(0, FRACTION_DIGITS.into()) as u8;
        Ok(Decimal { amount: if is_negative { Amount::ZERO - amount } else { amount }, scale })
    }
}

/// The powers of ten, up to [`ONE`].
const POWERS: [u128; FRACTION_DIGITS as usize + 1] = {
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
            write!(formatter, ".{:0scale$}", fraction / POWERS[FRACTION_DIGITS as usize - scale])?;
        }
        Ok(())
    }
}

impl Decimal {
    /// An amount that may need more digits than `scale`, rounded half up to at most so many further ones.
    pub(crate) fn with_more_digits(self, digits: u8) -> Decimal {
        let unit = |scale: u8| POWERS[FRACTION_DIGITS as usize - usize::from(scale)];
        let most = (self.scale + digits).min(FRACTION_DIGITS as u8);
        let mut amount = self.amount + Amount { whole: 0, fraction: unit(most) / 2 };
        amount.fraction -= amount.fraction % unit(most);
        let scale = (self.scale..most).find(|scale| amount.fraction.is_multiple_of(unit(*scale)));
        Decimal { amount, scale: scale.unwrap_or(most) }
    }

    pub(crate) fn write(self, writer: &mut Writer) {
        self.amount.write(writer);
        writer.bytes.push(self.scale);
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Read<Decimal> {
        let (amount, scale) = (Amount::read(reader)?, reader.take(1)?[0]);
        let fits = amount.whole.unsigned_abs() <= POWERS[WHOLE_DIGITS as usize] && amount.fraction < ONE;
        if !fits || u32::from(scale) > FRACTION_DIGITS {
            return Err(Malformed("a value of a sum is out of range"));
        }
        Ok(Decimal { amount, scale })
    }
}
