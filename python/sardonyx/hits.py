"""The column `hits` of matches and notifications, and its rows as `Hit` objects."""

from __future__ import annotations

from itertools import pairwise

lazy import pyarrow as pa
lazy import pyarrow.compute as pc

from sardonyx.model import Hit

__all__ = ["HITS", "distinct_hits", "hit_objects", "with_hits"]

_TEXT = pa.dictionary(pa.uint32(), pa.large_string())
_HIT = {"term": _TEXT, "node": _TEXT, "count": pa.int32(), "passage": _TEXT, "start": pa.int32(), "end": pa.int32()}

HITS = pa.field("hits", pa.large_list(pa.struct(_HIT)))
"""The fields of `Hit`. Texts are dictionaries, because the subscriptions that have one term share its passage."""


def with_hits(schema: pa.Schema, has_hits: bool) -> pa.Schema:
    """The schema of matches or notifications, with the column if it is asked for."""
    return schema.append(HITS) if has_hits else schema


def distinct_hits(column: pa.LargeListArray) -> tuple[pa.Table, pa.LargeListArray]:
    """The distinct hits of the core's column with plain texts, and for each of its rows a list of their places."""
    start = column.offsets[0]
    hits = column.values[start.as_py() : column.offsets[-1].as_py()]
    keys = pc.dictionary_encode(hits.field("term").indices)
    members = hits.take(pc.index_in(keys.dictionary, hits.field("term").indices)).flatten()
    distinct = pa.table([each.dictionary_decode() if each.type == _TEXT else each for each in members], list(_HIT))
    return distinct, pa.LargeListArray.from_arrays(pc.subtract(column.offsets, start), keys.indices)


def hit_objects(column: pa.LargeListArray) -> list[tuple[Hit, ...]]:
    """The hits of each row of the core's column. Equal hits of one document are one object."""
    distinct, places = distinct_hits(column)
    objects = list(map(Hit, *(each.to_pylist() for each in distinct.columns), strict=True))
    hits = list(map(objects.__getitem__, places.values.to_pylist()))
    return [tuple(hits[first:last]) for first, last in pairwise(places.offsets.to_pylist())]
