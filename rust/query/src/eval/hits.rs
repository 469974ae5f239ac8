//! Which calls of `sx:search` have made a filter true, and at which nodes.
//!
//! The parts of a filter that have a search are walked without short cuts, so that every true alternative and every
//! selected node gives its hits. What a part has found is taken back if the part, or the rest of its path, fails.

use super::compare::compare_numbers;
use super::value::NodeList;
use super::{Context, EvaluateError, Evaluation, Evaluator, NodeRef};
use crate::ir::cells::{Binder, ConstantRef, Expr, ExprId, Function, ListId, NONE, PathStart, Query, StepId, Type};
use crate::library::search::HitFinder;
use crate::library::{CompareOp, Failure, Item, Outcome, Sequence};
use smallvec::SmallVec;

struct Walk<'w, 'p> {
    finder: &'w mut HitFinder<'p>,
    found: &'w mut Vec<u32>,
    /// For each cell, whether there is a search in it or in a cell that it refers to.
    has_search: SmallVec<bool, 32>,
}

impl Walk<'_, '_> {
    fn searches(&self, id: u32) -> bool {
        id != NONE && self.has_search[id as usize]
    }
}

/// Whether the rest of an expression succeeds from a node.
type Rest<'f, 'r, 'd> = &'f dyn Fn(&mut Evaluation<'r, 'd>, &mut Walk<'_, '_>, NodeRef) -> Outcome<bool>;

impl<'d> Evaluator<'d> {
    /// Adds the numbers of the hits that make a filter true to `found`, which is then ordered by node and term.
    ///
    /// # Errors
    /// If it costs more than the limit.
    pub fn hits(
        &mut self,
        query: Query<'d>,
        constants: &[ConstantRef<'d>],
        finder: &mut HitFinder<'_>,
        found: &mut Vec<u32>,
    ) -> Result<(), EvaluateError> {
        let mut has_search = SmallVec::<bool, 32>::new();
        for (id, cell) in (0..=query.root).zip(query.cells) {
            let mut is_found = query.call(id) == Some(Function::Search);
            cell.map_references(|reference| {
                is_found |= has_search[reference as usize];
                reference
            });
            has_search.push(is_found);
        }
        let mut walk = Walk { finder, found, has_search };
        if walk.searches(query.root) {
            self.lenient(query, constants, |run| {
                run.witness(&mut walk, query.root, Context::of(NodeRef::ROOT))?;
                walk.finder.arrange(walk.found, &mut run.evaluator.meter)
            })?;
        }
        Ok(())
    }
}

impl<'r, 'd> Evaluation<'r, 'd> {
    /// Runs a part of the walk, and takes back its hits unless it succeeds.
    fn tentatively(
        &mut self,
        walk: &mut Walk<'_, '_>,
        run: impl FnOnce(&mut Self, &mut Walk<'_, '_>) -> Outcome<bool>,
    ) -> Outcome<bool> {
        let before = walk.found.len();
        let held = run(self, walk);
        let held = self.or_false(held)?;
        if !held {
            walk.found.truncate(before);
        }
        Ok(held)
    }

    /// Whether an expression is true; if so, with its hits.
    fn witness(&mut self, walk: &mut Walk<'_, '_>, expr: ExprId, context: Context) -> Outcome<bool> {
        self.tentatively(walk, |run, walk| match run.query.expr(expr) {
            _ if !walk.searches(expr) => run.boolean(expr, context),
            Expr::Or(a, b) => Ok(run.witness(walk, a, context)? | run.witness(walk, b, context)?),
            Expr::And(a, b) => Ok(run.witness(walk, a, context)? && run.witness(walk, b, context)?),
            Expr::Call(Function::Search, arguments) | Expr::Apply(Function::Search, arguments) => {
                let items = run.searched_items(run.argument(arguments, 0), context)?;
                let search = run.string(run.argument(arguments, 1), context)?;
                walk.finder.search(&items, &search, &mut run.environment(), walk.found)
            }
            Expr::Path(..) | Expr::Filter(..) | Expr::Union(..) if run.type_of(expr) == Type::NodeSet => {
                run.each_node(walk, expr, context, &|_, _, _| Ok(true))
            }
            Expr::Compare(op, a, b) if run.are_set_and_value(a, b) => run.compared_nodes(walk, op, (a, b), context),
            Expr::Compare(op, a, b) if run.are_set_and_value(b, a) => {
                run.compared_nodes(walk, op.mirrored(), (b, a), context)
            }
            Expr::General(op @ (CompareOp::Equal | CompareOp::NotEqual), a, b)
                if run.type_of(a) == Type::NodeSet && run.type_of(b) == Type::String =>
            {
                run.compared_nodes(walk, op, (a, b), context)
            }
            _ => Ok(run.boolean(expr, context)? && run.operands(walk, expr, context).map(|()| true)?),
        })
    }

    fn are_set_and_value(&self, set: ExprId, value: ExprId) -> bool {
        self.type_of(set) == Type::NodeSet && matches!(self.type_of(value), Type::String | Type::Number)
    }

    /// Whether some node passes a comparison with a string or a number. The hits are those on the way to such nodes.
    fn compared_nodes(
        &mut self,
        walk: &mut Walk<'_, '_>,
        op: CompareOp,
        (set, value): (ExprId, ExprId),
        context: Context,
    ) -> Outcome<bool> {
        self.value_hits(walk, value, context)?;
        if self.type_of(value) == Type::String && matches!(op, CompareOp::Equal | CompareOp::NotEqual) {
            let text = self.string(value, context)?;
            return self.each_node(walk, set, context, &|run, _, node| run.any_text(op, std::iter::once(node), &text));
        }
        let number = self.number(value, context)?;
        self.each_node(walk, set, context, &|run, _, node| Ok(compare_numbers(op, run.number_of(node)?, number)))
    }

    /// The hits that the value of an expression rests on.
    fn value_hits(&mut self, walk: &mut Walk<'_, '_>, expr: ExprId, context: Context) -> Outcome<()> {
        match self.type_of(expr) {
            _ if !walk.searches(expr) => Ok(()),
            Type::Boolean | Type::NodeSet => self.witness(walk, expr, context).map(drop),
            _ => self.operands(walk, expr, context),
        }
    }

    /// The hits of the operands of an expression.
    fn operands(&mut self, walk: &mut Walk<'_, '_>, expr: ExprId, context: Context) -> Outcome<()> {
        match self.query.expr(expr) {
            Expr::Call(Function::Not, _) | Expr::Apply(Function::Empty, _) | Expr::Fails(_) | Expr::Host(_) => Ok(()),
            Expr::Call(_, list) | Expr::Apply(_, list) | Expr::Sequence(list) => {
                self.query.list(list).try_for_each(|operand| self.value_hits(walk, operand, context))
            }
            Expr::If(condition, yes, no) => {
                let taken = if self.witness(walk, condition, context)? { yes } else { no };
                self.value_hits(walk, taken, context)
            }
            Expr::Bind(Binder::Let, slot, value, body) => {
                self.value_hits(walk, value, context)?;
                self.bind(slot, value, context)?;
                self.value_hits(walk, body, context)
            }
            Expr::Bind(_, slot, value, body) => self.each_item(walk, value, context, |run, walk, item, _| {
                run.evaluator.bind(slot, Ok(Sequence::from([item.clone()])));
                run.value_hits(walk, body, context)
            }),
            Expr::Each(items, body) | Expr::Map(items, body) => {
                self.each_item(walk, items, context, |run, walk, item, focus| {
                    run.focused(item, focus, |run, inner| run.value_hits(walk, body, inner))
                })
            }
            Expr::Filter(primary, predicates) => {
                self.value_hits(walk, primary, context)?;
                self.sequence(expr, context)?.iter().try_for_each(|item| {
                    self.focused(item, (1, 1), |run, inner| run.predicate_hits(walk, predicates, inner, true)).map(drop)
                })
            }
            Expr::Except(kept, _) => self.value_hits(walk, kept, context),
            Expr::Path(..) => self.each_node(walk, expr, context, &|_, _, _| Ok(true)).map(drop),
            _ => {
                let mut operands = SmallVec::<ExprId, 2>::new();
                self.query.cells[expr as usize].map_references(|operand| {
                    operands.push(operand);
                    operand
                });
                operands.into_iter().try_for_each(|operand| self.value_hits(walk, operand, context))
            }
        }
    }

    /// The hits of a sequence, and those that `visit` finds at each item, with its position and the size.
    fn each_item(
        &mut self,
        walk: &mut Walk<'_, '_>,
        sequence: ExprId,
        context: Context,
        mut visit: impl FnMut(&mut Self, &mut Walk<'_, '_>, &Item<'d>, (usize, usize)) -> Outcome<()>,
    ) -> Outcome<()> {
        self.value_hits(walk, sequence, context)?;
        let items = self.sequence(sequence, context)?;
        for (position, item) in (1..).zip(&items) {
            self.charge(1)?;
            self.tentatively(walk, |run, walk| visit(run, walk, item, (position, items.len())).map(|()| true))?;
        }
        Ok(())
    }

    /// Whether `rest` succeeds from some node of an expression. The hits are those on the way to such nodes.
    fn each_node(
        &mut self,
        walk: &mut Walk<'_, '_>,
        expr: ExprId,
        context: Context,
        rest: Rest<'_, 'r, 'd>,
    ) -> Outcome<bool> {
        match self.query.expr(expr) {
            _ if !walk.searches(expr) => {}
            Expr::Union(a, b) => {
                return Ok(self.each_node(walk, a, context, rest)? | self.each_node(walk, b, context, rest)?);
            }
            Expr::Path(PathStart::Root, first) => return self.along(walk, NodeRef::ROOT, first, rest),
            Expr::Path(PathStart::Context, first) => return self.along(walk, self.context_node(context)?, first, rest),
            Expr::Path(PathStart::Expr(start), first) => {
                return self.each_node(walk, start, context, &|run, walk, node| run.along(walk, node, first, rest));
            }
            Expr::Filter(primary, predicates) if self.type_of(primary) == Type::NodeSet => {
                let kept = self
                    .is_positional(predicates)
                    .then(|| self.nodes(expr, context).map(|nodes| nodes.to_vec()))
                    .transpose()?;
                return self.each_node(walk, primary, context, &|run, walk, node| {
                    run.charge(kept.as_ref().map_or(0, |kept| kept.len() as u64 / 16))?;
                    Ok(kept.as_ref().is_none_or(|kept| kept.contains(&node))
                        && run.predicate_hits(walk, predicates, Context::of(node), kept.is_some())?
                        && rest(run, walk, node)?)
                });
            }
            _ => self.operands(walk, expr, context)?,
        }
        let nodes = self.nodes(expr, context)?.to_vec();
        self.any_node(walk, &nodes, rest)
    }

    fn any_node(&mut self, walk: &mut Walk<'_, '_>, nodes: &[NodeRef], rest: Rest<'_, 'r, 'd>) -> Outcome<bool> {
        nodes.iter().try_fold(false, |any, node| -> Result<bool, Failure> {
            self.charge(1)?;
            Ok(any | self.tentatively(walk, |run, walk| rest(run, walk, *node))?)
        })
    }

    /// [`Self::each_node`] for some steps from a node.
    fn along(
        &mut self,
        walk: &mut Walk<'_, '_>,
        from: NodeRef,
        mut at: StepId,
        rest: Rest<'_, 'r, 'd>,
    ) -> Outcome<bool> {
        let mut nodes = NodeList::from_iter([from]);
        while at != NONE {
            let step = self.query.step(at);
            let is_positional = self.is_positional(step.predicates);
            let searches = walk.searches(step.predicates);
            nodes = self.step(&nodes, step, if searches && !is_positional { 0 } else { usize::MAX }, usize::MAX)?;
            if searches {
                return self.any_node(walk, &nodes, &|run, walk, node| {
                    Ok(run.predicate_hits(walk, step.predicates, Context::of(node), is_positional)?
                        && run.along(walk, node, step.next, rest)?)
                });
            }
            at = step.next;
        }
        self.any_node(walk, &nodes, rest)
    }

    fn is_positional(&self, predicates: ListId) -> bool {
        self.query.list(predicates).any(|predicate| self.query.facts(predicate).is_positional())
    }

    /// Whether an item passes some predicates, with their hits. Positional ones must be known to have passed.
    fn predicate_hits(
        &mut self,
        walk: &mut Walk<'_, '_>,
        predicates: ListId,
        context: Context,
        has_passed: bool,
    ) -> Outcome<bool> {
        for predicate in self.query.list(predicates) {
            if has_passed && !walk.searches(predicate) {
                continue;
            }
            if self.query.facts(predicate).is_positional() {
                self.operands(walk, predicate, context)?;
            } else if !self.witness(walk, predicate, context)? {
                return Ok(false);
            }
        }
        Ok(true)
    }
}
