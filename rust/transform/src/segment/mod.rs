//! Segments: immutable sets of transformations that were compiled together.
//!
//! Building a segment compiles each query against the same operators, and merges queries with equal templates and
//! conditions into one plan. When all plans are known, three indexes are built: the derived filters, the path automaton and the shared
//! selections. Adding subscriptions creates a new segment, and the crate `index` decides when segments are merged.
//!
//! An *unselective group* is a set of plans or filters that the index cannot tell apart. Each distinct member, or
//! *variant*, costs one evaluation, so registration warns about large groups (see `unselective.rs`).

mod candidates;
mod filter_index;
mod memory;
mod options;
pub mod parsing;
mod subscription;
mod unselective;

pub use options::{CompileOptions, Strategy};
pub use subscription::{Namespaces, Registration, Subscription, SubscriptionNumber};

use crate::evaluate::Program;
use crate::plan::Operators;
use crate::plan::compile::{CompiledQuery, compile};
use crate::plan::conditions::{ConditionId, ConditionKind, Constant};
use crate::plan::interned::Interned;
use crate::plan::streams::StreamId;
use crate::plan::template::{LoopConditions, Template, is_directly_writable};
use crate::plan::unions::merge_unions;
use crate::worker::path_matcher::PathAutomaton;
use crate::worker::pool::WorkerPool;
use candidates::{PendingForms, ScreenedForms};
use filter_index::{FilterIndex, FilterIndexBuilder};
use foldhash::fast::FixedState;
use hashbrown::hash_table::Entry;
use hashbrown::{HashMap, HashTable};

use sardonyx_index::RARE_FORMS;
use sardonyx_index::population::{self, CapacityError, Member, SnapshotSegment, UnselectiveGroups};
use sardonyx_query::lint::relative::first_names_in_tree;
use sardonyx_query::syntax::xquery::ast::{CompareOp, Module};
use sardonyx_query::syntax::xquery::patterns::UNCHECKED_PATTERN;
use smallvec::SmallVec;
use std::collections::BTreeMap;
use std::hash::BuildHasher;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use unselective::{Fingerprint, is_unconditional_copy};

/// The position of a plan in its segment.
pub type PlanId = u32;
/// A distinct pair of template and conditions, with the subscriptions that share its result.
#[derive(Debug)]
pub(crate) struct Plan {
    pub(crate) template: Interned<Template>,
    pub(crate) conditions: LoopConditions,
    /// Whether the query has a result only if one of its selecting expressions returns an item.
    pub(crate) is_selecting: bool,
    /// See [`is_directly_writable`].
    pub(crate) is_directly_writable: bool,
    /// The whole query, compiled for the evaluator. Only [`Strategy::Naive`] sets this.
    pub(crate) program: Option<Box<Program>>,
    pub(crate) subscriptions: SmallVec<SubscriptionNumber, 4>,
    notify_empty_count: u32,
    /// See [`is_unconditional_copy`].
    is_unconditional_copy: bool,
    /// Set when the plan gets its filters.
    fingerprint: Option<Fingerprint>,
}

impl Plan {
    fn key(&self) -> (&Interned<Template>, &LoopConditions) {
        (&self.template, &self.conditions)
    }

    /// Whether any subscription of the plan has `notify_empty`.
    pub(crate) fn notifies_empty(&self) -> bool {
        self.notify_empty_count > 0
    }
}

/// Maps each constant that a stream is compared with for equality to the condition that tests it.
#[derive(Debug, Default)]
pub(crate) struct SharedSelection {
    /// Keyed by [`Segment::text_constant_id`].
    pub(crate) texts: HashMap<u32, ConditionId, FixedState>,
    /// Keyed by the bits of the `f64`.
    pub(crate) numbers: HashMap<u64, ConditionId, FixedState>,
}

static NEXT_SEGMENT_NUMBER: AtomicU64 = AtomicU64::new(0);

/// Transformations that were compiled together: their subscriptions, their distinct plans, and the shared operators.
///
/// After construction, only the pool of workers, `work` and the `OnceLock` fields change, so threads can share a segment.
/// Removed subscriptions stay in the segment, and the snapshot's tombstones hide them until a merge.
#[derive(Debug)]
pub struct Segment {
    number: u64,
    options: CompileOptions,
    operators: Operators,
    pool: WorkerPool,
    plans: Vec<Plan>,
    plans_by_template: HashTable<PlanId>,
    subscriptions: Vec<Subscription>,
    subscriptions_by_id: HashTable<SubscriptionNumber>,
    /// A map, because few subscriptions have a warning.
    warnings: HashMap<SubscriptionNumber, Box<str>, FixedState>,
    /// The first names of the relative paths of each subscription that has any (see [`first_names_in_tree`]).
    relative_names: HashMap<SubscriptionNumber, Vec<Box<str>>, FixedState>,
    hasher: FixedState,
    /// The namespaces and stream name of the latest registration.
    last_context: (Namespaces, Option<Arc<str>>),
    /// Whether any subscription reads only a named stream of documents.
    pub(crate) has_named_stream: bool,
    /// Collects derived filters until [`Self::finish`] turns them into `filters`.
    filter_builder: FilterIndexBuilder,
    filters: FilterIndex,
    /// The plans that get their filters in [`Self::finish`].
    pending_forms: PendingForms,
    screened_forms: ScreenedForms,
    /// The fingerprints of the filters that the index evaluates row by row, sorted by plan. Filters that differ only in
    /// constants share a signature, and a row is one list of constants for it.
    row_wise: Vec<(PlanId, Fingerprint)>,
    /// The plans that run on every document, because they have no filter or a subscription with `notify_empty`. They
    /// are sorted and distinct after [`Self::finish`].
    unfiltered_plans: Vec<PlanId>,
    /// Indexed by stream id.
    selections: Vec<Option<Box<SharedSelection>>>,
    /// Maps each condition that tests a skeleton for errors to the plans with that skeleton.
    pub(crate) skeleton_checks: BTreeMap<ConditionId, Vec<PlanId>>,
    text_constants: HashMap<Box<str>, u32, FixedState>,
    automaton: PathAutomaton,
    /// The cost units that derived filters and plans have spent on all documents.
    work: AtomicU64,
    without_schema: OnceLock<Arc<Segment>>,
    unselective_groups: OnceLock<UnselectiveGroups>,
    /// The result of [`Self::memory_bytes`] without the copy in `without_schema`.
    compiled_bytes: OnceLock<usize>,
}

impl Segment {
    /// Compiles subscriptions without linting them, and keeps only the warning that parsing gives for free. A later
    /// registration replaces an earlier one with the same id.
    pub fn new(options: CompileOptions, registrations: impl IntoIterator<Item = Registration>) -> Segment {
        let warned = registrations.into_iter().map(|registration| {
            let warning = registration.module.has_unchecked_pattern.then(|| UNCHECKED_PATTERN.into());
            (registration, warning)
        });
        Segment::with_warnings(options, warned)
    }

    /// As [`Self::new`], for subscriptions that come with their warnings.
    pub fn with_warnings(
        options: CompileOptions,
        registrations: impl Iterator<Item = (Registration, Option<Box<str>>)>,
    ) -> Segment {
        let mut segment = Segment {
            number: NEXT_SEGMENT_NUMBER.fetch_add(1, Ordering::Relaxed),
            // The naive strategy uses no streams, and so gains nothing from the DTD.
            operators: Operators::new(options.schema.clone().filter(|_| options.strategy != Strategy::Naive)),
            options,
            pool: WorkerPool::default(),
            plans: Vec::new(),
            plans_by_template: HashTable::new(),
            subscriptions: Vec::new(),
            subscriptions_by_id: HashTable::new(),
            warnings: HashMap::default(),
            relative_names: HashMap::default(),
            hasher: FixedState::default(),
            last_context: Default::default(),
            has_named_stream: false,
            filter_builder: FilterIndexBuilder::default(),
            filters: FilterIndex::default(),
            pending_forms: PendingForms::default(),
            screened_forms: ScreenedForms::default(),
            row_wise: Vec::new(),
            unfiltered_plans: Vec::new(),
            selections: Vec::new(),
            skeleton_checks: BTreeMap::new(),
            text_constants: HashMap::default(),
            automaton: PathAutomaton::default(),
            work: AtomicU64::new(0),
            without_schema: OnceLock::new(),
            unselective_groups: OnceLock::new(),
            compiled_bytes: OnceLock::new(),
        };
        registrations.for_each(|(registration, warning)| segment.add(registration, warning));
        segment.finish();
        segment
    }

    pub fn strategy(&self) -> Strategy {
        self.options.strategy
    }

    pub fn operators(&self) -> &Operators {
        &self.operators
    }

    /// Returns this segment compiled without the DTD, building it when the first document violates the DTD.
    /// Subscriptions keep their numbers, but plan ids may differ.
    pub(crate) fn without_schema(&self) -> &Arc<Segment> {
        self.without_schema.get_or_init(|| {
            let options = CompileOptions { schema: None, ..self.options.clone() };
            Arc::new(Segment::new(options, self.subscriptions.iter().map(Subscription::registration)))
        })
    }

    pub(crate) fn pool(&self) -> &WorkerPool {
        &self.pool
    }

    pub fn plan_count(&self) -> usize {
        self.plans.len()
    }

    pub(crate) fn plan(&self, id: PlanId) -> &Plan {
        &self.plans[id as usize]
    }

    pub fn subscription(&self, id: SubscriptionNumber) -> &Subscription {
        &self.subscriptions[id as usize]
    }

    /// The warning about a subscription's query.
    pub fn warning_of(&self, id: SubscriptionNumber) -> Option<&str> {
        self.warnings.get(&id).map(|warning| &**warning)
    }

    /// The local names with which the relative paths of a subscription begin.
    pub fn relative_names_of(&self, id: SubscriptionNumber) -> &[Box<str>] {
        self.relative_names.get(&id).map_or(&[], Vec::as_slice)
    }

    /// Whether any subscription has a relative path.
    pub fn has_relative_names(&self) -> bool {
        !self.relative_names.is_empty()
    }

    /// Lists the unselective groups of a subscription, as pairs of group and variant. They come from its plan, from its
    /// row-wise filters, and from the common group of all unfiltered plans. A subscription with `notify_empty` has
    /// none, since it is notified of every document anyway, and neither has an unconditional copy.
    pub fn unselective_groups_of(&self, id: SubscriptionNumber) -> impl Iterator<Item = (u64, u64)> {
        let subscription = self.subscription(id);
        let (plan, fingerprint) = (subscription.plan, self.plan(subscription.plan).fingerprint);
        let later = &self.row_wise[self.row_wise.partition_point(|(other, _)| *other < plan)..];
        let of_filters = later.iter().take_while(move |(other, _)| *other == plan).map(|(_, fingerprint)| *fingerprint);
        let unfiltered = fingerprint
            .filter(|_| self.unfiltered_plans.binary_search(&plan).is_ok())
            .map(|fingerprint| Fingerprint { group: RARE_FORMS, ..fingerprint });
        let fingerprints = fingerprint.into_iter().chain(of_filters).chain(unfiltered);
        let always_notifies = subscription.notify_empty || self.plan(plan).is_unconditional_copy;
        fingerprints.filter(move |_| !always_notifies).map(|fingerprint| (fingerprint.group, fingerprint.variant))
    }

    /// Returns the unselective groups of all subscriptions, which are computed on first use.
    pub fn unselective_groups(&self) -> &UnselectiveGroups {
        let members = |subscription| {
            self.unselective_groups_of(subscription).map(move |(group, variant)| Member {
                group,
                variant,
                subscription,
            })
        };
        self.unselective_groups
            .get_or_init(|| (0..self.subscriptions.len() as SubscriptionNumber).flat_map(members).collect())
    }

    pub(crate) fn automaton(&self) -> &PathAutomaton {
        &self.automaton
    }

    pub(crate) fn add_work(&self, cost: u64) {
        if cost > 0 {
            self.work.fetch_add(cost, Ordering::Relaxed);
        }
    }

    /// The cost units that the segment has spent on all documents.
    pub fn work(&self) -> u64 {
        self.work.load(Ordering::Relaxed)
    }

    /// The number of plans that run on every document.
    pub fn always_count(&self) -> usize {
        self.unfiltered_plans.len()
    }

    /// Returns the derived filters of a plan as XPath, or `None` if the plan runs on every document.
    pub fn filters_of(&self, plan: PlanId) -> Option<Vec<String>> {
        let is_tried = self.strategy() == Strategy::Naive || self.unfiltered_plans.contains(&plan);
        (!is_tried).then(|| self.filters.texts(plan, self.screened_forms.first_plan_with(plan)))
    }

    #[inline]
    pub(crate) fn selection(&self, stream: StreamId) -> Option<&SharedSelection> {
        self.selections.get(stream as usize).and_then(Option::as_deref)
    }

    pub(crate) fn selection_constant_count(&self, stream: StreamId) -> usize {
        self.selection(stream).map_or(0, |selection| selection.texts.len() + selection.numbers.len())
    }

    /// Returns the id of a string that some shared selection contains. All selections use the same ids, so the text of
    /// a node is hashed only once.
    pub(crate) fn text_constant_id(&self, text: &str) -> Option<u32> {
        self.text_constants.get(text).copied()
    }

    fn add(&mut self, registration: Registration, warning: Option<Box<str>>) {
        let Registration { id, query, namespaces, stream, notify_empty, mut module } = registration;
        if self.options.strategy != Strategy::Naive {
            merge_unions(&mut module.body);
        }
        let (namespaces, stream) = self.share_context(namespaces, stream);
        self.has_named_stream |= stream.is_some();
        let compiled = compile(&module, &mut self.operators);
        let plan = self.intern_plan(compiled, &module);
        let subscription = Subscription { id, query, namespaces, stream, notify_empty, plan };
        let number = self.insert_or_replace(subscription);
        match warning {
            Some(warning) => self.warnings.insert(number, warning),
            None => self.warnings.remove(&number),
        };
        let mut names = Vec::new();
        first_names_in_tree(&module.body, &mut |name| names.push(name.into()));
        if names.is_empty() {
            self.relative_names.remove(&number);
        } else {
            self.relative_names.insert(number, names);
        }
        let plan_entry = &mut self.plans[plan as usize];
        plan_entry.subscriptions.push(number);
        plan_entry.notify_empty_count += u32::from(notify_empty);
    }

    /// Appends a subscription, or stores it in place of the subscription with the same id.
    fn insert_or_replace(&mut self, subscription: Subscription) -> SubscriptionNumber {
        let (subscriptions, hasher) = (&self.subscriptions, &self.hasher);
        let is_same = |number: &SubscriptionNumber| subscriptions[*number as usize].id == subscription.id;
        let hash = hasher.hash_one(&*subscription.id);
        let rehash = |number: &SubscriptionNumber| hasher.hash_one(&*subscriptions[*number as usize].id);
        match self.subscriptions_by_id.entry(hash, is_same, rehash) {
            Entry::Occupied(occupied) => {
                let number = *occupied.get();
                let replaced = std::mem::replace(&mut self.subscriptions[number as usize], subscription);
                let plan = &mut self.plans[replaced.plan as usize];
                plan.subscriptions.retain(|other| *other != number);
                plan.notify_empty_count -= u32::from(replaced.notify_empty);
                number
            }
            Entry::Vacant(vacant) => {
                let number = self.subscriptions.len() as SubscriptionNumber;
                vacant.insert(number);
                reserve_one(&mut self.subscriptions);
                self.subscriptions.push(subscription);
                number
            }
        }
    }

    /// Reuses the allocations of the previous registration, since consecutive subscriptions usually have the same
    /// namespaces and stream name.
    fn share_context(&mut self, namespaces: Namespaces, stream: Option<Arc<str>>) -> (Namespaces, Option<Arc<str>>) {
        if self.last_context.0 != namespaces {
            self.last_context.0 = namespaces;
        }
        if self.last_context.1 != stream {
            self.last_context.1 = stream;
        }
        self.last_context.clone()
    }

    /// Returns the plan with the query's template and conditions. If it is new, derives its filters.
    fn intern_plan(&mut self, compiled: CompiledQuery, module: &Module) -> PlanId {
        let CompiledQuery { template, conditions, is_selecting, skeleton_errors } = compiled;
        let key = (&template, &conditions);
        let hash = self.hasher.hash_one(key);
        if let Some(plan) = self.plans_by_template.find(hash, |plan| self.plans[*plan as usize].key() == key) {
            return *plan;
        }
        let id = self.plans.len() as PlanId;
        let is_naive = self.options.strategy == Strategy::Naive;
        reserve_one(&mut self.plans);
        self.plans.push(Plan {
            is_directly_writable: is_directly_writable(&template, &self.operators),
            template,
            conditions,
            is_selecting,
            program: is_naive.then(|| Box::new(Program::new(&module.body, module.slots, &mut self.operators.symbols))),
            subscriptions: SmallVec::new(),
            notify_empty_count: 0,
            is_unconditional_copy: is_unconditional_copy(&module.body),
            fingerprint: None,
        });
        self.index_plan(id, module, skeleton_errors);
        let (plans, hasher) = (&self.plans, &self.hasher);
        self.plans_by_template.insert_unique(hash, id, |plan| hasher.hash_one(plans[*plan as usize].key()));
        id
    }

    /// Builds the shared selections, the path automaton and the filter index, once all plans are known.
    fn finish(&mut self) {
        let of_forms = self.index_forms();
        for id in 0..self.operators.conditions().len() {
            let (stream, constant) = match &self.operators.condition(id as u32).kind {
                ConditionKind::Compare(stream, CompareOp::Equal, constant) => (stream, constant),
                _ => continue,
            };
            let stream_index = *stream as usize;
            if self.selections.len() <= stream_index {
                self.selections.resize_with(stream_index + 1, || None);
            }
            let selection = self.selections[stream_index].get_or_insert_with(Box::default);
            // Conditions are interned, so each constant of a stream has exactly one condition.
            let previous = match constant {
                Constant::String(text) => {
                    let next = self.text_constants.len() as u32;
                    let text = *self.text_constants.entry(text.clone()).or_insert(next);
                    selection.texts.insert(text, id as ConditionId)
                }
                Constant::Number(number) => selection.numbers.insert(number.0.to_bits(), id as ConditionId),
            };
            debug_assert_eq!(previous, None, "a constant leads to one condition");
        }
        for (id, plan) in self.plans.iter().enumerate() {
            if plan.notifies_empty() {
                self.unfiltered_plans.push(id as PlanId);
            }
        }
        self.unfiltered_plans.sort_unstable();
        self.unfiltered_plans.dedup();
        self.automaton = PathAutomaton::new(&self.operators);
        self.filters = std::mem::take(&mut self.filter_builder).finish();
        self.row_wise = self.filters.row_wise(|plan| of_forms.get(&plan).copied());
    }
}

impl population::PopulationSegment for Segment {
    const MERGED_IN_A_MILLISECOND: usize = 1 << 6;

    fn number(&self) -> u64 {
        self.number
    }

    fn subscription_count(&self) -> u32 {
        self.subscriptions.len() as u32
    }

    fn id(&self, subscription: u32) -> &str {
        &self.subscriptions[subscription as usize].id
    }

    fn find(&self, id: &str) -> Option<u32> {
        let is_same = |number: &SubscriptionNumber| *self.subscriptions[*number as usize].id == *id;
        self.subscriptions_by_id.find(self.hasher.hash_one(id), is_same).copied()
    }

    /// Parses and compiles the live queries again. Keeping their syntax trees instead would take more memory than the
    /// plans.
    fn merge(entries: &[SnapshotSegment<Segment>]) -> Result<Segment, CapacityError> {
        let options = entries.first().map_or_else(CompileOptions::default, |entry| entry.segment.options.clone());
        let live = entries.iter().flat_map(|entry| entry.live().map(move |number| (&entry.segment, number)));
        let registrations = live.map(|(segment, number)| {
            (segment.subscription(number).registration(), segment.warnings.get(&number).cloned())
        });
        let merged = Segment::with_warnings(options, registrations);
        // More documents are likely to violate the DTD. Compile their plans during the merge, for which nobody waits.
        if merged.operators.assumed_schema().is_some()
            && entries.iter().any(|entry| entry.segment.without_schema.get().is_some())
        {
            merged.without_schema();
        }

        Ok(merged)
    }
}

/// Makes room for one more element. The capacity grows by a quarter, since doubling would leave much of a long list
/// unused.
fn reserve_one<T>(list: &mut Vec<T>) {
    if list.len() == list.capacity() {
        list.reserve_exact((list.len() / 4).max(16));
    }
}
