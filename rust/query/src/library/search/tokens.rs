//! The words of a visible text, as a search sees them: those of word search, without accents and without addresses.
//!
//! Korean joins particles to the word before them. So Hangul is parted from other letters, and a term that ends in
//! Hangul may go on in the text.
//!
//! Each letter of a script without spaces is a word, so `東京` is a phrase. In the [strict](Reading::Strict) reading,
//! punctuation between two such letters is a word too, so that `関東、京都` does not have that phrase.

use super::Reading;
use super::visible::BREAK;
use crate::library::words::{Role, role, words};
use std::iter::once;
use std::ops::Range;
use unicode_normalization::UnicodeNormalization;

/// The word that stands for any punctuation between two letters of a script without spaces.
const PUNCTUATION: &str = "、";

fn is_hangul(letter: char) -> bool {
    matches!(letter, '\u{1100}'..='\u{11ff}' | '\u{3131}'..='\u{318e}' | '\u{ac00}'..='\u{d7ff}')
}

/// Accents of Latin, Greek and Cyrillic, the optional vowels of Hebrew and Arabic, and the keycap around a digit.
/// Other marks make other letters.
fn is_accent(mark: char) -> bool {
    matches!(mark, '\u{300}'..='\u{36f}' | '\u{591}'..='\u{5c7}' | '\u{64b}'..='\u{65f}' | '\u{670}' | '\u{20e3}')
}

/// Appends the words of a text without breaks and addresses, with a space around each.
fn push_words(text: &str, found: &mut String) {
    let words = words(text);
    if words.is_ascii() {
        return found.push_str(&words);
    }
    for word in words.split_ascii_whitespace() {
        found.push(' ');
        if word.is_ascii() {
            found.push_str(word);
            continue;
        }
        let mut before = ' ';
        // `й` is a letter of its own.
        let is_kept = move |letter: &char| {
            let is_short_i = std::mem::replace(&mut before, *letter) == 'и' && *letter == '\u{306}';
            is_short_i || !is_accent(*letter)
        };
        let mut was_hangul = None;
        for letter in word.nfd().filter(is_kept).nfc() {
            if was_hangul.replace(is_hangul(letter)) == Some(!is_hangul(letter)) {
                found.push(' ');
            }
            match letter {
                'æ' => found.push_str("ae"),
                'œ' => found.push_str("oe"),
                'ø' => found.push('o'),
                'ł' => found.push('l'),
                'đ' => found.push('d'),
                'ħ' => found.push('h'),
                _ => found.push(letter),
            }
        }
    }
    found.push(' ');
}

/// Whether a word is a letter of a script without spaces.
fn is_unspaced(word: &str) -> bool {
    word.starts_with(|first| role(first) == Role::Alone)
}

/// Whether a character is visible, and part of no word. A middle dot behind Katakana is optional within a foreign name.
fn is_punctuation(before: char, found: char) -> bool {
    match found {
        _ if found.is_ascii() => found.is_ascii_punctuation(),
        '・' | '･' => !matches!(before, 'ァ'..='ヾ' | 'ｦ'..='ﾟ'),
        _ if found == '\u{200b}' || found.is_whitespace() || role(found) != Role::Separator => false,
        _ => once(found).nfkc().all(|normal| role(normal) == Role::Separator),
    }
}

/// As [`push_words`], in a reading.
fn push_words_in(reading: Reading, text: &str, found: &mut String) {
    if reading == Reading::Loose || text.is_ascii() {
        return push_words(text, found);
    }
    let (start, mut before, mut words) = (found.len(), ' ', String::new());
    for piece in text.split_inclusive(|last| is_punctuation(std::mem::replace(&mut before, last), last)) {
        words.clear();
        push_words(piece, &mut words);
        let Some(own) = words.strip_prefix(' ') else { continue };
        match found[start..].split_ascii_whitespace().next_back() {
            None => found.push(' '),
            Some(last) if is_unspaced(last) && is_unspaced(own) => found.extend([PUNCTUATION, " "]),
            Some(_) => {}
        }
        found.push_str(own);
    }
}

/// Whether the readings can disagree about the term that has this strict pattern.
pub(super) fn depends_on_reading(pattern: &str) -> bool {
    let words = || pattern.split_ascii_whitespace();
    words().zip(words().skip(1)).any(|(word, next)| is_unspaced(word) && (is_unspaced(next) || next == PUNCTUATION))
}

/// The pattern of the same term in the loose reading, which finds all that the strict one does.
pub(crate) fn loose_pattern(pattern: &str) -> String {
    pattern.split_inclusive(' ').filter(|word| word.trim_end() != PUNCTUATION).collect()
}

/// What stands before the `*`, if one directly follows the last word of a term.
pub(crate) fn stem(term: &str) -> Option<&str> {
    let stem = term.trim_end_matches(|last| role(last) == Role::Separator);
    (!stem.is_empty() && term[stem.len()..].starts_with('*')).then_some(stem)
}

/// What the [words](searched_words) of a text contain if it has this word or phrase; none if that has no word. The last
/// word of a prefix may go on in the text.
pub(super) fn pattern(term: &str, is_prefix: bool, reading: Reading) -> Option<String> {
    let mut found = String::new();
    push_words_in(reading, term, &mut found);
    if is_hangul(found.trim_end().chars().next_back()?) || is_prefix {
        found.pop();
    }
    Some(found)
}

/// The first address in a text: `https://…`, `www.…`, `mailto:…`, `urn:…` or `tag:…,…`.
pub(super) fn first_address(text: &str) -> Option<Range<usize>> {
    let bytes = text.as_bytes();
    memchr::memchr2_iter(b':', b'.', bytes).find_map(|at| {
        let behind = &bytes[at + 1..];
        if behind.first().is_none_or(u8::is_ascii_whitespace) {
            return None;
        }
        let start = at - bytes[..at].iter().rev().take_while(|byte| byte.is_ascii_alphanumeric()).count();
        let is = |name: &str| bytes[start..at].eq_ignore_ascii_case(name.as_bytes());
        let is_address = match bytes[at] {
            b'.' => is("www") && behind[0].is_ascii_alphanumeric(),
            _ if is("tag") => behind.iter().take(256).take_while(|byte| **byte > b' ').any(|byte| *byte == b','),
            _ => start < at && behind.starts_with(b"//") || is("mailto") || is("urn"),
        };
        is_address.then(|| start..at + address_length(&text[at..]))
    })
}

/// The bytes of the rest of an address. Where no spaces are written, a sentence may go on directly behind it.
fn address_length(text: &str) -> usize {
    let mut before = ' ';
    for (at, found) in text.char_indices() {
        let goes_on = (before.is_ascii_alphanumeric() && (is_hangul(found) || role(found) == Role::Alone))
            || (!found.is_ascii() && role(found) == Role::Separator);
        if goes_on || found <= ' ' || matches!(found, '<' | '>' | '"') {
            return at;
        }
        before = found;
    }
    text.len()
}

/// Calls `read` with the place and the text of each part between breaks and addresses.
fn parts(text: &str, mut read: impl FnMut(usize, &str)) {
    let mut start = 0;
    for end in memchr::memchr_iter(BREAK.as_bytes()[0], text.as_bytes()).chain([text.len()]) {
        let (block, mut at) = (&text[start..end], 0);
        while let Some(address) = first_address(&block[at..]) {
            read(start + at, &block[at..at + address.start]);
            at += address.end;
        }
        if at < block.len() {
            read(start + at, &block[at..]);
        }
        start = end + BREAK.len();
    }
}

/// The words of a text with a space around each, and two spaces where no phrase goes on.
pub(super) fn searched_words(text: &str, reading: Reading) -> String {
    let mut found = String::with_capacity(text.len() + 2);
    parts(text, |_, part| push_words_in(reading, part, &mut found));
    found
}

/// The same in the loose reading, and where words begin among them, each with its bytes in the text.
pub(super) fn located_words(text: &str) -> (String, Vec<(usize, Range<usize>)>) {
    let (mut found, mut places, mut words) = (String::new(), Vec::new(), String::new());
    parts(text, |offset, part| {
        found.push(' ');
        let mut start = 0;
        while start < part.len() {
            let end = start + piece_length(&part[start..]);
            words.clear();
            push_words(&part[start..end], &mut words);
            if let Some(own) = words.strip_prefix(' ') {
                places.push((found.len(), offset + start..offset + end));
                found.push_str(own);
            }
            start = end;
        }
    });
    (found, places)
}

/// The bytes of the first word of a text, or of the first character that is none.
fn piece_length(text: &str) -> usize {
    // Digits above and below the line may belong to a word.
    let is_letter = |letter: char| role(letter) == Role::Letter || letter.is_numeric() && role(letter) != Role::Alone;
    let Some(first) = text.chars().next() else { return 0 };
    let goes_on = |next: char| {
        matches!(role(next), Role::Mark | Role::Ignored)
            || is_letter(first) && (is_letter(next) && is_hangul(first) == is_hangul(next) || matches!(next, '⁺' | '⁻'))
    };
    text.char_indices().skip(1).find(|(_, next)| !goes_on(*next)).map_or(text.len(), |(at, _)| at)
}
