//! Remembers for each interned cell the facts that decide a filter's signature, so that they are derived only for the
//! cells that a filter adds. Filters from a form differ as a whole, but consist of conditions that were seen before.

use crate::pattern::{compared_computed_slots, count_limit_slots, depends_on_constants};
use sardonyx_query::ir::cells::{CompareOp, Expr, ExprId, Function, Query};
use sardonyx_query::ir::semantics::{MAX_PLAIN_CELLS, is_plain_cell};

/// The facts about one cell together with all cells below it.
#[derive(Clone, Copy, Debug)]
struct Traits {
    /// The number of cells as a tree, up to the greatest `u16`.
    size: u16,
    are_cells_plain: bool,
    /// The subject, if the cell is one look-up, or an `or` of look-ups of the same subject.
    listed_subject: Option<ExprId>,
    has_or: bool,
    splits_by_class: bool,
    /// Whether a cell contributes to the sets of slots in [`FormTraits`].
    has_slots: bool,
}

/// The facts that are needed to find the signature of an expression from a list of constants.
#[derive(Clone, Copy, Debug)]
pub(super) struct FormTraits {
    /// See [`Signature::plain`](crate::Signature::plain).
    pub(super) plain: bool,
    /// Whether it has a union, or an `or` that is more than a list of constants.
    pub(super) has_or: bool,
    /// Whether constants of different [`constant_class`](crate::pattern::constant_class) must not share a signature.
    pub(super) splits_by_class: bool,
    /// The slots of the numbers whose class matters, from [`count_limit_slots`].
    pub(super) count_limit_slots: u64,
    /// The bit set of the slots inside computed values, from [`compared_computed_slots`].
    pub(super) computed_slots: u64,
}

/// The traits of a builder's cells, by cell number.
#[derive(Debug, Default)]
pub(super) struct CellTraits(Vec<Traits>);

impl CellTraits {
    /// The traits of an expression. Its cells must be the builder's, which only ever grow.
    pub(super) fn of(&mut self, query: Query<'_>) -> FormTraits {
        for id in self.0.len() as ExprId..=query.root {
            self.add(&query, id);
        }
        let Traits { size, are_cells_plain, has_or, splits_by_class, has_slots, .. } = self.0[query.root as usize];
        let plain = are_cells_plain && usize::from(size) <= MAX_PLAIN_CELLS;
        let mut form = FormTraits { plain, has_or, splits_by_class, count_limit_slots: 0, computed_slots: 0 };
        let mut open = Vec::from_iter(has_slots.then_some(query.root));
        while let Some(id) = open.pop() {
            form.count_limit_slots |= count_limit_slots(&query, id);
            form.computed_slots |= compared_computed_slots(&query, id);
            query.cells[id as usize].map_references(|child| {
                open.extend(self.0[child as usize].has_slots.then_some(child));
                child
            });
        }
        form
    }

    /// Equal subjects are one cell, since cells are interned.
    fn listed_subject(&self, query: &Query<'_>, id: u32) -> Option<ExprId> {
        let (subject, constant) = match query.as_expr(id)? {
            Expr::Or(a, b) => {
                let [first, second] = [a, b].map(|operand| self.0[operand as usize].listed_subject);
                return first.filter(|_| first == second);
            }
            Expr::Compare(CompareOp::Equal, subject, constant) => (subject, constant),
            Expr::Call(Function::Contains, arguments) => (query.list(arguments).next()?, query.list(arguments).nth(1)?),
            _ => return None,
        };
        query.cells[constant as usize].slot().map(|_| subject)
    }

    fn add(&mut self, query: &Query<'_>, id: u32) {
        let listed_subject = self.listed_subject(query, id);
        let mut traits = Traits {
            listed_subject,
            size: 1,
            are_cells_plain: is_plain_cell(*query, id),
            has_or: listed_subject.is_none() && matches!(query.as_expr(id), Some(Expr::Or(..) | Expr::Union(..))),
            splits_by_class: depends_on_constants(query, id),
            has_slots: count_limit_slots(query, id) | compared_computed_slots(query, id) != 0,
        };
        query.cells[id as usize].map_references(|child| {
            let below = self.0[child as usize];
            traits.size = traits.size.saturating_add(below.size);
            traits.are_cells_plain &= below.are_cells_plain;
            traits.has_or |= below.has_or;
            traits.splits_by_class |= below.splits_by_class;
            traits.has_slots |= below.has_slots;
            child
        });
        self.0.push(traits);
    }
}
