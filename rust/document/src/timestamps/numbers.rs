//! Timestamps that are one number: a count since 1970, or a date without separators. The number of digits decides.

use super::{MOMENTS, SECOND, TimeError, Written, calendar, millionths};

/// Whether a decimal number is negative, its whole part and its decimals.
pub(super) fn split(text: &str) -> Option<(bool, &str, Option<&str>)> {
    let digits = text.strip_prefix('-').unwrap_or(text);
    let (whole, decimals) = digits.split_once(['.', ',']).map_or((digits, None), |(a, b)| (a, Some(b)));
    let are_digits = |part: &str| part.bytes().all(|byte| byte.is_ascii_digit());
    let is_number = !whole.is_empty() && are_digits(whole) && decimals.is_none_or(are_digits);
    is_number.then_some((digits.len() < text.len(), whole, decimals))
}

/// The timestamp that a number stands for; `None` if the text is no number.
pub(super) fn parse(text: &str) -> Option<Result<Written, TimeError>> {
    let (is_negative, whole, decimals) = split(text)?;
    if text.contains(',') && whole.len() <= 3 && decimals.is_some_and(|digits| digits.len() == 3) {
        return Some(Err(TimeError::Ambiguous("the comma may separate thousands or decimals; write a point, or none")));
    }
    let date = if is_negative { None } else { as_date(text, whole, decimals.is_some()) };
    let since_1970 = |local| Written { local, zone: Some(0), is_date: false };
    Some(date.unwrap_or_else(|| count(is_negative, whole, decimals).map(since_1970)))
}

/// The date that digits such as `20260504` stand for; `None` if they are a count.
pub(super) fn as_date(text: &str, whole: &str, has_decimals: bool) -> Option<Result<Written, TimeError>> {
    let year: u32 = whole.get(..4)?.parse().ok()?;
    if !(1900..2200).contains(&year) {
        return None;
    }
    match (whole.len(), has_decimals) {
        (8, false) => Some(calendar::parse_written(text).map_err(|_| {
            TimeError::Ambiguous("it looks like a date, but there is no such day; for seconds since 1970, append .0")
        })),
        // As seconds, these are times between 2033 and 2036.
        (10, false) if (2000..2100).contains(&year) && calendar::parse_written(text).is_ok() => {
            Some(Err(TimeError::Ambiguous(
                "it may be a date with an hour, or seconds since 1970; append 00 for the former, and .0 for the latter",
            )))
        }
        (12, false) | (14, _) => Some(calendar::parse_written(text)),
        (17, false) => Some(calendar::parse_written(&format!("{}.{}", &whole[..14], &whole[14..]))),
        _ => None,
    }
}

/// Seconds, milliseconds, microseconds or nanoseconds since 1970: the unit is the one that gives a time of our age.
/// Negative numbers are always seconds.
fn count(is_negative: bool, whole: &str, decimals: Option<&str>) -> Result<i64, TimeError> {
    let digits = whole.trim_start_matches('0').len();
    let number: i128 = whole.parse().map_err(|_| TimeError::OutOfRange)?;
    let may_be_seconds = number <= (MOMENTS.end() / SECOND).into();
    let per_second: i128 = match digits {
        _ if digits <= 11 || is_negative => 1,
        12 if may_be_seconds && decimals.is_some() => 1,
        12 if may_be_seconds => {
            return Err(TimeError::Ambiguous(
                "it may be seconds or milliseconds since 1970; append .0 for seconds, and 000 for milliseconds",
            ));
        }
        12 | 13 => 1_000,
        15 | 16 => 1_000_000,
        19 => 1_000_000_000,
        18 => {
            return Err(TimeError::Ambiguous(
                "it may be nanoseconds since 1970, a Windows FILETIME or .NET ticks; write ISO 8601, or seconds since 1970",
            ));
        }
        14 | 17 => return Err(TimeError::Unknown),
        _ => return Err(TimeError::OutOfRange),
    };
    let fraction = i128::from(millionths(decimals.unwrap_or_default().as_bytes()));
    let time =
        i64::try_from((number * i128::from(SECOND) + fraction) / per_second).map_err(|_| TimeError::OutOfRange)?;
    Ok(if is_negative { -time } else { time })
}
