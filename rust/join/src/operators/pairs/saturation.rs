//! Skips the pairs that `QUIET` would suppress, so that a burst on a busy key costs one pair for each document.
//!
//! All pairs of a new tuple with earlier partners have the tuple's time, and usually the same quiet key. If one of them
//! is suppressed for all subscriptions, its query is *saturated*: further pairs would notify nobody, and would record
//! the same time again. A bucket saturates nothing, because it may have to withdraw the one pair as a duplicate.

use super::{JoinRun, PairOperator};
use crate::plan::budget::Payer;
use crate::plan::parts::{OperandId, QueryId, Reading};
use crate::plan::population::Population;
use crate::plan::query::{QueryKey, QuietOperand};
use crate::state::results::query_result::QueryResult;
use crate::state::tuples::tuple::Tuple;
use foldhash::fast::FixedState;
use hashbrown::HashMap;

/// What one search for partners has learnt about the queries with `QUIET`.
#[derive(Debug, Default)]
pub(super) struct Saturation {
    /// The saturated queries, each with the newest version of a pair that is redundant.
    pub(super) versions: HashMap<QueryId, u64, FixedState>,
    /// The newest version of a pair that has been checked, for each query.
    checked: HashMap<QueryId, u64, FixedState>,
}

impl Saturation {
    /// Whether the pair of a new tuple and a stored partner would change nothing.
    #[inline]
    pub(super) fn covers(&self, query: QueryId, tuple: &Tuple, partner: &Tuple) -> bool {
        !self.versions.is_empty()
            && partner.time <= tuple.time
            && self.versions.get(&query).is_some_and(|version| partner.version.min(tuple.version) <= *version)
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
    /// Saturates the query of a new result, if possible.
    pub(super) fn saturate(&self, run: &mut JoinRun<'_>, result: &QueryResult, tuple: &Tuple, is_left: bool) {
        let (population, query) = (run.population, &run.population.queries()[result.query].key);
        let Some(keys) = query.quiet.as_deref().filter(|_| self.state.partition.is_none()) else { return };
        if result.since > 0
            || result.time() != tuple.time
            || run.saturation.checked.get(&result.query) >= Some(&result.version)
            || !keys.iter().all(|key| is_determined(population, query, key, tuple, is_left))
        {
            return;
        }
        run.saturation.checked.insert(result.query, result.version);
        let values = result.quiet_values(keys);
        let is_suppressed = population.quiet_groups.of_query(result.query).iter().all(|id| {
            let Some(group) = population.quiet_groups.get(*id) else { return true };
            let Some(point) = group.result_point(population, 0..=result.version, None) else { return true };
            let (notified, cost) = self.quiet.count_notified(population, (*id, group), &values, (tuple.time, &point));
            run.budget.cost.charge(Payer::QuietGroup(*id), cost);
            notified == 0 && !group.may_fail(self.state.settings.results)
        });
        if is_suppressed {
            run.saturation.versions.insert(result.query, result.version);
        }
    }
}
