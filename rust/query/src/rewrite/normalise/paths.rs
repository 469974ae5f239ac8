//! Paths: predicates and steps go into the paths that they are applied to, and into each branch of a union.

use super::{Ids, Normaliser, Truth};
use crate::ir::alternatives::is_several;
use crate::ir::cells::{Axis, CompareOp, Expr, ExprId, Function, NONE, NodeTest, PathStart, Step, StepId, Type};
use crate::ir::semantics::is_positional_list;
use crate::ir::symbols::NameTest;
use smallvec::SmallVec;

/// Larger unions are not distributed over.
const MAX_BRANCHES: usize = 64;

const HERE: Step = Step { axis: Axis::SelfAxis, test: NodeTest::Node, predicates: NONE, next: NONE };

type Steps = SmallVec<Step, 8>;

impl Normaliser<'_> {
    /// The normal form of a predicate; none if it holds everywhere.
    pub(super) fn predicate(&mut self, id: ExprId) -> Option<ExprId> {
        if matches!(self.kind(id), Type::Number | Type::Any) {
            let value = self.value(id);
            return match self.expr(value) {
                Expr::Literal(..) => Some(self.number(value).unwrap_or(value)),
                // Without its variables it may turn out to be no number.
                _ if !matches!(self.kind(value), Type::Number | Type::Any) => self.predicate(value),
                Expr::Apply(Function::Head, list) => {
                    self.node_set(self.members(list)[0]).map_or(Some(value), |nodes| self.predicate(nodes))
                }
                _ => self.node_set(value).map_or(Some(value), |nodes| self.predicate(nodes)),
            };
        }
        match self.condition(id, true) {
            Truth::Always => None,
            truth => {
                let id = self.materialise(truth);
                Some(self.position_wanted(id).unwrap_or(id))
            }
        }
    }

    /// The `3` of `position() = 3`.
    fn position_wanted(&self, id: ExprId) -> Option<ExprId> {
        let Expr::Compare(CompareOp::Equal, a, b) = self.expr(id) else { return None };
        (self.query().call(a) == Some(Function::Position) && matches!(self.expr(b), Expr::NumberConstant(_)))
            .then_some(b)
    }

    /// Builds a chain of steps before `next`.
    pub(super) fn chained(&mut self, steps: &[Step], next: StepId) -> StepId {
        self.spend(steps.len());
        steps.iter().rev().fold(next, |next, step| self.builder.step(Step { next, ..*step }))
    }

    /// The same, with `./b` as `b` and `//b` as one step.
    fn concatenated(&mut self, steps: &[Step], tail: StepId) -> StepId {
        let Some((last, before)) = steps.split_last().filter(|_| tail != NONE) else {
            return self.chained(steps, tail);
        };
        let next = self.query().step(tail);
        let is_everything = Step { axis: Axis::DescendantOrSelf, ..HERE } == *last;
        if is_everything && next.axis == Axis::Child && !is_positional_list(self.query(), next.predicates) {
            let tail = self.builder.step(Step { axis: Axis::Descendant, ..next });
            return self.chained(before, tail);
        }
        self.chained(if *last == HERE { before } else { steps }, tail)
    }

    /// The paths that a union consists of; none if it has other operands, or too many.
    fn branches(&self, id: ExprId) -> Option<SmallVec<(PathStart, StepId), 4>> {
        let (mut open, mut found) = (Ids::from([id]), SmallVec::new());
        while let Some(id) = open.pop() {
            match self.expr(id) {
                Expr::Union(a, b) => open.extend([b, a]),
                Expr::Path(start, first) if found.len() < MAX_BRANCHES => found.push((start, first)),
                _ => return None,
            }
        }
        Some(found)
    }

    /// Each path of a union with more predicates on its last step, and then each of several chains of steps.
    fn extended(&mut self, union: ExprId, predicates: &[ExprId], tails: &[StepId]) -> Option<ExprId> {
        let branches =
            self.branches(union).filter(|found| found.len() * tails.len() <= MAX_BRANCHES && self.spend(1))?;
        let mut paths = Ids::new();
        for (start, first) in branches {
            let mut steps: Steps = self.query().steps(first).collect();
            if !predicates.is_empty() {
                if steps.is_empty() {
                    steps.push(HERE);
                }
                let last = steps.len() - 1;
                let mut all = self.members(steps[last].predicates);
                all.extend_from_slice_copy(predicates);
                steps[last].predicates = self.builder.list(&all);
            }
            for tail in tails {
                let first = self.concatenated(&steps, *tail);
                paths.push(self.builder.expr(Expr::Path(start, first)));
            }
        }
        Some(self.builder.chain(&paths, Expr::Union))
    }

    /// An expression whose operands are normal, as a union of paths if it applies predicates or steps to one.
    pub(super) fn distributed(&mut self, id: ExprId) -> ExprId {
        let distributed = match self.expr(id) {
            Expr::Filter(primary, predicates) if !is_positional_list(self.query(), predicates) => {
                let predicates = self.members(predicates);
                self.extended(primary, &predicates, &[NONE])
            }
            Expr::Path(PathStart::Expr(primary), first) => self.extended(primary, &[], &[first]),
            Expr::Each(a, b) => self.branches(b).and_then(|tails| {
                let relative = |(start, first): &(PathStart, StepId)| (*start == PathStart::Context).then_some(*first);
                let tails: Ids = tails.iter().map(relative).collect::<Option<_>>()?;
                self.extended(a, &[], &tails)
            }),
            _ => None,
        };
        distributed.unwrap_or(id)
    }

    /// Where a test that does not look at positions holds at some node of a node-set, or at none.
    pub(super) fn some_node(&mut self, nodes: ExprId, test: Truth, wanted: bool) -> Truth {
        let found = match test {
            Truth::Always => nodes,
            test => {
                let test = self.materialise(test);
                let predicates = self.builder.list(&[test]);
                let filter = self.builder.expr(Expr::Filter(nodes, predicates));
                self.distributed(filter)
            }
        };
        self.rewritten(found, wanted)
    }

    /// Whether an expression is a path to one node at most.
    pub(super) fn is_one_node(&self, id: ExprId) -> bool {
        let Expr::Path(PathStart::Context | PathStart::Root, first) = self.expr(id) else { return false };
        self.query().steps(first).all(|step| match (step.axis, step.test) {
            (Axis::SelfAxis | Axis::Parent, _) => true,
            (Axis::Attribute, NodeTest::Name(symbol)) => {
                matches!(self.symbols.resolve(symbol), NameTest::Expanded(uri, _) if !is_several(uri))
            }
            _ => false,
        })
    }
}
