//! Conditions, decided for all bindings of a stream at once where that can be done without errors.

use super::{Execution, Verdict};
use crate::bits::Bits;
use crate::error::TransformError;
use crate::evaluate::Outcome;
use crate::plan::{ConditionId, ConditionKind, Constant, StreamId};
use crate::program::Program;
use foldhash::fast::FixedState;
use hashbrown::HashSet;
use memchr::memmem::Finder;
use sardonyx_document::NodeId;
use sardonyx_query::library::compare::satisfies;
use sardonyx_query::library::text::lower_case;
use sardonyx_query::library::{KEEPING, Text};
use sardonyx_query::syntax::xquery::ast::CompareOp;
use std::ops::Range;

/// Sets of so many bindings are made for what a unit of the evaluator costs.
const BINDINGS_OF_A_UNIT: u64 = 512;
/// Two lists are compared pair by pair unless both are longer.
const PAIRED: usize = 16;

/// Bindings on their way through conditions.
///
/// An operand of `and` that is false decides, whatever the others are, as one of `or` that is true does. So a condition
/// that fails at a binding matters only if no other one decides.
pub(super) struct Passing {
    /// Those that no condition has stopped.
    pub(super) open: Bits,
    /// Of these, those at which some condition failed.
    pub(super) failing: Bits,
}

impl Passing {
    pub(super) fn new(open: Bits) -> Passing {
        Passing { failing: open.emptied(), open }
    }

    /// Stops bindings.
    fn stop(&mut self, bindings: &Bits) {
        self.open.subtract(bindings);
        self.failing.subtract(bindings);
    }

    /// Notes bindings at which a condition fails.
    fn fail(&mut self, bindings: &Bits) {
        self.failing.add(bindings);
        self.failing.keep(&self.open);
    }
}

impl<'a> Execution<'a> {
    /// Stops the bindings for which a condition does not hold.
    pub(super) fn restrict(&mut self, id: ConditionId, passing: &mut Passing) -> Outcome<()> {
        if passing.open.is_empty() {
            return Ok(());
        }
        let condition = self.operators.condition(id);
        // Sets are of all bindings, however few are asked for.
        self.evaluator.charge(self.count(condition.base) as u64 / BINDINGS_OF_A_UNIT)?;
        match &condition.kind {
            ConditionKind::And(members) => members.iter().try_for_each(|member| self.restrict(*member, passing)),
            ConditionKind::Or(members) => {
                let mut undecided = Passing::new(passing.open.clone());
                for member in members {
                    let mut own = Passing::new(undecided.open.clone());
                    self.restrict(*member, &mut own)?;
                    undecided.fail(&own.failing);
                    own.open.subtract(&own.failing);
                    undecided.stop(&own.open);
                }
                undecided.open.subtract(&undecided.failing);
                passing.stop(&undecided.open);
                passing.fail(&undecided.failing);
                Ok(())
            }
            ConditionKind::Not(inner) => {
                let mut own = Passing::new(passing.open.clone());
                self.restrict(*inner, &mut own)?;
                own.open.subtract(&own.failing);
                passing.stop(&own.open);
                passing.fail(&own.failing);
                Ok(())
            }
            ConditionKind::Lifted(inner) => {
                let above = self.operators.condition(*inner).base;
                let mut outer = Bits::none(self.count(above));
                for binding in passing.open.iter() {
                    outer.insert(self.parent_of(condition.base, binding as u32) as usize);
                }
                let mut outer = Passing::new(outer);
                self.restrict(*inner, &mut outer)?;
                for binding in passing.open.clone().iter() {
                    let parent = self.parent_of(condition.base, binding as u32) as usize;
                    if !outer.open.contains(parent) {
                        passing.open.remove(binding);
                        passing.failing.remove(binding);
                    } else if outer.failing.contains(parent) {
                        passing.failing.insert(binding);
                    }
                }
                Ok(())
            }
            ConditionKind::Residue(residue) => self.judge(residue, condition.base, passing),
            kind => {
                if self.verdict(id).stamp != self.worker.work {
                    self.decide(id, condition.base, kind)?;
                }
                let verdict = &self.worker.verdicts[id as usize];
                self.is_rough |= verdict.is_rough;
                match &verdict.unsure {
                    None => {
                        passing.open.keep(&verdict.holds);
                        passing.failing.keep(&verdict.holds);
                    }
                    Some(unsure) => {
                        let mut stopped = passing.open.clone();
                        stopped.subtract(&verdict.holds);
                        stopped.subtract(unsure);
                        passing.stop(&stopped);
                        let mut failing = unsure.clone();
                        failing.subtract(&verdict.holds);
                        passing.fail(&failing);
                    }
                }
                Ok(())
            }
        }
    }

    /// Stops the bindings for which the evaluator does not find an expression true.
    fn judge(&mut self, residue: &'a Program, base: StreamId, passing: &mut Passing) -> Outcome<()> {
        for binding in passing.open.clone().iter() {
            self.bind_levels(base, binding as u32);
            match self.evaluator.truth(residue) {
                Ok(true) => {}
                Ok(false) => {
                    passing.open.remove(binding);
                    passing.failing.remove(binding);
                }
                Err(TransformError::Dynamic { .. }) => passing.failing.insert(binding),
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Binds the variables of the levels down to a stream to a binding of it and those above.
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

    /// Decides a condition for all bindings of its stream.
    pub(super) fn decide(&mut self, id: ConditionId, base: StreamId, kind: &'a ConditionKind) -> Outcome<()> {
        let count = self.count(base);
        let verdict = match self.decide_all(id, count, kind) {
            // At which bindings it fails does not show where all are looked at together.
            Err(TransformError::Dynamic { .. }) => Verdict {
                stamp: self.worker.work,
                holds: Bits::none(count),
                unsure: Some(Bits::range(count, 0, count)),
                is_rough: true,
            },
            decided => decided?,
        };
        self.worker.verdicts[id as usize] = verdict;
        Ok(())
    }

    fn decide_all(&mut self, id: ConditionId, count: usize, kind: &'a ConditionKind) -> Outcome<Verdict> {
        let work = self.worker.work;
        let mut holds = Bits::none(count);
        let mut unsure: Option<Bits> = None;
        match kind {
            ConditionKind::Compare(stream, CompareOp::Equal, constant)
                if self.population.selection(*stream).is_some() =>
            {
                if self.worker.probed[*stream as usize] != work {
                    self.probe(*stream)?;
                }
                if let Constant::Number(_) = constant {
                    unsure = self.worker.not_numeric[*stream as usize].clone();
                }
                let found = &mut self.worker.verdicts[id as usize];
                if found.stamp == work {
                    holds = std::mem::take(&mut found.holds);
                }
            }
            ConditionKind::Exists(stream) => {
                self.each(*stream, count, |_, binding, nodes| {
                    if !nodes.is_empty() {
                        holds.insert(binding);
                    }
                    Ok(())
                })?;
            }
            ConditionKind::Count(stream, op, number) => {
                self.each(*stream, count, |_, binding, nodes| {
                    if satisfies(*op, Some((nodes.len() as i64).cmp(number))) {
                        holds.insert(binding);
                    }
                    Ok(())
                })?;
            }
            ConditionKind::Compare(stream, op, Constant::String(text)) => {
                self.each(*stream, count, |execution, binding, nodes| {
                    let text = &**text;
                    if nodes.into_iter().any(|at| satisfies(*op, Some(execution.text_at(at).cmp(text)))) {
                        holds.insert(binding);
                    }
                    Ok(())
                })?;
            }
            ConditionKind::Compare(stream, op, Constant::Number(number)) => {
                self.each(*stream, count, |execution, binding, nodes| {
                    for at in nodes {
                        let node = execution.node_at(at);
                        match execution.number(node) {
                            Some(value) if satisfies(*op, value.partial_cmp(&number.0)) => {
                                holds.insert(binding);
                                break;
                            }
                            Some(_) => {}
                            None => unsure.get_or_insert_with(|| Bits::none(count)).insert(binding),
                        }
                    }
                    Ok(())
                })?;
            }
            ConditionKind::CompareStreams(a, op, b) => {
                self.compute(*b)?;
                self.each(*a, count, |execution, binding, nodes| {
                    let others = execution.nodes_of(*b, binding as u32);
                    if nodes.len().min(others.len()) > PAIRED {
                        if execution.long_lists_compare(nodes, *op, others)? {
                            holds.insert(binding);
                        }
                        return Ok(());
                    }
                    for a in nodes {
                        let text = execution.text_at(a);
                        let least = others.clone().map(|b| text.len().min(execution.text_at(b).len()) / 16);
                        execution.evaluator.charge(least.map(|units| 1 + units as u64).sum())?;
                        if others.clone().any(|b| satisfies(*op, Some(text.cmp(execution.text_at(b))))) {
                            holds.insert(binding);
                            break;
                        }
                    }
                    Ok(())
                })?;
            }
            ConditionKind::Contains(stream, part)
            | ConditionKind::LowerCaseContains(stream, part)
            | ConditionKind::StartsWith(stream, part) => {
                let finder = Finder::new(part.as_bytes());
                self.each(*stream, count, |execution, binding, nodes| {
                    if nodes.len() > 1 {
                        unsure.get_or_insert_with(|| Bits::none(count)).insert(binding);
                        return Ok(());
                    }
                    let text = match (nodes.into_iter().next(), kind) {
                        (None, _) => Text::Borrowed(""),
                        (Some(at), ConditionKind::LowerCaseContains(..)) => execution.lower_case_at(at)?,
                        (Some(at), _) => Text::Borrowed(execution.text_at(at)),
                    };
                    execution.evaluator.charge(text.len() as u64 / 16)?;
                    let is_found = match kind {
                        ConditionKind::StartsWith(..) => text.starts_with(&**part),
                        _ => finder.find(text.as_bytes()).is_some(),
                    };
                    if is_found {
                        holds.insert(binding);
                    }
                    Ok(())
                })?;
            }
            ConditionKind::And(_)
            | ConditionKind::Or(_)
            | ConditionKind::Not(_)
            | ConditionKind::Lifted(_)
            | ConditionKind::Residue(_)
            | ConditionKind::Fails(_) => {}
        }
        Ok(Verdict { stamp: work, holds, unsure, is_rough: false })
    }

    /// Runs something for the nodes of a stream that belong to each binding of the stream above.
    fn each(
        &mut self,
        stream: StreamId,
        count: usize,
        mut each: impl FnMut(&mut Self, usize, Range<u32>) -> Outcome<()>,
    ) -> Outcome<()> {
        self.compute(stream)?;
        // Many in a row are compared for what a unit costs.
        self.evaluator.charge(1 + (count + self.count(stream)) as u64 / 8)?;
        for binding in 0..count {
            let nodes = self.nodes_of(stream, binding as u32);
            each(self, binding, nodes)?;
        }
        Ok(())
    }

    /// Whether any text of one list compares so with any of another, without looking at each pair.
    fn long_lists_compare(&mut self, nodes: Range<u32>, op: CompareOp, others: Range<u32>) -> Outcome<bool> {
        let units = nodes.clone().chain(others.clone()).map(|at| 2 + self.text_at(at).len() as u64 / 16).sum();
        self.evaluator.charge(units)?;
        let (mut texts, others) = (nodes.map(|at| self.text_at(at)), others.map(|at| self.text_at(at)));
        if op == CompareOp::Equal {
            let others: HashSet<&str, FixedState> = others.collect();
            return Ok(texts.any(|text| others.contains(text)));
        }
        let extremes = [others.clone().min(), others.max()];
        Ok(texts.any(|text| extremes.iter().flatten().any(|other| satisfies(op, Some(text.cmp(other))))))
    }

    fn lower_case_at(&mut self, at: u32) -> Outcome<Text<'a>> {
        let node = self.node_at(at);
        if let Some(known) = self.lower_cases.get(&node) {
            return Ok(known.clone());
        }
        let text = self.text_at(at);
        self.evaluator.charge(KEEPING + text.len() as u64 / 2)?;
        Ok(self.lower_cases.entry(node).or_insert(lower_case(text).into()).clone())
    }

    fn text_at(&self, at: u32) -> &'a str {
        let node: NodeId = self.node_at(at);
        self.document.string_value(node)
    }
}
