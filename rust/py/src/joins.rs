//! The joins of an index, beside its filters and transformations, and the state that they need.

pub(crate) mod change_log;
mod declared_times;
pub(crate) mod in_step;
mod output;
pub(crate) mod time;
mod with_filters;

use self::declared_times::{DeclaredTime, timestamp_paths};
use self::output::{append_rows, named_warnings};
pub(crate) use self::output::{outcome_dict, outcome_tables};
use self::with_filters::Matching;
use crate::arrivals::{self, Arrivals, Undated};
use crate::arrow::{Batches, Chunks, Row, rows, strings};
use crate::errors::{Failed, Fields, arrow_error, malformed, work};
use crate::fields::FieldReader;
use crate::index::{Also, Index, Names, View};
use crate::joins_explained::tables;
use crate::matchers::Matcher;
use crate::matches::ErrorTable;
use crate::settings::{AllLimits, Payload};
use crate::time_zones::TimeZone;
use crate::trees::{self, Trees};
use arrow_array::builder::LargeBinaryBuilder;
use arrow_array::cast::AsArray;
use arrow_array::types::{Int64Type, UInt8Type, UInt32Type};
use arrow_array::{Array, ArrayRef, Int64Array, LargeBinaryArray, RecordBatch, StringArray, UInt32Array};
use arrow_pyarrow::ToPyArrow;
use arrow_schema::{ArrowError, DataType};
use pyo3::exceptions::{PyTypeError, PyValueError};
use pyo3::prelude::*;
use pyo3::pybacked::PyBackedBytes;
use pyo3::types::{PyBytes, PyDict, PyList, PyMapping, PyTuple};
use sardonyx_core::subscriptions;
use sardonyx_index::bytes::Read;
use sardonyx_join::Population;
use sardonyx_join::engine::firing::FiringScope;
use sardonyx_join::engine::outcome::{Outcome, Refusal};
use sardonyx_join::engine::publish::{ExtractedDocument, OutputOptions};
use sardonyx_join::engine::saved::witnesses::{decode_document, encode_witnesses};
use sardonyx_join::engine::session::{BatchOptions, ExtractedBatch, ExtractionError, InputDocument, Session};
use sardonyx_join::plan::budget::ExceededLimit;
use sardonyx_join::state::results::failure::FailureReason;
use sardonyx_join::state::settings::Settings;
use sardonyx_join::time::forms::TimeForm;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

impl From<&Refusal> for Fields {
    fn from(refusal: &Refusal) -> Fields {
        let kind = match refusal {
            Refusal::Late { .. } => "late_document",
            Refusal::Ahead { .. } => "future_timestamp",
            Refusal::OutOfRange(_) | Refusal::Ambiguous { .. } => "timestamp",
            Refusal::Revision => "document_differs",
            Refusal::Full(_) => "state_limit",
        };
        Fields::new(kind, refusal.to_string())
    }
}

impl From<&FailureReason> for Fields {
    fn from(reason: &FailureReason) -> Fields {
        match reason {
            FailureReason::Constructor(error) | FailureReason::Summand(error) => error.clone().into(),
            FailureReason::UnreadableInBlock(_) | FailureReason::UnreadableInWhere { .. } => {
                Fields::new("dynamic_error", reason.to_string())
            }
            FailureReason::DateBesideTime => Fields::new("timestamp", reason.to_string()),
            FailureReason::Excess(ExceededLimit::State(_))
            | FailureReason::Undecided(ExceededLimit::State(_))
            | FailureReason::Incomplete(ExceededLimit::State(_)) => Fields::new("state_limit", reason.to_string()),
            FailureReason::Excess(_) | FailureReason::Undecided(_) | FailureReason::Incomplete(_) => {
                Fields::new("cost_limit", reason.to_string())
            }
        }
    }
}

/// What was published and may still join.
#[pyclass(frozen, module = "sardonyx._core")]
#[derive(Debug)]
pub(crate) struct JoinState {
    pub(crate) session: Session,
}

fn time_form(number: u8) -> PyResult<TimeForm> {
    TimeForm::numbered(number).map_err(|error| PyValueError::new_err(error.to_string()))
}

/// The columns of published documents.
struct Columns {
    payloads: Vec<ArrayRef>,
    /// Those given as text, which are null among the payloads.
    texts: Vec<ArrayRef>,
    ids: Vec<StringArray>,
    streams: Option<Vec<StringArray>>,
    times: Vec<Int64Array>,
    /// How the times were written; empty if all are instants.
    forms: Vec<TimeForm>,
    /// When they arrived; none where nobody asks.
    arrivals: Option<Arrivals>,
    /// What `current-dateTime()` is in the results that they complete.
    now: Option<Arrivals>,
    trees: Option<Trees>,
    undated: Undated,
    /// The `InputDocument::place` of each document; empty if no document has one.
    places: Vec<u64>,
}

impl Columns {
    fn new(
        payloads: Chunks,
        ids: Chunks,
        times: Chunks,
        streams: Option<Chunks>,
        texts: Option<Chunks>,
    ) -> PyResult<Columns> {
        let text = |array: Chunks, name: &str| -> PyResult<Vec<StringArray>> {
            array.0.iter().map(|chunk| strings(chunk, name)).collect()
        };
        let times = times
            .0
            .iter()
            .map(|chunk| match chunk.data_type() {
                DataType::Int64 => Ok(chunk.as_primitive::<Int64Type>().clone()),
                other => Err(PyTypeError::new_err(format!("timestamps must be int64 microseconds, not {other}"))),
            })
            .collect::<PyResult<Vec<_>>>()?;
        let streams = streams.map(|array| text(array, "streams")).transpose()?;
        let texts = texts.map(|texts| texts.0).unwrap_or_default();
        let columns = Columns {
            payloads: payloads.0,
            texts,
            ids: text(ids, "ids")?,
            streams,
            times,
            forms: Vec::new(),
            arrivals: None,
            now: None,
            trees: None,
            undated: Undated::All(false),
            places: Vec::new(),
        };
        let count: usize = columns.payloads.iter().map(|chunk| chunk.len()).sum();
        let lengths = [
            columns.ids.iter().map(Array::len).sum::<usize>(),
            columns.times.iter().map(Array::len).sum(),
            columns.streams.as_ref().map_or(count, |streams| streams.iter().map(Array::len).sum()),
            if columns.texts.is_empty() { count } else { columns.texts.iter().map(|chunk| chunk.len()).sum() },
        ];
        if lengths != [count; 4] || u32::try_from(count).is_err() {
            let [ids, times, streams, texts] = lengths;
            let message =
                format!("{count} payloads, {ids} ids, {times} timestamps, {streams} streams and {texts} texts");
            return Err(PyValueError::new_err(message));
        }
        Ok(columns)
    }

    /// Adds the `TimeForm` of each timestamp, from a `uint8` column.
    fn with_forms(mut self, forms: Option<Chunks>) -> PyResult<Columns> {
        for chunk in forms.iter().flat_map(|forms| &forms.0) {
            let numbers = chunk
                .as_primitive_opt::<UInt8Type>()
                .ok_or_else(|| PyTypeError::new_err("time_forms must be uint8"))?;
            for number in numbers.values() {
                self.forms.push(time_form(*number)?);
            }
        }
        Ok(self)
    }

    /// The streams: one for each document, or none.
    fn streams(&self) -> Vec<Option<&str>> {
        self.streams.iter().flatten().flat_map(|chunk| chunk.iter()).collect()
    }

    /// The documents as the core takes them; those that have no text are errors.
    fn given(&self, errors: &mut ErrorTable) -> PyResult<Vec<InputDocument<'_>>> {
        let rows = self.rows()?;
        (0..).zip(&rows).for_each(|(number, row)| row.refuse(number, errors));
        Ok(self.given_of(&rows, Some(""))?.into_iter().flatten().collect())
    }

    /// For each row its document, if it has a text, and an id or a `default_id`.
    fn given_of<'c>(
        &'c self,
        rows: &[Row<'c>],
        default_id: Option<&'c str>,
    ) -> PyResult<Vec<Option<InputDocument<'c>>>> {
        let times = self.times.iter().flat_map(|chunk| chunk.iter());
        let ids = self.ids.iter().flat_map(|chunk| chunk.iter());
        let arrivals = self.arrivals.as_ref().map(|own| own.each(rows.len())).transpose()?.unwrap_or_default();
        let undated = self.undated.each(rows.len())?;
        let given = (0..).zip(rows).zip(ids.zip(times)).map(|((number, row), (id, time))| {
            let Row::Present(input) = *row else { return None };
            let arrival = arrivals.get(number as usize).copied().flatten().unwrap_or(i64::MAX);
            let form = self.forms.get(number as usize).copied().unwrap_or(TimeForm::Instant);
            Some(InputDocument {
                number,
                input,
                id: id.or(default_id)?,
                time,
                form,
                is_undated: undated[number as usize],
                arrival,
                place: self.places.get(number as usize).copied().unwrap_or_default(),
            })
        });
        Ok(given.collect())
    }

    fn rows(&self) -> PyResult<Vec<Row<'_>>> {
        let streams = self.streams();
        let mut documents = rows(&self.payloads, &streams)?;
        for (document, text) in documents.iter_mut().zip(rows(&self.texts, &streams)?) {
            if matches!(document, Row::Missing) {
                *document = text;
            }
        }
        arrivals::assign(self.now.as_ref(), &mut documents)?;
        trees::assign(self.trees.as_ref(), &mut documents)?;
        Ok(documents)
    }
}

#[pymethods]
impl JoinState {
    #[new]
    #[pyo3(signature = (*, lateness_us, ahead_us, state_bytes, memory_bytes, results, cost_limit, grace_us=0,
                        hold_timeout_us=0, ahead_us_by_stream=None, declared_times=Vec::new(), time_zones=Vec::new()))]
    #[allow(clippy::too_many_arguments)] // they are Python's
    fn new(
        py: Python<'_>,
        lateness_us: i64,
        ahead_us: i64,
        state_bytes: usize,
        memory_bytes: usize,
        results: bool,
        cost_limit: u64,
        grace_us: i64,
        hold_timeout_us: i64,
        ahead_us_by_stream: Option<BTreeMap<String, i64>>,
        declared_times: Vec<DeclaredTime<'_>>,
        time_zones: Vec<(Option<String>, TimeZone)>,
    ) -> PyResult<JoinState> {
        let paths = timestamp_paths(py, declared_times, time_zones)?;
        let ahead_us_by_stream = ahead_us_by_stream.unwrap_or_default();
        let settings = Settings {
            lateness_us,
            hold_timeout_us,
            grace_us,
            ahead_us,
            ahead_us_by_stream,
            zones_digest: paths.zones_digest(),
            state_bytes,
            cache_bytes: memory_bytes,
            results,
            cost_limit,
        };
        Ok(JoinState { session: Session::new(settings, paths) })
    }

    /// Publishes documents; each is a batch of its own unless they are published `together`. With `matching`,
    /// filters and transformations are asked in the same parse.
    #[pyo3(signature = (index, payloads, ids, timestamps_us, streams=None, texts=None, together=false, threads=1,
                        arrivals_us=None, now_us=None, trees=None, undated=Undated::All(false), matching=None,
                        time_forms=None, places=None))]
    #[allow(clippy::too_many_arguments)] // they are Python's
    fn publish<'py>(
        &self,
        py: Python<'py>,
        index: &Index,
        payloads: Chunks,
        ids: Chunks,
        timestamps_us: Chunks,
        streams: Option<Chunks>,
        texts: Option<Chunks>,
        together: bool,
        threads: usize,
        arrivals_us: Option<Arrivals>,
        now_us: Option<Arrivals>,
        trees: Option<Trees>,
        undated: Undated,
        matching: Option<Matching>,
        time_forms: Option<Chunks>,
        places: Option<Vec<u64>>,
    ) -> PyResult<Bound<'py, PyDict>> {
        let columns = Columns::new(payloads, ids, timestamps_us, streams, texts)?.with_forms(time_forms)?;
        let places = places.unwrap_or_default();
        let columns = Columns { arrivals: arrivals_us, now: now_us, trees, undated, places, ..columns };
        let how =
            BatchOptions { together, output: OutputOptions { counts_only: false, output_bytes: index.output_bytes() } };
        let (view, tables, matched) = work(py, || {
            let ((view, outcome, errors), matched) = match &matching {
                None => (self.published(index, &columns, threads, how)?, Vec::new()),
                Some(matching) => self.published_and_matched(index, &columns, threads, how, matching)?,
            };
            Ok((view, outcome_tables(outcome, errors)?, matched))
        })?;
        let dict = outcome_dict(py, tables)?;
        dict.set_item("view", View(view))?;
        if matching.is_some() {
            let matched = matched.iter().map(|table| table.to_pyarrow(py));
            dict.set_item("matched", matched.collect::<PyResult<Vec<_>>>()?)?;
        }
        Ok(dict)
    }

    /// As `publish` with `matching`, for one document: scalars in, and tuples out.
    #[allow(clippy::too_many_arguments)] // they are Python's
    fn publish_one<'py>(
        &self,
        py: Python<'py>,
        index: &Index,
        payload: Payload,
        stream: Option<&str>,
        now_us: Option<i64>,
        names: Names<'py>,
        matcher: &str,
        hits: bool,
        fields: Option<&FieldReader>,
        place: u64,
        timing: (Option<i64>, u8, bool, i64),
    ) -> PyResult<Bound<'py, PyTuple>> {
        let (time, form, is_undated, arrival) = timing;
        let (matcher, form, input) = (Matcher::named(matcher)?, time_form(form)?, payload.input(stream, now_us));
        let given = names.0.to_str().ok().map(|id| InputDocument {
            number: 0,
            input,
            id,
            time,
            form,
            is_undated,
            arrival,
            place,
        });
        let also = Also { routing: None, fields, checker: None, joins: Some(&self.session), hits };
        let take_apart = |view: &subscriptions::View| {
            let (answer, extract) = index.answer_one(view, input, matcher, 1, also);
            let mut taken = ExtractedBatch::default();
            if let Some((given, extract)) = given.as_ref().zip(extract) {
                taken.add(&view.joins, given, Ok(extract));
            }
            (taken.documents, (answer, taken.unreadable))
        };
        let output = OutputOptions { counts_only: false, output_bytes: index.output_bytes() };
        let how = BatchOptions { together: true, output };
        let (view, (answer, unreadable), outcome) =
            work(py, || Ok(self.session.publish(|| index.subscriptions().view(), take_apart, how)))?;
        let mut errors = ErrorTable::default();
        add_unreadable(unreadable, &mut errors);
        let (rows, letters, fields) = answer.into_python(py, Some(&names), fields)?;
        let rest = append_rows(&rows, &outcome, errors, view, input.now)?;
        (rows, letters, fields, rest).into_pyobject(py)
    }

    /// Publishes documents and only counts what they join with.
    #[pyo3(signature = (index, payloads, ids, timestamps_us, streams=None, texts=None, together=false, threads=1))]
    #[allow(clippy::too_many_arguments)] // they are Python's
    fn count<'py>(
        &self,
        py: Python<'py>,
        index: &Index,
        payloads: Chunks,
        ids: Chunks,
        timestamps_us: Chunks,
        streams: Option<Chunks>,
        texts: Option<Chunks>,
        together: bool,
        threads: usize,
    ) -> PyResult<Bound<'py, PyDict>> {
        let columns = Columns::new(payloads, ids, timestamps_us, streams, texts)?;
        let (errors, outcome) = work(py, || {
            let how = BatchOptions {
                together,
                output: OutputOptions { counts_only: true, output_bytes: index.output_bytes() },
            };
            let (_, outcome, mut errors) = self.published(index, &columns, threads, how)?;
            add_errors(&outcome, &mut errors);
            Ok((errors.finish().map_err(arrow_error)?, outcome))
        })?;
        let dict = PyDict::new(py);
        dict.set_item("pairs", outcome.pairs)?;
        dict.set_item("notifications", outcome.count)?;
        dict.set_item("repetitions", outcome.repetitions)?;
        dict.set_item("errors", errors.to_pyarrow(py)?)?;
        Ok(dict)
    }

    /// Stage 1 alone: takes documents apart, and keeps nothing.
    #[pyo3(signature = (index, payloads, ids, timestamps_us, streams=None, texts=None, threads=1, time_forms=None))]
    #[allow(clippy::too_many_arguments)] // they are Python's
    fn witnesses<'py>(
        &self,
        py: Python<'py>,
        index: &Index,
        payloads: Chunks,
        ids: Chunks,
        timestamps_us: Chunks,
        streams: Option<Chunks>,
        texts: Option<Chunks>,
        threads: usize,
        time_forms: Option<Chunks>,
    ) -> PyResult<Bound<'py, PyDict>> {
        let columns = Columns::new(payloads, ids, timestamps_us, streams, texts)?.with_forms(time_forms)?;
        let (tables, warnings) = self.taken_apart(py, index, &columns, threads, false, |messages, errors| {
            let population = index.subscriptions().joins().snapshot();
            let warnings = self.session.warnings_about(&population, &messages);
            Ok((
                [witness_table(&population, &messages).map_err(arrow_error)?, errors.finish().map_err(arrow_error)?],
                warnings,
            ))
        })?;
        let dict = table_dict(py, ["witnesses", "errors"], tables)?;
        dict.set_item("warnings", named_warnings(&warnings))?;
        Ok(dict)
    }

    /// Stage 1 alone, as the tables of the literature: what each document binds, and the values of it.
    #[pyo3(signature = (index, payloads, ids, timestamps_us, streams=None))]
    fn witness_tables<'py>(
        &self,
        py: Python<'py>,
        index: &Index,
        payloads: Chunks,
        ids: Chunks,
        timestamps_us: Chunks,
        streams: Option<Chunks>,
    ) -> PyResult<Bound<'py, PyDict>> {
        let columns = Columns::new(payloads, ids, timestamps_us, streams, None)?;
        let found = self.taken_apart(py, index, &columns, 1, true, |messages, _| {
            let documents = messages.iter().map(|message| (message.number, message.witnesses.tuples.as_slice()));
            tables(documents).map_err(arrow_error)
        })?;
        table_dict(py, ["bindings", "values"], found)
    }

    /// Stage 2 alone: joins documents that were taken apart by `witnesses` with the same index.
    #[pyo3(signature = (index, table, together=true, arrival_us=None))]
    fn hear<'py>(
        &self,
        py: Python<'py>,
        index: &Index,
        table: Batches,
        together: bool,
        arrival_us: Option<i64>,
    ) -> PyResult<Bound<'py, PyDict>> {
        let Batches(batches) = table;
        let rows = batches.iter().map(WitnessRows::new).collect::<PyResult<Vec<_>>>()?;
        let tables = work(py, || {
            let joins = index.subscriptions().joins();
            let population = joins.snapshot();
            let messages = rows.iter().flat_map(|rows| rows.messages(&population, arrival_us.unwrap_or(i64::MAX)));
            let messages = messages.collect::<Read<Vec<_>>>().map_err(malformed)?;
            let how = BatchOptions {
                together,
                output: OutputOptions { counts_only: false, output_bytes: index.output_bytes() },
            };
            outcome_tables(self.session.join(joins, messages, how), ErrorTable::default())
        })?;
        outcome_dict(py, tables)
    }

    /// Fires what is due before a time, without moving the watermark.
    #[pyo3(signature = (index, time_us, now_us, held=None, limit=None, stream_sets=None))]
    #[allow(clippy::too_many_arguments)] // they are Python's
    fn advance<'py>(
        &self,
        py: Python<'py>,
        index: &Index,
        time_us: i64,
        now_us: i64,
        held: Option<Vec<String>>,
        limit: Option<usize>,
        stream_sets: Option<Vec<u64>>,
    ) -> PyResult<Bound<'py, PyDict>> {
        let (view, tables) = work(py, || {
            let (view, outcome) = self.advanced(index, time_us, now_us, &held.unwrap_or_default(), limit, stream_sets);
            Ok((view, outcome_tables(outcome, ErrorTable::default())?))
        })?;
        let dict = outcome_dict(py, tables)?;
        dict.set_item("view", View(view))?;
        Ok(dict)
    }

    /// As `advance`, with the answer in tuples.
    fn advance_rows<'py>(
        &self,
        py: Python<'py>,
        index: &Index,
        time_us: i64,
        now_us: i64,
        stream_sets: Option<Vec<u64>>,
    ) -> PyResult<Bound<'py, PyTuple>> {
        let (view, outcome) = work(py, || Ok(self.advanced(index, time_us, now_us, &[], None, stream_sets)))?;
        let rows = PyList::empty(py);
        let rest = append_rows(&rows, &outcome, ErrorTable::default(), view, now_us)?;
        (rows, rest).into_pyobject(py)
    }

    /// Replaces the progress of the inputs that are not caught up; returns whether that is a change.
    fn report_progress(&self, py: Python<'_>, index: &Index, inputs: time::Inputs) -> PyResult<bool> {
        work(py, || Ok(self.session.report_progress(index.subscriptions().joins(), time::progress_of(inputs))))
    }

    /// Whether the zone of local times decides which deadlines an advance to a time fires.
    fn is_ambiguous_advance(&self, py: Python<'_>, index: &Index, time_us: i64, is_local: bool) -> PyResult<bool> {
        work(py, || Ok(self.session.is_ambiguous_advance(index.subscriptions().joins(), time_us, is_local)))
    }

    /// Lets the current stream sets read local times as UTC beside any other time.
    fn keep_utc(&self, py: Python<'_>, index: &Index) {
        py.detach(|| self.session.keep_utc(index.subscriptions().joins()));
    }

    /// Lets the stream sets that keep UTC in another state do so here.
    fn keep_utc_like(&self, py: Python<'_>, other: &JoinState) {
        py.detach(|| self.session.keep_utc_like(&other.session));
    }

    /// For a restored state that does not tell the kinds of its documents: all but the `dated` streams were undated.
    fn assume_undated_except(&self, py: Python<'_>, dated: Vec<String>) {
        py.detach(move || self.session.assume_undated_except(&dated));
    }

    /// The named streams that have had a document.
    fn used_streams(&self, py: Python<'_>) -> Vec<String> {
        py.detach(|| self.session.used_streams())
    }

    /// The time of each stream set.
    fn stream_sets(&self, py: Python<'_>, index: &Index) -> PyResult<Vec<time::StreamSet>> {
        let all = work(py, || Ok(self.session.stream_sets(index.subscriptions().joins())))?;
        Ok(all.into_iter().map(time::stream_set).collect())
    }

    /// The timestamps of documents, and why some have none. Nothing is kept.
    #[pyo3(signature = (limits, payloads, ids, timestamps_us, streams=None, texts=None, trees=None, time_forms=None))]
    #[allow(clippy::too_many_arguments)] // they are Python's
    fn timestamps<'py>(
        &self,
        py: Python<'py>,
        limits: &Bound<'_, PyMapping>,
        payloads: Chunks,
        ids: Chunks,
        timestamps_us: Chunks,
        streams: Option<Chunks>,
        texts: Option<Chunks>,
        trees: Option<Trees>,
        time_forms: Option<Chunks>,
    ) -> PyResult<Bound<'py, PyDict>> {
        let limits = AllLimits::read(Some(limits))?.document;
        let columns =
            Columns { trees, ..Columns::new(payloads, ids, timestamps_us, streams, texts)?.with_forms(time_forms)? };
        let tables = work(py, || {
            let mut errors = ErrorTable::default();
            let (dated, unreadable) = self.session.timestamps(&limits, &columns.given(&mut errors)?);
            add_unreadable(unreadable, &mut errors);
            let numbers: ArrayRef = Arc::new(dated.iter().map(|(number, _)| *number).collect::<UInt32Array>());
            let times: ArrayRef = Arc::new(dated.iter().map(|(_, time)| *time).collect::<Int64Array>());
            let table = RecordBatch::try_from_iter([("document", numbers), ("timestamp_us", times)]);
            Ok([table.map_err(arrow_error)?, errors.finish().map_err(arrow_error)?])
        })?;
        table_dict(py, ["timestamps", "errors"], tables)
    }

    /// Begins and ends the pauses of absences, and moves their frontiers; returns whether that is a change.
    #[allow(clippy::too_many_arguments)] // what outages are made of
    fn pause(
        &self,
        py: Python<'_>,
        index: &Index,
        now_us: i64,
        down: Vec<(i64, i64)>,
        lasting: Vec<(Option<String>, i64)>,
        dated: Vec<String>,
        read: Vec<(Option<String>, Option<i64>)>,
        documents_follow: bool,
        separate: Vec<String>,
    ) -> PyResult<bool> {
        let outages = sardonyx_join::time::pauses::Outages {
            now: now_us,
            down,
            lasting,
            dated,
            read,
            documents_follow,
            separate,
        };
        work(py, || Ok(self.session.apply_outages(index.subscriptions().joins(), &outages)))
    }

    /// The pauses by which the documents of a stream may come later and still end an absence.
    fn pauses(&self, py: Python<'_>, stream: Option<&str>) -> PyResult<Vec<(i64, i64)>> {
        work(py, || Ok(self.session.with_pauses(|pauses| pauses.granted(stream))))
    }

    /// The moment that is some time after another, without downtime.
    fn after_uptime(&self, py: Python<'_>, start_us: i64, length_us: i64) -> PyResult<i64> {
        work(py, || Ok(self.session.with_pauses(|pauses| pauses.after_uptime(start_us, length_us))))
    }

    /// When the first deadline is due, once the pauses so far have postponed it.
    fn next_due_us(&self, py: Python<'_>, index: &Index) -> PyResult<Option<i64>> {
        work(py, || Ok(self.session.next_due(index.subscriptions().joins())))
    }

    /// The given joins whose published results can suppress a notification of another join.
    fn suppressing_publishers(&self, py: Python<'_>, index: &Index, ids: Vec<String>) -> PyResult<Vec<String>> {
        work(py, || Ok(self.session.suppressing_publishers(index.subscriptions().joins(), ids)))
    }

    /// How many deadlines an advance would fire, counted up to `most`.
    #[pyo3(signature = (time_us, most, stream_sets=None))]
    fn due_before(&self, py: Python<'_>, time_us: i64, most: usize, stream_sets: Option<Vec<u64>>) -> PyResult<usize> {
        let only = stream_sets.map(time::sorted);
        work(py, || {
            Ok(self.session.due_within(
                FiringScope::Advance { time: time_us, held: &[], only: only.as_deref(), is_by_clock: only.is_some() },
                most,
            ))
        })
    }

    /// What a subscription waits for.
    fn pending(&self, py: Python<'_>, index: &Index, subscription_id: &str, limit: usize) -> PyResult<time::Pending> {
        self.pending_of(py, index, subscription_id, limit)
    }

    /// The state and what it means, as bytes; `restore` takes them.
    fn save<'py>(&self, py: Python<'py>, index: &Index) -> PyResult<Bound<'py, PyBytes>> {
        let bytes = work(py, || Ok(self.session.save(index.subscriptions().joins())))?;
        Ok(PyBytes::new(py, &bytes))
    }

    /// Goes on where a saved state was. Gives the ids of the saved joins that have changed, and of those that are missing.
    fn restore(&self, py: Python<'_>, index: &Index, saved: PyBackedBytes) -> PyResult<(Vec<String>, Vec<String>)> {
        let dropped = work(py, || {
            sardonyx_join::upgrade::restore(&self.session, index.subscriptions().joins(), &saved).map_err(malformed)
        })?;
        Ok((dropped.changed, dropped.missing))
    }

    /// Counters and sizes.
    fn stats<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyDict>> {
        let dict = PyDict::new(py);
        for (name, count) in self.session.statistics().counts {
            dict.set_item(name, count)?;
        }
        Ok(dict)
    }

    /// The watermark in microseconds; None before the first document.
    #[getter]
    fn watermark_us(&self) -> Option<i64> {
        self.session.statistics().watermark
    }

    /// The largest timestamp in microseconds; None before the first document.
    #[getter]
    fn clock_us(&self) -> Option<i64> {
        self.session.statistics().clock
    }

    /// The lateness that applies to all streams together, in microseconds.
    #[getter]
    fn lateness_us(&self) -> i64 {
        self.session.statistics().lateness
    }

    /// The earliest due time in microseconds; None if nothing is pending.
    #[getter]
    fn next_deadline_us(&self) -> Option<i64> {
        self.session.statistics().next_deadline
    }
}

impl JoinState {
    /// Takes documents apart without the interpreter's lock, and does something with them.
    fn taken_apart<'c, T: Send>(
        &self,
        py: Python<'_>,
        index: &Index,
        columns: &'c Columns,
        threads: usize,
        without_bounds: bool,
        then: impl FnOnce(Vec<ExtractedDocument<'c>>, ErrorTable) -> Result<T, Failed> + Send,
    ) -> PyResult<T> {
        work(py, || {
            let mut errors = ErrorTable::default();
            let given = columns.given(&mut errors)?;
            let population = index.subscriptions().joins().snapshot();
            let population = if without_bounds { population.without_bounds() } else { Cow::Borrowed(&*population) };
            let taken = self.session.extract_batch(&population, index.document_limits(), &given, threads);
            add_unreadable(taken.unreadable, &mut errors);
            then(taken.documents, errors)
        })
    }

    /// Publishes documents to the joins alone.
    fn published(
        &self,
        index: &Index,
        columns: &Columns,
        threads: usize,
        how: BatchOptions,
    ) -> Result<Published, Failed> {
        let mut errors = ErrorTable::default();
        let given = columns.given(&mut errors)?;
        let take_apart = |view: &subscriptions::View| {
            let taken = self.session.extract_batch(&view.joins, index.document_limits(), &given, threads);
            (taken.documents, taken.unreadable)
        };
        let (view, unreadable, outcome) = self.session.publish(|| index.subscriptions().view(), take_apart, how);
        add_unreadable(unreadable, &mut errors);
        Ok((view, outcome, errors))
    }
}

/// The subscriptions of the moment in which documents were joined, what that led to, and the unreadable documents.
type Published = (subscriptions::View, Outcome, ErrorTable);

fn add_unreadable(unreadable: Vec<(u32, ExtractionError)>, errors: &mut ErrorTable) {
    unreadable.into_iter().for_each(|(number, reason)| errors.add(number, None, &reason.into()));
}

impl From<ExtractionError> for Fields {
    fn from(reason: ExtractionError) -> Fields {
        match reason {
            ExtractionError::Document(error) => error.into(),
            ExtractionError::Timestamp(reason) => Fields::new("timestamp", reason),
        }
    }
}

fn add_errors(outcome: &Outcome, errors: &mut ErrorTable) {
    for refused in &outcome.refused {
        errors.add(refused.number, None, &(&refused.reason).into());
    }
    for failure in &outcome.failures {
        errors.add(failure.number, Some(&failure.subscription_id), &(&failure.error).into());
    }
}

fn table_dict<'py, const N: usize>(
    py: Python<'py>,
    names: [&str; N],
    tables: [RecordBatch; N],
) -> PyResult<Bound<'py, PyDict>> {
    let dict = PyDict::new(py);
    for (name, table) in names.into_iter().zip(tables) {
        dict.set_item(name, table.to_pyarrow(py)?)?;
    }
    Ok(dict)
}

/// Rows of a table of witnesses.
pub(crate) struct WitnessRows {
    documents: UInt32Array,
    ids: StringArray,
    streams: StringArray,
    times: Int64Array,
    undated: Vec<bool>,
    witnesses: LargeBinaryArray,
}

impl WitnessRows {
    pub(crate) fn new(batch: &RecordBatch) -> PyResult<WitnessRows> {
        let column = |name: &str| {
            let missing = || PyValueError::new_err(format!("the table of witnesses has no column {name:?}"));
            batch.column_by_name(name).ok_or_else(missing)
        };
        let typed = |name: &str, kind: DataType| -> PyResult<ArrayRef> {
            let column = column(name)?;
            if column.data_type() == &kind {
                return Ok(column.clone());
            }
            Err(PyTypeError::new_err(format!("column {name:?} must be {kind}, not {}", column.data_type())))
        };
        let undated = batch.column_by_name("undated").map(|column| Undated::Each(Chunks(vec![column.clone()])));
        Ok(WitnessRows {
            undated: undated.unwrap_or(Undated::All(false)).each(batch.num_rows())?,
            documents: typed("document", DataType::UInt32)?.as_primitive::<UInt32Type>().clone(),
            ids: strings(column("document_id")?, "document_id")?,
            streams: strings(column("stream")?, "stream")?,
            times: typed("timestamp_us", DataType::Int64)?.as_primitive::<Int64Type>().clone(),
            witnesses: typed("witnesses", DataType::LargeBinary)?.as_binary::<i64>().clone(),
        })
    }

    pub(crate) fn messages<'r>(
        &'r self,
        population: &Population,
        arrival: i64,
    ) -> impl Iterator<Item = Read<ExtractedDocument<'r>>> {
        (0..self.documents.len()).map(move |row| {
            let stream = self.streams.is_valid(row).then(|| self.streams.value(row));
            let (number, id, time) = (self.documents.value(row), self.ids.value(row), self.times.value(row));
            let mut document =
                decode_document(population, number, stream, id, time, arrival, self.witnesses.value(row))?;
            document.is_undated = self.undated[row];
            Ok(document)
        })
    }
}

fn witness_table(population: &Population, messages: &[ExtractedDocument<'_>]) -> Result<RecordBatch, ArrowError> {
    let mut witnesses = LargeBinaryBuilder::new();
    for message in messages {
        witnesses.append_value(encode_witnesses(population, message));
    }
    let columns: Vec<(&str, ArrayRef, bool)> = vec![
        ("document", Arc::new(messages.iter().map(|message| message.number).collect::<UInt32Array>()), false),
        ("document_id", Arc::new(messages.iter().map(|message| Some(message.id)).collect::<StringArray>()), false),
        ("stream", Arc::new(messages.iter().map(|message| message.stream).collect::<StringArray>()), true),
        ("timestamp_us", Arc::new(messages.iter().map(|message| message.time).collect::<Int64Array>()), false),
        ("witnesses", Arc::new(witnesses.finish()), false),
    ];
    RecordBatch::try_from_iter_with_nullable(columns)
}
