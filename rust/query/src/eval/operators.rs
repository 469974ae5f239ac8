//! Comparisons, arithmetic and casts of XPath 3.1.

use super::sequences::FAILING;
use super::value::{Items, LONG};
use super::{Context, Evaluation, Places};
use crate::ir::cells::{CompareOp, ExprId, Type};
use crate::library::key::{self, KeyKind};
use crate::library::{self, ArithmeticOp, Atomic, AtomicType, Failure, Item, KEEPING, Outcome, Sequence, compare};
use std::cmp::Ordering;

/// If more than such a part of the items may be equal, a scan soon finds one.
const FEW_EQUAL: usize = 8;

fn several(what: &str, count: usize) -> Failure {
    Failure::dynamic("XPTY0004", format!("{what} is one item, not {count}"))
}

impl<'d> Evaluation<'_, 'd> {
    /// The failure of an operation. An overflow is a limit of this implementation, not a fault of the value, so it does
    /// not make a condition unknown: it ends the evaluation of a filter, as the cost limit does.
    #[cold]
    pub(super) fn failed(&mut self, failure: Failure) -> Failure {
        match failure.as_overflow() {
            Some(overflow) if !self.is_strict => {
                self.evaluator.meter.overflow = Some(overflow);
                Failure::CostLimit
            }
            _ => failure,
        }
    }

    /// As [`several`], with the beginnings of the first two items.
    #[cold]
    fn several_quoted(&mut self, what: &str, items: &[Item<'d>]) -> Outcome<Failure> {
        let mut values = Vec::new();
        for item in &items[..2] {
            values.push(format!("{:?}", self.atom(item)?.to_text().chars().take(40).collect::<String>()));
        }
        values.extend((items.len() > 2).then(|| "…".to_owned()));
        Ok(Failure::dynamic("XPTY0004", format!("{what} is one item, not {}: {}", items.len(), values.join(", "))))
    }

    /// The atomised value of an expression that gives one item or none.
    #[inline]
    pub(super) fn one_atom(&mut self, expr: ExprId, context: Context, what: &str) -> Outcome<Option<Atomic<'d>>> {
        let value = match &self.items(expr, context)?[..] {
            [] => return Ok(None),
            [item] => self.atom(item)?,
            more if self.evaluator.quotes_values => return Err(self.several_quoted(what, more)?),
            more => return Err(several(what, more.len())),
        };
        self.charge(value.as_text().map_or(0, str::len) as u64 / 16)?;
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
        let (mut left, mut right) = (self.items(a, context)?, self.items(b, context)?);
        if right.is_empty() {
            return Ok(false);
        }
        if op == CompareOp::Equal && left.len() >= LONG {
            self.keep_equal(&mut left, &right)?;
            right = right.bound();
        } else if let (Some(long), [item]) = (left.long(), &right[..]) {
            let value = self.atom(item)?;
            left = left.part(self.ordered_places(long, op, &value)?);
        }
        let mut holds = Ok(false);
        for item in left.iter() {
            let a = self.atom(item)?;
            let places = match right.long() {
                Some(long) if op == CompareOp::Equal => self.equal_places(long, std::slice::from_ref(item), true)?,
                Some(long) => Places::all(self.ordered_places(long, op.mirrored(), &a)?),
                None => Places::all(0..right.len()),
            };
            for place in places {
                let b = self.atom(&right[place])?;
                // Texts are compared as far as the shorter one goes, and all of a text is read for its number.
                let (x, y) = (a.read_bytes(), b.read_bytes());
                self.charge_text(if a.as_text().is_some() && b.as_text().is_some() { x.min(y) } else { x + y })?;
                match compare::general(op, &a, &b) {
                    Ok(false) => {}
                    Ok(true) => return Ok(true),
                    Err(failure) if failure.as_overflow().is_some() && !self.is_strict => {
                        return Err(self.failed(failure));
                    }
                    failed => {
                        self.charge(FAILING)?;
                        holds = holds.and(failed);
                    }
                }
            }
        }
        holds
    }

    /// Drops items that are known to be unequal to some others.
    #[inline(never)]
    fn keep_equal(&mut self, many: &mut Items<'d>, few: &[Item<'d>]) -> Outcome<()> {
        if let Some(long) = many.long().filter(|_| few.len() < many.len())
            && let Some(places) = self.equal_places(long, few, true)?.at_most(many.len() / FEW_EQUAL)
        {
            *many = Items::Own(places.map(|place| many[place].clone()).collect());
            self.charge(many.len() as u64 / 4)?;
        }
        Ok(())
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
        a.zip(b).map(|(a, b)| library::arithmetic(op, &a, &b)).transpose().map_err(|failure| self.failed(failure))
    }

    pub(super) fn range(&mut self, a: ExprId, b: ExprId, context: Context) -> Outcome<Sequence<'d>> {
        let mut end = |expr| {
            let value = match self.one_atom(expr, context, "an end of a range")? {
                Some(untyped @ Atomic::Untyped(_)) => {
                    library::cast(&untyped, AtomicType::Integer).map_err(|failure| self.failed(failure))?
                }
                Some(value) => value,
                None => return Ok(None),
            };
            if value.atomic_type() != AtomicType::Integer {
                let message = format!("an end of a range is an xs:integer, not {}", value.type_name());
                return Err(Failure::dynamic("XPTY0004", message));
            }
            Ok(Some(value))
        };
        let is_ascending = |(from, to): &_| compare::numeric_order(from, to).is_some_and(Ordering::is_le);
        let Some((from, to)) = end(a)?.zip(end(b)?).filter(is_ascending) else { return Ok(Sequence::new()) };
        if let (&Atomic::Integer(from), &Atomic::Integer(to)) = (&from, &to) {
            self.charge(to.abs_diff(from).saturating_add(1).saturating_mul(KEEPING))?;
            return Ok((from..=to).map(|value| Item::Atomic(Atomic::Integer(value))).collect());
        }
        let distance = library::arithmetic(ArithmeticOp::Subtract, &to, &from);
        let distance = distance.ok().and_then(|distance| distance.as_position()).unwrap_or(i64::MAX);
        let each = KEEPING + from.read_bytes().max(to.read_bytes()) as u64 / 16;
        self.charge((distance as u64 + 1).saturating_mul(each))?;
        let member = |step| library::arithmetic(ArithmeticOp::Add, &from, &Atomic::Integer(step)).map(Item::Atomic);
        (0..=distance).map(member).collect()
    }

    pub(super) fn cast(
        &mut self,
        to: AtomicType,
        is_optional: bool,
        expr: ExprId,
        context: Context,
    ) -> Outcome<Option<Atomic<'d>>> {
        match self.one_atom(expr, context, "the argument of a cast")? {
            Some(value) => {
                let value = library::cast(&value, to).map_err(|failure| self.failed(failure))?;
                if let Atomic::BigInteger(_) | Atomic::BigDecimal(_) = value {
                    self.charge_text(value.read_bytes())?;
                }
                Ok(Some(value))
            }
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
                self.charge_text(value.read_bytes())?;
                match library::cast(&value, to) {
                    Ok(value @ (Atomic::BigInteger(_) | Atomic::BigDecimal(_))) => {
                        self.charge_text(value.read_bytes()).map(|()| true)
                    }
                    // The recommendation lets `castable` be false for dates and durations that are out of range.
                    Err(failure) if failure.as_overflow() == Some(library::Overflow::Number) => {
                        Err(self.failed(failure))
                    }
                    cast => Ok(cast.is_ok()),
                }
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
        self.charge_text(value.read_bytes())?;
        let key = key::of_value(&value, kind, is_general);
        if key.is_nan()
            && is_general
            && matches!(value, Atomic::Untyped(_))
            && !kind.atomic_type().is_numeric()
            && let Err(failure) = library::cast(&value, kind.atomic_type())
            && failure.as_overflow().is_some()
        {
            return Err(self.failed(failure));
        }
        Ok(key)
    }
}
