//! What other sites have to know of a subscription: its routing filter, and the parts of a document that it needs.
//!
//! A routing filter may give false positives, but no false negatives.

use super::register::{Language, Refusal, SubscriptionSpec, panic_message};
use super::searches::searches;
use sardonyx_index::{Compiled, Compiler, Dialect};
use sardonyx_query::ir::cells::{Constant, ExprId, Query, QueryBuilder};
use sardonyx_query::ir::symbols::Symbols;
use sardonyx_query::ir::{alternatives, display};
use sardonyx_query::library::search::upgrade;
use sardonyx_query::rewrite::weaken::{self, Target, weaken};
use sardonyx_query::syntax::xpath::lexer::without_message;
use sardonyx_query::syntax::xpath::parser::{self, Parser, QueryLimits};
use sardonyx_query::syntax::xquery;
use sardonyx_query::syntax::xquery::ast::{Expr, Function};
use sardonyx_query::syntax::xscl;
use sardonyx_transform::projection;
use sardonyx_transform::restructuring::{self, Split, split};
use std::panic::{AssertUnwindSafe, catch_unwind};

/// A filter as text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RoutingFilter {
    /// The query.
    pub query: String,
    /// Its language.
    pub language: Language,
    /// Its prefixes, each with the URIs that it stands for.
    pub namespaces: Vec<(String, Vec<String>)>,
    /// Whether it compares local names only.
    pub ignore_namespaces: bool,
}

/// Which documents a subscription wants, and what of them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Interest {
    /// Who has something for a document satisfies this, which is XPath 1.0; `None` if that may be any document.
    pub condition: Option<RoutingFilter>,
    /// The same in any language of filters, where that may take fewer documents. Neither reads the current time.
    pub sharper: Option<RoutingFilter>,
    /// What it needs of a document, as lines of [`projection`]; `None` if that is everything.
    pub needs: Option<Vec<String>>,
    /// Its steps that other sites may run, if it has `needs`.
    pub split: Option<Split>,
}

impl Interest {
    fn of(condition: Option<RoutingFilter>, sharper: Option<RoutingFilter>) -> Interest {
        let sharper = sharper.filter(|sharper| Some(sharper) != condition.as_ref());
        Interest { sharper, condition, ..Interest::default() }
    }
}

/// What a subscription wants.
///
/// # Errors
/// If it would be refused by itself.
pub fn interest_of(given: &SubscriptionSpec<'_>, limits: QueryLimits) -> Result<Interest, Refusal> {
    // Admitting subscriptions is the job of registration.
    let limits = QueryLimits { is_stored: true, ..limits };
    let outcome = catch_unwind(AssertUnwindSafe(|| match given.language {
        Language::XPath | Language::XPath3 => filter(given, limits),
        Language::XQuery => transformation(given, limits),
        Language::Xscl => join(given, limits),
    }));
    outcome.unwrap_or_else(|panic| Err(Refusal::Internal(panic_message(&*panic))))
}

/// The lines of a [`projection`] on which a transformation answers only if it does on the whole document.
///
/// `None` if only the whole document decides, or if the query is refused.
pub fn deciding_needs(given: &SubscriptionSpec<'_>, limits: QueryLimits) -> Option<Vec<String>> {
    let context = xquery::parser::StaticContext { namespaces: &given.bindings(), limits };
    restructuring::deciding_needs(given.query, &context, given.notify_empty)
}

fn any_of(filters: &[String]) -> String {
    match filters {
        [] => "false()".to_owned(),
        [only] => only.clone(),
        several => several.iter().map(|filter| format!("({filter})")).collect::<Vec<_>>().join(" or "),
    }
}

fn given_namespaces(given: &SubscriptionSpec<'_>) -> Vec<(String, Vec<String>)> {
    given.namespaces.iter().map(|(prefix, uri)| ((*prefix).to_owned(), alternatives::uris(uri))).collect()
}

fn filter(given: &SubscriptionSpec<'_>, limits: QueryLimits) -> Result<Interest, Refusal> {
    let (mut compiler, mut symbols) = (Compiler::default(), Symbols::default());
    let compiled = given.compile(&mut compiler, limits, &mut symbols)?;
    let SubscriptionSpec { language, ignore_namespaces, .. } = *given;
    // A condition is plain XPath 1.0, which has no `$msg`.
    let query = if language == Language::XPath { without_message(given.query) } else { given.query.into() };
    let own =
        RoutingFilter { query: query.into_owned(), language, namespaces: given_namespaces(given), ignore_namespaces };
    let source = compiled.builder.query(compiled.source);
    if language == Language::XPath && weaken::is_core(source) {
        return Ok(Interest { condition: Some(own), ..Interest::default() });
    }
    let weakened =
        |target| written(&[weaken(compiled.query(), compiled.constants(), &symbols, target)?], &symbols, limits);
    let condition = weakened(Target::Core);
    let sharper =
        if weaken::uses_now(source) || has_changed_search(given) { weakened(Target::Extended) } else { Some(own) };
    Ok(Interest::of(condition, sharper))
}

/// Whether a site of the last release would read one of its searches differently.
fn has_changed_search(given: &SubscriptionSpec<'_>) -> bool {
    given.query.contains("search")
        && searches(given).iter().any(|(search, has_option)| upgrade::change(search, *has_option).is_some())
}

fn transformation(given: &SubscriptionSpec<'_>, limits: QueryLimits) -> Result<Interest, Refusal> {
    let mut module =
        xquery::parser::parse(given.query, &xquery::parser::StaticContext { namespaces: &given.bindings(), limits })?;
    let searches = given.query.contains("search") && has_search(&mut module.body);
    let mut symbols = Symbols::default();
    let filters = if given.notify_empty { None } else { sardonyx_transform::filters_of(&module, &mut symbols) };
    let needs = projection::needs(&module);
    // A search reads the names of a node's ancestors, which the copies that steps make do not have.
    let split = needs.as_ref().filter(|_| !searches).and_then(|_| split(&module, limits));
    let Some(filters) = filters else { return Ok(Interest { needs, split, ..Interest::default() }) };
    let filters: Vec<QueryBuilder> =
        filters.into_iter().map(|filter| QueryBuilder { cells: filter.cells, constants: filter.constants }).collect();
    let is_core = filters.iter().all(|filter| weaken::is_core(whole(filter)));
    if let Some(condition) = is_core.then(|| written(&filters, &symbols, limits)).flatten() {
        return Ok(Interest { condition: Some(condition), sharper: None, needs, split });
    }
    let mut weakened = |target| {
        let each = filters.iter().map(|filter| {
            let mut builder = filter.clone();
            let compiled = Compiled::new(&mut builder, whole(filter).root, &mut symbols);
            weaken(compiled.query(), compiled.constants(), &symbols, target)
        });
        written(&each.collect::<Option<Vec<_>>>()?, &symbols, limits)
    };
    Ok(Interest { needs, split, ..Interest::of(weakened(Target::Core), weakened(Target::Extended)) })
}

fn has_search(query: &mut Expr) -> bool {
    let mut is_found = false;
    query.visit(&mut |expr| is_found |= matches!(expr, Expr::Call(Function::Search, _)));
    is_found
}

/// It needs whole documents: the name of a notification has the places of nodes in their documents.
fn join(given: &SubscriptionSpec<'_>, limits: QueryLimits) -> Result<Interest, Refusal> {
    let query =
        xscl::parser::parse(given.query, &xquery::parser::StaticContext { namespaces: &given.bindings(), limits })?;
    let blocks: Vec<String> = query.blocks.iter().map(sardonyx_join::filter_of).collect();
    let text = any_of(&blocks);
    if let Ok(interest) = filter(&SubscriptionSpec { query: &text, language: Language::XPath, ..*given }, limits) {
        return Ok(interest);
    }
    // It has operands in `xpath3`. What is longer than a query may be stands for any document.
    let (mut compiler, mut symbols) = (Compiler::default(), Symbols::default());
    let context =
        parser::StaticContext { namespaces: given.namespaces, ignore_namespaces: given.ignore_namespaces, limits };
    let Ok(compiled) = compiler.compile(&text, Dialect::Block, &context, &mut symbols) else {
        return Ok(Interest::default());
    };
    // An absence also needs the possible partners whose values it cannot read.
    let mut builder = compiled.builder.clone();
    let root = if query.is_absence() { sardonyx_join::relaxed(&mut builder, compiled.source) } else { compiled.source };
    let compiled = Compiled::new(&mut builder, root, &mut symbols);
    let weakened =
        |target| written(&[weaken(compiled.query(), compiled.constants(), &symbols, target)?], &symbols, limits);
    Ok(Interest::of(weakened(Target::Core), weakened(Target::Extended)))
}

/// The filter whose root is the last cell.
fn whole(filter: &QueryBuilder) -> Query<'_> {
    filter.query(filter.cells.len() as ExprId - 1)
}

/// Alternatives as one filter in `xpath`; `None` if that cannot be written, or is larger than a query may be.
fn written(filters: &[QueryBuilder], symbols: &Symbols, limits: QueryLimits) -> Option<RoutingFilter> {
    let expressions: Vec<(Query<'_>, &[Constant])> =
        filters.iter().map(|filter| (whole(filter), &filter.constants[..])).collect();
    // A query may bind prefixes itself, so each namespace gets one of its own.
    let (texts, uris) = display::texts(&expressions, symbols)?;
    // In a binding, a `*` at the end would be read as a wildcard.
    if uris.iter().any(|uri| uri.ends_with('*')) {
        return None;
    }
    let query = any_of(&texts);
    let prefixes: Vec<String> = (1..=uris.len()).map(|number| format!("n{number}")).collect();
    let bound: Vec<(&str, &str)> = prefixes.iter().map(String::as_str).zip(uris.iter().map(String::as_str)).collect();
    let context = parser::StaticContext { namespaces: &bound, ignore_namespaces: false, limits };
    Parser::default().parse(&query, &context, &mut Symbols::default()).ok()?;
    let namespaces = prefixes.into_iter().zip(uris.iter().map(|uri| alternatives::uris(uri))).collect();
    Some(RoutingFilter { query, language: Language::XPath, namespaces, ignore_namespaces: false })
}
