//! Searches: `python "machine learning" -snake OR (rust AND NOT game)`.
//!
//! Terms side by side are all needed, and `OR` binds less tightly. As in a search box, an unclosed quotation ends with
//! the search, and punctuation that stands alone is ignored. With the option [`PREFIXES`], `pyth*` is a prefix.

use super::Reading;
use super::tokens::{depends_on_reading, first_address, located_words, loose_pattern, pattern, searched_words, stem};
use super::visible::BREAK;
use memchr::memmem;
use std::iter::Peekable;
use std::ops::Range;

const MOST_DEPTH: usize = 16;
pub(crate) const QUOTES: [char; 6] = ['"', '“', '”', '„', '«', '»'];

/// The option of `sx:search` with which a term that ends in `*` finds every word that begins so. It also
/// chooses the [strict](Reading::Strict) reading.
pub const PREFIXES: &str = "prefixes";

/// A word or a phrase.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Term<'s> {
    /// As it is written, without quotation marks.
    pub written: &'s str,
    /// Whether it has quotation marks.
    pub is_quoted: bool,
    /// What the words of a text contain if the text has the term.
    pub pattern: String,
    /// The reading of these words; loose wherever both agree, so that the words are shared.
    pub reading: Reading,
    /// Whether the term has to be there; else it is excluded.
    pub is_wanted: bool,
}

impl Term<'_> {
    /// Its place in the search that it was parsed from, in bytes.
    pub(crate) fn start_in(&self, search: &str) -> usize {
        self.written.as_ptr().addr() - search.as_ptr().addr()
    }
}

/// A search whose exclusions have been moved to its terms.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Search<'s> {
    /// One term.
    Term(Term<'s>),
    /// All of several searches.
    All(Vec<Search<'s>>),
    /// Any of several searches.
    Any(Vec<Search<'s>>),
}

#[derive(Debug, PartialEq, Eq)]
enum Token<'s> {
    Term(Term<'s>),
    Or,
    And,
    Not,
    Open,
    Close,
}

type Tokens<'s> = Peekable<std::vec::IntoIter<Token<'s>>>;

impl<'s> Search<'s> {
    /// Reads a search without an option.
    ///
    /// # Errors
    /// The cause, if the search is malformed or has no word.
    pub fn parse(text: &'s str) -> Result<Search<'s>, String> {
        Search::parse_with(text, "")
    }

    /// Reads a search with the third argument of `sx:search`, which is [`PREFIXES`] or empty.
    ///
    /// # Errors
    /// As [`Self::parse`], and for another option.
    pub fn parse_with(text: &'s str, option: &str) -> Result<Search<'s>, String> {
        if !matches!(option, "" | PREFIXES) {
            return Err(format!("the third argument is {option:?}, but the only option is {PREFIXES:?}"));
        }
        let tokens = tokens(text, option == PREFIXES)?;
        if !tokens.iter().any(|token| matches!(token, Token::Term(..))) {
            return Err(match tokens.iter().any(|token| matches!(token, Token::Or | Token::And | Token::Not)) {
                true => "the search has only operators; put OR, AND or NOT in quotation marks to find the word".into(),
                false if text.trim().is_empty() => "the search is empty".into(),
                false => "the search has no word; use contains() for symbols".into(),
            });
        }
        let mut tokens = tokens.into_iter().peekable();
        let search = alternatives(&mut tokens, true, 0)?;
        if tokens.next().is_some() { Err("the search has a `)` without a `(`".into()) } else { Ok(search) }
    }

    /// The search for nothing but the term with this pattern, if there is one, and the option that it needs.
    pub fn of_pattern(wanted: &str, reading: Reading) -> Option<(String, &'static str)> {
        let is_prefix =
            [false, true].into_iter().find(|it| pattern(wanted, *it, reading).as_deref() == Some(wanted))?;
        Some((
            format!("\"{}{}\"", wanted.trim(), if is_prefix { "*" } else { "" }),
            if is_prefix || reading == Reading::Strict { PREFIXES } else { "" },
        ))
    }

    /// A search without an option, written so that it has the same [spans](Self::spans) with [`PREFIXES`]: no `*` ends its terms.
    pub fn without_stars(text: &str) -> String {
        let Ok(search) = Search::parse(text) else { return text.to_owned() };
        let (mut same, mut end) = (String::new(), 0);
        for term in search.terms() {
            let Some(stem) = stem(term.written) else { continue };
            let start = term.start_in(text);
            let is_operator = matches!(stem, "OR" | "AND" | "NOT") && !term.is_quoted;
            let quote = if is_operator { "\"" } else { "" };
            let rest = if is_operator { String::new() } else { term.written[stem.len()..].replace('*', "") };
            same.extend([&text[end..start], quote, stem, quote, &rest]);
            end = start + term.written.len();
        }
        same + &text[end..]
    }

    /// All terms, from left to right.
    pub fn terms(&self) -> Vec<&Term<'s>> {
        match self {
            Search::Term(term) => vec![term],
            Search::All(parts) | Search::Any(parts) => parts.iter().flat_map(Search::terms).collect(),
        }
    }

    pub(super) fn holds(&self, words: &str) -> bool {
        match self {
            Search::Term(term) => words.contains(&term.pattern) == term.is_wanted,
            Search::All(parts) => parts.iter().all(|part| part.holds(words)),
            Search::Any(parts) => parts.iter().any(|part| part.holds(words)),
        }
    }

    /// The terms that a [visible text](super::visible_text) lacks, or has although they are excluded.
    pub fn unmet(&self, text: &str) -> Vec<&Term<'s>> {
        let (text, terms) = (text.replace('\n', BREAK), self.terms());
        let is_strict = terms.iter().any(|term| term.reading == Reading::Strict);
        let words = searched_words(&text, if is_strict { Reading::Strict } else { Reading::Loose });
        terms.into_iter().filter(|term| words.contains(&term.pattern) != term.is_wanted).collect()
    }

    /// The bytes of a [visible text](super::visible_text) that are wanted terms, ascending and apart.
    pub fn spans(&self, text: &str) -> Vec<Range<usize>> {
        let (words, places) = located_words(&text.replace('\n', BREAK));
        let place = |at: usize| &places[places.partition_point(|(start, _)| *start <= at) - 1].1;
        let mut spans = Vec::new();
        for term in self.terms().into_iter().filter(|term| term.is_wanted) {
            let is_term = |span: &Range<usize>| {
                term.reading == Reading::Loose
                    || searched_words(&text[span.clone()], term.reading).contains(&term.pattern)
            };
            let pattern = &loose_pattern(&term.pattern);
            // Neighbours share the space between them, so that one is not part of what is looked for.
            let (sought, length) = (pattern.trim_end(), pattern.trim_end().len());
            let found = memmem::find_iter(words.as_bytes(), sought).filter(|at| words[*at..].starts_with(pattern));
            spans.extend(found.map(|at| place(at + 1).start..place(at + length - 1).end).filter(is_term));
        }
        spans.sort_by_key(|span| span.start);
        spans.dedup_by(|later, earlier| {
            let touches = later.start <= earlier.end;
            if touches {
                earlier.end = earlier.end.max(later.end);
            }
            touches
        });
        spans
    }

    fn joined(mut parts: Vec<Search<'s>>, is_any: bool) -> Search<'s> {
        match parts.len() {
            1 => parts.remove(0),
            _ if is_any => Search::Any(parts),
            _ => Search::All(parts),
        }
    }
}

fn tokens(text: &str, has_prefixes: bool) -> Result<Vec<Token<'_>>, String> {
    let (mut tokens, mut rest) = (Vec::new(), text.trim_start());
    while let Some(first) = rest.chars().next() {
        let behind = &rest[first.len_utf8()..];
        let (token, after) = match first {
            '(' => (Some(Token::Open), behind),
            ')' => (Some(Token::Close), behind),
            '-' if behind.starts_with(|next: char| next.is_alphanumeric() || next == '(' || QUOTES.contains(&next)) => {
                (Some(Token::Not), behind)
            }
            _ if QUOTES.contains(&first) => {
                let (phrase, after) = behind.split_once(QUOTES).unwrap_or((behind, ""));
                (term(phrase, true, has_prefixes)?, after)
            }
            _ => match rest.split_at(word_length(rest)) {
                ("OR" | "|" | "||", after) => (Some(Token::Or), after),
                ("AND", after) => (Some(Token::And), after),
                ("NOT", after) => (Some(Token::Not), after),
                (word, after) => {
                    // `-#tag` and `-.NET` are excluded, too.
                    let (token, is_excluded) =
                        (term(word, false, has_prefixes)?, word.starts_with('-') && !word.starts_with("--"));
                    tokens.extend((is_excluded && token.is_some()).then_some(Token::Not));
                    (token, after)
                }
            },
        };
        if token.is_none() && tokens.last() == Some(&Token::Not) {
            return Err(NOTHING_EXCLUDED.into());
        }
        tokens.extend(token);
        rest = after.trim_start();
    }
    Ok(tokens)
}

const NOTHING_EXCLUDED: &str = "`-` or NOT in the search needs a word, a phrase or a group after it";

/// The bytes of the word that a text begins with. It keeps its own parentheses, as `401(k)` does.
fn word_length(text: &str) -> usize {
    let mut open = 0_usize;
    for (at, found) in text.char_indices() {
        match found {
            '(' if matches!(&text[..at], "OR" | "AND" | "NOT") => return at,
            '(' => open += 1,
            ')' if open > 0 => open -= 1,
            _ if found == ')' || found.is_whitespace() || QUOTES.contains(&found) => return at,
            _ => {}
        }
    }
    text.len()
}

fn term(written: &str, is_quoted: bool, has_prefixes: bool) -> Result<Option<Token<'_>>, String> {
    if let Some(address) = first_address(written) {
        let address: String = written[address].chars().take(60).collect();
        return Err(format!("the search has the address {address:?}, but addresses are not searched; use contains()"));
    }
    let asked = if has_prefixes { Reading::Strict } else { Reading::Loose };
    Ok(pattern(written, has_prefixes && stem(written).is_some(), asked).map(|pattern| {
        let reading = if has_prefixes && depends_on_reading(&pattern) { Reading::Strict } else { Reading::Loose };
        Token::Term(Term { written, is_quoted, pattern, reading, is_wanted: true })
    }))
}

/// Terms with `OR` between them, up to a `)` or the end. Where they are not `wanted`, gives the opposite.
fn alternatives<'s>(tokens: &mut Tokens<'s>, wanted: bool, depth: usize) -> Result<Search<'s>, String> {
    let mut any = Vec::new();
    loop {
        let mut all = Vec::new();
        while !matches!(tokens.peek(), None | Some(Token::Or | Token::Close)) {
            let has_and = tokens.next_if_eq(&Token::And).is_some();
            let is_missing = matches!(tokens.peek(), None | Some(Token::Or | Token::And | Token::Close));
            if has_and && (all.is_empty() || is_missing) {
                return Err("AND in the search needs a word on each side".into());
            }
            all.push(operand(tokens, wanted, depth)?);
        }
        let has_more = tokens.next_if_eq(&Token::Or).is_some();
        if all.is_empty() {
            let cause = match tokens.peek() {
                _ if has_more || !any.is_empty() => "OR in the search needs a word on each side",
                None => "the search has a `(` without a `)`",
                Some(_) if depth == 0 => "the search has a `)` without a `(`",
                Some(_) => "the search has parentheses without a word in them",
            };
            return Err(cause.into());
        }
        any.push(Search::joined(all, !wanted));
        if !has_more {
            return Ok(Search::joined(any, wanted));
        }
    }
}

fn operand<'s>(tokens: &mut Tokens<'s>, mut wanted: bool, depth: usize) -> Result<Search<'s>, String> {
    while tokens.next_if_eq(&Token::Not).is_some() {
        wanted = !wanted;
    }
    match tokens.next() {
        Some(Token::Term(term)) => Ok(Search::Term(Term { is_wanted: wanted, ..term })),
        Some(Token::Open) if depth == MOST_DEPTH => {
            Err(format!("the search has more than {MOST_DEPTH} parentheses inside each other"))
        }
        Some(Token::Open) => {
            let group = alternatives(tokens, wanted, depth + 1)?;
            tokens.next().map(|_| group).ok_or_else(|| "the search has a `(` without a `)`".into())
        }
        _ => Err(NOTHING_EXCLUDED.into()),
    }
}
