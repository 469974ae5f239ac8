//! Whole numbers as digits, letters, Roman numerals and English words (§4.6).

use unicode_properties::{GeneralCategory, UnicodeGeneralCategory};

/// Where separators stand between the digits of a whole number.
#[derive(Clone)]
pub(super) struct Grouping {
    /// Each separator with the number of digits behind it, ascending.
    separators: Vec<(usize, char)>,
    /// Whether the first one repeats without end.
    is_regular: bool,
}

impl Grouping {
    /// The grouping of a pattern with these separators and so many digit signs.
    pub fn new(separators: Vec<(usize, char)>, digit_signs: usize) -> Grouping {
        let is_regular = separators.first().is_some_and(|&(size, sign)| {
            separators.iter().zip(1..).all(|(own, count)| *own == (size * count, sign))
                && size * (separators.len() + 1) >= digit_signs
        });
        Grouping { separators, is_regular }
    }

    /// Appends digits with their separators.
    pub fn push(&self, digits: &[char], text: &mut String) {
        for (digit, behind) in digits.iter().zip((0..digits.len()).rev()) {
            text.push(*digit);
            let place = match self.separators.first() {
                Some((size, _)) if self.is_regular => (behind > 0 && behind.is_multiple_of(*size)).then_some(0),
                _ => self.separators.binary_search_by_key(&behind, |(own, _)| *own).ok(),
            };
            text.extend(place.map(|place| self.separators[place].1));
        }
    }
}

pub(super) fn is_digit(sign: char) -> bool {
    sign.is_ascii_digit() || (!sign.is_ascii() && sign.general_category() == GeneralCategory::DecimalNumber)
}

/// The zero of a digit's script. Unicode has each script's ten digits in a row, and some rows are adjacent.
pub(super) fn zero_of(digit: char) -> u32 {
    let before = (0..u32::from(digit)).rev().take_while(|code| char::from_u32(*code).is_some_and(is_digit)).count();
    u32::from(digit) - before as u32 % 10
}

/// A decimal digit pattern such as `001` or `#,##0`.
#[derive(Clone)]
pub(super) struct DigitPattern {
    zero: u32,
    /// How many digits it has.
    pub mandatory: usize,
    /// The same with the signs `#`.
    pub signs: usize,
    grouping: Grouping,
}

impl DigitPattern {
    /// So many ASCII digits.
    pub fn plain(digits: usize) -> DigitPattern {
        DigitPattern { zero: '0'.into(), mandatory: digits, signs: digits, grouping: Grouping::new(Vec::new(), digits) }
    }

    /// The pattern of these signs, the last one first; `None` if it is invalid.
    pub fn parse(reversed: impl Iterator<Item = char>) -> Option<DigitPattern> {
        let (mut zero, mut mandatory, mut signs, mut separators) = (None, 0, 0, Vec::new());
        let ends_in_separator =
            |separators: &[(usize, char)], signs| separators.last().map_or(0, |last| last.0) == signs;
        for sign in reversed {
            if is_digit(sign) {
                let own = zero_of(sign);
                if *zero.get_or_insert(own) != own || signs > mandatory {
                    return None;
                }
                mandatory += 1;
                signs += 1;
            } else if sign == '#' {
                signs += 1;
            } else if sign.is_alphanumeric() || ends_in_separator(&separators, signs) {
                return None;
            } else {
                separators.push((signs, sign));
            }
        }
        let zero = zero.filter(|_| !ends_in_separator(&separators, signs))?;
        Some(DigitPattern { zero, mandatory, signs, grouping: Grouping::new(separators, signs) })
    }

    /// Its last separator, and how many digit signs are behind that.
    pub fn last_separator(&self) -> Option<(usize, char)> {
        self.grouping.separators.first().copied()
    }

    /// ASCII digits in its script, with zeros before them up to `least` digits.
    pub fn in_script(&self, digits: &str, least: usize) -> Vec<char> {
        let values = std::iter::repeat_n(b'0', least.saturating_sub(digits.len())).chain(digits.bytes());
        values.filter_map(|digit| char::from_u32(self.zero + u32::from(digit - b'0'))).collect()
    }

    /// The same with separators, and with at least as many digits as the pattern has.
    pub fn format(&self, digits: &str, least: usize) -> String {
        let mut text = String::new();
        self.grouping.push(&self.in_script(digits, least.max(self.mandatory)), &mut text);
        text
    }
}

/// What makes an ordinal of digits.
pub(super) fn ordinal_suffix(number: u64) -> &'static str {
    match (number % 100, number % 10) {
        (11..=13, _) | (_, 0 | 4..) => "th",
        (_, 1) => "st",
        (_, 2) => "nd",
        _ => "rd",
    }
}

/// `a`, `b`, … `z`, `aa`; zero is a digit.
pub(super) fn letters(number: u64) -> String {
    let Some(before) = number.checked_sub(1) else { return "0".to_owned() };
    let mut text = if before < 26 { String::new() } else { letters(before / 26) };
    text.push(char::from(b'a' + (before % 26) as u8));
    text
}

/// `i`, `ii`, … `mmmcmxcix`; other numbers are digits.
pub(super) fn roman(mut number: u64) -> String {
    const VALUES: [u64; 13] = [1000, 900, 500, 400, 100, 90, 50, 40, 10, 9, 5, 4, 1];
    if !(1..4000).contains(&number) {
        return number.to_string();
    }
    let mut text = String::new();
    for (value, numeral) in VALUES.into_iter().zip("m cm d cd c xc l xl x ix v iv i".split(' ')) {
        text += &numeral.repeat((number / value) as usize);
        number %= value;
    }
    text
}

/// A number below a thousand million in words.
pub(super) fn words(number: u64) -> String {
    const SMALL: &str = "zero one two three four five six seven eight nine ten eleven twelve thirteen fourteen fifteen \
        sixteen seventeen eighteen nineteen";
    const TENS: &str = "twenty thirty forty fifty sixty seventy eighty ninety";
    let word = |list: &str, at: u64| list.split(' ').nth(at as usize).unwrap_or_default().to_owned();
    let (first, rest, joint) = match number {
        0..20 => return word(SMALL, number),
        20..100 => (word(TENS, number / 10 - 2), number % 10, "-"),
        _ => {
            let (unit, name) = match number {
                ..1000 => (100, " hundred"),
                1000..1_000_000 => (1000, " thousand"),
                _ => (1_000_000, " million"),
            };
            (words(number / unit) + name, number % unit, if number % unit < 100 { " and " } else { " " })
        }
    };
    if rest == 0 { first } else { first + joint + &words(rest) }
}

/// The same as an ordinal.
pub(super) fn ordinal_words(number: u64) -> String {
    const ENDINGS: [(&str, &str); 8] = [
        ("one", "first"),
        ("two", "second"),
        ("three", "third"),
        ("five", "fifth"),
        ("eight", "eighth"),
        ("nine", "ninth"),
        ("twelve", "twelfth"),
        ("y", "ieth"),
    ];
    let cardinal = words(number);
    let irregular = ENDINGS.iter().find_map(|(ending, own)| Some([cardinal.strip_suffix(ending)?, *own].concat()));
    irregular.unwrap_or_else(|| cardinal + "th")
}
