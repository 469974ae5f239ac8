//! Specialises arithmetic, numeric casts and order keys.
//!
//! Arithmetic on doubles is done exactly as in the evaluator. Arithmetic on integers and decimals cannot be reproduced
//! with doubles, so its result is enclosed in an interval. Only rows whose comparison falls within that rounding error
//! need verification.

use super::sequences::{RowItem, RowSequence};
use super::{NoFormula, RowFocus, Specialised, Specialiser, catch_dynamic_error};
use crate::matcher::columnar::formula::{Conditions, NEVER, Term, Unary};
use crate::segment::table::{NumericType, Subexpr};
use sardonyx_query::ir::cells::{ArithmeticOp, CompareOp, Expr, Type};
use sardonyx_query::library::key::{self, KeyKind};
use sardonyx_query::library::xpath1_number::to_number;
use sardonyx_query::library::{self, Atomic, AtomicType, Outcome};

/// Rounding to more digits, before or after the decimal point, is left to verification.
const MAX_PRECISION: u64 = 15;

/// A double for each row, and the XPath type that it represents.
pub(super) type TypedTerm = (Term, NumericType);

pub(super) fn number_sequence<'d>((term, numeric_type): TypedTerm) -> RowSequence<'d> {
    RowSequence::single(RowItem::Number(term, numeric_type), NEVER)
}

fn double_sequence<'d>(term: Term) -> RowSequence<'d> {
    match term {
        Term::Known(known) => RowSequence::single(Atomic::Double(known).into(), NEVER),
        _ => number_sequence((term, NumericType::Double)),
    }
}

/// Wraps a result of the function library, which is the same for all rows.
fn uniform_sequence(outcome: Outcome<Atomic<'_>>) -> Specialised<RowSequence<'_>> {
    Ok(RowSequence::uniform(catch_dynamic_error(outcome)?.map(library::single)))
}

impl<'d> Specialiser<'_, 'd> {
    /// Specialises an arithmetic operator, a cast or an order key.
    pub(super) fn numeric(
        &mut self,
        expr: Expr,
        operands: &[Subexpr],
        context: &RowFocus<'d>,
    ) -> Specialised<RowSequence<'d>> {
        match (expr, operands) {
            (Expr::Arithmetic(op, ..), [a, b]) => {
                let (a, b) = (self.xpath1_number(a, context)?, self.xpath1_number(b, context)?);
                self.for_pairs(&a, &b, |this, a, b| {
                    let (a, b) = (this.xpath1_term(a)?, this.xpath1_term(b)?);
                    Ok(double_sequence(this.formula.binary(op, a, b)))
                })
            }
            (Expr::Negate(_), [a]) => self.xpath1_function(Unary::Negate, a, context),
            (Expr::Calculate(op, ..), [a, b]) => {
                let a = self.values(a, context)?.at_most_one(self.formula);
                let b = self.values(b, context)?.at_most_one(self.formula);
                self.for_pairs(&a, &b, |this, a, b| this.calculate(op, a, b))
            }
            (Expr::Minus(_), [a]) => {
                let a = self.values(a, context)?.at_most_one(self.formula);
                self.for_items(&a, |this, operand| match operand {
                    RowItem::Known(item) => uniform_sequence(library::negate(&this.atomise(item)?)),
                    _ => this.function(Unary::Negate, operand),
                })
            }
            (Expr::Cast(to, is_optional, _), [a]) => {
                let mut a = self.values(a, context)?.at_most_one(self.formula);
                if !is_optional {
                    let exists = a.exists(self.formula);
                    let is_empty = self.formula.not(exists);
                    a.fails = self.formula.or(a.fails, is_empty);
                }
                self.for_items(&a, |this, operand| match operand {
                    RowItem::Known(item) => uniform_sequence(library::cast(&this.atomise(item)?, to)),
                    _ => this.cast(operand, to),
                })
            }
            (Expr::Key(kind, is_general, _), [a]) => {
                let mut a = self.values(a, context)?;
                if !a.is_single() {
                    let count = self.formula.count(a.conditions());
                    let is_one = self.formula.compare(CompareOp::Equal, count, Term::Known(1.0));
                    a.items.iter_mut().for_each(|(has_item, _)| *has_item = self.formula.and(*has_item, is_one));
                }
                let keys =
                    self.for_items(&a, |this, operand| this.order_key(kind, is_general, operand).map(double_sequence))?;
                Ok(keys.or_else(self.formula, Atomic::Double(f64::NAN).into()))
            }
            _ => Err(NoFormula::Opaque),
        }
    }

    /// Maps an operation over the alternatives of a single item. The operation must yield at most one item.
    pub(super) fn for_items(
        &mut self,
        values: &RowSequence<'d>,
        mut operation: impl FnMut(&mut Self, &RowItem<'d>) -> Specialised<RowSequence<'d>>,
    ) -> Specialised<RowSequence<'d>> {
        let (mut results, mut fails) = (RowSequence::alternatives(NEVER), Conditions::from([values.fails]));
        for (has_item, operand) in &values.items {
            self.charge(1)?;
            let result = operation(self, operand)?;
            results.are_alternatives &= result.is_single();
            results.append(self.formula, *has_item, result, &mut fails);
        }
        results.fails = self.formula.junction(true, fails);
        Ok(results)
    }

    /// Like [`Self::for_items`], over each pair of alternatives.
    pub(super) fn for_pairs(
        &mut self,
        a: &RowSequence<'d>,
        b: &RowSequence<'d>,
        mut operation: impl FnMut(&mut Self, &RowItem<'d>, &RowItem<'d>) -> Specialised<RowSequence<'d>>,
    ) -> Specialised<RowSequence<'d>> {
        let mut results = self.for_items(a, |this, a| this.for_items(b, |this, b| operation(this, a, b)))?;
        results.fails = self.formula.or(results.fails, b.fails);
        Ok(results)
    }

    /// The item that XPath 1.0 converts to a string or a number. For a node-set, this is the first node, or the empty
    /// string.
    pub(super) fn xpath1_item(&mut self, subexpr: &Subexpr, context: &RowFocus<'d>) -> Specialised<RowSequence<'d>> {
        let values = self.values(subexpr, context)?;
        Ok(match self.kind(subexpr) {
            Type::NodeSet => values.first(self.formula).or_else(self.formula, Atomic::String("".into()).into()),
            Type::NotNumeric | Type::Any => return Err(NoFormula::Opaque),
            _ => values,
        })
    }

    /// Converts an operand as `number()` does in XPath 1.0.
    pub(super) fn xpath1_number(&mut self, subexpr: &Subexpr, context: &RowFocus<'d>) -> Specialised<RowSequence<'d>> {
        let mut values = self.xpath1_item(subexpr, context)?;
        self.convert_to_numbers(&mut values)?;
        Ok(values)
    }

    /// Converts each item to a number, by the rules of XPath 1.0.
    pub(super) fn convert_to_numbers(&mut self, values: &mut RowSequence<'d>) -> Specialised<()> {
        for (_, operand) in &mut values.items {
            if let Term::Known(known) = self.xpath1_term(operand)? {
                *operand = Atomic::Double(known).into();
            }
        }
        Ok(())
    }

    #[inline]
    pub(super) fn xpath1_term(&mut self, operand: &RowItem<'d>) -> Specialised<Term> {
        match operand {
            RowItem::Known(library::Item::Atomic(Atomic::Double(known))) => Ok(Term::Known(*known)),
            RowItem::Known(item) => {
                let value = self.atomise(item)?;
                Ok(Term::Known(value.as_text().map_or_else(|| value.to_number(), to_number)))
            }
            RowItem::Number(term, NumericType::Double) => Ok(*term),
            _ => Err(NoFormula::Opaque),
        }
    }

    /// Applies a numeric function of XPath 1.0.
    pub(super) fn xpath1_function(
        &mut self,
        function: Unary,
        a: &Subexpr,
        context: &RowFocus<'d>,
    ) -> Specialised<RowSequence<'d>> {
        let a = self.xpath1_number(a, context)?;
        self.for_items(&a, |this, operand| {
            let term = this.xpath1_term(operand)?;
            Ok(double_sequence(this.formula.unary(function, term)))
        })
    }

    /// Converts a value that all rows share to a term.
    #[inline]
    pub(super) fn number(&mut self, value: &Atomic<'_>) -> Specialised<TypedTerm> {
        let (number, numeric_type) = NumericType::of(value).ok_or(NoFormula::Opaque)?;
        let term = Term::Known(number);
        Ok((
            if numeric_type.is_precise(number) { term } else { self.formula.unary(Unary::NearKey, term) },
            numeric_type,
        ))
    }

    /// Converts an operand of XPath 3.1 arithmetic to a term. Returns `None` if the conversion is a dynamic error.
    pub(super) fn arithmetic_operand(&mut self, operand: &RowItem<'d>) -> Specialised<Option<TypedTerm>> {
        match operand {
            RowItem::Number(term, numeric_type) => Ok(Some((*term, *numeric_type))),
            RowItem::Known(item) => match self.atomise(item)? {
                Atomic::Untyped(text) => {
                    Ok(library::parse_double(&text).map(|number| (Term::Known(number), NumericType::Double)))
                }
                Atomic::String(_) | Atomic::Boolean(_) => Err(NoFormula::Opaque),
                value => self.number(&value).map(Some),
            },
            RowItem::Text(_) => Err(NoFormula::Opaque),
        }
    }

    /// Widens a decimal's term, so that its bounds enclose the exact value.
    pub(super) fn enclosed(&mut self, (term, numeric_type): TypedTerm) -> Term {
        if numeric_type == NumericType::Decimal { self.formula.unary(Unary::NearDecimal, term) } else { term }
    }

    /// Rounds a number to the nearest `xs:float`.
    fn float(&mut self, number: TypedTerm) -> Term {
        let term = self.enclosed(number);
        self.formula.unary(Unary::ToFloat, term)
    }

    /// Applies numeric type promotion. Returns both terms and their common type.
    pub(super) fn promote(&mut self, a: TypedTerm, b: TypedTerm) -> Specialised<((Term, Term), NumericType)> {
        Ok(match (a.1, b.1) {
            (NumericType::Key(_), _) | (_, NumericType::Key(_)) => return Err(NoFormula::Opaque),
            (NumericType::Double, _) | (_, NumericType::Double) => ((a.0, b.0), NumericType::Double),
            (NumericType::Float, _) | (_, NumericType::Float) => ((self.float(a), self.float(b)), NumericType::Float),
            (NumericType::Integer, NumericType::Integer) => ((a.0, b.0), NumericType::Integer),
            _ => ((self.enclosed(a), self.enclosed(b)), NumericType::Decimal),
        })
    }

    /// Casts a number that differs between rows to a numeric type.
    pub(super) fn cast(&mut self, operand: &RowItem<'d>, to: AtomicType) -> Specialised<RowSequence<'d>> {
        let &RowItem::Number(term, from) = operand else { return Err(NoFormula::Opaque) };
        let number = match (from, to) {
            (NumericType::Key(_), _) => return Err(NoFormula::Opaque),
            (_, AtomicType::Double) => return Ok(number_sequence((term, NumericType::Double))),
            (_, AtomicType::Float) => return Ok(number_sequence((self.float((term, from)), NumericType::Float))),
            (_, AtomicType::Integer) => {
                let term = self.enclosed((term, from));
                let whole = self.formula.unary(Unary::Truncate, term);
                (self.formula.unary(Unary::NearInteger, whole), NumericType::Integer)
            }
            (NumericType::Integer | NumericType::Decimal, AtomicType::Decimal) => (term, from),
            (NumericType::Double, AtomicType::Decimal) => {
                (self.formula.unary(Unary::NearDecimal, term), NumericType::Decimal)
            }
            _ => return Err(NoFormula::Opaque),
        };
        let mut values = number_sequence(number);
        if matches!(from, NumericType::Float | NumericType::Double) {
            let magnitude = self.formula.unary(Unary::Abs, term);
            let is_finite = self.formula.compare(CompareOp::Less, magnitude, Term::Known(f64::INFINITY));
            values.fails = self.formula.not(is_finite);
        }
        Ok(values)
    }

    /// Rounds a number that differs between rows to `precision` fraction digits. The bounds allow a half to round
    /// either way, so they serve both rounding functions.
    pub(super) fn rounded(&mut self, (term, numeric_type): TypedTerm, precision: i64) -> Specialised<RowSequence<'d>> {
        if matches!(numeric_type, NumericType::Float | NumericType::Key(_)) || precision.unsigned_abs() > MAX_PRECISION
        {
            return Err(NoFormula::Opaque);
        }
        let power = Term::Known(10_u64.pow(precision.unsigned_abs() as u32) as f64);
        let (scale, unscale) = match precision < 0 {
            true => (ArithmeticOp::Divide, ArithmeticOp::Multiply),
            false => (ArithmeticOp::Multiply, ArithmeticOp::Divide),
        };
        let term = self.enclosed((term, numeric_type));
        let units = self.formula.binary(scale, term, power);
        let units = self.formula.unary(Unary::NearDecimal, units);
        let units = self.formula.unary(Unary::Round, units);
        let result = self.formula.binary(unscale, units, power);
        Ok(number_sequence((self.formula.unary(Unary::NearDecimal, result), numeric_type)))
    }

    /// Applies a numeric function of XPath 3.1 to a number that differs between rows.
    pub(super) fn function(&mut self, function: Unary, operand: &RowItem<'d>) -> Specialised<RowSequence<'d>> {
        let &RowItem::Number(term, numeric_type) = operand else { return Err(NoFormula::Opaque) };
        if matches!(numeric_type, NumericType::Key(_)) {
            return Err(NoFormula::Opaque);
        }
        let term = self.enclosed((term, numeric_type));
        let term = match (function, numeric_type) {
            // An integer has no negative zero.
            (Unary::Negate, NumericType::Integer) => {
                self.formula.binary(ArithmeticOp::Subtract, Term::Known(0.0), term)
            }
            _ => self.formula.unary(function, term),
        };
        Ok(number_sequence((term, numeric_type)))
    }

    /// Specialises `a op b` for two items, by the rules of XPath 3.1.
    fn calculate(
        &mut self,
        op: library::ArithmeticOp,
        a: &RowItem<'d>,
        b: &RowItem<'d>,
    ) -> Specialised<RowSequence<'d>> {
        if let (RowItem::Known(a), RowItem::Known(b)) = (a, b) {
            return uniform_sequence(library::arithmetic(op, &self.atomise(a)?, &self.atomise(b)?));
        }
        let (Some(a), Some(b)) = (self.arithmetic_operand(a)?, self.arithmetic_operand(b)?) else {
            return Ok(RowSequence::uniform(None));
        };
        let is_integer_division = op == library::ArithmeticOp::IntegerDivide;
        let op = match op {
            library::ArithmeticOp::Add => ArithmeticOp::Add,
            library::ArithmeticOp::Subtract => ArithmeticOp::Subtract,
            library::ArithmeticOp::Multiply => ArithmeticOp::Multiply,
            library::ArithmeticOp::Divide | library::ArithmeticOp::IntegerDivide => ArithmeticOp::Divide,
            library::ArithmeticOp::Modulo => ArithmeticOp::Modulo,
        };
        if !is_integer_division && [a.1, b.1].iter().any(|numeric_type| matches!(numeric_type, NumericType::Key(_))) {
            return self.temporal(op, a, b);
        }
        let ((a, b), numeric_type) = self.promote(a, b)?;
        let result = self.formula.binary(op, a, b);
        let (result, numeric_type) = match (numeric_type, op) {
            (NumericType::Double, _) => (result, numeric_type),
            (NumericType::Float, _) => (self.formula.unary(Unary::ToFloat, result), numeric_type),
            (NumericType::Decimal, _) | (_, ArithmeticOp::Divide) => {
                (self.formula.unary(Unary::NearDecimal, result), NumericType::Decimal)
            }
            _ => (self.formula.unary(Unary::NearInteger, result), numeric_type),
        };
        let mut values = match is_integer_division {
            true => self.cast(&RowItem::Number(result, numeric_type), AtomicType::Integer)?,
            false => number_sequence((result, numeric_type)),
        };
        if matches!(numeric_type, NumericType::Integer | NumericType::Decimal)
            && matches!(op, ArithmeticOp::Divide | ArithmeticOp::Modulo)
        {
            values.fails = self.formula.compare(CompareOp::Equal, b, Term::Known(0.0));
        }
        Ok(values)
    }

    /// The order key of an item, which is only ever compared with a constant.
    fn order_key(&mut self, kind: KeyKind, is_general: bool, operand: &RowItem<'d>) -> Specialised<Term> {
        match (operand, kind) {
            (RowItem::Known(item), _) => {
                let value = self.atomise(item)?;
                let key = key::of_value(&value, kind, is_general);
                if key.is_nan() && matches!(value, Atomic::Untyped(_)) && !kind.atomic_type().is_numeric() {
                    // Repeat the cast to detect an overflow, which has to be reported.
                    catch_dynamic_error(library::cast(&value, kind.atomic_type()))?;
                }
                Ok(Term::Known(key))
            }
            (RowItem::Number(term, NumericType::Key(key_kind)), _) if *key_kind == kind => Ok(*term),
            (RowItem::Number(_, NumericType::Key(_)) | RowItem::Text(_), _) => Err(NoFormula::Opaque),
            (RowItem::Number(term, numeric_type), KeyKind::Double | KeyKind::Decimal) => {
                Ok(self.enclosed((*term, *numeric_type)))
            }
            _ => Err(NoFormula::Opaque),
        }
    }
}
