//! Translates the arithmetic of a query into XPath 1.0 arithmetic.
//!
//! Both languages compute with doubles if an operand is the text of a node. They agree as long as each path has at most
//! one node, and that node is numeric. The error filters for the other cases depend only on the path and its
//! predicates, so subscriptions that compare it with different constants share them. XQuery computes integers and
//! decimals exactly, so types are tracked to avoid translations that would round.

use super::conditions::Approximation;
use super::{FilterTarget, Translator};
use sardonyx_query::ir::cells::{self, CompareOp, Expr as Filter, ExprId};
use sardonyx_query::library::{self, ArithmeticOp, Atomic, AtomicType, ItemType};
use sardonyx_query::syntax::xquery::ast::{Expr, Function, TypeOp};

/// Integers below this stay exact as doubles when counts are added to them.
const SMALL_INTEGER: f64 = 1e12;

/// The type that a translated number has in XQuery.
#[derive(Clone, Copy, Debug, PartialEq)]
enum NumericType {
    /// A double, or the empty sequence.
    Double,
    /// A double, or the integer zero of an empty sum.
    Sum,
    /// An integer that is small enough to be exact as a double.
    Count,
    /// An integer or a decimal that is known at registration.
    Constant { value: f64, is_integer: bool },
}

/// A numeric expression of the filter, with the ways in which it can differ from the query's value.
#[derive(Clone, Copy, Debug)]
pub(super) struct TranslatedNumber {
    id: ExprId,
    kind: NumericType,
    /// Whether the query may have the empty sequence where the filter has NaN.
    may_be_empty: bool,
    /// Whether the value depends on a sum, so that query and filter may differ in the sign of a zero.
    has_sum: bool,
}

impl TranslatedNumber {
    fn new(id: ExprId, kind: NumericType) -> TranslatedNumber {
        TranslatedNumber { id, kind, may_be_empty: false, has_sum: kind == NumericType::Sum }
    }

    fn double(id: ExprId) -> TranslatedNumber {
        TranslatedNumber { may_be_empty: true, ..TranslatedNumber::new(id, NumericType::Double) }
    }
}

impl<'e> Translator<'e, '_> {
    /// Translates a general comparison (`<`) or a value comparison (`lt`) of numbers.
    pub(super) fn compare_numbers(
        &mut self,
        is_general: bool,
        op: CompareOp,
        a: &'e Expr,
        b: &'e Expr,
    ) -> Option<Approximation> {
        // Nodes are cast to numbers only in a general comparison with a number, which allows several nodes.
        let (a, b) = match (self.translate_number(a), self.translate_number(b)) {
            (Some(a), Some(b)) => (a, b),
            (None, Some(b)) if is_general => (TranslatedNumber::double(self.numeric_nodes(a)?), b),
            (Some(a), None) if is_general => (a, TranslatedNumber::double(self.numeric_nodes(b)?)),
            _ => return None,
        };
        // XQuery compares an integer with a decimal exactly, but conversion to `f64` may have rounded the decimal.
        let is_rounded =
            |kind| matches!(kind, NumericType::Constant { value, is_integer: false } if value.fract() == 0.0);
        match (a.kind, b.kind) {
            (NumericType::Constant { .. }, NumericType::Constant { .. }) => return None,
            (NumericType::Count, other) | (other, NumericType::Count) if is_rounded(other) => return None,
            _ => {}
        }
        let is_exact = op != CompareOp::NotEqual || !(a.may_be_empty || b.may_be_empty);
        Some(Approximation::with_known_errors(self.builder.expr(Filter::Compare(op, a.id, b.id)), is_exact))
    }

    /// Translates a numeric expression, and records its errors.
    pub(super) fn translate_number(&mut self, expr: &'e Expr) -> Option<TranslatedNumber> {
        if let Some(constant) = self.fold_constant(expr) {
            let value = constant.to_double().ok()?;
            let kind = match constant {
                Atomic::Double(_) => NumericType::Double,
                _ => NumericType::Constant { value, is_integer: matches!(constant, Atomic::Integer(_)) },
            };
            let number = self.builder.number(value.abs());
            let id = if value.is_sign_negative() { self.builder.expr(Filter::Negate(number)) } else { number };
            return Some(TranslatedNumber::new(id, kind));
        }
        self.descend(|this| match this.resolve_lets(expr) {
            Expr::Arithmetic(op, a, b) => this.translate_arithmetic(*op, a, b),
            Expr::Negate(operand) => this.map_double(operand, |this, id| this.builder.expr(Filter::Negate(id))),
            Expr::Typed(TypeOp::Cast, operand, to)
                if to.item == ItemType::Atomic(AtomicType::Double)
                    && to.occurrence == library::Occurrence::Optional =>
            {
                this.map_double(operand, |this, id| this.builder.call(Function::Number, &[id]))
            }
            Expr::Call(function, arguments) if arguments.len() == 1 => {
                this.translate_numeric_call(*function, &arguments[0])
            }
            _ => None,
        })
    }

    /// Evaluates arithmetic on literals, if the result is a finite number.
    fn fold_constant(&mut self, expr: &'e Expr) -> Option<Atomic<'e>> {
        let value = self.descend(|this| match this.resolve_lets(expr) {
            Expr::Literal(literal) => literal.value(),
            Expr::Negate(operand) => library::negate(&this.fold_constant(operand)?).ok(),
            Expr::Arithmetic(op, a, b) => {
                library::arithmetic(*op, &this.fold_constant(a)?, &this.fold_constant(b)?).ok()
            }
            _ => None,
        })?;
        (value.is_numeric() && value.to_double().is_ok_and(f64::is_finite)).then_some(value)
    }

    pub(super) fn is_constant_number(&mut self, expr: &'e Expr) -> bool {
        self.fold_constant(expr).is_some()
    }

    /// Translates an operand of arithmetic, which is a number or the text of a single node.
    fn translate_operand(&mut self, expr: &'e Expr) -> Option<TranslatedNumber> {
        self.translate_number(expr).or_else(|| {
            let nodes = self.numeric_nodes(expr)?;
            self.record_cardinality_error(nodes);
            Some(TranslatedNumber::double(nodes))
        })
    }

    /// Translates an exact path whose nodes are cast to doubles, and records the error of a non-numeric node.
    fn numeric_nodes(&mut self, expr: &'e Expr) -> Option<ExprId> {
        let filter_path =
            self.translate_path(expr).filter(|filter_path| filter_path.is_exact && filter_path.are_untyped())?;
        let nodes = self.emit_path_with_errors(&filter_path)?;
        self.record_non_numeric_error(&filter_path);
        Some(nodes)
    }

    /// Translates a function of a double that preserves both the empty sequence and zero.
    fn map_double(
        &mut self,
        operand: &'e Expr,
        build: impl FnOnce(&mut Self, ExprId) -> ExprId,
    ) -> Option<TranslatedNumber> {
        let operand = self
            .translate_operand(operand)
            .filter(|operand| matches!(operand.kind, NumericType::Double | NumericType::Sum))?;
        Some(TranslatedNumber { id: build(self, operand.id), ..operand })
    }

    fn translate_numeric_call(&mut self, function: Function, argument: &'e Expr) -> Option<TranslatedNumber> {
        match function {
            Function::Floor | Function::Ceiling | Function::Round => {
                self.map_double(argument, |this, id| this.builder.call(function, &[id]))
            }
            Function::Sum => {
                let nodes = self.numeric_nodes(argument)?;
                Some(TranslatedNumber::new(self.builder.call(function, &[nodes]), NumericType::Sum))
            }
            Function::Count => {
                let filter_path = self.translate_path(argument).filter(|filter_path| filter_path.is_exact)?;
                let nodes = self.emit_path_with_errors(&filter_path)?;
                Some(TranslatedNumber::new(self.builder.call(function, &[nodes]), NumericType::Count))
            }
            // XPath 1.0 lacks the remaining functions.
            _ if self.target != FilterTarget::Index => None,
            Function::Abs => self.map_double(argument, |this, id| this.emit_xquery_call_as_double(function, id)),
            Function::Avg | Function::Min | Function::Max => {
                let nodes = self.numeric_nodes(argument)?;
                Some(TranslatedNumber::double(self.emit_xquery_call_as_double(function, nodes)))
            }
            // XQuery's `number` accepts more notations than that of XPath 1.0, and returns NaN instead of failing.
            Function::Number => {
                let filter_path = self.translate_path(argument).filter(|filter_path| filter_path.is_exact)?;
                let nodes = self.emit_path_with_errors(&filter_path)?;
                self.record_cardinality_error(nodes);
                Some(TranslatedNumber::new(self.emit_xquery_call(function, nodes), NumericType::Double))
            }
            _ => None,
        }
    }

    fn emit_xquery_call(&mut self, function: Function, argument: ExprId) -> ExprId {
        let arguments = self.builder.list(&[argument]);
        self.builder.expr(Filter::Apply(function, arguments))
    }

    fn emit_xquery_call_as_double(&mut self, function: Function, argument: ExprId) -> ExprId {
        let value = self.emit_xquery_call(function, argument);
        self.emit_xquery_call(Function::Number, value)
    }

    fn translate_arithmetic(&mut self, op: ArithmeticOp, a: &'e Expr, b: &'e Expr) -> Option<TranslatedNumber> {
        let xpath_op = match op {
            ArithmeticOp::Add => cells::ArithmeticOp::Add,
            ArithmeticOp::Subtract => cells::ArithmeticOp::Subtract,
            ArithmeticOp::Multiply => cells::ArithmeticOp::Multiply,
            ArithmeticOp::Divide => cells::ArithmeticOp::Divide,
            ArithmeticOp::Modulo => cells::ArithmeticOp::Modulo,
            ArithmeticOp::IntegerDivide => return None,
        };
        let (a, b) = (self.translate_operand(a)?, self.translate_operand(b)?);
        let is_additive = matches!(op, ArithmeticOp::Add | ArithmeticOp::Subtract);
        let is_small = |kind| match kind {
            NumericType::Constant { value, is_integer } => is_integer && value.abs() < SMALL_INTEGER,
            _ => kind == NumericType::Count,
        };
        let kind = match (a.kind, b.kind) {
            (NumericType::Double, _) | (_, NumericType::Double) => NumericType::Double,
            (NumericType::Sum, NumericType::Sum) if is_additive => NumericType::Sum,
            (NumericType::Sum, _) | (_, NumericType::Sum) if op == ArithmeticOp::Multiply => NumericType::Sum,
            (NumericType::Sum, NumericType::Constant { value, .. }) if op == ArithmeticOp::Divide && value != 0.0 => {
                NumericType::Sum
            }
            // An empty sum is an integer, which would make this decimal arithmetic.
            (NumericType::Sum, _) => self.double_unless_zero(a)?,
            (_, NumericType::Sum) => self.double_unless_zero(b)?,
            (a, b) if is_additive && is_small(a) && is_small(b) => NumericType::Count,
            _ => return None,
        };
        if op == ArithmeticOp::Divide && b.has_sum {
            self.double_unless_zero(b)?;
        }
        let id = self.builder.expr(Filter::Arithmetic(xpath_op, a.id, b.id));
        Some(TranslatedNumber {
            id,
            kind,
            may_be_empty: a.may_be_empty || b.may_be_empty,
            has_sum: a.has_sum || b.has_sum,
        })
    }

    /// Records a zero as if it were an error, so that the query itself decides those documents.
    ///
    /// For the index this returns `None`, and the arithmetic is lowered instead. A sum over a subscriber's selection is
    /// empty in most documents, so the error filter would nearly always match.
    fn double_unless_zero(&mut self, number: TranslatedNumber) -> Option<NumericType> {
        if self.target == FilterTarget::Index {
            return None;
        }
        let zero = self.builder.number(0.0);
        let error_filter = self.builder.expr(Filter::Compare(CompareOp::Equal, number.id, zero));
        self.error_filters.push(error_filter);
        Some(NumericType::Double)
    }
}
