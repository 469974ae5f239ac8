//! Chooses the blocks that go into pattern tables. Every choice gives the same answers.
//!
//! A subscription has at most one such block, in its first step. All subscriptions of a table have the same *context*:
//! the other pattern nodes of that step, and the structure of its operator. Otherwise each run would meet the tuples
//! and conditions of many subscriptions that it does not serve.

use super::order::ConstantOrder;
use super::{PatternTables, TableId, TablePlace};
use crate::collections::persistent::SharedMap;
use crate::plan::patterns::paths::{CompiledPath, PathId, Paths};
use sardonyx_query::ir::cells::Cell;
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The first paths of a structure stay separate sources, so that a few joins never pay for a table.
const SAMPLE_COUNT: usize = 16;
/// The first blocks in each context stay separate too, since a table of one entry gains nothing.
const SEPARATE_BLOCKS: u32 = 2;
/// The most entries for paths that differ only in thresholds or context. Further such blocks share an ordinary source.
/// Paths below the document element get one entry, because each entry is evaluated.
const MAX_ENTRIES_OF_PATH: u32 = 4;
/// The distance between the numbers of entries that are added at either end of a table.
const NUMBER_STEP: i64 = 1 << 40;
/// Keeps numbers and their complements away from the bounds that have special meanings.
const MAX_NUMBER: i64 = 1 << 62;

/// How a new subscription gets its place.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Placement {
    Automatic,
    Fixed(Option<TablePlace>),
}

/// A block that may go into a table.
#[derive(Debug)]
pub(crate) struct CandidateBlock {
    pub(crate) block: usize,
    pub(crate) stream: Option<Arc<str>>,
    /// The root path as written, and without its thresholds.
    pub(crate) path: PathId,
    pub(crate) shared_path: PathId,
    pub(crate) context_hash: u64,
    /// The most entries that its table may have.
    pub(crate) capacity: usize,
}

/// The stream of a block, the cells of its root path, and the number of its constants.
type Structure = (Option<Arc<str>>, Box<[Cell]>, usize);

#[derive(Clone, Debug, Default)]
struct SimilarBlocks {
    samples: Vec<PathId>,
    /// Set once the samples are complete.
    order: Option<ConstantOrder>,
    by_context: SharedMap<u64, ContextBlocks>,
}

#[derive(Clone, Debug, Default)]
struct ContextBlocks {
    separate_count: u32,
    /// The table that takes new entries.
    open_table: Option<TableId>,
    /// The latest place of each path. Its entry may have been removed.
    places: SharedMap<PathId, TablePlace>,
}

/// The history of placements. Like the paths that it refers to, it only grows.
#[derive(Clone, Debug, Default)]
pub(crate) struct TablePlanner {
    by_structure: SharedMap<Structure, SimilarBlocks>,
    /// The number of entries that each shared path has had.
    entry_counts: SharedMap<PathId, u32>,
    table_count: u64,
}

fn get_or_default<K: Clone + Eq + std::hash::Hash, V: Clone + Default>(map: &mut SharedMap<K, V>, key: K) -> &mut V {
    if !map.contains_key(&key) {
        map.insert_mut(key.clone(), V::default());
    }
    map.get_mut(&key).expect("the key was just inserted")
}

fn structure(stream: Option<Arc<str>>, path: &CompiledPath) -> Structure {
    let (cells, _, constants) = path.parts();
    (stream, cells.into(), constants.len())
}

impl SimilarBlocks {
    fn add_sample(&mut self, path: PathId, paths: &Paths) {
        if self.order.is_none() && !self.samples.contains(&path) {
            self.samples.push(path);
            let constants: Vec<_> = self.samples.iter().map(|id| paths.get(*id).parts().2).collect();
            self.order = (constants.len() == SAMPLE_COUNT).then(|| ConstantOrder::new(&constants));
        }
    }
}

impl TablePlanner {
    /// Returns the place for a block, or `None` if it should have an ordinary source.
    pub(crate) fn place(
        &mut self,
        block: &CandidateBlock,
        paths: &Paths,
        tables: &PatternTables,
    ) -> Option<TablePlace> {
        let similar = get_or_default(&mut self.by_structure, structure(block.stream.clone(), paths.get(block.path)));
        let context = get_or_default(&mut similar.by_context, block.context_hash);
        let former = context.places.get(&block.path).copied();
        let entry = former.and_then(|place| tables.entry(tables.find(place)?));
        if entry.is_some_and(|entry| entry.path == block.path) {
            return former.map(|place| TablePlace { block: block.block, ..place });
        }
        let Some(order) = similar.order.as_ref().filter(|_| context.separate_count >= SEPARATE_BLOCKS) else {
            context.separate_count = context.separate_count.saturating_add(1);
            similar.add_sample(block.path, paths);
            return None;
        };
        let max_entries = if paths.get(block.path).walk.is_of_document_element() { MAX_ENTRIES_OF_PATH } else { 1 };
        if former.is_none() && self.entry_counts.get(&block.shared_path) >= Some(&max_entries) {
            return None;
        }
        let free = context.open_table.and_then(|table| Some((table, tables.free_number(table, block, order, paths)?)));
        let (table, number) = free.unwrap_or_else(|| (self.new_table_id(block, paths), 0));
        let place = TablePlace { block: block.block, table, number };
        self.record(block, place, paths);
        Some(place)
    }

    /// Lets later blocks share the entry or the table of a block.
    pub(crate) fn record(&mut self, block: &CandidateBlock, place: TablePlace, paths: &Paths) {
        let similar = get_or_default(&mut self.by_structure, structure(block.stream.clone(), paths.get(block.path)));
        similar.add_sample(block.path, paths);
        let context = get_or_default(&mut similar.by_context, block.context_hash);
        if !context.places.contains_key(&block.path) {
            *get_or_default(&mut self.entry_counts, block.shared_path) += 1;
        }
        (context.separate_count, context.open_table) = (SEPARATE_BLOCKS, Some(place.table));
        context.places.insert_mut(block.path, place);
    }

    /// Returns the positions of some constants of a path. Entries that agree in these tend to form one run.
    pub(crate) fn dividers(&self, stream: Option<&str>, path: &CompiledPath) -> &[usize] {
        let similar = self.by_structure.get(&structure(stream.map(Arc::from), path));
        similar.and_then(|similar| similar.order.as_ref()).map_or(&[], ConstantOrder::dividers)
    }

    /// The id is a hash, so that a table does not take over the saved tuples of an unrelated table.
    fn new_table_id(&mut self, first: &CandidateBlock, paths: &Paths) -> TableId {
        let text = paths.full_text(first.path);
        loop {
            self.table_count += 1;
            let id = xxh3_64_with_seed(text.as_bytes(), self.table_count);
            if !paths.has_table(id) {
                return id;
            }
        }
    }
}

impl PatternTables {
    /// Returns a number between those of the block's neighbours in `order`, or `None` if the table has no room there.
    fn free_number(&self, table: TableId, block: &CandidateBlock, order: &ConstantOrder, paths: &Paths) -> Option<i64> {
        let (numbers, constants) = (self.numbers(table), |path| paths.get(path).parts().2);
        let is_before = |path| order.compare(constants(path), constants(block.path)).is_le();
        let number = match numbers.split_at(numbers.partition_point(|(_, id)| is_before(self.entries[*id].path))) {
            ([], []) => 0,
            ([], [(next, _), ..]) => next - NUMBER_STEP,
            ([.., (previous, _)], []) => previous + NUMBER_STEP,
            ([.., (previous, _)], [(next, _), ..]) => (previous + 1 < *next).then(|| previous.midpoint(*next))?,
        };
        (numbers.len() < block.capacity && number.abs() < MAX_NUMBER).then_some(number)
    }
}
