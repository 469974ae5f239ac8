"""Reading the keys, headers and charsets of Kafka's records on the executors, with the reader of every runner."""

from __future__ import annotations

import json
import logging
from binascii import a2b_base64
from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass
from functools import lru_cache

import pyarrow as pa
from pyspark.sql import Column, SparkSession
from pyspark.sql import functions as sf
from pyspark.sql.types import BinaryType, LongType, StringType, StructType

from sardonyx.inputs.bodies import decoded, is_packed
from sardonyx.inputs.given_times import local_text
from sardonyx.inputs.messages import CONTENT_HEADERS, MessageReader, Reading, header_texts
from sardonyx.model import to_microseconds
from sardonyx.settings import Limits
from sardonyx.spark.accumulators import logging_on_driver
from sardonyx.spark.column.compressed import BATCH_BYTES
from sardonyx.spark.column.task import WrappedTask
from sardonyx.spark.column.udf import column_function
from sardonyx.spark.schemas import arrow_type
from sardonyx.spark.task_overhead import reduce_task_overhead

__all__ = ["NO_HEADERS", "ReadTask", "headers_named"]

NO_HEADERS = "cast(array() as array<struct<key: string, value: binary>>)"
"""An SQL expression."""

_LOG = logging.getLogger("sardonyx")


def headers_named(headers: Column, names: Collection[str]) -> Column:
    """Those of Kafka's headers that have a value, and one of some lower-case names in any case; never null."""
    found = sf.filter(headers, lambda each: sf.lower(each["key"]).isin(*names) & (sf.length(each["value"]) > 0))
    return sf.coalesce(found, sf.expr(NO_HEADERS))


@dataclass(frozen=True, slots=True)
class ReadTask:
    """Headers as JSON, key and value in; what they state out. A field is null where the record's own column holds."""

    reader: MessageReader
    limits: Limits
    kind = (
        StructType()
        .add("document_id", StringType())
        .add("stream", StringType())
        .add("timestamp_us", LongType())
        .add("local_time", StringType())
        .add("payload", BinaryType())
        .add("content_type", StringType())
    )

    def column(self, spark: SparkSession, headers: Column, key: Column, value: Column) -> Column:
        """A struct of `kind`. A value goes to Python only if a header may change how it is decoded."""
        labels = headers_named(headers, CONTENT_HEADERS)
        is_labelled = sf.exists(
            labels,
            lambda each: (
                (sf.lower(each["key"]) == "content-encoding") | each["value"].cast("string").ilike("%charset%")
            ),
        )
        as_json = sf.when(sf.size(headers) > 0, sf.to_json(headers))
        task = WrappedTask(logging_on_driver(self, spark), self.kind)
        column: Column = column_function(task)(as_json, key, sf.when(is_labelled, value))
        return column

    def __call__(self, columns: Iterable[tuple[pa.Array, ...]]) -> Iterator[pa.Array]:
        """Read all batches of one task."""
        reduce_task_overhead()
        read, kind, has_warned = lru_cache(maxsize=256)(self._read), arrow_type(self.kind), False
        for headers, keys, values in columns:
            if headers.null_count == keys.null_count == len(headers):
                yield pa.StructArray.from_arrays([pa.nulls(len(keys), each.type) for each in kind], fields=list(kind))
                continue
            rows, size = [], 0
            for own, key, value in zip(headers.to_pylist(), keys.to_pylist(), values.to_pylist(), strict=True):
                message, _, ignored = read(own, key)
                if ignored and not has_warned:
                    _LOG.warning("a record is dated by Kafka's timestamp, because %s", ignored[0].message)
                    has_warned = True
                # A value that cannot be decoded stays, so that matching reports it.
                plain = decoded(message._replace(payload=value), self.limits) if value else message
                payload = None if plain.payload is value else plain.payload
                content_type = plain.content_type if plain.content_type and is_packed(plain.payload or b"") else None
                timestamp_us = message.timestamp and to_microseconds(message.timestamp)
                name = message.document_id or message.name or None
                rows.append((name, message.stream, timestamp_us, local_text(message.timestamp), payload, content_type))
                if (size := size + len(payload or b"")) >= BATCH_BYTES:
                    yield pa.array(rows, kind)
                    rows, size = [], 0
            if rows:
                yield pa.array(rows, kind)

    def _read(self, headers: str | None, key: bytes | None) -> Reading:
        pairs = ((each["key"], a2b_base64(each["value"])) for each in json.loads(headers or "[]"))
        return self.reader.read(None, header_texts(pairs), "", key=key)
