//! Evaluates the filters of a segment as conditions on single nodes, for callers that need the matching nodes.
//!
//! Postings describe paths from the document node, so only columnar evaluation and verification take part.

use super::alternatives::SatisfiedOrigins;
use super::columnar::{ColumnarEvaluator, CommonResults};
use super::results::append;
use crate::budget::Budget;
use crate::segment::Segment;
use sardonyx_document::{Document, NodeId};
use sardonyx_query::eval::Evaluator;
use sardonyx_query::ir::symbols::DocumentSymbols;
use std::ops::Range;

/// A node may cost this many times its equal share of the budget, so a hopeless attempt ends early.
const MAX_SHARES: u64 = 4;

/// Calls `report` for each of `nodes` in turn, with the subscriptions that are true there. `report` returns its own cost.
///
/// Subtracts all costs from `remaining`. Returns `None` as soon as any subscription is undecided.
pub fn match_nodes(
    segment: &Segment,
    document: &Document,
    nodes: &[NodeId],
    remaining: &mut u64,
    mut report: impl FnMut(&[Range<u32>]) -> u64,
) -> Option<()> {
    let (view, mut symbols) = (segment.view(), DocumentSymbols::default());
    symbols.fill(document, segment.symbols());
    let mut evaluator = Evaluator::new(document, &symbols, *remaining);

    let allowance = (*remaining / nodes.len().max(1) as u64).saturating_mul(MAX_SHARES);
    let (mut columnar, mut common) = (ColumnarEvaluator::default(), CommonResults::default());
    let (mut satisfied, mut to_verify, mut constants) = (Vec::new(), Vec::new(), Vec::new());
    let mut origins = SatisfiedOrigins::default();
    for node in nodes.iter().copied() {
        let mut budget = Budget::whole(allowance.min(*remaining));
        satisfied.clear();
        let outcome = view.indexed_signatures().try_for_each(|signature| {
            let rows = std::iter::once(signature.rows.clone());
            let collect = |rows, is_proven| match is_proven {
                true => append(&mut satisfied, view.subscriptions_of_rows(rows)),
                false => to_verify.push(rows),
            };
            columnar.context = node;
            if columnar
                .evaluate((&view, &signature), rows, (&mut evaluator, &mut common), &mut budget, collect)
                .is_none()
            {
                to_verify.push(signature.rows.clone());
            }
            for row in to_verify.drain(..).flatten() {
                view.constants(&signature, row, &mut constants);
                evaluator.allow(budget.left());
                let holds = evaluator.boolean_at(view.query(&signature), &constants, node);
                budget.charge(evaluator.cost());
                if holds.ok()? {
                    append(&mut satisfied, view.subscriptions_of(row));
                }
            }
            Some(())
        });
        *remaining -= budget.limit() - budget.left();
        outcome?;
        origins.resolve(segment, &mut satisfied, &mut Vec::new());
        *remaining = remaining.checked_sub(report(&satisfied))?;
    }
    Some(())
}
