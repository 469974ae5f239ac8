//! What `sx:search` sees and finds, for showing it.

use crate::arrow::Batches;
use crate::errors::work;
use crate::gil::released;
use crate::registration::{Columns, given};
use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;
use sardonyx_core::subscriptions;
use sardonyx_query::library::search::{self, PREFIXES, Reading, Search};
use sardonyx_query::lint::searches::habit;

/// The searches of the `sx:search` calls in a table of subscriptions, each as it would be written with prefixes.
#[pyfunction]
pub(crate) fn searches(py: Python<'_>, table: Batches) -> PyResult<Vec<String>> {
    work(py, || {
        let columns = table.0.iter().map(Columns::new).collect::<PyResult<Vec<_>>>()?;
        let mut found = Vec::new();
        given(&columns, |given, _| found.extend(given.iter().flat_map(subscriptions::searches)));
        Ok(found)
    })
}

/// How a search follows the habits of other search boxes, and the search that was probably meant.
#[pyfunction]
pub(crate) fn search_habit(search: &str) -> Option<(&'static str, String)> {
    habit(search, &Search::parse(search).ok()?)
}

/// What a reader sees of a text that may be HTML.
#[pyfunction]
pub(crate) fn visible_text(py: Python<'_>, text: &str) -> String {
    released(py, || search::visible_text(text))
}

/// The characters of a visible text that are wanted terms of a search with prefixes, or else without the option.
#[pyfunction]
pub(crate) fn search_spans(py: Python<'_>, text: &str, search: &str) -> PyResult<Vec<(usize, usize)>> {
    let strict = Search::parse_with(search, PREFIXES).map_err(PyValueError::new_err)?;
    Ok(released(py, || {
        let mut spans = strict.spans(text);
        // The subscription may lack the option, and then finds more in scripts without spaces.
        if spans.is_empty() && strict.terms().iter().any(|term| term.reading == Reading::Strict) {
            spans = Search::parse(search).map(|loose| loose.spans(text)).unwrap_or_default();
        }
        let (mut bytes, mut characters) = (0, 0);
        let mut counted = |at: usize| {
            characters += text[std::mem::replace(&mut bytes, at)..at].chars().count();
            characters
        };
        spans.into_iter().map(|span| (counted(span.start), counted(span.end))).collect()
    }))
}
