//! What a document means to a population of transformations.

use super::Snapshot;
use super::error::TransformError;
use super::execute::{Execution, GroupResult, Worker};
use super::segment::{PlanId, Segment, Subscriber, SubscriberId};
use sardonyx_document::Document;
use sardonyx_index::budget::Budget;
use sardonyx_index::population::{SnapshotSegment, Tombstones};
use std::borrow::Cow;
use std::sync::{Mutex, PoisonError};
use std::time::Instant;

/// One result, for all subscriptions of a plan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlanResult {
    /// The plan.
    pub plan: PlanId,
    /// The XML text.
    pub text: String,
    /// Whether the document has nothing for the query: only those hear of it who asked for that.
    pub is_empty: bool,
}

/// The results of one document.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Transformed {
    /// Results, in the order of the plans' numbers.
    pub results: Vec<PlanResult>,
    /// Plans that could not be evaluated.
    pub failures: Vec<(PlanId, TransformError)>,
    /// Whether the plans are those for documents that do not agree with the DTD.
    is_other: bool,
}

impl Transformed {
    /// The subscriptions that get a result, each with its number in [`Self::results`].
    pub fn recipients<'p>(
        &'p self,
        part: &'p SnapshotSegment<Segment>,
        stream: Option<&'p str>,
    ) -> impl Iterator<Item = (SubscriberId, usize)> + 'p {
        self.results.iter().enumerate().flat_map(move |(at, result)| {
            readers(self.segment(part), &part.removed, result.plan, stream)
                .filter(|id| !result.is_empty || part.segment.subscriber(*id).notify_empty)
                .map(move |id| (id, at))
        })
    }

    /// The subscriptions that failed, and why.
    pub fn failed<'p>(
        &'p self,
        part: &'p SnapshotSegment<Segment>,
        stream: Option<&'p str>,
    ) -> impl Iterator<Item = (&'p Subscriber, &'p TransformError)> + 'p {
        self.failures.iter().flat_map(move |(plan, error)| {
            let ids = readers(self.segment(part), &part.removed, *plan, stream);
            ids.map(move |id| (part.segment.subscriber(id), error))
        })
    }

    /// The segment that has the plans.
    fn segment<'p>(&self, part: &'p SnapshotSegment<Segment>) -> &'p Segment {
        if self.is_other && relies_on_schema(part) { part.segment.for_others() } else { &part.segment }
    }
}

fn relies_on_schema(part: &SnapshotSegment<Segment>) -> bool {
    part.segment.operators().relied_on().is_some()
}

/// The live subscriptions of a plan that read a stream.
fn readers<'p>(
    segment: &'p Segment,
    removed: &'p Tombstones,
    plan: PlanId,
    stream: Option<&'p str>,
) -> impl Iterator<Item = SubscriberId> + 'p {
    let all = segment.plan(plan).subscribers.iter().copied();
    all.filter(move |id| !removed.contains(*id) && segment.subscriber(*id).reads(stream))
}

/// What the transformations of one document may cost together.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Units of work.
    pub cost: u64,
    /// Bytes of results.
    pub output_bytes: u64,
}

impl Limits {
    /// What each of so many documents gets that share these limits.
    pub fn shared_by(self, documents: u64) -> Limits {
        Limits { cost: self.cost / documents.max(1), output_bytes: self.output_bytes / documents.max(1) }
    }
}

/// What is left of [`Limits`].
struct Budgets {
    cost: Budget,
    output: Budget,
}

impl Budgets {
    fn new(limits: Limits, plans: usize) -> Budgets {
        Budgets { cost: Budget::new(limits.cost, plans), output: Budget::new(limits.output_bytes, plans) }
    }

    /// The error of what can not be done any more.
    fn excess(&self, error: TransformError) -> TransformError {
        match error {
            TransformError::CostLimit { .. } => TransformError::CostLimit { limit: self.cost.limit() },
            TransformError::OutputLimit { .. } => TransformError::OutputLimit { limit: self.output.limit() },
            dynamic @ TransformError::Dynamic { .. } => dynamic,
        }
    }
}

/// Transforms one document by one part of a population: by some plans, or by all that may give something. Those that
/// need more than they may cost now are among the failures.
fn transform_part(
    part: &SnapshotSegment<Segment>,
    worker: &mut Worker,
    document: &Document,
    plans: Option<&[PlanId]>,
    budgets: &mut Budgets,
) -> Transformed {
    worker.goes_on = plans.is_some();
    let segment = &*part.segment;
    let mut transformed = Transformed::default();
    let mut candidates = if plans.is_none() { segment.candidates(document) } else { Vec::new() };
    if plans.is_none() && candidates.is_empty() && segment.failures.is_empty() {
        return transformed;
    }
    let mut execution = Execution::new(segment, worker, document, budgets.cost.left());
    execution.add_failing(&mut candidates);
    let mut charged = 0;
    for id in plans.unwrap_or(&candidates) {
        budgets.cost.charge(execution.cost() - charged);
        charged = execution.cost();
        let plan = segment.plan(*id);
        execution.allow(budgets.cost.allowance(), budgets.output.allowance(), budgets.cost.left() / 2);
        if !is_wanted(part, *id) {
            continue;
        }
        match execution.text(plan, plan.tells_empty()) {
            Ok(None) => {}
            Ok(Some((text, is_something))) => {
                budgets.output.charge(text.len() as u64);
                transformed.results.push(PlanResult { plan: *id, text, is_empty: !is_something });
            }
            Err(error) => transformed.failures.push((*id, error)),
        }
    }
    budgets.cost.charge(execution.cost() - charged);
    transformed
}

/// What one subscription gets of a document.
///
/// # Errors
/// Why it fails on it.
pub fn transform_for(
    part: &SnapshotSegment<Segment>,
    subscriber: SubscriberId,
    document: &Document,
    stream: Option<&str>,
    limits: Limits,
) -> Result<Option<String>, TransformError> {
    let alone = Snapshot { generation: 0, segments: vec![part.clone()] };
    let mut workers = alone.workers();
    let transformed = alone.transform(&mut workers, document, limits).remove(0);
    alone.give_back(workers);
    let id = &part.segment.subscriber(subscriber).id;
    if let Some((_, error)) = transformed.failed(part, stream).find(|(failed, _)| failed.id == *id) {
        return Err(error.clone());
    }
    let own = transformed.recipients(part, stream).find(|(recipient, _)| *recipient == subscriber);
    Ok(own.map(|(_, at)| transformed.results[at].text.clone()))
}

/// How many operators a population has; segments share none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OperatorCounts {
    /// Plans that some subscription wants.
    pub plans: usize,
    /// Streams.
    pub streams: usize,
    /// Conditions.
    pub conditions: usize,
    /// Paths.
    pub paths: usize,
}

/// Whether any subscription still wants a plan.
pub(super) fn is_wanted(part: &SnapshotSegment<Segment>, plan: PlanId) -> bool {
    part.segment.plan(plan).subscribers.iter().any(|subscriber| !part.removed.contains(*subscriber))
}

/// The caches of one thread for a snapshot, one for each of its segments.
#[derive(Debug)]
pub struct Workers(Vec<Worker>);

/// Runs the transformations of a [`Snapshot`] on documents.
///
/// A thread takes [`workers`](Self::workers), calls [`transform`](Self::transform) for each document, and gives them back.
/// This is a trait only because snapshots are a type of the index's crate.
pub trait Transformer {
    /// Caches for transforming documents, used before or new.
    fn workers(&self) -> Workers;

    /// Takes them back.
    fn give_back(&self, workers: Workers);

    /// The same subscriptions with the plans that are right for a document: others, where some hold only for documents
    /// that agree with the DTD, and this one does not.
    fn plans_for(&self, document: &Document) -> Cow<'_, Snapshot>;

    /// Transforms one document: what each segment makes of it.
    fn transform(&self, workers: &mut Workers, document: &Document, limits: Limits) -> Vec<Transformed>;

    /// How many operators there are.
    fn operator_counts(&self) -> OperatorCounts;

    /// The groups of each plan that has something of a document, or why it fails, with the ids of its subscriptions.
    fn groups(
        &self,
        document: &Document,
        stream: Option<&str>,
        limits: Limits,
    ) -> Vec<(Vec<String>, Result<GroupResult, TransformError>)>;

    /// Transforms parsed documents over several passes, and measures it.
    fn profile(&self, documents: &[&Document], form: Form, passes: usize, cost_limit: u64) -> Profile;
}

impl Transformer for Snapshot {
    fn workers(&self) -> Workers {
        Workers(self.segments.iter().map(|part| part.segment.pool().take()).collect())
    }

    fn give_back(&self, workers: Workers) {
        for (part, worker) in self.segments.iter().zip(workers.0) {
            part.segment.pool().give_back(worker);
        }
    }

    fn plans_for(&self, document: &Document) -> Cow<'_, Snapshot> {
        let schema = self.segments.iter().find_map(|part| part.segment.operators().relied_on());
        if schema.is_none_or(|schema| schema.elements.agrees_with(document)) {
            return Cow::Borrowed(self);
        }
        let mut others = self.clone();
        for part in others.segments.iter_mut().filter(|part| relies_on_schema(part)) {
            part.segment = part.segment.for_others().clone();
        }
        Cow::Owned(others)
    }

    fn transform(&self, workers: &mut Workers, document: &Document, limits: Limits) -> Vec<Transformed> {
        let Cow::Owned(others) = self.plans_for(document) else {
            return transform_as_planned(self, workers, document, limits);
        };
        let mut workers = others.workers();
        let mut all = transform_as_planned(&others, &mut workers, document, limits);
        others.give_back(workers);
        all.iter_mut().for_each(|transformed| transformed.is_other = true);
        all
    }

    fn operator_counts(&self) -> OperatorCounts {
        let mut total = OperatorCounts::default();
        for part in &self.segments {
            let operators = part.segment.operators();
            total.plans += (0..part.segment.plan_count() as PlanId).filter(|plan| is_wanted(part, *plan)).count();
            total.streams += operators.streams().len();
            total.conditions += operators.conditions().len();
            total.paths += operators.paths().len();
        }
        total
    }

    fn groups(
        &self,
        document: &Document,
        stream: Option<&str>,
        limits: Limits,
    ) -> Vec<(Vec<String>, Result<GroupResult, TransformError>)> {
        let mut found = Vec::new();
        let planned = self.plans_for(document);
        let mut budgets = Budgets::new(limits, planned.segments.iter().map(|part| part.segment.plan_count()).sum());
        let mut workers = planned.workers();
        for (part, worker) in planned.segments.iter().zip(&mut workers.0) {
            let mut execution = Execution::new(&part.segment, worker, document, budgets.cost.left());
            let ids = |plan| -> Vec<String> {
                let readers = readers(&part.segment, &part.removed, plan, stream);
                readers.map(|id| part.segment.subscriber(id).id.to_string()).collect()
            };
            let mut waiting = execution.candidates();
            while !waiting.is_empty() {
                let mut exceeded = Vec::new();
                waiting.retain(|plan| {
                    let charged = execution.cost();
                    execution.allow(budgets.cost.allowance(), budgets.output.allowance(), budgets.cost.left() / 2);
                    let outcome = execution.groups(*plan);
                    budgets.cost.charge(execution.cost() - charged);
                    match outcome {
                        Ok(None) => {}
                        Ok(Some((groups, bytes))) => {
                            budgets.output.charge(bytes as u64);
                            found.push((ids(*plan), Ok(groups)));
                        }
                        Err(TransformError::CostLimit { .. }) => {
                            exceeded.push((*plan, TransformError::CostLimit { limit: budgets.cost.limit() }));
                            return true;
                        }
                        Err(TransformError::OutputLimit { .. }) => {
                            exceeded.push((*plan, TransformError::OutputLimit { limit: budgets.output.limit() }));
                            return true;
                        }
                        Err(error) => found.push((ids(*plan), Err(error))),
                    }
                    false
                });
                let (cost, output) = (budgets.cost.next_round(), budgets.output.next_round());
                if !cost && !output {
                    found.extend(exceeded.into_iter().map(|(plan, error)| (ids(plan), Err(error))));
                    break;
                }
            }
        }
        planned.give_back(workers);
        found
    }

    fn profile(&self, documents: &[&Document], form: Form, passes: usize, cost_limit: u64) -> Profile {
        let mut total = Profile::default();
        for _ in 0..passes {
            let mut pass = Profile::default();
            let started = Instant::now();
            let (own, others): (Vec<&Document>, Vec<&Document>) =
                documents.iter().partition(|document| matches!(self.plans_for(document), Cow::Borrowed(_)));
            pass.path_seconds = started.elapsed().as_secs_f64();
            pass.seconds = pass.path_seconds;
            add_profile(self, &own, form, cost_limit, &mut pass);
            if let Some(first) = others.first() {
                add_profile(&self.plans_for(first), &others, form, cost_limit, &mut pass);
            }
            let (seconds, path_seconds) = (total.seconds + pass.seconds, total.path_seconds + pass.path_seconds);
            total = Profile { seconds, path_seconds, ..pass };
        }
        total
    }
}

/// Plans that cost much wait until all others have been answered, see [`Budget`].
fn transform_as_planned(
    snapshot: &Snapshot,
    workers: &mut Workers,
    document: &Document,
    limits: Limits,
) -> Vec<Transformed> {
    if snapshot.segments.is_empty() {
        return Vec::new();
    }
    let plans = snapshot.segments.iter().map(|part| part.segment.plan_count()).sum();
    let mut budgets = Budgets::new(limits, plans);
    let mut parts: Vec<(&SnapshotSegment<Segment>, &mut Worker)> =
        snapshot.segments.iter().zip(&mut workers.0).collect();
    let first = parts.iter_mut().map(|(part, worker)| transform_part(part, worker, document, None, &mut budgets));
    let mut all: Vec<Transformed> = first.collect();
    let is_limit = |(_, error): &(PlanId, TransformError)| !matches!(error, TransformError::Dynamic { .. });
    while all.iter().any(|transformed| transformed.failures.iter().any(is_limit)) {
        let (cost, output) = (budgets.cost.next_round(), budgets.output.next_round());
        if !cost && !output {
            break;
        }
        for ((part, worker), transformed) in parts.iter_mut().zip(&mut all) {
            let waiting: Vec<PlanId> =
                transformed.failures.extract_if(.., |own| is_limit(own)).map(|own| own.0).collect();
            if !waiting.is_empty() {
                let more = transform_part(part, worker, document, Some(&waiting), &mut budgets);
                transformed.results.extend(more.results);
                transformed.results.sort_by_key(|result| result.plan);
                transformed.failures.extend(more.failures);
            }
        }
    }
    for transformed in &mut all {
        for (_, error) in &mut transformed.failures {
            *error = budgets.excess(error.clone());
        }
    }
    all
}

fn add_profile(snapshot: &Snapshot, documents: &[&Document], form: Form, cost_limit: u64, total: &mut Profile) {
    let mut workers = snapshot.workers();
    for (part, worker) in snapshot.segments.iter().zip(&mut workers.0) {
        let own = profile(&part.segment, worker, documents, form, cost_limit);
        total.seconds += own.seconds;
        total.path_seconds += own.path_seconds;
        total.candidates += own.candidates;
        total.results += own.results;
        total.groups += own.groups;
        total.text_bytes += own.text_bytes;
        total.failures += own.failures;
    }
    snapshot.give_back(workers);
}

/// Caches of threads that are not at work.
#[derive(Debug, Default)]
pub(super) struct Pool {
    idle: Mutex<Vec<Worker>>,
}

impl Pool {
    fn take(&self) -> Worker {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner).pop().unwrap_or_default()
    }

    fn give_back(&self, worker: Worker) {
        if worker.is_spent() {
            return;
        }
        self.idle.lock().unwrap_or_else(PoisonError::into_inner).push(worker);
    }
}

/// In which form results are made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    /// As groups in place: bindings that count and the streams that list their nodes.
    Groups,
    /// As XML text.
    Text,
}

/// What transforming documents took and gave.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Profile {
    /// Wall-clock time of all passes, parsing not included.
    pub seconds: f64,
    /// Of it, comparing documents with the DTD, and finding the nodes of all paths.
    pub path_seconds: f64,
    /// Plans that were looked at in one pass.
    pub candidates: u64,
    /// Plans with a result.
    pub results: u64,
    /// Groups of all results.
    pub groups: u64,
    /// Bytes of XML text.
    pub text_bytes: u64,
    /// Plans that could not be evaluated.
    pub failures: u64,
}

/// Transforms parsed documents and measures it; each different plan is counted once, however many subscribe to it.
pub fn profile(
    population: &Segment,
    worker: &mut Worker,
    documents: &[&Document],
    form: Form,
    cost_limit: u64,
) -> Profile {
    let mut profile = Profile::default();
    let mut bindings = Vec::new();
    let started = Instant::now();
    for document in documents {
        let begun = Instant::now();
        let mut execution = Execution::new(population, worker, document, cost_limit);
        profile.path_seconds += begun.elapsed().as_secs_f64();
        let candidates = execution.candidates();
        profile.candidates += candidates.len() as u64;
        bindings.clear();
        for id in &candidates {
            let outcome = match form {
                Form::Groups => execution.group_in_place(*id, &mut bindings),
                Form::Text => execution.text(population.plan(*id), false).map(|text| {
                    profile.text_bytes += text.as_ref().map_or(0, |(text, _)| text.len() as u64);
                    text.is_some()
                }),
            };
            match outcome {
                Ok(is_something) => profile.results += u64::from(is_something),
                Err(_) => profile.failures += 1,
            }
        }
        profile.groups += bindings.len() as u64;
    }
    profile.seconds = started.elapsed().as_secs_f64();
    profile
}
