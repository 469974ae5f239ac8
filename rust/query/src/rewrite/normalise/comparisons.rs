//! Comparisons with constants, as those that the index looks up: of strings for equality, and of numbers.

use super::conditions::Junction;
use super::{Normaliser, Truth};
use crate::eval::compare_numbers;
use crate::ir::cells::{CompareOp, Expr, ExprId, Function, Type};
use crate::library::key::{self, KeyKind};
use crate::library::xpath1_number::to_number;
use crate::library::{ArithmeticOp, Atomic, AtomicType, Returns};

/// A comparison with a longer list is verified as it is written, since each alternative evaluates the other side anew.
const SHORT_LIST: usize = 8;
/// A longer range is not written out, since each length would be another signature.
const SHORT_RANGE: i64 = 4;
/// The order key of one day.
const DAY: f64 = 2.0 * 86_400_000.0;

fn is_equality(op: CompareOp) -> bool {
    matches!(op, CompareOp::Equal | CompareOp::NotEqual)
}

impl Normaliser<'_> {
    /// A constant number of any type as a constant of XPath 1.0, if that compares with integers and doubles alike.
    pub(super) fn number(&mut self, id: ExprId) -> Option<ExprId> {
        let (_, number) = self.atom(id, |value| key::of_constant(value).filter(|_| value.is_numeric()))?;
        Some(self.builder.number(number))
    }

    /// A comparison of XPath 1.0 whose operands are normal.
    pub(super) fn comparison(
        &mut self,
        id: ExprId,
        op: CompareOp,
        a: ExprId,
        b: ExprId,
        wanted: bool,
    ) -> Option<Truth> {
        let is_leaf = |id: ExprId| self.builder.cells[id as usize].is_leaf() && self.is_constant(id);
        let (op, a, mut b) = if is_leaf(a) && !is_leaf(b) { (op.mirrored(), b, a) } else { (op, a, b) };
        let (left, right) = (self.kind(a), self.kind(b));
        if is_equality(op) && right == Type::Boolean {
            let held = self.constant_truth(b)?;
            return Some(self.condition(a, wanted == (held == (op == CompareOp::Equal))));
        }
        if op == CompareOp::NotEqual && left == right && matches!(left, Type::String | Type::Number) {
            let equal = self.builder.expr(Expr::Compare(CompareOp::Equal, a, b));
            return Some(self.rewritten(equal, !wanted));
        }
        let is_converted = left == Type::Number || (!is_equality(op) && left != Type::Boolean);
        if let Some(number) = is_converted.then(|| self.text(b)).flatten().map(|text| to_number(&text))
            && !number.is_nan()
        {
            b = self.builder.number(number);
        }
        if let Expr::Call(Function::Count, arguments) = self.expr(a)
            && let Some(exists) = self.counts_existence(op, b)
        {
            let nodes = self.members(arguments)[0];
            return Some(self.rewritten(nodes, wanted == exists));
        }
        if op == CompareOp::Equal
            && let Some(test) = self.prefix_test(a, b)
        {
            return Some(self.rewritten(test, wanted));
        }
        let id = self.add(id, Expr::Compare(op, a, b));
        if wanted && op == CompareOp::Equal {
            let hint =
                self.caseless(a, b, &mut |this, folded, text| this.builder.expr(Expr::Compare(op, folded, text)));
            return Some(self.hinted(hint, id));
        }
        Some(self.as_it_is(id, wanted))
    }

    /// If comparing a count with a constant only asks whether there are nodes: what it is if there are.
    fn counts_existence(&mut self, op: CompareOp, constant: ExprId) -> Option<bool> {
        let number =
            self.atom(constant, |value| if let Atomic::Double(number) = value { Some(*number) } else { None })?;
        let [none, one, many] = [0.0, 1.0, f64::MAX].map(|count| compare_numbers(op, count, number));
        (none != one && one == many && number <= 1.0).then_some(one)
    }

    /// A general or value comparison whose operands are normal.
    pub(super) fn typed_comparison(
        &mut self,
        id: ExprId,
        is_general: bool,
        op: CompareOp,
        a: ExprId,
        b: ExprId,
        wanted: bool,
    ) -> Option<Truth> {
        let (op, a, b) = if self.is_constant(a) { (op.mirrored(), b, a) } else { (op, a, b) };
        if !self.is_constant(b) {
            let is_ranked = wanted && op != CompareOp::NotEqual;
            let aged = is_ranked
                .then(|| self.age(id, is_general, op, a, b).or_else(|| self.age(id, is_general, op.mirrored(), b, a)));
            return aged.flatten();
        }
        if is_general
            && op == CompareOp::Equal
            && let Some(truth) = self.long_range(id, a, b, wanted)
        {
            return Some(truth);
        }
        let (a, b) = match is_general {
            true => (self.node_set(a).unwrap_or(a), self.written_out(b).unwrap_or(b)),
            false => (a, b),
        };
        let old = |this: &mut Self, a: ExprId, b: ExprId| {
            let id = this.builder.expr(Expr::Compare(op, a, b));
            Some(this.rewritten(id, wanted))
        };
        match (self.kind(a), self.expr(b)) {
            (_, Expr::Sequence(members)) if is_general => self.list_comparison(id, op, a, members, wanted),
            (Type::Boolean, _) if self.kind(b) == Type::Boolean => old(self, a, b),
            (Type::String, Expr::StringConstant(_)) if is_equality(op) => old(self, a, b),
            (Type::NodeSet, Expr::StringConstant(_)) if is_equality(op) => {
                if is_general || self.is_one_node(a) {
                    return old(self, a, b);
                }
                // Several nodes are an error either way, and the string of none is empty.
                let is_same = op == CompareOp::Equal && !self.text(b)?.is_empty();
                let string = is_same.then(|| self.one_string(a))?;
                old(self, string, b)
            }
            (_, Expr::StringConstant(_)) => {
                // With one item at most, `eq` and `=` have the same effective boolean value.
                let is_general = is_general || matches!(self.expr(a), Expr::Cast(..));
                let compared = if is_general { Expr::General(op, a, b) } else { Expr::Value(op, a, b) };
                let id = self.add(id, compared);
                Some(self.as_it_is(id, wanted))
            }
            _ => match self.as_double(a) {
                Some(a) => {
                    let b = self.number(b)?;
                    old(self, a, b)
                }
                None if wanted && op != CompareOp::NotEqual && !self.has_floats => self.keyed(id, is_general, op, a, b),
                None => None,
            },
        }
    }

    /// `a = (1 to 50)`, with the hint that `a` lies between the bounds.
    fn long_range(&mut self, id: ExprId, a: ExprId, range: ExprId, wanted: bool) -> Option<Truth> {
        let Expr::Range(first, last) = self.expr(range) else { return None };
        let integer = |value: &Atomic<'_>| if let Atomic::Integer(number) = value { Some(*number) } else { None };
        if self.atom(last, integer)?.saturating_sub(self.atom(first, integer)?) < SHORT_RANGE {
            return None;
        }
        if !wanted {
            return Some(self.as_it_is(id, false));
        }
        let mut bounds = Junction::new(false);
        for (op, bound) in [(CompareOp::GreaterEqual, first), (CompareOp::LessEqual, last)] {
            let comparison = self.builder.expr(Expr::General(op, a, bound));
            bounds.push(self.rewritten(comparison, true));
        }
        let hint = self.joined(bounds);
        Some(self.hinted(hint, id))
    }

    /// An expression that is always one double or a small integer, as a number of XPath 1.0.
    fn as_double(&mut self, id: ExprId) -> Option<ExprId> {
        match self.expr(id) {
            Expr::Apply(function @ (Function::Count | Function::Position | Function::Last), arguments) => {
                let are_nodes = self.members(arguments).iter().all(|argument| self.kind(*argument) == Type::NodeSet);
                are_nodes.then(|| self.builder.expr(Expr::Call(function, arguments)))
            }
            _ => (self.kind(id) == Type::Number).then_some(id),
        }
    }

    /// `a = (1, 2, 3)`: some member compares so.
    fn list_comparison(&mut self, id: ExprId, op: CompareOp, a: ExprId, list: u32, wanted: bool) -> Option<Truth> {
        let members = self.members(list);
        let is_short = members.len() <= SHORT_LIST;
        if members.is_empty() || !(is_short || wanted) {
            return None;
        }
        let mut junction = Junction::new(wanted);
        for member in members {
            // A member that fails makes the whole list fail.
            self.atom(member, |_| Some(()))?;
            let one = self.builder.expr(Expr::General(op, a, member));
            junction.push(self.rewritten(one, wanted));
        }
        let any = self.joined(junction);
        Some(if is_short { any } else { self.hinted(any, id) })
    }

    /// Whether an expression gives one item at most, or fails.
    fn is_one_item(&self, id: ExprId) -> bool {
        match self.expr(id) {
            Expr::Cast(..) | Expr::Calculate(..) | Expr::Minus(_) => true,
            Expr::Apply(Function::Sum | Function::Avg | Function::Min | Function::Max, _) => true,
            Expr::Apply(function, _) if function.returns() == Returns::Numeric => true,
            _ => self.is_moment(id) || self.is_one_node(id),
        }
    }

    /// Whether an expression gives one date or time at most, or fails.
    fn is_moment(&self, id: ExprId) -> bool {
        use Function::{AdjustDateTimeToTimezone, AdjustDateToTimezone, AdjustTimeToTimezone, DateTime, ParseIetfDate};
        match self.expr(id) {
            Expr::Cast(to, ..) => matches!(to, AtomicType::Date | AtomicType::DateTime | AtomicType::Time),
            Expr::Apply(Function::ParseDateTime, _) => true,
            Expr::Apply(function, _) => matches!(
                function,
                ParseIetfDate | DateTime | AdjustDateTimeToTimezone | AdjustDateToTimezone | AdjustTimeToTimezone
            ),
            _ => false,
        }
    }

    fn key_comparison(&mut self, key: Expr, op: CompareOp, constant: f64) -> Truth {
        let (key, constant) = (self.builder.expr(key), self.builder.number(constant));
        Truth::Where(self.builder.expr(Expr::Compare(op, key, constant)))
    }

    /// Where a comparison with a number, a date or a duration is true, by order keys.
    fn keyed(&mut self, id: ExprId, is_general: bool, op: CompareOp, a: ExprId, b: ExprId) -> Option<Truth> {
        // The text of a node is a double, whichever number it is compared with.
        let is_double = is_general && self.kind(a) == Type::NodeSet;
        let (kind, constant) = self.atom(b, |value| match value {
            Atomic::Integer(_) | Atomic::Decimal(_) if is_double => Some((KeyKind::Double, value.to_double().ok()?)),
            _ => key::of_constant(value),
        })?;
        // Durations of different types may be equal, but have no order.
        let is_duration = matches!(kind, KeyKind::DayTime | KeyKind::YearMonth);
        if is_duration && op != CompareOp::Equal && (self.has_months || kind == KeyKind::YearMonth) {
            return None;
        }
        match self.expr(a) {
            _ if self.is_one_item(a) || !is_general => {
                let is_general = is_general && (self.kind(a) == Type::NodeSet || self.may_be_untyped(a));
                Some(self.key_comparison(Expr::Key(kind, is_general, a), op, constant))
            }
            _ if self.kind(a) == Type::NodeSet => {
                let node = self.builder.context_node();
                let test = self.key_comparison(Expr::Key(kind, true, node), op, constant);
                Some(self.some_node(a, test, true))
            }
            Expr::Each(nodes, value) | Expr::Map(nodes, value) => {
                let test = self.builder.expr(Expr::General(op, value, b));
                self.hinted_at(nodes, test, id)
            }
            _ => None,
        }
    }

    /// Of what [gives one item](Self::is_one_item). For the others, general and value comparisons agree.
    fn may_be_untyped(&self, id: ExprId) -> bool {
        matches!(self.expr(id), Expr::Cast(AtomicType::Untyped, ..) | Expr::Apply(Function::Sum, _))
    }

    /// An expression without a constant duration that is added to it, and the order key of that duration.
    fn shifted(&mut self, id: ExprId) -> (ExprId, f64) {
        if let Expr::Calculate(op @ (ArithmeticOp::Add | ArithmeticOp::Subtract), base, duration) = self.expr(id)
            && let Some((KeyKind::DayTime, shift)) = self.atom(duration, key::of_constant)
        {
            return (base, if op == ArithmeticOp::Add { shift } else { -shift });
        }
        (id, 0.0)
    }

    /// `x > current-dateTime() - D` as `x - current-dateTime() > -D`, whose left side all subscriptions share.
    fn age(&mut self, id: ExprId, is_general: bool, op: CompareOp, a: ExprId, b: ExprId) -> Option<Truth> {
        let ((moment, later), (now, shift)) = (self.shifted(a), self.shifted(b));
        let to = match self.query().call(now)? {
            Function::CurrentDateTime => AtomicType::DateTime,
            // Adding a duration to a date cuts off its time of day.
            Function::CurrentDate if later % DAY == 0.0 && shift % DAY == 0.0 => AtomicType::Date,
            _ => return None,
        };
        let test = |this: &mut Self, moment: ExprId| {
            let age = this.builder.expr(Expr::Calculate(ArithmeticOp::Subtract, moment, now));
            this.key_comparison(Expr::Key(KeyKind::DayTime, false, age), op, shift - later)
        };
        if self.is_moment(moment) {
            // The sum may overflow.
            let found = test(self, moment);
            return Some(if moment == a { found } else { self.hinted(found, id) });
        }
        if !is_general || moment != a || self.kind(a) != Type::NodeSet {
            return None;
        }
        let node = self.builder.context_node();
        let moment = self.builder.expr(Expr::Cast(to, true, node));
        let test = test(self, moment);
        let found = self.some_node(a, test, true);
        Some(if self.are_untyped(a) { found } else { self.hinted(found, id) })
    }

    /// Whether a path leads to elements, attributes or texts: the value of a comment is a string.
    fn are_untyped(&self, id: ExprId) -> bool {
        use crate::ir::cells::NodeTest::{Any, Name, Text};
        let Expr::Path(_, first) = self.expr(id) else { return false };
        self.query().steps(first).last().is_some_and(|step| matches!(step.test, Any | Name(_) | Text))
    }
}
