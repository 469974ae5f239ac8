//! What subscriptions ask of a document, taken apart for matchers outside of the core.

use super::register::{Language, Refusal, SubscriptionSpec, panic_message};
use sardonyx_index::pattern::Pattern;
use sardonyx_index::{Compiled, Compiler};
use sardonyx_query::ir::cells::{Constant, ConstantRef, Query, QueryBuilder};
use sardonyx_query::ir::symbols::Symbols;
use sardonyx_query::syntax::xpath::error::XPathErrorKind;
use sardonyx_query::syntax::xpath::parser::{self, Parser, QueryLimits};
use sardonyx_query::syntax::xquery;
use sardonyx_query::syntax::xscl;
use std::panic::{AssertUnwindSafe, catch_unwind};

/// The patterns of a subscription: a document that it has something for satisfies one of them.
#[derive(Debug, Default)]
pub struct Decomposed {
    /// The patterns, each with its constants.
    pub patterns: Vec<(Pattern, Vec<Constant>)>,
    /// The name tests of their paths.
    pub symbols: Symbols,
}

impl Decomposed {
    fn add(&mut self, query: &Query<'_>, constants: &[Constant]) {
        let borrowed: Vec<ConstantRef<'_>> = constants.iter().map(Constant::as_ref).collect();
        self.patterns.push((Pattern::new(query, &borrowed), constants.to_vec()));
    }

    /// Whatever the patterns say is only necessary.
    fn inexact(mut self) -> Decomposed {
        let conjunctions = self.patterns.iter_mut().flat_map(|(pattern, _)| &mut pattern.conjunctions);
        conjunctions.for_each(|conjunction| conjunction.is_exact = false);
        self
    }
}

/// Takes a subscription apart.
///
/// # Errors
/// If it would be refused by itself. (What a join publishes may still lead back to it by others.)
pub fn decompose(given: &SubscriptionSpec<'_>, limits: QueryLimits) -> Result<Decomposed, Refusal> {
    // Admitting subscriptions is the job of registration.
    let limits = QueryLimits { is_stored: true, ..limits };
    let outcome = catch_unwind(AssertUnwindSafe(|| match given.language {
        Language::XPath | Language::XPath3 => filter(given, limits),
        Language::XQuery => transformation(given, limits).map(Decomposed::inexact),
        Language::Xscl => join(given, limits).map(Decomposed::inexact),
    }));
    outcome.unwrap_or_else(|panic| Err(Refusal::Internal(panic_message(&*panic))))
}

fn filter(given: &SubscriptionSpec<'_>, limits: QueryLimits) -> Result<Decomposed, Refusal> {
    let (mut found, mut compiler) = (Decomposed::default(), Compiler::default());
    let compiled = given.compile(&mut compiler, limits, &mut found.symbols)?;
    found.add(&compiled.query(), compiled.constants());
    Ok(found)
}

fn transformation(given: &SubscriptionSpec<'_>, limits: QueryLimits) -> Result<Decomposed, Refusal> {
    let module =
        xquery::parser::parse(given.query, &xquery::parser::StaticContext { namespaces: &given.bindings(), limits })?;
    let mut found = Decomposed::default();
    let filters = if given.notify_empty { None } else { sardonyx_transform::filters_of(&module, &mut found.symbols) };
    match filters {
        Some(filters) => {
            for filter in filters {
                let root = filter.query().root;
                let mut builder = QueryBuilder { cells: filter.cells, constants: filter.constants };
                let compiled = Compiled::new(&mut builder, root, &mut found.symbols);
                found.add(&compiled.query(), compiled.constants());
            }
        }
        None => found.patterns.push((Pattern::unknown(), Vec::new())),
    }
    Ok(found)
}

fn join(given: &SubscriptionSpec<'_>, limits: QueryLimits) -> Result<Decomposed, Refusal> {
    let namespaces = &*given.bindings();
    let query = xscl::parser::parse(given.query, &xquery::parser::StaticContext { namespaces, limits })?;
    let mut found = Decomposed::default();
    let mut parser = Parser::for_joins();
    let context = parser::StaticContext { namespaces, ignore_namespaces: false, limits };
    for block in &query.blocks {
        match parser.parse(&sardonyx_join::filter_of(block), &context, &mut found.symbols).map(|parsed| parsed.root) {
            Ok(root) if parser.languages().is_empty() => {
                let builder = parser.builder();
                found.add(&builder.query(root), &builder.constants);
            }
            Ok(root) => {
                // An absence also needs the possible partners whose values it cannot read.
                let root = if query.is_absence() { sardonyx_join::relaxed(parser.builder(), root) } else { root };
                let compiled = Compiled::new(parser.builder(), root, &mut found.symbols);
                found.add(&compiled.query(), compiled.constants());
            }
            // A block is longer as one expression than its paths are.
            Err(error) if error.kind == XPathErrorKind::Limit => {
                found.patterns.push((Pattern::unknown(), Vec::new()));
            }
            Err(error) => return Err(sardonyx_join::RegisterError::from(error).into()),
        }
    }
    Ok(found)
}
