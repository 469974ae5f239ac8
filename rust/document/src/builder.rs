//! Builds the tree from events in document order.

use std::hash::BuildHasher;
use std::ops::Range;
use std::sync::LazyLock;

use foldhash::fast::RandomState;
use hashbrown::HashTable;

use super::scopes::{Lookup, Scope};
use super::tree::{Document, Name, Node, NodeId, NodeKind, XML_SCOPE, XML_URI, is_same};

/// Builds a [`Document`] from events in document order.
///
/// Names arrive resolved; well-formedness is the reader's duty. Consecutive text is merged, empty text makes no node.
#[derive(Debug)]
pub struct TreeBuilder {
    document: Document,
    /// The innermost open node, its scope and its depth.
    current: NodeId,
    scope: u32,
    depth: usize,
    /// The numbers of the first `hashed` names; the reader has its own table and never looks one up.
    name_ids: HashTable<u32>,
    hashed: usize,
    /// Seeded at random, so that names cannot be chosen to collide; nothing depends on the order of the table.
    hasher: RandomState,
    lookup: Lookup,
    /// Bytes of the text node that further text would be added to.
    open_text: usize,
    /// Bytes of text, counted once for each element around it.
    nested_text: u64,
    /// Bytes that the names take, and the nodes that they count as.
    name_bytes: usize,
    name_nodes: usize,
}

/// What a name takes besides its text, in all the tables of names, and what names may take without being counted.
const NAME_BYTES: usize = 256;
const FREE_NAME_BYTES: usize = 256 << 10;

/// Distinct names that most documents stay below.
const NAMES_EXPECTED: usize = 56;

static EMPTY_NAME: LazyLock<Name> = LazyLock::new(|| Name::new("", "", ""));

#[inline]
pub(super) fn name_bytes(name: &Name) -> usize {
    NAME_BYTES + name.prefix.len() + name.local.len() + name.uri.len()
}

impl Default for TreeBuilder {
    fn default() -> Self {
        Self::new(0)
    }
}

impl TreeBuilder {
    /// A builder for an input of about `input_bytes` bytes.
    pub fn new(input_bytes: usize) -> Self {
        let mut names = Vec::with_capacity(NAMES_EXPECTED);
        names.push(EMPTY_NAME.clone());
        Self::reusing(Document {
            nodes: Vec::with_capacity((input_bytes / 8).min(1 << 16) + 8),
            names,
            scopes: vec![Scope { parent: u32::MAX, depth: 0, prefix: "xml".into(), uri: XML_URI.into() }],
            text: String::with_capacity(input_bytes / 2),
            values: String::with_capacity(input_bytes / 4),
            now: 0,
            is_json: false,
        })
    }

    /// A builder that takes over the allocations of a document.
    #[inline]
    pub(super) fn reusing(mut document: Document) -> Self {
        document.names.truncate(1);
        document.scopes.truncate(1);
        document.text.clear();
        document.values.clear();
        document.nodes.clear();
        document.now = 0;
        document.is_json = false;
        document.nodes.push(Node {
            parent: 0,
            last: 0,
            name: 0,
            start: 0,
            end: 0,
            offset: 0,
            scope: XML_SCOPE,
            depth: 0,
            kind: NodeKind::Root,
            is_id: false,
        });
        TreeBuilder {
            document,
            current: 0,
            scope: XML_SCOPE,
            depth: 0,
            name_ids: HashTable::new(),
            hashed: 0,
            hasher: RandomState::default(),
            lookup: Lookup::default(),
            open_text: 0,
            nested_text: 0,
            name_bytes: 0,
            name_nodes: 0,
        }
    }

    /// The number of a name, adding it if new; a name that is there already costs no allocation.
    pub fn intern(&mut self, prefix: &str, local: &str, uri: &str) -> u32 {
        let hasher = &self.hasher;
        let names = &mut self.document.names;
        let hash_of = |name: &Name| hasher.hash_one((&*name.prefix, &*name.local, &*name.uri));
        for id in self.hashed..names.len() {
            self.name_ids.insert_unique(hash_of(&names[id]), id as u32, |id| hash_of(&names[*id as usize]));
        }
        self.hashed = names.len();
        let same = |id: &u32| {
            let name = &names[*id as usize];
            is_same(&name.local, local) && is_same(&name.prefix, prefix) && is_same(&name.uri, uri)
        };
        if let Some(id) = self.name_ids.find(hasher.hash_one((prefix, local, uri)), same) {
            return *id;
        }
        let name = Name::new(prefix, local, uri);
        self.push_name(name_bytes(&name), name)
    }

    /// Adds a name that the document does not have yet, with its [`name_bytes`].
    #[inline]
    pub(super) fn push_name(&mut self, bytes: usize, name: Name) -> u32 {
        self.set_name_bytes(self.name_bytes + bytes);
        self.document.names.push(name);
        (self.document.names.len() - 1) as u32
    }

    #[inline]
    fn set_name_bytes(&mut self, bytes: usize) {
        self.name_bytes = bytes;
        self.name_nodes = bytes.saturating_sub(FREE_NAME_BYTES) / size_of::<Node>();
    }

    /// The names so far.
    #[inline]
    pub fn names(&self) -> &[Name] {
        &self.document.names
    }

    /// The namespace scope of the innermost open element.
    #[inline]
    pub fn scope(&self) -> u32 {
        self.scope
    }

    /// Adds a declaration on top of `parent`; returns the new scope, to be given to [`Self::start_element`].
    pub fn declare(&mut self, parent: u32, prefix: &str, uri: &str) -> u32 {
        let depth = self.document.scopes.get(parent as usize).map_or(0, |parent| parent.depth + 1);
        self.document.scopes.push(Scope { parent, depth, prefix: prefix.into(), uri: uri.into() });
        (self.document.scopes.len() - 1) as u32
    }

    /// The URI bound to a prefix in a scope; `None` if unbound (an undeclared default namespace is `Some("")`).
    pub fn resolve(&self, scope: u32, prefix: &str) -> Option<&str> {
        match self.lookup.find(&self.document.scopes, scope, prefix) {
            Some(found) if !found.uri.is_empty() => Some(&found.uri),
            _ if prefix.is_empty() => Some(""),
            _ => None,
        }
    }

    /// Depth of the innermost open node (the document node: 0).
    #[inline]
    pub fn depth(&self) -> usize {
        self.depth
    }

    /// Bytes of the text node that further text would be added to, 0 if there is none.
    #[inline]
    pub fn open_text_bytes(&self) -> usize {
        self.open_text
    }

    /// Bytes of all text and of all values so far; each must stay below 4 GiB.
    #[inline]
    pub fn content_bytes(&self) -> (usize, usize) {
        (self.document.text.len(), self.document.values.len())
    }

    /// Bytes of text so far, counted once for each element around it: so long are the string-values of all elements.
    #[inline]
    pub fn nested_text_bytes(&self) -> u64 {
        self.nested_text
    }

    /// How many namespace declarations are in a scope.
    pub fn declaration_count(&self, scope: u32) -> usize {
        self.document.scopes.get(scope as usize).map_or(0, |scope| scope.depth as usize)
    }

    /// Number of nodes so far. Where there are thousands of different names, they count as nodes that take as much.
    #[inline]
    pub fn node_count(&self) -> usize {
        self.document.nodes.len() + self.name_nodes
    }

    /// The next child or attribute of the innermost open node.
    #[inline(always)]
    fn node(&self, kind: NodeKind, name: u32, value: Range<usize>, offset: usize) -> Node {
        Node {
            parent: self.current,
            last: self.document.nodes.len() as NodeId,
            name,
            start: value.start as u32,
            end: value.end as u32,
            offset: offset as u32,
            scope: self.scope,
            depth: (self.depth + 1) as u16,
            kind,
            is_id: false,
        }
    }

    #[inline(always)]
    fn push(&mut self, kind: NodeKind, name: u32, value: Range<usize>, offset: usize) -> NodeId {
        let node = self.node(kind, name, value, offset);
        self.document.nodes.push(node);
        node.last
    }

    /// Opens an element; its attributes must follow at once.
    #[inline(always)]
    pub fn start_element(&mut self, name: u32, scope: u32, offset: usize) -> NodeId {
        self.start_tag(0, name, scope, offset)
    }

    /// As [`Self::start_element`], and keeps the reader's number for the name as written. It lies in the node's `last`
    /// until the element is closed, so the reader needs no stack.
    #[inline(always)]
    pub(super) fn start_tag(&mut self, tag: u32, name: u32, scope: u32, offset: usize) -> NodeId {
        let start = self.document.text.len();
        let node = self.node(NodeKind::Element, name, start..start, offset);
        self.document.nodes.push(Node { last: tag, scope, ..node });
        (self.current, self.scope, self.depth, self.open_text) = (node.last, scope, self.depth + 1, 0);
        node.last
    }

    /// The `tag` of the innermost open element, or 0 outside the document element.
    #[inline(always)]
    pub(super) fn open_tag(&self) -> u32 {
        self.document.nodes[self.current as usize].last
    }

    /// Adds an attribute to the element just opened.
    pub fn attribute(&mut self, name: u32, value: &str, is_id: bool, offset: usize) -> NodeId {
        let start = self.document.values.len();
        self.document.values.push_str(value);
        let id = self.commit_attribute(name, start, offset);
        self.document.nodes[id as usize].is_id = is_id;
        id
    }

    /// Takes back the element just opened with its attributes, and the names that came with them: whether there were any.
    #[cold]
    pub(super) fn cancel_element(&mut self, names: usize, values: usize) -> bool {
        let element = self.current as usize;
        self.end_element();
        self.document.nodes.truncate(element);
        self.document.values.truncate(values);
        let added: usize = self.document.names.drain(names..).map(|name| name_bytes(&name)).sum();
        self.set_name_bytes(self.name_bytes - added);
        added > 0
    }

    /// All values. What the caller appends, it must commit or cancel.
    #[inline]
    pub(super) fn values_mut(&mut self) -> &mut String {
        &mut self.document.values
    }

    /// Adds an attribute whose value was appended from `start` on.
    #[inline(always)]
    pub(super) fn commit_attribute(&mut self, name: u32, start: usize, offset: usize) -> NodeId {
        self.push(NodeKind::Attribute, name, start..self.document.values.len(), offset)
    }

    /// Closes the innermost element.
    #[inline(always)]
    pub fn end_element(&mut self) {
        self.open_text = 0;
        let nodes = &mut self.document.nodes[..];
        let last = (nodes.len() - 1) as NodeId;
        let node = &mut nodes[self.current as usize];
        (node.last, node.end) = (last, self.document.text.len() as u32);
        self.current = node.parent;
        self.scope = nodes[self.current as usize].scope;
        self.depth = self.depth.saturating_sub(1);
    }

    /// Adds character data; runs next to each other become one text node.
    pub fn text(&mut self, value: &str, offset: usize) {
        let start = self.document.text.len();
        self.document.text.push_str(value);
        self.commit_text(start, offset);
    }

    /// All character data. What the caller appends, it must commit or truncate.
    #[inline]
    pub(super) fn text_mut(&mut self) -> &mut String {
        &mut self.document.text
    }

    /// Whether committing the text from `start` on stays within the limits of one node and of all string-values.
    #[inline(always)]
    pub(super) fn text_fits(&self, start: usize, node_bytes: usize, nested_bytes: usize) -> bool {
        let end = self.document.text.len();
        self.open_text + (end - start) <= node_bytes
            && self.nested_text + ((end - start) * self.depth) as u64 <= nested_bytes as u64
            && end | self.document.values.len() <= u32::MAX as usize
    }

    /// Makes the text from `start` on part of the tree.
    #[inline(always)]
    pub(super) fn commit_text(&mut self, start: usize, offset: usize) {
        let end = self.document.text.len();
        if self.open_text > 0 {
            let last = self.document.nodes.len() - 1;
            self.document.nodes[last].end = end as u32;
            self.open_text += end - start;
            self.nested_text += ((end - start) * self.depth) as u64;
        } else if end > start {
            self.commit_text_node(start, end - start, offset);
        }
    }

    /// As [`Self::commit_text`], for `len` bytes, at least one, that do not follow other text.
    #[inline(always)]
    pub(super) fn commit_text_node(&mut self, start: usize, len: usize, offset: usize) {
        self.nested_text += (len * self.depth) as u64;
        self.open_text = len;
        self.push(NodeKind::Text, 0, start..start + len, offset);
    }

    /// Adds a comment.
    pub fn comment(&mut self, value: &str, offset: usize) {
        self.leaf(NodeKind::Comment, 0, value, offset);
    }

    /// Adds a processing instruction; `target` is an interned name without prefix or URI.
    pub fn processing_instruction(&mut self, target: u32, value: &str, offset: usize) {
        self.leaf(NodeKind::ProcessingInstruction, target, value, offset);
    }

    fn leaf(&mut self, kind: NodeKind, name: u32, value: &str, offset: usize) {
        self.open_text = 0;
        let start = self.document.values.len();
        self.document.values.push_str(value);
        self.push(kind, name, start..self.document.values.len(), offset);
    }

    /// Ends the document.
    #[inline]
    pub fn finish(mut self) -> Document {
        for _ in 0..=self.depth {
            self.end_element();
        }
        self.document
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn string_values_are_slices_in_document_order() {
        let mut builder = TreeBuilder::default();
        let scope = builder.scope();
        let (a, b, k) = (builder.intern("", "a", ""), builder.intern("", "b", ""), builder.intern("", "k", ""));
        builder.start_element(a, scope, 0);
        builder.attribute(k, "1", false, 3);
        builder.text("x", 5);
        builder.start_element(b, scope, 6);
        builder.text("y", 9);
        builder.text("z", 10);
        builder.end_element();
        builder.comment("no", 14);
        builder.text("w", 20);
        builder.end_element();
        let document = builder.finish();
        assert_eq!(document.string_value(0), "xyzw");
        assert_eq!(document.string_value(1), "xyzw");
        assert_eq!(document.string_value(2), "1");
        assert_eq!(document.string_value(4), "yz");
        assert_eq!(document.children(1).collect::<Vec<_>>(), [3, 4, 6, 7]);
        assert_eq!(document.attributes(1).collect::<Vec<_>>(), [2]);
        assert_eq!(document.node(1).last, 7);
    }
}
