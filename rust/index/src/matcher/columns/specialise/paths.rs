//! Paths, predicates and mappings: each node has the condition under which a row selects it.

use super::super::formula::{ALWAYS, Condition, Conditions, NEVER, OPAQUE};
use super::values::{Items, Operand, Values};
use super::{Context, Specialised, Specialiser, Stop};
use crate::table::{Measure, Part};
use sardonyx_document::NodeId;
use sardonyx_query::eval::NodeRef;
use sardonyx_query::eval::tree_axes::{Spent, Visits, passes, walk, walk_children};
use sardonyx_query::ir::cells::{Axis, CompareOp, Expr, NodeTest, PathStart, Step, StepId, Type};
use sardonyx_query::library::Item;
use smallvec::SmallVec;

/// So many nodes are looked at for a unit of the budget.
const VISITS_OF_A_UNIT: u64 = 4;

pub(super) type Nodes = SmallVec<[NodeId; 8]>;

fn node_of(operand: &Operand<'_>) -> Specialised<NodeId> {
    if let Operand::Known(Item::Node(node)) = operand { Ok(*node) } else { Err(Stop::Opaque) }
}

fn item_of<'d>(operand: &Operand<'d>) -> Specialised<Item<'d>> {
    if let Operand::Known(item) = operand { Ok(item.clone()) } else { Err(Stop::Opaque) }
}

impl<'d> Specialiser<'_, 'd> {
    /// A path; `operands` are its start, if that is an expression, and the predicates of its steps. If it
    /// `is_divisible`, only the nodes of the current window are given.
    pub(super) fn path(
        &mut self,
        (start, first): (PathStart, StepId),
        mut operands: &[Part],
        context: &Context<'d>,
        is_divisible: bool,
    ) -> Specialised<Values<'d>> {
        let mut values = match start {
            PathStart::Root => Values::single(Operand::Known(Item::Node(0)), NEVER),
            PathStart::Context => Values::single(Operand::Known(context.item.clone()), NEVER),
            PathStart::Expr(_) => self.values(operands.split_off_first().ok_or(Stop::Opaque)?, context)?,
        };
        values.are_alternatives = false;
        self.sort_nodes(&mut values.items)?;
        for step in self.query.steps(first) {
            let predicates;
            (predicates, operands) = operands.split_at(self.query.list(step.predicates).count());
            values.items = self.step(&values.items, step, predicates, is_divisible)?;
        }
        Ok(values)
    }

    /// The nodes of a part whose mode is `Steps`, in document order; none if the context item is no node.
    /// The nodes of all steps are appended to the caller's buffer, as moving small vectors costs more than filling them.
    #[inline]
    pub(super) fn nodes_of_steps<'n>(
        &mut self,
        part: &Part,
        context: &Context<'d>,
        nodes: &'n mut Nodes,
    ) -> Specialised<Option<&'n [NodeId]>> {
        let (start, first) = match (self.query.expr(part.expr), &context.item) {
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

    fn step(
        &mut self,
        from: &Items<'d>,
        step: Step,
        predicates: &[Part],
        is_divisible: bool,
    ) -> Specialised<Items<'d>> {
        let mut found = Items::new();
        if predicates.iter().any(|predicate| self.query.facts(predicate.expr).is_positional()) {
            for (has_node, node) in from {
                let mut selected = Items::new();
                self.follow(node_of(node)?, step, |id| selected.push((ALWAYS, Operand::Known(Item::Node(id)))))?;
                self.filter(&mut selected, predicates, false)?;
                found.extend(selected.into_iter().map(|(held, node)| (self.formula.and(*has_node, held), node)));
            }
            self.sort_nodes(&mut found)?;
            return Ok(found);
        }
        let is_near = matches!(step.axis, Axis::Child | Axis::Attribute | Axis::SelfAxis | Axis::Parent);
        if !is_near && from.iter().all(|(has_node, _)| *has_node == ALWAYS) {
            // The evaluator follows an axis from a whole set without visiting a node twice.
            let nodes = from.iter().map(|(_, node)| node_of(node).map(NodeRef::tree)).collect::<Result<Vec<_>, _>>()?;
            let nodes = self.exactly(|evaluator, query, row| evaluator.step_nodes(query, row, &nodes, step, 0))?;
            found.extend(nodes.iter().map(|node| (ALWAYS, Operand::Known(Item::Node(node.id())))));
        } else {
            for (has_node, node) in from {
                self.follow(node_of(node)?, step, |id| found.push((*has_node, Operand::Known(Item::Node(id)))))?;
            }
            self.sort_nodes(&mut found)?;
        }
        if is_divisible && !predicates.is_empty() {
            self.window.narrow(&mut found);
        }
        self.filter(&mut found, predicates, is_divisible)?;
        Ok(found)
    }

    /// Gives `keep` the nodes that the axis and the test of a step lead to, in the order of the axis.
    #[inline]
    fn follow(&mut self, node: NodeId, step: Step, mut keep: impl FnMut(NodeId)) -> Specialised<()> {
        let (document, symbols, mut kept) = (self.document, self.evaluator.symbols(), 0);
        let most = self.cost_left().saturating_mul(VISITS_OF_A_UNIT);
        let visits = Visits::new(most);
        let mut keep_if = |id, passes| {
            if passes {
                keep(id);
                kept += 1;
            }
            Ok::<_, Spent>(false)
        };
        let outcome = match (step.axis, step.test) {
            // The commonest step gets a loop of its own, which does not ask for axis and test at each node.
            (Axis::Child, test @ NodeTest::Name(_)) => walk_children(document, node, &visits, |id| {
                keep_if(id, passes(symbols, document.node(id), Axis::Child, test))
            }),
            (axis, test) => {
                walk(document, node, axis, &visits, |id| keep_if(id, passes(symbols, document.node(id), axis, test)))
            }
        };
        // What is kept is paid for, so that the cost limit bounds memory.
        self.charge(1 + (most - visits.left()) / VISITS_OF_A_UNIT + 4 * kept)?;
        outcome.map(drop).map_err(|_| Stop::Abandoned)
    }

    /// Brings nodes into document order, each once.
    #[inline]
    pub(super) fn sort_nodes(&mut self, nodes: &mut Items<'d>) -> Specialised<()> {
        let (mut last, mut is_sorted) = (None, true);
        for (_, node) in nodes.iter() {
            let node = Some(node_of(node)?);
            (is_sorted, last) = (is_sorted && last < node, node);
        }
        if !is_sorted {
            self.charge(nodes.len() as u64)?;
            nodes.sort_by_key(|(_, node)| node_of(node).ok());
            let same_nodes = nodes.chunk_by(|(_, a), (_, b)| node_of(a) == node_of(b));
            let merged = same_nodes.map(|same| {
                (self.formula.junction(true, same.iter().map(|(has_node, _)| *has_node)), same[0].1.clone())
            });
            *nodes = merged.collect();
        }
        Ok(())
    }

    /// `a intersect b` if the nodes of `b` `are_kept`, else `a except b`.
    pub(super) fn restricted(
        &mut self,
        a: &Part,
        b: &Part,
        are_kept: bool,
        context: &Context<'d>,
    ) -> Specialised<Values<'d>> {
        let (mut nodes, mut others) = (self.values(a, context)?, self.values(b, context)?);
        self.sort_nodes(&mut nodes.items)?;
        self.sort_nodes(&mut others.items)?;
        self.charge((nodes.items.len() + others.items.len()) as u64)?;
        let mut values = Values::sequence(self.formula.or(nodes.fails, others.fails));
        for (has_node, node) in nodes.items {
            let place = others.items.binary_search_by_key(&node_of(&node).ok(), |(_, other)| node_of(other).ok());
            let stays = self.formula.is(are_kept, place.map_or(NEVER, |at| others.items[at].0));
            values.push(self.formula.and(has_node, stays), node);
        }
        Ok(values)
    }

    /// The contexts of all items of a sequence; position and size are counted only if `are_counted`.
    fn contexts(&mut self, items: &Items<'d>, are_counted: bool) -> Specialised<Vec<Context<'d>>> {
        let mut contexts: Vec<Context<'d>> =
            items.iter().map(|(_, operand)| item_of(operand).map(Context::of)).collect::<Result<_, _>>()?;
        if are_counted {
            let size = self.formula.count(items.iter().map(|(has_item, _)| *has_item));
            let (mut sure, mut others) = (1.0, Conditions::new());
            for (context, (has_item, _)) in contexts.iter_mut().zip(items) {
                self.charge(others.len() as u64)?;
                (context.position, context.size) = (self.formula.count_from(sure, &others), size);
                if *has_item == ALWAYS { sure += 1.0 } else { others.push(*has_item) }
            }
        }
        Ok(contexts)
    }

    /// Applies predicates to the items of a sequence.
    #[inline]
    pub(super) fn filter(
        &mut self,
        items: &mut Items<'d>,
        predicates: &[Part],
        are_divisible: bool,
    ) -> Specialised<()> {
        for predicate in predicates {
            let contexts = self.contexts(items, self.query.facts(predicate.expr).is_positional())?;
            for ((has_item, _), context) in items.iter_mut().zip(&contexts) {
                let held = match self.kind(predicate) {
                    Type::Any if self.errors.is_some() => return Err(Stop::Opaque),
                    Type::Number | Type::Any => match self.numeric_predicate(predicate, context) {
                        Err(Stop::Opaque) if self.errors.is_none() => OPAQUE,
                        held => held?,
                    },
                    _ => {
                        self.is_divisible = are_divisible;
                        self.condition(predicate, context, true)?
                    }
                };
                *has_item = self.formula.and(*has_item, held);
            }
            items.retain(|(has_item, _)| *has_item != NEVER);
        }
        Ok(())
    }

    /// Where a predicate that may be a number holds: a number is compared with the position.
    fn numeric_predicate(&mut self, predicate: &Part, context: &Context<'d>) -> Specialised<Condition> {
        let values = self.values(predicate, context)?;
        let is_number = |(_, operand): &(Condition, Operand<'d>)| match operand {
            Operand::Known(item) => matches!(item, Item::Atomic(value) if value.is_numeric()),
            Operand::Number(_, measure) => !matches!(measure, Measure::Key(_)),
            Operand::Text(_) => false,
        };
        if !values.items.iter().any(is_number) {
            return self.effective(values, true);
        }
        let Values { items, fails, .. } = values.deciding(self.formula);
        let (numbers, others): (Items<'d>, Items<'d>) = items.into_iter().partition(is_number);
        let [numbers, others] = [numbers, others].map(|items| Values { items, ..Values::alternatives(fails) });
        let position = Values::single(Operand::Number(context.position, Measure::Integer), NEVER);
        let is_at_position = self.any_pair(CompareOp::Equal, &numbers, &position, true)?;
        let is_true = self.effective(others, true)?;
        Ok(self.formula.or(is_at_position, is_true))
    }

    /// `a ! b`, or with `is_step` `a/b`.
    pub(super) fn map(&mut self, a: &Part, b: &Part, is_step: bool, context: &Context<'d>) -> Specialised<Values<'d>> {
        let from = self.values(a, context)?;
        if is_step {
            from.items.iter().try_for_each(|(_, operand)| node_of(operand).map(drop))?;
        }
        let mut values = Values { are_alternatives: from.is_single(), ..Values::sequence(NEVER) };
        let mut fails = Conditions::from_slice(&[from.fails]);
        let contexts = self.contexts(&from.items, self.query.facts(b.expr).uses_position())?;
        for (has_item, context) in from.conditions().zip(&contexts) {
            let more = self.values(b, context)?;
            values.are_alternatives &= more.is_single();
            values.append(self.formula, has_item, more, &mut fails);
        }
        if is_step && values.items.iter().any(|(_, operand)| node_of(operand).is_ok()) {
            // The last step of a path has to give only nodes, or only atomic values.
            let (mut nodes, atoms): (Items<'d>, Items<'d>) =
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
