//! `Entities`: the declarations of a DTD, added to the documents that use them.

use crate::errors::{arrow_error, work};
use arrow_array::builder::BinaryBuilder;
use arrow_array::{Array, BinaryArray, make_array};
use arrow_data::ArrayData;
use arrow_pyarrow::PyArrowType;
use arrow_schema::ArrowError;
use pyo3::exceptions::PyTypeError;
use pyo3::prelude::*;

/// The internal general entities of a DTD.
#[pyclass(frozen, module = "sardonyx._core")]
#[derive(Debug)]
pub(crate) struct Entities(sardonyx_document::Entities);

#[pymethods]
impl Entities {
    #[new]
    fn new(texts: Vec<(String, String)>) -> Entities {
        Entities(texts.into_iter().collect())
    }

    fn declare(&self, py: Python<'_>, payload: &[u8]) -> PyResult<Option<Vec<u8>>> {
        work(py, || Ok(self.0.declare(payload)))
    }

    fn declare_each(&self, py: Python<'_>, records: PyArrowType<ArrayData>) -> PyResult<PyArrowType<ArrayData>> {
        let records = make_array(records.0);
        let records: &BinaryArray =
            records.as_any().downcast_ref().ok_or_else(|| PyTypeError::new_err("records must be a binary array"))?;
        work(py, || {
            let mut all = BinaryBuilder::with_capacity(records.len(), records.value_data().len() / 4 * 5);
            for record in records {
                let declared = record.and_then(|record| self.0.declare(record));
                let bytes = all.values_slice().len() + declared.as_deref().or(record).map_or(0, <[u8]>::len);
                i32::try_from(bytes).map_err(|_| arrow_error(ArrowError::OffsetOverflowError(bytes)))?;
                all.append_option(declared.as_deref().or(record));
            }
            Ok(PyArrowType(all.finish().into_data()))
        })
    }
}
