"""JSON lines, and JSON files with a list of subscriptions."""

from __future__ import annotations

import io
import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import IO, Any

from sardonyx.errors import InvalidFieldError, SubscriptionFileError
from sardonyx.subscriptions import text
from sardonyx.subscriptions.kinds import SUBSCRIPTIONS
from sardonyx.subscriptions.options import ReadOptions
from sardonyx.subscriptions.records import Record, from_document, from_objects
from sardonyx.subscriptions.tabular import SubscriptionBatch, notices
from sardonyx.system.json_objects import DECODER

__all__ = ["has_subscriptions", "read_json", "read_jsonl"]

_SPACE = re.compile(r"[ \t\r\n]*")
_ARRAY = re.compile(rb"\s*\[\s*\{")
_WINDOW = 1 << 16
_SNIFFED_BYTES = 8 << 20


def _reason(error: json.JSONDecodeError) -> str:
    return f"{error.msg.removesuffix(' at')} near {error.doc[max(0, error.pos - 10) : error.pos + 20].strip()!r}"


def read_jsonl(path: Path, options: ReadOptions) -> Iterator[SubscriptionBatch]:
    """`.jsonl`: one JSON object a line; blank lines are skipped. An array of objects is read as in `.json`."""
    with text.opened(path, options) as (file, warnings):
        yield from notices(*warnings)
        start = file.buffer.read(1000)
        file.buffer.seek(max(0, file.buffer.seek(0, io.SEEK_END) - 1000))
        is_array = _ARRAY.match(start) and file.buffer.read().rstrip().endswith(b"]")
        file.seek(0)
        if is_array:
            yield from from_document(_Scanner(file, path, options).entries(), path, options)
        else:
            yield from from_objects(_lines(file, path, options), path, options)


def _lines(file: IO[str], path: Path, options: ReadOptions) -> Iterator[Record]:
    most = -1 if options.limits is None else options.limits.row_size.most + 1
    for number, raw in enumerate(iter(lambda: file.readline(most), ""), 1):
        options.check(path, row_size=len(raw))
        line = raw.lstrip("\ufeff").rstrip()  # concatenated files have byte order marks inside
        if not line:
            continue
        try:
            value = DECODER.decode(line)
        except (ValueError, RecursionError) as error:
            reason = _reason(error) if isinstance(error, json.JSONDecodeError) else error
            value = InvalidFieldError(f"not a JSON object: {reason}")
        yield (number, value), len(raw)


def read_json(path: Path, options: ReadOptions) -> Iterator[SubscriptionBatch]:
    """`.json`: a list of objects, an object with `subscriptions` and `namespaces`, or objects one after another."""
    with text.opened(path, options, by_line=False) as (file, warnings):
        yield from notices(*warnings)
        yield from from_document(_Scanner(file, path, options).entries(), path, options)


def has_subscriptions(path: Path) -> bool:
    """Whether the first object of a file has an id, a query in a string, and no unknown field."""
    for name, records in _Scanner(io.StringIO(text.head(path, _SNIFFED_BYTES)), path, ReadOptions()).entries():
        if name == "subscriptions" and isinstance(records, Iterator):
            for (_, first), _ in records:
                fields = {SUBSCRIPTIONS.field_name(key): first[key] for key in first} if isinstance(first, dict) else {}
                is_known = SUBSCRIPTIONS.known.issuperset(fields)
                return is_known and SUBSCRIPTIONS.is_header(list(fields)) and isinstance(fields["query"], str)
    return False


class _Scanner:
    """Walks the outer list or object, so that each subscription is decoded alone and has its line."""

    def __init__(self, file: IO[str], path: Path, options: ReadOptions) -> None:
        self._file, self._path, self._options = file, path, options
        self._text, self._at, self._line = "", 0, 1

    def entries(self) -> Iterator[tuple[str, Any]]:
        """The entries for `from_document`."""
        rows = self._options.kind.plural
        if self._peek() == "[":
            yield rows, (self._record() for _ in self._members("]"))
        elif self._is_wrapped():
            for _ in self._members("}"):
                name = str(self._value())
                self._take(":")
                is_list = name == rows and self._peek() == "["
                yield name, (self._record() for _ in self._members("]")) if is_list else self._value()
        elif self._peek() == "{":
            yield rows, (self._record() for _ in iter(self._peek, ""))
        else:
            self._take("[")
        if self._peek():
            raise self._error("text after the end")

    def _is_wrapped(self) -> bool:
        start = rf'(?<!\\)"{self._options.kind.plural}"\s*:\s*\['
        return self._peek() == "{" and re.search(start, self._text) is not None

    def _members(self, end: str) -> Iterator[None]:
        self._take("[{")
        while self._peek() != end:
            yield
            if self._peek() != end:
                self._take(",")
        self._take(end)

    def _value(self) -> Any:
        return self._record()[0][1]

    def _record(self) -> Record:
        self._peek()
        while True:
            try:
                value, end = DECODER.raw_decode(self._text, self._at)
            except json.JSONDecodeError as error:
                if error.msg.startswith("Unterminated") or len(self._text) - error.pos < 16:  # cut by the window
                    self._options.check(self._path, row_size=len(self._text) - self._at)
                    if self._fill():
                        continue
                self._advance(error.pos)
                raise self._error(_reason(error)) from None
            except (ValueError, RecursionError) as error:
                raise self._error(str(error)) from None
            record = (self._line, value), end - self._at
            self._advance(end)
            return record

    def _fill(self) -> bool:
        more = self._file.read(max(_WINDOW, (len(self._text) - self._at) // 2))
        if more:
            self._text, self._at = self._text[self._at :] + more, 0
        return bool(more)

    def _advance(self, to: int) -> None:
        self._line += self._text.count("\n", self._at, to)
        self._at = to

    def _peek(self) -> str:
        """The next character after white space; empty at the end."""
        while True:
            if space := _SPACE.match(self._text, self._at):
                self._advance(space.end())
            if self._at < len(self._text) or not self._fill():
                return self._text[self._at : self._at + 1]

    def _take(self, allowed: str) -> None:
        found = self._peek()
        if not found or found not in allowed:
            shown = repr(self._text[self._at : self._at + 20]) if found else "the end of the file"
            raise self._error(f"expected {allowed!r}, found {shown}")
        self._at += 1

    def _error(self, reason: str) -> SubscriptionFileError:
        return SubscriptionFileError(f"{self._path}:{self._line}: not valid JSON: {reason}")
