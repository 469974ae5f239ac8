//! Regular expressions of XPath (Functions and Operators 3.1, §5.6.1), without back-references.
//!
//! A pattern is parsed ([`syntax`]), compiled to a Thompson NFA over characters ([`program`]) and run by a Pike VM
//! ([`search`]), in time linear in the text. Instructions test whole characters, so a class such as `\w` is one
//! instruction: a usual pattern compiles in microseconds to less than a kilobyte, which matters when many thousands take
//! turns. The VM counts its steps, so the cost of a search is exact. No cost depends on what is cached.

mod cache;
mod case;
mod class;
mod literals;
mod prefilter;
mod program;
mod replacement;
mod search;
mod set;
mod syntax;

pub use set::{PatternSet, SetScratch};

use super::failure::{Failure, KEEPING, Meter, Outcome, quoted};
use replacement::Replacement;
use search::Search;
use std::ops::Range;
use syntax::Pattern;

/// Checks a pattern and its flags, without compiling it.
///
/// # Errors
/// `FORX0001` for an unknown flag; `FORX0002` for a pattern that is invalid, too large, or has back-references.
pub fn check(pattern: &str, flags: &str) -> Outcome<()> {
    Pattern::parse(pattern, flags).map(drop)
}

/// Checks the pattern and the flags of a call of `tokenize`.
///
/// # Errors
/// As [`check`], and `FORX0003` for a pattern that matches the empty string.
pub fn check_separator(pattern: &str, flags: &str) -> Outcome<()> {
    refuse_empty(Pattern::parse(pattern, flags)?.root.matches_empty(), pattern)
}

/// Checks the pattern, the flags and the replacement of a call of `replace`.
///
/// # Errors
/// As [`check_separator`], and `FORX0004` for a misplaced `$` or `\` in the replacement.
pub fn check_replacement(pattern: &str, flags: &str, replacement: &str) -> Outcome<()> {
    let parsed = Pattern::parse(pattern, flags)?;
    refuse_empty(parsed.root.matches_empty(), pattern)?;
    Replacement::parse(replacement, parsed.groups, flags).map(drop)
}

fn refuse_empty(matches_empty: bool, pattern: &str) -> Outcome<()> {
    if matches_empty {
        return Err(Failure::dynamic("FORX0003", format!("the pattern {} matches the empty string", quoted(pattern))));
    }
    Ok(())
}

/// From 1 to 16 folded strings, none empty, such that wherever the pattern matches in a text, the folded text contains
/// one of them. `None` if there are no such strings, or if the pattern is invalid.
pub fn required_literals(pattern: &str, flags: &str) -> Option<Vec<String>> {
    literals::required(&Pattern::parse(pattern, flags).ok()?).map(|required| required.literals)
}

/// A folded string that every match contains besides one of the [`required_literals`], which are `known`.
pub fn further_literal(pattern: &str, flags: &str, known: &[String]) -> Option<String> {
    literals::further(&Pattern::parse(pattern, flags).ok()?, known)
}

/// `matches`
///
/// # Errors
/// As [`check`], or more cost than the limit.
pub fn matches(text: &str, pattern: &str, flags: &str, meter: &mut Meter) -> Outcome<bool> {
    cache::with(pattern, flags, meter, |program, scratch, meter| {
        Search::new(program, text, 0, scratch, meter)?.find(0, &mut [])
    })
}

/// `replace`
///
/// # Errors
/// As [`check_replacement`], or more cost than the limit.
pub fn replace(text: &str, pattern: &str, replacement: &str, flags: &str, meter: &mut Meter) -> Outcome<String> {
    cache::with(pattern, flags, meter, |program, scratch, meter| {
        refuse_empty(program.matches_empty, pattern)?;
        meter.charge(replacement.len() as u64)?;
        let replacement = Replacement::parse(replacement, program.groups, flags)?;
        let mut slots = vec![0; replacement.slots()];
        let mut search = Search::new(program, text, slots.len(), scratch, meter)?;
        let (mut replaced, mut done) = (String::new(), 0);
        while search.find(done, &mut slots)? {
            for piece in std::iter::once(&text[done..slots[0]]).chain(replacement.pieces(text, &slots)) {
                search.meter.charge_made(piece.len())?;
                replaced.push_str(piece);
            }
            done = slots[1];
        }
        meter.charge_made(text.len() - done)?;
        Ok(replaced + &text[done..])
    })
}

/// The byte ranges of the results of `tokenize`, each charged as an item that is kept.
pub(super) fn split(text: &str, pattern: &str, flags: &str, meter: &mut Meter) -> Outcome<Vec<Range<usize>>> {
    cache::with(pattern, flags, meter, |program, scratch, meter| {
        refuse_empty(program.matches_empty, pattern)?;
        let mut search = Search::new(program, text, 2, scratch, meter)?;
        let (mut tokens, mut done, mut slots) = (Vec::new(), 0, [0; 2]);
        while search.find(done, &mut slots)? {
            search.meter.charge(KEEPING)?;
            tokens.push(done..slots[0]);
            done = slots[1];
        }
        if !text.is_empty() {
            tokens.push(done..text.len());
        }
        Ok(tokens)
    })
}
