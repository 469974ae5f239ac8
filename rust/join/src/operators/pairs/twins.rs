//! Decides the pairs of `FOLLOWED BY` whose right tuple is not later than the left tuple.
//!
//! Such a partner may not count if its document also matches the left block with the same key. That match is a *twin*
//! (`state/tuples/twins.rs`). The rule applies to each key separately: some proofs find the keys that twins exclude, and
//! another finds the pair's results together with their keys.

use super::{JoinRun, PairOperator};
use crate::ids::ValueId;
use crate::operators::proof::{Proof, ProofChecks, ProofGoal};
use crate::plan::budget::Payer;
use crate::plan::parts::{OperandId, QueryId};
use crate::plan::patterns::bounds::Measures;
use crate::plan::population::Population;
use crate::plan::query::{Query, QueryOutput, TwinRule, TwinTest};
use crate::state::results::query_result::OutputNodes;
use crate::state::tuples::tuple::Tuple;
use crate::state::tuples::twins::is_twin;
use sardonyx_query::syntax::xscl::ast::OperatorKind;
use std::collections::BTreeSet;

impl PairOperator<'_> {
    /// Whether two tuples have the same timestamp, and for that reason are no pair under any key.
    pub(super) fn excludes_tie(&self, query: &Query, left: &Tuple, right: &Tuple) -> bool {
        let key = &query.key;
        left.time == right.time
            && key.kind == OperatorKind::FollowedBy
            && (key.min_gap > 0
                || (key.is_reflexive && key.twin_rule() == TwinRule::Heartbeats)
                || self.state.are_source_and_result(left, right))
    }

    /// Returns `None` if twins do not matter to a pair.
    pub(super) fn twin_test(&self, query: &Query, left: &Tuple, right: &Tuple) -> Option<TwinTest> {
        let key = &query.key;
        (query.may_have_twins || key.mirrored_inputs.is_some()).then_some(())?;
        let gap = right.time.saturating_sub(left.time);
        let test = key.twin_rule().test(key.is_look_back(), gap, || self.state.id_order(left, right));
        test.filter(|test| query.may_have_twins || *test == TwinTest::Mutual)
    }

    /// Returns the tuples of one side of a query that come from the document of `tuple`, which is on the other side, and
    /// may have its key. They are stored, or belong to the current run.
    pub(super) fn twins_of<'t>(
        &'t self,
        population: &Population,
        of_run: impl Iterator<Item = &'t Tuple>,
        query: &Query,
        tuple: &'t Tuple,
        are_left: bool,
    ) -> Vec<&'t Tuple> {
        let edge = &population.parts().edges[query.key.edges[0]];
        let source = query.key.left.filter(|_| are_left).unwrap_or(query.key.right);
        let operand = if are_left { edge.right } else { edge.left };
        let stored = self.state.posted_twins(population, source, tuple, &[operand]);
        let stored = stored.into_iter().map(|id| &self.state.tuples[id]).filter(|twin| twin.serial != tuple.serial);
        // The run begins with the witnesses of the new document, so a stored partner has no twin in it.
        let is_sibling = |other: &&Tuple| is_twin(other, other.source, tuple);
        let new = of_run.take_while(is_sibling).chain([tuple]);
        stored.chain(new.filter(|other| is_twin(other, source, tuple))).collect()
    }

    /// Returns the results of a pair without the keys whose twins pass `test`, or `None` if the pair needs no special
    /// treatment.
    ///
    /// A bucket has only the twins of its own keys, and so returns only the results of those keys.
    pub(super) fn without_twins(
        &self,
        run: &mut JoinRun<'_>,
        (id, test): (QueryId, TwinTest),
        left: &Tuple,
        right: &Tuple,
    ) -> Option<BTreeSet<OutputNodes>> {
        let (parts, query) = (run.population.parts(), &run.population.queries()[id]);
        let of_run = || run.done.iter().chain(&run.waiting);
        let twins = self.twins_of(run.population, of_run(), query, right, true);
        let partition = self.state.partition.as_ref().and_then(|shard| Some((shard, shard.partition_edges(id)?)));
        if twins.is_empty() && partition.is_none() {
            return None;
        }
        let (twin_partners, twin_checks) = match test {
            TwinTest::Any => (vec![right], ProofChecks::Blocks),
            TwinTest::Mutual => (self.twins_of(run.population, of_run(), query, left, false), ProofChecks::All),
        };
        let operands: Vec<OperandId> = query.key.edges.iter().map(|edge| parts.edges[*edge].right).collect();
        let node_of =
            |operand: &OperandId| QueryOutput { is_left: false, pattern_node: parts.operands[*operand].pattern_node };
        let (mut keys, mut outputs) = (Vec::new(), query.key.outputs.to_vec());
        for node in operands.iter().map(node_of) {
            keys.extend((!keys.contains(&node)).then_some(node));
            outputs.extend((!outputs.contains(&node)).then_some(node));
        }
        let key_of = |tuple: &Tuple, outputs: &[QueryOutput], nodes: &OutputNodes, operands: &[OperandId]| {
            let value = |operand: &OperandId| {
                tuple.value_at(*operand, nodes[outputs.iter().position(|output| *output == node_of(operand))?])
            };
            operands.iter().filter_map(value).collect::<Vec<ValueId>>()
        };
        let mut prove = |left, right, outputs, checks| {
            let (goal, remaining) = (ProofGoal { query, outputs, checks }, &mut run.budget.cost);
            Proof::solve(goal, parts, &self.state.values, Some(left), right, remaining, Payer::Query(id))
        };
        let mut excluded = BTreeSet::new();
        for (twin, partner) in twins.iter().flat_map(|twin| twin_partners.iter().map(move |partner| (*twin, *partner)))
        {
            if Measures::of(partner, Some(twin), parts, &self.state.values).reach(&query.key.bounds) {
                let Some(choices) = prove(twin, partner, &keys, twin_checks) else { return Some(BTreeSet::new()) };
                excluded.extend(choices.iter().map(|nodes| key_of(partner, &keys, nodes, &operands)));
            }
        }
        let is_in_bucket = |nodes: &OutputNodes| {
            partition.is_none_or(|(shard, edges)| {
                let operands: Vec<_> = edges.iter().map(|edge| parts.edges[*edge].right).collect();
                shard.owns_key(&key_of(right, &outputs, nodes, &operands), &self.state.values)
            })
        };
        let results = prove(left, right, &outputs, ProofChecks::All).into_iter().flatten();
        let results = results
            .filter(|nodes| is_in_bucket(nodes) && !excluded.contains(&key_of(right, &outputs, nodes, &operands)));
        Some(results.map(|nodes| OutputNodes::from(&nodes[..query.key.outputs.len()])).collect())
    }
}
