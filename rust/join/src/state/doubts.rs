//! Keeps [doubts](crate::plan::doubts) as possible losses, which are saved and expire like those of limits.

use super::found::{Failure, Reason};
use super::possible_losses::{PRECISE, of_value};
use super::values::{ValueId, key_of};
use super::{Arrived, State};
use crate::extract::doubts::Doubt;
use crate::plan::bounds::Bound;
use crate::plan::doubts::block_hash;
use crate::plan::names::Names;
use crate::plan::population::Population;
use crate::plan::query::QueryKey;
use crate::plan::shapes::Shape;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

/// In place of the hash of a key or of bounds: the doubt concerns all of them.
const ANY: u64 = 0;

/// The subject of the doubts of a block, given the hashes of that block, of a key and of a query's bounds.
fn subject(block: u64, key: u64, bounds: u64) -> u64 {
    block.wrapping_add(key).wrapping_add(bounds)
}

fn bounds_hash(bounds: &[Bound], names: &mut Names<'_>) -> u64 {
    let hashes =
        bounds.iter().map(|bound| of_value(&names.operand(bound.dimension.operand), &bound.least.to_le_bytes()));
    hashes.fold(ANY, u64::wrapping_add)
}

impl Doubt {
    fn key_hash(&self) -> u64 {
        self.key.iter().map(|(operand, value)| of_value(operand, &key_of(value))).fold(ANY, u64::wrapping_add)
    }

    fn may_reach(&self, bound: &Bound) -> bool {
        self.measures.iter().all(|(operand, measure)| *operand != bound.dimension.operand || *measure >= bound.least)
    }
}

impl State {
    /// Notes the doubts of the document with a number. Returns one failure for each subscription that they concern.
    #[cold]
    pub(crate) fn note_doubts(&mut self, population: &Population, arrived: &Arrived<'_>, number: u32) -> Vec<Failure> {
        let (mut names, mut errors) = (Names::new(population), BTreeMap::new());
        let by_block: BTreeMap<u64, &[Doubt]> =
            arrived.doubts.chunk_by(|a, b| a.block == b.block).map(|doubts| (doubts[0].block, doubts)).collect();
        let sources: BTreeSet<_> = arrived.doubts.iter().map(|doubt| doubt.source).collect();
        let mut subjects = BTreeSet::new();
        for query in sources.into_iter().flat_map(|source| population.absences_awaiting(source)) {
            let Some(doubts) = by_block.get(&population.awaited_block(query, &mut names)) else { continue };
            let (bounds, mut error) = (query.key.bounds_of(false), None);
            let exact_bounds = bounds_hash(bounds, &mut names);
            for doubt in doubts.iter().filter(|doubt| bounds.iter().all(|bound| doubt.may_reach(bound))) {
                // To bound the memory, many doubts lose their thresholds, and then their keys.
                let count = self.possible_losses.len() + subjects.len();
                let key = if count < PRECISE / 2 { doubt.key_hash() } else { ANY };
                let bounds = if count < PRECISE / 4 && !doubt.measures.is_empty() { exact_bounds } else { ANY };
                subjects.insert(subject(doubt.block, key, bounds));
                error.get_or_insert(&doubt.error);
            }
            let Some(error) = error else { continue };
            errors.extend(query.subscriptions.iter().map(|id| (&population.subscriptions()[*id].id, error)));
        }
        for subject in subjects {
            self.note_possible_loss(population, subject, [arrived.time; 2], false);
        }
        let failures = errors.into_iter().map(|(id, error)| Failure {
            document_id: Some(arrived.id.clone()),
            ..Failure::new(number, id.clone(), Reason::UnreadableInBlock(error.clone()))
        });
        failures.collect()
    }

    /// Whether a query of a shape has a doubt with a key and one of some timestamps.
    pub(crate) fn has_doubt(
        &self,
        population: &Population,
        shape: &Shape,
        query: &QueryKey,
        key: &[ValueId],
        times: RangeInclusive<i64>,
    ) -> bool {
        let finds_doubts = |id| population.parts().definitions[id].finds_doubts;
        if self.possible_losses.is_empty() || !shape.right.definitions().any(finds_doubts) {
            return false;
        }
        let [definitions, operands] = shape.names(population);
        let block = block_hash(definitions.iter().chain(operands).copied());
        let values = operands.iter().zip(key).map(|(operand, value)| of_value(operand, self.values.key(*value)));
        let key = values.fold(ANY, u64::wrapping_add);
        let bounds = bounds_hash(query.bounds_of(false), &mut Names::new(population));
        [(key, bounds), (key, ANY), (ANY, ANY)]
            .into_iter()
            .any(|(key, bounds)| self.possible_losses.find(subject(block, key, bounds), times.clone()).is_some())
    }
}
