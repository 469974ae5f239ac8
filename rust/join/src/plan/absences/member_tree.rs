//! Searches the queries of a shape for those that a request satisfies and no reply has answered.
//!
//! Queries, requests and replies are all points. A point *reaches* a query if it is at least as large on every axis.
//! The search returns the queries that one point reaches and several other points do not. Unlike a `BoundIndex`, it
//! uses both corners of each bounding box, and so skips a subtree of answered queries without visiting them.

use crate::collections::kd_tree::{Corners, KdNode, KdTree};
use smallvec::SmallVec;

const LEAF_SIZE: usize = 8;

/// Holds `!window` for a query and `!gap` for a reply. The complement reverses the order, so a reply reaches the
/// windows that contain it.
pub(crate) const WINDOW_AXIS: usize = 0;
/// Holds the population version. It divides a node only as a last resort, since most tuples reach all versions.
pub(crate) const VERSION_AXIS: usize = 1;
/// Holds the lower bound of a query's window, and the gap of a reply.
pub(crate) const MIN_GAP_AXIS: usize = 2;
/// From here on, the axes hold the bounds of a query and the measures of a tuple.
pub(crate) const FIRST_BOUND_AXIS: usize = 3;

pub(crate) type Point = SmallVec<i64, 8>;

pub(crate) fn reaches(limits: &[i64], point: &[i64]) -> bool {
    point.iter().zip(limits).all(|(coordinate, limit)| coordinate <= limit)
}

/// Whether `limits` reaches all points up to `max` that `wanted` reaches. Only that part of a node matters, or every
/// node on the border of `wanted` would be opened.
pub(crate) fn covers(limits: &[i64], max: &[i64], wanted: &[i64]) -> bool {
    max.iter().zip(wanted).zip(limits).all(|((max, wanted), limit)| max.min(wanted) <= limit)
}

pub(crate) type MemberTree<T> = KdTree<T, LEAF_SIZE>;
pub(super) type MemberNode<'t, T> = KdNode<'t, T, LEAF_SIZE>;

struct MemberSearch<'s, F, V> {
    is_possible: F,
    wanted: &'s [i64],
    unwanted: &'s [&'s [i64]],
    max_window: i64,
    visit: V,
    steps: u64,
}

impl<T: Copy> MemberTree<T> {
    /// Visits the items that `wanted` reaches and no point of `unwanted` does, roughly from short windows to long.
    /// `visit` gets an item and its point, and returns the maximum window for the rest of the search. Returns the cost,
    /// for the budget.
    pub(crate) fn search(&self, wanted: &[i64], unwanted: &[&[i64]], visit: impl FnMut(T, &[i64]) -> i64) -> u64 {
        self.search_where(wanted, unwanted, |_| true, visit)
    }

    /// Like [`Self::search`], but also skips the nodes and items whose corners fail `is_possible`.
    pub(crate) fn search_where(
        &self,
        wanted: &[i64],
        unwanted: &[&[i64]],
        is_possible: impl FnMut(Corners<'_>) -> bool,
        visit: impl FnMut(T, &[i64]) -> i64,
    ) -> u64 {
        let mut search = MemberSearch { is_possible, wanted, unwanted, max_window: i64::MAX, visit, steps: 0 };
        Self::descend(&self.root(), &mut search);
        search.steps * (1 + unwanted.len() as u64)
    }

    fn descend(
        node: &KdNode<'_, T, LEAF_SIZE>,
        search: &mut MemberSearch<'_, impl FnMut(Corners<'_>) -> bool, impl FnMut(T, &[i64]) -> i64>,
    ) {
        let (wanted, unwanted) = (search.wanted, search.unwanted);
        let may_hold = |(min, max): (&[i64], &[i64]), max_window: i64| {
            let is_covered_by = |other: &&[i64]| covers(other, max, wanted);
            !max[WINDOW_AXIS] <= max_window && reaches(wanted, min) && !unwanted.iter().any(is_covered_by)
        };
        search.steps += 1;
        if !may_hold(node.corners(), search.max_window) || !(search.is_possible)(node.corners()) {
            return;
        }
        if let Some(mut halves) = node.children() {
            if halves[0].corners().1[WINDOW_AXIS] < halves[1].corners().1[WINDOW_AXIS] {
                halves.reverse();
            }
            return halves.iter().for_each(|half| Self::descend(half, search));
        }
        for (item, point) in node.entries() {
            if may_hold((point, point), search.max_window) && (search.is_possible)((point, point)) {
                search.max_window = (search.visit)(item, point);
            }
        }
    }
}
