//! A `WHERE` condition as an expression that can be evaluated without the documents.
//!
//! By the time a pair is found, the earlier document is gone. So each *reference* to its nodes, such as `x/price`, is
//! replaced by an *input*: a value that extraction computes and the tuple stores verbatim. The expression keeps a
//! placeholder for each input, which `start_evaluation` fills in for each pair.
//!
//! As in the crate `query`, an expression is an array of *cells*, and a *slot* is the position of a constant or a
//! variable.

mod conversions;
mod lowering;
mod source;
mod symmetry;
mod xpath3;

pub(crate) use conversions::{Conversion, ExpectedTexts};
pub(super) use source::TermSource;

use crate::plan::conditions::typed_comparisons::TypedComparison;
use crate::plan::patterns::verbatim::{verbatim_items, verbatim_texts};
use sardonyx_index::cache_lines::prefetch;

use sardonyx_query::eval::{Evaluator, NodeRef, Value};
use sardonyx_query::ir::cells::{Cell, Constant, ConstantRef, Expr, ExprId, Query};
use sardonyx_query::ir::display::query_text;
use sardonyx_query::ir::symbols::Symbols;
use sardonyx_query::library::xpath1_number::to_number;
use sardonyx_query::library::{Item, Outcome, Sequence};

use sardonyx_query::syntax::xscl::ast::NodeAt;
use smallvec::SmallVec;
use std::sync::Arc;

const VARIABLE_BYTES_PER_UNIT: usize = 2;

/// Tells extraction how to compute an input: evaluate the XPath `path` at the pattern node `at`.
#[derive(Clone, Debug)]
pub(crate) struct InputSpec {
    pub(crate) at: NodeAt,
    pub(crate) path: String,
    /// The input as the user wrote it, for explanations.
    pub(crate) text: String,
    pub(crate) is_number: bool,
    /// Whether the stored value keeps its XPath 3.1 types.
    pub(crate) is_typed: bool,
}

/// The reference that an input is read from.
#[derive(Debug, PartialEq, Eq)]
struct InputOrigin {
    variable: NodeAt,
    path: Box<str>,
}

/// A constant that is a placeholder for an input.
#[derive(Clone, Copy, Debug)]
struct InputSlot {
    slot: u32,
    input: usize,
}

/// An XPath 3.1 variable that is bound to the items of an input.
#[derive(Clone, Copy, Debug)]
struct InputVariable {
    slot: u32,
    input: usize,
    is_typed: bool,
}

/// An XPath 1.0 comparison of node-sets, which holds if it holds for any of their nodes.
#[derive(Debug)]
struct Existential {
    comparison: ExprId,
    /// One or two node-sets. Their slots take each stored string-value in turn.
    sets: SmallVec<InputSlot, 2>,
    /// The slot that receives the outcome, as 1 or 0.
    result: u32,
}

/// A lowered `WHERE` condition. `Condition::new` takes out its indexed constants, and after that it is immutable.
#[derive(Debug)]
pub(crate) struct Expression {
    cells: Box<[Cell]>,
    root: ExprId,
    /// The literals, followed by a value of the right type for each placeholder.
    constants: Box<[Constant]>,
    literal_count: usize,
    /// The placeholders that take only the first text of their input.
    scalars: Box<[InputSlot]>,
    /// Inner comparisons come first.
    existentials: Box<[Existential]>,
    variables: Box<[InputVariable]>,
    /// The origin of each input.
    origins: Box<[InputOrigin]>,
    pub(super) typed_comparisons: Box<[TypedComparison]>,
    /// The constant of each typed comparison, until `Condition::new` takes them.
    pub(super) millionths: Vec<i64>,
}

impl Expression {
    /// Starts loading the lists that an evaluation reads.
    pub(super) fn prefetch(&self) {
        prefetch(&*self.cells);
        prefetch(&*self.constants);
        prefetch(&*self.scalars);
        prefetch(&*self.existentials);
        prefetch(&*self.variables);
    }

    pub(super) fn cells(&self) -> &[Cell] {
        &self.cells
    }

    pub(super) fn query(&self) -> Query<'_> {
        Query { cells: &self.cells, root: self.root }
    }

    /// The number of literals in the cells. It excludes the constants of typed comparisons, which have become variables.
    pub(super) fn literal_count(&self) -> usize {
        (0..self.cells.len() as ExprId).filter(|id| self.literal(*id).is_some()).count()
    }

    /// Returns the positions of the inputs that a subexpression reads, sorted.
    pub(super) fn inputs_below(&self, root: ExprId) -> Vec<usize> {
        let (mut cells, mut inputs) = (Vec::new(), Vec::new());
        let root = Query { root, ..self.query() }.extract(&mut cells);
        for expr in (0..=root).filter_map(|id| Query { cells: &cells, root }.as_expr(id)) {
            match expr {
                Expr::Variable(slot) => inputs.extend(self.variable_input(slot)),
                Expr::NumberConstant(slot) | Expr::StringConstant(slot) => {
                    inputs.extend(self.input_at(slot));
                    inputs.extend(self.existential_at(slot).into_iter().flat_map(|id| self.inputs_below(id)));
                }
                _ => {}
            }
        }
        inputs.sort_unstable();
        inputs.dedup();
        inputs
    }

    /// The slot and value of a subexpression that is a literal.
    pub(super) fn literal(&self, id: ExprId) -> Option<(u32, &Constant)> {
        let slot = self.cells[id as usize].slot().filter(|slot| (*slot as usize) < self.literal_count)?;
        Some((slot, &self.constants[slot as usize]))
    }

    /// Returns the input that fills the slot of a constant.
    pub(super) fn input_at(&self, slot: u32) -> Option<usize> {
        let sets = self.existentials.iter().flat_map(|existential| &existential.sets);
        self.scalars.iter().chain(sets).find(|input_slot| input_slot.slot == slot).map(|input_slot| input_slot.input)
    }

    /// Returns the input whose values a variable takes.
    pub(super) fn variable_input(&self, slot: u32) -> Option<usize> {
        self.variables.iter().find(|variable| variable.slot == slot).map(|variable| variable.input)
    }

    /// The comparison of node-sets whose result fills a slot.
    pub(super) fn existential_at(&self, slot: u32) -> Option<ExprId> {
        self.existentials
            .iter()
            .find(|existential| existential.result == slot)
            .map(|existential| existential.comparison)
    }

    /// Removes a literal and returns it. A marker of its type remains, which differs from every literal in
    /// [`Self::text`].
    pub(super) fn take_literal(&mut self, slot: u32) -> Constant {
        let literal = &mut self.constants[slot as usize];
        let name = if matches!(literal, Constant::Number(_)) { "\0number" } else { "\0string" };
        std::mem::replace(literal, Constant::String(name.into()))
    }

    /// Returns the operands of the outermost `and`, from left to right.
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

    /// Returns the canonical text, which is part of stable names. Placeholders start with NUL, which no literal
    /// contains.
    pub(super) fn text(&self) -> String {
        let sets = self.existentials.iter().flat_map(|existential| &existential.sets);
        let inputs = self
            .scalars
            .iter()
            .chain(sets)
            .map(|input_slot| (input_slot.slot, format!("\0input {}", input_slot.input)));
        let results = self
            .existentials
            .iter()
            .zip(0..)
            .map(|(existential, number)| (existential.result, format!("\0any {number}")));
        let names: Vec<(u32, String)> = inputs.chain(results).collect();
        let mut constants: Vec<ConstantRef<'_>> = self.constants.iter().map(Constant::as_ref).collect();
        names.iter().for_each(|(slot, name)| constants[*slot as usize] = ConstantRef::String(name));
        let roots = self.existentials.iter().map(|existential| existential.comparison).chain([self.root]);
        let texts = roots.map(|root| query_text(Query { root, ..self.query() }, &constants, &Symbols::default(), None));
        let variables = self.variables.iter().map(|variable| format!("${} is input {}", variable.slot, variable.input));
        texts
            .chain(variables)
            .chain(self.typed_comparisons.iter().map(TypedComparison::text))
            .collect::<Vec<_>>()
            .join("; ")
    }

    /// Fills in the verbatim `values` of the inputs, and decides the existential comparisons. Returns `None` if that
    /// costs more than `remaining`.
    pub(super) fn start_evaluation<'r>(&'r self, values: &[&'r str], remaining: &'r mut u64) -> Option<Evaluation<'r>> {
        let constants = self.constants.iter().map(Constant::as_ref).collect();
        let mut evaluation = Evaluation {
            query: self.query(),
            constants,
            evaluator: Evaluator::without_document(0),
            remaining,
            error: None,
            unknown: Vec::new(),
        };
        evaluation.evaluator.quote_values();
        evaluation.evaluator.order_times();
        for InputSlot { slot, input } in &self.scalars {
            let text = verbatim_texts(values[*input]).next().unwrap_or_default();
            let constant = &mut evaluation.constants[*slot as usize];
            *constant = match constant {
                ConstantRef::Number(_) => ConstantRef::Number(text.parse().unwrap_or(f64::NAN)),
                ConstantRef::String(_) => ConstantRef::String(text),
            };
        }
        for InputVariable { slot, input, is_typed } in self.variables.iter().copied() {
            let rest = evaluation.remaining.checked_sub(1 + (values[input].len() / VARIABLE_BYTES_PER_UNIT) as u64);
            *evaluation.remaining = rest.unwrap_or(0);
            rest.map(|_| evaluation.bind(slot, verbatim_items(values[input], is_typed)))?;
        }
        for Existential { comparison, sets, result } in &self.existentials {
            let holds = evaluation.holds_for_any(*comparison, sets, values)?;
            evaluation.constants[*result as usize] = ConstantRef::Number(f64::from(holds));
            if let Some(error) = evaluation.error.take().filter(|_| !holds) {
                evaluation.unknown.push((*result, error));
            }
        }
        Some(evaluation)
    }
}

/// An expression with the inputs of one pair filled in. Its methods subtract their cost from `remaining`, and return
/// `None` if that runs out.
pub(super) struct Evaluation<'r> {
    query: Query<'r>,
    constants: SmallVec<ConstantRef<'r>, 8>,
    evaluator: Evaluator<'r>,
    remaining: &'r mut u64,
    /// The first dynamic error since the caller last took this field.
    pub(super) error: Option<Arc<str>>,
    /// The slots of the existential comparisons that an error has left unknown, each with that error.
    unknown: Vec<(u32, Arc<str>)>,
}

impl<'r> Evaluation<'r> {
    /// Whether every existential comparison is true or false.
    pub(super) fn is_decided(&self) -> bool {
        self.unknown.is_empty()
    }

    /// If the value depends on an unknown existential comparison, it is NaN, and `error` says why.
    fn value(&mut self, expr: ExprId) -> Option<Value> {
        let Some((slot, error)) = self.unknown.pop() else { return self.known_value(expr) };
        self.constants[slot as usize] = ConstantRef::Number(1.0);
        let if_true = self.value(expr)?;
        self.constants[slot as usize] = ConstantRef::Number(0.0);
        let if_false = self.value(expr)?;
        let is_known = if_true.to_text() == if_false.to_text();
        if !is_known {
            self.error.get_or_insert_with(|| error.clone());
        }
        self.unknown.push((slot, error));
        Some(if is_known { if_true } else { Value::Number(f64::NAN) })
    }

    fn known_value(&mut self, expr: ExprId) -> Option<Value> {
        self.evaluator.allow(*self.remaining);
        let value = self.evaluator.evaluate_expr(self.query, expr, &self.constants, NodeRef::ROOT, 1, 1);
        self.pay_for(value.ok())
    }

    /// Charges the last evaluation and records its error. Returns `value` if the budget was sufficient.
    fn pay_for<T>(&mut self, value: Option<T>) -> Option<T> {
        if let Some(error) = self.evaluator.ignored_error() {
            self.error.get_or_insert_with(|| error.message.as_str().into());
        }
        let rest = self.remaining.checked_sub(self.evaluator.cost()).filter(|_| value.is_some());
        *self.remaining = rest.unwrap_or(0);
        rest.and(value)
    }

    /// Evaluates a subexpression to a sequence. `Some(None)` means a dynamic error.
    pub(super) fn items(&mut self, expr: ExprId) -> Option<Option<Sequence<'r>>> {
        self.evaluator.allow(*self.remaining);
        let items = self.evaluator.items_at(self.query, expr, &self.constants, &Item::Node(0));
        self.pay_for(items.ok())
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
    fn holds_for_any(&mut self, comparison: ExprId, sets: &[InputSlot], values: &[&'r str]) -> Option<bool> {
        let Some((set, rest)) = sets.split_first() else { return self.truth(comparison) };
        for text in verbatim_texts(values[set.input]) {
            self.constants[set.slot as usize] = ConstantRef::String(text);
            if self.holds_for_any(comparison, rest, values)? {
                return Some(true);
            }
        }
        Some(false)
    }
}
