"""Splitting JSON into records, in flat memory: the members of an array, or the values of JSON Lines.

A pattern names the elements that queries see (docs/reference/documents.md), so it means the same as for XML.
Inside a record only strings and brackets are recognised; the parser checks the rest when the record is matched.
"""

from __future__ import annotations

import codecs
import json
import re
from collections.abc import Iterator, Sequence
from typing import NamedTuple

import pyarrow as pa

from sardonyx._core import JsonRun
from sardonyx.errors import DocumentError, EncodingError, LimitError, NotWellFormedError
from sardonyx.inputs.streams import CHUNK_BYTES, PAUSE, Stream
from sardonyx.settings import Limits

__all__ = ["JSON_IS_OFF", "Located", "begins_like_json", "is_commented_json", "json_records", "shows_syntax"]

JSON_IS_OFF = "JSON, which is read only with limits.json_documents"
"""Completes a message that begins with "it is"."""

type Located = tuple[pa.BinaryArray, pa.Array] | tuple[DocumentError, int]
"""Records with their offsets in the file as UTF-8, or the error and the offset of one record."""

_STRING = rb'"[^"\\\n]*+(?:\\.[^"\\\n]*+)*+"'
_LITERAL = rb"(?:true|false|null|-?[0-9][0-9.eE+-]*+)"
_SCALAR, _KEY = re.compile(_STRING + b"|" + _LITERAL), re.compile(_STRING)
_ARRAY_START = rb'\[\s*(?:%s\s*,\s*)*(?:[{\["]|%s?\s*(?:\]\s*)?(?:\Z|\n[{\[]))' % (_LITERAL, _LITERAL)
_START = re.compile(rb'(?:\xef\xbb\xbf)?\s*(?:\{\s*["}]|%s)' % _ARRAY_START)
_COMMENTS = re.compile(rb"(?:\xef\xbb\xbf)?(?>\s*(?:(?:#|//)[^\n]*|/\*.*?\*/))+", re.DOTALL)
_TELLING_CHARACTER = re.compile(rb'["<}].', re.DOTALL)
"""`_START` never looks beyond one of these. The second byte completes the character in UTF-16."""
_SPACE = re.compile(rb"(?:[ \t\r\n]++|\xef\xbb\xbf)*+")
_TWO_LINES = re.compile(rb"^(?:\xef\xbb\xbf)?[{\[].*[}\]]\s*\n[{\[]", re.MULTILINE)
"""Two values on consecutive lines. Inside one value, a comma would stand between them."""
_NEXT_LINE = re.compile(rb"\n(?=[{\[])")
_NAMESPACE = re.compile(r"\{[^{}]+\}")
_ESCAPE = re.compile(r"_x([0-9A-F]{4})_|^_x_$")
_CLOSERS = {b"{": b"}", b"[": b"]"}


def _content(line_break: bytes) -> re.Pattern[bytes]:
    """What stands before the next bracket. It includes shallow arrays and objects, which saves steps in Python."""
    flat = pattern = rb'[^"{}\[\]\n]++|' + _STRING + b"|" + line_break
    for _ in range(4):
        pattern = flat + rb"|[{\[](?:" + pattern + rb")*+[}\]]"
    return re.compile(rb"(?:" + pattern + rb")*+")


_CONTENT, _CONTENT_OF_LINE = _content(rb"\n"), _content(rb"\n(?=[^{\[])")


def begins_like_json(head: bytes) -> bool:
    """Whether a file is JSON. That is stricter than for one document, since the lines of a log may begin with `[`.

    >>> begins_like_json(b'[{"n": 1}'), begins_like_json(b"[10:00] <order/>"), begins_like_json(b"[1, 2] <order/>")
    (True, False, False)
    """
    return _START.match(head.decode(codec, "ignore").encode() if (codec := _wide_codec(head)) else head) is not None


def shows_syntax(head: bytes) -> bool:
    """Whether the first bytes of a pipe decide `begins_like_json` and `is_commented_json`."""
    comments = _COMMENTS.match(head)
    rest = head[comments.end() if comments else 0 :].removeprefix(codecs.BOM_UTF8).lstrip()
    return not rest.startswith(b"/*") and _TELLING_CHARACTER.search(rest) is not None


def is_commented_json(content: Stream) -> bool:
    """Whether a file would be JSON without the comments at its start. It only peeks."""
    if not content.peek(16, shows_syntax).removeprefix(codecs.BOM_UTF8).lstrip().startswith((b"#", b"/")):
        return False
    head = content.peek(CHUNK_BYTES, shows_syntax)
    return (found := _COMMENTS.match(head)) is not None and begins_like_json(head[found.end() :])


def json_records(
    content: Stream, record: str, limits: Limits, run_bytes: int = CHUNK_BYTES
) -> Iterator[Located | None]:
    """The outermost values that a pattern selects, as written and in UTF-8, or why one is no document.

    Consecutive values come in arrays of about `run_bytes`. None stands for a pause between JSON Lines from a pipe.
    In JSON Lines a malformed line is one error. Otherwise malformed JSON between the records raises `DocumentError`.

    >>> (run,) = json_records(Stream([b'{"at": 7, "quakes": [{"mag": 5}, {"mag": 6}]}']), "quakes", Limits())
    >>> [column.to_pylist() for column in run]
    [[b'{"mag": 5}', b'{"mag": 6}'], [21, 33]]
    """
    if codec := _wide_codec(content.peek(2)):
        content = Stream(_as_utf8(content, codec))
    return _Splitter(content, _paths(record), limits).runs(run_bytes)


def _wide_codec(head: bytes) -> str | None:
    if head.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        return "utf-16"
    return "utf-16-be" if head[:1] == b"\0" else "utf-16-le" if head[1:2] == b"\0" else None


def _as_utf8(content: Stream, codec: str) -> Iterator[bytes]:
    decoder = codecs.getincrementaldecoder(codec)()
    try:
        yield from (data if data is PAUSE else decoder.decode(data).encode() for data in content.with_pauses())
        decoder.decode(b"", final=True)
    except UnicodeError as error:
        raise EncodingError(f"the JSON is not valid UTF-16: {error}") from None


def _shows_lines(head: bytes) -> bool:
    """Whether the first bytes of a pipe show JSON Lines. A first line that is a whole value has the effect of two."""
    try:
        json.loads(head.lstrip().partition(b"\n")[0])
    except ValueError, RecursionError:
        return _TWO_LINES.search(head) is not None
    return True


class _Path(NamedTuple):
    """An alternative of a pattern."""

    is_absolute: bool
    keys: list[str | None]
    """None stands for `*`."""

    def selects(self, names: Sequence[str]) -> bool:
        above = len(names) - len(self.keys)
        if above < 0 or (above and self.is_absolute):
            return False
        return all(key is None or key == name for key, name in zip(self.keys, names[above:], strict=True))


def _paths(record: str) -> list[_Path]:
    """The alternatives of a checked pattern, without those that name a namespace: JSON has none."""
    found = []
    for path in map(str.strip, _NAMESPACE.sub("\0", record).replace("{}", "").split("|")):
        if "\0" not in path:
            keys = [None if step == "*" else _unescaped(step) for step in path.lstrip("/").split("/")]
            found.append(_Path(path.startswith("/") and not path.startswith("//"), keys))
    return found


def _unescaped(name: str) -> str:
    return _ESCAPE.sub(lambda found: chr(int(found[1], 16)) if found[1] else "", name)


class _MalformedError(Exception):
    """The JSON does not go on as it must at the splitter's position."""


class _Open(NamedTuple):
    """An array or an object around the position."""

    closer: bytes
    names: tuple[str, ...]
    """The elements around its members."""
    member: str | None
    """The name of each member of an array."""


class _Splitter:
    """Reads one file. After each record, the core takes the ordinary records that follow it in the buffer."""

    def __init__(self, content: Stream, paths: Sequence[_Path], limits: Limits) -> None:
        self._content, self._paths, self._limits = content, paths, limits
        self._has_lines = _TWO_LINES.search(content.peek(CHUNK_BYTES, _shows_lines)) is not None
        """Whether a bracket at the start of a line always begins a new top-level value."""
        self._buffer, self._at = b"", 0
        self._start: int | None = None
        """Where the record begins that is being read."""
        self._lines, self._counted = 1, 0
        """The number of the line at an offset of the buffer, and that offset."""
        self._buffer_offset = self._value_offset = 0
        """Where the buffer and the current value begin in the file."""
        self._run = JsonRun()

    def runs(self, run_bytes: int) -> Iterator[Located | None]:
        try:
            for found in self._records():
                if isinstance(found, bytes):
                    self._run.append(found, self._value_offset)
                    yield from self._taken() if self._run.size >= run_bytes else ()
                else:
                    yield from (*self._taken(), None if found is None else (found, self._value_offset))
        except DocumentError, OSError:
            yield from self._taken()
            raise
        yield from self._taken()

    def _taken(self) -> list[Located]:
        offsets = self._run.offsets()
        return [] if (records := self._run.take()) is None else [(records, offsets)]

    def _extend_run(self, *, in_array: bool) -> None:
        self._at = self._run.extend(
            self._buffer, self._at, in_array, self._has_lines, self._limits.document_bytes, self._buffer_offset
        )

    def _records(self) -> Iterator[bytes | DocumentError | None]:
        """All records but those that `_extend_run` takes, and None for a pause."""
        selects_values = self._selects(("json",))
        while self._peek(is_inside=False):
            line, offset = self._line(), self._buffer_offset + self._at
            try:
                yield from self._top_level_value()
            except _MalformedError as error:
                self._start, self._value_offset = None, offset
                if not self._has_lines:
                    raise NotWellFormedError(f"{error}; the rest is not read", line=self._line()) from None
                yield NotWellFormedError(str(error), line=line)
                if self._pauses_in_next_line():
                    yield None
                self._skip_to_next_value()
            else:
                self._has_lines |= self._line() == line
                if selects_values:
                    self._extend_run(in_array=False)
            if self._has_lines and self._pauses_in_next_line():
                yield None

    def _pauses_in_next_line(self) -> bool:
        """Read the next value up to the start of the following one. True if the source pauses before that."""
        while _NEXT_LINE.search(self._buffer, _end(_SPACE, self._buffer, self._at)) is None:
            if self._content.is_paused():
                return True
            if len(self._buffer) - self._at > self._limits.document_bytes or not self._content.peek(1):
                break
            self._fill()
        return False

    def _top_level_value(self) -> Iterator[bytes | DocumentError]:
        if self._peek() not in _CLOSERS:
            raise _MalformedError("a JSON object or array is expected")
        around: list[_Open] = []
        names: tuple[str, ...] = ("json",)
        while True:
            first, has_key, is_new = self._peek(), bool(around) and around[-1].member is None, False
            self._value_offset = self._buffer_offset + self._at
            if has_key and first == b"[":  # its members repeat the key
                around.append(_Open(b"]", names[:-1], names[-1]))
                is_new = True
            elif first not in _CLOSERS:
                scalar = self._take(_SCALAR, "a value")
                if not (has_key and scalar == b"null") and self._selects(names):
                    message = f"the record {names[-1]!r} is a single value, but a document is an object or an array"
                    yield NotWellFormedError(message, line=self._line())
            elif self._selects(names):
                yield self._record()
                if around and not has_key:
                    self._extend_run(in_array=True)
            else:
                if len(names) > self._limits.depth:
                    raise LimitError(f"the JSON is nested more than {self._limits.depth:,} deep: raise limits.depth")
                around.append(_Open(_CLOSERS[first], names, "item" if first == b"[" else None))
                is_new = True
            self._at += is_new
            while around and self._peek() == around[-1].closer:
                around.pop()
                self._at, is_new = self._at + 1, False
            if not around:
                return
            if not is_new:
                self._expect(b",")
            names = (*around[-1].names, self._key() if around[-1].member is None else around[-1].member)

    def _selects(self, names: Sequence[str]) -> bool:
        return any(path.selects(names) for path in self._paths)

    def _key(self) -> str:
        self._peek()
        written = self._take(_KEY, "a key")
        self._expect(b":")
        try:
            key: str = json.loads(written) if b"\\" in written else written[1:-1].decode()
        except ValueError:
            raise _MalformedError("a JSON key has a wrong escape, or is not UTF-8") from None
        return key

    def _record(self) -> bytes | DocumentError:
        """The array or object at the position."""
        content, limit = _CONTENT_OF_LINE if self._has_lines else _CONTENT, self._limits.document_bytes
        self._start, self._at, depth = self._at, self._at + 1, 1
        while depth:
            self._at = _end(content, self._buffer, self._at)
            if self._start is not None and self._at - self._start > limit:
                self._start = None
            mark = self._buffer[self._at : self._at + 1]
            if mark in (b"{", b"[", b"}", b"]"):
                self._at, depth = self._at + 1, depth + (1 if mark in _CLOSERS else -1)
            elif not self._complete_token():
                raise _MalformedError("the JSON record is cut off")
        start, self._start = self._start, None
        if start is None or self._at - start > limit:
            return LimitError(f"the record has more than {limit:,} bytes: raise limits.document_bytes")
        return self._buffer[start : self._at]

    def _peek(self, *, is_inside: bool = True) -> bytes:
        """Skip white space, and return the next byte; none at the end of the file."""
        while True:
            end = _end(_SPACE, self._buffer, self._at)
            if not codecs.BOM_UTF8.startswith(self._buffer[end : end + len(codecs.BOM_UTF8)]):
                break
            self._at = max(self._at, end - 1) if self._buffer[end - 1 : end].isspace() else self._at
            if not self._fill():
                break
        if is_inside and self._has_lines and end > self._at and _NEXT_LINE.match(self._buffer, end - 1):
            raise _MalformedError("the line of JSON is cut off")
        self._at = end
        return self._buffer[end : end + 1]

    def _expect(self, mark: bytes) -> None:
        if self._peek() != mark:
            raise self._unexpected(repr(mark.decode()))
        self._at += 1

    def _take(self, token: re.Pattern[bytes], what: str) -> bytes:
        found = token.match(self._buffer, self._at)
        while (found is None or found.end() == len(self._buffer)) and self._complete_token():
            found = token.match(self._buffer, self._at)
        if found is None:
            raise self._unexpected(what)
        self._at = found.end()
        return found[0]

    def _unexpected(self, expected: str) -> _MalformedError:
        is_over = self._at == len(self._buffer)
        return _MalformedError("the JSON is cut off" if is_over else f"{expected} is expected in the JSON")

    def _complete_token(self) -> bool:
        """Read more if the end of the buffer may be why nothing matches at the position; no token spans lines."""
        if self._buffer.find(b"\n", self._at, len(self._buffer) - 1) >= 0:
            return False
        if len(self._buffer) - self._at > (limit := self._limits.document_bytes):
            raise _MalformedError(f"a JSON value is malformed, or exceeds limits.document_bytes ({limit:,})")
        return self._fill()

    def _skip_to_next_value(self) -> None:
        while (found := _NEXT_LINE.search(self._buffer, self._at)) is None:
            self._at = max(self._at, len(self._buffer) - 1)
            if not self._fill():
                self._at = len(self._buffer)
                return
        self._at = found.end()

    def _fill(self) -> bool:
        """Drop what has been read, and double the rest unless the source pauses; False at the end of the file."""
        done = self._at if self._start is None else self._start
        size = max(CHUNK_BYTES, len(self._buffer) - done)
        parts = [self._content.read(size)]
        if not parts[0]:
            return False
        # Unlike `read`, `peek` does not raise: the records before an error come first.
        while (size := size - len(parts[-1])) > 0 and not self._content.is_paused() and self._content.peek(1):
            parts.append(self._content.read(size))
        self._line()
        self._buffer = b"".join((self._buffer[done:], *parts))
        self._buffer_offset += done
        self._at = self._counted = self._at - done
        self._start = None if self._start is None else 0
        return True

    def _line(self) -> int:
        self._lines += self._buffer.count(b"\n", self._counted, self._at)
        self._counted = self._at
        return self._lines


def _end(pattern: re.Pattern[bytes], buffer: bytes, at: int) -> int:
    found = pattern.match(buffer, at)
    assert found is not None, "the pattern matches the empty text"
    return found.end()
