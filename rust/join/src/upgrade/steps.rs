//! Converts the lists of steps that release 0.5.0 stored in the partial matches of step groups.
//!
//! That release had a bitmap under a separate operand, and only the last step as a measure. Releases up to 0.7.0 kept
//! such bitmaps in the packed tuples that they restored.

use crate::collections::number_sets::NumberSet;
use crate::engine::Engine;
use crate::engine::saved::restore::SavedTables;
use crate::ids::ValueId;
use crate::plan::identity::stable_names::{StableName, StableNames, digest};
use crate::plan::parts::{PatternNodeId, Reading, SourceKind};
use crate::plan::patterns::measures::Measure;
use crate::plan::population::Population;
use crate::state::tuples::values::Values;

/// The first byte of a bitmap. The number of its first word of 128 bits follows, and then its words.
const BITMAP_TAG: u8 = 2;

fn roots_of_groups(population: &Population) -> impl Iterator<Item = PatternNodeId> {
    let sources = population.parts().sources.iter().map(|(_, source)| source);
    sources.filter(|source| matches!(source.kind, SourceKind::StepGroup { .. })).map(|group| group.pattern_nodes[0])
}

/// Acquires the set of steps in a key. Returns `None` if the key is no bitmap.
fn acquire_steps(values: &mut Values, key: &[u8]) -> Option<ValueId> {
    let [BITMAP_TAG, low, high, bits @ ..] = key else { return None };
    let steps = NumberSet::from_bitmap(u16::from_le_bytes([*low, *high]).wrapping_mul(128), bits);
    Some(values.acquire_measure(&steps.map_or(Measure::NONE, Measure::Among)))
}

/// Converts the operands and values of a saved state. The caller must release the returned values once it has read the
/// tuples.
pub(super) fn convert_tables(
    population: &Population,
    tables: &mut SavedTables<'_>,
    values: &mut Values,
) -> Vec<ValueId> {
    let (parts, mut names) = (population.parts(), StableNames::new(population));
    for root in roots_of_groups(population) {
        let mut operands = parts.pattern_nodes[root].operands.iter();
        let Some(steps) = operands.find(|id| parts.operands[**id].reading == Reading::Members(0)) else { continue };
        let (of_bitmap, of_steps) = (digest([&names.pattern_node(root)[..], b"steps"]), names.operand(*steps));
        if let Some(position) = tables.operands.iter().position(|name| *name == of_bitmap) {
            // No operand has the name zero, so the measure with the last step is dropped.
            tables.operands.iter_mut().filter(|name| **name == of_steps).for_each(|name| *name = StableName::default());
            tables.operands[position] = of_steps;
        }
    }
    let mut acquired = Vec::new();
    for key in &mut tables.values {
        if let Some(steps) = acquire_steps(values, key) {
            *key = values.key(steps).to_vec().into();
            acquired.push(steps);
        }
    }
    acquired
}

pub(super) fn convert_packed_tuples(population: &Population, engine: &mut Engine) {
    if roots_of_groups(population).next().is_some() {
        engine.absence_operator().replace_packed_values(acquire_steps);
    }
}
