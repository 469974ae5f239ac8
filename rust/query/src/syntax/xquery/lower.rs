//! From a tree to the cells that the evaluator and the index take.
//!
//! The cells say literally what the tree says, but that `//a` is one step where no predicate counts positions, `.` steps
//! vanish, and chains of `and`, `or` and `|` are balanced trees.

use super::ast::{Axis, Clause, Comparison, Expr, Function, Literal, Name, NodeTest, SetOp, Slot, Step, TypeOp};
use crate::ir::cells::{
    self, Binder, CompareOp, Expr as Cell, ExprId, HostCall, NONE, NumberType, PathStart, QueryBuilder, Type,
};
use crate::ir::symbols::{NameTest, SymbolTable};
use crate::library::{ItemType, Occurrence, SequenceType};
use smallvec::SmallVec;
use std::collections::BTreeSet;

/// Each step that is an expression nests the cells of all steps before it, while XQuery allows any number of steps. So a
/// path with more of them is left to the host.
const MOST_EXPRESSION_STEPS: usize = 2;
/// A hosted expression with more uses of free variables has no [`HostCall::inputs`].
const MOST_INPUTS: usize = 16;

type Ids = SmallVec<ExprId, 4>;

/// An expression that has no cells, and is left to the [`Host`](crate::eval::Host).
#[derive(Clone, Copy, Debug)]
pub struct Hosted<'e> {
    /// A constructor, a FLWOR or switch expression, or a long path.
    pub expr: &'e Expr,
    /// Whether its context item is a node of the document.
    pub is_at_node: bool,
}

/// Lowers the expressions of one query.
pub struct Lowering<'l, 'e> {
    /// Where the cells go.
    pub builder: &'l mut QueryBuilder,
    symbols: &'l mut dyn SymbolTable,
    ignore_namespaces: bool,
    /// Whether the context item is a node of the document.
    pub is_at_node: bool,
    /// A variable that is the context item, but inside of predicates and steps.
    pub context_variable: Option<Slot>,
    is_xquery: bool,
    /// What the cells `Host(0)`, `Host(1)`, ... stand for; nothing in `xpath3`.
    pub hosted: Vec<Hosted<'e>>,
    /// Calls that are left to the host although they have cells. Each is identified by its address.
    pub hosted_calls: Vec<&'e Expr>,
}

/// A step whose cell is not built yet.
struct OpenStep {
    axis: Axis,
    test: cells::NodeTest,
    predicates: Ids,
}

/// The variable of an expression such as `$line` or `$line/price/@currency`.
fn variable_of_field(expr: &Expr) -> Option<Slot> {
    let is_plain = |step: &Step| matches!(step, Step::Axis { axis: Axis::Child | Axis::Attribute, predicates, .. } if predicates.is_empty());
    match expr {
        Expr::Variable(slot) => Some(*slot),
        Expr::Path(path) if path.steps.iter().all(is_plain) => variable_of_field(&path.start),
        _ => None,
    }
}

impl std::fmt::Debug for Lowering<'_, '_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Lowering").field("builder", &self.builder).field("hosted", &self.hosted).finish_non_exhaustive()
    }
}

impl<'l, 'e> Lowering<'l, 'e> {
    /// For an `xpath3` filter.
    pub fn of_filter(builder: &'l mut QueryBuilder, symbols: &'l mut dyn SymbolTable, ignore_namespaces: bool) -> Self {
        Lowering {
            builder,
            symbols,
            ignore_namespaces,
            is_at_node: true,
            context_variable: None,
            is_xquery: false,
            hosted: Vec::new(),
            hosted_calls: Vec::new(),
        }
    }

    /// For XQuery.
    pub fn new(builder: &'l mut QueryBuilder, symbols: &'l mut dyn SymbolTable) -> Self {
        Lowering { is_xquery: true, ..Lowering::of_filter(builder, symbols, false) }
    }

    /// Adds the cells of an expression.
    pub fn expr(&mut self, expr: &'e Expr) -> ExprId {
        let cell = match expr {
            Expr::Literal(value) => return literal(self.builder, value),
            Expr::Sequence(members) => {
                let members = self.all(members);
                Cell::Sequence(self.builder.list(&members))
            }
            Expr::Variable(slot) if self.context_variable == Some(*slot) => return self.context(),
            Expr::Variable(slot) => Cell::Variable(*slot),
            Expr::Root => Cell::Path(PathStart::Root, NONE),
            Expr::Context => return self.context(),
            Expr::Flwor(flwor) if !self.is_xquery => {
                let bindings = flwor.clauses.iter().map(|clause| match clause {
                    Clause::For { slot, position: None, sequence } => (Binder::For, *slot, sequence),
                    Clause::Let { slot, value } => (Binder::Let, *slot, value),
                    _ => unreachable!("XPath has only for and let"),
                });
                return self.bound(&mut { bindings }, &flwor.result);
            }
            Expr::Quantified { every, bindings, satisfies } => {
                let binder = if *every { Binder::Every } else { Binder::Some };
                return self.bound(&mut bindings.iter().map(|(slot, value)| (binder, *slot, value)), satisfies);
            }
            Expr::If(condition, yes, no) => Cell::If(self.expr(condition), self.expr(yes), self.expr(no)),
            Expr::Or(..) => return self.chain(expr, Cell::Or),
            Expr::And(..) => return self.chain(expr, Cell::And),
            Expr::Combine(SetOp::Union, ..) => return self.chain(expr, Cell::Union),
            Expr::Combine(SetOp::Intersect, a, b) => Cell::Intersect(self.expr(a), self.expr(b)),
            Expr::Combine(SetOp::Except, a, b) => Cell::Except(self.expr(a), self.expr(b)),
            Expr::Compare(comparison, a, b) => compared(*comparison, self.expr(a), self.expr(b)),
            Expr::Arithmetic(op, a, b) => Cell::Calculate(*op, self.expr(a), self.expr(b)),
            Expr::Negate(a) => Cell::Minus(self.expr(a)),
            Expr::Range(a, b) => Cell::Range(self.expr(a), self.expr(b)),
            Expr::Map(items, each) => {
                let items = self.expr(items);
                Cell::Map(items, self.focused(self.gives_nodes(items), each))
            }
            Expr::Typed(op, operand, wanted) => typed(*op, self.expr(operand), *wanted),
            Expr::Path(path) if !(self.is_xquery && is_long(&path.steps)) => {
                return self.path(&path.start, &path.steps, 0);
            }
            Expr::Filter(primary, predicates) => {
                let primary = self.expr(primary);
                let predicates = self.predicates(self.gives_nodes(primary), predicates);
                Cell::Filter(primary, self.builder.list(&predicates))
            }
            Expr::Call(Function::Fails, arguments) => Cell::Fails(self.expr(&arguments[0])),
            Expr::Call(function, arguments) if !self.hosted_calls.iter().any(|call| std::ptr::eq(*call, expr)) => {
                self.call(*function, arguments)
            }
            Expr::Call(..)
            | Expr::Flwor(_)
            | Expr::Switch(_)
            | Expr::Path(_)
            | Expr::Element(_)
            | Expr::ComputedAttribute(..)
            | Expr::ComputedText(_)
            | Expr::Comment(_)
            | Expr::ProcessingInstruction(..) => {
                self.hosted.push(Hosted { expr, is_at_node: self.is_at_node });
                let may_remember = matches!(expr, Expr::Flwor(_) | Expr::Path(_) | Expr::Call(..));
                let is_closed = may_remember && expr.is_closed();
                let has_inputs = may_remember && !is_closed && !expr.uses_focus();
                let mut inputs = Ids::new();
                if has_inputs {
                    self.add_inputs(expr, &mut BTreeSet::new(), &mut inputs);
                }
                let inputs = if inputs.len() > MOST_INPUTS { NONE } else { self.builder.list(&inputs) };
                Cell::Host(HostCall { number: self.hosted.len() as u32 - 1, is_closed, inputs })
            }
        };
        self.builder.expr(cell)
    }

    /// Adds a cell for each use of a variable that is not `bound`, with the steps that lead up from it. If only the
    /// value of the variable or of its field is read, the cell is `data()` of that.
    fn add_inputs(&mut self, expr: &'e Expr, bound: &mut BTreeSet<Slot>, inputs: &mut Ids) {
        let mut added_start = None;
        match expr {
            _ if inputs.len() > MOST_INPUTS => return,
            Expr::Variable(slot) if !bound.contains(slot) => inputs.push(self.expr(expr)),
            Expr::Path(path) if matches!(path.start, Expr::Variable(slot) if !bound.contains(&slot)) => {
                let (mut count, mut last_predicates) = (0, 0);
                while last_predicates == 0
                    && let Some(Step::Axis { axis, predicates, .. }) = path.steps.get(count)
                    && matches!(axis, Axis::Parent | Axis::Ancestor | Axis::AncestorOrSelf)
                {
                    (count, last_predicates) = (count + 1, predicates.len());
                }
                inputs.push(self.path(&path.start, &path.steps[..count], last_predicates));
                added_start = Some(&path.start);
            }
            Expr::Quantified { bindings, .. } => bound.extend(bindings.iter().map(|(slot, _)| *slot)),
            Expr::Flwor(flwor) => bound.extend(flwor.clauses.iter().flat_map(Clause::slots)),
            _ => {}
        }
        let atomises = match expr {
            Expr::Compare(Comparison::General(_) | Comparison::Value(_), ..)
            | Expr::Arithmetic(..)
            | Expr::Typed(TypeOp::Cast, ..) => true,
            Expr::Call(function, _) => function.reads_only_values(),
            _ => false,
        };
        for (operand, _) in expr.operands_ref() {
            if atomises
                && inputs.len() <= MOST_INPUTS
                && variable_of_field(operand).is_some_and(|slot| !bound.contains(&slot))
            {
                let value = self.call(Function::Data, std::slice::from_ref(operand));
                inputs.push(self.builder.expr(value));
            } else if !added_start.is_some_and(|start| std::ptr::eq(start, operand)) {
                self.add_inputs(operand, bound, inputs);
            }
        }
    }

    fn all(&mut self, members: &'e [Expr]) -> Ids {
        members.iter().map(|member| self.expr(member)).collect()
    }

    fn context(&mut self) -> ExprId {
        if self.is_at_node { self.builder.context_node() } else { self.builder.expr(Cell::ContextItem) }
    }

    fn gives_nodes(&self, id: ExprId) -> bool {
        self.builder.query(id).facts(id).kind() == Type::NodeSet
    }

    /// Adds an expression that has a context item of its own.
    pub fn focused(&mut self, is_at_node: bool, expr: &'e Expr) -> ExprId {
        let around = (std::mem::replace(&mut self.is_at_node, is_at_node), self.context_variable.take());
        let id = self.expr(expr);
        (self.is_at_node, self.context_variable) = around;
        id
    }

    fn predicates(&mut self, is_at_node: bool, predicates: &'e [Expr]) -> Ids {
        predicates.iter().map(|predicate| self.focused(is_at_node, predicate)).collect()
    }

    fn bound(&mut self, bindings: &mut dyn Iterator<Item = (Binder, u32, &'e Expr)>, body: &'e Expr) -> ExprId {
        let values: Vec<_> = bindings.map(|(binder, slot, value)| (binder, slot, self.expr(value))).collect();
        let body = self.expr(body);
        let bind = |body, (binder, slot, value)| self.builder.expr(Cell::Bind(binder, slot, value, body));
        values.into_iter().rev().fold(body, bind)
    }

    /// Operands in parentheses join the chain.
    fn chain(&mut self, chain: &'e Expr, operator: fn(ExprId, ExprId) -> Cell) -> ExprId {
        let (mut operands, mut open) = (Vec::new(), vec![chain]);
        while let Some(next) = open.pop() {
            match (chain, next) {
                (Expr::Or(..), Expr::Or(a, b))
                | (Expr::And(..), Expr::And(a, b))
                | (Expr::Combine(..), Expr::Combine(SetOp::Union, a, b)) => open.extend([&**b, &**a]),
                _ => operands.push(self.expr(next)),
            }
        }
        self.builder.chain(&operands, operator)
    }

    fn call(&mut self, function: Function, arguments: &'e [Expr]) -> Cell {
        let mut arguments = self.all(arguments);
        if arguments.is_empty() && function.defaults_to_context() {
            let mut context = self.context();
            if !self.is_at_node && matches!(function, Function::StringLength | Function::NormalizeSpace) {
                let item = self.builder.list(&[context]);
                context = self.builder.expr(Cell::Apply(Function::String, item));
            }
            arguments.push(context);
        }
        let arguments = self.builder.list(&arguments);
        match function {
            Function::Not | Function::Boolean | Function::True | Function::False => Cell::Call(function, arguments),
            _ => Cell::Apply(function, arguments),
        }
    }

    /// Adds a path without the last `left` predicates of its last step.
    pub fn path(&mut self, start: &'e Expr, steps: &'e [Step], left: usize) -> ExprId {
        let start = match start {
            Expr::Root => PathStart::Root,
            Expr::Context if self.is_at_node => PathStart::Context,
            Expr::Variable(slot) if self.context_variable == Some(*slot) => PathStart::Context,
            start => PathStart::Expr(self.expr(start)),
        };
        self.steps(start, steps, left)
    }

    /// The same from a start that has its cells.
    pub fn steps(&mut self, mut start: PathStart, steps: &'e [Step], left: usize) -> ExprId {
        let mut open = SmallVec::<OpenStep, 4>::new();
        for (at, step) in steps.iter().enumerate() {
            match step {
                Step::Axis { axis, test, predicates } => {
                    let count = predicates.len() - if at + 1 == steps.len() { left } else { 0 };
                    let mut step = self.open_step(*axis, test);
                    step.predicates.extend(self.predicates(true, &predicates[..count]));
                    self.push(&mut open, step);
                }
                Step::Expr(expr) => {
                    let nodes = self.close(start, &std::mem::take(&mut open));
                    let each = self.focused(true, expr);
                    start = PathStart::Expr(self.builder.expr(Cell::Each(nodes, each)));
                }
            }
        }
        self.close(start, &open)
    }

    fn push(&self, open: &mut SmallVec<OpenStep, 4>, mut step: OpenStep) {
        let is_bare = |step: &OpenStep, axis| {
            step.axis == axis && step.test == cells::NodeTest::Node && step.predicates.is_empty()
        };
        let is_positional = |id: &ExprId| self.builder.query(*id).facts(*id).is_positional();
        match open.last() {
            Some(_) if is_bare(&step, Axis::SelfAxis) => return,
            Some(last) if is_bare(last, Axis::SelfAxis) => drop(open.pop()),
            Some(last)
                if is_bare(last, Axis::DescendantOrSelf)
                    && matches!(step.axis, Axis::Child | Axis::Descendant)
                    && !step.predicates.iter().any(is_positional) =>
            {
                open.pop();
                step.axis = Axis::Descendant;
            }
            _ => {}
        }
        open.push(step);
    }

    fn close(&mut self, start: PathStart, steps: &[OpenStep]) -> ExprId {
        match (start, steps) {
            (PathStart::Expr(primary), []) => return primary,
            (PathStart::Context, []) => return self.builder.context_node(),
            _ => {}
        }
        let first = steps.iter().rev().fold(NONE, |next, step| {
            let predicates = self.builder.list(&step.predicates);
            self.builder.step(cells::Step { axis: step.axis, test: step.test, predicates, next })
        });
        self.builder.expr(Cell::Path(start, first))
    }

    /// A step without predicates of its own; a kind test that cells do not have becomes its first predicate.
    fn open_step(&mut self, axis: Axis, test: &NodeTest) -> OpenStep {
        let is_attribute = axis == Axis::Attribute;
        let mut predicates = Ids::new();
        let test = match test {
            NodeTest::Node => cells::NodeTest::Node,
            NodeTest::Any => cells::NodeTest::Any,
            NodeTest::Name(name) => self.name(Some(name)),
            NodeTest::Namespace(_) if self.ignore_namespaces => cells::NodeTest::Any,
            NodeTest::Namespace(uri) => cells::NodeTest::Name(self.symbols.intern(NameTest::Namespace(uri))),
            NodeTest::Local(local) => cells::NodeTest::Name(self.symbols.intern(NameTest::Local(local))),
            NodeTest::Text => cells::NodeTest::Text,
            NodeTest::Comment => cells::NodeTest::Comment,
            NodeTest::ProcessingInstruction(None) => cells::NodeTest::ProcessingInstruction,
            NodeTest::ProcessingInstruction(Some(target)) => {
                cells::NodeTest::ProcessingInstructionNamed(self.symbols.intern(NameTest::Expanded("", target)))
            }
            NodeTest::Element(name) if !is_attribute => self.name(name.as_ref()),
            NodeTest::Attribute(name) if is_attribute => self.name(name.as_ref()),
            NodeTest::Element(_) | NodeTest::Attribute(_) | NodeTest::Document => {
                predicates.push(self.kind_test(test));
                cells::NodeTest::Node
            }
        };
        OpenStep { axis, test, predicates }
    }

    fn name(&mut self, name: Option<&Name>) -> cells::NodeTest {
        let Some(Name { uri, local, .. }) = name else { return cells::NodeTest::Any };
        let test = if self.ignore_namespaces { NameTest::Local(local) } else { NameTest::Expanded(uri, local) };
        cells::NodeTest::Name(self.symbols.intern(test))
    }

    /// Whether the context node passes a kind test.
    fn kind_test(&mut self, test: &NodeTest) -> ExprId {
        let node = self.builder.context_node();
        let item = match test {
            NodeTest::Attribute(Some(name)) => {
                let step = |axis, test| OpenStep { axis, test, predicates: Ids::new() };
                let steps = [step(Axis::Parent, cells::NodeTest::Node), step(Axis::Attribute, self.name(Some(name)))];
                let named = self.close(PathStart::Context, &steps);
                return self.builder.expr(Cell::Intersect(node, named));
            }
            NodeTest::Attribute(None) => ItemType::Attribute,
            NodeTest::Document => ItemType::Document,
            _ => ItemType::Element,
        };
        self.builder.expr(Cell::InstanceOf(SequenceType { item, occurrence: Occurrence::One }, node))
    }
}

/// Whether an XQuery path is left to the host.
pub fn is_long(steps: &[Step]) -> bool {
    steps.iter().filter(|step| matches!(step, Step::Expr(_))).count() > MOST_EXPRESSION_STEPS
}

fn literal(builder: &mut QueryBuilder, value: &Literal) -> ExprId {
    match value {
        Literal::String(text) => builder.string(text),
        Literal::Integer(value) => builder.literal(NumberType::Integer, itoa::Buffer::new().format(*value)),
        Literal::Decimal(value) if value.scale() == 0 => builder.literal(NumberType::Decimal, &format!("{value}.0")),
        Literal::Decimal(value) => builder.literal(NumberType::Decimal, &value.to_string()),
        Literal::Big(text) if text.contains('.') => builder.literal(NumberType::Decimal, text),
        Literal::Big(text) => builder.literal(NumberType::Integer, text),
        Literal::Double(value) => {
            builder.literal(NumberType::Double, &format!("{:e}", value.0).replace("inf", "1e999"))
        }
    }
}

fn compared(comparison: Comparison, a: ExprId, b: ExprId) -> Cell {
    match comparison {
        Comparison::General(op) => Cell::General(op, a, b),
        Comparison::Value(op) => Cell::Value(op, a, b),
        Comparison::Same => Cell::Order(CompareOp::Equal, a, b),
        Comparison::Before => Cell::Order(CompareOp::Less, a, b),
        Comparison::After => Cell::Order(CompareOp::Greater, a, b),
    }
}

fn typed(op: TypeOp, operand: ExprId, wanted: SequenceType) -> Cell {
    let is_optional = wanted.occurrence == Occurrence::Optional;
    match (op, wanted.item) {
        (TypeOp::InstanceOf, _) => Cell::InstanceOf(wanted, operand),
        (TypeOp::Treat, _) => Cell::Treat(wanted, operand),
        (TypeOp::Cast, ItemType::Atomic(to)) => Cell::Cast(to, is_optional, operand),
        (TypeOp::Castable, ItemType::Atomic(to)) => Cell::Castable(to, is_optional, operand),
        _ => unreachable!("the parser admits casts to atomic types only"),
    }
}
