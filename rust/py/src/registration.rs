//! Batches of subscriptions, from columns to what the core registers.

use crate::arrow::strings;
use crate::document::{bind, borrow};
use crate::errors::{Failed, Fields};
use arrow_array::cast::AsArray;
use arrow_array::{Array, BooleanArray, RecordBatch, StringArray};
use arrow_schema::DataType;
use pyo3::exceptions::{PyTypeError, PyValueError};
use pyo3::prelude::*;
use sardonyx_core::subscriptions::{Admission, Language, SubscriptionSpec, Subscriptions, decompose};
use sardonyx_index::population::Merging;
use sardonyx_query::lint::Severity;
use sardonyx_query::syntax::xpath::parser::QueryLimits;
use serde_json::Value;
use std::collections::HashMap;

/// Refused rows: row, subscription id if there is one, error.
pub(crate) type Refused = Vec<(u64, Option<String>, Fields)>;

/// The columns of a batch of subscriptions.
pub(crate) struct Columns {
    pub(crate) ids: StringArray,
    queries: StringArray,
    namespaces: Option<StringArray>,
    ignore_namespaces: Option<BooleanArray>,
    streams: Option<StringArray>,
    languages: Option<StringArray>,
    notify_empty: Option<BooleanArray>,
}

/// One subscription, by the names of the columns.
pub(crate) struct One<'a> {
    pub(crate) subscription_id: &'a str,
    pub(crate) query: &'a str,
    pub(crate) namespaces: Option<&'a str>,
    pub(crate) ignore_namespaces: bool,
    pub(crate) stream: Option<&'a str>,
    pub(crate) language: Option<&'a str>,
    pub(crate) notify_empty: bool,
}

impl Columns {
    /// Columns with one row.
    pub(crate) fn one(row: &One<'_>) -> Columns {
        let text = |value: Option<&str>| value.map(|value| StringArray::from(vec![value]));
        Columns {
            ids: StringArray::from(vec![row.subscription_id]),
            queries: StringArray::from(vec![row.query]),
            namespaces: text(row.namespaces),
            ignore_namespaces: Some(BooleanArray::from(vec![row.ignore_namespaces])),
            streams: text(row.stream),
            languages: text(row.language),
            notify_empty: Some(BooleanArray::from(vec![row.notify_empty])),
        }
    }

    /// Finds the columns of a batch.
    pub(crate) fn new(batch: &RecordBatch) -> PyResult<Columns> {
        let needed = |name: &str| {
            let column = batch.column_by_name(name).ok_or_else(|| {
                let fields = batch.schema_ref().fields();
                let given: Vec<&str> = fields.iter().map(|field| field.name().as_str()).collect();
                PyValueError::new_err(format!("the table has no column {name:?}; it has {given:?}"))
            })?;
            strings(column, name)
        };
        let optional = |name: &str| batch.column_by_name(name).map(|column| strings(column, name)).transpose();
        let flags = |name: &str| match batch.column_by_name(name) {
            Some(column) if column.data_type() == &DataType::Boolean => Ok(Some(column.as_boolean().clone())),
            Some(column) if column.data_type() != &DataType::Null => {
                Err(PyTypeError::new_err(format!("{name} must be a boolean column, not {}", column.data_type())))
            }
            _ => Ok(None),
        };
        let id = if batch.column_by_name("subscription_id").is_none() { "id" } else { "subscription_id" };
        Ok(Columns {
            ids: needed(id)?,
            queries: needed("query")?,
            namespaces: optional("namespaces")?,
            ignore_namespaces: flags("ignore_namespaces")?,
            streams: optional("stream")?,
            languages: optional("language")?,
            notify_empty: flags("notify_empty")?,
        })
    }
}

fn flag(column: &Option<BooleanArray>, row: usize) -> bool {
    column.as_ref().is_some_and(|column| column.is_valid(row) && column.value(row))
}

fn field(column: &Option<StringArray>, row: usize) -> Option<&str> {
    column.as_ref().filter(|column| column.is_valid(row)).map(|column| column.value(row))
}

/// Why a field of a subscription is refused.
fn invalid(message: impl Into<String>) -> Fields {
    Fields::new("invalid_field", message)
}

impl Columns {
    fn id(&self, row: usize) -> Option<&str> {
        Some(self.ids.value(row)).filter(|id| self.ids.is_valid(row) && !id.is_empty())
    }

    /// The id, query and language of a row, or why it is refused.
    fn required(&self, row: usize) -> Result<(&str, &str, Language), Fields> {
        let query = self.queries.is_valid(row).then(|| self.queries.value(row));
        let (Some(id), Some(query)) = (self.id(row), query) else {
            return Err(invalid("subscription_id and query must both be given"));
        };
        let language = match field(&self.languages, row) {
            None | Some("xpath") => Language::XPath,
            Some("xpath3") => Language::XPath3,
            Some("xquery") => Language::XQuery,
            Some("xscl") => Language::Xscl,
            Some(other) => {
                let message = format!(
                    "the language '{other}' is not available; there are 'xpath' and 'xpath3' (filters), 'xquery' \
                     (transformations) and 'xscl' (joins)"
                );
                return Err(Fields::new("unsupported", message));
            }
        };
        Ok((id, query, language))
    }
}

/// Namespace maps by their JSON text: most subscriptions of a population share a few.
struct NamespaceMaps<'a>(HashMap<&'a str, Result<Pairs, Fields>>);

type Pairs = Vec<(String, String)>;
/// A map as parsing takes it, or why there is none.
type BorrowedPairs<'m> = Result<Vec<(&'m str, &'m str)>, &'m Fields>;

impl<'a> NamespaceMaps<'a> {
    fn new(batches: &'a [Columns]) -> NamespaceMaps<'a> {
        let mut maps = HashMap::new();
        for json in batches.iter().filter_map(|columns| columns.namespaces.as_ref()).flat_map(|column| column.iter()) {
            let Some(json) = json else { continue };
            maps.entry(json).or_insert_with(|| {
                if json.is_empty() {
                    return Ok(Vec::new());
                }
                let wrong = |reason: &str| {
                    invalid(format!(
                        "namespaces must be a JSON object from prefix to URI, or to a list of URIs: {reason}"
                    ))
                };
                let map: HashMap<String, Value> =
                    serde_json::from_str(json).map_err(|error| wrong(&error.to_string()))?;
                let bound = map.into_iter().map(|(prefix, value)| {
                    let uris: Option<Vec<&str>> = match &value {
                        Value::String(uri) => Some(vec![uri]),
                        Value::Array(uris) => uris.iter().map(Value::as_str).collect(),
                        _ => None,
                    };
                    let uris = uris.ok_or_else(|| wrong(&format!("{prefix:?} stands for {value}")))?;
                    bind(&prefix, &uris, value.is_array()).map(|namespace| (prefix, namespace))
                });
                let mut pairs = bound.collect::<Result<Pairs, Fields>>()?;
                pairs.sort_unstable();
                Ok(pairs)
            });
        }
        NamespaceMaps(maps)
    }
}

/// Reads the subscriptions of batches, and the rows that are none; both ascend.
pub(crate) fn given<T>(batches: &[Columns], take: impl FnOnce(&[SubscriptionSpec<'_>], Refused) -> T) -> T {
    let maps = NamespaceMaps::new(batches);
    let maps: HashMap<&str, BorrowedPairs<'_>> =
        maps.0.iter().map(|(json, map)| (*json, map.as_ref().map(|pairs| borrow(pairs)))).collect();
    let mut refused: Refused = Vec::new();
    let mut given: Vec<SubscriptionSpec<'_>> =
        Vec::with_capacity(batches.iter().map(|columns| columns.ids.len()).sum());
    let rows = batches.iter().flat_map(|columns| (0..columns.ids.len()).map(move |row| (columns, row)));
    for (number, (columns, row)) in (0_u64..).zip(rows) {
        let namespaces = field(&columns.namespaces, row)
            .map_or(Ok(&[][..]), |json| maps[json].as_ref().map(Vec::as_slice).map_err(|fields| (*fields).clone()));
        match columns.required(row).and_then(|required| Ok((required, namespaces?))) {
            Ok(((id, query, language), namespaces)) => given.push(SubscriptionSpec {
                row: number,
                id,
                language,
                query,
                namespaces,
                ignore_namespaces: flag(&columns.ignore_namespaces, row),
                stream: field(&columns.streams, row),
                notify_empty: flag(&columns.notify_empty, row),
            }),
            Err(fields) => refused.push((number, columns.id(row).map(str::to_owned), fields)),
        }
    }
    take(&given, refused)
}

/// Why a subscription is refused, and that `xpath3` takes what `xpath` does not.
fn with_hint(mut fields: Fields, given: &SubscriptionSpec<'_>, limits: QueryLimits) -> Fields {
    let is_untold =
        given.language == Language::XPath && fields.kind != "misleading_query" && !fields.message.contains("xpath3");
    if is_untold && decompose(&SubscriptionSpec { language: Language::XPath3, ..*given }, limits).is_ok() {
        fields.message.push_str("; the query is valid in the language 'xpath3'");
    }
    fields
}

/// What a registration accepts, given the least severity that it `refuses`.
pub(crate) fn admission(is_stored: bool, refuses: Option<&str>) -> PyResult<Admission> {
    match refuses {
        _ if is_stored => Ok(Admission::Stored),
        None => Ok(Admission::Valid),
        Some("wrong") => Ok(Admission::Below(Severity::Wrong)),
        Some("useless") => Ok(Admission::Below(Severity::Useless)),
        Some(other) => Err(PyValueError::new_err(format!("refuses is {other:?}; it must be 'wrong' or 'useless'"))),
    }
}

/// Registers batches; gives the rows that were refused.
pub(crate) fn register(
    subscriptions: &Subscriptions,
    batches: &[Columns],
    limits: QueryLimits,
    admission: Admission,
    keep_state: bool,
    merging: Merging,
) -> Result<Refused, Failed> {
    given(batches, |given, mut refused| {
        refused.extend(subscriptions.register_with(given, admission, keep_state, merging)?.into_iter().map(
            |(row, refusal)| {
                // Rows ascend.
                let at = given.partition_point(|entry| entry.row < row);
                (row, Some(given[at].id.to_owned()), with_hint(refusal.into(), &given[at], limits))
            },
        ));
        refused.sort_by_key(|(row, _, _)| *row);
        Ok(refused)
    })
}
