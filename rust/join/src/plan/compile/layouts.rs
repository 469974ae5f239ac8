//! Chooses how the blocks of a subscription are split into structures and tests (`patterns/split.rs`).
//!
//! Every choice gives the same answers. It decides under which names the state stores the nodes, so a subscription keeps
//! its layout until it is replaced.

use super::queries::ReducedBlocks;
use crate::plan::patterns::bounds::MAX_BOUNDS;
use crate::plan::patterns::graph_minor::ReducedBlock;
use crate::plan::patterns::paths::PathId;
use crate::plan::patterns::split::{SplitLevel, SplitPath, SplitRules};
use crate::plan::population::Population;
use crate::plan::subscription::BlockLayout;
use crate::plan::variants::index::CHUNK_SIZE;
use sardonyx_query::syntax::xpath::error::XPathError;
use sardonyx_query::syntax::xpath::parser::StaticContext;
use std::collections::BTreeMap;

/// The split paths of a subscription, by the numbers of their block and of their node in it.
pub(super) type SplitPaths = BTreeMap<(usize, usize), SplitPath>;

impl Population {
    /// Splits the blocks as `layout` says or, without a layout, as suits the population. Also returns the levels.
    pub(super) fn split_blocks(
        &mut self,
        blocks: &mut ReducedBlocks<'_>,
        layout: Option<&BlockLayout>,
        context: &StaticContext<'_>,
    ) -> Result<(SplitPaths, Vec<SplitLevel>), XPathError> {
        let (mut splits, mut levels) = (SplitPaths::new(), Vec::new());
        let saved_levels = match layout {
            None if self.shares_constants => &[][..],
            None | Some(BlockLayout::Whole) => return Ok((splits, levels)),
            Some(BlockLayout::Split { levels, .. }) => levels,
            Some(BlockLayout::Tables(places)) => {
                for (place, block) in places.iter().filter_map(|place| Some((place, blocks.reduced.get(place.block)?)))
                {
                    let written = self.paths.intern_as_written(&block.nodes[0].path, context)?;
                    let split = self.paths.split_table_entry(written, place.table, place.number);
                    splits.extend(split.map(|split| ((place.block, 0), split)));
                }
                return Ok((splits, levels));
            }
        };
        let mut is_sorted = false;
        for block in blocks.reduced.iter_mut().filter(|block| block.nodes.len() > 2 && blocks.query.total.is_none()) {
            is_sorted |= self.sort_nodes(block, context)?;
        }
        for (number, block) in blocks.reduced.iter().enumerate() {
            // A series stores only the measures of the root.
            for (position, node) in
                block.nodes.iter().enumerate().filter(|(at, _)| blocks.query.total.is_none() || *at == 0)
            {
                let (whole, bounds) = blocks.intern_path(node, &mut self.paths, context)?;
                if !self.paths.get(whole).has_unindexed_constants() {
                    continue;
                }
                let written =
                    if bounds.is_empty() { whole } else { self.paths.intern_as_written(&node.path, context)? };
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
                    splits.insert((number, position), split);
                }
            }
        }
        if is_sorted && splits.is_empty() {
            // The parts must get the ids that the layout `Whole` gives them.
            *blocks = ReducedBlocks::new(blocks.query, blocks.stream);
        }
        Ok((splits, levels))
    }

    /// Sorts the branches of a block by their paths, so that a saved layout fits every wording of the same join. Returns
    /// false if they need no sorting.
    fn sort_nodes(&mut self, block: &mut ReducedBlock, context: &StaticContext<'_>) -> Result<bool, XPathError> {
        let paths = block.nodes[1..].iter().map(|node| Ok(self.paths.intern(&node.path, context)?.0));
        let paths = paths.collect::<Result<Vec<PathId>, XPathError>>()?;
        if !paths.iter().any(|path| self.paths.get(*path).has_unindexed_constants()) {
            return Ok(false);
        }
        let mut keys: Vec<Vec<String>> = vec![Vec::new()];
        for (node, path) in block.nodes[1..].iter().zip(paths) {
            keys.push([&keys[node.parent.map_or(0, usize::from)][..], &[self.paths.full_text(path)]].concat());
        }
        let mut sorted: Vec<_> = (0_u16..).zip(std::mem::take(&mut block.nodes)).collect();
        sorted.sort_by_key(|(former, _)| &keys[usize::from(*former)]);
        let moved: BTreeMap<u16, u16> = sorted.iter().map(|(former, _)| *former).zip(0..).collect();
        block.nodes = sorted.into_iter().map(|(_, node)| node).collect();
        for position in block.nodes.iter_mut().map(|node| &mut node.parent).chain(&mut block.positions).flatten() {
            *position = moved[position];
        }
        Ok(true)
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
        let is_general = total.is_some_and(|total| total.having.rising_total().is_none());
        let rules = SplitRules {
            max_measures: if total.is_some() { MAX_BOUNDS } else { usize::MAX },
            shares_thresholds: !is_general || level >= SplitLevel::Thresholds,
            level,
            // Without keys, the lists of a total are all that keeps unrelated values out of one series.
            splits_lists: total.is_none_or(|total| !total.keys.is_empty()),
        };
        self.paths.split(written, rules, is_general)
    }
}
