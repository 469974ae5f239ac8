//! Shortcuts for numbers, dates and times in their usual form. Every other text is left to [`Scalar::cast`].

use super::Scalar;
use sardonyx_document::timestamps::MOMENTS;

/// Any number of so many digits is exact in a double.
const MOST_DIGITS: usize = 15;

const POWERS_OF_TEN: [i64; 19] = {
    let (mut powers, mut exponent) = ([1; 19], 1);
    while exponent < powers.len() {
        powers[exponent] = 10 * powers[exponent - 1];
        exponent += 1;
    }
    powers
};

/// The result of [`Scalar::cast`] without a format or decimal mark, if the text has the usual form and fits the type.
#[inline(always)]
pub(super) fn cast(scalar: Scalar, text: &[u8]) -> Option<i64> {
    match scalar {
        Scalar::Integer(bits) => {
            let (sign, digits, places) = number(text)?;
            (places == 0 && digits >> (bits - 1) == 0).then_some(sign * digits)
        }
        Scalar::Decimal(precision, scale) => {
            let (sign, digits, places) = number(text)?;
            let units = digits.checked_mul(*POWERS_OF_TEN.get(usize::from(scale).checked_sub(places)?)?)?;
            POWERS_OF_TEN.get(usize::from(precision)).is_none_or(|limit| units < *limit).then_some(sign * units)
        }
        Scalar::Double => {
            // Both operands of the division are exact, so the quotient is the nearest double.
            let (sign, digits, places) = number(text)?;
            Some((digits as f64 / (sign * POWERS_OF_TEN[places]) as f64).to_bits() as i64)
        }
        Scalar::Date => days(text),
        Scalar::LocalTimestamp => local_time(text),
        Scalar::Timestamp => instant(text),
        _ => None,
    }
}

/// Whether a number begins with a zero that its value does not keep, as a postcode may.
#[inline]
pub(super) fn has_leading_zero(text: &[u8]) -> bool {
    matches!(text, [b'0', b'0'..=b'9', ..])
}

/// The sign, the digits and the count of decimal places of a number such as `-12.50`.
#[inline(always)]
fn number(text: &[u8]) -> Option<(i64, i64, usize)> {
    let (sign, unsigned) = text.strip_prefix(b"-").map_or((1, text), |unsigned| (-1, unsigned));
    if unsigned.len() > MOST_DIGITS || !unsigned.first()?.is_ascii_digit() || has_leading_zero(unsigned) {
        return None;
    }
    let (mut digits, mut places) = (0, None);
    for (at, byte) in unsigned.iter().enumerate() {
        match byte {
            b'0'..=b'9' => digits = digits * 10 + i64::from(byte - b'0'),
            b'.' if places.is_none() => places = Some(unsigned.len() - at - 1),
            _ => return None,
        }
    }
    Some((sign, digits, places.unwrap_or(0)))
}

/// The microseconds since 1970 of a time such as `2026-05-04T13:30:00`.
fn local_time(text: &[u8]) -> Option<i64> {
    let (date, &[b'T', h1, h2, b':', m1, m2, b':', s1, s2]) = text.split_at_checked(10)? else { return None };
    let minutes = (days(date)? * 24 + two_digits([h1, h2], 24)?) * 60 + two_digits([m1, m2], 60)?;
    Some((minutes * 60 + two_digits([s1, s2], 60)?) * 1_000_000)
}

/// The same for a time that ends in `Z`, or in an offset such as `+02:00`.
fn instant(text: &[u8]) -> Option<i64> {
    let (local, zone) = text.split_at_checked(19)?;
    let minutes = match *zone {
        [b'Z'] => 0,
        [sign @ (b'+' | b'-'), h1, h2, b':', m1, m2] => {
            (two_digits([h1, h2], 14)? * 60 + two_digits([m1, m2], 60)?) * if sign == b'+' { 1 } else { -1 }
        }
        _ => return None,
    };
    Some(local_time(local)? - minutes * 60_000_000).filter(|instant| MOMENTS.contains(instant))
}

fn two_digits(digits: [u8; 2], end: i64) -> Option<i64> {
    let [tens, ones] = digits.map(|digit| i64::from(digit.wrapping_sub(b'0')));
    Some(tens * 10 + ones).filter(|number| ones < 10 && *number < end)
}

/// The days since 1970 of a date such as `2026-05-04`. Leap days are left to the calendar.
#[inline]
fn days(text: &[u8]) -> Option<i64> {
    const DAYS_BEFORE_MONTH: [u32; 13] = [0, 31, 59, 90, 120, 151, 181, 212, 243, 273, 304, 334, 365];
    const DAYS_BEFORE_1970: i64 = 719_162;
    let [_, _, _, _, b'-', _, _, b'-', _, _] = text else { return None };
    let add = |sum: u32, byte: &u8| byte.is_ascii_digit().then(|| sum * 10 + u32::from(byte - b'0'));
    let from_zero = |digits: &[u8]| digits.iter().try_fold(0, add)?.checked_sub(1);
    let (years, months, days) = (from_zero(&text[..4])?, from_zero(&text[5..7])? as usize, from_zero(&text[8..])?);
    let end_of_month = *DAYS_BEFORE_MONTH.get(months + 1)?;
    let day_of_year = Some(DAYS_BEFORE_MONTH[months] + days).filter(|day| *day < end_of_month)?;
    let februaries = years + u32::from(months >= 2);
    let leap_days = februaries / 4 - februaries / 100 + februaries / 400;
    Some(i64::from(365 * years + leap_days + day_of_year) - DAYS_BEFORE_1970)
}
