//! Finds the steps whose stable names changed when windows began to include their start.
//!
//! Up to release 0.7.0, a plain window `T` and `1 us TO T` had one name, and `0 s TO T` had another. Plain windows keep
//! that name. So the partial matches of chains, and the meanings in plans, need converting only for these steps:
//!
//! | step | former lower bound in its name |
//! |---|---|
//! | `0 s TO T`, which may have been edited into `T` since | 0 |
//! | `1 us TO T` | none |
//! | a negative lower bound between blocks that are written alike, with a `WHERE` that compares them | none |

use crate::buckets::plan::entry_meaning;
use crate::buckets::saved_plan::{SavedPlan, identity};
use crate::engine::saved::restore::SavedTables;
use crate::plan::identity::meaning::{compile_alone, meaning, meaning_with};
use crate::plan::identity::stable_names::{StableName, StableNames};
use crate::plan::parts::{QueryId, SourceId, SourceKind};
use crate::plan::population::Population;
use crate::plan::query::{STRICTLY_LATER, TwinRule};
use sardonyx_query::syntax::xscl::ast::OperatorKind;
use std::collections::BTreeMap;

/// Each choice among so many steps of a chain is tried. Later steps follow the last of these.
const MAX_CHOICES: usize = 6;

/// Returns each way in which some of these steps may have been named differently.
fn former_spellings(population: &Population, steps: &[QueryId]) -> impl Iterator<Item = Vec<(QueryId, Option<i64>)>> {
    let former = |step: &QueryId| {
        let key = &population.queries()[*step].key;
        matches!(key.kind, OperatorKind::FollowedBy | OperatorKind::Absence).then_some(())?;
        match key.named_min_gap {
            0 => Some((*step, Some(0))),
            STRICTLY_LATER => Some((*step, None)),
            _ => (key.twin_rule() == TwinRule::Ignored).then_some((*step, None)),
        }
    };
    let renamed: Vec<_> = steps.iter().filter_map(former).collect();
    (1..1_u32 << renamed.len().min(MAX_CHOICES)).map(move |choice| {
        let chosen = renamed.iter().enumerate().filter(|(at, _)| (choice >> (*at).min(MAX_CHOICES - 1)) & 1 == 1);
        chosen.map(|(_, step)| *step).collect()
    })
}

/// The names of a source, of its pattern nodes and of their operands.
fn names_of(population: &Population, names: &mut StableNames<'_>, source: SourceId) -> Vec<StableName> {
    let (parts, mut all) = (population.parts(), vec![names.source(source)]);
    for node in &parts.sources[source].pattern_nodes {
        all.push(names.pattern_node(*node));
        all.extend(parts.pattern_nodes[*node].operands.iter().map(|operand| names.stored_operand(*operand)));
    }
    all
}

/// Maps the former names of partial matches, and of their parts, to the current names. A name that is in use stays.
pub(super) fn renamed_parts(population: &Population) -> BTreeMap<StableName, StableName> {
    let (mut current, mut renamed, mut in_use) = (StableNames::new(population), BTreeMap::new(), Vec::new());
    for (source, entry) in population.parts().sources.iter() {
        let SourceKind::PartialMatches(last) = entry.kind else { continue };
        let earlier = |step: &QueryId| population.previous_step(&population.queries()[*step].key);
        let steps: Vec<QueryId> = std::iter::successors(Some(last), earlier).collect();
        let names = names_of(population, &mut current, source);
        for spelling in former_spellings(population, &steps) {
            let former = names_of(population, &mut StableNames::with_lower_bounds(population, spelling), source);
            renamed.extend(former.into_iter().zip(names.iter().copied()));
        }
        in_use.extend(names);
    }
    in_use.iter().for_each(|name| _ = renamed.remove(name));
    renamed
}

pub(super) fn convert_tables(population: &Population, tables: &mut SavedTables<'_>) {
    let renamed = renamed_parts(population);
    for name in tables.sources.iter_mut().chain(&mut tables.pattern_nodes).chain(&mut tables.operands) {
        *name = renamed.get(name).copied().unwrap_or(*name);
    }
}

/// Gives the entries of a plan the current meanings of their subscriptions, so that those are found after a rewording.
pub(super) fn with_current_meanings(population: &Population, mut plan: SavedPlan) -> SavedPlan {
    let by_meaning: BTreeMap<u128, [u8; 16]> = plan.entries.iter().map(|(key, entry)| (entry.meaning, *key)).collect();
    for (_, subscription) in population.subscriptions().iter() {
        let Some(alone) = compile_alone(subscription.registration()) else { continue };
        let Some(compiled) = alone.find(&subscription.id) else { continue };
        let saved_as = |spelling| {
            let former = meaning_with(&mut StableNames::with_lower_bounds(&alone, spelling), &alone, compiled);
            by_meaning.get(&entry_meaning(former, subscription)).copied()
        };
        let key = Some(identity(subscription)).filter(|key| plan.entries.contains_key(key));
        let key = key.or_else(|| former_spellings(&alone, &compiled.steps).find_map(saved_as));
        if let Some(entry) = key.and_then(|key| plan.entries.get_mut(&key)) {
            entry.meaning = entry_meaning(meaning(&alone, compiled), subscription);
        }
    }
    plan
}
