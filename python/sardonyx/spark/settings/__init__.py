"""What `sardonyx run` does, as settings: Spark's own formats and options, and which columns hold the documents."""

from __future__ import annotations

import math
import os
import warnings
from contextlib import suppress
from datetime import datetime
from pathlib import Path
from typing import Annotated, Any, Literal

from pydantic import (
    AfterValidator,
    BeforeValidator,
    Field,
    ModelWrapValidatorHandler,
    PlainValidator,
    PrivateAttr,
    field_validator,
    model_validator,
)
from pydantic_core import PydanticCustomError

from sardonyx.errors import SettingsError
from sardonyx.fields import Fields
from sardonyx.fields.declarations import declared
from sardonyx.fields.exploding import Explosion
from sardonyx.fields.files import read_fields
from sardonyx.inputs.extraction import check_extract
from sardonyx.model import Namespaces
from sardonyx.notification_ids import IdRule
from sardonyx.profiles import Profile
from sardonyx.settings import Dtd, JoinSettings, Limits, Settings
from sardonyx.spark.column.population import given_joins, given_limits
from sardonyx.spark.joins import JoinsOn
from sardonyx.spark.schemas import JOINED, KIND_AND_DUE, POSITION_ID, REASON, UNCERTAINTY
from sardonyx.spark.settings.edits import fingerprint
from sardonyx.spark.settings.field_names import FreeNames, with_free_names
from sardonyx.spark.subscriptions import is_store
from sardonyx.system.locations import is_remote, local_path

__all__ = ["PipelineSettings", "SinkSettings", "SourceSettings"]

_COLUMNS: dict[str, dict[str, str]] = {
    "binaryFile": {"payload": "content"},
    "kafka": {
        "payload": "value",
        "document_id": POSITION_ID,
        "timestamp": "timestamp",
    },
}
"""Where formats of Spark have documents, if the settings do not say it."""


FILE_FORMATS = ("avro", "json", "orc", "parquet", "xml")
"""Formats of Spark that write folders of files, and can hold the results."""

_RESULT_COLUMNS = {*JOINED.names, *KIND_AND_DUE.names, *REASON.names, "batch_id", "generation", "offset", "outcome"}
"""The columns of the results in all layouts. A field with such a name is renamed."""


def _path(given: Any) -> Any:
    """A text alone is the path."""
    return {"path": given} if isinstance(given, str) else given


def _trigger(given: Any) -> Any:
    """Read `available_now`, or seconds."""
    if given == "available_now":
        return given
    with suppress(TypeError, ValueError):
        if not isinstance(given, bool) and 0 <= float(given) < math.inf:
            return float(given)
    raise PydanticCustomError("trigger", "Input should be available_now, or the seconds between batches")


_Option = Annotated[str, BeforeValidator(lambda given: str(given).lower() if isinstance(given, int) else given)]
"""A value for Spark; YAML's integers and booleans need no quotes."""


class SourceSettings(Settings, frozen=True):
    """Where the documents are: what `spark.read` or `spark.readStream` reads.

    >>> SourceSettings(path="inbox").payload
    'content'
    """

    path: str | None = Field(default=None, description="A file, a folder or a glob pattern; for formats that have one.")
    format: str = Field(
        default="binaryFile",
        description="Any format of Spark. `binaryFile`: each file, or member of an archive, is a document.",
    )
    options: dict[str, _Option] = Field(default={}, description="Options of Spark's reader, such as `pathGlobFilter`.")
    columns: str | None = Field(default=None, description="The schema, as DDL. None: inferred by Spark.")
    record: str | None = Field(
        default=None,
        description="The element that is one document, to split files or payloads: a name, a path or alternatives.",
    )
    record_ids: Literal["number", "offset"] = Field(
        default="number",
        description="Whether a record's id ends in `#` and its number, or in `@` and its byte offset. With offsets, "
        "many tasks can read one uncompressed dump.",
    )
    partition_columns: dict[str, str] = Field(
        default={}, description="Columns for folders such as `day=2026-05-01`, with their SQL types: `{day: date}`."
    )
    path_column: str | None = Field(default=None, description="The name of a column for the path of each row's file.")
    extract: Annotated[str, AfterValidator(check_extract)] | None = Field(
        default=None, description="For JSON messages that hold their documents: that field, such as `/data/xml`."
    )
    profile: str | None = Field(
        default=None,
        description="The format of the documents, such as `cap`. Its envelopes are unwrapped, and subscriptions "
        "without prefixes get its own.",
    )
    payload: str = Field(default="payload", description="The column with the document, or an SQL expression of it.")
    document_id: str = Field(
        default="document_id",
        description="The column with the document's id, or an SQL expression. For files: the path below `path`.",
    )
    timestamp: str | None = Field(
        default=None,
        description="The event time for joins, as a column or expression. Default: Kafka's header `timestamp`, "
        "else the XPath in `joins.timestamps`, else the time of the Kafka record. Files and tables have no default. "
        "`modificationTime` dates the files for whose stream there is no such XPath. "
        "A `prefilter` hands it to the service by default, as the file's arrival.",
    )
    stream: str | None = Field(
        default=None, description="The stream of the documents, unless a Kafka header names another."
    )
    stream_column: str | None = Field(
        default=None, description="The stream of each document, as a column or expression."
    )
    key_is_id: bool = Field(
        default=False,
        description="For Kafka: whether the key is the id of a record without the header `document-id`. By default "
        "topic, partition and offset are the id.",
    )

    @model_validator(mode="before")
    @classmethod
    def _columns_of_format(cls, given: Any) -> Any:
        given = _path(given)
        if not isinstance(given, dict):
            return given
        known = _COLUMNS.get(given.get("format") or "binaryFile", {})
        return {**known, **{name: value for name, value in given.items() if value is not None}}

    @model_validator(mode="after")
    def _suits_its_files(self) -> SourceSettings:
        if taken := _RESULT_COLUMNS.intersection(map(str.lower, [*self.partition_columns, self.path_column or ""])):
            raise SettingsError(f"the path or partition column {min(taken)!r} has the name of a column of results")
        return self

    @property
    def _has_paths(self) -> bool:
        return bool(self.path_column or self.partition_columns)

    @property
    def is_read_by_tasks(self) -> bool:
        """Whether Spark only lists the files, and Sardonyx's tasks open and unpack them."""
        return self.record is not None or (self.format == "binaryFile" and self.payload == "content")

    def is_of_transport(self, name: Literal["document_id", "timestamp"]) -> bool:
        """Whether that column defaults to metadata of the file or Kafka record, which no publisher has set.

        >>> [SourceSettings(format=name).is_of_transport("document_id") for name in ("binaryFile", "kafka", "parquet")]
        [True, True, False]
        """
        if (self.format, name) == ("binaryFile", "timestamp"):
            return self.timestamp in (None, "modificationTime")
        return self.format in _COLUMNS and getattr(self, name) == _COLUMNS[self.format].get(name, name)


class SinkSettings(Settings, frozen=True):
    """Where the results go: what `DataFrame.write` writes.

    >>> SinkSettings(path="results").format
    'parquet'
    """

    path: str | None = Field(default=None, description="A folder or table location; for formats that have one.")
    format: str = Field(default="parquet", description="Any format of Spark that can hold structs; `console` prints.")
    options: dict[str, _Option] = Field(default={}, description="Options of Spark's writer.")
    by_outcome: bool = Field(
        default=False,
        description="For files: partition each batch into `outcome=notification` and `outcome=dead_letter`, with the "
        "fields of `error` as columns. A directory keeps the layout that it began with.",
    )
    overwrite: bool = Field(
        default=False,
        description="Without a checkpoint: replace the files or the Delta table of an earlier run. A sink with data "
        "that Sardonyx did not write is refused.",
    )

    @property
    def location(self) -> str | None:
        """The path, which may also be given as an option."""
        return self.path or self.options.get("path")

    _of_path = model_validator(mode="before")(_path)

    @model_validator(mode="after")
    def _has_a_place(self) -> SinkSettings:
        if self.format in FILE_FORMATS and self.location is None:
            raise PydanticCustomError(
                "path", "Input should have a path, where {format} is written", {"format": self.format}
            )
        if self.by_outcome and (self.format not in FILE_FORMATS or self.path is None):
            raise PydanticCustomError("by_outcome", "Input should have a file format and a path, for by_outcome")
        if self.overwrite and (self.format not in ("delta", *FILE_FORMATS) or self.location is None):
            raise PydanticCustomError("overwrite", "Input should have a path of files or a Delta table, for overwrite")
        return self


class FieldOptions(Settings, frozen=True):
    """How the paths of a pipeline's `fields` are read.

    >>> FieldOptions(namespaces={"s": "urn:shop"}).language
    'xpath'
    """

    namespaces: dict[str, str | list[str]] = Field(
        default={}, description="Prefixes and their URIs, in addition to those of `source.profile`."
    )
    ignore_namespaces: bool = Field(default=False, description="Whether the paths compare only local names.")
    language: Literal["xpath", "xpath3"] = Field(default="xpath", description="The language of the paths.")
    trim: bool = Field(default=False, description="Whether strings lose the white space around them. Drafts set it.")
    null_values: str | list[str] = Field(default=[], description="The texts that mean null, such as `N/A`.")
    truncate_times: bool = Field(
        default=False, description="Whether times lose digits below a microsecond without a rescue. Drafts set it."
    )
    record_kinds: bool = Field(default=False, description="Set by drafts of dumps, for file keys in linked tables.")
    whole_files: bool = Field(default=False, description="Set by drafts of dumps, for plain ids of unsplit files.")


def _with_fields_file(given: dict[str, Any], file: Path) -> dict[str, Any]:
    """The settings with the content of a file of fields. The pipeline's own options outrank those of the file."""
    fields, options, record = read_fields(file)
    own = given.get("field_options") or {}
    if isinstance(own, FieldOptions):
        own = own.model_dump(exclude_unset=True)
    if isinstance(own, dict) and isinstance(own.get("namespaces", {}), dict):
        own = options | own | {"namespaces": options.get("namespaces", {}) | own.get("namespaces", {})}
    return {"record": record} | given | {"fields": fields, "field_options": own}


def _with_record_of_draft(given: Any) -> Any:
    """The draft of a dump has `record` beside its `fields`. That is the default of `source.record`."""
    if not (isinstance(given, dict) and "record" in given):
        return given
    if "fields" not in given:
        raise SettingsError("record belongs to a file of fields; did you mean source.record?")
    source = _path(given.get("source"))
    if isinstance(source, SourceSettings):
        source = source.model_dump(exclude_unset=True)
    return given | {"source": {"record": given["record"], **source}} if isinstance(source, dict) else given


class PipelineSettings(Settings, frozen=True):
    """A whole pipeline: documents, subscriptions, results, and how to run it.

    >>> PipelineSettings(source={"path": "inbox"}, subscriptions="alerts.yaml", sink={"format": "console"}).trigger
    'available_now'
    """

    source: SourceSettings = Field(description="The documents.")
    subscriptions: str | None = Field(
        default=None,
        description="The path or URI of a file or folder of subscriptions, a saved index, or published generations; "
        "`table:NAME`; or the URL of a store. A stream picks up changes with its next micro-batch. None: write the "
        "`fields` of all documents as the tables of `sardonyx convert`, in folders below the sink.",
        repr=False,  # a URL may hold a password
    )
    fields: dict[str, str | list[str] | dict[str, Any]] = Field(
        default={},
        description="Typed columns of the results: by name, an XPath expression for a string, `{path, type}`, or "
        "`{each, fields}` for an array of structs. A value that cannot be cast is null, and gives a dead letter. "
        "It may instead be the path of a file of fields, which also gives defaults for `field_options` and "
        "`source.record`.",
    )
    field_options: FieldOptions = Field(default_factory=FieldOptions, description="How the paths of `fields` are read.")
    record: str | None = Field(default=None, description="From a file of fields: the default of `source.record`.")
    explode: str | None = Field(
        default=None,
        description="An array among the `fields`, such as `lines`. Each notification or document has a row for "
        "each of its elements, with the members of structs as columns.",
    )
    linked: bool = Field(
        default=False,
        description="Without `subscriptions`: write a table for each array among the `fields`, with its parent's keys.",
    )
    sink: SinkSettings = Field(default_factory=lambda: SinkSettings(format="console"), description="The results.")
    prefilter: bool = Field(
        default=False,
        description="Instead of notifications, write the documents that the service may need to the Kafka topic of "
        "`sink`. `subscriptions` is the URL of the service's store.",
    )
    prefilter_profiles: tuple[str, ...] = Field(
        default=(),
        description="For `prefilter`: the folders of your own profiles, for the other streams that headers name.",
    )
    checkpoint: str | None = Field(
        default=None,
        description="The stream's checkpoint folder: a local path or a URI. None: run once, as a batch job.",
    )
    trigger: Annotated[
        Literal["available_now"] | float, PlainValidator(_trigger, json_schema_input_type=str | float)
    ] = Field(
        default="available_now",
        description="For streams: `available_now` (process the backlog, then stop), or the seconds between batches.",
    )
    joins: JoinSettings = Field(
        default_factory=lambda: given_joins(None), description="Event time and state limits of joins."
    )
    joins_on: JoinsOn | None = Field(
        default=None,
        description="Where joins run. Default: `executors` without a checkpoint, `driver` for a new stream. An "
        "existing checkpoint continues as it began.",
    )
    with_uncertainty: bool | None = Field(
        default=None,
        description="Whether the results have the column `uncertainty`, which says why a notification of a join may be "
        "false. By default they get it with the first join, if the sink can take it and no field has that name. "
        "Without it, such notifications are logged.",
    )
    limits: Limits = Field(
        default_factory=lambda: given_limits(None),
        description="Limits on documents and queries.",
    )
    dtd: Dtd | None = Field(
        default=None, description="The DTD that most documents follow. Files get their entities from it."
    )
    notification_ids: IdRule | None = Field(
        default=None, description="Whether a `notification_id` depends on the stream, as in `BrokerSettings`."
    )
    arrival: datetime | None = Field(
        default=None,
        description="The value of `current-dateTime()` in queries; UTC if it has no time zone. Default: the start of "
        "the run, or of each micro-batch. The results of a stream's joins always have the latter.",
    )
    until: datetime | None = Field(
        default=None,
        description="Without a checkpoint: the time through which the documents are complete, so that joins fire all "
        "that is due by then. Without a zone, it is read like the texts of `source.timestamp`. "
        "Default: the largest timestamp.",
    )
    allow_state_loss: bool = Field(
        default=False,
        description="Continue a stream whose pins or join state are lost, or append to a Delta table with a new "
        "or outdated checkpoint. Joins may miss pairs, and rows may be duplicated; no result is overwritten.",
    )
    allow_empty_subscriptions: bool = Field(
        default=False,
        description="Let a stream take up a file, folder or table that has lost all its subscriptions. By default the "
        "previous ones stay in force, because a table is empty while it is overwritten.",
    )
    allow_field_changes: bool = Field(
        default=False,
        description="Continue a stream although the path of a field, `explode` or another setting has changed the "
        "meaning of the sink's rows. It is needed until one batch is written.",
    )
    cores: int = Field(default=2, ge=1, description="Parallel tasks, if the pipeline starts a local session.")
    spark: dict[str, _Option] = Field(
        default={}, description="Spark configuration, if the pipeline starts the session."
    )

    _files: dict[Path, bytes] = PrivateAttr(default_factory=dict)
    """The fingerprints of the files that these settings were read from."""

    def typed_fields(self, *, warns: bool = False) -> Fields | None:
        """The compiled `fields`, if there are any; raises `SettingsError`, which names the field.

        With `warns`, a misleading path and a renamed field get a Python warning.
        """
        if not self.fields:
            return None
        options, namespaces = self.field_options, self._namespaces()
        with warnings.catch_warnings():
            if not warns:
                warnings.filterwarnings("ignore", "field ")
            names = self._free_names()
            for name, column in names.renamed.items():
                warnings.warn(
                    f"field {name!r} becomes the column {column!r}, since the results have that name already",
                    stacklevel=2,
                )
            fields = Fields(names.fields, namespaces or None, **options.model_dump(exclude={"namespaces"}))
            return fields._for_records(self.record)

    def _namespaces(self) -> Namespaces:
        """The prefixes that the paths of `fields` can use; raises `SettingsError` for an unknown profile."""
        options, profile = self.field_options, self.source.profile
        return {**({} if profile is None else Profile.load(profile).prefixes(options.language)), **options.namespaces}

    def explosion(self) -> Explosion:
        """How the `fields` become columns of the results; raises `SettingsError`."""
        names = self._free_names()
        return Explosion(declared(names.fields), names.explode, (), "the results have")

    def _free_names(self) -> FreeNames:
        if self.subscriptions is not None:
            reserved = _RESULT_COLUMNS.union(UNCERTAINTY.names if self.with_uncertainty else ())
        else:
            has_batches = self.checkpoint is not None and self.sink.format in FILE_FORMATS
            reserved = {"document_id", "batch_id"} if has_batches else {"document_id"}
        return with_free_names(self.fields, self.explode, reserved, self.linked)

    @model_validator(mode="wrap")
    @classmethod
    def _with_draft(cls, given: Any, validate: ModelWrapValidatorHandler[PipelineSettings]) -> PipelineSettings:
        """A file of fields may be named, or pasted into the settings."""
        files: dict[Path, bytes] = {}
        if isinstance(given, dict) and isinstance(path := given.get("fields"), str | os.PathLike):
            if is_remote(path):
                raise SettingsError("fields must be a file on the driver; ship it with spark-submit --files")
            file = local_path(path, "fields")
            files, given = fingerprint(file), _with_fields_file(given, file)
        settings = validate(_with_record_of_draft(given))
        settings._files.update(files)
        return settings

    @field_validator("fields", mode="before")
    @classmethod
    def _has_forms_of_fields(cls, given: Any) -> Any:
        """Pydantic would complain only that a wrong form is no string."""
        if isinstance(given, dict):
            declared(given)
        return given

    @model_validator(mode="after")
    def _matches_or_writes_tables(self) -> PipelineSettings:
        if self.linked and (self.subscriptions is not None or self.explode is not None):
            raise SettingsError("linked writes each array of all documents, so it takes no subscriptions or explode")
        if self.subscriptions is not None:
            return self
        if not self.fields:
            raise SettingsError("subscriptions is missing; without it, a pipeline needs fields to write as tables")
        sink = self.sink
        has_folders = sink.format in ("delta", *FILE_FORMATS) and sink.location is not None
        if not has_folders and sink.format not in ("console", "noop"):
            raise SettingsError(
                f"without subscriptions, a pipeline writes several tables, as files or Delta tables below sink.path. "
                f"To write all documents to this {sink.format} sink, subscribe to /*"
            )
        unused = [name for name in ("joins_on", "with_uncertainty", "until") if getattr(self, name)]
        if unused := unused + ["sink.by_outcome"] * sink.by_outcome:
            raise SettingsError(f"{unused[0]} needs subscriptions")
        return self

    @model_validator(mode="after")
    def _has_valid_fields(self) -> PipelineSettings:
        self.explosion()
        self.typed_fields()
        if self.explode is not None and self.sink.format == "kafka":
            raise SettingsError(
                "explode is for tables and files: in Kafka, the rows of a notification would have one key"
            )
        return self

    @model_validator(mode="after")
    def _suits_a_stream_or_a_single_run(self) -> PipelineSettings:
        if self.checkpoint is None and self.trigger != "available_now":
            raise PydanticCustomError("trigger", "a trigger needs a checkpoint, which makes a stream")
        if self.checkpoint is not None and self.sink.overwrite:
            raise PydanticCustomError("overwrite", "sink.overwrite is for a run without a checkpoint: a stream appends")
        if self.checkpoint is not None and self.until is not None:
            raise PydanticCustomError("until", "until is for a run without a checkpoint: a stream has no last document")
        return self

    @model_validator(mode="after")
    def _can_prefilter(self) -> PipelineSettings:
        needs = {
            "the URL of the service's store as subscriptions": is_store(self.subscriptions),
            "source.stream, the service's name for the stream": self.source.stream is not None,
            "a sink of the format kafka, with the option topic": self.sink.format == "kafka"
            and "topic" in self.sink.options,
            "no joins_on, since the service joins": self.joins_on is None,
            "no with_uncertainty, since the service joins": not self.with_uncertainty,
            "numbered records, as the service has them": self.source.record_ids == "number",
            "no fields, since it writes whole documents": not self.fields,
            "no path or partition columns": not self.source._has_paths,
        }
        if self.prefilter and (missing := [what for what, is_given in needs.items() if not is_given]):
            raise PydanticCustomError("prefilter", "prefilter needs {what}", {"what": "; ".join(missing)})
        return self
