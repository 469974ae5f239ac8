//! Lines of output from Arrow columns: values as JSON, and texts joined row by row.

use crate::errors::{Failed, arrow_error, work};
use arrow_array::cast::AsArray;
use arrow_array::temporal_conversions::{date32_to_datetime, timestamp_s_to_datetime};
use arrow_array::types::{
    Date32Type, Decimal128Type, Float32Type, Float64Type, Int8Type, Int16Type, Int32Type, Int64Type,
    TimestampMicrosecondType,
};
use arrow_array::{Array, ArrayRef, LargeStringArray, OffsetSizeTrait, make_array};
use arrow_buffer::OffsetBuffer;
use arrow_data::ArrayData;
use arrow_pyarrow::PyArrowType;
use arrow_schema::{DataType, TimeUnit};
use pyo3::exceptions::{PyTypeError, PyValueError};
use pyo3::prelude::*;
use std::fmt::{self, Write};

type Column = PyArrowType<ArrayData>;

/// The texts that `write` appends for each of so many rows, which take about `bytes`.
fn texts(
    rows: usize,
    bytes: usize,

    mut write: impl FnMut(usize, &mut String) -> Result<(), Failed>,
) -> Result<Column, Failed> {
    let (mut text, mut offsets) = (String::with_capacity(bytes), Vec::with_capacity(rows + 1));
    offsets.push(0);
    for row in 0..rows {
        write(row, &mut text)?;
        offsets.push(text.len() as i64);
    }
    let array = LargeStringArray::try_new(OffsetBuffer::new(offsets.into()), text.into_bytes().into(), None);
    Ok(PyArrowType(array.map_err(arrow_error)?.into_data()))
}

/// A part of [`concatenated`].
#[derive(FromPyObject)]
pub(crate) enum Part {
    Constant(String),
    Column(Column),
}

/// A part, and the place of each row in it, if that is not the row's own number.
enum Piece<'a> {
    Constant(&'a str),
    Texts(&'a LargeStringArray, Option<Vec<usize>>),
}

impl<'a> Piece<'a> {
    fn of(column: &'a ArrayRef) -> Option<Piece<'a>> {
        let Some(dictionary) = column.as_any_dictionary_opt() else {
            return Some(Piece::Texts(column.as_string_opt()?, None));
        };
        let places = (!dictionary.values().is_empty()).then(|| dictionary.normalized_keys());
        Some(Piece::Texts(dictionary.values().as_string_opt()?, places))
    }

    #[inline]
    fn text(&self, row: usize) -> &'a str {
        match self {
            Piece::Constant(text) => text,
            Piece::Texts(texts, places) => texts.value(places.as_ref().map_or(row, |places| places[row])),
        }
    }
}

/// Row by row, the texts of some columns and constants, one after another.
#[pyfunction]
pub(crate) fn concatenated(py: Python<'_>, parts: Vec<Part>) -> PyResult<Column> {
    let column = |part: &Part| if let Part::Column(data) = part { Some(make_array(data.0.clone())) } else { None };
    let columns: Vec<Option<ArrayRef>> = parts.iter().map(column).collect();
    let rows = columns.iter().flatten().next().map_or(0, |first| first.len());
    if columns.iter().flatten().any(|column| column.len() != rows || column.null_count() > 0) {
        return Err(PyValueError::new_err("the columns must have one length, and no nulls"));
    }
    let pieces = parts.iter().zip(&columns).map(|(part, column)| match part {
        Part::Constant(text) => Some(Piece::Constant(text)),
        Part::Column(_) => column.as_ref().and_then(Piece::of),
    });
    let pieces: Vec<Piece<'_>> =
        pieces.collect::<Option<_>>().ok_or_else(|| PyTypeError::new_err("the columns must hold large strings"))?;
    work(py, || {
        let bytes = pieces.iter().map(|piece| (0..rows).map(|row| piece.text(row).len()).sum::<usize>()).sum();
        texts(rows, bytes, |row, out| {
            pieces.iter().for_each(|piece| out.push_str(piece.text(row)));
            Ok(())
        })
    })
}

/// Each value as JSON, spelled as Python's `json.dumps` does.
#[pyfunction]
pub(crate) fn json_texts(py: Python<'_>, values: Column) -> PyResult<Column> {
    let values = make_array(values.0);
    let refusal = |_| Failed::Python(PyTypeError::new_err(format!("{} cannot be written as JSON", values.data_type())));
    work(py, || texts(values.len(), 0, |row, out| json(&values, row, out).map_err(refusal)))
}

fn json(values: &ArrayRef, row: usize, out: &mut String) -> fmt::Result {
    match values.data_type() {
        _ if values.is_null(row) => out.write_str("null"),
        DataType::Utf8 => string(values.as_string::<i32>().value(row), out),
        DataType::LargeUtf8 => string(values.as_string::<i64>().value(row), out),
        DataType::Boolean => write!(out, "{}", values.as_boolean().value(row)),
        DataType::Int8 => write!(out, "{}", values.as_primitive::<Int8Type>().value(row)),
        DataType::Int16 => write!(out, "{}", values.as_primitive::<Int16Type>().value(row)),
        DataType::Int32 => write!(out, "{}", values.as_primitive::<Int32Type>().value(row)),
        DataType::Int64 => write!(out, "{}", values.as_primitive::<Int64Type>().value(row)),
        DataType::Float32 => floating(values.as_primitive::<Float32Type>().value(row), out),
        DataType::Float64 => floating(values.as_primitive::<Float64Type>().value(row), out),
        DataType::Decimal128(..) => out.write_str(&values.as_primitive::<Decimal128Type>().value_as_string(row)),
        DataType::Date32 => {
            let midnight = date32_to_datetime(values.as_primitive::<Date32Type>().value(row)).ok_or(fmt::Error)?;
            write!(out, "\"{}\"", midnight.date())
        }
        DataType::Timestamp(TimeUnit::Microsecond, zone) => {
            let time = values.as_primitive::<TimestampMicrosecondType>().value(row);
            let second = timestamp_s_to_datetime(time.div_euclid(1_000_000)).ok_or(fmt::Error)?;
            write!(out, "\"{}T{}", second.date(), second.time())?;
            if let fraction @ 1.. = time.rem_euclid(1_000_000) {
                write!(out, ".{fraction:06}")?;
            }
            out.write_str(if zone.is_some() { "+00:00\"" } else { "\"" })
        }
        DataType::List(_) => list::<i32>(values, row, out),
        DataType::LargeList(_) => list::<i64>(values, row, out),
        DataType::Struct(members) => {
            out.push('{');
            for (at, (member, column)) in members.iter().zip(values.as_struct().columns()).enumerate() {
                out.push_str(if at == 0 { "" } else { ", " });
                string(member.name(), out)?;
                out.push_str(": ");
                json(column, row, out)?;
            }
            out.write_char('}')
        }
        _ => Err(fmt::Error),
    }
}

fn list<O: OffsetSizeTrait>(lists: &ArrayRef, row: usize, out: &mut String) -> fmt::Result {
    let lists = lists.as_list::<O>();
    let [first, end] = [row, row + 1].map(|at| lists.value_offsets()[at].as_usize());
    out.push('[');
    for at in first..end {
        out.push_str(if at == first { "" } else { ", " });
        json(lists.values(), at, out)?;
    }
    out.write_char(']')
}

/// A string in ASCII.
fn string(mut rest: &str, out: &mut String) -> fmt::Result {
    out.push('"');
    loop {
        let plain =
            rest.bytes().take_while(|byte| matches!(byte, b' '..=b'~') && !matches!(byte, b'"' | b'\\')).count();
        out.push_str(&rest[..plain]);
        let Some(special) = rest[plain..].chars().next() else { return out.write_char('"') };
        match "\"\\\n\r\t\u{8}\u{C}".find(special) {
            Some(at) => out.extend(['\\', char::from(b"\"\\nrtbf"[at])]),
            None => special.encode_utf16(&mut [0; 2]).iter().try_for_each(|unit| write!(out, "\\u{unit:04x}"))?,
        }
        rest = &rest[plain + special.len_utf8()..];
    }
}

/// The fewest digits that tell a number from others of its type. Infinities and NaN are strings.
fn floating(number: impl fmt::Debug, out: &mut String) -> fmt::Result {
    let start = out.len();
    // Like Python, this has an exponent below 1e-4 and from 1e16.
    write!(out, "{number:?}")?;
    let respelled = match &out[start..] {
        "inf" => "\"Infinity\"".to_owned(),
        "-inf" => "\"-Infinity\"".to_owned(),
        "NaN" => "\"NaN\"".to_owned(),
        text => match text.split_once('e') {
            Some((digits, exponent)) => format!("{digits}e{:+03}", exponent.parse::<i32>().map_err(|_| fmt::Error)?),
            None => return Ok(()),
        },
    };
    out.replace_range(start.., &respelled);
    Ok(())
}
