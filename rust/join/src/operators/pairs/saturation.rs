//! Skips the pairs that `QUIET` would suppress, so that a burst on a busy key costs one pair for each document.
//!
//! All pairs of a new tuple with earlier partners have the tuple's time. If one of them is suppressed for all
//! subscriptions, its query is *saturated* for that quiet key: further pairs would notify nobody, and would record the
//! same time again. In a streaming bucket, neither that pair nor its suppressor may be withdrawn later (`buckets/quiet.rs`).
//!
//! Where a quiet class is evaluated as a whole, each suppressed result saturates its audience instead.
//!
//! Without the saturation of single queries, a quiet alarm on rising prices in orders of nine lines takes 11 times the
//! work after 200 orders of one customer.

use super::quiet_classes::passing_blocks;
use super::{JoinRun, PairOperator};
use crate::ids::ValueId;
use crate::plan::budget::{Payer, ResourceBudget};
use crate::plan::parts::{OperandId, QueryId, Reading};
use crate::plan::population::Population;
use crate::plan::query::{QueryKey, QuietOperand};
use crate::plan::quiet::classes::{QuietClass, QuietId, axes};
use crate::plan::quiet::members::{Audience, GroupResult, MemberSubset};
use crate::plan::quiet::merging::{QueryMembers, enclosing_audience};
use crate::state::hot_keys::summaries::TupleSummary;
use crate::state::hot_keys::summary_pairs::SummaryPair;
use crate::state::results::query_result::{OutputNodes, QueryResult};
use crate::state::tuples::tuple::Tuple;
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use smallvec::SmallVec;

/// A query is saturated for at most so many quiet keys.
const MAX_KEYS: usize = 16;

type KeyValues = SmallVec<ValueId, 4>;

/// The first and the last version of the subscriptions that get a pair.
type Versions = (u64, u64);

fn includes(outer: Versions, inner: Versions) -> bool {
    outer.0 <= inner.0 && inner.1 <= outer.1
}

/// The parts of a quiet key that differ between the pairs of a new tuple: whether the partner has the value, and its operand.
type VaryingParts = SmallVec<(bool, OperandId), 2>;

/// The quiet key of a result, as far as it differs between the pairs of a new tuple.
pub(super) struct PairKey {
    varying: VaryingParts,
    values: KeyValues,
}

impl PairKey {
    /// Returns `None` if the partner is later than the new tuple, because the result then has the partner's timestamp.
    pub(super) fn of(
        population: &Population,
        query: &QueryKey,
        [tuple, partner]: [&Tuple; 2],
        is_left: bool,
        nodes: &OutputNodes,
    ) -> Option<PairKey> {
        let keys = query.quiet.as_deref().filter(|_| partner.time <= tuple.time)?;
        let (mut varying, mut values) = (VaryingParts::new(), KeyValues::new());
        for key in keys.iter().filter(|key| !is_determined(population, query, key, tuple, is_left)) {
            let is_of_partner = query.outputs[key.position].is_left != is_left;
            let owner = if is_of_partner { partner } else { tuple };
            varying.push((is_of_partner, key.operand));
            values.push(owner.value_at(key.operand, nodes[key.position])?);
        }
        Some(PairKey { varying, values })
    }
}

/// A record for each of a few quiet keys.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ByQuietKey<T> {
    varying: VaryingParts,
    records: Vec<(KeyValues, T)>,
}

impl<T> ByQuietKey<T> {
    fn new(key: &PairKey) -> ByQuietKey<T> {
        ByQuietKey { varying: key.varying.clone(), records: Vec::new() }
    }

    /// Returns `None` if the key is new, and there are [`MAX_KEYS`] already.
    fn get_or_insert(&mut self, key: &PairKey, record: T) -> Option<&mut T> {
        let position = self.records.iter().position(|(values, _)| *values == key.values).unwrap_or(self.records.len());
        if position == self.records.len() && position < MAX_KEYS {
            self.records.push((key.values.clone(), record));
        }
        self.records.get_mut(position).map(|(_, record)| record)
    }

    /// Whether each combination of values has a record that passes `test`. `of_partner` gives no values if they are unknown.
    fn all_pass(
        &self,
        tuple: &Tuple,
        of_partner: impl Fn(OperandId) -> KeyValues,
        mut test: impl FnMut(&T) -> bool,
    ) -> bool {
        let choices = |&(is_of_partner, operand): &(bool, OperandId)| {
            if is_of_partner { of_partner(operand) } else { distinct_values(tuple, operand) }
        };
        let choices: SmallVec<KeyValues, 2> = self.varying.iter().map(choices).collect();
        let mut possible =
            self.records.iter().filter(|(key, _)| key.iter().zip(&choices).all(|(value, all)| all.contains(value)));
        possible.clone().count() == choices.iter().map(KeyValues::len).fold(1, usize::saturating_mul).max(1)
            && possible.all(|(_, record)| test(record))
    }
}

/// The quiet keys for which a query is saturated, each with the versions for which further pairs are redundant.
pub(super) type SaturatedKeys = ByQuietKey<Versions>;

impl SaturatedKeys {
    fn cover(&self, tuple: &Tuple, (since, version): Versions, of_partner: impl Fn(OperandId) -> KeyValues) -> bool {
        let of_pairs = (since.max(tuple.since), version.min(tuple.version));
        self.all_pass(tuple, of_partner, |saturated| includes(*saturated, of_pairs))
    }

    /// Whether all pairs with these earlier partners are redundant.
    pub(super) fn cover_all(&self, tuple: &Tuple, partners: &TupleSummary) -> bool {
        self.cover(tuple, (partners.min_since, partners.max_version), |operand| partners.listed_values(operand).into())
    }
}

/// Returns no values if there are too many.
fn distinct_values(tuple: &Tuple, operand: OperandId) -> KeyValues {
    let mut values: KeyValues = tuple.cells_of(operand).map(|cell| cell.value).take(MAX_KEYS + 1).collect();
    if values.len() > MAX_KEYS {
        values.clear();
    }
    values.sort_unstable();
    values.dedup();
    values
}

/// The saturated queries of one search for partners.
#[derive(Default)]
pub(super) struct Saturation<'p> {
    /// For each quiet class, any of its queries and the members that are *not* saturated.
    classes: HashMap<QuietId, (QueryId, ByQuietKey<MemberSubset<'p>>), FixedState>,
    pub(super) queries: HashMap<QueryId, SaturatedKeys, FixedState>,
    /// The versions of the last pair that has been checked, for each query and key.
    checked: HashMap<(QueryId, KeyValues), Versions, FixedState>,
}

impl<'p> Saturation<'p> {
    /// Returns `None` if no member of the class is saturated for the key.
    pub(super) fn unsaturated(&self, class: QuietId, key: &PairKey) -> Option<&MemberSubset<'p>> {
        let (_, by_key) = self.classes.get(&class)?;
        by_key.records.iter().find(|(values, _)| *values == key.values).map(|(_, members)| members)
    }

    /// Whether the `pairs` of a new tuple with some earlier partners can satisfy only saturated members of a class.
    pub(super) fn covers_class(
        &self,
        population: &Population,
        id: QuietId,
        (tuple, partners): (&Tuple, &TupleSummary),
        pairs: SummaryPair<'_>,
        budget: &mut ResourceBudget,
    ) -> bool {
        let Some((query, by_key)) = self.classes.get(&id) else { return false };
        let (class, condition) = (population.quiet_groups.class(id), &population.queries()[*query].key.condition);
        let side = |is_left| if is_left { pairs.left } else { pairs.right };
        let measures: SmallVec<_, 4> =
            class.dimensions.iter().map(|dimension| side(dimension.is_left).max_measure(dimension.operand)).collect();
        let versions = partners.min_since.max(tuple.since)..=partners.max_version.min(tuple.version);
        let passing = passing_blocks(pairs.left.gaps_to(pairs.right), &versions, &measures);
        let (axis, mut steps, mut cost) = (class.first_condition_axis(), 0, 0);
        let is_out_of_reach = |members: &MemberSubset<'_>| {
            !members.any(|(min, max)| {
                steps += 1;
                passing.decide((min, max)) != Some(false)
                    && condition.as_ref().is_none_or(|condition| {
                        let corners = (&min[axis..], &max[axis..]);
                        pairs.may_satisfy_box((&condition.form, class.terms.as_ref()), corners, false, &mut cost)
                    })
            })
        };
        let is_covered = by_key.all_pass(tuple, |operand| partners.listed_values(operand).into(), is_out_of_reach);
        budget.spend(Payer::QuietGroup(id), steps + cost);
        is_covered
    }

    /// Whether the pair of a new tuple and a stored partner would change nothing.
    #[inline]
    pub(super) fn covers(&self, query: QueryId, tuple: &Tuple, partner: &Tuple) -> bool {
        let cover = |keys: &SaturatedKeys| {
            keys.cover(tuple, (partner.since, partner.version), |operand| distinct_values(partner, operand))
        };
        !self.queries.is_empty() && partner.time <= tuple.time && self.queries.get(&query).is_some_and(cover)
    }
}

/// Whether a quiet key has the same value in all pairs of a tuple, because the tuple has it or an equal value.
fn is_determined(population: &Population, query: &QueryKey, key: &QuietOperand, tuple: &Tuple, is_left: bool) -> bool {
    let (parts, output) = (population.parts(), query.outputs[key.position]);
    let is_single = |operand: OperandId| tuple.cells_of(operand).count() == 1;
    if output.is_left == is_left {
        return is_single(key.operand);
    }
    query.edges.iter().map(|edge| &parts.edges[*edge]).any(|edge| {
        let (of_tuple, of_partner) = if is_left { (edge.left, edge.right) } else { (edge.right, edge.left) };
        let compared = &parts.operands[of_partner];
        (compared.pattern_node, compared.reading) == (output.pattern_node, Reading::Text(key.normal))
            && is_single(of_tuple)
    })
}

impl PairOperator<'_> {
    /// Whether a streaming bucket may withdraw the pairs with this partner, which then cannot stand for other pairs.
    pub(super) fn may_withdraw(&self, partner: &Tuple) -> bool {
        let mut documents = partner.roots.iter().map(|root| &self.state.documents[root.document]);
        self.state.streaming_partition().is_some_and(|bucket| documents.any(|entry| bucket.may_withdraw(&entry.id)))
    }

    /// Saturates the query of a new result for its quiet key, if possible.
    pub(super) fn saturate(
        &self,
        run: &mut JoinRun<'_>,
        result: &QueryResult,
        [tuple, partner]: [&Tuple; 2],
        is_left: bool,
    ) {
        let (population, query) = (run.population, &run.population.queries()[result.query].key);
        if self.may_withdraw(partner)
            || run.saturation.queries.get(&result.query).is_some_and(|known| known.records.len() == MAX_KEYS)
        {
            return;
        }
        let Some(key) = PairKey::of(population, query, [tuple, partner], is_left, &result.nodes) else { return };
        let (checked, versions) = ((result.query, key.values.clone()), (result.since, result.version));
        if run.saturation.checked.get(&checked).is_some_and(|known| includes(*known, versions)) {
            return;
        }
        run.saturation.checked.insert(checked, versions);
        let members =
            [QueryMembers::new(population, &population.queries()[result.query], result.since..=result.version)];
        let is_suppressed = population.quiet_groups.of_query(result.query).all(|id| {
            let audience =
                population.quiet_groups.get(id).and_then(|group| enclosing_audience(group.tree(population), &members));
            audience.is_none_or(|audience| self.is_suppressed(run, result, id, &audience))
        });
        if is_suppressed {
            let by_key = run.saturation.queries.entry(result.query).or_insert_with(|| ByQuietKey::new(&key));
            by_key.get_or_insert(&key, versions).into_iter().for_each(|saturated| *saturated = versions);
        }
    }

    /// Saturates the audience of a new result for its quiet key, if the result is suppressed.
    pub(super) fn saturate_audience<'p>(
        &self,
        run: &mut JoinRun<'p>,
        class: &'p QuietClass,
        key: &PairKey,
        result: &QueryResult,
    ) {
        let Some((group, audience)) = result.for_group.as_deref() else { return };
        if !self.is_suppressed(run, result, *group, audience) {
            return;
        }
        let (_, by_key) =
            run.saturation.classes.entry(class.id).or_insert_with(|| (result.query, ByQuietKey::new(key)));
        let Some(members) = by_key.get_or_insert(key, class.all_members(run.population)) else { return };
        let (coordinate, mut cost) = (i64::from(*group), 0);
        members.remove(&mut |corners| {
            cost += 1;
            audience.decide_within(axes::GROUP, coordinate..=coordinate, corners)
        });
        run.budget.cost.spend(Payer::QuietGroup(class.id), cost);
    }

    /// Whether a result can give its audience in a group neither a notification nor a dead letter.
    fn is_suppressed(&self, run: &mut JoinRun<'_>, result: &QueryResult, id: QuietId, audience: &Audience) -> bool {
        let (population, time, mut cost) = (run.population, result.time(), 0);
        let Some(group) = population.quiet_groups.get(id) else { return true };
        if group.may_fail(self.state.settings.results) {
            return false;
        }
        let values = &result.quiet_values(population);
        let result = GroupResult { group: id, members: group.tree(population), values, time, audience };
        let is_suppressed = match self.state.streaming_partition() {
            Some(bucket) => bucket.is_suppressed(result, &mut cost),
            None => self.quiet.is_suppressed(population, result, &mut cost),
        };
        run.budget.cost.charge(Payer::QuietGroup(id), cost);
        is_suppressed
    }
}
