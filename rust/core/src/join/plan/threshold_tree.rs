//! The windows and thresholds of the totals that share their series, as a merge sort tree.

use super::amount::Amount;
use super::parts::QueryId;
use std::ops::Range;

/// What some subscriptions ask of a series. Equal conditions always have the same answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Condition {
    /// In microseconds; `i64::MAX` has no end.
    pub(crate) window: i64,
    /// The version since which the subscriptions are registered.
    pub(crate) since: u64,
    /// The smallest total that satisfies the comparison.
    pub(crate) least: Amount,
}

#[derive(Debug)]
pub(crate) struct Node {
    /// The shortest and the longest window below the node.
    pub(crate) windows: (i64, i64),
    /// The smallest and the largest version.
    pub(crate) since: (u64, u64),
    /// Its part of [`Thresholds::ranks`].
    pub(crate) ranks: Range<usize>,
    /// None in a leaf, which has one window and one version.
    pub(crate) children: Option<[usize; 2]>,
}

/// The conditions on the series of one grouping, of which there is at least one.
#[derive(Debug)]
pub(crate) struct Thresholds {
    /// Sorted by threshold.
    pub(crate) conditions: Vec<(Condition, QueryId)>,
    /// For each node, sorted positions in `conditions`.
    pub(crate) ranks: Vec<u32>,
    /// The root is the last.
    pub(crate) nodes: Vec<Node>,
}

impl Thresholds {
    pub(crate) fn new(mut conditions: Vec<(Condition, QueryId)>) -> Thresholds {
        conditions.sort_unstable_by_key(|(condition, query)| (condition.least, *query, condition.since));
        conditions.dedup();
        let ranked = conditions.iter().zip(0..).map(|((one, _), rank)| (one.window, one.since, rank));
        let mut ranked: Vec<(i64, u64, u32)> = ranked.collect();
        ranked.sort_unstable();
        let leaves: Vec<_> = ranked.chunk_by(|a, b| (a.0, a.1) == (b.0, b.1)).collect();
        let mut thresholds = Thresholds { conditions, ranks: Vec::new(), nodes: Vec::new() };
        thresholds.build(&leaves);
        thresholds
    }

    /// Adds the node of some leaves after the nodes below it; gives its number.
    pub(crate) fn build(&mut self, leaves: &[&[(i64, u64, u32)]]) -> usize {
        let node = if let [leaf] = leaves {
            let ((window, since, _), start) = (leaf[0], self.ranks.len());
            self.ranks.extend(leaf.iter().map(|(.., rank)| *rank));
            Node { windows: (window, window), since: (since, since), ranks: start..self.ranks.len(), children: None }
        } else {
            let (shorter, longer) = leaves.split_at(leaves.len() / 2);
            let children = [self.build(shorter), self.build(longer)];
            let ([shorter, longer], start) = (children.map(|child| &self.nodes[child]), self.ranks.len());
            self.ranks.extend_from_within(shorter.ranks.clone());
            self.ranks.extend_from_within(longer.ranks.clone());
            // The stable sort merges two sorted runs in linear time.
            self.ranks[start..].sort();
            Node {
                windows: (shorter.windows.0, longer.windows.1),
                since: (shorter.since.0.min(longer.since.0), shorter.since.1.max(longer.since.1)),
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

    pub(crate) fn longest_window(&self) -> i64 {
        self.root().windows.1
    }

    /// The version of the oldest subscription.
    pub(crate) fn since(&self) -> u64 {
        self.root().since.0
    }
}
