//! An index that finds the queries whose thresholds a tuple or a pair passes.
//!
//! Each threshold or test of a block gives the query an integer bound (`measures.rs`). A query is then a point with one
//! coordinate for its window and one for each bound. Finding the satisfied queries is a dominance search, which a k-d
//! tree answers without visiting the other queries. Totals have their own index (`plan/totals/`).

use super::measures::{Measure, Reach};
use crate::collections::kd_tree::{Corners, KdNode, KdTree};
use crate::plan::parts::OperandId;
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use smallvec::SmallVec;
use std::cell::Cell;
use std::sync::Arc;

const LEAF_SIZE: usize = 16;

/// Identifies one measure of a pair: the side of the operator, and the operand that holds the measure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct Dimension {
    pub(crate) is_left: bool,
    pub(crate) operand: OperandId,
}

impl Dimension {
    /// The gap of a pair and its bitwise complement. They sort between the operands and the conditions.
    pub(crate) const GAP: Dimension = Dimension { is_left: true, operand: (1 << 31) - 2 };
    pub(crate) const COMPLEMENTED_GAP: Dimension = Dimension { is_left: true, operand: (1 << 31) - 1 };

    /// A `WHERE` computes its measures from both tuples, so they have a `number` instead of a side and an operand.
    /// `is_left` and bit 31 only make them sort after the dimensions of all real operands.
    pub(crate) fn of_condition(number: u32) -> Dimension {
        Dimension { is_left: true, operand: (1 << 31) + number }
    }
}

/// A query's requirement that the measure of `dimension` admits `min`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct Bound {
    pub(crate) dimension: Dimension,
    pub(crate) min: i64,
}

impl Bound {
    /// Returns the bound for the measures of a single tuple, which counts as the right side.
    pub(crate) fn on_right_side(&self) -> Bound {
        Bound { dimension: Dimension { is_left: false, ..self.dimension }, ..*self }
    }
}

/// Encodes a measure as text, so that a tuple can store it like any other value.
pub(crate) fn measure_text(measure: i64) -> String {
    itoa::Buffer::new().format(measure).to_owned()
}

/// The measures of a tuple or pair, sorted by dimension. If a variable binds several nodes, their measures are united.
#[derive(Clone, Debug, Default)]
pub(crate) struct Measures(pub(crate) SmallVec<(Dimension, Measure), 8>);

impl Measures {
    /// Adds the measures for a range of gaps, after the measures of the blocks.
    pub(crate) fn add_gaps(&mut self, min_gap: i64, max_gap: i64) {
        self.0
            .extend([(Dimension::GAP, Measure::UpTo(max_gap)), (Dimension::COMPLEMENTED_GAP, Measure::UpTo(!min_gap))]);
    }

    /// Replaces the measures of a `WHERE` condition, and keeps those of the blocks.
    pub(crate) fn set_condition(&mut self, measures: impl Iterator<Item = i64>) {
        self.0.truncate(self.0.partition_point(|(dimension, _)| *dimension < Dimension::of_condition(0)));
        self.0.extend((0..).map(Dimension::of_condition).zip(measures.map(Measure::UpTo)));
    }

    /// Widens each set to all bounds up to its limit.
    pub(crate) fn limits(&self) -> Measures {
        Measures(self.0.iter().map(|(dimension, measure)| (*dimension, Measure::UpTo(measure.limit()))).collect())
    }

    pub(crate) fn reach(&self, bounds: &[Bound]) -> bool {
        bounds.iter().all(|bound| self.get(bound.dimension).is_some_and(|measure| measure.admits(bound.min)))
    }

    pub(crate) fn get(&self, dimension: Dimension) -> Option<&Measure> {
        self.0.binary_search_by_key(&dimension, |(stored, _)| *stored).ok().map(|at| &self.0[at].1)
    }
}

/// A set of items, usually queries, that each have a window and at least one bound.
///
/// Bounds must be sorted by dimension. Items with the same dimensions share a tree. Clones share the trees, so that
/// registration can update a clone while documents are joined with the original.
#[derive(Clone, Debug)]
pub(crate) struct BoundIndex<T> {
    /// The trees, listed under their first dimension.
    trees: HashMap<Dimension, Vec<Arc<BoundTree<T>>>, FixedState>,
    bytes: usize,
    pub(crate) max_window: i64,
}

/// The items whose bounds have the same dimensions. A point is `!window`, followed by the bounds.
#[derive(Clone, Debug)]
struct BoundTree<T> {
    dimensions: Dimensions,
    points: KdTree<T, LEAF_SIZE>,
}

type Dimensions = SmallVec<Dimension, 4>;

impl<T> Default for BoundIndex<T> {
    fn default() -> BoundIndex<T> {
        BoundIndex { trees: HashMap::default(), bytes: 0, max_window: i64::MIN }
    }
}

fn point_of(window: i64, bounds: impl Iterator<Item = Bound>) -> (Dimensions, SmallVec<i64, 8>) {
    // The bitwise complement reverses the order, so that a smaller coordinate is easier to satisfy on every axis.
    let mut point = (Dimensions::new(), smallvec::from_elem(!window, 1));
    point.extend(bounds.map(|bound| (bound.dimension, bound.min)));
    point
}

impl<T: Copy> BoundIndex<T> {
    /// Builds the index from triples of item, window and bounds.
    pub(crate) fn new<B: Iterator<Item = Bound>>(entries: impl IntoIterator<Item = (T, i64, B)>) -> BoundIndex<T> {
        let mut tree_positions: HashMap<Dimensions, usize, FixedState> = HashMap::default();
        let (mut index, mut trees) = (BoundIndex::default(), Vec::new());
        for (item, window, bounds) in entries {
            let (dimensions, point) = point_of(window, bounds);
            let number = *tree_positions.entry(dimensions).or_insert_with_key(|dimensions| {
                trees.push((dimensions.clone(), Vec::new(), Vec::new()));
                trees.len() - 1
            });
            trees[number].1.push(item);
            trees[number].2.extend(point);
            index.max_window = index.max_window.max(window);
        }
        trees.into_iter().for_each(|(dimensions, items, points)| index.add_tree(dimensions, &items, &points));
        index
    }

    fn add_tree(&mut self, dimensions: Dimensions, items: &[T], points: &[i64]) {
        let points = KdTree::new(items, points, 1 + dimensions.len(), None);
        self.bytes += points.memory_bytes();
        self.trees.entry(dimensions[0]).or_default().push(Arc::new(BoundTree { dimensions, points }));
    }

    /// Applies `change` to the tree for `dimensions`, and drops that tree if it becomes empty. Returns `None` if there
    /// is no such tree.
    fn edit_tree<R>(
        &mut self,
        dimensions: &Dimensions,
        change: impl FnOnce(&mut KdTree<T, LEAF_SIZE>) -> R,
    ) -> Option<R> {
        let trees = self.trees.get_mut(&dimensions[0])?;
        let position = trees.iter().position(|tree| tree.dimensions == *dimensions)?;
        let points = &mut Arc::make_mut(&mut trees[position]).points;
        self.bytes -= points.memory_bytes();
        let result = change(points);
        if points.is_empty() {
            trees.remove(position);
            if trees.is_empty() {
                self.trees.remove(&dimensions[0]);
            }
        } else {
            self.bytes += points.memory_bytes();
        }
        Some(result)
    }

    pub(crate) fn insert(&mut self, item: T, window: i64, bounds: impl Iterator<Item = Bound>) {
        let (dimensions, point) = point_of(window, bounds);
        self.max_window = self.max_window.max(window);
        if self.edit_tree(&dimensions, |points| points.insert(item, &point)).is_none() {
            self.add_tree(dimensions, &[item], &point);
        }
    }

    /// Removes one matching item with this window and these bounds. Returns whether there was such an item.
    pub(crate) fn remove(
        &mut self,
        is_target: impl Fn(&T) -> bool,
        window: i64,
        bounds: impl Iterator<Item = Bound>,
    ) -> bool {
        let (dimensions, point) = point_of(window, bounds);
        let was_there = self.edit_tree(&dimensions, |points| points.remove(&is_target, &point)).unwrap_or(false);
        if was_there && window == self.max_window {
            // Axis 0 of the lowest corner is the complement of the longest window.
            let windows = self.trees.values().flatten().map(|tree| !tree.points.corners().0[0]);
            self.max_window = windows.fold(i64::MIN, i64::max);
        }
        was_there
    }

    pub(crate) fn any_item(&self) -> Option<T> {
        self.trees.values().flatten().next().map(|tree| tree.points.any_item())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.trees.is_empty()
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.bytes
    }

    /// Appends the items whose bounds `measures` reach, and whose window is at least `gap`. Returns the number of tree
    /// nodes visited, for the budget.
    pub(crate) fn find(&self, measures: &Measures, gap: i64, found: &mut Vec<T>) -> u64 {
        self.find_where(measures, gap, |_| true, found)
    }

    /// Like [`Self::find`], but skips the nodes and items whose corners fail `may_hold`.
    pub(crate) fn find_where(
        &self,
        measures: &Measures,
        gap: i64,
        mut may_hold: impl FnMut(Corners<'_>) -> bool,
        found: &mut Vec<T>,
    ) -> u64 {
        self.search(measures, gap, &mut may_hold, &mut |item, _| {
            found.push(item);
            gap
        })
    }

    /// Whether [`Self::find`] would find an item.
    pub(crate) fn has_any(&self, measures: &Measures, gap: i64) -> bool {
        self.has_any_where(measures, gap, |_| true)
    }

    /// Whether [`Self::find_where`] would find an item.
    pub(crate) fn has_any_where(
        &self,
        measures: &Measures,
        gap: i64,
        mut may_hold: impl FnMut(Corners<'_>) -> bool,
    ) -> bool {
        let is_found = Cell::new(false);
        self.search(measures, gap, &mut |corners| !is_found.get() && may_hold(corners), &mut |_, _| {
            is_found.set(true);
            gap
        });
        is_found.get()
    }

    /// Returns the longest window among the items whose bounds `measures` reach.
    pub(crate) fn longest_window(&self, measures: &Measures) -> Option<i64> {
        let mut longest = None;
        self.search(measures, i64::MIN, &mut |_| true, &mut |_, window| {
            longest = Some(window);
            window.saturating_add(1)
        });
        longest
    }

    /// Calls `visit` with each satisfied item and its window. `visit` returns the minimum window for the rest of the
    /// search.
    fn search(
        &self,
        measures: &Measures,
        gap: i64,
        may_hold: &mut impl FnMut(Corners<'_>) -> bool,
        visit: &mut impl FnMut(T, i64) -> i64,
    ) -> u64 {
        let (mut reach, mut visited) = (Reach { limits: smallvec::from_elem(!gap, 1), sets: Vec::new() }, 0);
        for tree in self.trees_for(measures) {
            if tree.apply(measures, &mut reach) {
                visited += descend(&tree.points.root(), &mut reach, may_hold, visit);
            }
        }
        visited
    }

    /// Whether `measures` reach the bounds of an item with any window. Adds the tree nodes that it visits to `visited`.
    pub(crate) fn is_any_reached(&self, measures: &Measures, visited: &mut u64) -> bool {
        let mut reach = Reach::everything(1);
        self.trees_for(measures)
            .any(|tree| tree.apply(measures, &mut reach) && has_point_within(&tree.points.root(), &reach, visited))
    }

    fn trees_for(&self, measures: &Measures) -> impl Iterator<Item = &Arc<BoundTree<T>>> {
        measures.0.iter().filter_map(|(dimension, _)| self.trees.get(dimension)).flatten()
    }
}

impl<T> BoundTree<T> {
    /// Puts the measures for the tree's dimensions after the first axis of `reach`. Returns false if one is missing.
    #[inline]
    fn apply(&self, measures: &Measures, reach: &mut Reach) -> bool {
        reach.limits.truncate(1);
        reach.sets.clear();
        for measure in self.dimensions.iter().map_while(|dimension| measures.get(*dimension)) {
            if let Measure::Among(set) = measure {
                reach.sets.push((reach.limits.len(), set.clone()));
            }
            reach.limits.push(measure.limit());
        }
        reach.limits.len() > self.dimensions.len()
    }
}

fn has_point_within<T: Copy>(node: &KdNode<'_, T, LEAF_SIZE>, reach: &Reach, visited: &mut u64) -> bool {
    *visited += 1;
    if !reach.may_reach(node.corners()) {
        return false;
    }
    reach.reaches_all(node.corners())
        || match node.children() {
            Some(children) => children.iter().any(|child| has_point_within(child, reach, visited)),
            None => node.entries().any(|(_, point)| reach.may_reach((point, point))),
        }
}

/// Visits the items below `node` that are within `reach`. Returns the number of nodes visited.
fn descend<T: Copy>(
    node: &KdNode<'_, T, LEAF_SIZE>,
    reach: &mut Reach,
    may_hold: &mut impl FnMut(Corners<'_>) -> bool,
    visit: &mut impl FnMut(T, i64) -> i64,
) -> u64 {
    if !reach.may_reach(node.corners()) || !may_hold(node.corners()) {
        return 1;
    }
    if let Some([low, high]) = node.children() {
        return 1 + descend(&low, reach, may_hold, visit) + descend(&high, reach, may_hold, visit);
    }
    for (item, point) in node.entries() {
        if reach.may_reach((point, point)) && may_hold((point, point)) {
            reach.limits[0] = !visit(item, !point[0]);
        }
    }
    1
}
