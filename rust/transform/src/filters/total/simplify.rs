//! Reduces a query to the parts that decide whether it has a result.

use super::parameters::parameter_number;
use super::syntax::{call, substitute, take};
use super::{MAX_HEIGHT, Rewriter};
use crate::analysis::selecting::binding_predicates;
use crate::analysis::tree::{for_each_operand, height, is_constant, is_constructor, node_count, reads_variable};
use sardonyx_query::library::Returns;
use sardonyx_query::syntax::xquery::ast::{
    Clause, CompareOp, Comparison, Expr, Flwor, Function, Literal, SetOp, Slot, Step,
};
use sardonyx_query::syntax::xquery::calls::reads_focus;

/// The syntax nodes of a `let` value that is copied to several uses.
const MAX_INLINED_NODES: usize = 8;

/// Guesses whether a returned expression is a further condition. A wrong guess only costs time. `is_optional` answers
/// for a variable.
pub(in crate::filters) fn may_be_empty(expr: &Expr, is_optional: &dyn Fn(Slot) -> bool) -> bool {
    let recurse = |operand| may_be_empty(operand, is_optional);
    match expr {
        Expr::Literal(_)
        | Expr::Root
        | Expr::Context
        | Expr::Call(Function::Count | Function::Sum | Function::Error, _) => false,
        Expr::Variable(slot) => is_optional(*slot),
        Expr::Sequence(members) => members.iter().all(recurse),
        Expr::Call(Function::Without, arguments) => recurse(&arguments[0]),
        Expr::Call(function, arguments) => match (function.returns(), &arguments[..]) {
            (Returns::Boolean | Returns::String | Returns::Double, _) => false,
            (Returns::Numeric, [argument, ..]) => recurse(argument),
            (_, [argument]) if *function != Function::Tail => recurse(argument),
            _ => true,
        },
        Expr::Flwor(flwor)
            if flwor
                .clauses
                .iter()
                .all(|clause| matches!(clause, Clause::Let { value, .. } if !may_be_empty(value, is_optional))) =>
        {
            let is_local = |slot| flwor.clauses.iter().any(|clause| clause.slots().contains(&slot));
            may_be_empty(&flwor.result, &|slot| !is_local(slot) && is_optional(slot))
        }
        Expr::If(_, a, b) | Expr::Arithmetic(_, a, b) => recurse(a) || recurse(b),
        Expr::Typed(_, operand, _) | Expr::Negate(operand) | Expr::ComputedText(operand) => recurse(operand),
        Expr::Path(path) => {
            path.start == Expr::Root
                || recurse(&path.start)
                || path.steps.iter().any(|step| match step {
                    Step::Axis { predicates, .. } => !predicates.iter().all(keeps_an_item),
                    Step::Expr(expr) => recurse(expr),
                })
        }
        _ => !is_constructor(expr),
    }
}

/// For an operation that normally returns an item if and only if its operand does, returns the operand. If the operand
/// is empty, the operation is empty too, and does not fail.
pub(in crate::filters) fn same_emptiness(expr: &Expr) -> Option<&Expr> {
    use Function::{Data, DistinctValues, Head, Reverse, Subsequence, Unordered, Without};
    match expr {
        Expr::Call(Data | DistinctValues | Head | Reverse | Unordered | Without, arguments) => arguments.first(),
        Expr::Call(Subsequence, arguments) => match &arguments[..] {
            [items, Expr::Literal(Literal::Integer(1)), Expr::Literal(Literal::Integer(_))] => Some(items),
            _ => None,
        },
        Expr::Filter(primary, predicates) if predicates.iter().all(keeps_an_item) => Some(primary),
        _ => None,
    }
}

fn keeps_an_item(predicate: &Expr) -> bool {
    match predicate {
        Expr::Compare(Comparison::General(op) | Comparison::Value(op), a, b) => {
            matches!(op, CompareOp::Less | CompareOp::LessEqual)
                && matches!((&**a, &**b), (Expr::Call(Function::Position, _), Expr::Literal(Literal::Integer(_))))
        }
        _ => matches!(predicate, Expr::Literal(Literal::Integer(1)) | Expr::Call(Function::Last, _)),
    }
}

impl Rewriter<'_> {
    /// Replaces the results of an expression with `marker`, and drops the clauses that only prepare those results.
    pub(super) fn remove_results(&mut self, expr: &mut Expr, marker: &Expr) {
        while let Some(operand) = same_emptiness(expr) {
            *expr = operand.clone();
        }
        if !may_be_empty(expr, &|slot| !self.nonempty_variables.contains(&slot)) {
            *expr = marker.clone();
        }
        match expr {
            Expr::Sequence(members) => members.iter_mut().for_each(|member| self.remove_results(member, marker)),
            Expr::If(_, then_branch, else_branch) => {
                self.remove_results(then_branch, marker);
                self.remove_results(else_branch, marker);
            }
            Expr::Switch(switch) => {
                switch.cases.iter_mut().for_each(|(_, result)| self.remove_results(result, marker));
                self.remove_results(&mut switch.default, marker);
            }
            Expr::Flwor(flwor) => {
                flwor.clauses.iter().for_each(|clause| self.note_nonempty_variables(clause));
                self.remove_results(&mut flwor.result, marker);
                if flwor.result == *marker {
                    let restricts = |clause: &Clause| matches!(clause, Clause::For { .. } | Clause::Where(_));
                    flwor.clauses.truncate(flwor.clauses.iter().rposition(restricts).map_or(0, |last| last + 1));
                }
            }
            _ => {}
        }
    }

    fn note_nonempty_variables(&mut self, clause: &Clause) {
        let is_optional = |slot| !self.nonempty_variables.contains(&slot);
        // An aggregate is normally tested by a `where` clause.
        if let Clause::Let { slot, value: Expr::Call(Function::Avg | Function::Min | Function::Max, _) } = clause {
            self.nonempty_variables.insert(*slot);
            return;
        }
        if !matches!(clause, Clause::Let { value, .. } if may_be_empty(value, &is_optional)) {
            self.nonempty_variables.extend(clause.slots());
        }
    }

    /// Gathers the conditions of each FLWOR expression, and inlines its `let` clauses where that costs nothing. The
    /// later steps do not defer the errors of clauses, so this keeps `and` able to suppress them.
    pub(super) fn simplify_clauses(&mut self, expr: &mut Expr) {
        expr.visit(&mut |inner| {
            if let Expr::Flwor(flwor) = inner {
                // This comes first, since the predicates that inlining brings to a `for` do not act like `where`.
                for index in (0..flwor.clauses.len()).rev() {
                    if let Clause::For { sequence, .. } = &flwor.clauses[index]
                        && !binding_predicates(sequence).is_empty()
                    {
                        self.move_predicates_to_where(&mut flwor.clauses, index);
                    }
                }
                self.inline_lets(flwor);
                hoist_lets(&mut flwor.clauses);
                flwor.clauses.dedup_by(|next, previous| {
                    let (Clause::Where(first), Clause::Where(second)) = (previous, next) else { return false };
                    *first = Expr::And(Box::new(take(first)), Box::new(take(second)));
                    true
                });
                self.expose_selection(flwor);
            }
        });
    }

    /// Turns the selection of the last `for` before a blocking clause into `where` clauses, which can be postponed. They
    /// stay separate clauses, since other conditions do not suppress their errors.
    fn expose_selection(&mut self, flwor: &mut Flwor) {
        let Flwor { clauses, result } = flwor;
        let blocking = clauses.iter().position(|clause| matches!(clause, Clause::GroupBy(_) | Clause::OrderBy(_)));
        let is_for = |clause: &Clause| matches!(clause, Clause::For { .. });
        let Some(index) = clauses[..blocking.unwrap_or(0)].iter().rposition(is_for) else { return };
        let is_read =
            |slot| clauses.iter().flat_map(Clause::operands).chain([&*result]).any(|expr| reads_variable(expr, slot));
        if matches!(clauses[index], Clause::For { position: Some(position), .. } if is_read(position)) {
            return;
        }
        if let Clause::For { position, .. } = &mut clauses[index] {
            *position = None;
        }
        self.move_predicates_to_where(clauses, index);
        if clauses.iter().any(|clause| matches!(clause, Clause::GroupBy(_)))
            && !clauses[..index].iter().any(is_for)
            && let Clause::For { slot, sequence, .. } = &mut clauses[index]
            && self.differs(sequence)
            && let Some(superset) = self.ordered_superset(sequence)
        {
            let (selected, value) = (self.new_slot(), std::mem::replace(sequence, superset));
            let [node, nodes] = [*slot, selected].map(|slot| Box::new(Expr::Variable(slot)));
            clauses.insert(
                index + 1,
                Clause::Where(call(Function::Exists, [Expr::Combine(SetOp::Intersect, node, nodes)])),
            );
            // This second use also keeps the normal form from inlining the selection into the loop.
            clauses.insert(index, Clause::Where(call(Function::Exists, [Expr::Variable(selected)])));
            clauses.insert(index, Clause::Let { slot: selected, value });
        }
    }

    fn move_predicates_to_where(&mut self, clauses: &mut Vec<Clause>, index: usize) {
        if let Clause::For { slot, position: None, sequence: Expr::Path(path) } = &mut clauses[index]
            && let Some(Step::Axis { predicates, .. }) = path.steps.last_mut()
            && predicates.iter().all(|predicate| self.ignores_position(predicate))
        {
            let mut conditions = std::mem::take(predicates);
            conditions.iter_mut().for_each(|condition| context_to_variable(condition, *slot));
            clauses.splice(index + 1..index + 1, conditions.into_iter().map(Clause::Where));
        }
    }

    fn inline_lets(&mut self, flwor: &mut Flwor) {
        let mut rest = Expr::Flwor(Box::new(Flwor { clauses: Vec::new(), result: take(&mut flwor.result) }));
        while let Some(mut clause) = flwor.clauses.pop() {
            match &mut clause {
                Clause::Let { slot, value } if should_inline(*slot, value, &rest) => {
                    substitute(&mut rest, *slot, &mut || self.copy(value));
                    continue;
                }
                Clause::GroupBy(grouping) => grouping.others.retain(|(slot, _)| reads_variable(&rest, *slot)),
                _ => {}
            }
            if let Expr::Flwor(rest) = &mut rest {
                rest.clauses.insert(0, clause);
            }
        }
        if let Expr::Flwor(rest) = rest {
            *flwor = *rest;
        }
    }
}

/// Moves each `let` that directly follows an inner `for`, and does not read its variables, before that `for`.
fn hoist_lets(clauses: &mut [Clause]) {
    for index in 2..clauses.len() {
        if let (inner @ Clause::For { .. }, Clause::Let { value, .. }) = (&clauses[index - 1], &clauses[index])
            && !inner.slots().into_iter().any(|slot| reads_variable(value, slot))
        {
            clauses.swap(index - 1, index);
        }
    }
}

fn should_inline(slot: Slot, value: &Expr, body: &Expr) -> bool {
    let is_cheap = match evaluation_count(body, slot) {
        Some(0) => return true,
        Some(1) => true,
        Some(_) if node_count(value) <= MAX_INLINED_NODES && !matches!(value, Expr::Filter(..)) => true,
        _ => is_constant(value) || parameter_number(value).is_some(),
    };
    is_cheap && !value.uses_focus() && height(value) + height(body) <= MAX_HEIGHT
}

/// How often one evaluation of `expr` reads a variable at most, or `None` if it does so in a loop.
fn evaluation_count(expr: &Expr, slot: Slot) -> Option<usize> {
    let mut total = Some(usize::from(*expr == Expr::Variable(slot)));
    let mut add = |operand: &Expr, is_in_loop: bool| {
        let count = evaluation_count(operand, slot).filter(|count| *count == 0 || !is_in_loop);
        total = total.zip(count).map(|(total, count)| total + count);
    };
    if let Expr::Flwor(flwor) = expr {
        let mut is_in_loop = false;
        for clause in &flwor.clauses {
            clause.operands().into_iter().for_each(|operand| add(operand, is_in_loop));
            is_in_loop |= matches!(clause, Clause::For { .. });
        }
        add(&flwor.result, is_in_loop);
    } else {
        for_each_operand(expr, |operand, is_focused| {
            add(operand, is_focused || matches!(expr, Expr::Quantified { .. }))
        });
    }
    total
}

/// Rewrites a predicate that reads no position, and whose context item is the node in `slot`.
fn context_to_variable(expr: &mut Expr, slot: Slot) {
    for (operand, is_focused) in expr.operands() {
        if !is_focused {
            context_to_variable(operand, slot);
        }
    }
    match expr {
        Expr::Context => *expr = Expr::Variable(slot),
        Expr::Call(function, arguments) if reads_focus(*function, arguments.len()) => {
            *expr = Expr::Map(Box::new(Expr::Variable(slot)), Box::new(take(expr)));
        }
        _ => {}
    }
}
