//! The operands of expressions, for walks that read or change them.

use super::ast::{Clause, Expr, NodeName, Part, Slot, Step};
use super::calls::reads_focus;
use std::collections::BTreeSet;

/// The operands of an expression, by shared or by mutable references.
macro_rules! operands {
    ($expr:expr, $iter:ident $(, $mutable:tt)?) => {{
        let (mut plain, mut focused): (Vec<&$($mutable)? Expr>, Vec<&$($mutable)? Expr>) = (Vec::new(), Vec::new());
        match $expr {
            Expr::Literal(_)
            | Expr::Variable(_)
            | Expr::Root
            | Expr::Context
            | Expr::Comment(_)
            | Expr::ProcessingInstruction(..) => {}
            Expr::Sequence(members) | Expr::Call(_, members) => plain.extend(members),
            Expr::Flwor(flwor) => {
                for clause in &$($mutable)? flwor.clauses {
                    match clause {
                        Clause::For { sequence: expr, .. } | Clause::Let { value: expr, .. } | Clause::Where(expr) => {
                            plain.push(expr);
                        }
                        Clause::OrderBy(keys) => plain.extend(keys.$iter().map(|key| &$($mutable)? key.key)),
                        Clause::GroupBy(grouping) => {
                            plain.extend(grouping.keys.$iter().chain(&$($mutable)? grouping.others).map(|(_, before)| before));
                        }
                    }
                }
                plain.push(&$($mutable)? flwor.result);
            }
            Expr::Quantified { bindings, satisfies, .. } => {
                plain.extend(bindings.$iter().map(|(_, sequence)| sequence));
                plain.push(satisfies);
            }
            Expr::If(condition, yes, no) => plain.extend([&$($mutable)? **condition, yes, no]),
            Expr::Switch(switch) => {
                plain.push(&$($mutable)? switch.operand);
                for (values, result) in &$($mutable)? switch.cases {
                    plain.extend(values);
                    plain.push(result);
                }
                plain.push(&$($mutable)? switch.default);
            }
            Expr::Or(a, b)
            | Expr::And(a, b)
            | Expr::Compare(_, a, b)
            | Expr::Arithmetic(_, a, b)
            | Expr::Range(a, b)
            | Expr::Combine(_, a, b) => plain.extend([&$($mutable)? **a, b]),
            Expr::Negate(a) | Expr::Typed(_, a, _) | Expr::ComputedText(a) => plain.push(a),
            Expr::ComputedAttribute(name, value) => {
                if let NodeName::Computed(name) = name {
                    plain.push(&$($mutable)? name.value);
                }
                plain.push(value);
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
                plain.push(&$($mutable)? path.start);
                for step in &$($mutable)? path.steps {
                    match step {
                        Step::Axis { predicates, .. } => focused.extend(predicates),
                        Step::Expr(expr) => focused.push(expr),
                    }
                }
            }
            Expr::Element(element) => {
                if let NodeName::Computed(name) = &$($mutable)? element.name {
                    plain.push(&$($mutable)? name.value);
                }
                for part in element.attributes.$iter().flat_map(|(_, parts)| parts).chain(&$($mutable)? element.content) {
                    if let Part::Expr(expr) = part {
                        plain.push(expr);
                    }
                }
            }
        }
        let plain = plain.into_iter().map(|operand| (operand, false));
        plain.chain(focused.into_iter().map(|operand| (operand, true))).collect()
    }};
}

impl Expr {
    /// Its operands in the order written, each with whether it has a context item of its own.
    pub fn operands(&mut self) -> Vec<(&mut Expr, bool)> {
        operands!(self, iter_mut, mut)
    }

    /// The same for reading.
    pub fn operands_ref(&self) -> Vec<(&Expr, bool)> {
        operands!(self, iter)
    }

    /// Calls `each` for all expressions in it, inner ones first, and for itself.
    pub fn visit(&mut self, each: &mut impl FnMut(&mut Expr)) {
        for (operand, _) in self.operands() {
            operand.visit(each);
        }
        each(self);
    }

    /// Whether it reads the context item, position or size that it is evaluated with.
    pub fn uses_focus(&self) -> bool {
        match self {
            Expr::Context => true,
            Expr::Call(function, arguments) if reads_focus(*function, arguments.len()) => true,
            _ => self.operands_ref().into_iter().any(|(operand, is_focused)| !is_focused && operand.uses_focus()),
        }
    }

    /// Adds the variables that it reads.
    pub fn add_variables(&self, slots: &mut BTreeSet<Slot>) {
        match self {
            Expr::Variable(slot) => _ = slots.insert(*slot),
            _ => self.operands_ref().into_iter().for_each(|(operand, _)| operand.add_variables(slots)),
        }
    }

    /// Whether it has the same value wherever in a query it stands: it reads no focus, and only its own variables.
    pub fn is_closed(&self) -> bool {
        !self.has_free_variables(&mut BTreeSet::new()) && !self.uses_focus()
    }

    fn has_free_variables(&self, bound: &mut BTreeSet<Slot>) -> bool {
        match self {
            Expr::Variable(slot) => return !bound.contains(slot),
            Expr::Quantified { bindings, .. } => bound.extend(bindings.iter().map(|(slot, _)| *slot)),
            Expr::Flwor(flwor) => bound.extend(flwor.clauses.iter().flat_map(Clause::slots)),
            _ => {}
        }
        self.operands_ref().into_iter().any(|(operand, _)| operand.has_free_variables(bound))
    }
}

impl Clause {
    /// The variables that it binds.
    pub fn slots(&self) -> Vec<Slot> {
        match self {
            Clause::For { slot, position, .. } => std::iter::once(*slot).chain(*position).collect(),
            Clause::Let { slot, .. } => vec![*slot],
            Clause::GroupBy(grouping) => grouping.keys.iter().chain(&grouping.others).map(|(slot, _)| *slot).collect(),
            Clause::Where(_) | Clause::OrderBy(_) => Vec::new(),
        }
    }

    /// Its operands in the order written.
    pub fn operands(&self) -> Vec<&Expr> {
        match self {
            Clause::For { sequence: expr, .. } | Clause::Let { value: expr, .. } | Clause::Where(expr) => vec![expr],
            Clause::OrderBy(keys) => keys.iter().map(|key| &key.key).collect(),
            Clause::GroupBy(grouping) => {
                grouping.keys.iter().chain(&grouping.others).map(|(_, before)| before).collect()
            }
        }
    }
}
