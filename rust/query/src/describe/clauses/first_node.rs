//! A test of text that fails because it reads only the first of several nodes.

use super::Explanation;
use super::hints::VALUES_COMPARED;
use crate::eval::{NodeRef, Value};
use crate::ir::cells::{Expr, ExprId, Function, Type};
use crate::library::text::{lower_case, upper_case};
use crate::library::{Meter, regex};
use crate::lint::suggestions::of_some;

impl Explanation<'_, '_, '_> {
    /// What to write for a call such as `contains(category, 'Sport')` that a later node would satisfy.
    pub(super) fn first_node_hint(&mut self, call: ExprId, contexts: &[NodeRef]) -> Option<String> {
        let (query, printer) = (self.query, self.printer);
        let (Expr::Call(function, list) | Expr::Apply(function, list)) = query.expr(call) else { return None };
        let literals: Vec<&str> = query.list(list).skip(1).map(|id| printer.string(id)).collect::<Option<_>>()?;
        // The functions between the test and its nodes, from the outside.
        let (mut nodes, mut around) = (query.list(list).next()?, Vec::new());
        while let Expr::Call(inner, list) | Expr::Apply(inner, list) = query.expr(nodes) {
            around.push(inner);
            nodes = query.list(list).next()?;
        }
        if query.facts(nodes).kind() != Type::NodeSet {
            return None;
        }
        let mut left = VALUES_COMPARED;
        for &context in contexts.iter().take(VALUES_COMPARED) {
            let value =
                self.run(|evaluator, query, constants| evaluator.evaluate_expr(query, nodes, constants, context, 1, 1));
            let Value::Nodes(found) = value.ok()? else { return None };
            for node in found.iter().skip(1) {
                left = left.checked_sub(1)?;
                let text = self.evaluator.string_value(*node);
                self.left = self.left.checked_sub(text.len() as u64 * (1 + around.len() as u64))?;
                let text = around.iter().rev().try_fold(text.to_owned(), |text, inner| converted(*inner, text))?;
                let mut meter = Meter::new(self.left / VALUES_COMPARED as u64);
                if passes(function, &text, &literals, &mut meter)? {
                    let rest: String = query.list(list).skip(1).map(|id| format!(", {}", printer.text(id))).collect();
                    let written = of_some(printer, nodes, |node| {
                        let call = |text, inner: &Function| format!("{}({text})", inner.name());
                        format!("{}({}{rest})", function.name(), around.iter().rev().fold(node.to_owned(), call))
                    });
                    let (name, count, nodes) = (function.name(), found.len(), printer.text(nodes));
                    let reads = if query.is_xpath3() { "takes only one" } else { "reads only the first" };
                    let hint = format!("{name}() {reads} of the {count} nodes of `{nodes}`: write `{written}`");
                    return self.noted(Some(hint));
                }
            }
        }
        None
    }
}

/// What a function of one text gives; `None` for other functions.
fn converted(function: Function, text: String) -> Option<String> {
    Some(match function {
        Function::String => text,
        Function::LowerCase => lower_case(&text),
        Function::UpperCase => upper_case(&text),
        Function::NormalizeSpace => text.split_ascii_whitespace().collect::<Vec<_>>().join(" "),
        _ => return None,
    })
}

/// Whether a text passes a test that takes one text; `None` for other functions.
fn passes(function: Function, text: &str, literals: &[&str], meter: &mut Meter) -> Option<bool> {
    let sought = *literals.first()?;
    match function {
        Function::Contains => Some(text.contains(sought)),
        Function::StartsWith => Some(text.starts_with(sought)),
        Function::EndsWith => Some(text.ends_with(sought)),
        Function::Matches => regex::matches(text, sought, literals.get(1).unwrap_or(&""), meter).ok(),
        _ => None,
    }
}
