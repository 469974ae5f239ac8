//! Conditions that XPath 1.0 can not say, as they are: tests of a value against constants, which the index looks up.
//!
//! Where such a test fails depends on the value and on the type of the constants, not on the constants. So its fault is
//! one filter for all subscriptions that test that value. Any other test is a last resort: its fault is that the test
//! itself fails, which the index has to find out for the constants of each subscription.

use super::conditions::Need;
use super::{MAX_CELLS, Reader, Scope, Translator};
use crate::evaluate::is_condition;
use crate::plan::rewrite::{Meanings, Rewriter};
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

/// Most variables of `let` clauses that are put where they are used.
const MAX_LETS: usize = 16;
/// Most that computing a constant may cost.
const CONSTANT_COST: u64 = 100_000;

/// Documents that arrive at the start of the year 1 and at the end of the year 9999.
static EXTREMES: LazyLock<[Document; 2]> = LazyLock::new(|| {
    [-62_135_596_800, 253_402_300_799].map(|seconds: i64| {
        let mut document = parse_str("<a/>", &Limits::default()).expect("well-formed");
        document.set_now(seconds * 1_000_000);
        document
    })
});

/// One or more values that are known at registration.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Constants {
    /// Their type; `xs:integer` stands for all numbers.
    kind: AtomicType,
    is_single: bool,
}

const ONE_STRING: Constants = Constants { kind: AtomicType::String, is_single: true };

/// Binders of variables with their values.
type Binders = Vec<(Binder, Slot, ExprId)>;

impl<'e> Translator<'e, '_> {
    /// What a test against constants asks for; notes where it fails. `None` for any other condition, unless `any_test`
    /// will do.
    pub(super) fn lowered(&mut self, condition: &Expr, any_test: bool) -> Option<Need> {
        if self.scope == Scope::Predicate && !is_condition(condition) {
            return None;
        }
        let test =
            self.attempt(|this| this.lower(condition).filter(|test| this.note_test(*test, any_test).is_some()))?;
        Some(Need::exact(test, true))
    }

    /// Notes where a key of `order by` fails that is a cast, or a text; `None` for any other key.
    pub(super) fn lowered_key(&mut self, key: &'e Expr) -> Option<()> {
        use AtomicType::{Date, DateTime, DayTimeDuration, Decimal, Double, Integer, String, Time};
        let is_ordered = match self.resolved(key) {
            Expr::Typed(TypeOp::Cast, _, to) => {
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
        let key = self.attempt(|this| this.lower(key).filter(|_| is_ordered))?;
        if !self.note_texts(key, false) {
            self.note_failure(self.query().expr(key));
        }
        Some(())
    }

    /// What a test against constants asks of the whole document: that it holds for some tuple of `for` and `let` clauses.
    /// This is for tests that are about several variables, or about one that is not bound to the nodes of a path.
    pub(super) fn looped(&mut self, clauses: &[&Clause], condition: &Expr, any_test: bool) -> Option<Need> {
        let filter = self.attempt(|this| {
            let (binders, test) = this.lower_loops(clauses, condition)?;
            let before = this.faults.len();
            this.note_test(test, any_test)?;
            // The other faults mention no variable.
            for at in before..this.faults.len() {
                if let Filter::Fails(value) = this.query().expr(this.faults[at]) {
                    let values = this.bound(&binders, Binder::For, value);
                    this.faults[at] = this.builder.expr(Filter::Fails(values));
                }
            }
            Some(this.bound(&binders, Binder::Some, test))
        })?;
        Some(Need::exact(filter, false))
    }

    /// Where a sequence fails for some tuple of the clauses, if it can; `None` if that cannot be said.
    pub(super) fn looped_faults(&mut self, clauses: &[&Clause], sequence: &Expr) -> Option<Option<ExprId>> {
        self.attempt(|this| {
            let (binders, items) = this.lower_loops(clauses, sequence)?;
            let items = this.bound(&binders, Binder::For, items);
            Some(this.query().facts(items).can_fail().then(|| this.builder.expr(Filter::Fails(items))))
        })
    }

    /// Takes something as it is, and leaves nothing behind if that does not succeed.
    fn attempt<T>(&mut self, lower: impl FnOnce(&mut Self) -> Option<T>) -> Option<T> {
        self.lowerings = self.lowerings.checked_sub(1)?;
        let before = (self.builder.cells.len(), self.builder.constants.len(), self.faults.len());
        let lowered = lower(self).filter(|_| self.builder.cells.len() <= MAX_CELLS);
        if lowered.is_none() {
            self.builder.cells.truncate(before.0);
            self.builder.constants.truncate(before.1);
            self.faults.truncate(before.2);
        }
        lowered
    }

    /// The cells of the clauses that an expression depends on, outermost first, and its own.
    fn lower_loops(&mut self, clauses: &[&Clause], expr: &Expr) -> Option<(Binders, ExprId)> {
        if self.reader != Reader::Index {
            return None;
        }
        let (mut used, mut needed) = (BTreeSet::new(), Vec::new());
        expr.add_variables(&mut used);
        for clause in clauses.iter().rev() {
            let (own, value) = match clause {
                // `for $i in 1 to count(S) let $x := S[$i]`. Only a sequence without variables is computed once for all
                // positions; the position of any other stays unbound, and so is not lowered.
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
            needed.insert(0, own);
        }
        let count = needed.len();
        let loops = Expr::Flwor(Box::new(Flwor { clauses: needed, result: expr.clone() }));
        let (canonical, _) = Rewriter::new(&Meanings::default(), 1, Expr::Root).rewrite(&loops)?;
        let (mut binders, mut body) = (Vec::new(), self.cells_of(canonical)?);
        for _ in 0..count {
            let Filter::Bind(binder, slot, value, inner) = self.query().expr(body) else { return None };
            binders.push((binder, slot, value));
            body = inner;
        }
        Some((binders, body))
    }

    /// An expression inside of clauses, with `each` in the place of `for`.
    fn bound(&mut self, binders: &[(Binder, Slot, ExprId)], each: Binder, body: ExprId) -> ExprId {
        binders.iter().rev().fold(body, |body, &(binder, slot, value)| {
            self.builder.expr(Filter::Bind(if binder == Binder::For { each } else { binder }, slot, value, body))
        })
    }

    /// The cells of a canonical expression, if XPath has all of it and it has no variable but 0, which is the context.
    fn cells_of(&mut self, mut expr: Expr) -> Option<ExprId> {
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
        let has_cells = lowering.hosted.is_empty();
        (has_cells && !self.query().facts(root).has_variables()).then_some(root)
    }

    /// The cells of an expression, with the node that it is about as their context.
    fn lower(&mut self, expr: &Expr) -> Option<ExprId> {
        let mut meanings = Meanings::default();
        let context = match self.scope {
            Scope::Inner(_) => return None,
            Scope::Predicate => Expr::Variable(0),
            Scope::Document => Expr::Root,
            Scope::Variable(slot) => {
                let node = Expr::Variable(0);
                meanings.insert(
                    slot,
                    if self.atoms.contains(&slot) { Expr::Call(Function::Data, vec![node]) } else { node },
                );
                Expr::Root
            }
        };
        if self.lets.len() <= MAX_LETS {
            let mut lets: Vec<_> = self.lets.iter().collect();
            lets.sort_unstable_by_key(|(slot, _)| **slot);
            for (slot, value) in lets {
                let meaning = Rewriter::new(&meanings, 1, Expr::Root).rewrite(value);
                meanings.extend(meaning.filter(|(_, slots)| *slots == 1).map(|(meaning, _)| (*slot, meaning)));
            }
        }
        let (canonical, _) = Rewriter::new(&meanings, 1, context).rewrite(expr)?;
        self.cells_of(canonical)
    }

    fn query(&self) -> Query<'_> {
        self.builder.query(0)
    }

    /// Notes where a test against constants fails, or with `any_test` another comparison or boolean function.
    fn note_test(&mut self, test: ExprId, any_test: bool) -> Option<()> {
        self.note_faults(test).or_else(|| {
            let expr = self.query().expr(test);
            let is_test = match expr {
                Filter::Apply(function, _) => function.returns() == Returns::Boolean,
                _ => matches!(expr, Filter::General(..) | Filter::Value(..)),
            };
            (any_test && is_test && self.reader == Reader::Index).then(|| self.note_failure(expr))
        })
    }

    /// Notes where a test fails; `None` if it is none against constants.
    fn note_faults(&mut self, test: ExprId) -> Option<()> {
        match self.query().expr(test) {
            comparison @ (Filter::General(op, a, b) | Filter::Value(op, a, b)) => {
                let (value, constants) = match self.constants(b) {
                    Some(constants) => (a, constants),
                    None => (b, self.constants(a)?),
                };
                self.note_comparison(matches!(comparison, Filter::General(..)), op, value, constants)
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
                // Both fail only where their first argument does.
                let function = if function == Function::Search { Function::ContainsWords } else { function };
                let arguments: Vec<ExprId> = self.query().list(arguments).collect();
                let (text, sought) = arguments.split_first()?;
                let takes_many = matches!(function, Function::ContainsToken | Function::ContainsWords);
                if function == Function::Matches {
                    let flags = sought.get(1).map_or(Some(""), |flags| self.literal(*flags))?;
                    regex::check(self.literal(sought[0])?, flags).ok()?;
                } else if self.constants(sought[0]) != Some(ONE_STRING) {
                    // `contains(' a b ', concat(' ', code, ' '))` asks whether a text is among some.
                    let is_list = !takes_many && self.constants(*text)? == ONE_STRING;
                    return (is_list && self.note_texts(sought[0], false)).then_some(());
                }
                if !self.note_texts(*text, takes_many) {
                    let nothing = self.builder.string("");
                    let arguments = self.builder.list(&[*text, nothing]);
                    let function = if takes_many { function } else { Function::Contains };
                    self.note_failure(Filter::Apply(function, arguments));
                }
                Some(())
            }
            _ => None,
        }
    }

    fn note_comparison(&mut self, is_general: bool, op: CompareOp, value: ExprId, constants: Constants) -> Option<()> {
        if !is_general && !constants.is_single {
            return None;
        }
        if constants.kind == AtomicType::String && self.note_texts(value, is_general) {
            return Some(());
        }
        let any = self.any_of(constants.kind)?;
        // Some durations are equal or not, but have no order.
        let op = if matches!(op, CompareOp::Equal | CompareOp::NotEqual) { CompareOp::Equal } else { CompareOp::Less };
        if is_general && self.reader == Reader::Index {
            // As below, but columns can evaluate a loop over computed numbers. No other cells bind the variable 0.
            let item = self.builder.expr(Filter::Variable(0));
            let comparison = self.builder.expr(Filter::General(op, item, any));
            self.note_failure(Filter::Bind(Binder::For, 0, value, comparison));
        } else if is_general {
            // Item by item: one that compares so would hide the errors of the others.
            let item = self.builder.expr(Filter::ContextItem);
            let comparison = self.builder.expr(Filter::General(op, item, any));
            self.note_failure(Filter::Map(value, comparison));
        } else {
            self.note_failure(Filter::Value(op, value, any));
        }
        Some(())
    }

    fn note_failure(&mut self, expr: Filter) {
        let expr = self.builder.expr(expr);
        let fault = self.builder.expr(Filter::Fails(expr));
        self.faults.push(fault);
    }

    /// Notes where making a text of nodes fails, or texts if there may be `many`: where there are several nodes for one.
    /// Every engine and site can decide that, unlike a `Fails`. False, with nothing noted, for other expressions.
    fn note_texts(&mut self, value: ExprId, many: bool) -> bool {
        let query = self.query();
        let (mut open, mut singles) = (vec![(value, many)], Vec::new());
        while let Some((id, many)) = open.pop() {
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
                ) => open.extend(query.list(arguments).map(|argument| (argument, false))),
                _ if query.facts(id).kind() != Type::NodeSet || query.facts(id).can_fail() => return false,
                _ => singles.extend((!many).then_some(id)),
            }
        }
        singles.into_iter().for_each(|nodes| self.note_several(nodes));
        true
    }

    /// Some value of a type.
    fn any_of(&mut self, kind: AtomicType) -> Option<ExprId> {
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

    fn literal(&self, id: ExprId) -> Option<&str> {
        let Filter::StringConstant(slot) = self.query().expr(id) else { return None };
        if let Constant::String(text) = &self.builder.constants[slot as usize] { Some(text) } else { None }
    }

    /// What an expression gives, if it reads no document, never fails and gives values of one type.
    fn constants(&self, id: ExprId) -> Option<Constants> {
        let query = self.builder.query(id);
        if self.literal(id).is_some() {
            return Some(ONE_STRING);
        }
        if !query.facts(id).is_closed() {
            return None;
        }
        let is_now = |query: Query<'_>, id| query.call(id).is_some_and(Function::uses_now);
        let mut cells = Vec::new();
        let root = query.extract(&mut cells);
        let own = Query { cells: &cells, root };
        if (0..=root).any(|id| matches!(own.as_expr(id), Some(Filter::Path(..)))) {
            return None;
        }
        // The current time plus or minus a constant does not fail between two times at which it does not.
        let moments = match ((0..=root).filter(|id| is_now(own, *id)).count(), own.expr(root)) {
            (0, _) => &EXTREMES[..1],
            (1, _) if is_now(own, root) => &EXTREMES[..1],
            (1, Filter::Calculate(ArithmeticOp::Add | ArithmeticOp::Subtract, a, _)) if is_now(own, a) => &EXTREMES[..],
            _ => return None,
        };
        let program = Program { query: own, constants: &self.builder.constants, host: None, is_repeated: false };
        moments.iter().try_fold(None, |_, document| evaluated(program, document).map(Some))?
    }
}

fn has_variables(expr: &Expr) -> bool {
    let mut variables = BTreeSet::new();
    expr.add_variables(&mut variables);
    !variables.is_empty()
}

fn evaluated(program: Program<'_>, document: &Document) -> Option<Constants> {
    let symbols = DocumentSymbols::new(document, &Symbols::default());
    let values = Evaluator::new(document, &symbols, CONSTANT_COST).sequence(program, &Focus::node(0)).ok()?;
    let mut kinds = values.iter().map(|item| match item {
        Item::Atomic(value) if value.is_numeric() => Some(AtomicType::Integer),
        Item::Atomic(value) => Some(value.atomic_type()),
        _ => None,
    });
    let kind = kinds.next()??;
    kinds.all(|other| other == Some(kind)).then_some(Constants { kind, is_single: values.len() == 1 })
}
