//! Columnar evaluation: decides many candidates of one signature together.
//!
//! The rows of a signature are one expression over columns of constants (`segment/table/`). For each document,
//! `specialise` evaluates the subexpressions that are the same for all rows, which leaves a `formula` over the columns.
//! `scan` evaluates the formula on zones by interval arithmetic, and on single rows only where the zones do not decide.
//! `lanes` has the vectorised arithmetic for both. Solving a comparison such as `b * ? > 7` for its constant was
//! rejected, because it changes how doubles round.
//!
//! An operation that columns cannot evaluate is *opaque*, and the evaluator computes it for each distinct set of its
//! constants. That is slow, so the rows are decided in *passes*. A pass treats the opaque operations with many sets as
//! unknown, and only the rows that it leaves undecided enter the next pass, which allows more sets.
//!
//! Verification stops at a row's first match, so it can be cheaper than a pass in which rows share little. A few rows are
//! therefore verified first, and a small batch must then beat their cost. A pass that exceeds its allowance is lost, so
//! batches are sized to fit.
//!
//! A formula may leave a row undecided, but never disagrees with the evaluator. To vectorise another operation, accept it
//! in `segment/table/shape.rs`, mirror the evaluator's case in `specialise/`, and add it to the grammar of
//! `tests/property/test_column_formulas.py`.

mod formula;
mod lanes;
mod scan;
mod specialise;

pub(super) use specialise::CommonResults;

use super::results::append;
use crate::budget::Budget;
use crate::segment::table::{MIN_TABLE_ROWS, SignatureConstants, SlotSets, Table};
use crate::segment::{SegmentView, Signature};
use formula::Formula;
use sardonyx_document::NodeId;
use sardonyx_query::eval::Evaluator;
use sardonyx_query::library::Meter;
use scan::{ScanBuffers, ZoneScan};
use specialise::{Specialiser, Window};
use std::ops::Range;

/// For fewer candidates of a plain signature, verification is faster than building a formula.
const MIN_PLAIN_CANDIDATES: usize = 2 * MIN_TABLE_ROWS;
/// The fewest candidates that justify building a dictionary for an order comparison of strings.
const MIN_ORDERED_CANDIDATES: usize = 64;
/// Larger buffers are freed after use.
const MAX_KEPT_BYTES: usize = 4 << 20;
/// The most constant sets of an opaque subexpression in the first pass.
const FIRST_PASS_SETS: usize = 8;
/// Later passes take the rows of this many sets at a time. That bounds the formula, and the compiled regular
/// expressions that are in use at once.
const BATCH_SETS: usize = 512;
/// A pass evaluates opaque operations only if it has this many rows. The first pass needs this many for each set.
const MIN_SHARING_ROWS: usize = 4;
/// A low and a high estimate of the cost of one run of the evaluator.
const EVALUATION_COST: Range<u64> = 16..256;
/// The number of rows that are verified to learn whether a further pass is cheaper than that.
const SAMPLED_ROWS: usize = 3;
/// The batch that has to prove a pass cheaper than verification has one in this many sets.
const TRIAL_DIVISOR: usize = 16;

/// The opaque subexpressions that a pass has treated as unknown.
#[derive(Clone, Copy)]
struct Skipped<'a> {
    /// The sets of the subexpression that has the fewest.
    sets: &'a SlotSets,
    /// An upper bound on the runs of the evaluator that were put off.
    evaluations: u64,
}

impl<'a> Skipped<'a> {
    fn add_to(self, total: &mut Option<Skipped<'a>>) {
        let total = total.get_or_insert(Skipped { evaluations: 0, ..self });
        total.sets = std::cmp::min_by_key(total.sets, self.sets, |sets| sets.count());
        total.evaluations += self.evaluations;
    }
}

/// One worker's entry point to columnar evaluation. It holds only buffers, which are reused across signatures and
/// documents.
#[derive(Debug, Default)]
pub(super) struct ColumnarEvaluator {
    formula: Formula,
    scratch: ScanBuffers,
    candidates: Vec<Range<u32>>,
    /// The context node of the next evaluation, which is the document node for filters.
    pub(super) context: NodeId,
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
        let are_few = table.needs_dictionary() && count < MIN_ORDERED_CANDIDATES;
        (!are_few).then_some(table)
    }

    /// Evaluates candidates of one signature, given as ascending disjoint ranges, and charges the budget.
    ///
    /// `report` receives the satisfied rows with true, and the rows that need verification with false. Rejected rows
    /// are not reported. Returns how many of the decided rows the evaluator had to try one by one, or `None`, having
    /// done nothing, if there are too few candidates.
    pub(super) fn evaluate<'a>(
        &mut self,
        (view, signature): (&SegmentView<'a>, &Signature),
        rows: impl Iterator<Item = Range<u32>> + Clone,
        (evaluator, common): (&mut Evaluator<'a>, &mut CommonResults<'a>),
        budget: &mut Budget,
        mut report: impl FnMut(Range<u32>, bool),
    ) -> Option<usize> {
        let count: usize = rows.clone().map(|rows| rows.len()).sum();
        let table = ColumnarEvaluator::table_for(view, signature, count)?;
        // The rows pool their allowances, but leave half of the remaining budget to other signatures.
        let allowance = budget.allowance().saturating_mul(count as u64).min(budget.left() / 2);
        let (first, mut decided) = (signature.rows.start, count);
        self.candidates.clear();
        rows.for_each(|rows| append(&mut self.candidates, rows.start - first..rows.end - first));
        let mut passes = Passes {
            formula: &mut self.formula,
            scratch: &mut self.scratch,
            table,
            constants: view.table_constants(signature),
            evaluator,
            common,
            budget,
            report: |rows: Range<u32>, is_satisfied: bool| {
                decided -= if is_satisfied { 0 } else { rows.len() };
                report(first + rows.start..first + rows.end, is_satisfied);
            },
            context: self.context,
            is_spent: false,
        };
        let tried_singly = passes.decide(&self.candidates, FIRST_PASS_SETS.min(count / MIN_SHARING_ROWS), allowance);
        if self.memory_bytes() > MAX_KEPT_BYTES {
            *self = ColumnarEvaluator::default();
        }
        Some(tried_singly.min(decided))
    }
}

/// The columnar evaluation of one signature on one document. Rows are numbered from 0.
struct Passes<'p, 'a, R> {
    formula: &'p mut Formula,
    scratch: &'p mut ScanBuffers,
    table: &'a Table,
    constants: SignatureConstants<'a>,
    evaluator: &'p mut Evaluator<'a>,
    common: &'p mut CommonResults<'a>,
    budget: &'p mut Budget,
    report: R,
    context: NodeId,
    /// Whether a pass has exceeded its allowance. Further batches would only waste theirs too.
    is_spent: bool,
}

/// The result of a pass, besides the rows that it has reported.
#[derive(Default)]
struct PassOutcome<'a> {
    skipped: Option<Skipped<'a>>,
    /// The rows that a skipped subexpression may decide.
    undecided: Vec<Range<u32>>,
    tried_singly: usize,
}

impl<'a, R: FnMut(Range<u32>, bool)> Passes<'_, 'a, R> {
    /// Runs a pass, and then the later passes on the rows that remain. Returns how many rows were tried one by one.
    fn decide(&mut self, candidates: &[Range<u32>], max_sets: usize, allowance: u64) -> usize {
        let (before, reserve) = (self.budget.left(), self.budget.left().saturating_sub(allowance));
        let PassOutcome { skipped, undecided, tried_singly } = self.run_pass(candidates, max_sets, allowance);
        let Some(Skipped { sets, evaluations }) = skipped.filter(|_| !undecided.is_empty()) else {
            return tried_singly;
        };
        let (pass_cost, max_sets) = (before - self.budget.left(), 2 * sets.count());
        let (count, mut rows) = (undecided.iter().map(Range::len).sum::<usize>(), undecided);
        rows.sort_unstable_by_key(|rows| rows.start);
        if self.is_spent || count < MIN_SHARING_ROWS {
            rows.into_iter().for_each(|rows| (self.report)(rows, false));
            return tried_singly;
        }
        let left = self.budget.left().saturating_sub(reserve);
        let is_cheap = evaluations <= count as u64 && evaluations * EVALUATION_COST.end <= left;
        tried_singly.max(match is_cheap && sets.count() <= BATCH_SETS {
            true => self.decide(&rows, max_sets, left),
            false => self.decide_in_batches(Skipped { sets, evaluations }, rows, pass_cost, reserve),
        })
    }

    /// Runs the next pass on one batch of sets after another, while that is cheaper than verification and leaves
    /// `reserve` of the budget. `pass_cost` is the cost of the previous pass.
    fn decide_in_batches(
        &mut self,
        skipped: Skipped<'a>,
        rows: Vec<Range<u32>>,
        pass_cost: u64,
        reserve: u64,
    ) -> usize {
        let Skipped { sets, evaluations } = skipped;
        let mut rows: Vec<u32> = rows.into_iter().flatten().collect();
        let count = rows.len();
        self.budget.charge(count as u64);
        let row_cost = self.verify_sample(&mut rows);
        let mut tried_singly = count - rows.len();
        let mut pending: Vec<(u32, u32)> =
            rows.iter().map(|row| (sets.coded.code(&self.constants, *row), *row)).collect();
        let occurring = sets.coded.sorted_codes(pending.iter().map(|(set, _)| *set), count);
        let left = self.budget.left().saturating_sub(reserve);
        let is_safe = evaluations * EVALUATION_COST.end <= left
            && evaluations * EVALUATION_COST.start <= row_cost.saturating_mul((count / MIN_SHARING_ROWS) as u64);
        let mut size = if is_safe { occurring.len() } else { occurring.len().div_ceil(TRIAL_DIVISOR) };
        if size.min(BATCH_SETS) < occurring.len() {
            pending.sort_unstable();
        }
        let (mut pending, mut done) = (&mut pending[..], 0);
        while !pending.is_empty() && size > 0 && !self.is_spent {
            size = size.min(BATCH_SETS).min(occurring.len() - done);
            let batch;
            (batch, pending) =
                pending.split_at_mut(pending.partition_point(|(set, _)| *set <= occurring[done + size - 1]));
            batch.sort_unstable_by_key(|(_, row)| *row);
            let mut ranges = Vec::new();
            batch.iter().for_each(|(_, row)| append(&mut ranges, *row..*row + 1));
            // A meter pays only once for a limited number of regular expressions, and this batch has new patterns.
            let meter = self.evaluator.meter();
            let cost = meter.cost;
            *meter = Meter::new(meter.limit);
            meter.cost = cost;
            let before = self.budget.left().saturating_sub(reserve);
            let verification_cost = row_cost.saturating_mul(batch.len() as u64).saturating_add(pass_cost);
            let allowance =
                if done == 0 && !is_safe { before.min(verification_cost.saturating_mul(2)) } else { before };
            tried_singly += self.decide(&ranges, 2 * sets.count(), allowance);
            let left = self.budget.left().saturating_sub(reserve);
            let affordable = left.saturating_mul(size as u64) / (2 * (before - left) + 1);
            done += size;
            size = if before - left > verification_cost { 0 } else { affordable as usize };
        }
        pending.iter().for_each(|(_, row)| (self.report)(*row..*row + 1, false));
        tried_singly
    }

    /// Verifies and removes a few evenly spread rows. Returns their highest cost, or `u64::MAX` if one stays undecided.
    fn verify_sample(&mut self, rows: &mut Vec<u32>) -> u64 {
        let mut highest = 0;
        for part in 0..SAMPLED_ROWS {
            let at = (2 * part + 1) * rows.len() / (2 * SAMPLED_ROWS);
            self.evaluator.allow(self.budget.allowance());
            let outcome = self.evaluator.boolean_at(
                self.constants.query,
                &self.constants.of_row(rows[at] as usize),
                self.context,
            );
            self.budget.charge(self.evaluator.cost());
            let Ok(is_satisfied) = outcome else { return u64::MAX };
            let row = rows.remove(at);
            if is_satisfied {
                (self.report)(row..row + 1, true);
            }
            highest = highest.max(self.evaluator.cost());
        }
        highest
    }

    /// Builds and scans a formula for each window of the document.
    fn run_pass(&mut self, candidates: &[Range<u32>], max_sets: usize, mut allowance: u64) -> PassOutcome<'a> {
        let (count, mut outcome) = (candidates.iter().map(Range::len).sum(), PassOutcome::default());
        // After the first window, `remaining` has the candidates not yet reported. Each formula is still built for all
        // candidates, so that every window divides the same step.
        let (mut remaining, mut window): (Option<Vec<Range<u32>>>, _) = (None, Window::FIRST);
        loop {
            let (buffers, table) = ((&mut *self.formula, &mut *self.scratch), (self.table, &self.constants));
            let evaluator = (&mut *self.evaluator, &mut *self.common);
            let built = Specialiser::new(buffers, table, (candidates, count), evaluator, allowance).run(
                self.context,
                window,
                max_sets,
            );
            outcome.tried_singly = outcome.tried_singly.max(built.tried_singly);
            let mut steps_left = scan::steps(allowance.saturating_sub(built.cost));
            if let Some(skipped) = built.skipped {
                steps_left = steps_left.min(scan::steps_to_avoid(skipped.evaluations));
                skipped.add_to(&mut outcome.skipped);
            }
            let mut reported = Vec::new();
            let scan = ZoneScan {
                formula: self.formula,
                table: self.table,
                constants: &self.constants,
                scratch: self.scratch,
                report: &mut |rows, is_satisfied| {
                    reported.extend(built.next.map(|_| rows.clone()));
                    if is_satisfied || built.skipped.is_none() {
                        (self.report)(rows, is_satisfied);
                    } else {
                        append(&mut outcome.undecided, rows);
                    }
                },
                steps_left,
            };
            let rows = remaining.as_deref().unwrap_or(candidates);
            let cost = built.cost + scan.run(built.root, rows);
            self.budget.charge(cost);
            self.is_spent |= cost >= allowance;
            let Some((next, rows)) =
                built.next.map(|next| (next, subtract_ranges(rows, &reported))).filter(|(_, rows)| !rows.is_empty())
            else {
                return outcome;
            };
            (remaining, window, allowance) = (Some(rows), next, allowance.saturating_sub(cost));
        }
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
