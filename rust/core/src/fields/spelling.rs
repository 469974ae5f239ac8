//! The spellings that a typed value does not keep, but that may matter. A set of spellings is a mask of bits.

use super::{Kind, Notation, Scalar};

/// The name of each bit, from the lowest.
const NAMES: [&str; 7] = ["offset", "comma", "grouped", "point", "tenth", "padded_tenth", "nanoseconds"];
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
/// A time with digits below a microsecond. No time in its usual form has these, so [`find`] does not look for them.
pub(super) const NANOSECONDS: u8 = 1 << 6;

/// The names of the spellings of a number or time without surrounding white space, except `nanoseconds`.
pub fn spellings(text: &str) -> impl Iterator<Item = &'static str> + use<> {
    names(of_number(text.as_bytes()) | of_time(text.as_bytes(), &Notation::default()))
}

pub(super) fn names(set: u8) -> impl Iterator<Item = &'static str> {
    (0..NAMES.len()).filter(move |bit| set & (1 << bit) != 0).map(|bit| NAMES[bit])
}

/// The spellings to look for in a field.
pub(super) fn wanted(kind: &Kind) -> u8 {
    match kind {
        Kind::Scalar(Scalar::String, _) | Kind::Rescued(_) => COMMA,
        Kind::Scalar(Scalar::Integer(_), _) => GROUPED,
        Kind::Scalar(Scalar::Decimal(..) | Scalar::Float | Scalar::Double, _) => GROUPED | POINT | TENTH | PADDED_TENTH,
        Kind::Scalar(Scalar::Timestamp, notation) if notation.cleaning.truncates_times => OFFSET | NANOSECONDS,
        Kind::Scalar(Scalar::LocalTimestamp, notation) if notation.cleaning.truncates_times => NANOSECONDS,
        Kind::Scalar(Scalar::Date | Scalar::Timestamp, _) => OFFSET,
        _ => 0,
    }
}

/// Returns the `wanted` spellings that occur in a field's text.
#[inline(always)]
pub(super) fn find(wanted: u8, text: &[u8], kind: &Kind) -> u8 {
    match (wanted & !NANOSECONDS, text, kind) {
        (0, ..) => 0,
        (OFFSET, _, Kind::Scalar(_, notation)) => of_time(text.trim_ascii(), notation),
        (_, [b'A'..=u8::MAX, ..], _) => 0,
        (COMMA, ..) if !text.contains(&b',') => 0,
        _ => of_number(text.trim_ascii()) & wanted,
    }
}

fn of_time(text: &[u8], notation: &Notation) -> u8 {
    // A plain date and the usual ways to write UTC need no second parse.
    let has_no_offset = match text {
        _ if !notation.formats.is_empty() => false,
        [.., b'0'..=b'9', b'Z'] | [.., b' ', b'G', b'M', b'T'] | [.., b' ', b'U', b'T', b'C'] => true,
        [.., b'+' | b'-', b'0', b'0', b':', b'0', b'0'] | [.., b'+' | b'-', b'0', b'0', b'0', b'0'] => true,
        _ => text.len() <= "yyyy-MM-dd".len(),
    };
    let offset = || notation.written(str::from_utf8(text).ok()?)?.zone;
    if has_no_offset || offset().unwrap_or(0) == 0 { 0 } else { OFFSET }
}

/// Whether a time has other digits than 0 after its sixth decimal place.
pub(super) fn has_nanoseconds(time: &str) -> bool {
    let has_more = |(_, end): (&str, &str)| end.bytes().take_while(u8::is_ascii_digit).skip(6).any(|it| it != b'0');
    time.len() > "yyyyMMddHHmmss.SSSSSS".len() && time.rsplit_once('.').is_some_and(has_more)
}

fn of_number(text: &[u8]) -> u8 {
    let unsigned = text.strip_prefix(b"-").unwrap_or(text);
    let Some(mark) = unsigned.iter().rposition(|byte| !byte.is_ascii_digit()) else { return 0 };
    let (whole @ [b'0'..=b'9', ..], fraction @ [b'.' | b',', _, ..]) = unsigned.split_at(mark) else { return 0 };
    match fraction {
        [b',', ..] if whole.iter().all(|byte| matches!(byte, b'0'..=b'9' | b'.')) => COMMA,
        _ if !whole.iter().all(u8::is_ascii_digit) => 0,
        [b'.', _, _, _] if whole.len() <= 3 && whole[0] != b'0' => GROUPED,
        _ if text[0] == b'-' => POINT,
        [b'.', b'1'..=b'9'] => POINT | TENTH,
        [b'.', b'1'..=b'9', b'0'] => POINT | PADDED_TENTH,
        _ => POINT,
    }
}

/// Whether the point of a number such as 20.000 may separate thousands.
pub(super) fn may_be_grouped(text: &str) -> bool {
    of_number(text.as_bytes()) == GROUPED
}
