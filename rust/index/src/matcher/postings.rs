//! From a document to the postings it hits, and what they lead to: one walk over its tree with the shared automata.

use super::bits::BitSet;
use super::computed::{Computing, Plan, Source as ComputedSource};
use super::hit_nodes::{HitNodes, ListId, Source};
use super::leads::{Candidate, Found, LeadRanges, Leads, Test, all_postings, always};
use super::probes::{PROBE_BATCH, Searches, Values};
use super::routing::SegmentTargets;
use crate::budget::Budget;
use crate::paths::{Class, DEAD, Edge, PathCache, StateId, Trie, TrieNode};
use crate::predicates::{NO_POSTING, PatternSets, Posting, PredicateIndex, RangeList, Strings, flags};
use crate::{Computed, Segment, View};
use sardonyx_document::{Document, NodeId, NodeKind};
use sardonyx_query::eval::Evaluator;
use sardonyx_query::ir::symbols::DocumentSymbols;
use std::hint::select_unpredictable;
use std::sync::OnceLock;

/// What the matcher keeps with each state of the path DFA. What every node reads comes first, in one cache line.
#[derive(Debug, Default)]
#[repr(C, align(64))]
pub(super) struct Accepts {
    /// Document in which this state was met last, and the last in which it was met again.
    pub(super) stamp: u64,
    again: u64,
    /// Existence postings of paths whose places matter, and, for the document of the stamp, where they are noted down.
    wanted_lists: Source,
    hit_nodes: ListId,
    /// Union of the nodes' flags.
    pub(super) flags: u8,
    /// How values are computed at the nodes of this state, once a node has needed it.
    pub(super) computed: Option<Box<Plan>>,
    /// The least and the greatest number seen in the document of the stamp.
    pub(super) numbers: Option<(f64, f64)>,
    /// Existence postings of paths whose uniqueness matters.
    anchors: Box<[Posting]>,
    /// What the paths' existence leads to.
    exists: LeadRanges,
    /// The last node of those that were searched for string constants in the document of the stamp.
    pub(super) scanned: NodeId,
    /// The string constants that values are searched for.
    pub(super) searches: Searches,
    /// Trie nodes with probes.
    pub(super) probed: Box<[TrieNode]>,
    /// Range lists.
    ranges: Box<[u32]>,
    /// The last document in which a value of this state cost too much.
    pub(super) given_up: u64,
}

/// The parts of a segment that matching reads, looked up once.
pub(super) struct Index<'a> {
    /// For the parts that few documents need.
    pub(super) segment: &'a Segment,
    pub(super) trie: Trie<'a>,
    pub(super) predicates: PredicateIndex<'a>,
    pub(super) view: View<'a>,
    pub(super) strings: Strings<'a>,
    pub(super) computed: Computed<'a>,
    /// Collected when a state first needs any.
    pub(super) patterns: &'a OnceLock<PatternSets>,
    /// Where one subscription of each target is enough: the targets.
    pub(super) targets: Option<&'a SegmentTargets>,
}

impl<'a> Index<'a> {
    pub(super) fn new(segment: &'a Segment, patterns: &'a OnceLock<PatternSets>) -> Index<'a> {
        let (trie, predicates, view, strings) =
            (segment.trie(), segment.predicates(), segment.view(), segment.strings());
        Index { segment, trie, predicates, view, strings, computed: segment.computed(), patterns, targets: None }
    }
}

/// The parts of a walk that outlive a document.
#[derive(Debug)]
pub(super) struct Walker {
    pub(super) paths: PathCache<Accepts>,
    pub(super) element_classes: Vec<Class>,
    pub(super) attribute_classes: Vec<Class>,
    open: Vec<StateId>,
    /// The kinds of nodes that no path leads to, as bits; 0 before the first document.
    skipped_kinds: u8,
    /// Nodes whose values are still to be looked up.
    pub(super) probes: Vec<(StateId, NodeId)>,
    pub(super) values: Values,
    pub(super) leads: Leads,
    /// Postings hit by the document.
    pub(super) hit: BitSet,
    /// Of the paths whose uniqueness matters, those that lead to several nodes.
    pub(super) repeated: BitSet,
    /// Where postings were hit, of those for which it matters.
    pub(super) hit_nodes: HitNodes,
    pub(super) document_number: u64,
    /// What postings lead to; but candidates that were in the cache before it was cleared are in `carried`.
    pub(super) found: Found,
    carried: (Vec<Test>, Vec<Candidate>),
    /// Whether the cache was full in this document, and whether it was again, so that the walk was given up.
    was_full: bool,
    pub(super) is_overrun: bool,
    /// About how many ranges of subscriptions a document satisfies.
    pub(super) expected: usize,
    /// States in which numbers were seen that range lists ask for.
    pub(super) numbered: Vec<StateId>,
    pub(super) ranges: BestNumbers,
    pub(super) computing: Computing,
}

impl Walker {
    pub(super) fn new(path_cache_bytes: usize) -> Walker {
        Walker {
            // Numbers of what the cache holds have 32 bits.
            paths: PathCache::new(path_cache_bytes.min(u32::MAX as usize)),
            element_classes: Vec::new(),
            attribute_classes: Vec::new(),
            open: Vec::new(),
            skipped_kinds: 0,
            probes: Vec::with_capacity(PROBE_BATCH),
            values: Values::default(),
            leads: Leads::default(),
            hit: BitSet::default(),
            repeated: BitSet::default(),
            hit_nodes: HitNodes::default(),
            document_number: 0,
            found: Found::default(),
            carried: Default::default(),
            was_full: false,
            is_overrun: false,
            expected: 0,
            numbered: Vec::new(),
            ranges: BestNumbers::default(),
            computing: Computing::default(),
        }
    }

    /// States, bytes and clearings of the path cache.
    pub(super) fn statistics(&self) -> (usize, usize, u64) {
        (
            self.paths.state_count(),
            self.paths.memory_bytes()
                + self.hit.memory_bytes()
                + self.hit_nodes.memory_bytes()
                + self.ranges.memory_bytes(),
            self.paths.clear_count(),
        )
    }

    /// Walks a document. What it satisfies or may satisfy is then in the fields of the walker, the values for order
    /// comparisons in [`Self::ranges`].
    pub(super) fn walk(
        &mut self,
        index: &Index<'_>,
        document: &Document,
        symbols: &DocumentSymbols,
        budget: &mut Budget,
    ) {
        self.begin(index.predicates.posting_count());
        self.paths.classify(symbols, &mut self.element_classes, &mut self.attribute_classes);
        // Text nodes have the empty name, and no attribute has.
        self.attribute_classes[0] = self.paths.text_class();
        let start = self.start(index);
        self.open.clear();
        self.open.push(start);
        let mut source = ComputedSource { evaluator: Evaluator::new(document, symbols, 0), budget };
        if self.paths.attached(start).flags & flags::COMPUTED != 0 {
            self.compute(index, start, 0, &mut source);
        }
        if self.skipped_kinds == 0 {
            self.skipped_kinds = skipped_kinds(&index.trie);
        }
        let (nodes, skipped_kinds) = (document.nodes(), self.skipped_kinds);
        let mut at = 1;
        while at < nodes.len() {
            let node = &nodes[at];
            let depth = node.depth as usize;
            if skipped_kinds >> node.kind as u8 & 1 != 0 {
                at += 1;
                continue;
            }
            // The kind of the next node is hard to predict, so the others share one path.
            let is_element = node.kind == NodeKind::Element;
            let classes = select_unpredictable(is_element, &self.element_classes, &self.attribute_classes);
            let (above, class) = (self.open[depth - 1], classes[node.name as usize]);
            let state = self.step(index, above, class);
            if state == DEAD && (is_element | !self.paths.is_full()) {
                at = node.last as usize + 1;
                continue;
            }
            self.open.truncate(depth);
            self.open.push(state);
            let asked = if state == DEAD { 0 } else { self.arrive(state, at as NodeId) };
            if asked & flags::PROBES != 0 {
                self.probes.push((state, at as NodeId));
            }
            if asked & flags::COMPUTED != 0 {
                self.compute(index, state, at as NodeId, &mut source);
            }
            if self.probes.len() == PROBE_BATCH || self.paths.is_full() {
                self.probe(index, document);
                if self.paths.is_full() {
                    if self.was_full {
                        // Ever new states: what the rows are is found out one by one, as far as the budget goes.
                        self.numbered.clear();
                        self.is_overrun = true;
                        return;
                    }
                    self.open.truncate(depth + usize::from(is_element));
                    self.forget(index);
                }
            }
            at += 1;
        }
        self.probe(index, document);
        self.compare_numbers(index);
        self.computing.finish(&index.predicates, &mut self.hit);
    }

    fn begin(&mut self, posting_count: usize) {
        self.document_number += 1;
        self.found.clear(self.expected);
        self.carried.0.clear();
        self.carried.1.clear();
        self.ranges.clear();
        self.computing.clear();
        for set in [&mut self.hit, &mut self.repeated] {
            set.clear();
            set.reserve(all_postings(posting_count));
            set.insert(always(posting_count));
        }
        self.hit_nodes.clear();
        (self.was_full, self.is_overrun) = (false, false);
    }

    fn start(&mut self, index: &Index<'_>) -> StateId {
        let Walker { paths, leads, hit_nodes, .. } = self;
        paths.start(&index.trie, &mut |nodes| Accepts::new(index, leads, hit_nodes, nodes))
    }

    #[inline]
    pub(super) fn step(&mut self, index: &Index<'_>, above: StateId, class: Class) -> StateId {
        self.paths.known_step(above, class).unwrap_or_else(|| self.first_step(index, above, class))
    }

    #[cold]
    fn first_step(&mut self, index: &Index<'_>, above: StateId, class: Class) -> StateId {
        let Walker { paths, leads, hit_nodes, .. } = self;
        let before = leads.memory_bytes() + hit_nodes.source_bytes();
        let attach = &mut |nodes: &[TrieNode]| Accepts::new(index, leads, hit_nodes, nodes);
        let state = paths.step(&index.trie, above, class, attach);
        paths.charge(leads.memory_bytes() + hit_nodes.source_bytes() - before);
        state
    }

    /// Empties the caches, but for the states of the open elements and what the document still needs.
    #[cold]
    fn forget(&mut self, index: &Index<'_>) {
        self.was_full = true;
        self.compare_numbers(index);
        for numbers in self.found.candidates.drain(..) {
            let (tests, candidates) = self.leads.candidates(numbers);
            self.carried.0.extend_from_slice(tests);
            self.carried.1.extend_from_slice(candidates);
        }
        self.leads.carry(&mut self.found);
        self.values.clear();
        self.computing.names.clear();
        self.leads.clear();
        self.hit_nodes.forget();
        let Walker { paths, leads, hit_nodes, .. } = self;
        paths.clear(&mut self.open, &mut |nodes| Accepts::new(index, leads, hit_nodes, nodes));
        paths.charge(leads.memory_bytes() + hit_nodes.source_bytes());
        paths.make_room();
    }

    /// A node is in a state; the flags of the state.
    #[inline(always)]
    pub(super) fn arrive(&mut self, state: StateId, node: NodeId) -> u8 {
        let accepts = self.paths.attached(state);
        let first_visit = accepts.stamp != self.document_number;
        if first_visit {
            accepts.stamp = self.document_number;
            (accepts.numbers, accepts.scanned) = (None, 0);
            for posting in &accepts.anchors {
                if self.hit.contains(*posting) {
                    self.repeated.insert(*posting);
                }
            }
            self.leads.hit(&accepts.exists, &mut self.hit, &mut self.found);
            if !accepts.wanted_lists.is_empty() {
                accepts.hit_nodes = self.hit_nodes.list(&accepts.wanted_lists);
            }
        }
        if !accepts.wanted_lists.is_empty() {
            self.hit_nodes.add(accepts.hit_nodes, node);
        }
        if accepts.again != self.document_number && !first_visit {
            accepts.again = self.document_number;
            for posting in &accepts.anchors {
                self.repeated.insert(*posting);
            }
        }
        accepts.flags
    }

    /// Tells the range lists what was seen in their states: all numbers of a state are theirs alike, so that the least or the
    /// greatest is the best one for each.
    fn compare_numbers(&mut self, index: &Index<'_>) {
        for state in self.numbered.drain(..) {
            let accepts = self.paths.attached(state);
            if let Some((least, greatest)) = accepts.numbers {
                for list in &accepts.ranges {
                    self.ranges.add(*list, &index.predicates.ranges[*list as usize], least, greatest);
                }
            }
        }
    }

    /// Candidates that postings lead to, with what is asked of them first.
    pub(super) fn candidates(&self) -> impl Iterator<Item = (&[Test], &[Candidate])> {
        let cached = self.found.candidates.iter().map(|numbers| self.leads.candidates(numbers.clone()));
        cached.chain(std::iter::once((&self.carried.0[..], &self.carried.1[..])))
    }
}

/// The kinds of nodes that no edge of a trie consumes, as bits.
#[cold]
fn skipped_kinds(trie: &Trie<'_>) -> u8 {
    let text = u8::from(!trie.edges.contains(&Edge::TEXT)) << NodeKind::Text as u8;
    text | 1 << NodeKind::Comment as u8 | 1 << NodeKind::ProcessingInstruction as u8
}

/// For each range list that a document meets, the number that satisfies most of its constants.
#[derive(Debug, Default)]
pub(super) struct BestNumbers {
    met: Vec<u32>,
    /// By list; not a number where none was seen.
    best: Vec<f64>,
}

impl BestNumbers {
    fn clear(&mut self) {
        for list in self.met.drain(..) {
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
            self.met.push(number);
        }
        // The number that is not NaN, if only one is.
        self.best[at] = if list.wants_least() { known.min(least) } else { known.max(greatest) };
    }

    /// Lists and numbers.
    pub(super) fn iter(&self) -> impl Iterator<Item = (u32, f64)> {
        self.met.iter().map(|list| (*list, self.best[*list as usize]))
    }

    fn memory_bytes(&self) -> usize {
        self.met.capacity() * 4 + self.best.capacity() * 8
    }
}

impl Accepts {
    fn new(index: &Index<'_>, leads: &mut Leads, hit_nodes: &mut HitNodes, nodes: &[TrieNode]) -> Accepts {
        let predicates = &index.predicates;
        let of = |node: &TrieNode| predicates.node_flags[*node as usize];
        let probed = flags::STRING_EQUAL | flags::NUMBER_EQUAL | flags::PATTERN;
        let with = |flag: u8| -> Box<[Posting]> {
            let nodes = nodes.iter().filter(move |node| of(node) & flag != 0);
            nodes.map(|node| predicates.node_postings[*node as usize]).collect()
        };
        let mut wanted_lists = with(flags::PLACES);
        wanted_lists.sort_unstable();
        let postings = nodes.iter().map(|node| predicates.node_postings[*node as usize]);
        let mut exists: Vec<Posting> = postings.filter(|posting| *posting != NO_POSTING).collect();
        // Neighbouring postings have neighbouring rows.
        exists.sort_unstable();
        let computes =
            !index.computed.is_empty() && nodes.iter().any(|node| index.trie.computed(*node).next().is_some());
        let asked = if computes { flags::COMPUTED } else { 0 };
        let searched: Vec<TrieNode> = nodes.iter().copied().filter(|node| of(node) & flags::PATTERN != 0).collect();
        Accepts {
            stamp: 0,
            again: 0,
            given_up: 0,
            anchors: with(flags::ANCHOR),
            wanted_lists: hit_nodes.source(&wanted_lists),
            hit_nodes: 0,
            exists: leads.add(exists, index),
            probed: nodes.iter().copied().filter(|node| of(node) & probed != 0).collect(),
            ranges: nodes
                .iter()
                .filter(|node| of(node) & flags::RANGE != 0)
                .flat_map(|node| predicates.ranges_at(*node))
                .collect(),
            numbers: None,
            scanned: 0,
            computed: None,
            searches: Searches::new(index, &searched),
            flags: nodes.iter().fold(asked, |all, node| all | of(node)),
        }
    }
}
