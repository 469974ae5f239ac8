//! Times as people and programs write them, read as microseconds since 1970 in UTC.
//!
//! Every event time that arrives as text is read here. A text with two plausible meanings is refused, not guessed.

mod calendar;
mod format;
mod numbers;
#[cfg(test)]
mod tests;
mod zones;

pub use calendar::{DAYS, MONTHS};
pub use format::DateFormat;
pub use zones::{LocalTimeError, TimeZone};

use std::ops::RangeInclusive;

/// The timestamps that documents may have: the years 1 to 9999, which ISO 8601 and Python can write. No difference of
/// two overflows.
pub const MOMENTS: RangeInclusive<i64> = -62_135_596_800_000_000..=253_402_300_799_999_999;

const SECOND: i64 = 1_000_000;
/// No time is written with more bytes.
const LONGEST: usize = 200;

/// Why a text is no timestamp. The message follows the quoted text: `"x" is no timestamp: …`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TimeError {
    /// It has none of the known forms, or names a day or time that does not exist.
    #[error(
        "is no timestamp: write ISO 8601 (2026-05-04T13:30:00Z), RFC 2822 (Mon, 04 May 2026 13:30:00 +0200), \
         HL7 (20260504133000+0200), or seconds or milliseconds since 1970"
    )]
    Unknown,
    /// The same, where only the forms with a calendar date count.
    #[error("is no date or timestamp: write ISO 8601, such as 2026-05-04 or 2026-05-04T13:30:00Z")]
    NoDate,
    /// It is none of [`MOMENTS`].
    #[error("is no timestamp of the years 1 to 9999")]
    OutOfRange,
    /// It has several meanings: which ones, and what to write instead.
    #[error("is ambiguous as a timestamp: {0}")]
    Ambiguous(&'static str),
}

/// Reads a timestamp. A time without a zone is in UTC, a date alone is its midnight, and digits beyond microseconds are
/// cut off.
///
/// # Errors
/// If the text is no timestamp, or could be several.
pub fn parse_timestamp(text: &str) -> Result<i64, TimeError> {
    parse_event_time(text).map(Written::instant)
}

/// As [`parse_timestamp`], with the zone apart. A count since 1970 has the offset zero.
///
/// # Errors
/// As [`parse_timestamp`].
pub fn parse_event_time(text: &str) -> Result<Written, TimeError> {
    let text = text.trim();
    if text.len() > LONGEST {
        return Err(TimeError::Unknown);
    }
    let time = numbers::parse(text).unwrap_or_else(|| calendar::parse_written(text))?;
    if MOMENTS.contains(&time.instant()) { Ok(time) } else { Err(TimeError::OutOfRange) }
}

/// As [`parse_timestamp`], where a date is expected: `0` and `2026` do not count as seconds since 1970.
///
/// # Errors
/// Also for a number of fewer than nine digits that is no date.
pub fn parse_date(text: &str) -> Result<i64, TimeError> {
    let text = text.trim();
    match numbers::split(text) {
        Some((false, whole, None)) if whole.len() == 8 => {
            calendar::parse(text).and_then(|time| MOMENTS.contains(&time).then_some(time).ok_or(TimeError::OutOfRange))
        }
        Some((_, whole, _)) if whole.len() < 9 => Err(TimeError::Unknown),
        _ => parse_timestamp(text),
    }
}

/// A date and time as a text gives them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Written {
    /// Microseconds from 1970 to the date and time, as if they were in UTC.
    pub local: i64,
    /// The offset from UTC in microseconds, if the text has one.
    pub zone: Option<i64>,
    /// Whether the text has no time of day.
    pub is_date: bool,
}

impl Written {
    /// Microseconds since 1970. A time without a zone is in UTC.
    pub fn instant(self) -> i64 {
        self.local - self.zone.unwrap_or(0)
    }
}

/// Reads a calendar date with an optional time and zone. Digits beyond microseconds are cut off.
///
/// # Errors
/// As [`parse_timestamp`], and for a count since 1970, whose unit the text does not say.
pub fn parse_written(text: &str) -> Result<Written, TimeError> {
    let is_count = numbers::split(text).is_some_and(|(is_negative, whole, decimals)| {
        let is_date = || matches!(numbers::as_date(text, whole, decimals.is_some()), Some(Ok(_)));
        is_negative || !((whole.len() == 8 && decimals.is_none()) || (matches!(whole.len(), 12 | 14) && is_date()))
    });
    if is_count {
        return Err(TimeError::Ambiguous("a number does not say its unit; read it as a number, and convert that"));
    }
    let written = if text.len() > LONGEST { Err(TimeError::Unknown) } else { calendar::parse_written(text) };
    let written = written.map_err(|error| if error == TimeError::Unknown { TimeError::NoDate } else { error })?;
    let is_valid = MOMENTS.contains(&written.local) && MOMENTS.contains(&written.instant());
    if is_valid { Ok(written) } else { Err(TimeError::OutOfRange) }
}

/// The digits behind a decimal sign as millionths.
fn millionths(digits: &[u8]) -> i64 {
    digits.iter().chain(std::iter::repeat(&b'0')).take(6).fold(0, |sum, digit| sum * 10 + i64::from(digit - b'0'))
}
