//! Collects the nodes that the entries of pattern tables select in a document, and merges them into runs (`plan/tables/`).

use crate::plan::parts::SourceId;
use crate::plan::tables::{EntryId, TableEntry, run_measures};
use sardonyx_document::NodeId;

/// A node that an entry selects, with the numbers of that entry and of the next.
#[derive(Debug)]
struct SelectedRoot {
    source: SourceId,
    node: NodeId,
    number: i64,
    next_number: i64,
}

#[derive(Debug, Default)]
pub(super) struct TableMatches {
    /// The sources of the tables with an entry whose filter may have matched, sorted.
    pub(super) sources: Vec<SourceId>,
    /// The entries whose paths have yet to be evaluated.
    pub(super) pending: Vec<EntryId>,
    roots: Vec<SelectedRoot>,
}

impl TableMatches {
    /// Notes that the filter of an entry has matched or, unless `is_certain`, has run out of budget.
    pub(super) fn add_match(&mut self, id: EntryId, entry: &TableEntry, is_certain: bool, document_element: NodeId) {
        if let Err(position) = self.sources.binary_search(&entry.source) {
            self.sources.insert(position, entry.source);
        }
        if is_certain && entry.is_document_element {
            self.add_root(entry, document_element)
        } else {
            self.pending.push(id)
        }
    }

    pub(super) fn add_root(&mut self, entry: &TableEntry, node: NodeId) {
        let TableEntry { source, number, next_number, .. } = *entry;
        self.roots.push(SelectedRoot { source, node, number, next_number });
    }

    pub(super) fn has_source(&self, source: SourceId) -> bool {
        self.sources.binary_search(&source).is_ok()
    }

    /// Must be called between the last [`Self::add_root`] and [`Self::runs`].
    pub(super) fn sort(&mut self) {
        self.roots.sort_unstable_by_key(|root| (root.source, root.node, root.number));
    }

    /// Returns the runs of a table in document order, each with its node, its measures and its number of entries.
    pub(super) fn runs(&self, source: SourceId) -> impl Iterator<Item = (NodeId, [i64; 2], usize)> {
        let roots = &self.roots[self.roots.partition_point(|root| root.source < source)..];
        let roots = &roots[..roots.partition_point(|root| root.source == source)];
        let runs = roots.chunk_by(|root, next| root.node == next.node && root.next_number == next.number);
        runs.map(|run| (run[0].node, run_measures(run[0].number, run[run.len() - 1].number), run.len()))
    }
}
