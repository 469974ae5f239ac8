//! Numbers of XML Schema: lexical forms and conversions.

use super::big::BigNumber;
use super::failure::{Failure, Outcome, Overflow, not_castable};
use super::text::trim;
use super::value::Atomic;
use crate::library::xpath1_number::to_number;
use rust_decimal::Decimal;
use std::fmt::{Display, UpperExp};

/// A machine decimal holds all numbers of so many digits.
const DECIMAL_DIGITS: usize = 28;

/// The `xs:integer` that a text stands for.
///
/// # Errors
/// `FOCA0003` for an integer with too many digits, `FORG0001` for any other text.
pub fn parse_integer<'a>(text: &str) -> Outcome<Atomic<'a>> {
    let signed = trim(text);
    if let Ok(value) = signed.parse() {
        return Ok(Atomic::Integer(value));
    }
    let digits = signed.strip_prefix(['+', '-']).unwrap_or(signed);
    if digits.is_empty() || !is_digits(digits.as_bytes()) {
        return Err(not_castable(text, "xs:integer"));
    }
    let number = BigNumber::of_digits(signed.starts_with('-'), digits, "");
    number.ok_or_else(|| Failure::overflow("FOCA0003", Overflow::Number))?.into_integer()
}

fn is_digits(bytes: &[u8]) -> bool {
    bytes.iter().all(u8::is_ascii_digit)
}

/// The `xs:decimal` that a text stands for, exactly.
///
/// # Errors
/// `FOCA0001` for a decimal with too many digits, `FORG0001` for any other text.
pub fn parse_decimal<'a>(text: &str) -> Outcome<Atomic<'a>> {
    let signed = trim(text);
    let unsigned = signed.strip_prefix(['+', '-']).unwrap_or(signed);
    let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
    if whole.len() + fraction.len() == 0 || !is_digits(whole.as_bytes()) || !is_digits(fraction.as_bytes()) {
        return Err(not_castable(text, "xs:decimal"));
    }
    let is_negative = signed.starts_with('-');
    if whole.len() + fraction.len() > DECIMAL_DIGITS {
        let number = BigNumber::of_digits(is_negative, whole, fraction);
        return number.ok_or_else(|| Failure::overflow("FOCA0001", Overflow::Number))?.into_decimal();
    }
    let digits = whole.bytes().chain(fraction.bytes());
    let coefficient = digits.fold(0, |coefficient, digit| coefficient * 10 + i128::from(digit - b'0'));
    let coefficient = if is_negative { -coefficient } else { coefficient };
    Ok(Atomic::Decimal(Decimal::from_i128_with_scale(coefficient, fraction.len() as u32)))
}

/// The `xs:double` that a text stands for (XML Schema 1.1 part 2, §3.3.5), white space around it allowed.
pub fn parse_double(text: &str) -> Option<f64> {
    let text = trim(text);
    // That function is faster for long numbers.
    if text.len() > 4096
        && let number = to_number(text)
        && !number.is_nan()
    {
        return Some(number);
    }
    if is_floating(text) { text.parse().ok() } else { None }
}

/// The `xs:float` that a text stands for.
pub fn parse_float(text: &str) -> Option<f32> {
    let text = trim(text);
    if is_floating(text) { text.parse().ok() } else { None }
}

/// Rules out what Rust reads beyond the schema's numbers: "inf", "nan", "infinity".
fn is_floating(text: &str) -> bool {
    text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'+' | b'-' | b'.' | b'e' | b'E'))
        || matches!(text, "INF" | "+INF" | "-INF" | "NaN")
}

/// A decimal as the nearest double.
pub fn decimal_to_double(value: Decimal) -> f64 {
    const POWERS: [f64; 23] = [
        1e0, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9, 1e10, 1e11, 1e12, 1e13, 1e14, 1e15, 1e16, 1e17, 1e18, 1e19,
        1e20, 1e21, 1e22,
    ];
    let coefficient = value.mantissa();
    match POWERS.get(value.scale() as usize) {
        // Both operands are exact, so the quotient is rounded once.
        Some(power) if coefficient.abs() < 1 << 53 => coefficient as i64 as f64 / power,
        _ => format!("{coefficient}e-{}", value.scale()).parse().unwrap_or(f64::NAN),
    }
}

/// A decimal as the nearest float.
pub(super) fn decimal_to_float(value: Decimal) -> f32 {
    format!("{}e-{}", value.mantissa(), value.scale()).parse().unwrap_or(f32::NAN)
}

/// A double as `xs:string` (Functions and Operators 3.1, §19.1.2.2).
pub fn double_text(value: f64) -> String {
    floating_text(value, (1e-6..1e6).contains(&value.abs()))
}

/// A float as `xs:string`.
pub(super) fn float_text(value: f32) -> String {
    floating_text(value, (1e-6..1e6).contains(&value.abs()))
}

fn floating_text<T: Copy + Display + UpperExp + Into<f64>>(value: T, is_plain: bool) -> String {
    let double: f64 = value.into();
    if double.is_infinite() {
        return if double > 0.0 { "INF" } else { "-INF" }.into();
    }
    if is_plain || double == 0.0 || double.is_nan() {
        return value.to_string();
    }
    let text = format!("{value:E}");
    match text.split_once('E') {
        Some((digits, exponent)) if !digits.contains('.') => format!("{digits}.0E{exponent}"),
        _ => text,
    }
}

/// `fn:round`: to the nearest integer, halves upwards, the sign of zero kept.
#[inline]
pub fn round_double(value: f64) -> f64 {
    // Not floor(value + 0.5): that sum is inexact.
    let floor = value.floor();
    (if value - floor >= 0.5 { floor + 1.0 } else { floor }).copysign(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn doubles_as_text() {
        let cases = [
            (1.0, "1"),
            (0.1, "0.1"),
            (-0.0, "-0"),
            (1e6, "1.0E6"),
            (999_999.5, "999999.5"),
            (1.5e-7, "1.5E-7"),
            (1e-6, "0.000001"),
            (1.25e10, "1.25E10"),
            (f64::INFINITY, "INF"),
        ];
        for (value, text) in cases {
            assert_eq!(double_text(value), text);
        }
    }

    #[test]
    fn texts_as_doubles() {
        for (text, value) in [(" 12 ", 12.0), ("1e3", 1000.0), ("+.5", 0.5), ("5.", 5.0), ("-INF", f64::NEG_INFINITY)] {
            assert_eq!(parse_double(text), Some(value), "{text}");
        }
        for text in ["", "inf", "infinity", "nan", "1 2", "0x10", "e", ".", "+", "1e", "--1"] {
            assert_eq!(parse_double(text), None, "{text}");
        }
    }
}
