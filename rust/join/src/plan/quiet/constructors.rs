//! Finds the constructors after `SELECT` that cannot fail, so that their suppressed results need not be built.

use crate::plan::population::Population;
use crate::plan::subscription::Subscription;
use sardonyx_query::ir::cells::{Axis, Function};
use sardonyx_query::syntax::xquery::ast::{Expr, NodeName, Part};

/// Whether `body` only arranges its variables, their texts and literals in elements.
pub(super) fn cannot_fail(population: &Population, subscription: &Subscription, body: &Expr) -> bool {
    let (nodes, last) = (&population.parts().pattern_nodes, subscription.steps.len() - 1);
    let may_be_attribute = |slot: usize| {
        let outputs = &population.queries()[subscription.last_step()].key.outputs;
        subscription.total.is_none()
            && outputs.get(slot).is_none_or(|output| {
                let (_, id) = population.origin(last, output.is_left, output.pattern_node);
                let mut ancestors = std::iter::successors(Some(&nodes[id]), |node| nodes.get(node.key.parent?));
                ancestors.any(|node| {
                    let path = population.paths().get(node.key.path).query();
                    let mut steps = (0..path.cells.len() as u32).filter_map(|id| path.as_step(id));
                    steps.any(|step| matches!(step.axis, Axis::Attribute | Axis::Namespace))
                })
            })
    };
    is_safe(body, &may_be_attribute)
}

/// `is_misplaced` says whether the variable of a slot may be an attribute where none is allowed.
fn is_safe(expr: &Expr, is_misplaced: &dyn Fn(usize) -> bool) -> bool {
    let is_safe_part = |part: &Part, is_misplaced: &dyn Fn(usize) -> bool| match part {
        Part::Text(_) => true,
        Part::Expr(expr) => is_safe(expr, is_misplaced),
    };
    match expr {
        Expr::Literal(_) => true,
        Expr::Variable(slot) => !is_misplaced(*slot as usize),
        Expr::Call(Function::String | Function::Data, arguments) => matches!(arguments[..], [Expr::Variable(_)]),
        Expr::Sequence(items) => items.iter().all(|item| is_safe(item, is_misplaced)),
        Expr::Element(element) => {
            let is_variable = |part: &Part| matches!(part, Part::Expr(Expr::Variable(_)));
            let mut values = element.attributes.iter().flat_map(|(_, parts)| parts);
            let leading = element.attributes.is_empty() && element.content.first().is_some_and(is_variable);
            matches!(element.name, NodeName::Constant(_))
                && values.all(|part| is_variable(part) || is_safe_part(part, is_misplaced))
                && element.content[usize::from(leading)..].iter().all(|part| is_safe_part(part, is_misplaced))
        }
        _ => false,
    }
}
