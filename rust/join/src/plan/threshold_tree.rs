//! The windows and thresholds of the totals that share their series, as a merge sort tree.

use super::amount::Amount;
use super::parts::QueryId;
use std::ops::Range;
use std::sync::Arc;

/// The most thresholds in the block of a total that shares its series with other values of these thresholds.
pub(crate) const MOST_BOUNDS: usize = 3;
/// The [bounds or measures](super::thresholds) of such a block, in the order of its thresholds.
pub(crate) type BlockBounds = [i64; MOST_BOUNDS];
/// Those of a block without thresholds. The same number stands for each threshold that a block lacks.
pub(crate) const NO_BOUNDS: BlockBounds = [i64::MIN; MOST_BOUNDS];

/// Whether some measures reach all bounds.
pub(crate) fn reaches(measures: &BlockBounds, bounds: &BlockBounds) -> bool {
    measures.iter().zip(bounds).all(|(measure, bound)| measure >= bound)
}

/// The smaller number for each threshold.
pub(crate) fn lower_of(a: BlockBounds, b: BlockBounds) -> BlockBounds {
    std::array::from_fn(|at| a[at].min(b[at]))
}

/// What some subscriptions ask of a series. Equal conditions always have the same answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Condition {
    /// In microseconds; `i64::MAX` has no end.
    pub(crate) window: i64,
    /// The version since which the subscriptions are registered.
    pub(crate) since: u64,
    /// The smallest total that satisfies the comparison.
    pub(crate) least: Amount,
    /// What a value's root must pass to count.
    pub(crate) bounds: BlockBounds,
    /// The digest of a [`Having`](super::having::Having), which then stands in place of `least`; otherwise zero.
    pub(crate) having: u64,
}

/// The conditions of one leaf: their window, version and bounds, and their ranks.
type Leaf<'l> = &'l [((i64, u64, BlockBounds), u32)];

#[derive(Debug)]
pub(crate) struct Node {
    /// The shortest and the longest window below the node.
    pub(crate) windows: (i64, i64),
    /// The smallest and the largest version.
    pub(crate) since: (u64, u64),
    /// The loosest and the strictest bounds.
    pub(crate) bounds: (BlockBounds, BlockBounds),
    /// Its part of [`MergeSortTree::ranks`].
    pub(crate) ranks: Range<usize>,
    /// None in a leaf, whose conditions differ only in their thresholds after `HAVING`.
    pub(crate) children: Option<[usize; 2]>,
}

/// At least one condition, indexed by window and threshold.
#[derive(Debug)]
pub(crate) struct MergeSortTree {
    /// Sorted by threshold.
    pub(crate) conditions: Vec<(Condition, QueryId)>,
    /// For each node, sorted positions in `conditions`.
    pub(crate) ranks: Vec<u32>,
    /// The root is the last.
    pub(crate) nodes: Vec<Node>,
}

fn order((condition, query): &(Condition, QueryId)) -> (Amount, QueryId, u64) {
    (condition.least, *query, condition.since)
}

impl MergeSortTree {
    fn new(mut conditions: Vec<(Condition, QueryId)>) -> MergeSortTree {
        conditions.sort_by_key(order);
        let ranked = conditions.iter().zip(0..).map(|((one, _), rank)| ((one.window, one.since, one.bounds), rank));
        let mut ranked: Vec<_> = ranked.collect();
        ranked.sort_unstable();
        let mut leaves: Vec<Leaf<'_>> = ranked.chunk_by(|a, b| a.0 == b.0).collect();
        let mut tree = MergeSortTree { conditions, ranks: Vec::new(), nodes: Vec::new() };
        tree.build(&mut leaves, 0);
        tree
    }

    /// Adds the node of some leaves after the nodes below it; gives its number. As in a k-d tree, the levels take turns
    /// to split by each bound that varies, and by the window.
    fn build(&mut self, leaves: &mut [Leaf<'_>], depth: usize) -> usize {
        let node = if let [leaf] = leaves {
            let (((window, since, bounds), _), start) = (leaf[0], self.ranks.len());
            self.ranks.extend(leaf.iter().map(|(_, rank)| *rank));
            let ranks = start..self.ranks.len();
            Node { windows: (window, window), since: (since, since), bounds: (bounds, bounds), ranks, children: None }
        } else {
            let bound = |leaf: Leaf<'_>, axis: usize| leaf[0].0.2[axis];
            let varies = |axis: &usize| leaves.iter().any(|leaf| bound(leaf, *axis) != bound(leaves[0], *axis));
            let axes: Vec<usize> = (0..MOST_BOUNDS).filter(varies).collect();
            let axis = axes.get(depth % (axes.len() + 1));
            leaves.sort_unstable_by_key(|leaf| (axis.map(|axis| bound(leaf, *axis)), leaf[0].0));
            let (low, high) = leaves.split_at_mut(leaves.len() / 2);
            let children = [self.build(low, depth + 1), self.build(high, depth + 1)];
            let ([low, high], start) = (children.map(|child| &self.nodes[child]), self.ranks.len());
            self.ranks.extend_from_within(low.ranks.clone());
            self.ranks.extend_from_within(high.ranks.clone());
            // The stable sort merges two sorted runs in linear time.
            self.ranks[start..].sort();
            let strictest = std::array::from_fn(|at| low.bounds.1[at].max(high.bounds.1[at]));
            Node {
                windows: (low.windows.0.min(high.windows.0), low.windows.1.max(high.windows.1)),
                since: (low.since.0.min(high.since.0), low.since.1.max(high.since.1)),
                bounds: (lower_of(low.bounds.0, high.bounds.0), strictest),
                ranks: start..self.ranks.len(),
                children: Some(children),
            }
        };
        self.nodes.push(node);
        self.nodes.len() - 1
    }

    pub(crate) fn root(&self) -> &Node {
        &self.nodes[self.nodes.len() - 1]
    }

    /// Lowers `least` to the smallest measure of a leaf below a node, apart from the leaves that have only `removed` ranks.
    /// The measure of a node is the smallest of its leaves.
    fn least<M: Ord + Copy>(&self, node: &Node, measure: fn(&Node) -> M, removed: &[u32], least: &mut M) {
        if measure(node) >= *least {
            return;
        }
        if let Some(children) = node.children {
            let mut children = children.map(|child| &self.nodes[child]);
            children.sort_by_key(|child| measure(child));
            children.into_iter().for_each(|child| self.least(child, measure, removed, least));
        } else if self.ranks[node.ranks.clone()].iter().any(|rank| removed.binary_search(rank).is_err()) {
            *least = measure(node);
        }
    }
}

/// The conditions on the series of one grouping: a tree, and what has changed since that was built.
#[derive(Clone, Debug)]
pub(crate) struct Thresholds {
    pub(crate) base: Arc<MergeSortTree>,
    /// The ranks of the conditions of the base that are gone, sorted.
    pub(crate) removed: Vec<u32>,
    pub(crate) added: Option<Arc<MergeSortTree>>,
    longest_window: i64,
    since: u64,
}

impl Thresholds {
    /// An index of at least one condition.
    pub(crate) fn new(conditions: Vec<(Condition, QueryId)>) -> Thresholds {
        let base = Arc::new(MergeSortTree::new(conditions));
        let (longest_window, since) = (base.root().windows.1, base.root().since.0);
        Thresholds { base, removed: Vec::new(), added: None, longest_window, since }
    }

    /// Adds a condition, or removes one that is not the last.
    ///
    /// A change costs as much as the changes before it, and a new base as much as all conditions. So the base is built
    /// again when the changes are about the square root of its size.
    pub(crate) fn count(&mut self, entry: (Condition, QueryId), is_added: bool) {
        let mut added = self.added.take().map_or_else(Vec::new, |tree| tree.conditions.clone());
        let conditions = &self.base.conditions;
        if is_added {
            added.push(entry);
        } else if let Some(at) = added.iter().position(|own| *own == entry) {
            added.remove(at);
        } else if let Ok(rank) = conditions.binary_search_by_key(&order(&entry), order) {
            self.removed.insert(self.removed.partition_point(|own| (*own as usize) < rank), rank as u32);
        }
        if (added.len() + self.removed.len()).pow(2) > 4 * conditions.len() {
            let kept = conditions.iter().zip(0..).filter(|(_, rank)| self.removed.binary_search(rank).is_err());
            *self = Thresholds::new(kept.map(|(own, _)| *own).chain(added).collect());
            return;
        }
        self.added = (!added.is_empty()).then(|| Arc::new(MergeSortTree::new(added)));
        let root = self.added.as_deref().map(MergeSortTree::root);
        let (mut window, mut since) = root.map_or((i64::MAX, u64::MAX), |root| (!root.windows.1, root.since.0));
        self.base.least(self.base.root(), |node| !node.windows.1, &self.removed, &mut window);
        self.base.least(self.base.root(), |node| node.since.0, &self.removed, &mut since);
        (self.longest_window, self.since) = (!window, since);
    }

    pub(crate) fn longest_window(&self) -> i64 {
        self.longest_window
    }

    /// Bounds that are at most as strict as those of any condition.
    pub(crate) fn loosest(&self) -> BlockBounds {
        self.added.iter().map(|added| added.root().bounds.0).fold(self.base.root().bounds.0, lower_of)
    }

    /// The version of the oldest subscription.
    pub(crate) fn since(&self) -> u64 {
        self.since
    }
}
