//! Partial evaluation: the expression of a signature, specialised to one document, is a [`Formula`] over its columns.
//!
//! The exact evaluator computes each uniform part once for each node. A condition becomes two formulas, for where it is
//! true and for where it is false; the rows in neither are those for which a dynamic error makes it unknown. Each case
//! here mirrors one in [`sardonyx_query::eval`].

mod aggregates;
mod calls;
mod comparisons;
mod failures;
mod numbers;
mod paths;
mod times;
mod values;
mod windows;

pub(super) use windows::Window;

use super::formula::{ALWAYS, Condition, Conditions, Formula, NEVER, OPAQUE, Source, Term};
use crate::table::{Class, Column, Constants, Measure, Mode, Part, Table};
use sardonyx_document::Document;
use sardonyx_query::eval::{EvaluateError, Evaluator, Focus};
use sardonyx_query::ir::cells::{Binder, CompareOp, ConstantRef, Expr, Function, PathStart, Query, Type};
use sardonyx_query::library::{self, Atomic, Environment, Failure, Item, Meter, Outcome, Sequence, effective_boolean};
use smallvec::SmallVec;
use std::ops::Range;
use values::{Operand, Values};

/// What specialising one part costs, in units of the budget.
const PART_COST: u64 = 2;

/// Why a part has no formula.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stop {
    /// The nearest condition around it is [`OPAQUE`].
    Opaque,
    /// The cost limit or an overflow ends the whole attempt; evaluating row by row then reports it.
    Abandoned,
}

type Specialised<T> = Result<T, Stop>;

impl From<EvaluateError> for Stop {
    fn from(_: EvaluateError) -> Stop {
        Stop::Abandoned
    }
}

/// The result of an operation of the library; none for a dynamic error.
fn lenient<T>(outcome: Outcome<T>) -> Specialised<Option<T>> {
    match outcome {
        Ok(value) => Ok(Some(value)),
        Err(failure @ Failure::Dynamic(_)) if failure.as_overflow().is_none() => Ok(None),
        Err(_) => Err(Stop::Abandoned),
    }
}

/// The context item, and its position and size for each row.
#[derive(Clone, Debug)]
struct Context<'d> {
    item: Item<'d>,
    position: Term,
    size: Term,
}

impl<'d> Context<'d> {
    /// For parts that do not read position and size.
    fn of(item: Item<'d>) -> Context<'d> {
        Context { item, position: Term::Known(1.0), size: Term::Known(1.0) }
    }

    /// For a uniform part, which reads position and size only if they are known.
    fn focus(&self) -> Focus<'d> {
        let known = |term| if let Term::Known(number) = term { number as usize } else { 1 };
        Focus { item: self.item.clone(), position: known(self.position), size: known(self.size) }
    }
}

/// Specialises one signature to one document.
pub(super) struct Specialiser<'s, 'd> {
    formula: &'s mut Formula,
    table: &'d Table,
    constants: &'s Constants<'d>,
    query: Query<'d>,
    document: &'d Document,
    evaluator: &'s mut Evaluator<'d>,
    meter: Meter,
    /// The rows for which the formula has to be right, and their number.
    candidates: (&'s [Range<u32>], usize),
    /// The constants of the first row of the current variant, for uniform parts.
    row: SmallVec<[ConstantRef<'d>; 8]>,
    /// The variables in scope whose values differ between rows, innermost last. The evaluator has the others.
    variables: Vec<(u32, Values<'d>)>,
    /// Inside of [`Expr::Fails`]: where some part raises an error, also one that a filter ignores.
    errors: Option<Conditions>,
    window: Window,
    /// Whether the next condition or path may be [divided](windows); whoever reads this clears it.
    is_divisible: bool,
}

impl<'s, 'd> Specialiser<'s, 'd> {
    pub(super) fn new(
        formula: &'s mut Formula,
        (table, constants): (&'d Table, &'s Constants<'d>),
        candidates: (&'s [Range<u32>], usize),
        evaluator: &'s mut Evaluator<'d>,
        cost_limit: u64,
    ) -> Self {
        formula.clear();
        Specialiser {
            formula,
            table,
            constants,
            query: constants.query,
            document: evaluator.document(),
            evaluator,
            meter: Meter::new(cost_limit),
            candidates,
            row: SmallVec::new(),
            variables: Vec::new(),
            errors: None,
            window: Window::FIRST,
            is_divisible: false,
        }
    }

    /// The condition under which a window of the document satisfies a row, what finding it has cost, and the window that
    /// is to be tried for the other rows, if any is.
    pub(super) fn run(mut self, window: Window) -> (Condition, u64, Option<Window>) {
        self.window = window;
        let (root, next) = match self.root() {
            _ if self.formula.is_too_large() => {
                self.window.smaller().map_or((OPAQUE, None), |next| (NEVER, Some(next)))
            }
            Ok(root) => (root, self.window.next()),
            Err(_) => (OPAQUE, None),
        };
        (root, self.meter.cost, next)
    }

    fn root(&mut self) -> Specialised<Condition> {
        let table = self.table;
        let mut variants = Conditions::new();
        for (number, row) in table.variants.iter().enumerate() {
            self.row = self.constants.of_row(*row as usize);
            self.window.begin_variant();
            self.is_divisible = true;
            let holds = self.condition(table.root(), &Context::of(Item::Node(0)), true)?;
            let is_variant = table.variant_column.map_or(ALWAYS, |column| {
                let column = Term::Column(Source { column, is_coded: false });
                self.formula.compare(CompareOp::Equal, column, Term::Known(number as f64))
            });
            variants.push(self.formula.and(is_variant, holds));
        }
        let holds = self.formula.junction(true, variants.iter().copied());
        self.charge(table.exceptions.len() as u64)?;
        if table.exceptions.is_empty() {
            return Ok(holds);
        }
        let is_exception = self.formula.one_of_rows(table.exceptions.iter().copied());
        let (usual, unusual) = (self.formula.unless(holds, is_exception), self.formula.and(is_exception, OPAQUE));
        Ok(self.formula.or(usual, unusual))
    }

    #[inline]
    fn charge(&mut self, units: u64) -> Specialised<()> {
        if self.meter.charge(units).is_err() || self.formula.is_too_large() { Err(Stop::Abandoned) } else { Ok(()) }
    }

    #[inline]
    fn charge_text(&mut self, bytes: usize) -> Specialised<()> {
        self.charge(1 + bytes as u64 / 16)
    }

    fn cost_left(&self) -> u64 {
        self.meter.limit.saturating_sub(self.meter.cost)
    }

    #[inline]
    fn kind(&self, part: &Part) -> Type {
        self.query.facts(part.expr).kind()
    }

    fn environment(&mut self) -> Environment<'d, '_> {
        Environment { document: self.document, meter: &mut self.meter, now: self.document.now() }
    }

    /// The typed value of an item, paid for being read.
    #[inline]
    fn atom(&mut self, item: &Item<'d>) -> Specialised<Atomic<'d>> {
        let value = library::atomize(item, &mut self.environment()).map_err(|_| Stop::Abandoned)?;
        self.charge_text(value.read_bytes())?;
        Ok(value)
    }

    /// Runs the exact evaluator within what is left of the cost limit.
    #[inline]
    fn exactly<T>(
        &mut self,
        evaluate: impl FnOnce(&mut Evaluator<'d>, Query<'d>, &[ConstantRef<'d>]) -> Result<T, EvaluateError>,
    ) -> Specialised<T> {
        self.evaluator.allow(self.cost_left());
        let outcome = evaluate(self.evaluator, self.query, &self.row);
        self.charge(self.evaluator.cost())?;
        Ok(outcome?)
    }

    /// Where the effective boolean value of a part is the one that is `wanted`.
    fn condition(&mut self, part: &Part, context: &Context<'d>, wanted: bool) -> Specialised<Condition> {
        match self.transparent_condition(part, context, wanted) {
            Err(Stop::Opaque) if self.errors.is_none() => Ok(OPAQUE),
            Ok(held) if self.errors.is_some() => self.note_unknown(part, context, (held, wanted)).map(|()| held),
            other => other,
        }
    }

    fn transparent_condition(&mut self, part: &Part, context: &Context<'d>, wanted: bool) -> Specialised<Condition> {
        let is_divisible = std::mem::take(&mut self.is_divisible) && wanted;
        self.charge(PART_COST)?;
        if part.mode == Mode::Uniform {
            let focus = context.focus();
            let held = self.exactly(|evaluator, query, row| evaluator.truth_at(query, part.expr, row, &focus))?;
            return Ok((held == Some(wanted)).into());
        }
        match (self.query.expr(part.expr), &part.operands[..]) {
            _ if part.mode != Mode::Varying => {}
            (junction @ (Expr::And(..) | Expr::Or(..)), members) => {
                let is_any = matches!(junction, Expr::Or(..)) == wanted;
                let mut conditions = Conditions::new();
                for member in members {
                    self.is_divisible = is_divisible;
                    let condition = self.condition(member, context, wanted)?;
                    if condition == is_any.into() {
                        return Ok(condition);
                    }
                    conditions.push(condition);
                }
                return Ok(self.formula.junction(is_any, conditions.iter().copied()));
            }
            (Expr::Call(Function::Not, _) | Expr::Apply(Function::Not, _), [operand]) => {
                return self.condition(operand, context, !wanted);
            }
            (Expr::Hinted(..) | Expr::Call(Function::Boolean, _) | Expr::Apply(Function::Boolean, _), [operand]) => {
                self.is_divisible = is_divisible;
                return self.condition(operand, context, wanted);
            }
            (Expr::Path(start @ (PathStart::Root | PathStart::Context), first), predicates) if is_divisible => {
                self.charge(PART_COST)?;
                let nodes = self.path((start, first), predicates, context, true)?;
                return self.effective(nodes, wanted);
            }
            (Expr::Fails(_), [operand]) => return self.fails(operand, context, wanted),
            (Expr::Compare(op, ..), [a, b]) => return self.converting_comparison(op, a, b, context, wanted),
            (Expr::General(op, ..), [a, b]) => return self.general_comparison(op, a, b, context, wanted),
            (Expr::Bind(binder @ (Binder::Some | Binder::Every), slot, ..), [value, body]) => {
                let is_any = (binder == Binder::Some) == wanted;
                let (items, mut conditions) = (self.values(value, context)?, Conditions::new());
                for (has_item, operand) in items.items {
                    let held = self.with_item(slot, value, operand, |this| this.condition(body, context, wanted))?;
                    conditions.push(self.for_item(is_any, has_item, held));
                }
                let held = self.formula.junction(is_any, conditions);
                return Ok(self.formula.unless(held, items.fails));
            }
            _ => {}
        }
        let values = self.values(part, context)?;
        self.effective(values, wanted)
    }

    /// What an item adds to a condition on any (`is_any`) or all items.
    #[inline]
    fn for_item(&mut self, is_any: bool, has_item: Condition, held: Condition) -> Condition {
        if is_any {
            return self.formula.and(has_item, held);
        }
        let lacks_item = self.formula.not(has_item);
        self.formula.or(lacks_item, held)
    }

    /// Where the effective boolean value of a sequence is the one that is `wanted`.
    fn effective(&mut self, values: Values<'d>, wanted: bool) -> Specialised<Condition> {
        if values.items.iter().all(|(_, operand)| matches!(operand, Operand::Known(Item::Node(_)))) {
            let exists = values.exists(self.formula);
            let held = self.formula.is(wanted, exists);
            return Ok(self.formula.unless(held, values.fails));
        }
        let (values, mut conditions) = (values.deciding(self.formula), Conditions::new());
        for (has_item, operand) in &values.items {
            let held = match operand {
                Operand::Known(item) => (effective_boolean(std::slice::from_ref(item)).ok() == Some(wanted)).into(),
                Operand::Number(_, Measure::Key(_)) => NEVER,
                Operand::Number(term, _) => {
                    let signs = [CompareOp::Less, CompareOp::Greater];
                    let [below, above] = signs.map(|op| self.formula.compare(op, *term, Term::Known(0.0)));
                    let is_true = self.formula.or(below, above);
                    self.formula.is(wanted, is_true)
                }
                Operand::Text(_) => return Err(Stop::Opaque),
            };
            conditions.push(self.for_item(wanted, *has_item, held));
        }
        let held = self.formula.junction(wanted, conditions);
        Ok(self.formula.unless(held, values.fails))
    }

    /// The effective boolean value of a part, as a value.
    fn truth_values(&mut self, part: &Part, context: &Context<'d>) -> Specialised<Values<'d>> {
        let yes = self.condition(part, context, true)?;
        if !self.query.facts(part.expr).can_fail() && !self.kind(part).is_sequence() {
            return Ok(self.booleans(yes, NEVER));
        }
        let no = self.condition(part, context, false)?;
        let is_known = self.formula.or(yes, no);
        let fails = self.formula.not(is_known);
        Ok(self.booleans(yes, fails))
    }

    /// True where a condition holds, and false elsewhere.
    fn booleans(&mut self, holds: Condition, fails: Condition) -> Values<'d> {
        let mut values = Values::alternatives(fails);
        values.push(holds, Atomic::Boolean(true).into());
        values.push(self.formula.not(holds), Atomic::Boolean(false).into());
        values
    }

    /// The value of a part.
    #[inline]
    fn values(&mut self, part: &Part, context: &Context<'d>) -> Specialised<Values<'d>> {
        if self.errors.is_some() { self.strict_values(part, context) } else { self.lenient_values(part, context) }
    }

    fn lenient_values(&mut self, part: &Part, context: &Context<'d>) -> Specialised<Values<'d>> {
        self.charge(PART_COST)?;
        match part.mode {
            Mode::Opaque => Err(Stop::Opaque),
            Mode::Column(column) => Ok(Values::single(
                match self.table.columns[column as usize] {
                    Column::Numbers(_, measure) => {
                        Operand::Number(Term::Column(Source { column, is_coded: false }), measure)
                    }
                    Column::Texts(_) => Operand::Text(column),
                },
                NEVER,
            )),
            Mode::Uniform => match self.query.expr(part.expr) {
                Expr::NumberConstant(slot) | Expr::StringConstant(slot) => {
                    let value = match self.row[slot as usize] {
                        ConstantRef::Number(number) => Atomic::Double(number),
                        ConstantRef::String(text) => Atomic::String(text.into()),
                    };
                    Ok(Values::single(value.into(), NEVER))
                }
                _ => {
                    let focus = context.focus();
                    self.exactly(|evaluator, query, row| evaluator.items_in(query, part.expr, row, &focus))
                        .map(Values::uniform)
                }
            },
            Mode::Steps | Mode::Varying => self.computed_values(part, context),
        }
    }

    fn computed_values(&mut self, part: &Part, context: &Context<'d>) -> Specialised<Values<'d>> {
        let mut fails = Conditions::new();
        let mut values = match (self.query.expr(part.expr), &part.operands[..]) {
            (Expr::Path(start, first), operands) => return self.path((start, first), operands, context, false),
            (Expr::Filter(..), [primary, predicates @ ..]) => {
                let mut values = self.values(primary, context)?;
                self.filter(&mut values.items, predicates, false)?;
                return Ok(values);
            }
            (Expr::Union(..), [a, b]) => {
                let (mut values, more) = (self.values(a, context)?, self.values(b, context)?);
                values.append(self.formula, ALWAYS, more, &mut fails);
                values.are_alternatives = false;
                self.sort_nodes(&mut values.items)?;
                values
            }
            (set @ (Expr::Intersect(..) | Expr::Except(..)), [a, b]) => {
                return self.restricted(a, b, matches!(set, Expr::Intersect(..)), context);
            }
            (step @ (Expr::Each(..) | Expr::Map(..)), [a, b]) => {
                return self.map(a, b, matches!(step, Expr::Each(..)), context);
            }
            (Expr::Sequence(_), members) => {
                let mut values = Values::sequence(NEVER);
                for member in members {
                    let more = self.values(member, context)?;
                    values.append(self.formula, ALWAYS, more, &mut fails);
                }
                values
            }
            (Expr::If(..), [condition, yes, no]) => {
                let choice = self.truth_values(condition, context)?;
                let mut values = Values::alternatives(choice.fails);
                for (is_taken, held) in choice.items {
                    let is_yes = matches!(held, Operand::Known(Item::Atomic(Atomic::Boolean(true))));
                    let more = self.values(if is_yes { yes } else { no }, context)?;
                    values.are_alternatives &= more.is_single();
                    values.append(self.formula, is_taken, more, &mut fails);
                }
                values
            }
            (Expr::Variable(slot), _) => {
                let (_, values) = self.variables.iter().rfind(|(own, _)| *own == slot).ok_or(Stop::Opaque)?;
                let values = values.clone();
                self.charge(values.items.len() as u64)?;
                return Ok(values);
            }
            (Expr::Bind(Binder::Let, slot, ..), [value, body]) => {
                let values = self.values(value, context)?;
                if !value.is_uniform() {
                    return self.with_variable(slot, values, |this| this.values(body, context));
                }
                self.evaluator.bind(slot, values.into_uniform());
                return self.values(body, context);
            }
            (Expr::Bind(Binder::For, slot, ..), [value, body]) => {
                let items = self.values(value, context)?;
                let mut values = Values::sequence(items.fails);
                for (has_item, operand) in items.items {
                    let more = self.with_item(slot, value, operand, |this| this.values(body, context))?;
                    values.append(self.formula, has_item, more, &mut fails);
                }
                values
            }
            (Expr::Value(op, ..), [a, b]) => return self.value_comparison(op, a, b, context),
            (
                Expr::Call(Function::Not | Function::Boolean, _) | Expr::Apply(Function::Not | Function::Boolean, _),
                _,
            )
            | (Expr::And(..) | Expr::Or(..) | Expr::Compare(..) | Expr::General(..), _)
            | (Expr::Hinted(..) | Expr::Bind(..) | Expr::Fails(_), _) => return self.truth_values(part, context),
            (call @ (Expr::Call(function, _) | Expr::Apply(function, _)), arguments) => {
                return self.call(function, matches!(call, Expr::Call(..)), arguments, context);
            }
            (expr, operands) => return self.numeric(expr, operands, context),
        };
        fails.push(values.fails);
        values.fails = self.formula.junction(true, fails);
        Ok(values)
    }

    /// Specialises something with the variable of a loop over `value` bound to one item.
    fn with_item<T>(
        &mut self,
        slot: u32,
        value: &Part,
        operand: Operand<'d>,
        body: impl FnOnce(&mut Self) -> Specialised<T>,
    ) -> Specialised<T> {
        match (value.class, operand) {
            (Class::Known, Operand::Known(item)) => {
                self.evaluator.bind(slot, Ok(Sequence::from_buf([item])));
                body(self)
            }
            (Class::Known, _) => Err(Stop::Opaque),
            (_, operand) => self.with_variable(slot, Values::single(operand, NEVER), body),
        }
    }

    fn with_variable<T>(&mut self, slot: u32, values: Values<'d>, body: impl FnOnce(&mut Self) -> T) -> T {
        self.variables.push((slot, values));
        let result = body(self);
        self.variables.pop();
        result
    }
}
