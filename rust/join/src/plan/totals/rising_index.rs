//! An index of the conditions of *rising* totals, such as `GROUP{card, 1 h} HAVING sum(v) > 500`.
//!
//! It is a merge sort tree. The conditions are sorted by their constant after `HAVING`, and the position of a condition
//! in that order is its *rank*. The tree divides them by window and by the thresholds of their block, and each node
//! lists the ranks below it in order. `operators/totals/crossings.rs` searches the tree.
//!
//! Evaluated like a general `HAVING`, 10,000 limits on the turnover of an account cost about 25 times as much.

use super::amount::Amount;
use super::block_bounds::BlockBounds;
use crate::plan::parts::QueryId;
use std::ops::Range;
use std::sync::Arc;

/// What the subscriptions of one query and version ask of a series. Equal conditions always have the same answers.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TotalCondition {
    /// In microseconds. `i64::MAX` means unlimited.
    pub(crate) window: i64,
    pub(crate) since: u64,
    /// The smallest total that satisfies the comparison.
    pub(crate) min_total: Amount,
    /// The thresholds that a value's root must pass for the value to count.
    pub(crate) bounds: BlockBounds,
    /// For a general `HAVING`, its digest, which replaces `min_total`. Otherwise zero.
    pub(crate) having_digest: u64,
}

/// The conditions of one leaf, as `((window, since, bounds), rank)`.
type LeafConditions<'l> = &'l [((i64, u64, BlockBounds), u32)];

#[derive(Debug)]
pub(crate) struct MergeSortNode {
    /// The shortest and the longest window below the node.
    pub(crate) windows: (i64, i64),
    /// The smallest and the largest version.
    pub(crate) since: (u64, u64),
    /// The loosest and the strictest bounds.
    pub(crate) bounds: (BlockBounds, BlockBounds),
    /// The node's range of [`MergeSortTree::ranks`].
    pub(crate) ranks: Range<usize>,
    /// `None` in a leaf, whose conditions differ only in their thresholds after `HAVING`.
    pub(crate) children: Option<[usize; 2]>,
}

/// An immutable tree over at least one condition.
#[derive(Debug)]
pub(crate) struct MergeSortTree {
    /// In the order of their ranks.
    pub(crate) conditions: Vec<(TotalCondition, QueryId)>,
    /// For each node, sorted positions in `conditions`.
    pub(crate) ranks: Vec<u32>,
    /// The root is the last node.
    pub(crate) nodes: Vec<MergeSortNode>,
}

fn sort_key((condition, query): &(TotalCondition, QueryId)) -> (Amount, QueryId, u64) {
    (condition.min_total, *query, condition.since)
}

impl MergeSortTree {
    fn new(mut conditions: Vec<(TotalCondition, QueryId)>) -> MergeSortTree {
        conditions.sort_by_key(sort_key);
        let ranked = conditions
            .iter()
            .zip(0..)
            .map(|((condition, _), rank)| ((condition.window, condition.since, condition.bounds.clone()), rank));
        let mut ranked: Vec<_> = ranked.collect();
        ranked.sort_unstable();
        let mut leaves: Vec<LeafConditions<'_>> = ranked.chunk_by(|a, b| a.0 == b.0).collect();
        let mut tree = MergeSortTree { conditions, ranks: Vec::new(), nodes: Vec::new() };
        tree.build(&mut leaves, 0);
        tree
    }

    /// Builds the subtree for `leaves`, and returns the index of its root. As in a k-d tree, the levels take turns to
    /// split by each bound that varies, and by the window.
    fn build(&mut self, leaves: &mut [LeafConditions<'_>], depth: usize) -> usize {
        let node = if let [leaf] = leaves {
            let ((window, since, bounds), _) = leaf[0].clone();
            let start = self.ranks.len();
            self.ranks.extend(leaf.iter().map(|(_, rank)| *rank));
            let ranks = start..self.ranks.len();
            MergeSortNode {
                windows: (window, window),
                since: (since, since),
                bounds: (bounds.clone(), bounds),
                ranks,
                children: None,
            }
        } else {
            let bound = |leaf: LeafConditions<'_>, axis: usize| leaf[0].0.2.get(axis);
            let varies = |axis: &usize| leaves.iter().any(|leaf| bound(leaf, *axis) != bound(leaves[0], *axis));
            let width = leaves.iter().map(|leaf| leaf[0].0.2.as_slice().len()).fold(0, usize::max);
            let axes: Vec<usize> = (0..width).filter(varies).collect();
            let axis = axes.get(depth % (axes.len() + 1));
            leaves.sort_unstable_by_key(|leaf| (axis.map(|axis| bound(leaf, *axis)), &leaf[0].0));
            let (low, high) = leaves.split_at_mut(leaves.len() / 2);
            let children = [self.build(low, depth + 1), self.build(high, depth + 1)];
            let ([low, high], start) = (children.map(|child| &self.nodes[child]), self.ranks.len());
            self.ranks.extend_from_within(low.ranks.clone());
            self.ranks.extend_from_within(high.ranks.clone());
            // The stable sort merges two sorted runs in linear time.
            self.ranks[start..].sort();
            MergeSortNode {
                windows: (low.windows.0.min(high.windows.0), low.windows.1.max(high.windows.1)),
                since: (low.since.0.min(high.since.0), low.since.1.max(high.since.1)),
                bounds: (low.bounds.0.loosest(&high.bounds.0), low.bounds.1.strictest(&high.bounds.1)),
                ranks: start..self.ranks.len(),
                children: Some(children),
            }
        };
        self.nodes.push(node);
        self.nodes.len() - 1
    }

    pub(crate) fn root(&self) -> &MergeSortNode {
        &self.nodes[self.nodes.len() - 1]
    }

    /// Lowers `minimum` to the smallest `metric` of a leaf below `node`, ignoring leaves whose ranks are all `removed`.
    /// The metric of an inner node must be the minimum over its leaves.
    fn minimise<M: Ord + Copy>(
        &self,
        node: &MergeSortNode,
        metric: fn(&MergeSortNode) -> M,
        removed: &[u32],
        minimum: &mut M,
    ) {
        if metric(node) >= *minimum {
            return;
        }
        if let Some(children) = node.children {
            let mut children = children.map(|child| &self.nodes[child]);
            children.sort_by_key(|child| metric(child));
            children.into_iter().for_each(|child| self.minimise(child, metric, removed, minimum));
        } else if self.ranks[node.ranks.clone()].iter().any(|rank| removed.binary_search(rank).is_err()) {
            *minimum = metric(node);
        }
    }
}

/// The conditions of one grouping. Registration leaves the large `base` unchanged, and records edits in `removed` and
/// in the small tree `added`.
#[derive(Clone, Debug)]
pub(crate) struct RisingIndex {
    pub(crate) base: Arc<MergeSortTree>,
    /// The ranks of the conditions that were removed from the base, sorted.
    pub(crate) removed: Vec<u32>,
    pub(crate) added: Option<Arc<MergeSortTree>>,
    longest_window: i64,
    since: u64,
    /// Encloses the bounds of all conditions: the loosest and the strictest.
    bounds: (BlockBounds, BlockBounds),
}

impl RisingIndex {
    /// `conditions` must not be empty.
    pub(super) fn new(conditions: Vec<(TotalCondition, QueryId)>) -> RisingIndex {
        let base = Arc::new(MergeSortTree::new(conditions));
        let (longest_window, since) = (base.root().windows.1, base.root().since.0);
        let bounds = base.root().bounds.clone();
        RisingIndex { base, removed: Vec::new(), added: None, longest_window, since, bounds }
    }

    /// Adds a condition, or removes a condition that is not the last.
    ///
    /// The cost of an edit grows with the number of earlier edits, and that of a new base with the number of all
    /// conditions. So the base is rebuilt when the edits number about the square root of its size.
    pub(super) fn update(&mut self, entry: (TotalCondition, QueryId), is_added: bool) {
        let mut added = self.added.take().map_or_else(Vec::new, |tree| tree.conditions.clone());
        let conditions = &self.base.conditions;
        if is_added {
            added.push(entry);
        } else if let Some(at) = added.iter().position(|other| *other == entry) {
            added.remove(at);
        } else if let Ok(rank) = conditions.binary_search_by_key(&sort_key(&entry), sort_key) {
            self.removed.insert(self.removed.partition_point(|removed| (*removed as usize) < rank), rank as u32);
        }
        if (added.len() + self.removed.len()).pow(2) > 4 * conditions.len() {
            let kept = conditions.iter().zip(0..).filter(|(_, rank)| self.removed.binary_search(rank).is_err());
            *self = RisingIndex::new(kept.map(|(kept_entry, _)| kept_entry.clone()).chain(added).collect());
            return;
        }
        self.added = (!added.is_empty()).then(|| Arc::new(MergeSortTree::new(added)));
        let root = self.added.as_deref().map(MergeSortTree::root);
        let (mut window, mut since) = root.map_or((i64::MAX, u64::MAX), |root| (!root.windows.1, root.since.0));
        self.base.minimise(self.base.root(), |node| !node.windows.1, &self.removed, &mut window);
        self.base.minimise(self.base.root(), |node| node.since.0, &self.removed, &mut since);
        (self.longest_window, self.since) = (!window, since);
        let (loosest, strictest) = &self.base.root().bounds;
        let added = root.map_or(&self.base.root().bounds, |root| &root.bounds);
        self.bounds = (loosest.loosest(&added.0), strictest.strictest(&added.1));
    }

    pub(crate) fn longest_window(&self) -> i64 {
        self.longest_window
    }

    /// Bounds that are at most as strict as those of any condition.
    pub(crate) fn loosest(&self) -> &BlockBounds {
        &self.bounds.0
    }

    /// Bounds that are at least as strict as those of any condition.
    pub(crate) fn strictest(&self) -> &BlockBounds {
        &self.bounds.1
    }

    /// The version of the oldest subscription.
    pub(crate) fn since(&self) -> u64 {
        self.since
    }
}
