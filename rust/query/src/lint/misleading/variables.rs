//! The author's names of variables in a warning.
//!
//! Cells keep only the slots of variables, which are printed as `$v1`, `$v2` and so on. To keep the names for the rare
//! warning would cost every query an allocation, so they are looked up in its text.

use std::collections::BTreeSet;

/// Each `$` of a text as the name behind it, and the path that directly follows that name.
fn uses(text: &str) -> impl Iterator<Item = (&str, &str)> {
    let is_of_name = |found: char| found.is_alphanumeric() || matches!(found, '_' | '-' | '.' | ':');
    text.split('$').skip(1).map(move |rest| {
        let (name, rest) = rest.split_at(rest.find(|found| !is_of_name(found)).unwrap_or(rest.len()));
        let end = rest.find(|found| !is_of_name(found) && !matches!(found, '/' | '@'));
        (name, &rest[..end.unwrap_or(rest.len())])
    })
}

/// A warning in which each slot has the name of the one variable that is written with the same path, if there is one.
pub(super) fn named(warning: String, written: &str) -> String {
    /// A warning with more is too long to be read anyway.
    const MOST_USES: usize = 16;
    let is_slot = |name: &str| name.strip_prefix('v').is_some_and(|number| number.parse::<u32>().is_ok());
    let name_of = |(slot, path): (&str, &str)| {
        let names: BTreeSet<&str> =
            uses(written).filter(|(_, own)| path.is_empty() || *own == path).map(|(name, _)| name).collect();
        names.first().copied().filter(|_| names.len() == 1 && is_slot(slot))
    };
    let names: Vec<(&str, &str)> =
        uses(&warning).take(MOST_USES).filter_map(|used| Some((used.0, name_of(used)?))).collect();
    if names.is_empty() {
        return warning;
    }
    let mut pieces = warning.split('$');
    let mut renamed = pieces.next().unwrap_or_default().to_owned();
    for (piece, (slot, _)) in pieces.zip(uses(&warning)) {
        let name = names.iter().find(|(known, _)| *known == slot).map_or(slot, |(_, name)| name);
        renamed.extend(["$", name, &piece[slot.len()..]]);
    }
    renamed
}
