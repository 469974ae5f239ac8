//! Dates and times in a form that the user states, with the pattern letters of Spark and Java: `dd/MM/yyyy HH:mm`.

use super::calendar::{DAYS, HOUR, MINUTE, MONTHS, Reader, date, midnight};
use super::{MOMENTS, SECOND, Written, millionths};
use chrono::Datelike;
use std::fmt;

/// What stands at one place of a text.
#[derive(Clone, Copy, Debug)]
enum Part {
    Literal(u8),
    /// A pattern letter, and how often it is repeated.
    Letters(u8, usize),
}

/// A pattern of a date with an optional time and zone. A year or a month alone stands for its first day.
#[derive(Clone, Debug)]
pub struct DateFormat {
    pattern: String,
    parts: Vec<Part>,
}

impl fmt::Display for DateFormat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.pattern)
    }
}

impl DateFormat {
    /// Reads a pattern.
    ///
    /// # Errors
    /// What is wrong with it, as the predicate of a sentence.
    pub fn new(pattern: &str) -> Result<DateFormat, String> {
        let (mut parts, mut seen, mut is_quoted) = (Vec::new(), Vec::new(), false);
        for run in pattern.as_bytes().chunk_by(|a, b| a == b) {
            match (run[0], run.len()) {
                (b'\'', count) => {
                    parts.extend(std::iter::repeat_n(Part::Literal(b'\''), count / 2));
                    is_quoted ^= count % 2 == 1;
                }
                (byte, _) if is_quoted || !byte.is_ascii_alphabetic() => {
                    parts.extend(run.iter().copied().map(Part::Literal))
                }
                (letter, _) if seen.contains(&letter) => return Err(format!("has {} twice", char::from(letter))),
                (letter @ b'y', count @ (2 | 4))
                | (letter @ (b'M' | b'E'), count @ 1..=4)
                | (letter @ (b'd' | b'H' | b'h' | b'm' | b's'), count @ 1..=2)
                | (letter @ b'a', count @ 1)
                | (letter @ b'S', count @ 1..=9)
                | (letter @ (b'X' | b'Z' | b'z'), count @ 1..=3) => {
                    parts.push(Part::Letters(letter, count));
                    seen.push(letter);
                }
                _ => {
                    return Err(format!(
                        "has the unknown letters {}; write yyyy, yy, MM, MMM, dd, EEE, HH, hh, a, mm, ss, SSS or XXX, and \
                         other letters in single quotes",
                        String::from_utf8_lossy(run)
                    ));
                }
            }
        }
        let has = |letter: u8| seen.contains(&letter);
        let is_year_or_month = seen.iter().all(|letter| matches!(letter, b'y' | b'M' | b'X' | b'Z' | b'z'));
        let fault = if is_quoted {
            "has a quote that is not closed"
        } else if !(has(b'y') && (is_year_or_month || (has(b'M') && has(b'd')))) {
            "needs a year (yyyy), a month (MM; mm is the minute) and a day (dd), or only a year, or a year and a month"
        } else if has(b'h') != has(b'a') || (has(b'h') && has(b'H')) {
            "needs either HH for 24 hours, or hh with a for AM and PM"
        } else {
            return Ok(DateFormat { pattern: pattern.to_owned(), parts });
        };
        Err(fault.to_owned())
    }

    /// The time in a text; `None` if it has another form, or names a day or time that does not exist.
    pub fn read(&self, text: &str) -> Option<Written> {
        let mut reader = Reader::new(text);
        let (mut year, mut month, mut day, mut weekday, mut time) = (0, 1, 1, None, 0);
        for part in &self.parts {
            match *part {
                Part::Literal(byte) => _ = reader.one_of(&[byte])?,
                Part::Letters(b'y', 2) => year = 2000 + reader.number(2..=2)?,
                Part::Letters(b'y', _) => year = reader.number(4..=4)?,
                Part::Letters(b'M', 3..) => month = name(&mut reader, &MONTHS)?,
                Part::Letters(b'M', count) => month = reader.number(count..=2)?,
                Part::Letters(b'd', count) => day = reader.number(count..=2)?,
                Part::Letters(b'E', _) => weekday = Some(name(&mut reader, &DAYS)?),
                Part::Letters(b'H', count) => time += reader.number(count..=2).filter(|hour| *hour < 24)? * HOUR,
                Part::Letters(b'h', count) => {
                    time += reader.number(count..=2).filter(|hour| (1..=12).contains(hour))? % 12 * HOUR;
                }
                Part::Letters(b'a', _) => {
                    time += if reader.one_of(b"aApP")?.eq_ignore_ascii_case(&b'p') { 12 * HOUR } else { 0 };
                    reader.one_of(b"mM")?;
                }
                Part::Letters(b'm', count) => time += reader.number(count..=2).filter(|minute| *minute < 60)? * MINUTE,
                Part::Letters(b's', count) => time += reader.number(count..=2).filter(|second| *second < 60)? * SECOND,
                Part::Letters(b'S', count) => {
                    time +=
                        Some(reader.take(reader.digits().min(count))).filter(|it| !it.is_empty()).map(millionths)?;
                }
                Part::Letters(..) => _ = reader.zone().and(reader.zone)?,
            }
        }
        let day = date(year, month, day).filter(|_| reader.rest.is_empty())?;
        let written = Written { local: midnight(day) + time, zone: reader.zone, is_date: time == 0 };
        let is_valid = MOMENTS.contains(&written.local) && MOMENTS.contains(&written.instant());
        (is_valid && weekday.is_none_or(|named| named == i64::from(day.weekday().number_from_monday())))
            .then_some(written)
    }
}

/// Takes one of some English names, or its first three letters; gives its number from 1. Other letters may follow.
fn name(reader: &mut Reader<'_>, names: &[&str]) -> Option<i64> {
    (1..).zip(names).find_map(|(number, name)| {
        let is_next =
            |form: &&str| reader.rest.get(..form.len()).is_some_and(|it| it.eq_ignore_ascii_case(form.as_bytes()));
        let form = [*name, &name[..3]].into_iter().find(is_next)?;
        reader.take(form.len());
        Some(number)
    })
}
