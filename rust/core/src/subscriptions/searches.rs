//! What a subscription looks for with `sx:search`, for showing where a document has it.

use super::register::{Language, SubscriptionSpec};
use sardonyx_query::ir::cells::{Constant, Expr, Function};
use sardonyx_query::ir::symbols::Symbols;
use sardonyx_query::syntax::xpath::parser::{self, Parser, QueryLimits};
use sardonyx_query::syntax::xquery::ast as tree;
use sardonyx_query::syntax::xscl::ast::Select;
use sardonyx_query::syntax::{xquery, xscl};

/// The search of each call of `sx:search` in a subscription; none if the subscription would be refused.
pub fn searches(given: &SubscriptionSpec<'_>) -> Vec<String> {
    let (mut found, limits) = (Vec::new(), QueryLimits::STORED);
    let filter =
        parser::StaticContext { namespaces: given.namespaces, ignore_namespaces: given.ignore_namespaces, limits };
    let context = xquery::parser::StaticContext { namespaces: &given.bindings(), limits };
    match given.language {
        Language::XPath => in_filter(given.query, &filter, &mut found),
        Language::XPath3 => {
            xquery::filter::module(given.query, &filter).iter().for_each(|module| in_tree(&module.body, &mut found));
        }
        Language::XQuery => {
            xquery::parser::parse(given.query, &context).iter().for_each(|module| in_tree(&module.body, &mut found));
        }
        Language::Xscl => {
            let Ok(query) = xscl::parser::parse(given.query, &context) else { return found };
            let blocks = query.blocks.iter().map(sardonyx_join::filter_of);
            let conditions = query.operators.iter().filter_map(|operator| operator.condition.as_ref());
            let pieces = conditions.flat_map(|condition| {
                condition.references.iter().map(|reference| &reference.path).chain([&condition.expression])
            });
            for text in blocks.chain(pieces.map(ToString::to_string)) {
                in_filter(&text, &filter, &mut found);
            }
            if let Select::Construct { module, .. } = &query.select {
                in_tree(&module.body, &mut found);
            }
        }
    }
    found
}

fn in_filter(text: &str, context: &parser::StaticContext<'_>, found: &mut Vec<String>) {
    let mut parser = Parser::for_joins();
    let Ok(parsed) = parser.parse(text, context, &mut Symbols::default()) else { return };
    let query = parsed.query();
    for id in 0..=query.root {
        if let Some(Expr::Call(Function::Search, arguments) | Expr::Apply(Function::Search, arguments)) =
            query.as_expr(id)
            && let Some(Expr::StringConstant(slot)) = query.list(arguments).nth(1).map(|id| query.expr(id))
            && let Constant::String(search) = &parsed.constants()[slot as usize]
        {
            found.push(search.to_string());
        }
    }
}

fn in_tree(expr: &tree::Expr, found: &mut Vec<String>) {
    expr.operands_ref().into_iter().for_each(|(operand, _)| in_tree(operand, found));
    if let tree::Expr::Call(Function::Search, arguments) = expr
        && let [_, tree::Expr::Literal(tree::Literal::String(search))] = &arguments[..]
    {
        found.push(search.to_string());
    }
}
