//! Operations on text that all languages share. The caller is charged for them.

pub use super::words::{lost_symbols, words};

use super::value::Text;
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use std::ops::Range;

/// The white space of XML.
pub(super) const SPACES: [char; 4] = [' ', '\t', '\n', '\r'];

/// Whether a byte is white space in XML.
#[inline]
pub(super) fn is_space(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t' | b'\n' | b'\r')
}

/// Without the white space of XML around it.
#[inline]
pub fn trim(text: &str) -> &str {
    let start = text.bytes().take_while(|byte| is_space(*byte)).count();
    let text = &text[start..];
    &text[..text.len() - text.bytes().rev().take_while(|byte| is_space(*byte)).count()]
}

/// The indexes, among `count`, of the positions p (from 1) with `first <= p < end`; NaN admits none.
pub(super) fn positions(count: usize, first: f64, end: f64) -> Range<usize> {
    // The conversion saturates.
    let index = |position: f64| ((position.ceil() - 1.0) as usize).min(count);
    if first < end { index(first)..index(end) } else { 0..0 }
}

/// Byte range of the characters whose positions p (from 1) have `first <= p < end`; NaN admits none.
pub fn substring(text: &str, first: f64, end: f64) -> Range<usize> {
    let wanted = positions(text.len(), first, end);
    if text.as_bytes()[..wanted.end].is_ascii() {
        return wanted;
    }
    let skip =
        |from: usize, count: usize| text[from..].char_indices().nth(count).map_or(text.len(), |(at, _)| from + at);
    let start = skip(0, wanted.start);
    start..if wanted.end == text.len() { text.len() } else { skip(start, wanted.len()) }
}

/// `normalize-space`: white space trimmed, and each run of it made one space.
pub fn normalize_space(text: Text<'_>) -> Text<'_> {
    let start = text.bytes().take_while(|byte| is_space(*byte)).count();
    let trimmed = trim(&text[start..]);
    let bytes = trimmed.as_bytes();
    // Without early exits, so that it is vectorised. No other byte up to the space occurs in XML.
    let is_irregular = bytes
        .iter()
        .zip(bytes.iter().skip(1))
        .fold(false, |found, (byte, next)| found | (*byte < b' ') | ((*byte == b' ') & (*next == b' ')));
    if !is_irregular {
        return text.slice(start..start + trimmed.len());
    }
    let mut normal = String::with_capacity(trimmed.len());
    for word in trimmed.split(SPACES).filter(|word| !word.is_empty()) {
        if !normal.is_empty() {
            normal.push(' ');
        }
        normal.push_str(word);
    }
    normal.into()
}

/// `translate`: each character of `from` replaced by the one at its place in `to`, or removed if there is none.
pub fn translate(text: &str, from: &str, to: &str) -> String {
    /// In the table: the character stays.
    const KEPT: u32 = u32::MAX;
    /// In the table: the character is removed.
    const REMOVED: u32 = u32::MAX - 1;
    let mut ascii = [KEPT; 128];
    let mut others: HashMap<char, u32, FixedState> = HashMap::default();
    let mut to = to.chars();
    for found in from.chars() {
        let entry = match ascii.get_mut(found as usize) {
            Some(entry) => entry,
            None => others.entry(found).or_insert(KEPT),
        };
        let replacement = to.next().map_or(REMOVED, u32::from);
        if *entry == KEPT {
            *entry = replacement;
        }
    }
    let mut translated = String::with_capacity(text.len());
    for found in text.chars() {
        match ascii.get(found as usize).or_else(|| others.get(&found)) {
            None | Some(&KEPT) => translated.push(found),
            Some(replacement) => translated.extend(char::from_u32(*replacement)),
        }
    }
    translated
}

/// `lower-case`
pub fn lower_case(text: &str) -> String {
    text.to_lowercase()
}

/// `upper-case`
pub fn upper_case(text: &str) -> String {
    text.to_uppercase()
}

/// Folds case character by character: characters that the flag `i` of regular expressions treats as equal become the
/// same one, and so do a character and its lower or upper case where that is one character.
pub fn fold(text: &str) -> String {
    if text.is_ascii() {
        return text.to_ascii_lowercase();
    }
    let mut folded = String::with_capacity(text.len());
    folded.extend(text.chars().map(fold_char));
    folded
}

/// One character of [`fold`].
#[inline]
pub(super) fn fold_char(letter: char) -> char {
    fn only(mut mapped: impl ExactSizeIterator<Item = char>) -> Option<char> {
        if mapped.len() == 1 { mapped.next() } else { None }
    }
    match letter {
        '\0'..='\x7f' => letter.to_ascii_lowercase(),
        // These pairs have the same upper case of several characters.
        '\u{1fd3}' => '\u{390}',
        '\u{1fe3}' => '\u{3b0}',
        '\u{fb05}' => '\u{fb06}',
        _ => {
            let upper = only(letter.to_uppercase()).unwrap_or(letter);
            only(upper.to_lowercase()).unwrap_or(upper)
        }
    }
}
