//! Derives XPath filters from a transformation, so that a document pays nothing for the plans that cannot apply to it.
//!
//! **If a query has a result or fails on a document, at least one of its derived filters matches.** A filter may also
//! match other documents, so a condition that cannot be translated is left out. Errors of the query's skeleton are the
//! exception, and callers check those separately.
//!
//! Errors get separate *error filters*. For example, `$i/price > 5` fails if a price is not numeric. A false operand of
//! `and` suppresses the error, so an error filter also requires the neighbouring conditions that cannot fail.
//!
//! `clauses.rs` drives the translation. `paths.rs`, `conditions.rs` and `numbers.rs` translate into XPath 1.0, which
//! every site understands. `lowering.rs` copies the tests that XPath 1.0 cannot express. Where that leaves conditions
//! out, the index also gets the query's *total filter* (`total/`), which covers every clause.

mod clauses;
mod conditions;
mod constants;
mod desugar;
mod lowering;
mod numbers;
mod paths;
mod total;

pub(crate) use total::{ConstantTable, Form};

use crate::analysis::fallibility::{SKELETON_TEXT, fallible_skeleton, is_infallible};
use crate::analysis::selecting::{is_selecting, is_selecting_expr};
use crate::analysis::tree::contains;
use crate::plan::Operators;
use crate::plan::compile::{SkeletonErrors, compile};
use desugar::desugar;
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use sardonyx_query::ir::cells::{Cell, Constant, Expr as Filter, ExprId, Query, QueryBuilder};
use sardonyx_query::ir::symbols::Symbols;
use sardonyx_query::syntax::xquery::ast::{Clause, Expr, Literal, Module, Part, Slot, Step};
use sardonyx_query::syntax::xquery::lower::Lowering;
use std::cell::LazyCell;

/// A query that needs more filters or cells than this runs on every document.
const MAX_FILTERS: usize = 16;
const MAX_CELLS: usize = 2048;
/// The number of attempts to lower an expression of one query.
const MAX_LOWERINGS: usize = 128;
/// Bounds the work and the recursion, since the value of a `let` is translated again at each use of its variable.
const MAX_VISITS: usize = 20_000;
const MAX_DEPTH: usize = 64;

/// The consumer of the filters, which determines the constructs that they may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FilterTarget {
    /// The item conditions of a projection, which must be pure XPath 1.0.
    Projection,
    /// Another site or a database, which weakens the constructs that XPath 1.0 lacks.
    Remote,
    /// The index of this process, which accepts every expression.
    Index,
}

/// A filter in the form that the crate `index` accepts. Its names refer to the symbol table with which it was derived.
#[derive(Clone, Debug, PartialEq)]
pub struct DerivedFilter {
    /// The root is the last cell.
    pub cells: Vec<Cell>,
    pub constants: Vec<Constant>,
}

impl DerivedFilter {
    pub fn query(&self) -> Query<'_> {
        Query { cells: &self.cells, root: self.cells.len() as ExprId - 1 }
    }
}

/// Derives the filters of a query for another site or a database. Every document on which the query has a result or
/// fails satisfies at least one filter. Returns `None` if the query needs every document.
pub fn filters_of(module: &Module, symbols: &mut Symbols) -> Option<Vec<DerivedFilter>> {
    let compiled = compile(module, &mut Operators::new(None));
    (compiled.skeleton_errors == SkeletonErrors::Impossible)
        .then(|| derive_filters(module, FilterTarget::Remote, symbols))
        .flatten()
}

/// Returns the derived filters of a query, or `None` if the query must run on every document.
pub(crate) fn derive_filters(
    module: &Module,
    target: FilterTarget,
    symbols: &mut Symbols,
) -> Option<Vec<DerivedFilter>> {
    let query = &*desugar(module);
    let total_filter = LazyCell::new(|| (target == FilterTarget::Index).then(|| total::total_filter(&module.body))?);
    // Each fork and each lowering may add a filter. If there are too many, retry with a coarser translation.
    [(true, MAX_LOWERINGS), (false, MAX_LOWERINGS), (false, 0)]
        .into_iter()
        .find_map(|(may_fork, lowerings_left)| {
            let translator = Translator { lowerings_left, may_fork, ..Translator::new(target, symbols) };
            try_derive(query, translator, || total_filter.as_ref())
        })
        .or_else(|| Some(vec![lower_filter(total_filter.as_ref()?, symbols)]))
}

/// Returns an error filter for the skeleton of a query, if the skeleton has constants. Checking such skeletons one by
/// one would cost an evaluation for each subscription.
pub(crate) fn skeleton_filter(module: &Module, symbols: &mut Symbols) -> Option<DerivedFilter> {
    let is_constant = |expr: &Expr| match expr {
        Expr::Literal(Literal::String(text)) => &**text != SKELETON_TEXT,
        _ => matches!(expr, Expr::Literal(_)),
    };
    let skeleton = fallible_skeleton(&module.body).filter(|skeleton| contains(skeleton, &is_constant))?;
    Some(lower_filter(&total::skeleton_errors(&skeleton)?, symbols))
}

/// Whether each derived filter of a query tests a string, even without the total filter.
pub(crate) fn all_filters_test(module: &Module, text: &str) -> bool {
    let (query, mut symbols) = (desugar(module), Symbols::default());
    let translator = Translator {
        lowerings_left: MAX_LOWERINGS,
        may_fork: true,
        ..Translator::new(FilterTarget::Index, &mut symbols)
    };
    let constant = Constant::String(text.into());
    try_derive(&query, translator, || None)
        .is_some_and(|filters| filters.iter().all(|filter| filter.constants.contains(&constant)))
}

pub(crate) fn lower_filter(condition: &Expr, symbols: &mut Symbols) -> DerivedFilter {
    let mut builder = QueryBuilder::default();
    let root = Lowering::of_filter(&mut builder, symbols, false).expr(condition);
    extract_filter(&builder, root)
}

fn try_derive<'e, 't>(
    query: &'e Expr,
    mut translator: Translator<'e, '_>,
    total_filter: impl FnOnce() -> Option<&'t Expr>,
) -> Option<Vec<DerivedFilter>> {
    if is_selecting(query) {
        translator.derive_for_selecting_query(query)
    } else {
        translator.derive_for_items(query)
    }?;
    if translator.builder.cells.len() > MAX_CELLS {
        return None;
    }
    if (translator.is_approximate || translator.coarse_error_count > 0)
        && let Some(total_filter) = total_filter()
    {
        translator.narrow(total_filter);
    }
    let Translator { builder, mut filter_roots, .. } = translator;
    // List the filter for results before its error filters.
    filter_roots.reverse();
    let mut filters: Vec<DerivedFilter> = Vec::with_capacity(filter_roots.len());
    for filter in filter_roots.into_iter().map(|root| extract_filter(&builder, root)) {
        if !filters.contains(&filter) {
            filters.push(filter);
        }
        if filters.len() > MAX_FILTERS {
            return None;
        }
    }
    Some(filters)
}

/// Derives the XPath 1.0 condition of a projection's items, or `None` if nothing can be required of them.
///
/// If the filter is false at a node, one of the query's conditions is false there, so the node causes neither a result
/// nor an error. `conditions` are the node's predicates. `loop_tail` gives the variable to which the node is bound, and
/// the clauses after its `for` clause.
pub(crate) fn item_filter(
    conditions: &[Expr],
    loop_tail: Option<(Slot, &[Clause])>,
    symbols: &mut Symbols,
) -> Option<DerivedFilter> {
    let mut translator = Translator::new(FilterTarget::Projection, symbols);
    let mut required: Vec<ExprId> =
        conditions.iter().filter_map(|condition| translator.true_or_failing(condition, Scope::Predicate)).collect();
    if let Some((slot, clauses)) = loop_tail {
        let mut bound = vec![slot];
        for clause in clauses {
            match clause {
                Clause::Let { slot, value } => {
                    translator.lets.insert(*slot, value);
                }
                // This clause could fail before the later conditions are tested.
                Clause::For { sequence, .. } if !is_infallible_path(sequence, &bound) => break,
                Clause::For { slot, .. } => bound.push(*slot),
                Clause::Where(condition) => {
                    let mut operands = Vec::new();
                    collect_conjuncts(condition, &mut operands);
                    required.extend(
                        operands
                            .iter()
                            .filter_map(|operand| translator.true_or_failing(operand, Scope::Variable(slot))),
                    );
                }
                // Keys are computed, and may fail, even for tuples that later conditions reject.
                Clause::OrderBy(_) | Clause::GroupBy(_) => break,
            }
        }
    }
    let first = required.pop()?;
    let conjunction =
        required.into_iter().fold(first, |conjunction, next| translator.builder.expr(Filter::And(next, conjunction)));
    (translator.builder.cells.len() <= MAX_CELLS).then(|| extract_filter(&translator.builder, conjunction))
}

/// Whether an expression is a path that cannot fail, from the document or from one of the `bound` variables.
fn is_infallible_path(expr: &Expr, bound: &[Slot]) -> bool {
    let is_known_start = |start: &Expr| match start {
        Expr::Root => true,
        Expr::Variable(slot) => bound.contains(slot),
        _ => false,
    };
    let is_infallible_step =
        |step: &Step| matches!(step, Step::Axis { predicates, .. } if predicates.iter().all(is_infallible));
    match expr {
        Expr::Path(path) => is_known_start(&path.start) && path.steps.iter().all(is_infallible_step),
        start => is_known_start(start),
    }
}

/// Copies one expression out of the shared builder, and renumbers its constants.
fn extract_filter(builder: &QueryBuilder, root: ExprId) -> DerivedFilter {
    let mut cells = Vec::new();
    builder.query(root).extract(&mut cells);
    let mut constants = Vec::new();
    for cell in &mut cells {
        *cell = cell.map_slot(|slot| {
            constants.push(builder.constants[slot as usize].clone());
            constants.len() as u32 - 1
        });
    }
    DerivedFilter { cells, constants }
}

/// Says which node of the query is the context node of the filter being built. XPath 1.0 binds no variables, so a
/// filter can refer only to that node and to the document.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Scope {
    /// The document. No `for` variable can be expressed.
    Document,
    /// The binding of this variable. The query's `.` still means the document.
    Variable(Slot),
    /// The binding of a variable that is quantified inside a predicate. The predicate's `.` cannot be expressed.
    VariableInPredicate(Slot),
    /// The node that a predicate tests, which is also the query's `.`.
    Predicate,
}

/// The state of one attempt to derive the filters of a query. Each file of this folder adds methods.
///
/// All expressions are built in one `builder`. A translating method returns the filter for the expression's value, and
/// records the expression's errors in `error_filters` as a side effect. Complete filters on the document are collected
/// in `filter_roots`.
struct Translator<'e, 's> {
    builder: QueryBuilder,
    symbols: &'s mut Symbols,
    lets: HashMap<Slot, &'e Expr, FixedState>,
    /// The variables that are bound to the values of nodes, rather than to the nodes.
    atomized_variables: Vec<Slot>,
    scope: Scope,
    /// The conditions under which the current expression fails, relative to `scope`.
    error_filters: Vec<ExprId>,
    filter_roots: Vec<ExprId>,
    /// The members of `filter_roots` that are not error filters.
    result_roots: Vec<ExprId>,
    /// Whether the filters lack a condition of the query.
    is_approximate: bool,
    lowerings_left: usize,
    /// Whether the branches of an `if` and the members of a sequence may get separate filters. Only the first attempt
    /// allows that.
    may_fork: bool,
    target: FilterTarget,
    /// The number of *coarse* error filters so far. Each assumes that an untranslatable predicate fails at every node
    /// that it tests.
    coarse_error_count: usize,
    visits: usize,
    depth: usize,
}

impl<'e, 's> Translator<'e, 's> {
    fn new(target: FilterTarget, symbols: &'s mut Symbols) -> Translator<'e, 's> {
        Translator {
            builder: QueryBuilder::default(),
            symbols,
            lets: HashMap::default(),
            atomized_variables: Vec::new(),
            scope: Scope::Document,
            error_filters: Vec::new(),
            filter_roots: Vec::new(),
            result_roots: Vec::new(),
            is_approximate: false,
            lowerings_left: 0,
            may_fork: false,
            target,
            coarse_error_count: 0,
            visits: 0,
            depth: 0,
        }
    }

    /// Adds the total filter to the filters that match too often. They still give the index something to look up.
    fn narrow(&mut self, total_filter: &Expr) {
        let is_wide = |root: &mut ExprId| self.coarse_error_count > 0 || self.result_roots.contains(root);
        let wide: Vec<ExprId> = self.filter_roots.extract_if(.., is_wide).collect();
        if !wide.is_empty() {
            let any_wide = self.builder.chain(&wide, Filter::Or);
            let total = Lowering::of_filter(&mut self.builder, self.symbols, false).expr(total_filter);
            self.filter_roots.push(self.builder.expr(Filter::And(any_wide, total)));
        }
    }

    /// Runs a recursive translation, or returns `None` if the limit on visits or depth is reached.
    fn descend<T>(&mut self, translate: impl FnOnce(&mut Self) -> Option<T>) -> Option<T> {
        if self.visits >= MAX_VISITS || self.depth >= MAX_DEPTH {
            return None;
        }
        self.visits += 1;
        self.depth += 1;
        let translated = translate(self);
        self.depth -= 1;
        translated
    }

    /// Returns one filter that matches wherever a condition is true or fails, or `None` if there is no such filter.
    fn true_or_failing(&mut self, condition: &'e Expr, scope: Scope) -> Option<ExprId> {
        let (approximation, error_filters) = self.in_scope(scope, |this| this.translate_condition(condition));
        let filter = approximation.filter.filter(|_| approximation.covers_errors || is_infallible(condition))?;
        Some(
            error_filters
                .into_iter()
                .fold(filter, |disjunction, error_filter| self.builder.expr(Filter::Or(disjunction, error_filter))),
        )
    }

    /// Derives filters for each selecting expression of a query, and skips the skeleton.
    fn derive_for_selecting_query(&mut self, expr: &'e Expr) -> Option<()> {
        match expr {
            Expr::Element(element) => element.content.iter().try_for_each(|part| match part {
                Part::Expr(expr) => self.derive_for_selecting_query(expr),
                Part::Text(_) => Some(()),
            }),
            Expr::Sequence(members) => members.iter().try_for_each(|member| self.derive_for_selecting_query(member)),
            _ if !is_selecting_expr(expr) => Some(()),
            _ => self.derive_for_items(expr),
        }
    }
}

fn collect_conjuncts<'e>(expr: &'e Expr, operands: &mut Vec<&'e Expr>) {
    match expr {
        Expr::And(a, b) => {
            collect_conjuncts(a, operands);
            collect_conjuncts(b, operands);
        }
        _ => operands.push(expr),
    }
}
