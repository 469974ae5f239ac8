//! Dates and times that a `WHERE` reads as numbers. They are NaN, so that each comparison with them is false.

use crate::plan::parts::{DefinitionId, OperandId, QueryId, Reading, SourceKind};
use crate::plan::population::Population;
use foldhash::fast::FixedState;
use hashbrown::{HashMap, HashSet};
use std::sync::Arc;

/// After an edit, an operand must have had one such value for so many queries before the queries are searched again.
const QUERIES_OF_A_VALUE: usize = 16;

/// Whether a [whole](crate::plan::whole) value begins like `2026-05` or `13:30`.
#[inline]
pub(super) fn is_date(value: &str) -> bool {
    let digits = |bytes: &[&u8]| bytes.iter().all(|byte| byte.is_ascii_digit());
    match value.as_bytes() {
        [0, a, b, c, d, b'-', e, f, ..] => digits(&[a, b, c, d, e, f]),
        [0, a, b, b':', c, d, ..] => digits(&[a, b, c, d]),
        _ => false,
    }
}

/// What an operand reads of which node of a block, also if a chain has passed that node on.
fn origin(population: &Population, operand: OperandId) -> (DefinitionId, Reading) {
    let parts = population.parts();
    let mut definition = parts.operands[operand].definition;
    while let SourceKind::Found(query) = parts.sources[parts.definitions[definition].key.source].kind {
        definition =
            population.queries()[query].key.outputs[parts.definitions[definition].key.path as usize].definition;
    }
    (definition, parts.operands[operand].reading)
}

/// Finds the subscriptions that are warned of such values, each once.
#[derive(Debug, Default)]
pub(crate) struct MisreadDates {
    /// For each operand that has had a date: the version of the population that was searched for it, and the dates since.
    searched: HashMap<OperandId, (u64, usize), FixedState>,
    /// The subscriptions that have been warned, each with the version since which it is there.
    warned: HashSet<(Arc<str>, u64), FixedState>,
    /// Those that have yet to be warned.
    pub(crate) new: Vec<Arc<str>>,
}

impl MisreadDates {
    /// Notes that an operand has a date.
    pub(super) fn note(&mut self, population: &Population, operand: OperandId) {
        let (version, values) = self.searched.entry(operand).or_insert((u64::MAX, usize::MAX));
        *values = values.saturating_add(1);
        if *version == population.version() || *values < population.len() / QUERIES_OF_A_VALUE {
            return;
        }
        (*version, *values) = (population.version(), 0);
        let misreads = |id: &QueryId| {
            population.queries()[*id].key.condition.as_ref().is_some_and(|own| {
                own.form.numeric_operands().any(|own| origin(population, own) == origin(population, operand))
            })
        };
        let affected =
            population.subscriptions().iter().map(|(_, own)| own).filter(|own| own.steps.iter().any(misreads));
        let earlier = std::mem::take(&mut self.warned);
        let is_there = |(id, since): &(Arc<str>, u64)| population.find(id).is_some_and(|own| own.since == *since);
        self.warned = earlier.into_iter().filter(is_there).collect();
        self.new
            .extend(affected.filter(|own| self.warned.insert((own.id.clone(), own.since))).map(|own| own.id.clone()));
    }
}
