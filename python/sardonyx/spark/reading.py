"""`read`: from files to a DataFrame in one call."""

from __future__ import annotations

import logging
import os
import shlex
import sys
import time
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Any, Literal

from pyarrow.fs import FileSystem
from pyspark.sql import DataFrame, SparkSession

from sardonyx.errors import SettingsError
from sardonyx.fields import Fields, FieldSpec, given_fields
from sardonyx.inputs.documents import FileReader
from sardonyx.inputs.files import Paths, path_list
from sardonyx.inputs.rows import DocumentColumns
from sardonyx.model import check_stream
from sardonyx.notification_ids import IdRule
from sardonyx.settings import BrokerSettings, Limits
from sardonyx.spark.column.functions import Matcher, quoted
from sardonyx.spark.column.population import for_column, given_limits, local_dtd
from sardonyx.spark.column.task import MatchTask
from sardonyx.spark.drafts.samples import SAMPLES, SampleSize
from sardonyx.spark.job_descriptions import described
from sardonyx.spark.portability import is_connect
from sardonyx.spark.sources.documents import for_fields
from sardonyx.spark.sources.file_columns import FileColumns
from sardonyx.spark.sources.files import FileSource
from sardonyx.spark.sources.frames import EXPANSION
from sardonyx.spark.sources.options import is_on
from sardonyx.spark.sources.paths import GivenPaths
from sardonyx.spark.sources.reader import SplitReader
from sardonyx.spark.sources.storage import LocalStorage
from sardonyx.spark.tasks.flat_rows import FlatRows
from sardonyx.spark.tasks.read import ReadTask
from sardonyx.spark.worker import IndexReference
from sardonyx.system.locations import uri_scheme
lazy from sardonyx.fields.drafts import Naming
lazy from sardonyx.spark.drafts.drafting import DraftOptions
lazy from sardonyx.spark.drafts.files import draft_files
lazy from sardonyx.tables.layouts import OWN_COLUMNS

__all__ = ["read"]


def read(
    path: str | os.PathLike[str] | Iterable[str | os.PathLike[str]],
    fields: Fields | Mapping[str, FieldSpec] | str | os.PathLike[str] | None = None,
    *,
    subscriptions: Any = None,
    hits: bool = False,
    explode: str | None = None,
    record: str | None = None,
    streaming: bool = False,
    stream: str | None = None,
    payload: str = "payload",
    document_id: str = "document_id",
    error_column: str = "error",
    dtd: str | os.PathLike[str] | None = None,
    extract: str | None = None,
    limits: Limits | None = None,
    notification_ids: IdRule | None = None,
    filesystem: FileSystem | None = None,
    options: Mapping[str, str] | None = None,
    partition_columns: Mapping[str, str] | None = None,
    path_column: str | None = None,
    xsd: Paths = (),
    samples: int = SAMPLES,
    names: Literal["path", "short"] = "path",
    null_values: str | Sequence[str] = (),
    all_strings: bool = False,
    save_fields: str | os.PathLike[str] | None = None,
    spark: SparkSession | None = None,
) -> DataFrame:
    """Read XML files, archives, dumps or a Parquet column as a DataFrame of fields, notifications or both.

        invoices = read("invoices/")
        lines = read("invoices/", "fields.yaml", explode="lines")
        lines.where("error IS NULL").groupBy("item").sum("amount")

    **Input.** `path` is a file, a folder or a pattern, or several in one file system. Folders are read with their
    subfolders, without names that start with a dot and markers such as `_SUCCESS`. In files named `*.parquet` or
    `*.jsonl`, each row is a document, in the columns that `payload` and `document_id` name. `fields` is a `Fields`, its
    mapping or its local YAML file. `subscriptions` and `notification_ids` are as for `matcher`, and `record`, `stream`,
    `dtd`, `extract` and `limits` as for `sardonyx.read_documents`. `spark` is the active session by default.
    Your `record` splits a row like a file. A table's column `stream` counts only without that argument.

    **Drafts.** Without `fields` and `subscriptions`, or with `xsd`, this call drafts the fields and a dump's `record`,
    as `infer_fields` does with the same arguments. Its sample comes from files that are spread evenly over the
    listing, and from all parts of these files. Values that fit no drafted field go to the column `rescued`, and a
    warning counts them. A stream cannot draft, since a restart would change its schema.

    **Rows.** There is a row for each document, with its `document_id` and its fields. With `subscriptions`, there is a
    row for each notification instead, which adds `subscription_id`, `notification_id` and `result`, and on request
    `hits`, as in `Matcher`. `explode` repeats a row for each element of an array.
    As in `sardonyx convert`, an id is the path as you gave it, then `!/` and the member of an archive, then `@` and the
    byte offset of a record. `path_column` names a column for the file's path.
    `partition_columns` adds the values of folders such as `day=2026-05-01`, by name and SQL type: `{"day": "date"}`.

    **Errors.** Each error of a file, document, subscription or value is an extra row without fields. Its `error_column`
    has `kind`, `message`, `line`, `column`, `field` and `value`, and is null in all other rows. Warnings, such as that
    of a skipped member of an archive, go to the logger `sardonyx`. On Spark Connect, the warnings of tasks are such
    rows instead, with the kind `warning` and no `document_id`; null fields, and values that given fields
    rescue, give no such row.
    The query fails for a missing column or partition, and for a vanished file unless `ignoreMissingFiles` is set.

    **Tasks.** This call lists the files, and divides them by the cores and `spark.sql.files.maxPartitionBytes`. It
    cuts large Parquet files and uncompressed dumps, and runs a job that verifies the cuts of dumps. If a file changes
    after it was cut, the query fails. Each action on the DataFrame reads the files again, with all fields.
    `current-dateTime()` is the time of this call in all actions, and in a stream the time of the micro-batch.

    **Storage.** The workers open local and mounted files, `s3a://` if the session has static keys and an endpoint or
    region, and any `filesystem` of PyArrow that you give. Other URIs are read through Hadoop, which is slower. On
    Spark Connect, that holds for all URIs without a `filesystem`, and each file must then fit into memory.

    **Streams.** With `streaming`, the result is a stream of the new files in one folder or pattern, which continues
    from its query's checkpoint. `options` are those of Spark's file sources, such as `maxFilesPerTrigger`. For streams,
    such options and Hadoop, Spark lists the files, and no file is cut. A stream reads each name once, so a file that is
    replaced gives a row with an error. For that, a stream adds a listener to the session, and folders
    `sardonyx-source-*` to its checkpoint. A warning names hidden files, and each option without effect. On Spark
    Connect, Spark's listing also skips empty files, replaced files and names that start with `_`, with a warning. URIs
    need a `filesystem` for that warning, and replacements are noticed only while the client runs.

    Raises `FileNotFoundError` if a path names nothing, what `prepare` raises, and `SettingsError` for a wrong argument
    or a Delta table. For tables with a transaction log, use `field_reader` or `matcher`. Thread-safe.
    """
    paths = path_list(path)
    if isinstance(fields, str | os.PathLike) and os.fspath(fields).lower().endswith(".xsd"):
        raise SettingsError(f"fields is a schema; to draft the fields from it, write xsd={os.fspath(fields)!r}")
    typed = given_fields(fields)
    schemas = path_list(xsd or ())
    drafts = typed is None and (subscriptions is None or bool(schemas))
    drafting = {
        "xsd": schemas,
        "samples": samples != SAMPLES,
        "names": names != "path",
        "null_values": null_values,
        "all_strings": all_strings,
        "save_fields": save_fields,
    }
    if not drafts and (option := next((name for name, is_set in drafting.items() if is_set), None)):
        given = "subscriptions" if typed is None else "fields"
        raise SettingsError(f"{option} is for drafting the fields, but {given} are given; omit one of the two")
    if isinstance(subscriptions, Matcher):
        raise SettingsError("subscriptions is a matcher; give its subscriptions, or what `prepare` returns for them")
    if isinstance(stream, bool):
        raise SettingsError("stream is the name of the documents' stream; to follow a folder, use streaming=True")
    if stream is not None:
        check_stream(stream)
    if not isinstance(filesystem, FileSystem | None):
        raise SettingsError("filesystem must be one of pyarrow.fs; for fsspec, use PyFileSystem(FSSpecHandler(...))")
    file_columns, has_paths = FileColumns(path_column, partition_columns or {}), bool(path_column or partition_columns)
    layout = FlatRows(typed, None if drafts else explode, subscriptions is not None, error_column, has_paths, hits)
    draft_options = None
    if drafts:
        own_columns = [*OWN_COLUMNS.names, *layout.schema.names, path_column or "", *(partition_columns or ())]
        reserved = [name.lower() for name in own_columns]
        naming = Naming(names, reserved, explode=explode, null_values=null_values, all_strings=all_strings)
        draft_options = DraftOptions(naming, SampleSize.of(samples), schemas, save_fields)
        if streaming:
            flags = {"record": record, "extract": extract, "dtd": dtd}
            flags["payload"] = None if payload == "payload" else payload
            raise SettingsError(_stream_refusal([*schemas, *paths], flags, naming))
    spark, limits = spark or SparkSession.active(), given_limits(limits)
    options = {name: str(value) for name, value in (options or {}).items()}
    files = GivenPaths(spark, paths, options, filesystem, streaming)

    has_record, record_of_fields = record is not None, None if typed is None else typed._record
    dtd = local_dtd(dtd or BrokerSettings.from_environment().dtd, spark)
    reader = FileReader.of(record if has_record else record_of_fields, dtd, limits, extract)
    reader = replace(for_fields(reader, typed), by_offset=True, needs_records=True, can_split_rows=True)
    reader = replace(reader, needs_all_values=reader.needs_all_values or drafts)
    optional = ("stream",) if stream is None and subscriptions is not None else ()
    columns = DocumentColumns(payload, document_id, optional, is_strict=True)
    needs_files = not any(is_on(spark, options, name) for name in ("ignoreMissingFiles", "ignoreCorruptFiles"))
    splits = SplitReader(LocalStorage(), reader, stream, columns, needs_files=needs_files, splits_rows=has_record)
    source = FileSource(splits, has_paths=has_paths, growth=1 if subscriptions is None else EXPANSION)
    with described("listing files", spark):
        listed = files.listed(source)

    if draft_options is not None:
        drafted = draft_files(listed, draft_options)
        typed = drafted.fields
        reader = drafted.reader
        listed = listed.read_by(reader)
        layout = FlatRows(typed, drafted.explode, subscriptions is not None, error_column, has_paths, hits)

    if subscriptions is None:  # the task bounds its batches for fields, as `sardonyx convert` does
        match = MatchTask(IndexReference(limits), fields=typed, first_documents=sys.maxsize)
    else:
        population = for_column(subscriptions, limits=limits, spark=spark)
        match = Matcher(population, limits, notification_ids, files=files.file_ids())._task(
            spark, None, typed, None, hits
        )
    task = ReadTask(reader, match, layout, time.time_ns() // 1000, warns_in_rows=is_connect(spark), is_drafted=drafts)
    if task.warns_in_rows:
        logging.getLogger("sardonyx").warning(
            "on Spark Connect, read cannot log what its tasks find: check the rows in which %r is not null, and look "
            "for rescued values and for fields that are always null", error_column,
        )  # fmt: skip
    with described("listing files", spark):
        rows = listed.map(task, layout.schema)
    return file_columns.add(rows, f"{quoted(error_column)} IS NOT NULL")


def _stream_refusal(sources: Sequence[str], reading: Mapping[str, Any], naming: Naming) -> str:
    """The message for a stream without fields, with the command that saves a draft. Commands read only local files."""
    flags = [f"--{name}={os.fspath(value)}" for name, value in reading.items() if value is not None]
    flags += [f"--null-value={text}" for text in naming.null_values]
    flags += ["--all-strings"] * naming.all_strings + ["--names=short"] * (naming.style == "short")
    if any(map(uri_scheme, sources)):
        way = 'this call without streaming, and with save_fields="fields.yaml"'
    else:
        way = f"`{shlex.join(['sardonyx', 'fields', *flags, *sources])} > fields.yaml`"
    return (
        f"a stream cannot infer its fields, since a restart would change its schema. Save a draft once, with {way}. "
        'Then give fields="fields.yaml"'
    )
