//! Numbers of XPath 1.0: from and to strings (§4.2, §4.4), and rounding.

use crate::library::text::trim;

/// The number that a string denotes: an `xs:double` other than `INF` and `NaN`, with optional white space. Anything
/// else is NaN. The plus sign and the exponent are a departure from XPath 1.0.
pub fn to_number(text: &str) -> f64 {
    let trimmed = trim(text);
    let digits = trimmed.strip_prefix(['-', '+']).unwrap_or(trimmed);
    let is_negative = trimmed.starts_with('-');
    if digits.len() > LONG {
        return long_number(digits).copysign(if is_negative { -1.0 } else { 1.0 });
    }
    let (mut integer, mut point) = (0u64, None);
    for (at, byte) in digits.bytes().enumerate() {
        match byte {
            b'0'..=b'9' => integer = integer.wrapping_mul(10).wrapping_add(u64::from(byte - b'0')),
            b'.' if point.is_none() => point = Some(at),
            b'e' | b'E' if at > 0 => return trimmed.parse().unwrap_or(f64::NAN),
            _ => return f64::NAN,
        }
    }
    match digits.len() - usize::from(point.is_some()) {
        0 => f64::NAN,
        // Both operands are exact, so that the quotient is rounded once (Clinger, PLDI 1990).
        count if count < POWERS_OF_TEN.len() => {
            let number = integer as f64 / POWERS_OF_TEN[point.map_or(0, |at| count - at)];
            if is_negative { -number } else { number }
        }
        _ => trimmed.parse().unwrap_or(f64::NAN),
    }
}

/// Every integer below the last of them is a double.
const POWERS_OF_TEN: [f64; 16] = [1e0, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9, 1e10, 1e11, 1e12, 1e13, 1e14, 1e15];

/// With more digits than this a number is read by [`long_number`].
const LONG: usize = 4096;
/// Numbers with so many digits before the point are infinite, and those with so many zeros behind it nothing.
const MOST_DIGITS: usize = 400;
/// Of the digits behind the point so many count; of the others only whether there is any but zero.
const MOST_DECIMALS: usize = MOST_DIGITS + 800;

/// The number of a long text without sign. Long texts may be the string-values of many elements around them, so they are
/// looked through in parts large enough for wide instructions.
#[cold]
fn long_number(digits: &str) -> f64 {
    const PART: usize = 256;
    let others = |part: &[u8]| part.iter().fold(0, |count, byte| count + u32::from(!byte.is_ascii_digit()));
    let mut point = None;
    for (number, part) in digits.as_bytes().chunks(PART).enumerate() {
        match others(part) {
            0 => {}
            1 if point.is_none() && part.contains(&b'.') => {
                point = part.iter().position(|byte| *byte == b'.').map(|at| number * PART + at);
            }
            // Only now is the text read digit by digit. Rust's own words, such as `inf`, are not this long.
            _ if part.iter().any(|byte| matches!(byte, b'e' | b'E')) && !digits.starts_with(['-', '+']) => {
                return digits.parse().unwrap_or(f64::NAN);
            }
            _ => return f64::NAN,
        }
    }
    let has_nonzero = |digits: &str| {
        let in_part = |part: &[u8]| part.iter().fold(false, |found, digit| found | (*digit != b'0'));
        digits.as_bytes().chunks(PART).any(in_part)
    };
    let (whole, decimals) = point.map_or((digits, ""), |at| (&digits[..at], &digits[at + 1..]));
    let (high, whole) = whole.split_at(whole.len().saturating_sub(MOST_DIGITS));
    if has_nonzero(high) {
        return f64::INFINITY;
    }
    let (decimals, rest) = decimals.split_at(decimals.len().min(MOST_DECIMALS));
    format!("{whole}.{decimals}{}", u8::from(has_nonzero(rest))).parse().unwrap_or(f64::NAN)
}

/// A number as a string: no exponent, no point in integers, and the fewest digits that tell it from every other
/// double.
pub fn to_string(number: f64) -> String {
    if number.is_nan() {
        "NaN".into()
    } else if number.is_infinite() {
        if number > 0.0 { "Infinity".into() } else { "-Infinity".into() }
    } else if number == 0.0 {
        "0".into() // negative zero too
    } else {
        number.to_string()
    }
}

/// The nearest integer, halves towards positive infinity; what is between -0.5 and 0 becomes negative zero.
pub fn round(number: f64) -> f64 {
    // Not floor(number + 0.5): that sum is inexact, so that 0.49999999999999994 would become 1.
    let floor = number.floor();
    let rounded = if number - floor >= 0.5 { floor + 1.0 } else { floor };
    if rounded == 0.0 { 0.0_f64.copysign(number) } else { rounded }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn strings_become_numbers_only_in_the_grammar_of_finite_doubles() {
        for (text, expected) in [
            ("12", 12.0),
            (" \t\n\r-12.5 ", -12.5),
            (".5", 0.5),
            ("5.", 5.0),
            ("-.5", -0.5),
            ("007", 7.0),
            ("+1", 1.0),
            ("1E3", 1e3),
            ("3.99e-09", 3.99e-9),
            ("-.5e+1", -5.0),
            ("1e999", f64::INFINITY),
            ("0e999", 0.0),
        ] {
            assert_eq!(to_number(text), expected, "{text:?}");
        }
        for text in [
            "", " ", ".", "-", "-.", "+", "+-1", "1e", "1e+", "e3", ".e3", "1e3.0", "INF", "inf", "1 2", "- 1", "--1",
            "0x1", "Infinity", "NaN", "1.2.3", "\u{a0}1",
        ] {
            assert!(to_number(text).is_nan(), "{text:?}");
        }
        assert!(to_number("-0").is_sign_negative());
        assert_eq!(to_number(&"9".repeat(400)), f64::INFINITY);
    }

    #[test]
    fn short_numbers_are_rounded_correctly() {
        for seed in 1..20_000u64 {
            let mut text = (seed.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> (seed % 60)).to_string();
            text.insert(seed as usize / 60 % (text.len() + 1), '.');
            assert_eq!(Ok(to_number(&text)), text.parse(), "{text}");
        }
    }

    #[test]
    fn long_numbers_are_those_of_short_ones() {
        let zeros = "0".repeat(LONG);
        let close = "5".repeat(2 * LONG);
        for (text, expected) in [
            (format!("{zeros}12.5"), 12.5),
            (format!("-{zeros}.25{zeros}"), -0.25),
            (format!("1{zeros}"), f64::INFINITY),
            (format!("+1{zeros}e-{LONG}"), 1.0),
            (format!("-1{zeros}.5"), f64::NEG_INFINITY),
            (format!(".{zeros}1"), 0.0),
            (format!("0.{close}"), 5.0 / 9.0),
            // Half-way between two doubles, and a little more.
            (format!("9007199254740993.{zeros}"), 9_007_199_254_740_992.0),
            (format!("9007199254740993.{zeros}1"), 9_007_199_254_740_994.0),
        ] {
            assert_eq!(to_number(&text), expected, "{}", &text[..20]);
        }
        assert!(to_number(&format!("-{zeros}")).is_sign_negative());
        for text in [
            format!("{zeros}x"),
            format!("{zeros}1.1.1"),
            format!("{zeros}-1"),
            format!("--{zeros}"),
            format!("--{zeros}e1"),
        ] {
            assert!(to_number(&text).is_nan());
        }
    }

    #[test]
    fn numbers_become_the_shortest_decimal_without_exponent() {
        for (number, expected) in [
            (0.0, "0"),
            (-0.0, "0"),
            (1.0, "1"),
            (-1.5, "-1.5"),
            (0.1 + 0.2, "0.30000000000000004"),
            (1e21, "1000000000000000000000"),
            (1e-7, "0.0000001"),
            (123456789012345680.0, "123456789012345680"),
            (f64::NAN, "NaN"),
            (f64::INFINITY, "Infinity"),
            (f64::NEG_INFINITY, "-Infinity"),
        ] {
            assert_eq!(to_string(number), expected);
        }
        assert_eq!(to_number(&to_string(f64::MIN_POSITIVE)), f64::MIN_POSITIVE);
        assert_eq!(to_number(&to_string(f64::MAX)), f64::MAX);
    }

    #[test]
    fn halves_round_towards_positive_infinity() {
        for (number, expected) in [
            (2.5, 3.0),
            (-2.5, -2.0),
            (0.49999999999999994, 0.0),
            (-0.6, -1.0),
            (4503599627370497.0, 4503599627370497.0),
            (f64::INFINITY, f64::INFINITY),
        ] {
            assert_eq!(round(number), expected, "{number}");
        }
        assert!(round(-0.5).is_sign_negative() && round(-0.5) == 0.0);
        assert!(round(-0.2).is_sign_negative() && round(-0.0).is_sign_negative());
        assert!(round(0.2).is_sign_positive());
        assert!(round(f64::NAN).is_nan());
    }
}
