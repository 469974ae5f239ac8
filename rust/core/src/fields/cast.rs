//! From text to the types of Spark's columns. A text that a type cannot hold is refused; exact types never round.

use super::notation::{Notation, plain_number};
use super::{spelling, usual};
use sardonyx_document::timestamps::{LocalTimeError, MOMENTS, TimeError, Written, parse_written};
use sardonyx_query::library::number::{parse_double, parse_float};
use std::borrow::Cow;
use std::fmt;

const DAY: i64 = 86_400_000_000;

/// The type of a field, or of the elements of its array.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scalar {
    /// Text as it is.
    String,
    /// A truth value.
    Boolean,
    /// A signed integer of 8, 16, 32 or 64 bits.
    Integer(u32),
    /// A floating-point number of 32 bits.
    Float,
    /// A floating-point number of 64 bits.
    Double,
    /// A number with a precision of at most 38 digits, and a scale.
    Decimal(u8, u8),
    /// A day.
    Date,
    /// An instant.
    Timestamp,
    /// A date and time without a zone.
    LocalTimestamp,
}

/// Why a text cannot be cast. The message follows the quoted text.
pub(super) type Reason = Cow<'static, str>;

fn local_time_reason(error: LocalTimeError) -> Reason {
    match error {
        LocalTimeError::Repeated => format!("{error}; use the type timestamp_ntz").into(),
        LocalTimeError::Skipped => error.to_string().into(),
    }
}

impl fmt::Display for Scalar {
    /// The name in Spark.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Scalar::String => "string",
            Scalar::Boolean => "boolean",
            Scalar::Integer(8) => "tinyint",
            Scalar::Integer(16) => "smallint",
            Scalar::Integer(32) => "int",
            Scalar::Integer(_) => "bigint",
            Scalar::Float => "float",
            Scalar::Double => "double",
            Scalar::Decimal(precision, scale) => return write!(f, "decimal({precision},{scale})"),
            Scalar::Date => "date",
            Scalar::Timestamp => "timestamp",
            Scalar::LocalTimestamp => "timestamp_ntz",
        })
    }
}

impl Scalar {
    pub(super) fn is_number(self) -> bool {
        matches!(self, Scalar::Integer(_) | Scalar::Float | Scalar::Double | Scalar::Decimal(..))
    }

    /// The value of a text as [a column](super::Values) holds it, for all types but strings. Surrounding white space is
    /// ignored, and a blank text is `None`.
    pub(super) fn cast(self, text: &str, notation: &Notation) -> Result<Option<i128>, Reason> {
        let trimmed = text.trim_ascii();
        if notation.is_usual()
            && let Some(number) = usual::cast(self, trimmed.as_bytes())
        {
            return Ok(Some(number.into()));
        }
        let value = match (self, notation.decimal_mark) {
            _ if trimmed.is_empty() => return Ok(None),
            (Scalar::Boolean, _) if trimmed == "1" || trimmed.eq_ignore_ascii_case("true") => Ok(1),
            (Scalar::Boolean, _) if trimmed == "0" || trimmed.eq_ignore_ascii_case("false") => Ok(0),
            (Scalar::Boolean, _) => Err("is no boolean: write true, false, 1 or 0".into()),
            (Scalar::Date | Scalar::Timestamp | Scalar::LocalTimestamp, _) => self.time(trimmed, notation),
            (_, Some(mark)) => self.number(&plain_number(trimmed, mark)?).map_err(|reason| match &*reason {
                NO_NUMBER => format!("is no number with the decimal_mark {mark:?}").into(),
                _ => reason,
            }),
            (_, None) => self.number(trimmed).map_err(|reason| {
                let is_read_with = |mark| plain_number(trimmed, mark).is_ok_and(|plain| parse_double(&plain).is_some());
                match [',', '.'].map(|mark| reason == NO_NUMBER && is_read_with(mark)) {
                    [false, false] => reason,
                    [true, true] => format!("{reason}, or give the field a decimal_mark").into(),
                    [true, false] => format!("{reason}, or give the field the decimal_mark ','").into(),
                    [false, true] => format!("{reason}, or give the field the decimal_mark '.'").into(),
                }
            }),
        };
        value.map(Some)
    }

    /// Whether the value of a text that this type accepts may say something else than the text does: the plus sign of a
    /// phone number is gone, a part number has become a power of ten, 25.000 has become 25, digits are cut, or a zone,
    /// day or time is assumed.
    pub(super) fn changes_meaning(self, text: &str, notation: &Notation) -> bool {
        let is_code =
            || text.starts_with('+') || text.strip_prefix('-').is_some_and(|it| usual::has_leading_zero(it.as_bytes()));
        let may_be_thousands = || notation.decimal_mark.is_none() && spelling::may_be_grouped(text);
        let decimals = || text.split_once('.').map_or("", |(_, decimals)| decimals);
        match self {
            Scalar::String | Scalar::Boolean => false,
            Scalar::Decimal(_, scale) if notation.is_version && decimals().len() != scale.into() => true,
            Scalar::Integer(_) | Scalar::Decimal(_, 0) if may_be_thousands() => true,
            Scalar::Integer(_) | Scalar::Decimal(..) => is_code() || text.contains(['e', 'E']),
            Scalar::Float | Scalar::Double => {
                let mantissa = text.split(['e', 'E']).next().unwrap_or(text);
                let digits = mantissa.trim_matches(['-', '0', '.']).bytes().filter(u8::is_ascii_digit).count();
                // Programs write a double with up to 17 digits, but only 15 digits of a whole number are certain to stay.
                is_code() || digits > if mantissa.contains('.') { 17 } else { 15 }
            }
            Scalar::Date | Scalar::Timestamp | Scalar::LocalTimestamp => self.changes_time(text, notation),
        }
    }

    fn changes_time(self, text: &str, notation: &Notation) -> bool {
        let format = notation.formats.iter().find(|format| format.read(text).is_some());
        let has_letter = |letters: &[char]| format.map(|format| format.to_string().contains(letters));
        if self == Scalar::Date {
            return has_letter(&['d']) == Some(false);
        }
        let has_zone = || match (format, text.as_bytes()) {
            // The usual zones need no second parse.
            (None, [.., b'Z'] | [.., b'+' | b'-', _, _, b':', _, _] | [.., b' ', b'+' | b'-', _, _, _, _]) => true,
            _ => notation.written(text).is_some_and(|written| written.zone.is_some()),
        };
        let has_time = || spells_time(text) || notation.written(text).is_some_and(|written| written.local % DAY != 0);
        !has_letter(&['H', 'h']).unwrap_or_else(has_time)
            || (!notation.cleaning.truncates_times && spelling::has_nanoseconds(text))
            || (self == Scalar::Timestamp && notation.time_zone.is_none() && !has_zone())
    }

    fn number(self, text: &str) -> Result<i128, Reason> {
        match self {
            Scalar::Integer(bits) => {
                let (least, greatest) = (-(1 << (bits - 1)), (1 << (bits - 1)) - 1);
                let plain = text.parse::<i64>().ok().map(i128::from).filter(|it| (least..=greatest).contains(it));
                plain.map_or_else(|| self.exact(text, 0, least, greatest), Ok)
            }
            Scalar::Decimal(precision, scale) => {
                let largest = 10i128.pow(precision.into()) - 1;
                self.exact(text, scale, -largest, largest)
            }
            Scalar::Float => self.floating(text, parse_float(text).map(f64::from)),
            _ => self.floating(text, parse_double(text)),
        }
    }

    /// A number such as `-12.50` or `1.25e1`, in units of its `scale`th decimal place.
    fn exact(self, text: &str, scale: u8, least: i128, greatest: i128) -> Result<i128, Reason> {
        let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
        let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
        let (whole, decimals) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let digits = || whole.bytes().chain(decimals.bytes());
        let is_number = digits().next().is_some() && digits().all(|byte| byte.is_ascii_digit());
        let exponent = exponent.parse::<i32>().ok().filter(|_| is_number).ok_or(NO_NUMBER)?;
        let count = whole.len() + decimals.len();
        let zeros = digits().rev().take_while(|byte| *byte == b'0').count();
        if zeros == count {
            return Ok(0);
        }
        let shift = i64::from(exponent) + i64::from(scale) + zeros as i64 - decimals.len() as i64;
        if shift < 0 {
            return Err(format!("has more decimal places than {self} holds; use a type with more, or double").into());
        }
        let add = |sum: i128, digit: u8| sum.checked_mul(10)?.checked_add((digit - b'0').into());
        let factor = u32::try_from(shift).ok().and_then(|shift| 10i128.checked_pow(shift));
        let size = digits().take(count - zeros).try_fold(0, add).and_then(|size| size.checked_mul(factor?));
        let number = size.map(|size| if text.starts_with('-') { -size } else { size });
        number.filter(|number| (least..=greatest).contains(number)).ok_or_else(|| self.out_of_range())
    }

    /// The number that was read from a text, unless it has become infinite or zero.
    fn floating(self, text: &str, number: Option<f64>) -> Result<i128, Reason> {
        let number = match text {
            "Infinity" => f64::INFINITY,
            "-Infinity" => f64::NEG_INFINITY,
            _ => number.ok_or(NO_NUMBER)?,
        };
        let mut mantissa = text.bytes().take_while(|byte| !matches!(byte, b'e' | b'E'));
        if (number.is_infinite() || number == 0.0) && mantissa.any(|byte| matches!(byte, b'1'..=b'9')) {
            return Err(self.out_of_range());
        }
        Ok(number.to_bits().into())
    }

    fn time(self, text: &str, notation: &Notation) -> Result<i128, Reason> {
        let Written { local, zone, is_date } = match &notation.formats[..] {
            formats @ [_, ..] => formats.iter().find_map(|format| format.read(text)).ok_or_else(|| {
                let quoted: Vec<String> = formats.iter().map(|format| format!("\"{format}\"")).collect();
                format!("is no date in the format {}", quoted.join(" or "))
            })?,
            [] => parse_written(text).map_err(|error| match error {
                TimeError::NoDate | TimeError::Ambiguous(_) if may_have_format(text) => {
                    format!("{error}; or give the field a format, such as dd/MM/yyyy")
                }
                _ => error.to_string(),
            })?,
        };
        let time = match (self, zone, &notation.time_zone) {
            (Scalar::Date, ..) if local % DAY != 0 => Err("has a time of day; use the type timestamp"),
            (Scalar::Date, ..) => Ok(local / DAY),
            (Scalar::LocalTimestamp, Some(_), _) => Err("has a time zone; use the type timestamp"),
            (Scalar::Timestamp, None, None) if notation.needs_zone => {
                Err("has no time zone; give the field a time_zone, such as UTC, or use the type timestamp_ntz")
            }
            (_, None, Some(time_zone)) => Some(local - time_zone.offset_of(local, is_date).map_err(local_time_reason)?)
                .filter(|instant| MOMENTS.contains(instant))
                .ok_or("is no timestamp of the years 1 to 9999"),
            _ => Ok(local - zone.unwrap_or(0)),
        };
        Ok(time?.into())
    }

    fn out_of_range(self) -> Reason {
        format!("is outside the range of {self}; use a wider type").into()
    }
}

/// Whether a text has a colon before its offset, or more digits than a date. An hour alone may have neither.
fn spells_time(text: &str) -> bool {
    if text.as_bytes().windows(4).any(|it| matches!(it, [b'T' | b' ', b'0'..=b'2', b'0'..=b'9', b':'])) {
        return true; // the usual forms need no slower search
    }
    let digits = |part: &str| part.bytes().filter(u8::is_ascii_digit).count();
    let local = text.split(['+', '\u{2212}', '(', '[']).next().unwrap_or(text);
    let local = local.rsplit_once('-').filter(|(_, end)| digits(end) <= "HHmm".len()).map_or(local, |(start, _)| start);
    local.contains(':') || digits(local) > "yyyyMMdd".len()
}

/// Whether some format may read a text. Counts of seconds or milliseconds since 1970 have none.
fn may_have_format(text: &str) -> bool {
    !(matches!(text.len(), 9 | 10 | 13) && text.bytes().all(|byte| byte.is_ascii_digit()))
}

const NO_NUMBER: &str = "is no number: write digits, with a point before decimal places";
