//! When documents arrived: what `current-dateTime()` is for them, in microseconds since 1970.

use crate::arrow::{Chunks, Row, strings};
use arrow_array::cast::AsArray;
use arrow_array::types::Int64Type;
use arrow_array::{Array, Int64Array, make_array};
use arrow_data::ArrayData;
use arrow_pyarrow::PyArrowType;
use pyo3::exceptions::{PyTypeError, PyValueError};
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::{PyBool, PyDateTime, PyDelta, PyInt, PyTzInfo};
use sardonyx_document::timestamps::{self, MOMENTS};
use sardonyx_join::time::parse_instant;
use std::time::{SystemTime, UNIX_EPOCH};

/// The time of this machine.
pub(crate) fn clock() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_micros() as i64)
}

/// An arrival that was given, or else the clock. One beyond the years 1 to 9999 counts as the nearest within them.
pub(crate) fn or_clock(arrival: Option<i64>) -> i64 {
    arrival.map_or_else(clock, |given| given.clamp(*MOMENTS.start(), *MOMENTS.end()))
}

/// Microseconds since 1970 as a `datetime`, in UTC or without a zone.
pub(crate) fn to_datetime(py: Python<'_>, time_us: i64, has_zone: bool) -> PyResult<Bound<'_, PyAny>> {
    static EPOCHS: [PyOnceLock<Py<PyDateTime>>; 2] = [const { PyOnceLock::new() }; 2];
    let epoch = EPOCHS[usize::from(has_zone)].get_or_try_init(py, || {
        let zone = has_zone.then(|| PyTzInfo::utc(py)).transpose()?;
        PyDateTime::new(py, 1970, 1, 1, 0, 0, 0, 0, zone.as_deref()).map(Bound::unbind)
    })?;
    let seconds = time_us.div_euclid(1_000_000);
    let (days, seconds) = (seconds.div_euclid(86_400) as i32, seconds.rem_euclid(86_400) as i32);
    epoch.bind(py).add(PyDelta::new(py, days, seconds, time_us.rem_euclid(1_000_000) as i32, false)?)
}

/// Reads a time from text, as microseconds since 1970.
#[pyfunction]
#[pyo3(signature = (text, small_numbers=true))]
pub(crate) fn parse_timestamp(text: &str, small_numbers: bool) -> PyResult<i64> {
    let time = if small_numbers { timestamps::parse_timestamp(text) } else { timestamps::parse_date(text) };
    time.map_err(|error| PyValueError::new_err(error.to_string()))
}

/// Reads a time from text as it is written: microseconds as if it were in UTC, its offset, and whether it is a date.
#[pyfunction]
pub(crate) fn parse_written_time(text: &str) -> PyResult<(i64, Option<i64>, bool)> {
    let written = timestamps::parse_event_time(text).map_err(|error| PyValueError::new_err(error.to_string()))?;
    Ok((written.local, written.zone, written.is_date))
}

/// [`parse_timestamp`] for a column; `None` if a text is no time, or one that joins must judge by its form.
#[pyfunction]
pub(crate) fn parse_timestamps(texts: PyArrowType<ArrayData>) -> PyResult<Option<PyArrowType<ArrayData>>> {
    let texts = strings(&make_array(texts.0), "texts")?;
    let times = texts.iter().map(|text| text.map_or(Some(None), |text| parse_instant(text).map(Some)));
    Ok(times.collect::<Option<Int64Array>>().map(|times| PyArrowType(times.into_data())))
}

/// The arrivals of a batch, as Python gives them.
pub(crate) enum Arrivals {
    /// One for all documents.
    All(i64),
    /// An int64 column.
    Each(Chunks),
}

impl<'py> FromPyObject<'_, 'py> for Arrivals {
    type Error = PyErr;

    fn extract(given: Borrowed<'_, 'py, PyAny>) -> PyResult<Arrivals> {
        if given.is_instance_of::<PyInt>() {
            given.extract().map(Arrivals::All)
        } else {
            given.extract().map(Arrivals::Each)
        }
    }
}

impl Arrivals {
    /// One value for each of so many documents.
    pub(crate) fn each(&self, count: usize) -> PyResult<Vec<Option<i64>>> {
        let chunks = match self {
            Arrivals::All(all) => return Ok(vec![Some(*all); count]),
            Arrivals::Each(Chunks(chunks)) => chunks,
        };
        let mut each = Vec::with_capacity(count);
        for chunk in chunks {
            let kind = chunk.data_type();
            let wrong = || PyTypeError::new_err(format!("arrivals must be int64 microseconds, not {kind}"));
            each.extend(chunk.as_primitive_opt::<Int64Type>().ok_or_else(wrong)?);
        }
        if each.len() != count {
            return Err(PyValueError::new_err(format!("{count} payloads and {} arrivals", each.len())));
        }
        Ok(each)
    }
}

/// Which documents of a batch have only their arrival as their timestamp, as Python says it.
pub(crate) enum Undated {
    All(bool),
    /// A boolean column.
    Each(Chunks),
}

impl<'py> FromPyObject<'_, 'py> for Undated {
    type Error = PyErr;

    fn extract(given: Borrowed<'_, 'py, PyAny>) -> PyResult<Undated> {
        if given.is_instance_of::<PyBool>() {
            given.extract().map(Undated::All)
        } else {
            given.extract().map(Undated::Each)
        }
    }
}

impl Undated {
    /// One flag for each of so many documents.
    pub(crate) fn each(&self, count: usize) -> PyResult<Vec<bool>> {
        let chunks = match self {
            Undated::All(all) => return Ok(vec![*all; count]),
            Undated::Each(Chunks(chunks)) => chunks,
        };
        let mut each = Vec::with_capacity(count);
        for chunk in chunks {
            let wrong = || PyTypeError::new_err(format!("undated must be boolean, not {}", chunk.data_type()));
            each.extend(chunk.as_boolean_opt().ok_or_else(wrong)?.iter().map(Option::unwrap_or_default));
        }
        if each.len() != count {
            return Err(PyValueError::new_err(format!("{count} payloads and {} flags in undated", each.len())));
        }
        Ok(each)
    }
}

/// Gives each document its arrival. The clock is read once, for those that have none.
pub(crate) fn assign(arrivals: Option<&Arrivals>, rows: &mut [Row<'_>]) -> PyResult<()> {
    let (each, common) = match arrivals {
        None => (Vec::new(), None),
        Some(Arrivals::All(all)) => (Vec::new(), Some(*all)),
        Some(column) => (column.each(rows.len())?, None),
    };
    let common = or_clock(common);
    for (number, row) in rows.iter_mut().enumerate() {
        if let Row::Present(input) = row {
            input.now = each.get(number).copied().flatten().map_or(common, |own| or_clock(Some(own)));
        }
    }
    Ok(())
}
