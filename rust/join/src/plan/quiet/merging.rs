//! Turns the equal results of many queries into a few audiences, where an operator has found them query by query.
//!
//! The bounding box of the queries is their audience if it has no other members. Otherwise they are split in halves.

use super::classes::axes;
use super::members::{Audience, QuietTree};
use crate::collections::kd_subsets::enclose;
use crate::collections::point_sets::PointSet;
use crate::plan::population::Population;
use crate::plan::query::Query;
use smallvec::SmallVec;
use std::ops::RangeInclusive;

/// The members of a group that have one query, and were registered in some versions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct QueryMembers<'p> {
    coordinates: &'p [i64],
    versions: (u64, u64),
    /// `None` until the members have been counted.
    count: Option<usize>,
}

impl<'p> QueryMembers<'p> {
    pub(crate) fn new(population: &Population, query: &'p Query, versions: RangeInclusive<u64>) -> QueryMembers<'p> {
        let count = match query.subscriptions[..] {
            [only] => Some(versions.contains(&population.subscriptions[only].since).into()),
            _ => None,
        };
        QueryMembers { coordinates: query.quiet_coordinates(), versions: versions.into_inner(), count }
    }
}

/// Returns the members in the bounding box of some queries, or `None` if there obviously are none.
pub(crate) fn enclosing_audience(tree: &QuietTree, queries: &[QueryMembers<'_>]) -> Option<Audience> {
    let width = queries.first()?.coordinates.len();
    let mut corners: SmallVec<i64, 16> = smallvec::from_elem(0, 2 * width);
    enclose(&mut corners, queries.iter().map(|query| (query.coordinates, query.coordinates)));
    let ranges = (0..width).map(|at| PointSet::range(axes::MIN_GAP + at, corners[at]..=corners[width + at]));
    let points = PointSet::intersection(ranges.map(|range| range.simplified(tree.corners())));
    let versions = queries.iter().map(|query| query.versions).reduce(|a, b| (a.0.min(b.0), a.1.max(b.1)))?;
    Audience::new(tree, versions.0..=versions.1, &points)
}

/// Returns audiences that together have exactly the members of `queries`.
pub(crate) fn merge_audiences(tree: &QuietTree, queries: &mut [QueryMembers<'_>]) -> SmallVec<Audience, 1> {
    if queries.len() > 1 {
        queries.sort_unstable();
        let mut counted = None;
        for query in queries.iter_mut() {
            // No member may count twice. Counting too few only causes another split.
            if counted >= Some((query.coordinates, query.versions.0)) {
                query.count = Some(0);
                continue;
            }
            counted = Some((query.coordinates, query.versions.1));
            query.count =
                query.count.or_else(|| Some(enclosing_audience(tree, &[*query])?.members(tree, &mut 0).count()));
        }
    }
    let mut audiences = SmallVec::new();
    add_audiences(tree, queries, 0, &mut audiences);
    audiences
}

fn add_audiences(tree: &QuietTree, queries: &mut [QueryMembers<'_>], turn: usize, found: &mut SmallVec<Audience, 1>) {
    let Some(audience) = enclosing_audience(tree, queries) else { return };
    let count: usize = queries.iter().filter_map(|query| query.count).sum();
    if queries.len() == 1 || audience.members(tree, &mut 0).count() == count {
        return found.push(audience);
    }
    let first = queries[0].coordinates;
    let varies = |axis: &usize| queries.iter().any(|query| query.coordinates[*axis] != first[*axis]);
    let axis = (turn..turn + first.len()).map(|axis| axis % first.len()).find(varies).unwrap_or(0);
    let half = queries.len() / 2;
    queries.select_nth_unstable_by_key(half, |query| (query.coordinates[axis], query.versions));
    let (low, high) = queries.split_at_mut(half);
    add_audiences(tree, low, axis + 1, found);
    add_audiences(tree, high, axis + 1, found);
}
