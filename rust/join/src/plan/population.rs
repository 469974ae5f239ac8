//! A population of joins: who asked for what, each different query once.
//!
//! Whoever changes one changes a copy, which costs little because copies share what is equal, while others go on with
//! the population that they began with.

use super::changes::{Changed, Changes, Stamp};
use super::compile::{Compiled, NO_PATH};
use super::conditions::Forms;
use super::doubts::{DOUBT_FILTER, doubt_filter};
use super::late_readers::LateReaders;
use super::meaning::is_spelling_of;
use super::names::Name;
use super::parts::{DefinitionId, OperandId, Parts, QueryId, SourceKind};
use super::paths::{Parameters, PathId, Paths};
use super::query::{Held, Query, QueryKey, Shape, Subscription, SubscriptionId, TotalNames};
use super::scratch::Scratch;
use super::shared::{Numbers, SharedMap, SharedSlab, add_sorted, remove_sorted};
use super::stream_sets::StreamSets;
use super::trie::SetTrie;
use super::unselective::UnselectiveJoins;
use foldhash::fast::FixedState;
use hashbrown::{HashMap, HashSet};
use sardonyx_document::Document;
use sardonyx_index::matcher;
use sardonyx_index::matcher::{Inverted, Matches, Settings};
use sardonyx_index::population::Member;
use sardonyx_index::{SegmentBuilder, Snapshot};
use sardonyx_query::ir::cells::{Cell, QueryBuilder};
use sardonyx_query::ir::symbols::SymbolTable;
use sardonyx_query::syntax::xpath::error::XPathError;
use sardonyx_query::syntax::xpath::parser::QueryLimits;
use sardonyx_query::syntax::xscl::ast::{JoinQuery, Normal, OperatorKind, Select};
use sardonyx_transform::evaluate::StandaloneProgram;
use smallvec::SmallVec;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Instant;

/// What is given to register a join.
#[derive(Debug)]
pub struct Registration {
    /// Its id; one that is known already is replaced.
    pub id: Arc<str>,
    /// The query as given.
    pub query: Arc<str>,
    /// The namespaces given with it.
    pub namespaces: Arc<[(String, String)]>,
    /// The stream of blocks that name none.
    pub stream: Option<Arc<str>>,
    /// The query, parsed.
    pub parsed: JoinQuery,
}

/// Why a join that could be parsed can not be registered.
#[derive(Clone, Debug, thiserror::Error)]
pub enum RegisterError {
    /// A path that is longer or deeper than the limits allow once it is put together.
    #[error("{0}")]
    Path(#[from] XPathError),
    /// Its results would come back to it.
    #[error(
        "PUBLISH {stream} closes a cycle: what is published on {stream} leads to {reads}, which this subscription reads"
    )]
    Cycle {
        /// The stream that it publishes.
        stream: Arc<str>,
        /// The stream that it reads.
        reads: Arc<str>,
    },
}

/// What one thread needs to take documents apart; caches belong to the snapshot, which merging may replace meanwhile.
#[derive(Debug)]
pub struct Worker {
    pub(crate) snapshot: Arc<Snapshot>,
    caches: matcher::Worker,
    pub(crate) scratch: Box<Scratch>,
}

/// Streams that are published by those who read a stream, and by how many of them.
type Targets = BTreeMap<Arc<str>, u32>;

/// All registered joins at one moment, compiled into shared parts and queries.
#[derive(Clone, Debug)]
pub struct Population {
    pub(super) limits: QueryLimits,
    pub(super) parts: Parts,
    pub(super) paths: Paths,
    pub(super) queries: SharedSlab<Query>,
    query_ids: SharedMap<QueryKey, QueryId>,
    trie: SetTrie,
    forms: Forms,
    /// How many queries pair a left side with earlier tuples.
    pub(super) looking_back: usize,
    /// How many queries have timers.
    pub(super) timed: usize,
    /// No window of these is longer.
    pub(super) longest_timed: i64,
    pub(crate) late_readers: LateReaders,
    /// How many queries have bounds.
    pub(super) bounded: usize,
    /// The streams that subscriptions publish, and how many of them do.
    published: SharedMap<Arc<str>, u32>,
    pub(super) subscriptions: SharedSlab<Subscription>,
    ids: SharedMap<Arc<str>, SubscriptionId>,
    /// Where what is published on a stream may lead.
    targets: SharedMap<Arc<str>, Targets>,
    pub(super) stream_sets: StreamSets,
    pub(super) version: u64,
    /// Whether what was added or removed since the last version belongs to the next.
    is_changing: bool,
    /// How many subscriptions this version has added or removed.
    pub(super) edit_count: usize,
    pub(super) changes: Changes,
    /// The definitions as filters, by which a document finds those that it has nodes for. All copies change the same.
    filters: Arc<sardonyx_index::Population>,
    listed: Listed,
    /// Definitions that have no filter yet.
    wanted: Vec<DefinitionId>,
    /// Definitions that have a filter which is outdated, or that are gone and still have one.
    unlisted: Vec<DefinitionId>,
    /// Definitions that have lost a query with one of their loosest bounds.
    slack: Vec<DefinitionId>,
    matcher: Arc<Inverted>,
    unselective: UnselectiveJoins,
    /// Subscriptions whose groups are known only once their definitions have filters.
    added: Vec<SubscriptionId>,
    pub(crate) fingerprint: Fingerprint,
}

/// The filters as they were when a population was changed last.
#[derive(Debug, Default)]
struct Listed(Mutex<Arc<Snapshot>>);

impl Clone for Listed {
    fn clone(&self) -> Listed {
        Listed(Mutex::new(self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()))
    }
}

impl Listed {
    /// The filters, merged as far as they are by now: that changes what they lie in, not what they are.
    fn current(&self, filters: &sardonyx_index::Population) -> Arc<Snapshot> {
        let latest = filters.snapshot();
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if known.generation == latest.generation {
            *known = latest;
        }
        known.clone()
    }
}

impl Population {
    /// An empty population; queries within these limits, conditions that cost up to `cost_limit` on a document.
    pub fn new(limits: QueryLimits, cost_limit: u64) -> Population {
        Population {
            limits,
            parts: Parts::default(),
            paths: Paths::default(),
            queries: SharedSlab::default(),
            query_ids: SharedMap::default(),
            trie: SetTrie::default(),
            forms: Forms::default(),
            looking_back: 0,
            timed: 0,
            longest_timed: 0,
            late_readers: LateReaders::default(),
            bounded: 0,
            published: SharedMap::default(),
            subscriptions: SharedSlab::default(),
            ids: SharedMap::default(),
            targets: SharedMap::default(),
            stream_sets: StreamSets::default(),
            version: 0,
            is_changing: false,
            edit_count: 0,
            changes: Changes::default(),
            filters: Arc::default(),
            listed: Listed::default(),
            wanted: Vec::new(),
            unlisted: Vec::new(),
            slack: Vec::new(),
            matcher: Arc::new(Inverted::new(Settings { cost_limit, ..Settings::default() })),
            unselective: UnselectiveJoins::default(),
            added: Vec::new(),
            fingerprint: Fingerprint::default(),
        }
    }

    /// An empty population in which thresholds stay in the paths of blocks, for subscriptions that were registered before.
    pub(crate) fn as_written(cost_limit: u64) -> Population {
        Population::with_parameters(Parameters::None, cost_limit)
    }

    /// As [`Population::as_written`], but some thresholds may be parameters.
    pub(crate) fn with_parameters(parameters: Parameters, cost_limit: u64) -> Population {
        Population { paths: Paths::with_parameters(parameters), ..Population::new(QueryLimits::STORED, cost_limit) }
    }

    /// The same subscriptions with their thresholds in the paths, for those who know nothing of bounds.
    pub fn without_bounds(&self) -> Cow<'_, Population> {
        if !self.has_thresholds() {
            return Cow::Borrowed(self);
        }
        let mut written = Population::as_written(self.cost_limit());
        written.register(self.subscriptions.iter().map(|(_, subscription)| subscription.registration()));
        Cow::Owned(written)
    }

    /// The same population, with other limits for the queries added from now on.
    pub fn with_limits(self, limits: QueryLimits) -> Population {
        Population { limits, ..self }
    }

    /// The forms of all conditions.
    pub(crate) fn forms(&self) -> &Forms {
        &self.forms
    }

    /// What patterns and queries are made of.
    pub fn parts(&self) -> &Parts {
        &self.parts
    }

    /// The compiled paths.
    pub fn paths(&self) -> &Paths {
        &self.paths
    }

    /// The queries.
    pub fn queries(&self) -> &SharedSlab<Query> {
        &self.queries
    }

    /// Queries by the set of their edges.
    pub fn trie(&self) -> &SetTrie {
        &self.trie
    }

    /// The sets of streams that the queries read.
    pub(crate) fn stream_sets(&self) -> &StreamSets {
        &self.stream_sets
    }

    /// Whether any query pairs a left side with earlier tuples.
    pub fn looks_back(&self) -> bool {
        self.looking_back > 0
    }

    /// Whether any query has answers that are known only once time has passed.
    pub fn has_deadlines(&self) -> bool {
        self.timed > 0
    }

    /// An upper bound of the windows of the queries that need time to pass; None if there is no such query.
    pub(crate) fn longest_timed_window(&self) -> Option<i64> {
        self.has_deadlines().then_some(self.longest_timed)
    }

    /// At most how much earlier than a notification of a subscription the documents are that decide it.
    pub(crate) fn memory_of(&self, subscription: &Subscription) -> i64 {
        let keys = subscription.steps.iter().map(|step| &self.queries[*step].key);
        keys.map(|key| key.history().saturating_add(key.look_back().unwrap_or(0)))
            .fold(subscription.quiet_period, i64::saturating_add)
    }

    /// How long a subscription needs a document: its longest window, or all its memory if it minds late documents.
    pub fn extent_of(&self, subscription: &Subscription) -> i64 {
        if self.queries[subscription.last_step()].key.minds_late_documents() {
            return self.memory_of(subscription);
        }
        subscription.steps.iter().map(|step| self.queries[*step].key.reach()).fold(0, i64::max)
    }

    /// Whether any block has a threshold.
    pub(crate) fn has_thresholds(&self) -> bool {
        self.bounded > 0
    }

    /// The subscriptions.
    pub fn subscriptions(&self) -> &SharedSlab<Subscription> {
        &self.subscriptions
    }

    /// How many subscriptions there are.
    pub fn len(&self) -> usize {
        self.subscriptions.count()
    }

    /// Whether there is none.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// A subscription by its id.
    pub fn find(&self, id: &str) -> Option<&Subscription> {
        self.ids.get(id).map(|number| &self.subscriptions[*number])
    }

    /// The number of the subscription with an id.
    pub(crate) fn number_of(&self, id: &str) -> Option<SubscriptionId> {
        self.ids.get(id).copied()
    }

    /// How many subscriptions are in an unselective group.
    pub fn unselective_count(&self) -> usize {
        self.unselective.len()
    }

    /// The group of a subscription, if it is in one.
    pub fn unselective_group_of(&self, id: &str) -> Option<u64> {
        self.unselective.unselective_group_of(*self.ids.get(id)?)
    }

    /// The variants of an unselective group that have subscriptions whose ids start with `prefix`.
    pub fn variants(&self, group: u64, prefix: &str) -> impl Iterator<Item = u64> {
        self.unselective.variants(group, move |number| self.subscriptions[number].id.starts_with(prefix))
    }

    /// The block and the definition that a definition of a step comes from.
    pub(crate) fn origin(&self, place: usize, is_left: bool, definition: DefinitionId) -> (usize, DefinitionId) {
        if !is_left {
            return (place + 1, definition);
        }
        let key = &self.parts.definitions[definition].key;
        match self.parts.sources[key.source].kind {
            SourceKind::Found(query) if key.path != NO_PATH => {
                let output = self.queries[query].key.outputs[key.path as usize];
                self.origin(place.saturating_sub(1), output.is_left, output.definition)
            }
            _ => (0, definition),
        }
    }

    /// The stream of the last block of which a subscription's notifications have a document; None if it reads every one.
    pub fn last_block_stream(&self, subscription: &Subscription) -> Option<&str> {
        let last = &self.queries[subscription.last_step()].key;
        let mut source = last.left.filter(|_| last.kind == OperatorKind::Absence).unwrap_or(last.right);
        loop {
            match &self.parts.sources[source].kind {
                SourceKind::Pattern { stream, .. } => return stream.as_deref(),
                SourceKind::Found(before) => source = self.queries[*before].key.right,
            }
        }
    }

    /// Whether any subscription publishes its results.
    pub fn publishes(&self) -> bool {
        !self.published.is_empty()
    }

    /// Whether any subscription publishes its results on a stream.
    pub fn is_published(&self, stream: &str) -> bool {
        self.published.contains_key(stream)
    }

    /// Number of the state of the population: each change makes a new one.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// This version, for [`Self::changes_since`].
    pub(crate) fn stamp(&self) -> Stamp {
        self.changes.stamp(self.version)
    }

    /// The queries that have changed since an earlier version, newest first; None if they are not known.
    pub(crate) fn changes_since(&self, stamp: Stamp) -> Option<impl Iterator<Item = &Changed>> {
        self.changes.since(stamp, self.version)
    }

    /// The definitions as filters, named by their numbers.
    pub(crate) fn filters(&self) -> Arc<Snapshot> {
        self.listed.current(&self.filters)
    }

    /// What taking documents apart needs; one for each thread.
    pub fn worker(&self) -> Worker {
        let snapshot = self.filters();
        Worker { caches: self.matcher.worker(&snapshot), snapshot, scratch: self.paths.scratch() }
    }

    /// Takes it back.
    pub fn give_back(&self, worker: Worker) {
        self.matcher.give_back(worker.caches);
        self.paths.give_back(worker.scratch);
    }

    /// The definitions as filters: those that a document satisfies. Takes what that costs from what is `left`.
    pub(crate) fn satisfied(
        &self,
        worker: &mut Worker,
        document: &Document,
        stream: Option<&str>,
        left: &mut u64,
    ) -> Matches {
        self.matcher.match_within(&mut worker.caches, &worker.snapshot, document, stream, left)
    }

    /// The most that evaluating a path may cost.
    pub fn cost_limit(&self) -> u64 {
        self.matcher.settings().cost_limit
    }

    /// Adds subscriptions as one change; an id that is there is replaced. Gives the refused ones.
    pub fn register(
        &mut self,
        registrations: impl IntoIterator<Item = Registration>,
    ) -> Vec<(Arc<str>, RegisterError)> {
        let mut refused = Vec::new();
        for registration in registrations {
            let id = registration.id.clone();
            if let Err(error) = self.add(registration) {
                refused.push((id, error));
            }
        }
        self.settle();
        refused
    }

    /// Adds one subscription to a change that [`Self::settle`] ends; one of the same id is replaced.
    ///
    /// # Errors
    /// If it can not be registered; the former one of its id stays then.
    pub fn add(&mut self, registration: Registration) -> Result<(), RegisterError> {
        self.begin();
        self.insert(registration)
    }

    /// As [`Self::add`], but a subscription of the same id and meaning gets only the new text, and keeps its state.
    ///
    /// # Errors
    /// As [`Self::add`].
    pub fn add_or_reword(&mut self, registration: Registration) -> Result<(), RegisterError> {
        let Registration { id, query, namespaces, stream, .. } = &registration;
        let is_same = |number| is_spelling_of(self, &self.subscriptions[number], query, namespaces, stream.as_deref());
        let Some(number) = self.ids.get(id).copied().filter(|number| is_same(*number)) else {
            return self.add(registration);
        };
        self.begin();
        let known = &mut self.subscriptions[number];
        (known.query, known.namespaces, known.stream) = (query.clone(), namespaces.clone(), stream.clone());
        Ok(())
    }

    /// The warning for a subscription with an operator whose window admits no partner.
    pub fn empty_window_warning(&self, id: &str) -> Option<String> {
        let mut keys = self.find(id)?.steps.iter().map(|step| &self.queries[*step].key);
        let key = keys.find(|key| key.kind != OperatorKind::Join && key.lower > key.window)?;
        let result = if key.kind == OperatorKind::Absence { "reports every left document" } else { "never notifies" };
        Some(format!(
            "the join can never have a partner, and so {result}: a window has the length 0, but its partner cannot have \
             the same timestamp. Give a longer window; for earlier documents, write PRECEDED BY{{a = b, 1 h}}"
        ))
    }

    /// Notes how a subscription that was just added may mislead its author.
    pub fn set_warning(&mut self, id: &str, warning: Option<Arc<str>>) {
        if let Some(&number) = self.ids.get(id) {
            self.subscriptions[number].warning = warning;
        }
    }

    /// Removes subscriptions as one change; gives the ids that were not there.
    pub fn unregister<'i>(&mut self, ids: impl IntoIterator<Item = &'i str>) -> Vec<String> {
        self.begin();
        let missing = ids.into_iter().filter(|id| !self.remove(id)).map(str::to_owned).collect();
        self.settle();
        missing
    }

    /// Begins a change, if none has begun.
    fn begin(&mut self) {
        if !std::mem::replace(&mut self.is_changing, true) {
            (self.version, self.edit_count) = (self.version + 1, 0);
        }
    }

    /// Goes on where another population was: its version, and since when it had each subscription (None: it had not).
    pub(crate) fn adopt(&mut self, version: u64, since: impl Fn(&Subscription) -> Option<u64>) {
        self.version = self.version.max(version) + 1;
        let numbers: Vec<SubscriptionId> = self.subscriptions.iter().map(|(number, _)| number).collect();
        let mut earliest: HashMap<QueryId, u64, FixedState> = HashMap::default();
        for number in numbers {
            let subscription = &mut self.subscriptions[number];
            subscription.since = since(subscription).unwrap_or(self.version);
            for step in &subscription.steps {
                let known = earliest.entry(*step).or_insert(subscription.since);
                *known = subscription.since.min(*known);
            }
        }
        let queries: Vec<QueryId> = self.queries.iter().map(|(id, _)| id).collect();
        for id in queries {
            self.queries[id].since = earliest.get(&id).copied().unwrap_or(self.version);
        }
        self.recount_versions();
    }

    fn insert(&mut self, registration: Registration) -> Result<(), RegisterError> {
        let Registration { id, query, namespaces, stream, parsed } = registration;
        let mut reads: Vec<Arc<str>> = parsed
            .blocks
            .iter()
            .filter_map(|block| block.stream.as_deref().map(Arc::from).or_else(|| stream.clone()))
            .collect();
        reads.sort_unstable();
        reads.dedup();
        let publish: Option<Arc<str>> = parsed.publish.as_deref().map(Arc::from);
        if let Some(stream) = &publish {
            self.check_cycle(&id, stream, &reads)?;
        }
        let mut equalities = Numbers::new();
        let mut note_edges = |held: &Held| equalities = Numbers::from_slice(&held.edges);
        let steps = self.steps(&parsed, stream.as_ref(), &namespaces, &mut note_edges)?;
        self.remove(&id);
        let shape = match parsed.select {
            Select::Roots => Shape::Roots,
            Select::Construct { module, variables } => Shape::Constructed {
                constructor: Arc::new(StandaloneProgram::new(&module)),
                blocks: variables.iter().map(|at| at.block).collect(),
            },
        };
        let total = parsed.total.map(|total| TotalNames {
            keys: total.keys.into_iter().map(|key| key.name).collect(),
            aggregates: match &total.having.aggregates[..] {
                [_] => Box::default(),
                several => several.iter().map(|own| own.text.clone()).collect(),
            },
            selected: total.selected.into(),
        });
        let has_condition = parsed.operators.iter().any(|operator| operator.condition.is_some());
        let last = steps[steps.len() - 1];
        if let Some(publish) = &publish {
            self.count_target(&reads, publish, 1);
            self.stream_sets.count_publisher(self.queries[last].stream_set, publish, true);
        }
        let key = &self.queries[last].key;
        let has_key = parsed.operators.last().is_some_and(|own| own.equalities[0].left.normal != Normal::Constant);
        let absent = equalities.iter().filter(|_| has_key && key.kind == OperatorKind::Absence);
        let key_places = absent.map(|edge| key.edges.partition_point(|own| own < edge) as u32).collect();
        let subscription = Subscription {
            id: id.clone(),
            query,
            namespaces,
            stream,
            steps: Numbers::from_slice(&steps),
            key_places,
            shape,
            total,
            quiet_period: parsed.quiet.map_or(0, |quiet| quiet.period_us.unwrap_or(i64::MAX)),
            publish,
            since: self.version,
            reads: reads.into(),
            warning: None,
        };
        self.count_late_readers(&subscription, true);
        let number = self.subscriptions.insert(subscription);
        add_sorted(&mut self.queries[last].subscriptions, number);
        self.count_subscription(&steps, self.version, true);
        if has_condition || self.has_own_series(&self.subscriptions[number]) || self.paths.has_own_constants() {
            self.added.push(number);
        }
        self.ids.insert_mut(id, number);
        Ok(())
    }

    /// Refuses results that would lead back to a stream that the subscription reads.
    fn check_cycle(&self, id: &str, stream: &Arc<str>, reads: &[Arc<str>]) -> Result<(), RegisterError> {
        // The one that it replaces does not count.
        let former = self.find(id);
        let leads = |from: &Arc<str>, to: &Arc<str>, count: u32| {
            let is_former =
                former.is_some_and(|former| former.publish.as_ref() == Some(to) && former.reads.contains(from));
            count > u32::from(is_former)
        };
        let mut reached: HashSet<Arc<str>, FixedState> = HashSet::default();
        let mut open = vec![stream.clone()];
        while let Some(at) = open.pop() {
            if reads.contains(&at) {
                return Err(RegisterError::Cycle { stream: stream.clone(), reads: at });
            }
            if reached.insert(at.clone()) {
                let next = self.targets.get(&at).into_iter().flatten();
                open.extend(next.filter(|(to, count)| leads(&at, to, **count)).map(|(to, _)| to.clone()));
            }
        }
        Ok(())
    }

    /// Counts a subscription that publishes what comes of these streams, or one less.
    fn count_target(&mut self, reads: &[Arc<str>], publish: &Arc<str>, change: i32) {
        match self.published.get(publish).map_or(0, |count| *count).wrapping_add_signed(change) {
            0 => _ = self.published.remove_mut(publish),
            count => self.published.insert_mut(publish.clone(), count),
        }
        for stream in reads {
            let mut targets = self.targets.get(stream).cloned().unwrap_or_default();
            let count = targets.entry(publish.clone()).or_default();
            *count = count.wrapping_add_signed(change);
            if *count == 0 {
                targets.remove(publish);
            }
            if targets.is_empty() {
                self.targets.remove_mut(stream);
            } else {
                self.targets.insert_mut(stream.clone(), targets);
            }
        }
    }

    /// The query that a step is, one more user counted.
    pub(super) fn step(&mut self, step: Compiled) -> QueryId {
        if let Some(known) = self.query_ids.get(&step.key).copied() {
            self.drop_parts(&step.held);
            self.queries[known].users += 1;
            return known;
        }
        step.wanted.iter().for_each(|id| self.parts.definitions[*id].wanted_by += 1);
        self.wanted.extend_from_slice(&step.wanted);
        let mut key = step.key;
        let form = key.condition.as_mut().map(|condition| self.forms.acquire(condition));
        let query = Query {
            key: key.clone(),
            left: step.left,
            right: step.right,
            form,
            repeats: step.repeats,
            gives_roots: key
                .outputs
                .iter()
                .all(|output| self.parts.definitions[output.definition].key.parent.is_none()),
            since: self.version,
            stream_set: self.count_streams(&key, true),
            subscriptions: Numbers::new(),
            found: None,
            versions: SmallVec::new(),
            held: step.held,
            wanted: step.wanted,
            users: 1,
        };
        let outdated = [self.parts.loosen(&query), self.request_doubt_filters(&query)].concat();
        self.list_again(&outdated);
        let id = self.queries.insert(query);
        if key.left.is_some() && !key.needs_time() {
            self.trie.insert(&key.edges, id);
        }
        self.count_reader(id, &key, true);
        self.query_ids.insert_mut(key, id);
        id
    }

    /// Has the filters of some definitions replaced when the change ends.
    fn list_again(&mut self, outdated: &[DefinitionId]) {
        self.unlisted.extend(outdated);
        self.wanted.extend(outdated);
    }

    /// Ends a change: makes filters of new definitions, and takes away those of definitions that are gone.
    ///
    /// # Panics
    /// If there are more different pattern nodes than one index can number.
    pub fn settle(&mut self) {
        self.is_changing = false;
        self.fingerprint = Fingerprint::default();
        self.list_definitions();
        for subscription in std::mem::take(&mut self.added) {
            // It may have been replaced in the same change.
            if let Some((group, variant)) = self.subscriptions.get(subscription).and_then(|own| self.linear_form(own)) {
                self.unselective.insert(Member { group, variant, subscription });
            }
        }
    }

    fn list_definitions(&mut self) {
        let began = Instant::now();
        let outdated = self.parts.tighten(&self.queries, &std::mem::take(&mut self.slack));
        self.list_again(&outdated);
        let mut wanted = std::mem::take(&mut self.wanted);
        wanted.sort_unstable();
        wanted.dedup();
        let mut builder = SegmentBuilder::default();
        for id in wanted {
            // Some may have gone again with the subscription that was replaced.
            let Some(definition) = self.parts.definitions.get(id) else { continue };
            if definition.from_root.is_none() || definition.is_listed || definition.wanted_by == 0 {
                continue;
            }
            let way = std::iter::successors(Some(definition), |at| self.parts.definitions.get(at.key.parent?));
            let mut paths: Vec<PathId> = way.map(|at| at.key.path).collect();
            paths.reverse();
            let (cells, constants) = self.paths.joined(&paths, &definition.loosest);
            let source = definition.key.source;
            self.parts.definitions[id].is_listed = true;
            let SourceKind::Pattern { stream, .. } = &self.parts.sources[source].kind else { continue };
            let known = self.paths.symbols();
            let mut own = |cell: &Cell| cell.map_symbol(|symbol| builder.symbols().intern(known.resolve(symbol)));
            let cells: Vec<Cell> = cells.iter().map(&mut own).collect();
            let inserted =
                builder.insert(&id.to_string(), stream.as_deref(), &cells, cells.len() as u32 - 1, &constants);
            inserted.expect("as many pattern nodes as one index can number");
            if self.parts.definitions[id].finds_doubts {
                let (path, mut filter) = (cells.len() as u32 - 1, QueryBuilder { cells, constants });
                let (name, root) = ((id + DOUBT_FILTER).to_string(), doubt_filter(&mut filter, path));
                let inserted = builder.insert(&name, stream.as_deref(), &filter.cells, root, &filter.constants);
                inserted.expect("as many pattern nodes as one index can number");
            }
        }
        let gone: Vec<String> =
            self.unlisted.drain(..).flat_map(|id| [id, id + DOUBT_FILTER]).map(|id| id.to_string()).collect();
        if builder.is_empty() && gone.is_empty() {
            return;
        }
        let mut change = self.filters.growth().expect("as many pattern nodes as one index can number");
        // Their numbers may have been given to new ones.
        change.remove(gone.iter().map(String::as_str));
        change.add(builder.freeze(), began).expect("as many pattern nodes as one index can number");
        change.commit();
        self.listed = Listed(Mutex::new(self.filters.snapshot()));
    }

    fn remove(&mut self, id: &str) -> bool {
        let Some(number) = self.ids.get(id).copied() else { return false };
        self.ids.remove_mut(id);
        self.unselective.remove(number);
        let Some(subscription) = self.subscriptions.remove(number) else { return false };
        if let Some(publish) = &subscription.publish {
            self.count_target(&subscription.reads, publish, -1);
            self.stream_sets.count_publisher(self.queries[subscription.last_step()].stream_set, publish, false);
        }
        remove_sorted(&mut self.queries[subscription.last_step()].subscriptions, number);
        self.count_late_readers(&subscription, false);
        self.count_subscription(&subscription.steps, subscription.since, false);
        for query in subscription.steps.iter().rev() {
            self.drop_query(*query);
        }
        true
    }

    fn drop_query(&mut self, id: QueryId) {
        self.queries[id].users -= 1;
        if self.queries[id].users > 0 {
            return;
        }
        let Some(query) = self.queries.remove(id) else { return };
        let key = &query.key;
        self.count_reader(id, key, false);
        self.count_streams(key, false);
        self.slack.extend(self.parts.loosened_by(&query));
        if let Some(left) = key.left {
            self.trie.remove(&key.edges, id);
            // Gone with its last reader; a query before it may go on for others.
            if let SourceKind::Found(before) = self.parts.sources[left].kind
                && self.parts.sources[left].left.is_empty()
                && self.parts.sources[left].timed.is_empty()
                && self.queries.get(before).is_some()
            {
                self.queries[before].found = None;
            }
        }
        key.condition.iter().for_each(|condition| self.forms.release(condition));
        self.query_ids.remove_mut(key);
        for id in &query.wanted {
            let definition = &mut self.parts.definitions[*id];
            definition.wanted_by -= 1;
            if definition.wanted_by == 0 && std::mem::take(&mut definition.is_listed) {
                self.unlisted.push(*id);
            }
        }
        self.drop_parts(&query.held);
    }

    pub(super) fn drop_parts(&mut self, held: &Held) {
        held.edges.iter().for_each(|edge| self.parts.drop_edge(*edge));
        held.operands.iter().for_each(|operand: &OperandId| self.parts.drop_operand(*operand));
        held.definitions.iter().rev().for_each(|definition| self.parts.drop_definition(*definition));
        held.sources.iter().for_each(|source| self.parts.drop_source(*source));
    }
}

/// A hash of all that stage 1 reads of a population, once somebody has asked for it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Fingerprint(pub(crate) OnceLock<Option<Name>>);
