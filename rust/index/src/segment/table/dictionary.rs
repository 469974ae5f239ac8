//! Dictionary encoding of a string column, for columnar evaluation.
//!
//! The distinct strings are sorted, and the *code* of a string is its rank. An order comparison of strings thus becomes
//! a comparison of codes, which zones can decide. A substring test is answered once for each distinct string, and then
//! mapped to rows.

use super::SignatureConstants;
use super::series::Series;
use crate::segment::constants::EncodedConstant;
use crate::segment::predicates::{Strings, SubstringSearcher, hash_slots};
use foldhash::fast::FixedState;
use std::hash::BuildHasher;
use std::ops::Range;
use std::sync::OnceLock;

/// The n-gram lengths by which strings are indexed. A search uses the longest one that fits into its text.
const GRAM_BYTES: [usize; 3] = [2, 4, 8];

/// Many lists in one array. List `n` is `members[starts[n]..starts[n + 1]]`.
#[derive(Debug)]
struct PackedLists {
    starts: Vec<u32>,
    members: Vec<u32>,
}

impl PackedLists {
    /// Builds `count` lists from pairs of a list number and a member, with a counting sort.
    fn new(count: usize, pairs: impl Iterator<Item = (usize, u32)> + Clone) -> PackedLists {
        let mut starts = vec![0_u32; count + 2];
        pairs.clone().for_each(|(list, _)| starts[list + 2] += 1);
        for at in 2..starts.len() {
            starts[at] += starts[at - 1];
        }
        let mut members = vec![0; starts[count + 1] as usize];
        pairs.for_each(|(list, member)| {
            members[starts[list + 1] as usize] = member;
            starts[list + 1] += 1;
        });
        starts.pop();
        PackedLists { starts, members }
    }

    fn len(&self) -> usize {
        self.starts.len() - 1
    }

    fn get(&self, list: usize) -> &[u32] {
        &self.members[self.starts[list] as usize..self.starts[list + 1] as usize]
    }

    fn memory_bytes(&self) -> usize {
        size_of_val(&self.starts[..]) + size_of_val(&self.members[..])
    }
}

/// A code for each row of a table, and the rows of each code.
#[derive(Debug)]
pub(crate) struct CodedRows {
    pub(crate) codes: Series,
    rows: PackedLists,
}

impl CodedRows {
    /// `codes` has a number below `count` for each row.
    pub(super) fn new(constants: &SignatureConstants<'_>, codes: &[u32], count: usize) -> CodedRows {
        CodedRows {
            codes: Series::derived(constants, codes.iter().map(|code| f64::from(*code))),
            rows: PackedLists::new(count, codes.iter().zip(0..).map(|(code, row)| (*code as usize, row))),
        }
    }

    pub(crate) fn code_count(&self) -> usize {
        self.rows.len()
    }

    #[inline]
    pub(crate) fn code(&self, constants: &SignatureConstants<'_>, row: u32) -> u32 {
        self.codes.values(constants).get(row as usize).as_number() as u32
    }

    /// The rows that have a code, ascending.
    #[inline]
    pub(crate) fn rows(&self, code: u32) -> &[u32] {
        self.rows.get(code as usize)
    }

    /// The distinct codes of `rows`, ascending. `count` is the number of those rows.
    pub(crate) fn codes_among(
        &self,
        constants: &SignatureConstants<'_>,
        rows: &[Range<u32>],
        count: usize,
    ) -> Vec<u32> {
        self.sorted_codes(rows.iter().cloned().flatten().map(|row| self.code(constants, row)), count)
    }

    /// Sorts `count` codes, and removes the duplicates.
    pub(crate) fn sorted_codes(&self, codes: impl Iterator<Item = u32>, count: usize) -> Vec<u32> {
        if count * 16 < self.code_count() {
            let mut codes: Vec<u32> = codes.collect();
            codes.sort_unstable();
            codes.dedup();
            return codes;
        }
        let mut is_seen = vec![false; self.code_count()];
        codes.filter(|code| !std::mem::replace(&mut is_seen[*code as usize], true)).nth(self.code_count() - 1);
        (0..).zip(is_seen).filter_map(|(code, is_seen)| is_seen.then_some(code)).collect()
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.codes.memory_bytes() + self.rows.memory_bytes()
    }
}

/// The sorted distinct strings of a column, with mappings from rows to codes and back. The indexes for substring
/// searches are built on first use.
#[derive(Debug)]
pub(crate) struct Dictionary {
    bytes: Vec<u8>,
    offsets: Vec<u32>,
    slots: Vec<u32>,
    /// The distinct string lengths, ascending.
    lengths: Vec<usize>,
    pub(crate) coded: CodedRows,
    searcher: OnceLock<SubstringSearcher>,
    /// For each of [`GRAM_BYTES`], an inverted index from the hash of an n-gram to the codes of the strings that
    /// contain it.
    grams: [OnceLock<PackedLists>; GRAM_BYTES.len()],
}

/// Hashes an n-gram to one of `count` lists. `count` must be a power of two.
fn bucket(gram: &[u8], count: usize) -> usize {
    FixedState::default().hash_one(gram) as usize & (count - 1)
}

impl Dictionary {
    /// `texts` has the string of each row.
    pub(super) fn new(constants: &SignatureConstants<'_>, texts: &[&str]) -> Dictionary {
        let mut order: Vec<u32> = (0..texts.len() as u32).collect();
        order.sort_unstable_by_key(|row| texts[*row as usize]);
        let (mut bytes, mut offsets, mut codes) = (Vec::new(), vec![0], vec![0_u32; texts.len()]);
        for equal in order.chunk_by(|a, b| texts[*a as usize] == texts[*b as usize]) {
            equal.iter().for_each(|row| codes[*row as usize] = offsets.len() as u32 - 1);
            bytes.extend_from_slice(texts[equal[0] as usize].as_bytes());
            offsets.push(bytes.len() as u32);
        }
        let mut lengths: Vec<usize> = offsets.windows(2).map(|pair| (pair[1] - pair[0]) as usize).collect();
        lengths.sort_unstable();
        lengths.dedup();
        Dictionary {
            slots: hash_slots(&bytes, &offsets),
            lengths,
            coded: CodedRows::new(constants, &codes, offsets.len() - 1),
            bytes,
            offsets,
            searcher: OnceLock::new(),
            grams: Default::default(),
        }
    }

    /// The strings, numbered by their codes.
    pub(crate) fn strings(&self) -> Strings<'_> {
        Strings { bytes: &self.bytes, offsets: &self.offsets, slots: &self.slots }
    }

    /// The first code whose string fails `is_before`, found by binary search.
    pub(crate) fn partition_point(&self, is_before: impl Fn(&str) -> bool) -> u32 {
        let (strings, mut codes) = (self.strings(), 0..self.coded.code_count() as u32);
        while !codes.is_empty() {
            let middle = codes.start + codes.len() as u32 / 2;
            codes = if is_before(strings.get(middle)) { middle + 1..codes.end } else { codes.start..middle };
        }
        codes.start
    }

    /// Appends the codes of the strings that occur in `text`.
    pub(crate) fn contained_in(&self, text: &str, codes: &mut Vec<u32>) {
        let strings = self.strings();
        let has_empty = self.lengths.first() == Some(&0);
        codes.extend(has_empty.then_some(0));
        let others = u32::from(has_empty)..strings.len() as u32;
        let searcher = self.searcher.get_or_init(|| SubstringSearcher::over(others.collect(), strings));
        searcher.scan(text.as_bytes(), &strings, |code, _| codes.push(code));
    }

    /// Appends the codes of the strings that are prefixes, or suffixes, of `text`. Returns the cost in bytes read.
    pub(crate) fn affixes(&self, text: &str, are_suffixes: bool, codes: &mut Vec<u32>) -> usize {
        let lengths = self.lengths.iter().take_while(|length| **length <= text.len());
        let affix = |length: &usize| if are_suffixes { text.get(text.len() - length..) } else { text.get(..*length) };
        codes.extend(lengths.clone().filter_map(affix).filter_map(|affix| self.strings().find(affix)));
        lengths.map(|length| length + 16).sum()
    }

    /// Appends the codes of the strings that satisfy `passes`, which must imply that they contain `text`. Only the
    /// strings with the rarest n-gram of `text` are tested. Returns the cost in bytes read.
    pub(crate) fn containing(&self, text: &str, passes: impl Fn(&[u8]) -> bool, codes: &mut Vec<u32>) -> usize {
        let (strings, mut bytes_read) = (self.strings(), text.len());
        let mut test = |code: u32| {
            bytes_read += strings.bytes_of(code).len() + 16;
            codes.extend(passes(strings.bytes_of(code)).then_some(code));
        };
        match GRAM_BYTES.iter().rposition(|length| *length <= text.len()) {
            _ if self.lengths.last().is_none_or(|longest| *longest < text.len()) => {}
            None => (0..strings.len() as u32).for_each(test),
            Some(size) => {
                let grams = self.grams[size].get_or_init(|| self.index_grams(GRAM_BYTES[size]));
                let lists = text.as_bytes().windows(GRAM_BYTES[size]).map(|gram| grams.get(bucket(gram, grams.len())));
                let shortest = lists.min_by_key(|list| list.len()).unwrap_or_default();
                shortest.chunk_by(|a, b| a == b).for_each(|equal| test(equal[0]));
            }
        }
        bytes_read
    }

    fn index_grams(&self, length: usize) -> PackedLists {
        let (strings, count) = (self.strings(), (self.bytes.len() / 4).next_power_of_two());
        let grams = |code| strings.bytes_of(code).windows(length).map(move |gram| (bucket(gram, count), code));
        PackedLists::new(count, (0..strings.len() as u32).flat_map(grams))
    }

    pub(super) fn memory_bytes(&self) -> usize {
        let lists = self.grams.iter().filter_map(OnceLock::get).map(PackedLists::memory_bytes);
        let string_bytes = self.bytes.len() + size_of_val(&self.offsets[..]) + size_of_val(&self.slots[..]);
        string_bytes
            + self.coded.memory_bytes()
            + lists.sum::<usize>()
            + self.searcher.get().map_or(0, SubstringSearcher::memory_bytes)
    }
}
