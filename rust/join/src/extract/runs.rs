//! Collects the nodes that the entries of pattern tables select in a document, and merges them into runs (`plan/tables/`).

use crate::plan::parts::SourceId;
use crate::plan::population::Population;
use crate::plan::tables::entry_sets::visit_runs;
use crate::plan::tables::{EntryId, PatternTable};
use sardonyx_document::{Document, NodeId};
use std::ops::Range;

/// Fewer matching entries are handled one by one.
pub(super) const MANY_ENTRIES: usize = 8;
/// Columns pay off if at least this many entries match for each word of their set.
const MIN_ENTRIES_PER_WORD: usize = 2;
const ENTRIES_PER_UNIT: usize = 4;

/// A node that the entries at some positions of a table select.
#[derive(Debug)]
struct SelectedRoot<'p> {
    table: &'p PatternTable,
    node: NodeId,
    positions: Range<usize>,
}

#[derive(Debug, Default)]
pub(super) struct TableMatches<'p> {
    /// The sources of the tables with an entry whose filter may have matched, sorted.
    pub(super) sources: Vec<SourceId>,
    /// The entries whose paths have yet to be evaluated.
    pub(super) pending: Vec<EntryId>,
    roots: Vec<SelectedRoot<'p>>,
}

impl<'p> TableMatches<'p> {
    fn add_source(&mut self, source: SourceId) {
        if let Err(position) = self.sources.binary_search(&source) {
            self.sources.insert(position, source);
        }
    }

    /// Notes that the filter of an entry has matched or, unless `is_certain`, has run out of budget.
    pub(super) fn add_match(
        &mut self,
        table: &'p PatternTable,
        position: usize,
        is_certain: bool,
        document: &Document,
    ) {
        self.add_source(table.source);
        if is_certain && table.is_document_element {
            self.add_root(table, document.root_element(), position..position + 1)
        } else {
            self.pending.push(table.entry_at(position))
        }
    }

    /// Notes that the filters of a set of entries have matched. Spends at most half of `remaining` on finding their nodes
    /// together. If that fails, the entries are pending, so that an expensive entry fails alone.
    pub(super) fn add_matches(
        &mut self,
        population: &Population,
        (table, set): (&'p PatternTable, &[u64]),
        document: &Document,
        remaining: &mut u64,
    ) {
        self.add_source(table.source);
        let count: usize = set.iter().map(|word| word.count_ones() as usize).sum();
        *remaining = remaining.saturating_sub((count / ENTRIES_PER_UNIT) as u64);
        if table.is_document_element {
            return visit_runs(set, |positions| self.add_root(table, document.root_element(), positions));
        }
        let mut wanted = set.to_vec();
        if count >= MANY_ENTRIES.max(MIN_ENTRIES_PER_WORD * set.len()) {
            let mut allowance = *remaining / 2;
            *remaining -= allowance;
            let runs = table.find_runs((&population.tables, population.paths()), document, &mut wanted, &mut allowance);
            *remaining += allowance;
            runs.into_iter().flatten().for_each(|(node, positions)| self.add_root(table, node, positions));
        }
        visit_runs(&wanted, |positions| self.pending.extend(positions.map(|position| table.entry_at(position))));
    }

    pub(super) fn add_root(&mut self, table: &'p PatternTable, node: NodeId, positions: Range<usize>) {
        self.roots.push(SelectedRoot { table, node, positions });
    }

    pub(super) fn has_source(&self, source: SourceId) -> bool {
        self.sources.binary_search(&source).is_ok()
    }

    /// Must be called between the last [`Self::add_root`] and [`Self::runs`].
    pub(super) fn sort(&mut self) {
        self.roots.sort_by_key(|root| (root.table.source, root.node, root.positions.start));
    }

    /// Returns the runs of a table in document order, each with its node, its measures and its number of merged parts.
    pub(super) fn runs(&self, source: SourceId) -> impl Iterator<Item = (NodeId, [i64; 2], usize)> {
        let roots = &self.roots[self.roots.partition_point(|root| root.table.source < source)..];
        let roots = &roots[..roots.partition_point(|root| root.table.source == source)];
        roots.chunk_by(|root, next| root.node == next.node && root.positions.end == next.positions.start).map(|run| {
            (run[0].node, run[0].table.measures(run[0].positions.start..run[run.len() - 1].positions.end), run.len())
        })
    }
}
