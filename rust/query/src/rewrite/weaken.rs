//! Necessary conditions of a filter, in a smaller language and independent of the time: what a site announces.
//!
//! A filter is weakened condition by condition. What the language can say is kept, and the rest becomes something that
//! follows from it, at worst the existence of the nodes that it reads. Under `not` the direction is reversed. A condition
//! that fails is neither true nor false, so a translation that is right only where nothing fails is necessary, but not
//! sufficient.

mod comparisons;
mod failures;
mod text;
mod values;

use crate::ir::cells::{
    Axis, Binder, Constant, Expr, ExprId, Function, NONE, NodeTest, PathStart, Query, QueryBuilder, Step, Type,
};
use crate::ir::symbols::{NameTest, SymbolTable};
use values::Bound;

/// The language of a weakened filter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    /// XPath 1.0 with its core functions only.
    Core,
    /// The language `xpath`, with the functions that it adds.
    Extended,
}

/// A filter that is true of every document of which `query` is true; `None` if that may be any document.
///
/// It has the symbols of `query`, and its root is its last cell.
pub fn weaken(
    query: Query<'_>,
    constants: &[Constant],
    symbols: &dyn SymbolTable,
    target: Target,
) -> Option<QueryBuilder> {
    let fuel = 10_000 + 100 * query.cells.len();
    let focus = Focus { node: 0, is_shared: true };
    let mut weakener = Weakener {
        query,
        constants,
        symbols,
        target,
        out: QueryBuilder::default(),
        variables: Vec::new(),
        focus,
        nodes: 0,
        fuel,
    };
    let root = match weakener.necessary(query.root, true) {
        Truth::Always => return None,
        Truth::Never => weakener.out.call(Function::False, &[]),
        Truth::When(root) => root,
    };
    let mut cells = Vec::new();
    weakener.out.query(root).extract(&mut cells);
    Some(QueryBuilder { cells, constants: weakener.out.constants })
}

/// Whether an expression is XPath 1.0 with its core functions only.
pub fn is_core(query: Query<'_>) -> bool {
    exprs(query).all(|expr| match expr {
        Expr::Call(function, _) => values::is_core(function),
        Expr::Or(..) | Expr::And(..) | Expr::Compare(..) | Expr::Arithmetic(..) | Expr::Negate(_) => true,
        Expr::Union(..) | Expr::Path(..) | Expr::Filter(..) | Expr::StringConstant(_) | Expr::NumberConstant(_) => true,
        _ => false,
    })
}

/// Whether an expression reads the current time.
pub fn uses_now(query: Query<'_>) -> bool {
    exprs(query).any(|expr| matches!(expr, Expr::Call(function, _) | Expr::Apply(function, _) if function.uses_now()))
}

fn exprs(query: Query<'_>) -> impl Iterator<Item = Expr> {
    (0..=query.root).filter_map(move |id| query.as_expr(id))
}

/// A condition of the result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Truth {
    Always,
    Never,
    /// An expression that is no number, so that it may be a predicate.
    When(ExprId),
}

/// The context in which the result is being written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Focus {
    /// Tells its node from those of other predicates.
    node: u32,
    /// Whether the source has the same one; not in the body of a quantifier that has become a predicate.
    is_shared: bool,
}

/// What a variable of the source stands for.
#[derive(Clone, Copy, Debug)]
enum Binding {
    /// An expression, in a focus.
    Value(ExprId, Focus),
    /// The node of a focus.
    Node(u32),
    Unknown,
}

struct Weakener<'a> {
    query: Query<'a>,
    constants: &'a [Constant],
    symbols: &'a dyn SymbolTable,
    target: Target,
    out: QueryBuilder,
    /// By slot, innermost last.
    variables: Vec<(u32, Binding)>,
    focus: Focus,
    /// How many focuses there have been.
    nodes: u32,
    /// Visits that are left. Conditions of `if` and values of `let` are repeated, which could go on exponentially.
    fuel: usize,
}

impl<'a> Weakener<'a> {
    /// A condition that is true wherever an expression has this effective boolean value.
    fn necessary(&mut self, id: ExprId, value: bool) -> Truth {
        let Some(expr) = self.visit(id) else { return Truth::Always };
        if let Some(same) = self.same(id) {
            let truth = self.truth_of(same.id);
            return if value { truth } else { self.not(truth) };
        }
        match expr {
            Expr::And(a, b) | Expr::Or(a, b) => {
                let (a, b) = (self.necessary(a, value), self.necessary(b, value));
                if matches!(expr, Expr::And(..)) == value { self.and(a, b) } else { self.or(a, b) }
            }
            Expr::Hinted(hint, inner) => match self.necessary(inner, value) {
                Truth::Always if value => self.necessary(hint, true),
                found => found,
            },
            Expr::If(condition, then, otherwise) => {
                self.either(condition, |this, holds| this.necessary(if holds { then } else { otherwise }, value))
            }
            Expr::Bind(Binder::Let, slot, bound, body) => {
                self.bound(slot, Binding::Value(bound, self.focus), |this| this.necessary(body, value))
            }
            Expr::Bind(binder @ (Binder::Some | Binder::Every), slot, range, body)
                if (binder == Binder::Some) == value =>
            {
                self.for_one(slot, range, |this| this.necessary(body, value))
            }
            Expr::Bind(Binder::Every, slot, range, body) => self.for_all(slot, range, body, true),
            Expr::Bind(Binder::Some, slot, range, body) => self.for_all(slot, range, body, false),
            // The first item decides, and is the first of some iteration.
            Expr::Bind(Binder::For, slot, range, body) if value => {
                self.for_one(slot, range, |this| this.necessary(body, true))
            }
            Expr::Compare(op, a, b) | Expr::General(op, a, b) | Expr::Value(op, a, b) => {
                self.comparison(op, a, b, matches!(expr, Expr::Compare(..)), value)
            }
            Expr::Call(function, list) | Expr::Apply(function, list) => {
                let arguments: Vec<ExprId> = self.query.list(list).collect();
                match (function, &arguments[..]) {
                    (Function::Not, [inner]) => self.necessary(*inner, !value),
                    (Function::Boolean, [inner]) => self.necessary(*inner, value),
                    (Function::Exists | Function::Empty, [inner]) if (function == Function::Exists) == value => {
                        self.not_empty(*inner)
                    }
                    (Function::Exists | Function::Empty, [inner]) => self.empty(*inner),
                    _ => {
                        self.text_condition(function, &arguments, value).unwrap_or_else(|| self.by_existence(id, value))
                    }
                }
            }
            Expr::Castable(_, false, inner) if value => self.not_empty(inner),
            Expr::Fails(inner) if value => self.failing(inner),
            _ => self.by_existence(id, value),
        }
    }

    /// What is true is not empty, and nodes that are false are.
    fn by_existence(&mut self, id: ExprId, value: bool) -> Truth {
        if value { self.not_empty(id) } else { self.empty(id) }
    }

    /// A condition that is true only where an expression is true.
    fn sufficient(&mut self, id: ExprId) -> Truth {
        let Some(expr) = self.visit(id) else { return Truth::Never };
        match (self.same(id), expr) {
            (Some(same), _) if same.is_total => self.truth_of(same.id),
            (_, Expr::And(a, b) | Expr::Or(a, b)) => {
                let (a, b) = (self.sufficient(a), self.sufficient(b));
                if matches!(expr, Expr::And(..)) { self.and(a, b) } else { self.or(a, b) }
            }
            (_, Expr::Path(..) | Expr::Filter(..) | Expr::Union(..)) => {
                self.nodes(id, Bound::Subset).map_or(Truth::Never, Truth::When)
            }
            (Some(same), _) => {
                let (holds, fails) = (self.truth_of(same.id), self.failing(id));
                let is_safe = self.not(fails);
                self.and(holds, is_safe)
            }
            (_, Expr::Compare(op, a, b)) if matches!(self.resolved(a), Expr::Key(..)) => {
                self.sufficient_for_key(op, a, b).unwrap_or(Truth::Never)
            }
            _ if self.query.facts(id).can_fail() => Truth::Never,
            _ => {
                let may_be_false = self.necessary(id, false);
                self.not(may_be_false)
            }
        }
    }

    /// A condition that is true wherever an expression has an item.
    fn not_empty(&mut self, id: ExprId) -> Truth {
        let Some(expr) = self.visit(id) else { return Truth::Always };
        if let Some(nodes) = self.nodes(id, Bound::Superset) {
            return Truth::When(nodes);
        }
        match expr {
            Expr::Cast(_, _, a) | Expr::Minus(a) | Expr::Treat(_, a) | Expr::Except(a, _) | Expr::Filter(a, _) => {
                self.not_empty(a)
            }
            Expr::Path(PathStart::Expr(a), _) => self.not_empty(a),
            Expr::Calculate(_, a, b) | Expr::Range(a, b) | Expr::Intersect(a, b) | Expr::Order(_, a, b) => {
                let (a, b) = (self.not_empty(a), self.not_empty(b));
                self.and(a, b)
            }
            Expr::Union(a, b) => self.any([a, b], Self::not_empty),
            Expr::Sequence(members) => self.any(self.query.list(members), Self::not_empty),
            Expr::Each(a, b) | Expr::Map(a, b) => match self.nodes(a, Bound::Superset) {
                Some(nodes) if !self.query.facts(b).uses_position() => {
                    self.having(nodes, true, |this| this.not_empty(b))
                }
                _ => self.not_empty(a),
            },
            Expr::If(condition, then, otherwise) => {
                self.either(condition, |this, holds| this.not_empty(if holds { then } else { otherwise }))
            }
            Expr::Bind(Binder::Let, slot, bound, body) => {
                self.bound(slot, Binding::Value(bound, self.focus), |this| this.not_empty(body))
            }
            Expr::Bind(Binder::For, slot, range, body) => self.for_one(slot, range, |this| this.not_empty(body)),
            Expr::Apply(function, list) if values::keeps_empty(function) => {
                self.query.list(list).next().map_or(Truth::Always, |first| self.not_empty(first))
            }
            Expr::Apply(Function::Tokenize, list) => {
                self.query.list(list).next().map_or(Truth::Always, |first| self.has_text(first))
            }
            _ => Truth::Always,
        }
    }

    /// A condition that is true wherever an expression has no item.
    fn empty(&mut self, id: ExprId) -> Truth {
        let certain = self.nodes(id, Bound::Subset).map_or(Truth::Never, Truth::When);
        self.not(certain)
    }

    /// What follows from the branch of an `if` that is taken.
    fn either(&mut self, condition: ExprId, mut branch: impl FnMut(&mut Self, bool) -> Truth) -> Truth {
        self.any([true, false], |this, holds| {
            let (taken, found) = (this.necessary(condition, holds), branch(this, holds));
            this.and(taken, found)
        })
    }

    /// That `body` holds for an item of `range`, which the variable of `slot` is bound to.
    fn for_one(&mut self, slot: u32, range: ExprId, body: impl Fn(&mut Self) -> Truth) -> Truth {
        match self.nodes(range, Bound::Superset) {
            Some(nodes) => self.having(nodes, false, |this| this.bound(slot, Binding::Node(this.focus.node), body)),
            None => {
                let (some, inside) = (self.not_empty(range), self.bound(slot, Binding::Unknown, body));
                self.and(some, inside)
            }
        }
    }

    /// That `body` has a value for all items of `range`.
    fn for_all(&mut self, slot: u32, range: ExprId, body: ExprId, value: bool) -> Truth {
        let Some(nodes) = self.nodes(range, Bound::Subset) else { return Truth::Always };
        let exception = self.having(nodes, false, |this| {
            let inside = this.bound(slot, Binding::Node(this.focus.node), |this| this.necessary(body, value));
            this.not(inside)
        });
        self.not(exception)
    }

    /// That one of some nodes of the result satisfies a condition; `is_shared` if the source has it as its focus, too.
    fn having(&mut self, nodes: ExprId, is_shared: bool, condition: impl FnOnce(&mut Self) -> Truth) -> Truth {
        match self.focused(is_shared, condition) {
            Truth::Always => Truth::When(nodes),
            Truth::Never => Truth::Never,
            Truth::When(predicate) => Truth::When(self.filtered(nodes, predicate)),
        }
    }

    /// `(nodes)[predicate]`, as a path where that is the same.
    fn filtered(&mut self, nodes: ExprId, predicate: ExprId) -> ExprId {
        let written = self.out.query(nodes);
        if let Expr::Path(start, first) = written.expr(nodes) {
            let mut steps: Vec<Step> = written.steps(first).collect();
            let is_one_list = start == PathStart::Context && steps.len() == 1 && steps[0].axis == Axis::Child;
            if let Some(last) = steps.last_mut().filter(|_| is_one_list || !written.facts(predicate).is_positional()) {
                let predicates: Vec<ExprId> = written.list(last.predicates).chain([predicate]).collect();
                last.predicates = self.out.list(&predicates);
                return self.path(start, &steps);
            }
        }
        let predicates = self.out.list(&[predicate]);
        self.out.expr(Expr::Filter(nodes, predicates))
    }

    fn path(&mut self, start: PathStart, steps: &[Step]) -> ExprId {
        let first = steps.iter().rev().fold(NONE, |next, step| self.out.step(Step { next, ..*step }));
        self.out.expr(Expr::Path(start, first))
    }

    /// Whether nodes of the result are at most one.
    fn is_single(&self, nodes: ExprId) -> bool {
        let written = self.out.query(nodes);
        let Expr::Path(PathStart::Context | PathStart::Root, first) = written.expr(nodes) else { return false };
        written.steps(first).all(|step| match (step.axis, step.test) {
            (Axis::Attribute, NodeTest::Name(name)) => matches!(self.symbols.resolve(name), NameTest::Expanded("", _)),
            (axis, _) => matches!(axis, Axis::SelfAxis | Axis::Parent),
        })
    }

    fn focused<T>(&mut self, is_shared: bool, inside: impl FnOnce(&mut Self) -> T) -> T {
        self.nodes += 1;
        let outer = std::mem::replace(&mut self.focus, Focus { node: self.nodes, is_shared });
        let found = inside(self);
        self.focus = outer;
        found
    }

    fn bound<T>(&mut self, slot: u32, binding: Binding, inside: impl FnOnce(&mut Self) -> T) -> T {
        self.variables.push((slot, binding));
        let found = inside(self);
        self.variables.pop();
        found
    }

    fn binding(&self, slot: u32) -> Binding {
        self.variables.iter().rfind(|(own, _)| *own == slot).map_or(Binding::Unknown, |(_, binding)| *binding)
    }

    /// An expression of the source; for a variable its value, where that means the same here.
    fn resolved(&self, mut id: ExprId) -> Expr {
        loop {
            match self.query.expr(id) {
                Expr::Variable(slot) => match self.binding(slot) {
                    Binding::Value(value, focus) if focus == self.focus || self.query.facts(value).is_closed() => {
                        id = value;
                    }
                    _ => return Expr::Variable(slot),
                },
                other => return other,
            }
        }
    }

    /// As [`Self::resolved`]; `None` once too much has been looked at.
    fn visit(&mut self, id: ExprId) -> Option<Expr> {
        self.fuel = self.fuel.checked_sub(1)?;
        Some(self.resolved(id))
    }

    fn text_constant(&self, id: ExprId) -> Option<&'a str> {
        let Expr::StringConstant(slot) = self.resolved(id) else { return None };
        let Constant::String(text) = &self.constants[slot as usize] else { return None };
        Some(text)
    }

    fn kind(&self, written: ExprId) -> Type {
        self.out.query(written).facts(written).kind()
    }

    fn truth_of(&mut self, written: ExprId) -> Truth {
        match self.out.query(written).call(written) {
            Some(Function::True) => Truth::Always,
            Some(Function::False) => Truth::Never,
            _ if self.kind(written) == Type::Number => Truth::When(self.out.call(Function::Boolean, &[written])),
            _ => Truth::When(written),
        }
    }

    fn not(&mut self, truth: Truth) -> Truth {
        match truth {
            Truth::Always => Truth::Never,
            Truth::Never => Truth::Always,
            Truth::When(id) => Truth::When(self.out.call(Function::Not, &[id])),
        }
    }

    fn and(&mut self, a: Truth, b: Truth) -> Truth {
        match (a, b) {
            (Truth::When(a), Truth::When(b)) => Truth::When(self.out.expr(Expr::And(a, b))),
            (Truth::Always, other) | (other, Truth::Always) => other,
            _ => Truth::Never,
        }
    }

    fn or(&mut self, a: Truth, b: Truth) -> Truth {
        match (a, b) {
            (Truth::When(a), Truth::When(b)) => Truth::When(self.out.expr(Expr::Or(a, b))),
            (Truth::Never, other) | (other, Truth::Never) => other,
            _ => Truth::Always,
        }
    }

    /// The alternatives that some things lead to.
    fn any<T>(&mut self, things: impl IntoIterator<Item = T>, mut each: impl FnMut(&mut Self, T) -> Truth) -> Truth {
        let mut alternatives = Vec::new();
        for thing in things {
            match each(self, thing) {
                Truth::Always => return Truth::Always,
                Truth::Never => {}
                Truth::When(id) => alternatives.push(id),
            }
        }
        if alternatives.is_empty() { Truth::Never } else { Truth::When(self.out.chain(&alternatives, Expr::Or)) }
    }
}
