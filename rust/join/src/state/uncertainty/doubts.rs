//! Remembers *doubts*: documents that might have been replies, had a cast in their block not failed.
//!
//! A doubt is stored as a possible loss (`possible_losses.rs`), so it is saved and expires in the same way. Its subject
//! is a hash of the block, the key and the query's bounds. When an absence fires, `has_doubt` looks up that hash, and a
//! hit marks the notification as uncertain.

use super::possible_losses::{MAX_PRECISE_LOSSES, value_subject};
use crate::extract::doubts::Doubt;
use crate::ids::ValueId;
use crate::plan::absences::doubts::structure_hash;
use crate::plan::absences::shapes::Shape;
use crate::plan::identity::stable_names::StableNames;
use crate::plan::patterns::bounds::Bound;
use crate::plan::population::Population;
use crate::plan::query::QueryKey;
use crate::state::State;
use crate::state::admission::ArrivedDocument;
use crate::state::results::failure::{Failure, FailureReason};
use crate::state::tuples::values::value_key;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

/// Replaces the hash of a key or of bounds in a doubt that applies to all keys or bounds.
const ANY: u64 = 0;

/// Combines the hashes of a block, a key and a query's bounds.
fn doubt_subject(block: u64, key: u64, bounds: u64) -> u64 {
    block.wrapping_add(key).wrapping_add(bounds)
}

fn bounds_hash(bounds: &[Bound], names: &mut StableNames<'_>) -> u64 {
    let hashes =
        bounds.iter().map(|bound| value_subject(&names.operand(bound.dimension.operand), &bound.min.to_le_bytes()));
    hashes.fold(ANY, u64::wrapping_add)
}

impl Doubt {
    fn key_hash(&self) -> u64 {
        self.key.iter().map(|(operand, value)| value_subject(operand, &value_key(value))).fold(ANY, u64::wrapping_add)
    }

    /// Whether the doubt may pass a threshold. An unknown measure passes.
    fn may_reach(&self, bound: &Bound) -> bool {
        self.measures.iter().all(|(operand, measure)| *operand != bound.dimension.operand || *measure >= bound.min)
    }
}

impl State {
    /// Records the doubts of a document, which has `number` in its batch. Returns one failure for each affected
    /// subscription from version `since` on.
    #[cold]
    pub(crate) fn record_doubts(
        &mut self,
        population: &Population,
        arrived: &ArrivedDocument<'_>,
        since: u64,
        number: u32,
    ) -> Vec<Failure> {
        let (mut names, mut errors) = (StableNames::new(population), BTreeMap::new());
        let by_block: BTreeMap<u64, &[Doubt]> = arrived
            .doubts
            .chunk_by(|a, b| a.block_hash == b.block_hash)
            .map(|doubts| (doubts[0].block_hash, doubts))
            .collect();
        let sources: BTreeSet<_> = arrived.doubts.iter().map(|doubt| doubt.source).collect();
        let mut subjects = BTreeSet::new();
        for query in sources.into_iter().flat_map(|source| population.absences_awaiting(source)) {
            let Some(doubts) = by_block.get(&population.awaited_block_hash(query, &mut names)) else { continue };
            let (bounds, mut error) = (query.key.bounds_of(false), None);
            let (exact_bounds, variants) =
                (bounds_hash(bounds, &mut names), population.variants_hash(query, &mut names));
            for doubt in doubts.iter().filter(|doubt| bounds.iter().all(|bound| doubt.may_reach(bound))) {
                // To bound the memory, further doubts first lose their thresholds, then their variants, and then their keys.
                let count = self.possible_losses.len() + subjects.len();
                let key = if count < MAX_PRECISE_LOSSES / 2 { doubt.key_hash() } else { ANY };
                let bounds =
                    if count < MAX_PRECISE_LOSSES / 4 && !doubt.measures.is_empty() { exact_bounds } else { ANY };
                let structure =
                    doubt.block_hash.wrapping_sub(variants).wrapping_add(population.any_variant_hash(&query.key));
                let block = if count < MAX_PRECISE_LOSSES / 3 { doubt.block_hash } else { structure };
                subjects.insert(doubt_subject(block, key, bounds));
                error.get_or_insert(&doubt.error);
            }
            let Some(error) = error else { continue };
            let subscriptions = query.subscriptions.iter().map(|id| &population.subscriptions()[*id]);
            errors.extend(subscriptions.filter(|each| each.since >= since).map(|each| (&each.id, error)));
        }
        for subject in subjects {
            self.record_possible_loss(population, subject, [arrived.time; 2], false);
        }
        let failures = errors.into_iter().map(|(id, error)| Failure {
            document_id: Some(arrived.id.clone()),
            ..Failure::new(number, id.clone(), FailureReason::UnreadableInBlock(error.clone())).of_document(&arrived.id)
        });
        failures.collect()
    }

    /// Whether a doubt within `times` may have been a reply for this query and key, in a subscription of version
    /// `since`.
    pub(crate) fn has_doubt(
        &self,
        population: &Population,
        shape: &Shape,
        query: &QueryKey,
        key: &[ValueId],
        times: RangeInclusive<i64>,
        since: u64,
    ) -> bool {
        let finds_doubts = |id| population.parts().pattern_nodes[id].has_doubt_filter;
        if self.possible_losses.is_empty() || !shape.right.pattern_nodes().any(finds_doubts) {
            return false;
        }
        let [pattern_nodes, operands] = shape.stable_names(population);
        let mut names = StableNames::new(population);
        let structure = structure_hash(pattern_nodes.iter().chain(operands));
        let block = structure
            .wrapping_add(population.variants_hash(&population.queries()[population.query_ids[query]], &mut names));
        let structure = structure.wrapping_add(population.any_variant_hash(query));
        let values = operands.iter().zip(key).map(|(operand, value)| value_subject(operand, self.values.key(*value)));
        let key = values.fold(ANY, u64::wrapping_add);
        let bounds = bounds_hash(query.bounds_of(false), &mut names);
        [(block, key, bounds), (block, key, ANY), (block, ANY, ANY), (structure, key, ANY), (structure, ANY, ANY)]
            .into_iter()
            .flat_map(|(block, key, bounds)| {
                self.possible_losses.overlapping(doubt_subject(block, key, bounds), times.clone())
            })
            .any(|doubt| doubt.version >= since)
    }
}
