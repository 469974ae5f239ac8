//! Time without documents: the methods of a join state that fire deadlines and tell of them.

use super::{JoinState, outcome_dict, outcome_tables};
use crate::errors::work;
use crate::index::{Index, View};
use crate::matches::ErrorTable;
use pyo3::prelude::*;
use pyo3::types::PyDict;
use sardonyx_core::join::passing::Passing;
use sardonyx_core::join::publish::Wanted;
use sardonyx_core::join::timers::Until;

/// How many things a subscription waits for, and of the first ones the document ids and the due time.
pub(super) type Pending = (usize, Vec<(Vec<String>, i64)>);

impl JoinState {
    pub(super) fn advanced<'py>(
        &self,
        py: Python<'py>,
        index: &Index,
        [time, now]: [i64; 2],
        held: &[String],
        limit: usize,
    ) -> PyResult<Bound<'py, PyDict>> {
        let wanted = Wanted { counts_only: false, output_bytes: index.output_bytes() };
        let passing = Passing { until: Until::Advance(time), number: 0, now, held, limit, wanted };
        let (view, (tables, repetitions)) = work(py, || {
            let (view, outcome) = self.session.advance(index.subscriptions(), passing);
            Ok((view, outcome_tables(outcome, ErrorTable::default())?))
        })?;
        let dict = outcome_dict(py, tables, repetitions)?;
        dict.set_item("view", View(view))?;
        Ok(dict)
    }

    pub(super) fn pending_of(&self, py: Python<'_>, index: &Index, id: &str, limit: usize) -> PyResult<Pending> {
        let (count, first) = work(py, || Ok(self.session.pending(index.subscriptions().joins(), id, limit)))?;
        let first = first.into_iter().map(|one| (one.documents.iter().map(ToString::to_string).collect(), one.due));
        Ok((count, first.collect()))
    }
}
