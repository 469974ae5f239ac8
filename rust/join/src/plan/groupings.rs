//! The totals of a population by what they add up. Those that differ only in windows and thresholds share their series.

use super::amount::Amount;
use super::having::Columns;
use super::having_tree::{Entry, HavingTree};
use super::names::{Name, Names};
use super::parts::{OperandId, QueryId, Reading, SourceId};
use super::population::Population;
use super::query::{Query, Subscription, Test, Total};
use super::shared::{Numbers, add_sorted, remove_sorted};
use super::stream_sets::StreamSetId;
use super::threshold_tree::{BlockBounds, Condition, NO_BOUNDS, Thresholds};
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use sardonyx_query::syntax::xscl::ast::Aggregate;
use smallvec::SmallVec;
use std::sync::Arc;

/// What totals add up, and by which keys.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct GroupingKey {
    pub(crate) source: SourceId,
    pub(crate) keys: SmallVec<[OperandId; 2]>,
    /// [`Aggregate::Count`] if there are columns.
    pub(crate) aggregate: Aggregate,
    pub(crate) value: Option<OperandId>,
    /// Those of totals with a [`Having`](super::having::Having).
    pub(crate) columns: Option<Arc<Columns>>,
}

impl GroupingKey {
    pub(crate) fn new(source: SourceId, total: &Total) -> GroupingKey {
        let (aggregate, value, columns) = match &total.test {
            Test::Rises { aggregate, value, .. } => (*aggregate, *value, None),
            Test::Holds(having) => (Aggregate::Count, None, Some(having.columns.clone())),
        };
        GroupingKey { source, keys: SmallVec::from_slice(&total.keys), aggregate, value, columns }
    }

    /// The columns after the first, each with what it adds up.
    pub(crate) fn further_columns(&self) -> &[(Aggregate, OperandId)] {
        self.columns.as_ref().map_or(&[], |columns| &columns.values)
    }

    /// All columns, each with what it adds up, and of which operand.
    pub(crate) fn all_columns(&self) -> impl Iterator<Item = (Aggregate, Option<OperandId>)> {
        let further = self.further_columns().iter().map(|(kind, operand)| (*kind, Some(*operand)));
        [(self.aggregate, self.value)].into_iter().chain(further)
    }

    /// The keys, then the values.
    pub(crate) fn operands(&self) -> impl Iterator<Item = OperandId> {
        self.keys.iter().copied().chain(self.value).chain(self.further_columns().iter().map(|(_, operand)| *operand))
    }

    /// The operand with the highest number, which tends to be the least shared.
    fn newest_operand(&self) -> OperandId {
        self.operands().max().unwrap_or_default()
    }
}

/// The totals that share their series.
#[derive(Clone, Debug)]
pub(crate) struct Grouping {
    pub(crate) key: GroupingKey,
    /// Sorted; there is at least one.
    pub(crate) queries: Numbers,
    pub(crate) thresholds: Thresholds,
    /// If the key has columns, this is searched in place of the thresholds.
    pub(crate) havings: Option<HavingTree>,
    pub(crate) stream_set: StreamSetId,
}

impl Grouping {
    /// One of the queries. All of them need the same pattern nodes, and give out the same.
    pub(crate) fn query<'p>(&self, population: &'p Population) -> &'p Query {
        &population.queries()[self.queries[0]]
    }

    /// How far back from a due time its totals read a series.
    pub(crate) fn history(&self) -> i64 {
        let window = self.thresholds.longest_window();
        if self.havings.is_some() { window.saturating_mul(2) } else { window }
    }

    /// Whether the block of its totals has thresholds.
    pub(crate) fn has_bounds(&self) -> bool {
        self.thresholds.base.root().bounds.1 != NO_BOUNDS
    }

    /// The name that the grouping has in every population.
    pub(crate) fn name(&self, population: &Population) -> Name {
        Names::new(population).series(self.query(population).key.total.as_deref().expect("the query of a total"))
    }

    /// The subscriptions of all the queries.
    pub(crate) fn subscriptions<'p>(&self, population: &'p Population) -> impl Iterator<Item = &'p Subscription> {
        let numbers = self.queries.iter().flat_map(|id| &population.queries()[*id].subscriptions);
        numbers.map(|number| &population.subscriptions()[*number])
    }
}

/// The bounds of a total's block.
pub(crate) fn block_bounds(population: &Population, query: &Query) -> BlockBounds {
    let mut bounds = NO_BOUNDS;
    for bound in &query.key.bounds {
        if let Reading::Measure(number) = population.parts().operands[bound.dimension.operand].reading {
            bounds[number as usize] = bound.least;
        }
    }
    bounds
}

fn condition(population: &Population, query: &Query, total: &Total, since: u64) -> Condition {
    let (least, having) = match &total.test {
        Test::Rises { threshold, is_strict, .. } => (Amount::least_above(threshold, *is_strict), 0),
        Test::Holds(having) => (Amount::ZERO, having.digest),
    };
    Condition { window: query.key.window, since, least, bounds: block_bounds(population, query), having }
}

/// The entry of a condition in a [`HavingTree`], if its query has one.
fn tree_entry(population: &Population, (condition, query): (Condition, QueryId)) -> Option<Entry> {
    Some(Entry { condition, query, having: population.queries()[query].key.having()?.clone() })
}

/// The groupings that read one source, by their newest operands.
#[derive(Clone, Debug)]
pub(crate) struct Groupings(HashMap<OperandId, Vec<Arc<Grouping>>, FixedState>);

impl Groupings {
    fn new(population: &Population, source: SourceId) -> Groupings {
        let mut all: HashMap<GroupingKey, Vec<(Condition, QueryId)>, FixedState> = HashMap::default();
        for id in &population.parts().sources[source].totals {
            let query = &population.queries()[*id];
            let Some(total) = &query.key.total else { continue };
            let conditions = query.live_versions().map(|(since, _)| condition(population, query, total, since));
            all.entry(GroupingKey::new(source, total)).or_default().extend(conditions.map(|one| (one, *id)));
        }
        let mut groupings = Groupings(HashMap::default());
        for (key, conditions) in all.into_iter().filter(|(_, conditions)| !conditions.is_empty()) {
            groupings.add(population, key, conditions);
        }
        groupings
    }

    /// Adds a grouping with its conditions, which are sorted by query.
    fn add(&mut self, population: &Population, key: GroupingKey, conditions: Vec<(Condition, QueryId)>) {
        let mut queries: Numbers = conditions.iter().map(|(_, query)| *query).collect();
        queries.dedup();
        let (list, stream_set) =
            (self.0.entry(key.newest_operand()).or_default(), population.queries()[queries[0]].stream_set);
        let entries = || conditions.iter().filter_map(|own| tree_entry(population, *own)).collect();
        let havings = key.columns.is_some().then(|| HavingTree::new(entries()));
        list.push(Arc::new(Grouping { key, queries, thresholds: Thresholds::new(conditions), havings, stream_set }));
    }

    /// Follows a total that has just got or lost a version of subscriptions.
    pub(super) fn count_condition(&mut self, population: &Population, id: QueryId, since: u64, is_added: bool) {
        let query = &population.queries()[id];
        let Some(total) = &query.key.total else { return };
        let (key, entry) = (GroupingKey::new(query.key.right, total), (condition(population, query, total, since), id));
        let list = self.0.entry(key.newest_operand()).or_default();
        let Some(place) = list.iter().position(|grouping| grouping.key == key) else {
            return if is_added {
                self.add(population, key, vec![entry])
            };
        };
        let grouping = Arc::make_mut(&mut list[place]);
        let list_query = if query.live_versions().next().is_some() { add_sorted } else { remove_sorted };
        list_query(&mut grouping.queries, id);
        if !grouping.queries.is_empty() {
            if let Some((tree, entry)) = grouping.havings.as_mut().zip(tree_entry(population, entry)) {
                tree.count(entry, is_added);
            }
            return grouping.thresholds.count(entry, is_added);
        }
        list.remove(place);
        if list.is_empty() {
            self.0.remove(&key.newest_operand());
        }
    }

    /// The groupings of a source; None if no total reads it.
    pub(crate) fn of(population: &Population, id: SourceId) -> Option<&Groupings> {
        let source = population.parts().sources.get(id).filter(|source| !source.totals.is_empty())?;
        Some(source.groupings.get_or_init(|| Arc::new(Groupings::new(population, id))))
    }

    pub(crate) fn find<'p>(population: &'p Population, key: &GroupingKey) -> Option<&'p Arc<Grouping>> {
        let listed = Groupings::of(population, key.source)?.listed_under(key.newest_operand());
        listed.iter().find(|grouping| grouping.key == *key)
    }

    /// The queries that share their series with a total.
    pub(crate) fn sharing(population: &Population, query: QueryId) -> &[QueryId] {
        Groupings::of_query(population, query).map_or(&[], |grouping| &grouping.queries)
    }

    /// The grouping of a query, if that is a total.
    pub(crate) fn of_query(population: &Population, query: QueryId) -> Option<&Arc<Grouping>> {
        let key = &population.queries()[query].key;
        Groupings::find(population, &GroupingKey::new(key.right, key.total.as_deref()?))
    }

    /// Each grouping is listed under one of its operands.
    pub(crate) fn listed_under(&self, operand: OperandId) -> &[Arc<Grouping>] {
        self.0.get(&operand).map_or(&[], Vec::as_slice)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Arc<Grouping>> {
        self.0.values().flatten()
    }
}
