//! Time without documents: the methods of a join state that fire deadlines and tell of them.

use super::JoinState;
use crate::errors::work;
use crate::index::Index;
use pyo3::prelude::*;
use sardonyx_core::subscriptions;
use sardonyx_join::engine::firing::{FiringScope, TimerRun};
use sardonyx_join::engine::outcome::Outcome;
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
    /// Fires what is due; the arguments are those of `advance`. Needs no GIL.
    pub(super) fn advanced(
        &self,
        index: &Index,
        time: i64,
        now: i64,
        held: &[String],
        limit: Option<usize>,
        stream_sets: Option<Vec<u64>>,
    ) -> (subscriptions::View, Outcome) {
        let only = stream_sets.map(sorted);
        let scope = FiringScope::Advance { time, held, only: only.as_deref(), is_by_clock: only.is_some() };
        let output = OutputOptions { counts_only: false, output_bytes: index.output_bytes() };
        let run = TimerRun { scope, number: 0, now, limit: limit.unwrap_or(usize::MAX), output };
        self.session.advance(|| index.subscriptions().view(), run)
    }

    pub(super) fn pending_of(&self, py: Python<'_>, index: &Index, id: &str, limit: usize) -> PyResult<Pending> {
        let (count, first) = work(py, || Ok(self.session.pending(index.subscriptions().joins(), id, limit)))?;
        let first =
            first.into_iter().map(|one| (one.documents.iter().map(|id| given_id(id).to_owned()).collect(), one.due));
        Ok((count, first.collect()))
    }
}
