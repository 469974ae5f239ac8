//! What Python needs to know of the text of one query, and rewrites of it. Python itself reads no query.
//!
//! Drafts come here before anything has checked them, so a lone surrogate is read as U+FFFD.

use crate::document::{borrow, namespaces};
use crate::errors::{Failed, brief_work, work};
use crate::settings::AllLimits;
use pyo3::prelude::*;
use pyo3::types::{PyDict, PyMapping, PyString};
use sardonyx_query::describe::{clause_outline::clause_outline as outline_of, summary::summary};
use sardonyx_query::ir::display::query_text;
use sardonyx_query::ir::symbols::Symbols;
use sardonyx_query::rewrite::{conditions, libxml2, lookups};
use sardonyx_query::syntax::token_tree::Dialect;
use sardonyx_query::syntax::xpath::parser::{Parser, StaticContext};
use std::collections::BTreeMap;

/// Parses a filter.
#[pyfunction]
#[pyo3(signature = (query, namespaces=None, ignore_namespaces=false, limits=None))]
pub(crate) fn check(
    py: Python<'_>,
    query: &str,
    namespaces: Option<&Bound<'_, PyMapping>>,
    ignore_namespaces: bool,
    limits: Option<&Bound<'_, PyMapping>>,
) -> PyResult<String> {
    let pairs = self::namespaces(namespaces)?;
    let limits = AllLimits::read(limits)?.query;
    work(py, || {
        let pairs = borrow(&pairs);
        let mut symbols = Symbols::default();
        let mut parser = Parser::default();
        let parsed =
            parser.parse(query, &StaticContext { namespaces: &pairs, ignore_namespaces, limits }, &mut symbols)?;
        let constants: Vec<_> = parsed.constants().iter().map(|constant| constant.as_ref()).collect();
        Ok(query_text(parsed.query(), &constants, &symbols, Some(&pairs)))
    })
}

/// What a query mentions.
#[pyfunction]
#[pyo3(signature = (query, language=None))]
pub(crate) fn query_summary<'py>(
    py: Python<'py>,
    query: &Bound<'py, PyString>,
    language: Option<&str>,
) -> PyResult<Bound<'py, PyDict>> {
    let dialect = match language {
        Some("xquery") => Dialect::XQuery,
        Some("xscl") => Dialect::Xscl,
        _ => Dialect::XPath,
    };
    let query = query.to_string_lossy();
    let found = work(py, || Ok(summary(&query, dialect)))?;
    let dict = PyDict::new(py);
    dict.set_item("strings", found.strings)?;
    dict.set_item("searched", found.searched)?;
    dict.set_item("functions", found.functions)?;
    dict.set_item("later_functions", found.later_functions)?;
    dict.set_item("names", found.names)?;
    dict.set_item("alternatives", found.alternatives)?;
    dict.set_item("child_steps", found.child_steps)?;
    dict.set_item("is_literal", found.is_literal)?;
    dict.set_item("is_constant", found.is_constant)?;
    dict.set_item("has_join_operator", found.has_join_operator)?;
    Ok(dict)
}

/// The form of a clause of an explanation.
#[pyfunction]
#[pyo3(signature = (clause, context=""))]
pub(crate) fn clause_outline<'py>(
    py: Python<'py>,
    clause: &Bound<'py, PyString>,
    context: &str,
) -> PyResult<Bound<'py, PyDict>> {
    let clause = clause.to_string_lossy();
    let found = brief_work(py, || Ok(outline_of(&clause, context)))?;
    let dict = PyDict::new(py);
    dict.set_item("text", found.text)?;
    dict.set_item("is_predicate", found.is_predicate)?;
    dict.set_item("is_conjunctive", found.is_conjunctive)?;
    dict.set_item("nodes", found.nodes)?;
    dict.set_item("comparison", found.comparison)?;
    Ok(dict)
}

/// The draft of a filter with one more condition on an element.
#[pyfunction]
pub(crate) fn with_condition(
    py: Python<'_>,
    query: &Bound<'_, PyString>,
    element: &str,
    condition: &str,
) -> PyResult<String> {
    let query = query.to_string_lossy();
    work(py, || Ok(conditions::with_condition(&query, element, condition)))
}

/// A filter for libxml2, and whether its rounding may change the answer.
#[pyfunction]
#[pyo3(signature = (query, namespaces=None, ignore_namespaces=false))]
pub(crate) fn for_libxml2(
    py: Python<'_>,
    query: &str,
    namespaces: Option<&Bound<'_, PyMapping>>,
    ignore_namespaces: bool,
) -> PyResult<Option<(String, bool)>> {
    let pairs = self::namespaces(namespaces)?;
    let limits = AllLimits::read(None)?.query;
    work(py, || {
        let context = StaticContext { namespaces: &borrow(&pairs), ignore_namespaces, limits };
        Ok(libxml2::standalone(query, &context)?.map(|found| (found.text, found.may_round)))
    })
}

/// The look-ups of a filter, then its enriched form, its necessary condition and its stand-in.
type Translation = (Vec<(String, String, bool)>, String, String, String);

/// A filter with look-ups as three without. It keeps the GIL, since `label` is a function of Python.
#[pyfunction]
pub(crate) fn translate_lookups(
    py: Python<'_>,
    query: &Bound<'_, PyString>,
    ignore_namespaces: bool,
    mark: &str,
    label: &Bound<'_, PyAny>,
) -> PyResult<Option<Translation>> {
    let label = |lookup: &str| -> Result<String, Failed> { Ok(label.call1((lookup,))?.extract()?) };
    let found = brief_work(py, || lookups::translate(&query.to_string_lossy(), ignore_namespaces, mark, &label))?;
    Ok(found.map(|found| {
        let uses = found.uses.into_iter().map(|each| (each.lookup, each.local_name, each.is_attribute));
        (uses.collect(), found.enriched, found.necessary, found.stand_in)
    }))
}

/// A text about a translated filter, with the calls that were written.
#[pyfunction]
pub(crate) fn restore_lookups(
    py: Python<'_>,
    text: &str,
    mark: &str,
    names: BTreeMap<String, String>,
) -> PyResult<String> {
    brief_work(py, || Ok(lookups::restore(text, mark, &names)))
}

/// Whether a clause is one that the translation of look-ups added.
#[pyfunction]
pub(crate) fn is_added_for_lookups(py: Python<'_>, clause: &str, mark: &str) -> PyResult<bool> {
    brief_work(py, || Ok(lookups::is_added(clause, mark)))
}
