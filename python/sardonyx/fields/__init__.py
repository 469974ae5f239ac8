"""Fields: typed values that are read from each document in the parse that matches it.

This package checks names, paths and types. The core evaluates the paths and casts the values.
"""

from __future__ import annotations

import os
import warnings
from collections.abc import Collection, Iterator, Mapping, Sequence
from functools import reduce
from typing import Any, Literal, TypeAlias

import pyarrow as pa
import pyarrow.compute as pc

from sardonyx import _core
from sardonyx.compat import caller_level
from sardonyx.errors import SettingsError, SubscriptionError
from sardonyx.fields.declarations import Field, FieldSpec, declared, each_field
from sardonyx.fields.time_zones import transitions
from sardonyx.model import FILTER_LANGUAGES, Namespaces, Subscription
from sardonyx.registering import register_one
from sardonyx.subscriptions import typography

__all__ = ["FieldSpec", "FieldTally", "Fields", "GivenFields", "given_fields"]

_TELLING_FIELDS = 3
"""Fewer fields may all be optional."""
_NAMED_FIELDS = 10
"""Further missing fields are only counted."""
_TELLING_DOCUMENTS = 20
"""Fewer documents than these may well lack an optional value."""


class Fields:
    """Typed columns to read from documents: a name, an XPath expression and a type for each. Immutable and thread-safe.

    `fields` maps each name to a path (a string column), to `(path, type)`, or to `{"path": ..., "type": ...}`, which
    may also have `format`, `time_zone` or `decimal_mark`. `{"each": ..., "fields": {...}}` is an array with a struct
    for each node of a path, from which the paths of the inner fields start; `path` in place of `each` gives one struct.
    Types have Spark's names; see docs/guides/typed-columns.md. `namespaces`, `ignore_namespaces` and `language`
    (`xpath` or `xpath3`) are those of a `Subscription`, and apply to all paths. Where none of these is needed, every
    parameter `fields` also takes the plain mapping. Raises `SettingsError`, which names the field, for a wrong one.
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
        every = list(each_field(self._columns))
        paths, names = [each.path for each in every], pa.array([each.full_name for each in every])
        found = [(row, reason) for row, path in enumerate(paths) if (reason := typography.warning(path, language))]
        # A field may well be a constant, and the path of a member does not start from the document node.
        never = [(every[row], row, reason) for row, reason in index.never_matching(names)]
        found += [
            (row, reason) for each, row, reason in never if len(each.names) == 1 and each.path.strip() != "false()"
        ]
        for row, reason in sorted(found + index.warnings(names, pa.array(paths), are_fields=True)):
            warnings.warn(f"field {every[row].full_name!r} may be wrong: {reason}", stacklevel=caller_level())

    @classmethod
    def read(cls, path: str | os.PathLike[str]) -> Fields:
        """The fields in a YAML file such as `sardonyx fields` prints. Raises `SettingsError`.

        The file has the keys `fields` and, for the other parameters of this class, `field_options`.
        """
        from sardonyx.fields.files import read_fields  # most programs start without YAML

        fields, options = read_fields(path)
        return cls(fields, **options)

    def _compile(
        self, fields: Mapping[str, FieldSpec], namespaces: Namespaces | None, ignore_namespaces: bool, language: str
    ) -> _core.Index:
        if not isinstance(fields, Mapping) or not fields:
            raise SettingsError(f"fields is {fields!r}; it must map at least one name to a path, or to (path, type)")
        if language not in FILTER_LANGUAGES:
            raise SettingsError(f"the language of fields is {language!r}; it must be xpath or xpath3")
        index, self._columns, notations = _core.Index(), declared(fields), {}
        for each in each_field(self._columns):
            name, options = each.full_name, each.options
            try:
                expression = Subscription(name, each.path, language, namespaces, ignore_namespaces=ignore_namespaces)
                register_one(index, expression, has_joined=False)  # some of its warnings are only about matching
                zone = transitions(options["time_zone"]) if "time_zone" in options else None
            except (SettingsError, SubscriptionError) as error:
                error.subscription_id = None
                raise SettingsError(f"field {name!r}: {error}") from None
            notations[name] = options.get("format"), zone, options.get("decimal_mark")
        index.compact()
        specs = {each.name: each.spec for each in self._columns}
        self._arguments = (specs, None if namespaces is None else dict(namespaces), ignore_namespaces, language)
        self._schema = pa.schema([(each.name, each.type) for each in self._columns])
        try:
            self._reader = _core.FieldReader(index, self._schema, notations)
        except ValueError as error:
            name, fault = error.args[:2]
            raise SettingsError(f"field {name!r}: the format {notations[name][0]!r} {fault}") from None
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
        self._columns = fields._columns
        self.unseen = list(each_field(self._columns))
        """The fields and members that have had no value, no error and no warning so far."""
        self._options, self._documents, self._has_values = options, 0, False
        self._blank = 0
        """Parsed documents without any value or error."""

    def add(self, values: Any, errors: Any, field_errors: Any) -> None:
        """Count documents by the Arrow tables that `MatchReport` calls `fields`, `errors` and `field_errors`."""
        if len(self._columns) >= _TELLING_FIELDS and all(each.null_count for each in values.columns):
            self._blank += _blank_documents(values, errors, field_errors)
        if self.unseen:
            seen = set(_with_values(self._columns, values.columns))
            seen.update(field_errors.column("field").unique().to_pylist() if len(field_errors) else ())
            self.count(len(values) - errors.column("subscription_id").null_count, seen)

    def count(self, documents: int, seen: Collection[str]) -> None:
        """Count parsed documents, in some of which the fields with the full names `seen` had a value or an error."""
        self._documents += documents
        self._has_values |= bool(seen)
        self.unseen = [each for each in self.unseen if each.full_name not in seen]

    def warnings(self, *, is_complete: bool = False) -> list[str]:
        """A message for each unseen field, once. Unless the input `is_complete`, a few documents may lack some."""
        least = 1 if is_complete or not self._has_values else _TELLING_DOCUMENTS
        if self._documents < least:
            return []
        unseen, self.unseen = {each.names: each for each in self.unseen}, []
        where = "no document" if is_complete else "no document of a batch"
        paths = {each.names: each.path for each in each_field(self._columns)}
        messages = []
        for names, each in unseen.items():
            if names[:-1] not in unseen:  # that a struct is missing explains its members
                start = f"which starts from {paths[names[:-1]]}, " if len(names) > 1 else ""
                messages.append(f"field {each.full_name!r} is in {where}; check its path, {start}and {self._options}")
        if (more := len(messages) - _NAMED_FIELDS) > 1:
            del messages[_NAMED_FIELDS:]
            messages[-1] += f". The same holds for {more:,} more fields"
        if is_complete and self._blank and self._has_values:
            count = f"{self._blank:,} documents have" if self._blank > 1 else "1 document has"
            messages.append(f"{count} none of the fields, as documents of another format would")
        return messages


def _blank_documents(values: Any, errors: Any, field_errors: Any) -> int:
    failed = errors.column("document").filter(errors.column("subscription_id").is_null())
    explained = {*failed.to_pylist(), *field_errors.column("document").unique().to_pylist()}
    is_blank = reduce(pc.and_, (each.is_null() for each in values.columns))
    return len(set(pc.indices_nonzero(is_blank).to_pylist()) - explained)


def _with_values(fields: Sequence[Field], columns: Sequence[Any]) -> Iterator[str]:
    """The full names of the fields and members that are not all null."""
    for each, values in zip(fields, columns, strict=True):
        if values.null_count < len(values):
            yield each.full_name
            if each.members:
                yield from _with_values(each.members, (pc.list_flatten(values) if each.is_array else values).flatten())
