//! The entries for the four types of XPath 1.0, with its conversions between them.

use super::memo::Memoised;
use super::value::{Items, NodeList, NodeRef, Nodes, number_is_true};
use super::{Context, Evaluation, axes};
use crate::ir::cells::{ArithmeticOp, Binder, CompareOp, ConstantRef, Expr, ExprId, Function, Type};
use crate::library::xpath1_number::{self, to_number};
use crate::library::{Atomic, Failure, Item, Outcome, Text, effective_boolean};

impl<'d> Evaluation<'_, 'd> {
    /// The effective boolean value of an expression.
    #[inline]
    pub(super) fn boolean(&mut self, expr: ExprId, context: Context) -> Outcome<bool> {
        if self.is_invariant(expr) {
            return self.closed(expr, Self::fresh_boolean);
        }
        if self.comes_again(expr, context) {
            let compute = |run: &mut Self| run.unless_repeated(expr, context, Self::fresh_boolean).map(f64::from);
            return Ok(self.at_node((expr, bool::ENTRY), context, compute)? != 0.0);
        }
        self.unless_repeated(expr, context, Self::fresh_boolean)
    }

    fn fresh_boolean(&mut self, expr: ExprId, context: Context) -> Outcome<bool> {
        self.charge(1)?;
        let facts = self.query.facts(expr);
        match self.query.inlined_expr(expr) {
            Expr::Or(a, b) => self.either(a, b, true, context),
            Expr::And(a, b) => self.either(a, b, false, context),
            equality @ (Expr::Compare(CompareOp::Equal, a, b) | Expr::General(CompareOp::Equal, a, b))
                if self.is_large() && self.query.cells[b as usize].slot().is_none() =>
            {
                match self.equals_by_value(a, b, context)? {
                    Some(held) => Ok(held),
                    None if matches!(equality, Expr::Compare(..)) => self.compare(CompareOp::Equal, a, b, context),
                    None => self.general(CompareOp::Equal, a, b, context),
                }
            }
            Expr::Compare(op, a, b) => self.compare(op, a, b, context),
            Expr::General(op, a, b) => self.general(op, a, b, context),
            Expr::Value(op, a, b) => Ok(self.value_comparison(op, a, b, context)? == Some(true)),
            Expr::Union(a, b) if !facts.can_fail() => Ok(self.boolean(a, context)? || self.boolean(b, context)?),
            Expr::Path(start, first) => {
                // An error behind the first node is one all the same.
                let most = if self.is_strict && facts.can_fail() { usize::MAX } else { 1 };
                Ok(!self.path(start, first, context, most)?.is_empty())
            }
            Expr::Call(function, arguments) if facts.kind() == Type::Boolean => {
                self.boolean_call(function, arguments, context)
            }
            Expr::Apply(function @ (Function::Exists | Function::Empty), arguments) => {
                let argument = self.argument(arguments, 0);
                let exists = match self.type_of(argument) {
                    Type::NodeSet => self.boolean(argument, context)?,
                    _ => !self.items(argument, context)?.is_empty(),
                };
                Ok(exists == (function == Function::Exists))
            }
            Expr::Bind(binder @ (Binder::Some | Binder::Every), slot, value, body) => {
                self.quantified(binder == Binder::Some, slot, value, body, context)
            }
            Expr::Hinted(_, condition) => self.boolean(condition, context),
            Expr::Fails(operand) => self.fails(operand, context),
            Expr::Apply(..) | Expr::Bind(..) | Expr::If(..) | Expr::Castable(..) | Expr::InstanceOf(..) => {
                effective_boolean(&self.computed_sequence(expr, context)?)
            }
            _ => Ok(match facts.kind() {
                Type::NodeSet => !self.nodes(expr, context)?.is_empty(),
                Type::String => !self.string(expr, context)?.is_empty(),
                Type::Number => number_is_true(self.number(expr, context)?),
                _ => effective_boolean(&self.computed_sequence(expr, context)?)?,
            }),
        }
    }

    /// `or` and `and`: one operand that is `decisive` decides, whatever the other one is or whether it fails.
    #[inline]
    fn either(&mut self, a: ExprId, b: ExprId, decisive: bool, context: Context) -> Outcome<bool> {
        match self.boolean(a, context) {
            Ok(held) if held == decisive => Ok(held),
            Ok(_) => self.boolean(b, context),
            Err(Failure::CostLimit) => Err(Failure::CostLimit),
            Err(first) => match self.boolean(b, context) {
                Ok(held) if held == decisive => Ok(held),
                Err(Failure::CostLimit) => Err(Failure::CostLimit),
                _ => Err(first),
            },
        }
    }

    /// `number()` of an expression of one of the four types.
    #[inline]
    pub(super) fn number(&mut self, expr: ExprId, context: Context) -> Outcome<f64> {
        if self.is_invariant(expr) {
            return self.closed(expr, Self::fresh_number);
        }
        if self.comes_again(expr, context) {
            return self
                .at_node((expr, f64::ENTRY), context, |run| run.unless_repeated(expr, context, Self::fresh_number));
        }
        self.unless_repeated(expr, context, Self::fresh_number)
    }

    fn fresh_number(&mut self, expr: ExprId, context: Context) -> Outcome<f64> {
        self.charge(1)?;
        match (self.query.inlined_expr(expr), self.type_of(expr)) {
            (Expr::NumberConstant(slot), _) => Ok(match self.constant(slot) {
                ConstantRef::Number(value) => value,
                ConstantRef::String(text) => to_number(text),
            }),
            (Expr::Negate(a), _) => Ok(-self.number(a, context)?),
            (Expr::Arithmetic(op, a, b), _) => {
                let (a, b) = (self.number(a, context)?, self.number(b, context)?);
                Ok(match op {
                    ArithmeticOp::Add => a + b,
                    ArithmeticOp::Subtract => a - b,
                    ArithmeticOp::Multiply => a * b,
                    ArithmeticOp::Divide => a / b,
                    ArithmeticOp::Modulo => a % b,
                })
            }
            (Expr::Call(function, arguments), Type::Number) => self.number_call(function, arguments, context),
            (Expr::Key(kind, is_general, operand), _) => self.order_key(kind, is_general, operand, context),
            (_, Type::Number) => match &self.computed_sequence(expr, context)?[..] {
                [Item::Atomic(Atomic::Double(value))] => Ok(*value),
                _ => Ok(f64::NAN),
            },
            (_, Type::Boolean) => Ok(f64::from(self.boolean(expr, context)?)),
            _ => {
                let text = self.string(expr, context)?;
                self.charge_text(text.len())?;
                Ok(to_number(&text))
            }
        }
    }

    /// `string()` of an expression of one of the four types.
    #[inline]
    pub(super) fn string(&mut self, expr: ExprId, context: Context) -> Outcome<Text<'d>> {
        // Only calls are worth keeping: other strings are constants or borrowed from the document.
        match self.query.call(expr) {
            None => self.fresh_string(expr, context),
            Some(_) if self.is_invariant(expr) => self.closed(expr, Self::fresh_string),
            Some(_) => self.unless_repeated(expr, context, Self::costly_string),
        }
    }

    pub(super) fn fresh_string(&mut self, expr: ExprId, context: Context) -> Outcome<Text<'d>> {
        self.charge(1)?;
        match (self.query.inlined_expr(expr), self.type_of(expr)) {
            (Expr::StringConstant(slot), _) => Ok(match self.constant(slot) {
                ConstantRef::String(text) => Text::Borrowed(text),
                ConstantRef::Number(value) => xpath1_number::to_string(value).into(),
            }),
            (Expr::Call(function, arguments), Type::String) => self.string_call(function, arguments, context),
            (_, Type::NodeSet) => match self.nodes(expr, context)?.first() {
                Some(node) => self.string_of(*node).map(Text::Borrowed),
                None => Ok(Text::Borrowed("")),
            },
            (_, Type::Boolean) => Ok(Text::Borrowed(if self.boolean(expr, context)? { "true" } else { "false" })),
            (_, Type::Number) => Ok(xpath1_number::to_string(self.number(expr, context)?).into()),
            _ => match self.computed_sequence(expr, context)?.first() {
                Some(item) => Ok(self.atom(item)?.to_text()),
                None => Ok(Text::Borrowed("")),
            },
        }
    }

    /// The nodes of an expression, in document order.
    #[inline]
    pub(super) fn nodes(&mut self, expr: ExprId, context: Context) -> Outcome<Nodes<'d>> {
        if self.is_invariant(expr) {
            self.closed(expr, Self::fresh_nodes)
        } else {
            self.unless_repeated(expr, context, Self::fresh_nodes)
        }
    }

    fn fresh_nodes(&mut self, expr: ExprId, context: Context) -> Outcome<Nodes<'d>> {
        self.charge(1)?;
        let operand = |run: &mut Self, operand| {
            run.nodes_or(operand, context, "XPTY0004", "union, intersect and except work on nodes of the document")
        };
        Ok(Nodes::Own(match self.query.inlined_expr(expr) {
            Expr::Path(start, first) => return self.path(start, first, context, usize::MAX),
            Expr::Filter(primary, predicates) if self.type_of(primary) == Type::NodeSet => {
                let filtered = match self.nesting > 0 && self.is_large() {
                    true => self.filtered_difference(primary, self.argument(predicates, 0), context)?,
                    false => None,
                };
                let applied = usize::from(filtered.is_some());
                let mut nodes = filtered.map_or_else(|| self.nodes(primary, context), Ok)?;
                for predicate in self.query.list(predicates).skip(applied) {
                    nodes = self.passing_nodes(nodes, predicate, self.nesting > 0, usize::MAX)?;
                }
                return Ok(nodes);
            }
            Expr::Union(a, b) => {
                let (first, second) = (operand(self, a)?, operand(self, b)?);
                if first.is_empty() || second.is_empty() {
                    return Ok(if first.is_empty() { second } else { first });
                }
                if let Some(both) = first.followed_by(&second).or_else(|| second.followed_by(&first)) {
                    return Ok(both);
                }
                let mut nodes = first.into_own();
                nodes.extend_from_slice_copy(&second);
                self.charge(nodes.len() as u64)?;
                axes::in_order(&mut nodes);
                nodes
            }
            set @ (Expr::Intersect(a, b) | Expr::Except(a, b)) => {
                let (mut nodes, others) = (operand(self, a)?.into_own(), operand(self, b)?);
                // Only shared nodes have not been paid for, and they are searched by bisection.
                self.charge((nodes.len() + others.len().min(nodes.len())) as u64)?;
                nodes.retain(|node| others.binary_search(node).is_ok() == matches!(set, Expr::Intersect(..)));
                nodes
            }
            Expr::Call(Function::Id, arguments) => self.id_call(arguments, context)?,
            _ => match self.computed_sequence(expr, context)? {
                Items::Own(items) => nodes_of(&items).unwrap_or_default(),
                shared => return Ok(self.nodes_in(&shared)?.unwrap_or(Nodes::Own(NodeList::new()))),
            },
        }))
    }

    /// The nodes of an expression of any type, or this error.
    #[inline]
    pub(super) fn nodes_or(
        &mut self,
        expr: ExprId,
        context: Context,
        code: &'static str,
        message: &'static str,
    ) -> Outcome<Nodes<'d>> {
        // Most paths in a loop start from its variable. The charge is that of the general case.
        if let Some(slot) = self.query.variable(expr)
            && let Some(binding) = self.evaluator.variables.get(slot as usize)
            && let Ok(&[Item::Node(node)]) = binding.value.as_deref()
        {
            return self.charge(3).map(|()| Nodes::Own(NodeList::from([NodeRef::tree(node)])));
        }
        if self.type_of(expr) == Type::NodeSet {
            return self.nodes(expr, context);
        }
        let items = self.items(expr, context)?;
        self.nodes_in(&items)?.ok_or_else(|| Failure::dynamic(code, message))
    }
}

/// The items of a sequence in document order, if all are nodes of the document.
pub(super) fn nodes_of(items: &[Item<'_>]) -> Option<NodeList> {
    let node = |item: &Item<'_>| if let Item::Node(node) = item { Some(NodeRef::tree(*node)) } else { None };
    let mut nodes: NodeList = items.iter().map(node).collect::<Option<_>>()?;
    axes::in_order(&mut nodes);
    Some(nodes)
}
