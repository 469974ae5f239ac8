//! Whether a conversion can read a text, and what to write if it cannot.

use crate::document::Document;
use crate::library::{self, Atomic, AtomicType, Environment, Function, Item, Meter, Text, parse_double, single};
use crate::timestamps::{TimeError, parse_date};
use crate::xpath::evaluate::number::to_number;

/// Nobody takes a longer text for a number.
const NUMBER_BYTES: usize = 64;
const PARSE_DATE_TIME: &str = "`sx:parse-dateTime()` reads it";

/// A conversion of text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Reader {
    /// To a number by the rules of XPath 1.0, which give NaN for other text.
    XPath1,
    /// `number()` of XPath 3.1, which does the same.
    Number,
    /// A cast, written or implied.
    Cast(AtomicType),
    /// A function that parses dates.
    Call(Function),
}

/// Why a text is unreadable.
#[derive(Clone, Debug)]
pub(super) struct Fault {
    /// What is wrong, as the predicate of a sentence about the value.
    pub(super) problem: String,
    /// What helps with this very text.
    pub(super) advice: Option<String>,
}

impl Reader {
    /// How a function of XPath 3.1 converts a node that is its first argument.
    pub(super) fn of_function(function: Function) -> Option<Reader> {
        use Function as F;
        let wanted = match function {
            F::Number => return Some(Reader::Number),
            F::ParseIetfDate | F::ParseDateTime => return Some(Reader::Call(function)),
            F::Sum | F::Avg | F::Min | F::Max => AtomicType::Double,
            F::Abs | F::Floor | F::Ceiling | F::Round | F::RoundHalfToEven => AtomicType::Double,
            F::AdjustDateTimeToTimezone => AtomicType::DateTime,
            F::AdjustDateToTimezone | F::DateTime => AtomicType::Date,
            F::AdjustTimeToTimezone => AtomicType::Time,
            _ => AtomicType::named(function.name().split_once("-from-")?.1)?,
        };
        Some(Reader::Cast(wanted))
    }

    /// What is wrong with a text. Blank text is a missing value, not an unreadable one; and where the conversion gives
    /// NaN and no error, only text counts that people take for a number or a date.
    pub(super) fn fault(self, text: &str, document: &Document) -> Option<Fault> {
        let shown = text.trim();
        if shown.is_empty() {
            return None;
        }
        let (problem, advice) = match self {
            Reader::XPath1 if !to_number(text).is_nan() => return None,
            Reader::XPath1 => ("is not a number in XPath 1.0".to_owned(), Some(xpath1_advice(text)?)),
            Reader::Number if parse_double(text).is_some() => return None,
            Reader::Number => ("is not a number".to_owned(), Some(number_advice(text)?)),
            Reader::Cast(wanted) => {
                let failure = library::cast(&Atomic::Untyped(Text::Borrowed(text)), wanted).err()?;
                match (failure.code(), wanted) {
                    (Some("FORG0001"), AtomicType::Double) => ("is not a number".to_owned(), number_advice(text)),
                    (Some("FORG0001"), _) => {
                        (format!("is not an {}", wanted.qualified_name()), cast_advice(text, wanted))
                    }
                    _ => (format!("is out of the range of {}", wanted.qualified_name()), None),
                }
            }
            Reader::Call(function) => date_fault(function, text, document)?,
        };
        Some(Fault { problem, advice })
    }
}

fn date_fault(function: Function, text: &str, document: &Document) -> Option<(String, Option<String>)> {
    let mut environment = Environment { document, meter: &mut Meter::new(u64::MAX), now: document.now() };
    let read = library::call(function, &mut [single(Atomic::String(Text::Borrowed(text)))], &mut environment);
    let problem = match read.as_ref().map(|items| items.first()) {
        Err(_) => "cannot be read by",
        // The recommendation has `parse-ietf-date` take the year 26 for 1926.
        Ok(Some(Item::Atomic(Atomic::DateTime(moment))))
            if parse_date(text)
                .is_ok_and(|time| i128::from(time) - moment.instant() / 1000 > 1_000_000_000_000_000) =>
        {
            "is put in the 1900s by"
        }
        Ok(_) => return None,
    };
    Some((format!("{problem} {}()", function.name()), date_advice(text)))
}

fn date_advice(text: &str) -> Option<String> {
    match parse_date(text) {
        Ok(_) => Some(PARSE_DATE_TIME.to_owned()),
        Err(TimeError::Ambiguous(advice)) => Some(advice.to_owned()),
        Err(_) => None,
    }
}

fn cast_advice(text: &str, wanted: AtomicType) -> Option<String> {
    match wanted {
        AtomicType::DateTime => date_advice(text),
        AtomicType::Date if parse_date(text).is_ok() => Some("`xs:date(sx:parse-dateTime(…))` reads it".to_owned()),
        AtomicType::Date => date_advice(text),
        _ if !wanted.is_numeric() => None,
        _ if parse_double(text).is_some() => Some("`xs:double` reads it".to_owned()),
        _ => number_advice(text),
    }
}

/// What helps with a text that is NaN in XPath 1.0; `None` if people see neither a number nor a date in it.
fn xpath1_advice(text: &str) -> Option<String> {
    if text.len() > NUMBER_BYTES {
        return None;
    }
    if parse_double(text).is_some_and(|number| !number.is_nan()) {
        return Some("the language `xpath3` reads it".to_owned());
    }
    let of_date = || "compare it as a date in the language `xpath3`, with `sx:parse-dateTime()`".to_owned();
    let is_date = parse_date(text).is_ok();
    // `2026-05-04` is a date, and `1777888800,5` rather a number.
    number_advice(text).or_else(|| is_date.then(of_date))
}

/// How to convert a number with separators, a currency or a unit; `None` if the text is no such number.
fn number_advice(text: &str) -> Option<String> {
    if text.len() > NUMBER_BYTES {
        return None;
    }
    let text = text.trim_matches([' ', '\t', '\r', '\n']);
    let (start, last) = text.find(|c: char| c.is_ascii_digit()).zip(text.rfind(|c: char| c.is_ascii_digit()))?;
    let (before, digits, after) = (&text[..start], &text[start..=last], &text[last + 1..]);
    // A word counts as a unit only apart from the digits: `A1` and `3a` are names.
    let is_unit = |affix: &str, next: Option<char>| {
        let letters = affix.chars().filter(|c| c.is_alphabetic()).count();
        let is_known = |c: char| c.is_alphabetic() || c.is_whitespace() || "+-−$€£¥₹%‰°/²³".contains(c);
        affix.chars().all(is_known)
            && (letters == 0 || (letters <= 4 && next.is_some_and(|c| !c.is_alphanumeric() && c != '-')))
    };
    let is_currency = before.chars().all(|c| !c.is_alphabetic() || c.is_ascii_uppercase());
    if !is_currency || !is_unit(before, before.chars().last()) || !is_unit(after, after.chars().next()) {
        return None;
    }
    let (grouping, has_decimal_comma) = separators(digits)?;
    let (mut from, mut to) = (String::new(), String::new());
    if has_decimal_comma {
        from.push(',');
        to.push('.');
    }
    if before.contains('−') {
        from.push('−');
        to.push('-');
    }
    for c in grouping.into_iter().chain(before.chars().filter(|c| *c != '-')).chain(after.chars()) {
        if !from.contains(c) {
            from.push(c);
        }
    }
    let quote = if from.contains('\'') { '"' } else { '\'' };
    let written = format!("`translate(…, {quote}{from}{quote}, '{to}')`");
    match (grouping, after.contains(['-', '−'])) {
        (_, true) => None,
        (Some(','), _) if digits.len() <= 7 && !digits.contains('.') => {
            Some(format!("{written} reads it if the comma separates thousands"))
        }
        _ => Some(format!("{written} reads it")),
    }
}

/// The sign between the thousands of digits such as `1.250,00`, and whether a comma stands before their decimals.
fn separators(digits: &str) -> Option<(Option<char>, bool)> {
    let are_digits = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
    ['.', ','].into_iter().find_map(|point| {
        let (whole, decimals) = digits.split_once(point).unwrap_or((digits, "0"));
        let grouping = whole.chars().find(|c| !c.is_ascii_digit());
        let is_grouped = |sign: char| {
            let fits =
                |(at, group): (usize, &str)| are_digits(group) && (group.len() == 3 || (at == 0 && group.len() < 3));
            ",.' ’\u{a0}\u{202f}".contains(sign) && !whole.starts_with('0') && whole.split(sign).enumerate().all(fits)
        };
        (are_digits(decimals) && grouping.is_none_or(is_grouped)).then_some((grouping, point == ',' && whole != digits))
    })
}
