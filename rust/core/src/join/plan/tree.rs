//! A k-d tree that finds the queries which one point reaches and some other points do not.
//!
//! Unlike a [`BoundIndex`](super::bounds::BoundIndex), it passes over the queries that a partner satisfies without
//! looking at each, because it knows both corners of every node.

use smallvec::SmallVec;
use std::ops::Range;

/// Most points in a leaf.
const LEAF: usize = 8;

/// The axis of the complement of the window: a longer window is reached more easily, like a smaller bound.
pub(crate) const WINDOW: usize = 0;
/// The axis of the version since which a query is asked. It never divides a node, since most tuples reach all versions.
pub(crate) const VERSION: usize = 1;
/// The axis of the lower bound of the window, which a gap reaches.
pub(crate) const LOWER: usize = 2;
/// The first axis of the thresholds.
pub(crate) const BOUNDS: usize = 3;

/// A coordinate for each axis. It *reaches* the points that have no larger coordinate.
pub(crate) type Point = SmallVec<[i64; 8]>;

pub(crate) fn reaches(limits: &[i64], point: &[i64]) -> bool {
    point.iter().zip(limits).all(|(own, limit)| own <= limit)
}

/// An implicit tree: node `n` has the children `2n + 1` and `2n + 2`, each with half of its points.
#[derive(Debug)]
pub(crate) struct Tree<T> {
    width: usize,
    items: Vec<T>,
    points: Vec<i64>,
    /// For each node, the smallest coordinates of its points, and then the largest.
    corners: Vec<i64>,
}

struct Search<'s, V> {
    wanted: &'s [i64],
    unwanted: &'s [&'s [i64]],
    /// Longer windows are not wanted.
    longest: i64,
    visit: V,
    steps: u64,
}

impl<T: Copy> Tree<T> {
    /// A tree of at least one item. `points` has the same number of coordinates for each.
    pub(crate) fn new(items: Vec<T>, points: Vec<i64>) -> Tree<T> {
        let (count, width) = (items.len(), points.len() / items.len());
        let corners = vec![0; (2 * count.div_ceil(LEAF).next_power_of_two() - 1) * 2 * width];
        let (mut tree, mut order) = (Tree { width, items, points, corners }, (0..count).collect::<Vec<_>>());
        tree.split(0, &mut order, width - 1);
        tree.items = order.iter().map(|at| tree.items[*at]).collect();
        tree.points = order.iter().flat_map(|at| &tree.points[at * width..][..width]).copied().collect();
        tree
    }

    /// Builds a node of some points; the axes take turns in dividing them, after `last`.
    fn split(&mut self, node: usize, order: &mut [usize], last: usize) {
        let width = self.width;
        for axis in 0..width {
            let own = order.iter().map(|at| self.points[at * width + axis]);
            let (least, most) = own.fold((i64::MAX, i64::MIN), |(least, most), own| (least.min(own), most.max(own)));
            (self.corners[2 * node * width + axis], self.corners[(2 * node + 1) * width + axis]) = (least, most);
        }
        if order.len() > LEAF {
            let (least, most) = self.corners(node);
            let mut axes = (1..=width).map(|turn| (last + turn) % width);
            let axis = axes.find(|axis| *axis != VERSION && least[*axis] < most[*axis]).unwrap_or(VERSION);
            let half = order.len() / 2;
            order.select_nth_unstable_by_key(half, |at| self.points[at * width + axis]);
            let (low, high) = order.split_at_mut(half);
            self.split(2 * node + 1, low, axis);
            self.split(2 * node + 2, high, axis);
        }
    }

    /// The smallest and the largest coordinates in a node; the root is node zero.
    pub(crate) fn corners(&self, node: usize) -> (&[i64], &[i64]) {
        self.corners[2 * node * self.width..][..2 * self.width].split_at(self.width)
    }

    /// Visits the items that `wanted` reaches and none of the `unwanted` does, short windows mostly first. `visit` gets
    /// an item and its point, and gives the longest window that is wanted from then on. Gives the steps that it took.
    pub(crate) fn search(&self, wanted: &[i64], unwanted: &[&[i64]], visit: impl FnMut(T, &[i64]) -> i64) -> u64 {
        let mut search = Search { wanted, unwanted, longest: i64::MAX, visit, steps: 0 };
        self.descend(0, 0..self.items.len(), &mut search);
        search.steps * (1 + unwanted.len() as u64)
    }

    fn descend(&self, node: usize, range: Range<usize>, search: &mut Search<'_, impl FnMut(T, &[i64]) -> i64>) {
        let (wanted, unwanted) = (search.wanted, search.unwanted);
        let may_hold = |(least, most): (&[i64], &[i64]), longest: i64| {
            // Only the part of a node that `wanted` reaches matters, or every node on its border would be opened.
            let is_covered_by = |other: &&[i64]| {
                most.iter().zip(wanted).zip(*other).all(|((most, wanted), limit)| most.min(wanted) <= limit)
            };
            !most[WINDOW] <= longest && reaches(wanted, least) && !unwanted.iter().any(is_covered_by)
        };
        search.steps += 1;
        if !may_hold(self.corners(node), search.longest) {
            return;
        }
        if range.len() > LEAF {
            let middle = range.start + range.len() / 2;
            let mut halves = [(2 * node + 1, range.start..middle), (2 * node + 2, middle..range.end)];
            if self.corners(halves[0].0).1[WINDOW] < self.corners(halves[1].0).1[WINDOW] {
                halves.reverse();
            }
            return halves.into_iter().for_each(|(child, range)| self.descend(child, range, search));
        }
        for at in range {
            let point = &self.points[at * self.width..][..self.width];
            if may_hold((point, point), search.longest) {
                search.longest = (search.visit)(self.items[at], point);
            }
        }
    }
}
