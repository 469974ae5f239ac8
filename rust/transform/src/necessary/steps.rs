//! Paths of a query as paths of a filter.

use super::conditions::Need;
use super::{Scope, Translator};
use crate::plan::{is_safe, node_test};
use sardonyx_query::ir::cells::{Axis, Expr as Filter, ExprId, NONE, NodeTest, PathStart, Step as FilterStep};
use sardonyx_query::syntax::xquery::ast::{Clause, Comparison, Expr, Flwor, Function, Literal, Slot, Step};

/// Where a path starts.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Start {
    Document,
    Context,
    Variable(Slot),
}

#[derive(Clone, Debug)]
struct PlainStep {
    axis: Axis,
    test: NodeTest,
    predicates: Vec<ExprId>,
    /// Where the predicates fail; [`NONE`] wherever there is such a node.
    faults: Vec<ExprId>,
}

/// A path that leads at least to the nodes that the query's path leads to.
#[derive(Clone, Debug)]
pub(super) struct Steps {
    pub(super) start: Start,
    steps: Vec<PlainStep>,
    /// Whether it leads to no others, and in the same order, wherever none of its faults holds.
    pub(super) is_exact: bool,
    /// Whether the query's path goes on where this one ends.
    pub(super) is_cut: bool,
    /// Whether the query has the values of these nodes.
    pub(super) is_atomized: bool,
}

impl Steps {
    /// The context alone.
    fn here() -> Steps {
        Steps { start: Start::Context, steps: Vec::new(), is_exact: true, is_cut: false, is_atomized: false }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.steps.is_empty()
    }

    /// Asks something of the nodes.
    pub(super) fn ask(&mut self, predicate: ExprId) {
        self.last().predicates.push(predicate);
    }

    fn last(&mut self) -> &mut PlainStep {
        if self.steps.is_empty() {
            let (axis, test) = (Axis::SelfAxis, NodeTest::Node);
            self.steps.push(PlainStep { axis, test, predicates: Vec::new(), faults: Vec::new() });
        }
        let last = self.steps.len() - 1;
        &mut self.steps[last]
    }

    /// Whether the query has these very nodes, or some of them.
    pub(super) fn are_nodes(&self) -> bool {
        !self.is_cut && !self.is_atomized
    }

    /// The same path up to each node at which a predicate fails.
    pub(super) fn faults(&self) -> impl Iterator<Item = Steps> {
        let steps = self.steps.iter().enumerate();
        steps.flat_map(|(at, step)| step.faults.iter().map(move |fault| (at, *fault))).map(|(at, fault)| {
            let mut steps = self.steps[..=at].to_vec();
            steps[at].predicates = if fault == NONE { Vec::new() } else { vec![fault] };
            Steps { steps, ..self.clone() }
        })
    }

    /// Whether the nodes have values that compare as untyped text or numbers: comments do not.
    pub(super) fn are_untyped(&self) -> bool {
        let untyped = |test: NodeTest| matches!(test, NodeTest::Name(_) | NodeTest::Any | NodeTest::Text);
        self.steps.last().is_none_or(|step| untyped(step.test))
    }
}

/// Whether a predicate only looks at positions, and can not fail.
pub(super) fn is_position(predicate: &Expr) -> bool {
    match predicate {
        Expr::Literal(Literal::Integer(_)) | Expr::Call(Function::Last | Function::Position, _) => true,
        Expr::Compare(Comparison::General(_) | Comparison::Value(_), a, b) => {
            [a, b].iter().all(|operand| !matches!(***operand, Expr::Compare(..)) && is_position(operand))
        }
        _ => false,
    }
}

impl<'e> Translator<'e, '_> {
    /// The nodes of an expression, if it is a path or a variable, or chooses among the nodes of one.
    pub(super) fn steps(&mut self, expr: &'e Expr) -> Option<Steps> {
        self.deeper(|this| this.steps_of(expr))
    }

    fn steps_of(&mut self, expr: &'e Expr) -> Option<Steps> {
        let start = |start: Start| Some(Steps { start, ..Steps::here() });
        match expr {
            Expr::Root => start(Start::Document),
            Expr::Context if self.scope == Scope::Predicate => start(Start::Context),
            Expr::Context if matches!(self.scope, Scope::Inner(_)) => None,
            Expr::Context => start(Start::Document),
            Expr::Variable(slot) => match self.lets.get(slot).copied() {
                // What a variable means does not depend on the predicate that it stands in.
                Some(value) if self.is_in_predicate() => self.within(Scope::Document, |this| this.steps(value)).0,
                Some(value) => self.steps(value),
                None => {
                    let is_context = [Scope::Variable(*slot), Scope::Inner(*slot)].contains(&self.scope);
                    let start = if is_context { Start::Context } else { Start::Variable(*slot) };
                    Some(Steps { start, is_atomized: self.atoms.contains(slot), ..Steps::here() })
                }
            },
            Expr::Call(Function::Data, arguments) => {
                Some(Steps { is_atomized: true, ..self.steps(arguments.first()?)? })
            }
            Expr::Call(Function::DistinctValues, arguments) if arguments.len() == 1 => {
                Some(Steps { is_atomized: true, is_exact: false, ..self.steps(&arguments[0])? })
            }
            Expr::Call(
                Function::Head | Function::Reverse | Function::Subsequence | Function::Tail | Function::Unordered,
                arguments,
            ) if arguments[1..].iter().all(|other| self.is_constant_number(other)) => {
                Some(Steps { is_exact: false, ..self.steps(&arguments[0])? })
            }
            Expr::Filter(primary, predicates) => {
                let mut steps = self.steps(primary).filter(Steps::are_nodes)?;
                for predicate in predicates {
                    if is_position(predicate) {
                        steps.is_exact = false;
                    } else {
                        self.restrict(&mut steps, Scope::Predicate, predicate);
                    }
                }
                Some(steps)
            }
            Expr::Flwor(flwor) => self.returned(flwor),
            Expr::Path(path) => {
                let mut steps = self.steps(&path.start)?;
                for step in &path.steps {
                    if steps.is_cut {
                        break;
                    }
                    self.push(&mut steps, step);
                }
                Some(steps)
            }
            _ => None,
        }
    }

    fn push(&mut self, steps: &mut Steps, step: &'e Step) {
        let test = match step {
            Step::Axis { axis, test, .. } if !steps.is_atomized => node_test(*axis, test, self.symbols),
            _ => None,
        };
        let (Step::Axis { axis, predicates, .. }, Some(test)) = (step, test) else {
            (steps.is_exact, steps.is_cut) = (false, true);
            return;
        };
        steps.steps.push(PlainStep { axis: *axis, test, predicates: Vec::new(), faults: Vec::new() });
        // A position depends only on the predicates of its own step.
        let was_exact = std::mem::replace(&mut steps.is_exact, true);
        for predicate in predicates {
            let position = match predicate {
                _ if !steps.is_exact => None,
                Expr::Literal(Literal::Integer(position)) if *position > 0 => {
                    Some(self.builder.number(*position as f64))
                }
                Expr::Call(Function::Last, _) => Some(self.builder.call(Function::Last, &[])),
                _ => None,
            };
            match position {
                Some(position) => steps.ask(position),
                None => self.restrict(steps, Scope::Predicate, predicate),
            }
        }
        steps.is_exact &= was_exact;
    }

    /// Asks a condition of the nodes, which are the context of `scope`.
    fn restrict(&mut self, steps: &mut Steps, scope: Scope, condition: &'e Expr) {
        // Their value may be a number, which a predicate takes as a position.
        let is_position = scope == Scope::Predicate && matches!(condition, Expr::Variable(_) | Expr::If(..));
        let (need, faults) =
            self.within(scope, |this| if is_position { Need::UNKNOWN } else { this.condition(condition) });
        let step = steps.last();
        let is_condition = |id: &ExprId| !self.builder.query(*id).facts(*id).is_positional();
        let earlier: Vec<ExprId> = step.predicates.iter().copied().filter(is_condition).collect();
        step.faults.extend(faults.into_iter().map(|fault| self.guarded(fault, &earlier)));
        step.predicates.extend(need.filter);
        if !need.is_clear && !is_safe(condition) {
            steps.last().faults.push(NONE);
            self.rough += 1;
        }
        steps.is_exact &= need.is_exact;
    }

    /// The variable of a FLWOR expression with one `for` clause, and the nodes that its `where` clause leaves.
    pub(super) fn bound_nodes(&mut self, flwor: &'e Flwor) -> Option<(Slot, Steps)> {
        if self.is_in_predicate() {
            return None;
        }
        let mut bound: Option<(Slot, Steps)> = None;
        for (at, clause) in flwor.clauses.iter().enumerate() {
            match (clause, &mut bound) {
                (Clause::Let { slot, value }, _) => _ = self.lets.insert(*slot, value),
                (Clause::For { slot, sequence, .. }, None) => {
                    bound = Some((*slot, self.steps(sequence).filter(Steps::are_nodes)?));
                }
                (Clause::Where(condition), Some((slot, steps))) => {
                    self.restrict(steps, Scope::Variable(*slot), condition);
                }
                (Clause::OrderBy(_), Some((_, steps))) if at + 1 == flwor.clauses.len() => steps.is_exact = false,
                _ => return None,
            }
        }
        bound
    }

    /// The nodes of a FLWOR expression that returns those of its variable, or their children.
    fn returned(&mut self, flwor: &'e Flwor) -> Option<Steps> {
        let (slot, mut steps) = self.bound_nodes(flwor)?;
        let keys = if let Some(Clause::OrderBy(keys)) = flwor.clauses.last() { &keys[..] } else { &[] };
        let (below, faults) = self.within(Scope::Variable(slot), |this| {
            keys.iter().all(|key| this.key(&key.key)).then(|| this.steps(&flwor.result))?
        });
        // Other axes may lead to one node several times.
        let is_child = |step: &PlainStep| matches!(step.axis, Axis::Child | Axis::Attribute | Axis::SelfAxis);
        let below = below.filter(|own| own.start == Start::Context && !own.is_cut && own.steps.iter().all(is_child))?;
        steps.last().faults.extend(faults);
        // The children of nested nodes come in another order.
        steps.is_exact &= below.is_exact && below.is_empty();
        steps.is_atomized = below.is_atomized;
        steps.steps.extend(below.steps);
        Some(steps)
    }

    /// Notes where a key of `order by` or `group by` fails; false if that cannot be said.
    pub(super) fn key(&mut self, key: &'e Expr) -> bool {
        if let Some(nodes) = self.steps(key).filter(|steps| !steps.is_cut).and_then(|steps| self.nodes(&steps)) {
            self.note_several(nodes);
            return true;
        }
        self.number(key).is_some() || self.lowered_key(key).is_some()
    }

    fn is_in_predicate(&self) -> bool {
        matches!(self.scope, Scope::Predicate | Scope::Inner(_))
    }

    /// Translates something in another scope; with what makes it fail there.
    pub(super) fn within<T>(&mut self, scope: Scope, translate: impl FnOnce(&mut Self) -> T) -> (T, Vec<ExprId>) {
        let outer = (std::mem::replace(&mut self.scope, scope), std::mem::take(&mut self.faults));
        let translated = translate(self);
        let faults = std::mem::take(&mut self.faults);
        (self.scope, self.faults) = outer;
        (translated, faults)
    }

    /// Nodes as an expression of the scope, and what makes finding them fail; `None` if they start from elsewhere.
    pub(super) fn nodes(&mut self, steps: &Steps) -> Option<ExprId> {
        for fault in steps.faults() {
            let fault = self.expression(&fault)?;
            self.faults.push(fault);
        }
        self.expression(steps)
    }

    /// Nodes as an expression of the scope; `None` if they start from elsewhere.
    pub(super) fn expression(&mut self, steps: &Steps) -> Option<ExprId> {
        match steps.start {
            Start::Document => Some(self.path(PathStart::Root, steps)),
            Start::Context => Some(self.path(PathStart::Context, steps)),
            Start::Variable(_) => None,
        }
    }

    /// What a variable of a `let` clause stands for, if the expression is one.
    pub(super) fn resolved(&self, mut expr: &'e Expr) -> &'e Expr {
        while let Expr::Variable(slot) = expr
            && let Some(value) = self.lets.get(slot)
            && !(self.is_in_predicate() && value.uses_focus())
        {
            expr = value;
        }
        expr
    }

    /// Steps as an expression.
    pub(super) fn path(&mut self, start: PathStart, steps: &Steps) -> ExprId {
        let mut next = NONE;
        for step in steps.steps.iter().rev() {
            let predicates = self.builder.list(&step.predicates);
            next = self.builder.step(FilterStep { axis: step.axis, test: step.test, predicates, next });
        }
        if next == NONE && start == PathStart::Context {
            let (axis, test, predicates) = (Axis::SelfAxis, NodeTest::Node, NONE);
            next = self.builder.step(FilterStep { axis, test, predicates, next });
        }
        self.builder.expr(Filter::Path(start, next))
    }
}
