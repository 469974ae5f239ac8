//! A persistent k-d tree over integer points. An edit copies one block of points and the path to it, and shares the
//! rest.
//!
//! The plan stores queries as points, so that registration can change an index that other threads are searching. This
//! file only maintains the tree. Callers implement their searches on `KdNode`.

use super::number_sets::WILDCARD;
use sardonyx_index::cache_lines::prefetch;
use std::ops::Range;
use std::sync::Arc;

const BLOCK_SIZE: usize = 256;

/// The smallest and the largest coordinates of some points.
pub(crate) type Corners<'c> = (&'c [i64], &'c [i64]);

/// A set of items, each at a point. A leaf has at most `LEAF` items, and every node knows its exact bounding box.
///
/// A tree consists either of two `halves`, or of one *block* in `items` and `points`. A block is an implicit tree: node
/// `n` has the children `2n + 1` and `2n + 2`, each with half of its points.
#[derive(Clone, Debug)]
pub(crate) struct KdTree<T, const LEAF: usize> {
    axes: Axes,
    count: usize,
    /// The bounding box of each node: the minimum on every axis, followed by the maximum on every axis.
    corners: Vec<i64>,
    items: Vec<T>,
    points: Vec<i64>,
    /// The axis that divides the halves, and the halves.
    halves: Option<(usize, [Arc<Self>; 2])>,
}

/// Chooses the axis that divides a node. The `width` axes take turns.
#[derive(Clone, Copy, Debug)]
struct Axes {
    width: usize,
    /// The axis that has divided the parent.
    last: usize,
    /// An axis that divides a node only if no other can.
    fallback: Option<usize>,
}

#[derive(Clone)]
pub(crate) struct KdNode<'t, T, const LEAF: usize> {
    tree: &'t KdTree<T, LEAF>,
    number: usize,
    range: Range<usize>,
}

impl Axes {
    /// Writes the bounding box of the points listed in `order` to `corners`. If there are more than `most` points,
    /// partitions `order` at the median and returns the axes for the halves.
    fn divide(self, points: &[i64], order: &mut [usize], corners: &mut [i64], most: usize) -> Option<Axes> {
        let Axes { width, last, fallback } = self;
        for axis in 0..width {
            let coordinates = order.iter().map(|at| points[at * width + axis]);
            (corners[axis], corners[width + axis]) = coordinates
                .fold((i64::MAX, i64::MIN), |(min, most), coordinate| (min.min(coordinate), most.max(coordinate)));
        }
        if order.len() <= most {
            return None;
        }
        // No search can rule out a box by an axis on which it has a wildcard, so such points are separated first. Ties keep
        // the points with wildcards on the same axes together.
        if let Some(axis) = (0..width).find(|axis| corners[*axis] == WILDCARD && corners[width + axis] > WILDCARD) {
            let wildcards = |at: usize| points[at * width..][..width].iter().map(|coordinate| *coordinate == WILDCARD);
            order.select_nth_unstable_by(order.len() / 2, |a, b| {
                let by_coordinate = points[a * width + axis].cmp(&points[b * width + axis]);
                by_coordinate.then_with(|| wildcards(*a).cmp(wildcards(*b)))
            });
            return Some(Axes { last: axis, ..self });
        }
        let mut axes = (1..=width).map(|turn| (last + turn) % width);
        let axis = axes.find(|axis| Some(*axis) != fallback && corners[*axis] < corners[width + axis]);
        let axis = axis.or(fallback).unwrap_or(last);
        order.select_nth_unstable_by_key(order.len() / 2, |at| points[at * width + axis]);
        Some(Axes { last: axis, ..self })
    }
}

impl<T: Copy, const LEAF: usize> KdTree<T, LEAF> {
    /// `points` has `width` coordinates for each item. The `fallback` axis divides a node only if no other axis can.
    pub(crate) fn new(items: &[T], points: &[i64], width: usize, fallback: Option<usize>) -> Self {
        Self::build(items, points, &mut (0..items.len()).collect::<Vec<_>>(), Axes { width, last: width - 1, fallback })
    }

    fn build(items: &[T], points: &[i64], order: &mut [usize], axes: Axes) -> Self {
        let (count, width) = (order.len(), axes.width);
        let nodes = if count > BLOCK_SIZE { 1 } else { 2 * count.div_ceil(LEAF).next_power_of_two() - 1 };
        let corners = vec![0; nodes * 2 * width];
        let mut tree = KdTree { axes, count, corners, items: Vec::new(), points: Vec::new(), halves: None };
        if count > BLOCK_SIZE {
            tree.halves = axes.divide(points, order, &mut tree.corners, BLOCK_SIZE).map(|axes| {
                let halves: [&mut [usize]; 2] = order.split_at_mut(count / 2).into();
                (axes.last, halves.map(|half| Arc::new(Self::build(items, points, half, axes))))
            });
        } else {
            tree.build_block_node(0, points, order, axes);
            tree.items = order.iter().map(|at| items[*at]).collect();
            tree.points = Vec::with_capacity(count * width);
            tree.points.extend(order.iter().flat_map(|at| &points[at * width..][..width]));
        }
        tree
    }

    fn build_block_node(&mut self, node: usize, points: &[i64], order: &mut [usize], axes: Axes) {
        if let Some(axes) = axes.divide(points, order, &mut self.corners[2 * node * axes.width..], LEAF) {
            let (low, high) = order.split_at_mut(order.len() / 2);
            self.build_block_node(2 * node + 1, points, low, axes);
            self.build_block_node(2 * node + 2, points, high, axes);
        }
    }

    /// Starts loading the first nodes and points.
    pub(crate) fn prefetch(&self) {
        prefetch(&*self.corners);
        prefetch(&*self.items);
        prefetch(&*self.points);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.count == 0
    }

    #[inline]
    pub(crate) fn root(&self) -> KdNode<'_, T, LEAF> {
        KdNode { tree: self, number: 0, range: 0..self.items.len() }
    }

    /// The smallest and the largest coordinates of all points.
    #[inline]
    pub(crate) fn corners(&self) -> (&[i64], &[i64]) {
        self.root().corners()
    }

    /// Panics if the tree is empty.
    pub(crate) fn any_item(&self) -> T {
        self.halves.as_ref().map_or_else(|| self.items[0], |(_, [low, _])| low.any_item())
    }

    /// An estimate, which counts two bounding boxes for each leaf.
    pub(crate) fn memory_bytes(&self) -> usize {
        let point = self.axes.width * size_of::<i64>();
        size_of::<Self>() + self.count * (size_of::<T>() + point) + self.count.div_ceil(LEAF) * 4 * point
    }

    pub(crate) fn insert(&mut self, item: T, point: &[i64]) {
        if let Some((axis, [low, high])) = &mut self.halves {
            let (fits_low, fits_high) =
                (point[*axis] <= high.corners().0[*axis], point[*axis] >= low.corners().1[*axis]);
            let half = if fits_low && (!fits_high || low.count <= high.count) { low } else { high };
            Arc::make_mut(half).insert(item, point);
        } else {
            self.items.push(item);
            self.points.extend(point);
        }
        self.rebalance();
    }

    /// Removes one matching item at `point`, and returns whether there was such an item.
    pub(crate) fn remove(&mut self, is_target: &impl Fn(&T) -> bool, point: &[i64]) -> bool {
        let width = self.axes.width;
        if let Some((_, halves)) = &mut self.halves {
            let Some(half) = halves.iter_mut().find(|half| half.contains(is_target, point)) else { return false };
            Arc::make_mut(half).remove(is_target, point);
        } else {
            let Some(at) = self.position(is_target, point) else { return false };
            self.items.remove(at);
            self.points.drain(at * width..(at + 1) * width);
        }
        self.rebalance();
        true
    }

    fn position(&self, is_target: &impl Fn(&T) -> bool, point: &[i64]) -> Option<usize> {
        self.items
            .iter()
            .zip(self.points.chunks(self.axes.width))
            .position(|(item, stored)| is_target(item) && stored == point)
    }

    fn contains(&self, is_target: &impl Fn(&T) -> bool, point: &[i64]) -> bool {
        let (least, most) = self.corners();
        (0..self.axes.width).all(|axis| (least[axis]..=most[axis]).contains(&point[axis]))
            && match &self.halves {
                Some((_, halves)) => halves.iter().any(|half| half.contains(is_target, point)),
                None => self.position(is_target, point).is_some(),
            }
    }

    /// Restores the invariants after an edit. A block is rebuilt. As in a scapegoat tree, two halves are rebuilt only
    /// if one has less than a quarter of the points, or if both fit into half a block.
    fn rebalance(&mut self) {
        let width = self.axes.width;
        if let Some((_, [low, high])) = &self.halves {
            self.count = low.count + high.count;
            if self.count > BLOCK_SIZE / 2 && 4 * low.count.min(high.count) >= self.count {
                for axis in 0..width {
                    self.corners[axis] = low.corners().0[axis].min(high.corners().0[axis]);
                    self.corners[width + axis] = low.corners().1[axis].max(high.corners().1[axis]);
                }
                return;
            }
        }
        let (mut items, mut points) = (Vec::new(), Vec::new());
        self.gather(&mut items, &mut points);
        *self = Self::build(&items, &points, &mut (0..items.len()).collect::<Vec<_>>(), self.axes);
    }

    fn gather(&self, items: &mut Vec<T>, points: &mut Vec<i64>) {
        items.extend(&self.items);
        points.extend(&self.points);
        self.halves.iter().flat_map(|(_, halves)| halves).for_each(|half| half.gather(items, points));
    }
}

impl<'t, T: Copy, const LEAF: usize> KdNode<'t, T, LEAF> {
    /// The minimum and maximum coordinates of the points below this node.
    #[inline]
    pub(crate) fn corners(&self) -> (&'t [i64], &'t [i64]) {
        let width = self.tree.axes.width;
        self.tree.corners[2 * self.number * width..][..2 * width].split_at(width)
    }

    /// The number of points below this node.
    pub(crate) fn count(&self) -> usize {
        if self.number == 0 { self.tree.count } else { self.range.len() }
    }

    /// Returns `None` for a leaf.
    #[inline]
    pub(crate) fn children(&self) -> Option<[Self; 2]> {
        let (tree, number, Range { start, end }) = (self.tree, self.number, self.range.clone());
        if end - start > LEAF {
            let middle = start + (end - start) / 2;
            let low = KdNode { tree, number: 2 * number + 1, range: start..middle };
            return Some([low, KdNode { tree, number: 2 * number + 2, range: middle..end }]);
        }
        tree.halves.as_ref().map(|(_, [low, high])| [low.root(), high.root()])
    }

    /// The items of a leaf, with their points.
    #[inline]
    pub(crate) fn entries(&self) -> impl Iterator<Item = (T, &'t [i64])> + use<'t, T, LEAF> {
        let (tree, width) = (self.tree, self.tree.axes.width);
        self.range.clone().map(move |at| (tree.items[at], &tree.points[at * width..][..width]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    type Points = BTreeMap<u32, [i64; 2]>;

    /// Asserts that all bounding boxes below a node are exact. Returns the entries and the depth.
    fn checked(node: &KdNode<'_, u32, 4>) -> (Points, usize) {
        let (points, depth): (Points, _) = match node.children().map(|children| children.map(|child| checked(&child))) {
            Some([low, high]) => (low.0.into_iter().chain(high.0).collect(), 1 + low.1.max(high.1)),
            None => (node.entries().map(|(item, point)| (item, [point[0], point[1]])).collect(), 0),
        };
        let along = |axis: usize| points.values().map(move |point| point[axis]);
        let least = [0, 1].map(|axis| along(axis).fold(i64::MAX, i64::min));
        let most = [0, 1].map(|axis| along(axis).fold(i64::MIN, i64::max));
        assert_eq!(node.corners(), (&least[..], &most[..]));
        (points, depth)
    }

    #[test]
    fn changes_keep_corners_exact_and_the_tree_shallow_and_leave_copies_alone() {
        let point = |item: u32| [i64::from(item / 3), i64::from(item * 7919 % 5)];
        let mut wanted: Points = (0..600).map(|item| (item, point(item))).collect();
        let items: Vec<u32> = wanted.keys().copied().collect();
        let points: Vec<i64> = wanted.values().flatten().copied().collect();
        let mut tree = KdTree::<u32, 4>::new(&items, &points, 2, Some(1));
        let copy = (tree.clone(), wanted.clone());
        for step in 0..6000 {
            if step < 3000 {
                tree.insert(600 + step, &point(600 + step));
                wanted.insert(600 + step, point(600 + step));
            }
            if let Some((item, coordinates)) = (step % 5 == 0 || step >= 3000).then(|| wanted.pop_first()).flatten() {
                assert!(!tree.remove(&|other| *other == item, &[coordinates[0], 9]));
                assert!(tree.remove(&|other| *other == item, &coordinates));
            }
            if step % 97 == 0 {
                let (points, depth) = checked(&tree.root());
                assert_eq!(points, wanted);
                assert!(depth <= 16, "{depth}");
            }
        }
        assert!(tree.is_empty());
        assert_eq!(checked(&copy.0.root()).0, copy.1);
    }
}
