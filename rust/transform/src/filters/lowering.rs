//! Lowers tests that XPath 1.0 cannot express: they are copied into the filter as cells, with their XQuery meaning.
//!
//! This works best for a test of a value against constants, such as `xs:date(due) < xs:date('2030-01-01')`, which the
//! index can look up. Whether that test fails depends only on the value and on the type of the constants. Its error
//! filter therefore uses a fixed sample of the type, and is the same for all subscriptions that test the value.
//!
//! Only the index takes other tests. `total/errors.rs` builds their error filters, which may need the constants of each
//! subscription.

use super::conditions::Approximation;
use super::constants::{ConstantType, ONE_STRING, constant_type, sample_text};
use super::{FilterTarget, MAX_CELLS, Scope, Translator, total};
use crate::analysis::canonical::{Canonicalizer, Substitutions};
use crate::analysis::selecting::is_non_positional;
use sardonyx_query::ir::cells::{CompareOp, Constant, Expr as Filter, ExprId, Function, NumberType, Query, Type};
use sardonyx_query::library::{AtomicType, ItemType, Returns, regex};
use sardonyx_query::syntax::xquery::ast::{Clause, Expr, Slot, TypeOp};
use sardonyx_query::syntax::xquery::lower::{Lowering, is_long};

/// With more `let` variables than this, none is inlined.
const MAX_LETS: usize = 16;

impl<'e> Translator<'e, '_> {
    /// Lowers a test, and records its errors.
    pub(super) fn lower_condition(&mut self, condition: &Expr) -> Option<Approximation> {
        if self.scope == Scope::Predicate && !is_non_positional(condition) {
            return None;
        }
        let test = self.with_rollback(|this| {
            let (canonical, slots) = this.canonicalize(condition)?;
            let (test, errors_before) = (this.lower_canonical(canonical.clone())?, this.error_filters.len());
            let is_recorded = this.record_constant_test_errors(test).is_some();
            let needs_evaluation = |id: &ExprId| matches!(this.query().expr(*id), Filter::Fails(_));
            if this.target != FilterTarget::Index
                || is_recorded && !this.error_filters[errors_before..].iter().any(needs_evaluation)
            {
                return is_recorded.then_some(test);
            }
            this.error_filters.truncate(errors_before);
            let errors = total::test_errors(&canonical, slots)?;
            if !matches!(errors, Expr::Call(Function::False, _)) {
                let error_filter = this.lower_canonical(errors)?;
                this.error_filters.push(error_filter);
            }
            // In a predicate, a number would be a position.
            Some(if this.query().facts(test).is_positional() {
                this.builder.call(Function::Boolean, &[test])
            } else {
                test
            })
        })?;
        // The filter is the test itself, and so is exact.
        Some(Approximation::with_known_errors(test, true))
    }

    /// Records the errors of a key of `order by` or `group by`, whose value no filter needs. The key must be a cast to
    /// an ordered type, or a call that returns a string or a double. Returns `None` for other keys.
    pub(super) fn lower_key(&mut self, key: &'e Expr) -> Option<()> {
        use AtomicType::{Date, DateTime, DayTimeDuration, Decimal, Double, Integer, String, Time};
        let is_ordered = match self.resolve_lets(key) {
            Expr::Typed(TypeOp::Cast, _, to) => {
                // The types with bounds are the subtypes of `xs:integer`.
                matches!(to.item, ItemType::Atomic(kind) if kind.bounds().is_some())
                    || matches!(
                        to.item,
                        ItemType::Atomic(
                            Date | DateTime | DayTimeDuration | Decimal | Double | Integer | String | Time
                        )
                    )
            }
            Expr::Call(function, _) => matches!(function.returns(), Returns::String | Returns::Double),
            _ => false,
        };
        let key = self.with_rollback(|this| this.lower(key).filter(|_| is_ordered))?;
        if !self.record_text_errors(key, false) {
            self.record_failure_of(self.query().expr(key));
        }
        Some(())
    }

    /// Spends one attempt at lowering. If the attempt fails, its cells, constants and error filters are removed.
    fn with_rollback<T>(&mut self, lower: impl FnOnce(&mut Self) -> Option<T>) -> Option<T> {
        self.lowerings_left = self.lowerings_left.checked_sub(1)?;
        let before = (self.builder.cells.len(), self.builder.constants.len(), self.error_filters.len());
        let lowered = lower(self).filter(|_| self.builder.cells.len() <= MAX_CELLS);
        if lowered.is_none() {
            self.builder.cells.truncate(before.0);
            self.builder.constants.truncate(before.1);
            self.error_filters.truncate(before.2);
        }
        lowered
    }

    /// Lowers a canonical expression whose only free variable is 0, which becomes the context node. Returns `None` if
    /// the expression needs this crate's evaluator, as constructors, `order by` and very long paths do: the index
    /// evaluates only XPath 3.1.
    fn lower_canonical(&mut self, mut expr: Expr) -> Option<ExprId> {
        let mut is_xpath = true;
        expr.visit(&mut |expr| {
            is_xpath &= !matches!(expr, Expr::Path(path) if is_long(&path.steps));
            is_xpath &= !matches!(expr, Expr::Call(function, _) if function.constructs());
            let Expr::Flwor(flwor) = expr else { return };
            if let Some(Clause::Where(condition)) = flwor.clauses.pop_if(|clause| matches!(clause, Clause::Where(_))) {
                let result = std::mem::replace(&mut flwor.result, Expr::Root);
                flwor.result = Expr::If(Box::new(condition), Box::new(result), Box::new(Expr::Sequence(Vec::new())));
            }
            let is_plain = |clause: &Clause| matches!(clause, Clause::Let { .. } | Clause::For { position: None, .. });
            is_xpath &= flwor.clauses.iter().all(is_plain);
        });
        if !is_xpath {
            return None;
        }
        let mut lowering = Lowering::of_filter(&mut self.builder, self.symbols, false);
        lowering.context_variable = Some(0);
        let root = lowering.expr(&expr);
        let needs_no_host = lowering.hosted.is_empty();
        (needs_no_host && !self.query().facts(root).has_variables()).then_some(root)
    }

    /// Lowers an expression relative to the current scope, after inlining its `let` variables.
    fn lower(&mut self, expr: &Expr) -> Option<ExprId> {
        self.lower_canonical(self.canonicalize(expr)?.0)
    }

    fn canonicalize(&self, expr: &Expr) -> Option<(Expr, Slot)> {
        let mut substitutions = Substitutions::default();
        let context = match self.scope {
            Scope::VariableInPredicate(_) => return None,
            Scope::Predicate => Expr::Variable(0),
            Scope::Document => Expr::Root,
            Scope::Variable(slot) => {
                let node = Expr::Variable(0);
                substitutions.insert(
                    slot,
                    if self.atomized_variables.contains(&slot) { Expr::Call(Function::Data, vec![node]) } else { node },
                );
                Expr::Root
            }
        };
        if self.lets.len() <= MAX_LETS {
            let mut lets: Vec<_> = self.lets.iter().collect();
            lets.sort_unstable_by_key(|(slot, _)| **slot);
            for (slot, value) in lets {
                // One slot is reserved, for the context node. A value that needs more binds variables, whose slots
                // could collide after inlining.
                let substitute = Canonicalizer::new(&substitutions, 1, Expr::Root).rewrite(value);
                substitutions
                    .extend(substitute.filter(|(_, slots)| *slots == 1).map(|(substitute, _)| (*slot, substitute)));
            }
        }
        Canonicalizer::new(&substitutions, 1, context).rewrite(expr)
    }

    /// A view for reading any cell of the builder. Its root is arbitrary.
    fn query(&self) -> Query<'_> {
        self.builder.query(0)
    }

    /// Records error filters that omit the constants of a test. Returns `None` if the test is not against constants.
    fn record_constant_test_errors(&mut self, test: ExprId) -> Option<()> {
        match self.query().expr(test) {
            comparison @ (Filter::General(op, a, b) | Filter::Value(op, a, b)) => {
                let (value, constants) = match self.constant_type(b) {
                    Some(constants) => (a, constants),
                    None => (b, self.constant_type(a)?),
                };
                self.record_comparison_errors(matches!(comparison, Filter::General(..)), op, value, constants)
            }
            Filter::Apply(
                function @ (Function::Contains
                | Function::ContainsToken
                | Function::ContainsWords
                | Function::EndsWith
                | Function::Matches
                | Function::Search
                | Function::StartsWith),
                arguments,
            ) => {
                // `Search` and `ContainsWords` fail only through their first argument, so they can share an error
                // filter.
                let function = if function == Function::Search { Function::ContainsWords } else { function };
                let arguments: Vec<ExprId> = self.query().list(arguments).collect();
                let (text, sought) = arguments.split_first()?;
                let takes_many = matches!(function, Function::ContainsToken | Function::ContainsWords);
                if function == Function::Matches {
                    let flags = sought.get(1).map_or(Some(""), |flags| self.string_literal(*flags))?;
                    regex::check(self.string_literal(sought[0])?, flags).ok()?;
                } else if self.constant_type(sought[0]) != Some(ONE_STRING) {
                    // Recognise the membership test `contains(' a b ', concat(' ', code, ' '))`.
                    let is_list = !takes_many && self.constant_type(*text)? == ONE_STRING;
                    return (is_list && self.record_text_errors(sought[0], false)).then_some(());
                }
                if !self.record_text_errors(*text, takes_many) {
                    let empty_string = self.builder.string("");
                    let arguments = self.builder.list(&[*text, empty_string]);
                    let function = if takes_many { function } else { Function::Contains };
                    self.record_failure_of(Filter::Apply(function, arguments));
                }
                Some(())
            }
            _ => None,
        }
    }

    fn record_comparison_errors(
        &mut self,
        is_general: bool,
        op: CompareOp,
        value: ExprId,
        constants: ConstantType,
    ) -> Option<()> {
        if !is_general && !constants.is_single {
            return None;
        }
        if constants.kind == AtomicType::String && self.record_text_errors(value, is_general) {
            return Some(());
        }
        let sample = self.sample_value(constants.kind)?;
        // Equality and order fail differently, since some durations can be equal but have no order.
        let op = if matches!(op, CompareOp::Equal | CompareOp::NotEqual) { CompareOp::Equal } else { CompareOp::Less };
        if is_general {
            // Compare item by item, since a satisfying item would hide the errors of the others.
            let item = self.builder.expr(Filter::ContextItem);
            let comparison = self.builder.expr(Filter::General(op, item, sample));
            self.record_failure_of(Filter::Map(value, comparison));
        } else {
            self.record_failure_of(Filter::Value(op, value, sample));
        }
        Some(())
    }

    fn record_failure_of(&mut self, expr: Filter) {
        let expr = self.builder.expr(expr);
        let error_filter = self.builder.expr(Filter::Fails(expr));
        self.error_filters.push(error_filter);
    }

    /// Records the errors of string functions over paths, which fail only if an argument has several nodes. Every
    /// matcher, database and site can decide that, unlike `Fails`. `allows_many` permits several nodes in `value`
    /// itself. For other expressions, records nothing and returns `false`.
    fn record_text_errors(&mut self, value: ExprId, allows_many: bool) -> bool {
        let query = self.query();
        let (mut pending, mut singles) = (vec![(value, allows_many)], Vec::new());
        while let Some((id, allows_many)) = pending.pop() {
            match query.expr(id) {
                Filter::StringConstant(_) => {}
                Filter::Apply(
                    Function::Concat
                    | Function::LowerCase
                    | Function::NormalizeSpace
                    | Function::String
                    | Function::SubstringAfter
                    | Function::SubstringBefore
                    | Function::UpperCase,
                    arguments,
                ) => pending.extend(query.list(arguments).map(|argument| (argument, false))),
                _ if query.facts(id).kind() != Type::NodeSet || query.facts(id).can_fail() => return false,
                _ => singles.extend((!allows_many).then_some(id)),
            }
        }
        singles.into_iter().for_each(|nodes| self.record_cardinality_error(nodes));
        true
    }

    /// Builds a fixed value of a type, which stands for the constants of all subscriptions.
    fn sample_value(&mut self, kind: AtomicType) -> Option<ExprId> {
        let text = match kind {
            AtomicType::String => return Some(self.builder.string("")),
            AtomicType::Integer => return Some(self.builder.literal(NumberType::Integer, "0")),
            _ => sample_text(kind)?,
        };
        let text = self.builder.string(text);
        Some(self.builder.expr(Filter::Cast(kind, true, text)))
    }

    fn string_literal(&self, id: ExprId) -> Option<&str> {
        let Filter::StringConstant(slot) = self.query().expr(id) else { return None };
        if let Constant::String(text) = &self.builder.constants[slot as usize] { Some(text) } else { None }
    }

    fn constant_type(&self, id: ExprId) -> Option<ConstantType> {
        self.string_literal(id).map_or_else(|| constant_type(&self.builder, id), |_| Some(ONE_STRING))
    }
}
