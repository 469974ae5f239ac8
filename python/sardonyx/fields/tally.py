"""A run's report on its fields: missing fields, misread values, lost details, and the paths of rescued values."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from fnmatch import fnmatchcase
from functools import reduce
from typing import Any, Protocol

import pyarrow.compute as pc

from sardonyx.fields.declarations import Field, as_list, each_field
from sardonyx.fields.details import DETAIL, LostDetails
from sardonyx.fields.namespace_change import NamespaceChange, find_change

__all__ = ["DRAFT_AGAIN", "FieldTally"]

_TELLING_FIELDS = 3
"""Fewer fields may all be optional."""
_NAMED_FIELDS = 10
"""Further missing fields are only counted."""
_TELLING_DOCUMENTS = 20
"""Fewer documents than these may well lack an optional value."""
_COUNTED_PATHS = 5000
"""With twice as many rescued paths, the rarest are forgotten."""
_TELLING_PATHS = 100
"""So many of the most frequent rescued paths are searched for a change of namespace."""
_PATH_CHARACTERS = 1000
"""A longer rescued path is counted by its start."""
_FOUND_NULL = "found_null:"
"""The start of the key for a field whose path has found a nil or blank node, or one that was rescued."""
DRAFT_AGAIN = "for columns, draft again from such documents with `sardonyx convert --save-fields`"
_MISREADINGS = {
    "joined_texts": "the texts of child elements were joined into one; select one child, or confirm it with text: all",
    "leading_zeros": "a number lost its leading zeros; use the type string if it is a code",
}
"""The warning for each kind of misreading, which the core reports in the metadata of the table of errors."""


class _Declared(Protocol):
    """`Fields`, whose module imports this one."""

    _columns: tuple[Field, ...]
    _details: LostDetails
    _arguments: tuple[Any, Any, bool, Any]


class FieldTally:
    """Finds missing fields and misread values, and counts rescued paths. It can be pickled. Not thread-safe."""

    def __init__(self, fields: _Declared, options: str = "namespaces or ignore_namespaces of Fields") -> None:
        """`options` says where the user binds prefixes."""
        self._columns = [column for column in fields._columns if not column.is_rescued]
        self._rescued = next((column.name for column in fields._columns if column.is_rescued), None)
        self._unrescued = list(_unrescued_paths(fields._columns)) if self._rescued else ["*"]
        self.unseen = list(each_field(self._columns))
        """The fields and members that have had no node, no error and no warning so far."""
        self._options, self._documents, self._has_values = options, 0, False
        self._blank = 0
        """Parsed documents without any value or error."""
        self.rescued_values = 0
        """The number of values in the rescued column."""
        self._paths: Counter[str] = Counter()
        self._misread: set[str] = set()
        """The kinds of misreadings with their fields, as in `leading_zeros:postcode`."""
        self._reported: set[str] = set()
        self.details = fields._details
        _, namespaces, self._ignores_namespaces, _ = fields._arguments
        self._namespaces = {prefix: as_list(uris) for prefix, uris in (namespaces or {}).items()}

    def add(self, values: Any, errors: Any, field_errors: Any) -> None:
        """Count documents by the Arrow tables that `MatchReport` calls `fields`, `errors` and `field_errors`."""
        self._add_notes(map(bytes.decode, field_errors.schema.metadata or ()))
        if self._rescued is not None:
            counts = _path_counts(values.column(self._rescued))
            self._count_rescued(counts.total(), counts)
            values = values.drop_columns([self._rescued])
        if len(self._columns) >= _TELLING_FIELDS and all(each.null_count for each in values.columns):
            self._blank += _blank_documents(values, errors, field_errors)
        if self.unseen:
            seen = set(_with_values(self._columns, values.columns))
            failed = set(field_errors.column("field").unique().to_pylist()) if len(field_errors) else set()
            nulls = {key.removeprefix(_FOUND_NULL) for key in self._misread if key.startswith(_FOUND_NULL)}
            self._documents += len(values) - errors.column("subscription_id").null_count
            self._has_values |= bool(seen or failed)
            seen.update(_with_members(self._columns, failed | (nulls - seen)))
            self.unseen = [field for field in self.unseen if field.full_name not in seen]

    def _add_notes(self, notes: Iterable[str]) -> None:
        for key in notes:
            (self.details if key.startswith(DETAIL) else self._misread).add(key)

    def add_document(self, values: Mapping[str, Any], has_errors: bool, notes: Sequence[str]) -> list[str]:
        """Count the one document of a call, and return the new `warnings`.

        The next call may bring another kind of document, so fields count as missing only after many documents.
        """
        self._add_notes(notes)
        self._documents += 1
        if self.unseen and (
            has_errors
            or any(values[column.name] is not None for column in self._columns)
            or any(key.startswith(_FOUND_NULL) for key in notes)
        ):
            self.unseen = []
        self.details.log()
        warnings = list(self.misreadings()) if len(self._reported) < len(self._misread) else []
        if self.unseen and self._documents >= _TELLING_DOCUMENTS:
            warnings += self.missing(where=f"none of the first {_TELLING_DOCUMENTS} documents")
        return warnings

    def share_seen_paths(self, seen: set[tuple[str, str]]) -> None:
        """Add the name and path of each field that has had a node to a set, and count the fields in it as seen."""
        if len(seen) < _COUNTED_PATHS:
            unseen_names = {field.names for field in self.unseen}
            fields = each_field(self._columns)
            seen.update((field.full_name, field.full_path) for field in fields if field.names not in unseen_names)
        self.unseen = [field for field in self.unseen if (field.full_name, field.full_path) not in seen]

    def merge(self, other: FieldTally) -> None:
        """Add the counts of another tally of the same fields."""
        unseen = {field.names for field in other.unseen}
        self.unseen = [field for field in self.unseen if field.names in unseen]
        self._documents += other._documents
        self._has_values |= other._has_values
        self._blank += other._blank
        self._misread |= other._misread
        self.details.merge(other.details.examples)
        self._count_rescued(other.rescued_values, other._paths)

    def _count_rescued(self, values: int, paths: Mapping[str, int]) -> None:
        self.rescued_values += values
        self._paths.update(paths)
        if len(self._paths) > 2 * _COUNTED_PATHS:
            self._paths = Counter(dict(self.rescued_paths(_COUNTED_PATHS)))

    def rescued_paths(self, most: int | None = 10) -> list[tuple[str, int]]:
        """The most frequent paths of rescued values, without positions, and their counts."""
        return sorted(self._paths.items(), key=lambda entry: (-entry[1], entry[0]))[:most]

    @property
    def has_unread_values(self) -> bool:
        """Whether some rescued value is more than an empty element, an order, or the text of a value in a column."""
        return f"unread:{self._rescued}" in self._misread

    def namespace_change(self) -> NamespaceChange | None:
        """The cause, if values were rescued because the documents have another namespace than the fields."""
        if self._ignores_namespaces or not self.rescued_values:
            return None
        return find_change(self._columns, self._namespaces, [path for path, _ in self.rescued_paths(_TELLING_PATHS)])

    def rescued_summary(self, remedy: str = DRAFT_AGAIN) -> str | None:
        """A sentence on the rescued values for the end of a run; None if there are none."""
        if not self.rescued_values:
            return None
        values = f"{self.rescued_values:,} values are" if self.rescued_values > 1 else "1 value is"
        ((path, count),) = self.rescued_paths(1)
        if change := self.namespace_change():
            remedy = str(change) if change.path == path else f"{remedy}. Also, {change}"
        return f"{values} in the column {self._rescued!r}, most often from {path} ({count:,}); {remedy}"

    def warnings(self, *, is_complete: bool = False) -> list[str]:
        """Names each unseen or misread field, once. Unless the input `is_complete`, a few documents may lack some.

        It also logs the lost details, which must not become Python warnings.
        """
        self.details.log()
        return [*self.missing(is_complete=is_complete), *self.misreadings()]

    def misreadings(self) -> Iterator[str]:
        """The `warnings` about misread values, which later calls do not repeat."""
        new = [key.split(":", 1) for key in sorted(self._misread - self._reported)]
        self._reported |= self._misread
        for kind, reason in _MISREADINGS.items():
            if names := [repr(name) for found, name in new if found == kind]:
                more = f" and {len(names) - _NAMED_FIELDS:,} more" if len(names) > _NAMED_FIELDS else ""
                fields = f"field{'s' * (len(names) > 1)} {', '.join(names[:_NAMED_FIELDS])}{more}"
                yield f"{fields}: {reason}. A field {{type: rescued}} would keep such values"

    def missing(self, *, is_complete: bool = False, where: str | None = None) -> list[str]:
        """The `warnings` about unseen fields, which later calls do not repeat."""
        paths = {each.names: each.path for each in each_field(self._columns)}
        has_nodes = len(self.unseen) < len(paths)
        least = 1 if is_complete or not has_nodes else _TELLING_DOCUMENTS
        if self._documents < least:
            return []
        unseen, self.unseen = {each.names: each for each in self.unseen}, []
        if (unseen or self._blank) and (change := self.namespace_change()) and change.explains_missing_fields:
            return []  # `rescued_summary` names the cause
        where = where or ("no document" if is_complete else "no document of a batch")
        messages = []
        for names, each in unseen.items():
            # A wrong path usually leaves its values to the rescued column, which has a warning of its own.
            is_optional = has_nodes and not any(fnmatchcase(each.full_path, path) for path in self._unrescued)
            if not is_optional and names[:-1] not in unseen:  # that a struct is missing explains its members
                start = f"which starts from {paths[names[:-1]]}, " if len(names) > 1 else ""
                messages.append(f"field {each.full_name!r} is in {where}; check its path, {start}and {self._options}")
        if (more := len(messages) - _NAMED_FIELDS) > 1:
            del messages[_NAMED_FIELDS:]
            messages[-1] += f". The same holds for {more:,} more fields"
        if is_complete and self._blank and self._has_values:
            count = f"{self._blank:,} documents have" if self._blank > 1 else "1 document has"
            messages.append(f"{count} none of the fields, as documents of another format would")
        return messages


def _unrescued_paths(columns: Sequence[Field]) -> Iterator[str]:
    """Glob patterns for the paths in which a mistake may leave nothing to rescue. Drafts have no such paths.

    These lead into ignored elements, into a whole text or document that another field reads, or have a condition.
    """
    yield "*=*"
    for field in each_field(columns):
        # A draft reads a root with prose as XML too, and names that field after the root, or `value_`.
        is_prose = field.name == "value_" or field.full_path.lower().endswith(field.name.rpartition("_")[2].lower())
        is_document = field.content == "xml" and field.full_path.count("/") <= 1 and not is_prose
        if field.is_rescued or is_document or field.content == "all":
            paths = re.sub(r"\[.*?]|\s|^\.$", "", field.full_path).replace("//", "*/")
            yield from (f"{path.rstrip('/')}{'*' if path.endswith('*') else '/*'}" for path in paths.split("|"))


def _path_counts(rescued: Any) -> Counter[str]:
    """How often each path occurs in the rescued column, without its positions."""
    counts: Counter[str] = Counter()
    if rescued.null_count < len(rescued):
        distinct, frequencies = pc.value_counts(pc.struct_field(pc.list_flatten(rescued), "path")).flatten()
        paths = pc.replace_substring_regex(distinct, r"\[\d+\]", "")
        for path, count in zip(paths.to_pylist(), frequencies.to_pylist(), strict=True):
            counts[path[:_PATH_CHARACTERS]] += count
    return counts


def _with_members(columns: Sequence[Field], names: set[str]) -> Iterator[str]:
    """The full names of these fields, and of their members, whose nulls an error or a nil struct explains."""
    named = [field for field in each_field(columns) if field.full_name in names] if names else []
    return (field.full_name for field in each_field(named))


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
