//! Runs the path trie as a DFA whose states are built on first use.
//!
//! A state is a set of trie nodes, as in the subset construction. Once a transition is cached, a document node costs
//! one array look-up. The trie is immutable and shared, while each worker has a separate cache. The cache is bounded in
//! bytes: when it is full, all states are dropped, and those of the open elements are rebuilt at once.

use super::linear::{Edge, EdgeKind};
use super::trie::{Trie, TrieNode};
use foldhash::fast::FixedState;
use hashbrown::{HashMap, HashTable};
use sardonyx_query::ir::symbols::{DocumentSymbols, NO_SYMBOL, Symbol};
use smallvec::SmallVec;
use std::hash::BuildHasher;

/// A DFA state. The number is valid in one cache, until that cache is cleared.
pub type StateId = u32;
/// An input symbol of the DFA. Names that pass the same name tests share a class.
pub type Class = u32;

/// The empty state. No path matches at or below a node in this state.
pub const DEAD: StateId = 0;
/// Marks a state or class that has not been computed yet.
const UNKNOWN: u32 = u32::MAX;

/// The definition of a [`Class`]: the kind of node and the name tests that it passes, or the number of a computed
/// value.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct InputClass {
    kind: EdgeKind,
    tests: SmallVec<Symbol, 4>,
}

impl InputClass {
    fn memory_bytes(&self) -> usize {
        size_of::<InputClass>() + if self.tests.spilled() { self.tests.capacity() * size_of::<Symbol>() } else { 0 }
    }
}

/// A sorted set of trie nodes, with its cached transitions by [`Class`].
#[derive(Debug, Default)]
struct DfaState {
    nodes: Box<[TrieNode]>,
    next: Vec<StateId>,
}

/// One worker's DFA states for one trie.
///
/// The caller attaches a `T` to each state, such as the postings that the state hits. The cache never clears itself:
/// the caller polls [`Self::is_full`], because only the caller knows which states are still in use.
#[derive(Debug)]
pub struct PathCache<T> {
    states: Vec<DfaState>,
    attached: Vec<T>,
    by_nodes: HashTable<StateId>,
    classes: HashMap<InputClass, Class, FixedState>,
    /// A shortcut past `classes`: the element class and attribute class of each name that passes at most one test.
    single_test_classes: Vec<[Class; 2]>,
    inputs: Vec<InputClass>,
    text_class: Class,
    start: StateId,
    /// The memory of the classes, which survive [`Self::clear`].
    input_bytes: usize,
    scratch: Vec<TrieNode>,
    hasher: FixedState,
    bytes: usize,
    capacity_bytes: usize,
    /// The size at which the cache is full. It exceeds the capacity if the open elements alone need that much.
    limit_bytes: usize,
    clear_count: u64,
}

impl<T> PathCache<T> {
    /// Creates a cache of about `capacity_bytes`. The states of a document's open elements always fit.
    pub fn new(capacity_bytes: usize) -> Self {
        PathCache {
            states: Vec::new(),
            attached: Vec::new(),
            by_nodes: HashTable::new(),
            classes: HashMap::default(),
            single_test_classes: Vec::new(),
            inputs: Vec::new(),
            text_class: UNKNOWN,
            start: UNKNOWN,
            input_bytes: 0,
            scratch: Vec::new(),
            hasher: FixedState::default(),
            bytes: 0,
            capacity_bytes,
            limit_bytes: capacity_bytes,
            clear_count: 0,
        }
    }

    pub fn state_count(&self) -> usize {
        self.states.len()
    }

    pub(crate) fn clear_count(&self) -> u64 {
        self.clear_count
    }

    pub fn memory_bytes(&self) -> usize {
        self.bytes
    }

    /// Whether the caller should call [`Self::clear`], followed by [`Self::make_room`] if it keeps any states.
    #[inline]
    pub fn is_full(&self) -> bool {
        self.bytes > self.limit_bytes
    }

    /// Leaves room to grow after a clearing. The kept states may fill the capacity, and every new state would then
    /// clear the cache again.
    pub fn make_room(&mut self) {
        self.limit_bytes = self.capacity_bytes.max(2 * self.bytes);
    }

    /// Counts memory that the caller holds for the states towards the capacity.
    #[inline]
    pub fn charge(&mut self, bytes: usize) {
        self.bytes += bytes;
    }

    #[inline]
    pub fn nodes(&self, state: StateId) -> &[TrieNode] {
        &self.states[state as usize].nodes
    }

    #[inline]
    pub fn attached(&mut self, state: StateId) -> &mut T {
        &mut self.attached[state as usize]
    }

    fn intern_class(&mut self, kind: EdgeKind, tests: impl Iterator<Item = Symbol>) -> Class {
        let input = InputClass { kind, tests: tests.filter(|symbol| *symbol != NO_SYMBOL).collect() };
        if let Some(class) = self.classes.get(&input) {
            return *class;
        }
        let class = self.inputs.len() as Class;
        self.input_bytes += 2 * input.memory_bytes() + 8;
        self.bytes += 2 * input.memory_bytes() + 8;
        self.inputs.push(input.clone());
        self.classes.insert(input, class);
        class
    }

    /// Fills `elements` and `attributes` with the class of each of a document's names, indexed by name number.
    pub fn classify(&mut self, symbols: &DocumentSymbols, elements: &mut Vec<Class>, attributes: &mut Vec<Class>) {
        elements.resize(symbols.expanded.len(), UNKNOWN);
        attributes.resize(symbols.expanded.len(), UNKNOWN);
        for ((name, expanded), (element, attribute)) in
            symbols.expanded.iter().enumerate().zip(elements.iter_mut().zip(attributes))
        {
            let others = symbols.others(name);
            let known = single_test_index(*expanded, others)
                .and_then(|at| self.single_test_classes.get(at))
                .filter(|known| **known != [UNKNOWN; 2]);
            [*element, *attribute] = match known {
                Some(known) => *known,
                None => self.intern_name_classes(*expanded, others),
            };
        }
    }

    #[cold]
    fn intern_name_classes(&mut self, expanded: Symbol, others: &[Symbol]) -> [Class; 2] {
        let tests = || std::iter::once(expanded).chain(others.iter().copied());
        let both = [EdgeKind::Element, EdgeKind::Attribute].map(|kind| self.intern_class(kind, tests()));
        if let Some(at) = single_test_index(expanded, others) {
            if self.single_test_classes.len() <= at {
                self.bytes += (at + 1 - self.single_test_classes.len()) * size_of::<[Class; 2]>();
                self.single_test_classes.resize(at + 1, [UNKNOWN; 2]);
            }
            self.single_test_classes[at] = both;
        }
        both
    }

    #[inline]
    pub fn text_class(&mut self) -> Class {
        if self.text_class == UNKNOWN {
            self.text_class = self.intern_class(EdgeKind::Text, std::iter::empty());
        }
        self.text_class
    }

    pub(crate) fn computed_class(&mut self, number: u32) -> Class {
        self.intern_class(EdgeKind::Computed, std::iter::once(number))
    }

    /// The state of the document node.
    pub fn start(&mut self, trie: &Trie<'_>, attach: &mut impl FnMut(&[TrieNode]) -> T) -> StateId {
        if self.start != UNKNOWN {
            return self.start;
        }
        if self.states.is_empty() {
            self.intern_state(attach); // the empty set: DEAD
        }
        self.scratch.clear();
        if !trie.is_empty() {
            self.scratch.push(0);
            add_gap_closure(trie, &mut self.scratch);
        }
        self.start = self.intern_state(attach);
        self.start
    }

    /// Follows a transition if it is cached.
    #[inline]
    pub(crate) fn known_step(&self, state: StateId, class: Class) -> Option<StateId> {
        self.states[state as usize].next.get(class as usize).copied().filter(|next| *next != UNKNOWN)
    }

    /// Follows a transition, computing it if necessary. `attach` builds the caller's data for a new state from its trie
    /// nodes.
    #[inline]
    pub fn step(
        &mut self,
        trie: &Trie<'_>,
        state: StateId,
        class: Class,
        attach: &mut impl FnMut(&[TrieNode]) -> T,
    ) -> StateId {
        self.known_step(state, class).unwrap_or_else(|| self.add_transition(trie, state, class, attach))
    }

    #[cold]
    fn add_transition(
        &mut self,
        trie: &Trie<'_>,
        state: StateId,
        class: Class,
        attach: &mut impl FnMut(&[TrieNode]) -> T,
    ) -> StateId {
        let input = &self.inputs[class as usize];
        let mut edges: SmallVec<Edge, 5> = SmallVec::new();
        match input.kind {
            EdgeKind::Computed => edges.extend(input.tests.iter().map(|number| Edge::computed(*number))),
            EdgeKind::Text => edges.push(Edge::TEXT),
            kind => {
                edges.push(Edge::new(kind, None));
                edges.extend(input.tests.iter().map(|symbol| Edge::new(kind, Some(*symbol))));
            }
        }
        let is_element = input.kind == EdgeKind::Element;
        self.scratch.clear();
        for node in &self.states[state as usize].nodes {
            if is_element && trie.is_gap(*node) {
                self.scratch.push(*node);
            }
            for edge in &edges {
                self.scratch.extend(trie.follow(*node, *edge));
            }
        }
        if is_element {
            add_gap_closure(trie, &mut self.scratch);
        } else {
            self.scratch.sort_unstable();
        }
        let target = self.intern_state(attach);
        let next = &mut self.states[state as usize].next;
        if next.len() <= class as usize {
            let before = next.capacity();
            next.resize(class as usize + 1, UNKNOWN);
            self.bytes += (next.capacity() - before) * size_of::<StateId>();
        }
        next[class as usize] = target;
        target
    }

    /// Finds or adds the state whose trie nodes are in `scratch`.
    fn intern_state(&mut self, attach: &mut impl FnMut(&[TrieNode]) -> T) -> StateId {
        let hash = self.hasher.hash_one(&self.scratch[..]);
        let (states, scratch) = (&self.states, &self.scratch);
        if let Some(id) = self.by_nodes.find(hash, |id| *states[*id as usize].nodes == scratch[..]) {
            return *id;
        }
        let id = self.states.len() as StateId;
        self.bytes += size_of::<DfaState>() + size_of::<T>() + 16 + self.scratch.len() * size_of::<TrieNode>();
        self.states.push(DfaState { nodes: self.scratch.as_slice().into(), next: Vec::new() });
        self.attached.push(attach(&self.scratch));
        let (states, hasher) = (&self.states, &self.hasher);
        self.by_nodes.insert_unique(hash, id, |id| hasher.hash_one(&states[*id as usize].nodes[..]));
        id
    }

    /// Drops all states except those in `open`, which are rebuilt and renumbered in place.
    pub fn clear(&mut self, open: &mut [StateId], attach: &mut impl FnMut(&[TrieNode]) -> T) {
        let kept: Vec<Box<[TrieNode]>> =
            open.iter().map(|id| std::mem::take(&mut self.states[*id as usize].nodes)).collect();
        // The same state may be open at several depths: its nodes were taken at its first occurrence.
        let mut first: HashMap<StateId, usize, FixedState> = HashMap::default();
        let order: Vec<usize> = open.iter().enumerate().map(|(at, id)| *first.entry(*id).or_insert(at)).collect();
        self.states.clear();
        self.attached.clear();
        self.by_nodes.clear();
        self.bytes = self.input_bytes + self.single_test_classes.len() * size_of::<[Class; 2]>();
        self.clear_count += 1;
        self.start = UNKNOWN;
        self.scratch.clear();
        self.intern_state(attach); // DEAD
        for (at, id) in open.iter_mut().enumerate() {
            self.scratch.clear();
            self.scratch.extend_from_slice(&kept[order[at]]);
            *id = self.intern_state(attach);
        }
    }
}

/// The index of a name in `single_test_classes`: 0 if it passes no test, and otherwise the test's symbol plus 1.
/// Returns `None` if it passes several tests.
#[inline]
fn single_test_index(expanded: Symbol, others: &[Symbol]) -> Option<usize> {
    match *others {
        [] => Some(expanded.wrapping_add(1) as usize),
        [other] if expanded == NO_SYMBOL => Some(other as usize + 1),
        _ => None,
    }
}

/// Adds the gap nodes that are reachable without input (the ε-closure), and sorts the set.
fn add_gap_closure(trie: &Trie<'_>, nodes: &mut Vec<TrieNode>) {
    for at in 0..nodes.len() {
        nodes.extend(trie.follow(nodes[at], Edge::GAP));
    }
    nodes.sort_unstable();
    nodes.dedup();
}
