//! JSON in bulk, as Arrow arrays: the records of dumps, and the lines of a publish request.

use crate::errors::{arrow_error, work};
use arrow_array::builder::{ArrayBuilder, BinaryBuilder};
use arrow_array::{Array, LargeStringArray, UInt64Array};
use arrow_buffer::OffsetBuffer;
use arrow_data::ArrayData;
use arrow_pyarrow::PyArrowType;
use pyo3::exceptions::PyOverflowError;
use pyo3::prelude::*;
use sardonyx_document::{JsonLayout, json_strings};

/// Collects consecutive records of a JSON dump.
#[pyclass(module = "sardonyx._core")]
#[derive(Default)]
pub(crate) struct JsonRun {
    records: BinaryBuilder,
    /// Where each record begins in its file.
    offsets: Vec<u64>,
}

#[pymethods]
impl JsonRun {
    #[new]
    fn new() -> JsonRun {
        JsonRun::default()
    }

    #[getter]
    fn size(&self) -> usize {
        self.records.values_slice().len()
    }

    #[pyo3(signature = (record, offset=0))]
    fn append(&mut self, record: &[u8], offset: u64) -> PyResult<()> {
        i32::try_from(self.size() + record.len()).map_err(|_| PyOverflowError::new_err("the records exceed 2 GiB"))?;
        self.records.append_value(record);
        self.offsets.push(offset);
        Ok(())
    }

    #[pyo3(signature = (text, at, in_array, has_lines, most_bytes, offset=0))]
    fn extend(
        &mut self,
        text: &[u8],
        mut at: usize,
        in_array: bool,
        has_lines: bool,
        most_bytes: usize,
        offset: u64,
    ) -> usize {
        let layout = JsonLayout { in_array, has_lines, most_bytes };
        while let Some(record) = layout.next_record(text, at) {
            if self.append(&text[record.clone()], offset + record.start as u64).is_err() {
                break;
            }
            at = record.end;
        }
        at
    }

    fn offsets(&self) -> PyArrowType<ArrayData> {
        PyArrowType(UInt64Array::from(self.offsets.clone()).into_data())
    }

    fn take(&mut self) -> Option<PyArrowType<ArrayData>> {
        self.offsets.clear();
        (!self.records.is_empty()).then(|| PyArrowType(self.records.finish().into_data()))
    }
}

/// The strings under three keys in each non-blank line.
#[pyfunction]
pub(crate) fn json_lines(
    py: Python<'_>,
    body: &[u8],
    keys: [String; 3],
    most_lines: usize,
) -> PyResult<Option<Vec<PyArrowType<ArrayData>>>> {
    work(py, || {
        let Ok(body) = simdutf8::basic::from_utf8(body) else { return Ok(None) };
        let keys = keys.each_ref().map(String::as_str);
        let mut texts = [String::with_capacity(body.len()), String::new(), String::new()];
        let (mut offsets, mut has_string) = (keys.map(|_| vec![0]), keys.map(|_| Vec::new()));
        let mut start = 0;
        for end in memchr::memchr_iter(b'\n', body.as_bytes()).chain([body.len()]) {
            let line = body[start..end].trim_end_matches([' ', '\r']);
            start = end + 1;
            if line.is_empty() {
                continue;
            }
            let found = json_strings(line, keys, &mut texts);
            let Some(found) = found.filter(|_| has_string[0].len() < most_lines) else { return Ok(None) };
            for (place, text) in texts.iter().enumerate() {
                offsets[place].push(text.len() as i64);
                has_string[place].push(found[place]);
            }
        }
        let columns = texts.into_iter().zip(offsets).zip(has_string).map(|((text, offsets), has_string)| {
            let offsets = OffsetBuffer::new(offsets.into());
            let array = LargeStringArray::try_new(offsets, text.into_bytes().into(), Some(has_string.into()));
            Ok(PyArrowType(array.map_err(arrow_error)?.into_data()))
        });
        columns.collect::<Result<_, _>>().map(Some)
    })
}
