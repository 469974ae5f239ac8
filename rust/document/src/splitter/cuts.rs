//! Where records end that have no end tag. This runs only after such a record, on the bytes that it has swallowed.

use memchr::{memchr, memmem};

use super::markup::{SECTIONS, closes, raw_name, section_end, tag_end};

/// An end tag is compared with so many open elements at most.
const SEARCHED_ELEMENTS: usize = 256;

/// A record without an end tag.
#[derive(Clone, Copy)]
pub(super) struct Cut {
    /// The offset of its start tag.
    pub(super) start: u64,
    /// The offset at which reading goes on.
    pub(super) end: u64,
}

/// The records without an end tag in `text`, which begins with such a record; ascending, with offsets into `text`.
///
/// Such a record ends at the next start tag of a record or end tag of an ancestor. An element inside another element
/// that is closed is no record, but a part of the broken record. If nothing follows a record, it is left out.
pub(super) fn cuts(text: &[u8], is_record: impl Fn(&[u8]) -> bool, is_ancestor: impl Fn(&[u8]) -> bool) -> Vec<Cut> {
    // The offset of each open element, and whether it is named like a record.
    let mut open: Vec<(usize, bool)> = Vec::new();
    let (mut unclosed, mut ends) = (vec![0], Vec::new());
    let mut has_end = [true; SECTIONS.len()];
    let mut next = 1;
    while let Some(at) = memchr(b'<', &text[next..]).map(|found| next + found) {
        let rest = &text[at..];
        if let Some(kind) = SECTIONS.iter().position(|(opening, _)| rest.starts_with(opening)) {
            let (opening, closing) = SECTIONS[kind];
            next = at + opening.len();
            if has_end[kind]
                && let Some(found) = memmem::find(&text[next..], closing)
            {
                next += found + closing.len();
            } else {
                // The section was cut off, and so were the records around it.
                has_end[kind] = false;
                unclosed.extend(open.drain(..).filter(|element| element.1).map(|element| element.0));
            }
            continue;
        }
        let Some(end) = tag_end(rest) else { break };
        let tag = &rest[..end.end];
        next = at + tag.len();
        if tag.starts_with(b"</") {
            let name = raw_name(tag, 2);
            match closed_by(name, text, &open) {
                Some(level) => {
                    let (start, is_named_as_record) = open[level];
                    open.truncate(level);
                    if is_named_as_record || !is_ancestor(name) {
                        ends.truncate(ends.partition_point(|end| *end <= start));
                    }
                }
                None => ends.extend(is_ancestor(name).then_some(at)),
            }
        } else {
            let is_named_as_record = is_record(raw_name(tag, 1));
            ends.extend(is_named_as_record.then_some(at));
            open.extend((end.is_whole && !closes(tag)).then_some((at, is_named_as_record)));
        }
    }
    unclosed.extend(open.iter().filter(|element| element.1).map(|element| element.0));
    let cut = |start: usize| {
        let end = ends.get(ends.partition_point(|end| *end <= start))?;
        Some(Cut { start: start as u64, end: *end as u64 })
    };
    unclosed.into_iter().filter_map(cut).collect()
}

/// Whether each start tag of `text` has its end tag.
pub(super) fn is_balanced(text: &[u8]) -> bool {
    let (mut open, mut rest) = (Vec::new(), text);
    while let Some(at) = memchr(b'<', rest) {
        rest = &rest[at..];
        let length = if rest.starts_with(b"<!") || rest.starts_with(b"<?") {
            section_end(rest)
        } else {
            tag_end(rest).filter(|end| end.is_whole).map(|end| end.end)
        };
        let Some((tag, after)) = length.map(|length| rest.split_at(length)) else { return false };
        match tag.get(1) {
            Some(b'!' | b'?') => {}
            Some(b'/') if open.pop() == Some(raw_name(tag, 2)) => {}
            None | Some(b'/') => return false,
            Some(_) => open.extend((!closes(tag)).then(|| raw_name(tag, 1))),
        }
        rest = after;
    }
    open.is_empty()
}

/// Which open element an end tag closes. It closes none outside the innermost record.
fn closed_by(name: &[u8], text: &[u8], open: &[(usize, bool)]) -> Option<usize> {
    let has_name = |level: &usize| {
        let tag = &text[open[*level].0..];
        raw_name(&tag[..tag.len().min(name.len() + 2)], 1) == name
    };
    (0..open.len()).rev().take(SEARCHED_ELEMENTS).find(|level| open[*level].1 || has_name(level)).filter(has_name)
}
