//! The usual cases of reading JSON in bulk. Both functions stop at anything unusual, and leave the error to the caller.

use memchr::{memchr2, memchr3};
use std::ops::Range;

/// Where the records of a JSON dump stand.
#[derive(Clone, Copy, Debug)]
pub struct JsonLayout {
    /// Whether they are members of an array, and not top-level values.
    pub in_array: bool,
    /// Whether a bracket at the start of a line always begins a new top-level value.
    pub has_lines: bool,
    /// The size of the largest record.
    pub most_bytes: usize,
}

impl JsonLayout {
    /// The array or object that follows the record which ends at `at`, if it is complete and not too large.
    ///
    /// Only strings and brackets are recognised; the parser checks the rest.
    pub fn next_record(self, text: &[u8], at: usize) -> Option<Range<usize>> {
        let mut start = after_space(text, at);
        if self.in_array {
            (text.get(start) == Some(&b',')).then_some(())?;
            start = after_space(text, start + 1);
            (!self.has_lines || text[start - 1] != b'\n').then_some(())?;
        }
        let (mut depth, mut has_line_break, mut end) = (1usize, false, start + 1);
        opens(text.get(start)).then_some(())?;
        while depth > 0 {
            match *text.get(end)? {
                b'{' | b'[' => depth += 1,
                b'}' | b']' => depth -= 1,
                b'"' => end = closing_quote(text, end + 1)?,
                b'\n' if self.has_lines && opens(text.get(end + 1)) => return None,
                b'\n' => has_line_break = true,
                _ => {}
            }
            end += 1;
        }
        // A top-level value in a single line changes `has_lines`.
        let keeps_layout = self.in_array || self.has_lines || has_line_break;
        (keeps_layout && end - start <= self.most_bytes).then_some(start..end)
    }
}

fn opens(byte: Option<&u8>) -> bool {
    matches!(byte, Some(b'{' | b'['))
}

fn after_space(text: &[u8], at: usize) -> usize {
    at + text.iter().skip(at).take_while(|byte| matches!(byte, b' ' | b'\t' | b'\r' | b'\n')).count()
}

/// No string spans lines.
fn closing_quote(text: &[u8], mut at: usize) -> Option<usize> {
    loop {
        at += memchr3(b'"', b'\\', b'\n', text.get(at..)?)?;
        match (text[at], text.get(at + 1)) {
            (b'"', _) => return Some(at),
            (b'\\', Some(escaped)) if *escaped != b'\n' => at += 2,
            _ => return None,
        }
    }
}

/// Appends the strings of a flat JSON object to the `texts` of their `keys`, and tells which keys have a string.
///
/// `None` unless the line is such an object without control characters, with only these keys, each at most once, and
/// with values that are `null` or Unicode strings. The texts may have grown nevertheless.
pub fn json_strings<const N: usize>(line: &str, keys: [&str; N], texts: &mut [String; N]) -> Option<[bool; N]> {
    // Without an early exit, the compiler vectorises this.
    (line.bytes().fold(u8::MAX, u8::min) >= b' ').then_some(())?;
    let (mut has_key, mut has_string) = ([false; N], [false; N]);
    let mut rest = after(line, "{")?;
    loop {
        let (key, value) = after(rest, "\"")?.split_once('"')?;
        let place = keys.iter().position(|each| *each == key).filter(|place| !has_key[*place])?;
        let value = after(value, ":")?;
        has_key[place] = true;
        rest = match after(value, "\"") {
            Some(string) => {
                has_string[place] = true;
                unescape(string, &mut texts[place])?
            }
            None => after(value, "null")?,
        };
        match after(rest, ",") {
            Some(next) => rest = next,
            None => return after(rest, "}")?.trim_start_matches(' ').is_empty().then_some(has_string),
        }
    }
}

/// What follows spaces and a token.
fn after<'a>(text: &'a str, token: &str) -> Option<&'a str> {
    text.trim_start_matches(' ').strip_prefix(token)
}

/// Appends a string's content, and returns what follows its closing quote.
fn unescape<'a>(mut rest: &'a str, out: &mut String) -> Option<&'a str> {
    loop {
        let (plain, special) = rest.split_at(memchr2(b'"', b'\\', rest.as_bytes())?);
        out.push_str(plain);
        let (character, length) = match special.as_bytes() {
            [b'"', ..] => return Some(&special[1..]),
            [_, same @ (b'"' | b'\\' | b'/'), ..] => (char::from(*same), 2),
            [_, b'n', ..] => ('\n', 2),
            [_, b'r', ..] => ('\r', 2),
            [_, b't', ..] => ('\t', 2),
            [_, b'b', ..] => ('\u{8}', 2),
            [_, b'f', ..] => ('\u{C}', 2),
            _ => {
                let units = [0, 6].into_iter().map_while(|at| code_unit(special.get(at..at + 6)?));
                let character = char::decode_utf16(units).next()?.ok()?;
                (character, 6 * character.len_utf16())
            }
        };
        out.push(character);
        rest = &special[length..];
    }
}

fn code_unit(escape: &str) -> Option<u16> {
    let digits = escape.strip_prefix("\\u").filter(|digits| !digits.starts_with('+'))?;
    u16::from_str_radix(digits, 16).ok()
}
