//! JSON (RFC 8259) as a tree of elements. `docs/reference/documents.md` states the mapping.

mod bulk;
mod keys;
mod reader;

pub use bulk::{JsonLayout, json_strings};
pub(super) use keys::is_own_name;
pub(super) use reader::read;

use super::chars::is_space;
use super::error::DocumentError;

/// The name of the document element.
pub const JSON_ROOT: &str = "json";

/// Whether the first character of a text, after white space, opens an object or an array.
#[inline]
pub(super) fn starts(text: &str) -> bool {
    opens(text.bytes().map(u16::from))
}

/// Whether a document in UTF-8 or UTF-16 is to be read as JSON: after a byte order mark and white space, it begins with
/// `{` or `[`.
pub fn is_json(head: &[u8]) -> bool {
    let wide = |bytes: &[u8], unit: fn([u8; 2]) -> u16| opens(bytes.as_chunks::<2>().0.iter().copied().map(unit));
    match head {
        [0xFE, 0xFF, rest @ ..] | rest @ [0, ..] => wide(rest, u16::from_be_bytes),
        [0xFF, 0xFE, rest @ ..] | rest @ [_, 0, ..] => wide(rest, u16::from_le_bytes),
        [0xEF, 0xBB, 0xBF, rest @ ..] | rest => opens(rest.iter().copied().map(u16::from)),
    }
}

#[inline]
fn opens(mut units: impl Iterator<Item = u16>) -> bool {
    let first = units.find(|unit| !u8::try_from(*unit).is_ok_and(is_space));
    first.is_some_and(|unit| unit == u16::from(b'{') || unit == u16::from(b'['))
}

/// The error for a text that [`starts`] like JSON, where only XML is accepted.
#[cold]
pub(super) fn refusal(text: &str) -> DocumentError {
    let at = text.bytes().take_while(|byte| is_space(*byte)).count();
    let found = char::from(text.as_bytes()[at]);
    let message = format!("'{found}' found, XML expected: to read JSON, turn on the setting limits.json_documents");
    DocumentError::malformed(at, message)
}

/// Where the values and keys of a well-formed JSON text begin and end, in the order of their beginnings.
pub(super) fn spans(text: &str) -> Vec<(u32, u32)> {
    let bytes = text.as_bytes();
    let is_separator = |byte: u8| is_space(byte) || matches!(byte, b',' | b':' | b']' | b'}');
    let (mut spans, mut open, mut at) = (Vec::<(u32, u32)>::new(), Vec::new(), 0);
    while let Some(&byte) = bytes.get(at) {
        let start = at;
        at += 1;
        match byte {
            b'{' | b'[' => open.push(spans.len()),
            b'"' => {
                while bytes.get(at).is_some_and(|byte| *byte != b'"') {
                    at += 1 + usize::from(bytes[at] == b'\\');
                }
                at += 1;
            }
            _ if is_separator(byte) => {
                if let Some(closed) = open.pop_if(|_| matches!(byte, b']' | b'}')) {
                    spans[closed].1 = at as u32;
                }
                continue;
            }
            _ => at += bytes[at..].iter().take_while(|byte| !is_separator(**byte)).count(),
        }
        spans.push((start as u32, at as u32));
    }
    spans
}
