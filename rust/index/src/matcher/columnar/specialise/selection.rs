//! Tracks the rows for which the subexpression that is being specialised matters.
//!
//! In `a and b`, the value of `b` matters only for the rows that satisfy `a`, so `a` is a *premise* while `b` is
//! specialised. The condition that is built for `b` may have any value for the other rows. Noting a premise costs almost
//! nothing: its rows are computed only when an opaque subexpression asks for them.

use super::{Specialised, Specialiser};
use crate::matcher::columnar::formula::{ALWAYS, Condition, OPAQUE};
use crate::matcher::columnar::scan::ZoneScan;
use crate::matcher::results::append;
use std::ops::Range;
use std::rc::Rc;

/// The most lists of rows that are cached.
const MAX_CACHED: usize = 16;

#[derive(Default)]
pub(super) struct Selection {
    /// Outermost first.
    pub(super) premises: Vec<Condition>,
    /// Pairs of a number of leading premises and the candidates that may satisfy them all, ascending by that number.
    cached: Vec<(usize, Rc<[Range<u32>]>)>,
}

impl Selection {
    #[inline]
    pub(super) fn depth(&self) -> usize {
        self.premises.len()
    }

    /// Drops the premises that were added since [`Self::depth`] returned `depth`.
    #[inline]
    pub(super) fn restore(&mut self, depth: usize) {
        if depth < self.premises.len() {
            self.premises.truncate(depth);
            self.cached.retain(|(count, _)| *count <= depth);
        }
    }
}

impl Specialiser<'_, '_> {
    /// Adds the premise that `condition` has this value.
    #[inline]
    pub(super) fn assume(&mut self, condition: Condition, value: bool) {
        if self.table.has_opaque_parts || self.errors.is_some() {
            let premise = self.formula.has_value(value, condition);
            self.selection.premises.extend(Some(premise).filter(|premise| !matches!(*premise, ALWAYS | OPAQUE)));
        }
    }

    /// Runs `body` with a further premise.
    #[inline]
    pub(super) fn assuming<T>(&mut self, premise: Condition, body: impl FnOnce(&mut Self) -> T) -> T {
        let depth = self.selection.depth();
        self.assume(premise, true);
        let result = body(self);
        self.selection.restore(depth);
        result
    }

    /// The candidates that may satisfy all premises, or `None` if there are no premises. The scan of a premise stops
    /// after `max_steps`, and keeps the rows that it has not reached.
    pub(super) fn selected_rows(&mut self, max_steps: u64) -> Specialised<Option<Rc<[Range<u32>]>>> {
        let (done, mut rows) = self.selection.cached.last().cloned().unzip();
        for at in done.unwrap_or(0)..self.selection.depth() {
            let (before, mut kept) = (rows.as_deref().unwrap_or(self.candidates.0), Vec::new());
            if before.is_empty() {
                break;
            }
            let scan = ZoneScan {
                formula: self.formula,
                table: self.table,
                constants: self.constants,
                scratch: self.scratch,
                report: &mut |rows, _| append(&mut kept, rows),
                steps_left: max_steps,
            };
            let cost = scan.run(self.selection.premises[at], before);
            self.charge(1 + cost + (before.len() + kept.len()) as u64 / 4)?;
            if self.selection.cached.len() == MAX_CACHED {
                self.selection.cached.remove(MAX_CACHED / 2);
            }
            self.selection.cached.push((at + 1, Rc::clone(rows.insert(kept.into()))));
        }
        Ok(rows)
    }
}
