//! Converts what earlier releases have left in the checkpoints of Spark's streams.

use crate::errors::{malformed, work};
use crate::index::Index;
use pyo3::prelude::*;
use pyo3::pybacked::PyBackedBytes;
use pyo3::types::PyDict;
use sardonyx_join::buckets::{FiringProgress, PartitionPlan};
use sardonyx_join::upgrade;

#[pyfunction]
#[pyo3(signature = (index, numbering, state))]
pub(crate) fn upgrade_placements(
    py: Python<'_>,
    index: &Index,
    numbering: u32,
    state: Option<PyBackedBytes>,
) -> PyResult<Vec<u8>> {
    let joins = index.subscriptions().joins().snapshot();
    work(py, || upgrade::logged_placements(&joins, numbering, state.as_deref()).map_err(malformed))
}

#[pyfunction]
pub(crate) fn upgrade_witnesses(
    py: Python<'_>,
    index: &Index,
    numbering: u32,
    witnesses: Vec<PyBackedBytes>,
) -> PyResult<Vec<Vec<u8>>> {
    let joins = index.subscriptions().joins().snapshot();
    let documents: Vec<&[u8]> = witnesses.iter().map(|encoded| &**encoded).collect();
    work(py, || upgrade::logged_witnesses(&joins, numbering, &documents).map_err(malformed))
}

/// Completes the `progress` that was read from `stored`. Release 0.3.0 and earlier had two times there
/// for all stream sets.
pub(crate) fn complete_progress(
    plan: &PartitionPlan,
    progress: FiringProgress,
    stored: &Bound<'_, PyDict>,
) -> PyResult<FiringProgress> {
    let time = |key: &str| stored.get_item(key)?.map_or(Ok(None), |time| time.extract::<Option<i64>>());
    Ok(match time("done_us")?.zip(time("certain_us")?) {
        Some((done, certain)) => upgrade::firing_progress(plan, progress, done, certain),
        None => upgrade::with_family_members(plan, progress),
    })
}
