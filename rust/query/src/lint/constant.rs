//! Whether the wrong parts of a condition decide all of it, so that it holds always or never.
//!
//! In `/e[s = 'net' or 'dns']` they do. In `/e[level > 3 and (s = 'net' or 'dns')]` they do not: that filter still
//! selects something.

use super::misleading::{Pitfall, Subject, is_true_literal, pitfalls};
use super::mistyped::type_error;
use crate::eval::compare_numbers;
use crate::ir::cells::{CompareOp, ConstantRef, Expr, ExprId, Function, PathStart};

/// What is known of a condition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    /// It depends on the document.
    Open,
    True,
    /// It is a path whose predicates are all true.
    Unconditional,
    False,
    /// It is false or fails, so its negation is not known.
    NotTrue,
}

impl Outcome {
    pub(super) fn is_never(self) -> bool {
        matches!(self, Outcome::False | Outcome::NotTrue)
    }
}

/// The outcome of a condition at any node.
pub(super) fn outcome(subject: Subject<'_>, id: ExprId) -> Outcome {
    use Outcome::{False, NotTrue, Open, True};
    let query = subject.printer.query;
    let operand = |id| if is_true_literal(subject.printer, id) { True } else { outcome(subject, id) };
    match query.expr(id) {
        Expr::Or(a, b) => match (operand(a), operand(b)) {
            (True, _) | (_, True) => True,
            (False, False) => False,
            (a, b) if a.is_never() && b.is_never() => NotTrue,
            _ => Open,
        },
        Expr::And(a, b) => match (operand(a), operand(b)) {
            (False, _) | (_, False) => False,
            (NotTrue, _) | (_, NotTrue) => NotTrue,
            (True, True) => True,
            _ => Open,
        },
        Expr::Call(Function::Not, list) | Expr::Apply(Function::Not, list) => {
            match query.list(list).next().map(|inner| outcome(subject, inner)) {
                Some(True) => False,
                Some(False) => True,
                _ => Open,
            }
        }
        Expr::Path(start, first) => {
            let primary = if let PathStart::Expr(primary) = start { Some(primary) } else { None };
            of_path(subject, primary, query.steps(first).flat_map(|step| query.list(step.predicates)))
        }
        Expr::General(_, a, b) | Expr::Value(_, a, b) if [a, b].iter().any(|id| type_error(query, *id).is_some()) => {
            NotTrue
        }
        Expr::Filter(primary, predicates) => of_path(subject, Some(primary), query.list(predicates)),
        _ => of_test(subject, id),
    }
}

fn of_path(subject: Subject<'_>, primary: Option<ExprId>, predicates: impl Iterator<Item = ExprId>) -> Outcome {
    let tests: Vec<Outcome> = predicates.map(|predicate| outcome(subject, predicate)).collect();
    let start = primary.map(|primary| outcome(subject, primary));
    if tests.iter().chain(&start).any(|part| part.is_never()) {
        Outcome::NotTrue
    } else if start.is_none() && !tests.is_empty() && tests.iter().all(|test| *test == Outcome::True) {
        Outcome::Unconditional
    } else {
        Outcome::Open
    }
}

/// The outcome of a comparison or a call.
fn of_test(subject: Subject<'_>, id: ExprId) -> Outcome {
    let (printer, mut found) = (subject.printer, Vec::new());
    pitfalls(printer.query, printer.symbols, id, &mut |pitfall| found.push(pitfall));
    let is_inequality = matches!(
        printer.query.expr(id),
        Expr::Compare(CompareOp::NotEqual, ..)
            | Expr::General(CompareOp::NotEqual, ..)
            | Expr::Value(CompareOp::NotEqual, ..)
    );
    let known =
        found.into_iter().filter(|pitfall| subject.refusal(*pitfall).is_some()).find_map(|pitfall| match pitfall {
            Pitfall::OrderOfText(_) | Pitfall::Binding(_) => Some(Outcome::False),
            Pitfall::Untyped(..) | Pitfall::Mistyped(_) => Some(Outcome::NotTrue),
            Pitfall::OtherCase(..) if !is_inequality => Some(Outcome::NotTrue),
            Pitfall::Chain(_) => of_chain(subject, id),
            _ => None,
        });
    known.unwrap_or(Outcome::Open)
}

/// `10 < n < 20` compares 0 or 1 with 20.
fn of_chain(subject: Subject<'_>, chain: ExprId) -> Option<Outcome> {
    let printer = subject.printer;
    let Expr::Compare(op, _, last) = printer.query.expr(chain) else { return None };
    let Expr::NumberConstant(slot) = printer.query.expr(last) else { return None };
    let ConstantRef::Number(bound) = printer.constants[slot as usize] else { return None };
    match [0.0, 1.0].map(|truth| compare_numbers(op, truth, bound)) {
        [true, true] => Some(Outcome::True),
        [false, false] => Some(Outcome::False),
        _ => None,
    }
}
