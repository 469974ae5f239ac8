//! The path matcher: one pass over a document finds the nodes of all paths (Diao and Franklin, section 2.3).
//!
//! The paths form a trie, which the lazy DFA of the crate `index` runs. A node is recorded once, under its DFA state,
//! however many paths that state accepts. The matches of a path are gathered from its states only when a plan needs
//! them.

use crate::plan::Operators;
use crate::plan::streams::PathId;
use sardonyx_document::{Document, NodeId, NodeKind};
use sardonyx_index::paths::{Class, DEAD, FlatTrie, PathCache, StateId, Trie, TrieBuilder, TrieNode};
use sardonyx_query::ir::symbols::DocumentSymbols;

/// The immutable trie of all paths of a segment, which threads share.
#[derive(Debug, Default)]
pub(crate) struct PathAutomaton {
    trie: FlatTrie,
    /// For each trie node, the path that ends there.
    accepted_path: Vec<Option<PathId>>,
    path_count: usize,
}

impl PathAutomaton {
    pub(crate) fn new(operators: &Operators) -> PathAutomaton {
        let mut builder = TrieBuilder::default();
        let ends: Vec<TrieNode> = operators.paths().iter().map(|path| builder.insert(path)).collect();
        let (trie, numbers) = builder.freeze();
        let mut accepted_path = vec![None; numbers.len()];
        for (path, end) in ends.into_iter().enumerate() {
            accepted_path[numbers[end as usize] as usize] = Some(path as PathId);
        }
        PathAutomaton { trie, accepted_path, path_count: operators.paths().len() }
    }

    fn view(&self) -> Trie<'_> {
        Trie { starts: &self.trie.starts, edges: &self.trie.edges }
    }
}

/// The paths that a DFA state accepts, and the nodes of the current document that reached the state.
#[derive(Debug, Default)]
struct StateMatches {
    paths: Box<[PathId]>,
    nodes: Vec<NodeId>,
}

/// One thread's lazy DFA for a [`PathAutomaton`], with the matches of the current document.
///
/// DFA states are kept across documents, so a matcher must always be used with the same automaton. The matches are
/// valid until the next walk.
#[derive(Debug)]
pub(crate) struct PathMatcher {
    cache: PathCache<StateMatches>,
    element_classes: Vec<Class>,
    attribute_classes: Vec<Class>,
    state_stack: Vec<StateId>,
    /// The accepting states that the document has reached.
    visited_states: Vec<StateId>,
    /// The matches that were saved when the cache overflowed during this document.
    evicted: Vec<StateMatches>,
    /// The states in which each path matched. Numbers below `evicted.len()` index `evicted`, and the others are state
    /// ids plus that length.
    states_by_path: Vec<Vec<u32>>,
    matched_paths: Vec<PathId>,
}

impl PathMatcher {
    pub(crate) fn new(cache_bytes: usize) -> PathMatcher {
        PathMatcher {
            cache: PathCache::new(cache_bytes),
            element_classes: Vec::new(),
            attribute_classes: Vec::new(),
            state_stack: Vec::new(),
            visited_states: Vec::new(),
            evicted: Vec::new(),
            states_by_path: Vec::new(),
            matched_paths: Vec::new(),
        }
    }

    /// Matches all paths against a document. Gives up and returns `false` if the document overflows the cache twice,
    /// since it needs more states than one document is worth. No matches are available then.
    pub(crate) fn walk(&mut self, automaton: &PathAutomaton, document: &Document, symbols: &DocumentSymbols) -> bool {
        self.evicted.clear();
        for state in self.visited_states.drain(..) {
            self.cache.attached(state).nodes.clear();
        }
        for path in self.matched_paths.drain(..) {
            self.states_by_path[path as usize].clear();
        }
        self.states_by_path.resize_with(automaton.path_count, Vec::new);
        let trie = automaton.view();
        let mut attach = |nodes: &[TrieNode]| StateMatches {
            paths: nodes.iter().filter_map(|node| automaton.accepted_path[*node as usize]).collect(),
            nodes: Vec::new(),
        };
        if self.cache.is_full() {
            self.cache.clear(&mut [], &mut attach);
        }
        self.cache.classify(symbols, &mut self.element_classes, &mut self.attribute_classes);
        let text_class = self.cache.text_class();
        let start = self.cache.start(&trie, &mut attach);
        self.state_stack.clear();
        self.state_stack.push(start);
        let nodes = document.nodes();
        let mut was_full = false;
        let mut node_index = 1;
        while node_index < nodes.len() {
            let node = &nodes[node_index];
            let depth = node.depth as usize;
            let class = match node.kind {
                NodeKind::Element => self.element_classes[node.name as usize],
                NodeKind::Attribute => self.attribute_classes[node.name as usize],
                NodeKind::Text => text_class,
                _ => {
                    node_index += 1;
                    continue;
                }
            };
            if self.cache.is_full() {
                if was_full {
                    return false;
                }
                was_full = true;
                self.evicted
                    .extend(self.visited_states.drain(..).map(|state| std::mem::take(self.cache.attached(state))));
                self.cache.clear(&mut self.state_stack, &mut attach);
                self.cache.make_room();
            }
            let parent_state = self.state_stack[depth - 1];
            let state = self.cache.step(&trie, parent_state, class, &mut attach);
            if node.kind == NodeKind::Element {
                self.state_stack.truncate(depth);
                self.state_stack.push(state);
                if state == DEAD {
                    node_index = node.last as usize + 1;
                    continue;
                }
            }
            let matches = self.cache.attached(state);
            if !matches.paths.is_empty() {
                if matches.nodes.is_empty() {
                    self.visited_states.push(state);
                }
                matches.nodes.push(node_index as NodeId);
            }
            node_index += 1;
        }
        let evicted_count = self.evicted.len() as u32;
        for number in (0..evicted_count).chain(self.visited_states.iter().map(|state| evicted_count + state)) {
            let matches = match self.evicted.get(number as usize) {
                Some(matches) => matches,
                None => self.cache.attached(number - evicted_count),
            };
            for path in &matches.paths {
                let states = &mut self.states_by_path[*path as usize];
                if states.is_empty() {
                    self.matched_paths.push(*path);
                }
                states.push(number);
            }
        }
        true
    }

    /// Appends the matches of a path, in document order.
    pub(crate) fn nodes(&mut self, path: PathId, output: &mut Vec<NodeId>) {
        let first_new = output.len();
        let evicted_count = self.evicted.len();
        for number in &self.states_by_path[path as usize] {
            let matches = match self.evicted.get(*number as usize) {
                Some(matches) => matches,
                None => self.cache.attached(*number - evicted_count as u32),
            };
            output.extend_from_slice(&matches.nodes);
        }
        if self.states_by_path[path as usize].len() > 1 {
            output[first_new..].sort_unstable();
        }
    }

    pub(crate) fn has_match(&self, path: PathId) -> bool {
        !self.states_by_path[path as usize].is_empty()
    }
}
