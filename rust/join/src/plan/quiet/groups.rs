//! A *quiet group*: subscriptions with `QUIET` that build the same notification from a result, apart from its id.
//!
//! Its members differ in their periods and versions and, if they have one block, in the thresholds on its root. Each
//! is a point in a `MemberTree`. A result is a point too, which reaches the members that get it. So a result notifies
//! the members that it reaches and that no earlier result reaches, as for the replies to an absence.

use super::constructors::cannot_fail;
use crate::collections::kd_tree::Corners;
use crate::collections::persistent::{IdList, SharedMap, add_sorted, remove_sorted};
use crate::plan::absences::member_tree::{MemberTree, Point, VERSION_AXIS, WINDOW_AXIS, reaches};
use crate::plan::parts::{Parts, QueryId, Reading, SourceId};
use crate::plan::patterns::bounds::{Bound, BoundIndex, Dimension, Measures};
use crate::plan::population::Population;
use crate::plan::query::{QueryKey, SubscriptionId};
use crate::plan::streams::stream_sets::StreamSetId;
use crate::plan::subscription::{ResultTemplate, Subscription};
use sardonyx_query::syntax::xquery::ast::Expr;
use std::ops::RangeInclusive;
use std::sync::{Arc, OnceLock};

/// An id is not reused, so the state needs no other name for a group.
pub(crate) type QuietGroupId = u32;

/// The axes before this are the complement of the period, the version, and the complement of the version.
const FIRST_THRESHOLD_AXIS: usize = 3;

impl QueryKey {
    /// Whether the query is matched through its quiet groups, together with queries that have other thresholds.
    pub(crate) fn is_matched_by_group(&self, parts: &Parts) -> bool {
        let is_on_root = |bound: &Bound| {
            parts.pattern_nodes[parts.operands[bound.dimension.operand].pattern_node].key.parent.is_none()
        };
        let is_single_block = self.left.is_none() && self.total.is_none();
        self.quiet.is_some() && is_single_block && !self.bounds.is_empty() && self.bounds.iter().all(is_on_root)
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct GroupKey {
    /// The bounds of `dimensions` are zero.
    query: QueryKey,
    /// The thresholds in which members differ, in the order of the text.
    dimensions: Vec<Dimension>,
    constructor: Option<(Expr, Box<[u16]>)>,
    /// The `Debug` output of the labels of a total.
    total: String,
    key_positions: Box<[u32]>,
    publishes: bool,
}

/// A group is never empty.
#[derive(Clone, Debug)]
pub(crate) struct QuietGroup {
    key: Arc<GroupKey>,
    pub(crate) stream_set: StreamSetId,
    has_fallible_constructor: bool,
    members: SharedMap<SubscriptionId, ()>,
    /// Built for the first result, and then updated like the indexes of a source.
    tree: OnceLock<Arc<MemberTree<SubscriptionId>>>,
}

impl QuietGroup {
    pub(crate) fn members(&self) -> impl Iterator<Item = SubscriptionId> {
        self.members.keys().copied()
    }

    pub(crate) fn member_count(&self) -> usize {
        self.members.size()
    }

    pub(crate) fn width(&self) -> usize {
        FIRST_THRESHOLD_AXIS + self.key.dimensions.len()
    }

    /// Whether even a suppressed result must be built, because its error would be a dead letter.
    pub(crate) fn may_fail(&self, has_results: bool) -> bool {
        self.has_fallible_constructor && (has_results || self.key.publishes)
    }

    pub(crate) fn tree(&self, population: &Population) -> &MemberTree<SubscriptionId> {
        self.tree.get_or_init(|| {
            let items: Vec<SubscriptionId> = self.members().collect();
            let points = items.iter().flat_map(|number| self.point_of(population, &population.subscriptions[*number]));
            Arc::new(MemberTree::new(&items, &points.collect::<Vec<_>>(), self.width(), None))
        })
    }

    pub(crate) fn point_of(&self, population: &Population, member: &Subscription) -> Point {
        // A bucket gives the version `u64::MAX` to the subscriptions that run elsewhere.
        let since = i64::try_from(member.since).unwrap_or(i64::MAX);
        let mut point = Point::from_slice(&[!member.quiet_period, since, !since]);
        for dimension in &self.key.dimensions {
            let mut bounds = population.queries[member.last_step()].key.bounds.iter();
            point.extend(bounds.find(|bound| bound.dimension == *dimension).map(|bound| bound.min));
        }
        point
    }

    /// Returns the point of a result for these versions, or `None` if it is known to reach no member. Its coordinates
    /// are rounded down to coordinates of members, so that results for the same members tend to have the same point.
    pub(crate) fn result_point(
        &self,
        population: &Population,
        versions: RangeInclusive<u64>,
        measures: Option<&Measures>,
    ) -> Option<Point> {
        let (tree, [first, last]) = (self.tree(population), [*versions.start(), *versions.end()]);
        let version = tree.floor(VERSION_AXIS, i64::try_from(last).unwrap_or(i64::MAX))?;
        let mut point = Point::from_slice(&[i64::MAX, version, !first.cast_signed()]);
        for dimension in &self.key.dimensions {
            point.push(tree.floor(point.len(), measures?.get(*dimension)?)?);
        }
        Some(point)
    }

    /// The longest period among the members that a result reaches, or `None` if it reaches no member.
    pub(crate) fn longest_period_for(&self, population: &Population, result: &[i64]) -> Option<i64> {
        let mut longest = None;
        let may_be_longer = |(min, max): Corners<'_>| {
            let period = Some(!min[WINDOW_AXIS]);
            if reaches(result, max) {
                longest = longest.max(period);
            }
            longest < period
        };
        self.tree(population).search_where(result, &[], may_be_longer, |_, _| i64::MAX);
        longest
    }

    /// The shortest and the longest period.
    pub(crate) fn periods(&self, population: &Population) -> (i64, i64) {
        let (min, max) = self.tree(population).corners();
        (!max[WINDOW_AXIS], !min[WINDOW_AXIS])
    }
}

/// The groups with thresholds that read one source.
#[derive(Clone, Debug, Default)]
struct SourceGroups {
    ids: IdList,
    by_loosest_bounds: OnceLock<BoundIndex<QuietGroupId>>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct QuietGroups {
    ids: SharedMap<Arc<GroupKey>, QuietGroupId>,
    groups: SharedMap<QuietGroupId, QuietGroup>,
    /// The groups whose members have one query.
    by_query: SharedMap<QueryId, IdList>,
    by_source: SharedMap<SourceId, SourceGroups>,
    last_id: QuietGroupId,
}

impl QuietGroups {
    pub(crate) fn get(&self, id: QuietGroupId) -> Option<&QuietGroup> {
        self.groups.get(&id)
    }

    pub(crate) fn ids(&self) -> impl Iterator<Item = QuietGroupId> {
        self.groups.keys().copied()
    }

    /// The groups that get the results of a query, unless it [is matched by group](QueryKey::is_matched_by_group).
    pub(crate) fn of_query(&self, query: QueryId) -> &[QuietGroupId] {
        self.by_query.get(&query).map_or(&[], |ids| ids)
    }

    /// Discards the trees, after the versions of subscriptions have changed.
    pub(crate) fn forget_versions(&mut self) {
        for id in self.ids.values() {
            self.groups.get_mut(id).into_iter().for_each(|group| _ = group.tree.take());
        }
    }

    /// Lists a group under its query or source, or removes it there.
    fn list(&mut self, id: QuietGroupId, key: &GroupKey, query: QueryId, is_listed: bool) {
        let source = key.query.right;
        let known = if key.dimensions.is_empty() {
            self.by_query.get(&query)
        } else {
            self.by_source.get(&source).map(|groups| &groups.ids)
        };
        let mut ids = known.cloned().unwrap_or_default();
        if is_listed {
            add_sorted(&mut ids, id)
        } else {
            remove_sorted(&mut ids, id)
        }
        match (key.dimensions.is_empty(), ids.is_empty()) {
            (true, true) => _ = self.by_query.remove_mut(&query),
            (true, false) => self.by_query.insert_mut(query, ids),
            (false, true) => _ = self.by_source.remove_mut(&source),
            (false, false) => self.by_source.insert_mut(source, SourceGroups { ids, ..SourceGroups::default() }),
        }
    }
}

impl Population {
    /// The index of the quiet groups with thresholds on a source, by their loosest bounds.
    pub(crate) fn quiet_readers(&self, source: SourceId) -> Option<&BoundIndex<QuietGroupId>> {
        let listed = self.quiet_groups.by_source.get(&source)?;
        let entry = |id: &QuietGroupId| {
            let group = &self.quiet_groups.groups[id];
            let loosest = group.key.dimensions.iter().zip(&group.tree(self).corners().0[FIRST_THRESHOLD_AXIS..]);
            let mut bounds: Vec<Bound> = loosest.map(|(&dimension, &min)| Bound { dimension, min }).collect();
            bounds.sort_unstable();
            (*id, 0, bounds.into_iter())
        };
        Some(listed.by_loosest_bounds.get_or_init(|| BoundIndex::new(listed.ids.iter().map(entry))))
    }

    /// Finds or creates the group for a new subscription with `QUIET`, whose constructor has this `body`.
    pub(crate) fn find_quiet_group(&mut self, subscription: &Subscription, body: Option<Expr>) -> QuietGroupId {
        let step = &self.queries[subscription.last_step()];
        let (mut query, mut dimensions) = (step.key.clone(), Vec::new());
        if query.is_matched_by_group(&self.parts) {
            query.bounds.iter_mut().for_each(|bound| bound.min = 0);
            dimensions.extend(query.bounds.iter().map(|bound| bound.dimension));
            dimensions.sort_by_key(|dimension| match self.parts.operands[dimension.operand].reading {
                Reading::Measure(number) => Some(number),
                _ => None,
            });
        }
        let constructor = match &subscription.template {
            ResultTemplate::Constructed { blocks, .. } => body.map(|body| (body, blocks.clone())),
            ResultTemplate::Roots => None,
        };
        let (total, key_positions) = (format!("{:?}", subscription.total), subscription.key_positions.clone());
        let publishes = subscription.publish.is_some();
        let key = Arc::new(GroupKey { query, dimensions, constructor, total, key_positions, publishes });
        if let Some(id) = self.quiet_groups.ids.get(&key) {
            return *id;
        }
        let group = QuietGroup {
            key: key.clone(),
            stream_set: step.stream_set,
            has_fallible_constructor: key
                .constructor
                .as_ref()
                .is_some_and(|(body, _)| !cannot_fail(self, subscription, body)),
            members: SharedMap::default(),
            tree: OnceLock::new(),
        };
        let QuietGroups { ids, groups, last_id, .. } = &mut self.quiet_groups;
        *last_id = last_id.wrapping_add(1);
        ids.insert_mut(key, *last_id);
        groups.insert_mut(*last_id, group);
        *last_id
    }

    /// Adds a subscription to its quiet group, if it has one, or removes it. The subscription must be in the population.
    pub(crate) fn count_quiet_member(&mut self, number: SubscriptionId, is_added: bool) {
        let subscription = &self.subscriptions[number];
        let Some(id) = subscription.quiet_group else { return };
        let (point, updates) =
            (self.quiet_groups.groups[&id].point_of(self, subscription), self.edit_count < self.update_limit());
        let Some(group) = self.quiet_groups.groups.get_mut(&id) else { return };
        if is_added {
            group.members.insert_mut(number, ())
        } else {
            _ = group.members.remove_mut(&number)
        }
        if let Some(mut built) = group.tree.take().filter(|_| updates) {
            let tree = Arc::make_mut(&mut built);
            if is_added {
                tree.insert(number, &point)
            } else {
                _ = tree.remove(&|other| *other == number, &point)
            }
            group.tree = built.into();
        }
        let (key, is_empty) = (group.key.clone(), group.members.is_empty());
        self.quiet_groups.list(id, &key, subscription.last_step(), !is_empty);
        if is_empty {
            self.quiet_groups.ids.remove_mut(&key);
            self.quiet_groups.groups.remove_mut(&id);
        }
    }
}
