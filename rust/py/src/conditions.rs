//! The filters that documents satisfy which subscriptions have something for, as a table.

use crate::arrow::Batches;
use crate::errors::arrow_error;
use crate::registration::{Columns, given};
use crate::settings::AllLimits;
use arrow_array::builder::{BooleanBuilder, StringBuilder};
use arrow_array::{Array, ArrayRef, RecordBatch};
use arrow_pyarrow::ToPyArrow;
use pyo3::prelude::*;
use pyo3::types::PyMapping;
use sardonyx_core::subscriptions::{Condition, Wanted, wanted};
use serde_json::{Map, Value, json};
use std::sync::Arc;

/// The prefixes of a filter as JSON, if it has any.
fn namespaces_text(condition: &Condition) -> Option<String> {
    let bound = condition.namespaces.iter().map(|(prefix, uris)| (prefix.clone(), Value::from(uris.as_slice())));
    (!condition.namespaces.is_empty()).then(|| Value::Object(bound.collect::<Map<_, _>>()).to_string())
}

/// A filter as a JSON object of the columns of subscriptions.
fn fields_text(condition: &Condition) -> String {
    let Condition { query, language, ignore_namespaces, .. } = condition;
    let (language, namespaces) = (language.name(), namespaces_text(condition));
    json!({"query": query, "language": language, "namespaces": namespaces, "ignore_namespaces": ignore_namespaces})
        .to_string()
}

/// The conditions of a table of subscriptions.
#[pyfunction]
#[pyo3(signature = (table, limits=None))]
pub(crate) fn conditions<'py>(
    py: Python<'py>,
    table: Batches,
    limits: Option<&Bound<'_, PyMapping>>,
) -> PyResult<Bound<'py, PyAny>> {
    let Batches(batches) = table;
    let limits = AllLimits::read(limits)?.query;
    let found = crate::errors::work(py, || {
        let columns = batches.iter().map(Columns::new).collect::<PyResult<Vec<_>>>()?;
        let count = columns.iter().map(|columns| columns.ids.len()).sum();
        let mut found: Vec<Wanted> = vec![Wanted::default(); count];
        given(&columns, |given, _| {
            for subscription in given {
                // What is refused here may be registered elsewhere, where limits are higher.
                found[subscription.row as usize] = wanted(subscription, limits).unwrap_or_default();
            }
        });
        let (mut queries, mut namespaces, mut needs) =
            (StringBuilder::new(), StringBuilder::new(), StringBuilder::new());
        let (mut ignoring, mut sharpers) = (BooleanBuilder::new(), StringBuilder::new());
        for Wanted { condition, sharper, needs: lines } in found {
            needs.append_option(lines.map(|lines| lines.join("\n")));
            queries.append_option(condition.as_ref().map(|condition| &condition.query));
            namespaces.append_option(condition.as_ref().and_then(namespaces_text));
            ignoring.append_value(condition.is_some_and(|condition| condition.ignore_namespaces));
            sharpers.append_option(sharper.as_ref().map(fields_text));
        }
        let columns: [(&str, ArrayRef, bool); 5] = [
            ("query", Arc::new(queries.finish()), true),
            ("namespaces", Arc::new(namespaces.finish()), true),
            ("ignore_namespaces", Arc::new(ignoring.finish()), false),
            ("sharper", Arc::new(sharpers.finish()), true),
            ("needs", Arc::new(needs.finish()), true),
        ];
        RecordBatch::try_from_iter_with_nullable(columns).map_err(arrow_error)
    })?;
    found.to_pyarrow(py)
}
