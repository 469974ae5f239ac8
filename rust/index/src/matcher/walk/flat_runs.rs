//! Copies the data that decides a simple run into one record, for the posting cache.
//!
//! In the segment, a match reads the run, its guard, its guard list, its subscriptions and, for a check, its signature
//! and a column. Each of these reads may miss the CPU cache.

use super::{SegmentReader, Walker};
use crate::matcher::structural::joins::RunOperands;
use crate::segment::constants::StoredConstant;
use crate::segment::predicates::{Posting, RowRun};
use sardonyx_query::ir::cells::CompareOp;
use std::ops::Range;

/// A run that has only inline guards, and at most one branch, one exclusion and one check.
#[derive(Clone, Debug)]
pub(crate) struct FlatRun {
    branch_point: Posting,
    excluded: Posting,
    /// A single row, if the run is shared or has a check.
    pub(crate) rows: Range<u32>,
    pub(crate) subscriptions: Range<u32>,
    pub(crate) last_step: LastStep,
}

/// The work that remains before the rows of a [`FlatRun`] can be reported.
#[derive(Clone, Copy, Debug)]
pub(crate) enum LastStep {
    None,
    /// The row is also in other postings, and must be reported once.
    Deduplicate,
    /// A node of the posting must satisfy `value op constant`.
    Check(Posting, CompareOp, StoredConstant),
}

impl FlatRun {
    /// Returns `None` if the run is not that simple. No document may hit the posting `never_hit`.
    pub(crate) fn new(access: Posting, run: &RowRun, index: &SegmentReader<'_>, never_hit: Posting) -> Option<FlatRun> {
        let SegmentReader { predicates, view, .. } = index;
        let guard = predicates.guard(run);
        let list = predicates.guard_list(guard.list);
        let is_exact = run.is_conjunctive() || run.is_decided() && list.joins.is_empty();
        if !is_exact || !list.guards.is_empty() || list.branch_points.len() > 1 || list.exclusions.len() > 2 {
            return None;
        }
        let last_step = match (list.checks, run.is_shared(), run.rows().len()) {
            ([], false, _) => LastStep::None,
            ([], true, 1) => LastStep::Deduplicate,
            ([check], false, 1) => {
                let posting = RunOperands { access, guard, list, unique: 0 }.posting(check.operand());
                LastStep::Check(posting, check.op(), view.value(&view.signature(run.signature), run.row, check.slot()))
            }
            _ => return None,
        };
        Some(FlatRun {
            branch_point: list.branch_points.first().copied().unwrap_or(never_hit),
            excluded: list.exclusions.first().copied().unwrap_or(never_hit),
            rows: run.rows(),
            subscriptions: view.subscriptions_of_rows(run.rows()),
            last_step,
        })
    }

    /// Whether the last step decides the run, given that it has passed its quick test and all computed values are
    /// known. Otherwise the run takes the general path.
    #[inline]
    pub(crate) fn applies(&self, walker: &Walker) -> bool {
        !(walker.repeated.contains(self.branch_point) | walker.hit.contains(self.excluded))
    }
}
