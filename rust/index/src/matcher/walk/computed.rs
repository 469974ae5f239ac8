//! Evaluates computed values during the walk, once for all subscriptions, and looks up the results.
//!
//! A computed value is one more transition of the automaton, so its result is probed in a state like the value of a
//! node. Simple conversions of a child's text take the fast path in `child_texts.rs`, and the evaluator computes all
//! other values.
//!
//! Computed values may spend only a share of the budget. A value that exceeds its share becomes *unknown* for the
//! document, and the rows that depend on it are verified instead.

use super::child_texts::{
    ChildText, ChildTexts, ClassifiedDocument, ConversionBuffers, ReachedNodes, TextLookup, child_text,
};
use super::probes::Probe;
use super::{SegmentReader, StateActions, Walker};
use crate::budget::Budget;
use crate::matcher::bit_set::BitSet;
use crate::paths::{StateId, TrieNode};
use crate::segment::computed::ComputeMode;
use crate::segment::predicates::{NO_POSTING, Posting, PredicateIndex, ProbeKind, constant_key, flags};
use foldhash::fast::FixedState;
use hashbrown::{HashMap, HashSet};
use sardonyx_document::{Document, NodeId};
use sardonyx_query::eval::{Computed, EvaluateError, Evaluator};
use sardonyx_query::ir::symbols::DocumentSymbols;
use smallvec::SmallVec;

/// Over all nodes, one value may spend 1/16 of the budget, and all values together 1/4. Fewer than four values divide
/// that quarter among them.
const ONE_VALUE_DIVISOR: u64 = 16;
const ALL_VALUES_DIVISOR: u64 = 4;
/// The bytes of text that can be looked up for one unit of the budget.
const BYTES_PER_UNIT: u64 = 16;
/// The bytes of text that can be converted for one unit of the budget.
const CONVERTED_BYTES_PER_UNIT: u64 = 2;
/// A child's text up to this length is charged only to the total, which saves a hash look-up of the value's account.
const SHORT_TEXT: usize = 256;

/// The values to compute at each node of one automaton state. It is built on first use, and cached with the state.
#[derive(Debug, Default)]
pub(crate) struct ComputePlan {
    child_texts: SmallVec<ChildTexts, 1>,
    /// The values that need the evaluator, each with the state in which its result is looked up.
    evaluated: Vec<(u32, StateId)>,
}

pub(crate) struct ComputeContext<'a, 'b> {
    pub(crate) document: &'a Document,
    pub(crate) symbols: &'a DocumentSymbols,
    /// Created on first use, since most walks need none.
    pub(crate) evaluator: &'b mut Option<Evaluator<'a>>,
    pub(crate) budget: &'b mut Budget,
}

/// The costs and the unknown values of the current document. The walker clears this before each walk.
#[derive(Debug, Default)]
pub(crate) struct ComputedState {
    /// The cost of each computed value so far; `cost` is the total.
    costs: HashMap<u32, u64, FixedState>,
    cost: u64,
    /// The siblings seen so far, by computed value and parent, for positional predicates.
    sibling_counts: HashMap<(u32, NodeId), u32, FixedState>,
    /// The pairs of a state and a name for which a [`ComputeMode::PerName`] value was already looked up.
    pub(crate) names: HashSet<(StateId, u32), FixedState>,
    /// The trie nodes of the values that exceeded their share.
    unknown: Vec<TrieNode>,
    /// The postings at those trie nodes, filled by [`Self::finish`].
    unknown_postings: BitSet,
    scratch: Option<Box<(ReachedNodes, ConversionBuffers)>>,
}

impl ComputedState {
    pub(crate) fn clear(&mut self) {
        self.costs.clear();
        self.cost = 0;
        self.sibling_counts.clear();
        self.names.clear();
        if !self.unknown.is_empty() {
            self.unknown.clear();
            self.unknown_postings.clear();
        }
    }

    /// The remaining share of all computed values together.
    fn left(&self, budget: &Budget) -> u64 {
        (budget.limit() / ALL_VALUES_DIVISOR).saturating_sub(self.cost).min(budget.left())
    }

    /// The remaining share of one computed value.
    fn allowance(&self, index: &SegmentReader<'_>, number: u32, budget: &Budget) -> u64 {
        let spent = self.costs.get(&number).copied().unwrap_or(0);
        let divisor = ONE_VALUE_DIVISOR.min(ALL_VALUES_DIVISOR * index.computed.len() as u64);
        (budget.limit() / divisor).saturating_sub(spent).min(self.left(budget))
    }

    fn charge(&mut self, number: u32, cost: u64, budget: &mut Budget) {
        *self.costs.entry(number).or_insert(0) += cost;
        self.charge_all(cost, budget);
    }

    fn charge_all(&mut self, cost: u64, budget: &mut Budget) {
        self.cost += cost;
        budget.charge(cost);
    }

    /// Ends a walk. The postings of unknown values count as hit, so that no guard rejects a row because of them.
    pub(crate) fn finish(&mut self, predicates: &PredicateIndex<'_>, hit: &mut BitSet) {
        if self.unknown.is_empty() {
            return;
        }
        self.unknown.sort_unstable();
        self.unknown.dedup();
        self.unknown_postings.reserve(predicates.posting_count());
        for posting in predicates.postings_at(&self.unknown) {
            self.unknown_postings.insert(posting);
            hit.insert(posting);
        }
    }

    /// The sorted trie nodes of the unknown values. Every row posted at these nodes must be verified.
    pub(crate) fn unknown(&self) -> &[TrieNode] {
        &self.unknown
    }

    #[inline]
    pub(crate) fn is_any_unknown<'p>(&self, mut postings: impl Iterator<Item = &'p Posting>) -> bool {
        !self.unknown.is_empty()
            && postings.any(|posting| *posting != NO_POSTING && self.unknown_postings.contains(*posting))
    }
}

impl Walker {
    /// Computes and looks up all values that the paths of `state` need at `node`.
    #[inline(never)]
    pub(crate) fn compute<'a>(
        &mut self,
        index: &SegmentReader<'a>,
        state: StateId,
        node: NodeId,
        context: &mut ComputeContext<'a, '_>,
    ) {
        let mut plan = self.paths.attached(state).computed.take().unwrap_or_else(|| self.plan(index, state));
        for texts in &mut plan.child_texts {
            self.read_children(index, texts, node, context);
        }
        for (number, state) in &plan.evaluated {
            self.evaluate(index, *number, *state, node, context);
        }
        self.paths.attached(state).computed = Some(plan);
    }

    #[cold]
    fn plan(&mut self, index: &SegmentReader<'_>, parent_state: StateId) -> Box<ComputePlan> {
        let mut numbers: Vec<u32> =
            self.paths.nodes(parent_state).iter().flat_map(|node| index.trie.computed(*node)).collect();
        numbers.sort_unstable();
        numbers.dedup();
        let mut plan = Box::<ComputePlan>::default();
        for number in numbers {
            let class = self.paths.computed_class(number);
            let state = self.step(index, parent_state, class);
            let Some((path, conversions)) = child_text(index.computed.get(number, &index.strings).0) else {
                plan.evaluated.push((number, state));
                continue;
            };
            let reads_missing = !conversions.apply("", &mut String::new()).is_empty() || self.hits_empty(index, state);
            let at = plan.child_texts.iter().position(|texts| texts.has_room(&path)).unwrap_or_else(|| {
                plan.child_texts.push(ChildTexts::default());
                plan.child_texts.len() - 1
            });
            let StateActions { flags, searches, .. } = self.paths.attached(state);
            let lookup =
                TextLookup { number, state, conversions, reads_missing, flags: *flags, searches: searches.clone() };
            self.paths.charge(size_of_val(&lookup) + path.memory_bytes());
            plan.child_texts[at].add(path, lookup);
        }
        self.paths.charge(size_of::<ComputePlan>() + size_of_val(&plan.evaluated[..]));
        plan
    }

    /// Whether the empty string hits a posting in a state. Only existence and string equality can, since no substring
    /// constant is empty and the empty string is not a number.
    fn hits_empty(&self, index: &SegmentReader<'_>, state: StateId) -> bool {
        let (nodes, predicates) = (self.paths.nodes(state), &index.predicates);
        let empty = index.strings.find("").map(|string| constant_key(ProbeKind::StringEqual, string));
        nodes.iter().any(|node| predicates.node_postings[*node as usize] != NO_POSTING)
            || empty.is_some_and(|constant| predicates.probe(nodes, constant).next().is_some())
    }

    /// Finds the child texts of a node, charges for them, and looks them up.
    #[inline]
    fn read_children(
        &mut self,
        index: &SegmentReader<'_>,
        texts: &mut ChildTexts,
        node: NodeId,
        context: &mut ComputeContext<'_, '_>,
    ) {
        let (document, symbols, budget) = (context.document, context.symbols, &mut *context.budget);
        if self.computed_state.left(budget) == 0 {
            return texts.lookups().for_each(|lookup| self.give_up(lookup.state));
        }
        let mut scratch = self.computed_state.scratch.take().unwrap_or_default();
        let (reached, buffers) = &mut *scratch;
        let (element_classes, attribute_classes) = (&self.element_classes[..], &self.attribute_classes[..]);
        texts.reach(&ClassifiedDocument { document, symbols, element_classes, attribute_classes }, node, reached);
        self.paths.charge(reached.added_bytes);
        let mut short_costs = reached.visited;
        texts.read(document, reached, |lookup, child| {
            let TextLookup { number, state, conversions, .. } = lookup;
            let length = child.text.length as u64;
            let converting = if conversions.is_empty() { 0 } else { length / CONVERTED_BYTES_PER_UNIT };
            let cost = 1 + length / BYTES_PER_UNIT + converting;
            if child.text.length <= SHORT_TEXT {
                short_costs += cost;
            } else if cost <= self.computed_state.allowance(index, *number, budget) {
                self.computed_state.charge(*number, cost, budget);
            } else {
                return self.give_up(*state);
            }
            self.read_text(index, lookup, node, child, buffers);
        });
        self.computed_state.charge_all(short_costs, budget);
        self.computed_state.scratch = Some(scratch);
    }

    /// Converts a child's text, and looks up the result as a computed value of `node`.
    #[inline(always)]
    fn read_text(
        &mut self,
        index: &SegmentReader<'_>,
        lookup: &TextLookup,
        node: NodeId,
        child: ChildText<'_>,
        buffers: &mut ConversionBuffers,
    ) {
        let TextLookup { state, ref conversions, reads_missing, flags: kinds, ref searches, .. } = *lookup;
        if reads_missing || kinds & (flags::NUMBER_EQUAL | flags::RANGE) != 0 {
            self.enter_state(state, node);
            let value = conversions.apply(child.as_str(), &mut buffers.text);
            return self.look_up(index, child.document, &Probe { state, node, last: None, value, number: None });
        }
        // This state has no existence posting, so `enter_state` can be skipped.
        if kinds & flags::SUBSTRING == 0 && conversions.exceeds(child.text.bytes(), index.view.longest_string()) {
            return;
        }
        let (value, source) = conversions.apply_to_child(child, buffers);
        if kinds & flags::STRING_EQUAL != 0 {
            self.values.add_string(index, (state, node), value, source);
        }
        if kinds & flags::SUBSTRING != 0 {
            self.values.search(index, searches, (state, node), value, true);
        }
        self.flush_if_full(index, child.document);
    }

    /// Marks the computed value of a state as unknown, once for each document.
    #[cold]
    fn give_up(&mut self, state: StateId) {
        if std::mem::replace(&mut self.paths.attached(state).given_up, self.document_number) != self.document_number {
            self.computed_state.unknown.extend_from_slice(self.paths.nodes(state));
        }
    }

    /// Evaluates one value at a node and looks it up, unless its [`ComputeMode`] shows that the result was already
    /// seen.
    fn evaluate<'a>(
        &mut self,
        index: &SegmentReader<'a>,
        number: u32,
        state: StateId,
        node: NodeId,
        context: &mut ComputeContext<'a, '_>,
    ) {
        let (mode, document) = (index.computed.mode(number), context.document);
        if mode == ComputeMode::PerDocument && self.paths.attached(state).last_document == self.document_number {
            return;
        }
        if mode == ComputeMode::PerName
            && self.paths.attached(state).flags & (flags::RECORD_NODES | flags::RECORD_VALUE_NODES) == 0
            && !self.computed_state.names.insert((state, document.node(node).name))
        {
            return;
        }
        let probe = |value, number| Probe { state, node, last: None, value, number };
        if mode == ComputeMode::SiblingPosition {
            let parent = document.node(node).parent;
            let count = self.computed_state.sibling_counts.entry((number, parent)).or_insert(0);
            *count += 1;
            let position = f64::from(*count);
            self.enter_state(state, node);
            return self.look_up(index, document, &probe("", Some(position)));
        }
        let allowance = self.computed_state.allowance(index, number, context.budget);
        let (query, constants) = index.computed.get(number, &index.strings);
        let evaluator = context.evaluator.get_or_insert_with(|| Evaluator::new(document, context.symbols, 0));
        evaluator.allow(allowance);
        let (value, mut cost) = match allowance {
            0 => (Err(EvaluateError::CostLimit { limit: 0 }), 0),
            _ => (evaluator.computed(query, query.root, &constants, node), evaluator.cost()),
        };
        match &value {
            // A value that raises a dynamic error hits nothing, not even its existence posting.
            Ok(None) => {}
            Ok(Some(Computed::Number(number))) => {
                self.enter_state(state, node);
                self.look_up(index, document, &probe("", Some(*number)));
            }
            Ok(Some(Computed::Texts(texts))) => {
                self.enter_state(state, node);
                for text in texts {
                    self.look_up(index, document, &probe(text, None));
                    cost += 1 + text.len() as u64 / BYTES_PER_UNIT;
                }
            }
            Err(_) => self.give_up(state),
        }
        self.computed_state.charge(number, cost, context.budget);
    }
}
