"""`infer_fields`: the fields of the documents in a DataFrame's column."""

from __future__ import annotations

import os
from collections.abc import Iterator, Sequence
from typing import Literal

from pyspark.sql import Column, DataFrame
from pyspark.sql import functions as sf
from pyspark.sql.types import BinaryType, StringType

from sardonyx.errors import DocumentError, SettingsError
from sardonyx.fields import Fields
from sardonyx.fields.drafts import Naming
from sardonyx.inputs.containers import HEAD_BYTES, container_format
from sardonyx.inputs.documents import FileReader
from sardonyx.inputs.files import Paths, path_list
from sardonyx.inputs.schema_registry import has_prefix
from sardonyx.model import DeadLetter, Document
from sardonyx.settings import Limits
from sardonyx.spark.column.compressed import only_document
from sardonyx.spark.column.functions import as_column
from sardonyx.spark.column.population import given_limits
from sardonyx.spark.drafts.drafting import DraftOptions, SampledSource, draft
from sardonyx.spark.drafts.samples import SAMPLES, Sample, SampleSize
from sardonyx.spark.job_descriptions import described
from sardonyx.tables.layouts import OWN_COLUMNS

__all__ = ["infer_fields"]

_NAME = "sample"
"""The id of a sampled document in messages."""


def infer_fields(
    documents: DataFrame,
    payload: str | Column = "payload",
    *,
    xsd: Paths = (),
    samples: int = SAMPLES,
    names: Literal["path", "short"] = "path",
    null_values: str | Sequence[str] = (),
    all_strings: bool = False,
    limits: Limits | None = None,
    save_fields: str | os.PathLike[str] | None = None,
) -> Fields:
    """Draft typed fields for the documents in a column, for `field_reader` or a `Matcher`.

        read_invoice = field_reader(infer_fields(df, "xml"))
        invoices = df.select(read_invoice("xml").alias("x")).select("x.fields.*", "x.error")

    `payload` is a column of strings or binary values, as for a `FieldReader`. `xsd`, `names`, `null_values` and
    `all_strings` are as for `sardonyx.read_tables`. `save_fields` is a new local file for the draft, which every
    parameter `fields` takes.

    The sample has up to `samples` different documents, and ends at 32 MiB for each 10,000 `samples`. It is chosen by a
    hash of the documents, so it spans the column, and does not depend on the order of the rows or on their partitions.
    Spark scans the column twice for it, without parsing; cache or limit a DataFrame that is costly to compute.
    A value that fits no drafted field goes to the field `rescued`, and the logger `sardonyx` counts these values.

    Raises `SettingsError` for a wrong argument, for a stream, and if no document can be read.
    """
    naming = Naming(names, (*OWN_COLUMNS.names, "error"), null_values=null_values, all_strings=all_strings)
    options = DraftOptions(naming, SampleSize.of(samples), path_list(xsd or ()), save_fields)
    if not isinstance(documents, DataFrame):
        raise SettingsError(f"documents is a {type(documents).__name__}; give a DataFrame, and then its column")
    if documents.isStreaming:
        raise SettingsError(
            "a stream cannot infer its fields, since a restart would change its schema. Save a draft once, from the "
            'same source as a batch: infer_fields(spark.read.load(...), payload, save_fields="fields.yaml"). '
            'Then give "fields.yaml" to field_reader'
        )
    column = documents.select(as_column(payload).alias("payload"))
    if not isinstance(kind := column.schema[0].dataType, BinaryType | StringType):
        raise SettingsError(f"the payload is a column of {kind.simpleString()}; it has to be binary or string")

    def fetch(reader: FileReader) -> Iterator[Document | DeadLetter]:
        with described("sampling documents", documents.sparkSession):
            contents = _sampled_contents(column, options.size, reader.limits)
        # Compressed payloads grow, so the bounds apply again.
        unpacked = (_document(content, reader, isinstance(kind, StringType)) for content in contents)
        return Sample(options.size).add(unpacked).documents()

    return draft(SampledSource(fetch, []), FileReader(limits=given_limits(limits)), options).fields


def _sampled_contents(column: DataFrame, size: SampleSize, limits: Limits) -> list[bytes]:
    """The payloads with the smallest hashes. The first job finds these by their sizes alone, to bound the second."""
    rows = column.selectExpr("CAST(payload AS binary) AS content")
    rows = rows.select("content", sf.xxhash64("content").alias("hash"), sf.length("content").alias("size"))
    rows = rows.where(sf.col("size").between(1, limits.document_bytes))
    if (last_hash := size.last_hash(rows)) is None:
        return []
    chosen = rows.where(sf.col("hash") <= last_hash).select("content").distinct()
    contents: list[bytes] = chosen.toArrow()["content"].to_pylist()
    return contents


def _document(content: bytes, reader: FileReader, is_text: bool) -> Document | DeadLetter:
    """A payload as the column of a `FieldReader` takes it."""
    if is_text:
        try:
            return Document(_NAME, content.decode())
        except UnicodeDecodeError:  # Spark does not check its strings
            return DeadLetter("encoding", "the string is not UTF-8", _NAME)
    is_packed = has_prefix(content) or container_format(content[:HEAD_BYTES])
    unpacked = only_document(content, reader) if is_packed else content
    return DeadLetter.of(unpacked) if isinstance(unpacked, DocumentError) else Document(_NAME, unpacked)
