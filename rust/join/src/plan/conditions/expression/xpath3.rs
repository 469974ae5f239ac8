//! Copies the operands in `xpath3` of a condition, with variables in place of their references.

use super::{Bound, Lowering, Need};
use crate::plan::conditions::typed::{TypedTest, Unit};
use sardonyx_query::ir::cells::{Binder, CompareOp, Constant, Expr, ExprId, Function, Query, Type};
use sardonyx_query::library::{ArithmeticOp, AtomicType};
use sardonyx_query::syntax::xscl::ast::Reference;
use sardonyx_query::syntax::xscl::typed::reads_nodes;

/// Whether XPath 1.0 has no such cell.
pub(super) fn is_xpath3(expr: Expr) -> bool {
    use Expr::{And, Arithmetic, Call, Compare, Negate, NumberConstant, Or, Path, StringConstant};
    let is_logical = matches!(expr, And(..) | Or(..) | Compare(..) | Call(..));
    !is_logical && !matches!(expr, Arithmetic(..) | Negate(_) | NumberConstant(_) | StringConstant(_) | Path(..))
}

/// A comparison of XPath 3.1 as a function of its operator and operands.
type Comparison = fn(CompareOp, ExprId, ExprId) -> Expr;

impl Lowering<'_> {
    /// A new variable, and its slot.
    fn variable(&mut self) -> (ExprId, u32) {
        self.next_variable += 1;
        (self.builder.expr(Expr::Variable(self.next_variable - 1)), self.next_variable - 1)
    }

    /// A variable that takes the value of an expression around a reference.
    fn bound(&mut self, reference: &Reference, called: impl Fn(&str) -> String) -> ExprId {
        let (path, text) = (called(&reference.path), called(&reference.text));
        let is_typed = path != Reference::VARIABLE;
        let path = if is_typed { format!("data({path})") } else { path };
        let input = self.need(reference, Need { at: reference.at, path, text, is_number: false, is_typed });
        if let Some(known) = self.variables.iter().find(|own| own.input == input) {
            return self.builder.expr(Expr::Variable(known.slot));
        }
        let (variable, slot) = self.variable();
        self.variables.push(Bound { slot, input, is_typed });
        variable
    }

    /// A subexpression where a truth value is expected.
    pub(super) fn typed_truth(&mut self, id: ExprId) -> ExprId {
        let value = match self.reference(id) {
            Some(reference) => self.bound(reference, |nodes| format!("boolean({nodes})")),
            None => self.typed(id),
        };
        if self.query.facts(id).kind() == Type::Boolean { value } else { self.call(Function::Boolean, &[value]) }
    }

    /// A subexpression whose nodes stand for their values.
    pub(super) fn typed(&mut self, id: ExprId) -> ExprId {
        if let Some(reference) = self.reference(id) {
            return self.bound(reference, str::to_owned);
        }
        let expr = match self.query.expr(id) {
            Expr::Or(a, b) => Expr::Or(self.typed_truth(a), self.typed_truth(b)),
            Expr::And(a, b) => Expr::And(self.typed_truth(a), self.typed_truth(b)),
            Expr::If(condition, yes, no) => Expr::If(self.typed_truth(condition), self.typed(yes), self.typed(no)),
            Expr::General(op, a, b) => Expr::General(op, self.typed(a), self.typed(b)),
            Expr::Value(op, a, b) => Expr::Value(op, self.typed(a), self.typed(b)),
            Expr::Calculate(op, a, b) => Expr::Calculate(op, self.typed(a), self.typed(b)),
            Expr::Range(a, b) => Expr::Range(self.typed(a), self.typed(b)),
            Expr::Minus(a) => Expr::Minus(self.typed(a)),
            Expr::Cast(to, is_optional, a) => Expr::Cast(to, is_optional, self.typed(a)),
            Expr::Castable(to, is_optional, a) => Expr::Castable(to, is_optional, self.typed(a)),
            Expr::Variable(slot) => Expr::Variable(self.own_variables + slot),
            Expr::Bind(binder @ (Binder::Some | Binder::Every), slot, value, body) => {
                Expr::Bind(binder, self.own_variables + slot, self.typed(value), self.typed_truth(body))
            }
            Expr::Bind(binder, slot, value, body) => {
                Expr::Bind(binder, self.own_variables + slot, self.typed(value), self.typed(body))
            }
            Expr::Sequence(list) => Expr::Sequence(self.each(list, Self::typed)),
            Expr::Call(function, list) => Expr::Call(function, self.each(list, Self::typed_truth)),
            Expr::Apply(function, list) => match self.applied_on_arrival(function, list) {
                Some(variable) => return variable,
                None => Expr::Apply(function, self.each(list, Self::typed)),
            },
            literal => literal,
        };
        self.builder.expr(expr)
    }

    fn each(&mut self, list: u32, lower: fn(&mut Self, ExprId) -> ExprId) -> u32 {
        let members: Vec<ExprId> = self.query.list(list).map(|member| lower(self, member)).collect();
        self.builder.list(&members)
    }

    /// A variable for a call that needs the nodes of a reference, or whose value is smaller than theirs.
    fn applied_on_arrival(&mut self, function: Function, arguments: u32) -> Option<ExprId> {
        use Function::{Avg, Count, Empty, Exists, Max, Min, Sum};
        let mut arguments = self.query.list(arguments);
        let reference = self.reference(arguments.next()?)?;
        let literal = |id: ExprId| match &self.builder.constants[self.query.cells[id as usize].slot()? as usize] {
            Constant::String(text) => Some(format!(", \"{}\"", text.replace('"', "\"\""))),
            Constant::Number(_) => None,
        };
        let rest: String = arguments.map(literal).collect::<Option<_>>()?;
        let aggregates = rest.is_empty() && matches!(function, Avg | Count | Empty | Exists | Max | Min | Sum);
        (aggregates || reads_nodes(function))
            .then(|| self.bound(reference, |nodes| format!("{}({nodes}{rest})", function.name())))
    }

    /// Whether the result of scaling an operand is in the order of the constants. A time of day wraps at midnight, and
    /// months are added to a date in its own time zone.
    fn is_monotonic(&self, scaling: ArithmeticOp, operand: ExprId, unit: Unit) -> bool {
        match (unit, self.query.expr(operand)) {
            (Unit::Date | Unit::DateTime, _) => false,
            (Unit::Number, _) => true,
            (Unit::Duration, Expr::Cast(to, ..)) => to != AtomicType::Time,
            (Unit::Duration, Expr::Apply(Function::ParseDateTime | Function::ParseIetfDate, _)) => true,
            (Unit::Duration, _) => scaling == ArithmeticOp::Multiply,
        }
    }

    /// Copies a conjunct as a [`TypedTest`], if it has a constant that can be searched.
    pub(super) fn typed_test(&mut self, conjunct: ExprId) -> Option<ExprId> {
        let (comparison, op, a, b): (Comparison, _, _, _) = match self.query.expr(conjunct) {
            Expr::General(op, a, b) => (Expr::General, op, a, b),
            Expr::Value(op, a, b) => (Expr::Value, op, a, b),
            _ => return None,
        };
        let constant = |id: ExprId| Unit::of_constant(Query { root: id, ..self.query }, &self.builder.constants);
        let is_single = |id: ExprId| matches!(self.query.expr(id), Expr::Cast(..) | Expr::Calculate(..));
        let is_order = !matches!(op, CompareOp::Equal | CompareOp::NotEqual);
        let plain = |(value, op, other): (ExprId, CompareOp, ExprId)| {
            let is_interval = is_order || (op == CompareOp::Equal && is_single(value));
            Some((value, op, None, constant(other).filter(|_| is_interval)?))
        };
        let scaled = |(value, op, other): (ExprId, CompareOp, ExprId)| {
            let Expr::Calculate(scaling, a, b) = self.query.expr(other) else { return None };
            let (operand, constant) = match (scaling, constant(a), constant(b)) {
                (ArithmeticOp::Add | ArithmeticOp::Subtract | ArithmeticOp::Multiply, _, Some(constant)) => {
                    (a, constant)
                }
                (ArithmeticOp::Add | ArithmeticOp::Multiply, Some(constant), _) => (b, constant),
                _ => return None,
            };
            (is_order && constant.1 != 0 && self.is_monotonic(scaling, operand, constant.0)).then_some((
                value,
                op,
                Some((scaling, operand)),
                constant,
            ))
        };
        let ways = [(a, op, b), (b, op.mirrored(), a)];
        let found = ways.into_iter().find_map(plain).or_else(|| ways.into_iter().find_map(scaled));
        let (value, op, scaled, (unit, millionths)) = found?;
        let (value, scaled) = (self.typed(value), scaled.map(|(scaling, operand)| (scaling, self.typed(operand))));
        let [(own, value_slot), (operand, operand_slot), (constant, slot)] = [(); 3].map(|()| self.variable());
        let mut compared = |op, value, operand: Option<ExprId>| {
            let scale = scaled.zip(operand).map(|((scaling, _), operand)| Expr::Calculate(scaling, operand, constant));
            let other = scale.map_or(constant, |scale| self.builder.expr(scale));
            self.builder.expr(comparison(op, value, other))
        };
        let ops = if op == CompareOp::Equal { vec![CompareOp::GreaterEqual, CompareOp::LessEqual] } else { vec![op] };
        let probes = ops.into_iter().map(|op| compared(op, own, Some(operand))).collect();
        let conjunct = compared(op, value, scaled.map(|(_, operand)| operand));
        let slots = [value_slot, operand_slot, slot];
        self.typed_tests.push(TypedTest { conjunct, value, scaled, unit, slots, probes });
        self.millionths.push(millionths);
        Some(conjunct)
    }
}
