//! Applies the rule of twins to `FOLLOWED BY` with a window that admits equal or earlier timestamps.
//!
//! Such a partner does not count if its document also matches the left block with the same key. That match is a *twin*
//! (`state/tuples/twins.rs`). The rule applies to each key separately: one proof finds the right key nodes that a twin
//! matches, and a second finds the pair's results together with their key nodes.

use super::{JoinRun, PairOperator};
use crate::operators::proof::{Proof, ProofChecks, ProofGoal};
use crate::plan::budget::Payer;
use crate::plan::parts::{OperandId, QueryId};
use crate::plan::patterns::bounds::Measures;
use crate::plan::population::Population;
use crate::plan::query::{Query, QueryOutput};
use crate::state::results::query_result::OutputNodes;
use crate::state::tuples::tuple::Tuple;
use crate::state::tuples::twins::is_twin;
use std::collections::BTreeSet;

impl PairOperator<'_> {
    /// Returns the possible twins of the right tuple of a pair, among the stored tuples and the tuples of the current run.
    pub(super) fn twins_of<'t>(
        &'t self,
        population: &Population,
        of_run: impl Iterator<Item = &'t Tuple>,
        query: &Query,
        left: &Tuple,
        right: &'t Tuple,
    ) -> Vec<&'t Tuple> {
        let operand = population.parts().edges[query.key.edges[0]].right;
        let stored = self
            .state
            .posted_twins(population, left.source, right, &[operand])
            .into_iter()
            .map(|id| &self.state.tuples[id]);
        // The run begins with the witnesses of the new document, so a stored partner has no twin in it.
        let is_sibling = |tuple: &&Tuple| is_twin(tuple, tuple.source, right);
        let new = of_run.take_while(is_sibling).chain([right]);
        stored.chain(new.filter(|tuple| is_twin(tuple, left.source, right))).collect()
    }

    /// Returns the results of a pair without the keys that have twins, or `None` if the pair needs no special
    /// treatment.
    ///
    /// A bucket has only the twins of its own keys, and so returns only the results of those keys.
    pub(super) fn without_twins(
        &self,
        run: &mut JoinRun<'_>,
        id: QueryId,
        left: &Tuple,
        right: &Tuple,
    ) -> Option<BTreeSet<OutputNodes>> {
        let (parts, query) = (run.population.parts(), &run.population.queries()[id]);
        if left.roots.len() > 1 || query.key.has_mention(parts) {
            return None;
        }
        let operands: Vec<OperandId> = query.key.edges.iter().map(|edge| parts.edges[*edge].right).collect();
        let twins = self.twins_of(run.population, run.done.iter().chain(&run.waiting), query, left, right);
        let partition = self.state.partition.as_ref().and_then(|shard| Some((shard, shard.partition_edges(id)?)));
        if twins.is_empty() && partition.is_none() {
            return None;
        }
        let node_of =
            |operand: &OperandId| QueryOutput { is_left: false, pattern_node: parts.operands[*operand].pattern_node };
        let (mut keys, mut outputs) = (Vec::new(), query.key.outputs.to_vec());
        for node in operands.iter().map(node_of) {
            keys.extend((!keys.contains(&node)).then_some(node));
            outputs.extend((!outputs.contains(&node)).then_some(node));
        }
        let mut prove = |left, outputs, checks| {
            let (goal, remaining) = (ProofGoal { query, outputs, checks }, &mut run.budget.cost);
            let choices = Proof::solve(goal, parts, &self.state.values, Some(left), right, remaining, Payer::Query(id));
            choices.unwrap_or_default()
        };
        let passes =
            |twin: &&Tuple| Measures::of(right, Some(twin), parts, &self.state.values).reach(&query.key.bounds);
        let excluded: BTreeSet<OutputNodes> =
            twins.into_iter().filter(passes).flat_map(|twin| prove(twin, &keys, ProofChecks::Blocks)).collect();
        let chosen = |nodes: &OutputNodes, node: &QueryOutput| {
            nodes[outputs.iter().take_while(|output| *output != node).count()]
        };
        let value = |nodes: &OutputNodes, operand: OperandId| {
            let node = chosen(nodes, &node_of(&operand));
            right
                .cells_of(operand)
                .find(|cell| right.bindings[cell.binding as usize].node == node)
                .map(|cell| cell.value)
        };
        let is_in_bucket = |nodes: &OutputNodes| {
            partition.is_none_or(|(shard, edges)| {
                let key: Vec<_> = edges.iter().filter_map(|edge| value(nodes, parts.edges[*edge].right)).collect();
                shard.owns_key(&key, &self.state.values)
            })
        };
        let has_no_twin = |nodes: &OutputNodes| {
            !excluded.contains(&keys.iter().map(|key| chosen(nodes, key)).collect::<OutputNodes>())
        };
        let results = prove(left, &outputs, ProofChecks::All)
            .into_iter()
            .filter(|nodes| is_in_bucket(nodes) && has_no_twin(nodes));
        Some(results.map(|nodes| OutputNodes::from_slice(&nodes[..query.key.outputs.len()])).collect())
    }
}
