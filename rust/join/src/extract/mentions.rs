//! Reads the keys of `sx:mentions` at a node.
//!
//! The holder of the arguments is bound once for each key, always to the same node. So operators treat the keys like
//! the values of a repeated element, except that one key with a partner answers an absence (`absences/cases.rs`).
//!
//! A holder can share its pattern node with other holders and with plain variables, like any condition. That node is
//! bound as often as the call with the most keys needs, and the other calls repeat their last key.

use super::witnesses::normalized;
use crate::plan::parts::MentionPaths;
use crate::plan::patterns::paths::{PathId, Paths};
use sardonyx_document::{Document, NodeId, NodeKind};
use sardonyx_query::eval::{Evaluator, NodeRef, Value};
use sardonyx_query::library::mentions::{is_findable, name_keys, reference_key, structured_key, text_keys};
use sardonyx_query::syntax::xscl::ast::Normal;
use smallvec::SmallVec;

/// The budget units for each byte of a text, which pay for the runs of words that contain it.
const BYTE_COST: u64 = 8;

pub(super) struct MentionKeys {
    pub(super) keys: Vec<String>,
    /// See [`has_unfindable_name`].
    pub(super) has_unfindable_name: bool,
}

/// Returns the distinct keys, or `None` if they cost more than `remaining`.
///
/// On the left, the first key is the first value as it is written, or empty. Notifications show that key, and a request
/// without any words still has a deadline. It equals a key of the right side only if it is canonical already.
pub(super) fn mention_keys<'s>(
    paths: &'s Paths,
    MentionPaths { is_left, has_texts, path, structured, references }: MentionPaths,
    evaluator: &mut Evaluator<'s>,
    node: NodeId,
    remaining: &mut u64,
) -> Option<MentionKeys> {
    let mut names = SmallVec::<NodeId, 4>::new();
    let (mut keys, mut written) = (Vec::new(), None);
    // `is_argument` tells the arguments of `sx:mentions` from those of `sx:reference`.
    let mut read = |path: PathId, add_keys: fn(&str, &mut Vec<String>), is_argument: bool| {
        let path = paths.get(path);
        evaluator.allow(*remaining);
        let value = evaluator.value(path.query(), &path.constants(&[]), NodeRef::tree(node));
        *remaining = remaining.checked_sub(evaluator.cost())?;
        let Value::Nodes(nodes) = value.ok()? else { return Some(()) };
        for node in nodes {
            let text = evaluator.string_value(node);
            if has_texts && let Some(joined) = joined_lines(evaluator.document(), node.id()) {
                *remaining = remaining.checked_sub(BYTE_COST * joined.len() as u64)?;
                add_keys(&joined, &mut keys);
            }
            *remaining = remaining.checked_sub(BYTE_COST * text.len() as u64)?;
            add_keys(text, &mut keys);
            names.extend((is_argument && !has_texts).then(|| node.id()));
            if is_argument && is_left && !keys.is_empty() {
                written.get_or_insert_with(|| normalized(text, Normal::Spaces).into_owned());
            }
        }
        Some(())
    };
    read(path, if has_texts { text_keys } else { name_keys }, true)?;
    structured.map_or(Some(()), |path| read(path, structured_key, true))?;
    references.map_or(Some(()), |path| read(path, reference_key, false))?;
    keys.sort_unstable();
    keys.dedup();
    if is_left {
        let written = written.unwrap_or_default();
        keys.retain(|key| *key != written);
        keys.insert(0, written);
    }
    Some(MentionKeys { keys, has_unfindable_name: has_unfindable_name(evaluator.document(), &names) })
}

/// Whether any of the `names` cannot be found inside a text. A free text beside a reference number does not count, as in
/// `number | remark`, since the number serves to find the document.
fn has_unfindable_name(document: &Document, names: &[NodeId]) -> bool {
    let Some(unfindable) = names.iter().find(|name| !is_findable(document.string_value(**name))) else { return false };
    !names.iter().any(|name| {
        let text = document.string_value(*name);
        document.name(*name).local != document.name(*unfindable).local
            && text.contains(|letter: char| letter.is_ascii_digit())
            && is_findable(text)
    })
}

/// The texts of an element's children without the indentation between them, so that a word which continues in the next
/// child is found. Returns `None` unless the element has several children on separate lines.
fn joined_lines(document: &Document, element: NodeId) -> Option<String> {
    let children = |kind| document.children(element).filter(move |child| document.node(*child).kind == kind);
    let texts = |kind| children(kind).map(|child| document.string_value(child));
    let is_indented = texts(NodeKind::Text).any(|text| text.contains('\n'))
        && texts(NodeKind::Text).all(|text| text.trim_ascii().is_empty())
        && texts(NodeKind::Element).nth(1).is_some();
    is_indented.then(|| texts(NodeKind::Element).collect())
}
