"""Taking documents out of a profile's envelopes, on the executors."""

from __future__ import annotations

import logging
from collections.abc import Iterable, Iterator
from functools import partial
from typing import Any

import pyarrow as pa
from pyspark.sql import DataFrame

from sardonyx.model import Document
from sardonyx.profiles import Profile
from sardonyx.settings import Limits
from sardonyx.spark.accumulators import logging_on_driver
from sardonyx.spark.column.compressed import unpacked
from sardonyx.spark.task_overhead import reduce_task_overhead

__all__ = ["unwrapped"]

_logger = logging.getLogger("sardonyx")


def unwrapped(documents: DataFrame, profile: Profile, limits: Limits) -> DataFrame:
    """Apply `Profile.documents` to the columns `document_id` and `payload`; all others are repeated."""
    # As plain data: executors need not have the profile's folder.
    unwrap = partial(_unwrap, profile.model_dump(), limits.model_dump())
    return documents.mapInArrow(logging_on_driver(unwrap, documents.sparkSession), documents.schema)


def _unwrap(
    profile_fields: dict[str, Any], limit_fields: dict[str, Any], batches: Iterable[pa.RecordBatch]
) -> Iterator[pa.RecordBatch]:
    reduce_task_overhead()
    profile, limits = Profile(**profile_fields), Limits(**limit_fields)
    for batch, given_payloads in _contents(batches, limit_fields):
        rows, ids, payloads = [], [], []
        unrecognised: list[str] = []
        for row, name in enumerate(batch["document_id"].to_pylist()):
            given = Document(name or "", given_payloads[row])
            for each in profile.documents(given, limits=limits, on_warning=unrecognised.append):
                rows.append(row)
                ids.append(None if name is None else each.document_id)
                payloads.append(each.payload)
        if unrecognised:
            _logger.warning("%s (%d such documents in this batch)", unrecognised[0], len(unrecognised))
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
