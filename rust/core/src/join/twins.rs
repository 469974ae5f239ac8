//! A partner that is not later than the left side must not match the left block with the same key, or two heartbeats
//! would answer each other. A *twin* is the tuple which shows that: it is of the left source, and of the partner's document.

use super::bounds::Measures;
use super::budget::Payer;
use super::evaluate::Joining;
use super::node_choice::{Checks, Given, NodeChoice, Question};
use super::parts::{OperandId, QueryId, SourceId};
use super::query::Output;
use super::state::State;
use super::tuple::Tuple;
use super::values::TupleId;
use std::collections::BTreeSet;

/// Whether a tuple is of a source, and of the one document of another tuple.
pub(super) fn is_twin(tuple: &Tuple, source: SourceId, of: &Tuple) -> bool {
    tuple.source == source && tuple.parts.len() == 1 && tuple.parts[0].document == of.parts[0].document
}

impl State {
    /// The posted twins in a source that share a value of some operands with a partner.
    pub(super) fn posted_twins(&self, source: SourceId, partner: &Tuple, operands: &[OperandId]) -> BTreeSet<TupleId> {
        if partner.source != source && self.documents[partner.parts[0].document].tuples < 2 {
            return BTreeSet::new();
        }
        let cells = operands.iter().flat_map(|operand| partner.cells_of(*operand));
        let tied = cells.flat_map(|cell| self.values.postings(cell.value)).map(|posting| posting.tuple);
        tied.filter(|id| self.heads[*id as usize].time == partner.time && is_twin(&self.tuples[*id], source, partner))
            .collect()
    }

    /// The results of `FOLLOWED BY` for a partner that is not later, without the keys that the partner's twins have.
    /// None if the pair gives the same results as any other.
    ///
    /// A bucket has the twins of its own keys only, and so gives only the results of these keys.
    pub(super) fn without_twins(
        &self,
        run: &mut Joining<'_>,
        id: QueryId,
        left: &Tuple,
        right: &Tuple,
    ) -> Option<BTreeSet<Given>> {
        let (parts, query) = (run.population.parts(), &run.population.queries()[id]);
        let operands: Vec<OperandId> = query.key.edges.iter().map(|edge| parts.edges[*edge].right).collect();
        let kept = self.posted_twins(left.source, right, &operands[..1]).into_iter().map(|id| &self.tuples[id]);
        let new = run.done.iter().chain(&run.waiting).chain([right]);
        let twins: Vec<&Tuple> = kept.chain(new.filter(|own| is_twin(own, left.source, right))).collect();
        let partition = self.shard.as_ref().and_then(|shard| Some((shard, shard.partition_of(id)?)));
        if left.parts.len() > 1 || (twins.is_empty() && partition.is_none()) {
            return None;
        }
        let node_of = |operand: &OperandId| Output { is_left: false, definition: parts.operands[*operand].definition };
        let (mut keys, mut outputs) = (Vec::new(), query.key.outputs.to_vec());
        for node in operands.iter().map(node_of) {
            keys.extend((!keys.contains(&node)).then_some(node));
            outputs.extend((!outputs.contains(&node)).then_some(node));
        }
        let mut ask = |left, outputs, checks| {
            let (question, purse) = (Question { query, outputs, checks }, &mut run.budget.cost);
            let choices = NodeChoice::ask(question, parts, &self.values, Some(left), right, purse, Payer::Query(id));
            choices.unwrap_or_default()
        };
        let passes = |twin: &&Tuple| Measures::of(right, Some(twin), parts, &self.values).reach(&query.key.bounds);
        let excluded: BTreeSet<Given> =
            twins.into_iter().filter(passes).flat_map(|twin| ask(twin, &keys, Checks::Blocks)).collect();
        let chosen = |nodes: &Given, node: &Output| nodes[outputs.iter().take_while(|own| *own != node).count()];
        let value = |nodes: &Given, operand: OperandId| {
            let node = chosen(nodes, &node_of(&operand));
            right.cells_of(operand).find(|cell| right.bindings[cell.binding as usize].node == node).map(|own| own.value)
        };
        let is_own = |nodes: &Given| {
            partition.is_none_or(|(shard, edges)| {
                shard.has_values(edges.iter().filter_map(|edge| value(nodes, parts.edges[*edge].right)), &self.values)
            })
        };
        let is_free = |nodes: &Given| !excluded.contains(&keys.iter().map(|key| chosen(nodes, key)).collect::<Given>());
        let all = ask(left, &outputs, Checks::All).into_iter().filter(|nodes| is_own(nodes) && is_free(nodes));
        Some(all.map(|nodes| Given::from_slice(&nodes[..query.key.outputs.len()])).collect())
    }
}
