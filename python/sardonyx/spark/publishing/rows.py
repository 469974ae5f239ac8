"""From a user's DataFrame to messages: the driver selects the columns, and an executor reads the rows."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from datetime import datetime

import pyarrow as pa
from pyspark.sql import Column, DataFrame
from pyspark.sql import functions as sf

from sardonyx.errors import SettingsError
from sardonyx.inputs.messages import Message, MessageReader
from sardonyx.kafka.records import Received, read_record
from sardonyx.model import DeadLetter, from_microseconds
from sardonyx.spark.column.functions import as_column, as_text
from sardonyx.spark.column.times import read_time, time_columns
from sardonyx.spark.sources.kafka_frames import check_records, headers_of

__all__ = ["messages_of", "select_records", "select_rows"]


def select_records(records: DataFrame, timestamp: str | Column | None, names_in_ids: Mapping[str, str]) -> DataFrame:
    """The columns for `messages_of` from Kafka's DataFrame. Raises `SettingsError` for another DataFrame.

    `names_in_ids` has the `name_in_ids` of topics.
    """
    check_records(records, needs_key=True)
    headers = headers_of(records, with_times=timestamp is None).alias("headers")
    rows = records.select("key", "value", headers, "topic", "partition", "offset", _sent(), *_times(timestamp))
    renamed = {topic: name for topic, name in names_in_ids.items() if name != topic}
    return rows.replace(list(renamed), list(renamed.values()), ["topic"]) if renamed else rows


def select_rows(
    frame: DataFrame, payload: str | Column | None, document_id: str | Column | None, timestamp: str | Column | None,
    *, uses_record_times: bool,
) -> DataFrame:  # fmt: skip
    """The columns for `messages_of` from those that the user has named. Raises `SettingsError` for a wrong type."""
    times = [_sent()] if uses_record_times else _times(timestamp)
    rows = frame.select(as_column(payload).alias("payload"), as_text(document_id).alias("name"), *times)
    if (kind := rows.schema[0].dataType.simpleString()) not in ("binary", "string"):
        raise SettingsError(f"payload must be binary or a string, but it is {kind}")
    return rows


def _sent() -> Column:
    return sf.unix_micros("timestamp").alias("sent_us")


def _times(timestamp: str | Column | None) -> list[Column]:
    if timestamp is None:
        return []
    time_us, text = time_columns(as_column(timestamp))
    return [time_us.alias("time_us"), text.cast("binary").alias("time_text")]


def messages_of(rows: pa.RecordBatch, reader: MessageReader) -> list[Message]:
    """The messages in the rows of `select_records` or `select_rows`. The message of an invalid row has a fault."""
    names = rows.schema.names
    messages = _records(rows, reader) if "offset" in names else _named_rows(rows, reader)
    if "time_us" not in names:
        return list(messages)
    texts = rows["time_text"].to_pylist() if "time_text" in names else [None] * len(rows)
    return list(map(_with_time, messages, rows["time_us"].to_pylist(), texts, strict=False))


def _records(rows: pa.RecordBatch, reader: MessageReader) -> Iterator[Message]:
    for row in rows.to_pylist():
        headers = [(header["key"], header["value"]) for header in row["headers"]]
        record = Received(row["key"], row["value"], headers, row["partition"], row["offset"], row["sent_us"])
        yield read_record(reader, record, row["topic"]).message


def _named_rows(rows: pa.RecordBatch, reader: MessageReader) -> Iterator[Message]:
    is_text = rows.column(0).type in (pa.string(), pa.large_string())
    # Spark does not check its strings.
    bodies, names = (column.cast(pa.large_binary()).to_pylist() for column in rows.columns[:2])
    sent = rows["sent_us"].to_pylist() if "sent_us" in rows.schema.names else [None] * len(rows)
    for body, name, sent_us in zip(bodies, names, sent, strict=True):
        yield _message(body, name, None if sent_us is None else _record_time(reader, sent_us), is_text)


def _record_time(reader: MessageReader, sent_us: int) -> datetime | None:
    """The event time of a record without headers; None if its stream takes its times from elsewhere."""
    return read_record(reader, Received(None, None, None, 0, 0, sent_us), "").message.timestamp


def _message(body: bytes | None, name: bytes | None, timestamp: datetime | None, is_text: bool) -> Message:
    document_id = (name or b"").decode(errors="backslashreplace")
    message = Message(body, document_id, document_id or None)
    if not body:
        return message._replace(fault=DeadLetter("missing_payload", "the row has no payload"))
    if not document_id:
        return message._replace(fault=DeadLetter("invalid_field", "the row has no document_id"))
    try:
        # A string is decoded already, whatever its XML declaration says.
        return Message(body.decode() if is_text else body, document_id, document_id, timestamp)
    except UnicodeDecodeError:
        return message._replace(fault=DeadLetter("encoding", "the row's payload is a string that is not UTF-8"))


def _with_time(message: Message, time_us: int | None, text: bytes | None) -> Message:
    """Give a message the time in the user's column, which `time_columns` has split into two values."""
    if message.fault is not None:
        return message
    try:
        if text is not None:
            return message._replace(timestamp=read_time(text))
        return message if time_us is None else message._replace(timestamp=from_microseconds(time_us))
    except OverflowError:
        return message._replace(fault=DeadLetter("timestamp", "the row's timestamp is not in the years 1 to 9999"))
    except ValueError as error:
        return message._replace(fault=DeadLetter("timestamp", f"in the timestamp column, {error}"))
