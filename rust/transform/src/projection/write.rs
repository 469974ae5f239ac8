//! Serialises the nodes that a projection keeps.
//!
//! Each kept element repeats its original namespace declarations, even unused ones, so that names and copies of the
//! element come out the same downstream.

use super::project::{DROP, KEEP_NODE, KEEP_SUBTREE};
use sardonyx_document::{Document, NodeId, NodeKind, own_declarations, push_escaped_attribute, push_escaped_text};

/// An attribute that restructuring adds to an element, to carry the value of a step.
pub(crate) struct AddedAttribute<'n> {
    pub(crate) element: NodeId,
    pub(crate) name: &'n str,
    pub(crate) value: String,
}

/// A subset of a document's nodes. It contains the root element and the ancestors of each member, and so forms a
/// well-formed document.
pub(crate) struct KeptNodes<'d> {
    document: &'d Document,
    marks: Vec<u8>,
}

impl<'d> KeptNodes<'d> {
    /// Completes the marks of the walk: extends each [`KEEP_SUBTREE`] to all descendants, and keeps the root element.
    pub(super) fn new(document: &'d Document, mut marks: Vec<u8>) -> KeptNodes<'d> {
        let mut id = 1;
        while id < marks.len() {
            if marks[id] == KEEP_SUBTREE {
                let last = document.node(id as NodeId).last as usize;
                marks[id..=last].fill(KEEP_SUBTREE);
                id = last;
            }
            id += 1;
        }
        let root = &mut marks[document.root_element() as usize];
        *root = (*root).max(KEEP_NODE);
        KeptNodes { document, marks }
    }

    pub(crate) fn contains(&self, id: NodeId) -> bool {
        self.marks[id as usize] != DROP
    }

    /// Serialises the nodes. `added` must refer to kept elements, in document order.
    pub(crate) fn to_xml(&self, added: &[AddedAttribute<'_>]) -> String {
        write_document(self, added)
    }
}

fn write_document(kept_nodes: &KeptNodes<'_>, added: &[AddedAttribute<'_>]) -> String {
    let (document, mut added) = (kept_nodes.document, added.iter().peekable());
    let mut out = XmlWriter { document, text: String::new(), is_tag_open: false, is_after_text: false };
    let mut open_elements: Vec<NodeId> = Vec::new();
    // The most recently dropped node, other than an attribute.
    let mut skipped = None;
    let mut id = 1;
    while (id as usize) < document.len() {
        while let Some(element) = open_elements.pop_if(|element| document.node(*element).last < id) {
            out.end_element(element);
        }
        let node = document.node(id);
        if !kept_nodes.contains(id) {
            if node.kind != NodeKind::Attribute {
                skipped = Some(id);
            }
            id = node.last + 1;
            continue;
        }
        if node.kind == NodeKind::Text && out.is_after_text {
            // Adjacent text nodes would merge when parsed, so write a node that stood between them, without its
            // children.
            if let Some(separator) = skipped {
                out.start_node(separator);
                if document.node(separator).kind == NodeKind::Element {
                    out.end_element(separator);
                }
            }
        }
        out.start_node(id);
        if node.kind == NodeKind::Element {
            open_elements.push(id);
            while let Some(attribute) = added.next_if(|attribute| attribute.element == id) {
                out.text.extend([" ", attribute.name]);
                out.write_attribute_value(&attribute.value);
            }
        }
        id += 1;
    }
    while let Some(element) = open_elements.pop() {
        out.end_element(element);
    }
    out.text
}

struct XmlWriter<'d> {
    document: &'d Document,
    text: String,
    is_tag_open: bool,
    is_after_text: bool,
}

impl XmlWriter<'_> {
    fn write_name(&mut self, id: NodeId) {
        let name = self.document.name(id);
        if !name.prefix.is_empty() {
            self.text.push_str(&name.prefix);
            self.text.push(':');
        }
        self.text.push_str(&name.local);
    }

    fn write_attribute_value(&mut self, value: &str) {
        self.text.push_str("=\"");
        push_escaped_attribute(value, &mut self.text);
        self.text.push('"');
    }

    /// Writes a node. For an element, writes only the start tag, and leaves it open for attributes.
    fn start_node(&mut self, id: NodeId) {
        let (document, kind) = (self.document, self.document.node(id).kind);
        if kind == NodeKind::Attribute {
            self.text.push(' ');
            self.write_name(id);
            self.write_attribute_value(document.string_value(id));
            return;
        }
        if std::mem::take(&mut self.is_tag_open) {
            self.text.push('>');
        }
        self.is_after_text = kind == NodeKind::Text;
        match kind {
            NodeKind::Element => {
                self.text.push('<');
                self.write_name(id);
                if document.node(id).scope != document.node(document.node(id).parent).scope {
                    for (prefix, uri) in own_declarations(document, id) {
                        self.text.push_str(if prefix.is_empty() { " xmlns" } else { " xmlns:" });
                        self.text.push_str(prefix);
                        self.write_attribute_value(uri);
                    }
                }
                self.is_tag_open = true;
            }
            NodeKind::Text => push_escaped_text(document.string_value(id), &mut self.text),
            NodeKind::Comment => {
                self.text.push_str("<!--");
                self.text.push_str(document.string_value(id));
                self.text.push_str("-->");
            }
            NodeKind::ProcessingInstruction => {
                self.text.push_str("<?");
                self.write_name(id);
                if !document.string_value(id).is_empty() {
                    self.text.push(' ');
                    self.text.push_str(document.string_value(id));
                }
                self.text.push_str("?>");
            }
            NodeKind::Root | NodeKind::Attribute => {}
        }
    }

    fn end_element(&mut self, id: NodeId) {
        if std::mem::take(&mut self.is_tag_open) {
            self.text.push_str("/>");
        } else {
            self.text.push_str("</");
            self.write_name(id);
            self.text.push('>');
        }
        self.is_after_text = false;
    }
}
