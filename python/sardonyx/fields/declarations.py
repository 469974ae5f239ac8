"""Fields as users write them, checked and turned into a tree. The paths are checked when they are compiled."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, TypeGuard

import pyarrow as pa

from sardonyx.errors import SettingsError
from sardonyx.model import is_unicode

__all__ = [
    "MOST_LEVELS",
    "PATH_KEY",
    "Field",
    "FieldSpec",
    "as_list",
    "declared",
    "each_field",
    "is_numbering",
    "null_texts",
]

type FieldSpec = str | Sequence[str] | Mapping[str, Any]
"""A path, whose value is a string; a pair of path and type; a mapping with `path`, and optionally `type`, `text`,
`format`, `time_zone`, `decimal_mark`, `trim` and `null_values`; a mapping with `fields`, and `path` (a struct) or
`each` (an array of structs); or a mapping with the `type` `rescued`, and optionally `ignore`."""

MOST_LEVELS = 16
"""How deep structs may be nested."""
PATH_KEY = b"sardonyx.path"
"""The key in the metadata of an Arrow field under which it has its path from the root of the document."""

_NAME = r"(?:[^\W\d][\w.-]*:)?(?:[^\W\d][\w.-]*|\*)"
_STEP = rf"@?{_NAME}(?:\[1])?"
_PLAIN_PATH = rf"\.|/?{_STEP}(?:/{_STEP}){{0,30}}"
_ONE_PARENT = rf"(?:/{_NAME}/)?(?:{_NAME}\[1]/){{0,30}}"
_POSITION = rf"count\((\.|{_ONE_PARENT}{_NAME}\[1]) \| \1/preceding-sibling::\*\)"
_PROBES = (
    ("presence", re.compile(rf"boolean\((\.|/{_NAME}|{_ONE_PARENT}{_STEP})\)"), pa.bool_()),
    ("position", re.compile(_POSITION), pa.int64()),
    ("position_or_null", re.compile(rf"substring\(string\({_POSITION}\), 1, 9 \* count\(\1\)\)"), pa.int64()),
)
"""The expressions and types with which drafts ask whether an element exists, and where it is among its siblings.

The core answers them by a shortcut, which equals their XPath value only if each step on the way selects one element.
"""

_NUMBERING = re.compile(
    r"(?:(?i:(?<!con)version)|(?<![^\W_])(?i:vers?)|(?<=[a-z])Vers?"
    r"|(?<![^/:@])(?i:release|revision|build|chapter|section|clause|paragraph|verse|string))"
    r"(?:/@?(?:[\w.-]+:)?(?i:value|val|v|n))?$"
)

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
    "xml": pa.large_string(),
}
_RESCUED_VALUE = pa.struct([("path", pa.large_string()), ("text", pa.large_string())])
_ALIASES = {
    "byte": "tinyint",
    "short": "smallint",
    "integer": "int",
    "long": "bigint",
    "real": "float",
    "timestamp_ltz": "timestamp",
}
_OPTIONS = {
    "text": (lambda _kind: True, "all types but xml"),
    "format": (pa.types.is_temporal, "dates and timestamps"),
    "time_zone": (_SCALARS["timestamp"].equals, "the type timestamp"),
    "decimal_mark": (
        lambda kind: pa.types.is_integer(kind) or pa.types.is_floating(kind) or pa.types.is_decimal(kind),
        "numbers",
    ),
    "trim": (_SCALARS["string"].equals, "the type string"),
    "null_values": (lambda _kind: True, "all types but xml"),
}
"""For each option, which types take it."""
_ARRAY = re.compile(r"array\s*<\s*(.*?)\s*>")
_DECIMAL = re.compile(r"(?:decimal|dec|numeric)(?:\s*\(\s*([0-9]{1,9})\s*(?:,\s*([0-9]{1,9})\s*)?\))?")
_MOST_DIGITS = 38


@dataclass(frozen=True, slots=True)
class Field:
    """A column, or a member of a struct in one."""

    names: tuple[str, ...]
    """Those of the structs around it, and its own."""
    path: str
    """The path of the rescued column selects the nodes to ignore."""
    type: pa.DataType
    spec: FieldSpec
    """What declares it, in plain types."""
    options: Mapping[str, Any] = field(default_factory=dict)
    members: tuple[Field, ...] = ()
    content: str | None = None
    """The content that the field reads, if declared: `all` text, `own` (the direct text nodes) or `xml`."""
    is_rescued: bool = False
    """Whether it is the column of the values that no other field reads."""
    start: str = ""
    """The `full_path` of the struct around it."""

    @property
    def name(self) -> str:
        """Its own name."""
        return self.names[-1]

    @property
    def full_name(self) -> str:
        """What messages call it, such as `lines.amount`."""
        return ".".join(self.names)

    @property
    def probe(self) -> tuple[str, str] | None:
        """The kind of probe in `_PROBES` and the path of the element, if the field asks for one of these."""
        for content, expression, kind in _PROBES:
            if self.type == kind and not self.options and (found := expression.fullmatch(self.path)):
                return content, found[1]
        return None

    @property
    def full_path(self) -> str:
        """The path from the root of the document to the node that the field describes."""
        return _full_path(self.start, self.probe[1].removesuffix("[1]") if self.probe else self.path)

    @property
    def column(self) -> pa.Field:
        """The Arrow field, which has the `full_path` in its metadata."""
        return pa.field(self.name, self.type, metadata=None if self.is_rescued else {PATH_KEY: self.full_path})

    @property
    def is_array(self) -> bool:
        """Whether it is an array, of structs or of other values."""
        return bool(pa.types.is_list(self.type))

    @property
    def item_type(self) -> pa.DataType:
        """The type of its value, or of each element of its array."""
        return self.type.value_type if self.is_array else self.type


def _full_path(start: str, path: str) -> str:
    """Join the path of a struct and that of its member. A `[1]` on the way only guards against a repeat.

    >>> _full_path("/a/line", "tax[1]/@rate"), _full_path("/a/line", "."), _full_path("/a/line", "x | y")
    ('/a/line/tax/@rate', '/a/line', '/a/line/(x | y)')
    """
    if not re.fullmatch(_PLAIN_PATH, path):
        return f"{start}/({path})" if start else path
    path = path.replace("[1]/", "/")
    return path if not start or path.startswith("/") else f"{start}/{path}".removesuffix("/.")


def is_numbering(path: str) -> bool:
    """Whether a path names versions, sections or texts, in which 2.1 and 2.10 differ.

    >>> [is_numbering(path) for path in ("a/@appVer", "version/@value", "dict/string", "turnover", "cross_section")]
    [True, True, True, False, False]
    """
    return _NUMBERING.search(path) is not None


def as_list(texts: str | Sequence[str]) -> list[str]:
    """The texts of an option that takes one text or several."""
    return [texts] if isinstance(texts, str) else list(texts)


def _are_texts(given: object) -> TypeGuard[str | Sequence[str]]:
    return isinstance(given, str | list | tuple) and all(isinstance(text, str) for text in given)


def null_texts(given: object) -> list[str]:
    """The texts of the option `null_values`, without surrounding white space. Raises `SettingsError`."""
    if not _are_texts(given) or not all(map(is_unicode, as_list(given))):
        raise SettingsError(f"null_values is {given!r}; it must list texts, so put null and numbers in quotes")
    return list(dict.fromkeys(text.strip(" \t\r\n") for text in as_list(given)))


def _is_option(key: object, value: object) -> bool:
    """Whether the declaration of a value may have this entry. `null_texts` checks its own option."""
    if key == "trim":
        return isinstance(value, bool)
    if key == "format":
        return isinstance(value, str) or (bool(value) and _are_texts(value))
    return key == "null_values" or (key in ("type", *_OPTIONS) and isinstance(value, str))


def each_field(fields: Sequence[Field]) -> Iterator[Field]:
    """Each field, followed by its members."""
    for each in fields:
        yield each
        yield from each_field(each.members)


def declared(fields: Mapping[Any, Any]) -> tuple[Field, ...]:
    """The columns; raises `SettingsError` for a wrong name, form, type or option."""
    columns, seen = _members(fields, (), ""), set()
    for each in each_field(columns):
        if each.full_name in seen:
            raise SettingsError(f"field {each.full_name!r}: a member of a struct has this name too; rename one of them")
        seen.add(each.full_name)
    if len(rescued := [column for column in columns if column.is_rescued]) > 1:
        raise _refusal(rescued[1].names, f"{rescued[0].name!r} is the rescued column already; remove one of them")
    return columns


def _members(fields: Mapping[Any, Any], around: tuple[str, ...], start: str) -> tuple[Field, ...]:
    seen: dict[str, str] = {}
    for name in fields:
        label = f"field {name!r}" + (f" of {'.'.join(around)!r}" if around else "")
        if not isinstance(name, str):
            raise SettingsError(f"{label}: a name must be text; in YAML, put names such as no or 2024 in quotes")
        if not name or not is_unicode(name) or "\0" in name:
            raise SettingsError(f"{label}: a name must be text of at least one character")
        if (other := seen.setdefault(name.lower(), name)) != name:
            raise SettingsError(f"{label}: Spark and SQL cannot tell it from {other!r}; rename one of them")
    return tuple(replace(_field((*around, name), given, start), start=start) for name, given in fields.items())


def _field(names: tuple[str, ...], given: object, start: str) -> Field:
    match given:
        case str():
            return _scalar(names, given, "string", {})
        case [str(path), str(kind)]:
            return _scalar(names, path, kind, {})
        case {"type": "rescued", **others}:
            return _rescued(names, others)
        case {"each": str(path), "fields": Mapping() as members, **others} if not others:
            return _struct(names, "each", path, members, start)
        case {"path": str(path), "fields": Mapping() as members, **others} if not others:
            return _struct(names, "path", path, members, start)
        case {"fields": Mapping() as members, **others} if not others:
            return _struct(names, "path", ".", members, start)
        case {"path": str(path), **others} if all(_is_option(key, value) for key, value in others.items()):
            options: dict[Any, Any] = dict(others)
            return _scalar(names, path, options.pop("type", "string"), options)
    forms = (
        f"a path, a pair of path and type, a mapping of path and type (and {', '.join(_OPTIONS)}), or for structs a "
        "mapping of each or path, and fields"
    )
    parts = [*given, *given.values()] if isinstance(given, dict) else given if isinstance(given, list) else []
    is_split = any(part is None or str(part).count(")") > str(part).count("(") for part in parts)
    advice = '; in YAML, put a text with a comma in quotes, as in "decimal(12,2)"' if is_split else ""
    raise _refusal(names, f"it is {given!r}; it must be {forms}{advice}")


def _struct(names: tuple[str, ...], key: str, path: str, given: Mapping[Any, Any], start: str) -> Field:
    if not given:
        raise _refusal(names, "its fields must map at least one name to a path")
    if len(names) > MOST_LEVELS:
        raise _refusal(names, f"structs may be nested at most {MOST_LEVELS} deep")
    members = _members(given, names, _full_path(start, path))
    kind = pa.struct([each.column for each in members])
    spec = {key: path, "fields": {each.name: each.spec for each in members}}
    return Field(names, path, _array(kind) if key == "each" else kind, spec, members=members)


def _rescued(names: tuple[str, ...], options: Mapping[Any, Any]) -> Field:
    if len(names) > 1:
        raise _refusal(names, "the rescued column covers the whole document; move it out of the struct")
    ignored = options.get("ignore") or ()
    if options.keys() - {"ignore"} or not _are_texts(ignored):
        raise _refusal(names, f"it has {options!r}; the type rescued takes only ignore, a list of paths")
    paths = as_list(ignored)
    spec = {"type": "rescued", "ignore": paths}
    # The document node has no parent, so `..` selects nothing.
    return Field(names, " | ".join(paths) or "..", _array(_RESCUED_VALUE), spec, is_rescued=True)


def _scalar(names: tuple[str, ...], path: str, written: str, options: dict[str, Any]) -> Field:
    name = written.strip().lower()
    if array := _ARRAY.fullmatch(name):
        name = array[1]
    if decimal := _DECIMAL.fullmatch(name):
        precision, scale = int(decimal[1] or 10), int(decimal[2] or 0)
        if not 1 <= precision <= _MOST_DIGITS or scale > precision:
            reason = f"in {written!r}, the precision must be 1 to {_MOST_DIGITS}, and the scale at most that"
            raise _refusal(names, reason)
        kind = pa.decimal128(precision, scale)
    elif (kind := _SCALARS.get(_ALIASES.get(name, name))) is None:
        advice = "; for a struct, write {path, fields}, and for an array of structs {each, fields}" * ("struct" in name)
        advice += "; for the rescued column, write {type: rescued}" * ("rescued" in name)
        types = f"{', '.join(_SCALARS)}, decimal(p,s), or array<one of these>"
        raise _refusal(names, f"{written!r} is no type; use {types}{advice}")
    for option in options:
        takes, types = _OPTIONS[option]
        if not takes(kind) or name == "xml":
            raise _refusal(names, f"{option} is for {types}, but the type is {written}")
    if (mark := options.get("decimal_mark", ".")) not in (".", ","):
        raise _refusal(names, f"decimal_mark is {mark!r}; it must be '.' or ','")
    if (text := options.get("text")) not in (None, "all", "own"):
        raise _refusal(names, f"text is {text!r}; it must be all or own")
    if "null_values" in options:
        try:
            options["null_values"] = null_texts(options["null_values"])
        except SettingsError as error:
            raise _refusal(names, str(error)) from None
    spec = {"path": path, "type": written, **options} if options else (path, written)
    return Field(names, path, _array(kind) if array else kind, spec, options, content="xml" if name == "xml" else text)


def _array(kind: pa.DataType) -> pa.DataType:
    return pa.list_(pa.field("element", kind))


def _refusal(names: tuple[str, ...], reason: str) -> SettingsError:
    return SettingsError(f"field {'.'.join(names)!r}: {reason}")
