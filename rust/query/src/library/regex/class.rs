//! Character classes. They are kept as written, not as ranges, so that large ones are cheap to make and to keep.

use super::case::variants;
use crate::library::text::{SPACES, fold_char};
use sardonyx_document::chars::{is_name_char, is_name_start};
use std::sync::LazyLock;
use unicode_blocks::{UnicodeBlock, find_unicode_block};
use unicode_properties::{GeneralCategory as Category, UnicodeGeneralCategory};

const CATEGORIES: [(&str, Category); 29] = [
    ("Lu", Category::UppercaseLetter),
    ("Ll", Category::LowercaseLetter),
    ("Lt", Category::TitlecaseLetter),
    ("Lm", Category::ModifierLetter),
    ("Lo", Category::OtherLetter),
    ("Mn", Category::NonspacingMark),
    ("Mc", Category::SpacingMark),
    ("Me", Category::EnclosingMark),
    ("Nd", Category::DecimalNumber),
    ("Nl", Category::LetterNumber),
    ("No", Category::OtherNumber),
    ("Pc", Category::ConnectorPunctuation),
    ("Pd", Category::DashPunctuation),
    ("Ps", Category::OpenPunctuation),
    ("Pe", Category::ClosePunctuation),
    ("Pi", Category::InitialPunctuation),
    ("Pf", Category::FinalPunctuation),
    ("Po", Category::OtherPunctuation),
    ("Sm", Category::MathSymbol),
    ("Sc", Category::CurrencySymbol),
    ("Sk", Category::ModifierSymbol),
    ("So", Category::OtherSymbol),
    ("Zs", Category::SpaceSeparator),
    ("Zl", Category::LineSeparator),
    ("Zp", Category::ParagraphSeparator),
    ("Cc", Category::Control),
    ("Cf", Category::Format),
    ("Co", Category::PrivateUse),
    ("Cn", Category::Unassigned),
];

/// For each general category, by its number, the set of its ASCII characters.
static ASCII_BY_CATEGORY: LazyLock<[u128; 32]> = LazyLock::new(|| {
    let mut sets = [0; 32];
    for letter in '\0'..='\x7f' {
        sets[letter.general_category() as usize] |= 1 << letter as u32;
    }
    sets
});

/// The blocks of Unicode by their names without spaces, sorted.
static BLOCKS: LazyLock<Vec<(String, UnicodeBlock)>> = LazyLock::new(|| {
    // Blocks begin at multiples of 16.
    let mut blocks: Vec<_> = ('\0'..=char::MAX).step_by(16).filter_map(find_unicode_block).collect();
    blocks.dedup();
    let mut named: Vec<_> = blocks.into_iter().map(|block| (block.name().replace(' ', ""), block)).collect();
    named.sort_unstable();
    named
});

/// The characters of a multi-character or category escape.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Property {
    /// `\s`
    Space,
    /// `\i`
    NameStart,
    /// `\c`
    Name,
    /// A bit for each general category, by its number.
    Categories(u32),
    /// First and last code point.
    Block(u32, u32),
    /// The three private use areas, which XML Schema 1.0 has as one block.
    PrivateUse,
}

/// The bits of the categories whose names satisfy a condition.
fn categories(is_wanted: impl Fn(&str) -> bool) -> u32 {
    CATEGORIES.iter().filter(|(name, _)| is_wanted(name)).fold(0, |bits, (_, category)| bits | 1 << *category as u32)
}

/// The ASCII characters from one code point to another.
fn ascii_range(first: u32, last: u32) -> u128 {
    u128::MAX.unbounded_shl(first) & (u128::MAX >> (127 - last.min(127)))
}

impl Property {
    /// `\d`
    pub const DIGIT: Property = Property::Categories(1 << Category::DecimalNumber as u32);

    /// `\w`: all but punctuation, separators and "other" characters.
    pub fn word() -> Property {
        Property::Categories(categories(|name| matches!(name.as_bytes()[0], b'L' | b'M' | b'N' | b'S')))
    }

    /// What `\p{name}` stands for.
    pub fn named(name: &str) -> Option<Property> {
        let block = match name.strip_prefix("Is") {
            None => {
                let bits = categories(|known| known == name || &known[..1] == name);
                return (bits != 0).then_some(Property::Categories(bits));
            }
            // Names that XML Schema 1.0 took from Unicode 3.1.
            Some("PrivateUse") => return Some(Property::PrivateUse),
            Some("Greek") => "GreekandCoptic",
            Some("CombiningMarksforSymbols") => "CombiningDiacriticalMarksforSymbols",
            // No character is in these.
            Some("HighSurrogates" | "HighPrivateUseSurrogates" | "LowSurrogates") => {
                return Some(Property::Categories(0));
            }
            Some(block) => block,
        };
        let (_, block) = BLOCKS[BLOCKS.binary_search_by(|(known, _)| known.as_str().cmp(block)).ok()?];
        Some(Property::Block(block.start(), block.end()))
    }

    fn contains(self, letter: char) -> bool {
        match self {
            Property::Space => SPACES.contains(&letter),
            Property::NameStart => letter == ':' || is_name_start(letter),
            Property::Name => letter == ':' || is_name_char(letter),
            Property::Categories(bits) => bits >> letter.general_category() as u32 & 1 != 0,
            Property::Block(first, last) => (first..=last).contains(&letter.into()),
            Property::PrivateUse => letter.general_category() == Category::PrivateUse,
        }
    }

    fn ascii(self) -> u128 {
        match self {
            Property::Space => SPACES.iter().fold(0, |set, space| set | 1 << *space as u32),
            Property::Categories(bits) => {
                let wanted = ASCII_BY_CATEGORY.iter().enumerate().filter(|(number, _)| bits >> number & 1 != 0);
                wanted.fold(0, |set, (_, more)| set | more)
            }
            _ => {
                ('\0'..='\x7f').filter(|letter| self.contains(*letter)).fold(0, |set, letter| set | 1 << letter as u32)
            }
        }
    }
}

/// A set of characters.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(super) struct Class {
    /// A bit for each of its ASCII characters.
    pub ascii: u128,
    /// Sorted and disjoint.
    ranges: Box<[(char, char)]>,
    /// Each with whether its complement is meant.
    properties: Box<[(Property, bool)]>,
    subtracted: Option<Box<Class>>,
    is_negated: bool,
    /// Whether the ranges stand for their case variants too.
    ignores_case: bool,
}

impl Class {
    pub fn new(
        mut ranges: Vec<(char, char)>,
        properties: Vec<(Property, bool)>,
        subtracted: Option<Class>,
        is_negated: bool,
        ignores_case: bool,
    ) -> Class {
        ranges.sort_unstable();
        ranges.dedup_by(|later, earlier| {
            let overlaps = later.0 <= earlier.1;
            if overlaps {
                earlier.1 = earlier.1.max(later.1);
            }
            overlaps
        });
        let mut class = Class {
            ascii: ranges.iter().fold(0, |set, (first, last)| set | ascii_range((*first).into(), (*last).into())),
            ranges: ranges.into(),
            properties: properties.into(),
            subtracted: subtracted.map(Box::new),
            is_negated,
            ignores_case,
        };
        if ignores_case {
            let odd = ['\u{131}', '\u{17f}', '\u{212a}'].into_iter().filter(|letter| class.is_in_ranges(*letter));
            let ascii = odd.fold(class.ascii, |set, letter| set | 1 << fold_char(letter) as u32);
            let lower = (ascii | ascii << 32) & ascii_range('a'.into(), 'z'.into());
            class.ascii |= lower | lower >> 32;
        }
        for (property, is_complement) in &class.properties {
            class.ascii |= if *is_complement { !property.ascii() } else { property.ascii() };
        }
        if is_negated {
            class.ascii = !class.ascii;
        }
        class.ascii &= !class.subtracted.as_ref().map_or(0, |subtracted| subtracted.ascii);
        class
    }

    fn is_in_ranges(&self, letter: char) -> bool {
        self.ranges.get(self.ranges.partition_point(|range| range.1 < letter)).is_some_and(|range| range.0 <= letter)
    }

    #[inline]
    pub fn contains(&self, letter: char) -> bool {
        if letter.is_ascii() { self.ascii >> letter as u32 & 1 != 0 } else { self.looks_up(letter) }
    }

    /// Whether it contains a character, by its parts.
    fn looks_up(&self, letter: char) -> bool {
        let has_variant = || variants(letter).iter().any(|variant| self.is_in_ranges(*variant));
        let is_listed = self.is_in_ranges(letter)
            || self.properties.iter().any(|(property, is_complement)| property.contains(letter) != *is_complement)
            || (self.ignores_case && !self.ranges.is_empty() && has_variant());
        is_listed != self.is_negated && !self.subtracted.as_ref().is_some_and(|subtracted| subtracted.looks_up(letter))
    }

    /// The cost of testing a character outside ASCII.
    pub fn cost(&self) -> u64 {
        2 + 2 * self.properties.len() as u64 + self.subtracted.as_ref().map_or(0, |subtracted| subtracted.cost())
    }

    /// Its characters folded, and perhaps more, if it lists at most `most`.
    pub fn folded(&self, most: usize) -> Option<Vec<char>> {
        if self.is_negated || !self.properties.is_empty() {
            return None;
        }
        let listed: Vec<char> = self.ranges.iter().flat_map(|(first, last)| *first..=*last).take(most + 1).collect();
        (listed.len() <= most).then(|| listed.into_iter().map(fold_char).collect())
    }

    pub fn heap_bytes(&self) -> usize {
        let subtracted = self.subtracted.as_ref().map_or(0, |class| size_of::<Class>() + class.heap_bytes());
        size_of_val(&*self.ranges) + size_of_val(&*self.properties) + subtracted
    }
}

#[cfg(test)]
mod tests {
    use super::super::syntax::Pattern;

    #[test]
    fn the_ascii_set_is_that_of_the_parts() {
        let pattern = r"\w\W\d\s\i\C.[^k-s][@-\[\p{Lu}][a-z-[^aeiou]][ſK][\P{IsBasicLatin}_-€]\p{P}\p{IsGreek}";
        for flags in ["", "i", "s"] {
            for class in Pattern::parse(pattern, flags).unwrap().classes {
                assert!(('\0'..='\x7f').all(|letter| class.contains(letter) == class.looks_up(letter)), "{class:?}");
            }
        }
    }
}
