//! The bounds of queries, and an index that finds the queries whose bounds some measures reach.
//!
//! See [`thresholds`](super::thresholds) for both terms. A query is a point with a coordinate for its window and one for
//! each bound, so this is a dominance search, which a k-d tree answers without looking at the other queries.

use super::parts::OperandId;
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use smallvec::SmallVec;
use std::ops::Range;

/// Most points in a leaf of a tree.
const LEAF: usize = 16;

/// A measure of the tuple on one side of an operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Dimension {
    /// Whether it is of the tuple left of the operator.
    pub is_left: bool,
    /// The operand that reads the measure.
    pub operand: OperandId,
}

impl Dimension {
    /// The measure with this number that a condition takes of both tuples. It sorts behind the measures of operands.
    pub(crate) fn of_condition(number: u32) -> Dimension {
        Dimension { is_left: true, operand: (1 << 31) + number }
    }
}

/// What a query asks of a measure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Bound {
    /// The measure.
    pub dimension: Dimension,
    /// Its smallest value that passes.
    pub least: i64,
}

/// A measure as the value of an operand.
pub(crate) fn measure_text(measure: i64) -> String {
    itoa::Buffer::new().format(measure).to_owned()
}

/// The largest measures of one or two tuples, sorted.
#[derive(Debug, Default)]
pub(crate) struct Measures(pub(crate) SmallVec<[(Dimension, i64); 4]>);

impl Measures {
    /// Replaces the measures that a condition has taken.
    pub(crate) fn set_condition(&mut self, measures: impl Iterator<Item = i64>) {
        self.0.truncate(self.0.partition_point(|(own, _)| *own < Dimension::of_condition(0)));
        self.0.extend((0..).map(Dimension::of_condition).zip(measures));
    }

    /// Whether they reach some bounds.
    pub(crate) fn reach(&self, bounds: &[Bound]) -> bool {
        bounds.iter().all(|bound| self.get(bound.dimension).is_some_and(|measure| measure >= bound.least))
    }

    fn get(&self, dimension: Dimension) -> Option<i64> {
        self.0.binary_search_by_key(&dimension, |(own, _)| *own).ok().map(|at| self.0[at].1)
    }
}

/// Items with a window and at least one bound each.
#[derive(Debug)]
pub struct BoundIndex<T> {
    /// A tree for each list of dimensions, by the first of them.
    trees: HashMap<Dimension, Vec<Tree<T>>, FixedState>,
    bytes: usize,
}

impl<T> Default for BoundIndex<T> {
    fn default() -> BoundIndex<T> {
        BoundIndex { trees: HashMap::default(), bytes: 0 }
    }
}

impl<T: Copy> BoundIndex<T> {
    /// An index of items, each with its window and its bounds, which are sorted.
    pub(crate) fn new<B: Iterator<Item = Bound>>(entries: impl IntoIterator<Item = (T, i64, B)>) -> BoundIndex<T> {
        let mut numbers: HashMap<Vec<Dimension>, usize, FixedState> = HashMap::default();
        let (mut trees, mut dimensions, mut point) = (Vec::new(), Vec::new(), Vec::new());
        for (item, window, bounds) in entries {
            dimensions.clear();
            point.clear();
            // A longer window is reached more easily, like a smaller bound.
            point.push(!window);
            for bound in bounds {
                dimensions.push(bound.dimension);
                point.push(bound.least);
            }
            let number = numbers.get(&dimensions).copied().unwrap_or_else(|| {
                let (items, points, corners) = Default::default();
                trees.push(Tree { dimensions: dimensions.clone(), items, points, corners });
                *numbers.entry(dimensions.clone()).or_insert(trees.len() - 1)
            });
            trees[number].items.push(item);
            trees[number].points.extend(&point);
        }
        let mut index = BoundIndex::default();
        for mut tree in trees {
            tree.arrange();
            index.bytes += size_of::<Tree<T>>() + size_of_val(&tree.items[..]);
            index.bytes += size_of_val(&tree.points[..]) + size_of_val(&tree.corners[..]);
            index.trees.entry(tree.dimensions[0]).or_default().push(tree);
        }
        index
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.trees.is_empty()
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.bytes
    }

    /// Adds the items whose bounds the measures reach, and whose window is at least `gap`. Gives the nodes that it visited.
    pub(crate) fn find(&self, measures: &Measures, gap: i64, found: &mut Vec<T>) -> u64 {
        self.search(measures, gap, &mut |item, _| {
            found.push(item);
            gap
        })
    }

    /// The longest window of the items whose bounds the measures reach.
    pub(crate) fn longest_window(&self, measures: &Measures) -> Option<i64> {
        let mut longest = None;
        self.search(measures, i64::MIN, &mut |_, window| {
            longest = Some(window);
            window.saturating_add(1)
        });
        longest
    }

    /// `visit` gets an item and its window, and says which windows are wanted from then on.
    fn search(&self, measures: &Measures, gap: i64, visit: &mut impl FnMut(T, i64) -> i64) -> u64 {
        let (mut limits, mut visited) = (SmallVec::<[i64; 8]>::from_elem(!gap, 1), 0);
        for tree in measures.0.iter().filter_map(|(dimension, _)| self.trees.get(dimension)).flatten() {
            limits.truncate(1);
            limits.extend(tree.dimensions.iter().map_while(|dimension| measures.get(*dimension)));
            if limits.len() == tree.width() {
                visited += tree.search(0, 0..tree.items.len(), &mut limits, visit);
            }
        }
        visited
    }
}

/// An implicit k-d tree: node `n` has the children `2n + 1` and `2n + 2`, each with half of its points.
#[derive(Debug)]
struct Tree<T> {
    dimensions: Vec<Dimension>,
    items: Vec<T>,
    /// The coordinates of each item: the complement of its window, then its bounds.
    points: Vec<i64>,
    /// For each node, the smallest coordinates of its points.
    corners: Vec<i64>,
}

impl<T: Copy> Tree<T> {
    fn width(&self) -> usize {
        1 + self.dimensions.len()
    }

    /// Puts the items into the order of the leaves.
    fn arrange(&mut self) {
        let width = self.width();
        let mut order: Vec<u32> = (0..self.items.len() as u32).collect();
        self.corners = vec![i64::MAX; (2 * order.len().div_ceil(LEAF).next_power_of_two() - 1) * width];
        self.split(0, &mut order, 0);
        self.items = order.iter().map(|at| self.items[*at as usize]).collect();
        self.points = order.iter().flat_map(|at| &self.points[*at as usize * width..][..width]).copied().collect();
    }

    /// Builds a node of some points; the coordinates take turns in dividing them, after `last`.
    fn split(&mut self, node: usize, order: &mut [u32], last: usize) {
        let width = self.width();
        let coordinate = |points: &[i64], at: u32, axis: usize| points[at as usize * width + axis];
        if order.len() <= LEAF {
            for axis in 0..width {
                let own = order.iter().map(|at| coordinate(&self.points, *at, axis));
                self.corners[node * width + axis] = own.fold(i64::MAX, i64::min);
            }
            return;
        }
        let varies = |axis: &usize| {
            let first = coordinate(&self.points, order[0], *axis);
            order.iter().any(|at| coordinate(&self.points, *at, *axis) != first)
        };
        let axis = (1..=width).map(|turn| (last + turn) % width).find(varies).unwrap_or(last);
        let half = order.len() / 2;
        order.select_nth_unstable_by_key(half, |at| coordinate(&self.points, *at, axis));
        let (low, high) = order.split_at_mut(half);
        self.split(2 * node + 1, low, axis);
        self.split(2 * node + 2, high, axis);
        for axis in 0..width {
            let [low, high] = [1, 2].map(|child| self.corners[(2 * node + child) * width + axis]);
            self.corners[node * width + axis] = low.min(high);
        }
    }

    fn search(
        &self,
        node: usize,
        range: Range<usize>,
        limits: &mut [i64],
        visit: &mut impl FnMut(T, i64) -> i64,
    ) -> u64 {
        let width = self.width();
        let is_within = |point: &[i64], limits: &[i64]| point.iter().zip(limits).all(|(own, limit)| own <= limit);
        if !is_within(&self.corners[node * width..][..width], limits) {
            return 1;
        }
        if range.len() > LEAF {
            let middle = range.start + range.len() / 2;
            let low = self.search(2 * node + 1, range.start..middle, limits, visit);
            return 1 + low + self.search(2 * node + 2, middle..range.end, limits, visit);
        }
        for at in range {
            let point = &self.points[at * width..][..width];
            if is_within(point, limits) {
                let wanted = visit(self.items[at], !point[0]);
                limits[0] = !wanted;
            }
        }
        1
    }
}
