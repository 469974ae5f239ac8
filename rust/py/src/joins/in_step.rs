//! Several join states that read the same documents, within one bound on what they make.

use super::{Columns, JoinState, outcome_dict, outcome_tables};
use crate::arrivals::Arrivals;
use crate::arrow::Chunks;
use crate::errors::{Failed, work};
use crate::index::{Index, ROW_SIZE, View};
use crate::matches::ErrorTable;
use crate::trees::Trees;
use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;
use pyo3::types::PyDict;
use sardonyx_core::join::publish::{Outcome, Wanted};
use sardonyx_core::join::session::How;
use std::collections::BTreeMap;

/// Roughly the bytes of the notifications, with a copy of a result for each.
fn size_of_notifications(outcome: &Outcome) -> usize {
    outcome.notifications.iter().map(|(_, own)| ROW_SIZE + own.result.as_deref().map_or(0, str::len)).sum()
}

/// Gives each document to its readers before the next one, so that all states stop after the same document.
#[pyfunction]
#[allow(clippy::too_many_arguments)] // they are Python's
pub(crate) fn join_in_step<'py>(
    py: Python<'py>,
    states: Vec<(Py<JoinState>, Py<Index>)>,
    readers: Vec<Vec<usize>>,
    payloads: Chunks,
    ids: Chunks,
    timestamps_us: Chunks,
    streams: Option<Chunks>,
    texts: Option<Chunks>,
    arrivals_us: Vec<i64>,
    now_us: Option<Arrivals>,
    trees: Option<Trees>,
    size_limit: usize,
    follow_up_limit: usize,
) -> PyResult<(usize, Bound<'py, PyDict>)> {
    let columns = Columns::new(payloads, ids, timestamps_us, streams, texts)?;
    let columns = Columns { arrivals: arrivals_us, now: now_us, trees, ..columns };
    let count: usize = columns.payloads.iter().map(|chunk| chunk.len()).sum();
    if readers.len() != count || readers.iter().flatten().any(|reader| *reader >= states.len()) {
        return Err(PyValueError::new_err("readers must have a list of places in states for each document"));
    }
    let (count, found) = work(py, || {
        let (mut found, mut count, mut size, mut follow_ups) = (BTreeMap::new(), count, 0, 0);
        for given in columns.given(&mut ErrorTable::default())? {
            let mut needs_follow_up = false;
            for reader in &readers[given.number as usize] {
                let (state, index) = (states[*reader].0.get(), states[*reader].1.get());
                let (_, all, errors) = found
                    .entry(*reader)
                    .or_insert_with(|| (index.subscriptions().view(), Outcome::default(), ErrorTable::default()));
                let wanted = Wanted { counts_only: false, output_bytes: index.output_bytes() };
                let (how, limits) = (How { together: false, wanted }, index.document_limits());
                let current = || (index.subscriptions().joins().snapshot(), ());
                let ((), taken, outcome) = state.session.publish(current, limits, &[given], 1, how);
                taken.unreadable.into_iter().for_each(|(number, reason)| errors.add(number, None, &reason.into()));
                size += size_of_notifications(&outcome);
                needs_follow_up |=
                    !(outcome.derived.is_empty() && outcome.failures.is_empty() && outcome.refused.is_empty());
                all.add(outcome);
            }
            follow_ups += usize::from(needs_follow_up);
            if size >= size_limit || follow_ups >= follow_up_limit {
                count = given.number as usize + 1;
                break;
            }
        }
        let tables = found
            .into_iter()
            .map(|(reader, (view, outcome, errors))| Ok((reader, view, outcome_tables(outcome, errors)?)));
        Ok((count, tables.collect::<Result<Vec<_>, Failed>>()?))
    })?;
    let answers = PyDict::new(py);
    for (reader, view, (tables, repetitions)) in found {
        let answer = outcome_dict(py, tables, repetitions)?;
        answer.set_item("view", View(view))?;
        answers.set_item(reader, answer)?;
    }
    Ok((count, answers))
}
