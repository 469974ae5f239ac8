//! `FieldReader`, and the fields of a batch as Arrow.

use crate::index::Index;
use arrow_array::builder::{LargeStringBuilder, StringBuilder, UInt32Builder};
use arrow_array::types::{
    Date32Type, Decimal128Type, Float32Type, Float64Type, Int8Type, Int16Type, Int32Type, Int64Type,
    TimestampMicrosecondType,
};
use arrow_array::{ArrayRef, ArrowPrimitiveType, BooleanArray, ListArray, PrimitiveArray, RecordBatch, StructArray};
use arrow_buffer::{NullBuffer, OffsetBuffer};
use arrow_pyarrow::PyArrowType;
use arrow_schema::{ArrowError, DataType, Fields as ArrowFields, Schema, SchemaRef, TimeUnit};
use pyo3::exceptions::{PyTypeError, PyValueError};
use pyo3::prelude::*;
use sardonyx_core::fields::{Cell, Field, Fields, Kind, Notation, Record, Scalar, TimeZone};
use sardonyx_document::timestamps::DateFormat;
use std::collections::BTreeMap;
use std::sync::Arc;

/// By the name of a field: its format, the transitions of its time zone, and its decimal mark.
type Notations = BTreeMap<String, (Option<String>, Option<Vec<(i64, i64)>>, Option<char>)>;

/// Reads typed fields in the pass that matches documents.
#[pyclass(frozen, module = "sardonyx._core")]
#[derive(Debug)]
pub(crate) struct FieldReader {
    pub(crate) fields: Fields,
    schema: SchemaRef,
}

#[pymethods]
impl FieldReader {
    #[new]
    #[pyo3(signature = (index, schema, notations=None))]
    fn new(index: &Index, schema: PyArrowType<Schema>, notations: Option<Notations>) -> PyResult<FieldReader> {
        let (schema, mut notations) = (Arc::new(schema.0), notations.unwrap_or_default());
        let mut named: Vec<_> =
            schema.fields().iter().map(|column| (column.name().clone(), column.data_type())).collect();
        let mut fields = Vec::new();
        while let Some((name, kind)) = named.get(fields.len()).cloned() {
            let (kind, is_array) = match kind {
                DataType::List(element) => (element.data_type(), true),
                kind => (kind, false),
            };
            let kind = if let DataType::Struct(members) = kind {
                named.extend(members.iter().map(|member| (format!("{name}.{}", member.name()), member.data_type())));
                Kind::Struct(named.len() - members.len()..named.len())
            } else {
                let scalar =
                    scalar(kind).ok_or_else(|| PyTypeError::new_err(format!("no field has the type {kind}")))?;
                let (format, transitions, decimal_mark) = notations.remove(&name).unwrap_or_default();
                let format = format.as_deref().map(DateFormat::new).transpose();
                let format = format.map_err(|fault| PyValueError::new_err((name.clone(), fault)))?;
                Kind::Scalar(scalar, Notation { format, time_zone: transitions.map(TimeZone::new), decimal_mark })
            };
            fields.push(Field { name, kind, is_array });
        }
        let fields = Fields::new(index.subscriptions().view().filters, fields, schema.fields().len());
        Ok(FieldReader { fields: fields.ok_or_else(|| PyTypeError::new_err("a field has no filter"))?, schema })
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
    reader: &'f FieldReader,
    /// By document.
    records: Vec<Option<Record>>,
    failed_documents: UInt32Builder,
    /// The field, value, kind and message of each error.
    failures: [StringBuilder; 4],
}

/// A cell with its record; `None` if what would hold the cell is null.
type Slot<'r> = Option<(&'r Record, &'r Cell)>;

impl<'f> FieldTable<'f> {
    /// A table of nulls.
    pub(crate) fn new(reader: &'f FieldReader, documents: usize) -> FieldTable<'f> {
        let records = (0..documents).map(|_| None).collect();
        FieldTable { reader, records, failed_documents: UInt32Builder::new(), failures: Default::default() }
    }

    /// Fills the row of a document.
    pub(crate) fn set(&mut self, document: u32, record: Record) {
        for error in &record.errors {
            self.failed_documents.append_value(document);
            let name = self.reader.fields.fields()[error.field].name.as_str();
            let texts = [Some(name), error.value.as_deref(), Some(error.kind), Some(error.message.as_str())];
            self.failures.iter_mut().zip(texts).for_each(|(builder, text)| builder.append_option(text));
        }
        self.records[document as usize] = Some(record);
    }

    /// The values and the errors.
    pub(crate) fn finish(mut self) -> Result<[RecordBatch; 2], ArrowError> {
        let rows: Vec<_> = self.records.iter().map(|record| record.as_ref().map(|record| (record, 0))).collect();
        let values = RecordBatch::try_new(self.reader.schema.clone(), members(self.reader.schema.fields(), &rows)?)?;
        let mut errors: Vec<(&str, ArrayRef, bool)> =
            vec![("document", Arc::new(self.failed_documents.finish()), true)];
        for (name, builder) in ["field", "value", "kind", "message"].into_iter().zip(&mut self.failures) {
            errors.push((name, Arc::new(builder.finish()), true));
        }
        Ok([values, RecordBatch::try_from_iter_with_nullable(errors)?])
    }
}

/// A column for each member of some structs, each of which is given as a record and its first cell there.
fn members(fields: &ArrowFields, structs: &[Option<(&Record, usize)>]) -> Result<Vec<ArrayRef>, ArrowError> {
    let columns = fields.iter().enumerate().map(|(at, field)| {
        let slots = structs.iter().map(|own| own.map(|(record, first)| (record, &record.cells[first + at])));
        column(field.data_type(), &slots.collect::<Vec<_>>())
    });
    columns.collect()
}

fn column(kind: &DataType, slots: &[Slot<'_>]) -> Result<ArrayRef, ArrowError> {
    let nulls = || slots.iter().map(|slot| !matches!(slot, None | Some((_, Cell::Null)))).collect::<NullBuffer>();
    let floating =
        slots.iter().map(|slot| if let Some((_, Cell::Floating(number))) = slot { Some(*number) } else { None });
    Ok(match kind {
        DataType::List(element) => {
            let (mut elements, mut offsets) = (Vec::new(), vec![0]);
            for slot in slots {
                if let Some((record, Cell::Array(cells))) = *slot {
                    elements.extend(record.cells[cells.clone()].iter().map(|cell| Some((record, cell))));
                }
                offsets
                    .push(i32::try_from(elements.len()).map_err(|_| ArrowError::OffsetOverflowError(elements.len()))?);
            }
            let (offsets, elements) = (OffsetBuffer::new(offsets.into()), column(element.data_type(), &elements)?);
            Arc::new(ListArray::try_new(element.clone(), offsets, elements, Some(nulls()))?)
        }
        DataType::Struct(fields) => {
            let structs = slots.iter().map(|slot| {
                if let Some((record, Cell::Struct(first))) = *slot { Some((record, *first)) } else { None }
            });
            Arc::new(StructArray::try_new(
                fields.clone(),
                members(fields, &structs.collect::<Vec<_>>())?,
                Some(nulls()),
            )?)
        }
        DataType::LargeUtf8 => {
            let texts = slots.iter().map(|slot| {
                if let Some((record, Cell::Text(place))) = slot { Some(&record.text[place.clone()]) } else { None }
            });
            let bytes = texts.clone().flatten().map(str::len).sum();
            let mut builder = LargeStringBuilder::with_capacity(slots.len(), bytes);
            builder.extend(texts);
            Arc::new(builder.finish())
        }
        DataType::Boolean => {
            let truths =
                slots.iter().map(|slot| if let Some((_, Cell::Boolean(truth))) = slot { Some(*truth) } else { None });
            Arc::new(truths.collect::<BooleanArray>())
        }
        DataType::Float32 => {
            Arc::new(floating.map(|number| number.map(|wide| wide as f32)).collect::<PrimitiveArray<Float32Type>>())
        }
        DataType::Float64 => Arc::new(floating.collect::<PrimitiveArray<Float64Type>>()),
        DataType::Int8 => whole::<Int8Type>(kind, slots),
        DataType::Int16 => whole::<Int16Type>(kind, slots),
        DataType::Int32 => whole::<Int32Type>(kind, slots),
        DataType::Int64 => whole::<Int64Type>(kind, slots),
        DataType::Decimal128(..) => whole::<Decimal128Type>(kind, slots),
        DataType::Date32 => whole::<Date32Type>(kind, slots),
        _ => whole::<TimestampMicrosecondType>(kind, slots),
    })
}

fn whole<T: ArrowPrimitiveType<Native: TryFrom<i128>>>(kind: &DataType, slots: &[Slot<'_>]) -> ArrayRef {
    let number = |slot: &Slot<'_>| {
        if let Some((_, Cell::Whole(number))) = slot { T::Native::try_from(*number).ok() } else { None }
    };
    Arc::new(slots.iter().map(number).collect::<PrimitiveArray<T>>().with_data_type(kind.clone()))
}
