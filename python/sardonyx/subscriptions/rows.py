"""Subscriptions from rows in Python: dicts, tuples, and the rows of database cursors."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence, Sized
from dataclasses import dataclass
from functools import lru_cache
from operator import itemgetter
from typing import Any, get_args

from sardonyx.errors import InvalidFieldError
from sardonyx.model import Language, Subscription
from sardonyx.subscriptions.kinds import DELIVERY_FIELDS, SUBSCRIPTIONS
from sardonyx.subscriptions.logged import LoggedWarning
from sardonyx.subscriptions.switches import SwitchTally, is_switch
from sardonyx.subscriptions.tabular import FIELDS, subscription_of
from sardonyx.system.json_objects import DECODER, RepeatedNameError

__all__ = ["RowReader"]

_LANGUAGES = get_args(Language)
_LANGUAGES_TO_DECLARE = frozenset(_LANGUAGES) - {"xpath"}
_LONGEST_LANGUAGE = max(map(len, _LANGUAGES))
_STREAM_POSITION = FIELDS.index("stream")


@dataclass(frozen=True, slots=True)
class _Layout:
    """The meaning of the column names of a row."""

    positions: dict[str, int]
    """The position of each field that has a column."""
    has_id_and_query: bool
    get_fields: Callable[[Sequence[Any]], tuple[Any, ...]]
    """Picks all `FIELDS` from a row with an appended None, which stands for each field without a column."""
    switches: dict[str, int]
    """The position of each column such as `enabled`."""
    delivery_columns: dict[str, int]
    """The position of each column such as `endpoint`, which only the service reads."""
    possible_languages: dict[str, int]
    """The position of each ignored column, if there is no column `language`."""
    fault: str | None
    """Why a row cannot be read by these names."""


@lru_cache(maxsize=256)
def _layout(keys: tuple[object, ...]) -> _Layout:
    """As in a file, names ignore case and spacing unless the id and the query are spelled exactly."""
    columns = [str(key) for key in keys]
    is_exact = "query" in columns and not SUBSCRIPTIONS.ids.isdisjoint(columns)
    names = columns if is_exact else [SUBSCRIPTIONS.field_name(column) for column in columns]
    if "subscription_id" not in names:
        names = ["subscription_id" if name == "id" else name for name in names]
    positions = {name: position for position, name in enumerate(names) if name in FIELDS}
    ignored = {columns[position]: position for position, name in enumerate(names) if name not in FIELDS}
    return _Layout(
        positions=positions,
        has_id_and_query="subscription_id" in positions and "query" in positions,
        get_fields=itemgetter(*(positions.get(field, -1) for field in FIELDS)),
        switches={column: position for column, position in ignored.items() if is_switch(column)},
        delivery_columns={
            column: position
            for column, position in ignored.items()
            if SUBSCRIPTIONS.field_name(column) in DELIVERY_FIELDS
        },
        possible_languages={} if "language" in positions else ignored,
        fault=_fault(columns, names),
    )


def _fault(columns: list[str], names: list[str]) -> str | None:
    """Why rows with these columns are refused, if they are. `names` has the field of each column that is one."""
    for column, name in zip(columns, names, strict=True):
        if name in FIELDS:
            if names.count(name) > 1:
                return f"there must be one column {column!r}, and there are several"
        elif (meant := SUBSCRIPTIONS.resembled_field(name)) is not None and meant not in names:
            return f"unknown field {column!r}; did you mean {meant!r}?"
    if "subscription_id" in names and "query" in names:
        return None
    missing = SUBSCRIPTIONS.ids_in_words if "query" in names else SUBSCRIPTIONS.needed_in_words
    return f"there must be one column {missing}; the columns are {', '.join(map(repr, columns)) or 'none'}"


class RowReader:
    """Reads the rows of one iterable or cursor, once. Not thread-safe.

    A row is read by name if it names the id and the query, and otherwise by position, in the order of `FIELDS`.
    A tuple or list that starts with the id and the query, and is valid by position, is always read by position.
    """

    def __init__(self, rows: Any) -> None:
        self._rows = rows
        self._cursor_names: tuple[str, ...] = ()
        self._switches = SwitchTally()
        self._column_warnings: dict[str, str] = {}
        """The first warning about each column that may be misread or wrongly ignored."""

    def __iter__(self) -> Iterator[object]:
        """The rows as they are given."""
        # The DB-API does not require that a cursor is iterable.
        must_fetch = not isinstance(self._rows, Iterable) and hasattr(self._rows, "fetchone")
        rows = iter(self._rows.fetchone, None) if must_fetch else iter(self._rows)
        for first in rows:
            if hasattr(self._rows, "fetchone"):
                # A server-side cursor may have no description before its first row.
                self._cursor_names = tuple(column[0] for column in getattr(self._rows, "description", None) or ())
            yield first
            yield from rows

    def subscription(self, row: Any) -> Subscription:
        """The subscription in a row. Raises `InvalidFieldError`."""
        if type(row) is tuple:
            names = self._cursor_names
        elif isinstance(row, (dict, Mapping)):  # the test for a dict is much faster
            return self._by_name(_layout(tuple(row)), (*row.values(), None))
        elif self._is_sequence(row):
            names = self._names_of(row)
        else:
            return subscription_of(row)
        layout = _layout(names) if len(names) == len(row) > 0 else None
        if layout is not None and layout.has_id_and_query and not _is_positional(row, layout):
            return self._by_name(layout, (*row, None))
        if not 2 <= len(row) <= len(FIELDS):
            raise InvalidFieldError(
                f"a row has {len(row)} values; it needs columns named 'id' and 'query', or 2 to {len(FIELDS)} values "
                f"in the order {', '.join(FIELDS)}"
            )
        if layout is not None:
            self._note_misread_columns(layout, names, row)
            for column, position in layout.switches.items():
                if row[position] is None:  # beside marks in other rows, an empty cell means no
                    self._switches.add(column, None, row[0])
        return _from_fields(*row)

    def warnings(self) -> list[str]:
        """The warnings about all rows so far."""
        return [*self._switches.warnings(), *map(LoggedWarning, self._column_warnings.values())]

    def _is_sequence(self, row: object) -> bool:
        # The row type of a driver, such as that of pyodbc, need not be registered as a `Sequence`.
        is_cursor_row = bool(self._cursor_names) and isinstance(row, Sized)
        return (is_cursor_row or isinstance(row, Sequence)) and not isinstance(row, str | bytes | bytearray)

    def _names_of(self, row: Any) -> tuple[str, ...]:
        if hasattr(row, "_fields"):  # named tuples and SQLAlchemy
            return tuple(row._fields)
        if hasattr(row, "__fields__"):  # Spark
            return tuple(row.__fields__)
        return tuple(row.keys()) if hasattr(row, "keys") else self._cursor_names

    def _by_name(self, layout: _Layout, values: tuple[Any, ...]) -> Subscription:
        """`values` has an appended None, for `get_fields`."""
        subscription = _from_fields(*layout.get_fields(values))
        name: object = subscription.subscription_id
        if layout.fault is not None:
            raise InvalidFieldError(layout.fault, subscription_id=name if isinstance(name, str) else None)
        if len(values) - 1 > len(layout.positions):
            self._note_ignored_columns(layout, values, name)
        return subscription

    def _note_ignored_columns(self, layout: _Layout, values: Sequence[Any], subscription_id: object) -> None:
        for column, position in layout.switches.items():
            self._switches.add(column, values[position], subscription_id)
        for column, position in layout.delivery_columns.items():
            if column not in self._column_warnings and values[position] is not None and str(values[position]):
                self._column_warnings[column] = (
                    f"the column {column!r} is ignored, so it does not affect the notifications of subscriptions such "
                    f"as {subscription_id!r}. Only the service reads this field; leave the column out, or rename it"
                )
        for column, position in layout.possible_languages.items():
            if column not in self._column_warnings and _is_language_to_declare(values[position]):
                self._column_warnings[column] = (
                    f"the column {column!r} is ignored, so the subscription {subscription_id!r} is read as xpath and "
                    f"not as {values[position]}. Name the column 'language' if it is that field"
                )

    def _note_misread_columns(self, layout: _Layout, columns: tuple[str, ...], row: Sequence[Any]) -> None:
        """Note the columns that are read as the stream or a flag, although their names suggest another meaning."""
        for position in range(_STREAM_POSITION, len(row)):
            column = columns[position]
            field = FIELDS[position]
            if column in self._column_warnings or layout.positions.get(field) == position:
                continue
            if column in layout.switches:
                is_misread = row[position] is not None
            else:
                is_misread = layout.has_id_and_query and row[position] not in (None, False)
            if is_misread:
                self._column_warnings[column] = (
                    f"the column {column!r} is read as {field}, because of its position in a tuple. If it is that "
                    f"field, name it {field!r}; otherwise leave it out, or give the rows as dicts"
                )


def _is_language_to_declare(value: object) -> bool:
    return isinstance(value, str) and len(value) <= _LONGEST_LANGUAGE and value.lower() in _LANGUAGES_TO_DECLARE


def _is_positional(row: Sequence[Any], layout: _Layout) -> bool:
    """Whether a row with names is a tuple or list whose values are valid in the order of `FIELDS`."""
    if not isinstance(row, tuple | list) or len(row) > len(FIELDS):
        return False
    if (layout.positions["subscription_id"], layout.positions["query"]) != (0, 1):
        return False
    for position in range(_STREAM_POSITION, len(row)):
        if row[position] is not None and layout.positions.get(FIELDS[position], position) != position:
            return False  # the field has a column of its name elsewhere
    types = (str, Mapping, str, bool, bool)
    has_types = all(value is None or isinstance(value, type_) for value, type_ in zip(row[2:], types, strict=False))
    return has_types and (len(row) == 2 or row[2] is None or row[2] in _LANGUAGES)


def _from_fields(
    subscription_id: Any,
    query: Any,
    language: Any = None,
    namespaces: Any = None,
    stream: Any = None,
    ignore_namespaces: Any = None,
    notify_empty: Any = None,
) -> Subscription:
    """None stands for the default. Many databases hold flags as 0 and 1, and namespaces as JSON text.

    Invalid values are kept, for `tabular.check` to refuse. Raises `InvalidFieldError` if the JSON repeats a prefix.
    """
    if isinstance(namespaces, str):
        try:
            namespaces = DECODER.decode(namespaces or "null")
        except RepeatedNameError as error:
            name = subscription_id if isinstance(subscription_id, str) else None
            raise InvalidFieldError(f"namespaces: {error}; put its URIs in one list", subscription_id=name) from None
        except ValueError, RecursionError:
            pass
    if language is None:
        language = "xpath"
    return Subscription(
        subscription_id, query, language, namespaces, stream, _flag(ignore_namespaces), _flag(notify_empty)
    )


def _flag(value: Any) -> Any:
    return bool(value) if value is None or (type(value) is int and value in (0, 1)) else value
