//! Time without documents: the methods of a join state that fire deadlines and tell of them.

use super::{JoinState, outcome_dict, outcome_tables};
use crate::errors::work;
use crate::index::{Index, View};
use crate::matches::ErrorTable;
use pyo3::prelude::*;
use pyo3::types::PyDict;
use sardonyx_join::engine::firing::{FiringScope, TimerRun};
use sardonyx_join::engine::publish::OutputOptions;
use sardonyx_join::engine::session::StreamSetStatus;
use sardonyx_join::state::revisions::given_id;
use sardonyx_join::time::holds::Progress;
use std::sync::Arc;

/// How many things a subscription waits for, and of the first ones the document ids and the due time.
pub(super) type Pending = (usize, Vec<(Vec<String>, i64)>);

/// For each input that is not caught up: its stream, how far it has been read, and whether it holds the watermark.
pub(crate) type Inputs = Vec<(Option<String>, Option<i64>, bool)>;

type Streams = Vec<Option<String>>;

/// The fields of `sardonyx.joins.engine.StreamSet`.
pub(super) type StreamSet = (u64, Streams, Option<i64>, Option<i64>, Option<i64>, bool, bool, i64, Streams, u64);

pub(super) fn stream_set(set: StreamSetStatus) -> StreamSet {
    (
        set.id,
        set.streams,
        set.clock,
        set.watermark,
        set.next_deadline,
        set.has_absences,
        set.has_only_dates,
        set.lateness,
        set.found_streams,
        set.family,
    )
}

pub(crate) fn progress_of(inputs: Inputs) -> Vec<Progress> {
    let progress = |(stream, time, holds): (Option<String>, Option<i64>, bool)| Progress {
        stream: stream.map(Arc::from),
        time: time.unwrap_or(i64::MIN),
        holds,
    };
    inputs.into_iter().map(progress).collect()
}

/// The ids of stream sets, as [`FiringScope::Advance`] takes them.
pub(super) fn sorted(mut ids: Vec<u64>) -> Vec<u64> {
    ids.sort_unstable();
    ids
}

impl JoinState {
    pub(super) fn advanced<'py>(
        &self,
        py: Python<'py>,
        index: &Index,
        reach: FiringScope<'_>,
        now: i64,
        limit: usize,
    ) -> PyResult<Bound<'py, PyDict>> {
        let wanted = OutputOptions { counts_only: false, output_bytes: index.output_bytes() };
        let passing = TimerRun { scope: reach, number: 0, now, limit, output: wanted };
        let (view, tables) = work(py, || {
            let (view, outcome) = self.session.advance(|| index.subscriptions().view(), passing);
            Ok((view, outcome_tables(outcome, ErrorTable::default())?))
        })?;
        let dict = outcome_dict(py, tables)?;
        dict.set_item("view", View(view))?;
        Ok(dict)
    }

    pub(super) fn pending_of(&self, py: Python<'_>, index: &Index, id: &str, limit: usize) -> PyResult<Pending> {
        let (count, first) = work(py, || Ok(self.session.pending(index.subscriptions().joins(), id, limit)))?;
        let first =
            first.into_iter().map(|one| (one.documents.iter().map(|id| given_id(id).to_owned()).collect(), one.due));
        Ok((count, first.collect()))
    }
}
