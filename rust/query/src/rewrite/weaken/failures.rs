//! What follows from a dynamic error: a transformation wants the documents on which it fails, too.

use super::values::{Bound, keeps_empty, takes_texts};
use super::{Truth, Weakener};
use crate::ir::cells::{Expr, ExprId, Function, Type};
use crate::library::AtomicType;

impl Weakener<'_> {
    /// A condition that is true wherever evaluating an expression strictly raises an error.
    pub(super) fn failing(&mut self, id: ExprId) -> Truth {
        let Some(expr) = self.visit(id) else { return Truth::Always };
        let query = self.query;
        if !query.facts(id).can_fail() {
            return Truth::Never;
        }
        let is_plain = |id: ExprId| !query.facts(id).kind().is_sequence();
        let is_text = |id: ExprId| query.facts(id).kind().is_text();
        match expr {
            Expr::And(a, b) | Expr::Or(a, b) | Expr::Compare(_, a, b) if is_plain(a) && is_plain(b) => {
                self.any([a, b], Self::failing)
            }
            Expr::Call(function, list) if query.list(list).all(is_plain) && !reads_pattern(function) => {
                self.any(query.list(list), Self::failing)
            }
            Expr::Apply(function, list) if takes_texts(function) && query.list(list).all(is_text) => {
                self.any(query.list(list), Self::failing_as_text)
            }
            Expr::General(_, a, b) if is_text(a) && is_text(b) => self.any([a, b], Self::failing),
            Expr::Value(_, a, b) if is_text(a) && is_text(b) => self.any([a, b], Self::failing_as_text),
            Expr::General(_, a, b) | Expr::Value(_, a, b) if !query.facts(b).can_fail() => self.failing_against(a, b),
            Expr::Map(a, body) => match query.expr(body) {
                Expr::General(_, item, b) | Expr::Value(_, item, b) if query.expr(item) == Expr::ContextItem => {
                    self.failing_against(a, b)
                }
                _ => self.failing_or_not_empty(a),
            },
            _ => Truth::Always,
        }
    }

    /// The same for a string or nodes, where one string is needed.
    fn failing_as_text(&mut self, id: ExprId) -> Truth {
        let inside = self.failing(id);
        if self.query.facts(id).kind() == Type::String {
            return inside;
        }
        let several = match self.nodes(id, Bound::Superset) {
            Some(nodes) if self.is_single(nodes) => Truth::Never,
            Some(nodes) => {
                let second = self.out.number(2.0);
                Truth::When(self.filtered(nodes, second))
            }
            None => Truth::Always,
        };
        self.or(inside, several)
    }

    /// The same for comparing the items of `a` with `b`.
    fn failing_against(&mut self, a: ExprId, b: ExprId) -> Truth {
        match self.resolved(a) {
            Expr::Cast(to @ (AtomicType::Decimal | AtomicType::Double), true, inner)
                if self.query.facts(inner).kind() == Type::NodeSet && self.number_constant(b).is_some() =>
            {
                let unread = self.nodes(inner, Bound::Superset).map_or(Truth::Always, |nodes| {
                    let unread = self.unread(nodes, true);
                    let exponent = if to == AtomicType::Decimal { self.with_exponent(nodes) } else { Truth::Never };
                    self.or(unread, exponent)
                });
                let several = self.failing_as_text(inner);
                self.or(several, unread)
            }
            _ => self.failing_or_not_empty(a),
        }
    }

    /// That one of some nodes of the result may have an exponent, which makes it a number but no decimal.
    fn with_exponent(&mut self, nodes: ExprId) -> Truth {
        self.having(nodes, false, |this| {
            this.any(["e", "E"], |this, letter| {
                let (text, letter) = (this.out.context_node(), this.out.string(letter));
                Truth::When(this.out.call(Function::Contains, &[text, letter]))
            })
        })
    }

    /// A condition that is true wherever an expression fails or has an item.
    fn failing_or_not_empty(&mut self, id: ExprId) -> Truth {
        match self.resolved(id) {
            _ if !self.query.facts(id).can_fail() => self.not_empty(id),
            Expr::Cast(_, true, inner) => self.failing_or_not_empty(inner),
            Expr::Apply(function, list) if keeps_empty(function) => match self.query.list(list).collect::<Vec<_>>()[..]
            {
                [only] if !matches!(function, Function::OneOrMore | Function::ExactlyOne) => {
                    self.failing_or_not_empty(only)
                }
                _ => Truth::Always,
            },
            _ => Truth::Always,
        }
    }
}

fn reads_pattern(function: Function) -> bool {
    matches!(function, Function::Matches | Function::Replace)
}
