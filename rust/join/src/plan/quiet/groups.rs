//! A *quiet group*: members of a quiet class that build the same notification from a result, apart from its id.
//!
//! The members differ in periods, versions and constants. A result notifies the members of its audience that are in the
//! audience of no earlier result within their period.

use super::classes::{ClassKey, QuietClass, QuietId, axes, member_point};
use super::constructors::cannot_fail;
use super::members::{Audience, MemberSubset, Members, QuietTree};
use crate::collections::persistent::{IdList, SharedMap, add_sorted, remove_sorted};
use crate::plan::absences::member_tree::Point;
use crate::plan::conditions::Coordinates;
use crate::plan::parts::{Parts, QueryId, SourceId};
use crate::plan::patterns::bounds::{Bound, BoundIndex};
use crate::plan::population::Population;
use crate::plan::query::{QueryKey, SubscriptionId};
use crate::plan::streams::stream_sets::{StreamSetId, update_count};
use crate::plan::subscription::{ResultTemplate, Subscription};
use sardonyx_query::syntax::xquery::ast::Expr;
use sardonyx_query::syntax::xscl::ast::OperatorKind;
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

impl QueryKey {
    /// Whether this is a single block that is found through [`Population::quiet_readers`], and not as a query.
    pub(crate) fn is_matched_by_group(&self, parts: &Parts) -> bool {
        let is_on_root = |bound: &Bound| {
            parts.pattern_nodes[parts.operands[bound.dimension.operand].pattern_node].key.parent.is_none()
        };
        let is_single_block = self.left.is_none() && self.total.is_none();
        self.quiet.is_some() && is_single_block && !self.bounds.is_empty() && self.bounds.iter().all(is_on_root)
    }

    /// The constants that all members of a group have in common. Absences with different windows are due at different times.
    fn constants_of_group(&self) -> Coordinates {
        let is_absence = self.left.is_some() && self.kind == OperatorKind::Absence;
        let mut constants: Coordinates = is_absence.then_some(self.window).into_iter().collect();
        if let Some(condition) = &self.condition {
            constants.extend(condition.variants().map(i64::from));
            // The results for different values of an equality never suppress each other, and would lengthen one timeline.
            if !is_absence {
                constants.extend(condition.required_equalities());
            }
        }
        constants
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct GroupKey {
    class: QuietId,
    constants: Coordinates,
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
    members: Members,
    /// How many members have been removed.
    pub(crate) removal_count: usize,
    /// A bit for each constant in which members have differed.
    pub(crate) varying_axes: u64,
}

impl QuietGroup {
    pub(crate) fn members(&self) -> impl Iterator<Item = SubscriptionId> {
        self.members.ids.keys().copied()
    }

    pub(crate) fn member_count(&self) -> usize {
        self.members.ids.size()
    }

    pub(crate) fn class(&self) -> QuietId {
        self.key.class
    }

    /// Whether even a suppressed result must be built, because its error would be a dead letter.
    pub(crate) fn may_fail(&self, has_results: bool) -> bool {
        self.has_fallible_constructor && (has_results || self.key.publishes)
    }

    pub(crate) fn tree(&self, population: &Population) -> &QuietTree {
        self.members.tree(population, QuietGroup::point_of)
    }

    pub(crate) fn point_of(population: &Population, member: &Subscription) -> Point {
        member_point(population, member, member.quiet_period)
    }

    /// The longest period in an audience, or `None` if it has no member.
    pub(crate) fn longest_period_for(&self, population: &Population, audience: &Audience) -> Option<i64> {
        let mut longest = None;
        MemberSubset::all(self.tree(population)).any(|corners| {
            let (period, has_all) = (Some(corners.1[axes::PERIOD]), audience.decide(corners));
            if has_all == Some(true) {
                longest = longest.max(period);
            }
            has_all.is_none() && longest < period
        });
        longest
    }

    /// The shortest and the longest period.
    pub(crate) fn periods(&self, population: &Population) -> (i64, i64) {
        let (min, max) = self.tree(population).corners();
        (min[axes::PERIOD], max[axes::PERIOD])
    }
}

/// Returns a bit for each window, threshold or constant in which the coordinates of two queries differ. A coordinate that is
/// only the complement of the one before it does not count.
fn differing_constants(a: &[i64], b: &[i64]) -> u64 {
    let differs = |at: &usize| a[*at] != b[*at] && a[*at] != !a[at - 1] && axes::MIN_GAP + at != axes::STEP;
    (1..a.len().min(64)).filter(differs).map(|at| 1 << at).sum()
}

/// The groups of single blocks with thresholds that read one source.
#[derive(Clone, Debug, Default)]
struct SourceGroups {
    ids: IdList,
    by_loosest_bounds: OnceLock<BoundIndex<QuietId>>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct QuietGroups {
    ids: SharedMap<Arc<GroupKey>, QuietId>,
    groups: SharedMap<QuietId, QuietGroup>,
    pub(super) class_ids: SharedMap<Arc<ClassKey>, QuietId>,
    pub(super) classes: SharedMap<QuietId, QuietClass>,
    /// For each query, how many of its subscriptions are in each group.
    by_query: SharedMap<QueryId, BTreeMap<QuietId, u32>>,
    by_source: SharedMap<SourceId, SourceGroups>,
    last_id: QuietId,
}

impl QuietGroups {
    pub(crate) fn get(&self, id: QuietId) -> Option<&QuietGroup> {
        self.groups.get(&id)
    }

    /// Panics unless a query of the population has this class.
    pub(crate) fn class(&self, id: QuietId) -> &QuietClass {
        &self.classes[&id]
    }

    /// The ids of all groups.
    pub(crate) fn ids(&self) -> impl Iterator<Item = QuietId> {
        self.groups.keys().copied()
    }

    pub(super) fn new_id(&mut self) -> QuietId {
        self.last_id = self.last_id.wrapping_add(1);
        self.last_id
    }

    pub(crate) fn of_query(&self, query: QueryId) -> impl Iterator<Item = QuietId> {
        self.by_query.get(&query).into_iter().flat_map(|counts| counts.keys().copied())
    }

    /// Discards the trees, after the versions of subscriptions have changed.
    pub(crate) fn forget_versions(&mut self) {
        for id in self.ids.values() {
            self.groups.get_mut(id).into_iter().for_each(|group| group.members.discard_tree());
        }
        for id in self.class_ids.values() {
            self.classes.get_mut(id).into_iter().for_each(|class| class.members.discard_tree());
        }
    }

    fn count_for_query(&mut self, id: QuietId, query: QueryId, is_added: bool) {
        let Some(counts) = self.by_query.get_mut(&query) else {
            return self.by_query.insert_mut(query, [(id, 1)].into());
        };
        update_count(counts, &id, is_added);
        if counts.is_empty() {
            self.by_query.remove_mut(&query);
        }
    }

    /// Lists a group under its source or removes it there, and discards the index of that source.
    fn list_for_source(&mut self, id: QuietId, source: SourceId, is_listed: bool) {
        let mut ids = self.by_source.get(&source).map(|groups| groups.ids.clone()).unwrap_or_default();
        if is_listed {
            add_sorted(&mut ids, id)
        } else {
            remove_sorted(&mut ids, id)
        }
        if ids.is_empty() {
            self.by_source.remove_mut(&source);
        } else {
            self.by_source.insert_mut(source, SourceGroups { ids, ..SourceGroups::default() });
        }
    }
}

impl Population {
    /// The index of the quiet groups with thresholds on a source, by their loosest bounds.
    pub(crate) fn quiet_readers(&self, source: SourceId) -> Option<&BoundIndex<QuietId>> {
        let listed = self.quiet_groups.by_source.get(&source)?;
        let entry = |id: &QuietId| {
            let group = &self.quiet_groups.groups[id];
            let dimensions = self.quiet_groups.class(group.class()).dimensions.iter();
            let loosest = dimensions.zip(&group.tree(self).corners().0[axes::FIRST_BOUND..]);
            let mut bounds: Vec<Bound> = loosest.map(|(&dimension, &min)| Bound { dimension, min }).collect();
            bounds.sort_unstable();
            (*id, 0, bounds.into_iter())
        };
        Some(listed.by_loosest_bounds.get_or_init(|| BoundIndex::new(listed.ids.iter().map(entry))))
    }

    /// Finds or creates the group for a new subscription, whose constructor has this `body`. Returns `None` without `QUIET`.
    pub(crate) fn find_quiet_group(&mut self, subscription: &Subscription, body: Option<Expr>) -> Option<QuietId> {
        let step = &self.queries[subscription.last_step()];
        let (class, constants) = (step.quiet_class()?, step.key.constants_of_group());
        let constructor = match &subscription.template {
            ResultTemplate::Constructed { blocks, .. } => body.map(|body| (body, blocks.clone())),
            ResultTemplate::Roots => None,
        };
        let (total, key_positions) = (format!("{:?}", subscription.total), subscription.key_positions.clone());
        let publishes = subscription.publish.is_some();
        let key = Arc::new(GroupKey { class, constants, constructor, total, key_positions, publishes });
        if let Some(id) = self.quiet_groups.ids.get(&key) {
            return Some(*id);
        }
        let group = QuietGroup {
            key: key.clone(),
            stream_set: step.stream_set,
            has_fallible_constructor: key
                .constructor
                .as_ref()
                .is_some_and(|(body, _)| !cannot_fail(self, subscription, body)),
            members: Members::default(),
            removal_count: 0,
            varying_axes: 0,
        };
        let id = self.quiet_groups.new_id();
        self.quiet_groups.ids.insert_mut(key, id);
        self.quiet_groups.groups.insert_mut(id, group);
        self.quiet_groups.classes.get_mut(&class)?.group_count += 1;
        Some(id)
    }

    /// Adds a subscription to its quiet group, if it has one, or removes it. The subscription must be in the population.
    pub(crate) fn count_quiet_member(&mut self, number: SubscriptionId, is_added: bool) {
        let subscription = &self.subscriptions[number];
        let Some(id) = subscription.quiet_group else { return };
        let updates_trees = self.edit_count < self.update_limit();
        let [in_group, in_class] = [QuietGroup::point_of, QuietClass::point_of]
            .map(|point_of| updates_trees.then(|| point_of(self, subscription)));
        let Some(group) = self.quiet_groups.groups.get_mut(&id) else { return };
        let Some(class) = self.quiet_groups.classes.get_mut(&group.class()) else { return };
        let coordinates =
            |member: SubscriptionId| self.queries[self.subscriptions[member].last_step()].quiet_coordinates();
        let other = group.members().next().unwrap_or(number);
        group.varying_axes |= differing_constants(coordinates(number), coordinates(other));
        group.removal_count += usize::from(!is_added);
        group.members.count(number, in_group, is_added);
        class.members.count(number, in_class, is_added);
        let (key, is_empty) = (group.key.clone(), group.member_count() == 0);
        class.group_count -= usize::from(is_empty);
        self.quiet_groups.count_for_query(id, subscription.last_step(), is_added);
        let query = &self.queries[subscription.last_step()].key;
        if query.is_matched_by_group(&self.parts) {
            self.quiet_groups.list_for_source(id, query.right, !is_empty);
        }
        if is_empty {
            self.quiet_groups.ids.remove_mut(&key);
            self.quiet_groups.groups.remove_mut(&id);
        }
    }
}
