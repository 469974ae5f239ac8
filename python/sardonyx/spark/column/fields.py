"""Typed fields without subscriptions, as a deterministic function: Spark may push filters below it."""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Mapping
from typing import Any
from weakref import WeakKeyDictionary

from pyspark.sql import Column, SparkSession

from sardonyx.errors import SettingsError
from sardonyx.fields import Fields, FieldSpec, given_fields
from sardonyx.fields.declarations import each_field
from sardonyx.settings import Limits
from sardonyx.spark.accumulators import logging_on_driver
from sardonyx.spark.column.functions import as_column
from sardonyx.spark.column.population import given_limits
from sardonyx.spark.column.task import ColumnTask, FieldTask, WrappedTask
from sardonyx.spark.column.udf import column_function
from sardonyx.spark.worker import IndexReference

__all__ = ["FieldReader", "field_reader"]

_LITERAL = re.compile(r"""'[^']*'|"[^"]*\"""")
_CLOCK = re.compile(r"(current-(?:dateTime|date|time))\s*[(#]")


def field_reader(
    fields: Fields | Mapping[str, FieldSpec] | str | os.PathLike[str], *, limits: Limits | None = None
) -> FieldReader:
    """Prepare a function that reads typed fields from documents, without subscriptions.

    `fields` is a `sardonyx.Fields`, its mapping or its local YAML file, and `limits` is that of `BrokerSettings`.
    Unlike the column of a `matcher`, the function is deterministic, so filters on other columns reach the scan. Raises
    `SettingsError` for a wrong field, and for a field that reads the current time.

    Unless you cache the column, Spark parses a document twice if you filter or join by one of its members, use `inline`
    rather than `inline_outer`, or call the function both inside and beside `inline_outer`.

    No setting of the session is changed. The column is faster if you set
    `spark.sql.execution.arrow.maxBytesPerBatch` to `4m`, as `local_session` does.

        read_order = field_reader({"total": ("/order/total", "decimal(12,2)")})
        df.select("day", read_order("payload").alias("order")).select("day", "order.fields.*", "order.error")
    """
    if (typed := given_fields(fields)) is None:
        raise SettingsError(f"fields is {fields!r}; it must map at least one name to a path, or to (path, type)")
    return FieldReader(typed, given_limits(limits))


class FieldReader:
    """Makes columns with the typed fields of documents. `field_reader` returns one. Use it on the driver."""

    def __init__(self, fields: Fields, limits: Limits) -> None:
        for each in each_field(fields._columns):
            if call := _CLOCK.search(_LITERAL.sub("", each.path)):
                raise SettingsError(
                    f"field {each.full_name!r}: {call[1]}() is not deterministic. Read the document's value, and "
                    "compare that column with Spark's current_timestamp()"
                )
        self._task = FieldTask(IndexReference(limits), fields)
        # Spark merges the calls in one `select` only if they have the same function.
        self._functions: WeakKeyDictionary[SparkSession, Callable[[Column], Any]] = WeakKeyDictionary()

    def __call__(self, payload: str | Column) -> Column:
        """A struct with the `fields` of each document, its `error` and its `field_errors`, as in a `Matcher`'s column.

        `payload` is binary (decoded as the document declares; it may be compressed) or a string. `dead_letter_rows`
        lists the errors, and the logger `sardonyx` names a field that is in no document of a task. Needs an active
        Spark session.
        """
        if (spark := SparkSession.active()) not in self._functions:
            self._functions[spark] = column_function(self._logging(spark), is_deterministic=True)
        column: Column = self._functions[spark](as_column(payload))
        return column

    def register(self, name: str, spark: SparkSession | None = None) -> None:
        """Make the column available to Spark SQL as the temporary function `name(payload)`.

        It belongs to `spark` (default: the active session), and replaces a function of that name. A permanent view
        cannot use it.

            field_reader({"total": ("/order/total", "double")}).register("read_order")
            spark.sql("SELECT sum(read_order(payload).fields.total) FROM orders")
        """
        session = spark or SparkSession.active()
        session.udf.register(name, column_function(self._logging(session), is_deterministic=True))

    def _logging(self, spark: SparkSession) -> ColumnTask:
        return WrappedTask(logging_on_driver(self._task, spark), self._task.kind)
