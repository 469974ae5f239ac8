//! Translates the paths of a query into paths of a derived filter.
//!
//! A [`FilterPath`] is kept as a list of steps, so that conditions can still be attached as predicates. The `emit_`
//! methods turn it into cells. Untranslatable predicates are dropped, and an untranslatable step truncates the path.

use super::conditions::Approximation;
use super::{Scope, Translator};
use crate::analysis::fallibility::is_infallible;
use crate::plan::streams::xpath_node_test;
use sardonyx_query::ir::cells::{Axis, Expr as Filter, ExprId, NONE, NodeTest, PathStart, Step as FilterStep};
use sardonyx_query::syntax::xquery::ast::{Clause, Comparison, Expr, Flwor, Function, Literal, Slot, Step};

/// The start of a path. A path from a `Variable` can be emitted only as a predicate on that variable's path.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum PathOrigin {
    Document,
    Context,
    Variable(Slot),
}

#[derive(Clone, Debug)]
struct PathStep {
    axis: Axis,
    test: NodeTest,
    predicates: Vec<ExprId>,
    /// The conditions under which the predicates fail. [`NONE`] means that they may fail at any node of the step.
    error_filters: Vec<ExprId>,
}

/// A path that selects a superset of the nodes of the query's path, or of a prefix of that path if it is truncated.
#[derive(Clone, Debug)]
pub(super) struct FilterPath {
    pub(super) start: PathOrigin,
    steps: Vec<PathStep>,
    /// Whether both paths select the same nodes in the same order, wherever no error filter matches.
    pub(super) is_exact: bool,
    /// Whether the query's path has further steps.
    pub(super) is_truncated: bool,
    /// Whether the query uses the values of the nodes, rather than the nodes.
    pub(super) is_atomized: bool,
}

impl FilterPath {
    fn context_node() -> FilterPath {
        FilterPath {
            start: PathOrigin::Context,
            steps: Vec::new(),
            is_exact: true,
            is_truncated: false,
            is_atomized: false,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.steps.is_empty()
    }

    pub(super) fn add_predicate(&mut self, predicate: ExprId) {
        self.last_step().predicates.push(predicate);
    }

    /// Returns the last step, after adding `self::node()` to an empty path.
    fn last_step(&mut self) -> &mut PathStep {
        if self.steps.is_empty() {
            let (axis, test) = (Axis::SelfAxis, NodeTest::Node);
            self.steps.push(PathStep { axis, test, predicates: Vec::new(), error_filters: Vec::new() });
        }
        let last = self.steps.len() - 1;
        &mut self.steps[last]
    }

    /// Whether the items of the query's expression are among the nodes of this path.
    pub(super) fn are_nodes(&self) -> bool {
        !self.is_truncated && !self.is_atomized
    }

    /// For each possible error of a predicate, returns the prefix of the path that selects the failing nodes.
    pub(super) fn failing_prefixes(&self) -> impl Iterator<Item = FilterPath> {
        let steps = self.steps.iter().enumerate();
        steps.flat_map(|(index, step)| step.error_filters.iter().map(move |error| (index, *error))).map(
            |(index, error)| {
                let mut steps = self.steps[..=index].to_vec();
                steps[index].predicates = if error == NONE { Vec::new() } else { vec![error] };
                FilterPath { steps, ..self.clone() }
            },
        )
    }

    /// Whether the nodes have untyped values, which can be compared with strings and numbers. Comments do not.
    pub(super) fn are_untyped(&self) -> bool {
        let untyped = |test: NodeTest| matches!(test, NodeTest::Name(_) | NodeTest::Any | NodeTest::Text);
        self.steps.last().is_none_or(|step| untyped(step.test))
    }
}

/// Whether a predicate depends only on positions, and cannot fail.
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
    /// Translates a path, a variable, or an expression that picks among the nodes of either.
    pub(super) fn translate_path(&mut self, expr: &'e Expr) -> Option<FilterPath> {
        self.descend(|this| this.translate_path_expr(expr))
    }

    /// The body of [`Self::translate_path`], without the check of the recursion limits.
    fn translate_path_expr(&mut self, expr: &'e Expr) -> Option<FilterPath> {
        let start = |start: PathOrigin| Some(FilterPath { start, ..FilterPath::context_node() });
        match expr {
            Expr::Root => start(PathOrigin::Document),
            Expr::Context if self.scope == Scope::Predicate => start(PathOrigin::Context),
            // In the test of `a[some $x in b satisfies $x = .]`, the filter's context node is `$x`, so the query's `.`,
            // which is `a`, cannot be expressed.
            Expr::Context if matches!(self.scope, Scope::VariableInPredicate(_)) => None,
            Expr::Context => start(PathOrigin::Document),
            Expr::Variable(slot) => match self.lets.get(slot).copied() {
                // The value of a `let` does not see the context item of the predicate that uses the variable.
                Some(value) if self.is_in_predicate() => {
                    self.in_scope(Scope::Document, |this| this.translate_path(value)).0
                }
                Some(value) => self.translate_path(value),
                None => {
                    let is_context = [Scope::Variable(*slot), Scope::VariableInPredicate(*slot)].contains(&self.scope);
                    let start = if is_context { PathOrigin::Context } else { PathOrigin::Variable(*slot) };
                    Some(FilterPath {
                        start,
                        is_atomized: self.atomized_variables.contains(slot),
                        ..FilterPath::context_node()
                    })
                }
            },
            Expr::Call(Function::Data, arguments) => {
                Some(FilterPath { is_atomized: true, ..self.translate_path(arguments.first()?)? })
            }
            Expr::Call(Function::DistinctValues, arguments) if arguments.len() == 1 => {
                Some(FilterPath { is_atomized: true, is_exact: false, ..self.translate_path(&arguments[0])? })
            }
            Expr::Call(
                Function::Head | Function::Reverse | Function::Subsequence | Function::Tail | Function::Unordered,
                arguments,
            ) if arguments[1..].iter().all(|argument| self.is_constant_number(argument)) => {
                Some(FilterPath { is_exact: false, ..self.translate_path(&arguments[0])? })
            }
            Expr::Filter(primary, predicates) => {
                let mut filter_path = self.translate_path(primary).filter(FilterPath::are_nodes)?;
                for predicate in predicates {
                    if is_position(predicate) {
                        filter_path.is_exact = false;
                    } else {
                        self.restrict_path(&mut filter_path, Scope::Predicate, predicate);
                    }
                }
                Some(filter_path)
            }
            Expr::Flwor(flwor) => self.translate_returned_path(flwor),
            Expr::Path(path) => {
                let mut filter_path = self.translate_path(&path.start)?;
                for step in &path.steps {
                    if filter_path.is_truncated {
                        break;
                    }
                    self.push_step(&mut filter_path, step);
                }
                Some(filter_path)
            }
            _ => None,
        }
    }

    fn push_step(&mut self, filter_path: &mut FilterPath, step: &'e Step) {
        let test = match step {
            Step::Axis { axis, test, .. } if !filter_path.is_atomized => xpath_node_test(*axis, test, self.symbols),
            _ => None,
        };
        let (Step::Axis { axis, predicates, .. }, Some(test)) = (step, test) else {
            (filter_path.is_exact, filter_path.is_truncated) = (false, true);
            return;
        };
        filter_path.steps.push(PathStep { axis: *axis, test, predicates: Vec::new(), error_filters: Vec::new() });
        // A position depends only on the predicates of the same step, so earlier steps may be inexact.
        let was_exact = std::mem::replace(&mut filter_path.is_exact, true);
        for predicate in predicates {
            let position = match predicate {
                _ if !filter_path.is_exact => None,
                Expr::Literal(Literal::Integer(position)) if *position > 0 => {
                    Some(self.builder.number(*position as f64))
                }
                Expr::Call(Function::Last, _) => Some(self.builder.call(Function::Last, &[])),
                _ => None,
            };
            match position {
                Some(position) => filter_path.add_predicate(position),
                None => self.restrict_path(filter_path, Scope::Predicate, predicate),
            }
        }
        filter_path.is_exact &= was_exact;
    }

    /// Adds a condition and its errors to the last step. `scope` says how the condition refers to the step's nodes.
    fn restrict_path(&mut self, filter_path: &mut FilterPath, scope: Scope, condition: &'e Expr) {
        // A predicate treats a number as a position. These two expressions may return one, but `translate_condition`
        // could translate them as booleans. It already gives up on arithmetic and numeric calls in a predicate.
        let is_position = scope == Scope::Predicate && matches!(condition, Expr::Variable(_) | Expr::If(..));
        let (approximation, error_filters) = self.in_scope(scope, |this| {
            if is_position { Approximation::UNKNOWN } else { this.translate_condition(condition) }
        });
        let step = filter_path.last_step();
        let is_non_positional = |id: &ExprId| !self.builder.query(*id).facts(*id).is_positional();
        let earlier: Vec<ExprId> = step.predicates.iter().copied().filter(is_non_positional).collect();
        step.error_filters
            .extend(error_filters.into_iter().map(|error_filter| self.guard_error_filter(error_filter, &earlier)));
        step.predicates.extend(approximation.filter);
        if !approximation.covers_errors && !is_infallible(condition) {
            filter_path.last_step().error_filters.push(NONE);
            // This error filter matches every node of the step, so the total filter must narrow it.
            self.coarse_error_count += 1;
        }
        filter_path.is_exact &= approximation.is_exact;
    }

    /// Translates the clauses of a FLWOR expression with a single `for`. Returns the variable, and its path with the
    /// `where` clauses as predicates.
    pub(super) fn translate_single_loop(&mut self, flwor: &'e Flwor) -> Option<(Slot, FilterPath)> {
        if self.is_in_predicate() {
            return None;
        }
        let mut bound: Option<(Slot, FilterPath)> = None;
        for (index, clause) in flwor.clauses.iter().enumerate() {
            match (clause, &mut bound) {
                (Clause::Let { slot, value }, _) => _ = self.lets.insert(*slot, value),
                (Clause::For { slot, sequence, .. }, None) => {
                    bound = Some((*slot, self.translate_path(sequence).filter(FilterPath::are_nodes)?));
                }
                (Clause::Where(condition), Some((slot, filter_path))) => {
                    self.restrict_path(filter_path, Scope::Variable(*slot), condition);
                }
                (Clause::OrderBy(_), Some((_, filter_path))) if index + 1 == flwor.clauses.len() => {
                    filter_path.is_exact = false
                }
                _ => return None,
            }
        }
        bound
    }

    /// Translates a FLWOR expression that returns its variable, or a path of child and attribute steps from it.
    fn translate_returned_path(&mut self, flwor: &'e Flwor) -> Option<FilterPath> {
        let (slot, mut filter_path) = self.translate_single_loop(flwor)?;
        let keys = if let Some(Clause::OrderBy(keys)) = flwor.clauses.last() { &keys[..] } else { &[] };
        let (returned, error_filters) = self.in_scope(Scope::Variable(slot), |this| {
            keys.iter().all(|key| this.record_key_errors(&key.key)).then(|| this.translate_path(&flwor.result))?
        });
        // Other axes may reach one node from several bindings, and a path would remove those duplicates.
        let is_child = |step: &PathStep| matches!(step.axis, Axis::Child | Axis::Attribute | Axis::SelfAxis);
        let returned = returned.filter(|path| {
            path.start == PathOrigin::Context && !path.is_truncated && path.steps.iter().all(is_child)
        })?;
        filter_path.last_step().error_filters.extend(error_filters);
        // If bindings nest, the loop does not return their children in document order.
        filter_path.is_exact &= returned.is_exact && returned.is_empty();
        filter_path.is_atomized = returned.is_atomized;
        filter_path.steps.extend(returned.steps);
        Some(filter_path)
    }

    /// Records the errors of a key of `order by` or `group by`. Returns `false` if they cannot be expressed.
    pub(super) fn record_key_errors(&mut self, key: &'e Expr) -> bool {
        if let Some(nodes) = self
            .translate_path(key)
            .filter(|filter_path| !filter_path.is_truncated)
            .and_then(|filter_path| self.emit_path_with_errors(&filter_path))
        {
            self.record_cardinality_error(nodes);
            return true;
        }
        // Both calls record the key's errors in `self.error_filters`. No filter needs the key's value.
        self.translate_number(key).is_some() || self.lower_key(key).is_some()
    }

    fn is_in_predicate(&self) -> bool {
        matches!(self.scope, Scope::Predicate | Scope::VariableInPredicate(_))
    }

    /// Runs a translation in another scope, and returns the error filters that it recorded, which are relative to that
    /// scope.
    pub(super) fn in_scope<T>(&mut self, scope: Scope, translate: impl FnOnce(&mut Self) -> T) -> (T, Vec<ExprId>) {
        let outer = (std::mem::replace(&mut self.scope, scope), std::mem::take(&mut self.error_filters));
        let translated = translate(self);
        let error_filters = std::mem::take(&mut self.error_filters);
        (self.scope, self.error_filters) = outer;
        (translated, error_filters)
    }

    /// Like [`Self::emit_path`], but also records the errors of the path's predicates.
    pub(super) fn emit_path_with_errors(&mut self, filter_path: &FilterPath) -> Option<ExprId> {
        for error_filter in filter_path.failing_prefixes() {
            let error_filter = self.emit_path(&error_filter)?;
            self.error_filters.push(error_filter);
        }
        self.emit_path(filter_path)
    }

    /// Builds the cells of a path. Returns `None` if the path starts at a variable that the scope cannot express.
    pub(super) fn emit_path(&mut self, filter_path: &FilterPath) -> Option<ExprId> {
        match filter_path.start {
            PathOrigin::Document => Some(self.emit_path_from(PathStart::Root, filter_path)),
            PathOrigin::Context => Some(self.emit_path_from(PathStart::Context, filter_path)),
            PathOrigin::Variable(_) => None,
        }
    }

    /// Replaces a `let` variable with its value, repeatedly, unless a predicate would capture the value's context item.
    pub(super) fn resolve_lets(&self, mut expr: &'e Expr) -> &'e Expr {
        while let Expr::Variable(slot) = expr
            && let Some(value) = self.lets.get(slot)
            && !(self.is_in_predicate() && value.uses_focus())
        {
            expr = value;
        }
        expr
    }

    pub(super) fn emit_path_from(&mut self, start: PathStart, filter_path: &FilterPath) -> ExprId {
        let mut next = NONE;
        for step in filter_path.steps.iter().rev() {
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
