//! Turns a pair into a partial match: the left side of the next step of a chain.
//!
//! A partial match has an artificial root with one child for each output of its step. It copies the values that later
//! steps read, so those steps can treat it like any other tuple. Both `pairs/` and the `NEXT` of `absences/` produce
//! partial matches.

use crate::extract::witnesses::Binding;
use crate::plan::budget::Payer;
use crate::plan::parts::{NO_PATH, SourceId};
use crate::plan::population::Population;
use crate::plan::query::Query;
use crate::state::State;
use crate::state::results::query_result::OutputNodes;
use crate::state::tuples::step_sets::StepSet;
use crate::state::tuples::tuple::{BlockRoot, DocumentId, NOT_POSTED, Tuple, TupleCell};
use smallvec::SmallVec;

/// The identity of a partial match. `Tuple` describes the versions.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct MatchKey {
    pub(crate) source: SourceId,
    documents: SmallVec<DocumentId, 4>,
    nodes: OutputNodes,
    pub(super) version: u64,
    pub(super) since: u64,
    /// Whether an unread or late document may have prevented a `NEXT` pair in the chain so far.
    pub(crate) is_uncertain: bool,
}

impl MatchKey {
    pub(super) fn new(state: &State, source: SourceId, left: &Tuple, right: &Tuple, nodes: &OutputNodes) -> MatchKey {
        MatchKey {
            source,
            documents: left.roots.iter().chain(&right.roots).map(|root| root.document).collect(),
            nodes: OutputNodes::from(&nodes[..]),
            version: left.version.min(right.version),
            since: left.since.max(right.since),
            is_uncertain: state.is_uncertain(left),
        }
    }
}

/// The data for the tuple of a partial match; `Tuple` describes the fields. The cells hold no references yet, so the
/// two original tuples must stay until that tuple is created.
#[derive(Clone, Debug)]
pub(crate) struct PartialMatch {
    pub(crate) key: MatchKey,
    pub(crate) roots: SmallVec<BlockRoot, 1>,
    pub(super) time: i64,
    pub(super) bindings: Vec<Binding>,
    pub(super) cells: Vec<TupleCell>,
    /// Empty unless the source is a step group.
    pub(super) steps: StepSet,
}

impl PartialMatch {
    pub(super) fn new(
        population: &Population,
        query: &Query,
        key: MatchKey,
        left: &Tuple,
        right: &Tuple,
    ) -> PartialMatch {
        let (bindings, cells) = copy_outputs(population, query, key.source, left, right, &key.nodes);
        let (roots, mut steps) = (left.roots.iter().chain(&right.roots).cloned().collect(), StepSet::default());
        if query.key.step_group.is_some() {
            steps.insert(query.step_number);
        }
        PartialMatch { key, roots, time: left.time.max(right.time), bindings, cells, steps }
    }

    pub(crate) fn is_grouped(&self) -> bool {
        !self.steps.is_empty()
    }

    /// A step of a group pays for the partial matches that no other step has.
    pub(super) fn payer(&self, population: &Population) -> Payer {
        let step = self
            .steps
            .only_step()
            .and_then(|number| population.parts().sources[self.key.source].grouped_steps.get(&number));
        step.map_or(Payer::Chain(self.key.source), |step| Payer::Query(*step))
    }

    /// Like [`Self::payer`], but for memory.
    pub(super) fn state_payer(&self, population: &Population) -> Payer {
        match self.payer(population) {
            Payer::Chain(source) if self.is_grouped() => Payer::SharedMatches(source),
            payer => payer,
        }
    }
}

/// Copies the output `nodes` of a pair, and the values that later steps read, into the pattern nodes of `source`.
fn copy_outputs(
    population: &Population,
    query: &Query,
    source: u32,
    left: &Tuple,
    right: &Tuple,
    nodes: &OutputNodes,
) -> (Vec<Binding>, Vec<TupleCell>) {
    let parts = population.parts();
    let mut bindings = Vec::new();
    let mut cells = Vec::new();
    for pattern_node in &parts.sources[source].pattern_nodes {
        let key = &parts.pattern_nodes[*pattern_node].key;
        if key.path == NO_PATH {
            bindings.push(Binding { pattern_node: *pattern_node, parent: 0, node: 0 });
            continue;
        }
        let position = key.path as usize;
        let (output, node) = (query.key.outputs[position], nodes[position]);
        let tuple = if output.is_left { left } else { right };
        let is_bound = |binding: &Binding| binding.pattern_node == output.pattern_node && binding.node == node;
        let Some(bound) = tuple.bindings.iter().position(is_bound) else { continue };
        for operand in &parts.pattern_nodes[*pattern_node].operands {
            let reading = parts.operands[*operand].reading;
            let origin = parts.pattern_nodes[output.pattern_node].operands.iter();
            let origin = origin.copied().find(|other| parts.operands[*other].reading == reading);
            let value = origin.and_then(|origin| tuple.value(origin, bound as u32));
            if let Some(value) = value {
                let binding = bindings.len() as u32;
                cells.push(TupleCell { operand: *operand, binding, value, posting: NOT_POSTED });
            }
        }
        bindings.push(Binding { pattern_node: *pattern_node, parent: 0, node });
    }
    (bindings, cells)
}
