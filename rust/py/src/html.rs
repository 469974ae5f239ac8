//! HTML, as `sx:search` reads it.

use crate::errors::work;
use pyo3::prelude::*;
use pyo3::types::{PyDict, PyString};
use sardonyx_query::library::search::html::{self, Display};

/// The text that a browser would show.
#[pyfunction]
#[pyo3(signature = (text, *, line_breaks=false, links=false))]
pub(crate) fn displayed_text(
    py: Python<'_>,
    text: &Bound<'_, PyString>,
    line_breaks: bool,
    links: bool,
) -> PyResult<String> {
    let text = text.to_string_lossy();
    work(py, || Ok(html::displayed_text(&text, Display { line_breaks, links })))
}

/// Whether a text is probably HTML.
#[pyfunction]
#[pyo3(signature = (text, *, is_expected))]
pub(crate) fn has_markup(py: Python<'_>, text: &Bound<'_, PyString>, is_expected: bool) -> PyResult<bool> {
    let text = text.to_string_lossy();
    work(py, || Ok(html::has_markup(&text, is_expected)))
}

/// The start tags of some elements in a page, each with its attributes.
#[pyfunction]
pub(crate) fn start_tags<'py>(
    py: Python<'py>,
    page: &Bound<'py, PyString>,
    names: Vec<String>,
) -> PyResult<Vec<(String, Bound<'py, PyDict>)>> {
    let page = page.to_string_lossy();
    let found = work(py, || Ok(html::start_tags(&page, &names)))?;
    found.into_iter().map(|(name, tag)| Ok((name.to_ascii_lowercase(), attributes(py, tag)?))).collect()
}

/// The attributes in a start tag.
#[pyfunction]
pub(crate) fn tag_attributes<'py>(py: Python<'py>, tag: &Bound<'py, PyString>) -> PyResult<Bound<'py, PyDict>> {
    attributes(py, &tag.to_string_lossy())
}

/// Of two attributes with one name, a browser takes the first.
fn attributes<'py>(py: Python<'py>, tag: &str) -> PyResult<Bound<'py, PyDict>> {
    let dict = PyDict::new(py);
    for (name, value) in html::attributes(tag) {
        if !dict.contains(&name)? {
            dict.set_item(name, value)?;
        }
    }
    Ok(dict)
}
