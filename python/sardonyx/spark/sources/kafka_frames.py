"""The DataFrame of Spark's Kafka source, as pipelines and the functions for a user's own job read it.

These functions take the DataFrame whole, because columns that are chosen by hand can lack the times and partitions that
deadlines need.
"""

from __future__ import annotations

from pyspark.sql import Column, DataFrame
from pyspark.sql import functions as sf

from sardonyx.errors import SettingsError
from sardonyx.inputs.messages import HEADERS, MessageReader
from sardonyx.settings import JoinSettings, Limits
from sardonyx.spark.column.functions import as_text
from sardonyx.spark.schemas import POSITION_ID
from sardonyx.spark.sources.messages import NO_HEADERS, ReadTask, headers_named

__all__ = [
    "FINGERPRINT",
    "PARTITION_COLUMNS",
    "STATED",
    "RecordColumns",
    "check_records",
    "fingerprint",
    "has_record_times",
    "headers_of",
    "read_task",
    "takes_records",
    "transport_time",
]

PARTITION_COLUMNS = ("topic", "partition")
"""The columns of Spark's Kafka source that say where a document comes from."""

STATED = "sardonyx_read"
"""The temporary column with the result of `ReadTask`."""

FINGERPRINT = "sardonyx_fingerprint"
"""The temporary column with the result of `fingerprint`."""

_TYPES = {"value": "binary", "topic": "string", "partition": "int", "offset": "bigint", "timestamp": "timestamp"}


def takes_records(payload: str | Column | None, document_id: str | Column | None) -> bool:
    """Whether a call names neither column, and so takes Kafka's DataFrame. Raises `TypeError` if it names only one."""
    if (payload is None) != (document_id is None):
        missing = "payload" if payload is None else "document_id"
        raise TypeError(f"{missing} is missing: give both payload and document_id, or neither for Kafka's DataFrame")
    return payload is None


def check_records(records: DataFrame, *, needs_key: bool = False) -> None:
    """Raise `SettingsError` unless a DataFrame has the columns of Spark's Kafka source."""
    types, needed = dict(records.dtypes), _TYPES | ({"key": "binary"} if needs_key else {})
    if missing := [f"{name} ({kind})" for name, kind in needed.items() if types.get(name) != kind]:
        raise SettingsError(
            f"without payload and document_id, the DataFrame must have Kafka's columns, but it lacks "
            f"{', '.join(missing)}. Pass it as load() returns it, or name your columns in payload and document_id"
        )


def has_record_times(frame: DataFrame) -> bool:
    """Whether the column `timestamp` of a DataFrame evidently comes from Spark's Kafka source."""
    types = dict(frame.dtypes)
    is_from_kafka = "timestampType" in types or {"topic", "partition"} <= types.keys()
    return is_from_kafka and types.get("timestamp") == "timestamp"


def headers_of(records: DataFrame, *, with_times: bool) -> Column:
    """The headers that Sardonyx reads, perhaps without those of times; empty if the reader includes no headers."""
    names = [name for name in HEADERS if with_times or name not in ("timestamp", "arrival-time")]
    return headers_named(sf.col("headers") if "headers" in records.columns else sf.expr(NO_HEADERS), names)


def fingerprint(stated_id: Column | None = None) -> Column:
    """The time of a record and a checksum of its value; null if the record states an id.

    A re-created topic repeats the offsets, and Spark's DataFrame does not have the topic's id.
    """
    made = sf.concat_ws("-", sf.unix_micros("timestamp"), sf.crc32("value"))
    return made if stated_id is None else sf.when(stated_id.isNull(), made)


def read_task(default_stream: str | None, joins: JoinSettings, limits: Limits) -> ReadTask:
    """The task that reads keys and headers for matching and joins on Spark. Give it a key only if the key is an id."""
    dated = frozenset(joins.timestamps or ())
    reader = MessageReader(default_stream, dated, key_is_id=True, empty_fault=None)
    return ReadTask(reader, limits)


def transport_time(joins: JoinSettings) -> Column:
    """The column `timestamp`, which is the time of a record or file, or null if `stream` has an XPath for its times.

    Joins evaluate that XPath only for documents without a timestamp.
    """
    if not joins.timestamps:
        return sf.col("timestamp")
    return sf.when(sf.col("stream").isin(*joins.timestamps), None).otherwise(sf.col("timestamp"))


class RecordColumns:
    """The columns that read documents from Kafka's records. A stream keeps them, since they take many calls to the JVM.

    They serve every DataFrame that has the columns of the first one.
    """

    def __init__(
        self,
        records: DataFrame,
        stream: str | Column | None,
        timestamp: str | Column | None,
        joins: JoinSettings,
        limits: Limits,
    ) -> None:
        """The user's `stream` and `timestamp` outrank the headers. Raises `SettingsError` for another DataFrame."""
        check_records(records)
        added = {"document_id", "stream"} if stream is None else {"document_id"}
        if taken := sorted(added.intersection(map(str.lower, records.columns))):
            raise SettingsError(
                f"the DataFrame has a column {taken[0]!r} already, which is added here. Rename it, or name it in the "
                f"argument {taken[0]}"
            )
        headers = headers_of(records, with_times=timestamp is None)
        stated = sf.col(STATED)
        no_key = sf.lit(None).cast("binary")
        self._stated = read_task(None, joins, limits).column(records.sparkSession, headers, no_key, sf.col("value"))
        identity = {
            "document_id": sf.coalesce(stated["document_id"], sf.expr(POSITION_ID)),
            "stream": sf.coalesce(as_text(stream), stated["stream"]),
        }
        self._added = identity | {FINGERPRINT: fingerprint(stated["document_id"])}
        if timestamp is None:
            timestamp = sf.coalesce(sf.timestamp_micros(stated["timestamp_us"]), transport_time(joins))
        self.of_documents = (sf.coalesce(stated["payload"], "value"), *identity, timestamp, stated["local_time"])
        """The `DocumentColumns` of the documents that `add_to` returns."""

    def add_to(self, records: DataFrame) -> DataFrame:
        """The records with the further columns `document_id`, `stream`, `STATED` and `FINGERPRINT`."""
        return records.withColumn(STATED, self._stated).withColumns(self._added)
