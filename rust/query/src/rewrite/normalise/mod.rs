//! The normal form of a filter: what the index, and every other engine, looks up and verifies.
//!
//! Spellings that mean the same end in the same few cells: constants are folded, `not` is pushed inward, unions are
//! distributed, quantifiers and `if` become predicates and alternatives, and comparisons of XPath 3.1 become those of 1.0
//! where they agree. What has no such form gets a [hint](Expr::Hinted). The normal form is true for exactly the
//! documents that the filter is true for; where the filter is unknown, it may be false instead.

mod comparisons;
mod conditions;
mod constants;
mod names;
mod paths;
mod searches;
mod sets;
mod texts;
mod variables;

use crate::ir::cells::{
    Binder, CompareOp, Constant, Expr, ExprId, Function, NONE, PathStart, Query, QueryBuilder, Step, Type,
};
use crate::ir::symbols::SymbolTable;
use crate::library::AtomicType;
use smallvec::SmallVec;
use std::cell::Cell;

/// Rewriting may visit, and a normal form may have as a tree, so many times the cells of the filter, and so many more.
const GROWTH: usize = 24;
const ROOM: usize = 2048;
/// Each term of a search repeats what is searched, so each byte of a search adds room for so many cells.
const ROOM_OF_SEARCH: usize = 12;
/// A longer search adds no room. It is a list, which is evaluated in one pass over the text.
const MOST_SEARCH_BYTES: usize = 8192;
/// Inlined variables make a normal form deeper; evaluating it recurses.
const DEEPER: usize = 64;

/// A normal form among the cells of its filter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Normal {
    /// Its root; that of the filter if that is normal as it is.
    pub root: ExprId,
    /// Whether filters that differ from this one only in their constants may have another form, or be invalid.
    pub reads_constants: bool,
}

/// Appends the normal form of the filter in a builder to its cells and constants. A filter whose normal form would be
/// too large stays as it is.
pub fn normalise(builder: &mut QueryBuilder, root: ExprId, symbols: &mut dyn SymbolTable) -> Normal {
    if is_normal(builder.query(root)) {
        return Normal { root, reads_constants: false };
    }
    let (cells, constants) = (builder.cells.len(), builder.constants.len());
    let query = builder.query(root);
    let casts = |to| (0..cells as u32).any(|id| matches!(query.as_expr(id), Some(Expr::Cast(own, ..)) if own == to));
    let (has_floats, has_months) =
        (casts(AtomicType::Float), casts(AtomicType::Duration) || casts(AtomicType::YearMonthDuration));
    // The parser has checked their patterns and searches.
    let has_patterns = (0..cells as u32)
        .any(|id| matches!(query.call(id), Some(Function::Matches | Function::Replace | Function::Search)));
    let search_bytes = (0..cells as u32).filter_map(|id| match query.as_expr(id)? {
        Expr::Call(Function::Search, list) | Expr::Apply(Function::Search, list) => {
            match &builder.constants[query.cells[query.list(list).nth(1)? as usize].slot()? as usize] {
                Constant::String(search) => Some(search.len()).filter(|bytes| *bytes <= MOST_SEARCH_BYTES),
                Constant::Number(_) => None,
            }
        }
        _ => None,
    });
    let limit = GROWTH * cells + ROOM + if has_patterns { ROOM_OF_SEARCH * search_bytes.sum::<usize>() } else { 0 };
    let mut normaliser =
        Normaliser { builder, symbols, fuel: Cell::new(limit), reads_constants: has_patterns, has_floats, has_months };
    let normal = normaliser.condition(root, true);
    let mut normal = normaliser.materialise(normal);
    let (reads_constants, is_finished) = (normaliser.reads_constants, normaliser.spend(0));
    if normal != root {
        let measures = measures(builder);
        let ((size, height), (_, before)) = (measures[normal as usize], measures[root as usize]);
        if !is_finished || size > limit || height > before + DEEPER {
            normal = root;
        }
    }
    Normal { root: compact(builder, normal, cells, constants), reads_constants }
}

/// Whether a filter only compares paths with constants, as most do.
fn is_normal(query: Query<'_>) -> bool {
    (0..query.cells.len() as u32).filter_map(|id| query.as_expr(id)).all(|expr| match expr {
        Expr::Path(start, _) => !matches!(start, PathStart::Expr(_)),
        Expr::Compare(op, a, b) => {
            let is_order = !matches!(op, CompareOp::Equal | CompareOp::NotEqual);
            let is_converted = is_order && matches!(query.expr(b), Expr::StringConstant(_));
            query.facts(a).kind() == Type::NodeSet && !is_converted
        }
        Expr::And(a, b) | Expr::Or(a, b) => [a, b].iter().all(|id| query.cells[*id as usize].slot().is_none()),
        Expr::StringConstant(_) | Expr::NumberConstant(_) => true,
        _ => false,
    })
}

/// Size and height of each cell as a tree; the rest of a list or a path is not below its beginning.
fn measures(builder: &QueryBuilder) -> Vec<(usize, usize)> {
    let query = builder.query(NONE);
    let mut measures: Vec<(usize, usize)> = Vec::with_capacity(builder.cells.len());
    for (id, cell) in builder.cells.iter().enumerate() {
        let (mut size, mut height) = (1_usize, 0);
        cell.map_references(|child| {
            size = size.saturating_add(measures[child as usize].0);
            height = height.max(measures[child as usize].1);
            child
        });
        measures.push((size, height + usize::from(query.as_expr(id as u32).is_some())));
    }
    measures
}

/// Drops the cells and constants behind the first ones that the normal form does not use; gives its root.
fn compact(builder: &mut QueryBuilder, root: ExprId, cells: usize, constants: usize) -> ExprId {
    let added = builder.cells.split_off(cells);
    let mut derived = builder.constants.split_off(constants);
    let Some(last) = (root as usize).checked_sub(cells) else { return root };
    let mut numbers = vec![NONE; last + 1];
    numbers[last] = 0;
    for at in (0..=last).rev() {
        if numbers[at] != NONE {
            added[at].map_references(|child| {
                if let Some(child) = (child as usize).checked_sub(cells) {
                    numbers[child] = 0;
                }
                child
            });
        }
    }
    for at in 0..=last {
        if numbers[at] == NONE {
            continue;
        }
        let cell =
            added[at].map_references(|child| (child as usize).checked_sub(cells).map_or(child, |at| numbers[at]));
        // Each derived constant has one cell.
        let cell = cell.map_slot(|slot| {
            let constant = std::mem::replace(&mut derived[slot as usize - constants], Constant::Number(0.0));
            builder.constants.push(constant);
            builder.constants.len() as u32 - 1
        });
        numbers[at] = builder.cells.len() as u32;
        builder.cells.push(cell);
    }
    numbers[last]
}

/// Where a condition is true.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Truth {
    Never,
    Always,
    /// Where this expression is; it is no number.
    Where(ExprId),
}

impl From<bool> for Truth {
    fn from(held: bool) -> Truth {
        if held { Truth::Always } else { Truth::Never }
    }
}

/// What a subexpression is to its parent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    /// It has the focus of its parent.
    Operand,
    /// It has a focus of its own.
    Step,
    Predicate,
}

type Ids = SmallVec<ExprId, 4>;

struct Normaliser<'n> {
    builder: &'n mut QueryBuilder,
    symbols: &'n mut dyn SymbolTable,
    /// Expressions that may still be visited.
    fuel: Cell<usize>,
    reads_constants: bool,
    /// Whether values may be of type `xs:float`, which order keys do not cover.
    has_floats: bool,
    /// Whether durations may be of another type than `xs:dayTimeDuration`.
    has_months: bool,
}

impl Normaliser<'_> {
    fn query(&self) -> Query<'_> {
        self.builder.query(NONE)
    }

    fn expr(&self, id: ExprId) -> Expr {
        self.query().expr(id)
    }

    fn kind(&self, id: ExprId) -> Type {
        self.query().facts(id).kind()
    }

    fn members(&self, list: u32) -> Ids {
        self.query().list(list).collect()
    }

    /// Takes the fuel for so many expressions; false if there is none, and whatever comes out then is discarded.
    fn spend(&self, fuel: usize) -> bool {
        self.fuel.set(self.fuel.get().saturating_sub(fuel));
        self.fuel.get() > 0
    }

    /// An expression, which is `known` if that is the same.
    fn add(&mut self, known: ExprId, expr: Expr) -> ExprId {
        if self.expr(known) == expr { known } else { self.builder.expr(expr) }
    }

    fn materialise(&mut self, truth: Truth) -> ExprId {
        match truth {
            Truth::Never => self.builder.call(Function::False, &[]),
            Truth::Always => self.builder.call(Function::True, &[]),
            Truth::Where(id) => id,
        }
    }

    /// An expression with the same value as this one, errors included.
    fn value(&mut self, id: ExprId) -> ExprId {
        if !self.spend(1) {
            return id;
        }
        match self.expr(id) {
            // It is evaluated strictly, and rewriting is only sound for filters.
            Expr::Fails(_) => return id,
            Expr::Bind(Binder::Let, slot, value, body) => {
                if let Some(inlined) = self.inlined(slot, value, body) {
                    return self.value(inlined);
                }
            }
            _ => {}
        }
        // That the items are nodes was not known where a variable stood for them.
        let are_nodes = matches!(self.expr(id), Expr::Filter(a, _) | Expr::Each(a, _) | Expr::Map(a, _) if self.kind(a) == Type::NodeSet);
        let id = self.rebuilt(id, &mut |this, child, role| {
            let child = if are_nodes && role != Role::Operand { this.at_node(child) } else { child };
            if role == Role::Predicate { this.predicate(child) } else { Some(this.value(child)) }
        });
        let id = self.distributed(id);
        let id = self.with_name_tests(id);
        self.folded(id)
    }

    /// An expression with its subexpressions replaced; `map` may drop predicates.
    fn rebuilt(&mut self, id: ExprId, map: &mut dyn FnMut(&mut Self, ExprId, Role) -> Option<ExprId>) -> ExprId {
        let mut list = |this: &mut Self, list: u32, role: Role| {
            let before = this.members(list);
            let after: Ids = before.iter().filter_map(|member| map(this, *member, role)).collect();
            if after == before { list } else { this.builder.list(&after) }
        };
        let expr = match self.expr(id) {
            Expr::Call(function, arguments) => Expr::Call(function, list(self, arguments, Role::Operand)),
            Expr::Apply(function, arguments) => Expr::Apply(function, list(self, arguments, Role::Operand)),
            Expr::Sequence(members) => Expr::Sequence(list(self, members, Role::Operand)),
            Expr::Filter(primary, predicates) => {
                let predicates = list(self, predicates, Role::Predicate);
                let primary = map(self, primary, Role::Operand).unwrap_or(primary);
                if predicates == NONE {
                    return primary;
                }
                Expr::Filter(primary, predicates)
            }
            Expr::Path(start, first) => {
                let before: SmallVec<Step, 8> = self.query().steps(first).collect();
                let mut after = before.clone();
                after.iter_mut().for_each(|step| step.predicates = list(self, step.predicates, Role::Predicate));
                let first = if after == before { first } else { self.chained(&after, NONE) };
                match start {
                    PathStart::Expr(a) => Expr::Path(PathStart::Expr(map(self, a, Role::Operand).unwrap_or(a)), first),
                    _ => Expr::Path(start, first),
                }
            }
            step @ (Expr::Each(a, b) | Expr::Map(a, b)) => {
                let (a, b) = (map(self, a, Role::Operand).unwrap_or(a), map(self, b, Role::Step).unwrap_or(b));
                if matches!(step, Expr::Each(..)) { Expr::Each(a, b) } else { Expr::Map(a, b) }
            }
            _ => {
                let cell = self.builder.cells[id as usize];
                let cells = [cell.map_references(|child| map(self, child, Role::Operand).unwrap_or(child))];
                Query { cells: &cells, root: 0 }.expr(0)
            }
        };
        self.add(id, expr)
    }

    /// Whether a filter may find an expression unknown. Predicates do not pass their errors on there.
    fn may_be_unknown(&self, id: ExprId) -> bool {
        let as_nodes = |operand| self.kind(operand) != Type::NodeSet || self.may_be_unknown(operand);
        match self.expr(id) {
            _ if !self.query().facts(id).can_fail() || !self.spend(1) => false,
            Expr::Path(PathStart::Expr(primary), _) => as_nodes(primary),
            Expr::Path(..) => false,
            Expr::Filter(primary, _) => self.may_be_unknown(primary),
            Expr::Union(a, b) => as_nodes(a) || as_nodes(b),
            _ => true,
        }
    }
}
