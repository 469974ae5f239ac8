//! Lowers the XPath 3.1 parts of a `WHERE`.
//!
//! These parts work on sequences of typed values, which a constant cannot hold. So each reference to a document's nodes
//! becomes a variable, which is bound to the stored values for each pair. `lowering.rs` handles XPath 1.0.

use super::lowering::Lowering;
use super::{InputSpec, InputVariable};
use crate::plan::conditions::typed_comparisons::{ConstantType, TypedComparison};
use sardonyx_query::ir::cells::{Binder, CompareOp, Constant, Expr, ExprId, Function, Query, Type};
use sardonyx_query::library::{ArithmeticOp, AtomicType};
use sardonyx_query::syntax::xscl::ast::Reference;
use sardonyx_query::syntax::xscl::typed::reads_nodes;

/// Whether an expression has no counterpart in XPath 1.0.
pub(super) fn is_xpath3(expr: Expr) -> bool {
    use Expr::{And, Arithmetic, Call, Compare, Negate, NumberConstant, Or, Path, StringConstant};
    let is_logical = matches!(expr, And(..) | Or(..) | Compare(..) | Call(..));
    !is_logical && !matches!(expr, Arithmetic(..) | Negate(_) | NumberConstant(_) | StringConstant(_) | Path(..))
}

/// `Expr::General` (as in `a > b`) or `Expr::Value` (as in `a gt b`).
type ComparisonConstructor = fn(CompareOp, ExprId, ExprId) -> Expr;

impl Lowering<'_> {
    /// Returns the expression and the slot of a fresh variable.
    fn new_variable(&mut self) -> (ExprId, u32) {
        self.next_variable += 1;
        (self.builder.expr(Expr::Variable(self.next_variable - 1)), self.next_variable - 1)
    }

    /// Returns the variable for an input. `wrap` builds the XPath text that extraction evaluates around the reference.
    fn input_variable(&mut self, reference: &Reference, wrap: impl Fn(&str) -> String) -> ExprId {
        let (path, text) = (wrap(&reference.path), wrap(&reference.text));
        let is_typed = path != Reference::VARIABLE;
        let path = if is_typed { format!("data({path})") } else { path };
        let input =
            self.intern_input(reference, InputSpec { at: reference.at, path, text, is_number: false, is_typed });
        if let Some(known) = self.variables.iter().find(|variable| variable.input == input) {
            return self.builder.expr(Expr::Variable(known.slot));
        }
        let (variable, slot) = self.new_variable();
        self.variables.push(InputVariable { slot, input, is_typed });
        variable
    }

    /// Lowers a subexpression whose effective boolean value is needed.
    pub(super) fn lower_typed_truth(&mut self, id: ExprId) -> ExprId {
        let value = match self.reference(id) {
            Some(reference) => self.input_variable(reference, |nodes| format!("boolean({nodes})")),
            None => self.lower_typed(id),
        };
        if self.query.facts(id).kind() == Type::Boolean { value } else { self.call(Function::Boolean, &[value]) }
    }

    /// Lowers a subexpression in which nodes are atomised.
    pub(super) fn lower_typed(&mut self, id: ExprId) -> ExprId {
        if let Some(reference) = self.reference(id) {
            return self.input_variable(reference, str::to_owned);
        }
        let expr = match self.query.expr(id) {
            Expr::Or(a, b) => Expr::Or(self.lower_typed_truth(a), self.lower_typed_truth(b)),
            Expr::And(a, b) => Expr::And(self.lower_typed_truth(a), self.lower_typed_truth(b)),
            Expr::If(condition, yes, no) => {
                Expr::If(self.lower_typed_truth(condition), self.lower_typed(yes), self.lower_typed(no))
            }
            Expr::General(op, a, b) => Expr::General(op, self.lower_typed(a), self.lower_typed(b)),
            Expr::Value(op, a, b) => Expr::Value(op, self.lower_typed(a), self.lower_typed(b)),
            Expr::Calculate(op, a, b) => Expr::Calculate(op, self.lower_typed(a), self.lower_typed(b)),
            Expr::Range(a, b) => Expr::Range(self.lower_typed(a), self.lower_typed(b)),
            Expr::Minus(a) => Expr::Minus(self.lower_typed(a)),
            Expr::Cast(to, is_optional, a) => Expr::Cast(to, is_optional, self.lower_typed(a)),
            Expr::Castable(to, is_optional, a) => Expr::Castable(to, is_optional, self.lower_typed(a)),
            Expr::Variable(slot) => Expr::Variable(self.first_local_slot + slot),
            Expr::Bind(binder @ (Binder::Some | Binder::Every), slot, value, body) => {
                Expr::Bind(binder, self.first_local_slot + slot, self.lower_typed(value), self.lower_typed_truth(body))
            }
            Expr::Bind(binder, slot, value, body) => {
                Expr::Bind(binder, self.first_local_slot + slot, self.lower_typed(value), self.lower_typed(body))
            }
            Expr::Sequence(list) => Expr::Sequence(self.lower_list(list, Self::lower_typed)),
            Expr::Call(function, list) => Expr::Call(function, self.lower_list(list, Self::lower_typed_truth)),
            Expr::Apply(function, list) => match self.extracted_call(function, list) {
                Some(variable) => return variable,
                None => Expr::Apply(function, self.lower_list(list, Self::lower_typed)),
            },
            literal => literal,
        };
        self.builder.expr(expr)
    }

    fn lower_list(&mut self, list: u32, lower: fn(&mut Self, ExprId) -> ExprId) -> u32 {
        let members: Vec<ExprId> = self.query.list(list).map(|member| lower(self, member)).collect();
        self.builder.list(&members)
    }

    /// Moves a function call into extraction, and returns the variable for its result. This applies to functions that
    /// need the nodes themselves, and to aggregates, whose result is smaller than their argument.
    fn extracted_call(&mut self, function: Function, arguments: u32) -> Option<ExprId> {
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
            .then(|| self.input_variable(reference, |nodes| format!("{}({nodes}{rest})", function.name())))
    }

    /// Whether `operand scaling constant` is monotonic in the constant. That can fail for temporal types: a time of day
    /// wraps at midnight, and months are added to a date in its own time zone.
    fn is_monotonic(&self, scaling: ArithmeticOp, operand: ExprId, unit: ConstantType) -> bool {
        match (unit, self.query.expr(operand)) {
            (ConstantType::Date | ConstantType::DateTime | ConstantType::Time, _) => false,
            (ConstantType::Number, _) => true,
            (ConstantType::Months, _) => scaling != ArithmeticOp::Multiply,
            (ConstantType::Duration, Expr::Cast(to, ..)) => to != AtomicType::Time,
            (ConstantType::Duration, Expr::Apply(Function::ParseDateTime | Function::ParseIetfDate, _)) => true,
            // Indexing more constants in whole conditions would change stable names.
            (ConstantType::Duration, _) => {
                scaling == ArithmeticOp::Multiply || (self.is_term && !self.may_be_time(operand))
            }
        }
    }

    /// Whether anything in a subexpression can give an `xs:time`. `unordered` marks the references with typed values.
    fn may_be_time(&self, root: ExprId) -> bool {
        let mut cells = Vec::new();
        let root = Query { root, ..self.query }.extract(&mut cells);
        (0..=root).filter_map(|id| Query { cells: &cells, root }.as_expr(id)).any(|expr| match expr {
            Expr::Cast(to, ..) => to == AtomicType::Time,
            Expr::Apply(function, _) => {
                function == Function::Unordered || function.name().split('-').any(|word| word == "time")
            }
            _ => false,
        })
    }

    /// Lowers a conjunct of the form `value op constant` or `value op (operand scaling constant)`, and records it as a
    /// [`TypedComparison`]. Returns `None` if the conjunct has no constant that can be indexed.
    pub(super) fn lower_typed_comparison(&mut self, conjunct: ExprId) -> Option<ExprId> {
        let (comparison, op, a, b): (ComparisonConstructor, _, _, _) = match self.query.expr(conjunct) {
            Expr::General(op, a, b) => (Expr::General, op, a, b),
            Expr::Value(op, a, b) => (Expr::Value, op, a, b),
            _ => return None,
        };
        let constant = |id: ExprId| {
            ConstantType::of_constant(Query { root: id, ..self.query }, &self.builder.constants)
                .filter(|(unit, _)| self.is_term || !unit.is_only_for_terms())
        };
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
        let orientations = [(a, op, b), (b, op.mirrored(), a)];
        let found = orientations.into_iter().find_map(plain).or_else(|| orientations.into_iter().find_map(scaled));
        let (value, op, scaled, (unit, millionths)) = found?;
        let (value, scaled) =
            (self.lower_typed(value), scaled.map(|(scaling, operand)| (scaling, self.lower_typed(operand))));
        let [(value_variable, value_slot), (operand, operand_slot), (constant, slot)] =
            [(); 3].map(|()| self.new_variable());
        let mut compared = |op, value, operand: Option<ExprId>| {
            let scale = scaled.zip(operand).map(|((scaling, _), operand)| Expr::Calculate(scaling, operand, constant));
            let other = scale.map_or(constant, |scale| self.builder.expr(scale));
            self.builder.expr(comparison(op, value, other))
        };
        let ops = if op == CompareOp::Equal { vec![CompareOp::GreaterEqual, CompareOp::LessEqual] } else { vec![op] };
        let probes = ops.into_iter().map(|op| compared(op, value_variable, Some(operand))).collect();
        let conjunct = compared(op, value, scaled.map(|(_, operand)| operand));
        let slots = [value_slot, operand_slot, slot];
        self.typed_comparisons.push(TypedComparison { conjunct, value, scaled, constant_type: unit, slots, probes });
        self.millionths.push(millionths);
        Some(conjunct)
    }
}
