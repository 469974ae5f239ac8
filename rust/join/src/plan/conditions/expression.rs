//! A condition as an XPath expression over constants, in which each reference has become the value that is read of it.
//!
//! XPath converts a node-set by where it stands, so that place decides what tuples keep: the first string-value, a
//! count, or all string-values where a comparison asks whether any node passes. An operand in `xpath3` gets the
//! values of its references as variables (`xpath3`).

mod conversions;
mod xpath3;

pub(crate) use conversions::{Conversion, Expected};

use super::typed::TypedTest;
use crate::plan::whole::{whole_items, whole_texts};
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use sardonyx_query::eval::{Evaluator, NodeRef, Value};
use sardonyx_query::ir::cells::{Cell, Constant, ConstantRef, Expr, ExprId, Function, Query, QueryBuilder, Type};
use sardonyx_query::ir::display::query_text;
use sardonyx_query::ir::symbols::{SymbolTable, Symbols, parts};
use sardonyx_query::library::xpath1_number::to_number;
use sardonyx_query::library::{Item, Outcome, Sequence};
use sardonyx_query::syntax::xpath::parser::{Parser, QueryLimits, StaticContext};
use sardonyx_query::syntax::xscl::ast;
use sardonyx_query::syntax::xscl::ast::{NodeAt, Reference};
use sardonyx_query::syntax::xscl::typed::reference_at;
use smallvec::SmallVec;
use std::sync::Arc;

/// So many bytes of a variable's values are read for what a unit of the budget costs.
const BOUND_BYTES: usize = 2;

/// What a condition needs of a node: the value of an XPath expression there.
#[derive(Debug)]
pub(crate) struct Need {
    pub(crate) at: NodeAt,
    pub(crate) path: String,
    /// How the condition's text calls it.
    pub(crate) text: String,
    pub(crate) is_number: bool,
    /// Whether its whole value is [typed](crate::plan::whole::typed_text).
    pub(crate) is_typed: bool,
}

/// The reference that an input is read from.
#[derive(Debug, PartialEq, Eq)]
struct Origin {
    variable: NodeAt,
    path: Box<str>,
}

/// A slot of the constants that takes the value of an input.
#[derive(Clone, Copy, Debug)]
struct Filled {
    slot: u32,
    input: usize,
}

/// A variable that takes the items of an input.
#[derive(Clone, Copy, Debug)]
struct Bound {
    slot: u32,
    input: usize,
    is_typed: bool,
}

/// A comparison that holds if it does for any nodes of its node-sets.
#[derive(Debug)]
struct Existential {
    comparison: ExprId,
    /// One or two node-sets; their slots take one string-value after the other.
    sets: SmallVec<[Filled; 2]>,
    /// The slot that gets 1 or 0.
    result: u32,
}

/// The expression of a condition.
#[derive(Debug)]
pub(crate) struct Expression {
    cells: Box<[Cell]>,
    root: ExprId,
    /// The literals, then a blank of the right type for each slot that is filled in.
    constants: Box<[Constant]>,
    literals: usize,
    scalars: Box<[Filled]>,
    /// Inner comparisons come first.
    existentials: Box<[Existential]>,
    variables: Box<[Bound]>,
    /// One for each input.
    origins: Box<[Origin]>,
    /// The conjuncts in `xpath3` that have a searched constant.
    pub(super) typed_tests: Box<[TypedTest]>,
    /// These constants, until the condition takes them.
    pub(super) millionths: Vec<i64>,
}

impl Expression {
    /// The expression of a parsed condition, and what its inputs are.
    pub(crate) fn new(condition: &ast::Condition) -> (Expression, Vec<Need>) {
        let (mut parser, mut symbols) = (Parser::for_joins(), Symbols::default());
        let context = StaticContext { limits: QueryLimits::STORED, ..StaticContext::default() };
        let parsed = parser.parse(&condition.expression, &context, &mut symbols).expect("a condition that was checked");
        let mut lowering = Lowering {
            query: parsed.query(),
            symbols: &symbols,
            references: &condition.references,
            builder: QueryBuilder { cells: Vec::new(), constants: parsed.constants().to_vec() },
            needs: Vec::new(),
            origins: Vec::new(),
            inputs: HashMap::default(),
            scalars: Vec::new(),
            existentials: Vec::new(),
            variables: Vec::new(),
            next_variable: 0,
            own_variables: 2 * parsed.cells().len() as u32,
            typed_tests: Vec::new(),
            millionths: Vec::new(),
        };
        let root = lowering.conjuncts(parsed.root);
        let expression = Expression {
            cells: lowering.builder.cells.into(),
            root,
            constants: lowering.builder.constants.into(),
            literals: parsed.constants().len(),
            scalars: lowering.scalars.into(),
            existentials: lowering.existentials.into(),
            variables: lowering.variables.into(),
            origins: lowering.origins.into(),
            typed_tests: lowering.typed_tests.into(),
            millionths: lowering.millionths,
        };
        (expression, lowering.needs)
    }

    pub(super) fn cells(&self) -> &[Cell] {
        &self.cells
    }

    pub(super) fn query(&self) -> Query<'_> {
        Query { cells: &self.cells, root: self.root }
    }

    /// How many literals it has.
    pub(super) fn literals(&self) -> usize {
        self.literals
    }

    /// The slot and value of a subexpression that is a literal.
    pub(super) fn literal(&self, id: ExprId) -> Option<(u32, &Constant)> {
        let slot = self.cells[id as usize].slot().filter(|slot| (*slot as usize) < self.literals)?;
        Some((slot, &self.constants[slot as usize]))
    }

    /// The input that fills a slot, and whether only its first text does.
    pub(super) fn input_at(&self, slot: u32) -> Option<(usize, bool)> {
        let sets = self.existentials.iter().flat_map(|existential| &existential.sets).map(|filled| (filled, false));
        let mut all = self.scalars.iter().map(|filled| (filled, true)).chain(sets);
        all.find(|(filled, _)| filled.slot == slot).map(|(filled, is_scalar)| (filled.input, is_scalar))
    }

    /// The input whose untyped values a variable takes.
    pub(super) fn untyped_input(&self, slot: u32) -> Option<usize> {
        self.variables.iter().find(|own| own.slot == slot && !own.is_typed).map(|own| own.input)
    }

    /// The comparison of node-sets whose result fills a slot.
    pub(super) fn existential_at(&self, slot: u32) -> Option<ExprId> {
        self.existentials.iter().find(|own| own.result == slot).map(|own| own.comparison)
    }

    /// Takes a literal out, and leaves the name of its type, which differs from every literal in [`Self::text`].
    pub(super) fn take_literal(&mut self, slot: u32) -> Constant {
        let literal = &mut self.constants[slot as usize];
        let name = if matches!(literal, Constant::Number(_)) { "\0number" } else { "\0string" };
        std::mem::replace(literal, Constant::String(name.into()))
    }

    /// The operands of its outermost `and`, left to right.
    pub(super) fn conjuncts(&self) -> Vec<ExprId> {
        let (mut conjuncts, mut open) = (Vec::new(), vec![self.root]);
        while let Some(id) = open.pop() {
            match self.query().expr(id) {
                Expr::And(a, b) => open.extend([b, a]),
                _ => conjuncts.push(id),
            }
        }
        conjuncts
    }

    /// Its canonical text. What is filled in shows as a string that begins with a character that no literal has.
    pub(super) fn text(&self) -> String {
        let sets = self.existentials.iter().flat_map(|existential| &existential.sets);
        let inputs = self.scalars.iter().chain(sets).map(|filled| (filled.slot, format!("\0input {}", filled.input)));
        let results = self.existentials.iter().zip(0..).map(|(own, number)| (own.result, format!("\0any {number}")));
        let names: Vec<(u32, String)> = inputs.chain(results).collect();
        let mut constants: Vec<ConstantRef<'_>> = self.constants.iter().map(Constant::as_ref).collect();
        names.iter().for_each(|(slot, name)| constants[*slot as usize] = ConstantRef::String(name));
        let roots = self.existentials.iter().map(|existential| existential.comparison).chain([self.root]);
        let texts = roots.map(|root| query_text(Query { root, ..self.query() }, &constants, &Symbols::default(), None));
        let variables = self.variables.iter().map(|own| format!("${} is input {}", own.slot, own.input));
        texts.chain(variables).chain(self.typed_tests.iter().map(TypedTest::text)).collect::<Vec<_>>().join("; ")
    }

    /// Begins to evaluate it where its inputs have these whole values. All evaluations take what they cost from what is
    /// `left`, and give None if that is not enough.
    pub(super) fn run<'r>(&'r self, values: &[&'r str], left: &'r mut u64) -> Option<Run<'r>> {
        let constants = self.constants.iter().map(Constant::as_ref).collect();
        let mut run =
            Run { query: self.query(), constants, evaluator: Evaluator::without_document(0), left, error: None };
        run.evaluator.quote_values();
        for Filled { slot, input } in &self.scalars {
            let text = whole_texts(values[*input]).next().unwrap_or_default();
            let constant = &mut run.constants[*slot as usize];
            *constant = match constant {
                ConstantRef::Number(_) => ConstantRef::Number(text.parse().unwrap_or(f64::NAN)),
                ConstantRef::String(_) => ConstantRef::String(text),
            };
        }
        for Bound { slot, input, is_typed } in self.variables.iter().copied() {
            let rest = run.left.checked_sub(1 + (values[input].len() / BOUND_BYTES) as u64);
            *run.left = rest.unwrap_or(0);
            rest.map(|_| run.bind(slot, whole_items(values[input], is_typed)))?;
        }
        for Existential { comparison, sets, result } in &self.existentials {
            let holds = run.any(*comparison, sets, values)?;
            run.constants[*result as usize] = ConstantRef::Number(f64::from(holds));
        }
        Some(run)
    }
}

/// An expression whose inputs are filled in.
pub(super) struct Run<'r> {
    query: Query<'r>,
    constants: SmallVec<[ConstantRef<'r>; 8]>,
    evaluator: Evaluator<'r>,
    left: &'r mut u64,
    /// The message of the first dynamic error since this was last taken.
    pub(super) error: Option<Arc<str>>,
}

impl<'r> Run<'r> {
    fn value(&mut self, expr: ExprId) -> Option<Value> {
        self.evaluator.allow(*self.left);
        let value = self.evaluator.evaluate_expr(self.query, expr, &self.constants, NodeRef::ROOT, 1, 1);
        self.paid(value.ok())
    }

    /// The value of the last evaluation, once its cost is paid.
    fn paid<T>(&mut self, value: Option<T>) -> Option<T> {
        if let Some(error) = self.evaluator.ignored_error() {
            self.error.get_or_insert_with(|| error.message.as_str().into());
        }
        let rest = self.left.checked_sub(self.evaluator.cost()).filter(|_| value.is_some());
        *self.left = rest.unwrap_or(0);
        rest.and(value)
    }

    /// The items of a subexpression; the inner None if it ends in a dynamic error.
    pub(super) fn items(&mut self, expr: ExprId) -> Option<Option<Sequence<'r>>> {
        self.evaluator.allow(*self.left);
        let items = self.evaluator.items_at(self.query, expr, &self.constants, &Item::Node(0));
        self.paid(items.ok())
    }

    pub(super) fn bind(&mut self, slot: u32, value: Outcome<Sequence<'r>>) {
        self.evaluator.bind(slot, value);
    }

    pub(super) fn truth(&mut self, expr: ExprId) -> Option<bool> {
        Some(match self.value(expr)? {
            Value::Boolean(holds) => holds,
            Value::Number(number) => number != 0.0 && !number.is_nan(),
            Value::String(text) => !text.is_empty(),
            Value::Nodes(_) => false,
        })
    }

    pub(super) fn number(&mut self, expr: ExprId) -> Option<f64> {
        Some(match self.value(expr)? {
            Value::Boolean(holds) => f64::from(holds),
            Value::Number(number) => number,
            Value::String(text) => to_number(&text),
            Value::Nodes(_) => f64::NAN,
        })
    }

    pub(super) fn string(&mut self, expr: ExprId) -> Option<String> {
        Some(self.value(expr)?.to_text().unwrap_or_default())
    }

    /// Whether a comparison holds for any string-values of its node-sets.
    fn any(&mut self, comparison: ExprId, sets: &[Filled], values: &[&'r str]) -> Option<bool> {
        let Some((set, rest)) = sets.split_first() else { return self.truth(comparison) };
        for text in whole_texts(values[set.input]) {
            self.constants[set.slot as usize] = ConstantRef::String(text);
            if self.any(comparison, rest, values)? {
                return Some(true);
            }
        }
        Some(false)
    }
}

/// Copies a parsed condition, with constants in place of its references.
struct Lowering<'l> {
    query: Query<'l>,
    symbols: &'l Symbols,
    references: &'l [Reference],
    builder: QueryBuilder,
    needs: Vec<Need>,
    origins: Vec<Origin>,
    /// The places among `needs`, by node and path.
    inputs: HashMap<(NodeAt, String), usize, FixedState>,
    scalars: Vec<Filled>,
    existentials: Vec<Existential>,
    variables: Vec<Bound>,
    /// The slot of the next variable that is bound from outside.
    next_variable: u32,
    /// The first slot for the variables that the condition binds itself. Inner variables need the greater slots.
    own_variables: u32,
    typed_tests: Vec<TypedTest>,
    millionths: Vec<i64>,
}

impl<'l> Lowering<'l> {
    /// The reference that a subexpression is, if it is one.
    fn reference(&self, id: ExprId) -> Option<&'l Reference> {
        let symbol = reference_at(self.query, id)?;
        let number: usize = parts(self.symbols.resolve(symbol)).1.strip_prefix(Reference::PREFIX)?.parse().ok()?;
        self.references.get(number)
    }

    /// A constant that takes the value of a function of a reference, or else the reference's string-values.
    fn input(&mut self, reference: &Reference, function: Option<Function>) -> (ExprId, Filled) {
        let called = |argument: &str| match function {
            Some(function) => format!("{}({argument})", function.name()),
            None => argument.to_owned(),
        };
        self.called(reference, called, matches!(function, Some(Function::Count | Function::Sum)))
    }

    /// A constant that takes the value of an expression around a reference.
    fn called(&mut self, reference: &Reference, called: impl Fn(&str) -> String, is_number: bool) -> (ExprId, Filled) {
        let (path, text) = (called(&reference.path), called(&reference.text));
        let input = self.need(reference, Need { at: reference.at, path, text, is_number, is_typed: false });
        let slot = self.builder.constants.len() as u32;
        (if is_number { self.builder.number(0.0) } else { self.builder.string("") }, Filled { slot, input })
    }

    /// The place of a need among the inputs.
    fn need(&mut self, reference: &Reference, need: Need) -> usize {
        *self.inputs.entry((need.at, need.path.clone())).or_insert_with(|| {
            self.needs.push(need);
            self.origins.push(Origin { variable: reference.variable, path: reference.path.clone() });
            self.needs.len() - 1
        })
    }

    /// The whole condition, whose conjuncts may have searched constants.
    fn conjuncts(&mut self, id: ExprId) -> ExprId {
        if let Expr::And(a, b) = self.query.expr(id) {
            let both = Expr::And(self.conjuncts(a), self.conjuncts(b));
            return self.builder.expr(both);
        }
        self.typed_test(id).unwrap_or_else(|| self.truth(id))
    }

    fn scalar(&mut self, reference: &Reference, function: Option<Function>) -> ExprId {
        let (constant, filled) = self.input(reference, function);
        self.scalars.push(filled);
        constant
    }

    /// A search reads the markup in its nodes, which tuples do not keep: it is decided when their document arrives.
    fn search(&mut self, reference: &Reference, literals: &[ExprId]) -> ExprId {
        let constants: Vec<ConstantRef<'_>> = self.builder.constants.iter().map(Constant::as_ref).collect();
        let text = |root: &ExprId| query_text(Query { root: *root, ..self.query }, &constants, self.symbols, None);
        let search = literals.iter().map(text).collect::<Vec<_>>().join(", ");
        let (found, filled) = self.called(reference, |nodes| format!("number(sx:search({nodes}, {search}))"), true);
        self.scalars.push(filled);
        self.call(Function::Boolean, &[found])
    }

    fn call(&mut self, function: Function, arguments: &[ExprId]) -> ExprId {
        let list = self.builder.list(arguments);
        self.builder.expr(Expr::Call(function, list))
    }

    /// A subexpression where a truth value is expected.
    fn truth(&mut self, id: ExprId) -> ExprId {
        if xpath3::is_xpath3(self.query.expr(id)) {
            return self.typed_truth(id);
        }
        let Some(reference) = self.reference(id) else { return self.value(id) };
        let count = self.scalar(reference, Some(Function::Count));
        self.call(Function::Boolean, &[count])
    }

    /// A subexpression where a node-set stands for its first node.
    fn value(&mut self, id: ExprId) -> ExprId {
        if xpath3::is_xpath3(self.query.expr(id)) {
            return self.typed(id);
        }
        if let Some(reference) = self.reference(id) {
            return self.scalar(reference, (!reference.is_variable()).then_some(Function::String));
        }
        let expr = match self.query.expr(id) {
            Expr::Or(a, b) => Expr::Or(self.truth(a), self.truth(b)),
            Expr::And(a, b) => Expr::And(self.truth(a), self.truth(b)),
            Expr::Arithmetic(op, a, b) => Expr::Arithmetic(op, self.value(a), self.value(b)),
            Expr::Negate(a) => Expr::Negate(self.value(a)),
            Expr::Compare(op, a, b) if [a, b].iter().any(|side| self.query.facts(*side).kind() == Type::Boolean) => {
                Expr::Compare(op, self.truth(a), self.truth(b))
            }
            Expr::Compare(op, a, b) => {
                let mut sets = SmallVec::new();
                let comparison = Expr::Compare(op, self.member(a, &mut sets), self.member(b, &mut sets));
                let comparison = self.builder.expr(comparison);
                return self.existential(comparison, sets);
            }
            Expr::Call(function, arguments) => {
                let arguments: Vec<ExprId> = self.query.list(arguments).collect();
                return self.function(function, &arguments);
            }
            literal => literal,
        };
        self.builder.expr(expr)
    }

    fn function(&mut self, function: Function, arguments: &[ExprId]) -> ExprId {
        use Function::{Boolean, ContainsWords, Count, Exists, LocalName, Name, NamespaceUri, Not, Search, Sum};
        match (function, arguments.first().and_then(|first| self.reference(*first))) {
            (Count | Sum | Name | LocalName | NamespaceUri, Some(reference)) => self.scalar(reference, Some(function)),
            (Search, Some(reference)) => self.search(reference, &arguments[1..]),
            (Exists, _) => self.truth(arguments[0]),
            (Boolean | Not, _) => {
                let argument = self.truth(arguments[0]);
                self.call(function, &[argument])
            }
            (ContainsWords, _) => {
                let mut sets = SmallVec::new();
                let arguments = [self.member(arguments[0], &mut sets), self.value(arguments[1])];
                let comparison = self.call(function, &arguments);
                self.existential(comparison, sets)
            }
            _ => {
                let arguments: Vec<ExprId> = arguments.iter().map(|argument| self.value(*argument)).collect();
                self.call(function, &arguments)
            }
        }
    }

    /// A subexpression where a node-set stands for any of its nodes; it is added to `sets` then.
    fn member(&mut self, id: ExprId, sets: &mut SmallVec<[Filled; 2]>) -> ExprId {
        let Some(reference) = self.reference(id).filter(|own| !own.is_variable()) else { return self.value(id) };
        let (constant, filled) = self.input(reference, None);
        sets.push(filled);
        constant
    }

    /// Whether a comparison holds for any members of its node-sets.
    fn existential(&mut self, comparison: ExprId, sets: SmallVec<[Filled; 2]>) -> ExprId {
        if sets.is_empty() {
            return comparison;
        }
        self.existentials.push(Existential { comparison, sets, result: self.builder.constants.len() as u32 });
        let result = self.builder.number(0.0);
        self.call(Function::Boolean, &[result])
    }
}
