//! The spellings that a typed value does not keep, but that may matter. A set of spellings is a mask of bits.

use super::{Kind, Scalar};
use sardonyx_document::timestamps::parse_written;

/// The name of each bit, from the lowest.
const NAMES: [&str; 7] = ["offset", "comma", "grouped", "point", "tenth", "padded_tenth", "amount"];
/// A time or date in another zone than UTC.
const OFFSET: u8 = 1;
/// A number with a decimal comma.
const COMMA: u8 = 1 << 1;
/// A number such as 20.000, whose point may separate thousands.
const GROUPED: u8 = 1 << 2;
/// Any other number with a point.
const POINT: u8 = 1 << 3;
/// A number such as 3.9.
const TENTH: u8 = 1 << 4;
/// A number such as 3.10.
const PADDED_TENTH: u8 = 1 << 5;
/// A number with a point that is unlike a version, such as 3.05, 2.50, 120.10 or -1.5.
const AMOUNT: u8 = 1 << 6;

/// The names of the spellings of a number without surrounding white space.
pub fn spellings(text: &str) -> impl Iterator<Item = &'static str> + use<> {
    names(of_number(text.as_bytes()))
}

pub(super) fn names(set: u8) -> impl Iterator<Item = &'static str> {
    (0..NAMES.len()).filter(move |bit| set & (1 << bit) != 0).map(|bit| NAMES[bit])
}

/// The spellings to look for in a field.
pub(super) fn wanted(kind: &Kind) -> u8 {
    match kind {
        Kind::Scalar(Scalar::String, _) => COMMA,
        Kind::Scalar(Scalar::Integer(_), _) => GROUPED,
        Kind::Scalar(Scalar::Decimal(..) | Scalar::Double, _) => GROUPED | POINT | TENTH | PADDED_TENTH | AMOUNT,
        Kind::Scalar(Scalar::Date | Scalar::Timestamp, _) => OFFSET,
        _ => 0,
    }
}

/// Returns the `wanted` spellings that occur in a field's text.
#[inline(always)]
pub(super) fn find(wanted: u8, text: &[u8]) -> u8 {
    match (wanted, text) {
        (0, _) => 0,
        (OFFSET, _) => of_time(text.trim_ascii()),
        (_, [b'A'..=u8::MAX, ..]) => 0,
        (COMMA, _) if !text.contains(&b',') => 0,
        _ => of_number(text.trim_ascii()) & wanted,
    }
}

fn of_time(text: &[u8]) -> u8 {
    // A plain date and the usual ways to write UTC need no second parse.
    let has_no_offset = match text {
        [.., b'Z'] | [.., b' ', b'G', b'M', b'T'] | [.., b' ', b'U', b'T', b'C'] => true,
        [.., b'+' | b'-', b'0', b'0', b':', b'0', b'0'] | [.., b'+' | b'-', b'0', b'0', b'0', b'0'] => true,
        _ => text.len() <= "yyyy-MM-dd".len(),
    };
    let offset = || parse_written(str::from_utf8(text).ok()?).ok()?.zone;
    if has_no_offset || offset().unwrap_or(0) == 0 { 0 } else { OFFSET }
}

fn of_number(text: &[u8]) -> u8 {
    let unsigned = text.strip_prefix(b"-").unwrap_or(text);
    let Some(mark) = unsigned.iter().rposition(|byte| !byte.is_ascii_digit()) else { return 0 };
    let (whole @ [b'0'..=b'9', ..], fraction @ [b'.' | b',', _, ..]) = unsigned.split_at(mark) else { return 0 };
    match fraction {
        [b',', ..] if whole.iter().all(|byte| matches!(byte, b'0'..=b'9' | b'.')) => COMMA,
        _ if !whole.iter().all(u8::is_ascii_digit) => 0,
        [b'.', _, _, _] if whole.len() <= 3 && whole[0] != b'0' => GROUPED,
        _ if text[0] == b'-' => POINT | AMOUNT,
        [b'.', b'1'..=b'9'] => POINT | TENTH,
        [b'.', b'1' | b'2', b'0'] if whole.len() <= 2 => POINT | PADDED_TENTH,
        [b'.', b'1'..=b'9', b'0'] => POINT | PADDED_TENTH | AMOUNT,
        [b'.', b'0'] | [b'.', b'1' | b'2', _] => POINT,
        _ => POINT | AMOUNT,
    }
}

/// Whether the point of a number such as 20.000 may separate thousands.
pub(super) fn may_be_grouped(text: &str) -> bool {
    of_number(text.as_bytes()) == GROUPED
}
