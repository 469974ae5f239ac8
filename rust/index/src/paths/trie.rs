//! The trie of all linear paths of a segment, which serves as an NFA.
//!
//! The stored trie is two flat arrays. Nodes are numbered breadth-first, so the edges of a node are consecutive and
//! edge `e` leads to node `e + 1`. A node therefore takes only one edge label and one offset.

use super::linear::{Edge, EdgeKind, LinearPath};
use foldhash::fast::FixedState;
use hashbrown::HashMap;

/// A node of the trie, which identifies a linear path. Node 0 is the empty path.
pub type TrieNode = u32;

/// A trie under construction; node numbers are provisional until [`TrieBuilder::freeze`].
#[derive(Debug)]
pub struct TrieBuilder {
    edges: HashMap<(TrieNode, Edge), TrieNode, FixedState>,
    parents: Vec<(TrieNode, Edge)>,
}

impl Default for TrieBuilder {
    fn default() -> Self {
        TrieBuilder { edges: HashMap::default(), parents: vec![(0, Edge::GAP)] }
    }
}

impl TrieBuilder {
    /// Adds a path, and returns its provisional node.
    pub fn insert(&mut self, path: &LinearPath) -> TrieNode {
        path.edges.iter().fold(0, |node, edge| self.follow(node, *edge))
    }

    /// Returns the target of an edge, adding the edge if it is new.
    pub fn follow(&mut self, node: TrieNode, edge: Edge) -> TrieNode {
        let next = self.parents.len() as TrieNode;
        *self.edges.entry((node, edge)).or_insert_with(|| {
            self.parents.push((node, edge));
            next
        })
    }

    /// The number of nodes, including the root.
    pub fn len(&self) -> usize {
        self.parents.len()
    }

    /// Whether the trie has only its root.
    pub fn is_empty(&self) -> bool {
        self.parents.len() == 1
    }

    /// Renumbers the nodes breadth-first. Returns the flat trie, and the final number of each provisional node.
    pub fn freeze(self) -> (FlatTrie, Vec<TrieNode>) {
        let count = self.parents.len();
        let mut children: Vec<(TrieNode, Edge, TrieNode)> = self
            .parents
            .iter()
            .enumerate()
            .skip(1)
            .map(|(node, (parent, edge))| (*parent, *edge, node as u32))
            .collect();
        children.sort_unstable();
        let mut first = vec![0usize; count + 1];
        for (parent, _, _) in &children {
            first[*parent as usize + 1] += 1;
        }
        for at in 0..count {
            first[at + 1] += first[at];
        }
        let mut flat = FlatTrie { starts: Vec::with_capacity(count + 1), edges: Vec::with_capacity(count) };
        let mut numbers = vec![0; count];
        let mut order: Vec<TrieNode> = Vec::with_capacity(count);
        order.push(0);
        let mut at = 0;
        while at < order.len() {
            let provisional = order[at] as usize;
            flat.starts.push(flat.edges.len() as u32);
            for (_, edge, child) in &children[first[provisional]..first[provisional + 1]] {
                flat.edges.push(*edge);
                numbers[*child as usize] = order.len() as TrieNode;
                order.push(*child);
            }
            at += 1;
        }
        flat.starts.push(flat.edges.len() as u32);
        (flat, numbers)
    }
}

/// The owned arrays of a finished trie.
#[derive(Debug, Default)]
pub struct FlatTrie {
    /// Node `n` has the edges `starts[n]..starts[n + 1]`.
    pub starts: Vec<u32>,
    /// Edge labels, sorted within a node; edge `e` leads to node `e + 1`.
    pub edges: Vec<Edge>,
}

impl FlatTrie {
    /// The suffix of each node's path. Sorting by suffix brings together the paths that can match the same document
    /// node.
    pub(crate) fn suffixes(&self) -> Vec<PathSuffix> {
        let mut suffixes = vec![[Edge::GAP; 3]; self.edges.len() + 1];
        for node in 0..suffixes.len() {
            let [last, before, _] = suffixes[node];
            for edge in self.starts[node]..self.starts[node + 1] {
                // A parent precedes its children, so its suffix is already known.
                suffixes[edge as usize + 1] = [self.edges[edge as usize], last, before];
            }
        }
        suffixes
    }
}

/// The last three edges of a path in reverse order, padded with gaps.
pub(crate) type PathSuffix = [Edge; 3];

/// The arrays of a [`FlatTrie`], borrowed from the heap or from a mapped file.
#[derive(Clone, Copy, Debug)]
pub struct Trie<'a> {
    pub starts: &'a [u32],
    pub edges: &'a [Edge],
}

impl<'a> Trie<'a> {
    /// The outgoing edges of a node, and the target of the first edge. The other targets follow consecutively.
    #[inline]
    pub(crate) fn edges_of(&self, node: TrieNode) -> (&'a [Edge], TrieNode) {
        let (start, end) = (self.starts[node as usize], self.starts[node as usize + 1]);
        (&self.edges[start as usize..end as usize], start + 1)
    }

    /// The target of an edge, if the node has that edge.
    #[inline]
    pub fn follow(&self, node: TrieNode, edge: Edge) -> Option<TrieNode> {
        let (edges, first) = self.edges_of(node);
        // Most nodes have few edges, for which a linear scan beats a binary search.
        let found = if edges.len() <= 8 {
            edges.iter().position(|candidate| *candidate == edge)
        } else {
            edges.binary_search(&edge).ok()
        };
        found.map(|at| first + at as TrieNode)
    }

    /// The numbers of the values to compute at each document node that matches this trie node.
    pub fn computed(&self, node: TrieNode) -> impl Iterator<Item = u32> + use<'a> {
        // Edges to computed values sort last.
        self.edges_of(node).0.iter().rev().map_while(|edge| edge.computed_number())
    }

    /// Whether this node loops on every element, that is, whether a gap edge leads to it.
    #[inline]
    pub(crate) fn is_gap(&self, node: TrieNode) -> bool {
        node > 0 && self.edges[node as usize - 1].kind() == EdgeKind::Gap
    }

    /// The number of nodes, including the root.
    pub fn len(&self) -> usize {
        self.starts.len().saturating_sub(1)
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::paths::linear::EdgeKind;

    #[test]
    fn suffixes_are_the_last_edges_backwards() {
        let edge = |symbol| Edge::new(EdgeKind::Element, Some(symbol));
        let paths = [vec![edge(1)], vec![edge(2), Edge::GAP, edge(1), edge(3)], vec![edge(2), edge(1)]];
        let mut trie = TrieBuilder::default();
        let mut insert = |edges: &Vec<Edge>| {
            let mut path = LinearPath::default();
            path.edges.extend_from_slice_copy(edges);
            trie.insert(&path)
        };
        let nodes: Vec<TrieNode> = paths.iter().map(&mut insert).collect();
        let (flat, numbers) = trie.freeze();
        let suffixes = flat.suffixes();
        assert_eq!(suffixes.len(), 7);
        assert_eq!(suffixes[0], [Edge::GAP; 3]);
        for (path, node) in paths.iter().zip(nodes) {
            let mut backwards = path.iter().rev().copied().chain(std::iter::repeat(Edge::GAP));
            assert_eq!(suffixes[numbers[node as usize] as usize], [(); 3].map(|()| backwards.next().unwrap()));
        }
    }
}
