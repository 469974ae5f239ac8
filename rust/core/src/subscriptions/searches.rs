//! What a subscription looks for with `sx:search`, for showing where a document has it.

use super::register::{Language, SubscriptionSpec};
use foldhash::fast::RandomState;
use hashbrown::HashMap;
use sardonyx_query::ir::cells::{Constant, Expr, ExprId, Function};
use sardonyx_query::ir::symbols::Symbols;
use sardonyx_query::syntax::xpath::parser::{self, Parser, QueryLimits};
use sardonyx_query::syntax::xquery::ast as tree;
use sardonyx_query::syntax::xscl::ast::Select;
use sardonyx_query::syntax::{xquery, xscl};
use sardonyx_transform::DerivedFilter;
use sardonyx_transform::segment::Subscription;
use std::sync::Arc;

/// The search of each call of `sx:search` in a subscription, and whether the call has a third argument; none if the
/// subscription would be refused.
pub fn searches(given: &SubscriptionSpec<'_>) -> Vec<(String, bool)> {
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

/// The search of a call, given the literals behind its first argument.
fn of_call<'t>(mut literals: impl Iterator<Item = &'t str>) -> Option<(String, bool)> {
    Some((literals.next()?.to_owned(), literals.next().is_some_and(|option| !option.is_empty())))
}

/// The filters of one transformation, with their symbols.
type Derived = (Vec<DerivedFilter>, Symbols);

/// The filters of the transformations that have a search, which lead to the hits of their conditions.
#[derive(Debug, Default)]
pub struct DerivedFilters {
    known: HashMap<Arc<str>, Option<Derived>, RandomState>,
}

impl DerivedFilters {
    /// Those of a subscription. All subscriptions must be of one view.
    pub fn of(&mut self, subscription: &Subscription) -> Option<&Derived> {
        let derive = || {
            let namespaces = Vec::from_iter(subscription.namespaces.iter().map(|(prefix, uri)| (&**prefix, &**uri)));
            let context = xquery::parser::StaticContext { namespaces: &namespaces, limits: QueryLimits::STORED };
            let module = xquery::parser::parse(&subscription.query, &context).ok()?;
            let mut symbols = Symbols::default();
            Some((sardonyx_transform::filters_of(&module, &mut symbols)?, symbols))
        };
        subscription
            .query
            .contains("search")
            .then(|| self.known.entry(subscription.id.clone()).or_insert_with(derive))?
            .as_ref()
    }
}

fn in_filter(text: &str, context: &parser::StaticContext<'_>, found: &mut Vec<(String, bool)>) {
    let mut parser = Parser::for_joins();
    let Ok(parsed) = parser.parse(text, context, &mut Symbols::default()) else { return };
    let query = parsed.query();
    let literal = |id: ExprId| match &parsed.constants()[query.cells[id as usize].slot()? as usize] {
        Constant::String(text) => Some(&**text),
        Constant::Number(_) => None,
    };
    for id in 0..=query.root {
        if let Some(Expr::Call(Function::Search, arguments) | Expr::Apply(Function::Search, arguments)) =
            query.as_expr(id)
        {
            found.extend(of_call(query.list(arguments).skip(1).filter_map(literal)));
        }
    }
}

fn in_tree(expr: &tree::Expr, found: &mut Vec<(String, bool)>) {
    expr.operands_ref().into_iter().for_each(|(operand, _)| in_tree(operand, found));
    if let tree::Expr::Call(Function::Search, arguments) = expr {
        found.extend(of_call(arguments.iter().skip(1).filter_map(|argument| match argument {
            tree::Expr::Literal(tree::Literal::String(text)) => Some(&**text),
            _ => None,
        })));
    }
}
