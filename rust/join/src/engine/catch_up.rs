//! Forms the pairs of [deferred](crate::state::deferred) tuples.

use super::Engine;
use super::attempts::{Occasion, within_budget};
use super::outcome::Outcome;
use crate::plan::population::Population;
use foldhash::fast::FixedState;
use hashbrown::HashSet;
use std::cell::Cell;
use std::collections::BTreeSet;

/// Pairs the deferred tuples with some serials, oldest first. A subscription that exceeds a budget fails once.
///
/// Each of their documents brings the budget that it had on arrival. The budgets are pooled, because the pairs of an
/// earlier document also do the work of the later documents that continue them.
pub(super) fn catch_up(
    population: &Population,
    engine: &mut Engine,
    occasion: Occasion,
    serials: &BTreeSet<u64>,
    outcome: &mut Outcome,
) {
    let is_first_sibling = |serial: &&u64| engine.state.deferred_siblings_before(**serial).next().is_none();
    let firsts: Vec<u64> = serials
        .iter()
        .filter(|serial| engine.state.deferred.contains(**serial))
        .filter(is_first_sibling)
        .copied()
        .collect();
    let pool = Cell::new(engine.state.settings.cost_limit.saturating_mul(firsts.len() as u64));
    let mut failed = HashSet::<_, FixedState>::default();
    for serial in firsts {
        let tuples = engine.state.deferred_siblings(serial);
        let useful: Vec<_> =
            tuples.iter().copied().filter(|id| engine.state.is_worth_pairing(population, *id)).collect();
        let own: Vec<_> = tuples.iter().map(|id| engine.state.tuples[*id].clone()).collect();
        if !useful.is_empty() {
            let occasion = Occasion { time: own[0].time, allowance: pool.get(), ..occasion };
            let mut found = within_budget(population, engine, occasion, Vec::new(), &|hearing| {
                pool.set(pool.get().saturating_sub(hearing.pair_deferred(&useful)));
                true
            });
            if !found.failures.is_empty() || !found.refused.is_empty() {
                own.iter().for_each(|tuple| engine.state.deferred.note_incomplete(tuple.serial));
            }
            found.failures.retain(|failure| failed.insert(failure.subscription_id.clone()));
            outcome.add(found);
        }
        own.iter().for_each(|tuple| engine.state.deferred.remove(tuple));
    }
}

/// Ends all deferral while there is still room for the pairs, so that the tuples which it keeps cost no document its room.
#[inline]
pub(super) fn catch_up_if_half_full(
    population: &Population,
    engine: &mut Engine,
    occasion: Occasion,
    outcome: &mut Outcome,
) {
    if !engine.state.deferred.is_empty() && engine.is_half_full() {
        let serials = engine.state.deferred.iter().map(|(id, _)| engine.state.tuples[id].serial).collect();
        catch_up(population, engine, occasion, &serials, outcome);
        engine.expire_needless(population);
    }
}
