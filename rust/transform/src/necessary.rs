//! The filters of a transformation: a document on which a query gives something, or fails, satisfies one of them.
//!
//! So transformations wait in an index of filters like everybody else, and a document costs nothing for those that it has
//! nothing for. Conditions are said in XPath 1.0 where they can be, which every site reads, and tests against constants
//! as they are; the rest is left out. So a filter may hold where the query gives nothing, never the
//! other way round. That a comparison fails is a filter of its own: `$i/price > 5` fails where a price is no number. An
//! operand of `and` that is false decides, so that filter also asks for the conditions that can not fail.

mod conditions;
mod desugar;
mod lowered;
mod numbers;
mod steps;
mod tuples;

use super::evaluate::{asks, is_selecting};
use super::plan::is_safe;
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use sardonyx_query::ir::cells::{Cell, Constant, Expr as Filter, ExprId, Query, QueryBuilder};
use sardonyx_query::ir::symbols::Symbols;
use sardonyx_query::syntax::xquery::ast::{Clause, Expr, Module, Part, Slot, Step};

/// A query with more filters, or of more cells, is tried on every document.
const MAX_FILTERS: usize = 16;
const MAX_CELLS: usize = 2048;
/// Most conditions of a query that are tried as they are.
const MAX_LOWERINGS: usize = 128;
/// Most expressions that are visited, and how deep: a variable of a `let` clause is followed wherever it is used.
const MAX_VISITS: usize = 20_000;
const MAX_DEPTH: usize = 64;

/// Who evaluates the filters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reader {
    /// Any processor of XPath 1.0.
    Projection,
    /// Another site or a database, which weakens what XPath 1.0 does not have.
    Remote,
    /// The index of this process, which takes every expression.
    Index,
}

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
pub(super) fn necessary_filters(
    module: &Module,
    reader: Reader,
    symbols: &mut Symbols,
) -> Option<Vec<NecessaryFilter>> {
    let query = &*desugar::desugared(module);
    // Each fork, and each condition that is taken as it is, may add a filter; with too many, less is asked for.
    [(true, MAX_LOWERINGS), (false, MAX_LOWERINGS), (false, 0)].into_iter().find_map(|(may_fork, lowerings)| {
        translated(query, Translator { lowerings, may_fork, ..Translator::new(reader, symbols) })
    })
}

fn translated<'e>(query: &'e Expr, mut translator: Translator<'e, '_>) -> Option<Vec<NecessaryFilter>> {
    if is_selecting(query) { translator.asked(query) } else { translator.items(query) }?;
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
    let mut translator = Translator::new(Reader::Projection, symbols);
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
                // Their keys are computed whatever later conditions say.
                Clause::OrderBy(_) | Clause::GroupBy(_) => break,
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

struct Translator<'e, 's> {
    builder: QueryBuilder,
    symbols: &'s mut Symbols,
    lets: HashMap<Slot, &'e Expr, FixedState>,
    /// Variables that are bound to the values of nodes.
    atoms: Vec<Slot>,
    scope: Scope,
    /// What makes the expression fail that is translated.
    faults: Vec<ExprId>,
    found: Vec<ExprId>,
    /// How many more conditions may be tried as they are.
    lowerings: usize,
    /// Whether the branches of an `if` and the members of a sequence may get filters of their own.
    may_fork: bool,
    reader: Reader,
    /// How many faults have been noted that hold wherever a predicate is asked, since nothing is known of it.
    rough: usize,
    visits: usize,
    depth: usize,
}

impl<'e, 's> Translator<'e, 's> {
    fn new(reader: Reader, symbols: &'s mut Symbols) -> Translator<'e, 's> {
        Translator {
            builder: QueryBuilder::default(),
            symbols,
            lets: HashMap::default(),
            atoms: Vec::new(),
            scope: Scope::Document,
            faults: Vec::new(),
            found: Vec::new(),
            lowerings: 0,
            may_fork: false,
            reader,
            rough: 0,
            visits: 0,
            depth: 0,
        }
    }

    /// Translates a part of an expression, unless that would take too long or nest too deeply.
    fn deeper<T>(&mut self, translate: impl FnOnce(&mut Self) -> Option<T>) -> Option<T> {
        if self.visits >= MAX_VISITS || self.depth >= MAX_DEPTH {
            return None;
        }
        self.visits += 1;
        self.depth += 1;
        let translated = translate(self);
        self.depth -= 1;
        translated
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
            _ => self.items(expr),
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
