//! Checks of patterns, flags and replacements before any document is seen.
//!
//! A literal argument is checked where it is read. For any other argument, [`Parser::check_computed_patterns`] works out
//! the constant values that it may have: through variables, loops over constants, branches and calls. Values that depend
//! on the document are unknown, and are not checked.

use super::ast::{Clause, Comparison, Expr, Function, Literal, Slot, Step, TypeOp};
use super::error::XQueryErrorKind;
use super::parser::{Parsed, Parser};
use crate::library::{
    self, Atomic, Environment, Failure, Item, ItemType, Meter, Sequence, compare, effective_boolean, regex, single,
};
use sardonyx_document::Document;
use std::sync::LazyLock;

/// What the check of one query may cost. A pattern that takes more to work out gets a warning.
const MOST_COST: u64 = 5_000_000;
/// Cost of looking at one expression.
const STEP: u64 = 16;
/// How many expressions and variables may lie between a call and its constants.
const MOST_DEPTH: usize = 256;

/// The warning for a query whose check reached one of these limits.
pub const UNCHECKED_PATTERN: &str = "a computed pattern has too many steps or cases to be checked at registration; \
    if it is invalid, its call fails on every document: write it as a literal, or try it with `sardonyx explain`";

/// Functions of atomic values do not look at the document.
static NO_DOCUMENT: LazyLock<Document> =
    LazyLock::new(|| sardonyx_document::Parser::new(Default::default()).parse_str("<a/>").expect("well-formed"));

/// Whether a call has a pattern; its arguments from the second on are the pattern, the replacement and the flags.
pub(super) fn has_pattern(function: Function, arguments: usize) -> bool {
    matches!(function, Function::Matches | Function::Replace | Function::Tokenize) && arguments > 1
}

pub(super) fn text_of(expr: &Expr) -> Option<&str> {
    if let Expr::Literal(Literal::String(text)) = expr { Some(text) } else { None }
}

/// The number of the argument with which a call can only fail, and the failure. `texts` has the arguments that are known.
pub(super) fn first_invalid(function: Function, texts: &[Option<&str>]) -> Result<(), (usize, Failure)> {
    let flags_at = if function == Function::Replace { 3 } else { 2 };
    // The flag `q` makes every pattern and replacement valid.
    let Some(flags) = texts.get(flags_at).copied().unwrap_or(Some("")) else { return Ok(()) };
    regex::check("a", flags).map_err(|failure| (flags_at, failure))?;
    if let Some(pattern) = texts[1] {
        let check = if function == Function::Matches { regex::check } else { regex::check_separator };
        check(pattern, flags).map_err(|failure| (1, failure))?;
    }
    match texts.get(2) {
        Some(Some(replacement)) if function == Function::Replace => {
            regex::check_replacement(texts[1].unwrap_or("a"), flags, replacement).map_err(|failure| (2, failure))
        }
        _ => Ok(()),
    }
}

impl Parser<'_> {
    /// The refusal of a call whose argument at `offset` is invalid.
    pub(super) fn refuse_pattern(&self, function: Function, failure: Failure, offset: usize) -> Parsed<()> {
        let Failure::Dynamic(error) = failure else { return Ok(()) };
        let message = format!("{}(): {} ({})", function.name(), error.message, error.code);
        Err(self.error_at(XQueryErrorKind::Syntax, message, offset))
    }

    /// Refuses a query in which a call may get a constant pattern, flags or replacement that is invalid.
    /// Gives whether the check was cut short by its limits.
    pub(super) fn check_computed_patterns(&self, body: &Expr) -> Parsed<bool> {
        if self.pattern_calls.is_empty() || self.limits.is_stored {
            return Ok(false);
        }
        let mut constants = Constants {
            variables: vec![None; self.constructed.len()],
            guards: Vec::new(),
            calls: 0,
            depth: 0,
            was_too_deep: false,
            meter: Meter::new(MOST_COST),
        };
        constants.check(body, None).or_else(|(function, argument, failure)| {
            let offset = self.pattern_calls.get(constants.calls).and_then(|places| places.get(argument));
            self.refuse_pattern(function, failure, offset.copied().unwrap_or(0))
        })?;
        Ok(constants.was_too_deep || constants.meter.charge(0).is_err())
    }
}

/// The variable that stands for the context item, where a predicate or `!` has set one.
type Focus = Option<Slot>;

/// What a variable is bound to.
#[derive(Clone, Copy)]
struct Definition<'e> {
    value: &'e Expr,
    focus: Focus,
    /// Whether the variable is each item of the value in turn.
    is_loop: bool,
}

/// One way in which an evaluation may go. Keeping to a case prevents combinations of values that never occur together.
#[derive(Clone, Default)]
struct Case<'e> {
    /// The current items of loops.
    items: Vec<(Slot, Item<'e>)>,
    /// The outcomes that are assumed for conditions on the document.
    conditions: Vec<(&'e Expr, bool)>,
}

/// Results that are known, each with the case in which it arises.
type Known<'e, T> = Vec<(Case<'e>, T)>;

/// A function, the number of its invalid argument, and the failure.
type Invalid = (Function, usize, Failure);

struct Constants<'e> {
    /// By slot; the variables for context items follow those of the query.
    variables: Vec<Option<Definition<'e>>>,
    /// The conditions around the current expression, with the outcomes for which it is evaluated.
    guards: Vec<(&'e Expr, Focus, bool)>,
    /// How many calls with computed arguments have passed the check.
    calls: usize,
    depth: usize,
    was_too_deep: bool,
    meter: Meter,
}

impl<'e> Constants<'e> {
    fn define(&mut self, slot: Slot, value: &'e Expr, focus: Focus, is_loop: bool) {
        self.variables[slot as usize] = Some(Definition { value, focus, is_loop });
    }

    fn focus_on(&mut self, value: &'e Expr, focus: Focus) -> Focus {
        self.variables.push(Some(Definition { value, focus, is_loop: true }));
        Some(self.variables.len() as Slot - 1)
    }

    /// Checks all calls in an expression, in the order in which the parser finished them.
    fn check(&mut self, expr: &'e Expr, focus: Focus) -> Result<(), Invalid> {
        let guards = self.guards.len();
        match expr {
            Expr::Flwor(flwor) => {
                for clause in &flwor.clauses {
                    match clause {
                        Clause::For { slot, sequence: value, .. } | Clause::Let { slot, value } => {
                            self.check(value, focus)?;
                            self.define(*slot, value, focus, matches!(clause, Clause::For { .. }));
                        }
                        Clause::Where(condition) => self.check_guard(condition, focus, true)?,
                        Clause::OrderBy(keys) => keys.iter().try_for_each(|key| self.check(&key.key, focus))?,
                        Clause::GroupBy(_) => {}
                    }
                }
                self.check(&flwor.result, focus)?;
            }
            Expr::Quantified { bindings, satisfies, .. } => {
                for (slot, value) in bindings {
                    self.check(value, focus)?;
                    self.define(*slot, value, focus, true);
                }
                self.check(satisfies, focus)?;
            }
            Expr::If(condition, yes, no) => {
                self.check_guard(condition, focus, true)?;
                self.check(yes, focus)?;
                self.guards[guards].2 = false;
                self.check(no, focus)?;
            }
            Expr::And(a, b) | Expr::Or(a, b) => {
                self.check_guard(a, focus, matches!(expr, Expr::And(..)))?;
                self.check(b, focus)?;
            }
            Expr::Map(items, each) => {
                self.check(items, focus)?;
                let focus = self.focus_on(items, focus);
                self.check(each, focus)?;
            }
            Expr::Filter(items, predicates) => {
                self.check(items, focus)?;
                let focus = self.focus_on(items, focus);
                predicates.iter().try_for_each(|predicate| self.check_guard(predicate, focus, true))?;
            }
            _ => {
                for (operand, has_own_focus) in expr.operands_ref() {
                    self.check(operand, focus.filter(|_| !has_own_focus))?;
                }
            }
        }
        self.guards.truncate(guards);
        match expr {
            Expr::Call(function, arguments)
                if has_pattern(*function, arguments.len())
                    && arguments[1..].iter().any(|argument| text_of(argument).is_none()) =>
            {
                self.check_call(*function, arguments, focus)?;
                self.calls += 1;
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// Checks a condition; what follows is evaluated only where it has this outcome.
    fn check_guard(&mut self, condition: &'e Expr, focus: Focus, outcome: bool) -> Result<(), Invalid> {
        self.check(condition, focus)?;
        self.guards.push((condition, focus, outcome));
        Ok(())
    }

    fn check_call(&mut self, function: Function, arguments: &'e [Expr], focus: Focus) -> Result<(), Invalid> {
        let mut calls: Known<'e, Vec<Option<Sequence<'e>>>> = vec![(Case::default(), vec![None])];
        for argument in &arguments[1..] {
            for (case, before) in std::mem::take(&mut calls) {
                let values = self.values(argument, focus, &case);
                let unknown = values.is_empty().then_some((case, None));
                for (case, value) in values.into_iter().map(|(case, value)| (case, Some(value))).chain(unknown) {
                    if self.pay(&case, before.iter().flatten().map(|value| value.len()).sum()).is_none() {
                        return Ok(());
                    }
                    calls.push((case, before.iter().cloned().chain([value]).collect()));
                }
            }
        }
        for (case, values) in &calls {
            let texts: Vec<Option<&str>> = values.iter().map(|value| atom(value.as_ref()?)?.as_text()).collect();
            if self.meter.charge(4 * texts.iter().flatten().map(|text| text.len() as u64).sum::<u64>()).is_err() {
                break;
            }
            // In a branch, the empty string usually means that there is no pattern, and then the call is not made.
            let is_placeholder = texts[1] == Some("") && !case.conditions.is_empty();
            if let Err((argument, failure)) = first_invalid(function, &texts)
                && !is_placeholder
                && self.is_reached(case)
            {
                return Err((function, argument, failure));
            }
        }
        Ok(())
    }

    /// Whether the conditions around the current expression may let an evaluation get there in this case.
    fn is_reached(&mut self, case: &Case<'e>) -> bool {
        (0..self.guards.len()).all(|at| {
            let (condition, focus, outcome) = self.guards[at];
            self.outcomes(condition, focus, case).iter().any(|(_, found)| *found == outcome)
        }) && self.meter.charge(0).is_ok()
    }

    /// Charges one step that copies a case and so many items.
    fn pay(&mut self, case: &Case<'e>, items: usize) -> Option<()> {
        self.meter.charge(STEP + 4 * (case.items.len() + case.conditions.len() + items) as u64).ok()
    }

    /// Runs `work` one level deeper; gives nothing beyond the limits.
    fn nested<T>(&mut self, case: &Case<'e>, work: impl FnOnce(&mut Self) -> Known<'e, T>) -> Known<'e, T> {
        self.was_too_deep |= self.depth == MOST_DEPTH;
        if self.depth == MOST_DEPTH || self.pay(case, 0).is_none() {
            return Vec::new();
        }
        self.depth += 1;
        let known = work(self);
        self.depth -= 1;
        known
    }

    /// The outcomes of a condition; both if it depends on the document.
    fn outcomes(&mut self, condition: &'e Expr, focus: Focus, case: &Case<'e>) -> Known<'e, bool> {
        if self.pay(case, 0).is_none() {
            return Vec::new();
        }
        if let Some((_, outcome)) = case.conditions.iter().find(|(assumed, _)| *assumed == condition) {
            return vec![(case.clone(), *outcome)];
        }
        let known: Known<'e, bool> = match condition {
            Expr::Call(Function::Not, operand) => self.nested(case, |this| {
                this.outcomes(&operand[0], focus, case).into_iter().map(|(case, outcome)| (case, !outcome)).collect()
            }),
            Expr::And(a, b) | Expr::Or(a, b) => {
                self.nested(case, |this| {
                    let decisive = matches!(condition, Expr::Or(..));
                    let first = this.outcomes(a, focus, case).into_iter();
                    first
                        .flat_map(|(case, outcome)| {
                            if outcome == decisive { vec![(case, outcome)] } else { this.outcomes(b, focus, &case) }
                        })
                        .collect()
                })
            }
            _ => {
                let values = self.values(condition, focus, case).into_iter();
                values.filter_map(|(case, value)| Some((case, effective_boolean(&value).ok()?))).collect()
            }
        };
        // A constant outcome under further assumptions leaves the other outcome open where those do not hold.
        if known.iter().any(|(own, _)| own.conditions.len() == case.conditions.len()) {
            return known;
        }
        let missing = [true, false].into_iter().filter(|outcome| known.iter().all(|(_, found)| found != outcome));
        let assumed: Known<'e, bool> = missing
            .map(|outcome| {
                let mut case = case.clone();
                case.conditions.push((condition, outcome));
                (case, outcome)
            })
            .collect();
        known.into_iter().chain(assumed).collect()
    }

    /// The values that an expression may have as a whole.
    fn values(&mut self, expr: &'e Expr, focus: Focus, case: &Case<'e>) -> Known<'e, Sequence<'e>> {
        self.nested(case, |this| match expr {
            Expr::Literal(literal) => Vec::from_iter(literal.value().map(|value| (case.clone(), single(value)))),
            Expr::Variable(slot) => this.variable(*slot, case),
            Expr::Context => focus.map_or_else(Vec::new, |slot| this.variable(slot, case)),
            Expr::If(condition, yes, no) => {
                let outcomes = this.outcomes(condition, focus, case).into_iter();
                outcomes.flat_map(|(case, outcome)| this.values(if outcome { yes } else { no }, focus, &case)).collect()
            }
            Expr::Flwor(flwor) => this.clauses(&flwor.clauses, &flwor.result, focus, case),
            Expr::Map(items, each) => {
                let own = this.focus_on(items, focus);
                this.each(own, case, &mut |this, case, _, _| this.values(each, own, case))
            }
            Expr::Filter(items, predicates) => match &predicates[..] {
                [predicate] => this.filtered(items, predicate, focus, case),
                _ => Vec::new(),
            },
            Expr::Sequence(members) => {
                this.applied(members, focus, case, |_, values| Some(values.iter().flatten().cloned().collect()))
            }
            Expr::Call(function, arguments) if !function.uses_now() && !arguments.is_empty() => {
                this.applied(arguments, focus, case, |meter, values| {
                    library::call(*function, values, &mut Environment { document: &NO_DOCUMENT, meter, now: 0 }).ok()
                })
            }
            Expr::Call(function @ (Function::True | Function::False), _) => {
                vec![(case.clone(), single(Atomic::Boolean(*function == Function::True)))]
            }
            Expr::Typed(TypeOp::Cast, operand, wanted) => this.applied([&**operand], focus, case, |_, values| {
                let ItemType::Atomic(wanted) = wanted.item else { return None };
                library::cast(atom(&values[0])?, wanted).ok().map(single)
            }),
            Expr::Compare(Comparison::General(op) | Comparison::Value(op), a, b) => {
                this.applied([&**a, b], focus, case, |meter, values| {
                    let [a, b] =
                        [0, 1].map(|side| values[side].iter().filter_map(|item| atom(std::slice::from_ref(item))));
                    let mut holds = false;
                    for (a, b) in a.flat_map(|a| b.clone().map(move |b| (a, b))) {
                        meter.charge_text(a.read_bytes() + b.read_bytes()).ok()?;
                        holds |= compare::general(*op, a, b).ok()?;
                    }
                    Some(single(Atomic::Boolean(holds)))
                })
            }
            // A last step that does not look at its nodes, as in `a/concat('x', 'y')`.
            Expr::Path(path) => match path.steps.last() {
                Some(Step::Expr(last)) => this.values(last, None, case),
                _ => Vec::new(),
            },
            _ => Vec::new(),
        })
    }

    fn variable(&mut self, slot: Slot, case: &Case<'e>) -> Known<'e, Sequence<'e>> {
        let Some(Some(Definition { value, focus, is_loop })) = self.variables.get(slot as usize).copied() else {
            return Vec::new();
        };
        if !is_loop {
            return self.values(value, focus, case);
        }
        if let Some((_, item)) = case.items.iter().rev().find(|(own, _)| *own == slot) {
            return vec![(case.clone(), Sequence::from([item.clone()]))];
        }
        let mut known = Vec::new();
        for (mut case, item) in self.items(value, focus, case) {
            case.items.push((slot, item.clone()));
            known.push((case, Sequence::from([item])));
        }
        known
    }

    /// The constant items that an expression may give, whatever else it gives.
    fn items(&mut self, expr: &'e Expr, focus: Focus, case: &Case<'e>) -> Known<'e, Item<'e>> {
        self.nested(case, |this| match expr {
            Expr::Sequence(members) => members.iter().flat_map(|member| this.items(member, focus, case)).collect(),
            Expr::Variable(slot) if this.is_let(*slot) => {
                let definition = this.variables[*slot as usize].expect("the variable is defined");
                this.items(definition.value, definition.focus, case)
            }
            _ => {
                let values = this.values(expr, focus, case).into_iter();
                let items = values.flat_map(|(case, value)| value.into_iter().map(move |item| (case.clone(), item)));
                items.take_while(|(case, _)| this.pay(case, 1).is_some()).collect()
            }
        })
    }

    fn is_let(&self, slot: Slot) -> bool {
        matches!(self.variables.get(slot as usize), Some(Some(Definition { is_loop: false, .. })))
    }

    /// The results of an operation on all combinations of the values of its operands.
    fn applied(
        &mut self,
        operands: impl IntoIterator<Item = &'e Expr>,
        focus: Focus,
        case: &Case<'e>,
        operation: impl Fn(&mut Meter, &mut [Sequence<'e>]) -> Option<Sequence<'e>>,
    ) -> Known<'e, Sequence<'e>> {
        let mut all: Known<'e, Vec<Sequence<'e>>> = vec![(case.clone(), Vec::new())];
        for operand in operands {
            all = self.extended(all, &mut |this, case| this.values(operand, focus, case));
        }
        all.into_iter()
            .filter_map(|(case, mut values)| Some((case, operation(&mut self.meter, &mut values)?)))
            .collect()
    }

    /// Each list of values with one more, for each of the values that `next` gives in its case.
    fn extended(
        &mut self,
        lists: Known<'e, Vec<Sequence<'e>>>,
        next: &mut dyn FnMut(&mut Self, &Case<'e>) -> Known<'e, Sequence<'e>>,
    ) -> Known<'e, Vec<Sequence<'e>>> {
        let mut longer = Vec::new();
        for (case, mut list) in lists {
            let mut values = next(self, &case).into_iter().peekable();
            while let Some((case, value)) = values.next() {
                let is_last = values.peek().is_none();
                let copied = if is_last { 0 } else { list.iter().map(|value| 1 + value.len()).sum() };
                if self.pay(&case, copied + value.len()).is_none() {
                    return Vec::new();
                }
                let mut own = if is_last { std::mem::take(&mut list) } else { list.clone() };
                own.push(value);
                longer.push((case, own));
            }
        }
        longer
    }

    /// The values of a loop over a constant sequence; `body` gets the case, the item and its position.
    #[allow(clippy::type_complexity)]
    fn each(
        &mut self,
        variable: Focus,
        case: &Case<'e>,
        body: &mut dyn FnMut(&mut Self, &Case<'e>, &Item<'e>, usize) -> Known<'e, Sequence<'e>>,
    ) -> Known<'e, Sequence<'e>> {
        let Some((slot, Some(definition))) = variable.map(|slot| (slot, self.variables[slot as usize])) else {
            return Vec::new();
        };
        let mut known = Vec::new();
        for (case, items) in self.values(definition.value, definition.focus, case) {
            let outer = case.items.len();
            let mut all = vec![(case, Vec::new())];
            for (at, item) in items.iter().enumerate() {
                all = self.extended(all, &mut |this, case| {
                    let mut case = case.clone();
                    case.items.push((slot, item.clone()));
                    let mut values = body(this, &case, item, at + 1);
                    // The items of enclosing loops that the body has chosen stay chosen.
                    values.iter_mut().for_each(|(case, _)| {
                        let own = outer + case.items[outer..].iter().position(|(own, _)| *own == slot).unwrap_or(0);
                        case.items.remove(own);
                    });
                    values
                });
            }
            known.extend(all.into_iter().map(|(case, values)| (case, values.into_iter().flatten().collect())));
        }
        known
    }

    fn clauses(
        &mut self,
        clauses: &'e [Clause],
        result: &'e Expr,
        focus: Focus,
        case: &Case<'e>,
    ) -> Known<'e, Sequence<'e>> {
        let Some((clause, rest)) = clauses.split_first() else { return self.values(result, focus, case) };
        self.nested(case, |this| match clause {
            Clause::Let { slot, value } => {
                this.define(*slot, value, focus, false);
                this.clauses(rest, result, focus, case)
            }
            Clause::For { slot, sequence, .. } => {
                this.define(*slot, sequence, focus, true);
                this.each(Some(*slot), case, &mut |this, case, _, _| this.clauses(rest, result, focus, case))
            }
            Clause::Where(condition) => {
                let outcomes = this.outcomes(condition, focus, case).into_iter();
                outcomes
                    .flat_map(|(case, holds)| {
                        if holds { this.clauses(rest, result, focus, &case) } else { vec![(case, Sequence::new())] }
                    })
                    .collect()
            }
            Clause::OrderBy(_) | Clause::GroupBy(_) => Vec::new(),
        })
    }

    /// `items[predicate]`
    fn filtered(
        &mut self,
        items: &'e Expr,
        predicate: &'e Expr,
        focus: Focus,
        case: &Case<'e>,
    ) -> Known<'e, Sequence<'e>> {
        let own = self.focus_on(items, focus);
        let known = self.each(own, case, &mut |this, case, item, position| {
            let keeps = |value: &Sequence<'e>| match atom(value).filter(|value| value.is_numeric()) {
                Some(number) => Some(number.to_number() == position as f64),
                None => effective_boolean(value).ok(),
            };
            let values = this.values(predicate, own, case).into_iter();
            values
                .filter_map(|(case, value)| Some((case, keeps(&value)?.then(|| item.clone()).into_iter().collect())))
                .collect()
        });
        if !known.is_empty() {
            return known;
        }
        // The document chooses the item, as in `(@pattern, 'x')[1]` and `$patterns[$number]`.
        let candidates = own.map_or_else(Vec::new, |slot| self.variable(slot, case)).into_iter();
        candidates
            .flat_map(|(case, item)| {
                let passing = self.outcomes(predicate, own, &case).into_iter().filter(|(_, passes)| *passes);
                passing.map(move |(mut case, _)| {
                    case.conditions.push((predicate, true));
                    (case, item.clone())
                })
            })
            .collect()
    }
}

/// The value of a sequence of one atomic value.
fn atom<'v, 'e>(value: &'v [Item<'e>]) -> Option<&'v Atomic<'e>> {
    if let [Item::Atomic(value)] = value { Some(value) } else { None }
}
