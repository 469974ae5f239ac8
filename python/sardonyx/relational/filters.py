"""Subscriptions as rows: what `decompose` says of them becomes conditions, `range_filter` and `condition_filter`.

All of it works on whole columns, since a population has millions of leaves.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, NamedTuple

import numpy as np
import numpy.typing as npt
import pyarrow as pa
import pyarrow.compute as pc

from sardonyx.relational.tables import CONDITIONS, RANGES, TABLES

__all__ = ["PATH_BYTES", "TEXT_BYTES", "Filters", "Intern", "filters_of", "number_keys", "stream_key", "text_keys"]

TEXT_BYTES = 200
"""Longer texts are no conditions: the core compares them."""

PATH_BYTES = 2500
"""Longer linear paths are in no condition, either: PostgreSQL has no room for them in an index."""

Integers = npt.NDArray[np.int64]
Flags = npt.NDArray[np.bool_]

Intern = Callable[[str, pa.Table], Integers]
"""Gives the number of each row in a table of distinct things, adding those that are new."""


class Filters(NamedTuple):
    """Rows for the tables of the same names."""

    range_filter: pa.Table
    condition_filter: pa.Table


def text_keys(texts: pa.Array) -> pa.Array:
    """How texts are written in `condition.value`.

    >>> text_keys(pa.array(["a", ""])).to_pylist()
    ['=a', '=']
    """
    return pc.binary_join_element_wise(pa.scalar("=", pa.string()), texts.cast(pa.string()), "")


def number_keys(numbers: npt.NDArray[np.float64]) -> pa.Array:
    """How numbers are written in `condition.value`: by their bits, so that equal numbers are equal texts.

    >>> number_keys(np.array([0.0, -0.0, 5.0])).to_pylist()
    ['#0', '#0', '#4617315517961601024']
    """
    bits = pa.array((numbers + 0.0).view(np.int64)).cast(pa.string())
    return pc.binary_join_element_wise(pa.scalar("#", pa.string()), bits, "")


def stream_key(streams: pa.Array) -> pa.Array:
    """How streams are written; the empty text is no stream, which for a subscription means every one.

    >>> stream_key(pa.array(["orders", None, ""])).to_pylist()
    ['/orders', '', '/']
    """
    return pc.fill_null(pc.binary_join_element_wise(pa.scalar("/", pa.string()), streams.cast(pa.string()), ""), "")


_OPERATORS = ("=", "exists", "<", "<=", ">", ">=")
_EQUAL, _EXISTS, _LESS, _AT_MOST, _MORE, _AT_LEAST = range(len(_OPERATORS))


class _Leaves(NamedTuple):
    """The leaves of all conjunctions, in columns."""

    conjunction: Integers
    path: Integers
    """Places in `paths`."""
    paths: pa.Array
    operator: Integers
    """Places in `_OPERATORS`; -1 for others."""
    is_range: Flags
    """Whether it bounds a number."""
    number: npt.NDArray[np.float64]
    value: pa.Array
    """The keys of what values have to be equal to; null where it is something else."""
    is_loose: Flags
    """Whether more than a row can say is asked of the node, or it has to lie below the same node as others."""


def filters_of(subscriptions: pa.Table, parts: Mapping[str, Any], intern: Intern) -> Filters:
    """The rows for subscriptions: `subscriptions` has `number`, `stream` and `notify_empty`, `parts` is decomposed."""
    conjunctions = parts["conjunctions"]
    row = _integers(conjunctions["row"])
    # Who is notified of every document asks for nothing.
    asks = ~np.asarray(subscriptions["notify_empty"])[row]
    given = pa.Table.from_batches([parts["leaves"]])
    owner = _integers(given["conjunction"])
    is_long = np.asarray(pc.greater(pc.binary_length(given["path"]), PATH_BYTES))
    leaves = _leaves(given.filter(pa.array(asks[owner] & ~is_long)))
    count = len(row)
    # Of several conjunctions of one subscription more than one may hold, and it is notified once.
    verify = ~np.asarray(conjunctions["exact"]) | (np.bincount(row, minlength=1)[row] > 1)
    verify[leaves.conjunction[leaves.is_loose]] = True
    verify[owner[is_long]] = True
    number = _integers(subscriptions["number"])[row]
    # The first of them is every stream.
    every = pa.array([""], pa.string())
    streams = pa.concat_arrays([every, stream_key(subscriptions["stream"].combine_chunks())]).dictionary_encode()
    stream = _integers(streams.indices)[1:][row]

    is_equal = np.asarray(leaves.value.is_valid())
    is_range = leaves.is_range
    equalities = np.bincount(leaves.conjunction[is_equal], minlength=count)
    bounds = _bounds(leaves, count)
    is_flat = (equalities <= 1) & (bounds.paths[:, 0] >= 0) & ~bounds.is_full
    # What a row leaves out has to be looked at later.
    left_out = ~is_equal & (~is_range | ~is_flat[leaves.conjunction]) & (equalities > 0)[leaves.conjunction]
    left_out |= ~is_equal & ~is_range & is_flat[leaves.conjunction]
    left_out |= is_range & ~is_flat[leaves.conjunction]
    verify[leaves.conjunction[left_out]] = True

    # Conditions: all equalities; without any, that the nodes are there; without leaves, the one that always holds.
    exists = ~is_equal & (equalities == 0)[leaves.conjunction]
    exists &= ~is_flat[leaves.conjunction] | (leaves.path == bounds.paths[leaves.conjunction, 0])
    at = np.flatnonzero(is_equal | exists)
    without = np.setdiff1d(np.arange(count), leaves.conjunction[at])
    values = pa.concat_arrays([pc.fill_null(leaves.value.take(at), ""), pa.array([""] * len(without), pa.string())])
    keys = values.dictionary_encode()
    use = np.array([key[:1] for key in keys.dictionary.to_pylist()] or [""], object)[_integers(keys.indices)]
    paths = _intern_paths(leaves.paths, leaves.path[at], use[: len(at)], intern)
    found = _Found(
        np.concatenate([leaves.conjunction[at], without]),
        np.concatenate([paths, np.zeros(len(without), np.int64)]),
        _integers(keys.indices),
    )
    found, place = _rarest_first(found, keys.dictionary)
    verify[found.conjunction[place >= CONDITIONS]] = True
    found, place = found.take(place < CONDITIONS), place[place < CONDITIONS]

    signature = np.zeros(count, np.int64)
    if is_flat.any():
        signature[is_flat] = _intern_signatures(leaves.paths, bounds.paths[is_flat], intern)
    first = place == 0
    # The stream, and which numbers are bounded, belong to the condition by which a filter is found.
    condition = _intern_conditions(
        found,
        keys.dictionary,
        np.where(first, stream[found.conjunction], 0),
        streams.dictionary,
        np.where(first, signature[found.conjunction], 0),
        intern,
    )
    conditions = np.zeros((count, CONDITIONS), np.int64)
    conditions[found.conjunction, place] = condition
    shared = {"verify": verify.astype(np.int64), "number": number}
    ranges: dict[str, Any] = {"condition": conditions[:, 0]}
    for slot in range(RANGES):
        ranges |= {f"least_{slot + 1}": bounds.least[:, slot], f"most_{slot + 1}": bounds.most[:, slot]}
    others = {f"condition_{slot + 1}": conditions[:, slot] for slot in range(CONDITIONS)}
    return Filters(
        _rows("range_filter", ranges | shared, is_flat),
        _rows("condition_filter", others | shared, ~is_flat),
    )


def _integers(column: Any) -> Integers:
    return np.asarray(
        column.to_numpy(zero_copy_only=False) if isinstance(column, pa.Array) else column.to_numpy()
    ).astype(np.int64)


def _leaves(table: pa.Table) -> _Leaves:
    paths = table["path"].combine_chunks().dictionary_encode()
    path = _integers(paths.indices)
    text, number = table["text"].combine_chunks(), table["number"].to_numpy()
    operator = _integers(pc.fill_null(pc.index_in(table["operator"], pa.array(_OPERATORS)), -1))
    is_equality = operator == _EQUAL
    is_text = np.asarray(pc.fill_null(pc.less_equal(pc.binary_length(text), TEXT_BYTES), False)) & is_equality
    is_number = ~np.isnan(number) & is_equality
    value = pc.if_else(pa.array(is_text), text_keys(text), pa.scalar(None, pa.string()))
    value = pc.if_else(pa.array(is_number), number_keys(number), value)
    # Only of the document element there is one for certain.
    steps = table["branch_steps"].combine_chunks()
    last = np.zeros(len(steps), np.int64)
    lengths = np.asarray(pc.list_value_length(steps))
    ends = np.cumsum(lengths)
    last[lengths > 0] = np.asarray(pc.list_flatten(steps))[ends[lengths > 0] - 1]
    is_deep = np.asarray(pc.starts_with(paths.dictionary, "//")) if len(paths.dictionary) else np.zeros(1, bool)
    is_loose = (last > 1) | ((last == 1) & is_deep[path])
    is_range = (operator >= _LESS) & np.isfinite(number)
    is_loose |= ~(is_text | is_number | is_range | (operator == _EXISTS))
    conjunction = _integers(table["conjunction"])
    return _Leaves(conjunction, path, paths.dictionary, operator, is_range, number, value, is_loose)


class _Bounds(NamedTuple):
    """For each conjunction the paths whose numbers it bounds, -1 where there is none, and the bounds."""

    paths: Integers
    least: npt.NDArray[np.float64]
    most: npt.NDArray[np.float64]
    is_full: Flags
    """Whether there are more than a row has room for."""


def _bounds(leaves: _Leaves, count: int) -> _Bounds:
    """Of several bounds on one path the narrowest counts: different nodes may satisfy them."""
    at = np.flatnonzero(leaves.is_range)
    operator, number = leaves.operator[at], leaves.number[at]
    width = max(len(leaves.paths), 1)
    pairs, pair = np.unique(leaves.conjunction[at] * width + leaves.path[at], return_inverse=True)
    least, most = np.full(len(pairs), -np.inf), np.full(len(pairs), np.inf)
    # The least double above a strict bound, and the greatest below.
    number = np.where(operator == _MORE, np.nextafter(number, np.inf), number)
    number = np.where(operator == _LESS, np.nextafter(number, -np.inf), number)
    is_lower = operator >= _MORE
    np.maximum.at(least, pair[is_lower], number[is_lower])
    np.minimum.at(most, pair[~is_lower], number[~is_lower])
    conjunction = pairs // width
    place = _places(conjunction)
    fits = place < RANGES
    found = _Bounds(
        np.full((count, RANGES), -1, np.int64),
        np.full((count, RANGES), -np.inf),
        np.full((count, RANGES), np.inf),
        np.bincount(conjunction, minlength=count) > RANGES,
    )
    for table, column in ((found.paths, pairs % width), (found.least, least), (found.most, most)):
        table[conjunction[fits], place[fits]] = column[fits]
    return found


def _places(groups: Integers) -> Integers:
    """The place of each element in its group, from 0; `groups` ascends."""
    starts = np.flatnonzero(np.diff(groups, prepend=-1))
    return np.arange(len(groups)) - np.repeat(starts, np.diff(starts, append=len(groups)))


class _Found(NamedTuple):
    """Conditions of conjunctions, in columns; `value` is a place among the distinct values."""

    conjunction: Integers
    path: Integers
    value: Integers

    def take(self, chosen: Any) -> _Found:
        """Some of them."""
        return _Found(*(column[chosen] for column in self))


def _rarest_first(found: _Found, values: pa.Array) -> tuple[_Found, Integers]:
    """The conditions in the order in which rows have them, each once, and their places.

    Rare is what few subscriptions ask for, and of these the longer value.
    """
    first, _ = _distinct(found.conjunction, found.path, found.value)
    found = found.take(first)
    _, inverse = _distinct(found.path, found.value)
    frequency = np.bincount(inverse, minlength=1)[inverse]
    length = _integers(pc.binary_length(values))[found.value]
    found = found.take(np.lexsort((found.value, found.path, -length, frequency, found.conjunction)))
    return found, _places(found.conjunction)


def _distinct(*columns: Integers) -> tuple[Integers, Integers]:
    """Where each distinct row comes first, and which of these each row is."""
    key = np.zeros(len(columns[0]), np.int64)
    for column in columns:
        _, codes = np.unique(column, return_inverse=True)
        _, key = np.unique(key * (np.max(codes, initial=0) + 1) + codes, return_inverse=True)
    _, first, inverse = np.unique(key, return_index=True, return_inverse=True)
    return first, inverse


def _intern_paths(texts: pa.Array, paths: Integers, uses: npt.NDArray[np.object_], intern: Intern) -> Integers:
    """The numbers of linear paths in some use."""
    _, use = np.unique(uses.astype(str), return_inverse=True)
    first, inverse = _distinct(paths, use)
    rows = {"text": texts.take(paths[first]), "use": pa.array(uses[first], pa.string())}
    return intern("linear_path", pa.table(rows))[inverse]


def _intern_signatures(texts: pa.Array, paths: Integers, intern: Intern) -> Integers:
    used = paths >= 0
    numbers = np.zeros_like(paths)
    numbers[used] = _intern_paths(texts, paths[used], np.full(int(used.sum()), "<", object), intern)
    first, inverse = _distinct(*numbers.T)
    rows = {f"path_{slot + 1}": numbers[first, slot] for slot in range(RANGES)}
    return intern("signature", pa.table(rows))[inverse]


def _intern_conditions(
    found: _Found, values: pa.Array, stream: Integers, streams: pa.Array, signature: Integers, intern: Intern
) -> Integers:
    first, inverse = _distinct(found.value, found.path, stream, signature)
    rows = {
        "value": values.take(found.value[first]),
        "path": found.path[first],
        "stream": streams.take(stream[first]),
        "signature": signature[first],
    }
    return intern("condition", pa.table(rows))[inverse]


def _rows(name: str, columns: dict[str, Any], chosen: Flags) -> pa.Table:
    """Rows in the order of the table's key, each once: two conjunctions of a subscription may have become equal."""
    table = TABLES[name]
    rows = pa.table({column: pa.array(columns[column][chosen]) for column in table.columns})
    rows = rows.sort_by([(column, "ascending") for column in table.key])
    return rows.group_by(rows.column_names, use_threads=False).aggregate([])
