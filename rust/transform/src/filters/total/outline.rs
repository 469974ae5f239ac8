//! Derives conditions on a form without grouping or sorting, which would have to be repeated for each distinct key.
//!
//! The *outline* of a form has an *unknown* condition in place of each blocking clause: a group is some subset of the
//! tuples, and sorted tuples have some order. The unknown is a parameter without values, so supersets remove it. A
//! condition that is derived from the outline, and is free of the unknown, holds for the real groups and order too.
//!
//! In a form without blocking clauses, the unknown stands for the conditions that select the items of an aggregate.

use super::Rewriter;
use super::parameters::parameter_slot;
use super::supersets::reads_superset_variable;
use super::syntax::{
    and, any_of, call, compare, empty, evaluating, flwor, has_value, integer, or, some_item, string, truth,
};
use super::tuples::{Tuples, for_clause, is_for};
use super::types::{Class, Count, STRING, are_untyped};
use crate::analysis::tree::contains;
use sardonyx_query::library::{AtomicType, ItemType};
use sardonyx_query::syntax::xquery::ast::{
    ArithmeticOp, Clause, CompareOp, Comparison, Double, Expr, Function, Grouping, Literal, OrderKey, Slot,
};

fn requires_item(condition: &Expr, sequence: &Expr) -> bool {
    condition == sequence || matches!(condition, Expr::Call(Function::Exists, items) if items[0] == *sequence)
}

impl Rewriter<'_> {
    pub(super) fn unknown_slot(&self) -> Slot {
        parameter_slot(self.parameters.len())
    }

    fn subset_of(&self, items: Expr) -> Expr {
        Expr::Filter(Box::new(items), vec![Expr::Variable(self.unknown_slot())])
    }

    /// The predicates that stand for an unknown subset with at least one item.
    fn nonempty_unknown(&self) -> Vec<Expr> {
        vec![call(Function::Boolean, [Expr::Variable(self.unknown_slot())])]
    }

    /// Whether an expression counts the members of a group, and so is at least 1.
    pub(super) fn is_group_size(&self, expr: &Expr) -> bool {
        let Expr::Call(Function::Count, items) = self.resolve_unknown(expr) else { return false };
        matches!(self.resolve_unknown(&items[0]), Expr::Filter(_, predicates) if *predicates == self.nonempty_unknown())
    }

    fn resolve_unknown<'e>(&'e self, expr: &'e Expr) -> &'e Expr {
        if let Expr::Variable(slot) = expr { self.unknown_variables.get(slot).unwrap_or(expr) } else { expr }
    }

    /// The sequence of the loop that stands for all groups. Its superset has only one item.
    pub(super) fn unknown_groups(&self) -> Expr {
        self.subset_of(integer(1))
    }

    /// Whether an expression reads the unknown, directly or through `let` variables.
    pub(super) fn is_unknown(&self, expr: &Expr) -> bool {
        contains(
            expr,
            &|inner| matches!(inner, Expr::Variable(slot) if *slot == self.unknown_slot() || self.unknown_variables.contains_key(slot)),
        )
    }

    pub(super) fn outline_sort(&mut self, tuples: Tuples, keys: Vec<OrderKey>, output: &mut Vec<Clause>) {
        let keys: Vec<&Expr> = keys.iter().map(|key| &key.key).collect();
        self.check_keys(&tuples, &keys, Function::SortedPositions, output);
        output.extend(tuples.loops.into_iter().chain(tuples.postponed));
        output.push(Clause::Where(Expr::Variable(self.unknown_slot())));
    }

    pub(super) fn outline_group(&mut self, tuples: Tuples, grouping: Grouping, output: &mut Vec<Clause>) {
        let keys: Vec<&Expr> = grouping.keys.iter().map(|(_, key)| key).collect();
        self.check_keys(&tuples, &keys, Function::GroupLeaders, output);
        let mut clauses: Vec<Clause> = tuples.loops.into_iter().chain(tuples.postponed).collect();
        let members = match &clauses[..] {
            [Clause::For { slot, position: None, .. }, later @ ..] if !later.iter().any(is_for) => {
                let (slot, members) = (*slot, self.new_slot());
                output.push(Clause::Let { slot: members, value: self.nest_copy(&clauses, Expr::Variable(slot)) });
                clauses[0] = for_clause(slot, Expr::Variable(members));
                clauses.retain(|clause| !matches!(clause, Clause::Where(_)));
                Expr::Variable(members)
            }
            _ => self.nest_copy(&clauses, Expr::Root),
        };
        output.push(Clause::Where(call(Function::Exists, [members])));
        output.push(for_clause(self.new_slot(), self.unknown_groups()));
        for (slot, key) in grouping.keys {
            let values = self.nest_copy(&clauses, call(Function::Data, [key]));
            output.push(Clause::Let { slot, value: call(Function::Head, [self.subset_of(values)]) });
        }
        for (slot, before) in grouping.others {
            let has_item = self.type_of(&before).count == Count::One;
            let values = self.nest_copy(&clauses, before);
            let value =
                if has_item { Expr::Filter(Box::new(values), self.nonempty_unknown()) } else { self.subset_of(values) };
            output.push(Clause::Let { slot, value });
        }
    }

    /// Adds a clause that fails wherever the keys make the query fail, and normally wherever the internal `function` would.
    fn check_keys(&mut self, tuples: &Tuples, keys: &[&Expr], function: Function, output: &mut Vec<Clause>) {
        self.declare_all(output);
        self.declare_all(&tuples.loops);
        let sorts = function == Function::SortedPositions;
        let have_one_type = keys.iter().all(|key| match self.type_of(key).class {
            STRING => true,
            Class::Double | Class::Other(AtomicType::Date | AtomicType::DateTime | AtomicType::DayTimeDuration) => {
                sorts
            }
            _ => are_untyped(key),
        });
        // The other errors of `function` are not errors of the query, and finding them needs the keys of each query.
        let mut inputs = keys.iter().copied().chain(tuples.loops.iter().flat_map(Clause::operands));
        let omits_call = !have_one_type
            && inputs.any(|input| self.differs(input))
            && (!sorts || keys.iter().all(|key| self.is_comparable(key)));
        self.outline_misses_errors |= omits_call;
        let check = if have_one_type || omits_call {
            let mut singles = Vec::new();
            for key in keys {
                let is_single = self.type_of(key).count <= Count::Optional;
                singles.push(if is_single { self.copy(key) } else { call(Function::ZeroOrOne, [self.copy(key)]) });
            }
            self.nest_copy(&tuples.loops, if singles.len() == 1 { singles.remove(0) } else { Expr::Sequence(singles) })
        } else {
            let directions = sorts.then(|| string(&"a".repeat(keys.len())));
            Expr::Call(
                function,
                directions.into_iter().chain(keys.iter().map(|key| self.key_list(tuples, key))).collect(),
            )
        };
        output.push(Clause::Where(evaluating(check)));
    }

    /// Builds the outline of a form without blocking clauses. Each selection that differs between queries, and that a
    /// `let` or an aggregate takes, becomes an unknown subset of its superset.
    pub(super) fn outline_selections(&mut self, expr: &mut Expr) {
        use Function::{Avg, Count, Max, Min, Sum};
        match expr {
            Expr::Flwor(flwor) => {
                self.declare_all(&flwor.clauses);
                if let [Clause::Let { value, .. }] = &mut flwor.clauses[..]
                    && self.type_of(value).class == Class::Node
                {
                    self.forget_selection(value);
                }
            }
            Expr::Call(Avg | Count | Max | Min | Sum, arguments) => self.forget_selection(&mut arguments[0]),
            _ => {}
        }
        for (operand, _) in expr.operands().into_iter().filter(|(_, is_focused)| !is_focused) {
            self.outline_selections(operand);
        }
    }

    fn forget_selection(&mut self, items: &mut Expr) {
        let superset = self.superset(items);
        if superset != *items && !reads_superset_variable(&superset) {
            *items = self.subset_of(superset);
        }
    }

    /// Returns a condition that is true wherever an outline may return an item, unless its screen is true.
    pub(super) fn precondition(&mut self, outline: &Expr) -> Option<Expr> {
        // The bounds of aggregates allow only for the rounding of doubles.
        let is_float =
            |expr: &Expr| matches!(expr, Expr::Typed(_, _, to) if to.item == ItemType::Atomic(AtomicType::Float));
        let condition = (!contains(outline, &is_float)).then(|| self.may_yield(outline))?;
        self.finish(&condition).filter(|_| !self.has_merged_groups)
    }

    /// The value of a `let` variable that reads the unknown, if it means the same wherever the variable is in scope.
    fn unknown_value(&mut self, expr: &Expr) -> Option<Expr> {
        let Expr::Variable(slot) = expr else { return None };
        let value = self.unknown_variables.get(slot).filter(|value| !value.uses_focus())?.clone();
        Some(self.copy(&value))
    }

    fn may_yield(&mut self, expr: &Expr) -> Expr {
        match expr {
            _ if !self.is_unknown(expr) => self.yields_or_fails(expr),
            _ if *expr == self.unknown_groups() => truth(true),
            Expr::Sequence(members) => any_of(members.iter().map(|member| self.may_yield(member)).collect()),
            // Later clauses go first, since a bound is cheaper than the conditions on each tuple.
            Expr::If(condition, then_branch, else_branch) => {
                or(and(self.may_yield(then_branch), self.may_hold(condition)), self.may_yield(else_branch))
            }
            Expr::Flwor(outer) => match &outer.clauses[..] {
                [Clause::For { sequence, .. }] if *sequence == self.unknown_groups() => self.may_yield(&outer.result),
                [Clause::For { slot, sequence, .. }] if self.is_unknown(sequence) => {
                    self.declare(*slot, sequence, true);
                    let (items, test) = (self.superset(sequence), self.may_yield(&outer.result));
                    and(self.some_without_errors(*slot, &items, &test), self.may_yield(sequence))
                }
                _ => self.ask_in_clause(outer, &Rewriter::may_yield),
            },
            Expr::Filter(items, predicates) => {
                let mut test = truth(true);
                for predicate in predicates {
                    if !self.is_unknown(predicate) && self.ignores_position(predicate) {
                        test = and(test, has_value(self.copy(predicate), true));
                    }
                }
                let passes = match self.some_item_may_reach(items, &test) {
                    Some(reaches) => reaches,
                    None if test == truth(true) => test,
                    None => some_item(self.superset(items), test),
                };
                and(passes, self.may_yield(items))
            }
            Expr::Path(path) => self.may_yield(&path.start),
            Expr::Call(Function::DistinctValues | Function::Head | Function::Subsequence, arguments) => {
                self.may_yield(&arguments[0])
            }
            _ => self.unknown_value(expr).map_or(truth(true), |value| self.may_yield(&value)),
        }
    }

    fn may_hold(&mut self, condition: &Expr) -> Expr {
        match condition {
            _ if !self.is_unknown(condition) => self.has_value_or_fails(condition, true),
            Expr::Or(a, b) => or(self.may_hold(a), self.may_hold(b)),
            Expr::And(a, b) => and(
                self.may_hold(a),
                match &**b {
                    // For a sequence that is not empty, `every` implies `some`.
                    Expr::Quantified { bindings, satisfies, .. } if requires_item(a, &bindings[0].1) => {
                        self.may_hold_for_some(&bindings[0], satisfies)
                    }
                    _ => self.may_hold(b),
                },
            ),
            Expr::Call(Function::Exists, arguments) => self.may_yield(&arguments[0]),
            Expr::Quantified { every: false, bindings, satisfies } => self.may_hold_for_some(&bindings[0], satisfies),
            Expr::Compare(Comparison::General(op) | Comparison::Value(op), a, b) => {
                self.may_reach(a, *op, b).or_else(|| self.may_reach(b, op.mirrored(), a)).unwrap_or(truth(true))
            }
            _ => self.may_yield(condition),
        }
    }

    fn may_hold_for_some(&mut self, (slot, sequence): &(Slot, Expr), test: &Expr) -> Expr {
        self.declare(*slot, sequence, true);
        let (items, test) = (self.superset(sequence), self.may_hold(test));
        self.some_without_errors(*slot, &items, &test)
    }

    /// Like [`Self::may_reach`], for a predicate that compares the context item with a limit.
    fn some_item_may_reach(&mut self, items: &Expr, predicate: &Expr) -> Option<Expr> {
        let Expr::Compare(Comparison::General(op), item, limit) = predicate else { return None };
        (**item == Expr::Context && !limit.uses_focus()).then(|| self.may_reach(items, *op, limit))?
    }

    /// Returns a condition that is true wherever one of some unknown numbers may satisfy `op limit`.
    fn may_reach(&mut self, numbers: &Expr, op: CompareOp, limit: &Expr) -> Option<Expr> {
        use Function as F;
        let limit_type = self.type_of(limit);
        let is_known_number =
            limit_type.class.is_numeric() && limit_type.count == Count::One && !self.is_unknown(limit);
        (op != CompareOp::NotEqual && is_known_number && self.is_unknown(numbers)).then_some(())?;
        let recurse = |this: &mut Rewriter<'_>, inner: &Expr| this.may_reach(inner, op, limit).unwrap_or(truth(true));
        match numbers {
            Expr::Variable(_) => self.unknown_value(numbers).and_then(|value| self.may_reach(&value, op, limit)),
            Expr::Filter(items, _) => self.may_reach(items, op, limit),
            Expr::Call(F::Head | F::Subsequence, arguments) => self.may_reach(&arguments[0], op, limit),
            Expr::If(_, items, otherwise) if **otherwise == empty() => self.may_reach(items, op, limit),
            Expr::Flwor(outer) => match &outer.clauses[..] {
                [Clause::For { sequence, .. }] if *sequence == self.unknown_groups() => {
                    self.may_reach(&outer.result, op, limit)
                }
                [Clause::Let { .. }] => Some(self.ask_in_clause(outer, &recurse)).filter(|test| *test != truth(true)),
                _ => None,
            },
            // The bounds of a sum enclose zero, and this division moves the sum towards zero.
            Expr::Arithmetic(ArithmeticOp::Divide, total, size)
                if self.is_group_size(size) && matches!(self.resolve_unknown(total), Expr::Call(F::Sum, _)) =>
            {
                self.may_reach(total, op, limit)
            }
            Expr::Call(function, arguments) if arguments.len() == 1 => {
                self.compare_bound(*function, &arguments[0], op, limit)
            }
            _ => None,
        }
    }

    /// Compares a limit with the bound that an aggregate has over all subsets of the superset of its items.
    fn compare_bound(&mut self, function: Function, items: &Expr, op: CompareOp, limit: &Expr) -> Option<Expr> {
        use Function as F;
        let is_upper = !matches!(op, CompareOp::Less | CompareOp::LessEqual);
        let are_numbers = are_untyped(items) || self.type_of(items).class.is_numeric();
        let (items, limit, slot) = (self.superset(items), self.copy(limit), self.new_slot());
        let magnitude = call(F::Abs, [Expr::Variable(slot)]);
        let bound = match function {
            _ if self.is_unknown(&items) => return None,
            F::Count if is_upper => {
                return Some(compare(Comparison::General(CompareOp::GreaterEqual), call(F::Count, [items]), limit));
            }
            F::Sum if are_numbers => {
                let total = call(F::Sum, [flwor(for_clause(slot, items), magnitude.clone())]);
                if is_upper { total } else { Expr::Negate(Box::new(total)) }
            }
            F::Min | F::Max | F::Avg if are_numbers => call(if is_upper { F::Max } else { F::Min }, [items]),
            _ => return None,
        };
        // The margin covers rounding. Its first product is infinite wherever a sum of the items might be.
        let margin = [(ArithmeticOp::Multiply, 1e30), (ArithmeticOp::Multiply, 1e-36), (ArithmeticOp::Add, 1e-9)]
            .into_iter()
            .fold(magnitude, |margin, (op, number)| {
                Expr::Arithmetic(op, Box::new(margin), Box::new(Expr::Literal(Literal::Double(Double(number)))))
            });
        let (widen, misses) =
            if is_upper { (ArithmeticOp::Add, CompareOp::Less) } else { (ArithmeticOp::Subtract, CompareOp::Greater) };
        let widened = Expr::Arithmetic(widen, Box::new(Expr::Variable(slot)), Box::new(margin));
        // The negation keeps a bound that is NaN. A loop, unlike a `let`, is not inlined at both uses of its variable.
        let bound = flwor(for_clause(slot, bound), widened);
        Some(call(F::Not, [compare(Comparison::General(misses), bound, limit)]))
    }
}
