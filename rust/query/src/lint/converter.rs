//! Whether a conversion can read a text, and what to write if it cannot.

use crate::library::iso_time::IsoTime;
use crate::library::xpath1_number::to_number;
use crate::library::{self, Atomic, AtomicType, Environment, Function, Item, Meter, Text, parse_double, single};
use sardonyx_document::Document;
use sardonyx_document::timestamps::{TimeError, parse_date};
use unicode_properties::{GeneralCategory, UnicodeGeneralCategory};

/// Nobody takes a longer text for a number.
const NUMBER_BYTES: usize = 64;
const PARSE_DATE_TIME: &str = "`sx:parse-dateTime()` reads it";

/// The rules by which a text is converted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Converter {
    /// To a number by the rules of XPath 1.0, which give NaN for other text.
    XPath1,
    /// As [`Converter::XPath1`], or to an ISO date or time: `<` between two texts in the `WHERE` of a join.
    Ordered,
    /// `number()` of XPath 3.1, which gives NaN too.
    Number,
    /// To a double whose last digit matters, as in a remainder. Only rounding is a fault; another converter finds the rest.
    AllDigits,
    /// A cast, written or implied.
    Cast(AtomicType),
    /// A function that parses dates.
    Call(Function),
}

/// Why a text is unreadable.
#[derive(Clone, Debug)]
pub struct Fault {
    /// What is wrong, as the predicate of a sentence about the value.
    pub problem: String,
    /// What helps with this very text.
    pub advice: Option<String>,
}

impl Converter {
    /// How a function of XPath 3.1 converts a node that is its first argument.
    pub fn of_function(function: Function) -> Option<Converter> {
        use Function as F;
        let wanted = match function {
            F::Number => return Some(Converter::Number),
            F::ParseIetfDate | F::ParseDateTime => return Some(Converter::Call(function)),
            F::Sum | F::Avg | F::Min | F::Max => AtomicType::Double,
            F::Abs | F::Floor | F::Ceiling | F::Round | F::RoundHalfToEven => AtomicType::Double,
            F::AdjustDateTimeToTimezone => AtomicType::DateTime,
            F::AdjustDateToTimezone | F::DateTime => AtomicType::Date,
            F::AdjustTimeToTimezone => AtomicType::Time,
            _ => AtomicType::named(function.name().split_once("-from-")?.1)?,
        };
        Some(Converter::Cast(wanted))
    }

    /// What is wrong with a text. Blank text is a missing value, not an unreadable one; and where the conversion gives
    /// NaN and no error, only text counts that people take for a number or a date.
    pub fn fault(self, text: &str, document: &Document) -> Option<Fault> {
        let shown = text.trim();
        if shown.is_empty() {
            return None;
        }
        let (problem, advice) = match self {
            Converter::Ordered if IsoTime::parse(text).is_some() => return None,
            Converter::Ordered => return Converter::XPath1.fault(text, document),
            Converter::XPath1 if !to_number(text).is_nan() => return None,
            Converter::XPath1 => ("is not a number".to_owned(), Some(xpath1_advice(text)?)),
            Converter::Number if parse_double(text).is_some() => return None,
            Converter::Number => ("is not a number".to_owned(), Some(number_advice(text)?)),
            Converter::AllDigits if !is_rounded(shown) => return None,
            Converter::AllDigits => (
                "has more digits than a double keeps".to_owned(),
                Some("`xs:decimal(…)` in the language `xpath3` reads all of them".to_owned()),
            ),
            Converter::Cast(wanted) => {
                let failure = library::cast(&Atomic::Untyped(Text::Borrowed(text)), wanted).err()?;
                match (failure.code(), wanted) {
                    (Some("FORG0001"), AtomicType::Double) => ("is not a number".to_owned(), number_advice(text)),
                    (Some("FORG0001"), _) => {
                        (format!("is not an {}", wanted.qualified_name()), cast_advice(text, wanted))
                    }
                    _ => (format!("is out of the range of {}", wanted.qualified_name()), None),
                }
            }
            Converter::Call(function) => date_fault(function, text, document)?,
        };
        Some(Fault { problem, advice })
    }
}

/// Whether a text is a decimal number whose whole part no double has.
fn is_rounded(text: &str) -> bool {
    let (whole, decimals) = text.split_once('.').unwrap_or((text, ""));
    let whole = whole.strip_prefix(['+', '-']).unwrap_or(whole).trim_start_matches('0');
    whole.len() > f64::DIGITS as usize
        && whole.bytes().chain(decimals.bytes()).all(|byte| byte.is_ascii_digit())
        && whole.parse::<f64>().is_ok_and(|number| format!("{number:.0}") != whole)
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

/// How to convert a text that people read as a number or a time of day; `None` if it is neither.
pub fn number_advice(text: &str) -> Option<String> {
    if text.len() > NUMBER_BYTES {
        return None;
    }
    let text = text.trim_matches([' ', '\t', '\r', '\n']);
    foreign_digits_advice(text).or_else(|| clock_advice(text)).or_else(|| formatted_advice(text))
}

/// For digits of another script, such as `١٢٫٥` and `１２`.
fn foreign_digits_advice(text: &str) -> Option<String> {
    const SIGNS: [(char, char); 5] = [('٫', '.'), ('٬', ','), ('．', '.'), ('，', ','), ('－', '-')];
    let is_digit =
        |code: &u32| char::from_u32(*code).is_some_and(|c| c.general_category() == GeneralCategory::DecimalNumber);
    let digit = text.chars().map(u32::from).find(|code| *code > 0x7f && is_digit(code))?;
    // Unicode has the digits of each script in a row, from zero to nine.
    let zero = digit - (0..digit).rev().take_while(is_digit).count() as u32 % 10;
    let digits = (zero..).filter_map(char::from_u32).zip('0'..='9');
    let pairs: Vec<(char, char)> = digits.chain(SIGNS.into_iter().filter(|(sign, _)| text.contains(*sign))).collect();
    let translated: String =
        text.chars().map(|c| pairs.iter().find(|(from, _)| *from == c).map_or(c, |(_, to)| *to)).collect();
    let (from, to): (String, String) = pairs.into_iter().unzip();
    let written = format!("`translate(…, '{from}', '{to}')`");
    if to_number(&translated).is_nan() {
        let then = clock_advice(&translated).or_else(|| formatted_advice(&translated))?;
        Some(format!("after {written}, {then}"))
    } else {
        Some(format!("{written} reads it"))
    }
}

/// For times of day and durations such as `07:04` and `1:30:15`.
fn clock_advice(text: &str) -> Option<String> {
    let (hours, rest) = text.split_once(':')?;
    let (rest, decimals) = rest.split_once('.').unwrap_or((rest, "0"));
    let is_clock = are_digits(hours)
        && are_digits(decimals)
        && rest.len() <= 5
        && rest.split(':').all(|part| part.len() == 2 && are_digits(part) && part < "60");
    is_clock
        .then(|| format!("`translate(…, ':', '')` reads it as {}, in the order of the times", text.replace(':', "")))
}

fn are_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// For a number with separators, a currency, a unit or a factor, and for a negative one as accountants write it.
fn formatted_advice(text: &str) -> Option<String> {
    const FACTORS: [&str; 6] = ["k", "K", "M", "B", "mn", "bn"];
    const UNITS: [&str; 12] = ["m", "km", "cm", "mm", "g", "kg", "mg", "ml", "s", "ms", "h", "min"];
    let bracketed = text.strip_prefix('(').and_then(|rest| rest.strip_suffix(')'));
    let text = bracketed.unwrap_or(text);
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
    let is_factor = FACTORS.contains(&after.trim_start());
    let is_suffix = is_factor || UNITS.contains(&after) || is_unit(after, after.chars().next());
    if !is_currency || !is_unit(before, before.chars().last()) || !is_suffix {
        return None;
    }
    let (grouping, has_decimal_comma) = separators(digits)?;
    let (mut from, mut to) = (String::new(), String::new());
    if has_decimal_comma {
        from.push(',');
        to.push('.');
    }
    if bracketed.is_some() || before.contains('−') {
        from.push(if bracketed.is_some() { '(' } else { '−' });
        to.push('-');
    }
    let affixes = before.chars().filter(|c| *c != '-').chain(after.chars()).chain(bracketed.map(|_| ')'));
    for c in grouping.into_iter().chain(affixes) {
        if !from.contains(c) {
            from.push(c);
        }
    }
    let quote = if from.contains('\'') { '"' } else { '\'' };
    let written = format!("`translate(…, {quote}{from}{quote}, '{to}')`");
    match (grouping, after.contains(['-', '−'])) {
        (_, true) if after.trim().chars().count() == 1 => Some(format!("{written} reads it without its minus sign")),
        (_, true) => None,
        _ if is_factor => {
            Some(format!("{written} reads it; if `{}` is a factor, multiply by that", after.trim_start()))
        }
        _ if bracketed.is_some() => Some(format!("{written} reads it as a negative number")),
        (Some(','), _) if digits.len() <= 7 && !digits.contains('.') => {
            Some(format!("{written} reads it if the comma separates thousands"))
        }
        _ => Some(format!("{written} reads it")),
    }
}

/// The sign between the thousands of digits such as `1.250,00`, and whether a comma stands before their decimals.
fn separators(digits: &str) -> Option<(Option<char>, bool)> {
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
