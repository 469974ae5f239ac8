//! *Pattern tables*, which let many blocks that differ in unindexed constants share one source.
//!
//! `/order[status != 'a']` and `/order[status != 'b']` would be two sources, and most orders would be stored and paired
//! once for each. In a table, each of these root paths is an *entry* with a filter and a number. The entries are numbered
//! in the order of their constants, so the entries that select a node tend to form few *runs* of neighbours. The node
//! gets one tuple for each run.
//!
//! The ends of a run are two measures, and the number of an entry is two bounds. So the operators treat a table like a
//! block with thresholds, and each query sees at most one tuple of a node. A later entry may get a number inside a stored
//! run, but its subscriptions are too new to see that tuple.
//!
//! This file has the tables. `placement.rs` chooses the blocks that go into them, and `order.rs` sorts their entries.
//! `entry_sets.rs` and `node_conditions.rs` find the runs of a document without visiting each entry.

pub(crate) mod entry_sets;
mod node_conditions;
mod order;
pub(crate) mod placement;

use super::parts::{PatternNodeId, SourceId};
use super::patterns::paths::PathId;
use crate::collections::persistent::{SharedMap, SharedSlab};
use node_conditions::NodeConditions;
use sardonyx_index::bytes::{Read, Reader, Writer};
use std::ops::Range;

/// Identifies a table in saved states too.
pub(crate) type TableId = u64;

/// An entry has a filter, pays for its search and can stay unsearched, just like a pattern node. So its id is that of a
/// pattern node with [`ENTRY_BIT`] set.
pub(crate) type EntryId = PatternNodeId;
pub(crate) const ENTRY_BIT: EntryId = 1 << 30;

/// The measures of the run from the number `first` to `last`. The bounds of an entry are those of a run of itself.
pub(crate) fn run_measures(first: i64, last: i64) -> [i64; 2] {
    [last, !first]
}

/// A block of a subscription that is in a table, and its entry. This depends on earlier registrations, so saved states
/// record it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TablePlace {
    pub(crate) block: usize,
    pub(crate) table: TableId,
    pub(crate) number: i64,
}

impl TablePlace {
    pub(crate) fn write(&self, writer: &mut Writer) {
        writer.write_u32(self.block as u32);
        writer.write_u64(self.table);
        writer.write_i64(self.number);
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Read<TablePlace> {
        Ok(TablePlace { block: reader.read_u32()? as usize, table: reader.read_u64()?, number: reader.read_i64()? })
    }
}

#[derive(Clone, Debug)]
pub(crate) struct TableEntry {
    pub(crate) source: SourceId,
    /// The root path as written.
    pub(crate) path: PathId,
    pub(crate) place: TablePlace,
    subscription_count: u32,
}

/// A table is never empty.
#[derive(Clone, Debug)]
pub(crate) struct PatternTable {
    pub(crate) source: SourceId,
    /// Whether the paths can select only the document element, so that a match of a filter needs no evaluation.
    pub(crate) is_document_element: bool,
    /// The numbers of the entries in ascending order, with their positions in `PatternTables::entries`.
    numbers: Vec<(i64, u32)>,
    conditions: NodeConditions,
}

impl PatternTable {
    pub(crate) fn entry_at(&self, position: usize) -> EntryId {
        self.numbers[position].1 + ENTRY_BIT
    }

    /// The measures of the run with these positions.
    pub(crate) fn measures(&self, positions: Range<usize>) -> [i64; 2] {
        run_measures(self.numbers[positions.start].0, self.numbers[positions.end - 1].0)
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct PatternTables {
    entries: SharedSlab<TableEntry>,
    tables: SharedMap<TableId, PatternTable>,
}

impl PatternTables {
    pub(crate) fn is_empty(&self) -> bool {
        self.tables.is_empty()
    }

    /// Returns `None` for a removed entry, and for the id of a real pattern node.
    #[inline]
    pub(crate) fn entry(&self, id: EntryId) -> Option<&TableEntry> {
        self.entries.get(id.checked_sub(ENTRY_BIT)?)
    }

    fn numbers(&self, table: TableId) -> &[(i64, u32)] {
        self.tables.get(&table).map_or(&[], |table| &table.numbers)
    }

    pub(crate) fn len_of(&self, table: TableId) -> usize {
        self.numbers(table).len()
    }

    /// The table of an entry and its position there, or `None` as for [`Self::entry`].
    #[inline]
    pub(crate) fn locate(&self, id: EntryId) -> Option<(&PatternTable, usize)> {
        let place = self.entry(id)?.place;
        self.tables.get(&place.table).zip(self.position(place))
    }

    /// The position of an entry in its table.
    pub(crate) fn position(&self, place: TablePlace) -> Option<usize> {
        self.numbers(place.table).binary_search_by_key(&place.number, |(number, _)| *number).ok()
    }

    pub(crate) fn find(&self, place: TablePlace) -> Option<EntryId> {
        Some(self.numbers(place.table)[self.position(place)?].1 + ENTRY_BIT)
    }

    /// Counts a subscription of the entry at `place`. Returns the entry if it is new, and so needs a filter.
    pub(crate) fn acquire(
        &mut self,
        place: TablePlace,
        source: SourceId,
        path: PathId,
        is_document_element: bool,
    ) -> Option<EntryId> {
        if let Some(id) = self.find(place) {
            self.entries[id - ENTRY_BIT].subscription_count += 1;
            return None;
        }
        if !self.tables.contains_key(&place.table) {
            let (numbers, conditions) = Default::default();
            self.tables.insert_mut(place.table, PatternTable { source, is_document_element, numbers, conditions });
        }
        let table = self.tables.get_mut(&place.table)?;
        let position = table.numbers.partition_point(|(other, _)| *other < place.number);
        let id = self.entries.insert(TableEntry { source, path, place, subscription_count: 1 });
        table.numbers.insert(position, (place.number, id));
        table.conditions.count_edit();
        Some(id + ENTRY_BIT)
    }

    /// Undoes [`Self::acquire`]. Returns the entry if it has lost its last subscription.
    pub(crate) fn release(&mut self, place: TablePlace) -> Option<EntryId> {
        let id = self.find(place)?;
        let entry = &mut self.entries[id - ENTRY_BIT];
        entry.subscription_count -= 1;
        if entry.subscription_count > 0 {
            return None;
        }
        self.entries.remove(id - ENTRY_BIT);
        let (position, table) = (self.position(place)?, self.tables.get_mut(&place.table)?);
        table.numbers.remove(position);
        table.conditions.count_edit();
        if table.numbers.is_empty() {
            self.tables.remove_mut(&place.table);
        }
        Some(id)
    }
}
