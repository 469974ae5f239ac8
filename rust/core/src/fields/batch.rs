//! The fields of a batch. Each thread appends to a table of its own, and these are put together at the end.

use super::columns::Column;
use super::expressions::Worker;
use super::reading::{self, Scratch};
use super::survey::Feature;
use super::{FieldError, Fields, Misreading};
use hashbrown::HashSet;
use sardonyx_document::Document;
use sardonyx_transform::transformer::Limits;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Mutex, PoisonError};

/// The fields of some documents.
#[derive(Debug)]
pub struct Table {
    /// A struct for each document, whose members are the columns.
    pub rows: Column,
    /// Sorted by row and field.
    pub errors: Vec<FieldError>,
    /// Each with the number of its field.
    pub misreadings: BTreeSet<(usize, Misreading)>,
    /// The features that the survey has reported, each with the number of its field.
    pub(super) features: HashSet<(usize, Feature)>,
}

impl Table {
    fn new(fields: &Fields) -> Table {
        let rows = Column::of_structs(&fields.fields, 0..fields.columns);
        Table { rows, errors: Vec::new(), misreadings: BTreeSet::new(), features: HashSet::new() }
    }
}

/// Where the fields of a document are until [`Batch::finish`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Place {
    reader: u32,
    row: u32,
}

/// Reads the documents of one thread.
#[derive(Debug)]
pub struct Reader<'f> {
    fields: &'f Fields,
    number: u32,
    worker: Worker,
    scratch: Scratch,
    table: Table,
}

impl Reader<'_> {
    /// Reads the fields of a document. `limits` bound the cost and the size of all fields together.
    pub fn read(&mut self, document: &Document, limits: Limits) -> Place {
        let place = Place { reader: self.number, row: self.table.rows.valid.len() as u32 };
        self.worker.begin(&self.fields.snapshot, document);
        reading::append_row(self.fields, &self.worker, &mut self.scratch, document, limits, &mut self.table);
        place
    }
}

/// Hands a reader to each thread, and collects their tables.
#[derive(Debug)]
pub struct Batch<'f> {
    fields: &'f Fields,
    readers: AtomicU32,
    /// Each with the number of its reader.
    tables: Mutex<Vec<(u32, Table)>>,
}

impl<'f> Batch<'f> {
    /// A batch without documents.
    pub fn new(fields: &'f Fields) -> Batch<'f> {
        Batch { fields, readers: AtomicU32::new(0), tables: Mutex::default() }
    }

    /// A reader for one thread, which must return it with [`Self::give_back`].
    pub fn reader(&self) -> Reader<'f> {
        let (fields, number) = (self.fields, self.readers.fetch_add(1, Ordering::Relaxed));
        let worker = fields.workers.take(&fields.snapshot);
        Reader { fields, number, worker, scratch: Scratch::new(fields), table: Table::new(fields) }
    }

    /// Keeps the rows of a reader.
    pub fn give_back(&self, Reader { number, worker, mut table, .. }: Reader<'f>) {
        self.fields.workers.give_back(worker);
        table.rows.resize(table.rows.valid.len());
        self.tables.lock().unwrap_or_else(PoisonError::into_inner).push((number, table));
    }

    /// A table with a row for each of the `places`, where `None` gives nulls. All places of each reader must be there,
    /// in the order in which it returned them.
    pub fn finish(self, places: &[Option<Place>]) -> Table {
        let mut parts = self.tables.into_inner().unwrap_or_else(PoisonError::into_inner);
        if let Some(complete) = parts.iter().position(|(_, part)| part.rows.valid.len() == places.len()) {
            return parts.swap_remove(complete).1;
        }
        parts.sort_unstable_by_key(|(reader, _)| *reader);
        let (mut table, mut new_rows) = (Table::new(self.fields), vec![Vec::new(); parts.len()]);
        for run in places.chunk_by(|a, b| a.map(|place| place.reader) == b.map(|place| place.reader)) {
            let rows = table.rows.valid.len()..table.rows.valid.len() + run.len();
            if let Some(Place { reader, row }) = run[0] {
                table.rows.append(&parts[reader as usize].1.rows, row as usize..row as usize + run.len());
                new_rows[reader as usize].extend(rows);
            } else {
                table.rows.resize(rows.end);
            }
        }
        for ((_, part), new_rows) in parts.into_iter().zip(new_rows) {
            table.errors.extend(part.errors.into_iter().map(|error| FieldError { row: new_rows[error.row], ..error }));
            table.misreadings.extend(part.misreadings);
        }
        table.errors.sort_by_key(|error| error.row);
        table
    }
}
