//! From text to the types of Spark's columns. A text that a type cannot hold is refused; exact types never round.

use super::Cell;
use super::notation::{Notation, plain_number};
use sardonyx_document::timestamps::{MOMENTS, TimeError, Written, parse_written};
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
    /// The value of a text. A string is appended to `strings`. For the other types, surrounding white space is ignored,
    /// and a blank text is null.
    pub(super) fn cast(self, text: &str, notation: &Notation, strings: &mut String) -> Result<Cell, Reason> {
        let trimmed = text.trim_ascii();
        match (self, notation.decimal_mark) {
            (Scalar::String, _) => {
                strings.push_str(text);
                Ok(Cell::Text(strings.len() - text.len()..strings.len()))
            }
            _ if trimmed.is_empty() => Ok(Cell::Null),
            (Scalar::Boolean, _) if trimmed == "1" || trimmed.eq_ignore_ascii_case("true") => Ok(Cell::Boolean(true)),
            (Scalar::Boolean, _) if trimmed == "0" || trimmed.eq_ignore_ascii_case("false") => Ok(Cell::Boolean(false)),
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
        }
    }

    fn number(self, text: &str) -> Result<Cell, Reason> {
        match self {
            Scalar::Integer(bits) => {
                let (least, greatest) = (-(1 << (bits - 1)), (1 << (bits - 1)) - 1);
                let plain = text.parse::<i64>().ok().map(i128::from).filter(|it| (least..=greatest).contains(it));
                plain.map_or_else(|| self.exact(text, 0, least, greatest), |number| Ok(Cell::Whole(number)))
            }
            Scalar::Decimal(precision, scale) => {
                if let Some(number) = short_decimal(text, precision, scale) {
                    return Ok(Cell::Whole(number.into()));
                }
                let largest = 10i128.pow(precision.into()) - 1;
                self.exact(text, scale, -largest, largest)
            }
            Scalar::Float => self.floating(text, parse_float(text).map(f64::from)),
            _ => self.floating(text, parse_double(text)),
        }
    }

    /// A number such as `-12.50` or `1.25e1`, in units of its `scale`th decimal place.
    fn exact(self, text: &str, scale: u8, least: i128, greatest: i128) -> Result<Cell, Reason> {
        let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
        let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
        let (whole, decimals) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let digits = || whole.bytes().chain(decimals.bytes());
        let is_number = digits().next().is_some() && digits().all(|byte| byte.is_ascii_digit());
        let exponent = exponent.parse::<i32>().ok().filter(|_| is_number).ok_or(NO_NUMBER)?;
        let count = whole.len() + decimals.len();
        let zeros = digits().rev().take_while(|byte| *byte == b'0').count();
        if zeros == count {
            return Ok(Cell::Whole(0));
        }
        let shift = i64::from(exponent) + i64::from(scale) + zeros as i64 - decimals.len() as i64;
        if shift < 0 {
            return Err(format!("has more decimal places than {self} holds; use a type with more, or double").into());
        }
        let add = |sum: i128, digit: u8| sum.checked_mul(10)?.checked_add((digit - b'0').into());
        let factor = u32::try_from(shift).ok().and_then(|shift| 10i128.checked_pow(shift));
        let size = digits().take(count - zeros).try_fold(0, add).and_then(|size| size.checked_mul(factor?));
        let number = size.map(|size| if text.starts_with('-') { -size } else { size });
        number.filter(|number| (least..=greatest).contains(number)).map(Cell::Whole).ok_or_else(|| self.out_of_range())
    }

    /// The number that was read from a text, unless it has become infinite or zero.
    fn floating(self, text: &str, number: Option<f64>) -> Result<Cell, Reason> {
        let number = match text {
            "Infinity" => f64::INFINITY,
            "-Infinity" => f64::NEG_INFINITY,
            _ => number.ok_or(NO_NUMBER)?,
        };
        let mut mantissa = text.bytes().take_while(|byte| !matches!(byte, b'e' | b'E'));
        if (number.is_infinite() || number == 0.0) && mantissa.any(|byte| matches!(byte, b'1'..=b'9')) {
            return Err(self.out_of_range());
        }
        Ok(Cell::Floating(number))
    }

    fn time(self, text: &str, notation: &Notation) -> Result<Cell, Reason> {
        let Written { local, zone } = match &notation.format {
            Some(format) => format.read(text).ok_or_else(|| format!("is no date in the format \"{format}\""))?,
            None => parse_written(text).map_err(|error| match error {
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
            (_, None, Some(time_zone)) => Some(local - time_zone.offset_of(local)?)
                .filter(|instant| MOMENTS.contains(instant))
                .ok_or("is no timestamp of the years 1 to 9999"),
            _ => Ok(local - zone.unwrap_or(0)),
        };
        Ok(Cell::Whole(time?.into()))
    }

    fn out_of_range(self) -> Reason {
        format!("is outside the range of {self}; use a wider type").into()
    }
}

/// [`Scalar::exact`] for the usual amount: digits and a point, which fit the type and 64 bits as they are written.
fn short_decimal(text: &str, precision: u8, scale: u8) -> Option<i64> {
    let unsigned = text.strip_prefix('-').unwrap_or(text).as_bytes();
    let (whole, rest) = unsigned.split_at(unsigned.iter().position(|byte| *byte == b'.').unwrap_or(unsigned.len()));
    let decimals = rest.get(1..).unwrap_or_default();
    let padding = usize::from(scale).checked_sub(decimals.len())?;
    if whole.is_empty() || whole.len() + usize::from(scale) > usize::from(precision.min(18)) {
        return None;
    }
    let add = |sum: i64, byte: &u8| byte.is_ascii_digit().then(|| sum * 10 + i64::from(byte - b'0'));
    let size = whole.iter().chain(decimals).try_fold(0, add)? * 10i64.pow(padding as u32);
    Some(if unsigned.len() < text.len() { -size } else { size })
}

/// Whether some format may read a text. Counts of seconds or milliseconds since 1970 have none.
fn may_have_format(text: &str) -> bool {
    !(matches!(text.len(), 9 | 10 | 13) && text.bytes().all(|byte| byte.is_ascii_digit()))
}

const NO_NUMBER: &str = "is no number: write digits, with a point before decimal places";
