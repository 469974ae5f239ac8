//! The predicate index, which maps a path and a value to the rows whose access predicate they satisfy. It plays the
//! part of the predicate table in Tian et al. (section 3.2).
//!
//! There are three kinds of look-up. The existence of a path has a posting for its trie node. An equality or substring
//! test has a posting for each *probe key*, which combines the kind of test, the constant and the trie node. Order
//! comparisons have a sorted *range list* for each trie node and operator. All three yield runs of rows, each with an
//! optional guard.

pub(crate) mod circuits;
mod grams;
pub(crate) mod joins;
mod strings;
mod substring_index;
mod substrings;

pub use strings::Strings;
pub(crate) use strings::{StringPool, hash_slots};
pub(crate) use substring_index::SubstringIndex;
pub use substrings::SubstringSearcher;

use crate::paths::TrieNode;
use bytemuck::{Pod, Zeroable};
use joins::Check;
use sardonyx_query::ir::cells::CompareOp;
use std::ops::Range;

/// The number of a posting. It selects the posting's runs, and its bit in a document's set of hits.
pub(crate) type Posting = u32;
pub(crate) const NO_POSTING: Posting = u32::MAX;

/// The test in a probe key. The discriminants are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u64)]
pub(crate) enum ProbeKind {
    StringEqual = 0,
    NumberEqual = 1,
    Contains = 2,
    StartsWith = 3,
}

/// Bit flags that tell the walk what to do at a document node that matches a trie node.
pub(crate) mod flags {
    /// Look the value up among the string constants.
    pub(crate) const STRING_EQUAL: u8 = 1;
    /// Look the value up among the numeric constants.
    pub(crate) const NUMBER_EQUAL: u8 = 2;
    /// Search the value for the constants of `contains` and `starts-with`.
    pub(crate) const SUBSTRING: u8 = 4;
    /// Track the least and the greatest value, for the range lists.
    pub(crate) const RANGE: u8 = 8;
    /// Note whether the path matches more than one node.
    pub(crate) const BRANCH_POINT: u8 = 16;
    /// Record the node with the path's existence posting.
    pub(crate) const RECORD_NODES: u8 = 32;
    /// Record the node with each posting that its value hits.
    pub(crate) const RECORD_VALUE_NODES: u8 = 64;
    /// Evaluate computed values. This flag is derived from the trie, and is not stored.
    pub(crate) const COMPUTED: u8 = 128;
    /// All flags that need the node's value.
    pub(crate) const PROBES: u8 = STRING_EQUAL | NUMBER_EQUAL | SUBSTRING | RANGE;
}

const NODE_BITS: u32 = 30;

/// Packs a probe key. Keys of the same constant sort together, because one value hits them together.
#[inline]
pub(crate) fn probe_key(node: TrieNode, kind: ProbeKind, constant: u32) -> u64 {
    debug_assert!(node < 1 << NODE_BITS);
    constant_key(kind, constant) << NODE_BITS | u64::from(node)
}

/// The part of a [`probe_key`] that does not depend on the node.
#[inline]
pub(crate) fn constant_key(kind: ProbeKind, constant: u32) -> u64 {
    (kind as u64) << u32::BITS | u64::from(constant)
}

/// Splits a [`probe_key`] into its trie node and its [`constant_key`].
#[inline]
pub(crate) fn split_probe_key(key: u64) -> (TrieNode, u64) {
    ((key & ((1 << NODE_BITS) - 1)) as TrieNode, key >> NODE_BITS)
}

/// The number of guard postings stored inline in a [`Guard`].
pub(crate) const FIRST_GUARDS: usize = 2;
pub(crate) const NO_GUARD: u32 = u32::MAX;
pub(crate) const NO_LIST: u32 = u32::MAX;

/// The postings that a document must hit, besides the access posting, to satisfy any row of a run.
#[derive(Clone, Copy, Debug, Pod, Zeroable)]
#[repr(C)]
pub(crate) struct Guard {
    /// Padded with [`NO_POSTING`].
    pub(crate) first: [Posting; FIRST_GUARDS],
    /// The offset of the run's [`GuardList`], or [`NO_LIST`].
    pub(crate) list: u32,
}

impl Guard {
    /// The guard that every document passes.
    pub(crate) const NONE: Guard = Guard { first: [NO_POSTING; FIRST_GUARDS], list: NO_LIST };
}

/// The variable-length part of a [`Guard`], decoded. It is stored as a head of lengths, followed by these fields in
/// order.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct GuardList<'a> {
    /// The guard postings beyond [`FIRST_GUARDS`].
    pub(crate) guards: &'a [Posting],
    /// The existence postings of the branches, ancestors first. If each is hit at only one node, no join has to run.
    pub(crate) branch_points: &'a [Posting],
    /// Further postings whose nodes the joins read.
    pub(crate) extra_operands: &'a [Posting],
    /// The encoded structural [`joins`], which may be empty.
    pub(crate) joins: &'a [u32],
    /// Pairs of an excluded posting and the existence posting of its context. [`NO_POSTING`] stands for the document
    /// node.
    pub(crate) exclusions: &'a [Posting],
    pub(crate) checks: &'a [Check],
}

impl<'a> GuardList<'a> {
    /// The number of words in the head, which holds the lengths of the first five fields.
    pub(crate) const HEAD: usize = 5;
    /// The number of checks is stored from this bit on, in the word that counts the extra operands.
    pub(crate) const CHECKS_SHIFT: u32 = 16;

    #[inline]
    fn read(words: &'a [u32]) -> Option<GuardList<'a>> {
        let (head, rest) = words.split_first_chunk::<{ GuardList::HEAD }>()?;
        let (guards, rest) = rest.split_at_checked(head[0] as usize)?;
        let (branch_points, rest) = rest.split_at_checked(head[1] as usize)?;
        let (extra_operands, rest) =
            rest.split_at_checked((head[2] & ((1 << GuardList::CHECKS_SHIFT) - 1)) as usize)?;
        let (joins, rest) = rest.split_at_checked(head[3] as usize)?;
        let (exclusions, rest) = rest.split_at_checked(head[4] as usize)?;
        let checks = bytemuck::cast_slice(rest.get(..(head[2] >> GuardList::CHECKS_SHIFT) as usize)?);
        Some(GuardList { guards, branch_points, extra_operands, joins, exclusions, checks })
    }
}

/// A run: consecutive rows of one signature that have the same access posting and the same guard. The matcher tests the
/// guard once for the whole run.
#[derive(Clone, Copy, Debug, Pod, Zeroable)]
#[repr(C)]
pub(crate) struct RowRun {
    /// The first row.
    pub(crate) row: u32,
    /// The number of rows, with [`RowRun::FLAGS`] in the top three bits.
    length: u32,
    pub(crate) signature: u32,
    /// An index into [`PredicateIndex::guards`], or [`NO_GUARD`].
    pub(crate) guard: u32,
}

impl RowRun {
    const SHARED: u32 = 1 << 31;
    const DECIDED: u32 = 1 << 30;
    const CONJUNCTIVE: u32 = 1 << 29;
    const FLAGS: u32 = RowRun::SHARED | RowRun::DECIDED | RowRun::CONJUNCTIVE;
    /// The limit on a segment's rows, which keeps a length clear of the flags.
    pub(crate) const MAX_ROWS: usize = 1 << 29;

    /// Creates a run without a guard. See [`Self::is_shared`], [`Self::is_decided`] and [`Self::is_conjunctive`] for
    /// the flags.
    pub(crate) fn new(row: u32, length: u32, signature: u32, shared: bool, decided: bool, conjunctive: bool) -> RowRun {
        let flag = |set: bool, flag: u32| if set { flag } else { 0 };
        let run_flags =
            flag(shared, RowRun::SHARED) | flag(decided, RowRun::DECIDED) | flag(conjunctive, RowRun::CONJUNCTIVE);
        RowRun { row, length: length | run_flags, signature, guard: NO_GUARD }
    }

    #[inline]
    pub(crate) fn rows(&self) -> Range<u32> {
        self.row..self.row + (self.length & !RowRun::FLAGS)
    }

    /// Whether the rows are also in other postings, so that the matcher must avoid reporting them twice.
    #[inline]
    pub(crate) fn is_shared(&self) -> bool {
        self.length & RowRun::SHARED != 0
    }

    /// Whether the access predicate is equivalent to the filter.
    #[inline]
    pub(crate) fn is_decided(&self) -> bool {
        self.length & RowRun::DECIDED != 0
    }

    /// Whether a hit can report the rows at once: the run is decided, unguarded and in no other posting.
    #[inline]
    pub(crate) fn needs_no_test(&self) -> bool {
        self.length & RowRun::FLAGS == RowRun::DECIDED && self.guard == NO_GUARD
    }

    /// Whether the access predicate and the guard, with its checks and exclusions, express the whole filter. Unlike a
    /// [decided](Self::is_decided) run, the run needs more than the hit of its own posting, and also a structural join
    /// if a branch has several nodes.
    #[inline]
    pub(crate) fn is_conjunctive(&self) -> bool {
        self.length & RowRun::CONJUNCTIVE != 0
    }

    /// Appends `next` if it continues this run with the same signature, flags and guard. Returns whether it did.
    pub(crate) fn extend(&mut self, next: &RowRun) -> bool {
        let is_adjacent = self.signature == next.signature
            && self.rows().end == next.row
            && (self.length ^ next.length) & RowRun::FLAGS == 0
            && self.guard == next.guard;
        if is_adjacent {
            self.length += next.length & !RowRun::FLAGS;
        }
        is_adjacent
    }
}

/// The order comparisons with one operator at one trie node. Its entries are `start..end` in `range_values` and
/// `range_runs`, sorted by constant.
#[derive(Clone, Copy, Debug, Pod, Zeroable)]
#[repr(C)]
pub(crate) struct RangeList {
    pub(crate) node: TrieNode,
    /// The operator of `value op constant`, encoded by [`Self::number`].
    pub(crate) op: u32,
    pub(crate) start: u32,
    pub(crate) end: u32,
}

impl RangeList {
    pub(crate) fn operator(&self) -> CompareOp {
        [CompareOp::Less, CompareOp::LessEqual, CompareOp::Greater, CompareOp::GreaterEqual][self.op as usize]
    }

    /// Encodes an order operator.
    ///
    /// # Panics
    /// For `=` and `!=`.
    pub(crate) fn number(op: CompareOp) -> u32 {
        match op {
            CompareOp::Less => 0,
            CompareOp::LessEqual => 1,
            CompareOp::Greater => 2,
            CompareOp::GreaterEqual => 3,
            CompareOp::Equal | CompareOp::NotEqual => panic!("not an order operator"),
        }
    }

    /// Whether a document's least value satisfies the most entries (`<`, `<=`). Otherwise its greatest value does.
    #[inline]
    pub(crate) fn wants_least(&self) -> bool {
        self.op < 2
    }
}

/// The postings, range lists and guards of a segment, borrowed from its image.
///
/// Existence postings have the lowest numbers. They are followed by one posting for each entry of `probes`. A posting
/// that serves only as a guard or an operand has no runs.
#[derive(Clone, Copy, Debug)]
pub struct PredicateIndex<'a> {
    /// The existence posting of each trie node, or [`NO_POSTING`].
    pub(crate) node_postings: &'a [Posting],
    /// The [`flags`] of each trie node.
    pub(crate) node_flags: &'a [u8],
    /// The distinct constants of numeric equalities, ascending.
    pub(crate) numbers: &'a [f64],
    /// The probe keys, ascending.
    pub(crate) probes: &'a [u64],
    /// Posting `p` has the runs `posting_runs[p]..posting_runs[p + 1]`.
    pub(crate) posting_runs: &'a [u32],
    pub(crate) runs: &'a [RowRun],
    pub(crate) guards: &'a [Guard],
    /// The encoded [`GuardList`]s.
    pub(crate) guard_lists: &'a [u32],
    /// The range lists, sorted by trie node.
    pub(crate) ranges: &'a [RangeList],
    pub(crate) range_values: &'a [f64],
    pub(crate) range_runs: &'a [RowRun],
    /// The runs without an access predicate, which are candidates for every document.
    pub(crate) always_runs: &'a [RowRun],
}

impl<'a> PredicateIndex<'a> {
    pub fn posting_count(&self) -> usize {
        self.posting_runs.len() - 1
    }

    fn existence_count(&self) -> usize {
        self.posting_count() - self.probes.len()
    }

    /// Finds the postings of one [`constant_key`] at the given trie nodes. They ascend if `nodes` does.
    pub(crate) fn probe(&self, nodes: &[TrieNode], constant: u64) -> impl Iterator<Item = Posting> {
        let start = self.probes.partition_point(|key| split_probe_key(*key).1 < constant);
        let count = self.probes[start..].partition_point(|key| split_probe_key(*key).1 == constant);
        let keys = &self.probes[start..start + count];
        let first = self.existence_count() + start;
        nodes.iter().filter_map(move |node| {
            let at = keys.binary_search_by_key(node, |key| split_probe_key(*key).0).ok()?;
            Some((first + at) as Posting)
        })
    }

    /// The position of `value` among the constants of numeric equalities.
    pub(crate) fn number(&self, value: f64) -> Option<u32> {
        // -0 equals 0 and is stored as 0; NaN equals nothing and is stored nowhere.
        let value = value + 0.0;
        self.numbers.binary_search_by(|known| known.total_cmp(&value)).ok().map(|at| at as u32)
    }

    #[inline]
    pub(crate) fn run_numbers(&self, posting: Posting) -> Range<u32> {
        self.posting_runs[posting as usize]..self.posting_runs[posting as usize + 1]
    }

    #[inline]
    pub(crate) fn runs(&self, posting: Posting) -> &'a [RowRun] {
        let numbers = self.run_numbers(posting);
        &self.runs[numbers.start as usize..numbers.end as usize]
    }

    #[inline]
    pub(crate) fn guard(&self, run: &RowRun) -> &'a Guard {
        self.guards.get(run.guard as usize).unwrap_or(&Guard::NONE)
    }

    /// Decodes the guard list at an offset. [`NO_LIST`] gives an empty list.
    #[inline]
    pub(crate) fn guard_list(&self, list: u32) -> GuardList<'a> {
        self.guard_lists.get(list as usize..).and_then(GuardList::read).unwrap_or_default()
    }

    /// The indexes in `ranges` of a trie node's range lists.
    pub(crate) fn ranges_at(&self, node: TrieNode) -> Range<u32> {
        let start = self.ranges.partition_point(|list| list.node < node);
        let count = self.ranges[start..].iter().take_while(|list| list.node == node).count();
        start as u32..(start + count) as u32
    }

    /// All postings at the given trie nodes, which must ascend. This scans every probe key of the segment.
    pub(crate) fn postings_at(&self, nodes: &[TrieNode]) -> impl Iterator<Item = Posting> {
        let probes = (self.existence_count() as Posting..).zip(self.probes);
        let probes = probes.filter(|(_, key)| nodes.binary_search(&split_probe_key(**key).0).is_ok());
        let existence = nodes.iter().map(|node| self.node_postings[*node as usize]);
        existence.filter(|posting| *posting != NO_POSTING).chain(probes.map(|(posting, _)| posting))
    }

    /// All runs that are posted at the given trie nodes, which must ascend, whatever their constants.
    pub(crate) fn runs_at(&self, nodes: &[TrieNode]) -> impl Iterator<Item = &'a RowRun> {
        let index = *self;
        let is_selected = move |node: TrieNode| nodes.binary_search(&node).is_ok();
        let lists = self.ranges.iter().filter(move |list| is_selected(list.node));
        let in_range = lists.flat_map(move |list| &index.range_runs[list.start as usize..list.end as usize]);
        self.postings_at(nodes).flat_map(move |posting| index.runs(posting)).chain(in_range)
    }

    /// The runs of a range list whose comparison `value` satisfies. They are a prefix or a suffix of the list.
    pub(crate) fn satisfied(&self, list: &RangeList, value: f64) -> &'a [RowRun] {
        let entries = list.start as usize..list.end as usize;
        let values = &self.range_values[entries.clone()];
        let runs = &self.range_runs[entries];
        // Most values satisfy no entry, which one end of the list shows without a search.
        let satisfies_none = match (values.first(), values.last()) {
            (Some(least), Some(greatest)) => {
                if list.wants_least() {
                    value > *greatest
                } else {
                    value < *least
                }
            }
            _ => true,
        };
        if satisfies_none {
            return &[];
        }
        match list.operator() {
            CompareOp::Less => &runs[start_of_trailing(values, |constant| *constant <= value)..],
            CompareOp::LessEqual => &runs[start_of_trailing(values, |constant| *constant < value)..],
            CompareOp::Greater => &runs[..count_leading(values, |constant| *constant < value)],
            _ => &runs[..count_leading(values, |constant| *constant <= value)],
        }
    }
}

/// Most values satisfy fewer entries of a range list than this. Searching this prefix first reads fewer cache lines.
const FEW_ENTRIES: usize = 16;

/// Like `partition_point`, for a point that is usually near the start.
#[inline]
fn count_leading(values: &[f64], is_before: impl Fn(&f64) -> bool) -> usize {
    let end = if values.get(FEW_ENTRIES).is_none_or(&is_before) { values.len() } else { FEW_ENTRIES };
    values[..end].partition_point(is_before)
}

/// Like `partition_point`, for a point that is usually near the end.
#[inline]
fn start_of_trailing(values: &[f64], is_before: impl Fn(&f64) -> bool) -> usize {
    let start = values.len().checked_sub(FEW_ENTRIES).filter(|at| is_before(&values[*at])).unwrap_or(0);
    start + values[start..].partition_point(is_before)
}
