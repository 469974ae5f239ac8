//! Removes the conditions in which the queries of a form differ, so that one expression has the items of all of them.
//!
//! An error screen tests such a *superset* in place of each query's items. The cases of [`Rewriter::superset`] mirror
//! the cases of [`Rewriter::fails`]: the screen of an expression is also true wherever its superset fails.

use super::parameters::parameter_number;
use super::syntax::{
    and, bind, call, compare, empty, flwor, has_value, is_never_false, reads_position, truth, truth_of,
};
use super::{ErrorTests, Rewriter};

use super::types::{Class, STRING, are_untyped};

use crate::analysis::tree::{contains, for_each_operand, reads_variable};
use sardonyx_query::syntax::xquery::ast::{
    Clause, CompareOp, Comparison, Expr, Flwor, Function, Path, SetOp, Slot, Step,
};

const FIRST_SUPERSET_SLOT: Slot = 1 << 29;

/// The variable that holds the superset of a `let` variable.
fn superset_slot(slot: Slot) -> Slot {
    FIRST_SUPERSET_SLOT + slot
}

pub(super) fn reads_superset_variable(expr: &Expr) -> bool {
    contains(expr, &|inner| matches!(inner, Expr::Variable(FIRST_SUPERSET_SLOT..)) && parameter_number(inner).is_none())
}

impl Rewriter<'_> {
    /// Whether an expression reads a parameter, directly or through `let` variables. Precise tests take parameters for
    /// constants.
    pub(super) fn differs(&self, expr: &Expr) -> bool {
        self.error_tests != ErrorTests::Precise
            && contains(expr, &|inner| {
                parameter_number(inner).is_some()
                    || matches!(inner, Expr::Variable(slot) if self.differing_variables.contains(slot))
            })
    }

    pub(super) fn note_differing_variables(&mut self, expr: &Expr) {
        for clause in if let Expr::Flwor(flwor) = expr { &flwor.clauses[..] } else { &[] } {
            if matches!(clause, Clause::Let { value, .. } if self.differs(value)) {
                self.differing_variables.extend(clause.slots());
            }
            if let Clause::Let { slot, value } = clause
                && self.is_unknown(value)
            {
                self.unknown_variables.insert(*slot, value.clone());
            }
        }
        for_each_operand(expr, |operand, _| self.note_differing_variables(operand));
    }

    /// Returns a boolean without parameters that is true wherever `condition` is `wanted`.
    pub(super) fn common_part(&mut self, condition: &Expr, wanted: bool) -> Expr {
        match (condition, wanted) {
            (_, true) if is_never_false(condition) => truth(true),
            _ if !self.differs(condition) => has_value(self.copy(condition), wanted),
            (Expr::And(a, b), true) | (Expr::Or(a, b), false) => {
                and(self.common_part(a, wanted), self.common_part(b, wanted))
            }
            _ => truth(true),
        }
    }

    /// Binds a `let` variable and its superset, as far as `body` reads them.
    pub(super) fn bind_with_superset(&mut self, slot: Slot, value: &Expr, mut body: Expr) -> Expr {
        if reads_variable(&body, superset_slot(slot)) {
            body = bind(superset_slot(slot), self.superset(value), body);
        }
        if reads_variable(&body, slot) { bind(slot, self.copy(value), body) } else { body }
    }

    /// Returns an expression that has at least the items of `expr`, in any order, and reads fewer parameters if possible.
    pub(super) fn superset(&mut self, expr: &Expr) -> Expr {
        self.differs(expr).then(|| self.try_superset(expr)).flatten().unwrap_or_else(|| self.copy(expr))
    }

    fn try_superset(&mut self, expr: &Expr) -> Option<Expr> {
        use Function as F;
        Some(match expr {
            Expr::Variable(slot) if self.differing_variables.contains(slot) => Expr::Variable(superset_slot(*slot)),
            Expr::Sequence(members) => Expr::Sequence(members.iter().map(|member| self.superset(member)).collect()),
            Expr::If(condition, then_branch, else_branch) => {
                let branches = [(true, then_branch), (false, else_branch)].into_iter();
                let mut members = Vec::new();
                for (wanted, branch) in branches.filter(|(_, branch)| ***branch != empty()) {
                    members.push(match (self.common_part(condition, wanted), self.superset(branch)) {
                        (guard, items) if truth_of(&guard) == Some(true) => items,
                        (guard, items) => Expr::If(Box::new(guard), Box::new(items), Box::new(empty())),
                    });
                }
                if members.len() == 1 { members.pop()? } else { Expr::Sequence(members) }
            }
            Expr::Flwor(outer) => match &outer.clauses[..] {
                [Clause::Let { slot, value }] => {
                    self.declare(*slot, value, false);
                    let body = self.superset(&outer.result);
                    self.bind_with_superset(*slot, value, body)
                }
                [Clause::For { slot, sequence, .. }] => {
                    self.declare(*slot, sequence, true);
                    self.has_merged_groups |= *sequence == self.unknown_groups();
                    match (self.superset(sequence), self.superset(&outer.result)) {
                        (sequence, body) if body == Expr::Variable(*slot) => sequence,
                        (sequence, body) => flwor(Clause::For { slot: *slot, position: None, sequence }, body),
                    }
                }
                _ => return None,
            },
            Expr::Map(items, mapping) if !reads_position(mapping) => {
                let class = self.type_of(items).class;
                Expr::Map(Box::new(self.superset(items)), Box::new(self.in_focus(class, |this| this.superset(mapping))))
            }
            Expr::Filter(primary, predicates) => {
                let (items, kept) = (self.superset(primary), self.common_predicates(predicates, self.differs(primary)));
                if kept.is_empty() { items } else { Expr::Filter(Box::new(items), kept) }
            }
            Expr::Path(path) => self.path_superset(path)?,
            Expr::Range(first, last) => Expr::Range(Box::new(self.copy(first)), Box::new(self.greatest_integer(last)?)),
            Expr::Call(F::InsertBefore, arguments) => {
                Expr::Sequence(vec![self.superset(&arguments[0]), self.copy(&arguments[2])])
            }
            Expr::Combine(op, a, b) if [a, b].iter().all(|side| self.type_of(side).class == Class::Node) => match op {
                SetOp::Union => Expr::Combine(*op, Box::new(self.superset(a)), Box::new(self.superset(b))),
                SetOp::Intersect | SetOp::Except => self.superset(a),
            },
            Expr::Call(F::Head | F::Tail | F::Reverse | F::Unordered | F::Subsequence | F::Remove, arguments) => {
                self.superset(&arguments[0])
            }
            Expr::Call(function @ (F::Data | F::DistinctValues), arguments) => {
                // Among equal values of different types, the superset might keep a value of another type than the query.
                let items = arguments.first()?;
                let have_one_type = are_untyped(items) || self.type_of(items).class == STRING;
                call(if have_one_type { *function } else { F::Data }, [self.superset(items)])
            }

            _ => return None,
        })
    }

    fn path_superset(&mut self, path: &Path) -> Option<Expr> {
        let (mut class, mut steps) = (self.type_of(&path.start).class, Vec::new());
        for step in &path.steps {
            steps.push(match step {
                _ if class != Class::Node => return None,
                Step::Axis { axis, test, predicates } => Step::Axis {
                    axis: *axis,
                    test: test.clone(),
                    predicates: self.common_predicates(predicates, false),
                },
                Step::Expr(expr) if reads_position(expr) => return None,
                Step::Expr(expr) => self.in_focus(Class::Node, |this| {
                    class = this.type_of(expr).class;
                    Step::Expr(this.superset(expr))
                }),
            });
        }
        (class != Class::Unknown).then(|| Expr::Path(Box::new(Path { start: self.superset(&path.start), steps })))
    }

    fn common_predicates(&mut self, predicates: &[Expr], mut positions_differ: bool) -> Vec<Expr> {
        let mut kept = Vec::new();
        for predicate in predicates {
            if !positions_differ {
                kept.extend(self.leading_positions(predicate));
            }
            positions_differ |= self.differs(predicate);
            if !positions_differ {
                kept.push(self.copy(predicate));
            } else if self.ignores_position(predicate) {
                kept.extend(Some(self.common_part(predicate, true)).filter(|part| truth_of(part) != Some(true)));
            }
        }
        kept
    }

    /// For `[?]` or `[position() <= ?]`, returns a predicate that keeps the items up to the greatest constant.
    fn leading_positions(&mut self, predicate: &Expr) -> Option<Expr> {
        use CompareOp::{Equal, Less, LessEqual};
        let position = call(Function::Position, []);
        let limit = match predicate {
            Expr::Compare(
                Comparison::General(Equal | Less | LessEqual) | Comparison::Value(Equal | Less | LessEqual),
                a,
                b,
            ) if **a == position => b,
            _ => predicate,
        };
        Some(compare(Comparison::General(LessEqual), position, self.greatest_integer(limit)?))
    }

    fn greatest_integer(&self, parameter: &Expr) -> Option<Expr> {
        self.parameter(parameter).filter(|parameter| parameter.are_integers())?.extremes().map(|[_, greatest]| greatest)
    }

    /// For an XQuery expression that returns distinct nodes, returns a superset without parameters in which those nodes
    /// have the same order.
    pub(super) fn ordered_superset(&mut self, expr: &Expr) -> Option<Expr> {
        let superset = match expr {
            Expr::Path(path) if path.steps.iter().all(|step| matches!(step, Step::Axis { .. })) => {
                (path.start == Expr::Root).then(|| self.path_superset(path))??
            }
            Expr::Filter(items, _) => self.ordered_superset(items)?,
            Expr::Call(Function::Subsequence, arguments) => self.ordered_superset(&arguments[0])?,
            Expr::Flwor(inner) => {
                let [Clause::For { slot, position: None, sequence }, later @ ..] = &inner.clauses[..] else {
                    return None;
                };
                (inner.result == Expr::Variable(*slot)).then_some(())?;
                let mut clauses =
                    vec![Clause::For { slot: *slot, position: None, sequence: self.ordered_superset(sequence)? }];
                for clause in later {
                    clauses.push(match clause {
                        Clause::Where(condition) => Clause::Where(self.common_part(condition, true)),
                        Clause::Let { .. } | Clause::OrderBy(_) => clause.clone(),
                        Clause::For { .. } | Clause::GroupBy(_) => return None,
                    });
                }
                Expr::Flwor(Box::new(Flwor { clauses, result: Expr::Variable(*slot) }))
            }
            _ => return None,
        };
        (!self.differs(&superset)).then_some(superset)
    }
}
