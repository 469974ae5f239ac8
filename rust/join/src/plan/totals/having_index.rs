//! Finds the general `HAVING` conditions that a change of a window turns from false to true.
//!
//! The conditions of each form are the points of a k-d tree, with one axis for each constant. A formula has no `not`,
//! so it is monotonic in its constants. A subtree can therefore be skipped if the formula fails after the change even
//! with the subtree's loosest constants, or held before the change even with its strictest.
//! The tree also divides by window and version, which decide the values that a condition sees.

use super::having::{Having, HavingForm, Level};
use super::rising_index::TotalCondition;
use crate::plan::parts::QueryId;
use smallvec::SmallVec;
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

const LEAF_SIZE: usize = 4;
/// Versions matter only while subscriptions are younger than their windows, so they divide only every third level.
const VERSION_TURN: usize = 3;

/// The condition of those subscriptions of a query that were registered in one version.
#[derive(Clone, Debug)]
pub(crate) struct HavingEntry {
    pub(crate) condition: TotalCondition,
    pub(crate) query: QueryId,
    pub(crate) having: Arc<Having>,
}

impl HavingEntry {
    fn identity(&self) -> (QueryId, u64) {
        (self.query, self.condition.since)
    }
}

/// The ranges of the windows and versions of some conditions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ViewRange {
    pub(crate) windows: (i64, i64),
    pub(crate) since: (u64, u64),
}

#[derive(Debug)]
struct HavingNode {
    /// For each comparison, the loosest and the strictest level below the node.
    levels: Box<[(Level, Level)]>,
    views: ViewRange,
    entries: Range<usize>,
    children: Option<[usize; 2]>,
}

/// An immutable k-d tree for each form. The trees share the arrays of entries and nodes.
#[derive(Debug, Default)]
struct HavingForest {
    entries: Vec<HavingEntry>,
    nodes: Vec<HavingNode>,
    roots: Vec<usize>,
    /// The versions of the entries, sorted.
    versions: Vec<u64>,
    longest_finite_window: Option<i64>,
}

/// The value of each comparison of a form, before and after a change. `None` makes a comparison false.
pub(crate) type AggregateChange = [SmallVec<Option<Level>, 2>; 2];

impl HavingForest {
    fn new(mut entries: Vec<HavingEntry>) -> HavingForest {
        entries.sort_by(|a, b| a.having.form.cmp(&b.having.form));
        let (mut forest, mut start) = (HavingForest::default(), 0);
        for run in entries.chunk_by_mut(|a, b| a.having.form == b.having.form) {
            let root = forest.build(run, start, 0);
            forest.roots.push(root);
            start += run.len();
        }
        let mut versions: Vec<u64> = entries.iter().map(|entry| entry.condition.since).collect();
        versions.sort_unstable();
        versions.dedup();
        let windows = entries.iter().map(|entry| entry.condition.window);
        let longest_finite_window = windows.filter(|window| *window < i64::MAX).max();
        HavingForest { entries, versions, longest_finite_window, ..forest }
    }

    /// Builds the subtree for `entries`, which have one form and begin at position `start`. Returns the index of its
    /// root.
    fn build(&mut self, entries: &mut [HavingEntry], start: usize, depth: usize) -> usize {
        let first = &entries[0];
        let span = |(at, (_, is_below)): (usize, &(usize, bool))| {
            let (low, high) = extent(first.having.levels[at], entries.iter().map(|entry| entry.having.levels[at]));
            if *is_below { (high, low) } else { (low, high) }
        };
        let levels: Box<[(Level, Level)]> = first.having.form.comparisons.iter().enumerate().map(span).collect();
        let since = extent(first.condition.since, entries.iter().map(|entry| entry.condition.since));
        let range = start..start + entries.len();
        let windows = extent(first.condition.window, entries.iter().map(|entry| entry.condition.window));
        let children = (entries.len() > LEAF_SIZE).then(|| {
            let axes: Vec<usize> = (0..levels.len()).filter(|at| levels[*at].0 != levels[*at].1).collect();
            let is_version_turn = since.0 != since.1 && depth % VERSION_TURN == VERSION_TURN - 1;
            let turns = if since.0 == since.1 { depth } else { depth - depth / VERSION_TURN };
            let turn = turns.checked_rem(axes.len() + usize::from(windows.0 != windows.1)).filter(|_| !is_version_turn);
            let mut half = entries.len() / 2;
            match turn.map(|turn| axes.get(turn)) {
                None => _ = entries.select_nth_unstable_by_key(half, |entry| entry.condition.since),
                Some(Some(axis)) => _ = entries.select_nth_unstable_by_key(half, |entry| entry.having.levels[*axis]),
                Some(None) => {
                    // Equal windows stay together, since a node with one window has the tightest bounds.
                    entries.sort_unstable_by_key(|entry| entry.condition.window);
                    let middle = entries[half].condition.window.max(windows.0 + 1);
                    half = entries.partition_point(|entry| entry.condition.window < middle);
                }
            }
            let (low, high) = entries.split_at_mut(half);
            [self.build(low, start, depth + 1), self.build(high, start + half, depth + 1)]
        });
        self.nodes.push(HavingNode { levels, views: ViewRange { windows, since }, entries: range, children });
        self.nodes.len() - 1
    }
}

/// A node of a tree, or one condition of a leaf.
#[derive(Clone, Copy)]
pub(crate) struct Subtree<'t> {
    forest: &'t HavingForest,
    /// The query and version of the entries that have been removed, sorted.
    removed: &'t [(QueryId, u64)],
    node: &'t HavingNode,
    entry: Option<&'t HavingEntry>,
}

impl<'t> Subtree<'t> {
    pub(crate) fn form(self) -> &'t HavingForm {
        &self.forest.entries[self.node.entries.start].having.form
    }

    pub(crate) fn views(self) -> ViewRange {
        let Some(HavingEntry { condition: TotalCondition { window, since, .. }, .. }) = self.entry else {
            return self.node.views;
        };
        ViewRange { windows: (*window, *window), since: (*since, *since) }
    }

    /// Whether a change makes a single condition true, or may make one of several true.
    pub(crate) fn may_turn_true(self, [before, after]: &AggregateChange) -> bool {
        let levels = |at: usize| {
            self.entry.map_or(self.node.levels[at], |entry| (entry.having.levels[at], entry.having.levels[at]))
        };
        self.form().holds(after, |at| levels(at).0) && !self.form().holds(before, |at| levels(at).1)
    }

    /// The children of a node, or the conditions of a leaf.
    pub(crate) fn parts(self) -> impl Iterator<Item = Subtree<'t>> {
        let children = self
            .node
            .children
            .into_iter()
            .flatten()
            .map(move |child| Subtree { node: &self.forest.nodes[child], ..self });
        let entries = if self.node.children.is_none() { &self.forest.entries[self.node.entries.clone()] } else { &[] };
        let kept = entries.iter().filter(move |entry| self.removed.binary_search(&entry.identity()).is_err());
        children.chain(kept.map(move |entry| Subtree { entry: Some(entry), ..self }))
    }

    /// Calls `stops` with each condition that passes `test`, as do all nodes above it, until `stops` returns true. Returns
    /// whether the search was stopped, and adds the number of nodes to `visited`.
    pub(crate) fn search(
        self,
        visited: &mut u64,
        test: &mut impl FnMut(Subtree<'t>) -> bool,
        stops: &mut impl FnMut(&'t HavingEntry) -> bool,
    ) -> bool {
        *visited += u64::from(self.entry.is_none());
        test(self)
            && match self.entry {
                Some(entry) => stops(entry),
                None => self.parts().any(|part| part.search(visited, test, stops)),
            }
    }
}

/// The smallest and the largest of some values.
fn extent<T: Ord + Copy>(first: T, all: impl Iterator<Item = T>) -> (T, T) {
    all.fold((first, first), |(low, high), value| (low.min(value), high.max(value)))
}

/// The conditions of one grouping. Registration leaves the large `base` unchanged, and records edits in `removed` and
/// in the small forest `added`.
#[derive(Clone, Debug)]
pub(crate) struct HavingIndex {
    base: Arc<HavingForest>,
    /// The query and version of each entry that was removed from the base, sorted.
    removed: Vec<(QueryId, u64)>,
    added: Arc<HavingForest>,
}

impl HavingIndex {
    pub(super) fn new(entries: Vec<HavingEntry>) -> HavingIndex {
        HavingIndex { base: Arc::new(HavingForest::new(entries)), removed: Vec::new(), added: Arc::default() }
    }

    /// Adds or removes a condition. The base is rebuilt when the number of edits exceeds twice the square root of its
    /// size.
    pub(super) fn update(&mut self, entry: HavingEntry, is_added: bool) {
        let mut added = self.added.entries.clone();
        if is_added {
            added.push(entry);
        } else if let Some(at) = added.iter().position(|other| other.identity() == entry.identity()) {
            added.remove(at);
        } else {
            self.removed.insert(self.removed.partition_point(|removed| *removed < entry.identity()), entry.identity());
        }
        if (added.len() + self.removed.len()).pow(2) > 4 * self.base.entries.len() {
            let kept = self.base.entries.iter().filter(|entry| self.is_kept(entry));
            *self = HavingIndex::new(kept.cloned().chain(added).collect());
        } else {
            self.added = Arc::new(HavingForest::new(added));
        }
    }

    /// Returns the smallest version of a condition that is at least `from`. Removed entries of the base still count.
    pub(crate) fn first_version(&self, from: u64) -> Option<u64> {
        let first = |forest: &HavingForest| {
            forest.versions.get(forest.versions.partition_point(|version| *version < from)).copied()
        };
        first(&self.base).into_iter().chain(first(&self.added)).min()
    }

    fn is_kept(&self, entry: &HavingEntry) -> bool {
        self.removed.binary_search(&entry.identity()).is_err()
    }

    /// The tree of each form, in the base and among the added conditions.
    pub(crate) fn roots(&self) -> impl Iterator<Item = Subtree<'_>> {
        [(&*self.base, &self.removed[..]), (&*self.added, &[][..])].into_iter().flat_map(|(forest, removed)| {
            forest.roots.iter().map(move |root| Subtree { forest, removed, node: &forest.nodes[*root], entry: None })
        })
    }

    /// At least the longest window from which values depart.
    pub(crate) fn longest_finite_window(&self) -> Option<i64> {
        self.base.longest_finite_window.max(self.added.longest_finite_window)
    }

    /// At least the longest window.
    pub(crate) fn longest_window(&self) -> i64 {
        self.roots().map(|root| root.views().windows.1).fold(0, i64::max)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.added.entries.is_empty() && self.removed.len() == self.base.entries.len()
    }

    /// At most the shortest window. Removed entries of the base still count.
    pub(crate) fn shortest_window(&self) -> i64 {
        self.roots().map(|root| root.views().windows.0).fold(i64::MAX, i64::min)
    }

    /// Returns the conditions of a window and the versions `since` that become true, sorted by query and version, and the
    /// number of nodes visited. Forms for which `change` returns `None` are skipped.
    pub(crate) fn find(
        &self,
        window: i64,
        since: &RangeInclusive<u64>,
        change: impl Fn(&HavingForm) -> Option<AggregateChange>,
    ) -> (Vec<&HavingEntry>, u64) {
        let (mut found, mut visited) = (Vec::new(), 0);
        for (root, change) in self.roots().filter_map(|root| Some((root, change(root.form())?))) {
            let mut test = |part: Subtree<'_>| {
                let ViewRange { windows, since: (oldest, newest) } = part.views();
                (windows.0..=windows.1).contains(&window)
                    && oldest <= *since.end()
                    && *since.start() <= newest
                    && part.may_turn_true(&change)
            };
            root.search(&mut visited, &mut test, &mut |entry| {
                found.push(entry);
                false
            });
        }
        found.sort_unstable_by_key(|entry| entry.identity());
        (found, visited)
    }
}
