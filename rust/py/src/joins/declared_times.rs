//! The declarations of where documents state their time, as Python gives them.

use crate::document::{borrow, namespaces};
use crate::errors::Fields;
use crate::time_zones::TimeZone;
use pyo3::prelude::*;
use pyo3::types::PyMapping;
use sardonyx_join::time::TimestampPaths;
use sardonyx_query::ir::alternatives::IGNORING;

/// See `DeclaredTime` in `joins/declared_times.py`.
#[derive(FromPyObject)]
pub(super) struct DeclaredTime<'py> {
    stream: Option<String>,
    xpath: String,
    namespaces: Option<Bound<'py, PyMapping>>,
    ignore_namespaces: bool,
}

/// Compiles the declarations, with the zones of streams. Raises `SettingsError` for an invalid XPath.
pub(super) fn timestamp_paths(
    py: Python<'_>,
    declared_times: Vec<DeclaredTime<'_>>,
    zones: Vec<(Option<String>, TimeZone)>,
) -> PyResult<TimestampPaths> {
    let mut paths = TimestampPaths::default();
    zones.into_iter().for_each(|(stream, zone)| paths.declare_zone(stream.as_deref(), zone.0));
    for declared in declared_times {
        let pairs = namespaces(declared.namespaces.as_ref())?;
        let bindings = if declared.ignore_namespaces { vec![IGNORING] } else { borrow(&pairs) };
        let stream = declared.stream.as_deref();
        paths.declare(stream, &declared.xpath, &bindings).map_err(|error| {
            let mut fields = Fields::from(error);
            let of_stream = stream.map(|stream| format!(" of stream {stream:?}")).unwrap_or_default();
            fields.message = format!("the timestamp{of_stream}: {}", fields.message);
            fields.kind = "settings".into();
            fields.raise(py)
        })?;
    }
    Ok(paths)
}
