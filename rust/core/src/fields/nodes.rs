//! What a node is beyond its string-value: a null, or several values.

use sardonyx_document::{Document, Name, Node, NodeId, NodeKind, XML_URI};
use std::borrow::Cow;

const XSI: &str = "http://www.w3.org/2001/XMLSchema-instance";
/// A warning costs nothing of the budget, so it looks at no more nodes than these.
const NODES_FOR_WARNING: usize = 64;

/// Whether it is an element without text that has `xsi:nil="true"`, or a `null` in a JSON array.
#[inline]
pub(super) fn is_null(document: &Document, id: NodeId) -> bool {
    let says_null = |attribute: NodeId| {
        let (name, value) = (document.name(attribute), document.string_value(attribute));
        match &*name.local {
            "nil" => &*name.uri == XSI && matches!(value.trim_ascii(), "true" | "1"),
            "null" => document.is_json(),
            _ => false,
        }
    };
    document.attributes(id).next().is_some()
        && document.string_value(id).trim_ascii().is_empty()
        && document.attributes(id).any(says_null)
}

/// Whether it is null, and has no further attribute that the members of a struct could read.
#[inline]
pub(super) fn is_null_struct(document: &Document, id: NodeId) -> bool {
    document.attributes(id).nth(1).is_none() && is_null(document, id)
}

fn is_blank(document: &Document, id: NodeId) -> bool {
    document.value_bytes(id).iter().all(u8::is_ascii_whitespace)
}

/// Whether an attribute is for parsers, and holds no data.
pub(super) fn is_marker(document: &Document, id: NodeId) -> bool {
    let name = document.name(id);
    document.is_json()
        || (&*name.uri == XSI && matches!(&*name.local, "nil" | "schemaLocation" | "noNamespaceSchemaLocation"))
}

/// Whether it is a text or an attribute with data, which the rescued column gets unless a field reads it.
#[inline]
pub(super) fn is_value(document: &Document, id: NodeId) -> bool {
    match document.node(id).kind {
        NodeKind::Text => !is_blank(document, id),
        NodeKind::Attribute => !is_blank(document, id) && !is_marker(document, id),
        _ => false,
    }
}

/// Whether it is an element without a value or an element inside, such as `<skipped/>`. A nil element is not empty.
pub(super) fn is_empty(document: &Document, id: NodeId) -> bool {
    let is_content = |inner| document.node(inner).kind == NodeKind::Element || is_value(document, inner);
    !(id + 1..=document.node(id).last).any(is_content) && !is_null(document, id)
}

/// The text that is the only child of an element. An attribute or a text gives itself.
#[inline(always)]
pub(super) fn only_text(document: &Document, id: NodeId) -> Option<NodeId> {
    let node = document.node(id);
    if node.kind != NodeKind::Element {
        return matches!(node.kind, NodeKind::Attribute | NodeKind::Text).then_some(id);
    }
    let is_own_attribute = |node: &Node| node.kind == NodeKind::Attribute && node.parent == id;
    let is_first_child = node.last == id + 1 || is_own_attribute(document.node(node.last - 1));
    (is_first_child && document.node(node.last).kind == NodeKind::Text).then_some(node.last)
}

/// By node: whether it is under `xml:space="preserve"`. The result is empty if the document has no such attribute.
pub(super) fn preserved_space(document: &Document) -> Vec<bool> {
    let is_space = |name: &Name| &*name.local == "space" && &*name.uri == XML_URI;
    if !document.names().iter().any(is_space) {
        return Vec::new();
    }
    let mut is_preserved = vec![false; document.len()];
    for (id, node) in (0..).zip(document.nodes()).skip(1) {
        let stated = document.attributes(id).find(|attribute| is_space(document.name(*attribute)));
        is_preserved[id as usize] = stated.map_or(is_preserved[node.parent as usize], |attribute| {
            document.string_value(attribute).trim_ascii() == "preserve"
        });
    }
    is_preserved
}

/// The attributes and children of an element.
pub(super) fn own_nodes(document: &Document, id: NodeId) -> impl Iterator<Item = NodeId> {
    document.attributes(id).chain(document.children(id))
}

/// The text of an element outside its child elements. If there are such, the pieces between them are trimmed and joined
/// by spaces, and the result is `None` if all are blank.
pub(super) fn own_text(document: &Document, id: NodeId) -> Option<Cow<'_, str>> {
    let (whole, offset) = (document.string_value(id), document.node(id).start);
    let (mut pieces, mut start) = (Vec::new(), 0);
    for child in document.children(id).map(|child| document.node(child)).filter(|child| child.kind == NodeKind::Element)
    {
        pieces.push(whole[start..(child.start - offset) as usize].trim_ascii());
        start = (child.end - offset) as usize;
    }
    if pieces.is_empty() {
        return Some(whole.into());
    }
    pieces.push(whole[start..].trim_ascii());
    pieces.retain(|piece| !piece.is_empty());
    (!pieces.is_empty()).then(|| pieces.join(" ").into())
}

/// A test for nodes in document order: whether a node is neither one of the sorted `roots` nor inside one.
pub(super) fn outside(document: &Document, roots: &[NodeId]) -> impl FnMut(&NodeId) -> bool {
    let (mut roots, mut end) = (roots.iter().peekable(), 0);
    move |node| {
        while let Some(root) = roots.next_if(|root| *root <= node) {
            end = end.max(document.node(*root).last + 1);
        }
        *node >= end
    }
}

fn inside(document: &Document, id: NodeId) -> &[Node] {
    &document.nodes()[id as usize + 1..document.node(id).last as usize + 1]
}

/// Whether it is a JSON object or array with members.
pub(super) fn is_json_container(document: &Document, id: NodeId) -> bool {
    let is_member = |node: &Node| matches!(node.kind, NodeKind::Element | NodeKind::ProcessingInstruction);
    document.is_json() && inside(document, id).iter().any(is_member)
}

/// Whether an element begins with texts in several elements and has no text of its own there, as a paragraph would.
pub(super) fn looks_like_record(document: &Document, id: NodeId) -> bool {
    let nodes = (id + 1..).zip(inside(document, id)).take(NODES_FOR_WARNING);
    let texts = nodes.filter(|(text, node)| node.kind == NodeKind::Text && !is_blank(document, *text));
    let mut parents = texts.map(|(_, node)| node.parent);
    parents.clone().all(|parent| parent != id)
        && parents.next().is_some_and(|first| parents.any(|parent| parent != first))
}

/// Where the text of an element is, apart from white space.
pub(super) enum Spread {
    /// In one piece in the element itself, or nowhere.
    Own,
    /// In one piece in an inner element.
    Nested,
    /// In pieces that have a tag between them.
    Joined,
}

/// The spread of an element's text, and the number of nodes visited.
pub(super) fn spread(document: &Document, id: NodeId) -> (Spread, u64) {
    let (mut parent_of_text, mut has_tag, mut visits) = (None, false, 0);
    for (own, node) in (id + 1..).zip(inside(document, id)) {
        visits += 1;
        has_tag |= node.kind == NodeKind::Element;
        if node.kind == NodeKind::Text && !is_blank(document, own) {
            if parent_of_text.is_some_and(|parent| has_tag || parent != node.parent) {
                return (Spread::Joined, visits);
            }
            (parent_of_text, has_tag) = (Some(node.parent), false);
        }
    }
    (if parent_of_text.is_none_or(|parent| parent == id) { Spread::Own } else { Spread::Nested }, visits)
}
