//! Specialises `sx:fails`, with which the derived filters of transformations test whether an expression raises an
//! error.
//!
//! Ordinary filters ignore errors inside predicates and quantifiers, but `sx:fails` does not. So while its argument is
//! specialised, the error conditions of all subexpressions are collected. A row that satisfies none of them does not
//! fail, and all other rows are left to verification.

use super::answers::Question;
use super::sequences::RowSequence;
use super::{RowFocus, Specialised, Specialiser};
use crate::matcher::columnar::formula::{Condition, Conditions, NEVER, OPAQUE};
use crate::segment::table::{EvaluationMode, Subexpr};
use sardonyx_query::ir::cells::Type;

impl<'d> Specialiser<'_, 'd> {
    /// The condition under which `sx:fails(subexpr)` has the value `wanted`.
    pub(super) fn fails(&mut self, subexpr: &Subexpr, context: &RowFocus<'d>, wanted: bool) -> Specialised<Condition> {
        let outer = self.errors.replace(Conditions::new());
        let outer_depth = std::mem::replace(&mut self.strict_depth, self.selection.depth());
        let values = self.values(subexpr, context);
        self.strict_depth = outer_depth;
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
        if subexpr.mode == EvaluationMode::Opaque {
            self.note_opaque_errors(subexpr, context)?;
        }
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
        if matches!(subexpr.mode, EvaluationMode::Uniform | EvaluationMode::Opaque)
            && self.kind(subexpr) == Type::Boolean
        {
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

    /// Collects the errors inside a subexpression that the evaluator has computed for each set of constants.
    pub(super) fn note_opaque_errors(&mut self, subexpr: &Subexpr, context: &RowFocus<'d>) -> Specialised<()> {
        if self.errors.is_some() && self.query.facts(subexpr.expr).can_fail() {
            let fails = self.opaque_condition(subexpr, Question::Fails, context, true)?;
            self.note_error(fails);
        }
        Ok(())
    }

    /// Collects an error for the rows that satisfy `condition` and the premises. For other rows, strict evaluation does
    /// not reach the subexpression, or another operand of `and` or `or` decides.
    pub(super) fn note_error(&mut self, condition: Condition) {
        /// Leaving further premises out only sends more rows to verification.
        const MAX_PREMISES: usize = 16;
        if let Some(errors) = self.errors.as_mut().filter(|_| condition != NEVER) {
            let premises = self.selection.premises[self.strict_depth..].iter().copied().take(MAX_PREMISES);
            errors.push(self.formula.junction(false, premises.chain([condition])));
        }
    }
}
