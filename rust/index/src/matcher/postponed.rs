//! The last step of every matcher: retries the rows that exceeded their first allowance of the [`Budget`].
//!
//! The rows of all segments are evaluated together, in a fixed order and in rounds with growing allowances. Rows that
//! remain when the budget is spent are reported as failures, and are never dropped silently.

use crate::Snapshot;
use crate::budget::Budget;
use sardonyx_document::Document;
use sardonyx_query::eval::{EvaluateError, Evaluator};
use sardonyx_query::ir::cells::Query;
use sardonyx_query::ir::symbols::DocumentSymbols;
use sardonyx_query::library::search::SearchedNodes;
use std::ops::Range;

/// Creates a document's budget, with a first allowance based on the number of rows in the snapshot.
pub(super) fn budget(cost_limit: u64, snapshot: &Snapshot) -> Budget {
    Budget::new(cost_limit, snapshot.segments.iter().map(|entry| entry.segment.view().row_count() as usize).sum())
}

/// Receives the outcomes of retried rows. Ordinary matching and routing each have an implementation.
pub(super) trait VerdictSink {
    /// Whether the outcome for any of these subscriptions can still change the result.
    fn is_needed(
        &mut self,
        snapshot: &Snapshot,
        segment: usize,
        stream: Option<&str>,
        subscriptions: Range<u32>,
    ) -> bool;
    fn report_match(&mut self, snapshot: &Snapshot, segment: usize, stream: Option<&str>, subscriptions: Range<u32>);
    fn report_failure(
        &mut self,
        snapshot: &Snapshot,
        segment: usize,
        stream: Option<&str>,
        subscriptions: Range<u32>,
        error: &EvaluateError,
    );
}

/// Retries the `pending` pairs of a segment and a row, and returns the unspent budget.
pub(super) fn decide(
    mut pending: Vec<(usize, u32)>,
    mut budget: Budget,
    snapshot: &Snapshot,
    document: &Document,
    stream: Option<&str>,
    verdicts: &mut impl VerdictSink,
) -> u64 {
    // Drop the rows that no subscriber needs first, so that they do not reduce the allowance of the others.
    pending.retain(|(segment, row)| {
        let subscriptions = snapshot.segments[*segment].segment.view().subscriptions_of(*row);
        verdicts.is_needed(snapshot, *segment, stream, subscriptions)
    });
    if pending.is_empty() {
        return budget.left();
    }
    pending.sort_unstable();
    let symbols: Vec<DocumentSymbols> =
        snapshot.segments.iter().map(|entry| DocumentSymbols::new(document, entry.segment.symbols())).collect();
    let (mut cells, mut constants) = (Vec::new(), Vec::new());
    let mut searched = SearchedNodes::default();
    while !pending.is_empty() && budget.next_round_for(pending.len()) {
        pending.retain(|(segment_index, row)| {
            let view = snapshot.segments[*segment_index].segment.view();
            if !verdicts.is_needed(snapshot, *segment_index, stream, view.subscriptions_of(*row)) {
                return false;
            }
            let signature = view.signature_of(*row);
            let (query, slots) = view.cheaper_form(&signature);
            constants.clear();
            constants.extend((0..slots).map(|slot| view.constant(&signature, *row, slot)));
            let root = query.extract(&mut cells);
            let mut evaluator = Evaluator::new(document, &symbols[*segment_index], budget.allowance());
            std::mem::swap(evaluator.searched(), &mut searched);
            let outcome = evaluator.boolean(Query { cells: &cells, root }, &constants);
            std::mem::swap(evaluator.searched(), &mut searched);
            budget.charge(evaluator.cost());
            match outcome {
                Ok(true) => verdicts.report_match(snapshot, *segment_index, stream, view.subscriptions_of(*row)),
                Ok(false) => {}
                Err(EvaluateError::CostLimit { .. }) => return true,
                // A larger allowance would not help.
                Err(error) => {
                    verdicts.report_failure(snapshot, *segment_index, stream, view.subscriptions_of(*row), &error)
                }
            }
            false
        });
    }
    let error = EvaluateError::CostLimit { limit: budget.limit() };
    for (segment_index, row) in pending {
        let subscriptions = snapshot.segments[segment_index].segment.view().subscriptions_of(row);
        if verdicts.is_needed(snapshot, segment_index, stream, subscriptions.clone()) {
            verdicts.report_failure(snapshot, segment_index, stream, subscriptions, &error);
        }
    }
    budget.left()
}
