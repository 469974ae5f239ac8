//! Decides conditions for sets of bindings: the semijoins of Diao and Franklin (section 3.2).
//!
//! A simple condition is computed for all bindings of its stream at once, and cached as a [`Verdict`]. `and`, `or` and
//! `not` combine the resulting bit sets. A residual is evaluated only for the bindings that remain, and is not cached.

use super::Execution;
use crate::error::TransformError;
use crate::evaluate::{Outcome, Program};
use crate::plan::conditions::{ConditionId, ConditionKind, Constant};
use crate::plan::streams::StreamId;
use crate::worker::Verdict;
use crate::worker::binding_set::BindingSet;
use foldhash::fast::FixedState;
use hashbrown::HashSet;
use memchr::memmem::Finder;
use sardonyx_document::NodeId;
use sardonyx_query::library::compare::satisfies;
use sardonyx_query::library::text::lower_case;
use sardonyx_query::library::{KEEPING, Text};
use sardonyx_query::syntax::xquery::ast::CompareOp;
use std::ops::Range;

/// The number of bindings that set operations process for one unit of cost.
const BINDINGS_PER_COST_UNIT: u64 = 512;
/// Two lists are compared pair by pair unless both are longer than this.
const MAX_PAIRWISE_LENGTH: usize = 16;

/// The bindings that remain while conditions are applied, in a logic of true, false and error.
///
/// A false operand decides an `and`, and a true operand decides an `or`, even if another operand fails. A binding with
/// an error therefore stays in `remaining`, and its error disappears if a later condition rejects it.
pub(super) struct Survivors {
    /// The bindings for which no condition was false.
    pub(super) remaining: BindingSet,
    /// The subset of `remaining` for which some condition raised an error.
    pub(super) failing: BindingSet,
}

impl Survivors {
    pub(super) fn new(remaining: BindingSet) -> Survivors {
        Survivors { failing: remaining.empty_like(), remaining }
    }

    fn reject(&mut self, bindings: &BindingSet) {
        self.remaining.subtract(bindings);
        self.failing.subtract(bindings);
    }

    fn mark_failing(&mut self, bindings: &BindingSet) {
        self.failing.union_with(bindings);
        self.failing.intersect_with(&self.remaining);
    }
}

impl<'a> Execution<'a> {
    /// Rejects the bindings for which a condition is false, and marks those for which it raises a dynamic error.
    pub(super) fn apply_condition(&mut self, id: ConditionId, survivors: &mut Survivors) -> Outcome<()> {
        if survivors.remaining.is_empty() {
            return Ok(());
        }
        let condition = self.operators.condition(id);
        // Set operations cover the whole stream, however few bindings remain.
        self.evaluator.charge(self.binding_count(condition.base) as u64 / BINDINGS_PER_COST_UNIT)?;
        match &condition.kind {
            ConditionKind::And(members) => {
                members.iter().try_for_each(|member| self.apply_condition(*member, survivors))
            }
            ConditionKind::Or(members) => {
                let mut undecided = Survivors::new(survivors.remaining.clone());
                for member in members {
                    let mut operand = Survivors::new(undecided.remaining.clone());
                    self.apply_condition(*member, &mut operand)?;
                    undecided.mark_failing(&operand.failing);
                    operand.remaining.subtract(&operand.failing);
                    undecided.reject(&operand.remaining);
                }
                undecided.remaining.subtract(&undecided.failing);
                survivors.reject(&undecided.remaining);
                survivors.mark_failing(&undecided.failing);
                Ok(())
            }
            ConditionKind::Not(inner) => {
                let mut operand = Survivors::new(survivors.remaining.clone());
                self.apply_condition(*inner, &mut operand)?;
                operand.remaining.subtract(&operand.failing);
                survivors.reject(&operand.remaining);
                survivors.mark_failing(&operand.failing);
                Ok(())
            }
            ConditionKind::Lifted(inner) => {
                let parent_stream = self.operators.condition(*inner).base;
                let mut outer = BindingSet::empty(self.binding_count(parent_stream));
                for binding in survivors.remaining.iter() {
                    outer.insert(self.parent_of(condition.base, binding as u32) as usize);
                }
                let mut outer = Survivors::new(outer);
                self.apply_condition(*inner, &mut outer)?;
                for binding in survivors.remaining.clone().iter() {
                    let parent = self.parent_of(condition.base, binding as u32) as usize;
                    if !outer.remaining.contains(parent) {
                        survivors.remaining.remove(binding);
                        survivors.failing.remove(binding);
                    } else if outer.failing.contains(parent) {
                        survivors.failing.insert(binding);
                    }
                }
                Ok(())
            }
            ConditionKind::Residual(residual) => self.apply_residual(residual, condition.base, survivors),
            kind => {
                if self.verdict(id).epoch != self.cache.epoch {
                    self.cache_verdict(id, condition.base, kind)?;
                }
                let verdict = &self.cache.verdicts[id as usize];
                self.has_imprecise_error |= verdict.has_imprecise_error;
                match &verdict.errors {
                    None => {
                        survivors.remaining.intersect_with(&verdict.holds);
                        survivors.failing.intersect_with(&verdict.holds);
                    }
                    Some(errors) => {
                        let mut rejected = survivors.remaining.clone();
                        rejected.subtract(&verdict.holds);
                        rejected.subtract(errors);
                        survivors.reject(&rejected);
                        let mut failing = errors.clone();
                        failing.subtract(&verdict.holds);
                        survivors.mark_failing(&failing);
                    }
                }
                Ok(())
            }
        }
    }

    fn apply_residual(&mut self, residual: &'a Program, base: StreamId, survivors: &mut Survivors) -> Outcome<()> {
        for binding in survivors.remaining.clone().iter() {
            self.bind_levels(base, binding as u32);
            match self.evaluator.truth(residual) {
                Ok(true) => {}
                Ok(false) => {
                    survivors.remaining.remove(binding);
                    survivors.failing.remove(binding);
                }
                Err(TransformError::Dynamic { .. }) => survivors.failing.insert(binding),
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Sets the evaluator's variables to a binding of `base` and to that binding's ancestors.
    pub(super) fn bind_levels(&mut self, base: StreamId, binding: u32) {
        let mut level = self.operators.stream(base).level;
        let (mut stream, mut binding) = (base, binding);
        loop {
            let node = self.binding_node(stream, binding);
            self.evaluator.bind(level, node);
            match self.operators.stream(stream).parent {
                Some(parent) => {
                    binding = self.parent_of(stream, binding);
                    stream = parent;
                    level -= 1;
                }
                None => return,
            }
        }
    }

    /// Computes and caches the verdict of a simple condition.
    pub(super) fn cache_verdict(&mut self, id: ConditionId, base: StreamId, kind: &'a ConditionKind) -> Outcome<()> {
        let count = self.binding_count(base);
        let verdict = match self.compute_verdict(id, count, kind) {
            // A stream failed as a whole, so it is unknown which bindings caused the error.
            Err(TransformError::Dynamic { .. }) => Verdict {
                epoch: self.cache.epoch,
                holds: BindingSet::empty(count),
                errors: Some(BindingSet::range(count, 0, count)),
                has_imprecise_error: true,
            },
            decided => decided?,
        };
        self.cache.verdicts[id as usize] = verdict;
        Ok(())
    }

    /// Tests a simple condition on all `count` bindings. An equality gets its answer from the shared selection.
    fn compute_verdict(&mut self, id: ConditionId, count: usize, kind: &'a ConditionKind) -> Outcome<Verdict> {
        let epoch = self.cache.epoch;
        let mut holds = BindingSet::empty(count);
        let mut errors: Option<BindingSet> = None;
        match kind {
            ConditionKind::Compare(stream, CompareOp::Equal, constant) if self.segment.selection(*stream).is_some() => {
                if self.cache.probe_epochs[*stream as usize] != epoch {
                    self.probe_selection(*stream)?;
                }
                if let Constant::Number(_) = constant {
                    errors = self.cache.not_numeric[*stream as usize].clone();
                }
                let probed_verdict = &mut self.cache.verdicts[id as usize];
                if probed_verdict.epoch == epoch {
                    holds = std::mem::take(&mut probed_verdict.holds);
                }
            }
            ConditionKind::Exists(stream) => {
                self.for_each_parent_binding(*stream, count, |_, binding, nodes| {
                    if !nodes.is_empty() {
                        holds.insert(binding);
                    }
                    Ok(())
                })?;
            }
            ConditionKind::Count(stream, op, number) => {
                self.for_each_parent_binding(*stream, count, |_, binding, nodes| {
                    if satisfies(*op, Some((nodes.len() as i64).cmp(number))) {
                        holds.insert(binding);
                    }
                    Ok(())
                })?;
            }
            ConditionKind::Compare(stream, op, Constant::String(text)) => {
                self.for_each_parent_binding(*stream, count, |execution, binding, nodes| {
                    let text = &**text;
                    if nodes.into_iter().any(|offset| satisfies(*op, Some(execution.text_at(offset).cmp(text)))) {
                        holds.insert(binding);
                    }
                    Ok(())
                })?;
            }
            ConditionKind::Compare(stream, op, Constant::Number(number)) => {
                self.for_each_parent_binding(*stream, count, |execution, binding, nodes| {
                    for offset in nodes {
                        let node = execution.node_at(offset);
                        match execution.numeric_value(node) {
                            Some(value) if satisfies(*op, value.partial_cmp(&number.0)) => {
                                holds.insert(binding);
                                break;
                            }
                            Some(_) => {}
                            None => errors.get_or_insert_with(|| BindingSet::empty(count)).insert(binding),
                        }
                    }
                    Ok(())
                })?;
            }
            ConditionKind::CompareStreams(a, op, b) => {
                self.compute_stream(*b)?;
                self.for_each_parent_binding(*a, count, |execution, binding, nodes| {
                    let others = execution.nodes_of(*b, binding as u32);
                    if nodes.len().min(others.len()) > MAX_PAIRWISE_LENGTH {
                        if execution.compare_long_lists(nodes, *op, others)? {
                            holds.insert(binding);
                        }
                        return Ok(());
                    }
                    for a in nodes {
                        let text = execution.text_at(a);
                        let pair_costs = others.clone().map(|b| text.len().min(execution.text_at(b).len()) / 16);
                        execution.evaluator.charge(pair_costs.map(|units| 1 + units as u64).sum())?;
                        if others.clone().any(|b| satisfies(*op, Some(text.cmp(execution.text_at(b))))) {
                            holds.insert(binding);
                            break;
                        }
                    }
                    Ok(())
                })?;
            }
            ConditionKind::Contains(stream, needle)
            | ConditionKind::LowerCaseContains(stream, needle)
            | ConditionKind::StartsWith(stream, needle) => {
                let finder = Finder::new(needle.as_bytes());
                // Consecutive bindings may reach the same text, such as that of their parent.
                let mut previous: Option<((*const u8, usize), bool)> = None;
                self.for_each_parent_binding(*stream, count, |execution, binding, nodes| {
                    if nodes.len() > 1 {
                        errors.get_or_insert_with(|| BindingSet::empty(count)).insert(binding);
                        return Ok(());
                    }
                    let text = match (nodes.into_iter().next(), kind) {
                        (None, _) => Text::Borrowed(""),
                        (Some(offset), ConditionKind::LowerCaseContains(..)) => execution.lower_case_at(offset)?,
                        (Some(offset), _) => Text::Borrowed(execution.text_at(offset)),
                    };
                    let identity = (text.as_ptr(), text.len());
                    let known = previous.filter(|(other, _)| *other == identity);
                    execution.evaluator.charge(if known.is_some() { 0 } else { text.len() as u64 / 16 })?;
                    let has_match = match (known, kind) {
                        (Some((_, has_match)), _) => has_match,
                        (None, ConditionKind::StartsWith(..)) => text.starts_with(&**needle),
                        (None, _) => finder.find(text.as_bytes()).is_some(),
                    };
                    previous = Some((identity, has_match));
                    if has_match {
                        holds.insert(binding);
                    }
                    Ok(())
                })?;
            }
            ConditionKind::And(_)
            | ConditionKind::Or(_)
            | ConditionKind::Not(_)
            | ConditionKind::Lifted(_)
            | ConditionKind::Residual(_)
            | ConditionKind::Fails(_) => {}
        }
        Ok(Verdict { epoch, holds, errors, has_imprecise_error: false })
    }

    /// Computes a stream, and calls `visit` with each of the `count` parent bindings and the arena range of its nodes.
    fn for_each_parent_binding(
        &mut self,
        stream: StreamId,
        count: usize,
        mut visit: impl FnMut(&mut Self, usize, Range<u32>) -> Outcome<()>,
    ) -> Outcome<()> {
        self.compute_stream(stream)?;
        // A sequential scan is cheap, so one unit pays for several nodes.
        self.evaluator.charge(1 + (count + self.binding_count(stream)) as u64 / 8)?;
        for binding in 0..count {
            let nodes = self.nodes_of(stream, binding as u32);
            visit(self, binding, nodes)?;
        }
        Ok(())
    }

    /// Whether any pair of texts from two lists satisfies `op`, in linear time. Equality uses a hash set, and the other
    /// operators need only the minimum and maximum of `others`.
    fn compare_long_lists(&mut self, nodes: Range<u32>, op: CompareOp, others: Range<u32>) -> Outcome<bool> {
        let units = nodes.clone().chain(others.clone()).map(|offset| 2 + self.text_at(offset).len() as u64 / 16).sum();
        self.evaluator.charge(units)?;
        let (mut texts, others) = (nodes.map(|offset| self.text_at(offset)), others.map(|offset| self.text_at(offset)));
        if op == CompareOp::Equal {
            let others: HashSet<&str, FixedState> = others.collect();
            return Ok(texts.any(|text| others.contains(text)));
        }
        let extremes = [others.clone().min(), others.max()];
        Ok(texts.any(|text| extremes.iter().flatten().any(|other| satisfies(op, Some(text.cmp(other))))))
    }

    fn lower_case_at(&mut self, offset: u32) -> Outcome<Text<'a>> {
        let node = self.node_at(offset);
        if let Some(cached) = self.lower_cases.get(&node) {
            return Ok(cached.clone());
        }
        let text = self.text_at(offset);
        self.evaluator.charge(KEEPING + text.len() as u64 / 2)?;
        Ok(self.lower_cases.entry(node).or_insert(lower_case(text).into()).clone())
    }

    fn text_at(&self, offset: u32) -> &'a str {
        let node: NodeId = self.node_at(offset);
        self.document.string_value(node)
    }
}
