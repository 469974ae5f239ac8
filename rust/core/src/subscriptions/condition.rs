//! What other sites have to know of a subscription: a filter that every document satisfies which it has something for, and
//! what it needs of a document.

use super::register::{Given, Language, Refusal, said};
use crate::join;
use crate::projection;
use crate::transform;
use crate::xpath::ast::{Constant, Query};
use crate::xpath::parser::{self, Parser, QueryLimits};
use crate::xpath::symbols::Symbols;
use crate::xpath::{alternatives, display};
use crate::xquery;
use crate::xscl;
use std::panic::{AssertUnwindSafe, catch_unwind};

/// A filter as text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Condition {
    /// The query.
    pub query: String,
    /// Its prefixes, each with the URIs that it stands for.
    pub namespaces: Vec<(String, Vec<String>)>,
}

/// Which documents a subscription wants, and what of them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Wanted {
    /// Who has something for a document satisfies this; `None` if that may be any document.
    pub condition: Option<Condition>,
    /// What it needs of a document, as lines of [`projection`]; `None` if that is everything.
    pub needs: Option<Vec<String>>,
}

/// What a subscription wants.
///
/// # Errors
/// If it would be refused by itself.
pub fn wanted(given: &Given<'_>, limits: QueryLimits) -> Result<Wanted, Refusal> {
    let outcome = catch_unwind(AssertUnwindSafe(|| match given.language {
        Language::XPath | Language::XPath3 => filter(given, limits),
        Language::XQuery => transformation(given, limits),
        Language::Xscl => join(given, limits),
    }));
    outcome.unwrap_or_else(|panic| Err(Refusal::Internal(said(&*panic))))
}

/// The condition, if it can be read again; what is longer than a query may be stands for any document.
fn read_again(condition: Condition, limits: QueryLimits) -> Option<Condition> {
    let bound = condition.namespaces.iter().map(|(prefix, uris)| {
        let uris = uris.iter().map(String::as_str);
        Some((prefix.as_str(), alternatives::namespace(uris).ok()?))
    });
    let bound: Vec<(&str, String)> = bound.collect::<Option<_>>()?;
    let namespaces: Vec<(&str, &str)> = bound.iter().map(|(prefix, uri)| (*prefix, uri.as_str())).collect();
    let context = parser::StaticContext { namespaces: &namespaces, ignore_namespaces: false, limits };
    let is_sound = Parser::default().parse(&condition.query, &context, &mut Symbols::default()).is_ok();
    is_sound.then_some(condition)
}

fn any_of(filters: &[String]) -> String {
    match filters {
        [] => "false()".to_owned(),
        [only] => only.clone(),
        several => several.iter().map(|filter| format!("({filter})")).collect::<Vec<_>>().join(" or "),
    }
}

fn given_namespaces(given: &Given<'_>) -> Vec<(String, Vec<String>)> {
    given.namespaces.iter().map(|(prefix, uri)| ((*prefix).to_owned(), alternatives::uris(uri))).collect()
}

fn filter(given: &Given<'_>, limits: QueryLimits) -> Result<Wanted, Refusal> {
    let context =
        parser::StaticContext { namespaces: given.namespaces, ignore_namespaces: given.ignore_namespaces, limits };
    Parser::default().parse(given.query, &context, &mut Symbols::default())?;
    let condition = Condition { query: given.query.to_owned(), namespaces: given_namespaces(given) };
    Ok(Wanted { condition: Some(condition), needs: None })
}

fn transformation(given: &Given<'_>, limits: QueryLimits) -> Result<Wanted, Refusal> {
    let module =
        xquery::parser::parse(given.query, &xquery::parser::StaticContext { namespaces: given.namespaces, limits })?;
    let mut symbols = Symbols::default();
    let filters = if given.notify_empty { None } else { transform::filters_of(&module, &mut symbols) };
    let wanted = Wanted { condition: None, needs: projection::needs(&module) };
    let Some(filters) = filters else { return Ok(wanted) };
    // The query may bind prefixes itself, so each namespace gets one of its own.
    let expressions: Vec<(Query<'_>, &[Constant])> =
        filters.iter().map(|filter| (filter.query(), &filter.constants[..])).collect();
    let Some((texts, uris)) = display::texts(&expressions, &symbols) else { return Ok(wanted) };
    let query = any_of(&texts);
    let prefixes = (1..).map(|number| format!("n{number}"));
    let namespaces = prefixes.zip(uris.iter().map(|uri| alternatives::uris(uri))).collect();
    Ok(Wanted { condition: read_again(Condition { query, namespaces }, limits), ..wanted })
}

fn join(given: &Given<'_>, limits: QueryLimits) -> Result<Wanted, Refusal> {
    let query =
        xscl::parser::parse(given.query, &xquery::parser::StaticContext { namespaces: given.namespaces, limits })?;
    let filters: Vec<String> = query.blocks.iter().map(join::filter_of).collect();
    let condition = Condition { query: any_of(&filters), namespaces: given_namespaces(given) };
    // The name of a notification has the places of nodes in their documents.
    Ok(Wanted { condition: read_again(condition, limits), needs: None })
}
