//! Loads the data for the next documents into the processor's cache before they are joined. It changes no state.
//!
//! With thousands of patterns, nearly every pointer that joining follows is a cache miss, and each miss waits for the
//! one before. Here each *stage* follows one pointer for all documents, so the processor overlaps their loads.
//! `black_box` keeps the compiler from removing unused reads.
//!
//! Prefetching serves the workload of the benchmark `esper`, in which each of 10,000 customers has a pattern.
//! Without it, that workload takes about a third longer.

use super::Engine;
use super::publish::ExtractedDocument;
use crate::extract::witnesses::Witness;
use crate::ids::TupleId;
use crate::plan::conditions::Form;
use crate::plan::parts::{EdgeId, Source, SourceId};
use crate::plan::population::Population;
use crate::plan::streams::flows::Origin;
use sardonyx_index::cache_lines::{prefetch, prefetch_text};
use std::hint::black_box;

/// The data for this many documents fits into the cache.
pub(super) const PREFETCH_DOCUMENTS: usize = 32;
const MAX_ITEMS: usize = 4 * PREFETCH_DOCUMENTS;
/// A smaller plan or state stays in the cache anyway.
const MIN_SOURCES: usize = 128;
const MIN_TUPLES: usize = 1024;

/// An edge that probably holds between a stored left tuple and a new right tuple, with their sources.
type LikelyPair = (EdgeId, [SourceId; 2]);

/// Runs one stage.
#[inline]
fn stage<T>(items: impl Iterator<Item = T>) -> Vec<T> {
    let mut list = Vec::with_capacity(MAX_ITEMS);
    items.take(MAX_ITEMS).for_each(|item| list.push(item));
    list
}

/// Runs one stage, and starts loading its results.
#[inline]
fn load<'t, T>(items: impl Iterator<Item = &'t T>) -> Vec<&'t T> {
    let list = stage(items);
    list.iter().for_each(|item| prefetch(*item));
    list
}

/// Loads the parts of the plan and of the state that joining `documents` will read.
pub(super) fn prefetch_documents(population: &Population, engine: &Engine, documents: &[ExtractedDocument<'_>]) {
    let parts = population.parts();
    let is_plan_large = parts.sources.count() >= MIN_SOURCES;
    if !is_plan_large && engine.state.tuples.count() < MIN_TUPLES {
        return;
    }
    let witnesses = load(documents.iter().flat_map(|document| &document.witnesses.tuples));
    for witness in &witnesses {
        prefetch(&*witness.values);
        witness.text.iter().for_each(|text| prefetch_text(&text.xml));
    }
    prefetch_expiring(engine, documents);
    let pairs = prefetch_partners(population, engine, &witnesses);
    if is_plan_large {
        let watching = pairs.iter().filter(|_| population.has_deadlines()).map(|(_, [left, _])| *left);
        let ids = witnesses.iter().map(|witness| witness.source).chain(watching);
        let sources = load(ids.filter_map(|id| parts.sources.get(id)));
        prefetch_queries(population, engine, &pairs);
        if population.has_deadlines() {
            prefetch_shapes(&sources);
            prefetch_groupings(population, &witnesses);
        }
    }
}

/// Loads the tuples that the documents will expire, from the queues for the last document's stream and root paths.
fn prefetch_expiring(engine: &Engine, documents: &[ExtractedDocument<'_>]) {
    let (Some(last), state) = (documents.last(), &engine.state) else { return };
    let watermark = state.watermarks.minus_lateness(last.time);
    let slots = state.watermarks.slots_with_paths(state.watermarks.slot(last.stream.map(Origin::Stream)));
    let entries =
        slots.filter_map(|slot| state.expiry.queues.get(slot)).flat_map(|queue| queue.near_front(documents.len()));
    prefetch_tuples(engine, &stage(entries.filter(|(until, ..)| *until < watermark).map(|(_, id, _)| *id)));
}

/// Loads the last tuples on the posting list of each compared value.
fn prefetch_partners(population: &Population, engine: &Engine, witnesses: &[&Witness<'_>]) -> Vec<LikelyPair> {
    let (operands, state) = (&population.parts().operands, &engine.state);
    let values = witnesses.iter().flat_map(|witness| witness.values.iter().map(|value| (witness.source, value)));
    let values = stage(values.filter_map(|(source, value)| Some((source, operands.get(value.operand)?, value))));
    let hashes = stage(values.into_iter().filter_map(|(source, operand, value)| {
        prefetch(operand);
        Some((source, operand, state.values.short_hash(&value.value)?))
    }));
    let known = stage(hashes.into_iter().filter_map(|(source, operand, hash)| {
        let id = state.values.guess(hash)?;
        state.values.prefetch(id);
        Some((source, &operand.as_right, id))
    }));
    let postings =
        stage(known.into_iter().filter(|(_, edges, _)| !edges.is_empty()).flat_map(|(source, edges, id)| {
            state.values.postings(id).iter().rev().take(2).map(move |posting| (source, edges, posting))
        }));
    let partners = stage(
        postings
            .into_iter()
            .filter_map(|(source, edges, posting)| Some((posting.tuple, *edges.get(&posting.operand)?, source))),
    );
    prefetch_tuples(engine, &stage(partners.iter().map(|(id, ..)| *id)));
    stage(partners.into_iter().map(|(id, edge, right)| (edge, [state.tuples[id].source, right])))
}

/// Loads everything that pairing or removing the tuples reads. They need not exist any more.
fn prefetch_tuples(engine: &Engine, ids: &[TupleId]) {
    let (state, watches) = (&engine.state, &engine.absences.watches);
    for id in ids.iter().copied() {
        state.tuples.prefetch(id);
        state.heads.get(id as usize).into_iter().for_each(prefetch);
        watches.prefetch_pins(id);
    }
    let tuples = || ids.iter().filter_map(|id| state.tuples.get(*id));
    for tuple in tuples() {
        prefetch(&*tuple.bindings);
        prefetch(&*tuple.cells);
        state.documents.prefetch(tuple.roots[0].document);
        tuple.roots[0].text.iter().for_each(|text| prefetch_text(&text.xml));
    }
    ids.iter().for_each(|id| watches.prefetch_watch(*id));
    for tuple in tuples() {
        tuple.cells.iter().take(4).for_each(|cell| state.values.prefetch(cell.value));
        prefetch_text(&state.documents[tuple.roots[0].document].id);
    }
}

/// Loads the cached decision of each pair, with one query and its condition or subscription.
fn prefetch_queries(population: &Population, engine: &Engine, pairs: &[LikelyPair]) {
    let cache = &engine.pairs.decisions;
    let sets = stage(pairs.iter().filter_map(|(edge, sources)| Some((cache.peek_set(*edge)?, *sources))));
    if sets.is_empty() {
        return;
    }
    let decisions = load(sets.into_iter().filter_map(|(set, sources)| cache.peek(set, sources)));
    decisions.iter().for_each(|decision| decision.prefetch_conditions());
    let queries = load(decisions.iter().filter_map(|decision| population.queries().get(decision.likely_query()?)));
    let forms = load(queries.iter().filter_map(|query| Some(&*query.key.condition.as_ref()?.form)));
    let unconditional = queries.iter().filter(|query| query.key.condition.is_none());
    let subscriptions =
        load(unconditional.filter_map(|query| population.subscriptions().get(*query.subscriptions.first()?)));
    forms.into_iter().for_each(Form::prefetch);
    subscriptions.iter().for_each(|subscription| prefetch_text(&subscription.id));
}

/// Loads the first keys and the first shape of each source.
fn prefetch_shapes(sources: &[&Source]) {
    let plans = load(sources.iter().filter_map(|source| Some(&**source.by_shapes.get()?)));
    plans.iter().flat_map(|plan| &plan.keys).filter_map(|keys| keys.keys().next()).for_each(prefetch);
    plans.iter().filter_map(|plan| plan.shapes.keys().next()).for_each(prefetch);
    let shapes = load(plans.iter().filter_map(|plan| Some(&**plan.shapes.iter().next()?.1.first()?)));
    shapes.iter().for_each(|shape| shape.members.prefetch());
    load(shapes.iter().filter_map(|shape| shape.form.as_deref())).into_iter().for_each(Form::prefetch);
}

/// Loads the first grouping that each witness adds to.
fn prefetch_groupings(population: &Population, witnesses: &[&Witness<'_>]) {
    let listed = witnesses.iter().filter_map(|tuple| {
        let groupings = population.parts().sources.get(tuple.source)?.groupings.get()?;
        Some(groupings.listed_under(tuple.values.last()?.operand))
    });
    let listed = stage(listed);
    let groupings = || listed.iter().filter_map(|list| list.first());
    for grouping in groupings() {
        black_box((grouping.key.source, grouping.queries.first().copied(), grouping.thresholds.since()));
    }
    for grouping in groupings() {
        black_box((grouping.any_query(population).right.nodes.len(), grouping.thresholds.base.nodes.len()));
    }
    for grouping in groupings() {
        let tree = &grouping.thresholds.base;
        black_box((grouping.any_query(population).right.nodes[0], tree.root().windows, tree.root().bounds.1.get(0)));
        black_box((tree.ranks[0], tree.conditions[0].0.min_total));
    }
}
