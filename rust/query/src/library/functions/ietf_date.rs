//! Dates as mail, HTTP and RSS write them: `Wed, 06 Jun 1994 07:29:35 GMT` (§9.9.1).

use crate::library::failure::quoted;
use crate::library::moment::{Fields, Reader};
use crate::library::text::{is_space, trim};
use crate::library::{Failure, Moment, Outcome};
use sardonyx_document::timestamps::{DAYS, MONTHS};

/// Names of time zones and their hours east of UTC.
const ZONES: [(&str, i16); 11] = [
    ("gmt", 0),
    ("utc", 0),
    ("ut", 0),
    ("est", -5),
    ("edt", -4),
    ("cst", -6),
    ("cdt", -5),
    ("mst", -7),
    ("mdt", -6),
    ("pst", -8),
    ("pdt", -7),
];

/// The `xs:dateTime` that a text stands for; without a time zone it is in UTC.
pub(super) fn parse(text: &str) -> Outcome<Moment> {
    let invalid = || {
        let message = format!("{} is no IETF date such as \"Wed, 06 Jun 1994 07:29:35 GMT\"", quoted(text));
        Failure::dynamic("FORG0010", message)
    };
    Reader(trim(text).as_bytes()).ietf_date().and_then(Fields::moment).ok_or_else(invalid)?
}

impl Reader<'_> {
    fn ietf_date(mut self) -> Option<Fields> {
        if DAYS.iter().any(|day| self.word(day) || self.word(&day[..3])) {
            self.take(b',');
            self.needed_space()?;
        }
        let mut fields = Fields { date: (0, 0, 0), time: (0, 0, 0), nanoseconds: 0, zone: Some(0) };
        if let Some(month) = self.month() {
            self.date_separator()?;
            let day = self.number(1..=2)?;
            self.needed_space()?;
            self.time(&mut fields)?;
            self.needed_space()?;
            fields.date = (self.year()?, month, day);
        } else {
            let day = self.number(1..=2)?;
            self.date_separator()?;
            let month = self.month()?;
            self.date_separator()?;
            fields.date = (self.year()?, month, day);
            self.needed_space()?;
            self.time(&mut fields)?;
        }
        self.0.is_empty().then_some(fields)
    }

    /// Takes a word if it comes next, in whatever case.
    fn word(&mut self, word: &str) -> bool {
        match self.0.split_at_checked(word.len()) {
            Some((found, rest)) if found.eq_ignore_ascii_case(word.as_bytes()) => {
                self.0 = rest;
                true
            }
            _ => false,
        }
    }

    fn space(&mut self) -> bool {
        !self.run(|byte| is_space(*byte)).is_empty()
    }

    fn needed_space(&mut self) -> Option<()> {
        self.space().then_some(())
    }

    fn date_separator(&mut self) -> Option<()> {
        (self.space() | self.take(b'-') | self.space()).then_some(())
    }

    fn month(&mut self) -> Option<i64> {
        MONTHS.iter().position(|month| self.word(&month[..3])).map(|at| at as i64 + 1)
    }

    fn year(&mut self) -> Option<i64> {
        let before = self.0.len();
        let year = self.number(2..=4)?;
        match before - self.0.len() {
            2 => Some(1900 + year),
            4 => Some(year),
            _ => None,
        }
    }

    fn time(&mut self, fields: &mut Fields) -> Option<()> {
        fields.time = (self.number(1..=2)?, self.pair_after(b':')?, 0);
        if self.0.starts_with(b":") {
            fields.time.2 = self.pair_after(b':')?;
            fields.nanoseconds = self.fraction()?;
        }
        let before = self.0;
        self.space();
        if let Some(zone) = self.zone_name() {
            fields.zone = Some(zone);
        } else if self.take(b'+') {
            fields.zone = Some(self.offset()?);
        } else if self.take(b'-') {
            fields.zone = Some(-self.offset()?);
        } else {
            self.0 = before;
        }
        Some(())
    }

    fn zone_name(&mut self) -> Option<i16> {
        ZONES.iter().find(|(name, _)| self.word(name)).map(|(_, hours)| hours * 60)
    }

    /// The minutes of `5`, `05`, `05:`, `05:00`, `500` or `0500`, and a name in parentheses after it.
    fn offset(&mut self) -> Option<i16> {
        let before = self.0.len();
        let number = self.number(1..=4)?;
        let (hours, minutes) = if before - self.0.len() > 2 {
            (number / 100, number % 100)
        } else if self.take(b':') && self.0.first().is_some_and(u8::is_ascii_digit) {
            (number, self.number(2..=2)?)
        } else {
            (number, 0)
        };
        let before = self.0;
        self.space();
        if self.take(b'(') {
            self.space();
            self.zone_name()?;
            self.space();
            self.take(b')').then_some(())?;
        } else {
            self.0 = before;
        }
        (minutes < 60).then_some((hours * 60 + minutes) as i16)
    }
}
