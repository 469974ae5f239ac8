//! Executes the plans of one segment on one document (Diao and Franklin, sections 3 and 5).
//!
//! Execution is driven by demand. Filling in a template requests streams and conditions, which are computed on first
//! use and cached in the worker for later plans. That cache is the paper's shared post-processing: the weaker
//! strategies invalidate it before each plan. Each file of this folder adds one group of methods to [`Execution`].
//! [`ExecutionCache`] describes the cached values, and [`StreamNodes`] the layout of a stream in the *arena*, one array
//! for all streams.

mod candidates;
mod conditions;
mod direct;
mod errors;
pub(crate) mod groups;
mod shared_selection;
mod streams;
mod templates;

use crate::analysis::selecting::is_selecting;
use crate::construct::ContentBuilder;
use crate::error::TransformError;
use crate::evaluate::{Evaluator, Outcome, StandaloneProgram};
use crate::plan::Operators;
use crate::plan::conditions::ConditionId;
use crate::plan::streams::StreamId;
use crate::plan::template::Loop;
use crate::segment::{Plan, Segment, Strategy, SubscriptionNumber};
use crate::worker::{ExecutionCache, StreamNodes, Verdict, Worker};
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use sardonyx_document::{Document, NodeId, Serializer};
use sardonyx_query::ir::symbols::DocumentSymbols;
use sardonyx_query::library::Text;
use std::ops::Range;

/// The execution of one segment's plans on one document, by one thread.
///
/// Creating an execution runs the path matcher. The caller then runs candidate plans one at a time, with [`Self::text`]
/// or [`Self::groups`]. An operator is cached only when it is complete, so a plan that exceeds its allowance does not
/// corrupt later plans.
#[derive(Debug)]
pub(crate) struct Execution<'a> {
    segment: &'a Segment,
    operators: &'a Operators,
    document: &'a Document,
    cache: &'a mut ExecutionCache,
    evaluator: Evaluator<'a>,
    strategy: Strategy,
    cost_limit: u64,
    shared_limit: u64,
    /// Whether the path matcher finished. It gives up on a document that needs too many DFA states. [`Self::text`] then
    /// runs each query in the evaluator, and [`Self::groups`] fails.
    is_walked: bool,
    /// The cost of earlier plans and of shared work. The evaluator's meter has the cost of the current plan.
    settled_cost: u64,
    /// Whether computing a stream failed during the current plan. Streams are computed for all bindings, including
    /// those that the query never visits, so only the evaluator can tell whether the query really fails.
    has_imprecise_error: bool,
    /// The plan whose template is being filled in.
    plan: Option<&'a Plan>,
    /// The streams of the enclosing loops, outermost first. `current_bindings` has the current binding of each.
    loop_streams: Vec<StreamId>,
    current_bindings: Vec<u32>,
    /// The lower-case text of the nodes that conditions have needed so far.
    lower_cases: HashMap<NodeId, Text<'a>, FixedState>,
}

impl<'a> Execution<'a> {
    /// Invalidates the worker's cached operators, and runs the path matcher unless the worker resumes the same
    /// document, to retry plans with a larger allowance.
    pub(crate) fn new(
        segment: &'a Segment,
        worker: &'a mut Worker,
        document: &'a Document,
        cost_limit: u64,
    ) -> Execution<'a> {
        let operators = segment.operators();
        let Worker { resumes_document, symbols, symbol_cache, cache } = worker;
        // The document number dates the cached values of nodes, and the epoch those of operators. Weaker strategies
        // advance the epoch for each plan, but keep the streams without a parent, which `document_epoch` dates.
        cache.document_number += 1;
        cache.epoch += 1;
        cache.document_epoch = cache.epoch;
        cache.arena.clear();
        cache.copied_xml.clear();
        cache.streams.resize_with(operators.streams().len(), StreamNodes::default);
        cache.probe_epochs.resize(operators.streams().len(), 0);
        cache.not_numeric.resize(operators.streams().len(), None);
        cache.verdicts.resize_with(operators.conditions().len(), Verdict::default);
        if !std::mem::take(resumes_document) {
            symbols.fill_cached(document, &operators.symbols, symbol_cache);
            cache.is_walked = cache.path_matcher.walk(segment.automaton(), document, symbols);
        }
        let is_walked = cache.is_walked;
        Execution {
            segment,
            operators,
            document,
            cache,
            evaluator: Evaluator::new(document, symbols, cost_limit),
            strategy: segment.strategy(),
            cost_limit,
            shared_limit: cost_limit,
            is_walked,
            settled_cost: 0,
            has_imprecise_error: false,
            plan: None,
            loop_streams: Vec::new(),
            current_bindings: Vec::new(),
            lower_cases: HashMap::default(),
        }
    }

    /// Sets the cost and output allowances of each following plan. `shared_limit` bounds the cost of a stream that is
    /// computed on behalf of all plans.
    pub(crate) fn allow(&mut self, cost_limit: u64, output_limit: u64, shared_limit: u64) {
        (self.cost_limit, self.shared_limit) = (cost_limit, shared_limit);
        self.evaluator.allow(cost_limit, output_limit);
    }

    /// The total cost of this execution so far.
    pub(crate) fn cost(&self) -> u64 {
        self.settled_cost + self.evaluator.cost()
    }

    /// Runs a plan, and returns its XML text and whether that counts as a result. Without a result, returns `None`
    /// unless `notify_empty` is set.
    ///
    /// # Errors
    /// A dynamic error, or an exceeded allowance.
    pub(crate) fn text(&mut self, plan: &'a Plan, notify_empty: bool) -> Outcome<Option<(String, bool)>> {
        let evaluated = match &plan.program {
            // Only the naive strategy has a program. It uses no operators or loops, so only the meter needs a reset.
            Some(program) => {
                self.settled_cost += self.evaluator.take_cost();
                self.evaluator.result(program, plan.is_selecting)
            }
            None if !self.is_walked => {
                let Some(subscription) = plan.subscriptions.first() else { return Ok(None) };
                self.begin_plan(plan);
                self.evaluate_unshared(*subscription)
            }
            None => match self.run_template(plan, notify_empty) {
                Err(error @ TransformError::Dynamic { .. }) if self.has_imprecise_error => {
                    plan.subscriptions.first().map_or(Err(error), |subscription| self.evaluate_unshared(*subscription))
                }
                outcome => return outcome,
            },
        };
        evaluated.map(|(text, has_result)| (has_result || notify_empty).then_some((text, has_result)))
    }

    /// The usual case of [`Self::text`], which fills in the template from shared operators.
    fn run_template(&mut self, plan: &'a Plan, notify_empty: bool) -> Outcome<Option<(String, bool)>> {
        self.begin_plan(plan);
        if plan.is_directly_writable {
            // Reusing a buffer and copying the result once is cheaper than growing a new string.
            let mut serializer = Serializer::reusing(std::mem::take(&mut self.cache.output_buffer));
            serializer.limit(self.evaluator.output_limit());
            let written = self.write_direct(&plan.template, &mut false, &mut serializer);
            let charged = self.evaluator.charge_text(serializer.byte_count());
            self.cache.output_buffer = serializer.into_text();
            let written = written?;
            charged?;
            let has_result = if plan.is_selecting { written.has_selected_item } else { written.has_item };
            return Ok((has_result || notify_empty).then(|| (self.cache.output_buffer.clone(), has_result)));
        }
        let mut builder = ContentBuilder::new(self.document);
        let selected = self.emit(&plan.template, &mut builder)?;
        let has_result = if plan.is_selecting { selected } else { builder.item_count() > 0 };
        let events = builder.into_events();
        let mut serializer = Serializer::default();
        self.evaluator.write(&events, &mut serializer)?;
        Ok((has_result || notify_empty).then(|| (serializer.into_text(), has_result)))
    }

    /// Runs a subscription's whole query in a separate evaluator. Plans keep no syntax tree, so the query is parsed
    /// again.
    fn evaluate_unshared(&mut self, subscription: SubscriptionNumber) -> Outcome<(String, bool)> {
        let subscription = self.segment.subscription(subscription);
        let module = subscription.module();
        self.settled_cost += subscription.query.len() as u64;
        let StandaloneProgram { program, symbols } = StandaloneProgram::new(&module);
        let symbols = DocumentSymbols::new(self.document, &symbols);
        let mut evaluator = Evaluator::new(self.document, &symbols, self.cost_limit);
        evaluator.allow(self.cost_limit, self.evaluator.output_limit());
        let outcome = evaluator.result(&program, is_selecting(&module.body));
        self.settled_cost += evaluator.cost();
        outcome
    }

    /// Resets the meter and the loops, so that the following work has a full allowance.
    fn begin_plan(&mut self, plan: &'a Plan) {
        self.plan = Some(plan);
        self.settled_cost += self.evaluator.take_cost();
        self.has_imprecise_error = false;
        self.loop_streams.clear();
        self.current_bindings.clear();
        if self.strategy != Strategy::Shared {
            self.cache.epoch += 1;
        }
    }

    /// The conditions that the current plan has for a loop of its template.
    #[inline]
    fn conditions_of(&self, for_loop: &Loop) -> &'a [ConditionId] {
        self.plan.expect("a plan has begun").conditions.of(for_loop)
    }

    /// Computes a stream, and returns the arena range of all its nodes.
    fn all_nodes(&mut self, stream: StreamId) -> Outcome<Range<u32>> {
        self.compute_stream(stream)?;
        Ok(self.cache.streams[stream as usize].nodes.clone())
    }

    #[inline]
    fn node_at(&self, offset: u32) -> NodeId {
        self.cache.arena[offset as usize]
    }

    /// Returns the number of bindings of a stream that has been computed.
    fn binding_count(&self, stream: StreamId) -> usize {
        self.cache.streams[stream as usize].nodes.len()
    }

    /// Returns the arena range of a computed stream's nodes that belong to a binding of its parent.
    #[inline]
    fn nodes_of(&self, stream: StreamId, binding: u32) -> Range<u32> {
        let nodes = &self.cache.streams[stream as usize];
        let start = self.cache.arena[(nodes.starts.start + binding) as usize];
        let end = self.cache.arena[(nodes.starts.start + binding + 1) as usize];
        nodes.nodes.start + start..nodes.nodes.start + end
    }

    /// Maps a binding of a computed stream to the binding of the parent stream from which it was reached.
    #[inline]
    fn parent_of(&self, stream: StreamId, binding: u32) -> u32 {
        self.cache.arena[(self.cache.streams[stream as usize].parents.start + binding) as usize]
    }

    #[inline]
    fn binding_node(&self, stream: StreamId, binding: u32) -> NodeId {
        self.cache.arena[(self.cache.streams[stream as usize].nodes.start + binding) as usize]
    }

    fn arena_overflow() -> TransformError {
        TransformError::dynamic("SDX0001", "the streams of one document have more than 2^32 nodes")
    }

    /// Returns the cached verdict, which is stale unless its epoch is current.
    fn verdict(&self, condition: ConditionId) -> &Verdict {
        &self.cache.verdicts[condition as usize]
    }
}
