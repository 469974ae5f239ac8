//! Groups the constants of `contains` and `starts-with` by trie node, so that a value is searched only for the
//! constants of its paths.
//!
//! One automaton for all paths was rejected, because it misses the CPU cache at every byte.

use super::{PredicateIndex, ProbeKind, Strings, SubstringSearcher, constant_key, split_probe_key};
use crate::paths::TrieNode;
use std::ops::Range;
use std::sync::{Arc, OnceLock};

/// A value that matches more trie nodes than this is searched once, for the constants of the whole segment.
const MAX_SEARCHES: usize = 3;

/// A range of [`SearchersByNode::constants`], compiled when a document first needs it.
#[derive(Debug)]
struct LazySearcher {
    constants: Range<usize>,
    compiled: OnceLock<Arc<SubstringSearcher>>,
}

/// The searchers for one of the two functions: one for each trie node, and one for all nodes together.
#[derive(Debug)]
struct SearchersByNode {
    /// String numbers, grouped by trie node.
    constants: Vec<u32>,
    by_node: Vec<(TrieNode, LazySearcher)>,
    all: LazySearcher,
}

/// The substring searchers of a segment. They are not stored: each process derives them from the probe keys on first
/// use, and its threads share them.
#[derive(Debug)]
pub(crate) struct SubstringIndex {
    substrings: SearchersByNode,
    prefixes: SearchersByNode,
}

impl SubstringIndex {
    pub(crate) fn new(predicates: &PredicateIndex<'_>) -> SubstringIndex {
        SubstringIndex {
            substrings: SearchersByNode::new(predicates, ProbeKind::Contains),
            prefixes: SearchersByNode::new(predicates, ProbeKind::StartsWith),
        }
    }

    /// Searchers that together cover the `contains` constants of the trie nodes. They may also find other constants.
    pub(crate) fn substrings(&self, nodes: &[TrieNode], strings: Strings<'_>) -> Vec<Arc<SubstringSearcher>> {
        self.substrings.searchers_at(nodes, strings)
    }

    /// Like [`Self::substrings`], for `starts-with`.
    pub(crate) fn prefixes(&self, nodes: &[TrieNode], strings: Strings<'_>) -> Vec<Arc<SubstringSearcher>> {
        self.prefixes.searchers_at(nodes, strings)
    }
}

impl SearchersByNode {
    fn new(predicates: &PredicateIndex<'_>, kind: ProbeKind) -> SearchersByNode {
        let keys = predicates.probes;
        let start = keys.partition_point(|key| split_probe_key(*key).1 < constant_key(kind, 0));
        let end = keys.partition_point(|key| split_probe_key(*key).1 <= constant_key(kind, u32::MAX));
        let mut probes: Vec<(TrieNode, u64)> = keys[start..end].iter().map(|key| split_probe_key(*key)).collect();
        probes.sort_unstable();
        let set = |constants| LazySearcher { constants, compiled: OnceLock::new() };
        let mut at = 0;
        let by_node = probes.chunk_by(|a, b| a.0 == b.0).map(|node_probes| {
            at += node_probes.len();
            (node_probes[0].0, set(at - node_probes.len()..at))
        });
        let constants = probes.iter().map(|(_, constant)| *constant as u32).collect();
        SearchersByNode { constants, by_node: by_node.collect(), all: set(0..probes.len()) }
    }

    fn searchers_at(&self, nodes: &[TrieNode], strings: Strings<'_>) -> Vec<Arc<SubstringSearcher>> {
        let positions = nodes.iter().filter_map(|node| self.by_node.binary_search_by_key(node, |(node, _)| *node).ok());
        let mut sets: Vec<&LazySearcher> = positions.map(|at| &self.by_node[at].1).take(MAX_SEARCHES + 1).collect();
        if sets.len() > MAX_SEARCHES {
            sets = vec![&self.all];
        }
        let compile = |set: &LazySearcher| {
            let mut constants = self.constants[set.constants.clone()].to_vec();
            constants.sort_unstable();
            constants.dedup();
            Arc::new(SubstringSearcher::over(constants, strings))
        };
        sets.into_iter().map(|set| set.compiled.get_or_init(|| compile(set)).clone()).collect()
    }
}
