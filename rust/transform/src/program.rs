//! Programs: XQuery expressions as they are evaluated.
//!
//! Constructors and FLWOR expressions are [`Operation`]s; everything else is cells, lowered once at registration. Where
//! an operation is inside of cells, they call back for it.

use super::evaluate::{asks, conditions_of};
use sardonyx_query::ir::cells::{self, Cell, Constant, ExprId, PathStart, Query, QueryBuilder};
use sardonyx_query::ir::symbols::Symbols;
use sardonyx_query::syntax::xquery::ast::{self, ExactName, Expr, Module, NodeName, OrderKey, Path, Slot, Step};
use sardonyx_query::syntax::xquery::lower::{Hosted, Lowering, is_long};
use std::collections::BTreeSet;
use std::hash::{Hash, Hasher};

/// An expression that is ready to be evaluated. Its name tests are numbers of the table that it was made with.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Program {
    pub(super) cells: Box<[Cell]>,
    pub(super) constants: Constants,
    /// The whole expression.
    pub(super) body: Operation,
    /// What the cells `Host(0)`, `Host(1)`, ... stand for.
    pub(super) hosted: Box<[Operation]>,
    /// Whether it or parts of it may be evaluated many times on one document.
    pub(super) is_repeated: bool,
}

/// Constants that can be a key: lowering makes only strings.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Constants(pub(super) Box<[Constant]>);

impl Eq for Constants {}

impl Hash for Constants {
    fn hash<H: Hasher>(&self, state: &mut H) {
        for constant in &self.0 {
            if let Constant::String(text) = constant {
                text.hash(state);
            }
        }
    }
}

/// An expression of a program.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Operation {
    /// Cells, and whether they [ask](asks) the document for something.
    Cells(ExprId, bool),
    Sequence(Box<[Operation]>),
    /// The condition and the two branches.
    If(ExprId, Box<[Operation; 2]>),
    Switch(Box<Switch>),
    Flwor(Box<Flwor>),
    /// A long path in parts: each but the first goes on from a variable that holds the value of the part before it.
    Path(Slot, Box<[ExprId]>),
    Element(Box<Element>),
    Attribute(Box<NodeName<ExprId>>, ExprId),
    Text(ExprId),
    Comment(Box<str>),
    /// Target and data.
    ProcessingInstruction(Box<(Box<str>, Box<str>)>),
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Switch {
    pub(super) operand: ExprId,
    /// The values of the cases of each result.
    pub(super) cases: Box<[(Box<[ExprId]>, Operation)]>,
    pub(super) default: Operation,
}

/// A FLWOR expression. Its clauses are divided at those that have to see all tuples before they give the first.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Flwor {
    pub(super) stages: Box<[Stage]>,
    /// The clauses behind the last stage.
    pub(super) clauses: Box<[Clause]>,
    pub(super) result: Operation,
}

/// Clauses up to and with an `order by` or a `group by`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Stage {
    pub(super) clauses: Box<[Clause]>,
    pub(super) keys: Keys,
    /// The variables that are read later and have to be kept for each tuple: their slots before and behind the stage.
    pub(super) kept: Box<[(Slot, Slot)]>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Keys {
    Order(Box<[OrderKey<ExprId>]>),
    /// Each with its slot behind the stage.
    Group(Box<[(Slot, ExprId)]>),
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Clause {
    For {
        slot: Slot,
        position: Option<Slot>,
        /// What it runs over, without the conditions.
        sequence: Operation,
        /// Predicates of the last step, which count as part of `where`.
        conditions: Box<[ExprId]>,
        /// Whether the sequence may raise an error, which a later condition that is false does not undo.
        may_fail: bool,
    },
    Let(Slot, ExprId),
    Where(ExprId),
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Element {
    pub(super) name: NodeName<ExprId>,
    pub(super) namespaces: Box<[(Box<str>, Box<str>)]>,
    pub(super) attributes: Box<[(ExactName, Parts<ExprId>)]>,
    pub(super) content: Parts<Operation>,
}

/// A part of an attribute's value or of an element's content.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Part<T> {
    Text(Box<str>),
    Enclosed(T),
}

pub(super) type Parts<T> = Box<[Part<T>]>;

impl Program {
    /// The program of an expression whose context item is a node, and whose variables have slots below `slots`.
    pub fn new(expr: &Expr, slots: Slot, symbols: &mut Symbols) -> Program {
        Program::compiled(expr, slots, false, symbols)
    }

    /// The same; `in_loop` says whether it is evaluated for each binding of some variable.
    pub(super) fn compiled(expr: &Expr, slots: Slot, in_loop: bool, symbols: &mut Symbols) -> Program {
        let mut builder = QueryBuilder::default();
        let mut compiler = Compiler { lowering: Lowering::new(&mut builder, symbols), spare: slots, in_loop };
        let body = compiler.operation(expr);
        let mut hosted = Vec::new();
        while let Some(&Hosted { expr, is_at_node }) = compiler.lowering.hosted.get(hosted.len()) {
            compiler.lowering.is_at_node = is_at_node;
            hosted.push(compiler.hosted(expr));
        }
        let is_repeated = slots > 0 || !hosted.is_empty();
        let constants = Constants(builder.constants.into());
        Program { cells: builder.cells.into(), constants, body, hosted: hosted.into(), is_repeated }
    }

    pub(super) fn query(&self, root: ExprId) -> Query<'_> {
        Query { cells: &self.cells, root }
    }

    /// What kind of expression it is, in words.
    pub(super) fn description(&self) -> &'static str {
        match self.body {
            Operation::Flwor(_) => "a FLWR expression",
            Operation::Path(..) => "a path",
            Operation::Cells(root, asks) => match self.query(root).expr(root) {
                cells::Expr::Path(..) | cells::Expr::Each(..) if asks => "a path",
                cells::Expr::Call(function, _) | cells::Expr::Apply(function, _) => function.name(),
                cells::Expr::Cast(to, ..) => to.qualified_name(),
                _ => "an expression",
            },
            _ => "an expression",
        }
    }
}

/// The program of a whole query, with a table of name tests of its own.
#[derive(Debug)]
pub struct Standalone {
    /// The program.
    pub program: Program,
    /// Its name tests.
    pub symbols: Symbols,
}

impl Standalone {
    /// That of a parsed query.
    pub fn new(module: &Module) -> Standalone {
        let mut symbols = Symbols::default();
        Standalone { program: Program::new(&module.body, module.slots, &mut symbols), symbols }
    }
}

/// Whether an expression has a constructor.
fn constructs(expr: &Expr) -> bool {
    use Expr::{Comment, ComputedAttribute, ComputedText, Element, ProcessingInstruction};
    matches!(expr, Element(_) | ComputedAttribute(..) | ComputedText(_) | Comment(_) | ProcessingInstruction(..))
        || expr.operands_ref().into_iter().any(|(operand, _)| constructs(operand))
}

struct Compiler<'l, 'e> {
    lowering: Lowering<'l, 'e>,
    /// A slot that no variable has.
    spare: Slot,
    /// Whether what is compiled may be evaluated many times, as in a loop.
    in_loop: bool,
}

impl<'e> Compiler<'_, 'e> {
    /// What cells call back for.
    fn hosted(&mut self, expr: &'e Expr) -> Operation {
        self.in_loop = true;
        if let Expr::Flwor(flwor) = expr { Operation::Flwor(Box::new(self.flwor(flwor))) } else { self.operation(expr) }
    }

    fn operation(&mut self, expr: &'e Expr) -> Operation {
        match expr {
            Expr::Sequence(members) => Operation::Sequence(members.iter().map(|one| self.operation(one)).collect()),
            Expr::If(condition, yes, no) => {
                Operation::If(self.lowering.expr(condition), Box::new([self.operation(yes), self.operation(no)]))
            }
            Expr::Switch(switch) => Operation::Switch(Box::new(self.switch(switch))),
            // As cells it is computed once. Constructed nodes would then be built and copied, instead of written at once.
            Expr::Flwor(_) if self.in_loop && expr.is_closed() && !constructs(expr) => {
                Operation::Cells(self.lowering.expr(expr), true)
            }
            Expr::Flwor(flwor) => Operation::Flwor(Box::new(self.flwor(flwor))),
            Expr::Path(path) => self.path(path, 0),
            Expr::Element(element) => Operation::Element(Box::new(self.element(element))),
            Expr::ComputedAttribute(name, value) => {
                Operation::Attribute(Box::new(self.name(name)), self.lowering.expr(value))
            }
            Expr::ComputedText(value) => Operation::Text(self.lowering.expr(value)),
            Expr::Comment(text) => Operation::Comment(text.clone()),
            Expr::ProcessingInstruction(target, data) => {
                Operation::ProcessingInstruction(Box::new((target.clone(), data.clone())))
            }
            _ => Operation::Cells(self.lowering.expr(expr), asks(expr)),
        }
    }

    /// A path without the last `left` predicates of its last step.
    fn path(&mut self, path: &'e Path, left: usize) -> Operation {
        if !is_long(&path.steps) {
            return Operation::Cells(self.lowering.path(&path.start, &path.steps, left), true);
        }
        let mut parts = vec![self.lowering.expr(&path.start)];
        let mut chunks = path.steps.split_inclusive(|step| matches!(step, Step::Expr(_))).peekable();
        while let Some(steps) = chunks.next() {
            let start = PathStart::Expr(self.lowering.builder.expr(cells::Expr::Variable(self.spare)));
            parts.push(self.lowering.steps(start, steps, if chunks.peek().is_none() { left } else { 0 }));
        }
        Operation::Path(self.spare, parts.into())
    }

    fn name(&mut self, name: &'e NodeName) -> NodeName<ExprId> {
        name.try_map(|value| Some(self.lowering.expr(value))).expect("every expression has cells")
    }

    fn switch(&mut self, switch: &'e ast::Switch) -> Switch {
        let operand = self.lowering.expr(&switch.operand);
        let cases = switch.cases.iter().map(|(values, result)| {
            (values.iter().map(|value| self.lowering.expr(value)).collect(), self.operation(result))
        });
        let cases = cases.collect();
        Switch { operand, cases, default: self.operation(&switch.default) }
    }

    fn flwor(&mut self, flwor: &'e ast::Flwor) -> Flwor {
        let around = self.in_loop;
        let (mut stages, mut clauses) = (Vec::new(), Vec::new());
        // The variables that may differ between tuples: those from the first `for` on.
        let mut varying: Vec<Slot> = Vec::new();
        // The variables that are known to be nodes of the document.
        let mut nodes = BTreeSet::new();
        for (at, clause) in flwor.clauses.iter().enumerate() {
            let (keys, mut kept): (Keys, Vec<(Slot, Slot)>) = match clause {
                ast::Clause::For { slot, position, sequence } => {
                    clauses.push(self.for_clause(*slot, *position, sequence, &mut nodes));
                    varying.extend(clause.slots());
                    self.in_loop = true;
                    continue;
                }
                ast::Clause::Let { slot, value } => {
                    let value = self.lowering.expr(value);
                    nodes.extend(self.gives_nodes(value, &nodes).then_some(*slot));
                    clauses.push(Clause::Let(*slot, value));
                    varying.extend((!varying.is_empty()).then_some(*slot));
                    continue;
                }
                ast::Clause::Where(condition) => {
                    clauses.push(Clause::Where(self.lowering.expr(condition)));
                    continue;
                }
                // One tuple is in order.
                ast::Clause::OrderBy(_) if varying.is_empty() => continue,
                ast::Clause::OrderBy(keys) => {
                    let keys = keys.iter().map(|key| key.with(self.lowering.expr(&key.key))).collect();
                    (Keys::Order(keys), varying.iter().map(|slot| (*slot, *slot)).collect())
                }
                ast::Clause::GroupBy(grouping) => {
                    varying = clause.slots();
                    let keys = grouping.keys.iter().map(|(slot, key)| (*slot, self.lowering.expr(key))).collect();
                    let others = grouping.others.iter().filter_map(|(slot, before)| match before {
                        Expr::Variable(before) => Some((*before, *slot)),
                        _ => None,
                    });
                    (Keys::Group(keys), others.collect())
                }
            };
            let mut read = BTreeSet::new();
            let later = flwor.clauses[at + 1..].iter().flat_map(ast::Clause::operands);
            later.chain([&flwor.result]).for_each(|expr| expr.add_variables(&mut read));
            kept.retain(|(_, slot)| read.contains(slot));
            stages.push(Stage { clauses: std::mem::take(&mut clauses).into(), keys, kept: kept.into() });
        }
        let result = self.operation(&flwor.result);
        self.in_loop = around;
        Flwor { stages: stages.into(), clauses: clauses.into(), result }
    }

    /// Whether cells give nodes and never fail, given the variables that do.
    fn gives_nodes(&self, root: ExprId, nodes: &BTreeSet<Slot>) -> bool {
        let query = self.lowering.builder.query(root);
        let is_known = |id| matches!(query.expr(id), cells::Expr::Variable(slot) if nodes.contains(&slot));
        let is_safe = |id| !query.facts(id).can_fail() && !query.facts(id).kind().is_sequence();
        match query.expr(root) {
            cells::Expr::Path(PathStart::Expr(start), first) if is_known(start) => {
                query.steps(first).all(|step| query.list(step.predicates).all(is_safe))
            }
            _ => is_known(root) || (is_safe(root) && query.facts(root).kind() == cells::Type::NodeSet),
        }
    }

    fn for_clause(
        &mut self,
        slot: Slot,
        position: Option<Slot>,
        sequence: &'e Expr,
        nodes: &mut BTreeSet<Slot>,
    ) -> Clause {
        let (sequence, conditions) = match sequence {
            Expr::Path(path) if position.is_none() => {
                let conditions = conditions_of(sequence);
                (self.path(path, conditions.len()), conditions)
            }
            _ => (self.operation(sequence), &[][..]),
        };
        let conditions = conditions.iter().map(|condition| self.lowering.focused(true, condition)).collect();
        let may_fail = !matches!(sequence, Operation::Cells(root, _) if self.gives_nodes(root, nodes));
        nodes.extend((!may_fail).then_some(slot));
        Clause::For { slot, position, sequence, conditions, may_fail }
    }

    fn element(&mut self, element: &'e ast::ElementConstructor) -> Element {
        let attributes = element.attributes.iter();
        let attributes = attributes.map(|(name, value)| (name.clone(), parts(value, |expr| self.lowering.expr(expr))));
        let attributes = attributes.collect();
        Element {
            name: self.name(&element.name),
            namespaces: element.namespaces.as_slice().into(),
            attributes,
            content: parts(&element.content, |expr| self.operation(expr)),
        }
    }
}

fn parts<'e, T>(parts: &'e [ast::Part], mut compile: impl FnMut(&'e Expr) -> T) -> Parts<T> {
    let part = |part: &'e ast::Part| match part {
        ast::Part::Text(text) => Part::Text(text.clone()),
        ast::Part::Expr(expr) => Part::Enclosed(compile(expr)),
    };
    parts.iter().map(part).collect()
}
