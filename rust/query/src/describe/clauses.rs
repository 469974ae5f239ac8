//! Why a document does or does not satisfy an expression, clause by clause.

mod first_node;
mod hints;
mod searches;
mod spelling;

use crate::eval::{EvaluateError, Evaluator, NodeRef, Value};
use crate::ir::cells::{CompareOp, ConstantRef, Expr, ExprId, Function, NONE, PathStart, Query, Step, StepId};
use crate::ir::display::Printer;
use crate::ir::semantics::{self, Type};
use crate::ir::symbols::SymbolTable;

/// Values shown of a comparison that failed.
const VALUES_SHOWN: usize = 5;
/// Characters shown of one value.
const VALUE_CHARACTERS: usize = 40;

/// Said of what is left when the budget of an explanation is spent.
const NOT_EVALUATED: &str = "not evaluated: the explanation would cost more than `limits.cost_limit`";

/// One clause of an expression and its fate in a document.
#[derive(Clone, Debug, PartialEq)]
pub struct Clause {
    /// Its text.
    pub text: String,
    /// Nesting, from 0.
    pub depth: usize,
    /// Whether it held (anywhere, for a clause inside a predicate); None if it was not evaluated on its own.
    pub held: Option<bool>,
    /// The nodes that it selected, or at which it held.
    pub nodes: Vec<NodeRef>,
    /// What was found, in words.
    pub reason: String,
    /// The hints in it: where the query and the document do not fit each other, and what to write.
    pub causes: Vec<String>,
}

/// Whether a document satisfies an expression, and its clauses, outer ones first: operands of `and`, `or` and `not`, the
/// steps of paths and their predicates, each with what the document made of it. Evaluated at the document node.
///
/// All together costs no more than the evaluator's limit: clauses beyond it say that they were not evaluated.
///
/// # Errors
/// If the expression alone costs more than that.
pub fn explain_clauses<'d>(
    evaluator: &mut Evaluator<'d>,
    query: Query<'d>,
    constants: &[ConstantRef<'d>],
    symbols: &dyn SymbolTable,
    prefixes: Option<&[(&str, &str)]>,
) -> Result<(bool, Vec<Clause>), EvaluateError> {
    let printer = Printer { query, constants, symbols, prefixes };
    let limit = evaluator.cost_limit();
    let held = evaluator.boolean(query, constants)?;
    let left = limit.saturating_sub(evaluator.cost());
    let error = error_of(evaluator);
    let mut explanation = Explanation { evaluator, left, error, held, query, constants, printer, clauses: Vec::new() };
    explanation.expression(query.root, &[NodeRef::ROOT], 0);
    let clauses = explanation.clauses;
    evaluator.allow(limit);
    Ok((held, clauses))
}

struct Explanation<'e, 'd, 'q> {
    evaluator: &'e mut Evaluator<'d>,
    /// What evaluations may still cost.
    left: u64,
    /// The dynamic error that made a condition unknown in the last evaluation, in words.
    error: Option<String>,
    /// Whether the whole expression holds.
    held: bool,
    query: Query<'d>,
    constants: &'q [ConstantRef<'d>],
    printer: Printer<'q>,
    clauses: Vec<Clause>,
}

type Outcome<T> = Result<T, EvaluateError>;
/// The nodes at which something held, and what was found in words.
type Found = (Vec<NodeRef>, String);

impl<'d, 'q> Explanation<'_, 'd, 'q> {
    /// One evaluation within what is left of the budget.
    fn run<T>(
        &mut self,
        evaluate: impl FnOnce(&mut Evaluator<'d>, Query<'d>, &'q [ConstantRef<'d>]) -> Outcome<T>,
    ) -> Outcome<T> {
        self.evaluator.allow(self.left);
        let outcome = evaluate(self.evaluator, self.query, self.constants);
        self.left = self.left.saturating_sub(self.evaluator.cost());
        self.error = error_of(self.evaluator);
        outcome
    }

    /// The nodes that a step selects from others, its first `predicates` predicates applied.
    fn step_nodes(&mut self, nodes: &[NodeRef], step: Step, predicates: usize) -> Outcome<Vec<NodeRef>> {
        self.run(|evaluator, query, constants| evaluator.step_nodes(query, constants, nodes, step, predicates))
    }

    /// Adds a clause, which counts as not evaluated until something is found; returns its place.
    fn begin(&mut self, depth: usize, text: String) -> usize {
        self.clauses.push(Clause {
            text,
            depth,
            held: None,
            nodes: Vec::new(),
            reason: NOT_EVALUATED.to_owned(),
            causes: Vec::new(),
        });
        self.clauses.len() - 1
    }

    fn end(&mut self, place: usize, (nodes, reason): Found) {
        let clause = &mut self.clauses[place];
        (clause.held, clause.nodes, clause.reason) = (Some(!nodes.is_empty()), nodes, reason);
    }

    /// Explains an expression at context nodes; recursion is as deep as the expression.
    fn expression(&mut self, expr: ExprId, contexts: &[NodeRef], depth: usize) {
        let place = self.begin(depth, self.printer.text(expr));
        if semantics::uses_position(self.query, expr) && contexts != [NodeRef::ROOT] {
            self.clauses[place].reason = "depends on the position, so only its whole predicate is judged".to_owned();
            return;
        }
        let found = match self.query.expr(expr) {
            Expr::Path(start, first) => self.path(start, first, contexts, depth),
            _ => self.condition(expr, contexts, depth),
        };
        if let Ok(found) = found {
            self.end(place, found);
        }
    }

    /// Explains an expression that is no path.
    fn condition(&mut self, expr: ExprId, contexts: &[NodeRef], depth: usize) -> Outcome<Found> {
        let holding = if expr == self.query.root {
            if self.held { contexts.to_vec() } else { Vec::new() }
        } else {
            self.run(|evaluator, query, constants| evaluator.holding(query, constants, expr, contexts))?
        };
        let held = !holding.is_empty();
        let mut reason = if contexts == [NodeRef::ROOT] {
            if held { "true".to_string() } else { "not true".to_string() }
        } else {
            true_for(holding.len(), contexts.len())
        };
        reason += &said(self.error.take().filter(|_| holding.len() < contexts.len()));
        reason += &said(holding.first().or(contexts.first()).and_then(|node| self.search_hint(expr, *node, held)));
        let mut parts = Vec::new();
        match self.query.expr(expr) {
            Expr::Or(..) | Expr::And(..) => parts = self.operands(expr),
            Expr::If(condition, yes, no) => parts.extend([condition, yes, no]),
            Expr::Union(a, b) => parts.extend([a, b]),
            Expr::Filter(primary, _) => parts.push(primary),
            Expr::Call(Function::Not | Function::Boolean | Function::Count, arguments) => {
                parts.extend(self.query.list(arguments));
            }
            Expr::Call(function, arguments) | Expr::Apply(function, arguments) if !held && tests_text(function) => {
                reason += &said(self.query.list(arguments).next().and_then(|text| self.values_seen(text, contexts)));
                reason += &said(self.first_node_hint(expr, contexts));
            }
            Expr::Apply(Function::Exists | Function::Empty, arguments) | Expr::Call(Function::Exists, arguments) => {
                parts.extend(self.query.list(arguments).filter(|one| matches!(self.query.expr(*one), Expr::Path(..))));
            }
            Expr::Compare(op, a, b) | Expr::General(op, a, b) | Expr::Value(op, a, b) => {
                for side in [a, b] {
                    reason += &said(self.values_seen(side, contexts));
                    if !held && self.is_path_worth_showing(side) {
                        parts.push(side);
                    }
                }
                if !held && self.has_hints(op, a, b) {
                    reason += &said(self.comparison_hint(op, a, b, contexts));
                }
            }
            _ => {}
        }
        for part in parts {
            self.expression(part, contexts, depth + 1);
        }
        if let Expr::Filter(primary, predicates) = self.query.expr(expr)
            && let Some(search) = self.query.list(predicates).next()
            && self.query.call(search) == Some(Function::Search)
            && self.query.facts(primary).kind() == Type::NodeSet
            && let Ok(nodes) =
                self.run(|evaluator, query, constants| evaluator.selected(query, constants, primary, contexts))
            && !nodes.is_empty()
        {
            self.expression(search, &nodes, depth + 1);
        }
        Ok((holding, reason))
    }

    /// The operands of a chain of `and` or of `or`, from left to right.
    fn operands(&self, expr: ExprId) -> Vec<ExprId> {
        let is_or = matches!(self.query.expr(expr), Expr::Or(..));
        let mut found = Vec::new();
        let mut pending = vec![expr];
        while let Some(id) = pending.pop() {
            match self.query.expr(id) {
                Expr::Or(a, b) if is_or => pending.extend([b, a]),
                Expr::And(a, b) if !is_or => pending.extend([b, a]),
                _ => found.push(id),
            }
        }
        found
    }

    /// Whether the hints on comparisons, which know the conversions of XPath 1.0, apply.
    fn has_hints(&self, op: CompareOp, a: ExprId, b: ExprId) -> bool {
        let is_text = |side| self.query.facts(side).kind().is_text();
        !self.query.is_xpath3() || (op == CompareOp::Equal && is_text(a) && is_text(b))
    }

    fn is_list_of_constants(&self, expr: ExprId) -> bool {
        let is_constant = |member: ExprId| self.query.cells[member as usize].slot().is_some();
        matches!(self.query.expr(expr), Expr::Sequence(members) if self.query.list(members).all(is_constant))
    }

    /// A path of one bare step says no more than the comparison that it stands in.
    fn is_path_worth_showing(&self, expr: ExprId) -> bool {
        match self.query.expr(expr) {
            Expr::Path(_, first) if first != NONE => {
                let step = self.query.step(first);
                step.next != NONE || step.predicates != NONE
            }
            _ => false,
        }
    }

    /// The first few values of one side of a comparison, or why there are none.
    fn values_seen(&mut self, expr: ExprId, contexts: &[NodeRef]) -> Option<String> {
        if self.query.cells[expr as usize].slot().is_some() || self.is_list_of_constants(expr) {
            return None;
        }
        let text = self.printer.text(expr);
        let mut values: Vec<String> = Vec::new();
        let mut more = false;
        let is_closed = semantics::is_closed(self.query, expr);
        'contexts: for &context in contexts.iter().take(if is_closed { 1 } else { usize::MAX }) {
            let value =
                self.run(|evaluator, query, constants| evaluator.evaluate_expr(query, expr, constants, context, 1, 1));
            let texts: Vec<String> = match value {
                Ok(Value::Nodes(nodes)) => nodes
                    .iter()
                    .take(VALUES_SHOWN + 1)
                    .map(|node| shorten(self.evaluator.string_value(*node)))
                    .collect(),
                Ok(other) => vec![shorten(&self.evaluator.to_text(&other))],
                Err(_) => return Some(format!("values of {text} {NOT_EVALUATED}")),
            };
            for shown in texts {
                if values.contains(&shown) {
                    continue;
                }
                if values.len() == VALUES_SHOWN {
                    more = true;
                    break 'contexts;
                }
                values.push(shown);
            }
        }
        let has_failed = self.error.is_some();
        let hint = said(self.operand_hint(expr, contexts));
        if values.is_empty() {
            if has_failed {
                return Some(format!("{text} has no value{hint}"));
            }
            return Some(format!("no node at {text}{hint}{}", said(self.path_hint(expr, contexts))));
        }
        let values = values.join(", ");
        Some(format!("values seen of {text}: {values}{}{hint}", if more { ", …" } else { "" }))
    }

    fn path(&mut self, start: PathStart, first: StepId, contexts: &[NodeRef], depth: usize) -> Outcome<Found> {
        let mut failure = None;
        let mut nodes = match start {
            PathStart::Root => vec![NodeRef::ROOT],
            PathStart::Context => contexts.to_vec(),
            PathStart::Expr(primary) => {
                self.expression(primary, contexts, depth + 1);
                let nodes =
                    self.run(|evaluator, query, constants| evaluator.selected(query, constants, primary, contexts))?;
                failure = nodes.is_empty().then(|| format!("no node at {}", self.printer.text(primary)));
                nodes
            }
        };
        let mut at = first;
        let mut number = 0;
        while at != NONE && failure.is_none() {
            number += 1;
            let step = self.query.step(at);
            let text = self.printer.path_text(start, first, at, 0);
            // A path of one bare step is its own only step.
            let is_own = step.predicates != NONE || step.next != NONE || at != first;
            let place = is_own.then(|| self.begin(depth + 1, text.clone()));
            let mut found = self.step_nodes(&nodes, step, 0)?;
            let reason = if found.is_empty() {
                let hint = said(self.step_hint(step, &nodes));
                let text = format!("no node at step {number}, `{text}`{hint}");
                failure = Some(text.clone());
                text
            } else {
                nodes_in_words(found.len())
            };
            if let Some(place) = place {
                self.end(place, (found.clone(), reason));
            }
            for (index, predicate) in self.query.list(step.predicates).enumerate() {
                if found.is_empty() {
                    break;
                }
                let text = format!("[{}]", self.printer.text(predicate));
                let place = self.begin(depth + 2, text.clone());
                let kept = self.step_nodes(&nodes, step, index + 1)?;
                let reason = self.predicate(predicate, &found, &kept, depth + 2);
                if kept.is_empty() {
                    failure = Some(format!("predicate {text} is {reason}"));
                }
                self.end(place, (kept.clone(), reason));
                found = kept;
            }
            nodes = found;
            at = step.next;
        }
        let reason = failure.unwrap_or_else(|| format!("selects {}", nodes_in_words(nodes.len())));
        Ok((nodes, reason))
    }

    /// What a predicate made of candidates, of which some passed.
    fn predicate(&mut self, predicate: ExprId, candidates: &[NodeRef], passed: &[NodeRef], depth: usize) -> String {
        let kept = passed.len();
        let mut reason = true_for(kept, candidates.len());
        reason += &said(self.error.take().filter(|_| kept < candidates.len()));
        let failed = kept == 0;
        let mut parts = Vec::new();
        if !semantics::is_positional(self.query, predicate) {
            let shown = passed.first().or(candidates.first());
            reason += &said(shown.and_then(|node| self.search_hint(predicate, *node, !failed)));
            match self.query.expr(predicate) {
                Expr::Compare(op, a, b) | Expr::General(op, a, b) | Expr::Value(op, a, b) if failed => {
                    for side in [a, b] {
                        reason += &said(self.values_seen(side, candidates));
                        if self.is_path_worth_showing(side) {
                            parts.push(side);
                        }
                    }
                    if self.has_hints(op, a, b) {
                        reason += &said(self.comparison_hint(op, a, b, candidates));
                    }
                }
                Expr::Call(function, arguments) | Expr::Apply(function, arguments)
                    if failed && tests_text(function) =>
                {
                    let text = self.query.list(arguments).next();
                    reason += &said(text.and_then(|text| self.values_seen(text, candidates)));
                    reason += &said(self.first_node_hint(predicate, candidates));
                }
                Expr::If(condition, yes, no) => parts.extend([condition, yes, no]),
                Expr::Path(..) if failed && !self.is_path_worth_showing(predicate) => {
                    reason += &said(self.path_hint(predicate, candidates));
                }
                Expr::Or(..) | Expr::And(..) => parts = self.operands(predicate),
                Expr::Call(Function::Not | Function::Boolean, arguments) => parts.extend(self.query.list(arguments)),
                Expr::Path(..) if self.is_path_worth_showing(predicate) => parts.push(predicate),
                _ => {}
            }
        } else if semantics::static_type(self.query, predicate) == Type::Number && failed {
            reason.push_str("; a number means the node at that position");
        }
        for part in parts {
            self.expression(part, candidates, depth + 1);
        }
        reason
    }
}

fn error_of(evaluator: &Evaluator<'_>) -> Option<String> {
    evaluator.ignored_error().map(|error| format!("unknown because of an error ({}: {})", error.code, error.message))
}

/// Whether a function tests the text of its first argument.
fn tests_text(function: Function) -> bool {
    use Function::{Contains, ContainsWords, EndsWith, Matches, StartsWith};
    matches!(function, Contains | ContainsWords | EndsWith | Matches | StartsWith)
}

/// A hint behind other words.
fn said(hint: Option<String>) -> String {
    hint.map_or(String::new(), |hint| format!("; {hint}"))
}

/// For how many of some nodes something is true.
fn true_for(count: usize, of: usize) -> String {
    match (count, of) {
        (0, 1) => "not true for the node".to_owned(),
        (_, 1) => "true for the node".to_owned(),
        (0, _) => format!("true for none of {of} nodes"),
        _ => format!("true for {count} of {of} nodes"),
    }
}

fn nodes_in_words(count: usize) -> String {
    if count == 1 { "1 node".to_owned() } else { format!("{count} nodes") }
}

fn shorten(text: &str) -> String {
    let mut shown: String = text.chars().take(VALUE_CHARACTERS).collect();
    if shown.len() < text.len() {
        shown.push('…');
    }
    format!("\"{shown}\"")
}
