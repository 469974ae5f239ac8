"""Matching as a column: the user's DataFrame in, the user's DataFrame out, with one column more.

`matcher` prepares subscriptions once, on the driver. It returns a function that makes a column for any DataFrame, batch
or stream; the other functions here bring that column into common shapes.
"""

from __future__ import annotations

import os
from collections.abc import Mapping
from dataclasses import replace
from datetime import datetime
from typing import Any

from pyspark import Accumulator
from pyspark.sql import Column, DataFrame, SparkSession
from pyspark.sql import functions as sf
from pyspark.sql.types import StructType

from sardonyx.errors import SettingsError
from sardonyx.fields import Fields, GivenFields, given_fields
from sardonyx.generations import Generation
from sardonyx.model import DeadLetter, to_microseconds
from sardonyx.notification_ids import FileIds, IdRule, NotificationIds
from sardonyx.settings import Limits
from sardonyx.spark.accumulators import logging_on_driver
from sardonyx.spark.column import unanalysed
from sardonyx.spark.column.once_keys import KeySettings
from sardonyx.spark.column.population import Population, for_column, given_limits
from sardonyx.spark.column.shipping import ShippedIndex
from sardonyx.spark.column.streams import input_streams, warn_without_stream
from sardonyx.spark.column.task import ColumnTask, MatchTask, WrappedTask
from sardonyx.spark.column.times import time_columns
from sardonyx.spark.column.udf import column_function
from sardonyx.spark.schemas import REASON
from sardonyx.subscriptions.restrictions import unapplied

__all__ = [
    "Matcher",
    "as_column",
    "as_text",
    "dead_letter_rows",
    "match_counts",
    "matcher",
    "notification_rows",
    "with_causes",
]

_LETTER = {"subscription_id": "string", **{each.name: each.dataType.simpleString() for each in REASON}}
_OF_FIELD = {"field": "string", "field_value": "string"}
"""Not `value`: Kafka and text sources have such a column."""


def matcher(
    subscriptions: Any,
    *,
    limits: Limits | None = None,
    dtd: str | os.PathLike[str] | None = None,
    notification_ids: IdRule | None = None,
) -> Matcher:
    """Prepare subscriptions, to make columns that show which of them each document satisfies.

    `subscriptions` is anything that `sardonyx.spark.prepare` accepts: a file, a folder, a table, a saved index, a list.
    `limits` and `dtd` are those of `BrokerSettings`. A warning names subscriptions that are refused (they are also in
    `Matcher.refused`). Raises what `prepare` raises, and `SettingsError` for joins, which a column cannot run. To have
    both, give the result of `prepare` to this function and to `sardonyx.spark.join`; it gets no warning and no error
    here. `notification_ids` is that of `BrokerSettings`.

    Spark ships the index to the executors, whose Python workers share it in memory. It stays until the session ends, so
    do not create a matcher for each batch. Filters with `sx:lookup` are refused: read the values as fields instead, and
    join the notifications with your table.

    No setting of the session is changed. The column is faster if you set
    `spark.sql.execution.arrow.maxBytesPerBatch` to `4m`, as `local_session` does.

        matches = matcher("subscriptions.yaml")
        df.select("*", matches("payload", document_id="id").alias("matches"))
    """
    return Matcher(for_column(subscriptions, limits=limits, dtd=dtd), given_limits(limits), notification_ids)


class Matcher:
    """Makes columns with the notifications of documents. `matcher` returns one. Use it on the driver."""

    def __init__(
        self,
        population: Population,
        limits: Limits,
        notification_ids: IdRule | None = None,
        *,
        transient: bool = False,
        files: FileIds | None = None,
    ) -> None:
        """The columns of a `transient` matcher are valid only while it is referenced; its index is then freed."""
        self._ids = NotificationIds(notification_ids, files)
        self._population = population
        self.index = ShippedIndex(population.generation, limits, transient=transient)
        """How the index gets to the workers."""

    @property
    def refused(self) -> tuple[DeadLetter, ...]:
        """The subscriptions that could not be registered, with their reasons."""
        return self._population.refused

    @property
    def generation(self) -> Generation:
        """The generation of the subscriptions."""
        return self._population.generation

    def __len__(self) -> int:
        """How many subscriptions there are."""
        return self.generation.subscriptions

    def __call__(
        self,
        payload: str | Column,
        *,
        document_id: str | Column | None = None,
        stream: str | Column | None = None,
        arrival: str | Column | datetime | None = None,
        fields: GivenFields = None,
        hits: bool = False,
    ) -> Column:
        """A column with the notifications of each document, or its error; docs/guides/spark.md describes its members.

        `payload` is binary (decoded as the document declares; it may be compressed) or a string (already decoded).
        `document_id` is read as a string; notification ids depend on it. `stream` is the document's stream, for
        subscriptions that read only one. `arrival` is the value of `current-dateTime()` for the document. By default,
        and where it is null, that is Spark's `current_timestamp()`, which stays the same when Spark retries a task or
        replays a micro-batch. Needs an active Spark session, which ships the index to the executors.

        `fields` is a `sardonyx.Fields`, its mapping or its local YAML file. These typed values are read in the same
        parse, into the members `fields` and `field_errors`; a wrong field raises `SettingsError`, and the logger
        `sardonyx` names a field that is in no document of a task. Without subscriptions, use `field_reader`.
        With `hits`, each notification has the member `hits`: an array of structs with the fields of `sardonyx.Hit`.

        The column is non-deterministic, so Spark evaluates it once for each action, even if you filter by it. Create it
        in an earlier `select`: used twice in one `select`, it matches twice, and Spark refuses it inside an aggregate.
        An `orderBy` also matches twice. A payload may be an archive of only one document.

            matches("payload", document_id="id", fields={"total": ("/order/total", "decimal(12,2)")})
        """
        if document_id is None and len(self):
            raise TypeError("document_id is missing: name the column of ids, on which notification ids depend")
        self._refuse_once_per()
        names = sf.lit("") if document_id is None else document_id
        return self._column(payload, names, stream, arrival, fields=given_fields(fields), hits=hits)

    def _refuse_once_per(self) -> None:
        if self._population.once is not None:
            raise SettingsError(f"this matcher is that of a stream, and {unapplied('once_per')}")

    def _column(
        self,
        payload: str | Column,
        document_id: str | Column,
        stream: str | Column | None,
        arrival: str | Column | datetime | None,
        profile: Mapping[str, Any] | None = None,
        fields: Fields | None = None,
        findings: Accumulator[Any] | None = None,
        default_arrival: Column | None = None,
        hits: bool = False,
    ) -> Column:
        times = _arrival_columns(arrival, sf.current_timestamp() if default_arrival is None else default_arrival)
        task = replace(
            self._task(SparkSession.active(), profile, fields, findings, hits), has_arrival_texts=len(times) > 1
        )
        if stream is None:
            warn_without_stream(self.generation)
            task = replace(task, streams={})
        task = replace(task, has_stream_column=isinstance(stream, str))
        arguments = (as_column(payload), as_text(document_id), as_text(stream), *times)
        column: Column = column_function(self._logging(task, SparkSession.active()))(*arguments)
        return column

    def _task(
        self,
        spark: SparkSession,
        profile: Mapping[str, Any] | None,
        fields: Fields | None,
        findings: Accumulator[Any] | None,
        hits: bool = False,
    ) -> MatchTask:
        return MatchTask(
            self.index.reference(spark),
            ids=self._ids,
            profile=profile,
            fields=fields,
            findings=findings,
            streams=input_streams(self.generation),
            areas=self._population.areas,
            has_hits=hits,
            once=None if (rules := self._population.once) is None else KeySettings.of(rules, profile),
        )

    @staticmethod
    def _logging(task: MatchTask, spark: SparkSession) -> ColumnTask:
        """The driver logs the documents that a profile does not recognise, unseen streams, and `Findings`."""
        has_findings = task.findings is None and (task.fields is not None or task.index.repairs or task.streams)
        warns = task.profile is not None or has_findings
        return WrappedTask(logging_on_driver(task, spark), task.kind) if warns else task

    def register(
        self, name: str, spark: SparkSession | None = None, *, fields: GivenFields = None, hits: bool = False
    ) -> None:
        """Make the column available to Spark SQL as a temporary function.

        It is called as `name(payload, document_id[, stream[, arrival]])`, where `arrival` is `unix_micros()` of a
        timestamp. Without one, each task reads the clock.
        It belongs to `spark` (default: the active session), and replaces a function of that name. Id and stream must be
        strings or integers; other arguments fail the query with `SettingsError`. The keywords are the column's.

            matcher("subscriptions.yaml").register("matches")
            spark.sql("SELECT id, inline(m.notifications) FROM (SELECT id, matches(payload, id) AS m FROM orders)")
        """
        self._refuse_once_per()
        session = spark or SparkSession.active()
        task = self._task(session, None, given_fields(fields), findings=None, hits=hits)
        session.udf.register(name, column_function(self._logging(task, session)))


def as_column(given: str | Column | None) -> Column:
    """A column, or the one of a name, or nulls."""
    return sf.lit(None) if given is None else sf.col(given) if isinstance(given, str) else given


def quoted(name: str) -> str:
    """The name of a column as Spark's expressions take it, whatever is in it."""
    return "`" + name.replace("`", "``") + "`"


def as_text(given: str | Column | None) -> Column:
    """A column as a string."""
    return as_column(given).cast("string")


def _arrival_columns(given: str | Column | datetime | None, default: Column) -> tuple[Column, ...]:
    """The arrival in microseconds, and for a column also the texts to parse. A moment without a zone is in UTC."""
    if given is None:
        return (sf.unix_micros(default),)
    if isinstance(given, datetime):
        return (sf.lit(to_microseconds(given)).cast("long"),)
    time_us, text = time_columns(as_column(given))
    return sf.coalesce(time_us, sf.unix_micros(default)), text


def notification_rows(documents: DataFrame, matches: str = "matches") -> DataFrame:
    """A row for each notification: the columns of its document, `subscription_id`, `notification_id` and `result`.

    `matches` is the name of the column that a `Matcher` made, which is dropped; its fields become the last columns.
    Documents without notifications have no row. Raises `SettingsError` if two columns would have one name.
    """
    if unanalysed.may_be_in_flow(documents):
        return unanalysed.notifications(documents, quoted(matches))
    members = _column_type(documents, matches)
    added = members["notifications"].dataType.elementType.names  # type: ignore[attr-defined]
    fields = _field_names(members)
    taken = {name.lower() for name in (*added, *documents.columns) if name != matches}
    if both := [name for name in fields if name.lower() in taken]:
        raise SettingsError(f"field {both[0]!r}: notification rows have a column of this name already; rename one")
    typed = [sf.col(f"{quoted(matches)}.fields.{quoted(name)}").alias(name) for name in fields]
    return _each(documents, matches, sf.col(f"{quoted(matches)}.notifications"), added, *typed)


def dead_letter_rows(documents: DataFrame, matches: str = "matches") -> DataFrame:
    """A row for each error: the columns of its document, `subscription_id`, `kind`, `message`, `line` and `column`.

    `subscription_id` is the subscription that failed on the document, and null if the document itself could not be
    processed. If the column has fields, their errors have rows too, with the columns `field` and `field_value`.
    In Declarative Pipelines, these two are always there. `matches` names the column of a `Matcher` or `FieldReader`.
    A row of `record_rows` that has no payload gives its `error`.
    """
    if unanalysed.may_be_in_flow(documents):
        return unanalysed.dead_letters(documents, quoted(matches), _letters)
    members = _column_type(documents, matches)
    documents = with_causes(documents, matches)
    error, undecided, of_fields = (
        sf.col(f"{quoted(matches)}.{each}") for each in ("error", "undecided", "field_errors")
    )
    if not _field_names(members):
        return _each(documents, matches, _letters(error, undecided, None), list(_LETTER))
    letters = _letters(error, undecided if "undecided" in members.names else None, of_fields)
    return _each(documents, matches, letters, [*_LETTER, *_OF_FIELD])


def with_causes(documents: DataFrame, matches: str = "matches") -> DataFrame:
    """The documents, with the `error` of a row of `record_rows` in place of the error that its payload is null."""
    if not any(column.name == "error" and column.dataType == REASON for column in documents.schema):
        return documents
    found = sf.col(quoted(matches))
    cause = sf.when(found["error"]["kind"] == "missing_payload", sf.col("error"))
    return documents.withColumn(matches, found.withField("error", sf.coalesce(cause, found["error"])))


def _letters(error: Column, undecided: Column | None, field_errors: Column | None) -> Column:
    """A document's rows of `dead_letter_rows`, as an array."""
    added = _LETTER if field_errors is None else _LETTER | _OF_FIELD

    def letter(source: Column, *known: str) -> Column:
        values = {name: source[name] if name in known else sf.lit(None).cast(kind) for name, kind in added.items()}
        return sf.struct(*(value.alias(name) for name, value in values.items()))

    parts = [] if undecided is None else [sf.transform(undecided, lambda each: letter(each, *_LETTER))]
    if field_errors is not None:
        renamed = sf.transform(field_errors, lambda each: each.withField("field_value", each["value"]))
        parts.append(sf.transform(renamed, lambda each: letter(each, *_OF_FIELD, "kind", "message")))
    return sf.when(error.isNull(), sf.concat(*parts)).otherwise(sf.array(letter(error, *REASON.names)))


def match_counts(matches: str = "matches", *, fields: bool = False) -> list[Column]:
    """Counters for `DataFrame.observe`, which needs no second pass over the documents.

    They are `documents`, `matched_documents`, `notifications`, `dead_letters` (documents that could not be matched) and
    `undecided_pairs` (subscriptions left undecided on a document). For a column with `fields`, `field_errors` is added.
    """

    def total(member: str) -> Column:
        return sf.coalesce(sf.sum(sf.size(f"{quoted(matches)}.{member}")), sf.lit(0))

    return [
        sf.count(sf.lit(1)).alias("documents"),
        sf.count_if(sf.size(f"{quoted(matches)}.notifications") > 0).alias("matched_documents"),
        total("notifications").alias("notifications"),
        sf.count(f"{quoted(matches)}.error").alias("dead_letters"),
        total("undecided").alias("undecided_pairs"),
        *([total("field_errors").alias("field_errors")] if fields else []),
    ]


def _column_type(documents: DataFrame, matches: str) -> StructType:
    """The type of a column of structs, whose name Spark takes in any case; empty if there is none."""
    for column in sorted(documents.schema, key=lambda column: column.name != matches):
        if column.name.lower() == matches.lower() and isinstance(column.dataType, StructType):
            return column.dataType
    return StructType()


def _field_names(members: StructType) -> list[str]:
    return members["fields"].dataType.names if "field_errors" in members.names else []  # type: ignore[attr-defined]


def _each(documents: DataFrame, matches: str, elements: Column, added: list[str], *more: Column) -> DataFrame:
    """A row for each element of an array of structs, whose members are `added`."""
    others = [name for name in documents.columns if name != matches]
    if both := [name for name in others if name.lower() in added]:
        raise SettingsError(f"the documents have a column {both[0]!r} already, which is added here; rename yours")
    return documents.select(*(sf.col(quoted(name)) for name in others), sf.inline(elements), *more)
