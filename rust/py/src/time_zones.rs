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

    fn offset_us(&self, local_us: i64, is_date: bool) -> PyResult<i64> {
        self.0.offset_of(local_us, is_date).map_err(|error| PyValueError::new_err(error.to_string()))
    }
}
