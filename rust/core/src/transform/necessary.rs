//! The filters of a transformation: a document on which a query gives something, or fails, satisfies one of them.
//!
//! So transformations wait in an index of filters like everybody else, and a document costs nothing for those that it has
//! nothing for. Conditions are said in XPath 1.0 where they can be, which every site reads, and tests against constants
//! as they are; the rest is left out. So a filter may hold where the query gives nothing, never the
//! other way round. That a comparison fails is a filter of its own: `$i/price > 5` fails where a price is no number. An
//! operand of `and` that is false decides, so that filter also asks for the conditions that can not fail.

mod conditions;
mod lowered;
mod steps;

use super::evaluate::asks;
use super::plan::is_safe;
use crate::xpath::ast::{Cell, Constant, Expr as Filter, ExprId, PathStart, Query, QueryBuilder};
use crate::xpath::symbols::Symbols;
use crate::xquery::ast::{Clause, Expr, Flwor, Function, Part, Slot, Step};
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use steps::{Start, Steps};

/// A query with more filters, or of more cells, is tried on every document.
const MAX_FILTERS: usize = 16;
const MAX_CELLS: usize = 2048;
/// Most conditions of a query that are tried as they are.
const MAX_LOWERINGS: usize = 128;

/// An expression of the index.
#[derive(Clone, Debug, PartialEq)]
pub struct NecessaryFilter {
    /// Its cells, the root last.
    pub cells: Vec<Cell>,
    /// Its constants.
    pub constants: Vec<Constant>,
}

impl NecessaryFilter {
    /// The expression.
    pub fn query(&self) -> Query<'_> {
        Query { cells: &self.cells, root: self.cells.len() as ExprId - 1 }
    }
}

/// The filters of a query; `None` if it has to be tried on every document.
pub fn necessary_filters(query: &Expr, symbols: &mut Symbols) -> Option<Vec<NecessaryFilter>> {
    // Each condition that is taken as it is may add a filter; with too many, less is asked for.
    translated(query, symbols, MAX_LOWERINGS).or_else(|| translated(query, symbols, 0))
}

fn translated(query: &Expr, symbols: &mut Symbols, lowerings: usize) -> Option<Vec<NecessaryFilter>> {
    let mut translator = Translator { lowerings, ..Translator::new(symbols) };
    translator.asked(query)?;
    let Translator { builder, mut found, .. } = translator;
    // What the query asks for comes before what makes it fail.
    found.reverse();
    if builder.cells.len() > MAX_CELLS {
        return None;
    }
    let mut filters: Vec<NecessaryFilter> = Vec::with_capacity(found.len());
    for filter in found.into_iter().map(|root| extracted(&builder, root)) {
        if !filters.contains(&filter) {
            filters.push(filter);
        }
        if filters.len() > MAX_FILTERS {
            return None;
        }
    }
    Some(filters)
}

/// A filter of nodes: where it does not hold, one of these conditions is false, so that it does not matter whether others
/// fail. It has only the functions of XPath 1.0. `None` if nothing can be said.
///
/// `conditions` are predicates of the nodes. With `rest`, they are bound to this variable, and the clauses that follow are
/// looked at as well.
pub fn item_filter(
    conditions: &[Expr],
    rest: Option<(Slot, &[Clause])>,
    symbols: &mut Symbols,
) -> Option<NecessaryFilter> {
    let mut translator = Translator { has_core_functions_only: true, ..Translator::new(symbols) };
    let mut asked: Vec<ExprId> =
        conditions.iter().filter_map(|condition| translator.doubtless(condition, Scope::Predicate)).collect();
    if let Some((slot, clauses)) = rest {
        let mut bound = vec![slot];
        for clause in clauses {
            match clause {
                Clause::Let { slot, value } => {
                    translator.lets.insert(*slot, value);
                }
                // If this fails, it does so before the conditions are asked.
                Clause::For { sequence, .. } if !is_found_safely(sequence, &bound) => break,
                Clause::For { slot, .. } => bound.push(*slot),
                Clause::Where(condition) => {
                    let mut operands = Vec::new();
                    conjuncts(condition, &mut operands);
                    asked.extend(operands.iter().filter_map(|one| translator.doubtless(one, Scope::Variable(slot))));
                }
                Clause::OrderBy(_) => {}
            }
        }
    }
    let first = asked.pop()?;
    let all = asked.into_iter().fold(first, |all, next| translator.builder.expr(Filter::And(next, all)));
    (translator.builder.cells.len() <= MAX_CELLS).then(|| extracted(&translator.builder, all))
}

/// Whether an expression is a plain path from the document or one of these variables.
fn is_found_safely(expr: &Expr, bound: &[Slot]) -> bool {
    let starts = |start: &Expr| match start {
        Expr::Root => true,
        Expr::Variable(slot) => bound.contains(slot),
        _ => false,
    };
    let is_plain = |step: &Step| matches!(step, Step::Axis { predicates, .. } if predicates.iter().all(is_safe));
    match expr {
        Expr::Path(path) => starts(&path.start) && path.steps.iter().all(is_plain),
        start => starts(start),
    }
}

/// One of the expressions that were built, with constants of its own.
fn extracted(builder: &QueryBuilder, root: ExprId) -> NecessaryFilter {
    let mut cells = Vec::new();
    builder.query(root).extract(&mut cells);
    let mut constants = Vec::new();
    for cell in &mut cells {
        *cell = cell.map_slot(|slot| {
            constants.push(builder.constants[slot as usize].clone());
            constants.len() as u32 - 1
        });
    }
    NecessaryFilter { cells, constants }
}

/// What `.` and variables mean in the expression that is translated.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Scope {
    /// The context is the document, and no variable can be said.
    Document,
    /// The context is what this variable is bound to.
    Variable(Slot),
    /// The same inside of a predicate, whose own context can not be said.
    Inner(Slot),
    /// The context is the node that a predicate is asked of.
    Predicate,
}

/// A variable of a `for` clause, and what is asked of its nodes.
struct Binding {
    slot: Slot,
    /// The variable that it starts from.
    above: Option<usize>,
    steps: Steps,
    /// Conditions that hold or fail.
    conditions: Vec<ExprId>,
    /// Those of them that can not fail.
    safe: Vec<ExprId>,
    /// Where some condition fails.
    faults: Vec<ExprId>,
}

struct Translator<'e, 's> {
    builder: QueryBuilder,
    symbols: &'s mut Symbols,
    lets: HashMap<Slot, &'e Expr, FixedState>,
    scope: Scope,
    /// What makes the expression fail that is translated.
    faults: Vec<ExprId>,
    found: Vec<ExprId>,
    /// How many more conditions may be tried as they are.
    lowerings: usize,
    has_core_functions_only: bool,
}

impl<'e, 's> Translator<'e, 's> {
    fn new(symbols: &'s mut Symbols) -> Translator<'e, 's> {
        Translator {
            builder: QueryBuilder::default(),
            symbols,
            lets: HashMap::default(),
            scope: Scope::Document,
            faults: Vec::new(),
            found: Vec::new(),
            lowerings: 0,
            has_core_functions_only: false,
        }
    }

    /// A condition as a filter that also holds where it fails; `None` if that cannot be said.
    fn doubtless(&mut self, condition: &'e Expr, scope: Scope) -> Option<ExprId> {
        let (need, faults) = self.within(scope, |this| this.condition(condition));
        let filter = need.filter.filter(|_| need.is_clear || is_safe(condition))?;
        Some(faults.into_iter().fold(filter, |either, fault| self.builder.expr(Filter::Or(either, fault))))
    }

    /// Adds the filters of what a query asks for.
    fn asked(&mut self, expr: &'e Expr) -> Option<()> {
        match expr {
            Expr::Element(element) => element.content.iter().try_for_each(|part| match part {
                Part::Expr(expr) => self.asked(expr),
                Part::Text(_) => Some(()),
            }),
            Expr::Sequence(members) => members.iter().try_for_each(|member| self.asked(member)),
            _ if !asks(expr) => Some(()),
            Expr::Combine(_, a, b) => {
                self.part(a)?;
                self.part(b)
            }
            Expr::Filter(primary, _) => self.part(primary),
            Expr::Flwor(flwor) => self.flwor(flwor),
            path => {
                let steps = self.steps(path)?;
                self.add_nodes(None, &[], steps)
            }
        }
    }

    /// The same for a part of such an expression, whatever it is.
    fn part(&mut self, expr: &'e Expr) -> Option<()> {
        match expr {
            Expr::Sequence(members) => members.iter().try_for_each(|member| self.part(member)),
            _ if asks(expr) => self.asked(expr),
            _ => None,
        }
    }

    /// Adds the filters of nodes: that they are there, and that finding them fails.
    fn add_nodes(&mut self, above: Option<usize>, bindings: &[Binding], steps: Steps) -> Option<()> {
        self.add_faults(above, bindings, &steps);
        let path = self.below(above, bindings, steps)?;
        self.found.push(path);
        Some(())
    }

    /// Adds the filters of what fails while nodes are found below a variable.
    fn add_faults(&mut self, above: Option<usize>, bindings: &[Binding], steps: &Steps) {
        for fault in steps.faults() {
            let filter = self.below(above, bindings, fault);
            self.found.extend(filter);
        }
    }

    /// That there are such nodes below a variable, whatever is asked of it.
    fn below(&mut self, above: Option<usize>, bindings: &[Binding], mut steps: Steps) -> Option<ExprId> {
        let mut at = above;
        while let Some(number) = at {
            let inner = self.path(PathStart::Context, &steps);
            steps = bindings[number].steps.clone();
            steps.ask(inner);
            at = bindings[number].above;
        }
        (!steps.is_empty()).then(|| self.path(PathStart::Root, &steps))
    }

    fn flwor(&mut self, flwor: &'e Flwor) -> Option<()> {
        let mut bindings: Vec<Binding> = Vec::new();
        let mut document: Vec<ExprId> = Vec::new();
        // Whether the clauses so far may fail in a way that no filter says.
        let mut unclear = false;
        let mut ordered = false;
        // Whether it is known where each condition fails.
        let mut clear = true;
        let mut conditions = Vec::new();
        for clause in &flwor.clauses {
            if unclear && !bindings.is_empty() {
                break;
            }
            match clause {
                Clause::For { slot, sequence, .. } => {
                    let steps = self.steps(sequence);
                    let above = match steps.as_ref().map(|steps| steps.start) {
                        Some(Start::Variable(variable)) => {
                            bindings.iter().position(|binding| binding.slot == variable).map(Some)
                        }
                        Some(_) => Some(None),
                        None => None,
                    };
                    let (Some(steps), Some(above)) = (steps, above) else {
                        unclear = true;
                        if bindings.is_empty() {
                            return None;
                        }
                        break;
                    };
                    self.add_faults(above, &bindings, &steps);
                    unclear |= steps.is_cut;
                    let (conditions, safe, faults) = Default::default();
                    bindings.push(Binding { slot: *slot, above, steps, conditions, safe, faults });
                }
                Clause::Let { slot, value } => {
                    unclear |= !self.can_not_fail(value);
                    self.lets.insert(*slot, value);
                }
                Clause::Where(condition) => conjuncts(condition, &mut conditions),
                Clause::OrderBy(_) => ordered = true,
            }
            for condition in conditions.drain(..) {
                clear &= self.ask(condition, false, &mut bindings, &mut document);
            }
        }
        // `return if (c) then x else ()` is `where c return x`, but that a condition before it fails whatever `c` is.
        if let Expr::If(condition, _, other) = &flwor.result
            && **other == Expr::Sequence(Vec::new())
            && !unclear
            && !ordered
            && clear
        {
            conjuncts(condition, &mut conditions);
            for condition in conditions {
                self.ask(condition, true, &mut bindings, &mut document);
            }
        }
        self.add_flwor(&bindings, document)
    }

    /// Whether an expression is a literal, or made of nodes that are found without failing.
    fn can_not_fail(&mut self, expr: &'e Expr) -> bool {
        match expr {
            Expr::Literal(_) => true,
            Expr::Call(Function::Count | Function::Exists | Function::Empty, arguments) => {
                self.can_not_fail(&arguments[0])
            }
            _ => self.steps(expr).is_some_and(|steps| !steps.is_cut && steps.faults().next().is_none()),
        }
    }

    /// Adds a condition to what is asked of the variable that it is about. One that is `late` comes after all others: where
    /// they fail, it does not matter. Returns whether the filters say where it fails.
    fn ask(&mut self, condition: &'e Expr, late: bool, bindings: &mut [Binding], document: &mut Vec<ExprId>) -> bool {
        let variable = self.variable_of(condition);
        let binding = variable.and_then(|slot| bindings.iter_mut().find(|binding| binding.slot == slot));
        if variable.is_some() && binding.is_none() {
            return is_safe(condition);
        }
        self.scope = variable.map_or(Scope::Document, Scope::Variable);
        let need = self.condition(condition);
        self.scope = Scope::Document;
        let faults = std::mem::take(&mut self.faults);
        match binding {
            Some(binding) => {
                binding.conditions.extend(need.filter);
                if faults.is_empty() && !late {
                    binding.safe.extend(need.filter);
                }
                binding.faults.extend(faults);
            }
            None if !faults.is_empty() => return false,
            None if !late => document.extend(need.filter),
            None => {}
        }
        need.is_clear || is_safe(condition)
    }

    fn add_flwor(&mut self, bindings: &[Binding], document: Vec<ExprId>) -> Option<()> {
        for (number, binding) in bindings.iter().enumerate() {
            for fault in &binding.faults {
                let filter = self.pattern(bindings, &document, Some((number, *fault)))?;
                self.found.push(filter);
            }
        }
        let filter = self.pattern(bindings, &document, None)?;
        self.found.push(filter);
        Some(())
    }

    /// All that a FLWOR expression asks for, or, with a fault at some variable, what has to hold for that to matter.
    fn pattern(&mut self, bindings: &[Binding], document: &[ExprId], fault: Option<(usize, ExprId)>) -> Option<ExprId> {
        let mut asked: Vec<Vec<ExprId>> = bindings.iter().map(|_| Vec::new()).collect();
        let mut all = document.to_vec();
        // Variables come behind those that they start from.
        for (number, binding) in bindings.iter().enumerate().rev() {
            let mut steps = binding.steps.clone();
            let conditions = if fault.is_some() { &binding.safe } else { &binding.conditions };
            let own = fault.filter(|(at, _)| *at == number).map(|(_, fault)| fault);
            for condition in conditions.iter().copied().chain(own).chain(asked[number].drain(..)) {
                steps.ask(condition);
            }
            match binding.above {
                Some(above) => {
                    let path = self.path(PathStart::Context, &steps);
                    asked[above].push(path);
                }
                None => all.push(self.path(PathStart::Root, &steps)),
            }
        }
        let first = all.pop()?;
        Some(all.into_iter().fold(first, |filter, next| self.builder.expr(Filter::And(next, filter))))
    }

    /// The first variable that an expression mentions, of those that are bound to nodes.
    fn variable_of(&self, expr: &Expr) -> Option<Slot> {
        let first = |members: &[Expr]| members.iter().find_map(|member| self.variable_of(member));
        match expr {
            Expr::Variable(slot) => match self.lets.get(slot) {
                Some(value) => self.variable_of(value),
                None => Some(*slot),
            },
            Expr::Path(path) => self.variable_of(&path.start),
            Expr::And(a, b) | Expr::Or(a, b) | Expr::Compare(_, a, b) | Expr::Arithmetic(_, a, b) => {
                self.variable_of(a).or_else(|| self.variable_of(b))
            }
            Expr::Call(_, members) | Expr::Sequence(members) => first(members),
            Expr::Quantified { bindings, .. } => bindings.iter().find_map(|(_, sequence)| self.variable_of(sequence)),
            Expr::Filter(a, _) | Expr::Map(a, _) | Expr::Negate(a) | Expr::Typed(_, a, _) => self.variable_of(a),
            _ => None,
        }
    }
}

/// The operands of a chain of `and`.
fn conjuncts<'e>(expr: &'e Expr, into: &mut Vec<&'e Expr>) {
    match expr {
        Expr::And(a, b) => {
            conjuncts(a, into);
            conjuncts(b, into);
        }
        _ => into.push(expr),
    }
}
