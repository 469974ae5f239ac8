//! The totals of a population by what they add up. Those that differ only in window and threshold share their series.

use super::amount::Amount;
use super::names::{Name, Names};
use super::parts::{OperandId, QueryId, SourceId};
use super::population::Population;
use super::query::{Query, Subscription, Total};
use super::stream_sets::StreamSetId;
use super::threshold_tree::{Condition, Thresholds};
use crate::xscl::ast::Aggregate;
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use smallvec::SmallVec;
use std::sync::Arc;

/// What totals add up, and by which keys.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct GroupingKey {
    pub(crate) source: SourceId,
    pub(crate) keys: SmallVec<[OperandId; 2]>,
    pub(crate) aggregate: Aggregate,
    pub(crate) value: Option<OperandId>,
}

impl GroupingKey {
    pub(crate) fn new(source: SourceId, total: &Total) -> GroupingKey {
        GroupingKey { source, keys: SmallVec::from_slice(&total.keys), aggregate: total.aggregate, value: total.value }
    }

    /// The keys, then the value.
    pub(crate) fn operands(&self) -> impl Iterator<Item = OperandId> {
        self.keys.iter().copied().chain(self.value)
    }

    /// The operand with the highest number, which tends to be the least shared.
    fn newest_operand(&self) -> OperandId {
        self.operands().max().unwrap_or_default()
    }
}

/// The totals that share their series.
#[derive(Debug)]
pub(crate) struct Grouping {
    pub(crate) key: GroupingKey,
    /// Sorted; there is at least one.
    pub(crate) queries: Vec<QueryId>,
    pub(crate) thresholds: Thresholds,
    pub(crate) stream_set: StreamSetId,
}

impl Grouping {
    /// One of the queries. All of them need the same pattern nodes, and give out the same.
    pub(crate) fn query<'p>(&self, population: &'p Population) -> &'p Query {
        &population.queries()[self.queries[0]]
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

/// The groupings that read one source, by their newest operands.
#[derive(Debug)]
pub(crate) struct Groupings(HashMap<OperandId, Vec<Arc<Grouping>>, FixedState>);

impl Groupings {
    fn new(population: &Population, source: SourceId) -> Groupings {
        let mut all: HashMap<GroupingKey, Vec<(Condition, QueryId)>, FixedState> = HashMap::default();
        for id in &population.parts().sources[source].totals {
            let query = &population.queries()[*id];
            let Some(total) = &query.key.total else { continue };
            let (window, least) = (query.key.window, Amount::least_above(&total.threshold, total.is_strict));
            let versions = query.subscriptions.iter().map(|number| population.subscriptions()[*number].since);
            // In a bucket, the subscriptions that run elsewhere have the largest version.
            let conditions = versions.filter(|since| *since < u64::MAX).map(|since| Condition { window, since, least });
            all.entry(GroupingKey::new(source, total)).or_default().extend(conditions.map(|one| (one, *id)));
        }
        let mut groupings = Groupings(HashMap::default());
        for (key, conditions) in all.into_iter().filter(|(_, conditions)| !conditions.is_empty()) {
            let mut queries: Vec<QueryId> = conditions.iter().map(|(_, query)| *query).collect();
            queries.dedup();
            let list = groupings.0.entry(key.newest_operand()).or_default();
            let stream_set = population.queries()[queries[0]].stream_set;
            list.push(Arc::new(Grouping { key, queries, thresholds: Thresholds::new(conditions), stream_set }));
        }
        groupings
    }

    /// The groupings of a source; None if no total reads it. They are made when they are first needed after a change.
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
