//! Linear paths: what shared path matching understands.

use sardonyx_query::ir::alternatives::shown;
use sardonyx_query::ir::cells::{Axis, NodeTest, Step};
use sardonyx_query::ir::symbols::{NameTest, Symbol, SymbolTable};
use smallvec::SmallVec;

/// What one edge of the path automaton consumes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[repr(u32)]
pub enum EdgeKind {
    /// One element, a child.
    Element = 0,
    /// One attribute of the current element; always last.
    Attribute = 1,
    /// One text node child; always last.
    Text = 2,
    /// Any number of elements, none included: the `//` between two steps.
    Gap = 3,
    /// A value that is computed at the current node; always last.
    Computed = 4,
}

/// An edge label in four bytes: kind and name test.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, bytemuck::Pod, bytemuck::Zeroable)]
#[repr(transparent)]
pub struct Edge(u32);

const TEST_BITS: u32 = 30;

impl Edge {
    /// The gap edge.
    pub const GAP: Edge = Edge((EdgeKind::Gap as u32) << TEST_BITS);
    /// Any text node.
    pub const TEXT: Edge = Edge((EdgeKind::Text as u32) << TEST_BITS);

    /// An edge whose test is a symbol, or any name.
    pub fn new(kind: EdgeKind, symbol: Option<Symbol>) -> Edge {
        let test = symbol.map_or(0, |symbol| symbol + 1);
        debug_assert!(test < 1 << TEST_BITS);
        Edge((kind as u32) << TEST_BITS | test)
    }

    /// A computed value of this number. Of all edges these come last.
    pub fn computed(number: u32) -> Edge {
        // A gap has no test, so that its kind serves both.
        Edge((EdgeKind::Gap as u32) << TEST_BITS | (number + 1))
    }

    /// What it consumes.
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

    /// The number of its computed value, if it is one.
    pub fn computed_number(self) -> Option<u32> {
        (self.kind() == EdgeKind::Computed).then(|| (self.0 & ((1 << TEST_BITS) - 1)) - 1)
    }

    /// Whether everything that passes the other edge passes this one.
    fn covers(self, other: Edge) -> bool {
        self == other || self.kind() == other.kind() && self.symbol().is_none()
    }

    /// Its name test; `None` for any name (and for text and gaps).
    #[inline]
    pub fn symbol(self) -> Option<Symbol> {
        let test = self.0 & ((1 << TEST_BITS) - 1);
        test.checked_sub(1)
    }
}

/// Whether a node behind `path` is there only if a node behind `general` is, from the same node on.
///
/// Between two gaps, the earliest place where the edges fit is the best one, because `path` may go on behind them.
pub fn implies(path: &[Edge], general: &[Edge]) -> bool {
    let mut rest = path;
    for (number, edges) in general.split(|edge| *edge == Edge::GAP).enumerate() {
        let fits = |from: &[Edge]| {
            from.len() >= edges.len() && edges.iter().zip(from).all(|(general, edge)| general.covers(*edge))
        };
        let places = if number == 0 { 0 } else { rest.len() };
        let Some(at) = (0..=places).find(|at| fits(&rest[*at..])) else { return false };
        rest = &rest[at + edges.len()..];
    }
    true
}

/// Most edges of a path: what is longer is followed so far. Copies of paths take memory.
const MAX_EDGES: usize = 256;

/// A path without branches: the longest beginning of a location path that the automaton can follow.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LinearPath {
    /// Edges from the document node on.
    pub edges: SmallVec<[Edge; 12]>,
    /// Whether the path ends in a pending gap (`a//`), waiting for the next step.
    gap: bool,
    /// Whether a step could not be followed; the edges are then only a necessary condition.
    pub truncated: bool,
}

impl LinearPath {
    /// Appends a step (its predicates are not looked at). Does nothing once truncated.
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
                self.gap = true;
                return;
            }
            (Axis::Child, _, Some(symbol)) => Some(Edge::new(EdgeKind::Element, symbol)),
            (Axis::Descendant, _, Some(symbol)) => {
                self.gap = true;
                Some(Edge::new(EdgeKind::Element, symbol))
            }
            (Axis::Attribute, _, Some(symbol)) => Some(Edge::new(EdgeKind::Attribute, symbol)),
            // Every attribute passes `@node()`.
            (Axis::Attribute, NodeTest::Node, _) => Some(Edge::new(EdgeKind::Attribute, None)),
            (Axis::Child, NodeTest::Text, _) => Some(Edge::TEXT),
            (Axis::Descendant, NodeTest::Text, _) => {
                self.gap = true;
                Some(Edge::TEXT)
            }
            _ => None,
        };
        match edge.filter(|_| self.edges.len() < MAX_EDGES) {
            Some(edge) => {
                if std::mem::take(&mut self.gap) {
                    self.edges.push(Edge::GAP);
                }
                self.edges.push(edge);
            }
            None => self.truncated = true,
        }
    }

    /// Whether the edges say exactly what the steps said: nothing was cut off and no gap is left open.
    ///
    /// An open gap (`/a//.`) also selects text and comments; the edges so far are then only necessary.
    pub fn is_exact(&self) -> bool {
        !self.truncated && !self.gap
    }

    /// Whether no document has several nodes at this path: it has one document node, and one document element.
    pub fn is_unique(&self) -> bool {
        match self.edges[..] {
            [] => true,
            [edge] => edge.kind() == EdgeKind::Element,
            _ => false,
        }
    }

    /// The path up to where a step could not be followed, if that is exact.
    pub fn followed(&self) -> Option<LinearPath> {
        (!self.gap).then(|| self.prefix(self.edges.len()))
    }

    /// The path as text, names as in `Q{uri}local`.
    pub fn text(&self, symbols: &dyn SymbolTable) -> String {
        self.text_with(|symbol| match symbols.resolve(symbol) {
            NameTest::Expanded("", local) => local.to_owned(),
            NameTest::Expanded(uri, local) => format!("Q{{{}}}{local}", shown(uri)),
            NameTest::Local(local) => format!("*:{local}"),
            NameTest::Namespace(uri) => format!("Q{{{}}}*", shown(uri)),
        })
    }

    /// The path as text, names in Clark notation: `{uri}local`, and `{*}local` where the namespace does not matter. Of several
    /// namespaces the URI is their list, see [`alternatives`](sardonyx_query::ir::alternatives).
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

    /// Number of steps.
    pub fn step_count(&self) -> usize {
        self.edges.iter().filter(|edge| **edge != Edge::GAP).count()
    }

    /// Its first edges as a path.
    pub fn prefix(&self, edges: usize) -> LinearPath {
        LinearPath { edges: self.edges[..edges].into(), gap: false, truncated: false }
    }

    /// Number of steps with a name.
    pub fn named_count(&self) -> usize {
        self.edges.iter().filter(|edge| edge.symbol().is_some()).count()
    }
}
