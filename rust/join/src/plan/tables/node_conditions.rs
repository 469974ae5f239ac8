//! Finds the nodes of all entries of a table at once, where the roots lie below the document element.
//!
//! The filter of `/order/line[price * 2 > 9]` tells only that some line matches. So the path is split into the *bare path*
//! `/order/line`, which all entries share, and a condition on its nodes. The crate `index` evaluates the conditions by
//! columns at each node.

use super::entry_sets::{WORD_BITS, filter_name, flip, visit_runs};
use super::{PatternTable, PatternTables};
use crate::plan::patterns::paths::{CompiledPath, PathId, Paths};
use sardonyx_document::{Document, NodeId};
use sardonyx_index::matcher::match_nodes;
use sardonyx_index::{Segment, SegmentBuilder};
use sardonyx_query::ir::cells::{Axis, Cell, Expr, NONE, NodeTest, PathStart, Query, QueryBuilder, Step};
use sardonyx_query::ir::semantics::is_positional_list;
use sardonyx_query::ir::symbols::SymbolTable;
use std::ops::Range;
use std::sync::{Arc, OnceLock};

/// The conditions are compiled again after this many edits. Until then, new entries are evaluated one by one.
const MAX_EDITS: usize = 64;
/// The distance between the conditions for which [`EntryPositions::prefixes`] has a set.
const PREFIX_STEP: usize = 128;
/// Costs in budget units.
const BIT_OPERATIONS_PER_UNIT: usize = 4;
const RUN_COST: u64 = 8;

/// Returns the bare path and the condition, each with its root as its last cell. Returns `None` if a predicate is
/// positional, or if a selected node does not determine the node of a predicate.
fn split(path: &CompiledPath) -> Option<[Vec<Cell>; 2]> {
    let query = path.query();
    let Expr::Path(_, first) = query.expr(query.root) else { return None };
    let steps: Vec<Step> = query.steps(first).collect();
    let tested = &steps[steps.iter().position(|step| step.predicates != NONE)?..];
    if tested.iter().any(|step| is_positional_list(query, step.predicates))
        || tested[1..].iter().any(|step| !matches!(step.axis, Axis::Child | Axis::Attribute))
    {
        return None;
    }
    let mut builder = QueryBuilder { cells: query.cells.to_vec(), constants: Vec::new() };
    let bare = steps.iter().rfold(NONE, |next, step| builder.step(Step { predicates: NONE, next, ..*step }));
    let upward = (1..).zip(tested).fold(NONE, |next, (count, step)| {
        let axis = if count == tested.len() { Axis::SelfAxis } else { Axis::Parent };
        builder.step(Step { axis, test: NodeTest::Node, predicates: step.predicates, next })
    });
    Some([Expr::Path(PathStart::Root, bare), Expr::Path(PathStart::Context, upward)].map(|expr| {
        let (root, mut cells) = (builder.expr(expr), Vec::new());
        builder.query(root).extract(&mut cells);
        cells
    }))
}

#[derive(Debug)]
struct CompiledConditions {
    bare_path: Vec<Cell>,
    segment: Segment,
    /// The number and the path of each entry, by the name of its condition.
    entries: Vec<(i64, PathId)>,
}

impl CompiledConditions {
    fn new(table: &PatternTable, tables: &PatternTables, paths: &Paths) -> Option<CompiledConditions> {
        let entries: Vec<_> = table.numbers.iter().map(|(number, id)| (*number, tables.entries[*id].path)).collect();
        let (mut builder, mut parts) = (SegmentBuilder::default(), split(paths.get(entries[0].1))?);
        for cell in parts.iter_mut().flatten() {
            *cell = cell.map_symbol(|symbol| builder.symbols().intern(paths.symbols().resolve(symbol)));
        }
        let ([bare_path, condition], structure) = (parts, paths.get(entries[0].1).parts().0);
        for (name, (_, path)) in entries.iter().enumerate() {
            let (cells, _, constants) = paths.get(*path).parts();
            if cells == structure {
                builder.insert(&name.to_string(), None, &condition, condition.len() as u32 - 1, constants).ok()?;
            }
        }
        Some(CompiledConditions { bare_path, segment: builder.freeze(), entries })
    }
}

/// Translates ranges of conditions into sets of entries. The segment and the table have different orders.
#[derive(Debug)]
struct EntryPositions {
    /// The position in the table for each condition, unless its entry has been removed.
    positions: Vec<Option<u16>>,
    /// The entries of the first 0, [`PREFIX_STEP`], ... conditions. The last set has the entries of all conditions.
    prefixes: Vec<Vec<u64>>,
}

impl EntryPositions {
    fn new(conditions: &CompiledConditions, table: &PatternTable, tables: &PatternTables) -> EntryPositions {
        let position_of = |filter| {
            let (number, path) = conditions.entries[filter_name(&conditions.segment, filter) as usize];
            let position = table.numbers.binary_search_by_key(&number, |(number, _)| *number).ok()?;
            u16::try_from(position).ok().filter(|_| tables.entries[table.numbers[position].1].path == path)
        };
        let positions: Vec<_> = (0..conditions.segment.ids().len() as u32).map(position_of).collect();
        let mut prefixes = vec![vec![0; table.numbers.len().div_ceil(WORD_BITS)]];
        for chunk in positions.chunks(PREFIX_STEP) {
            let mut words = prefixes[prefixes.len() - 1].clone();
            flip_all(&mut words, chunk);
            prefixes.push(words);
        }
        EntryPositions { positions, prefixes }
    }

    /// Flips the bits for a range of conditions, and returns the number of operations.
    fn flip_range(&self, words: &mut [u64], range: &Range<u32>) -> usize {
        let (start, end) = (range.start as usize, range.end as usize);
        let (first, last) = (start.div_ceil(PREFIX_STEP), end / PREFIX_STEP);
        if first >= last {
            return flip_all(words, &self.positions[start..end]);
        }
        for ((word, before), after) in words.iter_mut().zip(&self.prefixes[first]).zip(&self.prefixes[last]) {
            *word ^= before ^ after;
        }
        words.len()
            + flip_all(words, &self.positions[start..first * PREFIX_STEP])
            + flip_all(words, &self.positions[last * PREFIX_STEP..end])
    }
}

/// Returns the number of positions.
fn flip_all(words: &mut [u64], positions: &[Option<u16>]) -> usize {
    positions.iter().flatten().for_each(|position| flip(words, usize::from(*position)));
    positions.len()
}

/// The conditions of one table, which are compiled for the first document that needs them.
#[derive(Clone, Debug, Default)]
pub(super) struct NodeConditions {
    compiled: OnceLock<Option<Arc<CompiledConditions>>>,
    positions: OnceLock<Arc<EntryPositions>>,
    edit_count: usize,
}

impl NodeConditions {
    /// Must be called when an entry is added or removed.
    pub(super) fn count_edit(&mut self) {
        self.positions.take();
        self.edit_count += usize::from(self.compiled.get().is_some());
        if self.edit_count > MAX_EDITS {
            *self = NodeConditions::default();
        }
    }
}

impl PatternTable {
    /// Returns the runs of the entries in the set `wanted`, as nodes with ranges of positions, and removes the evaluated
    /// entries from that set. Returns `None`, and leaves the set unchanged, if the paths cannot be split or cost more than
    /// `remaining`.
    pub(crate) fn find_runs(
        &self,
        (tables, paths): (&PatternTables, &Paths),
        document: &Document,
        wanted: &mut [u64],
        remaining: &mut u64,
    ) -> Option<Vec<(NodeId, Range<usize>)>> {
        let NodeConditions { compiled, positions, .. } = &self.conditions;
        let compiled = compiled.get_or_init(|| CompiledConditions::new(self, tables, paths).map(Arc::new)).as_ref()?;
        let positions = positions.get_or_init(|| Arc::new(EntryPositions::new(compiled, self, tables)));
        let bare_path = Query { cells: &compiled.bare_path, root: compiled.bare_path.len() as u32 - 1 };
        let (mut runs, mut words) = (Vec::new(), vec![0; wanted.len()]);
        match_nodes(&compiled.segment, document, bare_path, remaining, |node, ranges| {
            words.fill(0);
            let operations: usize = ranges.iter().map(|range| positions.flip_range(&mut words, range)).sum();
            words.iter_mut().zip(&*wanted).for_each(|(word, wanted)| *word &= wanted);
            let before = runs.len();
            visit_runs(&words, |run| runs.push((node, run)));
            ((operations + words.len()) / BIT_OPERATIONS_PER_UNIT) as u64 + RUN_COST * (runs.len() - before) as u64
        })?;
        wanted.iter_mut().zip(positions.prefixes.last()?).for_each(|(word, evaluated)| *word &= !evaluated);
        Some(runs)
    }
}
