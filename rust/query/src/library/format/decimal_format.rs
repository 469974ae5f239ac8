//! Decimal formats (§4.7.1): the signs in which `format-number` reads its picture and writes its result.
//!
//! Each format has a *canonical name* that lists its properties, and that every language knows without a declaration. The
//! parser puts it into the third argument of each call. So the format is an ordinary constant, and stays with its call
//! when that is shared, saved, printed or sent to another site.

use super::numerals::{is_digit, zero_of};
use crate::library::failure::quoted;
use crate::library::{Failure, Outcome};
use std::borrow::Cow;

const NAME_START: &str = "Q{urn:sardonyx:decimal-format:";
const NAME_END: &str = "}format";

/// The properties that are one character, with their defaults. All but the last occur in pictures.
const SIGNS: [(&str, char); 9] = [
    ("zero-digit", '0'),
    ("decimal-separator", '.'),
    ("grouping-separator", ','),
    ("digit", '#'),
    ("exponent-separator", 'e'),
    ("percent", '%'),
    ("per-mille", '‰'),
    ("pattern-separator", ';'),
    ("minus-sign", '-'),
];
const PICTURE_SIGNS: usize = SIGNS.len() - 1;
/// The properties that are strings.
const WORDS: [(&str, &str); 2] = [("infinity", "Infinity"), ("NaN", "NaN")];

/// The values of all properties.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DecimalFormat {
    signs: [char; SIGNS.len()],
    words: [Cow<'static, str>; WORDS.len()],
}

impl Default for DecimalFormat {
    fn default() -> Self {
        DecimalFormat { signs: SIGNS.map(|(_, sign)| sign), words: WORDS.map(|(_, word)| word.into()) }
    }
}

impl DecimalFormat {
    /// Sets a property. The error is a message.
    pub fn set(&mut self, property: &str, value: &str) -> Result<(), String> {
        if let Some(index) = WORDS.iter().position(|(name, _)| *name == property) {
            self.words[index] = value.to_owned().into();
            return Ok(());
        }
        let index = SIGNS.iter().position(|(name, _)| *name == property);
        let index = index.ok_or_else(|| format!("a decimal format has no property {}", quoted(property)))?;
        let invalid = |needed| format!("{property} must be {needed}, not {} (XQST0097)", quoted(value));
        let sign: char = value.parse().map_err(|_| invalid("one character"))?;
        if index == 0 && !(is_digit(sign) && zero_of(sign) == u32::from(sign)) {
            return Err(invalid("a digit with the value zero"));
        }
        self.signs[index] = sign;
        Ok(())
    }

    /// Checks that no character has two meanings in a picture. The error is a message.
    pub fn check(&self) -> Result<(), String> {
        for (index, sign) in self.signs[..PICTURE_SIGNS].iter().enumerate().skip(1) {
            let earlier = self.signs[..index].iter().position(|other| other == sign).map(|other| SIGNS[other].0);
            if let Some(other) = self.digit_value(*sign).map(|_| "one of the ten digits").or(earlier) {
                let property = SIGNS[index].0;
                return Err(format!("{other} and {property} are both {sign:?}: set another {property} (XQST0098)"));
            }
        }
        Ok(())
    }

    /// The name that lists the properties which differ from their defaults.
    pub fn canonical_name(&self) -> String {
        let signs = SIGNS.iter().zip(self.signs).filter(|((_, default), sign)| default != sign);
        let words = WORDS.iter().zip(&self.words).filter(|((_, default), word)| default != word);
        let signs = signs.map(|((name, _), sign)| format!("{name}={}", escape(sign)));
        let words = words.map(|((name, _), word)| format!("{name}={}", word.chars().map(escape).collect::<String>()));
        [NAME_START, &signs.chain(words).collect::<Vec<_>>().join(";"), NAME_END].concat()
    }

    /// The format that has a canonical name.
    ///
    /// # Errors
    /// `FODF1280` for any other name.
    pub fn named(name: &str) -> Outcome<DecimalFormat> {
        let read = || {
            let mut format = DecimalFormat::default();
            for setting in name.strip_prefix(NAME_START)?.strip_suffix(NAME_END)?.split_terminator(';') {
                let (property, value) = setting.split_once('=')?;
                format.set(property, &unescape(value)?).ok()?;
            }
            format.check().ok().map(|()| format)
        };
        read().ok_or_else(|| Failure::dynamic("FODF1280", "format-number() names no declared decimal format"))
    }

    pub(super) fn infinity(&self) -> &str {
        &self.words[0]
    }

    pub(super) fn not_a_number(&self) -> &str {
        &self.words[1]
    }

    pub fn has_default_signs(&self) -> bool {
        self.signs == SIGNS.map(|(_, sign)| sign)
    }

    fn digit_value(&self, sign: char) -> Option<u8> {
        u32::from(sign).checked_sub(self.signs[0].into()).filter(|value| *value < 10).map(|value| value as u8)
    }

    /// The character that means the same in a picture of the default format; a space for one without a meaning.
    pub fn standard_sign(&self, sign: char) -> char {
        if let Some(value) = self.digit_value(sign) {
            return char::from(b'0' + value);
        }
        self.signs[..PICTURE_SIGNS].iter().position(|other| *other == sign).map_or(' ', |index| SIGNS[index].1)
    }

    /// The character that this format has for one of the default format.
    pub fn local_sign(&self, standard: char) -> char {
        let sign = match standard.to_digit(10) {
            Some(value) => char::from_u32(u32::from(self.signs[0]) + value),
            None => SIGNS.iter().position(|(_, default)| *default == standard).map(|index| self.signs[index]),
        };
        sign.unwrap_or(standard)
    }
}

/// A character as it stands in a canonical name: itself, or its hexadecimal code between underscores.
fn escape(sign: char) -> String {
    if sign.is_ascii_alphanumeric() || ".,-".contains(sign) { sign.into() } else { format!("_{:x}_", u32::from(sign)) }
}

fn unescape(value: &str) -> Option<String> {
    let mut text = String::new();
    for (index, part) in value.split('_').enumerate() {
        match index % 2 {
            0 => text.push_str(part),
            _ => text.push(char::from_u32(u32::from_str_radix(part, 16).ok()?)?),
        }
    }
    Some(text)
}
