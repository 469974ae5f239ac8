"""Deciding in Spark's Python workers which documents the service may need."""

from __future__ import annotations

import gzip
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass

import pyarrow as pa
import pyarrow.compute as pc
from pyspark.sql.types import BinaryType, StringType, StructType

from sardonyx import _core
from sardonyx.errors import DocumentError
from sardonyx.inputs.encoding import as_bytes
from sardonyx.inputs.envelopes import Envelope, unwrap
from sardonyx.inputs.parsed import trees_of, with_tree
from sardonyx.settings import Limits
from sardonyx.spark.column.answers import answers
from sardonyx.spark.schemas import arrow_type
from sardonyx.spark.worker import IndexReference

__all__ = ["ENVELOPE", "WANTED", "WantedTask"]

WANTED, ENVELOPE = "wanted\n", "envelope\n"
"""How the ids of filters begin: they name a target, whose search ends at the first hit."""


@dataclass(frozen=True, slots=True)
class WantedTask:
    """`payload`, `document_id` and `stream` in; a wanted document's `payload` out, or the `failure` to get it.

    What cannot be parsed or decided here is wanted: the service has its own limits, and keeps the dead letters.
    """

    index: IndexReference
    envelopes: Sequence[Envelope]
    limits: Limits
    compress_above_bytes: int
    """A larger payload might not fit into a record."""
    kind = StructType().add("payload", BinaryType()).add("failure_kind", StringType()).add("failure", StringType())

    def __call__(self, columns: Iterable[tuple[pa.Array, ...]]) -> Iterator[pa.Array]:
        """Decide on all batches of one task."""
        index = self.index.index()
        # The trees of a portion's envelopes and wanted documents, by payload, because `ask` may not get every row.
        trees: dict[bytes | str, _core.Tree] = {}

        def ask(documents: pa.RecordBatch) -> tuple[pa.RecordBatch, pa.RecordBatch]:
            payloads = documents.column("payload")
            trees.clear()
            hits, errors, kept = index.route_batch(payloads, documents.column("stream"), keep_trees=True)
            trees.update((payloads[row].as_py(), tree) for row, tree in kept.items())
            return pa.record_batch(hits), pa.record_batch(errors)

        for part, hits, errors in answers(columns, ("payload", "document_id", "stream"), self.index, ask):
            payloads = part.column("payload")
            wanted = _rows(hits, WANTED)
            kinds: list[str | None] = [None] * part.num_rows
            failures = kinds.copy()
            for error in errors.select(["document", "kind", "message"]).to_pylist():
                if payloads[row := error["document"]].is_valid and part.column("document_id")[row].is_valid:
                    wanted.add(row)
                else:
                    kinds[row], failures[row] = error["kind"], error["message"]
            sent: list[bytes | None] = [None] * part.num_rows
            for row in wanted | _rows(hits, ENVELOPE):
                payload = _value(payloads[row])
                payload = with_tree(payload, trees.get(payload))
                if row in wanted or self._holds_wanted(index, payload, part.column("stream")[row].as_py()):
                    value = as_bytes(payload)
                    sent[row] = gzip.compress(value, 6, mtime=0) if len(value) > self.compress_above_bytes else value
            arrays = [pa.array(sent, pa.binary()), pa.array(kinds, pa.string()), pa.array(failures, pa.string())]
            yield pa.StructArray.from_arrays(arrays, fields=list(arrow_type(self.kind)))

    def _holds_wanted(self, index: _core.Index, envelope: bytes | str, stream: str | None) -> bool:
        try:
            contents = [each for kind in self.envelopes for each in unwrap(envelope, [kind], self.limits)]
        except DocumentError:
            return True
        payloads, streams = pa.array(contents, pa.binary()), pa.array([stream] * len(contents), pa.string())
        hits, errors = map(pa.record_batch, index.route_batch(payloads, streams, trees=trees_of(contents)))
        return bool(errors.num_rows or _rows(hits, WANTED))


def _rows(hits: pa.RecordBatch, target: str) -> set[int]:
    is_target = pc.starts_with(hits["subscription_id"].dictionary_decode(), target)
    return set(hits["document"].filter(is_target).to_pylist())


def _value(payload: pa.Scalar) -> bytes | str:
    try:
        value: bytes | str = payload.as_py()
    except UnicodeDecodeError:  # Spark does not check its strings
        return bytes(payload.as_buffer())
    return value
