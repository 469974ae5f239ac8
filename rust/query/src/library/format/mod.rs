//! Numbers, dates and times as text, by a picture string (Functions and Operators 3.1, §4.7 and §9.8).
//!
//! There is only the English language and the Gregorian calendar.

mod decimal_format;
mod moments;
mod numbers;
mod numerals;

pub(crate) use decimal_format::DecimalFormat;
pub(super) use moments::MomentPicture;
pub(super) use numbers::NumberPicture;
pub(crate) use numbers::exchange_separators;

use super::{AtomicType, Function, Outcome};

/// The type that `format-date`, `format-time` or `format-dateTime` takes; `None` for other functions.
pub(crate) fn formatted_moment(function: Function) -> Option<AtomicType> {
    match function {
        Function::FormatDate => Some(AtomicType::Date),
        Function::FormatTime => Some(AtomicType::Time),
        Function::FormatDateTime => Some(AtomicType::DateTime),
        _ => None,
    }
}

/// Checks the picture of one of the four functions.
pub(crate) fn check_picture(function: Function, picture: &str, format: &DecimalFormat) -> Outcome<()> {
    match formatted_moment(function) {
        Some(kind) => MomentPicture::parse(picture, kind).map(drop),
        None => NumberPicture::parse(picture, format).map(drop),
    }
}
