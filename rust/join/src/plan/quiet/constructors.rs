//! Finds the constructors after `SELECT` that cannot fail, so that their suppressed results need not be built.

use crate::plan::population::Population;
use crate::plan::subscription::Subscription;
use sardonyx_query::ir::cells::{Axis, Function};
use sardonyx_query::library::ArithmeticOp::{Add, Divide, Multiply, Subtract};
use sardonyx_query::syntax::xquery::ast::{Expr, Literal, NodeName, Part, Step};

/// The type of an expression that cannot fail.
#[derive(Clone, Copy, PartialEq, Eq)]
enum SafeType {
    Nodes,
    /// One string, node or untyped value.
    Text,
    Double,
    /// An integer or a decimal, whose arithmetic may fail.
    Exact,
}

/// Whether `body` only arranges nodes, texts and floating-point calculations in elements.
pub(super) fn cannot_fail(population: &Population, subscription: &Subscription, body: &Expr) -> bool {
    let (nodes, last) = (&population.parts().pattern_nodes, subscription.steps.len() - 1);
    let may_be_attribute = |slot: usize| {
        let outputs = &population.queries()[subscription.last_step()].key.outputs;
        subscription.total.is_none()
            && outputs.get(slot).is_none_or(|output| {
                let (_, id) = population.origin(&subscription.steps[..last], output.is_left, output.pattern_node);
                let mut ancestors = std::iter::successors(Some(&nodes[id]), |node| nodes.get(node.key.parent?));
                ancestors.any(|node| {
                    let path = population.paths().get(node.key.path).query();
                    let mut steps = (0..path.cells.len() as u32).filter_map(|id| path.as_step(id));
                    steps.any(|step| matches!(step.axis, Axis::Attribute | Axis::Namespace))
                })
            })
    };
    is_safe(body, subscription.total.is_none(), &may_be_attribute)
}

/// Returns `None` if the expression may fail. `has_nodes` says that the variables are nodes.
fn safe_type(expr: &Expr, has_nodes: bool) -> Option<SafeType> {
    use SafeType::{Double, Exact, Nodes, Text};
    Some(match expr {
        Expr::Variable(_) | Expr::Literal(Literal::String(_)) => Text,
        Expr::Literal(Literal::Double(_)) => Double,
        Expr::Literal(_) => Exact,
        Expr::Path(path) if has_nodes && matches!(path.start, Expr::Variable(_)) => {
            let is_plain = |step: &Step| matches!(step, Step::Axis { predicates, .. } if predicates.is_empty());
            path.steps.iter().all(is_plain).then_some(Nodes)?
        }
        Expr::Arithmetic(Add | Subtract | Multiply | Divide, a, b) => {
            let types = (safe_type(a, has_nodes)?, safe_type(b, has_nodes)?);
            matches!(types, (Double, Double | Exact) | (Exact, Double)).then_some(Double)?
        }
        Expr::Call(function, arguments) => {
            let types: Vec<_> =
                arguments.iter().map(|argument| safe_type(argument, has_nodes)).collect::<Option<_>>()?;
            match (function, &types[..]) {
                (Function::Data, [same]) => *same,
                (Function::String | Function::Concat, [_, ..]) if !types.contains(&Nodes) => Text,
                (Function::UpperCase | Function::LowerCase | Function::NormalizeSpace, [Text])
                | (Function::SubstringBefore | Function::SubstringAfter, [Text, Text])
                | (Function::StringJoin, [Nodes, Text]) => Text,
                (Function::Count, [_]) | (Function::StringLength, [Text]) => Exact,
                (Function::Number, [Text | Double | Exact])
                | (Function::Abs | Function::Round | Function::Floor | Function::Ceiling, [Double]) => Double,
                _ => return None,
            }
        }
        _ => return None,
    })
}

/// Whether content cannot fail. `is_misplaced` says whether the variable of a slot may be an attribute.
fn is_safe(expr: &Expr, has_nodes: bool, is_misplaced: &dyn Fn(usize) -> bool) -> bool {
    let all_pass = |parts: &[Part], test: &dyn Fn(&Expr) -> bool| {
        parts.iter().all(|part| if let Part::Expr(expr) = part { test(expr) } else { true })
    };
    let is_value = |expr: &Expr| safe_type(expr, has_nodes).is_some();
    match expr {
        Expr::Variable(slot) => !is_misplaced(*slot as usize),
        Expr::Path(path) => {
            is_value(expr) && matches!(path.steps.last(), Some(Step::Axis { axis: Axis::Child | Axis::Descendant, .. }))
        }
        Expr::Sequence(items) => items.iter().all(|item| is_safe(item, has_nodes, is_misplaced)),
        Expr::Element(element) => {
            let leading =
                element.attributes.is_empty() && matches!(element.content.first(), Some(Part::Expr(Expr::Variable(_))));
            matches!(element.name, NodeName::Constant(_))
                && element.attributes.iter().all(|(_, parts)| all_pass(parts, &is_value))
                && all_pass(&element.content[usize::from(leading)..], &|expr| is_safe(expr, has_nodes, is_misplaced))
        }
        _ => is_value(expr),
    }
}
