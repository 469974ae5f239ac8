"""Taking documents out of a profile's envelopes, on the executors."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from functools import partial
from typing import Any

import pyarrow as pa
from pyspark.sql import DataFrame

from sardonyx.model import Document
from sardonyx.profiles import Profile
from sardonyx.settings import Limits
from sardonyx.spark.column.compressed import unpacked
from sardonyx.spark.interpreters import for_workers
from sardonyx.spark.task_overhead import reduce_task_overhead

__all__ = ["unwrapped"]


def unwrapped(documents: DataFrame, profile: Profile, limits: Limits) -> DataFrame:
    """Take envelopes apart as `Profile.documents` does, in the columns `document_id` and `payload`.

    All other columns are repeated. Only envelopes are parsed: matching finds the documents of other formats.
    """
    if not profile.envelopes:
        return documents
    # As plain data: executors need not have the profile's folder.
    unwrap = partial(_unwrap, profile.model_dump(), limits.model_dump())
    return documents.mapInArrow(for_workers(unwrap), documents.schema)


def _unwrap(
    profile_fields: dict[str, Any], limit_fields: dict[str, Any], batches: Iterable[pa.RecordBatch]
) -> Iterator[pa.RecordBatch]:
    reduce_task_overhead()
    profile, limits = Profile(**profile_fields), Limits(**limit_fields)
    for batch, given_payloads in _contents(batches, limit_fields):
        rows, ids, payloads = [], [], []
        for row, name in enumerate(batch["document_id"].to_pylist()):
            given = Document(name or "", given_payloads[row])
            for each in profile._contents(given, limits):
                rows.append(row)
                ids.append(None if name is None else each.document_id)
                payloads.append(each.payload)
        new = {"document_id": ids, "payload": payloads}
        indices = pa.array(rows, pa.int64())
        columns = [
            pa.array(new[field.name], field.type) if field.name in new else batch[field.name].take(indices)
            for field in batch.schema
        ]
        yield pa.record_batch(columns, schema=batch.schema)


def _contents(batches: Iterable[pa.RecordBatch], limits: dict[str, Any]) -> Iterator[tuple[pa.RecordBatch, list[Any]]]:
    """Rows with their unpacked payloads. One that cannot be unpacked stays, so that matching reports it."""
    for batch in batches:
        start = 0
        for part, failed in unpacked(batch, limits):
            rows, payloads = batch.slice(start, part.num_rows), part["payload"].to_pylist()
            for row in failed:
                payloads[row] = rows["payload"][row].as_py()
            yield rows, payloads
            start += part.num_rows
