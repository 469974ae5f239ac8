//! Infers the types of XPath expressions, as far as they decide which operations can fail.

use super::Rewriter;
use super::syntax::{reads_position, string};
use crate::analysis::tree::is_constant;
use crate::filters::constants::{evaluate_constant, sample_text};
use sardonyx_query::library::{AtomicType, ItemType, Occurrence, Returns, SequenceType};
use sardonyx_query::syntax::xquery::ast::{
    ArithmeticOp, Clause, Comparison, Double, Expr, Function, Literal, NodeTest, Slot, Step, TypeOp,
};

/// The type that all items of a sequence have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Class {
    /// There are no items.
    Nothing,
    Node,
    /// The value of a node, which is untyped or a string.
    Text,
    Double,
    /// A number of any type.
    Number,
    /// A value of exactly this type, which is not numeric.
    Other(AtomicType),
    Unknown,
}

pub(super) const STRING: Class = Class::Other(AtomicType::String);
pub(super) const BOOLEAN: Class = Class::Other(AtomicType::Boolean);

impl Class {
    pub(super) fn of(kind: AtomicType) -> Class {
        match kind {
            AtomicType::Double => Class::Double,
            _ if kind.is_numeric() || kind.bounds().is_some() => Class::Number,
            _ if sample_text(kind).is_some() => Class::Other(kind),
            _ => Class::Unknown,
        }
    }

    pub(super) fn is_numeric(self) -> bool {
        matches!(self, Class::Double | Class::Number)
    }

    pub(super) fn is_text(self) -> bool {
        matches!(self, Class::Node | Class::Text | STRING)
    }

    /// Whether arithmetic takes the items as doubles.
    pub(super) fn becomes_double(self) -> bool {
        matches!(self, Class::Node | Class::Text | Class::Double)
    }

    fn becomes_number(self) -> bool {
        self.becomes_double() || self == Class::Number
    }

    fn or(self, other: Class) -> Class {
        match (self, other) {
            (Class::Nothing, class) | (class, Class::Nothing) => class,
            _ if self == other => self,
            _ if self.is_numeric() && other.is_numeric() => Class::Number,
            _ => Class::Unknown,
        }
    }

    /// A fixed value that stands for all values of the class. No number or string is less than its sample.
    pub(super) fn sample(self) -> Option<Expr> {
        match self {
            Class::Double | Class::Number => Some(Expr::Literal(Literal::Double(Double(f64::NAN)))),
            STRING => Some(string("")),
            Class::Other(kind) => {
                let to = SequenceType { item: ItemType::Atomic(kind), occurrence: Occurrence::Optional };
                Some(Expr::Typed(TypeOp::Cast, Box::new(string(sample_text(kind)?)), to))
            }
            _ => None,
        }
    }
}

/// The number of items. Each variant includes the earlier variants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Count {
    One,
    Optional,
    Many,
}

/// The type of an expression's value, wherever the expression does not fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct ValueType {
    pub(super) class: Class,
    pub(super) count: Count,
}

impl ValueType {
    pub(super) const NODE: ValueType = ValueType { class: Class::Node, count: Count::One };
    pub(super) const UNKNOWN: ValueType = ValueType { class: Class::Unknown, count: Count::Many };

    pub(super) fn is_atomic(self) -> bool {
        !matches!(self.class, Class::Node | Class::Unknown)
    }

    /// Whether the effective boolean value is defined.
    pub(super) fn has_truth(self) -> bool {
        matches!(self.class, Class::Node | Class::Nothing)
            || self.count != Count::Many && (self.class.is_numeric() || self.class.is_text() || self.class == BOOLEAN)
    }
}

impl Rewriter<'_> {
    /// Records the type of a variable that holds all of `value`, or with `is_loop` one item of it.
    pub(super) fn declare(&mut self, slot: Slot, value: &Expr, is_loop: bool) {
        let ValueType { class, count } = self.type_of(value);
        self.variable_types.insert(slot, ValueType { class, count: if is_loop { Count::One } else { count } });
    }

    pub(super) fn in_focus<T>(&mut self, class: Class, analyse: impl FnOnce(&mut Self) -> T) -> T {
        let outer = std::mem::replace(&mut self.context_type, ValueType { class, count: Count::One });
        let result = analyse(self);
        self.context_type = outer;
        result
    }

    /// Whether a predicate decides on each item regardless of its position.
    pub(super) fn ignores_position(&mut self, predicate: &Expr) -> bool {
        !reads_position(predicate)
            && matches!(self.in_focus(Class::Unknown, |this| this.type_of(predicate).class), BOOLEAN | Class::Node)
    }

    pub(super) fn type_of(&mut self, expr: &Expr) -> ValueType {
        let (class, count) = match expr {
            Expr::Literal(Literal::String(_)) => (STRING, Count::One),
            Expr::Literal(Literal::Double(_)) => (Class::Double, Count::One),
            Expr::Literal(_) => (Class::Number, Count::One),
            Expr::Root => return ValueType::NODE,
            Expr::Context => return self.context_type,
            Expr::Variable(slot) => return self.variable_types.get(slot).copied().unwrap_or(ValueType::UNKNOWN),
            Expr::Sequence(members) => (
                members.iter().fold(Class::Nothing, |class, member| class.or(self.type_of(member).class)),
                if members.is_empty() { Count::Optional } else { Count::Many },
            ),
            Expr::If(_, then_branch, else_branch) => {
                let (a, b) = (self.type_of(then_branch), self.type_of(else_branch));
                (a.class.or(b.class), a.count.max(b.count))
            }
            Expr::Flwor(flwor) => match &flwor.clauses[..] {
                [Clause::Let { slot, value }] => {
                    self.declare(*slot, value, false);
                    return self.type_of(&flwor.result);
                }
                [Clause::For { slot, sequence, .. }] => {
                    self.declare(*slot, sequence, true);
                    (self.type_of(&flwor.result).class, Count::Many)
                }
                _ => return ValueType::UNKNOWN,
            },
            Expr::And(..)
            | Expr::Or(..)
            | Expr::Quantified { .. }
            | Expr::Compare(Comparison::General(_), ..)
            | Expr::Typed(TypeOp::Castable | TypeOp::InstanceOf, ..) => (BOOLEAN, Count::One),
            Expr::Compare(..) => (BOOLEAN, Count::Optional),
            Expr::Typed(TypeOp::Cast, _, SequenceType { item: ItemType::Atomic(kind), .. }) => {
                (Class::of(*kind), Count::Optional)
            }
            Expr::Typed(TypeOp::Treat, operand, _) => return self.type_of(operand),
            Expr::Negate(operand) => {
                let ValueType { class, count } = self.type_of(operand);
                (if class.becomes_double() { Class::Double } else { Class::Number }, count.min(Count::Optional))
            }
            Expr::Arithmetic(op, a, b) => {
                let (a, b) = (self.type_of(a), self.type_of(b));
                (arithmetic_class(*op, a.class, b.class), a.count.max(b.count).min(Count::Optional))
            }
            Expr::Range(..) => (Class::Number, Count::Many),
            Expr::Combine(..) => (Class::Node, Count::Many),
            Expr::Filter(primary, _) => {
                let items = self.type_of(primary);
                (items.class, items.count.max(Count::Optional))
            }
            Expr::Map(items, mapping) => {
                let items = self.type_of(items);
                let mapped = self.in_focus(items.class, |this| this.type_of(mapping));
                (mapped.class, mapped.count.max(items.count))
            }
            Expr::Path(path) => match path.steps.last() {
                Some(Step::Expr(last)) => (self.in_focus(Class::Node, |this| this.type_of(last).class), Count::Many),
                _ => (Class::Node, Count::Many),
            },
            Expr::Call(function, arguments) => self.type_of_call(*function, arguments),
            _ => return ValueType::UNKNOWN,
        };
        match (class == Class::Unknown && is_constant(expr))
            .then(|| evaluate_constant(expr, &mut self.cost_left)?)
            .flatten()
        {
            Some(constant) => ValueType { class: Class::of(constant.kind), count },
            None => ValueType { class, count },
        }
    }

    fn type_of_call(&mut self, function: Function, arguments: &[Expr]) -> (Class, Count) {
        use Function as F;
        match (function, function.returns()) {
            (F::Error, _) => return (Class::Nothing, Count::Optional),
            (F::Count | F::Position | F::Last | F::StringLength, _) => return (Class::Number, Count::One),
            (F::IndexOf | F::StringToCodepoints | F::GroupLeaders | F::SortedPositions, _) => {
                return (Class::Number, Count::Many);
            }
            (F::Tokenize, _) => return (STRING, Count::Many),
            (F::FormatDate | F::FormatTime | F::FormatDateTime, _) => return (STRING, Count::Optional),
            (F::CodepointEqual, _) => return (BOOLEAN, Count::Optional),
            (F::Abs | F::Floor | F::Ceiling | F::Round | F::RoundHalfToEven, _) => {}
            (_, Returns::Boolean) => return (BOOLEAN, Count::One),
            (_, Returns::String) => return (STRING, Count::One),
            (_, Returns::Double) => return (Class::Double, Count::One),
            (_, Returns::Numeric) => return (Class::Number, Count::Optional),
            (_, Returns::Nodes) => return (Class::Node, Count::Many),
            _ => {}
        }
        if let Some(kind) = temporal_result(function) {
            return (Class::Other(kind), Count::Optional);
        }
        let ValueType { class, count } = arguments.first().map_or(ValueType::UNKNOWN, |first| self.type_of(first));
        match function {
            F::Data | F::DistinctValues => (if class == Class::Node { Class::Text } else { class }, count),
            F::Head | F::ZeroOrOne | F::ExactlyOne => (class, Count::Optional),
            F::Tail | F::Reverse | F::Subsequence | F::Remove | F::Unordered | F::OneOrMore => (class, Count::Many),
            F::InsertBefore => (class.or(self.type_of(&arguments[2]).class), Count::Many),
            F::Abs | F::Floor | F::Ceiling | F::Round | F::RoundHalfToEven | F::Avg if class.becomes_double() => {
                (Class::Double, Count::Optional)
            }
            F::Abs | F::Floor | F::Ceiling | F::Round | F::RoundHalfToEven => (Class::Number, Count::Optional),
            F::Sum if arguments.len() == 1 && class.becomes_number() => (Class::Number, Count::One),
            F::Min | F::Max if class == Class::Double || are_untyped(&arguments[0]) => (Class::Double, Count::Optional),
            F::Min | F::Max if matches!(class, Class::Other(_)) => (class, Count::Optional),
            F::Sum | F::Avg | F::Min | F::Max
                if arguments.len() == 1 && (class.is_numeric() || self.is_list_of_numbers(&arguments[0])) =>
            {
                (Class::Number, Count::Optional)
            }
            _ => (Class::Unknown, Count::Many),
        }
    }

    /// Whether an expression lists untyped nodes and constant numbers, as in `max((price, 5))`.
    pub(super) fn is_list_of_numbers(&mut self, expr: &Expr) -> bool {
        let Expr::Sequence(members) = expr else { return false };
        members.iter().all(|member| {
            are_untyped(member)
                || matches!(member, Expr::Literal(_) | Expr::Variable(_)) && self.type_of(member).class.is_numeric()
        })
    }
}

/// Whether an expression selects only elements, attributes or texts. The value of a comment is a string.
pub(super) fn are_untyped(expr: &Expr) -> bool {
    match expr {
        Expr::Path(path) => match path.steps.last() {
            Some(Step::Axis { test, .. }) => {
                matches!(test, NodeTest::Name(_) | NodeTest::Any | NodeTest::Local(_) | NodeTest::Text)
            }
            Some(Step::Expr(last)) => are_untyped(last),
            None => false,
        },
        Expr::Filter(primary, _) => are_untyped(primary),
        Expr::Combine(_, a, b) => are_untyped(a) && are_untyped(b),
        _ => false,
    }
}

/// Whether a function extracts a component of a date, a time or a duration.
pub(super) fn is_component(function: Function) -> bool {
    (Function::YearFromDateTime as u8..=Function::SecondsFromDuration as u8).contains(&(function as u8))
}

fn temporal_result(function: Function) -> Option<AtomicType> {
    use Function as F;
    Some(match function {
        F::CurrentDate | F::AdjustDateToTimezone => AtomicType::Date,
        F::CurrentTime | F::AdjustTimeToTimezone => AtomicType::Time,
        F::CurrentDateTime | F::AdjustDateTimeToTimezone | F::DateTime | F::ParseIetfDate | F::ParseDateTime => {
            AtomicType::DateTime
        }
        F::ImplicitTimezone | F::TimezoneFromDate | F::TimezoneFromTime | F::TimezoneFromDateTime => {
            AtomicType::DayTimeDuration
        }
        _ => return None,
    })
}

/// The class of arithmetic on dates, times or durations, provided that it is defined.
fn temporal_class(op: ArithmeticOp, a: Class, b: Class) -> Class {
    use AtomicType::{Date, DateTime, DayTimeDuration, Time, YearMonthDuration};
    let is_moment = |class| matches!(class, Class::Other(Date | DateTime | Time));
    let is_duration = |class| matches!(class, Class::Other(DayTimeDuration | YearMonthDuration));
    let is_scaled_or_shifted = |a, b: Class| is_moment(a) && is_duration(b) || is_duration(a) && b.becomes_number();
    if is_moment(a) && is_moment(b) {
        Class::Other(DayTimeDuration)
    } else if is_duration(a) && is_duration(b) {
        if op == ArithmeticOp::Divide { Class::Number } else { a }
    } else if is_scaled_or_shifted(a, b) {
        a
    } else if is_scaled_or_shifted(b, a) {
        b
    } else {
        Class::Unknown
    }
}

fn arithmetic_class(op: ArithmeticOp, a: Class, b: Class) -> Class {
    if !a.becomes_number() || !b.becomes_number() {
        temporal_class(op, a, b)
    } else if op != ArithmeticOp::IntegerDivide && (a.becomes_double() || b.becomes_double()) {
        Class::Double
    } else {
        Class::Number
    }
}
