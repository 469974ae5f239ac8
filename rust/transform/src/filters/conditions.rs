//! Translates the boolean expressions of a query into conditions of a derived filter.
//!
//! Each translation is an [`Approximation`] from above. An unknown operand of `and` can be dropped, but `or` needs both
//! operands, and only an exact translation can be negated. XPath 1.0 raises no dynamic errors, so the cases in which
//! XQuery would fail are recorded as error filters.

use super::constants::is_sample;
use super::paths::FilterPath;
use super::{FilterTarget, Scope, Translator};
use crate::plan::conditions::Constant;
use sardonyx_query::eval::compare_numbers;
use sardonyx_query::ir::cells::{CompareOp, Expr as Filter, ExprId};
use sardonyx_query::syntax::xquery::ast::{Comparison, Expr, Function, Literal, Slot};
use std::collections::BTreeSet;

/// A necessary condition for a boolean expression, with its precision.
#[derive(Clone, Copy, Debug)]
pub(super) struct Approximation {
    /// Wherever the expression is true or fails, this filter or a recorded error filter matches. `None` means that
    /// nothing is known.
    pub(super) filter: Option<ExprId>,
    /// Whether `filter` is also sufficient, wherever no error filter matches.
    pub(super) is_exact: bool,
    /// Whether the recorded error filters match wherever the expression fails.
    pub(super) covers_errors: bool,
}

impl Approximation {
    pub(super) const UNKNOWN: Approximation = Approximation { filter: None, is_exact: false, covers_errors: false };

    /// Creates an approximation whose errors have all been recorded.
    pub(super) fn with_known_errors(filter: ExprId, is_exact: bool) -> Approximation {
        Approximation { filter: Some(filter), is_exact, covers_errors: true }
    }
}

impl<'e> Translator<'e, '_> {
    /// Translates a condition and records its errors. Tries XPath 1.0 first, and lowers the condition if that
    /// translation is too weak for the target.
    pub(super) fn translate_condition(&mut self, expr: &'e Expr) -> Approximation {
        let expr = self.resolve_lets(expr);
        let (errors_before, coarse_errors_before) = (self.error_filters.len(), self.coarse_error_count);
        let approximation = self.descend(|this| Some(this.translate_to_xpath1(expr))).unwrap_or(Approximation::UNKNOWN);
        let is_good_enough = match self.target {
            FilterTarget::Index => approximation.is_exact,
            FilterTarget::Projection | FilterTarget::Remote => {
                approximation.covers_errors || approximation.filter.is_some()
            }
        };
        if is_good_enough || !matches!(expr, Expr::Compare(..) | Expr::Call(..) | Expr::Typed(..)) {
            return approximation;
        }
        let error_filters = self.error_filters.split_off(errors_before);
        if let Some(lowered) = self.lower_condition(expr) {
            self.coarse_error_count = coarse_errors_before;
            return lowered;
        }
        if approximation.covers_errors || approximation.filter.is_some() {
            self.error_filters.extend(error_filters);
        }
        approximation
    }

    pub(super) fn translate_negation(&mut self, expr: &'e Expr) -> Approximation {
        match expr {
            Expr::Call(Function::Not, arguments) => self.translate_condition(&arguments[0]),
            Expr::Call(Function::Empty, arguments) => self.translate_exists(&arguments[0]),
            _ => self.negate(|this| this.translate_condition(expr)),
        }
    }

    fn negate(&mut self, translate: impl FnOnce(&mut Self) -> Approximation) -> Approximation {
        // Other targets would weaken a lowered test, which leaves nothing of its negation.
        let withheld = if self.target == FilterTarget::Index { 0 } else { std::mem::take(&mut self.lowerings_left) };
        let inner = translate(self);
        self.lowerings_left += withheld;
        // The negation of a merely necessary condition would reject too much.
        let filter = inner.filter.filter(|_| inner.is_exact).map(|inner| self.builder.call(Function::Not, &[inner]));
        Approximation { filter, ..inner }
    }

    fn translate_to_xpath1(&mut self, expr: &'e Expr) -> Approximation {
        match expr {
            Expr::And(a, b) => {
                let (first, a) = (self.error_filters.len(), self.translate_condition(a));
                let (second, b) = (self.error_filters.len(), self.translate_condition(b));
                let (errors_of_a, errors_of_b) = (first..second, second..self.error_filters.len());
                // A false operand suppresses the error of the other operand.
                for (guard, guard_errors, other_errors) in
                    [(a, errors_of_a.clone(), errors_of_b.clone()), (b, errors_of_b, errors_of_a)]
                {
                    let guard = guard.filter.filter(|_| guard.covers_errors && guard_errors.is_empty());
                    other_errors.for_each(|index| {
                        self.error_filters[index] = self.guard_error_filter(self.error_filters[index], guard.as_slice())
                    });
                }
                let filter = match (a.filter, b.filter) {
                    (Some(a), Some(b)) => Some(self.builder.expr(Filter::And(a, b))),
                    (one, other) => one.or(other),
                };
                Approximation {
                    filter,
                    is_exact: a.is_exact && b.is_exact,
                    covers_errors: a.covers_errors && b.covers_errors,
                }
            }
            Expr::Or(a, b) => {
                let (a, b) = (self.translate_condition(a), self.translate_condition(b));
                let both = a.filter.zip(b.filter);
                let filter = both.map(|(a, b)| self.builder.expr(Filter::Or(a, b)));
                Approximation {
                    filter,
                    is_exact: a.is_exact && b.is_exact,
                    covers_errors: a.covers_errors && b.covers_errors,
                }
            }
            Expr::Compare(comparison @ (Comparison::General(op) | Comparison::Value(op)), a, b) => {
                let (is_general, errors_before) =
                    (matches!(comparison, Comparison::General(_)), self.error_filters.len());
                let approximation = match (self.resolve_lets(a), self.resolve_lets(b)) {
                    _ if !is_general => Approximation::UNKNOWN,
                    (other, Expr::Literal(literal)) => self.compare_with_literal(other, *op, literal),
                    (Expr::Literal(literal), other) => self.compare_with_literal(other, op.mirrored(), literal),
                    (a, b) => self.compare_nodes(a, *op, b),
                };
                if approximation.covers_errors || approximation.filter.is_some() {
                    return approximation;
                }
                self.error_filters.truncate(errors_before);
                self.compare_numbers(is_general, *op, a, b).unwrap_or(approximation)
            }
            Expr::Call(function, arguments) => self.translate_call(*function, arguments),
            Expr::Path(_) | Expr::Variable(_) | Expr::Filter(..) | Expr::Flwor(_) => {
                self.translate_nonempty(expr, true)
            }
            Expr::If(condition, then_branch, else_branch) => {
                self.translate_if(condition, then_branch, else_branch).unwrap_or(Approximation::UNKNOWN)
            }
            Expr::Quantified { every, bindings, satisfies } => match &bindings[..] {
                [(slot, sequence)] if *every => {
                    self.negate(|this| this.translate_some(*slot, sequence, satisfies, true))
                }
                [(slot, sequence)] => self.translate_some(*slot, sequence, satisfies, false),
                _ => Approximation::UNKNOWN,
            },
            _ => Approximation::UNKNOWN,
        }
    }

    /// Adds `guards` to an error filter that evaluates a test with the constants of one subscription, so that the index
    /// finds it through the guards. Other error filters stay unchanged, since subscriptions share them.
    pub(super) fn guard_error_filter(&mut self, error_filter: ExprId, guards: &[ExprId]) -> ExprId {
        if self.target != FilterTarget::Index || !self.is_unshared(error_filter) {
            return error_filter;
        }
        guards.iter().fold(error_filter, |error_filter, guard| self.builder.expr(Filter::And(*guard, error_filter)))
    }

    /// Whether `sx:fails` is applied to other constants than samples.
    fn is_unshared(&self, error_filter: ExprId) -> bool {
        let (mut pending, mut visited) = (vec![(error_filter, false)], BTreeSet::new());
        while let Some((id, is_tested)) = pending.pop() {
            let cell = self.builder.cells[id as usize];
            if is_tested && cell.slot().is_some_and(|slot| !is_sample(&self.builder.constants[slot as usize])) {
                return true;
            }
            let is_tested = is_tested || matches!(self.builder.query(id).as_expr(id), Some(Filter::Fails(_)));
            cell.map_references(|child| {
                pending.extend(visited.insert(child).then_some((child, is_tested)));
                child
            });
        }
        false
    }

    /// Translates `if (c) then a else b` as `c and a or not(c) and b`, which requires an exact `c`.
    fn translate_if(
        &mut self,
        condition: &'e Expr,
        then_branch: &'e Expr,
        else_branch: &'e Expr,
    ) -> Option<Approximation> {
        let (condition, then_branch, else_branch) = (
            self.translate_condition(condition),
            self.translate_condition(then_branch),
            self.translate_condition(else_branch),
        );
        let when_true = condition.filter.filter(|_| condition.is_exact)?;
        let when_false = self.builder.call(Function::Not, &[when_true]);
        let branches = [(when_true, then_branch.filter?), (when_false, else_branch.filter?)]
            .map(|(a, b)| self.builder.expr(Filter::And(a, b)));
        let filter = Some(self.builder.expr(Filter::Or(branches[0], branches[1])));
        Some(Approximation {
            filter,
            is_exact: then_branch.is_exact && else_branch.is_exact,
            covers_errors: then_branch.covers_errors && else_branch.covers_errors,
        })
    }

    /// Translates `some $x in PATH satisfies TEST` as `PATH[TEST]`. `is_negated` negates the test.
    fn translate_some(
        &mut self,
        slot: Slot,
        sequence: &'e Expr,
        satisfies: &'e Expr,
        is_negated: bool,
    ) -> Approximation {
        let Some(mut filter_path) = self.translate_path(sequence) else { return Approximation::UNKNOWN };
        if filter_path.is_truncated {
            return Approximation { filter: self.emit_path_with_errors(&filter_path), ..Approximation::UNKNOWN };
        }
        self.atomized_variables.extend(filter_path.is_atomized.then_some(slot));
        let scope = match self.scope {
            Scope::Document | Scope::Variable(_) => Scope::Variable(slot),
            Scope::VariableInPredicate(_) | Scope::Predicate => Scope::VariableInPredicate(slot),
        };
        let (approximation, error_filters) = self.in_scope(scope, |this| {
            if is_negated { this.translate_negation(satisfies) } else { this.translate_condition(satisfies) }
        });
        for error_filter in error_filters {
            let mut failing = filter_path.clone();
            failing.add_predicate(error_filter);
            let error_filter = self.emit_path(&failing);
            self.error_filters.extend(error_filter);
        }
        if let Some(filter) = approximation.filter {
            filter_path.add_predicate(filter);
        }
        let Some(filter) = self.emit_path_with_errors(&filter_path) else { return Approximation::UNKNOWN };
        Approximation {
            filter: Some(filter),
            is_exact: approximation.is_exact && filter_path.is_exact,
            covers_errors: approximation.covers_errors,
        }
    }

    fn translate_exists(&mut self, expr: &'e Expr) -> Approximation {
        self.translate_nonempty(expr, false)
    }

    /// Requires that an expression returns an item. With `as_truth`, the query tests the effective boolean value, for
    /// which the existence of an atomic value is not sufficient.
    fn translate_nonempty(&mut self, expr: &'e Expr, as_truth: bool) -> Approximation {
        let Some(filter_path) = self.translate_path(expr) else {
            // The `return` clause is unknown, but the loop needs at least one binding.
            let Expr::Flwor(flwor) = self.underlying_sequence(expr) else { return Approximation::UNKNOWN };
            return Approximation {
                filter: self
                    .translate_single_loop(flwor)
                    .and_then(|(_, filter_path)| self.emit_path_with_errors(&filter_path)),
                ..Approximation::UNKNOWN
            };
        };
        let Some(filter) = self.emit_path_with_errors(&filter_path) else { return Approximation::UNKNOWN };
        let covers_errors = !(filter_path.is_truncated || (as_truth && filter_path.is_atomized));
        Approximation { filter: Some(filter), is_exact: filter_path.is_exact && covers_errors, covers_errors }
    }

    fn translate_call(&mut self, function: Function, arguments: &'e [Expr]) -> Approximation {
        match (function, arguments) {
            (Function::Exists, [argument]) => self.translate_exists(argument),
            (Function::Empty, [argument]) => self.negate(|this| this.translate_exists(argument)),
            (Function::Boolean, [argument]) => self.translate_condition(argument),
            (Function::Not, [argument]) => self.translate_negation(argument),
            (Function::Contains | Function::StartsWith, [subject, Expr::Literal(Literal::String(needle))])
                if !needle.is_empty() =>
            {
                self.test_single_text(subject, |this, value| {
                    let needle = this.builder.string(needle);
                    this.builder.call(function, &[value, needle])
                })
            }
            _ => Approximation::UNKNOWN,
        }
    }

    fn compare_with_literal(&mut self, expr: &'e Expr, op: CompareOp, literal: &Literal) -> Approximation {
        let (expr, constant) = (self.resolve_lets(expr), Constant::new(literal));
        if let Expr::Call(Function::Count, arguments) = expr {
            // XQuery compares a count with a decimal exactly, but conversion to `f64` may have rounded it to an
            // integer.
            let is_decimal = matches!(literal, Literal::Decimal(_) | Literal::Big(_));
            return match &constant {
                Constant::Number(number) if !(is_decimal && number.0.fract() == 0.0) => {
                    self.compare_count(&arguments[0], op, number.0)
                }
                _ => Approximation::UNKNOWN,
            };
        }
        if matches!(expr, Expr::Call(function, _) if self.is_text_function(*function)) {
            // A missing node gives the empty string, so only equality with a non-empty string requires a node.
            return match &constant {
                Constant::String(text) if op == CompareOp::Equal && !text.is_empty() => {
                    self.test_single_text(expr, |this, value| {
                        let text = this.builder.string(text);
                        this.builder.expr(Filter::Compare(op, value, text))
                    })
                }
                _ => Approximation::UNKNOWN,
            };
        }
        let Some(filter_path) = self.translate_path(expr) else { return Approximation::UNKNOWN };
        let Some(nodes) = self.emit_path_with_errors(&filter_path) else { return Approximation::UNKNOWN };
        let existence_only = Approximation { filter: Some(nodes), is_exact: false, covers_errors: false };
        match constant {
            _ if filter_path.is_truncated => existence_only,
            Constant::String(text) if matches!(op, CompareOp::Equal | CompareOp::NotEqual) => {
                let text = self.builder.string(&text);
                Approximation::with_known_errors(
                    self.builder.expr(Filter::Compare(op, nodes, text)),
                    filter_path.is_exact,
                )
            }
            // XQuery orders strings by their characters, whereas XPath 1.0 would convert them to numbers.
            Constant::String(text) if self.target == FilterTarget::Index => {
                let text = self.builder.string(&text);
                Approximation::with_known_errors(
                    self.builder.expr(Filter::General(op, nodes, text)),
                    filter_path.is_exact,
                )
            }
            Constant::String(_) => Approximation { covers_errors: true, ..existence_only },
            Constant::Number(_) if !filter_path.are_untyped() => existence_only,
            Constant::Number(number) => {
                self.record_non_numeric_error(&filter_path);
                let number = self.builder.number(number.0);
                Approximation::with_known_errors(
                    self.builder.expr(Filter::Compare(op, nodes, number)),
                    filter_path.is_exact,
                )
            }
        }
    }

    /// Records the error filter `PATH[not(number(.) = number(.))]`. XPath 1.0 accepts fewer numbers than XQuery, so
    /// this covers every failing cast.
    pub(super) fn record_non_numeric_error(&mut self, filter_path: &FilterPath) {
        let value = self.builder.context_node();
        let number = self.builder.call(Function::Number, &[value]);
        let same = self.builder.expr(Filter::Compare(CompareOp::Equal, number, number));
        let is_nan = self.builder.call(Function::Not, &[same]);
        let mut non_numeric = filter_path.clone();
        non_numeric.add_predicate(is_nan);
        let error_filter = self.emit_path(&non_numeric);
        self.error_filters.extend(error_filter);
    }

    fn compare_nodes(&mut self, a: &'e Expr, op: CompareOp, b: &'e Expr) -> Approximation {
        let (Some(first), Some(second)) = (self.translate_path(a), self.translate_path(b)) else {
            return Approximation::UNKNOWN;
        };
        let nodes = self.emit_path_with_errors(&first).zip(self.emit_path_with_errors(&second));
        let Some((a, b)) = nodes.filter(|_| !first.is_truncated && !second.is_truncated) else {
            return Approximation::UNKNOWN;
        };
        if matches!(op, CompareOp::Equal | CompareOp::NotEqual) {
            let filter = self.builder.expr(Filter::Compare(op, a, b));
            return Approximation::with_known_errors(filter, first.is_exact && second.is_exact);
        }
        Approximation::with_known_errors(self.builder.expr(Filter::And(a, b)), false)
    }

    fn compare_count(&mut self, expr: &'e Expr, op: CompareOp, number: f64) -> Approximation {
        let Some(filter_path) = self.translate_path(expr).filter(|filter_path| !filter_path.is_truncated) else {
            let needs_some = !compare_numbers(op, 0.0, number);
            return Approximation {
                filter: self.translate_exists(expr).filter.filter(|_| needs_some),
                ..Approximation::UNKNOWN
            };
        };
        let Some(nodes) = self.emit_path_with_errors(&filter_path) else { return Approximation::UNKNOWN };
        // An inexact path selects too many nodes, so only a lower bound on the count carries over.
        if !filter_path.is_exact && !matches!(op, CompareOp::Greater | CompareOp::GreaterEqual) {
            return Approximation { filter: None, is_exact: false, covers_errors: true };
        }
        let (count, number) = (self.builder.call(Function::Count, &[nodes]), self.builder.number(number));
        Approximation::with_known_errors(self.builder.expr(Filter::Compare(op, count, number)), filter_path.is_exact)
    }

    /// Translates a test on a string that is computed from at most one node, as `PATH[test(f(.))]`. Several nodes are
    /// recorded as an error. The test must be false for the empty string.
    fn test_single_text(&mut self, expr: &'e Expr, test: impl FnOnce(&mut Self, ExprId) -> ExprId) -> Approximation {
        let mut functions = Vec::new();
        let mut innermost = expr;
        while let Expr::Call(function, arguments) = innermost
            && self.is_text_function(*function)
            && let [argument] = &arguments[..]
        {
            functions.push(*function);
            innermost = argument;
        }
        let Some(mut filter_path) = self.translate_path(innermost) else { return Approximation::UNKNOWN };
        let Some(nodes) = self.emit_path_with_errors(&filter_path) else { return Approximation::UNKNOWN };
        if filter_path.is_truncated {
            return Approximation { filter: Some(nodes), is_exact: false, covers_errors: false };
        }
        self.record_cardinality_error(nodes);
        let mut value = self.builder.context_node();
        for call in functions.into_iter().rev() {
            value = self.builder.call(call, &[value]);
        }
        let test = test(self, value);
        filter_path.add_predicate(test);
        Approximation { filter: self.emit_path(&filter_path), is_exact: filter_path.is_exact, covers_errors: true }
    }

    /// Records the error filter `count(nodes) > 1`.
    pub(super) fn record_cardinality_error(&mut self, nodes: ExprId) {
        let (count, one) = (self.builder.call(Function::Count, &[nodes]), self.builder.number(1.0));
        let several = self.builder.expr(Filter::Compare(CompareOp::Greater, count, one));
        self.error_filters.push(several);
    }

    /// Whether a function maps the empty string to itself, and is available to the target.
    fn is_text_function(&self, function: Function) -> bool {
        match function {
            Function::String | Function::NormalizeSpace => true,
            Function::LowerCase | Function::UpperCase => self.target != FilterTarget::Projection,
            _ => false,
        }
    }
}
