//! Loads the data for the next documents into the processor's cache before they are joined. It changes no state.
//!
//! With thousands of patterns, nearly every pointer that joining follows is a cache miss, and each miss waits for the
//! one before. Here each *stage* follows one pointer for all documents, so the processor overlaps their loads.
//! `black_box` keeps the compiler from removing unused reads.
//!
//! Prefetching serves the workload of the benchmark `esper`, in which each of 10,000 customers has a pattern.
//! Without it, that workload takes about a third longer. Timers and expiries read tuples and series that are as old
//! as `lateness` or a window, and so have left the cache in any busy stream.

use super::Engine;
use super::publish::ExtractedDocument;
use crate::extract::witnesses::Witness;
use crate::ids::TupleId;
use crate::plan::conditions::Form;
use crate::plan::parts::{EdgeId, Source, SourceId};
use crate::plan::population::Population;
use crate::plan::streams::flows::Origin;
use crate::plan::totals::groupings::Grouping;
use crate::state::tuples::documents::name_hash;
use crate::state::tuples::tuple::NOT_POSTED;
use crate::time::timers::TimerTask;
use sardonyx_index::cache_lines::{prefetch, prefetch_text};
use std::hint::black_box;

/// The data for this many documents fits into the cache.
pub(super) const PREFETCH_DOCUMENTS: usize = 32;
const MAX_ITEMS: usize = 4 * PREFETCH_DOCUMENTS;
/// A smaller plan or state stays in the cache anyway.
const MIN_SOURCES: usize = 128;
const MIN_TUPLES: usize = 1024;
const MIN_TIMERS: usize = 1024;
/// A longer posting list is not loaded whole.
const MAX_POSTINGS: usize = 16;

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
fn load<'t, T: ?Sized>(items: impl Iterator<Item = &'t T>) -> Vec<&'t T> {
    let list = stage(items);
    list.iter().for_each(|item| prefetch(*item));
    list
}

/// Loads the parts of the plan and of the state that joining `documents` will read.
pub(super) fn prefetch_documents(population: &Population, engine: &Engine, documents: &[ExtractedDocument<'_>]) {
    let parts = population.parts();
    let is_plan_large = parts.sources.count() >= MIN_SOURCES;
    if !is_plan_large && engine.state.tuples.count() < MIN_TUPLES && engine.state.timers.count() < MIN_TIMERS {
        return;
    }
    let witnesses = load(documents.iter().flat_map(|document| &document.witnesses.tuples));
    for witness in &witnesses {
        prefetch(&*witness.values);
        witness.text.iter().for_each(|text| prefetch_text(&text.xml));
    }
    let Some(last) = documents.last() else { return };
    let watermark = engine.state.watermarks.minus_lateness(last.time);
    documents.iter().for_each(|document| engine.state.prefetch_name(name_hash(document.stream, document.id)));
    prefetch_expiring(engine, last.stream, watermark);
    if population.has_deadlines() {
        prefetch_due(engine, watermark, is_plan_large);
        prefetch_series(population, engine, &witnesses);
    }
    let pairs = prefetch_partners(population, engine, &witnesses);
    if is_plan_large {
        let watching = pairs.iter().filter(|_| population.has_deadlines()).map(|(_, [left, _])| *left);
        let ids = witnesses.iter().map(|witness| witness.source).chain(watching);
        let sources = load(ids.filter_map(|id| parts.sources.get(id)));
        prefetch_queries(population, engine, &pairs);
        if population.has_deadlines() {
            prefetch_shapes(&sources);
        }
    }
}

/// Loads the tuples that a watermark will expire, from the queues for a stream and its root paths.
fn prefetch_expiring(engine: &Engine, stream: Option<&str>, watermark: i64) {
    let state = &engine.state;
    let slots = state.watermarks.slots_with_paths(state.watermarks.slot(stream.map(Origin::Stream)));
    let queues = slots.filter_map(|slot| state.expiry.queues.get(slot));
    let ids = stage(queues.flat_map(|queue| queue.due(move |(until, ..)| *until < watermark)).map(|(_, id, _)| *id));
    prefetch_removal(engine, &ids);
}

/// Loads everything that removing the tuples reads or changes.
fn prefetch_removal(engine: &Engine, ids: &[TupleId]) {
    let state = &engine.state;
    prefetch_tuples(engine, ids);
    // The last posting of each value moves into the gap, which changes the cells of its tuple.
    let tuples = || ids.iter().filter_map(|id| state.tuples.get(*id));
    let cells = tuples().flat_map(|tuple| &tuple.cells).filter(|cell| cell.posting != NOT_POSTED);
    let lists = load(cells.map(|cell| state.values.postings(cell.value)).filter(|postings| postings.len() > 1));
    tuples().for_each(|tuple| state.prefetch_name(tuple.roots[0].name_hash));
    let moved = stage(lists.into_iter().filter_map(|postings| Some(postings.last()?.tuple)));
    moved.iter().for_each(|id| state.tuples.prefetch(*id));
    moved.iter().for_each(|id| prefetch(&*state.tuples[*id].cells));
}

/// Loads the watches and series that a watermark will fire or expire.
fn prefetch_due(engine: &Engine, watermark: i64, is_plan_large: bool) {
    let (timers, watches) = (&engine.state.timers, &engine.absences.watches);
    let sets = stage(timers.heads().take(PREFETCH_DOCUMENTS).take_while(|(timer, _)| timer.due < watermark));
    let due = sets.iter().flat_map(|(_, set)| timers.iter_set(*set).take_while(|timer| timer.due < watermark));
    let mut series = Vec::new();
    let mut watch_ids = stage(sets.iter().flat_map(|(_, set)| watches.expiring(*set, watermark)));
    for timer in due.take(MAX_ITEMS) {
        match timer.task() {
            TimerTask::Next(id) | TimerTask::Absence(id) => watch_ids.push(id),
            TimerTask::Total(id) => series.push(id),
            TimerTask::Quiet => {}
        }
    }
    let tuples = watches.prefetch_watches(&watch_ids);
    prefetch_removal(engine, &tuples);
    let groupings = engine.totals.prefetch_firing(&series);
    if let Some((_, set)) = sets.first().filter(|_| !series.is_empty()) {
        engine.totals.prefetch_trimmed(*set, watermark, PREFETCH_DOCUMENTS);
    }
    if is_plan_large {
        prefetch_groupings(&groupings);
    }
}

/// Loads the first grouping that each witness adds to, and its series if it has one key.
fn prefetch_series(population: &Population, engine: &Engine, witnesses: &[&Witness<'_>]) {
    let listed = stage(witnesses.iter().filter_map(|witness| {
        let groupings = population.parts().sources.get(witness.source)?.groupings.get()?;
        Some((groupings.listed_under(witness.values.last()?.operand), *witness))
    }));
    let first = stage(listed.into_iter().filter_map(|(groupings, witness)| Some((&**groupings.first()?, witness))));
    first.iter().for_each(|(grouping, _)| prefetch(*grouping));
    let keys = stage(first.iter().filter_map(|(grouping, witness)| {
        let [key] = grouping.key.keys[..] else { return None };
        Some((*grouping, &*witness.values.iter().find(|value| value.operand == key)?.value))
    }));
    for (grouping, _) in &first {
        black_box(grouping.any_query(population).right.nodes.len());
    }
    engine.totals.prefetch_arrivals(&keys);
    first.iter().for_each(|(grouping, _)| prefetch(&grouping.any_query(population).right.nodes[0]));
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
    let joined = known.into_iter().filter(|(_, edges, _)| !edges.is_empty());
    let lists = stage(joined.map(|(source, edges, id)| (source, edges, state.values.postings(id))));
    for (_, edges, postings) in &lists {
        prefetch(&postings[postings.len().saturating_sub(MAX_POSTINGS)..]);
        edges.keys().next().into_iter().for_each(prefetch);
    }
    // A new tuple reads the head and the watch of each earlier tuple, even if that has a partner.
    let earlier = || lists.iter().flat_map(|(.., postings)| postings.iter().rev().take(MAX_POSTINGS).skip(2));
    for posting in earlier() {
        prefetch(&state.heads[posting.tuple as usize]);
        engine.absences.watches.prefetch_pins(posting.tuple);
    }
    earlier().for_each(|posting| engine.absences.watches.prefetch_watch(posting.tuple));
    let postings = stage(lists.iter().flat_map(|(source, edges, postings)| {
        postings.iter().rev().take(2).map(move |posting| (*source, *edges, posting))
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

/// Loads the conditions of some groupings.
fn prefetch_groupings(groupings: &[&Grouping]) {
    for tree in load(groupings.iter().map(|grouping| &*grouping.thresholds.base)) {
        prefetch(tree.root());
        prefetch(&tree.ranks[0]);
        prefetch(&tree.conditions[0]);
    }
}
