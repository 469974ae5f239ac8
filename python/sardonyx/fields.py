"""Fields: typed values that are read from each document in the parse that matches it.

This module checks names, paths and types. The core evaluates the paths and casts the values.
"""

from __future__ import annotations

import re
import warnings
from collections.abc import Collection, Mapping, Sequence
from typing import Any, Literal, TypeAlias

import pyarrow as pa

from sardonyx import _core
from sardonyx.compat import caller_level
from sardonyx.errors import SettingsError, SubscriptionError
from sardonyx.model import FILTER_LANGUAGES, Namespaces, Subscription, is_unicode
from sardonyx.registering import register_one
from sardonyx.subscriptions import typography

__all__ = ["FieldSpec", "FieldTally", "Fields", "GivenFields", "given_fields", "paths_and_types"]

FieldSpec: TypeAlias = str | Sequence[str] | Mapping[str, str]
"""A path, whose value is a string; a pair of path and type; or a mapping with `path` and optionally `type`."""

_SCALARS: dict[str, pa.DataType] = {
    "string": pa.large_string(),
    "boolean": pa.bool_(),
    "tinyint": pa.int8(),
    "smallint": pa.int16(),
    "int": pa.int32(),
    "bigint": pa.int64(),
    "float": pa.float32(),
    "double": pa.float64(),
    "date": pa.date32(),
    "timestamp": pa.timestamp("us", "UTC"),
    "timestamp_ntz": pa.timestamp("us"),
}
_ALIASES = {
    "byte": "tinyint",
    "short": "smallint",
    "integer": "int",
    "long": "bigint",
    "real": "float",
    "timestamp_ltz": "timestamp",
}
_ARRAY = re.compile(r"array\s*<\s*(.*?)\s*>")
_DECIMAL = re.compile(r"(?:decimal|dec|numeric)(?:\s*\(\s*([0-9]{1,9})\s*(?:,\s*([0-9]{1,9})\s*)?\))?")
_MOST_DIGITS = 38
_TELLING_DOCUMENTS = 20
"""Fewer documents than these may well lack an optional value."""


class Fields:
    """Typed columns to read from documents: a name, an XPath expression and a type for each. Immutable and thread-safe.

    `fields` maps each name to a path (a string column), to `(path, type)`, or to `{"path": ..., "type": ...}`. Types
    have Spark's names; see docs/guides/typed-columns.md. `namespaces`, `ignore_namespaces` and `language` (`xpath`
    or `xpath3`) are those of a `Subscription`, and apply to all paths. Where none of these is needed, every parameter
    `fields` also takes the plain mapping. Raises `SettingsError`, which names the field, for a wrong path or type.
    A path that probably does not mean what it seems to gets a Python warning, as a filter does.

    >>> from sardonyx import Broker
    >>> fields = Fields({"total": ("/s:order/s:total", "decimal(12,2)")}, namespaces={"s": "urn:shop"})
    >>> Broker().match_batch(["<order xmlns='urn:shop'><total>9.5</total></order>"], fields=fields).fields.to_pylist()
    [{'total': Decimal('9.50')}]
    """

    def __init__(
        self,
        fields: Mapping[str, FieldSpec],
        namespaces: Namespaces | None = None,
        ignore_namespaces: bool = False,
        language: Literal["xpath", "xpath3"] = "xpath",
    ) -> None:
        """Check and compile the fields."""
        index = self._compile(fields, namespaces, ignore_namespaces, language)
        paths = [path for path, _kind in self._arguments[0].values()]
        names = pa.array(self.names)
        found = [(row, reason) for row, path in enumerate(paths) if (reason := typography.warning(path, language))]
        # A field may well be a constant.
        found += [(row, reason) for row, reason in index.never_matching(names) if paths[row].strip() != "false()"]
        for row, reason in sorted(found + index.warnings(names, pa.array(paths), are_fields=True)):
            warnings.warn(f"field {self.names[row]!r} may be wrong: {reason}", stacklevel=caller_level())

    def _compile(
        self, fields: Mapping[str, FieldSpec], namespaces: Namespaces | None, ignore_namespaces: bool, language: str
    ) -> _core.Index:
        if not isinstance(fields, Mapping) or not fields:
            raise SettingsError(f"fields is {fields!r}; it must map at least one name to a path, or to (path, type)")
        if language not in FILTER_LANGUAGES:
            raise SettingsError(f"the language of fields is {language!r}; it must be xpath or xpath3")
        index, pairs, columns = _core.Index(), paths_and_types(fields), []
        for name, (path, kind) in pairs.items():
            try:
                columns.append((name, _arrow_type(kind)))
                expression = Subscription(name, path, language, namespaces, ignore_namespaces=ignore_namespaces)
                register_one(index, expression, has_joined=False)  # some of its warnings are only about matching
            except (SettingsError, SubscriptionError) as error:
                error.subscription_id = None
                raise SettingsError(f"field {name!r}: {error}") from None
        index.compact()
        self._arguments = (pairs, None if namespaces is None else dict(namespaces), ignore_namespaces, language)
        self._schema = pa.schema(columns)
        self._reader = _core.FieldReader(index, self._schema)
        return index

    @property
    def names(self) -> tuple[str, ...]:
        """The names of the fields, in the order given."""
        return tuple(self._schema.names)

    @property
    def schema(self) -> pa.Schema:
        """The columns of `MatchReport.fields`."""
        return self._schema

    def __getstate__(self) -> tuple[Any, ...]:
        """What the fields were made of."""
        return self._arguments

    def __setstate__(self, arguments: tuple[Any, ...]) -> None:
        """Another process compiles the fields again, without repeating their warnings."""
        self._compile(*arguments)

    def __repr__(self) -> str:
        """The names, paths and types."""
        return f"Fields({self._arguments[0]!r})"


GivenFields: TypeAlias = Fields | Mapping[str, FieldSpec] | None
"""What a parameter `fields` takes."""


def given_fields(fields: GivenFields) -> Fields | None:
    """The fields of a parameter, or None if there are none; raises `SettingsError`."""
    if fields is None or isinstance(fields, Fields):
        return fields
    return None if isinstance(fields, Mapping) and not fields else Fields(fields)


class FieldTally:
    """Finds the fields that no document has, as after a forgotten namespace. Not thread-safe."""

    def __init__(self, fields: Fields, options: str = "namespaces or ignore_namespaces of Fields") -> None:
        """`options` says where the user binds prefixes."""
        self.unseen = list(fields.names)
        """The fields that have had no value, no error and no warning so far."""
        self._options, self._documents, self._has_values = options, 0, False

    def add(self, values: Any, errors: Any, field_errors: Any) -> None:
        """Count documents by the Arrow tables that `MatchReport` calls `fields`, `errors` and `field_errors`."""
        if self.unseen:
            seen = {name for name in self.unseen if values.column(name).null_count < len(values)}
            seen.update(field_errors.column("field").unique().to_pylist() if len(field_errors) else ())
            self.count(len(values) - errors.column("subscription_id").null_count, seen)

    def count(self, documents: int, seen: Collection[str]) -> None:
        """Count parsed documents, in some of which the fields `seen` had a value or an error."""
        self._documents += documents
        self._has_values |= bool(seen)
        self.unseen = [name for name in self.unseen if name not in seen]

    def warnings(self, *, is_complete: bool = False) -> list[str]:
        """A message for each unseen field, once. Unless the input `is_complete`, a few documents may lack some."""
        least = 1 if is_complete or not self._has_values else _TELLING_DOCUMENTS
        if self._documents < least:
            return []
        names, self.unseen = self.unseen, []
        where = "no document" if is_complete else "no document of a batch"
        return [f"field {name!r} is in {where}; check its path, and {self._options}" for name in names]


def paths_and_types(fields: Mapping[Any, Any]) -> dict[str, tuple[str, str]]:
    """The path and the type of each field, as written; raises `SettingsError` for a wrong name or form."""
    _check_names(list(fields))
    return {name: _path_and_type(name, given) for name, given in fields.items()}


def _check_names(names: Sequence[object]) -> None:
    seen: dict[str, str] = {}
    for name in names:
        if not isinstance(name, str):
            raise SettingsError(f"field {name!r}: a name must be text; in YAML, put names such as no or 2024 in quotes")
        if not name or not is_unicode(name) or "\0" in name:
            raise SettingsError(f"field {name!r}: a name must be text of at least one character")
        if (other := seen.setdefault(name.lower(), name)) != name:
            raise SettingsError(f"field {name!r}: Spark and SQL cannot tell it from {other!r}; rename one of them")


def _path_and_type(name: str, given: object) -> tuple[str, str]:
    match given:
        case str():
            return given, "string"
        case [str(path), str(kind)]:
            return path, kind
        case {"path": str(path), "type": str(kind), **others} if not others:
            return path, kind
        case {"path": str(path), **others} if not others:
            return path, "string"
    forms = "a path, a pair of path and type, or a mapping of path and type"
    is_split = isinstance(given, dict | list) and any(str(part).count(")") > str(part).count("(") for part in given)
    advice = '; in YAML, put a text with a comma in quotes, as in "decimal(12,2)"' if is_split else ""
    raise SettingsError(f"field {name!r}: it is {given!r}; it must be {forms}{advice}")


def _arrow_type(written: str) -> pa.DataType:
    """The Arrow type for one of Spark's names of types."""
    name = written.strip().lower()
    if array := _ARRAY.fullmatch(name):
        name = array[1]
    if decimal := _DECIMAL.fullmatch(name):
        precision, scale = int(decimal[1] or 10), int(decimal[2] or 0)
        if not 1 <= precision <= _MOST_DIGITS or scale > precision:
            raise SettingsError(
                f"in {written!r}, the precision must be 1 to {_MOST_DIGITS}, and the scale at most that"
            )
        scalar = pa.decimal128(precision, scale)
    elif (scalar := _SCALARS.get(_ALIASES.get(name, name))) is None:
        raise SettingsError(f"{written!r} is no type; use {', '.join(_SCALARS)}, decimal(p,s), or array<one of these>")
    return pa.list_(pa.field("element", scalar)) if array else scalar
