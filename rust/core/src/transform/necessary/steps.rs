//! Paths of a query as paths of a filter.

use super::{Scope, Translator};
use crate::transform::plan::{is_safe, node_test};
use crate::xpath::ast::{Axis, Expr as Filter, ExprId, NONE, NodeTest, PathStart, Step as FilterStep};
use crate::xquery::ast::{Expr, Function, Slot, Step};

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
    /// Whether it leads to no others.
    pub(super) is_exact: bool,
    /// Whether the query's path goes on where this one ends.
    pub(super) is_cut: bool,
}

impl Steps {
    /// The context alone.
    fn here() -> Steps {
        Steps { start: Start::Context, steps: Vec::new(), is_exact: true, is_cut: false }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.steps.is_empty()
    }

    /// Asks something of the nodes.
    pub(super) fn ask(&mut self, predicate: ExprId) {
        if self.steps.is_empty() {
            let (axis, test) = (Axis::SelfAxis, NodeTest::Node);
            self.steps.push(PlainStep { axis, test, predicates: Vec::new(), faults: Vec::new() });
        }
        if let Some(last) = self.steps.last_mut() {
            last.predicates.push(predicate);
        }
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

impl<'e> Translator<'e, '_> {
    /// The nodes of an expression, if it is a path or a variable.
    pub(super) fn steps(&mut self, expr: &'e Expr) -> Option<Steps> {
        let start = |start: Start| Some(Steps { start, ..Steps::here() });
        match expr {
            Expr::Root => start(Start::Document),
            Expr::Context if self.scope == Scope::Predicate => start(Start::Context),
            Expr::Context if matches!(self.scope, Scope::Inner(_)) => None,
            Expr::Context => start(Start::Document),
            Expr::Variable(slot) => match self.lets.get(slot).copied() {
                // What a variable means does not depend on the predicate that it stands in.
                Some(value) if self.scope == Scope::Predicate => {
                    self.within(Scope::Document, |this| this.steps(value)).0
                }
                Some(value) => self.steps(value),
                None if [Scope::Variable(*slot), Scope::Inner(*slot)].contains(&self.scope) => start(Start::Context),
                None => start(Start::Variable(*slot)),
            },
            Expr::Call(Function::Data, arguments) => self.steps(arguments.first()?),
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
            Step::Axis { axis, test, .. } => node_test(*axis, test, self.symbols),
            Step::Expr(_) => None,
        };
        let (Step::Axis { axis, predicates, .. }, Some(test)) = (step, test) else {
            (steps.is_exact, steps.is_cut) = (false, true);
            return;
        };
        let mut made = PlainStep { axis: *axis, test, predicates: Vec::new(), faults: Vec::new() };
        for predicate in predicates {
            let (need, faults) = self.within(Scope::Predicate, |this| this.condition(predicate));
            made.predicates.extend(need.filter);
            made.faults.extend(faults);
            if !need.is_clear && !is_safe(predicate) {
                made.faults.push(NONE);
            }
            steps.is_exact &= need.is_exact;
        }
        steps.steps.push(made);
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
