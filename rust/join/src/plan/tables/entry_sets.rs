//! Sets of the entries of a table, as bits in the order of the entries. A document may match thousands of entries, so
//! nothing here reads an entry for each match.

use super::{PatternTable, PatternTables, TableId, TablePlace};
use crate::plan::parts::PatternNodeId;
use sardonyx_index::matcher::Matches;
use sardonyx_index::population::PopulationSegment;
use sardonyx_index::{Segment, Snapshot};
use std::collections::BTreeMap;
use std::ops::Range;

pub(super) const WORD_BITS: usize = u64::BITS as usize;

/// The codes of a filter that has not matched yet, and of the filter of a pattern node. Higher codes are bits.
const UNKNOWN: u32 = 0;
const NO_ENTRY: u32 = 1;
const FIRST_BIT: u32 = 2;

#[inline]
pub(super) fn flip(words: &mut [u64], position: usize) {
    words[position / WORD_BITS] ^= 1 << (position % WORD_BITS);
}

/// Calls `visit` with each longest range of set bits, in ascending order.
pub(crate) fn visit_runs(words: &[u64], mut visit: impl FnMut(Range<usize>)) {
    let mut start = None;
    for (number, word) in words.iter().enumerate() {
        let mut changes = word ^ (word << 1 | u64::from(start.is_some()));
        while changes != 0 {
            let position = number * WORD_BITS + changes.trailing_zeros() as usize;
            match start.take() {
                Some(start) => visit(start..position),
                None => start = Some(position),
            }
            changes &= changes - 1;
        }
    }
    if let Some(start) = start {
        visit(start..words.len() * WORD_BITS);
    }
}

/// The filters of joins have decimal numbers as their names.
#[inline]
pub(crate) fn filter_name(segment: &Segment, filter: u32) -> u32 {
    segment.ids().bytes_of(filter).iter().fold(0, |name, digit| name * 10 + u32::from(digit - b'0'))
}

/// Turns matching filters into sets of entries. One thread keeps this cache between documents.
#[derive(Debug, Default)]
pub(crate) struct MatchedEntries {
    /// The population version and the numbers of the segments for which the cache is valid.
    version: u64,
    segments: Vec<u64>,
    /// The code of each filter, by segment.
    codes: Vec<Vec<u32>>,
    /// The part of `words` that each table has.
    ranges: BTreeMap<TableId, Range<usize>>,
    words: Vec<u64>,
}

impl MatchedEntries {
    /// Replaces the sets by the entries among `matches`, and passes the other filters to `on_pattern_node`.
    pub(crate) fn fill(
        &mut self,
        (tables, version): (&PatternTables, u64),
        snapshot: &Snapshot,
        matches: &Matches,
        mut on_pattern_node: impl FnMut(PatternNodeId),
    ) {
        let segments = || snapshot.segments.iter().map(|entry| entry.segment.number());
        if self.version != version || !segments().eq(self.segments.iter().copied()) {
            let codes = snapshot.segments.iter().map(|entry| vec![UNKNOWN; entry.segment.ids().len()]).collect();
            *self = MatchedEntries { version, segments: segments().collect(), codes, ..MatchedEntries::default() };
        }
        self.words.fill(0);
        for (number, ranges) in &matches.segments {
            let segment = &snapshot.segments[*number as usize].segment;
            let mut codes = std::mem::take(&mut self.codes[*number as usize]);
            for range in ranges {
                for (filter, code) in range.clone().zip(&mut codes[range.start as usize..]) {
                    if *code == UNKNOWN {
                        *code = self.code_of(tables, filter_name(segment, filter)).unwrap_or(NO_ENTRY);
                    }
                    match code.checked_sub(FIRST_BIT) {
                        Some(bit) => flip(&mut self.words, bit as usize),
                        None => on_pattern_node(filter_name(segment, filter)),
                    }
                }
            }
            self.codes[*number as usize] = codes;
        }
    }

    #[cold]
    fn code_of(&mut self, tables: &PatternTables, id: PatternNodeId) -> Option<u32> {
        let place @ TablePlace { table, .. } = tables.entry(id)?.place;
        let range = self.ranges.entry(table).or_insert_with(|| {
            let start = self.words.len();
            self.words.resize(start + tables.len_of(table).div_ceil(WORD_BITS), 0);
            start..self.words.len()
        });
        Some(FIRST_BIT + (range.start * WORD_BITS + tables.position(place)?) as u32)
    }

    /// The sets that are not empty, with their tables.
    pub(crate) fn sets<'t>(&self, tables: &'t PatternTables) -> impl Iterator<Item = (&'t PatternTable, &[u64])> {
        let sets = self.ranges.iter().map(|(id, range)| (id, &self.words[range.clone()]));
        sets.filter(|(_, words)| words.iter().any(|word| *word != 0)).map(|(id, words)| (&tables.tables[id], words))
    }
}
