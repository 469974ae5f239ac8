//! Pictures of `format-number` and `format-date` that are written as in other languages, and valid by accident.

use crate::ir::cells::Function;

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
pub(super) fn warning(function: Function, picture: &str) -> Option<String> {
    let name = function.name();
    if function == Function::FormatNumber {
        let meant = from_printf(picture)?;
        return Some(format!(
            "{name}() takes no picture of printf, and the % of {picture:?} multiplies by 100: write {meant:?}"
        ));
    }
    if picture.contains('[') {
        return None;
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
