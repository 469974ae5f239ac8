//! Reads and compiles the layouts of releases 0.5.0 and 0.6.0, whose tests are part of the structure (`split.rs`).
//!
//! A restored subscription keeps its layout, and is saved with it again. So the placements of any later release may
//! contain these layouts, and nothing here may change.

use super::series::PADDED_BOUNDS;
use super::split::{SplitLevel, SplitRules, split_path, split_table_entry};
use crate::plan::compile::layouts::{BlockSplitter, SplitPaths};
use crate::plan::compile::queries::ReducedBlocks;
use crate::plan::identity::placements::{IndexPlacements, Placement};
use crate::plan::patterns::paths::{CompiledPath, PathId, Paths};
use crate::plan::patterns::split::SplitPath;
use crate::plan::population::Population;
use crate::plan::subscription::BlockLayout;
use sardonyx_index::bytes::{Malformed, Read, Reader, Writer};
use sardonyx_query::syntax::xpath::error::XPathError;
use sardonyx_query::syntax::xpath::parser::StaticContext;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The first byte of each place in a pattern table, and of a list of levels.
const TABLE_PLACE_TAG: u8 = 0;
const LEVELS_TAG: u8 = 2;

/// Decodes the result of [`Population::index_placements`].
///
/// # Errors
/// If the bytes are malformed.
pub fn index_placements(saved: &[u8]) -> Read<IndexPlacements> {
    IndexPlacements::read(saved, read_split_layout)
}

/// Returns a population that extracts the same witnesses as the one whose [`Population::save_placements`] were saved,
/// or `None` if this population does.
///
/// # Errors
/// If the placements are malformed.
pub fn placed(population: &Population, saved: &[u8]) -> Read<Option<Population>> {
    let placements = Placement::read_all(&mut Reader::new(saved), read_split_layout)?;
    if placements.len() != population.len() {
        return Err(Malformed("the placements of joins are of another generation of the index"));
    }
    let by_number = BTreeMap::from_iter(population.subscriptions().iter().map(|(number, _)| number).zip(placements));
    Ok(population.with_placements(|number| by_number.get(&number).cloned()))
}

pub(super) fn read_split_layout(reader: &mut Reader<'_>) -> Read<BlockLayout> {
    let mut places = Vec::new();
    while !reader.is_empty() {
        if reader.take(1)?[0] == LEVELS_TAG {
            let all = [SplitLevel::Lists, SplitLevel::Thresholds, SplitLevel::Equalities];
            let levels = reader.block()?.iter().map(|level| all.get(usize::from(*level)).copied());
            let levels = levels.collect::<Option<_>>().ok_or(Malformed("a condition is shared in an unknown way"))?;
            return Ok(layout_with_levels(levels, reader.list(Reader::read_u32)?));
        }
        places.push(TablePlace { block: reader.read_u32()?, table: reader.read_u64()?, number: reader.read_i64()? });
    }
    Ok(BlockLayout::Split { splitter: Arc::new(TablePlaces(places)), numbers: None })
}

pub(super) fn layout_with_levels(levels: Vec<SplitLevel>, numbers: Vec<u32>) -> BlockLayout {
    BlockLayout::Split { splitter: Arc::new(Levels(levels)), numbers: Some(numbers) }
}

#[derive(Debug)]
struct TablePlace {
    block: u32,
    table: u64,
    number: i64,
}

/// The layout of release 0.5.0, which placed the roots of blocks in pattern tables.
#[derive(Debug)]
struct TablePlaces(Vec<TablePlace>);

impl BlockSplitter for TablePlaces {
    fn split(
        &self,
        paths: &mut Paths,
        blocks: &mut ReducedBlocks<'_>,
        context: &StaticContext<'_>,
    ) -> Result<SplitPaths, XPathError> {
        let mut splits = SplitPaths::new();
        for place in &self.0 {
            let Some(block) = blocks.reduced.get(place.block as usize) else { continue };
            let written = paths.intern_as_written(&block.nodes[0].path, context)?;
            let split = split_table_entry(paths, written, place.table, place.number);
            splits.extend(split.map(|split| ((place.block as usize, 0), split)));
        }
        Ok(splits)
    }

    fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::default();
        for place in &self.0 {
            writer.bytes.push(TABLE_PLACE_TAG);
            writer.write_u32(place.block);
            writer.write_u64(place.table);
            writer.write_i64(place.number);
        }
        writer.bytes
    }
}

/// The layout of release 0.6.0: a level for each path with constants.
#[derive(Debug)]
struct Levels(Vec<SplitLevel>);

impl BlockSplitter for Levels {
    fn split(
        &self,
        paths: &mut Paths,
        blocks: &mut ReducedBlocks<'_>,
        context: &StaticContext<'_>,
    ) -> Result<SplitPaths, XPathError> {
        let mut levels = self.0.iter();
        split_blocks(paths, blocks, context, |paths, blocks, written, _| {
            split_at(paths, blocks, written, *levels.next()?)
        })
    }

    fn encode(&self) -> Vec<u8> {
        let mut writer = Writer { bytes: vec![LEVELS_TAG] };
        writer.block(&Vec::from_iter(self.0.iter().map(|level| *level as u8)));
        writer.bytes
    }
}

/// Calls `split_one` for each path with constants. It gets the path as written, and the path that the node has without a
/// split.
pub(super) fn split_blocks(
    paths: &mut Paths,
    blocks: &mut ReducedBlocks<'_>,
    context: &StaticContext<'_>,
    mut split_one: impl FnMut(&mut Paths, &ReducedBlocks<'_>, PathId, PathId) -> Option<SplitPath>,
) -> Result<SplitPaths, XPathError> {
    blocks.sort_branches(paths, CompiledPath::has_unindexed_constants, context)?;
    let mut splits = SplitPaths::new();
    for (place, node) in blocks.shareable_nodes() {
        let (whole, bounds) = blocks.intern_path(node, paths, context)?;
        if !paths.get(whole).has_unindexed_constants() {
            continue;
        }
        let written = if bounds.is_empty() { whole } else { paths.intern_as_written(&node.path, context)? };
        if let Some(mut split) = split_one(paths, blocks, written, whole) {
            if split.bounds == bounds {
                split.written = whole;
            }
            splits.insert(place, split);
        }
    }
    Ok(splits)
}

pub(super) fn split_at(
    paths: &mut Paths,
    blocks: &ReducedBlocks<'_>,
    written: PathId,
    level: SplitLevel,
) -> Option<SplitPath> {
    let total = blocks.query.total.as_ref();
    // A general `HAVING` is faster on a series without measures, so its first thresholds stay in their path.
    let is_general = blocks.has_general_having();
    let rules = SplitRules {
        max_measures: if total.is_some() { PADDED_BOUNDS } else { usize::MAX },
        shares_thresholds: !is_general || level >= SplitLevel::Thresholds,
        level,
        // That release stored a total without keys once for each list.
        splits_lists: total.is_none_or(|total| !total.keys.is_empty()),
    };
    split_path(paths, written, rules, is_general)
}
