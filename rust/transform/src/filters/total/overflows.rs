//! Keeps parameters out of an error screen where arithmetic fails because of values, and not only because of types.
//!
//! Integers and decimals overflow only if an operand has hundreds of digits. Arithmetic on dates and durations is
//! monotonic, so it succeeds for all constants if it does for the least and the greatest.

use super::syntax::{any_of, call, compare, integer, or, path_prefix, size, truth};
use super::types::{Class, Count, is_component};
use super::{MAX_COPIED_NODES, Rewriter};
use sardonyx_query::library::AtomicType;
use sardonyx_query::syntax::xquery::ast::{ArithmeticOp, CompareOp, Comparison, Expr, Function, Literal, Step};

/// No operation on two numbers with this many digits overflows, nor does any sum of such numbers.
const SAFE_DIGITS: i64 = 320;
/// The most digits of a parameter or a count.
const WORD_DIGITS: i64 = 32;
/// The most digits of a double that is converted to an integer.
const DOUBLE_DIGITS: i64 = 310;
/// The most combinations of extremes that are tested for one operand.
const MAX_CORNERS: usize = 4;

fn is_division(op: ArithmeticOp) -> bool {
    matches!(op, ArithmeticOp::Divide | ArithmeticOp::IntegerDivide | ArithmeticOp::Modulo)
}

impl Rewriter<'_> {
    /// Returns the screen of `a op b`, whose result is no double, or `None` if that needs the constants of each query.
    pub(super) fn arithmetic_screen(&mut self, op: ArithmeticOp, a: &Expr, b: &Expr) -> Option<Expr> {
        let divisor_is_safe = !is_division(op)
            || self.is_group_size(b)
            || self.parameter(b).is_some_and(|divisor| divisor.are_positive());
        let types = [a, b].map(|operand| self.type_of(operand));
        let are_numbers = types.iter().all(|operand| operand.class == Class::Number && operand.count != Count::Many);
        let fails = if are_numbers && op != ArithmeticOp::IntegerDivide {
            divisor_is_safe.then(|| or(self.may_overflow(a), self.may_overflow(b)))?
        } else {
            (divisor_is_safe || !self.differs(b)).then_some(())?;
            types.iter().all(|operand| operand.class != Class::Unknown).then_some(())?;
            any_of(self.combine_corners(op, a, b)?.into_iter().map(|corner| call(Function::Fails, [corner])).collect())
        };
        // Each corner has evaluated the operands without parameters.
        let untested =
            [a, b].map(|operand| if are_numbers || self.differs(operand) { self.fails(operand) } else { truth(false) });
        Some(or(any_of(untested.into()), fails))
    }

    fn combine_corners(&mut self, op: ArithmeticOp, a: &Expr, b: &Expr) -> Option<Vec<Expr>> {
        let (left, right) = (self.corners(a)?, self.corners(b)?);
        let pairs = left.iter().flat_map(|a| right.iter().map(move |b| (a, b)));
        Some(pairs.map(|(a, b)| Expr::Arithmetic(op, Box::new(self.copy(a)), Box::new(self.copy(b)))).collect())
    }

    /// Returns expressions without parameters, between whose values the value of `expr` lies for every query.
    pub(super) fn corners(&mut self, expr: &Expr) -> Option<Vec<Expr>> {
        use AtomicType::{Date, DateTime, DayTimeDuration, YearMonthDuration};
        match expr {
            _ if !self.differs(expr) => Some(vec![self.copy(expr)]),
            Expr::Arithmetic(op, a, b) if !is_division(*op) => {
                // Times wrap around, and adding months maps several days to the last day of a month.
                let is_monotonic =
                    matches!(self.type_of(expr).class, Class::Double | Class::Other(Date | DateTime | DayTimeDuration))
                        && [a, b].iter().all(|side| self.type_of(side).class != Class::Other(YearMonthDuration));
                is_monotonic.then(|| self.combine_corners(*op, a, b))?.filter(|corners| corners.len() <= MAX_CORNERS)
            }
            _ => self.parameter(expr)?.extremes().map(Vec::from),
        }
    }

    /// True wherever `numbers` succeeds, and has an item with which arithmetic might overflow.
    pub(super) fn may_overflow(&mut self, numbers: &Expr) -> Expr {
        // The caller analyses `numbers` too, so nesting doubles the work. Counting it as a copy bounds that work.
        self.copied_nodes += size(numbers);
        if self.copied_nodes > MAX_COPIED_NODES { truth(true) } else { self.exceeds_digits(numbers, SAFE_DIGITS) }
    }

    fn exceeds_digits(&mut self, numbers: &Expr, digits: i64) -> Expr {
        use Function as F;
        let recurse = |this: &mut Rewriter<'_>, inner: &Expr| this.exceeds_digits(inner, digits);
        let class = self.type_of(numbers).class;
        match numbers {
            _ if class.becomes_double() || class == Class::Nothing => return truth(false),
            _ if digits < WORD_DIGITS => {}
            _ if self.parameter(numbers).is_some() => return truth(false),
            Expr::Literal(Literal::Integer(_) | Literal::Decimal(_)) => return truth(false),
            Expr::Call(function, _) if is_component(*function) => return truth(false),
            Expr::Call(F::Count | F::StringLength | F::Compare | F::Position | F::Last, _) => return truth(false),
            Expr::Call(F::Abs | F::Min | F::Max | F::Floor | F::Ceiling, arguments) => {
                return recurse(self, &arguments[0]);
            }
            Expr::Call(F::Sum | F::Avg | F::Round, arguments) if arguments.len() == 1 => {
                return self.exceeds_digits(&arguments[0], digits / 2 - WORD_DIGITS);
            }
            Expr::Negate(operand) => return recurse(self, operand),
            Expr::Arithmetic(ArithmeticOp::IntegerDivide, a, _)
                if digits >= DOUBLE_DIGITS && self.type_of(a).class.becomes_double() =>
            {
                return truth(false);
            }
            // A duration has at most 28 digits, and a quotient 18 more.
            Expr::Arithmetic(_, a, _)
                if digits >= 2 * WORD_DIGITS && matches!(self.type_of(a).class, Class::Other(_)) =>
            {
                return truth(false);
            }
            _ if !self.differs(numbers) => {}
            Expr::Arithmetic(op, a, b) if !is_division(*op) => {
                return or(self.exceeds_digits(a, digits / 2 - 1), self.exceeds_digits(b, digits / 2 - 1));
            }
            Expr::Sequence(members) => return any_of(members.iter().map(|member| recurse(self, member)).collect()),
            Expr::If(_, a, b) => return or(recurse(self, a), recurse(self, b)),
            Expr::Flwor(flwor) => return self.ask_in_clause(flwor, &recurse),
            Expr::Path(path) => {
                if let [earlier @ .., Step::Expr(last)] = &path.steps[..] {
                    let nodes = path_prefix(path, earlier.len());
                    let answer = self.in_focus(Class::Node, |this| recurse(this, last));
                    return self.at_some_item(&nodes, answer);
                }
            }
            _ => {}
        }
        let length = call(F::StringLength, [call(F::String, [Expr::Context])]);
        self.at_some_item(numbers, compare(Comparison::General(CompareOp::Greater), length, integer(digits)))
    }
}
