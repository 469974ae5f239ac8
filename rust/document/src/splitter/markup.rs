//! Tags and document type declarations, as far as the splitter must understand them.

use quick_xml::parser::{ElementParser, Parser};

use super::super::attributes::{name_bytes, scan};
use super::super::chars::{is_name_start, is_space, predefined};
use super::super::error::DocumentError;
use super::super::simd::{Backend, Kernel, LANES, Simd};

/// How CDATA sections, comments and processing instructions begin and end.
pub(super) const SECTIONS: [(&[u8], &[u8]); 3] = [(b"<![CDATA[", b"]]>"), (b"<!--", b"-->"), (b"<?", b"?>")];

/// Offset after the `>` that ends the tag at the start of `bytes`; `>` between quotes does not. No tag has a second `<`,
/// so a tag that is cut off ends before the next one, and without a `>`.
pub(super) fn tag_end(bytes: &[u8]) -> Option<TagEnd> {
    let next = memchr::memchr(b'<', &bytes[1..]).map(|at| at + 1);
    let end = ElementParser::default().feed(&bytes[..next.unwrap_or(bytes.len())]);
    end.map(|at| TagEnd { end: at + 1, is_whole: true }).or(next.map(|end| TagEnd { end, is_whole: false }))
}

/// How many bytes at the start of `bytes` cannot end the open record with a `name`: text, and tags of other names. They
/// end before a `<`, so that no tag is cut.
pub(super) fn bytes_without_name(bytes: &[u8], name: &[u8]) -> usize {
    Backend::default().run(BytesWithoutName { bytes, name })
}

struct BytesWithoutName<'a> {
    bytes: &'a [u8],
    name: &'a [u8],
}

impl Kernel for BytesWithoutName<'_> {
    type Output = usize;

    #[inline(always)]
    fn run<S: Simd>(self, simd: S) -> usize {
        let BytesWithoutName { bytes, name } = self;
        // The first and the last byte of the name are compared, since many names share a prefix.
        let (first, last, mut start) = (name[0], name[name.len() - 1], 0);
        while let Some(block) = bytes[start..].first_chunk::<{ LANES + 2 }>()
            && let Some(ends) = bytes.get(start + name.len() - 1..).and_then(<[u8]>::first_chunk::<{ LANES + 2 }>)
        {
            let start_tags = lanes_with(simd, &block[1..], first) & lanes_with(simd, &ends[1..], last);
            let end_tags = lanes_with(simd, &block[2..], first) & lanes_with(simd, &ends[2..], last);
            let sections = lanes_with(simd, &block[1..], b'!') | lanes_with(simd, &block[1..], b'?');
            let mut candidates = lanes_with(simd, block, b'<') & (start_tags | end_tags | sections);
            while candidates != 0 {
                let at = start + candidates.trailing_zeros() as usize;
                if may_end_record(&bytes[at..], name) {
                    return at;
                }
                candidates &= candidates - 1;
            }
            start += LANES;
        }
        memchr::memrchr(b'<', &bytes[..start]).unwrap_or(0)
    }
}

/// A bit for each of the first [`LANES`] of `bytes` that is the `wanted` byte.
#[inline(always)]
fn lanes_with<S: Simd>(simd: S, bytes: &[u8], wanted: u8) -> u32 {
    let Some(block) = bytes.first_chunk::<LANES>() else { return 0 };
    simd.mask(simd.equal(simd.load(block), simd.load(&[wanted; LANES])))
}

/// Whether `markup` begins with a section, or with a tag that may have the record's `name`.
fn may_end_record(markup: &[u8], name: &[u8]) -> bool {
    let rest = markup[1..].strip_prefix(b"/").unwrap_or(&markup[1..]);
    let is_longer = rest.get(name.len()).is_some_and(u8::is_ascii_alphanumeric);
    matches!(markup[1], b'!' | b'?') || (rest.starts_with(name) && !is_longer)
}

/// Where a tag ends.
#[derive(Clone, Copy)]
pub(super) struct TagEnd {
    pub(super) end: usize,
    pub(super) is_whole: bool,
}

/// Whether a tag is an empty-element tag.
pub(super) fn closes(tag: &[u8]) -> bool {
    tag.ends_with(b"/>")
}

/// What stands for the name in a tag that begins with `opening` bytes of markup.
pub(super) fn raw_name(tag: &[u8], opening: usize) -> &[u8] {
    let rest = &tag[opening..];
    &rest[..rest.iter().position(|byte| is_space(*byte) || matches!(byte, b'/' | b'>')).unwrap_or(rest.len())]
}

/// The same if it begins like a name.
pub(super) fn name_of(tag: &[u8], opening: usize) -> Option<&str> {
    std::str::from_utf8(raw_name(tag, opening)).ok().filter(|name| name.starts_with(is_name_start))
}

/// Offset after the section at the start of `bytes`, or else after their first byte; `None` if a section is not closed.
pub(super) fn section_end(bytes: &[u8]) -> Option<usize> {
    let Some((opening, closing)) = SECTIONS.iter().find(|(opening, _)| bytes.starts_with(opening)) else {
        return Some(1);
    };
    memchr::memmem::find(&bytes[opening.len()..], closing).map(|at| opening.len() + at + closing.len())
}

/// Whether more CDATA sections or comments begin than end. A section that is quoted in another ends in two parts.
pub(super) fn has_open_section(record: &[u8]) -> bool {
    let count = |text: &str| memchr::memmem::find_iter(record, text).count();
    count("<![CDATA[") > count("]]><![CDATA[") + count("]]>") || count("<!--") > count("-->")
}

/// Offset after the document type declaration at the start of `bytes`, even if a declaration in it lacks its `>`.
pub(super) fn doctype_end(bytes: &[u8]) -> Option<usize> {
    const WITH_LITERALS: [&[u8]; 3] = [b"<!ATTLIST", b"<!ENTITY", b"<!NOTATION"];
    let (mut at, mut is_in_subset, mut has_literals) = (0, false, true);
    loop {
        let (rest, mut step) = (&bytes[at..], 1);
        match *rest.first()? {
            quote @ (b'"' | b'\'') if has_literals => step = memchr::memchr(quote, &rest[1..])? + 2,
            b'>' if !is_in_subset => return Some(at + 1),
            b'[' | b'>' => (is_in_subset, has_literals) = (true, false),
            b']' if is_in_subset => return memchr::memchr(b'>', rest).map(|end| at + end + 1),
            b'<' if is_in_subset => {
                has_literals = WITH_LITERALS.iter().any(|keyword| rest.starts_with(keyword));
                step = section_end(rest)?;
            }
            _ => {}
        }
        at += step;
    }
}

/// Whether a record may refer to entities of the document type declaration. References inside CDATA sections and
/// comments count too.
pub(super) fn uses_entities(record: &[u8]) -> bool {
    memchr::memchr_iter(b'&', record).any(|at| {
        let body = &record[at + 1..];
        let end = memchr::memchr(b';', body).unwrap_or(0);
        let name = std::str::from_utf8(&body[..end]).unwrap_or_default();
        !name.is_empty() && !name.starts_with('#') && predefined(name).is_none()
    })
}

/// The namespace declarations of one tag, values as written.
#[derive(Debug, Default)]
pub(super) struct Declarations(Vec<(Box<str>, Box<str>, char)>);

impl Declarations {
    /// Reads them from a start tag.
    pub(super) fn of(tag: &[u8]) -> Result<Self, String> {
        let mut found = Declarations::default();
        if !memchr::memchr_iter(b'x', tag).any(|at| tag[at..].starts_with(b"xmlns")) {
            return Ok(found);
        }
        let inside = tag.strip_suffix(b"/>").or(tag.strip_suffix(b">")).unwrap_or(tag);
        let inside = &*String::from_utf8_lossy(&inside[1..]);
        let mut names: Vec<Box<str>> = Vec::new();
        let mut attributes = Vec::new();
        let name = |name: &str, _| {
            names.push(name.into());
            Ok(names.len() as u32 - 1)
        };
        scan(inside, name_bytes(inside), 0, DocumentError::malformed, name, &mut attributes)
            .map_err(|error| error.message)?;
        for attribute in attributes {
            let (start, end) = (attribute.value.0 as usize, attribute.value.1 as usize);
            let name = &*names[attribute.name as usize];
            let prefix = match name.strip_prefix("xmlns") {
                Some("") => "",
                Some(rest) if rest.starts_with(':') => &rest[1..],
                _ => continue,
            };
            let quote = if inside.as_bytes()[end] == b'\'' { '\'' } else { '"' };
            found.0.push((prefix.into(), inside[start..end].into(), quote));
        }
        Ok(found)
    }

    /// Whether the tag declares no namespace.
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The URI that they bind a prefix to.
    pub(super) fn uri(&self, prefix: &str) -> Option<&str> {
        self.0.iter().find(|(declared, ..)| **declared == *prefix).map(|(_, uri, _)| &**uri)
    }

    /// Appends the declarations of `outer` (nearest first) that these and nearer ones do not override.
    pub(super) fn push_missing<'a>(&'a self, outer: impl Iterator<Item = &'a Declarations>, out: &mut Vec<u8>) {
        let mut seen: Vec<&str> = self.0.iter().map(|(prefix, ..)| &**prefix).collect();
        for (prefix, value, quote) in outer.flat_map(|declarations| &declarations.0) {
            if seen.contains(&&**prefix) {
                continue;
            }
            seen.push(prefix);
            if value.is_empty() {
                continue;
            }
            let colon = if prefix.is_empty() { "" } else { ":" };
            let quote = if *quote == '"' { "\"" } else { "'" };
            [" xmlns", colon, prefix, "=", quote, value, quote].iter().for_each(|part| out.extend(part.as_bytes()));
        }
    }
}
