"""`notification_rows` and `dead_letter_rows` for Declarative Pipelines, where a flow must not read a schema.

The rows have the same columns as elsewhere, but Spark itself finds out which members the column has. The documents'
columns wait in a struct meanwhile, so that none of their names is taken for a member.
"""

from __future__ import annotations

import sys

from pyspark.sql import Column, DataFrame
from pyspark.sql import functions as sf

from sardonyx.spark.portability import is_connect
from sardonyx.spark.schemas import MATCHES, REASON

__all__ = ["dead_letters", "may_be_in_flow", "notifications"]

_DOCUMENT = "_sardonyx_document"
_PADDING = "_sardonyx_padding"
"""Spark refuses to drop all members of a struct."""


def may_be_in_flow(documents: DataFrame) -> bool:
    """Whether Spark may refuse to give the schema of a DataFrame, or give that of a table from the previous run."""
    return "pyspark.pipelines" in sys.modules and is_connect(documents.sparkSession)


def notifications(documents: DataFrame, matches: str) -> DataFrame:
    """`notification_rows`; `matches` is a quoted name."""
    members = _members(documents, matches, "notifications", fields=sf.struct())
    return members.select(f"{_DOCUMENT}.*", sf.inline("notifications"), "found_fields.*").drop(_PADDING)


def dead_letters(documents: DataFrame, matches: str) -> DataFrame:
    """`dead_letter_rows`; `matches` is a quoted name."""
    members = _members(
        documents,
        matches,
        "error",
        undecided=sf.array().cast(MATCHES["undecided"].dataType),
        field_errors=sf.array().cast("array<struct<kind:string,message:string>>"),
    )
    types = {"subscription_id": "string", **{each.name: each.dataType.simpleString() for each in REASON}}
    no_field_error = sf.get("found_field_errors", -1)

    def letter(source: Column, field_error: Column, *known: str) -> Column:
        values = (source[name] if name in known else sf.lit(None).cast(kind) for name, kind in types.items())
        common = sf.struct(*(value.alias(name) for name, value in zip(types, values, strict=True)))
        return sf.struct(common.alias("common"), _without(field_error, "kind", "message").alias("of_field"))

    parts = sf.concat(
        sf.transform("found_undecided", lambda each: letter(each, no_field_error, *types)),
        sf.transform("found_field_errors", lambda each: letter(each, each, "kind", "message")),
    )
    whole = sf.array(letter(sf.col("error"), no_field_error, *REASON.names))
    letters = members.select(_DOCUMENT, sf.inline(sf.when(sf.col("error").isNull(), parts).otherwise(whole)))
    letters = letters.select(_DOCUMENT, "common.*", "of_field.*").withColumnRenamed("value", "field_value")
    return letters.select(f"{_DOCUMENT}.*", "*").drop(_DOCUMENT, _PADDING)


def _members(documents: DataFrame, matches: str, required: str, **defaults: Column) -> DataFrame:
    """The other columns as one struct, a member, and `found_NAME` for each optional one or its default."""
    members = documents.select(_without(sf.struct("*"), matches).alias(_DOCUMENT), f"{matches}.*")
    # A name means a column of the input if there is one, and otherwise an earlier alias of the same `select`.
    aliases = (default.alias(name) for name, default in defaults.items())
    found = {f"found_{name}": name for name in defaults}
    both = members.select(_DOCUMENT, required, *aliases, *(sf.col(name).alias(new) for new, name in found.items()))
    return both.select(_DOCUMENT, required, *found)


def _without(struct: Column, *names: str) -> Column:
    return struct.withField(_PADDING, sf.lit(0)).dropFields(*names)
