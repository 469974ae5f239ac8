//! Casts between atomic types (Functions and Operators 3.1, §19).

use super::big::BigNumber;
use super::duration::Duration;
use super::failure::{Failure, Outcome, not_castable};
use super::moment::Moment;
use super::number::{decimal_to_float, parse_decimal, parse_double, parse_float, parse_integer};
use super::text::trim;
use super::types::AtomicType;
use super::value::Atomic;
use num_traits::ToPrimitive;

/// `value cast as wanted`. It reads a text once, for which the caller is charged.
///
/// # Errors
/// `FORG0001` for text that is no value of the type, `XPTY0004` for types between which there is no cast, `FOCA0001`
/// to `FOCA0003`, `FODT0001` and `FODT0002` for values that do not fit.
pub fn cast<'a>(value: &Atomic<'a>, wanted: AtomicType) -> Outcome<Atomic<'a>> {
    match (value, wanted) {
        (_, AtomicType::String) => Ok(Atomic::String(value.to_text())),
        (_, AtomicType::Untyped) => Ok(Atomic::Untyped(value.to_text())),
        (Atomic::Untyped(text) | Atomic::String(text), _) => parse(text, wanted),
        _ if value.atomic_type() == wanted => Ok(value.clone()),
        _ if wanted.bounds().is_some() => bounded(cast(value, AtomicType::Integer)?, wanted),
        (Atomic::Boolean(value), _) if wanted.is_numeric() => cast(&Atomic::Integer(i64::from(*value)), wanted),
        (_, AtomicType::Boolean) if value.is_numeric() => value.truth().map(Atomic::Boolean),
        (_, AtomicType::Double) if value.is_numeric() => value.to_double().map(Atomic::Double),
        (_, AtomicType::Float) if value.is_numeric() => Ok(Atomic::Float(to_float(value))),
        (_, AtomicType::Decimal) if value.is_numeric() => to_decimal(value),
        (_, AtomicType::Integer) if value.is_numeric() => to_integer(value),
        (Atomic::DateTime(moment), AtomicType::Date) => Ok(Atomic::Date(moment.date())),
        (Atomic::DateTime(moment), AtomicType::Time) => Ok(Atomic::Time(moment.time())),
        (Atomic::Date(moment), AtomicType::DateTime) => Ok(Atomic::DateTime(*moment)),
        _ => match (value.as_duration(), wanted) {
            (Some(value), AtomicType::Duration) => Ok(Atomic::Duration(value)),
            (Some(value), AtomicType::DayTimeDuration) => {
                Duration::new(0, value.nanoseconds()).map(Atomic::DayTimeDuration)
            }
            (Some(value), AtomicType::YearMonthDuration) => {
                Duration::new(value.months(), 0).map(Atomic::YearMonthDuration)
            }
            _ => {
                let message = format!("{} can not be cast to {}", value.type_name(), wanted.qualified_name());
                Err(Failure::dynamic("XPTY0004", message))
            }
        },
    }
}

fn parse<'a>(text: &str, wanted: AtomicType) -> Outcome<Atomic<'a>> {
    let invalid = || not_castable(text, wanted.qualified_name());
    match wanted {
        AtomicType::Untyped => Ok(Atomic::Untyped(text.to_owned().into())),
        AtomicType::String => Ok(Atomic::String(text.to_owned().into())),
        AtomicType::Boolean => parse_boolean(text).map(Atomic::Boolean),
        AtomicType::Decimal => parse_decimal(text),
        AtomicType::Integer => parse_integer(text),
        AtomicType::Double => parse_double(text).map(Atomic::Double).ok_or_else(invalid),
        AtomicType::Float => parse_float(text).map(Atomic::Float).ok_or_else(invalid),
        AtomicType::Date => Moment::parse(text, wanted).map(Atomic::Date),
        AtomicType::Time => Moment::parse(text, wanted).map(Atomic::Time),
        AtomicType::DateTime => Moment::parse(text, wanted).map(Atomic::DateTime),
        AtomicType::Duration => Duration::parse(text, wanted).map(Atomic::Duration),
        AtomicType::DayTimeDuration => Duration::parse(text, wanted).map(Atomic::DayTimeDuration),
        AtomicType::YearMonthDuration => Duration::parse(text, wanted).map(Atomic::YearMonthDuration),
        _ => match parse_integer(text) {
            Ok(integer) => bounded(integer, wanted),
            Err(failure) => Err(if failure.as_overflow().is_some() { failure } else { invalid() }),
        },
    }
}

/// An integer that has to be within the bounds of a derived type.
fn bounded(integer: Atomic<'_>, wanted: AtomicType) -> Outcome<Atomic<'_>> {
    let value = match &integer {
        Atomic::Integer(value) => i128::from(*value),
        big => BigNumber::of(big).saturated(),
    };
    if wanted.bounds().is_none_or(|(least, most)| (least..=most).contains(&value)) {
        return Ok(integer);
    }
    Err(not_castable(&integer.to_text(), wanted.qualified_name()))
}

/// The boolean that a text stands for.
///
/// # Errors
/// `FORG0001` for any other text.
pub fn parse_boolean(text: &str) -> Outcome<bool> {
    match trim(text) {
        "true" | "1" => Ok(true),
        "false" | "0" => Ok(false),
        _ => Err(not_castable(text, "xs:boolean")),
    }
}

/// A number as the nearest float.
pub(super) fn to_float(number: &Atomic<'_>) -> f32 {
    match number {
        Atomic::Integer(value) => *value as f32,
        Atomic::Decimal(value) => decimal_to_float(*value),
        Atomic::BigInteger(value) | Atomic::BigDecimal(value) => value.to_float(),
        _ => number.to_number() as f32,
    }
}

/// The error of NaN or an infinity, which only doubles and floats have.
fn not_finite(number: &Atomic<'_>) -> Failure {
    Failure::dynamic("FOCA0002", format!("{} does not fit", number.to_text().as_str()))
}

/// A number as a decimal; of a double or float, the shortest decimal that tells it from all others.
pub(super) fn to_decimal<'a>(number: &Atomic<'_>) -> Outcome<Atomic<'a>> {
    let digits = match number {
        Atomic::Integer(value) => return Ok(Atomic::Decimal((*value).into())),
        Atomic::Decimal(value) => return Ok(Atomic::Decimal(*value)),
        Atomic::BigInteger(_) | Atomic::BigDecimal(_) => return BigNumber::of(number).into_decimal(),
        Atomic::Float(value) => value.to_string(),
        _ => number.to_number().to_string(),
    };
    parse_decimal(&digits).map_err(|_| not_finite(number))
}

/// A number without its fraction.
pub(super) fn to_integer<'a>(number: &Atomic<'_>) -> Outcome<Atomic<'a>> {
    let small = match number {
        Atomic::Integer(value) => Some(*value),
        Atomic::Decimal(value) => value.trunc().to_i64(),
        Atomic::Double(_) | Atomic::Float(_) => number.to_number().to_i64(),
        _ => None,
    };
    match (small, number) {
        (Some(small), _) => Ok(Atomic::Integer(small)),
        (_, Atomic::Double(_) | Atomic::Float(_)) => {
            BigNumber::of_double(number.to_number()).ok_or_else(|| not_finite(number))?.into_integer()
        }
        _ => BigNumber::of(number).into_integer(),
    }
}
