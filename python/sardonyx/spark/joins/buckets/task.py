"""The two stages in Spark's Python workers: routing documents to buckets, and joining one bucket.

Everything between the stages, and in a stream after them too, travels as a few large binary *packets*. So the JVM
handles no row for each document, and a result that many subscriptions share is expanded only when it is read.

Each joined row has the *marks* of the batch's documents that it depends on. `unpack` drops a stream's rows with a
*void* mark, which is that of a duplicate; see rust/join/src/buckets/marks.rs, and for deadlines alarms.rs there.
"""

from __future__ import annotations

import json
import mmap
import tempfile
from collections import Counter
from collections.abc import Generator, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cache
from itertools import count
from typing import TYPE_CHECKING, Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
from pyspark.sql.types import LongType, StructField, StructType

from sardonyx import _core
from sardonyx.joins.extraction import Extractor
from sardonyx.joins.output import JoinOutput, JoinWarning, summarised
from sardonyx.joins.progress import InputProgress
from sardonyx.joins.undated import are_undated
from sardonyx.notification_ids import NotificationIds
from sardonyx.spark.column.task import WitnessTask
from sardonyx.spark.joins.buckets.segments import BucketState, byte_array, scratch_directory
from sardonyx.spark.joins.frames import FLAT
from sardonyx.spark.joins.rows import error_rows, joined_rows
from sardonyx.spark.joins.timing import Advance
from sardonyx.spark.joins.waiting import trial_advances, waiting_in_bucket
from sardonyx.spark.schemas import JOINED_IN_FULL
from sardonyx.spark.task_overhead import reduce_task_overhead
from sardonyx.spark.worker import OUTPUT_BYTES, row_bytes, spans
from sardonyx.system.arrays import packed

if TYPE_CHECKING:
    from pyspark import Broadcast

__all__ = [
    "PACKETS",
    "PARCEL",
    "REPEATED",
    "REPORT",
    "SERIAL",
    "UNIQUE",
    "WITH_MARK",
    "BucketTask",
    "Packet",
    "unpack",
    "with_mark_column",
]

PACKETS = "label int, kind int, content binary"
"""`label` stands for the bucket, see `labels`."""

SERIAL = -1
"""The label of the serial bucket."""

PARCEL, UNIQUE, REPEATED, REPORT, TICK = range(5)
"""Kinds of packet: witnesses for a bucket; joined rows; rows that another bucket may give too; counters, as JSON; and
without content, that buckets are to run also without documents."""

PACKET_BYTES = 1024 * 1024
"""Size at which a packet is sent."""

ROUTED_DOCUMENTS = 2048
"""Most documents in one call of the core."""

SPILL_BYTES = 256 * 1024 * 1024
"""A bucket with more input maps it from a temporary file."""

WITH_MARK = StructType([*JOINED_IN_FULL, StructField("mark", LongType())])
"""Joined rows with a dead letter's last mark, which is equal in its copies from other buckets."""

Packet = tuple[int, int, bytes | bytearray | pa.Buffer]
_Output = tuple[int, pa.RecordBatch | dict[str, Any]]
"""The kind of a packet, with rows of `frames.ROWS` and their marks, or with a report."""

_PLANS: dict[tuple[_core.Index, str | None], tuple[_core.JoinPlan, _core.Index]] = {}
_CACHED_PLANS = 2
_REPORTED = (
    "units",
    "hot_keys",
    "clock_us",
    "lateness_us",
    "next_deadline_us",
    "stream_sets",
    "allowed_watermarks",
    "open_deadlines",
)
_MARKS = pa.field("marks", pa.list_(pa.uint64()))


@dataclass(frozen=True, slots=True)
class BucketTask:
    """What both stages need to know of a table or micro-batch."""

    witnesses: WitnessTask
    buckets: int
    ids: NotificationIds
    plan_name: str | None = None
    saved_plan: Broadcast[bytes] | None = None
    """The plan of a stream. That of a table follows from the index alone."""
    void: Broadcast[bytes] | None = None
    """The void marks of a stream's last batch, whose units are still in the state."""
    carried: tuple[Broadcast[bytes], ...] = ()
    """Segments from `carry`, for the serial bucket."""
    advance_us: int | None = None
    """What is due before this time fires after the documents. A table's default includes its largest timestamp."""
    revisions: bytes = b""
    """The void marks of a first pass over a table. They belong to revisions that only some buckets recognised."""
    progress: tuple[InputProgress, ...] = ()
    """The inputs of a stream that are not caught up after this batch."""
    advances: tuple[Advance, ...] = ()
    """As in `Timing`."""
    raised: tuple[tuple[int, int], ...] = ()
    """The `raised_watermarks` of a stream's last batch."""
    counts_waiting: bool = False
    """Whether a stream's reports count the results that wait for later time."""

    def route(self, batches: Iterable[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
        """Stage 1: from the columns of `WitnessTask` to packets."""
        (plan, joins), settings = self._plan(), Extractor(self.witnesses.state).compiled
        pending = {label: bytearray() for label in labels(self.buckets)}
        extremes: dict[bytes, tuple[int, bytes]] = {}

        def flush(least: int) -> Iterator[pa.RecordBatch]:
            if full := [(label, PARCEL, parcel) for label, parcel in pending.items() if len(parcel) >= least]:
                pending.update({label: bytearray() for label, _, _ in full})
                yield _batch(full)

        arrival_us = self.witnesses.arrival_us
        for documents, witnesses, errors in self.witnesses.portions(joins, (tuple(each.columns) for each in batches)):
            readable, failures = documents.select(["stream", "timestamp"]).take(witnesses["document"]), [errors]
            flagged = witnesses.append_column("undated", are_undated(readable, self.witnesses.state["timestamps"]))
            start = 0
            while rest := flagged.slice(start, ROUTED_DOCUMENTS):
                taken, parcels, clocks, refused = plan.route(settings, rest, self.buckets, arrival_us, PACKET_BYTES)
                start += taken
                failures.append(refused)
                for key, rank, entry in clocks:
                    extremes[key] = max(extremes.get(key, (rank, entry)), (rank, entry))
                for parcel, more in zip(pending.values(), parcels, strict=True):
                    parcel.extend(more)
                yield from flush(1 if sum(map(len, pending.values())) > OUTPUT_BYTES else PACKET_BYTES)
            for rows in filter(len, failures):
                yield _batch([(SERIAL, UNIQUE, packed(_marked(error_rows(documents["document_id"], rows)), None))])
        for parcel in pending.values():
            parcel.extend(b"".join(entry for _, entry in extremes.values()))
        yield from flush(1)

    def tick(self) -> pa.RecordBatch:
        """Packets that make every bucket run."""
        return _batch([(label, TICK, b"") for label in labels(self.buckets)])

    def join(self, label: int, packets: Iterable[Packet], state: BucketState) -> Iterator[Packet]:
        """Stage 2 of a stream: the `outputs` of one bucket, as packets."""
        for kind, output in self.outputs(label, packets, state):
            yield label, kind, json.dumps(output).encode() if isinstance(output, dict) else packed(output, None)

    def outputs(self, label: int, packets: Iterable[Packet], state: BucketState | None) -> Iterator[_Output]:
        """Join all packets of one bucket, with the `state` of a stream."""
        parcels, has_tick = yield from _gather(packets)
        plan, _ = self._plan()
        number, lateness_us = labels(self.buckets).index(label), self.witnesses.state["lateness_us"]
        if not len(parcels) and not has_tick:  # otherwise all buckets run
            return
        void = self.revisions if self.void is None else self.void.value
        if state is not None and void:
            state.discard(plan, label == SERIAL, void, lateness_us)
        if state is not None and label == SERIAL:
            state.receive(plan, (segment.value for segment in self.carried), lateness_us)
        time = plan.time(lateness_us) if state is None else state.time(plan, lateness_us)
        segments = None if state is None else state.segments()
        settings = Extractor(self.witnesses.state).compiled
        batch = (parcels, number, self.buckets, self.witnesses.arrival_us)
        timing = (self.progress, self.advance_us, self.advances, self.raised)
        bucket = plan.bucket(settings, *batch, time, segments, *timing, void)
        has_repeated = False
        warnings = Counter[JoinWarning]()
        while chunk := bucket.next_chunk(2 * PACKET_BYTES):
            for kind, output in (
                (UNIQUE, JoinOutput.of(chunk["unique"])),
                (REPEATED, JoinOutput.of(chunk["repeated"])),
            ):
                warnings = summarised(warnings + Counter(output.warnings))
                if not output.is_empty:
                    has_repeated |= kind == REPEATED
                    yield from ((kind, rows) for rows in self._rows(chunk, output) if len(rows))
        summary = bucket.finish()
        report = {name: summary[name] for name in _REPORTED} | {
            "has_repeated": has_repeated,
            "warnings": [(*warning, count) for warning, count in warnings.items()],
            "void": summary["void"].hex(),
            "tentative": summary["tentative"].hex(),
        }
        if state is not None:
            report |= state.commit(plan, label == SERIAL, summary, lateness_us)
            advances = trial_advances(each[:3] for each in summary["stream_sets"]) if self.counts_waiting else []
            if advances:
                stored = (state.time(plan, lateness_us), state.segments())
                trial = plan.bucket(settings, byte_array(b""), *batch[1:], *stored, (), None, advances, (), b"")
                report["waiting"] = waiting_in_bucket(trial)
        yield REPORT, report

    def carry(self, state: BucketState, moved: list[str]) -> Iterator[bytes]:
        """What a hash bucket has of the joins that have `moved` to the serial bucket, as segments for that bucket."""
        (plan, _), settings = self._plan(), Extractor(self.witnesses.state).compiled
        time = state.time(plan, self.witnesses.state["lateness_us"])
        void = b"" if self.void is None else self.void.value
        for segment in state.segments():
            if (carried := plan.carry(settings, segment, moved, time, void)) is not None:
                yield bytes(carried)

    def _rows(self, chunk: Mapping[str, Any], output: JoinOutput) -> Iterator[pa.RecordBatch]:
        """The rows of one outcome of a chunk, with their marks."""
        index, arrival_us = self.witnesses.index.index(), self.witnesses.arrival_us
        rows = joined_rows(index, chunk["document_ids"], output, self.ids, arrival_us)
        yield _marked(notifications := next(rows), output.marks)
        yield _marked(next(rows), output.error_marks)
        for derived in filter(len, rows):  # a derived document has the id of its notification
            origins = pc.index_in(derived["document_id"], notifications["notification_id"])
            yield _marked(derived, pc.take(output.marks, origins))

    def _plan(self) -> tuple[_core.JoinPlan, _core.Index]:
        """The plan, and the index whose witnesses it routes."""
        key = (self.witnesses.index.index(), self.plan_name)
        if (planned := _PLANS.pop(key, None)) is None:
            saved = None if self.saved_plan is None else self.saved_plan.value
            plan = _core.JoinPlan(key[0], saved, may_change=saved is not None)
            planned = plan, plan.placed_joins(key[0])
        _PLANS[key] = planned
        if len(_PLANS) > _CACHED_PLANS:
            del _PLANS[next(iter(_PLANS))]
        return planned


def unpack(batches: Iterable[pa.RecordBatch], void: bytes, with_mark: bool = False) -> Iterator[pa.RecordBatch]:
    """From the content of packets to rows of `frames.FLAT`, in batches of bounded size; `void` marks are sorted.

    `with_mark` gives rows of `WITH_MARK`.
    """
    reduce_task_overhead()
    schema = FLAT.append(pa.field("mark", pa.int64())) if with_mark else FLAT
    for content in (content for batch in batches for content in batch.column(0)):
        for marked in pa.ipc.open_stream(content.as_py()):
            valid = _without(marked, np.frombuffer(void, "<u8")) if void else marked
            rows = with_mark_column(valid) if with_mark else valid.drop_columns(_MARKS.name)
            ends = np.concatenate([[0], np.cumsum(row_bytes(rows, "result").to_numpy())])
            for first, last in spans(ends, OUTPUT_BYTES):
                yield from pa.Table.from_batches([rows.slice(first, last - first)]).cast(schema).to_batches()


def with_mark_column(rows: pa.RecordBatch) -> pa.RecordBatch:
    """Replace the marks of rows with the column `mark`: the last mark of a dead letter, and 0 for other rows."""
    marks = np.zeros(len(rows), dtype=np.uint64)
    if rows["error"].null_count < len(rows):
        marks[pc.list_parent_indices(rows[_MARKS.name]).to_numpy()] = pc.list_flatten(rows[_MARKS.name]).to_numpy()
    column = pc.if_else(rows["error"].is_valid(), marks.view(np.int64), 0)
    return rows.drop_columns(_MARKS.name).append_column("mark", column)


def _marked(rows: pa.RecordBatch, marks: pa.Array | None = None) -> pa.RecordBatch:
    return rows.append_column(_MARKS, pa.nulls(len(rows), _MARKS.type) if marks is None else marks.cast(_MARKS.type))


def _without(rows: pa.RecordBatch, void: Any) -> pa.RecordBatch:
    """The rows that have none of some sorted marks."""
    marks = pc.list_flatten(rows[_MARKS.name]).to_numpy()
    is_void = void.take(np.searchsorted(void, marks), mode="clip") == marks
    is_kept = np.ones(len(rows), dtype=bool)
    is_kept[pc.list_parent_indices(rows[_MARKS.name]).to_numpy()[is_void]] = False
    return rows.filter(is_kept)


@cache
def labels(buckets: int) -> list[int]:
    """The grouping key of each bucket, the serial one last; they are keys of stored state.

    Spark's hash partitioning sends the label of bucket n to partition n. Plain numbers would leave a third of the
    partitions empty, and give others several buckets.

    >>> labels(4)
    [12, 6, 2, 0, -1]
    """
    found: dict[int, int] = {}
    for label in count():
        found.setdefault(_murmur3(label) % buckets, label)
        if len(found) == buckets:
            break
    return [*(found[number] for number in range(buckets)), SERIAL]


def _murmur3(value: int) -> int:
    """Spark's `hash` of an int."""
    mask = 2**32 - 1

    def rotated(word: int, bits: int) -> int:
        return (word << bits | (word & mask) >> (32 - bits)) & mask

    word = (rotated(42 ^ rotated(value * 0xCC9E2D51, 15) * 0x1B873593, 13) * 5 + 0xE6546B64) & mask ^ 4
    for shift, factor in ((16, 0x85EBCA6B), (13, 0xC2B2AE35), (16, 1)):
        word = (word ^ word >> shift) * factor & mask
    return word - (word >> 31 << 32)


def _gather(packets: Iterable[Packet]) -> Generator[_Output, None, tuple[pa.Array, bool]]:
    """Return the parcels as one array of bytes, and whether there was a tick; yield the dead letters of stage 1."""
    with tempfile.TemporaryFile(dir=scratch_directory()) as file:
        parcels = []
        size = 0
        has_tick = False
        for packet in packets:
            if packet[1] == TICK:
                has_tick = True
                continue
            if packet[1] != PARCEL:
                yield packet[1], pa.ipc.open_stream(packet[2]).read_next_batch()
                continue
            parcels.append(packet[2])
            if (size := size + len(packet[2])) > SPILL_BYTES:
                file.writelines(parcels)
                parcels.clear()
        if size <= SPILL_BYTES:
            return byte_array(b"".join(parcels)), has_tick
        file.flush()
        return byte_array(mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ)), has_tick


def _batch(packets: Sequence[Packet]) -> pa.RecordBatch:
    schema = pa.schema({"label": pa.int32(), "kind": pa.int32(), "content": pa.binary()})
    return pa.record_batch(list(zip(*packets, strict=True)), schema=schema)
