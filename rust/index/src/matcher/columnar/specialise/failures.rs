//! Specialises `sx:fails`, with which the derived filters of transformations test whether an expression raises an
//! error.
//!
//! Ordinary filters ignore errors inside predicates and quantifiers, but `sx:fails` does not. So while its argument is
//! specialised, the error conditions of all subexpressions are collected. A row that satisfies none of them does not
//! fail, and all other rows are left to verification.

use super::sequences::RowSequence;
use super::{RowFocus, Specialised, Specialiser};
use crate::matcher::columnar::formula::{Condition, Conditions, NEVER, OPAQUE};
use crate::segment::table::{EvaluationMode, Subexpr};
use sardonyx_query::ir::cells::Type;

impl<'d> Specialiser<'_, 'd> {
    /// The condition under which `sx:fails(subexpr)` has the value `wanted`.
    pub(super) fn fails(&mut self, subexpr: &Subexpr, context: &RowFocus<'d>, wanted: bool) -> Specialised<Condition> {
        let outer = self.errors.replace(Conditions::new());
        let values = self.values(subexpr, context);
        let errors = std::mem::replace(&mut self.errors, outer).unwrap_or_default();
        values?;
        let any = self.formula.junction(true, errors);
        let fails = self.formula.and(any, OPAQUE);
        Ok(self.formula.has_value(wanted, fails))
    }

    /// Specialises a subexpression, and collects its error conditions.
    pub(super) fn strict_values(&mut self, subexpr: &Subexpr, context: &RowFocus<'d>) -> Specialised<RowSequence<'d>> {
        let values = self.lenient_values(subexpr, context)?;
        self.note_error(values.fails);
        self.note_ignored(subexpr, context)?;
        Ok(values)
    }

    /// Collects the rows for which a condition is neither true nor false. `holds` is the condition for the value
    /// `wanted`.
    pub(super) fn note_unknown(
        &mut self,
        subexpr: &Subexpr,
        context: &RowFocus<'d>,
        (holds, wanted): (Condition, bool),
    ) -> Specialised<()> {
        if !self.query.facts(subexpr.expr).can_fail() && !self.kind(subexpr).is_sequence() {
            return Ok(());
        }
        if subexpr.mode == EvaluationMode::Uniform && self.kind(subexpr) == Type::Boolean {
            return self.note_ignored(subexpr, context);
        }
        // The errors of the operands were already collected while `holds` was built.
        let errors = self.errors.take();
        let opposite = self.condition(subexpr, context, !wanted);
        self.errors = errors;
        let is_known = self.formula.or(holds, opposite?);
        let is_unknown = self.formula.not(is_known);
        self.note_error(is_unknown);
        self.note_ignored(subexpr, context)
    }

    /// Collects the errors that the evaluator ignored inside a uniform subexpression.
    fn note_ignored(&mut self, subexpr: &Subexpr, context: &RowFocus<'d>) -> Specialised<()> {
        if subexpr.mode == EvaluationMode::Uniform && self.query.facts(subexpr.expr).can_fail() {
            let focus = context.focus();
            let fails =
                self.run_evaluator(|evaluator, query, row| evaluator.fails_at(query, subexpr.expr, row, &focus))?;
            self.note_error(fails.into());
        }
        Ok(())
    }

    fn note_error(&mut self, condition: Condition) {
        if let Some(errors) = self.errors.as_mut().filter(|_| condition != NEVER) {
            errors.push(condition);
        }
    }
}
