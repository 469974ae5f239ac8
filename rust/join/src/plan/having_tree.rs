//! The [`Having`] conditions of the totals that share their series, as a k-d tree over the thresholds of each form.
//!
//! A condition has no `not`. So no condition below a node becomes true if it fails with the loosest thresholds of that
//! node, or if it held before with the strictest.

use super::having::{Form, Having, Level};
use super::parts::QueryId;
use super::threshold_tree::Condition;
use smallvec::SmallVec;
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

/// A leaf has at most so many entries.
const LEAF: usize = 4;

/// What the subscriptions of one query and version ask.
#[derive(Clone, Debug)]
pub(crate) struct Entry {
    pub(crate) condition: Condition,
    pub(crate) query: QueryId,
    pub(crate) having: Arc<Having>,
}

impl Entry {
    fn name(&self) -> (QueryId, u64) {
        (self.query, self.condition.since)
    }
}

#[derive(Debug)]
struct Node {
    /// For each comparison, the loosest and the strictest level below the node.
    levels: Box<[(Level, Level)]>,
    /// The smallest and the largest version.
    since: (u64, u64),
    entries: Range<usize>,
    children: Option<[usize; 2]>,
}

/// A tree for each form.
#[derive(Debug, Default)]
struct Forest {
    entries: Vec<Entry>,
    nodes: Vec<Node>,
    roots: Vec<usize>,
    /// The versions of the entries, sorted.
    versions: Vec<u64>,
}

/// The values of a form's comparisons before and after a change; None where a comparison cannot hold.
pub(crate) type Change = [SmallVec<[Option<Level>; 2]>; 2];

impl Forest {
    fn new(mut entries: Vec<Entry>) -> Forest {
        entries.sort_by(|a, b| a.having.form.cmp(&b.having.form));
        let (mut forest, mut start) = (Forest::default(), 0);
        for run in entries.chunk_by_mut(|a, b| a.having.form == b.having.form) {
            let root = forest.build(run, start, 0);
            forest.roots.push(root);
            start += run.len();
        }
        let mut versions: Vec<u64> = entries.iter().map(|own| own.condition.since).collect();
        versions.sort_unstable();
        versions.dedup();
        Forest { entries, versions, ..forest }
    }

    /// Adds the node of some entries of one form, which begin at `start`, after the nodes below it; gives its number.
    fn build(&mut self, entries: &mut [Entry], start: usize, depth: usize) -> usize {
        let first = &entries[0];
        let span = |(at, (_, is_below)): (usize, &(usize, bool))| {
            let (low, high) = extent(first.having.levels[at], entries.iter().map(|own| own.having.levels[at]));
            if *is_below { (high, low) } else { (low, high) }
        };
        let levels: Box<[(Level, Level)]> = first.having.form.comparisons.iter().enumerate().map(span).collect();
        let since = extent(first.condition.since, entries.iter().map(|own| own.condition.since));
        let range = start..start + entries.len();
        let children = (entries.len() > LEAF).then(|| {
            let axes: Vec<usize> = (0..levels.len()).filter(|at| levels[*at].0 != levels[*at].1).collect();
            let (axis, half) = (depth.checked_rem(axes.len()).map(|at| axes[at]), entries.len() / 2);
            entries.select_nth_unstable_by_key(half, |own| (axis.map(|at| own.having.levels[at]), own.condition.since));
            let (low, high) = entries.split_at_mut(half);
            [self.build(low, start, depth + 1), self.build(high, start + half, depth + 1)]
        });
        self.nodes.push(Node { levels, since, entries: range, children });
        self.nodes.len() - 1
    }

    /// Shows `stops` the entries with some versions that a change makes true, until it gives true; returns whether it has.
    /// Counts the nodes that are `visited`.
    fn find<'f>(
        &'f self,
        since: &RangeInclusive<u64>,
        change: &impl Fn(&Form) -> Option<Change>,
        visited: &mut u64,
        mut stops: impl FnMut(&'f Entry) -> bool,
    ) -> bool {
        self.roots.iter().map(|root| &self.nodes[*root]).any(|root| {
            let form = &self.entries[root.entries.start].having.form;
            change(form).is_some_and(|change| self.search(root, form, since, &change, visited, &mut stops))
        })
    }

    fn search<'f>(
        &'f self,
        node: &Node,
        form: &Form,
        since: &RangeInclusive<u64>,
        change: &Change,
        visited: &mut u64,
        stops: &mut impl FnMut(&'f Entry) -> bool,
    ) -> bool {
        *visited += 1;
        let [before, after] = change;
        let is_seen = node.since.0 <= *since.end() && *since.start() <= node.since.1;
        if !is_seen || !form.holds(after, |at| node.levels[at].0) || form.holds(before, |at| node.levels[at].1) {
            return false;
        }
        let Some(children) = node.children else {
            return self.entries[node.entries.clone()].iter().any(|own| {
                let holds = |values| form.holds(values, |at| own.having.levels[at]);
                since.contains(&own.condition.since) && holds(after) && !holds(before) && stops(own)
            });
        };
        children.into_iter().any(|child| self.search(&self.nodes[child], form, since, change, visited, stops))
    }
}

/// The smallest and the largest of some values.
fn extent<T: Ord + Copy>(first: T, all: impl Iterator<Item = T>) -> (T, T) {
    all.fold((first, first), |(low, high), own| (low.min(own), high.max(own)))
}

/// The conditions on the series of one grouping: a forest, and what has changed since that was built.
#[derive(Clone, Debug)]
pub(crate) struct HavingTree {
    base: Arc<Forest>,
    /// The entries of the base that are gone, sorted.
    removed: Vec<(QueryId, u64)>,
    added: Arc<Forest>,
}

impl HavingTree {
    pub(crate) fn new(entries: Vec<Entry>) -> HavingTree {
        HavingTree { base: Arc::new(Forest::new(entries)), removed: Vec::new(), added: Arc::default() }
    }

    /// Adds or removes a condition. The base is built again when the changes are about the square root of its size.
    pub(crate) fn count(&mut self, entry: Entry, is_added: bool) {
        let mut added = self.added.entries.clone();
        if is_added {
            added.push(entry);
        } else if let Some(at) = added.iter().position(|own| own.name() == entry.name()) {
            added.remove(at);
        } else {
            self.removed.insert(self.removed.partition_point(|own| *own < entry.name()), entry.name());
        }
        if (added.len() + self.removed.len()).pow(2) > 4 * self.base.entries.len() {
            let kept = self.base.entries.iter().filter(|own| self.is_kept(own));
            *self = HavingTree::new(kept.cloned().chain(added).collect());
        } else {
            self.added = Arc::new(Forest::new(added));
        }
    }

    /// The smallest version from `from` on that a condition has, or had before it was removed from the base.
    pub(crate) fn first_version(&self, from: u64) -> Option<u64> {
        let first = |forest: &Forest| forest.versions.get(forest.versions.partition_point(|own| *own < from)).copied();
        first(&self.base).into_iter().chain(first(&self.added)).min()
    }

    fn is_kept(&self, entry: &Entry) -> bool {
        self.removed.binary_search(&entry.name()).is_err()
    }

    /// The conditions with some versions that a change makes true, by query and version, and the number of nodes that
    /// were visited. A form without a change is left out.
    pub(crate) fn find(
        &self,
        since: &RangeInclusive<u64>,
        change: impl Fn(&Form) -> Option<Change>,
    ) -> (Vec<&Entry>, u64) {
        let (mut found, mut visited) = (Vec::new(), 0);
        self.each(since, &change, &mut visited, |own| {
            found.push(own);
            false
        });
        found.sort_unstable_by_key(|own| own.name());
        (found, visited)
    }

    /// Whether [`HavingTree::find`] would find a condition, and the number of nodes that were visited.
    pub(crate) fn has_any(&self, since: &RangeInclusive<u64>, change: impl Fn(&Form) -> Option<Change>) -> (bool, u64) {
        let mut visited = 0;
        (self.each(since, &change, &mut visited, |_| true), visited)
    }

    /// As [`Forest::find`].
    fn each<'t>(
        &'t self,
        since: &RangeInclusive<u64>,
        change: &impl Fn(&Form) -> Option<Change>,
        visited: &mut u64,
        mut stops: impl FnMut(&'t Entry) -> bool,
    ) -> bool {
        self.base.find(since, change, visited, |own| self.is_kept(own) && stops(own))
            || self.added.find(since, change, visited, stops)
    }
}
