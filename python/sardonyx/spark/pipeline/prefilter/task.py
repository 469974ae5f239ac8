"""Deciding in Spark's Python workers which documents the service may need."""

from __future__ import annotations

import gzip
import logging
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cache
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc
from pyspark.sql.types import BinaryType, StringType, StructType

from sardonyx import _core
from sardonyx.errors import DocumentError, MissingExtraError
from sardonyx.inputs.encoding import as_bytes
from sardonyx.inputs.envelopes import Envelope, unwrap
from sardonyx.inputs.parsed import trees_of, with_tree
from sardonyx.profiles import Profile
from sardonyx.spark.column.answers import answers
from sardonyx.spark.schemas import arrow_type
from sardonyx.spark.worker import IndexReference
from sardonyx.subscriptions.key_paths import KeyPath

__all__ = ["ENVELOPE", "OUTLINE", "WANTED", "WantedTask"]

WANTED, OUTLINE, ENVELOPE = "wanted\n", "outline\n", "envelope\n"
"""How the ids of filters begin: they name a target, whose search ends at the first hit."""


@dataclass(frozen=True, slots=True)
class WantedTask:
    """`payload`, `document_id` and `stream` in; a wanted document's `payload` out, or the `failure` to get it.

    What cannot be parsed or decided here is wanted: the service has its own limits, and keeps the dead letters. Of an
    unwanted alert whose area or keys the service needs, the payload is an outline, and has that `content_type`.
    """

    index: IndexReference
    envelopes: Sequence[Envelope]
    compress_above_bytes: int
    """A larger payload might not fit into a record."""
    profiles: Sequence[Profile] = ()
    """Those whose alerts have outlines."""
    key_paths: Mapping[str | None, Collection[KeyPath]] = field(default_factory=dict)
    """The expressions of `once_per` by stream; those under None are for every stream."""
    kind = StructType().add("payload", BinaryType()).add("failure_kind", StringType()).add("failure", StringType())
    kind = kind.add("content_type", StringType())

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
            types, outlined = list[str | None]([None] * part.num_rows), _rows(hits, OUTLINE)
            envelopes = _rows(hits, ENVELOPE)
            for row in wanted | outlined | envelopes:
                payload, stream = _value(payloads[row]), part.column("stream")[row].as_py()
                payload = with_tree(payload, trees.get(payload))
                target = WANTED if row in wanted else OUTLINE if row in outlined else None
                if row in envelopes and target != WANTED:
                    target = self._target_of_contents(index, payload, stream) or target
                if target == OUTLINE and (outline := self._outline(payload, stream)) is not None:
                    sent[row], types[row] = outline
                elif target is not None:
                    value = as_bytes(payload)
                    sent[row] = gzip.compress(value, 6, mtime=0) if len(value) > self.compress_above_bytes else value
            arrays = [pa.array(sent, pa.binary()), *(pa.array(each, pa.string()) for each in (kinds, failures, types))]
            yield pa.StructArray.from_arrays(arrays, fields=list(arrow_type(self.kind)))

    def _target_of_contents(self, index: _core.Index, envelope: bytes | str, stream: str | None) -> str | None:
        try:
            contents = [each for kind in self.envelopes for each in unwrap(envelope, [kind], self.index.limits)]
        except DocumentError:
            return WANTED
        payloads, streams = pa.array(contents, pa.binary()), pa.array([stream] * len(contents), pa.string())
        hits, errors = map(pa.record_batch, index.route_batch(payloads, streams, trees=trees_of(contents)))
        return WANTED if errors.num_rows or _rows(hits, WANTED) else OUTLINE if _rows(hits, OUTLINE) else None

    def _outline(self, payload: bytes | str, stream: str | None) -> tuple[bytes, str] | None:
        """The body and its content type; None if the service must read the alert, as when the profiles disagree."""
        if (outlines := _outlines()) is None:
            return None
        paths = {*self.key_paths.get(stream, ()), *self.key_paths.get(None, ())}
        bodies = {outlines.outline_body(each, payload, self.index.limits, paths) for each in self.profiles} - {None}
        if len(bodies) != 1 or len(body := bodies.pop()) > self.compress_above_bytes:
            return None
        return body, outlines.OUTLINE_TYPE


@cache
def _outlines() -> Any:
    """The module that makes outlines, if the worker has its extra."""
    try:
        from sardonyx.publishing import outlines
    except ImportError, MissingExtraError:
        logging.getLogger("sardonyx").warning(
            "a subscription has an area or once_per, so all public alerts are forwarded whole; install the extra "
            "`service` on the executors to forward only the ids, areas and keys of unwanted ones"
        )
        return None
    return outlines


def _rows(hits: pa.RecordBatch, target: str) -> set[int]:
    is_target = pc.starts_with(hits["subscription_id"].dictionary_decode(), target)
    return set(hits["document"].filter(is_target).to_pylist())


def _value(payload: pa.Scalar) -> bytes | str:
    try:
        value: bytes | str = payload.as_py()
    except UnicodeDecodeError:  # Spark does not check its strings
        return bytes(payload.as_buffer())
    return value
