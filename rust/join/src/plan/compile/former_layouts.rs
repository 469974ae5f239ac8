//! Compiles the layouts of releases 0.5.0 and 0.6.0, whose tests are part of the structure (`patterns/split.rs`).
//!
//! Restored subscriptions keep these layouts. Spark also replays logged batches of release 0.6.0, whose joins must be
//! split exactly as that release chose. So nothing here may change, and no new subscription uses it.

use super::layouts::SharedPaths;
use super::queries::ReducedBlocks;
use crate::plan::patterns::bounds::FORMER_MAX_BOUNDS;
use crate::plan::patterns::paths::{CompiledPath, PathId};
use crate::plan::patterns::split::{SplitLevel, SplitPath, SplitRules};
use crate::plan::population::Population;
use crate::plan::subscription::{BlockLayout, TablePlace};
use crate::plan::variants::index::CHUNK_SIZE;
use sardonyx_query::syntax::xpath::error::XPathError;
use sardonyx_query::syntax::xpath::parser::StaticContext;

impl Population {
    /// Splits the roots that release 0.5.0 has placed in pattern tables.
    pub(super) fn split_table_entries(
        &mut self,
        blocks: &ReducedBlocks<'_>,
        places: &[TablePlace],
        context: &StaticContext<'_>,
    ) -> Result<SharedPaths, XPathError> {
        let mut shared = SharedPaths { layout: BlockLayout::Tables(places.to_vec()), ..SharedPaths::default() };
        for (place, block) in places.iter().filter_map(|place| Some((place, blocks.reduced.get(place.block)?))) {
            let written = self.paths.intern_as_written(&block.nodes[0].path, context)?;
            let split = self.paths.split_table_entry(written, place.table, place.number);
            shared.split.extend(split.map(|split| ((place.block, 0), split)));
        }
        Ok(shared)
    }

    /// Splits the blocks at the saved levels or, without those, at the levels that release 0.6.0 would choose.
    pub(super) fn split_blocks(
        &mut self,
        blocks: &mut ReducedBlocks<'_>,
        saved_levels: &[SplitLevel],
        context: &StaticContext<'_>,
    ) -> Result<SharedPaths, XPathError> {
        let is_sorted = self.sort_blocks(blocks, CompiledPath::has_unindexed_constants, context)?;
        let mut shared = SharedPaths::default();
        let mut levels = Vec::new();
        for (place, node) in blocks.shareable_nodes() {
            let (whole, bounds) = blocks.intern_path(node, &mut self.paths, context)?;
            if !self.paths.get(whole).has_unindexed_constants() {
                continue;
            }
            let written = if bounds.is_empty() { whole } else { self.paths.intern_as_written(&node.path, context)? };
            let (level, split) = match saved_levels.get(levels.len()) {
                Some(level) => (*level, self.split_at(blocks, written, *level)),
                None => self.choose_split(blocks, written, whole),
            };
            levels.push(level);
            if let Some(mut split) = split {
                if split.bounds == bounds {
                    split.written = whole;
                }
                if !self.first_structures.contains_key(&split.structure) {
                    self.first_structures.insert_mut(split.structure, split.structure);
                }
                shared.split.insert(place, split);
            }
        }
        if !shared.split.is_empty() {
            shared.layout = BlockLayout::Split { levels, numbers: Vec::new() };
        } else if is_sorted {
            // The parts must get the ids that the layout `Whole` gives them.
            *blocks = ReducedBlocks::new(blocks.query, blocks.stream);
        }
        Ok(shared)
    }

    /// `whole` is the path that the node has without a split.
    fn choose_split(
        &mut self,
        blocks: &ReducedBlocks<'_>,
        written: PathId,
        whole: PathId,
    ) -> (SplitLevel, Option<SplitPath>) {
        let general = self.split_at(blocks, written, SplitLevel::Thresholds);
        let structure = general.as_ref().map_or(whole, |split| split.structure);
        // `cat = 'c3'` is a list of one category, and joins the other lists if there are any. Very many equalities are
        // cheaper as separate structures.
        if self.paths.get(structure).has_unindexed_constants()
            && (1..CHUNK_SIZE).contains(&self.parts.variants.count())
            && let Some(split) = self.split_at(blocks, written, SplitLevel::Equalities)
            && split.structure != structure
            && self.first_structures.contains_key(&split.structure)
        {
            return (SplitLevel::Equalities, Some(split));
        }
        if general.is_none() || (whole == written && blocks.query.total.is_none()) {
            return (SplitLevel::Thresholds, general);
        }
        // Subscribers to `price * 1.19 > 50` usually agree on the factor, and a threshold is cheaper than a test. So the
        // first factor stays in its structure, and only subscribers with other factors get a test.
        let special = self.split_at(blocks, written, SplitLevel::Lists);
        let path = special.as_ref().map_or(whole, |split| split.structure);
        if self.first_structures.get(&structure).is_some_and(|first| ![path, structure].contains(first)) {
            return (SplitLevel::Thresholds, general);
        }
        self.first_structures.insert_mut(structure, path);
        (SplitLevel::Lists, special)
    }

    fn split_at(&mut self, blocks: &ReducedBlocks<'_>, written: PathId, level: SplitLevel) -> Option<SplitPath> {
        let total = blocks.query.total.as_ref();
        // A general `HAVING` is faster on a series without measures, so its first thresholds stay in their path.
        let is_general = blocks.has_general_having();
        let rules = SplitRules {
            max_measures: if total.is_some() { FORMER_MAX_BOUNDS } else { usize::MAX },
            shares_thresholds: !is_general || level >= SplitLevel::Thresholds,
            level,
            // That release stored a total without keys once for each list.
            splits_lists: total.is_none_or(|total| !total.keys.is_empty()),
        };
        self.paths.split(written, rules, is_general)
    }
}
