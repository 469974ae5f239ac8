//! Converts the batches that Spark's driver logged up to release 0.7.0, which have a *numbering* and no placements.
//!
//! Witnesses refer to the parts of a population by id, and the ids follow from the placements. A saved state has the
//! placements of its joins. But a join that first appears in a logged batch must be placed again as that release placed it.
//!
//! | numbering | releases | new joins shared |
//! |---|---|---|
//! | 1 | up to 0.2.0 | nothing |
//! | 2 | 0.3.0 | thresholds, except in totals |
//! | 3 | 0.4.0 and 0.5.0 | thresholds |
//! | 4 | 0.6.0 | structures with the same tests, and steps |
//! | 5 | 0.7.0 | structures with optional tests, and steps |
//!
//! Numbering 5 is placed by the compiler in `plan/`, with [`Sharing::Fields`]. Before those choices change, they must be
//! copied here.

use super::layouts::{layout_with_levels, split_at, split_blocks};
use super::split::SplitLevel;
use super::states::{RestoreError, saved_placements};
use super::thresholds::{SharedThresholds, Upgrade};
use crate::engine::saved::witnesses::{decode_witnesses, write_witnesses};
use crate::plan::compile::queries::ReducedBlocks;
use crate::plan::identity::placements::Placement;
use crate::plan::pairs::step_groups::{ChainOutline, StepPlacing};
use crate::plan::patterns::graph_minor::ReducedBlock;
use crate::plan::patterns::paths::{PathId, Paths};
use crate::plan::patterns::split::SplitPath;
use crate::plan::population::{Population, Sharing};
use crate::plan::query::{PartReferences, SubscriptionId};
use crate::plan::subscription::{BlockLayout, Choice, Registration, Subscription};
use sardonyx_index::bytes::{Malformed, Read, Writer};
use sardonyx_query::syntax::xpath::error::XPathError;
use sardonyx_query::syntax::xpath::parser::QueryLimits;
use sardonyx_query::syntax::xscl::ast::NodeAt;
use std::collections::BTreeMap;

const UNKNOWN_NUMBERING: Malformed = Malformed("the witnesses are of a newer release of Sardonyx");
/// From this number of variants on, release 0.6.0 kept equalities in their structures.
const MANY_VARIANTS: usize = 1 << 14;

/// Returns the placements with which a logged batch was extracted, as [`Population::save_placements`] encodes them.
/// `population` is as its index was loaded, and `state` is the saved state directly before the batch.
///
/// # Errors
/// If the state is malformed, or the numbering unknown.
pub fn logged_placements(
    population: &Population,
    numbering: u32,
    state: Option<&[u8]>,
) -> Result<Vec<u8>, RestoreError> {
    let saved = state.map(|state| saved_placements(population, state)).transpose()?.unwrap_or_default();
    let all = population.subscriptions().iter();
    let placed = match numbering {
        1..=3 => {
            return Ok(Placement::encode_all(all.map(|(number, _)| saved.get(&number).cloned().unwrap_or_default())));
        }
        4 => placed_by_structures(population, &saved),
        5 => placed_by_fields(population, &saved),
        _ => return Err(RestoreError::Header(UNKNOWN_NUMBERING)),
    };
    let placement = |known: &Subscription| placed.placement(placed.find(&known.id).expect("the same subscriptions"));
    Ok(Placement::encode_all(all.map(|(_, known)| placement(known))))
}

/// Converts the encoded witnesses of each document of a logged batch. `population` has the [`logged_placements`].
///
/// # Errors
/// If the witnesses are malformed, or the numbering unknown.
pub fn logged_witnesses(population: &Population, numbering: u32, documents: &[&[u8]]) -> Read<Vec<Vec<u8>>> {
    let upgrade = match numbering {
        1 => Upgrade::new(population, SharedThresholds::None),
        2 => Upgrade::new(population, SharedThresholds::ExceptTotals),
        3..=5 => None,
        _ => return Err(UNKNOWN_NUMBERING),
    };
    let convert = |encoded: &&[u8]| {
        let Some(upgrade) = &upgrade else { return Ok(encoded.to_vec()) };
        let (legacy, digest) = decode_witnesses(&upgrade.legacy, encoded)?;
        let (witnesses, mut writer) = (upgrade.witnesses(population, &legacy), Writer::default());
        write_witnesses(&mut writer, witnesses.tuples.iter(), &witnesses.unsearched, &witnesses.doubts);
        writer.write_u64(digest);
        Ok(writer.bytes)
    };
    documents.iter().map(convert).collect()
}

/// Release 0.7.0 had no [`Choice::Search`]. If a join has that choice, its index had no placements, and is placed again.
fn placed_by_fields(population: &Population, saved: &BTreeMap<SubscriptionId, Placement>) -> Population {
    let all = || population.subscriptions().iter().map(|(_, known)| known);
    let has_search = |known: &Subscription| matches!(&known.layout, BlockLayout::Open { choices, .. } if choices.contains(&Choice::Search));
    let mut loaded = population.clone().with_sharing(Sharing::Fields);
    if all().any(has_search) {
        loaded = Population::new(QueryLimits::STORED, population.cost_limit()).with_sharing(Sharing::Fields);
        all().for_each(|known| loaded.add(known.registration()).expect("a query that was compiled before"));
    }
    loaded.with_placements(|number| saved.get(&number).cloned()).unwrap_or(loaded)
}

/// Release 0.6.0 first compiled an index without the state. If any saved placement differed, it compiled the joins with
/// a saved placement again, and then the others.
fn placed_by_structures(population: &Population, saved: &BTreeMap<SubscriptionId, Placement>) -> Population {
    let mut loaded = StructurePlacer::new(Population::new(QueryLimits::STORED, population.cost_limit()));
    for (_, known) in population.subscriptions().iter() {
        loaded.add(known, None, StepPlacing::Grouped(&AsWritten));
    }
    let loaded = loaded.population;
    let compiled = |number: SubscriptionId| loaded.find(&population.subscriptions()[number].id).expect("it was added");
    if saved.iter().all(|(number, placement)| *placement == loaded.placement(compiled(*number))) {
        return loaded;
    }
    let mut restored = StructurePlacer::new(loaded.emptied());
    for (number, placement) in saved {
        restored.add(compiled(*number), Some(placement.layout.clone()), StepPlacing::Fixed(&placement.steps));
    }
    for (number, _) in population.subscriptions().iter().filter(|(number, _)| !saved.contains_key(number)) {
        restored.add(compiled(number), compiled(number).layout.unnumbered(), StepPlacing::Grouped(&AsWritten));
    }
    restored.population
}

/// Release 0.6.0 compared chains with the conditions of their tests.
struct AsWritten;

impl ChainOutline for AsWritten {
    fn texts<'t>(&self, _: &'t Population, block: &'t ReducedBlock, _: &PartReferences) -> Vec<&'t str> {
        block.nodes.iter().map(|node| &*node.path).collect()
    }

    fn position(&self, at: NodeAt, _: &[NodeAt]) -> NodeAt {
        at
    }
}

/// For each structure, the path that a subscription has kept in its place, or else itself.
type FirstStructures = BTreeMap<PathId, PathId>;

/// Chooses the layouts of release 0.6.0.
struct StructurePlacer {
    population: Population,
    first_structures: FirstStructures,
}

impl StructurePlacer {
    fn new(population: Population) -> StructurePlacer {
        StructurePlacer { population, first_structures: FirstStructures::new() }
    }

    fn add(&mut self, known: &Subscription, layout: Option<BlockLayout>, steps: StepPlacing<'_>) {
        let registration = known.registration();
        let layout = self.layout(&registration, layout).expect("a query that was compiled before");
        self.population.insert(registration, Some(&layout), steps).expect("a query that was compiled before");
    }

    /// Records the structures of the `given` layout, or else chooses one.
    fn layout(&mut self, registration: &Registration, given: Option<BlockLayout>) -> Result<BlockLayout, XPathError> {
        let namespaces = Vec::from_iter(registration.namespaces.iter().map(|(prefix, uri)| (&**prefix, &**uri)));
        let context = self.population.path_context(&namespaces);
        let may_split_equalities = (1..MANY_VARIANTS).contains(&self.population.parts().variants.count());
        let paths = self.population.paths_mut();
        let mut blocks = ReducedBlocks::new(&registration.parsed, registration.stream.as_ref());
        if let Some(BlockLayout::Split { splitter, .. }) = &given {
            for split in splitter.split(paths, &mut blocks, &context)?.values() {
                self.first_structures.entry(split.structure).or_insert(split.structure);
            }
        }
        if let Some(given) = given {
            return Ok(given);
        }
        let mut levels = Vec::new();
        let splits = split_blocks(paths, &mut blocks, &context, |paths, blocks, written, whole| {
            let first_structures = &mut self.first_structures;
            let (level, split) = choose_split(paths, first_structures, blocks, [written, whole], may_split_equalities);
            levels.push(level);
            split.inspect(|split| _ = first_structures.entry(split.structure).or_insert(split.structure))
        })?;
        Ok(if splits.is_empty() { BlockLayout::Whole } else { layout_with_levels(levels, Vec::new()) })
    }
}

/// `whole` is the path that the node has without a split.
fn choose_split(
    paths: &mut Paths,
    first_structures: &mut FirstStructures,
    blocks: &ReducedBlocks<'_>,
    [written, whole]: [PathId; 2],
    may_split_equalities: bool,
) -> (SplitLevel, Option<SplitPath>) {
    let general = split_at(paths, blocks, written, SplitLevel::Thresholds);
    let structure = general.as_ref().map_or(whole, |split| split.structure);
    // `cat = 'c3'` is a list of one category, and joins the other lists if there are any.
    if paths.get(structure).has_unindexed_constants()
        && may_split_equalities
        && let Some(split) = split_at(paths, blocks, written, SplitLevel::Equalities)
        && split.structure != structure
        && first_structures.contains_key(&split.structure)
    {
        return (SplitLevel::Equalities, Some(split));
    }
    if general.is_none() || (whole == written && blocks.query.total.is_none()) {
        return (SplitLevel::Thresholds, general);
    }
    // Subscribers to `price * 1.19 > 50` usually agree on the factor, and a threshold is cheaper than a test. So the
    // first factor stays in its structure, and only subscribers with other factors get a test.
    let special = split_at(paths, blocks, written, SplitLevel::Lists);
    let path = special.as_ref().map_or(whole, |split| split.structure);
    if first_structures.get(&structure).is_some_and(|first| ![path, structure].contains(first)) {
        return (SplitLevel::Thresholds, general);
    }
    first_structures.insert(structure, path);
    (SplitLevel::Lists, special)
}
