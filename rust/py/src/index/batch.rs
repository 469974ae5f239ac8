//! A batch of documents on its way from Python to the matchers.

use crate::arrivals::{self, Arrivals};
use crate::arrow::{Chunks, Row, rows, strings};
use crate::errors::Failed;
use crate::trees::{self, Trees};
use arrow_array::{Array, ArrayRef};
use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;

/// Documents as Python gives them.
pub(super) struct Batch {
    payloads: Vec<ArrayRef>,
    streams: Option<Vec<ArrayRef>>,
    arrivals: Option<Arrivals>,
    trees: Option<Trees>,
}

impl Batch {
    pub(super) fn new(
        payloads: Chunks,
        streams: Option<Chunks>,
        arrivals: Option<Arrivals>,
        trees: Option<Trees>,
    ) -> Batch {
        Batch { payloads: payloads.0, streams: streams.map(|streams| streams.0), arrivals, trees }
    }

    /// Does something with the documents.
    pub(super) fn read<T>(&self, take: impl FnOnce(&[Row<'_>]) -> Result<T, Failed>) -> Result<T, Failed> {
        let count: usize = self.payloads.iter().map(|chunk| chunk.len()).sum();
        if u32::try_from(count).is_err() {
            let message = format!("{count} documents in one batch; at most 4294967295 fit");
            return Err(PyValueError::new_err(message).into());
        }
        let texts = self.streams.iter().flatten().map(|chunk| strings(chunk, "streams"));
        let texts = texts.collect::<PyResult<Vec<_>>>()?;
        let names: Vec<Option<&str>> = texts.iter().flat_map(|chunk| chunk.iter()).collect();
        if self.streams.is_some() && names.len() != count {
            let message = format!("{count} payloads and {} streams", names.len());
            return Err(PyValueError::new_err(message).into());
        }
        let mut rows = rows(&self.payloads, &names)?;
        arrivals::assign(self.arrivals.as_ref(), &mut rows)?;
        trees::assign(self.trees.as_ref(), &mut rows)?;
        take(&rows)
    }
}
