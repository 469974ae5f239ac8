//! Skips the pairs that `QUIET` would suppress, so that a burst on a busy key costs one pair for each document.
//!
//! All pairs of a new tuple with earlier partners have the tuple's time. If one of them is suppressed for all
//! subscriptions, its query is *saturated* for that quiet key: further pairs would notify nobody, and would record the
//! same time again. In a streaming bucket, neither that pair nor its suppressor may be withdrawn later (`buckets/quiet.rs`).

use super::{JoinRun, PairOperator};
use crate::ids::ValueId;
use crate::plan::budget::Payer;
use crate::plan::parts::{OperandId, QueryId, Reading};
use crate::plan::population::Population;
use crate::plan::query::{QueryKey, QuietOperand};
use crate::state::hot_keys::summaries::TupleSummary;
use crate::state::results::query_result::QueryResult;
use crate::state::tuples::tuple::Tuple;
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use smallvec::SmallVec;

/// A query is saturated for at most so many quiet keys.
const MAX_KEYS: usize = 16;

type KeyValues = SmallVec<[ValueId; 4]>;

/// The first and the last version of the subscriptions that get a pair.
type Versions = (u64, u64);

fn includes(outer: Versions, inner: Versions) -> bool {
    outer.0 <= inner.0 && inner.1 <= outer.1
}

/// The quiet keys for which a query is saturated.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SaturatedKeys {
    /// The parts of the key that differ between the pairs: whether the partner has the value, and its operand.
    varying: SmallVec<[(bool, OperandId); 2]>,
    /// The values of these parts, each with the versions for which further pairs are redundant.
    versions: SmallVec<[(KeyValues, Versions); 1]>,
}

impl SaturatedKeys {
    /// Whether all combinations of values are saturated. `of_partner` gives no values if they are unknown.
    fn cover(&self, tuple: &Tuple, (since, version): Versions, of_partner: impl Fn(OperandId) -> KeyValues) -> bool {
        let choices = |&(is_of_partner, operand): &(bool, OperandId)| {
            if is_of_partner { of_partner(operand) } else { distinct_values(tuple, operand) }
        };
        let choices: SmallVec<[KeyValues; 2]> = self.varying.iter().map(choices).collect();
        let of_pairs = (since.max(tuple.since), version.min(tuple.version));
        let covered = self.versions.iter().filter(|(key, saturated)| {
            includes(*saturated, of_pairs) && key.iter().zip(&choices).all(|(value, all)| all.contains(value))
        });
        covered.count() == choices.iter().map(KeyValues::len).fold(1, usize::saturating_mul).max(1)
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
#[derive(Debug, Default)]
pub(super) struct Saturation {
    pub(super) queries: HashMap<QueryId, SaturatedKeys, FixedState>,
    /// The versions of the last pair that has been checked, for each query and key.
    checked: HashMap<(QueryId, KeyValues), Versions, FixedState>,
}

impl Saturation {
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
    /// Saturates the query of a new result for its quiet key, if possible.
    pub(super) fn saturate(
        &self,
        run: &mut JoinRun<'_>,
        result: &QueryResult,
        [tuple, partner]: [&Tuple; 2],
        is_left: bool,
    ) {
        let (population, query) = (run.population, &run.population.queries()[result.query].key);
        let Some(keys) = query.quiet.as_deref() else { return };
        let mut documents = partner.roots.iter().map(|root| &self.state.documents[root.document]);
        if result.time() != tuple.time
            || run.saturation.queries.get(&result.query).is_some_and(|known| known.versions.len() == MAX_KEYS)
            || self
                .state
                .streaming_partition()
                .is_some_and(|bucket| documents.any(|entry| bucket.may_withdraw(&entry.id)))
        {
            return;
        }
        let (mut varying, mut values) = (SmallVec::new(), KeyValues::new());
        for key in keys.iter().filter(|key| !is_determined(population, query, key, tuple, is_left)) {
            let is_of_partner = query.outputs[key.position].is_left != is_left;
            let owner = if is_of_partner { partner } else { tuple };
            let Some(value) = owner.value_at(key.operand, result.nodes[key.position]) else { return };
            varying.push((is_of_partner, key.operand));
            values.push(value);
        }
        let (checked, versions) = ((result.query, values.clone()), (result.since, result.version));
        if run.saturation.checked.get(&checked).is_some_and(|known| includes(*known, versions)) {
            return;
        }
        run.saturation.checked.insert(checked, versions);
        if self.is_suppressed(run, result, &result.quiet_values(keys)) {
            let saturated = run.saturation.queries.entry(result.query).or_default();
            saturated.varying = varying;
            saturated.versions.retain(|(known, _)| *known != values);
            saturated.versions.push((values, versions));
        }
    }

    /// Whether a result with the verbatim quiet key `values` can give neither a notification nor a dead letter.
    fn is_suppressed(&self, run: &mut JoinRun<'_>, result: &QueryResult, values: &str) -> bool {
        let (population, time) = (run.population, result.time());
        population.quiet_groups.of_query(result.query).iter().all(|id| {
            let Some(group) = population.quiet_groups.get(*id) else { return true };
            let Some(point) = group.result_point(population, result.since..=result.version, None) else { return true };
            if group.may_fail(self.state.settings.results) {
                return false;
            }
            if let Some(bucket) = self.state.streaming_partition() {
                let members = group.members().map(|number| &population.subscriptions()[number]);
                return members
                    .filter(|member| (result.since..=result.version).contains(&member.since))
                    .all(|member| bucket.is_suppressed(member, values, time));
            }
            let (notified, cost) = self.quiet.count_notified(population, (*id, group), values, (time, &point));
            run.budget.cost.charge(Payer::QuietGroup(*id), cost);
            notified == 0
        })
    }
}
