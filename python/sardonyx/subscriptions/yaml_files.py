"""YAML files, read from parser events: no tree of the whole file is built, and depth and aliases are bounded.

The loader of settings would build that tree, and would read `id: 007` as a number.
"""

from __future__ import annotations

import math
from collections.abc import Iterator
from itertools import islice
from pathlib import Path
from typing import IO, Any

import yaml

from sardonyx.errors import SubscriptionFileError
from sardonyx.subscriptions import text
from sardonyx.subscriptions.kinds import SUBSCRIPTIONS
from sardonyx.subscriptions.options import ReadOptions
from sardonyx.subscriptions.records import Record, from_document
from sardonyx.subscriptions.tabular import FLAGS, SubscriptionBatch, notices
from sardonyx.system.yaml_files import advice

__all__ = ["read_yaml"]

_LOADER: Any = getattr(yaml, "CSafeLoader", yaml.SafeLoader)
_DEPTH = 16
"""Deeper than any field goes, GeoJSON included."""
_ALIAS_BYTES = 64 << 20
"""What the aliases of one subscription may expand to, even in a trusted file."""
_NULLS = frozenset(("", "~", "null", "Null", "NULL"))
_BOOLEANS = {"true": True, "yes": True, "on": True, "false": False, "no": False, "off": False}


def read_yaml(path: Path, options: ReadOptions) -> Iterator[SubscriptionBatch]:
    """`.yaml`: a list of subscriptions, or a mapping with `subscriptions` and optionally `namespaces` for all of them.

    Scalars count as written (`id: 007` is "007"), `null` and `~` as absent.
    """
    with text.opened(path, options, by_line=False) as (file, warnings):
        yield from notices(*warnings)
        try:
            yield from from_document(_Parser(file.buffer, path, options).entries(), path, options)
        except yaml.MarkedYAMLError as error:
            raise _syntax_error(error, file, path) from None
        except (yaml.YAMLError, ValueError, RecursionError) as error:
            raise SubscriptionFileError(f"{path}: {error}{advice(error)}") from None


def _syntax_error(error: yaml.MarkedYAMLError, file: IO[str], path: Path) -> SubscriptionFileError:
    place = str(path)
    if (mark := error.problem_mark) is not None:
        place += f":{mark.line + 1}"
        file.seek(0)
        character = next(islice(file, mark.line, None), "")[mark.column : mark.column + 1]
        # Unlike PyYAML's parser, that of libyaml does not name the character.
        error.problem = (error.problem or "").replace("found character that", f"found character {character!r} that")
    context = "" if error.context_mark is None else f" ({error.context} from line {error.context_mark.line + 1})"
    if any(f"{before}\u00a0" in text.head(path) for before in ":-\n"):
        remedy = "; the file has no-break spaces (U+00A0), which YAML does not take for spaces"
    else:
        remedy = advice(error)
    return SubscriptionFileError(f"{place}: not valid YAML: {error.problem}{context}{remedy}")


class _Parser:
    def __init__(self, file: IO[bytes], path: Path, options: ReadOptions) -> None:
        self._file, self._path, self._options = file, path, options
        self._pending = 0
        """Bytes that the loader has read since the last value."""
        self._next = _LOADER(self).get_event
        self._anchors: dict[str, tuple[Any, int] | None] = {}
        """Value and expanded size; None while it is being read."""
        self._size = 0
        """The expanded size of the current subscription."""

    def read(self, size: int) -> bytes:
        """Input for the loader, which holds a scalar whole before it reports it."""
        self._options.check(self._path, row_size=self._pending)
        self._pending += size
        return self._file.read(size)

    def entries(self) -> Iterator[tuple[str, Any]]:
        """The entries for `from_document`."""
        self._next()
        if isinstance(self._next(), yaml.StreamEndEvent):
            return
        root, rows = self._next(), self._options.kind.plural
        if isinstance(root, yaml.SequenceStartEvent):
            yield rows, self._records()
        elif isinstance(root, yaml.MappingStartEvent):
            for key in self._children():
                name, event = self._key(key), self._next()
                is_list = name == rows and isinstance(event, yaml.SequenceStartEvent)
                yield name, self._records() if is_list else self._value(event, 0)
        self._next()
        if not isinstance(event := self._next(), yaml.StreamEndEvent):
            raise self._error(event, f"a second YAML document; put all {rows} in one list")

    def _children(self) -> Iterator[Any]:
        while not isinstance(event := self._next(), yaml.CollectionEndEvent):
            yield event

    def _records(self) -> Iterator[Record]:
        for event in self._children():
            self._size = 0
            value = self._value(event, 0)
            if isinstance(value, dict):
                value = {name: _typed(name, item) for name, item in value.items()}
            yield (event.start_mark.line + 1, value), self._size

    def _key(self, event: Any) -> str:
        key = self._value(event, _DEPTH) if isinstance(event, yaml.ScalarEvent | yaml.AliasEvent) else None
        key = getattr(event, "value", key)
        if not isinstance(key, str):
            raise self._error(event, "a key must be a plain word")
        return key

    def _value(self, event: Any, depth: int) -> Any:
        """The value that starts with an event, with scalars as their text."""
        before, self._pending = self._size, 0
        value: Any
        if isinstance(event, yaml.AliasEvent):
            return self._alias(event)
        if isinstance(event, yaml.ScalarEvent):
            is_null = event.value in _NULLS if event.implicit[0] else event.tag == "tag:yaml.org,2002:null"
            value = None if is_null else event.value
            self._size += len(event.value.encode())
        elif depth >= _DEPTH:
            raise self._error(event, "nested too deeply")
        else:
            if event.anchor is not None:
                self._anchors[event.anchor] = None
            if isinstance(event, yaml.SequenceStartEvent):
                value = [self._value(child, depth + 1) for child in self._children()]
            else:
                value = {}
                for key in self._children():
                    if (name := self._key(key)) in value:
                        raise self._error(key, f"{name!r} occurs twice")
                    value[name] = self._value(self._next(), depth + 1)
        self._size += 4  # what quotes, brackets and commas take in JSON
        self._options.check(self._path, row_size=self._size)
        if event.anchor is not None:
            self._anchors[event.anchor] = value, self._size - before
        return value

    def _alias(self, event: Any) -> Any:
        if event.anchor not in self._anchors:
            raise self._error(event, f"there is no anchor {event.anchor!r}; put a query that starts with * in quotes")
        found = self._anchors[event.anchor]
        if found is None or self._size + found[1] > _ALIAS_BYTES:
            raise self._error(event, "aliases are nested too deeply")
        self._size += found[1]
        self._options.check(self._path, row_size=self._size)
        return found[0]

    def _error(self, event: Any, reason: str) -> SubscriptionFileError:
        return SubscriptionFileError(f"{self._path}:{event.start_mark.line + 1}: {reason}")


def _typed(written: str, value: Any) -> Any:
    """Booleans and numbers where a subscription can hold them."""
    name = SUBSCRIPTIONS.field_name(written)
    if name in FLAGS and isinstance(value, str):
        return _BOOLEANS.get(value.lower(), value)
    return _with_numbers(value, False) if name == "area" else value


def _with_numbers(value: Any, is_coordinate: bool) -> Any:
    if isinstance(value, dict):
        return {name: _with_numbers(item, name in ("coordinates", "bbox")) for name, item in value.items()}
    if isinstance(value, list):
        return [_with_numbers(item, is_coordinate) for item in value]
    try:
        return float(value) if is_coordinate and math.isfinite(float(value)) else value
    except TypeError, ValueError:
        return value
