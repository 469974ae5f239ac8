//! Partial evaluation: specialises the expression of a signature to one document, which leaves a [`Formula`] over its
//! columns.
//!
//! The specialiser is an interpreter that runs for all rows at once, and each of its cases mirrors one in
//! [`sardonyx_query::eval`]. It hands uniform subexpressions to the evaluator, once for each context node. Any other
//! subexpression yields a [`RowSequence`], in which each item has a condition on the rows.
//!
//! A dynamic error makes a boolean expression neither true nor false, so "false" is not simply the negation of "true".
//! Methods therefore take `wanted`, and return the condition under which the expression has that value.

mod aggregates;
mod answers;
mod calls;
mod common;
mod comparisons;
mod failures;
mod numbers;
mod opaque;
mod paths;
mod reuse;
mod selection;
mod sequences;
mod sieving;
mod times;
mod windows;

pub(in crate::matcher) use common::CommonResults;
pub(super) use windows::Window;

use super::formula::{ALWAYS, ColumnRef, Condition, Conditions, Formula, NEVER, OPAQUE, Term};
use super::scan::ScanBuffers;
use super::{FIRST_PASS_SETS, Skipped};
use crate::segment::table::{Column, EvaluationMode, ItemClass, NumericType, SignatureConstants, Subexpr, Table};
use answers::Question;
use common::{Occurrence, OccurrenceNumbers};
use opaque::OpaqueState;
use paths::PathUse;
use reuse::ReusedResults;
use sardonyx_document::{Document, NodeId};
use sardonyx_query::eval::{EvaluateError, Evaluator, Focus};
use sardonyx_query::ir::cells::{Binder, CompareOp, ConstantRef, Expr, Function, PathStart, Query, Type};
use sardonyx_query::library::{self, Atomic, Environment, Failure, Item, Meter, Outcome, Sequence, effective_boolean};
use selection::Selection;
use sequences::{RowItem, RowSequence};
use sieving::SievedGroups;
use smallvec::SmallVec;
use std::borrow::Borrow;
use std::ops::Range;

/// The cost of specialising one subexpression, in units of the budget.
const SUBEXPR_COST: u64 = 2;

/// The reason why a subexpression could not be specialised.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum NoFormula {
    /// The operation is unsupported. The evaluator computes the nearest enclosing condition that is standalone.
    Opaque,
    /// An opaque operation is left to a later pass. The nearest enclosing condition becomes [`OPAQUE`].
    Skipped,
    /// The cost limit or an overflow ends the whole attempt. Verification then reports the cause for each row.
    Abandoned,
}

type Specialised<T> = Result<T, NoFormula>;

impl From<EvaluateError> for NoFormula {
    fn from(_: EvaluateError) -> NoFormula {
        NoFormula::Abandoned
    }
}

/// Maps a dynamic error of the function library to `None`. An overflow or an exceeded limit abandons the attempt.
fn catch_dynamic_error<T>(outcome: Outcome<T>) -> Specialised<Option<T>> {
    match outcome {
        Ok(value) => Ok(Some(value)),
        Err(failure @ Failure::Dynamic(_)) if failure.as_overflow().is_none() => Ok(None),
        Err(_) => Err(NoFormula::Abandoned),
    }
}

/// The XPath focus. The context item is the same for all rows, but its position and the size may differ.
#[derive(Clone, Debug)]
struct RowFocus<'d> {
    item: Item<'d>,
    position: Term,
    size: Term,
}

impl<'d> RowFocus<'d> {
    /// A focus for subexpressions that read neither position nor size.
    fn of(item: Item<'d>) -> RowFocus<'d> {
        RowFocus { item, position: Term::Known(1.0), size: Term::Known(1.0) }
    }

    /// The evaluator's focus for a uniform subexpression, which reads position and size only if all rows agree on them.
    fn focus(&self) -> Focus<'d> {
        let known = |term| if let Term::Known(number) = term { number as usize } else { 1 };
        Focus { item: self.item.clone(), position: known(self.position), size: known(self.size) }
    }
}

/// The result of a [`Specialiser`].
pub(super) struct BuiltFormula<'d> {
    /// The condition under which the window satisfies a row.
    pub(super) root: Condition,
    pub(super) cost: u64,
    /// The next window to try for the other rows.
    pub(super) next: Option<Window>,
    pub(super) skipped: Option<Skipped<'d>>,
    /// The number of rows for which the evaluator ran separately.
    pub(super) tried_singly: usize,
}

/// Builds the formula of one signature for one window of a document. Each file of this folder adds the methods for one
/// kind of expression.
///
/// All work is charged to `meter`. If the limit is reached, the formula is [`OPAQUE`], and the candidates go to
/// verification.
pub(super) struct Specialiser<'s, 'd> {
    formula: &'s mut Formula,
    scratch: &'s mut ScanBuffers,
    table: &'d Table,
    constants: &'s SignatureConstants<'d>,
    query: Query<'d>,
    document: &'d Document,
    evaluator: &'s mut Evaluator<'d>,
    common: &'s mut CommonResults<'d>,
    occurrences: OccurrenceNumbers,
    meter: Meter,
    /// The rows for which the formula must be correct, and their count.
    candidates: (&'s [Range<u32>], usize),
    /// The constants for the evaluator. An opaque subexpression overwrites the slots in which rows differ.
    row: SmallVec<ConstantRef<'d>, 8>,
    /// The variables in scope whose values differ between rows, innermost last. The evaluator holds the uniform
    /// variables.
    variables: Vec<(u32, RowSequence<'d>)>,
    /// Inside [`Expr::Fails`], the conditions under which any subexpression raises an error, even one that a filter
    /// ignores.
    errors: Option<Conditions>,
    /// The number of premises that lie outside of the innermost [`Expr::Fails`].
    strict_depth: usize,
    selection: Selection,
    opaque: OpaqueState<'d>,
    sieved: SievedGroups,
    reused: ReusedResults<'d>,
    /// For each junction, by the number of its first member, the position of the member that last decided it for all
    /// rows. The nodes of a document resemble each other, so that member is tried first at the next node.
    leaders: SmallVec<u8, 32>,
    /// The number of substring tests that were made for single rows.
    searched_rows: usize,
    window: Window,
    /// Whether the next condition or path may be divided into [`windows`]. Reading the flag clears it.
    is_divisible: bool,
}

impl<'s, 'd> Specialiser<'s, 'd> {
    pub(super) fn new(
        (formula, scratch): (&'s mut Formula, &'s mut ScanBuffers),
        (table, constants): (&'d Table, &'s SignatureConstants<'d>),
        candidates: (&'s [Range<u32>], usize),
        (evaluator, common): (&'s mut Evaluator<'d>, &'s mut CommonResults<'d>),
        cost_limit: u64,
    ) -> Self {
        formula.clear(&table.bounds);
        Specialiser {
            formula,
            scratch,
            table,
            constants,
            query: constants.query,
            document: evaluator.document(),
            evaluator,
            common,
            occurrences: OccurrenceNumbers::default(),
            meter: Meter::new(cost_limit),
            candidates,
            row: constants.of_row(0),
            variables: Vec::new(),
            errors: None,
            strict_depth: 0,
            selection: Selection::default(),
            opaque: OpaqueState::default(),
            sieved: SievedGroups::default(),
            reused: ReusedResults::default(),
            leaders: SmallVec::new(),
            searched_rows: 0,
            window: Window::FIRST,
            is_divisible: false,
        }
    }

    /// Builds the formula of a window, skipping the opaque subexpressions with more than `max_sets` sets of constants.
    pub(super) fn run(mut self, context: NodeId, window: Window, max_sets: usize) -> BuiltFormula<'d> {
        (self.window, self.opaque.max_sets) = (window, max_sets);
        let (root, next) = match self.root(context) {
            _ if self.formula.is_too_large() => {
                self.window.smaller().map_or((OPAQUE, None), |next| (NEVER, Some(next)))
            }
            Ok(root) => (root, self.window.next()),
            Err(_) => (OPAQUE, None),
        };
        let tried_singly = self.opaque.rows_tried_singly(self.constants.rows);
        BuiltFormula { root, cost: self.meter.cost, next, skipped: self.opaque.skipped, tried_singly }
    }

    /// Specialises the whole expression, and leaves the table's exception rows to verification.
    fn root(&mut self, context: NodeId) -> Specialised<Condition> {
        let table = self.table;
        self.is_divisible = true;
        let holds = self.condition(table.root(), &RowFocus::of(Item::Node(context)), true)?;
        self.charge(table.exceptions.len() as u64)?;
        if table.exceptions.is_empty() {
            return Ok(holds);
        }
        let is_exception = self.formula.one_of_rows(table.exceptions.iter().copied());
        let (regular_rows, exception_rows) =
            (self.formula.and_not(holds, is_exception), self.formula.and(is_exception, OPAQUE));
        Ok(self.formula.or(regular_rows, exception_rows))
    }

    #[inline]
    fn charge(&mut self, units: u64) -> Specialised<()> {
        if self.meter.charge(units).is_err() || self.formula.is_too_large() {
            Err(NoFormula::Abandoned)
        } else {
            Ok(())
        }
    }

    #[inline]
    fn charge_text(&mut self, bytes: usize) -> Specialised<()> {
        self.charge(1 + bytes as u64 / 16)
    }

    fn cost_left(&self) -> u64 {
        self.meter.limit.saturating_sub(self.meter.cost)
    }

    #[inline]
    fn kind(&self, subexpr: &Subexpr) -> Type {
        self.query.facts(subexpr.expr).kind()
    }

    fn environment(&mut self) -> Environment<'d, '_> {
        Environment { document: self.document, meter: &mut self.meter, now: self.document.now() }
    }

    /// Atomises an item, and charges for the bytes read.
    #[inline]
    fn atomise(&mut self, item: &Item<'d>) -> Specialised<Atomic<'d>> {
        let value = library::atomize(item, &mut self.environment()).map_err(|_| NoFormula::Abandoned)?;
        self.charge_text(value.read_bytes())?;
        Ok(value)
    }

    /// Runs the evaluator within the remaining cost limit.
    #[inline]
    fn run_evaluator<T>(
        &mut self,
        evaluate: impl FnOnce(&mut Evaluator<'d>, Query<'d>, &[ConstantRef<'d>]) -> Result<T, EvaluateError>,
    ) -> Specialised<T> {
        self.evaluator.allow(self.cost_left());
        let outcome = evaluate(self.evaluator, self.query, &self.row);
        self.charge(self.evaluator.cost())?;
        Ok(outcome?)
    }

    /// The condition under which the effective boolean value of a subexpression is `wanted`.
    #[inline]
    fn condition(&mut self, subexpr: &Subexpr, context: &RowFocus<'d>, wanted: bool) -> Specialised<Condition> {
        match self.reuse_key(subexpr, context, Some(wanted)) {
            Some(key) => self.reused_condition(key, |this| this.new_condition(subexpr, context, wanted)),
            None => self.new_condition(subexpr, context, wanted),
        }
    }

    fn new_condition(&mut self, subexpr: &Subexpr, context: &RowFocus<'d>, wanted: bool) -> Specialised<Condition> {
        let (depth, unresolved) = (self.selection.depth(), self.opaque.unresolved);
        let outcome = self.try_condition(subexpr, context, wanted);
        self.selection.restore(depth);
        let holds = match outcome {
            Ok(holds) if self.opaque.unresolved == unresolved => holds,
            _ => self.resolve(subexpr, context, wanted, (outcome, unresolved))?,
        };
        if self.errors.is_some() {
            self.note_unknown(subexpr, context, (holds, wanted))?;
        }
        Ok(holds)
    }

    /// Hands a condition to the evaluator, after columns could express it only in part or not at all. `unresolved` is
    /// the value of [`OpaqueState::unresolved`] before that attempt.
    #[inline(never)]
    fn resolve(
        &mut self,
        subexpr: &Subexpr,
        context: &RowFocus<'d>,
        wanted: bool,
        (partial, unresolved): (Specialised<Condition>, usize),
    ) -> Specialised<Condition> {
        let outcome = match partial {
            Ok(NEVER | ALWAYS) | Err(NoFormula::Abandoned | NoFormula::Skipped) => partial,
            _ => self
                .note_opaque_errors(subexpr, context)
                .and_then(|()| self.opaque_condition(subexpr, Question::Truth, context, wanted)),
        };
        self.opaque.unresolved = unresolved + usize::from(outcome == Err(NoFormula::Opaque));
        match outcome {
            Err(NoFormula::Opaque | NoFormula::Skipped) => Ok(partial.unwrap_or_else(|_| {
                self.note_error(OPAQUE);
                OPAQUE
            })),
            _ => outcome,
        }
    }

    fn try_condition(&mut self, subexpr: &Subexpr, context: &RowFocus<'d>, wanted: bool) -> Specialised<Condition> {
        let is_divisible = std::mem::take(&mut self.is_divisible) && wanted;
        self.charge(SUBEXPR_COST)?;
        if subexpr.mode == EvaluationMode::Uniform {
            let holds = self.truth_of(Occurrence::of(subexpr, 0), &context.focus())?;
            return Ok((holds == Some(wanted)).into());
        }
        match (self.query.expr(subexpr.expr), &subexpr.operands[..]) {
            _ if subexpr.mode == EvaluationMode::Opaque => return Err(NoFormula::Opaque),
            _ if subexpr.mode != EvaluationMode::Varying => {}
            (junction @ (Expr::And(..) | Expr::Or(..)), members) => {
                let is_any = matches!(junction, Expr::Or(..)) == wanted;
                return self.junction(is_any, members, context, wanted, is_divisible);
            }
            (Expr::Call(Function::Not, _) | Expr::Apply(Function::Not, _), [operand]) => {
                return self.condition(operand, context, !wanted);
            }
            (Expr::Hinted(..), [operand, hint])
                if wanted && self.errors.is_none() && !self.is_hint_dearer(hint, operand) =>
            {
                let may_hold = self.condition(hint, context, true)?;
                if may_hold == NEVER {
                    return Ok(NEVER);
                }
                let holds = self.assuming(may_hold, |this| this.condition(operand, context, true))?;
                return Ok(self.formula.and(may_hold, holds));
            }
            (
                Expr::Hinted(..) | Expr::Call(Function::Boolean, _) | Expr::Apply(Function::Boolean, _),
                [operand, ..],
            ) => {
                self.is_divisible = is_divisible;
                return self.condition(operand, context, wanted);
            }
            (Expr::Path(start @ (PathStart::Root | PathStart::Context), first), predicates)
                if self.errors.is_none() =>
            {
                self.charge(SUBEXPR_COST)?;
                let nodes =
                    self.path((start, first), predicates, context, PathUse { is_divisible, tests_existence: true })?;
                return self.effective_boolean_is(nodes, wanted);
            }
            (Expr::Fails(_), [operand]) => return self.fails(operand, context, wanted),
            (Expr::Compare(op, ..), [a, b]) => return self.xpath1_comparison(op, a, b, context, wanted),
            (Expr::General(op, ..), [a, b]) => return self.general_comparison(op, a, b, context, wanted),
            (Expr::General(..), [a, first, last]) => return self.range_comparison([a, first, last], context, wanted),
            (Expr::Bind(binder @ (Binder::Some | Binder::Every), slot, ..), [value, body]) => {
                let is_any = (binder == Binder::Some) == wanted;
                let (items, mut conditions) = (self.values(value, context)?, Conditions::new());
                for (has_item, operand) in items.items {
                    let holds =
                        self.with_item(slot, value, (has_item, operand), |this| this.condition(body, context, wanted))?;
                    let condition = self.for_item(is_any, has_item, holds);
                    conditions.push(condition);
                    if self.errors.is_none() {
                        self.assume(condition, !is_any);
                    }
                }
                let holds = self.formula.junction(is_any, conditions);
                return Ok(self.formula.and_not(holds, items.fails));
            }
            _ => {}
        }
        let values = self.values(subexpr, context)?;
        self.effective_boolean_is(values, wanted)
    }

    /// The condition that any (`is_any`) or all of the members have the value `wanted`. Members are sorted by cost.
    #[inline]
    fn junction(
        &mut self,
        is_any: bool,
        members: &[impl Borrow<Subexpr>],
        context: &RowFocus<'d>,
        wanted: bool,
        is_divisible: bool,
    ) -> Specialised<Condition> {
        let (number, mut conditions) = (members[0].borrow().number as usize, Conditions::new());
        let leader = self.leaders.get(number).map_or(0, |leader| usize::from(*leader));
        for turn in 0..members.len() {
            let at = if turn == 0 { leader } else { turn - usize::from(turn <= leader) };
            let member = members[at].borrow();
            self.is_divisible = is_divisible;
            let condition = self.condition(member, context, wanted)?;
            if condition == is_any.into() {
                if turn > 0 && member.cost <= FIRST_PASS_SETS {
                    self.leaders.resize(self.leaders.len().max(number + 1), 0);
                    self.leaders[number] = u8::try_from(at).unwrap_or(0);
                }
                return Ok(condition);
            }
            conditions.push(condition);
            self.assume(condition, !is_any);
        }
        Ok(self.formula.junction(is_any, conditions.iter().copied()))
    }

    /// One item's contribution to a quantifier: `has_item and holds` for "some" (`is_any`), and
    /// `has_item implies holds` for "every".
    #[inline]
    fn for_item(&mut self, is_any: bool, has_item: Condition, holds: Condition) -> Condition {
        if is_any {
            return self.formula.and(has_item, holds);
        }
        let lacks_item = self.formula.not(has_item);
        self.formula.or(lacks_item, holds)
    }

    /// The condition under which the effective boolean value of a sequence is `wanted`.
    fn effective_boolean_is(&mut self, values: RowSequence<'d>, wanted: bool) -> Specialised<Condition> {
        if values.items.iter().all(|(_, operand)| matches!(operand, RowItem::Known(Item::Node(_)))) {
            let exists = values.exists(self.formula);
            let holds = self.formula.has_value(wanted, exists);
            return Ok(self.formula.and_not(holds, values.fails));
        }
        let (values, mut conditions) = (values.boolean_item(self.formula), Conditions::new());
        for (has_item, operand) in &values.items {
            let holds = match operand {
                RowItem::Known(item) => (effective_boolean(std::slice::from_ref(item)).ok() == Some(wanted)).into(),
                RowItem::Number(_, NumericType::Key(_)) => NEVER,
                RowItem::Number(term, _) => {
                    let signs = [CompareOp::Less, CompareOp::Greater];
                    let [below, above] = signs.map(|op| self.formula.compare(op, *term, Term::Known(0.0)));
                    let is_true = self.formula.or(below, above);
                    self.formula.has_value(wanted, is_true)
                }
                RowItem::Text(_) => return Err(NoFormula::Opaque),
            };
            conditions.push(self.for_item(wanted, *has_item, holds));
        }
        let holds = self.formula.junction(wanted, conditions);
        Ok(self.formula.and_not(holds, values.fails))
    }

    /// The effective boolean value of a subexpression, as a sequence of one boolean.
    fn truth_values(&mut self, subexpr: &Subexpr, context: &RowFocus<'d>) -> Specialised<RowSequence<'d>> {
        let yes = self.condition(subexpr, context, true)?;
        if !self.query.facts(subexpr.expr).can_fail() && !self.kind(subexpr).is_sequence() {
            return Ok(self.booleans(yes, NEVER));
        }
        let no = self.condition(subexpr, context, false)?;
        let is_known = self.formula.or(yes, no);
        let fails = self.formula.not(is_known);
        Ok(self.booleans(yes, fails))
    }

    /// Turns a condition into a sequence of one boolean.
    fn booleans(&mut self, holds: Condition, fails: Condition) -> RowSequence<'d> {
        let mut values = RowSequence::alternatives(fails);
        values.push(holds, Atomic::Boolean(true).into());
        values.push(self.formula.not(holds), Atomic::Boolean(false).into());
        values
    }

    /// Specialises a subexpression to its sequence of items.
    #[inline]
    fn values(&mut self, subexpr: &Subexpr, context: &RowFocus<'d>) -> Specialised<RowSequence<'d>> {
        match self.reuse_key(subexpr, context, None) {
            Some(key) => self.reused_values(key, |this| this.new_values(subexpr, context)),
            None => self.new_values(subexpr, context),
        }
    }

    #[inline]
    fn new_values(&mut self, subexpr: &Subexpr, context: &RowFocus<'d>) -> Specialised<RowSequence<'d>> {
        if self.errors.is_some() { self.strict_values(subexpr, context) } else { self.lenient_values(subexpr, context) }
    }

    fn lenient_values(&mut self, subexpr: &Subexpr, context: &RowFocus<'d>) -> Specialised<RowSequence<'d>> {
        self.charge(SUBEXPR_COST)?;
        match subexpr.mode {
            EvaluationMode::Opaque => self.opaque_values(subexpr, context),
            EvaluationMode::Column(column) => Ok(RowSequence::single(self.column_item(column), NEVER)),
            EvaluationMode::Uniform => match self.query.expr(subexpr.expr) {
                Expr::NumberConstant(slot) | Expr::StringConstant(slot) => {
                    let value = match self.row[slot as usize] {
                        ConstantRef::Number(number) => Atomic::Double(number),
                        ConstantRef::String(text) => Atomic::String(text.into()),
                    };
                    Ok(RowSequence::single(value.into(), NEVER))
                }
                Expr::Variable(slot) => {
                    let values = RowSequence::uniform(catch_dynamic_error(self.evaluator.variable(slot))?);
                    self.charge(values.items.len() as u64).map(|()| values)
                }
                _ => self.items_of(Occurrence::of(subexpr, 0), &context.focus()).map(RowSequence::uniform),
            },
            EvaluationMode::Steps | EvaluationMode::Varying => self.computed_values(subexpr, context),
        }
    }

    #[inline]
    fn column_item(&self, column: u32) -> RowItem<'d> {
        match self.table.columns[column as usize] {
            Column::Numbers(_, numeric_type) => {
                RowItem::Number(Term::Column(ColumnRef { column, is_coded: false }), numeric_type)
            }
            Column::Texts(_) => RowItem::Text(column),
        }
    }

    fn computed_values(&mut self, subexpr: &Subexpr, context: &RowFocus<'d>) -> Specialised<RowSequence<'d>> {
        let mut fails = Conditions::new();
        let mut values = match (self.query.expr(subexpr.expr), &subexpr.operands[..]) {
            (Expr::Path(start, first), operands) => {
                return self.path((start, first), operands, context, PathUse::default());
            }
            (Expr::Filter(..), [primary, predicates @ ..]) => {
                let mut values = self.values(primary, context)?;
                self.filter(&mut values.items, predicates, PathUse::default())?;
                return Ok(values);
            }
            (Expr::Union(..), [a, b]) => {
                let (mut values, appended) = (self.values(a, context)?, self.values(b, context)?);
                values.append(self.formula, ALWAYS, appended, &mut fails);
                values.are_alternatives = false;
                self.sort_nodes(&mut values.items)?;
                values
            }
            (set @ (Expr::Intersect(..) | Expr::Except(..)), [a, b]) => {
                return self.intersect_or_except(a, b, matches!(set, Expr::Intersect(..)), context);
            }
            (step @ (Expr::Each(..) | Expr::Map(..)), [a, b]) => {
                return self.map(a, b, matches!(step, Expr::Each(..)), context);
            }
            (Expr::Sequence(_), members) => {
                let mut values = RowSequence::sequence(NEVER);
                values.items.reserve(members.len());
                for member in members {
                    if let EvaluationMode::Column(column) = member.mode {
                        self.charge(SUBEXPR_COST)?;
                        values.push(ALWAYS, self.column_item(column));
                        continue;
                    }
                    let appended = self.values(member, context)?;
                    values.append(self.formula, ALWAYS, appended, &mut fails);
                }
                values
            }
            (Expr::If(..), [condition, yes, no]) => {
                let choice = self.truth_values(condition, context)?;
                let mut values = RowSequence::alternatives(choice.fails);
                for (is_taken, holds) in choice.items {
                    let is_yes = matches!(holds, RowItem::Known(Item::Atomic(Atomic::Boolean(true))));
                    let appended =
                        self.assuming(is_taken, |this| this.values(if is_yes { yes } else { no }, context))?;
                    values.are_alternatives &= appended.is_single();
                    values.append(self.formula, is_taken, appended, &mut fails);
                }
                values
            }
            (Expr::Variable(slot), _) => {
                let (_, values) =
                    self.variables.iter().rfind(|(bound_slot, _)| *bound_slot == slot).ok_or(NoFormula::Opaque)?;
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
                let mut values = RowSequence::sequence(items.fails);
                for (has_item, operand) in items.items {
                    let appended =
                        self.with_item(slot, value, (has_item, operand), |this| this.values(body, context))?;
                    values.append(self.formula, has_item, appended, &mut fails);
                }
                values
            }
            (Expr::Value(op, ..), [a, b]) => return self.value_comparison(op, a, b, context),
            (
                Expr::Call(Function::Not | Function::Boolean, _) | Expr::Apply(Function::Not | Function::Boolean, _),
                _,
            )
            | (Expr::And(..) | Expr::Or(..) | Expr::Compare(..) | Expr::General(..), _)
            | (Expr::Hinted(..) | Expr::Bind(..) | Expr::Fails(_), _) => return self.truth_values(subexpr, context),
            (Expr::Apply(function @ (Function::Round | Function::RoundHalfToEven), _), [_, precision])
                if precision.mode == EvaluationMode::Opaque =>
            {
                return self.rounded_to_precisions(function, subexpr, context);
            }
            (call @ (Expr::Call(function, _) | Expr::Apply(function, _)), arguments) => {
                return self.call(function, matches!(call, Expr::Call(..)), arguments, context);
            }
            (expr, operands) => return self.numeric(expr, operands, context),
        };
        fails.push(values.fails);
        values.fails = self.formula.junction(true, fails);
        Ok(values)
    }

    /// Runs `body` with the variable of a loop over `value` bound to one item.
    fn with_item<T>(
        &mut self,
        slot: u32,
        value: &Subexpr,
        (has_item, operand): (Condition, RowItem<'d>),
        body: impl FnOnce(&mut Self) -> Specialised<T>,
    ) -> Specialised<T> {
        let body = |this: &mut Self| this.assuming(has_item, body);
        match (value.class, operand) {
            (ItemClass::Known, RowItem::Known(item)) => {
                self.evaluator.bind(slot, Ok(Sequence::from([item])));
                body(self)
            }
            (ItemClass::Known, _) => Err(NoFormula::Opaque),
            (_, operand) => self.with_variable(slot, RowSequence::single(operand, NEVER), body),
        }
    }

    fn with_variable<T>(&mut self, slot: u32, values: RowSequence<'d>, body: impl FnOnce(&mut Self) -> T) -> T {
        self.variables.push((slot, values));
        let result = body(self);
        self.variables.pop();
        result
    }
}
