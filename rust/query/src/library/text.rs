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
    let mut normal = String::new();
    normalize_space_into(&text, &mut normal).map_or_else(|| normal.into(), |part| text.slice(part))
}

/// The part of a text that is its `normalize-space`. If no part is, appends the result to `normal` and returns `None`.
#[inline]
pub fn normalize_space_into(text: &str, normal: &mut String) -> Option<Range<usize>> {
    let start = text.bytes().take_while(|byte| is_space(*byte)).count();
    let mut rest = trim(&text[start..]);
    let bytes = rest.as_bytes();
    // Without early exits, so that it is vectorised. No other byte up to the space occurs in XML.
    let mut is_irregular = false;
    for (byte, next) in bytes.iter().zip(bytes.get(1..).unwrap_or_default()) {
        is_irregular |= (*byte < b' ') | ((*byte == b' ') & (*next == b' '));
    }
    if !is_irregular {
        return Some(start..start + rest.len());
    }
    normal.reserve(rest.len());
    while let Some(end) = rest.bytes().position(is_space) {
        normal.push_str(&rest[..end]);
        normal.push(' ');
        rest = trim(&rest[end..]);
    }
    normal.push_str(rest);
    None
}

/// `translate`: each character of `from` replaced by the one at its place in `to`, or removed if there is none.
pub fn translate(text: &str, from: &str, to: &str) -> String {
    /// In the table: the character stays.
    const KEPT: u32 = u32::MAX;
    /// In the table: the character is removed.
    const REMOVED: u32 = u32::MAX - 1;
    if replaces_bytes(from, to) {
        return translate_bytes(text, from, to);
    }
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

/// The cost units of [`translate`]. Replacing bytes costs as much as building any other text.
pub(crate) fn translation_cost(text: &str, from: &str, to: &str) -> u64 {
    (1 + from.len() + text.len() / if replaces_bytes(from, to) { 2 } else { 1 }) as u64
}

fn replaces_bytes(from: &str, to: &str) -> bool {
    from.is_ascii() && to.as_bytes().get(..from.len()).is_some_and(<[u8]>::is_ascii)
}

/// Replaces ASCII characters, and skips each group of eight bytes that has no byte in the range to be replaced.
fn translate_bytes(text: &str, from: &str, to: &str) -> String {
    let mut table: [u8; 256] = std::array::from_fn(|byte| byte as u8);
    let (mut least, mut greatest) = (0x7F, 0);
    // Backwards, since the first of repeated characters counts.
    for (from, to) in from.bytes().zip(to.bytes()).rev() {
        table[usize::from(from)] = to;
        if from != to {
            (least, greatest) = (least.min(from), greatest.max(from));
        }
    }
    let [low_bits, from_least, above_greatest] =
        [0x7F, 0x80 - least, 0x7F - greatest].map(|byte| u64::from_ne_bytes([byte; 8]));
    let replace = |bytes: &mut [u8]| bytes.iter_mut().for_each(|byte| *byte = table[usize::from(*byte)]);
    let mut bytes = text.as_bytes().to_vec();
    let (groups, rest) = bytes.as_chunks_mut::<8>();
    for group in groups {
        // Each sum sets the high bit of the bytes that reach its bound, and never carries into the next byte.
        let word = u64::from_ne_bytes(*group) & low_bits;
        if (word + from_least) & !(word + above_greatest) & !low_bits != 0 {
            replace(group);
        }
    }
    replace(rest);
    simdutf8::basic::from_utf8(&bytes).expect("only ASCII characters were replaced").to_owned()
}

/// How many bytes at the front are ASCII.
pub(super) fn ascii_length(bytes: &[u8]) -> usize {
    const PART: usize = 32;
    let whole = bytes.as_chunks::<PART>().0.iter().take_while(|part| part.is_ascii()).count() * PART;
    whole + bytes[whole..].iter().take_while(|byte| byte.is_ascii()).count()
}

/// Maps each run of ASCII characters in place, and lets `push` append what each other character becomes.
fn map_runs(text: &str, map_ascii: impl Fn(&mut str), push: impl Fn(&mut String, char)) -> String {
    let mut mapped = String::with_capacity(text.len());
    push_runs(&mut mapped, text, map_ascii, push);
    mapped
}

/// Appends what [`map_runs`] returns.
fn push_runs(mapped: &mut String, mut text: &str, map_ascii: impl Fn(&mut str), push: impl Fn(&mut String, char)) {
    while !text.is_empty() {
        let (ascii, rest) = text.split_at(ascii_length(text.as_bytes()));
        let start = mapped.len();
        mapped.push_str(ascii);
        map_ascii(&mut mapped[start..]);
        let (others, rest) = rest.split_at(rest.bytes().take_while(|byte| !byte.is_ascii()).count());
        others.chars().for_each(|letter| push(mapped, letter));
        text = rest;
    }
}

/// `lower-case`
pub fn lower_case(text: &str) -> String {
    let mut lower = String::with_capacity(text.len());
    push_lower_case(&mut lower, text);
    lower
}

/// Appends the lower case of a text.
#[inline]
pub fn push_lower_case(lower: &mut String, text: &str) {
    if text.is_ascii() {
        let start = lower.len();
        lower.push_str(text);
        lower[start..].make_ascii_lowercase();
    } else if text.contains('Σ') {
        // Only the lower case of sigma depends on its neighbours.
        lower.push_str(&text.to_lowercase());
    } else {
        push_runs(lower, text, str::make_ascii_lowercase, |lower, letter| lower.extend(letter.to_lowercase()));
    }
}

/// `upper-case`
pub fn upper_case(text: &str) -> String {
    map_runs(text, str::make_ascii_uppercase, |upper, letter| upper.extend(letter.to_uppercase()))
}

/// Folds case character by character: characters that the flag `i` of regular expressions treats as equal become the
/// same one, and so do a character and its lower or upper case where that is one character.
pub fn fold(text: &str) -> String {
    map_runs(text, str::make_ascii_lowercase, |folded, letter| folded.push(fold_char(letter)))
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
        '\u{1df95}' => 'ß',
        _ => {
            let upper = only(letter.to_uppercase()).unwrap_or(letter);
            only(upper.to_lowercase()).unwrap_or(upper)
        }
    }
}
