"""`RowTask`: an executor publishes the rows of a partition of the user's DataFrame."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass

import pyarrow as pa

from sardonyx.inputs.messages import Message
from sardonyx.model import DeadLetter, from_microseconds
from sardonyx.spark.publishing.target import Target
from sardonyx.store.pipelines import Counts, Options, Run

__all__ = ["COUNTS", "RowTask"]

COUNTS = ", ".join(f"{name} long" for name in Counts._fields)
"""The schema of the task's one row."""

_ROWS = 500


@dataclass(frozen=True, slots=True)
class RowTask:
    """For `mapInArrow`, over a payload, a name, and a time in microseconds."""

    target: Target
    run: Run
    options: Options

    def __call__(self, batches: Iterable[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
        """Publish the rows in their order, and give the `Counts`."""
        counts = Counts()
        with self.target.writing(self.run, self.options) as source:
            for batch in batches:
                for start in range(0, batch.num_rows, _ROWS):
                    counts = Counts.total((counts, source.publish(_messages(batch.slice(start, _ROWS)))))
        yield pa.RecordBatch.from_pylist([counts._asdict()])


def _messages(rows: pa.RecordBatch) -> list[Message]:
    is_text = rows.column(0).type in (pa.string(), pa.large_string())
    # Spark does not check its strings.
    bodies, names = (each.cast(pa.large_binary()).to_pylist() for each in rows.columns[:2])
    return [_message(*row, is_text) for row in zip(bodies, names, rows.column(2).to_pylist(), strict=True)]


def _message(body: bytes | None, name: bytes | None, time_us: int | None, is_text: bool) -> Message:
    document_id = (name or b"").decode(errors="backslashreplace")
    message = Message(body, document_id, document_id or None)
    if not body:
        return message._replace(fault=DeadLetter("missing_payload", "the row has no payload"))
    if not document_id:
        return message._replace(fault=DeadLetter("invalid_field", "the row has no document_id"))
    try:
        timestamp = None if time_us is None else from_microseconds(time_us)
        # A string is decoded already, whatever its XML declaration says.
        return Message(body.decode() if is_text else body, document_id, document_id, timestamp)
    except OverflowError:
        return message._replace(fault=DeadLetter("timestamp", "the row's timestamp is not in the years 1 to 9999"))
    except UnicodeDecodeError:
        return message._replace(fault=DeadLetter("encoding", "the row's payload is a string that is not UTF-8"))
