//! Timestamps with a calendar date: ISO 8601 and HL7, and the forms of mail, HTTP, feeds and logs that name the month.

use super::{SECOND, TimeError, Written, millionths};
use chrono::{NaiveDate, NaiveTime, Weekday};
use std::ops::RangeInclusive;

pub(super) const MINUTE: i64 = 60 * SECOND;
pub(super) const HOUR: i64 = 60 * MINUTE;

/// The English names of the days of the week.
pub const DAYS: [&str; 7] = ["Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday", "Sunday"];
/// The English names of the months.
#[rustfmt::skip]
pub const MONTHS: [&str; 12] = [
    "January", "February", "March", "April", "May", "June",
    "July", "August", "September", "October", "November", "December",
];

/// Minutes east of UTC, and the names of that offset: those of North America as RFC 822 and mail programs define
/// them, and others that have one meaning. `IST` and `BST` have several.
const ZONES: [(i64, &str); 24] = [
    (-600, "HST"),
    (-540, "AKST"),
    (-480, "PST AKDT"),
    (-420, "MST PDT"),
    (-360, "CST MDT"),
    (-300, "EST CDT"),
    (-240, "AST EDT"),
    (-180, "ADT BRT ART"),
    (-150, "NDT"),
    (0, "Z UT UTC GMT WET"),
    (60, "CET MET MEZ WEST WAT"),
    (120, "CEST MEST MESZ EET SAST CAT"),
    (180, "EEST MSK EAT"),
    (300, "PKT"),
    (345, "NPT"),
    (420, "WIB ICT"),
    (480, "HKT SGT AWST PHT"),
    (540, "JST KST"),
    (570, "ACST"),
    (600, "AEST"),
    (630, "ACDT"),
    (660, "AEDT"),
    (720, "NZST"),
    (780, "NZDT"),
];

const ZONE_NAME: TimeError = TimeError::Ambiguous(
    "the name of its time zone is unknown or has several meanings; replace the name with an offset such as +0530",
);
const DAY_OR_MONTH: TimeError =
    TimeError::Ambiguous("the day or the month may come first; write the year first, as in 2026-05-04");

/// Reads a date with an optional time and zone.
pub(super) fn parse(text: &str) -> Result<i64, TimeError> {
    parse_written(text).map(Written::instant)
}

/// The same, with the zone apart.
pub(super) fn parse_written(text: &str) -> Result<Written, TimeError> {
    let mut reader = Reader::new(text);
    let time = if reader.digits() >= 4 { reader.year_first() } else { reader.year_last() };
    let time = time.filter(|_| reader.rest.is_empty()).ok_or(reader.error)?;
    Ok(Written { local: time + reader.zone.unwrap_or(0), zone: reader.zone, is_date: !reader.has_time })
}

pub(super) fn midnight(date: NaiveDate) -> i64 {
    date.and_time(NaiveTime::MIN).and_utc().timestamp_micros()
}

pub(super) fn date(year: i64, month: i64, day: i64) -> Option<NaiveDate> {
    NaiveDate::from_ymd_opt(year as i32, month as u32, day as u32)
}

pub(super) struct Reader<'t> {
    pub(super) rest: &'t [u8],
    /// What to report if the text is not read to its end.
    error: TimeError,
    /// The offset from UTC, once one has been read.
    pub(super) zone: Option<i64>,
    /// Whether a time of day has been read.
    has_time: bool,
}

impl<'t> Reader<'t> {
    pub(super) fn new(text: &'t str) -> Self {
        Reader { rest: text.as_bytes(), error: TimeError::Unknown, zone: None, has_time: false }
    }

    /// `2026-05-04T13:30:00Z`, `20260504T133000Z`, `20260504133000+0200`, `2026-W19-1`, `2026/05/04 13:30`.
    fn year_first(&mut self) -> Option<i64> {
        let year = self.number(4..=4)?;
        let separator = self.one_of(b"-/.");
        let day = if self.one_of(b"W").is_some() {
            let week = self.number(2..=2)?;
            let has_day = separator.is_none_or(|_| self.one_of(b"-").is_some()) && self.digits() > 0;
            let weekday = if has_day { self.number(1..=1)? } else { 1 };
            let weekday = Weekday::try_from(u8::try_from(weekday - 1).ok()?).ok()?;
            NaiveDate::from_isoywd_opt(year as i32, week as u32, weekday)?
        } else if let Some(separator) = separator {
            let month = self.number(1..=2)?;
            self.one_of(&[separator])?;
            let day = date(year, month, self.number(1..=2)?)?;
            (self.digits() == 0).then_some(day)?
        } else {
            let day = date(year, self.number(2..=2)?, self.number(2..=2)?)?;
            // FIX writes `20260504-13:30:00`. Without seconds, that would be a zone.
            if let [b'-', b'0'..=b'2', _, b':', _, _, b':', ..] = self.rest {
                self.take(1);
            }
            day
        };
        self.time_and_zone(day)
    }

    /// `Mon, 04 May 2026 13:30 GMT`, `04-May-26`, `04.05.2026`, `May 4, 2026 1:30 PM`, `Mon May 4 13:30:00 CEST 2026`.
    fn year_last(&mut self) -> Option<i64> {
        if self.name(&DAYS).is_some() {
            self.skip(b" \t\r\n,.");
        }
        if let Some(month) = self.name(&MONTHS) {
            self.skip(b" \t\r\n.-/");
            let day = self.number(1..=2)?;
            (self.digits() == 0).then_some(())?;
            self.skip(b" \t\r\n,-/");
            if self.rest.get(self.digits()) != Some(&b':') {
                let year = self.year()?;
                return self.time_and_zone(date(year, month, day)?);
            }
            let (time, zone) = (self.time()?, self.zone()?);
            self.spaces();
            let day = date(self.year()?, month, day)?;
            let zone = if zone == 0 { self.zone()? } else { zone };
            return Some(midnight(day) + time - zone);
        }
        let day = self.number(1..=2)?;
        let separator = self.skip(b" \t\r\n.-/");
        let month = match self.name(&MONTHS) {
            Some(month) => month,
            // Whoever separates with points writes the day first.
            None if separator == b"." => self.number(1..=2)?,
            None => {
                self.number(1..=2)?;
                if matches!(separator, b"/" | b"-") && self.one_of(separator).is_some() && self.digits() >= 2 {
                    self.error = DAY_OR_MONTH;
                }
                return None;
            }
        };
        let is_numeric = separator == b".";
        (!self.skip(b" \t\r\n,.-/").is_empty() && (!is_numeric || self.digits() == 4)).then_some(())?;
        let year = self.year()?;
        self.time_and_zone(date(year, month, day)?)
    }

    /// Two digits stand for 1950 to 2049, and three for the years since 1900 (RFC 2822, section 4.3).
    fn year(&mut self) -> Option<i64> {
        let length = self.digits();
        let year = self.number(2..=4)?;
        match length {
            // In `4 May 13:15`, the year is missing.
            2 if self.rest.first() == Some(&b':') => None,
            2 if year < 50 => Some(2000 + year),
            2 | 3 => Some(1900 + year),
            4 => Some(year),
            _ => None,
        }
    }

    fn time_and_zone(&mut self, day: NaiveDate) -> Option<i64> {
        let before = self.rest;
        self.skip(b" \t\r\n,:_Tt");
        let time = if self.digits() > 0 {
            self.time()?
        } else {
            self.rest = before;
            0
        };
        Some(midnight(day) + time - self.zone()?)
    }

    /// The time of day, with or without separators, or as `13h30` or `13h30m15s`; minutes and seconds may be missing.
    fn time(&mut self) -> Option<i64> {
        self.has_time = true;
        let is_basic = self.digits() > 2;
        let mut hour = self.number(1..=2)?;
        let separator = self.rest.first().copied().filter(|byte| b":.".contains(byte));
        let next = |reader: &mut Self| match separator {
            _ if is_basic && reader.digits() == 0 => Some(None),
            _ if is_basic => reader.number(2..=2).map(Some),
            // In ISO 8601, `13.5` is half past one.
            Some(b'.') if reader.one_of(b".").is_some() => reader.number(2..=2).map(Some),
            Some(separator) if reader.one_of(&[separator]).is_some() => reader.number(1..=2).map(Some),
            _ => Some(None),
        };
        let has_units = !is_basic && self.unit(&["h", "H"], true);
        let (minute, second) = if has_units {
            let minute = self.number(2..=2)?;
            let second = if self.unit(&["m", "min"], true) { Some(self.number(2..=2)?) } else { None };
            (Some(minute), second)
        } else {
            let minute = next(self)?;
            (minute, if minute.is_some() { next(self)? } else { None })
        };
        let mut fraction = 0;
        if second.is_some() && self.one_of(b".,").is_some() {
            let digits = self.skip(b"0123456789");
            fraction = (!digits.is_empty()).then(|| millionths(digits))?;
        }
        // A capital `H`, `M` or `S` at the end is a military time zone.
        self.unit(if has_units { &["m", "min", "s"] } else { &["h", "hrs", "Uhr"] }, false);
        let before = self.rest;
        self.spaces();
        match self.word().to_ascii_lowercase().as_slice() {
            half @ (b"am" | b"pm") => {
                hour = (1..=12).contains(&hour).then_some(hour % 12)? + if half == b"pm" { 12 } else { 0 };
            }
            _ => self.rest = before,
        }
        let (minute, second) = (minute.unwrap_or(0), second.unwrap_or(0));
        let time = hour * HOUR + minute * MINUTE + second * SECOND + fraction;
        // 24:00 ends a day, and the second 60 is a leap second.
        (minute < 60 && second <= 60 && (hour < 24 || time == 24 * HOUR)).then_some(time)
    }

    /// Takes one of the names of a unit, with the spaces around it if it stands `before_digits`.
    fn unit(&mut self, names: &[&str], before_digits: bool) -> bool {
        let before = self.rest;
        self.spaces();
        let word = self.word();
        if before_digits {
            self.spaces();
        }
        let is_taken = names.iter().any(|name| name.as_bytes() == word) && (!before_digits || self.digits() == 2);
        if !is_taken {
            self.rest = before;
        }
        is_taken
    }

    /// The offset from UTC: a name, a number, or both as in `GMT+0200 (CEST)`. Without any it is 0.
    pub(super) fn zone(&mut self) -> Option<i64> {
        let before = self.rest;
        self.spaces();
        let name = self.word();
        let is_named = |names: &str| names.split(' ').any(|known| known.as_bytes().eq_ignore_ascii_case(name));
        // Searching the names takes longer than all the rest of a time.
        let named = match name {
            b"" => None,
            b"Z" | b"GMT" | b"UTC" => Some(0),
            _ => ZONES.iter().find(|(_, names)| is_named(names)).map(|(minutes, _)| minutes * MINUTE),
        };
        if named.is_none() && !name.is_empty() {
            if name.len() <= 5 && self.digits() == 0 && self.rest.iter().all(|byte| b" 0123456789".contains(byte)) {
                self.error = ZONE_NAME;
            }
            return None;
        }
        let minus = self.rest.strip_prefix("\u{2212}".as_bytes()).map(|rest| self.rest = rest).map(|()| b'-');
        let offset = match minus.or_else(|| self.one_of(b"+-")) {
            Some(sign) if named.unwrap_or(0) == 0 => self.offset()? * if sign == b'-' { -1 } else { 1 },
            Some(_) => return None,
            None if name.is_empty() => {
                self.rest = before;
                return Some(0);
            }
            None => named?,
        };
        // A name behind the offset adds nothing: `(CEST)`, `[Europe/Paris]`, `CEST`.
        let before = self.rest;
        self.spaces();
        if matches!(self.rest, [b'(', .., b')'] | [b'[', .., b']']) {
            self.rest = &[];
        } else if !name.is_empty() || self.rest.len() == before.len() || !(3..=5).contains(&self.word().len()) {
            self.rest = before;
        }
        self.zone = Some(offset);
        self.zone
    }

    /// `2`, `02`, `530`, `0530`, `05:30` or `05:30:15`.
    fn offset(&mut self) -> Option<i64> {
        let hours = if self.digits() == 3 { self.number(1..=1)? } else { self.number(1..=2)? };
        let mut offset = (hours < 24).then_some(hours * HOUR)?;
        for unit in [MINUTE, SECOND] {
            if self.one_of(b":").is_some() || self.digits() > 0 {
                offset += self.number(2..=2).filter(|count| *count < 60)? * unit;
            }
        }
        Some(offset)
    }

    /// Takes one of some names or its first three or more letters; gives its number from 1.
    fn name(&mut self, names: &[&str]) -> Option<i64> {
        let before = self.rest;
        let word = self.word();
        let begins = |name: &&str| name.as_bytes().get(..word.len()).is_some_and(|it| it.eq_ignore_ascii_case(word));
        let found = names.iter().position(begins).filter(|_| word.len() >= 3);
        if found.is_none() {
            self.rest = before;
        }
        found.map(|at| at as i64 + 1)
    }

    /// How many digits come next.
    pub(super) fn digits(&self) -> usize {
        self.rest.iter().take_while(|byte| byte.is_ascii_digit()).count()
    }

    /// Takes as many digits as there are and `length` allows.
    pub(super) fn number(&mut self, length: RangeInclusive<usize>) -> Option<i64> {
        let count = self.digits().min(*length.end());
        let digits = (count >= *length.start()).then(|| self.take(count))?;
        Some(digits.iter().fold(0, |sum, digit| sum * 10 + i64::from(digit - b'0')))
    }

    fn word(&mut self) -> &'t [u8] {
        self.take(self.rest.iter().take_while(|byte| byte.is_ascii_alphabetic()).count())
    }

    fn spaces(&mut self) {
        self.skip(b" \t\r\n");
    }

    fn skip(&mut self, bytes: &[u8]) -> &'t [u8] {
        self.take(self.rest.iter().take_while(|byte| bytes.contains(byte)).count())
    }

    pub(super) fn one_of(&mut self, bytes: &[u8]) -> Option<u8> {
        self.rest.first().is_some_and(|byte| bytes.contains(byte)).then(|| self.take(1)[0])
    }

    pub(super) fn take(&mut self, count: usize) -> &'t [u8] {
        let (taken, rest) = self.rest.split_at(count);
        self.rest = rest;
        taken
    }
}
