//! Groups the totals that can share their series.
//!
//! Totals that aggregate the same values by the same keys form a *grouping*. There are two kinds. *Rising* totals ask
//! whether one count or sum rises past a constant, and share a grouping whatever their windows and thresholds. Totals
//! with any other, *general* `HAVING` store several columns, and must have the same block or share a structure.

use super::amount::Amount;
use super::block_bounds::BlockBounds;
use super::having::Columns;
use super::having_index::{HavingEntry, HavingIndex};
use super::rising_index::{RisingIndex, TotalCondition};
use crate::collections::persistent::{IdList, SharedMap, add_sorted, remove_sorted};
use crate::plan::identity::stable_names::{StableName, StableNames};
use crate::plan::parts::{OperandId, QueryId, SourceId};
use crate::plan::patterns::measures::OMITTED;
use crate::plan::population::Population;
use crate::plan::query::{Query, Total, TotalTest};
use crate::plan::streams::stream_sets::StreamSetId;
use crate::plan::subscription::Subscription;
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use sardonyx_query::syntax::xscl::ast::Aggregate;
use smallvec::SmallVec;
use std::sync::Arc;

/// What the totals of a grouping have in common.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct GroupingKey {
    pub(crate) source: SourceId,
    pub(crate) keys: SmallVec<OperandId, 2>,
    /// The aggregate of a rising total. For a general `HAVING`, this is [`Aggregate::Count`] for the first column.
    pub(crate) aggregate: Aggregate,
    value: Option<OperandId>,
    /// Set for a general `HAVING`.
    pub(crate) columns: Option<Arc<Columns>>,
}

impl GroupingKey {
    pub(crate) fn new(source: SourceId, total: &Total) -> GroupingKey {
        let (aggregate, value, columns) = match &total.test {
            TotalTest::Rising { aggregate, value, .. } => (*aggregate, *value, None),
            TotalTest::General(having) => (Aggregate::Count, None, Some(having.columns.clone())),
        };
        GroupingKey { source, keys: SmallVec::from(&total.keys[..]), aggregate, value, columns }
    }

    fn further_columns(&self) -> &[(Aggregate, OperandId)] {
        self.columns.as_ref().map_or(&[], |columns| &columns.values)
    }

    /// Returns the aggregate and the operand of each column. A count has no operand.
    pub(crate) fn all_columns(&self) -> impl Iterator<Item = (Aggregate, Option<OperandId>)> {
        let further = self.further_columns().iter().map(|(kind, operand)| (*kind, Some(*operand)));
        [(self.aggregate, self.value)].into_iter().chain(further)
    }

    fn operands(&self) -> impl Iterator<Item = OperandId> {
        self.keys.iter().copied().chain(self.value).chain(self.further_columns().iter().map(|(_, operand)| *operand))
    }

    /// The operand with the highest id, which tends to be the least shared and so makes a selective index key.
    fn newest_operand(&self) -> OperandId {
        self.operands().max().unwrap_or_default()
    }
}

/// The totals that share one series for each key, with an index of their conditions. Registration replaces a grouping
/// by an updated copy, so an engine can keep the former grouping until it catches up.
#[derive(Clone, Debug)]
pub(crate) struct Grouping {
    pub(crate) key: GroupingKey,
    /// Sorted, and never empty.
    pub(crate) queries: IdList,
    /// The index of the conditions. It also supplies the windows and versions of a general `HAVING`.
    pub(crate) thresholds: RisingIndex,
    /// For a general `HAVING`, this index is searched instead of `thresholds`.
    pub(crate) having_index: Option<HavingIndex>,
    /// For a general `HAVING` on a split path, the conditions of each block, by its bounds.
    pub(crate) entry_indexes: SharedMap<BlockBounds, HavingIndex>,
    pub(crate) stream_set: StreamSetId,
}

impl Grouping {
    fn update_entry_index(&mut self, entry: HavingEntry, is_added: bool) {
        let bounds = entry.condition.bounds.clone();
        if let Some(index) = self.entry_indexes.get_mut(&bounds) {
            index.update(entry, is_added);
            if index.is_empty() {
                self.entry_indexes.remove_mut(&bounds);
            }
        } else if is_added && !bounds.is_empty() {
            self.entry_indexes.insert_mut(bounds, HavingIndex::new(vec![entry]));
        }
    }

    /// All queries of a grouping have the same pattern nodes and outputs, so any query can represent them.
    pub(crate) fn any_query<'p>(&self, population: &'p Population) -> &'p Query {
        &population.queries()[self.queries[0]]
    }

    /// How far back from a due time the series are read. A general `HAVING` needs a second window, to tell whether the
    /// key was seen before the first.
    pub(crate) fn history(&self) -> i64 {
        let window = self.thresholds.longest_window();
        if self.having_index.is_some() { window.saturating_mul(2) } else { window }
    }

    /// Whether the block of any total has thresholds or tests. Only for rising totals can that change.
    pub(crate) fn has_bounds(&self) -> bool {
        !self.thresholds.strictest().is_empty()
    }

    pub(crate) fn stable_name(&self, population: &Population) -> StableName {
        StableNames::new(population)
            .series(self.any_query(population).key.total.as_deref().expect("the query of a total"))
    }

    pub(crate) fn subscriptions<'p>(&self, population: &'p Population) -> impl Iterator<Item = &'p Subscription> {
        let numbers = self.queries.iter().flat_map(|id| &population.queries()[*id].subscriptions);
        numbers.map(|number| &population.subscriptions()[*number])
    }
}

pub(crate) fn block_bounds(population: &Population, query: &Query) -> BlockBounds {
    let mut bounds: SmallVec<i64, 8> = SmallVec::new();
    for bound in &query.key.bounds {
        if let Some(number) = population.parts().operands[bound.dimension.operand].reading.measure_number() {
            bounds.resize(bounds.len().max(number as usize + 1), OMITTED);
            bounds[number as usize] = bound.min;
        }
    }
    BlockBounds::new(&bounds)
}

fn total_condition(population: &Population, query: &Query, total: &Total, since: u64) -> TotalCondition {
    let (least, having) = match &total.test {
        TotalTest::Rising { threshold, is_strict, .. } => (Amount::least_above(threshold, *is_strict), 0),
        TotalTest::General(having) => (Amount::ZERO, having.digest),
    };
    TotalCondition {
        window: query.key.window,
        since,
        min_total: least,
        bounds: block_bounds(population, query),
        having_digest: having,
    }
}

/// Returns `None` for a rising total.
fn tree_entry(population: &Population, (condition, query): (TotalCondition, QueryId)) -> Option<HavingEntry> {
    Some(HavingEntry { condition, query, having: population.queries()[query].key.having()?.clone() })
}

/// The groupings of one source, listed under their newest operands. A tuple looks up each of its operands here.
#[derive(Clone, Debug)]
pub(crate) struct Groupings(HashMap<OperandId, Vec<Arc<Grouping>>, FixedState>);

impl Groupings {
    fn new(population: &Population, source: SourceId) -> Groupings {
        let mut by_key: HashMap<GroupingKey, Vec<(TotalCondition, QueryId)>, FixedState> = HashMap::default();
        for id in &population.parts().sources[source].totals {
            let query = &population.queries()[*id];
            let Some(total) = &query.key.total else { continue };
            let conditions = query.live_versions().map(|(since, _)| total_condition(population, query, total, since));
            by_key
                .entry(GroupingKey::new(source, total))
                .or_default()
                .extend(conditions.map(|condition| (condition, *id)));
        }
        let mut groupings = Groupings(HashMap::default());
        for (key, conditions) in by_key.into_iter().filter(|(_, conditions)| !conditions.is_empty()) {
            groupings.add(population, key, conditions);
        }
        groupings
    }

    /// Adds a grouping with its conditions, which are sorted by query.
    fn add(&mut self, population: &Population, key: GroupingKey, conditions: Vec<(TotalCondition, QueryId)>) {
        let mut queries: IdList = conditions.iter().map(|(_, query)| *query).collect();
        queries.dedup();
        let (list, stream_set) =
            (self.0.entry(key.newest_operand()).or_default(), population.queries()[queries[0]].stream_set);
        let entries = || conditions.iter().filter_map(|entry| tree_entry(population, entry.clone()));
        let havings = key.columns.is_some().then(|| HavingIndex::new(entries().collect()));
        let mut bounded: Vec<HavingEntry> = entries().filter(|entry| !entry.condition.bounds.is_empty()).collect();
        bounded.sort_by(|a, b| a.condition.bounds.cmp(&b.condition.bounds));
        let mut entry_indexes = SharedMap::default();
        for same in bounded.chunk_by(|a, b| a.condition.bounds == b.condition.bounds) {
            entry_indexes.insert_mut(same[0].condition.bounds.clone(), HavingIndex::new(same.to_vec()));
        }
        list.push(Arc::new(Grouping {
            key,
            queries,
            thresholds: RisingIndex::new(conditions),
            having_index: havings,
            entry_indexes,
            stream_set,
        }));
    }

    /// Adds or removes the condition for the subscriptions that query `id` has from version `since`.
    pub(crate) fn count_condition(&mut self, population: &Population, id: QueryId, since: u64, is_added: bool) {
        let query = &population.queries()[id];
        let Some(total) = &query.key.total else { return };
        let (key, entry) =
            (GroupingKey::new(query.key.right, total), (total_condition(population, query, total, since), id));
        let list = self.0.entry(key.newest_operand()).or_default();
        let Some(position) = list.iter().position(|grouping| grouping.key == key) else {
            return if is_added {
                self.add(population, key, vec![entry])
            };
        };
        let grouping = Arc::make_mut(&mut list[position]);
        let list_query = if query.live_versions().next().is_some() { add_sorted } else { remove_sorted };
        list_query(&mut grouping.queries, id);
        if !grouping.queries.is_empty() {
            if let Some((tree, entry)) = grouping.having_index.as_mut().zip(tree_entry(population, entry.clone())) {
                tree.update(entry.clone(), is_added);
                grouping.update_entry_index(entry, is_added);
            }
            return grouping.thresholds.update(entry, is_added);
        }
        list.remove(position);
        if list.is_empty() {
            self.0.remove(&key.newest_operand());
        }
    }

    /// Returns the groupings of a source, which are built on first use, or `None` if no total reads the source.
    pub(crate) fn of_source(population: &Population, id: SourceId) -> Option<&Groupings> {
        let source = population.parts().sources.get(id).filter(|source| !source.totals.is_empty())?;
        Some(source.groupings.get_or_init(|| Arc::new(Groupings::new(population, id))))
    }

    pub(crate) fn find<'p>(population: &'p Population, key: &GroupingKey) -> Option<&'p Arc<Grouping>> {
        let listed = Groupings::of_source(population, key.source)?.listed_under(key.newest_operand());
        listed.iter().find(|grouping| grouping.key == *key)
    }

    pub(crate) fn queries_sharing_series(population: &Population, query: QueryId) -> &[QueryId] {
        Groupings::of_query(population, query).map_or(&[], |grouping| &grouping.queries)
    }

    pub(crate) fn of_query(population: &Population, query: QueryId) -> Option<&Arc<Grouping>> {
        let key = &population.queries()[query].key;
        Groupings::find(population, &GroupingKey::new(key.right, key.total.as_deref()?))
    }

    pub(crate) fn listed_under(&self, operand: OperandId) -> &[Arc<Grouping>] {
        self.0.get(&operand).map_or(&[], Vec::as_slice)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Arc<Grouping>> {
        self.0.values().flatten()
    }
}
