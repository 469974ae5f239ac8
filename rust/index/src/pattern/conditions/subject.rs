//! Subjects: the parts of conditions that do not depend on the compared constant, in a form that is the same for all
//! filters.

use sardonyx_query::ir::cells::{Axis, Cell, CompareOp, Expr, ExprId, NONE, NodeTest, PathStart, Query};
use sardonyx_query::library::key::KeyKind;
use smallvec::SmallVec;

/// A larger expression is no subject. The limit also bounds the recursion that copies it.
const MAX_CELLS: usize = 128;

/// How the result of a subject's expression becomes the values that tests compare.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Reading {
    /// The effective boolean value.
    Truth,
    /// A number, a string or the string-values of nodes, as XPath 1.0 compares them.
    Values,
    /// Atomic values, as a general or a value comparison of XPath 3.1 compares them with constants of one kind. `None`
    /// stands for strings. If the comparison could fail, the subject is unknown, and its rows are evaluated.
    Atoms { kind: Option<KeyKind>, is_general: bool },
}

/// An expression that is evaluated once at a context node, for all rows that test it.
///
/// It has up to three parts, each read at the nodes of the one before. In `offer[price[. > ?] and shop = ?]`, the
/// first literal has the `owner` `offer`, the `path` `price` and the `value` `.`. A literal holds if it holds at any node
/// of `path`. But the literals of one `owner` must all hold at the same node, so they decide a row only when they are
/// read at one node.
///
/// The cells are copies, with the slots numbered from 0 in a fixed order, so that equal subjects have equal cells.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Subject {
    pub(crate) cells: Vec<Cell>,
    /// [`NONE`] for the context node.
    pub(crate) owner: ExprId,
    /// [`NONE`] for the owner itself.
    pub(crate) path: ExprId,
    pub(crate) value: ExprId,
    pub(crate) reading: Reading,
}

impl Subject {
    /// Copies the owner, the path and the value out of `cells`. Also returns the original slot of each constant.
    /// Returns `None` if the subject is too large.
    pub(super) fn new(cells: &[Cell], parts: [ExprId; 3], reading: Reading) -> Option<(Subject, SmallVec<u32, 2>)> {
        let mut copier = Copier { from: cells, cells: Vec::new(), slots: SmallVec::new(), visited: 0 };
        let [owner, path, value] = parts.map(|root| if root == NONE { NONE } else { copier.copy(root) });
        let subject = Subject { cells: copier.cells, owner, path, value, reading };
        (copier.visited <= MAX_CELLS).then_some((subject, copier.slots))
    }

    /// The cells of the owner, and the number of their constants. They come first in the subject.
    pub(crate) fn owner_cells(&self) -> (&[Cell], usize) {
        let cells = &self.cells[..self.owner.wrapping_add(1) as usize];
        (cells, cells.iter().filter_map(|cell| cell.slot()).count())
    }

    /// Whether each of its constants only selects nodes by an equality, as in `param[@name = 'rooms']`.
    pub(crate) fn only_selects(&self) -> bool {
        let query = Query { cells: &self.cells, root: self.value };
        let is_constant = |id: &u32| self.cells[*id as usize].slot().is_some();
        let selects = |id: &u32| match query.as_expr(*id) {
            Some(Expr::Compare(CompareOp::Equal, _, constant)) => is_constant(&constant),
            _ => false,
        };
        let ids = 0..self.cells.len() as u32;
        ids.clone().filter(is_constant).count() == ids.filter(selects).count()
    }

    /// The distance from the context node to the ancestor that determines the subject's values, such as 1 for
    /// `../head/source`. It is [`u32::MAX`] if the values are the same everywhere in a document.
    pub(crate) fn anchor_levels(&self) -> u32 {
        let root = [self.owner, self.path].into_iter().find(|part| *part != NONE).unwrap_or(self.value);
        let query = Query { cells: &self.cells, root };
        match query.expr(root) {
            _ if query.facts(root).is_closed() => u32::MAX,
            Expr::Path(PathStart::Context, first) => query
                .steps(first)
                .take_while(|step| step.axis == Axis::Parent && step.predicates == NONE && step.test == NodeTest::Node)
                .count() as u32,
            _ => 0,
        }
    }
}

struct Copier<'c> {
    from: &'c [Cell],
    cells: Vec<Cell>,
    slots: SmallVec<u32, 2>,
    visited: usize,
}

impl Copier<'_> {
    /// Copies a cell after its children. Beyond [`MAX_CELLS`] the copy is incomplete.
    fn copy(&mut self, id: u32) -> u32 {
        self.visited += 1;
        if self.visited > MAX_CELLS {
            return NONE;
        }
        let cell = self.from[id as usize].map_references(|child| self.copy(child)).map_slot(|slot| {
            self.slots.push(slot);
            self.slots.len() as u32 - 1
        });
        self.cells.push(cell);
        self.cells.len() as u32 - 1
    }
}
