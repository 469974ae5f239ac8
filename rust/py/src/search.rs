//! What `sx:search` reads, sees and finds, for showing it.

use crate::arrow::Batches;
use crate::errors::work;
use crate::gil::released;
use crate::registration::{Columns, given};
use pyo3::IntoPyObjectExt;
use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;
use sardonyx_core::subscriptions;
use sardonyx_query::library::Meter;
use sardonyx_query::library::search::{self, LocatedText, Parsed, Passage, Search, upgrade};
use sardonyx_query::lint::searches::habit;

/// The search of each `sx:search` call in a table of subscriptions, and whether the call has a third argument.
#[pyfunction]
pub(crate) fn searches(py: Python<'_>, table: Batches) -> PyResult<Vec<(String, bool)>> {
    work(py, || {
        let columns = table.0.iter().map(Columns::new).collect::<PyResult<Vec<_>>>()?;
        let mut found = Vec::new();
        given(&columns, |given, _| found.extend(given.iter().flat_map(subscriptions::searches)));
        Ok(found)
    })
}

/// How a search that a release up to 0.7.0 has stored has changed its meaning.
#[pyfunction]
pub(crate) fn search_change(search: &str, has_option: bool) -> Option<String> {
    upgrade::change(search, has_option)
}

/// How a search follows the habits of other search boxes, and the search that was probably meant.
#[pyfunction]
pub(crate) fn search_habit(search: &str) -> Option<(&'static str, String)> {
    habit(search, &Search::parse(search).ok()?)
}

/// An unambiguous search, as a tree whose leaves are searches in one field, and whether it only excludes.
#[pyfunction]
pub(crate) fn search_by_field(py: Python<'_>, search: &str, fields: Vec<String>) -> PyResult<(Py<PyAny>, bool)> {
    match search::parse(search, &Vec::from_iter(fields.iter().map(String::as_str))) {
        Ok(Parsed { doubt: Some(cause), .. }) | Err(cause) => Err(PyValueError::new_err(cause)),
        Ok(Parsed { search, .. }) => {
            let only_excludes = search.only_excludes();
            Ok((by_field(py, search)?, only_excludes))
        }
    }
}

/// The field that all terms of a search have, if they agree.
fn only_field(search: &Search<'_>) -> Option<Option<usize>> {
    let terms = search.terms();
    let field = terms.first()?.0.field;
    terms.iter().all(|(term, _)| term.field == field).then_some(field)
}

fn by_field<'s>(py: Python<'_>, search: Search<'s>) -> PyResult<Py<PyAny>> {
    let (operator, parts, joined): (_, _, fn(Vec<Search<'s>>) -> Search<'s>) = match (only_field(&search), search) {
        (None, Search::Not(part)) => ("not", vec![*part], Search::All),
        (None, Search::All(parts)) => ("and", parts, Search::All),
        (None, Search::Any(parts)) => ("or", parts, Search::Any),
        (field, leaf) => {
            // This spelling may have more parentheses than the visitor's.
            let written = leaf.to_string();
            Search::parse(&written).map_err(PyValueError::new_err)?;
            return ("search", (field.flatten(), written)).into_py_any(py);
        }
    };
    // The operands in one field become one search.
    let mut groups: Vec<(Option<Option<usize>>, Vec<Search<'s>>)> = Vec::new();
    for part in parts {
        let field = only_field(&part);
        match groups.iter_mut().find(|(own, _)| own.is_some() && *own == field) {
            Some((_, group)) => group.push(part),
            None => groups.push((field, vec![part])),
        }
    }
    let operands =
        groups.into_iter().map(|(_, mut group)| if group.len() == 1 { group.remove(0) } else { joined(group) });
    (operator, operands.map(|operand| by_field(py, operand)).collect::<PyResult<Vec<_>>>()?).into_py_any(py)
}

/// What a reader sees of a text that may be HTML.
#[pyfunction]
pub(crate) fn visible_text(py: Python<'_>, text: &str) -> String {
    released(py, || search::visible_text(text))
}

/// The passage of a hit for some characters of a plain text.
#[pyfunction]
pub(crate) fn search_passage(text: &str, start: usize, end: usize) -> String {
    let [start, end] =
        [start, end.max(start)].map(|at| text.char_indices().nth(at).map_or(text.len(), |(byte, _)| byte));
    Passage::of(text, start..end, Passage::AROUND).text
}

/// The characters of a plain text that are wanted terms of a search.
#[pyfunction]
pub(crate) fn search_spans(py: Python<'_>, text: &str, search: &str) -> PyResult<Vec<(usize, usize)>> {
    let search = Search::parse(search).map_err(PyValueError::new_err)?;
    Ok(released(py, || {
        let mut meter = Meter::new(crate::settings::cost_limit_or_default(None));
        let spans = LocatedText::of_plain(text).wanted_spans(&search, &mut meter).unwrap_or_default();
        let (mut bytes, mut characters) = (0, 0);
        let mut counted = |at: usize| {
            characters += text[std::mem::replace(&mut bytes, at)..at].chars().count();
            characters
        };
        spans.into_iter().map(|span| (counted(span.start), counted(span.end))).collect()
    }))
}
