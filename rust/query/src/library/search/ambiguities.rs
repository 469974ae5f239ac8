//! Alternatives that search boxes read in different ways, and the spellings that decide.

use super::Search;
use std::ops::Range;

/// A longer spelling is cut in its middle.
const SHOWN_CHARACTERS: usize = 160;

/// An operand of an alternative.
pub(super) struct Unit<'s> {
    pub(super) search: Search<'s>,
    /// Its bytes in the search.
    pub(super) span: Range<usize>,
    /// Whether it is nothing but a word, a phrase or a group.
    pub(super) is_single: bool,
    pub(super) is_excluded: bool,
}

/// What stands between two `OR`s. It has at least one unit.
pub(super) struct Alternative<'s> {
    pub(super) units: Vec<Unit<'s>>,
    pub(super) follows_small_or: bool,
}

impl Alternative<'_> {
    fn is_single(&self) -> bool {
        matches!(&*self.units, [only] if only.is_single)
    }

    fn only_excludes(&self) -> bool {
        self.units.iter().all(|unit| unit.search.only_excludes())
    }

    fn in_parentheses(&self, text: &str) -> String {
        let own = written(text, &self.units);
        if self.is_single() { own.to_owned() } else { format!("({own})") }
    }
}

/// Why the alternatives of one group of a search are ambiguous, and what to write.
pub(super) fn doubt(text: &str, any: &[Alternative<'_>]) -> Option<String> {
    let [before @ .., last] = any else { return None };
    if before.is_empty() {
        return None;
    }
    let group = before[0].units[0].span.start..last.units[last.units.len() - 1].span.end;
    let whole = |spelling: &str| shown(&[&text[..group.start], spelling, &text[group.end..]].concat());
    if let Some(excluding) = any.iter().find(|own| own.only_excludes()) {
        let exclusion = written(text, &excluding.units);
        let others = listed(text, any.iter().filter(|own| !own.only_excludes()));
        let example = if others.is_empty() { "NOT (a b)".into() } else { whole(&format!("({others}) {exclusion}")) };
        return Some(format!(
            "the alternative `{}` only excludes, so the search finds nearly everything: to leave something out, write `{example}`",
            shown(exclusion)
        ));
    }
    if any.iter().any(|own| own.follows_small_or) && !any.iter().all(Alternative::is_single) {
        let (tight, loose) = (whole(&binding_tightly(text, any)), whole(&listed(text, any.iter())));
        let spellings = if tight == loose { format!("`{tight}`") } else { format!("`{tight}` or `{loose}`") };
        return Some(format!("the search does not say how far its alternatives reach: write {spellings}"));
    }
    let wanted = last.units.iter().rposition(|unit| !unit.is_excluded)? + 1;
    let (own, exclusions) = last.units.split_at(wanted);
    let to = own[wanted - 1].span.end;
    let all = format!("({}){}", &text[group.start..to], &text[to..exclusions.last()?.span.end]);
    Some(format!(
        "the search does not say which alternatives its last exclusion applies to: write `{}` or `{}`",
        whole(&all),
        whole(&listed(text, any.iter()))
    ))
}

fn written<'t>(text: &'t str, units: &[Unit<'_>]) -> &'t str {
    &text[units[0].span.start..units[units.len() - 1].span.end]
}

fn listed<'a>(text: &str, any: impl Iterator<Item = &'a Alternative<'a>>) -> String {
    any.map(|own| own.in_parentheses(text)).collect::<Vec<_>>().join(" OR ")
}

/// The spelling in which each small `or` joins only the operands beside it.
fn binding_tightly(text: &str, any: &[Alternative<'_>]) -> String {
    let mut spelled = String::new();
    for (at, own) in any.iter().enumerate() {
        let closes = own.follows_small_or;
        let opens = any.get(at + 1).is_some_and(|next| next.follows_small_or);
        let (first, last) = (&own.units[0].span, &own.units[own.units.len() - 1].span);
        let mark = |is_needed: bool, mark| if is_needed { mark } else { "" };
        spelled.push_str(mark(at > 0, " OR "));
        if first == last {
            spelled.extend([mark(opens && !closes, "("), &text[first.clone()], mark(closes && !opens, ")")]);
        } else {
            spelled.extend([&text[first.clone()], mark(closes, ")"), &text[first.end..last.start]]);
            spelled.extend([mark(opens, "("), &text[last.clone()]]);
        }
    }
    spelled
}

fn shown(spelling: &str) -> String {
    let characters: Vec<char> = spelling.chars().collect();
    if characters.len() <= SHOWN_CHARACTERS {
        return spelling.to_owned();
    }
    let (start, end) = (&characters[..SHOWN_CHARACTERS / 2], &characters[characters.len() - SHOWN_CHARACTERS / 2..]);
    format!("{} … {}", String::from_iter(start), String::from_iter(end))
}
