//! The flat document tree.
//!
//! One array of fixed-size nodes in pre-order; all text content lies in one string in document order, so that the
//! string-value of an element is a slice of it (attribute values, comments and processing instructions lie in a
//! second string, since they are not part of any element's string-value).

use std::sync::Arc;

use super::scopes::Scope;

/// A node's pre-order number; the document node is 0.
pub type NodeId = u32;

/// What a node is (XPath 1.0 §5; namespace nodes are not stored, see [`Document::scopes`]).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[repr(u8)]
pub enum NodeKind {
    /// The document node.
    Root,
    /// An element.
    Element,
    /// An attribute (never a namespace declaration).
    Attribute,
    /// A maximal run of character data, never empty.
    Text,
    /// A comment.
    Comment,
    /// A processing instruction; its name is its target.
    ProcessingInstruction,
}

/// One node, 32 bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Node {
    /// Parent; the document node is its own parent.
    pub parent: NodeId,
    /// Largest id inside this node's subtree, attributes included (itself if empty).
    pub last: NodeId,
    /// Index into [`Document::names`]; 0 (the empty name) for nodes without a name.
    pub name: u32,
    /// Start of the string-value, in the text string (root, element, text) or the value string (others).
    pub start: u32,
    /// End of the string-value.
    pub end: u32,
    /// Byte offset in the decoded input where the node's markup or text starts; in JSON, where its value starts.
    pub offset: u32,
    /// Namespace scope of an element: index into the scopes; its parent element's for other nodes.
    pub scope: u32,
    /// Depth; the document node has 0.
    pub depth: u16,
    /// Kind.
    pub kind: NodeKind,
    /// Whether a DTD declared this attribute to be of type ID.
    pub is_id: bool,
}

/// A qualified name as it occurs in the document; copies share its parts.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Name(Arc<NameParts>);

/// What a [`Name`] consists of.
#[derive(Debug, PartialEq, Eq, Hash)]
pub struct NameParts {
    /// Prefix as written, empty if none.
    pub prefix: Box<str>,
    /// Local part.
    pub local: Box<str>,
    /// Namespace URI, empty if in no namespace.
    pub uri: Box<str>,
}

impl std::ops::Deref for Name {
    type Target = NameParts;

    #[inline]
    fn deref(&self) -> &NameParts {
        &self.0
    }
}

impl Name {
    /// A name of these parts.
    pub fn new(prefix: &str, local: &str, uri: &str) -> Name {
        Name(Arc::new(NameParts { prefix: prefix.into(), local: local.into(), uri: uri.into() }))
    }

    /// The name as written: `prefix:local` or `local`.
    pub fn qualified(&self) -> String {
        if self.prefix.is_empty() { self.local.to_string() } else { [&*self.prefix, ":", &*self.local].concat() }
    }

    /// Whether one is a copy of the other; equal names need not be.
    #[inline]
    pub fn is_copy_of(&self, other: &Name) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    /// Where its parts are, which is different for names that are no copies.
    #[inline]
    pub fn address(&self) -> usize {
        Arc::as_ptr(&self.0).addr()
    }
}

/// Equality of texts many of which are empty: vectorised comparisons of nothing, where no memory is, take a hundred
/// cycles.
#[inline]
pub fn is_same(a: &str, b: &str) -> bool {
    a.len() == b.len() && (a.is_empty() || a == b)
}

/// The scope that holds only the predeclared `xml` prefix.
pub(super) const XML_SCOPE: u32 = 0;
/// URI bound to the prefix `xml`.
pub const XML_URI: &str = "http://www.w3.org/XML/1998/namespace";
/// URI bound to the prefix `xmlns`.
pub const XMLNS_URI: &str = "http://www.w3.org/2000/xmlns/";

/// A parsed document: flat, owned and read-only.
///
/// Nodes are addressed by [`NodeId`], from the document node 0. A document borrows nothing from its input, and threads may
/// share it. [`parse`](crate::parse) makes one.
///
/// ```
/// let document = sardonyx_document::parse_str("<a>x<b>y</b></a>", &Default::default()).unwrap();
/// let a = document.root_element();
/// assert_eq!(document.string_value(a), "xy");
/// assert_eq!(document.children(a).count(), 2);
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Document {
    pub(super) nodes: Vec<Node>,
    pub(super) names: Vec<Name>,
    pub(super) scopes: Vec<Scope>,
    pub(super) text: String,
    pub(super) values: String,
    pub(super) now: i64,
    pub(super) is_json: bool,
}

impl Document {
    /// What `current-dateTime()` is for this document: its arrival, in microseconds since 1970, UTC.
    ///
    /// The core reads no clock: it is 0 until [`Self::set_now`] is called.
    #[inline]
    pub fn now(&self) -> i64 {
        self.now
    }

    /// Sets [`Self::now`].
    #[inline]
    pub fn set_now(&mut self, microseconds: i64) {
        self.now = microseconds;
    }

    /// Whether the tree was read from JSON.
    #[inline]
    pub fn is_json(&self) -> bool {
        self.is_json
    }

    /// All nodes in document order.
    #[inline]
    pub fn nodes(&self) -> &[Node] {
        &self.nodes
    }

    /// One node.
    #[inline]
    pub fn node(&self, id: NodeId) -> &Node {
        &self.nodes[id as usize]
    }

    /// Number of nodes, the document node included.
    #[allow(clippy::len_without_is_empty)] // never empty: the document node is always there
    #[inline]
    pub fn len(&self) -> usize {
        self.nodes.len()
    }

    /// The distinct names of the document; number 0 is the empty name.
    #[inline]
    pub fn names(&self) -> &[Name] {
        &self.names
    }

    /// The name of a node, the empty name if it has none.
    #[inline]
    pub fn name(&self, id: NodeId) -> &Name {
        &self.names[self.node(id).name as usize]
    }

    /// The string-value of a node (XPath 1.0 §5), without copying.
    #[inline]
    pub fn string_value(&self, id: NodeId) -> &str {
        let node = self.node(id);
        let source = match node.kind {
            NodeKind::Root | NodeKind::Element | NodeKind::Text => &self.text,
            NodeKind::Attribute | NodeKind::Comment | NodeKind::ProcessingInstruction => &self.values,
        };
        &source[node.start as usize..node.end as usize]
    }

    /// Bytes that start with the string-value of a node, and the length of that value. The bytes after it belong to
    /// other nodes, and let the caller read blocks of a fixed size.
    #[inline]
    pub fn padded_value(&self, id: NodeId) -> (&[u8], usize) {
        let node = self.node(id);
        // A `match` would become a table in memory.
        let text_kinds = 1u32 << NodeKind::Root as u8 | 1 << NodeKind::Element as u8 | 1 << NodeKind::Text as u8;
        let source = std::hint::select_unpredictable(text_kinds >> node.kind as u8 & 1 != 0, &self.text, &self.values);
        (&source.as_bytes()[node.start as usize..], (node.end - node.start) as usize)
    }

    /// The bytes of [`Self::string_value`], which need no test for character boundaries.
    #[inline]
    pub fn value_bytes(&self, id: NodeId) -> &[u8] {
        let (padded, length) = self.padded_value(id);
        &padded[..length]
    }

    /// The namespace declarations in scope at a node, nearest first; shadowed ones come again further out.
    #[inline]
    pub fn scopes(&self, id: NodeId) -> impl Iterator<Item = &Scope> {
        let mut at = self.node(id).scope;
        std::iter::from_fn(move || {
            let scope = self.scopes.get(at as usize)?;
            at = scope.parent;
            Some(scope)
        })
    }

    /// How many declarations [`Self::scopes`] gives.
    #[inline]
    pub fn scope_count(&self, id: NodeId) -> usize {
        self.scopes.get(self.node(id).scope as usize).map_or(0, |scope| scope.depth as usize + 1)
    }

    /// Whether no namespace but `xml` is in scope at an element and no element inside declares one.
    #[inline]
    pub fn is_without_namespaces(&self, id: NodeId) -> bool {
        self.scopes.len() == 1
            || self.nodes[id as usize..=self.node(id).last as usize].iter().all(|node| node.scope == XML_SCOPE)
    }

    /// The namespaces in scope at a node as `(prefix, uri)`, sorted by prefix, `xml` included.
    pub fn namespaces(&self, id: NodeId) -> Vec<(&str, &str)> {
        let mut found: Vec<(&str, &str)> = self.scopes(id).map(|scope| (&*scope.prefix, &*scope.uri)).collect();
        // The nearest stays the first of each prefix.
        found.sort_by(|a, b| a.0.cmp(b.0));
        found.dedup_by(|further, nearest| further.0 == nearest.0);
        found.retain(|(_, uri)| !uri.is_empty());
        found
    }

    /// Children of a node (attributes are not children), in document order.
    #[inline]
    pub fn children(&self, id: NodeId) -> impl Iterator<Item = NodeId> {
        let last = self.node(id).last;
        let mut next = id + 1;
        std::iter::from_fn(move || {
            while next <= last {
                let at = next;
                next = self.node(at).last + 1;
                if self.node(at).kind != NodeKind::Attribute {
                    return Some(at);
                }
            }
            None
        })
    }

    /// Attributes of a node in the order written (defaulted ones last).
    #[inline]
    pub fn attributes(&self, id: NodeId) -> impl Iterator<Item = NodeId> {
        let last = self.node(id).last;
        (id + 1..=last).take_while(move |at| self.node(*at).kind == NodeKind::Attribute)
    }

    /// The document element.
    #[inline]
    pub fn root_element(&self) -> NodeId {
        self.children(0).find(|id| self.node(*id).kind == NodeKind::Element).unwrap_or(0)
    }

    /// Bytes that the tree holds in memory.
    pub fn memory_bytes(&self) -> usize {
        self.nodes.capacity() * size_of::<Node>() + self.text.capacity() + self.values.capacity()
    }

    /// Bytes that a copy of the tree takes: room to grow is not copied.
    pub fn copy_bytes(&self) -> usize {
        self.nodes.len() * size_of::<Node>() + self.text.len() + self.values.len()
    }
}
