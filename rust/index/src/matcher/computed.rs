//! Values that are computed at the nodes of a path, once for all subscriptions that compare them.

use super::bits::BitSet;
use super::child_texts::{ChildTexts, Reached, Reader, Tree, child_text};
use super::postings::{Accepts, Index, Walker};
use super::probes::Probe;
use crate::Finding;
use crate::budget::Budget;
use crate::paths::{StateId, TrieNode};
use crate::predicates::{NO_POSTING, Posting, PredicateIndex, ProbeKind, constant_key, flags};
use foldhash::fast::FixedState;
use hashbrown::{HashMap, HashSet};
use sardonyx_document::NodeId;
use sardonyx_query::eval::{Computed, EvaluateError, Evaluator};
use smallvec::SmallVec;

/// The parts of a budget that one value may cost at all nodes together, and that all of them may. Where they cost more,
/// those who wait for them are evaluated one by one. Very few values divide the share of all among them.
const SHARE_OF_ONE: u64 = 16;
const SHARE_OF_ALL: u64 = 4;
/// Bytes of text that are looked up for what a unit of the evaluator costs.
const BYTES_OF_A_UNIT: u64 = 16;
/// Bytes of text that are converted for the same.
const CONVERTED_BYTES_OF_A_UNIT: u64 = 2;
/// A child's text of up to so many bytes counts towards the share of all values only, which saves looking up its own.
const SHORT_TEXT: usize = 256;

/// How the values are computed that the nodes of one state have.
#[derive(Debug, Default)]
pub(super) struct Plan {
    child_texts: SmallVec<[ChildTexts; 1]>,
    /// The other values: their numbers, and the states in which they are looked up.
    evaluated: Vec<(u32, StateId)>,
}

/// What values are computed with.
pub(super) struct Source<'a, 'b> {
    pub(super) evaluator: Evaluator<'a>,
    pub(super) budget: &'b mut Budget,
}

/// What is known of the values of one document.
#[derive(Debug, Default)]
pub(super) struct Computing {
    /// What each value has cost, and all of them.
    costs: HashMap<u32, u64, FixedState>,
    cost: u64,
    /// By value and parent: how many nodes were counted.
    counts: HashMap<(u32, NodeId), u32, FixedState>,
    /// The states and names for which values that depend on the name alone were looked up.
    pub(super) names: HashSet<(StateId, u32), FixedState>,
    /// Where values would have been computed that cost too much.
    unknown: Vec<TrieNode>,
    /// The postings of these: whether they hold is not known.
    doubted: BitSet,
    /// Room for reading the texts of children.
    scratch: Option<Box<(Reached, String)>>,
}

impl Computing {
    pub(super) fn clear(&mut self) {
        self.costs.clear();
        self.cost = 0;
        self.counts.clear();
        self.names.clear();
        if !self.unknown.is_empty() {
            self.unknown.clear();
            self.doubted.clear();
        }
    }

    /// What all values together may still cost.
    fn left(&self, budget: &Budget) -> u64 {
        (budget.limit() / SHARE_OF_ALL).saturating_sub(self.cost).min(budget.left())
    }

    /// What a value may still cost.
    fn allowance(&self, index: &Index<'_>, number: u32, budget: &Budget) -> u64 {
        let spent = self.costs.get(&number).copied().unwrap_or(0);
        let share = SHARE_OF_ONE.min(SHARE_OF_ALL * index.computed.len() as u64);
        (budget.limit() / share).saturating_sub(spent).min(self.left(budget))
    }

    fn charge(&mut self, number: u32, cost: u64, budget: &mut Budget) {
        *self.costs.entry(number).or_insert(0) += cost;
        self.charge_all(cost, budget);
    }

    fn charge_all(&mut self, cost: u64, budget: &mut Budget) {
        self.cost += cost;
        budget.charge(cost);
    }

    /// Ends a walk: postings that are not known count as hit, so that no guard closes because of them.
    pub(super) fn finish(&mut self, predicates: &PredicateIndex<'_>, hit: &mut BitSet) {
        if self.unknown.is_empty() {
            return;
        }
        self.unknown.sort_unstable();
        self.unknown.dedup();
        self.doubted.reserve(predicates.posting_count());
        for posting in predicates.postings_at(&self.unknown) {
            self.doubted.insert(posting);
            hit.insert(posting);
        }
    }

    /// Where values were asked for that cost too much, in order: whoever waits for these has to be verified.
    pub(super) fn unknown(&self) -> &[TrieNode] {
        &self.unknown
    }

    /// Whether one of some postings is not known.
    #[inline]
    pub(super) fn doubts<'p>(&self, mut postings: impl Iterator<Item = &'p Posting>) -> bool {
        !self.unknown.is_empty() && postings.any(|posting| *posting != NO_POSTING && self.doubted.contains(*posting))
    }
}

impl Walker {
    /// Computes the values that are asked for at a node in this state, and looks them up.
    #[inline(never)]
    pub(super) fn compute<'a>(&mut self, index: &Index<'a>, state: StateId, node: NodeId, source: &mut Source<'a, '_>) {
        let mut plan = self.paths.attached(state).computed.take().unwrap_or_else(|| self.plan(index, state));
        for texts in &mut plan.child_texts {
            self.read_children(index, texts, node, source);
        }
        for (number, state) in &plan.evaluated {
            self.evaluate(index, *number, *state, node, source);
        }
        self.paths.attached(state).computed = Some(plan);
    }

    #[cold]
    fn plan(&mut self, index: &Index<'_>, above: StateId) -> Box<Plan> {
        let mut numbers: Vec<u32> =
            self.paths.nodes(above).iter().flat_map(|node| index.trie.computed(*node)).collect();
        numbers.sort_unstable();
        numbers.dedup();
        let mut plan = Box::<Plan>::default();
        for number in numbers {
            let class = self.paths.computed_class(number);
            let state = self.step(index, above, class);
            let Some((path, conversions)) = child_text(index.computed.get(number, &index.strings).0) else {
                plan.evaluated.push((number, state));
                continue;
            };
            let reads_missing = !conversions.apply("", &mut String::new()).is_empty() || self.hits_empty(index, state);
            let at = plan.child_texts.iter().position(|texts| texts.has_room(&path)).unwrap_or_else(|| {
                plan.child_texts.push(ChildTexts::default());
                plan.child_texts.len() - 1
            });
            let Accepts { flags, searches, .. } = self.paths.attached(state);
            let reader =
                Reader { number, state, conversions, reads_missing, flags: *flags, searches: searches.clone() };
            self.paths.charge(size_of_val(&reader) + size_of_val(&path));
            plan.child_texts[at].add(path, reader);
        }
        self.paths.charge(size_of::<Plan>() + size_of_val(&plan.evaluated[..]));
        plan
    }

    /// Whether the empty string hits a posting in a state. No pattern is empty, and the empty string is no number.
    fn hits_empty(&self, index: &Index<'_>, state: StateId) -> bool {
        let (nodes, predicates) = (self.paths.nodes(state), &index.predicates);
        let empty = index.strings.find("").map(|string| constant_key(ProbeKind::StringEqual, string));
        nodes.iter().any(|node| predicates.node_postings[*node as usize] != NO_POSTING)
            || empty.is_some_and(|constant| predicates.probe(nodes, constant).next().is_some())
    }

    /// Looks up the texts of a node's children.
    #[inline]
    fn read_children(&mut self, index: &Index<'_>, texts: &mut ChildTexts, node: NodeId, source: &mut Source<'_, '_>) {
        let Source { evaluator, budget } = source;
        if self.computing.left(budget) == 0 {
            return texts.readers().for_each(|reader| self.give_up(reader.state));
        }
        let mut scratch = self.computing.scratch.take().unwrap_or_default();
        let (reached, buffer) = &mut *scratch;
        let (document, symbols) = (evaluator.document(), evaluator.symbols());
        let (element_classes, attribute_classes) = (&self.element_classes[..], &self.attribute_classes[..]);
        texts.reach(&Tree { document, symbols, element_classes, attribute_classes }, node, reached);
        self.paths.charge(reached.grown);
        let mut short_costs = reached.visited;
        texts.read(document, reached, |reader, text| {
            let Reader { number, state, conversions, .. } = reader;
            let length = text.len() as u64;
            let converting = if conversions.is_empty() { 0 } else { length / CONVERTED_BYTES_OF_A_UNIT };
            let cost = 1 + length / BYTES_OF_A_UNIT + converting;
            if text.len() <= SHORT_TEXT {
                short_costs += cost;
            } else if cost <= self.computing.allowance(index, *number, budget) {
                self.computing.charge(*number, cost, budget);
            } else {
                return self.give_up(*state);
            }
            self.read_text(index, reader, node, text, buffer);
        });
        self.computing.charge_all(short_costs, budget);
        self.computing.scratch = Some(scratch);
    }

    /// Converts a text, and looks it up as a value of a node.
    #[inline(always)]
    fn read_text(&mut self, index: &Index<'_>, reader: &Reader, node: NodeId, text: &str, buffer: &mut String) {
        let Reader { state, ref conversions, reads_missing, flags: kinds, ref searches, .. } = *reader;
        if reads_missing || kinds & (flags::NUMBER_EQUAL | flags::RANGE) != 0 {
            self.arrive(state, node);
            let value = conversions.apply(text, buffer);
            return self.look_up(index, &Probe { state, node, last: None, value, number: None });
        }
        // No posting asks whether the value exists, so that the node need not arrive in the state.
        if kinds & flags::PATTERN == 0 && conversions.exceeds(text, index.view.longest_string()) {
            return;
        }
        let value = conversions.apply(text, buffer);
        if kinds & flags::STRING_EQUAL != 0 {
            self.values.add_computed(index, state, node, value);
        }
        self.values.search(index, searches, (state, node), value, true);
        self.hit_if_many(index);
    }

    /// Notes down that the value of a state costs too much, once for each document.
    #[cold]
    fn give_up(&mut self, state: StateId) {
        if std::mem::replace(&mut self.paths.attached(state).given_up, self.document_number) != self.document_number {
            self.computing.unknown.extend_from_slice(self.paths.nodes(state));
        }
    }

    /// Evaluates a value at a node, and looks it up in its state.
    fn evaluate<'a>(
        &mut self,
        index: &Index<'a>,
        number: u32,
        state: StateId,
        node: NodeId,
        source: &mut Source<'a, '_>,
    ) {
        let finding = index.computed.finding(number);
        if finding == Finding::Once && self.paths.attached(state).stamp == self.document_number {
            return;
        }
        if finding == Finding::ByName
            && self.paths.attached(state).flags & (flags::PLACES | flags::VALUE_PLACES) == 0
            && !self.computing.names.insert((state, source.evaluator.document().node(node).name))
        {
            return;
        }
        let probe = |value, number| Probe { state, node, last: None, value, number };
        if finding == Finding::Counted {
            let parent = source.evaluator.document().node(node).parent;
            let count = self.computing.counts.entry((number, parent)).or_insert(0);
            *count += 1;
            let place = f64::from(*count);
            self.arrive(state, node);
            return self.look_up(index, &probe("", Some(place)));
        }
        let allowance = self.computing.allowance(index, number, source.budget);
        let (query, constants) = index.computed.get(number, &index.strings);
        source.evaluator.allow(allowance);
        let (value, mut cost) = match allowance {
            0 => (Err(EvaluateError::CostLimit { limit: 0 }), 0),
            _ => (source.evaluator.computed(query, query.root, &constants, node), source.evaluator.cost()),
        };
        match &value {
            // A value that ends in a dynamic error does not even exist.
            Ok(None) => {}
            Ok(Some(Computed::Number(number))) => {
                self.arrive(state, node);
                self.look_up(index, &probe("", Some(*number)));
            }
            Ok(Some(Computed::Texts(texts))) => {
                self.arrive(state, node);
                for text in texts {
                    self.look_up(index, &probe(text, None));
                    cost += 1 + text.len() as u64 / BYTES_OF_A_UNIT;
                }
            }
            Err(_) => self.give_up(state),
        }
        self.computing.charge(number, cost, source.budget);
    }
}
