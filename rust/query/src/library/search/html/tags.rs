//! The tags of HTML and their attributes.

use super::{layout, read, reference, tag_name};

/// Whether a text that is not declared to be HTML probably is. A lone `<div>` is more likely a word in angle brackets.
///
/// Where HTML `is_expected`, a character reference or the end tag of any element is enough.
pub fn has_markup(text: &str, is_expected: bool) -> bool {
    text.match_indices(['<', '&']).any(|(at, sign)| {
        let rest = &text[at..];
        if sign == "&" {
            return is_expected && closed_reference(rest, &mut String::new()).is_some();
        }
        tag_name(rest).is_some_and(|(name, end)| {
            let is = |known: &str| name.eq_ignore_ascii_case(known);
            let is_bare = rest[end..].trim_start_matches([' ', '/']).starts_with('>');
            if rest.starts_with("</") {
                is_bare && (is_expected || layout(name).is_some())
            } else {
                (is("br") || is("p") || is("img")) && (is_expected || is_bare)
            }
        })
    })
}

/// The name and the source of each start tag with one of some names, outside comments and scripts.
pub fn start_tags<'t>(page: &'t str, names: &[String]) -> Vec<(&'t str, &'t str)> {
    let mut found = Vec::new();
    read(page, false, &mut String::new(), |tag, seen| {
        seen.clear();
        if !tag.is_end() && names.iter().any(|name| name.eq_ignore_ascii_case(tag.name)) {
            found.push((tag.name, tag.source));
        }
    });
    found
}

/// The attributes with a value in a tag: names in lower case, values without the white space around them.
///
/// Only references that end in `;` are replaced, so that `?a=1&copy=2` stays an address.
pub fn attributes(tag: &str) -> Vec<(String, String)> {
    let (mut found, mut rest) = (Vec::new(), tag);
    while let Some((before, after)) = rest.split_once('=') {
        let is_of_name = |found: char| found.is_alphanumeric() || matches!(found, '_' | ':' | '.' | '-');
        let name = before.trim_end().rsplit(|found| !is_of_name(found)).next().unwrap_or("");
        rest = after.trim_start();
        let parts = match rest.chars().next() {
            _ if name.is_empty() => None,
            Some(quote @ ('"' | '\'')) => rest[1..].split_once(quote),
            _ => {
                let end = rest.find(|found: char| found.is_whitespace() || matches!(found, '"' | '\'' | '>'));
                Some(rest.split_at(end.unwrap_or(rest.len()))).filter(|(value, _)| !value.is_empty())
            }
        };
        if let Some((value, after)) = parts {
            found.push((name.to_lowercase(), with_characters(value).trim().to_owned()));
            rest = after;
        }
    }
    found
}

fn with_characters(mut value: &str) -> String {
    let mut replaced = String::new();
    while let Some(at) = value.find('&') {
        replaced.push_str(&value[..at]);
        let length = closed_reference(&value[at..], &mut replaced).unwrap_or_else(|| {
            replaced.push('&');
            1
        });
        value = &value[at + length..];
    }
    replaced + value
}

/// As [`reference()`], but only if the reference ends in `;`.
fn closed_reference(text: &str, seen: &mut String) -> Option<usize> {
    let end = 1 + text[1..].bytes().take_while(|byte| byte.is_ascii_alphanumeric() || *byte == b'#').count();
    let mut characters = String::new();
    let length = reference(text, &mut characters).filter(|length| *length == end + 1)?;
    seen.push_str(&characters);
    Some(length)
}
