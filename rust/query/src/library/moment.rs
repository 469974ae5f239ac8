//! Dates and times (XML Schema 1.1 part 2, §3.3.7 to §3.3.9) in the proleptic Gregorian calendar with a year zero.

use super::duration::{DAY, MINUTE, SECOND, parse_fraction, push_fraction};
use super::failure::{Failure, Outcome, Overflow, not_castable};
use super::text::trim;
use super::types::AtomicType;
use std::fmt::Write;

const DAY_SECONDS: i64 = 86_400;
/// Years have at most nine digits.
const MOST_YEARS: i64 = 999_999_999;
/// The greatest offset of a time zone, in minutes.
pub(super) const MOST_OFFSET: i16 = 14 * 60;
/// Days from 0000-03-01 to 1970-01-01.
const EPOCH_DAYS: i64 = 719_468;
/// Days in 400 years.
const ERA_DAYS: i64 = 146_097;

/// A local date and time, with or without a time zone.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Moment {
    /// Since 1970-01-01T00:00:00, local time.
    seconds: i64,
    nanoseconds: u32,
    /// Minutes east of UTC.
    zone: Option<i16>,
}

fn out_of_range() -> Failure {
    Failure::overflow("FODT0001", Overflow::Year)
}

/// Days since 1970-01-01. Years are counted from March here, so that the leap day is the last.
const fn day_number(year: i64, month: i64, day: i64) -> i64 {
    let (year, month) = if month > 2 { (year, month - 3) } else { (year - 1, month + 9) };
    let leap_days = year.div_euclid(4) - year.div_euclid(100) + year.div_euclid(400);
    year * 365 + leap_days + (153 * month + 2) / 5 + day - 1 - EPOCH_DAYS
}

fn month_length(year: i64, month: i64) -> i64 {
    match month {
        2 => 28 + i64::from(year % 4 == 0 && (year % 100 != 0 || year % 400 == 0)),
        4 | 6 | 9 | 11 => 30,
        _ => 31,
    }
}

/// A date and time as written, not yet checked.
#[derive(Clone, Copy, Debug)]
pub(super) struct Fields {
    /// Year, month and day.
    pub date: (i64, i64, i64),
    /// Hours, minutes and seconds.
    pub time: (i64, i64, i64),
    pub nanoseconds: u32,
    pub zone: Option<i16>,
}

impl Fields {
    /// The moment, if there is such a date and time; 24:00:00 is the beginning of the next day.
    pub fn moment(self) -> Option<Outcome<Moment>> {
        let Fields { date: (year, month, day), time: (hours, minutes, seconds), nanoseconds, zone } = self;
        let is_date = (1..=12).contains(&month) && (1..=month_length(year, month)).contains(&day);
        let is_time = (hours < 24 && minutes < 60 && seconds < 60) || (self.time == (24, 0, 0) && nanoseconds == 0);
        (is_date && is_time && zone.is_none_or(|zone| zone.abs() <= MOST_OFFSET)).then(|| {
            let days = day_number(year.clamp(-MOST_YEARS - 2, MOST_YEARS + 1), month, day);
            Moment { seconds: days * DAY_SECONDS + hours * 3600 + minutes * 60 + seconds, nanoseconds, zone }.checked()
        })
    }
}

impl Moment {
    /// So many microseconds after 1970-01-01T00:00:00Z, in UTC.
    pub fn from_microseconds(microseconds: i64) -> Moment {
        let nanoseconds = microseconds.rem_euclid(1_000_000) as u32 * 1000;
        Moment { seconds: microseconds.div_euclid(1_000_000), nanoseconds, zone: Some(0) }
    }

    fn checked(self) -> Outcome<Moment> {
        const FIRST: i64 = day_number(-MOST_YEARS, 1, 1) * DAY_SECONDS;
        const END: i64 = day_number(MOST_YEARS + 1, 1, 1) * DAY_SECONDS;
        if (FIRST..END).contains(&self.seconds) { Ok(self) } else { Err(out_of_range()) }
    }

    fn local(self) -> i128 {
        i128::from(self.seconds) * SECOND + i128::from(self.nanoseconds)
    }

    /// Nanoseconds since 1970-01-01T00:00:00Z; without a time zone it is in UTC.
    pub fn instant(self) -> i128 {
        self.local() - i128::from(self.zone.unwrap_or(0)) * MINUTE
    }

    /// Its time zone in minutes east of UTC.
    pub fn zone(self) -> Option<i16> {
        self.zone
    }

    /// The same local time in another time zone.
    pub(super) fn with_zone(self, zone: Option<i16>) -> Moment {
        Moment { zone, ..self }
    }

    /// The beginning of its day.
    pub(super) fn date(self) -> Moment {
        Moment { seconds: self.seconds - self.seconds.rem_euclid(DAY_SECONDS), nanoseconds: 0, zone: self.zone }
    }

    /// Its time of day on 1970-01-01.
    pub(super) fn time(self) -> Moment {
        Moment { seconds: self.seconds.rem_euclid(DAY_SECONDS), ..self }
    }

    /// Nanoseconds since the beginning of its day.
    pub(super) fn time_of_day(self) -> i128 {
        self.time().local()
    }

    /// Its year, month and day.
    pub(super) fn calendar(self) -> (i64, i64, i64) {
        let days = self.seconds.div_euclid(DAY_SECONDS);
        // The estimate is at most one year too small.
        let estimate = ((days + EPOCH_DAYS) * 400).div_euclid(ERA_DAYS);
        let year = estimate + i64::from(day_number(estimate + 1, 3, 1) <= days);
        let day = days - day_number(year, 3, 1);
        let month = (5 * day + 2) / 153;
        let day = day - (153 * month + 2) / 5 + 1;
        if month < 10 { (year, month + 3, day) } else { (year + 1, month - 9, day) }
    }

    /// Its day of the week, from 1 for Monday.
    pub(super) fn weekday(self) -> i64 {
        (self.seconds.div_euclid(DAY_SECONDS) + 3).rem_euclid(7) + 1
    }

    /// Its day of the year, from 1.
    pub(super) fn day_of_year(self) -> i64 {
        self.seconds.div_euclid(DAY_SECONDS) - day_number(self.calendar().0, 1, 1) + 1
    }

    /// So many nanoseconds later.
    pub(super) fn plus(self, nanoseconds: i128) -> Outcome<Moment> {
        let local = self.local() + nanoseconds;
        let seconds = local.div_euclid(SECOND).try_into().map_err(|_| out_of_range())?;
        Moment { seconds, nanoseconds: local.rem_euclid(SECOND) as u32, zone: self.zone }.checked()
    }

    /// So many months later; a day that the month lacks becomes its last.
    pub(super) fn plus_months(self, months: i64) -> Outcome<Moment> {
        let (year, month, day) = self.calendar();
        let months = year * 12 + month - 1 + months;
        let (year, month) = (months.div_euclid(12), months.rem_euclid(12) + 1);
        let days = day_number(year, month, day.min(month_length(year, month)));
        Moment { seconds: days * DAY_SECONDS + self.time().seconds, ..self }.checked()
    }

    /// The time of day so many nanoseconds later.
    pub(super) fn plus_time(self, nanoseconds: i128) -> Outcome<Moment> {
        Ok(self.plus(nanoseconds % DAY)?.time())
    }

    /// The `xs:date`, `xs:time` or `xs:dateTime` that a text stands for.
    pub(super) fn parse(text: &str, wanted: AtomicType) -> Outcome<Moment> {
        let moment = Reader(trim(text).as_bytes()).fields(wanted).and_then(Fields::moment);
        let moment = moment.ok_or_else(|| not_castable(text, wanted.qualified_name()))??;
        Ok(if wanted == AtomicType::Time { moment.time() } else { moment })
    }

    /// Its canonical form as an `xs:date`, `xs:time` or `xs:dateTime`, in its own time zone.
    pub(super) fn text(self, of: AtomicType) -> String {
        let mut text = String::with_capacity(32);
        if of != AtomicType::Time {
            let (year, month, day) = self.calendar();
            let _ = write!(text, "{}{:04}-{month:02}-{day:02}", if year < 0 { "-" } else { "" }, year.abs());
        }
        if of == AtomicType::DateTime {
            text.push('T');
        }
        if of != AtomicType::Date {
            let seconds = self.time().seconds;
            let _ = write!(text, "{:02}:{:02}:{:02}", seconds / 3600, seconds / 60 % 60, seconds % 60);
            push_fraction(&mut text, self.nanoseconds);
        }
        match self.zone {
            None => {}
            Some(0) => text.push('Z'),
            Some(zone) => {
                let _ =
                    write!(text, "{}{:02}:{:02}", if zone < 0 { '-' } else { '+' }, zone.abs() / 60, zone.abs() % 60);
            }
        }
        text
    }
}

/// The rest of a date or time that is being read.
pub(super) struct Reader<'t>(pub &'t [u8]);

impl<'t> Reader<'t> {
    /// Takes a byte if it comes next.
    pub fn take(&mut self, byte: u8) -> bool {
        let is_next = self.0.first() == Some(&byte);
        self.0 = &self.0[usize::from(is_next)..];
        is_next
    }

    /// Takes all bytes of a kind that come next.
    pub fn run(&mut self, is_wanted: impl Fn(&u8) -> bool) -> &'t [u8] {
        let (run, rest) = self.0.split_at(self.0.iter().take_while(|byte| is_wanted(byte)).count());
        self.0 = rest;
        run
    }

    /// Takes the digits that come next; gives their number if there are as many as wanted.
    pub fn number(&mut self, digits: std::ops::RangeInclusive<usize>) -> Option<i64> {
        let run = self.run(u8::is_ascii_digit);
        let append = |sum: i64, digit: &u8| sum.saturating_mul(10).saturating_add(i64::from(digit - b'0'));
        digits.contains(&run.len()).then(|| run.iter().fold(0, append))
    }

    /// Takes a separator and two digits.
    pub fn pair_after(&mut self, separator: u8) -> Option<i64> {
        if self.take(separator) { self.number(2..=2) } else { None }
    }

    /// Takes the fraction of a second, if there is one.
    pub fn fraction(&mut self) -> Option<u32> {
        if self.take(b'.') { parse_fraction(self.run(u8::is_ascii_digit)) } else { Some(0) }
    }

    fn fields(mut self, wanted: AtomicType) -> Option<Fields> {
        let mut fields = Fields { date: (1970, 1, 1), time: (0, 0, 0), nanoseconds: 0, zone: None };
        if wanted != AtomicType::Time {
            let sign = if self.take(b'-') { -1 } else { 1 };
            let most = if self.0.starts_with(b"0") { 4 } else { usize::MAX };
            fields.date = (sign * self.number(4..=most)?, self.pair_after(b'-')?, self.pair_after(b'-')?);
        }
        if wanted != AtomicType::Date {
            let hours = if wanted == AtomicType::Time { self.number(2..=2)? } else { self.pair_after(b'T')? };
            fields.time = (hours, self.pair_after(b':')?, self.pair_after(b':')?);
            fields.nanoseconds = self.fraction()?;
        }
        if self.take(b'Z') {
            fields.zone = Some(0);
        } else if let Some(&sign @ (b'+' | b'-')) = self.0.first() {
            let offset = self.pair_after(sign)? * 60 + self.pair_after(b':').filter(|minutes| *minutes < 60)?;
            fields.zone = Some(if sign == b'-' { -offset } else { offset } as i16);
        }
        self.0.is_empty().then_some(fields)
    }
}
