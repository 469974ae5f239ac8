//! The author's names of variables in a warning.
//!
//! Cells keep only the slots of variables, which are printed as `$v1`, `$v2` and so on. To keep the names for the rare
//! warning would cost every query an allocation, so they are looked up in its text.

use std::collections::BTreeSet;

/// The name behind a `$`, and the path that directly follows it.
fn used(rest: &str) -> (&str, &str) {
    let is_of_name = |found: char| found.is_alphanumeric() || matches!(found, '_' | '-' | '.' | ':');
    let (name, rest) = rest.split_at(rest.find(|found| !is_of_name(found)).unwrap_or(rest.len()));
    let end = rest.find(|found| !is_of_name(found) && !matches!(found, '/' | '@'));
    (name, &rest[..end.unwrap_or(rest.len())])
}

/// Where the names of variables begin in a warning: in its code between backticks, but not in string literals.
fn places(warning: &str) -> Vec<usize> {
    let (mut places, mut is_in_code, mut quote) = (Vec::new(), false, None);
    let mut bytes = warning.bytes().enumerate();
    while let Some((at, byte)) = bytes.next() {
        match (quote, byte) {
            // Only the strings outside of code have escapes.
            (Some(_), b'\\') if !is_in_code => _ = bytes.next(),
            (Some(_), _) => quote = quote.filter(|quote| *quote != byte),
            (None, b'`') => is_in_code = !is_in_code,
            (None, b'"') => quote = Some(byte),
            (None, b'\'') if is_in_code => quote = Some(byte),
            (None, b'$') if is_in_code => places.push(at + 1),
            _ => {}
        }
    }
    places
}

/// A warning in which each slot has the name of the one variable that is written with the same path, if there is one.
pub(super) fn named(warning: String, written: &str) -> String {
    /// A warning with more is too long to be read anyway.
    const MOST_USES: usize = 16;
    let is_slot = |name: &str| name.strip_prefix('v').is_some_and(|number| number.parse::<u32>().is_ok());
    let name_of = |(slot, path): (&str, &str)| {
        let uses = written.split('$').skip(1).map(used);
        let names: BTreeSet<&str> =
            uses.filter(|(_, own)| path.is_empty() || *own == path).map(|(name, _)| name).collect();
        names.first().copied().filter(|_| names.len() == 1 && is_slot(slot))
    };
    let places = places(&warning);
    let uses = places.iter().map(|at| used(&warning[*at..]));
    let names: Vec<(&str, &str)> =
        uses.clone().take(MOST_USES).filter_map(|used| Some((used.0, name_of(used)?))).collect();
    let (mut renamed, mut copied) = (String::new(), 0);
    for (at, (slot, _)) in places.iter().zip(uses) {
        let name = names.iter().find(|(known, _)| *known == slot).map_or(slot, |(_, name)| name);
        renamed.extend([&warning[copied..*at], name]);
        copied = at + slot.len();
    }
    renamed + &warning[copied..]
}
