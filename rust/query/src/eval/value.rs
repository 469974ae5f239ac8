//! Nodes and values that evaluation works on.

use crate::library::xpath1_number;
use crate::library::{Atomic, Item, Sequence, Text};
use hashbrown::HashSet;
use sardonyx_document::{Document, NodeId};
use smallvec::SmallVec;
use std::cell::OnceCell;
use std::ops::Deref;
use std::rc::Rc;

/// A node of a document, namespace nodes included; ordered by document order.
///
/// Namespace nodes are not in the tree. One is named by its element and its number among the namespaces in scope
/// there, sorted by prefix: it comes after its element and before the element's attributes, and equal element and
/// prefix are one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeRef {
    id: NodeId,
    namespace: u32,
}

impl NodeRef {
    /// The document node.
    pub const ROOT: NodeRef = NodeRef::tree(0);

    /// A node of the tree.
    #[inline]
    pub const fn tree(id: NodeId) -> Self {
        NodeRef { id, namespace: 0 }
    }

    /// The namespace node number `number` of an element.
    pub(crate) const fn namespace(element: NodeId, number: u32) -> Self {
        NodeRef { id: element, namespace: number + 1 }
    }

    /// Stands for a context item that is no node, by its place among those of an evaluation.
    pub(super) const fn item(number: usize) -> Self {
        NodeRef { id: number as NodeId, namespace: u32::MAX }
    }

    #[inline]
    pub(super) fn item_number(self) -> Option<usize> {
        (self.namespace == u32::MAX).then_some(self.id as usize)
    }

    #[inline]
    pub(super) fn is_in_tree(self) -> bool {
        self.namespace == 0
    }

    /// Its number in the tree; for a namespace node, its element's.
    #[inline]
    pub const fn id(self) -> NodeId {
        self.id
    }

    /// For a namespace node, its number among [`Document::namespaces`](sardonyx_document::Document::namespaces).
    #[inline]
    pub fn namespace_number(self) -> Option<usize> {
        self.namespace.checked_sub(1).map(|number| number as usize)
    }

    /// Whether it is a namespace node.
    #[inline]
    pub const fn is_namespace(self) -> bool {
        self.namespace != 0
    }
}

/// The value of an expression.
#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    /// Nodes in document order, each once.
    Nodes(Vec<NodeRef>),
    /// A string.
    String(String),
    /// A number.
    Number(f64),
    /// A truth value.
    Boolean(bool),
}

/// A value as the index looks it up.
#[derive(Debug)]
pub enum Computed<'d> {
    /// A number.
    Number(f64),
    /// A string, or the strings among the atomised items of a sequence.
    Texts(SmallVec<[Text<'d>; 1]>),
}

impl Value {
    /// A sequence of XPath 3.1: its nodes if it has nothing else, a single number or truth value as such, and otherwise
    /// the strings of its items with spaces between them.
    pub(super) fn of_items(items: &[Item<'_>], document: &Document) -> Value {
        let text = |item: &Item<'_>| match item {
            Item::Atomic(value) => value.to_text().as_str().to_owned(),
            Item::Node(node) => document.string_value(*node).to_owned(),
            Item::Constructed(fragment) => fragment.text(document),
        };
        match (super::typed::nodes_of(items), items) {
            (Some(nodes), _) => Value::Nodes(nodes.into_vec()),
            (_, [Item::Atomic(Atomic::Boolean(value))]) => Value::Boolean(*value),
            (_, [Item::Atomic(value)]) if value.is_numeric() => Value::Number(value.to_double().unwrap_or(f64::NAN)),
            _ => Value::String(items.iter().map(text).collect::<Vec<_>>().join(" ")),
        }
    }

    /// `boolean()` of the value (§4.3).
    #[inline]
    pub fn to_boolean(&self) -> bool {
        match self {
            Value::Nodes(nodes) => !nodes.is_empty(),
            Value::String(text) => !text.is_empty(),
            Value::Number(number) => number_is_true(*number),
            Value::Boolean(value) => *value,
        }
    }

    /// The string of a value that is not a node-set; `None` for a node-set, whose string lies in the document.
    pub fn to_text(&self) -> Option<String> {
        match self {
            Value::Nodes(_) => None,
            Value::String(text) => Some(text.clone()),
            Value::Number(value) => Some(xpath1_number::to_string(*value)),
            Value::Boolean(value) => Some(value.to_string()),
        }
    }
}

pub(super) fn number_is_true(number: f64) -> bool {
    number != 0.0 && !number.is_nan()
}

/// Nodes; most steps select few.
pub(super) type NodeList = SmallVec<[NodeRef; 4]>;

/// A node-set that does not depend on the context, with what comparisons derive from it.
#[derive(Debug)]
pub(super) struct Closed<'r> {
    pub(super) nodes: NodeList,
    /// Its distinct string-values.
    pub(super) strings: OnceCell<HashSet<&'r str, foldhash::fast::FixedState>>,
    /// Its least and greatest number; `None` if no string-value is a number.
    pub(super) range: OnceCell<Option<(f64, f64)>>,
    /// Its nodes by parent, the most numerous siblings first.
    pub(super) siblings: OnceCell<Vec<NodeList>>,
}

/// A node-set during evaluation.
#[derive(Debug)]
pub(super) enum Nodes<'r> {
    Own(NodeList),
    Shared(Rc<Closed<'r>>),
}

impl Deref for Nodes<'_> {
    type Target = [NodeRef];
    fn deref(&self) -> &[NodeRef] {
        match self {
            Nodes::Own(nodes) => nodes,
            Nodes::Shared(closed) => &closed.nodes,
        }
    }
}

impl<'r> Nodes<'r> {
    #[inline]
    pub(super) fn into_own(self) -> NodeList {
        match self {
            Nodes::Own(nodes) => nodes,
            Nodes::Shared(closed) => NodeList::from_slice(&closed.nodes),
        }
    }

    pub(super) fn into_shared(self) -> Rc<Closed<'r>> {
        match self {
            Nodes::Own(nodes) => {
                Rc::new(Closed { nodes, strings: OnceCell::new(), range: OnceCell::new(), siblings: OnceCell::new() })
            }
            Nodes::Shared(closed) => closed,
        }
    }
}

/// A sequence during evaluation.
pub(super) enum Items<'d> {
    Own(Sequence<'d>),
    Shared(Rc<Sequence<'d>>),
}

impl<'d> Deref for Items<'d> {
    type Target = [Item<'d>];

    #[inline]
    fn deref(&self) -> &[Item<'d>] {
        match self {
            Items::Own(items) => items,
            Items::Shared(items) => items,
        }
    }
}
