//! Time zones, for the local times of fields and of documents.

use super::SECOND;
use jiff::civil::{self, DateTime};
use jiff::tz::{self, AmbiguousOffset, Offset};
use jiff::{SignedDuration, Timestamp};

const EPOCH: DateTime = civil::datetime(1970, 1, 1, 0, 0, 0, 0);

/// Why a local time is no single instant. The message follows the quoted text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LocalTimeError {
    /// The time is in the hour that repeats at the end of daylight saving time.
    #[error("occurs twice in the time_zone, since the clocks go back; only a time with its offset is unambiguous")]
    Repeated,
    /// The time is in the hour that is skipped at the start of daylight saving time.
    #[error("does not occur in the time_zone, since the clocks go forward")]
    Skipped,
}

/// The offsets of a time zone from UTC.
#[derive(Clone, Debug)]
pub struct TimeZone(tz::TimeZone);

impl TimeZone {
    /// The zone that is always this many seconds east of UTC.
    ///
    /// # Errors
    /// If that is 26 hours or more.
    pub fn fixed(seconds: i32) -> Result<TimeZone, String> {
        Offset::from_seconds(seconds).map(|offset| TimeZone(offset.to_time_zone())).map_err(|error| error.to_string())
    }

    /// The zone in a file of the time zone database (RFC 8536).
    ///
    /// # Errors
    /// If the file is damaged.
    pub fn from_tzif(content: &[u8]) -> Result<TimeZone, String> {
        tz::TimeZone::tzif("", content).map(TimeZone).map_err(|error| error.to_string())
    }

    /// The offset of a local time, both in microseconds. A date is the first moment of its day, so it has an offset
    /// even if the clocks change at midnight.
    ///
    /// # Errors
    /// If a change of the clocks repeats or skips the local time.
    pub fn offset_of(&self, local: i64, is_date: bool) -> Result<i64, LocalTimeError> {
        // A `Timestamp` cannot hold the last hours of the year 9999, which documents use for "no end".
        let local = EPOCH.saturating_add(SignedDuration::from_secs(local.div_euclid(SECOND)));
        let offset = match self.0.to_ambiguous_timestamp(local).offset() {
            AmbiguousOffset::Unambiguous { offset } => offset,
            AmbiguousOffset::Fold { before, .. } | AmbiguousOffset::Gap { before, .. } if is_date => before,
            AmbiguousOffset::Fold { .. } => return Err(LocalTimeError::Repeated),
            AmbiguousOffset::Gap { .. } => return Err(LocalTimeError::Skipped),
        };
        Ok(i64::from(offset.seconds()) * SECOND)
    }

    /// Whether `other` has this zone's offset at first, and at each of this zone's transitions.
    fn is_followed_by(&self, other: &TimeZone) -> bool {
        let transitions = self.0.following(Timestamp::MIN).map(|transition| transition.timestamp());
        transitions.chain([Timestamp::MIN]).all(|instant| self.0.to_offset(instant) == other.0.to_offset(instant))
    }
}

/// Zones are equal if they always have the same offset, whatever their names and abbreviations.
impl PartialEq for TimeZone {
    fn eq(&self, other: &TimeZone) -> bool {
        self.0 == other.0 || (self.is_followed_by(other) && other.is_followed_by(self))
    }
}
