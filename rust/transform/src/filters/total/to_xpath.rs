//! Expresses the constructs of XQuery in XPath 3.1. Afterwards, each FLWOR expression has a single `for` or `let`
//! clause, and each quantifier a single variable.

use super::Rewriter;
use super::parameters::Parameter;
use super::syntax::{any_of, bind, call, compare, empty, error, flwor, has_value, take, variable_to_context};
use crate::analysis::tree::{is_constructor, reads_variable};
use sardonyx_query::library::{ItemType, Occurrence, SequenceType};
use sardonyx_query::syntax::xquery::ast::{
    Clause, CompareOp, Comparison, ElementConstructor, Expr, Function, Literal, Part, Slot, Switch, TypeOp,
};

/// The aspect of a sequence that the enclosing expression reads.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Usage {
    Value,
    /// Only the number of items, so their order and the content of constructed elements do not matter.
    Counted,
}

impl Rewriter<'_> {
    pub(super) fn express_in_xpath(&mut self, expr: &mut Expr, usage: Usage) {
        match expr {
            Expr::Switch(switch) => *expr = self.switch_to_if(switch),
            Expr::Element(element) if usage == Usage::Counted && element.name.expr().is_none() => {
                *expr = self.placeholder_for(element);
                return;
            }
            _ => {}
        }
        if is_constructor(expr) {
            *expr = error();
        }
        // The operands from `first_returned` on supply the items that are counted or returned.
        let (first_returned, returned_usage) = match expr {
            Expr::Call(Function::Count | Function::Exists | Function::Empty, _) => (0, Usage::Counted),
            Expr::Sequence(_) => (0, usage),
            Expr::If(..) => (1, usage),
            Expr::Flwor(_) => (expr.operands_ref().len() - 1, usage),
            _ => (0, Usage::Value),
        };
        for (index, (operand, _)) in expr.operands().into_iter().enumerate() {
            self.express_in_xpath(operand, if index >= first_returned { returned_usage } else { Usage::Value });
        }
        match expr {
            Expr::Flwor(flwor) => {
                let clauses = self.without_blocking_clauses(std::mem::take(&mut flwor.clauses), usage);
                *expr = nest(clauses, take(&mut flwor.result));
            }
            Expr::Quantified { every, bindings, satisfies } => {
                for binding in bindings.drain(1..).rev() {
                    let inner = Box::new(take(satisfies));
                    **satisfies = Expr::Quantified { every: *every, bindings: vec![binding], satisfies: inner };
                }
            }
            // Columnar evaluation can compare positions with a column.
            Expr::Call(Function::Subsequence, arguments) => {
                if let [items, Expr::Literal(Literal::Integer(1)), length] = &mut arguments[..]
                    && (matches!(length, Expr::Literal(Literal::Integer(_)))
                        || self.parameter(length).is_some_and(Parameter::are_integers))
                {
                    let position = call(Function::Position, []);
                    let is_kept = compare(Comparison::General(CompareOp::LessEqual), position, take(length));
                    *expr = Expr::Filter(Box::new(take(items)), vec![is_kept]);
                }
            }
            _ => {}
        }
    }

    fn switch_to_if(&mut self, switch: &mut Switch) -> Expr {
        let key = |value| call(Function::ZeroOrOne, [call(Function::Data, [value])]);
        let mut chain = take(&mut switch.default);
        for (values, result) in std::mem::take(&mut switch.cases).into_iter().rev() {
            // Unlike `eq`, `switch` finds NaN equal to itself. A parameter with extremes is never NaN or a list.
            let are_literals = values.iter().all(|value| {
                matches!(value, Expr::Literal(_)) || self.parameter(value).and_then(Parameter::extremes).is_some()
            });
            let tests = values.into_iter().map(|value| match self.copy(&switch.operand) {
                operand if are_literals => compare(Comparison::Value(CompareOp::Equal), operand, value),
                operand => call(Function::DeepEqual, [key(operand), key(value)]),
            });
            // Unlike `or`, `max` does not suppress the error of a computed case.
            let tests = tests.collect();
            let condition = if are_literals { any_of(tests) } else { call(Function::Max, [Expr::Sequence(tests)]) };
            chain = Expr::If(Box::new(condition), Box::new(result), Box::new(chain));
        }
        chain
    }

    /// Returns one item in place of an element with a constant name. It fails if an enclosed expression does, or if the
    /// content has an attribute, which may be misplaced or repeated.
    fn placeholder_for(&mut self, element: &mut ElementConstructor) -> Expr {
        let attribute = SequenceType { item: ItemType::Attribute, occurrence: Occurrence::One };
        let in_attributes = element.attributes.iter_mut().flat_map(|(_, parts)| parts).map(|part| (part, false));
        let mut checks = Vec::new();
        for (part, is_content) in in_attributes.chain(element.content.iter_mut().map(|part| (part, true))) {
            let Part::Expr(enclosed) = part else { continue };
            self.express_in_xpath(enclosed, Usage::Counted);
            if is_content && !self.type_of(enclosed).is_atomic() {
                let is_attribute = Expr::Typed(TypeOp::InstanceOf, Box::new(Expr::Context), attribute);
                let attributes = Expr::Filter(Box::new(take(enclosed)), vec![is_attribute]);
                *enclosed = Expr::Map(Box::new(attributes), Box::new(error()));
            }
            checks.push(take(enclosed));
        }
        call(Function::Count, [Expr::Sequence(checks)])
    }
}

/// Nests `result` in `for`, `let` and `where` clauses.
pub(super) fn nest(clauses: Vec<Clause>, result: Expr) -> Expr {
    clauses.into_iter().rev().fold(result, |body, clause| match clause {
        Clause::Let { slot, value } => bind(slot, value, body),
        Clause::Where(condition) => Expr::If(Box::new(condition), Box::new(body), Box::new(empty())),
        Clause::For { slot, position: Some(position), sequence } if reads_variable(&body, position) => {
            if body.uses_focus() {
                return error();
            }
            let body = for_loop(slot, Expr::Context, body);
            Expr::Map(Box::new(sequence), Box::new(bind(position, call(Function::Position, []), body)))
        }
        Clause::For { slot, sequence, .. } => for_loop(slot, sequence, body),
        Clause::OrderBy(_) | Clause::GroupBy(_) => error(),
    })
}

fn for_loop(slot: Slot, sequence: Expr, mut body: Expr) -> Expr {
    if body == Expr::Variable(slot) {
        return sequence;
    }
    if let Expr::If(condition, then_branch, else_branch) = &mut body
        && **then_branch == Expr::Variable(slot)
        && **else_branch == empty()
        && variable_to_context(condition, slot)
    {
        return Expr::Filter(Box::new(sequence), vec![has_value(take(condition), true)]);
    }
    flwor(Clause::For { slot, position: None, sequence }, body)
}
