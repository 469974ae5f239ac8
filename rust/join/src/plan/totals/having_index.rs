//! Finds the general `HAVING` conditions that a change of a window turns from false to true.
//!
//! The conditions of each form are the points of a k-d tree, with one axis for each constant. A formula has no `not`,
//! so it is monotonic in its constants. A subtree can therefore be skipped if the formula fails after the change even
//! with the subtree's loosest constants, or held before the change even with its strictest.

use super::having::{Having, HavingForm, Level};
use super::rising_index::TotalCondition;
use crate::plan::parts::QueryId;
use smallvec::SmallVec;
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

const LEAF_SIZE: usize = 4;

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

#[derive(Debug)]
struct HavingNode {
    /// For each comparison, the loosest and the strictest level below the node.
    levels: Box<[(Level, Level)]>,
    /// The smallest and the largest version.
    since: (u64, u64),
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
}

/// The value of each comparison of a form, before and after a change. `None` makes a comparison false.
pub(crate) type AggregateChange = [SmallVec<[Option<Level>; 2]>; 2];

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
        HavingForest { entries, versions, ..forest }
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
        let children = (entries.len() > LEAF_SIZE).then(|| {
            let axes: Vec<usize> = (0..levels.len()).filter(|at| levels[*at].0 != levels[*at].1).collect();
            let (axis, half) = (depth.checked_rem(axes.len()).map(|at| axes[at]), entries.len() / 2);
            entries.select_nth_unstable_by_key(half, |entry| {
                (axis.map(|at| entry.having.levels[at]), entry.condition.since)
            });
            let (low, high) = entries.split_at_mut(half);
            [self.build(low, start, depth + 1), self.build(high, start + half, depth + 1)]
        });
        self.nodes.push(HavingNode { levels, since, entries: range, children });
        self.nodes.len() - 1
    }

    /// Calls `stops` with each entry of the versions `since` that becomes true, until `stops` returns true. Returns
    /// whether the search was stopped, and adds the number of nodes to `visited`.
    fn find<'f>(
        &'f self,
        since: &RangeInclusive<u64>,
        change: &impl Fn(&HavingForm) -> Option<AggregateChange>,
        visited: &mut u64,
        mut stops: impl FnMut(&'f HavingEntry) -> bool,
    ) -> bool {
        self.roots.iter().map(|root| &self.nodes[*root]).any(|root| {
            let form = &self.entries[root.entries.start].having.form;
            change(form).is_some_and(|change| self.search(root, form, since, &change, visited, &mut stops))
        })
    }

    fn search<'f>(
        &'f self,
        node: &HavingNode,
        form: &HavingForm,
        since: &RangeInclusive<u64>,
        change: &AggregateChange,
        visited: &mut u64,
        stops: &mut impl FnMut(&'f HavingEntry) -> bool,
    ) -> bool {
        *visited += 1;
        let [before, after] = change;
        let is_seen = node.since.0 <= *since.end() && *since.start() <= node.since.1;
        if !is_seen || !form.holds(after, |at| node.levels[at].0) || form.holds(before, |at| node.levels[at].1) {
            return false;
        }
        let Some(children) = node.children else {
            return self.entries[node.entries.clone()].iter().any(|entry| {
                let holds = |values| form.holds(values, |at| entry.having.levels[at]);
                since.contains(&entry.condition.since) && holds(after) && !holds(before) && stops(entry)
            });
        };
        children.into_iter().any(|child| self.search(&self.nodes[child], form, since, change, visited, stops))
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

    /// Returns the conditions of the versions `since` that become true, sorted by query and version, and the number of
    /// nodes visited. Forms for which `change` returns `None` are skipped.
    pub(crate) fn find(
        &self,
        since: &RangeInclusive<u64>,
        change: impl Fn(&HavingForm) -> Option<AggregateChange>,
    ) -> (Vec<&HavingEntry>, u64) {
        let (mut found, mut visited) = (Vec::new(), 0);
        self.visit_until(since, &change, &mut visited, |entry| {
            found.push(entry);
            false
        });
        found.sort_unstable_by_key(|entry| entry.identity());
        (found, visited)
    }

    /// Like [`Self::find`], but stops at the first condition.
    pub(crate) fn has_any(
        &self,
        since: &RangeInclusive<u64>,
        change: impl Fn(&HavingForm) -> Option<AggregateChange>,
    ) -> (bool, u64) {
        let mut visited = 0;
        (self.visit_until(since, &change, &mut visited, |_| true), visited)
    }

    fn visit_until<'t>(
        &'t self,
        since: &RangeInclusive<u64>,
        change: &impl Fn(&HavingForm) -> Option<AggregateChange>,
        visited: &mut u64,
        mut stops: impl FnMut(&'t HavingEntry) -> bool,
    ) -> bool {
        self.base.find(since, change, visited, |entry| self.is_kept(entry) && stops(entry))
            || self.added.find(since, change, visited, stops)
    }
}
