//! Conditions that XPath 1.0 can not say, as they are: tests of a value against constants, which the index looks up.
//!
//! Where such a test fails depends on the value and on the type of the constants, not on the constants. So its fault is
//! one filter for all subscriptions that test that value.

use super::conditions::Need;
use super::{MAX_CELLS, Scope, Translator};
use crate::document::{Document, Limits, parse_str};
use crate::library::{ArithmeticOp, AtomicType, Item, regex};
use crate::transform::evaluate::is_condition;
use crate::transform::plan::rewrite::{Meanings, Rewriter};
use crate::xpath::ast::{CompareOp, Constant, Expr as Filter, ExprId, Function, NumberType, Query, Type};
use crate::xpath::evaluate::{Evaluator, Focus, Program};
use crate::xpath::symbols::{DocumentSymbols, Symbols};
use crate::xquery::ast::Expr;
use crate::xquery::lower::Lowering;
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

impl Translator<'_, '_> {
    /// What a test against constants asks for; notes where it fails. `None` for any other condition.
    pub(super) fn lowered(&mut self, condition: &Expr) -> Option<Need> {
        self.lowerings = self.lowerings.checked_sub(1)?;
        let before = (self.builder.cells.len(), self.builder.constants.len(), self.faults.len());
        let filter = self.lower(condition).filter(|test| self.note_faults(*test).is_some());
        if filter.is_none() || self.builder.cells.len() > MAX_CELLS {
            self.builder.cells.truncate(before.0);
            self.builder.constants.truncate(before.1);
            self.faults.truncate(before.2);
            return None;
        }
        Some(Need { filter, is_exact: false, is_clear: true })
    }

    /// The cells of a condition, with the node that it is about as their context.
    fn lower(&mut self, condition: &Expr) -> Option<ExprId> {
        let mut meanings = Meanings::default();
        let context = match self.scope {
            Scope::Inner(_) => return None,
            Scope::Predicate if !is_condition(condition) => return None,
            Scope::Predicate => Expr::Variable(0),
            Scope::Document => Expr::Root,
            Scope::Variable(slot) => {
                meanings.insert(slot, Expr::Variable(0));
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
        let (canonical, _) = Rewriter::new(&meanings, 1, context).rewrite(condition)?;
        let mut lowering = Lowering::new(&mut self.builder, self.symbols);
        lowering.context_variable = Some(0);
        let root = lowering.expr(&canonical);
        let has_cells = lowering.hosted.is_empty();
        (has_cells && !self.query().facts(root).has_variables()).then_some(root)
    }

    fn query(&self) -> Query<'_> {
        self.builder.query(0)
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
                | Function::ContainsWords
                | Function::EndsWith
                | Function::Matches
                | Function::StartsWith),
                arguments,
            ) => {
                let arguments: Vec<ExprId> = self.query().list(arguments).collect();
                let (text, sought) = arguments.split_first()?;
                if function == Function::Matches {
                    let flags = sought.get(1).map_or(Some(""), |flags| self.literal(*flags))?;
                    regex::check(self.literal(sought[0])?, flags).ok()?;
                } else if self.constants(sought[0])? != ONE_STRING {
                    return None;
                }
                let takes_many = function == Function::ContainsWords;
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
        if is_general {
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
