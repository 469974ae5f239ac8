//! The naive matcher, which evaluates every row without using the index. It is the oracle for all other matchers.
//!
//! It evaluates filters as written, so comparisons with it also test normalisation. It shares the evaluator and the
//! axes with the other matchers, and so cannot reveal their faults. For those, the tests compare it with libxml2 and
//! with an evaluator in Python.

use super::postponed;
use super::results::Matches;
use crate::Snapshot;
use sardonyx_document::Document;
use sardonyx_query::eval::Evaluator;
use sardonyx_query::ir::cells::Query;
use sardonyx_query::ir::symbols::DocumentSymbols;

/// Matches one document; `cost_limit` bounds all evaluations together.
pub fn match_document(snapshot: &Snapshot, document: &Document, stream: Option<&str>, cost_limit: u64) -> Matches {
    let mut matches = Matches::default();
    let mut budget = postponed::budget(cost_limit, snapshot);
    let mut postponed_rows = Vec::new();
    for (number, entry) in snapshot.segments.iter().enumerate() {
        let segment = &*entry.segment;
        let symbols = DocumentSymbols::new(document, segment.symbols());
        let view = segment.view();
        let (mut cells, mut constants) = (Vec::new(), Vec::new());
        let mut satisfied = Vec::new();
        for signature in 0..view.signature_count() {
            let signature = view.signature(signature);
            let root = view.source(&signature).extract(&mut cells);
            let query = Query { cells: &cells, root };
            for row in signature.rows.clone() {
                view.constants(&signature, row, &mut constants);
                let subscriptions = view.subscriptions_of(row);
                let mut evaluator = Evaluator::new(document, &symbols, budget.allowance());
                match evaluator.boolean(query, &constants) {
                    Ok(true) => satisfied.push(subscriptions),
                    Ok(false) => {}
                    Err(_) => postponed_rows.push((number, row)),
                }
                budget.charge(evaluator.cost());
            }
        }
        matches.add(snapshot, number, stream, satisfied);
    }
    postponed::decide(postponed_rows, budget, snapshot, document, stream, &mut matches);
    matches
}
