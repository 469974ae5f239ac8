//! The usual record of a dump: a sibling of the record before it, with the same name. It is cut without allocating.

use std::io::Read;

use super::Splitter;
use super::markup::{Declarations, bytes_without_name, closes, raw_name, tag_end};

/// A [`super::Record`] that borrows its bytes from the splitter.
#[derive(Debug)]
pub struct Sibling<'a> {
    /// Position among the records, from 1.
    pub number: u64,
    /// Offset of its start tag.
    pub offset: u64,
    /// Offset after its end tag.
    pub end: u64,
    /// The document, in two pieces.
    pub payload: [&'a [u8]; 2],
}

/// How the payload of the last record began: `<`, its name, and the namespace declarations of its ancestors.
#[derive(Default)]
pub(super) struct Opening {
    bytes: Vec<u8>,
    /// Where the name ends in `bytes`; `None` if the next record may begin differently, even with the same name.
    name_end: Option<usize>,
}

impl Opening {
    pub(super) fn set(&mut self, bytes: &[u8], name_end: usize) {
        bytes.clone_into(&mut self.bytes);
        self.name_end = Some(name_end);
    }

    pub(super) fn forget(&mut self) {
        self.name_end = None;
    }
}

impl<R: Read> Splitter<R> {
    /// The record that `next` would give, if it is a plain sibling of the last one. Otherwise nothing is consumed.
    pub fn next_sibling(&mut self) -> Option<Sibling<'_>> {
        let name_end = self.opening.name_end?;
        let is_intact = !self.finished && !self.window.has_faults && self.wrong_encoding.is_none();
        if !is_intact || self.doctype.is_some() || !self.cuts.is_empty() {
            return None;
        }
        let rest = self.window.rest();
        let start = rest.iter().position(|byte| !byte.is_ascii_whitespace()).filter(|at| rest[*at] == b'<')?;
        let length = plain_element_end(&rest[start..], &self.opening.bytes[1..name_end])?;
        if self.opening.bytes.len() + length - name_end > self.limits.document_bytes {
            return None;
        }
        self.records += 1;
        let offset = self.window.offset() + start as u64;
        let after_name = &self.window.consumed(start + length)[start + name_end..];
        let payload = [self.opening.bytes.as_slice(), after_name];
        Some(Sibling { number: self.records, offset, end: offset + length as u64, payload })
    }
}

/// Offset after the element at the start of `bytes`, if it has this `name` and is plain: its start tag declares no
/// namespace, and it holds no comment, CDATA section, processing instruction or element of the same name.
fn plain_element_end(bytes: &[u8], name: &[u8]) -> Option<usize> {
    if raw_name(bytes, 1) != name {
        return None;
    }
    let tag = &bytes[..tag_end(bytes).filter(|found| found.is_whole)?.end];
    if !Declarations::of(tag).is_ok_and(|declarations| declarations.is_empty()) {
        return None;
    }
    if closes(tag) {
        return Some(tag.len());
    }
    let content = &bytes[tag.len()..];
    let end_tag = &content[bytes_without_name(content, name)..];
    Some(bytes.len() - end_tag.strip_prefix(b"</")?.strip_prefix(name)?.strip_prefix(b">")?.len())
}
