//! A *quiet class*: queries with `QUIET` that differ only in constants, so that an operator evaluates them together.
//! Classes serve alarms such as "a room has warmed by X degrees", where each subscriber has their own X and period. With
//! 3,000 subscribers, finding the suppressed results query by query costs about 50 times as much.
//!
//! The subscriptions of a class, its *members*, are points with one axis for each constant. They are divided into quiet
//! groups (`groups.rs`), whose points differ only in the first axis.

use super::members::{MemberSubset, Members};
use crate::collections::kd_tree::Corners;
use crate::collections::persistent::IdList;
use crate::plan::absences::member_tree::Point;
use crate::plan::conditions::{Condition, FormId, TermTable};
use crate::plan::identity::stable_names::StableNames;
use crate::plan::parts::QueryId;
use crate::plan::patterns::bounds::Dimension;
use crate::plan::population::Population;
use crate::plan::query::{Query, QueryKey, STRICTLY_LATER, SubscriptionId, Total, TotalTest};
use crate::plan::subscription::Subscription;
use crate::plan::totals::groupings::GroupingKey;
use crate::plan::totals::having::{HavingForm, Level};
use sardonyx_query::syntax::xscl::ast::OperatorKind;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Identifies a quiet class or a quiet group. A population does not reuse an id.
pub(crate) type QuietId = u32;

/// A search checks whether it has found all groups of a box only if their ids span fewer than this.
const FEW_GROUPS: QuietId = 4;

/// The axes of a member's point. They are part of the format of saved states and of segments.
pub(crate) mod axes {
    /// In the tree of a class.
    pub(crate) const GROUP: usize = 0;
    /// In the tree of a group.
    pub(crate) const PERIOD: usize = 0;
    pub(crate) const VERSION: usize = 1;
    /// The first coordinate that belongs to the query.
    pub(crate) const MIN_GAP: usize = 2;
    pub(crate) const WINDOW: usize = 3;
    /// The number of the previous step in its step group, or zero.
    pub(crate) const STEP: usize = 4;
    /// The bounds of the blocks begin here. The constants of `WHERE` or `HAVING` follow them.
    pub(crate) const FIRST_BOUND: usize = 5;
}

/// The class of a query with `QUIET`, and its coordinates from [`axes::MIN_GAP`] on.
#[derive(Debug)]
pub(crate) struct QuietPlace {
    pub(crate) class: QuietId,
    pub(crate) coordinates: Box<[i64]>,
}

#[derive(Debug, PartialEq, Eq, Hash)]
pub(super) struct ClassKey {
    /// Without its constants, its condition and its total.
    query: QueryKey,
    /// The properties of the window that decide how operators treat equal and earlier timestamps.
    window_kind: [bool; 4],
    form: Option<FormId>,
    pattern_nodes: [IdList; 2],
    total: Option<(GroupingKey, Option<HavingForm>)>,
    /// The constants after `HAVING`, if one of them fits into no coordinate.
    long_levels: Vec<Level>,
}

impl ClassKey {
    fn of(Query { key, left, right, form, .. }: &Query) -> ClassKey {
        let mut query =
            QueryKey { window: 0, min_gap: 0, named_min_gap: 0, condition: None, total: None, ..key.clone() };
        query.bounds.iter_mut().for_each(|bound| bound.min = 0);
        query.after.iter_mut().for_each(|step| (step.query, step.number) = (0, 0));
        let mut pattern_nodes = [left, right].map(|side| IdList::from(&side.nodes[..]));
        pattern_nodes.iter_mut().for_each(|nodes| nodes.sort_unstable());
        let (levels, having_form) = (levels_of(key), key.having().map(|having| having.form.clone()));
        ClassKey {
            query,
            window_kind: [
                key.min_gap == 0,
                key.min_gap == STRICTLY_LATER,
                key.look_back().is_some(),
                key.is_look_back(),
            ],
            form: *form,
            pattern_nodes,
            total: key.total.as_deref().map(|total| (GroupingKey::new(key.right, total), having_form)),
            long_levels: if levels.iter().all(|level| level.rank().is_some()) { Vec::new() } else { levels },
        }
    }
}

fn levels_of(key: &QueryKey) -> Vec<Level> {
    match key.total.as_deref() {
        Some(Total { test: TotalTest::Rising { threshold, is_strict, .. }, .. }) => {
            vec![Level::new(threshold, *is_strict)]
        }
        Some(Total { test: TotalTest::General(having), .. }) => having.levels.to_vec(),
        None => Vec::new(),
    }
}

/// A class exists as long as one of its queries does.
#[derive(Clone, Debug)]
pub(crate) struct QuietClass {
    pub(crate) id: QuietId,
    key: Arc<ClassKey>,
    /// The thresholds of the blocks, in an order that is the same in every population.
    pub(crate) dimensions: Arc<[Dimension]>,
    /// Set if the conditions are a family.
    pub(crate) terms: Option<TermTable>,
    pub(crate) query_count: usize,
    pub(super) group_count: usize,
    pub(super) members: Members,
}

impl QuietClass {
    /// Whether finding results once for each group is cheaper than finding them once for each query.
    pub(crate) fn is_worth_sharing(&self) -> bool {
        self.query_count >= 2 * self.group_count
    }

    pub(crate) fn first_condition_axis(&self) -> usize {
        axes::FIRST_BOUND + self.dimensions.len()
    }

    pub(super) fn point_of(population: &Population, member: &Subscription) -> Point {
        member_point(population, member, member.quiet_group.unwrap_or_default().into())
    }

    pub(crate) fn all_members(&self, population: &Population) -> MemberSubset<'_> {
        MemberSubset::all(self.members.tree(population, QuietClass::point_of))
    }

    fn count_query(&mut self, key: &QueryKey, is_added: bool) {
        self.query_count = if is_added { self.query_count + 1 } else { self.query_count - 1 };
        if let Some((terms, condition)) = self.terms.as_mut().zip(key.condition.as_ref()) {
            terms.count(condition, is_added);
        }
    }
}

pub(super) fn member_point(population: &Population, member: &Subscription, first_coordinate: i64) -> Point {
    // A bucket gives the version `u64::MAX` to the subscriptions that run elsewhere.
    let mut point = Point::from([first_coordinate, i64::try_from(member.since).unwrap_or(i64::MAX)]);
    point.extend_from_slice_copy(population.queries[member.last_step()].quiet_coordinates());
    point
}

impl Query {
    pub(crate) fn quiet_class(&self) -> Option<QuietId> {
        self.quiet_place.as_ref().map(|place| place.class)
    }

    pub(crate) fn quiet_coordinates(&self) -> &[i64] {
        self.quiet_place.as_ref().map_or(&[], |place| &place.coordinates)
    }
}

impl Population {
    /// Returns each group in which one of `members` passes `test`, together with the query of that member.
    pub(crate) fn find_quiet_groups(
        &self,
        members: &MemberSubset<'_>,
        mut test: impl FnMut(Corners<'_>) -> bool,
    ) -> BTreeMap<QuietId, QueryId> {
        let found = RefCell::new(BTreeMap::new());
        let mut may_be_new = |corners: Corners<'_>| {
            let mut ids = corners.0[axes::GROUP] as QuietId..=corners.1[axes::GROUP] as QuietId;
            (ids.end() - ids.start() >= FEW_GROUPS || ids.any(|id| !found.borrow().contains_key(&id))) && test(corners)
        };
        members.search(&mut may_be_new, &mut |member: SubscriptionId, point| {
            found.borrow_mut().insert(point[axes::GROUP] as QuietId, self.subscriptions[member].last_step());
            false
        });
        found.into_inner()
    }

    fn sorted_dimensions(&self, key: &QueryKey) -> Arc<[Dimension]> {
        let mut names = StableNames::new(self);
        let mut dimensions: Vec<_> = key.bounds.iter().map(|bound| bound.dimension).collect();
        dimensions.sort_by_cached_key(|dimension| {
            let operand = &self.parts.operands[dimension.operand];
            let parent = self.parts.pattern_nodes[operand.pattern_node].key.parent;
            let number = operand.reading.measure_number();
            (dimension.is_left, parent.map(|_| names.pattern_node(operand.pattern_node)), number)
        });
        dimensions.into()
    }

    /// Adds a new query to its class. Returns `None` if it has no `QUIET`.
    pub(crate) fn enter_quiet_class(&mut self, query: &Query) -> Option<Arc<QuietPlace>> {
        let key = &query.key;
        let class_key = key.quiet.is_some().then(|| Arc::new(ClassKey::of(query)))?;
        let id = self.quiet_groups.class_ids.get(&class_key).copied().unwrap_or_else(|| {
            let id = self.quiet_groups.new_id();
            let class = QuietClass {
                id,
                key: class_key.clone(),
                dimensions: self.sorted_dimensions(key),
                terms: key.condition.as_ref().and_then(TermTable::for_family_of),
                query_count: 0,
                group_count: 0,
                members: Members::default(),
            };
            self.quiet_groups.class_ids.insert_mut(class_key, id);
            self.quiet_groups.classes.insert_mut(id, class);
            id
        });
        let class = self.quiet_groups.classes.get_mut(&id)?;
        class.count_query(key, true);
        let min_gap = if key.kind == OperatorKind::Join && key.left.is_some() { -key.window } else { key.min_gap };
        let mut coordinates = vec![min_gap, key.window, key.after.map_or(0, |step| step.number.into())];
        for dimension in class.dimensions.iter() {
            coordinates.extend(key.bounds.iter().find(|bound| bound.dimension == *dimension).map(|bound| bound.min));
        }
        coordinates.extend(key.condition.iter().flat_map(Condition::coordinates));
        coordinates.extend(levels_of(key).iter().map(|level| level.rank().unwrap_or(0)));
        Some(Arc::new(QuietPlace { class: id, coordinates: coordinates.into() }))
    }

    pub(crate) fn leave_quiet_class(&mut self, query: &Query) {
        let Some(class) = query.quiet_class().and_then(|id| self.quiet_groups.classes.get_mut(&id)) else { return };
        class.count_query(&query.key, false);
        if class.query_count == 0 {
            let id = class.id;
            self.quiet_groups.class_ids.remove_mut(&class.key);
            self.quiet_groups.classes.remove_mut(&id);
        }
    }
}
