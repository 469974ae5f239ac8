//! Looks up the values of a document, and hits the postings of the constants that they match.
//!
//! A look-up, or *probe*, has two steps. First it finds the constants that the value equals, contains or starts with.
//! Then it maps each pair of an automaton state and a constant to postings, through a cache. For order comparisons, it
//! only updates the state's least and greatest number.
//!
//! Each read depends on the one before and may miss the CPU cache. So values are processed in batches, one step at a
//! time, which overlaps the misses.

use super::posting_cache::CachedPostings;
use super::{SegmentReader, Walker};
use crate::matcher::structural::hit_nodes::{NodeListId, PostingGroup};
use crate::paths::{DEAD, StateId, TrieNode};
use crate::prefetch::prefetch;
use crate::segment::predicates::{Posting, ProbeKind, SubstringIndex, SubstringSearcher, constant_key, flags};
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use sardonyx_document::{Document, NodeId};
use sardonyx_query::library::xpath1_number::to_number;
use smallvec::SmallVec;
use std::ops::Range;
use std::sync::Arc;

/// At most 256, since a position in the queue is a `u8`.
const PROBE_BATCH: usize = 256;

/// Bounds the queue of matched constants, since a batch of values may contain hundreds of thousands.
const MAX_PENDING_MATCHES: usize = 256;

/// The searchers for the `contains` and `starts-with` constants of one automaton state.
#[derive(Clone, Debug, Default)]
pub(crate) struct StateSearchers(SmallVec<(ProbeKind, Arc<SubstringSearcher>), 1>);

impl StateSearchers {
    /// `nodes` are the state's trie nodes that have substring tests.
    pub(crate) fn new(index: &SegmentReader<'_>, nodes: &[TrieNode]) -> StateSearchers {
        if nodes.is_empty() {
            return StateSearchers::default();
        }
        let sets = index.substrings.get_or_init(|| SubstringIndex::new(&index.predicates));
        let substrings = sets.substrings(nodes, index.strings).into_iter().map(|set| (ProbeKind::Contains, set));
        let prefixes = sets.prefixes(nodes, index.strings).into_iter().map(|set| (ProbeKind::StartsWith, set));
        StateSearchers(substrings.chain(prefixes).collect())
    }
}

/// A node's value, or a computed value, to look up in a state.
pub(crate) struct Probe<'v> {
    pub(crate) state: StateId,
    pub(crate) node: NodeId,
    /// The last node of the subtree of `node`, or `None` for a computed value.
    pub(crate) last: Option<NodeId>,
    pub(crate) value: &'v str,
    /// A computed number, which is used instead of parsing `value`.
    pub(crate) number: Option<f64>,
}

/// A value that awaits the look-up among the string constants.
#[derive(Debug)]
struct QueuedString {
    text: QueuedText,
    /// The state and the node that receive the result.
    reader: (StateId, NodeId),
    /// Another receiver, whose state is [`DEAD`] if there is none. For example, `normalize-space(a)` is looked up for the
    /// parent of `a`, and usually leaves the text unchanged.
    second_reader: (StateId, NodeId),
}

#[derive(Debug, PartialEq)]
enum QueuedText {
    /// The string-value of this node.
    Node(NodeId),
    /// A range of [`ValueCache::computed_bytes`].
    Computed(Range<usize>),
}

/// The postings of one constant in one state. They fill one cache line.
#[derive(Debug)]
#[repr(align(64))]
struct ValueHit {
    last_document: u64,
    cached: CachedPostings,
    /// The postings whose nodes are recorded, if any. `hit_nodes` is their list in the document `last_document`.
    recorded_postings: PostingGroup,
    hit_nodes: NodeListId,
}

/// The approximate size of a [`ValueHit`], including its hash table entry.
const VALUE_HIT_BYTES: usize = size_of::<ValueHit>() + 40;

/// Caches the postings for each pair of a state and a constant, as if the constant were one more input symbol of the
/// lazy DFA. Also holds the queues of the current batch.
#[derive(Debug, Default)]
pub(crate) struct ValueCache {
    /// Maps a state and the halves of a [`constant_key`] to an index into `hits`. Four entries fill a cache line.
    hit_numbers: HashMap<(StateId, u32, u32), u32, FixedState>,
    hits: Vec<ValueHit>,
    /// Scratch space for building a [`ValueHit`].
    postings: Vec<Posting>,
    /// The queue of matched constants. `found` receives the index into `hits` for each.
    matched: Vec<(StateId, NodeId, u64)>,
    found: Vec<u32>,
    /// The queue of values that may equal a string constant, with their hashes.
    strings: Vec<(u64, QueuedString)>,
    computed_bytes: Vec<u8>,
    /// Guesses where a node's value is in `strings`, by the low bits of its number. It is used as one flat array, and
    /// is nested only because longer arrays lack `Default`.
    positions: [[u8; 32]; 16],
}

#[inline]
fn hit_key(state: StateId, constant: u64) -> (StateId, u32, u32) {
    (state, (constant >> u32::BITS) as u32, constant as u32)
}

impl ValueCache {
    pub(crate) fn clear(&mut self) {
        self.hit_numbers.clear();
        self.hits.clear();
    }

    /// Queues a value for the equality look-up, unless it is longer than every constant. The value is copied unless it
    /// is the string-value of a node, its `source`.
    #[inline(always)]
    pub(crate) fn add_string(
        &mut self,
        index: &SegmentReader<'_>,
        (state, node): (StateId, NodeId),
        value: &[u8],
        source: Option<NodeId>,
    ) {
        if value.len() > index.view.longest_string() {
            return;
        }
        if let Some(source) = source {
            let positions = self.positions.as_flattened_mut();
            let position = &mut positions[source as usize % positions.len()];
            if let Some((_, queued)) = self.strings.get_mut(usize::from(*position))
                && (queued.text == QueuedText::Node(source)) & (queued.second_reader.0 == DEAD)
            {
                queued.second_reader = (state, node);
                return;
            }
            *position = self.strings.len() as u8;
        }
        let hash = index.strings.prepare(value);
        let text = source.map(QueuedText::Node).unwrap_or_else(|| {
            let start = self.computed_bytes.len();
            self.computed_bytes.extend_from_slice(value);
            QueuedText::Computed(start..start + value.len())
        });
        self.strings.push((hash, QueuedString { text, reader: (state, node), second_reader: (DEAD, 0) }));
    }

    /// Looks up the queued values, and adds the equal constants to `matched`.
    #[inline(never)]
    fn find_strings(&mut self, index: &SegmentReader<'_>, document: &Document) {
        index.strings.find_all(
            &self.strings,
            |queued| match &queued.text {
                QueuedText::Node(source) => document.value_bytes(*source),
                QueuedText::Computed(bytes) => &self.computed_bytes[bytes.clone()],
            },
            |queued, string| {
                let constant = constant_key(ProbeKind::StringEqual, string);
                self.matched.extend([queued.reader, queued.second_reader].map(|(state, node)| (state, node, constant)));
                self.matched.truncate(self.matched.len() - usize::from(queued.second_reader.0 == DEAD));
            },
        );
        self.strings.clear();
        self.computed_bytes.clear();
    }

    /// Adds the constants that `value` starts with to `matched`. With `substrings`, also adds those that it contains.
    #[inline(always)]
    pub(crate) fn search(
        &mut self,
        index: &SegmentReader<'_>,
        searches: &StateSearchers,
        (state, node): (StateId, NodeId),
        value: &[u8],
        substrings: bool,
    ) {
        for (kind, searcher) in &searches.0 {
            let mut on_match = |constant| self.matched.push((state, node, constant_key(*kind, constant)));
            if *kind == ProbeKind::StartsWith {
                searcher.prefixes(value, &index.strings, on_match);
            } else if substrings {
                searcher.scan(value, &index.strings, |constant, _| on_match(constant));
            }
        }
    }
}

impl Walker {
    /// Queues all look-ups for the value of a node.
    #[inline(always)]
    pub(crate) fn probe(
        &mut self,
        index: &SegmentReader<'_>,
        document: &Document,
        state: StateId,
        node: NodeId,
        state_flags: u8,
    ) {
        if state_flags & flags::STRING_EQUAL != 0 {
            self.values.add_string(index, (state, node), document.value_bytes(node), Some(node));
        }
        if state_flags & flags::PROBES & !flags::STRING_EQUAL != 0 {
            let (last, value) = (Some(document.node(node).last), document.string_value(node));
            self.match_numbers_and_substrings(index, &Probe { state, node, last, value, number: None });
        }
        self.flush_if_full(index, document);
    }

    #[inline(always)]
    pub(crate) fn flush_if_full(&mut self, index: &SegmentReader<'_>, document: &Document) {
        if self.values.strings.len() >= PROBE_BATCH || self.values.matched.len() >= MAX_PENDING_MATCHES {
            self.flush_probes(index, document);
        }
    }

    /// Finishes all queued look-ups, and hits the postings of the matched constants.
    #[inline(never)]
    pub(crate) fn flush_probes(&mut self, index: &SegmentReader<'_>, document: &Document) {
        self.values.find_strings(index, document);
        let matched = std::mem::take(&mut self.values.matched);
        for (state, _, constant) in &matched {
            let hit = match self.values.hit_numbers.get(&hit_key(*state, *constant)) {
                Some(number) => *number,
                None => self.cache_value_hit(index, *state, *constant),
            };
            prefetch(&self.values.hits, hit as usize);
            self.values.found.push(hit);
        }
        let found = std::mem::take(&mut self.values.found);
        for number in &found {
            self.posting_cache.prefetch(&self.values.hits[*number as usize].cached);
        }
        for ((_, node, _), number) in matched.iter().zip(&found) {
            self.record_hit(*number, *node);
        }
        (self.values.matched, self.values.found) = (matched, found);
        self.values.matched.clear();
        self.values.found.clear();
    }

    /// Queues all look-ups for a computed value.
    pub(crate) fn look_up(&mut self, index: &SegmentReader<'_>, document: &Document, probe: &Probe<'_>) {
        if self.paths.attached(probe.state).flags & flags::STRING_EQUAL != 0 {
            self.values.add_string(index, (probe.state, probe.node), probe.value.as_bytes(), None);
        }
        self.match_numbers_and_substrings(index, probe);
        self.flush_if_full(index, document);
    }

    /// Performs every test except string equality, which is batched separately.
    fn match_numbers_and_substrings(&mut self, index: &SegmentReader<'_>, probe: &Probe<'_>) {
        let Probe { state, node, last, value, number } = *probe;
        let state_flags = self.paths.attached(state).flags;
        let needs_number = state_flags & (flags::NUMBER_EQUAL | flags::RANGE) != 0;
        let number = number.unwrap_or_else(|| if needs_number { to_number(value) } else { f64::NAN });
        if state_flags & flags::NUMBER_EQUAL != 0
            && let Some(constant) = index.predicates.number(number)
        {
            self.values.matched.push((state, node, constant_key(ProbeKind::NumberEqual, constant)));
        }
        if state_flags & flags::SUBSTRING != 0 {
            let actions = self.paths.attached(state);
            // If an ancestor in the same state was searched, this value's substrings are already found. Its prefixes
            // are not.
            let is_scanned = last.is_some() && node <= actions.scanned && state_flags & flags::RECORD_VALUE_NODES == 0;
            actions.scanned = last.unwrap_or(0).max(actions.scanned);
            self.values.search(index, &actions.searches, (state, node), value.as_bytes(), !is_scanned);
        }
        if state_flags & flags::RANGE != 0 && !number.is_nan() {
            let seen = &mut self.paths.attached(state).extremes;
            if seen.is_none() {
                self.states_with_numbers.push(state);
            }
            let (least, greatest) = seen.unwrap_or((number, number));
            *seen = Some((least.min(number), greatest.max(number)));
        }
    }

    /// Finds the postings of a constant in a state, and caches them. Returns the index of the new [`ValueHit`].
    #[cold]
    fn cache_value_hit(&mut self, index: &SegmentReader<'_>, state: StateId, constant: u64) -> u32 {
        let actions = self.paths.attached(state);
        let needs_hit_nodes = actions.flags & flags::RECORD_VALUE_NODES != 0;
        let ValueCache { postings, hits, hit_numbers, .. } = &mut self.values;
        postings.clear();
        postings.extend(index.predicates.probe(&actions.probed, constant));
        let before = self.posting_cache.memory_bytes() + self.hit_nodes.group_bytes();
        let cached = self.posting_cache.add(postings.iter().copied(), index);
        let recorded_postings =
            if needs_hit_nodes { self.hit_nodes.add_group(postings) } else { PostingGroup::default() };
        let bytes = self.posting_cache.memory_bytes() + self.hit_nodes.group_bytes() - before;
        self.paths.charge(bytes + VALUE_HIT_BYTES);
        let number = hits.len() as u32;
        hits.push(ValueHit { last_document: 0, cached, recorded_postings, hit_nodes: 0 });
        hit_numbers.insert(hit_key(state, constant), number);
        number
    }

    /// Hits the postings of a [`ValueHit`], once for each document, and records the node if necessary.
    #[inline]
    fn record_hit(&mut self, number: u32, node: NodeId) {
        let hit = &mut self.values.hits[number as usize];
        if hit.last_document != self.document_number {
            hit.last_document = self.document_number;
            self.posting_cache.hit(&hit.cached, &mut self.hit, &mut self.found);
            if !hit.recorded_postings.is_empty() {
                hit.hit_nodes = self.hit_nodes.start_list(&hit.recorded_postings);
            }
        }
        if !hit.recorded_postings.is_empty() {
            self.hit_nodes.add(hit.hit_nodes, node);
        }
    }
}
