//! Turns a time as it was written into a timestamp and its form (`forms.rs`).

use super::forms::TimeForm;
use super::timestamp_paths::DAY_US;
use super::{MOMENTS, format_timestamp};
use chrono::NaiveDate;
use sardonyx_document::timestamps::{TimeError, TimeZone, parse_event_time};
use std::ops::Range;

const SECOND_US: i64 = 1_000_000;
/// A number with more digits is a time of our age.
const COUNT_DIGITS: usize = 8;
const YEARS: Range<i64> = 1900..2200;
/// Spreadsheets count days from the end of 1899; these are the years 1970 to 2099.
const DAY_NUMBERS: Range<i64> = 25_569..73_051;

/// The time of a document.
#[derive(Debug)]
pub(crate) struct EventTime {
    pub(crate) time: i64,
    pub(crate) form: TimeForm,
    /// Why the time cannot be used. Unless the form is refused, that matters only if a join reads the document.
    pub(crate) fault: Option<String>,
    /// Whether the document states no time at all, which matters only if a join reads it.
    pub(crate) is_missing: bool,
}

impl EventTime {
    fn new(time: i64, form: TimeForm) -> EventTime {
        EventTime { time, form, fault: None, is_missing: false }
    }

    /// Its timestamp sorts the document first, before any deadline that it may have to mark.
    pub(crate) fn unreadable(fault: Option<String>) -> EventTime {
        EventTime { time: *MOMENTS.start(), form: TimeForm::Unreadable, fault, is_missing: false }
    }

    pub(super) fn missing(fault: String) -> EventTime {
        EventTime { is_missing: true, ..EventTime::unreadable(Some(fault)) }
    }

    /// Reads a text. A fault is a predicate about that text.
    pub(super) fn parse(text: &str, zone: Option<&TimeZone>) -> EventTime {
        let written = match parse_event_time(text) {
            Ok(written) => written,
            Err(error) => return EventTime::unreadable(Some(error.to_string())),
        };
        if written.zone.is_none() {
            return EventTime::local(written.local, written.is_date, zone);
        }
        let text = text.trim();
        let whole = text.split_once('.').map_or(text, |(whole, _)| whole);
        match whole.len() <= COUNT_DIGITS && whole.parse::<i64>().is_ok() {
            // Spreadsheets write a time of day as a fraction, and `.0` says that the number counts seconds.
            true if whole == text || is_day_with_fraction(written.local) => EventTime::count(written.local),
            true => EventTime::new(written.local, TimeForm::Count),
            false if written.is_date => EventTime::new(written.instant(), TimeForm::Date),
            false => EventTime::new(written.instant(), TimeForm::Instant),
        }
    }

    /// Interprets a timestamp that was given beside a document.
    pub(crate) fn given(time: i64, form: TimeForm, zone: Option<&TimeZone>) -> EventTime {
        match form {
            TimeForm::Local | TimeForm::Date if MOMENTS.contains(&time) => {
                // A program gives a date as its midnight, which the clocks of some zones skip.
                let local = EventTime::local(time, time % DAY_US == 0, zone);
                let is_plain_midnight = form == TimeForm::Local && local.form == TimeForm::Date;
                let midnight = if zone.is_some() { TimeForm::Instant } else { TimeForm::Midnight };
                let quoted = |fault| format!("the timestamp {} {fault}", format_local(time));
                let form = if is_plain_midnight { midnight } else { local.form };
                EventTime { fault: local.fault.map(quoted), ..EventTime::new(local.time, form) }
            }
            TimeForm::ZonedDate => EventTime::new(time, TimeForm::Date),
            TimeForm::Count => EventTime::count(time),
            TimeForm::Unreadable => EventTime::unreadable(None),
            TimeForm::Misdirected => {
                EventTime { fault: Some(MISDIRECTED.into()), ..EventTime::new(time, TimeForm::Instant) }
            }
            _ => EventTime::new(time, TimeForm::Instant),
        }
    }

    fn local(local: i64, is_date: bool, zone: Option<&TimeZone>) -> EventTime {
        let form = match zone {
            _ if is_date => TimeForm::Date,
            Some(_) => TimeForm::Instant,
            None if local % DAY_US == 0 => TimeForm::Midnight,
            None => TimeForm::Local,
        };
        match zone.map_or(Ok(0), |zone| zone.offset_of(local, is_date)) {
            Ok(offset) if MOMENTS.contains(&(local - offset)) => EventTime::new(local - offset, form),
            Ok(_) => EventTime::unreadable(Some(TimeError::OutOfRange.to_string())),
            Err(error) => {
                EventTime { fault: Some(error.to_string()), ..EventTime::new(local - DAY_US, TimeForm::Unplaced) }
            }
        }
    }

    fn count(time: i64) -> EventTime {
        EventTime::new(time, if other_meaning(time).is_some() { TimeForm::DateLike } else { TimeForm::Count })
    }
}

const MISDIRECTED: &str = "the document has no timestamp, and JoinSettings.timestamps has no XPath for its stream, but \
    one for a stream that no join names and that has had no document. Give the document that stream, or write \
    Broker(timestamp=XPATH) for all streams. If you mean its arrival, give it the timestamp datetime.now(UTC)";

/// Reads a text that is a time with a zone, or a large count since 1970.
pub fn parse_instant(text: &str) -> Option<i64> {
    Some(EventTime::parse(text, None)).filter(|read| read.form == TimeForm::Instant).map(|read| read.time)
}

fn is_day_with_fraction(time: i64) -> bool {
    time % SECOND_US != 0 && DAY_NUMBERS.contains(&(time / SECOND_US))
}

/// Formats a time that has no zone.
pub(crate) fn format_local(time: i64) -> String {
    format_timestamp(time).trim_end_matches('Z').to_owned()
}

/// The date that a whole number of seconds may stand for, with the remedy.
pub(crate) fn other_meaning(time: i64) -> Option<&'static str> {
    let number = time / SECOND_US;
    let as_short_date =
        || NaiveDate::from_ymd_opt(2000 + (number / 10_000) as i32, (number / 100 % 100) as u32, (number % 100) as u32);
    if YEARS.contains(&number) {
        Some("a year, append a day, as concat(…, '0101') does")
    } else if DAY_NUMBERS.contains(&number) {
        Some("a spreadsheet's day number, convert it with round((… - 25569) * 86400)")
    } else if (10_000..1_000_000).contains(&number) && as_short_date().is_some() {
        Some("a date as YYMMDD, add the century, as concat('20', …) does")
    } else if YEARS.contains(&(number / 100)) && (1..=12).contains(&(number % 100)) {
        Some("a year and a month, append a day, as concat(…, '01') does")
    } else {
        None
    }
}

impl super::forms::Ambiguity {
    /// The text of the dead letter for a document with this timestamp.
    pub(crate) fn message(self, time: i64) -> String {
        const REMEDY: &str = "Set time_zone to the zone of the local times, or to UTC";
        let local = |other: &str| {
            let time = format_local(time);
            format!(
                "the time {time} has no time zone, but joins must compare it with {other}: it joins nothing. {REMEDY}"
            )
        };
        match self {
            Self::BesideRealClock => local("the real clock"),
            Self::BesideZonedTimes => local("times that have one"),
            Self::BesideLocalTimes => format!(
                "joins must compare the time {} with earlier times that have no time zone: it joins nothing. {REMEDY}",
                format_timestamp(time)
            ),
            Self::NumberOrDate => format!(
                "the time {} is ambiguous: it joins nothing. If it is {}. For whole seconds since 1970, append .0",
                time / SECOND_US,
                other_meaning(time).unwrap_or_default()
            ),
        }
    }
}
