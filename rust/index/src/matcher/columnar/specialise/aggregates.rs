//! Specialises `sum`, `avg`, `min` and `max` of XPath 3.1.
//!
//! Rows may select different items, as in `sum(item[@category = ?]/price)`. An aggregate therefore becomes a [`Fold`],
//! in which each item counts only for the rows that satisfy its condition.

use super::numbers::TypedTerm;
use super::sequences::{RowItem, RowSequence};
use super::{NoFormula, Specialised, Specialiser};
use crate::matcher::columnar::formula::{Condition, Conditions, Fold, Formula, Unary};
use crate::matcher::columnar::lanes::Intervals;
use crate::segment::table::NumericType;
use sardonyx_query::ir::cells::{ArithmeticOp, Function};
use sardonyx_query::library::Atomic;

/// Numbers, each with the condition under which a row selects it.
type AggregateInputs = Vec<(Condition, TypedTerm)>;

/// Encloses the minimum, the maximum and the average of any non-empty choice of members, if all members are bounded.
fn span(formula: &Formula, members: &[(Condition, TypedTerm)]) -> Option<(f64, f64)> {
    /// Sums of smaller numbers cannot overflow.
    const MAX_MAGNITUDE: f64 = 1e200;
    /// Exceeds the relative rounding error of the longest sum in a formula.
    const MARGIN: f64 = 1e-9;
    let (mut low, mut high) = (f64::INFINITY, f64::NEG_INFINITY);
    for (_, (term, _)) in members {
        let Intervals { lows: [least], highs: [most] } = formula.bounds_of(*term);
        (least.abs() < MAX_MAGNITUDE && most.abs() < MAX_MAGNITUDE).then_some(())?;
        (low, high) = (low.min(least), high.max(most));
    }
    let margin = MARGIN * (1.0 + low.abs() + high.abs());
    Some((low - margin, high + margin))
}

impl<'d> Specialiser<'_, 'd> {
    /// Aggregates a sequence. The result type depends on the row, so there are two alternatives: a double for the rows
    /// that select any double, and another type for the remaining rows.
    pub(super) fn aggregate(&mut self, function: Function, items: &RowSequence<'d>) -> Specialised<RowSequence<'d>> {
        let (mut members, mut fails) = (AggregateInputs::new(), Conditions::from([items.fails]));
        for (has_item, operand) in &items.items {
            match self.arithmetic_operand(operand)? {
                None => fails.push(*has_item),
                Some(number) => members.push((*has_item, number)),
            }
        }
        let mut values = RowSequence::alternatives(self.formula.junction(true, fails));
        let (doubles, others): (AggregateInputs, AggregateInputs) =
            members.iter().copied().partition(|(_, number)| number.1 == NumericType::Double);
        let has_double = self.formula.junction(true, doubles.iter().map(|(has_item, _)| *has_item));
        if !doubles.is_empty() {
            values.push(has_double, self.total(function, &members)?);
        }
        if !others.is_empty() {
            let has_other = self.formula.junction(true, others.iter().map(|(has_item, _)| *has_item));
            let has_only_others = self.formula.and_not(has_other, has_double);
            values.push(has_only_others, self.total(function, &others)?);
        }
        Ok(if function == Function::Sum { values.or_else(self.formula, Atomic::Integer(0).into()) } else { values })
    }

    /// Builds the fold over at least one member, in the widest of the members' types.
    fn total(&mut self, function: Function, members: &[(Condition, TypedTerm)]) -> Specialised<RowItem<'d>> {
        let numeric_types = || members.iter().map(|(_, (_, numeric_type))| *numeric_type);
        let (_, (_, first)) = members[0];
        let is_uniform = numeric_types().all(|numeric_type| numeric_type == first);
        let is_extreme = matches!(function, Function::Min | Function::Max);
        let numeric_type = if is_uniform && is_extreme {
            first
        } else if numeric_types().any(|numeric_type| matches!(numeric_type, NumericType::Float | NumericType::Key(_))) {
            return Err(NoFormula::Opaque);
        } else if numeric_types().any(|numeric_type| numeric_type == NumericType::Double) {
            NumericType::Double
        } else if is_uniform {
            first
        } else {
            NumericType::Decimal
        };
        let fold = match (function, numeric_type) {
            (Function::Min, _) => Fold::Min,
            (Function::Max, _) => Fold::Max,
            (_, NumericType::Double) if is_uniform => Fold::Sum,
            (_, NumericType::Integer) => Fold::EnclosedSum(Unary::NearInteger),
            _ => Fold::EnclosedSum(Unary::NearDecimal),
        };
        // Rounding to the nearest double preserves order, so only a sum needs error bounds on its members.
        let term = |(has_item, number): &(Condition, TypedTerm)| {
            (*has_item, if is_extreme { number.0 } else { self.enclosed(*number) })
        };
        let terms: Vec<_> = members.iter().map(term).collect();
        let total = self.formula.fold(fold, terms);
        // A zone may have rows without members, whose results would otherwise leave its bounds open.
        let bounds = if function == Function::Sum { None } else { span(self.formula, members) };
        if function != Function::Avg {
            let total = bounds.map_or(total, |bounds| self.formula.bounded(total, bounds));
            return Ok(RowItem::Number(total, numeric_type));
        }
        let count = self.formula.count(members.iter().map(|(has_item, _)| *has_item));
        let mean = self.formula.binary(ArithmeticOp::Divide, total, count);
        let mean = bounds.map_or(mean, |bounds| self.formula.bounded(mean, bounds));
        let numeric_type = if numeric_type == NumericType::Double { numeric_type } else { NumericType::Decimal };
        Ok(RowItem::Number(self.enclosed((mean, numeric_type)), numeric_type))
    }
}
