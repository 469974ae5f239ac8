//! Pictures of `format-number` and `format-date` that are written as in other languages, and valid by accident.

use super::{Subject, Usage};
use crate::ir::cells::{ExprId, Function, ListId};
use crate::library::format::{DecimalFormat, exchange_separators};

/// The fields of a date in Java and in `strftime`, each with its component. Of two that begin alike, the longer is first.
const DATE: [(&[&str], &str); 10] = [
    (&["yyyy", "YYYY", "%Y"], "[Y0001]"),
    (&["yy", "YY", "%y"], "[Y01]"),
    (&["MMMM", "%B"], "[MNn]"),
    (&["MMM", "%b"], "[MNn,*-3]"),
    (&["MM", "mm", "%m"], "[M01]"),
    (&["M"], "[M]"),
    (&["EEEE", "dddd", "%A"], "[FNn]"),
    (&["EEE", "ddd", "%a"], "[FNn,*-3]"),
    (&["dd", "DD", "%d"], "[D01]"),
    (&["d", "D"], "[D]"),
];
/// The same for a time.
const TIME: [(&[&str], &str); 5] = [
    (&["HH", "hh", "%H"], "[H01]"),
    (&["H"], "[H]"),
    (&["mm", "MM", "%M"], "[m01]"),
    (&["SSS"], "[f001]"),
    (&["ss", "SS", "%S"], "[s01]"),
];

/// The warning about the literal picture of a formatting function.
pub(super) fn warning(subject: Subject<'_>, function: Function, arguments: ListId) -> Option<String> {
    let (name, printer) = (function.name(), subject.printer);
    let mut arguments = printer.query.list(arguments);
    let (value, picture) = (arguments.next()?, printer.string(arguments.next()?)?);
    if function == Function::FormatNumber {
        let format = match arguments.next() {
            Some(name) => DecimalFormat::named(printer.string(name)?).ok()?,
            None => DecimalFormat::default(),
        };
        let Some(meant) = from_printf(picture).filter(|_| format.has_default_signs()) else {
            return grouping_for_decimals(subject, value, picture, &format);
        };
        return Some(format!(
            "{name}() takes no picture of printf, and the % of {picture:?} multiplies by 100: write {meant:?}"
        ));
    }
    if picture.contains('[') {
        return month_or_minute(picture);
    }
    let example = match function {
        Function::FormatDate => "[D01].[M01].[Y0001]",
        Function::FormatTime => "[H01]:[m01]:[s01]",
        _ => "[D01].[M01].[Y0001] [H01]:[m01]",
    };
    let meant = from_letters(function, picture)
        .map_or_else(|| format!("components in brackets, as in {example:?}"), |meant| format!("{meant:?}"));
    Some(format!("the picture {picture:?} has no component, so {name}() gives this very text: write {meant}"))
}

/// `0,00` and `#.###,##`, whose only grouping separator stands before the last one or two digits.
fn grouping_for_decimals(subject: Subject<'_>, value: ExprId, picture: &str, format: &DecimalFormat) -> Option<String> {
    let separator = Some(format.local_sign(',')).filter(|sign| matches!(sign, '.' | ','))?;
    let (_, decimals) = picture.split(format.local_sign(';')).next()?.split_once(separator)?;
    let digits = decimals.chars().take_while(|sign| matches!(format.standard_sign(*sign), '0'..='9' | '#')).count();
    if !matches!(digits, 1 | 2) || decimals.contains(['.', ',']) {
        return None;
    }
    let meant = exchange_separators(picture, format)?;
    let fault = format!("the {separator:?} in the picture {picture:?} groups digits, and is no decimal separator");
    if *format != DecimalFormat::default() {
        return Some(format!("{fault} in its decimal format: write {meant:?}"));
    }
    let declaration = match subject.usage {
        Usage::Result => {
            ", or begin a transformation with \
             `declare default decimal-format decimal-separator=\",\" grouping-separator=\".\";`"
        }
        _ => "",
    };
    let (value, meant) = (subject.printer.text(value), meant.replace('"', "\"\""));
    Some(format!("{fault}: write `translate(format-number({value}, \"{meant}\"), \".,\", \",.\")`{declaration}"))
}

/// `[H01]:[M01]` and `[Y]-[m01]-[D01]`: a month that is joined only to a time, or a minute that is joined only to a date.
fn month_or_minute(picture: &str) -> Option<String> {
    // For each marker: the offset of its component, the component, and the text behind the marker.
    let unescaped = picture.replace("[[", "  ");
    let markers = unescaped.match_indices('[').filter_map(|(start, _)| {
        let (marker, behind) = unescaped[start + 1..].split('[').next()?.split_once(']')?;
        let (offset, component) = marker.char_indices().find(|(_, sign)| !sign.is_whitespace())?;
        Some((start + 1 + offset, component, behind))
    });
    let (markers, mut meant): (Vec<_>, _) = (markers.collect(), picture.to_owned());
    let joins = |text: &str| matches!(text, "" | ":" | "." | "-" | "/" | "h");
    for (index, (offset, component, behind)) in markers.iter().enumerate() {
        let before = markers[..index].last().filter(|(.., between)| joins(between)).map(|marker| marker.1);
        let after = markers.get(index + 1).filter(|_| joins(behind)).map(|marker| marker.1);
        let is_in_time = matches!(before, Some('H' | 'h')) || after == Some('s');
        let is_in_date = matches!(before, Some('Y' | 'D')) || matches!(after, Some('Y' | 'D'));
        match (component, is_in_time, is_in_date) {
            ('M', true, false) => meant.replace_range(*offset..=*offset, "m"),
            ('m', false, true) => meant.replace_range(*offset..=*offset, "M"),
            _ => {}
        }
    }
    (meant != picture)
        .then(|| format!("in the picture {picture:?}, M is the month and m is the minute: write {meant:?}"))
}

/// The picture for `dd.MM.yyyy` or `%d.%m.%Y`, if all its letters are known.
fn from_letters(function: Function, picture: &str) -> Option<String> {
    let date = if function == Function::FormatTime { &[][..] } else { &DATE[..] };
    let time = if function == Function::FormatDate { &[][..] } else { &TIME[..] };
    let (mut meant, mut rest, mut is_after_hour) = (String::new(), picture, false);
    while let Some(sign) = rest.chars().next() {
        // People write `mm` and `MM` for both months and minutes.
        let is_before_second = rest.get(2..).is_some_and(|after| after.starts_with(":s"));
        let (first, second) = if is_after_hour || is_before_second { (time, date) } else { (date, time) };
        let field = first.iter().chain(second).find_map(|(spellings, component)| {
            spellings.iter().find_map(|spelling| Some((rest.strip_prefix(spelling)?, *component)))
        });
        if let Some((after, component)) = field {
            if sign != '%' && after.starts_with(sign) {
                return None;
            }
            meant.push_str(component);
            (rest, is_after_hour) = (after, component.starts_with("[H"));
        } else if sign == '%' || (sign.is_alphabetic() && sign != 'T') {
            return None;
        } else {
            meant.extend((sign != '\'').then_some(sign));
            rest = &rest[sign.len_utf8()..];
        }
    }
    meant.contains('[').then_some(meant)
}

/// The picture for `%.2f` or `%05d`, with the text around it.
fn from_printf(picture: &str) -> Option<String> {
    let (prefix, rest) = picture.split_once('%')?;
    let (size, suffix) = rest.split_once(['f', 'd'])?;
    let (width, decimals) = size.split_once('.').unwrap_or((size, "0"));
    let decimals = usize::from(decimals.parse::<u8>().ok()?);
    let least = if width.is_empty() { 0 } else { usize::from(width.parse::<u8>().ok()?) };
    let fraction = if decimals == 0 { String::new() } else { format!(".{}", "0".repeat(decimals)) };
    let whole = if width.starts_with('0') { least.saturating_sub(fraction.len()).max(1) } else { 1 };
    (!size.is_empty()).then(|| [prefix, &"0".repeat(whole), &fraction, suffix].concat())
}
