//! Comparisons, arithmetic and casts of XPath 3.1.

use super::sequences::FAILING;
use super::{Context, Evaluation};
use crate::library::key::{self, KeyKind};
use crate::library::{self, ArithmeticOp, Atomic, AtomicType, Failure, Item, KEEPING, Outcome, Sequence, compare};
use crate::xpath::ast::{CompareOp, ExprId, Type};

fn several(what: &str, count: usize) -> Failure {
    Failure::dynamic("XPTY0004", format!("{what} is one item, not {count}"))
}

fn text_bytes(value: &Atomic<'_>) -> usize {
    value.as_text().map_or(0, str::len)
}

impl<'d> Evaluation<'_, 'd> {
    /// The atomised value of an expression that gives one item or none.
    #[inline]
    pub(super) fn one_atom(&mut self, expr: ExprId, context: Context, what: &str) -> Outcome<Option<Atomic<'d>>> {
        let value = match &self.items(expr, context)?[..] {
            [] => return Ok(None),
            [item] => self.atom(item)?,
            more => return Err(several(what, more.len())),
        };
        self.charge(text_bytes(&value) as u64 / 16)?;
        Ok(Some(value))
    }

    /// Whether any pair of items compares so; one that does decides, whether others fail or not.
    pub(super) fn general(&mut self, op: CompareOp, a: ExprId, b: ExprId, context: Context) -> Outcome<bool> {
        if matches!(op, CompareOp::Equal | CompareOp::NotEqual) {
            match (self.type_of(a), self.type_of(b)) {
                (Type::NodeSet, Type::NodeSet) => {
                    let (left, right) = (self.nodes(a, context)?, self.nodes(b, context)?);
                    return if left.is_empty() { Ok(false) } else { self.compare_sets(op, &left, &right) };
                }
                (Type::NodeSet, Type::String) => {
                    let (nodes, text) = (self.nodes(a, context)?, self.string(b, context)?);
                    return self.compare_texts(op, &nodes, &text);
                }
                (Type::String, Type::String) => return self.compare(op, a, b, context),
                _ => {}
            }
        }
        let (left, right) = (self.items(a, context)?, self.items(b, context)?);
        let mut holds = Ok(false);
        for a in left.iter() {
            let a = self.atom(a)?;
            for b in right.iter() {
                let b = self.atom(b)?;
                // Texts are compared as far as the shorter one goes, and all of a text is read for its number.
                let (x, y) = (text_bytes(&a), text_bytes(&b));
                self.charge_text(if a.as_text().is_some() && b.as_text().is_some() { x.min(y) } else { x + y })?;
                match compare::general(op, &a, &b) {
                    Ok(false) => {}
                    Ok(true) => return Ok(true),
                    failed => {
                        self.charge(FAILING)?;
                        holds = holds.and(failed);
                    }
                }
            }
        }
        holds
    }

    pub(super) fn value_comparison(
        &mut self,
        op: CompareOp,
        a: ExprId,
        b: ExprId,
        context: Context,
    ) -> Outcome<Option<bool>> {
        let a = self.one_atom(a, context, "an operand of a value comparison")?;
        let b = self.one_atom(b, context, "an operand of a value comparison")?;
        a.zip(b).map(|(a, b)| compare::value(op, &a, &b)).transpose()
    }

    pub(super) fn node_comparison(
        &mut self,
        op: CompareOp,
        a: ExprId,
        b: ExprId,
        context: Context,
    ) -> Outcome<Option<bool>> {
        let mut node = |expr| match &self.items(expr, context)?[..] {
            [] => Ok(None),
            [Item::Node(node)] => Ok(Some(*node)),
            _ => Err(Failure::dynamic("XPTY0004", "an operand of a node comparison is one node of the document")),
        };
        let (a, b) = (node(a)?, node(b)?);
        Ok(a.zip(b).map(|(a, b)| compare::satisfies(op, Some(a.cmp(&b)))))
    }

    pub(super) fn calculate(
        &mut self,
        op: ArithmeticOp,
        a: ExprId,
        b: ExprId,
        context: Context,
    ) -> Outcome<Option<Atomic<'d>>> {
        let a = self.one_atom(a, context, "an operand of arithmetic")?;
        let b = self.one_atom(b, context, "an operand of arithmetic")?;
        a.zip(b).map(|(a, b)| library::arithmetic(op, &a, &b)).transpose()
    }

    pub(super) fn range(&mut self, a: ExprId, b: ExprId, context: Context) -> Outcome<Sequence<'d>> {
        let mut end = |expr| {
            let value = match self.one_atom(expr, context, "an end of a range")? {
                Some(untyped @ Atomic::Untyped(_)) => library::cast(&untyped, AtomicType::Integer)?,
                Some(value) => value,
                None => return Ok(None),
            };
            let Atomic::Integer(value) = value else {
                let message = format!("an end of a range is an xs:integer, not {}", value.type_name());
                return Err(Failure::dynamic("XPTY0004", message));
            };
            Ok(Some(value))
        };
        let Some((from, to)) = end(a)?.zip(end(b)?).filter(|(from, to)| from <= to) else {
            return Ok(Sequence::new());
        };
        self.charge(to.abs_diff(from).saturating_add(1).saturating_mul(KEEPING))?;
        Ok((from..=to).map(|value| Item::Atomic(Atomic::Integer(value))).collect())
    }

    pub(super) fn cast(
        &mut self,
        to: AtomicType,
        is_optional: bool,
        expr: ExprId,
        context: Context,
    ) -> Outcome<Option<Atomic<'d>>> {
        match self.one_atom(expr, context, "the argument of a cast")? {
            Some(value) => library::cast(&value, to).map(Some),
            None if is_optional => Ok(None),
            None => Err(several("the argument of a cast", 0)),
        }
    }

    pub(super) fn is_castable(
        &mut self,
        to: AtomicType,
        is_optional: bool,
        expr: ExprId,
        context: Context,
    ) -> Outcome<bool> {
        match &self.items(expr, context)?[..] {
            [] => Ok(is_optional),
            [item] => {
                let value = self.atom(item)?;
                self.charge_text(text_bytes(&value))?;
                Ok(library::cast(&value, to).is_ok())
            }
            _ => Ok(false),
        }
    }

    /// The order key of one item; not a number if there is none, or several.
    pub(super) fn order_key(
        &mut self,
        kind: KeyKind,
        is_general: bool,
        expr: ExprId,
        context: Context,
    ) -> Outcome<f64> {
        let item = match self.type_of(expr) {
            Type::NodeSet => match &self.nodes(expr, context)?[..] {
                [node] => Item::Node(node.id()),
                _ => return Ok(f64::NAN),
            },
            _ => match &self.items(expr, context)?[..] {
                [item] => item.clone(),
                _ => return Ok(f64::NAN),
            },
        };
        let value = self.atom(&item)?;
        self.charge_text(text_bytes(&value))?;
        Ok(key::of_value(&value, kind, is_general))
    }
}
