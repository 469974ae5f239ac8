//! Specialises paths, predicates, set operators and mappings.
//!
//! The steps of a path are followed in the document once for all rows. Each node carries the condition under which a
//! row selects it, and each predicate narrows that condition. For example, `item[@price < ?]` yields every `item`, with
//! a condition such as `column0 > 20`.

use super::sequences::{ConditionalItems, RowItem, RowSequence};
use super::{NoFormula, RowFocus, Specialised, Specialiser};
use crate::matcher::columnar::formula::{ALWAYS, Condition, Conditions, NEVER, OPAQUE};
use crate::segment::table::{NumericType, Subexpr};
use sardonyx_document::NodeId;
use sardonyx_query::eval::NodeRef;
use sardonyx_query::eval::tree_axes::{Spent, Visits, passes, walk, walk_children};
use sardonyx_query::ir::cells::{Axis, CompareOp, Expr, ExprId, NONE, NodeTest, PathStart, Step, StepId, Type};
use sardonyx_query::library::Item;
use smallvec::SmallVec;

/// The node visits that one unit of the budget pays for.
const VISITS_PER_UNIT: u64 = 4;

pub(super) type NodeBuffer = SmallVec<NodeId, 8>;

/// How the caller uses the items of a path, a step or a filter.
#[derive(Clone, Copy, Default)]
pub(super) struct PathUse {
    /// The result may be limited to the current window.
    pub(super) is_divisible: bool,
    /// Only the existence of an item matters, so the items after a row's first may be wrong.
    pub(super) tests_existence: bool,
}

fn node_of(operand: &RowItem<'_>) -> Specialised<NodeId> {
    if let RowItem::Known(Item::Node(node)) = operand { Ok(*node) } else { Err(NoFormula::Opaque) }
}

fn item_of<'d>(operand: &RowItem<'d>) -> Specialised<Item<'d>> {
    if let RowItem::Known(item) = operand { Ok(item.clone()) } else { Err(NoFormula::Opaque) }
}

impl<'d> Specialiser<'_, 'd> {
    /// Specialises a path. `operands` has the start, if that is an expression, and then the predicates of all steps.
    pub(super) fn path(
        &mut self,
        (start, first): (PathStart, StepId),
        mut operands: &[Subexpr],
        context: &RowFocus<'d>,
        path_use: PathUse,
    ) -> Specialised<RowSequence<'d>> {
        let mut values = match start {
            PathStart::Root => RowSequence::single(RowItem::Known(Item::Node(0)), NEVER),
            PathStart::Context => RowSequence::single(RowItem::Known(context.item.clone()), NEVER),
            PathStart::Expr(_) => self.values(operands.split_off_first().ok_or(NoFormula::Opaque)?, context)?,
        };
        values.are_alternatives = false;
        self.sort_nodes(&mut values.items)?;
        for step in self.query.steps(first) {
            let predicates;
            (predicates, operands) = operands.split_at(self.query.list(step.predicates).count());
            let step_use = PathUse { tests_existence: path_use.tests_existence && step.next == NONE, ..path_use };
            values.items = self.step(&values.items, step, predicates, step_use)?;
        }
        Ok(values)
    }

    /// Follows a path of the mode `Steps`, and returns its nodes in document order, or `None` if the context item is
    /// not a node. The nodes of every step are appended to the caller's buffer, because moving small vectors costs more
    /// than filling them.
    #[inline]
    pub(super) fn nodes_of_steps<'n>(
        &mut self,
        path: ExprId,
        context: &RowFocus<'d>,
        nodes: &'n mut NodeBuffer,
    ) -> Specialised<Option<&'n [NodeId]>> {
        let (start, first) = match (self.query.expr(path), &context.item) {
            (Expr::Path(PathStart::Root, first), _) => (0, first),
            (Expr::Path(PathStart::Context, first), Item::Node(node)) => (*node, first),
            _ => return Ok(None),
        };
        let mut last = nodes.len();
        nodes.push(start);
        for step in self.query.steps(first) {
            for at in std::mem::replace(&mut last, nodes.len())..nodes.len() {
                self.follow(nodes[at], step, |id| nodes.push(id))?;
            }
        }
        Ok(Some(&nodes[last..]))
    }

    /// Applies one step with its predicates. Positional predicates are applied separately for each context node.
    fn step(
        &mut self,
        from: &ConditionalItems<'d>,
        step: Step,
        predicates: &[Subexpr],
        path_use: PathUse,
    ) -> Specialised<ConditionalItems<'d>> {
        let mut reached = ConditionalItems::new();
        if predicates.iter().any(|predicate| self.query.facts(predicate.expr).is_positional()) {
            for (has_node, node) in from {
                let mut selected = ConditionalItems::new();
                self.follow(node_of(node)?, step, |id| selected.push((ALWAYS, RowItem::Known(Item::Node(id)))))?;
                self.assuming(*has_node, |this| this.filter(&mut selected, predicates, PathUse::default()))?;
                reached.extend(selected.into_iter().map(|(holds, node)| (self.formula.and(*has_node, holds), node)));
            }
            self.sort_nodes(&mut reached)?;
            return Ok(reached);
        }
        let is_near = matches!(step.axis, Axis::Child | Axis::Attribute | Axis::SelfAxis | Axis::Parent);
        if !is_near && from.iter().all(|(has_node, _)| *has_node == ALWAYS) {
            // The evaluator follows an axis from a whole set without visiting a node twice.
            let nodes = from.iter().map(|(_, node)| node_of(node).map(NodeRef::tree)).collect::<Result<Vec<_>, _>>()?;
            let nodes =
                self.run_evaluator(|evaluator, query, row| evaluator.step_nodes(query, row, &nodes, step, 0))?;
            reached.extend(nodes.iter().map(|node| (ALWAYS, RowItem::Known(Item::Node(node.id())))));
        } else {
            for (has_node, node) in from {
                self.follow(node_of(node)?, step, |id| reached.push((*has_node, RowItem::Known(Item::Node(id)))))?;
            }
            self.sort_nodes(&mut reached)?;
        }
        if path_use.is_divisible && !predicates.is_empty() {
            self.window.narrow(&mut reached);
        }
        self.filter(&mut reached, predicates, path_use)?;
        Ok(reached)
    }

    /// Calls `keep` for each node on the step's axis that passes its node test, in axis order.
    #[inline]
    fn follow(&mut self, node: NodeId, step: Step, mut keep: impl FnMut(NodeId)) -> Specialised<()> {
        let (document, symbols, mut kept) = (self.document, self.evaluator.symbols(), 0);
        let max_visits = self.cost_left().saturating_mul(VISITS_PER_UNIT);
        let visits = Visits::new(max_visits);
        let mut keep_if = |id, passes| {
            if passes {
                keep(id);
                kept += 1;
            }
            Ok::<_, Spent>(false)
        };
        let outcome = match (step.axis, step.test) {
            // The commonest step has a separate loop, which does not dispatch on the axis and the test at each node.
            (Axis::Child, test @ NodeTest::Name(_)) => walk_children(document, node, &visits, |id| {
                keep_if(id, passes(symbols, document.node(id), Axis::Child, test))
            }),
            (axis, test) => {
                walk(document, node, axis, &visits, |id| keep_if(id, passes(symbols, document.node(id), axis, test)))
            }
        };
        // Kept nodes cost extra, so that the cost limit also bounds memory.
        self.charge(1 + (max_visits - visits.left()) / VISITS_PER_UNIT + 4 * kept)?;
        outcome.map(drop).map_err(|_| NoFormula::Abandoned)
    }

    /// Sorts nodes into document order, and merges duplicates by the `or` of their conditions.
    #[inline]
    pub(super) fn sort_nodes(&mut self, nodes: &mut ConditionalItems<'d>) -> Specialised<()> {
        let (mut last, mut is_sorted) = (None, true);
        for (_, node) in nodes.iter() {
            let node = Some(node_of(node)?);
            (is_sorted, last) = (is_sorted && last < node, node);
        }
        if !is_sorted {
            self.charge(nodes.len() as u64)?;
            nodes.sort_by_key(|(_, node)| node_of(node).ok());
            let same_nodes = nodes.chunk_by(|(_, a), (_, b)| node_of(a) == node_of(b));
            let merged = same_nodes.map(|duplicates| {
                (self.formula.junction(true, duplicates.iter().map(|(has_node, _)| *has_node)), duplicates[0].1.clone())
            });
            *nodes = merged.collect();
        }
        Ok(())
    }

    /// Specialises `a intersect b` if `are_kept`, and otherwise `a except b`.
    pub(super) fn intersect_or_except(
        &mut self,
        a: &Subexpr,
        b: &Subexpr,
        are_kept: bool,
        context: &RowFocus<'d>,
    ) -> Specialised<RowSequence<'d>> {
        let (mut nodes, mut others) = (self.values(a, context)?, self.values(b, context)?);
        self.sort_nodes(&mut nodes.items)?;
        self.sort_nodes(&mut others.items)?;
        self.charge((nodes.items.len() + others.items.len()) as u64)?;
        let mut values = RowSequence::sequence(self.formula.or(nodes.fails, others.fails));
        for (has_node, node) in nodes.items {
            let position = others.items.binary_search_by_key(&node_of(&node).ok(), |(_, other)| node_of(other).ok());
            let stays = self.formula.has_value(are_kept, position.map_or(NEVER, |at| others.items[at].0));
            values.push(self.formula.and(has_node, stays), node);
        }
        Ok(values)
    }

    /// Builds the focus of each item. With `are_counted`, position and size are terms that count the items which a row
    /// selects.
    fn contexts(&mut self, items: &ConditionalItems<'d>, are_counted: bool) -> Specialised<Vec<RowFocus<'d>>> {
        let mut contexts: Vec<RowFocus<'d>> =
            items.iter().map(|(_, operand)| item_of(operand).map(RowFocus::of)).collect::<Result<_, _>>()?;
        if are_counted {
            let size = self.formula.count(items.iter().map(|(has_item, _)| *has_item));
            let (mut fixed_position, mut others) = (1.0, Conditions::new());
            for (context, (has_item, _)) in contexts.iter_mut().zip(items) {
                self.charge(others.len() as u64)?;
                (context.position, context.size) = (self.formula.count_from(fixed_position, &others), size);
                if *has_item == ALWAYS { fixed_position += 1.0 } else { others.push(*has_item) }
            }
        }
        Ok(contexts)
    }

    /// Narrows each item's condition by the predicates, and drops the items that no row selects.
    #[inline]
    pub(super) fn filter(
        &mut self,
        items: &mut ConditionalItems<'d>,
        predicates: &[Subexpr],
        path_use: PathUse,
    ) -> Specialised<()> {
        if predicates.is_empty() {
            return Ok(());
        }
        let mut ordered: SmallVec<&Subexpr, 4> = predicates.iter().collect();
        // Positions and the errors of strict evaluation depend on the order of predicates.
        let are_independent = self.errors.is_none()
            && !predicates.iter().any(|predicate| self.query.facts(predicate.expr).is_positional());
        if are_independent {
            ordered.sort_by_key(|predicate| predicate.cost);
        }
        let depth = self.selection.depth();
        for (at, stage) in ordered.chunks(if are_independent { ordered.len() } else { 1 }).enumerate() {
            let contexts = self.contexts(items, self.query.facts(stage[0].expr).is_positional())?;
            let (stops_at_first, mut is_found) = (path_use.tests_existence && at + stage.len() == ordered.len(), false);
            for ((has_item, _), context) in items.iter_mut().zip(&contexts) {
                if is_found {
                    *has_item = NEVER;
                    continue;
                }
                let holds = self.assuming(*has_item, |this| match stage {
                    [predicate] => this.predicate(predicate, context, path_use.is_divisible),
                    _ => this.junction(false, stage, context, true, path_use.is_divisible),
                })?;
                *has_item = self.formula.and(*has_item, holds);
                if stops_at_first {
                    is_found = *has_item == ALWAYS;
                    self.assume(*has_item, false);
                }
            }
            items.retain(|(has_item, _)| *has_item != NEVER);
        }
        self.selection.restore(depth);
        Ok(())
    }

    /// The condition under which the context item passes a predicate.
    #[inline]
    fn predicate(&mut self, predicate: &Subexpr, context: &RowFocus<'d>, is_divisible: bool) -> Specialised<Condition> {
        match self.kind(predicate) {
            Type::Any if self.errors.is_some() => Err(NoFormula::Opaque),
            Type::Number | Type::Any => match self.numeric_predicate(predicate, context) {
                Err(cause @ (NoFormula::Opaque | NoFormula::Skipped)) if self.errors.is_none() => {
                    self.opaque.unresolved += usize::from(cause == NoFormula::Opaque);
                    Ok(OPAQUE)
                }
                holds => holds,
            },
            _ => {
                self.is_divisible = is_divisible;
                self.condition(predicate, context, true)
            }
        }
    }

    /// The condition for a predicate whose value may be a number, which XPath compares with the context position.
    fn numeric_predicate(&mut self, predicate: &Subexpr, context: &RowFocus<'d>) -> Specialised<Condition> {
        let values = self.values(predicate, context)?;
        let is_number = |(_, operand): &(Condition, RowItem<'d>)| match operand {
            RowItem::Known(item) => matches!(item, Item::Atomic(value) if value.is_numeric()),
            RowItem::Number(_, numeric_type) => !matches!(numeric_type, NumericType::Key(_)),
            RowItem::Text(_) => false,
        };
        if !values.items.iter().any(is_number) {
            return self.effective_boolean_is(values, true);
        }
        let RowSequence { items, fails, .. } = values.boolean_item(self.formula);
        let (numbers, others): (ConditionalItems<'d>, ConditionalItems<'d>) = items.into_iter().partition(is_number);
        let [numbers, others] =
            [numbers, others].map(|items| RowSequence { items, ..RowSequence::alternatives(fails) });
        let position = RowSequence::single(RowItem::Number(context.position, NumericType::Integer), NEVER);
        let is_at_position = self.any_pair(CompareOp::Equal, &numbers, &position, true)?;
        let is_true = self.effective_boolean_is(others, true)?;
        Ok(self.formula.or(is_at_position, is_true))
    }

    /// Specialises `a/b` if `is_step`, and otherwise `a ! b`.
    pub(super) fn map(
        &mut self,
        a: &Subexpr,
        b: &Subexpr,
        is_step: bool,
        context: &RowFocus<'d>,
    ) -> Specialised<RowSequence<'d>> {
        let from = self.values(a, context)?;
        if is_step {
            from.items.iter().try_for_each(|(_, operand)| node_of(operand).map(drop))?;
        }
        let mut values = RowSequence { are_alternatives: from.is_single(), ..RowSequence::sequence(NEVER) };
        let mut fails = Conditions::from([from.fails]);
        let contexts = self.contexts(&from.items, self.query.facts(b.expr).uses_position())?;
        for (has_item, context) in from.conditions().zip(&contexts) {
            let mapped = self.assuming(has_item, |this| this.values(b, context))?;
            values.are_alternatives &= mapped.is_single();
            values.append(self.formula, has_item, mapped, &mut fails);
        }
        if is_step && values.items.iter().any(|(_, operand)| node_of(operand).is_ok()) {
            // The last step of a path has to give only nodes, or only atomic values.
            let (mut nodes, atoms): (ConditionalItems<'d>, ConditionalItems<'d>) =
                values.items.drain(..).partition(|(_, operand)| node_of(operand).is_ok());
            let has_atoms = self.formula.junction(true, atoms.iter().map(|(has_item, _)| *has_item));
            if has_atoms != NEVER {
                let has_nodes = self.formula.junction(true, nodes.iter().map(|(has_item, _)| *has_item));
                fails.push(self.formula.and(has_nodes, has_atoms));
            }
            self.sort_nodes(&mut nodes)?;
            nodes.extend(atoms);
            values.items = nodes;
        }
        values.fails = self.formula.junction(true, fails);
        Ok(values)
    }
}
