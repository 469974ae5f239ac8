//! Turns a loop over `P/(a | b)` or `P/a | P/b` into one over `P/*[self::a or self::b]`.
//!
//! Both have the same nodes in the same order, but only a path of axis steps becomes a stream and an indexed filter.

use sardonyx_query::syntax::xquery::ast::{Axis, Clause, Expr, NodeTest, Path, SetOp, Step};

/// Each further operand nests the predicate one level deeper.
const MAX_OPERANDS: usize = 16;

/// Rewrites the sequences of all `for` clauses.
pub(crate) fn merge_unions(query: &mut Expr) {
    query.visit(&mut |expr| {
        let Expr::Flwor(flwor) = expr else { return };
        for clause in &mut flwor.clauses {
            let Clause::For { sequence, .. } = clause else { continue };
            if let Some(path) = merged(sequence) {
                *sequence = Expr::Path(Box::new(path));
            } else if let Expr::Path(path) = sequence {
                for step in &mut path.steps {
                    if let Step::Expr(union) = step
                        && let Some(Path { start: Expr::Context, mut steps }) = merged(union)
                        && steps.len() == 1
                    {
                        *step = steps.remove(0);
                    }
                }
            }
        }
    });
}

/// One path for a union of paths that differ only in the name of their last step, which is a child step without predicates.
fn merged(union: &Expr) -> Option<Path> {
    let Expr::Combine(SetOp::Union, ..) = union else { return None };
    let mut open = vec![union];
    let mut paths: Vec<&Path> = Vec::new();
    while let Some(expr) = open.pop() {
        match expr {
            Expr::Combine(SetOp::Union, a, b) => open.extend([&**b, &**a]),
            Expr::Path(path) if paths.len() < MAX_OPERANDS => paths.push(path),
            _ => return None,
        }
    }
    let start =
        Some(&paths[0].start).filter(|start| matches!(start, Expr::Root | Expr::Context | Expr::Variable(_)))?;
    let (_, shared) = paths[0].steps.split_last()?;
    let has_name = |path: &&Path| match path.steps.split_last()? {
        (
            Step::Axis { axis: Axis::Child, test: test @ (NodeTest::Name(_) | NodeTest::Local(_)), predicates },
            before,
        ) if predicates.is_empty() && before == shared && path.start == *start => {
            let step = Step::Axis { axis: Axis::SelfAxis, test: test.clone(), predicates: Vec::new() };
            Some(Expr::Path(Box::new(Path { start: Expr::Context, steps: vec![step] })))
        }
        _ => None,
    };
    let tests: Vec<Expr> = paths.iter().map(has_name).collect::<Option<_>>()?;
    let predicate = tests.into_iter().reduce(|a, b| Expr::Or(Box::new(a), Box::new(b)))?;
    let mut steps = shared.to_vec();
    steps.push(Step::Axis { axis: Axis::Child, test: NodeTest::Any, predicates: vec![predicate] });
    // A step that is an expression may construct nodes, which each operand would do anew.
    steps.iter().all(|step| matches!(step, Step::Axis { .. })).then(|| Path { start: start.clone(), steps })
}
