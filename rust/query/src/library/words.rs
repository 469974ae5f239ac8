//! The words of a text, as word search sees them.
//!
//! A word is a run of letters and digits with their combining marks; everything else, apostrophes and underscores too,
//! separates words. In scripts that are written without spaces each letter is a word, so that a phrase is found anywhere.
//! Text is normalised and folded before it is cut, so that equivalent spellings have the same words. Superscript digits
//! are the exception: most are footnote marks, so they separate words, except in units such as `m²` and ions such as `Ca²⁺`.

use super::text::ascii_length;
use unicode_normalization::UnicodeNormalization;
use unicode_normalization::char::canonical_combining_class;
use unicode_properties::{GeneralCategory as Category, GeneralCategoryGroup, UnicodeGeneralCategory};

/// The versions of Unicode on which folded texts and words depend: major and minor, a byte each, of case mappings, of
/// normalization and of general categories.
pub const UNICODE_VERSION: u64 = {
    let (case, normal) = (char::UNICODE_VERSION, unicode_normalization::UNICODE_VERSION);
    let category = unicode_properties::UNICODE_VERSION;
    u64::from_be_bytes([0, 0, case.0, case.1, normal.0, normal.1, category.0 as u8, category.1 as u8])
};

/// What a character is to a word.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    Separator,
    Letter,
    /// A letter of a script without spaces.
    Alone,
    /// It belongs to the letter before it.
    Mark,
    /// Invisible: soft hyphens, joiners, variation selectors.
    Ignored,
}

pub(super) fn role(found: char) -> Role {
    match found {
        _ if found.is_ascii_alphanumeric() => Role::Letter,
        // The apostrophe that is a letter, the space without width, and the usual quotation marks and dashes.
        '\0'..='\x7f' | '\u{2bc}' | '\u{200b}' | '\u{2010}'..='\u{2027}' => Role::Separator,
        '\u{fe00}'..='\u{fe0f}' | '\u{e0100}'..='\u{e01ef}' => Role::Ignored,
        _ => match found.general_category() {
            Category::UppercaseLetter | Category::LowercaseLetter | Category::TitlecaseLetter => Role::Letter,
            Category::DecimalNumber => Role::Letter,
            Category::OtherLetter | Category::ModifierLetter | Category::LetterNumber => {
                if is_unspaced(found) {
                    Role::Alone
                } else {
                    Role::Letter
                }
            }
            Category::NonspacingMark | Category::SpacingMark | Category::EnclosingMark => Role::Mark,
            Category::Format => Role::Ignored,
            _ => Role::Separator,
        },
    }
}

/// Thai, Lao, Myanmar, Khmer, Kana, Bopomofo and Han.
fn is_unspaced(letter: char) -> bool {
    matches!(
        letter as u32,
        0xE00..=0xEFF
            | 0x1000..=0x109F
            | 0x1780..=0x17FF
            | 0x3005..=0x312F
            | 0x31A0..=0x31BF
            | 0x31F0..=0x9FFF
            | 0xF900..=0xFAFF
            | 0x20000..=0x3FFFF
    )
}

/// The words of a text with one space around each, `" new york "`; empty if there is none. They are case-folded
/// (`Straße` is `strasse`) and in Unicode normalization form KC; accents count.
pub fn words(text: &str) -> String {
    let bytes = text.as_bytes();
    let mut found = Vec::with_capacity(bytes.len() + 2);
    found.push(b' ');
    let mut at = 0;
    while at < bytes.len() {
        let end = at + ascii_length(&bytes[at..]);
        // A word that goes on outside ASCII is left to the general way.
        let unfinished =
            bytes[at..end].iter().rev().take_while(|byte| end < bytes.len() && byte.is_ascii_alphanumeric());
        let end = end - unfinished.count();
        push_ascii(&bytes[at..end], &mut found);
        at = end + push_run(&text[end..], &mut found);
    }
    finished(found)
}

fn finished(mut found: Vec<u8>) -> String {
    end_word(&mut found);
    if found.len() == 1 { String::new() } else { String::from_utf8(found).unwrap_or_default() }
}

/// Appends the words of ASCII text to words that end in a space.
fn push_ascii(bytes: &[u8], found: &mut Vec<u8>) {
    /// Letters in lower case, digits, and a space for all else.
    const FOLDED: [u8; 256] = {
        let mut table = [b' '; 256];
        let mut byte = 0_u8;
        while byte < 128 {
            if byte.is_ascii_alphanumeric() {
                table[byte as usize] = byte.to_ascii_lowercase();
            }
            byte += 1;
        }
        table
    };
    let mut length = found.len();
    found.resize(length + bytes.len(), b' ');
    let room = found.as_mut_slice();
    let mut was_in_word = false;
    // Without branches: a second space in a row is written, and then written over.
    for byte in bytes {
        let folded = FOLDED[usize::from(*byte)];
        room[length] = folded;
        let is_in_word = folded != b' ';
        length += usize::from(is_in_word | was_in_word);
        was_in_word = is_in_word;
    }
    found.truncate(length);
}

/// Whether a character separates words however the text around it is normalised.
///
/// Trade mark signs and superscript digits are among these although they are normalised to letters and digits: `Java™`
/// has the word `java`, and `climate¹` the word `climate`.
fn ends_run(found: char) -> bool {
    (found.is_ascii() && !found.is_ascii_alphanumeric())
        || matches!(found, '\u{a0}' | '\u{2010}'..='\u{2027}' | '™' | '℠')
        || is_superscript(found)
}

pub(crate) fn is_superscript(found: char) -> bool {
    matches!(found, '⁰' | '¹' | '²' | '³' | '⁴'..='⁹')
}

/// The digit that `rest` starts with, if that is the exponent of a unit of length or the charge of an ion. `word` is the
/// folded word directly before it.
fn exponent(word: &[u8], rest: &str) -> Option<u8> {
    const UNITS: [&str; 10] = ["m", "km", "dm", "cm", "mm", "μm", "nm", "ft", "yd", "mi"];
    let mut following = rest.chars();
    let digit = match following.next()? {
        '²' => b'2',
        '³' => b'3',
        '⁴' => b'4',
        _ => return None,
    };
    let belongs = match following.next() {
        Some('⁺' | '⁻') => {
            word.last().is_some_and(u8::is_ascii_alphanumeric) && !following.next().is_some_and(is_superscript)
        }
        Some(next) if is_superscript(next) => false,
        _ => {
            let unit = &word[word.iter().take_while(|byte| byte.is_ascii_digit()).count()..];
            UNITS.iter().any(|known| known.as_bytes() == unit)
        }
    };
    belongs.then_some(digit)
}

/// Appends the words up to the first character that [ends a run](ends_run), each with a space; gives the bytes read.
fn push_run(text: &str, found: &mut Vec<u8>) -> usize {
    let (run, read) = match text.char_indices().find(|(_, next)| ends_run(*next)) {
        Some((at, end)) => (&text[..at], at + end.len_utf8()),
        None => (text, text.len()),
    };
    if run.is_ascii() {
        push_ascii(run.as_bytes(), found);
    } else {
        // The role of the first letter of the current word.
        let mut word = Role::Separator;
        for letter in normalised(run) {
            let own = role(letter);
            if own != Role::Mark && (own, word) != (Role::Letter, Role::Letter) {
                end_word(found);
                word = own;
            }
            if word != Role::Separator {
                found.extend_from_slice(letter.encode_utf8(&mut [0; 4]).as_bytes());
            }
        }
    }
    if text[run.len()..].starts_with(is_superscript) {
        let word = found.rsplit(|byte| *byte == b' ').next().unwrap_or_default();
        found.extend(exponent(word, &text[run.len()..]));
    }
    end_word(found);
    read
}

fn end_word(found: &mut Vec<u8>) {
    if found.last() != Some(&b' ') {
        found.push(b' ');
    }
}

/// The visible characters of a text, case-folded and in normalization form KC.
fn normalised(text: &str) -> impl Iterator<Item = char> {
    /// The combining class of marks above a letter.
    const ABOVE: u8 = 230;
    let decomposed = text.chars().filter(|letter| role(*letter) != Role::Ignored).nfkd();
    let folded = decomposed.flat_map(char::to_lowercase).flat_map(char::to_uppercase).flat_map(char::to_lowercase);
    // An `i` has its dot already. The lower case of `İ` has a second one, as a mark.
    let mut is_on_i = false;
    let is_kept = move |letter: &char| {
        if is_on_i && *letter == '\u{307}' {
            return false;
        }
        is_on_i = *letter == 'i' || (is_on_i && !matches!(canonical_combining_class(*letter), 0 | ABOVE));
        true
    };
    folded.filter(is_kept).nfc()
}

/// The symbols of a phrase that word search ignores although they may matter, as in `C++`, `C#` and `.NET`.
pub fn lost_symbols(phrase: &str) -> Option<String> {
    let mut lost = String::new();
    let mut before = ' ';
    let drops_superscripts =
        phrase.contains(is_superscript) && words(phrase) != words(&phrase.nfkc().collect::<String>());
    for (at, found) in phrase.char_indices() {
        let is_lost = match found {
            '#' | '%' | '&' | '*' | '@' => true,
            _ if is_superscript(found) => drops_superscripts,
            '.' => before.is_whitespace() && phrase[at + 1..].starts_with(char::is_alphanumeric),
            _ => {
                let is_symbol = |part: char| part.general_category_group() == GeneralCategoryGroup::Symbol;
                is_symbol(found)
                    && (ends_run(found) || std::iter::once(found).nfkc().any(|part| is_symbol(part) || part == ' '))
            }
        };
        // A few are enough for a warning.
        if is_lost && lost.len() < 32 && !lost.contains(found) {
            lost.push(found);
        }
        before = found;
    }
    (!lost.is_empty()).then_some(lost)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::library::tests::Random;

    #[test]
    fn words_are_folded_and_normalised() {
        for (text, expected) in [
            ("", ""),
            (" -- ’ ", ""),
            ("New  York!", " new york "),
            ("Python's l’été d\u{2bc}or", " python s l été d or "),
            ("snake_case example.com 3.14", " snake case example com 3 14 "),
            ("STRASSE Straße STRAẞE", " strasse strasse strasse "),
            ("CAFE\u{301} café cafe", " café café cafe "),
            ("ΟΔΟΣ οδος", " οδοσ οδοσ "),
            ("İstanbul ﬁn Ａ１ Java™", " istanbul fin a1 java "),
            ("co\u{ad}op a\u{200b}b", " coop a b "),
            ("i\u{307}stanbul I\u{307}STANBUL ıstanbul", " istanbul istanbul istanbul "),
            ("CO₂ m² Ⓐ \u{2f47}本 ㈱", " co2 m2 a 日 本 株 "),
            ("climate¹ change²³, été²⁻⁴ ¹Dept 2019³", " climate change été dept 2019 "),
            ("5km² µm³ Ca²⁺ m²⁰ m ²", " 5km2 μm3 ca2 m m "),
            ("น้ำ น้\u{e4d}า", " น้\u{e4d} า น้\u{e4d} า "),
            ("ㄅㄆ", " ㄅ ㄆ "),
            ("東京でPython ｶﾞガ", " 東 京 で python ガ ガ "),
            ("서울 हिन्दी", " 서울 हिन्दी "),
        ] {
            assert_eq!(words(text), expected, "{text}");
        }
    }

    #[test]
    fn ascii_is_read_as_the_general_way_reads_it() {
        let mut random = Random(1);
        for _ in 0..5000 {
            let length = random.below(80);
            let letters = if random.below(2) == 0 { "abZ09 _'.  é" } else { "aZ0 -é\u{301}\u{ad}’東ßͺ" };
            let text = random.text(letters, length);
            let (mut general, mut at) = (vec![b' '], 0);
            while at < text.len() {
                at += push_run(&text[at..], &mut general);
            }
            let found = words(&text);
            assert_eq!(found, finished(general), "{text:?}");
            assert!(!found.contains("  "), "{text:?}");
            assert_eq!(words(&text.nfd().collect::<String>()), found, "{text:?}");
        }
    }

    #[test]
    fn every_character_has_the_words_of_its_other_spellings() {
        for letter in ('\0'..='\u{2fa1d}').filter(|letter| !matches!(letter, '™' | '℠') && !is_superscript(*letter))
        {
            let text = format!("a{letter}b {letter}");
            let found = words(&text);
            for other in [text.nfkc().collect(), text.nfkd().collect(), text.to_lowercase(), found.clone()] {
                assert_eq!(words(&other), found, "{letter:?}");
            }
        }
    }

    #[test]
    fn symbols_that_matter_are_named() {
        for (phrase, lost) in [
            ("C++", Some("+")),
            ("C# or F#", Some("#")),
            (".NET $5", Some(".$")),
            ("e-mail, it's U.S.", None),
            ("CO₂ \u{2f47} m²", None),
            ("R²", Some("²")),
        ] {
            assert_eq!(lost_symbols(phrase).as_deref(), lost);
        }
    }
}
