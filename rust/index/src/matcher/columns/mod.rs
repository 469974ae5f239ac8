//! Columnar evaluation: all candidate rows of a signature at once.
//!
//! The rows of a signature are one expression over columns of constants ([`table`](crate::table)). For each document, `specialise`
//! evaluates everything in it that is the same for all rows, which leaves a `formula` over the columns. `scan` evaluates
//! that formula by interval arithmetic on zones, and row by row in vector `lanes` only where the zones do not decide.

mod formula;
mod lanes;
mod scan;
mod specialise;

use crate::budget::Budget;
use crate::table::{MIN_TABLE_ROWS, Table};
use crate::{Signature, View};
use formula::Formula;
use sardonyx_query::eval::Evaluator;
use scan::{Scan, Scratch};
use specialise::{Specialiser, Window};
use std::ops::Range;

/// Fewer candidates of a plain signature are verified faster than their formula is made.
const MIN_PLAIN_CANDIDATES: usize = 2 * MIN_TABLE_ROWS;
/// So many candidates are worth a dictionary, if the formula needs one.
const MIN_ORDERED_CANDIDATES: usize = 64;
/// Buffers that have grown larger are not kept for the next signature.
const MAX_KEPT_BYTES: usize = 4 << 20;

/// Buffers, kept between documents.
#[derive(Debug, Default)]
pub(super) struct Columns {
    formula: Formula,
    scratch: Scratch,
    candidates: Vec<Range<u32>>,
}

impl Columns {
    /// Bytes in use.
    pub(super) fn memory_bytes(&self) -> usize {
        self.formula.memory_bytes() + self.scratch.memory_bytes()
    }

    /// The table of a signature, if columns are worth trying for so many of its rows.
    #[inline]
    pub(super) fn table_for<'a>(view: &View<'a>, signature: &Signature, count: usize) -> Option<&'a Table> {
        let least = if signature.plain { MIN_PLAIN_CANDIDATES } else { MIN_TABLE_ROWS };
        let table = (count >= least).then(|| view.table(signature)).flatten()?;
        let are_few =
            count < table.variants.len() * least || table.needs_dictionary() && count < MIN_ORDERED_CANDIDATES;
        (!are_few).then_some(table)
    }

    /// Judges candidate rows of one signature, which ascend and do not overlap, and charges the budget. `found` gets
    /// the rows that are satisfied (true) and those that still have to be verified (false). If columns are not worth
    /// trying, nothing is done and the result is false.
    pub(super) fn judge<'a>(
        &mut self,
        (view, signature): (&View<'a>, &Signature),
        rows: impl Iterator<Item = Range<u32>> + Clone,
        evaluator: &mut Evaluator<'a>,
        budget: &mut Budget,
        mut found: impl FnMut(Range<u32>, bool),
    ) -> bool {
        let count: usize = rows.clone().map(|rows| rows.len()).sum();
        let Some(table) = Columns::table_for(view, signature, count) else { return false };
        // The rows may spend together what each may spend alone, but have to leave others their turns.
        let mut left = budget.allowance().saturating_mul(count as u64).min(budget.left() / 2);
        let (constants, first) = (view.table_constants(signature), signature.rows.start);
        self.candidates.clear();
        self.candidates.extend(rows.map(|rows| rows.start - first..rows.end - first));
        // The candidates that no window has satisfied so far, if one has. Formulas are made for all candidates, so that
        // every window divides the same step.
        let (mut open, mut window): (Option<Vec<Range<u32>>>, _) = (None, Window::FIRST);
        loop {
            let candidates = (&self.candidates[..], count);
            let specialiser = Specialiser::new(&mut self.formula, (table, &constants), candidates, evaluator, left);
            let (root, cost, next) = specialiser.run(window);
            let mut judged = Vec::new();
            let scan = Scan {
                formula: &self.formula,
                table,
                constants: &constants,
                scratch: &mut self.scratch,
                found: &mut |rows, is_satisfied| {
                    judged.extend(next.map(|_| rows.clone()));
                    found(first + rows.start..first + rows.end, is_satisfied);
                },
                steps_left: scan::steps(left.saturating_sub(cost)),
            };
            let rows = open.as_deref().unwrap_or(&self.candidates);
            let cost = cost + scan.run(root, rows);
            budget.charge(cost);
            let Some((next, rows)) =
                next.map(|next| (next, without(rows, &judged))).filter(|(_, rows)| !rows.is_empty())
            else {
                break;
            };
            (open, window, left) = (Some(rows), next, left.saturating_sub(cost));
        }
        if self.memory_bytes() > MAX_KEPT_BYTES {
            *self = Columns::default();
        }
        true
    }
}

/// Some rows without others. Both ascend.
fn without(rows: &[Range<u32>], others: &[Range<u32>]) -> Vec<Range<u32>> {
    let (mut left, mut others) = (Vec::new(), others.iter().peekable());
    for Range { mut start, end } in rows.iter().cloned() {
        while let Some(other) = others.peek().filter(|other| other.start < end) {
            left.extend((start < other.start).then_some(start..other.start));
            start = start.max(other.end);
            if other.end > end {
                break;
            }
            others.next();
        }
        left.extend((start < end).then_some(start..end));
    }
    left
}
