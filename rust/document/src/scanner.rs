//! The vectorised loop over tags and text, which are nearly all of a document.
//!
//! It stops before any other token, and before one that is malformed, leaving the tree as it was. The reader takes that
//! one token with `tokens`, which also words the error, and comes back. No token is tried more than three times.

use super::attributes::RawAttribute;
use super::chars::{character_reference, is_space};
use super::error::DocumentError;
use super::names::{Context, Link, NO_PREFIX, Role, Usage};
use super::reader::Reading;
use super::search::{Class, Padded, Window, block_in, unlikely};
use super::simd::{Block, Kernel, Simd, push_ascii};

/// What ends a name in a well-formed tag. The name cache checks the characters before it.
const NAME_END: Class<3> = Class { bytes: *b"=>/", through: b'&' };
/// What cannot be copied from character data without a closer look.
const TEXT_END: Class<3> = Class { bytes: *b"<]\r", through: 0 };
/// The same after a `]`: more of them matter only before a `>`.
const BRACKETS_END: Class<3> = Class { bytes: *b"<>\r", through: 0 };
/// The same for attribute values.
const VALUE_END: Class<3> = Class { bytes: *b"<\"'", through: b'\r' };

/// Reads on in the document itself, not in an entity, as far as the scanner can.
pub(super) struct Scan<'r, 'a, 'p>(pub(super) &'r mut Reading<'a, 'p>, pub(super) &'r Padded<'r>);

impl Kernel for Scan<'_, '_, '_> {
    type Output = Result<(), DocumentError>;

    #[inline(always)]
    fn run<S: Simd>(self, simd: S) -> Self::Output {
        self.0.scan(simd, *self.1)
    }
}

/// Each `scan_` method returns the offset after what it has read, or `None` if it leaves that to the reader.
///
/// Forbidden characters were refused before, so a byte up to the space is white space. No name starts below `A`.
impl Reading<'_, '_> {
    #[inline(always)]
    fn scan(&mut self, simd: impl Simd, input: Padded<'_>) -> Result<(), DocumentError> {
        let (mut at, mut open) = (self.frame.at, self.builder.open_tag());
        let mut context = Context::new(open, NO_PREFIX, Link::Sibling);
        // The end of the characters from `at` on that are already appended to the text.
        let mut copied = at;
        'tokens: while let Some(end) = self.scan_text(simd, input, at, copied) {
            self.check_nodes(at)?;
            at = end;
            let mut window = input.window(at);
            if window[0] != b'<' {
                break;
            }
            // Tags, and the short texts between them, which need no check of a limit.
            loop {
                let (tag, is_closed);
                if window[1] >= b'A' {
                    let Some(found) = self.scan_start_tag(simd, input, window, at, context)? else { break 'tokens };
                    (tag, at, is_closed) = found;
                } else {
                    let Some(end) = self.scan_end_tag(simd, input, window, at, open) else { break 'tokens };
                    (tag, at, is_closed) = (open, end, true);
                }
                copied = at;
                if is_closed {
                    self.builder.end_element();
                    open = self.builder.open_tag();
                    context = Context::new(open, tag, Link::Sibling);
                    if open == NO_PREFIX {
                        break;
                    }
                } else {
                    (context, open) = (Context::new(open, tag, Link::Child), tag);
                }
                window = input.window(at);
                if window[0] != b'<' {
                    let (block, text) = (block_in(window, 0), self.builder.text_mut());
                    let (start, len) = (text.len(), push_ascii(simd, text, block, TEXT_END.mask(simd, block)));
                    if window[len] != b'<' || self.bounds.is_tight {
                        copied += len;
                        break;
                    }
                    self.builder.commit_text_node(start, len, at);
                    at += len;
                    window = input.window(at);
                }
            }
        }
        self.frame.at = at;
        Ok(())
    }

    /// Any character data at `offset`, with its line ends, character references and predefined entities. The part before
    /// `at` is already appended to the text.
    #[inline(always)]
    fn scan_text(&mut self, simd: impl Simd, input: Padded<'_>, offset: usize, mut at: usize) -> Option<usize> {
        if self.builder.depth() == 0 {
            return Some(skip_space(input, offset));
        }
        let text = self.builder.text_mut();
        let start = text.len() - (at - offset);
        let is_well_formed = loop {
            let (stop, byte) = input.copy(simd, at, TEXT_END, text);
            at = stop;
            if byte == b'<' {
                break true;
            }
            let (character, len) = match input.block(at) {
                [b']', ..] => {
                    (at, _) = input.copy(simd, at, BRACKETS_END, text);
                    if input.byte(at) == b'>' && input.text[..at].ends_with("]]") {
                        break false;
                    }
                    continue;
                }
                [b'\r', b'\n', ..] => {
                    at += 1;
                    continue;
                }
                [b'\r', ..] => ('\n', 1),
                block => match reference(block) {
                    Some(found) => found,
                    None => break true,
                },
            };
            text.push(character);
            at += len;
        };
        let bounds = &self.bounds;
        if is_well_formed
            && (!bounds.is_tight || self.builder.text_fits(start, bounds.text_bytes, bounds.nested_text_bytes))
        {
            self.builder.commit_text(start, offset);
            return Some(at);
        }
        // The error is in one of the tokens of this run. Coming back after each would take quadratic time.
        self.builder.text_mut().truncate(start);
        self.is_scanning = false;
        None
    }

    /// Reads the end tag of the name `raw`. The caller closes the element.
    #[inline(always)]
    fn scan_end_tag(
        &mut self,
        simd: impl Simd,
        input: Padded<'_>,
        window: &Window,
        offset: usize,
        raw: u32,
    ) -> Option<usize> {
        if window[1] != b'/' || raw == NO_PREFIX {
            return None;
        }
        let end = match self.names.starts(simd, block_in(window, 2), raw) {
            Some(len) if window[2 + len] == b'>' => offset + 2 + len,
            _ => {
                unlikely();
                self.names.expect(simd, input, offset + 2, raw).filter(|end| input.byte(*end) == b'>')?
            }
        };
        Some(end + 1)
    }

    /// Opens an element. Returns the entry of its name, the offset after the tag, and whether the element is empty.
    #[inline(always)]
    fn scan_start_tag(
        &mut self,
        simd: impl Simd,
        input: Padded<'_>,
        window: &Window,
        offset: usize,
        context: Context,
    ) -> Result<Option<(u32, usize, bool)>, DocumentError> {
        let depth = self.builder.depth();
        if depth >= self.bounds.depth || (depth == 0 && self.root_seen) {
            return Ok(None);
        }
        let predicted = self.names.predict(context);
        let (raw, at, byte) = match self.names.starts(simd, block_in(window, 1), predicted) {
            Some(len) if matches!(window[1 + len], 0..=b' ' | b'/' | b'>') => {
                (predicted, offset + 1 + len, window[1 + len])
            }
            _ => {
                unlikely();
                let Some(found) = self.scan_name(simd, input, offset + 1) else { return Ok(None) };
                self.names.learn(context, found.0);
                found
            }
        };
        let plain = if !self.expects_plain_tags {
            None
        } else if byte == b'>' {
            self.open_element(raw, offset).map(|_| (at + 1, false))
        } else if depth > 0 {
            self.scan_plain_tag(simd, input, raw, offset, at)
        } else {
            // The document element usually declares namespaces.
            None
        };
        let (end, is_empty) = match plain {
            Some(found) => found,
            None => {
                unlikely();
                let Some(found) = self.scan_any_tag(simd, input, raw, at) else { return Ok(None) };
                self.start_with_attributes(raw, offset)?;
                found
            }
        };
        self.root_seen = true;
        self.check_nodes(offset)?;
        Ok(Some((raw, end, is_empty)))
    }

    /// Opens an element in its parent's scope.
    #[inline(always)]
    fn open_element(&mut self, raw: u32, offset: usize) -> Option<()> {
        let name = self.names.visit(raw, Usage::Element, &mut self.builder)?;
        self.builder.start_tag(raw, name.number, self.builder.scope(), offset);
        Some(())
    }

    /// Builds an element while it reads the rest of the tag, and cancels it if the tag turns out not to be plain: if it
    /// declares a namespace, has a value to normalise or is in error. Also tells whether it is an empty-element tag.
    #[inline(always)]
    fn scan_plain_tag(
        &mut self,
        simd: impl Simd,
        input: Padded<'_>,
        raw: u32,
        offset: usize,
        at: usize,
    ) -> Option<(usize, bool)> {
        let (names, values) = (self.builder.names().len(), self.builder.content_bytes().1);
        self.open_element(raw, offset)?;
        self.names.next_element();
        self.scratch.prefixed.clear();
        if let Some((end, is_empty)) = self.scan_plain_attributes(simd, input, raw, at)
            && (self.scratch.prefixed.len() < 2 || self.check_expanded(offset).is_ok())
            && (!self.bounds.is_tight || (end - at <= self.bounds.text_bytes && self.check_content(offset).is_ok()))
        {
            return Some((end, is_empty));
        }
        if self.builder.cancel_element(names, values) {
            self.names.forget_numbers();
            // Cancelled names stay in the cache, where no limit of the document counts them.
            self.expects_plain_tags &= !self.names.is_full();
        }
        None
    }

    #[inline(always)]
    fn scan_plain_attributes(
        &mut self,
        simd: impl Simd,
        input: Padded<'_>,
        element: u32,
        mut at: usize,
    ) -> Option<(usize, bool)> {
        let (mut allowed, mut last) = (self.bounds.attributes, NO_PREFIX);
        let context = |last| Context::new(element, last, Link::Attribute);
        let mut predicted = self.names.predict(context(last));
        loop {
            let window = input.window(at);
            if window[0] > b' ' {
                return tag_end(window, at);
            }
            at += 1;
            if window[1] < b'A' {
                continue;
            }
            allowed = allowed.checked_sub(1)?;
            let (raw, equals, quote) = match self.names.starts(simd, block_in(window, 1), predicted) {
                Some(len) if window[1 + len] == b'=' => (predicted, at + len, window[2 + len]),
                _ => {
                    unlikely();
                    let (raw, equals, b'=') = self.scan_name(simd, input, at)? else { return None };
                    self.names.learn(context(last), raw);
                    (raw, equals, input.byte(equals + 1))
                }
            };
            (last, predicted) = (raw, self.names.predict(context(raw)));
            if !matches!(quote, b'"' | b'\'') {
                return None;
            }
            let name = self.names.visit(raw, Usage::Attribute, &mut self.builder)?;
            if name.has_prefix {
                self.scratch.prefixed.push(name.number);
            }
            let values = self.builder.values_mut();
            let (start, window) = (values.len(), input.window(equals + 2));
            let len = push_ascii(simd, values, block_in(window, 0), VALUE_END.mask(simd, block_in(window, 0)));
            let mut end = equals + 2 + len;
            if window[len] != quote {
                unlikely();
                (end, _) = Some(input.copy(simd, end, VALUE_END, values)).filter(|(_, byte)| *byte == quote)?;
            }
            self.builder.commit_attribute(name.number, start, at);
            at = end + 1;
        }
    }

    /// Reads the rest of a start tag into the scratch memory. Also tells whether it is an empty-element tag.
    #[inline(always)]
    fn scan_any_tag(&mut self, simd: impl Simd, input: Padded<'_>, raw: u32, mut at: usize) -> Option<(usize, bool)> {
        if self.names.role(raw) == Role::Namespace {
            return None;
        }
        self.names.next_element();
        self.scratch.attributes.clear();
        while input.byte(at) <= b' ' {
            at += 1;
            if input.byte(at) >= b'A' && self.scratch.attributes.len() < self.bounds.attributes {
                let attribute = self.scan_attribute(simd, input, at)?;
                self.scratch.attributes.push(attribute);
                at = attribute.value.1 as usize + 1;
            }
        }
        tag_end(input.window(at), at)
    }

    /// The entry of a name, its end and the byte there.
    #[inline(always)]
    fn scan_name(&mut self, simd: impl Simd, input: Padded<'_>, at: usize) -> Option<(u32, usize, u8)> {
        let (end, byte) = input.find(simd, at, NAME_END);
        if end - at > self.bounds.name_bytes {
            return None;
        }
        Some((self.names.find(simd, input, at, end - at)?, end, byte))
    }

    #[inline(always)]
    fn scan_attribute(&mut self, simd: impl Simd, input: Padded<'_>, at: usize) -> Option<RawAttribute> {
        let (name, equals, byte) = self.scan_name(simd, input, at)?;
        let quote = input.byte(equals + 1);
        if byte != b'=' || !matches!(quote, b'"' | b'\'') || !self.names.mark(name) {
            return None;
        }
        let start = equals + 2;
        let (mut end, mut byte) = input.find(simd, start, VALUE_END);
        let mut plain = true;
        while byte != quote {
            if byte == b'<' || end >= input.text.len() {
                return None;
            }
            plain &= matches!(byte, b'"' | b'\'');
            (end, byte) = input.find(simd, end + 1, VALUE_END);
        }
        Some(RawAttribute { name, at: at as u32, value: (start as u32, end as u32), plain })
    }
}

/// The offset after a start tag that ends at `at`, and whether it is an empty-element tag.
#[inline(always)]
fn tag_end(window: &Window, at: usize) -> Option<(usize, bool)> {
    match window {
        [b'>', ..] => Some((at + 1, false)),
        [b'/', b'>', ..] => Some((at + 2, true)),
        _ => None,
    }
}

#[inline]
fn skip_space(input: Padded<'_>, mut at: usize) -> usize {
    while is_space(input.byte(at)) {
        at += 1;
    }
    at
}

/// The character and length of the reference at the start of a block, if it needs no DTD.
#[inline(always)]
fn reference(block: &Block) -> Option<(char, usize)> {
    match block {
        [_, b'l', b't', b';', ..] => Some(('<', 4)),
        [_, b'g', b't', b';', ..] => Some(('>', 4)),
        [_, b'a', b'm', b'p', b';', ..] => Some(('&', 5)),
        [_, b'q', b'u', b'o', b't', b';', ..] => Some(('"', 6)),
        [_, b'a', b'p', b'o', b's', b';', ..] => Some(('\'', 6)),
        _ => numeric_reference(block),
    }
}

#[inline(never)]
fn numeric_reference(block: &Block) -> Option<(char, usize)> {
    let end = block.iter().position(|byte| *byte == b';')?;
    Some((character_reference(std::str::from_utf8(&block[1..end]).ok()?)?, end + 1))
}
