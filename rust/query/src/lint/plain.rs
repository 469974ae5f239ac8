//! The everyday forms of transformations, about which no lint has anything to say.
//!
//! Lints judge cells, and lowering a query to cells takes a sixth of the time of its registration. This walk of the tree
//! allocates nothing and spares most queries that. What it does not know is not plain, and gets all lints.

use super::misleading::value_named;
use super::searches;
use crate::ir::cells::Axis;
use crate::library::ArithmeticOp;
use crate::syntax::xquery::ast::{Clause, CompareOp, Comparison, Expr, Function, Literal, NodeTest, Part, Path, Step};

/// Whether it is certain that an expression gets no warning.
pub(super) fn is_plain(expr: &Expr) -> bool {
    Place { is_in_predicate: false }.is_plain(expr)
}

/// Where an expression stands.
#[derive(Clone, Copy)]
struct Place {
    is_in_predicate: bool,
}

impl Place {
    fn is_plain(self, expr: &Expr) -> bool {
        use Function::*;
        match expr {
            Expr::Literal(_) | Expr::Comment(_) | Expr::ProcessingInstruction(..) => true,
            Expr::Flwor(flwor) => {
                flwor.clauses.iter().all(|clause| self.is_clause(clause)) && self.is_plain(&flwor.result)
            }
            Expr::Quantified { bindings, satisfies, .. } => {
                bindings.iter().all(|(_, sequence)| self.is_nodes(sequence)) && self.is_plain(satisfies)
            }
            Expr::Element(element) => {
                let mut parts = element.attributes.iter().flat_map(|(_, parts)| parts).chain(&element.content);
                element.name.expr().is_none()
                    && parts.all(|part| !matches!(part, Part::Expr(expr) if !self.is_plain(expr)))
            }
            Expr::If(condition, yes, no) => [condition, yes, no].iter().all(|expr| self.is_plain(expr)),
            Expr::Or(a, b) | Expr::And(a, b) => self.is_condition(a) && self.is_condition(b),
            Expr::Compare(Comparison::General(op), a, b) => match (&**a, &**b) {
                (text, Expr::Literal(Literal::String(_))) | (Expr::Literal(Literal::String(_)), text) => {
                    matches!(op, CompareOp::Equal | CompareOp::NotEqual) && self.is_nodes(text)
                }
                _ => self.is_number(a) && self.is_number(b),
            },
            Expr::Call(Search, arguments) => {
                self.is_plain(&arguments[0]) && string(&arguments[1]).is_some_and(searches::is_plain)
            }
            Expr::Sequence(members)
            | Expr::Call(
                Avg | Concat | Contains | Data | DistinctValues | Empty | EndsWith | Exists | Max | Min
                | NormalizeSpace | Not | StartsWith | String | StringJoin | Substring,
                members,
            ) => members.iter().all(|member| self.is_plain(member)),
            _ => self.is_number(expr),
        }
    }

    fn is_condition(self, expr: &Expr) -> bool {
        !matches!(expr, Expr::Literal(_)) && self.is_plain(expr)
    }

    /// Plain clauses bind only nodes, so every variable is nodes.
    fn is_clause(self, clause: &Clause) -> bool {
        match clause {
            Clause::For { position: None, sequence: value, .. } | Clause::Let { value, .. } => self.is_nodes(value),
            Clause::Where(condition) => self.is_condition(condition),
            Clause::OrderBy(keys) => keys.iter().all(|key| self.is_plain(&key.key)),
            Clause::For { .. } | Clause::GroupBy(_) => false,
        }
    }

    /// Whether it is a plain number, or plain nodes, which can be read as one.
    fn is_number(self, expr: &Expr) -> bool {
        match expr {
            Expr::Literal(Literal::Integer(number)) => number.unsigned_abs() < 10_u64.pow(f64::DIGITS),
            Expr::Literal(Literal::Decimal(_)) => true,
            Expr::Arithmetic(op, a, b) => *op != ArithmeticOp::Modulo && self.is_number(a) && self.is_number(b),
            Expr::Call(Function::Count | Function::Sum, arguments) => arguments.iter().all(|each| self.is_nodes(each)),
            _ => self.is_nodes(expr),
        }
    }

    fn is_nodes(self, expr: &Expr) -> bool {
        match expr {
            Expr::Variable(_) | Expr::Context => true,
            Expr::Root => !self.is_in_predicate,
            Expr::Path(path) => self.is_nodes(&path.start) && leads_down(path),
            _ => false,
        }
    }
}

/// Whether a path leads down through elements, and perhaps from the last of them to attributes or text.
fn leads_down(path: &Path) -> bool {
    let starts_at_element = path.start != Expr::Root;
    !matches!(path.start, Expr::Path(_))
        && path.steps.iter().enumerate().all(|(number, step)| {
            let Step::Axis { axis, test, predicates } = step else { return false };
            match (axis, test) {
                (_, NodeTest::Name(name)) if value_named(&name.local).is_some() => false,
                (Axis::DescendantOrSelf, NodeTest::Node) => predicates.is_empty(),
                (Axis::Child | Axis::Descendant, NodeTest::Name(_) | NodeTest::Local(_) | NodeTest::Any) => {
                    match predicates[..] {
                        [Expr::Literal(Literal::Integer(position))] => position == 1 || (position > 1 && number > 0),
                        _ => predicates.iter().all(|each| Place { is_in_predicate: true }.is_condition(each)),
                    }
                }
                (Axis::Attribute, NodeTest::Name(_) | NodeTest::Any) | (Axis::Child, NodeTest::Text) => {
                    predicates.is_empty() && number + 1 == path.steps.len() && (number > 0 || starts_at_element)
                }
                _ => false,
            }
        })
}

fn string(expr: &Expr) -> Option<&str> {
    if let Expr::Literal(Literal::String(text)) = expr { Some(text) } else { None }
}
