//! Chooses the blocks that go into pattern tables. Every choice gives the same answers.
//!
//! All subscriptions of a table have the same *context*: the other pattern nodes of the step, and the structure of its
//! operator. Otherwise each run would meet the tuples and conditions of many subscriptions that it does not serve. If several
//! blocks of a step go into tables, the table of each block is part of the next block's context. The capacity of
//! those tables keeps the expected pairs of runs below the number of entries.

use super::order::ConstantOrder;
use super::{PatternTables, TableId, TablePlace};
use crate::collections::persistent::SharedMap;
use crate::plan::patterns::paths::{CompiledPath, PathId, Paths};
use sardonyx_query::ir::cells::Cell;
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The first paths of a structure stay separate sources, so that a few joins never pay for a table.
const SEPARATE_PATHS: usize = 16;
/// The order of entries is chosen from the separate paths, and again from this many paths.
const SAMPLE_COUNT: usize = 128;
/// The most entries of a table. An edit copies their list.
const MAX_CAPACITY: usize = 16384;
/// Tables of this capacity are affordable whatever their order. They pay off only for blocks with very many paths.
const MIN_CAPACITY: usize = 16;
/// The most runs that a table should have where the work can grow with their square.
const MAX_COMPARED_RUNS: usize = 32;
/// The first blocks in each context stay separate too, since a table of one entry gains nothing.
const SEPARATE_BLOCKS: u32 = 2;
/// The most entries for paths that differ only in thresholds or context. Further such blocks share an ordinary source.
/// Paths below the document element get one entry, because further runs cost a tuple for each node.
const MAX_ENTRIES_OF_PATH: u32 = 4;
/// The distance between the numbers of entries that are added at either end of a table.
const NUMBER_STEP: i64 = 1 << 47;
/// Keeps numbers and their complements away from the bounds that have special meanings.
const MAX_NUMBER: i64 = 1 << 62;

/// How a new subscription gets its place.
#[derive(Clone, Debug)]
pub(crate) enum Placement {
    Automatic,
    Fixed(Box<[TablePlace]>),
}

/// A block that may go into a table.
#[derive(Debug)]
pub(crate) struct CandidateBlock {
    pub(crate) block: usize,
    pub(crate) stream: Option<Arc<str>>,
    /// The root path as written, and without its thresholds.
    pub(crate) path: PathId,
    pub(crate) shared_path: PathId,
    /// Whether the tuples of one node meet each other.
    pub(crate) compares_runs: bool,
}

/// The stream of a block, the cells of its root path, and the number of its constants.
type Structure = (Option<Arc<str>>, Box<[Cell]>, usize);

#[derive(Clone, Debug, Default)]
struct SimilarBlocks {
    samples: Vec<PathId>,
    /// Set once there are enough samples.
    order: Option<Arc<ConstantOrder>>,
    by_context: SharedMap<u64, ContextBlocks>,
}

#[derive(Clone, Debug, Default)]
struct ContextBlocks {
    separate_count: u32,
    /// The table that takes new entries.
    open_table: Option<TableId>,
    /// The order of that table, which is unknown for a restored table.
    order: Option<Arc<ConstantOrder>>,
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

impl TablePlanner {
    fn similar_blocks(&mut self, block: &CandidateBlock, paths: &Paths) -> &mut SimilarBlocks {
        get_or_default(&mut self.by_structure, structure(block.stream.clone(), paths.get(block.path)))
    }

    /// Learns the constants of a block. This must follow its placement.
    pub(crate) fn add_sample(&mut self, block: &CandidateBlock, paths: &Paths) {
        let SimilarBlocks { samples, order, .. } = self.similar_blocks(block, paths);
        if samples.len() < SAMPLE_COUNT && !samples.contains(&block.path) {
            samples.push(block.path);
            if matches!(samples.len(), SEPARATE_PATHS | SAMPLE_COUNT) {
                let samples: Vec<_> = samples.iter().map(|id| paths.get(*id)).collect();
                *order = Some(Arc::new(ConstantOrder::new(&samples)));
            }
        }
    }

    /// Returns the most entries that the tables for some blocks of one subscription should have, or `None` if not all of
    /// these blocks should be in tables.
    pub(crate) fn capacity(&self, blocks: &[CandidateBlock], paths: &Paths) -> Option<usize> {
        let similar =
            blocks.iter().map(|block| self.by_structure.get(&structure(block.stream.clone(), paths.get(block.path))));
        let similar: Vec<&SimilarBlocks> = similar.collect::<Option<_>>()?;
        let orders: Vec<&ConstantOrder> =
            similar.iter().map(|similar| similar.order.as_deref()).collect::<Option<_>>()?;
        let are_many = similar.iter().all(|similar| similar.samples.len() == SAMPLE_COUNT);
        let smallest = if are_many { MIN_CAPACITY } else { SAMPLE_COUNT };
        (smallest.ilog2()..=MAX_CAPACITY.ilog2()).rev().map(|exponent| 1 << exponent).find(|capacity| {
            let runs = || orders.iter().map(|order| order.expected_runs(*capacity));
            // A watch compares its partners. A block with few paths is then cheaper as separate sources.
            let compared = runs().zip(blocks).skip(1).filter(|(_, block)| block.compares_runs && !are_many);
            runs().chain(compared.map(|(runs, _)| runs)).fold(1, usize::saturating_mul) <= *capacity
                && runs().zip(blocks).all(|(runs, block)| !block.compares_runs || runs <= MAX_COMPARED_RUNS)
        })
    }

    /// Returns the place for a block, or `None` if it should have an ordinary source. `together` has this block and the
    /// other blocks of its subscription that go into tables.
    pub(crate) fn place(
        &mut self,
        block: &CandidateBlock,
        context_hash: u64,
        together: &[CandidateBlock],
        paths: &Paths,
        tables: &PatternTables,
    ) -> Option<TablePlace> {
        let (capacity, is_alone) = (self.capacity(together, paths), together.len() == 1);
        let entry_count = self.entry_counts.get(&block.shared_path).copied().unwrap_or(0);
        let similar = self.similar_blocks(block, paths);
        let context = get_or_default(&mut similar.by_context, context_hash);
        let former = context.places.get(&block.path).copied();
        let entry = former.and_then(|place| tables.entry(tables.find(place)?));
        if entry.is_some_and(|entry| entry.path == block.path) {
            return former.map(|place| TablePlace { block: block.block, ..place });
        }
        let is_ready = together[0].block != block.block || context.separate_count >= SEPARATE_BLOCKS;
        let Some((order, capacity)) = similar.order.as_ref().zip(capacity).filter(|_| is_ready) else {
            context.separate_count = context.separate_count.saturating_add(1);
            return None;
        };
        let max_entries = if paths.get(block.path).walk.is_of_document_element() { MAX_ENTRIES_OF_PATH } else { 1 };
        if is_alone && former.is_none() && entry_count >= max_entries {
            return None;
        }
        let is_sorted = context.order.replace(order.clone()).is_some_and(|known| Arc::ptr_eq(&known, order));
        let open =
            context.open_table.filter(|table| (is_sorted || order.is_linear) && tables.len_of(*table) < capacity);
        let free = open.and_then(|table| Some((table, tables.free_number(table, block, order, paths)?)));
        let (table, number) = free.unwrap_or_else(|| (self.new_table_id(block, paths), 0));
        let place = TablePlace { block: block.block, table, number };
        self.record(block, context_hash, place, paths);
        Some(place)
    }

    /// Lets later blocks share the entry or the table of a block.
    pub(crate) fn record(&mut self, block: &CandidateBlock, context_hash: u64, place: TablePlace, paths: &Paths) {
        let context = get_or_default(&mut self.similar_blocks(block, paths).by_context, context_hash);
        let is_new = !context.places.contains_key(&block.path);
        (context.separate_count, context.open_table) = (SEPARATE_BLOCKS, Some(place.table));
        context.places.insert_mut(block.path, place);
        *get_or_default(&mut self.entry_counts, block.shared_path) += u32::from(is_new);
    }

    /// Estimates the runs of one node in a table of `count` paths like `path`.
    pub(crate) fn expected_runs(&self, stream: Option<&str>, path: &CompiledPath, count: usize) -> usize {
        let similar = self.by_structure.get(&structure(stream.map(Arc::from), path));
        similar.and_then(|similar| similar.order.as_ref()).map_or(count, |order| order.expected_runs(count))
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
        let compare = order.comparison_with(constants(block.path));
        let is_before = |path| compare(constants(path)).is_le();
        let number = match numbers.split_at(numbers.partition_point(|(_, id)| is_before(self.entries[*id].path))) {
            ([], []) => 0,
            ([], [(next, _), ..]) => next - NUMBER_STEP,
            ([.., (previous, _)], []) => previous + NUMBER_STEP,
            ([.., (previous, _)], [(next, _), ..]) => (previous + 1 < *next).then(|| previous.midpoint(*next))?,
        };
        (number.abs() < MAX_NUMBER).then_some(number)
    }
}
