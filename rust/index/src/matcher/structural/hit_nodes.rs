//! Records the document nodes at which postings were hit, for structural joins, checks and circuits.
//!
//! Recording must be cheap, because most of the records are never read. A document node hits a whole group of postings
//! at once: the existence postings of all paths that match it, or the postings of one constant at those paths. So the
//! walk appends each node to one list for the group ([`HitNodes`]). After the guards have rejected most runs, the
//! decider requests the few postings that it needs, and [`HitLookup`] finds their lists.

use crate::matcher::bit_set::{BitSet, SparseWord};
use crate::segment::predicates::Posting;
use foldhash::fast::RandomState;
use hashbrown::HashMap;
use sardonyx_document::{Document, NodeId};
use std::ops::Range;

pub(crate) type NodeListId = u32;

const END_OF_CHAIN: u32 = u32::MAX;
const NO_EXTREMES: u32 = u32::MAX;

/// The node lists that the walker fills. Posting groups last as long as the path cache, and the lists last for one
/// document. Each list is a chain through `nodes`, newest first.
#[derive(Debug, Default)]
pub(crate) struct HitNodes {
    /// The postings of all groups, as pieces of a bit set. A group's postings usually have neighbouring numbers, so
    /// they share words.
    words: Vec<SparseWord>,
    lists: Vec<NodeList>,
    /// A node, and the position of the next entry of its list or [`END_OF_CHAIN`].
    nodes: Vec<(NodeId, u32)>,
    /// The least and the greatest number of some lists.
    extremes: Vec<(f64, f64)>,
}

/// Postings that are always hit together, as a range of [`HitNodes::words`]. It is empty if their nodes are not needed.
pub(crate) type PostingGroup = Range<u32>;

#[derive(Debug)]
struct NodeList {
    group: PostingGroup,
    first: u32,
    count: u32,
    /// An index into [`HitNodes::extremes`], or [`NO_EXTREMES`].
    extremes: u32,
}

impl HitNodes {
    /// Drops the lists of the previous document, and keeps the groups.
    pub(crate) fn clear(&mut self) {
        self.lists.clear();
        self.nodes.clear();
        self.extremes.clear();
    }

    /// Stores a group of postings, which packs best if they are sorted.
    pub(crate) fn add_group(&mut self, postings: &[Posting]) -> PostingGroup {
        let start = self.words.len();
        for posting in postings {
            SparseWord::append(&mut self.words, start, *posting);
        }
        start as u32..self.words.len() as u32
    }

    /// Keeps only the groups that have a list in the current document. Called when the path cache is cleared.
    pub(crate) fn drop_unused_groups(&mut self) {
        let words = std::mem::take(&mut self.words);
        for NodeList { group, .. } in &mut self.lists {
            let start = self.words.len() as u32;
            self.words.extend_from_slice(&words[group.start as usize..group.end as usize]);
            *group = start..self.words.len() as u32;
        }
    }

    pub(crate) fn start_list(&mut self, group: &PostingGroup) -> NodeListId {
        self.lists.push(NodeList { group: group.clone(), first: END_OF_CHAIN, count: 0, extremes: NO_EXTREMES });
        (self.lists.len() - 1) as NodeListId
    }

    #[inline]
    pub(crate) fn add(&mut self, list: NodeListId, node: NodeId) {
        let list = &mut self.lists[list as usize];
        self.nodes.push((node, list.first));
        list.first = (self.nodes.len() - 1) as u32;
        list.count += 1;
    }

    /// Records the least and the greatest number of a finished list, so that checks need not parse its values again.
    pub(crate) fn set_extremes(&mut self, list: NodeListId, extremes: (f64, f64)) {
        self.lists[list as usize].extremes = self.extremes.len() as u32;
        self.extremes.push(extremes);
    }

    /// The memory of the groups, which counts towards the path cache.
    pub(crate) fn group_bytes(&self) -> usize {
        self.words.len() * size_of::<SparseWord>()
    }

    /// The memory of the lists.
    pub(crate) fn memory_bytes(&self) -> usize {
        self.lists.capacity() * size_of::<NodeList>()
            + self.nodes.capacity() * size_of::<(NodeId, u32)>()
            + self.extremes.capacity() * size_of::<(f64, f64)>()
    }
}

/// Maps requested postings to their node lists. Call [`Self::request_all`] as often as needed, and then
/// [`Self::resolve`] once.
///
/// A table of the few requested postings fits into the first-level CPU cache, which a table of all postings would not.
#[derive(Debug, Default)]
pub(crate) struct HitLookup {
    requested: BitSet,
    links: Vec<ListLink>,
    /// The head of each posting's chain in `links`. The hash seed is random, so that a document cannot force
    /// collisions.
    first: HashMap<Posting, u32, RandomState>,
}

#[derive(Debug)]
struct ListLink {
    list: NodeListId,
    next: u32,
}

impl HitLookup {
    pub(crate) fn clear(&mut self, posting_count: usize) {
        self.links.clear();
        self.first.clear();
        self.requested.clear();
        self.requested.reserve(posting_count);
    }

    #[inline]
    pub(crate) fn request_all(&mut self, postings: impl IntoIterator<Item = Posting>) {
        for posting in postings {
            self.requested.insert(posting);
        }
    }

    /// Links each requested posting to the lists of all groups that contain it, in one pass over the lists.
    pub(crate) fn resolve(&mut self, hit_nodes: &HitNodes) {
        for (number, NodeList { group, .. }) in hit_nodes.lists.iter().enumerate() {
            for word in &hit_nodes.words[group.start as usize..group.end as usize] {
                for posting in self.requested.members_in(*word) {
                    let first = self.first.entry(posting).or_insert(END_OF_CHAIN);
                    self.links.push(ListLink { list: number as NodeListId, next: *first });
                    *first = (self.links.len() - 1) as u32;
                }
            }
        }
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.requested.memory_bytes() + self.links.capacity() * size_of::<ListLink>() + self.first.allocation_size()
    }
}

/// Reads the hit nodes of a document by posting. A posting that was not requested and resolved appears to have no
/// nodes.
#[derive(Clone, Copy)]
pub(crate) struct DocumentHits<'a> {
    pub(crate) document: &'a Document,
    pub(crate) hit_nodes: &'a HitNodes,
    pub(crate) hit_lookup: &'a HitLookup,
}

impl<'a> DocumentHits<'a> {
    fn lists_of(self, posting: Posting) -> impl Iterator<Item = &'a NodeList> {
        let mut next = self.hit_lookup.first.get(&posting).copied().unwrap_or(END_OF_CHAIN);
        std::iter::from_fn(move || {
            let link = self.hit_lookup.links.get(next as usize)?;
            next = link.next;
            Some(&self.hit_nodes.lists[link.list as usize])
        })
    }

    pub(crate) fn count(self, posting: Posting) -> usize {
        self.lists_of(posting).map(|list| list.count as usize).sum()
    }

    /// The least and the greatest number at the nodes of a posting, if the walk has recorded them for all its lists.
    pub(crate) fn extremes(self, posting: Posting) -> Option<(f64, f64)> {
        self.lists_of(posting).try_fold((f64::NAN, f64::NAN), |(least, greatest), list| {
            let (low, high) = self.hit_nodes.extremes.get(list.extremes as usize)?;
            Some((least.min(*low), greatest.max(*high)))
        })
    }

    /// The nodes of a posting, which are not in document order.
    pub(crate) fn nodes(self, posting: Posting) -> impl Iterator<Item = NodeId> {
        let entry = move |at: u32| self.hit_nodes.nodes.get(at as usize);
        let chain = move |list: &NodeList| std::iter::successors(entry(list.first), move |(_, next)| entry(*next));
        self.lists_of(posting).flat_map(chain).map(|(node, _)| *node)
    }

    /// Whether `visit` returns true for any node of a posting. The nodes are not in document order.
    #[inline]
    pub(crate) fn any(self, posting: Posting, mut visit: impl FnMut(NodeId) -> bool) -> bool {
        for list in self.lists_of(posting) {
            let mut next = list.first;
            while let Some((node, following)) = self.hit_nodes.nodes.get(next as usize) {
                if visit(*node) {
                    return true;
                }
                next = *following;
            }
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_requested_posting_has_exactly_the_nodes_of_its_groups() {
        let (postings, lists) = (5_000, 40u32);
        let holds = |list: u32, posting: Posting| posting.wrapping_mul(2_654_435_761).rotate_left(list) % 97 < 5;
        let mut hit_nodes = HitNodes::default();
        let groups: Vec<PostingGroup> = (0..lists)
            .map(|list| hit_nodes.add_group(&(0..postings).filter(|posting| holds(list, *posting)).collect::<Vec<_>>()))
            .collect();
        let mut hit_lookup = HitLookup::default();
        for step in [1, 2, 64, 999, 5_000] {
            hit_nodes.clear();
            for (number, group) in groups.iter().enumerate() {
                let list = hit_nodes.start_list(group);
                hit_nodes.add(list, number as NodeId);
            }
            hit_lookup.clear(postings as usize);
            // Request some postings twice.
            hit_lookup.request_all((0..postings).step_by(step));
            hit_lookup.request_all((0..postings).step_by(step * 3));
            hit_lookup.resolve(&hit_nodes);
            let document = sardonyx_document::Parser::new(Default::default()).parse(b"<a/>").unwrap();
            let hits = DocumentHits { document: &document, hit_nodes: &hit_nodes, hit_lookup: &hit_lookup };
            for posting in (0..postings).step_by(step) {
                let mut nodes = Vec::new();
                hits.any(posting, |node| {
                    nodes.push(node);
                    false
                });
                nodes.sort_unstable();
                let expected: Vec<NodeId> = (0..lists).filter(|list| holds(*list, posting)).collect();
                assert_eq!(nodes, expected, "posting {posting} of every {step}");
            }
        }
    }
}
