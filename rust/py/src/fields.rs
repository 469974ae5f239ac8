//! `FieldReader`, and the fields of a batch as Arrow.

mod values;

use crate::index::Index;
use crate::time_zones::TimeZone;
use arrow_array::cast::AsArray;
use arrow_array::types::{
    Date32Type, Decimal128Type, Float32Type, Float64Type, Int8Type, Int16Type, Int32Type, Int64Type,
    TimestampMicrosecondType,
};
use arrow_array::{
    ArrayRef, ArrowPrimitiveType, BooleanArray, LargeStringArray, ListArray, PrimitiveArray, RecordBatch, StringArray,
    StructArray, UInt32Array,
};
use arrow_buffer::{BooleanBuffer, Buffer, NullBuffer, OffsetBuffer};
use arrow_pyarrow::PyArrowType;
use arrow_schema::{ArrowError, DataType, Schema, SchemaRef, TimeUnit};
use pyo3::exceptions::{PyTypeError, PyValueError};
use pyo3::prelude::*;
use pyo3::types::PyTuple;
use sardonyx_core::fields::{
    Cleaning, Column, Content, Field, FieldError, Fields, Kind, Misreading, Notation, Prefixes, Scalar, Survey, Table,
    Values, spellings,
};
use sardonyx_document::timestamps::DateFormat;
use sardonyx_query::ir::alternatives::namespace;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

/// The formats of a field, its time zone, its decimal mark, its content, and whether it is a version.
type GivenNotation = (Vec<String>, Option<TimeZone>, Option<char>, Option<String>, bool);

/// Whether a field trims, its texts that mean null, and whether it truncates times.
type GivenCleaning = (bool, Vec<String>, bool);

/// The name of the rescued column, the URIs of each prefix, and whether namespaces are ignored.
type GivenRescued = (String, Vec<(String, Vec<String>)>, bool);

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
    #[pyo3(signature = (index, schema, notations, rescued, survey, cleanings = BTreeMap::new()))]
    fn new(
        index: &Index,
        schema: PyArrowType<Schema>,
        mut notations: BTreeMap<String, GivenNotation>,
        mut rescued: Option<GivenRescued>,
        survey: Option<(String, Vec<String>)>,
        mut cleanings: BTreeMap<String, GivenCleaning>,
    ) -> PyResult<FieldReader> {
        let schema = Arc::new(schema.0);
        let mut named: Vec<_> =
            schema.fields().iter().map(|column| (column.name().clone(), column.data_type())).collect();
        let mut fields = Vec::new();
        // A rescued column keeps the text of a local time.
        let needs_zone = rescued.is_none();
        while let Some((name, kind)) = named.get(fields.len()).cloned() {
            let (kind, is_array) = match kind {
                DataType::List(element) => (element.data_type(), true),
                kind => (kind, false),
            };
            let kind = if let Some((_, bindings, ignore_namespaces)) = rescued.take_if(|rescued| rescued.0 == name) {
                let bind = |(prefix, uris): (String, Vec<String>)| {
                    Some((prefix, namespace(uris.iter().map(String::as_str)).ok()?))
                };
                Kind::Rescued(Prefixes { bindings: bindings.into_iter().filter_map(bind).collect(), ignore_namespaces })
            } else if let DataType::Struct(members) = kind {
                named.extend(members.iter().map(|member| (format!("{name}.{}", member.name()), member.data_type())));
                Kind::Struct(named.len() - members.len()..named.len())
            } else {
                let scalar =
                    scalar(kind).ok_or_else(|| PyTypeError::new_err(format!("no field has the type {kind}")))?;
                let is_tentative = survey.as_ref().is_some_and(|(_, tentative)| tentative.contains(&name));
                let given = notation(&name, notations.remove(&name).unwrap_or_default())?;
                let (trims, null_values, truncates_times) = cleanings.remove(&name).unwrap_or_default();
                let cleaning = Cleaning { trims, null_values, truncates_times };
                Kind::Scalar(scalar, Notation { needs_zone, is_tentative, cleaning, ..given })
            };
            fields.push(Field { name, kind, is_array });
        }
        let survey = survey.map(|(name, _)| if name == "exact" { Survey::Exact } else { Survey::Rescued });
        let fields = Fields::new(index.subscriptions().view().filters, fields, schema.fields().len(), survey);
        Ok(FieldReader { fields: fields.ok_or_else(|| PyTypeError::new_err("a field has no filter"))?, schema })
    }

    #[staticmethod]
    fn spellings(text: &str) -> Vec<&'static str> {
        spellings(text).collect()
    }
}

fn notation(field: &str, (formats, time_zone, decimal_mark, content, is_version): GivenNotation) -> PyResult<Notation> {
    let format = |pattern: String| {
        DateFormat::new(&pattern).map_err(|fault| PyValueError::new_err((field.to_owned(), pattern, fault)))
    };
    let formats = formats.into_iter().map(format).collect::<PyResult<_>>()?;
    let content = match content.as_deref() {
        Some("all") => Content::All,
        Some("own") => Content::Own,
        Some("xml") => Content::Xml,
        Some("presence") => Content::Presence,
        Some("position") => Content::Position,
        Some("position_or_null") => Content::PositionOrNull,
        _ => Content::Single,
    };
    Ok(Notation {
        content,
        formats,
        time_zone: time_zone.map(|zone| zone.0),
        decimal_mark,
        is_version,
        ..Notation::default()
    })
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

impl FieldReader {
    /// The values and the errors, whose metadata has a key for each of the [`Self::notes`].
    pub(crate) fn to_arrow(&self, table: Table) -> Result<[RecordBatch; 2], ArrowError> {
        let metadata: HashMap<_, _> = self.notes(&table).into_iter().map(|note| (note, String::new())).collect();
        let errors = self.error_table(&Vec::from_iter(self.errors(&table)))?;
        let schema = Schema::new_with_metadata(errors.schema().fields().clone(), metadata);
        let rows = array(&DataType::Struct(self.schema.fields().clone()), table.rows)?;
        let values = RecordBatch::try_new(self.schema.clone(), rows.as_struct().columns().to_vec())?;
        Ok([values, errors.with_schema(Arc::new(schema))?])
    }

    /// As `FieldAnswer` of the stub, for a table of one row.
    pub(crate) fn to_python<'py>(&self, py: Python<'py>, table: &Table) -> PyResult<Bound<'py, PyTuple>> {
        let errors = Vec::from_iter(self.errors(table).map(|error| (error.kind, &error.message)));
        (values::members(py, self.schema.fields(), &table.rows, 0)?, errors, self.notes(table)).into_pyobject(py)
    }

    /// Only a survey keeps the details among its errors.
    fn errors<'t>(&self, table: &'t Table) -> impl Iterator<Item = &'t FieldError> {
        table.errors.iter().filter(|error| error.kind != "detail" || self.fields.survey.is_some())
    }

    /// `kind:field` for each misreading. For each detail: `detail`, the field, its name and an example, separated by NUL.
    fn notes(&self, table: &Table) -> Vec<String> {
        let misreadings = table.misreadings.iter().map(|(field, misreading)| {
            let kind = match misreading {
                Misreading::JoinedTexts => "joined_texts",
                Misreading::LeadingZeros => "leading_zeros",
                Misreading::Unread => "unread",
                Misreading::FoundNull => "found_null",
            };
            format!("{kind}:{}", self.fields.fields()[*field].name)
        });
        let (mut notes, mut seen) = (Vec::from_iter(misreadings), HashSet::new());
        for FieldError { field, kind, message, value, .. } in &table.errors {
            if *kind == "detail" && seen.insert((field, message)) {
                let key = [*kind, &self.fields.fields()[*field].name, message, value.as_deref().unwrap_or_default()];
                notes.push(key.join("\0"));
            }
        }
        notes
    }

    fn error_table<'a>(&'a self, errors: &[&'a FieldError]) -> Result<RecordBatch, ArrowError> {
        let texts = |text: &dyn Fn(&'a FieldError) -> Option<&'a str>| -> ArrayRef {
            Arc::new(errors.iter().copied().map(text).collect::<StringArray>())
        };
        let documents: ArrayRef = Arc::new(UInt32Array::from_iter_values(errors.iter().map(|error| error.row as u32)));
        RecordBatch::try_from_iter_with_nullable([
            ("document", documents, true),
            ("field", texts(&|error| Some(&self.fields.fields()[error.field].name)), true),
            ("value", texts(&|error| error.value.as_deref()), true),
            ("kind", texts(&|error| Some(error.kind)), true),
            ("message", texts(&|error| Some(&error.message)), true),
        ])
    }
}

/// Hands the buffers of a column to Arrow. Only those of narrow types are copied.
fn array(kind: &DataType, Column { valid, values }: Column) -> Result<ArrayRef, ArrowError> {
    let nulls =
        valid.contains(&false).then(|| NullBuffer::new(BooleanBuffer::collect_bool(valid.len(), |row| valid[row])));
    Ok(match (values, kind) {
        (Values::Words(words), _) => from_words(kind, words, nulls),
        (Values::Decimals(decimals), _) => primitive::<Decimal128Type>(kind, decimals, nulls),
        (Values::Texts(offsets, bytes), _) => {
            Arc::new(LargeStringArray::try_new(OffsetBuffer::new(offsets.into()), Buffer::from_vec(bytes), nulls)?)
        }
        (Values::Arrays(offsets, elements), DataType::List(element)) => {
            let count = elements.valid.len();
            i32::try_from(count).map_err(|_| ArrowError::OffsetOverflowError(count))?;
            let offsets = OffsetBuffer::new(offsets.iter().map(|offset| *offset as i32).collect());
            Arc::new(ListArray::try_new(element.clone(), offsets, array(element.data_type(), *elements)?, nulls)?)
        }
        (Values::Structs(columns), DataType::Struct(members)) => {
            let arrays = members.iter().zip(columns).map(|(member, column)| array(member.data_type(), column));
            Arc::new(StructArray::try_new(members.clone(), arrays.collect::<Result<_, _>>()?, nulls)?)
        }
        _ => return Err(ArrowError::SchemaError(format!("a field does not have the type {kind}"))),
    })
}

fn from_words(kind: &DataType, words: Vec<i64>, nulls: Option<NullBuffer>) -> ArrayRef {
    let (words, double) = (words.into_iter(), |word: i64| f64::from_bits(word as u64));
    match kind {
        DataType::Boolean => Arc::new(BooleanArray::new(words.map(|word| word != 0).collect(), nulls)),
        DataType::Float32 => primitive::<Float32Type>(kind, words.map(|word| double(word) as f32).collect(), nulls),
        DataType::Float64 => primitive::<Float64Type>(kind, words.map(double).collect(), nulls),
        DataType::Int8 => primitive::<Int8Type>(kind, words.map(|word| word as i8).collect(), nulls),
        DataType::Int16 => primitive::<Int16Type>(kind, words.map(|word| word as i16).collect(), nulls),
        DataType::Int32 => primitive::<Int32Type>(kind, words.map(|word| word as i32).collect(), nulls),
        DataType::Date32 => primitive::<Date32Type>(kind, words.map(|word| word as i32).collect(), nulls),
        DataType::Int64 => primitive::<Int64Type>(kind, words.collect(), nulls),
        _ => primitive::<TimestampMicrosecondType>(kind, words.collect(), nulls),
    }
}

fn primitive<T: ArrowPrimitiveType>(kind: &DataType, values: Vec<T::Native>, nulls: Option<NullBuffer>) -> ArrayRef {
    Arc::new(PrimitiveArray::<T>::new(values.into(), nulls).with_data_type(kind.clone()))
}
