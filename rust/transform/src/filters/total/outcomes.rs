//! Builds the condition under which an XPath expression returns an item, or has a truth value, or else fails.
//!
//! Errors are tested at each operand of `and` and `or`, so a false neighbour suppresses them as it does in the query.

use super::syntax::{
    and, any_of, call, compare, has_value, is_error, junction, or, reads_position, some, some_item, take, truth,
    truth_of,
};
use super::types::{Class, are_untyped};
use super::{ErrorTests, Rewriter};
use crate::analysis::selecting::is_non_positional;
use crate::analysis::tree::reads_variable;
use crate::filters::collect_conjuncts;
use sardonyx_query::syntax::xquery::ast::{Clause, CompareOp, Comparison, Expr, Flwor, Function, Slot, Step};

/// Builds a boolean about an expression, which is true at least wherever the expression fails.
pub(super) type Question<'q, 'p> = &'q dyn Fn(&mut Rewriter<'p>, &Expr) -> Expr;

impl<'p> Rewriter<'p> {
    pub(super) fn yields_or_fails(&mut self, expr: &Expr) -> Expr {
        match expr {
            _ if is_error(expr) || truth_of(expr).is_some() || *expr == Expr::Root => truth(true),
            Expr::Sequence(members) => any_of(members.iter().map(|member| self.yields_or_fails(member)).collect()),
            Expr::Flwor(flwor) => self.ask_in_clause(flwor, &Rewriter::yields_or_fails),
            Expr::Map(items, mapping) => self.ask_at_items(items, mapping, &Rewriter::yields_or_fails),
            Expr::If(condition, then_branch, else_branch) => {
                let branches = [then_branch, else_branch].map(|branch| self.yields_or_fails(branch));
                self.choose(condition, branches)
            }
            _ => {
                let mut items = self.copy(expr);
                let Some(predicate) = pop_condition(&mut items) else {
                    return or(call(Function::Exists, [items]), self.fails(expr));
                };
                self.ask_at_items(&items, &predicate, &|this, test| this.has_value_or_fails(test, true))
            }
        }
    }

    /// True where `condition` fails, or where the boolean of the branch that it chooses is true.
    fn choose(&mut self, condition: &Expr, [if_true, if_false]: [Expr; 2]) -> Expr {
        let (wanted, taken) = match (truth_of(&if_true), truth_of(&if_false)) {
            (Some(true), _) => {
                return or(self.has_value_or_fails(condition, true), self.only_if(condition, false, if_false));
            }
            (_, Some(true)) => {
                return or(self.has_value_or_fails(condition, false), self.only_if(condition, true, if_true));
            }
            (_, Some(false)) => (true, if_true),
            (Some(false), _) => (false, if_false),
            (None, None) => {
                let either = or(self.only_if(condition, true, if_true), self.only_if(condition, false, if_false));
                return or(either, self.condition_fails(condition));
            }
        };
        and(self.has_value_or_fails(condition, wanted), or(taken, self.condition_fails(condition)))
    }

    fn only_if(&mut self, condition: &Expr, wanted: bool, then: Expr) -> Expr {
        if truth_of(&then) == Some(false) { then } else { and(has_value(self.copy(condition), wanted), then) }
    }

    pub(super) fn has_value_or_fails(&mut self, condition: &Expr, wanted: bool) -> Expr {
        match condition {
            Expr::And(a, b) | Expr::Or(a, b) => {
                let is_or = matches!(condition, Expr::Or(..)) == wanted;
                junction(is_or, self.has_value_or_fails(a, wanted), self.has_value_or_fails(b, wanted))
            }
            Expr::Call(Function::Not, arguments) => self.has_value_or_fails(&arguments[0], !wanted),
            Expr::Call(Function::Boolean, arguments) => self.has_value_or_fails(&arguments[0], wanted),
            Expr::Call(Function::Exists, arguments) if wanted => self.yields_or_fails(&arguments[0]),
            Expr::Call(Function::Empty, arguments) if !wanted => self.yields_or_fails(&arguments[0]),
            Expr::Quantified { every, bindings, satisfies } if *every != wanted => {
                let (slot, sequence) = &bindings[0];
                self.ask_in_loop(*slot, sequence, satisfies, &|this, test| this.has_value_or_fails(test, wanted))
            }
            _ if wanted && matches!(self.type_of(condition).class, Class::Node | Class::Nothing) => {
                self.yields_or_fails(condition)
            }
            _ => or(has_value(self.copy(condition), wanted), self.condition_fails(condition)),
        }
    }

    /// True where the clause of `flwor` fails, or the answer is true for its result with some value of its variable.
    pub(super) fn ask_in_clause(&mut self, flwor: &Flwor, question: Question<'_, 'p>) -> Expr {
        match &flwor.clauses[..] {
            [Clause::For { slot, sequence, .. }] => self.ask_in_loop(*slot, sequence, &flwor.result, question),
            [Clause::Let { slot, value }] => {
                self.declare(*slot, value, false);
                let answer = question(self, &flwor.result);
                or(self.bind_with_superset(*slot, value, answer), self.fails(value))
            }
            _ => truth(true),
        }
    }

    pub(super) fn ask_in_loop(&mut self, slot: Slot, sequence: &Expr, body: &Expr, question: Question<'_, 'p>) -> Expr {
        self.declare(slot, sequence, true);
        let answer = question(self, body);
        match self.error_tests {
            ErrorTests::Precise => or(some(slot, self.copy(sequence), answer), self.fails(sequence)),
            ErrorTests::Screen => or(self.some_in_superset(slot, sequence, answer), self.fails(sequence)),
            ErrorTests::Omitted => self.some_without_errors(slot, sequence, &answer),
        }
    }

    /// Like [`some`] over the superset, but moves the alternatives that do not read the variable out of the loop.
    fn some_in_superset(&mut self, slot: Slot, sequence: &Expr, test: Expr) -> Expr {
        let (mut pending, mut inner, mut outer) = (vec![test], Vec::new(), Vec::new());
        while let Some(test) = pending.pop() {
            match test {
                Expr::Or(a, b) => pending.extend([*b, *a]),
                _ if reads_variable(&test, slot) => inner.push(has_value(test, true)),
                _ => outer.push(has_value(test, true)),
            }
        }
        let items = self.superset(sequence);
        let has_items = if self.differs(&items) { truth(true) } else { call(Function::Exists, [self.copy(&items)]) };
        // An error of an outer loop's item must not be tested again for each item that only its guards read.
        let mut alternatives = vec![and(any_of(outer), has_items)];
        let has_outer_error = |test: &mut Expr| matches!(test, Expr::And(fails, _) if !reads_variable(fails, slot));
        for guarded in inner.extract_if(.., has_outer_error) {
            alternatives.push(some_hoisted(slot, self.copy(&items), &guarded));
        }
        or(any_of(alternatives), some_hoisted(slot, items, &any_of(inner)))
    }

    pub(super) fn some_without_errors(&mut self, slot: Slot, sequence: &Expr, test: &Expr) -> Expr {
        // Queries differ in the first occurrence of a value, so the index would run the loop for each occurrence.
        if let Expr::Call(Function::DistinctValues, nodes) = sequence
            && are_untyped(&nodes[0])
            && self.differs(sequence)
        {
            let occurs = compare(Comparison::General(CompareOp::Equal), self.copy(&nodes[0]), Expr::Variable(slot));
            return some_hoisted(slot, self.superset(sequence), &and(self.copy(test), occurs));
        }

        some_hoisted(slot, self.copy(sequence), test)
    }

    /// Like [`some_item`]. A screen tests the items of all queries, unless their positions matter.
    pub(super) fn at_some_item(&mut self, items: &Expr, test: Expr) -> Expr {
        some_item(
            if self.is_screen() && !reads_position(&test) { self.superset(items) } else { self.copy(items) },
            test,
        )
    }

    /// Like [`Self::ask_in_loop`], for a `body` that reads each item as its context item.
    pub(super) fn ask_at_items(&mut self, items: &Expr, body: &Expr, question: Question<'_, 'p>) -> Expr {
        let class = self.type_of(items).class;
        let answer = self.in_focus(class, |this| question(this, body));
        or(self.at_some_item(items, answer), self.fails(items))
    }
}

/// Like [`some`], but moves the conditions that do not read the variable out of the loop.
fn some_hoisted(slot: Slot, sequence: Expr, test: &Expr) -> Expr {
    let (mut conjuncts, mut inner, mut outer) = (Vec::new(), truth(true), truth(true));
    collect_conjuncts(test, &mut conjuncts);
    for conjunct in conjuncts {
        let side = if reads_variable(conjunct, slot) { &mut inner } else { &mut outer };
        *side = and(take(side), has_value(conjunct.clone(), true));
    }
    and(outer, some(slot, sequence, inner))
}

/// Removes the predicate with which an expression ends, unless it may be positional.
fn pop_condition(expr: &mut Expr) -> Option<Expr> {
    let is_condition = |predicate: &mut Expr| is_non_positional(predicate);
    match expr {
        Expr::Filter(primary, predicates) => {
            let predicate = predicates.pop_if(is_condition);
            if predicates.is_empty() {
                *expr = take(primary);
            }
            predicate
        }
        Expr::Path(path) => match path.steps.last_mut()? {
            Step::Axis { predicates, .. } => predicates.pop_if(is_condition),
            Step::Expr(_) => None,
        },
        _ => None,
    }
}
