"""From batches of documents to the values of the matcher's column, within one task."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from typing import NamedTuple

import pyarrow as pa
import pyarrow.compute as pc

from sardonyx.inputs import payloads
from sardonyx.inputs.documents import FileReader
from sardonyx.inputs.file_batches import escaped
from sardonyx.inputs.files import with_hints
from sardonyx.inputs.items import numbers
from sardonyx.model import DeadLetter
from sardonyx.spark.column.task import ColumnTask, MatchTask
from sardonyx.spark.schemas import FILE_PATH
from sardonyx.spark.sources.files import TaskInput
from sardonyx.spark.tasks.batches import TaskBatch, TaskBatches

__all__ = ["matched"]


class _Waiting(NamedTuple):
    """A batch that the task has been given, and has not answered in full."""

    given: TaskBatch
    ids: pa.Array
    unread: dict[int, DeadLetter]


def matched(
    task: ColumnTask, documents: TaskInput, arrival_us: int, reader: FileReader | None = None
) -> Iterator[pa.RecordBatch]:
    """The columns `document_id`, `matches` and perhaps `FILE_PATH` for all documents, from the task of a `Matcher`.

    The `error` of a document that could not be read says why. With a `reader`, errors have hints about its options.
    The documents of a concatenated file may follow the other documents of its batch.
    """
    batches = TaskBatches(documents, task.fields if isinstance(task, MatchTask) else None)
    waiting: deque[_Waiting] = deque()

    def arguments() -> Iterator[tuple[pa.Array, ...]]:
        for with_paths in batches:  # a task answers a batch before it takes the next, so no insertion comes too late
            batch = with_paths.documents
            given, ids = payloads.many(*batch.for_matching()), batch.ids().cast(pa.string())
            unread = {
                row: error if isinstance(error, DeadLetter) else DeadLetter.of(error)
                for row, error in given.unreadable.items()
            }
            waiting.append(_Waiting(with_paths, ids, unread | batch.unread()))
            for part in given.parts:
                count = len(part.payloads)
                streams = pa.nulls(count, pa.string()) if part.streams is None else part.streams
                yield part.payloads, ids.slice(part.start, count), streams, pa.repeat(arrival_us, count)

    start = 0
    for values in task(arguments()):
        batch = waiting[0]
        has_errors = values.field("error").null_count < len(values)
        column = _with_reasons(values, batch, start, reader) if has_errors else values
        rows = pa.record_batch([batch.ids.slice(start, len(values)), column], ["document_id", "matches"])
        answered = batch.given.slice(start, len(values))
        if answered.paths is not None:
            rows = rows.append_column(FILE_PATH, answered.paths)
        failed_rows = pc.indices_nonzero(values.field("error").is_valid()).to_pylist() if has_errors else ()
        if split := batches.split(answered, failed_rows):
            batches.insert(answered, split)
            rows = rows.filter(pa.array([row not in split for row in range(len(rows))]))
        if len(rows):
            yield rows
        start += len(values)
        if start == len(batch.ids):
            waiting.popleft()
            start = 0


def _with_reasons(values: pa.StructArray, batch: _Waiting, start: int, reader: FileReader | None) -> pa.StructArray:
    """The values for the documents from row `start` on, with the errors that `sardonyx convert` reports."""
    errors = values.field("error")
    rows, reasons = pc.indices_nonzero(errors.is_valid()).cast(pa.int64()), []
    for row, error in zip(rows.to_pylist(), errors.drop_null().to_pylist(), strict=True):
        if (letter := batch.unread.get(start + row)) is None:
            letter = DeadLetter(document_id=batch.ids[start + row].as_py(), **error)
            letter = letter if reader is None else with_hints(letter, reader)
        reasons.append(letter.error() | {"message": escaped(letter.message)})
    members, places = values.flatten(), pc.index_in(numbers(0, len(values)), rows)
    members[values.type.get_field_index("error")] = pa.array(reasons, errors.type).take(places)
    return pa.StructArray.from_arrays(members, fields=list(values.type))
