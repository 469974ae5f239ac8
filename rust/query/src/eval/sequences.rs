//! The entry for the sequences of XPath 3.1: variables, loops and calls.

use super::paths::NO_NODES;
use super::typed::nodes_of;
use super::value::{Items, NodeRef};
use super::{Context, Evaluation, Focus};
use crate::ir::cells::{Binder, ConstantRef, Expr, ExprId, Function, ListId, NumberType, Type};
use crate::library::{self, Atomic, AtomicType, Failure, Item, KEEPING, Outcome, Sequence, Text, single};
use smallvec::SmallVec;
use std::rc::Rc;

/// Cost of an error that is not raised: its message was made.
pub(super) const FAILING: u64 = 8;

fn of_nodes<'d>(nodes: &[NodeRef]) -> Sequence<'d> {
    nodes.iter().map(|node| Item::Node(node.id())).collect()
}

impl<'d> Evaluation<'_, 'd> {
    /// The value of an expression.
    #[inline]
    pub(super) fn sequence(&mut self, expr: ExprId, context: Context) -> Outcome<Sequence<'d>> {
        match self.items(expr, context)? {
            Items::Own(items) => Ok(items),
            Items::Shared(items) => self.charge(items.len() as u64).map(|()| (*items).clone()),
        }
    }

    /// The same, for reading.
    #[inline]
    pub(super) fn items(&mut self, expr: ExprId, context: Context) -> Outcome<Items<'d>> {
        Ok(Items::Own(match self.type_of(expr) {
            Type::NodeSet => {
                let nodes = self.nodes(expr, context)?;
                self.charge(nodes.len() as u64)?;
                of_nodes(&nodes)
            }
            Type::String => single(Atomic::String(self.string(expr, context)?)),
            Type::Number => single(Atomic::Double(self.number(expr, context)?)),
            Type::Boolean => single(Atomic::Boolean(self.boolean(expr, context)?)),
            _ if self.is_invariant(expr) => {
                let compute = |run: &mut Self, expr, context| run.computed_sequence(expr, context).map(Rc::new);
                return self.closed(expr, compute).map(Items::Shared);
            }
            _ => self.computed_sequence(expr, context)?,
        }))
    }

    /// The value of an expression that no entry for one of the four types evaluates itself.
    pub(super) fn computed_sequence(&mut self, expr: ExprId, context: Context) -> Outcome<Sequence<'d>> {
        self.charge(1)?;
        let optional = |value: Option<Atomic<'d>>| value.map_or_else(Sequence::new, single);
        match self.query.expr(expr) {
            Expr::Literal(kind, slot) => literal(kind, self.constant(slot)).map(single),
            Expr::Sequence(members) => {
                let mut all = Sequence::new();
                for member in self.query.list(members) {
                    let value = self.sequence(member, context)?;
                    self.append(&mut all, value)?;
                }
                Ok(all)
            }
            Expr::ContextItem => Ok(Sequence::from_buf([self.context_item(context)])),
            Expr::Variable(slot) => {
                let value = self.evaluator.variable(slot)?;
                self.charge(value.len() as u64).map(|()| value)
            }
            Expr::Bind(Binder::Let, slot, value, body) => {
                let value = self.sequence(value, context);
                if let Err(Failure::CostLimit) = value {
                    return value;
                }
                self.evaluator.bind(slot, value);
                self.sequence(body, context)
            }
            Expr::Bind(Binder::For, slot, value, body) => {
                let (items, mut all) = (self.sequence(value, context)?, Sequence::new());
                self.nested(items.len(), false, |run| {
                    items.into_iter().try_for_each(|item| {
                        run.evaluator.bind(slot, Ok(Sequence::from_buf([item])));
                        let value = run.sequence(body, context)?;
                        run.append(&mut all, value)
                    })
                })?;
                Ok(all)
            }
            Expr::If(condition, yes, no) => {
                let branch = if self.boolean(condition, context)? { yes } else { no };
                self.sequence(branch, context)
            }
            Expr::Filter(primary, predicates) => self.filter(primary, predicates, context),
            Expr::Map(a, b) => {
                let items = self.items(a, context)?;
                self.map(&items, b)
            }
            Expr::Each(a, b) => self.each(a, b, context),
            Expr::Value(op, a, b) => Ok(optional(self.value_comparison(op, a, b, context)?.map(Atomic::Boolean))),
            Expr::Order(op, a, b) => Ok(optional(self.node_comparison(op, a, b, context)?.map(Atomic::Boolean))),
            Expr::Calculate(op, a, b) => self.calculate(op, a, b, context).map(optional),
            Expr::Minus(a) => {
                let operand = self.one_atom(a, context, "an operand of arithmetic")?;
                operand.map(|operand| library::negate(&operand)).transpose().map(optional)
            }
            Expr::Range(a, b) => self.range(a, b, context),
            Expr::Cast(to, is_optional, a) => self.cast(to, is_optional, a, context).map(optional),
            Expr::Castable(to, is_optional, a) => {
                Ok(single(Atomic::Boolean(self.is_castable(to, is_optional, a, context)?)))
            }
            Expr::InstanceOf(kind, a) => {
                let items = self.items(a, context)?;
                Ok(single(Atomic::Boolean(library::is_instance(&items, kind, self.document))))
            }
            Expr::Treat(kind, a) => {
                let items = self.sequence(a, context)?;
                let wrong = || Failure::dynamic("XPDY0050", format!("the value cannot be treated as {kind}"));
                if library::is_instance(&items, kind, self.document) { Ok(items) } else { Err(wrong()) }
            }
            Expr::Apply(function, arguments) => self.apply(function, arguments, context),
            Expr::Host(call) => {
                let focus = Focus { item: self.context_item(context), position: context.position, size: context.size };
                self.host.expect("a program with such cells has a host").evaluate(call.number, self.evaluator, &focus)
            }
            other => unreachable!("{other:?} has one of the four types"),
        }
    }

    #[inline]
    fn append(&mut self, all: &mut Sequence<'d>, more: Sequence<'d>) -> Outcome<()> {
        self.charge(1 + KEEPING * more.len() as u64)?;
        if all.is_empty() {
            *all = more;
        } else {
            all.extend(more);
        }
        Ok(())
    }

    /// Whether the body is true for some item, or for every one.
    pub(super) fn quantified(
        &mut self,
        is_some: bool,
        slot: u32,
        value: ExprId,
        body: ExprId,
        context: Context,
    ) -> Outcome<bool> {
        let items = self.items(value, context)?;
        self.nested(items.len(), false, |run| {
            let mut undecided = Ok(!is_some);
            for item in items.iter() {
                run.charge(1)?;
                run.evaluator.bind(slot, Ok(Sequence::from_buf([item.clone()])));
                match run.boolean(body, context) {
                    Ok(held) if held == is_some => return Ok(is_some),
                    Ok(_) => {}
                    // Another item may decide.
                    unknown @ Err(Failure::Dynamic(_)) if !run.is_strict => {
                        run.charge(FAILING)?;
                        undecided = undecided.and(unknown);
                    }
                    failed => return failed,
                }
            }
            undecided
        })
    }

    fn filter(&mut self, primary: ExprId, predicates: ListId, context: Context) -> Outcome<Sequence<'d>> {
        let (mut items, applied) = self.narrowed(primary, predicates, context)?;
        for predicate in self.query.list(predicates).skip(applied) {
            let size = items.len();
            items = self.nested(size, self.nesting > 0, |run| {
                let mut kept = Sequence::new();
                for (at, item) in items.into_iter().enumerate() {
                    if run.focused(&item, (at + 1, size), |run, context| run.passes(predicate, context))? {
                        kept.push(item);
                    }
                }
                Ok(kept)
            })?;
        }
        Ok(items)
    }

    /// The items of an expression without those that some predicates are known to drop, and how many of the predicates
    /// need not be applied any more. A variable is read in place, since a loop may filter it again and again.
    fn narrowed(&mut self, primary: ExprId, predicates: ListId, context: Context) -> Outcome<(Sequence<'d>, usize)> {
        let slot = if let Expr::Variable(slot) = self.query.expr(primary) { Some(slot) } else { None };
        let computed = match slot {
            Some(_) => Items::Own(Sequence::new()),
            None => self.items(primary, context)?,
        };
        let count = self.evaluator.bound_or(slot, &computed)?.len();
        if count > 1
            && let Some(place) = self.picked(predicates)?
        {
            return Ok((self.evaluator.bound_or(slot, &computed)?.get(place).cloned().into_iter().collect(), 1));
        }
        if let Some(passing) = self.passing_by_value(predicates, (count, usize::MAX), None)? {
            // The predicates decide about what is no node of the document.
            let may_pass = |item: &&Item<'d>| match item {
                Item::Node(node) => passing.binary_search(&NodeRef::tree(*node)).is_ok(),
                _ => true,
            };
            self.charge(count as u64 / 4)?;
            return Ok((self.evaluator.bound_or(slot, &computed)?.iter().filter(may_pass).cloned().collect(), 0));
        }
        match computed {
            Items::Own(items) if slot.is_none() => Ok((items, 0)),
            _ => {
                self.charge(count as u64)?;
                Ok((self.evaluator.bound_or(slot, &computed)?.iter().cloned().collect(), 0))
            }
        }
    }

    /// The values of an expression at each item, one after the other.
    fn map(&mut self, items: &[Item<'d>], expr: ExprId) -> Outcome<Sequence<'d>> {
        self.nested(items.len(), false, |run| {
            let mut all = Sequence::new();
            for (at, item) in items.iter().enumerate() {
                let value = run.focused(item, (at + 1, items.len()), |run, context| run.sequence(expr, context))?;
                run.append(&mut all, value)?;
            }
            Ok(all)
        })
    }

    /// `a/b`: nodes in document order, or values as they come.
    fn each(&mut self, a: ExprId, b: ExprId, context: Context) -> Outcome<Sequence<'d>> {
        let items = self.sequence(a, context)?;
        if self.type_of(a) != Type::NodeSet && items.iter().any(|item| matches!(item, Item::Atomic(_))) {
            return Err(Failure::dynamic(NO_NODES.0, "a path goes on from an atomic value"));
        }
        let values = self.map(&items, b)?;
        let atomic = values.iter().filter(|item| matches!(item, Item::Atomic(_))).count();
        match atomic {
            0 => Ok(nodes_of(&values).map_or(values, |nodes| of_nodes(&nodes))),
            _ if atomic == values.len() => Ok(values),
            _ => Err(Failure::dynamic("XPTY0018", "the last step of a path gives both nodes and atomic values")),
        }
    }

    fn apply(&mut self, function: Function, arguments: ListId, context: Context) -> Outcome<Sequence<'d>> {
        let integer = |value: usize| Ok(single(Atomic::Integer(value as i64)));
        match function {
            Function::Position => return integer(context.position),
            Function::Last => return integer(context.size),
            Function::Count if self.type_of(self.argument(arguments, 0)) == Type::NodeSet => {
                return integer(self.nodes(self.argument(arguments, 0), context)?.len());
            }
            Function::True | Function::False | Function::Not | Function::Boolean | Function::Search => {
                return Ok(single(Atomic::Boolean(self.boolean_call(function, arguments, context)?)));
            }
            _ => {}
        }
        let mut values = SmallVec::<[Sequence<'d>; 3]>::new();
        for argument in self.query.list(arguments) {
            values.push(self.sequence(argument, context)?);
        }
        match function {
            Function::Lang | Function::Id => self.look_around(function, &values, context),
            _ => library::call(function, &mut values, &mut self.environment()).map_err(|failure| self.failed(failure)),
        }
    }

    /// `lang` and `id`, at the node that is their second argument or the context item.
    fn look_around(&mut self, function: Function, values: &[Sequence<'d>], context: Context) -> Outcome<Sequence<'d>> {
        let wrong = |needed: &str| Failure::dynamic("XPTY0004", format!("{}() takes {needed}", function.name()));
        let node = match values.get(1).map(|value| &value[..]) {
            None => self.context_node(context).map_err(|_| wrong("a node"))?,
            Some([Item::Node(node)]) => NodeRef::tree(*node),
            Some(_) => return Err(wrong("one node")),
        };
        let mut texts = Vec::new();
        for item in &values[0] {
            let (Atomic::String(text) | Atomic::Untyped(text)) = self.atom(item)? else { return Err(wrong("strings")) };
            texts.push(text);
        }
        match (function, &texts[..]) {
            (Function::Id, _) => Ok(of_nodes(&self.elements_with_ids(&texts)?)),
            (_, []) => Ok(single(Atomic::Boolean(self.has_language(node, "")?))),
            (_, [wanted]) => Ok(single(Atomic::Boolean(self.has_language(node, wanted)?))),
            _ => Err(wrong("one string")),
        }
    }

    /// Whether evaluating an expression strictly raises a dynamic error.
    pub(super) fn fails(&mut self, expr: ExprId, context: Context) -> Outcome<bool> {
        if !self.query.facts(expr).can_fail() {
            return Ok(false);
        }
        let outer = (std::mem::replace(&mut self.is_strict, true), std::mem::take(&mut self.memo));
        let value = self.items(expr, context);
        (self.is_strict, self.memo) = outer;
        match value {
            Err(Failure::CostLimit) => Err(Failure::CostLimit),
            value => Ok(value.is_err()),
        }
    }
}

fn literal<'d>(kind: NumberType, constant: ConstantRef<'d>) -> Outcome<Atomic<'d>> {
    let text = match constant {
        ConstantRef::String(text) => text,
        ConstantRef::Number(value) => return Ok(Atomic::Double(value)),
    };
    let to = match kind {
        NumberType::Integer => match text.parse() {
            Ok(value) => return Ok(Atomic::Integer(value)),
            Err(_) => AtomicType::Integer,
        },
        NumberType::Decimal => AtomicType::Decimal,
        NumberType::Double => AtomicType::Double,
    };
    library::cast(&Atomic::String(Text::Borrowed(text)), to)
}
