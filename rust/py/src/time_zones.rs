//! Time zones, whose rules Python finds.

use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;
use sardonyx_document::timestamps;

/// See `_core.pyi`.
#[pyclass(frozen, eq, from_py_object, module = "sardonyx._core")]
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct TimeZone(pub(crate) timestamps::TimeZone);

#[pymethods]
impl TimeZone {
    #[staticmethod]
    fn fixed(seconds: i32) -> PyResult<TimeZone> {
        timestamps::TimeZone::fixed(seconds).map(TimeZone).map_err(PyValueError::new_err)
    }

    #[staticmethod]
    fn from_tzif(content: &[u8]) -> PyResult<TimeZone> {
        timestamps::TimeZone::from_tzif(content).map(TimeZone).map_err(PyValueError::new_err)
    }
}
