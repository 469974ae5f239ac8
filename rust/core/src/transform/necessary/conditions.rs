//! Conditions of a query as conditions of a filter.

use super::steps::Steps;
use super::{Scope, Translator};
use crate::transform::plan::Constant;
use crate::xpath::ast::{CompareOp, Expr as Filter, ExprId};
use crate::xquery::ast::{Comparison, Expr, Function, Literal};

/// What a condition asks for.
#[derive(Clone, Copy, Debug)]
pub(super) struct Need {
    /// Holds where the condition holds; none if nothing is known of it.
    pub(super) filter: Option<ExprId>,
    /// Whether the filter holds only there, and the condition never fails.
    pub(super) is_exact: bool,
    /// Whether the faults say where the condition fails.
    pub(super) is_clear: bool,
}

impl Need {
    const UNKNOWN: Need = Need { filter: None, is_exact: false, is_clear: false };

    fn exact(filter: ExprId, is_exact: bool) -> Need {
        Need { filter: Some(filter), is_exact, is_clear: true }
    }
}

impl<'e> Translator<'e, '_> {
    /// What a condition asks for; notes where it fails.
    pub(super) fn condition(&mut self, expr: &'e Expr) -> Need {
        let need = self.translated(expr);
        let is_test = matches!(expr, Expr::Compare(..) | Expr::Call(..));
        if need.filter.is_none() && !need.is_clear && is_test { self.lowered(expr).unwrap_or(need) } else { need }
    }

    /// The same in XPath 1.0.
    fn translated(&mut self, expr: &'e Expr) -> Need {
        match expr {
            Expr::And(a, b) => {
                let (a, b) = (self.condition(a), self.condition(b));
                let filter = match (a.filter, b.filter) {
                    (Some(a), Some(b)) => Some(self.builder.expr(Filter::And(a, b))),
                    (one, other) => one.or(other),
                };
                Need { filter, is_exact: a.is_exact && b.is_exact, is_clear: a.is_clear && b.is_clear }
            }
            Expr::Or(a, b) => {
                let (a, b) = (self.condition(a), self.condition(b));
                let both = a.filter.zip(b.filter);
                let filter = both.map(|(a, b)| self.builder.expr(Filter::Or(a, b)));
                Need { filter, is_exact: a.is_exact && b.is_exact, is_clear: a.is_clear && b.is_clear }
            }
            Expr::Compare(Comparison::General(op), a, b) => match (&**a, &**b) {
                (other, Expr::Literal(literal)) => self.compare(other, *op, literal),
                (Expr::Literal(literal), other) => self.compare(other, op.mirrored(), literal),
                (a, b) => self.compare_nodes(a, *op, b),
            },
            Expr::Call(function, arguments) => self.function(*function, arguments),
            Expr::Path(_) => self.existence(expr),
            Expr::Quantified { every: false, bindings, satisfies } => match &bindings[..] {
                [(slot, sequence)] => {
                    let Some(mut steps) = self.steps(sequence) else { return Need::UNKNOWN };
                    let scope = match self.scope {
                        Scope::Document | Scope::Variable(_) => Scope::Variable(*slot),
                        Scope::Inner(_) | Scope::Predicate => Scope::Inner(*slot),
                    };
                    let (need, faults) = self.within(scope, |this| this.condition(satisfies));
                    for fault in faults {
                        let mut failing = steps.clone();
                        failing.ask(fault);
                        let fault = self.expression(&failing);
                        self.faults.extend(fault);
                    }
                    if let Some(filter) = need.filter.filter(|_| !steps.is_cut) {
                        steps.ask(filter);
                    }
                    let is_clear = need.is_clear && !steps.is_cut;
                    Need { filter: self.nodes(&steps), is_exact: false, is_clear }
                }
                _ => Need::UNKNOWN,
            },
            _ => Need::UNKNOWN,
        }
    }

    /// That an expression gives nodes.
    fn existence(&mut self, expr: &'e Expr) -> Need {
        let Some(steps) = self.steps(expr) else { return Need::UNKNOWN };
        let Some(filter) = self.nodes(&steps) else { return Need::UNKNOWN };
        Need { filter: Some(filter), is_exact: steps.is_exact && !steps.is_cut, is_clear: !steps.is_cut }
    }

    fn function(&mut self, function: Function, arguments: &'e [Expr]) -> Need {
        match (function, arguments) {
            (Function::Boolean | Function::Exists, [argument @ (Expr::Path(_) | Expr::Variable(_))]) => {
                self.existence(argument)
            }
            (Function::Boolean, [argument]) => self.condition(argument),
            (Function::Not | Function::Empty, [argument]) => {
                // Nothing is looked up for what must not hold.
                let lowerings = std::mem::take(&mut self.lowerings);
                let inner = if function == Function::Not { self.condition(argument) } else { self.existence(argument) };
                self.lowerings = lowerings;
                // Where something holds that is only necessary, its opposite may hold as well.
                let filter =
                    inner.filter.filter(|_| inner.is_exact).map(|inner| self.builder.call(Function::Not, &[inner]));
                Need { filter, ..inner }
            }
            (Function::Contains | Function::StartsWith, [subject, Expr::Literal(Literal::String(part))])
                if !part.is_empty() =>
            {
                self.of_one(subject, |this, value| {
                    let part = this.builder.string(part);
                    this.builder.call(function, &[value, part])
                })
            }
            _ => Need::UNKNOWN,
        }
    }

    /// A comparison with a literal.
    fn compare(&mut self, expr: &'e Expr, op: CompareOp, literal: &Literal) -> Need {
        let (expr, constant) = (self.resolved(expr), Constant::new(literal));
        if let Expr::Call(Function::Count, arguments) = expr {
            return self.compare_count(&arguments[0], op, &constant);
        }
        if matches!(expr, Expr::Call(function, _) if *function != Function::Data) {
            // Of no node a text is made that is empty.
            return match &constant {
                Constant::String(text) if op == CompareOp::Equal && !text.is_empty() => {
                    self.of_one(expr, |this, value| {
                        let text = this.builder.string(text);
                        this.builder.expr(Filter::Compare(op, value, text))
                    })
                }
                _ => Need::UNKNOWN,
            };
        }
        let Some(steps) = self.steps(expr) else { return Need::UNKNOWN };
        let Some(nodes) = self.nodes(&steps) else { return Need::UNKNOWN };
        let there = Need { filter: Some(nodes), is_exact: false, is_clear: false };
        match constant {
            _ if steps.is_cut => there,
            Constant::String(text) if matches!(op, CompareOp::Equal | CompareOp::NotEqual) => {
                let text = self.builder.string(&text);
                Need::exact(self.builder.expr(Filter::Compare(op, nodes, text)), steps.is_exact)
            }
            // Texts are ordered by their characters.
            Constant::String(_) => Need { is_clear: true, ..there },
            Constant::Number(_) if !steps.are_untyped() => there,
            Constant::Number(number) => {
                let fault = self.no_number(&steps);
                self.faults.extend(fault);
                let number = self.builder.number(number.0);
                Need::exact(self.builder.expr(Filter::Compare(op, nodes, number)), false)
            }
        }
    }

    /// That some node is no number for XPath 1.0, which knows fewer.
    fn no_number(&mut self, steps: &Steps) -> Option<ExprId> {
        let value = self.builder.context_node();
        let number = self.builder.call(Function::Number, &[value]);
        let same = self.builder.expr(Filter::Compare(CompareOp::Equal, number, number));
        let odd = self.builder.call(Function::Not, &[same]);
        let mut odd_ones = steps.clone();
        odd_ones.ask(odd);
        self.expression(&odd_ones)
    }

    fn compare_nodes(&mut self, a: &'e Expr, op: CompareOp, b: &'e Expr) -> Need {
        let (Some(first), Some(second)) = (self.steps(a), self.steps(b)) else { return Need::UNKNOWN };
        let nodes = self.nodes(&first).zip(self.nodes(&second));
        let Some((a, b)) = nodes.filter(|_| !first.is_cut && !second.is_cut) else { return Need::UNKNOWN };
        if matches!(op, CompareOp::Equal | CompareOp::NotEqual) {
            let filter = self.builder.expr(Filter::Compare(op, a, b));
            return Need::exact(filter, first.is_exact && second.is_exact);
        }
        Need::exact(self.builder.expr(Filter::And(a, b)), false)
    }

    fn compare_count(&mut self, expr: &'e Expr, op: CompareOp, constant: &Constant) -> Need {
        let Some(steps) = self.steps(expr).filter(|steps| !steps.is_cut) else { return Need::UNKNOWN };
        let Some(nodes) = self.nodes(&steps) else { return Need::UNKNOWN };
        let Constant::Number(number) = constant else { return Need::UNKNOWN };
        // Where there are more nodes than the query counts, only a lower bound holds as well.
        if !steps.is_exact && !matches!(op, CompareOp::Greater | CompareOp::GreaterEqual) {
            return Need { filter: None, is_exact: false, is_clear: true };
        }
        let (count, number) = (self.builder.call(Function::Count, &[nodes]), self.builder.number(number.0));
        Need::exact(self.builder.expr(Filter::Compare(op, count, number)), steps.is_exact)
    }

    /// A test of a text made of at most one node: that some node passes it. Of several nodes none can be made.
    fn of_one(&mut self, expr: &'e Expr, test: impl FnOnce(&mut Self, ExprId) -> ExprId) -> Need {
        let mut functions = Vec::new();
        let mut at = expr;
        while let Expr::Call(function, arguments) = at
            && self.is_text_function(*function)
            && let [argument] = &arguments[..]
        {
            functions.push(*function);
            at = argument;
        }
        let Some(mut steps) = self.steps(at) else { return Need::UNKNOWN };
        let Some(nodes) = self.nodes(&steps) else { return Need::UNKNOWN };
        if steps.is_cut {
            return Need { filter: Some(nodes), is_exact: false, is_clear: false };
        }
        self.note_several(nodes);
        let mut value = self.builder.context_node();
        for call in functions.into_iter().rev() {
            value = self.builder.call(call, &[value]);
        }
        let test = test(self, value);
        steps.ask(test);
        Need { filter: self.expression(&steps), is_exact: false, is_clear: true }
    }

    /// Notes the fault of several nodes where there may be one.
    pub(super) fn note_several(&mut self, nodes: ExprId) {
        let (count, one) = (self.builder.call(Function::Count, &[nodes]), self.builder.number(1.0));
        let several = self.builder.expr(Filter::Compare(CompareOp::Greater, count, one));
        self.faults.push(several);
    }

    /// Whether a function makes an empty text of an empty one, and filters may call it.
    fn is_text_function(&self, function: Function) -> bool {
        match function {
            Function::String | Function::NormalizeSpace => true,
            Function::LowerCase | Function::UpperCase => !self.has_core_functions_only,
            _ => false,
        }
    }
}
