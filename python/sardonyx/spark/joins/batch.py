"""Joins on Spark: documents are taken apart in the workers and joined on the driver, as a `Broker` joins them."""

from __future__ import annotations

import os
import time
import warnings
from collections.abc import Iterable, Iterator, Mapping
from itertools import islice
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc
from pyspark.sql import Column, DataFrame
from pyspark.sql import functions as sf

from sardonyx import _core, compat
from sardonyx.joins.session import JOIN_ERRORS, sharing
from sardonyx.notification_ids import IdRule, NotificationIds
from sardonyx.settings import JoinSettings, Limits
from sardonyx.spark.column.functions import as_column, as_text
from sardonyx.spark.column.population import given_joins, given_limits, prepare
from sardonyx.spark.column.shipping import ShippedIndex
from sardonyx.spark.column.task import WitnessTask, notification_columns
from sardonyx.spark.column.udf import column_function
from sardonyx.spark.joins.frames import ROWS, joined_frame
from sardonyx.spark.joins.state import DurableJoins, JoinEngine, witness_table
from sardonyx.spark.schemas import JOINED
from sardonyx.spark.versions import to_arrow, try_timestamp
from sardonyx.spark.worker import structs
from sardonyx.system.storage import Location

__all__ = ["BatchJoins", "join", "joined_rows", "only_of_joins"]

CHUNK_DOCUMENTS = 4096
"""Documents of a DataFrame that are joined at once; what they have to join with is all that the driver holds of it."""


@compat.adapter(
    "spark_frames:join",
    "documents subscriptions joins document_id payload stream timestamp source_error limits matcher index_directory "
    "output_bytes",
)
def join(
    documents: DataFrame,
    subscriptions: Any,
    *,
    payload: str | Column,
    document_id: str | Column,
    stream: str | Column | None = None,
    timestamp: str | Column | None = None,
    joins: JoinSettings | None = None,
    limits: Limits | None = None,
    dtd: str | os.PathLike[str] | None = None,
    notification_ids: IdRule | None = None,
) -> DataFrame:
    """Join all documents of a DataFrame, and return the notifications as rows.

    `subscriptions` is anything that `sardonyx.spark.prepare` accepts. Filters and transformations among them match only
    documents that joins publish. `payload`, `document_id` and `stream` are those of a `Matcher`; `timestamp` is when a
    document happened. If there is none, and `JoinSettings.timestamps` does not find one, the document arrives now.
    Documents are joined in the order of their timestamps, whatever their order in the DataFrame, so none is late.
    A `timestamp` column without a zone is read in the session's time zone.

    It runs at once, not when you use its result. The driver holds the state of joins and their results, not the
    documents. Rows with an `error` are documents that could not be joined.

        join(df, "subscriptions.yaml", payload="payload", document_id="id", timestamp="sent").show()
    """
    limits, joins = given_limits(limits), given_joins(joins)
    settings, ids = joins.for_core(), NotificationIds(notification_ids)
    population = prepare(subscriptions, limits=limits, dtd=dtd)
    if not population.generation.joins:
        warnings.warn("there is no join among the subscriptions", stacklevel=compat.caller_level())
    if timestamp is None and not joins.timestamps:
        warnings.warn(
            "no timestamp is given: all documents happened now, and none before another",
            stacklevel=compat.caller_level(),
        )
    settings["lateness_us"] = 0
    engine = JoinEngine(population.generation, settings, limits)
    arrival_us = time.time_ns() // 1000
    parts = _witnesses(
        documents, ShippedIndex(population.generation, limits), settings, limits, arrival_us,
        (payload, document_id, stream, timestamp),
    ).persist()  # fmt: skip
    try:
        rows = _errors(parts)
        order = ("timestamp_us", "stream", "document_id")
        ordered = parts.where("witnesses IS NOT NULL").select(*order, "witnesses").orderBy(*order)
        for chunk in _chunks(ordered.toLocalIterator()):
            rows += joined_rows(engine, chunk, engine.join(chunk, arrival_us), ids)
    finally:
        parts.unpersist()
    return joined_frame(documents.sparkSession, rows)


def only_of_joins(joined: DataFrame) -> DataFrame:
    """Joined rows without the documents that cannot be read, of which a matcher column tells already."""
    own = sf.col("error").isNull() | sf.col("subscription_id").isNotNull() | sf.col("error.kind").isin(*JOIN_ERRORS)
    return joined.where(own)


class BatchJoins:
    """The joins of one stream, batch by batch; a batch that Spark repeats gives the same again."""

    def __init__(
        self,
        directory: Location,
        checkpoint: Location,
        settings: JoinSettings,
        limits: Limits,
        notification_ids: IdRule | None = None,
    ) -> None:
        """`directory` holds the generations that batches are pinned to; the state goes below the `checkpoint`."""
        self._settings = settings.for_core()
        self._limits = limits
        self._ids = NotificationIds(notification_ids)
        self._durable = DurableJoins(directory, checkpoint, settings, limits)
        self.stats: Mapping[str, int | None] = {}
        """The last batch: `repetitions` (documents joined before), and `JoinEngine.stats` after it."""

    def joined(
        self, batch: DataFrame, batch_id: int, index: ShippedIndex, columns: tuple[str | Column | None, ...]
    ) -> DataFrame:
        """The rows of `schemas.JOINED` for a batch; `columns` are payload, document id, stream and timestamp."""
        arrival_us = time.time_ns() // 1000
        parts = _witnesses(batch, index, self._settings, self._limits, arrival_us, columns).persist()
        try:
            rows = _errors(parts)
            witnesses = to_arrow(parts.where("witnesses IS NOT NULL"))
        finally:
            parts.unpersist()
        engine, witnesses, said = self._durable.join(batch_id, index.generation, arrival_us, witnesses)
        rows += joined_rows(engine, witnesses, said, self._ids)
        self.stats = {**engine.stats(), "repetitions": said["repetitions"]}
        return joined_frame(batch.sparkSession, rows)


def _witnesses(
    documents: DataFrame,
    index: ShippedIndex,
    settings: Mapping[str, Any],
    limits: Limits,
    arrival_us: int,
    columns: tuple[str | Column | None, ...],
) -> DataFrame:
    """`document_id`, `stream` and the fields of `schemas.WITNESSES` of each document."""
    payload, document_id, stream, timestamp = columns
    task = WitnessTask(index.reference(), {"cost_limit": limits.cost_limit, **settings}, arrival_us)
    texts = as_text(document_id), as_text(stream)
    happened = sf.unix_micros(try_timestamp(as_column(timestamp)))
    undated = as_column(timestamp).isNotNull() & happened.isNull()
    apart = column_function(task)(as_column(payload), *texts, happened, undated)
    named = documents.select(texts[0].alias("document_id"), texts[1].alias("stream"), apart.alias("parts"))
    return named.select("document_id", "stream", "parts.*")


def _errors(parts: DataFrame) -> list[pa.RecordBatch]:
    """Documents that cannot be joined, and joins that failed on one, as rows of `ROWS`."""
    found = to_arrow(parts.select("document_id", sf.inline("errors"))).combine_chunks()
    return [_rows(batch, error=_reasons(batch)) for batch in found.to_batches()]


def _chunks(ordered: Iterator[Any]) -> Iterator[pa.Table]:
    while rows := list(islice(ordered, CHUNK_DOCUMENTS)):
        columns = {name: [row[name] for row in rows] for name in ("document_id", "stream", "timestamp_us")}
        columns["witnesses"] = [bytes(row["witnesses"]) for row in rows]
        yield witness_table(pa.table(columns))


def joined_rows(
    engine: JoinEngine, witnesses: pa.Table, said: Mapping[str, Any], rule: NotificationIds
) -> list[pa.RecordBatch]:
    """What joins said of some documents, as rows of `ROWS`; documents that they made are matched on the way."""
    notifications, errors = pa.record_batch(said["notifications"]), pa.record_batch(said["errors"])
    ids = notifications.column("document_ids")
    # Every notification is of one document at least; offsets of a slice do not start at 0.
    last = ids.values.take(pc.subtract(ids.offsets[1:], 1))
    names = witnesses["document_id"].combine_chunks()
    rows = [
        _rows(notifications, document_id=last),
        _rows(errors, document_id=names.take(errors.column("document")), error=_reasons(errors)),
    ]
    derived = said["derived"]
    for shares, start, end in sharing(derived.column("document").to_pylist()):
        rows += _matched(engine.index, derived.slice(start, end - start), shares, rule)
    return rows


def _matched(
    index: _core.Index, documents: pa.RecordBatch, shares: int, rule: NotificationIds
) -> Iterable[pa.RecordBatch]:
    """What filters and transformations say of documents that joins made; each may cost one part of `shares`."""
    found, errors = map(
        pa.record_batch, index.match_batch(documents["payload"], documents["stream"], threads=1, sharing=shares)
    )
    ids = documents.column("document_id")
    columns = notification_columns(documents, found, rule)
    yield _rows(pa.record_batch(columns), document_id=ids.take(found["document"]))
    yield _rows(errors, document_id=ids.take(errors["document"]), error=_reasons(errors))


def _reasons(errors: pa.RecordBatch) -> pa.Array:
    return structs(errors, JOINED["error"].dataType)


def _rows(found: pa.RecordBatch, **columns: pa.Array) -> pa.RecordBatch:
    """Rows of `ROWS`: the given columns, those of `found`, and nulls elsewhere."""
    arrays = []
    for field in ROWS:
        array = columns.get(field.name)
        if array is None and field.name in found.schema.names:
            array = found.column(field.name)
        arrays.append(pa.nulls(found.num_rows, field.type) if array is None else array.cast(field.type))
    return pa.record_batch(arrays, schema=ROWS)
