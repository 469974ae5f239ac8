//! Loads the data for the next documents into the processor's cache before they are joined. It changes no state.
//!
//! With thousands of patterns, nearly every pointer that joining follows is a cache miss, and each miss waits for the
//! one before. Here the loads of different documents are independent, so the processor overlaps them. Each loop follows
//! few pointers, since only short iterations overlap. `black_box` keeps the compiler from removing the unused reads.

use super::publish::ExtractedDocument;
use crate::extract::witnesses::Witness;
use crate::plan::absences::shapes::Shape;
use crate::plan::parts::Source;
use crate::plan::population::Population;
use crate::state::State;
use crate::state::tuples::tuple::Tuple;
use smallvec::SmallVec;
use std::hint::black_box;

/// The data for this many documents fits into the cache.
pub(super) const PREFETCH_DOCUMENTS: usize = 32;
const MAX_ITEMS: usize = 2 * PREFETCH_DOCUMENTS;

type PrefetchList<T> = SmallVec<[T; MAX_ITEMS]>;

/// Touches the parts of the plan and of the state that joining `documents` will read.
pub(super) fn prefetch(population: &Population, state: &State, documents: &[ExtractedDocument<'_>]) {
    let parts = population.parts();
    let witnesses: PrefetchList<&Witness<'_>> =
        documents.iter().flat_map(|document| &document.witnesses.tuples).take(MAX_ITEMS).collect();
    for source in witnesses.iter().filter_map(|tuple| parts.sources.get(tuple.source)) {
        black_box((
            source.pattern_nodes.len(),
            source.watching_queries.len(),
            source.totals.len(),
            source.single_block_queries.len(),
        ));
        black_box((source.may_pair(), source.bounded_queries.len(), source.longest_window()));
    }
    for value in witnesses.iter().flat_map(|tuple| &tuple.values).take(2 * MAX_ITEMS) {
        black_box((
            parts.operands.get(value.operand).map(|operand| (operand.pattern_node, operand.is_joined())),
            value.value.bytes().next(),
        ));
    }
    if population.has_deadlines() {
        let partners = prefetch_partners(population, state, &witnesses);
        let sources =
            witnesses.iter().map(|witness| witness.source).chain(partners.iter().map(|partner| partner.source));
        prefetch_shapes(&sources.filter_map(|id| parts.sources.get(id)).take(MAX_ITEMS).collect::<PrefetchList<_>>());
        prefetch_groupings(population, &witnesses);
    }
}

/// Touches the last tuple on the posting list of each compared value, and returns those tuples.
fn prefetch_partners<'s>(
    population: &Population,
    state: &'s State,
    witnesses: &[&Witness<'_>],
) -> PrefetchList<&'s Tuple> {
    let operands = &population.parts().operands;
    let values = witnesses.iter().flat_map(|tuple| &tuple.values).take(2 * MAX_ITEMS);
    let joined =
        values.filter_map(|value| Some((operands.get(value.operand).filter(|operand| operand.is_joined())?, value)));
    let known = joined.filter_map(|(operand, value)| Some((operand, state.values.find(&value.value)?)));
    let postings: PrefetchList<_> =
        known.filter_map(|(operand, id)| Some((operand, state.values.postings(id).last()?))).take(MAX_ITEMS).collect();
    for (operand, posting) in &postings {
        black_box((operand.as_right.contains_key(&posting.operand), state.heads[posting.tuple as usize].time));
    }
    let partners: PrefetchList<&Tuple> = postings.iter().map(|(_, posting)| &state.tuples[posting.tuple]).collect();
    for tuple in &partners {
        black_box((tuple.bindings[0].node, tuple.cells[0].value, state.documents[tuple.roots[0].document].time));
    }
    partners
}

/// Touches the first shape of each source.
fn prefetch_shapes(sources: &[&Source]) {
    let plans: PrefetchList<_> = sources.iter().filter_map(|source| source.by_shapes.get()).collect();
    for plan in &plans {
        black_box((plan.max_window, plan.shapes.len(), plan.keys[0].len(), plan.has_next()));
    }
    for plan in &plans {
        black_box((plan.shapes.values().next().map(Vec::len), plan.keys[0].keys().next().map(Vec::len)));
    }
    let shapes: PrefetchList<&Shape> =
        plans.iter().filter_map(|plan| Some(&**plan.shapes.values().next()?.first()?)).collect();
    for shape in &shapes {
        black_box((shape.left.nodes.len(), shape.right.nodes.len(), shape.members.is_empty(), shape.stream_set));
    }
    for Shape { left, right, members, .. } in &shapes {
        black_box([left, right].map(|layout| (layout.nodes.first().copied(), layout.operands.first().copied())));
        black_box((members.corners().0[0], members.root().entries().next().map(|(item, point)| (item, point[0]))));
    }
}

/// Touches the first grouping that each witness adds to.
fn prefetch_groupings(population: &Population, witnesses: &[&Witness<'_>]) {
    let listed = witnesses.iter().filter_map(|tuple| {
        let groupings = population.parts().sources.get(tuple.source)?.groupings.get()?;
        Some(groupings.listed_under(tuple.values.last()?.operand))
    });
    let listed: PrefetchList<_> = listed.collect();
    let groupings = || listed.iter().filter_map(|list| list.first());
    for grouping in groupings() {
        black_box((grouping.key.source, grouping.queries.first().copied(), grouping.thresholds.since()));
    }
    for grouping in groupings() {
        black_box((grouping.any_query(population).right.nodes.len(), grouping.thresholds.base.nodes.len()));
    }
    for grouping in groupings() {
        let tree = &grouping.thresholds.base;
        black_box((grouping.any_query(population).right.nodes[0], tree.root().windows, tree.root().bounds.1[0]));
        black_box((tree.ranks[0], tree.conditions[0].0.min_total));
    }
}
