//! Forms the pairs of deferred tuples (`state/tuples/deferred.rs`), when a later step of a chain needs them or memory
//! runs short.
//!
//! The deferred tuples of one document, its *siblings*, are paired together in one transaction.

use super::Engine;
use super::attempts::{Trigger, within_budget};
use super::outcome::Outcome;
use crate::plan::population::Population;
use foldhash::fast::FixedState;
use hashbrown::HashSet;
use std::cell::Cell;
use std::collections::BTreeSet;

/// Pairs the deferred tuples with these serials, oldest first. A subscription that exceeds a budget gets only one
/// failure.
///
/// Each of their documents contributes the budget that it had on arrival. The budgets are pooled, because the pairs of
/// an earlier document also do the work of the later documents that continue them.
pub(super) fn catch_up(
    population: &Population,
    engine: &mut Engine,
    trigger: Trigger,
    serials: &BTreeSet<u64>,
    outcome: &mut Outcome,
) {
    let is_first_sibling = |serial: &&u64| engine.state.deferred_siblings_before(**serial).next().is_none();
    let first_serials: Vec<u64> = serials
        .iter()
        .filter(|serial| engine.state.deferred.contains(**serial))
        .filter(is_first_sibling)
        .copied()
        .collect();
    let pool = Cell::new(engine.state.settings.cost_limit.saturating_mul(first_serials.len() as u64));
    let mut failed = HashSet::<_, FixedState>::default();
    for serial in first_serials {
        let tuples = engine.state.deferred_siblings(serial);
        let useful: Vec<_> =
            tuples.iter().copied().filter(|id| engine.state.is_worth_pairing(population, *id)).collect();
        let siblings: Vec<_> = tuples.iter().map(|id| engine.state.tuples[*id].clone()).collect();
        if !useful.is_empty() {
            let trigger = Trigger { time: siblings[0].time, allowance: pool.get(), ..trigger };
            let mut document_outcome = within_budget(population, engine, trigger, Vec::new(), &|attempt| {
                pool.set(pool.get().saturating_sub(attempt.pair_deferred(&useful)));
                true
            });
            if !document_outcome.failures.is_empty() || !document_outcome.refused.is_empty() {
                siblings.iter().for_each(|tuple| engine.state.deferred.note_incomplete(tuple.serial));
            }
            document_outcome
                .failures
                .retain(|failure| failure.subject.is_some() || failed.insert(failure.subscription_id.clone()));
            outcome.add(document_outcome);
        }
        siblings.iter().for_each(|tuple| engine.state.deferred.remove(tuple));
    }
}

/// Ends all deferral while there is still room for the pairs. Deferral keeps tuples beyond their windows, which must
/// not cause a document to be refused.
#[inline]
pub(super) fn catch_up_if_half_full(
    population: &Population,
    engine: &mut Engine,
    trigger: Trigger,
    outcome: &mut Outcome,
) {
    if !engine.state.deferred.is_empty() && engine.is_half_full() {
        let serials = engine.state.deferred.iter().map(|(id, _)| engine.state.tuples[id].serial).collect();
        catch_up(population, engine, trigger, &serials, outcome);
        engine.shorten_expiries(population);
    }
}
