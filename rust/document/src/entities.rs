//! Copies into a document the declarations of the entities that it uses, from a DTD that the user names.
//!
//! The document is not parsed. It may have any encoding that is compatible with ASCII, and keeps its line numbers.

use std::collections::{BTreeMap, BTreeSet};

use memchr::memmem;

use super::chars::predefined;

/// The replacement text of each internal general entity of a DTD.
#[derive(Debug)]
pub struct Entities(BTreeMap<String, String>);

impl FromIterator<(String, String)> for Entities {
    fn from_iter<T: IntoIterator<Item = (String, String)>>(texts: T) -> Self {
        Entities(texts.into_iter().collect())
    }
}

impl Entities {
    /// The document with the declarations that it uses and lacks; `None` if there are none.
    pub fn declare(&self, document: &[u8]) -> Option<Vec<u8>> {
        memchr::memchr(b'&', document)?;
        let mut subset = String::new();
        for (name, text) in self.missing(document) {
            subset += &format!("<!ENTITY {name} \"{}\">", literal(text));
        }
        if subset.is_empty() {
            return None;
        }
        let prolog = after_comments(document.strip_prefix("\u{FEFF}".as_bytes()).unwrap_or(document));
        let (added, rest) = match prolog.strip_prefix(b"<!DOCTYPE").map(after_external_id) {
            Some([b'[', rest @ ..]) => (subset, rest),
            Some(rest) => (format!(" [{subset}]"), rest),
            None => {
                let root = prolog.strip_prefix(b"<").map(leading_name).filter(|(name, rest)| {
                    !name.is_empty() && rest.first().is_some_and(|next| is_blank(*next) || matches!(next, b'/' | b'>'))
                });
                (format!("<!DOCTYPE {} [{subset}]>", root.map_or("document", |(name, _)| name)), prolog)
            }
        };
        Some([&document[..document.len() - rest.len()], added.as_bytes(), rest].concat())
    }

    /// The entities that a document refers to, also through others, and does not declare.
    fn missing(&self, document: &[u8]) -> BTreeMap<&str, &str> {
        let (mut missing, mut unread, mut own) = (BTreeMap::new(), vec![document], None);
        while let Some(text) = unread.pop() {
            for (name, text) in references(text).filter_map(|name| self.0.get_key_value(name)) {
                let is_own = own.get_or_insert_with(|| declared_names(document)).contains(name.as_bytes());
                if !is_own && missing.insert(name.as_str(), text.as_str()).is_none() {
                    unread.push(text.as_bytes());
                }
            }
        }
        missing
    }
}

fn is_blank(byte: u8) -> bool {
    byte.is_ascii_whitespace()
}

/// The ASCII name at the start of a text, and what follows it.
fn leading_name(text: &[u8]) -> (&str, &[u8]) {
    let is_in_name = |byte: &&u8| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'.' | b':' | b'-');
    let (name, rest) = text.split_at(text.iter().take_while(is_in_name).count());
    (std::str::from_utf8(name).unwrap_or_default(), rest)
}

/// What follows the next `end`.
fn after<'t>(text: &'t [u8], end: &[u8]) -> Option<&'t [u8]> {
    memmem::find(text, end).map(|at| &text[at + end.len()..])
}

/// The names in the references outside of CDATA sections and comments, except the predefined ones.
fn references(mut rest: &[u8]) -> impl Iterator<Item = &str> {
    std::iter::from_fn(move || {
        loop {
            let at = memchr::memchr2(b'&', b'!', rest)?;
            let (is_reference, is_markup) = (rest[at] == b'&', rest[..at].ends_with(b"<"));
            rest = &rest[at + 1..];
            if is_reference {
                if let (name, [b';', ..]) = leading_name(rest)
                    && predefined(name).is_none()
                {
                    return Some(name);
                }
            } else if is_markup && let Some(section) = rest.strip_prefix(b"[CDATA[") {
                rest = after(section, b"]]>")?;
            } else if is_markup && let Some(comment) = rest.strip_prefix(b"--") {
                rest = after(comment, b"-->")?;
            }
        }
    })
}

/// The names of the general entities that a document declares.
fn declared_names(mut rest: &[u8]) -> BTreeSet<&[u8]> {
    let mut names = BTreeSet::new();
    while let Some(declaration) = after(rest, b"<!ENTITY") {
        rest = declaration.trim_ascii_start();
        let length = rest.iter().take_while(|byte| !is_blank(**byte) && !matches!(byte, b'%' | b'<')).count();
        if rest.len() < declaration.len() && rest.get(length).copied().is_some_and(is_blank) {
            names.insert(&rest[..length]);
            rest = rest[length..].trim_ascii_start();
            rest = after_literal(rest).unwrap_or(rest);
        }
    }
    names
}

/// What follows the text in quotes at the start.
fn after_literal(text: &[u8]) -> Option<&[u8]> {
    let (quote, inside) = text.split_first().filter(|(first, _)| matches!(first, b'"' | b'\''))?;
    after(inside, &[*quote])
}

/// What follows the white space, comments and processing instructions at the start.
fn after_comments(mut rest: &[u8]) -> &[u8] {
    loop {
        rest = rest.trim_ascii_start();
        let instruction = rest.strip_prefix(b"<?").and_then(|inside| after(inside, b"?>"));
        match instruction.or_else(|| after(rest.strip_prefix(b"<!--")?, b"-->")) {
            Some(later) => rest = later,
            None => return rest,
        }
    }
}

/// The rest of a document type declaration from its `[` or `>`.
fn after_external_id(mut rest: &[u8]) -> &[u8] {
    loop {
        rest = &rest[rest.iter().take_while(|byte| !matches!(byte, b'"' | b'\'' | b'[' | b'>')).count()..];
        match after_literal(rest) {
            Some(later) => rest = later,
            None => return rest,
        }
    }
}

/// The entity value, in ASCII and on one line, that has this replacement text.
fn literal(text: &str) -> String {
    let mut value = String::new();
    for c in text.chars() {
        match c {
            ' '..='~' if !matches!(c, '"' | '%' | '&') => value.push(c),
            _ => value += &format!("&#{};", u32::from(c)),
        }
    }
    value
}
