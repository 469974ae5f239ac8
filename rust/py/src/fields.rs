//! `FieldReader`, and the fields of a batch as Arrow.

use crate::index::Index;
use arrow_array::builder::{StringBuilder, UInt32Builder};
use arrow_array::types::{
    Date32Type, Decimal128Type, Float32Type, Float64Type, Int8Type, Int16Type, Int32Type, Int64Type,
    TimestampMicrosecondType,
};
use arrow_array::{
    ArrayRef, ArrowPrimitiveType, BooleanArray, LargeStringArray, ListArray, PrimitiveArray, RecordBatch,
};
use arrow_buffer::OffsetBuffer;
use arrow_pyarrow::PyArrowType;
use arrow_schema::{ArrowError, DataType, Field as ArrowField, Schema, TimeUnit};
use pyo3::exceptions::PyTypeError;
use pyo3::prelude::*;
use sardonyx_core::fields::{Cell, Field, Fields, Record, Scalar};
use std::sync::Arc;

/// Reads typed fields in the pass that matches documents.
#[pyclass(frozen, module = "sardonyx._core")]
#[derive(Debug)]
pub(crate) struct FieldReader(pub(crate) Fields);

#[pymethods]
impl FieldReader {
    #[new]
    fn new(index: &Index, schema: PyArrowType<Schema>) -> PyResult<FieldReader> {
        let fields = schema.0.fields().iter().map(|field| {
            let (kind, is_array) = match field.data_type() {
                DataType::List(element) => (element.data_type(), true),
                kind => (kind, false),
            };
            let scalar = scalar(kind).ok_or_else(|| PyTypeError::new_err(format!("no field has the type {kind}")))?;
            Ok(Field { name: field.name().clone(), scalar, is_array })
        });
        Ok(FieldReader(Fields::new(index.subscriptions().view().filters, fields.collect::<PyResult<_>>()?)))
    }
}

fn scalar(kind: &DataType) -> Option<Scalar> {
    Some(match kind {
        DataType::LargeUtf8 => Scalar::String,
        DataType::Boolean => Scalar::Boolean,
        DataType::Int8 => Scalar::Integer(8),
        DataType::Int16 => Scalar::Integer(16),
        DataType::Int32 => Scalar::Integer(32),
        DataType::Int64 => Scalar::Integer(64),
        DataType::Float32 => Scalar::Float,
        DataType::Float64 => Scalar::Double,
        DataType::Decimal128(precision @ 1..=38, scale) => Scalar::Decimal(*precision, u8::try_from(*scale).ok()?),
        DataType::Date32 => Scalar::Date,
        DataType::Timestamp(TimeUnit::Microsecond, Some(_)) => Scalar::Timestamp,
        DataType::Timestamp(TimeUnit::Microsecond, None) => Scalar::LocalTimestamp,
        _ => return None,
    })
}

/// Collects the fields of a batch. Those of a document without a record are null.
pub(crate) struct FieldTable<'f> {
    fields: &'f [Field],
    /// By field and document.
    columns: Vec<Vec<Cell>>,
    failed_documents: UInt32Builder,
    /// The field, value, kind and message of each error.
    failures: [StringBuilder; 4],
}

impl<'f> FieldTable<'f> {
    /// A table of nulls.
    pub(crate) fn new(fields: &'f [Field], documents: usize) -> FieldTable<'f> {
        let columns = vec![vec![Cell::Null; documents]; fields.len()];
        FieldTable { fields, columns, failed_documents: UInt32Builder::new(), failures: Default::default() }
    }

    /// Fills the row of a document.
    pub(crate) fn set(&mut self, document: u32, record: Record) {
        for (column, cell) in self.columns.iter_mut().zip(record.cells) {
            column[document as usize] = cell;
        }
        for error in &record.errors {
            self.failed_documents.append_value(document);
            let name = self.fields[error.field].name.as_str();
            let texts = [Some(name), error.value.as_deref(), Some(error.kind), Some(error.message.as_str())];
            self.failures.iter_mut().zip(texts).for_each(|(builder, text)| builder.append_option(text));
        }
    }

    /// The values and the errors.
    pub(crate) fn finish(mut self) -> Result<[RecordBatch; 2], ArrowError> {
        let mut values = Vec::new();
        for (field, cells) in self.fields.iter().zip(self.columns) {
            let column = if field.is_array { arrays(field.scalar, cells) } else { scalars(field.scalar, &cells) };
            values.push((field.name.as_str(), column?, true));
        }
        let mut errors: Vec<(&str, ArrayRef, bool)> =
            vec![("document", Arc::new(self.failed_documents.finish()), true)];
        for (name, builder) in ["field", "value", "kind", "message"].into_iter().zip(&mut self.failures) {
            errors.push((name, Arc::new(builder.finish()), true));
        }
        Ok([RecordBatch::try_from_iter_with_nullable(values)?, RecordBatch::try_from_iter_with_nullable(errors)?])
    }
}

fn arrays(scalar: Scalar, cells: Vec<Cell>) -> Result<ArrayRef, ArrowError> {
    let is_valid = cells.iter().map(|cell| matches!(cell, Cell::Array(_))).collect();
    let (mut elements, mut offsets) = (Vec::new(), vec![0]);
    for cell in cells {
        if let Cell::Array(own) = cell {
            elements.extend(own);
        }
        offsets.push(i32::try_from(elements.len()).map_err(|_| ArrowError::OffsetOverflowError(elements.len()))?);
    }
    let elements = scalars(scalar, &elements)?;
    let element = Arc::new(ArrowField::new("element", elements.data_type().clone(), true));
    Ok(Arc::new(ListArray::try_new(element, OffsetBuffer::new(offsets.into()), elements, Some(is_valid))?))
}

fn scalars(scalar: Scalar, cells: &[Cell]) -> Result<ArrayRef, ArrowError> {
    let floating = cells.iter().map(|cell| if let Cell::Floating(number) = cell { Some(*number) } else { None });
    Ok(match scalar {
        Scalar::String => {
            let texts = cells.iter().map(|cell| if let Cell::Text(text) = cell { Some(text.as_str()) } else { None });
            Arc::new(texts.collect::<LargeStringArray>())
        }
        Scalar::Boolean => {
            let truths = cells.iter().map(|cell| if let Cell::Boolean(truth) = cell { Some(*truth) } else { None });
            Arc::new(truths.collect::<BooleanArray>())
        }
        Scalar::Integer(8) => Arc::new(whole::<Int8Type>(cells)),
        Scalar::Integer(16) => Arc::new(whole::<Int16Type>(cells)),
        Scalar::Integer(32) => Arc::new(whole::<Int32Type>(cells)),
        Scalar::Integer(_) => Arc::new(whole::<Int64Type>(cells)),
        Scalar::Float => {
            Arc::new(floating.map(|number| number.map(|wide| wide as f32)).collect::<PrimitiveArray<Float32Type>>())
        }
        Scalar::Double => Arc::new(floating.collect::<PrimitiveArray<Float64Type>>()),
        Scalar::Decimal(precision, scale) => {
            Arc::new(whole::<Decimal128Type>(cells).with_precision_and_scale(precision, scale as i8)?)
        }
        Scalar::Date => Arc::new(whole::<Date32Type>(cells)),
        Scalar::Timestamp => Arc::new(whole::<TimestampMicrosecondType>(cells).with_timezone("UTC")),
        Scalar::LocalTimestamp => Arc::new(whole::<TimestampMicrosecondType>(cells)),
    })
}

fn whole<T: ArrowPrimitiveType<Native: TryFrom<i128>>>(cells: &[Cell]) -> PrimitiveArray<T> {
    let number = |cell: &Cell| if let Cell::Whole(number) = cell { T::Native::try_from(*number).ok() } else { None };
    cells.iter().map(number).collect()
}
