//! Finds the number of a cell that a builder has interned.
//!
//! Most cells of a filter are those of common conditions, but their entries are scattered over a hash table that the
//! rare cells make large. So a small cache in front of the table keeps the cells that were found again.

use foldhash::fast::FixedState;
use hashbrown::HashTable;
use hashbrown::hash_table::Entry;
use sardonyx_query::ir::cells::Cell;
use std::hash::BuildHasher;

/// The entries of the cache. It is used once there are more cells than this.
const CACHED_CELLS: usize = 1 << 13;

#[derive(Debug, Default)]
pub(super) struct CellTable {
    numbers: HashTable<u32>,
    /// Indexed by the low bits of a cell's hash.
    cache: Vec<(Cell, u32)>,
}

impl CellTable {
    /// The position of a cell in `cells`, to which it is appended if it is new. Its children must be interned already.
    #[inline]
    pub(super) fn intern(&mut self, cells: &mut Vec<Cell>, cell: Cell) -> u32 {
        let hash = FixedState::default().hash_one(cell);
        match self.cache.get(hash as usize % CACHED_CELLS) {
            Some((cached, number)) if *cached == cell => *number,
            _ => self.find_or_add(cells, cell, hash),
        }
    }

    fn find_or_add(&mut self, cells: &mut Vec<Cell>, cell: Cell, hash: u64) -> u32 {
        let rehash = |number: &u32| FixedState::default().hash_one(cells[*number as usize]);
        match self.numbers.entry(hash, |number| cells[*number as usize] == cell, rehash) {
            Entry::Occupied(known) => {
                if cells.len() > CACHED_CELLS {
                    self.cache.resize(CACHED_CELLS, (cells[0], 0));
                    self.cache[hash as usize % CACHED_CELLS] = (cell, *known.get());
                }
                *known.get()
            }
            Entry::Vacant(vacant) => {
                let number = cells.len() as u32;
                vacant.insert(number);
                cells.push(cell);
                number
            }
        }
    }
}
