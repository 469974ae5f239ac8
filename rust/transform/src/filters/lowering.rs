//! Lowers tests that XPath 1.0 cannot express: they are copied into the filter as cells, with their XQuery meaning.
//!
//! This works best for a test of a value against constants, such as `xs:date(due) < xs:date('2030-01-01')`, which the
//! index can look up. Whether that test fails depends only on the value and on the type of the constants. Its error
//! filter therefore uses a fixed sample of the type, and is the same for all subscriptions that test the value.
//!
//! Any other test is a last resort. Its error filter says that the test itself fails, which the index must evaluate
//! with the constants of each subscription. Filters for other sites and databases therefore omit such tests.

use super::conditions::Approximation;
use super::{FilterTarget, MAX_CELLS, Scope, Translator};
use crate::analysis::canonical::{Canonicalizer, Substitutions};
use crate::analysis::selecting::is_non_positional;
use sardonyx_document::{Document, Limits, parse_str};
use sardonyx_query::eval::{Evaluator, Focus, Program};
use sardonyx_query::ir::cells::{
    Binder, CompareOp, Constant, Expr as Filter, ExprId, Function, NumberType, Query, Type,
};
use sardonyx_query::ir::symbols::{DocumentSymbols, Symbols};
use sardonyx_query::library::{ArithmeticOp, AtomicType, Item, ItemType, Returns, regex};
use sardonyx_query::syntax::xquery::ast::{Clause, Expr, Flwor, Literal, Slot, TypeOp};
use sardonyx_query::syntax::xquery::lower::{Lowering, is_long};
use std::collections::BTreeSet;
use std::sync::LazyLock;

/// With more `let` variables than this, none is inlined.
const MAX_LETS: usize = 16;
/// Bounds the cost of evaluating a constant expression at registration, to learn its type.
const CONSTANT_COST_LIMIT: u64 = 100_000;

/// Documents whose current times are the start of the year 1 and the end of the year 9999.
static EXTREME_TIMES: LazyLock<[Document; 2]> = LazyLock::new(|| {
    [-62_135_596_800, 253_402_300_799].map(|seconds: i64| {
        let mut document = parse_str("<a/>", &Limits::default()).expect("well-formed");
        document.set_now(seconds * 1_000_000);
        document
    })
});

/// The type of a non-empty sequence that does not depend on the document's content.
#[derive(Clone, Copy, PartialEq, Eq)]
struct ConstantType {
    /// `xs:integer` stands for all numeric types.
    kind: AtomicType,
    is_single: bool,
}

const ONE_STRING: ConstantType = ConstantType { kind: AtomicType::String, is_single: true };

/// Lowered `for` and `let` clauses, outermost first: the kind, variable and value of each.
type Binders = Vec<(Binder, Slot, ExprId)>;

impl<'e> Translator<'e, '_> {
    /// Lowers a test against constants, and records its errors. Other tests give `None`, unless `allow_any_test` is
    /// set.
    pub(super) fn lower_condition(&mut self, condition: &Expr, allow_any_test: bool) -> Option<Approximation> {
        if self.scope == Scope::Predicate && !is_non_positional(condition) {
            return None;
        }
        let test = self.with_rollback(|this| {
            this.lower(condition).filter(|test| this.record_test_errors(*test, allow_any_test).is_some())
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

    /// Lowers a test into a filter on the whole document: some tuple of `clauses` satisfies the test. This handles
    /// tests of several variables, and of a variable that is not bound to the nodes of a path.
    pub(super) fn lower_over_tuples(
        &mut self,
        clauses: &[&Clause],
        condition: &Expr,
        allow_any_test: bool,
    ) -> Option<Approximation> {
        let filter = self.with_rollback(|this| {
            let (binders, test) = this.lower_loops(clauses, condition)?;
            let before = this.error_filters.len();
            this.record_test_errors(test, allow_any_test)?;
            // Only `Fails` filters can mention the variables, and need the loops around them.
            for index in before..this.error_filters.len() {
                if let Filter::Fails(value) = this.query().expr(this.error_filters[index]) {
                    let values = this.wrap_in_binders(&binders, Binder::For, value);
                    this.error_filters[index] = this.builder.expr(Filter::Fails(values));
                }
            }
            Some(this.wrap_in_binders(&binders, Binder::Some, test))
        })?;
        // Inexact, since the tuple that passes this test need not pass the other conditions.
        Some(Approximation::with_known_errors(filter, false))
    }

    /// Returns the error filter for `sequence` failing on some tuple of `clauses`. `Some(None)` means that the sequence
    /// cannot fail, and `None` that it cannot be lowered.
    pub(super) fn lower_sequence_errors(&mut self, clauses: &[&Clause], sequence: &Expr) -> Option<Option<ExprId>> {
        self.with_rollback(|this| {
            let (binders, items) = this.lower_loops(clauses, sequence)?;
            let items = this.wrap_in_binders(&binders, Binder::For, items);
            Some(this.query().facts(items).can_fail().then(|| this.builder.expr(Filter::Fails(items))))
        })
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

    /// Lowers an expression, together with the clauses on which it depends.
    fn lower_loops(&mut self, clauses: &[&Clause], expr: &Expr) -> Option<(Binders, ExprId)> {
        if self.target != FilterTarget::Index {
            return None;
        }
        let (mut used, mut needed) = (BTreeSet::new(), Vec::new());
        expr.add_variables(&mut used);
        for clause in clauses.iter().rev() {
            let (needed_clause, value) = match clause {
                // Rewrite `for $x at $i in S` as `for $i in 1 to count(S) let $x := S[$i]`. Only a sequence without
                // variables is computed once for all positions. For other sequences the position stays unbound, so
                // lowering fails.
                Clause::For { slot, position: Some(position), sequence }
                    if used.contains(position) && !has_variables(sequence) =>
                {
                    let item = Expr::Filter(Box::new(sequence.clone()), vec![Expr::Variable(*position)]);
                    needed.splice(..0, used.contains(slot).then_some(Clause::Let { slot: *slot, value: item }));
                    let (one, count) = (Literal::Integer(1), Expr::Call(Function::Count, vec![sequence.clone()]));
                    let positions = Expr::Range(Box::new(Expr::Literal(one)), Box::new(count));
                    (Clause::For { slot: *position, position: None, sequence: positions }, sequence)
                }
                Clause::For { slot, sequence, .. } if used.contains(slot) => {
                    (Clause::For { slot: *slot, position: None, sequence: sequence.clone() }, sequence)
                }
                Clause::Let { slot, value } if used.contains(slot) => ((*clause).clone(), value),
                _ => continue,
            };
            value.add_variables(&mut used);
            needed.insert(0, needed_clause);
        }
        let count = needed.len();
        let loops = Expr::Flwor(Box::new(Flwor { clauses: needed, result: expr.clone() }));
        let (canonical, _) = Canonicalizer::new(&Substitutions::default(), 1, Expr::Root).rewrite(&loops)?;
        let (mut binders, mut body) = (Vec::new(), self.lower_canonical(canonical)?);
        for _ in 0..count {
            let Filter::Bind(binder, slot, value, inner) = self.query().expr(body) else { return None };
            binders.push((binder, slot, value));
            body = inner;
        }
        Some((binders, body))
    }

    /// Nests `body` in the lowered clauses, with `loop_binder` in place of each `for`.
    fn wrap_in_binders(&mut self, binders: &[(Binder, Slot, ExprId)], loop_binder: Binder, body: ExprId) -> ExprId {
        binders.iter().rev().fold(body, |body, &(binder, slot, value)| {
            self.builder.expr(Filter::Bind(if binder == Binder::For { loop_binder } else { binder }, slot, value, body))
        })
    }

    /// Lowers a canonical expression whose only free variable is 0, which becomes the context node. Returns `None` if
    /// the expression needs this crate's evaluator, as constructors, `order by` and very long paths do: the index
    /// evaluates only XPath 3.1.
    fn lower_canonical(&mut self, mut expr: Expr) -> Option<ExprId> {
        let mut is_xpath = true;
        expr.visit(&mut |expr| {
            is_xpath &= !matches!(expr, Expr::Path(path) if is_long(&path.steps));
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
        let (canonical, _) = Canonicalizer::new(&substitutions, 1, context).rewrite(expr)?;
        self.lower_canonical(canonical)
    }

    /// A view for reading any cell of the builder. Its root is arbitrary.
    fn query(&self) -> Query<'_> {
        self.builder.query(0)
    }

    /// Records the errors of a test against constants or, with `allow_any_test`, of any comparison or boolean function.
    fn record_test_errors(&mut self, test: ExprId, allow_any_test: bool) -> Option<()> {
        self.record_constant_test_errors(test).or_else(|| {
            let expr = self.query().expr(test);
            let is_test = match expr {
                Filter::Apply(function, _) => function.returns() == Returns::Boolean,
                _ => matches!(expr, Filter::General(..) | Filter::Value(..)),
            };
            (allow_any_test && is_test && self.target == FilterTarget::Index).then(|| self.record_failure_of(expr))
        })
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
        if is_general && self.target == FilterTarget::Index {
            // Like the next branch, but as a loop, which the index can evaluate for many subscriptions at once even
            // over computed numbers. Slot 0 is free, since lowering has replaced that variable with the context node.
            let item = self.builder.expr(Filter::Variable(0));
            let comparison = self.builder.expr(Filter::General(op, item, sample));
            self.record_failure_of(Filter::Bind(Binder::For, 0, value, comparison));
        } else if is_general {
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
            AtomicType::Boolean => "false",
            AtomicType::Date => "1970-01-01",
            AtomicType::Time => "00:00:00",
            AtomicType::DateTime => "1970-01-01T00:00:00",
            AtomicType::Duration | AtomicType::DayTimeDuration => "P0D",
            AtomicType::YearMonthDuration => "P0M",
            _ => return None,
        };
        let text = self.builder.string(text);
        Some(self.builder.expr(Filter::Cast(kind, true, text)))
    }

    fn string_literal(&self, id: ExprId) -> Option<&str> {
        let Filter::StringConstant(slot) = self.query().expr(id) else { return None };
        if let Constant::String(text) = &self.builder.constants[slot as usize] { Some(text) } else { None }
    }

    /// Returns the type of an expression that reads no nodes, never fails, and returns values of a single type.
    fn constant_type(&self, id: ExprId) -> Option<ConstantType> {
        let query = self.builder.query(id);
        if self.string_literal(id).is_some() {
            return Some(ONE_STRING);
        }
        if !query.facts(id).is_closed() {
            return None;
        }
        let is_now = |query: Query<'_>, id| query.call(id).is_some_and(Function::uses_now);
        let mut cells = Vec::new();
        let root = query.extract(&mut cells);
        let subquery = Query { cells: &cells, root };
        if (0..=root).any(|id| matches!(subquery.as_expr(id), Some(Filter::Path(..)))) {
            return None;
        }
        // If the current time plus or minus a constant succeeds at both extremes, it succeeds at all times between.
        let documents = match ((0..=root).filter(|id| is_now(subquery, *id)).count(), subquery.expr(root)) {
            (0, _) => &EXTREME_TIMES[..1],
            (1, _) if is_now(subquery, root) => &EXTREME_TIMES[..1],
            (1, Filter::Calculate(ArithmeticOp::Add | ArithmeticOp::Subtract, a, _)) if is_now(subquery, a) => {
                &EXTREME_TIMES[..]
            }
            _ => return None,
        };
        let program = Program { query: subquery, constants: &self.builder.constants, host: None, is_repeated: false };
        documents.iter().try_fold(None, |_, document| evaluate_type(program, document).map(Some))?
    }
}

fn has_variables(expr: &Expr) -> bool {
    let mut variables = BTreeSet::new();
    expr.add_variables(&mut variables);
    !variables.is_empty()
}

fn evaluate_type(program: Program<'_>, document: &Document) -> Option<ConstantType> {
    let symbols = DocumentSymbols::new(document, &Symbols::default());
    let values = Evaluator::new(document, &symbols, CONSTANT_COST_LIMIT).sequence(program, &Focus::node(0)).ok()?;
    let mut kinds = values.iter().map(|item| match item {
        Item::Atomic(value) if value.is_numeric() => Some(AtomicType::Integer),
        Item::Atomic(value) => Some(value.atomic_type()),
        _ => None,
    });
    let kind = kinds.next()??;
    kinds.all(|other| other == Some(kind)).then_some(ConstantType { kind, is_single: values.len() == 1 })
}
