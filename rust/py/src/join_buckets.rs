//! Joins in hash buckets, for Spark's executors.

use crate::arrow::{Batches, Chunks, to_pyarrow};
use crate::errors::{Failed, arrow_error, malformed, work};
use crate::index::Index;
use crate::joins::time::{Inputs, progress_of};
use crate::joins::{JoinState, WitnessRows, outcome_dict, outcome_tables};
use crate::matches::ErrorTable;
use crate::upgrade::complete_progress;
use arrow_array::cast::AsArray;
use arrow_array::types::{UInt8Type, UInt64Type};
use arrow_array::{Array, ListArray, StringArray, UInt8Array};
use arrow_pyarrow::ToPyArrow;
use pyo3::exceptions::{PyTypeError, PyValueError};
use pyo3::prelude::*;
use pyo3::pybacked::PyBackedBytes;
use pyo3::types::{PyBytes, PyDict};
use sardonyx_join::buckets::{
    BatchInput, Bucket, FiredUntil, FiringProgress, MarkedOutcome, PartitionPlan, Retention, Routed, Segment,
    SharedBytes, copy_to_serial, route,
};
use sardonyx_join::time::watermarks::Watermarks;
use sardonyx_join::upgrade;
use std::num::NonZeroU32;
use std::sync::Arc;

/// How many documents were taken, the parcel of each bucket, the clocks of the streams, and the refusals.
type Parcels<'py> = (usize, Vec<Vec<u8>>, Clocks, Bound<'py, PyAny>);

/// The bytes of a `uint8` array, without a copy.
fn shared(Chunks(chunks): Chunks) -> PyResult<SharedBytes> {
    let array = chunks.first().filter(|_| chunks.len() == 1).and_then(|array| array.as_primitive_opt::<UInt8Type>());
    Ok(Arc::new(array.ok_or_else(|| PyTypeError::new_err("expected one uint8 array"))?.values().clone()))
}

/// Bytes as a `pyarrow.Buffer`, without a copy.
fn buffer(py: Python<'_>, bytes: Option<Vec<u8>>) -> PyResult<Option<Bound<'_, PyAny>>> {
    bytes
        .map(|bytes| UInt8Array::from(bytes).to_data().to_pyarrow(py)?.call_method0("buffers")?.get_item(1))
        .transpose()
}

fn segments_of(segments: &[Py<JoinSegment>]) -> Vec<Segment> {
    segments.iter().map(|segment| segment.get().0.clone()).collect()
}

/// Marks travel as little-endian words.
fn marks_of(bytes: &[u8]) -> Vec<u64> {
    bytes.as_chunks().0.iter().copied().map(u64::from_le_bytes).collect()
}

/// A [`FiringProgress`] as a dictionary, which streams store.
#[derive(FromPyObject, IntoPyObject)]
#[pyo3(from_item_all)]
struct FiredItems {
    /// The id, `done`, `certain` and `rung` of each stream set.
    #[pyo3(default)]
    sets: Vec<Vec<i128>>,
    rung_us: i64,
    mark: u64,
    epoch: u64,
}

impl TryFrom<FiredItems> for FiringProgress {
    type Error = PyErr;

    fn try_from(FiredItems { sets, rung_us, mark, epoch }: FiredItems) -> PyResult<FiringProgress> {
        let read = |numbers: Vec<i128>| {
            let time = |place: usize| i64::try_from(*numbers.get(place)?).ok();
            let until = FiredUntil { done: time(1)?, certain: time(2)?, rung: time(3).unwrap_or(i64::MIN) };
            Some((u64::try_from(numbers[0]).ok()?, until))
        };
        let sets = sets.into_iter().map(read).collect::<Option<_>>();
        let sets = sets.ok_or_else(|| PyValueError::new_err("a stream set needs an id and two times"))?;
        Ok(FiringProgress { sets, rung: rung_us, mark, epoch })
    }
}

impl From<FiringProgress> for FiredItems {
    fn from(FiringProgress { sets, rung, mark, epoch }: FiringProgress) -> FiredItems {
        let numbers = |(id, until): (u64, FiredUntil)| -> Vec<i128> {
            vec![id.into(), until.done.into(), until.certain.into(), until.rung.into()]
        };
        let sets = sets.into_iter().map(numbers).collect();
        FiredItems { sets, rung_us: rung, mark, epoch }
    }
}

/// The time of one bucket after a batch: its watermarks, how far its deadlines have fired, and which records it needs.
#[pyclass(frozen, module = "sardonyx._core")]
#[derive(Debug)]
pub(crate) struct JoinTime {
    watermarks: Watermarks,
    fired: Option<FiringProgress>,
    retention: Retention,
}

#[pymethods]
impl JoinTime {
    #[getter]
    fn needed_from_us(&self) -> i64 {
        self.retention.needed_from
    }

    #[getter]
    fn watermark_us(&self) -> Option<i64> {
        self.retention.highest
    }
}

/// An immutable part of one bucket's state.
#[pyclass(frozen, module = "sardonyx._core")]
#[derive(Debug)]
pub(crate) struct JoinSegment(Segment);

#[pymethods]
impl JoinSegment {
    #[new]
    fn new(py: Python<'_>, content: Chunks) -> PyResult<JoinSegment> {
        let bytes = shared(content)?;
        work(py, || upgrade::segment(bytes).map(JoinSegment).map_err(malformed))
    }

    #[getter]
    fn units(&self) -> u64 {
        self.0.tuples
    }

    #[getter]
    fn until_us(&self) -> i64 {
        self.0.until
    }

    fn has_any(&self, py: Python<'_>, marks: &[u8]) -> bool {
        py.detach(|| self.0.has_any(&marks_of(marks)))
    }

    fn checksum(&self, py: Python<'_>) -> String {
        format!("{:032x}", py.detach(|| self.0.checksum()))
    }
}

/// The key, the time and the entry of each clock.
type Clocks = Vec<(Vec<u8>, i64, Vec<u8>)>;

/// How the joins of an index are partitioned.
#[pyclass(frozen, module = "sardonyx._core")]
#[derive(Debug)]
pub(crate) struct JoinPlan {
    plan: Arc<PartitionPlan>,
    output_bytes: u64,
}

#[pymethods]
impl JoinPlan {
    #[new]
    #[pyo3(signature = (index, former, may_change, lost=0))]
    fn new(
        py: Python<'_>,
        index: &Index,
        former: Option<PyBackedBytes>,
        may_change: bool,
        lost: u64,
    ) -> PyResult<JoinPlan> {
        work(py, || {
            let plan =
                upgrade::partition_plan(index.subscriptions().joins().snapshot(), former.as_deref(), may_change, lost);
            Ok(JoinPlan { plan: Arc::new(plan.map_err(malformed)?), output_bytes: index.output_bytes() })
        })
    }

    fn placed_joins(&self, index: &Index) -> PyResult<Index> {
        index.with_only_joins(self.plan.population().clone())
    }

    #[getter]
    fn saved(&self) -> &[u8] {
        &self.plan.saved
    }

    #[getter]
    fn serial(&self) -> Vec<(&str, String)> {
        self.plan.serial.iter().map(|(id, reason)| (&**id, reason.to_string())).collect()
    }

    #[getter]
    fn moved(&self) -> Vec<&str> {
        self.plan.moved.iter().map(|id| &**id).collect()
    }

    #[pyo3(signature = (lateness_us, clock_us=None, watermarks=None, fired=None))]
    fn time(
        &self,
        py: Python<'_>,
        lateness_us: i64,
        clock_us: Option<i64>,
        watermarks: Option<&[u8]>,
        fired: Option<&Bound<'_, PyDict>>,
    ) -> PyResult<JoinTime> {
        let read = |stored: &Bound<'_, PyDict>| {
            complete_progress(&self.plan, stored.extract::<FiredItems>()?.try_into()?, stored)
        };
        let fired = fired.map(read).transpose()?;
        work(py, || {
            let watermarks =
                upgrade::watermarks(&self.plan, lateness_us, clock_us, watermarks.unwrap_or_default(), fired.as_ref())
                    .map_err(malformed)?;
            Ok(JoinTime { retention: Retention::new(&watermarks, fired.as_ref()), watermarks, fired })
        })
    }

    fn route<'py>(
        &self,
        py: Python<'py>,
        settings: &JoinState,
        table: Batches,
        buckets: NonZeroU32,
        arrival_us: i64,
        parcel_bytes: usize,
    ) -> PyResult<Parcels<'py>> {
        let mut taken = 0;
        let rows = table.0.iter().map(WitnessRows::new).collect::<PyResult<Vec<_>>>()?;
        let (parcels, clocks, errors) = work(py, || {
            let messages = rows.iter().flat_map(|rows| rows.messages(self.plan.population(), arrival_us));
            let routed = route(
                &self.plan,
                &settings.session.settings(),
                buckets.get(),
                parcel_bytes,
                messages.inspect(|_| taken += 1),
            );
            let (Routed { parcels, clocks, refused }, mut errors) = (routed.map_err(malformed)?, ErrorTable::default());
            refused.iter().for_each(|(number, refusal)| errors.add(*number, None, &refusal.into()));
            let clocks = clocks.into_iter().map(|clock| (clock.key, clock.rank, clock.entry)).collect();
            Ok((parcels, clocks, errors.finish().map_err(arrow_error)?))
        })?;
        Ok((taken, parcels, clocks, errors.to_pyarrow(py)?))
    }

    #[allow(clippy::too_many_arguments)] // they are Python's
    fn bucket(
        &self,
        py: Python<'_>,
        settings: &JoinState,
        parcels: Chunks,
        number: u32,
        buckets: NonZeroU32,
        arrival_us: i64,
        time: &JoinTime,
        segments: Option<Vec<Py<JoinSegment>>>,
        inputs: Inputs,
        advance_us: Option<i64>,
        advances: Vec<(u64, i64, i64)>,
        raised: Vec<(u64, i64)>,
        void: &[u8],
    ) -> PyResult<JoinBucket> {
        let (parcels, segments) = (shared(parcels)?, segments.as_deref().map(segments_of));
        let (buckets, output_bytes) = (buckets.get(), self.output_bytes);
        let batch = BatchInput {
            number,
            buckets,
            arrival: arrival_us,
            output_bytes,
            watermarks: time.watermarks.clone(),
            progress: progress_of(inputs),
            segments,
            fired: time.fired.clone(),
            advance: advance_us,
            advances,
            raised,
            void: marks_of(void),
        };
        let bucket = || Bucket::new(self.plan.clone(), settings.session.settings(), batch, parcels).map_err(malformed);
        Ok(JoinBucket(Some(work(py, bucket)?)))
    }

    fn merge<'py>(
        &self,
        py: Python<'py>,
        segments: Vec<Py<JoinSegment>>,
        is_serial: bool,
        time: &JoinTime,
        void: &[u8],
    ) -> PyResult<Option<Bound<'py, PyAny>>> {
        buffer(
            py,
            work(py, || Ok(self.plan.merge(is_serial, &time.retention, &marks_of(void), &segments_of(&segments))))?,
        )
    }

    fn carry<'py>(
        &self,
        py: Python<'py>,
        settings: &JoinState,
        segment: &JoinSegment,
        moved: Vec<String>,
        time: &JoinTime,
        void: &[u8],
    ) -> PyResult<Option<Bound<'py, PyAny>>> {
        let settings = settings.session.settings();
        let carried = || copy_to_serial(&self.plan, settings, &moved, &time.retention, &marks_of(void), &segment.0);
        buffer(py, work(py, || carried().map_err(malformed))?)
    }

    fn live_share(&self, py: Python<'_>, segment: &JoinSegment, is_serial: bool, time: &JoinTime) -> PyResult<f64> {
        work(py, || Ok(self.plan.live_share(is_serial, &time.retention, &segment.0)))
    }
}

/// One batch in one bucket.
#[pyclass(module = "sardonyx._core")]
#[derive(Debug)]
pub(crate) struct JoinBucket(Option<Bucket>);

fn finished() -> Failed {
    PyValueError::new_err("the bucket is finished").into()
}

#[pymethods]
impl JoinBucket {
    fn next_chunk<'py>(&mut self, py: Python<'py>, most_bytes: usize) -> PyResult<Option<Bound<'py, PyDict>>> {
        let chunk = work(py, || {
            let Some(chunk) = self.0.as_mut().ok_or_else(finished)?.next_chunk(most_bytes).map_err(malformed)? else {
                return Ok(None);
            };
            let tables = |MarkedOutcome { outcome, marks, error_marks }| -> Result<_, Failed> {
                let marks = [("marks", marks), ("error_marks", error_marks)].map(|(name, rows)| {
                    let lists = rows.into_iter().map(|row| Some(row.into_iter().map(Some)));
                    (name, ListArray::from_iter_primitive::<UInt64Type, _, _>(lists))
                });
                Ok((outcome_tables(outcome, ErrorTable::default())?, marks))
            };
            let outcomes = [("unique", tables(chunk.unique)?), ("repeated", tables(chunk.repeated)?)];
            Ok(Some((StringArray::from_iter(chunk.ids), outcomes)))
        })?;
        let Some((ids, outcomes)) = chunk else { return Ok(None) };
        let dict = PyDict::new(py);
        dict.set_item("document_ids", to_pyarrow(py, &ids)?)?;
        for (name, (tables, marks)) in outcomes {
            let outcome = outcome_dict(py, tables)?;
            for (column, lists) in marks {
                outcome.set_item(column, lists.to_data().to_pyarrow(py)?)?;
            }
            dict.set_item(name, outcome)?;
        }
        Ok(Some(dict))
    }

    fn finish<'py>(&mut self, py: Python<'py>) -> PyResult<Bound<'py, PyDict>> {
        let summary = work(py, || Ok(self.0.take().ok_or_else(finished)?.finish()))?;
        let dict = PyDict::new(py);
        dict.set_item("segment", buffer(py, summary.segment)?)?;
        dict.set_item("clock_us", summary.clock)?;
        dict.set_item("lateness_us", summary.lateness)?;
        dict.set_item("watermarks", summary.watermarks)?;
        let tentative: Vec<u8> = summary.fired.iter().flat_map(|fired| fired.mark.to_le_bytes()).collect();
        dict.set_item("fired", summary.fired.map(FiredItems::from))?;
        dict.set_item("tentative", PyBytes::new(py, &tentative))?;
        dict.set_item("next_deadline_us", summary.next_deadline)?;
        dict.set_item("stream_sets", summary.stream_sets)?;
        let allowed = summary.allowed_watermarks.iter().map(|each| (each.set, each.watermark, each.is_certain));
        dict.set_item("allowed_watermarks", allowed.collect::<Vec<_>>())?;
        dict.set_item("open_deadlines", summary.open_deadlines)?;
        dict.set_item("documents", summary.documents)?;
        dict.set_item("late_documents", summary.late)?;
        dict.set_item("repetitions", summary.repetitions)?;
        let void: Vec<u8> = summary.void.into_iter().flat_map(u64::to_le_bytes).collect();
        dict.set_item("void", PyBytes::new(py, &void))?;
        dict.set_item("units", summary.tuples)?;
        dict.set_item("loaded_units", summary.loaded)?;
        dict.set_item("hot_keys", summary.hot_keys)?;
        Ok(dict)
    }
}
