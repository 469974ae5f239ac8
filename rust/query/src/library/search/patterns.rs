//! How terms are found among the [words](super::tokens) of a text.
//!
//! The pattern of most terms is a substring of the words: `" new york "`, or `" new yor"` for a prefix. Other patterns
//! are *checked* word by word. They have `*` or symbols at the end of a word, or `?` in one, or they are a
//! [proximity](proximity). The index looks up the [literals](literals) of such a pattern before it is checked.

use super::tokens::{PUNCTUATION, is_hangul, push_words, symbol};
use super::visible::PART;
use crate::library::words::{Role, role};
use crate::library::{Meter, Outcome};
use memchr::{memchr, memchr_iter, memchr2, memmem};
use smallvec::SmallVec;
use std::ops::Range;

const SYMBOLS: [char; 2] = ['+', '#'];
const SPECIAL: [char; 4] = ['*', '?', '+', '#'];
const PART_BYTE: u8 = PART as u8;

/// The pattern of a word or phrase; none if that has no word.
pub(super) fn pattern(term: &str) -> Option<String> {
    let mut found = String::new();
    let mut done = 0;
    for (span, special) in specials(term) {
        // The charge of an ion decides whether the digit before it belongs to the word.
        append(&term[done..span.end], &mut found);
        if found.ends_with(' ') && !found.trim_end().ends_with(SPECIAL) {
            found.pop();
            found.push_str(&special);
            found.extend((!special.starts_with('?')).then_some(' '));
        }
        done = span.end;
    }
    append(&term[done..], &mut found);
    match found.trim_end().chars().next_back()? {
        '*' => found.truncate(found.len() - "* ".len()),
        last if is_hangul(last) => found.truncate(found.trim_end().len()),
        _ => {}
    }
    Some(found)
}

/// Appends the words of a text to a pattern, or to the word of it that ends in `?`.
fn append(text: &str, found: &mut String) {
    if found.is_empty() {
        return push_words(text, found);
    }
    let mut words = String::new();
    push_words(text, &mut words);
    found.push_str(words.trim_start());
}

/// The wildcards and the needed symbols of a term, each with its spelling in a pattern.
pub(crate) fn specials(term: &str) -> impl Iterator<Item = (Range<usize>, String)> {
    let kind = |found: char| symbol(found).map(|_| '+').or_else(|| matches!(found, '*' | '?').then_some(found));
    term.char_indices().filter_map(move |(start, first)| {
        let own = kind(first)?;
        let before = term[..start].chars().next_back()?;
        if !(matches!(role(before), Role::Letter | Role::Mark) || before.is_numeric()) {
            return None;
        }
        let rest = term[start..].trim_start_matches(|next| kind(next) == Some(own));
        let span = start..term.len() - rest.len();
        let next = rest.chars().next().filter(|next| role(*next) == Role::Letter);
        let special = match (own, next) {
            ('?', Some(next)) if !before.is_numeric() && !next.is_numeric() => term[span.clone()].to_owned(),
            ('*', None) => "*".to_owned(),
            ('+', None) => term[span.clone()].chars().filter_map(symbol).collect(),
            _ => return None,
        };
        Some((span, special))
    })
}

/// The pattern for one of `left` with at most `distance` words between it and one of `right`.
pub(super) fn proximity<'p>(
    left: impl Iterator<Item = &'p str>,
    distance: u32,
    right: impl Iterator<Item = &'p str>,
) -> String {
    format!("{}/{distance}/{}", left.collect::<Vec<_>>().join("|"), right.collect::<Vec<_>>().join("|"))
}

/// Whether a pattern is more than a substring of the words.
pub(crate) fn is_checked(pattern: &str) -> bool {
    pattern.bytes().any(|byte| matches!(byte, b'*' | b'?' | b'+' | b'#' | b'/'))
}

/// Substrings that all words have in which a check finds the pattern of a term.
pub(crate) fn literals(pattern: &str) -> impl Iterator<Item = String> {
    words_of(pattern).map(|word| match word.letters.split_once('?') {
        None if word.is_prefix => format!(" {}", word.letters),
        None => format!(" {} ", word.letters),
        Some((first, _)) => match word.letters.rsplit('?').next().filter(|last| last.len() > first.len()) {
            Some(last) if word.is_prefix => last.to_owned(),
            Some(last) => format!("{last} "),
            None => format!(" {first}"),
        },
    })
}

/// Whether the words of a text have a pattern.
///
/// # Errors
/// More cost than the limit.
pub(crate) fn is_found(words: &str, pattern: &str, meter: &mut Meter) -> Outcome<bool> {
    if !is_checked(pattern) {
        meter.charge_text(words.len())?;
        return Ok(words.contains(pattern));
    }
    let mut pieces = pattern.split('/');
    let (Some(left), Some(distance), Some(right)) = (pieces.next(), pieces.next(), pieces.next()) else {
        return Ok(!occurrences(words, &joined_starts(words), pattern, meter)?.is_empty());
    };
    let joined = joined_starts(words);
    let left = side(words, &joined, left.split('|'), meter)?;
    if left.is_empty() {
        return Ok(false);
    }
    let sides = [left, side(words, &joined, right.split('|'), meter)?];
    let [partnered, _] = with_partners(words, sides, distance.parse().unwrap_or(0), meter)?;
    Ok(!partnered.is_empty())
}

/// Where one of several terms occurs.
pub(super) struct Occurrence {
    /// The place of the term among the alternatives.
    pub(super) term: usize,
    /// Its bytes in the words.
    pub(super) span: Range<usize>,
}

/// The occurrences of some alternatives, by their start.
pub(super) fn side<'p>(
    words: &str,
    joined: &[usize],
    patterns: impl Iterator<Item = &'p str>,
    meter: &mut Meter,
) -> Outcome<Vec<Occurrence>> {
    let mut found = Vec::new();
    for (term, pattern) in patterns.enumerate() {
        let spans = occurrences(words, joined, pattern, meter)?;
        meter.charge_made(spans.len() * size_of::<Occurrence>())?;
        found.extend(spans.into_iter().map(|span| Occurrence { term, span }));
    }
    found.sort_by_key(|occurrence| occurrence.span.start);
    Ok(found)
}

/// The occurrences of each side that are near one of the other side.
pub(super) fn with_partners(
    words: &str,
    mut sides: [Vec<Occurrence>; 2],
    distance: u32,
    meter: &mut Meter,
) -> Outcome<[Vec<Occurrence>; 2]> {
    let mut is_near = sides.each_ref().map(|side| vec![false; side.len()]);
    for (earlier, later) in [(0, 1), (1, 0)] {
        for (at, Occurrence { span, .. }) in sides[earlier].iter().enumerate() {
            let first = sides[later].partition_point(|other| other.span.start < span.end);
            if first == sides[later].len() {
                continue;
            }
            let limit = reach(words, span.end, distance);
            let count = sides[later][first..].partition_point(|other| other.span.start < limit);
            meter.charge_text(limit - span.end + count)?;
            is_near[earlier][at] |= count > 0;
            is_near[later][first..first + count].fill(true);
        }
    }
    for (side, is_near) in sides.iter_mut().zip(is_near) {
        let mut is_near = is_near.into_iter();
        side.retain(|_| is_near.next() == Some(true));
    }
    Ok(sides)
}

/// The end of the last word that is near enough to an occurrence with this end.
fn reach(words: &str, end: usize, distance: u32) -> usize {
    let mut words_left = u64::from(distance) + 1;
    let is_limit = |at: &usize| {
        let next = &words[at + 1..];
        let is_limit = words_left == 0 || next.starts_with(' ');
        words_left = words_left.saturating_sub(u64::from(!next.starts_with(PUNCTUATION)));
        is_limit
    };
    memchr_iter(b' ', &words.as_bytes()[end..]).map(|at| end + at).find(is_limit).unwrap_or(words.len())
}

/// A word of a pattern.
#[derive(Clone, Copy)]
struct Word<'p> {
    letters: &'p str,
    is_prefix: bool,
    symbols: &'p str,
}

impl Word<'_> {
    /// The end of what it finds in a word or a part of one that has these symbols, in bytes.
    fn length_in(self, text: &str) -> Option<usize> {
        let letters = text.trim_end_matches(SYMBOLS);
        let mut own = letters.chars().filter(|letter| *letter != PART);
        let fits =
            self.letters.chars().all(|wanted| own.next().is_some_and(|letter| wanted == letter || wanted == '?'))
                && (self.is_prefix || own.next().is_none())
                && (self.symbols.is_empty() || self.symbols == &text[letters.len()..]);
        fits.then_some(letters.len() + self.symbols.len())
    }
}

fn words_of(pattern: &str) -> impl Iterator<Item = Word<'_>> {
    pattern.split_inclusive(' ').skip(1).map(|written| {
        let word = written.trim_end_matches([' ', '*']);
        let letters = word.trim_end_matches(SYMBOLS);
        Word { letters, is_prefix: written.len() != word.len() + 1, symbols: &word[letters.len()..] }
    })
}

/// The letters that each occurrence of the pattern of a term begins with.
pub(super) fn beginning(pattern: &str) -> &str {
    let word = &pattern[1..];
    &word[..word.bytes().take_while(|byte| !matches!(byte, b' ' | b'*' | b'?' | b'+' | b'#')).count()]
}

/// Where the words that have parts begin. Such a word does not have its letters in a row.
pub(super) fn joined_starts(words: &str) -> Vec<usize> {
    let bytes = words.as_bytes();
    let mut starts = Vec::new();
    let mut at = 0;
    while let Some(part) = memchr(PART_BYTE, &bytes[at..]).map(|offset| at + offset) {
        starts.push(words[..part].rfind(' ').map_or(0, |space| space + 1));
        at = memchr(b' ', &bytes[part..]).map_or(bytes.len(), |offset| part + offset);
    }
    starts
}

/// Where the pattern of a term occurs in the words of a text, ascending. `joined` are their [`joined_starts`].
pub(super) fn occurrences(
    words: &str,
    joined: &[usize],
    pattern: &str,
    meter: &mut Meter,
) -> Outcome<Vec<Range<usize>>> {
    meter.charge_text(words.len() + pattern.len())?;
    let (bytes, beginning) = (words.as_bytes(), beginning(pattern));
    let mut starts = SmallVec::<usize, 8>::from_iter(joined.iter().copied());
    // Most terms are absent, and this test needs no preparation.
    if words.contains(beginning) {
        let begins_part = |at: &usize| matches!(bytes[..*at].last(), Some(&(b' ' | PART_BYTE)));
        starts.extend(memmem::find_iter(bytes, beginning).filter(begins_part));
    }
    starts.sort_unstable();
    let mut found: Vec<Range<usize>> = Vec::new();
    for start in starts {
        if found.last().is_none_or(|last| last.start != start) {
            found.extend(end_of(words, start, pattern, meter)?.map(|end| start..end));
        }
    }
    Ok(found)
}

/// How an occurrence has read the words that have parts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Reading {
    Undecided,
    Whole,
    InParts,
}

/// The earliest end of an occurrence that begins at `start`.
///
/// A pattern that is not checked keeps to one [`Reading`], as it does where it is looked for as a substring.
fn end_of(words: &str, start: usize, pattern: &str, meter: &mut Meter) -> Outcome<Option<usize>> {
    let bytes = words.as_bytes();
    // For each way to read the words so far: where the next word begins, and where the last one has ended.
    let mut ways = SmallVec::<(usize, usize, Reading), 2>::from_iter([(start, start, Reading::Undecided)]);
    for word in words_of(pattern) {
        for (at, _, so_far) in std::mem::take(&mut ways) {
            let Some(part_end) = bytes.get(at..).and_then(|rest| memchr2(b' ', PART_BYTE, rest)) else { continue };
            let begins_word = bytes[..at].ends_with(b" ");
            let has_parts = bytes[at + part_end] == PART_BYTE && begins_word;
            let word_end = has_parts.then(|| memchr(b' ', &bytes[at..])).flatten();
            let of_part = if has_parts || !begins_word { Reading::InParts } else { so_far };
            for (length, reading) in [(Some(part_end), of_part), (word_end, Reading::Whole)] {
                let is_allowed = reading == so_far || so_far == Reading::Undecided || is_checked(pattern);
                let Some(length) = length.filter(|_| is_allowed) else { continue };
                meter.charge_text(length)?;
                let found = word.length_in(&words[at..at + length]);
                ways.extend(found.map(|found| (at + length + 1, at + found, reading)));
            }
        }
        if ways.is_empty() {
            break;
        }
        ways.sort_unstable();
        ways.dedup();
    }
    Ok(ways.first().map(|(_, end, _)| *end))
}
