//! Adds subscriptions to a population, and removes them.
//!
//! A subscription is compiled into steps, and each step is interned as a reference-counted query. A replacement
//! acquires its queries before the old subscription releases its own, so an error leaves the old subscription in place.
//! Changes to the filter index, which tells extraction the pattern nodes that occur in a document, are collected and
//! applied together by `finish_edits`.

use crate::collections::persistent::{IdList, add_sorted, remove_sorted};
use crate::plan::absences::doubts::{DOUBT_FILTER_BIT, doubt_filter};
use crate::plan::compile::queries::CompiledStep;
use crate::plan::identity::meaning::is_spelling_of;
use crate::plan::pairs::step_groups::StepPlacing;
use crate::plan::parts::{OperandId, PatternNodeId, QueryId, SourceId, SourceKind};
use crate::plan::patterns::paths::PathId;
use crate::plan::population::{FilterSnapshot, Population};
use crate::plan::query::{PartReferences, Query, SubscriptionId};
use crate::plan::subscription::BlockLayout;
use crate::plan::subscription::{RegisterError, Registration, ResultTemplate, Subscription, TotalNames};
use foldhash::fast::FixedState;
use hashbrown::{HashMap, HashSet};
use sardonyx_index::SegmentBuilder;
use sardonyx_query::ir::cells::{Cell, Constant, QueryBuilder};
use sardonyx_query::syntax::xscl::ast::{Normal, OperatorKind, Select};
use sardonyx_transform::evaluate::StandaloneProgram;
use sardonyx_transform::projection::reads_of_variables;
use smallvec::SmallVec;
use std::sync::{Arc, Mutex};
use std::time::Instant;

impl Population {
    /// Adds or replaces subscriptions as one version. Returns the refused ids with their errors.
    pub(crate) fn register(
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
        self.finish_edits();
        refused
    }

    /// Adds or replaces one subscription. [`Self::finish_edits`] must follow.
    ///
    /// # Errors
    /// If the subscription cannot be registered. A former subscription with its id then stays.
    pub fn add(&mut self, registration: Registration) -> Result<(), RegisterError> {
        self.begin_edits();
        self.insert(registration, None, self.step_placing())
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
        self.begin_edits();
        let known = &mut self.subscriptions[number];
        (known.query, known.namespaces, known.stream) = (query.clone(), namespaces.clone(), stream.clone());
        known.states_strict_order = registration.states_strict_order();
        Ok(())
    }

    /// The warning for a subscription with an operator whose window admits no partner.
    pub fn empty_window_warning(&self, id: &str) -> Option<String> {
        let mut keys = self.find(id)?.steps.iter().map(|step| &self.queries[*step].key);
        let key = keys.find(|key| key.kind != OperatorKind::Join && key.min_gap > key.window)?;
        let result = if key.kind == OperatorKind::Absence { "reports every left document" } else { "never notifies" };
        Some(format!(
            "the join can never have a partner, and so {result}: a window has the length 0, but its partner cannot have \
             the same timestamp. Give a longer window; for earlier documents, write PRECEDED BY{{a = b, 1 h}}"
        ))
    }

    /// Attaches a warning for the author to a subscription that was just added.
    pub fn set_warning(&mut self, id: &str, warning: Option<Arc<str>>) {
        if let Some(&number) = self.ids.get(id) {
            self.subscriptions[number].warning = warning;
        }
    }

    /// Removes subscriptions as one version. Returns the ids that were not registered.
    pub(super) fn unregister<'i>(&mut self, ids: impl IntoIterator<Item = &'i str>) -> Vec<String> {
        self.begin_edits();
        let missing = ids.into_iter().filter(|id| !self.remove(id)).map(str::to_owned).collect();
        self.finish_edits();
        missing
    }

    /// Starts a new version, unless edits have begun already.
    pub(in crate::plan) fn begin_edits(&mut self) {
        if !std::mem::replace(&mut self.is_changing, true) {
            (self.version, self.edit_count) = (self.version + 1, 0);
        }
    }

    /// Continues the version numbers of a saved state, so that subscriptions see their restored tuples. `since` returns
    /// the saved version of a subscription, or `None` for a new subscription.
    pub(crate) fn adopt_versions(&mut self, version: u64, since: impl Fn(&Subscription) -> Option<u64>) {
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

    pub(crate) fn insert(
        &mut self,
        registration: Registration,
        layout: Option<&BlockLayout>,
        step_placing: StepPlacing<'_>,
    ) -> Result<(), RegisterError> {
        let states_strict_order = registration.states_strict_order();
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
        let mut equalities = IdList::new();
        let mut note_edges = |references: &PartReferences| equalities = IdList::from(&references.edges[..]);
        let compiled = self.compile_steps(&parsed, stream.as_ref(), &namespaces, layout, step_placing, &mut note_edges);
        let paths = self.paths.take_interned();
        let (steps, layout) = compiled.inspect_err(|_| self.discarded_count += 1)?;
        self.remove(&id);
        let (shape, body) = match parsed.select {
            Select::Roots => (ResultTemplate::Roots, None),
            Select::Construct { module, variables } => {
                let (constructor, blocks) =
                    (Arc::new(StandaloneProgram::new(&module)), variables.iter().map(|at| at.block).collect());
                let reads = reads_of_variables(&module, variables.len()).into();
                (ResultTemplate::Constructed { constructor, blocks, reads }, Some(module.body))
            }
        };
        let total = parsed.total.map(|total| TotalNames {
            keys: total.keys.into_iter().map(|key| key.name).collect(),
            aggregates: match &total.having.aggregates[..] {
                [_] => Box::default(),
                several => several.iter().map(|aggregate| aggregate.text.clone()).collect(),
            },
            selected: total.selected.into(),
        });
        let has_condition = parsed.operators.iter().any(|operator| operator.condition.is_some());
        let is_quiet_pair = parsed.quiet.is_some() && !parsed.operators.is_empty();
        let last = steps[steps.len() - 1];
        if let Some(publish) = &publish {
            self.count_publisher(&reads, publish, 1);
            self.stream_sets.count_publisher(self.queries[last].stream_set, publish, true);
        }
        let key = &self.queries[last].key;
        let has_key =
            parsed.operators.last().is_some_and(|operator| operator.equalities[0].left.normal != Normal::Constant);
        let absent = equalities.iter().filter(|_| has_key && key.kind == OperatorKind::Absence);
        let key_positions = absent.map(|edge| key.edges.partition_point(|other| other < edge) as u32).collect();
        let mut subscription = Subscription {
            id: id.clone(),
            query,
            namespaces,
            stream,
            steps: IdList::from(&steps[..]),
            paths,
            states_strict_order,
            layout,
            key_positions,
            template: shape,
            total,
            result_class: 0,
            quiet_period: parsed.quiet.as_ref().map_or(0, |quiet| quiet.period_us.unwrap_or(i64::MAX)),
            quiet_group: None,
            publish,
            since: self.version,
            reads: reads.into(),
            warning: None,
        };
        subscription.result_class = subscription.compute_result_class();
        subscription.quiet_group = self.find_quiet_group(&subscription, body);
        self.count_late_readers(&subscription, true);
        self.count_result_reads(&subscription, true);
        let number = self.subscriptions.insert(subscription);
        add_sorted(&mut self.queries[last].subscriptions, number);
        self.count_subscription(&steps, self.version, true);
        self.count_quiet_member(number, true);
        if has_condition || is_quiet_pair || steps.len() > 1 || self.paths.has_unindexed_constants() {
            self.unclassified.push(number);
        }
        self.ids.insert_mut(id, number);
        Ok(())
    }

    /// Refuses results that would lead back to a stream that the subscription reads.
    fn check_cycle(&self, id: &str, stream: &Arc<str>, reads: &[Arc<str>]) -> Result<(), RegisterError> {
        // The subscription that is being replaced does not count.
        let former = self.find(id);
        let leads = |from: &Arc<str>, to: &Arc<str>, count: u32| {
            let is_former =
                former.is_some_and(|former| former.publish.as_ref() == Some(to) && former.reads.contains(from));
            count > u32::from(is_former)
        };
        let mut reached: HashSet<Arc<str>, FixedState> = HashSet::default();
        let mut open = vec![stream.clone()];
        while let Some(current) = open.pop() {
            if reads.contains(&current) {
                return Err(RegisterError::Cycle { stream: stream.clone(), reads: current });
            }
            if reached.insert(current.clone()) {
                let next = self.targets.get(&current).into_iter().flatten();
                open.extend(next.filter(|(to, count)| leads(&current, to, **count)).map(|(to, _)| to.clone()));
            }
        }
        Ok(())
    }

    /// Updates the graph of streams for a publisher that is added (`change` is 1) or removed (-1).
    fn count_publisher(&mut self, reads: &[Arc<str>], publish: &Arc<str>, change: i32) {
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

    /// Interns a step. If an equal query exists, the step's references to parts are released again.
    pub(crate) fn acquire_query(&mut self, step: CompiledStep) -> QueryId {
        if let Some(known) = self.query_ids.get(&step.key).copied() {
            self.release_parts(&step.references);
            self.queries[known].ref_count += 1;
            return known;
        }
        step.searched_nodes.iter().for_each(|id| self.parts.pattern_nodes[*id].search_count += 1);
        self.missing_filters.extend_from_slice(&step.searched_nodes);
        let mut key = step.key;
        let form = key.condition.as_mut().map(|condition| self.forms.acquire(condition));
        let mut query = Query {
            key: key.clone(),
            left: step.left,
            right: step.right,
            form,
            quiet_place: None,
            may_repeat: step.may_repeat,
            outputs_only_roots: key
                .outputs
                .iter()
                .all(|output| self.parts.pattern_nodes[output.pattern_node].key.parent.is_none()),
            may_have_twins: key.may_have_twins(&self.parts, &self.paths),
            since: self.version,
            stream_set: self.count_streams(&key, true),
            subscriptions: IdList::new(),
            partial_match_source: None,
            step_number: 0,
            versions: SmallVec::new(),
            references: step.references,
            searched_nodes: step.searched_nodes,
            ref_count: 1,
        };
        query.quiet_place = self.enter_quiet_class(&query);
        self.parts.count_conditions(&query, true);
        let outdated = [self.parts.loosen(&query), self.request_doubt_filters(&query)].concat();
        self.replace_filters(&outdated);
        self.missing_filters.extend(self.parts.variants.request_filters(&query.references.variants));
        let id = self.queries.insert(query);
        if key.left.is_some() && !key.has_deadlines() {
            self.trie.insert(&key.edges, id);
        }
        self.count_reader(id, &key, true);
        self.count_blocks(id, &key, true);
        self.query_ids.insert_mut(key, id);
        id
    }

    /// Schedules the filters of `outdated` for replacement by `finish_edits`.
    fn replace_filters(&mut self, outdated: &[PatternNodeId]) {
        self.stale_filters.extend(outdated);
        self.missing_filters.extend(outdated);
    }

    /// Completes a version: updates the filter index, and assigns new subscriptions to unselective groups.
    ///
    /// # Panics
    /// If there are more distinct pattern nodes than one index can number.
    pub fn finish_edits(&mut self) {
        self.is_changing = false;
        self.update_filters();
        for subscription in std::mem::take(&mut self.unclassified) {
            // The subscription may have been replaced within the same version.
            if let Some(registered) = self.subscriptions.get(subscription) {
                let groups = self.unselective_groups_and_variants(registered);
                self.unselective.insert(subscription, groups);
            }
        }
        self.remove_unused_paths_if_due();
    }

    fn update_filters(&mut self) {
        let began = Instant::now();
        let outdated = self.parts.tighten(&self.queries, &std::mem::take(&mut self.nodes_to_tighten));
        self.replace_filters(&outdated);
        let mut wanted = std::mem::take(&mut self.missing_filters);
        wanted.sort_unstable();
        wanted.dedup();
        let mut builder = SegmentBuilder::default();
        for id in wanted {
            if let Some((variant, source)) = self.parts.variants.get(id).zip(self.source_of(id)) {
                let filter = || {
                    let QueryBuilder { cells, constants } = self.variant_filter(variant);
                    (cells, constants)
                };
                if variant.has_filter {
                    self.insert_filter(&mut builder, id, source, filter());
                }
                if variant.has_doubt_filter {
                    self.insert_doubt_filter(&mut builder, id, source, filter());
                }
            } else {
                self.insert_filters_of_node(&mut builder, id);
                self.root_paths.insert_filter(&self.paths, &mut builder, id);
            }
        }
        let gone: Vec<String> =
            self.stale_filters.drain(..).flat_map(|id| [id, id + DOUBT_FILTER_BIT]).map(|id| id.to_string()).collect();
        if builder.is_empty() && gone.is_empty() {
            return;
        }
        let mut change = self.filters.growth(builder.len()).expect("as many pattern nodes as one index can number");
        // Removal comes first, because new pattern nodes may have reused the ids.
        change.remove(gone.iter().map(String::as_str));
        change.add(builder.freeze(), began).expect("as many pattern nodes as one index can number");
        change.commit();
        self.filter_snapshot = FilterSnapshot(Mutex::new(self.filters.snapshot()));
    }

    fn insert_filters_of_node(&mut self, builder: &mut SegmentBuilder, id: PatternNodeId) {
        // The pattern node may have been released with a replaced subscription.
        let Some(pattern_node) = self.parts.pattern_nodes.get(id) else { return };
        if pattern_node.absolute_path.is_none() || pattern_node.has_filter || pattern_node.search_count == 0 {
            return;
        }
        let ancestors =
            std::iter::successors(Some(pattern_node), |node| self.parts.pattern_nodes.get(node.key.parent?));
        let mut paths: Vec<PathId> = ancestors.map(|node| node.key.path).collect();
        paths.reverse();
        let (source, path) = (pattern_node.key.source, || self.paths.concatenate(&paths, &pattern_node.loosest_bounds));
        self.insert_filter(builder, id, source, path());
        if pattern_node.has_doubt_filter {
            self.insert_doubt_filter(builder, id, source, path());
        }
        self.parts.pattern_nodes[id].has_filter = true;
    }

    fn insert_doubt_filter(
        &self,
        builder: &mut SegmentBuilder,
        id: PatternNodeId,
        source: SourceId,
        (cells, constants): (Vec<Cell>, Vec<Constant>),
    ) {
        let (root, mut filter) = (cells.len() as u32 - 1, QueryBuilder { cells, constants });
        doubt_filter(&mut filter, root);
        self.insert_filter(builder, id + DOUBT_FILTER_BIT, source, (filter.cells, filter.constants));
    }

    /// Adds a filter for the stream of `source`. Its root is its last cell.
    fn insert_filter(
        &self,
        builder: &mut SegmentBuilder,
        name: u32,
        source: SourceId,
        filter: (Vec<Cell>, Vec<Constant>),
    ) {
        let SourceKind::Pattern { stream, .. } = &self.parts.sources[source].kind else { return };
        self.paths.insert_filter(builder, name, stream.as_deref(), filter);
    }

    pub(super) fn remove(&mut self, id: &str) -> bool {
        let Some(number) = self.ids.get(id).copied() else { return false };
        self.ids.remove_mut(id);
        self.discarded_count += 1;
        self.unselective.remove(number);
        self.count_quiet_member(number, false);
        let Some(subscription) = self.subscriptions.remove(number) else { return false };
        if let Some(publish) = &subscription.publish {
            self.count_publisher(&subscription.reads, publish, -1);
            self.stream_sets.count_publisher(self.queries[subscription.last_step()].stream_set, publish, false);
        }
        remove_sorted(&mut self.queries[subscription.last_step()].subscriptions, number);
        self.count_late_readers(&subscription, false);
        self.count_result_reads(&subscription, false);
        self.count_subscription(&subscription.steps, subscription.since, false);
        for query in subscription.steps.iter().rev() {
            self.release_query(*query);
        }
        true
    }

    fn release_query(&mut self, id: QueryId) {
        self.queries[id].ref_count -= 1;
        if self.queries[id].ref_count > 0 {
            return;
        }
        let Some(query) = self.queries.remove(id) else { return };
        let key = &query.key;
        self.leave_quiet_class(&query);
        self.count_reader(id, key, false);
        self.count_blocks(id, key, false);
        self.count_streams(key, false);
        self.parts.count_conditions(&query, false);
        self.nodes_to_tighten.extend(self.parts.loosened_by(&query));
        if let Some(group) = key.step_group {
            self.parts.sources[group].grouped_steps.remove_mut(&query.step_number);
        }
        if let Some(left) = key.left {
            self.trie.remove(&key.edges, id);
            // The earlier step stops producing partial matches with their last reader, but may still serve other
            // subscriptions.
            if let SourceKind::PartialMatches(before) = self.parts.sources[left].kind
                && self.parts.sources[left].left_windows.is_empty()
                && self.parts.sources[left].watching_queries.is_empty()
                && self.queries.get(before).is_some()
            {
                self.queries[before].partial_match_source = None;
            }
        }
        key.condition.iter().for_each(|condition| self.forms.release(condition));
        self.query_ids.remove_mut(key);
        for id in &query.searched_nodes {
            let pattern_node = &mut self.parts.pattern_nodes[*id];
            pattern_node.search_count -= 1;
            if pattern_node.search_count == 0 && std::mem::take(&mut pattern_node.has_filter) {
                self.stale_filters.push(*id);
            }
        }
        self.release_parts(&query.references);
    }

    pub(crate) fn release_parts(&mut self, references: &PartReferences) {
        for id in references.variants.iter().copied() {
            let released = self.parts.variants.release(&self.paths, id);
            if released.is_some_and(|variant| variant.has_filter || variant.has_doubt_filter) {
                self.stale_filters.push(id);
            }
        }
        references.edges.iter().for_each(|edge| self.parts.release_edge(*edge));
        references.operands.iter().for_each(|operand: &OperandId| self.parts.release_operand(*operand));
        references.pattern_nodes.iter().rev().for_each(|pattern_node| self.parts.release_pattern_node(*pattern_node));
        references.sources.iter().for_each(|source| self.parts.release_source(*source));
    }
}
