//! The subscriptions of a quiet class or group as a k-d tree, and the part of them that gets a result.

use super::classes::{QuietId, axes};
use crate::collections::kd_subsets::KdSubset;
use crate::collections::kd_tree::{Corners, KdTree};
use crate::collections::persistent::SharedMap;
use crate::collections::point_sets::PointSet;
use crate::plan::absences::member_tree::Point;
use crate::plan::population::Population;
use crate::plan::query::SubscriptionId;
use crate::plan::subscription::Subscription;
use std::ops::RangeInclusive;
use std::sync::{Arc, OnceLock};

const LEAF_SIZE: usize = 8;

pub(crate) type QuietTree = KdTree<SubscriptionId, LEAF_SIZE>;
pub(crate) type MemberSubset<'t> = KdSubset<'t, SubscriptionId, LEAF_SIZE>;

#[derive(Clone, Debug, Default)]
pub(super) struct Members {
    pub(super) ids: SharedMap<SubscriptionId, ()>,
    /// Built for the first result, and then updated like the indexes of a source.
    tree: OnceLock<Arc<QuietTree>>,
}

impl Members {
    /// There must be a member.
    pub(super) fn tree(
        &self,
        population: &Population,
        point_of: fn(&Population, &Subscription) -> Point,
    ) -> &QuietTree {
        self.tree.get_or_init(|| {
            let items: Vec<SubscriptionId> = self.ids.keys().copied().collect();
            let points: Vec<i64> =
                items.iter().flat_map(|number| point_of(population, &population.subscriptions[*number])).collect();
            Arc::new(QuietTree::new(&items, &points, points.len() / items.len(), Some(axes::VERSION)))
        })
    }

    pub(super) fn discard_tree(&mut self) {
        self.tree.take();
    }

    /// Adds or removes a member. Without its `point`, the tree is built again on its next use.
    pub(super) fn count(&mut self, number: SubscriptionId, point: Option<Point>, is_added: bool) {
        if is_added {
            self.ids.insert_mut(number, ());
        } else {
            self.ids.remove_mut(&number);
        }
        if let Some((mut built, point)) = self.tree.take().zip(point) {
            let tree = Arc::make_mut(&mut built);
            if is_added {
                tree.insert(number, &point);
            } else {
                tree.remove(&|other| *other == number, &point);
            }
            self.tree = built.into();
        }
    }
}

/// The members that were registered in these versions.
pub(crate) fn of_versions(versions: &RangeInclusive<u64>) -> PointSet {
    let [first, last] = [versions.start(), versions.end()].map(|end| i64::try_from(*end).unwrap_or(i64::MAX));
    PointSet::range(axes::VERSION, first..=last)
}

/// The members of a quiet group that get a result, whether or not their quiet periods suppress it.
///
/// `points` is exact only for the members that the group had at the time. An audience still stays valid through all
/// edits, because any later member has a version above `last_version`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Audience {
    pub(crate) last_version: i64,
    pub(crate) points: PointSet,
}

impl Audience {
    /// Returns the members in `points` that have these versions, or `None` if there obviously are none.
    pub(crate) fn new(members: &QuietTree, versions: RangeInclusive<u64>, points: &PointSet) -> Option<Audience> {
        let (min, max) = members.corners();
        let last_version = i64::try_from(*versions.end()).unwrap_or(i64::MAX).min(max[axes::VERSION]);
        (min[axes::VERSION] <= last_version).then_some(())?;
        let parts = [points, &of_versions(&(*versions.start()..=u64::MAX))];
        let points = PointSet::intersection(parts.map(|part| part.simplified(members.corners())));
        (points.decide(members.corners()) != Some(false)).then_some(Audience { last_version, points })
    }

    /// See [`PointSet::decide`].
    pub(crate) fn decide(&self, corners: Corners<'_>) -> Option<bool> {
        self.decide_within(axes::VERSION, i64::MIN..=i64::MAX, corners)
    }

    /// Like [`Self::decide`], for the part of the audience that lies in a range of one axis.
    pub(crate) fn decide_within(
        &self,
        axis: usize,
        range: RangeInclusive<i64>,
        (min, max): Corners<'_>,
    ) -> Option<bool> {
        if self.last_version < min[axes::VERSION] || max[axis] < *range.start() || *range.end() < min[axis] {
            return Some(false);
        }
        let is_inside =
            max[axes::VERSION] <= self.last_version && range.contains(&min[axis]) && range.contains(&max[axis]);
        self.points.decide((min, max)).filter(|has_all| is_inside || !has_all)
    }

    pub(crate) fn contains(&self, point: &[i64]) -> bool {
        self.decide((point, point)) == Some(true)
    }

    /// See [`PointSet::includes`].
    pub(crate) fn includes(&self, other: &Audience) -> bool {
        other.last_version <= self.last_version && self.points.includes(&other.points)
    }

    /// Finds the members in the tree of the group, and adds the work to `cost`.
    pub(crate) fn members<'t>(&self, tree: &'t QuietTree, cost: &mut u64) -> MemberSubset<'t> {
        let mut members = MemberSubset::all(tree);
        members.remove(&mut |corners| {
            *cost += 1;
            self.decide(corners).map(|has_all| !has_all)
        });
        members
    }
}

/// A result for an audience in a quiet group.
#[derive(Clone, Copy)]
pub(crate) struct GroupResult<'r> {
    pub(crate) group: QuietId,
    pub(crate) members: &'r QuietTree,
    /// The keys of the quiet period, as one verbatim value.
    pub(crate) values: &'r str,
    pub(crate) time: i64,
    pub(crate) audience: &'r Audience,
}

impl GroupResult<'_> {
    /// Whether each member of the audience passes `test`. Stops at the first that fails.
    pub(crate) fn all_members(self, mut test: impl FnMut(SubscriptionId) -> bool) -> bool {
        let mut may_overlap = |corners: Corners<'_>| self.audience.decide(corners) != Some(false);
        !MemberSubset::all(self.members).search(&mut may_overlap, &mut |member, _| !test(member))
    }
}
