//! Columnar evaluation: decides many candidates of one signature together.
//!
//! The rows of a signature are one expression over columns of constants (`segment/table/`). For each document,
//! `specialise` evaluates the subexpressions that are the same for all rows, which leaves a `formula` over the columns.
//! `scan` evaluates the formula on zones by interval arithmetic, and on single rows only where the zones do not decide.
//! `lanes` has the vectorised arithmetic for both. Solving a comparison such as `b * ? > 7` for its constant was
//! rejected, because it changes how doubles round.
//!
//! A formula may leave a row undecided, but never disagrees with the evaluator. To support another operation, accept it
//! in `segment/table/shape.rs`, mirror the evaluator's case in `specialise/`, and add it to the grammar of
//! `tests/property/test_column_formulas.py`.

mod formula;
mod lanes;
mod scan;
mod specialise;

use crate::budget::Budget;
use crate::segment::table::{MIN_TABLE_ROWS, Table};
use crate::segment::{SegmentView, Signature};
use formula::Formula;
use sardonyx_query::eval::Evaluator;
use scan::{ScanBuffers, ZoneScan};
use specialise::{Specialiser, Window};
use std::ops::Range;

/// For fewer candidates of a plain signature, verification is faster than building a formula.
const MIN_PLAIN_CANDIDATES: usize = 2 * MIN_TABLE_ROWS;
/// The fewest candidates that justify building a dictionary for an order comparison of strings.
const MIN_ORDERED_CANDIDATES: usize = 64;
/// Larger buffers are freed after use.
const MAX_KEPT_BYTES: usize = 4 << 20;

/// One worker's entry point to columnar evaluation. It holds only buffers, which are reused across signatures and
/// documents.
#[derive(Debug, Default)]
pub(super) struct ColumnarEvaluator {
    formula: Formula,
    scratch: ScanBuffers,
    candidates: Vec<Range<u32>>,
}

impl ColumnarEvaluator {
    pub(super) fn memory_bytes(&self) -> usize {
        self.formula.memory_bytes() + self.scratch.memory_bytes()
    }

    /// The signature's table, or `None` if `count` candidates are too few to repay columnar evaluation.
    #[inline]
    pub(super) fn table_for<'a>(view: &SegmentView<'a>, signature: &Signature, count: usize) -> Option<&'a Table> {
        let min_candidates = if signature.plain { MIN_PLAIN_CANDIDATES } else { MIN_TABLE_ROWS };
        let table = (count >= min_candidates).then(|| view.table(signature)).flatten()?;
        let are_few =
            count < table.variants.len() * min_candidates || table.needs_dictionary() && count < MIN_ORDERED_CANDIDATES;
        (!are_few).then_some(table)
    }

    /// Evaluates candidates of one signature, given as ascending disjoint ranges, and charges the budget.
    ///
    /// `report` receives the satisfied rows with true, and the rows that need verification with false. Rejected rows
    /// are not reported. Returns false, having done nothing, if there are too few candidates.
    pub(super) fn evaluate<'a>(
        &mut self,
        (view, signature): (&SegmentView<'a>, &Signature),
        rows: impl Iterator<Item = Range<u32>> + Clone,
        evaluator: &mut Evaluator<'a>,
        budget: &mut Budget,
        mut report: impl FnMut(Range<u32>, bool),
    ) -> bool {
        let count: usize = rows.clone().map(|rows| rows.len()).sum();
        let Some(table) = ColumnarEvaluator::table_for(view, signature, count) else { return false };
        // The rows pool their allowances, but leave half of the remaining budget to other signatures.
        let mut allowance = budget.allowance().saturating_mul(count as u64).min(budget.left() / 2);
        let (constants, first) = (view.table_constants(signature), signature.rows.start);
        self.candidates.clear();
        self.candidates.extend(rows.map(|rows| rows.start - first..rows.end - first));
        // After the first window, `remaining` has the candidates not yet reported. Each formula is still built for all
        // candidates, so that every window divides the same step.
        let (mut remaining, mut window): (Option<Vec<Range<u32>>>, _) = (None, Window::FIRST);
        loop {
            let candidates = (&self.candidates[..], count);
            let specialiser =
                Specialiser::new(&mut self.formula, (table, &constants), candidates, evaluator, allowance);
            let (root, cost, next) = specialiser.run(window);
            let mut reported = Vec::new();
            let scan = ZoneScan {
                formula: &self.formula,
                table,
                constants: &constants,
                scratch: &mut self.scratch,
                report: &mut |rows, is_satisfied| {
                    reported.extend(next.map(|_| rows.clone()));
                    report(first + rows.start..first + rows.end, is_satisfied);
                },
                steps_left: scan::steps(allowance.saturating_sub(cost)),
            };
            let rows = remaining.as_deref().unwrap_or(&self.candidates);
            let cost = cost + scan.run(root, rows);
            budget.charge(cost);
            let Some((next, rows)) =
                next.map(|next| (next, subtract_ranges(rows, &reported))).filter(|(_, rows)| !rows.is_empty())
            else {
                break;
            };
            (remaining, window, allowance) = (Some(rows), next, allowance.saturating_sub(cost));
        }
        if self.memory_bytes() > MAX_KEPT_BYTES {
            *self = ColumnarEvaluator::default();
        }
        true
    }
}

/// Removes `others` from `rows`. Both lists must ascend.
fn subtract_ranges(rows: &[Range<u32>], others: &[Range<u32>]) -> Vec<Range<u32>> {
    let (mut difference, mut others) = (Vec::new(), others.iter().peekable());
    for Range { mut start, end } in rows.iter().cloned() {
        while let Some(other) = others.peek().filter(|other| other.start < end) {
            difference.extend((start < other.start).then_some(start..other.start));
            start = start.max(other.end);
            if other.end > end {
                break;
            }
            others.next();
        }
        difference.extend((start < end).then_some(start..end));
    }
    difference
}
