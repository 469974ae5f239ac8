//! The first phase of the inverted matcher: one pass over a document finds all postings that it hits.
//!
//! Each node takes one transition of the path automaton from its parent's state, and subtrees in the dead state are
//! skipped. Entering a state hits the existence postings of its paths. The state's flags say whether to look up the
//! node's value (`probes.rs`) and whether to compute values (`computed.rs`). Each hit adds matches or candidates from
//! `posting_cache.rs`.
//!
//! The walk alternates between two loops. The first only follows cached transitions, and lists the nodes whose states
//! have any work. The second does that work. Most nodes thus cost a few instructions, and the cache misses overlap.
//!
//! If the caches fill up, they are cleared and the walk continues. If they fill up twice in one document, the walk is
//! abandoned, and the caller evaluates all rows instead.

mod child_texts;
mod computed;
pub(crate) mod flat_runs;
pub(crate) mod posting_cache;
mod probes;
mod text_blocks;

use super::bit_set::BitSet;
use super::routing::SegmentTargets;
use super::structural::hit_nodes::{HitNodes, NodeListId, PostingGroup};
use crate::budget::Budget;
use crate::paths::{Class, DEAD, Edge, PathCache, StateId, Trie, TrieNode};
use crate::segment::computed::ComputedValues;
use crate::segment::predicates::{NO_POSTING, Posting, PredicateIndex, RangeList, Strings, SubstringIndex, flags};
use crate::segment::{Segment, SegmentView};
use computed::{ComputeContext, ComputePlan, ComputedState};
use posting_cache::{
    CachedPostings, CandidateRun, PostingCache, QuickTest, Shortcut, WalkOutput, always_hit, count_with_sentinels,
};
use probes::{StateSearchers, ValueCache};
use sardonyx_document::{Document, Node, NodeId, NodeKind};
use sardonyx_query::ir::symbols::DocumentSymbols;
use std::hint::select_unpredictable;
use std::sync::OnceLock;

/// The number of nodes whose states are found before any of them is visited.
const VISIT_BATCH: usize = 64;

/// The work to do at a node in one automaton state, merged from the state's trie nodes.
///
/// `hit_nodes`, `extremes` and `scanned` describe the document `last_document`, and are reset when another document
/// first enters the state. The fields that every node reads come first, in one cache line.
#[derive(Debug, Default)]
#[repr(C, align(64))]
pub(crate) struct StateActions {
    /// The last document that entered this state.
    pub(crate) last_document: u64,
    /// The last document that entered this state twice.
    last_repeat_document: u64,
    /// The existence postings whose nodes are recorded, in the list `hit_nodes`.
    recorded_postings: PostingGroup,
    hit_nodes: NodeListId,
    /// The union of the trie nodes' flags.
    pub(crate) flags: u8,
    /// Whether the state has any flag or posting. Other states only lead to further states.
    has_work: bool,
    /// Built when a node first needs computed values.
    pub(crate) computed: Option<Box<ComputePlan>>,
    /// The least and the greatest number seen in this state.
    pub(crate) extremes: Option<(f64, f64)>,
    /// The existence postings for which a second node must be noted in [`Walker::repeated`].
    branch_points: Box<[Posting]>,
    /// The existence postings of all paths of the state.
    exists: CachedPostings,
    /// The end of the last subtree whose text was searched for substrings.
    pub(crate) scanned: NodeId,
    pub(crate) searches: StateSearchers,
    /// The trie nodes that have probe keys.
    pub(crate) probed: Box<[TrieNode]>,
    /// Indexes into [`PredicateIndex::ranges`].
    ranges: Box<[u32]>,
    /// The last document in which this state's computed value exceeded its share of the budget.
    pub(crate) given_up: u64,
}

/// The views of a segment that matching reads, resolved once for each document.
pub(crate) struct SegmentReader<'a> {
    /// Gives access to the sections that few documents need.
    pub(crate) segment: &'a Segment,
    pub(crate) trie: Trie<'a>,
    pub(crate) predicates: PredicateIndex<'a>,
    pub(crate) view: SegmentView<'a>,
    pub(crate) strings: Strings<'a>,
    pub(crate) computed: ComputedValues<'a>,
    /// Built when a state first needs a substring search.
    pub(crate) substrings: &'a OnceLock<SubstringIndex>,
    /// Present when routing.
    pub(crate) targets: Option<&'a SegmentTargets>,
}

impl<'a> SegmentReader<'a> {
    pub(crate) fn new(segment: &'a Segment, substrings: &'a OnceLock<SubstringIndex>) -> SegmentReader<'a> {
        let (trie, predicates, view, strings) =
            (segment.trie(), segment.predicates(), segment.view(), segment.strings());
        SegmentReader {
            segment,
            trie,
            predicates,
            view,
            strings,
            computed: segment.computed(),
            substrings,
            targets: None,
        }
    }
}

/// One worker's state for walking documents against one segment.
///
/// `paths`, `values` and `posting_cache` are caches that outlive a document. They refer to each other by index, so they
/// share one capacity and are cleared together. `hit`, `repeated`, `hit_nodes`, `found` and `ranges` are the result of
/// the last walk, which the decider reads.
#[derive(Debug)]
pub(crate) struct Walker {
    pub(crate) paths: PathCache<StateActions>,
    pub(crate) element_classes: Vec<Class>,
    pub(crate) attribute_classes: Vec<Class>,
    /// The state of the latest node at each depth. Only the entries of the current node's ancestors are valid.
    open_states: Vec<StateId>,
    /// The bit set of the node kinds that no path selects, or 0 before the first document.
    skipped_kinds: u8,
    /// The current batch of nodes to visit.
    visits: [(StateId, NodeId); VISIT_BATCH],
    pub(crate) values: ValueCache,
    pub(crate) posting_cache: PostingCache,
    /// The postings that the document has hit.
    pub(crate) hit: BitSet,
    /// The postings of branches and exclusion contexts that were hit at several nodes.
    pub(crate) repeated: BitSet,
    pub(crate) hit_nodes: HitNodes,
    pub(crate) document_number: u64,
    /// The matches that need no test, and references to the candidates in `posting_cache`. When that cache is cleared,
    /// the candidates are copied to `carried`.
    pub(crate) found: WalkOutput,
    pub(crate) carried: (Vec<QuickTest>, Vec<CandidateRun>),
    /// Whether the caches filled up during this document. A second time sets `is_overrun`, and the result is then
    /// incomplete.
    was_full: bool,
    pub(crate) is_overrun: bool,
    /// An estimate of the subscription ranges that a document satisfies, for reserving memory.
    pub(crate) expected_ranges: usize,
    /// The states whose `extremes` have not been passed to `ranges` yet.
    pub(crate) states_with_numbers: Vec<StateId>,
    pub(crate) ranges: RangeExtremes,
    pub(crate) computed_state: ComputedState,
}

impl Walker {
    pub(crate) fn new(path_cache_bytes: usize) -> Walker {
        Walker {
            // Offsets into the caches have 32 bits.
            paths: PathCache::new(path_cache_bytes.min(u32::MAX as usize)),
            element_classes: Vec::new(),
            attribute_classes: Vec::new(),
            open_states: vec![DEAD],
            skipped_kinds: 0,
            visits: [(DEAD, 0); VISIT_BATCH],
            values: ValueCache::default(),
            posting_cache: PostingCache::default(),
            hit: BitSet::default(),
            repeated: BitSet::default(),
            hit_nodes: HitNodes::default(),
            document_number: 0,
            found: WalkOutput::default(),
            carried: Default::default(),
            was_full: false,
            is_overrun: false,
            expected_ranges: 0,
            states_with_numbers: Vec::new(),
            ranges: RangeExtremes::default(),
            computed_state: ComputedState::default(),
        }
    }

    /// The number of automaton states, the bytes in use, and the number of times that the caches were cleared.
    pub(crate) fn statistics(&self) -> (usize, usize, u64) {
        (
            self.paths.state_count(),
            self.paths.memory_bytes()
                + self.hit.memory_bytes()
                + self.hit_nodes.memory_bytes()
                + self.ranges.memory_bytes(),
            self.paths.clear_count(),
        )
    }

    /// Walks a document, and leaves the result in the walker's fields. The caller must test [`Self::is_overrun`] before
    /// reading that result. Only computed values are charged to `budget`.
    pub(crate) fn walk(
        &mut self,
        index: &SegmentReader<'_>,
        document: &Document,
        symbols: &DocumentSymbols,
        budget: &mut Budget,
    ) {
        self.begin(index.predicates.posting_count());
        self.paths.classify(symbols, &mut self.element_classes, &mut self.attribute_classes);
        // Text nodes have the empty name, which no attribute has, so both kinds can share one table.
        self.attribute_classes[0] = self.paths.text_class();
        let start = self.start(index);
        self.open_states[0] = start;
        let mut evaluator = None;
        let mut context = ComputeContext { document, symbols, evaluator: &mut evaluator, budget };
        if self.paths.attached(start).flags & flags::COMPUTED != 0 {
            self.compute(index, start, 0, &mut context);
        }
        if self.skipped_kinds == 0 {
            self.skipped_kinds = skipped_kinds(&index.trie);
        }
        let (nodes, mut at) = (document.nodes(), 1);
        while at < nodes.len() {
            let (next, count) = self.follow_cached(nodes, at);
            if next == at {
                self.cache_step(index, &nodes[at]);
                continue;
            }
            at = next;
            self.visit(index, count, &mut context);
            if self.paths.is_full() {
                self.flush_probes(index, document);
                if self.was_full {
                    // The document keeps creating states, so fall back to evaluating each row.
                    self.states_with_numbers.clear();
                    self.is_overrun = true;
                    return;
                }
                self.open_states.truncate(nodes.get(at).map_or(1, |node| node.depth as usize));
                self.clear_caches(index);
            }
        }
        self.flush_probes(index, document);
        self.update_range_extremes(index);
        self.computed_state.finish(&index.predicates, &mut self.hit);
    }

    /// Finds the states of the nodes from `at` on, until `visits` is full or a node needs [`Self::cache_step`]. Returns
    /// the next node, and the number of visits.
    #[inline(never)]
    fn follow_cached(&mut self, nodes: &[Node], mut at: usize) -> (usize, usize) {
        let (open_states, mut count) = (&mut self.open_states[..], 0);
        let element_classes = &self.element_classes[..];
        let attribute_classes = &self.attribute_classes[..element_classes.len()];
        while count < VISIT_BATCH
            && let Some(node) = nodes.get(at)
        {
            if self.skipped_kinds >> node.kind as u8 & 1 != 0 {
                at += 1;
                continue;
            }
            // The kind of the next node is unpredictable, so elements, attributes and text take the same code path.
            let classes = select_unpredictable(node.kind == NodeKind::Element, element_classes, attribute_classes);
            let depth = node.depth as usize;
            let Some([parent_state, open_state]) = open_states.get_mut(depth - 1..depth + 1) else { break };
            let Some(state) = self.paths.known_step(*parent_state, classes[node.name as usize]) else { break };
            if state == DEAD {
                at = node.last as usize + 1;
                continue;
            }
            *open_state = state;
            self.visits[count] = (state, at as NodeId);
            count += usize::from(self.paths.attached(state).has_work);
            at += 1;
        }
        (at, count)
    }

    /// Caches the transition of a node, and makes room for its depth.
    #[cold]
    fn cache_step(&mut self, index: &SegmentReader<'_>, node: &Node) {
        let depth = node.depth as usize;
        self.open_states.resize(self.open_states.len().max(depth + 1), DEAD);
        let classes = if node.kind == NodeKind::Element { &self.element_classes } else { &self.attribute_classes };
        self.step(index, self.open_states[depth - 1], classes[node.name as usize]);
    }

    /// Does the work of the first `count` visits.
    #[inline]
    fn visit<'a>(&mut self, index: &SegmentReader<'a>, count: usize, context: &mut ComputeContext<'a, '_>) {
        let document = context.document;
        for at in 0..count {
            let (state, node) = self.visits[at];
            let state_flags = self.enter_state(state, node);
            if state_flags & flags::PROBES != 0 {
                self.probe(index, document, state, node, state_flags);
            }
            if state_flags & flags::COMPUTED != 0 {
                self.compute(index, state, node, context);
            }
        }
    }

    fn begin(&mut self, posting_count: usize) {
        self.document_number += 1;
        self.found.clear(self.expected_ranges);
        self.carried.0.clear();
        self.carried.1.clear();
        self.ranges.clear();
        self.computed_state.clear();
        for set in [&mut self.hit, &mut self.repeated] {
            set.clear();
            set.reserve(count_with_sentinels(posting_count));
            set.insert(always_hit(posting_count));
        }
        self.hit_nodes.clear();
        (self.was_full, self.is_overrun) = (false, false);
    }

    fn start(&mut self, index: &SegmentReader<'_>) -> StateId {
        let Walker { paths, posting_cache, hit_nodes, .. } = self;
        paths.start(&index.trie, &mut |nodes| StateActions::new(index, posting_cache, hit_nodes, nodes))
    }

    #[inline]
    pub(crate) fn step(&mut self, index: &SegmentReader<'_>, parent_state: StateId, class: Class) -> StateId {
        self.paths.known_step(parent_state, class).unwrap_or_else(|| self.add_transition(index, parent_state, class))
    }

    #[cold]
    fn add_transition(&mut self, index: &SegmentReader<'_>, parent_state: StateId, class: Class) -> StateId {
        let Walker { paths, posting_cache, hit_nodes, .. } = self;
        let before = posting_cache.memory_bytes() + hit_nodes.group_bytes();
        let attach = &mut |nodes: &[TrieNode]| StateActions::new(index, posting_cache, hit_nodes, nodes);
        let state = paths.step(&index.trie, parent_state, class, attach);
        paths.charge(posting_cache.memory_bytes() + hit_nodes.group_bytes() - before);
        state
    }

    /// Clears the caches in the middle of a walk, preserving the states of the open elements and the results so far.
    #[cold]
    fn clear_caches(&mut self, index: &SegmentReader<'_>) {
        self.was_full = true;
        self.update_range_extremes(index);
        for range in self.found.candidates.drain(..) {
            let (tests, candidates) = self.posting_cache.candidates(range);
            self.carried.0.extend_from_slice(tests);
            self.carried.1.extend(candidates.iter().map(|run| CandidateRun { shortcut: Shortcut::None, ..*run }));
        }
        self.posting_cache.carry_over(&mut self.found);
        self.values.clear();
        self.computed_state.names.clear();
        self.posting_cache.clear();
        self.hit_nodes.drop_unused_groups();
        let Walker { paths, posting_cache, hit_nodes, .. } = self;
        paths.clear(&mut self.open_states, &mut |nodes| StateActions::new(index, posting_cache, hit_nodes, nodes));
        paths.charge(posting_cache.memory_bytes() + hit_nodes.group_bytes());
        paths.make_room();
    }

    /// Records that a node is in a state, and returns the state's flags. The document's first such node hits the
    /// existence postings, and the second marks the branches as repeated.
    #[inline(always)]
    pub(crate) fn enter_state(&mut self, state: StateId, node: NodeId) -> u8 {
        let actions = self.paths.attached(state);
        let first_visit = actions.last_document != self.document_number;
        if first_visit {
            actions.last_document = self.document_number;
            (actions.extremes, actions.scanned) = (None, 0);
            for posting in &actions.branch_points {
                if self.hit.contains(*posting) {
                    self.repeated.insert(*posting);
                }
            }
            self.posting_cache.hit(&actions.exists, &mut self.hit, &mut self.found);
            if !actions.recorded_postings.is_empty() {
                actions.hit_nodes = self.hit_nodes.start_list(&actions.recorded_postings);
            }
        }
        if !actions.recorded_postings.is_empty() {
            self.hit_nodes.add(actions.hit_nodes, node);
        }
        if actions.last_repeat_document != self.document_number && !first_visit {
            actions.last_repeat_document = self.document_number;
            for posting in &actions.branch_points {
                self.repeated.insert(*posting);
            }
        }
        actions.flags
    }

    /// Passes each state's extremes to its range lists. Every number of a state applies to all its lists, so the least
    /// and the greatest are enough.
    fn update_range_extremes(&mut self, index: &SegmentReader<'_>) {
        for state in self.states_with_numbers.drain(..) {
            let actions = self.paths.attached(state);
            if let Some((least, greatest)) = actions.extremes {
                if !actions.recorded_postings.is_empty() {
                    self.hit_nodes.set_extremes(actions.hit_nodes, (least, greatest));
                }
                for list in &actions.ranges {
                    self.ranges.add(*list, &index.predicates.ranges[*list as usize], least, greatest);
                }
            }
        }
    }

    /// The candidate runs of the last walk, as parallel slices of quick tests and runs.
    pub(crate) fn candidates(&self) -> impl Iterator<Item = (&[QuickTest], &[CandidateRun])> {
        let cached = self.found.candidates.iter().map(|range| self.posting_cache.candidates(range.clone()));
        cached.chain(std::iter::once((&self.carried.0[..], &self.carried.1[..])))
    }
}

/// The bit set of the node kinds that no edge of the trie consumes.
#[cold]
fn skipped_kinds(trie: &Trie<'_>) -> u8 {
    let text = u8::from(!trie.edges.contains(&Edge::TEXT)) << NodeKind::Text as u8;
    text | 1 << NodeKind::Comment as u8 | 1 << NodeKind::ProcessingInstruction as u8
}

/// For each range list that a document reaches, the value that satisfies the most entries. Each list is then searched
/// only once, however many nodes its path has.
#[derive(Debug, Default)]
pub(crate) struct RangeExtremes {
    touched_lists: Vec<u32>,
    /// Indexed by range list; NaN if the document has no value for the list.
    best: Vec<f64>,
}

impl RangeExtremes {
    fn clear(&mut self) {
        for list in self.touched_lists.drain(..) {
            self.best[list as usize] = f64::NAN;
        }
    }

    fn add(&mut self, number: u32, list: &RangeList, least: f64, greatest: f64) {
        let at = number as usize;
        if self.best.len() <= at {
            self.best.resize(at + 1, f64::NAN);
        }
        let known = self.best[at];
        if known.is_nan() {
            self.touched_lists.push(number);
        }
        // `min` and `max` ignore the initial NaN.
        self.best[at] = if list.wants_least() { known.min(least) } else { known.max(greatest) };
    }

    /// Yields the index of each reached range list, with its best value.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (u32, f64)> {
        self.touched_lists.iter().map(|list| (*list, self.best[*list as usize]))
    }

    fn memory_bytes(&self) -> usize {
        self.touched_lists.capacity() * size_of::<u32>() + self.best.capacity() * size_of::<f64>()
    }
}

impl StateActions {
    fn new(
        index: &SegmentReader<'_>,
        posting_cache: &mut PostingCache,
        hit_nodes: &mut HitNodes,
        nodes: &[TrieNode],
    ) -> StateActions {
        let predicates = &index.predicates;
        let flags_of = |node: &TrieNode| predicates.node_flags[*node as usize];
        let probed = flags::STRING_EQUAL | flags::NUMBER_EQUAL | flags::SUBSTRING;
        let postings_with = |flag: u8| -> Box<[Posting]> {
            let nodes = nodes.iter().filter(move |node| flags_of(node) & flag != 0);
            nodes.map(|node| predicates.node_postings[*node as usize]).collect()
        };
        let mut recorded_postings = postings_with(flags::RECORD_NODES);
        recorded_postings.sort_unstable();
        let postings = nodes.iter().map(|node| predicates.node_postings[*node as usize]);
        let mut exists: Vec<Posting> = postings.filter(|posting| *posting != NO_POSTING).collect();
        // Adjacent postings have adjacent rows, so sorting lets their ranges merge.
        exists.sort_unstable();
        let computes =
            !index.computed.is_empty() && nodes.iter().any(|node| index.trie.computed(*node).next().is_some());
        let state_flags =
            nodes.iter().fold(if computes { flags::COMPUTED } else { 0 }, |all, node| all | flags_of(node));
        let searched: Vec<TrieNode> =
            nodes.iter().copied().filter(|node| flags_of(node) & flags::SUBSTRING != 0).collect();
        StateActions {
            last_document: 0,
            last_repeat_document: 0,
            given_up: 0,
            branch_points: postings_with(flags::BRANCH_POINT),
            recorded_postings: hit_nodes.add_group(&recorded_postings),
            hit_nodes: 0,
            has_work: state_flags != 0 || !exists.is_empty(),
            exists: posting_cache.add(exists, index),
            probed: nodes.iter().copied().filter(|node| flags_of(node) & probed != 0).collect(),
            ranges: nodes
                .iter()
                .filter(|node| flags_of(node) & flags::RANGE != 0)
                .flat_map(|node| predicates.ranges_at(*node))
                .collect(),
            extremes: None,
            scanned: 0,
            computed: None,
            searches: StateSearchers::new(index, &searched),
            flags: state_flags,
        }
    }
}
