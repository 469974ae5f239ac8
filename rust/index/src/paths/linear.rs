//! Linear paths: location paths without predicates, as sequences of edge labels (Tian et al., section 3.2).
//!
//! `/a//b/@c` has four edges: the element `a`, a *gap* for the `//`, the element `b` and the attribute `c`. Only
//! downward steps have edges, so a path is cut off at a step such as `..`.

use sardonyx_query::ir::alternatives::shown;
use sardonyx_query::ir::cells::{Axis, NodeTest, Step};
use sardonyx_query::ir::symbols::{NameTest, Symbol, SymbolTable};
use smallvec::SmallVec;

/// The input that an edge of the path automaton consumes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[repr(u32)]
pub enum EdgeKind {
    /// A child element.
    Element = 0,
    /// An attribute, which ends the path.
    Attribute = 1,
    /// A text child, which ends the path.
    Text = 2,
    /// Zero or more levels of elements: the `//` between two steps.
    Gap = 3,
    /// A value computed at the current node, which ends the path.
    Computed = 4,
}

/// An edge label. The top two bits hold the kind, and the others hold the name test's symbol plus 1, or 0 for any name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, bytemuck::Pod, bytemuck::Zeroable)]
#[repr(transparent)]
pub struct Edge(u32);

const TEST_BITS: u32 = 30;

impl Edge {
    pub(crate) const GAP: Edge = Edge((EdgeKind::Gap as u32) << TEST_BITS);
    pub(crate) const TEXT: Edge = Edge((EdgeKind::Text as u32) << TEST_BITS);

    /// Creates an edge that tests for `symbol`, or accepts any name if that is `None`.
    pub fn new(kind: EdgeKind, symbol: Option<Symbol>) -> Edge {
        let test = symbol.map_or(0, |symbol| symbol + 1);
        debug_assert!(test < 1 << TEST_BITS);
        Edge((kind as u32) << TEST_BITS | test)
    }

    /// The edge to a computed value. These edges sort after all others.
    pub fn computed(number: u32) -> Edge {
        // A gap has no name test, so the gap's kind bits with a non-zero test are free for computed values.
        Edge((EdgeKind::Gap as u32) << TEST_BITS | (number + 1))
    }

    #[inline]
    pub fn kind(self) -> EdgeKind {
        match self.0 >> TEST_BITS {
            0 => EdgeKind::Element,
            1 => EdgeKind::Attribute,
            2 => EdgeKind::Text,
            _ if self == Edge::GAP => EdgeKind::Gap,
            _ => EdgeKind::Computed,
        }
    }

    pub(crate) fn computed_number(self) -> Option<u32> {
        (self.kind() == EdgeKind::Computed).then(|| (self.0 & ((1 << TEST_BITS) - 1)) - 1)
    }

    /// Whether every node that passes `other` also passes this edge.
    fn covers(self, other: Edge) -> bool {
        self == other || self.kind() == other.kind() && self.symbol().is_none()
    }

    /// The name test, or `None` for a wildcard, a text node or a gap.
    #[inline]
    pub fn symbol(self) -> Option<Symbol> {
        let test = self.0 & ((1 << TEST_BITS) - 1);
        test.checked_sub(1)
    }
}

/// Whether the existence of `path` implies the existence of `general`, from the same context node.
///
/// The pieces between the gaps of `general` are matched greedily. The earliest position is always the best, because
/// `path` may continue beyond the match.
pub(crate) fn implies(path: &[Edge], general: &[Edge]) -> bool {
    let mut rest = path;
    for (number, edges) in general.split(|edge| *edge == Edge::GAP).enumerate() {
        let fits = |from: &[Edge]| {
            from.len() >= edges.len() && edges.iter().zip(from).all(|(general, edge)| general.covers(*edge))
        };
        let last_start = if number == 0 { 0 } else { rest.len() };
        let Some(at) = (0..=last_start).find(|at| fits(&rest[*at..])) else { return false };
        rest = &rest[at + edges.len()..];
    }
    true
}

/// Longer paths are truncated, because patterns hold many copies of a path.
const MAX_EDGES: usize = 256;

/// The longest prefix of a location path that the automaton can follow, starting at the document node. The default
/// value selects the document node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LinearPath {
    pub edges: SmallVec<Edge, 12>,
    /// The path ends in `//`, whose edge is added together with the next step.
    has_pending_gap: bool,
    /// Whether a step could not be followed; the edges are then only a necessary condition.
    pub truncated: bool,
}

impl LinearPath {
    /// Appends a step, ignoring its predicates. A step that has no edge truncates the path, and all later steps are
    /// ignored.
    pub fn push(&mut self, step: &Step) {
        if self.truncated {
            return;
        }
        let at_leaf = self.edges.last().is_some_and(|edge| matches!(edge.kind(), EdgeKind::Attribute | EdgeKind::Text));
        let symbol = match step.test {
            NodeTest::Name(symbol) => Some(Some(symbol)),
            NodeTest::Any => Some(None),
            _ => None,
        };
        let edge = match (step.axis, step.test, symbol) {
            (Axis::SelfAxis, NodeTest::Node, _) => return,
            _ if at_leaf => None,
            (Axis::DescendantOrSelf, NodeTest::Node, _) => {
                self.has_pending_gap = true;
                return;
            }
            (Axis::Child, _, Some(symbol)) => Some(Edge::new(EdgeKind::Element, symbol)),
            (Axis::Descendant, _, Some(symbol)) => {
                self.has_pending_gap = true;
                Some(Edge::new(EdgeKind::Element, symbol))
            }
            (Axis::Attribute, _, Some(symbol)) => Some(Edge::new(EdgeKind::Attribute, symbol)),
            // Every attribute passes `@node()`.
            (Axis::Attribute, NodeTest::Node, _) => Some(Edge::new(EdgeKind::Attribute, None)),
            (Axis::Child, NodeTest::Text, _) => Some(Edge::TEXT),
            (Axis::Descendant, NodeTest::Text, _) => {
                self.has_pending_gap = true;
                Some(Edge::TEXT)
            }
            _ => None,
        };
        match edge.filter(|_| self.edges.len() < MAX_EDGES) {
            Some(edge) => {
                if std::mem::take(&mut self.has_pending_gap) {
                    self.edges.push(Edge::GAP);
                }
                self.edges.push(edge);
            }
            None => self.truncated = true,
        }
    }

    /// Whether the edges select exactly the nodes that the steps select.
    ///
    /// A truncated path is only a necessary condition. So is a path with a pending gap, since `/a//.` also selects text
    /// and comments.
    pub fn is_exact(&self) -> bool {
        !self.truncated && !self.has_pending_gap
    }

    /// Whether the path selects at most one node in any document: the document node or the document element.
    pub(crate) fn is_unique(&self) -> bool {
        match self.edges[..] {
            [] => true,
            [edge] => edge.kind() == EdgeKind::Element,
            _ => false,
        }
    }

    /// The exact path before the point of truncation, or `None` if a gap is pending there.
    pub fn followed(&self) -> Option<LinearPath> {
        (!self.has_pending_gap).then(|| self.prefix(self.edges.len()))
    }

    /// Prints the path with names of the form `Q{uri}local`.
    pub fn text(&self, symbols: &dyn SymbolTable) -> String {
        self.text_with(|symbol| match symbols.resolve(symbol) {
            NameTest::Expanded("", local) => local.to_owned(),
            NameTest::Expanded(uri, local) => format!("Q{{{}}}{local}", shown(uri)),
            NameTest::Local(local) => format!("*:{local}"),
            NameTest::Namespace(uri) => format!("Q{{{}}}*", shown(uri)),
        })
    }

    /// Prints the path with names in Clark notation: `{uri}local`, or `{*}local` for any namespace. A test for several
    /// namespaces has their list as its URI; see [`alternatives`](sardonyx_query::ir::alternatives).
    pub fn clark_text(&self, symbols: &dyn SymbolTable) -> String {
        self.text_with(|symbol| match symbols.resolve(symbol) {
            NameTest::Expanded("", local) => local.to_owned(),
            NameTest::Expanded(uri, local) => format!("{{{uri}}}{local}"),
            NameTest::Local(local) => format!("{{*}}{local}"),
            NameTest::Namespace(uri) => format!("{{{uri}}}*"),
        })
    }

    fn text_with(&self, name_of: impl Fn(Symbol) -> String) -> String {
        let mut text = String::new();
        let mut separator = "/";
        for edge in &self.edges {
            let name = edge.symbol().map_or_else(|| "*".to_owned(), &name_of);
            match edge.kind() {
                // No location path has an edge for a computed value.
                EdgeKind::Gap | EdgeKind::Computed => {
                    separator = "//";
                    continue;
                }
                EdgeKind::Element => text += &format!("{separator}{name}"),
                EdgeKind::Attribute => text += &format!("{separator}@{name}"),
                EdgeKind::Text => text += &format!("{separator}text()"),
            }
            separator = "/";
        }
        text
    }

    /// The number of edges other than gaps.
    pub fn step_count(&self) -> usize {
        self.edges.iter().filter(|edge| **edge != Edge::GAP).count()
    }

    pub fn prefix(&self, edges: usize) -> LinearPath {
        LinearPath { edges: self.edges[..edges].into(), has_pending_gap: false, truncated: false }
    }

    /// The number of steps with a name test.
    pub(crate) fn named_count(&self) -> usize {
        self.edges.iter().filter(|edge| edge.symbol().is_some()).count()
    }
}
