//! Nodes and values that evaluation works on.

use crate::library::xpath1_number;
use crate::library::{Atomic, Item, Sequence, Text};
use hashbrown::HashSet;
use sardonyx_document::{Document, NodeId};
use smallvec::SmallVec;
use std::cell::{Cell, OnceCell};
use std::ops::{Deref, Range};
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
    Texts(SmallVec<Text<'d>, 1>),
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
pub(super) type NodeList = SmallVec<NodeRef, 4>;

/// Shorter sequences are copied and scanned.
pub(super) const LONG: usize = 32;

/// A node-set that is asked for again, with what comparisons derive from it.
#[derive(Debug)]
pub(super) struct Closed<'r> {
    pub(super) nodes: NodeList,
    /// See [`Whole::identity`].
    identity: Cell<u64>,
    /// Whether its nodes are in the tree, and none lies in another.
    pub(super) is_flat: OnceCell<bool>,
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
    Part(Rc<Closed<'r>>, Range<usize>),
}

impl Deref for Nodes<'_> {
    type Target = [NodeRef];
    fn deref(&self) -> &[NodeRef] {
        match self {
            Nodes::Own(nodes) => nodes,
            Nodes::Shared(closed) => &closed.nodes,
            Nodes::Part(closed, range) => &closed.nodes[range.clone()],
        }
    }
}

impl<'r> Nodes<'r> {
    #[inline]
    pub(super) fn into_own(self) -> NodeList {
        match self {
            Nodes::Own(nodes) => nodes,
            shared => NodeList::from(&shared[..]),
        }
    }

    pub(super) fn into_shared(self) -> Rc<Closed<'r>> {
        match self {
            Nodes::Shared(closed) => closed,
            nodes => Rc::new(Closed {
                nodes: nodes.into_own(),
                identity: Cell::new(0),
                is_flat: OnceCell::new(),
                strings: OnceCell::new(),
                range: OnceCell::new(),
                siblings: OnceCell::new(),
            }),
        }
    }

    /// The nodes at some places.
    pub(super) fn part(&self, places: Range<usize>) -> Nodes<'r> {
        match self {
            Nodes::Own(nodes) => Nodes::Own(nodes[places].into()),
            Nodes::Shared(closed) => Nodes::Part(closed.clone(), places),
            Nodes::Part(closed, own) => Nodes::Part(closed.clone(), own.start + places.start..own.start + places.end),
        }
    }

    /// As [`Self::part`], but a shared node-set keeps its identity if no node is dropped.
    pub(super) fn narrowed(&self, places: Range<usize>) -> Nodes<'r> {
        match self {
            Nodes::Shared(closed) if places.len() == self.len() => Nodes::Shared(closed.clone()),
            _ => self.part(places),
        }
    }

    /// A part with the few nodes that follow it in the whole, as in `preceding-sibling::l | .`; `None` for other nodes.
    #[inline]
    pub(super) fn followed_by(&self, more: &[NodeRef]) -> Option<Nodes<'r>> {
        let Nodes::Part(closed, own) = self else { return None };
        let is_next = more.len() < LONG && closed.nodes[own.end..].starts_with(more);
        is_next.then(|| Nodes::Part(closed.clone(), own.start..own.end + more.len()))
    }

    /// Itself, if it is long and shared.
    #[inline]
    pub(super) fn whole(&self) -> Option<Whole<'_, 'r>> {
        match self {
            Nodes::Shared(closed) if closed.nodes.len() >= LONG => Some(Whole::Nodes(closed)),
            _ => None,
        }
    }

    /// The same if it may be a part.
    #[inline]
    pub(super) fn long(&self) -> Option<Long<'_, 'r>> {
        match self {
            Nodes::Part(closed, range) if range.len() >= LONG => {
                Some(Long { whole: Whole::Nodes(closed), range: range.clone() })
            }
            _ => self.whole().map(Whole::long),
        }
    }
}

/// A sequence that is read again.
#[derive(Debug)]
pub struct SharedItems<'d> {
    pub(super) items: Sequence<'d>,
    /// Whether they are nodes in document order, each once.
    is_ordered: OnceCell<bool>,
    /// See [`Whole::identity`].
    identity: Cell<u64>,
}

/// A sequence during evaluation.
#[derive(Clone, Debug)]
pub enum Items<'d> {
    /// One that was just computed.
    Own(Sequence<'d>),
    /// One that is memoised, or the long value of a variable.
    Shared(Rc<SharedItems<'d>>),
    /// Consecutive items of a shared one.
    Part(Rc<SharedItems<'d>>, Range<usize>),
}

impl<'d> Deref for Items<'d> {
    type Target = [Item<'d>];

    #[inline]
    fn deref(&self) -> &[Item<'d>] {
        match self {
            Items::Own(items) => items,
            Items::Shared(shared) => &shared.items,
            Items::Part(shared, range) => &shared.items[range.clone()],
        }
    }
}

impl<'d> Items<'d> {
    #[inline]
    pub(super) fn into_own(self) -> Sequence<'d> {
        match self {
            Items::Own(items) => items,
            shared => shared.iter().cloned().collect(),
        }
    }

    pub(super) fn into_shared(self) -> Rc<SharedItems<'d>> {
        match self {
            Items::Shared(shared) => shared,
            items => {
                Rc::new(SharedItems { items: items.into_own(), is_ordered: OnceCell::new(), identity: Cell::new(0) })
            }
        }
    }

    /// As the value of a variable: cheap to clone.
    #[inline]
    pub(super) fn bound(self) -> Items<'d> {
        if matches!(&self, Items::Own(items) if items.len() >= LONG) { Items::Shared(self.into_shared()) } else { self }
    }

    /// The items at some places.
    pub(super) fn part(&self, places: Range<usize>) -> Items<'d> {
        match self {
            Items::Own(items) => Items::Own(items[places].iter().cloned().collect()),
            Items::Shared(shared) => Items::Part(shared.clone(), places),
            Items::Part(shared, own) => Items::Part(shared.clone(), own.start + places.start..own.start + places.end),
        }
    }

    /// As [`Nodes::followed_by`]. Any part may follow an empty sequence.
    #[inline]
    pub(super) fn followed_by(&self, more: &Items<'d>) -> Option<Items<'d>> {
        let Items::Part(shared, own) = self else {
            return (self.is_empty() && matches!(more, Items::Part(..))).then(|| more.clone());
        };
        let next = shared.items[own.end..].get(..more.len()).filter(|next| next.len() < LONG)?;
        let is_same = |pair| matches!(pair, (&Item::Node(a), &Item::Node(b)) if a == b);
        next.iter().zip(more.iter()).all(is_same).then(|| Items::Part(shared.clone(), own.start..own.end + more.len()))
    }

    /// Itself, if it is long and shared.
    #[inline]
    pub(super) fn whole(&self) -> Option<Whole<'_, 'd>> {
        match self {
            Items::Shared(shared) if shared.items.len() >= LONG => Some(Whole::Items(shared)),
            _ => None,
        }
    }

    /// The same if it may be a part.
    #[inline]
    pub(super) fn long(&self) -> Option<Long<'_, 'd>> {
        match self {
            Items::Part(shared, range) if range.len() >= LONG => {
                Some(Long { whole: Whole::Items(shared), range: range.clone() })
            }
            _ => self.whole().map(Whole::long),
        }
    }

    /// Whether [`Evaluator::candidates`](super::Evaluator::candidates) may leave items out.
    #[inline]
    pub fn is_indexable(&self) -> bool {
        self.long().is_some()
    }
}

/// A long sequence that is shared.
#[derive(Clone, Copy)]
pub(super) enum Whole<'l, 'd> {
    Nodes(&'l Closed<'d>),
    Items(&'l SharedItems<'d>),
}

/// Many consecutive items of a shared sequence.
#[derive(Clone)]
pub(super) struct Long<'l, 'd> {
    pub(super) whole: Whole<'l, 'd>,
    pub(super) range: Range<usize>,
}

impl<'l, 'd> Whole<'l, 'd> {
    /// The number under which values that are derived from it are kept; 0 until one is asked for.
    pub(super) fn identity(self) -> &'l Cell<u64> {
        match self {
            Whole::Nodes(closed) => &closed.identity,
            Whole::Items(shared) => &shared.identity,
        }
    }

    pub(super) fn len(self) -> usize {
        match self {
            Whole::Nodes(closed) => closed.nodes.len(),
            Whole::Items(shared) => shared.items.len(),
        }
    }

    /// Whether the items are distinct nodes in document order.
    pub(super) fn is_in_document_order(self) -> bool {
        let Whole::Items(shared) = self else { return true };
        let is_before = |a: &Item<'_>, b: &Item<'_>| matches!((a, b), (Item::Node(a), Item::Node(b)) if a < b);
        *shared.is_ordered.get_or_init(|| shared.items.is_sorted_by(is_before))
    }

    pub(super) fn item(self, place: usize) -> Item<'d> {
        match self {
            Whole::Nodes(closed) => Item::Node(closed.nodes[place].id()),
            Whole::Items(shared) => shared.items[place].clone(),
        }
    }

    pub(super) fn long(self) -> Long<'l, 'd> {
        Long { whole: self, range: 0..self.len() }
    }
}
