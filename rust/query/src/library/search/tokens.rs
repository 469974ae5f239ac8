//! The words of a visible text, as a search sees them: those of word search, without accents and without addresses.
//!
//! Korean joins particles to the word before them. So Hangul is parted from other letters, and a term that ends in
//! Hangul may go on in the text.
//!
//! Each letter of a script without spaces is a word, so `東京` is a phrase. Punctuation between two such letters is a
//! word too, so that `関東、京都` does not have that phrase.
//!
//! A block in which words have parts or symbols is listed in several ways, so that most terms stay substrings.
//! `KRAS<sup>G12C</sup> CD4+` gives ` krasg12c cd4 `, ` kras g12c cd4 ` and the [marked words](push_marked_words).

use super::visible::{BREAK, PART};
use crate::library::words::{Role, is_superscript, role, words};
use std::iter::once;
use std::ops::Range;
use unicode_normalization::UnicodeNormalization;

/// The word that stands for any punctuation between two letters of a script without spaces.
pub(crate) const PUNCTUATION: &str = "、";

pub(super) fn is_hangul(letter: char) -> bool {
    matches!(letter, '\u{1100}'..='\u{11ff}' | '\u{3131}'..='\u{318e}' | '\u{ac00}'..='\u{d7ff}')
}

/// Accents of Latin, Greek and Cyrillic, the optional vowels of Hebrew and Arabic, and the keycap around a digit.
/// Other marks make other letters.
fn is_accent(mark: char) -> bool {
    matches!(mark, '\u{300}'..='\u{36f}' | '\u{591}'..='\u{5c7}' | '\u{64b}'..='\u{65f}' | '\u{670}' | '\u{20e3}')
}

/// The symbol that a term may need at the end of a word.
pub(super) fn symbol(found: char) -> Option<char> {
    match found {
        '+' | '⁺' | '₊' | '＋' => Some('+'),
        '#' | '♯' | '＃' => Some('#'),
        _ => None,
    }
}

/// Appends the words of a text without breaks and addresses, with a space around each. No punctuation is a word.
fn push_letters(text: &str, found: &mut String) {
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
pub(super) fn is_unspaced(word: &str) -> bool {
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

/// Appends the words of a text without breaks and addresses, with a space around each.
pub(super) fn push_words(text: &str, found: &mut String) {
    let start = found.len();
    push_letters(text, found);
    if found[start..].is_ascii()
        || !found[start..].contains(|letter| letter >= '\u{e00}' && role(letter) == Role::Alone)
    {
        return;
    }
    found.truncate(start);
    let mut before = ' ';
    let mut words = String::new();
    for piece in text.split_inclusive(|last| is_punctuation(std::mem::replace(&mut before, last), last)) {
        words.clear();
        push_letters(piece, &mut words);
        let Some(own) = words.strip_prefix(' ') else { continue };
        match found[start..].split_ascii_whitespace().next_back() {
            None => found.push(' '),
            Some(last) if is_unspaced(last) && is_unspaced(own) => found.extend([PUNCTUATION, " "]),
            Some(_) => {}
        }
        found.push_str(own);
    }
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
pub(super) fn parts(text: &str, mut read: impl FnMut(usize, &str)) {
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
pub(super) fn searched_words(text: &str) -> String {
    let mut found = String::with_capacity(text.len() + 2);
    parts(text, |_, part| {
        let has_parts = memchr::memchr(PART as u8, part.as_bytes()).is_some();
        if has_parts {
            push_words(&part.replace(PART, ""), &mut found);
        }
        push_words(part, &mut found);
        if has_parts || has_symbols(part) {
            push_marked_words(part, &mut found, |_, _| {});
        }
    });
    found
}

/// Whether a symbol may follow a word of a text.
fn has_symbols(text: &str) -> bool {
    let bytes = text.as_bytes();
    let is_symbol = |at: usize| {
        text[at..].starts_with(|found| symbol(found).is_some())
            && bytes[..at].last().is_some_and(|before| before.is_ascii_alphanumeric() || !before.is_ascii())
    };
    // These bytes begin the symbols outside of ASCII.
    memchr::memchr2_iter(b'+', b'#', bytes).chain(memchr::memchr2_iter(0xe2, 0xef, bytes)).any(is_symbol)
}

/// As [`push_words`], but with [`PART`] between the parts of a word, and each word with its symbols.
///
/// `on_place` gets the offset in `found` of each word, part and run of symbols, and its bytes in the text.
pub(super) fn push_marked_words(text: &str, found: &mut String, mut on_place: impl FnMut(usize, Range<usize>)) {
    let mut words = String::new();
    let mut follows_unspaced = false;
    let mut follows_punctuation = false;
    let mut start = 0;
    found.push(' ');
    while let Some(first) = text[start..].chars().next() {
        let span = start..start + piece_length(&text[start..]);
        let piece = &text[span.clone()];
        start = span.end;
        words.clear();
        if !piece.is_ascii() {
            push_letters(piece, &mut words);
        } else if first.is_ascii_alphanumeric() {
            words.push_str(piece);
            words.make_ascii_lowercase();
        }
        let own = words.trim_ascii();
        if own.is_empty() {
            follows_punctuation |=
                follows_unspaced && is_punctuation(text[..span.start].chars().next_back().unwrap_or(' '), first);
            continue;
        }
        if std::mem::take(&mut follows_punctuation) && is_unspaced(own) {
            found.extend([PUNCTUATION, " "]);
        }
        follows_unspaced = !own.is_ascii() && own.rsplit(' ').next().is_some_and(is_unspaced);
        let end = span.start + piece.trim_end_matches('⁺').len();
        on_place(found.len(), span.start..end);
        found.push_str(own);
        let symbols_end = text.len() - text[end..].trim_start_matches(|next| symbol(next).is_some()).len();
        if symbols_end > end && !follows_unspaced {
            on_place(found.len(), end..symbols_end);
            found.extend(text[end..symbols_end].chars().filter_map(symbol));
        }
        found.push(if text[end..].starts_with(PART) { PART } else { ' ' });
    }
    if found.ends_with(PART) {
        found.push(' ');
    }
}

/// Whether a sign is normalised to letters within a word, as `㎎` is in `5㎎`.
fn stands_for_letters(sign: char) -> bool {
    !sign.is_ascii() && !matches!(sign, '™' | '℠') && once(sign).nfkc().all(|normal| role(normal) == Role::Letter)
}

/// The bytes of the first word or part of a text, or of the first character that is none.
fn piece_length(text: &str) -> usize {
    let ascii = text.bytes().take_while(u8::is_ascii_alphanumeric).count().max(1);
    if text.as_bytes()[0].is_ascii() && text.as_bytes().get(ascii).is_none_or(u8::is_ascii) {
        return ascii;
    }
    // Digits above and below the line may belong to a word.
    let is_letter = |letter: char| match role(letter) {
        Role::Letter => true,
        Role::Separator => letter.is_numeric() || stands_for_letters(letter),
        _ => false,
    };
    let Some(first) = text.chars().next() else { return 0 };
    // No letter follows a superscript within its word.
    let mut is_raised = false;
    let mut goes_on = |next: char| {
        let is_sign = matches!(next, '⁺' | '⁻');
        let is_in_word =
            is_letter(next) && is_hangul(first) == is_hangul(next) && !(is_raised && role(next) == Role::Letter);
        is_raised |= is_sign || is_superscript(next);
        matches!(role(next), Role::Mark | Role::Ignored) || is_letter(first) && (is_in_word || is_sign)
    };
    text.char_indices().skip(1).find(|(_, next)| !goes_on(*next)).map_or(text.len(), |(at, _)| at)
}
