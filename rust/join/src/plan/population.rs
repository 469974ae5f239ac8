//! The population: all join subscriptions at one moment, compiled into shared queries and parts.
//!
//! This file has the data and its accessors. `registration/edit.rs` adds and removes subscriptions.

use super::compile::choices::SkeletonHistory;
use super::conditions::Forms;
use super::diagnostics::unselective_groups::UnselectiveJoins;
use super::pairs::set_trie::SetTrie;
use super::pairs::step_groups::StepGroupId;
use super::parts::{NO_PATH, OperandId, Parts, PatternNodeId, QueryId, SourceId};
use super::patterns::bounds::Bound;
use super::patterns::paths::{PathId, Paths};
use super::patterns::split::TestContext;
use super::query::{Query, QueryKey, SubscriptionId};
use super::quiet::groups::QuietGroups;
use super::registration::change_log::{ChangeLog, LogPosition, QueryChange};
use super::registration::late_readers::LateReaders;
use super::scratch::Scratch;
use super::streams::flows::last_stream;
use super::streams::root_paths::RootPaths;
use super::streams::stream_sets::StreamSets;
use super::subscription::Subscription;
use crate::collections::persistent::{SharedMap, SharedSlab};
use sardonyx_document::Document;
use sardonyx_index::Snapshot;
use sardonyx_index::matcher::{self, Inverted, Matches, Settings};
use sardonyx_query::syntax::xpath::parser::QueryLimits;
use sardonyx_query::syntax::xscl::ast::OperatorKind;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

/// The caches and buffers that one thread needs for extraction. It keeps the snapshot that its caches belong to,
/// because a merge may replace the current snapshot meanwhile.
#[derive(Debug)]
pub struct Worker {
    pub(crate) snapshot: Arc<Snapshot>,
    caches: matcher::Worker,
    pub(crate) scratch: Box<Scratch>,
}

/// The streams that the readers of one stream publish, each with its number of publishers.
pub(super) type PublishedStreams = BTreeMap<Arc<str>, u32>;

/// What the blocks of new subscriptions share.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sharing {
    /// Only blocks that differ in thresholds share their nodes, and chains have no step groups. So the stable names of a
    /// subscription depend on no other subscription, as meanings and explanations require.
    Thresholds,
    /// As `Conditions`, but searches in different fields of a text get different tests.
    Fields,
    /// Blocks share their nodes whichever conditions they have.
    Conditions,
}

/// All registered joins at one moment.
///
/// Equal queries and parts exist once. A published population is immutable: a writer edits a clone, which is cheap
/// because the collections are persistent, while readers continue with their snapshot. Each set of edits gets a new
/// version. A subscription sees only the documents that were extracted with its version or a later one.
#[derive(Clone, Debug)]
pub struct Population {
    pub(super) limits: QueryLimits,
    pub(super) parts: Parts,
    pub(super) paths: Paths,
    pub(super) sharing: Sharing,
    /// What the subscribers of each skeleton have asked for (`compile/choices.rs`).
    pub(super) histories: SharedMap<PathId, SkeletonHistory>,
    /// For each structure, the block that totals with a general `HAVING` keep whole (`compile/layouts.rs`).
    pub(super) whole_blocks: SharedMap<PathId, PathId>,
    /// For each structure, how many earlier steps of chains have been kept out of step groups.
    pub(super) separate_steps: SharedMap<StepGroupId, u8>,
    pub(super) queries: SharedSlab<Query>,
    pub(crate) query_ids: SharedMap<QueryKey, QueryId>,
    /// The `JOIN` and `FOLLOWED BY` queries, by their sets of edges.
    pub(super) trie: SetTrie,
    pub(super) forms: Forms,
    pub(crate) quiet_groups: QuietGroups,
    /// The number of pair queries whose right tuple need not be later than the left tuple.
    pub(super) look_back_query_count: usize,
    pub(super) timer_query_count: usize,
    /// An upper bound, since it is not lowered when a query is removed.
    pub(super) max_deadline_window: i64,
    pub(crate) late_readers: LateReaders,
    pub(super) bounded_query_count: usize,
    /// The derived streams, each with its number of publishers.
    pub(super) published: SharedMap<Arc<str>, u32>,
    pub(super) subscriptions: SharedSlab<Subscription>,
    pub(super) ids: SharedMap<Arc<str>, SubscriptionId>,
    /// The graph of streams, for detecting cycles.
    pub(super) targets: SharedMap<Arc<str>, PublishedStreams>,
    pub(super) stream_sets: StreamSets,
    pub(crate) root_paths: RootPaths,
    pub(super) version: u64,
    /// Whether edits have begun that `finish_edits` has not completed yet.
    pub(super) is_changing: bool,
    /// How many subscriptions this version has added or removed.
    pub(super) edit_count: usize,
    /// How many subscriptions were removed or refused since unused paths were last removed.
    pub(super) discarded_count: usize,
    pub(super) changes: ChangeLog,
    /// An index with one XPath filter for each searched pattern node and each root path. All clones of the population
    /// edit the same index.
    pub(super) filters: Arc<sardonyx_index::Population>,
    pub(super) filter_snapshot: FilterSnapshot,
    /// The pattern nodes and root paths that `finish_edits` must add filters for.
    pub(super) missing_filters: Vec<PatternNodeId>,
    /// The pattern nodes and root paths whose filters `finish_edits` must remove.
    pub(super) stale_filters: Vec<PatternNodeId>,
    /// The pattern nodes that have lost a query with one of their loosest bounds.
    pub(super) nodes_to_tighten: Vec<PatternNodeId>,
    matcher: Arc<Inverted>,
    pub(super) unselective: UnselectiveJoins,
    /// New subscriptions whose unselective group can be determined only after their filters exist.
    pub(super) unclassified: Vec<SubscriptionId>,
}

/// The state of the shared filter index that belongs to this version of the population.
#[derive(Debug, Default)]
pub(super) struct FilterSnapshot(pub(super) Mutex<Arc<Snapshot>>);

impl Clone for FilterSnapshot {
    fn clone(&self) -> FilterSnapshot {
        FilterSnapshot(Mutex::new(self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()))
    }
}

impl FilterSnapshot {
    /// Switches to the latest snapshot if that differs only by merged segments, which contain the same filters.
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
    /// Creates an empty population. `limits` apply to each query, and `cost_limit` to the extraction of each document.
    pub fn new(limits: QueryLimits, cost_limit: u64) -> Population {
        Population {
            limits,
            parts: Parts::default(),
            paths: Paths::default(),
            sharing: Sharing::Thresholds,
            histories: SharedMap::default(),
            whole_blocks: SharedMap::default(),
            separate_steps: SharedMap::default(),
            queries: SharedSlab::default(),
            query_ids: SharedMap::default(),
            trie: SetTrie::default(),
            forms: Forms::default(),
            quiet_groups: QuietGroups::default(),
            look_back_query_count: 0,
            timer_query_count: 0,
            max_deadline_window: 0,
            late_readers: LateReaders::default(),
            bounded_query_count: 0,
            published: SharedMap::default(),
            subscriptions: SharedSlab::default(),
            ids: SharedMap::default(),
            targets: SharedMap::default(),
            stream_sets: StreamSets::default(),
            root_paths: RootPaths::default(),
            version: 0,
            is_changing: false,
            edit_count: 0,
            discarded_count: 0,
            changes: ChangeLog::default(),
            filters: Arc::default(),
            filter_snapshot: FilterSnapshot::default(),
            missing_filters: Vec::new(),
            stale_filters: Vec::new(),
            nodes_to_tighten: Vec::new(),
            matcher: Arc::new(Inverted::new(Settings { cost_limit, ..Settings::default() })),
            unselective: UnselectiveJoins::default(),
            unclassified: Vec::new(),
        }
    }

    /// Creates an empty population that leaves thresholds in their paths, for subscriptions that were accepted before.
    pub(crate) fn as_written(cost_limit: u64) -> Population {
        let mut written = Population::new(QueryLimits::STORED, cost_limit);
        written.paths.keeps_thresholds = true;
        written
    }

    /// Returns the same subscriptions with their thresholds in the paths, for callers that cannot handle bounds.
    pub fn without_bounds(&self) -> Cow<'_, Population> {
        if !self.has_thresholds() {
            return Cow::Borrowed(self);
        }
        let mut written = Population::as_written(self.cost_limit());
        written.register(self.subscriptions.iter().map(|(_, subscription)| subscription.registration()));
        Cow::Owned(written)
    }

    /// Sets what the subscriptions that are added from now on share. Beyond [`Sharing::Thresholds`], stored data must
    /// record their placements (`identity/placements.rs`).
    pub fn with_sharing(self, sharing: Sharing) -> Population {
        Population { sharing, ..self }
    }

    /// The source of a pattern node or of a variant.
    pub(crate) fn source_of(&self, id: PatternNodeId) -> Option<SourceId> {
        let id = self.parts.variants.get(id).map_or(id, |variant| self.parts.operands[variant.operand].pattern_node);
        self.parts.pattern_nodes.get(id).map(|pattern_node| pattern_node.key.source)
    }

    /// Whether the queries of a pattern node may differ in variants, and not only in thresholds.
    pub(crate) fn is_split(&self, id: PatternNodeId) -> bool {
        let pattern_node = &self.parts.pattern_nodes[id];
        (pattern_node.absolute_path.is_some() && self.paths.get(pattern_node.key.path).is_structure())
            || self.parts.optional_tests(id).flatten().any(|test| !test.is_threshold())
    }

    /// The node at which the test with this operand is evaluated.
    pub(crate) fn test_context(&self, id: OperandId) -> Option<TestContext> {
        let operand = &self.parts.operands[id];
        match &self.parts.variants.tests.get(&id)?.key {
            Some(key) => Some(key.field.context),
            None => self.paths.get(self.parts.pattern_nodes[operand.pattern_node].key.path).context_of(operand.reading),
        }
    }

    /// Given the bounds of a block in a pattern table (`patterns/split.rs`), returns the number of its entry.
    pub(crate) fn entry_number(&self, bounds: &[Bound]) -> Option<i64> {
        let is_table = |operand| self.parts.variants.tests.get(operand).is_some_and(|test| !test.entries.is_empty());
        bounds.iter().find(|bound| is_table(&bound.dimension.operand)).map(|bound| bound.min)
    }

    /// The same population, with other limits for the queries added from now on.
    pub fn with_limits(self, limits: QueryLimits) -> Population {
        Population { limits, ..self }
    }

    pub(crate) fn forms(&self) -> &Forms {
        &self.forms
    }

    pub fn parts(&self) -> &Parts {
        &self.parts
    }

    pub(crate) fn paths(&self) -> &Paths {
        &self.paths
    }

    pub(crate) fn paths_mut(&mut self) -> &mut Paths {
        &mut self.paths
    }

    pub fn queries(&self) -> &SharedSlab<Query> {
        &self.queries
    }

    pub(crate) fn trie(&self) -> &SetTrie {
        &self.trie
    }

    pub(crate) fn stream_sets(&self) -> &StreamSets {
        &self.stream_sets
    }

    pub(crate) fn looks_back(&self) -> bool {
        self.look_back_query_count > 0
    }

    /// Whether any query has answers that are known only once time has passed.
    pub fn has_deadlines(&self) -> bool {
        self.timer_query_count > 0
    }

    /// An upper bound of the windows of all queries with timers, or `None` if there is no such query.
    pub(crate) fn longest_deadline_window(&self) -> Option<i64> {
        self.has_deadlines().then_some(self.max_deadline_window)
    }

    /// The maximum time between a notification of the subscription and the earliest document that affects it.
    pub(crate) fn history_of(&self, subscription: &Subscription) -> i64 {
        let keys = subscription.steps.iter().map(|step| &self.queries[*step].key);
        keys.map(|key| key.history().saturating_add(key.look_back().unwrap_or(0)))
            .fold(subscription.quiet_period, i64::saturating_add)
    }

    /// How long a subscription needs a document: its longest window or, if late documents affect it, its whole history.
    pub fn extent_of(&self, subscription: &Subscription) -> i64 {
        if self.queries[subscription.last_step()].key.is_affected_by_late_documents() {
            return self.history_of(subscription);
        }
        subscription.steps.iter().map(|step| self.queries[*step].key.max_distance()).fold(0, i64::max)
    }

    pub(crate) fn has_thresholds(&self) -> bool {
        self.bounded_query_count > 0
    }

    pub fn subscriptions(&self) -> &SharedSlab<Subscription> {
        &self.subscriptions
    }

    pub fn len(&self) -> usize {
        self.subscriptions.count()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub fn find(&self, id: &str) -> Option<&Subscription> {
        self.ids.get(id).map(|number| &self.subscriptions[*number])
    }

    pub(crate) fn number_of(&self, id: &str) -> Option<SubscriptionId> {
        self.ids.get(id).copied()
    }

    /// The number of subscriptions in unselective groups (`diagnostics/unshared.rs`).
    pub fn unselective_count(&self) -> usize {
        self.unselective.len()
    }

    pub fn unselective_groups_of(&self, id: &str) -> impl Iterator<Item = u64> {
        self.ids.get(id).into_iter().flat_map(|number| self.unselective.groups_of(*number))
    }

    /// The variants of an unselective group that have subscriptions whose ids start with `prefix`.
    pub fn variants(&self, group: u64, prefix: &str) -> impl Iterator<Item = u64> {
        self.unselective.variants(group, move |number| self.subscriptions[number].id.starts_with(prefix))
    }

    /// Traces a pattern node of a step back through the `earlier` steps of its chain. Returns the number of its block,
    /// and its id there.
    pub(crate) fn origin(
        &self,
        earlier: &[QueryId],
        is_left: bool,
        pattern_node: PatternNodeId,
    ) -> (usize, PatternNodeId) {
        if !is_left {
            return (earlier.len() + 1, pattern_node);
        }
        let position = self.parts.pattern_nodes[pattern_node].key.path;
        match earlier.split_last() {
            Some((previous, earlier)) if position != NO_PATH => {
                let output = self.queries[*previous].key.outputs[position as usize];
                self.origin(earlier, output.is_left, output.pattern_node)
            }
            _ => (0, pattern_node),
        }
    }

    /// The stream of the last block that contributes a document to notifications, or `None` if that block reads every
    /// stream.
    pub fn last_block_stream(&self, subscription: &Subscription) -> Option<&str> {
        let last = &self.queries[subscription.last_step()].key;
        last_stream(self, last.left.filter(|_| last.kind == OperatorKind::Absence).unwrap_or(last.right))
    }

    /// Whether any subscription publishes its results.
    pub(crate) fn publishes(&self) -> bool {
        !self.published.is_empty()
    }

    /// Whether any subscription publishes its results on a stream.
    pub(super) fn is_published(&self, stream: &str) -> bool {
        self.published.contains_key(stream)
    }

    pub fn version(&self) -> u64 {
        self.version
    }

    pub(crate) fn log_position(&self) -> LogPosition {
        self.changes.position(self.version)
    }

    /// Returns the changes after `position`, newest first, or `None` if the log does not cover them.
    pub(crate) fn changes_since(&self, position: LogPosition) -> Option<impl Iterator<Item = &QueryChange>> {
        self.changes.since(position, self.version)
    }

    /// The filter index. Each filter is named by the decimal id of its pattern node.
    pub(super) fn filters(&self) -> Arc<Snapshot> {
        self.filter_snapshot.current(&self.filters)
    }

    /// Takes a worker from the pools. Pass it to [`Self::return_worker`] afterwards.
    pub fn worker(&self) -> Worker {
        let snapshot = self.filters();
        Worker { caches: self.matcher.worker(&snapshot), snapshot, scratch: self.paths.take_scratch() }
    }

    pub fn return_worker(&self, worker: Worker) {
        self.matcher.give_back(worker.caches);
        self.paths.return_scratch(worker.scratch);
    }

    /// Finds the pattern nodes that occur in a document, and subtracts the cost from `remaining`.
    pub(crate) fn match_filters(
        &self,
        worker: &mut Worker,
        document: &Document,
        stream: Option<&str>,
        remaining: &mut u64,
    ) -> Matches {
        self.matcher.match_within(&mut worker.caches, &worker.snapshot, document, stream, remaining)
    }

    pub fn cost_limit(&self) -> u64 {
        self.matcher.settings().cost_limit
    }
}
