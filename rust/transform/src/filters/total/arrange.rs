//! Rearranges the finished conditions of a form, so that the index evaluates them with less work.

use super::Rewriter;
use super::syntax::{and, any_of, call, empty, has_value, take, truth, variable_to_context};
use crate::analysis::tree::reads_variable;
use sardonyx_query::syntax::xquery::ast::{Clause, Expr, Function, Slot};

impl Rewriter<'_> {
    /// Turns the conditions on the variable of a loop into a predicate of its sequence. The index looks up the
    /// conditions of a predicate, and an inner loop no longer repeats them. This hides errors, so it needs a screen.
    pub(super) fn move_conditions_to_predicates(&self, filter: &mut Expr) {
        if !self.differs(filter) {
            return;
        }
        match filter {
            Expr::Flwor(flwor) => {
                if let [Clause::For { slot, sequence, .. }] = &mut flwor.clauses[..] {
                    restrict(sequence, || extract_from_clauses(&mut flwor.result, *slot, &mut Vec::new()));
                }
            }
            Expr::Quantified { every: false, bindings, satisfies } => {
                let (slot, sequence) = &mut bindings[0];
                restrict(sequence, || extract_conjuncts(satisfies, *slot, &[]));
            }
            Expr::Quantified { every: true, bindings, satisfies } => {
                let (slot, sequence) = &mut bindings[0];
                if is_selection(sequence) && variable_to_context(satisfies, *slot) {
                    restrict(sequence, || has_value(take(satisfies), false));
                    *filter = call(Function::Empty, [take(sequence)]);
                }
            }
            _ => {}
        }
        filter.operands().into_iter().for_each(|(operand, _)| self.move_conditions_to_predicates(operand));
    }
}

/// Guesses whether a sequence has nodes. Columns can loop over computed numbers, but cannot filter them.
fn is_selection(sequence: &Expr) -> bool {
    matches!(sequence, Expr::Path(_) | Expr::Filter(..) | Expr::Variable(_))
}

fn restrict(sequence: &mut Expr, predicate: impl FnOnce() -> Expr) {
    if let Some(predicate) = is_selection(sequence).then(predicate).filter(|predicate| *predicate != truth(true)) {
        *sequence = Expr::Filter(Box::new(take(sequence)), vec![predicate]);
    }
}

/// Applies [`extract_conjuncts`] to each `where` clause in the body of a loop.
fn extract_from_clauses(body: &mut Expr, slot: Slot, inner_slots: &mut Vec<Slot>) -> Expr {
    match body {
        Expr::Flwor(flwor) => {
            inner_slots.extend(flwor.clauses.iter().flat_map(Clause::slots));
            extract_from_clauses(&mut flwor.result, slot, inner_slots)
        }
        Expr::If(condition, then_branch, else_branch) if **else_branch == empty() => {
            let first = extract_conjuncts(condition, slot, inner_slots);
            let extracted = and(first, extract_from_clauses(then_branch, slot, inner_slots));
            if **condition == truth(true) {
                *body = take(then_branch);
            }
            extracted
        }
        _ => truth(true),
    }
}

/// Removes the conjuncts that read `slot` and none of `inner_slots`, and returns them as a predicate.
fn extract_conjuncts(condition: &mut Expr, slot: Slot, inner_slots: &[Slot]) -> Expr {
    if let Expr::And(a, b) = condition {
        let extracted = and(extract_conjuncts(a, slot, inner_slots), extract_conjuncts(b, slot, inner_slots));
        *condition = and(has_value(take(a), true), has_value(take(b), true));
        return extracted;
    }
    let is_movable =
        reads_variable(condition, slot) && !inner_slots.iter().any(|inner| reads_variable(condition, *inner));
    if is_movable && variable_to_context(condition, slot) {
        return has_value(std::mem::replace(condition, truth(true)), true);
    }
    truth(true)
}

/// Bounds the comparisons of one alternative with the alternatives before it.
const MAX_COMPARED_ALTERNATIVES: usize = 64;

/// Removes each alternative of a screen that is true only where an earlier alternative is.
pub(super) fn remove_repeated_tests(screen: &mut Expr) {
    match screen {
        // The errors of this operand must stay as they are.
        Expr::Call(Function::Fails, _) => {}
        Expr::Or(..) => {
            let (mut pending, mut kept) = (vec![take(screen)], Vec::new());
            while let Some(test) = pending.pop() {
                match test {
                    Expr::Or(a, b) => pending.extend([*b, *a]),
                    _ if kept.iter().take(MAX_COMPARED_ALTERNATIVES).any(|earlier| implies(&test, earlier)) => {}
                    _ => kept.push(has_value(test, true)),
                }
            }
            kept.iter_mut().for_each(remove_repeated_tests);
            *screen = any_of(kept);
        }
        _ => screen.operands().into_iter().for_each(|(operand, _)| remove_repeated_tests(operand)),
    }
}

fn implies(test: &Expr, other: &Expr) -> bool {
    test == other || matches!(test, Expr::And(first, _) if implies(first, other))
}
