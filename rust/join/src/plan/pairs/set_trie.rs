//! An index of queries by their sets of edges.
//!
//! Two tuples can satisfy a query only if all of its edges hold between them. Given the edges that hold, a subset
//! search finds those queries without visiting the others.

use crate::collections::persistent::{IdList, SharedSlab, add_sorted, remove_sorted};
use crate::plan::parts::{EdgeId, QueryId};
use foldhash::fast::FixedState;
use hashbrown::HashMap;

#[derive(Clone, Debug, Default)]
struct TrieNode {
    children: HashMap<EdgeId, u32, FixedState>,
    queries: IdList,
}

/// A trie over sorted sets of edges (Hoffmann and Koehler, "A new method to index and query sets", IJCAI 1999). Node 0
/// is the root, and a query is stored at the end of the path that spells its edges. All arguments must be sorted.
#[derive(Clone, Debug)]
pub(crate) struct SetTrie {
    nodes: SharedSlab<TrieNode>,
}

impl Default for SetTrie {
    fn default() -> SetTrie {
        let mut nodes = SharedSlab::default();
        nodes.insert(TrieNode::default());
        SetTrie { nodes }
    }
}

impl SetTrie {
    pub(crate) fn insert(&mut self, edges: &[EdgeId], query: QueryId) {
        let mut node = 0;
        for edge in edges {
            node = match self.nodes[node].children.get(edge) {
                Some(child) => *child,
                None => {
                    let child = self.nodes.insert(TrieNode::default());
                    self.nodes[node].children.insert(*edge, child);
                    child
                }
            };
        }
        add_sorted(&mut self.nodes[node].queries, query);
    }

    /// Removes a query, and prunes the nodes that become empty.
    pub(crate) fn remove(&mut self, edges: &[EdgeId], query: QueryId) {
        let mut path = vec![0_u32];
        for edge in edges {
            let Some(child) = self.nodes[path[path.len() - 1]].children.get(edge) else { return };
            path.push(*child);
        }
        remove_sorted(&mut self.nodes[path[path.len() - 1]].queries, query);
        for depth in (0..edges.len()).rev() {
            let node = path[depth + 1];
            let TrieNode { children, queries } = &self.nodes[node];
            if !children.is_empty() || !queries.is_empty() {
                break;
            }
            self.nodes.remove(node);
            self.nodes[path[depth]].children.remove(&edges[depth]);
        }
    }

    /// Returns the sorted queries whose edges are a subset of `edges`. Adds the work to `steps`.
    pub(crate) fn subsets(&self, edges: &[EdgeId], steps: &mut u64) -> Vec<QueryId> {
        let mut found = Vec::new();
        self.visit_subsets(edges, steps, |queries| found.extend_from_slice(queries));
        *steps += found.len() as u64;
        found.sort_unstable();
        found
    }

    /// Like [`Self::subsets`], but passes the queries to `visit` in unordered groups.
    pub(crate) fn visit_subsets(&self, edges: &[EdgeId], steps: &mut u64, mut visit: impl FnMut(&[QueryId])) {
        // Each entry is a trie node and a position in `edges`. Paths are sorted, so only the edges from there on can
        // follow.
        let mut open = vec![(0_u32, 0_usize)];
        while let Some((number, from)) = open.pop() {
            let node = &self.nodes[number];
            visit(&node.queries);
            let rest = &edges[from..];
            *steps += (1 + rest.len().min(node.children.len())) as u64;
            if node.children.len() < rest.len() {
                #[allow(clippy::iter_over_hash_type)] // the order does not matter
                for (edge, child) in &node.children {
                    if let Ok(at) = rest.binary_search(edge) {
                        open.push((*child, from + at + 1));
                    }
                }
            } else {
                for (at, edge) in rest.iter().enumerate() {
                    if let Some(child) = node.children.get(edge) {
                        open.push((*child, from + at + 1));
                    }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subsets_are_found_and_removed_ones_are_not() {
        let mut trie = SetTrie::default();
        let sets: [&[u32]; 5] = [&[1], &[1, 3], &[3], &[2, 3], &[1, 2, 3]];
        for (query, edges) in sets.iter().enumerate() {
            trie.insert(edges, query as u32);
        }
        assert_eq!(trie.subsets(&[1, 3], &mut 0), [0, 1, 2]);
        assert_eq!(trie.subsets(&[1, 2, 3, 9], &mut 0), [0, 1, 2, 3, 4]);
        assert!(trie.subsets(&[2], &mut 0).is_empty());
        trie.remove(&[1, 3], 1);
        trie.remove(&[1, 2, 3], 4);
        assert_eq!(trie.subsets(&[1, 2, 3], &mut 0), [0, 2, 3]);
        trie.insert(&[1, 2], 7);
        assert_eq!(trie.subsets(&[1, 2], &mut 0), [0, 7]);
    }
}
