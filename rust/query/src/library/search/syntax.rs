//! Searches: `python "machine learning" -snake OR (rust* NEAR/5 compiler)`.
//!
//! Terms side by side are all needed. `NEAR/n` binds most tightly, and `OR` least.

use super::patterns::{self, pattern};
use crate::library::{Meter, Outcome};
use std::fmt;

/// The third argument of `sx:search`, which has no effect.
const PREFIXES: &str = "prefixes";

/// A word or a phrase.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Term<'s> {
    /// As it is written, without quotation marks.
    pub written: &'s str,
    /// Whether it has quotation marks.
    pub is_quoted: bool,
    /// What it is looked for with; see [`patterns`].
    pub pattern: String,
    /// Its place among the field names that the search was read with.
    pub field: Option<usize>,
}

impl Term<'_> {
    /// Its place in the search that it was parsed from, in bytes.
    pub(crate) fn start_in(&self, search: &str) -> usize {
        self.written.as_ptr().addr() - search.as_ptr().addr()
    }
}

/// One term of each side, with few words between them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Near<'s> {
    /// The alternatives before and after the operator.
    pub sides: [Vec<Term<'s>>; 2],
    /// The most words between them.
    pub distance: u32,
}

impl Near<'_> {
    /// What it is looked for with.
    pub fn pattern(&self) -> String {
        let [left, right] = self.sides.each_ref().map(|side| side.iter().map(|term| &*term.pattern));
        patterns::proximity(left, self.distance, right)
    }
}

/// A search, or a part of one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Search<'s> {
    /// One term.
    Term(Term<'s>),
    /// Terms that are near each other.
    Near(Box<Near<'s>>),
    /// An exclusion.
    Not(Box<Search<'s>>),
    /// All of several searches.
    All(Vec<Search<'s>>),
    /// Any of several searches.
    Any(Vec<Search<'s>>),
}

impl<'s> Search<'s> {
    /// Reads a search, also an [ambiguous](super::Parsed::doubt) one.
    ///
    /// # Errors
    /// The cause, if the search is malformed or has no word.
    pub fn parse(text: &'s str) -> Result<Search<'s>, String> {
        super::parse(text, &[]).map(|parsed| parsed.search)
    }

    /// Checks the arguments of `sx:search`. The option is empty if the call has none.
    ///
    /// # Errors
    /// The cause, for the author of a query.
    pub(crate) fn check(text: &str, option: &str) -> Result<(), String> {
        if !matches!(option, "" | PREFIXES) {
            return Err(format!("the third argument is {option:?}, but a search has no options; leave it out"));
        }
        Search::parse(text).map(drop).map_err(|cause| match cause.ends_with(super::lexer::NOT_SEARCHED) {
            true => format!("{cause}; use contains()"),
            false => cause,
        })
    }

    /// The search for nothing but the term with this pattern, if there is one, and the option that a site of the last
    /// release needs to read it alike.
    pub fn of_pattern(wanted: &str) -> Option<(String, Option<&'static str>)> {
        let mut spellings = ["", "*"].into_iter().map(|star| format!("{}{star}", wanted.trim()));
        let term = spellings.find(|term| pattern(term).as_deref() == Some(wanted))?;
        Some((format!("\"{term}\""), (term.ends_with('*') || !term.is_ascii()).then_some(PREFIXES)))
    }

    /// All terms, from left to right, each with whether it is wanted and not excluded.
    pub fn terms(&self) -> Vec<(&Term<'s>, bool)> {
        match self {
            Search::Term(term) => vec![(term, true)],
            Search::Near(near) => near.sides.iter().flatten().map(|term| (term, true)).collect(),
            Search::Not(part) => part.terms().into_iter().map(|(term, is_wanted)| (term, !is_wanted)).collect(),
            Search::All(parts) | Search::Any(parts) => parts.iter().flat_map(Search::terms).collect(),
        }
    }

    /// Gives a field to the terms that have none.
    pub(super) fn restrict(&mut self, field: usize) {
        let restrict = |term: &mut Term<'_>| term.field = term.field.or(Some(field));
        match self {
            Search::Term(term) => restrict(term),
            Search::Near(near) => near.sides.iter_mut().flatten().for_each(restrict),
            Search::Not(part) => part.restrict(field),
            Search::All(parts) | Search::Any(parts) => parts.iter_mut().for_each(|part| part.restrict(field)),
        }
    }

    /// Whether a text without words satisfies it.
    pub fn only_excludes(&self) -> bool {
        match self {
            Search::Term(_) | Search::Near(_) => false,
            Search::Not(part) => !part.only_excludes(),
            Search::All(parts) => parts.iter().all(Search::only_excludes),
            Search::Any(parts) => parts.iter().any(Search::only_excludes),
        }
    }

    /// Whether the words of a text satisfy it.
    ///
    /// # Errors
    /// More cost than the limit.
    pub fn holds(&self, words: &str, meter: &mut Meter) -> Outcome<bool> {
        match self {
            Search::Term(term) => patterns::is_found(words, &term.pattern, meter),
            Search::Near(near) => patterns::is_found(words, &near.pattern(), meter),
            Search::Not(part) => Ok(!part.holds(words, meter)?),
            Search::All(parts) | Search::Any(parts) => {
                let is_any = matches!(self, Search::Any(_));
                for part in parts {
                    if part.holds(words, meter)? == is_any {
                        return Ok(is_any);
                    }
                }
                Ok(!is_any)
            }
        }
    }

    pub(super) fn joined(mut parts: Vec<Search<'s>>, is_any: bool) -> Search<'s> {
        match parts.len() {
            1 => parts.remove(0),
            _ if is_any => Search::Any(parts),
            _ => Search::All(parts),
        }
    }

    /// The search for any of some terms.
    pub(crate) fn any_of(terms: &[Term<'s>]) -> Search<'s> {
        Search::joined(terms.iter().cloned().map(Search::Term).collect(), true)
    }

    /// As it is written within a larger search.
    fn operand(&self) -> String {
        match self {
            Search::Term(_) | Search::Not(_) => self.to_string(),
            _ => format!("({self})"),
        }
    }
}

impl fmt::Display for Term<'_> {
    /// A term gets quotation marks if it could be read as an operator where it stands next.
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let is_bare = !self.is_quoted && super::lexer::is_only_a_word(self.written);
        if is_bare { out.write_str(self.written) } else { write!(out, "\"{}\"", self.written) }
    }
}

impl fmt::Display for Search<'_> {
    /// A spelling with the same meaning, without its fields.
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let listed =
            |parts: &[Search<'_>], operator| parts.iter().map(Search::operand).collect::<Vec<_>>().join(operator);
        match self {
            Search::Term(term) => term.fmt(out),
            Search::Near(near) => {
                let side = |terms: &[Term<'_>]| Search::any_of(terms).operand();
                write!(out, "{} NEAR/{} {}", side(&near.sides[0]), near.distance, side(&near.sides[1]))
            }
            Search::Not(part) => write!(out, "NOT {}", part.operand()),
            Search::All(parts) => out.write_str(&listed(parts, " ")),
            Search::Any(parts) => out.write_str(&listed(parts, " OR ")),
        }
    }
}
