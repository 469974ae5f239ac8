//! What a node is beyond its string-value: a null, or several values.

use sardonyx_document::{Document, Node, NodeId, NodeKind};

const XSI: &str = "http://www.w3.org/2001/XMLSchema-instance";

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

fn inside(document: &Document, id: NodeId) -> &[Node] {
    &document.nodes()[id as usize + 1..document.node(id).last as usize + 1]
}

/// Whether it is a JSON object or array with members.
pub(super) fn is_json_container(document: &Document, id: NodeId) -> bool {
    let is_member = |node: &Node| matches!(node.kind, NodeKind::Element | NodeKind::ProcessingInstruction);
    document.is_json() && inside(document, id).iter().any(is_member)
}

/// Whether its string-value joins texts that have a tag between them. Also gives the number of nodes visited.
pub(super) fn joins_texts(document: &Document, id: NodeId) -> (bool, u64) {
    let (mut parent_of_text, mut has_tag, mut visits) = (None, false, 0);
    for (own, node) in (id + 1..).zip(inside(document, id)) {
        visits += 1;
        has_tag |= node.kind == NodeKind::Element;
        if node.kind == NodeKind::Text && !document.string_value(own).trim_ascii().is_empty() {
            if parent_of_text.is_some_and(|parent| has_tag || parent != node.parent) {
                return (true, visits);
            }
            (parent_of_text, has_tag) = (Some(node.parent), false);
        }
    }
    (false, visits)
}
