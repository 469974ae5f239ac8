//! Finds the documents from which a draft of fields may learn something, so that Python need not look at the others.
//!
//! A *feature* is a hash of one fact about a path: that it exists, repeats, alternates with its siblings, or has a value
//! of some shape. The reader reports the first document of a batch that has each feature. It looks for features only
//! where reading has already left the usual way, so documents that fit the draft cost nothing.

use super::nodes;
use super::siblings::{Siblings, child_elements};
use sardonyx_document::{Document, NodeId, NodeKind};

/// A longer text is no number and no time.
const LONGEST_SHAPE: usize = 64;

/// Which documents are searched for features.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Survey {
    /// Those with rescued values.
    Rescued,
    /// Also those that the fields hold, but that might have led to other fields: with an unusual spelling of a number or
    /// time, a value of a tentative type, mixed content, an empty struct, or an unread node without a value.
    Exact,
}

/// The hash of a path, and that of a fact about it.
pub(super) type Feature = (u64, u64);

pub(super) fn mix(hash: u64, word: u64) -> u64 {
    (hash.rotate_left(23) ^ word).wrapping_add(1).wrapping_mul(0x9E37_79B9_7F4A_7C15)
}

pub(super) fn mix_text(hash: u64, text: &str) -> u64 {
    text.bytes().fold(hash, |hash, byte| mix(hash, byte.into()))
}

/// A hash that two texts share if a draft would guess the same type for them, such as `12.50` and `47.11`.
pub(super) fn shape(text: &str) -> u64 {
    const WORDS: u64 = 1;
    let text = text.trim_ascii().as_bytes();
    match text {
        [] => return 0,
        b"true" | b"false" => return 2,
        [b'0'..=b'9' | b'-' | b'+' | b'.', ..] | [_, _, _, b',', b' ', ..] if text.len() <= LONGEST_SHAPE => {}
        _ => return WORDS,
    }
    let is_mail_time = text[0].is_ascii_alphabetic();
    let mut hash = u64::from(matches!(text, [b'0', _, ..] | [b'-', b'0', _, ..]));
    for (at, byte) in text.iter().enumerate() {
        let class = match byte {
            b'0'..=b'9' => b'9',
            // A number above 12 tells the day from the month.
            b'/' if at >= 2 && &text[at - 2..at] > b"12".as_slice() && text[at - 2].is_ascii_digit() => b'\\',
            b'-' | b'+' | b'.' | b',' | b':' | b'/' | b' ' => *byte,
            _ if is_mail_time && at < text.len().saturating_sub(3) => b'a',
            b'e' | b'E' | b'T' | b'Z' => *byte,
            b'A'..=b'Z' if is_mail_time => *byte,
            _ => return WORDS,
        };
        hash = mix(hash, class.into());
    }
    hash
}

/// The shape of a value whose type is tentative. It keeps a few different numbers apart, because their count and their
/// first digits decide whether they are codes.
pub(super) fn tentative_shape(text: &str) -> u64 {
    let digits = text.trim_ascii();
    match digits.as_bytes() {
        [first, ..] if digits.bytes().all(|byte| byte.is_ascii_digit()) => {
            let variant = [
                mix_text(0, digits) >> 60,
                (*first == b'1' || digits.starts_with("20")).into(),
                digits.ends_with("000").into(),
            ];
            variant.into_iter().fold(shape(text), mix)
        }
        _ => shape(text),
    }
}

/// Visits the features of a whole document. `misfits` are the sorted values that their fields have refused.
pub(super) fn features(document: &Document, misfits: &[NodeId], mut visit: impl FnMut(Feature)) {
    const REPEATED: u64 = 3;
    const ALTERNATING: u64 = 4;
    const EMPTY: u64 = 5;
    let names: Vec<u64> = document.names().iter().map(|name| mix_text(mix_text(0, &name.uri), &name.local)).collect();
    let (mut paths, mut siblings) = (vec![0; document.len()], Siblings::default());
    let path_below = |parent: u64, id: NodeId| {
        let node = document.node(id);
        mix(mix(parent, names[node.name as usize]), node.kind as u64)
    };
    for (id, node) in (0..).zip(document.nodes()).skip(1) {
        let path = path_below(paths[node.parent as usize], id);
        paths[id as usize] = path;
        match node.kind {
            NodeKind::Attribute | NodeKind::Text => {
                let is_misfit = misfits.binary_search(&id).is_ok();
                visit((path, mix(tentative_shape(document.string_value(id)), is_misfit.into())));
            }
            NodeKind::Element => {
                visit((path, content(document, id)));
                if nodes::is_empty(document, id) {
                    // The types of its blank attributes decide whether it needs a column of its own.
                    visit((path, document.attributes(id).fold(EMPTY, path_below)));
                }
                let alternation = siblings.scan(document, id, |child| visit((path_below(path, child), REPEATED)));
                alternation.into_iter().for_each(|child| visit((path_below(path, child), ALTERNATING)));
            }
            _ => {}
        }
    }
}

/// A hash of the kind of an element's content: empty, text, elements, or sentences that run through elements.
fn content(document: &Document, id: NodeId) -> u64 {
    let texts = || document.children(id).filter(|child| document.node(*child).kind == NodeKind::Text);
    let has_text = |id: NodeId| !document.string_value(id).trim_ascii_start().is_empty();
    let worded = texts().filter(|text| document.string_value(*text).contains(char::is_alphanumeric)).take(2).count();
    let facts = [
        document.attributes(id).next().is_some(),
        texts().any(has_text),
        child_elements(document, id).next().is_some(),
        child_elements(document, id).any(has_text),
    ];
    facts.into_iter().fold(worded as u64, |hash, fact| mix(hash, fact.into()))
}
