"""Taking documents out of a profile's envelopes, on the executors."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from functools import partial
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc
from pyspark.sql import DataFrame

from sardonyx.inputs.columns import stretches
from sardonyx.inputs.envelopes import envelope_rows
from sardonyx.inputs.file_batches import batches as file_batches
from sardonyx.inputs.files import Run
from sardonyx.inputs.items import numbers
from sardonyx.inputs.repair import Repairer
from sardonyx.inputs.rows import Rows
from sardonyx.model import Document
from sardonyx.profiles import Profile
from sardonyx.settings import Limits
from sardonyx.spark.column.compressed import unpacked
from sardonyx.spark.column.findings import Findings
from sardonyx.spark.sources.frames import map_in_workers

__all__ = ["unwrapped", "unwrapped_runs"]

_SCOPE = " in a task that unwraps envelopes"


def unwrapped(documents: DataFrame, profile: Profile, limits: Limits) -> DataFrame:
    """Take envelopes apart as `Profile.documents` does, in the columns `document_id` and `payload`.

    All other columns are repeated. Only envelopes are parsed: matching finds the documents of other formats.
    """
    if not profile.envelopes:
        return documents
    # As plain data: executors need not have the profile's folder.
    return map_in_workers(documents, partial(_unwrap, profile.model_dump(), limits), documents.schema)


def unwrapped_runs(
    profile_fields: dict[str, Any], limits: Limits, stream: str | None, runs: Iterable[Run]
) -> Iterator[Run]:
    """As `unwrapped`, inside the task that reads the files of one `stream`."""
    profile, repairer = Profile(**profile_fields), Repairer(limits)
    for batch in file_batches(runs):
        payloads, unread = batch.for_matching()[0], batch.unread()
        if isinstance(payloads, list):
            payloads = pa.array([document.payload for document in payloads], pa.large_binary())
        columns = pa.record_batch({"document_id": batch.ids(), "payload": payloads})
        if unread:
            yield from unread.values()
            columns = columns.drop_null()
        yield from (Rows("", stream, 1, part) for part in _unwrap_batch(columns, profile, limits, repairer))
    Findings(repairer.tally).log(_SCOPE)


def _unwrap(
    profile_fields: dict[str, Any], limits: Limits, batches: Iterable[pa.RecordBatch]
) -> Iterator[pa.RecordBatch]:
    profile, repairer = Profile(**profile_fields), Repairer(limits)
    for batch in batches:
        yield from _unwrap_batch(batch, profile, limits, repairer)
    Findings(repairer.tally).log(_SCOPE)


def _unwrap_batch(
    batch: pa.RecordBatch, profile: Profile, limits: Limits, repairer: Repairer
) -> Iterator[pa.RecordBatch]:
    start = 0
    for part, failed in unpacked(batch, limits):
        given, start = batch.slice(start, part.num_rows), start + part.num_rows
        payloads = part["payload"].cast(given["payload"].type)
        if failed:  # they stay packed, so that matching reports them
            has_failed = pc.is_in(numbers(0, len(given)), pa.array(list(failed), pa.int64()))
            payloads = pc.if_else(has_failed, given["payload"], payloads)
        given = given.set_column(given.schema.get_field_index("payload"), given.field("payload"), payloads)
        for rows, is_long in stretches(len(given), envelope_rows(payloads, profile.envelopes)):
            yield given[rows] if is_long else _contents(given[rows], profile, limits, repairer)


def _contents(batch: pa.RecordBatch, profile: Profile, limits: Limits, repairer: Repairer) -> pa.RecordBatch:
    rows, ids, payloads = [], [], []
    given = zip(batch["document_id"].to_pylist(), batch["payload"].to_pylist(), strict=True)
    for row, (name, payload) in enumerate(given):
        for each in profile._contents(repairer.document(Document(name or "", payload)), limits):
            rows.append(row)
            ids.append(None if name is None else each.document_id)
            payloads.append(each.payload)
    new = {name: pa.array(own, batch[name].type) for name, own in (("document_id", ids), ("payload", payloads))}
    parents = pa.array(rows, pa.int64())
    columns = [new[name] if name in new else batch[name].take(parents) for name in batch.schema.names]
    return pa.record_batch(columns, schema=batch.schema)
