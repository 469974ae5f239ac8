//! The operands of expressions, for walks that change them.

use super::ast::{Clause, Expr, Part, Step};

impl Expr {
    /// Its operands in the order written, each with whether it has a context item of its own.
    pub(crate) fn operands(&mut self) -> Vec<(&mut Expr, bool)> {
        let (mut plain, mut focused): (Vec<&mut Expr>, Vec<&mut Expr>) = (Vec::new(), Vec::new());
        match self {
            Expr::Literal(_)
            | Expr::Variable(_)
            | Expr::Root
            | Expr::Context
            | Expr::Comment(_)
            | Expr::ProcessingInstruction(..) => {}
            Expr::Sequence(members) | Expr::Call(_, members) => plain.extend(members),
            Expr::Flwor(flwor) => {
                for clause in &mut flwor.clauses {
                    match clause {
                        Clause::For { sequence: expr, .. } | Clause::Let { value: expr, .. } | Clause::Where(expr) => {
                            plain.push(expr);
                        }
                        Clause::OrderBy(keys) => plain.extend(keys.iter_mut().map(|key| &mut key.key)),
                    }
                }
                plain.push(&mut flwor.result);
            }
            Expr::Quantified { bindings, satisfies, .. } => {
                plain.extend(bindings.iter_mut().map(|(_, sequence)| sequence));
                plain.push(satisfies);
            }
            Expr::If(condition, yes, no) => plain.extend([&mut **condition, yes, no]),
            Expr::Or(a, b)
            | Expr::And(a, b)
            | Expr::Compare(_, a, b)
            | Expr::Arithmetic(_, a, b)
            | Expr::Range(a, b)
            | Expr::Combine(_, a, b) => plain.extend([&mut **a, b]),
            Expr::Negate(a) | Expr::Typed(_, a, _) | Expr::ComputedAttribute(_, a) | Expr::ComputedText(a) => {
                plain.push(a);
            }
            Expr::Map(items, each) => {
                plain.push(items);
                focused.push(each);
            }
            Expr::Filter(primary, predicates) => {
                plain.push(primary);
                focused.extend(predicates);
            }
            Expr::Path(path) => {
                plain.push(&mut path.start);
                for step in &mut path.steps {
                    match step {
                        Step::Axis { predicates, .. } => focused.extend(predicates),
                        Step::Expr(expr) => focused.push(expr),
                    }
                }
            }
            Expr::Element(element) => {
                for part in element.attributes.iter_mut().flat_map(|(_, parts)| parts).chain(&mut element.content) {
                    if let Part::Expr(expr) = part {
                        plain.push(expr);
                    }
                }
            }
        }
        let plain = plain.into_iter().map(|operand| (operand, false));
        plain.chain(focused.into_iter().map(|operand| (operand, true))).collect()
    }

    /// Calls `each` for all expressions in it, inner ones first, and for itself.
    pub(crate) fn visit(&mut self, each: &mut impl FnMut(&mut Expr)) {
        for (operand, _) in self.operands() {
            operand.visit(each);
        }
        each(self);
    }
}
