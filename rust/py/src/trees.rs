//! `Parser` and `Tree`: one parse of a document, which Python keeps with the payload.

use crate::arrow::{Chunks, Row, rows};
use crate::errors::{brief_work, work};
use crate::settings::{AllLimits, Payload};
use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;
use pyo3::types::PyMapping;
use sardonyx_document::{self as core, Limits, Parsed};
use std::sync::Arc;

/// A shorter document is parsed in less time than it takes to get the GIL back from another thread.
const BRIEF_BYTES: usize = 32 << 10;

/// What parsing a document gave.
#[pyclass(frozen, module = "sardonyx._core")]
#[derive(Debug)]
pub(crate) struct Tree(pub(crate) Arc<Parsed>);

/// For each document of a batch its tree, if it has one.
pub(crate) type Trees = Vec<Option<Py<Tree>>>;

/// Makes trees that serve under given limits, and under the default ones, with which profiles read.
#[pyclass(frozen, module = "sardonyx._core")]
#[derive(Debug)]
pub(crate) struct Parser {
    limits: Limits,
}

#[pymethods]
impl Parser {
    #[new]
    fn new(limits: Option<&Bound<'_, PyMapping>>) -> PyResult<Parser> {
        let of_profiles = Limits { json_documents: true, ..Limits::default() };
        Ok(Parser { limits: AllLimits::read(limits)?.document.strictest(&of_profiles) })
    }

    fn parse(&self, py: Python<'_>, payload: Payload) -> PyResult<Option<Tree>> {
        let parse = || Ok(Parsed::new(payload.content(), &self.limits));
        let parsed = if payload.len() < BRIEF_BYTES { brief_work(py, parse) } else { work(py, parse) }?;
        Ok(parsed.map(|parsed| Tree(Arc::new(parsed))))
    }

    fn parse_batch(&self, py: Python<'_>, payloads: Chunks) -> PyResult<Vec<Option<Tree>>> {
        let parse = |row: &Row<'_>| match row {
            Row::Present(input) => Parsed::new(input.content, &self.limits).map(|parsed| Tree(Arc::new(parsed))),
            Row::Missing | Row::NotUtf8(_) => None,
        };
        work(py, || Ok(rows(&payloads.0, &[])?.iter().map(parse).collect()))
    }
}

/// Gives each document of a batch its tree.
pub(crate) fn assign<'a>(trees: Option<&'a Trees>, rows: &mut [Row<'a>]) -> PyResult<()> {
    let Some(trees) = trees else { return Ok(()) };
    if trees.len() != rows.len() {
        return Err(PyValueError::new_err(format!("{} payloads and {} trees", rows.len(), trees.len())));
    }
    for (row, tree) in rows.iter_mut().zip(trees) {
        if let (Row::Present(input), Some(tree)) = (row, tree) {
            input.parsed = Some(&tree.get().0);
        }
    }
    Ok(())
}

/// How many documents this process has parsed.
#[pyfunction]
pub(crate) fn parse_count() -> u64 {
    core::parse_count()
}

/// What all trees of this process take.
#[pyfunction]
pub(crate) fn tree_bytes() -> usize {
    Parsed::kept_bytes()
}
