//! Keeps parameters out of an error screen where they choose the single node that an operation takes.
//!
//! `name(*[?])` never fails, and `name(item[@id = ?])` only if two items have the same id. A superset cannot show that,
//! since it has several nodes.

use super::Rewriter;
use super::syntax::{any_of, call, compare, string, truth};
use super::types::{Count, STRING, ValueType, are_untyped};
use sardonyx_query::syntax::xquery::ast::{CompareOp, Comparison, Expr, Function, Path, Step};

impl Rewriter<'_> {
    /// Replaces with a sample each operand that chooses a node by a parameter, if any single node would do. Returns the
    /// condition under which a replaced operand may fail or have several nodes.
    pub(super) fn replace_chosen_nodes(&mut self, operation: &mut Expr) -> Expr {
        let Some((sample, operand_count)) = sample_for_any_node(operation) else { return truth(false) };
        let mut errors = Vec::new();
        for (operand, _) in operation.operands().into_iter().take(operand_count) {
            if let Some(has_several) = self.differs(operand).then(|| self.may_choose_several(operand)).flatten() {
                errors.extend([self.fails(&std::mem::replace(operand, sample.clone())), has_several]);
            }
        }
        any_of(errors)
    }

    /// Returns `None` unless a path has one step, which chooses by a position or by a key.
    fn may_choose_several(&mut self, nodes: &Expr) -> Option<Expr> {
        let Expr::Path(path) = nodes else { return None };
        let [Step::Axis { axis, test, predicates }] = &path.steps[..] else { return None };
        (self.type_of(&path.start) == ValueType::NODE).then_some(())?;
        match &predicates[..] {
            [position] if self.parameter(position).is_some_and(|position| position.are_integers()) => {
                Some(truth(false))
            }
            [Expr::Compare(Comparison::General(CompareOp::Equal), key, wanted)]
                if self.parameter(wanted).is_some()
                    && self.type_of(wanted) == (ValueType { class: STRING, count: Count::One })
                    && (**key == Expr::Context || are_untyped(key) && !self.differs(key)) =>
            {
                let steps = vec![Step::Axis { axis: *axis, test: test.clone(), predicates: Vec::new() }];
                let choices = Expr::Path(Box::new(Path { start: self.copy(&path.start), steps }));
                let keys = Expr::Map(Box::new(choices), Box::new(self.copy(key)));
                let distinct = call(Function::DistinctValues, [self.copy(&keys)]);
                let [all, distinct] = [keys, distinct].map(|keys| call(Function::Count, [keys]));
                Some(compare(Comparison::General(CompareOp::Greater), all, distinct))
            }
            _ => None,
        }
    }
}

/// For an operation whose first operands may each be any node or empty, returns a sample and the number of such operands.
fn sample_for_any_node(operation: &Expr) -> Option<(Expr, usize)> {
    use Function as F;
    match operation {
        Expr::Compare(Comparison::Same | Comparison::Before | Comparison::After, ..)
        | Expr::Call(F::Name | F::LocalName | F::NamespaceUri, _) => Some((Expr::Root, 2)),
        Expr::Call(F::Contains | F::StartsWith | F::EndsWith | F::Concat, operands) => {
            Some((string(""), operands.len()))
        }
        Expr::Call(
            F::String | F::StringLength | F::NormalizeSpace | F::LowerCase | F::UpperCase | F::Substring | F::Translate,
            _,
        ) => Some((string(""), 1)),
        _ => None,
    }
}
