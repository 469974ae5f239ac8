//! The order of ISO 8601 dates and times in the `WHERE` of a join, where XPath 1.0 would compare them as NaN.

use super::failure::{Failure, Outcome};
use sardonyx_document::timestamps::parse_written;
use std::cmp::Ordering;

const HOUR_US: i64 = 3_600_000_000;
const DAY_US: i64 = 24 * HOUR_US;
/// No time zone is further from UTC.
const MAX_OFFSET_US: u64 = 14 * HOUR_US as u64;
const DATE_LENGTH: usize = "2026-05-04".len();

/// The parts that a text states.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Notation {
    /// `2026-05-04`. A zone after it is ignored.
    Date,
    /// `2026-05-04T13:30`
    LocalDateTime,
    /// `2026-05-04T13:30Z`
    ZonedDateTime,
    /// `13:30`
    LocalTime,
    /// `13:30Z`
    ZonedTime,
}

impl Notation {
    fn has_date(self) -> bool {
        !matches!(self, Notation::LocalTime | Notation::ZonedTime)
    }

    /// Whether all values of the two notations are in a certain order.
    pub fn is_comparable_with(self, other: Notation) -> bool {
        self == other || ([self, other].contains(&Notation::Date) && self.has_date() && other.has_date())
    }
}

/// A date, a date with a time, or a time of day.
#[derive(Clone, Copy, Debug)]
pub struct IsoTime {
    /// The parts that its text states.
    pub notation: Notation,
    /// Microseconds since 1970. Without a zone they are counted as in UTC, and without a date from 1970-01-01.
    pub instant: i64,
    /// The day as it is written, counted from 1970.
    day: i64,
}

impl IsoTime {
    /// Returns `None` unless the text is in ISO 8601, as `2026-05-04` and `20260504` are. A space may stand for the `T`.
    pub fn parse(text: &str) -> Option<IsoTime> {
        let text = text.trim_ascii();
        let (written, local, zoned) = match text.as_bytes() {
            [_, _, _, _, b'-', _, _, b'-', _, _, b'T' | b't' | b' ', ..] => {
                (parse_written(text), Notation::LocalDateTime, Notation::ZonedDateTime)
            }
            [_, _, _, _, b'-', _, _, b'-', _, _]
            | [_, _, _, _, b'-', _, _, b'-', _, _, b'Z']
            | [_, _, _, _, b'-', _, _, b'-', _, _, b'+' | b'-', _, _, b':', _, _] => {
                (parse_written(text.get(..DATE_LENGTH)?), Notation::Date, Notation::Date)
            }
            digits @ [_, _, _, _, _, _, _, _] if digits.iter().all(u8::is_ascii_digit) => {
                (parse_written(text), Notation::Date, Notation::Date)
            }
            [_, _, _, _, _, _, _, _, b'T', ..] if text.as_bytes()[..8].iter().all(u8::is_ascii_digit) => {
                (parse_written(text), Notation::LocalDateTime, Notation::ZonedDateTime)
            }
            [_, _, b':', ..] => {
                (parse_written(&format!("1970-01-01T{text}")), Notation::LocalTime, Notation::ZonedTime)
            }
            _ => return None,
        };
        let written = written.ok()?;
        let notation = if written.zone.is_some() { zoned } else { local };
        Some(IsoTime { notation, instant: written.instant(), day: written.local.div_euclid(DAY_US) })
    }
}

/// The order of two texts, or `None` unless both are ISO dates or times. A date and a time are compared by their days.
///
/// # Errors
/// If the order depends on a zone or a date that only one of the texts states.
pub fn order_of_times(left: &str, right: &str) -> Outcome<Option<Ordering>> {
    let Some((a, b)) = IsoTime::parse(left).zip(IsoTime::parse(right)) else { return Ok(None) };
    let unknown = |part: &str| {
        let message =
            format!("the order of {left:?} and {right:?} is unknown, because only one of them states a {part}");
        Err(Failure::dynamic("XPTY0004", message))
    };
    if a.notation.has_date() != b.notation.has_date() {
        return unknown("date");
    }
    if [a.notation, b.notation].contains(&Notation::Date) {
        return Ok(Some(a.day.cmp(&b.day)));
    }
    if a.notation != b.notation && a.instant.abs_diff(b.instant) <= MAX_OFFSET_US {
        return unknown("zone. Append the zone of the local time, as in concat(t, '+01:00')");
    }
    Ok(Some(a.instant.cmp(&b.instant)))
}
