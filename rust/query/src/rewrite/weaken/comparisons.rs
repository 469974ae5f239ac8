//! What follows from comparisons that the smaller language cannot express.

use super::values::Bound;
use super::{Truth, Weakener};
use crate::ir::cells::{Axis, CompareOp, Expr, ExprId, Function, NONE, NodeTest, PathStart, Step, Type};
use crate::library::AtomicType;
use crate::library::key::KeyKind;

/// A decimal of more characters may be rounded when it is read.
pub(super) const DECIMAL_DIGITS: usize = 28;

impl Weakener<'_> {
    /// A condition that is true wherever a comparison has a value; `converts` as XPath 1.0 does.
    pub(super) fn comparison(&mut self, op: CompareOp, a: ExprId, b: ExprId, converts: bool, value: bool) -> Truth {
        let Some(pairs) = self.pairs(a, b) else { return Truth::Always };
        let found = self.any(pairs, |this, (a, b)| {
            let is_constant = this.text_constant(a).is_some() || this.number_constant(a).is_some();
            let (op, a, b) = if is_constant { (op.mirrored(), b, a) } else { (op, a, b) };
            match (this.text_comparison(op, a, b, value), value) {
                (Some(truth), true) => truth,
                (None, true) => this.true_pair(op, a, b, converts),
                // It is false only if all pairs are.
                (truth, false) => this.not(truth.unwrap_or(Truth::Always)),
            }
        });
        if value { found } else { self.not(found) }
    }

    /// The operands that are compared with each other, if at most one side is a sequence of several.
    pub(super) fn pairs(&self, a: ExprId, b: ExprId) -> Option<Vec<(ExprId, ExprId)>> {
        match (self.resolved(a), self.resolved(b)) {
            (Expr::Sequence(_), Expr::Sequence(_)) => None,
            (Expr::Sequence(members), _) => Some(self.query.list(members).map(|a| (a, b)).collect()),
            (_, Expr::Sequence(members)) => Some(self.query.list(members).map(|b| (a, b)).collect()),
            _ => Some(vec![(a, b)]),
        }
    }

    /// Only `b` may be a constant.
    fn true_pair(&mut self, op: CompareOp, a: ExprId, b: ExprId, converts: bool) -> Truth {
        // Comparing order keys is comparing what they are keys of.
        if let Expr::Key(kind, _, inner) = self.resolved(a)
            && op != CompareOp::NotEqual
        {
            let bound = self.number_constant(b).filter(|_| matches!(kind, KeyKind::Double | KeyKind::Decimal));
            return bound.and_then(|bound| self.numeric(op, inner, bound)).unwrap_or_else(|| self.not_empty(inner));
        }
        let is_modern = !converts || matches!(self.resolved(a), Expr::Apply(Function::Number, _));
        if let Some(truth) = self.number_constant(b).filter(|_| is_modern).and_then(|bound| self.numeric(op, a, bound))
        {
            return truth;
        }
        // More nodes make more pairs. XPath 1.0 compares a truth value with their existence.
        let mut operand = |id| self.same(id).map(|same| same.id).or_else(|| self.nodes(id, Bound::Superset));
        if let (Some(left), Some(right)) = (operand(a), operand(b)) {
            let kinds = [self.kind(left), self.kind(right)];
            let is_equality = matches!(op, CompareOp::Equal | CompareOp::NotEqual);
            let agree = kinds == [Type::Number; 2] || is_equality && kinds.iter().all(|kind| kind.is_text());
            if if converts { !kinds.contains(&Type::Boolean) } else { agree } {
                return Truth::When(self.out.expr(Expr::Compare(op, left, right)));
            }
        }
        if converts && [a, b].iter().any(|id| self.query.facts(*id).kind() == Type::Boolean) {
            return Truth::Always;
        }
        let is_text = op == CompareOp::Equal && self.text_constant(b).is_some_and(|text| !text.is_empty());
        let left = match self.query.facts(a).kind() {
            Type::String if is_text => self.has_text(a),
            _ => self.not_empty(a),
        };
        let right = self.not_empty(b);
        self.and(left, right)
    }

    /// A comparison of XPath 3.1 between nodes, or a number that is read from them, and a constant.
    fn numeric(&mut self, op: CompareOp, a: ExprId, bound: f64) -> Option<Truth> {
        let (inner, is_decimal) = match self.resolved(a) {
            Expr::Cast(AtomicType::Decimal | AtomicType::Integer, _, inner) => (inner, true),
            Expr::Cast(to, _, inner) if to.bounds().is_some() => (inner, true),
            Expr::Cast(AtomicType::Double, _, inner) => (inner, false),
            // Without a node it is NaN, which differs from everything.
            Expr::Apply(Function::Number, list) if op != CompareOp::NotEqual => (self.query.list(list).next()?, false),
            _ => (a, false),
        };
        // Different decimals may have the same nearest double.
        let op = match op {
            CompareOp::Less if is_decimal => CompareOp::LessEqual,
            CompareOp::Greater if is_decimal => CompareOp::GreaterEqual,
            CompareOp::NotEqual if is_decimal => return None,
            other => other,
        };
        let nodes = self.nodes(inner, Bound::Superset).filter(|_| bound.is_finite())?;
        let bound = self.out.number(bound);
        let compared = Truth::When(self.out.expr(Expr::Compare(op, nodes, bound)));
        let unread = self.unread(nodes, is_decimal);
        Some(self.or(compared, unread))
    }

    /// A condition that is true only where an order key compares so with a constant: what is a number to XPath 1.0 is
    /// the same one to 3.1, unless it is the value of a comment or a processing instruction, which is a string.
    pub(super) fn sufficient_for_key(&mut self, op: CompareOp, key: ExprId, b: ExprId) -> Option<Truth> {
        let Expr::Key(KeyKind::Double, true, inner) = self.resolved(key) else { return None };
        let bound = self.number_constant(b).filter(|bound| bound.is_finite() && op != CompareOp::NotEqual)?;
        let node = self.nodes(inner, Bound::Exact).filter(|node| self.is_single(*node))?;
        let untyped = [NodeTest::Comment, NodeTest::ProcessingInstruction].into_iter().fold(node, |node, test| {
            let kind =
                self.path(PathStart::Context, &[Step { axis: Axis::SelfAxis, test, predicates: NONE, next: NONE }]);
            let is_other = self.out.call(Function::Not, &[kind]);
            self.filtered(node, is_other)
        });
        let bound = self.out.number(bound);
        Some(Truth::When(self.out.expr(Expr::Compare(op, untyped, bound))))
    }

    /// That XPath 1.0 may misread one of some nodes of the result as a number: `INF` is NaN to it.
    pub(super) fn unread(&mut self, nodes: ExprId, is_decimal: bool) -> Truth {
        self.having(nodes, false, |this| {
            let number = this.out.call(Function::Number, &[]);
            let is_nan = Truth::When(this.out.expr(Expr::Compare(CompareOp::NotEqual, number, number)));
            if !is_decimal {
                return is_nan;
            }
            let (length, most) = (this.out.call(Function::StringLength, &[]), this.out.number(DECIMAL_DIGITS as f64));
            let is_long = Truth::When(this.out.expr(Expr::Compare(CompareOp::Greater, length, most)));
            this.or(is_nan, is_long)
        })
    }
}
