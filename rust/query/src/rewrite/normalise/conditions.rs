//! Connectives: negation goes to the leaves, and everything that chooses becomes `and` and `or`.
//!
//! De Morgan's laws hold in Kleene's logic too. Above the leaves only truth matters then, not whether the opposite is
//! false or unknown, so a leaf that is wanted true may be replaced by anything that is true in the same places.

use super::{Ids, Normaliser, Truth};
use crate::ir::cells::{Binder, Expr, ExprId, Function, Type};

/// The operands of `and` or `or` that are left.
pub(super) struct Junction {
    is_or: bool,
    operands: Ids,
    is_decided: bool,
}

impl Junction {
    pub(super) fn new(is_or: bool) -> Junction {
        Junction { is_or, operands: Ids::new(), is_decided: false }
    }

    pub(super) fn push(&mut self, operand: Truth) {
        match operand {
            Truth::Where(id) => self.operands.push(id),
            constant => self.is_decided |= constant == Truth::from(self.is_or),
        }
    }
}

impl Normaliser<'_> {
    /// Where the effective boolean value of an expression is the one that is `wanted`.
    pub(super) fn condition(&mut self, id: ExprId, wanted: bool) -> Truth {
        if !self.spend(1) {
            return Truth::Where(id);
        }
        match self.expr(id) {
            Expr::Or(..) | Expr::And(..) => self.connective(id, wanted),
            Expr::Call(function @ (Function::Not | Function::Boolean), arguments) => {
                let operand = self.members(arguments)[0];
                let truth = self.condition(operand, wanted == (function == Function::Boolean));
                // Nothing has changed if the negation was put back.
                match (truth, function) {
                    (Truth::Where(made), Function::Not) if self.negated(made) == Some(operand) => Truth::Where(id),
                    _ => truth,
                }
            }
            Expr::Call(function @ Function::Exists, arguments)
            | Expr::Apply(function @ (Function::Exists | Function::Empty), arguments) => {
                let operand = self.members(arguments)[0];
                match self.kind(operand) {
                    Type::NodeSet => self.condition(operand, wanted == (function == Function::Exists)),
                    _ => self.leaf(id, wanted),
                }
            }
            Expr::If(condition, yes, no) => {
                let mut branches = Junction::new(true);
                for (taken, branch) in [(true, yes), (false, no)] {
                    let mut both = Junction::new(false);
                    both.push(self.condition(condition, taken));
                    both.push(self.condition(branch, wanted));
                    branches.push(self.joined(both));
                }
                self.joined(branches)
            }
            Expr::Bind(Binder::Let, slot, value, body) => match self.inlined(slot, value, body) {
                Some(inlined) => self.condition(inlined, wanted),
                None => self.leaf(id, wanted),
            },
            Expr::Bind(binder @ (Binder::Some | Binder::Every), slot, value, body) => {
                let unfolded = self.quantifier(binder == Binder::Some, slot, value, body, wanted);
                unfolded.unwrap_or_else(|| self.leaf(id, wanted))
            }
            _ => self.leaf(id, wanted),
        }
    }

    /// What a call of `not` negates.
    fn negated(&self, id: ExprId) -> Option<ExprId> {
        let Expr::Call(Function::Not, arguments) = self.expr(id) else { return None };
        self.query().list(arguments).next()
    }

    fn connective(&mut self, id: ExprId, wanted: bool) -> Truth {
        let is_or = matches!(self.expr(id), Expr::Or(..));
        let mut operands = Ids::new();
        self.operands(id, is_or, &mut operands);
        let mut junction = Junction::new(is_or == wanted);
        for operand in &operands {
            junction.push(self.condition(*operand, wanted));
        }
        if wanted && !junction.is_decided && junction.operands == operands {
            return Truth::Where(id);
        }
        self.joined(junction)
    }

    /// The operands of a chain of `or`, or of `and`.
    pub(super) fn operands(&self, id: ExprId, is_or: bool, into: &mut Ids) {
        match (self.expr(id), is_or) {
            (Expr::Or(a, b), true) | (Expr::And(a, b), false) if self.spend(1) => {
                self.operands(a, is_or, into);
                self.operands(b, is_or, into);
            }
            _ => into.push(id),
        }
    }

    pub(super) fn joined(&mut self, junction: Junction) -> Truth {
        let Junction { is_or, operands, is_decided } = junction;
        if is_decided || operands.is_empty() {
            return Truth::from(is_or == is_decided);
        }
        let mut flat = Ids::new();
        operands.iter().for_each(|operand| self.operands(*operand, is_or, &mut flat));
        Truth::Where(self.builder.chain(&flat, if is_or { Expr::Or } else { Expr::And }))
    }

    /// A condition that is no connective.
    fn leaf(&mut self, id: ExprId, wanted: bool) -> Truth {
        let id = self.value(id);
        self.rewritten(id, wanted)
    }

    /// The same, once its operands are normal.
    pub(super) fn rewritten(&mut self, id: ExprId, wanted: bool) -> Truth {
        if !self.spend(1) {
            return Truth::Where(id);
        }
        if let Some(held) = self.constant_truth(id) {
            return Truth::from(held == wanted);
        }
        if let Some((nodes, are_wanted)) = self.asked_nodes(id) {
            return self.rewritten(nodes, wanted == are_wanted);
        }
        let rewritten = match self.expr(id) {
            Expr::Union(a, b) if !self.may_be_unknown(id) => {
                let mut junction = Junction::new(wanted);
                junction.push(self.rewritten(a, wanted));
                junction.push(self.rewritten(b, wanted));
                Some(self.joined(junction))
            }
            Expr::Compare(op, a, b) => self.comparison(id, op, a, b, wanted),
            Expr::General(op, a, b) => self.typed_comparison(id, true, op, a, b, wanted),
            Expr::Value(op, a, b) => self.typed_comparison(id, false, op, a, b, wanted),
            Expr::Call(function, arguments) | Expr::Apply(function, arguments) => {
                let arguments = self.members(arguments);
                self.text_test(id, function, &arguments, wanted)
            }
            // A text test may have got its hint before its context item was known to be a node, so it is rewritten again.
            Expr::Hinted(_, test) if wanted => match self.expr(test) {
                Expr::Apply(function, arguments) => {
                    let arguments = self.members(arguments);
                    self.text_test(test, function, &arguments, wanted)
                }
                _ => None,
            },
            // `title/contains(., 'x')` is true for one node only.
            Expr::Each(nodes, test) | Expr::Map(nodes, test) if wanted && self.kind(test) == Type::Boolean => {
                self.hinted_at(nodes, test, id)
            }
            _ => None,
        };
        rewritten.unwrap_or_else(|| self.as_it_is(id, wanted))
    }

    /// If a condition that is no node-set only asks whether one has nodes: that, and what the condition is if it has.
    fn asked_nodes(&mut self, id: ExprId) -> Option<(ExprId, bool)> {
        use Function::{Count, Empty, Exists, Head};
        match self.expr(id) {
            Expr::Call(function @ Count, list) | Expr::Apply(function @ (Count | Empty | Exists | Head), list) => {
                Some((self.node_set(self.members(list)[0])?, function != Empty))
            }
            _ if self.kind(id).is_sequence() => Some((self.node_set(id)?, true)),
            _ => None,
        }
    }

    /// Where a leaf, or its negation, is true.
    pub(super) fn as_it_is(&mut self, id: ExprId, wanted: bool) -> Truth {
        Truth::Where(match self.kind(id) {
            _ if !wanted => self.builder.call(Function::Not, &[id]),
            Type::Number | Type::Any => self.builder.call(Function::Boolean, &[id]),
            _ => id,
        })
    }

    /// A leaf with a condition that follows from it.
    pub(super) fn hinted(&mut self, hint: Truth, id: ExprId) -> Truth {
        match hint {
            Truth::Never => Truth::Never,
            Truth::Always => self.as_it_is(id, true),
            Truth::Where(hint) => Truth::Where(self.builder.expr(Expr::Hinted(hint, id))),
        }
    }

    /// A leaf that is true only where a test holds at one of some nodes.
    pub(super) fn hinted_at(&mut self, nodes: ExprId, test: ExprId, id: ExprId) -> Option<Truth> {
        if self.kind(nodes) != Type::NodeSet || self.query().facts(test).uses_position() {
            return None;
        }
        let test = self.condition(test, true);
        let hint = self.some_node(nodes, test, true);
        Some(self.hinted(hint, id))
    }
}
