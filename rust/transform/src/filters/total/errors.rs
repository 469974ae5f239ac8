//! Builds the condition under which an XPath expression may fail.
//!
//! `sx:fails(E)` would always do, but the index would have to evaluate it with the constants of each subscription. Most
//! operations fail only because of the types and counts of their operands. There, a fixed *sample* replaces each
//! operand of known type, so `contains(name, 'bolt')` gives `sx:fails(contains(name, ''))` for all subscriptions.
//!
//! A filter ignores the errors inside predicates. A value in a filter therefore equals the query's value only where
//! nothing fails, so each condition that binds or filters a value also tests that value for errors.

use super::arrange::remove_repeated_tests;
use super::parameters::{Parameter, copied_size, distinct_rows, has_constants, instance, is_literal_or_parameter};
use super::syntax::{
    and, any_of, bind, call, compare, empty, has_value, integer, is_error, or, path_prefix, reads_position, string,
    take, truth, truth_of,
};
use super::types::{Class, Count, STRING, ValueType, are_untyped, is_component};
use super::{ErrorTests, Rewriter};
use crate::analysis::selecting::is_non_positional;
use crate::analysis::tree::{any_operand, contains, is_constant};
use crate::filters::constants::evaluate_constant;
use foldhash::fast::FixedState;
use hashbrown::HashSet;
use sardonyx_query::library::{AtomicType, ItemType, Occurrence, regex};
use sardonyx_query::syntax::xquery::ast::{CompareOp, Comparison, Expr, Function, Literal, Path, Slot, Step, TypeOp};

/// A screen spells out an operation for at most this many sets of constants. With more, it needs a row for each set.
const MAX_SPELLED_SETS: usize = 12;
/// Bounds the size of the constants that are copied for one set.
const MAX_SPELLED_SIZE: usize = 32;

impl Rewriter<'_> {
    /// Returns a boolean that is true wherever `expr` fails, provided that the values of its variables did not.
    pub(super) fn fails(&mut self, expr: &Expr) -> Expr {
        if self.error_tests == ErrorTests::Omitted {
            return truth(false);
        }
        let mut condition = self.fails_by_parts(expr);
        // A `switch` compares one value with several literals, and one test with a sample covers them all.
        if self.is_screen() && matches!(expr, Expr::Or(..) | Expr::Compare(Comparison::Value(_), ..)) {
            remove_repeated_tests(&mut condition);
            if matches!(&condition, Expr::Call(Function::Fails, tested) if matches!(tested[0], Expr::Compare(Comparison::Value(_), ..)))
            {
                return condition;
            }
        }
        // Without constants there is nothing to avoid, and one test is cheaper and more precise than several.
        let is_constant_or_error = |inner: &Expr| is_literal_or_parameter(inner) || is_error(inner);
        if truth_of(&condition).is_none()
            && !(if self.is_screen() { self.differs(expr) } else { contains(expr, &is_constant_or_error) })
        {
            return call(Function::Fails, [self.copy(expr)]);
        }
        condition
    }

    /// Like [`Self::fails`], for an expression whose effective boolean value is taken.
    pub(super) fn condition_fails(&mut self, condition: &Expr) -> Expr {
        if self.error_tests == ErrorTests::Omitted || self.type_of(condition).has_truth() {
            return self.fails(condition);
        }
        let test = call(Function::Boolean, [self.copy(condition)]);
        self.operation_fails(test)
    }

    fn fails_by_parts(&mut self, expr: &Expr) -> Expr {
        match expr {
            Expr::Literal(_) | Expr::Variable(_) | Expr::Root | Expr::Context => truth(false),
            Expr::Call(Function::Error, _) => truth(true),
            Expr::Call(Function::Not | Function::Boolean, arguments) => self.condition_fails(&arguments[0]),
            Expr::Call(function, arguments) if !function.can_fail() => self.any_fails(arguments),
            Expr::Call(function, arguments) => self.call_fails(*function, arguments),
            Expr::Sequence(members) => self.any_fails(members),
            Expr::Typed(TypeOp::InstanceOf, operand, _) => self.fails(operand),
            Expr::And(a, b) | Expr::Or(a, b) => {
                let (first, second) = (self.condition_fails(a), self.condition_fails(b));
                let second = self.guard((a, &first), matches!(expr, Expr::And(..)), (b, second));
                or(first, second)
            }
            Expr::If(condition, then_branch, else_branch) => {
                let first = self.condition_fails(condition);
                let [if_true, if_false] = [(true, then_branch), (false, else_branch)].map(|(wanted, branch)| {
                    let fails = self.fails(branch);
                    self.guard((condition, &first), wanted, (branch, fails))
                });
                if first == if_false { or(first, if_true) } else { or(first, or(if_true, if_false)) }
            }
            Expr::Flwor(flwor) => self.ask_in_clause(flwor, &Rewriter::fails),
            Expr::Quantified { bindings, satisfies, .. } => {
                self.ask_in_loop(bindings[0].0, &bindings[0].1, satisfies, &Rewriter::condition_fails)
            }
            Expr::Map(items, mapping) => self.ask_at_items(items, mapping, &Rewriter::fails),
            Expr::Filter(primary, predicates) => self.filter_fails(primary, predicates),
            Expr::Path(path) => self.path_fails(path),
            Expr::Range(..) if self.differs(expr) => call(Function::Fails, [self.superset(expr)]),
            Expr::Combine(_, a, b) if [a, b].iter().all(|operand| self.type_of(operand).class == Class::Node) => {
                or(self.fails(a), self.fails(b))
            }
            Expr::Compare(Comparison::Same | Comparison::Before | Comparison::After, a, b)
                if [a, b].iter().all(|operand| self.type_of(operand) == ValueType::NODE) =>
            {
                or(self.fails(a), self.fails(b))
            }
            Expr::Compare(Comparison::General(op), a, b) => self.comparison_fails(*op, a, b),
            _ => {
                let depends_on_types = match expr {
                    Expr::Compare(Comparison::Value(_), ..) | Expr::Negate(_) | Expr::Typed(TypeOp::Castable, ..) => {
                        true
                    }
                    Expr::Arithmetic(..) => self.type_of(expr).class == Class::Double,
                    Expr::Typed(TypeOp::Cast, operand, to) => {
                        to.occurrence == Occurrence::Optional && is_safe_cast(self.type_of(operand).class, to.item)
                    }
                    _ => false,
                };
                if let Expr::Arithmetic(op, a, b) = expr
                    && !depends_on_types
                    && self.differs(expr)
                    && let Some(screen) = self.arithmetic_screen(*op, a, b)
                {
                    return screen;
                }
                let operation = self.copy(expr);
                self.sampled_operation_fails(operation, &|_| depends_on_types.then_some(Count::Optional))
            }
        }
    }

    fn any_fails(&mut self, members: &[Expr]) -> Expr {
        any_of(members.iter().map(|member| self.fails(member)).collect())
    }

    /// Restricts the errors of an expression that is evaluated only if `condition` is `wanted`. Both expressions
    /// come with their error tests. A fallible condition with constants is left out, since it is costly and rarely meant
    /// to prevent an error.
    fn guard(
        &mut self,
        (condition, condition_fails): (&Expr, &Expr),
        wanted: bool,
        (guarded, fails): (&Expr, Expr),
    ) -> Expr {
        if self.is_screen() {
            return and(fails, self.common_part(condition, wanted));
        }
        let is_useful = truth_of(&fails) != Some(false)
            && (truth_of(condition_fails) == Some(false) || !has_constants(condition) || contains(guarded, &is_error));
        if is_useful { and(fails, has_value(self.copy(condition), wanted)) } else { fails }
    }

    fn filter_fails(&mut self, primary: &Expr, predicates: &[Expr]) -> Expr {
        let (class, mut errors) = (self.type_of(primary).class, vec![self.fails(primary)]);
        for (index, predicate) in predicates.iter().enumerate() {
            let fails = self.in_focus(class, |this| this.condition_fails(predicate));
            if self.is_screen() && !reads_position(&fails) {
                let items = match self.copy(primary) {
                    items if index == 0 => items,
                    items => Expr::Filter(Box::new(items), predicates[..index].to_vec()),
                };
                errors.push(self.at_some_item(&items, fails));
            } else if truth_of(&fails) != Some(false) {
                let tests = self.reaching(&predicates[..index], fails);
                errors.push(call(Function::Exists, [Expr::Filter(Box::new(self.copy(primary)), tests)]));
            }
        }
        any_of(errors)
    }

    /// Returns the predicates for the items that pass the `earlier` predicates, and at which `fails` is true.
    fn reaching(&mut self, earlier: &[Expr], fails: Expr) -> Vec<Expr> {
        let mut tests: Vec<Expr> = earlier.iter().map(|predicate| self.copy(predicate)).collect();
        // Errors are rare, so testing them first saves the other tests.

        tests.insert(
            if reads_position(&fails) || !earlier.iter().all(is_non_positional) { earlier.len() } else { 0 },
            fails,
        );
        tests
    }

    fn path_fails(&mut self, path: &Path) -> Expr {
        let prefix = |length: usize| Path { start: path.start.clone(), steps: path.steps[..length].to_vec() };
        let (mut class, mut errors) = (self.type_of(&path.start).class, vec![self.fails(&path.start)]);
        for (number, step) in path.steps.iter().enumerate() {
            let are_nodes = class == Class::Node;
            if let Step::Expr(expr) = step {
                class = self.in_focus(Class::Node, |this| this.type_of(expr).class);
            }
            // The step may start from an atomic value, or mix such values with nodes.
            if !are_nodes || class == Class::Unknown {
                return call(Function::Fails, [self.copy(&Expr::Path(Box::new(path.clone())))]);
            }
            match step {
                Step::Expr(expr) => {
                    let fails = self.in_focus(Class::Node, |this| this.fails(expr));
                    errors.push(self.at_some_item(&path_prefix(path, number), fails));
                }
                Step::Axis { axis, test, predicates } => {
                    for (index, predicate) in predicates.iter().enumerate() {
                        let fails = self.in_focus(Class::Node, |this| this.condition_fails(predicate));
                        if self.is_screen() && !reads_position(&fails) {
                            let (mut nodes, predicates) = (prefix(number), predicates[..index].to_vec());
                            nodes.steps.push(Step::Axis { axis: *axis, test: test.clone(), predicates });
                            errors.push(self.at_some_item(&Expr::Path(Box::new(nodes)), fails));
                        } else if truth_of(&fails) != Some(false) {
                            let (mut failing, predicates) =
                                (prefix(number), self.reaching(&predicates[..index], fails));
                            failing.steps.push(Step::Axis { axis: *axis, test: test.clone(), predicates });
                            errors.push(call(Function::Exists, [self.copy(&Expr::Path(Box::new(failing)))]));
                        }
                    }
                }
            }
        }
        any_of(errors)
    }

    fn comparison_fails(&mut self, op: CompareOp, a: &Expr, b: &Expr) -> Expr {
        let (left, right) = (self.type_of(a).class, self.type_of(b).class);
        if left.is_text() && right.is_text() || left.is_numeric() && right.is_numeric() {
            return or(self.fails(a), self.fails(b));
        }
        let (value, replaced, class, sample) = match (left.sample(), right.sample()) {
            (None, Some(sample)) => (a, b, right, sample),
            (Some(sample), None) => (b, a, left, sample),
            _ => {
                let comparison = compare(Comparison::General(op), self.copy(a), self.copy(b));
                return self.sampled_operation_fails(comparison, &|_| Some(Count::Many));
            }
        };
        or(self.comparison_with_sample_fails(op, value, class, &sample), self.fails(replaced))
    }

    fn comparison_with_sample_fails(&mut self, op: CompareOp, value: &Expr, class: Class, sample: &Expr) -> Expr {
        let differs = self.differs(value);
        if let (Expr::Sequence(members), true) = (value, differs) {
            return any_of(members.iter().map(|member| self.comparison_fails(op, member, sample)).collect());
        }
        let selection_fails = if differs { self.fails(value) } else { truth(false) };
        let (value, sample) = (self.superset(value), sample.clone());
        // An item that satisfies the comparison with the sample would hide the errors of the other items.
        let comparison = if class.is_numeric() || class == STRING {
            compare(Comparison::General(CompareOp::Less), value, sample)
        } else {
            Expr::Map(Box::new(value), Box::new(compare(Comparison::General(op), Expr::Context, sample)))
        };
        or(self.operation_fails(comparison), selection_fails)
    }

    /// Returns the screen of a call whose first argument differs between queries, if samples would not remove its parameters.
    fn call_screen(&mut self, function: Function, arguments: &[Expr]) -> Option<Expr> {
        use Function as F;
        match (function, arguments) {
            (F::Sum | F::Avg | F::Min | F::Max, [items]) => {
                (are_untyped(items) || self.is_list_of_numbers(items) || self.type_of(items).class.is_numeric())
                    .then_some(())?;
                let overflows =
                    if matches!(function, F::Sum | F::Avg) { self.may_overflow(items) } else { truth(false) };
                Some(or(self.comparison_fails(CompareOp::Less, items, &Class::Double.sample()?), overflows))
            }
            // These functions accept any items.
            (F::Subsequence | F::Remove | F::InsertBefore | F::IndexOf | F::StringJoin, [items, others @ ..])
                if *items != empty() =>
            {
                let without_items: Vec<Expr> = [empty()]
                    .into_iter()
                    .chain(others.iter().map(|other| {
                        if self.parameter(other).is_some_and(Parameter::are_integers) {
                            integer(1)
                        } else {
                            other.clone()
                        }
                    }))
                    .collect();
                Some(or(self.fails(items), self.call_fails(function, &without_items)))
            }
            // A node is converted to a double, and all doubles are rounded or formatted alike.
            (F::FormatNumber | F::Round | F::RoundHalfToEven, [number, others @ ..]) if are_untyped(number) => {
                let converted = Expr::Negate(Box::new(self.copy(number)));
                Some(self.call_fails(function, &[&[converted], others].concat()))
            }
            // These functions fail for the time zone of a moment, which arithmetic keeps, or at the ends of the calendar.
            (
                F::DateTime | F::AdjustDateToTimezone | F::AdjustDateTimeToTimezone,
                [moment @ Expr::Arithmetic(_, start, _), others @ ..],
            ) if self.differs(moment)
                && !self.differs(start)
                && self.type_of(start).class == self.type_of(moment).class =>
            {
                let calls =
                    self.corners(moment)?.into_iter().map(|corner| Expr::Call(function, [&[corner], others].concat()));
                Some(or(self.fails(moment), any_of(calls.map(|corner| call(F::Fails, [corner])).collect())))
            }
            _ => None,
        }
    }

    /// Like [`without_pattern`], for the patterns of all queries of a form.
    fn without_patterns(&self, function: Function, arguments: &[Expr]) -> Option<Function> {
        let patterns = arguments.get(1..)?;
        let rows = patterns.iter().find_map(|pattern| self.parameter(pattern)).map_or(1, |first| first.values.len());
        let (mut checked, mut simpler) = (HashSet::<_, FixedState>::default(), None);
        for row in 0..rows {
            let texts = patterns.iter().map(|pattern| {
                match self.parameter(pattern).map_or(pattern, |parameter| &parameter.values[row]) {
                    Expr::Literal(Literal::String(text)) => Some(&**text),
                    _ => None,
                }
            });
            let texts: Vec<&str> = texts.collect::<Option<_>>()?;
            if !checked.contains(&texts) {
                simpler = Some(without_pattern(function, &texts)?);
                checked.insert(texts);
            }
        }
        simpler
    }

    fn call_fails(&mut self, function: Function, arguments: &[Expr]) -> Expr {
        use Function as F;
        if arguments.iter().any(|argument| self.differs(argument))
            && let Some(screen) = self.call_screen(function, arguments)
        {
            return screen;
        }
        let (function, arguments) = match self.without_patterns(function, arguments) {
            Some(simpler) => (simpler, vec![self.copy(&arguments[0]), string("")]),
            None => (function, arguments.iter().map(|argument| self.copy(argument)).collect()),
        };
        // For the functions that fail only because of types, the most items that the first and the other arguments take.
        let counts = match function {
            F::Contains
            | F::StartsWith
            | F::EndsWith
            | F::SubstringBefore
            | F::SubstringAfter
            | F::Compare
            | F::CodepointEqual
            | F::Concat
            | F::String
            | F::Number
            | F::Abs
            | F::Floor
            | F::Ceiling
            | F::ZeroOrOne
            | F::StringLength
            | F::NormalizeSpace
            | F::LowerCase
            | F::UpperCase
            | F::EncodeForUri
            | F::IriToUri
            | F::EscapeHtmlUri
            | F::StringToCodepoints => Some([Count::Optional, Count::Optional]),
            F::Round | F::RoundHalfToEven if arguments.len() == 1 => Some([Count::Optional, Count::Optional]),
            _ if is_component(function) => Some([Count::Optional, Count::Optional]),
            F::Substring | F::Translate => Some([Count::Optional, Count::One]),
            F::ContainsToken | F::StringJoin | F::IndexOf | F::Subsequence => Some([Count::Many, Count::One]),
            F::ContainsWords | F::Min | F::Max => Some([Count::Many, Count::Many]),
            F::Sum | F::Avg if arguments.len() == 1 && self.type_of(&arguments[0]).class == Class::Double => {
                Some([Count::Many, Count::Many])
            }
            _ => None,
        };
        // These functions fail because of the value of a later argument, but only because of the type of the first.
        let formats = matches!(
            function,
            F::FormatNumber
                | F::FormatDate
                | F::FormatTime
                | F::FormatDateTime
                | F::NormalizeUnicode
                | F::AdjustTimeToTimezone
        ) || matches!(function, F::Round | F::RoundHalfToEven)
            && self.type_of(&arguments[0]).class == Class::Double;
        let most_items = |index: usize| {
            counts.map(|counts| counts[index.min(1)]).or((formats && index == 0).then_some(Count::Optional))
        };
        self.sampled_operation_fails(Expr::Call(function, arguments), &most_items)
    }

    /// Replaces operands with samples. `most_items` says how many items the operand with a given number may have, or
    /// gives `None` if its value matters.
    fn sampled_operation_fails(&mut self, mut operation: Expr, most_items: &dyn Fn(usize) -> Option<Count>) -> Expr {
        let mut errors = vec![self.replace_chosen_nodes(&mut operation)];
        for (index, (operand, _)) in operation.operands().into_iter().enumerate() {
            let Some(most) = most_items(index) else { continue };
            let value_type = self.type_of(operand);
            if let Some(sample) = value_type.class.sample().filter(|_| value_type.count <= most) {
                errors.push(self.fails(&std::mem::replace(operand, sample)));
            }
        }
        errors.push(self.operation_fails(operation));
        any_of(errors)
    }

    /// Tests an operation with `sx:fails`. Operands that select by constants are computed outside that call.
    fn operation_fails(&mut self, mut operation: Expr) -> Expr {
        if self.is_safe_constant(&operation) {
            return truth(false);
        }
        if self.is_screen() {
            return self.any_instance_fails(operation);
        }
        let mut selections = Vec::new();
        self.extract_selections(&mut operation, &mut selections);
        let errors = selections.iter().map(|(_, selection)| self.fails(selection)).collect();
        let fails = call(Function::Fails, [operation]);
        or(any_of(errors), selections.into_iter().fold(fails, |body, (slot, selection)| bind(slot, selection, body)))
    }

    /// Whether an operation reads only constants, and succeeds for every query.
    fn is_safe_constant(&mut self, operation: &Expr) -> bool {
        copied_size(operation, self.parameters) <= MAX_SPELLED_SIZE
            && distinct_rows(operation, self.parameters).all(|row| {
                let constant = instance(operation, self.parameters, row);
                is_constant(&constant) && evaluate_constant(&constant, &mut self.cost_left).is_some()
            })
    }

    fn any_instance_fails(&mut self, operation: Expr) -> Expr {
        let (test, parameters) = (call(Function::Fails, [operation]), self.parameters);
        let rows: Vec<usize> = distinct_rows(&test, parameters).take(MAX_SPELLED_SETS + 1).collect();
        if rows.len() > MAX_SPELLED_SETS || copied_size(&test, parameters) > MAX_SPELLED_SIZE {
            return test;
        }
        any_of(rows.into_iter().map(|row| self.copy(&instance(&test, parameters, row))).collect())
    }

    fn extract_selections(&mut self, operation: &mut Expr, selections: &mut Vec<(Slot, Expr)>) {
        use Expr::{And, Filter, Flwor, If, Map, Or, Path, Quantified};
        for (operand, _) in operation.operands().into_iter().filter(|(_, is_focused)| !is_focused) {
            if !matches!(
                operand,
                Path(_) | Filter(..) | Map(..) | Flwor(_) | Quantified { .. } | If(..) | And(..) | Or(..)
            ) {
                self.extract_selections(operand, selections);
            } else if any_operand(operand, &mut |inner, _| !is_literal_or_parameter(inner) && has_constants(inner)) {
                let slot = self.new_slot();
                selections.push((slot, take(operand)));
                *operand = Expr::Variable(slot);
            }
        }
    }
}

/// Whether a cast succeeds for all values of a class.
fn is_safe_cast(from: Class, to: ItemType) -> bool {
    use AtomicType::{Date, DateTime, Double, String, Time};
    matches!(
        (from, to),
        (_, ItemType::Atomic(String))
            | (Class::Double | Class::Number, ItemType::Atomic(Double))
            | (Class::Other(DateTime), ItemType::Atomic(Date | Time))
    )
}

/// For a call with a valid literal pattern, which can fail only because of its first argument, returns a function of
/// two arguments that fails for the same first arguments.
fn without_pattern(function: Function, texts: &[&str]) -> Option<Function> {
    let text = |index: usize| texts.get(index).copied().unwrap_or_default();
    let checked = match function {
        // The parser has checked the search.
        Function::Search => return Some(Function::ContainsWords),
        Function::Matches => regex::check(text(0), text(1)),
        Function::Replace => regex::check_replacement(text(0), text(2), text(1)),
        Function::Tokenize if texts.is_empty() => Ok(()),
        Function::Tokenize => regex::check_separator(text(0), text(1)),
        _ => return None,
    };
    checked.ok().map(|()| Function::Contains)
}
