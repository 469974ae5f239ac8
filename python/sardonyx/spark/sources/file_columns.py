"""Columns from the path of a document's file: the path itself, and partitions such as `day=2026-05-01`."""

from __future__ import annotations

import re
from collections.abc import Mapping

from pyspark.sql import DataFrame, SparkSession
from pyspark.sql.types import StructType

from sardonyx.errors import SettingsError
from sardonyx.spark.jvm.plans import in_session
from sardonyx.spark.schemas import FILE_PATH
from sardonyx.spark.settings import PipelineSettings
from sardonyx.spark.settings.tuning import source_session

__all__ = ["FileColumns"]


class FileColumns:
    """Replaces the column `FILE_PATH` by the columns that the user has asked for. Immutable."""

    def __init__(
        self, path_column: str | None, partition_columns: Mapping[str, str], session: SparkSession | None = None
    ) -> None:
        """`partition_columns` has the SQL type of each name, and `session` casts the values. Raises `SettingsError`."""
        if not isinstance(partition_columns, Mapping):
            raise SettingsError('partition_columns must give a type for each name, as in {"day": "date"}')
        self._path_column, self._partitions = path_column, dict(partition_columns)
        self._session = session

    @classmethod
    def of(cls, spark: SparkSession, settings: PipelineSettings) -> FileColumns:
        """The columns of a pipeline, whose times have the zone of its source, whatever the caller's session says."""
        source = settings.source
        session = source_session(spark, settings, has_local_documents=False) if source.partition_columns else None
        return cls(source.path_column, source.partition_columns, session)

    def add(self, rows: DataFrame, is_error: str = "false") -> DataFrame:
        """The rows with the columns at their end. Raises `SettingsError` for a wrong name, and Spark's errors.

        The rows that satisfy the SQL condition `is_error` need no partition, so that a stray file stops no stream.
        """
        columns = [(name, _partition(name, kind, is_error)) for name, kind in self._partitions.items()]
        if self._path_column is not None:
            columns.append((self._path_column, f"regexp_replace({FILE_PATH}, '^file:/+', '/')"))
        for name, value in columns:
            if not re.fullmatch(r"[\w -]+", name) or name.lower() in map(str.lower, rows.columns):
                raise SettingsError(
                    f"the path or partition column {name!r} needs a plain name that no other column has"
                )
            added = (in_session(self._session, rows) if self._session else rows).selectExpr("*", f"{value} AS `{name}`")
            rows = in_session(rows.sparkSession, added) if self._session else added
        return rows.drop(FILE_PATH) if columns else rows

    def schema(self, spark: SparkSession, others: StructType) -> StructType:
        """The type that `add` gives to rows with some other columns."""
        if self._path_column is None and not self._partitions:
            return others
        return self.add(spark.createDataFrame([], StructType([*others]).add(FILE_PATH, "string"))).schema


def _partition(name: str, kind: str, is_error: str) -> str:
    """SQL for the value in the innermost folder `name=...`. A missing or unreadable value fails the job."""
    escaped = f"nullif(regexp_extract({FILE_PATH}, '(?is)^(?:.*/)?{name}=([^/]*)/', 1), '')"
    text = f"url_decode(replace(regexp_replace({escaped}, '%(?![0-9A-Fa-f]{{2}})', '%25'), '+', '%2B'))"
    failure = f"raise_error(concat({FILE_PATH}, ' is in no folder {name}=VALUE with a value of the type {kind}'))"
    is_null = f"{FILE_PATH} IS NULL OR {escaped} = '__HIVE_DEFAULT_PARTITION__'"
    return f"if({is_null}, NULL, coalesce(try_cast({text} AS {kind}), if({is_error}, NULL, {failure})))"
